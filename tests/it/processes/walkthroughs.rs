//! The walkthroughs of the tutorial and of `docs/guide/simulation.md`, and the tour, typed into a real terminal.
//!
//! Each step takes its keys from the text of the page, so the page cannot drift from what is tested.

use crate::support::terminal::Terminal;

const TUTORIAL: &str = include_str!("../../../docs/tutorial.md");
const SIMULATION: &str = include_str!("../../../docs/guide/simulation.md");

/// A reader who follows the numbered steps below a heading.
struct Reader {
    terminal: Terminal,
    steps: std::vec::IntoIter<String>,
}

impl Reader {
    /// Starts the first command of `page` that begins with `prefix`.
    fn start(page: &str, prefix: &str, heading: &str) -> Self {
        let command = page.lines().find_map(|line| line.strip_prefix(prefix)).expect("the page has the command");
        let arguments: Vec<_> = command.split_whitespace().take_while(|word| *word != "#").collect();
        let section = page.split_once(heading).expect("the page has the heading").1.split("\n## ").next();
        let list = section.unwrap_or_default().split("\n\n").find(|block| block.starts_with("1. ")).expect("a list");
        let steps: Vec<_> = list.replace("\n   ", " ").lines().map(str::to_owned).collect();
        let terminal = Terminal::start(120, 40, &arguments);
        terminal.until_shown("2 more nodes may fail");
        Self { terminal, steps: steps.into_iter() }
    }

    /// The keys of the next step: everything in code spans, and the word Enter, in its first sentence.
    fn keys(&mut self) -> Vec<String> {
        let step = self.steps.next().expect("the page has another step");
        let sentence = step.split(". ").nth(1).expect("a numbered step");
        let mut keys = Vec::new();
        for (at, part) in sentence.split('`').enumerate() {
            if at % 2 == 1 {
                keys.push(part.to_owned());
            } else {
                keys.extend(part.split([' ', ',', '.']).filter_map(|word| match word {
                    "Enter" => Some("\r".to_owned()),
                    "Space" => Some(" ".to_owned()),
                    // As the kitty keyboard protocol sends it: a bare escape byte would combine with the next key.
                    "Esc" => Some("\x1b[27u".to_owned()),
                    _ => None,
                }));
            }
        }
        keys
    }

    /// Types the next step, and waits until the screen has shown each of these texts, in order.
    fn step(&mut self, shown: &[&str]) {
        for key in self.keys() {
            self.terminal.press(&key);
        }
        for text in shown {
            self.terminal.until_shown(text);
        }
    }

    /// The lines of the pane "What happened".
    fn events(screen: &str) -> &str {
        screen.split_once("─ What happened ").map_or("", |(_, rest)| rest.split('╰').next().unwrap_or_default())
    }

    fn until_event(&self, text: &str) {
        self.terminal.until(&format!("showed the event `{text}`"), |screen| Self::events(screen).contains(text));
    }

    fn quit(mut self) {
        assert_eq!(self.steps.next(), None, "a step of the page is not tested");
        self.terminal.press("q");
        assert!(self.terminal.end().success());
    }
}

#[test]
fn the_first_minute_of_the_tutorial() {
    let mut reader = Reader::start(TUTORIAL, "cargo run -- ", "## The first minute");
    reader.step(&[]);
    until_logs(&reader.terminal, "[Oslo]", 5);
    reader.step(&["PAUSED"]);
    reader.step(&["minority"]);
    reader.step(&["waiting:"]);
    reader.step(&[]);
    until_logs(&reader.terminal, "!Rome!", 2);
    reader.step(&[]);
    reader.until_event("never acknowledged");
    until_logs(&reader.terminal, "!Rome!", 0);
    until_logs(&reader.terminal, "[Oslo]", 5);
    reader.quit();
}

/// Waits until this many nodes show the cell in their log.
fn until_logs(terminal: &Terminal, cell: &str, nodes: usize) {
    terminal.until(&format!("showed {cell} on {nodes} nodes"), |screen| screen.matches(cell).count() == nodes);
}

#[test]
fn the_tour_leads_to_a_conflict_and_resolves_it() {
    let mut terminal = Terminal::start(80, 24, &["--tour", "--memory", "--seed", "7"]);
    let steps = [
        ("is the leader", "\r"),
        ("Press s, type SET city Oslo", "sSET city Oslo\r"),
        ("Your write is [committed]", "\r"),
        ("Press c to crash", "c"),
        ("Press r to restart", "r"),
        ("Press p, then P, then Enter", "pP\r"),
        ("Press s, type SET city Rome", "sSET city Rome\r"),
        ("has !Rome! where", "H"),
        ("replaced Rome", "\r"),
    ];
    for (number, (text, keys)) in (1..).zip(steps) {
        let title = format!("Tour {number}/9");
        terminal.until(&format!("showed `{title}` with `{text}`"), |screen| {
            screen.contains(&title) && screen.contains(text)
        });
        terminal.press(keys);
    }
    terminal.until("ended the tour", |screen| !screen.contains("Tour 9/9") && !screen.contains("!Rome!"));
}

#[test]
fn the_simulator_draws_messages() {
    let mut terminal = Terminal::start(120, 40, &["sim", "--screen", "--nodes", "5", "--seed", "7"]);
    terminal.until_shown("writes work");
    terminal.press("a\r");
    terminal.until_shown("‹ entries");
}

#[test]
fn the_time_travel_of_the_simulation_page() {
    let mut reader = Reader::start(SIMULATION, "raft-tui ", "## Something to try");
    reader.step(&["SET city Oslo: stored"]);
    reader.step(&["the clock will stop at term>=2"]);
    reader.step(&["n3 ✗ DOWN", "PAUSED"]);
    reader.until_event("the clock stopped at a breakpoint");
    let key = reader.keys().concat();
    for node in ["4", "5"].into_iter().cycle() {
        // Two moments can look the same. Selecting another node shows that the key before it was handled.
        reader.terminal.press(&format!("{key}{node}"));
        reader.terminal.until_shown(&format!("▶ n{node} "));
        reader.terminal.until_shown("PAST");
        if reader.terminal.picture().contains("n3 ★ LEADER") {
            break;
        }
    }
    reader.step(&["branch-2", "5 of 5 up"]);
    reader.until_event("you: rewind");
    reader.until_event("SET city Oslo");
    reader.step(&["n1 ✗ DOWN"]);
    reader.until_event("n1 crashed");
    reader.step(&[]);
    reader.terminal.until("showed the branches side by side", |screen| {
        // The row of each event depends on when the keys arrived, so only its column is checked.
        let column = |start| screen.lines().flat_map(|line| line.chars().skip(start).take(60)).collect::<String>();
        screen.contains("Since the branch point")
            && column(0).contains("n1 crashed")
            && column(60).contains("n3 crashed")
    });
    reader.step(&["n3 ✗ DOWN"]);
    reader.until_event("you: branch main");
    reader.until_event("the clock stopped at a breakpoint");
    reader.quit();
}

#[test]
fn events_from_before_a_rewind_stay_and_new_ones_are_added() {
    let mut terminal = Terminal::start(120, 60, &["sim", "--screen", "--nodes", "5", "--seed", "7"]);
    let until_events = |terminal: &Terminal, shown: &[&str], gone: &str| {
        terminal.until(&format!("showed the events {shown:?} without `{gone}`"), |screen| {
            let events = Reader::events(screen);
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
