//! Runs a hook as a lease, and keeps the journal from which its fault can be undone after a crash of the console.
//!
//! A hook has a process group of its own and is not killed with the console: the end of its input makes it undo the fault.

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

/// How long a hook may take to make its fault, and to undo it.
const HOOK_WITHIN: Duration = Duration::from_secs(30);
/// How long a hook gets to undo its fault by itself before `undo` runs too.
const RELEASE_WITHIN: Duration = Duration::from_secs(3);
/// How much a hook may print before `ready`.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

/// A fault that the journal records.
#[derive(Debug)]
pub struct HookLease {
    pub call: HookCall,
    journal: PathBuf,
    /// Shows other consoles that this one is still responsible.
    _lock: File,
    child: Option<Child>,
}

impl HookLease {
    /// The fault that an earlier console has not undone, if any.
    pub fn left_over(journal: &Path) -> Result<Option<Self>, String> {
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

    /// Writes a fault to the journal, without making it yet.
    pub(in crate::drill) fn record(call: &HookCall, journal: &Path) -> Result<Self, String> {
        let write = || {
            durable::create_dir_all(durable::parent(journal))?;
            let mut file = NewFile::new(journal, durable::PRIVATE)?;
            file.write_all(toml::to_string(call).map_err(io::Error::other)?.as_bytes())?;
            file.publish(false)?;
            File::create(journal.with_extension("log"))
        };
        write().map_err(|error| format!("cannot write {}: {error}", journal.display()))?;
        Self::left_over(journal)?.ok_or_else(|| format!("{} was removed", journal.display()))
    }

    /// Errors go to a file, which unlike a pipe stays writable when the console is gone.
    fn spawn(&self, arguments: &[String], stdio: fn() -> Stdio) -> Result<Child, String> {
        let (program, rest) = arguments.split_first().ok_or("the command is empty")?;
        let log = File::options().create(true).append(true).open(self.journal.with_extension("log"));
        let log = log.map_or_else(|_| Stdio::null(), Stdio::from);
        let spawned =
            Command::new(program).args(rest).process_group(0).stdin(stdio()).stdout(stdio()).stderr(log).spawn();
        spawned.map_err(|error| format!("cannot start `{}`: {error}", print(arguments)))
    }

    fn failure(&self, arguments: &[String], what: &str) -> String {
        let log = fs::read(self.journal.with_extension("log")).unwrap_or_default();
        let last = log.rsplit(|byte| *byte == b'\n').find(|line| !line.is_empty());
        let last = last.map(|line| format!(": {}", clip(&sanitize(line), 200))).unwrap_or_default();
        format!("`{}` {what}{last}", print(arguments))
    }

    /// Starts the hook, and waits until it reports its fault.
    pub(in crate::drill) async fn start(&mut self) -> Result<(), String> {
        let child = self.spawn(&self.call.run, Stdio::piped)?;
        let output = self.child.insert(child).stdout.as_mut().expect("the output is piped");
        let mut lines = BufReader::new(output.take(OUTPUT_BYTES_MAX)).split(b'\n');
        let ready = async {
            while lines.next_segment().await.ok()??.trim_ascii() != b"ready" {}
            Some(())
        };
        let what = match timeout(HOOK_WITHIN, ready).await {
            Ok(Some(())) => return Ok(()),
            Ok(None) => "exited without printing `ready`".to_owned(),
            Err(_) => format!("did not print `ready` within {} s", HOOK_WITHIN.as_secs()),
        };
        Err(self.failure(&self.call.run, &what))
    }

    /// Ends the lease and runs `undo`. The journal keeps the fault unless that succeeds.
    pub async fn undo(mut self) -> Result<(), String> {
        // `wait` closes the hook's input.
        if let Some(mut hook) = self.child.take()
            && timeout(RELEASE_WITHIN, hook.wait()).await.is_err()
        {
            // The fault must not wait for a hook that hangs. The second `undo` below decides, since the hook may still act.
            let _ = self.run_undo().await;
            finish(hook).await;
        }
        self.run_undo().await?;
        fs::remove_file(&self.journal).map_err(|error| format!("cannot remove {}: {error}", self.journal.display()))
    }

    async fn run_undo(&self) -> Result<(), String> {
        if finish(self.spawn(&self.call.undo, Stdio::null)?).await {
            Ok(())
        } else {
            Err(self.failure(&self.call.undo, "failed"))
        }
    }
}

/// Whether a command succeeds in time. If it takes longer, it is killed with all that it started.
async fn finish(mut child: Child) -> bool {
    let status = timeout(HOOK_WITHIN, child.wait()).await;
    if let Some(group) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        // It may have ended just now.
        let _ = kill_process_group(group, Signal::KILL);
    }
    matches!(status, Ok(Ok(status)) if status.success())
}
