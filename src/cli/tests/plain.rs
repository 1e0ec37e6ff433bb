//! Tests plain mode against a mock session.

use crate::node::ClientOutcome;
use crate::raft::{Cause, Configuration, Event, EventKind, Index, LogPosition, NodeId, Term};
use crate::session::{Channels, Session};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime, UnixTime};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use crate::cli::Exit;
use crate::cli::lines::LineFormat;
use crate::cli::plain::{PlainMode, run_plain};
use crate::diagnosis::report::VERSION;
use crate::machine::default_commands;
use crate::model::{
    Answer, ClientsView, ClusterEvent, ClusterEventKind, ClusterView, Condition, Observation, Operation, Pace, Request,
    SafetyView, SessionMode, SessionView,
};
use bytes::Bytes;
use tokio::io::{AsyncWrite, AsyncWriteExt, BufReader, DuplexStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

const N3: NodeId = NodeId(3);

fn view() -> ClusterView {
    ClusterView {
        engine: Arc::new(crate::model::EngineInfo::native()),
        branch: String::new(),
        version: 1,
        name: "demo".into(),
        now: ClusterTime::from_millis(1_234),
        real_now: RealTime::ZERO,
        unix_time: UnixTime::from_secs(1_797_951_600),
        pace: Pace::INTERACTIVE,
        stopped: false,
        seed: 42,
        nodes: Vec::new(),
        members: Configuration::unknown(),
        faults: Vec::new(),
        links: Vec::new(),
        load: None,
        clients: ClientsView::default(),
        data_dir: "memory".into(),
        dropped_details: 0,
        alarms: Vec::new(),
        safety: SafetyView::default(),
        session: SessionView { mode: SessionMode::Owner, ..SessionView::default() },
        history: Arc::default(),
        forecast_log: Arc::default(),
        ..ClusterView::default()
    }
}

/// An output that collects everything written to it.
#[derive(Clone, Default)]
struct CapturedOutput(Arc<Mutex<Vec<u8>>>);

impl CapturedOutput {
    fn lines(&self) -> Vec<String> {
        let text = String::from_utf8(self.0.lock().expect("the lock should not be poisoned").clone())
            .expect("the output should be UTF-8");
        text.lines().map(str::to_owned).collect()
    }
}

impl AsyncWrite for CapturedOutput {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.0.lock().expect("the lock should not be poisoned").extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// An output whose writes fail with the given error kind. With `None`, they block forever.
struct BrokenOutput(Option<io::ErrorKind>);

impl AsyncWrite for BrokenOutput {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, _: &[u8]) -> Poll<io::Result<usize>> {
        self.0.map_or(Poll::Pending, |kind| Poll::Ready(Err(kind.into())))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Runs plain mode, and controls its input, output and session.
struct Harness {
    request: mpsc::Receiver<Request>,
    sender: mpsc::Sender<Observation>,
    input: Option<DuplexStream>,
    captured: CapturedOutput,
    end: Option<oneshot::Sender<()>>,
    task: JoinHandle<Exit>,
    _view: watch::Sender<Arc<ClusterView>>,
}

impl Harness {
    fn new(form: LineFormat) -> Self {
        let captured = CapturedOutput::default();
        Self::with_output(form, captured.clone(), captured)
    }

    fn with_output(
        form: LineFormat,
        captured: CapturedOutput,
        output: impl AsyncWrite + Send + Unpin + 'static,
    ) -> Self {
        let (operations, request) = mpsc::channel(16);
        let (sender, observations) = mpsc::channel(16);
        let (published, view) = watch::channel(Arc::new(view()));
        let capabilities = crate::support::views::ALL;
        let commands = default_commands();
        let session = Session::new(Channels { requests: operations, observations }, view, capabilities, commands);
        let (input, read) = tokio::io::duplex(1 << 16);
        let (end, ended) = oneshot::channel::<()>();
        let ended = async move {
            if ended.await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        let task = tokio::spawn(run_plain(session, BufReader::new(read), output, form, PlainMode::Requested, ended));
        Self { request, sender, input: Some(input), captured, end: Some(end), task, _view: published }
    }

    async fn write(&mut self, text: &str) {
        self.input
            .as_mut()
            .expect("the input should be open")
            .write_all(text.as_bytes())
            .await
            .expect("the input should be open");
    }

    async fn request(&mut self) -> Request {
        self.request.recv().await.expect("a request should arrive")
    }

    async fn answer(&self, id: u64, answer: Answer) {
        self.sender.send(Observation::Answered { id, answer }).await.expect("the receiver should be open");
    }

    async fn send_event(&self, kind: ClusterEventKind) {
        let event = Arc::new(ClusterEvent { number: 7, at: ClusterTime::from_millis(61_002), kind });
        self.sender.send(Observation::Event(event)).await.expect("the receiver should be open");
    }

    /// Closes the input, and answers the resulting `Quit` request. Returns the exit code and the
    /// output lines, without the first line.
    async fn end(mut self) -> (Exit, Vec<String>) {
        drop(self.input.take());
        let quit = self.request().await;
        assert_eq!(quit.operation, Operation::Quit);
        self.answer(quit.id, Answer::Done("all nodes stopped".into())).await;
        let task = self.task.await.expect("the task should not panic");
        (task, self.captured.lines().split_off(1))
    }
}

fn leads() -> ClusterEventKind {
    ClusterEventKind::Node {
        node: N3,
        event: Event { term: Term(8), cause: Cause::Tick, kind: EventKind::BecameLeader },
    }
}

async fn settle() {
    for _ in 0..50 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn first_output_line_shows_version_cluster_size_pace_seed_and_storage() {
    let harness = Harness::new(LineFormat::Text);
    settle().await;
    let expected =
        format!("raft-tui {}: cluster demo of 0 nodes, pace 1/5x, seed 42, data in memory", env!("CARGO_PKG_VERSION"));
    assert_eq!(harness.captured.lines(), [expected]);
    assert_eq!(harness.end().await, (Exit::Success, vec![]));
}

#[tokio::test(start_paused = true)]
async fn next_command_waits_for_previous_answer_while_events_keep_printing() {
    let mut harness = Harness::new(LineFormat::Text);
    harness.write("# who leads?\n\nwait leader\nsubmit SET a 1\n").await;
    let wait = harness.request().await;
    assert_eq!(wait.operation, Operation::Wait { condition: Condition::Leader, timeout: Duration::from_secs(30) });
    settle().await;
    assert!(harness.request.try_recv().is_err(), "the second waits for the answer to the first");
    harness.send_event(leads()).await;
    harness.answer(wait.id + 99, Answer::Done("an unrelated answer".into())).await;
    settle().await;
    assert_eq!(harness.captured.lines().len(), 2, "events should print while a command is pending");
    harness.answer(wait.id, Answer::Done("n3 leads term 8".into())).await;
    let submit = harness.request().await;
    assert!(matches!(submit.operation, Operation::Submit { via: None, .. }));
    let reply = Bytes::from_static(b"?");
    harness
        .answer(
            submit.id,
            Answer::Client {
                outcome: ClientOutcome::Applied { position: LogPosition::new(5, 8), reply },
                node: None,
                elapsed: ClusterDuration::from_millis(32),
            },
        )
        .await;
    let (exit, lines) = harness.end().await;
    assert_eq!(exit, Exit::Success);
    assert_eq!(lines[0], "01:01.002 n3 leads term 8: a majority voted for it (§5.2)");
    assert_eq!(lines[1], "= wait leader: n3 leads term 8");
    assert!(lines[2].starts_with("= submit SET a 1: "), "{}", lines[2]);
    assert!(lines[2].ends_with("(entry 5 of term 8, after 32ms)"), "{}", lines[2]);
    assert_eq!(lines.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn failed_command_is_marked_and_sets_exit_code() {
    let mut harness = Harness::new(LineFormat::Text);
    harness.write("crsh n2\nread k\nstop\n").await;
    let read = harness.request().await;
    harness.answer(read.id, Answer::TimedOut { message: "nobody \u{1b}[31mleads".into() }).await;
    let stop = harness.request().await;
    harness.answer(stop.id, Answer::Done("the clock is stopped".into())).await;
    let (exit, lines) = harness.end().await;
    assert_eq!(exit, Exit::Failed);
    assert_eq!(
        lines,
        [
            "! crsh n2: `crsh` is not a command: did you mean `crash`?",
            "! read k: timed out: nobody \\x1b[31mleads",
            "= stop: the clock is stopped"
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn invalid_or_overlong_line_is_rejected_and_input_continues() {
    let mut harness = Harness::new(LineFormat::Text);
    let input = harness.input.as_mut().expect("the input should be open");
    input.write_all(b"submit SET k \xff\x1b\n").await.expect("the input should be open");
    let long = "x".repeat(2_500_000) + "\r\n";
    let writing = async {
        input.write_all(long.as_bytes()).await.expect("the input should be open");
        input.write_all(b"help\r\nstop").await.expect("the input should be open");
    };
    writing.await;
    drop(harness.input.take());
    let stop = harness.request().await;
    assert_eq!(stop.operation, Operation::Stop, "a last line without its end counts");
    harness.answer(stop.id, Answer::Done("it stands".into())).await;
    let (exit, lines) = harness.end().await;
    assert_eq!(exit, Exit::Failed);
    assert_eq!(lines[0], "! submit SET k �\\x1b: the line is not UTF-8; write other bytes as \\xNN between quotes");
    assert_eq!(lines[1], "! ...: it is larger than 1 MiB, the limit for a line of commands");
    assert!(lines[2].starts_with("= submit [via NODE] COMMAND"), "{}", lines[2]);
    assert!(lines[2..lines.len() - 1].iter().all(|line| line.starts_with("= ")));
    assert_eq!(lines.last().map(String::as_str), Some("= stop: it stands"));
}

#[tokio::test(start_paused = true)]
async fn quit_skips_remaining_commands() {
    let mut harness = Harness::new(LineFormat::Text);
    harness.write("quit\nstatus\n").await;
    let quit = harness.request().await;
    assert_eq!(quit.operation, Operation::Quit);
    harness.answer(quit.id, Answer::Done("all nodes stopped".into())).await;
    let task = harness.task.await.expect("the task should not panic");
    assert_eq!(task, Exit::Success);
    assert_eq!(harness.captured.lines().split_off(1), ["= quit: all nodes stopped"]);
}

#[tokio::test(start_paused = true)]
async fn signal_exits_within_a_second_if_cluster_hangs() {
    let mut harness = Harness::new(LineFormat::Text);
    harness.write("wait leader\n").await;
    let _ = harness.request().await;
    let begun = tokio::time::Instant::now();
    harness.end.take().expect("the signal should be sent only once").send(()).expect("the receiver should be open");
    let task = harness.task.await.expect("the task should not panic");
    assert!(begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
    assert_eq!(task, Exit::Inconclusive, "a command was not answered");
    assert_eq!(harness.captured.lines().split_off(1), ["! wait leader: interrupted before the response arrived"]);
}

#[tokio::test(start_paused = true)]
async fn signal_between_commands_exits_successfully() {
    let mut harness = Harness::new(LineFormat::Text);
    settle().await;
    harness.end.take().expect("the signal should be sent only once").send(()).expect("the receiver should be open");
    let quit = harness.request().await;
    harness.answer(quit.id, Answer::Done("all nodes stopped".into())).await;
    assert_eq!(harness.task.await.expect("the task should not panic"), Exit::Success);
}

#[tokio::test(start_paused = true)]
async fn write_error_sets_io_exit_code() {
    for (kind, exit) in [(io::ErrorKind::BrokenPipe, Exit::Io), (io::ErrorKind::StorageFull, Exit::Io)] {
        let mut harness = Harness::with_output(LineFormat::Text, CapturedOutput::default(), BrokenOutput(Some(kind)));
        let quit = harness.request().await;
        assert_eq!(quit.operation, Operation::Quit);
        harness.answer(quit.id, Answer::Done("all nodes stopped".into())).await;
        assert_eq!(harness.task.await.expect("the task should not panic"), exit, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn blocked_output_does_not_block_cluster() {
    let mut harness = Harness::with_output(LineFormat::Text, CapturedOutput::default(), BrokenOutput(None));
    harness.write("wait leader\nstatus\n").await;
    let wait = harness.request().await;
    for _ in 0..20_000 {
        harness.send_event(leads()).await;
    }
    harness.answer(wait.id, Answer::Done("n3 leads term 8".into())).await;
    settle().await;
    assert!(harness.request.try_recv().is_err(), "no command is begun without room for its answer");
    harness.end.take().expect("the signal should be sent only once").send(()).expect("the receiver should be open");
    let begun = tokio::time::Instant::now();
    harness.task.await.expect("the task should not panic");
    assert!(begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn safety_violation_sets_exit_code() {
    let harness = Harness::new(LineFormat::Text);
    let kind = EventKind::Violated { evidence: "two leaders in term 8".into() };
    harness
        .send_event(ClusterEventKind::Node { node: N3, event: Event { term: Term(8), cause: Cause::Tick, kind } })
        .await;
    settle().await;
    let (exit, lines) = harness.end().await;
    assert_eq!(exit, Exit::Violation);
    assert_eq!(lines, ["01:01.002 n3 stops: safety violation: two leaders in term 8"]);
}

#[tokio::test(start_paused = true)]
async fn stopped_cluster_fails_pending_command() {
    let mut harness = Harness::new(LineFormat::Text);
    harness.write("wait leader\n").await;
    let _ = harness.request().await;
    drop(harness.sender);
    assert_eq!(harness.task.await.expect("the task should not panic"), Exit::Inconclusive);
    assert_eq!(harness.captured.lines().split_off(1), ["! wait leader: the cluster has stopped"]);
}

#[tokio::test(start_paused = true)]
async fn json_mode_prints_one_object_per_line() {
    let mut harness = Harness::new(LineFormat::Json);
    harness.write("status\nread k\ncrsh \u{9b}1\n").await;
    let status = harness.request().await;
    harness.answer(status.id, Answer::Status(Arc::new(view()))).await;
    harness.send_event(leads()).await;
    let read = harness.request().await;
    let reply = Bytes::from_static(b"?");
    harness
        .answer(
            read.id,
            Answer::Client {
                outcome: ClientOutcome::Value { index: Index(4), reply },
                node: Some(N3),
                elapsed: ClusterDuration::from_micros(900),
            },
        )
        .await;
    settle().await;
    let first: serde_json::Value = serde_json::from_str(&harness.captured.lines()[0]).expect("the line should be JSON");
    assert_eq!((&first["e"], &first["seed"]), (&"start".into(), &42.into()));
    let (exit, lines) = harness.end().await;
    assert_eq!(exit, Exit::Failed);
    let objects: Vec<serde_json::Value> =
        lines.iter().map(|line| serde_json::from_str(line).expect("the line should be JSON")).collect();
    assert!(objects.iter().all(|object| object["version"] == VERSION), "{lines:#?}");
    let status = &objects[0];
    assert_eq!((&status["e"], &status["kind"], &status["ok"]), (&"answer".into(), &"status".into(), &true.into()));
    assert_eq!(status["text"], "writes unknown: no node reports to this console; the cluster may be working");
    let cluster = &status["status"]["cluster"];
    assert_eq!((&cluster["at_us"], &cluster["hosting"]), (&1_234_000.into(), &"in-process".into()));
    assert_eq!(
        lines[1],
        r#"{"e":"event","version":2,"number":7,"at_us":61002000,"at":"2026-12-22T15:04:58.840Z","severity":"notice","node":"n3","term":8,"what":"leader","text":"n3 leads term 8: a majority voted for it (§5.2)"}"#
    );
    let value = &objects[2];
    assert_eq!((&value["kind"], &value["index"], &value["node"]), (&"value".into(), &4.into(), &"n3".into()));
    let wrong = &objects[3];
    assert_eq!((&wrong["ok"], &wrong["kind"], &wrong["line"]), (&false.into(), &"wrong".into(), &3.into()));
    assert_eq!(wrong["command"], "crsh \\u{9b}1");
    assert_eq!(objects.len(), 4);
}
