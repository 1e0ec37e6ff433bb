//! Makes random membership changes while a test injects faults into the cluster.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use raft_tui::raft::rng::Rng;
use serde_json::Value;

use super::nodes::Nodes;
use super::program::Program;
use super::wait::retry;

/// The minimum and maximum number of voters.
const VOTER_LIMITS: (usize, usize) = (3, 5);
/// The maximum number of members, counting voters and learners.
const MEMBERS_MAX: usize = 6;

/// The time that a removed node gets to notice its removal and exit.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(20);

/// The membership of a cluster, as reported by `status`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
    pub is_joint: bool,
}

impl Members {
    pub fn fetch(console: &mut Program) -> Self {
        let status = console.request_ok("status");
        let cluster = &status["status"]["cluster"];
        let ids = |field: &str| -> Vec<u64> {
            let names = cluster[field].as_array().unwrap_or_else(|| panic!("{status}"));
            names.iter().filter_map(|name| name.as_str()?.strip_prefix('n')?.parse().ok()).collect()
        };
        Self { voters: ids("voters"), learners: ids("learners"), is_joint: !ids("outgoing").is_empty() }
    }

    pub fn contains(&self, id: u64) -> bool {
        self.voters.contains(&id) || self.learners.contains(&id)
    }
}

/// Counts membership changes by kind.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChangeCounts {
    /// The number of nodes that were added, including replacements.
    pub added: u64,
    pub replaced: u64,
    pub removed: u64,
    /// The number of promotions and demotions.
    pub role_changes: u64,
    pub moved: u64,
    pub transferred: u64,
    /// The number of changes that were refused, or that failed because of faults.
    pub refused: u64,
    /// The number of nodes that never noticed their removal. This happens if a node stays
    /// unreachable for so long that every peer it knew has left the cluster too.
    pub unaware: u64,
}

impl ChangeCounts {
    /// Returns the number of changes that succeeded.
    pub const fn succeeded(&self) -> u64 {
        self.added + self.removed + self.role_changes + self.moved + self.transferred
    }
}

/// Requests random membership changes, one at a time.
pub struct Operator {
    console: Program,
    pending: Option<String>,
    /// The `member move` commands to retry, by node. A node is listed until its new address is in
    /// the Raft log.
    pending_moves: BTreeMap<u64, String>,
    /// A new node that is running, but is not a member yet.
    spare: Option<u64>,
    /// The removed nodes that are still running, each with the time at which the removal was seen.
    leaving: BTreeMap<u64, Instant>,
    pub changes: ChangeCounts,
}

fn pick(rng: &mut Rng, nodes: &[u64]) -> u64 {
    nodes[rng.below(nodes.len() as u64) as usize]
}

impl Operator {
    pub fn new(nodes: &Nodes) -> Self {
        Self {
            console: nodes.console(),
            pending: None,
            pending_moves: BTreeMap::new(),
            spare: None,
            leaving: BTreeMap::new(),
            changes: ChangeCounts::default(),
        }
    }

    /// Requests the next membership change, unless the previous one is still pending.
    pub fn step(&mut self, nodes: &mut Nodes, rng: &mut Rng) {
        if let Some(request) = &self.pending {
            let Some(answer) = self.console.try_answer() else { return };
            self.changes.count(request, &answer);
            self.pending_moves.retain(|_, line| line != request || answer["ok"] != true);
            self.pending = None;
        }
        let members = Members::fetch(&mut self.console);
        if members.voters.is_empty() || members.is_joint {
            return;
        }
        self.spare.take_if(|spare| members.contains(*spare));
        self.reap_removed(nodes, &members);
        self.pending_moves.retain(|id, _| members.contains(*id));
        let pending_move = self.pending_moves.values().next().cloned();
        let line = pending_move.unwrap_or_else(|| self.choose(nodes, rng, &members));
        assert!(self.console.write(&line), "the console should accept input");
        self.pending = Some(line);
    }

    /// Reaps removed nodes that have exited, and kills those that did not notice their removal in
    /// time.
    fn reap_removed(&mut self, nodes: &mut Nodes, members: &Members) {
        nodes.take_removed();
        let left = nodes.ids().into_iter().filter(|id| !members.contains(*id) && self.spare != Some(*id));
        self.leaving = left.map(|id| (id, self.leaving.get(&id).copied().unwrap_or_else(Instant::now))).collect();
        for (id, _) in self.leaving.extract_if(.., |_, since| since.elapsed() > REMOVAL_TIMEOUT) {
            nodes.discard(id);
            self.changes.unaware += 1;
        }
    }

    fn choose(&mut self, nodes: &mut Nodes, rng: &mut Rng, members: &Members) -> String {
        let Members { voters, learners, .. } = members;
        let voter = pick(rng, voters);
        let can_lose_voter = voters.len() > VOTER_LIMITS.0;
        match rng.below(10) {
            0..4 => {
                let (new, address) = self.spare_node(nodes);
                format!("member replace n{voter} n{new} {address}")
            }
            4 | 5 if voters.len() + learners.len() < MEMBERS_MAX => {
                let (new, address) = self.spare_node(nodes);
                let learner = if voters.len() < VOTER_LIMITS.1 { "" } else { " learner" };
                format!("member add n{new} {address}{learner}")
            }
            6 if !learners.is_empty() => format!("member remove n{}", pick(rng, learners)),
            6 if can_lose_voter => format!("member remove n{voter}"),
            7 if !learners.is_empty() && voters.len() < VOTER_LIMITS.1 => {
                format!("member promote n{}", pick(rng, learners))
            }
            7 if can_lose_voter => format!("member demote n{voter}"),
            8 => {
                nodes.kill(voter);
                nodes.relocate(voter);
                nodes.restart(voter);
                let line = format!("member move n{voter} {}", nodes.peer_address(voter));
                self.pending_moves.insert(voter, line.clone());
                line
            }
            _ => format!("transfer n{voter}"),
        }
    }

    /// Returns the id and peer address of a node that is not a member yet, starting one if needed.
    fn spare_node(&mut self, nodes: &mut Nodes) -> (u64, String) {
        let id = *self.spare.get_or_insert_with(|| nodes.join());
        (id, nodes.peer_address(id))
    }

    /// Finishes the pending change and waits for removed nodes to exit. Returns the final
    /// membership.
    pub fn finish(mut self, nodes: &mut Nodes) -> (Members, ChangeCounts) {
        if let Some(request) = self.pending.take() {
            let answer = self.console.answer().expect("the program should answer");
            self.changes.count(&request, &answer);
            self.pending_moves.retain(|_, line| *line != request || answer["ok"] != true);
        }
        retry(|| {
            let members = Members::fetch(&mut self.console);
            self.spare.take_if(|spare| members.contains(*spare));
            self.reap_removed(nodes, &members);
            self.pending_moves.retain(|id, _| members.contains(*id));
            let console = &mut self.console;
            self.pending_moves.retain(|_, line| console.request(line)["ok"] != true);
            if self.leaving.is_empty() && self.pending_moves.is_empty() && !members.is_joint {
                return Ok((members, self.changes));
            }
            Err(format!("{:?} are still running: {members:?}", self.leaving))
        })
    }
}

impl ChangeCounts {
    fn count(&mut self, request: &str, answer: &Value) {
        if answer["ok"] != true {
            self.refused += 1;
            return;
        }
        let mut words = request.split(' ');
        let count = match (words.next(), words.next()) {
            (Some("member"), Some("add")) => &mut self.added,
            (Some("member"), Some("replace")) => {
                self.added += 1;
                self.replaced += 1;
                &mut self.removed
            }
            (Some("member"), Some("remove")) => &mut self.removed,
            (Some("member"), Some("move")) => &mut self.moved,
            (Some("member"), _) => &mut self.role_changes,
            _ => &mut self.transferred,
        };
        *count += 1;
    }
}
