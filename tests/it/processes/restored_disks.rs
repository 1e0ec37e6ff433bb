//! Tests restarts after a disk was wiped, rolled back or damaged, or after the settings changed.

use std::fs;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::support::command::clean_command;
use crate::support::members::{Member, copy_dir, node, read, run_subcommand, status, wait_for_alarm};
use crate::support::nodes::FAILOVER;
use crate::support::three_nodes::Cluster;
use crate::support::wait::until;

fn leader(cluster: &Cluster) -> u64 {
    cluster
        .leader_and_term()
        .0
        .as_str()
        .and_then(|id| id.strip_prefix('n')?.parse().ok())
        .expect("there should be a leader")
}

fn exit_code_of_check(cluster: &Cluster) -> Option<i32> {
    run_subcommand("check", &cluster.controls(), &["--expect", "3"]).status.code()
}

#[test]
#[ignore = "real time"]
fn last_node_with_acknowledged_writes_halts_to_preserve_them() {
    let mut cluster = Cluster::start();
    let intact = leader(&cluster);
    let restored = intact % 3 + 1;
    let stopped = (intact + 1) % 3 + 1;
    let snapshot = cluster.root.path().join("snapshot");
    cluster.running[&restored].signal(Signal::STOP);
    copy_dir(&cluster.members[&restored].dir, &snapshot);
    cluster.running[&restored].signal(Signal::CONT);
    cluster.terminate(stopped);
    cluster.write("acknowledged");
    until("the intact node has applied the write", || {
        let local = ["acknowledged", "--level", "local", "--via", &format!("n{intact}")];
        run_subcommand("read", &[cluster.control(intact)], &local).status.success().then_some(())
    });
    cluster.running.remove(&restored);
    cluster.terminate(intact);
    cluster.members.get_mut(&restored).expect("the node should exist").dir = snapshot;
    cluster.start_node(restored);
    cluster.start_node(stopped);
    cluster.write("other");

    let intact = cluster.members[&intact].clone();
    let (code, stderr) = intact.run_to_exit(&[]);
    assert!(code == Some(70) && stderr.contains("is committed here"), "{code:?}: {stderr}");
    until("check is CRITICAL", || (exit_code_of_check(&cluster) == Some(2)).then_some(()));
    let (code, stderr) = intact.run_to_exit(&[]);
    assert!(
        code == Some(70) && stderr.contains("is committed here") && stderr.contains("unblock halted --data-dir"),
        "{code:?}: {stderr}"
    );

    let mut recover = clean_command(crate::support::nodes::PROGRAM);
    let recovered = recover.args(["recover", "--as-only-member", "--yes", "--data-dir"]).arg(&intact.dir).output();
    assert!(recovered.expect("the command should run").status.success());
    let dir = intact.dir.with_extension("recovered");
    let peers = [(intact.id, intact.listen)].into();
    let record = raft_tui::storage::fence::peek(&raft_tui::storage::files::OsFiles, &dir.join("fence"));
    let cluster_id = format!("{:x}", record.expect("the fence file should be readable").cluster).leak();
    let _alone = Member { dir, peers, cluster: Some(cluster_id), ..intact }.start();
    assert_eq!(read(&[intact.control], "acknowledged"), "acknowledged");
}

#[test]
#[ignore = "real time"]
fn wiped_majority_does_not_serve_even_after_survivor_stops() {
    let mut cluster = Cluster::start();
    for id in [2, 3] {
        cluster.running.remove(&id);
        fs::remove_dir_all(&cluster.members[&id].dir).expect("the directory should be removed");
    }
    let wiped = [cluster.control(2), cluster.control(3)];
    let assert_excluded = |cluster: &mut Cluster| {
        for id in [2, 3] {
            cluster.start_node(id);
            wait_for_alarm(&[cluster.control(id)], id, "neither votes nor serves");
        }
        assert!(!run_subcommand("submit", &wiped, &["SET a 1", "--timeout", "2s"]).status.success());
        let local = run_subcommand("read", &wiped, &["first", "--level", "local", "--via", "n2", "--timeout", "2s"]);
        assert!(String::from_utf8_lossy(&local.stderr).starts_with("read failed"), "{local:?}");
        until("check is CRITICAL", || (exit_code_of_check(cluster) == Some(2)).then_some(()));
    };
    assert_excluded(&mut cluster);
    let diagnosis = String::from_utf8_lossy(&run_subcommand("why", &cluster.controls(), &[]).stdout).into_owned();
    assert!(diagnosis.contains("recover the cluster from n1"), "{diagnosis}");
    assert!(diagnosis.matches("alarm on n1: n2 at").count() <= 1, "{diagnosis}");
    for (id, logged) in [(1, "has a different store than before"), (2, "neither votes nor serves")] {
        let log = cluster.members[&id].dir.join("raft-tui.log");
        until("the refusal is logged", || fs::read_to_string(&log).ok().filter(|text| text.contains(logged)));
    }
    for id in 1..=3 {
        cluster.terminate(id);
    }
    assert_excluded(&mut cluster);
}

#[test]
#[ignore = "real time"]
fn voters_restarted_with_shorter_timeout_wait_out_old_leader_lease() {
    const LEASE: Duration = Duration::from_secs(3);
    let mut cluster = Cluster::prepare();
    for id in 1..=3 {
        cluster.members.get_mut(&id).expect("the node should exist").extra_args =
            ["--lease-reads", "--election-timeout", "3s"].map(str::to_owned).into();
        cluster.start_node(id);
    }
    cluster.write("first");
    cluster.wait_converged();
    cluster.running.clear();
    let restarted = Instant::now();
    for id in [1, 2] {
        cluster.members.get_mut(&id).expect("the node should exist").extra_args =
            FAILOVER.iter().map(ToString::to_string).collect();
        cluster.start_node(id);
    }
    cluster.write("second");
    assert!(restarted.elapsed() >= LEASE, "{:?}", restarted.elapsed());
    let file = cluster.members[&1].dir.join("lease");
    until("the next start need not wait", || (fs::read_to_string(&file).ok()? == "0\n").then_some(()));
}

#[test]
#[ignore = "real time"]
fn bootstrap_node_with_deleted_log_recovers_it_from_members_added_later() {
    let mut nodes = crate::support::nodes::Nodes::start(1, &[]);
    let mut console = nodes.console();
    for _ in 0..2 {
        let id = nodes.join();
        console.request_ok(&format!("member add n{id} {}", nodes.peer_address(id)));
    }
    console.request_ok("submit SET a 1");
    nodes.terminate(1);
    fs::remove_dir_all(nodes.path("n1/db")).expect("the directory should be removed");
    nodes.restart(1);
    until("n1 has the state again", || {
        let output = nodes
            .command("read")
            .args(["a", "--level", "local", "--via", "n1"])
            .output()
            .expect("the command should run");
        (output.stdout == b"1\n").then_some(())
    });
}

#[test]
#[ignore = "real time"]
fn stray_files_in_data_dir_do_not_cause_log_loss() {
    let mut cluster = Cluster::start();
    let dir = cluster.members[&1].dir.clone();
    cluster.terminate(1);
    for stray in ["db/keyspaces/1/tables/notes.txt", "db/0 copy.jnl"] {
        fs::write(dir.join(stray), "x").expect("the file should be writable");
        let (code, stderr) = cluster.members[&1].run_to_exit(&[]);
        assert!(code == Some(76) && stderr.contains(stray), "{code:?}: {stderr}");
        fs::remove_file(dir.join(stray)).expect("the file should be removed");
    }
    for subdir in ["", "snap", "db", "db/keyspaces", "db/keyspaces/1", "db/keyspaces/1/tables"] {
        for name in [".DS_Store", "._0.jnl", ".nfs0001", "Thumbs.db"] {
            fs::write(dir.join(subdir).join(name), "x").expect("the file should be writable");
        }
    }
    cluster.running.clear();
    cluster.start_node(1);
    let report = until("n1 reports", || {
        Some(node(&status(&[cluster.control(1)]), 1).clone()).filter(|report| report["term"].is_u64())
    });
    assert!(report["log"]["last"].as_u64() > Some(0) && !dir.join("db.broken-1").exists(), "{report}");
}
