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

use super::HookCall;
use crate::util::durable::{self, NewFile};
use crate::util::text::{clip, sanitize, sanitize_str};
use crate::util::{input, redact};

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
            .and_then(|bytes| input::decode(&bytes)?.into_valid())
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

    /// Starts the hook and waits until it prints `ready`.
    pub(in crate::drill) async fn start(&mut self) -> Result<(), String> {
        let child = spawn(&self.journal, &self.call.run, Stdio::piped)
            .map_err(|problem| format!("the hook's `run` {problem}"))?;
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
        Err(failure(&self.journal, 0, "run", &problem))
    }

    /// Closes the hook's standard input, which tells it to undo its fault. Returns whether the hook
    /// has exited in time.
    pub(in crate::drill) async fn release(&mut self) -> bool {
        match &mut self.child {
            Some(hook) => timeout(RELEASE_TIMEOUT, hook.wait()).await.is_ok(),
            None => true,
        }
    }

    /// Waits for a hook that hangs, and kills it if it does not exit.
    pub(in crate::drill) async fn end_hook(&mut self) {
        if let Some(hook) = self.child.take() {
            let _ = wait_or_kill(hook).await;
        }
    }

    /// Runs the `undo` command, and removes the fault from the journal if it succeeds.
    pub(crate) async fn undo(&self) -> Result<(), String> {
        self.run_undo().await?;
        fs::remove_file(&self.journal).map_err(|error| format!("cannot remove {}: {error}", self.journal.display()))
    }

    pub(in crate::drill) async fn run_undo(&self) -> Result<(), String> {
        try_undo(&self.call, &self.journal).await
    }
}

/// Runs an `undo` command, and leaves the journal as it is.
pub(in crate::drill) async fn try_undo(call: &HookCall, journal: &Path) -> Result<(), String> {
    // Without the directory, only the command's error message is lost.
    let _ = durable::create_dir_all(durable::parent(journal));
    let logged = fs::metadata(journal.with_extension("log")).map_or(0, |log| log.len() as usize);
    let result = match spawn(journal, &call.undo, Stdio::null) {
        Ok(child) => wait_or_kill(child).await,
        Err(problem) => Err(problem),
    };
    result.map_err(|problem| failure(journal, logged, "undo", &problem))
}

/// Spawns a command. Its stderr goes to a file, because a pipe would break if the console died.
fn spawn(journal: &Path, arguments: &[String], stdio: fn() -> Stdio) -> Result<Child, String> {
    let (program, rest) = arguments.split_first().ok_or("is empty")?;
    let log = File::options().create(true).append(true).open(journal.with_extension("log"));
    let log = log.map_or_else(|_| Stdio::null(), Stdio::from);
    let spawned = Command::new(program).args(rest).process_group(0).stdin(stdio()).stdout(stdio()).stderr(log).spawn();
    spawned.map_err(|error| format!("cannot start `{}`: {error}", sanitize_str(program)))
}

/// Describes the failure of the command `key`, with the last line that was logged after the first
/// `logged` bytes. The text reaches the report, so it does not quote the command.
fn failure(journal: &Path, logged: usize, key: &str, problem: &str) -> String {
    let log = fs::read(journal.with_extension("log")).unwrap_or_default();
    let last = log.get(logged..).unwrap_or_default().rsplit(|byte| *byte == b'\n').find(|line| !line.is_empty());
    let last =
        last.map_or_default(|line| format!(": {}", clip(&redact::secrets_and_urls(&sanitize(line.trim_ascii())), 200)));
    format!("the hook's `{key}` {problem}{last}")
}

/// Waits for a command to succeed. Kills its process group on timeout.
async fn wait_or_kill(mut child: Child) -> Result<(), String> {
    let status = timeout(HOOK_TIMEOUT, child.wait()).await;
    if let Some(group) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        // The kill fails harmlessly if the process has just exited.
        let _ = kill_process_group(group, Signal::KILL);
    }
    match status {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(_) => Err("failed".to_owned()),
        Err(_) => Err(format!("did not end within {} s", HOOK_TIMEOUT.as_secs())),
    }
}
