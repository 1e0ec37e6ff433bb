//! Disaster scripts, which break Raft's assumptions in order to test a node's last-resort defenses.
//!
//! The safety checker cannot model a cluster that has lost acknowledged writes, so each script
//! states the result that it expects, such as a halt with the log intact. For most seeds, one
//! script runs on a new cluster after the main run, with variations drawn from the seed.

mod cluster;
mod first_starts;
mod forged_messages;
mod lost_directories;
mod rollbacks;

use self::cluster::ScriptedCluster;
use super::context::Context;
use super::plan::Stream;
use crate::safety::{CheckResult, Violation};

struct Script {
    name: &'static str,
    /// How many of the three nodes are founding members. The others join later.
    founders: u64,
    run: fn(&mut ScriptedCluster<'_>) -> CheckResult,
}

const SCRIPTS: [Script; 12] = [
    Script { name: "a restored volume elects a leader that lacks writes", founders: 3, run: rollbacks::unnoticed },
    Script { name: "a leader notices a restored volume", founders: 3, run: rollbacks::noticed },
    Script { name: "the sole founder loses its log", founders: 1, run: lost_directories::damaged_founder },
    Script { name: "the sole founder is wiped", founders: 1, run: lost_directories::wiped_founders },
    Script { name: "two of three founders are wiped", founders: 3, run: lost_directories::wiped_founders },
    Script { name: "a founder starts late", founders: 3, run: first_starts::late_founder },
    Script { name: "the sole founder is wiped beside its members", founders: 1, run: first_starts::wiped_founder },
    Script { name: "one of three founders is wiped", founders: 3, run: first_starts::wiped_founder },
    Script { name: "a founder starts after a recovery", founders: 3, run: first_starts::founder_after_recovery },
    Script { name: "another cluster dials a founder", founders: 1, run: first_starts::founder_at_reused_address },
    Script { name: "an old copy is readmitted", founders: 3, run: lost_directories::readmitted_copy },
    Script { name: "a peer sends impossible messages", founders: 3, run: forged_messages::run },
];

/// Runs the disaster script that the seed selects, if any.
pub(super) fn run(ctx: &mut Context<'_>) -> CheckResult {
    let mut rng = ctx.plan.rng(Stream::Disaster);
    if !ctx.plan.has_operator || ctx.observer.is_installed || rng.chance(1, 4) {
        return Ok(());
    }
    let Script { name, founders, run } = SCRIPTS[rng.below(SCRIPTS.len() as u64) as usize];
    ctx.log(|| format!("on a new cluster: {name}"));
    let mut cluster = ScriptedCluster::new(rng, founders, ctx.now_us());
    ctx.trace.swap_text_sink(&mut cluster.world.ctx.trace);
    let result = run(&mut cluster);
    ctx.trace.swap_text_sink(&mut cluster.world.ctx.trace);
    ctx.coverage.add(&cluster.coverage);
    result.map_err(|found| Box::new(Violation { evidence: format!("when {name}: {}", found.evidence), ..*found }))
}
