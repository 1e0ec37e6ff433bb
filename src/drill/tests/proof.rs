//! Tests the verification of faults.

use std::time::Duration;

use crate::drill::verify::proof::{FaultClaim, FaultProof, Measurements, take_readings};
use crate::model::{ClusterView, ConnectionInfo, Dropped, PeerTraffic, ProbeCounts, RunState, Traffic, grammar};
use crate::raft::{Epoch, Index, NodeId};
use crate::support::{probes, views};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};

/// Returns a three-node view in which n1 has received `count` messages from the leader n3.
fn received(count: u64) -> ClusterView {
    let mut view = views::healthy(3);
    for node in &mut view.nodes {
        let received = if node.id == NodeId(1) { count } else { 0 };
        let peer = PeerTraffic { id: NodeId(3), bytes: None, received, dropped: Dropped::default() };
        views::change(node, |native| native.traffic = Some(Traffic { peers: vec![peer], ..Traffic::default() }));
    }
    view
}

fn proof(fault: &str, change: impl FnOnce(&mut Measurements)) -> FaultProof {
    let members = [1, 2, 3].map(NodeId);
    let claim = FaultClaim::from_operation(&grammar::parse(fault).expect(fault), &members).expect(fault);
    let mut measured = Measurements {
        long_before: take_readings(&received(10)),
        before: take_readings(&received(50)),
        early: take_readings(&received(60)),
        late: take_readings(&received(60)),
        duration: Duration::from_secs(4),
        after: take_readings(&received(90)),
        ..Measurements::default()
    };
    change(&mut measured);
    claim.verify(&measured)
}

#[test]
fn link_cut_is_verified_only_if_previously_busy_link_delivers_nothing() {
    let silent = proof("cut n3>n1", |_| ());
    assert!(silent.verified && silent.evidence.contains("had carried 40 messages"), "{silent:?}");
    let leaks = proof("cut n3>n1", |measured| measured.late = take_readings(&received(61)));
    assert!(!leaks.verified && leaks.evidence.contains("1 messages from n3 reached n1"), "{leaks:?}");
    // No message ever went from n1 to n2.
    let idle = proof("cut n1>n2", |_| ());
    assert!(!idle.verified && idle.evidence.contains("already idle"), "{idle:?}");
}

/// Returns a two-node view with the given probe counts and round-trip time on both links.
fn probed(counts: ProbeCounts, round_trip_us: u64) -> ClusterView {
    let mut view = views::healthy(2);
    probes::probe(&mut view);
    for link in view.nodes.iter_mut().flat_map(|node| &mut node.environment.links) {
        link.counts = counts;
        link.round_trip = Some(ClusterDuration::from_micros(round_trip_us));
    }
    view
}

/// Verifies a link fault between n1 and n2, given the probe counts during the fault.
fn verify_link_fault(fault: &str, counts: ProbeCounts) -> FaultProof {
    let proof = proof(fault, |measured| {
        // The baseline traffic is twice the bandwidth limit that the tests use.
        let before = ProbeCounts { message_bytes: 20_000, ..ProbeCounts::default() };
        measured.long_before = take_readings(&probed(ProbeCounts::default(), 1_000));
        measured.before = take_readings(&probed(before, 1_000));
        measured.baseline_duration = Duration::from_secs(1);
        measured.early = measured.long_before.clone();
        measured.late = take_readings(&probed(counts, 1_000));
    });
    assert!(["requested", "longer", "limit"].iter().any(|word| proof.evidence.contains(word)), "{proof:?}");
    proof
}

#[test]
fn delay_is_verified_by_round_trip_times() {
    let taking = |each_us: u64| ProbeCounts { round_trips: 50, round_trips_us: 50 * each_us, ..ProbeCounts::default() };
    let proved = |each_us| verify_link_fault("delay n1<>n2 100ms jitter 20ms", taking(each_us)).verified;
    // The delay applies in both directions, so a round trip grows by twice the delay.
    for (each_us, expected) in
        [(1_000, false), (101_000, false), (150_000, false), (201_000, true), (241_000, true), (320_000, false)]
    {
        assert_eq!(proved(each_us), expected, "{each_us}");
    }
    let one_way = verify_link_fault("delay n1>n2 100ms", taking(101_000));
    assert!(one_way.verified && one_way.evidence.contains("100ms"), "{one_way:?}");
}

#[test]
fn link_faults_are_verified_by_probe_counts() {
    let of = |lost: u64, twice, reordered| ProbeCounts {
        sent: 1_000,
        arrived: 1_000 - lost,
        duplicated: twice,
        reordered,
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
        // The byte counts cover four seconds.
        ("bandwidth n1<>n2 10kB/s", ProbeCounts { message_bytes: 38_000, ..of(0, 0, 0) }, true),
        ("bandwidth n1<>n2 10kB/s", ProbeCounts { message_bytes: 80_000, ..of(0, 0, 0) }, false),
        ("bandwidth n1<>n2 10kB/s", ProbeCounts { message_bytes: 9_000, ..of(0, 0, 0) }, false),
        // Nodes probe a faulty link faster. The normal rate of one probe per second shows that the
        // low traffic was not caused by the fault.
        ("bandwidth n1<>n2 10kB/s", ProbeCounts { message_bytes: 38_000, sent: 4, ..ProbeCounts::default() }, false),
        // A loss of one probe in a thousand is indistinguishable from no loss.
        ("loss n1<>n2 0.1%", of(1, 0, 0), false),
    ] {
        let proof = verify_link_fault(fault, counts);
        assert_eq!(proof.verified, expected, "{fault}: {proof:?}");
    }
}

#[test]
fn bandwidth_limit_is_unverified_under_low_load() {
    let counted =
        |message_bytes| take_readings(&probed(ProbeCounts { message_bytes, ..ProbeCounts::default() }, 1_000));
    let idle = proof("bandwidth n1<>n2 10kB/s", |measured| {
        measured.long_before = counted(0);
        measured.before = counted(9_000);
        measured.baseline_duration = Duration::from_secs(1);
        measured.early = counted(9_000);
        measured.late = counted(47_000);
    });
    assert!(!idle.verified && idle.evidence.contains("the load is too low"), "{idle:?}");
}

#[test]
fn crash_fault_is_verified_only_if_node_went_down_and_restarted() {
    let state = |down: bool, epoch: u64| {
        let mut view = received(0);
        views::change(&mut view.nodes[0], |native| native.status.epoch = Epoch(epoch));
        if down {
            view.nodes[0].run_state = RunState::Crashed { at: RealTime::from_micros(1) };
        }
        take_readings(&view)
    };
    let crash = |down, epoch| {
        proof("crash n1", |measured| {
            measured.before = state(false, 1);
            measured.late = state(down, 1);
            measured.after = state(false, epoch);
        })
    };
    assert!(crash(true, 2).verified);
    assert!(!crash(false, 1).verified, "it never went down");
    assert!(!crash(true, 1).verified, "the node never restarted");
}

#[test]
fn pause_fault_is_verified_only_if_node_stops_reporting() {
    let pause = |age: Duration| {
        proof("pause n1", |measured| {
            let mut view = received(0);
            view.nodes[0].connection = Some(ConnectionInfo { age: Some(age), ..ConnectionInfo::default() });
            measured.late = take_readings(&view);
        })
    };
    assert!(pause(Duration::from_millis(3_900)).verified);
    assert!(!pause(Duration::from_millis(40)).verified, "it still reports");
}

#[test]
fn slow_disk_is_verified_by_median_write_wait() {
    let slow = |waits_ms: &[u64]| {
        proof("slow-disk n1 80ms", |measured| {
            measured.write_waits.insert(NodeId(1), waits_ms.iter().copied().map(Duration::from_millis).collect());
        })
    };
    assert!(slow(&[0, 40, 70, 30, 90]).verified);
    // A single stall does not prove that the disk is slow.
    assert!(!slow(&[0, 0, 900, 0, 1]).verified && !slow(&[]).verified);
}

#[test]
fn link_fault_counts_as_healed_when_probes_recover() {
    let remains = |fault: &str, since: ProbeCounts, round_trip_us: u64| {
        let claim = FaultClaim::from_operation(&grammar::parse(fault).expect(fault), &[1, 2].map(NodeId)).expect(fault);
        let mut before = probed(ProbeCounts::default(), 1_000);
        for node in &mut before.nodes {
            node.environment.links.iter_mut().for_each(|link| link.last_received = Some(node.reported_at));
        }
        let early = probed(ProbeCounts::default(), 1_000);
        let late = probed(since, round_trip_us);
        let before = take_readings(&before);
        let early = take_readings(&early);
        let late = take_readings(&late);
        claim.remaining_effect(&Measurements {
            before,
            early,
            late,
            duration: Duration::from_millis(1_500),
            ..Measurements::default()
        })
    };
    let probes = |sent, arrived| ProbeCounts { sent, arrived, ..ProbeCounts::default() };
    for (fault, since, round_trip_us, expected) in [
        ("cut n1<>n2", probes(2, 2), 1_000, None),
        ("cut n1<>n2", probes(1, 0), 1_000, Some("no probe from")),
        ("loss n1<>n2 10%", probes(2, 1), 1_000, None),
        ("loss n1<>n2 10%", probes(30, 27), 1_000, Some("still probed at the rate used during faults")),
        ("delay n1<>n2 100ms", probes(2, 2), 3_000, None),
        ("delay n1<>n2 100ms", probes(2, 2), 201_000, Some("still took 200ms longer")),
    ] {
        let still = remains(fault, since, round_trip_us);
        let is_right = match expected {
            None => still.is_none(),
            Some(expected) => still.as_ref().is_some_and(|reason| reason.contains(expected)),
        };
        assert!(is_right, "{fault}: {still:?}");
    }
}

/// Returns a three-node view in which the first node's clock reads `clock`.
fn with_clock(clock: ClusterTime) -> ClusterView {
    let mut view = views::healthy(3);
    view.nodes[0].reported_at = clock;
    view
}

#[test]
fn clock_skew_is_verified_by_reported_time() {
    for (fault, shown_us, expected) in [
        ("skew-clock n1 2", 8_000_000, true),
        ("skew-clock n1 2", 8_900_000, true),
        ("skew-clock n1 2", 4_000_000, false),
        ("skew-clock n1 1/2", 2_000_000, true),
        ("skew-clock n1 1/2", 4_000_000, false),
        // An unskewed clock is within the 15% tolerance of rate 1.1, but must not count as skewed.
        ("skew-clock n1 1.1", 4_000_000, false),
    ] {
        let proof = proof(fault, |measured| {
            measured.early = take_readings(&with_clock(ClusterTime::from_micros(1_000)));
            measured.late = take_readings(&with_clock(ClusterTime::from_micros(1_000 + shown_us)));
            measured.cluster_duration = ClusterDuration::from_secs(4);
        });
        assert_eq!(proof.verified, expected, "{fault} {shown_us}: {proof:?}");
    }
}

#[test]
fn byte_flip_is_verified_only_if_restarted_node_reports_log_damage() {
    let started = |epoch: u64, damage: Option<&str>| {
        let mut view = views::healthy(3);
        views::change(&mut view.nodes[0], |native| {
            native.status.epoch = Epoch(epoch);
            native.notes = vec!["the node did not close its store, and nothing is damaged".to_owned()];
            native.damage = damage.map(str::to_owned);
        });
        take_readings(&view)
    };
    let verify = |epoch, damage| {
        proof("flip-byte n1 log", |measured| {
            measured.before = started(1, None);
            measured.after = started(epoch, damage);
        })
    };
    assert!(verify(2, Some("the chain breaks")).verified);
    assert!(!verify(2, None).verified, "a crash alone is not damage");
    assert!(!verify(1, Some("the chain breaks")).verified, "that was known before");
}

#[test]
fn overload_is_verified_by_queued_or_refused_requests() {
    let overloaded = |before: &[u64], during: &[u64], was_busy| {
        let measured = Measurements { queues: [before.to_vec(), during.to_vec()], was_busy, ..Measurements::default() };
        FaultClaim::Overload.verify(&measured).verified
    };
    assert!(overloaded(&[0, 0, 1], &[0, 20, 30], false));
    assert!(!overloaded(&[0, 0, 1], &[0, 0, 30], false), "a brief spike is not an overload");
    assert!(!overloaded(&[8, 8, 8], &[9, 19, 30], false), "nearly as many waited before");
    assert!(overloaded(&[0], &[0], true), "it refused some");
    assert!(!overloaded(&[], &[], false));
}

#[test]
fn crash_of_removed_node_is_verified_without_restart() {
    let down = |is_down: bool| {
        let mut view = views::healthy(3);
        if is_down {
            view.nodes[0].run_state = RunState::Crashed { at: RealTime::from_micros(1) };
        }
        take_readings(&view)
    };
    let removed = |is_down| {
        proof("crash n1", |measured| {
            measured.early = down(is_down);
            measured.late.remove(&NodeId(1));
            measured.after.remove(&NodeId(1));
        })
    };
    assert!(removed(true).verified && removed(true).evidence.contains("until it was removed"));
    assert!(!removed(false).verified, "it was removed while it ran");
}

#[test]
fn crash_is_unverified_if_the_node_comes_back_before_its_time() {
    let mut down = received(60);
    down.nodes[0].run_state = RunState::Crashed { at: RealTime::from_micros(1) };
    let early_return = proof("crash n1", |measured| measured.early = take_readings(&down));
    assert!(!early_return.verified && early_return.evidence.contains("a supervisor"), "{early_return:?}");
}

#[test]
fn fault_that_nothing_has_measured_is_unverified() {
    let faults = [
        "crash n1",
        "pause n1",
        "cut n3>n1",
        "isolate n1",
        "delay n1<>n2 100ms",
        "loss n1<>n2 10%",
        "duplicate n1<>n2 10%",
        "reorder n1<>n2 10%",
        "bandwidth n1<>n2 10kB/s",
        "slow-disk n1 50ms",
        "skew-clock n1 2",
        "corrupt n1<>n2 10%",
        "flip-byte n1 log",
        "fail-disk n1",
    ];
    for fault in faults {
        let unmeasured = proof(fault, |measured| *measured = Measurements::default());
        assert!(!unmeasured.verified, "{fault}: {unmeasured:?}");
    }
}

#[test]
fn overload_is_verified_by_the_commit_rate_only_if_all_four_readings_have_one() {
    let at = |commit: Option<u64>| {
        let mut view = views::healthy(3);
        view.nodes.iter_mut().for_each(|node| node.commit = commit.map(Index));
        take_readings(&view)
    };
    let verify = |commits: [Option<u64>; 4]| {
        let [long_before, before, early, late] = commits.map(at);
        let second = Duration::from_secs(1);
        let timed = Measurements { baseline_duration: second, duration: second, ..Measurements::default() };
        FaultClaim::Overload.verify(&Measurements { long_before, before, early, late, ..timed })
    };

    let rising = verify([1_000, 1_100, 1_100, 2_100].map(Some));
    assert!(rising.verified);
    assert_eq!(rising.evidence, "1000 entries per second were committed (baseline: 100)");

    let steady = [1_000, 1_100, 1_100, 1_200].map(Some);
    assert!(!verify(steady).verified);
    for unknown in 0..4 {
        let mut commits = steady;
        commits[unknown] = None;
        let proof = verify(commits);
        assert!(!proof.verified && proof.evidence.starts_with("no node reported"), "{commits:?}: {proof:?}");
    }
}

#[test]
fn corruption_is_verified_only_by_messages_discarded_during_the_fault() {
    let at = |malformed: Option<u64>| {
        let mut view = views::healthy(3);
        let traffic = malformed.map(|malformed| Traffic { malformed, ..Traffic::default() });
        views::change(&mut view.nodes[0], |native| native.traffic = traffic);
        take_readings(&view)
    };
    for (counts, expected) in [
        ([Some(5), Some(5), Some(5), Some(9)], true),
        ([Some(5), Some(5), Some(5), Some(5)], false),
        // The link was bad before the fault.
        ([Some(1), Some(5), Some(5), Some(9)], false),
        // The five are from before the drill.
        ([Some(5), Some(5), None, Some(5)], false),
        ([Some(5), None, Some(5), Some(9)], false),
    ] {
        let [long_before, before, early, late] = counts.map(at);
        let measured = Measurements { long_before, before, early, late, ..Measurements::default() };
        let proof = proof("corrupt n3>n1 10%", |all| *all = measured);
        assert_eq!(proof.verified, expected, "{counts:?}: {proof:?}");
    }
}
