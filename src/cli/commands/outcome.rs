//! Formats the outcome of a client operation as JSON. See `docs/reference/formats.md`.

use serde::Serialize;
use serde_json::{Value, json};

use crate::diagnosis::report::{Number, VERSION};
use crate::machine::ReplyValue;
use crate::safety::history::text;
pub(crate) use crate::session::outcome::{OperationOutcome, operation};
use crate::util::codec::EXACT_MAX;

impl OperationOutcome {
    /// Formats the outcome as a JSON line, with `op` as the request ID.
    pub(crate) fn line(&self, op: &Value) -> String {
        let fields = match self {
            Self::Ok { value, swapped, term, index, node, .. } => Line {
                e: "ok",
                r: Some(json_of(value)),
                more: if let ReplyValue::Entries { more, .. } = value { Some(*more) } else { None },
                term: term.map(|term| Number(term.0)),
                i: index.non_zero().map(Number),
                n: node.map(|node| node.to_string()),
                swapped: *swapped,
                ..Line::empty(op)
            },
            Self::Fail { code, reason: message } => {
                Line { e: "fail", code: Some(code.name()), reason: Some(message), ..Line::empty(op) }
            }
            Self::Info { code, reason: message } => {
                Line { e: "info", code: Some(code.name()), reason: Some(message), ..Line::empty(op) }
            }
        };
        // Serializing plain strings and numbers cannot fail.
        serde_json::to_string(&fields).unwrap_or_default()
    }
}

#[derive(Serialize)]
struct Line<'a> {
    version: u32,
    op: &'a Value,
    e: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    r: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    more: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "why")]
    reason: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    term: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    i: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    n: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    swapped: Option<bool>,
}

impl<'a> Line<'a> {
    const fn empty(op: &'a Value) -> Self {
        Self {
            version: VERSION,
            op,
            e: "",
            r: None,
            more: None,
            code: None,
            reason: None,
            term: None,
            i: None,
            n: None,
            swapped: None,
        }
    }
}

fn json_of(value: &ReplyValue) -> Value {
    match value {
        ReplyValue::Done | ReplyValue::Missing => Value::Null,
        ReplyValue::Bool(yes) => (*yes).into(),
        ReplyValue::Number(number) if number.unsigned_abs() > EXACT_MAX => number.to_string().into(),
        ReplyValue::Number(number) => (*number).into(),
        ReplyValue::Bytes(bytes) => text(bytes),
        ReplyValue::Entries { entries, .. } => {
            entries.iter().map(|(key, value)| json!([text(key), text(value)])).collect()
        }
        ReplyValue::Refused(message) => message.as_str().into(),
    }
}
