//! The real terminal: taken at the start, given back at the end, whatever the end is.
//!
//! Kept true: after [`Screen`] is dropped and while suspended, the terminal is as it was found; [`restore`] is for whoever
//! hears of a panic first (a panic of a node, on another thread, must not take the screen away).
//! `Terminal::clear` is never called: it asks the terminal for its cursor, and the answer would be read as any other.
//! Not here: what is drawn, what bytes mean (`input.rs`).

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal as _, PipeReader, PipeWriter, Stdout, Write};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crossterm::cursor::{Hide, Show};
use crossterm::event::{DisableBracketedPaste, EnableBracketedPaste};
use crossterm::execute;
use crossterm::style::{ResetColor, force_color_output};
use crossterm::terminal::{EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode, size};
use ratatui::Terminal;
use ratatui::backend::{Backend, CrosstermBackend};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::answers::QUESTIONS;
use super::event::UiEvent;
use super::input::TerminalInput;
use crate::util::codec::base64;

/// Whether the terminal is ours at the moment.
static TAKEN: AtomicBool = AtomicBool::new(false);

/// Whether the mouse is ours.
static MOUSE: AtomicBool = AtomicBool::new(false);

/// A frame between these two is shown at once, however slowly it comes.
const FRAME_BEGINS: &str = "\x1b[?2026h";
const FRAME_ENDS: &str = "\x1b[?2026l";

/// Presses and the wheel, with coordinates of any size; no movements.
const MOUSE_ON: &str = "\x1b[?1002h\x1b[?1006h";
const MOUSE_OFF: &str = "\x1b[?1006l\x1b[?1002l";

/// The terminal, while it is ours.
pub struct Screen {
    terminal: Terminal<CrosstermBackend<BufWriter<Stdout>>>,
    keys: Option<Keys>,
    /// What the terminal shows, if that is known.
    shown: Option<Buffer>,
    /// The terminal keeps a frame back until it is whole.
    is_synchronized: bool,
}

impl Screen {
    pub fn take() -> io::Result<Self> {
        enter()?;
        // How many colours there are was decided with the theme.
        force_colors();
        let made = Terminal::new(CrosstermBackend::new(BufWriter::with_capacity(64 * 1024, io::stdout())));
        let terminal = made.inspect_err(|_| restore())?;
        let mut out = io::stdout();
        // Without UTF-8 the symbols are never drawn, so their width need not be measured.
        let has_unicode = super::glyphs::has_unicode(|name| std::env::var(name).ok());
        let questions: String = QUESTIONS.chars().map(|c| if has_unicode || c.is_ascii() { c } else { ' ' }).collect();
        out.write_all(questions.as_bytes()).and_then(|()| out.flush()).inspect_err(|_| restore())?;
        let keys = Keys::open(TerminalInput::of_asked()).inspect_err(|_| restore())?;
        Ok(Self { terminal, keys: Some(keys), shown: None, is_synchronized: false })
    }

    /// The terminal has said that it can keep a frame back until it is whole.
    pub const fn synchronize(&mut self) {
        self.is_synchronized = true;
    }

    /// Takes the mouse, or gives it back.
    pub fn use_mouse(&mut self, is_used: bool) -> io::Result<()> {
        if MOUSE.swap(is_used, Ordering::SeqCst) != is_used {
            let mut out = io::stdout();
            out.write_all(if is_used { MOUSE_ON } else { MOUSE_OFF }.as_bytes())?;
            out.flush()?;
        }
        Ok(())
    }

    /// Puts text on the terminal's clipboard (OSC 52). Whether the terminal does it cannot be known.
    pub fn copy(&mut self, text: &str) -> io::Result<()> {
        let mut out = io::stdout();
        write!(out, "\x1b]52;c;{}\x1b\\", base64(text.as_bytes()))?;
        out.flush()
    }

    /// Columns and rows.
    pub fn size(&self) -> io::Result<(u16, u16)> {
        size()
    }

    /// Draws a frame; `paint` also gets the last one, if that is known. Only what differs from the last one is written.
    pub fn draw(&mut self, paint: impl FnOnce(Option<&Buffer>, &mut Buffer)) -> io::Result<()> {
        // `Terminal::draw` would write cursor commands for each frame, even if nothing differs.
        self.terminal.autoresize()?;
        let mut frame = self.terminal.get_frame();
        paint(self.shown.as_ref(), frame.buffer_mut());
        // Even an empty difference would write a reset of the style.
        let same = self.shown.as_ref() == Some(frame.buffer_mut());
        if !same {
            self.shown = Some(frame.buffer_mut().clone());
            let [begins, ends] = if self.is_synchronized { [FRAME_BEGINS, FRAME_ENDS] } else { [""; 2] };
            self.terminal.backend_mut().write_all(begins.as_bytes())?;
            self.terminal.flush()?;
            self.terminal.backend_mut().write_all(ends.as_bytes())?;
            Backend::flush(self.terminal.backend_mut())?;
        }
        self.terminal.swap_buffers();
        Ok(())
    }

    /// What the terminal shows, if that is known.
    pub const fn shown(&self) -> Option<&Buffer> {
        self.shown.as_ref()
    }

    /// Makes the next frame write every cell.
    pub fn forget(&mut self) -> io::Result<()> {
        self.shown = None;
        let (width, height) = self.size()?;
        self.terminal.resize(Rect { x: 0, y: 0, width, height })
    }

    /// Waits for the next thing that the terminal says; `None`: it was closed.
    pub async fn next(&mut self) -> Option<UiEvent> {
        match &mut self.keys {
            Some(keys) => keys.next().await,
            None => std::future::pending().await,
        }
    }

    /// Gives the terminal back and stops this process until the shell brings it to the front again.
    pub fn suspend(&mut self) -> io::Result<()> {
        self.keys = None;
        let has_mouse = MOUSE.load(Ordering::SeqCst);
        restore();
        // As the terminal would: a shell waits until every process of the job has stopped.
        let stopped = rustix::process::kill_current_process_group(rustix::process::Signal::TSTP);
        // Here again: the shell has sent SIGCONT.
        enter()?;
        self.use_mouse(has_mouse)?;
        self.keys = Some(Keys::open(TerminalInput::default())?);
        stopped.map_err(io::Error::from)?;
        self.forget()
    }
}

/// What is typed, read by a thread of its own so that a slow program cuts no sequence; and how large the terminal is.
struct Keys {
    events: UnboundedReceiver<UiEvent>,
    resized: Signal,
    /// Closing it ends the thread.
    stop: Option<PipeWriter>,
    thread: Option<JoinHandle<()>>,
}

impl Keys {
    fn open(input: TerminalInput) -> io::Result<Self> {
        let tty = open_terminal()?;
        let (stopped, stop) = io::pipe()?;
        let (tell, events) = unbounded_channel();
        let thread = std::thread::Builder::new().name("keys".into()).spawn(move || {
            // The end of the events tells that the terminal is gone.
            let _ = read_keys(input, &tty, &stopped, &tell);
        })?;
        Ok(Self { events, resized: signal(SignalKind::window_change())?, stop: Some(stop), thread: Some(thread) })
    }

    async fn next(&mut self) -> Option<UiEvent> {
        tokio::select! {
            biased;
            event = self.events.recv() => event,
            _ = self.resized.recv() => {
                let (width, height) = size().ok()?;
                Some(UiEvent::Resize { width, height })
            }
        }
    }
}

impl Drop for Keys {
    fn drop(&mut self) {
        drop(self.stop.take());
        // It reads only what is there, so it is at its end soon; then the next key is the shell's.
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// The terminal that keys are read from. Standard input may be a pipe while the screen is shown.
fn open_terminal() -> io::Result<OwnedFd> {
    let stdin = io::stdin();
    if stdin.is_terminal() && supports_poll(&stdin) {
        return stdin.as_fd().try_clone_to_owned();
    }
    // macOS cannot poll `/dev/tty`, so the device is opened by its own name. That fails after `su`, where `/dev/tty` works.
    let by_name = rustix::termios::ttyname(io::stdout(), Vec::new())
        .and_then(|name| rustix::fs::open(name, OFlags::RDONLY | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty()));
    by_name.or_else(|_| File::open("/dev/tty").map(OwnedFd::from))
}

/// On macOS, `poll` rejects a descriptor that was opened as `/dev/tty`, as in `raft-tui </dev/tty`.
fn supports_poll(terminal: &io::Stdin) -> bool {
    let mut polled = [PollFd::new(terminal, PollFlags::IN)];
    poll(&mut polled, Some(&Timespec::default())).is_ok() && !polled[0].revents().contains(PollFlags::NVAL)
}

/// Reads until `stopped` is closed, or the terminal.
fn read_keys(
    mut input: TerminalInput,
    tty: &OwnedFd,
    stopped: &PipeReader,
    tell: &UnboundedSender<UiEvent>,
) -> io::Result<()> {
    let (opened, mut bytes) = (Instant::now(), [0; 4096]);
    let now_ms = || u64::try_from(opened.elapsed().as_millis()).unwrap_or(u64::MAX);
    loop {
        let left_ms = input.due_ms().map(|due_ms| due_ms.saturating_sub(now_ms()));
        let left = left_ms.and_then(|ms| Timespec::try_from(Duration::from_millis(ms)).ok());
        let mut waiting = [PollFd::new(tty, PollFlags::IN), PollFd::new(stopped, PollFlags::IN)];
        match poll(&mut waiting, left.as_ref()) {
            Ok(_) => {}
            Err(Errno::INTR) => continue,
            Err(error) => return Err(error.into()),
        }
        if !waiting[1].revents().is_empty() {
            return Ok(());
        }
        let mut events = Vec::new();
        // What has arrived comes before what is late.
        if waiting[0].revents().is_empty() {
            input.pass(now_ms(), &mut events);
        } else {
            match rustix::io::read(tty, &mut bytes) {
                Ok(0) => return Ok(()),
                Ok(count) => input.read(&bytes[..count], now_ms(), &mut events),
                Err(Errno::INTR | Errno::AGAIN) => {}
                Err(error) => return Err(error.into()),
            }
        }
        for event in events {
            if tell.send(event).is_err() {
                return Ok(());
            }
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.keys = None;
        restore();
    }
}

fn enter() -> io::Result<()> {
    enable_raw_mode()?;
    TAKEN.store(true, Ordering::SeqCst);
    execute!(io::stdout(), EnterAlternateScreen, EnableBracketedPaste, Hide).inspect_err(|_| restore())
}

/// Gives the terminal back, if it is ours. Errors are of no use here: there is nobody left to tell.
pub fn restore() {
    if TAKEN.swap(false, Ordering::SeqCst) {
        let mut out = io::stdout();
        if MOUSE.swap(false, Ordering::SeqCst) {
            let _ = out.write_all(MOUSE_OFF.as_bytes());
        }
        let _ = execute!(out, ResetColor, DisableBracketedPaste, LeaveAlternateScreen, Show);
        let _ = out.flush();
        let _ = disable_raw_mode();
    }
}

/// Makes the backend write colors even if `NO_COLOR` is set. The theme decides which there are.
pub(super) fn force_colors() {
    force_color_output(true);
}
