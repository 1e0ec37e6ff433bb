//! The operations of a load: kind, key and value. For a machine other than the key-value store, the commands that it
//! generates.
//!
//! Kept true: no value is written twice in a run; with a history, every key is new, and is replaced after
//! [`OPERATIONS_A_KEY`] operations.
//! Not here: the clients (`mod.rs`).

use std::hash::{BuildHasher as _, RandomState};
use std::str::FromStr;

use bytes::Bytes;

use super::LoadArguments;
use crate::check::history::{Call, CallResult, HistoryEvent};
use crate::cli::headless::outcome::{OperationOutcome, operation};
use crate::machine::CommandSet;
use crate::model::Operation;
use crate::model::values::ValueError;
use crate::raft::rng::Rng;
use crate::util::codec::base64;
use crate::util::text::sanitize_str;

/// Operations on one key before a new one replaces it, with a history: checkers need too long for more.
pub const OPERATIONS_A_KEY: u64 = 400;

/// Much larger than a block that a file system compresses.
const PADDING_BYTES: usize = 2 << 20;

const NAMES: [&str; 5] = ["set", "get", "cas", "incr", "del"];

/// Shares of the operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mix {
    /// In the order of [`NAMES`].
    parts: [u64; 5],
}

/// Shares that exercise every operation.
pub const DEFAULT: &str = "set=50,get=40,cas=5,incr=3,del=2";

impl Default for Mix {
    fn default() -> Self {
        Self { parts: [50, 40, 5, 3, 2] }
    }
}

impl FromStr for Mix {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let wrong = |part: &str| {
            let names = NAMES.join(", ");
            ValueError(format!(
                "`{}` is not a valid mix entry: write set=50,get=50 with any of {names}",
                sanitize_str(part)
            ))
        };
        let mut parts = [0; 5];
        for part in text.split(',') {
            let (name, share) = part.split_once('=').ok_or_else(|| wrong(part))?;
            let place =
                NAMES.iter().position(|known| known.eq_ignore_ascii_case(name.trim())).ok_or_else(|| wrong(part))?;
            parts[place] = u64::from(share.trim().parse::<u16>().map_err(|_| wrong(part))?);
        }
        if parts.iter().sum::<u64>() == 0 { Err(wrong(text)) } else { Ok(Self { parts }) }
    }
}

/// An operation to send.
#[derive(Clone, Debug)]
pub enum Picked {
    /// On a key of the store.
    Keyed {
        key: Bytes,
        /// What to do with the key.
        call: Call,
        /// The place of the key in the picker.
        slot: usize,
    },
    /// A command that another machine has generated.
    Generated(Bytes),
}

impl Picked {
    /// Whether it changes nothing.
    #[must_use]
    pub const fn is_read(&self) -> bool {
        matches!(self, Self::Keyed { call: Call::Get, .. })
    }

    /// What to ask of the cluster.
    #[must_use]
    pub fn operation(&self) -> Operation {
        match self {
            Self::Keyed { key, call, .. } => operation(key.clone(), call.clone(), None),
            Self::Generated(command) => Operation::Submit { command: command.clone(), via: None },
        }
    }
}

/// A place for one key at a time.
#[derive(Clone, Debug, Default)]
struct Slot {
    generation: u64,
    uses: u64,
    /// The last known value, for CAS.
    seen: Option<Bytes>,
}

/// Chooses the next operation.
#[derive(Clone, Debug)]
pub struct Picker {
    mix: Mix,
    /// First keys with texts, then counters: INCR needs numbers.
    slots: Vec<Slot>,
    keys: usize,
    value_size: usize,
    /// Random text from which values are cut.
    padding: Vec<u8>,
    /// With a history: a random number that makes the keys of this run unique.
    run: Option<u64>,
    rng: Rng,
    /// Values or commands so far: no two are alike.
    values: u64,
    /// Of a machine that is not the store.
    other: Option<&'static dyn CommandSet>,
}

impl Picker {
    /// Makes one for these arguments. `other` are the commands of a machine that is not the store.
    #[must_use]
    pub fn new(arguments: &LoadArguments, history: bool, other: Option<&'static dyn CommandSet>) -> Self {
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
            run: history.then_some(random),
            rng,
            values: 0,
            other,
        }
    }

    /// A unique number, padded with random text so that a compressing file system or server cannot skip the work.
    fn value(&mut self) -> Bytes {
        self.values += 1;
        let mut value = format!("v{}.", self.values).into_bytes();
        let missing = self.value_size.saturating_sub(value.len());
        let start = self.rng.below((self.padding.len() - missing) as u64) as usize;
        value.extend_from_slice(&self.padding[start..start + missing]);
        value.into()
    }

    /// The next operation.
    pub fn pick(&mut self) -> Picked {
        if let Some(commands) = self.other {
            self.values += 1;
            return Picked::Generated(commands.generate(self.values - 1));
        }
        let [set, get, cas, incr, del] = self.mix.parts;
        let mut at = self.rng.below(set + get + cas + incr + del);
        let mut name = "del";
        for (known, part) in NAMES.iter().zip(self.mix.parts) {
            if at < part {
                name = known;
                break;
            }
            at -= part;
        }
        let of_counters = match name {
            "incr" => true,
            // Reads are spread like writes.
            "get" => self.rng.below((set + cas + incr + del).max(1)) < incr,
            _ => false,
        };
        let place = self.rng.below(self.keys as u64) as usize;
        let slot = if of_counters { self.keys + place } else { place };
        let kind = if of_counters { 'c' } else { 'k' };
        let entry = &mut self.slots[slot];
        entry.uses += 1;
        if self.run.is_some() && entry.uses > OPERATIONS_A_KEY {
            *entry = Slot { generation: entry.generation + 1, uses: 1, seen: None };
        }
        let key = match self.run {
            Some(run) => format!("load-{run:016x}-{kind}{place}-{}", entry.generation),
            None => format!("load-{kind}{place}"),
        };
        let expected = entry.seen.clone();
        let call = match name {
            "set" => Call::Set(self.value()),
            "get" => Call::Get,
            "cas" => Call::Cas { expected, new: self.value() },
            "incr" => Call::Incr(1 + self.rng.below(9).cast_signed()),
            _ => Call::Del,
        };
        Picked::Keyed { key: key.into(), call, slot }
    }

    /// Remembers the outcome, so that a later CAS can succeed.
    pub fn learn(&mut self, picked: Picked, outcome: &OperationOutcome) {
        let Picked::Keyed { call, slot, .. } = picked else { return };
        let HistoryEvent::Ok { result, .. } = outcome.what() else { return };
        let Some(slot) = self.slots.get_mut(slot) else { return };
        slot.seen = match (call, result) {
            (Call::Set(value), CallResult::Done) | (Call::Cas { new: value, .. }, CallResult::Bool(true)) => {
                Some(value)
            }
            (Call::Get, CallResult::Value(current)) => current,
            // After a failed swap nothing is known: the next read tells.
            (Call::Del, _) | (_, CallResult::Bool(false)) => None,
            _ => return,
        };
    }
}
