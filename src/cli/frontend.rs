//! Runs a session in the dashboard or in plain mode, and defines the flags for both.
//!
//! Tasks that outlive the session do not delay the exit. The log file is kept if the session fails.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use tracing_subscriber::filter::Targets;

use super::commands::LineOutputArguments;
use super::commands::drill::save_report;
use super::errors::UsageError;
use super::plain::PlainMode;
use super::shutdown::{RUNTIME_SHUTDOWN_TIMEOUT, termination_signal};
use super::telemetry::{self, Telemetry};
use super::{Exit, lines, plain, stdio};
use crate::drill::scene::Scene;
use crate::session::{Guard, Session};
use crate::tui::keymap::Keymap;
use crate::tui::theme::Depth;
use crate::tui::{self, TuiOptions};
use crate::util::output;
use crate::util::terminal_safe::TerminalSafe;
use crate::util::text::sanitize_str;

/// How long nodes may take to close their stores after the user quits.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(6);
/// How long nodes may take to close their stores after a signal or the loss of the terminal.
const INTERRUPTED_SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(600);

/// The flags for the appearance of the dashboard.
#[derive(Clone, Debug, Args)]
pub struct AppearanceArguments {
    /// Color theme: a name from `raft-tui theme list`, a TOML file, or `auto` to match the terminal background
    #[arg(long, value_name = "NAME|FILE", default_value = "auto")]
    pub theme: String,

    /// Color depth; `auto` detects it, and respects `NO_COLOR`
    #[arg(long, value_name = "DEPTH", value_enum, default_value_t = Color::Auto)]
    pub color: Color,

    /// Draw with ASCII only [default: if the locale or the terminal lacks Unicode]
    #[arg(long)]
    pub ascii: bool,

    /// Initial node layout; press `g c` to change it
    #[arg(long, value_name = "LAYOUT", value_enum, default_value_t = NodeLayout::Auto)]
    pub layout: NodeLayout,

    /// Node table columns, in priority order [default: as many as fit]
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_enum)]
    pub columns: Vec<tui::Column>,

    /// Draw messages as static arrows and redraw at most twice per second
    #[arg(long)]
    pub no_motion: bool,

    /// Disable mouse capture, so you can select text [default over SSH; Ctrl-O toggles it]
    #[arg(long)]
    pub no_mouse: bool,

    /// Let `y` copy to the terminal's clipboard (OSC 52), even if the settings say `clipboard = false`
    #[arg(long, default_value_t = true)]
    pub clipboard: bool,

    /// When attached, neither set the terminal's title nor ring its bell
    #[arg(long)]
    pub no_notify: bool,

    #[arg(skip)]
    pub keymap: Keymap,
}

impl AppearanceArguments {
    /// Converts the flags into dashboard options.
    pub(crate) fn tui_options(&self) -> TuiOptions {
        let depth = match self.color {
            Color::Auto => None,
            Color::Truecolor => Some(Depth::True),
            Color::Ansi256 => Some(Depth::Indexed),
            Color::Ansi16 => Some(Depth::Sixteen),
            Color::None => Some(Depth::Mono),
        };
        TuiOptions {
            theme: self.theme.clone(),
            depth,
            ascii: self.ascii,
            diagram: (self.layout != NodeLayout::Auto).then_some(self.layout == NodeLayout::Picture),
            columns: self.columns.clone(),
            motion: !self.no_motion,
            mouse: !self.no_mouse,
            clipboard: self.clipboard,
            notifies: !self.no_notify,
            keymap: self.keymap.clone(),
            ..TuiOptions::default()
        }
    }
}

/// The flags that choose the front end and configure logging.
#[derive(Clone, Debug, Args)]
pub struct FrontendArguments {
    /// Print lines instead of drawing a screen, and read commands from standard input [default without a terminal,
    /// or with -o json]
    #[arg(long)]
    pub plain: bool,

    #[command(flatten)]
    pub output: LineOutputArguments,

    #[command(flatten)]
    pub look: AppearanceArguments,

    /// Start with a guided tour of Raft
    #[arg(long)]
    pub tour: bool,

    /// Record the session for `raft-tui replay`, saving every 2s
    #[arg(long, value_name = "FILE", conflicts_with_all = ["plain", "json", "output"])]
    pub record: Option<PathBuf>,

    /// The scenes selected with `--present`.
    #[arg(skip)]
    pub scenes: Vec<Scene>,
    /// The file for speaker notes.
    #[arg(skip)]
    pub notes: Option<PathBuf>,
    /// Details about the cluster, set by `raft-tui attach`.
    #[arg(skip)]
    pub attachment: tui::attachment::Attachment,

    /// The log file, or `-` for standard error
    /// [default: raft-tui.log in the data directory, or a temporary file removed on clean exit]
    #[arg(long, value_name = "FILE")]
    pub log_file: Option<PathBuf>,

    /// What to log: error, warn, info, debug, trace, or a list such as `info,raft_tui::node=debug`
    #[arg(long, value_name = "LEVEL", default_value = telemetry::DEFAULT_LEVEL, value_parser = telemetry::parse_level)]
    pub log_level: Targets,
}

/// How the nodes are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum NodeLayout {
    /// The table, plus the diagram if the cluster is slowed down and there is space.
    Auto,
    /// A diagram of nodes and messages, plus the table if it fits.
    Picture,
    /// One row per node.
    Table,
}

/// The color depth.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Color {
    /// Detect from the terminal.
    Auto,
    /// 24-bit color.
    Truecolor,
    /// The 256-color palette.
    #[value(name = "256")]
    Ansi256,
    /// The terminal's 16 colors.
    #[value(name = "16")]
    Ansi16,
    /// Bold, underlined and reversed text only.
    None,
}

impl FrontendArguments {
    /// Converts the flags into dashboard options.
    pub(super) fn tui_options(&self) -> TuiOptions {
        let mut options = self.look.tui_options();
        if self.attachment.is_production && options.theme == tui::current_theme::AUTO {
            "prod-red".clone_into(&mut options.theme);
        }
        TuiOptions {
            attachment: self.attachment.clone(),
            tour: self.tour,

            scenes: self.scenes.clone(),
            notes: self.notes.clone(),
            record: self.record.clone(),
            write_report: Some(save_report as tui::WriteReport),
            read_drill: |path| super::commands::drill::read(path).map_err(|error| super::errors::with_causes(&error)),
            ..options
        }
    }

    fn wants_dashboard(&self) -> bool {
        !self.plain && !self.output.is_json()
    }

    pub(super) fn has_dashboard(&self) -> bool {
        self.wants_dashboard() && terminal_problem().is_none()
    }

    /// Returns the dashboard's options, or `None` if the output is plain text or JSON. Fails if a
    /// flag would have no effect in the chosen mode.
    fn dashboard(&self) -> anyhow::Result<Option<TuiOptions>> {
        if self.has_dashboard() {
            let logs_to_screen =
                self.log_file.as_deref().is_some_and(telemetry::is_stderr) && io::stderr().is_terminal();
            anyhow::ensure!(
                !logs_to_screen,
                UsageError(
                    "the log would overwrite the dashboard: redirect standard error, or name a file with --log-file"
                        .into()
                )
            );
            tui::check(&self.tui_options())?;
            return Ok(Some(self.tui_options()));
        }
        let needs_dashboard = [("--record", self.record.is_some()), ("--present", !self.scenes.is_empty())];
        match needs_dashboard.into_iter().find(|(_, is_given)| *is_given) {
            Some((flag, _)) => {
                Err(UsageError(format!("{flag} needs the dashboard: run it in a terminal, or omit {flag}")).into())
            }
            None => Ok(None),
        }
    }

    /// Starts a session with `start`, and runs the dashboard or plain mode until it exits. Then
    /// calls `finish`, which may report an error of its own. `data_dir` determines the default log
    /// file.
    pub(crate) fn run(
        &self,
        data_dir: Option<&Path>,
        start: impl Future<Output = anyhow::Result<(Session, Guard)>>,
        finish: impl FnOnce() -> Option<anyhow::Result<()>>,
    ) -> anyhow::Result<Exit> {
        self.run_with(
            data_dir,
            start,
            async |options, session, guard| Ok(show(options, session, guard).await?.1),
            finish,
        )
    }

    /// Like [`Self::run`], but calls `show` to run the dashboard.
    pub(super) fn run_with(
        &self,
        data_dir: Option<&Path>,
        start: impl Future<Output = anyhow::Result<(Session, Guard)>>,
        show: impl AsyncFnOnce(TuiOptions, Session, Guard) -> anyhow::Result<Exit>,
        finish: impl FnOnce() -> Option<anyhow::Result<()>>,
    ) -> anyhow::Result<Exit> {
        let log_file = self.log_file.clone().unwrap_or_else(|| telemetry::default_file(data_dir));
        let screen = self.dashboard()?;
        let telemetry = Telemetry::start(&self.log_level)?;
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("starting threads")?;
        let exit = runtime.block_on(async {
            let end = termination_signal().context("installing signal handlers")?;
            let mut end = pin!(end);
            let (session, guard) = tokio::select! {
                started = start => started?,
                () = &mut end => return Ok(Exit::Failed),
            };
            if let Err(error) = telemetry.open(&log_file) {
                drop(session);
                // Wait for the cluster to stop, so that its temporary data directory is removed.
                let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, guard.join()).await;
                return Err(error.into());
            }
            telemetry::install_panic_hook(log_file, tui::restore);
            if let Some(options) = screen {
                // The dashboard would hide the message about an earlier recording.
                if let Some(file) = self.record.as_ref().filter(|file| !output::is_stream(file)) {
                    output::create(file).with_context(|| format!("writing {}", file.display()))?;
                }
                return show(options, session, guard).await;
            }
            let form =
                if self.output.is_json() { lines::LineFormat::Json } else { lines::LineFormat::text_for_locale() };
            let mut mode = PlainMode::Requested;
            if self.wants_dashboard()
                && let Some(problem) = terminal_problem()
            {
                stdio::report(&format!(
                    "cannot show the dashboard, because {problem}; reading commands from standard input (try `status` or `help`)"
                ));
                mode = PlainMode::NoTerminal;
            }
            let plain_exit = print_lines(session, form, mode, end).await;
            // Plain mode has already waited for the cluster to stop, so a short timeout is enough.
            let halt_reason = tokio::time::timeout(RUNTIME_SHUTDOWN_TIMEOUT, guard.join()).await.ok().flatten();
            anyhow::Ok(match halt_reason {
                Some(halt_reason) if !matches!(plain_exit, Exit::Violation | Exit::Io) => {
                    Exit::from_halt_reason(halt_reason)
                }
                _ => plain_exit,
            })
        });
        runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
        let exit = match (finish(), exit) {
            (Some(Err(error)), Ok(Exit::Success | Exit::Failed)) => Err(error),
            (Some(_) | None, exit) => exit,
        };
        telemetry.close(matches!(exit, Ok(Exit::Success)));
        exit
    }
}

/// Returns why the dashboard cannot be drawn, if it cannot.
fn terminal_problem() -> Option<String> {
    let term = std::env::var("TERM").unwrap_or_default();
    if !io::stdout().is_terminal() {
        Some("standard output is not a terminal".to_owned())
    } else if term.is_empty() {
        Some("TERM is not set".to_owned())
    } else if !tui::can_draw(Some(&term)) {
        Some(format!("the terminal has TERM={}", sanitize_str(&term)))
    } else {
        None
    }
}

/// Runs the commands on standard input. Fails if standard output is closed before they finish.
async fn print_lines(
    session: Session,
    form: lines::LineFormat,
    mode: PlainMode,
    end: impl Future<Output = ()>,
) -> Exit {
    let mut is_abandoned = false;
    let end = async {
        tokio::select! {
            () = end => {}
            () = stdio::reader_gone() => is_abandoned = true,
        }
    };
    let input = stdio::input();
    let exit = plain::run_plain(session, input, TerminalSafe::new(tokio::io::stdout()), form, mode, end).await;
    if is_abandoned && exit == Exit::Success { Exit::Io } else { exit }
}

/// Runs the dashboard, and then waits for the cluster to stop.
pub(super) async fn show(
    options: TuiOptions,
    session: Session,
    guard: Guard,
) -> anyhow::Result<(tui::ExitReason, Exit)> {
    let ended = tui::run(session, options).await?;
    // The dashboard has dropped the session, so the cluster is already stopping.
    let timeout = if ended == tui::ExitReason::Quit { SHUTDOWN_TIMEOUT } else { INTERRUPTED_SHUTDOWN_TIMEOUT };
    let halt_reason = tokio::time::timeout(timeout, guard.join()).await.ok().flatten();
    Ok((ended, halt_reason.map_or(Exit::Success, Exit::from_halt_reason)))
}
