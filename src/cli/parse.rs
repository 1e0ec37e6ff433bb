//! Parsers for values that appear both in flags and in settings files.

use std::path::Path;

use super::errors::ConfigError;
use crate::raft::NodeId;
use crate::transport::address::{self, Purpose};
use crate::util::input;
use crate::util::text::sanitize_str;

/// Parses a node ID, written as `n2` or `2`.
pub(crate) fn node_id(text: &str) -> Result<NodeId, String> {
    let text = text.trim();
    let digits = text.strip_prefix(['n', 'N']).unwrap_or(text);
    match digits.parse::<u64>() {
        Ok(number) if number > 0 && digits.bytes().all(|byte| byte.is_ascii_digit()) => Ok(NodeId(number)),
        _ => Err(format!("`{}` is not a node: write n1 or 1, counting from 1", sanitize_str(text))),
    }
}

/// Trims and validates a `host:port` address.
pub(crate) fn address(text: &str) -> Result<String, String> {
    let text = text.trim();
    address::check(text, Purpose::Listen).map(|()| text.to_owned()).map_err(|error| error.to_string())
}

/// Reads a settings, drill or scene file.
pub(super) fn read_settings_file(path: &Path) -> Result<String, ConfigError> {
    input::read_text(path, input::SETTINGS).map_err(|source| ConfigError::Read { path: path.to_owned(), source })
}

/// Splits a list at commas and whitespace, and skips empty items.
pub(crate) fn list_parts(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| c == ',' || c.is_whitespace()).filter(|part| !part.is_empty())
}
