//! The judge of clusters that run: each rule broken once, and what must not be taken for a violation.

use crate::check::history::EncodedCall;
use crate::check::live::{ClientEnd, LiveJudge, SafetyReport, SafetyRule, SafetyVerdict, SafetyView, Silence};
use crate::machine::kv::{KvCommand, KvQuery, KvReply};
use crate::model::OwnReport;
use crate::raft::{Cause, Digest, Epoch, Event, EventKind, Index, LogPosition, NodeId, Role, Term};
use bytes::Bytes;

use crate::support::views;

/// What a node reports that has the log of `views::report`, with a fingerprint at its end.
fn node(number: u64) -> OwnReport {
    let mut own = views::report(number);
    own.facts.marks = vec![(own.status.last, Digest(131))];
    own
}

fn leader(number: u64, term: u64) -> OwnReport {
    let mut own = node(number);
    own.status.role = Role::Leader;
    own.status.hard_state.current_term = Term(term);
    own
}

/// The log ends with an entry of an earlier term.
fn other_log(number: u64) -> OwnReport {
    let mut own = node(number);
    own.status.terms = views::runs(&[(97, 5), (104, 6)]);
    own.status.last = LogPosition::new(131, 6);
    own.facts.marks = vec![(own.status.last, Digest(6))];
    own
}

struct Board {
    judge: LiveJudge,
    at_us: u64,
}

impl Board {
    fn new() -> Self {
        Self { judge: LiveJudge::default(), at_us: 0 }
    }

    fn hears(&mut self, own: &OwnReport) {
        self.at_us += 1;
        let (marks, acknowledged) = (own.facts.marks.as_slice(), own.facts.acknowledged);
        self.judge.report(&SafetyReport { status: &own.status, marks, acknowledged, at_us: self.at_us });
    }

    fn all(reports: &[OwnReport]) -> Self {
        let mut board = Self::new();
        for own in reports {
            board.hears(own);
        }
        board
    }

    fn view(&self) -> SafetyView {
        self.judge.view(Silence::default())
    }

    fn violated(&self) -> Vec<SafetyRule> {
        self.view().violations().map(|line| line.rule).collect()
    }
}

#[test]
fn each_rule_is_broken_by_what_breaks_it() {
    let changed = |mut own: OwnReport, change: fn(&mut OwnReport)| {
        change(&mut own);
        own
    };
    let short = |own: OwnReport| {
        changed(own, |own| {
            own.status.last = LogPosition::new(130, 7);
            (own.status.durable, own.status.commit, own.status.applied) = (Index(130), Index(130), Index(130));
            own.facts.marks.clear();
        })
    };
    let cases = [
        (SafetyRule::ElectionSafety, vec![leader(1, 7), leader(2, 7)]),
        (
            SafetyRule::LeaderAppendOnly,
            vec![
                leader(1, 7),
                changed(short(leader(1, 7)), |own| {
                    // Its commit index never was higher, or that would be broken too.
                    own.status.commit = Index(130);
                }),
            ],
        ),
        (
            SafetyRule::LogMatching,
            vec![
                node(1),
                changed(node(2), |own| {
                    own.facts.marks[0].1 = Digest(0);
                    (own.status.commit, own.status.applied) = (Index(120), Index(120));
                }),
            ],
        ),
        (SafetyRule::LeaderCompleteness, vec![node(1), short(leader(2, 8))]),
        (SafetyRule::StateMachineSafety, vec![node(1), other_log(2)]),
        (SafetyRule::EqualStates, vec![node(1), changed(node(2), |own| own.status.digest = Digest(1))]),
        (
            SafetyRule::Monotonic,
            vec![
                node(1),
                changed(node(1), |own| {
                    (own.status.commit, own.status.applied) = (Index(130), Index(130));
                }),
            ],
        ),
        (
            SafetyRule::Promise,
            vec![changed(node(1), |own| {
                own.facts.acknowledged = Some(LogPosition::new(131, 7));
                (own.status.durable, own.status.applied) = (Index(128), Index(128));
            })],
        ),
        (SafetyRule::OwnChecks, vec![changed(node(1), |own| own.status.halted = Some("two leaders".into()))]),
    ];
    for (rule, reports) in cases {
        let board = Board::all(&reports);
        let violated = board.violated();
        assert!(violated.contains(&rule), "{rule:?} is not among {violated:?}");
        // The first report alone is no violation, unless it is all there is.
        if let [first, _] = reports.as_slice() {
            assert_eq!(Board::all(std::slice::from_ref(first)).violated(), [], "{rule:?}");
        }
        assert!(matches!(board.view().verdict(), SafetyVerdict::Violated { .. }));
    }
}

#[test]
fn a_voter_that_two_candidates_counted_in_one_term_is_a_violation() {
    let mut board = Board::all(&[node(1), node(2), node(3)]);
    let kind = EventKind::VoteCounted { from: NodeId(3), granted: true, pre: false, have: 2, need: 2 };
    let vote = Event { term: Term(8), cause: Cause::Tick, kind };
    board.judge.event(NodeId(1), &vote);
    board.judge.event(NodeId(1), &vote);
    assert_eq!(board.violated(), []);
    board.judge.event(NodeId(2), &vote);
    assert_eq!(board.violated(), [SafetyRule::ElectionSafety]);
}

#[test]
fn what_clients_were_told_stays_and_is_in_order() {
    let mut board = Board::new();
    let judge = &mut board.judge;
    let before = judge.returned();
    judge.wrote(before, LogPosition::new(131, 7), Some(NodeId(3)));
    judge.read(judge.returned(), Index(131), Some(NodeId(3)));
    // It was asked before the write returned.
    judge.read(before, Index(120), Some(NodeId(1)));
    board.hears(&node(1));
    assert_eq!(board.violated(), []);
    let floor = board.judge.returned();
    board.judge.read(floor, Index(130), Some(NodeId(1)));
    assert_eq!(board.violated(), [SafetyRule::Linearizability]);
    board.hears(&other_log(2));
    assert!(board.violated().contains(&SafetyRule::Durability), "{:?}", board.violated());
}

#[test]
fn restarts_late_reports_and_damaged_disks_are_no_violations() {
    let mut board = Board::all(&[node(1), leader(3, 7)]);
    let mut again = node(1);
    again.status.epoch = Epoch(2);
    (again.status.commit, again.status.applied) = (Index(96), Index(96));
    board.hears(&again);
    // Another way to the node brings what it said before its restart.
    board.hears(&node(1));
    let mut damaged = other_log(2);
    damaged.status.quarantined = true;
    board.hears(&damaged);
    assert_eq!(board.violated(), [], "{:#?}", board.view());
}

#[test]
fn a_cluster_that_was_created_anew_is_judged_anew() {
    let mut board = Board::new();
    board.at_us = 60_000_000;
    board.hears(&leader(1, 7));
    let last_words = leader(3, 6);
    board.hears(&last_words);
    let said_at_us = board.at_us;
    board.judge.wrote(Index::ZERO, LogPosition::new(131, 7), None);
    let late = board.judge.invoked(&EncodedCall::Query(Bytes::new()));
    // Its nodes begin with the same terms and indexes, and with a clock of their own.
    board.at_us = 0;
    board.hears(&node(1));
    board.hears(&leader(2, 7));
    // What one of the former nodes said last is still there to be seen.
    board.at_us = said_at_us - 1;
    board.hears(&last_words);
    board.at_us = 10;
    board.hears(&leader(4, 6));
    let reply = KvReply::Stored.encode();
    board.judge.ended(late, &ClientEnd::Wrote { entry: LogPosition::new(3, 1), reply: &reply }, None);
    assert_eq!((board.violated(), board.judge.returned()), (Vec::new(), Index::ZERO));
}

#[test]
fn what_is_missing_is_unknown_and_judged_again_when_it_comes() {
    let board = Board::all(&[node(1), leader(3, 7)]);
    let missing = Some(String::from("no reports from n5 for 12s"));
    let gap = board.judge.view(Silence { missing: missing.clone(), covered: 4, members: 5 });
    let SafetyVerdict::Unknown { why } = gap.verdict() else { panic!("{gap:#?}") };
    assert_eq!(Some(why), missing);
    assert!(gap.rules.iter().all(|line| matches!(line.verdict, SafetyVerdict::Unknown { .. })), "{gap:#?}");
    let whole = board.view();
    assert_eq!(whole.verdict(), SafetyVerdict::Ok);
    // Nobody has written yet: that is unknown, and no reason to worry.
    let line = |rule| whole.rules.iter().find(|line| line.rule == rule).expect("all rules have a line");
    assert!(matches!(line(SafetyRule::Linearizability).verdict, SafetyVerdict::Unknown { .. }));
    assert_eq!(line(SafetyRule::ElectionSafety).verdict, SafetyVerdict::Ok);
    // An event that was missed may have told of a second leader.
    let mut board = board;
    board.judge.miss(120);
    let gap = board.view();
    assert!(matches!(gap.rules[0].verdict, SafetyVerdict::Unknown { .. }), "{gap:#?}");
    assert_eq!((gap.verdict().name(), gap.rules[2].verdict.name()), ("unknown", "ok"));
    board.judge.set_now(5_000_000);
    assert_eq!(board.view().verdict(), SafetyVerdict::Ok);
    // A violation outlives the gap.
    let broken = Board::all(&[leader(1, 7), leader(2, 7)]).judge;
    let gap = broken.view(Silence { missing, covered: 4, members: 5 });
    assert!(matches!(gap.verdict(), SafetyVerdict::Violated { .. }));
    assert_eq!(LiveJudge::default().view(Silence::default()).verdict().name(), "unknown");
}

/// A client reads key `a`, or sets it to `set`, and is told this.
fn client(judge: &mut LiveJudge, set: Option<&'static str>, reply: &KvReply, index: u64) {
    let key = Bytes::from("a");
    let asked = match set {
        Some(value) => EncodedCall::Command(KvCommand::Set { key, value: value.into() }.encode()),
        None => EncodedCall::Query(KvQuery::Get { key }.encode()),
    };
    let invoked = judge.invoked(&asked);
    let reply = reply.encode();
    let end = match set {
        Some(_) => ClientEnd::Wrote { entry: LogPosition::new(index, 1), reply: &reply },
        None => ClientEnd::Read { index: Index(index), reply: &reply },
    };
    judge.ended(invoked, &end, None);
}

#[test]
fn a_value_that_nobody_can_have_written_is_a_violation_where_all_clients_are_known() {
    let value = |value: &'static str| KvReply::Value(Some(value.into()));
    for knows_all in [true, false] {
        let mut board = Board::new();
        if knows_all {
            board.judge.knows_all_clients();
        }
        // What was there before this console is learned.
        client(&mut board.judge, None, &value("0"), 3);
        client(&mut board.judge, Some("1"), &KvReply::Stored, 4);
        client(&mut board.judge, None, &value("1"), 4);
        assert_eq!(board.violated(), []);
        // The index is right, the value is not.
        client(&mut board.judge, None, &value("0"), 5);
        assert_eq!(board.violated().contains(&SafetyRule::Linearizability), knows_all);
    }
}

#[test]
fn a_write_with_an_unknown_outcome_may_take_effect_at_any_later_time() {
    let mut board = Board::new();
    board.judge.knows_all_clients();
    let judge = &mut board.judge;
    let value = |value: &'static str| KvReply::Value(Some(value.into()));
    client(judge, Some("1"), &KvReply::Stored, 4);
    let late = judge.invoked(&EncodedCall::Command(KvCommand::Set { key: "a".into(), value: "2".into() }.encode()));
    judge.ended(late, &ClientEnd::Unknown, None);
    for (read, index) in [("1", 4), ("2", 5)] {
        client(judge, None, &value(read), index);
    }
    assert_eq!(board.violated(), []);
}
