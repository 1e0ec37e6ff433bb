//! `raft-tui sim --screen`: one simulated cluster on the dashboard, and its run as a line of text.
//!
//! Not here: the cluster and what makes its run exact (`engine/native/simulated/exact/`).

use std::io::{self, Write as _};
use std::sync::{Arc, OnceLock};

use super::run::ShowArguments;
use super::sim::SimArguments;
use super::{Exit, telemetry};
use crate::engine::native;
use crate::engine::native::{RunScript, Spec};
use crate::util::sync::lock;

/// The default number of nodes with `--screen`.
const NODES: u64 = 5;

/// Shows one simulated cluster in the dashboard, and then prints the command that replays the run.
pub fn run(arguments: &SimArguments) -> anyhow::Result<Exit> {
    let spec = Spec::new(arguments.nodes.unwrap_or(NODES));
    super::sim::choose(arguments.mutants.as_ref().and_then(|names| names.first()));
    let new = || match arguments.drawn() {
        Some(drawn) => RunScript::of_seed(arguments.seed, drawn, spec.pace),
        None => RunScript::new(arguments.seed, spec.nodes, spec.pace),
    };
    let mut script = arguments.replay.clone().unwrap_or_else(new);
    if let Some(at) = arguments.at {
        script = script.until(at);
    }
    let show = ShowArguments {
        attachment: crate::tui::attachment::Attachment::default(),
        plain: false,
        json: false,
        look: arguments.look.clone(),
        tour: false,
        record: None,
        scenes: Vec::new(),
        notes: None,
        log_file: None,
        log_level: telemetry::parse_level(telemetry::DEFAULT_LEVEL)?,
    };
    let runs = Arc::new(OnceLock::new());
    let told = Arc::clone(&runs);
    let start = async move {
        let (session, guard, runs) = native::start_exact(spec, script)?;
        // This cannot fail, because nothing else sets the cell.
        let _ = told.set(runs);
        Ok((session, guard))
    };
    let exit = show.run(None, start, || None);
    let runs = runs.get().map(|runs| lock(runs).clone()).unwrap_or_default();
    for (place, (branch, run)) in runs.iter().enumerate() {
        let what = if place == 0 { "to replay this run".to_owned() } else { format!("to replay branch {branch}") };
        // A failure to write to standard error cannot be reported.
        let _ = writeln!(
            io::stderr(),
            "{what}: raft-tui sim --screen --replay {}",
            crate::util::text::shell_word(&run.to_string())
        );
    }
    exit
}
