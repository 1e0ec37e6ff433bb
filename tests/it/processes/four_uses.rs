//! Plays the tutorial's steps on the dashboard in process, with child processes, attached and replayed,
//! and expects the same facts on each screen. `docs/reference/screen.md` lists the intended differences.
//!
//! The leader differs between runs, so each node's name is replaced with `nX` before screens are compared.

use std::time::Duration;

use super::dashboard::wait_for_dialog;
use crate::support::processes::Nodes;
use crate::support::terminal::Terminal;

const DEMO: [&str; 6] = ["--nodes", "5", "--pace", "real", "--election-timeout", "1s"];
const RIGHT: &str = "\x1b[C";
/// Esc in the kitty keyboard encoding, because a bare escape byte would merge with the next key.
const ESCAPE: &str = "\x1b[27u";

/// Some keys, and the facts that the screen shows once the cluster has settled after them.
struct Step {
    keys: &'static str,
    /// An attached dashboard asks for the leader's name before it harms the leader.
    harms_leader: bool,
    down: usize,
    in_minority: usize,
    /// Parts of the header, of the list of faults and of the events.
    shown: &'static [&'static str],
    /// A part of what `w` says.
    why: Option<&'static str>,
}

const HEALTHY: Step = Step { keys: "", harms_leader: false, down: 0, in_minority: 0, shown: &[], why: None };

const STEPS: [Step; 5] = [
    Step { keys: "sSET city Oslo\r", shown: &["5 of 5 up", "SET city Oslo: stored", "city = Oslo"], ..HEALTHY },
    Step {
        keys: "p",
        harms_leader: true,
        in_minority: 2,
        shown: &["3 of 5 connected", "no more nodes may fail", "1 fault: partition nX,nX/nX,nX,nX"],
        why: Some("nX nX are cut off from nX in both directions, by `partition nX,nX/nX,nX,nX`"),
        ..HEALTHY
    },
    Step { keys: "H", shown: &["5 of 5 up", "2 more nodes may fail", "healed: partition nX,nX/nX,nX,nX"], ..HEALTHY },
    Step {
        keys: "Lc",
        harms_leader: true,
        down: 1,
        shown: &["4 of 5 up", "1 more node may fail", "nX crashed"],
        why: Some("nX is down"),
        ..HEALTHY
    },
    Step { keys: "r", shown: &["5 of 5 up", "2 more nodes may fail", "nX restarts"], ..HEALTHY },
];

fn without_names(screen: &str) -> String {
    (1..=5).fold(screen.to_owned(), |text, id| text.replace(&format!("n{id}"), "nX"))
}

/// Returns the text inside the frame of the Why page, as one line.
fn why_page(screen: &str) -> String {
    let rows = screen.lines().skip_while(|row| !row.contains("━ Why ")).filter_map(|row| row.split('┃').nth(1));
    rows.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
}

impl Step {
    fn is_shown(&self, screen: &str) -> bool {
        let screen = without_names(screen);
        let rows = |role: &str| screen.matches(&format!("nX {role}")).count();
        let has_roles = rows("★ LEADER") == 1 && rows("✗ DOWN") == self.down;
        let has_sides = screen.matches(" minority ").count() == self.in_minority;
        has_roles && has_sides && screen.contains("★ nX leads") && self.shown.iter().all(|text| screen.contains(text))
    }

    fn check_diagnosis(&self, terminal: &mut Terminal) {
        let Some(why) = self.why else { return };
        terminal.press("w");
        terminal.until(why, |screen| without_names(&why_page(screen)).contains(why));
        terminal.press(ESCAPE);
        terminal.until("the page to close", |screen| !screen.contains("━ Why "));
    }
}

fn start(arguments: &[&str]) -> Terminal {
    Terminal::start(160, 60, arguments)
}

fn confirm(terminal: &mut Terminal) {
    wait_for_dialog(terminal, " to do it:");
    let screen = terminal.screen();
    let name = screen.split(" to do it:").next().and_then(|before| before.rsplit(' ').next());
    terminal.press(&format!("{}\r", name.expect("the dialog should ask for a name")));
}

fn play(terminal: &mut Terminal, is_attached: bool) {
    terminal.until_shown("2 more nodes may fail");
    for step in &STEPS {
        terminal.press(step.keys);
        if step.keys == "p" {
            // Attached, the editor proposes no partition until it is asked to.
            terminal.press(if is_attached { "p\r" } else { "\r" });
        }
        if is_attached && step.harms_leader {
            confirm(terminal);
        }
        terminal.until(&format!("{:?}", step.shown), |screen| step.is_shown(screen));
        step.check_diagnosis(terminal);
        // The replay is looked at once a second, so each state has to last longer than that.
        std::thread::sleep(Duration::from_millis(1_500));
    }
    terminal.press("q");
    assert!(terminal.wait().success());
}

/// Returns the position in a replay's header, such as `00:02.5 of 00:20.0`.
fn position(screen: &str) -> Option<String> {
    Some(screen.lines().next()?.split_once("REPLAY ")?.1.trim().to_owned())
}

#[test]
#[ignore = "real time"]
fn in_process_and_replayed() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let recording = dir.path().join("demo.rtd").display().to_string();
    play(&mut start(&[&DEMO[..], &["--record", &recording]].concat()), false);

    let mut terminal = start(&["replay", &recording]);
    terminal.until_shown("q quit");
    for step in &STEPS {
        while !step.is_shown(&terminal.screen()) {
            let before = position(&terminal.screen());
            terminal.press(RIGHT);
            terminal.until(&format!("a later time with {:?}", step.shown), |screen| position(screen) != before);
        }
        step.check_diagnosis(&mut terminal);
    }
    terminal.until_shown("production rules");
    terminal.press("q");
    assert!(terminal.wait().success());
}

#[test]
#[ignore = "real time"]
fn with_processes() {
    play(&mut start(&[&DEMO[..], &["--processes"]].concat()), false);
}

#[test]
#[ignore = "real time"]
fn attached() {
    let nodes = Nodes::start(5, true);
    let mut terminal =
        start(&["attach", &nodes.address(1), "--token-file", &nodes.token("chaos"), "--mask-values=false"]);
    terminal.until_shown("5 of 5 up");
    terminal.press(":arm drill 15m the tutorial\r");
    terminal.until_shown("DRILL");
    play(&mut terminal, true);
}

#[test]
#[ignore = "real time"]
fn slow_processes_draw_their_messages() {
    let mut terminal = Terminal::start(120, 40, &["--processes", "--pace", "1/10"]);
    terminal.until_shown("2 more nodes may fail");
    terminal.until("a heartbeat", |screen| screen.contains('•'));
    terminal.press("sSET city Oslo\r");
    terminal.until("a reply", |screen| screen.contains("‹ ok") || screen.contains("ok ›"));
    terminal.press("q");
    assert!(terminal.wait().success());
}
