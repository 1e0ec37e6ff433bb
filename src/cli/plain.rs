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
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};

use super::lines::{InputLine, LineFormat};
use super::repeats::EventCollapser;
use super::{Exit, notes, stdio};
use crate::diagnosis;
use crate::machine::CommandSet;
use crate::model::grammar::{Grammar, GrammarError};
use crate::model::impact::{self, Impact};
use crate::model::{
    Answer, ClusterEventKind, ClusterView, Feature, Hosting, NodeView, Observation, Operation, OperationId, Request,
};
use crate::raft::{EventKind, Index};
use crate::session::handle::is_settled;
use crate::session::{Channels, Session};
use crate::util::input::{COMMAND_LINE, SKIP_BYTES_MAX, check_line, endless_line};
use crate::util::text::shell_word;

/// The prefix of a command whose failure does not affect the exit code.
pub(crate) const TRY: &str = "try ";

/// The capacity of the output queue, in lines.
const QUEUE_CAPACITY: usize = 4_096;
/// The part of the output queue that is reserved for responses.
const RESERVED_FOR_RESPONSES: usize = 16;
/// On a normal exit, stopping the cluster and flushing the output may each take this long.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for stopping the cluster after a signal. It is short because the program must then
/// exit within a second.
const INTERRUPTED_STOP_TIMEOUT: Duration = Duration::from_millis(550);
/// The timeout for flushing the output after a signal.
const INTERRUPTED_WRITE_TIMEOUT: Duration = Duration::from_millis(200);

/// How long after the start of the session `status` and `why` may still wait for the nodes to start.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Why the program runs in plain mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlainMode {
    /// The user has asked for it.
    Requested,
    /// It stands in for the dashboard. The status then has the dashboard's figures, and is printed
    /// if the input has no command.
    NoTerminal,
}

/// The reason that the session ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EndReason {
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
/// Returns [`Exit::Violation`] after a safety violation, [`Exit::Io`] if the output could not be
/// written, and otherwise the code of the first command that failed.
pub(crate) async fn run_plain<R, W>(
    session: Session,
    input: R,
    output: W,
    form: LineFormat,
    mode: PlainMode,
    end: impl Future<Output = ()>,
) -> Exit
where
    R: AsyncBufRead + Send + Unpin + 'static,
    W: AsyncWrite + Send + Unpin + 'static,
{
    let (lines, queued) = mpsc::channel(QUEUE_CAPACITY);
    let writer = tokio::spawn(write_lines(output, queued));
    let (read, commands) = mpsc::channel(1);
    let reader = tokio::spawn(read_lines(input, read, "write other bytes as \\xNN between quotes"));
    let first = form.start(&session.view.borrow());
    let mut plain = Plain {
        view: session.view.clone(),
        commands: session.commands,
        channels: session.into_channels(),
        form,
        lines,
        mode,
        pending: None,
        held: None,
        start_deadline: Some(Instant::now() + START_TIMEOUT),
        has_input: false,
        repeats: EventCollapser::new(form),
        last_id: 0,
        last_event_number: 0,
        missed: 0,
        failure: None,
        has_violation: false,
    };
    plain.print(first);
    let ending = plain.serve(commands, end).await;
    reader.abort();
    plain.finish(ending, writer).await
}

/// A command that has been sent and has no response yet.
struct PendingCommand {
    id: OperationId,
    input_line: InputLine,
    operation: Operation,
}

struct Plain {
    channels: Channels,
    view: watch::Receiver<Arc<ClusterView>>,
    commands: &'static dyn CommandSet,
    form: LineFormat,
    lines: mpsc::Sender<String>,
    mode: PlainMode,
    pending: Option<PendingCommand>,
    /// The pending command's request, while it waits for the nodes to start.
    held: Option<Request>,
    /// Until when a request may be held, or `None` once the nodes have started.
    start_deadline: Option<Instant>,
    has_input: bool,
    repeats: EventCollapser,
    last_id: OperationId,
    last_event_number: u64,
    missed: u64,
    failure: Option<Exit>,
    has_violation: bool,
}

impl Plain {
    async fn serve(&mut self, mut commands: mpsc::Receiver<ReadLine>, end: impl Future<Output = ()>) -> EndReason {
        let mut end = pin!(end);
        let output = self.lines.clone();
        loop {
            tokio::select! {
                () = &mut end => return EndReason::Interrupted,
                () = output.closed() => return EndReason::OutputClosed,
                observation = self.channels.observations.recv() => match observation {
                    Some(observation) => {
                        if self.observe(observation) {
                            return EndReason::Quit;
                        }
                    }
                    None if matches!(self.pending, Some(PendingCommand { operation: Operation::Quit, .. })) => return EndReason::Quit,
                    None => return EndReason::ClusterGone,
                },
                () = started(self.view.clone(), self.start_deadline), if self.held.is_some() => {
                    self.start_deadline = None;
                    if let Some(request) = self.held.take() {
                        self.send(request);
                    }
                }
                read = next_command(&output, &mut commands), if self.pending.is_none() => match read {
                    Some(read) => self.begin(read),
                    None if self.mode == PlainMode::NoTerminal && !self.has_input => {
                        self.begin(ReadLine::Line(InputLine { line: 0, text: "status".to_owned() }));
                    }
                    None => return EndReason::InputEnded,
                },
            }
        }
    }

    /// Starts the command on an input line, or prints why the line is rejected.
    fn begin(&mut self, read: ReadLine) {
        self.has_input |= !matches!(&read, ReadLine::Line(line) if line.text.trim().is_empty());
        let input_line = match read {
            ReadLine::Line(input_line) => input_line,
            ReadLine::Invalid(input_line, message) => return self.refuse(&input_line, &message),
        };
        let grammar = Grammar::new(self.commands);
        let mut words = input_line.text.split_whitespace();
        if words.next().is_some_and(|word| word.eq_ignore_ascii_case("help") || word == "?") {
            let about = words.next().unwrap_or_default().to_ascii_lowercase();
            match self.form.help(&input_line, grammar, &about) {
                Some(help) => self.print(help),
                None => self.refuse(&input_line, "no such command; `help` lists all commands"),
            }
            return;
        }
        let operation = match self.parse(input_line.text.strip_prefix(TRY).unwrap_or(&input_line.text)) {
            Ok(Some(operation)) => operation,
            Ok(None) => return,
            Err(error) => return self.refuse(&input_line, &error.message),
        };
        if let Some(message) = self.unconfirmed(&operation) {
            return self.refuse(&input_line, &message);
        }
        // Refuse operations that cannot finish while the cluster's clock is stopped. Commands run
        // one at a time, so such an operation would also block the `resume` that it waits for.
        let takes_time = matches!(
            operation,
            Operation::Submit { .. } | Operation::Read { .. } | Operation::Load { duration: Some(_), .. }
        );
        if takes_time && self.view.borrow().stopped {
            return self.refuse(&input_line, "the cluster's clock is stopped: `resume` first");
        }
        self.last_id += 1;
        self.pending = Some(PendingCommand { id: self.last_id, input_line, operation: operation.clone() });
        let judges_nodes = matches!(operation, Operation::Status | Operation::Why(_));
        let request = Request::new(self.last_id, operation);
        if judges_nodes && self.start_deadline.is_some() {
            self.held = Some(request);
        } else {
            self.send(request);
        }
    }

    fn parse(&self, line: &str) -> Result<Option<Operation>, GrammarError> {
        let grammar = Grammar::new(self.commands);
        let is_comment = line.trim_start().starts_with('#');
        match grammar.read_line(line) {
            Err(_) if !is_comment => grammar.parse_typed(line, &self.view.borrow()).map(Some),
            parsed => parsed,
        }
    }

    /// Sends the request of the pending command.
    fn send(&mut self, request: Request) {
        if self.channels.requests.try_send(request).is_err()
            && let Some(PendingCommand { input_line, .. }) = self.pending.take()
        {
            self.refuse(&input_line, "the cluster is not accepting commands right now");
        }
    }

    /// Returns an error message if `operation` is a risky membership change on an attached cluster.
    /// Such a change needs confirmation, for which plain mode cannot prompt.
    fn unconfirmed(&self, operation: &Operation) -> Option<String> {
        let view = self.view.borrow();
        if !matches!(operation, Operation::Members(_)) || view.session.hosting != Hosting::Attached {
            return None;
        }
        let Impact { line, count, confirmation, .. } =
            impact::estimate(&view, operation).filter(|impact| !impact.is_mild())?;
        Some(format!(
            "{count}; to proceed, use `raft-tui ctl {} --confirm {}`",
            shell_word(&line),
            shell_word(&confirmation)
        ))
    }

    fn refuse(&mut self, input_line: &InputLine, message: &str) {
        self.failure.get_or_insert(Exit::Failed);
        self.print(self.form.rejection(input_line, message));
    }

    /// Prints an event or a response. Returns true if `quit` has completed.
    fn observe(&mut self, observation: Observation) -> bool {
        match observation {
            Observation::Event(cluster_event) => {
                // A gap in the event numbers means that the session has dropped events.
                if self.last_event_number > 0 {
                    self.missed += cluster_event.number.saturating_sub(self.last_event_number + 1);
                }
                self.last_event_number = cluster_event.number;
                if let ClusterEventKind::Node { event, .. } = &cluster_event.kind {
                    self.has_violation |= matches!(event.kind, EventKind::Violated { .. });
                }
                let unix_time = self.view.borrow().unix_time_at(cluster_event.at);
                for line in self.repeats.lines(&cluster_event, unix_time) {
                    self.print_event(line);
                }
                false
            }
            Observation::Branch { .. } => false,
            Observation::Answered { id, answer } => {
                let Some(PendingCommand { input_line, operation, .. }) =
                    self.pending.take_if(|command| command.id == id)
                else {
                    return false;
                };
                let exit = Exit::from_answer(&operation, &answer, &self.view.borrow(), self.commands);
                if exit != Exit::Success && !input_line.text.starts_with(TRY) {
                    self.failure.get_or_insert(exit);
                }
                self.print(match &answer {
                    Answer::Status(view) if self.mode == PlainMode::NoTerminal && view.has(Feature::Messages) => {
                        self.form.status_with_messages(view)
                    }
                    _ => self.form.response(&input_line, &answer, self.commands),
                });
                if let Some(note) = notes::on_preview(&answer, self.commands) {
                    stdio::report(note);
                }
                operation == Operation::Quit && answer.is_ok()
            }
        }
    }

    /// Queues the line of an event, or counts the event as missed if the queue is nearly full.
    fn print_event(&mut self, line: String) {
        if self.lines.capacity() <= RESERVED_FOR_RESPONSES {
            self.missed += 1;
        } else {
            self.print(line);
        }
    }

    /// Queues a line. The caller must ensure that the queue has space.
    fn print(&mut self, line: String) {
        if self.missed > 0 && self.lines.capacity() > 1 {
            let missed = self.form.missed(std::mem::take(&mut self.missed));
            // Sending fails only if the output is closed, which ends the session anyway.
            let _ = self.lines.try_send(missed);
        }
        let _ = self.lines.try_send(line);
    }

    async fn finish(mut self, ending: EndReason, writer: JoinHandle<io::Result<()>>) -> Exit {
        let (stop_timeout, write_timeout) = match ending {
            EndReason::InputEnded | EndReason::Quit | EndReason::ClusterGone => (EXIT_TIMEOUT, EXIT_TIMEOUT),
            EndReason::Interrupted | EndReason::OutputClosed => (INTERRUPTED_STOP_TIMEOUT, INTERRUPTED_WRITE_TIMEOUT),
        };
        match ending {
            EndReason::InputEnded | EndReason::Interrupted | EndReason::OutputClosed => {
                if let Some(PendingCommand { input_line, .. }) = self.pending.take() {
                    self.failure.get_or_insert(Exit::Inconclusive);
                    self.refuse(&input_line, "interrupted before the response arrived");
                }
                // If the cluster does not stop in time, it stops when the process exits.
                let _ = timeout(stop_timeout, self.stop()).await;
            }
            EndReason::ClusterGone => {
                let input_line = self.pending.take().map(|command| command.input_line);
                let input_line = input_line.unwrap_or_else(|| InputLine { line: 0, text: String::new() });
                self.failure.get_or_insert(Exit::Inconclusive);
                self.refuse(&input_line, "the cluster has stopped");
            }
            EndReason::Quit => {}
        }
        for line in self.repeats.finish() {
            self.print_event(line);
        }
        let Self { lines, failure, has_violation, .. } = self;
        drop(lines);
        let written = timeout(write_timeout, writer).await;
        let broken_pipe = |error: &io::Error| error.kind() == io::ErrorKind::BrokenPipe;
        match written {
            _ if has_violation => Exit::Violation,
            Ok(Ok(Err(error))) if !broken_pipe(&error) => Exit::Io,
            _ if let Some(failure) = failure => failure,
            // The output was closed before the input ended. Report a failure, because the remaining
            // commands did not run.
            _ if ending == EndReason::OutputClosed => Exit::Io,
            _ => Exit::Success,
        }
    }

    /// Stops the cluster, and keeps printing events until it has stopped.
    async fn stop(&mut self) {
        self.last_id += 1;
        let id = self.last_id;
        if self.channels.requests.send(Request::new(id, Operation::Quit)).await.is_err() {
            return;
        }
        while let Some(observation) = self.channels.observations.recv().await {
            if matches!(&observation, Observation::Answered { id: answered, .. } if *answered == id) {
                return;
            }
            self.observe(observation);
        }
    }
}

/// Waits until the nodes have started, at most until `deadline`. This function is cancel-safe.
async fn started(mut view: watch::Receiver<Arc<ClusterView>>, deadline: Option<Instant>) {
    if let Some(deadline) = deadline {
        let _ = timeout_at(deadline, view.wait_for(|view| has_started(view))).await;
    }
}

/// A line of the input.
#[derive(Debug)]
pub(super) enum ReadLine {
    Line(InputLine),
    /// A line that is unreadable, too long or not UTF-8, with the error message.
    Invalid(InputLine, String),
}

/// Waits until the output queue has space for a response, and returns the next command. This
/// function is cancel-safe.
async fn next_command(output: &mpsc::Sender<String>, commands: &mut mpsc::Receiver<ReadLine>) -> Option<ReadLine> {
    match output.reserve_many(RESERVED_FOR_RESPONSES).await {
        Ok(permits) => drop(permits),
        // The output is closed. Wait forever, because another branch of the caller's `select!`
        // handles that.
        Err(_) => std::future::pending().await,
    }
    commands.recv().await
}

/// Sends each input line to `commands`. `encoding_hint` is the hint shown for invalid UTF-8.
pub(super) async fn read_lines(
    mut input: impl AsyncBufRead + Unpin,
    commands: mpsc::Sender<ReadLine>,
    encoding_hint: &'static str,
) {
    let mut bytes = Vec::new();
    for line in 1.. {
        let input_line = |text: &str| InputLine { line, text: text.to_owned() };
        let read = match next_line(&mut input, &mut bytes).await {
            Ok(0) => return,
            Ok(_) => match check_line(line, &bytes, COMMAND_LINE).map(str::from_utf8) {
                Ok(Ok(text)) => ReadLine::Line(input_line(text)),
                Ok(Err(_)) => ReadLine::Invalid(
                    input_line(&String::from_utf8_lossy(&bytes)),
                    format!("the line is not UTF-8; {encoding_hint}"),
                ),
                Err(error) => ReadLine::Invalid(input_line("..."), error.to_string()),
            },
            Err(error) => {
                let _ = commands
                    .send(ReadLine::Invalid(input_line("..."), format!("reading commands failed: {error}")))
                    .await;
                return;
            }
        };
        if commands.send(read).await.is_err() {
            return;
        }
    }
}

/// Reads the next line into `bytes`, or the start of an overlong one, and returns how much that is.
/// If `bytes` still holds the start of an overlong line, the rest of that line is skipped first.
async fn next_line(mut input: impl AsyncBufRead + Unpin, bytes: &mut Vec<u8>) -> io::Result<usize> {
    let mut skipped_bytes = 0;
    loop {
        let continues_line = bytes.len() as u64 > COMMAND_LINE.bytes && !bytes.ends_with(b"\n");
        bytes.clear();
        let count = (&mut input).take(COMMAND_LINE.bytes + 1).read_until(b'\n', bytes).await?;
        if !continues_line {
            return Ok(count);
        }

        skipped_bytes += count as u64;
        if skipped_bytes >= SKIP_BYTES_MAX {
            return Err(endless_line());
        }
    }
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

/// Returns whether the nodes have had their time to start, so that a verdict on them means something.
///
/// Nodes that the console has started need their first election and its first entry too. That may
/// never come once a fault or a stopped clock has interfered.
fn has_started(view: &ClusterView) -> bool {
    if view.session.hosting == Hosting::Attached {
        return is_settled(view);
    }
    if view.stopped || !view.history.interruptions.is_empty() {
        return true;
    }
    if !view.faults.is_empty() || view.nodes.iter().any(NodeView::is_stopped_by_fault) {
        return view.nodes.iter().all(|node| node.is_running() || node.is_stopped_by_fault());
    }
    let has_applied = |node: &NodeView| node.is_learner || (node.is_running() && node.applied != Some(Index::ZERO));
    is_settled(view) && diagnosis::verdict(view).is_healthy() && view.nodes.iter().all(has_applied)
}
