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
use super::parse::text_of;
use crate::tui::action::TABLE;
use crate::tui::keymap::Keymap;
use crate::tui::{self, TuiOptions};
use crate::util::text::{nearest, sanitize_str};

/// The flags that can be set in `config.toml`, each with an example value.
const FLAGS: [(&str, &str); 10] = [
    ("layout", "\"table\""),
    ("columns", "[\"term\", \"commit\", \"lag\"]"),
    ("theme", "\"nord\""),
    ("color", "\"256\""),
    ("ascii", "true"),
    ("no-motion", "true"),
    ("no-mouse", "true"),
    ("clipboard", "true"),
    ("nodes", "3"),
    ("pace", "\"1/10\""),
];

/// The user's dashboard preferences.
#[derive(Debug, Default)]
pub struct Preferences {
    /// Flags and their values, as on the command line.
    flags: Vec<(&'static str, String)>,
    pub keymap: Keymap,
    /// Settings that cannot work. `config check` refuses them; the dashboard warns, because earlier
    /// releases accepted them.
    pub problems: Vec<ConfigError>,
}

/// The name of the optional file that contains only key bindings.
const KEYS_FILE: &str = "keys.toml";

/// Returns the default paths of the preference files, which may not exist.
pub(super) fn usual_files() -> Vec<PathBuf> {
    let folder = crate::util::settings::config_dir(|name| std::env::var(name).ok());
    folder.iter().flat_map(|folder| [folder.join("config.toml"), folder.join(KEYS_FILE)]).collect()
}

impl Preferences {
    /// Loads the preferences from the default paths, and skips missing files.
    pub fn here() -> Result<Self, ConfigError> {
        let mut all = Self::default();
        for path in usual_files().into_iter().filter(|path| path.is_file()) {
            let Self { flags, keymap, problems } = Self::parse(&path, &text_of(&path)?)?;
            all.flags.extend(flags);
            all.problems.extend(problems);
            if all.keymap == Keymap::default() {
                all.keymap = keymap;
            } else if keymap != Keymap::default() {
                let why = String::from("config.toml also defines key bindings: keep them in only one of the two files");
                return Err(ConfigError::Line { path, line: 1, why });
            }
        }
        Ok(all)
    }

    /// Parses `text`, the contents of the preference file at `path`.
    pub fn parse(path: &Path, text: &str) -> Result<Self, ConfigError> {
        let wrong = |name: &str, why: String| {
            let is_it =
                |line: &str| line.split_once('=').is_some_and(|(known, _)| known.trim().trim_matches('"') == name);
            let line = text.lines().position(is_it).map_or(1, |line| line + 1);
            ConfigError::Line { path: path.to_owned(), line, why }
        };
        let mut table: Table = toml::from_str(text).map_err(|error| {
            let (line, why) =
                crate::util::settings::describe_toml_error(text, &error, |_| Some(String::from("theme = \"nord\"")));
            ConfigError::Line { path: path.to_owned(), line, why }
        })?;
        if path.ends_with(KEYS_FILE) && !table.contains_key("keys") {
            table = Table::from_iter([(String::from("keys"), Value::Table(table))]);
        }
        let mut found = Self::default();
        for (name, value) in &table {
            if let ("keys", Value::Table(keys)) = (name.as_str(), value) {
                let keys = keys.iter().map(|(action, keys)| Ok((action.as_str(), texts(keys).ok_or(action)?)));
                let keys: Result<Vec<_>, &String> = keys.collect();
                let keys = keys.map_err(|action| {
                    wrong(
                        action,
                        format!("`{action}` takes a key or a list of keys: write {action} = [\"x\", \"g x\"]"),
                    )
                })?;
                found.keymap = Keymap::with(&keys).map_err(|(action, why)| wrong(&action, why))?;
                let changed: Vec<_> = keys.iter().map(|(action, _)| *action).collect();
                let problem = |action: &&str| Some(wrong(action, found.keymap.problem(action, &changed)?));
                found.problems.extend(changed.iter().filter_map(problem));
                continue;
            }
            let Some((flag, example)) = FLAGS.iter().find(|(flag, _)| flag == name) else {
                let names: Vec<_> = FLAGS.iter().map(|(flag, _)| *flag).chain(["keys"]).collect();
                let meant = nearest(name, &names).map(|meant| format!("did you mean `{meant}`?"));
                let meant = meant.unwrap_or_else(|| format!("expected one of {}", names.join(", ")));
                return Err(wrong(name, format!("unknown setting `{}`: {meant}", sanitize_str(name))));
            };
            let value = match value {
                Value::Boolean(false) if *example == "true" => continue,
                Value::Boolean(true) if *example == "true" => None,
                Value::String(text) if *flag == "theme" => {
                    let (theme, warning) = tui::theme::named_in(path, text);
                    warning.inspect(|warning| super::stdio::warn(warning));
                    let loaded = tui::check(&TuiOptions { theme: theme.clone(), ..TuiOptions::default() });
                    found.problems.extend(loaded.err().map(|error| wrong(name, error.to_string())));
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
                _ => return Err(wrong(name, format!("`{flag}` has the wrong type: write {flag} = {example}"))),
            };
            let line = [Some("raft-tui".to_owned()), Some(format!("--{flag}")), value.clone()];
            if super::tolerant(Arguments::command()).try_get_matches_from(line.into_iter().flatten()).is_err() {
                let value = sanitize_str(&value.unwrap_or_default());
                return Err(wrong(name, format!("`{value}` is not valid for {flag}: write {flag} = {example}")));
            }
            found.flags.push((flag, value.unwrap_or_else(|| String::from("true"))));
        }
        Ok(found)
    }

    /// Sets the preferences as the default values of their flags.
    #[must_use]
    pub(super) fn set_defaults(&self, command: clap::Command) -> clap::Command {
        let in_one = |command: clap::Command| {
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
        in_one(command).mut_subcommand("attach", in_one).mut_subcommand("replay", in_one).mut_subcommand("sim", in_one)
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
    for row in TABLE {
        let keys: Vec<String> = row.keys.iter().map(|key| format!("{key:?}")).collect();
        out += &["# ", row.name, " = [", &keys.join(", "), "]\n"].concat();
    }
    out
}
