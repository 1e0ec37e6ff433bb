//! Reads and validates the fields of a JSON command.
//!
//! A `null` field counts as missing. Numbers may also be given as strings, and a node may be given
//! as `"n1"` or as `1`.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Map, Value};

use super::CommandError;
use crate::raft::{MessageKind, NodeId};
use crate::safety::trace::json::from_base64;
use crate::util::codec::describe_json_error;
use crate::util::text::first_chars;

/// Error messages quote at most this many characters of an invalid value.
const ECHO_CHARS_MAX: usize = 100;

/// The fields of a command that have not yet been read.
pub(super) struct Fields {
    fields: Map<String, Value>,
}

impl Fields {
    pub(super) fn parse(line: &str) -> Result<Self, CommandError> {
        let fields =
            serde_json::from_str(line).map_err(|error| CommandError::NotAnObject(describe_json_error(&error)))?;
        Ok(Self { fields })
    }

    /// Returns the names of the fields that have not been read.
    pub(super) fn unused_names(&self) -> Vec<String> {
        self.fields.keys().cloned().collect()
    }

    pub(super) fn has(&self, field: &str) -> bool {
        self.fields.get(field).is_some_and(|value| !value.is_null())
    }

    /// Removes an optional field and parses it with `read`. `expected` describes a valid value for
    /// the error message.
    pub(super) fn read<T>(
        &mut self,
        field: &'static str,
        expected: &'static str,
        read: impl Fn(&Value) -> Option<T>,
    ) -> Result<Option<T>, CommandError> {
        let Some(value) = self.fields.remove(field).filter(|value| !value.is_null()) else { return Ok(None) };
        read(&value).map(Some).ok_or_else(|| invalid(field, &value.to_string(), expected))
    }

    /// Removes a required field and parses it with `read`.
    pub(super) fn require<T>(
        &mut self,
        field: &'static str,
        expected: &'static str,
        read: impl Fn(&Value) -> Option<T>,
    ) -> Result<T, CommandError> {
        self.read(field, expected, read)?.ok_or(CommandError::MissingField { field, expected })
    }

    pub(super) fn flag(&mut self, field: &'static str, default: bool) -> Result<bool, CommandError> {
        Ok(self.read(field, "true or false", Value::as_bool)?.unwrap_or(default))
    }

    pub(super) fn number(&mut self, field: &'static str) -> Result<Option<u64>, CommandError> {
        self.read(field, "a non-negative integer", number)
    }

    /// Reads an optional number from 1 to `max`.
    pub(super) fn count(
        &mut self,
        field: &'static str,
        max: u64,
        expected: &'static str,
    ) -> Result<Option<u64>, CommandError> {
        self.read(field, expected, |value| number(value).filter(|count| (1..=max).contains(count)))
    }

    /// Reads an optional field that holds one node or a list of nodes.
    pub(super) fn nodes(&mut self, field: &'static str) -> Result<Option<Vec<NodeId>>, CommandError> {
        self.read(field, "a node or a list of nodes, such as [\"n1\",\"n2\"]", |value| one_or_many(value, node))
    }

    /// Reads an optional field that holds one message type or a list of types.
    pub(super) fn kinds(&mut self, field: &'static str) -> Result<Option<Vec<MessageKind>>, CommandError> {
        self.read(field, "a message type such as \"AppendEntries\", or a list of types", |value| {
            one_or_many(value, |value| {
                let name = value.as_str()?;
                MessageKind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name))
            })
        })
    }
}

/// Builds the error for an invalid field value, truncating the value if it is long.
pub(super) fn invalid(field: &'static str, value: &str, expected: &'static str) -> CommandError {
    CommandError::InvalidValue { field, value: first_chars(value, ECHO_CHARS_MAX), expected }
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

/// Parses an object with a value for each node, such as `{"n1":101}`.
pub(super) fn by_node<T>(value: &Value, read: impl Fn(&Value) -> Option<T>) -> Option<BTreeMap<NodeId, T>> {
    let fields = value.as_object()?;
    fields.iter().map(|(id, value)| Some((id.parse().ok()?, read(value)?))).collect()
}

/// Parses bytes given as a string or as `{"b64":"…"}`.
pub(super) fn bytes(value: &Value) -> Option<Bytes> {
    match value {
        Value::String(text) => Some(Bytes::copy_from_slice(text.as_bytes())),
        Value::Object(fields) if fields.len() == 1 => from_base64(fields.get("b64")?.as_str()?).map(Bytes::from),
        _ => None,
    }
}
