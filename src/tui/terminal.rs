//! Sets up the terminal, reads its input, and restores it on exit.
//!
//! The terminal is restored when [`Screen`] is dropped or suspended. A panic hook can call
//! [`restore`], but must not do so when a node's thread panics. `Terminal::clear` is never called,
//! because it queries the cursor position and the reply would be read as input.

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal as _, PipeReader, PipeWriter, Stdout, Write};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Instant;

use crossterm::cursor::{Hide, MoveTo, MoveUp, Show};
use crossterm::event::{DisableBracketedPaste, EnableBracketedPaste};
use crossterm::style::{ResetColor, force_color_output};
use crossterm::terminal::{
    Clear, ClearType, EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode,
};
use crossterm::{execute, queue};
use ratatui::backend::{Backend, CrosstermBackend};
use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};
use ratatui::{Terminal, TerminalOptions, Viewport};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::event::UiEvent;
use super::glyphs;
use super::input::{InputParser, STARTUP_QUERIES};
use crate::util::codec::base64;
use crate::util::time::RealTime;

/// Whether the terminal is in raw mode and needs to be restored.
static IS_RAW: AtomicBool = AtomicBool::new(false);

/// Whether mouse capture is enabled.
static HAS_MOUSE: AtomicBool = AtomicBool::new(false);

/// Whether the terminal's own title has been saved, and needs to be restored.
static HAS_TITLE: AtomicBool = AtomicBool::new(false);

/// Push the title onto the terminal's stack of titles, and pop it.
const SAVE_TITLE: &str = "\x1b[22;2t";
const RESTORE_TITLE: &str = "\x1b[23;2t";

/// The markers for synchronized output. The terminal displays everything between them at once.
const FRAME_BEGINS: &str = "\x1b[?2026h";
const FRAME_ENDS: &str = "\x1b[?2026l";

/// Enables SGR reports of clicks, drags and the wheel, but not of plain mouse movement.
const MOUSE_ON: &str = "\x1b[?1002h\x1b[?1006h";
const MOUSE_OFF: &str = "\x1b[?1006l\x1b[?1002l";

/// The terminal in raw mode. Dropping this restores the terminal.
pub struct Screen {
    terminal: Terminal<CrosstermBackend<BufWriter<Stdout>>>,
    keys: Option<InputReader>,
    /// The last frame drawn, or `None` if the terminal's contents are unknown.
    shown: Option<Buffer>,
    /// Whether the terminal supports synchronized output.
    is_synchronized: bool,
    title: String,
}

impl Screen {
    pub fn open() -> io::Result<Self> {
        enter()?;
        // The theme already matches the terminal's color depth, so crossterm must not suppress its
        // colors.
        force_colors();
        let backend = CrosstermBackend::new(BufWriter::with_capacity(64 * 1024, io::stdout()));
        let created = size().and_then(|(width, height)| {
            Terminal::with_options(
                backend,
                TerminalOptions { viewport: Viewport::Fixed(Rect::new(0, 0, width, height)) },
            )
        });
        let terminal = created.inspect_err(|_| restore())?;
        let mut out = io::stdout();
        // The startup queries print Unicode symbols to measure how wide they are. Without UTF-8 the
        // dashboard never draws such symbols, so print spaces instead.
        let has_unicode = glyphs::has_unicode(|name| std::env::var(name).ok());
        let queries: String =
            STARTUP_QUERIES.chars().map(|c| if has_unicode || c.is_ascii() { c } else { ' ' }).collect();
        out.write_all(queries.as_bytes()).and_then(|()| out.flush()).inspect_err(|_| restore())?;
        let keys = InputReader::open(InputParser::expecting_replies()).inspect_err(|_| restore())?;
        Ok(Self { terminal, keys: Some(keys), shown: None, is_synchronized: false, title: String::new() })
    }

    /// Enables synchronized output.
    pub(crate) const fn synchronize(&mut self) {
        self.is_synchronized = true;
    }

    /// Enables or disables mouse capture.
    #[expect(clippy::unused_self, reason = "the terminal must be open")]
    pub(crate) fn set_mouse_capture(&mut self, is_used: bool) -> io::Result<()> {
        if HAS_MOUSE.swap(is_used, Ordering::SeqCst) != is_used {
            let mut out = io::stdout();
            out.write_all(if is_used { MOUSE_ON } else { MOUSE_OFF }.as_bytes())?;
            out.flush()?;
        }
        Ok(())
    }

    /// Copies text to the terminal's clipboard with OSC 52. The terminal does not confirm success.
    #[expect(clippy::unused_self, reason = "the terminal must be open")]
    pub(crate) fn copy(&mut self, text: &str) -> io::Result<()> {
        let mut out = io::stdout();
        write!(out, "\x1b]52;c;{}\x1b\\", base64(text.as_bytes()))?;
        out.flush()
    }

    /// Sets the terminal's title, and rings its bell if asked to. `title` must be sanitized.
    pub(crate) fn notify(&mut self, title: String, rings: bool) -> io::Result<()> {
        let mut out = io::stdout();
        if !HAS_TITLE.swap(true, Ordering::SeqCst) {
            out.write_all(SAVE_TITLE.as_bytes())?;
            self.title.clear();
        }
        if title != self.title {
            write!(out, "\x1b]2;{title}\x1b\\")?;
            self.title = title;
        }
        if rings {
            out.write_all(b"\x07")?;
        }
        out.flush()
    }

    /// Returns the terminal's width and height.
    pub fn size(&self) -> io::Result<(u16, u16)> {
        size()
    }

    /// Draws a frame, writing only the changed cells. `paint` also receives the previous frame, if
    /// known.
    pub(crate) fn draw(
        &mut self,
        cursor: Option<Position>,
        paint: impl FnOnce(Option<&Buffer>, &mut Buffer),
    ) -> io::Result<()> {
        // Do the steps of `Terminal::draw` by hand. That method writes cursor commands for every
        // frame, even if nothing has changed.
        let area = self.terminal.get_frame().area();
        if size()? != (area.width, area.height) {
            self.invalidate()?;
        }
        let mut frame = self.terminal.get_frame();
        paint(self.shown.as_ref(), frame.buffer_mut());
        // Skip identical frames, because flushing even an empty diff writes a style reset.
        let same = self.shown.as_ref() == Some(frame.buffer_mut());
        if !same {
            self.shown = Some(frame.buffer_mut().clone());
            let [begins, ends] = if self.is_synchronized { [FRAME_BEGINS, FRAME_ENDS] } else { [""; 2] };
            self.terminal.backend_mut().write_all(begins.as_bytes())?;
            self.terminal.flush()?;
            if let Some(Position { x, y }) = cursor {
                queue!(self.terminal.backend_mut(), MoveTo(x, y))?;
            }
            self.terminal.backend_mut().write_all(ends.as_bytes())?;
            Backend::flush(self.terminal.backend_mut())?;
        }
        self.terminal.swap_buffers();
        Ok(())
    }

    /// Returns the last frame drawn, or `None` if the terminal's contents are unknown.
    pub(crate) const fn shown(&self) -> Option<&Buffer> {
        self.shown.as_ref()
    }

    /// Makes the next frame write every cell.
    pub(crate) fn invalidate(&mut self) -> io::Result<()> {
        self.shown = None;
        let (width, height) = self.size()?;
        self.terminal.resize(Rect { x: 0, y: 0, width, height })
    }

    /// Waits for the next input event. Returns `None` when the terminal is closed.
    pub(crate) async fn next(&mut self) -> Option<UiEvent> {
        match &mut self.keys {
            Some(keys) => keys.next().await,
            None => std::future::pending().await,
        }
    }

    /// Restores the terminal and suspends the process until the shell resumes it.
    pub(crate) fn suspend(&mut self) -> io::Result<()> {
        self.keys = None;
        let has_mouse = HAS_MOUSE.load(Ordering::SeqCst);
        restore();
        // Stop the whole process group, as Ctrl-Z would, because the shell waits for every process
        // of the job.
        let stopped = rustix::process::kill_current_process_group(rustix::process::Signal::TSTP);
        // Execution continues here after the shell sends SIGCONT.
        enter()?;
        self.set_mouse_capture(has_mouse)?;
        self.keys = Some(InputReader::open(InputParser::default())?);
        stopped.map_err(io::Error::from)?;
        self.invalidate()
    }
}

/// Delivers input and resize events. A dedicated thread reads the input, so that a busy event loop
/// cannot make escape sequences time out.
struct InputReader {
    events: UnboundedReceiver<UiEvent>,
    resized: Signal,
    /// Closing this pipe stops the reader thread.
    stop: Option<PipeWriter>,
    thread: Option<JoinHandle<()>>,
}

impl InputReader {
    fn open(input: InputParser) -> io::Result<Self> {
        let tty = open_terminal()?;
        let (stopped, stop) = io::pipe()?;
        let (sender, events) = unbounded_channel();
        let thread = std::thread::Builder::new().name("keys".into()).spawn(move || {
            // On error the event channel closes, which tells the event loop that the terminal is
            // gone.
            let _ = read_keys(input, &tty, &stopped, &sender);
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

impl Drop for InputReader {
    fn drop(&mut self) {
        drop(self.stop.take());
        // Wait for the input thread, so that it cannot consume a key meant for the shell. This
        // cannot hang, because the thread's reads never block.
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Returns the terminal that keys are read from. Standard input may be a pipe while the screen is
/// shown.
fn open_terminal() -> io::Result<OwnedFd> {
    let stdin = io::stdin();
    if stdin.is_terminal() && supports_poll(&stdin) {
        return stdin.as_fd().try_clone_to_owned();
    }
    // macOS cannot poll `/dev/tty`, so first try the terminal's own device file. Opening that file
    // fails after `su`. In that case, fall back to `/dev/tty`.
    let by_name = rustix::termios::ttyname(io::stdout(), Vec::new())
        .and_then(|name| rustix::fs::open(name, OFlags::RDONLY | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty()));
    by_name.or_else(|_| File::open("/dev/tty").map(OwnedFd::from))
}

/// Returns whether `poll` accepts `terminal`. On macOS, `poll` rejects a descriptor that was opened
/// as `/dev/tty`, as in `raft-tui </dev/tty`.
fn supports_poll(terminal: &io::Stdin) -> bool {
    let mut polled = [PollFd::new(terminal, PollFlags::IN)];
    poll(&mut polled, Some(&Timespec::default())).is_ok() && !polled[0].revents().contains(PollFlags::NVAL)
}

/// Reads input until the `stopped` pipe or the terminal is closed.
fn read_keys(
    mut input: InputParser,
    tty: &OwnedFd,
    stopped: &PipeReader,
    sender: &UnboundedSender<UiEvent>,
) -> io::Result<()> {
    let opened = Instant::now();
    let mut bytes = [0; 4096];
    let now = || RealTime::after(opened.elapsed());
    loop {
        let left = input.deadline().map(|due| due.since(now()));
        let left = left.and_then(|left| Timespec::try_from(left).ok());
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
        // Handle timeouts only when no input is waiting.
        if waiting[0].revents().is_empty() {
            input.expire(now(), &mut events);
        } else {
            match rustix::io::read(tty, &mut bytes) {
                Ok(0) => return Ok(()),
                Ok(count) => input.read(&bytes[..count], now(), &mut events),
                Err(Errno::INTR | Errno::AGAIN) => {}
                Err(error) => return Err(error.into()),
            }
        }
        for event in events {
            if sender.send(event).is_err() {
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

/// Returns the terminal's width and height. A serial console may report 0x0.
fn size() -> io::Result<(u16, u16)> {
    let (width, height) = crossterm::terminal::size()?;
    if width > 0 && height > 0 {
        return Ok((width, height));
    }
    Ok((size_variable("COLUMNS").unwrap_or(80), size_variable("LINES").unwrap_or(24)))
}

fn size_variable(name: &str) -> Option<u16> {
    std::env::var(name).ok()?.parse().ok().filter(|cells| (1..=1_000).contains(cells))
}

fn enter() -> io::Result<()> {
    enable_raw_mode()?;
    IS_RAW.store(true, Ordering::SeqCst);

    // Without an alternate screen, as in GNU screen, the shell's text would show through blank cells.
    execute!(io::stdout(), EnterAlternateScreen, Clear(ClearType::All), EnableBracketedPaste, Hide)
        .inspect_err(|_| restore())
}

/// Returns the width of standard output, if it is a terminal that can erase rows.
pub(crate) fn erasable_width() -> Option<usize> {
    if !io::IsTerminal::is_terminal(&io::stdout()) || std::env::var_os("TERM").is_none_or(|term| term == "dumb") {
        return None;
    }
    let (columns, _) = crossterm::terminal::size().ok()?;
    (columns > 0).then_some(usize::from(columns))
}

/// Erases the rows that were printed last.
pub(crate) fn erase_rows(rows: usize, out: &mut dyn Write) -> io::Result<()> {
    if rows == 0 {
        return Ok(());
    }
    write!(out, "{}{}", MoveUp(rows.try_into().unwrap_or(u16::MAX)), Clear(ClearType::FromCursorDown))
}

/// Restores the terminal if it is in raw mode. Errors are ignored, because they cannot be
/// displayed.
pub fn restore() {
    if IS_RAW.swap(false, Ordering::SeqCst) {
        let mut out = io::stdout();
        if HAS_MOUSE.swap(false, Ordering::SeqCst) {
            let _ = out.write_all(MOUSE_OFF.as_bytes());
        }
        if HAS_TITLE.swap(false, Ordering::SeqCst) {
            // A terminal without a stack of titles is left with none, instead of with a state that has passed.
            let _ = write!(out, "\x1b]2;\x1b\\{RESTORE_TITLE}");
        }

        // Without an alternate screen, the last frame stays, and the prompt belongs below it.
        let last_row = size().map_or(0, |(_, height)| height.saturating_sub(1));
        let _ = queue!(out, ResetColor, MoveTo(0, last_row), Clear(ClearType::CurrentLine));
        let _ = execute!(out, DisableBracketedPaste, LeaveAlternateScreen, Show);
        let _ = out.flush();
        let _ = disable_raw_mode();
    }
}

/// Makes the backend write colors even if `NO_COLOR` is set. The theme handles that variable
/// itself.
pub(super) fn force_colors() {
    force_color_output(true);
}
