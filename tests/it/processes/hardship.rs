//! What nodes live through: a leader without a processor, a file that rots under it, a disk that does not answer.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;

use crate::support::members::{Member, Running, ask, three};
use crate::support::processes::Nodes;
use crate::support::program::Program;
use crate::support::wait::until;

/// How long the leader gets no processor.
const PAUSE: Duration = Duration::from_millis(200);

/// How much longer than that the machine may have kept anything from running: with a heartbeat before, a leader is silent for
/// less than the shortest election timeout, 300 ms.
const NOISE: Duration = Duration::from_millis(40);

/// Time between two heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(50);

/// How often the leader is paused, and how long that may take: a busy machine gives fewer pauses that say something.
const PAUSES: usize = 50;
const PAUSES_WITHIN: Duration = Duration::from_secs(25);

/// What the machine itself keeps from running.
struct Machine {
    nodes: Vec<u32>,
    /// The longest time by which a short sleep took too long, in microseconds.
    overslept_us: Arc<AtomicU64>,
    over: Arc<AtomicBool>,
}

impl Machine {
    fn watch(nodes: Vec<u32>) -> Self {
        let (overslept_us, over) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        std::thread::spawn({
            let (overslept_us, over) = (Arc::clone(&overslept_us), Arc::clone(&over));
            move || {
                let nap = Duration::from_millis(5);
                while !over.load(Ordering::Relaxed) {
                    let began = Instant::now();
                    std::thread::sleep(nap);
                    let late = began.elapsed().saturating_sub(nap);
                    overslept_us.fetch_max(late.as_micros() as u64, Ordering::Relaxed);
                }
            }
        });
        Self { nodes, overslept_us, over }
    }

    /// How long each thread of the nodes has waited for a processor since it began, where the system tells.
    fn waited(&self) -> Vec<(PathBuf, Duration)> {
        let threads =
            self.nodes.iter().flat_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten());
        let waited = |thread: PathBuf| {
            let text = std::fs::read_to_string(thread.join("schedstat")).ok()?;
            Some((thread, Duration::from_nanos(text.split(' ').nth(1)?.parse().ok()?)))
        };
        threads.flatten().filter_map(|thread| waited(thread.path())).collect()
    }

    /// The longest time for which something was kept from running since `before`.
    fn kept(&self, before: &[(PathBuf, Duration)]) -> Duration {
        let since = |(thread, now): (PathBuf, Duration)| {
            before.iter().find(|(known, _)| *known == thread).map(|(_, then)| now.saturating_sub(*then))
        };
        let waited = self.waited().into_iter().filter_map(since).max().unwrap_or_default();
        waited.max(Duration::from_micros(self.overslept_us.swap(0, Ordering::Relaxed)))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
    }
}

/// Who leads, and the term.
fn stand(console: &mut Program) -> (usize, u64) {
    let leader = console.leader();
    let status = console.good("status");
    let term = status["status"]["cluster"]["term"].as_u64().expect("there is a leader");
    (leader.trim_start_matches('n').parse().expect("a number"), term)
}

/// A busy machine may leave nothing to judge; `raft::tests::slowness` has the same without one.
#[test]
#[expect(clippy::print_stdout, reason = "whether anything was judged is for people")]
#[ignore = "slow"]
fn a_leader_that_gets_no_processor_for_a_moment_stays_leader() {
    let root = tempfile::tempdir().expect("a folder");
    let members = three(root.path(), &[]);
    let running: Vec<_> = members.values().map(Member::start).collect();
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    command.args(["attach", "--json", &format!("127.0.0.1:{}", members[&1].control)]);
    let mut console = Program::spawn(&mut command);
    let mut now = stand(&mut console);
    let machine = Machine::watch(running.iter().map(Running::pid).collect());
    let (began, mut judged) = (Instant::now(), 0);
    while judged < PAUSES && began.elapsed() < PAUSES_WITHIN {
        let leader = &running[now.0 - 1];
        let before = machine.waited();
        machine.kept(&before);
        let paused = Instant::now();
        leader.signal(Signal::STOP);
        std::thread::sleep(PAUSE);
        leader.signal(Signal::CONT);
        let paused = paused.elapsed();
        // Its next heartbeat is sent and heard by then, if nothing else is in the way.
        std::thread::sleep(HEARTBEAT);
        let kept = machine.kept(&before);
        // Every node reports after this, so an election would be seen.
        let then = stand(&mut console);
        if paused + kept <= PAUSE + NOISE {
            assert_eq!(then, now, "pause {judged} took {paused:?}, and the machine kept others for {kept:?} at most");
            judged += 1;
        }
        now = then;
    }
    println!("{judged} pauses of {PAUSES} were judged");
}

/// The files of the snapshots of a node.
fn snapshots(data: &Path, node: u64) -> Vec<PathBuf> {
    let files = std::fs::read_dir(data.join(format!("node-{node}/snap"))).into_iter().flatten().flatten();
    files.map(|file| file.path()).filter(|file| file.extension().is_some_and(|end| end == "snap")).collect()
}

#[test]
fn a_snapshot_that_rots_under_its_leader_is_replaced() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path().join("data");
    let place = data.display().to_string();
    let arguments = ["--processes", "--pace", "real", "--nodes", "3", "--snapshot-entries", "40", "--data-dir", &place];
    let mut console = Program::start(&arguments);
    console.all_good(&["wait leader", "crash n3", "wait leader", "load 400/s 1s", "wait converged"]);
    // The newest is the only one, and covers nearly all: nothing is being written any more.
    until("both have written their last snapshot", || {
        let status = console.good("status");
        let is_last = |node: usize| {
            let node = &status["status"]["nodes"][node];
            node["snapshot"].as_u64().zip(node["applied"].as_u64()).is_some_and(|(last, applied)| applied < last + 40)
        };
        (is_last(0) && is_last(1) && snapshots(&data, 1).len() == 1 && snapshots(&data, 2).len() == 1).then_some(())
    });
    for file in [snapshots(&data, 1), snapshots(&data, 2)].concat() {
        let mut bytes = std::fs::read(&file).expect("it is there");
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(&file, bytes).expect("written");
    }
    console.all_good(&["restart n3", "wait converged timeout 50s"]);
    let alarms = console.good("status")["status"]["cluster"]["alarms"].to_string();
    assert!(alarms.contains("was damaged, and a new snapshot was taken"), "{alarms}");
}

#[test]
#[ignore = "slow"]
fn a_node_whose_disk_never_answers_ends_and_the_others_go_on() {
    // Only for its tokens.
    let nodes = Nodes::start(0, true);
    let token = nodes.token("all");
    let root = tempfile::tempdir().expect("a folder");
    let mut members = three(root.path(), &["--chaos", "--enable-chaos", "--token-file", &token]);
    for member in members.values_mut() {
        member.cluster = None;
    }
    let mut running: Vec<_> = members.values().map(Member::start).collect();
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    command.args(["attach", "--json", "--fault-ttl", "5m", "--token-file", &token]);
    let mut console = Program::spawn(command.arg(format!("127.0.0.1:{}", members[&1].control)));
    let leader = stand(&mut console).0;
    let follower = leader % 3;
    console.all_good(&["arm drill 15m a test", &format!("slow-disk n{} 1m", follower + 1), "submit SET a 1"]);
    until("its disk is an alarm", || {
        let status = console.good("status");
        status["status"]["cluster"]["alarms"].to_string().contains("the disk is slow or stalled").then_some(())
    });
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    let check = ask("check", &controls, &["--expect", "3", "--token-file", &token]);
    assert_eq!(check.status.code(), Some(1), "a warning: {}", String::from_utf8_lossy(&check.stdout));
    let code = until("it ends", || running[follower].exit_code());
    assert_eq!(code, 74);
    let said = std::fs::read_to_string(members[&(follower as u64 + 1)].dir.with_extension("stderr"));
    assert!(said.as_deref().is_ok_and(|said| said.contains("has not responded for 20 s")), "{said:?}");
    let written: Value = console.good("submit SET a 2");
    assert_eq!(written["kind"], "applied");
}

/// Tables that a node's database has written.
#[cfg(target_os = "linux")]
fn tables(folder: &Path) -> usize {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    entries.map(|path| if path.is_dir() { tables(&path) } else { usize::from(folder.ends_with("tables")) }).sum()
}

/// The threads of a node that work for its database, and how long they have used a processor, in hundredths of a second.
#[cfg(target_os = "linux")]
fn database_threads(pid: u32) -> (usize, u64) {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("Linux tells").flatten();
    let stats = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok());
    let used = stats.filter_map(|stat| {
        let (name, rest) = stat.rsplit_once(") ")?;
        let fields: Vec<_> = rest.split(' ').collect();
        let ticks = |at: usize| fields[at].parse::<u64>().expect("a number");
        // utime and stime, the fields 14 and 15 of proc_pid_stat(5).
        name.contains("(fjall:worker").then(|| ticks(11) + ticks(12))
    });
    used.fold((0, 0), |(count, sum), ticks| (count + 1, sum + ticks))
}

/// fjall's first worker spins while another one flushes, so a database has one.
#[cfg(target_os = "linux")]
#[test]
fn a_database_that_flushes_leaves_the_processor_to_others() {
    let root = tempfile::tempdir().expect("a folder");
    let members = three(root.path(), &[]);
    let running: Vec<_> = members.values().map(Member::start).collect();
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    let flushed = || members.values().map(|member| tables(&member.dir.join("db"))).min().unwrap_or_default();
    let before = flushed();
    let began = Instant::now();
    until("all have flushed", || {
        ask("load", &controls, &["--duration", "1s", "--value-size", "20000", "--mix", "set=100"]);
        (flushed() > before).then_some(())
    });
    let elapsed = began.elapsed();
    for node in &running {
        let (threads, hundredths) = database_threads(node.pid());
        assert_eq!(threads, 1, "more of them wait for each other by spinning");
        assert!(Duration::from_millis(hundredths * 10) < elapsed / 5, "{hundredths}0 ms of {elapsed:?}");
    }
}
