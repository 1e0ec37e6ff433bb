//! Tests an attached dashboard during an incident and a game day, on real nodes.

use crate::support::processes::Nodes;
use crate::support::shell::Shell;
use crate::support::terminal::Terminal;
use crate::support::wait::until;

fn follower(terminal: &Terminal) -> usize {
    until("a follower", || (1..=3).find(|id| terminal.screen().contains(&format!("n{id} ○ follower"))))
}

#[test]
#[ignore = "real time"]
fn lost_member_rings_the_bell_and_its_details_have_its_journal() {
    let mut nodes = Nodes::start(3, true);
    let arguments = ["attach", &nodes.address(1), "--token-file", &nodes.token("chaos")];
    let mut terminal = Terminal::start(120, 40, &arguments);
    let quiet = Terminal::start(120, 40, &[&arguments[..], &["--no-notify"]].concat());
    until("the title", || terminal.title().filter(|title| title.ends_with(": writes work, 3 of 3 up")));
    let bells = terminal.bells();

    // The cut comes after the first fetch, so only a second one can show it.
    let member = follower(&terminal);
    terminal.press("A\x1b[Cpractice\r");
    terminal.until_shown("DRILL");
    terminal.press(&format!(":isolate n{member}\r"));
    terminal.until_shown("cut off");
    until("the bell", || (terminal.bells() > bells).then_some(()));
    terminal.press("H");
    terminal.until_shown("1 more node may fail");
    terminal.press(&format!("{member}\r"));
    terminal.until("the journal", |screen| {
        screen.split_once("journal   fetched").is_some_and(|(_, rest)| rest.contains("by the operator"))
    });

    nodes.kill(member);
    terminal.until_shown("before it stopped answering");
    terminal.allow_clipboard();
    terminal.press("y");
    assert!(until("the copied command", || terminal.copied()).starts_with("journalctl -u raft-tui"));
    until("the title", || terminal.title().filter(|title| title.ends_with("2 of 3 up")));
    quiet.until_shown("2 of 3 up");
    assert_eq!((quiet.title(), quiet.bells()), (None, 0));

    terminal.press("qq");
    assert!(terminal.wait().success());
    terminal.until_normal_screen();
    assert_eq!(terminal.title(), None);
}

#[test]
#[ignore = "real time, alone"]
fn own_drill_runs_from_the_dashboard_with_the_probes_of_the_context() {
    let nodes = Nodes::start(3, true);
    let shell = Shell::new();
    let mark = shell.path("probed").display().to_string();
    let context = format!("[contexts.own]\nendpoints = ['{}']\nprobe.app.run = \"touch '{mark}'\"", nodes.address(1));
    shell.write("contexts.toml", context);
    // A drill stops if its baseline is uneven, and one stalled sync can empty half of a short one.
    let drill = "baseline.for = '6s'\n[drill]\nname = 'mine'\nhypothesis = 'it is fast'\n\
                 [[step]]\nfault = 'isolate follower'\nttl = '3s'\nexpect = ['p99 < 1us']";
    shell.write("my drill.toml", drill);
    let [contexts, drill] = ["contexts.toml", "my drill.toml"].map(|name| shell.path(name).display().to_string());
    let reports = shell.path("").display().to_string();
    let arguments = ["--context", "own", "--token-file", &nodes.token("chaos")];
    let mut terminal =
        Terminal::start_with_env(160, 50, &arguments, &[("RAFT_TUI_CONFIG", &contexts), ("TMPDIR", &reports)]);
    terminal.until_shown("1 more node may fail");

    terminal.press(&format!(":drill {drill}\r"));
    terminal.until_shown("as the probe app");
    assert!(!shell.path("probed").exists());
    terminal.press("\r");
    terminal.until_shown("run the drill: mine");
    terminal.press("game day\r");
    terminal.until_shown("BROKE mine");
    terminal.until_shown("did not hold before the fault");
    assert!(shell.path("probed").exists());
}
