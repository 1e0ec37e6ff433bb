//! Runs the real binary and other programs, apart from the environment of the user.

use std::ffi::{OsStr, OsString};
use std::process::{Child, Command};

use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};

use super::nodes::PROGRAM;

/// The only variables that a child process inherits. The last one selects a mutant.
const INHERITED: [&str; 4] = ["PATH", "TMPDIR", "RUST_BACKTRACE", "RAFT_TUI_VARIANT"];

/// Returns the environment for a child process. It has no home directory, so the program neither
/// reads the settings of the user who runs the tests, nor writes beside their files.
pub fn clean_environment() -> impl Iterator<Item = (&'static str, OsString)> {
    INHERITED.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?)))
}

/// Like `Command::new`, but with [`clean_environment`].
pub fn clean_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear().envs(clean_environment());
    command
}

/// Makes child processes react to SIGHUP even if the tests run under `nohup`. This installs a
/// handler, which `exec` resets to the default action, whereas an ignored signal stays ignored.
pub fn stop_ignoring_hangup() {
    #[tokio::main(flavor = "current_thread")]
    async fn install_handler() {
        drop(signal(SignalKind::hangup()).expect("the handler should be installed"));
    }
    if raft_tui::util::signals::ignores_hangup() {
        // The calling thread may already have a runtime.
        std::thread::spawn(install_handler).join().expect("the thread should not panic");
    }
}

/// A process that is killed when this value is dropped.
pub struct ChildGuard(pub Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Injects a fault into the `fsync` and `fdatasync` calls of a running process. `fault` uses the
/// syntax of strace, such as `error=EIO`. Dropping the returned guard ends the fault.
#[cfg(target_os = "linux")]
pub fn inject_sync_fault(pid: u32, fault: &str) -> ChildGuard {
    let mut strace = clean_command("strace");
    strace.args(["-f", "-qq", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-p", &pid.to_string()]);
    ChildGuard(
        strace.args(["-e", &format!("inject=fsync,fdatasync:{fault}")]).spawn().expect("the process should start"),
    )
}

/// The exit code and output of a finished command.
#[derive(Debug)]
pub struct CommandOutput {
    pub code: i32,
    pub stdout: String,
    /// Standard output followed by standard error, with each run of whitespace reduced to one
    /// space.
    pub text: String,
}

impl CommandOutput {
    pub fn contains_all(&self, parts: &[&str]) -> bool {
        parts.iter().all(|part| self.text.contains(part))
    }

    pub fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

pub fn run_with(arguments: &[&str], environment: &[(&str, &str)]) -> CommandOutput {
    finish(clean_command(PROGRAM).env_clear().envs(environment.iter().copied()).args(arguments))
}

pub fn finish(command: &mut Command) -> CommandOutput {
    let output = command.output().expect("the command should run");
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let text = format!("{stdout} {}", String::from_utf8_lossy(&output.stderr));
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    CommandOutput { code: output.status.code().unwrap_or(-1), stdout, text }
}

pub fn run(arguments: &[&str]) -> CommandOutput {
    run_with(arguments, &[])
}
