//! Tests of the disk fault model.

use crate::storage::faults::{
    DiskFaults, DiskOutcome, DiskRequest, DiskRules, DiskStatus, Failure, Kind, Stall, Survival, TornTail, When,
};

const REQUESTS: [DiskRequest; 4] =
    [DiskRequest::Write { bytes: 10 }, DiskRequest::Sync, DiskRequest::Read, DiskRequest::SnapshotWrite { bytes: 100 }];

fn disk(seed: u64, rules: DiskRules) -> DiskFaults {
    let mut disk = DiskFaults::new(seed);
    disk.set_rules(rules);
    disk
}

fn outcomes(disk: &mut DiskFaults, count: usize) -> Vec<DiskOutcome> {
    (0..count).map(|at| disk.decide(REQUESTS[at % REQUESTS.len()])).collect()
}

#[test]
fn default_disk_rules_inject_no_faults() {
    let good = DiskOutcome { delay_us: Some(0), result: DiskStatus::Done, survives: Survival::Kept };
    assert_eq!(outcomes(&mut DiskFaults::new(1), 100), [good; 100]);
    assert_eq!(DiskFaults::new(1).rules(), &DiskRules::default());
    assert_eq!(DiskFaults::new(1).crash(5), [Survival::Kept; 5]);
}

#[test]
fn same_seed_gives_same_disk_faults() {
    let rules = DiskRules {
        latency_us: 10,
        jitter_us: 90,
        failures: vec![Failure { kind: Kind::Sync, when: When::PerMillion(200_000) }],
        torn_tail: TornTail { lost_per_million: 300_000, torn_per_million: 300_000 },
        ..DiskRules::default()
    };
    let run = |seed| {
        let mut disk = disk(seed, rules.clone());
        (outcomes(&mut disk, 200), disk.crash(30))
    };
    assert_eq!(run(5), run(5));
    assert_ne!(run(5), run(6));
}

/// Requests and crashes use separate random streams, so neither affects the other.
#[test]
fn simulated_crash_loses_same_writes_regardless_of_earlier_disk_requests() {
    let rules =
        DiskRules { torn_tail: TornTail { lost_per_million: 500_000, torn_per_million: 0 }, ..DiskRules::default() };
    let mut quiet = disk(3, rules.clone());
    let mut busy = disk(3, DiskRules { jitter_us: 100, ..rules });
    for _ in 0..100 {
        busy.decide(DiskRequest::Sync);
    }
    for _ in 0..64 {
        assert_eq!(quiet.crash(1), busy.crash(1));
    }
}

#[test]
fn disk_delay_stays_within_configured_latency_and_jitter() {
    let mut disk = disk(1, DiskRules { latency_us: 1_000, jitter_us: 500, ..DiskRules::default() });
    let delays: Vec<_> = outcomes(&mut disk, 1_000).into_iter().filter_map(|outcome| outcome.delay_us).collect();
    assert_eq!(delays.len(), 1_000);
    assert!(delays.iter().all(|delay| (1_000..=1_500).contains(delay)));
    assert!(delays.iter().any(|delay| *delay < 1_050) && delays.iter().any(|delay| *delay > 1_450));
}

#[test]
fn fault_rule_for_third_sync_fails_that_sync_and_no_other_request() {
    let failures = vec![Failure { kind: Kind::Sync, when: When::Nth(3) }];
    let mut disk = disk(1, DiskRules { failures, ..DiskRules::default() });
    let failed: Vec<_> = outcomes(&mut disk, 40)
        .into_iter()
        .enumerate()
        .filter(|(_, outcome)| outcome.result == DiskStatus::Failed)
        .map(|(at, _)| at)
        .collect();
    assert_eq!(failed, [9], "the third sync is the tenth request");
    disk.set_rules(disk.rules().clone());
    assert_eq!(outcomes(&mut disk, 12)[9].result, DiskStatus::Failed, "setting the rules should reset the counters");
}

#[test]
fn data_survives_about_half_of_injected_sync_failures() {
    let failures = vec![Failure { kind: Kind::Sync, when: When::PerMillion(250_000) }];
    let mut disk = disk(1, DiskRules { failures, ..DiskRules::default() });
    let outcomes: Vec<_> = (0..4_000).map(|_| disk.decide(DiskRequest::Sync)).collect();
    let failed: Vec<_> = outcomes.iter().filter(|outcome| outcome.result == DiskStatus::Failed).collect();
    assert!((900..1_100).contains(&failed.len()), "{}", failed.len());
    let kept = failed.iter().filter(|outcome| outcome.survives == Survival::Kept).count();
    assert!((400..600).contains(&kept), "{kept}");
}

#[test]
fn simulated_disk_reports_full_at_space_limit() {
    let mut disk = disk(1, DiskRules { space_bytes: Some(25), ..DiskRules::default() });
    let write = |disk: &mut DiskFaults| disk.decide(DiskRequest::Write { bytes: 10 }).result;
    assert_eq!(
        [write(&mut disk), write(&mut disk), write(&mut disk)],
        [DiskStatus::Done, DiskStatus::Done, DiskStatus::NoSpace]
    );
    assert_eq!(disk.decide(DiskRequest::Write { bytes: 5 }).result, DiskStatus::Done, "a smaller write should fit");
    assert_eq!(disk.decide(DiskRequest::Sync).result, DiskStatus::Done, "a sync should need no space");
    assert_eq!(disk.decide(DiskRequest::SnapshotWrite { bytes: 1 }).result, DiskStatus::NoSpace);
    disk.set_rules(DiskRules::default());
    assert_eq!(write(&mut disk), DiskStatus::Done);
}

#[test]
fn disk_stall_ends_when_healed_or_after_its_duration() {
    let failures = vec![Failure { kind: Kind::Sync, when: When::Nth(1) }];
    let mut disk = disk(1, DiskRules { stall: Some(Stall::UntilHealed), failures, ..DiskRules::default() });
    assert!(disk.is_stalled());
    assert!(outcomes(&mut disk, 8).iter().all(|outcome| outcome.delay_us.is_none()));
    let rules = DiskRules { stall: Some(Stall::OnceUs(500)), latency_us: 1, ..disk.rules().clone() };
    disk.set_rules(rules);
    let outcome = disk.decide(DiskRequest::Sync);
    assert_eq!(
        (outcome.delay_us, outcome.result),
        (Some(501), DiskStatus::Failed),
        "stalled requests should not count"
    );
    assert_eq!(disk.decide(DiskRequest::Sync).delay_us, Some(1));
}

#[test]
fn crash_keeps_prefix_of_writes_and_tears_at_most_one() {
    let torn_tail = TornTail { lost_per_million: 200_000, torn_per_million: 200_000 };
    let mut disk = disk(1, DiskRules { torn_tail, ..DiskRules::default() });
    let mut torn = 0;
    for _ in 0..500 {
        let outcomes = disk.crash(6);
        let kept = outcomes.iter().take_while(|outcome| **outcome == Survival::Kept).count();
        let rest = outcomes.get(kept + 1..).unwrap_or_default();
        assert!(rest.iter().all(|outcome| *outcome == Survival::Lost), "{outcomes:?}");
        torn += usize::from(outcomes.contains(&Survival::Torn));
    }
    assert!((150..350).contains(&torn), "{torn}");
}
