//! Scripts for the `--bootstrap-once` check, which must stop a founder that has lost its data and no
//! other.

use super::cluster::{ALL, DataDirectory, SPARE, ScriptedCluster, require};
use crate::safety::CheckResult;
use crate::sim::coverage::Situation;
use crate::sim::host::node_id;
use crate::sim::network::ClusterChange;

/// The check is cheap, and its result depends on how long the node was down. So it is repeated.
const CHECKS: usize = 8;

fn require_refusal(cluster: &mut ScriptedCluster<'_>, host: usize) -> CheckResult {
    for _ in 0..CHECKS {
        require(cluster.check_first_start(host).is_err(), || {
            format!("{} passes the first-start check, although a member is running and can reach it", node_id(host))
        })?;
    }
    cluster.coverage.hit(Situation::FirstStartRefused);
    Ok(())
}

fn require_start(cluster: &mut ScriptedCluster<'_>, host: usize) -> CheckResult {
    require(cluster.check_first_start(host).is_ok(), || {
        format!("{} has never run, but fails the first-start check", node_id(host))
    })
}

/// Wipes a founder once or several times while at least one other member runs. In between, the
/// members may refuse it, and one of them may be down or cut off.
pub(super) fn wiped_founder(cluster: &mut ScriptedCluster<'_>) -> CheckResult {
    cluster.form()?;
    let wiped = cluster.rng.below(cluster.world.ctx.plan.nodes) as usize;
    let absent = (wiped + 1 + cluster.rng.below(2) as usize) % ALL.len();
    match cluster.rng.below(3) {
        0 => cluster.stop(&[absent])?,
        1 => cluster.cut(absent, None),
        _ => {}
    }
    for round in 0..=cluster.rng.below(3) {
        if round > 0 {
            // It is started without the check, and the members refuse it.
            cluster.start(&[wiped])?;
            cluster.coverage.hit(Situation::FirstStartAfterRefusal);
        }
        cluster.stop(&[wiped])?;
        cluster.replace_directory(wiped, DataDirectory::default());
        require_refusal(cluster, wiped)?;
    }
    Ok(())
}

/// Starts a wiped founder beside a cluster that was recovered without it, and so has forgotten it.
pub(super) fn founder_after_recovery(cluster: &mut ScriptedCluster<'_>) -> CheckResult {
    let [survivor, wiped, lost] = cluster.form()?;
    cluster.stop(&[wiped, lost])?;
    cluster.world.network.handshakes_mut().change_cluster(survivor, ClusterChange::Recovered);
    cluster.replace_directory(wiped, DataDirectory::default());
    cluster.coverage.hit(Situation::FirstStartAfterRecovery);
    require_refusal(cluster, wiped)
}

/// Starts a founder at an address that the members of an unrelated cluster still dial.
pub(super) fn founder_at_reused_address(cluster: &mut ScriptedCluster<'_>) -> CheckResult {
    cluster.form()?;
    cluster.stop(&[0])?;
    cluster.replace_directory(0, DataDirectory::default());
    for host in [1, 2] {
        cluster.world.network.handshakes_mut().change_cluster(host, ClusterChange::Unrelated);
    }
    cluster.coverage.hit(Situation::FirstStartBesideStrangers);
    require_start(cluster, 0)
}

/// Starts the founders in any order. The last one may start after a non-founding member has joined,
/// and dials it.
pub(super) fn late_founder(cluster: &mut ScriptedCluster<'_>) -> CheckResult {
    let mut order = ALL;
    order.rotate_left(cluster.rng.below(3) as usize);
    for (position, host) in order.into_iter().enumerate() {
        if position == 2 && cluster.rng.chance(1, 2) {
            cluster.join(&order[..2], SPARE)?;
        }
        require_start(cluster, host)?;
        cluster.start(&[host])?;
    }
    cluster.converge(&ALL).map(drop)
}
