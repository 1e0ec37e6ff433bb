//! Chooses the operations of a drill's clients and records their outcomes.
//!
//! Each client writes increasing numbers to its own key and reads the keys of all clients. Stale
//! reads and lost writes can thus be detected by comparing numbers. The full history is also kept
//! for the linearizability check. An operation without a response counts as unknown, not as failed.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use super::key_history::KeyHistory;
use super::markers::Markers;
use crate::drill::report::measured::{BlindSpot, Measured};
use crate::raft::rng::Rng;
use crate::safety::history::{Call, CallResult, HistoryEvent, Recorder};
use crate::util::text::sanitize;
use crate::util::time::{Span as _, micros, optional_micros, whole_micros};

/// The prefix of every key that drills write.
pub(crate) const PREFIX: &str = "drill-";
/// The maximum number of characters of a drill's name that appear in its keys.
const NAME_MAX: usize = 40;

/// The limit on operations per key, which keeps the linearizability check fast.
const MAX_OPERATIONS_PER_KEY: u64 = 400;

/// The length of the sliding window for rates and latencies.
const WINDOW: Duration = Duration::from_secs(1);
/// The window is longer if it would otherwise hold fewer round trips than this.
const WINDOW_ROUND_TRIPS: u32 = 3;

/// The maximum number of time slots in a load curve.
const MAX_SLOTS: u32 = 200;
/// A load curve divides the drill into time slots. These are the possible slot lengths.
const SLOT_LENGTHS: [Duration; 5] = [
    Duration::from_millis(100),
    Duration::from_millis(200),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_secs(2),
];
/// The slot length for drills that are too long for any of [`SLOT_LENGTHS`].
const SLOT_LENGTH_MAX: Duration = Duration::from_secs(5);

/// An operation that has been pending for this long is included in the latency percentiles.
const SLOW_PENDING: Duration = Duration::from_millis(250);

/// A report names at most this many keys that have lost writes.
const MAX_NAMED_KEYS: usize = 100;

/// The client metrics that conditions can refer to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClientMetrics {
    pub writes: Option<u64>,
    /// The write success rate, in parts per million.
    pub writes_ok: Option<u64>,
    /// The read success rate, in parts per million.
    pub reads_ok: Option<u64>,
    pub p50: Option<Duration>,
    pub p99: Option<Duration>,
    pub outage: Duration,
    pub failed_writes: u64,
    pub target_writes: Option<u64>,
    pub stale_reads: u64,
}

/// An operation for a client to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientRequest {
    /// The id of the operation.
    pub op: u64,
    pub key: Bytes,
    pub call: Call,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Ok,
    Fail,
    Unknown,
}

#[derive(Clone, Debug)]
struct PendingOp {
    sent: Duration,
    key: Bytes,
    /// The number being written, or `None` for a read.
    write: Option<u64>,
    /// The key's last acknowledged value when the operation started.
    floor: u64,
}

/// A completed operation. A long drill stores over a million, so the struct is packed and its
/// times are integers, which are smaller than a `Duration`.
#[derive(Clone, Copy, Debug)]
#[repr(Rust, packed(2))]
struct CompletedOp {
    at_us: u64,
    /// The latency. A `u32` holds 71 minutes, which is longer than any drill.
    latency_us: u32,
    is_write: bool,
    outcome: Outcome,
}

impl CompletedOp {
    fn new(at: Duration, latency: Duration, is_write: bool, outcome: Outcome) -> Self {
        let latency_us = u32::try_from(latency.micros()).unwrap_or(u32::MAX);
        Self { at_us: at.micros(), latency_us, is_write, outcome }
    }

    const fn at(&self) -> Duration {
        Duration::from_micros(self.at_us)
    }

    fn latency(&self) -> Duration {
        Duration::from_micros(self.latency_us.into())
    }
}

/// Running totals of the writes since a step began, so that each operation is visited once.
#[derive(Clone, Copy, Debug, Default)]
struct StepWrites {
    began: Duration,
    /// The number of completed operations that have already been processed.
    visited: usize,
    last_ok: Duration,
    longest_gap: Duration,
    failed: u64,
}

#[derive(Clone, Debug, Default)]
struct KeyState {
    history: KeyHistory,
    /// The value of the last acknowledged write to this key, or 0 if there is none.
    acknowledged: u64,
    /// The values of writes with an unknown outcome, which may still take effect.
    unknown: BTreeSet<u64>,
}

#[derive(Clone, Debug)]
struct ClientKey {
    key: Bytes,
    generation: u64,
    uses: u64,
}

/// The number of client operations by outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ClientTotals {
    /// Operations that took effect.
    pub ok: u64,
    /// Operations that certainly had no effect.
    pub failed: u64,
    /// Operations whose outcome is unknown.
    pub unknown: u64,
    /// Reads that missed a write that was acknowledged before they began.
    pub stale_reads: Measured,
    /// Acknowledged writes that were missing at the end of the drill.
    pub lost_writes: Measured,
    /// The first of the keys that have lost a write.
    pub lost_keys: Vec<String>,
    /// The number of keys that could not be read back at the end.
    pub unread_keys: u64,
}

impl ClientTotals {
    /// The totals of clients that have not run.
    pub(crate) const NONE: Self = Self {
        ok: 0,
        failed: 0,
        unknown: 0,
        stale_reads: Measured::Unknown,
        lost_writes: Measured::Unknown,
        lost_keys: Vec::new(),
        unread_keys: 0,
    };

    pub(crate) const fn requests(&self) -> u64 {
        self.ok + self.failed + self.unknown
    }
}

/// The record of all client operations in one drill.
#[derive(Debug)]
pub(crate) struct Ledger {
    /// The key prefix of this run.
    prefix: String,
    recorder: Recorder,
    rng: Rng,
    owners: Vec<ClientKey>,
    pending: BTreeMap<u64, PendingOp>,
    completed: Vec<CompletedOp>,
    step_writes: Cell<StepWrites>,
    keys: BTreeMap<Bytes, KeyState>,
    last_value: u64,
    stale_reads: u64,
    /// The number of acknowledged writes that were sent directly to the nodes targeted by a fault.
    /// `None` while counting is off.
    target_writes: Option<u64>,
    pub(crate) markers: Markers,
    /// The keys that were read back at the end, and how many acknowledged writes each has lost.
    lost_by_key: BTreeMap<Bytes, u64>,
    /// The time that the requested rate leaves each client for one operation.
    interval: Duration,
    /// Rates and latencies are known once their window lies after this time.
    rates_from: Duration,
    /// The time at which the latest fault was in place.
    injected_at: Duration,
    /// The latency of the fastest successful read.
    fastest: Option<Duration>,
}

fn parse_value(value: Option<&Bytes>) -> u64 {
    value.and_then(|value| str::from_utf8(value).ok()?.parse().ok()).unwrap_or(0)
}

fn per_million(part: usize, whole: usize) -> Option<u64> {
    (whole > 0).then(|| part as u64 * 1_000_000 / whole as u64)
}

impl Ledger {
    /// Creates an empty ledger. `run` makes the keys unique, and `seed` determines which keys are
    /// read.
    pub(crate) fn new(clients: usize, name: &str, run: u64, seed: u64) -> Self {
        let prefix = run_prefix(name, run);
        let mut recorder = Recorder::new();
        let owner = |client| {
            recorder.add_client();
            ClientKey { key: key(&prefix, client, 0), generation: 0, uses: 0 }
        };
        let owners = (0..clients).map(owner).collect();
        Self {
            markers: Markers::new(prefix.clone()),
            prefix,
            recorder,
            rng: Rng::new(seed),
            owners,
            pending: BTreeMap::new(),
            completed: Vec::new(),
            step_writes: Cell::default(),
            keys: BTreeMap::new(),
            last_value: 0,
            stale_reads: 0,
            target_writes: None,
            lost_by_key: BTreeMap::new(),
            interval: Duration::MAX,
            rates_from: Duration::ZERO,
            injected_at: Duration::ZERO,
            fastest: None,
        }
    }

    /// Sets the number of operations per second that all clients together are to send.
    pub(crate) fn set_rate(&mut self, rate: u32) {
        self.interval = whole_micros(Duration::from_secs(self.owners.len() as u64) / rate);
    }

    /// Keeps the operations before `from` out of the rates and latencies.
    pub(crate) const fn restart_rates(&mut self, from: Duration) {
        self.rates_from = from;
    }

    /// Notes that a fault is in place. An operation that was sent earlier may have been committed
    /// before the fault, so its success does not count towards the rates.
    pub(crate) const fn note_fault(&mut self, now: Duration) {
        self.injected_at = now;
    }

    fn counts_for_rates(&self, completed: &CompletedOp) -> bool {
        let sent = completed.at().saturating_sub(completed.latency());
        completed.outcome != Outcome::Ok || sent >= self.injected_at
    }

    /// Returns a percentile of `latencies`. A slow operation also counts for those that its client
    /// could not send meanwhile. Otherwise a stall would vanish among the fast ones around it.
    fn percentile(&self, latencies: &mut [Duration], percent: u64) -> Option<Duration> {
        latencies.sort_unstable();
        let weights = latencies.iter().map(|latency| (latency.micros() / self.interval.micros()).max(1));
        let mut rank = weights.clone().sum::<u64>().saturating_sub(1) * percent / 100;
        for (latency, weight) in latencies.iter().zip(weights) {
            if rank < weight {
                return Some(*latency);
            }
            rank -= weight;
        }
        None
    }

    /// Chooses and records a client's next operation. Writes and reads alternate.
    pub(crate) fn begin(&mut self, client: usize, now: Duration) -> Option<ClientRequest> {
        let is_write = self.owners.get(client)?.uses.is_multiple_of(2);
        let owner = if is_write { client } else { self.rng.below(self.owners.len() as u64) as usize };
        if is_write && self.owners[owner].uses >= MAX_OPERATIONS_PER_KEY / 2 {
            let generation = self.owners[owner].generation + 1;
            self.owners[owner] = ClientKey { key: key(&self.prefix, owner, generation), generation, uses: 0 };
        }
        self.owners[client].uses += 1;
        let key = self.owners[owner].key.clone();
        self.last_value += u64::from(is_write);
        let write = is_write.then_some(self.last_value);
        self.send(client, key, write, now)
    }

    fn send(&mut self, client: usize, key: Bytes, write: Option<u64>, now: Duration) -> Option<ClientRequest> {
        let call = write.map_or(Call::Get, |number| Call::Set(number.to_string().into()));
        let record = self.recorder.invoke(now.as_nanos() as u64, client, key.clone(), call.clone(), None)?;
        let op = record.op;
        let state = self.keys.entry(key.clone()).or_default();
        state.history.push(record);
        // The outcome of a write is unknown until its response arrives.
        state.unknown.extend(write);
        let floor = state.acknowledged;
        self.pending.insert(op, PendingOp { sent: now, key: key.clone(), write, floor });
        Some(ClientRequest { op, key, call })
    }

    /// Records the outcome of an operation.
    pub(crate) fn end(&mut self, op: u64, now: Duration, event: HistoryEvent) {
        let Some(pending) = self.pending.remove(&op) else { return };
        let outcome = match &event {
            HistoryEvent::Ok { .. } => Outcome::Ok,
            HistoryEvent::Fail { .. } => Outcome::Fail,
            HistoryEvent::Info { .. } | HistoryEvent::Invoke { .. } => Outcome::Unknown,
        };
        let latency = now.saturating_sub(pending.sent);
        let state = self.keys.entry(pending.key).or_default();
        if let Some(number) = pending.write {
            if outcome != Outcome::Unknown {
                state.unknown.remove(&number);
            }
            if outcome == Outcome::Ok {
                state.acknowledged = number;
            }
        } else if let HistoryEvent::Ok { result: CallResult::Value(value), .. } = &event {
            self.fastest = Some(self.fastest.unwrap_or(Duration::MAX).min(latency));
            let read = parse_value(value.as_ref());
            if read < pending.floor && !state.unknown.contains(&read) {
                self.stale_reads += 1;
            }
        }
        self.completed.push(CompletedOp::new(now, latency, pending.write.is_some(), outcome));
        if let Some(record) = self.recorder.end(now.as_nanos() as u64, op, event) {
            state.history.push(record);
        }
    }

    /// Starts a final read of every key. These reads are part of the history.
    pub(crate) fn final_reads(&mut self, now: Duration) -> Vec<ClientRequest> {
        let keys: Vec<_> = self.keys.keys().cloned().collect();
        let read = |key| {
            // Each read needs a new client, because a client can have only one pending operation.
            let client = self.recorder.add_client();
            self.send(client, key, None, now)
        };
        keys.into_iter().filter_map(read).collect()
    }

    /// Counts the lost writes on `key`, given its final value.
    pub(crate) fn check_final_value(&mut self, key: &Bytes, value: Option<&Bytes>) {
        let final_value = parse_value(value);
        let lost = match self.keys.get(key) {
            Some(state) if final_value < state.acknowledged && !state.unknown.contains(&final_value) => {
                state.history.acknowledged().iter().filter(|value| parse_value(Some(value)) > final_value).count()
            }
            Some(_) => 0,
            None => usize::from(value != Some(&Markers::VALUE)),
        };
        self.lost_by_key.insert(key.clone(), lost as u64);
    }

    /// Counts a read that missed an acknowledged marker.
    pub(crate) const fn record_stale_read(&mut self) {
        self.stale_reads += 1;
    }

    /// Starts or stops counting direct writes to the fault's targets.
    pub(crate) fn count_target_writes(&mut self, enabled: bool) {
        self.target_writes = enabled.then_some(0);
    }

    /// Counts an acknowledged write that was sent directly to a node targeted by the fault.
    pub(crate) fn record_target_write(&mut self) {
        self.target_writes = self.target_writes.map(|writes| writes + 1);
    }

    /// Returns all keys that this run may have written.
    pub(crate) fn keys(&self) -> Vec<Bytes> {
        self.keys.keys().chain(self.markers.sent()).cloned().chain([self.target_key()]).collect()
    }

    /// Returns the key for writes that are excluded from the history.
    pub(crate) fn target_key(&self) -> Bytes {
        format!("{}-target", self.prefix).into()
    }

    /// Takes the history of each key. Operations that are still open have an unknown outcome.
    pub(crate) fn take_histories(&mut self) -> Vec<(Bytes, KeyHistory)> {
        self.keys.iter_mut().map(|(key, state)| (key.clone(), std::mem::take(&mut state.history))).collect()
    }

    pub(crate) fn totals(&self) -> ClientTotals {
        let count = |outcome| self.completed.iter().filter(|completed| completed.outcome == outcome).count() as u64;
        let unread_keys = (self.keys.len() + self.markers.acknowledged().len() - self.lost_by_key.len()) as u64;
        let lost: u64 = self.lost_by_key.values().sum();
        let lost_keys = self.lost_by_key.iter().filter(|(_, lost)| **lost > 0).map(|(key, _)| sanitize(key));
        // Any count above zero omits the lost writes that were overwritten. A stale read may have
        // shown one of those.
        let is_complete =
            lost == 0 && unread_keys == 0 && self.stale_reads == 0 && !self.markers.acknowledged().is_empty();
        let has_read = self.completed.iter().any(|completed| !completed.is_write && completed.outcome == Outcome::Ok);
        ClientTotals {
            ok: count(Outcome::Ok),
            failed: count(Outcome::Fail),
            unknown: count(Outcome::Unknown) + self.pending.len() as u64,
            stale_reads: if has_read {
                Measured::Exactly(self.stale_reads)
            } else {
                Measured::partial(self.stale_reads)
            },
            lost_writes: if is_complete { Measured::Exactly(0) } else { Measured::partial(lost) },
            lost_keys: lost_keys.take(MAX_NAMED_KEYS).collect(),
            unread_keys,
        }
    }

    /// Returns whether a write was acknowledged since `from`, and the next one is not overdue.
    pub(crate) fn is_writing(&self, from: Duration, now: Duration) -> bool {
        let pause = self.interval.saturating_mul(2).max(WINDOW);
        self.writes(from.max(now.saturating_sub(pause))).next().is_some()
    }

    /// Returns the number of operations that have ended since `from`.
    pub(crate) fn operations_since(&self, from: Duration) -> u64 {
        self.since(from).len() as u64
    }

    /// Returns the number of writes acknowledged in a time range, and the time of the first one.
    pub(crate) fn writes_between(&self, from: Duration, to: Duration) -> (u64, Option<Duration>) {
        let mut writes = self.writes(from).take_while(|at| *at <= to);
        let first = writes.next();
        (first.iter().count() as u64 + writes.count() as u64, first)
    }

    /// Returns the operations that completed at or after `from`, in order of completion.
    fn since(&self, from: Duration) -> &[CompletedOp] {
        &self.completed[self.completed.partition_point(|completed| completed.at() < from)..]
    }

    fn writes(&self, from: Duration) -> impl Iterator<Item = Duration> + '_ {
        self.since(from)
            .iter()
            .filter(|completed| completed.is_write && completed.outcome == Outcome::Ok)
            .map(CompletedOp::at)
    }

    fn step_writes(&self, began: Duration) -> StepWrites {
        let mut step = self.step_writes.get();
        if step.began != began {
            step = StepWrites { began, last_ok: began, ..StepWrites::default() };
        }
        let first = step.visited.max(self.completed.len() - self.since(began).len());
        for write in self.completed[first..].iter().filter(|completed| completed.is_write) {
            if write.outcome == Outcome::Ok {
                step.longest_gap = step.longest_gap.max(write.at().saturating_sub(step.last_ok));
                step.last_ok = step.last_ok.max(write.at());
            } else {
                step.failed += 1;
            }
        }
        step.visited = self.completed.len();
        self.step_writes.set(step);
        step
    }

    /// Returns the throughput and latency up to `to`, in time slots of equal length.
    pub(crate) fn curve(&self, to: Duration, blind_spots: &[BlindSpot]) -> LoadCurve {
        let slot_length = SLOT_LENGTHS.into_iter().find(|length| to < *length * MAX_SLOTS).unwrap_or(SLOT_LENGTH_MAX);
        let mut slots = Vec::new();
        for from in (0..).map(|slot| slot_length * slot).take_while(|from| *from < to) {
            // The operations that a blind spot has delayed end just after it.
            let is_blind =
                blind_spots.iter().any(|spot| spot.overlaps(from.saturating_sub(slot_length), from + slot_length));
            if is_blind || self.owners.is_empty() {
                slots.push(LoadSlot::default());
                continue;
            }
            let completed = self.since(from);
            let completed = &completed[..completed.partition_point(|completed| completed.at() < from + slot_length)];
            let mut latencies: Vec<_> = completed.iter().map(CompletedOp::latency).collect();
            let ok = |completed: &&CompletedOp| completed.is_write && completed.outcome == Outcome::Ok;
            slots.push(LoadSlot {
                writes: Some(completed.iter().filter(ok).count() as u64),
                failed: Some(completed.iter().filter(|completed| completed.outcome != Outcome::Ok).count() as u64),
                p99: self.percentile(&mut latencies, 99),
            });
        }
        LoadCurve { slot_length, slots }
    }

    /// Returns the current metrics for a step that started at `began`. Rates and latencies are
    /// unknown for the first second, because their window would include time before the step.
    pub(crate) fn metrics(&self, began: Duration, now: Duration) -> ClientMetrics {
        // Far from the cluster, a second has room for so few operations that all of them may be reads.
        let window = WINDOW.max(WINDOW_ROUND_TRIPS * self.fastest.unwrap_or_default());
        let metrics = self.metrics_in_window(now.saturating_sub(window), began, now);
        if now.saturating_sub(began.max(self.rates_from)) >= window {
            let writes = metrics.writes.map(|writes| (writes * WINDOW.micros()).div_ceil(window.micros()));
            return ClientMetrics { writes, ..metrics };
        }
        ClientMetrics { writes: None, writes_ok: None, reads_ok: None, p50: None, p99: None, ..metrics }
    }

    /// Returns the metrics for a window that starts at `window_start`.
    pub(crate) fn metrics_in_window(&self, window_start: Duration, began: Duration, now: Duration) -> ClientMetrics {
        let recent = self.since(window_start);
        let rated = recent.iter().filter(|completed| self.counts_for_rates(completed));
        let share = |write: bool| {
            let matching = rated.clone().filter(|completed| completed.is_write == write);
            per_million(matching.clone().filter(|completed| completed.outcome == Outcome::Ok).count(), matching.count())
        };
        let waiting = self
            .pending
            .values()
            .map(|pending| now.saturating_sub(pending.sent))
            .filter(|waited| *waited >= SLOW_PENDING);
        let mut latencies: Vec<_> = recent.iter().map(CompletedOp::latency).chain(waiting).collect();
        let step = self.step_writes(began);
        ClientMetrics {
            writes: Some(
                rated.clone().filter(|completed| completed.is_write && completed.outcome == Outcome::Ok).count() as u64,
            ),
            writes_ok: share(true),
            reads_ok: share(false),
            p50: self.percentile(&mut latencies, 50),
            p99: self.percentile(&mut latencies, 99),
            outage: step.longest_gap.max(now.saturating_sub(step.last_ok)),
            failed_writes: step.failed,
            target_writes: self.target_writes,
            stale_reads: self.stale_reads,
        }
    }
}

fn key(prefix: &str, client: usize, generation: u64) -> Bytes {
    format!("{prefix}-{client}-{generation}").into()
}

/// Returns the key prefix for one run of a drill.
pub(crate) fn run_prefix(name: &str, run: u64) -> String {
    format!("{PREFIX}{}-{run:016x}", encode_name(name))
}

/// Encodes the name of a drill for use in keys.
pub(crate) fn encode_name(name: &str) -> String {
    name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).take(NAME_MAX).collect()
}

/// Converts an encoded drill name back to a readable form.
pub(crate) fn decode_name(encoded: &str) -> String {
    encoded.replace('_', " ").trim().to_owned()
}

/// The clients' throughput and latency over the course of a drill.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct LoadCurve {
    /// The duration that each element of `slots` covers.
    #[serde(rename = "every_us", with = "micros")]
    pub slot_length: Duration,
    pub slots: Vec<LoadSlot>,
}

/// The clients' throughput and latency in one time slot, if they were measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct LoadSlot {
    /// Acknowledged writes.
    pub writes: Option<u64>,
    /// The number of operations that failed or have an unknown outcome.
    pub failed: Option<u64>,
    /// 99th percentile of the latency of all operations.
    #[serde(rename = "p99_us", with = "optional_micros")]
    pub p99: Option<Duration>,
}
