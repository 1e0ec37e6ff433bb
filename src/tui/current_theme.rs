//! Selects the active theme, and reloads it when its file changes.
//!
//! `auto` selects the light or the dark theme, or the terminal's own colors if it has only 16.
//! If a reloaded file is invalid, the last valid theme stays active.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::TuiOptions;
use super::input::{TerminalReply, parse_colorfgbg};
use super::theme::{self, BUILT_IN, Depth, Theme, ThemeError};

/// The theme name that selects a theme by the terminal's background.
pub(crate) const AUTO: &str = "auto";

/// The theme in use, and how it was chosen.
#[derive(Debug)]
pub(crate) struct CurrentTheme {
    pub active: Theme,
    /// The theme name given in the options.
    requested: String,
    /// The name or path from which the active theme was loaded.
    source: String,
    dirs: Vec<PathBuf>,
    depth: Depth,
    /// The modification times of the theme's files.
    modified: Vec<Option<SystemTime>>,
}

impl CurrentTheme {
    pub(crate) fn new(options: &TuiOptions) -> Result<Self, ThemeError> {
        let env_var = |name: &str| std::env::var(name).ok();
        let depth = options.depth.unwrap_or_else(|| Depth::detect(env_var));
        let requested = options.theme.clone();
        let dirs = options.theme_dirs.clone();
        let mut created = Self {
            active: Theme::plain(),
            requested: requested.clone(),
            source: requested.clone(),
            dirs,
            depth,
            modified: Vec::new(),
        };
        let background = env_var("COLORFGBG").and_then(|colors| parse_colorfgbg(&colors));
        let first = if requested == AUTO { theme_for_background(background, depth) } else { &requested };
        created.load(first)?;
        Ok(created)
    }

    /// Loads the named theme and makes it active.
    fn load(&mut self, name: &str) -> Result<(), ThemeError> {
        let dirs: Vec<&Path> = self.dirs.iter().map(PathBuf::as_path).collect();
        self.active = Theme::load(name, &dirs, self.depth)?;
        name.clone_into(&mut self.source);
        self.modified = self.modification_times();
        Ok(())
    }

    fn modification_times(&self) -> Vec<Option<SystemTime>> {
        let modified = |file: &PathBuf| std::fs::metadata(file).and_then(|fields| fields.modified()).ok();
        self.active.files.iter().map(modified).collect()
    }

    /// Adapts the `auto` theme to the terminal's background. Returns whether the theme changed.
    pub(crate) fn adapt_to_background(&mut self, background: TerminalReply) -> bool {
        let name = theme_for_background(Some(background), self.depth);
        self.requested == AUTO && self.source != name && self.load(name).is_ok()
    }

    /// Cycles through the configured theme, the user's themes and the built-in themes.
    pub(crate) fn next(&mut self) {
        let mut names: Vec<String> = Vec::from_iter((self.requested != AUTO).then(|| self.requested.clone()));
        let own = self.dirs.iter().flat_map(|dir| theme::names_in(dir));
        for name in own.chain(BUILT_IN.iter().map(|(name, _)| (*name).to_owned())) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        let here = names.iter().position(|name| *name == self.source).unwrap_or(names.len() - 1);
        // Skip themes that fail to load.
        let _ = (1..=names.len()).find(|by| self.load(&names[(here + by) % names.len()]).is_ok());
    }

    /// Switches to the named theme, which then stays whatever the terminal's background.
    pub(crate) fn choose(&mut self, name: &str) -> Result<(), ThemeError> {
        self.load(name)?;
        name.clone_into(&mut self.requested);
        Ok(())
    }

    /// Reloads the theme if one of its files has changed. Returns `None` if none has.
    pub(crate) fn reload(&mut self) -> Option<Result<(), ThemeError>> {
        let modified = self.modification_times();
        if modified == self.modified {
            return None;
        }
        // Store the new modification times even if loading fails, so that the error is reported
        // only once.
        self.modified = modified;
        let source = self.source.clone();
        Some(self.load(&source))
    }
}

/// Returns the theme that suits a background.
const fn theme_for_background(background: Option<TerminalReply>, depth: Depth) -> &'static str {
    match background {
        Some(TerminalReply::Background { is_light: true }) => "light",
        _ if matches!(depth, Depth::True | Depth::Indexed) => "dark",
        _ => "default",
    }
}
