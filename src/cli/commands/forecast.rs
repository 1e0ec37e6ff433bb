//! `raft-tui forecast` answers whether an operation may go ahead, without running it.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, sleep};

use super::observe::{Groups, Observer};
use super::waiting::Waiting;
use super::{Endpoints, Output, OutputArguments};
use crate::cli::Exit;
use crate::cli::errors::{UnreachableError, UsageError};
use crate::cli::lines::LineFormat;
use crate::diagnosis::gate::{self, Permission, Ruling};
use crate::diagnosis::obstacles::Obstacle;
use crate::diagnosis::report::forecast::RulingDocument;
use crate::diagnosis::{self, describe_obstacles};
use crate::model::grammar::{self, GrammarError};
use crate::model::timing::{LEADERLESS_STALL, SECOND_LOOK, STUCK_TIME};
use crate::model::topology::Topology;
use crate::model::{ClusterView, Feature, Limits, Operation, Pace, RefusalCode, Target};
use crate::raft::format_node_ids;
use crate::session::Session;
use crate::session::group_checklist::GroupChecklist;
use crate::session::groups::SurveyGroups;
use crate::session::handle::is_reached;
use crate::session::hub::dry_run::DryRun;
use crate::util::text::safe;
use crate::util::time::ClusterDuration;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui forecast crash leader
  raft-tui forecast crash n2 -o json | jq .answer
  raft-tui forecast partition 1,2/3,4,5

The cluster is not changed. docs/guide/maintenance.md restarts a whole cluster.
Exit codes: 0 writes continue, at worst after an election; 1 they would stop, or
the operation would be refused; 7 that is unknown; 5 no member was reached;
64 unknown operation or member.";

const VIEW_INTERVAL: Duration = Duration::from_millis(50);
const SURVEY_INTERVAL: Duration = Duration::from_millis(500);

/// The most names of unreplicated data in a line. JSON has all.
const UNREPLICATED_MAX: usize = 10;

#[derive(Clone, Debug, Default, Args)]
pub struct ForecastArguments {
    /// Operation to forecast; see docs/reference/operations.md
    #[arg(value_name = "OPERATION", required = true)]
    pub operation: Vec<String>,

    #[command(flatten)]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub output: OutputArguments,
}

impl ForecastArguments {
    /// Parses the operation to forecast.
    pub(crate) fn parse(&self, view: &ClusterView) -> Result<Operation, GrammarError> {
        let line = self.operation.join(" ");

        // The operation `stop` pauses the clock of a demo, which nobody means here.
        if let Some(member) = line.strip_prefix("stop ") {
            let message = format!("to ask whether a member may stop, write `forecast crash {}`", safe(member));
            return Err(GrammarError { message, offset: 0 });
        }
        grammar::parse(&view.with_node_numbers(&line))
    }
}

/// Prints the answer, and returns it as an exit code.
pub(crate) async fn run(
    session: Session,
    groups: Groups,
    arguments: &ForecastArguments,
    out: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let view = first_view(&session, arguments.endpoints.timeout_or_default()).await?;
    let operation = arguments.parse(&view).map_err(|error| with_members(error, &view))?;
    if let Err(refused) = DryRun::new(&view, session.capabilities).check_against_cluster(&operation)
        && refused.code == RefusalCode::UnknownNode
    {
        return Err(UsageError(refused.message.to_string()).into());
    }

    let Watched { view, mut ruling } = watch(&session, &operation).await;

    // The other groups matter only if the one of the session can do without the member.
    let stopped = ruling.stopped_member().and_then(|member| view.node(member)?.label.as_ref());
    let mut unreplicated = Unreplicated::default();
    if let (Some(mut source), Some(label), Permission::Yes) = (groups, stopped, ruling.permission) {
        ruling = watch_groups(&session, &mut *source, &label.native_id, ruling).await;
        unreplicated.what = source.unreplicated().map_or("", |it| it.what);
        unreplicated.names = source.unreplicated_on(&label.native_id).await;
    }

    let document = || RulingDocument::of(&view, &ruling, &unreplicated.names);
    match arguments.output.output {
        Output::Table => {
            for line in lines(&view, &ruling, &unreplicated) {
                writeln!(out, "{}", LineFormat::text_for_locale().transliterate(&line))?;
            }
        }
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&document())?)?,
        Output::Jsonl => writeln!(out, "{}", serde_json::to_string(&document())?)?,
    }
    Ok(match ruling.permission {
        Permission::Yes => Exit::Success,
        Permission::No => Exit::Failed,
        Permission::Unknown => Exit::Inconclusive,
    })
}

/// Waits for the first readings, which name the members.
async fn first_view(session: &Session, timeout: Duration) -> anyhow::Result<Arc<ClusterView>> {
    let _waiting = Waiting::on("the first readings of all members");
    let is_polled = session.answered(timeout).await.lacks(Feature::Streaming);
    if is_polled && Observer::new(timeout, Limits::default()).glance(session).await.is_none() {
        session.settled(timeout).await;
    }
    let view = session.latest();
    if !is_reached(&view) {
        return Err(UnreachableError::timed_out(&view).into());
    }
    Ok(view)
}

/// Lists the members in an error about an argument, which is most often a misspelled name.
fn with_members(mut error: GrammarError, view: &ClusterView) -> GrammarError {
    if error.offset == 0 {
        return error;
    }

    // The parser has seen numbers in place of the names.
    for node in view.nodes.iter().filter(|node| node.label.is_some()) {
        error.message = error.message.replace(&node.id.0.to_string(), &node.id.to_string());
    }
    let members = format_node_ids(view.nodes.iter().map(|node| &node.id));
    error.message = safe(&format!("{}; the members are {members}", error.message));
    error
}

/// Decides when an answer is final. A yes is at once, because it rests on evidence.
struct Patience {
    /// How long a no must last. Two members are never read at the same moment.
    second_look: ClusterDuration,
    /// When any answer is final.
    limit: ClusterDuration,
    no_since: Option<ClusterDuration>,
}

impl Patience {
    /// `now` is the time since the command began.
    fn new(view: &ClusterView, second_look: ClusterDuration, now: ClusterDuration) -> Self {
        let topology = Topology::of(view);
        let time_to_show = topology.time_to_show().max(topology.timeouts(LEADERLESS_STALL));
        Self { second_look, limit: time_to_show.max(now) + 2 * second_look, no_since: None }
    }

    fn is_final(&mut self, permission: Permission, now: ClusterDuration) -> bool {
        self.no_since = if permission == Permission::No { self.no_since.or(Some(now)) } else { None };
        let has_lasted = self.no_since.is_some_and(|since| now >= since + self.second_look);
        permission == Permission::Yes || has_lasted || now >= self.limit
    }
}

/// A ruling, and the view on which it rests.
struct Watched {
    view: Arc<ClusterView>,
    ruling: Ruling,
}

/// Watches the session's Raft group until the answer is final.
async fn watch(session: &Session, operation: &Operation) -> Watched {
    // A session that ends would stop the clock of its view.
    let first = session.latest();
    let (began, before) = (Instant::now(), first.watched().since_start());
    let mut patience = Patience::new(&first, SECOND_LOOK, before);
    loop {
        let view = session.latest();
        let ruling = judge(session, &view, operation);
        if patience.is_final(ruling.permission, before + Pace::REAL.to_cluster(began.elapsed())) {
            return Watched { view, ruling };
        }
        let _waiting = waiting_about(&ruling.obstacles);
        sleep(VIEW_INTERVAL).await;
    }
}

fn judge(session: &Session, view: &ClusterView, operation: &Operation) -> Ruling {
    // Anybody can stop a member on its host, whatever its state and whatever this console can do.
    let refusal = DryRun::new(view, session.capabilities).check_against_cluster(operation).err();
    match refusal {
        Some(refused) if gate::stop_target(operation).is_none() && refused.code != RefusalCode::Unsupported => {
            Ruling::refused(view, operation, refused)
        }
        _ => gate::judge(view, operation),
    }
}

/// Turns a yes into a no or an unknown if one of a member's other Raft groups cannot do without it.
/// Otherwise adds the groups that will need a new leader.
async fn watch_groups(session: &Session, source: &mut dyn SurveyGroups, member: &str, mut yes: Ruling) -> Ruling {
    let first = session.latest();
    let (began, before) = (Instant::now(), first.watched().since_start());
    let mut patience = Patience::new(&first, STUCK_TIME, before);
    let mut checklist = GroupChecklist::new(source);
    loop {
        let since = before + Pace::REAL.to_cluster(began.elapsed());
        let test = |group: &ClusterView| {
            let Some(member) = group.member_named(member) else { return Vec::new() };
            let ruling = gate::judge_since(group, &Operation::Crash(Target::Node(member)), since);
            yes.assumes_links |= ruling.assumes_links;
            if ruling.permission == Permission::Yes && ruling.needs_election() {
                yes.groups.push(group.name.clone());
            }
            ruling.obstacles
        };
        let open = checklist.look(test).await;
        if open.obstacles.is_empty() {
            // A survey that failed halfway is repeated from its start.
            yes.groups.sort();
            yes.groups.dedup();
            return yes;
        }

        let ruling = Ruling { groups: open.names, ..Ruling::against(yes.forecast.clone(), open.obstacles) };
        if patience.is_final(ruling.permission, since) {
            return ruling;
        }
        let _waiting = waiting_about(&ruling.obstacles);
        sleep(SURVEY_INTERVAL).await;
    }
}

fn waiting_about(obstacles: &[Obstacle]) -> Waiting {
    Waiting::on(format!("more readings: {}", describe_obstacles(obstacles, &[])))
}

/// The data that only the member in question has.
#[derive(Default)]
struct Unreplicated {
    /// The engine's word for it, in the plural.
    what: &'static str,
    names: Vec<String>,
}

fn lines(view: &ClusterView, ruling: &Ruling, unreplicated: &Unreplicated) -> Vec<String> {
    let mut lines = vec![diagnosis::describe_ruling(ruling)];
    if let Some(step) = ruling.first_step(view) {
        lines.push(format!("first: {step}"));
    }
    if ruling.permission == Permission::Yes {
        // Whoever is about to stop a member knows how to start it.
        let mut forecast = ruling.forecast.clone();
        if ruling.stopped_member().is_some() {
            forecast.remedy = None;
        }
        lines.push(diagnosis::describe_prediction(view, &forecast));
    }

    let Unreplicated { what, names } = unreplicated;
    if !names.is_empty() {
        let mut listed: Vec<_> = names.iter().take(UNREPLICATED_MAX).map(|name| safe(name)).collect();
        if names.len() > UNREPLICATED_MAX {
            listed.push(format!("and {} more", names.len() - UNREPLICATED_MAX));
        }
        lines.push(format!("note: these {what} are out of service while it is down: {}", listed.join(" ")));
    }
    lines
}
