//! Tests how settings files are edited, resolved and validated.

use super::NODE_TOML;
use crate::support::shell::Shell;

#[test]
fn context_edit_preserves_other_lines_and_comments() {
    let shell = Shell::new();
    let text = "# Mine\r\ncurrent = \"b\" # for now\r\n\r\n# Ask first\r\n[contexts.b]\r\nendpoints = [ 'lab:1' ]\r\ntoken_file = \"~/t\"\r\nproduction = false\r\n\r\n[contexts.a]\r\nendpoints = [\"lab:2\"]\r\n";
    shell.write("dotfiles/contexts", text);
    let edit = |script: &str| shell.ok(&format!("export RAFT_TUI_CONFIG=link; {script}; test -L link"));
    edit("ln -s dotfiles/contexts link; raft-tui context use a; raft-tui context set b --name me");
    assert_eq!(shell.read("link"), text.replace("\"b\"", "\"a\"").replace("false\r\n", "false\r\nname = \"me\"\r\n"));
    edit("raft-tui context delete a; for i in {1..8}; do raft-tui context set c$i --endpoints lab:1 & done; wait");
    assert_eq!(edit("raft-tui context list").lines().count(), 9);
    assert!(shell.read("link").contains("# Mine") && shell.read("link").contains("# Ask first"));
}

#[test]
fn settings_paths_resolve_relative_to_file_or_home() {
    let shell = Shell::new();
    shell.ok("mkdir etc cwd; for d in . etc cwd; do raft-tui token viewer v --file $d/${d/./home}.token; raft-tui theme show nord > $d/${d/./home}.toml; done");
    let files = [
        format!("{NODE_TOML}data-dir = \"data\"\ntoken-file = \"@.token\""),
        "[contexts.a]\nendpoints = [\"127.0.0.1:1\"]\ntoken_file = \"@.token\"".into(),
        "theme = \"@.toml\"".into(),
    ];
    for file in &files {
        for (path, code) in [("etc", 0), ("~/home", 0), ("cwd", 0), ("missing", 78)] {
            shell.write("etc/settings", file.replace('@', path));
            let output = shell.expect("cd cwd; raft-tui config check ../etc/settings", code, &[]);
            assert_eq!(output.contains_all(&["warning"]), path == "cwd", "{output:?}");
        }
    }
    // If the relative `data-dir` already exists under the working directory, the node uses it and
    // prints a warning.
    shell.write("etc/settings", files[0].replace('@', "etc"));
    shell.ok("raft-tui snapshot save - --endpoints lab:1 | raft-tui snapshot restore - -d cwd/data --cluster demo");
    shell.expect("cd cwd; raft-tui node --check --config ../etc/settings", 0, &["warning", "cwd/data"]);
    shell.expect("raft-tui node --check --config etc/settings", 76, &["etc/data", "--bootstrap"]);
    assert!(!shell.path("etc/data").exists());
}

#[test]
fn config_check_rejects_unusable_settings() {
    let shell = Shell::new();
    let node = |extra: &str| format!("data-dir = \"data\"\n{NODE_TOML}{extra}");
    let keys = |line: &str| format!("[keys]\n{line}");
    let table = [
        (keys("crash = [\"Ctrl+K\", \"F12\"]"), 0, "f"),
        (keys("crash = \"ctrl-m\""), 78, "f:2: terminals cannot"),
        (keys("crash = \"alt-[\""), 78, "f:2: terminals cannot"),
        (keys("crash = \"f99\""), 78, "f:2: terminals cannot"),
        (keys("mouse = \"m\""), 78, "active in text fields"),
        (keys("crash = \"g\""), 78, "would never work"),
        (keys("crash = \"r\""), 78, "restart = []"),
        (keys("crash = \"r\"\nrestart = \"c\""), 0, "f"),
        ("\ntheme = \"nrod\"".into(), 78, "f:2:"),
        ("theme = “nord”".into(), 78, "typographic"),
        ("\ntheme =\u{a0}\"nord\"".into(), 78, "f:2: this line has a no-break space"),
        ("theme\u{a0}= \"nord\"".into(), 78, "f:1: this line has a no-break space"),
        ("thme = \"nord\" # a\u{a0}b".into(), 78, "did you mean `theme`"),
        ("theme = \"Nord\"\nlayout = \"Table\"".into(), 0, "f"),
        ("current = \"gone\"".into(), 78, "gone"),
        (node(""), 0, "--bootstrap"),
        (node("").replace("\"data\"", "\"\""), 78, "empty"),
        (node("").replace("id = 1", "id = 2"), 78, "n2"),
        (node("").replace("peers = \"1=127.0.0.1:1\"", "[peers]\nbootstrap = true"), 78, "below [peers]"),
        (node("").replace("1=127.0.0.1:1", ""), 78, "no member"),
        (node("metrics = \"0.0.0.0:0\""), 78, "--tls-ca"),
        (node("log-file = \"missing/log\""), 74, "missing"),
        (node("log-file = \"data/log\""), 0, "f"),
        (node("trace = \"f\""), 64, "both refer to"),
    ];
    for (text, code, part) in table {
        shell.write("f", text);
        shell.expect("cat f >&2; raft-tui config check f", code, &[part]);
    }
}

#[test]
fn theme_may_shadow_its_parent_and_misspelled_colors_are_reported() {
    let shell = Shell::new();
    shell.write(".config/raft-tui/themes/dark.toml", shell.ok("raft-tui theme show nord"));
    shell.expect("XDG_CONFIG_HOME=relative raft-tui theme check dark", 0, &[".config/raft-tui"]);
    shell.write("mine.toml", "[meta]\ninherits = \"light\"\n[palette]\ngren = \"#00ff00\"\n");
    shell.expect("raft-tui theme check mine.toml", 1, &["gren"]);
}

#[test]
fn check_thresholds_trigger_warning_and_critical() {
    let nodes = crate::support::nodes::Nodes::start(1, &[]);
    for (flag, state) in
        [("--seen-warning", "WARNING - n1 was last seen"), ("--seen-critical", "CRITICAL - n1 was last seen")]
    {
        let check = || crate::support::command::finish(nodes.command("check").args(["--expect", "1", flag, "0us"]));
        crate::support::wait::until(state, || check().contains_all(&[state]).then_some(()));
    }
}
