//! The TOML settings file of `raft-tui node`. `docs/node.toml` lists all keys.
//!
//! ```toml
//! id = "n2"
//! listen = "127.0.0.1:7002"
//! control = "127.0.0.1:7102"
//! data-dir = "/var/lib/raft-tui/data"
//! token-file = "/etc/raft-tui/tokens"
//!
//! [peers]
//! 1 = "127.0.0.1:7001"
//! 2 = "127.0.0.1:7002"
//! 3 = "127.0.0.1:7003"
//! ```
//!
//! Unknown keys are rejected. Errors name the file, the line and the key.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::NodeArguments;
use crate::cli::errors::ConfigError;
use crate::cli::parse::{address, list_parts, node_id, read_settings_file};
use crate::raft::NodeId;
use crate::storage::holds_a_store;
use crate::util::settings::{describe_toml_error, resolve_path_unless};
use crate::util::text::sanitize_str;

const EXAMPLE: &str = include_str!("../../../../docs/node.toml");

/// Deserializes a node ID from a TOML number or string. The text is validated later, in the same
/// way as the value of `--id`.
pub(super) fn number_or_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    struct ValueVisitor;
    impl Visitor<'_> for ValueVisitor {
        type Value = String;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a node")
        }

        fn visit_i64<E>(self, number: i64) -> Result<String, E> {
            Ok(number.to_string())
        }

        fn visit_i128<E>(self, number: i128) -> Result<String, E> {
            Ok(number.to_string())
        }

        fn visit_u64<E>(self, number: u64) -> Result<String, E> {
            Ok(number.to_string())
        }

        fn visit_str<E>(self, text: &str) -> Result<String, E> {
            Ok(text.to_owned())
        }
    }
    deserializer.deserialize_any(ValueVisitor).map(Some)
}

/// The value of `peers`, before validation.
#[derive(Clone, Debug)]
pub(super) enum PeerList {
    /// The text of the flag, such as `1=host:port,2=host:port`.
    Text(String),
    /// The IDs and addresses from the settings file.
    Pairs(Vec<(String, String)>),
}

impl PeerList {
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Text(text) => text.trim().is_empty(),
            Self::Pairs(pairs) => pairs.is_empty(),
        }
    }

    pub(super) fn parse(&self) -> Result<BTreeMap<NodeId, String>, String> {
        match self {
            Self::Text(text) => members(pairs(text)?),
            Self::Pairs(pairs) => members(pairs.clone()),
        }
    }
}

impl From<String> for PeerList {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl<'de> Deserialize<'de> for PeerList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ValueVisitor;
        impl<'de> Visitor<'de> for ValueVisitor {
            type Value = PeerList;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("members")
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<PeerList, E> {
                pairs(text).map(PeerList::Pairs).map_err(E::custom)
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<PeerList, A::Error> {
                let mut members = Vec::new();
                while let Some(member) = map.next_entry()? {
                    members.push(member);
                }
                Ok(PeerList::Pairs(members))
            }
        }
        deserializer.deserialize_any(ValueVisitor)
    }
}

/// A parsed settings file. The text is kept to find line numbers for errors.
#[derive(Clone, Debug, Default)]
pub struct NodeFile {
    pub values: NodeArguments,
    /// Warnings about ignored keys, and about relative paths that were resolved against the working
    /// directory instead of the settings file.
    pub warnings: Vec<String>,
    path: PathBuf,
    text: String,
}

impl NodeFile {
    /// Reads a file, and resolves the paths in it.
    pub(crate) fn read(path: &Path) -> Result<Self, ConfigError> {
        let mut config = Self::parse(path, read_settings_file(path)?)?;
        let mut values = config.values.clone();
        if values.wire_version.is_some() {
            config.warnings.push(format!("{}: `wire-version` has no effect: remove it on every node", path.display()));
        }
        for (key, setting) in values.paths_mut() {
            let Some(written) = setting else { continue };
            if written.as_os_str().is_empty() {
                return Err(config.invalid(key, "the path is empty: set a path or remove the line".to_owned()));
            }
            // A relative path is normally resolved against the settings file. The exception is a
            // path that already leads to node data or a file from the working directory. The node
            // must keep using what is there.
            let is_in_use = if key == "data-dir" { holds_a_store(written) } else { written.is_file() };
            let resolved = resolve_path_unless(path, written, |_| is_in_use);
            config.warnings.extend(resolved.warning);
            *written = resolved.path;
        }
        Ok(Self { values, ..config })
    }

    /// Parses the text of a settings file. `path` is only used in errors.
    pub fn parse(path: &Path, text: String) -> Result<Self, ConfigError> {
        if let Some((line, key)) = setting_below_peers(&text) {
            let message = format!("`{key}` is below [peers], so it is parsed as a member: move it above that line");
            return Err(ConfigError::Line { path: path.to_owned(), line, message });
        }
        let values = toml::from_str(&text).map_err(|error: toml::de::Error| {
            let (line, message) = describe_toml_error(&text, &error, example);
            ConfigError::Line { path: path.to_owned(), line, message }
        })?;
        Ok(Self { values, warnings: Vec::new(), path: path.to_owned(), text })
    }

    /// Returns an error about the value of `key`, with its line number.
    pub(super) fn invalid(&self, key: &'static str, message: String) -> ConfigError {
        let sets_key = |line: &str| line.split_once('=').is_some_and(|(name, _)| name.trim().trim_matches('"') == key);
        let table = format!("[{key}]");
        let line = self.text.lines().position(|line| sets_key(line) || line.trim() == table).map_or(1, |line| line + 1);
        ConfigError::Value { location: format!("{}:{line}: ", self.path.display()), key, message }
    }
}

/// Finds a setting that was mistakenly appended to the `[peers]` table, and returns its line number
/// and key.
fn setting_below_peers(text: &str) -> Option<(usize, &str)> {
    let below = (1..).zip(text.lines()).skip_while(|(_, line)| !line.trim_start().starts_with("[peers]"));
    let mut keys = below.filter_map(|(number, line)| Some((number, line.split_once('=')?.0.trim())));
    keys.find(|(_, key)| !key.is_empty() && node_id(key).is_err() && example(key).is_some())
}

/// Returns an example line for a setting, taken from `docs/node.toml`.
fn example(name: &str) -> Option<String> {
    if name == "peers" || name == "[peers]" {
        return Some("peers = \"1=127.0.0.1:7001,2=127.0.0.1:7002\", or a table [peers]".to_owned());
    }
    let name = if name.is_empty() { "listen" } else { name };
    let line = EXAMPLE
        .lines()
        .map(|line| line.trim_start_matches('#'))
        .find(|line| line.split_once('=').is_some_and(|(known, _)| known.trim() == name));
    line.map(str::to_owned)
}

/// Splits `1=host:port,2=host:port` into IDs and addresses, without validating them.
fn pairs(text: &str) -> Result<Vec<(String, String)>, String> {
    let pair = |part: &str| {
        let (id, address) = part
            .split_once('=')
            .ok_or_else(|| format!("`{}` is not a member: write 1=host:port,2=host:port", sanitize_str(part)))?;
        Ok((id.to_owned(), address.to_owned()))
    };
    // Allow spaces around the equals signs.
    let compact = text.split('=').map(str::trim).collect::<Vec<_>>().join("=");
    list_parts(&compact).map(pair).collect()
}

/// Validates IDs and addresses, and rejects duplicates.
fn members(pairs: impl IntoIterator<Item = (String, String)>) -> Result<BTreeMap<NodeId, String>, String> {
    let mut members = BTreeMap::new();
    for (id, peer_address) in pairs {
        let id = node_id(&id)?;
        let peer_address = address(&peer_address)?;
        if members.values().any(|known| *known == peer_address && !peer_address.ends_with(":0")) {
            return Err(format!("two members have the address {peer_address}: each needs its own"));
        }
        if members.insert(id, peer_address).is_some() {
            return Err(format!("{id} is listed twice"));
        }
    }
    if members.is_empty() {
        return Err("no member is listed: write 1=host:port,2=host:port".to_owned());
    }
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_list_allows_whitespace_and_trailing_comma() {
        let peers = PeerList::Text(" 1 = a:1,\n2=b:2 3=c:3 ,".to_owned()).parse().expect("the list should parse");
        assert_eq!(peers.values().collect::<Vec<_>>(), ["a:1", "b:2", "c:3"]);
    }

    #[test]
    fn settings_file_rejects_flag_only_settings() {
        for key in ["config", "check", "cluster-id", "ready-file", "die-with-parent"] {
            let error = NodeFile::parse(Path::new("node.toml"), format!("{key} = true")).expect_err(key);
            assert!(error.to_string().contains(&format!("unknown setting `{key}`")), "{error}");
        }
    }

    #[test]
    fn example_file_has_valid_line_for_every_flag() {
        let command = <NodeArguments as clap::Args>::augment_args(clap::Command::new("node"));
        let flags = command.get_arguments().filter(|arg| !arg.is_hide_set()).filter_map(clap::Arg::get_long);
        for flag in flags.filter(|flag| !["config", "check", "peers"].contains(flag)) {
            let line = example(flag).unwrap_or_else(|| panic!("docs/node.toml has no line for {flag}"));
            NodeFile::parse(Path::new("node.toml"), line).expect(flag);
        }
        NodeFile::parse(Path::new("node.toml"), EXAMPLE.to_owned()).expect("docs/node.toml should parse");
    }
}
