//! Selects the active theme, and reloads it when its file changes.
//!
//! `auto` selects the light theme on a light background, and the terminal's own colors otherwise.
//! If a reloaded file is invalid, the last valid theme stays active.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::TuiOptions;
use super::input::{TerminalReply, parse_colorfgbg};
use super::theme::{self, BUILT_IN, Depth, Theme, ThemeError};

/// The theme name that selects a theme by the terminal's background.
pub const AUTO: &str = "auto";

/// The theme in use, and how it was chosen.
#[derive(Debug)]
pub struct CurrentTheme {
    pub colours: Theme,
    /// The theme name given in the options.
    asked: String,
    /// The name or path from which the active theme was loaded.
    used: String,
    folders: Vec<PathBuf>,
    depth: Depth,
    /// The modification times of the theme's files.
    written: Vec<Option<SystemTime>>,
}

impl CurrentTheme {
    pub fn new(options: &TuiOptions) -> Result<Self, ThemeError> {
        let look = |name: &str| std::env::var(name).ok();
        let depth = options.depth.unwrap_or_else(|| Depth::detect(look));
        let asked = options.theme.clone();
        let folders = options.theme_folders.clone();
        let mut made = Self {
            colours: Theme::plain(),
            asked: asked.clone(),
            used: asked.clone(),
            folders,
            depth,
            written: Vec::new(),
        };
        let background = look("COLORFGBG").and_then(|colors| parse_colorfgbg(&colors));
        let first = if asked == AUTO { theme_for_background(background) } else { &asked };
        made.take(first)?;
        Ok(made)
    }

    /// Loads the named theme and makes it active.
    fn take(&mut self, name: &str) -> Result<(), ThemeError> {
        let folders: Vec<&Path> = self.folders.iter().map(PathBuf::as_path).collect();
        self.colours = Theme::load(name, &folders, self.depth)?;
        name.clone_into(&mut self.used);
        self.written = self.last_written();
        Ok(())
    }

    fn last_written(&self) -> Vec<Option<SystemTime>> {
        let written = |file: &PathBuf| std::fs::metadata(file).and_then(|facts| facts.modified()).ok();
        self.colours.files.iter().map(written).collect()
    }

    /// Adapts the `auto` theme to the terminal's background. Returns whether the theme changed.
    pub fn suit(&mut self, background: TerminalReply) -> bool {
        let suiting = theme_for_background(Some(background));
        self.asked == AUTO && self.used != suiting && self.take(suiting).is_ok()
    }

    /// Cycles through the configured theme, the user's themes and the built-in themes.
    pub fn next(&mut self) {
        let mut names: Vec<String> = Vec::from_iter((self.asked != AUTO).then(|| self.asked.clone()));
        let own = self.folders.iter().flat_map(|folder| theme::names_in(folder));
        for name in own.chain(BUILT_IN.iter().map(|(name, _)| (*name).to_owned())) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        let here = names.iter().position(|name| *name == self.used).unwrap_or(names.len() - 1);
        // Skip themes that fail to load.
        let _ = (1..=names.len()).find(|by| self.take(&names[(here + by) % names.len()]).is_ok());
    }

    /// Reloads the theme if one of its files has changed. Returns `None` if none has.
    pub fn read_again(&mut self) -> Option<Result<(), ThemeError>> {
        let written = self.last_written();
        if written == self.written {
            return None;
        }
        // Store the times even if loading fails, so that the error is reported only once.
        self.written = written;
        let used = self.used.clone();
        Some(self.take(&used))
    }
}

/// Returns the theme that suits a background.
const fn theme_for_background(background: Option<TerminalReply>) -> &'static str {
    match background {
        Some(TerminalReply::Background { is_light: true }) => "light",
        _ => "default",
    }
}
