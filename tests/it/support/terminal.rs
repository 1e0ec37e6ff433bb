//! Runs a program on a pseudo-terminal, sends it keys, and reads its screen.
//!
//! All output is checked against an allow list, and any forbidden byte fails the test.

use std::ffi::OsStr;
use std::io::{Read, Write};
use std::num::NonZeroU16;
use std::process::{Child, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use pty_process::Size;
use pty_process::blocking::{Command, Pty};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::allow_list::{AllowList, Source};
use super::command::{clean_environment, stop_ignoring_hangup};
use super::nodes::PROGRAM;
use super::wait::{eventually, retry};

/// The time limit for reading the remaining output after the program exits. A limit is needed
/// because the program's child processes may keep the terminal open.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// A program that runs on a pseudo-terminal, and is killed on drop.
pub struct Terminal {
    child: Child,
    master: Option<Arc<Pty>>,
    /// Stops the reader thread, which would otherwise keep the terminal open.
    closed: Arc<AtomicBool>,
    parsers: Arc<Mutex<Parsers>>,
    reader: JoinHandle<()>,
    /// The home and working directory of the program.
    _home: TempDir,
}

/// The parsers that consume the program's output.
struct Parsers {
    screen: vt100::Parser,
    allow_list: AllowList,
    has_alternate_screen: bool,
}

/// Returns a command with the environment variables of a typical terminal.
fn command(program: impl AsRef<OsStr>, arguments: &[&str]) -> Command {
    let command = Command::new(program).args(arguments).env_clear().envs(clean_environment());
    command.env("TERM", "xterm-256color").env("LANG", "C.UTF-8")
}

impl Terminal {
    /// Starts `raft-tui` on a terminal of the given size.
    pub fn start(columns: u16, rows: u16, arguments: &[&str]) -> Self {
        Self::start_with_env(columns, rows, arguments, &[])
    }

    /// Like [`Self::start`], but sets additional environment variables.
    pub fn start_with_env(columns: u16, rows: u16, arguments: &[&str], environment: &[(&str, &str)]) -> Self {
        Self::run(columns, rows, command(PROGRAM, arguments).envs(environment.iter().copied()), Source::Program)
    }

    /// Starts an arbitrary program on a terminal of the given size.
    pub fn start_program(columns: u16, rows: u16, program: &str, arguments: &[&str]) -> Self {
        Self::run(columns, rows, command(program, arguments), Source::Program)
    }

    /// Runs one test of the current binary on a terminal, with `variable` set in its environment.
    pub fn start_test(columns: u16, rows: u16, test: &str, variable: &str, value: &str) -> Self {
        let tests = std::env::current_exe().expect("the test binary should have a path");
        Self::run(
            columns,
            rows,
            command(tests, &["--exact", test, "--nocapture"]).env(variable, value),
            Source::Program,
        )
    }

    /// Starts an interactive shell with job control.
    pub fn shell(columns: u16, rows: u16) -> Self {
        Self::run(columns, rows, command("bash", &["--norc", "--noprofile", "-i"]).env("PS1", "shell> "), Source::Shell)
    }

    fn run(columns: u16, rows: u16, command: Command, source: Source) -> Self {
        stop_ignoring_hangup();
        let home = tempfile::tempdir().expect("the temp dir should be created");
        let (master, device) = pty_process::blocking::open().expect("a pseudo-terminal should open");
        master.resize(Size::new(rows, columns)).expect("the resize should succeed");
        let master = Arc::new(master);
        let child =
            command.env("HOME", home.path()).current_dir(&home).spawn(device).expect("the process should start");
        let non_zero = |length| NonZeroU16::new(length).expect("the size should not be zero");
        let screen = vt100::Parser::new(non_zero(rows), non_zero(columns), 0);
        let parsers =
            Arc::new(Mutex::new(Parsers { screen, allow_list: AllowList::new(source), has_alternate_screen: true }));
        let output = Arc::clone(&master);
        let closed = Arc::new(AtomicBool::new(false));
        let reader = std::thread::spawn({
            let parsers = Arc::clone(&parsers);
            let closed = Arc::clone(&closed);
            move || {
                let mut bytes = [0; 4096];
                while let Ok(count) = output.as_ref().read(&mut bytes) {
                    if count == 0 || closed.load(Ordering::SeqCst) {
                        return;
                    }
                    let mut parsers = parsers.lock().unwrap_or_else(PoisonError::into_inner);
                    parsers.allow_list.read(&bytes[..count]);
                    if parsers.has_alternate_screen {
                        parsers.screen.process(&bytes[..count]);
                    } else {
                        parsers
                            .screen
                            .process(String::from_utf8_lossy(&bytes[..count]).replace("?1049", "?9").as_bytes());
                    }
                }
            }
        });
        Self { child, master: Some(master), closed, parsers, reader, _home: home }
    }

    /// Ignores requests for the alternate screen from now on, as GNU screen does by default.
    pub fn lose_alternate_screen(&self) {
        self.parsers().has_alternate_screen = false;
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    fn master(&self) -> &Pty {
        self.master.as_ref().expect("the terminal should be open")
    }

    fn parsers(&self) -> MutexGuard<'_, Parsers> {
        self.parsers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes and returns the first forbidden output, such as an unexpected escape sequence. If it
    /// is not taken, dropping the terminal fails the test.
    pub fn take_violation(&self) -> Option<String> {
        self.parsers().allow_list.take_violation()
    }

    /// Returns the text on the screen.
    pub fn screen(&self) -> String {
        self.parsers().screen.screen().contents()
    }

    /// Returns whether the alternate screen is active.
    pub fn is_alternate_screen(&self) -> bool {
        self.parsers().screen.screen().alternate_screen()
    }

    /// Returns whether any cell has a foreground color other than the default.
    pub fn is_colored(&self) -> bool {
        let parsers = self.parsers();
        let screen = parsers.screen.screen();
        let (rows, columns) = screen.size();
        let cells = (0..rows.get()).flat_map(|row| (0..columns.get()).map(move |column| (row, column)));
        cells.filter_map(|(row, column)| screen.cell(row, column)).any(|cell| cell.fgcolor() != vt100::Color::Default)
    }

    /// Waits for the program's terminal queries, and replies with `answers`.
    pub fn answer_queries(&mut self, answers: &str) {
        self.until("the terminal queries", |_| self.parsers().allow_list.sent_queries);
        self.press(answers);
    }

    /// Allows the program to set the clipboard.
    pub fn allow_clipboard(&self) {
        self.parsers().allow_list.may_copy = true;
    }

    /// Returns the text that the program last copied to the clipboard.
    pub fn copied(&self) -> Option<String> {
        let bytes = raft_tui::util::codec::from_base64(self.parsers().allow_list.copied.as_ref()?)
            .expect("the clipboard text should be base64");
        Some(String::from_utf8(bytes).expect("the output should be UTF-8"))
    }

    /// Returns the title that the program has set, or `None` if the terminal has its own.
    pub fn title(&self) -> Option<String> {
        let allow_list = &self.parsers().allow_list;
        if allow_list.saved_titles == 0 { None } else { allow_list.titles.last().cloned() }
    }

    pub fn bells(&self) -> usize {
        self.parsers().allow_list.bells
    }

    /// Returns the number of frames that were drawn with synchronized output.
    pub fn synchronized_frames(&self) -> usize {
        self.parsers().allow_list.frames
    }

    /// Returns the background color of the top left cell.
    pub fn background(&self) -> vt100::Color {
        self.parsers().screen.screen().cell(0, 0).map_or(vt100::Color::Default, vt100::Cell::bgcolor)
    }

    pub fn is_cursor_hidden(&self) -> bool {
        self.parsers().screen.screen().hide_cursor()
    }

    pub fn press(&mut self, keys: &str) {
        self.master().write_all(keys.as_bytes()).expect("the terminal should be writable");
    }

    pub fn resize(&mut self, columns: u16, rows: u16) {
        self.master().resize(Size::new(rows, columns)).expect("the resize should succeed");
        let non_zero = |length| NonZeroU16::new(length).expect("the size should not be zero");
        self.parsers().screen.screen_mut().set_size(non_zero(rows), non_zero(columns));
    }

    /// Waits until the screen's text satisfies `condition`.
    pub fn until(&self, what: &str, condition: impl Fn(&str) -> bool) {
        eventually!(condition(&self.screen()), "waiting for {what}:\n{}", self.screen());
    }

    /// Waits until the screen contains `text`.
    pub fn until_shown(&self, text: &str) {
        self.until(&format!("`{text}`"), |screen| screen.contains(text));
    }

    /// Waits until the program leaves the alternate screen.
    pub fn until_normal_screen(&self) {
        self.until("the normal screen", |_| !self.is_alternate_screen());
    }

    /// Returns the exit status, or `None` if the program is still running.
    pub fn try_wait(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("the process status should be available")
    }

    /// Closes the terminal while the program is still running.
    pub fn close(&mut self) {
        self.closed.store(true, Ordering::SeqCst);
        // The reader lets go of the terminal at the next output, which a new size provokes.
        self.resize(81, 25);
        self.master = None;
    }

    /// Waits for the program to exit.
    pub fn wait(&mut self) -> ExitStatus {
        retry(|| self.try_wait().ok_or_else(|| format!("the program does not exit:\n{}", self.screen())))
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // A hangup lets the program stop its children and remove its temporary files.
        if self.try_wait().is_none() {
            let _ = kill_process(Pid::from_child(&self.child), Signal::HUP);
        }
        let ended = Instant::now();
        let closed = self.closed.load(Ordering::SeqCst);
        while !closed && !self.reader.is_finished() && ended.elapsed() < DRAIN_TIMEOUT {
            std::thread::sleep(Duration::from_millis(5));
        }
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if !std::thread::panicking() {
            assert_eq!(self.take_violation(), None, "the program wrote forbidden bytes to the terminal");
        }
    }
}
