//! `raft-tui client` runs concurrent operations given as JSON lines, for programs in other
//! languages.
//!
//! Every input line gets one response line, in order of completion, even if the cluster is
//! unreachable. An invalid line gets an error with its line number, and later lines still run.
//! Pending operations complete after the input ends. See "JSON lines client" in
//! `docs/reference/formats.md`.

use std::io::Write;
use std::pin::pin;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Args;
use serde::Serialize;
use serde_json::Value;
use tokio::io::AsyncBufRead;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::outcome::{OperationOutcome, operation};
use super::{Endpoints, ShutdownSignal};
use crate::cli::Exit;
use crate::cli::errors::{NotAllowed, with_causes};
use crate::cli::plain::{ReadLine, read_lines};
use crate::diagnosis::report::VERSION;
use crate::machine;
use crate::machine::kv::{KEY_MAX, KvPage, LIST_DEFAULT, LIST_MAX};
use crate::model::{Operation, ReadLevel, RefusalCode, Refused};
use crate::raft::NodeId;
use crate::safety::history::{self, HistoryEvent, HistoryRecord, InvalidRecord};
use crate::session::{ClusterError, Session};
use crate::util::codec::describe_json_error;
use crate::util::text::{clip, sanitize_str};
use crate::util::units::counted;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Example:
  echo '{\"op\":1,\"f\":\"set\",\"k\":\"x\",\"a\":\"v\"}' |
    raft-tui client --endpoints 10.0.0.1:7101

Operations are set, get, del, cas, incr and list; the fields are op, f, k, a,
after, limit, via, level and timeout_ms. See docs/reference/formats.md.

Operations run concurrently, in no particular order. To order two, wait for the
result of the first.

Exit codes: 0 every operation succeeded; 1 some did not, and standard error has
their count; 76 another cluster has replaced this one; 77 access was denied.";

/// The maximum number of concurrent operations. Reading pauses at this limit.
const IN_FLIGHT_MAX: usize = 1_024;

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

    #[command(flatten)]
    pub endpoints: Endpoints,
}

/// A request parsed from one input line.
#[derive(Debug)]
struct ParsedRequest {
    op: Value,
    operation: Operation,
    timeout: Duration,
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

impl Requester {
    /// Runs one request. It may first have to wait for the connection, and for write access to be
    /// enabled. That wait counts toward its timeout, but does not block other requests.
    async fn run(
        mut self,
        ParsedRequest { op, operation, timeout: time_limit }: ParsedRequest,
    ) -> (Value, OperationOutcome) {
        let began = Instant::now();
        let fail = OperationOutcome::not_sent;
        if self.end.is_requested() {
            return (op, fail("the client exited before sending this request"));
        }
        let last_error = self.refusal.clone();
        let connected = tokio::select! {
            connected = timeout(time_limit, self.connected.wait_for(Option::is_some)) => {
                let Ok(connected) = connected else {
                    let error = last_error.borrow();
                    return (op, fail(error.as_ref().map_or("no node responded in time", |error| &error.message)));
                };
                connected.ok().and_then(|connected| connected.clone())
            }
            Ok(refusal) = self.refusal.wait_for(|it| it.as_ref().is_some_and(|it| it.code == RefusalCode::Busy)) => {
                let reason = refusal.as_ref().map_or_default(|refusal| refusal.message.clone());
                return (op, OperationOutcome::Fail { code: RefusalCode::Busy, reason });
            }
            () = self.end.requested() => None,
        };
        let session = match connected {
            Some(Ok(session)) => session,
            Some(Err(message)) => return (op, fail(&message)),
            None => return (op, fail("the client exited before sending this request")),
        };
        let left = time_limit.saturating_sub(began.elapsed());
        let request = async {
            match operation {
                Operation::Submit { .. } => session.write(operation, self.reason.as_deref(), left).await,
                _ => session.request(operation, Some(left)).await,
            }
        };
        let outcome = tokio::select! {
            request = request => OperationOutcome::from_result(request, session.commands),
            () = self.end.requested() => OperationOutcome::Info { code: RefusalCode::Unknown, reason: "the client exited before the response arrived".into() },
        };
        (op, outcome)
    }
}

async fn locked_out(mut connected: watch::Receiver<Option<Connected>>) -> ClusterError {
    match connected.wait_for(Option::is_some).await.map(|connected| connected.clone()) {
        Ok(Some(Ok(session))) => session.locked_out().await,
        _ => std::future::pending().await,
    }
}

/// Counts the input lines by outcome.
#[derive(Default)]
struct Totals {
    ok: usize,
    failed: usize,
    unknown: usize,
    invalid: usize,
    first_reason: Option<String>,
}

impl Totals {
    fn add(&mut self, outcome: &OperationOutcome) {
        let (count, reason) = match outcome {
            OperationOutcome::Ok { .. } => return self.ok += 1,
            OperationOutcome::Fail { reason, .. } => (&mut self.failed, reason),
            OperationOutcome::Info { reason, .. } => (&mut self.unknown, reason),
        };
        *count += 1;
        self.first_reason.get_or_insert_with(|| reason.clone());
    }

    fn add_invalid(&mut self, line: u64, message: &str) {
        self.invalid += 1;
        self.first_reason.get_or_insert_with(|| format!("line {line}: {}", sanitize_str(message)));
    }

    /// Counts what did not succeed, if anything.
    fn summary(&self) -> Option<String> {
        let Self { ok, failed, unknown, invalid, .. } = self;
        let not_ok = failed + unknown + invalid;
        let all = counted(ok + not_ok, "operation", "operations");
        (not_ok > 0).then(|| {
            format!("{not_ok} of {all} did not succeed ({failed} failed, {unknown} unknown, {invalid} invalid)")
        })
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
    let default_timeout = arguments.endpoints.timeout_or_default();
    let mut connecting = pin!(connecting);
    let (connect, connected) = watch::channel(None);
    let mut locked_out = pin!(locked_out(connected.clone()));
    let requester = Requester { connected, refusal, reason: arguments.arm.clone(), end: end.clone() };
    let (read, mut lines) = mpsc::channel(LINES_AHEAD);
    let reader = tokio::spawn(read_lines(input, read, "write other bytes as {\"b64\":\"…\"}, in base64"));
    let mut in_flight: JoinSet<(Value, OperationOutcome)> = JoinSet::new();
    let mut totals = Totals::default();
    let mut connect_error = None;
    let mut reading = true;
    let mut ending = false;
    while reading || !in_flight.is_empty() {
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
            Some(ended) = in_flight.join_next(), if !in_flight.is_empty() => {
                let (op, outcome) = ended?;
                totals.add(&outcome);
                writeln!(out, "{}", outcome.line(&op))?;
                out.flush()?;
            }
            line = lines.recv(), if reading && in_flight.len() < IN_FLIGHT_MAX => {
                let requested = match line {
                    None => {
                        reading = false;
                        continue;
                    }
                    Some(ReadLine::Line(request)) if request.text.trim().is_empty() => continue,
                    Some(ReadLine::Line(request)) => parse_request(&request.text, default_timeout).map_err(|message| (request.line, message)),
                    Some(ReadLine::Invalid(request, message)) => Err((request.line, (Value::Null, message))),
                };
                match requested {
                    Ok(requested) => drop(in_flight.spawn(requester.clone().run(requested))),
                    Err((line, (op, message))) => {
                        totals.add_invalid(line, &message);
                        writeln!(out, "{}", error_line(&op, line, &message))?;
                        out.flush()?;
                    }
                }
            }
        }
    }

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

/// Formats the error response for an invalid input line.
fn error_line(op: &Value, line: u64, message: &str) -> String {
    #[derive(Serialize)]
    struct Wrong<'a> {
        version: u32,
        op: &'a Value,
        e: &'static str,
        code: &'static str,
        line: u64,
        why: &'a str,
    }
    // Serializing plain strings and numbers cannot fail.
    serde_json::to_string(&Wrong {
        version: VERSION,
        op,
        e: "error",
        code: RefusalCode::Invalid.name(),
        line,
        why: message,
    })
    .unwrap_or_default()
}

/// Returns an example input line for the operation `f`.
fn example(f: &str) -> &'static str {
    match f {
        "set" => r#"{"op":1,"f":"set","k":"x","a":"v"}"#,
        "del" => r#"{"op":1,"f":"del","k":"x"}"#,
        "cas" => r#"{"op":1,"f":"cas","k":"x","a":["old","new"]}"#,
        "list" => r#"{"op":1,"f":"list","k":"prefix","after":"last key","limit":1000}"#,
        "incr" => r#"{"op":1,"f":"incr","k":"x","a":1}"#,
        _ => r#"{"op":1,"f":"get","k":"x"}"#,
    }
}

/// Parses one input line. On failure, returns the line's request ID (`op`) and an error message.
/// The ID is `null` if it is missing or invalid.
fn parse_request(line: &str, default_timeout: Duration) -> Result<ParsedRequest, (Value, String)> {
    let mut fields: Value = serde_json::from_str(line).map_err(|error| {
        (Value::Null, format!("{}; write one object per line, as in {}", describe_json_error(&error), example("get")))
    })?;
    let op = fields.get("op").cloned().unwrap_or_default();
    // The response must echo `op` exactly. Reject numbers wider than 64 bits, which would be
    // rounded.
    let is_exact = !op.as_f64().is_some_and(|op| op.abs() >= 2_f64.powi(64));
    if !fields.is_object() || !((op.is_number() && is_exact) || op.is_string()) {
        let message = "the field `op` is missing or is not a 64-bit number or a string; write it as in";
        return Err((Value::Null, format!("{message} {}", example("get"))));
    }
    read_fields(&mut fields, default_timeout)
        .map(|(operation, time_limit)| ParsedRequest { op: op.clone(), operation, timeout: time_limit })
        .map_err(|message| (op, message))
}

/// Refuses an unknown operation, and a field that the operation would ignore.
fn check_names(fields: &Value) -> Result<(), String> {
    let f = fields["f"].as_str().unwrap_or_default();
    let own: &[&str] = match f {
        "get" | "del" => &[],
        "set" | "cas" | "incr" => &["a"],
        "list" => &["after", "limit"],
        _ => return Err("the field `f` must be get, set, del, cas, incr or list".into()),
    };
    let known = [&["op", "f", "k"], own, &["via", "level", "timeout_ms"]].concat();
    for (name, value) in fields.as_object().into_iter().flatten() {
        // Programs often write all fields of a record, and leave the unused ones null.
        let is_unused = value.is_null() && ["a", "after", "limit"].contains(&name.as_str());
        if !known.contains(&name.as_str()) && !is_unused {
            let name = clip(&sanitize_str(name), 40);
            return Err(format!("`{f}` has no field `{name}`; its fields are {}", known.join(", ")));
        }
    }
    Ok(())
}

fn read_fields(fields: &mut Value, default_timeout: Duration) -> Result<(Operation, Duration), String> {
    check_names(fields)?;
    let time_limit = match &fields["timeout_ms"] {
        Value::Null => default_timeout,
        given => given
            .as_u64()
            .filter(|ms| (1..=86_400_000).contains(ms))
            .map(Duration::from_millis)
            .ok_or("the field `timeout_ms` is not a number from 1 to 86400000")?,
    };
    let via = match &fields["via"] {
        Value::Null => None,
        given => {
            let node = given.as_str().and_then(|node| node.parse::<NodeId>().ok());
            Some(node.ok_or("the field `via` is not a node such as \"n2\"")?)
        }
    };
    let requested = match &fields["level"] {
        Value::Null => ReadLevel::Linearizable,
        given => {
            let level = given.as_str().and_then(|level| level.parse().ok());
            level.ok_or("the field `level` is not linearizable, lease or local")?
        }
    };
    if fields["f"] == "list" {
        return Ok((Operation::Read { query: read_page(fields)?.encode(), via, level: requested }, time_limit));
    }
    // Requests have the same fields as history records, so reuse the history parser.
    fields["e"] = "invoke".into();
    fields["c"] = "c1".into();
    fields["op"] = 0.into();
    fields["t"] = 0.into();
    fields["n"] = Value::Null;
    match history::parse(&fields.to_string()) {
        Ok(HistoryRecord { event: HistoryEvent::Invoke { key, call, .. }, .. }) => {
            let mut operation = operation(key, call, via);
            match &mut operation {
                Operation::Read { level, .. } => *level = requested,
                _ if requested != ReadLevel::Linearizable => {
                    return Err("the field `level` is only for `get` and `list`".into());
                }
                _ => {}
            }
            Ok((operation, time_limit))
        }
        Err(InvalidRecord::Field { field, .. }) => {
            let example = example(fields["f"].as_str().unwrap_or_default());
            Err(format!("the field `{field}` is missing or invalid; write it as in {example}"))
        }
        Ok(_) => Err("not a valid operation".into()),
        Err(error) => Err(sanitize_str(&error.to_string())),
    }
}

/// Reads the fields of the operation `list`, all of which are optional.
fn read_page(fields: &Value) -> Result<KvPage, String> {
    let limit = match &fields["limit"] {
        Value::Null => LIST_DEFAULT,
        given => given
            .as_u64()
            .filter(|limit| (1..=LIST_MAX).contains(limit))
            .ok_or_else(|| format!("the field `limit` is not a number from 1 to {LIST_MAX}"))?,
    };
    Ok(KvPage { prefix: read_key(fields, "k")?.unwrap_or_default(), limit, after: read_key(fields, "after")? })
}

fn read_key(fields: &Value, name: &str) -> Result<Option<Bytes>, String> {
    if fields[name].is_null() {
        return Ok(None);
    }
    match history::parse_bytes(&fields[name]) {
        Some(key) if key.len() <= KEY_MAX => Ok(Some(key)),
        _ => Err(format!(
            "the field `{name}` is not a text of up to {KEY_MAX} bytes; write it as in {}",
            example("list")
        )),
    }
}
