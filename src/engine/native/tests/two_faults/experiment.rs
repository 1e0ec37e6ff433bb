//! Finds out whether writes continue after an operation, by doing it. The nodes run without any console,
//! so no guard takes part, and thousands of experiments take little time.

use super::cluster::{Situation, spec};
use crate::engine::native::in_process;
use crate::machine::kv::KvCommand;
use crate::model::{ClientOutcome, LinkRule, Links, MemberOperation, Operation, Target, grammar, impact};
use crate::node::NodeInput;
use crate::raft::{MemberChange, NodeId, Role};
use crate::sim::{DrivenPlan, DrivenWorld, HostEventKind};
use crate::storage::faults::{DiskRules, Failure, Kind, Stall, When};
use crate::support::fault_pairs::Fault;

/// How often a client tries to write.
const STEP_US: u64 = 100_000;

/// The steps in which a cluster that can elect a leader does so, and those in which one loses it.
const STEPS_TO_ELECT: usize = 40;
const STEPS_TO_STEP_DOWN: usize = 8;

pub(super) struct Experiment {
    world: DrivenWorld,
    /// The members, and one node that can be added.
    nodes: Vec<NodeId>,
    standing: Vec<Fault>,
    now_us: u64,
}

impl Experiment {
    /// Brings about a situation in which `leader` leads, if one is given.
    pub(super) fn new(situation: &Situation, leader: Option<NodeId>) -> Self {
        let spec = spec(situation);
        let world = DrivenWorld::new(&DrivenPlan {
            seed: spec.seed,
            nodes: spec.nodes,
            spares: 1,
            options: in_process::options(NodeId(1), &spec),
            client_timeout_ticks: spec.client_timeout_ticks,
            link_delay_us: spec.link_delay_us,
        });
        let nodes = (1..=spec.nodes + 1).map(NodeId).collect();
        let mut experiment = Self { world, nodes, standing: Vec::new(), now_us: 0 };
        for member in situation.members() {
            experiment.world.start(NodeId(member));
        }
        assert!(experiment.accepts_write());
        for learner in situation.members().skip(situation.voters as usize) {
            experiment.make_leader(NodeId(1));
            experiment.change_members(vec![MemberChange::Demote(NodeId(learner))]);
        }

        experiment.make_leader(leader.unwrap_or(NodeId(1)));
        experiment.set_faults(&situation.faults);
        experiment.run(STEPS_TO_STEP_DOWN);
        experiment
    }

    fn run(&mut self, steps: usize) {
        self.now_us += steps as u64 * STEP_US;
        self.world.run_until(self.now_us);
        assert!(self.world.violation().is_none());
    }

    fn leader(&self) -> Option<NodeId> {
        let leads = |node: &NodeId| {
            let progress = self.world.progress(*node)?;
            (progress.role == Role::Leader && !self.world.is_paused(*node)).then_some((progress.term, *node))
        };
        self.nodes.iter().filter_map(leads).max().map(|(_, node)| node)
    }

    fn make_leader(&mut self, node: NodeId) {
        if self.leader() != Some(node) {
            self.transfer(Some(node));
            assert!(self.accepts_write() && self.leader() == Some(node));
        }
    }

    fn transfer(&mut self, to: Option<NodeId>) {
        if let Some(leader) = self.leader() {
            self.world.request(leader, |ticket| NodeInput::Transfer { ticket, to });
        }
        self.run(1);
    }

    fn change_members(&mut self, changes: Vec<MemberChange>) {
        if let Some(leader) = self.leader() {
            self.world.request(leader, |ticket| NodeInput::ChangeMembers { ticket, changes, decided_on: None });
        }
        self.run(3);
    }

    /// Makes these the faults that stand, and repairs the others.
    pub(super) fn set_faults(&mut self, faults: &[Fault]) {
        let before = std::mem::replace(&mut self.standing, faults.to_vec());
        for fault in before.iter().filter(|fault| !faults.contains(fault)) {
            match *fault {
                Fault::Kill(member) => self.world.start(NodeId(member)),
                Fault::Freeze(member) => self.world.set_paused(NodeId(member), false),
                Fault::StallDisk(member) => self.world.set_disk(NodeId(member), DiskRules::default()),
                _ => {}
            }
        }
        for fault in faults.iter().filter(|fault| !before.contains(fault)) {
            match *fault {
                Fault::Kill(member) => self.world.crash(NodeId(member)),
                Fault::Freeze(member) => self.world.set_paused(NodeId(member), true),
                Fault::StallDisk(member) => self.world.set_disk(NodeId(member), stalled()),
                _ => {}
            }
        }
        self.set_links(None);
    }

    /// Installs the cuts that stand, and one more rule.
    fn set_links(&mut self, more: Option<(Links, LinkRule)>) {
        let mut rules = self.world.clean_links();
        rules.add_members(self.nodes.iter().copied());
        for (from, to) in self.nodes.iter().flat_map(|from| self.nodes.iter().map(|to| (*from, *to))) {
            if self.standing.iter().any(|fault| fault.cuts(from.0, to.0)) {
                rules.set(Links::One { from, to }, impact::CUT);
            }
        }
        if let Some((links, rule)) = more {
            rules.set(links, rule);
        }
        self.world.set_links(rules);
    }

    /// Runs an operation, and returns whether writes work once it has had its effect.
    pub(super) fn accepts_write_after(mut self, line: &str) -> bool {
        match grammar::parse(line).expect("the line should be valid") {
            Operation::Crash(Target::Node(node)) => self.world.crash(node),
            Operation::Pause(Target::Node(node)) => self.world.set_paused(node, true),
            Operation::Isolate(Target::Node(node)) => self.set_links(Some((Links::Of(node), impact::CUT))),
            Operation::Partition(groups) => self.set_links(Some((Links::Of(groups[0][0]), impact::CUT))),
            Operation::Link { links, rule } => self.set_links(Some((links, rule))),
            Operation::SlowDisk { node: Target::Node(node), .. } => self.world.set_disk(node, stalled()),
            Operation::FillDisk(Target::Node(node)) => {
                self.world.set_disk(node, DiskRules { space_bytes: Some(0), ..DiskRules::default() });
            }
            Operation::FailDisk(Target::Node(node)) => {
                let failures = vec![Failure { kind: Kind::Write, when: When::Nth(1) }];
                self.world.set_disk(node, DiskRules { failures, ..DiskRules::default() });
            }
            Operation::Transfer(to) => self.transfer(to),
            Operation::Members(change) => self.run_change(&change),
            other => panic!("there is no experiment for {other:?}"),
        }

        // A failing disk halts its node only at the next write.
        self.submit();
        self.run(STEPS_TO_STEP_DOWN);
        self.accepts_write()
    }

    fn run_change(&mut self, change: &MemberOperation) {
        if let MemberOperation::Add { node, .. } | MemberOperation::Replace { new: node, .. } = *change {
            self.world.start(node);
            self.change_members(vec![MemberChange::Add { node, address: String::new() }]);
        }
        let changes = match *change {
            MemberOperation::Add { learner: true, .. } => return,
            MemberOperation::Add { node, .. } | MemberOperation::Promote(node) => vec![MemberChange::Promote(node)],
            MemberOperation::Replace { old, new, .. } => vec![MemberChange::Promote(new), MemberChange::Remove(old)],
            MemberOperation::Demote(node) => vec![MemberChange::Demote(node)],
            MemberOperation::Remove(node) => vec![MemberChange::Remove(node)],
            _ => panic!("there is no experiment for {change:?}"),
        };
        self.change_members(changes);
    }

    /// Sends a write to the leader, and returns whether that is applied at once.
    fn submit(&mut self) -> bool {
        let command = KvCommand::Set { key: "experiment".into(), value: "1".into() }.encode();
        let sent = self.leader().and_then(|it| self.world.request(it, |ticket| NodeInput::Submit { ticket, command }));
        self.world.take_events();
        self.run(1);
        self.world.take_events().iter().any(|event| {
            matches!(event.kind, HostEventKind::Answered(ticket, ClientOutcome::Applied { .. }) if Some(ticket) == sent)
        })
    }

    pub(super) fn accepts_write(&mut self) -> bool {
        (0..STEPS_TO_ELECT).any(|_| self.submit())
    }
}

fn stalled() -> DiskRules {
    DiskRules { stall: Some(Stall::UntilHealed), ..DiskRules::default() }
}
