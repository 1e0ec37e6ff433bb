//! Attaches a console to simulated nodes, without telling it of the faults that their owner injects.
//!
//! The console learns only what a real node would tell it, through links that time out and reconnect
//! as real ones do.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use crate::engine::{AttachSpec, attach};
use crate::model::exchange::{ConnectionState, ControlReply, NodeEvent, Precondition, SubscriptionLevel};
use crate::model::journal::{JournalEntry, JournalPart};
use crate::model::request::ControlRequest;
use crate::model::{Capabilities, ClusterEventKind, ConnectFailure, Hosting, Pace, RunEnd, RunState, grammar};
use crate::raft::rng::Rng;
use crate::raft::{Cause, Epoch, Event, EventKind, Index, LogPosition, NodeId, Term};
use crate::server::control::client::SILENCE_TIMEOUT;
use crate::session::Session;
use crate::session::clock::SessionClock;
use crate::session::hub::{Hub, HubConfig};
use crate::session::launcher::{ClusterInfo, Launcher};
use crate::session::member::{Dial, MemberSnapshot, NodeHandle, ReplyFuture, reply_with, unsupported};
use crate::support::incidents::{Fault, Kind};
use crate::transport::clock::ClusterClock;
use crate::transport::net::{BoxFuture, Tcp};
use crate::util::sync::lock;
use crate::util::time::{ClusterDuration, ClusterTime};

/// What stands between the console and the nodes.
pub(super) struct Outside {
    rng: Rng,
    pub active: Vec<Fault>,
    /// When each restarted node began its run, by the simulation's clock. A real node's clock begins there.
    pub started: BTreeMap<usize, ClusterDuration>,
    /// What the nodes have written about the ends of their runs. Simulated nodes keep no journal.
    journals: BTreeMap<usize, Vec<JournalEntry>>,
}

impl Outside {
    /// Adds a run to a node's journal, as a process that ends in this way leaves it.
    pub(super) fn end_run(&mut self, member: usize, end: RunEnd) {
        let node = NodeId(member as u64 + 1);
        let journal = self.journals.entry(member).or_default();
        journal.push(start_entry(node));

        let kind = match end {
            RunEnd::Shutdown => ClusterEventKind::ShuttingDown { node },
            RunEnd::Halt => {
                let reason = "the disk failed".to_owned().into();
                ClusterEventKind::RunState { node, run_state: RunState::Halted { reason, cause: None } }
            }
            RunEnd::Kill => return,
        };
        journal.push(JournalEntry { unix_us: 0, at_us: 0, is_last: true, kind });
    }
}

fn start_entry(node: NodeId) -> JournalEntry {
    let (last, snapshot) = (LogPosition::new(0, 0), Index::ZERO);
    let kind = EventKind::Started { epoch: Epoch(1), last, snapshot, quarantined: false };
    let event = Event { term: Term::ZERO, cause: Cause::Tick, kind };
    JournalEntry { unix_us: 0, at_us: 0, is_last: false, kind: ClusterEventKind::Node { node, event } }
}

/// The console's connection to one node.
struct Link {
    outside: Arc<Mutex<Outside>>,
    member: usize,
    node: Arc<dyn NodeHandle>,
    connection: Mutex<Connection>,
}

#[derive(Default)]
struct Connection {
    last: Option<MemberSnapshot>,
    retry_at: Option<Instant>,
    is_current: bool,
    is_frozen: bool,
    /// When the node was last thawed, by the simulation's clock.
    thawed_at: ClusterTime,
}

impl Link {
    fn started(&self) -> ClusterDuration {
        lock(&self.outside).started.get(&self.member).copied().unwrap_or_default()
    }

    /// Returns what the node reports, without the faults that its owner has injected.
    fn report(&self) -> MemberSnapshot {
        let mut snapshot = self.node.snapshot();
        if let Some(state) = snapshot.state.as_mut().map(Arc::make_mut) {
            let own = |at: ClusterTime| at.saturating_sub(self.started());
            state.faults.clear();
            state.links.clear();

            // A node that knows of a cut expects no probes. A real one expects them whenever it runs.
            let is_frozen = self.has(Kind::Freeze);
            let mut connection = lock(&self.connection);
            if std::mem::replace(&mut connection.is_frozen, is_frozen) {
                connection.thawed_at = state.now;
            }
            state.now = own(state.now);
            for link in &mut state.environment.links {
                link.due_since = own(connection.thawed_at);
                link.last_received = link.last_received.map(own);
            }
        }
        snapshot
    }

    fn has(&self, kind: Kind) -> bool {
        lock(&self.outside).active.iter().any(|it| it.kind == kind && (it.member == self.member || kind == Kind::Blind))
    }

    fn obstacle(&self) -> Option<ConnectFailure> {
        if self.has(Kind::Hide) || self.has(Kind::Blind) {
            Some(ConnectFailure::Timeout)
        } else if self.has(Kind::Kill) {
            Some(ConnectFailure::Refused)
        } else {
            self.has(Kind::Freeze).then_some(ConnectFailure::NoAnswer)
        }
    }
}

impl NodeHandle for Link {
    fn snapshot(&self) -> MemberSnapshot {
        let now = Instant::now();
        let report = self.report();
        let obstacle = self.obstacle();
        let Connection { last, retry_at, is_current, .. } = &mut *lock(&self.connection);
        let last = last.get_or_insert_with(|| report.clone());
        let has_worked = last.connection != ConnectionState::Connecting;

        let is_due = retry_at.is_none_or(|at| now >= at);
        *is_current = obstacle.is_none() && is_due && (report.connection == ConnectionState::Live || !has_worked);
        if *is_current {
            *last = report;
            *retry_at = None;
            return last.clone();
        }

        // A closed port shows at once, and silence only after a timeout.
        let has_timed_out = last.last_seen_at.is_some_and(|at| now - at > SILENCE_TIMEOUT);
        if let Some(failure) = obstacle
            && is_due
            && (failure == ConnectFailure::Refused || has_timed_out)
        {
            let since = if let ConnectionState::Lost { since, .. } = last.connection { since } else { now };
            let message = failure.name().to_owned();
            last.connection =
                ConnectionState::Lost { message: message.into(), failure: Some(failure), since, refused: false };
            *retry_at = Some(now + Duration::from_millis(lock(&self.outside).rng.below(3_000)));
        }
        last.clone()
    }

    fn take_events(&self) -> Vec<NodeEvent> {
        let mut events = self.node.take_events();
        let is_current = lock(&self.connection).is_current;
        events.retain_mut(|event| {
            let NodeEvent::Event(event) = event else { return false };
            event.at = event.at.saturating_sub(self.started());
            is_current && matches!(event.kind, ClusterEventKind::Node { .. })
        });
        events
    }

    fn follow(&self, detail: SubscriptionLevel) {
        self.node.follow(detail);
    }

    fn send(&self, request: ControlRequest, _: Option<Precondition>) -> Box<dyn ReplyFuture> {
        let journal = lock(&self.outside).journals.get(&self.member).cloned();
        let (ControlRequest::Journal, Some(mut entries)) = (request, journal) else {
            return unsupported("this console only watches");
        };
        entries.push(start_entry(NodeId(self.member as u64 + 1)));

        // The entries are a day old, so that only their order says anything.
        let part = JournalPart { now_unix_us: 86_400_000_000, entries, missing: 0 };
        reply_with(std::future::ready(Ok(ControlReply::Journal(Box::new(part)))))
    }
}

struct Remote {
    names: Vec<String>,
    dial: Dial,
    outside: Arc<Mutex<Outside>>,
}

impl Launcher for Remote {
    fn capabilities(&self) -> Capabilities {
        attach::CAPABILITIES
    }

    fn info(&self) -> ClusterInfo {
        let (name, data_dir) = Default::default();
        ClusterInfo { name, hosting: Hosting::Attached, seed: 0, data_dir, pace: Pace::REAL }
    }

    fn clock(&self) -> Arc<dyn SessionClock> {
        Arc::new(ClusterClock::on_tokio_time(1, 1))
    }

    fn dial(&self) -> Dial {
        let (names, dial, outside) = (self.names.clone(), Arc::clone(&self.dial), Arc::clone(&self.outside));
        Arc::new(move |address| {
            let member = names.iter().position(|name| name == address).expect("the address should be a node's");
            Arc::new(Link { outside: Arc::clone(&outside), member, node: dial(address), connection: Mutex::default() })
        })
    }

    fn addresses(&self) -> Vec<String> {
        self.names.clone()
    }

    fn shutdown(&mut self) -> BoxFuture<'_, String> {
        Box::pin(std::future::ready(String::new()))
    }
}

pub(super) async fn run(owner: &Session, line: &str) {
    let operation = grammar::parse(line).expect("the line should be valid");
    let answer = owner.request(operation, None).await.expect("the session should be open");
    assert!(answer.is_ok(), "`{line}` got {answer:?}");
}

/// Attaches a console to the nodes that `dial` reaches under these names.
pub(super) fn attach_console(
    names: &[String],
    dial: Dial,
    rng: Rng,
    view_interval: Duration,
) -> (Session, Arc<Mutex<Outside>>) {
    let (hub, outside) = console_hub(names, dial, rng, view_interval);
    (hub.serve().0, outside)
}

/// Like [`attach_console`], but the session has yet to begin.
pub(super) fn console_hub(
    names: &[String],
    dial: Dial,
    rng: Rng,
    view_interval: Duration,
) -> (Hub, Arc<Mutex<Outside>>) {
    let outside =
        Arc::new(Mutex::new(Outside { rng, active: Vec::new(), started: BTreeMap::new(), journals: BTreeMap::new() }));
    let remote = Remote { names: names.to_vec(), dial, outside: Arc::clone(&outside) };
    let config = AttachSpec { follow_events: true, ..AttachSpec::new(Arc::new(Tcp), Vec::new()) }.dialer_and_config().1;
    (Hub::new(HubConfig { view_interval, ..config }, Box::new(remote)), outside)
}
