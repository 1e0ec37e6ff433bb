//! Somebody who changes the members of a cluster at random, while a test does other things to it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use raft_tui::raft::rng::Rng;
use serde_json::Value;

use super::nodes::Nodes;
use super::program::Program;
use super::wait::retry;

/// A cluster has so many voters at least, and at most.
const VOTERS: (usize, usize) = (3, 5);
/// Voters and learners together.
const MEMBERS_MAX: usize = 6;

/// How long a removed node may take to learn of it.
const TOLD_WITHIN: Duration = Duration::from_secs(20);

/// Who is in a cluster, as `status` says it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
    pub is_joint: bool,
}

impl Members {
    pub fn of(console: &mut Program) -> Self {
        let status = console.good("status");
        let cluster = &status["status"]["cluster"];
        let ids = |field: &str| -> Vec<u64> {
            let names = cluster[field].as_array().unwrap_or_else(|| panic!("{status}"));
            names.iter().filter_map(|name| name.as_str()?.strip_prefix('n')?.parse().ok()).collect()
        };
        Self { voters: ids("voters"), learners: ids("learners"), is_joint: !ids("outgoing").is_empty() }
    }

    pub fn has(&self, id: u64) -> bool {
        self.voters.contains(&id) || self.learners.contains(&id)
    }
}

/// What was done, by kind.
#[derive(Clone, Copy, Debug, Default)]
pub struct Changed {
    /// New nodes that were added, alone or in the place of others.
    pub added: u64,
    pub replaced: u64,
    pub removed: u64,
    /// Voters that became learners, and learners that became voters.
    pub turned: u64,
    pub moved: u64,
    pub transferred: u64,
    /// Refused, or given up because too much was broken.
    pub refused: u64,
    /// Removed while they were down or cut off, and then no member was left that they knew.
    pub unaware: u64,
}

impl Changed {
    /// All that was asked for and done.
    pub const fn done(&self) -> u64 {
        self.added + self.removed + self.turned + self.moved + self.transferred
    }
}

/// One who asks for one change after the other.
pub struct Operator {
    console: Program,
    under_way: Option<String>,
    /// Nodes that moved before an entry says so, each with the line that has to be asked again until it is done.
    unannounced: BTreeMap<u64, String>,
    /// A new node that runs and is no member yet.
    spare: Option<u64>,
    /// Nodes that were removed and still run, since when.
    leaving: BTreeMap<u64, Instant>,
    pub changed: Changed,
}

fn one_of(rng: &mut Rng, nodes: &[u64]) -> u64 {
    nodes[rng.below(nodes.len() as u64) as usize]
}

impl Operator {
    pub fn new(nodes: &Nodes) -> Self {
        Self {
            console: nodes.console(),
            under_way: None,
            unannounced: BTreeMap::new(),
            spare: None,
            leaving: BTreeMap::new(),
            changed: Changed::default(),
        }
    }

    /// Takes the answer to the last change, if there is one, and begins the next.
    pub fn go_on(&mut self, nodes: &mut Nodes, rng: &mut Rng) {
        if let Some(asked) = &self.under_way {
            let Some(answer) = self.console.answered() else { return };
            self.changed.count(asked, &answer);
            self.unannounced.retain(|_, line| line != asked || answer["ok"] != true);
            self.under_way = None;
        }
        let members = Members::of(&mut self.console);
        if members.voters.is_empty() || members.is_joint {
            return;
        }
        self.spare.take_if(|spare| members.has(*spare));
        self.see_off(nodes, &members);
        self.unannounced.retain(|id, _| members.has(*id));
        let again = self.unannounced.values().next().cloned();
        let line = again.unwrap_or_else(|| self.choose(nodes, rng, &members));
        assert!(self.console.write(&line), "it reads");
        self.under_way = Some(line);
    }

    /// Whoever was removed ends by itself, unless nobody can tell it.
    fn see_off(&mut self, nodes: &mut Nodes, members: &Members) {
        nodes.take_removed();
        let left = nodes.ids().into_iter().filter(|id| !members.has(*id) && self.spare != Some(*id));
        self.leaving = left.map(|id| (id, self.leaving.get(&id).copied().unwrap_or_else(Instant::now))).collect();
        for (id, _) in self.leaving.extract_if(.., |_, since| since.elapsed() > TOLD_WITHIN) {
            nodes.discard(id);
            self.changed.unaware += 1;
        }
    }

    fn choose(&mut self, nodes: &mut Nodes, rng: &mut Rng, members: &Members) -> String {
        let Members { voters, learners, .. } = members;
        let (voter, is_spared) = (one_of(rng, voters), voters.len() > VOTERS.0);
        match rng.below(10) {
            0..4 => {
                let (new, address) = self.newcomer(nodes);
                format!("member replace n{voter} n{new} {address}")
            }
            4 | 5 if voters.len() + learners.len() < MEMBERS_MAX => {
                let (new, address) = self.newcomer(nodes);
                let learner = if voters.len() < VOTERS.1 { "" } else { " learner" };
                format!("member add n{new} {address}{learner}")
            }
            6 if !learners.is_empty() => format!("member remove n{}", one_of(rng, learners)),
            6 if is_spared => format!("member remove n{voter}"),
            7 if !learners.is_empty() && voters.len() < VOTERS.1 => {
                format!("member promote n{}", one_of(rng, learners))
            }
            7 if is_spared => format!("member demote n{voter}"),
            8 => {
                nodes.kill(voter);
                nodes.relocate(voter);
                nodes.restart(voter);
                let line = format!("member move n{voter} {}", nodes.peer_address(voter));
                self.unannounced.insert(voter, line.clone());
                line
            }
            _ => format!("transfer n{voter}"),
        }
    }

    /// A node that runs and is no member yet, and its address.
    fn newcomer(&mut self, nodes: &mut Nodes) -> (u64, String) {
        let id = *self.spare.get_or_insert_with(|| nodes.join());
        (id, nodes.peer_address(id))
    }

    /// Ends the last change, and waits until whoever was removed has ended. Gives the members.
    pub fn end(mut self, nodes: &mut Nodes) -> (Members, Changed) {
        if let Some(asked) = self.under_way.take() {
            let answer = self.console.answer().expect("it is answered");
            self.changed.count(&asked, &answer);
            self.unannounced.retain(|_, line| *line != asked || answer["ok"] != true);
        }
        retry(|| {
            let members = Members::of(&mut self.console);
            self.spare.take_if(|spare| members.has(*spare));
            self.see_off(nodes, &members);
            self.unannounced.retain(|id, _| members.has(*id));
            let console = &mut self.console;
            self.unannounced.retain(|_, line| console.ask(line)["ok"] != true);
            if self.leaving.is_empty() && self.unannounced.is_empty() && !members.is_joint {
                return Ok((members, self.changed));
            }
            Err(format!("{:?} do not end: {members:?}", self.leaving))
        })
    }
}

impl Changed {
    fn count(&mut self, asked: &str, answer: &Value) {
        if answer["ok"] != true {
            self.refused += 1;
            return;
        }
        let mut words = asked.split(' ');
        let count = match (words.next(), words.next()) {
            (Some("member"), Some("add")) => &mut self.added,
            (Some("member"), Some("replace")) => {
                (self.added, self.replaced) = (self.added + 1, self.replaced + 1);
                &mut self.removed
            }
            (Some("member"), Some("remove")) => &mut self.removed,
            (Some("member"), Some("move")) => &mut self.moved,
            (Some("member"), _) => &mut self.turned,
            _ => &mut self.transferred,
        };
        *count += 1;
    }
}
