//! Tests the diagnosis of faults that are injected from outside raft-tui. A console that starts
//! after the fault must name the cause and suggest a next step.
//!
//! In the expected texts, `{L}` is the leader before the fault, and `{A}` to `{D}` are its
//! followers. The suite takes minutes and needs root, nft, strace and prlimit, so `.ci/nightly`
//! runs it.

use std::cell::RefCell;
use std::process::Stdio;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use raft_tui::raft::NodeId;

use crate::support::authority::Authority;
use crate::support::command::{ChildGuard, CommandOutput, inject_sync_fault};
use crate::support::lan::{DEFAULT_EXPIRY, Lan, OPERATOR, PEER_PORT, address};
use crate::support::require::{Need, require};
use crate::support::wait::retry;

/// Exit codes of `check`.
const WARNING: i32 = 1;
const CRITICAL: i32 = 2;
const UNKNOWN: i32 = 3;

fn check(lan: &Lan) -> CommandOutput {
    lan.run(&["check", "--expect", &lan.hosts().end().to_string()])
}

/// A cluster under a light load of writes.
struct Incident {
    /// The workload and strace processes. This field is declared before `lan`, so that they are
    /// killed before the nodes.
    helpers: RefCell<Vec<ChildGuard>>,
    lan: Lan,
    leader: u64,
    followers: Vec<u64>,
}

impl Incident {
    fn start(nodes: u64) -> Option<Self> {
        if !require(&[Need::StraceAttach, Need::Program("nft"), Need::Program("prlimit")]) {
            return None;
        }
        let lan = Lan::start(nodes)?;
        let mut leader = None;
        lan.until("a healthy cluster", |lan| {
            leader = lan.leader();
            leader.is_some() && check(lan).code == 0
        });
        let leader = leader?;
        let load = ["load", "--clients", "1", "--rate", "10/s", "--value-size", "2000", "--duration", "10m"];
        let load = lan
            .console(OPERATOR, &load)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the process should start");
        let followers = lan.hosts().filter(|host| *host != leader).collect();
        Some(Self { helpers: RefCell::new(vec![ChildGuard(load)]), lan, leader, followers })
    }

    /// Maps letters to hosts: `L` is the leader, `A` to `D` are followers, and `O` is the operator.
    fn hosts(&self, letters: &str) -> Vec<u64> {
        let host = |letter: u8| match letter {
            b'L' => self.leader,
            b'O' => OPERATOR,
            _ => self.followers[usize::from(letter - b'A')],
        };
        letters.bytes().map(host).collect()
    }

    fn host(&self, letter: &str) -> u64 {
        self.hosts(letter)[0]
    }

    /// Replaces each placeholder in `template` with a sorted list of node names. Each letter in a
    /// placeholder stands for one node. For example, `{AL}` is follower `A` and the leader.
    fn fill(&self, template: &str) -> String {
        let Some((before, rest)) = template.split_once('{') else { return template.to_owned() };
        let (letters, after) = rest.split_once('}').expect("the placeholder should be closed");
        let mut hosts = self.hosts(letters);
        hosts.sort_unstable();
        let names: Vec<_> = hosts.iter().map(|host| format!("n{host}")).collect();
        format!("{before}{}{}", names.join(" "), self.fill(after))
    }

    fn kill(&mut self, letters: &str) {
        self.hosts(letters).into_iter().for_each(|host| self.lan.kill(host));
    }

    fn signal(&self, signal: &str, host: u64) {
        self.lan.run_on(host, &["sh", "-c", &format!("kill {signal} {}", self.lan.pid(host))]);
    }

    fn freeze(&self, letters: &str) {
        self.hosts(letters).into_iter().for_each(|host| self.signal("-STOP", host));
    }

    /// Drops incoming packets that match the nftables `expression`, on the hosts that `letters`
    /// selects (see `hosts`).
    fn drop_at(&self, letters: &str, expression: &str) {
        let chain = "add table ip t; add chain ip t c { type filter hook input priority 0; }";
        for host in self.hosts(letters) {
            self.lan.run_on(host, &["nft", &format!("{chain}; add rule ip t c {expression} drop")]);
        }
    }

    fn drop(&self, from: &str, to: &str) {
        self.hosts(from).into_iter().for_each(|host| self.drop_at(to, &format!("ip saddr {}", address(host))));
    }

    fn cut(&self, one: &str, other: &str) {
        self.drop(one, other);
        self.drop(other, one);
    }

    fn inject_sync_faults(&self, letters: &str, fault: &str) {
        let tracers = self.hosts(letters).into_iter().map(|host| inject_sync_fault(self.lan.pid(host), fault));
        self.helpers.borrow_mut().extend(tracers);
    }

    fn restart(&mut self, letter: &str, change: impl FnOnce(String) -> String) {
        self.lan.start_node(self.host(letter), change);
    }

    fn delete_data(&self, host: u64) {
        std::fs::remove_dir_all(self.lan.path(&format!("data{host}"))).expect("the directory should be removed");
    }

    fn wipe(&mut self, letters: &str) {
        self.kill(letters);
        for host in self.hosts(letters) {
            self.delete_data(host);
            self.lan.start_node(host, |flags| flags);
        }
    }

    fn expire_certificates(&self, letters: &str) {
        let soon = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock should be after 1970")
            + Duration::from_secs(20);
        self.hosts(letters).into_iter().for_each(|host| self.lan.authority.sign(NodeId(host), soon));
    }

    /// Calls `step` repeatedly until both of these are true:
    ///
    /// - `raft-tui why TOPIC` prints all `parts` and a `next:` line. A part may list alternatives,
    ///   separated by ` OR `.
    /// - `raft-tui check` exits with `code`.
    fn repeat_until(&mut self, mut step: impl FnMut(&mut Self), topic: &str, code: i32, parts: &[&str]) {
        let started = Instant::now();
        let topic = self.fill(topic);
        let parts: Vec<_> = parts.iter().map(|part| self.fill(part)).collect();
        retry(|| {
            step(self);
            let diagnosis = self.lan.run(&["why", &topic]);
            println!("{:.1?} why {topic}: {}", started.elapsed(), diagnosis.text);
            if diagnosis.contains_all(&["next:"])
                && parts.iter().all(|part| part.split(" OR ").any(|one| diagnosis.contains_all(&[one])))
            {
                let check = check(&self.lan);
                println!("check: {}", check.text);
                if check.code == code {
                    return Ok(());
                }
            }
            Err(format!("expected {parts:?}, a next step, and {code} from `check`"))
        });
    }

    fn expect(&mut self, topic: &str, code: i32, parts: &[&str]) {
        self.repeat_until(|_| {}, topic, code, parts);
    }
}

macro_rules! incidents {
    ($($name:ident($nodes:literal, $incident:ident) $body:block)+) => {$(
        #[test]
        #[ignore = "takes minutes; runs nightly"]
        fn $name() {
            let run = |$incident: &mut Incident| $body;
            Incident::start($nodes).as_mut().map(run);
        }
    )+};
}

// Failures of processes and hosts.
incidents! {
    follower_killed_is_diagnosed(5, incident) {
        incident.kill("A");
        incident.expect("writes", WARNING, &["{A} does not respond (connection refused)", "next: start {A}"]);
    }
    leader_killed_is_diagnosed(5, incident) {
        incident.kill("L");
        incident.expect("writes", WARNING, &["{L} does not respond (connection refused)", "next: start {L}"]);
    }
    host_unreachable_is_diagnosed(5, incident) {
        incident.lan.set_link(incident.host("A"), "down");
        incident.expect("writes", WARNING, &["{A} does not respond (connection", "check that {A} is running"]);
    }
    follower_frozen_is_diagnosed(5, incident) {
        incident.freeze("A");
        incident.expect("writes", WARNING, &["{A} does not respond (connected, but timed out)", "frozen"]);
    }
    leader_frozen_is_diagnosed(5, incident) {
        incident.freeze("L");
        incident.expect("writes", WARNING, &["{L} does not respond (connected, but timed out)", "frozen"]);
    }
    three_followers_killed_is_diagnosed(5, incident) {
        incident.kill("ABC");
        incident.expect(
            "writes",
            CRITICAL,
            &["3 needed", "{ABC} do not respond (connection refused)", "next: start {ABC}"],
        );
    }
    leader_killed_and_two_followers_frozen_is_diagnosed(5, incident) {
        incident.kill("L");
        incident.freeze("AB");
        incident.expect(
            "writes",
            CRITICAL,
            &["{L} does not respond (connection refused)", "{AB} do not respond (connected"],
        );
    }
    follower_crash_loop_is_diagnosed(5, incident) {
        let restart = |incident: &mut Incident| incident.restart("A", |flags| flags);
        incident.repeat_until(restart, "{A}", WARNING, &["{A} has restarted", "what {A} logged"]);
    }
    every_leader_frozen_briefly_warns_of_elections_and_points_to_logs(5, incident) {
        let depose = |incident: &mut Incident| {
            let Some(leader) = incident.lan.leader() else { return };
            incident.signal("-STOP", leader);
            incident.lan.until("another leader", |lan| lan.leader().is_some_and(|next| next != leader));
            incident.signal("-CONT", leader);
        };
        incident.repeat_until(depose, "elections", WARNING, &["leadership moved", "what the members logged"]);
    }
    follower_out_of_file_descriptors_is_diagnosed(5, incident) {
        let host = incident.host("A");
        incident.lan.run_on(host, &["prlimit", "--nofile=8:8", "--pid", &incident.lan.pid(host).to_string()]);
        incident.expect(
            "{A}",
            WARNING,
            &["{A} is connected to the other nodes, but does not respond to this console", "open files"],
        );
    }
}

// Network failures. Over TCP, dropping packets in one direction stops messages in both.
incidents! {
    leader_and_follower_cut_is_diagnosed(5, incident) {
        incident.cut("L", "A");
        incident.expect("writes", WARNING, &["{A} is running but cut off from {L}", "firewall between {A} and {L}"]);
    }
    packets_from_leader_dropped_is_diagnosed(5, incident) {
        incident.drop("L", "A");
        incident.expect("{A}", WARNING, &["{A} is running but cut off from {L}", "firewall between {A} and {L}"]);
    }
    packets_to_leader_dropped_is_diagnosed(5, incident) {
        incident.drop("A", "L");
        incident.expect("{A}", WARNING, &["{A} is running but cut off from {L}", "firewall between {A} and {L}"]);
    }
    peer_port_of_follower_blocked_is_diagnosed(5, incident) {
        incident.drop_at("A", &format!("tcp dport {PEER_PORT}"));
        incident.expect("{A}", WARNING, &["{L} cannot reach {A}", "firewall from {L} to {A}"]);
    }
    large_packets_to_follower_dropped_is_diagnosed(5, incident) {
        incident.drop_at("A", &format!("ip saddr != {} meta length > 1200", address(OPERATOR)));
        incident.expect("{A}", WARNING, &["{L} cannot reach {A}", "firewall from {L} to {A}"]);
    }
    two_followers_cut_is_diagnosed(5, incident) {
        incident.cut("A", "B");
        incident.expect("writes", WARNING, &["{A}>{B}", "{B}>{A}", "are blocked", "firewall"]);
    }
    leader_isolated_is_diagnosed(5, incident) {
        incident.cut("L", "ABCD");
        incident.expect("writes", WARNING, &["{L} is running but cut off", "firewall of {L}"]);
    }
    leader_receiving_no_packets_is_diagnosed(5, incident) {
        incident.drop("ABCD", "L");
        incident.expect("writes", WARNING, &["{L} is running but cut off", "firewall of {L}"]);
    }
    split_in_two_and_three_is_diagnosed(5, incident) {
        incident.cut("LA", "BCD");
        incident.expect("writes", WARNING, &["{LA} are running but cut off", "firewall"]);
    }
    two_groups_with_a_bridge_is_diagnosed(5, incident) {
        incident.cut("LA", "CD");
        incident.expect("writes", WARNING, &["{CD} are running but cut off from {L}", "firewall"]);
    }
    split_in_three_is_diagnosed(5, incident) {
        incident.cut("LA", "BCD");
        incident.cut("BC", "D");
        incident.expect("writes", CRITICAL, &["the network is split into", "{LA}", "{BC}", "firewall"]);
    }
    star_partition_is_diagnosed(5, incident) {
        incident.cut("L", "BCD");
        incident.cut("B", "CD");
        incident.cut("C", "D");
        incident.expect("writes", WARNING, &["all links between {LBCD} are blocked", "firewall"]);
    }
    packet_loss_into_leader_is_diagnosed(5, incident) {
        incident.drop_at("L", &format!("ip saddr != {} numgen random mod 100 < 30", address(OPERATOR)));
        incident.expect("{L}", WARNING, &["messages to {L} are often late", "packet loss"]);
    }
    console_cut_from_all_is_diagnosed(5, incident) {
        incident.cut("O", "LABCD");
        incident.lan.until("an unknown result", |lan| {
            let check = check(lan);
            check.code == UNKNOWN && check.contains_all(&["no node"])
        });
    }
    console_cut_from_leader_is_diagnosed(5, incident) {
        incident.cut("O", "L");
        incident.expect("{L}", WARNING, &["{L} is connected to the other nodes", "from this machine"]);
        assert!(incident.lan.run(&["status"]).contains_all(&[&incident.fill("{L} leads")]));
    }
    console_cut_from_leader_and_two_followers_is_diagnosed(5, incident) {
        incident.cut("O", "LAB");
        incident.expect("{L}", WARNING, &["{L} is connected to the other nodes", "from this machine"]);
        assert!(incident.lan.run(&["status"]).contains_all(&[&incident.fill("{L} leads")]));
    }
}

// Disk failures.
incidents! {
    slow_syncs_on_follower_is_diagnosed(5, incident) {
        incident.inject_sync_faults("A", "delay_enter=800ms");
        incident.expect("writes", WARNING, &["the disk of {A} is slow", "find out why the disk of {A}"]);
    }
    slow_syncs_on_leader_is_diagnosed(5, incident) {
        incident.inject_sync_faults("L", "delay_enter=800ms");
        incident.expect("writes", WARNING, &["the disk of {L} is slow", "find out why the disk of {L}"]);
    }
    sync_hangs_on_leader_is_diagnosed(5, incident) {
        incident.inject_sync_faults("L", "delay_enter=600s");
        incident.expect("writes", WARNING, &["the disk of {L} is slow OR {L} halted: the disk"]);
    }
    slow_syncs_everywhere_is_diagnosed(5, incident) {
        incident.inject_sync_faults("LABCD", "delay_enter=1s");
        // Expect only a warning, because the cluster still commits one write per second.
        incident.expect("writes", WARNING, &["the disks of", "are slow", "find out why the disk"]);
    }
    io_error_on_follower_is_diagnosed(5, incident) {
        incident.inject_sync_faults("A", "error=EIO");
        incident.expect("writes", WARNING, &["{A} halted", "Input/output error"]);
    }
    disk_of_leader_full_is_diagnosed(5, incident) {
        incident.inject_sync_faults("L", "error=ENOSPC");
        incident.expect("writes", WARNING, &["{L} halted", "No space left"]);
    }
    three_disks_full_is_diagnosed(5, incident) {
        incident.inject_sync_faults("ABC", "error=ENOSPC");
        incident.expect("writes", CRITICAL, &["{ABC} halted", "No space left", "fix the cause"]);
    }
    data_directory_deleted_is_diagnosed(5, incident) {
        incident.delete_data(incident.host("A"));
        incident.expect("writes", WARNING, &["{A} halted", "the data directory", "No such file"]);
    }
    follower_wiped_is_diagnosed(5, incident) {
        incident.wipe("A");
        incident.expect("{A}", WARNING, &["{LBCD} refuse the data directory of {A}", "member replace {A}"]);
    }
    two_of_three_wiped_is_diagnosed(3, incident) {
        incident.wipe("AB");
        incident.expect("writes", CRITICAL, &["{L} refuses the data directory of {AB}", "recover"]);
    }
    simultaneous_crash_partition_and_slow_disk_is_diagnosed(5, incident) {
        incident.kill("A");
        incident.cut("B", "LCD");
        incident.inject_sync_faults("C", "delay_enter=800ms");
        incident.expect(
            "writes",
            WARNING,
            &["{A} does not respond", "{B} is running but cut off", "the disk of {C} is slow"],
        );
    }
}

// Problems with certificates and tokens.
incidents! {
    follower_with_foreign_authority_is_diagnosed(5, incident) {
let other = Authority::new(DEFAULT_EXPIRY);
let node = NodeId(incident.host("A"));
        other.sign(node, DEFAULT_EXPIRY);
        incident.restart("A", |flags| {
            let moved = |flags: String, name: &String| flags.replace(name, &other.file(name).to_string_lossy());
            ["ca.pem".to_owned(), format!("{node}.pem"), format!("{node}.key")].iter().fold(flags, moved)
        });
        incident.expect("{A}", WARNING, &["TLS fails between {A} and {L}", "certificate"]);
    }
    follower_without_tls_is_diagnosed(5, incident) {
        incident.restart("A", |flags| {
            format!("{} --insecure-i-know", flags.split(" --tls-ca").next().expect("the text should not be empty"))
        });
        incident.expect("{A}", WARNING, &["TLS fails between {A} and {L}"]);
    }
    follower_with_other_tokens_is_diagnosed(5, incident) {
        incident.lan.write_tokens("other", "7c");
        incident.restart("A", |flags| flags.replace("--token-file tokens", "--token-file other"));
        incident.expect("{A}", WARNING, &["{A} is connected to the other nodes", "token", "credentials"]);
    }
    expired_follower_certificate_is_diagnosed(5, incident) {
        incident.expire_certificates("A");
        incident.expect("{A}", WARNING, &["its certificate has expired", "check the certificate of {A}"]);
    }
    expiry_of_all_certificates_is_diagnosed(5, incident) {
        incident.expire_certificates("LABCD");
        incident.lan.until("an error that names the cause", |lan| lan.run(&["why"]).contains_all(&["has expired"]));
    }
}
