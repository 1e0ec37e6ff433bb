//! Runs the drills of one `drill run` in order, and writes their common report.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, IsTerminal as _, Write};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use anyhow::Context as _;
use tokio::sync::{broadcast, watch};

use super::reports::{self, write_files};
use super::{DEFAULT_REASON, RunArguments, cluster, dry_run, find, hooks, in_virtual_time};
use crate::cli::commands::{Output, ShutdownSignal};
use crate::cli::{Exit, stdio};
use crate::drill::report::text;
use crate::drill::{Drill, DrillReport, DrillSettings, DrillVerdict, SuiteReport, catalog, is_covered};
use crate::node::driver::HaltReason;
use crate::recording::{DEFAULT_LIMIT_BYTES, SessionRecorder};
use crate::util::sync::lock;
use crate::util::text::sanitize_str;

/// The maximum number of buffered lines of terminal input.
const LINES_MAX: usize = 16;

/// How long a drill may take after a signal to heal its faults and compute its verdict.
const SIGNAL_GRACE: Duration = Duration::from_mins(1);

/// How long to wait for the cluster to shut down.
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(6);

/// The drills that the command line asks for.
struct Suite<'a> {
    arguments: &'a RunArguments,
    drills: Vec<Drill>,
    left_out: Vec<String>,
}

impl<'a> Suite<'a> {
    fn load(arguments: &'a RunArguments) -> anyhow::Result<Self> {
        let mut suite = Self { arguments, drills: Vec::new(), left_out: Vec::new() };
        for what in &arguments.what {
            let mut drills = find(what)?;
            if what == catalog::HOOKS_SUITE && arguments.uses_existing_cluster() {
                let hooks = hooks::of_context(&arguments.endpoints.resolve()?.cluster);
                if drills.iter().any(|drill| is_covered(drill, &hooks)) {
                    suite
                        .left_out
                        .extend(drills.extract_if(.., |drill| !is_covered(drill, &hooks)).map(|drill| drill.name));
                }
            }
            suite.drills.extend(drills);
        }
        Ok(suite)
    }

    fn report(&self, drills: Vec<DrillReport>, not_run: Vec<String>) -> SuiteReport {
        SuiteReport {
            command: self.arguments.repeat_command(&drills),
            left_out: self.left_out.clone(),
            ..SuiteReport::new(self.arguments.what.join(", "), drills).with_skipped(not_run)
        }
    }
}

pub(super) fn run_all(
    arguments: &RunArguments,
    out: &mut dyn Write,
    err: &mut (dyn Write + Send),
) -> anyhow::Result<Exit> {
    let planned = Suite::load(arguments)?;
    if let Some(dir) = &arguments.report
        && !arguments.dry_run
    {
        // Prepare the report directory now, so that a problem with it is found before any fault is
        // injected.
        reports::create_directory(dir).with_context(|| format!("creating {}", dir.display()))?;
        reports::check_files(dir)?;
    }
    writeln!(err, "{}", cluster::describe(arguments)?)?;
    if !planned.left_out.is_empty() {
        writeln!(err, "left out for lack of a hook: {}", planned.left_out.join(", "))?;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("starting threads")?;
    let end = {
        let _entered = runtime.enter();
        crate::cli::shutdown::shutdown_on_signal(SIGNAL_GRACE, Exit::Aborted)?
    };
    if arguments.dry_run {
        let exit = runtime.block_on(dry_run::run(&planned.drills, arguments, out, err, &end));
        runtime.shutdown_timeout(crate::cli::shutdown::RUNTIME_SHUTDOWN_TIMEOUT);
        return exit;
    }
    let running = run_each(&planned, out, err, &end);
    let reports = if arguments.simulated { in_virtual_time(running)? } else { runtime.block_on(running) };
    runtime.shutdown_timeout(crate::cli::shutdown::RUNTIME_SHUTDOWN_TIMEOUT);
    let (reports, not_run) = reports?;
    let suite = SuiteReport { is_cut_short: end.is_requested(), ..planned.report(reports, not_run) };
    match arguments.output.output {
        Output::Table if suite.drills.len() + suite.not_run.len() > 1 => {
            if arguments.repeat > 1 {
                writeln!(out, "{}", text::repeats(&suite))?;
            }
            writeln!(out, "{}", text::summary(&suite))?;
        }
        Output::Table => {}
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&suite)?)?,
        Output::Jsonl => writeln!(out, "{}", serde_json::to_string(&suite)?)?,
    }
    if let Some(dir) = &arguments.report {
        write_files(dir, &suite)?;
        writeln!(err, "report: {}", dir.join("drill.html").display())?;
    }
    Ok(suite.verdict.into())
}

/// Runs the drills in order. Returns their reports, and the names of the drills that were skipped.
async fn run_each(
    suite: &Suite<'_>,
    out: &mut dyn Write,
    err: &mut (dyn Write + Send),
    end: &ShutdownSignal,
) -> anyhow::Result<(Vec<DrillReport>, Vec<String>)> {
    let Suite { arguments, drills, .. } = suite;
    let mut reports: Vec<DrillReport> = Vec::new();
    let runs: Vec<_> = drills.iter().flat_map(|drill| (0..arguments.repeat).map(move |run| (drill, run))).collect();
    let names_from = |first: usize| runs[first..].iter().map(|(drill, _)| drill.name.clone()).collect::<Vec<_>>();
    // If a drill ran a step but was inconclusive, that step's fault may still be active.
    let is_unclear = |last: &DrillReport| last.verdict == DrillVerdict::Inconclusive && !last.steps.is_empty();
    // Inject no further faults into an existing cluster that a drill may have harmed.
    let harmed = |last: &DrillReport| {
        arguments.uses_existing_cluster() && (last.verdict >= DrillVerdict::Aborted || is_unclear(last))
    };
    while let Some((drill, run)) = runs.get(reports.len()).copied() {
        if end.is_requested() || reports.last().is_some_and(harmed) {
            break;
        }
        // The hypothesis would give the answer to a question away. On an existing cluster, it may
        // yet be narrowed to what can be measured there.
        let about = if drill.question.is_some() || arguments.uses_existing_cluster() {
            drill.steps.iter().map(|step| step.note.as_str()).collect::<Vec<_>>().join(", then ")
        } else {
            drill.hypothesis.clone()
        };
        writeln!(err, "{}: {about}", drill.name)?;
        let save = |partial: DrillReport| {
            let report = suite.report([&reports[..], &[partial]].concat(), names_from(reports.len() + 1));
            let report = SuiteReport { is_cut_short: true, ..report };
            // Errors are ignored for partial reports. Writing the final report will surface them.
            let _ = arguments.report.as_ref().map(|directory| write_files(directory, &report));
        };
        let report = match run_one(drill, run, suite, &reports, &save, err, end).await {
            Ok(report) => report,
            Err(error) => failed_start_report(drill, arguments, &reports, error)?,
        };
        if arguments.output.output == Output::Table {
            writeln!(out, "{}", text::drill(&report))?;
            out.flush()?;
        }
        reports.push(report);
    }
    let not_run = names_from(reports.len());
    Ok((reports, not_run))
}

/// Builds the report of a drill that could not start because of `error`.
///
/// If this is the first drill, the settings are probably wrong, so `error` is returned instead.
/// That does not apply if the cluster was unreachable or denied access.
fn failed_start_report(
    drill: &Drill,
    arguments: &RunArguments,
    before: &[DrillReport],
    error: anyhow::Error,
) -> anyhow::Result<DrillReport> {
    let verdict = match Exit::from_error(&error) {
        Exit::Refused => DrillVerdict::Refused,
        Exit::Unreachable => DrillVerdict::Inconclusive,
        _ if before.is_empty() => return Err(error),
        _ => DrillVerdict::Inconclusive,
    };
    let seed = arguments.seed.or(drill.seed).unwrap_or_default();
    Ok(DrillReport { verdict, reason: crate::cli::errors::with_causes(&error), ..DrillReport::empty(drill, seed) })
}

/// Adds the user's choices to the settings that depend on the cluster.
pub(super) fn settings(drill: &Drill, arguments: &RunArguments, of_cluster: DrillSettings) -> DrillSettings {
    let asks = of_cluster.is_production || drill.question.is_some() || drill.steps.iter().any(|step| step.manual);
    DrillSettings {
        reason: format!("{}: {}", arguments.arm, drill.name),
        occasion: (arguments.arm != DEFAULT_REASON).then(|| sanitize_str(&arguments.arm)),
        confirmed: arguments.yes,
        request_timeout: arguments.endpoints.timeout_or_default(),
        input_lines: if asks { terminal_lines() } else { None },
        guess: arguments.guess.clone(),
        confirmed_name: arguments.confirm.clone(),
        ..of_cluster
    }
}

/// Returns a file name that none of the run's `earlier` drills has used.
fn recording_name(drill: &Drill, earlier: &[DrillReport]) -> String {
    let stem = file_stem(&drill.name);
    match earlier.iter().filter(|report| file_stem(&report.name) == stem).count() {
        0 => format!("{stem}.rtd"),
        count => format!("{stem}.{}.rtd", count + 1),
    }
}

/// Keeps the letters and digits of a name. The result is short enough for a file, and cannot be taken for a flag.
pub(super) fn file_stem(name: &str) -> String {
    let stem = name.replace(|c: char| !c.is_alphanumeric(), "-");
    let stem = stem.trim_start_matches('-');
    if stem.is_empty() { "drill".to_owned() } else { stem.split_at(stem.floor_char_boundary(200)).0.to_owned() }
}

async fn run_one(
    drill: &Drill,
    run: u32,
    suite: &Suite<'_>,
    earlier: &[DrillReport],
    save: &(dyn Fn(DrillReport) + Sync),
    err: &mut (dyn Write + Send),
    end: &ShutdownSignal,
) -> anyhow::Result<DrillReport> {
    let arguments = suite.arguments;
    let random = RandomState::new().hash_one("drill");
    // Each repetition needs a different seed, or all repetitions would be identical.
    let seed = arguments.seed.or(drill.seed).map_or(random >> 32, |seed| seed.wrapping_add(run.into()));
    if arguments.simulated {
        writeln!(err, "to repeat this run: --seed {seed}")?;
    }
    let (session, guard, cluster_settings) = cluster::open(drill, arguments, seed).await?;
    let recorder = arguments.report.as_ref().map(|_| Arc::new(Mutex::new(SessionRecorder::new(DEFAULT_LIMIT_BYTES))));
    let settings = DrillSettings {
        seed,
        // Avoid a random run ID in a simulation, which must depend only on its seed.
        run_id: if arguments.simulated { seed } else { random },
        recorder: recorder.clone(),
        partial: arguments.report.as_ref().map(|_| Arc::new(watch::Sender::new(DrillReport::empty(drill, seed)))),
        ..settings(drill, arguments, cluster_settings)
    };
    let end = end.clone();
    let interrupt = Box::pin(async move { end.requested().await });
    let mut on_progress = |line: &str| {
        if let Some(partial) = &settings.partial {
            save(partial.borrow().clone());
        }
        // A failure to write to standard error cannot be reported.
        let _ = writeln!(err, "{line}");
    };
    let mut report = crate::drill::run(session, drill, &settings, &mut on_progress, interrupt).await;
    let halt_reason = tokio::time::timeout(SHUTDOWN_TIMEOUT, guard.join()).await;
    if halt_reason == Ok(Some(HaltReason::Violation)) && report.verdict != DrillVerdict::Violated {
        report.verdict = DrillVerdict::Violated;
        report.reason = String::from("a node stopped because of a safety violation");
    }
    if let Some((dir, recorder)) = arguments.report.as_ref().zip(recorder) {
        let file = recording_name(drill, earlier);
        let recording = lock(&recorder).recording();
        report.notes.extend(lock(&recorder).truncation_note());
        // A drill that was refused at once has recorded nothing.
        if !recording.blocks.is_empty() {
            // A recording that cannot be saved must not prevent the verdict from being reported.
            match reports::save_recording(&recording, &dir.join(&file)) {
                Ok(()) => report.recording = Some(file),
                Err(error) => stdio::warn(&crate::cli::errors::with_causes(&error)),
            }
        }
    }
    Ok(report)
}

/// Returns a channel of the lines that the user types, or `None` if standard input is not a
/// terminal.
fn terminal_lines() -> Option<broadcast::Sender<String>> {
    /// All drills share one thread that reads standard input.
    static LINES: OnceLock<broadcast::Sender<String>> = OnceLock::new();
    let read = || {
        let lines = broadcast::Sender::new(LINES_MAX);
        let sender = lines.clone();
        // Lines are discarded while no drill is waiting for input.
        std::thread::spawn(move || io::stdin().lines().map_while(Result::ok).for_each(|line| drop(sender.send(line))));
        lines
    };
    io::stdin().is_terminal().then(|| LINES.get_or_init(read).clone())
}

#[cfg(test)]
mod tests {
    use super::file_stem;

    #[test]
    fn a_recording_keeps_the_letters_of_its_name_and_is_no_flag() {
        for (name, stem) in [
            ("kill-leader", "kill-leader"),
            ("[staging] failover", "staging--failover"),
            ("отказ 主", "отказ-主"),
            ("$'", "drill"),
        ] {
            assert_eq!(file_stem(name), stem);
        }
        assert!(file_stem(&"主".repeat(200)).len() <= 200);
    }
}
