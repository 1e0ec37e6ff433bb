//! Sample cluster views for the console's tests and benchmarks.

use raft_tui::node::ClientOutcome;
use raft_tui::util::time::{ClusterDuration, ClusterTime, RealTime, UnixTime};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use raft_tui::model::cluster_view::LinkState;
use raft_tui::model::{
    Access, ActiveFault, Alarm, Answer, Capabilities, ClientsView, ClusterEvent, ClusterEventKind, ClusterView,
    ConnectionInfo, Hosting, InjectedKind, Latency, LinkRule, Links, LoadView, LogFacts, Metrics, NativeReport,
    NodeView, Observation, Pace, RunState, SessionMode, SessionView, Supported,
};
use raft_tui::raft::event::{ProgressMode, StepDownReason};
use raft_tui::raft::status::Status;
use raft_tui::raft::{
    Cause, Configuration, Digest, Epoch, Event, EventKind, HardState, Index, LogPosition, MemberChange, MessageKind,
    NodeId, Options, PeerStatus, Raft, Recovered, Role, Term, TermRun,
};

use super::board;

pub const ALL: Capabilities = capabilities(Supported::Yes);
/// The capabilities of an in-process cluster.
pub const IN_PROCESS: Capabilities =
    Capabilities { arm: Supported::No("this console started the cluster: there is no need to arm"), ..ALL };
pub const NONE: Capabilities = capabilities(Supported::No("that cannot be done from here"));

const fn capabilities(all: Supported) -> Capabilities {
    Capabilities {
        crash: all,
        restart: all,
        pause: all,
        links: all,
        clock: all,
        pace: all,
        disks: all,
        files: all,
        arm: all,
        nudge: all,
        simulation: all,
        clients: Supported::Yes,
        admin: Supported::Yes,
        owns_cluster: true,
    }
}

fn id(number: u64) -> NodeId {
    NodeId(number)
}

/// Builds term runs from (first index, term) pairs.
pub fn term_runs(runs: &[(u64, u64)]) -> Vec<TermRun> {
    runs.iter().map(|(first, term)| TermRun { first: Index(*first), term: Term(*term) }).collect()
}

fn status(number: u64) -> Status {
    let mut status = Raft::new(Options::new(id(1), Configuration::first(3)), Recovered::default(), 0).status();
    status.id = id(number);
    status.epoch = Epoch(1);
    status.hard_state = HardState { current_term: Term(7), voted_for: Some(id(3)) };
    status.leader = Some(id(3));
    status.first_index = Index(97);
    status.last = LogPosition::new(131, 7);
    status.durable = Index(131);
    status.commit = Index(131);
    status.applied = Index(131);
    status.snapshot = Index(96);
    status.log_bytes = 4_310;
    status.election_elapsed = 5 + number * 3 % 11;
    status.election_timeout = 16 + number * 5 % 13;
    status.digest = Digest(0x8f3a_11c2 << 96);
    status.terms = term_runs(&[(97, 5), (104, 6), (123, 7)]);
    status
}

/// Returns the report of a follower of n3 in term 7, with a log up to index 131.
pub fn report(number: u64) -> NativeReport {
    NativeReport {
        damage: None,
        status: status(number),
        heartbeat_ticks: 5,
        election_timeout_ticks: 15,
        metrics: Metrics {
            messages_in: 2_410,
            messages_out: 2_395,
            messages_by_kind: vec![(MessageKind::Heartbeat, 2_380, 0), (MessageKind::AppendEntriesReply, 30, 2_395)],
            elections: 1,
            in_per_second: 20.6,
            out_per_second: 19.8,
            sync: Latency {
                p50: Some(Duration::from_micros(1_150 + number * 37)),
                p99: Some(Duration::from_micros(3_900 + number * 130)),
            },
            since_leader_us: 20_000 + number * 4_000,
            ..Metrics::default()
        },
        notes: Vec::new(),
        traffic: None,
        facts: LogFacts::default(),
    }
}

/// A follower of n3 in term 7 with a log up to 131.
pub fn follower(number: u64) -> NodeView {
    NodeView::new(id(number), RunState::Running, Some(report(number)))
}

/// Modifies a node's report and rebuilds its view.
pub fn change(node: &mut NodeView, change: impl FnOnce(&mut NativeReport)) {
    let mut report = *node.native.take().expect("the node should have a native report");
    change(&mut report);
    let connection = node.connection.take();
    let environment = node.environment.clone();
    let reported_us = node.reported_at;
    *node = NodeView {
        connection,
        environment,
        reported_at: reported_us,
        ..NodeView::new(node.id, node.run_state.clone(), Some(report))
    };
}

/// A leader's record of a healthy follower. Only a core can create one, and that takes an election.
static HEALTHY_PEER: LazyLock<PeerStatus> = LazyLock::new(|| {
    let mut cores = raft_tui::harness::Cores::new(2);
    cores.campaign(id(1));
    cores.stabilize();
    cores.status(id(1)).peers.remove(0)
});

fn peer(number: u64, last: u64) -> PeerStatus {
    let mut peer = HEALTHY_PEER.clone();
    peer.id = id(number);
    peer.match_index = Index(last);
    peer.next_index = Index(last + 1);
    peer.silent_ticks = 3;
    peer
}

fn silent_peer(number: u64, last: u64, ticks: u64) -> PeerStatus {
    let mut peer = peer(number, last);
    peer.mode = ProgressMode::Probe;
    peer.silent_ticks = ticks;
    peer
}

/// Returns the leader of term 7 in a cluster of the given size.
pub fn leader(number: u64, count: u64) -> NodeView {
    let mut node = follower(number);
    change(&mut node, |report| {
        report.status.role = Role::Leader;
        report.status.hard_state.voted_for = Some(id(number));
        report.status.leader = Some(id(number));
        report.status.heartbeat_in = 3;
        report.status.peers = (1..=count).filter(|other| *other != number).map(|other| peer(other, 131)).collect();
        report.metrics.in_per_second = 80.2;
        report.metrics.out_per_second = 81.0;
        report.metrics.durable_latency =
            Latency { p50: Some(ClusterDuration::from_millis(18)), p99: Some(ClusterDuration::from_millis(29)) };
        report.metrics.apply_latency = Latency {
            p50: Some(ClusterDuration::from_micros(31_200)),
            p99: Some(ClusterDuration::from_micros(48_900)),
        };
        report.metrics.commit_latency =
            Latency { p50: Some(ClusterDuration::from_millis(31)), p99: Some(ClusterDuration::from_millis(48)) };
        report.metrics.applied_per_second = 9.8;
        report.metrics.since_leader_us = 30_000;
    });
    node
}

/// Returns a cluster of `count` fully replicated nodes. The leader is n3, or the last node if there
/// are fewer than three.
pub fn healthy(count: u64) -> ClusterView {
    let nodes = (1..=count).map(|number| if number == 3.min(count) { leader(number, count) } else { follower(number) });
    ClusterView {
        engine: Arc::new(raft_tui::model::EngineInfo::native()),
        branch: String::new(),
        version: 1,
        name: String::from("demo"),
        now: ClusterTime::from_millis(42_118),
        real_now: RealTime::from_millis(210_590),
        unix_time: UnixTime::from_secs(1_797_951_600),
        pace: Pace::INTERACTIVE,
        stopped: false,
        seed: 4821,
        nodes: nodes.collect(),
        members: Configuration::first(count),
        faults: Vec::new(),
        links: Vec::new(),
        load: None,
        clients: ClientsView {
            applied: 118,
            reads: 4,
            applied_per_second: 9.8,
            latency: Latency {
                p50: Some(ClusterDuration::from_millis(34)),
                p99: Some(ClusterDuration::from_millis(61)),
            },
            ..ClientsView::default()
        },
        data_dir: String::from("/tmp/raft-tui-4821 (removed on exit)"),
        dropped_details: 0,
        alarms: Vec::new(),
        safety: board::all_rules_hold(count as usize),
        session: SessionView {
            lockout: None,
            hosting: Hosting::InProcess,
            mode: SessionMode::Owner,
            chaos: true,
            max_access: Access::Chaos,
            chaos_allowed: true,
            console_bytes_per_second: None,
            values_masked: false,
        },
        history: Arc::default(),
        forecast_log: Arc::default(),
        ..ClusterView::default()
    }
}

/// Returns `view` with its session state modified.
pub fn in_session(mut view: ClusterView, change: impl FnOnce(&mut SessionView)) -> ClusterView {
    change(&mut view.session);
    view
}

/// Returns a new cluster with empty logs and no leader.
pub fn fresh() -> ClusterView {
    let mut view = healthy(5);
    for node in &mut view.nodes {
        let mut native = report(node.id.0);
        native.status.hard_state = HardState { current_term: Term(0), voted_for: None };
        native.status.leader = None;
        native.status.first_index = Index(1);
        native.status.last = LogPosition::ZERO;
        native.status.durable = Index(0);
        native.status.commit = Index(0);
        native.status.applied = Index(0);
        native.status.snapshot = Index(0);
        native.status.log_bytes = 0;
        native.status.digest = Digest(0);
        native.status.terms.clear();
        native.metrics = Metrics { elections: 1, since_leader_us: 80_000, ..Metrics::default() };
        *node = NodeView::new(node.id, RunState::Running, Some(native));
    }
    view.nodes[4] = NodeView::new(id(5), RunState::Starting, None);
    view.now = ClusterTime::from_millis(80);
    view.real_now = RealTime::from_millis(400);
    view.clients = ClientsView::default();
    view
}

/// Returns a cluster under load, in which n2 is slow and n5 crashed twelve seconds ago.
pub fn busy() -> ClusterView {
    let mut view = healthy(5);
    for node in &mut view.nodes {
        change(node, |report| (report.status.commit, report.status.applied) = (Index(128), Index(128)));
    }
    change(&mut view.nodes[0], |report| report.status.applied = Index(127));
    change(&mut view.nodes[1], |report| {
        let slow = &mut report.status;
        slow.last = LogPosition::new(129, 7);
        slow.durable = Index(129);
        slow.applied = Index(125);
        report.metrics.sync.p99 = Some(Duration::from_millis(61));
    });
    change(&mut view.nodes[2], |report| {
        report.status.durable = Index(130);
        report.status.peers[1] = peer(2, 127);
        report.status.peers[1].in_flight_messages = 2;
        report.status.peers[1].in_flight_bytes = 120;
        report.status.peers[3] = silent_peer(5, 117, 240);
    });
    view.nodes[4].run_state = RunState::Crashed { at: view.real_now.saturating_sub(Duration::from_millis(12_400)) };
    change(&mut view.nodes[4], |report| {
        let down = &mut report.status;
        down.hard_state = HardState { current_term: Term(6), voted_for: Some(id(1)) };
        down.leader = Some(id(1));
        down.last = LogPosition::new(117, 6);
        down.durable = Index(117);
        down.commit = Index(117);
        down.applied = Index(117);
        down.terms = term_runs(&[(97, 5), (104, 6)]);
        down.digest = Digest(0x1140_77aa << 96);
    });
    view.faults = vec![ActiveFault {
        number: 1,
        text: String::from("delay n3>n2 80ms"),
        kind: InjectedKind::Other,
        nodes: vec![id(2), id(3)],
        disk_delay: None,
        disk_full: false,
        since: ClusterTime::from_millis(31_790),
        remaining: None,
        injected_by: None,
        is_ours: true,
    }];
    view.links = vec![LinkState {
        links: Links::One { from: id(3), to: id(2) },
        rule: LinkRule::Delay { delay_us: 80_000, jitter_us: 0 },
    }];
    view.load = Some(LoadView { per_second: 20, remaining: Some(ClusterDuration::from_millis(4_200)) });
    view.clients.waiting = 3;
    view
}

/// Returns a cluster in which n6 is replacing n2. n5 was removed earlier. If `is_joint` is set, n6
/// has caught up and the cluster is in joint consensus. Otherwise, n6 has only two thirds of the
/// log.
pub fn replacing(is_joint: bool) -> ClusterView {
    let mut view = healthy(6);
    view.nodes.remove(4);
    change(&mut view.nodes[2], |report| report.status.peers.retain(|peer| peer.id != id(5)));
    let step = |members: Configuration, changes: &[MemberChange]| {
        members.changed(changes).expect("the membership change should be valid")
    };
    let without = step(Configuration::first(5), &[MemberChange::Remove(id(5))]).after_joint();
    let added = step(without, &[MemberChange::Add { node: id(6), address: String::new() }]);
    view.members = if is_joint {
        step(added, &[MemberChange::Promote(id(6)), MemberChange::Remove(id(2))]).at(Index(130))
    } else {
        change(&mut view.nodes[2], |report| report.status.peers[3] = peer(6, 88));
        change(&mut view.nodes[4], |report| {
            report.status.last = LogPosition::new(88, 6);
            report.status.durable = Index(88);
            report.status.commit = Index(88);
            report.status.applied = Index(88);
            report.status.terms = term_runs(&[(1, 5)]);
        });
        added.at(Index(128))
    };
    for node in &mut view.nodes {
        node.is_learner = !view.members.is_voter(node.id);
    }
    view
}

/// Returns a cluster in which the leader has crashed and n4 is requesting votes.
pub fn election() -> ClusterView {
    let mut view = healthy(5);
    let down = &mut view.nodes[2];
    down.run_state = RunState::Crashed { at: view.real_now.saturating_sub(Duration::from_millis(2_100)) };
    change(&mut view.nodes[3], |report| {
        report.status.role = Role::Candidate;
        report.status.hard_state = HardState { current_term: Term(8), voted_for: Some(id(4)) };
        report.status.leader = None;
        report.status.votes = vec![id(4), id(1)];
    });
    change(&mut view.nodes[0], |report| {
        report.status.hard_state = HardState { current_term: Term(8), voted_for: Some(id(4)) };
        report.status.leader = None;
    });
    change(&mut view.nodes[1], |report| {
        report.status.leader = None;
        report.status.role = Role::PreCandidate;
        report.status.votes = vec![id(2)];
    });
    view.clients.applied_per_second = 0.0;
    view.clients.waiting = 2;
    for node in &mut view.nodes {
        change(node, |report| report.metrics.since_leader_us = 240_000);
    }
    view
}

/// Returns a cluster whose leader, n3, has received no response for five seconds.
pub fn leader_without_contact() -> ClusterView {
    let mut view = healthy(5);
    change(&mut view.nodes[2], |report| {
        report.status.peers.iter_mut().for_each(|peer| peer.silent_ticks = 500);
        report.metrics.since_leader_us = 5_000_000;
    });
    for node in [0, 1, 3, 4] {
        change(&mut view.nodes[node], |report| {
            report.status.leader = None;
            report.metrics.since_leader_us = 5_000_000;
        });
    }
    view
}

/// Returns a cluster in which n1 and n2 are cut off from the majority. n1 still believes that it is
/// the leader. Both sides have new entries.
pub fn partitioned() -> ClusterView {
    let mut view = healthy(5);
    let cut_off = |status: &mut Status| {
        status.hard_state.current_term = Term(6);
        status.terms = term_runs(&[(97, 5), (104, 6)]);
        status.last = LogPosition::new(126, 6);
        status.durable = Index(126);
        status.commit = Index(122);
        status.applied = Index(122);
        status.digest = Digest(0x77de_0042 << 96);
    };
    view.nodes[0] = leader(1, 5);
    change(&mut view.nodes[0], |report| {
        cut_off(&mut report.status);
        let silent = |number| silent_peer(number, 122, 29);
        report.status.peers = vec![peer(2, 126), silent(3), silent(4), silent(5)];
    });
    change(&mut view.nodes[1], |report| {
        cut_off(&mut report.status);
        report.status.hard_state.voted_for = Some(id(1));
        report.status.leader = Some(id(1));
    });
    change(&mut view.nodes[2], |report| {
        for (index, number) in [(0, 1), (1, 2)] {
            report.status.peers[index] = silent_peer(number, 122, 310);
        }
    });
    view.faults = vec![ActiveFault {
        number: 1,
        text: String::from("partition 1,2/3,4,5"),
        kind: InjectedKind::Partition,
        nodes: (1..=5).map(id).collect(),
        disk_delay: None,
        disk_full: false,
        since: ClusterTime::from_millis(38_400),
        remaining: None,
        injected_by: None,
        is_ours: true,
    }];
    for one in [1, 2] {
        for other in [3, 4, 5] {
            view.links
                .push(LinkState { links: Links::Between(id(one), id(other)), rule: LinkRule::Cut { kind: None } });
        }
    }
    view
}

/// Returns a cluster in which n1 is receiving a snapshot, n2 is quarantined and n4's disk has
/// failed.
pub fn broken_disks() -> ClusterView {
    let mut view = healthy(5);
    change(&mut view.nodes[0], |report| {
        let status = &mut report.status;
        status.receiving = Some((71_000, 100_000));
        status.last = LogPosition::ZERO;
        status.first_index = Index(1);
        status.applied = Index(0);
        status.commit = Index(0);
        status.durable = Index(0);
        status.terms = Vec::new();
        status.snapshot = Index(0);
    });
    change(&mut view.nodes[1], |report| {
        let status = &mut report.status;
        status.quarantined = true;
        status.epoch = Epoch(2);
        status.last = LogPosition::new(119, 6);
        status.terms = term_runs(&[(97, 5), (104, 6)]);
        status.applied = Index(110);
        status.commit = Index(110);
        status.durable = Index(119);
        report.notes =
            vec![String::from("the store promised 131 and holds 119: quarantined until the leader refills it")];
    });
    change(&mut view.nodes[2], |report| {
        report.status.peers[0] = peer(1, 0);
        report.status.peers[0].mode = ProgressMode::Snapshot;
        report.status.peers[0].snapshot = Some((71_000, 100_000));
        report.status.peers[1].counted = false;
        report.status.last = LogPosition::new(133, 7);
        report.status.durable = Index(133);
        report.metrics.uncommitted_us = Some(4_200_000);
    });
    let why = "the disk refused a write (input/output error): restart n4 when it is repaired";
    view.nodes[3].run_state = RunState::Halted { reason: why.into(), cause: None };
    view
}

/// Returns a cluster whose clock is stopped.
pub fn stopped() -> ClusterView {
    let mut view = busy();
    view.stopped = true;
    view
}

fn reach(number: u64, age_us: u64) -> ConnectionInfo {
    ConnectionInfo {
        is_waiting: false,
        process_id: None,
        indirect: raft_tui::model::IndirectEvidence::default(),
        peer_address: String::new(),
        pod: None,
        failure: None,
        address: format!("10.0.0.{number}:7300"),
        age: Some(Duration::from_micros(age_us)),
        round_trip: Some(Duration::from_micros(1_400 + number * 180)),
        version: String::from("0.2.0"),
        chaos: Some(true),
    }
}

/// Returns five healthy remote nodes led by n3, as seen by a read-only console.
pub fn attached() -> ClusterView {
    let mut view = healthy(5);
    view.name = String::from("prod-eu");
    view.pace = Pace::REAL;
    view.data_dir = String::new();
    view.session.hosting = Hosting::Attached;
    view.session.mode = SessionMode::Observe;
    view.session.console_bytes_per_second = Some(12_300);
    for node in &mut view.nodes {
        node.connection = Some(reach(node.id.0, 80_000 + node.id.0 * 10_000));
    }
    view
}

/// Returns an attached cluster with n2's report stale, n4 paused, n5 unreachable and two alarms.
pub fn partly_unreachable() -> ClusterView {
    let mut view = attached();
    view.nodes[1].connection = Some(reach(2, 3_200_000));
    view.nodes[3].run_state = RunState::Paused;
    let reason = String::from("connection refused");
    view.nodes[4].run_state = RunState::Unreachable {
        since: view.real_now.saturating_sub(Duration::from_millis(12_400)),
        reason: reason.into(),
    };
    view.nodes[4].connection = Some(reach(5, 12_900_000));
    change(&mut view.nodes[4], |report| {
        report.status.last = LogPosition::new(117, 6);
        report.status.terms = term_runs(&[(97, 5), (104, 6)]);
    });
    board::mark_unreported(&mut view, 2, "no reports from n2 and n5 for 12s");
    let alarm = |node, text: &str| Alarm::new(id(node), String::from(text));
    view.alarms = vec![
        alarm(1, "clock is 4.1 s ahead of n3: set it right"),
        alarm(3, "n5 came with another store: it was wiped, remove it and add it anew"),
    ];
    view
}

/// Returns the view of a session that has fault injection enabled. One active fault belongs to this
/// session, and one to another user.
pub fn drill() -> ClusterView {
    let mut view = attached();
    view.session.mode = SessionMode::Armed {
        access: Access::Chaos,
        remaining: Duration::from_secs(598),
        reason: String::from("game day 7"),
    };
    view.faults = vec![
        ActiveFault {
            number: 1,
            text: String::from("delay n3>n2 80ms"),
            kind: InjectedKind::Other,
            nodes: vec![id(2), id(3)],
            disk_delay: None,
            disk_full: false,
            since: ClusterTime::from_millis(31_790),
            remaining: Some(Duration::from_millis(41_600)),
            injected_by: Some(String::from("alice")),
            is_ours: false,
        },
        ActiveFault {
            number: 2,
            text: String::from("loss n1 20%"),
            kind: InjectedKind::Other,
            nodes: vec![id(1)],
            disk_delay: None,
            disk_full: false,
            since: ClusterTime::from_millis(36_200),
            remaining: Some(Duration::from_millis(8_300)),
            injected_by: None,
            is_ours: true,
        },
    ];
    view.links = vec![LinkState {
        links: Links::One { from: id(3), to: id(2) },
        rule: LinkRule::Delay { delay_us: 80_000, jitter_us: 0 },
    }];
    view
}

/// Returns an attached cluster in which n5 has never been reachable.
pub fn never_reached() -> ClusterView {
    let mut view = attached();
    let reason = String::from("no route to host");
    view.nodes[4] = NodeView {
        connection: Some(ConnectionInfo { address: String::from("10.0.0.5:7300"), ..ConnectionInfo::default() }),
        ..NodeView::new(id(5), RunState::Unreachable { since: RealTime::ZERO, reason: reason.into() }, None)
    };
    board::mark_unreported(&mut view, 1, "no reports from n5");
    // Remove the leader's replication progress for n5, so that nothing at all is known about n5.
    change(&mut view.nodes[2], |report| {
        report.status.peers.pop();
    });
    view
}

fn cluster_event(number: u64, at_us: u64, kind: ClusterEventKind) -> Observation {
    Observation::Event(Arc::new(ClusterEvent { number, at: ClusterTime::from_micros(at_us), kind }))
}

fn in_node(node: u64, term: u64, cause: Cause, kind: EventKind) -> ClusterEventKind {
    ClusterEventKind::Node { node: id(node), event: Event { term: Term(term), cause, kind } }
}

fn message(from: u64, number: u64, kind: MessageKind) -> Cause {
    Cause::Message { from: id(from), number, kind }
}

/// Returns the events in which n1 crashes, n3 is elected and n1 rejoins.
fn takeover() -> Vec<Observation> {
    let vote = MessageKind::RequestVoteReply;
    vec![
        cluster_event(
            1,
            29_310_000,
            ClusterEventKind::RunState { node: id(1), run_state: RunState::Crashed { at: RealTime::from_secs(146) } },
        ),
        cluster_event(2, 29_560_000, in_node(3, 6, Cause::Tick, EventKind::ElectionTimeout { waited_ticks: 25 })),
        cluster_event(
            3,
            29_560_000,
            in_node(3, 6, Cause::Tick, EventKind::BecamePreCandidate { campaign_term: Term(7) }),
        ),
        cluster_event(
            4,
            29_590_000,
            in_node(3, 7, message(2, 88, MessageKind::PreVoteReply), EventKind::BecameCandidate),
        ),
        cluster_event(
            5,
            29_620_000,
            in_node(2, 7, message(3, 40, MessageKind::RequestVote), EventKind::Voted { candidate: id(3) }),
        ),
        cluster_event(
            6,
            29_640_000,
            in_node(
                3,
                7,
                message(2, 90, vote),
                EventKind::VoteCounted { from: id(2), granted: true, pre: false, have: 2, need: 3 },
            ),
        ),
        cluster_event(
            7,
            29_650_000,
            in_node(
                3,
                7,
                message(4, 71, vote),
                EventKind::VoteCounted { from: id(4), granted: true, pre: false, have: 3, need: 3 },
            ),
        ),
        cluster_event(8, 29_650_000, in_node(3, 7, message(4, 71, vote), EventKind::BecameLeader)),
        cluster_event(
            9,
            29_690_000,
            in_node(
                4,
                7,
                message(3, 44, MessageKind::AppendEntries),
                EventKind::BecameFollower { leader: Some(id(3)) },
            ),
        ),
        cluster_event(10, 30_100_000, ClusterEventKind::Faults { message: String::from("n3>n2 is delayed by 80ms") }),
        cluster_event(11, 33_000_000, ClusterEventKind::RunState { node: id(1), run_state: RunState::Running }),
        cluster_event(
            12,
            33_010_000,
            in_node(1, 6, Cause::Boot, EventKind::SteppedDown { why: StepDownReason::HigherTerm }),
        ),
        cluster_event(
            13,
            33_120_000,
            in_node(
                1,
                7,
                message(3, 61, MessageKind::AppendEntries),
                EventKind::Truncated { from: Index(123), to: Index(126) },
            ),
        ),
    ]
}

/// Returns the events of a failover from n1 to n3, followed by twelve writes.
pub fn failover_events() -> Vec<Observation> {
    let mut out = takeover();
    for step in 0..12u64 {
        let at_us = 34_000_000 + step * 640_000;
        let index = Index(120 + step);
        out.push(cluster_event(
            14 + 2 * step,
            at_us,
            in_node(3, 7, message(4, 80 + step, MessageKind::AppendEntriesReply), EventKind::Committed { index }),
        ));
        out.push(cluster_event(
            15 + 2 * step,
            at_us + 4_000,
            ClusterEventKind::Applied {
                node: id(3),
                index,
                previous_index: Index(index.0 - 1),
                command: format!("SET k{step} v{step}"),
            },
        ));
    }
    out.push(cluster_event(
        40,
        41_790_000,
        ClusterEventKind::Dropped { from: id(3), to: id(2), kind: MessageKind::AppendEntries, count: 4 },
    ));
    out
}

/// Returns a successful response to operation 1.
pub fn applied() -> Observation {
    let answer = applied_answer(b"OK", 31_000);
    Observation::Answered { id: 1, answer }
}

/// Strings with terminal control sequences or invisible characters.
pub const HOSTILE: [&str; 10] = [
    "\x1b[2J\x1b[H cleared",
    "\x1b]52;c;cm0gLXJm\x07",
    "bell\x07 and \x08 and \x0b",
    "c1 \u{9b}31m red \u{9d}0;title\u{9c}",
    "right to left \u{202e}evil\u{202c} and \u{2066}iso\u{2069}",
    "two\nlines\r\nand\ta tab",
    "zero\u{200b}width\u{feff}\u{2060}",
    "tags \u{e0041}\u{e0042}",
    "wide 漢字 and e\u{301} and 👩‍👩‍👧",
    "\x7f\u{2028}\u{2029}\u{85}",
];

/// Returns a view with `text` in every untrusted string field.
pub fn hostile(text: &str) -> ClusterView {
    let mut view = busy();
    text.clone_into(&mut view.name);
    text.clone_into(&mut view.data_dir);
    text.clone_into(&mut view.faults[0].text);
    view.nodes[3].run_state = RunState::Halted { reason: text.into(), cause: None };
    change(&mut view.nodes[0], |report| report.notes = vec![text.to_owned()]);
    view
}

/// Returns an attached view with `text` in every string that comes from a remote node.
pub fn hostile_attached(text: &str) -> ClusterView {
    let mut view = drill();
    text.clone_into(&mut view.name);
    for fault in &mut view.faults {
        text.clone_into(&mut fault.text);
        fault.injected_by = fault.injected_by.as_ref().map(|_| text.to_owned());
    }
    for node in &mut view.nodes {
        let reach = node.connection.get_or_insert_default();
        text.clone_into(&mut reach.address);
        text.clone_into(&mut reach.version);
        change(node, |report| report.notes = vec![text.to_owned()]);
    }
    view.nodes[4].run_state = RunState::Unreachable { since: RealTime::ZERO, reason: text.into() };
    view.alarms = vec![Alarm::new(id(1), text.to_owned()), Alarm::new(id(4), text.to_owned())];
    view.session.mode =
        SessionMode::Armed { access: Access::Chaos, remaining: Duration::from_secs(598), reason: text.to_owned() };
    view
}

/// The answer to a command that was applied as entry 132 of term 7.
pub fn applied_answer(reply: &[u8], elapsed_us: u64) -> Answer {
    let outcome = ClientOutcome::Applied { position: LogPosition::new(132, 7), reply: Bytes::copy_from_slice(reply) };
    Answer::Client { outcome, node: Some(NodeId(3)), elapsed: ClusterDuration::from_micros(elapsed_us) }
}

/// Returns the answer to a read that n3 served at log index 132.
pub fn value_answer(reply: &[u8], elapsed_us: u64) -> Answer {
    let outcome = ClientOutcome::Value { index: Index(132), reply: Bytes::copy_from_slice(reply) };
    Answer::Client { outcome, node: Some(NodeId(3)), elapsed: ClusterDuration::from_micros(elapsed_us) }
}
