//! Verifies the client histories and node traces of simulated runs with checkers that are
//! independent of the simulator.

use raft_tui::check::Property;
use raft_tui::check::clients::check_history;
use raft_tui::check::history::{self, Call, CallResult, HistoryEvent, HistoryRecord};
use raft_tui::check::trace::TraceLine;
use raft_tui::check::traces::TraceChecker;
use raft_tui::sim::swarm::run;
use raft_tui::sim::{Limits, Profile, RunPlan, Situation, World};

use crate::support::sweep::sweep;
use crate::support::trace_checker::Checker;

const PROFILES: [Profile; 5] = [Profile::Quiet, Profile::Network, Profile::Disk, Profile::Crash, Profile::Everything];

fn plan(seed: u64) -> RunPlan {
    RunPlan::draw(seed, PROFILES[seed as usize % PROFILES.len()], &Limits::default())
}

fn history(seed: u64) -> Vec<HistoryRecord> {
    let mut records = Vec::new();
    let mut sink = |record: &HistoryRecord| records.push(record.clone());
    let report = World::new(plan(seed), None).with_history(&mut sink).run();
    assert_eq!(report.violation, None, "seed {seed}");
    records
}

fn trace(plan: RunPlan) -> Vec<TraceLine> {
    trace_if_undamaged(plan).unwrap_or_default()
}

/// Returns the node traces of a run, or `None` if a node was deliberately corrupted in memory or
/// rolled back, which its trace would reveal.
fn trace_if_undamaged(plan: RunPlan) -> Option<Vec<TraceLine>> {
    let mut lines = Vec::new();
    let mut sink = |line: &TraceLine| lines.push(line.clone());
    let report = World::new(plan, None).with_node_traces(true, &mut sink).run();
    assert_eq!(report.violation, None);
    ([Situation::DamageNoticed, Situation::DiskRestored].map(|it| report.coverage.count(it)) == [0, 0]).then_some(lines)
}

#[test]
fn client_histories_are_linearizable() {
    let mut ok = 0;
    let mut fail = 0;
    let mut info = 0;
    for seed in 0..sweep(4, 40) {
        let records = history(seed);
        let text: String = records.iter().map(|record| history::line(record) + "\n").collect();
        assert_eq!(history::read(&text).as_ref(), Ok(&records), "seed {seed}");
        let summary = check_history(&records).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        assert!(summary.undecided.is_empty(), "seed {seed}: {summary:?}");
        let unended = records.len() as u64 - 2 * summary.operations;
        assert_eq!(unended, 0, "seed {seed}: every operation should end");
        ok += summary.ok;
        fail += summary.fail;
        info += summary.info;
    }
    assert!(ok > sweep(400, 4_000) && fail > sweep(0, 400) && info > sweep(0, 100), "{ok} {fail} {info}");
}

/// Rewrites a read in a valid history to return an overwritten value, which the checker must catch.
#[test]
#[ignore = "slow"]
fn injected_stale_read_is_detected() {
    let mut caught = 0;
    for seed in 0..20 {
        let mut records = history(seed);
        let invoked = |op: u64, records: &[HistoryRecord]| {
            records.iter().find_map(|record| match &record.event {
                HistoryEvent::Invoke { key, call, .. } if record.op == op => Some((key.clone(), call.clone())),
                _ => None,
            })
        };
        // Find the last read for which another read of the same key returned a different value.
        let reads: Vec<_> = (records.iter().enumerate())
            .filter_map(|(position, record)| match &record.event {
                HistoryEvent::Ok { result: CallResult::Value(value), .. } => {
                    Some((position, invoked(record.op, &records)?.0, value.clone()))
                }
                _ => None,
            })
            .collect();
        let stale = reads.iter().rev().find_map(|(position, key, current)| {
            let old =
                reads.iter().find(|(_, other_key, value)| other_key == key && value != current && value.is_some())?;
            Some((*position, old.2.clone()))
        });
        let Some((position, old)) = stale else { continue };
        let HistoryEvent::Ok { result, .. } = &mut records[position].event else {
            unreachable!("the record should be a read result")
        };
        *result = CallResult::Value(old);
        let Err(violation) = check_history(&records) else { continue };
        assert_eq!(violation.property, Property::Linearizability, "{violation}");
        caught += 1;
    }
    // Not every rewrite is caught, because an old value can be valid during concurrent writes.
    assert!(caught >= 10, "{caught}");
}

#[test]
fn list_operations_leave_gaps_in_history() {
    let records = history(1);
    let invoked: Vec<u64> = (records.iter())
        .filter(|record| matches!(record.event, HistoryEvent::Invoke { .. }))
        .map(|record| record.op)
        .collect();
    assert!(invoked.is_sorted_by(|one, next| one < next));
    assert!(invoked.len() < *invoked.last().unwrap() as usize);
    let reads = |record: &HistoryRecord| matches!(&record.event, HistoryEvent::Invoke { call: Call::Get, .. });
    assert!(records.iter().any(reads));
}

#[test]
#[ignore = "slow"]
fn node_traces_pass_independent_checker() {
    let mut all = Checker::default();
    for seed in 0..30 {
        // Leave out disk faults, because a damaged disk may legitimately lose durable entries.
        let profile = [Profile::Quiet, Profile::Network, Profile::Crash][seed as usize % 3];
        let plan = RunPlan::draw(seed, profile, &Limits::default());
        let mut checker = Checker::of(plan.nodes as usize);
        for line in trace(plan) {
            checker.line(&serde_json::to_string(&line.json()).unwrap());
        }
        assert_eq!(checker.count("gap"), 0);
        for (ev, count) in checker.counts {
            *all.counts.entry(ev).or_default() += count;
        }
    }
    for ev in
        ["boot", "vote", "term", "leader", "append", "truncate", "durable", "commit", "apply", "snapshot", "crash"]
    {
        assert!(all.count(ev) > 5, "{ev}: {:?}", all.counts);
    }
}

/// The checker of `raft-tui trace check` has less information than the simulator's, so it must
/// accept every run that the simulator accepts.
#[test]
fn trace_checker_accepts_only_valid_traces() {
    let mut applied = 0;
    let mut caught = 0;
    for seed in 0..sweep(3, 50) {
        let Some(lines) = trace_if_undamaged(plan(seed)) else { continue };
        let lines: Vec<_> = lines.iter().map(|line| serde_json::to_string(&line.json()).unwrap()).collect();
        let check = |lines: &[String]| {
            let mut checker = TraceChecker::default();
            checker.begin_file();
            for (position, line) in lines.iter().enumerate() {
                checker.line(line).unwrap_or_else(|error| panic!("seed {seed}, line {}: {error}", position + 1))?;
            }
            checker.finish()
        };
        applied += check(&lines).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")).applied;
        // Corrupt the trace so that one node appears to apply a different command.
        let mut corrupted = lines;
        let last = corrupted.iter().rposition(|line| line.contains(r#""ev":"apply""#));
        let Some(line) = last.map(|position| &mut corrupted[position]) else { continue };
        *line = format!(r#"{}"h":"{}"}}"#, line.split(r#""h":"#).next().unwrap(), "0".repeat(32));
        caught += usize::from(check(&corrupted).is_err());
    }
    assert!(applied > sweep(100, 4_000) && caught >= sweep(1, 30), "{applied} {caught}");
}

#[test]
#[ignore = "slow"]
fn recording_does_not_change_run() {
    for seed in [3, 4, 8] {
        let mut lines = 0;
        let mut records = 0;
        let mut line = |_: &TraceLine| lines += 1;
        let mut record = |_: &HistoryRecord| records += 1;
        let world = World::new(plan(seed), None).with_node_traces(true, &mut line).with_history(&mut record);
        let recorded = world.run();
        let unrecorded = run(seed, PROFILES[seed as usize % PROFILES.len()], &Limits::default());
        assert_eq!((recorded.fingerprint, recorded.events), (unrecorded.fingerprint, unrecorded.events), "seed {seed}");
        assert!(lines > 0 && records > 0);
    }
}
