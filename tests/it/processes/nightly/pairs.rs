//! Gives three real members each pair of faults from outside, and compares what a console that starts
//! afterwards says with an experiment. `PAIRS=2/6` runs the second sixth of them.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use super::records::block;
use crate::support::command::{ChildGuard, CommandOutput, clean_command, finish, inject_sync_fault};
use crate::support::etcd::{self, CLIENT_PORT, Etcd};
use crate::support::fault_pairs::{self, Fault};
use crate::support::incidents::Tally;
use crate::support::lan::{Lan, OPERATOR, address};
use crate::support::nodes::PROGRAM;
use crate::support::require::{Need, require};
use crate::support::servers::is_isolated;

const TIME_TO_SHOW: Duration = Duration::from_secs(9);
const STALL: Duration = Duration::from_mins(3);

/// Three members, of which number 1 leads at first.
trait Cluster {
    fn name(&self, member: u64) -> String;
    /// Adds the last of these faults.
    fn add(&mut self, faults: &[Fault]);
    fn run(&self, arguments: &[&str]) -> CommandOutput;
    /// Tries a write for as long as an election may take. It does not go through the console's link.
    fn accepts_write(&self, running: &[u64]) -> bool;
}

fn cut_links(faults: &[Fault]) -> Vec<(u64, u64)> {
    let all = (1..=3).flat_map(|from| (1..=3).map(move |to| (from, to)));
    all.filter(|(from, to)| faults.iter().any(|fault| fault.cuts(*from, *to))).collect()
}

fn running(faults: &[Fault]) -> Vec<u64> {
    (1..=3).filter(|member| faults.iter().all(|fault| fault.stops() != Some(*member))).collect()
}

struct Ours {
    /// These end before the nodes.
    tracers: Vec<ChildGuard>,
    lan: Lan,
    leader: u64,
}

impl Ours {
    fn start() -> Option<Self> {
        let lan = Lan::start(3)?;
        let leader = lan.leader().expect("a cluster that has taken a write should have a leader");
        Some(Self { tracers: Vec::new(), lan, leader })
    }

    const fn host(&self, member: u64) -> u64 {
        (self.leader + member - 2) % 3 + 1
    }

    fn drop_packets(&self, from: u64, to: u64) {
        let chain = "add table ip t; add chain ip t c { type filter hook input priority 0; }";
        self.lan.run_on(to, &["nft", &format!("{chain}; add rule ip t c ip saddr {} drop", address(from))]);
    }
}

impl Cluster for Ours {
    fn name(&self, member: u64) -> String {
        format!("n{}", self.host(member))
    }

    fn add(&mut self, faults: &[Fault]) {
        let fault = faults[faults.len() - 1];
        let host = self.host(fault.members()[0]);
        match fault {
            Fault::Kill(_) => self.lan.kill(host),
            Fault::Freeze(_) => self.lan.run_on(host, &["sh", "-c", &format!("kill -STOP {}", self.lan.pid(host))]),
            Fault::StallDisk(_) => {
                self.tracers.push(inject_sync_fault(self.lan.pid(host), &format!("delay_enter={}", STALL.as_micros())));
            }
            Fault::Hide(_) => self.drop_packets(OPERATOR, host),
            _ => {
                for (from, to) in cut_links(&[fault]) {
                    self.drop_packets(self.host(from), self.host(to));
                }
            }
        }
    }

    fn run(&self, arguments: &[&str]) -> CommandOutput {
        self.lan.run(arguments)
    }

    fn accepts_write(&self, running: &[u64]) -> bool {
        let write = ["submit", "SET", "experiment", "1", "--timeout", "4s"];
        running.iter().any(|member| finish(&mut self.lan.console(self.host(*member), &write)).code == 0)
    }
}

struct OnEtcd {
    tracers: Vec<ChildGuard>,
    etcd: Etcd,
    leader: usize,
}

impl OnEtcd {
    fn start() -> Option<Self> {
        block(&[]);
        let etcd = Etcd::start(&["--election-timeout", "1000", "--heartbeat-interval", "100"])?;
        Some(Self { tracers: Vec::new(), leader: etcd.leader().0, etcd })
    }

    const fn position(&self, member: u64) -> usize {
        (self.leader + member as usize - 1) % 3
    }
}

impl Cluster for OnEtcd {
    fn name(&self, member: u64) -> String {
        Etcd::name(self.position(member))
    }

    fn add(&mut self, faults: &[Fault]) {
        let fault = faults[faults.len() - 1];
        let position = self.position(fault.members()[0]);
        match fault {
            Fault::Kill(_) => self.etcd.kill(position),
            Fault::Freeze(_) => self.etcd.signal(position, Signal::STOP),
            Fault::StallDisk(_) => self.tracers.push(self.etcd.delay_syncs(position, STALL)),
            Fault::Hide(_) => {
                let hidden = faults.iter().filter(|fault| matches!(fault, Fault::Hide(_)));
                let address = |fault: &Fault| self.etcd.address(self.position(fault.members()[0]), CLIENT_PORT);
                block(&hidden.map(address).collect::<Vec<_>>());
            }
            _ => {
                let links = cut_links(faults).into_iter().map(|(from, to)| (self.position(from), self.position(to)));
                self.etcd.cut(&links.collect::<Vec<_>>());
            }
        }
    }

    fn run(&self, arguments: &[&str]) -> CommandOutput {
        let others = [1, 2].map(|member| self.etcd.address(member, CLIENT_PORT)).join(",");
        finish(
            clean_command(PROGRAM)
                .args(arguments)
                .args(["--endpoints", &format!("{},{others}", self.etcd.endpoint(0))]),
        )
    }

    fn accepts_write(&self, running: &[u64]) -> bool {
        running.iter().chain(running).any(|member| self.etcd.put(self.position(*member), 1))
    }
}

fn try_faults(cluster: &mut dyn Cluster, faults: &[Fault], number: usize, tally: &mut Tally) {
    for count in 1..=faults.len() {
        // A stalled disk shows only when something is written.
        cluster.add(&faults[..count]);
        if matches!(faults[count - 1], Fault::StallDisk(_)) {
            cluster.accepts_write(&running(&faults[..count]));
        }
        sleep(TIME_TO_SHOW / faults.len() as u32);
    }
    sleep(TIME_TO_SHOW / 2);

    let writes_work = cluster.accepts_write(&running(faults));
    let why = cluster.run(&["why", "-o", "json"]);
    let names: Vec<_> = (1..=3).map(|member| cluster.name(member)).collect();
    let document: Value = serde_json::from_str(&why.text).unwrap_or_default();
    let findings = document["findings"].as_array().cloned().unwrap_or_default();
    let lines: Vec<_> =
        findings.iter().map(|it| format!("{}: {}\n  {}", it["severity"], it["text"], it["next_step"])).collect();
    let context = || format!("{faults:?} of {names:?}, a write works: {writes_work}\n{}", lines.join("\n"));

    // A console that sees at most one member may not know.
    let is_hidden = |member: &u64| faults.contains(&Fault::Hide(*member));
    let is_blind = (1..=3).any(|it| is_hidden(&it)) && running(faults).iter().filter(|it| !is_hidden(it)).count() < 2;
    if !is_blind {
        let is_critical = findings.first().is_some_and(|first| first["severity"] == "critical");
        tally.check("the verdict on writes is right", is_critical != writes_work, context);
        let names_one = |fault: &Fault| {
            let mut texts = findings.iter().filter_map(|finding| finding["text"].as_str());
            texts.any(|text| fault.members().iter().any(|member| text.contains(&cluster.name(*member))))
        };
        tally.check("a member with a fault is named", faults.iter().any(names_one), context);
    }
    if !writes_work {
        let step = findings.first().and_then(|first| first["next_step"].as_str()).unwrap_or_default();
        return tally.check("the step in an outage is not to wait", !step.starts_with("wait"), context);
    }

    // One more member stops, a different one each time.
    let candidates = running(faults);
    let victim = candidates[number % candidates.len()];
    let forecast = cluster.run(&["forecast", "crash", &cluster.name(victim), "-o", "json"]);
    let forecast: Value = serde_json::from_str(&forecast.text).unwrap_or_default();
    if ["go-on", "wait"].contains(&forecast["writes"].as_str().unwrap_or_default()) && !(1..=3).any(|it| is_hidden(&it))
    {
        let faults = [faults, &[Fault::Kill(victim)]].concat();
        cluster.add(&faults);
        sleep(TIME_TO_SHOW / 2);
        let holds = cluster.accepts_write(&running(&faults));
        tally.check("writes go on if the forecast says so", holds, || format!("without {victim}: {}", context()));
    }
}

fn try_share<C: Cluster>(start: fn() -> Option<C>) {
    let share = std::env::var("PAIRS").unwrap_or_else(|_| "1/16".to_owned());
    let (part, parts) = share.split_once('/').expect("PAIRS should be given as PART/PARTS");
    let [part, parts]: [usize; 2] = [part, parts].map(|number| number.parse().expect("PAIRS should have numbers"));

    let mut tally = Tally::default();
    for (number, mut faults) in fault_pairs::of_three().into_iter().skip(part - 1).step_by(parts).enumerate() {
        // The disk of a process that has stopped cannot be stalled.
        faults.sort_by_key(|fault| !matches!(fault, Fault::StallDisk(_)));
        let Some(mut cluster) = start() else { return };
        try_faults(&mut cluster, &faults, number, &mut tally);
    }
    tally.conclude();
}

#[test]
#[ignore = "takes minutes"]
fn console_is_right_about_pairs_of_faults_of_processes() {
    if require(&[Need::StraceAttach, Need::Program("nft")]) {
        try_share(Ours::start);
    }
}

#[test]
#[ignore = "takes minutes"]
fn console_is_right_about_pairs_of_faults_of_etcd() {
    if etcd::program().is_some() && require(&[Need::StraceAttach, Need::Program("nft")]) && is_isolated() {
        try_share(OnEtcd::start);
    }
}
