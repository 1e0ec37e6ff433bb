//! One script on nodes as tasks, as child processes, and attached to `raft-tui node`s: the answers are the same line by
//! line. Where a way of holding a cluster cannot do something, its capabilities say so, and so does the answer.
//!
//! Which node leads is another thing in each run: nodes are called `leader`, `one` and `two` in the script and in what is
//! compared. Indices, terms and the time that something took are replaced by their names; nothing else is.

use std::time::Instant;

use raft_tui::engine::native::{in_process, processes};
use raft_tui::model::grammar::{self, Grammar};
use raft_tui::model::{Can, Capabilities, Operation, policy};
use serde_json::Value;

use crate::support::processes::Nodes;
use crate::support::program::Program;
use crate::support::wait::{TIMEOUT, retry};

/// `faults:` waits until exactly these are in force; `roles` finds out which node leads. An empty line begins a new part,
/// for which everything must be healthy again.
const SCRIPT: &str = "\
arm drill 30m one script for all
submit SET a 1
submit via one SET a 2
read a
read local via two a
read via nobody a
wait applied one 1
wait converged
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
stop
resume
pace real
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

/// The same where the session starts the nodes. Who adds nodes that run elsewhere starts them first (`members.rs`).
const MEMBERS: &str = "\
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

struct World {
    name: &'static str,
    capabilities: Capabilities,
    program: Program,
    /// Nodes that only the test can start.
    nodes: Option<Nodes>,
    /// The ids of `leader`, `one` and `two`.
    roles: [String; 3],
}

const ROLES: [&str; 3] = ["leader", "one", "two"];

impl World {
    fn all() -> [Self; 3] {
        let local = ["--nodes", "3", "--pace", "real"];
        let world = |name, capabilities, program, nodes| Self {
            name,
            capabilities,
            program,
            nodes,
            roles: ["n1".into(), "n2".into(), "n3".into()],
        };
        let nodes = Nodes::start(3, true);
        let mut attach = std::process::Command::new(env!("CARGO_BIN_EXE_raft-tui"));
        attach.args(["attach", "--json", &nodes.address(1), "--token-file", &nodes.token("chaos")]);
        [
            world("tasks", in_process::CAPABILITIES, Program::start(&[&local[..], &["--memory"]].concat()), None),
            world("processes", processes::CAPABILITIES, Program::start(&[&local[..], &["--processes"]].concat()), None),
            world("attached", raft_tui::engine::attach::CAPABILITIES, Program::spawn(&mut attach), Some(nodes)),
        ]
    }

    /// Carries a part of the script out; gives what is to be the same everywhere. When another node has become leader
    /// meanwhile, as on a busy machine, the roles were wrong and the part begins again.
    fn part(&mut self, part: &str) -> Vec<String> {
        retry(|| {
            let before = self.settle();
            let answers = part.lines().map(|line| self.run(line)).collect();
            let changes_leader =
                part.lines().any(|line| ["crash leader", "crash all", "transfer one", "quit"].contains(&line));
            if changes_leader || self.program.good("wait leader")["text"] == before {
                return Ok(answers);
            }
            Err(format!("{}: the leader never stays", self.name))
        })
    }

    /// Everything is well, and it is known who leads; gives that in words.
    fn settle(&mut self) -> Value {
        self.program.ask("heal");
        self.program.good("wait converged");
        let said = self.program.good("wait leader")["text"].clone();
        let leader = said.as_str().and_then(|text| text.split(' ').next()).expect("a node is named").to_owned();
        let others = ["n1", "n2", "n3"].into_iter().filter(|node| *node != leader).map(str::to_owned);
        let mut roles = vec![leader.clone()];
        roles.extend(others);
        self.roles = roles.try_into().expect("three nodes");
        said
    }

    /// A line of the script with ids in place of roles.
    fn with_ids(&self, line: &str) -> String {
        // There the word is the condition.
        if line.starts_with("wait leader") {
            return line.to_owned();
        }
        let mut line = line.replace("nobody", "n7");
        for (role, id) in ROLES.iter().zip(&self.roles) {
            line = line.replace(role, id);
        }
        line
    }

    /// What was said with roles in place of ids, and without what differs from run to run.
    fn comparable(&self, said: &str) -> String {
        let mut words: Vec<String> = Vec::new();
        for word in said.split(' ') {
            let mut named = word.to_owned();
            for (role, id) in ROLES.iter().zip(&self.roles) {
                named = named.replace(id, role);
            }
            let before = words.last().map(String::as_str).unwrap_or_default();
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
        // Nodes are named in the order of their ids, which says nothing about their roles.
        for group in words.chunk_by_mut(|one, other| ROLES.contains(&one.as_str()) && ROLES.contains(&other.as_str())) {
            group.sort();
        }
        let said = words.join(" ");
        // How long ago the last write was is another thing in each world.
        match said.split_once("writes ") {
            Some((before, verdict)) if verdict.starts_with("ok") || verdict.starts_with("idle") => {
                format!("{before}writes GOOD")
            }
            _ => said,
        }
    }

    /// Carries a line out; gives what is to be the same everywhere.
    fn run(&mut self, line: &str) -> String {
        if let Some(wanted) = line.strip_prefix("faults:") {
            return self.faults(&self.with_ids(wanted.trim()));
        }
        let asked = self.with_ids(line);
        let operation = grammar::parse(&asked).ok();
        let mut answer = self.program.ask(&asked);
        let began = Instant::now();
        // On a busy machine a node may not take over in time.
        while ["transfer one", "step-down"].contains(&line)
            && answer["code"] == "not_ready"
            && began.elapsed() < TIMEOUT
        {
            answer = self.program.ask(&asked);
            if answer["text"].as_str().is_some_and(|text| text.contains("is already the leader")) {
                return "\"done\" null one leads now".into();
            }
        }
        let text = answer["text"].as_str().unwrap_or_default();
        if let Some(Can::No(why)) = operation.map(|operation| policy::can(&operation, &self.capabilities)) {
            assert!(text.contains(why) && answer["code"] == "unsupported", "{}: `{asked}`: {answer}", self.name);
            return self.cannot(line);
        }
        if asked == "quit" {
            return "quit".into();
        }
        let text = match text.rsplit_once(", for ") {
            // Faults on a cluster that others use end by themselves.
            Some((text, rest)) if !self.capabilities.is_own && rest.ends_with(" s") => text,
            _ => text,
        };
        let text = match self.capabilities.arm {
            Can::No(why) if line.contains("arm") => {
                assert!(text.contains(why), "{}: `{asked}`: {answer}", self.name);
                "armed or not"
            }
            _ if line.contains("arm") => "armed or not",
            // On a busy machine a write may have waited, or the leader have changed.
            _ if line == "why outage" || line == "why elections" => "what was before",
            // Something may happen meanwhile, or nothing.
            _ if line == "step" => text.split(" after ").next().unwrap_or_default(),
            // Whoever is best prepared.
            _ if line == "step-down" || line.starts_with("wait leader") => text.trim_start_matches(|c| c != ' '),
            _ => text,
        };
        format!("{} {} {}", answer["kind"], answer["code"], self.comparable(text))
    }

    /// What only the test can do where the launcher cannot: it starts nodes whose processes have ended.
    fn cannot(&mut self, line: &str) -> String {
        retry(|| {
            if !line.starts_with("restart") || self.all_run() {
                return Ok(());
            }
            let nodes = self.nodes.as_mut().expect("all others can restart");
            for id in 1..=3 {
                if !nodes.runs(id) {
                    nodes.run(id);
                    nodes.wait_ready(id);
                }
            }
            Err(format!("{}: not all nodes run", self.name))
        });
        "cannot".into()
    }

    /// Whether the console sees all nodes run.
    fn all_run(&mut self) -> bool {
        let status = self.program.good("status");
        let runs = |node: &Value| node["run_state"] == "running";
        status["status"]["nodes"].as_array().is_some_and(|nodes| nodes.iter().all(runs))
    }

    /// Waits until these faults are in force, and no others.
    fn faults(&mut self, wanted: &str) -> String {
        let mut wanted: Vec<_> = wanted.split(" | ").filter(|text| !text.is_empty()).map(sorted).collect();
        wanted.sort();
        retry(|| {
            let status = self.program.good("status");
            let faults = status["status"]["cluster"]["faults"].as_array().cloned().unwrap_or_default();
            let mut faults: Vec<_> = faults.iter().filter_map(|fault| fault["text"].as_str()).map(sorted).collect();
            faults.sort();
            if faults == wanted {
                return Ok("faults".into());
            }
            Err(format!("{}: {wanted:?} never were in force: {faults:?}", self.name))
        })
    }
}

fn has_digit(word: &str) -> bool {
    word.contains(|c: char| c.is_ascii_digit())
}

/// The parts of a fault in one order, and the two ends of a link too.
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
fn the_script_has_every_operation() {
    for (usage, _) in Grammar::default().help() {
        let mut words = usage.split(' ');
        let verb = words.next().expect("a word");
        let is_word = |word: &&str| !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase());
        let second = words.next().unwrap_or_default().trim_matches(['[', ']']);
        let choices: Vec<_> = second.split('|').collect();
        // `crash NODE|leader` and `pace real` are about the same thing in another place.
        let choices = if choices.iter().all(is_word) { choices } else { vec![""] };
        for choice in choices {
            let has = |line: &str| {
                let mut words = line.split(' ');
                words.next() == Some(verb) && (choice.is_empty() || words.next() == Some(choice))
            };
            assert!(SCRIPT.lines().chain(MEMBERS.lines()).any(has), "{usage}: {choice}");
        }
    }
}

#[test]
fn members_change_the_same_way_in_threads_and_in_processes() {
    let [mut tasks, mut processes, _] = World::all();
    let answers = [&mut tasks, &mut processes].map(|world| world.part(MEMBERS));
    for (at, line) in MEMBERS.lines().enumerate() {
        assert_eq!(answers[0][at], answers[1][at], "`{line}`");
    }
}

#[test]
#[ignore = "slow"]
fn one_script_has_the_same_answers_however_the_cluster_is_held() {
    let mut worlds = World::all();
    for part in SCRIPT.split("\n\n") {
        let mut differs = difference(&mut worlds, part);
        // On a busy machine a node may be late; what really differs does so again.
        for _ in 0..2 {
            if differs.is_some() && part != "quit" {
                differs = difference(&mut worlds, part);
            }
        }
        assert_eq!(differs, None);
    }
}

/// The first line of a part that has other answers in another world.
fn difference(worlds: &mut [World; 3], part: &str) -> Option<String> {
    let parts = worlds.each_mut().map(|world| (world.name, world.part(part)));
    part.lines().enumerate().find_map(|(at, line)| {
        let answers = parts.each_ref().map(|(name, answers)| (*name, &answers[at]));
        let mut able = answers.iter().filter(|(_, answer)| *answer != "cannot");
        let Some((_, first)) = able.next() else {
            let operation = grammar::parse(&worlds[0].with_ids(line));
            assert!(matches!(operation, Ok(Operation::Simulation(_))), "`{line}`: no world can do it");
            return None;
        };
        (!able.all(|(_, answer)| answer == first)).then(|| format!("`{line}`: {answers:#?}"))
    })
}
