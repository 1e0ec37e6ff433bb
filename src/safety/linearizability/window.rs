//! Checks the values seen by a running cluster's clients for linearizability, over bounded windows.
//!
//! Each key is checked whenever all operations on it have completed. The operations since the
//! previous check form a window, and the checker searches for an order that explains their results.
//! If the window's last operation overlapped no other, its result gives the initial value for the
//! next window.
//!
//! Memory is bounded by discarding information. The checker may therefore miss a violation, but it
//! never reports a false one, provided that there are no other writers.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::clients::{effect, format_value};
use super::wing_gong::{KeyEffect, KeyOperation, SearchResult, search};
use crate::machine::kv::{KvCommand, KvQuery};
use crate::safety::history::{Call, EncodedCall, HistoryEvent};
use crate::safety::{CheckResult, Property, violation};
use crate::util::text::sanitize;

/// The maximum number of keys tracked at the same time.
const KEYS_MAX: usize = 64;

/// The maximum number of operations in a window, the group of operations on one key that are
/// checked together. A window that outgrows this is abandoned, and a new one starts.
const OPERATIONS_MAX: usize = 128;

/// The maximum number of steps that the linearizability search may spend on one window of
/// operations.
const STEPS_MAX: usize = 5_000;

/// The maximum number of operations listed in a violation's evidence.
const LISTED_OPERATIONS_MAX: usize = 4;

/// The maximum number of tainted keys, beyond which checking stops. A key is tainted if a write to
/// it has an unknown outcome.
const TAINTED_MAX: usize = 4_096;

/// A client operation that has not completed yet.
#[derive(Debug)]
pub(in crate::safety) struct OpenOperation {
    key: Bytes,
    call: Call,
    invoked: u64,
    /// Whether the operation is part of a key's window, the group of recent operations that are
    /// checked together.
    is_tracked: bool,
}

/// The value of a key at the start of a window, the group of operations that are checked together.
#[derive(Clone, Debug, Default)]
enum InitialValue {
    #[default]
    Unknown,
    Value(Option<Bytes>),
}

#[derive(Clone, Debug, Default)]
struct KeyWindow {
    before: InitialValue,
    operations: Vec<KeyOperation>,
    open: usize,
    /// Whether too many operations on this key have accumulated to check them. Checking resumes
    /// once all open operations on the key have completed.
    is_abandoned: bool,
}

/// The recent operations of clients, grouped by key.
#[derive(Clone, Debug, Default)]
pub(in crate::safety) struct ClientWindow {
    keys: BTreeMap<Bytes, KeyWindow>,
    /// The keys with a write of unknown outcome, which may take effect at any later time.
    tainted: BTreeSet<Bytes>,
    /// The number of open operations on keys that are not tracked. The checker only starts tracking
    /// a new key while this is zero. Otherwise, one of these operations could write to that key
    /// unnoticed.
    untracked: usize,
    /// A logical clock that advances on every invocation and completion.
    clock: u64,
}

impl ClientWindow {
    /// Records an invocation. Returns `None` if the call is not a single-key operation.
    pub(in crate::safety) fn invoked(&mut self, encoded: &EncodedCall) -> Option<OpenOperation> {
        let (key, call) = match encoded {
            EncodedCall::Command(command) => Call::from_command(&KvCommand::decode(command).ok()?),
            EncodedCall::Query(query) => Call::from_query(&KvQuery::decode(query).ok()?)?,
        };
        self.clock += 1;
        let is_tracked = self.keys.contains_key(&key) || self.try_make_space(&key);
        if is_tracked {
            self.keys.entry(key.clone()).or_default().open += 1;
        } else {
            self.untracked += 1;
        }
        Some(OpenOperation { key, call, invoked: self.clock, is_tracked })
    }

    fn try_make_space(&mut self, key: &Bytes) -> bool {
        if self.untracked > 0 || self.tainted.contains(key) || self.tainted.len() >= TAINTED_MAX {
            return false;
        }
        if self.keys.len() < KEYS_MAX {
            return true;
        }
        let unused = self.keys.iter().find(|(_, window)| window.open == 0).map(|(key, _)| key.clone());
        unused.is_some_and(|unused| self.keys.remove(&unused).is_some())
    }

    /// Records the completion of an operation. Once all operations on the key have completed,
    /// checks them for linearizability. Returns `None` if no check was made or the search gave up.
    pub(in crate::safety) fn ended(&mut self, operation: OpenOperation, end: &HistoryEvent) -> Option<CheckResult> {
        self.clock += 1;
        let OpenOperation { key, call, invoked, is_tracked } = operation;
        let (returned, result) = match end {
            HistoryEvent::Ok { result, .. } => (Some(self.clock), Some(result)),
            HistoryEvent::Fail { .. } | HistoryEvent::Info { .. } | HistoryEvent::Invoke { .. } => (None, None),
        };
        let had_effect = !matches!(end, HistoryEvent::Fail { .. });
        // A result of the wrong type is treated like an unknown outcome.
        let effect = effect(&call, result);
        let is_certain = returned.is_some() && effect.is_ok();
        let may_act_later = had_effect && !is_certain && !matches!(effect, Ok(None));
        if may_act_later && self.tainted.len() < TAINTED_MAX {
            self.tainted.insert(key.clone());
        } else if may_act_later {
            self.keys.clear();
        }
        if !is_tracked {
            self.untracked = self.untracked.saturating_sub(1);
            return None;
        }
        let window = self.keys.get_mut(&key)?;
        window.open = window.open.saturating_sub(1);
        let effect = effect.ok().flatten().filter(|_| had_effect);
        window.operations.extend(effect.map(|effect| KeyOperation { invoked, returned, effect }));
        if window.operations.len() > OPERATIONS_MAX {
            window.is_abandoned = true;
            window.operations.clear();
        }
        if window.open > 0 {
            return None;
        }
        let verdict = window.check(&key);
        window.restart();
        if self.tainted.contains(&key) {
            self.keys.remove(&key);
        }
        verdict
    }
}

impl KeyWindow {
    fn check(&self, key: &Bytes) -> Option<CheckResult> {
        let InitialValue::Value(before) = &self.before else { return None };
        if self.is_abandoned {
            return None;
        }
        // Model the key's initial value as a write at time 0. Client operations start at time 1, so
        // it precedes them all.
        let first =
            before.clone().map(|value| KeyOperation { invoked: 0, returned: Some(0), effect: KeyEffect::Set(value) });
        let operations: Vec<_> = first.into_iter().chain(self.operations.iter().cloned()).collect();
        match search(&operations, STEPS_MAX) {
            SearchResult::Linearizable => Some(Ok(())),
            SearchResult::Undecided => None,
            SearchResult::Impossible(stuck) => Some(violation(Property::Linearizability, || {
                let descriptions: Vec<_> =
                    stuck.iter().take(LISTED_OPERATIONS_MAX).map(|stuck| describe(&stuck.effect)).collect();
                let held = format_value(before.as_ref());
                format!(
                    "key `{}` held {held}, and no order of writes explains {}",
                    sanitize(key),
                    descriptions.join(", ")
                )
            })),
        }
    }

    /// Starts a new window of operations. The key's current value, if known, becomes the initial
    /// value.
    fn restart(&mut self) {
        let completed = self.operations.iter().filter(|operation| operation.returned.is_some());
        let last = completed.clone().max_by_key(|operation| operation.invoked);
        let is_alone = |last: &KeyOperation| {
            completed
                .clone()
                .all(|other| other == last || other.returned.is_some_and(|returned| returned < last.invoked))
        };
        if last.is_some() || self.is_abandoned {
            let alone = last.filter(|last| !self.is_abandoned && is_alone(last));
            self.before = alone.map_or(InitialValue::Unknown, |last| value_after(&last.effect));
        }
        self.operations.clear();
        self.is_abandoned = false;
    }
}

/// Returns the key's value after an operation, if the operation determines it.
fn value_after(effect: &KeyEffect) -> InitialValue {
    match effect {
        KeyEffect::Get(value) => InitialValue::Value(value.clone()),
        KeyEffect::Set(value) => InitialValue::Value(Some(value.clone())),
        KeyEffect::Delete(_) => InitialValue::Value(None),
        KeyEffect::Cas { new, swapped: Some(true), .. } => InitialValue::Value(Some(new.clone())),
        KeyEffect::Incr { sum: Some(Some(sum)), .. } => InitialValue::Value(Some(Bytes::from(sum.to_string()))),
        KeyEffect::Cas { .. } | KeyEffect::Incr { .. } => InitialValue::Unknown,
    }
}

fn describe(effect: &KeyEffect) -> String {
    match effect {
        KeyEffect::Get(value) => format!("a read of {}", format_value(value.as_ref())),
        KeyEffect::Set(value) => format!("a write of {}", format_value(Some(value))),
        KeyEffect::Delete(_) => "a deletion".to_owned(),
        KeyEffect::Cas { .. } => "a compare-and-swap".to_owned(),
        KeyEffect::Incr { .. } => "an increment".to_owned(),
    }
}
