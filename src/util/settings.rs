//! Helpers for settings files: their location, relative paths, and friendly TOML error messages.

use std::path::{Path, PathBuf};

use super::text::{nearest, sanitize_str};

/// Converts a TOML error to a 1-based line number and a user-friendly message. `example` returns a
/// valid example line for the named setting, or a generic one if the name is empty.
pub(crate) fn describe_toml_error(
    text: &str,
    error: &toml::de::Error,
    example: impl Fn(&str) -> Option<String>,
) -> (usize, String) {
    let at = error.span().map_or(0, |span| span.start);
    let line = text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1;
    let key = text.lines().nth(line - 1).unwrap_or_default().split('=').next().unwrap_or_default().trim();
    let key = key.trim_matches('"');
    if text
        .lines()
        .nth(line - 1)
        .and_then(|line| line.split_once('='))
        .is_some_and(|(_, value)| value.trim_start_matches([' ', '[']).starts_with(['“', '”', '„', '‘', '’']))
    {
        return (line, sanitize_str(&format!("`{key}` has typographic quotes: use straight ones, \"like this\"")));
    }
    if let Some(reason) = describe_no_break_space(text, error) {
        return (line, reason.to_owned());
    }

    // The TOML parser's message puts the offending name and the expected names in backticks.
    // Extract them.
    let message = error.message().replace('\n', " ");
    let (found, expected) = message.split_once(", expected ").unwrap_or((&message, ""));
    let quoted = |text: &str| text.split('`').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>();
    let name = quoted(found).into_iter().next().unwrap_or_default();
    let known = quoted(expected);
    let (setting, reason) = if found.starts_with("unknown field") {
        let known: Vec<_> = known.iter().map(String::as_str).collect();
        let suggestion = nearest(&name, &known).map(|suggestion| format!("did you mean `{suggestion}`?"));
        let suggestion = suggestion.unwrap_or_else(|| format!("expected one of {}", known.join(", ")));
        return (line, sanitize_str(&format!("unknown setting `{name}`: {suggestion}")));
    } else if found.starts_with("missing field") {
        (name.clone(), format!("`{name}` is missing"))
    } else if found.starts_with("unknown variant") {
        (key.to_owned(), format!("`{key}` must be one of {}, not `{name}`", known.join(", ")))
    } else if found.starts_with("invalid type") || found.starts_with("invalid value") {
        (key.to_owned(), format!("`{key}` has the wrong type"))
    } else if found.starts_with("duplicate key") {
        return (line, sanitize_str(&format!("`{key}` is set twice")));
    } else if found.contains(": write ") {
        // This message comes from one of our own deserializers and already suggests a fix.
        return (line, sanitize_str(&format!("`{key}`: {found}")));
    } else {
        (key.to_owned(), format!("this line is not valid TOML ({found})"))
    };
    let hint = example(&setting).or_else(|| example("")).map(|line| format!("; for example: {line}"));
    (line, sanitize_str(&(reason + &hint.unwrap_or_default())))
}

/// Explains an error at a no-break space. Text from a web page often has one, and it looks like a space.
pub(crate) fn describe_no_break_space(text: &str, error: &toml::de::Error) -> Option<&'static str> {
    let line_start = text.get(..error.span()?.start)?.rfind('\n').map_or(0, |at| at + 1);
    let line = text.get(line_start..)?.lines().next()?;

    // It is valid in a string or a comment.
    let syntax = line.split(['"', '\'', '#']).next()?;
    syntax.contains('\u{a0}').then_some("this line has a no-break space (U+00A0): replace it with an ordinary one")
}

/// Returns the user's settings directory: `raft-tui` in `$XDG_CONFIG_HOME` or `~/.config`.
/// `env_var` looks up an environment variable.
#[cfg(feature = "console")]
pub(crate) fn config_dir(env_var: impl Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let set = |name: &str| env_var(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    Some(
        set("XDG_CONFIG_HOME")
            .filter(|path| path.is_absolute())
            .or_else(|| Some(set("HOME")?.join(".config")))?
            .join("raft-tui"),
    )
}

/// Returns the directory for disposable state: `raft-tui` in `$XDG_STATE_HOME` or `~/.local/state`.
#[cfg(feature = "console")]
pub(crate) fn state_dir() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    Some(absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")))?.join("raft-tui"))
}

/// A path from a settings file.
#[derive(Debug)]
pub(crate) struct ResolvedPath {
    pub path: PathBuf,
    /// A warning for the user if `path` is relative to the working directory instead of the
    /// settings file. That fallback exists for compatibility with release 0.1.
    pub warning: Option<String>,
}

/// Expands `~/`, and resolves a relative path against the settings file's directory. Falls back to
/// the working directory if the path exists only there.
pub(crate) fn resolve_path(file: &Path, written: &Path) -> ResolvedPath {
    resolve_path_unless(file, written, |resolved| written.exists() && !resolved.exists())
}

/// Like [`resolve_path`], but the caller decides when to fall back. `is_in_use` is called with the
/// resolved path. If it returns `true`, `written` is taken as relative to the working directory
/// instead.
pub(crate) fn resolve_path_unless(file: &Path, written: &Path, is_in_use: impl Fn(&Path) -> bool) -> ResolvedPath {
    let path = match (written.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        // Leave the path unchanged if it is `-`, or if the settings came from a pipe or device.
        // Such a source has no directory to resolve paths against.
        _ if super::input::is_stdio(written)
            || !file.is_file()
            || (file.starts_with("/dev") && !file.starts_with("/dev/shm")) =>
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
