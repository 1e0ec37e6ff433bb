//! Checks that monitoring detects a fault, by polling the user's command until it fails.
//!
//! The command must succeed before the first fault, so that a later failure can be attributed to
//! the drill. It runs in real time and never outlives the drill.

use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::command::{self, CommandEnvironment, CommandResult, Quoted, in_shell};
use super::poll::ends_drill;
use super::{Runner, elapsed};
use crate::drill::report::AlertReport;
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::spec::ExpectedAlert;
use crate::util::units::duration;

/// The pause between two runs of the alert command.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The alert command runs once before the first fault. This is the timeout for that run.
const INITIAL_CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// The minimum time that an alert is given to clear after the faults are healed.
const MIN_CLEAR_TIMEOUT: Duration = Duration::from_secs(10);

/// The task that polls the alert command. Dropping this value aborts the task.
pub(super) struct AlertWatch {
    task: JoinHandle<Option<AlertChange>>,
}

/// The final result of polling the alert command, and how long the polling took.
struct AlertChange {
    after: Duration,
    result: CommandResult,
}

impl Drop for AlertWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Runs the alert command repeatedly until it fails. With `until_success`, runs it until it
/// succeeds instead. Returns `None` if its result does not change in time.
async fn poll_command(
    alert: ExpectedAlert,
    environment: CommandEnvironment,
    until_success: bool,
) -> Option<AlertChange> {
    let began = Instant::now();
    let mut has_result = false;
    let change = async {
        loop {
            let result = command::run(&in_shell(&alert.run), &environment, Quoted::AnyOutput).await;
            if (result == CommandResult::Succeeded) == until_success {
                return AlertChange { after: elapsed(began), result };
            }
            has_result = true;
            sleep(POLL_INTERVAL).await;
        }
    };
    let change = timeout(alert.within, change).await.ok();
    if change.is_none() && !has_result && !until_success {
        let reason = format!("its first run was not finished after {}; raise `within`", duration(alert.within));
        return Some(AlertChange { after: alert.within, result: CommandResult::CannotRun(reason) });
    }
    change
}

impl Runner<'_> {
    /// Checks that the alert is not already firing before the first fault.
    pub(super) async fn check_no_alert(&mut self) -> Result<(), Finding> {
        let Some(alert) = &self.drill.alert else { return Ok(()) };
        let output = match self
            .poll_during(timeout(
                INITIAL_CHECK_TIMEOUT,
                command::run(&in_shell(&alert.run), &self.settings.environment, Quoted::AnyOutput),
            ))
            .await?
        {
            Ok(CommandResult::Succeeded) => return Ok(()),
            Ok(CommandResult::Failed(output) | CommandResult::CannotRun(output)) => output,
            Err(_) => "the command timed out".to_owned(),
        };
        let reason = format!("the alert's command reports an error before the first fault: {output}");
        Err(Finding::new(DrillVerdict::Inconclusive, reason))
    }

    /// Waits for the alert to clear after the faults are healed. If it keeps firing, it may have an
    /// unrelated cause, so the drill is inconclusive.
    async fn wait_for_alert_to_clear(&mut self) -> Result<(), Finding> {
        let Some(mut alert) = self.drill.alert.clone() else { return Ok(()) };
        alert.within = alert.within.max(MIN_CLEAR_TIMEOUT);
        let mut reason = format!(
            "the alert's command still reports an error {} after the faults were healed",
            duration(alert.within)
        );
        let line = in_shell(&alert.run);
        if self.poll_during(poll_command(alert, self.settings.environment.clone(), true)).await?.is_some() {
            return Ok(());
        }

        // Its output says which error that is.
        let run = command::run(&line, &self.settings.environment, Quoted::AnyOutput);
        if let Ok(CommandResult::Failed(output)) = self.poll_during(timeout(INITIAL_CHECK_TIMEOUT, run)).await? {
            reason = format!("{reason}: {output}");
        }
        Err(Finding::new(DrillVerdict::Inconclusive, reason))
    }

    /// Starts polling the alert command, unless an earlier step already did.
    pub(super) fn watch_alert(&mut self) {
        if let Some(alert) = self.drill.alert.clone().filter(|_| self.alert.is_none()) {
            let task = tokio::spawn(poll_command(alert, self.settings.environment.clone(), false));
            self.alert = Some(AlertWatch { task });
        }
    }

    /// Waits for the alert to fire and then clear.
    pub(super) async fn wait_for_alert(&mut self) -> Result<(), Finding> {
        while self.alert.as_ref().is_some_and(|watch| !watch.task.is_finished()) {
            self.poll(&mut [])?;
            self.sleep().await;
        }
        self.report_alert().await.map_or(Ok(()), Err)?;
        match &self.report.alert {
            Some(AlertReport { within, after: None, .. }) => {
                let reason = format!(
                    "monitoring did not detect the fault within {}: the alert's command reported no error",
                    duration(*within)
                );
                Err(Finding::new(DrillVerdict::Broke, reason))
            }
            _ => self.wait_for_alert_to_clear().await,
        }
    }

    /// Stops polling and adds the alert to the report. Returns a finding if the command could not
    /// run.
    pub(super) async fn report_alert(&mut self) -> Option<Finding> {
        let (alert, mut watch) = self.drill.alert.as_ref().zip(self.alert.take())?;
        let first_fault = self.report.steps.first().map_or(Duration::ZERO, |step| step.at);
        if !watch.task.is_finished() || self.sight.blind_spots_since(first_fault).iter().any(ends_drill) {
            self.report
                .notes
                .push("the drill ended early, so it is unknown whether monitoring detects the fault".to_owned());
            return None;
        }
        let change = (&mut watch.task).await.ok().flatten();
        let (after, output) = match change {
            Some(AlertChange { after, result: CommandResult::Failed(output) }) => (Some(after), Some(output)),
            Some(AlertChange { result: CommandResult::CannotRun(reason), .. }) => {
                return Some(Finding::new(
                    DrillVerdict::Inconclusive,
                    format!("the alert's command could not run: {reason}"),
                ));
            }
            _ => (None, None),
        };
        self.report.alert = Some(AlertReport { within: alert.within, after, output });
        None
    }
}
