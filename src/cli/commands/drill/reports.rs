//! Writes the report files of a drill.
//!
//! Reports get their permissions from the user's umask, so that a CI agent can read them.
//! Recordings contain client values, so only their owner can read them.

use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::Context as _;
use rustix::fs::{Mode, RawMode, chmod};

use crate::cli::USER_UMASK;
use crate::cli::paths::{self, Signature};
use crate::drill::SuiteReport;
use crate::drill::report::{html, junit, markdown};
use crate::recording::Recording;
use crate::util::{durable, output};

/// The files of a report, each with text by which it is recognized.
const FILES: [(&str, Signature); 4] = [
    ("drill.html", &["<!doctype html>\n<html lang=\"en\">\n<head>\n"]),
    ("drill.md", &["# Drills: "]),
    ("drill.json", &["\"verdict\""]),
    ("junit.xml", &["classname=\"drill"]),
];

fn follow_umask(path: &Path, mode: RawMode) -> io::Result<()> {
    USER_UMASK.get().map_or(Ok(()), |umask| Ok(chmod(path, Mode::from_raw_mode(mode) - *umask)?))
}

pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().take_while(|it| !it.as_os_str().is_empty() && !it.exists()).collect();
    fs::create_dir_all(path)?;
    missing.into_iter().try_for_each(|directory| follow_umask(directory, 0o777))
}

/// Saves the report of a drill that was run from the dashboard, and returns its directory.
pub(crate) fn save_report(suite: &SuiteReport) -> Result<PathBuf, String> {
    let at = suite.drills.first().and_then(|drill| drill.at.clone()).unwrap_or_default();
    let digits: String = at.chars().filter(char::is_ascii_digit).take(14).collect();
    let dir = durable::temp_dir().join(format!("raft-tui-drill-{}-{digits}", super::suite::file_stem(&suite.name)));
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir);
    let written = made.context("creating the directory").and_then(|()| write_files(&dir, suite));
    written.map(|()| dir).map_err(|error| format!("the report could not be written: {error:#}"))
}

/// Fails if writing the reports to `directory` would overwrite a file that raft-tui did not create.
pub(super) fn check_files(directory: &Path) -> anyhow::Result<()> {
    FILES.into_iter().try_for_each(|(name, signature)| check(&directory.join(name), signature))
}

fn check(path: &Path, signature: Signature) -> anyhow::Result<()> {
    paths::check_file(path, signature).with_context(|| format!("cannot write {}", path.display()))
}

pub(super) fn save_recording(recording: &Recording, path: &Path) -> anyhow::Result<()> {
    check(path, paths::RECORDING)?;
    Ok(recording.save(path)?)
}

/// Writes all report files. Each is replaced atomically, so a crash leaves the previous version.
pub(super) fn write_files(dir: &Path, suite: &SuiteReport) -> anyhow::Result<()> {
    let json = serde_json::to_string_pretty(suite)? + "\n";
    for (name, text) in [
        ("drill.html", html::page(suite)),
        ("drill.md", markdown::page(suite)),
        ("drill.json", json),
        ("junit.xml", junit::document(suite)),
    ] {
        let path = dir.join(name);
        let write = || {
            let new = dir.join(format!(".{name}.new"));
            fs::write(&new, text)?;
            follow_umask(&new, 0o666)?;
            output::make_way(&path)?;
            fs::rename(&new, &path)
        };
        write().with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(())
}
