//! Tests for the evaluator of the tables of signals, and for what it remembers.

use std::sync::Arc;
use std::time::Duration;

use crate::diagnosis::report::why::WhyDocument;
use crate::diagnosis::signals::{Evaluation, SignalHistory, evaluate};
use crate::engine::ENGINES;
use crate::model::signal::{
    Aggregation, Corroboration, Fault, Form, Peers, Reading, Signal, SignalTable, Source, Value,
};
use crate::model::{Cause, ClusterView, Hosting, Topic};
use crate::raft::{Index, NodeId, Term};
use crate::support::views::healthy;
use crate::util::time::UnixTime;

const fn row(source: Source, form: Form, floor: f64, cause: Cause) -> Signal {
    Signal::new(source, form, floor, Fault { cause, step: "look at {node}" }, "{}")
}

const DELAY: Source = Source::new("", "delay", Aggregation::Gauge);
const HEAP: Source = Source::new("", "heap", Aggregation::Gauge);
const STALLS: Source = Source::new("", "stalls", Aggregation::Sum);
const SENT: Source = Source::new("", "sent", Aggregation::Sum);
const FAILURES: Source = Source::new("", "failures", Aggregation::Sum);
const CHANGES: Source = Source::new("", "changes", Aggregation::Sum);
const LOSSES: Source = Source::new("", "losses", Aggregation::Sum).about(Peers::Agreed("peer"));
const TRIP: Source = Source::new("", "trip", Aggregation::Gauge).about(Peers::Link("peer"));
const SIZE: Source = Source::new("", "size", Aggregation::Limited("quota"));

static TABLE: SignalTable = SignalTable {
    rows: &[&[
        row(DELAY, Form::Level(3), 30.0, Cause::SlowProcess).times_peers(4.0),
        row(STALLS, Form::Total, 2.0, Cause::DiskStalls),
        row(SENT, Form::Rate, 100.0, Cause::Overloaded).with(Corroboration::WithDelay),
        row(HEAP, Form::Level(1), 100.0, Cause::Memory),
        row(TRIP, Form::Level(1), 150.0, Cause::SlowNetwork).with(Corroboration::Excluding(0)),
        row(FAILURES, Form::Rate, 0.01, Cause::FailedProposals),
        row(CHANGES, Form::Total, 4.0, Cause::Elections).with(Corroboration::Hint),
        row(LOSSES, Form::Total, 3.0, Cause::Late).times_peers(2.0),
        row(SIZE, Form::TimeToLimit, 3.6e9, Cause::Growth),
    ]],
    ..SignalTable::EMPTY
};

const BEGAN: UnixTime = UnixTime::from_secs(1_800_000_000);
const DAY: Duration = Duration::from_hours(24);

/// Three members, of which the third leads. They have run for a day.
struct Cluster {
    view: ClusterView,
    past: SignalHistory,
    now: UnixTime,
}

impl Cluster {
    fn new() -> Self {
        let mut view = healthy(3);
        view.session.hosting = Hosting::Attached;
        Arc::make_mut(&mut Arc::make_mut(&mut view.history).journals).unknown = [1, 2, 3].map(NodeId).into();
        let mut cluster = Self { view, past: SignalHistory::default(), now: BEGAN };
        for member in 1..=3 {
            cluster.read(member, Reading::Started { at_ms: BEGAN.saturating_sub(DAY).as_millis(), uptime: DAY });
        }
        cluster.wait(1);
        cluster
    }

    fn wait(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
    }

    fn read(&mut self, member: u64, reading: Reading) {
        self.past.look(&self.view, self.now);
        self.past.record(&TABLE, self.view.node(NodeId(member)).unwrap(), reading, self.now);
    }

    fn count(&mut self, member: u64, source: Source, sum: f64) {
        self.read(member, Reading::Value { source, peer: None, value: Value::Totals { sum, count: 0.0 } });
    }

    fn delays(&mut self, times: usize, values: [f64; 3]) {
        for _ in 0..times {
            self.wait(1);
            for (member, value) in (1..).zip(values) {
                self.read(member, Reading::observed(DELAY, value));
            }
            self.evaluate();
        }
    }

    fn trip(&mut self, from: u64, to: u64, value: f64) {
        self.read(from, Reading::Value { source: TRIP, peer: Some(to.to_string()), value: Value::Gauge(value) });
    }

    fn restart(&mut self, member: u64) {
        self.wait(20);
        self.read(member, Reading::Started { at_ms: self.now.as_millis(), uptime: Duration::from_secs(1) });
    }

    /// Passes the past through its file format, as happens between two runs.
    fn next_run(&mut self, seconds: u64) {
        self.past = serde_json::from_str(&serde_json::to_string(&self.past).unwrap()).unwrap();
        self.wait(seconds);
    }

    fn evaluate(&mut self) -> Evaluation {
        self.past.look(&self.view, self.now);
        evaluate(&TABLE, &self.view, &mut self.past, BEGAN, self.now)
    }

    fn alarms(&mut self) -> Vec<(u64, Cause)> {
        self.evaluate().alarms.iter().map(|alarm| (alarm.about.0, alarm.kind.cause().unwrap())).collect()
    }
}

#[test]
fn level_needs_its_floor_several_observations_and_its_ratio_to_every_peer() {
    for (times, values, expected) in [
        (3, [200.0, 1.0, 1.0], vec![(1, Cause::SlowProcess)]),
        (2, [200.0, 1.0, 1.0], vec![]),
        (9, [20.0, 1.0, 1.0], vec![]),
        (9, [200.0, 60.0, 1.0], vec![]),
    ] {
        let mut cluster = Cluster::new();
        cluster.delays(times, values);
        assert_eq!(cluster.alarms(), expected, "{times} times {values:?}");
    }
}

#[test]
fn one_striking_observation_is_a_suspicion() {
    let mut cluster = Cluster::new();
    cluster.delays(1, [900.0, 1.0, 1.0]);
    let suspicions = cluster.evaluate().coverage.suspicions;
    assert!(matches!(&suspicions[..], [one] if one.member == NodeId(1) && !one.is_faint), "{suspicions:?}");
}

#[test]
fn total_of_an_old_member_is_no_alarm_until_the_next_run_dates_new_events() {
    let mut cluster = Cluster::new();
    cluster.count(2, STALLS, 400.0);
    let evaluation = cluster.evaluate();
    assert!(evaluation.alarms.is_empty() && evaluation.coverage.suspicions[0].is_faint, "{evaluation:?}");
    cluster.next_run(60);
    cluster.count(2, STALLS, 400.0);
    assert_eq!((cluster.alarms(), cluster.evaluate().coverage.suspicions), (vec![], vec![]));
    cluster.next_run(60);
    cluster.count(2, STALLS, 403.0);
    assert_eq!(cluster.alarms(), [(2, Cause::DiskStalls)]);
}

#[test]
fn warning_about_repeated_events_clears_after_three_gaps_but_not_within_a_minute() {
    for (gap, quiet) in [(10, 60), (40, 120), (200, 300)] {
        let mut cluster = Cluster::new();
        for stalls in 0..=2 {
            cluster.next_run(gap);
            cluster.count(2, STALLS, stalls.into());
        }
        cluster.wait(quiet);
        assert_eq!(cluster.alarms(), [(2, Cause::DiskStalls)], "gap {gap}");
        cluster.wait(1);
        assert_eq!(cluster.alarms(), [], "gap {gap}");
    }
}

#[test]
fn failure_counter_must_rise_twice_and_not_just_after_a_restart() {
    for (counts, restarts, is_alarm) in
        [([1, 5, 9], false, true), ([9, 9, 9], false, false), ([1, 9, 9], false, false), ([1, 5, 9], true, false)]
    {
        let mut cluster = Cluster::new();
        if restarts {
            cluster.restart(2);
        }
        for count in counts {
            cluster.wait(2);
            cluster.count(1, FAILURES, count.into());
        }
        assert_eq!(!cluster.alarms().is_empty(), is_alarm, "{counts:?}");
    }
}

#[test]
fn load_is_a_finding_only_on_a_member_that_is_slow() {
    let mut cluster = Cluster::new();
    for sent in [0.0, 5_000.0, 10_000.0] {
        cluster.wait(1);
        cluster.count(1, SENT, sent);
    }
    assert_eq!(cluster.alarms(), []);
    cluster.delays(3, [200.0, 1.0, 1.0]);
    assert_eq!(cluster.alarms(), [(1, Cause::SlowProcess), (1, Cause::Overloaded)]);
}

#[test]
fn slow_links_are_blamed_on_the_member_that_they_share() {
    for (trips, expected) in [([200.0, 1.0], vec![1]), ([200.0, 200.0], vec![3]), ([1.0, 1.0], vec![])] {
        let mut cluster = Cluster::new();
        cluster.trip(3, 1, trips[0]);
        cluster.trip(3, 2, trips[1]);
        assert_eq!(cluster.alarms(), expected.into_iter().map(|it| (it, Cause::SlowNetwork)).collect::<Vec<_>>());
    }
    let mut cluster = Cluster::new();
    cluster.trip(3, 1, 200.0);
    assert_eq!(cluster.alarms(), [], "one link has two ends");
}

#[test]
fn network_is_not_blamed_while_the_process_is_suspect() {
    let mut cluster = Cluster::new();
    cluster.delays(1, [900.0, 1.0, 1.0]);
    cluster.trip(3, 1, 200.0);
    cluster.trip(3, 2, 1.0);
    assert_eq!(cluster.alarms(), []);
}

#[test]
fn fault_that_comes_back_is_also_reported_between_its_episodes() {
    let mut cluster = Cluster::new();
    for expected in [vec![], vec![(1, Cause::SlowProcess)]] {
        cluster.delays(4, [200.0, 1.0, 1.0]);
        cluster.next_run(30);
        cluster.delays(4, [1.0; 3]);
        assert_eq!(cluster.alarms(), expected);
    }
    cluster.next_run(120);
    cluster.delays(4, [1.0; 3]);
    assert_eq!(cluster.alarms(), []);
}

#[test]
fn alarm_about_a_process_ends_with_it_and_one_about_its_disk_does_not() {
    let mut cluster = Cluster::new();
    cluster.count(1, STALLS, 0.0);
    for _ in 0..2 {
        cluster.delays(4, [200.0, 1.0, 1.0]);
        cluster.wait(30);
        cluster.delays(4, [1.0; 3]);
    }
    cluster.count(1, STALLS, 5.0);
    assert_eq!(cluster.alarms(), [(1, Cause::DiskStalls), (1, Cause::SlowProcess)]);
    cluster.restart(1);
    cluster.delays(4, [1.0; 3]);
    assert_eq!(cluster.alarms(), [(1, Cause::DiskStalls)]);
}

#[test]
fn three_restarts_of_one_member_are_an_alarm_and_rolling_restarts_are_not() {
    let mut cluster = Cluster::new();
    for member in [1, 2, 3].repeat(4).into_iter().chain([2, 2]) {
        cluster.restart(member);
        assert_eq!(cluster.alarms(), []);
    }
    cluster.restart(2);
    assert_eq!(cluster.alarms(), [(2, Cause::Restarts)]);
}

#[test]
fn restarts_count_only_if_the_journal_shows_no_request() {
    for (unplanned, expected) in [(2, vec![]), (3, vec![(2, Cause::Restarts)])] {
        let mut cluster = Cluster::new();
        for _ in 0..4 {
            cluster.restart(2);
        }
        let journals = Arc::make_mut(&mut Arc::make_mut(&mut cluster.view.history).journals);
        journals.unplanned_restarts.insert(NodeId(2), vec![cluster.now; unplanned]);
        assert_eq!(cluster.alarms(), expected);
    }
}

#[test]
fn four_elections_are_a_warning_unless_restarts_explain_them() {
    for restarts in [false, true] {
        let mut cluster = Cluster::new();
        for term in 10..14 {
            assert_eq!(cluster.evaluate().coverage.elections, None);
            cluster.next_run(20);
            cluster.view.nodes[2].term = Some(Term(term));
            if restarts {
                cluster.restart(term % 3 + 1);
            }
        }
        assert_eq!(cluster.evaluate().coverage.elections.map(|it| it.times), (!restarts).then_some(4));
    }
}

#[test]
fn changes_of_leader_count_only_if_most_members_have_seen_them() {
    for (changes, expected) in [([240.0, 0.0, 0.0], None), ([240.0, 5.0, 0.0], Some(5)), ([6.0; 3], Some(6))] {
        let mut cluster = Cluster::new();
        for counts in [[0.0; 3], changes] {
            cluster.wait(30);
            for (member, count) in (1..).zip(counts) {
                cluster.count(member, CHANGES, count);
            }
        }
        assert_eq!(cluster.evaluate().coverage.elections.map(|it| it.times), expected, "{changes:?}");
    }
}

#[test]
fn cluster_that_was_founded_again_starts_without_a_past() {
    let mut cluster = Cluster::new();
    for _ in 0..3 {
        cluster.restart(2);
    }
    assert_eq!(cluster.alarms().len(), 1);
    cluster.next_run(10);
    cluster.view.nodes[2].commit = Some(Index(5));
    assert_eq!(cluster.alarms(), []);
}

#[test]
fn growth_is_extrapolated_across_runs_after_ten_minutes() {
    let mut cluster = Cluster::new();
    for minute in 0..=10 {
        assert_eq!(cluster.alarms(), []);
        cluster.next_run(60);
        let value = Value::Limited { value: f64::from(minute) * 1e6, limit: 5e7 };
        cluster.read(1, Reading::Value { source: SIZE, peer: None, value });
    }
    assert_eq!(cluster.alarms(), [(1, Cause::Growth)]);
}

#[test]
fn past_stays_small_however_long_a_session_runs() {
    let mut cluster = Cluster::new();
    for second in 0..7_200 {
        cluster.wait(1);
        cluster.read(1, Reading::observed(DELAY, 50.0));
        cluster.count(1, STALLS, second.into());
        cluster.read(1, Reading::Watched(Duration::from_secs(1)));
    }
    let bytes = serde_json::to_vec(&cluster.past).unwrap().len();
    assert!(bytes < 20_000, "{bytes}");
}

#[test]
fn absurd_numbers_in_a_stored_past_cause_no_panic() {
    fn exercise(cluster: &mut Cluster) {
        cluster.restart(1);
        cluster.delays(4, [90.0, 1.0, 1.0]);
        cluster.trip(1, 2, 200.0);
        let size = Value::Limited { value: cluster.now.as_millis() as f64, limit: 1e13 };
        cluster.read(2, Reading::Value { source: SIZE, peer: None, value: size });
        for source in [STALLS, SENT, STALLS, SENT] {
            cluster.wait(1);
            cluster.count(2, source, cluster.now.as_millis() as f64);
        }
        cluster.evaluate();
        cluster.past.tidy(cluster.now);
    }
    let mut original = Cluster::new();
    exercise(&mut original);
    let text = serde_json::to_string(&original.past).unwrap();
    let mut tried = 0;
    for (colon, _) in text.match_indices(':') {
        let (before, rest) = text.split_at(colon + 1);
        let after = rest.trim_start_matches(|it: char| it.is_ascii_digit() || it == '.');
        for number in ["0", "18446744073709551615", "-1e308", "1e308"] {
            if let Ok(past) = serde_json::from_str(&format!("{before}{number}{after}")) {
                let mut cluster = Cluster { view: original.view.clone(), past, now: original.now };
                cluster.evaluate();
                exercise(&mut cluster);
                tried += 1;
            }
        }
    }
    assert!(tried > 100, "{tried}");
}

#[test]
fn coverage_counts_only_what_this_run_has_read() {
    let mut cluster = Cluster::new();
    cluster.delays(3, [1.0; 3]);
    assert_eq!(cluster.evaluate().coverage.measured, ["processes"]);
    cluster.next_run(1);
    let session_began = cluster.now;
    cluster.read(1, Reading::observed(DELAY, 1.0));
    let coverage = evaluate(&TABLE, &cluster.view, &mut cluster.past, session_began, cluster.now).coverage;
    assert_eq!(
        coverage.not_checked,
        ["the processes of n2 n3", "the disks (no write was timed)", "the links and client load"]
    );
}

#[test]
fn restart_without_a_start_time_is_dated_no_closer_than_it_is_known() {
    let mut cluster = Cluster::new();
    cluster.past = SignalHistory::default();
    cluster.read(1, Reading::Odometer([9.0; 3]));
    cluster.next_run(40);
    cluster.read(1, Reading::Odometer([2.0; 3]));
    let coverage = cluster.evaluate().coverage;
    assert!(coverage.suspicions.iter().any(|it| it.text == "n1 restarted at most 40s ago"), "{coverage:?}");
    assert_eq!(coverage.notes, [""; 0], "the start of a healthy member should not be mentioned");
}

#[test]
fn member_stands_out_if_its_peers_have_counted_nothing_about_each_other() {
    let mut cluster = Cluster::new();
    for sum in [1.0, 4.0] {
        cluster.wait(20);
        for member in [1, 2] {
            let value = Value::Totals { sum, count: 0.0 };
            cluster.read(member, Reading::Value { source: LOSSES, peer: Some("3".to_owned()), value });
        }
    }
    assert_eq!(cluster.alarms(), [(3, Cause::Late)]);
}

#[test]
fn note_neither_warns_nor_hides_a_fault() {
    let mut cluster = Cluster::new();
    cluster.read(1, Reading::observed(HEAP, 500.0));
    cluster.view.alarms = cluster.evaluate().alarms;
    let answer = WhyDocument::of(&cluster.view, Topic::Writes);
    assert!(
        answer.text.starts_with("no problem found")
            && crate::diagnosis::diagnose(&cluster.view, None).findings[0].is_note(),
        "{answer:?}"
    );

    cluster.trip(3, 1, 200.0);
    cluster.trip(3, 2, 1.0);
    assert_eq!(cluster.alarms(), [(1, Cause::Memory), (1, Cause::SlowNetwork)]);
}

#[test]
fn slow_process_does_not_hide_a_measured_disk() {
    let mut cluster = Cluster::new();
    cluster.count(1, STALLS, 0.0);
    cluster.delays(3, [200.0, 1.0, 1.0]);
    cluster.count(1, STALLS, 5.0);
    cluster.view.alarms = cluster.evaluate().alarms;
    let answer = WhyDocument::of(&cluster.view, Topic::Writes);
    for text in [answer.text, answer.next_step.unwrap()] {
        assert!(text.contains("disk"), "{text}");
    }
}

#[test]
fn leader_whose_term_is_not_always_known_was_not_elected_again() {
    let mut cluster = Cluster::new();
    let term = cluster.view.nodes[2].term;
    for round in 0..10 {
        cluster.view.nodes[2].term = if round % 2 == 0 { None } else { term };
        cluster.wait(3);
        assert_eq!(cluster.evaluate().coverage.elections, None);
    }
}

#[test]
fn stalls_warn_on_every_engine_however_many_members_share_them() {
    let tables = ENGINES.iter().map(|engine| engine.signals).chain([&crate::engine::native::signals::TABLE]);
    for table in tables {
        let of_own_disk =
            |signal: &&Signal| signal.fault.cause == Cause::DiskStalls && signal.source.peers == Peers::Own;
        let sources: Vec<_> = table.signals().filter(of_own_disk).map(|signal| signal.source).collect();
        assert!(!sources.is_empty());
        for (source, stalled) in sources.iter().flat_map(|source| [(*source, 1), (*source, 2), (*source, 3)]) {
            let stalls = if source.aggregation == Aggregation::Above(1e6) { 2.0 } else { 1.0 };
            let Cluster { view, mut past, mut now } = Cluster::new();
            for count in [0.0, stalls] {
                now += Duration::from_secs(30);
                past.look(&view, now);
                for node in &view.nodes {
                    let value = Value::Totals { sum: if node.id.0 <= stalled { count } else { 0.0 }, count: 100.0 };
                    past.record(table, node, Reading::Value { source, peer: None, value }, now);
                }
            }
            let alarms = evaluate(table, &view, &mut past, BEGAN, now).alarms;
            let named: Vec<_> = alarms.iter().map(|alarm| alarm.about.0).collect();
            assert_eq!(named, (1..=stalled).collect::<Vec<_>>(), "{source}");
        }
    }
}
