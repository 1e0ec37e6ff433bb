//! Captures the standard error of child processes, so that it is only shown if the test fails.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

/// Spawns a command, and reprints its standard error from a new thread. The test harness captures
/// that thread's output, so it is shown only if the test fails.
#[expect(clippy::print_stderr, reason = "the test harness only captures the print macros")]
pub fn spawn(command: &mut Command) -> Child {
    raft_tui::util::process::raise_open_file_limit();
    let mut child = command.stderr(Stdio::piped()).spawn().expect("the process should start");
    let mut errors = BufReader::new(child.stderr.take().expect("the stream should be piped"));
    std::thread::spawn(move || {
        let mut line = Vec::new();
        while errors.read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
            eprint!("{}", String::from_utf8_lossy(&line));
            line.clear();
        }
    });
    child
}
