//! Replaces the process of `raft-tui node` with a new run, for a crash that a console can undo.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;
use std::{env, fs, io};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::settings::Settings;
use super::{NodeArguments, ShutdownRequest};
use crate::server::NodeConfig;
use crate::server::host::{Handover, NodeProcess};

/// The environment variable that carries a [`PreviousRun`].
const VARIABLE: &str = "RAFT_TUI_PREVIOUS_RUN";

/// Linux limits a variable to 128 KiB.
const VARIABLE_BYTES_MAX: usize = 100_000;

/// The addresses on which a node listens. A node that was given port 0 must return on the same ports.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Addresses {
    pub(super) peers: SocketAddr,
    pub(super) control: SocketAddr,
    pub(super) metrics: Option<SocketAddr>,
}

/// What this process was before a fault crashed it.
#[derive(Serialize, Deserialize)]
pub(super) struct PreviousRun {
    process_id: u32,
    /// The number of the run, counted from 1.
    pub(super) number: u32,
    addresses: Addresses,
    pub(super) handover: Handover,
}

impl PreviousRun {
    pub(super) fn from_environment() -> Option<Self> {
        let run: Self = serde_json::from_str(&env::var(VARIABLE).ok()?).ok()?;
        (run.process_id == std::process::id()).then_some(run)
    }

    /// Keeps the node on its ports, and keeps the new run from overwriting the trace.
    pub(super) fn adjust(&self, settings: &mut Settings) {
        let node = &mut settings.node;
        node.listen = self.addresses.peers.to_string();
        node.control = self.addresses.control.to_string();
        node.metrics = self.addresses.metrics.map(|address| address.to_string());
        if let Some(trace) = &mut settings.trace {
            trace.as_mut_os_string().push(format!(".run{}", self.number + 1));
        }
    }
}

/// Identifies one version of the program's file.
#[derive(PartialEq, Eq)]
pub(super) struct Program {
    path: PathBuf,
    inode: u64,
    mode: u32,
    modified: SystemTime,
}

impl Program {
    pub(super) fn current() -> io::Result<Self> {
        Self::at(env::current_exe()?)
    }

    fn at(path: PathBuf) -> io::Result<Self> {
        let file = fs::metadata(&path)?;
        Ok(Self { path, inode: file.ino(), mode: file.mode(), modified: file.modified()? })
    }
}

/// The present run of this process.
pub(super) struct ThisRun {
    pub(super) number: u32,
    /// The program as it was when the run began.
    pub(super) program: io::Result<Program>,
    pub(super) arguments: NodeArguments,
    /// The settings as they were when the run began.
    pub(super) config: NodeConfig,
    pub(super) addresses: Addresses,
    pub(super) shutdown: watch::Receiver<ShutdownRequest>,
}

impl ThisRun {
    /// Returns the command that has started this run, if it would start the same program again.
    fn command(&self) -> Result<Command, String> {
        if *self.shutdown.borrow() != ShutdownRequest::None {
            return Err("it is shutting down".to_owned());
        }
        let program = self.program.as_ref().map_err(|error| format!("it cannot find its own program: {error}"))?;
        if !Program::at(program.path.clone()).is_ok_and(|now| now == *program) {
            return Err(format!("its program {} has been replaced or removed", program.path.display()));
        }
        let words: Vec<OsString> = env::args_os().collect();
        let Some((name, arguments)) = words.split_first().filter(|(_, rest)| rest.contains(&"node".into())) else {
            return Err("it was not started as `raft-tui node`".to_owned());
        };
        let mut command = Command::new(&program.path);
        command.arg0(name).args(arguments);
        Ok(command)
    }
}

impl NodeProcess for ThisRun {
    fn next_config(&self) -> Result<NodeConfig, String> {
        self.command()?;
        let file = self.arguments.config.as_deref();
        file.map(check_reopens).transpose()?;
        let settings = self.arguments.settings().map_err(|error| format!("its settings no longer load: {error}"))?;
        let node = &settings.node;
        let tls_files = node.tls.iter().flat_map(|tls| [&tls.ca, &tls.cert, &tls.key]);
        for path in tls_files.chain(&node.token_file).chain(&settings.trace) {
            check_reopens(path)?;
        }
        settings.check_paths(file).map_err(|error| format!("its settings no longer load: {error}"))?;
        if let Some(key) = changed_setting(&self.config, node) {
            return Err(format!("its setting `{key}` has changed since it started"));
        }
        Ok(settings.node)
    }

    fn replace(&self, handover: Handover) -> io::Error {
        let mut run =
            PreviousRun { process_id: std::process::id(), number: self.number, addresses: self.addresses, handover };
        if serde_json::to_string(&run).is_ok_and(|text| text.len() > VARIABLE_BYTES_MAX) {
            // Consoles send their faults again to a node that has restarted.
            run.handover.leases.keep_only_crashes();
        }
        match (self.command(), serde_json::to_string(&run)) {
            (Ok(mut command), Ok(text)) => command.env(VARIABLE, text).exec(),
            (Err(reason), _) => io::Error::other(reason),
            (_, Err(error)) => error.into(),
        }
    }

    fn belongs_to_console(&self) -> bool {
        self.arguments.die_with_parent
    }
}

/// Fails unless `path` names a regular file. A pipe or a descriptor gives its content only once.
fn check_reopens(path: &Path) -> Result<(), String> {
    let file = fs::metadata(path).map_err(|error| format!("it cannot open {} again: {error}", path.display()))?;
    let is_descriptor = ["/dev/fd", "/dev/stdin", "/dev/stdout", "/proc"].iter().any(|start| path.starts_with(start));
    if is_descriptor || !file.is_file() {
        return Err(format!("{} is a pipe or a device, which it cannot open again", path.display()));
    }
    Ok(())
}

/// Returns a setting whose new value would make this another node, or put it out of the console's reach.
fn changed_setting(old: &NodeConfig, new: &NodeConfig) -> Option<&'static str> {
    let changes = [
        ("id", old.id != new.id),
        ("data-dir", old.data_dir != new.data_dir),
        ("listen", old.listen != new.listen),
        ("control", old.control != new.control),
        ("metrics", old.metrics != new.metrics),
        ("enable-chaos", old.enable_chaos != new.enable_chaos),
        ("token-file", old.token_file != new.token_file),
        ("tls-ca", old.tls.as_ref().map(|tls| &tls.ca) != new.tls.as_ref().map(|tls| &tls.ca)),
    ];
    changes.into_iter().find(|(_, has_changed)| *has_changed).map(|(key, _)| key)
}
