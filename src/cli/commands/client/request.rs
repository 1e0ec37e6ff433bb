//! Parses an input line of `client`.

use std::time::Duration;

use bytes::Bytes;
use serde_json::Value;

use super::order::Scope;
use crate::cli::commands::outcome::operation;
use crate::machine::kv::{KEY_MAX, KvPage, LIST_DEFAULT, LIST_MAX};
use crate::model::{Operation, ReadLevel};
use crate::raft::NodeId;
use crate::safety::history;
use crate::util::codec::describe_json_error;
use crate::util::text::{clip, sanitize_str};

/// A request parsed from one input line.
#[derive(Debug)]
pub(super) struct ParsedRequest {
    /// The ID that the response repeats.
    pub(super) op: Value,
    pub(super) operation: Operation,
    pub(super) scope: Scope,
    pub(super) timeout: Duration,
}

/// Why an input line is not a request.
#[derive(Debug)]
pub(super) struct InvalidRequest {
    /// The line's ID, or `null` if that is missing or invalid.
    pub(super) op: Value,
    pub(super) message: String,
}

impl InvalidRequest {
    pub(super) const fn without_id(message: String) -> Self {
        Self { op: Value::Null, message }
    }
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

/// Parses one input line.
pub(super) fn parse_request(line: &str, default_timeout: Duration) -> Result<ParsedRequest, InvalidRequest> {
    let fields: Value = serde_json::from_str(line).map_err(|error| {
        let problem = describe_json_error(&error);
        InvalidRequest::without_id(format!("{problem}; write one object per line, as in {}", example("get")))
    })?;

    let op = fields.get("op").cloned().unwrap_or_default();
    // The response must echo `op` exactly. Reject numbers wider than 64 bits, which would be
    // rounded.
    let is_exact = !op.as_f64().is_some_and(|op| op.abs() >= 2_f64.powi(64));
    if !fields.is_object() || !((op.is_number() && is_exact) || op.is_string()) {
        let message = "the field `op` is missing or is not a 64-bit number or a string; write it as in";
        return Err(InvalidRequest::without_id(format!("{message} {}", example("get"))));
    }

    read_fields(op.clone(), &fields, default_timeout).map_err(|message| InvalidRequest { op, message })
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

fn read_fields(op: Value, fields: &Value, default_timeout: Duration) -> Result<ParsedRequest, String> {
    check_names(fields)?;
    let timeout = match &fields["timeout_ms"] {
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
        let page = read_page(fields)?;
        let operation = Operation::Read { query: page.encode(), via, level: requested };
        return Ok(ParsedRequest { op, operation, scope: Scope::Prefix(page.prefix), timeout });
    }

    // Requests have the same fields as history records.
    let invalid = |field| {
        let example = example(fields["f"].as_str().unwrap_or_default());
        format!("the field `{field}` is missing or invalid; write it as in {example}")
    };
    let key = history::parse_bytes(&fields["k"]).ok_or_else(|| invalid("k"))?;
    let call = history::parse_call(fields).ok_or_else(|| invalid("a"))?;

    let mut operation = operation(key.clone(), call, via);
    if let Operation::Read { level, .. } = &mut operation {
        *level = requested;
    } else if requested != ReadLevel::Linearizable {
        return Err("the field `level` is only for `get` and `list`".into());
    }
    Ok(ParsedRequest { op, operation, scope: Scope::Key(key), timeout })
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
    let prefix = read_key(fields, "k")?.unwrap_or_default();
    Ok(KvPage { limit, after: read_key(fields, "after")?, ..KvPage::first(prefix) })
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
