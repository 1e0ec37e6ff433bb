//! Measures throughput, failover and console overhead with real processes and syncs on loopback.
//!
//! `cargo bench --bench wire` takes about six minutes. Pass `throughput`, `failover` or `consoles`
//! after `--` to run one part, or `--test` for a smoke test. Results depend on the machine's load,
//! so compare ratios within one run and check the spread.
#![allow(missing_docs, dead_code, unreachable_pub, clippy::print_stdout, reason = "a bench prints what it measured")]

#[path = "../tests/it/support"]
#[allow(unused, reason = "the bench needs only some of the helpers")]
mod support {
    pub mod capture;
    pub mod command;
    pub mod nodes;
    pub mod ports;
    pub mod program;
    pub mod wait;
}

use raft_tui::engine::native;
use raft_tui::model::Pace;
use raft_tui::node::ClientOutcome;
use std::fmt;
use std::io::Write as _;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Parser;
use raft_tui::cli::commands::load::{self, LoadArguments};
use raft_tui::cli::commands::{Endpoints, SessionOptions, ShutdownSignal, connect};
use raft_tui::cli::connect::ConnectArgs;
use raft_tui::engine::native::{Disks, Spec};
use raft_tui::machine::kv::KvCommand;
use raft_tui::model::{Access, Answer, Condition, Operation};
use raft_tui::raft::{Configuration, NodeId, Options};
use raft_tui::server::control::client::{Connection, ConnectionSpec};
use raft_tui::server::control::protocol::SubscriptionLevel;
use raft_tui::server::control::tokens::Tokens;
use raft_tui::session::{Guard, NoReply, Session};
use raft_tui::transport::net::Tcp;
use serde_json::Value;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::time::timeout;

use support::nodes::{FAILOVER, Nodes};
use support::wait::TIMEOUT;

/// The default cluster size.
const NODES: u64 = 3;
/// The clock ticks per second in `/proc`, which is the same on all supported Linux targets.
const PROC_TICKS: f64 = 100.0;
/// The writes per second while console overhead is measured.
const WATCHED_RATE: u32 = 500;
/// The number of syncs used to measure raw disk latency.
const SYNCS: usize = 200;

/// The number and duration of the measurements.
struct Size {
    rounds: usize,
    clients: &'static [u64],
    warm_up: Duration,
    round: Duration,
    /// The duration of each measurement of an in-process cluster.
    in_process: Duration,
    kills: u64,
    consoles: Duration,
}

const FULL: Size = Size {
    rounds: 3,
    clients: &[1, 16, 64, 256],
    warm_up: Duration::from_secs(1),
    round: Duration::from_secs(4),
    in_process: Duration::from_secs(2),
    kills: 50,
    consoles: Duration::from_secs(8),
};

const TINY: Size = Size {
    rounds: 1,
    clients: &[16],
    warm_up: Duration::from_millis(200),
    round: Duration::from_millis(300),
    in_process: Duration::from_millis(200),
    kills: 1,
    consoles: Duration::from_millis(500),
};

/// The samples from several rounds, displayed as minimum, median and maximum.
#[derive(Clone, Default)]
struct Spread(Vec<f64>);

impl Spread {
    fn sorted(&self) -> Vec<f64> {
        let mut sorted = self.0.clone();
        sorted.sort_by(f64::total_cmp);
        sorted
    }

    /// Returns a percentile, using the nearest-rank method.
    fn at(&self, percent: f64) -> f64 {
        let sorted = self.sorted();
        let rank = (percent / 100.0 * sorted.len() as f64).ceil() as usize;
        sorted[rank.clamp(1, sorted.len()) - 1]
    }

    fn median(&self) -> f64 {
        self.at(50.0)
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = if self.median() < 10.0 { 2 } else { usize::from(self.median() < 100.0) };
        let [min, median, max] = [self.at(0.0), self.median(), self.at(100.0)];
        if self.0.len() == 1 {
            return write!(f, "{median:.digits$}");
        }
        write!(f, "{min:.digits$}–**{median:.digits$}**–{max:.digits$}")
    }
}

fn row(cells: &[String]) {
    println!("| {} |", cells.join(" | "));
}

fn head(cells: &[&str]) {
    println!("\n| {} |", cells.join(" | "));
    println!("|{}", "---|".repeat(cells.len()));
}

/// Returns the CPU time used by all threads of a process.
fn cpu_seconds(pid: u32) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("the system under test should be running");
    // Skip the process name, which is in parentheses and may contain any character.
    let fields: Vec<_> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = |index: usize| fields[index].parse::<f64>().expect("a count of ticks");
    (ticks(11) + ticks(12)) / PROC_TICKS
}

fn cpu_of(nodes: &Nodes) -> f64 {
    (1..=NODES).map(|id| cpu_seconds(nodes.pid(id))).sum()
}

// Write throughput.

/// The results of running the same load several times.
#[derive(Default)]
struct Load {
    per_second: Spread,
    p50_ms: Spread,
    p99_ms: Spread,
    cpu: Spread,
    lost: u64,
}

impl Load {
    fn add(&mut self, json: &[u8]) {
        let json: Value = serde_json::from_slice(json).expect("the load prints JSON");
        let number = |name: &str| json["writes"][name].as_f64().unwrap_or(f64::NAN);
        self.per_second.0.push(number("per_second"));
        self.p50_ms.0.push(number("p50_us") / 1e3);
        self.p99_ms.0.push(number("p99_us") / 1e3);
        self.lost += json["failed"].as_u64().unwrap_or(0) + json["unknown"].as_u64().unwrap_or(0);
    }
}

fn arguments(clients: u64, time: Duration) -> Vec<String> {
    let text = format!("--mix set=1 --rate max --value-size 64 --json --clients {clients} --duration {time:?}");
    text.split(' ').map(str::to_owned).collect()
}

fn load_processes(nodes: &Nodes, clients: u64, time: Duration) -> Vec<u8> {
    let output = nodes.command("load").args(arguments(clients, time)).stderr(Stdio::inherit()).output();
    let output = output.expect("the program starts");
    assert!(output.status.success(), "the load ended with {}", output.status);
    output.stdout
}

#[derive(Parser)]
struct Parsed {
    #[command(flatten)]
    load: LoadArguments,
}

/// Runs the load on three in-process nodes, which communicate over queues.
fn load_in_process(runtime: &Runtime, disks: &Disks, clients: u64, size: &Size) -> Vec<u8> {
    let parsed = Parsed::parse_from(std::iter::once("load".to_owned()).chain(arguments(clients, size.in_process)));
    runtime.block_on(async {
        let spec = Spec { disks: disks.clone(), ..Spec::new(NODES).real_time() };
        let (session, guard) = native::start(spec).expect("a cluster starts");
        session.request(wait(Condition::Leader), None).await.expect("the system under test should be running");
        let warm = Operation::Load { per_second: 1_000, duration: Some(Pace::REAL.to_cluster(size.warm_up)) };
        session.request(warm, None).await.expect("the system under test should be running");
        let mut json = Vec::new();
        let loaded =
            load::run(session, &parsed.load, false, &mut json, &mut std::io::sink(), &ShutdownSignal::never()).await;
        loaded.expect("the load runs");
        guard.join().await;
        json
    })
}

fn wait(condition: Condition) -> Operation {
    Operation::Wait { condition, timeout: TIMEOUT }
}

/// Measures the latency of a small synced write in the directory that the nodes use.
fn sync_ms() -> Spread {
    let mut file = tempfile::tempfile().expect("creating a temporary file");
    let one = |_| {
        let started = Instant::now();
        file.write_all(&[7; 512]).and_then(|()| file.sync_data()).expect("the write should be synced");
        started.elapsed().as_secs_f64() * 1e3
    };
    Spread((0..SYNCS).map(one).collect())
}

fn throughput(runtime: &Runtime, size: &Size) {
    println!("\n## Writes of 64 bytes, three nodes, clients with one write open each");
    let syncs = sync_ms();
    println!(
        "\nA write of 512 bytes with fdatasync, alone on this disk: p50 {:.3} ms, p99 {:.3} ms.",
        syncs.median(),
        syncs.at(99.0)
    );
    let title =
        ["clients", "cluster", "acknowledged/s", "p50 ms", "p99 ms", "CPU s/s of nodes", "not acknowledged", "ratio"];
    head(&title);
    let nodes = Nodes::start(NODES, FAILOVER);
    for clients in size.clients.iter().copied() {
        let mut wire = Load::default();
        let mut disk = Load::default();
        let mut memory = Load::default();
        for _ in 0..size.rounds {
            // Interleave the three setups, so that background load affects them equally.
            load_processes(&nodes, clients, size.warm_up);
            let cpu = cpu_of(&nodes);
            let started = Instant::now();
            wire.add(&load_processes(&nodes, clients, size.round));
            wire.cpu.0.push((cpu_of(&nodes) - cpu) / started.elapsed().as_secs_f64());
            disk.add(&load_in_process(runtime, &Disks::Temporary, clients, size));
            memory.add(&load_in_process(runtime, &Disks::Memory, clients, size));
        }
        let baseline = wire.per_second.median();
        for (name, load) in [("processes, disk", &wire), ("one process, disk", &disk), ("one process, memory", &memory)]
        {
            row(&[
                clients.to_string(),
                name.to_owned(),
                load.per_second.to_string(),
                load.p50_ms.to_string(),
                load.p99_ms.to_string(),
                if load.cpu.0.is_empty() { "–".to_owned() } else { load.cpu.to_string() },
                load.lost.to_string(),
                format!("{:.2}", load.per_second.median() / baseline),
            ]);
        }
    }
}

// Fail-over.

fn endpoints(nodes: &Nodes) -> Endpoints {
    Endpoints {
        endpoints: nodes.endpoints().split(',').map(str::to_owned).collect(),
        connect: ConnectArgs { token_file: Some(nodes.path("tokens")), ..ConnectArgs::default() },
        ..Endpoints::default()
    }
}

/// Writes sequentially, and reports the start and end time of each acknowledged write.
async fn write_forever(session: Session, acks: mpsc::UnboundedSender<(Instant, Instant)>) {
    for number in 0_u64.. {
        let command = KvCommand::Set { key: "failover".into(), value: number.to_string().into() }.encode();
        let started = Instant::now();
        let response = session.request(Operation::Submit { command, via: None }, Some(TIMEOUT)).await;
        match response {
            Ok(Answer::Client { outcome: ClientOutcome::Applied { .. }, .. }) => {
                if acks.send((started, Instant::now())).is_err() {
                    return;
                }
            }
            Err(NoReply::NotSent) => return,
            Ok(_) | Err(NoReply::OutcomeUnknown) => {}
        }
    }
}

/// Waits until `node` has restarted and has nearly caught up with the leader. `before` is its epoch
/// (start count) before the restart.
async fn wait_for_catch_up(session: &Session, node: NodeId, before: raft_tui::raft::Epoch) {
    let mut view = session.view.clone();
    let waited = timeout(
        TIMEOUT,
        view.wait_for(|view| {
            let (Some(node), Some(leader)) = (view.node(node), view.leader()) else { return false };
            node.is_running()
                && node.status().is_some_and(|status| status.epoch > before)
                && (node.leader, node.term) == (Some(leader.id), leader.term)
                && node.applied.map(|applied| applied.0 + 200) >= leader.applied.map(|applied| applied.0)
                && view.running_count() == view.nodes.len()
        }),
    );
    waited.await.expect("the node should catch up").expect("the session lasts");
}

async fn fail_over(count: u64, kills: u64) -> Spread {
    let mut nodes = Nodes::start(count, FAILOVER);
    let (session, guard) = connect_when_up(&endpoints(&nodes)).await;
    session.settled(TIMEOUT).await;
    session.arm(Access::Operator, "bench", TIMEOUT).await.expect("armed");
    session.request(wait(Condition::Leader), Some(TIMEOUT)).await.expect("the session should reply");
    let (sender, mut acks) = mpsc::unbounded_channel();
    let client = tokio::spawn(write_forever(session.clone(), sender));
    let mut took = Spread::default();
    for number in 0..kills {
        // Vary the time of the kill relative to the heartbeats.
        tokio::time::sleep(Duration::from_millis(50 + number * 37 % 200)).await;
        session.request(wait(Condition::Leader), Some(TIMEOUT)).await.expect("the session should reply");
        let view = session.latest();
        let leader = view.leader().expect("the awaited state should be present");
        let id = leader.id;
        let epoch = leader.status().expect("the leader should have a status").epoch;
        let killed = Instant::now();
        nodes.kill(id.0);
        let gone = Instant::now();
        loop {
            let (started, ended) =
                timeout(TIMEOUT, acks.recv()).await.expect("writes should resume").expect("the client lasts");
            if started >= gone {
                took.0.push((ended - killed).as_secs_f64() * 1e3);
                break;
            }
        }
        nodes.restart(id.0);
        wait_for_catch_up(&session, id, epoch).await;
    }
    client.abort();
    drop((session, acks));
    let _ = timeout(TIMEOUT, guard.join()).await;
    took
}

async fn connect_when_up(endpoints: &Endpoints) -> (Session, Guard) {
    let started = Instant::now();
    loop {
        match connect(endpoints, Access::Operator, SessionOptions::default()).await {
            Ok(connected) => return connected,
            Err(error) => assert!(started.elapsed() < TIMEOUT, "no node is reached: {error}"),
        }
    }
}

fn fail_overs(runtime: &Runtime, size: &Size) {
    println!("\n## Fail-over: the leader gets SIGKILL while one client writes on");
    let options = Options::new(NodeId(1), Configuration::first(3));
    let tick_ms = raft_tui::raft::TICK_US / 1_000;
    let election = options.election_timeout_ticks * tick_ms;
    println!(
        "\nHeartbeats each {} ms, elections after {election} to {} ms without one. Time from the signal to the first \
         acknowledged write that began when the process was gone.",
        options.heartbeat_ticks * tick_ms,
        election * 2
    );
    head(&["nodes", "kills", "least ms", "p50 ms", "p99 ms", "max ms"]);
    for count in [3, 5] {
        let took = runtime.block_on(fail_over(count, size.kills));
        let at = |percent| format!("{:.0}", took.at(percent));
        row(&[count.to_string(), took.0.len().to_string(), at(0.0), at(50.0), at(99.0), at(100.0)]);
    }
}

// Console overhead.

/// A child process that is killed on drop.
struct Running(Child);

impl Running {
    fn start(command: &mut Command) -> Self {
        let started = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::inherit()).spawn();
        Self(started.expect("the program starts"))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the total bytes exchanged between nodes and consoles since the nodes started.
async fn console_bytes(nodes: &Nodes) -> u64 {
    let tokens = Tokens::read(&nodes.path("tokens")).expect("the token file should be readable");
    let token = tokens.for_access(Access::Viewer).map(|holder| Arc::new(holder.token.clone()));
    let mut sum = 0;
    for address in endpoints(nodes).endpoints {
        let line = Connection::open(ConnectionSpec {
            net: Arc::new(Tcp),
            address,
            access: Access::Viewer,
            name: "nemesis".into(),
            session: u128::from(std::process::id()),
            token: token.clone(),
            token_file: None,
            tls: None,
            detail: SubscriptionLevel::States { interval_ms: 60_000 },
        });
        let mut snapshot = line.snapshot();
        let state = timeout(TIMEOUT, snapshot.wait_for(|snapshot| snapshot.node_state.is_some())).await;
        let state = state
            .expect("the node should report its state")
            .expect("the connection should stay open")
            .node_state
            .clone();
        sum += state.expect("the awaited state should be present").console_bytes;
    }
    sum
}

fn consoles(runtime: &Runtime, size: &Size) {
    println!("\n## What attached consoles cost: three nodes, {WATCHED_RATE} writes per second");
    println!("\nThe load is a console too: its traffic is included in the first row.");
    head(&["consoles", "CPU s/s of nodes", "KiB/s of consoles", "CPU s/s a console", "KiB/s a console"]);
    let nodes = Nodes::start(NODES, FAILOVER);
    load_processes(&nodes, 4, size.warm_up);
    let mut measured = [0, 1, 4].map(|count| (count, Spread::default(), Spread::default()));
    for _ in 0..size.rounds {
        for (count, cpu, kib) in &mut measured {
            let lasts = size.consoles + size.warm_up + Duration::from_mins(1);
            let mut command = nodes.command("load");
            command.args(["--clients", "16", "--mix", "set=1", "--value-size", "64"]);
            command.args(["--rate", &format!("{WATCHED_RATE}/s"), "--duration", &format!("{lasts:?}")]);
            let _load = Running::start(&mut command);
            let console = |_| Running::start(nodes.command("attach").arg("--json").arg(nodes.endpoints()));
            let _consoles: Vec<_> = (0..*count).map(console).collect();
            std::thread::sleep(size.warm_up);
            let started = Instant::now();
            let bytes = runtime.block_on(console_bytes(&nodes));
            let seconds = cpu_of(&nodes);
            std::thread::sleep(size.consoles);
            let bytes_then = runtime.block_on(console_bytes(&nodes));
            let seconds_then = cpu_of(&nodes);
            let took = started.elapsed().as_secs_f64();
            cpu.0.push((seconds_then - seconds) / took);
            kib.0.push(bytes_then.saturating_sub(bytes) as f64 / 1024.0 / took);
        }
    }
    let alone_cpu = measured[0].1.median();
    let alone_kib = measured[0].2.median();
    for (count, cpu, kib) in &measured {
        let each = |more: f64| if *count == 0 { "–".to_owned() } else { format!("{:.3}", more / f64::from(*count)) };
        let more_cpu = each(cpu.median() - alone_cpu);
        let more_kib = each(kib.median() - alone_kib);
        row(&[count.to_string(), cpu.to_string(), kib.to_string(), more_cpu, more_kib]);
    }
}

fn main() {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    // `cargo bench` passes `--bench`. Without that flag, run only a smoke test.
    let tiny = arguments.iter().any(|argument| argument == "--test") || !arguments.iter().any(|it| it == "--bench");
    let size = if tiny { TINY } else { FULL };
    let chosen: Vec<_> = arguments.iter().filter(|argument| !argument.starts_with('-')).collect();
    let wanted = |part: &str| chosen.is_empty() || chosen.iter().any(|chosen| *chosen == part);
    let runtime = Runtime::new().expect("the runtime should start");
    let started = Instant::now();
    if wanted("throughput") {
        throughput(&runtime, &size);
    }
    if wanted("failover") {
        fail_overs(&runtime, &size);
    }
    if wanted("consoles") {
        consoles(&runtime, &size);
    }
    println!("\nIt took {:.0} s.", started.elapsed().as_secs_f64());
}
