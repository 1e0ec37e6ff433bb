//! The first steps of a newcomer: every command of the README runs as it is written, and `docs/node.toml` is complete.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::time::{Duration, Instant};

use raft_tui::cli::config::Config;

use crate::support::folders::root_folder;
use crate::support::terminal::Terminal;

const README: &str = include_str!("../../../README.md");
const NODE_TOML: &str = include_str!("../../../docs/node.toml");

/// How long all commands of a block may take.
const PATIENCE: Duration = Duration::from_mins(4);

/// `cargo run … -- ARGUMENTS` starts the program under test; what else cargo does for a newcomer has been done.
const CARGO: &str = r#"#!/bin/sh
[ "$1" = run ] || exit 0
while [ $# -gt 0 ] && [ "$1" != -- ]; do shift; done
shift
exec raft-tui "$@"
"#;

/// Goes to the folder `$0`, puts `$1` on the path, keeps nodes on an address of their own, and stops at the first failure.
const RUN: &str = r#"cd "$0" && PATH="$1:$PATH" NODE_IP="$2" HOME="$0" exec bash -eo pipefail block.sh"#;

fn shell_blocks() -> Vec<&'static str> {
    README.split("```sh\n").skip(1).map(|rest| rest.split("```").next().expect("a block ends")).collect()
}

/// Runs a block on a terminal, as a person who closes each dashboard once it shows a leader. Gives how many there were.
fn run(number: usize, block: &str, folder: &Path, programs: &Path) -> usize {
    fs::write(folder.join("block.sh"), block).expect("a file");
    // On Linux all of 127.0.0.0/8 is this machine, so that two runs of this test do not meet. macOS has only 127.0.0.1.
    let pid = std::process::id();
    let ip = format!("127.{}.{}.{}", 100 + number, pid >> 8 & 0xFF, pid & 0xFF | 1);
    let ip = if cfg!(target_os = "linux") { ip } else { String::from("127.0.0.1") };
    let text = |path: &Path| path.to_str().expect("a path of letters").to_owned();
    let mut terminal = Terminal::other(120, 40, "bash", &["-c", RUN, &text(folder), &text(programs), &ip]);
    let (started, mut dashboards) = (Instant::now(), 0);
    loop {
        if let Some(status) = terminal.ended() {
            assert!(status.success(), "{status:?}:\n{block}\n{}", terminal.picture());
            // Not all that is written here comes from the program.
            let _ = terminal.take_offence();
            return dashboards;
        }
        assert!(started.elapsed() < PATIENCE, "it does not end:\n{block}\n{}", terminal.picture());
        if terminal.is_taken() && terminal.picture().contains("leads t") {
            terminal.press("q");
            terminal.until_left();
            dashboards += 1;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn every_command_of_the_readme_works_as_it_is_written() {
    let root = root_folder();
    let programs = root.path().join("bin");
    fs::create_dir(&programs).expect("a folder");
    symlink(env!("CARGO_BIN_EXE_raft-tui"), programs.join("raft-tui")).expect("a link");
    fs::write(programs.join("cargo"), CARGO).expect("a file");
    fs::set_permissions(programs.join("cargo"), fs::Permissions::from_mode(0o755)).expect("it is ours");
    let mut dashboards = 0;
    for (number, block) in shell_blocks().into_iter().enumerate() {
        let folder = root.path().join(number.to_string());
        fs::create_dir(&folder).expect("a folder");
        dashboards += run(number, block, &folder, &programs);
    }
    assert_eq!(dashboards, 2, "one of a new cluster, one attached");
}

#[test]
fn the_example_of_a_node_s_settings_has_all_of_them() {
    let parse = |text: String| Config::parse(Path::new("docs/node.toml"), text).expect("it can be read").node;
    let as_it_is = parse(NODE_TOML.to_owned());
    assert!(as_it_is.id.is_some() && as_it_is.peers.is_some(), "{as_it_is:?}");
    // A comment that is a setting has no space after its mark.
    let is_setting = |rest: &str| rest.starts_with(|first: char| first.is_ascii_lowercase());
    let line = |line: &'static str| line.strip_prefix('#').filter(|rest| is_setting(rest)).unwrap_or(line);
    let all = format!("{:?}", parse(NODE_TOML.lines().map(line).collect::<Vec<_>>().join("\n")));
    assert!(!all.contains("None"), "a setting is missing: {all}");
}
