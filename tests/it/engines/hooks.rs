//! Tests drills that inject faults with hook commands. The clusters run in network namespaces.

use std::fs;

use rustix::process::{Pid, Signal, kill_process};

use crate::support::command::ChildGuard;
use crate::support::hooked::HookCluster;

const ALLOWED: &str = "--access chaos --arm test --yes --timeout 30s";

fn holds(cluster: &HookCluster, drill: &str, proof: &str) {
    let ran = cluster.run(&format!("drill run {drill} {ALLOWED}"));
    assert!(ran.code == 0 && ran.contains_all(&["plan: ", proof, "linearizable"]), "{}", ran.text);
    assert!(!cluster.has_fault());
}

/// Starts a drill, and returns when its fault is active.
fn begin(cluster: &HookCluster, fault: &str, ttl: &str) -> ChildGuard {
    let text = format!(
        "[drill]\nname = 'd'\nhypothesis = 'h'\n[[step]]\nfault = '{fault}'\nttl = '{ttl}'\nexpect = ['leaders == 1']"
    );
    fs::write(cluster.0.path("d.toml"), text).expect("writing should succeed");
    let drill = ChildGuard(
        cluster.console(&format!("drill run d.toml {ALLOWED} --report out")).spawn().expect("startup should succeed"),
    );
    cluster.0.until("the fault", |_| cluster.has_fault());
    drill
}

#[test]
#[ignore = "needs root, iproute2, nftables and etcd"]
fn hook_drill_kills_etcd_leader_only_with_access_arm_and_yes_flags() {
    let Some(cluster) = HookCluster::etcd() else { return };
    for (flags, missing) in [
        ("--yes --arm test", "--access chaos"),
        ("--yes --access chaos", "--arm"),
        ("--access chaos --arm test", "--yes"),
    ] {
        let ran = cluster.run(&format!("drill run kill-leader {flags}"));
        assert!(ran.code == 77 && ran.contains_all(&[missing]), "{ran:?}");
    }
    // The hooks would break the context's cluster, while the drill watches another.
    let elsewhere = cluster.run(&format!("drill run kill-leader {ALLOWED} --endpoints etcd://127.0.0.1:1"));
    assert!(elsewhere.code == 77 && elsewhere.contains_all(&["omit --endpoints"]), "{elsewhere:?}");
    holds(&cluster, "kill-leader", "a new start time");
    let file = cluster.0.path("contexts.toml");
    fs::write(&file, fs::read_to_string(&file).expect("the file should exist") + "\nproduction = true")
        .expect("writing should succeed");
    let ran = cluster.run(&format!("ctl member remove cp-1 {ALLOWED}"));
    assert!(ran.code == 77 && ran.contains_all(&["in production", "add --confirm etcd-"]), "{ran:?}");
}

#[test]
#[ignore = "needs root, iproute2, nftables and etcd"]
fn killing_console_mid_drill_heals_fault_and_leaves_journal_and_report() {
    let Some(cluster) = HookCluster::native() else { return };
    for fault in ["crash follower", "isolate follower"] {
        drop(begin(&cluster, fault, "4m"));
        cluster.0.until("the end of the fault", |_| !cluster.has_fault());
        cluster.until_healthy();
        let report = fs::read_to_string(cluster.0.path("out/drill.json")).expect("the report should exist");
        assert!(report.contains("\"aborted\"") && report.contains("has not finished"), "{report}");
        let next = cluster.run(&format!("drill run kill-follower {ALLOWED}"));
        assert!(next.code == 77 && next.contains_all(&["drill undo --context lan"]), "{next:?}");
        assert!(
            cluster.run("drill undo").contains_all(&["is undone"])
                && cluster.run("drill undo").contains_all(&["no fault to undo"])
        );
    }
}

mod nightly {
    use super::*;

    #[test]
    #[ignore = "takes minutes; runs nightly"]
    fn shipped_drills_pass_with_fault_hooks_on_native_and_etcd_clusters() {
        for cluster in [HookCluster::native, HookCluster::etcd].into_iter().filter_map(|start| start()) {
            for drill in ["kill-leader", "rolling-restart"] {
                holds(&cluster, drill, "has restarted");
            }
            for drill in ["isolate-leader", "cut-one-follower"] {
                holds(&cluster, drill, "no message arrived");
            }
            assert_eq!(cluster.run(&format!("drill run lose-majority {ALLOWED}")).code, 77);
            let file = cluster.0.path("contexts.toml");
            fs::write(&file, fs::read_to_string(&file).expect("the file should exist").replace("'undo'", "'typo'"))
                .expect("writing should succeed");
            let ran = cluster.run(&format!("drill run kill-follower {ALLOWED}"));
            assert!(ran.code == 7 && ran.contains_all(&["usage: raft-fault", "drill undo --context lan"]), "{ran:?}");
        }
    }

    #[test]
    #[ignore = "takes minutes; runs nightly"]
    fn no_op_hook_makes_drill_inconclusive_and_fault_heals_if_console_freezes() {
        let Some(cluster) = HookCluster::etcd() else { return };
        let file = cluster.0.path("contexts.toml");
        fs::write(&file, fs::read_to_string(&file).expect("the file should exist").replace("./service", "true"))
            .expect("writing should succeed");
        let ran = cluster.run(&format!("drill run kill-follower {ALLOWED}"));
        assert!(ran.code == 7 && ran.contains_all(&["was not reported down"]), "{ran:?}");
        let drill = begin(&cluster, "isolate follower", "10s");
        kill_process(Pid::from_child(&drill.0), Signal::STOP).expect("the child should accept the signal");
        cluster.0.until("the end of the fault", |_| !cluster.has_fault());
    }
}
