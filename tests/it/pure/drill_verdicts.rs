//! Conditions over time, proofs of faults, what clients saw, and reports.

use raft_tui::check::history::{Call, CallResult, HistoryEvent};
use raft_tui::drill::figures::{Look, StepContext};
use raft_tui::drill::ledger::{ClientFigures, Ledger, ToSend};
use raft_tui::drill::proof::{FaultClaim, FaultProof, Measured, read};
use raft_tui::drill::report::{html, junit, markdown, text};
use raft_tui::drill::watch::{ConditionWatch, Ruling};
use raft_tui::drill::{DrillVerdict, SuiteReport};
use raft_tui::model::{ClusterView, Dropped, PeerTraffic, ProbeCounts, Reach, RunState, Traffic, grammar};
use raft_tui::raft::{Epoch, NodeId, Term};

use crate::support::drills::report;
use crate::support::{golden, probes, views};

/// How a report looks.
const STYLE: &str = include_str!("../../../src/drill/report/page.css");

/// What becomes of a condition on `up` when these many nodes are up, one look every second.
fn ruling(text: &str, up: &[u64]) -> Ruling {
    let mut watch = ConditionWatch::new(text.parse().expect(text), 0);
    for (second, up) in up.iter().enumerate() {
        let mut view = views::healthy(3);
        for node in view.nodes.iter_mut().rev().skip(*up as usize) {
            node.run_state = RunState::Crashed { at_us: 1 };
        }
        let (clients, step) = (ClientFigures::default(), StepContext::default());
        watch.look(&Look { at_us: second as u64 * 1_000_000, view: &view, clients: &clients, step: &step });
    }
    watch.end().ruling
}

#[test]
fn a_condition_is_judged_by_when_it_must_hold() {
    for (condition, up, expected) in [
        ("up == 3", vec![1, 3], Ruling::Held),
        ("up == 3", vec![3, 1], Ruling::Failed),
        ("up == 3 within 2s", vec![1, 1, 3, 1], Ruling::Held),
        ("up == 3 within 2s", vec![1, 1, 1, 3], Ruling::Failed),
        ("up == 3 for 2s", vec![3, 1, 3, 3, 3], Ruling::Held),
        ("up == 3 for 2s", vec![3, 3, 1, 3, 3], Ruling::Failed),
        ("up == 3 always", vec![3, 3, 3], Ruling::Held),
        ("up == 3 always", vec![3, 1, 3], Ruling::Failed),
        // Nothing was measured.
        ("p99 < 1s always", vec![3, 3], Ruling::Unknown),
        ("elections == 0 within 1s", vec![3, 3, 3], Ruling::Unknown),
    ] {
        assert_eq!(ruling(condition, &up), expected, "{condition} {up:?}");
    }
}

/// Three nodes of which n1 has got so many messages from n3, the leader.
fn received(count: u64) -> ClusterView {
    let mut view = views::healthy(3);
    for node in &mut view.nodes {
        let received = if node.id == NodeId(1) { count } else { 0 };
        let peer = PeerTraffic { id: NodeId(3), bytes: None, received, dropped: Dropped::default() };
        views::change(node, |own| own.traffic = Some(Traffic { peers: vec![peer], ..Traffic::default() }));
    }
    view
}

fn proof(fault: &str, change: impl FnOnce(&mut Measured)) -> FaultProof {
    let members = [1, 2, 3].map(NodeId);
    let claim = FaultClaim::of(&grammar::parse(fault).expect(fault), &members).expect(fault);
    let mut measured = Measured {
        long_before: read(&received(10)),
        before: read(&received(50)),
        early: read(&received(60)),
        late: read(&received(60)),
        lasted_us: 4_000_000,
        after: read(&received(90)),
        ..Measured::default()
    };
    change(&mut measured);
    claim.judge(&measured)
}

#[test]
fn a_cut_is_proved_by_receivers_alone() {
    let silent = proof("cut n3>n1", |_| ());
    assert!(silent.proved && silent.evidence.contains("had carried 40 messages"), "{silent:?}");
    let leaks = proof("cut n3>n1", |measured| measured.late = read(&received(61)));
    assert!(!leaks.proved && leaks.evidence.contains("1 messages from n3 reached n1"), "{leaks:?}");
    // No message ever went from n1 to n2.
    let idle = proof("cut n1>n2", |_| ());
    assert!(!idle.proved && idle.evidence.contains("already idle"), "{idle:?}");
}

/// Two nodes that have probed each other: what each counted, and how long a round trip took.
fn probed(counts: ProbeCounts, round_trip_us: u64) -> ClusterView {
    let mut view = views::healthy(2);
    probes::probe(&mut view);
    for link in view.nodes.iter_mut().flat_map(|node| &mut node.surroundings.links) {
        (link.counts, link.round_trip_us) = (counts, Some(round_trip_us));
    }
    view
}

/// Whether a fault on both directions between n1 and n2 is proved by what each counted meanwhile.
fn disturbed(fault: &str, counts: ProbeCounts) -> FaultProof {
    let proof = proof(fault, |measured| {
        // Twice as many bytes a second as a link with little bandwidth is to carry.
        let before = ProbeCounts { message_bytes: 20_000, ..ProbeCounts::default() };
        measured.long_before = read(&probed(ProbeCounts::default(), 1_000));
        (measured.before, measured.before_lasted_us) = (read(&probed(before, 1_000)), 1_000_000);
        measured.early = measured.long_before.clone();
        measured.late = read(&probed(counts, 1_000));
    });
    assert!(["requested", "longer", "limit"].iter().any(|word| proof.evidence.contains(word)), "{proof:?}");
    proof
}

#[test]
fn a_slow_link_is_proved_by_round_trips() {
    let taking = |each_us: u64| ProbeCounts { round_trips: 50, round_trips_us: 50 * each_us, ..ProbeCounts::default() };
    let proved = |each_us| disturbed("delay n1<>n2 100ms jitter 20ms", taking(each_us)).proved;
    // There and back, so twice as much.
    for (each_us, expected) in
        [(1_000, false), (101_000, false), (150_000, false), (201_000, true), (241_000, true), (320_000, false)]
    {
        assert_eq!(proved(each_us), expected, "{each_us}");
    }
    let one_way = disturbed("delay n1>n2 100ms", taking(101_000));
    assert!(one_way.proved && one_way.evidence.contains("100ms"), "{one_way:?}");
}

#[test]
fn what_a_link_loses_doubles_and_mixes_up_is_proved_by_its_share() {
    let of = |lost: u64, twice, overtaken| ProbeCounts {
        sent: 1_000,
        arrived: 1_000 - lost,
        duplicated: twice,
        reordered: overtaken,
        ..ProbeCounts::default()
    };
    for (fault, counts, expected) in [
        ("loss n1<>n2 10%", of(100, 0, 0), true),
        ("loss n1<>n2 10%", of(75, 0, 0), true),
        ("loss n1<>n2 10%", of(50, 0, 0), false),
        ("loss n1<>n2 10%", of(150, 0, 0), false),
        ("loss n1<>n2 10%", of(0, 100, 100), false),
        ("duplicate n1<>n2 10%", of(0, 100, 0), true),
        ("duplicate n1<>n2 10%", of(0, 10, 0), false),
        ("reorder n1<>n2 10%", of(0, 0, 60), true),
        ("reorder n1<>n2 10%", of(100, 100, 5), false),
        // In four seconds.
        ("bandwidth n1<>n2 10kB/s", ProbeCounts { message_bytes: 38_000, ..of(0, 0, 0) }, true),
        ("bandwidth n1<>n2 10kB/s", ProbeCounts { message_bytes: 80_000, ..of(0, 0, 0) }, false),
        ("bandwidth n1<>n2 10kB/s", ProbeCounts { message_bytes: 9_000, ..of(0, 0, 0) }, false),
        // A probe a second: the cluster has only become slower.
        ("bandwidth n1<>n2 10kB/s", ProbeCounts { message_bytes: 38_000, sent: 4, ..ProbeCounts::default() }, false),
        // One in a thousand cannot be told from none.
        ("loss n1<>n2 0.1%", of(1, 0, 0), false),
    ] {
        let proof = disturbed(fault, counts);
        assert_eq!(proof.proved, expected, "{fault}: {proof:?}");
    }
}

#[test]
fn little_bandwidth_is_not_proved_where_little_is_sent_anyway() {
    let counted = |message_bytes| read(&probed(ProbeCounts { message_bytes, ..ProbeCounts::default() }, 1_000));
    let idle = proof("bandwidth n1<>n2 10kB/s", |measured| {
        (measured.long_before, measured.before, measured.before_lasted_us) = (counted(0), counted(9_000), 1_000_000);
        (measured.early, measured.late) = (counted(9_000), counted(47_000));
    });
    assert!(!idle.proved && idle.evidence.contains("the load is too low"), "{idle:?}");
}

#[test]
fn a_crash_is_proved_by_its_end_and_a_new_start() {
    let state = |down: bool, epoch: u64| {
        let mut view = received(0);
        views::change(&mut view.nodes[0], |own| own.status.epoch = Epoch(epoch));
        if down {
            view.nodes[0].run_state = RunState::Crashed { at_us: 1 };
        }
        read(&view)
    };
    let crash = |down, epoch| {
        proof("crash n1", |measured| {
            (measured.before, measured.late, measured.after) = (state(false, 1), state(down, 1), state(false, epoch));
        })
    };
    assert!(crash(true, 2).proved);
    assert!(!crash(false, 1).proved, "it never went down");
    assert!(!crash(true, 1).proved, "somebody says that it was down, but it is the same start");
}

#[test]
fn a_paused_process_is_proved_by_its_silence() {
    let pause = |age_us| {
        proof("pause n1", |measured| {
            let mut view = received(0);
            view.nodes[0].reach = Some(Reach { age_us: Some(age_us), ..Reach::default() });
            measured.late = read(&view);
        })
    };
    assert!(pause(3_900_000).proved);
    assert!(!pause(40_000).proved, "it still reports");
}

#[test]
fn a_slow_disk_is_proved_by_writes_that_wait() {
    let slow = |waits: &[u64]| {
        proof("slow-disk n1 80ms", |measured| {
            measured.write_waits_us.insert(NodeId(1), waits.to_vec());
        })
    };
    assert!(slow(&[0, 40_000, 70_000, 30_000, 90_000]).proved);
    // One stall is no slow disk.
    assert!(!slow(&[0, 0, 900_000, 0, 1_000]).proved && !slow(&[]).proved);
}

/// Ends an operation well, with this value where it was a read.
fn answer(ledger: &mut Ledger, sent: &ToSend, at_us: u64, value: Option<&str>) {
    let result = match sent.call {
        Call::Get => CallResult::Value(value.map(|value| value.to_owned().into())),
        _ => CallResult::Done,
    };
    ledger.end(sent.op, at_us, HistoryEvent::Ok { result, term: Some(Term(1)), index: None });
}

#[test]
fn stale_reads_and_lost_writes_are_counted() {
    let mut ledger = Ledger::new(1, "a drill", 7, 7);
    let first = ledger.begin(0, 0, 0).expect("a write");
    answer(&mut ledger, &first, 1, None);
    let read = ledger.begin(0, 2, 2).expect("a read");
    answer(&mut ledger, &read, 3, None);
    assert_eq!(ledger.totals().stale_reads, 1, "the write was acknowledged before the read began");
    let second = ledger.begin(0, 4, 4).expect("a write");
    ledger.end(second.op, 5, HistoryEvent::Info { reason: "no answer".into() });
    let reads = ledger.last_reads(6);
    // What nobody knows may have taken effect.
    ledger.found(&reads[0].key, Some(&"2".into()));
    assert_eq!(ledger.totals().lost_writes, 0);
    ledger.found(&reads[0].key, None);
    assert_eq!(ledger.totals().lost_writes, 1);
}

#[test]
fn an_outage_is_the_longest_time_without_an_acknowledged_write() {
    let mut ledger = Ledger::new(1, "a drill", 7, 7);
    for at_us in [0, 100, 900, 1_000] {
        // Every other operation is a write.
        for _ in 0..2 {
            let sent = ledger.begin(0, at_us, at_us).expect("an operation");
            answer(&mut ledger, &sent, at_us, Some("9"));
        }
    }
    let figures = ledger.figures(0, 1_200);
    assert_eq!((figures.outage_us, figures.writes, figures.failed_writes), (800, None, 0), "no second is over yet");
    assert_eq!(ledger.figures(0, 1_000_500).writes, Some(2), "only those of the last second count");
}

#[test]
fn reports_have_their_forms() {
    let all = [
        DrillVerdict::Held,
        DrillVerdict::Refused,
        DrillVerdict::Inconclusive,
        DrillVerdict::Aborted,
        DrillVerdict::Broke,
        DrillVerdict::Violated,
    ];
    let suite = SuiteReport { program: "0.0.0", ..SuiteReport::new("all".into(), all.map(report).to_vec()) };
    assert_eq!((suite.verdict, suite.score, suite.score_max), (DrillVerdict::Violated, 3, 12), "two had no result");
    let lines: Vec<_> = suite.drills.iter().map(text::drill).chain([text::score(&suite)]).collect();
    let only = |verdict| {
        let suite = SuiteReport::new("one".into(), vec![report(verdict)]);
        SuiteReport { program: "0.0.0", ..suite }
    };
    let json = serde_json::to_string_pretty(&only(DrillVerdict::Held)).expect("it is plain data");
    golden::same("drill/report.txt", &(lines.join("\n") + "\n"));
    golden::same("drill/report.md", &markdown::page(&suite));
    golden::same("drill/report.json", &(json + "\n"));
    golden::same("drill/junit.xml", &junit::document(&suite));
    let cut_short = junit::document(&suite.clone().cut_short(vec!["late".into()]));
    assert!(cut_short.contains("name=\"late\"") && cut_short.contains("NOT RUN"), "{cut_short}");
    golden::same("drill/suite.html", &html::page(&suite));
    for verdict in all {
        // The page of the suite has the style once for all.
        golden::same(&format!("drill/{}.html", verdict.name()), &html::page(&only(verdict)).replace(STYLE, ""));
    }
}

#[test]
fn a_suite_that_was_cut_short_never_holds_and_names_the_rest() {
    let held = || SuiteReport::new("quick".into(), vec![report(DrillVerdict::Held)]);
    assert_eq!(held().cut_short(Vec::new()).verdict, DrillVerdict::Held);
    let suite = held().cut_short(vec!["kill a follower".into(), "isolate the leader".into()]);
    assert_eq!(suite.verdict, DrillVerdict::Aborted);
    for form in [text::score(&suite), markdown::page(&suite), html::page(&suite)] {
        assert!(form.contains("not run: kill a follower, isolate the leader"), "{form}");
    }
}

#[test]
fn a_fault_is_over_when_nodes_measure_nothing_of_it() {
    let remains = |fault: &str, since: ProbeCounts, round_trip_us: u64| {
        let claim = FaultClaim::of(&grammar::parse(fault).expect(fault), &[1, 2].map(NodeId)).expect(fault);
        let mut before = probed(ProbeCounts::default(), 1_000);
        for node in &mut before.nodes {
            node.surroundings.links.iter_mut().for_each(|link| link.heard_at_us = Some(node.reported_us));
        }
        let (early, late) = (probed(ProbeCounts::default(), 1_000), probed(since, round_trip_us));
        let (before, early, late) = (read(&before), read(&early), read(&late));
        claim.remains(&Measured { before, early, late, lasted_us: 1_500_000, ..Measured::default() })
    };
    let probes = |sent, arrived| ProbeCounts { sent, arrived, ..ProbeCounts::default() };
    for (fault, since, round_trip_us, words) in [
        ("cut n1<>n2", probes(2, 2), 1_000, None),
        ("cut n1<>n2", probes(1, 0), 1_000, Some("no probe from")),
        ("loss n1<>n2 10%", probes(2, 1), 1_000, None),
        ("loss n1<>n2 10%", probes(30, 27), 1_000, Some("still probed at the rate used during faults")),
        ("delay n1<>n2 100ms", probes(2, 2), 3_000, None),
        ("delay n1<>n2 100ms", probes(2, 2), 201_000, Some("still took 200ms longer")),
    ] {
        let still = remains(fault, since, round_trip_us);
        let is_right = match words {
            None => still.is_none(),
            Some(words) => still.as_ref().is_some_and(|why| why.contains(words)),
        };
        assert!(is_right, "{fault}: {still:?}");
    }
}

#[test]
fn a_page_needs_nothing_but_itself_and_takes_text_as_text() {
    let hostile = "</style><script src=//x.example>alert(1)</script>\"'&\u{202e}";
    let mut drill = report(DrillVerdict::Broke);
    for text in [&mut drill.name, &mut drill.reason, &mut drill.hypothesis, &mut drill.cluster] {
        hostile.clone_into(text);
    }
    drill.steps[0].faults = vec![hostile.into()];
    drill.steps[0].expect[0].seen = hostile.into();
    drill.timeline[0].text = hostile.into();
    drill.leaders[0].leader = Some(hostile.into());
    drill.advice[0].evidence = hostile.into();
    drill.alert.as_mut().expect("it has one").run = hostile.into();
    let page = html::page(&SuiteReport::new(hostile.into(), vec![drill]));
    for never in ["<script", "</style><", "\u{202e}", "http:", "https:", "<link", "<img", "@import", "url("] {
        assert!(!page.contains(never), "{never}");
    }
}

/// Three nodes whose first one shows this time.
fn showing(clock_us: u64) -> ClusterView {
    let mut view = views::healthy(3);
    view.nodes[0].reported_us = clock_us;
    view
}

#[test]
fn a_clock_is_proved_by_what_it_shows() {
    for (fault, shown_us, expected) in [
        ("skew-clock n1 2", 8_000_000, true),
        ("skew-clock n1 2", 8_900_000, true),
        ("skew-clock n1 2", 4_000_000, false),
        ("skew-clock n1 1/2", 2_000_000, true),
        ("skew-clock n1 1/2", 4_000_000, false),
        // Too near to the usual: nobody could tell.
        ("skew-clock n1 1.1", 4_000_000, false),
    ] {
        let proof = proof(fault, |measured| {
            (measured.early, measured.late) = (read(&showing(1_000)), read(&showing(1_000 + shown_us)));
            measured.cluster_us = 4_000_000;
        });
        assert_eq!(proof.proved, expected, "{fault} {shown_us}: {proof:?}");
    }
}

#[test]
fn a_flipped_byte_is_proved_by_the_node_that_noticed_it() {
    let started = |epoch: u64, notes: &[&str]| {
        let mut view = views::healthy(3);
        views::change(&mut view.nodes[0], |own| {
            own.status.epoch = Epoch(epoch);
            own.notes = notes.iter().map(|note| (*note).to_owned()).collect();
        });
        read(&view)
    };
    let unclean = "the node did not close its store when it last stopped";
    let judged = |epoch, notes: &[&str]| {
        proof("flip-byte n1 log", |measured| {
            (measured.before, measured.after) = (started(1, &[]), started(epoch, notes));
        })
    };
    assert!(judged(2, &[unclean, "the log is damaged: the chain breaks"]).proved);
    assert!(!judged(2, &[unclean]).proved, "a crash alone is no damage");
    assert!(!judged(1, &["the log is damaged: the chain breaks"]).proved, "that was known before");
}

#[test]
fn an_overload_is_proved_by_requests_that_wait() {
    let overloaded = |before: &[u64], during: &[u64], was_busy| {
        let measured = Measured { queues: [before.to_vec(), during.to_vec()], was_busy, ..Measured::default() };
        FaultClaim::Overload.judge(&measured).proved
    };
    assert!(overloaded(&[0, 0, 1], &[0, 20, 30], false));
    assert!(!overloaded(&[0, 0, 1], &[0, 0, 30], false), "only now and then");
    assert!(!overloaded(&[8, 8, 8], &[9, 19, 30], false), "nearly as many waited before");
    assert!(overloaded(&[0], &[0], true), "it refused some");
    assert!(!overloaded(&[], &[], false));
}

#[test]
fn a_node_that_never_comes_back_is_proved_by_its_removal() {
    let down = |is_down: bool| {
        let mut view = views::healthy(3);
        if is_down {
            view.nodes[0].run_state = RunState::Crashed { at_us: 1 };
        }
        read(&view)
    };
    let removed = |is_down| {
        proof("crash n1", |measured| {
            measured.early = down(is_down);
            measured.late.remove(&NodeId(1));
            measured.after.remove(&NodeId(1));
        })
    };
    assert!(removed(true).proved && removed(true).evidence.contains("until it was removed"));
    assert!(!removed(false).proved, "it was removed while it ran");
}
