//! Finds the user's own drills: the files in the working directory and in its `drills` directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::panels::drills::{ListedDrill, OwnDrills};
use crate::drill::Drill;
use crate::util::input;

/// Reads a drill file, or says what is wrong with it.
pub(crate) type ReadDrill = fn(&Path) -> Result<Drill, String>;

pub(super) fn read(read_drill: ReadDrill, name: &str) -> Result<ListedDrill, String> {
    // No shell has expanded the name.
    let path = match name.strip_prefix("~/").zip(std::env::home_dir()) {
        Some((rest, home)) => home.join(rest),
        None => PathBuf::from(name),
    };
    // Reading a pipe or the terminal would block the dashboard.
    if !path.is_file() || input::is_stdio(&path) {
        return Err(format!("`{name}` is neither a built-in drill nor a file"));
    }
    Ok(ListedDrill { name: path.display().to_string(), drill: Arc::new(read_drill(&path)?) })
}

pub(super) fn find(read_drill: ReadDrill) -> OwnDrills {
    let mut names = Vec::new();
    for (directory, prefix) in [(".", ""), ("drills", "drills/")] {
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        let files =
            entries.filter(|entry| entry.path().extension().is_some_and(|it| it == "toml") && entry.path().is_file());
        names.extend(files.map(|entry| format!("{prefix}{}", entry.file_name().display())));
    }
    names.sort();

    let mut own = OwnDrills::default();
    for name in names.iter().filter(|name| is_meant_as_drill(name)) {
        match read(read_drill, name) {
            Ok(listed) => own.drills.push(listed),
            Err(error) => own.errors.push(error),
        }
    }
    own
}

/// Most TOML files are something else, but a drill with a mistake must not just be missing.
fn is_meant_as_drill(name: &str) -> bool {
    let Ok(text) = input::read(Path::new(name), input::SETTINGS) else {
        // The reason shows when the file is read as a drill.
        return true;
    };
    ["[drill]", "hypothesis", "fault ="].iter().any(|sign| text.lossy.contains(sign))
}
