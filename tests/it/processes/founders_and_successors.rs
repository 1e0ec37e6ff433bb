//! Tests what operators see and do when founders wait for each other, and when a cluster has a twin
//! or a successor. `histories` tries such events in any order.

use std::collections::BTreeMap;

use crate::support::command::{ChildGuard, CommandOutput};
use crate::support::ports::free_ports;
use crate::support::shell::Shell;
use crate::support::wait::{retry, until};

/// Six hosts, numbered from 1. The nodes on the first three and on the last three have the ids 1 to 3.
struct Hosts {
    running: BTreeMap<usize, ChildGuard>,
    shell: Shell,
    ports: Vec<u16>,
}

impl Hosts {
    fn new() -> Self {
        Self { running: BTreeMap::new(), shell: Shell::new(), ports: free_ports(12) }
    }

    fn peer_address(&self, host: usize) -> String {
        format!("127.0.0.1:{}", self.ports[host - 1])
    }

    fn control_address(&self, host: usize) -> String {
        format!("127.0.0.1:{}", self.ports[host + 5])
    }

    /// Starts a node on `dir`, with bootstrapping left on, and waits until it listens.
    fn start_with(&mut self, host: usize, dir: &str, members: &[usize], flags: &str) {
        let id = |host: usize| (host - 1) % 3 + 1;
        let peers: Vec<_> = members.iter().map(|host| format!("{}={}", id(*host), self.peer_address(*host))).collect();
        self.running.remove(&host);
        self.shell.write(&format!("out{host}"), "");
        let line = format!(
            "exec raft-tui node --id {} -d {dir} --listen {} --control {} --peers {} --bootstrap {flags} &> out{host}",
            id(host),
            self.peer_address(host),
            self.control_address(host),
            peers.join(",")
        );
        self.running.insert(host, ChildGuard(self.shell.command(&line).spawn().expect("the node should start")));
        until("the start", || self.shell.read(&format!("out{host}")).contains("consoles on"));
    }

    fn start(&mut self, hosts: &[usize]) {
        for &host in hosts {
            self.start_with(host, &format!("d{host}"), if host <= 3 { &[1, 2, 3] } else { &[4, 5, 6] }, "");
        }
    }

    fn run(&self, hosts: &[usize], arguments: &str) -> CommandOutput {
        let endpoints: Vec<_> = hosts.iter().map(|host| self.control_address(*host)).collect();
        self.shell.run(&format!("raft-tui {arguments} --endpoints {}", endpoints.join(",")))
    }

    fn expect(&self, hosts: &[usize], arguments: &str, code: i32, parts: &[&str]) -> CommandOutput {
        retry(|| {
            let output = self.run(hosts, arguments);
            if output.code == code && output.contains_all(parts) { Ok(output) } else { Err(format!("{output:?}")) }
        })
    }

    fn assert_serves_nothing(&self, hosts: &[usize]) {
        for request in ["read k", "read k --level local", "submit CAS k NONE taken", "snapshot save lost.backup"] {
            let output = self.run(hosts, &format!("{request} --timeout 1500ms"));
            assert_eq!(output.code, 5, "{request}: {output:?}");
        }
    }

    /// Starts the first cluster, and writes `k`.
    fn with_data() -> Self {
        let mut hosts = Self::new();
        hosts.start(&[1, 2, 3]);
        hosts.expect(&[1, 2, 3], "submit SET k old", 0, &[]);
        hosts.expect(&[1, 2, 3], "ctl wait converged", 0, &[]);
        hosts
    }

    /// Replaces the node on the first host by one that is recovered from it.
    fn recover(&mut self, flags: &str) {
        self.running.remove(&1);
        self.shell.ok("raft-tui recover -d d1 --to new --as-only-member --yes");
        self.start_with(1, "new", &[1], flags);
    }
}

#[test]
#[ignore = "real time"]
fn wiped_founders_wait_for_the_one_that_remembers_them() {
    let mut hosts = Hosts::with_data();
    hosts.running.clear();
    hosts.shell.ok("rm -r d2 d3");
    hosts.start(&[2, 3]);
    hosts.expect(&[2, 3], "status", 0, &["waits for n1"]);
    hosts.expect(&[2, 3], "why", 0, &["next: start n1", "check the volumes"]);
    hosts.assert_serves_nothing(&[2, 3]);
    hosts.start(&[1]);
    hosts.expect(&[1, 2, 3], "why", 0, &["n1 refuses the data directory of n2 n3"]);
    hosts.expect(&[2, 3], "read k --level local --via n2", 5, &["neither votes nor serves"]);
}

#[test]
#[ignore = "real time"]
fn founders_start_over_as_printed_if_one_never_comes() {
    let mut hosts = Hosts::new();
    hosts.start(&[1]);
    let alone = hosts.expect(&[1], "why", 0, &["next: start n2 n3"]);
    assert!(!alone.text.contains("recover"), "{alone:?}");
    hosts.start(&[2]);
    let step = "start over: stop n1 n2, move each data directory aside, and bootstrap again with that founder left out";
    hosts.expect(&[1, 2], "why", 0, &["next: start n3", step]);
    hosts.running.clear();
    hosts.shell.ok("mv d1 d1.aside; mv d2 d2.aside");
    for host in [1, 2] {
        hosts.start_with(host, &format!("d{host}"), &[1, 2], "");
    }
    hosts.expect(&[1, 2], "submit SET k new", 0, &[]);
}

#[test]
#[ignore = "real time"]
fn founder_that_has_met_all_admits_the_others_and_never_waits_again() {
    let mut hosts = Hosts::new();
    // With this timeout nobody campaigns, so only the files record the meeting.
    for host in [1, 2] {
        hosts.start_with(host, &format!("d{host}"), &[1, 2, 3], "--election-timeout 60s");
    }
    hosts.expect(&[1], "status", 0, &["waits for n3:"]);
    hosts.running.remove(&2);
    hosts.start_with(3, "d3", &[1, 2, 3], "--election-timeout 60s");
    until("the end of the meeting", || !hosts.shell.path("d1/meeting").exists());
    assert!(hosts.shell.path("d3/meeting").exists());
    hosts.running.clear();
    hosts.start(&[1, 3]);
    hosts.expect(&[1, 3], "submit SET k new", 0, &[]);
}

#[test]
#[ignore = "real time"]
fn clusters_with_one_id_are_told_apart() {
    let mut hosts = Hosts::with_data();
    hosts.expect(&[1], "snapshot save backup", 0, &[]);
    for is_restored in [false, true] {
        if is_restored {
            hosts.running.clear();
            hosts.shell.ok("rm -r d?; for host in 1 2 3 4 5 6; do
                raft-tui snapshot restore backup --id $(((host - 1) % 3 + 1)) --members 1,2,3 --data-dir d$host; done");
            hosts.start(&[1, 2, 3]);
        }
        hosts.start(&[4, 5, 6]);
        hosts.expect(&[1, 2, 3], "ctl wait converged", 0, &[]);
        hosts.expect(&[4, 5, 6], "ctl wait converged", 0, &[]);
        hosts.expect(&[1, 5, 3], "read k", 76, &["different clusters"]);
        hosts.expect(&[1, 5, 3], "why", 0, &[]);
        hosts.expect(&[1, 5, 3], "status", 0, &["bootstrapped or restored separately"]);
    }
}

#[test]
#[ignore = "real time"]
fn old_members_give_way_until_the_operator_takes_the_printed_step() {
    let mut hosts = Hosts::with_data();
    hosts.running.clear();
    hosts.recover("");
    hosts.expect(&[1], "submit SET k new", 0, &[]);
    hosts.start(&[2, 3]);
    let old_nodes =
        format!("To keep this one, stop the old nodes at {}, {}", hosts.control_address(2), hosts.control_address(3));
    hosts.expect(&[2, 3, 1], "why", 0, &[&old_nodes]);
    hosts.expect(&[2, 3, 1], "read k", 76, &[]);
    hosts.expect(&[1], "read k", 0, &["new"]);
    until("the files", || hosts.shell.run("cat d2/superseded d3/superseded").code == 0);

    // They remember it without the successor.
    hosts.running.clear();
    hosts.start(&[2, 3]);
    hosts.assert_serves_nothing(&[2, 3]);
    hosts.expect(&[2, 3], "why", 0, &["the newer cluster is gone from", "where nothing answers now"]);
    hosts.start_with(1, "new", &[1], "");
    let why = hosts.expect(&[2, 3], "why", 0, &["the newer cluster answers at", "has all entries of n2 n3"]);
    let commands: Vec<_> = why.text.split('`').filter(|part| part.starts_with("raft-tui unblock")).collect();
    assert!(commands.len() >= 2, "{why:?}");
    hosts.shell.ok(&commands.join(" && "));
    hosts.expect(&[2, 3], "read k", 0, &["old"]);

    // Now both serve, and nothing says which one is meant.
    hosts.expect(&[2, 3, 1], "read k", 76, &[]);
    let both_ways = ["Decide which cluster to keep", "stop the newer nodes at", "stop the old nodes n2 n3"];
    hosts.expect(&[2, 3, 1], "why", 0, &both_ways);

    // One old node is no cluster, but to start the other would make it one again.
    hosts.running.remove(&2);
    let why = hosts.expect(&[3, 1], "why", 0, &["writes stalled", "stop the old nodes n3, start no other old node"]);
    assert!(!why.text.contains("next: start n2"), "{why:?}");
}

#[test]
#[ignore = "real time"]
fn member_that_joined_the_successor_stops_old_members_too() {
    let mut hosts = Hosts::with_data();
    hosts.running.clear();
    hosts.shell.ok("raft-tui recover -d d1 --to new --as-only-member --yes");
    hosts.start_with(4, "new", &[4], "");
    let (peer, control, seed) = (hosts.peer_address(1), hosts.control_address(1), hosts.peer_address(4));
    let line = format!("exec raft-tui node --id 4 -d joined --listen {peer} --control {control} --join {seed} &> out1");
    hosts.running.insert(1, ChildGuard(hosts.shell.command(&line).spawn().expect("the node should start")));
    hosts.expect(&[4], &format!("member add n4 {peer} --arm test"), 0, &[]);
    hosts.start(&[2, 3]);
    hosts.expect(&[2, 3], "why", 0, &[&format!("next: the newer cluster answers at {peer}")]);
}

#[test]
#[ignore = "real time"]
fn trial_at_the_address_of_a_member_does_not_stop_a_running_cluster() {
    let mut hosts = Hosts::with_data();
    hosts.recover("");
    for host in [2, 3] {
        until("a refusal", || {
            hosts.shell.read(&format!("d{host}/raft-tui.log")).contains("belongs to another cluster")
        });
    }
    for leader in ["n2", "n3", "n2"] {
        retry(|| {
            let output = hosts.run(&[2, 3], &format!("ctl transfer {leader} --arm test --yes"));
            if output.code == 0 || output.text.contains("already the leader") { Ok(()) } else { Err(output.text) }
        });
        hosts.expect(&[2, 3], "submit SET k later", 0, &[]);
    }
    // Each of these leaves the cluster without a leader.
    for host in [2, 3, 2] {
        hosts.start(&[host]);
        hosts.expect(&[2, 3], "submit SET k later", 0, &[]);
    }
}

#[test]
#[ignore = "real time"]
fn successor_counts_only_with_a_certificate_of_the_same_authority() {
    let mut hosts = Hosts::with_data();
    hosts.running.clear();
    hosts.shell.ok("raft-tui certs --out ours -n 3; raft-tui certs --out theirs -n 1");
    let tls = |ca: &str| format!("--tls-ca {ca}/ca.pem --tls-cert '{ca}/n{{id}}.pem' --tls-key '{ca}/n{{id}}.key'");
    hosts.recover(&tls("theirs"));
    for host in [2, 3] {
        hosts.start_with(host, &format!("d{host}"), &[1, 2, 3], &tls("ours"));
    }
    hosts.expect(&[2, 3], "read k --tls-ca ours/ca.pem", 0, &["old"]);
    hosts.running.clear();
    hosts.start_with(1, "new", &[1], &tls("ours"));
    hosts.start_with(2, "d2", &[1, 2, 3], &tls("ours"));
    hosts.expect(&[2], "why --tls-ca ours/ca.pem", 0, &["next: the newer cluster answers at"]);
}

#[test]
#[ignore = "real time"]
fn other_uses_of_a_replaced_directory_say_that_it_was_replaced() {
    let mut hosts = Hosts::with_data();
    hosts.running.clear();
    hosts.recover("");
    hosts.start(&[2]);
    until("the file", || hosts.shell.path("d2/superseded").exists());
    hosts.running.remove(&2);

    let peers = [1, 2, 3].map(|host| format!("{host}={}", hosts.peer_address(host))).join(",");
    let check = format!(
        "node --check --id 2 -d d2 --peers {peers} --listen {} --control {}",
        hosts.peer_address(2),
        hosts.control_address(2)
    );
    for command in [&check, "recover -d d2 --as-only-member --yes"] {
        let output = hosts.shell.run(&format!("raft-tui {command}"));
        assert!(output.code == 0 && output.text.contains("was restored or recovered as the one at"), "{output:?}");
    }
}

#[test]
#[ignore = "real time"]
fn new_node_joins_the_cluster_at_most_of_its_addresses() {
    let mut hosts = Hosts::with_data();
    hosts.recover("");
    hosts.expect(&[1], "read k", 0, &["old"]);
    let [trial, two, three, peer] = [1, 2, 3, 4].map(|host| hosts.peer_address(host));
    let node = format!("raft-tui node --id 4 -d d4 --listen {peer} --control {}", hosts.control_address(4));

    let undecided = hosts.shell.run(&format!("{node} --join {trial},{two}"));
    assert!(undecided.code != 0 && undecided.text.contains("different clusters answer"), "{undecided:?}");

    let line = format!("exec {node} --join {trial},{two},{three} &> out4");
    hosts.running.insert(4, ChildGuard(hosts.shell.command(&line).spawn().expect("the node should start")));
    hosts.expect(&[2, 3], &format!("member replace n1 n4 {peer} --arm test --yes"), 0, &[]);
}

#[test]
#[ignore = "real time"]
fn founder_with_a_known_fault_gets_the_step_for_that() {
    let tls = |ca: &str| format!("--tls-ca {ca}/ca.pem --tls-cert '{ca}/n{{id}}.pem' --tls-key '{ca}/n{{id}}.key'");
    let (ours, theirs) = (tls("ours"), tls("theirs"));
    for (right, wrong, why, step) in [
        (
            &*ours,
            &*theirs,
            "why --tls-ca ours/ca.pem",
            "next: compare the certificate, the CA and the TLS settings of n3",
        ),
        ("", "--cluster other", "why", "next: compare the release, --cluster, --peers, --chaos and --data-dir of n3"),
    ] {
        let mut hosts = Hosts::new();
        hosts.shell.ok("raft-tui certs --out ours -n 3; raft-tui certs --out theirs -n 3");
        for (host, flags) in [(1, right), (2, right), (3, wrong)] {
            hosts.start_with(host, &format!("d{host}"), &[1, 2, 3], flags);
        }
        let output = hosts.expect(&[1, 2, 3], why, 0, &[step]);
        assert!(!output.text.contains("start n3"), "{output:?}");

        hosts.running.remove(&3);
        hosts.shell.ok("mv d3 d3.aside");
        hosts.start_with(3, "d3", &[1, 2, 3], right);
        hosts.expect(&[1, 2, 3], &why.replace("why", "submit SET k v"), 0, &[]);
    }
}

#[test]
#[ignore = "real time"]
fn founders_start_over_together_if_one_is_emptied_while_they_meet() {
    let mut hosts = Hosts::new();
    hosts.start(&[1, 2]);
    hosts.expect(&[1], "status", 0, &["waits for n3:"]);
    hosts.running.clear();
    hosts.shell.ok("rm -r d2");
    hosts.start(&[1, 2]);
    let step = "stop all founders, move all their data directories aside, and start them again";
    hosts.expect(&[1, 2], "why", 0, &["the data directory of n2 was emptied", step]);

    hosts.running.clear();
    hosts.shell.ok("mv d1 d1.aside; mv d2 d2.aside");
    hosts.start(&[1, 2, 3]);
    hosts.expect(&[1, 2, 3], "submit SET k v", 0, &[]);
}
