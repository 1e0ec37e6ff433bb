//! Ratios beside their goals.
//!
//! Kept true: pure; each ratio is of two figures of the same round; what was not measured has no row.
//! Not here: the ratios to etcd and NATS (`report.rs`).

use std::collections::BTreeSet;

use serde::Serialize;

use crate::figures::{Spread, ratios};
use crate::memory::{COMMAND_BYTES, Layer};
use crate::report::{Profile, Report, table};
use crate::systems::Kind;

const OURS: &str = Kind::RaftTui.name();
const OF_THE_PROBE: f64 = 0.8;
/// With one client.
const LEASE_OVER_LINEARIZABLE: f64 = 1.5;
const OVERLOAD_OF_THE_PEAK: f64 = 0.9;
const OVER_RAFT_RS: f64 = 3.0;
const OVER_OPENRAFT: f64 = 1.0;

/// Operations a second of one measurement over those of another.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Ratio {
    what: String,
    value_bytes: u64,
    by_round: Vec<f64>,
    median: f64,
    /// At least; `null`: there is none.
    goal: Option<f64>,
}

/// All that the figures of a report allow.
pub(crate) fn of(report: &Report) -> Vec<Ratio> {
    let mut all = Vec::new();
    let mut add = |what: String, value_bytes, by_round: Vec<f64>, goal| {
        if let Some(Spread { median, .. }) = Spread::of(by_round.iter().copied()) {
            all.push(Ratio { what, value_bytes, by_round, median, goal });
        }
    };
    let loads: BTreeSet<_> = report.runs.iter().map(|run| (run.profile, run.value_bytes, run.clients)).collect();
    for (profile, bytes, clients) in loads {
        let rates = |profile, system: &str| -> Vec<_> {
            let runs = report.runs.iter().filter(|run| run.system == system);
            let runs = runs.filter(|run| (run.profile, run.value_bytes, run.clients) == (profile, bytes, clients));
            runs.map(|run| (run.round, run.per_second)).collect()
        };
        let (ours, load) = (rates(profile, OURS), format!("{}, {clients} clients", profile.name()));
        let by_round = ratios(&ours, &rates(profile, Kind::Probe.name()));
        add(format!("{load} : probe"), bytes, by_round, Some(OF_THE_PROBE));
        if profile == Profile::LeaseReads {
            let goal = (clients == 1).then_some(LEASE_OVER_LINEARIZABLE);
            add(format!("{load} : linearizable reads"), bytes, ratios(&ours, &rates(Profile::Reads, OURS)), goal);
        }
    }
    let overloads = report.runs.iter().filter(|run| run.profile == Profile::Overload && run.system == OURS);
    for bytes in overloads.clone().map(|run| run.value_bytes).collect::<BTreeSet<_>>() {
        let runs = overloads.clone().filter(|run| run.value_bytes == bytes);
        let by_round = runs.filter_map(|run| Some(run.per_second / report.peak(OURS, run.round, bytes)?.1)).collect();
        add("Four times the clients : the peak".to_owned(), bytes, by_round, Some(OVERLOAD_OF_THE_PEAK));
    }
    let others = report.in_memory.iter().filter(|run| run.system != OURS);
    for (layer, count, other) in others.map(|run| (run.layer, run.in_flight, run.system)).collect::<BTreeSet<_>>() {
        let rates = |system| -> Vec<_> {
            let runs =
                report.in_memory.iter().filter(|run| (run.layer, run.in_flight, run.system) == (layer, count, system));
            runs.map(|run| (run.round, run.per_second)).collect()
        };
        let goal = if layer == Layer::Core { OVER_RAFT_RS } else { OVER_OPENRAFT };
        add(format!("{} : {other}", layer.name(count)), COMMAND_BYTES, ratios(&rates(OURS), &rates(other)), Some(goal));
    }
    all
}

pub(crate) fn markdown(text: &mut String, all: &[Ratio]) {
    let rows = all.iter().map(|Ratio { what, value_bytes, by_round, median, goal }| {
        let by_round: Vec<_> = by_round.iter().map(|ratio| format!("{ratio:.2}")).collect();
        let judged = goal.map(|goal| format!("{goal}, {}", if *median >= goal { "met" } else { "missed" }));
        [
            what.clone(),
            value_bytes.to_string(),
            format!("**{median:.2}**"),
            by_round.join(" "),
            judged.unwrap_or_default(),
        ]
    });
    let about = "Operations a second of raft-tui, over those of what stands behind the colon.";
    table(text, "Ratios and their goals", about, ["what", "bytes", "ratio", "by round", "goal"], rows);
}
