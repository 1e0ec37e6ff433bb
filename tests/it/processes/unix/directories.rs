//! Tests that commands refuse a data directory that is not the one they need, and leave it as it is.

use super::NODE;
use crate::support::shell::Shell;

const FILES: &str = "find . -type f -exec cksum {} + | sort";

#[test]
fn wrong_directory_is_refused_with_its_reason_and_stays_unchanged() {
    let shell = Shell::new();
    shell.ok("raft-tui --nodes 2 --pace real -d demo <<< 'wait leader'; mkdir empty notes; echo mine > notes/todo");
    shell.ok("raft-tui snapshot save backup --endpoints lab:1");
    let before = shell.ok(FILES);

    for (command, reason) in [
        (format!("{NODE} --check -d demo/node-2"), "belongs to n2, not n1"),
        (format!("{NODE} --check -d notes"), "contains other files"),
        ("recover -d empty --as-only-member --yes".to_owned(), "contains no node data"),
        ("snapshot restore backup -d new --id 4 --members 1,2,3".to_owned(), "does not include n4"),
    ] {
        let output = shell.run(&format!("raft-tui {command}"));
        assert!(output.code != 0 && output.contains_all(&[reason]), "{command}: {output:?}");
        assert_eq!(shell.ok(FILES), before, "{command}");
    }
}
