//! Tests the dashboard on a terminal, with child processes and with a remote cluster.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::support::command::clean_command;
use crate::support::nodes::PROGRAM;
use crate::support::processes::{Nodes, pids_matching};
use crate::support::terminal::Terminal;
use crate::support::wait::eventually;

/// Waits until a dialog shows `text` and accepts input. A dialog ignores keys just after it opens.
pub(super) fn wait_for_dialog(terminal: &Terminal, text: &str) {
    terminal.until_shown(text);
    std::thread::sleep(Duration::from_millis(400));
}

fn assert_no_processes(pattern: &str) {
    eventually!(pids_matching(pattern).is_empty(), "still running: {:?}", pids_matching(pattern));
}

fn assert_restored(terminal: &Terminal) {
    terminal.until("the normal screen", |_| !terminal.is_alternate_screen());
    assert!(!terminal.is_cursor_hidden(), "the cursor should be visible");
}

#[test]
fn keys_control_child_processes_and_quit_stops_them() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let data = dir.path().join("data").display().to_string();
    let mut terminal =
        Terminal::start(120, 40, &["--processes", "--nodes", "3", "--pace", "real", "--data-dir", &data]);
    terminal.until_shown("processes");
    terminal.until_shown("leads t");
    terminal.press("sSET colour blue\r");
    terminal.until_shown("stored (entry");
    terminal.press("1c");
    terminal.until_shown("n1 ✗ DOWN");
    terminal.press("r");
    terminal.until_shown("3 of 3 up");
    terminal.press("2P");
    terminal.until_shown("n2 ‖ FROZEN");
    terminal.press("P");
    terminal.until("the node to resume", |screen| !screen.contains("FROZEN"));
    terminal.press(" ");
    terminal.until_shown("PAUSED");
    // Quitting must also terminate the paused processes.
    terminal.press("q");
    assert!(terminal.wait().success());
    assert_restored(&terminal);
    assert_no_processes(&data);
}

#[test]
#[ignore = "real time"]
fn closing_terminal_stops_all_child_processes() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let data = dir.path().join("data").display().to_string();
    let mut terminal = Terminal::start(80, 24, &["--processes", "--nodes", "3", "--pace", "real", "--data-dir", &data]);
    terminal.until_shown("leads t");
    assert!(pids_matching(&data).len() > 3, "{:?}", pids_matching(&data));
    terminal.close();
    terminal.wait();
    assert_no_processes(&data);
}

#[test]
#[ignore = "real time"]
fn dashboard_heals_remote_faults_on_quit() {
    let mut nodes = Nodes::start(3, true);
    let token = nodes.token("chaos");
    let arguments = ["attach", &nodes.address(1), "--token-file", &token];
    let mut terminal = Terminal::start(120, 40, &arguments);
    terminal.until_shown("read-only");
    terminal.until_shown("3 of 3 up");
    terminal.press("A\x1b[Cpractise\r");
    terminal.until_shown("DRILL");
    terminal.press("sSET colour blue\r");
    terminal.until_shown("stored (entry");
    // Isolating a follower opens a dialog that previews the effect. Key presses accept it, with no
    // need to type a name as confirmation.
    terminal.until_shown("leads t");
    let leader_digit = |screen: &str| screen.split(" leads t").next().and_then(|before| before.chars().last());
    let follower = if leader_digit(&terminal.screen()) == Some('1') { '2' } else { '1' };
    terminal.press(&format!("{follower}i"));
    wait_for_dialog(&terminal, "stays leader");
    terminal.press("\x1b[C\r");
    terminal.until_shown(&format!("isolate n{follower}"));
    terminal.until_shown("1 fault");
    terminal.press("H");
    terminal.until("the fault to end", |screen| screen.contains("writes work") && !screen.contains("1 fault"));
    terminal.press(":delay n1>n2 20ms\r");
    terminal.until_shown("1 fault: delay n1>n2 20ms");
    let mut other = Terminal::start(120, 40, &["attach", &nodes.address(2), "--token-file", &nodes.token("viewer")]);
    other.until_shown("by carl");
    // A node that is suspended from outside first appears stale, and then as lost.
    let paused = pids_matching(&nodes.path("n3").display().to_string());
    let pid = paused.first().and_then(|pid| Pid::from_raw(pid.cast_signed())).expect("the node should be running");
    kill_process(pid, Signal::STOP).expect("the signal should be sent");
    terminal.until("n3 to be lost", |screen| screen.contains("n3 ? frozen?") || screen.contains("n3 ? no answer"));
    kill_process(pid, Signal::CONT).expect("the signal should be sent");
    terminal.until_shown("3 of 3 up");
    terminal.press("q");
    wait_for_dialog(&terminal, "(heal all, then quit)");
    terminal.press("\r");
    assert!(terminal.wait().success());
    assert_restored(&terminal);
    other.until("the fault to end", |screen| screen.contains("writes work") && !screen.contains("1 fault"));
    other.press("q");
    assert!(other.wait().success());
    assert_restored(&other);
    for id in 1..=3 {
        assert!(nodes.is_running(id), "n{id} should still be running");
    }
}

#[test]
fn refused_login_prints_reason_without_opening_dashboard() {
    let nodes = Nodes::start(1, true);
    let wrong = nodes.path("wrong.token");
    let file = std::fs::File::create(&wrong).expect("the file should be created");
    let private = std::os::unix::fs::PermissionsExt::from_mode(0o600);
    file.set_permissions(private).expect("the permissions should be set");
    std::fs::write(&wrong, format!("chaos carl {}\n", "44".repeat(32))).expect("the file should be writable");
    let wrong = wrong.display().to_string();
    let address = nodes.address(1);
    for (arguments, reason) in [
        (&["attach", &address, "--token-file", &wrong][..], "does not allow that access"),
        (&["attach", &address], "requires a token"),
    ] {
        let mut terminal = Terminal::start(120, 40, arguments);
        let status = terminal.wait();
        assert_eq!(status.code(), Some(77), "{}", terminal.screen());
        terminal.until_shown(reason);
        assert!(!terminal.is_alternate_screen() && !terminal.screen().contains("read-only"), "{}", terminal.screen());
    }
}

/// A stored value that must not appear while masking is on. It is long enough that the display
/// would truncate it.
const SECRET: &str = "hunter2-correct-horse-battery-staple-and-more-of-it";

#[test]
#[ignore = "real time"]
fn masked_values_appear_in_no_pane_or_watch_output() {
    let nodes = Nodes::start(1, false);
    let address = nodes.address(1);
    let program = |arguments: &[&str]| {
        let output =
            clean_command(PROGRAM).env("LANG", "C.UTF-8").args(arguments).output().expect("the command should run");
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("the output should be UTF-8")
    };
    let submit = |line: &str| program(&["submit", line, "--endpoints", &address]);
    let has_secret = |text: &str| text.contains("hunter2") || text.contains("battery");
    let arguments = ["attach", &address, "--ascii"];
    let mut masked = Terminal::start(160, 50, &arguments);
    let mut unmasked = Terminal::start(160, 50, &["attach", &address, "--mask-values=false"]);
    for terminal in [&mut masked, &mut unmasked] {
        terminal.until_shown("1 of 1 up");
        terminal.press("E");
    }
    masked.until_shown("values masked");

    // `watch` opens with the state that it finds, so the election must be over.
    submit("SET elected 1");
    let watched = std::thread::scope(|scope| {
        let watches = [
            vec!["watch", "--for", "20s", "--endpoints", &address, "--mask-values=true"],
            vec!["watch", "--for", "20s", "--endpoints", &address, "--mask-values", "-o", "jsonl"],
            vec!["watch", "--for", "20s", "--endpoints", &address, "--mask-values=false", "-o", "jsonl"],
        ];
        let watches = watches.map(|arguments| scope.spawn(move || program(&arguments)));
        // Repeat the writes, because the `watch` processes may not have connected yet.
        for number in 0..10 {
            submit(&format!("SET k{number} {SECRET}"));
            submit(&format!("CAS k{number} {SECRET} {SECRET}{number}"));
            std::thread::sleep(Duration::from_millis(500));
        }
        watches.map(|watch| watch.join().expect("the thread should not panic"))
    });
    assert!(has_secret(&watched[2]), "{}", watched[2]);
    let [for_people, json, _] = &watched;
    assert!(!has_secret(json) && json.contains("SET k") && json.contains("‹51 bytes›"), "{json}");
    assert!(json.contains("\"values_masked\":true"), "{json}");
    assert!(for_people.starts_with("= n1 leads") && for_people.contains("values are masked"), "{for_people}");
    assert!(!has_secret(for_people) && !for_people.contains("entry"), "{for_people}");
    unmasked.until_shown("CAS k9 hunter2");
    masked.until_shown("CAS k9 <51 bytes> <52 bytes>");
    // For each pane, check the zoomed view, the details of the first row, and the help.
    for _ in 0..6 {
        for key in ["z", "gg", "\r", "\x03", "z", "?", "\x03", "\t"] {
            masked.press(key);
            std::thread::sleep(Duration::from_millis(100));
            assert!(!has_secret(&masked.screen()), "{}", masked.screen());
        }
    }
    masked.press("?");
    masked.until_shown("values are masked");
    masked.press("\x03");
    masked.until("the help to close", |screen| !screen.contains("values are masked"));
    // The result of an explicit read is not masked.
    masked.press("Rk9\r");
    masked.until_shown("hunter2");
    for terminal in [&mut masked, &mut unmasked] {
        terminal.press("q");
        assert!(terminal.wait().success());
    }
}
