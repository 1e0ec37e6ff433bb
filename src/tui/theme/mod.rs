//! Themes, which map slots to styles for the terminal's color depth. A slot is a named purpose,
//! such as `ui.fg` for ordinary text.
//!
//! An undefined slot falls back to the longest defined prefix of its dotted name, then to the
//! parent theme, then to `ui.fg`. All slots are resolved on load, so a lookup is an array access.
//!
//! Themes specify their 16-color and monochrome styles explicitly, because nearest-color matching
//! would merge distinct colors.

pub mod color;
pub mod file;
pub mod lint;
pub mod preview;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ratatui::style::{Color, Modifier, Style};

use self::file::{Paint, SlotStyle, ThemeFile, ThemeFileError};
use crate::util::{input, settings};

/// How many colors the terminal has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// 24 bits: 16 million colors.
    True,
    /// The fixed palette of 256 colors.
    Indexed,
    /// The terminal's own 16 colors.
    Sixteen,
    /// No colors, only text attributes such as bold and dim.
    Mono,
}

impl Depth {
    /// Detects the color depth from the environment. `env_var` reads a variable.
    pub(crate) fn detect(env_var: impl Fn(&str) -> Option<String>) -> Self {
        let is_set = |name: &str| env_var(name).is_some_and(|value| !value.is_empty());
        if is_set("NO_COLOR") {
            return Self::Mono;
        }
        let term = env_var("TERM").unwrap_or_default();
        // GNU screen inherits `COLORTERM` from the outer terminal, but misreads such colors.
        let color = if is_set("STY") { String::new() } else { env_var("COLORTERM").unwrap_or_default() };
        // Use truecolor only if advertised, because Apple's Terminal before macOS Tahoe garbles it.
        if color == "truecolor" || color == "24bit" || term.ends_with("-direct") {
            Self::True
        } else if term.contains("256color") {
            Self::Indexed
        } else if term == "dumb" || term.starts_with("vt1") || term.starts_with("vt2") {
            Self::Mono
        } else {
            Self::Sixteen
        }
    }
}

macro_rules! slots {
    ($($variant:ident $name:literal,)+) => {
        /// A semantic role to which a theme assigns a style.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Slot { $($variant),+ }

        impl Slot {
            /// All slots, in documentation order.
            pub(crate) const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// Returns the slot's name in theme files.
            pub(crate) const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),+ }
            }
        }
    };
}

slots! {
    Background "ui.bg",
    Text "ui.fg",
    Muted "ui.muted",
    Border "ui.border",
    BorderFocus "ui.border.focus",
    Title "ui.title",
    Heading "ui.heading",
    Bar "ui.bar",
    Selection "ui.selection",
    Cursor "ui.cursor",
    Key "ui.key",
    Hint "ui.hint",
    Overlay "ui.overlay",
    Input "ui.input",
    Placeholder "ui.placeholder",
    Error "ui.error",
    Leader "role.leader",
    Follower "role.follower",
    Learner "role.learner",
    Candidate "role.candidate",
    PreCandidate "role.precandidate",
    Down "node.down",
    Halted "node.halted",
    Quarantined "node.quarantined",
    Starting "node.starting",
    Paused "node.paused",
    Unreachable "node.unreachable",
    Stale "node.stale",
    EntryPending "entry.pending",
    EntryCommitted "entry.committed",
    EntryApplied "entry.applied",
    EntryConflict "entry.conflict",
    EntrySnapshot "entry.snapshot",
    EntryMissing "entry.missing",
    TimerElapsed "timer.elapsed",
    TimerUrgent "timer.urgent",
    TimerRest "timer.rest",
    Ok "status.ok",
    Info "status.info",
    Warn "status.warn",
    Bad "status.error",
    Violation "status.violation",
    Unknown "status.unknown",
    InProcess "hosting.in-process",
    Processes "hosting.processes",
    Attached "hosting.attached",
    Observe "mode.observe",
    Operate "mode.operate",
    Drill "mode.drill",
    Chaos "mode.chaos",
    Stopped "mode.stopped",
    GroupA "group.a",
    GroupB "group.b",
    GroupC "group.c",
    GroupD "group.d",
    GroupE "group.e",
    GroupF "group.f",
}

impl Slot {
    /// Returns the style slot for the partition editor's group with this index.
    pub(crate) const fn group(group: usize) -> Self {
        match group {
            0 => Self::GroupA,
            1 => Self::GroupB,
            2 => Self::GroupC,
            3 => Self::GroupD,
            4 => Self::GroupE,
            _ => Self::GroupF,
        }
    }
}

/// A theme resolved for one color depth.
#[derive(Clone, Debug)]
pub struct Theme {
    pub name: String,
    /// Whether the theme requests ASCII glyphs.
    pub ascii: Option<bool>,
    /// The files from which the theme was loaded, excluding built-in themes.
    pub files: Vec<PathBuf>,
    /// Warnings about ignored settings, such as unknown slots, with their locations.
    pub warnings: Vec<String>,
    styles: Vec<Style>,
    terms: Vec<Style>,
    /// A faint background in each color of `terms`, if the colors are known well enough to mix.
    tints: Vec<Option<Color>>,
    has_color: bool,
}

macro_rules! built_in {
    ($($name:literal),+ $(,)?) => {
        &[$(($name, include_str!(concat!("../../../themes/", $name, ".toml")))),+]
    };
}

/// The names and sources of the built-in themes, general-purpose themes first.
pub(crate) const BUILT_IN: &[(&str, &str)] = built_in![
    "default",
    "dark",
    "light",
    "high-contrast",
    "projector",
    "cvd-dark",
    "cvd-light",
    "okabe-ito",
    "prod-red",
    "ayu-dark",
    "catppuccin-frappe",
    "catppuccin-latte",
    "catppuccin-macchiato",
    "catppuccin-mocha",
    "dracula",
    "everforest",
    "flexoki-dark",
    "flexoki-light",
    "github-dark",
    "github-light",
    "gruvbox-dark",
    "gruvbox-light",
    "kanagawa",
    "monokai",
    "nord",
    "one-dark",
    "one-light",
    "rose-pine",
    "solarized-dark",
    "solarized-light",
    "tokyo-night",
    "tokyo-night-day",
];

/// Why a theme cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ThemeError {
    /// No file and no built-in theme has this name.
    #[error("unknown theme `{name}`{hint}; run `raft-tui theme list` to see all themes")]
    NotFound {
        name: String,
        /// A suggestion of a similar name, or an empty string.
        hint: String,
    },
    /// A file could not be read.
    #[error("cannot read the theme {path}: {source}")]
    Read { path: String, source: std::io::Error },
    /// The theme file is invalid.
    #[error("{0}")]
    ThemeFileError(#[from] ThemeFileError),
    /// The inheritance chain is cyclic or too deep.
    #[error("theme `{0}` has an inheritance cycle, or inherits through more than 8 themes")]
    Cycle(String),
}

impl ThemeError {
    /// Formats the error without the file's directory, which could push the message off the screen.
    pub(crate) fn brief(&self) -> String {
        let Self::ThemeFileError(error) = self else { return self.to_string() };
        let name = error.file.rsplit('/').next().unwrap_or_default();
        ThemeFileError { file: name.to_owned(), ..error.clone() }.to_string()
    }
}

/// Returns the default theme directories: `themes` in the config directory, then in the working
/// directory. `env_var` reads an environment variable.
pub(crate) fn default_dirs(env_var: impl Fn(&str) -> Option<String>) -> Vec<PathBuf> {
    settings::config_dir(env_var)
        .map(|config| config.join("themes"))
        .into_iter()
        .chain([PathBuf::from("themes")])
        .collect()
}

const MAX_INHERITANCE_DEPTH: usize = 8;

impl Theme {
    /// Loads a theme by path, by the name of a `NAME.toml` file in `dirs`, or by built-in name.
    pub(crate) fn load(name: &str, dirs: &[&Path], depth: Depth) -> Result<Self, ThemeError> {
        let mut chain: Vec<ThemeFile> = Vec::new();
        let mut next = Some(name.to_owned());
        while let Some(name) = next.take() {
            let overrides = chain.last().map_or_default(|file| file.palette.clone());
            let mut file = read(&name, dirs, &overrides)?;
            // A user's theme may inherit from the built-in theme of the same name. That looks like
            // a cycle, so load the built-in theme instead.
            if chain.iter().any(|earlier| earlier.source == file.source)
                && let Ok(built_in) = read(&name, &[], &overrides)
            {
                file = built_in;
            }
            if chain.len() >= MAX_INHERITANCE_DEPTH || chain.iter().any(|earlier| earlier.source == file.source) {
                return Err(ThemeError::Cycle(name));
            }
            next = file.inherits.as_ref().map(|parent| resolve_name(Path::new(&file.source), parent).0);
            chain.push(file);
        }
        let mut theme = Self::resolve(&chain, depth);
        theme.warnings.extend(file::unused_colors(&chain));
        Ok(theme)
    }

    /// Returns the named built-in theme, or the default theme if the name is unknown.
    #[must_use]
    pub fn built_in(name: &str, depth: Depth) -> Self {
        Self::load(name, &[], depth).or_else(|_| Self::load("default", &[], depth)).unwrap_or_else(|_| Self::plain())
    }

    /// Returns a theme without colors, used before loading and if the default theme fails to load.
    pub(crate) fn plain() -> Self {
        let styles = vec![Style::reset(); Slot::ALL.len()];
        Self {
            name: String::from("plain"),
            ascii: None,
            files: Vec::new(),
            warnings: Vec::new(),
            styles,
            terms: vec![Style::reset()],
            tints: Vec::new(),
            has_color: false,
        }
    }

    fn resolve(chain: &[ThemeFile], depth: Depth) -> Self {
        let find = |slot: Slot| chain.iter().find_map(|file| file.slot(slot.name()));
        let text = find(Slot::Text);
        let background =
            find(Slot::Background).map_or(Color::Reset, |style| style.resolve(depth).bg.unwrap_or(Color::Reset));
        let base = Style::reset().bg(background).patch(foreground(text, depth));
        let style = |slot: &Slot| match (slot, find(*slot)) {
            (Slot::Background, _) => base,
            (_, Some(style)) => style.resolve(depth),
            (_, None) => foreground(text, depth),
        };
        let paints = chain.iter().map(|file| &file.terms[..]).find(|terms| !terms.is_empty()).unwrap_or_default();
        let terms: Vec<Style> = paints.iter().map(|paint| paint.style(depth)).collect();
        let ground = find(Slot::Background).and_then(|style| style.bg);
        Self {
            name: chain.first().map_or_else(String::new, |file| file.name.clone()),
            ascii: chain.iter().find_map(|file| file.ascii),
            files: chain.iter().map(|file| PathBuf::from(&file.source)).filter(|path| path.exists()).collect(),
            warnings: chain.iter().flat_map(|file| file.warnings.clone()).collect(),
            styles: Slot::ALL.iter().map(style).collect(),
            tints: paints.iter().map(|paint| paint.tint(ground?, depth)).collect(),
            has_color: depth != Depth::Mono && !terms.is_empty(),
            terms: if terms.is_empty() { vec![foreground(text, depth)] } else { terms },
        }
    }

    /// Returns a slot's style, which is meant to be applied on top of a cell's existing style.
    pub(crate) fn style(&self, slot: Slot) -> Style {
        self.styles.get(slot as usize).copied().unwrap_or_default()
    }

    /// Returns the style of a Raft term. The colors repeat in a cycle.
    pub(crate) fn term(&self, term: u64) -> Style {
        self.terms.get(usize::try_from(term).unwrap_or(0) % self.terms.len().max(1)).copied().unwrap_or_default()
    }

    /// Returns a faint background in the color of a Raft term, if the terminal can show one.
    pub(crate) fn term_tint(&self, term: u64) -> Option<Color> {
        *self.tints.get(usize::try_from(term).unwrap_or(0) % self.tints.len().max(1))?
    }

    /// Returns whether Raft terms have colors.
    pub(crate) const fn has_color(&self) -> bool {
        self.has_color
    }

    /// Returns the cycle of styles for Raft terms.
    pub(crate) fn terms(&self) -> &[Style] {
        &self.terms
    }
}

fn foreground(style: Option<&SlotStyle>, depth: Depth) -> Style {
    let fg = style.and_then(|style| style.resolve(depth).fg).unwrap_or(Color::Reset);
    Style::new().fg(fg)
}

impl SlotStyle {
    fn resolve(&self, depth: Depth) -> Style {
        if depth == Depth::Mono {
            return Style::new().add_modifier(self.mono.unwrap_or(self.modifiers));
        }
        let mut style = Style::new().add_modifier(self.modifiers);
        if let Some(fg) = &self.fg {
            style = style.fg(fg.color(depth));
        }
        if let Some(bg) = &self.bg {
            style = style.bg(bg.color(depth));
        }
        style
    }
}

impl Paint {
    fn color(&self, depth: Depth) -> Color {
        match depth {
            Depth::Mono => Color::Reset,
            Depth::True => self.color,
            Depth::Indexed => self.c256.map_or_else(|| color::nearest_indexed(self.color), Color::Indexed),
            Depth::Sixteen => self.ansi.unwrap_or_else(|| color::nearest_sixteen(self.color)),
        }
    }

    fn tint(&self, ground: Self, depth: Depth) -> Option<Color> {
        let tint = color::tint(color::rgb(self.color)?, color::rgb(ground.color)?);
        match depth {
            Depth::True => Some(tint),
            Depth::Indexed => Some(color::nearest_indexed(tint)),
            Depth::Sixteen | Depth::Mono => None,
        }
    }

    fn style(&self, depth: Depth) -> Style {
        if depth == Depth::Mono { Style::new() } else { Style::new().fg(self.color(depth)) }
    }
}

fn read(name: &str, dirs: &[&Path], overrides: &BTreeMap<String, Color>) -> Result<ThemeFile, ThemeError> {
    let (source, text) = find(name, dirs)?;
    Ok(ThemeFile::parse_with_overrides(&source, &text, overrides)?)
}

/// Returns whether a theme is named by its path.
fn is_path(name: &str) -> bool {
    name == "-" || name.contains('/') || Path::new(name).extension().is_some_and(|end| end.eq_ignore_ascii_case("toml"))
}

/// Resolves the theme `name` that the settings file `file` specifies. If `name` is a relative path,
/// it is taken relative to `file`. Also returns a warning if the path exists only in the working
/// directory.
pub(crate) fn resolve_name(file: &Path, name: &str) -> (String, Option<String>) {
    if !is_path(name) {
        return (name.to_owned(), None);
    }
    let resolved = settings::resolve_path(file, Path::new(name));
    (resolved.path.display().to_string(), resolved.warning)
}

/// Returns the path and the contents of a theme.
pub(crate) fn find(name: &str, dirs: &[&Path]) -> Result<(String, String), ThemeError> {
    let candidates: Vec<PathBuf> = if is_path(name) {
        vec![name.into()]
    } else {
        dirs.iter().map(|dir| dir.join(format!("{name}.toml"))).filter(|path| path.exists()).collect()
    };
    if let Some(path) = candidates.first() {
        let shown = path.display().to_string();
        let text = input::read_text(path, input::SETTINGS)
            .map_err(|source| ThemeError::Read { path: shown.clone(), source })?;
        return Ok((shown, text));
    }
    let Some((name, text)) = BUILT_IN.iter().find(|(built_in, _)| built_in.eq_ignore_ascii_case(name.trim())) else {
        let hint = file::did_you_mean(name, BUILT_IN.iter().map(|(name, _)| *name));
        return Err(ThemeError::NotFound { name: name.to_owned(), hint });
    };
    Ok((format!("themes/{name}.toml"), (*text).to_owned()))
}

/// Returns the sorted theme names in a directory, or an empty list if the directory is unreadable.
pub(crate) fn names_in(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let name = |path: PathBuf| {
        let is_theme = path.extension().is_some_and(|end| end == "toml");
        path.file_stem().filter(|_| is_theme)?.to_str().map(ToOwned::to_owned)
    };
    let mut names: Vec<String> = entries.filter_map(|entry| name(entry.path())).collect();
    names.sort_unstable();
    names
}

/// Modifiers by the names that theme files use.
const MODIFIERS: [(&str, Modifier); 7] = [
    ("bold", Modifier::BOLD),
    ("dim", Modifier::DIM),
    ("italic", Modifier::ITALIC),
    ("underlined", Modifier::UNDERLINED),
    ("underline", Modifier::UNDERLINED),
    ("reversed", Modifier::REVERSED),
    ("crossed-out", Modifier::CROSSED_OUT),
];
