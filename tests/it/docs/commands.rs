//! Runs the example commands from the manual and from `--help` in a terminal.
//!
//! Example addresses are replaced with those of real test clusters. If a TOML block's first line is
//! a comment with a file name, the block is saved under that name.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use super::{files, read, subcommands};
use crate::support::etcd::{self, Etcd};
use crate::support::nodes::{Nodes, PROGRAM};
use crate::support::require::{Need, require};
use crate::support::servers::Servers;
use crate::support::shell::Shell;
use crate::support::terminal::Terminal;
use crate::support::wait::TIMEOUT;

/// Shell code that precedes each script. It makes `cargo run` start the binary under test.
const PRELUDE: &str = r#"trap 'echo "failed: $BASH_COMMAND"' ERR
trap 'kill $(jobs -p) 2>/dev/null || true' EXIT
cargo() { [ "$1" = run ] && [[ "$*" != *--example* ]] || return 0; while [ "$1" != -- ]; do shift; done; shift; raft-tui "$@"; }
"#;

/// Runs a script, and closes each dashboard once it shows a node.
fn run(shell: &Shell, script: &str) {
    if script.contains("| jq ") && !require(&[Need::Program("jq")]) {
        return;
    }
    let home = shell.path("").display().to_string();
    let mut script = script.to_owned();
    let mut setup = format!("cd '{home}'; export HOME='{home}' TMPDIR='{home}'; PATH=$(dirname '{PROGRAM}'):$PATH\n");
    // Derive the nodes' IP address from the process id, so that concurrent test runs do not
    // collide.
    let _ =
        writeln!(setup, "export NODE_IP=127.100.{}.{}", std::process::id() >> 8 & 0xFF, std::process::id() & 0xFF | 1);
    let nodes = script.contains("10.0.0.1:7101").then(|| Nodes::start(3, &[]));
    if let Some(nodes) = &nodes {
        script = script.replace("10.0.0.1:7101", &nodes.control(1));
        let _ = writeln!(setup, "export RAFT_TUI_TOKEN_FILE='{}' RAFT_TUI_TIMEOUT=30s", nodes.path("tokens").display());
        let _ = writeln!(setup, "raft-tui ctl wait converged --endpoints {}", nodes.endpoints());
    }
    let other_nodes = script.contains("10.0.1.1:7101").then(|| Nodes::start(1, &[]));
    if let Some(nodes) = &other_nodes {
        script = script.replace("10.0.1.1:7101", &nodes.control(1));
    }
    if script.contains("etcd") {
        let Some(program) = etcd::program() else { return };
        let _ = writeln!(setup, "PATH=$(dirname '{}'):$PATH", program.display());
    }
    let etcd = script.contains("10.0.0.1:2379").then(|| Etcd::start(&[])).flatten();
    if let Some(etcd) = &etcd {
        script = script.replace("10.0.0.1:2379", etcd.endpoint(etcd.leader().0).trim_start_matches("etcd://"));
    }
    let nats = script.contains("nats://").then(Servers::nats);
    if let Some(nats) = &nats {
        let Some(nats) = nats else { return };
        script = script.replace("nats://10.0.0.1,10.0.0.2,10.0.0.3", &nats.endpoints());
    }
    assert!(
        !script.lines().any(|line| line.contains("raft-tui ") && line.replace("10.0.0.4:2380", "").contains("10.0.")),
        "an example address has no cluster:\n{script}"
    );
    shell.write("page.sh", format!("{PRELUDE}{setup}{script}"));
    let mut terminal = Terminal::start_program(120, 40, "bash", &["-eo", "pipefail", &format!("{home}page.sh")]);
    let started = Instant::now();
    let status = loop {
        if let Some(status) = terminal.try_wait() {
            break status;
        }
        assert!(started.elapsed() < 4 * TIMEOUT, "the script does not end:\n{}", terminal.screen());
        if terminal.is_alternate_screen()
            && terminal.screen().lines().filter(|line| !line.trim().is_empty()).count() > 5
        {
            // Press Esc to close any tour or dialog, then `q` to quit. Esc is sent in the kitty
            // keyboard encoding, because a bare escape byte would merge with the `q`.
            terminal.press("\x1b[27uq");
        }
        std::thread::sleep(Duration::from_millis(100));
    };
    // Ignore forbidden terminal output, which may come from other programs in the script.
    let _ = terminal.take_violation();
    assert!(status.success(), "{}", terminal.screen());
}

fn run_page(page: &str) {
    let shell = Shell::new();
    let text = read(page);
    let mut script = String::new();
    for (language, block) in text.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n')) {
        let file = block.lines().next().and_then(|line| line.strip_prefix("# ")).filter(|name| !name.contains(' '));
        match (language, file) {
            ("sh", _) => script += block,
            ("toml", Some(file)) => {
                _ = writeln!(script, "mkdir -p $(dirname {file}); cat > {file} <<'END'\n{block}END");
            }
            _ => {}
        }
    }
    assert!(!script.is_empty(), "{page} has no commands");
    run(&shell, &script);
}

macro_rules! pages {
    ($($(#[$attribute:meta])* $name:ident: $page:literal,)*) => {
        const PAGES: &[&str] = &[$($page),*];
        $(#[test] $(#[$attribute])* fn $name() { run_page($page); })*
    };
}

pages! {
    #[ignore = "needs etcd"]
    readme_commands_run: "README.md",
    #[ignore = "real time"]
    tutorial_commands_run: "docs/tutorial.md",
    #[ignore = "needs nats-server and jq"]
    nats_guide_commands_run: "docs/guide/nats.md",
    #[ignore = "needs etcd"]
    drills_guide_commands_run: "docs/guide/drills.md",
    #[ignore = "needs etcd"]
    etcd_guide_commands_run: "docs/guide/etcd.md",
    dashboard_guide_commands_run: "docs/guide/dashboard.md",
    #[ignore = "slow"]
    teaching_guide_commands_run: "docs/guide/teaching.md",
    #[ignore = "needs jq"]
    scripting_commands_run: "docs/reference/scripting.md",
    #[ignore = "slow"]
    simulator_commands_run: "docs/reference/simulator.md",
}

/// Only these examples have the same output in every run. A line with `…` stands for omitted lines.
#[test]
#[ignore = "slow"]
fn sample_output_is_what_the_program_prints() {
    for (page, start) in [("docs/guide/teaching.md", ""), ("docs/guide/drills.md", ""), ("README.md", "raft-tui drill")]
    {
        let text = read(page);
        let mut blocks = text.split("```").filter_map(|block| block.strip_prefix("console\n$ "));
        let block = blocks.find(|block| block.starts_with(start)).unwrap();
        let (command, sample) = block.split_once('\n').unwrap();
        let printed = Shell::new().ok(&format!("LC_ALL=C.UTF-8 {command}"));
        for part in sample.split("…\n") {
            assert!(printed.contains(part.trim_end()), "{page} shows\n{part}\nbut the output is\n{printed}");
        }
    }
}

#[test]
fn every_guide_with_shell_commands_is_tested() {
    for guide in files("docs/guide", "md").into_iter().filter(|guide| read(guide).contains("```sh")) {
        assert!(PAGES.iter().any(|page| guide.ends_with(page)), "{}", guide.display());
    }
}

#[test]
#[ignore = "needs etcd, nats-server and jq, long"]
fn every_subcommand_has_an_example_that_runs() {
    let shell = Shell::new();
    shell.write("node.toml", read("docs/node.toml"));
    shell.write("notes.txt", "a note");
    for (member, name) in (1..).zip(["cp-1.log", "cp-2.log", "cp-3.log.gz"]) {
        let log = format!("{}/tests/fixtures/logs/etcd-3.5.30/n{member}.log.gz", env!("CARGO_MANIFEST_DIR"));
        std::fs::copy(log, shell.path(name)).expect("the log should be copied");
    }
    let mut script = String::from(
        "raft-tui context set prod --endpoints 10.0.0.1:7101; mkdir traces; raft-tui sim --events 100 --trace traces/run
         raft-tui replay --trace traces --save demo.rtd
         raft-tui --processes -n 1 -d demo --plain <<< status; cp -r demo/node-1 journal\n",
    );
    for (name, command) in subcommands() {
        let help = command.get_after_help().map_or_default(ToString::to_string);
        assert!(help.lines().all(|line| line.len() <= 80), "{help}");
        let help = help.replace("|\n", "|");
        let example = help.lines().find(|line| line.starts_with("  ") && line.contains(&name));
        let example = example.unwrap_or_else(|| panic!("{name} has no example")).trim();
        // An example may end with an explanation, separated by two spaces. Keep only the command.
        let example = if example.contains('|') { example } else { example.split("  ").next().unwrap_or_default() };
        let suffix = match command.get_name() {
            _ if command.has_subcommands() => continue,
            "watch" | "notes" => " | head -1",
            "recover" => " <<< n1",
            // Accept exit code 1, because `check` may warn on a busy machine.
            "check" if name == "raft-tui check" => " || [ $? = 1 ]",
            _ => "",
        };
        let _ = writeln!(
            script,
            "{}{suffix}",
            example
                .replace("/var/lib/", "")
                .replace("/etc/bash_completion.d/", "completion-")
                .replace("30s", "300ms")
                .replace("--data-dir n1", "--data-dir journal")
        );
    }
    run(&shell, &script);
}
