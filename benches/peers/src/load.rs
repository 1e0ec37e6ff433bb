//! The load generator used for all systems. Each client has at most one operation in flight.
//!
//! In a closed loop, a client sends again as soon as it has a response. In an open loop, latency is
//! measured from each operation's scheduled start, so a stalled system cannot hide latency by
//! slowing its clients. Scheduled operations count even if they were never sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until, timeout_at};

use crate::client::{Connection, KEYS};
use crate::values::Values;

/// The grace period for operations that are in flight when the load ends.
const LAST_ANSWERS: Duration = Duration::from_secs(5);
/// How long a client waits after a failure, so that it does not spin.
const AFTER_FAILURE: Duration = Duration::from_millis(10);
/// How often the operations that are due are handed to the clients. The interval is shorter than
/// Tokio's timer resolution.
const HAND_OUT_EVERY: Duration = Duration::from_micros(200);

/// The kind of operation that the clients send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    Write,
    Read,
    LeaseRead,
}

/// The parameters of a load.
#[derive(Clone, Debug)]
pub(crate) struct Load {
    pub(crate) work: Work,
    pub(crate) clients: u64,
    pub(crate) value_bytes: u64,
    /// The operations per second across all clients. With `None`, each client sends again as soon
    /// as it gets a reply (a closed loop).
    pub(crate) per_second: Option<f64>,
    /// The time for which the load runs before the measurement starts.
    pub(crate) warm_up: Duration,
    pub(crate) duration: Duration,
}

/// The results collected by the clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seen {
    /// The number of operations completed during the measurement.
    pub(crate) done: u64,
    /// The latencies of all operations that were due during the measurement.
    pub(crate) latencies_us: Vec<u64>,
    pub(crate) failed: u64,
    /// The first failure.
    pub(crate) failure: Option<String>,
}

impl Seen {
    fn add(&mut self, other: Self) {
        self.done += other.done;
        self.latencies_us.extend(other.latencies_us);
        self.failed += other.failed;
        self.failure = self.failure.take().or(other.failure);
    }
}

/// The schedule of operations that all clients share.
struct Schedule {
    started: Instant,
    /// The start of the measurement, after the warm-up.
    begins: Instant,
    ends: Instant,
    per_second: Option<f64>,
    /// Holds one permit for each operation that is due but that no client has started. The
    /// semaphore is closed when the load ends.
    due: Semaphore,
    taken: AtomicU64,
}

impl Schedule {
    fn new(load: &Load, started: Instant) -> Self {
        let begins = started + load.warm_up;
        let per_second = load.per_second;
        let due = Semaphore::new(0);
        let taken = AtomicU64::new(0);
        Self { started, begins, ends: begins + load.duration, per_second, due, taken }
    }

    /// Returns the scheduled start of operation `number`.
    fn due_at(&self, number: u64, per_second: f64) -> Instant {
        self.started + Duration::from_secs_f64(number as f64 / per_second)
    }

    /// Waits for the next operation and returns its scheduled start, or `None` if the load is over.
    async fn next(&self) -> Option<Instant> {
        let Some(per_second) = self.per_second else {
            let now = Instant::now();
            return (now < self.ends).then_some(now);
        };
        self.due.acquire().await.ok()?.forget();
        let due = self.due_at(self.taken.fetch_add(1, Ordering::Relaxed), per_second);
        (due < self.ends).then_some(due)
    }

    /// Hands out operations when they are due, until the end.
    fn hand_out(&self, per_second: f64) {
        let mut handed_out = 0;
        loop {
            let now = Instant::now();
            if now >= self.ends {
                break self.due.close();
            }
            // Add one because the first operation is due at time zero.
            let due = ((now - self.started).as_secs_f64() * per_second) as u64 + 1;
            self.due.add_permits((due - handed_out) as usize);
            handed_out = due;
            std::thread::sleep(HAND_OUT_EVERY);
        }
    }

    /// Returns how long each due but unsent operation had waited when the load ended.
    fn never_sent_us(&self) -> Vec<u64> {
        let Some(per_second) = self.per_second else { return Vec::new() };
        let numbers = self.taken.load(Ordering::Relaxed)..;
        let due = numbers.map(|number| self.due_at(number, per_second)).take_while(|due| *due < self.ends);
        due.filter(|due| *due >= self.begins).map(|due| (self.ends - due).as_micros() as u64).collect()
    }
}

/// Runs one client until the load ends.
async fn client(
    mut connection: Connection,
    load: Arc<Load>,
    schedule: Arc<Schedule>,
    number: u64,
    mut values: Values,
) -> Seen {
    let last = tokio::time::Instant::from_std(schedule.ends + LAST_ANSWERS);
    let mut seen = Seen::default();
    // Clients begin at different keys.
    let mut key = number * KEYS / load.clients;
    while let Some(due) = schedule.next().await {
        key = (key + 1) % KEYS;
        let asked = async {
            match load.work {
                Work::Write => connection.write(key, values.next()).await,
                Work::Read => connection.read(key).await,
                Work::LeaseRead => connection.read_by_lease(key).await,
            }
        };
        let answered = timeout_at(last, asked).await.unwrap_or_else(|_| Err(anyhow::anyhow!("no answer")));
        let now = Instant::now();
        if let Err(error) = answered {
            if now >= schedule.begins {
                seen.failed += 1;
                seen.failure.get_or_insert_with(|| format!("{error:#}"));
            }
            sleep(AFTER_FAILURE).await;
            continue;
        }
        seen.done += u64::from(schedule.begins <= now && now < schedule.ends);
        if due >= schedule.begins {
            seen.latencies_us.push((now - due).as_micros() as u64);
        }
    }
    seen
}

/// Runs a load. `sample` is called when measuring begins and when it ends.
pub(crate) async fn run<T>(connections: &[Connection], load: Load, mut sample: impl FnMut() -> T) -> (Seen, T, T) {
    let values = Values::new(load.value_bytes);
    let schedule = Arc::new(Schedule::new(&load, Instant::now()));
    let load = Arc::new(load);
    let mut clients = JoinSet::new();
    for (number, connection) in (0..load.clients).zip(connections.iter().cycle()) {
        let load = Arc::clone(&load);
        let schedule = Arc::clone(&schedule);
        clients.spawn(client(connection.clone(), load, schedule, number, values.fork(number)));
    }
    if let Some(per_second) = load.per_second {
        let schedule = Arc::clone(&schedule);
        std::thread::spawn(move || schedule.hand_out(per_second));
    }
    sleep_until(schedule.begins.into()).await;
    let before = sample();
    sleep_until(schedule.ends.into()).await;
    let after = sample();
    let mut seen = Seen::default();
    while let Some(joined) = clients.join_next().await {
        seen.add(joined.expect("a client does not panic"));
    }
    seen.latencies_us.extend(schedule.never_sent_us());
    (seen, before, after)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(per_second: Option<f64>) -> Schedule {
        let warm_up = Duration::from_millis(100);
        let duration = Duration::from_millis(200);
        let load = Load { work: Work::Write, clients: 1, value_bytes: 1, per_second, warm_up, duration };
        Schedule::new(&load, Instant::now())
    }

    #[test]
    fn unsent_operations_count_as_waiting_until_the_load_ends() {
        let schedule = schedule(Some(100.0));
        // Thirty operations are due, 10 ms apart, and the clients claimed 25.
        schedule.taken.store(25, Ordering::Relaxed);
        assert_eq!(schedule.never_sent_us(), [50_000, 40_000, 30_000, 20_000, 10_000]);
        // Operations that were due during the warm-up are excluded.
        schedule.taken.store(0, Ordering::Relaxed);
        assert_eq!(schedule.never_sent_us().len(), 20);
    }

    #[tokio::test]
    async fn open_loop_releases_each_operation_at_its_scheduled_time() {
        let schedule = Arc::new(schedule(Some(1_000.0)));
        let other = Arc::clone(&schedule);
        let thread = std::thread::spawn(move || other.hand_out(1_000.0));
        let mut number = 0;
        while let Some(due) = schedule.next().await {
            assert!(Instant::now() >= due, "none is sent before it is due");
            assert_eq!(due, schedule.due_at(number, 1_000.0));
            number += 1;
        }
        thread.join().expect("the thread should not panic");
        assert!(number + schedule.never_sent_us().len() as u64 >= 300, "{number}");
    }
}
