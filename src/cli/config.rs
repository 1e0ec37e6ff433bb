//! The settings of `raft-tui node` in a TOML file, under the same names as the flags, which take precedence. `docs/node.toml`
//! has them all.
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
//! Kept true: a name that is not known is refused; an error says in which file, which line and which key.
//! Not here: what the settings mean (`node.rs`).

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::errors::ConfigError;
use crate::raft::NodeId;
use crate::server::host::has_node_data;
use crate::transport::address::{self, Purpose};
use crate::util::input;
use crate::util::settings::{describe_toml_error, resolve_path_unless};
use crate::util::text::sanitize_str;

/// A node, as a number or a text; judged when it is used, like a flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name(pub String);

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Any;
        impl Visitor<'_> for Any {
            type Value = Name;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a node")
            }

            fn visit_i64<E>(self, number: i64) -> Result<Name, E> {
                Ok(Name(number.to_string()))
            }

            fn visit_i128<E>(self, number: i128) -> Result<Name, E> {
                Ok(Name(number.to_string()))
            }

            fn visit_u64<E>(self, number: u64) -> Result<Name, E> {
                Ok(Name(number.to_string()))
            }

            fn visit_str<E>(self, text: &str) -> Result<Name, E> {
                Ok(Name(text.to_owned()))
            }
        }
        deserializer.deserialize_any(Any)
    }
}

/// Members as a table, or as they are written for the flag; judged when they are used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members(pub Vec<(String, String)>);

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Any;
        impl<'de> Visitor<'de> for Any {
            type Value = Members;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("members")
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Members, E> {
                pairs(text).map(Members).map_err(E::custom)
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Members, A::Error> {
                let mut members = Vec::new();
                while let Some(member) = map.next_entry()? {
                    members.push(member);
                }
                Ok(Members(members))
            }
        }
        deserializer.deserialize_any(Any)
    }
}

/// What the file may say. What it does not say is `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct NodeFile {
    pub id: Option<Name>,
    pub listen: Option<String>,
    pub control: Option<String>,
    pub metrics: Option<String>,
    pub peers: Option<Members>,
    pub join: Option<String>,
    pub data_dir: Option<PathBuf>,
    pub cluster: Option<String>,
    pub bootstrap: Option<bool>,
    pub bootstrap_once: Option<bool>,
    pub id_map: Option<String>,
    pub advertise_control: Option<String>,
    pub chaos: Option<bool>,
    pub enable_chaos: Option<bool>,
    pub token_file: Option<PathBuf>,
    pub tls_ca: Option<PathBuf>,
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    pub insecure_i_know: Option<bool>,
    pub pace: Option<String>,
    pub link_delay: Option<String>,
    pub election_timeout: Option<String>,
    pub heartbeat: Option<String>,
    pub lease_reads: Option<bool>,
    pub snapshot_entries: Option<u64>,
    pub wire_version: Option<u16>,
    pub seed: Option<u64>,
    pub log_file: Option<PathBuf>,
    pub log_level: Option<String>,
    pub trace: Option<PathBuf>,
    pub trace_messages: Option<bool>,
}

/// The file, and its text for the words of errors.
#[derive(Clone, Debug, Default)]
pub struct Config {
    pub node: NodeFile,
    /// Warnings about paths that were found in the working directory.
    pub warnings: Vec<String>,
    path: PathBuf,
    text: String,
}

impl Config {
    /// Reads a file, and resolves the paths in it.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let mut config = Self::parse(path, text_of(path)?)?;
        let mut node = config.node.clone();
        let NodeFile { data_dir, token_file, tls_ca, tls_cert, tls_key, log_file, trace, .. } = &mut node;
        let paths = [
            ("data-dir", data_dir),
            ("token-file", token_file),
            ("tls-ca", tls_ca),
            ("tls-cert", tls_cert),
            ("tls-key", tls_key),
            ("log-file", log_file),
            ("trace", trace),
        ];
        for (key, setting) in paths {
            let Some(written) = setting else { continue };
            if written.as_os_str().is_empty() {
                return Err(config.wrong(key, "the path is empty: set a path or remove the line".to_owned()));
            }
            // A node must keep the data and the credentials that it has been running with.
            let is_in_use = if key == "data-dir" { has_node_data(written) } else { written.is_file() };
            let resolved = resolve_path_unless(path, written, |_| is_in_use);
            config.warnings.extend(resolved.warning);
            *written = resolved.path;
        }
        Ok(Self { node, ..config })
    }

    /// Reads what stands in a file; `path` is for the words of an error.
    pub fn parse(path: &Path, text: String) -> Result<Self, ConfigError> {
        if let Some((line, key)) = setting_below_peers(&text) {
            let why = format!("`{key}` is below [peers], so it is parsed as a member: move it above that line");
            return Err(ConfigError::Line { path: path.to_owned(), line, why });
        }
        let node = toml::from_str(&text).map_err(|error: toml::de::Error| {
            let (line, why) = describe_toml_error(&text, &error, example);
            ConfigError::Line { path: path.to_owned(), line, why }
        })?;
        Ok(Self { node, warnings: Vec::new(), path: path.to_owned(), text })
    }

    /// A setting from its flag, else from this file; `None` where neither has it. An error says which of them was wrong.
    pub fn either<T, V>(
        &self,
        flag: &'static str,
        given: Option<&T>,
        in_file: Option<&T>,
        read: impl Fn(&T) -> Result<V, String>,
    ) -> Result<Option<V>, ConfigError> {
        match (given, in_file) {
            (Some(value), _) => read(value).map_err(|why| ConfigError::flag(flag, why)).map(Some),
            (None, Some(value)) => read(value).map_err(|why| self.wrong(flag.trim_start_matches('-'), why)).map(Some),
            (None, None) => Ok(None),
        }
    }

    /// An error about the value of `key`, which stands in this file.
    #[must_use]
    pub fn wrong(&self, key: &'static str, why: String) -> ConfigError {
        let is_it = |line: &str| line.split_once('=').is_some_and(|(name, _)| name.trim().trim_matches('"') == key);
        let table = format!("[{key}]");
        let line = self.text.lines().position(|line| is_it(line) || line.trim() == table).map_or(1, |line| line + 1);
        ConfigError::Value { place: format!("{}:{line}: ", self.path.display()), key, why }
    }
}

/// The line and the name of a setting that was appended to the table `[peers]`.
fn setting_below_peers(text: &str) -> Option<(usize, &str)> {
    let below = (1..).zip(text.lines()).skip_while(|(_, line)| !line.trim_start().starts_with("[peers]"));
    let mut keys = below.filter_map(|(number, line)| Some((number, line.split_once('=')?.0.trim())));
    keys.find(|(_, key)| !key.is_empty() && node_id(key).is_err() && example(key).is_some())
}

/// The line of a setting in `docs/node.toml`, which has them all.
fn example(name: &str) -> Option<String> {
    if name == "peers" || name == "[peers]" {
        return Some("peers = \"1=127.0.0.1:7001,2=127.0.0.1:7002\", or a table [peers]".to_owned());
    }
    let all = include_str!("../../docs/node.toml");
    let name = if name.is_empty() { "listen" } else { name };
    let line = all
        .lines()
        .map(|line| line.trim_start_matches('#'))
        .find(|line| line.split_once('=').is_some_and(|(known, _)| known.trim() == name));
    line.map(str::to_owned)
}

/// `n2` or `2`.
pub fn node_id(text: &str) -> Result<NodeId, String> {
    let text = text.trim();
    let digits = text.strip_prefix(['n', 'N']).unwrap_or(text);
    match digits.parse::<u64>() {
        Ok(number) if number > 0 && digits.bytes().all(|byte| byte.is_ascii_digit()) => Ok(NodeId(number)),
        _ => Err(format!("`{}` is not a node: write n1 or 1, counting from 1", sanitize_str(text))),
    }
}

/// Whether this can be an address: `host:port`.
pub fn address(text: &str) -> Result<String, String> {
    let text = text.trim();
    address::check(text, Purpose::Listen).map(|()| text.to_owned()).map_err(|error| error.to_string())
}

/// `1=host:port,2=host:port`.
pub fn peers(text: &str) -> Result<BTreeMap<NodeId, String>, String> {
    members(pairs(text)?)
}

fn pairs(text: &str) -> Result<Vec<(String, String)>, String> {
    let pair = |part: &str| {
        let (id, address) = part
            .split_once('=')
            .ok_or_else(|| format!("`{}` is not a member: write 1=host:port,2=host:port", sanitize_str(part)))?;
        Ok((id.to_owned(), address.to_owned()))
    };
    // `1 = a, 2 = b` too.
    let close = text.split('=').map(str::trim).collect::<Vec<_>>().join("=");
    list_parts(&close).map(pair).collect()
}

/// Members from ids and addresses, each once.
pub fn members(pairs: impl IntoIterator<Item = (String, String)>) -> Result<BTreeMap<NodeId, String>, String> {
    let mut members = BTreeMap::new();
    for (id, place) in pairs {
        let (id, place) = (node_id(&id)?, address(&place)?);
        if members.values().any(|known| *known == place && !place.ends_with(":0")) {
            return Err(format!("two members have the address {place}: each needs its own"));
        }
        if members.insert(id, place).is_some() {
            return Err(format!("{id} is listed twice"));
        }
    }
    if members.is_empty() {
        return Err("no member is listed: write 1=host:port,2=host:port".to_owned());
    }
    Ok(members)
}

/// Reads a settings, drill or scene file.
pub(super) fn text_of(path: &Path) -> Result<String, ConfigError> {
    input::read_text(path, input::SETTINGS).map_err(|source| ConfigError::Read { path: path.to_owned(), source })
}

/// The parts of a list. Lists come from files and from people: with blanks, over several lines, and with a comma at the end.
pub fn list_parts(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| c == ',' || c.is_whitespace()).filter(|part| !part.is_empty())
}
