//! Runs every command that reports findings on one session in this process.

use std::sync::Arc;
use std::time::Duration;

use raft_tui::cli::commands::check::{self, CheckArguments, CheckOutput};
use raft_tui::cli::commands::observe::{Groups, Observer};
use raft_tui::cli::commands::status::{self, StatusArguments};
use raft_tui::cli::commands::why::{self, WhyArguments};
use raft_tui::cli::commands::{Output, OutputArguments, groups};
use raft_tui::diagnosis::NoService;
use raft_tui::engine::{AttachSpec, EngineDescriptor, EngineOptions, attach};
use raft_tui::model::{Limits, Operation};
use raft_tui::session::{ClusterError, Session};
use raft_tui::transport::clock::ClusterClock;
use tokio::time::{sleep, sleep_until};

use super::replies::Tape;
use super::screens;
use super::table::Diagnosis;
use crate::support::replayed::Witness;

/// How long to keep recording after the diagnosis. A replay may run slightly longer than the
/// original, and must not run out of replies.
const MARGIN: Duration = Duration::from_millis(1_500);

const TIMEOUT: Duration = Duration::from_secs(5);

struct Commands {
    session: Session,
    engine: &'static EngineDescriptor,
    options: EngineOptions,
    /// The replies that are replayed, if any.
    tape: Option<Arc<Tape>>,
    members: u64,
}

/// What the commands print in one format. `groups` is empty unless the cluster has several.
#[derive(Default)]
pub struct Printed {
    pub check: String,
    pub why: String,
    pub status: String,
    pub groups: String,
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).expect("the output should be UTF-8")
}

impl Commands {
    fn groups(&self) -> Groups {
        if self.options.group.is_some() {
            return None;
        }
        let mut options = self.options.clone();
        if let Some(tape) = &self.tape {
            options.interceptor = Some(tape.fork());
        }
        self.engine.attach_spec(options).groups()
    }

    async fn check(&self, output: CheckOutput) -> (i32, String) {
        let mut out = Vec::new();
        let arguments = CheckArguments { expect: self.members, output, ..CheckArguments::default() };
        let exit = check::run(self.session.clone(), self.groups(), None, &arguments, &mut out).await;
        (exit.expect("`check` should succeed") as i32, text(out))
    }

    async fn why(&self, output: Output) -> String {
        let mut out = Vec::new();
        let arguments = WhyArguments { output: OutputArguments { output }, ..WhyArguments::default() };
        let result =
            why::run(self.session.clone(), self.groups(), &|| None, &arguments, &mut out, &mut Vec::new()).await;
        result.expect("`why` should succeed");
        text(out)
    }

    async fn status(&self, output: Output) -> String {
        let mut out = Vec::new();
        let arguments = StatusArguments { output: OutputArguments { output }, ..StatusArguments::default() };
        status::run(self.session.clone(), self.groups(), &arguments, &mut out).await.expect("`status` should succeed");
        text(out)
    }

    async fn list_groups(&self, output: Output) -> String {
        let mut out = Vec::new();
        let arguments = StatusArguments { output: OutputArguments { output }, ..StatusArguments::default() };
        if let groups @ Some(_) = self.groups() {
            groups::run(self.session.clone(), groups, &arguments, &mut out).await.expect("`groups` should succeed");
        }
        text(out)
    }

    async fn run(&self, output: Output, check_output: CheckOutput) -> (i32, Printed) {
        let ((exit, check), why, status, groups) =
            tokio::join!(self.check(check_output), self.why(output), self.status(output), self.list_groups(output));
        (exit, Printed { check, why, status, groups })
    }

    async fn screens(&self) -> Vec<String> {
        let observer = Observer::new(TIMEOUT, Limits::default());
        let observation = observer.observe(&self.session, self.groups()).await;
        screens::draw(&self.session, &observation.view, observation.groups.as_ref())
    }
}

/// Only `check` and `why` report on a cluster in which no server serves.
fn diagnose_outage(outage: &NoService, members: u64) -> Diagnosis {
    let (exit, Printed { check, why, .. }) = print_outage(outage, members, Output::Table, CheckOutput::Table);
    let (_, json) = print_outage(outage, members, Output::Jsonl, CheckOutput::Jsonl);
    Diagnosis { exit, check, why, json, ..Diagnosis::default() }
}

fn print_outage(outage: &NoService, members: u64, output: Output, check_output: CheckOutput) -> (i32, Printed) {
    let (mut check, mut why) = (Vec::new(), Vec::new());
    let arguments = CheckArguments { expect: members, output: check_output, ..CheckArguments::default() };
    let exit = check::report_outage(outage, &arguments, &mut check).expect("`check` should succeed");
    let arguments = WhyArguments { output: OutputArguments { output }, ..WhyArguments::default() };
    why::explain_outage(outage, &arguments, &mut why).expect("`why` should succeed");
    (exit as i32, Printed { check: text(check), why: text(why), ..Printed::default() })
}

/// Member names are registered process-wide, so the calling test needs a process of its own.
pub async fn diagnose(engine: &'static EngineDescriptor, options: EngineOptions, members: u64) -> Diagnosis {
    diagnose_with(engine, options, members, None).await
}

pub async fn diagnose_with(
    engine: &'static EngineDescriptor,
    options: EngineOptions,
    members: u64,
    tape: Option<Arc<Tape>>,
) -> Diagnosis {
    // A replay runs in virtual time.
    let spec = AttachSpec { clock: || ClusterClock::on_tokio_time(1, 1), ..engine.attach_spec(options.clone()) };
    let session = match attach(spec).await {
        Ok((session, _)) => session,
        Err(ClusterError::NoRaftState { outage: Some(outage), .. }) => return diagnose_outage(&outage, members),
        Err(error) => {
            return Diagnosis { exit: 3, check: error.to_string(), why: error.to_string(), ..Diagnosis::default() };
        }
    };
    let mut subscription = session.subscribe();
    let witness = Witness::of(&session);
    if let Some(tape) = &tape {
        // Repeated replies would look like a cluster that has frozen, so no command may watch on.
        let (session, end) = (session.clone(), tape.end());
        tokio::spawn(async move {
            sleep_until(end).await;
            session.request(Operation::Quit, None).await
        });
    }
    let commands = Commands { session, engine, options, tape, members };
    let ((exit, Printed { check, why, status, groups }), (_, json), screens) = tokio::join!(
        Box::pin(commands.run(Output::Table, CheckOutput::Table)),
        Box::pin(commands.run(Output::Jsonl, CheckOutput::Jsonl)),
        commands.screens()
    );
    sleep(MARGIN).await;
    let mut events = Vec::new();
    while let Ok(event) = subscription.try_recv() {
        events.push(event.kind.clone());
    }
    Diagnosis { exit, check, why, status, groups, json, screens, events, recorded: witness.finish().await }
}
