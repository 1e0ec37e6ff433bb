//! Runs a hook, and journals its fault so that it can be undone after the console crashes.
//!
//! A hook runs in its own process group and survives the console. It undoes its fault when its
//! standard input closes.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::{HookCall, print};
use crate::util::durable::{self, NewFile};
use crate::util::input;
use crate::util::text::{clip, sanitize};

/// The time limit for a hook to inject its fault. Undoing the fault has the same limit.
const HOOK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for a hook to exit. After this time, its `undo` command runs anyway.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum output of a hook before it prints `ready`, which signals that its fault is active.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

/// A hook's fault that is recorded in the journal until it is undone.
#[derive(Debug)]
pub(crate) struct HookLease {
    pub call: HookCall,
    journal: PathBuf,
    /// A file lock that tells other consoles that the fault still has an owner.
    _lock: File,
    child: Option<Child>,
}

impl HookLease {
    /// Returns the fault that an earlier console failed to undo, if any.
    pub(crate) fn from_journal(journal: &Path) -> Result<Option<Self>, String> {
        let unreadable = |error: &dyn std::error::Error| format!("cannot read {}: {error}", journal.display());
        let file = match File::open(journal) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(|error| unreadable(&error))?,
        };
        durable::lock(&file).map_err(|_| "another drill has an active fault on this cluster: wait for it to finish")?;
        let text = input::read_rest(&file, input::SETTINGS, Vec::new())
            .and_then(input::into_text)
            .map_err(|error| unreadable(&error))?;
        let call = toml::from_str(&text).map_err(|error| unreadable(&error))?;
        Ok(Some(Self { call, journal: journal.to_owned(), _lock: file, child: None }))
    }

    /// Writes a fault to the journal without injecting it.
    pub(in crate::drill) fn record(call: &HookCall, journal: &Path) -> Result<Self, String> {
        let write = || {
            durable::create_dir_all(durable::parent(journal))?;
            let mut file = NewFile::new(journal, durable::PRIVATE)?;
            file.write_all(toml::to_string(call).map_err(io::Error::other)?.as_bytes())?;
            file.publish(false)?;
            File::create(journal.with_extension("log"))
        };
        write().map_err(|error| format!("cannot write {}: {error}", journal.display()))?;
        Self::from_journal(journal)?.ok_or_else(|| format!("{} was removed", journal.display()))
    }

    /// Spawns a command. Its stderr goes to a file, because a pipe would break if the console died.
    fn spawn(&self, arguments: &[String], stdio: fn() -> Stdio) -> Result<Child, String> {
        let (program, rest) = arguments.split_first().ok_or("the command is empty")?;
        let log = File::options().create(true).append(true).open(self.journal.with_extension("log"));
        let log = log.map_or_else(|_| Stdio::null(), Stdio::from);
        let spawned =
            Command::new(program).args(rest).process_group(0).stdin(stdio()).stdout(stdio()).stderr(log).spawn();
        spawned.map_err(|error| format!("cannot start `{}`: {error}", print(arguments)))
    }

    fn failure(&self, arguments: &[String], problem: &str) -> String {
        let log = fs::read(self.journal.with_extension("log")).unwrap_or_default();
        let last = log.rsplit(|byte| *byte == b'\n').find(|line| !line.is_empty());
        let last = last.map(|line| format!(": {}", clip(&sanitize(line), 200))).unwrap_or_default();
        format!("`{}` {problem}{last}", print(arguments))
    }

    /// Starts the hook and waits until it prints `ready`.
    pub(in crate::drill) async fn start(&mut self) -> Result<(), String> {
        let child = self.spawn(&self.call.run, Stdio::piped)?;
        let output = self.child.insert(child).stdout.as_mut().expect("the output is piped");
        let mut lines = BufReader::new(output.take(OUTPUT_BYTES_MAX)).split(b'\n');
        let ready = async {
            while lines.next_segment().await.ok()??.trim_ascii() != b"ready" {}
            Some(())
        };
        let problem = match timeout(HOOK_TIMEOUT, ready).await {
            Ok(Some(())) => return Ok(()),
            Ok(None) => "exited without printing `ready`".to_owned(),
            Err(_) => format!("did not print `ready` within {} s", HOOK_TIMEOUT.as_secs()),
        };
        Err(self.failure(&self.call.run, &problem))
    }

    /// Stops the hook and runs its `undo` command. The fault is removed from the journal only if
    /// that command succeeds.
    pub(crate) async fn undo(mut self) -> Result<(), String> {
        // `wait` closes the hook's standard input, which tells the hook to undo its fault.
        if let Some(mut hook) = self.child.take()
            && timeout(RELEASE_TIMEOUT, hook.wait()).await.is_err()
        {
            // The hook hangs, so undo the fault now. The hook may still act until it exits, so
            // `undo` runs again below and only that result counts.
            let _ = self.run_undo().await;
            wait_or_kill(hook).await;
        }
        self.run_undo().await?;
        fs::remove_file(&self.journal).map_err(|error| format!("cannot remove {}: {error}", self.journal.display()))
    }

    async fn run_undo(&self) -> Result<(), String> {
        if wait_or_kill(self.spawn(&self.call.undo, Stdio::null)?).await {
            Ok(())
        } else {
            Err(self.failure(&self.call.undo, "failed"))
        }
    }
}

/// Waits for a command and returns whether it succeeded. Kills its process group on timeout.
async fn wait_or_kill(mut child: Child) -> bool {
    let status = timeout(HOOK_TIMEOUT, child.wait()).await;
    if let Some(group) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        // The kill fails harmlessly if the process has just exited.
        let _ = kill_process_group(group, Signal::KILL);
    }
    matches!(status, Ok(Ok(status)) if status.success())
}
