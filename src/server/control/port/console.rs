//! Serves one console connection, with independent read and write loops.
//!
//! The read loop accepts requests while the outbox has space for replies. The write loop batches
//! messages and sends replies first. A slow console misses events, is sent the number missed, and
//! sees only the newest state. If it reads nothing for [`STALL_TIMEOUT`], it is disconnected, and
//! sooner if others need the memory that its replies take.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::budget::{Budget, Charge};
use super::events::Listener;
use super::handshake::Peer;
use super::inbox::{Inbox, KEPT_BUFFER_BYTES};
use super::outbox::{Outbox, OutboxItem};
use super::reply::Waiter;
use super::routing::Routing;
use super::state::ServerState;
use crate::model::FailureReason;
use crate::model::event::ClusterEvent;
use crate::model::provenance::Provenance;
use crate::node::ClientOutcome;
use crate::server::control::protocol::{ControlReply, FromConsole, FromNode, NodeState, SubscriptionLevel};
use crate::server::control::state_parts::{FACTS_PART, FIRST_EXTENSION_PART, PARTS, changes};
use crate::server::control::traffic::Traffic;
use crate::server::control::{pings, version10};
use crate::transport::frame::{FrameError, FrameReader, FrameWriter};

/// A console that reads nothing for this long is disconnected.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The same while the budget is tight.
const TIGHT_STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The minimum and maximum interval between state updates, in milliseconds of real time.
const STATE_INTERVAL_MS: (u32, u32) = (20, 60_000);

/// The maximum number of events or replies in one write.
const MAX_BATCH: usize = 256;

/// How long events are held back, so that they can be sent together with other events or the next
/// state update. Batching pays off because most of a socket write's cost is fixed overhead.
const EVENT_BATCH_DELAY: Duration = Duration::from_millis(60);

/// After handling requests for this long, the read loop yields to the node and to other consoles.
const YIELD_AFTER: Duration = Duration::from_micros(200);
/// The read loop also yields after reading this many bytes.
const YIELD_AFTER_BYTES: u64 = 256 << 10;

/// Serves a console until it disconnects, violates the protocol, or has its token revoked.
pub(super) async fn serve(
    state: Arc<ServerState>,
    peer: Peer,
    traffic: &Traffic,
    reader: FrameReader,
    writer: FrameWriter,
) {
    let (outbox, outbox_rx) = Outbox::new(state.budget.clone());
    let outbox = Arc::new(outbox);
    tokio::select! {
        () = revoked(&state, &peer) => tracing::info!(who = %peer.name, "disconnected a console whose token was revoked"),
        () = read_loop(&state, &peer, traffic, reader, &outbox) => {}
        result = write_loop(&state, &peer, traffic, writer, outbox_rx, &outbox) => {
            if let Err(error) = result {
                tracing::debug!(from = %peer.address, %error, "cannot write to a console");
            }
        }
    }
}

/// Completes when the token that the console authenticated with is revoked.
async fn revoked(state: &ServerState, peer: &Peer) {
    match (&state.spec.tokens, &peer.holder) {
        (Some(tokens), Some(holder)) => tokens.revoked(holder).await,
        _ => std::future::pending().await,
    }
}

async fn read_loop(
    state: &Arc<ServerState>,
    peer: &Peer,
    traffic: &Traffic,
    reader: FrameReader,
    outbox: &Arc<Outbox>,
) {
    let mut inbox = Inbox::new(state, peer, outbox, traffic, reader);
    let mut busy = Duration::ZERO;
    let mut bytes_at_yield = 0;
    loop {
        if busy >= YIELD_AFTER || inbox.bytes() - bytes_at_yield >= YIELD_AFTER_BYTES {
            busy = Duration::ZERO;
            bytes_at_yield = inbox.bytes();
            // Yield so that the runtime polls sockets and timers. One yield is not enough: a reply
            // that was just queued wakes this task again before that happens.
            tokio::task::yield_now().await;
            tokio::task::yield_now().await;
        }
        let Some(message) = inbox.next().await else { return };
        let began = Instant::now();
        match message {
            FromConsole::Follow(detail) => outbox.follow(detail),
            // The inbox has unwrapped the message, so this one was wrapped twice.
            FromConsole::WithFacts(_) => return,
            FromConsole::Alive { echo } => outbox.send(FromNode::Alive { echo }),
            // Too many requests are in flight, so reject this one without starting it. The
            // reply is not cached, so a retry with the same ID can still run.
            FromConsole::Request { id, .. } if outbox.is_busy() => {
                let reply = ControlReply::Client(ClientOutcome::Busy { uncommitted_bytes: 0 });
                outbox.send(FromNode::Reply { id, reply });
            }
            FromConsole::Request { id, if_unchanged, request } => {
                state.handle_request(peer, id, if_unchanged, request, Waiter::console(outbox, id));
            }
        }
        busy += began.elapsed();
    }
}

/// A console's subscription to the node's state and events, and the last state sent to it.
struct Subscription {
    /// The time between two states, or `None` if only `routing` triggers them.
    interval: Option<Duration>,
    next: Option<Instant>,
    routing: Option<watch::Receiver<Option<Routing>>>,
    listener: Option<Listener>,
    /// The earliest time at which the next events may be sent.
    next_events_at: Instant,
    number: u64,
    last: Option<Arc<NodeState>>,
    /// The last one that was sent.
    provenance: Provenance,
    version: u16,
}

/// The next thing to write to the console.
enum Next {
    Outbox(usize),
    NodeState,
    Event(ReceivedEvent),
}

type ReceivedEvent = Result<Arc<ClusterEvent>, RecvError>;

async fn write_loop(
    state: &Arc<ServerState>,
    peer: &Peer,
    traffic: &Traffic,
    mut writer: FrameWriter,
    mut outbox_rx: mpsc::UnboundedReceiver<OutboxItem>,
    outbox: &Outbox,
) -> Result<(), FrameError> {
    let mut subscription = Subscription {
        interval: None,
        routing: None,
        next: None,
        listener: None,
        next_events_at: Instant::now(),
        number: 0,
        last: None,
        provenance: peer.provenance.clone(),
        version: peer.version,
    };
    let mut items = Vec::new();
    let mut unwritten = Vec::new();
    let mut counted = 0;
    // Most iterations only write replies and leave these futures pending. Create them outside the
    // loop, so that they are not rebuilt each time.
    let mut state_due = pin!(sleep_until(Instant::now()));
    let mut leadership = pin!(state.spec.events.next_leadership());
    loop {
        if let Some(at) = subscription.next.filter(|at| *at != state_due.deadline()) {
            state_due.as_mut().reset(at);
        }
        let next = tokio::select! {
            biased;
            count = outbox_rx.recv_many(&mut items, MAX_BATCH) => Next::Outbox(count),
            () = &mut state_due, if subscription.next.is_some() => Next::NodeState,
            // Send leadership changes immediately, since clients rely on them to find the leader.
            () = &mut leadership, if subscription.interval.is_some() => {
                leadership.set(state.spec.events.next_leadership());
                Next::NodeState
            }
            () = routing_changed(subscription.routing.as_mut()) => Next::NodeState,
            event = next_event(subscription.listener.as_mut(), subscription.next_events_at) => Next::Event(event),
        };
        let written = async {
            match next {
                Next::Outbox(0) => return Ok::<_, FrameError>(false),
                Next::Outbox(_) => {
                    for item in items.drain(..) {
                        match item {
                            OutboxItem::Send(message, charge) => {
                                outbox.release(&charge);
                                unwritten.push(charge);
                                if matches!(message, FromNode::Reply { reply: ControlReply::Reported, .. }) {
                                    subscription.send_state(state, &mut writer).await?;
                                    subscription.send_events(None, &mut writer).await?;
                                }
                                write_message(&mut writer, message, peer.version).await?;
                                if writer.is_full() {
                                    flush(&mut writer, &mut unwritten).await?;
                                }
                            }
                            OutboxItem::Follow(detail) => subscription.follow(state, detail),
                        }
                    }
                }
                Next::NodeState => {
                    subscription.send_state(state, &mut writer).await?;
                    subscription.send_events(None, &mut writer).await?;
                }
                Next::Event(first) => subscription.send_events(Some(first), &mut writer).await?,
            }
            flush(&mut writer, &mut unwritten).await?;
            Ok(true)
        };
        if !unless_stalled(written, traffic, outbox, &state.budget).await? {
            return Ok(());
        }
        if writer.bytes() - counted > KEPT_BUFFER_BYTES {
            writer.shrink();
        }
        state.add_bytes(writer.bytes() - counted);
        counted = writer.bytes();
    }
}

/// Writes the buffered messages, and then drops their charges.
async fn flush(writer: &mut FrameWriter, charges: &mut Vec<Charge>) -> Result<(), FrameError> {
    writer.flush().await?;
    charges.clear();
    Ok(())
}

/// Waits for a write however long it takes, and fails if the console stops reading.
///
/// Accepted bytes show that it reads. On a slow link they are not enough: the operating system accepts
/// more only after a large part of its buffer has been sent. So the console's own word counts too.
async fn unless_stalled<T>(
    write: impl Future<Output = Result<T, FrameError>>,
    traffic: &Traffic,
    outbox: &Outbox,
    budget: &Budget,
) -> Result<T, FrameError> {
    let stalled = async {
        let began = Instant::now();
        // The console gives its word with its next ping.
        sleep(pings::INTERVAL).await;
        loop {
            sleep(TIGHT_STALL_TIMEOUT).await;
            let read_at = began.max(traffic.written_at()).max(outbox.reads_until());
            let limit = if budget.is_tight() { TIGHT_STALL_TIMEOUT } else { STALL_TIMEOUT };
            if read_at.elapsed() >= limit {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        written = write => written,
        () = stalled => Err(FrameError::Wire(std::io::ErrorKind::TimedOut.into())),
    }
}

async fn routing_changed(routing: Option<&mut watch::Receiver<Option<Routing>>>) {
    match routing {
        // This cannot fail, because the server's state owns the sender.
        Some(routing) => drop(routing.changed().await),
        None => std::future::pending().await,
    }
}

/// Waits until `at`, then receives the next event. Events that arrive before `at` do not wake the
/// task.
async fn next_event(listener: Option<&mut Listener>, at: Instant) -> ReceivedEvent {
    match listener {
        Some(listener) => {
            sleep_until(at).await;
            listener.receiver.recv().await
        }
        None => std::future::pending().await,
    }
}

/// Buffers a message for writing. A reply that does not fit in a frame is replaced by an error.
async fn write_message(writer: &mut FrameWriter, message: FromNode, version: u16) -> Result<(), FrameError> {
    if matches!(message, FromNode::Alive { .. }) {
        writer.shrink();
    }
    let FromNode::Reply { id, reply } = &message else { return writer.feed(&message.for_wire(version)).await };

    let id = *id;
    let is_read = matches!(reply, ControlReply::Client(ClientOutcome::Value { .. }));
    let written = writer.feed(&message.for_wire(version)).await;
    if !matches!(written, Err(FrameError::TooLong { .. })) {
        return written;
    }

    let outcome = if is_read {
        ClientOutcome::ReadFailed { reason: FailureReason::ValueTooLarge }
    } else {
        ClientOutcome::Unknown { reason: FailureReason::ReplyTooLarge }
    };
    writer.feed(&FromNode::Reply { id, reply: outcome.into() }.for_wire(version)).await
}

impl Subscription {
    fn follow(&mut self, state: &ServerState, detail: SubscriptionLevel) {
        match detail {
            SubscriptionLevel::States { interval_ms }
            | SubscriptionLevel::Events { interval_ms }
            | SubscriptionLevel::Everything { interval_ms } => {
                let interval_ms = interval_ms.clamp(STATE_INTERVAL_MS.0, STATE_INTERVAL_MS.1);
                self.interval = Some(Duration::from_millis(interval_ms.into()));
                self.routing = None;
            }
            SubscriptionLevel::Leadership => {
                self.interval = None;
                self.routing = Some(state.routing.subscribe());
                state.client_subscribed.notify_one();
            }
        }
        self.next = Some(Instant::now());
        self.last = None;
        self.listener = state.spec.events.subscribe(detail, self.listener.take());
    }

    /// Sends the newest state: in full the first time, and as a delta afterwards.
    async fn send_state(&mut self, server: &ServerState, writer: &mut FrameWriter) -> Result<(), FrameError> {
        let is_version_10 = self.version == version10::VERSION;
        let mut state = server.node_state();
        if is_version_10 {
            state = Arc::new(version10::write_state(&state));
        }

        if self.routing.is_some() {
            // This state may be newer than the one that was watched. If the node then changed back,
            // the client would never learn of it.
            server.update_routing(&state);
        }
        let provenance = server.spec.node.provenance();
        if self.provenance != provenance {
            writer.feed(&FromNode::provenance(self.version, provenance.clone())).await?;
            self.provenance = provenance;
        }
        let mut parts = changes(self.last.as_deref(), &state)?;
        let is_whole = parts.len() == usize::from(PARTS);
        if is_version_10 {
            parts.retain(|(part, _)| *part != FACTS_PART);
        }

        // Schedule from now, so that a slow console gets one update instead of a backlog.
        self.next = self.interval.map(|interval| Instant::now() + interval);
        if parts.is_empty() {
            return Ok(());
        }
        self.number += 1;
        let number = self.number;
        let message = if is_whole {
            parts.retain(|(part, _)| *part >= FIRST_EXTENSION_PART);
            FromNode::State { number, state: Box::new((*state).clone()), parts }
        } else {
            FromNode::Change { number, parts }
        };
        self.last = Some(state);
        writer.feed(&message).await
    }

    /// Sends one batch of events, starting with `first` if given.
    async fn send_events(&mut self, first: Option<ReceivedEvent>, writer: &mut FrameWriter) -> Result<(), FrameError> {
        let mut first = first;
        for _ in 0..MAX_BATCH {
            let Some(received) = first.take().or_else(|| self.try_next_event()) else {
                self.next_events_at = Instant::now() + EVENT_BATCH_DELAY;
                return Ok(());
            };
            match received {
                Ok(event) if self.listener.as_ref().is_some_and(|listener| !listener.wants(&event)) => {}
                Ok(event) => writer.feed(&FromNode::Event((*event).clone()).for_wire(self.version)).await?,
                Err(RecvError::Lagged(count)) => writer.feed(&FromNode::Missed { count }).await?,
                Err(RecvError::Closed) => self.listener = None,
            }
        }
        // The batch was full, so more events may be waiting.
        self.next_events_at = Instant::now();
        Ok(())
    }

    fn try_next_event(&mut self) -> Option<ReceivedEvent> {
        match self.listener.as_mut()?.receiver.try_recv() {
            Ok(event) => Some(Ok(event)),
            Err(TryRecvError::Lagged(count)) => Some(Err(RecvError::Lagged(count))),
            Err(TryRecvError::Empty | TryRecvError::Closed) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::super::budget::BYTES_MAX;
    use super::*;
    use crate::transport::frame::frames;

    #[tokio::test(start_paused = true)]
    async fn slow_reader_is_not_disconnected_while_the_budget_is_tight() {
        let (near, mut far) = tokio::io::duplex(1_000);
        let traffic = Traffic::new();
        let (_reader, mut writer) = frames(traffic.record(Box::new(near)), 1 << 20);
        writer.feed(&vec![7_u8; 10_000]).await.unwrap();
        tokio::spawn(async move {
            while far.read_exact(&mut [0; 1_000]).await.is_ok() {
                sleep(TIGHT_STALL_TIMEOUT / 3).await;
            }
        });
        let budget = Budget::default();
        let _others = budget.charge(BYTES_MAX);
        let (outbox, _queue) = Outbox::new(budget.clone());
        let began = Instant::now();
        unless_stalled(writer.flush(), &traffic, &outbox, &budget).await.unwrap();
        assert!(began.elapsed() > 2 * TIGHT_STALL_TIMEOUT);
    }
}
