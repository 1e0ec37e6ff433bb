//! The `--plain` front end, which reads one command per line and prints responses and events.
//!
//! Commands run one at a time, and events are printed as they arrive. The output contains no escape
//! sequences.
//!
//! A slow reader never blocks the cluster. Events that do not fit into the output queue are dropped
//! and counted. Responses are never dropped, because a command starts only when the queue has
//! space.

use std::io;
use std::pin::pin;
use std::time::Duration;

use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::Exit;
use super::lines::{Form, InputLine};
use super::repeats::Repeats;
use crate::model::grammar::Grammar;
use crate::model::impact::{self, Impact};
use crate::model::{ClusterEventKind, Hosting, Observation, Operation, OperationId, Request};
use crate::raft::EventKind;
use crate::session::Session;
use crate::util::input::{COMMAND_LINE, SKIP_BYTES_MAX, check_line};
use crate::util::text::shell_word;

/// The capacity of the output queue, in lines.
const LINES_WAITING: usize = 4_096;
/// The part of the output queue that is reserved for responses.
const KEPT_FOR_ANSWERS: usize = 16;
/// The timeout for stopping the cluster, and again for flushing the output, on a normal exit.
const PATIENCE: Duration = Duration::from_secs(5);
/// The timeout for stopping the cluster after a signal, when the program must exit within a second.
const HURRY_STOP: Duration = Duration::from_millis(550);
/// The timeout for flushing the output after a signal.
const HURRY_WRITE: Duration = Duration::from_millis(200);

/// The reason that the session ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    InputEnded,
    /// The `quit` command has completed.
    Quit,
    Interrupted,
    OutputClosed,
    /// The cluster stopped unexpectedly.
    ClusterGone,
}

/// Runs a session until the input ends, `quit` completes, the output closes or `end` completes.
///
/// Returns [`Exit::Broken`] after a safety violation, [`Exit::Failed`] if a command failed or got
/// no response, and [`Exit::Io`] if the output could not be written.
pub async fn run_plain<R, W>(session: Session, input: R, output: W, form: Form, end: impl Future<Output = ()>) -> Exit
where
    R: AsyncBufRead + Send + Unpin + 'static,
    W: AsyncWrite + Send + Unpin + 'static,
{
    let (lines, taken) = mpsc::channel(LINES_WAITING);
    let writer = tokio::spawn(write_lines(output, taken));
    let (read, commands) = mpsc::channel(1);
    let reader = tokio::spawn(read_lines(input, read, "write other bytes as \\xNN between quotes"));
    let first = form.start(&session.view.borrow());
    let mut plain = Plain {
        session,
        form,
        lines,
        waiting: None,
        repeats: Repeats::new(form),
        last_id: 0,
        last_happened: 0,
        missed: 0,
        failed: false,
        broken: false,
    };
    plain.say(first);
    let ending = plain.serve(commands, end).await;
    reader.abort();
    plain.finish(ending, writer).await
}

/// A command that has been sent and has no response yet.
struct PendingCommand {
    id: OperationId,
    asked: InputLine,
    is_quit: bool,
}

struct Plain {
    session: Session,
    form: Form,
    lines: mpsc::Sender<String>,
    waiting: Option<PendingCommand>,
    repeats: Repeats,
    last_id: OperationId,
    last_happened: u64,
    missed: u64,
    failed: bool,
    broken: bool,
}

impl Plain {
    async fn serve(&mut self, mut commands: mpsc::Receiver<Read>, end: impl Future<Output = ()>) -> Ending {
        let mut end = pin!(end);
        let output = self.lines.clone();
        loop {
            tokio::select! {
                () = &mut end => return Ending::Interrupted,
                () = output.closed() => return Ending::OutputClosed,
                observation = self.session.observations.recv() => match observation {
                    Some(observation) => {
                        if self.observe(observation) {
                            return Ending::Quit;
                        }
                    }
                    None if matches!(self.waiting, Some(PendingCommand { is_quit: true, .. })) => return Ending::Quit,
                    None => return Ending::ClusterGone,
                },
                read = next_command(&output, &mut commands), if self.waiting.is_none() => match read {
                    Some(read) => self.begin(read),
                    None => return Ending::InputEnded,
                },
            }
        }
    }

    /// Starts the command on an input line, or prints why the line is rejected.
    fn begin(&mut self, read: Read) {
        let asked = match read {
            Read::Line(asked) => asked,
            Read::Wrong(asked, why) => return self.refuse(&asked, &why),
        };
        let grammar = Grammar::new(self.session.commands);
        let mut words = asked.text.split_whitespace();
        if words.next().is_some_and(|word| word.eq_ignore_ascii_case("help") || word == "?") {
            let about = words.next().unwrap_or_default().to_ascii_lowercase();
            match self.form.help(&asked, grammar, &about) {
                Some(help) => self.say(help),
                None => self.refuse(&asked, "no such command; `help` lists all commands"),
            }
            return;
        }
        let operation = match grammar.read_line(&asked.text) {
            Ok(Some(operation)) => operation,
            Ok(None) => return,
            Err(error) => return self.refuse(&asked, &error.sentence),
        };
        if let Some(why) = self.unconfirmed(&operation) {
            return self.refuse(&asked, &why);
        }
        // With a stopped clock these operations never finish, and would block the `resume` command.
        let takes_time = matches!(
            operation,
            Operation::Submit { .. } | Operation::Read { .. } | Operation::Load { duration_us: Some(_), .. }
        );
        if takes_time && self.session.view.borrow().stopped {
            return self.refuse(&asked, "the cluster's clock is stopped: `resume` first");
        }
        let is_quit = operation == Operation::Quit;
        self.last_id += 1;
        match self.session.operations.try_send(Request::new(self.last_id, operation)) {
            Ok(()) => self.waiting = Some(PendingCommand { id: self.last_id, asked, is_quit }),
            Err(_) => self.refuse(&asked, "the cluster is not accepting commands right now"),
        }
    }

    /// Returns an error message for a risky membership change on an existing cluster, because plain
    /// mode cannot ask for confirmation.
    fn unconfirmed(&self, operation: &Operation) -> Option<String> {
        let view = self.session.view.borrow();
        if !matches!(operation, Operation::Members(_)) || view.session.hosting != Hosting::Attached {
            return None;
        }
        let Impact { line, count, wants, .. } = impact::of(&view, operation).filter(|impact| !impact.is_mild())?;
        Some(format!("{count}; to proceed, use `raft-tui ctl {} --confirm {}`", shell_word(&line), shell_word(&wants)))
    }

    fn refuse(&mut self, asked: &InputLine, why: &str) {
        self.failed = true;
        self.say(self.form.wrong(asked, why));
    }

    /// Prints an event or a response. Returns true if `quit` has completed.
    fn observe(&mut self, observation: Observation) -> bool {
        match observation {
            Observation::Event(happened) => {
                // A gap in the event numbers means that the session has dropped events.
                if self.last_happened > 0 {
                    self.missed += happened.number.saturating_sub(self.last_happened + 1);
                }
                self.last_happened = happened.number;
                if let ClusterEventKind::Node { event, .. } = &happened.what {
                    self.broken |= matches!(event.kind, EventKind::Violated { .. });
                }
                let unix_us = self.session.view.borrow().unix_us_at(happened.at_us);
                for line in self.repeats.lines(&happened, unix_us) {
                    self.tell(line);
                }
                false
            }
            Observation::Branch { .. } => false,
            Observation::Answered { id, answer } => {
                let Some(PendingCommand { asked, is_quit, .. }) = self.waiting.take_if(|command| command.id == id)
                else {
                    return false;
                };
                self.failed |= !answer.is_success(self.session.commands);
                self.say(self.form.answered(&asked, &answer, self.session.commands));
                is_quit && answer.is_good()
            }
        }
    }

    /// Queues the line of an event, or counts the event as missed if the queue is nearly full.
    fn tell(&mut self, line: String) {
        if self.lines.capacity() <= KEPT_FOR_ANSWERS {
            self.missed += 1;
        } else {
            self.say(line);
        }
    }

    /// Queues a line. The caller must ensure that the queue has space.
    fn say(&mut self, line: String) {
        if self.missed > 0 && self.lines.capacity() > 1 {
            let missed = self.form.missed(std::mem::take(&mut self.missed));
            // Sending fails only if the output is closed, which ends the session anyway.
            let _ = self.lines.try_send(missed);
        }
        let _ = self.lines.try_send(line);
    }

    async fn finish(mut self, ending: Ending, writer: JoinHandle<io::Result<()>>) -> Exit {
        let (stop_within, write_within) = match ending {
            Ending::InputEnded | Ending::Quit | Ending::ClusterGone => (PATIENCE, PATIENCE),
            Ending::Interrupted | Ending::OutputClosed => (HURRY_STOP, HURRY_WRITE),
        };
        match ending {
            Ending::InputEnded | Ending::Interrupted | Ending::OutputClosed => {
                if let Some(PendingCommand { asked, .. }) = self.waiting.take() {
                    self.refuse(&asked, "interrupted before the response arrived");
                }
                // If the cluster does not stop in time, it ends when the process exits.
                let _ = timeout(stop_within, self.stop()).await;
            }
            Ending::ClusterGone => {
                let asked = self.waiting.take().map(|command| command.asked);
                let asked = asked.unwrap_or_else(|| InputLine { line: 0, text: String::new() });
                self.refuse(&asked, "the cluster has stopped");
            }
            Ending::Quit => {}
        }
        for line in self.repeats.rest() {
            self.tell(line);
        }
        let Self { lines, failed, broken, .. } = self;
        drop(lines);
        let written = timeout(write_within, writer).await;
        let broken_pipe = |error: &io::Error| error.kind() == io::ErrorKind::BrokenPipe;
        match written {
            _ if broken => Exit::Broken,
            Ok(Ok(Err(error))) if !broken_pipe(&error) => Exit::Io,
            _ if failed => Exit::Failed,
            // A closed output is a failure, because the remaining commands were not run.
            _ if ending == Ending::OutputClosed => Exit::Io,
            _ => Exit::Fine,
        }
    }

    /// Stops the cluster, and keeps printing events until it has stopped.
    async fn stop(&mut self) {
        self.last_id += 1;
        let id = self.last_id;
        if self.session.operations.send(Request::new(id, Operation::Quit)).await.is_err() {
            return;
        }
        while let Some(observation) = self.session.observations.recv().await {
            if matches!(&observation, Observation::Answered { id: answered, .. } if *answered == id) {
                return;
            }
            self.observe(observation);
        }
    }
}

/// A line of the input.
#[derive(Debug)]
pub(super) enum Read {
    Line(InputLine),
    /// A line that is unreadable, too long or not UTF-8, with the error message.
    Wrong(InputLine, String),
}

/// Waits until the output queue has space for a response, and returns the next command. This
/// function is cancel-safe.
async fn next_command(output: &mpsc::Sender<String>, commands: &mut mpsc::Receiver<Read>) -> Option<Read> {
    match output.reserve_many(KEPT_FOR_ANSWERS).await {
        Ok(room) => drop(room),
        // The caller's `select!` detects the closed output in another branch.
        Err(_) => std::future::pending().await,
    }
    commands.recv().await
}

/// Sends each input line to `commands`. `other_bytes` is the hint shown for invalid UTF-8.
pub(super) async fn read_lines(
    mut input: impl AsyncBufRead + Unpin,
    commands: mpsc::Sender<Read>,
    other_bytes: &'static str,
) {
    let mut bytes = Vec::new();
    for line in 1.. {
        bytes.clear();
        let asked = |text: &str| InputLine { line, text: text.to_owned() };
        let read = match (&mut input).take(COMMAND_LINE.bytes + 1).read_until(b'\n', &mut bytes).await {
            Ok(0) => return,
            Ok(_) => match check_line(line, &bytes, COMMAND_LINE).map(str::from_utf8) {
                Ok(Ok(text)) => Read::Line(asked(text)),
                Ok(Err(_)) => Read::Wrong(
                    asked(&String::from_utf8_lossy(&bytes)),
                    format!("the line is not UTF-8; {other_bytes}"),
                ),
                Err(error) => Read::Wrong(asked("..."), error.to_string()),
            },
            Err(error) => {
                let _ = commands.send(Read::Wrong(asked("..."), format!("reading commands failed: {error}"))).await;
                return;
            }
        };
        let is_overlong = bytes.len() as u64 > COMMAND_LINE.bytes && !bytes.ends_with(b"\n");
        if commands.send(read).await.is_err() || (is_overlong && !skip_line((&mut input).take(SKIP_BYTES_MAX)).await) {
            return;
        }
    }
}

/// Discards the rest of the current line. Returns false if the input ends first.
async fn skip_line(mut input: impl AsyncBufRead + Unpin) -> bool {
    while let Ok(buffer @ [_, ..]) = input.fill_buf().await {
        let end = buffer.iter().position(|byte| *byte == b'\n');
        let used = end.map_or(buffer.len(), |end| end + 1);
        input.consume(used);
        if end.is_some() {
            return true;
        }
    }
    false
}

async fn write_lines(mut output: impl AsyncWrite + Unpin, mut lines: mpsc::Receiver<String>) -> io::Result<()> {
    let mut waiting = Vec::new();
    while lines.recv_many(&mut waiting, 256).await > 0 {
        let mut text = waiting.join("\n");
        waiting.clear();
        text.push('\n');
        output.write_all(text.as_bytes()).await?;
        output.flush().await?;
    }
    Ok(())
}
