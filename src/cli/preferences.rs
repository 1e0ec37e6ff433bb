//! Reads the user's dashboard preferences from `config.toml`.
//!
//! Settings have the same names as flags, and flags take precedence. Key bindings go in the
//! `[keys]` table or in a separate `keys.toml`. Unknown names and invalid values are rejected with
//! their line number. Commands meant for scripts never read these files.

use std::path::{Path, PathBuf};

use clap::CommandFactory as _;
use toml::{Table, Value};

use super::Arguments;
use super::errors::ConfigError;
use super::parse::read_settings_file;
use crate::tui::action::BINDINGS;
use crate::tui::keymap::Keymap;
use crate::tui::{self, TuiOptions};
use crate::util::text::{nearest, sanitize_str};

/// The flags that can be set in `config.toml`, each with an example value.
const FLAGS: [(&str, &str); 11] = [
    ("layout", "\"table\""),
    ("columns", "[\"term\", \"commit\", \"lag\"]"),
    ("theme", "\"nord\""),
    ("color", "\"256\""),
    ("ascii", "true"),
    ("no-motion", "true"),
    ("no-mouse", "true"),
    ("no-notify", "true"),
    ("clipboard", "true"),
    ("nodes", "3"),
    ("pace", "\"1/10\""),
];

/// The user's dashboard preferences.
#[derive(Debug, Default)]
pub(crate) struct Preferences {
    /// Flags and their values, as on the command line.
    flags: Vec<(&'static str, String)>,
    pub keymap: Keymap,
    /// Errors for settings that parse but cannot work. They make `raft-tui config check` fail. The
    /// dashboard only shows a warning, because earlier releases accepted such settings.
    pub problems: Vec<ConfigError>,
}

/// The name of the optional file that contains only key bindings.
const KEYS_FILE: &str = "keys.toml";

/// Returns the default paths of the preference files, which may not exist.
pub(super) fn default_paths() -> Vec<PathBuf> {
    let dir = crate::util::settings::config_dir(|name| std::env::var(name).ok());
    dir.iter().flat_map(|dir| [dir.join("config.toml"), dir.join(KEYS_FILE)]).collect()
}

impl Preferences {
    /// Loads the preferences from the default paths, and skips missing files.
    pub(crate) fn load() -> Result<Self, ConfigError> {
        let mut all = Self::default();
        for path in default_paths().into_iter().filter(|path| path.is_file()) {
            let Self { flags, keymap, problems } = Self::parse(&path, &read_settings_file(&path)?)?;
            all.flags.extend(flags);
            all.problems.extend(problems);
            if all.keymap == Keymap::default() {
                all.keymap = keymap;
            } else if keymap != Keymap::default() {
                let message =
                    String::from("config.toml also defines key bindings: keep them in only one of the two files");
                return Err(ConfigError::Line { path, line: 1, message });
            }
        }
        Ok(all)
    }

    /// Parses `text`, the contents of the preference file at `path`.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self, ConfigError> {
        let invalid = |name: &str, message: String| {
            let is_match =
                |line: &str| line.split_once('=').is_some_and(|(known, _)| known.trim().trim_matches('"') == name);
            let line = text.lines().position(is_match).map_or(1, |line| line + 1);
            ConfigError::Line { path: path.to_owned(), line, message }
        };
        let mut table: Table = toml::from_str(text).map_err(|error| {
            let (line, message) =
                crate::util::settings::describe_toml_error(text, &error, |_| Some(String::from("theme = \"nord\"")));
            ConfigError::Line { path: path.to_owned(), line, message }
        })?;
        if path.ends_with(KEYS_FILE) && !table.contains_key("keys") {
            table = Table::from_iter([(String::from("keys"), Value::Table(table))]);
        }
        let mut preferences = Self::default();
        for (name, value) in &table {
            if let ("keys", Value::Table(keys)) = (name.as_str(), value) {
                let keys = keys.iter().map(|(action, keys)| Ok((action.as_str(), texts(keys).ok_or(action)?)));
                let keys: Result<Vec<_>, &String> = keys.collect();
                let keys = keys.map_err(|action| {
                    invalid(
                        action,
                        format!("`{action}` takes a key or a list of keys: write {action} = [\"x\", \"g x\"]"),
                    )
                })?;
                preferences.keymap =
                    Keymap::with_overrides(&keys).map_err(|(action, message)| invalid(&action, message))?;
                let changed: Vec<_> = keys.iter().map(|(action, _)| *action).collect();
                let problem = |action: &&str| Some(invalid(action, preferences.keymap.problem(action, &changed)?));
                preferences.problems.extend(changed.iter().filter_map(problem));
                continue;
            }
            let Some((flag, example)) = FLAGS.iter().find(|(flag, _)| flag == name) else {
                let names: Vec<_> = FLAGS.iter().map(|(flag, _)| *flag).chain(["keys"]).collect();
                let suggestion = nearest(name, &names).map(|suggestion| format!("did you mean `{suggestion}`?"));
                let suggestion = suggestion.unwrap_or_else(|| format!("expected one of {}", names.join(", ")));
                return Err(invalid(name, format!("unknown setting `{}`: {suggestion}", sanitize_str(name))));
            };
            let value = match value {
                Value::Boolean(false) if *example == "true" => {
                    preferences.flags.push((flag, String::from("false")));
                    continue;
                }
                Value::Boolean(true) if *example == "true" => None,
                Value::String(text) if *flag == "theme" => {
                    let (theme, warning) = tui::theme::resolve_name(path, text);
                    warning.inspect(|warning| super::stdio::warn(warning));
                    let loaded = tui::check(&TuiOptions { theme: theme.clone(), ..TuiOptions::default() });
                    preferences.problems.extend(loaded.err().map(|error| invalid(name, error.to_string())));
                    Some(theme)
                }
                Value::String(text) if *example != "true" => Some(text.clone()),
                Value::Array(_)
                    if example.starts_with('[')
                        && let Some(list) = texts(value) =>
                {
                    Some(list.join(","))
                }
                Value::Integer(number) if *example != "true" => Some(number.to_string()),
                _ => return Err(invalid(name, format!("`{flag}` has the wrong type: write {flag} = {example}"))),
            };
            let line = [Some("raft-tui".to_owned()), Some(format!("--{flag}")), value.clone()];
            if super::with_lenient_values(Arguments::command())
                .try_get_matches_from(line.into_iter().flatten())
                .is_err()
            {
                let value = sanitize_str(&value.unwrap_or_default());
                return Err(invalid(name, format!("`{value}` is not valid for {flag}: write {flag} = {example}")));
            }
            preferences.flags.push((flag, value.unwrap_or_else(|| String::from("true"))));
        }
        Ok(preferences)
    }

    /// Sets the preferences as the default values of their flags.
    #[must_use]
    pub(super) fn set_defaults(&self, command: clap::Command) -> clap::Command {
        let apply = |command: clap::Command| {
            // `sim` ignores the `nodes` preference, because the seed determines the cluster size.
            let is_simulated = command.get_name() == "sim";
            let value = |arg: &clap::Arg| {
                let (flag, value) = self.flags.iter().find(|(flag, _)| arg.get_long() == Some(flag))?;
                (!is_simulated || *flag != "nodes").then(|| value.clone())
            };
            command.mut_args(|arg| match value(&arg) {
                Some(value) => arg.default_value(value),
                None => arg,
            })
        };
        apply(command).mut_subcommand("attach", apply).mut_subcommand("replay", apply).mut_subcommand("sim", apply)
    }
}

fn texts(value: &Value) -> Option<Vec<String>> {
    match value {
        Value::String(key) => Some(vec![key.clone()]),
        Value::Array(keys) => keys.iter().map(|key| key.as_str().map(str::to_owned)).collect(),
        _ => None,
    }
}

/// Returns a `config.toml` template with all settings commented out.
pub(super) fn example() -> String {
    let mut out = String::from("# Dashboard settings. Flags take precedence.\n");
    for (flag, example) in FLAGS {
        out += &["# ", flag, " = ", example, "\n"].concat();
    }
    out += "\n# Key bindings. See docs/reference/keys.md for action names. Write a key sequence as \"g x\".\n";
    out += "# You can also put these lines in keys.toml, next to this file.\n[keys]\n";
    for row in BINDINGS {
        let keys: Vec<String> = row.keys.iter().map(|key| format!("{key:?}")).collect();
        out += &["# ", row.name, " = [", &keys.join(", "), "]\n"].concat();
    }
    out
}
