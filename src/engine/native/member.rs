//! Implements [`NodeHandle`] for native nodes, over a control connection or by direct calls.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use tokio::time::Instant;

use crate::model::exchange::{ConnectionState, NodeEvent, Precondition, SubscriptionLevel};
use crate::model::{Alarm, AlarmKind, ConnectFailure, NodeReport, RunState};
use crate::raft::{Role, Term};
use crate::server::control::client::{Connection, ConnectionSpec, NodeClient, NodeSnapshot, PendingReply};
use crate::server::control::port::LocalConsole;
use crate::server::control::protocol::{ControlReply, ControlRequest, NodeState, Welcome};
use crate::server::control::validate;
use crate::session::member::{
    Dial, MemberCapabilities, MemberIdentity, MemberSnapshot, MemberState, NodeHandle, ReplyFuture, ReplyResult,
};
use crate::transport::cluster_id;
use crate::transport::net::BoxFuture;
use crate::util::sync::lock;
use crate::util::time::{ClusterTime, whole_micros};

/// The maximum number of events that are read from a connection at a time.
const EVENT_BATCH_SIZE: usize = 1_024;

/// The interval at which the table of signals gets the values of a node.
const READING_INTERVAL_US: u64 = 200_000;

impl ReplyFuture for PendingReply {
    fn give_up(&mut self) -> Option<ReplyResult> {
        Some(Self::give_up(self))
    }

    fn is_unsent(&self) -> bool {
        Self::is_unsent(self)
    }

    fn progress_at(&self) -> Option<Instant> {
        Self::progress_at(self)
    }
}

/// A transport for the control protocol to one node.
pub(crate) trait ControlPort: Send + Sync + 'static {
    fn snapshot(&self) -> NodeSnapshot;

    /// Returns the node's term if it is reachable and claims to be the leader.
    fn leads(&self) -> Option<Term>;

    /// Sends a request once. The node refuses it if the precondition `if_unchanged` no longer
    /// holds.
    fn send(&self, request: ControlRequest, if_unchanged: Option<Precondition>) -> Box<dyn ReplyFuture>;

    /// Returns the node's events since the previous call.
    fn take_events(&self) -> Vec<NodeEvent>;

    fn follow(&self, detail: SubscriptionLevel);

    fn changed(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }

    fn refresh(&self) {}

    fn check_alive(&self) {}
}

/// Caches the input and output of the last conversion, because a node's state is read far more
/// often than it changes.
type Converted<From, To> = Mutex<Option<(Arc<From>, Arc<To>)>>;

fn convert<From, To>(last: &Converted<From, To>, value: Arc<From>, conversion: fn(&From) -> To) -> Arc<To> {
    let mut last = lock(last);
    match &*last {
        Some((from, to)) if Arc::ptr_eq(from, &value) => Arc::clone(to),
        Some(_) | None => {
            let to = Arc::new(conversion(&value));
            Arc::clone(&last.insert((value, to)).1)
        }
    }
}

struct Native {
    port: Box<dyn ControlPort>,
    identity: Converted<Welcome, MemberIdentity>,
    state: Converted<NodeState, MemberState>,
    /// The node's uptime in the last state from which readings were taken.
    read_up_us: Mutex<Option<u64>>,
}

/// Wraps a control port in a node handle.
pub(crate) fn handle(port: impl ControlPort) -> Arc<dyn NodeHandle> {
    Arc::new(Native {
        port: Box::new(port),
        identity: Mutex::default(),
        state: Mutex::default(),
        read_up_us: Mutex::default(),
    })
}

fn identity(welcome: &Welcome) -> MemberIdentity {
    MemberIdentity {
        node: welcome.node,
        cluster: Some((welcome.cluster, welcome.name.clone())),
        epoch: welcome.epoch,
        version: welcome.program.clone(),
        machine: Some(welcome.machine.clone()),
        access: welcome.access,
        chaos: welcome.chaos,
        chaos_allowed: cluster_id::allows_faults(welcome.cluster),
        members: welcome.members.clone(),
        provenance: welcome.provenance.clone(),
    }
}

fn member_state(state: &NodeState) -> MemberState {
    let alarms = state.alarms.iter().enumerate().map(|(index, alarm)| {
        let (mut kind, about) = state.alarm_kind(index);
        // Only a console raises these, so their texts are not checked here.
        if kind.is_about_relative() {
            kind = AlarmKind::Other;
        }
        if let AlarmKind::Halted { reason: text, .. }
        | AlarmKind::Violation { evidence: text }
        | AlarmKind::Superseded { address: text } = &mut kind
        {
            validate::sanitize_message(text);
        }
        Alarm { about, ..Alarm::of_kind(alarm.node, kind, alarm.text.clone()) }
    });
    MemberState {
        polled: None,
        revisions: Vec::new(),
        id: state.id,
        run_state: state.run_state.clone(),
        report: state.own.as_ref().map(NodeReport::from).map(|mut report| {
            report.vitals.database = state.data_bytes.map(|bytes| crate::model::DatabaseSize {
                bytes,
                in_use_bytes: None,
                quota_bytes: None,
                growth: None,
            });
            report
        }),
        native: state.own.clone(),
        now: ClusterTime::from_micros(state.now_us),
        faults: state.faults.clone(),
        links: state.links.clone(),
        alarms: alarms.collect(),
        members: state.members.clone(),
        labels: Vec::new(),
        dropped_details: state.dropped_details,
        environment: state.environment.clone(),
        sent: state.sent.clone(),
        tail: Arc::clone(&state.tail),
        data: state.data.clone(),
    }
}

impl NodeHandle for Native {
    fn snapshot(&self) -> MemberSnapshot {
        let snapshot = self.port.snapshot();
        MemberSnapshot {
            connection: snapshot.connection,
            identity: snapshot.welcome.map(|welcome| convert(&self.identity, welcome, identity)),
            state: snapshot.node_state.map(|state| convert(&self.state, state, member_state)),
            last_seen_at: snapshot.last_seen_at,
            current_at: snapshot.current_at,
            is_remote: snapshot.is_remote,
            round_trip: snapshot.round_trip.map(whole_micros),
            bytes: snapshot.bytes_in.saturating_add(snapshot.bytes_out),
        }
    }

    fn leads(&self) -> Option<Term> {
        self.port.leads()
    }

    fn take_events(&self) -> Vec<NodeEvent> {
        let mut events = self.port.take_events();
        let NodeSnapshot { node_state, is_remote, .. } = self.port.snapshot();
        let mut read_up_us = lock(&self.read_up_us);
        if let Some(state) = node_state.filter(|state| is_remote && state.own.is_some())
            && read_up_us.is_none_or(|us| us.abs_diff(state.up_us) >= READING_INTERVAL_US)
        {
            *read_up_us = Some(state.up_us);
            events.push(NodeEvent::Readings(super::signals::readings(&state)));
        }
        events
    }

    fn follow(&self, detail: SubscriptionLevel) {
        self.port.follow(detail);
    }

    fn changed(&self) -> Option<BoxFuture<'static, ()>> {
        self.port.changed()
    }

    fn refresh(&self) {
        self.port.refresh();
    }

    fn check_alive(&self) {
        self.port.check_alive();
    }

    fn capabilities(&self) -> MemberCapabilities {
        MemberCapabilities::ALL
    }

    fn send(&self, request: ControlRequest, if_unchanged: Option<Precondition>) -> Box<dyn ReplyFuture> {
        self.port.send(request, if_unchanged)
    }
}

/// A control connection to a node in another process.
struct RemotePort {
    client: NodeClient,
    connection: Mutex<Connection>,
}

/// Returns a function that connects to the control port at a given address. All settings except the
/// address come from `spec`.
pub(crate) fn dialer(spec: ConnectionSpec) -> Dial {
    Arc::new(move |address| {
        let connection = Connection::open(ConnectionSpec { address: address.to_owned(), ..spec.clone() });
        handle(RemotePort { client: connection.client(), connection: Mutex::new(connection) })
    })
}

impl ControlPort for RemotePort {
    fn snapshot(&self) -> NodeSnapshot {
        self.client.snapshot().borrow().clone()
    }

    fn leads(&self) -> Option<Term> {
        let snapshot = self.client.snapshot().borrow();
        let status = snapshot.node_state.as_ref()?.status()?;
        let leads = snapshot.connection == ConnectionState::Live && status.role == Role::Leader;
        leads.then_some(status.hard_state.current_term)
    }

    fn send(&self, request: ControlRequest, if_unchanged: Option<Precondition>) -> Box<dyn ReplyFuture> {
        Box::new(self.client.send(request, if_unchanged))
    }

    fn take_events(&self) -> Vec<NodeEvent> {
        let mut connection = lock(&self.connection);
        let next = || connection.events().try_recv().ok();
        std::iter::from_fn(next).take(EVENT_BATCH_SIZE).collect()
    }

    fn follow(&self, detail: SubscriptionLevel) {
        lock(&self.connection).follow(detail);
    }

    fn changed(&self) -> Option<BoxFuture<'static, ()>> {
        Some(Box::pin(lock(&self.connection).changed()))
    }

    fn refresh(&self) {
        lock(&self.connection).refresh();
    }

    fn check_alive(&self) {
        lock(&self.connection).check_alive();
    }
}

/// A direct connection to a node in this process.
pub(crate) struct Direct {
    console: LocalConsole,
    /// The cached handshake message of the node's current incarnation.
    welcome: Mutex<Option<Arc<Welcome>>>,
    opened: Instant,
}

impl Direct {
    pub(crate) fn new(console: LocalConsole) -> Self {
        Self { console, welcome: Mutex::default(), opened: Instant::now() }
    }

    fn welcome(&self) -> Option<Arc<Welcome>> {
        let now = self.console.welcome()?;
        let mut known = lock(&self.welcome);
        match &*known {
            Some(known) if **known == now => Some(Arc::clone(known)),
            Some(_) | None => Some(Arc::clone(known.insert(Arc::new(now)))),
        }
    }
}

/// The reply of a node in this process.
struct DirectReply<F>(F);

impl<F: Future<Output = ControlReply> + Unpin> Future for DirectReply<F> {
    type Output = ReplyResult;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<ReplyResult> {
        Pin::new(&mut self.0).poll(context).map(Ok)
    }
}

impl<F: Future<Output = ControlReply> + Send + Unpin> ReplyFuture for DirectReply<F> {
    fn give_up(&mut self) -> Option<ReplyResult> {
        None
    }
}

impl ControlPort for Direct {
    fn snapshot(&self) -> NodeSnapshot {
        // Read `current_at` before `node_state`, so that the state never appears fresher than it
        // is.
        let current_at = self.console.current_at();
        let node_state = self.console.node_state();
        let welcome = self.welcome();
        let connection = match (&node_state.run_state, &welcome) {
            (RunState::Running, Some(_)) => ConnectionState::Live,
            (RunState::Running | RunState::Starting, _) => ConnectionState::Connecting,
            _ => ConnectionState::Lost {
                message: "it is not running".into(),
                failure: Some(ConnectFailure::Other),
                since: self.opened,
                refused: false,
            },
        };
        let now = Some(Instant::now());
        NodeSnapshot {
            connection,
            welcome,
            current_at,
            node_state: Some(node_state),
            last_seen_at: now,
            is_remote: false,
            round_trip: None,
            bytes_in: 0,
            bytes_out: 0,
        }
    }

    fn leads(&self) -> Option<Term> {
        self.console.leader_term()
    }

    fn send(&self, request: ControlRequest, if_unchanged: Option<Precondition>) -> Box<dyn ReplyFuture> {
        Box::new(DirectReply(self.console.request(request, if_unchanged)))
    }

    fn take_events(&self) -> Vec<NodeEvent> {
        self.console.take_events()
    }

    fn follow(&self, detail: SubscriptionLevel) {
        self.console.follow(detail);
    }
}
