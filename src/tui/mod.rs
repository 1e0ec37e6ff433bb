//! The terminal dashboard for watching, breaking and repairing a cluster.
//!
//! The event loop (`run`) passes keys, cluster views and timer ticks to
//! [`update`](fn@update::update), performs the returned effects, and calls [`view::draw`] if the
//! state has changed. Updating and drawing are pure: they use no clock, terminal or channel. Each
//! panel keeps its state, key handling and drawing in one module of [`panels`].
//!
//! A key only sends a request to the session. The screen shows the result once the cluster reports
//! it.

pub mod action;
mod advice;
pub mod animation;
mod app;
pub mod attachment;
mod attention;
mod availability;
pub mod branches;
pub mod capture;
pub mod changes;
pub mod command;
pub mod current_theme;
mod drill_files;
mod drill_task;
pub mod effect;
pub mod elements;
pub mod entry_history;
pub mod event;
pub mod event_log;
pub mod filters;
pub mod flights;
pub mod glyphs;
pub mod input;
pub mod keymap;
pub mod layout;
pub mod milestones;
mod operator_layout;
mod pane_needs;
pub mod panels;
pub mod replay;
pub mod requests;
pub mod seek;
pub mod state;
pub mod terminal;
#[cfg(test)]
mod tests;
pub mod theme;
mod unseen_elections;
pub mod update;
pub mod view;
pub mod widgets;

use std::io;
use std::path::PathBuf;

use self::attachment::Attachment;
use self::current_theme::{AUTO, CurrentTheme};
use self::keymap::Keymap;
use self::theme::{Depth, ThemeError};
use crate::drill::scene::Scene;
use crate::recording::file::RecordingError;
pub(crate) use app::{run, run_replay as replay};
pub(crate) use drill_task::WriteReport;
pub use panels::columns::Column;
pub use terminal::restore;

/// The dashboard's settings.
#[derive(Clone, Debug)]
pub(crate) struct TuiOptions {
    /// A theme name, the path of a theme file, or `auto` to match the terminal's background.
    pub theme: String,
    /// The color depth, or `None` to detect it from the environment.
    pub depth: Option<Depth>,
    pub ascii: bool,
    /// Whether messages are animated in the cluster diagram.
    pub motion: bool,
    /// Whether to start with the cluster diagram, or `None` to decide by pace and terminal size.
    pub diagram: Option<bool>,
    /// The node table's columns. If empty, as many as fit are shown.
    pub columns: Vec<Column>,
    /// The mouse selects nodes and scrolls, instead of selecting text.
    pub mouse: bool,
    /// Whether the copy keys may use the terminal's clipboard.
    pub clipboard: bool,
    /// Whether an attached console sets the terminal's title and rings its bell.
    pub notifies: bool,
    /// Whether to start with the guided tour.
    pub tour: bool,
    /// The key bindings.
    pub keymap: Keymap,
    /// The scenes to present, if any.
    pub scenes: Vec<Scene>,
    /// Where the speaker's notes are written.
    pub notes: Option<PathBuf>,
    /// The file to which the session's recording is saved as it grows.
    pub record: Option<PathBuf>,
    /// Directories that are searched for themes before the built-in themes.
    pub theme_dirs: Vec<PathBuf>,
    /// The connection settings, if the cluster is attached.
    pub attachment: Attachment,
    /// All Raft groups, if the cluster has many.
    pub groups: Option<tokio::sync::watch::Receiver<crate::session::groups::SurveyResult>>,
    /// The function that saves drill reports.
    pub write_report: Option<WriteReport>,
    pub read_drill: drill_files::ReadDrill,
}

impl Default for TuiOptions {
    fn default() -> Self {
        Self {
            theme: String::from(AUTO),
            depth: None,
            ascii: false,
            motion: true,
            mouse: true,
            clipboard: true,
            notifies: true,
            tour: false,
            diagram: None,
            columns: Vec::new(),
            keymap: Keymap::default(),
            scenes: Vec::new(),
            notes: None,
            record: None,
            theme_dirs: theme::default_dirs(|name| std::env::var(name).ok()),
            attachment: Attachment::default(),
            groups: None,
            write_report: None,
            read_drill: |_| Err("this console does not read drill files".to_owned()),
        }
    }
}

/// Returns whether a terminal with this `TERM` value supports the dashboard.
pub(crate) fn can_draw(term: Option<&str>) -> bool {
    !matches!(term.unwrap_or_default(), "" | "dumb" | "unknown" | "emacs" | "vt52" | "network" | "dialup")
}

/// The reason why the dashboard exited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ExitReason {
    /// The user quit.
    Quit,
    /// The process received this signal.
    Signal(&'static str),
    /// The terminal was closed.
    TerminalClosed,
    /// The user chose the context at this index of `Attachment::contexts`.
    SwitchContext(usize),
    /// The user chose this Raft group of the cluster.
    OpenGroup(String),
}

/// Why the console could not run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TuiError {
    /// The theme cannot be used.
    #[error(transparent)]
    Theme(#[from] ThemeError),
    /// The terminal could not be initialized.
    #[error("cannot use this terminal: {0}; try --plain")]
    Terminal(#[source] io::Error),
    /// The recording could not be saved.
    #[error(transparent)]
    Recording(#[from] RecordingError),
    /// The signal handlers could not be installed.
    #[error("cannot listen for signals: {0}")]
    Signals(#[source] io::Error),
}

/// Validates the options, so that errors are reported before a cluster starts.
pub(crate) fn check(options: &TuiOptions) -> Result<(), TuiError> {
    Ok(CurrentTheme::new(options).map(|_| ())?)
}
