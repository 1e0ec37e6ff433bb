//! Tests that a leader survives pauses that are shorter than the election timeout.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::support::command::clean_command;
use crate::support::members::{Member, NodeProcess, three_members};
use crate::support::nodes::{FAILOVER, PROGRAM};
use crate::support::program::{Program, leader_and_term};
use crate::support::require::skip;

/// The duration of each pause of the leader.
const PAUSE: Duration = Duration::from_millis(200);

/// If the OS scheduler prolongs a pause by more than this, the test ignores that pause. Within the
/// limit, no election is justified: `HEARTBEAT`, `PAUSE` and this delay add up to less than the
/// minimum election timeout of 300 ms.
const SCHEDULING_DELAY_MAX: Duration = Duration::from_millis(40);

/// Time between two heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(50);

/// The target number of leader pauses. A busy machine may reach the time limit with fewer.
const PAUSES: usize = 50;
const TIME_LIMIT: Duration = Duration::from_secs(25);

/// Measures how long the operating system delays the test and the node processes.
struct SchedulerMonitor {
    nodes: Vec<u32>,
    /// A background thread sleeps briefly in a loop. This is the most by which it has woken up
    /// late, in microseconds.
    overslept_us: Arc<AtomicU64>,
    stopped: Arc<AtomicBool>,
}

impl SchedulerMonitor {
    fn watch(nodes: Vec<u32>) -> Self {
        let overslept_us = Arc::new(AtomicU64::new(0));
        let stopped = Arc::new(AtomicBool::new(false));
        std::thread::spawn({
            let overslept_us = Arc::clone(&overslept_us);
            let stopped = Arc::clone(&stopped);
            move || {
                let nap = Duration::from_millis(5);
                while !stopped.load(Ordering::Relaxed) {
                    let started = Instant::now();
                    std::thread::sleep(nap);
                    let late = started.elapsed().saturating_sub(nap);
                    overslept_us.fetch_max(late.as_micros() as u64, Ordering::Relaxed);
                }
            }
        });
        Self { nodes, overslept_us, stopped }
    }

    /// Returns the total time that each node thread has waited for a CPU, if the system reports it.
    fn wait_times(&self) -> Vec<(PathBuf, Duration)> {
        let threads =
            self.nodes.iter().flat_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten());
        let wait_time = |thread: PathBuf| {
            let text = std::fs::read_to_string(thread.join("schedstat")).ok()?;
            Some((thread, Duration::from_nanos(text.split(' ').nth(1)?.parse().ok()?)))
        };
        threads.flatten().filter_map(|thread| wait_time(thread.path())).collect()
    }

    /// Returns the longest scheduling delay of any thread since `before` was sampled.
    fn max_delay(&self, before: &[(PathBuf, Duration)]) -> Duration {
        let since = |(thread, now): (PathBuf, Duration)| {
            before.iter().find(|(known, _)| *known == thread).map(|(_, then)| now.saturating_sub(*then))
        };
        let wait_time = self.wait_times().into_iter().filter_map(since).max().unwrap_or_default();
        wait_time.max(Duration::from_micros(self.overslept_us.swap(0, Ordering::Relaxed)))
    }
}

impl Drop for SchedulerMonitor {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
    }
}

/// The test ignores pauses that the OS scheduler has prolonged too much, and is skipped if that
/// leaves none. `raft::tests::slowness` covers the same case deterministically.
#[test]
#[expect(clippy::print_stdout, reason = "the output shows how many pauses were checked")]
#[ignore = "needs an idle machine; runs nightly"]
fn briefly_paused_leader_stays_leader() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let members = three_members(root.path(), FAILOVER);
    let running: Vec<_> = members.values().map(Member::start).collect();
    let mut command = clean_command(PROGRAM);
    command.args(["attach", "--json", &format!("127.0.0.1:{}", members[&1].control)]);
    let mut console = Program::spawn(&mut command);
    let mut now = leader_and_term(&mut console);
    let scheduler = SchedulerMonitor::watch(running.iter().map(NodeProcess::pid).collect());
    let started = Instant::now();
    let mut checked = 0;
    while checked < PAUSES && started.elapsed() < TIME_LIMIT {
        let leader = &running[now.0 - 1];
        let before = scheduler.wait_times();
        scheduler.max_delay(&before);
        let paused = Instant::now();
        leader.signal(Signal::STOP);
        std::thread::sleep(PAUSE);
        leader.signal(Signal::CONT);
        let paused = paused.elapsed();
        // Give the leader time to deliver its next heartbeat.
        std::thread::sleep(HEARTBEAT);
        let max_delay = scheduler.max_delay(&before);
        // `leader_and_term` gets a fresh report from every node, so it would reveal an election.
        let then = leader_and_term(&mut console);
        if paused + max_delay <= PAUSE + SCHEDULING_DELAY_MAX {
            assert_eq!(then, now, "pause {checked} took {paused:?}, with a scheduling delay of {max_delay:?}");
            checked += 1;
        }
        now = then;
    }
    if checked == 0 {
        skip("the machine is too busy to pause a process for a known time");
    }
    println!("{checked} pauses of {PAUSES} were checked");
}
