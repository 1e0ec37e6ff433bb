//! Verifies the client histories and node traces of simulated runs with checkers that are
//! independent of the simulator.

use crate::safety::Property;
use crate::safety::clients::check_history;
use crate::safety::history::{self, Call, CallResult, HistoryEvent, HistoryRecord};
use crate::safety::trace::TraceLine;
use crate::safety::traces::TraceChecker;
use crate::sim::context::Checked;
use crate::sim::swarm::run;
use crate::sim::{Limits, Profile, RunPlan, Situation, World};
use crate::support::trace_checker::Checker;
use crate::util::sweep::sweep;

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

/// Returns the node traces of a run as JSON lines.
fn trace(plan: RunPlan, shows_damage: bool) -> Vec<String> {
    let seed = plan.seed;
    let mut lines = Vec::new();
    let mut sink = |line: &TraceLine| lines.push(serde_json::to_string(&line.json()).unwrap());
    let mut world = World::new(plan, None).with_node_traces(true, &mut sink);
    if shows_damage {
        world = world.with_traces_of_damage();
    }
    assert_eq!(world.run().violation, None, "seed {seed}");
    assert!(!lines.is_empty(), "seed {seed} should leave a trace to check");
    lines
}

/// Runs the checker of `raft-tui trace check`, and returns the number of applied entries.
fn check_trace(seed: u64, lines: &[String]) -> Checked<usize> {
    let mut checker = TraceChecker::default();
    checker.begin_file();
    for (position, line) in lines.iter().enumerate() {
        checker.line(line).unwrap_or_else(|error| panic!("seed {seed}, line {}: {error}", position + 1))?;
    }
    Ok(checker.finish()?.applied)
}

#[test]
#[ignore = "slow"]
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

/// Edits a valid history so that one read returns a stale value. The checker must catch this.
#[test]
#[ignore = "slow"]
fn linearizability_check_detects_stale_read_edited_into_simulated_history() {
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
    // The checker can't catch every falsified read, because an old value can be valid during
    // concurrent writes.
    assert!(caught >= 10, "{caught}");
}

#[test]
fn list_operations_are_omitted_from_client_history() {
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

/// `raft-tui trace check` has less information than the simulator's safety checker. It must
/// therefore accept every run that the simulator accepts. It must still detect corrupted traces.
#[test]
#[ignore = "slow"]
fn trace_checker_accepts_only_valid_traces() {
    let mut applied = 0;
    let mut caught = 0;
    for seed in 0..sweep(3, 50) {
        let lines = trace(plan(seed), false);
        applied += check_trace(seed, &lines).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        // Corrupt the trace so that one node appears to apply a different command.
        let mut corrupted = lines;
        let last = corrupted.iter().rposition(|line| line.contains(r#""ev":"apply""#));
        let Some(line) = last.map(|position| &mut corrupted[position]) else { continue };
        *line = format!(r#"{}"h":"{}"}}"#, line.split(r#""h":"#).next().unwrap(), "0".repeat(32));
        caught += usize::from(check_trace(seed, &corrupted).is_err());
    }
    assert!(applied > sweep(100, 4_000) && caught >= sweep(1, 30), "{applied} {caught}");
}

/// Seed 59 damages a node's memory, and the others crash a node in the middle of a turn.
#[test]
#[ignore = "slow"]
fn trace_checker_accepts_runs_with_damage_and_interrupted_turns() {
    for (seed, situation) in
        [(59, Situation::DamageNoticed), (194, Situation::CrashBetweenOutputs), (369, Situation::CrashBetweenOutputs)]
    {
        let plan = RunPlan::draw(seed, Profile::Everything, &Limits::default());
        assert!(World::new(plan.clone(), None).run().coverage.count(situation) > 0, "seed {seed}");
        check_trace(seed, &trace(plan, false)).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}

#[test]
fn trace_checker_rejects_a_rolled_back_disk() {
    let plan = (0..100)
        .map(|seed| {
            let limits = Limits { events: Some(1_000), keep: Some(Vec::new()), ..Limits::default() };
            RunPlan::draw(seed, Profile::Everything, &limits)
        })
        .find(|plan| World::new(plan.clone(), None).run().coverage.count(Situation::DiskRestored) > 0)
        .expect("some seed should roll back a disk");
    let seed = plan.seed;
    check_trace(seed, &trace(plan.clone(), false)).expect("the trace should end before the rollback");
    let violation = check_trace(seed, &trace(plan, true)).expect_err("the rollback should be detected");
    assert_eq!(violation.property, Property::Durability, "seed {seed}: {violation}");
}

#[test]
#[ignore = "slow"]
fn recording_traces_and_history_leaves_simulated_events_unchanged() {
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

mod sweeps {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn node_traces_pass_independent_checker() {
        let mut all = Checker::default();
        for seed in 0..30 {
            // Leave out disk faults, because a damaged disk may legitimately lose durable entries.
            let profile = [Profile::Quiet, Profile::Network, Profile::Crash][seed as usize % 3];
            let plan = RunPlan::draw(seed, profile, &Limits::default());
            let mut checker = Checker::new(plan.nodes as usize);
            for line in trace(plan, false) {
                checker.check_line(&line);
            }
            assert!(!checker.counts.contains_key("gap"), "seed {seed}: the trace should have no gaps");
            for (ev, count) in checker.counts {
                *all.counts.entry(ev).or_default() += count;
            }
        }
        for ev in
            ["boot", "vote", "term", "leader", "append", "truncate", "durable", "commit", "apply", "snapshot", "crash"]
        {
            assert!(all.counts.get(ev).is_some_and(|count| *count > 5), "{ev}: {:?}", all.counts);
        }
    }
}
