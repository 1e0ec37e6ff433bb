//! What a cluster tells: the state of each node, of the whole, and what happens.
//!
//! Plain data, `Option` where a cluster cannot know. The state is what was reported, never what was asked for.
//!
//! Not here: how states are made (`session/`), words for events (`narrate.rs`).

use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::engine_info::EngineInfo;
use super::event::OutageParts;
use super::forecast::ForecastLog;
use super::node_view::NodeView;
use super::operation::{self, LinkRule, Links, Pace};
use super::own_report::RunState;
use super::past::{Before, PastFault, PastLag, PastLeader, PastMoment};
use crate::check::live::SafetyView;
use crate::node::meters::Latency;
use crate::raft::{Configuration, NodeId, Term};
use crate::transport::alarm::AlarmKind;

/// A fault that is in force. What it does to links is in [`ClusterView::links`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActiveFault {
    /// Counts faults of this run.
    pub number: u64,
    /// What was asked for, in the grammar's words.
    pub text: String,
    /// The nodes on which it is in force.
    pub nodes: Vec<NodeId>,
    /// Each write of their disks takes so much longer, in microseconds of cluster time ([`operation::STALLED_US`]: none ends).
    pub disk_delay_us: Option<u64>,
    /// Their disks have no space left.
    pub disk_full: bool,
    /// Since when, microseconds of cluster time.
    pub since_us: u64,
    /// When it ends by itself: microseconds of real time from now. `None`: it stays until it is healed.
    pub left_us: Option<u64>,
    /// Who put it there, where many may.
    pub by: Option<String>,
    /// Whether it was put there by this session, and ends with it.
    pub own: bool,
}

/// Where the nodes of a session's cluster run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hosting {
    /// In the session's own process, over a network and a clock of its own.
    #[default]
    InProcess,
    /// As child processes of the session, over TCP.
    Processes,
    /// Elsewhere: the session is attached to them, and they go on without it.
    Attached,
}

impl Hosting {
    /// Its word, in output for people and programs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::InProcess => "in-process",
            Self::Processes => "processes",
            Self::Attached => "attached",
        }
    }
}

/// What a session may do now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionMode {
    /// Everything that can be done at all: the cluster is the session's own.
    Own,
    /// Watch and read, until it is armed.
    #[default]
    Observe,
    /// What the access allows, for a while.
    Armed {
        /// The access that it is armed for.
        access: operation::Access,
        /// Microseconds of real time that are left.
        left_us: u64,
        /// Why it was armed.
        reason: String,
    },
}

impl SessionMode {
    /// Its word, in output for people and programs.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Own => "own",
            Self::Observe => "observe",
            Self::Armed { access: operation::Access::Viewer | operation::Access::Operator, .. } => "operate",
            Self::Armed { access: operation::Access::Chaos, .. } => "drill",
        }
    }

    /// Whether the session may now do what takes this access.
    #[must_use]
    pub fn allows(&self, needed: operation::Access) -> bool {
        match self {
            Self::Own => true,
            Self::Observe => needed == operation::Access::Viewer,
            Self::Armed { access, .. } => needed <= *access,
        }
    }
}

/// Something that a node found wrong with the others or with itself and that does not stop it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    /// The node that reports it.
    pub node: NodeId,
    pub kind: AlarmKind,
    /// The node that has the problem, which may be a peer of the one that reports it.
    pub about: NodeId,
    /// A sentence: what is wrong, and what to do.
    pub text: String,
    /// Counts the alarms of a session, from 1; a node does not count its own.
    pub number: u64,
    /// Since when this session knows of it, in microseconds of cluster time.
    pub since_us: u64,
}

impl Alarm {
    /// What goes before its text. The console's own comparisons get no prefix, because their node may be intact.
    #[must_use]
    pub fn prefix(&self) -> String {
        match self.kind {
            AlarmKind::Diverged { .. } | AlarmKind::Endpoint { .. } => String::new(),
            AlarmKind::Reported(_) => format!("{}: ", self.node),
            _ => format!("alarm on {}: ", self.node),
        }
    }

    /// An alarm of no particular kind, about the node that reports it.
    #[must_use]
    pub const fn new(node: NodeId, text: String) -> Self {
        Self::of_kind(node, AlarmKind::Other, text)
    }

    /// An alarm about the node that reports it.
    #[must_use]
    pub const fn of_kind(node: NodeId, kind: AlarmKind, text: String) -> Self {
        Self { node, kind, about: node, text, number: 0, since_us: 0 }
    }
}

/// One directed link with what is done to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkState {
    /// The link, or the links, in their direction.
    pub links: Links,
    /// What happens to messages there.
    pub rule: LinkRule,
}

/// The load that the cluster puts on itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadView {
    /// Wanted, a second of cluster time.
    pub per_second: u32,
    /// Microseconds of cluster time that are left.
    pub left_us: Option<u64>,
}

/// What clients saw, over all of this run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClientsView {
    /// Commands that were applied.
    pub applied: u64,
    /// Commands that certainly had no effect.
    pub not_applied: u64,
    /// Commands of which it is not known whether they were applied.
    pub unknown: u64,
    /// Reads that were answered.
    pub reads: u64,
    /// Waiting for their outcome.
    pub waiting: u64,
    /// Writes applied a second of cluster time, lately.
    pub applied_per_second: f32,
    /// From submit to answer, in cluster time.
    pub latency: Latency,
}

/// The whole cluster at one moment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterView {
    /// Rises with each view.
    pub version: u64,
    /// Name shown in the header.
    pub name: String,
    /// The Raft implementation that the members run.
    pub engine: Arc<EngineInfo>,
    /// Cluster time in microseconds.
    pub now_us: u64,
    /// Real time since the start in microseconds.
    pub real_us: u64,
    /// What the clock of this machine says: microseconds since 1970; 0 where nobody looked.
    pub unix_us: u64,
    /// How fast cluster time runs.
    pub pace: Pace,
    /// The clock stands still.
    pub stopped: bool,
    /// The seed of this run.
    pub seed: u64,
    /// Which branch of a simulation this is; empty elsewhere.
    #[serde(skip)]
    pub branch: String,
    /// All members, by id.
    pub nodes: Vec<NodeView>,
    /// Who of them votes, by the newest configuration that is known.
    pub members: Configuration,
    /// Faults in force, the oldest first.
    pub faults: Vec<ActiveFault>,
    /// Directed links on which something is done to messages.
    pub links: Vec<LinkState>,
    /// The load, if any.
    pub load: Option<LoadView>,
    /// Outcomes and latencies of this session's clients.
    pub clients: ClientsView,
    /// Where the data is, and whether it stays.
    pub data_dir: String,
    /// Events and other details that this session was too slow for.
    pub dropped_details: u64,
    /// What nodes found wrong.
    pub alarms: Vec<Alarm>,
    /// Whether the rules of Raft hold, as far as this session sees.
    pub safety: SafetyView,
    /// The session that sees this.
    pub session: SessionView,
    /// What it saw before.
    #[serde(skip)]
    pub past: Arc<Past>,
    /// Its forecasts, and what came of it.
    #[serde(skip)]
    pub forecast_log: Arc<ForecastLog>,
}

/// What a session is, and what it may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionView {
    /// Where the nodes run.
    pub hosting: Hosting,
    /// What it may do now.
    pub mode: SessionMode,
    /// The most that it can be armed for.
    pub may: operation::Access,
    /// The cluster was created with fault injection allowed; each node can still refuse it.
    pub chaos_allowed: bool,
    /// At least one node accepts faults from a session that is armed for a drill.
    pub chaos: bool,
    /// Events name the keys of commands and hide the values.
    pub values_masked: bool,
    /// Bytes a second between the session and all nodes; `None` where nothing goes over a network.
    pub console_bytes_per_second: Option<u64>,
}

impl SessionView {
    /// Why it cannot be armed for this, and what would help; `None`: it can.
    #[must_use]
    pub fn unarmable(&self, access: operation::Access) -> Option<String> {
        if access == operation::Access::Chaos && !self.chaos {
            return Some(
                "fault injection is off: it requires --chaos at bootstrap and nodes with --enable-chaos".into(),
            );
        }
        let has = self.may;
        (access > has).then(|| format!("this console has only {has} access: attach with a token for {access}"))
    }
}

impl Default for SessionView {
    fn default() -> Self {
        Self {
            hosting: Hosting::default(),
            mode: SessionMode::default(),
            may: operation::Access::Viewer,
            chaos_allowed: false,
            chaos: false,
            values_masked: false,
            console_bytes_per_second: None,
        }
    }
}

/// A cluster of which nothing is known.
impl Default for ClusterView {
    fn default() -> Self {
        Self {
            version: 0,
            name: String::new(),
            engine: Arc::new(EngineInfo::native()),
            now_us: 0,
            real_us: 0,
            unix_us: 0,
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
            past: Arc::default(),
            forecast_log: Arc::default(),
        }
    }
}

impl ClusterView {
    /// What the clock of this machine said at a moment of cluster time, in microseconds since 1970.
    #[must_use]
    pub fn unix_us_at(&self, at_us: u64) -> Option<u64> {
        // The pace may have changed since, or the clock have stood still: the last that was known before counts.
        let moments = &self.past.moments;
        let after = moments.partition_point(|moment| moment.at_us <= at_us);
        let known = after.checked_sub(1).and_then(|place| moments.get(place)).filter(|_| after < moments.len());
        let (then_us, unix_us) = known.map_or((self.now_us, self.unix_us), |moment| (moment.at_us, moment.unix_us));
        let since_us = i128::from(at_us) - i128::from(then_us);
        let real_us = since_us * i128::from(self.pace.real) / i128::from(self.pace.cluster.max(1));
        (unix_us > 0).then(|| u64::try_from(i128::from(unix_us) + real_us).ok()).flatten()
    }

    /// The node with this id.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&NodeView> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Running nodes that call themselves leader, newest term first. More than one is possible for a while: the older
    /// ones are stale and cannot commit.
    #[must_use]
    pub fn self_declared_leaders(&self) -> Vec<&NodeView> {
        let mut leaders: Vec<_> = self.nodes.iter().filter(|node| node.is_leader()).collect();
        leaders.sort_by_key(|node| std::cmp::Reverse(node.term));
        leaders
    }

    /// The leader of the newest term, if it runs.
    #[must_use]
    pub fn leader(&self) -> Option<&NodeView> {
        self.self_declared_leaders().first().copied()
    }

    /// The leader and its term, as its followers report them, when the console cannot reach the leader itself.
    #[must_use]
    pub fn unreachable_leader(&self) -> Option<(NodeId, Option<Term>)> {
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
    #[must_use]
    pub fn known_leader(&self) -> Option<(NodeId, Option<Term>)> {
        self.leader().map(|leader| (leader.id, leader.term)).or_else(|| self.unreachable_leader())
    }

    /// Whether the members are polled from outside: they report no entries, messages or timers.
    #[must_use]
    pub fn is_polled(&self) -> bool {
        self.nodes.iter().any(|node| node.vitals.polling.is_some())
    }

    /// Whether it is known which members vote.
    #[must_use]
    pub fn knows_voters(&self) -> bool {
        !self.members.voters().is_empty()
    }

    /// Replaces the names and native ids of members in a command line by the numbers that the grammar reads.
    #[must_use]
    pub fn with_node_numbers(&self, line: &str) -> String {
        let is_separator = |c: char| c.is_whitespace() || ",/>".contains(c);
        let number = |word: &str| {
            let is_named = |node: &&NodeView| {
                node.label.as_ref().is_some_and(|label| label.name == word || label.native_id == word)
            };
            self.nodes.iter().find(is_named).map(|node| node.id.0)
        };
        let mut out = String::new();
        for part in line.split_inclusive(is_separator) {
            let word = part.trim_end_matches(is_separator);
            // The first word is the command, and these words have a meaning of their own.
            let is_keyword = out.trim().is_empty() || ["leader", "all", "entry"].contains(&word);
            match number(word).filter(|_| !is_keyword) {
                Some(number) => out.push_str(&part.replacen(word, &number.to_string(), 1)),
                None => out.push_str(part),
            }
        }
        out
    }

    /// The most specific alarm that says that the members hold different data.
    #[must_use]
    pub fn data_alarm(&self) -> Option<&Alarm> {
        let kinds =
            [AlarmKind::Diverged { is_outlier: true }, AlarmKind::Diverged { is_outlier: false }, AlarmKind::Corrupt];
        kinds.iter().find_map(|kind| self.alarms.iter().find(|alarm| alarm.kind == *kind))
    }

    /// The alarms with one for each cause: several nodes often report the same problem.
    #[must_use]
    pub fn distinct_alarms(&self) -> Vec<&Alarm> {
        let mut distinct: Vec<&Alarm> = Vec::new();
        for alarm in &self.alarms {
            let is_shared = alarm.kind.excludes_node() || alarm.about != alarm.node;
            let is_same = |known: &&Alarm| {
                known.kind == alarm.kind && (alarm.kind.stops_writes() || is_shared && known.about == alarm.about)
            };
            if !distinct.iter().any(is_same) {
                distinct.push(alarm);
            }
        }
        distinct
    }

    /// How many running nodes believe in `leader` in its term, itself included.
    #[must_use]
    pub fn believers(&self, leader: &NodeView) -> usize {
        let believes = |node: &&NodeView| {
            node.is_running()
                && node.leader == Some(leader.id)
                && (node.term == leader.term || node.term.is_none() || leader.term.is_none())
        };
        self.nodes.iter().filter(believes).count()
    }

    /// How far behind somebody is who reads from this node: committed entries that it has not applied. `None` where that is
    /// not known: nobody leads, or one of the two is not heard.
    #[must_use]
    pub fn lag(&self, node: &NodeView) -> Option<u64> {
        let leader = self.leader().filter(|leader| !leader.is_stale())?;
        let is_heard = match node.run_state {
            RunState::Running => !node.is_stale(),
            // It has what it had.
            RunState::Paused | RunState::Sealed | RunState::Crashed { .. } | RunState::Halted { .. } => true,
            RunState::Connecting | RunState::Starting | RunState::Unreachable { .. } => false,
        };
        Some(leader.commit?.0.saturating_sub(node.applied.filter(|_| is_heard)?.0))
    }

    /// How many nodes run.
    #[must_use]
    pub fn running(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_running()).count()
    }

    /// How many voters make a majority; while voters change, of those after the change.
    #[must_use]
    pub fn quorum(&self) -> usize {
        self.members.majority()
    }

    /// What is done to messages from `from` to `to`.
    pub fn rules_on(&self, from: NodeId, to: NodeId) -> impl Iterator<Item = LinkRule> + '_ {
        self.links.iter().filter(move |link| link.links.covers(from, to)).map(|link| link.rule)
    }
}

/// What was seen since the session began.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Past {
    /// Who led, the oldest first.
    pub leaders: Vec<PastLeader>,
    /// When writes did not go through as usual, the oldest first.
    pub interruptions: Vec<Interruption>,
    /// The most entries that nodes lacked since they fell behind.
    pub lags: Vec<PastLag>,
    /// What was before the session.
    pub before: Arc<Before>,
    /// How it went, the oldest first: seconds that are over.
    pub moments: Arc<VecDeque<PastMoment>>,
    /// The second that is under way.
    pub now: Option<PastMoment>,
    /// What was in force or did not run, in the order in which it began.
    pub faults: Vec<PastFault>,
}

impl Past {
    /// What of it was known at a moment.
    #[must_use]
    pub fn until(&self, now_us: u64) -> Self {
        let is_over = |at_us: &u64| *at_us <= now_us;
        let known = |began_us: u64| began_us <= now_us;
        let interruption = |one: &Interruption| Interruption {
            noticed_us: one.noticed_us.filter(is_over),
            elected_us: one.elected_us.filter(is_over),
            ended_us: one.ended_us.filter(is_over),
            ..one.clone()
        };
        let fault = |one: &PastFault| PastFault { ended_us: one.ended_us.filter(is_over), ..one.clone() };
        let moments = self.moments.iter().chain(&self.now).take_while(|one| known(one.at_us)).copied();
        Self {
            leaders: self.leaders.iter().filter(|one| known(one.since_us)).copied().collect(),
            interruptions: self.interruptions.iter().filter(|one| known(one.began_us)).map(interruption).collect(),
            lags: self.lags.iter().filter(|one| known(one.at_us)).copied().collect(),
            before: Arc::clone(&self.before),
            moments: Arc::new(moments.collect()),
            now: None,
            faults: self.faults.iter().filter(|one| known(one.began_us)).map(fault).collect(),
        }
    }
}

/// A time in which writes did not go through as usual.
#[derive(Clone, Debug, PartialEq)]
pub struct Interruption {
    pub began_us: u64,
    /// When a node first asked for votes, if it came to that.
    pub noticed_us: Option<u64>,
    /// When the leader was elected under which writes went on, if there was an election.
    pub elected_us: Option<u64>,
    /// When writes went through again; `None`: they do not yet.
    pub ended_us: Option<u64>,
    /// The cluster at the moment that tells most about the reason.
    pub seen: Arc<ClusterView>,
}

impl Interruption {
    /// How long it took, and what took how long; until `now_us` if it is not over.
    #[must_use]
    pub fn outage(&self, now_us: u64) -> OutageParts {
        let until = |to: Option<u64>, from: Option<u64>| Some(to?.saturating_sub(from?));
        OutageParts {
            for_us: self.ended_us.unwrap_or(now_us).saturating_sub(self.began_us),
            detect_us: until(self.noticed_us, Some(self.began_us)),
            elect_us: until(self.elected_us, self.noticed_us),
            commit_us: until(self.ended_us, self.elected_us),
        }
    }
}

/// Most members of a cluster that a console looks at.
pub const MEMBERS_MAX: usize = 64;
