//! Runs the user's `kubectl` so that it cannot outlive the console.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::timeout;

use super::DialError;
use crate::util::text::{clip, safe};
use crate::util::units::{exact_duration, exact_size};

pub(super) const USE_SSH: &str =
    "kubectl hangs if Kubernetes' own etcd is down: use ssh to a node, or `ssh -D` with --proxy";

/// A pod takes up to 50 kB, so this is far more than the pods of one Raft cluster need.
const OUTPUT_BYTES_MAX: u64 = 8 << 20;

const REASON_LINES_MAX: usize = 4;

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

/// Waits for a subcommand that [`spawn`] has started, and parses its output.
pub(super) async fn read_json(
    subcommand: &str,
    (mut child, _pipe): (Child, Option<ChildStdin>),
    limit: Duration,
) -> Result<Value, DialError> {
    let finish = async {
        let (stdout, stderr) = tokio::try_join!(read_all(child.stdout.take()), read_all(child.stderr.take()))?;
        io::Result::Ok((child.wait().await?, stdout, stderr))
    };
    let finished = timeout(limit, finish).await.map_err(|_| timed_out(subcommand, limit))?;
    let (status, stdout, stderr) = finished.map_err(|error| failed(subcommand, &error.to_string()))?;
    if !status.success() {
        let error = failed(subcommand, &String::from_utf8_lossy(&stderr));
        return Err(DialError::route(format!(
            "{error}; check KUBECONFIG and its context; without a working kubectl, use ssh"
        )));
    }
    serde_json::from_slice(&stdout).map_err(|_| failed(subcommand, "its output is not JSON"))
}

async fn read_all(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe
        && pipe.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await? as u64 == OUTPUT_BYTES_MAX
    {
        return Err(io::Error::other(format!(
            "it printed {} or more: select fewer pods",
            exact_size(OUTPUT_BYTES_MAX)
        )));
    }
    Ok(bytes)
}

/// Runs a call to its end. The caller may or may not be inside a runtime, and runtimes cannot be
/// nested, so the call runs on a separate thread.
pub(super) fn block_on<T: Send>(call: impl Future<Output = Result<T, DialError>> + Send) -> Result<T, DialError> {
    let run = || tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(call);
    std::thread::scope(|scope| scope.spawn(run).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Reports what a failed subcommand wrote to standard error. The advice of a credential plugin comes
/// first there, and the conclusion of `kubectl` last.
pub(super) fn failed(subcommand: &str, stderr: &str) -> DialError {
    let mut lines: Vec<&str> = Vec::new();
    for line in stderr.lines().map(|line| line.trim().trim_start_matches("error: ")) {
        // The library's own log repeats the error for each retry.
        let is_log = matches!(line.as_bytes(), [b'E' | b'W' | b'I', b'0' | b'1', _, _, _, b' ', ..]);
        if !line.is_empty() && !is_log && !lines.contains(&line) {
            lines.truncate(REASON_LINES_MAX - 1);
            lines.push(line);
        }
    }
    if lines.is_empty() {
        lines.push(stderr.trim().lines().next_back().unwrap_or("it gave no reason"));
    }
    let cause: Vec<_> = lines.iter().map(|line| clip(&safe(line), 250)).collect();
    DialError::route(format!("kubectl {subcommand} failed: {}", cause.join(" / ")))
}

/// Whether a failure quotes the API server's refusal of the user, or a failed credential plugin.
pub(super) fn is_denial(error: &DialError) -> bool {
    let text = error.message.to_lowercase();
    ["forbidden", "unauthorized", "getting credentials"].iter().any(|word| text.contains(word))
}

pub(super) fn timed_out(subcommand: &str, limit: Duration) -> DialError {
    let limit = exact_duration(limit.as_micros() as u64);
    DialError::route(format!("kubectl {subcommand} printed nothing for {limit}; {USE_SSH}"))
}
