//! Tests that the live checker detects a violation of each rule, and reports no false positives.

use crate::machine::kv::{KvCommand, KvQuery, KvReply};
use crate::model::NativeReport;
use crate::raft::{Cause, Digest, Epoch, Event, EventKind, Index, LogPosition, NodeId, Role, Term};
use crate::safety::history::EncodedCall;
use crate::safety::live::{
    LiveChecker, OperationEnd, PolledPosition, ReportCoverage, SafetyReport, SafetyRule, SafetyVerdict, SafetyView,
};
use bytes::Bytes;

use crate::support::views;

/// Returns a sample status report for node `number`, including the log's hash at its last entry.
fn node(number: u64) -> NativeReport {
    let mut report = views::report(number);
    report.facts.hashes = vec![(report.status.last, Digest(131))];
    report
}

fn leader(number: u64, term: u64) -> NativeReport {
    let mut report = node(number);
    report.status.role = Role::Leader;
    report.status.hard_state.current_term = Term(term);
    report
}

/// Returns a report from a node whose log has diverged. Its last entry has an older term than the
/// other nodes' last entries.
fn other_log(number: u64) -> NativeReport {
    let mut report = node(number);
    report.status.terms = views::term_runs(&[(97, 5), (104, 6)]);
    report.status.last = LogPosition::new(131, 6);
    report.facts.hashes = vec![(report.status.last, Digest(6))];
    report
}

struct Fixture {
    checker: LiveChecker,
    at_us: u64,
}

impl Fixture {
    fn new() -> Self {
        Self { checker: LiveChecker::default(), at_us: 0 }
    }

    fn receive(&mut self, report: &NativeReport) {
        self.at_us += 1;
        let log_hashes = report.facts.hashes.as_slice();
        let acknowledged = report.facts.acknowledged;
        self.checker.report(&SafetyReport { status: &report.status, log_hashes, acknowledged, at_us: self.at_us });
    }

    /// Delivers a report as an attached session does, over a new connection to `address`.
    fn receive_from(&mut self, address: &str, report: &NativeReport, at_us: u64) {
        let report =
            SafetyReport { status: &report.status, log_hashes: &report.facts.hashes, acknowledged: None, at_us };
        self.checker.connected(address);
        self.checker.follow_run(address, &report);
        self.checker.report(&report);
    }

    fn with_reports(reports: &[NativeReport]) -> Self {
        let mut fixture = Self::new();
        for report in reports {
            fixture.receive(report);
        }
        fixture
    }

    fn view(&self) -> SafetyView {
        self.checker.view(ReportCoverage::default())
    }

    fn violated(&self) -> Vec<SafetyRule> {
        self.view().violations().map(|line| line.rule).collect()
    }
}

#[test]
fn live_checker_detects_violation_of_each_safety_rule() {
    let changed = |mut report: NativeReport, change: fn(&mut NativeReport)| {
        change(&mut report);
        report
    };
    let short = |report: NativeReport| {
        changed(report, |report| {
            report.status.last = LogPosition::new(130, 7);
            report.status.durable = Index(130);
            report.status.commit = Index(130);
            report.status.applied = Index(130);
            report.facts.hashes.clear();
        })
    };
    let cases = [
        (SafetyRule::ElectionSafety, vec![leader(1, 7), leader(2, 7)]),
        (
            SafetyRule::LeaderAppendOnly,
            vec![
                leader(1, 7),
                changed(short(leader(1, 7)), |report| {
                    // Keep the commit index within the shortened log.
                    report.status.commit = Index(130);
                }),
            ],
        ),
        (
            SafetyRule::LogMatching,
            vec![
                node(1),
                changed(node(2), |report| {
                    report.facts.hashes[0].1 = Digest(0);
                    report.status.commit = Index(120);
                    report.status.applied = Index(120);
                }),
            ],
        ),
        (SafetyRule::LeaderCompleteness, vec![node(1), short(leader(2, 8))]),
        (SafetyRule::StateMachineSafety, vec![node(1), other_log(2)]),
        (SafetyRule::EqualStates, vec![node(1), changed(node(2), |report| report.status.digest = Digest(1))]),
        (
            SafetyRule::Monotonic,
            vec![
                node(1),
                changed(node(1), |report| {
                    report.status.commit = Index(130);
                    report.status.applied = Index(130);
                }),
            ],
        ),
        (
            SafetyRule::Promise,
            vec![changed(node(1), |report| {
                report.facts.acknowledged = Some(LogPosition::new(131, 7));
                report.status.durable = Index(128);
                report.status.applied = Index(128);
            })],
        ),
        (SafetyRule::NodeChecks, vec![changed(node(1), |report| report.status.halted = Some("two leaders".into()))]),
    ];
    for (rule, reports) in cases {
        let fixture = Fixture::with_reports(&reports);
        let violated = fixture.violated();
        assert!(violated.contains(&rule), "{rule:?} is not among {violated:?}");
        // If a case has two reports, the first one alone must not be a violation.
        if let [first, _] = reports.as_slice() {
            assert_eq!(Fixture::with_reports(std::slice::from_ref(first)).violated(), [], "{rule:?}");
        }
        assert!(matches!(fixture.view().verdict(), SafetyVerdict::Violated { .. }));
    }
}

#[test]
fn conflicting_commits_name_both_nodes_whichever_reports_first() {
    for reports in [[node(1), other_log(2)], [other_log(2), node(1)]] {
        let view = Fixture::with_reports(&reports).view();
        let line = view.violations().find(|line| line.rule == SafetyRule::StateMachineSafety);
        let verdict = line.expect("the commits should conflict").verdict.to_string();
        assert!(verdict.contains("n1") && verdict.contains("n2") && verdict.contains("index 131"), "{verdict}");
    }
}

#[test]
fn live_checker_detects_two_votes_in_one_term() {
    let mut fixture = Fixture::with_reports(&[node(1), node(2), node(3)]);
    let kind = EventKind::VoteCounted { from: NodeId(3), granted: true, pre: false, have: 2, need: 2 };
    let vote = Event { term: Term(8), cause: Cause::Tick, kind };
    fixture.checker.event(NodeId(1), &vote);
    fixture.checker.event(NodeId(1), &vote);
    assert_eq!(fixture.violated(), []);
    fixture.checker.event(NodeId(2), &vote);
    assert_eq!(fixture.violated(), [SafetyRule::ElectionSafety]);
}

#[test]
fn live_checker_detects_stale_read_and_lost_write() {
    let mut fixture = Fixture::new();
    let checker = &mut fixture.checker;
    let before = checker.highest_returned();
    checker.wrote(before, LogPosition::new(131, 7), Some(NodeId(3)));
    checker.read(checker.highest_returned(), Index(131), Some(NodeId(3)));
    // This read was invoked before the write returned, so it may see an older index.
    checker.read(before, Index(120), Some(NodeId(1)));
    fixture.receive(&node(1));
    assert_eq!(fixture.violated(), []);
    let floor = fixture.checker.highest_returned();
    fixture.checker.read(floor, Index(130), Some(NodeId(1)));
    assert_eq!(fixture.violated(), [SafetyRule::Linearizability]);
    fixture.receive(&other_log(2));
    assert!(fixture.violated().contains(&SafetyRule::Durability), "{:?}", fixture.violated());
}

#[test]
fn live_checker_sees_no_violation_in_restart_late_report_or_known_data_loss() {
    let mut fixture = Fixture::with_reports(&[node(1), leader(3, 7)]);
    let mut restarted = node(1);
    restarted.status.epoch = Epoch(2);
    restarted.status.commit = Index(96);
    restarted.status.applied = Index(96);
    fixture.receive(&restarted);
    // A report from before the restart arrives late over another connection.
    fixture.receive(&node(1));
    let mut damaged = other_log(2);
    damaged.status.quarantined = true;
    fixture.receive(&damaged);
    assert_eq!(fixture.violated(), [], "{:#?}", fixture.view());
}

#[test]
fn live_checker_resets_when_cluster_is_recreated() {
    let mut fixture = Fixture::new();
    fixture.at_us = 60_000_000;
    fixture.receive(&leader(1, 7));
    let last_report = leader(3, 6);
    fixture.receive(&last_report);
    let reported_at_us = fixture.at_us;
    fixture.checker.wrote(Index::ZERO, LogPosition::new(131, 7), None);
    let late = fixture.checker.invoked(&EncodedCall::Query(Bytes::new()));
    // The new cluster's nodes reuse the same terms and indexes, and their clocks restart.
    fixture.at_us = 0;
    fixture.receive(&node(1));
    fixture.receive(&leader(2, 7));
    // The cluster was recreated, but a node's last report from before that may still be delivered
    // again.
    fixture.at_us = reported_at_us - 1;
    fixture.receive(&last_report);
    fixture.at_us = 10;
    fixture.receive(&leader(4, 6));
    let reply = KvReply::Stored.encode();
    fixture.checker.ended(late, &OperationEnd::Wrote { entry: LogPosition::new(3, 1), reply: &reply }, None);
    assert_eq!((fixture.violated(), fixture.checker.highest_returned()), (Vec::new(), Index::ZERO));
}

/// Returns a report whose log ends with one committed entry at `index`, in the node's current `term`.
fn committed_up_to(mut report: NativeReport, index: u64, term: u64) -> NativeReport {
    let status = &mut report.status;
    status.hard_state.current_term = Term(term);
    status.terms.retain(|run| run.first < Index(index) && run.term < Term(term));
    status.terms.extend(views::term_runs(&[(index, term)]));
    status.last = LogPosition::new(index, term);
    status.durable = Index(index);
    status.commit = Index(index);
    status.applied = Index(index);
    report.facts.hashes = vec![(status.last, Digest(u128::from(index)))];
    report
}

#[test]
fn restarted_leader_must_pass_both_the_index_and_the_term_that_it_had_committed() {
    for (index, term, is_rollback) in [(132, 8, false), (131, 8, true), (132, 7, true)] {
        let mut fixture = Fixture::new();
        fixture.receive_from("a", &node(1), 9);
        let mut restarted = committed_up_to(leader(1, term), index, term);
        restarted.status.epoch = Epoch(2);
        restarted.status.commit = Index(96);
        fixture.receive_from("a", &restarted, 1);
        assert_eq!(fixture.checker.rollback(), None, "no majority follows it yet");
        restarted.status.commit = Index(index);
        fixture.receive_from("a", &restarted, 2);
        assert_eq!(fixture.checker.rollback().is_some(), is_rollback, "{index}@{term}");
    }
}

#[test]
fn older_copy_that_catches_up_and_late_report_from_another_address_are_no_rollback() {
    let mut fixture = Fixture::new();
    fixture.receive_from("a", &node(1), 9_000_000);
    fixture.receive_from("a", &committed_up_to(node(1), 110, 6), 1);
    fixture.receive_from("a", &committed_up_to(leader(1, 8), 132, 8), 8_000_000);
    fixture.receive_from("b", &committed_up_to(leader(1, 8), 132, 8), 2);
    assert_eq!(fixture.checker.rollback(), None);
}

#[test]
fn last_report_of_a_lost_node_is_ignored_while_the_others_are_restored_in_turn() {
    let mut fixture = Fixture::new();
    for (address, number) in [("a", 1), ("b", 2), ("c", 3)] {
        fixture.receive_from(address, &node(number), 9);
    }
    fixture.receive_from("a", &committed_up_to(node(1), 110, 6), 1);
    fixture.receive_from("b", &node(2), 10);
    fixture.receive_from("b", &committed_up_to(leader(2, 8), 111, 8), 1);
    fixture.receive_from("c", &node(3), 9);
    fixture.receive_from("b", &committed_up_to(leader(2, 8), 111, 8), 2);
    assert_eq!((fixture.violated(), fixture.checker.rollback().is_some()), (Vec::new(), true));
}

#[test]
fn safety_verdict_is_unknown_while_data_is_missing() {
    let fixture = Fixture::with_reports(&[node(1), leader(3, 7)]);
    let missing = Some(String::from("no reports from n5 for 12s"));
    let incomplete = fixture.checker.view(ReportCoverage { missing: missing.clone(), covered: 4, members: 5 });
    let SafetyVerdict::Unknown { reason } = incomplete.verdict() else { panic!("{incomplete:#?}") };
    assert_eq!(Some(reason), missing);
    assert!(
        incomplete.rules.iter().all(|line| matches!(line.verdict, SafetyVerdict::Unknown { .. })),
        "{incomplete:#?}"
    );
    let complete = fixture.view();
    assert_eq!(complete.verdict(), SafetyVerdict::Ok);
    // Before the first write, linearizability is unknown, but the overall verdict is ok.
    let line = |rule| complete.rules.iter().find(|line| line.rule == rule).unwrap();
    assert!(matches!(line(SafetyRule::Linearizability).verdict, SafetyVerdict::Unknown { .. }));
    assert_eq!(line(SafetyRule::ElectionSafety).verdict, SafetyVerdict::Ok);
    // Missing some events makes the verdict unknown, since one of them could have announced a
    // second leader.
    let mut fixture = fixture;
    fixture.checker.record_missed(120);
    let incomplete = fixture.view();
    assert!(matches!(incomplete.rules[0].verdict, SafetyVerdict::Unknown { .. }), "{incomplete:#?}");
    assert_eq!((incomplete.verdict().name(), incomplete.rules[2].verdict.name()), ("unknown", "ok"));
    fixture.checker.set_now(5_000_000);
    assert_eq!(fixture.view().verdict(), SafetyVerdict::Ok);
    // A violation takes precedence over missing reports.
    let broken = Fixture::with_reports(&[leader(1, 7), leader(2, 7)]).checker;
    let incomplete = broken.view(ReportCoverage { missing, covered: 4, members: 5 });
    assert!(matches!(incomplete.verdict(), SafetyVerdict::Violated { .. }));
    assert_eq!(LiveChecker::default().view(ReportCoverage::default()).verdict().name(), "unknown");
}

/// Runs an operation that reads key `a`, or sets it to `set`, and that returns `reply`.
fn run_operation(checker: &mut LiveChecker, set: Option<&'static str>, reply: &KvReply, index: u64) {
    let key = Bytes::from("a");
    let call = match set {
        Some(value) => EncodedCall::Command(KvCommand::Set { key, value: value.into() }.encode()),
        None => EncodedCall::Query(KvQuery::Get { key }.encode()),
    };
    let invoked = checker.invoked(&call);
    let reply = reply.encode();
    let end = match set {
        Some(_) => OperationEnd::Wrote { entry: LogPosition::new(index, 1), reply: &reply },
        None => OperationEnd::Read { index: Index(index), reply: &reply },
    };
    checker.ended(invoked, &end, None);
}

#[test]
fn live_checker_detects_wrong_value_only_if_value_checks_enabled() {
    let value = |value: &'static str| KvReply::Value(Some(value.into()));
    for checks_values in [true, false] {
        let mut fixture = Fixture::new();
        if checks_values {
            fixture.checker.enable_value_checks();
        }
        // The first read tells the checker what value the key had before checking began.
        run_operation(&mut fixture.checker, None, &value("0"), 3);
        run_operation(&mut fixture.checker, Some("1"), &KvReply::Stored, 4);
        run_operation(&mut fixture.checker, None, &value("1"), 4);
        assert_eq!(fixture.violated(), []);
        // This read has a valid index but a stale value.
        run_operation(&mut fixture.checker, None, &value("0"), 5);
        assert_eq!(fixture.violated().contains(&SafetyRule::Linearizability), checks_values);
    }
}

#[test]
fn live_checker_allows_write_with_unknown_outcome_to_apply_later() {
    let mut fixture = Fixture::new();
    fixture.checker.enable_value_checks();
    let checker = &mut fixture.checker;
    let value = |value: &'static str| KvReply::Value(Some(value.into()));
    run_operation(checker, Some("1"), &KvReply::Stored, 4);
    let late = checker.invoked(&EncodedCall::Command(KvCommand::Set { key: "a".into(), value: "2".into() }.encode()));
    checker.ended(late, &OperationEnd::Unknown, None);
    for (read, index) in [("1", 4), ("2", 5)] {
        run_operation(checker, None, &value(read), index);
    }
    assert_eq!(fixture.violated(), []);
}

#[test]
fn commit_index_of_a_polled_member_may_fall_only_after_an_absence() {
    let before =
        PolledPosition { group: 1, route: 1, epoch: Epoch(2), role: None, term: Term(2), commit: Some(Index(8)) };
    for responds in [true, false] {
        let mut fixture = Fixture::new();
        fixture.checker.position(NodeId(1), &before);
        fixture.checker.retain_positions(|_| responds);
        fixture.checker.position(NodeId(1), &PolledPosition { commit: Some(Index(7)), ..before });
        assert_eq!(fixture.violated().contains(&SafetyRule::Monotonic), responds);
    }
}
