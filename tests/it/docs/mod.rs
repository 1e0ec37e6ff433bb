//! Tests that the manual's commands run, its links resolve, and its reference pages match the
//! program.

#[cfg(target_os = "linux")]
mod commands;
mod links;
mod pictures;
mod references;

use std::path::{Path, PathBuf};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(root().join(&path)).unwrap_or_else(|error| panic!("{}: {error}", path.as_ref().display()))
}

/// Recursively lists the files with `extension` in a directory of the repository.
fn files(directory: impl AsRef<Path>, extension: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(root().join(directory))
        .expect("the directory should be readable")
        .flatten()
        .map(|entry| entry.path());
    let all = entries.flat_map(|path| if path.is_dir() { files(path, extension) } else { vec![path] });
    all.filter(|path| path.extension().is_some_and(|found| found == extension)).collect()
}

/// Returns all subcommands with their full names, in the order of `--help`.
fn subcommands() -> Vec<(String, clap::Command)> {
    let mut program = raft_tui::cli::definition().term_width(100);
    program.build();
    let names: Vec<_> = raft_tui::cli::help::GROUPS.iter().flat_map(|(_, names)| *names).collect();
    assert_eq!(names.len(), program.get_subcommands().count(), "every subcommand belongs to one group");
    let mut all = Vec::new();
    for name in names {
        let command = program.find_subcommand(name).expect(name);
        all.push((format!("raft-tui {name}"), command.clone()));
        all.extend(
            command.get_subcommands().map(|inner| (format!("raft-tui {name} {}", inner.get_name()), inner.clone())),
        );
    }
    all
}
