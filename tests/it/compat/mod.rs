//! The two compatibility promises of `docs/operating/upgrading.md`, checked against what earlier releases wrote and printed.

mod command_line;
mod data_directories;
mod files;
mod frozen;
mod json_fields;
#[rustfmt::skip]
#[path = "../../frozen/api_8ee281b.rs"]
mod library_api_0_1;
#[rustfmt::skip]
#[path = "../../frozen/api_ea9f5ac8.rs"]
mod library_api_0_2;
mod rolling_upgrade;

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

/// The releases whose fixtures include every kind of file. 3286fd2 stored fewer kinds.
const RELEASES: [&str; 2] = ["8ee281b", "ea9f5ac8"];

/// A file in `tests/fixtures`.
fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name)
}

/// Runs a program in `directory` with this standard input, and without the settings of the user who runs the tests.
fn run(program: &Path, directory: &Path, arguments: &[&str], input: &str) -> Output {
    std::fs::write(directory.join("input"), input).expect("the input is written");
    let input = std::fs::File::open(directory.join("input")).expect("the input exists");
    let mut command = Command::new(program);
    command.args(arguments).current_dir(directory).env("XDG_CONFIG_HOME", directory).stdin(Stdio::from(input));
    command.output().expect("the program starts")
}
