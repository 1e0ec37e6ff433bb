//! Checks the promises in `docs/reference/compatibility.md`: the files of earlier releases open, and a
//! change to what scripts rely on shows in `tests/golden/interfaces`.

mod command_line;
mod data_directories;
mod files;
mod json_fields;
mod nightly;
mod succession;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use crate::support::command::clean_command;
use crate::support::golden::assert_golden;
use crate::support::nodes::PROGRAM;
use crate::support::sweep::sample;

/// The commit hashes of releases 0.1.1 to 0.8.0, which name their fixtures. Release 0.1.0
/// is omitted, because it did not write every kind of file.
const RELEASES: [&str; 8] =
    ["8ee281b", "ea9f5ac8", "89f5bcb1", "72dbb8d3", "49663cdf", "7e6cfe02", "83a91678", "54f00ac6"];

/// Returns all of [`RELEASES`] in a whole sweep, and otherwise the oldest and the newest.
fn sampled_releases() -> impl Iterator<Item = &'static str> {
    sample(RELEASES.len() - 1, RELEASES)
}

/// Returns the path of a file in `tests/fixtures`.
fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name)
}

fn assert_interface(name: &str, lines: &BTreeSet<String>) {
    let text: String = lines.iter().flat_map(|line| [line, "\n"]).collect();
    assert_golden(&format!("interfaces/{name}"), &text);
}

/// Runs the program in `directory`, with `input` as its standard input. The developer's own
/// configuration files are not read.
fn run(directory: &Path, arguments: &[&str], input: &str) -> Output {
    std::fs::write(directory.join("input"), input).expect("the file should be writable");
    let input = std::fs::File::open(directory.join("input")).expect("the file should open");
    let mut command = clean_command(PROGRAM);
    command.args(arguments).current_dir(directory).env("XDG_CONFIG_HOME", directory).stdin(Stdio::from(input));
    command.output().expect("the command should run")
}
