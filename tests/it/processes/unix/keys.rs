//! Tests that keys and values pass from the shell to the store and back, or get a note.

use crate::support::nodes::Nodes;
use crate::support::shell::Shell;

#[test]
fn keys_are_read_as_they_were_written_and_surprises_get_a_note() {
    let nodes = Nodes::start(1, &[]);
    let shell = Shell::new();
    let cluster = format!(
        "export RAFT_TUI_ENDPOINTS={} RAFT_TUI_TOKEN_FILE='{}' RAFT_TUI_TIMEOUT=60s",
        nodes.endpoints(),
        nodes.path("tokens").display()
    );
    let ok = |script: &str| shell.ok(&format!("{cluster}; {script}"));
    let note = |arguments: &str| ok(&format!("raft-tui {arguments} 2>&1 >/dev/null"));

    for key in ["New York", "local time", "127.0.0.1:9/weight"] {
        assert_eq!(note(&format!("submit SET '{key}' 8")), "");
        assert_eq!(ok(&format!("raft-tui read '{key}'")), "8\n");
    }
    assert_eq!(ok("raft-tui keys 127.0.0.1:9"), "127.0.0.1:9/weight = 8\n");
    assert!(note("keys '*'").contains("not a pattern"));
    assert!(note("ctl read LIST '' 2").contains("more keys"));

    let cut = note("read LIST '' 2 -o json");
    let (_, next_page) = cut.split_once("the next page is: ").unwrap();
    assert_eq!(ok(&format!("raft-tui {next_page}")), "\"local time\" = 8\n");

    let unquoted = note(r#"submit SET etag '"text"'"#);
    assert_eq!(ok("raft-tui read etag --raw"), "text");
    ok(&format!("raft-tui submit SET etag {}", unquoted.split_once("as in ").unwrap().1));
    assert_eq!(ok("raft-tui read etag --raw"), "\"text\"");
}
