//! Nodes return to an earlier release. `tests/upgrade.sh` builds that release and runs its test.

use std::path::{Path, PathBuf};

use crate::support::command::{clean_command, finish};
use crate::support::nodes::{Nodes, PROGRAM};
use crate::support::wait::until;

fn count_snapshot_files(nodes: &Nodes, id: u64) -> usize {
    std::fs::read_dir(nodes.path(&format!("n{id}/snap"))).expect("the directory should be readable").count()
}

/// Writes enough for several snapshots, so that a node that is down will need one.
fn write(nodes: &Nodes, value: &str) {
    let mut console = nodes.console();
    console.request_ok("wait leader");
    for key in 0..100 {
        console.request_ok(&format!("submit SET k{key} {value}"));
    }
}

/// Starts a node, and waits until it has `value` for the key that was written last.
fn start(nodes: &mut Nodes, id: u64, program: &Path, value: &str) {
    nodes.use_program(program);
    nodes.restart(id);
    nodes.use_program(Path::new(PROGRAM));
    until("the node has the value", || {
        let read = nodes.command("read").args(["k99", "--level", "local", "--via", &format!("n{id}")]).output();
        String::from_utf8_lossy(&read.expect("the command should run").stdout).contains(value)
    });
    assert!(!nodes.path(&format!("n{id}/db.broken-1")).exists(), "{}", nodes.log(id));
}

/// Release 0.6.0 does not know the record beside a snapshot file, and leaves old ones behind.
#[test]
#[ignore = "needs the binary of an earlier release: run tests/upgrade.sh"]
fn node_with_a_snapshot_file_rolls_back_and_is_upgraded_again() {
    let earlier = PathBuf::from(std::env::var_os("RAFT_TUI_EARLIER").expect("RAFT_TUI_EARLIER should be set"));
    let present = Path::new(PROGRAM);
    let mut nodes = Nodes::start(1, &["--snapshot-entries", "20"]);
    nodes.console().outgrow_the_database();
    write(&nodes, "first");
    assert!(nodes.terminate(1).success());
    start(&mut nodes, 1, &earlier, "first");
    write(&nodes, "second");
    assert!(nodes.terminate(1).success());
    start(&mut nodes, 1, present, "second");
    assert!(nodes.terminate(1).success());

    // The present release has described the file that the earlier one wrote.
    std::fs::remove_dir_all(nodes.path("n1/db")).expect("the directory should be removed");
    let mut recover = clean_command(PROGRAM);
    let output = finish(recover.args(["recover", "--as-only-member", "--yes", "--data-dir"]).arg(nodes.path("n1")));
    assert_eq!(output.code, 0, "{output:?}");
    std::fs::remove_dir_all(nodes.path("n1")).expect("the directory should be removed");
    std::fs::rename(nodes.path("n1.recovered"), nodes.path("n1")).expect("the rename should succeed");
    nodes.use_program(&earlier);
    nodes.restart(1);
    assert_eq!(nodes.console().value("read k50"), "second");
}

/// Release 0.5.0 keeps every snapshot in a file.
#[test]
#[ignore = "needs the binary of an earlier release: run tests/upgrade.sh"]
fn releases_exchange_snapshots_and_a_node_rolls_back_under_wire_version() {
    let earlier = PathBuf::from(std::env::var_os("RAFT_TUI_EARLIER").expect("RAFT_TUI_EARLIER should be set"));
    let present = Path::new(PROGRAM);
    let settings = tempfile::tempdir().expect("the temp dir should be created");
    let set = |id: u64, text: &str| {
        std::fs::write(settings.path().join(format!("{id}.toml")), text).expect("the file should be writable");
    };
    (1..=3).for_each(|id| set(id, ""));
    let config = settings.path().join("{id}.toml").display().to_string();
    let mut nodes = Nodes::prepare(3, &["--snapshot-entries", "20", "--config", &config]);
    nodes.use_program(&earlier);
    nodes.start_all();
    nodes.use_program(present);

    // An old leader sends its file to a new node, which puts it into its database.
    assert!(nodes.terminate(3).success());
    write(&nodes, "first");
    start(&mut nodes, 3, present, "first");
    until("the body is in the database", || count_snapshot_files(&nodes, 3) == 0);

    // A new leader sends from its database to an old node.
    nodes.console().request_ok("transfer n3");
    assert!(nodes.terminate(1).success());
    write(&nodes, "second");
    start(&mut nodes, 1, &earlier, "second");

    // The old release refuses that database, and does not take it for a damaged one.
    assert!(nodes.terminate(3).success());
    nodes.use_program(&earlier);
    nodes.restart(3);
    assert_eq!(nodes.wait_for_exit(3), Some(78), "{}", nodes.stderr_tail(3));
    assert!(nodes.stderr_tail(3).contains("written by a newer version"), "{}", nodes.stderr_tail(3));

    // Under `wire-version`, the body returns to a file at once, and later ones stay in files.
    set(3, "wire-version = 7");
    start(&mut nodes, 3, present, "second");
    assert!(nodes.terminate(3).success());
    start(&mut nodes, 3, &earlier, "second");
    assert!(nodes.terminate(3).success());
    start(&mut nodes, 3, present, "second");
    write(&nodes, "third");
    assert!(nodes.terminate(3).success());
    start(&mut nodes, 3, &earlier, "third");
}
