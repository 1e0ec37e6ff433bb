//! Tests listing members, journals and data sizes, and switching between clusters.

use crate::support::nodes::Nodes;
use crate::support::shell::Shell;
use crate::support::terminal::Terminal;
use crate::support::wait::until;

fn add_context(shell: &Shell, name: &str, nodes: &Nodes) {
    let endpoints = nodes.endpoints();
    let tokens = nodes.path("tokens");
    shell.ok(&format!("raft-tui context set {name} --endpoints {endpoints} --token-file {}", tokens.display()));
    shell.ok(&format!("raft-tui ctl wait converged --timeout 1m --context {name}"));
}

#[test]
#[ignore = "real time"]
fn subcommands_show_database_size_unreachable_member_and_audit_journal() {
    let shell = Shell::new();
    let mut nodes = Nodes::start(3, &[]);
    add_context(&shell, "a", &nodes);
    shell.ok("raft-tui submit SET k v --arm 'a good reason' --timeout 1m");
    until("a size", || {
        shell.run("raft-tui status -o json").json()["nodes"][0]["database"]["bytes"]
            .as_u64()
            .filter(|bytes| (4_096..50 << 20).contains(bytes))
    });
    shell.expect("raft-tui status", 0, &["database", "iB"]);
    nodes.terminate(3);
    let lost = format!("n3 yes unreachable - {} {}", nodes.peer_address(3), nodes.control(3));
    shell.expect("raft-tui member list", 0, &["n1 yes running", &nodes.peer_address(1), &lost]);
    shell.expect("raft-tui member remove n3", 77, &["--arm REASON"]);
    shell.expect("raft-tui member add n4 --dry-run", 1, &["cannot run", "peer address"]);
    shell.expect("raft-tui member remove n3 --dry-run --access viewer", 0, &["would run"]);
    shell.expect("raft-tui member remove n3 --arm test", 0, &["n3 is removed"]);

    let all = format!("for n in {}?; do raft-tui journal -d $n; done", nodes.path("n").display());
    until("both logs", || {
        shell.run(&all).contains_all(&["journal n", "leads term", "audit nemesis from", "a good reason"]).then_some(())
    });
    let directory = nodes.path("n3").display().to_string();
    shell.expect(
        &format!("cd {directory}; echo forged >> audit.log; raft-tui journal -d . --audit"),
        65,
        &["audit.log:"],
    );
    assert!(
        shell
            .run("RAFT_TUI_NODE_TOKENFILE=x raft-tui node --check")
            .contains_all(&["ignoring RAFT_TUI_NODE_TOKENFILE"])
    );
    shell.expect("raft-tui journal -d .", 64, &["no journal"]);
}

#[test]
#[ignore = "real time"]
fn dashboard_switches_context_unless_target_is_unreachable() {
    let shell = Shell::new();
    let one = Nodes::start(1, &[]);
    let two = Nodes::start(2, &[]);
    add_context(&shell, "one", &one);
    add_context(&shell, "two", &two);
    shell.ok("raft-tui context set dead --endpoints 127.0.0.1:1");
    let file = shell.path(".config/raft-tui/contexts.toml").display().to_string();
    let mut terminal = Terminal::start_with_env(120, 40, &["attach"], &[("RAFT_TUI_CONFIG", &file)]);
    terminal.until_shown("1 of 1 up");
    terminal.press(":ctx\r");
    terminal.until_shown("dead, one, two");
    terminal.press(" two\r");
    terminal.until_shown("2 of 2 up");
    terminal.press(":ctx dead\r");
    terminal.until_shown("cannot switch to dead");
    terminal.until_shown("2 of 2 up");
    terminal.press("q");
    assert!(terminal.wait().success());
}
