//! Colours by meaning: a theme gives each slot a style, at the depth of the terminal.
//!
//! A slot that a theme does not name takes the style of its longest dotted prefix, then the parent theme's, then
//! `ui.fg`. At 16 colours and without colours a theme says itself how a slot looks, because nearest colours collide.
//!
//! Kept true: resolving a slot while drawing is an array access; without colours no style has any.
//! Not here: how theme files are read (`file.rs`), how far colours are apart (`color.rs`), which themes are hard
//! to use (`lint.rs`).

pub mod color;
pub mod file;
pub mod lint;
pub mod preview;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ratatui::style::{Color, Modifier, Style};

use crate::util::{input, settings};
use file::{Paint, SlotStyle, ThemeFile};

/// How many colours the terminal has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// 24 bits: 16 million colours.
    True,
    /// The fixed palette of 256 colours.
    Indexed,
    /// The terminal's own 16 colours.
    Sixteen,
    /// None: bold, dim, underlined and signs carry everything.
    Mono,
}

impl Depth {
    /// What the environment says of the terminal; `look` finds a variable.
    #[must_use]
    pub fn detect(look: impl Fn(&str) -> Option<String>) -> Self {
        let is_set = |name: &str| look(name).is_some_and(|value| !value.is_empty());
        if is_set("NO_COLOR") {
            return Self::Mono;
        }
        let term = look("TERM").unwrap_or_default();
        let color = look("COLORTERM").unwrap_or_default();
        // Apple's terminal before Tahoe says nothing of truecolor and garbles it.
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
        /// What a style means.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Slot { $($variant),+ }

        impl Slot {
            /// All, in the order of the documents.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// Its name in theme files.
            #[must_use]
            pub const fn name(self) -> &'static str {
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
    /// The slot of a group of the partition editor.
    #[must_use]
    pub const fn group(group: usize) -> Self {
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

/// A theme at one depth, ready to draw with.
#[derive(Clone, Debug)]
pub struct Theme {
    /// Name of the theme.
    pub name: String,
    /// Whether it asks for ASCII glyphs.
    pub ascii: Option<bool>,
    /// The files that it was read from; none of those that the binary carries.
    pub files: Vec<PathBuf>,
    /// What was ignored in them, such as unknown slots, each with its file and line.
    pub warnings: Vec<String>,
    styles: Vec<Style>,
    terms: Vec<Style>,
}

macro_rules! built_in {
    ($($name:literal),+ $(,)?) => {
        &[$(($name, include_str!(concat!("../../../themes/", $name, ".toml")))),+]
    };
}

/// The themes that the binary carries, by name: the general ones first.
pub const BUILT_IN: &[(&str, &str)] = built_in![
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
pub enum ThemeError {
    /// No file and no built-in theme has this name.
    #[error("unknown theme `{name}`{hint}; run `raft-tui theme list` to see all themes")]
    NotFound {
        /// What was asked for.
        name: String,
        /// What was perhaps meant.
        hint: String,
    },
    /// A file could not be read.
    #[error("cannot read the theme {path}: {source}")]
    Read {
        /// Path of the theme file.
        path: String,
        /// The error of the system.
        source: std::io::Error,
    },
    /// Something in the file is wrong.
    #[error("{0}")]
    ThemeFileError(#[from] file::ThemeFileError),
    /// Themes inherit from each other in a circle, or too deep.
    #[error("theme `{0}` has an inheritance cycle, or inherits through more than 8 themes")]
    Circle(String),
}

/// Where people keep themes: their configuration's `raft-tui/themes`, then `themes` here; `look` finds a variable.
#[must_use]
pub fn usual_folders(look: impl Fn(&str) -> Option<String>) -> Vec<PathBuf> {
    settings::config_dir(look)
        .map(|config| config.join("themes"))
        .into_iter()
        .chain([PathBuf::from("themes")])
        .collect()
}

const DEEPEST: usize = 8;

impl Theme {
    /// A theme by the name of a built-in one or of a file `NAME.toml` in a folder, or by the path of a file.
    pub fn load(name: &str, folders: &[&Path], depth: Depth) -> Result<Self, ThemeError> {
        let mut chain: Vec<ThemeFile> = Vec::new();
        let mut next = Some(name.to_owned());
        while let Some(name) = next.take() {
            let renewed = chain.last().map(|file| file.palette.clone()).unwrap_or_default();
            let mut file = read(&name, folders, &renewed)?;
            // A user's theme may extend the built-in theme whose name it takes.
            if chain.iter().any(|earlier| earlier.source == file.source)
                && let Ok(built_in) = read(&name, &[], &renewed)
            {
                file = built_in;
            }
            if chain.len() >= DEEPEST || chain.iter().any(|earlier| earlier.source == file.source) {
                return Err(ThemeError::Circle(name));
            }
            next = file.inherits.as_ref().map(|parent| named_in(Path::new(&file.source), parent).0);
            chain.push(file);
        }
        let mut theme = Self::resolve(&chain, depth);
        theme.warnings.extend(file::unused_colors(&chain));
        Ok(theme)
    }

    /// A built-in theme; the default one for a name that is none.
    #[must_use]
    pub fn built_in(name: &str, depth: Depth) -> Self {
        Self::load(name, &[], depth).or_else(|_| Self::load("default", &[], depth)).unwrap_or_else(|_| Self::plain())
    }

    /// No colours at all: before a theme is read, and if not even the default one can be.
    pub(super) fn plain() -> Self {
        let styles = vec![Style::reset(); Slot::ALL.len()];
        Self {
            name: String::from("plain"),
            ascii: None,
            files: Vec::new(),
            warnings: Vec::new(),
            styles,
            terms: vec![Style::reset()],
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
        let terms: Vec<Style> = chain
            .iter()
            .find(|file| !file.terms.is_empty())
            .map_or_else(Vec::new, |file| file.terms.clone())
            .iter()
            .map(|paint| paint.style(depth))
            .collect();
        Self {
            name: chain.first().map_or_else(String::new, |file| file.name.clone()),
            ascii: chain.iter().find_map(|file| file.ascii),
            files: chain.iter().map(|file| PathBuf::from(&file.source)).filter(|path| path.exists()).collect(),
            warnings: chain.iter().flat_map(|file| file.warnings.clone()).collect(),
            styles: Slot::ALL.iter().map(style).collect(),
            terms: if terms.is_empty() { vec![foreground(text, depth)] } else { terms },
        }
    }

    /// The style of a slot, over whatever is beneath.
    #[must_use]
    pub fn style(&self, slot: Slot) -> Style {
        self.styles.get(slot as usize).copied().unwrap_or_default()
    }

    /// The colour of a term, cycled.
    #[must_use]
    pub fn term(&self, term: u64) -> Style {
        self.terms.get(usize::try_from(term).unwrap_or(0) % self.terms.len().max(1)).copied().unwrap_or_default()
    }

    /// The colours of terms.
    #[must_use]
    pub fn terms(&self) -> &[Style] {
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

    fn style(&self, depth: Depth) -> Style {
        if depth == Depth::Mono { Style::new() } else { Style::new().fg(self.color(depth)) }
    }
}

fn read(name: &str, folders: &[&Path], renewed: &BTreeMap<String, Color>) -> Result<ThemeFile, ThemeError> {
    let (source, text) = find(name, folders)?;
    Ok(ThemeFile::parse_under(&source, &text, renewed)?)
}

/// Whether a theme is named by its path.
fn is_path(name: &str) -> bool {
    name == "-" || name.contains('/') || Path::new(name).extension().is_some_and(|end| end.eq_ignore_ascii_case("toml"))
}

/// A theme as the settings file `file` names it: a relative path starts at that file. Also returns
/// the warning about a path that was found in the working directory.
#[must_use]
pub fn named_in(file: &Path, name: &str) -> (String, Option<String>) {
    if !is_path(name) {
        return (name.to_owned(), None);
    }
    let resolved = settings::resolve_path(file, Path::new(name));
    (resolved.path.display().to_string(), resolved.warning)
}

/// Where a theme is from, and its text.
pub fn find(name: &str, folders: &[&Path]) -> Result<(String, String), ThemeError> {
    let candidates: Vec<PathBuf> = if is_path(name) {
        vec![name.into()]
    } else {
        folders.iter().map(|folder| folder.join(format!("{name}.toml"))).filter(|path| path.exists()).collect()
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

/// The names of the themes in a folder, sorted; none if it cannot be read.
#[must_use]
pub fn names_in(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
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
