//! Tests `raft-tui unblock`, which deletes a file that keeps a node out of service.

use std::fs;

use crate::support::command::{CommandOutput, clean_command, finish};
use crate::support::nodes::{EXIT_REMOVED, Nodes, PROGRAM};
use crate::support::shell::Shell;

/// Lists each file with its checksum.
const FILES: &str = "find . -type f -exec cksum {} + | sort";

/// Returns a shell with the directory of a stopped node in `data/n1`.
fn with_a_node() -> Shell {
    let shell = Shell::new();
    shell.ok(concat!("tar -xzf '", env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/54f00ac6/predecessor.tar.gz'"));
    shell
}

fn unblock(nodes: &Nodes, id: u64, file: &str) -> CommandOutput {
    finish(clean_command(PROGRAM).args(["unblock", file, "-d"]).arg(nodes.path(&format!("n{id}"))))
}

#[test]
fn only_the_named_file_is_deleted_and_a_repetition_succeeds() {
    let shell = with_a_node();
    let names = ["superseded", "refused-by", "removed", "halted", "older-store"];
    for name in names {
        shell.write(&format!("data/n1/{name}"), "the reason\n");
    }

    for name in names {
        let others = shell.ok(&format!("{FILES} | grep -v 'n1/{name}$'"));
        let deleted = shell.expect(&format!("raft-tui unblock {name} -d data/n1"), 0, &["Deleted", " node"]);
        assert_eq!(deleted.text.contains("It said: the reason"), name == "halted", "{deleted:?}");
        assert_eq!(shell.ok(FILES), others);

        // The image and the StatefulSet set this variable.
        let again = format!("RAFT_TUI_NODE_DATA_DIR=data/n1 raft-tui unblock {name}");
        shell.expect(&again, 0, &[&format!("There is no file data/n1/{name}")]);
        assert_eq!(shell.ok(FILES), others);
    }
}

#[test]
fn other_files_and_directories_without_a_node_are_refused() {
    let shell = with_a_node();
    shell.ok("mkdir other; touch other/{removed,peers} data/removed");
    let before = shell.ok(FILES);

    for name in ["fence", "meeting", "../n2/peers"] {
        shell.expect(&format!("raft-tui unblock {name} -d data/n1"), 64, &["superseded"]);
    }
    shell.expect("raft-tui unblock removed", 64, &["--data-dir"]);
    for place in ["removed -d other", "peers -d other", "removed -d missing", "removed -d data", "peers -d data"] {
        shell.expect(&format!("raft-tui unblock {place}"), 73, &["holds no node's data"]);
    }
    shell.expect("raft-tui unblock peers -d data/n1", 77, &["is not damaged"]);

    assert_eq!(shell.ok(FILES), before);
    assert!(!shell.path("missing").exists());
}

#[test]
fn damaged_peers_file_is_deleted_by_the_printed_command() {
    let shell = Shell::new();
    let start = "raft-tui --plain --nodes 1 --pace real --data-dir data <<< 'wait leader'";
    shell.ok(&format!("{start}; echo damage >> data/peers"));

    let refused = shell.run(start);
    let printed = refused.text.split('`').find(|part| part.starts_with("raft-tui unblock peers"));
    shell.expect(printed.unwrap_or_else(|| panic!("{refused:?}")), 0, &["Deleted"]);
    shell.ok(start);
}

#[test]
#[ignore = "real time"]
fn node_that_its_cluster_removed_stays_removed() {
    let mut nodes = Nodes::start(3, &[]);
    nodes.console().request_all_ok(&["wait leader", "wait converged", "member remove n3"]);
    assert_eq!(nodes.wait_for_exit(3), Some(EXIT_REMOVED));

    // The manual's blocks overwrite the text, which therefore must not decide.
    fs::write(nodes.path("n3/removed"), "this data is outdated\n").unwrap();
    let refused = unblock(&nodes, 3, "removed");
    assert!(refused.code == 77 && refused.contains_all(&["a new id"]), "{refused:?}");
    assert!(nodes.path("n3/removed").exists());

    // Release 0.8.0 wrote only `removed`. Its node is let through, and learns of its removal again.
    fs::remove_file(nodes.path("n3/removed-by-cluster")).unwrap();
    assert_eq!(unblock(&nodes, 3, "removed").code, 0);
    nodes.restart(3);
    assert_eq!(nodes.wait_for_exit(3), Some(EXIT_REMOVED));
    assert_eq!(unblock(&nodes, 3, "removed").code, 77, "{}", nodes.stderr_tail(3));
}

#[test]
fn undo_retires_a_directory_until_it_is_unblocked_again() {
    let shell = with_a_node();
    let before = shell.ok(FILES);
    shell.expect("raft-tui unblock halted --undo -d data/n1", 64, &["only with `removed`"]);
    shell.expect("raft-tui unblock removed --undo -d data/n9", 73, &["holds no node's data"]);
    assert_eq!(shell.ok(FILES), before);

    for _ in 0..2 {
        shell.expect("raft-tui unblock removed --undo -d data/n1", 0, &["No node starts"]);
    }
    assert!(shell.read("data/n1/removed").contains("outdated"));
    shell.ok("raft-tui unblock removed -d data/n1");
    assert_eq!(shell.ok(FILES), before);
}
