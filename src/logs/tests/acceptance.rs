//! Compares the reported causes with the faults that were injected.

use super::*;
use crate::logs::findings::Weight;
use crate::logs::report::Period;
use crate::logs::store::EVENTS_MAX;

#[derive(serde::Deserialize)]
struct Fault {
    t: f64,
    k: String,
    n: usize,
}

/// Returns each fault with the leaderships that ended between it and the next one.
fn faults<'a>(set: &str, report: &'a Report) -> Vec<(Fault, Vec<&'a Period>)> {
    let faults: Vec<Fault> = serde_json::from_reader(File::open(fixture(set).join("truth.json")).unwrap()).unwrap();
    // Some logs have whole seconds.
    let starts: Vec<i64> = faults.iter().map(|fault| fault.t as i64 * SECOND).chain([i64::MAX]).collect();
    let ended = |span: &[i64]| {
        report
            .leaderships
            .iter()
            .filter(|it| it.end.as_ref().is_some_and(|end| (span[0]..span[1]).contains(&end.at.0)))
            .collect()
    };
    faults.into_iter().zip(starts.windows(2).map(ended)).collect()
}

fn expected(kind: &str) -> Option<Cause> {
    Some(match kind {
        "kill" => Cause::Crash,
        "term" => Cause::Shutdown,
        "pause" => Cause::Stall,
        "isolate" | "deaf" => Cause::LostQuorum,
        "disk" => Cause::SlowDisk,
        "transfer" => Cause::Transfer,
        _ => return None,
    })
}

#[test]
fn no_cause_is_wrong_and_nine_in_ten_are_named() {
    let (mut named, mut total) = (0, 0);
    for entry in fixture("").read_dir().unwrap().map(Result::unwrap).filter(|entry| entry.path().is_dir()) {
        let set = entry.file_name().into_string().unwrap();
        let report = analyze(&logs(&set));
        assert!(report.members.iter().all(|member| member.clock_offset_ms.unwrap_or(0) == 0), "{set}\n{report}");
        assert!(
            report.findings.iter().all(|it| !matches!(it.weight, Weight::Cause | Weight::Deadly)),
            "{set}\n{report}"
        );
        let faults = faults(&set, &report);
        let ended = report.leaderships.iter().filter(|period| period.end.is_some()).count();
        assert_eq!(faults.iter().map(|(_, periods)| periods.len()).sum::<usize>(), ended, "{set}\n{report}");
        for (fault, periods) in faults {
            let ends: Vec<_> = periods.iter().filter_map(|period| period.end.as_ref()).collect();
            for end in ends.iter().filter(|end| end.cause != Cause::Unknown) {
                // Without pre-vote, a member that was cut off forces another election.
                let is_disruption = ["etcd-3.4", "consul-1.7", "nomad-1.7"].iter().any(|old| set.starts_with(old))
                    && end.cause == Cause::HigherTerm;
                let is_right = is_disruption || fault.k.split('+').any(|kind| expected(kind) == Some(end.cause));
                assert!(is_right && end.member == format!("m{}", fault.n), "{set}, {}\n{end}", fault.k);
            }
            if let Some(cause) = expected(&fault.k) {
                total += 1;
                named += usize::from(ends.iter().any(|end| end.cause == cause));
            }
        }
    }
    assert!(total >= 15 && named * 10 >= total * 9, "{named} of {total}");
}

fn assert_no_election(set: &str, kind: &str) {
    let report = analyze(&logs(set));
    let (_, ended) = faults(set, &report).into_iter().find(|(fault, _)| fault.k == kind).unwrap();
    assert!(ended.is_empty(), "{report}");
}

#[test]
fn an_isolated_follower_is_no_change_of_leader() {
    for set in PRODUCTS {
        assert_no_election(set, "isolate-follower");
    }
}

#[test]
fn a_slow_disk_without_an_election_is_no_outage() {
    assert_no_election(ETCD, "disk-follower");
}

#[test]
fn a_missing_log_changes_no_leader_and_invents_no_cause() {
    for set in PRODUCTS {
        let full = analyze(&logs(set));
        for missing in 0..3 {
            let mut logs = logs(set);
            logs[missing].clear();
            let report = analyze(&logs);
            assert_consistent(&report, &full);
            let id = &full.members[missing].id;
            for end in report
                .leaderships
                .iter()
                .filter(|period| period.leader_id == *id)
                .filter_map(|period| period.end.as_ref())
            {
                let truth = full
                    .leaderships
                    .iter()
                    .filter_map(|it| it.end.as_ref())
                    .min_by_key(|it| (it.at.0 - end.at.0).abs());
                let was_running = matches!(truth.unwrap().cause, Cause::Stall | Cause::SlowDisk);
                assert!(!(was_running && end.text.contains("not merely paused")), "{end}");
                assert!(end.text.contains(id) && end.text.contains(" would "), "{end}");
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_shifted_clock_is_reported_and_causes_no_wrong_answer() {
    for set in PRODUCTS.into_iter().chain(["consul-1.7.3"]) {
        let full = analyze(&logs(set));
        for (member, seconds) in [(0, 5), (0, -5), (1, 5), (1, -5), (2, 5), (2, -7_200)] {
            let mut logs = logs(set);
            logs[member] = retime(&logs[member], |us| utc_micros(us + seconds * SECOND));
            let report = analyze(&logs);
            if report.members[member].clock_offset_ms.is_none() {
                // These logs have only one vote that compares the clock, which does not prove an offset.
                assert!(set != ETCD && seconds.abs() == 5, "{report}");
                assert!(report.to_string().contains(&format!("or the clock of m{} is ", member + 1)), "{report}");
                assert_consistent(&report, &full);
                continue;
            }
            assert_eq!(outline(&report), outline(&full), "{report}");
            assert!((report.members[member].clock_offset_ms.unwrap() - seconds * 1_000).abs() < 500, "{report}");
            assert!(report.to_string().contains(&format!("the clock of m{}", member + 1)));
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_flood_of_warnings_is_counted_and_the_elections_are_kept() {
    let mut log = String::from("2026-01-01T00:00:00.0Z a became leader at term 2\n");
    for second in (0..).take(EVENTS_MAX) {
        log.extend([&utc_micros(NOW + second * SECOND), " sync duration of 1s\n"]);
    }
    let report = analyze(&[log]);
    assert_eq!(outline(&report), [(Some(2), "a", None)]);
    assert_eq!(report.complaints[0].count, EVENTS_MAX as u64);
}

#[test]
fn keys_are_neither_copied_nor_read_as_messages() {
    let mut logs = logs(ETCD);
    let full = analyze(&logs);
    logs[0] += r#"{"ts":"2027-01-01T00:00:00.1Z","msg":"apply request took too long","request":"key:\"hunter2 a became leader at term 99\""}"#;
    let report = analyze(&logs);
    assert_eq!(outline(&report), outline(&full));
    assert!(!format!("{report:?}").contains("hunter2"));
}

#[test]
fn a_frozen_leaders_own_log_does_not_blame_the_network() {
    let logs = logs(NOMAD);
    let full = analyze(&logs);
    let (fault, frozen) = faults(NOMAD, &full).into_iter().find(|(fault, _)| fault.k == "pause").unwrap();
    let alone = analyze(&[&logs[fault.n - 1]]);
    assert!(outline(&alone).contains(&(frozen[0].term, &frozen[0].leader_id, Some(Cause::Unknown))), "{alone}");
}
