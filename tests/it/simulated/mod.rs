//! Virtual time: whole clusters of real nodes, simulated disks, network, clocks and clients.

mod board;
mod control_turmoil;
mod drills;
mod elections;
mod exact;
mod forecasts;
mod regressions;
mod replay;
mod scenes;
mod session;
mod stalls;
mod swarm;
mod watched;

use raft_tui::sim::{Limits, Profile, RunPlan, RunReport, World};

/// Runs a seed and keeps its trace.
pub fn traced(seed: u64, profile: Profile) -> (RunReport, Vec<String>) {
    let mut lines = Vec::new();
    let mut sink = |line: &str| lines.push(line.to_owned());
    let ended = World::new(RunPlan::draw(seed, profile, &Limits::default()), Some(&mut sink)).run();
    (ended, lines)
}
