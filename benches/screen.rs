//! What the dashboard costs on a terminal of 120x40: frames, bytes and processor time, idle and with messages that move.
//!
//! The real program runs on a pseudo-terminal. The budget: 20 frames a second, 10 and 16 kB/s over SSH, 2 without motion;
//! idle, one frame a second and 0.3 % of a core. Nodes are child processes where the console's own time is to be seen.
#![allow(missing_docs, clippy::print_stdout, reason = "a bench prints what it measured")]

use std::io::{Read as _, Write as _};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use portable_pty::{CommandBuilder, PtySize, native_pty_system};

/// Answers of a terminal with synchronized output, so that each frame begins with [`FRAME`].
const ANSWERS: &[u8] = b"\x1b[?2026;2$y\x1b[?62c";
const FRAME: &[u8] = b"\x1b[?2026h";

/// Name, arguments, keys, and whether it runs over SSH.
const CASES: [(&str, &str, &str, bool); 5] = [
    ("idle, 3 processes, real pace", "--processes --nodes 3 --pace real", "", false),
    ("clock stopped", "", " ", false),
    ("picture with load", "", "a\r", false),
    ("picture with load, over SSH", "", "a\r", true),
    ("picture with load, no motion", "--no-motion", "a\r", false),
];

/// A file of each thread of a process.
fn of_threads(process: &str, file: &str) -> Vec<String> {
    let threads = std::fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    threads.filter_map(|thread| std::fs::read_to_string(thread.path().join(file)).ok()).collect()
}

/// Processor time of a process and of its children, in nanoseconds.
fn processor_ns(process: &str) -> [u64; 2] {
    let own = |process: &str| -> u64 {
        of_threads(process, "schedstat").iter().filter_map(|line| line.split(' ').next()?.parse::<u64>().ok()).sum()
    };
    [own(process), of_threads(process, "children").concat().split_whitespace().map(own).sum()]
}

fn measure((name, arguments, keys, is_remote): (&str, &str, &str, bool), duration: Duration) {
    let size = PtySize { rows: 40, cols: 120, ..PtySize::default() };
    let terminal = native_pty_system().openpty(size).expect("there is a pseudo-terminal");
    let mut command = CommandBuilder::new(env!("CARGO_BIN_EXE_raft-tui"));
    command.args(arguments.split_whitespace());
    command.env_clear();
    command.env("TERM", "xterm-256color");
    command.env("LANG", "C.UTF-8");
    if is_remote {
        command.env("SSH_TTY", "bench");
    }
    let mut child = terminal.slave.spawn_command(command).expect("the program starts");
    let process = child.process_id().expect("it runs").to_string();
    let mut reader = terminal.master.try_clone_reader().expect("the terminal can be read");
    let mut writer = terminal.master.take_writer().expect("the terminal can be written");
    let (tell, output) = mpsc::channel();
    std::thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = reader.read(&mut buffer) {
            let _ = tell.send(buffer[..count].to_vec());
        }
    });
    output.recv_timeout(Duration::from_mins(1)).expect("it takes the terminal");
    for input in [ANSWERS, keys.as_bytes()] {
        writer.write_all(input).expect("it reads");
        std::thread::sleep(duration.min(Duration::from_secs(3)));
    }
    output.try_iter().for_each(drop);
    let (before, began) = (processor_ns(&process), Instant::now());
    std::thread::sleep(duration);
    let (after, seconds) = (processor_ns(&process), began.elapsed().as_secs_f64());
    let bytes: Vec<u8> = output.try_iter().flatten().collect();
    let frames = bytes.windows(FRAME.len()).filter(|window| *window == FRAME).count();
    let [own, children] = [0, 1].map(|at| after[at].saturating_sub(before[at]) as f64 / 1e7 / seconds);
    let (frames, bytes) = (frames as f64 / seconds, bytes.len() as f64 / seconds);
    println!("{name:30} {frames:5.1} frames/s {bytes:7.0} B/s {own:5.2} % of a core, child processes {children:.2} %");
    writer.write_all(b"q").expect("it reads");
    child.wait().expect("it ends");
}

fn main() {
    let is_test = std::env::args().any(|argument| argument == "--test");
    for (at, case) in CASES.into_iter().enumerate() {
        let seconds = if at == 0 { 60 } else { 10 };
        measure(case, Duration::from_secs(if is_test { 1 } else { seconds }));
    }
}
