//! Converts history records to and from lines of JSON.
//!
//! Equal records always serialize to the same bytes. Parsing ignores unknown fields and unknown
//! kinds of line, and never panics.

use bytes::Bytes;
use serde::Serialize;
use serde_json::{Value, json};

use super::{Call, CallResult, HistoryEvent, HistoryRecord};
use crate::raft::{Index, NodeId, Term};
use crate::util::codec::{EXACT_MAX, base64, from_base64};
use crate::util::text::{first_chars, sanitize_str};

/// The first line of a history, which gives the format version.
pub(crate) const HEADER: &str = r#"{"e":"start","version":1}"#;

/// The maximum number of characters of a line that an error message quotes.
const EXCERPT_CHARS: usize = 80;

/// The reason why a line is not a valid history record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRecord {
    /// The line is not a JSON object. Holds the line, truncated and sanitized.
    #[error("not a JSON object: {0}")]
    Json(String),
    /// A field is missing or has a value of the wrong type.
    #[error("the field `{field}` must be {wanted}: {line}")]
    Field {
        /// The name of the field.
        field: &'static str,
        /// A description of the expected type, such as "a number".
        wanted: &'static str,
        /// The offending line, truncated and sanitized.
        line: String,
    },
    /// The kind of line is unknown, probably because a newer release wrote it. [`read`] skips such
    /// lines.
    #[error("`{0}` is not one of invoke, ok, fail, info")]
    Kind(String),
}

/// The first invalid line of a history.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {number}: {why}")]
pub struct InvalidHistory {
    /// The line number, counting from 1.
    pub number: usize,
    /// The reason why the line is invalid.
    pub why: InvalidRecord,
}

#[derive(Serialize)]
struct Fields<'a> {
    e: &'static str,
    op: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    c: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    f: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    k: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    a: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    r: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    why: Option<&'a str>,
    t: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    n: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    term: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    i: Option<Value>,
}

fn number(number: u64) -> Value {
    if number > EXACT_MAX { number.to_string().into() } else { number.into() }
}

fn signed(number: i64) -> Value {
    if number.unsigned_abs() > EXACT_MAX { number.to_string().into() } else { number.into() }
}

/// Converts bytes to a JSON string if they are UTF-8, and to `{"b64":"…"}` otherwise.
pub(crate) fn text(bytes: &Bytes) -> Value {
    match str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => json!({"b64": base64(bytes)}),
    }
}

fn text_or_null(bytes: Option<&Bytes>) -> Value {
    bytes.map_or(Value::Null, text)
}

/// Formats a record as one line of JSON, without a trailing newline.
pub(crate) fn line(record: &HistoryRecord) -> String {
    let op = number(record.op);
    let t = number(record.t_ns);
    let base = Fields {
        e: "info",
        op,
        c: None,
        f: None,
        k: None,
        a: None,
        r: None,
        why: None,
        t,
        n: None,
        term: None,
        i: None,
    };
    let fields = match &record.event {
        HistoryEvent::Invoke { client, key, call, node } => {
            let argument = match call {
                Call::Get | Call::Del => None,
                Call::Set(value) => Some(text(value)),
                Call::Cas { expected, new } => Some(json!([text_or_null(expected.as_ref()), text(new)])),
                Call::Incr(delta) => Some(signed(*delta)),
            };
            let n = node.map(|node| node.to_string());
            Fields { e: "invoke", c: Some(client), f: Some(call.name()), k: Some(text(key)), a: argument, n, ..base }
        }
        HistoryEvent::Ok { result, term, index } => {
            let r = match result {
                CallResult::Done => None,
                CallResult::Value(value) => Some(text_or_null(value.as_ref())),
                CallResult::Bool(flag) => Some((*flag).into()),
                CallResult::Number(sum) => Some(signed(*sum)),
            };
            let term = term.map(|term| number(term.0));
            let i = index.map(|index| number(index.0));
            Fields { e: "ok", r, term, i, ..base }
        }
        HistoryEvent::Fail { reason } => Fields { e: "fail", why: Some(reason), ..base },
        HistoryEvent::Info { reason } => Fields { why: Some(reason), ..base },
    };
    // Serialization cannot fail, since all keys are strings and all values are plain JSON.
    serde_json::to_string(&fields).unwrap_or_default()
}

fn parse_unsigned(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.parse().ok())
}

fn parse_signed(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok())
}

/// The reverse of [`text`].
pub(crate) fn parse_bytes(value: &Value) -> Option<Bytes> {
    match value {
        Value::String(text) => Some(Bytes::copy_from_slice(text.as_bytes())),
        Value::Object(fields) => from_base64(fields.get("b64")?.as_str()?).map(Bytes::from),
        _ => None,
    }
}

pub(crate) fn parse_call(fields: &Value) -> Option<Call> {
    let argument = &fields["a"];
    match fields["f"].as_str()? {
        "get" => Some(Call::Get),
        "set" => parse_bytes(argument).map(Call::Set),
        "del" => Some(Call::Del),
        "cas" => match argument.as_array()?.as_slice() {
            [Value::Null, new] => Some(Call::Cas { expected: None, new: parse_bytes(new)? }),
            [expected, new] => Some(Call::Cas { expected: Some(parse_bytes(expected)?), new: parse_bytes(new)? }),
            _ => None,
        },
        "incr" => parse_signed(argument).map(Call::Incr),
        _ => None,
    }
}

fn parse_result(fields: &Value) -> Option<CallResult> {
    match fields.get("r") {
        None => Some(CallResult::Done),
        Some(Value::Bool(flag)) => Some(CallResult::Bool(*flag)),
        Some(Value::Number(number)) => number.as_i64().map(CallResult::Number),
        Some(Value::Null) => Some(CallResult::Value(None)),
        Some(value) => parse_bytes(value).map(|value| CallResult::Value(Some(value))),
    }
}

pub(crate) fn parse(line: &str) -> Result<HistoryRecord, InvalidRecord> {
    let fields: Value = serde_json::from_str(line).map_err(|_| InvalidRecord::Json(excerpt(line)))?;
    if !fields.is_object() {
        return Err(InvalidRecord::Json(excerpt(line)));
    }
    let invalid_field = |field, wanted| InvalidRecord::Field { field, wanted, line: excerpt(line) };
    let string_field =
        |name: &'static str| fields[name].as_str().map(str::to_owned).ok_or_else(|| invalid_field(name, "text"));
    let optional_number = |name: &'static str| match fields.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(value) => parse_unsigned(value).map(Some).ok_or_else(|| invalid_field(name, "a number")),
    };
    let kind = string_field("e")?;
    let event = match kind.as_str() {
        "invoke" => HistoryEvent::Invoke {
            client: string_field("c")?,
            key: parse_bytes(&fields["k"]).ok_or_else(|| invalid_field("k", "text"))?,
            call: parse_call(&fields)
                .ok_or_else(|| invalid_field("a", "an argument of its `f` (get, set, del, cas, incr)"))?,
            node: match fields.get("n") {
                None | Some(Value::Null) => None,
                Some(node) => Some(
                    node.as_str()
                        .and_then(|node| node.parse::<NodeId>().ok())
                        .ok_or_else(|| invalid_field("n", "a node id"))?,
                ),
            },
        },
        "ok" => HistoryEvent::Ok {
            result: parse_result(&fields).ok_or_else(|| invalid_field("r", "a result"))?,
            term: optional_number("term")?.map(Term),
            index: optional_number("i")?.map(Index),
        },
        "fail" => HistoryEvent::Fail { reason: string_field("why")? },
        "info" => HistoryEvent::Info { reason: string_field("why")? },
        other => return Err(InvalidRecord::Kind(excerpt(other))),
    };
    let op = parse_unsigned(&fields["op"]).ok_or_else(|| invalid_field("op", "a number"))?;
    let t_ns = parse_unsigned(&fields["t"]).ok_or_else(|| invalid_field("t", "a number"))?;
    Ok(HistoryRecord { op, t_ns, event })
}

/// Parses a whole history, skipping empty lines and unknown kinds of line.
pub fn read(text: &str) -> Result<Vec<HistoryRecord>, InvalidHistory> {
    let mut records = Vec::new();
    for (position, line) in text.lines().enumerate() {
        if line.trim().is_empty() {
            continue;
        }
        match parse(line) {
            Ok(record) => records.push(record),
            Err(InvalidRecord::Kind(_)) => {}
            Err(why) => return Err(InvalidHistory { number: position + 1, why }),
        }
    }
    Ok(records)
}

fn excerpt(text: &str) -> String {
    sanitize_str(&first_chars(text, EXCERPT_CHARS))
}
