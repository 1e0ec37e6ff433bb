//! Does monitoring notice? A command is run again and again until it exits with an error code.
//!
//! Kept true: the command has succeeded before the first fault, so an error speaks of the faults; it does not outlive the drill.
//! Not here: what the command looks at: it is the user's own. Other programs run in real time, whatever time the cluster has.

use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::Runner;
use crate::drill::command::{self, CommandEnvironment, CommandResult, in_shell};
use crate::drill::file::{ExpectedAlert, one_line};
use crate::drill::report::AlertReport;
use crate::drill::verdict::{DrillVerdict, Finding};
use crate::util::units::duration;

/// How long it is left alone after a success.
const AGAIN: Duration = Duration::from_millis(500);

/// How long it may take where nothing is wrong yet.
const FIRST_WITHIN: Duration = Duration::from_secs(30);

/// The least time that an alarm gets to clear, in microseconds.
const CLEARS_US_MIN: u64 = 10_000_000;

/// The command while it is run again and again.
pub(super) struct AlertWatch {
    task: JoinHandle<Option<Noticed>>,
}

/// When monitoring noticed, and what the command said.
struct Noticed {
    after_us: u64,
    result: CommandResult,
}

impl Drop for AlertWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Runs the command until it succeeds, or until it does not. `None`: that did not happen in time.
async fn repeat(alert: ExpectedAlert, environment: CommandEnvironment, until_success: bool) -> Option<Noticed> {
    let began = Instant::now();
    let noticed = async {
        loop {
            let result = command::run(&in_shell(&alert.run), &environment).await;
            if (result == CommandResult::Succeeded) == until_success {
                return Noticed { after_us: began.elapsed().as_micros() as u64, result };
            }
            sleep(AGAIN).await;
        }
    };
    timeout(Duration::from_micros(alert.within_us), noticed).await.ok()
}

impl Runner<'_> {
    /// Without a fault the command must succeed.
    pub(super) async fn no_alert_yet(&mut self) -> Result<(), Finding> {
        let Some(alert) = &self.drill.alert else { return Ok(()) };
        let said = match self
            .looking(timeout(FIRST_WITHIN, command::run(&in_shell(&alert.run), &self.settings.environment)))
            .await?
        {
            Ok(CommandResult::Succeeded) => return Ok(()),
            Ok(CommandResult::Failed(said) | CommandResult::CannotRun(said)) => said,
            Err(_) => "the command timed out".to_owned(),
        };
        let why = format!("`{}` reports an error before the first fault: {said}", one_line(&alert.run));
        Err(Finding::new(DrillVerdict::Inconclusive, why))
    }

    /// An alarm that stays on after the faults may have had another cause.
    async fn alert_clears(&mut self) -> Result<(), Finding> {
        let Some(mut alert) = self.drill.alert.clone() else { return Ok(()) };
        alert.within_us = alert.within_us.max(CLEARS_US_MIN);
        let why = format!(
            "`{}` still reports an error {} after the faults were healed",
            one_line(&alert.run),
            duration(alert.within_us)
        );
        let cleared = self.looking(repeat(alert, self.settings.environment.clone(), true)).await?;
        cleared.map(drop).ok_or_else(|| Finding::new(DrillVerdict::Inconclusive, why))
    }

    /// A fault is in force: from now on monitoring can notice it.
    pub(super) fn watch_alert(&mut self) {
        if let Some(alert) = self.drill.alert.clone().filter(|_| self.alert.is_none()) {
            let task = tokio::spawn(repeat(alert, self.settings.environment.clone(), false));
            self.alert = Some(AlertWatch { task });
        }
    }

    /// Waits until monitoring has noticed the first fault, or the time for it is over.
    pub(super) async fn alerted(&mut self) -> Result<(), Finding> {
        while self.alert.as_ref().is_some_and(|watch| !watch.task.is_finished()) {
            self.look(&mut [])?;
            self.rest().await;
        }
        self.report_alert().await.map_or(Ok(()), Err)?;
        match &self.report.alert {
            Some(AlertReport { run, within_us, after_us: None, .. }) => {
                let why = format!(
                    "monitoring did not detect the fault within {}: `{run}` reported no error",
                    duration(*within_us)
                );
                Err(Finding::new(DrillVerdict::Broke, why))
            }
            _ => self.alert_clears().await,
        }
    }

    /// Puts into the report what is known by now. Returns a finding if the command itself was broken.
    pub(super) async fn report_alert(&mut self) -> Option<Finding> {
        let (alert, mut watch) = self.drill.alert.as_ref().zip(self.alert.take())?;
        let noticed = if watch.task.is_finished() { (&mut watch.task).await.ok().flatten() } else { None };
        let run = one_line(&alert.run);
        let (after_us, said) = match noticed {
            Some(Noticed { after_us, result: CommandResult::Failed(said) }) => (Some(after_us), Some(said)),
            Some(Noticed { result: CommandResult::CannotRun(why), .. }) => {
                return Some(Finding::new(DrillVerdict::Inconclusive, format!("`{run}` could not run: {why}")));
            }
            _ => (None, None),
        };
        self.report.alert = Some(AlertReport { run, within_us: alert.within_us, after_us, said });
        None
    }
}
