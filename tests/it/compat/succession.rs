//! Tests that the restored, recovered, superseded and meeting nodes of release 0.8.0 keep their
//! meaning. `tests/fixtures/make.sh succession` wrote them.
//!
//! All but the meeting founder come from the cluster in `predecessor`, which set the key `unsaved`
//! after its backup. The cluster in `restored-used` has set the key `later`.

use std::fs;

use super::data_directories::{check_content, count_broken_databases, unpack, unpacked};
use super::fixture;
use crate::support::command::{clean_command, finish};
use crate::support::nodes::{Nodes, PROGRAM};
use crate::support::wait::{retry, until};

fn archive(name: &str) -> std::path::PathBuf {
    fixture(&format!("54f00ac6/{name}.tar.gz"))
}

/// Returns `count` stopped nodes with the directories in the fixture `name`.
fn prepared(name: &str, count: u64) -> Nodes {
    let nodes = Nodes::prepare(count, &[]);
    unpack(&archive(name), &nodes.path(""));
    nodes
}

/// Asserts that the nodes serve the backup's data, and of the keys that were set later only `expected`.
fn assert_serves(nodes: &Nodes, expected: &[&str]) {
    let mut console = nodes.console();
    check_content(&mut console, 0);
    for key in ["unsaved", "later"] {
        assert_eq!(console.value(&format!("read {key}")) == "yes", expected.contains(&key), "{key}");
    }
    assert_eq!(count_broken_databases(&nodes.path("")), 0);
}

/// Waits until node `id` reports an alarm with `reason`, and asserts that it then serves nothing.
fn assert_held(nodes: &Nodes, id: u64, reason: &str) {
    let ask = |arguments: &[&str]| {
        let mut command = clean_command(PROGRAM);
        command.args(arguments).args(["--endpoints", &nodes.control(id), "--token-file"]).arg(nodes.path("tokens"));
        finish(&mut command)
    };
    retry(|| {
        let status = ask(&["status", "-o", "json"]);
        if status.contains_all(&["neither votes nor serves", reason]) { Ok(()) } else { Err(status.text) }
    });

    let read = ask(&["read", "city", "--level", "local", "--via", &format!("n{id}"), "--timeout", "1500ms"]);
    assert!(matches!(read.code, 5 | 76), "{read:?}");
}

#[test]
fn restored_nodes_from_0_8_0_serve_the_backup() {
    let mut nodes = prepared("restored-unstarted", 3);
    nodes.start_all();
    assert_serves(&nodes, &[]);
}

#[test]
#[ignore = "real time"]
fn restored_nodes_from_0_8_0_keep_their_later_writes() {
    let mut nodes = prepared("restored-used", 3);
    nodes.start_all();
    assert_serves(&nodes, &["later"]);
}

#[test]
#[ignore = "real time"]
fn recovered_node_from_0_8_0_serves_its_whole_log() {
    let mut nodes = prepared("recovered", 1);
    nodes.start_all();
    assert_serves(&nodes, &["unsaved"]);
}

#[test]
#[ignore = "real time"]
fn copy_for_drills_from_0_8_0_serves_the_backup_under_its_own_name() {
    let mut nodes = prepared("staging-copy", 3);
    nodes.use_cluster_name("staging");
    nodes.start_all();
    assert_serves(&nodes, &[]);
}

#[test]
#[ignore = "real time"]
fn superseded_nodes_from_0_8_0_stay_held_until_they_are_unblocked() {
    let mut nodes = prepared("superseded", 3);
    for id in [1, 2] {
        nodes.restart(id);
    }
    for id in [1, 2] {
        assert_held(&nodes, id, "restored or recovered");
    }

    // Members tell each other what the operator has decided, so n2 frees itself.
    let unblocked = finish(clean_command(PROGRAM).args(["unblock", "superseded", "-d"]).arg(nodes.path("n1")));
    assert!(unblocked.code == 0 && unblocked.contains_all(&["Deleted"]), "{unblocked:?}");
    until("n2 has followed", || !nodes.path("n2/superseded").exists());
    nodes.restart(3);
    assert_serves(&nodes, &["unsaved"]);
}

#[test]
#[ignore = "real time"]
fn meeting_founder_from_0_8_0_still_waits_for_all_the_others() {
    let mut nodes = prepared("meeting", 3);
    for id in [1, 2] {
        nodes.restart(id);
    }
    assert_held(&nodes, 1, "waits for n3");

    nodes.restart(3);
    nodes.console().request_all_ok(&["wait leader", "submit SET city Oslo", "wait converged"]);
    until("the end of the meeting", || !nodes.path("n1/meeting").exists());
}

/// Release 0.8.0 did not record whether a restored cluster has had a leader, so it may have had one.
#[test]
#[ignore = "real time"]
fn old_member_gives_way_to_a_directory_that_0_8_0_restored_and_never_started() {
    let mut nodes = prepared("predecessor", 3);
    let restored = unpacked(&archive("restored-unstarted"));
    fs::remove_dir_all(nodes.path("n3")).unwrap();
    fs::rename(restored.path().join("n3"), nodes.path("n3")).unwrap();

    nodes.restart(3);
    until("the restored node answers", || {
        let mut status = clean_command(PROGRAM);
        status.args(["status", "--endpoints", &nodes.control(3), "--token-file"]).arg(nodes.path("tokens"));
        finish(&mut status).code == 0
    });

    nodes.restart(1);
    assert_held(&nodes, 1, "restored or recovered");
    until("the hold is saved", || nodes.path("n1/superseded").exists());
}
