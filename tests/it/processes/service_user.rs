//! Tests a node that runs as a service: its user, its data directory and its limits.

use std::os::unix::process::CommandExt as _;

use crate::support::command::{ChildGuard, finish};
use crate::support::nodes::{Nodes, PROGRAM};
use crate::support::ports::free_ports;
use crate::support::require::{Need, require};
use crate::support::shell::Shell;
use crate::support::wait::eventually;

const BACKUP: &[u8] = include_bytes!("../../fixtures/ea9f5ac8/backup");
const SERVICE_USER: u32 = 65_534;
const NODE: &str = "node --id 1 --cluster proof --peers 1=127.0.0.1:1 --listen 127.0.0.1:0";
const ADDED: &str = "node --id 2 --cluster proof --listen 127.0.0.1:0 --control 127.0.0.1:0";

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

/// Creates the directory `added`, of a node that has joined and so is missing from the list of peers.
fn create_added_node(shell: &Shell) {
    let nodes = Nodes::start(1, &[]);
    let peers = nodes.peer_address(1);
    let start = format!("exec raft-tui {ADDED} --join {peers} -d added > log 2>&1");
    let _node = ChildGuard(shell.command(&start).spawn().expect("the node should start"));
    eventually!(shell.run("grep 'waiting to be added' log").code == 0, "{}", shell.read("log"));
}

#[test]
fn added_node_blames_its_data_directory_and_not_the_list_of_peers() {
    let shell = Shell::new();
    create_added_node(&shell);
    shell.write("backup", BACKUP);
    shell.ok("raft-tui snapshot restore backup -d founder; mkdir empty");
    shell.ok("cp -R added damaged; : > damaged/fence; cp -R added unfenced; rm unfenced/fence");
    for (data_dir, code, reason) in [
        ("missing", 76, "contains no node data"),
        ("empty", 76, "contains no node data"),
        ("founder", 76, "belongs to n1"),
        ("damaged", 65, "fence"),
        ("empty --bootstrap", 78, "--peers does not include n2"),
    ] {
        shell.expect(&format!("raft-tui {ADDED} --peers 1=127.0.0.1:1 -d {data_dir}"), code, &[reason]);
    }
    let unfenced = shell.run(&format!("raft-tui {ADDED} --peers 1=127.0.0.1:1 -d unfenced"));
    assert!(unfenced.code != 0 && unfenced.text.replace("unfenced", "").contains("fence"), "{unfenced:?}");
    shell.expect(&format!("raft-tui {ADDED} -d damaged"), 65, &["fence"]);
    shell.expect(&format!("raft-tui {ADDED} -d empty"), 64, &["--peers"]);
}

#[test]
#[ignore = "needs mount and user namespaces"]
fn read_only_data_directory_is_called_that() {
    if !require(&[Need::UserNamespaces, Need::Program("mount")]) {
        return;
    }
    let shell = Shell::new();
    shell.ok("mkdir -m 700 empty");
    create_added_node(&shell);
    for (flags, reason) in [
        ("-d added", "added cannot be written"),
        ("-d added --peers 1=127.0.0.1:1", "added cannot be written"),
        ("-d added --peers 1=127.0.0.1:1 --check", "added cannot be written"),
        ("-d empty --peers 2=127.0.0.1:1 --bootstrap", "empty cannot be written"),
        ("-d missing --peers 2=127.0.0.1:1 --bootstrap", "missing cannot be created"),
    ] {
        let start = format!(r#"mount --bind -o ro "$PWD" "$PWD" && cd "$PWD" && raft-tui {ADDED} {flags}"#);
        let output = shell.expect(&format!("unshare -rm sh -c '{start}'"), 73, &[reason, "ReadWritePaths="]);
        assert!(!output.text.contains("another --data-dir"), "{output:?}");
    }
}

#[test]
#[ignore = "needs root"]
fn data_that_root_has_copied_is_refused_with_a_command_that_repairs_it() {
    if !require(&[Need::Root]) {
        return;
    }
    let shell = Shell::new();
    shell.write("backup", BACKUP);
    shell.ok(&format!("cp '{PROGRAM}' program; chmod 755 . program; touch log; chmod 666 log"));
    shell.ok("raft-tui snapshot restore backup -d data");
    let start = |flags: &str| {
        let mut node = shell.command(&format!("./program {NODE} --control 127.0.0.1:0 {flags}"));
        finish(node.uid(SERVICE_USER).gid(SERVICE_USER))
    };
    for path in ["data", "data/fence", "data/db"] {
        shell.ok(&format!("chown -R 0 {path}"));
        let output = start("-d data");
        assert!(output.code == 73 && output.contains_all(&[&format!("{path} cannot be written")]), "{output:?}");
        assert_eq!(start("-d data --check").text, output.text);
        shell.ok(output.text.split('`').nth(1).expect("the advice should have a command"));
    }
    assert_service_reads_data(&shell, "data");

    shell.ok("mkdir -m 700 closed; mv data closed");
    let output = start("-d closed/data");
    assert!(output.code == 73 && output.contains_all(&["every directory above it"]), "{output:?}");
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
