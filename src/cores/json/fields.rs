//! The fields of one command, taken out one by one.
//!
//! Kept true: `null` is the same as a field that is missing; numbers are read as text too, nodes as `"n1"` and as `1`.
//! Not here: which fields a command has (`commands.rs`).

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Map, Value};

use super::error::CommandError;
use crate::check::trace::json::from_base64;
use crate::raft::{MessageKind, NodeId};
use crate::util::codec::no_object;
use crate::util::text::without_bom;

/// Characters of an invalid value that its error repeats.
const ECHO_CHARS_MAX: usize = 100;

/// The fields that were not taken yet.
pub(super) struct Fields {
    fields: Map<String, Value>,
}

impl Fields {
    pub(super) fn parse(line: &str) -> Result<Self, CommandError> {
        let fields =
            serde_json::from_str(without_bom(line)).map_err(|error| CommandError::NotAnObject(no_object(&error)))?;
        Ok(Self { fields })
    }

    /// Names of the fields that no command has taken.
    pub(super) fn left(&self) -> Vec<String> {
        self.fields.keys().cloned().collect()
    }

    pub(super) fn has(&self, field: &str) -> bool {
        self.fields.get(field).is_some_and(|value| !value.is_null())
    }

    /// The value of a field, read by `read`; `wanted` says what it should be when that fails.
    pub(super) fn read<T>(
        &mut self,
        field: &'static str,
        wanted: &'static str,
        read: impl Fn(&Value) -> Option<T>,
    ) -> Result<Option<T>, CommandError> {
        let Some(value) = self.fields.remove(field).filter(|value| !value.is_null()) else { return Ok(None) };
        read(&value).map(Some).ok_or_else(|| invalid(field, &value.to_string(), wanted))
    }

    /// The same for a field that has to be there.
    pub(super) fn need<T>(
        &mut self,
        field: &'static str,
        wanted: &'static str,
        read: impl Fn(&Value) -> Option<T>,
    ) -> Result<T, CommandError> {
        self.read(field, wanted, read)?.ok_or(CommandError::MissingField { field, wanted })
    }

    pub(super) fn flag(&mut self, field: &'static str, default: bool) -> Result<bool, CommandError> {
        Ok(self.read(field, "true or false", Value::as_bool)?.unwrap_or(default))
    }

    pub(super) fn number(&mut self, field: &'static str) -> Result<Option<u64>, CommandError> {
        self.read(field, "a non-negative integer", number)
    }

    /// A number from 1 to `max`.
    pub(super) fn count(
        &mut self,
        field: &'static str,
        max: u64,
        wanted: &'static str,
    ) -> Result<Option<u64>, CommandError> {
        self.read(field, wanted, |value| number(value).filter(|count| (1..=max).contains(count)))
    }

    /// One node, or a list of nodes.
    pub(super) fn nodes(&mut self, field: &'static str) -> Result<Option<Vec<NodeId>>, CommandError> {
        self.read(field, "a node or a list of nodes, such as [\"n1\",\"n2\"]", |value| one_or_many(value, node))
    }

    /// One type of message, or a list of types.
    pub(super) fn kinds(&mut self, field: &'static str) -> Result<Option<Vec<MessageKind>>, CommandError> {
        self.read(field, "a message type such as \"AppendEntries\", or a list of types", |value| {
            one_or_many(value, |value| {
                let word = value.as_str()?;
                MessageKind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(word))
            })
        })
    }
}

/// The error for a value that is not what it should be.
pub(super) fn invalid(field: &'static str, value: &str, wanted: &'static str) -> CommandError {
    let mut shown: String = value.chars().take(ECHO_CHARS_MAX).collect();
    if shown.len() < value.len() {
        shown.push('…');
    }
    CommandError::InvalidValue { field, value: shown, wanted }
}

pub(super) fn one_or_many<T>(value: &Value, one: impl Fn(&Value) -> Option<T>) -> Option<Vec<T>> {
    match value {
        Value::Array(values) => values.iter().map(one).collect(),
        value => one(value).map(|value| vec![value]),
    }
}

pub(super) fn number(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.parse().ok())
}

pub(super) fn node(value: &Value) -> Option<NodeId> {
    match value {
        Value::String(text) => text.parse().ok(),
        value => value.as_u64().filter(|number| *number > 0).map(NodeId),
    }
}

/// An object with a value for each node, such as `{"n1":101}`.
pub(super) fn by_node<T>(value: &Value, read: impl Fn(&Value) -> Option<T>) -> Option<BTreeMap<NodeId, T>> {
    let fields = value.as_object()?;
    fields.iter().map(|(id, value)| Some((id.parse().ok()?, read(value)?))).collect()
}

/// Bytes as text, or as `{"b64":"…"}`.
pub(super) fn bytes(value: &Value) -> Option<Bytes> {
    match value {
        Value::String(text) => Some(Bytes::copy_from_slice(text.as_bytes())),
        Value::Object(fields) if fields.len() == 1 => from_base64(fields.get("b64")?.as_str()?).map(Bytes::from),
        _ => None,
    }
}
