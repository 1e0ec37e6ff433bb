//! Tests the report with synthetic measurements.

use clap::Parser as _;

use super::*;

fn run(system: &str, round: u64, clients: u64, per_second: f64) -> Run {
    Run { system: system.to_owned(), round, clients, value_bytes: 256, per_second, ..Run::default() }
}

fn report(runs: Vec<Run>) -> Report {
    let machine = Machine {
        processor: "a processor".to_owned(),
        cores: 2,
        memory_mib: 1_000,
        kernel: "6.1".to_owned(),
        file_system: "ext4".to_owned(),
        disk: Latencies::default(),
        load_before: 0.0,
    };
    let note = |system: &str, differs: &str| SystemNote {
        system: system.to_owned(),
        version: "1".to_owned(),
        differs: differs.to_owned(),
        settings: "etcd --name n1".to_owned(),
    };
    let systems = vec![note("raft-tui", "stores values"), note("etcd", "keeps all versions")];
    Report { runs, ..Report::new("peers".to_owned(), &Options::parse_from(["peers"]), machine, systems) }
}

#[test]
fn report_compares_two_systems_by_median_of_per_round_ratios() {
    let rates = [(1, 100.0, 50.0), (2, 300.0, 100.0), (3, 90.0, 90.0)];
    let runs = rates
        .iter()
        .flat_map(|(round, ours, theirs)| [run("raft-tui", *round, 64, *ours), run("etcd", *round, 64, *theirs)]);
    let text = report(runs.collect()).markdown();
    assert!(text.contains("| 64 | raft-tui : etcd | **2.00** | 2.00 3.00 1.00 | "), "{text}");
    let ratio = text.find("raft-tui : etcd").expect("it is there");
    assert!(text.split_at(ratio).1.contains("etcd keeps all versions."), "what differs stands below: {text}");
}

#[test]
fn report_shows_median_and_range_of_throughput_across_rounds() {
    let runs = vec![run("raft-tui", 1, 1, 100.0), run("raft-tui", 2, 1, 300.0), run("raft-tui", 3, 1, 200.0)];
    let text = report(runs).markdown();
    assert!(text.contains("| 1 | raft-tui | 200 (100–300) |"), "{text}");
    assert!(!text.contains("ratio"), "there is nothing to compare: {text}");
}

#[test]
fn runs_at_half_of_peak_rate_are_not_compared_across_systems() {
    let mut runs = vec![run("raft-tui", 1, 1, 100.0), run("etcd", 1, 1, 300.0)];
    for run in &mut runs {
        run.profile = Profile::HalfOfPeak;
    }
    assert!(!report(runs).markdown().contains("raft-tui : etcd"));
}

#[test]
fn report_warns_when_machine_was_busy_with_other_work() {
    let quiet = run("raft-tui", 1, 1, 100.0);
    let busy = Run { other_cores: 0.7, ..quiet.clone() };
    assert!(!report(vec![quiet]).markdown().contains("busy with other things"));
    assert!(report(vec![busy]).markdown().contains("busy with other things (0.7 cores"));
}

#[test]
fn peak_counts_only_write_runs_of_the_given_system_and_round() {
    let mut runs = vec![run("etcd", 1, 64, 50.0), run("etcd", 1, 256, 80.0), run("etcd", 1, 1_000, 70.0)];
    runs.extend([run("etcd", 2, 64, 900.0), run("raft-tui", 1, 64, 900.0)]);
    runs.push(Run { profile: Profile::Reads, ..run("etcd", 1, 64, 900.0) });
    let report = report(runs);
    assert_eq!(report.peak("etcd", 1, 256), Some((256, 80.0)));
    assert_eq!(report.peak("etcd", 3, 256), None);
}

#[test]
fn report_lists_failures_and_settings() {
    let mut report = report(Vec::new());
    report.failures.push("etcd, writes: no answer".to_owned());
    let text = report.markdown();
    assert!(text.contains("## Not measured\n\n- etcd, writes: no answer"), "{text}");
    assert!(text.contains("etcd --name n1"), "{text}");
}

#[test]
fn json_report_has_version_and_unnested_latency_fields() {
    let text = report(vec![run("raft-tui", 1, 64, 100.0)]).json().expect("it is data");
    let json: serde_json::Value = serde_json::from_str(&text).expect("it is JSON");
    assert_eq!(json["version"], 2);
    assert_eq!(json["runs"][0]["profile"], "writes");
    assert_eq!(json["runs"][0]["p99_us"], 0);
}

#[test]
fn report_shows_ratio_to_probe() {
    let report = report(vec![run("raft-tui", 1, 64, 70.0), run("probe", 1, 64, 100.0)]);
    let text = report.markdown();
    assert!(text.contains("| Writes, 64 clients : probe | 256 | **0.70** | 0.70 |"), "{text}");
    assert!(report.json().expect("it is data").contains("\"median\": 0.7"));
}

#[test]
fn report_compares_lease_reads_to_plain_reads_and_overload_to_peak_rate() {
    let of = |profile, round, clients, rate| Run { profile, ..run("raft-tui", round, clients, rate) };
    let mut runs = vec![of(Profile::Reads, 1, 1, 100.0), of(Profile::LeaseReads, 1, 1, 200.0)];
    runs.extend([of(Profile::Writes, 1, 64, 100.0), of(Profile::Overload, 1, 256, 90.0)]);
    runs.extend([of(Profile::Writes, 2, 256, 200.0), of(Profile::Overload, 2, 1_024, 140.0)]);
    let text = report(runs).markdown();
    assert!(text.contains("linearizable reads | 256 | **2.00** | 2.00 |"), "{text}");
    assert!(text.contains("the peak | 256 | **0.80** | 0.90 0.70 |"), "{text}");
}

#[test]
fn report_compares_throughput_and_cpu_time() {
    let of = |system, rate, server_cpu_us| Run { server_cpu_us, ..run(system, 1, 256, rate) };
    let text = report(vec![of("raft-tui", 500.0, 10.0), of("etcd", 100.0, 100.0)]).markdown();
    assert!(text.contains("256 clients : etcd | 256 | **5.00** | 5.00 |"), "{text}");
    assert!(text.contains("CPU : etcd | 256 | **0.10** | 0.10 |"), "{text}");
}

#[test]
fn failovers_with_equal_and_default_timers_are_reported_separately() {
    let kills =
        [("raft-tui", false, 400.0), ("etcd", false, 1_000.0), ("raft-tui", true, 220.0), ("etcd", true, 200.0)];
    let kills = kills.map(|(system, equal_timers, ms)| Failover { system: system.into(), equal_timers, number: 1, ms });
    let text = Report { failovers: kills.into(), ..report(Vec::new()) }.markdown();
    assert!(text.contains("timers as shipped : etcd | - | **0.40** | 0.40 |"), "{text}");
    assert!(text.contains("equal timers : etcd | - | **1.10** | 1.10 |"), "{text}");
}

#[test]
fn report_shows_range_of_idle_cpu_time() {
    let idle = |system, round, cpu_percent| IdleRun { system, round, seconds: 60, cpu_percent, memory_kib: 2_048 };
    let idle = vec![idle("raft-tui", 1, 1.2), idle("etcd", 1, 0.1), idle("raft-tui", 2, 1.4), idle("etcd", 2, 0.1)];
    let three = Report { idle, ..report(Vec::new()) };
    let text = three.markdown();
    assert!(text.contains("| raft-tui | 1.30 (1.20–1.40) | 2.00 |"), "{text}");
}
