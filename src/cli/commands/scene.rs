//! `raft-tui scene` lists, prints, renders and checks the scenes of `raft-tui --present`.

use std::io::{IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::drill::{SNAPSHOT_ENTRIES, in_virtual_time, is_file, with_line};
use crate::cli::Exit;
use crate::cli::errors::ConfigError;
use crate::cli::parse::read_settings_file;
use crate::drill::scene::rehearsal::rehearse;
use crate::drill::scene::{Scene, catalog, file};
use crate::engine::native;
use crate::engine::native::Spec;
use crate::model::grammar::GrammarError;
use crate::session::Session;
use crate::tui::animation;
use crate::tui::theme::{Depth, Theme};
use crate::util::text::{nearest, sanitize_str};
use crate::util::units::counted;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui --present                       all scenes, one after another
  raft-tui --present lose-leader heal
  raft-tui scene animate partition heal > partition.svg
  raft-tui scene show partition > mine.toml
  raft-tui scene check mine.toml && raft-tui --present mine.toml

Exit codes: 0 success; 1 a scene got stuck; 64 unknown scene; 78 invalid file.";

/// The escape sequence that clears the terminal and moves the cursor home.
const CLEAR: &str = "\x1b[2J\x1b[H";
/// How often the notes file is checked for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, Args)]
pub struct SceneArguments {
    #[command(subcommand)]
    action: SceneAction,
}

#[derive(Clone, Debug, Subcommand)]
enum SceneAction {
    /// List the built-in scenes
    List,
    /// Print a scene's TOML, to use as a template
    Show {
        /// Scene name
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// Show live speaker notes for a presentation
    Notes {
        /// File written by `raft-tui --present --notes FILE` in another terminal
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Render scenes as an animated SVG image
    Animate {
        /// Scene names or files
        #[arg(value_name = "NAME|FILE", required = true)]
        scenes: Vec<String>,

        /// Random seed; determines the election winners
        #[arg(long, value_name = "NUMBER", default_value_t = 1)]
        seed: u64,
    },
    /// Run scenes in simulation and verify their facts
    Check {
        /// Scene names or files [default: all built-in scenes]
        #[arg(value_name = "NAME|FILE")]
        scenes: Vec<String>,

        /// Number of seeds to try
        #[arg(long, value_name = "COUNT", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
        seeds: u64,

        /// First seed
        #[arg(long, value_name = "NUMBER", default_value_t = 1)]
        seed: u64,
    },
}

fn parse(path: &Path, text: &str) -> Result<Scene, ConfigError> {
    file::parse(text).map_err(|error| with_line(path, text, error, catalog::SCENES))
}

/// Loads scenes by name or path, or all built-in scenes if `requested` is empty. If a built-in
/// scene continues from its predecessor in the catalog, the predecessor is loaded too.
pub(crate) fn find(requested: &[String]) -> anyhow::Result<Vec<Scene>> {
    let built_in = |(name, text): &(&str, &str)| parse(Path::new(name), text);
    if requested.is_empty() {
        return Ok(catalog::SCENES.iter().map(built_in).collect::<Result<_, _>>()?);
    }
    let mut found: Vec<Scene> = Vec::new();
    for argument in requested {
        let path = Path::new(argument);
        if let Some(position) = catalog::SCENES.iter().position(|(name, _)| name == argument) {
            let scene = built_in(&catalog::SCENES[position])?;
            if scene.continues && position > 0 {
                let before = built_in(&catalog::SCENES[position - 1])?;
                if found.last() != Some(&before) {
                    found.push(before);
                }
            }
            found.push(scene);
        } else if is_file(path) {
            found.push(parse(path, &read_settings_file(path)?)?);
        } else {
            let names: Vec<_> = catalog::SCENES.iter().map(|(name, _)| *name).collect();
            let suggestion = nearest(argument, &names).map(|suggestion| format!("did you mean `{suggestion}`?"));
            let suggestion =
                suggestion.unwrap_or_else(|| String::from("see `raft-tui scene list`, or pass a .toml file"));
            let message = format!("there is no scene `{}`: {suggestion}", sanitize_str(argument));
            return Err(GrammarError { message, offset: 0 }.into());
        }
    }
    Ok(found)
}

pub(crate) fn run(arguments: &SceneArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    match &arguments.action {
        SceneAction::List => {
            for (name, text) in catalog::SCENES {
                let scene = parse(Path::new(name), text)?;
                let paper = scene.paper.map_or_default(|paper| format!(" ({paper})"));
                writeln!(
                    out,
                    "{name:<14}{}{}",
                    scene.title,
                    crate::cli::lines::LineFormat::text_for_locale().transliterate(&paper)
                )?;
            }
        }
        SceneAction::Show { name } if let Some(text) = catalog::text(name) => write!(out, "{text}")?,
        SceneAction::Show { name } => {
            find(std::slice::from_ref(name))?;
            write!(out, "{}", read_settings_file(Path::new(name))?)?;
        }
        SceneAction::Notes { file } => follow(file, out)?,
        SceneAction::Animate { scenes, seed } => {
            let scenes = find(scenes)?;
            let theme = Theme::built_in("dark", Depth::True);
            let image = simulate(*seed, async |session| animation::record(session, scenes, &theme).await)?;
            match image {
                Ok(image) => out.write_all(image.as_bytes())?,
                Err(message) => {
                    crate::cli::stdio::report(&format!("a step did not finish: {message}"));
                    return Ok(Exit::Failed);
                }
            }
        }
        SceneAction::Check { scenes, seeds, seed } => {
            let scenes = Arc::new(find(scenes)?);
            for seed in *seed..seed.saturating_add(*seeds) {
                if let Err(stuck) = play(&scenes, seed)? {
                    writeln!(out, "seed {seed}: {stuck}")?;
                    return Ok(Exit::Failed);
                }
            }
            let facts = scenes.iter().flat_map(|scene| &scene.steps).map(|step| step.facts.len()).sum();
            let scenes = scenes.len();
            let seeds = usize::try_from(*seeds).unwrap_or(usize::MAX);
            let times = counted(seeds, "cluster", "clusters");
            writeln!(
                out,
                "{} completed on {times}, and {} held",
                counted(scenes, "scene", "scenes"),
                counted(facts, "fact", "facts")
            )?;
        }
    }
    Ok(Exit::Success)
}

/// Prints a file whenever it changes, until the file is removed or the output is closed.
fn follow(file: &Path, out: &mut dyn Write) -> anyhow::Result<()> {
    let mut shown = None;
    while !crate::cli::stdio::is_reader_gone() {
        let text = read_settings_file(file)?;
        // Ignore empty contents, because the file is briefly empty while it is being rewritten.
        if !text.is_empty() && shown.as_ref() != Some(&text) {
            let clear = if std::io::stdout().is_terminal() { CLEAR } else { "" };
            let lines: Vec<_> = text.lines().map(crate::util::text::safe).collect();
            writeln!(out, "{clear}{}\n", lines.join("\n"))?;
            out.flush()?;
            shown = Some(text);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Plays the scenes on one simulated cluster. The inner error identifies a step that got stuck.
pub(crate) fn play(
    scenes: &Arc<Vec<Scene>>,
    seed: u64,
) -> anyhow::Result<Result<(), crate::drill::scene::rehearsal::RehearsalError>> {
    simulate(seed, async |session| rehearse(session, Arc::clone(scenes)).await.map(drop))
}

/// Runs `play` on a simulated five-node cluster in virtual time. The settings match those of
/// `raft-tui --present`.
fn simulate<T>(seed: u64, play: impl AsyncFnOnce(Session) -> T) -> anyhow::Result<T> {
    let spec = Spec { seed, snapshot_entries: SNAPSHOT_ENTRIES, keep_entries: SNAPSHOT_ENTRIES / 10, ..Spec::new(5) };
    in_virtual_time(async {
        let (session, guard) = native::start_simulated(&spec)?;
        let played = play(session).await;
        guard.join().await;
        anyhow::Ok(played)
    })?
}
