//! Breaks real processes from outside, and compares what `watch` prints with what was done.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;
use std::thread::sleep;
use std::time::{Duration, Instant};

use raft_tui::raft::rng::Rng;
use rustix::process::Signal;
use serde_json::Value;

use crate::support::command::{ChildGuard, clean_command, finish};
use crate::support::etcd::{self, CLIENT_PORT, Etcd};
use crate::support::incidents::{Episode, Fault, Kind, Line, Tally, episode, steps};
use crate::support::nodes::{Nodes, PROGRAM};
use crate::support::require::{Need, require};
use crate::support::servers::is_isolated;
use crate::support::wait::TIMEOUT;

const EPISODES: usize = 10;
/// Both clusters have an election timeout of a second.
const ELECTION_TIMEOUT: f64 = 1.0;
const CALM: Duration = Duration::from_secs(22);
/// After a firewall is gone, it takes a member up to this many seconds to connect again.
const TOLERANCE: f64 = 4.0;

/// Drops all packets to and from these addresses, and no others.
pub(super) fn block(addresses: &[String]) {
    let mut script =
        "flush ruleset; add table ip t; add chain ip t i { type filter hook input priority 0; }".to_owned();
    for (host, port) in addresses.iter().filter_map(|address| address.split_once(':')) {
        for end in ["d", "s"] {
            script = format!("{script}; add rule ip t i ip {end}addr {host} tcp {end}port {port} drop");
        }
    }
    let output = finish(clean_command("nft").arg(script));
    assert_eq!(output.code, 0, "{}", output.text);
}

/// Returns the members that have one of these faults.
fn members_with(active: &[Fault], kind: Kind) -> impl Iterator<Item = usize> {
    let is_blind = kind == Kind::Hide && active.iter().any(|fault| fault.kind == Kind::Blind);
    (0..3).filter(move |member| is_blind || active.iter().any(|it| it.kind == kind && it.member == *member))
}

/// Runs the schedule. `apply` gets each fault as it begins or ends, and the faults that are active then.
fn compare_with_schedule(watch: &mut Command, names: &[String], mut apply: impl FnMut(&Fault, bool, &[Fault])) {
    let mut watch = ChildGuard(watch.args(["-o", "jsonl"]).stdout(Stdio::piped()).spawn().expect("watch should start"));
    let output = BufReader::new(watch.0.stdout.take().expect("its output should be piped"));
    let (sender, printed) = channel::<Value>();
    std::thread::spawn(move || {
        let mut lines = output.lines().map_while(Result::ok);
        lines.try_for_each(|line| sender.send(serde_json::from_str(&line).expect("each line should be JSON")))
    });
    let first = printed.recv_timeout(TIMEOUT).expect("watch should print a first line");
    let origin = Instant::now();
    let offset = -first["cluster"]["at_us"].as_f64().expect("it should have a time") / 1e6;
    sleep(CALM);
    printed.try_iter().for_each(drop);

    let seed = std::env::var("INCIDENT_SEED").map_or(1, |seed| seed.parse().expect("INCIDENT_SEED should be a number"));
    let mut rng = Rng::new(seed);
    let mut tally = Tally::default();
    for number in 0..EPISODES {
        let mut faults = episode(&mut rng, names.len(), ELECTION_TIMEOUT);
        let mut active: Vec<Fault> = Vec::new();
        let began = Instant::now();
        for step in steps(&faults) {
            sleep(Duration::from_secs_f64(step.at).saturating_sub(began.elapsed()));
            let fault = &mut faults[step.fault];
            active.retain(|it| (it.kind, it.member) != (fault.kind, fault.member));
            active.extend(step.begins.then(|| fault.clone()));
            *(if step.begins { &mut fault.time.start } else { &mut fault.time.end }) = origin.elapsed().as_secs_f64();
            apply(fault, step.begins, &active);
        }
        sleep(CALM);
        let lines: Vec<_> = printed.try_iter().filter_map(|json| Line::of(&json, offset)).collect();
        let label = format!("seed {seed}, episode {number}");
        Episode { label, names, faults: &faults, lines: &lines, tolerance: TOLERANCE }.compare(&mut tally);
    }
    tally.conclude();
}

#[test]
#[ignore = "takes minutes"]
fn each_fault_of_a_process_has_one_true_record() {
    if !require(&[Need::Program("nft")]) || !is_isolated() {
        return;
    }
    let mut nodes = Nodes::start(3, &["--election-timeout", "1s"]);
    let names = ["n1", "n2", "n3"].map(str::to_owned);
    compare_with_schedule(&mut nodes.command("watch"), &names, |fault, begins, active| {
        let id = fault.member as u64 + 1;
        match (fault.kind, begins) {
            (Kind::Kill, true) => nodes.kill(id),
            (Kind::Kill, false) => nodes.restart(id),
            (Kind::Freeze, true) => nodes.pause(id),
            (Kind::Freeze, false) => nodes.unpause(id),
            _ => {
                let peers = members_with(active, Kind::Firewall).map(|member| nodes.peer_address(member as u64 + 1));
                let controls = members_with(active, Kind::Hide).map(|member| nodes.control(member as u64 + 1));
                block(&peers.chain(controls).collect::<Vec<_>>());
            }
        }
    });
}

#[test]
#[ignore = "takes minutes"]
fn each_fault_of_etcd_has_one_true_record() {
    if etcd::program().is_none() || !require(&[Need::Program("nft")]) || !is_isolated() {
        return;
    }
    let Some(mut etcd) = Etcd::start(&["--election-timeout", "1000", "--heartbeat-interval", "100"]) else { return };
    etcd.leader();
    let mut watch = clean_command(PROGRAM);
    watch.args(["watch", "--endpoints", &etcd.endpoint(0)]);
    compare_with_schedule(&mut watch, &[0, 1, 2].map(Etcd::name), |fault, begins, active| match (fault.kind, begins) {
        (Kind::Kill, true) => etcd.kill(fault.member),
        (Kind::Kill, false) => etcd.restart(fault.member),
        (Kind::Freeze, _) => etcd.signal(fault.member, if begins { Signal::STOP } else { Signal::CONT }),
        (Kind::Firewall, _) => {
            let links = |cut| (0..3).flat_map(move |other| [(cut, other), (other, cut)]);
            etcd.cut(&members_with(active, Kind::Firewall).flat_map(links).collect::<Vec<_>>());
        }
        _ => block(&members_with(active, Kind::Hide).map(|it| etcd.address(it, CLIENT_PORT)).collect::<Vec<_>>()),
    });
}
