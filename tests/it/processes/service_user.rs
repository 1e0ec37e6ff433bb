//! Tests a node that runs as a service user while root maintains its data.

use std::os::unix::process::CommandExt as _;

use crate::support::command::ChildGuard;
use crate::support::nodes::PROGRAM;
use crate::support::ports::free_ports;
use crate::support::require::{Need, require};
use crate::support::shell::Shell;
use crate::support::wait::eventually;

const BACKUP: &[u8] = include_bytes!("../../fixtures/ea9f5ac8/backup");
const SERVICE_USER: u32 = 65_534;
const NODE: &str = "node --id 1 --cluster proof --peers 1=127.0.0.1:1 --listen 127.0.0.1:0";

fn assert_service_reads_data(shell: &Shell, data_dir: &str) {
    let control = format!("127.0.0.1:{}", free_ports(1)[0]);
    let mut node = shell.command(&format!("exec ./program {NODE} --control {control} -d {data_dir} > log 2>&1"));
    let _node = ChildGuard(node.uid(SERVICE_USER).gid(SERVICE_USER).spawn().expect("the node should start"));
    let read = format!("raft-tui read city --endpoints {control}");
    eventually!(shell.run(&read).text == "Oslo", "{data_dir}: {}", shell.read("log"));
}

#[test]
#[ignore = "needs root"]
fn service_user_can_open_data_restored_or_recovered_by_root() {
    if !require(&[Need::Root]) {
        return;
    }
    let shell = Shell::new();
    shell.write("backup", BACKUP);
    shell.ok(&format!("cp '{PROGRAM}' program; chmod 755 . program; touch log; chmod 666 log"));
    for (state_dir, data_dir) in [("flat", "flat"), ("nested", "nested/new/data")] {
        shell.ok(&format!("mkdir -m 700 {state_dir}"));
        std::os::unix::fs::chown(shell.path(state_dir), Some(SERVICE_USER), Some(SERVICE_USER)).unwrap();
        shell.ok(&format!("raft-tui snapshot restore backup -d {data_dir}"));
        assert_service_reads_data(&shell, data_dir);
        shell.ok(&format!("raft-tui recover -d {data_dir} --as-only-member --yes"));
        assert_service_reads_data(&shell, &format!("{data_dir}.recovered"));
    }
}

#[test]
fn new_node_inside_an_existing_data_directory_is_refused() {
    let shell = Shell::new();
    shell.write("backup", BACKUP);
    shell.ok("raft-tui snapshot restore backup -d state");
    for flags in ["--check --bootstrap", "--bootstrap-once"] {
        let start = format!("raft-tui {NODE} --control 127.0.0.1:0 -d state/data {flags}");
        shell.expect(&start, 73, &["set --data-dir to state"]);
    }
    assert!(!shell.path("state/data").exists());
}

#[test]
fn program_raises_its_descriptor_limit() {
    let script = "ulimit -Sn 32; raft-tui --plain --nodes 7 --pace real <<< $'wait converged\\nstatus'";
    Shell::new().expect(script, 0, &["7 of 7"]);
}
