//! The observed state of a whole cluster. It reflects node reports, never requested changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Feature;
use super::alarm::{Alarm, AlarmKind};
use super::coverage::Coverage;
use super::engine_info::EngineInfo;
use super::forecast::ForecastLog;
use super::grammar::is_separator;
use super::history::ClusterHistory;
use super::limits::Limits;
use super::metrics::Latency;
use super::native_report::RunState;
use super::node_view::{ConnectFailure, NodeView};
use super::operation::{self, LinkRule, Links, Pace};
use super::origin::{Origin, Replacement};
use super::safety::SafetyView;
use crate::raft::{Configuration, NodeId, Term};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime, UnixTime, micros, optional_micros};

/// An active injected fault. Its link rules are in [`ClusterView::links`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActiveFault {
    /// The fault's sequence number.
    pub number: u64,
    /// The command that injected the fault.
    pub text: String,
    #[serde(skip)]
    pub kind: super::InjectedKind,
    /// The nodes that the fault affects.
    pub nodes: Vec<NodeId>,
    /// The delay added to each disk write, in cluster time. `operation::STALLED` blocks all
    /// writes.
    #[serde(rename = "disk_delay_us")]
    pub disk_delay: Option<ClusterDuration>,
    /// Whether the fault simulates a full disk.
    pub disk_full: bool,
    /// The cluster time at which the fault began.
    #[serde(rename = "since_us")]
    pub since: ClusterTime,
    /// The real time until the fault expires, or `None` if it lasts until healed.
    #[serde(rename = "left_us", default, with = "optional_micros")]
    pub remaining: Option<Duration>,
    /// The user who injected the fault, on a shared cluster.
    #[serde(rename = "by")]
    pub injected_by: Option<String>,
    /// Whether this session injected the fault. If so, the fault ends when the session does.
    #[serde(rename = "own")]
    pub is_ours: bool,
}

/// Where the nodes of a session's cluster run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hosting {
    /// The nodes run in this process, with an in-memory network and a controllable clock.
    #[default]
    InProcess,
    /// The nodes run as child processes and communicate over TCP.
    Processes,
    /// The nodes run independently and outlive the session.
    Attached,
}

impl Hosting {
    /// Returns the name used in text and JSON output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::InProcess => "in-process",
            Self::Processes => "processes",
            Self::Attached => "attached",
        }
    }
}

/// The session's current permissions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionMode {
    /// The session started the cluster and may perform any supported operation.
    #[serde(rename = "Own")]
    Owner,
    /// The session is read-only. The `arm` operation allows changes for a limited time.
    #[default]
    Observe,
    /// The session may change the cluster for a limited time.
    Armed {
        /// The granted access level.
        access: operation::Access,
        /// The real time until the session becomes read-only again.
        #[serde(rename = "left_us", with = "micros")]
        remaining: Duration,
        /// The operator's reason for unlocking changes.
        reason: String,
    },
}

impl SessionMode {
    /// Returns the name used in text and JSON output.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Owner => "own",
            Self::Observe => "observe",
            Self::Armed { access: operation::Access::Viewer | operation::Access::Operator, .. } => "operate",
            Self::Armed { access: operation::Access::Chaos, .. } => "drill",
        }
    }

    /// Whether the session may currently perform operations that require the `needed` access level.
    pub(crate) fn allows(&self, needed: operation::Access) -> bool {
        match self {
            Self::Owner => true,
            Self::Observe => needed == operation::Access::Viewer,
            Self::Armed { access, .. } => needed <= *access,
        }
    }
}

/// An active fault rule and the links to which it applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkState {
    pub links: Links,
    pub rule: LinkRule,
}

/// The state of the built-in load generator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadView {
    /// The target number of commands per second of cluster time.
    pub per_second: u32,
    /// The cluster time until the load stops.
    #[serde(rename = "left_us")]
    pub remaining: Option<ClusterDuration>,
}

/// Client request statistics since the session began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClientsView {
    /// Commands that were applied.
    pub applied: u64,
    /// Commands that certainly had no effect.
    pub not_applied: u64,
    /// Commands whose outcome is unknown.
    pub unknown: u64,
    /// Reads that were answered.
    pub reads: u64,
    /// Requests that are still pending.
    pub waiting: u64,
    /// The recent number of writes applied per second of cluster time.
    pub applied_per_second: f32,
    /// The request latency, in cluster time.
    pub latency: Latency,
}

/// The whole cluster at one moment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterView {
    /// A counter that increases with each published view.
    pub version: u64,
    /// Name shown in the header.
    pub name: String,
    /// The Raft implementation that the members run.
    pub engine: Arc<EngineInfo>,
    #[serde(rename = "now_us")]
    pub now: ClusterTime,
    #[serde(rename = "real_us")]
    pub real_now: RealTime,
    /// The local Unix time, or zero if unknown.
    #[serde(rename = "unix_us")]
    pub unix_time: UnixTime,
    /// How fast cluster time runs.
    pub pace: Pace,
    /// Whether the cluster's clock is stopped.
    pub stopped: bool,
    /// The rules of elections, if this console has chosen them.
    #[serde(skip)]
    pub rules: Option<operation::ElectionRules>,
    /// The seed of this run.
    pub seed: u64,
    /// The name of the simulation branch, or empty if the cluster is not simulated.
    #[serde(skip)]
    pub branch: String,
    /// All members, sorted by ID.
    pub nodes: Vec<NodeView>,
    /// The newest known membership configuration.
    pub members: Configuration,
    /// The active injected faults, oldest first.
    pub faults: Vec<ActiveFault>,
    /// The active fault rules on network links.
    pub links: Vec<LinkState>,
    /// The state of the load generator, if it is running.
    pub load: Option<LoadView>,
    /// Outcomes and latencies of this session's clients.
    pub clients: ClientsView,
    /// The data directory for display, with a remark if it is temporary.
    pub data_dir: String,
    /// The number of events and other details dropped because the session fell behind.
    pub dropped_details: u64,
    /// The problems that nodes currently report.
    pub alarms: Vec<Alarm>,
    /// The results of the session's Raft safety checks.
    pub safety: SafetyView,
    /// The state of the session that produced this view.
    pub session: SessionView,
    /// The history that the session has recorded so far.
    #[serde(skip)]
    pub history: Arc<ClusterHistory>,
    /// The session's forecasts and their results.
    #[serde(skip)]
    pub forecast_log: Arc<ForecastLog>,
    /// The thresholds that the user has given.
    #[serde(skip)]
    pub limits: Limits,
    /// The members about which a finding awaits its second look, each with the
    /// [`Self::watched`] of the first. `None` stands for the cluster as a whole.
    #[serde(skip)]
    pub doubts: BTreeMap<Option<NodeId>, ClusterTime>,
    /// What the table of signals has covered, or `None` if the session has no such table.
    #[serde(skip)]
    pub coverage: Option<Arc<Coverage>>,
    /// What identifies the cluster's data, once a member has said.
    #[serde(skip)]
    pub origin: Option<Origin>,
    /// Why a recent `check` found other data than the one before it.
    #[serde(skip)]
    pub replacement: Option<Replacement>,
}

/// A session's hosting mode and permissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionView {
    /// Where the nodes run.
    pub hosting: Hosting,
    /// The session's current permissions.
    pub mode: SessionMode,
    /// The highest access level that the session can unlock with `arm`.
    #[serde(rename = "may")]
    pub max_access: operation::Access,
    /// The cluster was created with fault injection allowed; each node can still refuse it.
    pub chaos_allowed: bool,
    /// Whether at least one node accepts injected faults. To inject one, the session must first
    /// unlock `Access::Chaos` with `arm`.
    pub chaos: bool,
    /// Whether events show only the key of each command and hide its value.
    pub values_masked: bool,
    /// The console's traffic with all nodes, or `None` if it uses no network.
    pub console_bytes_per_second: Option<u64>,
    #[serde(skip)]
    pub lockout: Option<super::Lockout>,
}

impl SessionView {
    /// Returns an error message if `arm` cannot unlock `access` for this session.
    pub(crate) fn arm_error(&self, access: operation::Access) -> Option<String> {
        if access == operation::Access::Chaos && !self.chaos {
            return Some(
                "fault injection is off: it requires --chaos at bootstrap and nodes with --enable-chaos".into(),
            );
        }
        let granted = self.max_access;
        (access > granted).then(|| format!("this console has only {granted} access: attach with a token for {access}"))
    }
}

impl Default for SessionView {
    fn default() -> Self {
        Self {
            hosting: Hosting::default(),
            mode: SessionMode::default(),
            max_access: operation::Access::Viewer,
            chaos_allowed: false,
            chaos: false,
            values_masked: false,
            console_bytes_per_second: None,
            lockout: None,
        }
    }
}

/// The default view has no nodes and an unknown membership.
impl Default for ClusterView {
    fn default() -> Self {
        Self {
            version: 0,
            name: String::new(),
            engine: Arc::new(EngineInfo::native()),
            now: ClusterTime::ZERO,
            real_now: RealTime::ZERO,
            unix_time: UnixTime::ZERO,
            pace: Pace::REAL,
            stopped: false,
            seed: 0,
            branch: String::new(),
            nodes: Vec::new(),
            members: Configuration::unknown(),
            faults: Vec::new(),
            links: Vec::new(),
            load: None,
            clients: ClientsView::default(),
            data_dir: String::new(),
            dropped_details: 0,
            alarms: Vec::new(),
            safety: SafetyView::default(),
            session: SessionView::default(),
            history: Arc::default(),
            forecast_log: Arc::default(),
            limits: Limits::default(),
            doubts: BTreeMap::new(),
            rules: None,
            coverage: None,
            origin: None,
            replacement: None,
        }
    }
}

impl ClusterView {
    /// Whether no fault or client is at work, and every node has applied as much as the leader.
    pub(crate) fn is_still(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        self.faults.is_empty()
            && self.load.is_none()
            && self.clients.waiting == 0
            && self.nodes.iter().all(|node| node.is_running() && node.applied == leader.applied && !node.is_stale())
    }

    /// Converts a cluster time to the local Unix time.
    pub(crate) fn unix_time_at(&self, at: ClusterTime) -> Option<UnixTime> {
        // The cluster's clock may have stopped or changed speed since `at`. Extrapolate from the
        // last sample before that time.
        let samples = &self.history.samples;
        let after = samples.partition_point(|sample| sample.at <= at);
        let known = after.checked_sub(1).and_then(|position| samples.get(position)).filter(|_| after < samples.len());
        let (then, unix_time) = known.map_or((self.now, self.unix_time), |sample| (sample.at, sample.unix_time));
        if unix_time == UnixTime::ZERO {
            return None;
        }
        let distance = self.pace.to_real(at.abs_diff(then));
        if at < then { unix_time.checked_sub(distance) } else { Some(unix_time + distance) }
    }

    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&NodeView> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Running nodes that claim to be leader, newest term first. More than one is possible for
    /// a while: the older ones are stale and cannot commit.
    pub(crate) fn self_declared_leaders(&self) -> Vec<&NodeView> {
        let mut leaders: Vec<_> = self.nodes.iter().filter(|node| node.is_leader()).collect();
        leaders.sort_by_key(|node| std::cmp::Reverse(node.term));
        leaders
    }

    /// Returns the running leader with the highest term.
    #[must_use]
    pub fn leader(&self) -> Option<&NodeView> {
        self.self_declared_leaders().first().copied()
    }

    /// Whether the nodes run for a demonstration, in which every fault is the user's own.
    pub(crate) fn is_demo(&self) -> bool {
        self.rules.is_some_and(|rules| rules == operation::ElectionRules::Paper || self.pace.is_slow())
    }

    /// The leader and its term, as its followers report them, when the console cannot reach the
    /// leader itself.
    pub(crate) fn unreachable_leader(&self) -> Option<(NodeId, Option<Term>)> {
        let followed = |node: &NodeView| {
            let leader = self.node(node.leader?)?;
            let is_unreachable = match leader.run_state {
                RunState::Unreachable { .. } => true,
                RunState::Connecting | RunState::Starting => leader.label.is_some() && leader.role.is_none(),
                _ => false,
            };
            (is_unreachable && node.is_running() && !node.is_stale()).then_some((leader.id, node.term))
        };
        self.nodes.iter().filter_map(followed).max_by_key(|(_, term)| *term).filter(|_| self.leader().is_none())
    }

    /// The leader and its term, from its own report or else from its followers.
    pub(crate) fn known_leader(&self) -> Option<(NodeId, Option<Term>)> {
        self.leader().map(|leader| (leader.id, leader.term)).or_else(|| self.unreachable_leader())
    }

    /// Returns the time since the session began to watch, by the clock that the members run on.
    #[must_use]
    pub fn watched(&self) -> ClusterTime {
        if self.session.hosting != Hosting::Attached {
            return self.now;
        }
        ClusterTime::ZERO + Pace::REAL.to_cluster(self.real_now.since_start())
    }

    /// Returns a node that turns this console away, and so may be doing anything.
    pub(crate) fn refusing_node(&self) -> Option<NodeId> {
        self.nodes.iter().find(|node| node.failure().is_some_and(ConnectFailure::is_rejection)).map(|node| node.id)
    }

    /// Whether it is known which members vote.
    pub(crate) fn knows_voters(&self) -> bool {
        !self.members.voters().is_empty()
    }

    /// Whether members answer, but none has given the list of all members.
    pub(crate) fn may_have_unknown_members(&self) -> bool {
        self.lacks(Feature::Membership) && !self.knows_voters()
    }

    /// Whether `node` was started for a membership change that has not added it.
    pub(crate) fn is_outsider(&self, node: NodeId) -> bool {
        self.session.hosting != Hosting::Attached
            && self.has(Feature::Control)
            && self.knows_voters()
            && !self.members.is_member(node)
    }

    /// Returns the member with this name, or with this ID from its engine.
    pub(crate) fn member_named(&self, word: &str) -> Option<NodeId> {
        let labels = || self.nodes.iter().filter_map(|node| Some((node.id, node.label.as_ref()?)));
        if let Some((member, _)) = labels().find(|(_, label)| label.name == word || label.native_id == word) {
            return Some(member);
        }

        // Nomad appends the region to the name of a host. The end of an address is no region.
        let lacks_region = |name: &str| {
            name.rsplit_once('.').is_some_and(|(host, region)| host == word && region.starts_with(char::is_alphabetic))
        };
        let mut matches = labels().filter(|(_, label)| lacks_region(&label.name));
        let (member, _) = matches.next()?;
        if matches.next().is_none() { Some(member) } else { None }
    }

    /// Rewrites a command line so that the parser sees numeric node IDs. The user may identify a
    /// member by its name, or by the ID that its engine gave it.
    pub(crate) fn with_node_numbers(&self, line: &str) -> String {
        let mut out = String::new();
        let takes_text = line.split_whitespace().next().is_some_and(super::grammar::takes_text);
        for part in line.split_inclusive(is_separator) {
            let word = part.trim_end_matches(is_separator);
            // Never replace the command name or a keyword, even if a member has the same name.
            let is_keyword = out.trim().is_empty() || ["leader", "all", "entry"].contains(&word);
            // A key or a value may equal a member's name, and must stay as it is.
            let is_via = || {
                let before: Vec<_> = out.split_whitespace().skip(1).collect();
                matches!(before[..], ["via"] | ["local" | "lease", "via"])
            };
            match self.member_named(word).map(|member| member.0).filter(|_| !is_keyword && (!takes_text || is_via())) {
                Some(number) => out.push_str(&part.replacen(word, &number.to_string(), 1)),
                None => out.push_str(part),
            }
        }
        out
    }

    /// Returns the most specific alarm about diverged or corrupt data.
    pub(crate) fn data_alarm(&self) -> Option<&Alarm> {
        let kinds =
            [AlarmKind::Diverged { is_outlier: true }, AlarmKind::Diverged { is_outlier: false }, AlarmKind::Corrupt];
        kinds.iter().find_map(|kind| self.alarms.iter().find(|alarm| alarm.kind == *kind))
    }

    /// Returns one alarm per cause, because several nodes often report the same problem.
    pub(crate) fn distinct_alarms(&self) -> Vec<&Alarm> {
        let mut distinct: Vec<&Alarm> = Vec::new();
        for alarm in &self.alarms {
            let is_shared = alarm.kind.excludes_node() || alarm.about != alarm.node;
            let is_same = |known: &&Alarm| {
                known.kind == alarm.kind && (alarm.kind.stops_writes() || (is_shared && known.about == alarm.about))
            };
            match distinct.iter().position(is_same) {
                None => distinct.push(alarm),
                // Only the peers of a duplicated node know the addresses of both processes.
                Some(index) if alarm.kind == AlarmKind::Duplicate && distinct[index].node == alarm.about => {
                    distinct[index] = alarm;
                }
                Some(_) => {}
            }
        }
        distinct
    }

    /// Counts the running nodes that recognize `leader` in its term, including the leader itself.
    pub(crate) fn supporter_count(&self, leader: &NodeView) -> usize {
        let follows = |node: &&NodeView| {
            node.is_running()
                && node.leader == Some(leader.id)
                && (node.term == leader.term || node.term.is_none() || leader.term.is_none())
        };
        self.nodes.iter().filter(follows).count()
    }

    /// Returns the number of committed entries that a node has not applied. Returns `None` without
    /// current information about both the node and a leader.
    pub(crate) fn lag(&self, node: &NodeView) -> Option<u64> {
        let leader = self.leader().filter(|leader| !leader.is_stale())?;
        let is_current = match node.run_state {
            RunState::Running => !node.is_stale(),
            // A stopped node cannot advance, so its last report is still accurate.
            RunState::Paused
            | RunState::Sealed
            | RunState::Crashed { .. }
            | RunState::Stopped
            | RunState::Halted { .. } => true,
            RunState::Connecting | RunState::Starting | RunState::Unreachable { .. } => false,
        };
        Some(leader.commit?.0.saturating_sub(node.applied.filter(|_| is_current)?.0))
    }

    /// Returns the number of running nodes.
    #[must_use]
    pub fn running_count(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_running()).count()
    }

    /// Returns the quorum size. In a joint configuration, this is the quorum of the new voters.
    pub(crate) fn quorum(&self) -> usize {
        self.members.majority()
    }

    /// Returns the fault rules that apply to messages from `from` to `to`.
    pub(crate) fn rules_on(&self, from: NodeId, to: NodeId) -> impl Iterator<Item = LinkRule> + '_ {
        self.links.iter().filter(move |link| link.links.covers(from, to)).map(|link| link.rule)
    }
}

/// The maximum number of members that a console monitors.
pub(crate) const MEMBERS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::MemberLabel;

    #[test]
    fn member_name_is_replaced_as_a_target_but_not_as_a_key_or_value() {
        let label = MemberLabel { name: "ash".into(), native_id: "f1".into(), pending_address: None, verbatim: None };
        let node = NodeView { label: Some(label), ..NodeView::new(NodeId(7), RunState::Running, None) };
        let view = ClusterView { nodes: vec![node], ..ClusterView::default() };
        for (typed, parsed) in [
            ("transfer ash", "transfer 7"),
            ("submit SET via ash", "submit SET via ash"),
            ("submit via ash SET f1 ash", "submit via 7 SET f1 ash"),
        ] {
            assert_eq!(view.with_node_numbers(typed), parsed);
        }
    }
}
