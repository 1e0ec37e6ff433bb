//! Scripts in which nodes start on empty, damaged or outdated data directories.

use super::cluster::{ALL, DataDirectory, SPARE, ScriptedCluster, require};
use crate::raft::{Index, MemberChange};
use crate::safety::CheckResult;
use crate::sim::coverage::Situation;
use crate::sim::host::node_id;
use crate::sim::plan::{MS, SECOND};

/// A duration that is long enough for an election to complete.
const ELECTION_US: u64 = 700 * MS;

fn require_no_service(cluster: &mut ScriptedCluster<'_>, hosts: &[usize]) -> CheckResult {
    for &host in hosts {
        let serves = cluster.serves(host)? || cluster.world.hosts[host].leader_term().is_some();
        require(!serves, || format!("{} leads or serves clients, although it has lost data", node_id(host)))?;
    }
    Ok(())
}

/// Wipes the data directories of a majority of the founding members. The wiped nodes may form a new
/// cluster only while no intact member is running, and must stop serving when an intact member
/// returns.
pub(super) fn wiped_founders(cluster: &mut ScriptedCluster<'_>) -> CheckResult {
    cluster.form()?;
    let (wiped, intact) = ALL.split_at(cluster.world.ctx.plan.nodes as usize / 2 + 1);
    cluster.stop(wiped)?;
    for &host in wiped {
        cluster.replace_directory(host, DataDirectory::default());
        require(cluster.check_first_start(host).is_err(), || {
            format!("{} passes the first-start check, although an intact member is running", node_id(host))
        })?;
    }
    cluster.coverage.hit(Situation::FirstStartRefused);
    cluster.stop(intact)?;
    cluster.start(wiped)?;
    // Give the wiped nodes a random head start. The intact member then sometimes returns and
    // refuses them in the middle of their election.
    let head_start_us = cluster.rng.below(SECOND);
    cluster.run_for(head_start_us)?;
    cluster.coverage.hit_if(Situation::SecondClusterStopped, cluster.world.hosts.leader().is_some());
    cluster.start(&intact[..1])?;
    require_no_service(cluster, wiped)?;
    cluster.stop(intact)?;
    if cluster.rng.chance(1, 2) {
        cluster.stop(wiped)?;
        cluster.start(wiped)?;
    }
    cluster.run_for(ELECTION_US)?;
    require_no_service(cluster, wiped)
}

/// Damages the log of a node that founded its cluster alone. The node forgets any members added
/// later. If there are such members, it must recover from them. If there are none, it must halt,
/// because the lost entries exist nowhere else.
pub(super) fn damaged_founder(cluster: &mut ScriptedCluster<'_>) -> CheckResult {
    let has_peers = cluster.rng.chance(1, 2);
    if has_peers {
        cluster.form()?;
    } else {
        cluster.start(&[0])?;
        cluster.converge(&[0])?;
        cluster.write(0, 2)?;
    }
    cluster.stop(&ALL)?;
    cluster.world.hosts[0].disk.lose_synced_from(Index(2));
    cluster.start(&[0])?;
    cluster.run_for(ELECTION_US)?;
    if !has_peers {
        return require(cluster.has_halted(0), || "the only voter runs on with a part of its log".to_owned());
    }
    require_no_service(cluster, &[0])?;
    cluster.start(&ALL)?;
    cluster.converge(&ALL).map(drop)
}

/// Starts a node on an old copy of its data directory, so that both peers refuse the node. The node
/// must stay excluded as long as a current member refuses it. The script then erases one peer's
/// record of the node and replaces the other peer. No member refuses the node after that, so it
/// must be readmitted.
pub(super) fn readmitted_copy(cluster: &mut ScriptedCluster<'_>) -> CheckResult {
    let [leader, copied, replaced] = cluster.form()?;
    let copy = cluster.copy_directory(copied);
    for _ in 0..=cluster.rng.below(2) {
        cluster.stop(&[copied])?;
        cluster.start(&[copied])?;
    }
    cluster.stop(&[copied])?;
    cluster.replace_directory(copied, copy);
    // Each restart raises the copy's epoch (its count of starts), possibly beyond the original's.
    // The peers must still refuse the copy.
    for _ in 0..=cluster.rng.below(3) {
        cluster.stop(&[copied])?;
        cluster.start(&[copied])?;
        require(cluster.world.network.is_excluded(copied), || "the peers accept an old copy".to_owned())?;
    }
    cluster.join(&[leader, replaced], SPARE)?;
    cluster.world.network.handshakes_mut().forget_peers(leader);
    cluster.cut(replaced, None);
    cluster.redial();
    require(cluster.world.network.is_excluded(copied), || "the refusal of a current member was dropped".to_owned())?;
    cluster.heal();
    cluster.change(&[leader, replaced, SPARE], &MemberChange::Remove(node_id(replaced)))?;
    cluster.converge(&[leader, SPARE])?;
    cluster.stop(&[replaced])?;
    cluster.redial();
    cluster.converge(&[leader, copied, SPARE])?;
    cluster.coverage.hit(Situation::CopyReadmitted);
    Ok(())
}
