//! Tests that one script gets the same answers in all hosting modes: in-process nodes, child
//! processes and an attached cluster. If a mode does not support an operation, its `Capabilities`
//! and its answer must both say so.
//!
//! The leader differs between runs, so the script refers to the nodes as `leader`, `one` and `two`.
//! Indices, terms and durations are replaced with placeholders before answers are compared.

use std::time::Instant;

use raft_tui::engine::native::{in_process, processes};
use raft_tui::model::grammar::{self, Grammar};
use raft_tui::model::{Capabilities, Operation, Supported, policy};
use serde_json::Value;

use crate::support::command::clean_command;
use crate::support::nodes::PROGRAM;
use crate::support::processes::Nodes;
use crate::support::program::Program;
use crate::support::wait::{TIMEOUT, retry};

/// The script that runs in every hosting mode. A `faults:` line waits until exactly the listed
/// faults are active, and `heal:` heals without comparing the answers. Empty lines divide the script
/// into parts, and the cluster is healed between parts. A part may be repeated with other nodes in
/// the roles, so it must not depend on an earlier one.
const SCRIPT: &str = "\
arm drill 30m one script for all
submit SET a 1
submit via one SET a 2
read a
read via nobody a
wait applied one 1
wait converged
wait healthy
read local via two a
status
why
why one

slow-disk leader 300ms
slow-disk one 300ms
slow-disk two 300ms
slow-disk one 0ms
faults: slow-disk leader 300ms | slow-disk two 300ms
slow-disk two 200ms
slow-disk two 100ms
faults: slow-disk leader 300ms | slow-disk two 100ms
heal
faults:
slow-disk all 20ms
slow-disk two 0ms
faults: slow-disk leader 20ms; slow-disk one 20ms
slow-disk all 0ms
stall-disk one
faults: stall-disk one
slow-disk one 20ms
faults: slow-disk one 20ms
heal
faults:
skew-clock one 2
faults: skew-clock one 2
skew-clock one real
faults:
flip-byte one log

delay one>two 0ms
faults:
delay one>two 5ms
delay one>two 8ms jitter 2ms
faults: delay one>two 8ms jitter 2ms
loss one>two 20%
duplicate one<>two 10%
reorder two>one 10%
corrupt two>one 1%
corrupt two>one 0%
bandwidth two>one 1MB/s
bandwidth two>one 0B/s
cut one>two type=RequestVote
faults: delay one>two 8ms jitter 2ms | loss one>two 20% | duplicate one<>two 10% | reorder two>one 10% | cut one>two type=RequestVote
heal one>two
faults: duplicate two>one 10% | reorder two>one 10%
heal
faults:
isolate two
isolate two
faults: isolate two
partition one/leader,two
faults: partition one/leader,two
heal two<>one
faults: cut leader<>one
heal one
faults:
crash n9
isolate n9
restart all
restart one

step
resume
rewind 1s
branch
compare main
break term>=2
campaign one
crash-after one 1
hold one>two
release
release drop
release twice

load 50/s 1s
load 10/s
load stop
load stop
pause one
unpause one
freeze one
thaw one
snapshot
stop
resume
pace real
rules paper
rules production
disarm
arm drill 30m once more

fail-disk two
slow-disk two 20ms
submit SET a 3
wait down two
restart two
heal

fill-disk two
submit SET a 4
wait down two
heal:
restart two
wait converged

transfer nobody
transfer leader
transfer one
wait leader
step-down

member demote two
member promote two
member promote two
member remove n9
member add one

crash leader
wait down leader
crash leader
restart leader

quit";

/// A script of membership changes, for the hosting modes in which the console can start new nodes.
/// `members.rs` covers attached clusters.
const MEMBERSHIP_SCRIPT: &str = "\
submit SET a 5
read lease a
member add n4 127.0.0.1:1
wait converged timeout 20s
member add n5 learner
member promote n5
member move n5 127.0.0.1:1
member replace n5 n6
member remove n6
member force remove n4
why reads
why refusals
why elections
why failures
why outage
crash all
restart all
wait leader timeout 20s
arm operate 5m again";

struct Cluster {
    name: &'static str,
    capabilities: Capabilities,
    program: Program,
    /// The node processes, if the cluster is attached. The test restarts those that were killed,
    /// because the console cannot.
    nodes: Option<Nodes>,
    /// The ID of the node in each role, in the order of `ROLES`.
    roles: [String; 3],
}

const ROLES: [&str; 3] = ["leader", "one", "two"];

impl Cluster {
    fn all() -> [Self; 3] {
        let local = ["--nodes", "3", "--pace", "real"];
        let cluster = |name, capabilities, program, nodes| Self {
            name,
            capabilities,
            program,
            nodes,
            roles: ["n1".into(), "n2".into(), "n3".into()],
        };
        let nodes = Nodes::start(3, true);
        let mut attach = clean_command(PROGRAM);
        attach.args(["attach", "--json", &nodes.address(1), "--token-file", &nodes.token("chaos")]);
        [
            cluster("tasks", in_process::CAPABILITIES, Program::start(&[&local[..], &["--memory"]].concat()), None),
            cluster(
                "processes",
                processes::CAPABILITIES,
                Program::start(&[&local[..], &["--processes"]].concat()),
                None,
            ),
            cluster("attached", raft_tui::engine::attach::CAPABILITIES, Program::spawn(&mut attach), Some(nodes)),
        ]
    }

    /// Runs one part of the script, and returns the normalized answers. The part is repeated if the
    /// leader changes unexpectedly, which can happen on a busy machine.
    fn run_part(&mut self, part: &str) -> Vec<String> {
        retry(|| {
            let before = self.settle();
            let answers = part.lines().map(|line| self.run(line)).collect();
            let changes_leader =
                part.lines().any(|line| ["crash leader", "crash all", "transfer one", "quit"].contains(&line));
            if changes_leader || self.program.request_ok("wait leader")["text"] == before {
                return Ok(answers);
            }
            Err(format!("{}: the leader keeps changing", self.name))
        })
    }

    /// Heals the cluster, and records in `roles` which node is now the leader. Returns the answer
    /// to `wait leader`.
    fn settle(&mut self) -> Value {
        self.program.request("heal");
        self.program.request_ok("wait converged");
        let answer = self.program.request_ok("wait leader")["text"].clone();
        let leader =
            answer.as_str().and_then(|text| text.split(' ').next()).expect("the answer should name a node").to_owned();
        let others = ["n1", "n2", "n3"].into_iter().filter(|node| *node != leader).map(str::to_owned);
        let mut roles = vec![leader.clone()];
        roles.extend(others);
        self.roles = roles.try_into().expect("the cluster should have nodes");
        answer
    }

    /// Replaces the role names in a script line with node ids.
    fn with_ids(&self, line: &str) -> String {
        // In `wait leader`, the word `leader` is a condition rather than a node.
        if line.starts_with("wait leader") {
            return line.to_owned();
        }
        let mut line = line.replace("nobody", "n7");
        for (role, id) in ROLES.iter().zip(&self.roles) {
            line = line.replace(role, id);
        }
        line
    }

    /// Replaces node ids with role names, and values that vary between runs with placeholders.
    fn normalize(&self, text: &str) -> String {
        let mut words: Vec<String> = Vec::new();
        for word in text.split(' ') {
            let mut named = word.to_owned();
            for (role, id) in ROLES.iter().zip(&self.roles) {
                named = named.replace(id, role);
            }
            let before = words.last().map_or_default(String::as_str);
            let word = match before.trim_start_matches('(') {
                _ if named != word => named,
                "entry" | "entries" | "applied" | "at" | "with" | "state" if has_digit(word) => "INDEX".into(),
                "term" => "TERM".into(),
                "after" => "TIME".into(),
                "for" | "the" if has_digit(word) => "TIME".into(),
                _ => word.to_owned(),
            };
            words.push(word);
        }
        // Sort each run of role names. The nodes were listed by ID, and which ID has which role
        // differs between test runs.
        for group in words.chunk_by_mut(|one, other| ROLES.contains(&one.as_str()) && ROLES.contains(&other.as_str())) {
            group.sort();
        }
        let text = words.join(" ");
        // Treat the verdicts `writes ok` and `writes idle` as equal. Which one appears depends on
        // the time since the last write.
        match text.split_once("writes ") {
            Some((before, verdict)) if verdict.starts_with("ok") || verdict.starts_with("idle") => {
                format!("{before}writes GOOD")
            }
            _ => text,
        }
    }

    /// Runs one script line, and returns the normalized answer.
    fn run(&mut self, line: &str) -> String {
        if let Some(expected) = line.strip_prefix("faults:") {
            return self.wait_for_faults(&self.with_ids(expected.trim()));
        }
        if line == "heal:" {
            self.program.request("heal");
            return "healed".into();
        }
        let command = self.with_ids(line);
        let operation = grammar::parse(&command).ok();
        let mut answer = self.program.request(&command);
        let started = Instant::now();
        // Retry leadership transfers, which may time out on a busy machine.
        while ["transfer one", "step-down"].contains(&line)
            && answer["code"] == "not_ready"
            && started.elapsed() < TIMEOUT
        {
            answer = self.program.request(&command);
            if answer["text"].as_str().is_some_and(|text| text.contains("is already the leader")) {
                return "\"done\" null one leads now".into();
            }
        }
        let text = answer["text"].as_str().unwrap_or_default();
        if let Some(Supported::No(reason)) =
            operation.map(|operation| policy::support_for(&operation, &self.capabilities))
        {
            assert!(text.contains(reason) && answer["code"] == "unsupported", "{}: `{command}`: {answer}", self.name);
            return self.handle_unsupported(line);
        }
        if !self.capabilities.owns_cluster && line.starts_with("restart") && answer["kind"] == "refused" {
            assert!(text.contains("a timed crash"), "{}: `{command}`: {answer}", self.name);
            return self.handle_unsupported(line);
        }
        if command == "quit" {
            return "quit".into();
        }
        let text = match text.rsplit_once(", for ") {
            // Remove the expiry time, which only faults on an attached cluster have.
            Some((text, rest)) if !self.capabilities.owns_cluster && rest.ends_with(" s") => text,
            _ => text,
        };
        let text = match self.capabilities.arm {
            Supported::No(reason) if line.contains("arm") => {
                assert!(text.contains(reason), "{}: `{command}`: {answer}", self.name);
                "armed or not"
            }
            _ if line.contains("arm") => "armed or not",
            // These answers vary, because a busy machine can cause extra stalls and elections.
            _ if line == "why outage" || line == "why elections" => "what was before",
            // The answer to `step` ends with the events that occurred. Drop them, because they vary
            // between runs.
            _ if line == "step" => text.split(" after ").next().unwrap_or_default(),
            // Drop the answer's first word, which names the leader, because any node may win the
            // election.
            _ if line == "step-down" || line.starts_with("wait leader") => text.trim_start_matches(|c| c != ' '),
            _ => text,
        };
        format!("{} {} {}", answer["kind"], answer["code"], self.normalize(text))
    }

    /// Handles an operation that the cluster's hosting mode does not support. If it is `restart`,
    /// the test restarts the dead processes in place of the console.
    fn handle_unsupported(&mut self, line: &str) -> String {
        retry(|| {
            if !line.starts_with("restart") || self.all_running() {
                return Ok(());
            }
            let nodes = self.nodes.as_mut().expect("the cluster should be attached");
            for id in 1..=3 {
                if !nodes.is_running(id) {
                    nodes.start_node(id);
                    nodes.wait_ready(id);
                }
            }
            Err(format!("{}: not all nodes run", self.name))
        });
        "cannot".into()
    }

    /// Returns whether the console reports all nodes as running.
    fn all_running(&mut self) -> bool {
        let status = self.program.request_ok("status");
        let runs = |node: &Value| node["run_state"] == "running";
        status["status"]["nodes"].as_array().is_some_and(|nodes| nodes.iter().all(runs))
    }

    /// Waits until exactly the `expected` faults are active.
    fn wait_for_faults(&mut self, expected: &str) -> String {
        let mut expected: Vec<_> = expected.split(" | ").filter(|text| !text.is_empty()).map(sorted).collect();
        expected.sort();
        retry(|| {
            let status = self.program.request_ok("status");
            let faults = status["status"]["cluster"]["faults"].as_array().cloned().unwrap_or_default();
            let mut faults: Vec<_> = faults.iter().filter_map(|fault| fault["text"].as_str()).map(sorted).collect();
            faults.sort();
            if faults == expected {
                return Ok("faults".into());
            }
            Err(format!("{}: expected the faults {expected:?}, found {faults:?}", self.name))
        })
    }
}

fn has_digit(word: &str) -> bool {
    word.contains(|c: char| c.is_ascii_digit())
}

/// Normalizes a fault description by sorting its parts and the two ends of each two-way link.
fn sorted(text: &str) -> String {
    let part = |part: &str| {
        let word = |word: &str| match word.split_once("<>") {
            Some((one, other)) => format!("{}<>{}", one.min(other), one.max(other)),
            None => word.to_owned(),
        };
        part.split(' ').map(word).collect::<Vec<_>>().join(" ")
    };
    let mut parts: Vec<_> = text.split("; ").map(part).collect();
    parts.sort();
    parts.join("; ")
}

#[test]
fn scripts_that_compare_hosting_modes_use_every_operation() {
    for (usage, _) in Grammar::default().help() {
        let mut words = usage.split(' ');
        let verb = words.next().expect("the text should not be empty");
        let is_word = |word: &&str| !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase());
        let second = words.next().unwrap_or_default().trim_matches(['[', ']']);
        let choices: Vec<_> = second.split('|').collect();
        // If the second word of the usage lists alternative keywords, the scripts must use each
        // one. Alternatives such as `NODE|leader` merely describe an argument, so any one use of
        // the verb is enough.
        let choices = if choices.iter().all(is_word) { choices } else { vec![""] };
        for choice in choices {
            let has = |line: &str| {
                let mut words = line.split(' ');
                words.next() == Some(verb) && (choice.is_empty() || words.next() == Some(choice))
            };
            assert!(SCRIPT.lines().chain(MEMBERSHIP_SCRIPT.lines()).any(has), "{usage}: {choice}");
        }
    }
}

#[test]
#[ignore = "real time"]
fn membership_answers_match_in_process_and_with_child_processes() {
    let [mut tasks, mut processes, _] = Cluster::all();
    let answers = [&mut tasks, &mut processes].map(|cluster| cluster.run_part(MEMBERSHIP_SCRIPT));
    for (index, line) in MEMBERSHIP_SCRIPT.lines().enumerate() {
        assert_eq!(answers[0][index], answers[1][index], "`{line}`");
    }
}

#[test]
#[ignore = "real time"]
fn script_gets_same_answers_in_every_hosting_mode() {
    let mut clusters = Cluster::all();
    for part in SCRIPT.split("\n\n") {
        assert_eq!(difference(&mut clusters, part), None);
    }
}

/// Runs one part of the script in all modes, and describes the first line whose answers differ.
fn difference(clusters: &mut [Cluster; 3], part: &str) -> Option<String> {
    let parts = clusters.each_mut().map(|cluster| (cluster.name, cluster.run_part(part)));
    part.lines().enumerate().find_map(|(index, line)| {
        let answers = parts.each_ref().map(|(name, answers)| (*name, &answers[index]));
        let mut supported = answers.iter().filter(|(_, answer)| *answer != "cannot");
        let Some((_, first)) = supported.next() else {
            let operation = grammar::parse(&clusters[0].with_ids(line));
            assert!(matches!(operation, Ok(Operation::Simulation(_))), "`{line}`: no mode supports this operation");
            return None;
        };
        (!supported.all(|(_, answer)| answer == first)).then(|| format!("`{line}`: {answers:#?}"))
    })
}
