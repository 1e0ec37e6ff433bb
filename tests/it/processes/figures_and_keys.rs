//! Tests the dashboard's five figures and four keys, wherever the nodes run.

use crate::support::processes::Nodes;
use crate::support::shell::Shell;
use crate::support::terminal::Terminal;
use crate::support::wait::until;

/// Returns a number from the table. The columns are aligned at the right with their headings.
fn figure(screen: &str, node: usize, heading: &str) -> Option<u64> {
    let mut lines = screen.lines().skip_while(|line| !line.contains("#  role"));
    let end = lines.next()?.split_once(heading)?.0.chars().count() + heading.len();
    let cells: String = lines.nth(node - 1)?.chars().take(end).collect();
    cells.rsplit(' ').next()?.split(['.', 'k']).next()?.parse().ok()
}

/// Runs the console's part of a session. `nodes` are those of an attached cluster.
fn use_dashboard(arguments: &[&str], variables: &[(&str, &str)], mut nodes: Option<Nodes>) {
    let mut terminal = Terminal::start_with_env(120, 40, arguments, variables);
    terminal.until_shown("1 more node may fail");
    if nodes.is_some() {
        terminal.press("A\x1b[Cpractice\r");
        terminal.until_shown("DRILL");
    }
    terminal.press("scity=Oslo\r");
    terminal.until_shown("stored (entry");
    for node in 1..=3 {
        terminal.until("the figures", |screen| {
            let [length, commit, applied] =
                ["length", "commit", "applied"].map(|heading| figure(screen, node, heading));
            let are_counted =
                ["term", "sent", "received"].iter().all(|heading| figure(screen, node, heading) > Some(0));
            length >= Some(3) && length == commit && commit == applied && are_counted && screen.contains("★ LEADER")
        });
    }

    let follower = until("a follower", || (1..=3).find(|id| terminal.screen().contains(&format!("n{id} ○ follower"))));
    terminal.press(&format!("p{follower}b\r"));
    terminal.until_shown("2 of 3 connected");
    terminal.press("H");
    terminal.until_shown("1 more node may fail");

    let follower = until("a follower", || (1..=3).find(|id| terminal.screen().contains(&format!("n{id} ○ follower"))));
    terminal.press(&format!("{follower}c"));
    if nodes.is_some() {
        super::dashboard::wait_for_dialog(&terminal, "until it is restarted");
        terminal.press("\r");
    }
    terminal.until_shown("2 of 3 up");
    terminal.press(&format!("{}r", follower % 3 + 1));
    terminal.until_shown("3 of 3 up");
    if let Some(nodes) = &mut nodes {
        // For a process that has really died, the key offers the hook's command.
        nodes.kill(follower);
        terminal.until_shown("2 of 3 up");
        terminal.press("r");
        let command = format!("start-node 'host {follower}'");
        terminal.until_shown(&command);
        terminal.allow_clipboard();
        terminal.press("y");
        assert_eq!(until("the copied command", || terminal.copied()), command);
        assert!(!nodes.is_running(follower));
        return;
    }

    terminal.press("Z");
    let other = follower % 3 + 1;
    terminal.until("a shorter log", |screen| {
        figure(screen, other, "length").is_some_and(|length| Some(length) < figure(screen, other, "commit"))
    });
    terminal.press("q");
    assert!(terminal.wait().success());
}

#[test]
#[ignore = "real time"]
fn figures_and_keys_work_in_process_with_processes_and_attached() {
    use_dashboard(&["--nodes", "3"], &[], None);
    use_dashboard(&["--nodes", "3", "--processes"], &[], None);

    let nodes = Nodes::start(3, true);
    let shell = Shell::new();
    let context = format!(
        r#"[contexts.own]
        endpoints = ["{}"]
        members = {{ n1 = {{ host = "host 1" }}, n2 = {{ host = "host 2" }}, n3 = {{ host = "host 3" }} }}
        hooks.crash = {{ run = ["stop-node", "{{host}}"], undo = ["start-node", "{{host}}"] }}"#,
        nodes.address(1)
    );
    shell.write("contexts.toml", context);
    let file = shell.path("contexts.toml").display().to_string();
    use_dashboard(
        &["--context", "own", "--token-file", &nodes.token("chaos")],
        &[("RAFT_TUI_CONFIG", &file)],
        Some(nodes),
    );
}
