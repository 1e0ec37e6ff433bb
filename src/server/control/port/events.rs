//! Delivers a node's events to subscribed consoles and to the journal.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::futures::Notified;
use tokio::sync::{Notify, broadcast, oneshot};
use tokio::time::Instant;

use super::EVENT_BUFFER_CAPACITY;
use crate::model::event::{ClusterEvent, ClusterEventKind};
use crate::model::journal::{self, JournalPart};
use crate::raft::NodeId;
use crate::server::control::journal::Journal;
use crate::server::control::protocol::{Rejection, SubscriptionLevel};
use crate::util::sync::lock;
use crate::util::time::ClusterTime;

/// How long the alarm about a refused client lasts. The Prometheus rule for alarms needs a minute.
const CLIENT_ALARM: Duration = Duration::from_mins(2);

/// Broadcasts a node's events to subscribers, and writes the important ones to the on-disk journal.
#[derive(Clone, Debug)]
pub struct EventBus(Arc<Subscribers>);

#[derive(Debug)]
struct Subscribers {
    sender: broadcast::Sender<Arc<ClusterEvent>>,
    number: AtomicU64,
    /// Each subscriber to command events holds a clone of this `Arc`, so the reference count shows
    /// whether any such subscriber exists.
    commands: Arc<()>,
    /// The on-disk journal of important events, if the node has a data directory.
    journal: Mutex<Option<Journal>>,
    /// Notified when the node gains or loses leadership, or follows a different leader.
    leadership: Notify,
    /// When and why a client was last refused for lack of room.
    refused_client: Mutex<Option<(Instant, Rejection)>>,
}

impl Default for EventBus {
    fn default() -> Self {
        let sender = broadcast::channel(EVENT_BUFFER_CAPACITY).0;
        Self(Arc::new(Subscribers {
            sender,
            number: AtomicU64::new(0),
            commands: Arc::default(),
            journal: Mutex::default(),
            leadership: Notify::new(),
            refused_client: Mutex::default(),
        }))
    }
}

impl EventBus {
    pub(super) fn record_refused_client(&self, rejection: Rejection) {
        let is_new = self.client_alarm().is_none();
        *lock(&self.0.refused_client) = Some((Instant::now(), rejection));
        if is_new && let Some(text) = self.client_alarm() {
            tracing::warn!("{text}");
        }
    }

    /// Returns the text of an alarm if a client was refused recently.
    pub(crate) fn client_alarm(&self) -> Option<String> {
        let (at, rejection) = (*lock(&self.0.refused_client))?;
        (at.elapsed() < CLIENT_ALARM).then(|| format!("this node has refused a client: {rejection}"))
    }

    /// Broadcasts an event to all subscribers without blocking.
    pub(crate) fn emit(&self, at: ClusterTime, kind: ClusterEventKind) {
        if journal::is_milestone(&kind) {
            self.write_journal(at, kind.clone(), false);
        }
        let number = self.0.number.fetch_add(1, Ordering::Relaxed) + 1;
        // Sending fails if there are no subscribers, which is fine.
        let _ = self.0.sender.send(Arc::new(ClusterEvent { number, at, kind }));
    }

    /// Sends the node's state to consoles immediately. Call this after the node has published a
    /// report with a new role or leader.
    pub(crate) fn notify_leadership_change(&self) {
        self.0.leadership.notify_waiters();
    }

    /// Returns a future that completes the next time
    /// [`notify_leadership_change`](Self::notify_leadership_change) is called.
    pub(super) fn next_leadership(&self) -> Notified<'_> {
        self.0.leadership.notified()
    }

    /// Opens or creates the journal in the node's data directory, unless it is already open.
    pub(crate) fn open_journal(&self, node: NodeId, dir: &Path) {
        let mut journal = lock(&self.0.journal);
        if journal.is_none() {
            match Journal::open(node, dir) {
                Ok(opened) => *journal = Some(opened),
                Err(error) => tracing::warn!(%node, %error, "the milestone journal is disabled"),
            }
        }
    }

    /// Writes an event to the journal, if there is one, without broadcasting it. Set `last` if this
    /// is the final event before the node stops.
    pub(crate) fn write_journal(&self, at: ClusterTime, what: ClusterEventKind, last: bool) {
        if let Some(journal) = &*lock(&self.0.journal) {
            journal.record(at, what, last);
        }
    }

    /// Waits until all queued journal entries are written, and closes the journal.
    pub(crate) fn close_journal(&self) {
        let journal = lock(&self.0.journal).take();
        if let Some(journal) = journal {
            journal.close();
        }
    }

    /// Returns an alarm message if the journal currently cannot be written.
    pub(crate) fn journal_alarm(&self) -> Option<String> {
        lock(&self.0.journal).as_ref()?.alarm()
    }

    /// Requests the newest journal entries. Returns `None` if there is no journal.
    pub(crate) fn journal(&self) -> Option<oneshot::Receiver<JournalPart>> {
        lock(&self.0.journal).as_ref().map(Journal::read)
    }

    pub(crate) fn has_subscribers(&self) -> bool {
        self.0.sender.receiver_count() > 0
    }

    /// Returns whether any subscriber wants an event for each applied command.
    pub(crate) fn wants_commands(&self) -> bool {
        Arc::strong_count(&self.0.commands) > 1
    }

    /// Returns a closure that calls [`wants_commands`](Self::wants_commands).
    pub(crate) fn commands_wanted(&self) -> Box<dyn Fn() -> bool + Send> {
        let bus = self.clone();
        Box::new(move || bus.wants_commands())
    }

    /// Subscribes to every event. Commands are included while the second value exists.
    pub(crate) fn subscribe_to_all(&self) -> (broadcast::Receiver<Arc<ClusterEvent>>, Arc<()>) {
        (self.0.sender.subscribe(), Arc::clone(&self.0.commands))
    }

    /// Subscribes at the given level of detail, or returns `None` if that level includes no events.
    /// Any events queued for the `previous` subscription are kept.
    pub(super) fn subscribe(&self, detail: SubscriptionLevel, previous: Option<Listener>) -> Option<Listener> {
        let commands = match detail {
            SubscriptionLevel::States { .. } | SubscriptionLevel::Leadership => return None,
            SubscriptionLevel::Events { .. } => None,
            SubscriptionLevel::Everything { .. } => Some(Arc::clone(&self.0.commands)),
        };
        let receiver = previous.map_or_else(|| self.0.sender.subscribe(), |listener| listener.receiver);
        Some(Listener { receiver, commands })
    }
}

/// A subscription to an [`EventBus`].
pub(super) struct Listener {
    pub(super) receiver: broadcast::Receiver<Arc<ClusterEvent>>,
    /// Set if the subscriber wants an event for each applied command.
    commands: Option<Arc<()>>,
}

impl Listener {
    pub(super) const fn wants(&self, event: &ClusterEvent) -> bool {
        self.commands.is_some() || !matches!(event.kind, ClusterEventKind::Applied { .. })
    }
}
