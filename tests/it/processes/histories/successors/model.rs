//! What has happened to each cluster and each data directory, and what must follow from that.
//!
//! Whether a node has met another can depend on a race. So the model has two bounds: the successors
//! to which a node *may* have given way, and those to which it *must* have.

use std::collections::{BTreeMap, BTreeSet};

use super::super::hosts::Settings;

pub type HistoryId = usize;
pub type DirectoryId = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clock {
    Right,
    Fast,
    Slow,
}

/// A cluster. Those with a higher id were created later.
pub struct History {
    pub name: String,
    /// The cluster from which it was restored or recovered. A copy for drills has none.
    pub parent: Option<HistoryId>,
    pub is_copy: bool,
    /// The clock under which it was created.
    pub clock: Clock,
    pub voters: BTreeSet<u64>,
    /// The directory of each member.
    pub members: BTreeMap<u64, DirectoryId>,
    /// The keys of the acknowledged writes that it must have.
    pub writes: BTreeSet<String>,
    /// The index of the last of those that it has acknowledged itself.
    pub last_write: u64,
    pub may_have_led: bool,
    /// The successors beside which it may have run, or which the operator has overruled.
    pub may_have_outlived: BTreeSet<HistoryId>,
}

pub struct Directory {
    pub settings: Settings,
    pub history: HistoryId,
    pub writes: BTreeSet<String>,
    /// Whether it certainly knows that its cluster has had a leader.
    pub knows_of_leader: bool,
    /// Whether it has had a leader since it last started.
    pub is_confirmed: bool,
    pub may_give_way_to: BTreeSet<DirectoryId>,
    pub must_give_way_to: BTreeSet<HistoryId>,
    /// The successors of which it certainly knows that its cluster has run beside them.
    pub outlived: BTreeSet<DirectoryId>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Succeeds {
    Yes,
    /// Neither descends from the other, and the clocks cannot be trusted.
    Maybe,
    No,
}

#[derive(Default)]
pub struct Model {
    pub histories: Vec<History>,
    pub directories: Vec<Directory>,
    /// The directory on each host whose node runs or is paused.
    pub running: BTreeMap<usize, DirectoryId>,
    pub paused: BTreeSet<usize>,
}

impl Model {
    /// Returns a history and its ancestors.
    fn line(&self, history: HistoryId) -> Vec<HistoryId> {
        std::iter::successors(Some(history), |history| self.histories[*history].parent).collect()
    }

    fn succeeds(&self, newer: HistoryId, older: HistoryId) -> Succeeds {
        let (newer_line, older_line) = (self.line(newer), self.line(older));
        if self.histories[newer].parent.is_none() || older_line.contains(&newer) {
            return Succeeds::No;
        }
        if newer_line.contains(&older) {
            return Succeeds::Yes;
        }

        let names = |line: &[HistoryId]| line.iter().map(|it| &self.histories[*it].name).collect::<BTreeSet<_>>();
        if names(&newer_line).is_disjoint(&names(&older_line)) {
            return Succeeds::No;
        }

        // A restore that the operator is just starting cannot have been replaced by one from the future.
        if self.histories[newer].clock == Clock::Fast && !self.histories[older].may_have_led {
            return Succeeds::No;
        }
        if self.histories.iter().any(|history| history.clock != Clock::Right) {
            return Succeeds::Maybe;
        }
        if newer > older { Succeeds::Yes } else { Succeeds::No }
    }

    pub fn host_of(&self, directory: DirectoryId) -> usize {
        self.directories[directory].settings.host
    }

    pub fn hosts_of(&self, history: HistoryId) -> Vec<usize> {
        self.histories[history].members.values().map(|directory| self.host_of(*directory)).collect()
    }

    pub fn is_running(&self, directory: DirectoryId) -> bool {
        self.running.get(&self.host_of(directory)) == Some(&directory)
    }

    pub fn is_awake(&self, directory: DirectoryId) -> bool {
        self.is_running(directory) && !self.paused.contains(&self.host_of(directory))
    }

    /// Returns the members that run and are not paused.
    pub fn awake(&self, history: HistoryId) -> Vec<DirectoryId> {
        self.histories[history].members.values().copied().filter(|directory| self.is_awake(*directory)).collect()
    }

    /// Returns the nodes of other clusters at the addresses of a history's members.
    pub fn strangers(&self, history: HistoryId) -> Vec<DirectoryId> {
        let running = self.hosts_of(history).into_iter().filter_map(|host| self.running.get(&host).copied());
        running.filter(|directory| self.directories[*directory].history != history).collect()
    }

    /// Returns the successors that a member of the history is sure to find if it looks now.
    pub fn certain_successors(&self, history: HistoryId) -> Vec<DirectoryId> {
        let mut found = self.strangers(history);
        found.retain(|number| {
            let directory = &self.directories[*number];
            let is_announced = directory.knows_of_leader && self.is_awake(*number);
            is_announced && self.succeeds(directory.history, history) == Succeeds::Yes
        });
        found
    }

    /// Returns the nodes that a member of the history may take for successors.
    pub fn possible_successors(&self, history: HistoryId) -> Vec<DirectoryId> {
        let mut found = self.strangers(history);
        found.retain(|number| {
            let theirs = self.directories[*number].history;
            self.histories[theirs].may_have_led && self.succeeds(theirs, history) != Succeeds::No
        });
        found
    }

    fn has_majority(&self, history: HistoryId, counts: impl Fn(&Directory) -> bool) -> bool {
        let voters = &self.histories[history].voters;
        let awake = self.awake(history).into_iter().map(|directory| &self.directories[directory]);
        2 * awake.filter(|it| voters.contains(&it.settings.id) && counts(it)).count() > voters.len()
    }

    pub fn has_running_majority(&self, history: HistoryId) -> bool {
        self.has_majority(history, |_| true)
    }

    pub fn must_serve(&self, history: HistoryId) -> bool {
        self.has_majority(history, |voter| voter.may_give_way_to.is_subset(&voter.outlived))
    }

    pub fn may_serve(&self, history: HistoryId) -> bool {
        let outlived = &self.histories[history].may_have_outlived;
        self.has_majority(history, |voter| voter.must_give_way_to.is_subset(outlived))
    }

    pub fn record_start(&mut self, number: DirectoryId) {
        self.running.insert(self.host_of(number), number);
        let successors = self.certain_successors(self.directories[number].history);
        let successors: Vec<_> = successors.iter().map(|successor| self.directories[*successor].history).collect();
        let directory = &mut self.directories[number];
        directory.is_confirmed = false;
        directory.must_give_way_to.extend(successors);
    }

    /// Draws the conclusions from which nodes run now.
    pub fn update(&mut self) {
        // One cluster's first leader can matter to another, so repeat until nothing can be left.
        for _ in 0..2 {
            for history in 0..self.histories.len() {
                self.update_history(history);
            }
        }
    }

    fn update_history(&mut self, history: HistoryId) {
        let successors = self.possible_successors(history);
        let awake = self.awake(history);

        // Running members tell each other what they know.
        let outlived: Vec<_> = awake.iter().flat_map(|it| self.directories[*it].outlived.clone()).collect();
        for number in &awake {
            let directory = &mut self.directories[*number];
            directory.outlived.extend(&outlived);
            if !directory.is_confirmed {
                directory.may_give_way_to.extend(&successors);
            }
        }

        if self.may_serve(history) {
            let members = self.histories[history].members.values();
            let met = members.flat_map(|member| &self.directories[*member].may_give_way_to).chain(&successors);
            let met: Vec<_> = met.map(|successor| self.directories[*successor].history).collect();
            self.histories[history].may_have_outlived.extend(met);
            self.histories[history].may_have_led = true;
        }
    }

    /// Records that a history has a leader, whom all its running members follow.
    pub fn record_service(&mut self, history: HistoryId) {
        for number in self.awake(history) {
            let directory = &mut self.directories[number];
            directory.knows_of_leader = true;
            directory.is_confirmed = true;
            directory.may_give_way_to.clear();
            directory.writes.clone_from(&self.histories[history].writes);
        }
    }

    /// Records that a history has served for long enough to find the successors beside it.
    pub fn record_survival(&mut self, history: HistoryId) {
        let successors = self.certain_successors(history);
        for number in self.awake(history) {
            self.directories[number].outlived.extend(&successors);
        }
    }

    /// Records that the operator has ended the hold of a node.
    pub fn record_unblock(&mut self, number: DirectoryId) {
        let history = self.directories[number].history;
        let met = std::mem::take(&mut self.directories[number].may_give_way_to);
        let met: Vec<_> = met.iter().map(|successor| self.directories[*successor].history).collect();
        self.histories[history].may_have_outlived.extend(met);
    }
}
