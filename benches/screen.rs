//! Measures the dashboard's frame rate, output and CPU time on a 120x40 pseudo-terminal.
//!
//! With animation, the budget is 20 frames per second, or 10 frames and 16 kB per second over SSH.
//! Without animation it is 2 frames per second. When idle, it is one frame per second and 0.3% of a
//! core. The idle case runs the nodes as child processes to isolate the console's CPU time.
#![allow(missing_docs, clippy::print_stdout, reason = "a bench prints what it measured")]

use std::io::{Read as _, Write as _};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use pty_process::Size;
use pty_process::blocking::Command;

/// Terminal replies that enable synchronized output, so that each frame starts with [`FRAME`].
const TERMINAL_REPLIES: &[u8] = b"\x1b[?2026;2$y\x1b[?62c";
const FRAME: &[u8] = b"\x1b[?2026h";

/// Each case's name, arguments and key presses, and whether it simulates SSH.
const CASES: [(&str, &str, &str, bool); 5] = [
    ("idle, 3 processes, real pace", "--processes --nodes 3 --pace real", "", false),
    ("clock stopped", "", " ", false),
    ("diagram with load", "", "a\r", false),
    ("diagram with load, over SSH", "", "a\r", true),
    ("diagram with load, no motion", "--no-motion", "a\r", false),
];

/// Reads the given `/proc` file for every thread of a process.
fn read_thread_files(process: &str, file: &str) -> Vec<String> {
    let threads = std::fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    threads.filter_map(|thread| std::fs::read_to_string(thread.path().join(file)).ok()).collect()
}

/// The CPU time of a process and of its children, in nanoseconds.
fn cpu_ns(process: &str) -> [u64; 2] {
    let own = |process: &str| -> u64 {
        read_thread_files(process, "schedstat")
            .iter()
            .filter_map(|line| line.split(' ').next()?.parse::<u64>().ok())
            .sum()
    };
    [own(process), read_thread_files(process, "children").concat().split_whitespace().map(own).sum()]
}

fn measure((name, arguments, keys, is_remote): (&str, &str, &str, bool), duration: Duration) {
    let (terminal, device) = pty_process::blocking::open().expect("there is a pseudo-terminal");
    terminal.resize(Size::new(40, 120)).expect("the terminal can be resized");
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui")).args(arguments.split_whitespace());
    command = command.env_clear().env("TERM", "xterm-256color").env("LANG", "C.UTF-8");
    if is_remote {
        command = command.env("SSH_TTY", "bench");
    }
    let mut child = command.spawn(device).expect("the program starts");
    let process = child.id().to_string();
    let terminal = Arc::new(terminal);
    let reader = Arc::clone(&terminal);
    let mut writer = terminal.as_ref();
    let (sender, output) = mpsc::channel();
    std::thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = reader.as_ref().read(&mut buffer) {
            let _ = sender.send(buffer[..count].to_vec());
        }
    });
    output.recv_timeout(Duration::from_mins(1)).expect("the dashboard should start drawing");
    for input in [TERMINAL_REPLIES, keys.as_bytes()] {
        writer.write_all(input).expect("the terminal should accept input");
        std::thread::sleep(duration.min(Duration::from_secs(3)));
    }
    output.try_iter().for_each(drop);
    let before = cpu_ns(&process);
    let started = Instant::now();
    std::thread::sleep(duration);
    let after = cpu_ns(&process);
    let seconds = started.elapsed().as_secs_f64();
    let bytes: Vec<u8> = output.try_iter().flatten().collect();
    let frames = bytes.windows(FRAME.len()).filter(|window| *window == FRAME).count();
    let [own, children] = [0, 1].map(|at| after[at].saturating_sub(before[at]) as f64 / 1e7 / seconds);
    let frames = frames as f64 / seconds;
    let bytes = bytes.len() as f64 / seconds;
    println!("{name:30} {frames:5.1} frames/s {bytes:7.0} B/s {own:5.2} % of a core, child processes {children:.2} %");
    writer.write_all(b"q").expect("the terminal should accept input");
    child.wait().expect("the dashboard should exit");
}

fn main() {
    let is_test = std::env::args().any(|argument| argument == "--test");
    for (at, case) in CASES.into_iter().enumerate() {
        let seconds = if at == 0 { 60 } else { 10 };
        measure(case, Duration::from_secs(if is_test { 1 } else { seconds }));
    }
}
