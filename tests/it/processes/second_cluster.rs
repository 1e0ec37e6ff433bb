//! Tests nodes that their peers refuse because of a wiped or outdated data directory.

use crate::support::command::{ChildGuard, CommandOutput};
use crate::support::ports::free_ports;
use crate::support::shell::Shell;
use crate::support::wait::{retry, until};

/// A cluster that started with only n1, and then added n2 and n3.
struct GrownCluster {
    nodes: [Option<ChildGuard>; 5],
    shell: Shell,
    ports: Vec<u16>,
}

impl GrownCluster {
    fn new() -> Self {
        let mut cluster = Self { nodes: Default::default(), shell: Shell::new(), ports: free_ports(10) };
        cluster.start(1);
        cluster.expect(&[1], "submit SET k old", 0, "");
        cluster.add(2);
        cluster.add(3);
        cluster
    }

    fn address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.ports[index])
    }

    fn start(&mut self, id: usize) {
        let start_flags = if id == 1 { "--bootstrap --peers 1=" } else { "--join " };
        self.start_at(id, &self.address(id), &format!("{start_flags}{}", self.address(1)));
    }

    fn start_at(&mut self, id: usize, peer: &str, flags: &str) {
        self.nodes[id] = None;
        let control = self.address(id + 5);
        let line =
            format!("exec raft-tui node --id {id} -d n{id} --listen {peer} --control {control} {flags} &> out{id}");
        self.nodes[id] = Some(ChildGuard(self.shell.command(&line).spawn().expect("the node should start")));
    }

    fn add(&mut self, id: usize) {
        self.start(id);
        self.expect(&[1], &format!("ctl member add n{id} {} --arm test --yes", self.address(id)), 0, "");
    }

    fn expect(&self, ids: &[usize], arguments: &str, code: i32, text: &str) -> CommandOutput {
        let endpoints: Vec<_> = ids.iter().map(|id| self.address(id + 5)).collect();
        retry(|| {
            let output = self.shell.run(&format!("raft-tui {arguments} --endpoints {}", endpoints.join(",")));
            if output.code == code && output.contains_all(&[text]) {
                Ok(output)
            } else {
                Err(format!("{arguments}: {output:?}"))
            }
        })
    }

    fn wait_for_refusals(&self, id: usize, peers: &str) {
        until("the refusals", || self.shell.run(&format!("cat n{id}/refused-by")).text == peers);
    }
}

#[test]
#[ignore = "real time"]
fn wiped_bootstrap_node_stops_serving_once_its_former_peers_connect() {
    let mut cluster = GrownCluster::new();
    cluster.expect(&[1], "ctl wait converged", 0, "");
    cluster.nodes = Default::default();
    cluster.shell.ok("rm -r n1");
    cluster.start(1);
    cluster.expect(&[1], "submit SET k second", 0, "");
    cluster.start(2);
    cluster.start(3);
    cluster.wait_for_refusals(1, "2 3");
    cluster.expect(&[1, 2, 3], "check --expect 3", 2, "n1 may have acknowledged writes in a second cluster");
    cluster.expect(&[1, 2, 3], "why", 0, "stop n1 and keep its data directory");
    cluster.expect(&[1, 2, 3], "read k", 0, "old");
    for request in ["submit SET k lost", "read k", "read k --level local", "snapshot save backup"] {
        let output = cluster.shell.run(&format!("raft-tui {request} --timeout 1s --endpoints {}", cluster.address(6)));
        assert!(![0, 64].contains(&output.code), "{request}: {output:?}");
    }
}

#[test]
#[ignore = "real time"]
fn clients_of_the_members_ignore_a_second_cluster_with_a_higher_term() {
    let mut cluster = GrownCluster::new();
    cluster.nodes[1] = None;
    cluster.shell.ok("rm -r n1");
    cluster.expect(&[2, 3], "submit SET k old", 0, "");
    // The members cannot reach n1 at another peer address. Each start raises its term.
    let elsewhere = cluster.address(5);
    let term = |cluster: &GrownCluster, id: usize| {
        cluster.expect(&[id], "status -o json", 0, "").json()["cluster"]["term"]
            .as_u64()
            .expect("there should be a term")
    };
    for _ in 0..=term(&cluster, 2) {
        cluster.start_at(1, &elsewhere, &format!("--bootstrap --peers 1={elsewhere}"));
        cluster.expect(&[1], "submit SET k second", 0, "");
    }
    for number in 0..20 {
        cluster.expect(&[2, 3], &format!("submit SET key{number} kept"), 0, "");
    }
    cluster.nodes[1] = None;
    for number in 0..20 {
        cluster.expect(&[2, 3], &format!("read key{number}"), 0, "kept");
    }
}

#[test]
#[ignore = "real time"]
fn first_start_hears_members_that_have_just_refused_the_node() {
    let mut cluster = GrownCluster::new();
    cluster.expect(&[1], "ctl wait converged", 0, "");
    cluster.nodes[1] = None;
    cluster.shell.ok("rm -r n1");
    cluster.start(1);
    cluster.wait_for_refusals(1, "2 3");
    cluster.nodes[1] = None;
    cluster.shell.ok("rm -r n1");
    let peer = cluster.address(1);
    cluster.start_at(1, &peer, &format!("--bootstrap-once --peers 1={peer}"));
    let exit = until("n1 to exit", || cluster.nodes[1].as_mut()?.0.try_wait().ok()?);
    assert_eq!(exit.code(), Some(76), "{}", cluster.shell.run("cat out1").text);
}

#[test]
#[ignore = "real time"]
fn node_with_rolled_back_disk_serves_reads_once_no_member_rejects_it() {
    let mut cluster = GrownCluster::new();
    cluster.nodes[3] = None;
    cluster.shell.ok("cp -a n3 copy");
    cluster.start(3);
    for peer in [2, 1] {
        cluster.expect(&[1], &format!("ctl transfer n{peer} --arm test --yes"), 0, "");
        cluster.expect(&[1], "read k --via n3", 0, "old");
    }
    cluster.nodes[3] = None;
    cluster.shell.ok("rm -r n3 && mv copy n3");
    cluster.start(3);
    cluster.wait_for_refusals(3, "1 2");
    cluster.nodes[1] = None;
    cluster.shell.ok("rm n1/peers");
    cluster.start(1);
    cluster.wait_for_refusals(3, "2");
    cluster.add(4);
    cluster.expect(&[1], "ctl member remove n2 --arm test --yes", 0, "");
    cluster.expect(&[1], "read k --via n3", 0, "old");
}

#[test]
#[ignore = "real time"]
fn why_command_finds_past_outage_in_journals() {
    let mut cluster = GrownCluster::new();
    cluster.expect(&[1], "ctl transfer n2 --arm test --yes", 0, "");
    cluster.nodes[1] = None;
    cluster.nodes[3] = None;
    cluster.expect(&[2], "why outage -o jsonl", 0, r#""reason":"interrupted""#);
    cluster.start(1);
    cluster.expect(&[1, 2], "submit SET k new", 0, "");
    cluster.expect(&[1, 2], "why outage", 0, "writes stopped for at least");
}
