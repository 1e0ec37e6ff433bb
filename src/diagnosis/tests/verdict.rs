//! Tests for the write status, node presence and their explanations.

use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;

use crate::diagnosis::{Presence, Verdict, count_up, describe_writes, diagnose, presence, spare_voters, verdict};
use crate::model::{
    ActiveFault, ClusterHistory, ClusterView, Hosting, Interruption, LinkRule, LinkState, Links, NodeView, Operation,
    RunState, Target, Topic, grammar,
};
use crate::raft::rng::Rng;
use crate::raft::{Index, LogPosition, MemberChange, NodeId, Role};
use crate::support::board;
use crate::support::screen::Screen;
use crate::support::views::{
    attached, broken_disks, busy, change, drill, election, fresh, healthy, leader_without_contact, partitioned,
    partly_unreachable, stopped,
};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};

fn write_status(view: &ClusterView) -> &'static str {
    verdict(view).name()
}

/// Returns a cluster whose oldest uncommitted entry has waited for `us` microseconds.
fn with_commit_delay(us: u64) -> ClusterView {
    let mut view = healthy(3);
    change(&mut view.nodes[2], |report| {
        report.metrics.uncommitted_us = Some(us);
        report.status.last = LogPosition::new(135, 7);
    });
    view
}

#[test]
fn write_status_degrades_with_commit_delay() {
    // The longest election timeout of these nodes is 300 ms.
    assert!(matches!(verdict(&healthy(3)), Verdict::Ok { per_second: Some(9.7..9.9), .. }));
    assert_eq!(write_status(&with_commit_delay(300_000)), "ok");
    assert_eq!(verdict(&with_commit_delay(700_000)), Verdict::Slow { lasted: ClusterDuration::from_millis(700) });
    assert_eq!(
        verdict(&with_commit_delay(4_200_000)),
        Verdict::Stalled { lasted: Some(ClusterDuration::from_millis(4_200)), is_lower_bound: false }
    );
    let mut view = healthy(3);
    change(&mut view.nodes[2], |report| report.metrics.applied_per_second = 0.0);
    assert_eq!(verdict(&view), Verdict::Idle);
}

#[test]
fn write_status_is_unknown_when_console_is_disconnected() {
    let mut view = attached();
    for node in &mut view.nodes {
        node.connection.as_mut().expect("the node should have connection details").age =
            Some(Duration::from_micros(8_000_000 + node.id.0));
    }
    assert_eq!(verdict(&view), Verdict::Unknown { silence: Some(Duration::from_micros(8_000_001)) });
    for node in &mut view.nodes {
        node.run_state = RunState::Unreachable { since: RealTime::ZERO, reason: "no route to host".into() };
    }
    assert_eq!(
        (verdict(&view), count_up(&view)),
        (Verdict::Unknown { silence: Some(Duration::from_micros(8_000_001)) }, None)
    );
    assert_eq!(write_status(&ClusterView::default()), "unknown");
}

#[test]
fn leader_unreachable_only_from_console_counts_as_up() {
    let mut view = attached();
    view.nodes[2].run_state = RunState::Unreachable { since: RealTime::ZERO, reason: "connection refused".into() };
    view.nodes[2].connection.as_mut().expect("the node should have connection details").age =
        Some(Duration::from_mins(1));
    assert!(matches!(verdict(&view), Verdict::Ok { per_second: None, .. }), "{:?}", verdict(&view));
    assert_eq!(count_up(&view), Some(5));

    // Its followers have yet to notice this cut.
    view.links = vec![LinkState { links: Links::Of(NodeId(3)), rule: LinkRule::Cut { kind: None } }];
    assert!(!verdict(&view).is_healthy(), "{:?}", verdict(&view));
}

#[test]
fn node_counts_as_up_by_contact_with_leader_rather_than_console() {
    let mut view = attached();
    change(&mut view.nodes[2], |report| report.status.peers[0].silent_ticks = 200);
    assert!(matches!(presence(&view, &view.nodes[0]), Presence::Silent { lasted } if lasted.as_secs() >= 2));
    assert_eq!((count_up(&view), spare_voters(&view)), (Some(4), 1));
    // The counts stay the same when the silent node also stops reporting to the console.
    view.nodes[0].connection.as_mut().expect("the node should have connection details").age =
        Some(Duration::from_secs(3));
    assert_eq!((count_up(&view), spare_voters(&view)), (Some(4), 1));
    // n2 stops reporting to the console, but stays up because it responds to the leader.
    view.nodes[1].connection.as_mut().expect("the node should have connection details").age =
        Some(Duration::from_secs(3));
    assert_eq!((count_up(&view), spare_voters(&view)), (Some(4), 1));
}

#[test]
fn joint_config_diagnosis_names_the_voter_set_that_lacks_a_majority() {
    let mut view = healthy(5);
    let both_leave = [MemberChange::Remove(NodeId(4)), MemberChange::Remove(NodeId(5))];
    view.members = view.members.changed(&both_leave).expect("the membership change should be valid");
    assert_eq!(spare_voters(&view), 1, "the smaller voter set should limit the tolerance");
    for node in [0, 3, 4] {
        view.nodes[node].run_state = RunState::Crashed { at: RealTime::ZERO };
    }
    // The new voters have a majority running (two of three), but the old voters do not (two of
    // five).
    let why = diagnose(&view, None).reason;
    assert_eq!(why.brief(), "2 of 5 old voters running, 3 needed");
}

#[test]
fn impaired_nodes_reduce_fault_tolerance() {
    assert_eq!(spare_voters(&healthy(5)), 2);
    let mut view = healthy(5);
    view.links.push(LinkState { links: Links::Of(NodeId(1)), rule: LinkRule::Cut { kind: None } });
    assert_eq!(spare_voters(&view), 1);
    change(&mut view.nodes[1], |report| report.status.quarantined = true);
    assert_eq!(spare_voters(&view), 0);
    let mut view = healthy(5);
    change(&mut view.nodes[1], |report| report.metrics.unsynced_us = Some(20_000_000));
    assert_eq!((count_up(&view), spare_voters(&view)), (Some(5), 1), "it is up, and cannot acknowledge anything");
}

#[test]
fn write_stall_is_timed_from_leader_step_down_before_followers_notice() {
    let mut view = healthy(3);
    change(&mut view.nodes[2], |report| {
        report.status.role = Role::Follower;
        report.status.leader = None;
        report.metrics.since_leader_us = 2_000_000;
    });
    // The followers have not noticed that the leader stepped down.
    assert_eq!(view.nodes[0].leader, Some(NodeId(3)));
    assert_eq!(verdict(&view), Verdict::Stalled { lasted: Some(ClusterDuration::from_secs(2)), is_lower_bound: false });
    assert_eq!(describe_writes(&view), "writes stalled for 2.0s: no leader, an election is due");
}

/// Generates a view with random failures.
fn any_view(seed: u64) -> ClusterView {
    let mut rng = Rng::new(seed);
    let views = [
        healthy,
        |_| partitioned(),
        |_| election(),
        |_| partly_unreachable(),
        |_| fresh(),
        |_| busy(),
        |_| leader_without_contact(),
    ];
    let mut view = views[rng.below(views.len() as u64) as usize](1 + 2 * rng.below(3));
    view.stopped = rng.chance(1, 20);
    for node in &mut view.nodes {
        let age = [50_000, 900_000, 1_100_000, 30_000_000][rng.below(4) as usize];
        if let Some(connection) = &mut node.connection {
            connection.age = Some(Duration::from_micros(age));
        }
        if rng.chance(1, 4) {
            node.run_state = match rng.below(5) {
                0 => RunState::Crashed { at: RealTime::from_micros(1) },
                1 => RunState::Paused,
                2 => RunState::Halted { reason: "its disk failed".into(), cause: None },
                3 => RunState::Starting,
                _ => RunState::Unreachable { since: RealTime::from_micros(1), reason: "refused".into() },
            };
        }
        if node.native.is_some() {
            change(node, |report| {
                report.metrics.uncommitted_us = (rng.below(2) > 0).then(|| rng.below(5_000_000));
                report.metrics.since_leader_us = rng.below(2_000_000);
                report.metrics.applied_per_second = rng.below(3) as f32;
                report.status.quarantined = rng.chance(1, 8);
                if rng.chance(1, 8) {
                    report.status.role = Role::Candidate;
                    report.status.leader = None;
                }
            });
        }
    }
    view
}

proptest! {
    #[test]
    fn only_unhealthy_writes_have_an_explanation(seed: u64) {
        let view = any_view(seed);
        let verdict = verdict(&view);
        prop_assert_eq!(verdict.is_healthy(), diagnose(&view, None).findings.iter().all(|it| !it.kind.is_about_writes()), "{:?}", verdict);
        prop_assert!(!describe_writes(&view).contains('\n'));
        prop_assert!(count_up(&view).is_none_or(|up| spare_voters(&view) <= up && up <= view.nodes.len()));
        if verdict.is_healthy() {
            let reports = |node: &NodeView| node.connection.as_ref().and_then(|connection| connection.age).unwrap_or_default().as_secs() < 1;
            prop_assert!(!view.stopped && view.nodes.iter().any(reports));
            let runs = |voter| view.node(voter).is_some_and(|node| !matches!(node.run_state, RunState::Crashed { .. } | RunState::Paused | RunState::Halted { .. }));
            prop_assert!(view.members.is_majority(runs));
        }
    }
}

fn fault(text: &str) -> ActiveFault {
    let (nodes, disk_delay) = match grammar::parse(text) {
        Ok(Operation::SlowDisk { delay, .. }) => ((1..=5).map(NodeId).collect(), Some(delay)),
        _ => (Vec::new(), None),
    };
    ActiveFault {
        number: 1,
        text: text.to_owned(),
        nodes,
        disk_delay,
        since: ClusterTime::from_micros(1),
        is_ours: true,
        ..Default::default()
    }
}

fn assert_explanation(view: &ClusterView, expected: &str, remedy: Option<Operation>) {
    let explanation = diagnose(view, None);
    assert_eq!((explanation.reason.to_string().as_str(), explanation.remedy), (expected, remedy));
}

#[test]
fn write_stall_explanation_names_cause_and_remedy_if_one_exists() {
    assert_explanation(&stopped(), "the cluster's clock is stopped", Some(Operation::Resume));
    assert_explanation(&ClusterView::default(), "no node reports to this console; the cluster may be working", None);

    let mut view = healthy(3);
    view.nodes[0].run_state = RunState::Crashed { at: RealTime::from_micros(1) };
    view.nodes[1].run_state = RunState::Paused;
    assert_explanation(
        &view,
        "1 of 3 nodes running, 2 needed: n1 is down, n2 is frozen",
        Some(Operation::Restart(Target::Node(NodeId(1)))),
    );
    view.session.hosting = Hosting::Attached;
    assert_explanation(&view, "1 of 3 nodes running, 2 needed: n1 is down, n2 is frozen", None);

    let mut view = leader_without_contact();
    for one in 1..=5 {
        view.links.push(LinkState { links: Links::Of(NodeId(one)), rule: LinkRule::Cut { kind: None } });
    }
    view.faults = vec![fault("partition 1/2/3/4/5")];
    assert_explanation(&view, "no 3 nodes are connected: partition 1/2/3/4/5", Some(Operation::Heal));

    assert_explanation(
        &leader_without_contact(),
        "leader n3 reaches only 1 node and needs 3: n1 n2 n4 n5 have been silent for 5.0s",
        None,
    );

    assert_explanation(&election(), "no leader, n4 has 2 of 3 votes, no response from n2 n3 n5", None);
    let mut view = election();
    view.faults = vec![fault("slow-disk all 1s")];
    let disks = "the disks of n1 n2 n4 n5 are slow (1.0s)";
    assert_explanation(&view, &format!("no leader, votes are delayed: {disks}"), Some(Operation::Heal));
    assert_explanation(&fresh(), "no leader, and no data from n5", None);
}

#[test]
fn uncommitted_entry_lists_missing_replicas() {
    let mut view = with_commit_delay(4_200_000);
    let durable = |view: &mut ClusterView, position: usize, index| {
        change(&mut view.nodes[position], |report| report.status.durable = Index(index));
    };
    durable(&mut view, 2, 131);
    for position in [0, 1, 2] {
        // At a pace of 1/5, 20 s of real time is 4 s of cluster time.
        change(&mut view.nodes[position], |report| report.metrics.unsynced_us = Some(20_000_000));
    }
    let disks = "the disks of n1 n2 n3 are slow (4.0s)";
    assert_explanation(&view, &format!("entry 132 is on 0 of 2 disks needed: {disks}"), None);
    view.faults = vec![fault("slow-disk all 4s")];
    assert_explanation(&view, &format!("entry 132 is on 0 of 2 disks needed: {disks}"), Some(Operation::Heal));

    let mut view = with_commit_delay(4_200_000);
    durable(&mut view, 2, 135);
    view.nodes[0].run_state = RunState::Crashed { at: RealTime::from_micros(1) };
    view.links = vec![LinkState {
        links: Links::One { from: NodeId(3), to: NodeId(2) },
        rule: LinkRule::Loss { per_million: 500_000 },
    }];
    let restart = Some(Operation::Restart(Target::Node(NodeId(1))));
    assert_explanation(&view, "entry 132 is on 1 of 2 disks needed: n1 is down, n3>n2 loses 50% of messages", restart);
}

fn explain_topic(view: &ClusterView, topic_text: &str) -> String {
    diagnose(view, None).about(view, Topic::parse(topic_text).expect("the topic should parse")).message()
}

#[test]
fn why_with_node_or_entry_argument_describes_its_current_state() {
    let view = healthy(3);
    assert_eq!(explain_topic(&view, ""), "writes ok, 9.8/s");
    assert_eq!(explain_topic(&view, "n1"), "n1 is up and has every entry");
    assert_eq!(explain_topic(&view, "leader"), "n3 is up and has every entry");
    assert_eq!(explain_topic(&view, "n9"), "there is no n9 in this cluster");
    assert_eq!(explain_topic(&view, "entry 131"), "entry 131 is committed");
    assert_eq!(explain_topic(&view, "entry 132"), "there is no entry 132 yet, the last is 131");
    let view = busy();
    assert_eq!(explain_topic(&view, ""), "writes ok, 9.8/s, but n5 is down; try `restart n5`");
    assert_eq!(explain_topic(&view, "n5"), "n5 is down; try `restart n5`");
    assert_eq!(explain_topic(&view, "n2"), "n3>n2 delays messages by 80ms; try `heal`");
    assert_eq!(explain_topic(&view, "entry 130"), "entry 130 is on enough disks and about to be committed");
    let view = broken_disks();
    assert_eq!(explain_topic(&view, "1"), "n1 is receiving a snapshot (71%)");
    assert_eq!(explain_topic(&view, "2"), "n2 is in quarantine");
    assert_eq!(explain_topic(&view, "4"), "n4 halted; try `restart n4`");
    assert_eq!(
        explain_topic(&election(), "leader"),
        describe_writes(&election()).split_once(": ").expect("the message should include a reason").1
    );
}

#[test]
fn remedy_is_offered_only_with_permission() {
    let mut view = drill();
    view.links = vec![LinkState { links: Links::All, rule: LinkRule::Cut { kind: None } }];
    assert!(explain_topic(&view, "").ends_with("; try `heal`"), "{}", explain_topic(&view, ""));
    let offers = |view: &ClusterView| Screen::new(80, 24, view.clone()).keys("w").shows(&["Enter", "heal"]);
    assert!(offers(&view), "armed for a drill");
    view.session.max_access = crate::model::Access::Viewer;
    assert!(!offers(&view), "a viewer should not be offered the remedy");
}

/// Returns a three-node cluster in which every disk is stalled.
fn stalled_disks() -> ClusterView {
    let mut view = with_commit_delay(4_200_000);
    for index in [0, 1, 2] {
        // At a pace of 1/5, 20 s of real time is 4 s of cluster time.
        change(&mut view.nodes[index], |report| report.metrics.unsynced_us = Some(20_000_000));
    }
    view.faults = vec![fault("slow-disk all 4s")];
    view
}

/// Returns a cluster in which every node is isolated.
fn all_isolated() -> ClusterView {
    let mut view = leader_without_contact();
    view.links = vec![LinkState { links: Links::All, rule: LinkRule::Cut { kind: None } }];
    view.faults = vec![fault("partition 1/2/3/4/5")];
    view
}

/// Returns a cluster that has no leader after four elections.
fn split_votes() -> ClusterView {
    let mut view = election();
    for node in &mut view.nodes {
        change(node, |report| (report.metrics.recent.campaigns, report.metrics.since_leader_us) = (4, 1_900_000));
    }
    view
}

/// Returns an attached five-node cluster with `change` applied.
fn attached_with(change: impl FnOnce(&mut ClusterView)) -> ClusterView {
    let mut view = attached();
    change(&mut view);
    view
}

#[test]
fn header_shows_cause_duration_and_remedy_in_80_columns() {
    let lost = |view: &mut ClusterView| {
        view.nodes.iter_mut().for_each(|node| {
            node.connection.as_mut().expect("the node should have connection details").age =
                Some(Duration::from_secs(8));
        });
        board::mark_unreported(view, 5, "no reports from any node for 8s");
    };
    let hangs = |view: &mut ClusterView| {
        view.nodes[0].connection.as_mut().expect("the node should have connection details").age =
            Some(Duration::from_secs(4));
        change(&mut view.nodes[2], |report| report.status.peers[0].silent_ticks = 400);
        board::mark_unreported(view, 1, "no reports from n1 for 4s");
    };
    let others = |view: &mut ClusterView| {
        view.clients = crate::model::ClientsView::default();
        change(&mut view.nodes[2], |report| report.metrics.applied_per_second = 50.0);
    };
    let mut cut = healthy(5);
    cut.links = vec![LinkState { links: Links::Of(NodeId(3)), rule: LinkRule::Cut { kind: None } }];
    cut.faults = vec![fault("isolate n3")];
    let since_3_s = |mut view: ClusterView| {
        let interruption = Interruption {
            is_lower_bound: false,
            logged: None,
            began: view.now.saturating_sub(ClusterDuration::from_secs(3)),
            noticed: None,
            elected: None,
            ended: None,
            view: Arc::new(view.clone()),
        };
        view.history = Arc::new(ClusterHistory { interruptions: vec![interruption], ..ClusterHistory::default() });
        view
    };
    let mut disk = healthy(5);
    change(&mut disk.nodes[0], |report| report.metrics.unsynced_us = Some(20_000_000));
    let mut quarantined = healthy(5);
    change(&mut quarantined.nodes[0], |report| report.status.quarantined = true);
    let situations = [
        ("every disk stalls", stalled_disks()),
        ("no two nodes are connected", all_isolated()),
        ("this console has lost its network", attached_with(lost)),
        ("a node hangs", attached_with(hangs)),
        ("others write", attached_with(others)),
        ("the leader was just cut off", since_3_s(cut)),
        ("the majority is down", {
            let mut view = healthy(5);
            view.nodes[..3]
                .iter_mut()
                .for_each(|node| node.run_state = RunState::Crashed { at: RealTime::from_micros(1) });
            since_3_s(view)
        }),
        ("the disk of a follower stalls", disk),
        ("a follower is in quarantine", quarantined),
        ("two nodes call themselves leader", partitioned()),
        ("no node gets enough votes", election()),
        ("votes are split again and again", split_votes()),
    ];
    let mut text = String::new();
    for (case, view) in situations {
        let picture = Screen::new(80, 24, view).text();
        // The cause is on the notice line.
        let all: Vec<_> = picture.lines().map(str::trim_end).collect();
        let lines = [all[0], all[22]];
        assert!(!lines[1].split('│').next().unwrap_or_default().contains('…'), "{case}: {}", lines[1]);
        text += &[case, "\n", &lines.join("\n"), "\n\n"].concat();
    }
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/status/header.txt");
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&path, &text).expect("the golden file should be writable");
    }
    let expected = std::fs::read_to_string(&path).expect("the golden file should be readable");
    assert_eq!(text, expected, "if the change is intended, rerun with BLESS=1 and review the diff");
}

#[test]
fn w_key_shows_diagnosis_and_enter_applies_remedy() {
    let mut screen = Screen::new(80, 24, all_isolated());
    screen.keys("w");
    assert!(screen.shows(&["because", "no 3 nodes are connected: partition 1/2/3/4/5"]), "{}", screen.text());
    assert!(screen.shows(&["Enter", "heal"]), "{}", screen.text());
    screen.keys("<enter>");
    assert_eq!(screen.take_requests(), [Operation::Heal]);
    let mut screen = Screen::new(80, 24, healthy(3));
    screen.keys("w<enter>");
    assert_eq!(screen.take_requests(), [], "a healthy cluster should have no remedy");
}
