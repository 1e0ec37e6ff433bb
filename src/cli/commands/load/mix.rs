//! Chooses the operations that `raft-tui load` sends.
//!
//! No value is written twice in a run. The keys are unique to the run. When a history is recorded,
//! they are replaced after `MAX_OPERATIONS_PER_KEY` operations.

use std::hash::{BuildHasher as _, RandomState};
use std::str::FromStr;

use bytes::Bytes;

use super::LoadArguments;
use crate::cli::commands::outcome::{OperationOutcome, operation};
use crate::cli::errors::UsageError;
use crate::model::Operation;
use crate::model::values::ValueError;
use crate::raft::rng::Rng;
use crate::safety::history::{Call, CallResult, HistoryEvent};
use crate::util::codec::base64;
use crate::util::text::sanitize_str;

/// The limit on operations per key in a history, which keeps linearizability checks fast.
pub(crate) const MAX_OPERATIONS_PER_KEY: u64 = 400;

/// The size of the pool of random text from which values are padded. File systems compress much
/// smaller blocks than this, so they cannot exploit the reuse of the pool.
const PADDING_BYTES: usize = 2 << 20;

#[derive(Clone, Copy)]
enum CallKind {
    Set,
    Get,
    Cas,
    Incr,
    Del,
}

const KINDS: [CallKind; 5] = [CallKind::Set, CallKind::Get, CallKind::Cas, CallKind::Incr, CallKind::Del];
/// The names used in `--mix`, in the order of [`KINDS`].
const NAMES: [&str; 5] = ["set", "get", "cas", "incr", "del"];

/// The relative frequency of each kind of operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mix {
    /// The weights, in the order of [`KINDS`].
    weights: [u64; 5],
}

/// The default mix, which includes every kind of operation.
pub(crate) const DEFAULT: &str = "set=50,get=40,cas=5,incr=3,del=2";

impl Default for Mix {
    fn default() -> Self {
        Self { weights: [50, 40, 5, 3, 2] }
    }
}

impl Mix {
    /// Adapts the default mix to an engine that has no `INCR`, and refuses another mix that needs it.
    pub(super) fn without_counters(self) -> Result<Self, UsageError> {
        let [set, get, cas, incr, del] = self.weights;
        if incr > 0 && self != Self::default() {
            return Err(UsageError("this engine has no INCR: remove `incr` from --mix".into()));
        }
        Ok(Self { weights: [set, get, cas, 0, del] })
    }
}

impl FromStr for Mix {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let invalid = |part: &str| {
            let names = NAMES.join(", ");
            ValueError(format!(
                "`{}` is not a valid mix entry: write set=50,get=50 with any of {names}",
                sanitize_str(part)
            ))
        };
        let mut weights = [0; 5];
        for part in text.split(',') {
            let (name, share) = part.split_once('=').ok_or_else(|| invalid(part))?;
            let index =
                NAMES.iter().position(|known| known.eq_ignore_ascii_case(name.trim())).ok_or_else(|| invalid(part))?;
            weights[index] = u64::from(share.trim().parse::<u16>().map_err(|_| invalid(part))?);
        }
        if weights.iter().sum::<u64>() == 0 { Err(invalid(text)) } else { Ok(Self { weights }) }
    }
}

/// An operation to send.
#[derive(Clone, Debug)]
pub(crate) struct Picked {
    pub(super) key: Bytes,
    pub(super) call: Call,
    /// The key's index in `Picker::slots`.
    slot: usize,
}

impl Picked {
    pub(crate) const fn is_read(&self) -> bool {
        matches!(self.call, Call::Get)
    }

    /// Returns the operation to send to the session.
    pub(crate) fn operation(&self) -> Operation {
        operation(self.key.clone(), self.call.clone(), None)
    }
}

/// The state of one key. When a history is recorded, the slot moves on to a fresh key after
/// `MAX_OPERATIONS_PER_KEY` uses.
#[derive(Clone, Debug, Default)]
struct Slot {
    generation: u64,
    uses: u64,
    /// The key's last known value, which a compare-and-swap uses as its expected value.
    last_value: Option<Bytes>,
}

/// Chooses the next operation.
#[derive(Clone, Debug)]
pub(crate) struct Picker {
    mix: Mix,
    /// The slots of the text keys, followed by the slots of the numeric keys that INCR needs.
    slots: Vec<Slot>,
    keys: usize,
    value_size: usize,
    /// The random text that values are padded with.
    padding: Vec<u8>,
    /// What all keys start with.
    prefix: String,
    /// Whether keys are replaced after `MAX_OPERATIONS_PER_KEY` operations.
    rotates: bool,
    rng: Rng,
    /// A counter of the values generated so far. It is used to make each one unique.
    values: u64,
}

impl Picker {
    /// Creates a picker whose keys no other run has.
    pub(crate) fn new(arguments: &LoadArguments) -> Self {
        let rotates = arguments.history.is_some();
        let random = RandomState::new().hash_one("load");
        let keys = arguments.keys as usize;
        let mut rng = Rng::new(random);
        let bytes = std::iter::repeat_with(|| rng.next_u64().to_le_bytes()).flatten();
        let padding =
            base64(&bytes.take(PADDING_BYTES + arguments.value_size as usize).collect::<Vec<_>>()).into_bytes();
        Self {
            padding,
            mix: arguments.mix,
            slots: vec![Slot::default(); keys * 2],
            keys,
            value_size: arguments.value_size as usize,
            prefix: format!("load-{random:016x}-"),
            rotates,
            rng,
            values: 0,
        }
    }

    pub(super) fn prefix(&self) -> &str {
        &self.prefix
    }

    fn key(&self, slot: usize, generation: u64) -> Bytes {
        let kind = if slot < self.keys { 'k' } else { 'c' };
        let name = format!("{}{kind}{}", self.prefix, slot % self.keys);
        if self.rotates { format!("{name}-{generation}").into() } else { name.into() }
    }

    /// Returns every key that has been picked.
    pub(super) fn used_keys(&self) -> Vec<Bytes> {
        let mut keys = Vec::new();
        for (index, slot) in self.slots.iter().enumerate() {
            if slot.uses > 0 {
                keys.extend((0..=slot.generation).map(|generation| self.key(index, generation)));
            }
        }
        keys
    }

    /// Returns a unique value, padded with random text so that compression cannot shrink it.
    fn value(&mut self) -> Bytes {
        self.values += 1;
        let mut value = format!("v{}.", self.values).into_bytes();
        let missing = self.value_size.saturating_sub(value.len());
        let start = self.rng.below((self.padding.len() - missing) as u64) as usize;
        value.extend_from_slice(&self.padding[start..start + missing]);
        value.into()
    }

    pub(crate) fn pick(&mut self) -> Picked {
        let [set, get, cas, incr, del] = self.mix.weights;
        let mut at = self.rng.below(set + get + cas + incr + del);
        let mut call_kind = CallKind::Del;
        for (candidate, weight) in KINDS.into_iter().zip(self.mix.weights) {
            if at < weight {
                call_kind = candidate;
                break;
            }
            at -= weight;
        }
        let is_counter = match call_kind {
            CallKind::Incr => true,
            // Spread reads like writes: if 20% of the writes increment a counter, then 20% of the
            // reads go to a counter.
            CallKind::Get => self.rng.below((set + cas + incr + del).max(1)) < incr,
            _ => false,
        };
        let index = self.rng.below(self.keys as u64) as usize;
        let slot = if is_counter { self.keys + index } else { index };
        let entry = &mut self.slots[slot];
        entry.uses += 1;
        if self.rotates && entry.uses > MAX_OPERATIONS_PER_KEY {
            *entry = Slot { generation: entry.generation + 1, uses: 1, last_value: None };
        }
        let generation = entry.generation;
        let expected = entry.last_value.clone();
        let call = match call_kind {
            CallKind::Set => Call::Set(self.value()),
            CallKind::Get => Call::Get,
            CallKind::Cas => Call::Cas { expected, new: self.value() },
            CallKind::Incr => Call::Incr(1 + self.rng.below(9).cast_signed()),
            CallKind::Del => Call::Del,
        };
        Picked { key: self.key(slot, generation), call, slot }
    }

    /// Updates the key's last known value from `outcome`. A later compare-and-swap expects that
    /// value, so it has a chance to succeed.
    pub(crate) fn learn(&mut self, picked: Picked, outcome: &OperationOutcome) {
        let Picked { call, slot, .. } = picked;
        let HistoryEvent::Ok { result, .. } = outcome.to_history_event() else { return };
        let Some(slot) = self.slots.get_mut(slot) else { return };
        slot.last_value = match (call, result) {
            (Call::Set(value), CallResult::Done) | (Call::Cas { new: value, .. }, CallResult::Bool(true)) => {
                Some(value)
            }
            (Call::Get, CallResult::Value(current)) => current,
            // After a failed swap, the value is unknown until the next read.
            (Call::Del, _) | (_, CallResult::Bool(false)) => None,
            _ => return,
        };
    }
}
