//! Tests for parsing `config.toml`.

use std::path::Path;

use crate::cli::preferences::Preferences;
use crate::tui::action::{Action, BrowseAction, Context};
use crate::tui::event::Key;
use crate::tui::keymap::KeyMatch;

use crate::support::screen::Screen;
use crate::support::views;

fn parse(text: &str) -> Result<Preferences, String> {
    Preferences::parse(Path::new("config.toml"), text).map_err(|error| error.to_string())
}

#[test]
fn invalid_settings_report_line_and_fix() {
    for (text, expected) in [
        ("\nthem = \"nord\"", "config.toml:2: unknown setting `them`: did you mean `theme`?"),
        ("nodes = 99", "config.toml:1: `99` is not valid for nodes: write nodes = 3"),
        ("ascii = 3", "config.toml:1: `ascii` has the wrong type: write ascii = true"),
        ("[keys]\ncrsh = \"x\"", "config.toml:2: unknown action `crsh`: did you mean `crash`?"),
        ("[keys]\ncrash = \"xyz\"", "config.toml:2: `xyz` is not a valid key"),
        ("[keys]\ncrash = 3", "config.toml:2: `crash` takes a key or a list of keys"),
        ("[keys]\ncrash = \"x\"\nrestart = \"x\"", "config.toml:3: `x` is already bound to crash"),
        ("theme = ", "config.toml:1: "),
    ] {
        let error = parse(text).expect_err(text);
        assert!(error.starts_with(expected), "{text}: {error}");
    }
    parse("theme = \"nord\"\npace = \"1/10\"\nnodes = 3\nno-motion = false\ncolor = \"256\"")
        .expect("the settings should parse");
}

#[test]
fn custom_key_bindings_work_and_are_displayed() {
    let preferences = parse("[keys]\ncrash = [\"x\", \"g x\"]\nsubmit = \"c\"").expect("the settings should parse");
    let look_up = |key: &str| {
        let key: Key = key.parse().expect("the key should parse");
        preferences.keymap.lookup(Context::Browse, key)
    };
    assert_eq!(look_up("x"), KeyMatch::Action(Action::Browse(BrowseAction::Crash)));
    assert_eq!(look_up("c"), KeyMatch::Action(Action::Browse(BrowseAction::Submit)), "the new one takes it");
    assert_eq!(look_up("s"), KeyMatch::Nothing);
    let mut screen = Screen::new(120, 40, views::healthy(5));
    screen.state.keymap = preferences.keymap;
    assert!(screen.shows(&["x, g x crash", "c submit"]), "{}", screen.text());
    screen.keys("2x");
    assert_eq!(screen.take_requests().len(), 1);
}
