//! Tests the message and the remedy of every diagnosis.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use crate::diagnosis::{HistoryTracker, Reason, diagnose};
use crate::model::{
    ActiveFault, Alarm, AlarmKind, Backlog, ClusterEvent, ClusterEventKind, ClusterHistory, ClusterView, DatabaseSize,
    Interruption, LedTerm, LinkRule, LinkState, Links, LoneCandidate, NativeReport, NodeEnvironment, NodeView,
    PastLeader, PeakLag, Polling, RefusedVote, ReplacedRun, Return, RunState, Topic, Vitals,
};
use crate::raft::event::{ProgressMode, StepDownReason, VoteRefusal};
use crate::raft::{
    Cause, Configuration, Event, EventKind, Index, LogPosition, MemberChange, NodeId, PeerStatus, Role, Term,
};
use crate::support::views::{
    attached, broken_disks, busy, change, election, fresh, healthy, leader_without_contact, partitioned, stopped,
    term_runs,
};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};

/// Returns `view` with `change` applied.
fn with(mut view: ClusterView, change: impl FnOnce(&mut ClusterView)) -> ClusterView {
    change(&mut view);
    view
}

/// Returns `view` with one node's report modified.
fn node(view: ClusterView, number: usize, report: impl FnOnce(&mut NativeReport)) -> ClusterView {
    with(view, |view| change(&mut view.nodes[number - 1], report))
}

fn crashed(mut view: ClusterView, nodes: &[usize]) -> ClusterView {
    for node in nodes {
        view.nodes[node - 1].run_state = RunState::Crashed { at: RealTime::from_micros(1) };
    }
    view
}

/// Returns three running nodes that have had no leader for `since`.
fn leaderless(since: ClusterTime) -> ClusterView {
    let mut view = healthy(3);
    for one in &mut view.nodes {
        change(one, |report| {
            report.status.role = Role::Follower;
            report.status.leader = None;
            report.metrics.since_leader_us = since.as_micros();
        });
    }
    view
}

fn cut(mut view: ClusterView, from: u64, to: u64) -> ClusterView {
    let links = Links::One { from: NodeId(from), to: NodeId(to) };
    view.links.push(LinkState { links, rule: LinkRule::Cut { kind: None } });
    view
}

fn lossy(mut view: ClusterView) -> ClusterView {
    view.links.push(LinkState { links: Links::All, rule: LinkRule::Loss { per_million: 600_000 } });
    view.faults.push(ActiveFault { text: "loss all 60%".into(), is_ours: true, ..ActiveFault::default() });
    view
}

/// Returns a cluster whose leader, n3, has entries waiting to commit.
fn waiting() -> ClusterView {
    node(healthy(3), 3, |report| {
        report.metrics.uncommitted_us = Some(4_200_000);
        report.status.last = LogPosition::new(135, 7);
        report.status.durable = Index(135);
    })
}

/// Returns a cluster in which the leader's progress record for n1 is modified.
fn follower(update: impl FnOnce(&mut PeerStatus)) -> ClusterView {
    node(waiting(), 3, |report| update(&mut report.status.peers[0]))
}

fn candidate(report: &mut NativeReport, refusals: &[u64]) {
    report.status.role = Role::Candidate;
    report.status.votes = vec![report.status.id];
    report.status.refusals = refusals.iter().copied().map(NodeId).collect();
}

fn refuses(report: &mut NativeReport, candidate: u64, reason: VoteRefusal) {
    report.metrics.recent.refused = vec![RefusedVote { candidate: NodeId(candidate), pre_vote: false, reason }];
}

fn past(mut view: ClusterView, past: ClusterHistory) -> ClusterView {
    view.history = Arc::new(past);
    view
}

fn led(leaders: &[(u64, u64, u64)]) -> ClusterHistory {
    let one = |(term, leader, since): &(u64, u64, u64)| PastLeader {
        term: Term(*term),
        leader: NodeId(*leader),
        since: ClusterTime::from_micros(*since),
    };
    ClusterHistory { leaders: leaders.iter().map(one).collect(), ..ClusterHistory::default() }
}

type Case = (&'static str, ClusterView, &'static str);

fn write_cases() -> Vec<Case> {
    let both_leave = [MemberChange::Remove(NodeId(4)), MemberChange::Remove(NodeId(5))];
    let joint = |view: &mut ClusterView| {
        view.members = view.members.changed(&both_leave).expect("the membership change should be valid");
    };
    let unreachable = |view: &mut ClusterView| {
        for node in &mut view.nodes {
            node.run_state = RunState::Unreachable { since: RealTime::ZERO, reason: "connection refused".into() };
            node.connection.as_mut().expect("the node should have connection details").age =
                Some(Duration::from_secs(8));
        }
    };
    let unheard = |view: &mut ClusterView| {
        view.nodes[2].connection.as_mut().expect("the node should have connection details").age =
            Some(Duration::from_secs(8));
        for index in [0, 1, 3, 4] {
            change(&mut view.nodes[index], |report| report.metrics.uncommitted_us = Some(4_000_000));
        }
    };
    let all_apart = |view: &mut ClusterView| {
        view.links = vec![LinkState { links: Links::All, rule: LinkRule::Cut { kind: None } }];
        view.faults = vec![ActiveFault { text: "partition 1/2/3/4/5".into(), is_ours: true, ..ActiveFault::default() }];
    };
    vec![
        ("all is well", healthy(3), ""),
        ("one is down", busy(), ""),
        ("the clock stands still", stopped(), ""),
        ("nothing was ever heard", ClusterView::default(), ""),
        ("the console is cut off", with(attached(), unreachable), ""),
        ("the leader is not heard here", with(attached(), unheard), ""),
        ("a majority is down", crashed(healthy(3), &[1, 2]), ""),
        ("the old voters lack a majority", crashed(with(healthy(5), joint), &[1, 4, 5]), ""),
        ("no two reach each other", with(leader_without_contact(), all_apart), ""),
        ("the leader hears nobody", leader_without_contact(), ""),
        ("disks", node(waiting(), 1, |report| report.metrics.unsynced_us = Some(20_000_000)), ""),
        (
            "an entry of an earlier term",
            node(waiting(), 3, |report| {
                report.status.terms = term_runs(&[(97, 5), (104, 6), (134, 7)]);
                report.status.peers.iter_mut().for_each(|peer| peer.match_index = Index(133));
            }),
            "",
        ),
        (
            "enough copies",
            node(waiting(), 3, |report| report.status.peers.iter_mut().for_each(|peer| peer.match_index = Index(135))),
            "",
        ),
    ]
}

fn disrupted() -> ClusterView {
    let returned = Some(Return { term: Term(8), at: ClusterTime::from_secs(2) });
    let lone_candidates = vec![LoneCandidate { node: NodeId(1), leader: NodeId(3), term: Term(3), returned }];
    ClusterView {
        history: Arc::new(ClusterHistory { lone_candidates, ..led(&[(3, 3, 1)]) }),
        ..leaderless(ClusterTime::from_millis(250))
    }
}

fn election_cases() -> Vec<Case> {
    let split = with(leaderless(ClusterTime::from_millis(900)), |view| {
        for one in &mut view.nodes {
            change(one, |report| report.metrics.recent.campaigns = 4);
        }
    });
    let refused = node(leaderless(ClusterTime::from_millis(250)), 1, |report| candidate(report, &[2, 3]));
    let refused = node(refused, 2, |report| refuses(report, 1, VoteRefusal::AlreadyVoted(NodeId(3))));
    let refused = node(refused, 3, |report| refuses(report, 1, VoteRefusal::JustStarted));
    let newest = node(leaderless(ClusterTime::from_millis(900)), 2, |report| {
        report.status.last = LogPosition::new(135, 7);
        report.status.quarantined = true;
    });
    let doubtful = node(leaderless(ClusterTime::from_millis(900)), 2, |report| {
        report.status.quarantined = true;
        refuses(report, 3, VoteRefusal::Quarantined);
    });
    let stepping = |why: StepDownReason| {
        let led = |term| LedTerm { term: Term(term), ended: Some(why) };
        let view = node(leaderless(ClusterTime::from_millis(900)), 1, |report| {
            report.metrics.recent.led = vec![led(5), led(7)];
        });
        node(view, 2, |report| report.metrics.recent.led = vec![led(6)])
    };
    let disks = with(leaderless(ClusterTime::from_millis(900)), |view| {
        for index in [0, 1] {
            change(&mut view.nodes[index], |report| report.metrics.unsynced_us = Some(20_000_000));
        }
    });
    vec![
        ("an election", election(), ""),
        ("nothing happens yet", leaderless(ClusterTime::from_millis(250)), ""),
        ("a node was never heard", fresh(), ""),
        ("voters refuse", refused, ""),
        ("split votes", split, ""),
        ("a node that campaigned alone has returned", disrupted(), ""),
        ("votes are lost", lossy(leaderless(ClusterTime::from_millis(900))), ""),
        ("votes wait for disks", disks, ""),
        ("who has the newest log may not lead", crashed(newest, &[3]), ""),
        ("one is down, one in quarantine", crashed(doubtful, &[1]), ""),
        ("leaders lose the others", lossy(stepping(StepDownReason::LostQuorum)), ""),
        ("the disks of leaders stall", stepping(StepDownReason::DiskStalled), ""),
    ]
}

fn node_cases() -> Vec<Case> {
    let replaced = node(healthy(3), 1, |report| {
        let from = Index(124);
        let to = Index(126);
        report.metrics.recent.replaced = vec![ReplacedRun { from, to, by: Some(NodeId(3)), term: Term(7) }];
    });
    let catches_up = with(follower(|one| one.match_index = Index(35)), |view| {
        let lag = PeakLag { node: NodeId(1), at: view.now.saturating_sub(ClusterDuration::from_secs(1)), entries: 600 };
        view.history = Arc::new(ClusterHistory { lags: vec![lag], ..ClusterHistory::default() });
    });
    let only_here = with(attached(), |view| {
        view.nodes[0].run_state = RunState::Unreachable { since: RealTime::ZERO, reason: "connection refused".into() };
    });
    vec![
        ("in step", healthy(3), "n1"),
        ("no member", healthy(3), "n9"),
        ("down", crashed(healthy(3), &[1]), "n1"),
        ("paused", with(healthy(3), |view| view.nodes[0].run_state = RunState::Paused), "n1"),
        ("halted", broken_disks(), "n4"),
        ("starting", fresh(), "n5"),
        ("heard by its leader alone", only_here, "n1"),
        ("cut in one direction", cut(healthy(3), 3, 1), "n1"),
        ("silent", follower(|one| one.silent_ticks = 400), "n1"),
        ("in quarantine", broken_disks(), "n2"),
        ("receiving a snapshot", broken_disks(), "n1"),
        ("on a bad link", lossy(follower(|one| one.match_index = Index(120))), "n1"),
        (
            "with a slow disk",
            node(follower(|one| one.match_index = Index(120)), 1, |report| {
                report.metrics.unsynced_us = Some(9_000_000);
            }),
            "n1",
        ),
        ("probed", follower(|one| (one.match_index, one.mode) = (Index(120), ProgressMode::Probe)), "n1"),
        (
            "with a full window",
            follower(|one| {
                one.match_index = Index(100);
                one.next_index = Index(120);
                one.in_flight_messages = 64;
            }),
            "n1",
        ),
        ("catching up", catches_up, "n1"),
        ("behind", follower(|one| one.match_index = Index(134)), "n1"),
        (
            "busy with its state",
            node(healthy(3), 1, |report| (report.status.commit, report.status.applied) = (Index(4_131), Index(131))),
            "n1",
        ),
        ("deposed", partitioned(), "n1"),
        ("two leaders", partitioned(), "leader"),
        ("committed", healthy(3), "entry 131"),
        ("not written", healthy(3), "entry 132"),
        ("to be replaced", partitioned(), "entry 125"),
        ("replaced", replaced, "entry 125"),
    ]
}

fn topic_cases() -> Vec<Case> {
    let new_leader = node(healthy(3), 3, |report| {
        report.status.terms = term_runs(&[(97, 5), (104, 6)]);
        report.status.last = LogPosition::new(131, 6);
    });
    let is_busy = node(follower(|one| one.match_index = Index(120)), 3, |report| {
        report.metrics.recent.is_busy = true;
        report.status.uncommitted_bytes = 32 << 20;
    });
    let joint = node(healthy(3), 3, |report| report.status.configuration = report.status.configuration.at(Index(132)));
    let moved = led(&[(3, 1, 2_000_000), (4, 2, 12_000_000), (5, 1, 22_000_000), (7, 3, 40_000_000)]);
    let lost = node(past(healthy(3), moved), 1, |report| {
        report.metrics.recent.led = vec![LedTerm { term: Term(5), ended: Some(StepDownReason::LostQuorum) }];
    });
    let interrupted = Interruption {
        is_lower_bound: false,
        logged: None,
        began: ClusterTime::from_secs(30),
        noticed: Some(ClusterTime::from_millis(30_250)),
        elected: Some(ClusterTime::from_millis(30_400)),
        ended: Some(ClusterTime::from_millis(30_450)),
        view: Arc::new(crashed(healthy(3), &[1, 2])),
    };
    vec![
        ("a link works", healthy(3), "n1>n2"),
        ("reads are answered", healthy(3), "reads"),
        ("a new leader", new_leader, "reads"),
        ("commands are taken", healthy(3), "refusals"),
        ("too many wait", is_busy, "refusals"),
        (
            "leadership moves",
            node(healthy(3), 3, |report| report.metrics.recent.transfer = Some(NodeId(1))),
            "refusals",
        ),
        ("members change", joint, "refusals"),
        ("one leader", past(healthy(3), led(&[(7, 3, 2_000_000)])), "elections"),
        ("many leaders", lost, "elections"),
        ("two may fail", healthy(5), "failures"),
        ("none may fail", crashed(healthy(3), &[1]), "failures"),
        ("never", healthy(3), "outage"),
        (
            "once",
            past(healthy(3), ClusterHistory { interruptions: vec![interrupted], ..ClusterHistory::default() }),
            "outage",
        ),
    ]
}

/// Returns three polled members that report their Raft state but no metrics.
fn polled(change: impl FnOnce(&mut ClusterView)) -> ClusterView {
    let mut view = healthy(3);
    for node in &mut view.nodes {
        let polling = Polling { interval: Duration::from_millis(500), is_warm: true, ..Polling::default() };
        node.native = None;
        node.followers = None;
        node.environment = NodeEnvironment::default();
        node.vitals = Vitals { polling: Some(polling), ..Vitals::default() };
    }
    with(view, change)
}

fn polled_cases() -> Vec<Case> {
    let is_full = Alarm::of_kind(NodeId(1), AlarmKind::NoSpace, "alarm NOSPACE refuses writes".into());
    let foreign = Alarm::of_kind(NodeId(9), AlarmKind::OtherCluster { is_member: false }, "another cluster".into());
    let alone = |view: &mut ClusterView| {
        view.nodes.truncate(1);
        view.members = Configuration::unknown();
        view.nodes[0].leader = None;
        view.nodes[0].vitals.since_leader = Some(ClusterDuration::from_secs(9));
    };
    vec![
        ("too little is reported", polled(|_| {}), ""),
        ("the database is full", polled(|view| view.alarms = vec![is_full]), ""),
        ("one member runs, and does not list the others", polled(alone), ""),
        ("no bytes are counted", polled(|_| {}), "n1>n2"),
        ("an endpoint is of another cluster", idle_polled(|view| view.alarms = vec![foreign]), ""),
    ]
}

/// Returns a polled cluster whose members report an empty backlog and a database size. Each member
/// has had its role for a minute.
fn idle_polled(change: impl FnOnce(&mut ClusterView)) -> ClusterView {
    let view = polled(|view| {
        for vitals in view.nodes.iter_mut().map(|node| &mut node.vitals) {
            vitals.backlog = Backlog::Empty;
            vitals.since_leader = Some(ClusterDuration::ZERO);
            vitals.in_role_for = Some(ClusterDuration::from_secs(60));
            vitals.database = Some(DatabaseSize { bytes: 1, in_use_bytes: None, quota_bytes: None, growth: None });
        }
    });
    with(view, change)
}

fn refuse_connections(node: &mut NodeView) {
    node.run_state = RunState::Unreachable { since: RealTime::ZERO, reason: "connection refused".into() };
}

#[test]
fn leader_exit_is_not_diagnosed_as_disk_problem() {
    let view = idle_polled(|view| view.nodes.iter_mut().filter(|node| node.is_leader()).for_each(refuse_connections));
    assert!(diagnose(&view, None).all().all(|finding| finding.kind != crate::diagnosis::Kind::DiskStuck));
    assert!(!diagnose(&view, None).message().contains("disk"));
}

#[test]
fn state_is_unknown_when_all_polls_fail() {
    let view = idle_polled(|view| view.nodes.iter_mut().for_each(refuse_connections));
    assert_eq!(diagnose(&view, None).reason.name(), "view-lost");
    assert_eq!(crate::diagnosis::count_up(&view), None);
}

/// Extracts the names of all `Reason` variants from the source code.
fn names() -> Vec<String> {
    let source = include_str!("../reasons/reason.rs");
    let names = source
        .split("impl Reason")
        .nth(1)
        .and_then(|rest| rest.split("is_good").next())
        .expect("the source should contain `impl Reason`");
    names.lines().filter_map(|line| Some(line.split("=> \"").nth(1)?.split('"').next()?.to_owned())).collect()
}

#[test]
fn every_diagnosis_matches_golden_file() {
    let mut text = String::new();
    let mut seen = Vec::new();
    for (title, cases) in [
        ("writes", write_cases()),
        ("elections", election_cases()),
        ("nodes and entries", node_cases()),
        ("questions", topic_cases()),
        ("other engines", polled_cases()),
    ] {
        let _ = writeln!(text, "# {title}");
        for (case, view, topic_text) in cases {
            let explanation =
                diagnose(&view, None).about(&view, Topic::parse(topic_text).expect("the topic should parse"));
            let remedy = explanation
                .remedy
                .as_ref()
                .map_or_else(String::new, |it| format!("\n  > {}", crate::model::grammar::print(it)));
            let topic_text = if topic_text.is_empty() { String::new() } else { format!(" (why {topic_text})") };
            let _ =
                writeln!(text, "\n{case}{topic_text}: {}\n  {}{remedy}", explanation.reason.name(), explanation.reason);
            seen.push(explanation.reason.name());
        }
        text += "\n";
    }
    let unseen: Vec<_> = names().into_iter().filter(|name| !seen.contains(&name.as_str())).collect();
    assert!(unseen.is_empty(), "no case has the reason {unseen:?}");
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/status/causes.txt");
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&path, &text).expect("the golden file should be writable");
    }
    assert_eq!(
        text,
        std::fs::read_to_string(&path).expect("the golden file should be readable"),
        "if the change is intended, rerun with BLESS=1 and review the diff"
    );
}

fn cluster_event(at: ClusterTime, kind: EventKind) -> ClusterEvent {
    let event = Event { term: Term(8), cause: Cause::Tick, kind };
    ClusterEvent { number: 1, at, kind: ClusterEventKind::Node { node: NodeId(1), event } }
}

#[test]
fn finished_outage_is_split_into_phases() {
    let mut history = HistoryTracker::default();
    let mut see = |mut view: ClusterView, now: ClusterTime, events: &[(u64, EventKind)]| {
        for (at, kind) in events {
            history.record_event(&cluster_event(ClusterTime::from_micros(*at), kind.clone()));
        }
        view.now = now;
        view.session.hosting = crate::model::Hosting::Attached;
        let ended = history.record_view(&mut view);
        (view, ended.map(|outage| outage.outage(now)))
    };
    let committed = |index| EventKind::Committed { index: Index(index) };
    see(healthy(3), ClusterTime::from_secs(1), &[(990_000, committed(130))]);
    let down = || crashed(leaderless(ClusterTime::from_millis(250)), &[3]);
    see(down(), ClusterTime::from_millis(1_250), &[]);
    let campaign = EventKind::BecamePreCandidate { campaign_term: Term(8) };
    see(down(), ClusterTime::from_millis(1_300), &[(1_280_000, campaign)]);
    let (view, reported) = see(
        healthy(3),
        ClusterTime::from_millis(1_500),
        &[(1_400_000, EventKind::BecameLeader), (1_450_000, committed(131))],
    );
    let Reason::Interrupted { outage, .. } = diagnose(&view, None).about(&view, Topic::Outage).reason else {
        panic!("{:?}", view.history)
    };
    let parts = (outage.duration, outage.detect, outage.elect, outage.commit);
    let ms = ClusterDuration::from_millis;
    assert_eq!(parts, (ms(450), Some(ms(280)), Some(ms(120)), Some(ms(50))));
    assert_eq!(reported, Some(outage), "the outage should be reported when it ends");
    assert_eq!(outage.to_string(), "450ms (detect 280ms, elect 120ms, first commit 50ms)");
}

#[test]
fn leader_and_outage_history_stays_bounded_over_many_elections() {
    let mut history = HistoryTracker::default();
    let mut view = healthy(3);
    for round in 0..500u64 {
        let mut now =
            if round % 2 == 0 { healthy(3) } else { crashed(leaderless(ClusterTime::from_millis(250)), &[3]) };
        now.now = ClusterTime::from_micros(round * 1_000_000);
        change(&mut now.nodes[2], |report| report.status.hard_state.current_term = Term(round + 1));
        history.record_event(&cluster_event(now.now, EventKind::BecameLeader));
        history.record_view(&mut now);
        view = now;
    }
    assert!((10..100).contains(&view.history.leaders.len()), "{}", view.history.leaders.len());
    assert!((10..100).contains(&view.history.interruptions.len()), "{}", view.history.interruptions.len());
    assert!(view.history.interruptions.iter().all(|one| *one.view.history == ClusterHistory::default()));
}
