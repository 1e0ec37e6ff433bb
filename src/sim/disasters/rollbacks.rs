//! Disaster scripts that restore a follower's disk from a volume snapshot. The peers' handshakes
//! cannot detect such a rollback.

use super::cluster::{ALL, ScriptedCluster, require};
use crate::node::Node;
use crate::raft::{Index, MessageKind};
use crate::safety::CheckResult;
use crate::sim::context::Checked;
use crate::sim::coverage::Situation;
use crate::sim::host::node_id;
use crate::sim::plan::{MS, SECOND};

/// How long to wait for a node to store its commit index on disk. A node takes up to 100 ms plus a
/// tick to do so.
const COMMIT_RECORD_DELAY_US: u64 = 150 * MS;

/// Commits `writes` writes while one follower is down, and then rolls back the other follower's
/// disk. Only the leader still has these writes. Returns the leader, the restored follower and the
/// lagging follower.
fn roll_back(cluster: &mut ScriptedCluster<'_>, writes: u64) -> Checked<[usize; 3]> {
    let hosts @ [leader, restored, lagging] = cluster.form()?;
    let copy = cluster.copy_directory(restored);
    cluster.stop(&[lagging])?;
    cluster.write(leader, writes)?;
    cluster.run_for(COMMIT_RECORD_DELAY_US)?;
    cluster.stop(&[restored])?;
    cluster.replace_directory(restored, copy);
    Ok(hosts)
}

/// Rolls back a follower without the leader noticing, and lets the two outdated followers elect a
/// new leader. The former leader has the only copy of some acknowledged writes. It must halt rather
/// than delete them.
pub(super) fn unnoticed(cluster: &mut ScriptedCluster<'_>) -> CheckResult {
    let writes = 1 + cluster.rng.below(4);
    let [former, restored, lagging] = roll_back(cluster, writes)?;
    cluster.cut(former, None);
    for _ in 0..cluster.rng.below(3) {
        cluster.stop(&[former])?;
        cluster.start(&[former])?;
    }
    let log = |cluster: &ScriptedCluster<'_>| {
        let (_, last, chain) = cluster.world.hosts[former].disk.durable();
        (last, chain)
    };
    let intact = log(cluster);
    let others = [restored, lagging];
    // `variant` selects where the former leader sees the conflict:
    // - 0: in a snapshot
    // - 1: in the previous entry of an `AppendEntries`, after a second election
    // - 2: in new entries
    let variant = cluster.rng.below(3);
    for host in others.into_iter().filter(|_| variant == 0) {
        let options = &mut cluster.world.hosts[host].options;
        options.snapshot_entries = 1;
        options.keep_entries = 0;
        options.keep_in_memory_bytes = 0;
    }
    cluster.start(&others)?;
    let leader = cluster.converge(&others)?;
    // In variant 0, write fewer entries than were lost. If the new leader's snapshot ended after
    // the lost entries, it would not reveal the conflict with them.
    let more = cluster.rng.below(if variant == 0 { writes } else { 6 });
    cluster.run_for(if variant == 0 { SECOND } else { 0 })?;
    cluster.write(leader, more)?;
    if variant == 1 {
        cluster.stop(&[leader])?;
        cluster.start(&[leader])?;
        cluster.converge(&others)?;
    }
    cluster.run_for(100 * MS)?;
    cluster.heal();
    cluster.wait_for("the former leader to halt", |it| (it.has_halted(former) || log(it) != intact).then_some(()))?;
    cluster.run_for(100 * MS)?;
    require(log(cluster) == intact, || {
        format!("{} has changed the only copy of acknowledged writes", node_id(former))
    })?;
    cluster.coverage.hit(Situation::HaltedWithLog);
    Ok(())
}

/// Restores a follower from an old copy of its disk, waits until the leader detects the lost
/// entries, and stops the leader. The restored node must then never help to elect another leader.
pub(super) fn noticed(cluster: &mut ScriptedCluster<'_>) -> CheckResult {
    let writes = 1 + cluster.rng.below(3);
    let [leader, restored, lagging] = roll_back(cluster, writes)?;
    cluster.cut(restored, Some(MessageKind::AppendEntries));
    cluster.start(&[restored])?;
    cluster.wait_for("the quarantine", |it| it.is_quarantined(restored).then_some(()))?;
    if cluster.rng.chance(1, 3) {
        cluster.world.hosts[restored].node_mut().map(Node::corrupt_last_entry);
    }
    cluster.run_for(150 * MS)?;
    cluster.stop(&[leader])?;
    for _ in 0..cluster.rng.below(3) {
        cluster.stop(&[restored])?;
        if cluster.rng.chance(1, 2) {
            cluster.world.hosts[restored].disk.rot_entry(Index(1 + cluster.rng.below(3)));
        }
        cluster.start(&[restored])?;
    }
    cluster.start(&[lagging])?;
    cluster.heal();
    cluster.run_for(SECOND)?;
    require(cluster.world.hosts.leader().is_none(), || "a node that lacks acknowledged writes was elected".to_owned())?;
    cluster.start(&[leader])?;
    cluster.converge(&ALL)?;
    cluster.run_for(50 * MS)?;
    cluster.stop(&[restored])?;
    cluster.start(&[restored])?;
    require(!cluster.is_quarantined(restored), || "the end of the quarantine was not stored".to_owned())?;
    cluster.coverage.hit(Situation::RollbackSurvived);
    Ok(())
}
