//! What the drill's own clients asked and were told. PURE.
//!
//! Each client writes to a key of its own, a higher number each time, and reads the keys of all. So it can be said at once,
//! without a search, that a read was stale or an acknowledged write is gone. All of it is also a history that is judged for
//! linearizability when the drill is over (`key_history.rs`).
//!
//! Kept true: what was not answered is unknown, not failed; keys begin with [`PREFIX`], and each is used for a bounded number
//! of operations.
//! Not here: asking the cluster (`clients.rs`).

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::key_history::KeyHistory;
use crate::check::history::{Call, CallResult, HistoryEvent, Recorder};
use crate::raft::rng::Rng;
use serde::Serialize;

/// All keys of drills begin with it.
pub const PREFIX: &str = "drill-";
/// Signs of a drill's name that its keys have at most.
const NAME_MAX: usize = 40;

/// Operations on one key before its owner takes a new one: the search for an order needs too long for more.
const OPERATIONS_A_KEY: u64 = 400;

/// Figures of now are those of so long, in microseconds.
const WINDOW_US: u64 = 1_000_000;

/// A curve has at most so many slots …
const SLOTS: u64 = 200;
/// … each of one of these lengths, in microseconds.
const SLOTS_US: [u64; 5] = [100_000, 200_000, 500_000, 1_000_000, 2_000_000];
/// The length for all that takes longer.
const SLOT_US_MAX: u64 = 5_000_000;

/// An operation that waits for longer counts in the latencies although it has not ended.
const LONG_US: u64 = WINDOW_US / 4;

/// What conditions can ask of the clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "FIGURES says what each is")]
pub struct ClientFigures {
    pub writes: Option<u64>,
    /// In millionths.
    pub writes_ok: Option<u64>,
    /// In millionths.
    pub reads_ok: Option<u64>,
    pub p50_us: Option<u64>,
    pub p99_us: Option<u64>,
    pub outage_us: u64,
    pub failed_writes: u64,
    pub target_writes: Option<u64>,
    pub stale_reads: u64,
}

/// An operation that a client is to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToSend {
    /// Its number.
    pub op: u64,
    /// The key that it writes or reads.
    pub key: Bytes,
    /// Whether it writes, and what.
    pub call: Call,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Ok,
    Fail,
    Unknown,
}

#[derive(Clone, Debug)]
struct Open {
    due_us: u64,
    key: Bytes,
    /// The number that is written; `None` for a read.
    write: Option<u64>,
    /// The last number that was acknowledged when it began.
    floor: u64,
}

/// Packed, because a long drill has more than a million.
#[derive(Clone, Copy, Debug)]
#[repr(Rust, packed(2))]
struct Ended {
    at_us: u64,
    /// Up to 71 minutes, which is longer than a drill.
    took_us: u32,
    is_write: bool,
    ending: Ending,
}

/// Running totals of the writes since a step began, so that each operation is visited once.
#[derive(Clone, Copy, Debug, Default)]
struct StepWrites {
    since_us: u64,
    /// How many of all ended operations are accounted for.
    visited: usize,
    last_ok_us: u64,
    longest_gap_us: u64,
    failed: u64,
}

/// What is known of a key.
#[derive(Clone, Debug, Default)]
struct KeyFacts {
    history: KeyHistory,
    /// The last number that was acknowledged, or 0.
    acknowledged: u64,
    /// Written, and nobody knows whether it took effect or still will.
    unknown: BTreeSet<u64>,
}

#[derive(Clone, Debug)]
struct Owner {
    key: Bytes,
    generation: u64,
    uses: u64,
}

/// How many operations ended how.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct ClientTotals {
    /// Operations that took effect.
    pub ok: u64,
    /// Operations that certainly had no effect.
    pub failed: u64,
    /// Operations whose outcome is not known.
    pub unknown: u64,
    /// Reads that missed a write that was acknowledged before they began.
    pub stale_reads: u64,
    /// Acknowledged writes that are gone.
    pub lost_writes: u64,
}

/// Everything that the clients of one drill did.
#[derive(Debug)]
pub struct Ledger {
    /// What its keys begin with.
    prefix: String,
    recorder: Recorder,
    rng: Rng,
    owners: Vec<Owner>,
    open: BTreeMap<u64, Open>,
    ended: Vec<Ended>,
    step_writes: Cell<StepWrites>,
    keys: BTreeMap<Bytes, KeyFacts>,
    numbers: u64,
    stale_reads: u64,
    /// Writes that the nodes of a fault acknowledged by themselves.
    target: Option<u64>,
    lost_writes: u64,
}

fn number_of(value: Option<&Bytes>) -> u64 {
    value.and_then(|value| str::from_utf8(value).ok()?.parse().ok()).unwrap_or(0)
}

fn per_million(part: usize, whole: usize) -> Option<u64> {
    (whole > 0).then(|| part as u64 * 1_000_000 / whole as u64)
}

impl Ledger {
    /// Of so many clients of the drill `name`. `run` makes their keys unique; `seed` decides what they read.
    #[must_use]
    pub fn new(clients: usize, name: &str, run: u64, seed: u64) -> Self {
        let prefix = run_prefix(name, run);
        let mut recorder = Recorder::new();
        let owner = |client| {
            recorder.add_client();
            Owner { key: key(&prefix, client, 0), generation: 0, uses: 0 }
        };
        let owners = (0..clients).map(owner).collect();
        Self {
            prefix,
            recorder,
            rng: Rng::new(seed),
            owners,
            open: BTreeMap::new(),
            ended: Vec::new(),
            step_writes: Cell::default(),
            keys: BTreeMap::new(),
            numbers: 0,
            stale_reads: 0,
            target: None,
            lost_writes: 0,
        }
    }

    /// The next operation of a client, which should have begun at `due_us`. Every other one is a write.
    pub fn begin(&mut self, client: usize, due_us: u64, now_us: u64) -> Option<ToSend> {
        let is_write = self.owners.get(client)?.uses.is_multiple_of(2);
        let owner = if is_write { client } else { self.rng.below(self.owners.len() as u64) as usize };
        if is_write && self.owners[owner].uses >= OPERATIONS_A_KEY / 2 {
            let generation = self.owners[owner].generation + 1;
            self.owners[owner] = Owner { key: key(&self.prefix, owner, generation), generation, uses: 0 };
        }
        self.owners[client].uses += 1;
        let key = self.owners[owner].key.clone();
        self.numbers += u64::from(is_write);
        let write = is_write.then_some(self.numbers);
        self.send(client, key, write, due_us, now_us)
    }

    fn send(&mut self, client: usize, key: Bytes, write: Option<u64>, due_us: u64, now_us: u64) -> Option<ToSend> {
        let call = write.map_or(Call::Get, |number| Call::Set(number.to_string().into()));
        let record = self.recorder.invoke(now_us * 1_000, client, key.clone(), call.clone(), None)?;
        let op = record.op;
        let facts = self.keys.entry(key.clone()).or_default();
        facts.history.push(record);
        // Until it is answered it may have taken effect.
        facts.unknown.extend(write);
        let floor = facts.acknowledged;
        self.open.insert(op, Open { due_us, key: key.clone(), write, floor });
        Some(ToSend { op, key, call })
    }

    /// An operation has ended.
    pub fn end(&mut self, op: u64, now_us: u64, event: HistoryEvent) {
        let Some(open) = self.open.remove(&op) else { return };
        let ending = match &event {
            HistoryEvent::Ok { .. } => Ending::Ok,
            HistoryEvent::Fail { .. } => Ending::Fail,
            HistoryEvent::Info { .. } | HistoryEvent::Invoke { .. } => Ending::Unknown,
        };
        let facts = self.keys.entry(open.key).or_default();
        if let Some(number) = open.write {
            if ending != Ending::Unknown {
                facts.unknown.remove(&number);
            }
            if ending == Ending::Ok {
                facts.acknowledged = number;
            }
        } else if let HistoryEvent::Ok { result: CallResult::Value(value), .. } = &event {
            let read = number_of(value.as_ref());
            if read < open.floor && !facts.unknown.contains(&read) {
                self.stale_reads += 1;
            }
        }
        let took_us = u32::try_from(now_us.saturating_sub(open.due_us)).unwrap_or(u32::MAX);
        self.ended.push(Ended { at_us: now_us, took_us, is_write: open.write.is_some(), ending });
        if let Some(record) = self.recorder.end(now_us * 1_000, op, event) {
            facts.history.push(record);
        }
    }

    /// The reads that find out what is left, one of each key; they belong to the history.
    pub fn last_reads(&mut self, now_us: u64) -> Vec<ToSend> {
        let keys: Vec<_> = self.keys.keys().cloned().collect();
        let read = |key| {
            // Each by a client of its own: a client has one operation open.
            let client = self.recorder.add_client();
            self.send(client, key, None, now_us, now_us)
        };
        keys.into_iter().filter_map(read).collect()
    }

    /// What a key has at the end.
    pub fn found(&mut self, key: &Bytes, value: Option<&Bytes>) {
        let Some(facts) = self.keys.get(key) else { return };
        let left = number_of(value);
        if left < facts.acknowledged && !facts.unknown.contains(&left) {
            let acknowledged = facts.history.acknowledged();
            self.lost_writes += acknowledged.iter().filter(|value| number_of(Some(value)) > left).count() as u64;
        }
    }

    /// Nodes of a fault are asked by themselves from now on; or no more.
    pub fn ask_target(&mut self, asked: bool) {
        self.target = asked.then_some(0);
    }

    /// One of them has acknowledged a write by itself.
    pub fn target_wrote(&mut self) {
        self.target = self.target.map(|writes| writes + 1);
    }

    /// All keys that were used, also those of no history.
    #[must_use]
    pub fn keys(&self) -> Vec<Bytes> {
        self.keys.keys().cloned().chain([self.target_key()]).collect()
    }

    /// A key for writes that belong to no history.
    #[must_use]
    pub fn target_key(&self) -> Bytes {
        format!("{}-target", self.prefix).into()
    }

    /// Takes the history of each key. Operations that are still open have an unknown outcome.
    pub fn take_histories(&mut self) -> Vec<(Bytes, KeyHistory)> {
        self.keys.iter_mut().map(|(key, facts)| (key.clone(), std::mem::take(&mut facts.history))).collect()
    }

    /// How all operations ended.
    #[must_use]
    pub fn totals(&self) -> ClientTotals {
        let count = |ending| self.ended.iter().filter(|ended| ended.ending == ending).count() as u64;
        ClientTotals {
            ok: count(Ending::Ok),
            failed: count(Ending::Fail),
            unknown: count(Ending::Unknown) + self.open.len() as u64,
            stale_reads: self.stale_reads,
            lost_writes: self.lost_writes,
        }
    }

    /// Acknowledged writes from one moment to another, and the first of them.
    #[must_use]
    pub fn writes_between(&self, from_us: u64, to_us: u64) -> (u64, Option<u64>) {
        let mut writes = self.writes(from_us).take_while(|at_us| *at_us <= to_us);
        let first = writes.next();
        (first.iter().count() as u64 + writes.count() as u64, first)
    }

    /// What ended from this moment on. It is in the order of time.
    fn since(&self, from_us: u64) -> &[Ended] {
        &self.ended[self.ended.partition_point(|ended| ended.at_us < from_us)..]
    }

    fn writes(&self, from_us: u64) -> impl Iterator<Item = u64> + '_ {
        self.since(from_us).iter().filter(|ended| ended.is_write && ended.ending == Ending::Ok).map(|ended| ended.at_us)
    }

    fn step_writes(&self, since_us: u64) -> StepWrites {
        let mut step = self.step_writes.get();
        if step.since_us != since_us {
            step = StepWrites { since_us, last_ok_us: since_us, ..StepWrites::default() };
        }
        let first = step.visited.max(self.ended.len() - self.since(since_us).len());
        for write in self.ended[first..].iter().filter(|ended| ended.is_write) {
            if write.ending == Ending::Ok {
                step.longest_gap_us = step.longest_gap_us.max(write.at_us.saturating_sub(step.last_ok_us));
                step.last_ok_us = step.last_ok_us.max(write.at_us);
            } else {
                step.failed += 1;
            }
        }
        step.visited = self.ended.len();
        self.step_writes.set(step);
        step
    }

    /// All that clients saw up to this moment, in slots of equal length.
    #[must_use]
    pub fn curve(&self, to_us: u64) -> LoadCurve {
        let every_us = SLOTS_US.into_iter().find(|every_us| to_us / every_us < SLOTS).unwrap_or(SLOT_US_MAX);
        let mut slots = Vec::new();
        for from_us in (0..to_us).step_by(every_us as usize) {
            let ended = self.since(from_us);
            let ended = &ended[..ended.partition_point(|ended| ended.at_us < from_us + every_us)];
            let mut latencies: Vec<_> = ended.iter().map(|ended| u64::from(ended.took_us)).collect();
            latencies.sort_unstable();
            let ok = |ended: &&Ended| ended.is_write && ended.ending == Ending::Ok;
            slots.push(LoadSlot {
                writes: ended.iter().filter(ok).count() as u64,
                failed: ended.iter().filter(|ended| ended.ending != Ending::Ok).count() as u64,
                p99_us: latencies.get(latencies.len().saturating_sub(1) * 99 / 100).copied(),
            });
        }
        LoadCurve { every_us, slots }
    }

    /// The figures of now; `since_us` is when the step began. Those of the last second are not known before it is over, or
    /// they would speak of the time before the step.
    #[must_use]
    pub fn figures(&self, since_us: u64, now_us: u64) -> ClientFigures {
        let figures = self.figures_over(now_us.saturating_sub(WINDOW_US), since_us, now_us);
        if now_us.saturating_sub(since_us) >= WINDOW_US {
            return figures;
        }
        ClientFigures { writes: None, writes_ok: None, reads_ok: None, p50_us: None, p99_us: None, ..figures }
    }

    /// The figures of the time from `window_us` on.
    #[must_use]
    pub fn figures_over(&self, window_us: u64, since_us: u64, now_us: u64) -> ClientFigures {
        let lately = self.since(window_us);
        let share = |write: bool| {
            let of = lately.iter().filter(|ended| ended.is_write == write);
            per_million(of.clone().filter(|ended| ended.ending == Ending::Ok).count(), of.count())
        };
        let waiting = self.open.values().map(|open| now_us.saturating_sub(open.due_us)).filter(|us| *us >= LONG_US);
        let mut latencies: Vec<_> = lately.iter().map(|ended| u64::from(ended.took_us)).chain(waiting).collect();
        latencies.sort_unstable();
        let at = |hundredths: usize| latencies.get(latencies.len().saturating_sub(1) * hundredths / 100).copied();
        let step = self.step_writes(since_us);
        ClientFigures {
            writes: Some(lately.iter().filter(|ended| ended.is_write && ended.ending == Ending::Ok).count() as u64),
            writes_ok: share(true),
            reads_ok: share(false),
            p50_us: at(50),
            p99_us: at(99),
            outage_us: step.longest_gap_us.max(now_us.saturating_sub(step.last_ok_us)),
            failed_writes: step.failed,
            target_writes: self.target,
            stale_reads: self.stale_reads,
        }
    }
}

fn key(prefix: &str, client: usize, generation: u64) -> Bytes {
    format!("{prefix}-{client}-{generation}").into()
}

/// What all keys of one run start with.
pub(super) fn run_prefix(name: &str, run: u64) -> String {
    format!("{PREFIX}{}-{run:016x}", word(name))
}

/// The name of a drill as it stands in keys.
#[must_use]
pub fn word(name: &str) -> String {
    name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).take(NAME_MAX).collect()
}

/// The same as it is shown.
#[must_use]
pub fn name_of(word: &str) -> String {
    word.replace('_', " ").trim().to_owned()
}

/// What clients saw, from the beginning of the drill on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LoadCurve {
    /// The length of a slot.
    pub every_us: u64,
    /// One after another.
    pub slots: Vec<LoadSlot>,
}

/// What clients saw in a slot of time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LoadSlot {
    /// Acknowledged writes.
    pub writes: u64,
    /// Operations that failed, or of which nobody knows.
    pub failed: u64,
    /// 99th percentile of the latency of all operations.
    pub p99_us: Option<u64>,
}
