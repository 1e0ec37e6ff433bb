//! Tests for link diagnosis and maintenance warnings.

use std::time::Duration;

use crate::diagnosis::{Kind, diagnose, spare_voters, verdict};
use crate::model::cluster_view::LinkState;
use crate::model::grammar::parse;
use crate::model::topology::Topology;
use crate::model::topology::links::Reachability;
use crate::model::{ClockOffset, ClusterView, ConnectionInfo, DiskSpace, Hosting, LinkRule, Links, Operation};
use crate::raft::NodeId;
use crate::support::probes::{probe, silence};
use crate::support::views::healthy;
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);

fn probed() -> ClusterView {
    let mut view = healthy(3);
    probe(&mut view);
    view
}

fn explain_topic(view: &ClusterView, topic_text: &str) -> String {
    let Ok(Operation::Why(topic)) = parse(&format!("why {topic_text}")) else { panic!("{topic_text} is not a topic") };
    diagnose(view, None).about(view, topic).message()
}

fn broken_links(view: &ClusterView) -> String {
    let findings = diagnose(view, None);
    findings.all().filter(|finding| finding.kind == Kind::LinkDown).map(|finding| finding.text.clone()).collect()
}

#[test]
fn broken_follower_link_is_reported_while_writes_succeed() {
    let mut view = probed();
    assert_eq!((broken_links(&view), spare_voters(&view)), (String::new(), 1));
    silence(&mut view, 1, 2, 9_000_000);
    assert!(verdict(&view).is_healthy());
    assert_eq!(broken_links(&view), "n1 cannot reach n2 (no fault injected)");
    assert!(
        explain_topic(&view, "").ends_with("but n1 cannot reach n2 (no fault injected)"),
        "{}",
        explain_topic(&view, "")
    );
    assert_eq!(explain_topic(&view, "n1"), "n1 cannot reach n2 (no fault injected)");
    assert_eq!(
        Topology::of(&view).measured_link(N1, N2).reachability,
        Reachability::Closed { lasted: ClusterDuration::from_secs(9) }
    );
    assert!(matches!(Topology::of(&view).measured_link(N2, N1).reachability, Reachability::Open { .. }));
    // If the leader fails, the other two nodes cannot elect a new one.
    assert_eq!(spare_voters(&view), 0);
    silence(&mut view, 2, 1, 9_000_000);
    assert_eq!(diagnose(&view, None).findings[0].text, "n1>n2 n2>n1 are blocked (no fault injected)");
}

#[test]
fn link_is_not_broken_if_fault_or_restart_explains_silence() {
    type Change = fn(&mut ClusterView);
    let mut cut = probed();
    silence(&mut cut, 1, 2, 9_000_000);
    cut.links = vec![LinkState { links: Links::One { from: N1, to: N2 }, rule: LinkRule::Cut { kind: None } }];
    assert!(
        matches!(Topology::of(&cut).measured_link(N1, N2).reachability, Reachability::Cut)
            && !Topology::of(&cut).measured_link(N1, N2).is_broken
    );
    let explained: [(&str, Change); 5] = [
        ("the sender has restarted in this process", |view| view.nodes[0].environment.links.clear()),
        ("the sender's process has restarted", |view| {
            view.nodes[0].environment.links.clear();
            view.nodes[0].connection = Some(ConnectionInfo { age: Some(Duration::ZERO), ..Default::default() });
            view.nodes[0].reported_at = ClusterTime::from_millis(500);
        }),
        ("the fault ended a moment ago", |view| {
            view.nodes[1].environment.links[0].due_since = ClusterTime::from_secs(99);
        }),
        ("the sender has just started", |view| {
            view.nodes[0].environment.links[0].due_since = ClusterTime::from_secs(98);
        }),
        ("the sender is down", |view| {
            view.nodes[0].run_state = crate::model::RunState::Crashed { at: RealTime::from_micros(1) };
        }),
    ];
    for (case, change) in explained {
        let mut view = probed();
        silence(&mut view, 1, 2, 9_000_000);
        change(&mut view);
        assert_eq!(broken_links(&view), "", "{case}");
    }
}

#[test]
fn link_without_probes_is_unknown_unless_it_is_in_this_process() {
    let mut view = healthy(3);
    assert!(matches!(Topology::of(&view).measured_link(N1, N2).reachability, Reachability::Open { .. }));
    view.session.hosting = Hosting::Attached;
    assert_eq!(Topology::of(&view).measured_link(N1, N2).reachability, Reachability::Unknown);
    assert_eq!(broken_links(&view), "");
    probe(&mut view);
    assert_eq!(Topology::of(&view).measured_link(N1, N2).round_trip, Some(ClusterDuration::from_micros(700)));
    // Simulate n1 running an older release that sends no probes.
    view.nodes[0].environment.links.clear();
    view.nodes[1].environment.links.retain(|link| link.peer != N1);
    assert_eq!(
        (Topology::of(&view).measured_link(N1, N2).reachability, Topology::of(&view).measured_link(N1, N2).round_trip),
        (Reachability::Unknown, None)
    );
}

#[test]
fn partition_splits_nodes_into_connected_groups() {
    let mut view = healthy(5);
    probe(&mut view);
    assert_eq!(Topology::of(&view).connected_groups().len(), 1);
    let cut = |from: u64, to: u64| LinkState {
        links: Links::Between(NodeId(from), NodeId(to)),
        rule: LinkRule::Cut { kind: None },
    };
    view.links = (1..=2).flat_map(|one| (3..=5).map(move |other| cut(one, other))).collect();
    assert_eq!(Topology::of(&view).connected_groups(), [vec![N1, N2], vec![NodeId(3), NodeId(4), NodeId(5)]]);
    // A single working link joins the two sides into one group.
    view.links.retain(|link| *link != cut(2, 3));
    assert_eq!(Topology::of(&view).connected_groups().len(), 1);
}

#[test]
fn disk_certificate_and_clock_warnings_include_measured_values() {
    let mut view = healthy(3);
    probe(&mut view);
    assert_eq!(diagnose(&view, None).findings, []);
    for (node, clock) in [(0, 4_100_000), (1, 4_000_000)] {
        let link = view.nodes[node]
            .environment
            .links
            .iter_mut()
            .find(|link| link.peer == NodeId(3))
            .expect("the link should exist");
        link.clock = Some(ClockOffset { ahead_us: clock, error_us: 300 });
    }
    view.nodes[1].environment.certificate_days = Some(12);
    view.alarms.push(crate::model::Alarm::of_kind(
        view.nodes[1].id,
        crate::model::AlarmKind::CertificateExpiry,
        String::new(),
    ));
    // n3 has fewer days left than n2 but raises no alarm, as happens with a short-lived
    // certificate. It must not get a warning.
    view.nodes[2].environment.certificate_days = Some(6);
    view.nodes[0].environment.disk = Some(DiskSpace { free_bytes: 300 << 20, total_bytes: 1 << 40 });
    for (node, version) in ["0.1.0", "0.2.0", "0.2.0"].into_iter().enumerate() {
        view.nodes[node].connection = Some(ConnectionInfo { version: version.to_owned(), ..ConnectionInfo::default() });
    }
    let text: Vec<_> = diagnose(&view, None).findings.into_iter().map(|finding| finding.text).collect();
    let expected = [
        "a certificate of n2 expires in 12 days",
        "the disk of n1 has 300.0 MiB left",
        "the clock of n3 is 4.1s ahead of the others",
    ];
    assert_eq!(text, expected);
    view.limits.sync = Some(Duration::from_millis(1));
    assert!(diagnose(&view, None).findings[0].text.starts_with("the disk of n1 n2 n3 is slow"));
}
