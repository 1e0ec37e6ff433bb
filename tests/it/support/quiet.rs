//! What started programs write to standard error belongs to the output of the test: it is printed only if the test fails.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

/// Starts the program. The test harness captures the output of this thread, and so that of the threads it starts.
#[expect(clippy::print_stderr, reason = "only what is printed by macros is captured")]
pub fn spawn(command: &mut Command) -> Child {
    raft_tui::util::process::raise_open_file_limit();
    let mut child = command.stderr(Stdio::piped()).spawn().expect("the program starts");
    let mut errors = BufReader::new(child.stderr.take().expect("it is piped"));
    std::thread::spawn(move || {
        let mut line = Vec::new();
        while errors.read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
            eprint!("{}", String::from_utf8_lossy(&line));
            line.clear();
        }
    });
    child
}
