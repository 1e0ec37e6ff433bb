//! `raft-tui client` runs operations given as JSON lines, for programs in other languages.
//!
//! The lines of one key run in their order, and different keys run together; see the module `order`.
//! Every input line gets one response line, in order of completion, even if the cluster is
//! unreachable. An invalid line gets an error with its line number, and later lines still run.
//! Pending operations complete after the input ends. See "JSON lines client" in
//! `docs/reference/formats.md`.

mod order;
mod request;
mod responses;

use std::io::{self, Write};
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use serde_json::Value;
use tokio::io::AsyncBufRead;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use self::order::{Ending, LineNumber, Order};
use self::request::{InvalidRequest, ParsedRequest, parse_request};
use self::responses::Responses;
use super::outcome::OperationOutcome;
use super::{Endpoints, ShutdownSignal};
use crate::cli::Exit;
use crate::cli::errors::{NotAllowed, with_causes};
use crate::cli::plain::{ReadLine, read_lines};
use crate::machine;
use crate::model::{Operation, RefusalCode, Refused};
use crate::session::{ClusterError, Session};
use crate::util::text::sanitize_str;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Example:
  echo '{\"op\":1,\"f\":\"set\",\"k\":\"x\",\"a\":\"v\"}' |
    raft-tui client --endpoints 10.0.0.1:7101

Operations are set, get, del, cas, incr and list; the fields are op, f, k, a,
after, limit, via, level and timeout_ms. See docs/reference/formats.md.

The lines of one key run in their order, and a list sees the lines before it.
Different keys run together, and each response is printed when it arrives.

Exit codes: 0 every operation succeeded; 1 some did not, and standard error has
their count; 76 another cluster has replaced this one; 77 access was denied.";

/// The maximum number of lines that run or wait for their turn. Reading pauses at this limit.
const OPEN_LINES_MAX: usize = 1_024;

/// The number of input lines that are buffered.
const LINES_AHEAD: usize = 64;

#[derive(Clone, Debug, Default, Args)]
pub struct ClientArguments {
    /// Output format; the output is always one JSON object per line
    #[arg(long, short = 'o', value_name = "FORM", value_parser = ["json", "jsonl"])]
    pub output: Option<String>,

    /// Reason to record in the nodes' audit logs [default: record nothing]
    #[arg(long, value_name = "REASON")]
    pub arm: Option<String>,

    /// Let operations on one key overlap and run in any order, as a linearizability checker wants
    #[arg(long)]
    pub unordered: bool,

    #[command(flatten)]
    pub endpoints: Endpoints,
}

/// Returns `session` if its cluster runs the key-value store, and fails otherwise.
fn check_supported(session: Session) -> anyhow::Result<Session> {
    let name = sanitize_str(session.commands.name());
    let message = format!(
        "`client` works only with the key-value store, but this cluster runs the state machine `{name}`: use `submit`"
    );
    anyhow::ensure!(machine::is_default(session.commands), NotAllowed(message));
    Ok(session)
}

/// The session, or the message of a permanent connection error.
type Connected = Result<Session, String>;

/// The state that each request task needs.
#[derive(Clone)]
struct Requester {
    connected: watch::Receiver<Option<Connected>>,
    refusal: watch::Receiver<Option<Refused>>,
    reason: Option<String>,
    end: ShutdownSignal,
}

/// A request, with its place in the input.
struct NumberedRequest {
    line: LineNumber,
    request: ParsedRequest,
}

/// The result of a request.
struct Completion {
    line: LineNumber,
    op: Value,
    outcome: OperationOutcome,
    ending: Ending,
}

impl Requester {
    /// Runs a request whose turn has come. Its timeout starts now.
    async fn run(self, NumberedRequest { line, request }: NumberedRequest) -> Completion {
        let began = Instant::now();
        let outcome = self.send(request.operation, request.timeout).await;

        // The code of a failure names its cause, such as a missing leader, even after a timeout.
        let has_timed_out = began.elapsed() >= request.timeout;
        let ending = match outcome {
            OperationOutcome::Info { .. } => Ending::Unsettled,
            OperationOutcome::Fail { code, .. } if has_timed_out || code == RefusalCode::TimedOut => Ending::Unsettled,
            OperationOutcome::Ok { .. } | OperationOutcome::Fail { .. } => Ending::Settled,
        };
        Completion { line, op: request.op, outcome, ending }
    }

    /// Sends one operation. It may first have to wait for the connection, and for write access to be
    /// enabled. That wait counts toward its timeout, but does not block other requests.
    async fn send(mut self, operation: Operation, time_limit: Duration) -> OperationOutcome {
        let began = Instant::now();
        let fail = OperationOutcome::not_sent;
        if self.end.is_requested() {
            return fail("the client exited before sending this request");
        }

        let last_error = self.refusal.clone();
        let connected = tokio::select! {
            connected = timeout(time_limit, self.connected.wait_for(Option::is_some)) => {
                let Ok(connected) = connected else {
                    let error = last_error.borrow();
                    return fail(error.as_ref().map_or("no node responded in time", |error| &error.message));
                };
                connected.ok().and_then(|connected| connected.clone())
            }
            Ok(refusal) = self.refusal.wait_for(|it| it.as_ref().is_some_and(|it| it.code == RefusalCode::Busy)) => {
                let reason = refusal.as_ref().map_or_default(|refusal| refusal.message.clone());
                return OperationOutcome::Fail { code: RefusalCode::Busy, reason: reason.into() };
            }
            () = self.end.requested() => None,
        };
        let session = match connected {
            Some(Ok(session)) => session,
            Some(Err(message)) => return fail(&message),
            None => return fail("the client exited before sending this request"),
        };
        let left = time_limit.saturating_sub(began.elapsed());
        let request = async {
            match operation {
                Operation::Submit { .. } => session.write(operation, self.reason.as_deref(), left).await,
                _ => session.request(operation, Some(left)).await,
            }
        };
        tokio::select! {
            request = request => OperationOutcome::from_result(request, session.commands),
            () = self.end.requested() => OperationOutcome::Info { code: RefusalCode::Unknown, reason: "the client exited before the response arrived".into() },
        }
    }
}

async fn locked_out(mut connected: watch::Receiver<Option<Connected>>) -> ClusterError {
    match connected.wait_for(Option::is_some).await.map(|connected| connected.clone()) {
        Ok(Some(Ok(session))) => session.locked_out().await,
        _ => std::future::pending().await,
    }
}

/// Takes each line from the input to its response.
struct Pipeline<'a> {
    requester: Requester,
    default_timeout: Duration,
    /// The lines that wait or run, or `None` if no line waits for another.
    order: Option<Order<NumberedRequest>>,
    running: JoinSet<Completion>,
    responses: Responses<'a>,
}

impl Pipeline<'_> {
    /// Returns how many more lines may be read now.
    fn room(&self) -> usize {
        OPEN_LINES_MAX - self.order.as_ref().map_or(self.running.len(), Order::open_lines)
    }

    /// Starts a line, makes it wait for its turn, or responds that it is invalid.
    fn accept(&mut self, read: ReadLine) -> io::Result<()> {
        let input = match read {
            ReadLine::Line(input) if input.text.trim().is_empty() => return Ok(()),
            ReadLine::Line(input) => input,
            ReadLine::Invalid(input, message) => {
                return self.responses.add_invalid(input.line, &InvalidRequest::without_id(message));
            }
        };
        let request = match parse_request(&input.text, self.default_timeout) {
            Ok(request) => NumberedRequest { line: input.line, request },
            Err(invalid) => return self.responses.add_invalid(input.line, &invalid),
        };

        let ready = match &mut self.order {
            Some(order) => order.add(input.line, request.request.scope.clone(), request),
            None => Some(request),
        };
        if let Some(request) = ready {
            self.start(request);
        }
        Ok(())
    }

    fn start(&mut self, request: NumberedRequest) {
        self.running.spawn(self.requester.clone().run(request));
    }

    /// Responds to a line that has run, and starts or fails those that have waited for it.
    fn complete(&mut self, Completion { line, op, outcome, ending }: Completion) -> io::Result<()> {
        self.responses.add(&op, &outcome)?;
        let Some(order) = &mut self.order else { return Ok(()) };
        let released = order.end(line, ending);

        for NumberedRequest { request, .. } in released.given_up {
            let reason = format!("not sent: it waited for line {line}, which timed out or has an unknown result");
            self.responses.add(&request.op, &OperationOutcome::not_sent(&reason))?;
        }
        for request in released.ready {
            self.start(request);
        }
        Ok(())
    }
}

/// Responds to input lines until the input ends, shutdown is requested, or the session is locked out.
/// Lines are accepted while `connecting` is still pending. `refusal` has the error of its last attempt;
/// if that is `Busy`, lines fail at once.
pub async fn run(
    connecting: impl Future<Output = anyhow::Result<Session>>,
    refusal: watch::Receiver<Option<Refused>>,
    arguments: &ClientArguments,
    input: impl AsyncBufRead + Send + Unpin + 'static,
    out: &mut dyn Write,
    err: &mut dyn Write,
    end: &ShutdownSignal,
) -> anyhow::Result<Exit> {
    let mut connecting = pin!(connecting);
    let (connect, connected) = watch::channel(None);
    let mut locked_out = pin!(locked_out(connected.clone()));
    let mut pipeline = Pipeline {
        requester: Requester { connected, refusal, reason: arguments.arm.clone(), end: end.clone() },
        default_timeout: arguments.endpoints.timeout_or_default(),
        order: if arguments.unordered { None } else { Some(Order::new()) },
        running: JoinSet::new(),
        responses: Responses::new(out),
    };

    let (read, mut lines) = mpsc::channel(LINES_AHEAD);
    let reader = tokio::spawn(read_lines(input, read, "write other bytes as {\"b64\":\"…\"}, in base64"));
    let mut batch = Vec::new();
    let mut connect_error = None;
    let mut reading = true;
    let mut ending = false;

    // A line waits only while an earlier one runs, so none is left when this loop ends.
    while reading || !pipeline.running.is_empty() {
        let room = pipeline.room();
        tokio::select! {
            // Poll `connecting` before the input. Otherwise, empty input could end the loop before
            // a connection error is reported.
            biased;
            () = end.requested(), if !ending => {
                // Stop reading, but still respond to the lines that were already read.
                reader.abort();
                ending = true;
            }
            error = &mut locked_out, if !ending => {
                reader.abort();
                ending = true;
                connect_error = Some(error.into());
            }
            session = &mut connecting, if connect.borrow().is_none() => {
                // If connecting failed, keep the error message, so that every request can fail with
                // it.
                let session = session.and_then(check_supported).map_err(|error| {
                    let message = sanitize_str(&with_causes(&error));
                    connect_error = Some(error);
                    message
                });
                connect.send_replace(Some(session));
            }
            Some(completion) = pipeline.running.join_next(), if !pipeline.running.is_empty() => {
                pipeline.complete(completion?)?;

                // Replies that have arrived together go out in one write.
                while let Some(completion) = pipeline.running.try_join_next() {
                    pipeline.complete(completion?)?;
                }
            }
            count = lines.recv_many(&mut batch, room), if reading && room > 0 => {
                reading = count > 0;
                for line in batch.drain(..) {
                    pipeline.accept(line)?;
                }
            }
        }
        pipeline.responses.flush()?;
    }

    let totals = &pipeline.responses.totals;
    let summary = totals.summary();
    if let Some(summary) = &summary {
        // The caller prints a connection error, which is then the reason for all.
        match &totals.first_reason {
            Some(reason) if connect_error.is_none() => writeln!(err, "raft-tui: {summary}; the first: {reason}")?,
            _ => writeln!(err, "raft-tui: {summary}")?,
        }
    }
    let exit = if summary.is_some() || ending { Exit::Failed } else { Exit::Success };
    connect_error.map_or(Ok(exit), Err)
}
