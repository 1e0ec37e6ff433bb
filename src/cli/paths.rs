//! Validates the file paths on the command line before a command starts.
//!
//! An output path must be writable, and must differ from all other input and output paths. It may
//! take the place only of an earlier output of the same kind. A test fails if a new path argument is
//! missing from `PATHS`.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{ArgMatches, Command};

use super::errors::UsageError;
use crate::util::{durable, input, output};
use PathRole::{Appended, Directory, Input, Location, Output, OutputFile};

/// Strings that appear near the start of a file if raft-tui has written it.
pub type Signature = &'static [&'static str];

/// How many bytes at the start of an existing file are searched for a `Signature`.
const SIGNATURE_BYTES: u64 = 2_048;

pub(super) const RECORDING: Signature = &["raft-tui recording\n"];
pub(super) const TRACE: Signature = &["{\"ev\":\"", "\"node\":"];
const HISTORY: Signature = &["{\"e\":\""];

/// What a command does with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathRole {
    /// The command reads the file. `-` is standard input.
    Input,
    /// The command replaces the file. `-` is standard output.
    Output(Signature),
    /// The command replaces the file. `-` is not allowed, because standard output is in use.
    OutputFile(Signature),
    /// The command appends to the file. `-` is a standard stream.
    Appended,
    /// The command creates the directory and writes files into it.
    Directory,
    /// The command needs an actual path, which it stores, executes or validates. It does not accept
    /// `-` for a standard stream.
    Location,
}

/// The role of each path argument, by subcommand (`*` for any) and argument ID. The first match
/// wins.
const PATHS: &[(&str, &str, PathRole)] = &[
    ("export", "html", Output(&["<!doctype html>", ": a recording</title>"])),
    ("export", "md", Output(&["\n\n- Recorded from "])),
    ("export", "svg", Output(&["<svg ", "ui-monospace, 'DejaVu Sans Mono'"])),
    ("export", "cast", Output(&["\"version\":2", "\\u001b[?25l\\u001b[2J"])),
    ("export", "script", Output(&["# raft-tui --nodes "])),
    ("export", "file", Input),
    ("replay", "save", Output(RECORDING)),
    ("replay", "file", Input),
    ("replay", "trace", Input),
    ("logs", "files", Input),
    ("logs", "save", OutputFile(RECORDING)),
    ("sim", "trace", Output(TRACE)),
    ("sim", "history", Output(HISTORY)),
    ("load", "history", Output(HISTORY)),
    // A signature identifies an earlier output as safe to move aside. `snapshot save` needs none,
    // because it overwrites a file only with `--force`.
    ("snapshot save", "file", Output(&[])),
    ("snapshot inspect", "file", Input),
    ("snapshot restore", "file", Input),
    ("token", "file", Appended),
    ("certs", "out", Directory),
    ("man", "out", Directory),
    ("drill run", "report", Directory),
    ("drill run", "what", Input),
    ("drill show", "name", Input),
    ("drill check", "files", Input),
    ("config check", "file", Input),
    ("trace check", "paths", Input),
    ("ctl", "script", Input),
    ("node", "config", Input),
    ("node", "ready_file", Location),
    ("scene notes", "file", Location),
    ("recover", "to", Location),
    ("watch", "record", Directory),
    ("*", "record", OutputFile(RECORDING)),
    ("*", "trace", OutputFile(TRACE)),
    ("*", "notes", OutputFile(&["Scene ", "\n\nStep "])),
    ("*", "log_file", Appended),
    ("*", "data_dir", Location),
    ("*", "program", Location),
    ("*", "present", Input),
    ("*", "scenes", Input),
    ("*", "theme", Input),
    ("*", "token_file", Input),
    ("*", "password_file", Input),
    ("*", "creds", Input),
    ("*", "tls_ca", Input),
    ("*", "tls_cert", Input),
    ("*", "tls_key", Input),
];

/// Returns the role of an argument, or `None` if the argument is not a path.
#[must_use]
pub fn role(subcommand: &str, id: &str) -> Option<PathRole> {
    let (.., role) = PATHS.iter().find(|(of, known, _)| *known == id && ["*", subcommand].contains(of))?;
    Some(if subcommand == "context set" { Location } else { *role })
}

#[derive(Clone, Debug)]
struct NamedPath {
    /// The flag, or the name of the positional argument.
    name: String,
    path: PathBuf,
    role: PathRole,
}

/// The paths of one command.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommandPaths(Vec<NamedPath>);

impl CommandPaths {
    /// Collects the file paths that appear in the arguments of a parsed command line.
    pub(super) fn of(mut command: &Command, mut matches: &ArgMatches) -> Self {
        let mut paths = Self::default();
        let mut names = Vec::new();
        while let Some((name, inner)) = matches.subcommand()
            && let Some(subcommand) = command.find_subcommand(name)
        {
            names.push(name);
            command = subcommand;
            matches = inner;
        }
        for arg in command.get_arguments() {
            let Some(role) = role(&names.join(" "), arg.get_id().as_str()) else { continue };
            let name = arg.get_long().map_or_else(|| "the file argument".to_owned(), |long| format!("--{long}"));
            for value in matches.get_raw(arg.get_id().as_str()).into_iter().flatten() {
                paths.add(&name, Path::new(value), role);
            }
        }
        paths
    }

    pub(super) fn add(&mut self, name: &str, path: &Path, role: PathRole) {
        self.0.push(NamedPath { name: name.to_owned(), path: path.to_owned(), role });
    }

    /// Returns whether one of the output files is standard output. If so, other messages must go to
    /// standard error.
    pub(super) fn claims_stdout(&self) -> bool {
        self.0.iter().any(NamedPath::claims_stdout)
    }

    /// Checks that every output is writable and overwrites nothing important. No file is modified.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        for (position, named) in self.0.iter().enumerate() {
            let NamedPath { name, path, role } = named;
            if input::is_stdio(path) && matches!(role, OutputFile(_) | Directory | Location) {
                return Err(UsageError(format!("{name} cannot be `-`: specify a path")).into());
            }
            if let Some(other) = self.0[..position].iter().find(|other| named.collides_with(other)) {
                let message =
                    format!("{name} and {} both refer to {}: choose another file", other.name, path.display());
                return Err(UsageError(message).into());
            }
        }
        for NamedPath { name, path, role } in &self.0 {
            let checked = match role {
                Input | Location => Ok(()),
                Directory => durable::check_directory(path),
                // A log file's directory need not exist yet if creating the data directory will
                // also create it.
                Appended if self.will_create(durable::parent(path)) => Ok(()),
                Appended => check_file(path, &[]).and_then(|()| check_appendable(path)),
                Output(signature) | OutputFile(signature) => check_file(path, signature),
            };
            checked.with_context(|| format!("cannot write {} ({name})", path.display()))?;
        }
        Ok(())
    }

    fn will_create(&self, directory: &Path) -> bool {
        let is_below =
            |named: &NamedPath| named.role == Location && resolved(&named.path).starts_with(resolved(directory));
        !directory.exists() && self.0.iter().any(is_below)
    }
}

impl NamedPath {
    fn claims_stdout(&self) -> bool {
        matches!(self.role, Output(_)) && output::is_stdout(&self.path)
    }

    fn collides_with(&self, other: &Self) -> bool {
        if output::is_stream(&self.path) || output::is_stream(&other.path) {
            return self.claims_stdout() && other.claims_stdout();
        }
        let is_written = |named: &Self| matches!(named.role, Output(_) | OutputFile(_) | Appended);
        let id = |path: &Path| path.metadata().ok().map(|meta| (meta.dev(), meta.ino()));
        match (id(&self.path), id(&other.path)) {
            (None, None) => is_written(self) && is_written(other) && resolved(&self.path) == resolved(&other.path),
            (one, another) => one == another && (is_written(self) || is_written(other)),
        }
    }
}

/// Returns `path` as an absolute path with symbolic links resolved, so that paths can be compared.
/// Unlike with `canonicalize`, the path need not exist.
pub(super) fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(durable::link_target(path)).unwrap_or_else(|_| path.to_owned());
    let from = |base: &Path| Some(base.canonicalize().ok()?.iter().chain(path.strip_prefix(base).ok()?).collect());
    path.ancestors().find_map(from).unwrap_or(path)
}

/// Checks that `path` can be written safely. An existing file must be empty or match `signature`,
/// which shows that it is earlier output of the same kind.
pub(super) fn check_file(path: &Path, signature: Signature) -> io::Result<()> {
    if output::is_stream(path) {
        return Ok(());
    }
    if path.is_dir() || path.as_os_str().as_encoded_bytes().ends_with(b"/") {
        return Err(io::Error::new(io::ErrorKind::IsADirectory, "it is a directory; specify a file"));
    }
    let target = durable::link_target(path);
    let directory = durable::parent(&target);
    if !directory.exists() {
        let message = format!("the directory {} does not exist; create it first", directory.display());
        return Err(io::Error::new(io::ErrorKind::NotFound, message));
    }
    // Creating a file requires a writable directory. So does moving an earlier output aside, and
    // saving a recording, which is written to a temporary file and then renamed.
    let is_moved = !signature.is_empty() && path.metadata().is_ok_and(|meta| meta.len() > 0);
    if !path.exists() || is_moved || signature == RECORDING {
        durable::check_directory(directory)?;
    }
    if !path.try_exists()? {
        return Ok(());
    }
    rustix::fs::access(path, rustix::fs::Access::WRITE_OK)?;
    let start = if signature.is_empty() { Vec::new() } else { start_of(path)? };
    if start.is_empty() || signature.iter().all(|part| String::from_utf8_lossy(&start).contains(part)) {
        return Ok(());
    }
    let message = "the file exists and is not earlier output of the same kind; remove it, or choose another name";
    Err(io::Error::new(io::ErrorKind::AlreadyExists, message))
}

fn start_of(path: &Path) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    File::open(path)?.take(SIGNATURE_BYTES).read_to_end(&mut start)?;
    Ok(start)
}

/// Fails if the file is a key, certificate, recording or backup, which appending would corrupt. Any
/// other file is accepted, because a log may be shared with other programs.
fn check_appendable(path: &Path) -> io::Result<()> {
    let start = if path.is_file() { start_of(path).unwrap_or_default() } else { Vec::new() };
    if [b"-----BEGIN ".as_slice(), RECORDING[0].as_bytes(), &crate::storage::backup::MAGIC]
        .iter()
        .any(|magic| start.starts_with(magic))
    {
        return Err(io::Error::new(
            io::ErrorKind::AlreadyExists,
            "it is a key, certificate, recording or backup; choose another name",
        ));
    }
    Ok(())
}
