//! Injects and heals faults on links, disks and clocks.
//!
//! A fault is installed on all connected nodes that it affects, or on none. Stale reports may still
//! list a fault after it is healed. That never causes a later operation to be refused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::faults::{FaultSpec, FaultUpdates, affected_nodes, directed_links, format_per_node, is_same_kind};
use super::operations::{Progress, StartResult};
use super::requests::{AddressedRequest, Replies, combine_errors, refusals};
use super::targets::PartitionGroups;
use super::{FaultDuration, Hub, REQUEST_TIMEOUT};
use crate::model::exchange::ControlReply;
use crate::model::request::ControlRequest;
use crate::model::{
    ActiveFault, Answer, ClockRate, InjectedKind, LinkRule, LinkState, Links, Operation, OperationId, RefusalCode,
    Refused, STALLED, StoredFile, Target, grammar, impact, message,
};
use crate::raft::{NodeId, format_node_ids};
use crate::session::member::{MemberState, ReplyResult};
use crate::transport::faults::Rules;
use crate::util::mutants::mutant;
use crate::util::time::ClusterDuration;
use crate::util::units::exact_duration;

/// The link rule that drops all messages.
const CUT: LinkRule = LinkRule::Cut { kind: None };

/// A fault that is about to be injected.
struct NewFault {
    spec: FaultSpec,
    /// The affected nodes as the user named them, such as `leader` or `all`.
    target: Target,
    /// Whether the fault replaces all existing link cuts.
    replaces_cuts: bool,
    done: String,
}

/// Returns whether a node refused a fault because no `Arm` request has unlocked it yet. This
/// happens to a local node that has just started. The hub will soon send it `Arm`, and then the
/// fault.
const fn is_not_armed((_, answer): &(NodeId, ReplyResult)) -> bool {
    matches!(answer, Ok(ControlReply::Refused { code: RefusalCode::NotArmed, .. }))
}

impl Hub {
    /// Renews the session's faults, and installs them on nodes that lack them.
    pub(super) fn renew_faults(&mut self) {
        if self.faults.is_empty() {
            return;
        }
        let now = self.clock.now();
        let mut live = BTreeMap::new();
        let mut states = BTreeMap::new();
        for node in self.nodes.ids() {
            if let Some(epoch) = self.nodes.epoch(node) {
                live.insert(node, epoch);
                let state = self.nodes.live(node).and_then(|node| node.snapshot.state.clone());
                states.extend(state.map(|state| (node, state)));
            }
        }
        self.faults.forget_healed(self.config.session, &states, now);
        for (node, fault) in self.faults.take_due(&live, now) {
            let number = fault.number;
            let Some(epoch) = live.get(&node).copied() else { continue };
            let sent = self.send_all(vec![(node, ControlRequest::Fault(fault), None)], REQUEST_TIMEOUT);
            self.spawn_then(sent, move |hub, replies| {
                let is_accepted = refusals(&replies).is_empty();
                let now = hub.clock.now();
                if let Some(fault) = hub.faults.get(number) {
                    fault.record_lease(node, epoch, is_accepted, now);
                }
            });
        }
    }

    /// Returns the link rules that the nodes report.
    ///
    /// A stale report may still list a rule that has been healed. If the console started the
    /// cluster, this session knows every active rule, so it filters the healed ones out.
    pub(super) fn links(&self, states: &[Arc<MemberState>]) -> Vec<LinkState> {
        let healed_at = self.faults.healed_at().filter(|_| self.capabilities.owns_cluster);
        let mut links = Vec::new();
        for state in states {
            let is_current = healed_at.is_none_or(|at| self.nodes.is_current(state.id, at));
            for link in &state.links {
                if (is_current || self.faults.contains_rule(link)) && !links.contains(link) {
                    links.push(*link);
                }
            }
        }
        links
    }

    /// Publishes a new view after the nodes have confirmed that a fault is healed.
    fn publish_healed(&mut self) {
        self.faults.record_heal(self.clock.now());
        self.publish();
    }

    pub(super) fn isolate(&mut self, id: OperationId, target: Target) -> StartResult {
        let nodes = self.members().targets(target)?;
        let links: Vec<_> = nodes.iter().map(|node| (Links::Of(*node), CUT)).collect();
        let text = format_per_node(&nodes, Operation::Isolate);
        let done = format!("{} is cut off from all other nodes", format_node_ids(&nodes));
        self.inject_link_rules(id, &links, text, target, InjectedKind::Isolation, done)
    }

    pub(super) fn partition(&mut self, id: OperationId, groups: &[Vec<NodeId>]) -> StartResult {
        let members = self.members();
        let PartitionGroups { groups: sides, summary } = members.partition(groups)?;
        let mut rules = Rules::new(members.ids().iter().copied(), 0);
        rules.partition(&sides);
        let text = grammar::print(&Operation::Partition(groups.to_vec()));
        self.inject_link_rules(
            id,
            &rules.list().collect::<Vec<_>>(),
            text,
            Target::All,
            InjectedKind::Partition,
            summary,
        )
    }

    pub(super) fn set_link(&mut self, id: OperationId, links: Links, rule: LinkRule) -> StartResult {
        self.members().check_links(links)?;
        if rule.is_noop() {
            let now = self.clock.now();
            let changed = self.faults.remove_link_rules(None, now, |from, to, existing| {
                links.covers(from, to) && is_same_kind(existing, rule)
            });
            let is_active = {
                let view = self.publisher.latest();
                let ids: Vec<_> = view.nodes.iter().map(|node| node.id).collect();
                let has_rule = |from, to| view.rules_on(from, to).any(|existing| is_same_kind(existing, rule));
                ids.iter().any(|from| ids.iter().any(|to| links.covers(*from, *to) && has_rule(*from, *to)))
            };
            let done = format!("removed the {} on {links}", effect_name(rule));
            return self.remove_injected(id, changed, is_active, &Operation::HealLinks(links), done);
        }
        let text = grammar::print(&Operation::Link { links, rule });
        let done = format!("{text} is active");
        self.inject_link_rules(id, &[(links, rule)], text, Target::All, InjectedKind::Other, done)
    }

    fn inject_link_rules(
        &mut self,
        id: OperationId,
        links: &[(Links, LinkRule)],
        text: String,
        target: Target,
        kind: InjectedKind,
        done: String,
    ) -> StartResult {
        let links = directed_links(self.members().ids(), links);
        let nodes = affected_nodes(&links);
        let spec = FaultSpec { text, links, kind, nodes, ..FaultSpec::default() };
        self.inject(id, NewFault { spec, target, replaces_cuts: kind == InjectedKind::Partition, done })
    }

    pub(super) fn slow_disk(&mut self, id: OperationId, target: Target, delay: ClusterDuration) -> StartResult {
        let nodes = self.members().targets(target)?;
        let done = match delay {
            STALLED => format!("the disk of {} is stalled", format_node_ids(&nodes)),
            ClusterDuration::ZERO => format!("disk writes on {} are back to normal speed", format_node_ids(&nodes)),
            _ => format!("each disk write on {} takes {} longer", format_node_ids(&nodes), exact_duration(delay)),
        };
        let text = match target {
            Target::All => grammar::print(&Operation::SlowDisk { node: target, delay }),
            Target::Node(_) | Target::Leader => format_per_node(&nodes, |node| Operation::SlowDisk { node, delay }),
        };
        let nodes: BTreeSet<_> = nodes.into_iter().collect();
        if delay == ClusterDuration::ZERO {
            let now = self.clock.now();
            let changed = self.faults.remove_disk_delays(None, &nodes, now);
            let slows =
                |fault: &ActiveFault| fault.disk_delay.is_some() && fault.nodes.iter().any(|it| nodes.contains(it));
            let is_active = self.reported_faults.active().iter().any(slows);
            return self.remove_injected(id, changed, is_active, &Operation::Heal, done);
        }
        let spec = FaultSpec { text, disk_delay: Some(delay), nodes, ..FaultSpec::default() };
        self.inject(id, NewFault { spec, target, replaces_cuts: false, done })
    }

    pub(super) fn fill_disk(&mut self, id: OperationId, target: Target) -> StartResult {
        let nodes = self.members().targets(target)?;
        if let Some(disks) = self.launcher.disk_control() {
            disks.expect_halt(&nodes);
        }
        let done = format!("no space is left on the disk of {}: the next write fails", format_node_ids(&nodes));
        let text = format_per_node(&nodes, Operation::FillDisk);
        let spec = FaultSpec { text, disk_full: true, nodes: nodes.into_iter().collect(), ..FaultSpec::default() };
        self.inject(id, NewFault { spec, target, replaces_cuts: false, done })
    }

    pub(super) fn fail_disk(&mut self, id: OperationId, target: Target, ttl: Option<Duration>) -> StartResult {
        let nodes = self.members().targets(target)?;
        if let Some(disks) = self.launcher.disk_control() {
            disks.expect_halt(&nodes);
        }
        let done = format!("the next disk write on {} will fail", format_node_ids(&nodes));
        let preconditions = self.preconditions(target, &nodes);
        let request =
            ttl.map_or(ControlRequest::FailDisk, |ttl| ControlRequest::FailDiskFor { ttl_ms: ttl.as_millis() as u64 });
        let requests = nodes.iter().map(|node| (*node, request.clone(), preconditions.get(node).copied()));
        self.send_and_answer(id, requests.collect(), done);
        Ok(Progress::Pending)
    }

    pub(super) fn skew_clock(&mut self, id: OperationId, target: Target, rate: ClockRate) -> StartResult {
        let nodes = self.members().targets(target)?;
        let text = format_per_node(&nodes, |node| Operation::SkewClock { node, rate });
        let nodes: BTreeSet<_> = nodes.into_iter().collect();
        if rate == ClockRate::NORMAL {
            let now = self.clock.now();
            let changed = self.faults.remove_clock_skews(None, &nodes, now);
            let skews_target = |text: &str| {
                let skewed = grammar::parse(text).ok();
                matches!(skewed, Some(Operation::SkewClock { node: Target::Node(node), .. }) if nodes.contains(&node))
            };
            let is_active = self.reported_faults.active().iter().any(|fault| fault.text.split("; ").any(skews_target));
            let list: Vec<_> = nodes.iter().copied().collect();
            let done = format!("the clock of {} is back to normal speed", format_node_ids(&list));
            return self.remove_injected(id, changed, is_active, &Operation::Heal, done);
        }
        let done = format!("{text} is active");
        let spec = FaultSpec { text, clock_rate: Some(rate), nodes, ..FaultSpec::default() };
        self.inject(id, NewFault { spec, target, replaces_cuts: false, done })
    }

    /// Removes faults that this session injected. Fails if the fault is active but belongs to
    /// another console, because only an explicit `heal` may remove such a fault.
    fn remove_injected(
        &mut self,
        id: OperationId,
        changed: FaultUpdates,
        is_active: bool,
        heal: &Operation,
        done: String,
    ) -> StartResult {
        if is_active && changed.heal.is_empty() && changed.install.is_empty() {
            let reason = format!("another console injected that fault: use `{}` to remove it", grammar::print(heal));
            return Err(Refused::new(RefusalCode::Changed, reason));
        }
        Ok(self.apply(id, Vec::new(), changed, done))
    }

    /// Corrupts a file of a stopped node.
    pub(super) fn flip_byte(&mut self, node: NodeId, file: StoredFile) -> StartResult {
        self.members().check_member(Some(node))?;
        if self.launcher.is_alive(node) {
            let reason = format!("{node} is running and has its files open: crash it first");
            return Err(Refused::new(RefusalCode::AlreadyRunning, reason));
        }
        let Some(disks) = self.launcher.disk_control() else {
            return Err(Refused::new(RefusalCode::Invalid, "the location of its files is unknown"));
        };
        let flipped = mutant!("skip_byte_flip", disks.flip_byte(node, file), Ok("nothing was done".to_owned()));
        flipped.map(Progress::Done).map_err(|reason| Refused::new(RefusalCode::Invalid, reason))
    }

    /// Installs a fault on all nodes that it affects, or on none.
    fn inject(&mut self, id: OperationId, new: NewFault) -> StartResult {
        let NewFault { spec, target, replaces_cuts, done } = new;
        let FaultSpec { links, disk_delay, clock_rate, nodes: all, .. } = spec.clone();
        let breaks_quorum = {
            let view = self.publisher.latest();
            impact::leaves_no_majority(&view, &links)
        };
        let default_ttl = impact::default_ttl(breaks_quorum);
        // In a cluster that the console started, a fault lasts until it is healed.
        let (ttl, duration_suffix) = match self.fault_duration {
            _ if self.capabilities.owns_cluster => (None, String::new()),
            FaultDuration::Fixed(ttl) => (Some(ttl), format!(", for {} s", ttl.as_secs())),
            FaultDuration::Default => (Some(default_ttl), format!(", for {} s", default_ttl.as_secs())),
            FaultDuration::UntilExit => (Some(default_ttl), ", until this command exits".to_owned()),
        };
        let nodes: Vec<_> = spec.nodes.iter().copied().collect();
        let (connected, mut disconnected): (Vec<_>, Vec<_>) =
            nodes.iter().copied().partition(|node| self.nodes.live(*node).is_some() && !self.is_frozen(*node));
        if connected.is_empty() && !self.capabilities.owns_cluster {
            let reason = format!("no response from {}", format_node_ids(&nodes));
            return Err(Refused::new(RefusalCode::Unreachable, reason));
        }
        let preconditions = self.preconditions(target, &nodes);
        let now = self.clock.now();
        let number = self.faults.add(spec, ttl, now);
        let Some(fault) = self.faults.get(number) else { return Ok(Progress::Pending) };
        let request = ControlRequest::Fault(fault.request(now));
        let requests = connected.into_iter().map(|node| (node, request.clone(), preconditions.get(&node).copied()));
        let sent = self.send_all(requests.collect(), REQUEST_TIMEOUT);
        self.spawn_then(sent, move |hub, replies: Replies| {
            let is_local = hub.capabilities.owns_cluster;
            let (early, replies): (Replies, Replies) =
                replies.into_iter().partition(|answer| is_local && is_not_armed(answer));
            disconnected.extend(early.iter().map(|(node, _)| *node));
            let refused = refusals(&replies);
            if !refused.is_empty() {
                return hub.roll_back(id, number, &combine_errors(&refused), refused.len() < replies.len());
            }
            hub.record_installed(number, &replies);
            let mut done = done + &duration_suffix;
            if !disconnected.is_empty() {
                let when = if is_local {
                    "will get the fault once it runs"
                } else {
                    "did not respond and will get the fault on reconnecting"
                };
                done = format!("{done}; {} {when}", format_node_ids(&disconnected));
            }
            let now = hub.clock.now();
            let changed = match (disk_delay, clock_rate) {
                (Some(_), _) => hub.faults.remove_disk_delays(Some(number), &all, now),
                (_, Some(_)) => hub.faults.remove_clock_skews(Some(number), &all, now),
                (None, None) => hub.faults.remove_link_rules(Some(number), now, |from, to, existing| {
                    (replaces_cuts && existing == CUT)
                        || links.iter().any(|(link, rule)| {
                            *link == Links::One { from, to } && is_same_kind(existing, *rule) && existing != *rule
                        })
                }),
            };
            let duplicates = hub.faults.remove_duplicates(number);
            let changed = FaultUpdates { heal: [changed.heal, duplicates].concat(), ..changed };
            if let Progress::Done(done) = hub.apply(id, Vec::new(), changed, done) {
                hub.publish();
                hub.answer(id, Answer::Done(done));
            }
        });
        Ok(Progress::Pending)
    }

    /// Records that the nodes have accepted a fault.
    fn record_installed(&mut self, number: u64, replies: &Replies) {
        let now = self.clock.now();
        let epochs: Vec<_> = replies.iter().filter_map(|(node, _)| Some((*node, self.nodes.epoch(*node)?))).collect();
        if let Some(fault) = self.faults.get(number) {
            for (node, epoch) in epochs {
                fault.record_lease(node, epoch, true, now);
            }
            fault.is_installing = false;
        }
    }

    /// Removes a fault from all nodes after some of them refused it.
    fn roll_back(&mut self, id: OperationId, number: u64, refused: &Refused, others_accepted: bool) {
        let healed = self.heal_injected(&[number]);
        let others = if others_accepted { "; the fault was undone on the other nodes" } else { "" };
        let refused = Refused::new(refused.code, message![&refused.message, "{others}"]);
        self.spawn_then(healed, move |hub, _| {
            hub.publish_healed();
            hub.answer(id, refused.into());
        });
    }

    /// Heals and forgets the given faults of this session.
    pub(super) fn heal_injected(&mut self, numbers: &[u64]) -> impl Future<Output = Replies> + Send + use<> {
        let requests = self.faults.remove(numbers);
        self.send_all(self.heal_crashed(requests), REQUEST_TIMEOUT)
    }

    /// Sends those `requests` that are addressed to crashed or frozen local nodes without waiting,
    /// and returns the rest. A crashed in-process node must be healed too, because its links and
    /// disk keep their faults.
    fn heal_crashed(&self, mut requests: Vec<AddressedRequest>) -> Vec<AddressedRequest> {
        let is_own = !self.launcher.nodes().is_empty();
        let is_absent = |node: NodeId| !self.launcher.is_alive(node) || self.is_frozen(node) || self.is_outsider(node);
        for (node, request, _) in requests.extract_if(.., |(node, ..)| is_own && is_absent(*node)) {
            if let Some(node) = self.nodes.get(node) {
                tokio::spawn(node.handle.send_with_timeout(request, None, REQUEST_TIMEOUT));
            }
        }
        requests
    }

    pub(super) fn heal(&mut self, id: OperationId) {
        self.faults.clear();
        let requests = self.members().ids().iter().map(|node| (*node, ControlRequest::HealAll, None)).collect();
        let sent = self.send_all(self.heal_crashed(requests), REQUEST_TIMEOUT);
        self.spawn_then(sent, move |hub, replies: Replies| {
            let refused = refusals(&replies);
            let answer = match refused.len() {
                0 => Answer::Done("all faults are healed".into()),
                some if some < replies.len() => Answer::Done(format!(
                    "all faults are healed except on {}; the remaining faults will expire",
                    combine_errors(&refused)
                )),
                _ => combine_errors(&refused).into(),
            };
            hub.publish_healed();
            hub.answer(id, answer);
        });
    }

    pub(super) fn heal_links(&mut self, id: OperationId, links: Links) -> StartResult {
        let members = self.members();
        members.check_links(links)?;
        let requests = members.ids().iter().map(|node| (*node, ControlRequest::HealLinks(links), None)).collect();
        let now = self.clock.now();
        let changed = self.faults.remove_link_rules(None, now, |from, to, _| links.covers(from, to));
        Ok(self.apply(id, requests, changed, format!("{links} is healed")))
    }

    /// Sends the requests in `first`. Then heals the faults in `changed`, and installs their new
    /// versions. When all nodes have confirmed, answers the operation with the message `done`.
    fn apply(
        &mut self,
        id: OperationId,
        first: Vec<AddressedRequest>,
        changed: FaultUpdates,
        done: String,
    ) -> Progress {
        let is_connected = |node: NodeId| self.nodes.live(node).is_some() && !self.is_frozen(node);
        let heal = changed.heal.into_iter().map(|(node, fault)| (node, ControlRequest::HealFault { fault }, None));
        let mut heal = self.heal_crashed(first.into_iter().chain(heal).collect());
        heal.retain(|(node, ..)| is_connected(*node));
        let install = changed.install.into_iter().filter(|(node, _)| is_connected(*node));
        let install: Vec<AddressedRequest> =
            install.map(|(node, fault)| (node, ControlRequest::Fault(fault), None)).collect();
        if heal.is_empty() && install.is_empty() {
            return Progress::Done(done);
        }
        let healed = self.send_all(heal, REQUEST_TIMEOUT);
        self.spawn_then(healed, move |hub, healed: Replies| {
            // Install the changed faults only after the heal requests are done, which could
            // otherwise remove them again.
            let sent = hub.send_all(install, REQUEST_TIMEOUT);
            hub.spawn_then(sent, move |hub, replies: Replies| {
                let refused = [refusals(&healed), refusals(&replies)].concat();
                hub.publish_healed();
                hub.answer(id, if refused.is_empty() { Answer::Done(done) } else { combine_errors(&refused).into() });
            });
        });
        Progress::Pending
    }
}

/// Returns a noun that describes the effect of a link rule.
const fn effect_name(rule: LinkRule) -> &'static str {
    match rule {
        LinkRule::Cut { .. } => "cut",
        LinkRule::Delay { .. } => "delay",
        LinkRule::Loss { .. } => "loss",
        LinkRule::Duplicate { .. } => "duplication",
        LinkRule::Reorder { .. } => "reordering",
        LinkRule::Corrupt { .. } => "corruption",
        LinkRule::Bandwidth { .. } => "limit",
    }
}
