//! Tests that keys and values pass from the shell to the store and back, or get a note.

use crate::support::nodes::{Nodes, PROGRAM};
use crate::support::shell::Shell;
use crate::support::terminal::Terminal;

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

    assert_eq!(note(r#"submit SET etag '"text"'"#), "");
    assert_eq!(ok("raft-tui read etag"), "\"text\"\n");
    shell.expect(&format!("{cluster}; raft-tui read list e"), 64, &["LIST in upper case"]);
}

#[test]
fn terminal_gets_values_in_quotes_and_json_without_control_characters() {
    let nodes = Nodes::start(1, &[]);
    let script = format!(
        r#"export RAFT_TUI_ENDPOINTS={} RAFT_TUI_TOKEN_FILE='{}' RAFT_TUI_TIMEOUT=60s; r='{PROGRAM}'
        "$r" submit SET k "$1" 2>/dev/null
        "$r" read k
        "$r" read k -o json
        "$r" read LIST --all
        echo '{{"op":1,"f":"get","k":"k"}}' | "$r" client
        echo "{{\"op\":\"$1\"}}" | "$r" client 2>/dev/null
        echo "$1" | "$r" -o jsonl --memory -n 1
        echo finished; read -r"#,
        nodes.endpoints(),
        nodes.path("tokens").display()
    );
    let terminal = Terminal::start_program(400, 60, "bash", &["-c", &script, "bash", "a\u{9b}b\u{7f}c"]);
    terminal.until_shown("finished");

    let screen = terminal.screen();
    assert!(screen.contains("stored\n\"a\\"), "{screen}");
    assert!(screen.matches(r#""a\u009bb\u007fc""#).count() >= 4, "{screen}");
    assert_eq!(terminal.take_violation(), None);
}
