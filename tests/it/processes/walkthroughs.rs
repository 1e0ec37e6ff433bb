//! Follows the steps of the tutorial, the teaching guide and the built-in tour in a
//! pseudo-terminal.
//!
//! The key presses for the documented steps are parsed from the Markdown pages, so the
//! documentation cannot drift from the test.

use crate::support::terminal::Terminal;

const TUTORIAL: &str = include_str!("../../../docs/tutorial.md");
const TEACHING: &str = include_str!("../../../docs/guide/teaching.md");

/// Follows the numbered steps in one section of a documentation page.
struct Walkthrough {
    terminal: Terminal,
    steps: std::vec::IntoIter<String>,
}

impl Walkthrough {
    /// Runs the first command in `page` that begins with `prefix`. The steps are taken from the
    /// numbered list under `heading`. `words` go before the arguments of the command.
    fn start(page: &str, prefix: &str, heading: &str, words: &[&str]) -> Self {
        let command =
            page.lines().find_map(|line| line.strip_prefix(prefix)).expect("the page should have the command");
        let mut arguments = words.to_vec();
        arguments.extend(command.split_whitespace().take_while(|word| *word != "#"));
        let section = page.split_once(heading).expect("the page should have the heading").1.split("\n## ").next();
        let list = section
            .unwrap_or_default()
            .split("\n\n")
            .find(|block| block.starts_with("1. "))
            .expect("the section should have a numbered list");
        let steps: Vec<_> = list.replace("\n   ", " ").lines().map(str::to_owned).collect();
        let terminal = Terminal::start(120, 40, &arguments);
        terminal.until_shown("2 more nodes may fail");
        Self { terminal, steps: steps.into_iter() }
    }

    /// Parses the keys to press from the first sentence of the next step. Every code span counts as
    /// typed text, and the words Enter, Space and Esc as those keys.
    fn keys(&mut self) -> Vec<String> {
        let step = self.steps.next().expect("the page should have another step");
        let sentence = step.split(". ").nth(1).expect("the step should be numbered");
        let mut keys = Vec::new();
        for (index, part) in sentence.split('`').enumerate() {
            if index % 2 == 1 {
                keys.push(part.to_owned());
            } else {
                keys.extend(part.split([' ', ',', '.']).filter_map(|word| match word {
                    "Enter" => Some("\r".to_owned()),
                    "Space" => Some(" ".to_owned()),
                    // Use the kitty keyboard encoding, because a bare escape byte would merge with
                    // the next key.
                    "Esc" => Some("\x1b[27u".to_owned()),
                    _ => None,
                }));
            }
        }
        keys
    }

    /// Presses the keys of the walkthrough's next step, and waits for each text in `shown` to
    /// appear, in order.
    fn step(&mut self, shown: &[&str]) {
        for key in self.keys() {
            self.terminal.press(&key);
        }
        for text in shown {
            self.terminal.until_shown(text);
        }
    }

    /// Returns the text of the pane titled "What happened".
    fn events(screen: &str) -> &str {
        screen.split_once("─ What happened ").map_or("", |(_, rest)| rest.split('╰').next().unwrap_or_default())
    }

    fn until_event(&self, text: &str) {
        self.terminal.until(&format!("the event `{text}`"), |screen| Self::events(screen).contains(text));
    }

    /// Waits until the clock in the header has changed twice, which takes at least a tenth of a
    /// second of the cluster's time.
    fn let_time_pass(&self) {
        for _ in 0..2 {
            let before = self.terminal.screen();
            self.terminal.until("the clock to advance", |screen| Self::clock(screen) > Self::clock(&before));
        }
    }

    /// Returns the time in the header, such as `00:01.5`.
    fn clock(screen: &str) -> Option<&str> {
        screen.lines().next()?.split_once(" clock ")?.1.split_whitespace().next()
    }

    fn quit(mut self) {
        assert_eq!(self.steps.next(), None, "a step of the page is not tested");
        self.terminal.press("q");
        assert!(self.terminal.wait().success());
    }
}

#[test]
#[ignore = "real time"]
fn tutorial_steps_work_as_documented() {
    follow_tutorial(&[]);
}

#[test]
#[ignore = "real time"]
fn tutorial_steps_work_on_processes() {
    follow_tutorial(&["--processes", "--pace", "1/5"]);
}

fn follow_tutorial(hosting: &[&str]) {
    let mut walkthrough = Walkthrough::start(TUTORIAL, "cargo run -- ", "## The first minute", hosting);
    walkthrough.step(&[]);
    until_nodes_show(&walkthrough.terminal, "city = Oslo", 5);
    walkthrough.step(&["3 of 5 connected", "2 LEADERS"]);
    walkthrough.step(&[]);
    until_nodes_show(&walkthrough.terminal, "!Rome!", 2);
    walkthrough.step(&[]);
    walkthrough.until_event("was never committed");
    until_nodes_show(&walkthrough.terminal, "!Rome!", 0);
    until_nodes_show(&walkthrough.terminal, "city = Oslo", 5);
    walkthrough.quit();
}

/// Waits until the screen shows `text` for exactly the given number of nodes.
fn until_nodes_show(terminal: &Terminal, text: &str, nodes: usize) {
    terminal.until(&format!("{text} on {nodes} nodes"), |screen| screen.matches(text).count() == nodes);
}

#[test]
#[ignore = "real time"]
fn cut_off_leader_steps_down_once_the_production_rules_apply() {
    let mut terminal = Terminal::start(120, 40, &["--pace", "1/5"]);
    for (shown, keys) in [("writes work", "p\r"), ("2 LEADERS", "or"), ("steps down: no majority responded", "q")] {
        terminal.until_shown(shown);
        terminal.press(keys);
    }
    assert!(terminal.wait().success());
}

#[test]
#[ignore = "real time"]
fn tour_creates_and_resolves_log_conflict() {
    let mut terminal = Terminal::start(80, 24, &["--tour", "--memory", "--seed", "7"]);
    let steps = [
        ("is the leader", "\r"),
        ("Press s, type SET city Oslo", "sSET city Oslo\r"),
        ("Your write is committed", "\r"),
        ("Press c to crash", "c"),
        ("Press r to restart", "r"),
        ("Press p, then Enter", "p\r"),
        ("Press s, type SET city Rome", "sSET city Rome\r"),
        ("has Rome where", "H"),
        ("replaced Rome", "\r"),
    ];
    for (number, (text, keys)) in (1..).zip(steps) {
        let title = format!("Tour {number}/9");
        terminal.until(&format!("`{title}` with `{text}`"), |screen| screen.contains(&title) && screen.contains(text));
        terminal.press(keys);
    }
    terminal.until("the end of the tour", |screen| !screen.contains("Tour 9/9") && !screen.contains("!Rome!"));
}

#[test]
fn simulator_dashboard_draws_messages() {
    let mut terminal = Terminal::start(120, 40, &["sim", "--screen", "--nodes", "5", "--seed", "7"]);
    terminal.until_shown("writes work");
    terminal.press("a\r");
    terminal.until_shown("‹ entries");
}

#[test]
#[ignore = "real time"]
fn simulation_guide_time_travel_works_as_documented() {
    let mut walkthrough = Walkthrough::start(TEACHING, "raft-tui sim ", "## Rewind a cluster", &["sim"]);
    // The rewind below needs a recorded view between these answers and the crash. Without one, it
    // goes back to a time at which the write has no answer yet.
    walkthrough.step(&["SET city Oslo: stored"]);
    walkthrough.let_time_pass();
    walkthrough.step(&["the clock will stop at term>=2"]);
    walkthrough.let_time_pass();
    walkthrough.step(&["n3 ✗ DOWN", "PAUSED"]);
    walkthrough.until_event("the clock stopped at a breakpoint");
    let key = walkthrough.keys().concat();
    for node in ["4", "5"].into_iter().cycle() {
        // `key` moves to another point in time, which may not change the screen. Select a different
        // node afterwards. Once that selection is visible, both keys have been handled.
        walkthrough.terminal.press(&format!("{key}{node}"));
        walkthrough.terminal.until_shown(&format!("▶ n{node} "));
        walkthrough.terminal.until_shown("PAST");
        if walkthrough.terminal.screen().contains("n3 ★ LEADER") {
            break;
        }
    }
    walkthrough.step(&["branch-2", "5 of 5 up"]);
    walkthrough.until_event("you: rewind");
    walkthrough.until_event("SET city Oslo");
    walkthrough.step(&["n1 ✗ DOWN"]);
    walkthrough.until_event("n1 crashed");
    walkthrough.step(&[]);
    walkthrough.terminal.until("the branches side by side", |screen| {
        // Each branch has its own column. Check each event's column but not its row, which depends
        // on the timing of the key presses.
        let column = |start| screen.lines().flat_map(|line| line.chars().skip(start).take(60)).collect::<String>();
        screen.contains("Since the branch point")
            && column(0).contains("n1 crashed")
            && column(60).contains("n3 crashed")
    });
    walkthrough.step(&["n3 ✗ DOWN"]);
    walkthrough.until_event("you: branch main");
    walkthrough.until_event("the clock stopped at a breakpoint");
    walkthrough.quit();
}

#[test]
#[ignore = "real time"]
fn event_pane_shows_only_current_branch_after_rewind_or_branch_switch() {
    let mut terminal = Terminal::start(120, 60, &["sim", "--screen", "--nodes", "5", "--seed", "7"]);
    let until_events = |terminal: &Terminal, shown: &[&str], gone: &str| {
        terminal.until(&format!("the events {shown:?} without `{gone}`"), |screen| {
            let events = Walkthrough::events(screen);
            shown.iter().all(|text| events.contains(text)) && !events.contains(gone)
        });
    };
    terminal.until_shown("2 more nodes may fail");
    terminal.press(":break commit>=2\r:submit SET a 1\r");
    terminal.until_shown("PAUSED");
    terminal.press(":crash n5\r");
    until_events(&terminal, &["n5 crashed"], "you: rewind");
    terminal.press(":rewind 300ms\r");
    until_events(&terminal, &["you: rewind 300ms", "n3 leads term 1"], "n5 crashed");
    terminal.press(":branch main\r");
    until_events(&terminal, &["you: branch main", "n5 crashed"], "you: rewind");
    terminal.until_shown("n5 ✗ DOWN");
}
