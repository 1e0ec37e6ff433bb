//! Tests that the reference pages match the program.

use std::fmt::Write as _;

use raft_tui::cli::{definition, help};
use raft_tui::diagnosis::Kind;
use raft_tui::model::grammar::Grammar;

use super::{files, read, subcommands};
use crate::support::golden::assert_generated_file;
use crate::support::shell::Shell;

const GENERATED: &str =
    "<!-- Generated from here on. To update it, run: BLESS=1 cargo test --test it docs::references -->\n";
/// The help sections that many subcommands share. The reference page prints each of them only once.
const SHARED: [&str; 8] = [
    "Connection",
    "Through a proxy or Kubernetes",
    "etcd",
    "NATS",
    "etcd and NATS",
    "etcd, NATS, Vault, Nomad and Consul",
    "Thresholds",
    "Dashboard",
];

fn check_generated(page: &str, text: &str) {
    let written = read(page);
    let lines: Vec<_> = text.lines().map(str::trim_end).collect();
    assert_generated_file(
        page,
        &format!("{}{GENERATED}{}\n", written.split(GENERATED).next().unwrap_or_default(), lines.join("\n")),
    );
}

#[test]
fn command_reference_matches_help() {
    let mut text = format!("\n## raft-tui\n\n```text\n{}```\n", help::overview(definition().term_width(100), true));
    for (name, command) in subcommands() {
        let about = command
            .get_long_about()
            .or_else(|| command.get_about())
            .cloned()
            .expect("the command should have a summary");
        let help =
            command.mut_args(|arg| arg.hide_short_help(false)).about(about).term_width(100).render_help().to_string();
        // Every command has `--help`, so only the overview lists it.
        let help: String = help.split_inclusive('\n').filter(|line| !line.starts_with("  -h, --help")).collect();
        let help = help.replace("\nOptions:\n\n", "\n");
        let shorten = |section: &str| match section.split_once(":\n") {
            Some(("Options", _))
                if name.contains(" member ") && text.contains(section) && section.contains("--arm") =>
            {
                String::from("Options: see `raft-tui member add`")
            }
            Some((heading, _)) if SHARED.contains(&heading) && name != "raft-tui status" => {
                format!("{heading}: see `{}`", if heading == "Dashboard" { "raft-tui" } else { "raft-tui status" })
            }
            _ => section.trim_end().to_owned(),
        };
        let mut sections: Vec<_> = help.split("\n\n").map(shorten).collect();
        // One line stands for all the sections about connecting.
        sections.retain(|section| !SHARED[1..6].iter().any(|heading| section.starts_with(&format!("{heading}: see"))));
        // The subcommands follow with their own summaries, but without their aliases.
        sections.retain(|section| !section.starts_with("Commands:") || section.contains("[alias"));
        let _ = writeln!(
            text,
            "\n{} {name}\n\n```text\n{}\n```",
            "#".repeat(name.split(' ').count()),
            sections.join("\n\n")
        );
    }
    check_generated("docs/reference/cli.md", &text);
}

#[test]
fn finding_reference_lists_every_kind() {
    let mut text = String::from("\n| kind | meaning |\n| --- | --- |\n");
    for kind in Kind::ALL {
        let _ = writeln!(text, "| `{}` | {} |", kind.name(), kind.meaning());
    }
    check_generated("docs/reference/findings.md", &text);
}

#[test]
fn operation_reference_matches_grammar() {
    let mut text = String::from("\n| Operation | Effect |\n| --- | --- |\n");
    for (usage, meaning) in Grammar::default().help() {
        let _ = writeln!(text, "| `{}` | {} |", usage.replace('|', "\\|"), meaning.replace('|', "\\|"));
    }
    check_generated("docs/reference/operations.md", &text);
}

#[test]
fn every_troubleshooting_heading_quotes_a_real_message() {
    let squeeze = |text: &str| text.replace(['\\', '`'], "").split_whitespace().collect::<Vec<_>>().join(" ");
    let source = squeeze(&files("src", "rs").into_iter().map(read).collect::<String>());
    let page = read("docs/operating/troubleshooting.md");
    let parts: Vec<_> = page
        .lines()
        .filter_map(|line| line.strip_prefix("### "))
        .flat_map(|heading| heading.split("..."))
        .map(squeeze)
        .collect();
    let missing: Vec<_> = parts.iter().filter(|part| !source.contains(*part)).collect();
    assert!(!parts.is_empty() && missing.is_empty(), "{missing:?}");
}

#[test]
fn short_help_fits_80x24_and_unknown_commands_get_hints() {
    let shell = Shell::new();
    let short = shell.ok("raft-tui -h");
    assert!(short.lines().count() < 24 && short.lines().all(|line| line.len() <= 80), "{short}");
    assert_eq!(shell.ok("raft-tui help drill run"), shell.ok("raft-tui drill run --help"));
    for (tried, hint) in [("put a 1", "submit SET"), ("endpoint health", "check"), ("cut 'n1>n2'", "ctl cut 'n1>n2'")] {
        shell.expect(&format!("raft-tui {tried}"), 64, &[&format!("try `raft-tui {hint}")]);
    }
}

#[test]
fn long_help_of_a_command_that_connects_starts_with_examples_and_has_every_flag() {
    let shell = Shell::new();
    for (name, command) in subcommands() {
        let flags: Vec<_> =
            command.get_arguments().filter(|arg| !arg.is_hide_set()).filter_map(|arg| arg.get_long()).collect();
        if !flags.contains(&"preset") {
            continue;
        }
        let help = shell.ok(&format!("{name} --help"));
        assert!(flags.iter().all(|flag| help.contains(&format!("--{flag}"))), "{help}");
        let order =
            ["\nExample", "\nConnection:", "\netcd:", "\nNATS:"].map(|heading| help.find(heading).expect(&help));
        assert!(order.is_sorted() && help.lines().count() <= 150, "{help}");
    }
}

#[test]
fn only_short_help_omits_specialist_commands_and_flags() {
    let shell = Shell::new();
    let completions = shell.ok("raft-tui completions bash");
    for (command, word) in [("", "trace"), ("", "--no-mouse"), ("sim", "--shrink"), ("why", "--http-port")] {
        assert!(!shell.ok(&format!("raft-tui {command} -h")).contains(word), "{word}");
        assert!(shell.ok(&format!("raft-tui {command} --help")).contains(word), "{word}");
        assert!(completions.contains(word), "{word}");
    }
}

#[test]
#[ignore = "slow"]
fn output_flag_replaces_json_flags() {
    for (name, command) in subcommands() {
        let flag = |long| command.get_arguments().find(|arg| arg.get_long() == Some(long));
        if let Some(old) = flag("json").or_else(|| flag("jsonl")) {
            assert!(old.is_hide_set() && flag("output").is_some(), "{name}");
        }
    }
    let shell = Shell::new();
    let recording = super::root().join("tests/golden/recording.rtd");
    let event = shell.run(&format!("raft-tui replay '{}' -o jsonl | tail -1", recording.display())).json();
    assert!(event["text"].is_string(), "{event}");
    for command in ["sim --events 100", "load --endpoints lab:1 --duration 50ms", "--memory -n 1 <<< status"] {
        for flag in ["-o json", "-o jsonl", "--json"] {
            let output = shell.run(&format!("raft-tui {command} {flag} | tail -1"));
            assert!(output.json().is_object(), "{command} {flag}");
        }
    }
}

#[test]
fn signal_reference_lists_every_row_of_every_engine() {
    use raft_tui::engine::{ENGINES, native};
    let mut tables: Vec<_> = ENGINES.iter().map(|engine| (engine.name, engine.signals)).collect();
    tables.push(("raft-tui nodes", &native::signals::TABLE));
    let text = raft_tui::diagnosis::signals::manual::markdown(&tables);
    check_generated("docs/reference/signals.md", &text);
}
