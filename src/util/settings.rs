//! Where settings are kept, and what is wrong with a TOML file, in words for people: a parser's are for programmers.
//!
//! Not here: what files say (`cli/config.rs`, `cli/contexts.rs`, `engine/native/folder.rs`), themes, which say in which
//! column (`tui/theme/`).

use std::path::{Path, PathBuf};

use super::text::{nearest, sanitize_str};

/// What is wrong with a file of settings: the line, counted from 1, and a sentence for people. `example` gives a line that
/// would be right for a setting, or for anything where the name is empty.
#[must_use]
pub fn mistake(text: &str, error: &toml::de::Error, example: impl Fn(&str) -> Option<String>) -> (usize, String) {
    let at = error.span().map_or(0, |span| span.start);
    let line = text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1;
    let here = text.lines().nth(line - 1).unwrap_or_default().split('=').next().unwrap_or_default().trim();
    let here = here.trim_matches('"');
    if text
        .lines()
        .nth(line - 1)
        .and_then(|line| line.split_once('='))
        .is_some_and(|(_, value)| value.trim_start_matches([' ', '[']).starts_with(['“', '”', '„', '‘', '’']))
    {
        return (line, sanitize_str(&format!("`{here}` has typographic quotes: use straight ones, \"like this\"")));
    }
    // The parser speaks to programmers, and puts names between backticks.
    let said = error.message().replace('\n', " ");
    let (found, expected) = said.split_once(", expected ").unwrap_or((&said, ""));
    let quoted = |text: &str| text.split('`').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>();
    let (name, known) = (quoted(found).into_iter().next().unwrap_or_default(), quoted(expected));
    let (about, why) = if found.starts_with("unknown field") {
        let known: Vec<_> = known.iter().map(String::as_str).collect();
        let meant = nearest(&name, &known).map(|meant| format!("did you mean `{meant}`?"));
        let meant = meant.unwrap_or_else(|| format!("expected one of {}", known.join(", ")));
        return (line, sanitize_str(&format!("unknown setting `{name}`: {meant}")));
    } else if found.starts_with("missing field") {
        (name.clone(), format!("`{name}` is missing"))
    } else if found.starts_with("unknown variant") {
        (here.to_owned(), format!("`{here}` must be one of {}, not `{name}`", known.join(", ")))
    } else if found.starts_with("invalid type") || found.starts_with("invalid value") {
        (here.to_owned(), format!("`{here}` has the wrong type"))
    } else if found.starts_with("duplicate key") {
        return (line, sanitize_str(&format!("`{here}` is set twice")));
    } else if found.contains(": write ") {
        // Our own words, which say what would be right.
        return (line, sanitize_str(&format!("`{here}`: {found}")));
    } else {
        (here.to_owned(), format!("this line is not valid TOML ({found})"))
    };
    let as_in = example(&about).or_else(|| example("")).map(|line| format!("; for example: {line}"));
    (line, sanitize_str(&(why + &as_in.unwrap_or_default())))
}

/// The folder of a person's settings: `raft-tui` in `$XDG_CONFIG_HOME` or `~/.config`. `look` finds a variable.
#[cfg(feature = "console")]
pub(crate) fn config_folder(look: impl Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let set = |name: &str| look(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    Some(
        set("XDG_CONFIG_HOME")
            .filter(|path| path.is_absolute())
            .or_else(|| Some(set("HOME")?.join(".config")))?
            .join("raft-tui"),
    )
}

/// A path from a settings file.
#[derive(Debug)]
pub struct ResolvedPath {
    pub path: PathBuf,
    /// Set if the path was taken from the working directory, as release 0.1 did.
    pub warning: Option<String>,
}

/// Expands `~/`, and starts a relative path at the directory of the settings file. If nothing is
/// there but the path exists in the working directory, that one is used.
#[must_use]
pub fn resolve_path(file: &Path, written: &Path) -> ResolvedPath {
    resolve_path_unless(file, written, |beside| written.exists() && !beside.exists())
}

/// The same with another rule for keeping the path as it is written. The rule gets the new path.
#[must_use]
pub fn resolve_path_unless(file: &Path, written: &Path, is_in_use: impl Fn(&Path) -> bool) -> ResolvedPath {
    let path = match (written.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        // Settings from a pipe have no directory.
        _ if super::input::is_stdio(written)
            || !file.is_file()
            || file.starts_with("/dev") && !file.starts_with("/dev/shm") =>
        {
            written.to_owned()
        }
        _ => file.with_file_name(written),
    };
    if path.canonicalize().ok() == written.canonicalize().ok() || !is_in_use(&path) {
        return ResolvedPath { path, warning: None };
    }
    let found = std::path::absolute(written).unwrap_or_else(|_| written.to_owned());
    let warning = format!(
        "{}: using {}, which exists in the working directory, instead of {}; write the absolute path to remove this warning",
        file.display(),
        found.display(),
        path.display()
    );
    ResolvedPath { path: found, warning: Some(warning) }
}
