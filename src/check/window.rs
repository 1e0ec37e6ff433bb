//! Linearizability of the clients of a cluster that runs, by the values that they saw, over a bounded window.
//!
//! Each key is judged whenever nobody waits for an operation on it: is there an order that explains all results since the
//! last such moment? What the key held then is known from its last operation, where no other overlapped that.
//!
//! Kept true: a window only ever forgets, so it may miss a violation and never invents one, as long as nobody else writes;
//! memory is bounded.
//! Not here: the search (`wing_gong.rs`), the order of log indexes (`linearizable.rs`), who may be judged so (`live.rs`).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::clients::{effect, shown};
use super::history::{Call, EncodedCall, HistoryEvent};
use super::wing_gong::{KeyEffect, KeyOperation, SearchResult, search};
use super::{CheckResult, Property, broken};
use crate::machine::kv::{KvCommand, KvQuery};
use crate::util::text::sanitize;

/// Keys that are judged at the same time.
const KEYS_MAX: usize = 64;

/// Operations on one key in a window; with more, it is given up, and begins anew.
const OPERATIONS_MAX: usize = 128;

/// Steps of the search for one window.
const STEPS_MAX: usize = 5_000;

/// Operations that the evidence names.
const NAMED_MAX: usize = 4;

/// Keys that are remembered because a write may still take effect there; with more, nothing is judged any more.
const HAUNTED_MAX: usize = 4_096;

/// An operation without an end yet.
#[derive(Debug)]
pub(super) struct OpenOperation {
    key: Bytes,
    call: Call,
    invoked: u64,
    /// Whether it belongs to a window.
    is_judged: bool,
}

/// What a key held before a window.
#[derive(Clone, Debug, Default)]
enum Before {
    #[default]
    Unknown,
    Value(Option<Bytes>),
}

#[derive(Clone, Debug, Default)]
struct KeyWindow {
    before: Before,
    operations: Vec<KeyOperation>,
    open: usize,
    /// It was given up, until nothing is open.
    is_given_up: bool,
}

/// What clients saw lately.
#[derive(Clone, Debug, Default)]
pub(super) struct ClientWindow {
    keys: BTreeMap<Bytes, KeyWindow>,
    /// Where a write with an unknown outcome may take effect at any later time.
    haunted: BTreeSet<Bytes>,
    /// Open operations of no window. While there are any, no key gets a new one.
    unjudged: usize,
    /// Counts invocations and ends.
    moment: u64,
}

impl ClientWindow {
    /// A client invokes an operation; `None` for one on many keys.
    pub(super) fn invoked(&mut self, asked: &EncodedCall) -> Option<OpenOperation> {
        let (key, call) = match asked {
            EncodedCall::Command(command) => Call::of_command(&KvCommand::decode(command).ok()?),
            EncodedCall::Query(query) => Call::of_query(&KvQuery::decode(query).ok()?)?,
        };
        self.moment += 1;
        let is_judged = self.keys.contains_key(&key) || self.has_room_for(&key);
        if is_judged {
            self.keys.entry(key.clone()).or_default().open += 1;
        } else {
            self.unjudged += 1;
        }
        Some(OpenOperation { key, call, invoked: self.moment, is_judged })
    }

    fn has_room_for(&mut self, key: &Bytes) -> bool {
        if self.unjudged > 0 || self.haunted.contains(key) || self.haunted.len() >= HAUNTED_MAX {
            return false;
        }
        if self.keys.len() < KEYS_MAX {
            return true;
        }
        let unused = self.keys.iter().find(|(_, window)| window.open == 0).map(|(key, _)| key.clone());
        unused.is_some_and(|unused| self.keys.remove(&unused).is_some())
    }

    /// The operation has ended. Gives a result where that closes a window.
    pub(super) fn ended(&mut self, operation: OpenOperation, end: &HistoryEvent) -> Option<CheckResult> {
        self.moment += 1;
        let OpenOperation { key, call, invoked, is_judged } = operation;
        let (returned, result) = match end {
            HistoryEvent::Ok { result, .. } => (Some(self.moment), Some(result)),
            HistoryEvent::Fail { .. } | HistoryEvent::Info { .. } | HistoryEvent::Invoke { .. } => (None, None),
        };
        let had_effect = !matches!(end, HistoryEvent::Fail { .. });
        // A result of the wrong type tells nothing of what was done.
        let effect = effect(&call, result);
        let is_certain = returned.is_some() && effect.is_ok();
        let may_act_later = had_effect && !is_certain && !matches!(effect, Ok(None));
        if may_act_later && self.haunted.len() < HAUNTED_MAX {
            self.haunted.insert(key.clone());
        } else if may_act_later {
            self.keys.clear();
        }
        if !is_judged {
            self.unjudged = self.unjudged.saturating_sub(1);
            return None;
        }
        let window = self.keys.get_mut(&key)?;
        window.open = window.open.saturating_sub(1);
        let effect = effect.ok().flatten().filter(|_| had_effect);
        window.operations.extend(effect.map(|effect| KeyOperation { invoked, returned, effect }));
        if window.operations.len() > OPERATIONS_MAX {
            window.is_given_up = true;
            window.operations.clear();
        }
        if window.open > 0 {
            return None;
        }
        let judged = window.judge(&key);
        window.begin_anew();
        if self.haunted.contains(&key) {
            self.keys.remove(&key);
        }
        judged
    }
}

impl KeyWindow {
    fn judge(&self, key: &Bytes) -> Option<CheckResult> {
        let Before::Value(before) = &self.before else { return None };
        if self.is_given_up {
            return None;
        }
        // The moments of clients count from 1.
        let first =
            before.clone().map(|value| KeyOperation { invoked: 0, returned: Some(0), effect: KeyEffect::Set(value) });
        let operations: Vec<_> = first.into_iter().chain(self.operations.iter().cloned()).collect();
        match search(&operations, STEPS_MAX) {
            SearchResult::Linearizable => Some(Ok(())),
            SearchResult::Undecided => None,
            SearchResult::Impossible(stuck) => Some(broken(Property::Linearizability, || {
                let named: Vec<_> = stuck.iter().take(NAMED_MAX).map(|stuck| words(&stuck.effect)).collect();
                let held = shown(before.as_ref());
                format!("key `{}` held {held}, and no order of writes explains {}", sanitize(key), named.join(", "))
            })),
        }
    }

    /// The next window begins with the value after this one.
    fn begin_anew(&mut self) {
        let certain = self.operations.iter().filter(|operation| operation.returned.is_some());
        let last = certain.clone().max_by_key(|operation| operation.invoked);
        let is_alone = |last: &KeyOperation| {
            certain.clone().all(|other| other == last || other.returned.is_some_and(|returned| returned < last.invoked))
        };
        if last.is_some() || self.is_given_up {
            let alone = last.filter(|last| !self.is_given_up && is_alone(last));
            self.before = alone.map_or(Before::Unknown, |last| after(&last.effect));
        }
        self.operations.clear();
        self.is_given_up = false;
    }
}

/// What the key holds after an operation, if that tells.
fn after(effect: &KeyEffect) -> Before {
    match effect {
        KeyEffect::Get(value) => Before::Value(value.clone()),
        KeyEffect::Set(value) => Before::Value(Some(value.clone())),
        KeyEffect::Delete(_) => Before::Value(None),
        KeyEffect::Cas { new, swapped: Some(true), .. } => Before::Value(Some(new.clone())),
        KeyEffect::Incr { sum: Some(Some(sum)), .. } => Before::Value(Some(Bytes::from(sum.to_string()))),
        KeyEffect::Cas { .. } | KeyEffect::Incr { .. } => Before::Unknown,
    }
}

fn words(effect: &KeyEffect) -> String {
    match effect {
        KeyEffect::Get(value) => format!("a read of {}", shown(value.as_ref())),
        KeyEffect::Set(value) => format!("a write of {}", shown(Some(value))),
        KeyEffect::Delete(_) => "a deletion".to_owned(),
        KeyEffect::Cas { .. } => "a compare-and-swap".to_owned(),
        KeyEffect::Incr { .. } => "an increment".to_owned(),
    }
}
