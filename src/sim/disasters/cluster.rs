//! The cluster that a disaster script controls, with helpers for the scripts.

use crate::machine::kv::{KvCommand, KvQuery};
use crate::node::{ClientOutcome, Node, NodeInput};
use crate::raft::rng::Rng;
use crate::raft::{Configuration, MemberChange, MessageKind, NodeId, Options, Status, Ticket};
use crate::safety::{CheckResult, Property, Violation, violation};
use crate::sim::context::Checked;
use crate::sim::coverage::Coverage;
use crate::sim::driven::{DrivenPlan, Driver, HostEventKind};
use crate::sim::host::{Host, node_id};
use crate::sim::network::PeerRecords;
use crate::sim::plan::{MS, SECOND, log_uniform};
use crate::sim::world::World;
use crate::storage::memory::MemoryDisk;
use crate::transport::faults::LinkRule;

/// The hosts that form the cluster.
pub(super) const ALL: [usize; 3] = [0, 1, 2];
/// The spare host, which can join the cluster later.
pub(super) const SPARE: usize = 3;

const TIMEOUT_US: u64 = 20 * SECOND;

pub(super) type DataDirectory = (MemoryDisk, PeerRecords);

pub(super) struct ScriptedCluster<'a> {
    pub(super) world: World<'a>,
    pub(super) rng: Rng,
    /// The script's own coverage counters. They are separate from the world's, so that a script
    /// can't hide that the random faults never reach a situation.
    pub(super) coverage: Coverage,
}

/// Returns a violation, described by `evidence`, if `holds` is false.
pub(super) fn require(holds: bool, evidence: impl FnOnce() -> String) -> CheckResult {
    if holds { Ok(()) } else { violation(Property::Detection, evidence) }
}

impl ScriptedCluster<'_> {
    pub(super) fn new(mut rng: Rng, founders: u64, now_us: u64) -> Self {
        let mut options = Options::new(NodeId(1), Configuration::first(founders));
        options.append_entries_max = [1, 256][rng.below(2) as usize];
        options.leases = rng.chance(1, 2);
        let seed = rng.next_u64();
        let link_delay_us = log_uniform(&mut rng, 100, 4 * MS);
        let spares = SPARE as u64 + 1 - founders;
        let plan = DrivenPlan { seed, nodes: founders, spares, options, client_timeout_ticks: 100, link_delay_us };
        let mut world = World::new(plan.run_plan(), None);
        world.ctx.queue.advance_to(now_us);
        world.hosts.iter_mut().for_each(Host::disable_checker);
        world.driver = Some(Driver::default());
        world.network.enable_handshakes(None);
        Self { world, rng, coverage: Coverage::default() }
    }

    pub(super) fn status(&self, host: usize) -> Option<Status> {
        self.world.hosts[host].node().map(Node::status)
    }

    pub(super) fn has_halted(&self, host: usize) -> bool {
        self.status(host).is_some_and(|status| status.halted.is_some())
    }

    pub(super) fn is_quarantined(&self, host: usize) -> bool {
        self.status(host).is_some_and(|status| status.quarantined)
    }

    pub(super) fn run_for(&mut self, us: u64) -> CheckResult {
        self.world.run_until(self.world.ctx.now_us() + us)
    }

    pub(super) fn wait_for<T>(&mut self, description: &str, find: impl Fn(&Self) -> Option<T>) -> Checked<T> {
        let deadline_us = self.world.ctx.now_us() + TIMEOUT_US;
        while self.world.ctx.now_us() < deadline_us {
            if let Some(found) = find(self) {
                return Ok(found);
            }
            self.run_for(5 * MS)?;
        }
        Err(Box::new(Violation {
            property: Property::Liveness,
            evidence: format!("timed out waiting for {description}"),
        }))
    }

    pub(super) fn start(&mut self, hosts: &[usize]) -> CheckResult {
        hosts.iter().try_for_each(|host| self.world.boot(*host))?;
        self.redial();
        Ok(())
    }

    /// Kills nodes or cuts their power, and waits for their last messages to arrive.
    pub(super) fn stop(&mut self, hosts: &[usize]) -> CheckResult {
        hosts.iter().try_for_each(|host| self.world.crash(*host, self.rng.chance(1, 2), None))?;
        self.run_for(20 * MS)
    }

    /// Drops the messages to and from a host: all of them, or only those of the given kind.
    pub(super) fn cut(&mut self, host: usize, kind: Option<MessageKind>) {
        let links = self.world.network.links(|from, to| from == host || to == host);
        self.world.network.add_rule(&links, LinkRule::Cut { kind });
    }

    pub(super) fn heal(&mut self) {
        self.world.network.heal_all();
        self.redial();
    }

    /// Makes every running node repeat the handshake with each member of its configuration.
    pub(super) fn redial(&mut self) {
        let World { ctx, hosts, network, .. } = &mut self.world;
        let rules = network.rules().clone();
        network.handshakes_mut().redial(ctx, hosts, &rules);
    }

    pub(super) fn check_first_start(&mut self, host: usize) -> Result<(), NodeId> {
        let World { hosts, network, .. } = &self.world;
        network.handshakes().check_first_start(&mut self.rng, hosts, network.rules(), host)
    }

    pub(super) fn copy_directory(&self, host: usize) -> DataDirectory {
        (self.world.hosts[host].disk.copy_after_crash(), self.world.network.handshakes().copy_records(host))
    }

    pub(super) fn replace_directory(&mut self, host: usize, (disk, records): DataDirectory) {
        self.world.ctx.log(|| format!("the data directory of {} is replaced", node_id(host)));
        self.world.hosts[host].disk = disk;
        self.world.network.handshakes_mut().replace_records(host, records);
    }

    /// Waits until one of `hosts` is the leader and all have applied its whole log. Returns the
    /// leader.
    pub(super) fn converge(&mut self, hosts: &[usize]) -> Checked<usize> {
        self.wait_for("the nodes to agree", |cluster| {
            let leader = hosts.iter().copied().find(|host| cluster.world.hosts[*host].leader_term().is_some())?;
            let goal = cluster.status(leader).filter(|status| !status.configuration.is_joint())?;
            let agrees = |status: Status| {
                let is_healthy = !status.quarantined && status.halted.is_none();
                is_healthy
                    && (status.leader, status.applied, status.digest) == (Some(goal.id), goal.last.index, goal.digest)
            };
            hosts.iter().all(|host| cluster.status(*host).is_some_and(agrees)).then_some(leader)
        })
    }

    /// Sends a request, and returns whether it succeeded.
    fn request(&mut self, host: usize, input: impl FnOnce(Ticket) -> NodeInput) -> Checked<bool> {
        self.world.driver = Some(Driver::default());
        let ticket = self.world.hosts[host].new_ticket();
        self.world.send_input(host, input(ticket))?;
        self.wait_for("an answer", |cluster| {
            cluster.world.driver.as_ref()?.events().iter().find_map(|event| match &event.kind {
                HostEventKind::Answered(_, outcome) => {
                    Some(matches!(outcome, ClientOutcome::Applied { .. } | ClientOutcome::Value { .. }))
                }
                _ => None,
            })
        })
    }

    fn try_write(&mut self, host: usize) -> Checked<bool> {
        let command = KvCommand::Set { key: "key".into(), value: self.rng.next_u64().to_string().into() }.encode();
        self.request(host, |ticket| NodeInput::Submit { ticket, command })
    }

    pub(super) fn write(&mut self, leader: usize, count: u64) -> CheckResult {
        for _ in 0..count {
            if !self.try_write(leader)? {
                return violation(Property::Liveness, || format!("a write to the leader {} failed", node_id(leader)));
            }
        }
        Ok(())
    }

    /// Returns whether a node answers a linearizable read or acknowledges a write.
    pub(super) fn serves(&mut self, host: usize) -> Checked<bool> {
        let query = KvQuery::Get { key: "key".into() }.encode();
        let by_lease = self.rng.chance(1, 2);
        Ok(self.request(host, |ticket| NodeInput::Read { by_lease, ticket, query })? || self.try_write(host)?)
    }

    /// Changes the membership through the leader of `hosts`.
    pub(super) fn change(&mut self, hosts: &[usize], change: &MemberChange) -> CheckResult {
        let leader = self.converge(hosts)?;
        let changes = vec![change.clone()];
        if self.request(leader, |ticket| NodeInput::ChangeMembers { ticket, changes, decided_on: None })? {
            return Ok(());
        }
        violation(Property::Liveness, || format!("{change:?} failed"))
    }

    /// Starts `host` and adds it as a voter to the cluster formed by `members`.
    pub(super) fn join(&mut self, members: &[usize], host: usize) -> CheckResult {
        let node = node_id(host);
        let all = [members, &[host]].concat();
        self.start(&[host])?;
        self.change(members, &MemberChange::Add { node, address: String::new() })?;
        self.change(&all, &MemberChange::Promote(node))?;
        self.converge(&all)?;
        self.redial();
        Ok(())
    }

    /// Forms a three-node cluster and commits some writes. Returns the leader, then the followers.
    pub(super) fn form(&mut self) -> Checked<[usize; 3]> {
        let founders = self.world.ctx.plan.nodes as usize;
        self.start(&ALL[..founders])?;
        (founders..ALL.len()).try_for_each(|host| self.join(&ALL[..host], host))?;
        let leader = self.converge(&ALL)?;
        self.write(leader, 2)?;
        self.converge(&ALL)?;
        Ok(ALL.map(|offset| (leader + offset) % ALL.len()))
    }
}
