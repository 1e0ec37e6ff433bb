//! `drill run --dry-run` prints what each drill would do, and whether it could.

use std::collections::BTreeSet;
use std::io::Write;

use serde_json::json;

use super::{RunArguments, cluster, suite};
use crate::cli::Exit;
use crate::cli::commands::{Output, ShutdownSignal};
use crate::diagnosis::report::VERSION;
use crate::drill::Drill;
use crate::drill::dry_run::{self, DryRun};
use crate::drill::watch::ConditionStatus;
use crate::util::text::safe;

pub(super) async fn run(
    drills: &[Drill],
    arguments: &RunArguments,
    out: &mut dyn Write,
    err: &mut (dyn Write + Send),
    end: &ShutdownSignal,
) -> anyhow::Result<Exit> {
    let mut results = Vec::new();
    let mut tried = BTreeSet::new();
    for drill in drills {
        let (session, guard, of_cluster) = cluster::open(drill, arguments, arguments.seed.unwrap_or(0)).await?;
        let settings = suite::settings(drill, arguments, of_cluster);
        let signal = end.clone();
        let interrupt = Box::pin(async move { signal.requested().await });
        let mut log = |line: &str| drop(writeln!(err, "{line}"));
        let result = Box::pin(dry_run::run(session, drill, &settings, &mut tried, &mut log, interrupt)).await;
        let _ = tokio::time::timeout(suite::SHUTDOWN_TIMEOUT, guard.join()).await;
        if arguments.output.output == Output::Table {
            print(&result, out)?;
        }
        results.push(result);
        if end.is_requested() {
            return Ok(Exit::Aborted);
        }
    }
    let failed =
        results.iter().flat_map(|it| &it.checks).filter(|check| check.status == ConditionStatus::Failed).count();
    let document = json!({"version": VERSION, "dry_run": true, "ok": failed == 0, "drills": results});
    match arguments.output.output {
        Output::Table if failed == 0 => writeln!(out, "dry run: no fault was injected, and no check failed")?,
        Output::Table => writeln!(out, "dry run: no fault was injected, and {failed} of the checks failed")?,
        Output::Json => writeln!(out, "{document:#}")?,
        Output::Jsonl => writeln!(out, "{document}")?,
    }
    if results.iter().any(|result| result.refused) {
        return Ok(Exit::Refused);
    }
    Ok(if failed == 0 { Exit::Success } else { Exit::Inconclusive })
}

fn print(result: &DryRun, out: &mut dyn Write) -> anyhow::Result<()> {
    writeln!(out, "{}", result.name)?;
    for line in &result.plan {
        writeln!(out, "  {}", safe(line))?;
    }
    for check in &result.checks {
        writeln!(out, "  {:<8} {}", check.status.label(), safe(&check.text))?;
    }
    Ok(())
}
