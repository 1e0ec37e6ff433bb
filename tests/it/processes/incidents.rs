//! Faults that raft-tui is not told about. A console that starts afterwards must name the cause and give a next step.
//!
//! In the expected texts, `{L}` is the node that led before the fault, and `{A}` to `{D}` are its followers in order.
//! The suite takes minutes and needs root, nft, strace and prlimit, so `.ci/nightly` runs it.

use std::cell::RefCell;
use std::process::Stdio;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use raft_tui::raft::NodeId;

use crate::support::authority::Authority;
use crate::support::command::{Owned, Ran, tamper_with_syncs};
use crate::support::lan::{FAR, Lan, OPERATOR, PEER_PORT, address};
use crate::support::require::{Need, require};
use crate::support::wait::retry;

/// Exit codes of `check`.
const WARNING: i32 = 1;
const CRITICAL: i32 = 2;
const UNKNOWN: i32 = 3;

fn check(lan: &Lan) -> Ran {
    lan.ask(&["check", "--expect", &lan.hosts().end().to_string()])
}

/// A cluster under a light load of writes.
struct Incident {
    /// Processes that must end before the nodes do.
    helpers: RefCell<Vec<Owned>>,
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
        let load = lan.console(OPERATOR, &load).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts");
        let followers = lan.hosts().filter(|host| *host != leader).collect();
        Some(Self { helpers: RefCell::new(vec![Owned(load)]), lan, leader, followers })
    }

    /// The hosts that letters stand for; `O` is the operator's.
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

    /// Replaces `{AL}` by the sorted names of these nodes.
    fn fill(&self, template: &str) -> String {
        let Some((before, rest)) = template.split_once('{') else { return template.to_owned() };
        let (letters, after) = rest.split_once('}').expect("braces come in pairs");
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

    /// Drops the packets that arrive at these hosts and match an nft expression.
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

    fn syncs(&self, letters: &str, how: &str) {
        let tracers = self.hosts(letters).into_iter().map(|host| tamper_with_syncs(self.lan.pid(host), how));
        self.helpers.borrow_mut().extend(tracers);
    }

    fn restart(&mut self, letter: &str, change: impl FnOnce(String) -> String) {
        self.lan.start_node(self.host(letter), change);
    }

    fn delete_data(&self, host: u64) {
        std::fs::remove_dir_all(self.lan.path(&format!("data{host}"))).expect("it exists");
    }

    fn wipe(&mut self, letters: &str) {
        self.kill(letters);
        for host in self.hosts(letters) {
            self.delete_data(host);
            self.lan.start_node(host, |flags| flags);
        }
    }

    fn expire_certificates(&self, letters: &str) {
        let soon = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970") + Duration::from_secs(20);
        self.hosts(letters).into_iter().for_each(|host| self.lan.authority.sign(NodeId(host), soon));
    }

    /// Repeats `step`, and asks `why` about a topic, until the answer has all `parts` and a next step. A part may list
    /// alternatives, divided by ` OR `. `check` must then exit with `code`.
    fn repeat_until(&mut self, mut step: impl FnMut(&mut Self), topic: &str, code: i32, parts: &[&str]) {
        let (began, topic) = (Instant::now(), self.fill(topic));
        let parts: Vec<_> = parts.iter().map(|part| self.fill(part)).collect();
        retry(|| {
            step(self);
            let why = self.lan.ask(&["why", &topic]);
            println!("{:.1?} why {topic}: {}", began.elapsed(), why.text);
            if why.has(&["next:"]) && parts.iter().all(|part| part.split(" OR ").any(|one| why.has(&[one]))) {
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
    ($($name:ident($nodes:literal, $it:ident) $body:block)+) => {$(
        #[test]
        #[ignore = "takes minutes; runs nightly"]
        fn $name() {
            let run = |$it: &mut Incident| $body;
            Incident::start($nodes).as_mut().map(run);
        }
    )+};
}

// Processes and hosts.
incidents! {
    follower_killed(5, it) {
        it.kill("A");
        it.expect("writes", WARNING, &["{A} does not respond (connection refused)", "next: start {A}"]);
    }
    leader_killed(5, it) {
        it.kill("L");
        it.expect("writes", WARNING, &["{L} does not respond (connection refused)", "next: start {L}"]);
    }
    host_vanishes(5, it) {
        it.lan.set_link(it.host("A"), "down");
        it.expect("writes", WARNING, &["{A} does not respond (connection", "check that {A} is running"]);
    }
    follower_frozen(5, it) {
        it.freeze("A");
        it.expect("writes", WARNING, &["{A} does not respond (connected, but timed out)", "frozen"]);
    }
    leader_frozen(5, it) {
        it.freeze("L");
        it.expect("writes", WARNING, &["{L} does not respond (connected, but timed out)", "frozen"]);
    }
    three_followers_killed(5, it) {
        it.kill("ABC");
        it.expect("writes", CRITICAL, &["3 needed", "{ABC} do not respond (connection refused)", "next: start {ABC}"]);
    }
    leader_killed_and_two_followers_frozen(5, it) {
        it.kill("L");
        it.freeze("AB");
        it.expect("writes", CRITICAL, &["{L} does not respond (connection refused)", "{AB} do not respond (connected"]);
    }
    follower_killed_again_and_again(5, it) {
        let restart = |it: &mut Incident| it.restart("A", |flags| flags);
        it.repeat_until(restart, "{A}", WARNING, &["{A} has restarted", "read the log of {A}"]);
    }
    every_leader_frozen_briefly(5, it) {
        let depose = |it: &mut Incident| {
            let Some(leader) = it.lan.leader() else { return };
            it.signal("-STOP", leader);
            it.lan.until("another leader", |lan| lan.leader().is_some_and(|next| next != leader));
            it.signal("-CONT", leader);
        };
        it.repeat_until(depose, "elections", WARNING, &["leadership moved", "pauses"]);
    }
    follower_out_of_file_descriptors(5, it) {
        let host = it.host("A");
        it.lan.run_on(host, &["prlimit", "--nofile=8:8", "--pid", &it.lan.pid(host).to_string()]);
        it.expect("{A}", WARNING, &["{A} is connected to the other nodes, but does not respond to this console", "open files"]);
    }
}

// The network. Over TCP, dropping packets in one direction stops messages in both.
incidents! {
    leader_and_follower_cut(5, it) {
        it.cut("L", "A");
        it.expect("writes", WARNING, &["{A} is running but cut off from {L}", "firewall between {A} and {L}"]);
    }
    packets_from_leader_dropped(5, it) {
        it.drop("L", "A");
        it.expect("{A}", WARNING, &["{A} is running but cut off from {L}", "firewall between {A} and {L}"]);
    }
    packets_to_leader_dropped(5, it) {
        it.drop("A", "L");
        it.expect("{A}", WARNING, &["{A} is running but cut off from {L}", "firewall between {A} and {L}"]);
    }
    peer_port_of_follower_blocked(5, it) {
        it.drop_at("A", &format!("tcp dport {PEER_PORT}"));
        it.expect("{A}", WARNING, &["{L} cannot reach {A}", "firewall from {L} to {A}"]);
    }
    large_packets_to_follower_dropped(5, it) {
        it.drop_at("A", &format!("ip saddr != {} meta length > 1200", address(OPERATOR)));
        it.expect("{A}", WARNING, &["{L} cannot reach {A}", "firewall from {L} to {A}"]);
    }
    two_followers_cut(5, it) {
        it.cut("A", "B");
        it.expect("writes", WARNING, &["{A}>{B}", "{B}>{A}", "are blocked", "firewall"]);
    }
    leader_isolated(5, it) {
        it.cut("L", "ABCD");
        it.expect("writes", WARNING, &["{L} is running but cut off", "firewall between {L} and"]);
    }
    leader_deaf(5, it) {
        it.drop("ABCD", "L");
        it.expect("writes", WARNING, &["{L} is running but cut off", "firewall between {L} and"]);
    }
    split_in_two_and_three(5, it) {
        it.cut("LA", "BCD");
        it.expect("writes", WARNING, &["{LA} are running but cut off", "firewall"]);
    }
    two_groups_with_a_bridge(5, it) {
        it.cut("LA", "CD");
        it.expect("writes", WARNING, &["{CD} are running but cut off from {L}", "firewall"]);
    }
    split_in_three(5, it) {
        it.cut("LA", "BCD");
        it.cut("BC", "D");
        it.expect("writes", CRITICAL, &["the network is split into", "{LA}", "{BC}", "firewall"]);
    }
    only_one_follower_reaches_the_others(5, it) {
        it.cut("L", "BCD");
        it.cut("B", "CD");
        it.cut("C", "D");
        it.expect("writes", WARNING, &["all links between {LBCD} are blocked", "firewall"]);
    }
    packet_loss_into_leader(5, it) {
        it.drop_at("L", &format!("ip saddr != {} numgen random mod 100 < 30", address(OPERATOR)));
        it.expect("{L}", WARNING, &["messages to {L} are often late", "packet loss"]);
    }
    console_cut_from_all(5, it) {
        it.cut("O", "LABCD");
        it.lan.until("an unknown result", |lan| {
            let check = check(lan);
            check.code == UNKNOWN && check.has(&["no node"])
        });
    }
    console_cut_from_leader(5, it) {
        it.cut("O", "L");
        it.expect("{L}", WARNING, &["{L} is connected to the other nodes", "from this machine"]);
        assert!(it.lan.ask(&["status"]).has(&[&it.fill("{L} leads")]));
    }
    console_cut_from_leader_and_two_followers(5, it) {
        it.cut("O", "LAB");
        it.expect("{L}", WARNING, &["{L} is connected to the other nodes", "from this machine"]);
        assert!(it.lan.ask(&["status"]).has(&[&it.fill("{L} leads")]));
    }
}

// Disks.
incidents! {
    slow_syncs_on_follower(5, it) {
        it.syncs("A", "delay_enter=800ms");
        it.expect("writes", WARNING, &["the disk of {A} is slow", "find out why the disk of {A}"]);
    }
    slow_syncs_on_leader(5, it) {
        it.syncs("L", "delay_enter=800ms");
        it.expect("writes", WARNING, &["the disk of {L} is slow", "find out why the disk of {L}"]);
    }
    sync_hangs_on_leader(5, it) {
        it.syncs("L", "delay_enter=600s");
        it.expect("writes", WARNING, &["the disk of {L} is slow OR {L} halted: the disk"]);
    }
    slow_syncs_everywhere(5, it) {
        it.syncs("LABCD", "delay_enter=1s");
        // One write per second is still committed.
        it.expect("writes", WARNING, &["the disks of", "are slow", "find out why the disk"]);
    }
    io_error_on_follower(5, it) {
        it.syncs("A", "error=EIO");
        it.expect("writes", WARNING, &["{A} halted", "Input/output error"]);
    }
    disk_of_leader_full(5, it) {
        it.syncs("L", "error=ENOSPC");
        it.expect("writes", WARNING, &["{L} halted", "No space left"]);
    }
    three_disks_full(5, it) {
        it.syncs("ABC", "error=ENOSPC");
        it.expect("writes", CRITICAL, &["{ABC} halted", "No space left", "fix the cause"]);
    }
    data_directory_deleted(5, it) {
        it.delete_data(it.host("A"));
        it.expect("writes", WARNING, &["{A} halted", "the data directory", "No such file"]);
    }
    follower_wiped(5, it) {
        it.wipe("A");
        it.expect("{A}", WARNING, &["the peers of {A} refuse its data directory", "member replace {A}"]);
    }
    two_of_three_wiped(3, it) {
        it.wipe("AB");
        it.expect("writes", CRITICAL, &["refuse their data directory", "recover"]);
    }
    killed_and_cut_off_and_slow(5, it) {
        it.kill("A");
        it.cut("B", "LCD");
        it.syncs("C", "delay_enter=800ms");
        it.expect("writes", WARNING, &["{A} does not respond", "{B} is running but cut off", "the disk of {C} is slow"]);
    }
}

// Certificates and tokens.
incidents! {
    follower_with_foreign_authority(5, it) {
        let (other, node) = (Authority::new(FAR), NodeId(it.host("A")));
        other.sign(node, FAR);
        it.restart("A", |flags| {
            let moved = |flags: String, name: &String| flags.replace(name, &other.file(name).to_string_lossy());
            ["ca.pem".to_owned(), format!("{node}.pem"), format!("{node}.key")].iter().fold(flags, moved)
        });
        it.expect("{A}", WARNING, &["TLS fails between {A} and the leader", "certificate"]);
    }
    follower_without_tls(5, it) {
        it.restart("A", |flags| format!("{} --insecure-i-know", flags.split(" --tls-ca").next().expect("it has flags")));
        it.expect("{A}", WARNING, &["TLS fails between {A} and the leader"]);
    }
    follower_with_other_tokens(5, it) {
        it.lan.write_tokens("other", "7c");
        it.restart("A", |flags| flags.replace("--token-file tokens", "--token-file other"));
        it.expect("{A}", WARNING, &["{A} is connected to the other nodes", "token", "credentials"]);
    }
    certificate_of_follower_expires(5, it) {
        it.expire_certificates("A");
        it.expect("{A}", WARNING, &["its certificate has expired", "check the certificate of {A}"]);
    }
    all_certificates_expire(5, it) {
        it.expire_certificates("LABCD");
        it.lan.until("an error that names the cause", |lan| lan.ask(&["why"]).has(&["has expired"]));
    }
}
