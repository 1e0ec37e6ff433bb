//! Injects and heals faults on links, disks and clocks.
//!
//! A fault is installed on all connected nodes that it affects, or on none. A healed fault never
//! blocks a later operation, even if stale reports still list it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::faults::{Changed, FaultSpec, each, is_same_sort, single_links, touched};
use super::operations::{Begun, Progress};
use super::requests::{Answers, Ask, refusals, together};
use super::targets::Sides;
use super::{ANSWER_WITHIN, FaultsLast, Hub};
use crate::model::exchange::NodeReply;
use crate::model::request::ControlRequest;
use crate::model::{
    ActiveFault, Answer, ClockRate, LinkRule, LinkState, Links, Operation, OperationId, RefusalCode, Refused,
    STALLED_US, StoredFile, Target, grammar, impact,
};
use crate::raft::{NodeId, format_node_ids};
use crate::session::member::{Answered, MemberState};
use crate::transport::faults::Rules;
use crate::util::mutants::mutant;
use crate::util::units::exact_duration;

/// The default duration of a fault.
const FAULT_TTL: Duration = Duration::from_mins(1);
/// The default duration of a fault that leaves the cluster without a quorum.
const QUORUM_FAULT_TTL: Duration = Duration::from_secs(30);

/// The link rule that drops all messages.
const CUT: LinkRule = LinkRule::Cut { kind: None };

/// A fault that is about to be injected.
struct NewFault {
    spec: FaultSpec,
    /// The nodes as the user specified them.
    target: Target,
    /// Whether the fault replaces all existing link cuts.
    ends_cuts: bool,
    done: String,
}

/// Returns whether a node refused a fault because it has not received `Arm` yet. A local node that
/// has just started will shortly receive both.
const fn is_early((_, answer): &(NodeId, Answered)) -> bool {
    matches!(answer, Ok(NodeReply::Refused { code: RefusalCode::NotArmed, .. }))
}

impl Hub {
    /// Renews the session's faults, and installs them on nodes that lack them.
    pub(super) fn keep_faults(&mut self) {
        if self.own.is_empty() {
            return;
        }
        let now = self.clock.now();
        let mut live = BTreeMap::new();
        let mut states = BTreeMap::new();
        for node in self.nodes.ids() {
            if let Some(epoch) = self.nodes.greeted(node) {
                live.insert(node, epoch);
                let state = self.nodes.live(node).and_then(|node| node.sighting.state.clone());
                states.extend(state.map(|state| (node, state)));
            }
        }
        self.own.forget_healed(self.spec.session, &states, now);
        for (node, fault) in self.own.due(&live, now) {
            let number = fault.number;
            let Some(epoch) = live.get(&node).copied() else { continue };
            let asked = self.ask_nodes(vec![(node, ControlRequest::Fault(fault), None)], ANSWER_WITHIN);
            self.later(asked, move |hub, answers| {
                let taken = refusals(&answers).is_empty();
                let now = hub.clock.now();
                if let Some(fault) = hub.own.get(number) {
                    fault.place(node, epoch, taken, now);
                }
            });
        }
    }

    /// Returns the link rules that the nodes report.
    ///
    /// In a cluster that the console started, only this session adds rules. Rules that the session
    /// has healed are therefore filtered out of stale reports.
    pub(super) fn links(&self, states: &[Arc<MemberState>]) -> Vec<LinkState> {
        let healed_at = self.own.healed_at().filter(|_| self.capabilities.is_own);
        let mut links = Vec::new();
        for state in states {
            let is_current = healed_at.is_none_or(|at| self.nodes.is_current(state.id, at));
            for link in &state.links {
                if (is_current || self.own.want(link)) && !links.contains(link) {
                    links.push(*link);
                }
            }
        }
        links
    }

    /// Publishes a new view after the nodes have confirmed that a fault is healed.
    fn publish_healed(&mut self) {
        self.own.record_heal(self.clock.now());
        self.publish();
    }

    pub(super) fn isolate(&mut self, id: OperationId, target: Target) -> Begun {
        let nodes = self.members().targets(target)?;
        let links: Vec<_> = nodes.iter().map(|node| (Links::Of(*node), CUT)).collect();
        let text = each(&nodes, Operation::Isolate);
        let done = format!("{} is cut off from all other nodes", format_node_ids(&nodes));
        self.put_links(id, &links, text, target, false, done)
    }

    pub(super) fn partition(&mut self, id: OperationId, groups: &[Vec<NodeId>]) -> Begun {
        let members = self.members();
        let Sides { groups: sides, summary } = members.sides(groups)?;
        let mut rules = Rules::new(members.ids().iter().copied(), 0);
        rules.partition(&sides);
        let text = grammar::print(&Operation::Partition(groups.to_vec()));
        self.put_links(id, &rules.list().collect::<Vec<_>>(), text, Target::All, true, summary)
    }

    pub(super) fn set_link(&mut self, id: OperationId, links: Links, rule: LinkRule) -> Begun {
        self.members().known_links(links)?;
        if rule.is_noop() {
            let now = self.clock.now();
            let changed =
                self.own.thin_links(None, now, |from, to, had| links.covers(from, to) && is_same_sort(had, rule));
            let there = {
                let view = self.publisher.latest();
                let ids: Vec<_> = view.nodes.iter().map(|node| node.id).collect();
                let is_there = |from, to| view.rules_on(from, to).any(|had| is_same_sort(had, rule));
                ids.iter().any(|from| ids.iter().any(|to| links.covers(*from, *to) && is_there(*from, *to)))
            };
            let done = format!("removed the {} on {links}", what_it_does(rule));
            return self.end_own(id, changed, there, &Operation::HealLinks(links), done);
        }
        let text = grammar::print(&Operation::Link { links, rule });
        let done = format!("{text} is active");
        self.put_links(id, &[(links, rule)], text, Target::All, false, done)
    }

    fn put_links(
        &mut self,
        id: OperationId,
        links: &[(Links, LinkRule)],
        text: String,
        target: Target,
        ends_cuts: bool,
        done: String,
    ) -> Begun {
        let links = single_links(self.members().ids(), links);
        let nodes = touched(&links);
        let spec = FaultSpec { text, links, nodes, ..FaultSpec::default() };
        self.put(id, NewFault { spec, target, ends_cuts, done })
    }

    pub(super) fn slow_disk(&mut self, id: OperationId, target: Target, delay_us: u64) -> Begun {
        let nodes = self.members().targets(target)?;
        let done = match delay_us {
            STALLED_US => format!("the disk of {} is stalled", format_node_ids(&nodes)),
            0 => format!("disk writes on {} are back to normal speed", format_node_ids(&nodes)),
            _ => format!("each disk write on {} takes {} longer", format_node_ids(&nodes), exact_duration(delay_us)),
        };
        let text = match target {
            Target::All => grammar::print(&Operation::SlowDisk { node: target, delay_us }),
            Target::Node(_) | Target::Leader => each(&nodes, |node| Operation::SlowDisk { node, delay_us }),
        };
        let nodes: BTreeSet<_> = nodes.into_iter().collect();
        if delay_us == 0 {
            let now = self.clock.now();
            let changed = self.own.thin_disks(None, &nodes, now);
            let slows =
                |fault: &ActiveFault| fault.disk_delay_us.is_some() && fault.nodes.iter().any(|it| nodes.contains(it));
            let there = self.reported_faults.active().iter().any(slows);
            return self.end_own(id, changed, there, &Operation::Heal, done);
        }
        let spec = FaultSpec { text, disk_delay_us: Some(delay_us), nodes, ..FaultSpec::default() };
        self.put(id, NewFault { spec, target, ends_cuts: false, done })
    }

    pub(super) fn fill_disk(&mut self, id: OperationId, target: Target) -> Begun {
        let nodes = self.members().targets(target)?;
        if let Some(disks) = self.launcher.disk_control() {
            disks.expect_halt(&nodes);
        }
        let done = format!("no space is left on the disk of {}: the next write fails", format_node_ids(&nodes));
        let text = each(&nodes, Operation::FillDisk);
        let spec = FaultSpec { text, disk_full: true, nodes: nodes.into_iter().collect(), ..FaultSpec::default() };
        self.put(id, NewFault { spec, target, ends_cuts: false, done })
    }

    pub(super) fn fail_disk(&mut self, id: OperationId, target: Target) -> Begun {
        let nodes = self.members().targets(target)?;
        if let Some(disks) = self.launcher.disk_control() {
            disks.expect_halt(&nodes);
        }
        let done = format!("the next disk write on {} will fail", format_node_ids(&nodes));
        let preconditions = self.preconditions(target, &nodes);
        let asks = nodes.iter().map(|node| (*node, ControlRequest::FailDisk, preconditions.get(node).copied()));
        self.ask_and_answer(id, asks.collect(), done);
        Ok(Progress::Later)
    }

    pub(super) fn skew_clock(&mut self, id: OperationId, target: Target, rate: ClockRate) -> Begun {
        let nodes = self.members().targets(target)?;
        let text = each(&nodes, |node| Operation::SkewClock { node, rate });
        let nodes: BTreeSet<_> = nodes.into_iter().collect();
        if rate == ClockRate::NORMAL {
            let now = self.clock.now();
            let changed = self.own.thin_clocks(None, &nodes, now);
            let is_one = |text: &str| {
                let skewed = grammar::parse(text).ok();
                matches!(skewed, Some(Operation::SkewClock { node: Target::Node(node), .. }) if nodes.contains(&node))
            };
            let there = self.reported_faults.active().iter().any(|fault| fault.text.split("; ").any(is_one));
            let list: Vec<_> = nodes.iter().copied().collect();
            let done = format!("the clock of {} is back to normal speed", format_node_ids(&list));
            return self.end_own(id, changed, there, &Operation::Heal, done);
        }
        let done = format!("{text} is active");
        let spec = FaultSpec { text, clock_rate: Some(rate), nodes, ..FaultSpec::default() };
        self.put(id, NewFault { spec, target, ends_cuts: false, done })
    }

    /// Removes faults that this session injected. Fails if the fault is active but belongs to
    /// another console, because only an explicit `heal` may remove such a fault.
    fn end_own(&mut self, id: OperationId, changed: Changed, there: bool, heal: &Operation, done: String) -> Begun {
        if there && changed.heal.is_empty() && changed.put.is_empty() {
            let why = format!("another console injected that fault: use `{}` to remove it", grammar::print(heal));
            return Err(Refused::new(RefusalCode::Changed, why));
        }
        Ok(self.apply(id, Vec::new(), changed, done))
    }

    /// Corrupts a file of a stopped node.
    pub(super) fn flip_byte(&mut self, node: NodeId, file: StoredFile) -> Begun {
        self.members().known(Some(node))?;
        if self.launcher.is_alive(node) {
            let why = format!("{node} is running and has its files open: crash it first");
            return Err(Refused::new(RefusalCode::AlreadyRunning, why));
        }
        let Some(disks) = self.launcher.disk_control() else {
            return Err(Refused::new(RefusalCode::Invalid, "the location of its files is unknown"));
        };
        let flipped = mutant!("skip_byte_flip", disks.flip_byte(node, file), Ok("nothing was done".to_owned()));
        flipped.map(Progress::Done).map_err(|why| Refused::new(RefusalCode::Invalid, why))
    }

    /// Installs a fault on all nodes that it affects, or on none.
    fn put(&mut self, id: OperationId, new: NewFault) -> Begun {
        let NewFault { spec, target, ends_cuts, done } = new;
        let FaultSpec { links, disk_delay_us, clock_rate, nodes: all, .. } = spec.clone();
        let takes_quorum = {
            let view = self.publisher.latest();
            impact::leaves_no_majority(&view.members, &view.links, &links)
        };
        let usual = if takes_quorum { QUORUM_FAULT_TTL } else { FAULT_TTL };
        // In a cluster that the console started, a fault lasts until it is healed.
        let (ttl, for_how_long) = match self.spec.faults_last {
            _ if self.capabilities.is_own => (None, String::new()),
            FaultsLast::For(ttl) => (Some(ttl), format!(", for {} s", ttl.as_secs())),
            FaultsLast::Usual => (Some(usual), format!(", for {} s", usual.as_secs())),
            FaultsLast::WithCommand => (Some(usual), ", until this command exits".to_owned()),
        };
        let nodes: Vec<_> = spec.nodes.iter().copied().collect();
        let (there, mut away): (Vec<_>, Vec<_>) =
            nodes.iter().copied().partition(|node| self.nodes.live(*node).is_some());
        if there.is_empty() && !self.capabilities.is_own {
            let why = format!("no response from {}", format_node_ids(&nodes));
            return Err(Refused::new(RefusalCode::Unreachable, why));
        }
        let preconditions = self.preconditions(target, &nodes);
        let now = self.clock.now();
        let number = self.own.add(spec, ttl, now);
        let Some(fault) = self.own.get(number) else { return Ok(Progress::Later) };
        let request = ControlRequest::Fault(fault.request(now));
        let asks = there.into_iter().map(|node| (node, request.clone(), preconditions.get(&node).copied()));
        let asked = self.ask_nodes(asks.collect(), ANSWER_WITHIN);
        self.later(asked, move |hub, answers: Answers| {
            let own = hub.capabilities.is_own;
            let (early, answers): (Answers, Answers) = answers.into_iter().partition(|answer| own && is_early(answer));
            away.extend(early.iter().map(|(node, _)| *node));
            let refused = refusals(&answers);
            if !refused.is_empty() {
                return hub.take_back(id, number, &together(&refused), refused.len() < answers.len());
            }
            hub.placed(number, &answers);
            let mut done = done + &for_how_long;
            if !away.is_empty() {
                let when = if own {
                    "will get the fault on restart"
                } else {
                    "did not respond and will get the fault on reconnecting"
                };
                done = format!("{done}; {} {when}", format_node_ids(&away));
            }
            let now = hub.clock.now();
            let changed = match (disk_delay_us, clock_rate) {
                (Some(_), _) => hub.own.thin_disks(Some(number), &all, now),
                (_, Some(_)) => hub.own.thin_clocks(Some(number), &all, now),
                (None, None) => hub.own.thin_links(Some(number), now, |from, to, had| {
                    ends_cuts && had == CUT
                        || links.iter().any(|(link, rule)| {
                            *link == Links::One { from, to } && is_same_sort(had, *rule) && had != *rule
                        })
                }),
            };
            let twins = hub.own.drop_twins(number);
            let changed = Changed { heal: [changed.heal, twins].concat(), ..changed };
            if let Progress::Done(done) = hub.apply(id, Vec::new(), changed, done) {
                hub.publish();
                hub.answer(id, Answer::Done(done));
            }
        });
        Ok(Progress::Later)
    }

    /// Records that the nodes have accepted a fault.
    fn placed(&mut self, number: u64, answers: &Answers) {
        let now = self.clock.now();
        let epochs: Vec<_> = answers.iter().filter_map(|(node, _)| Some((*node, self.nodes.greeted(*node)?))).collect();
        if let Some(fault) = self.own.get(number) {
            for (node, epoch) in epochs {
                fault.place(node, epoch, true, now);
            }
            fault.settling = false;
        }
    }

    /// Removes a fault from all nodes after some of them refused it.
    fn take_back(&mut self, id: OperationId, number: u64, refused: &Refused, others_took_it: bool) {
        let healed = self.heal_own(&[number]);
        let others = if others_took_it { "; the fault was undone on the other nodes" } else { "" };
        let refused = Refused::new(refused.code, format!("{}{others}", refused.why));
        self.later(healed, move |hub, _| {
            hub.publish_healed();
            hub.answer(id, refused.into());
        });
    }

    /// Heals and forgets the given faults of this session.
    pub(super) fn heal_own(&mut self, numbers: &[u64]) -> impl Future<Output = Answers> + Send + use<> {
        let asks = self.own.remove(numbers);
        self.ask_nodes(self.heal_crashed(asks), ANSWER_WITHIN)
    }

    /// Sends the heal requests that target crashed local nodes, and returns the remaining requests.
    /// The links and disk of an in-process node keep their faults across a crash.
    fn heal_crashed(&self, mut asks: Vec<Ask>) -> Vec<Ask> {
        let is_own = !self.launcher.nodes().is_empty();
        for (node, request, _) in asks.extract_if(.., |(node, ..)| is_own && !self.launcher.is_alive(*node)) {
            drop(self.nodes.get(node).map(|node| node.handle.ask(request, None, ANSWER_WITHIN)));
        }
        asks
    }

    pub(super) fn heal(&mut self, id: OperationId) {
        self.own.clear();
        let asks = self.members().ids().iter().map(|node| (*node, ControlRequest::HealAll, None)).collect();
        let asked = self.ask_nodes(self.heal_crashed(asks), ANSWER_WITHIN);
        self.later(asked, move |hub, answers: Answers| {
            let refused = refusals(&answers);
            let answer = match refused.len() {
                0 => Answer::Done("all faults are healed".into()),
                some if some < answers.len() => Answer::Done(format!(
                    "all faults are healed except on {}; the remaining faults will expire",
                    together(&refused)
                )),
                _ => together(&refused).into(),
            };
            hub.publish_healed();
            hub.answer(id, answer);
        });
    }

    pub(super) fn heal_links(&mut self, id: OperationId, links: Links) -> Begun {
        let members = self.members();
        members.known_links(links)?;
        let asks = members.ids().iter().map(|node| (*node, ControlRequest::HealLinks(links), None)).collect();
        let now = self.clock.now();
        let changed = self.own.thin_links(None, now, |from, to, _| links.covers(from, to));
        Ok(self.apply(id, asks, changed, format!("{links} is healed")))
    }

    /// Sends the requests in `first`, then heals and reinstalls the modified faults. Answers the
    /// operation with `done` when all nodes have confirmed.
    fn apply(&mut self, id: OperationId, first: Vec<Ask>, changed: Changed, done: String) -> Progress {
        let is_there = |node: NodeId| self.nodes.live(node).is_some();
        let heal = changed.heal.into_iter().map(|(node, fault)| (node, ControlRequest::HealFault { fault }, None));
        let mut heal = self.heal_crashed(first.into_iter().chain(heal).collect());
        heal.retain(|(node, ..)| is_there(*node));
        let put = changed.put.into_iter().filter(|(node, _)| is_there(*node));
        let put: Vec<Ask> = put.map(|(node, fault)| (node, ControlRequest::Fault(fault), None)).collect();
        if heal.is_empty() && put.is_empty() {
            return Progress::Done(done);
        }
        let healed = self.ask_nodes(heal, ANSWER_WITHIN);
        self.later(healed, move |hub, healed: Answers| {
            // Reinstall faults only after healing, so that the heal requests cannot remove them.
            let asked = hub.ask_nodes(put, ANSWER_WITHIN);
            hub.later(asked, move |hub, answers: Answers| {
                let refused = [refusals(&healed), refusals(&answers)].concat();
                hub.publish_healed();
                hub.answer(id, if refused.is_empty() { Answer::Done(done) } else { together(&refused).into() });
            });
        });
        Progress::Later
    }
}

/// Returns a noun that describes the effect of a link rule.
const fn what_it_does(rule: LinkRule) -> &'static str {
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
