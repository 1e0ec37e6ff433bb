//! Runs the user's `kubectl` so that it cannot outlive the console.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::{Child, ChildStdin, Command};

use super::DialError;
use crate::util::text::{clip, safe};
use crate::util::units::exact_duration;

pub(super) const USE_SSH: &str =
    "kubectl hangs if Kubernetes' own etcd is down: use ssh to a node, or `ssh -D` with --proxy";

/// Starts a watchdog, and then becomes `kubectl`. The watchdog kills the process group, including
/// any credential plugin, when standard input closes. The kernel closes it even after SIGKILL.
const SCRIPT: &str = r#"exec 3<&0
{ read -r _ <&3; kill -s KILL 0; } >/dev/null 2>&1 &
command -v kubectl >/dev/null || { echo 'kubectl is not on the PATH' >&2; exit 127; }
exec kubectl "$@" </dev/null 3<&-"#;

/// Starts `kubectl`, which is killed when the returned pipe is dropped.
pub(super) fn spawn(arguments: &[&str]) -> Result<(Child, Option<ChildStdin>), DialError> {
    let mut child = Command::new("/bin/sh")
        .args(["-c", SCRIPT, "sh"])
        .args(arguments)
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| DialError::route(format!("cannot run kubectl with /bin/sh: {error}")))?;
    let pipe = child.stdin.take();
    Ok((child, pipe))
}

/// Reports the last line that a failed subcommand wrote to standard error.
pub(super) fn failed(subcommand: &str, stderr: &str) -> DialError {
    let cause = stderr.trim().lines().next_back().unwrap_or("it gave no reason").trim_start_matches("error: ");
    DialError::route(format!("kubectl {subcommand} failed: {}", clip(&safe(cause), 250)))
}

pub(super) fn timed_out(subcommand: &str, limit: Duration) -> DialError {
    let limit = exact_duration(limit.as_micros() as u64);
    DialError::route(format!("kubectl {subcommand} printed nothing for {limit}; {USE_SSH}"))
}
