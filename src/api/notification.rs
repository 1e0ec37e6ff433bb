//! Cluster event notifications.
//!
//! A slow subscriber misses the oldest notifications, and never blocks the cluster.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use tokio::sync::broadcast;

use crate::model::{ClusterEvent, ClusterEventKind, RunState, narrate};
use crate::raft::EventKind;
use crate::util::sync::lock;

/// An event in a [`Cluster`](crate::Cluster) or a [`Server`](crate::Server). [`Display`](fmt::Display) formats it as a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    /// The time of the event, relative to the start of the cluster or server.
    pub at: Duration,
    /// The kind of event and its details.
    pub kind: NotificationKind,
    text: String,
}

/// The kind of a [`Notification`]. More variants may be added in the future.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NotificationKind {
    /// A node was elected leader.
    Elected {
        /// The ID of the new leader.
        node: u64,
        /// The term in which the node was elected.
        term: u64,
    },
    /// A command was applied. Every node applies it, but in a `Cluster` only one of them sends this notification.
    Applied {
        /// The index of the command's log entry.
        index: u64,
    },
    /// A node crashed or halted.
    Stopped {
        /// The ID of the node.
        node: u64,
    },
    /// Any other event. To get a description, format the notification with `Display`.
    Other,
}

impl Notification {
    /// Converts a cluster event to a notification. Returns `None` for events that are never shown
    /// to users.
    pub(super) fn from_event(event: &ClusterEvent) -> Option<Self> {
        let kind = match &event.kind {
            ClusterEventKind::Node { node, event } if event.kind == EventKind::BecameLeader => {
                NotificationKind::Elected { node: node.0, term: event.term.0 }
            }
            ClusterEventKind::Applied { index, .. } => NotificationKind::Applied { index: index.0 },
            ClusterEventKind::RunState { node, run_state: RunState::Crashed { .. } | RunState::Halted { .. } } => {
                NotificationKind::Stopped { node: node.0 }
            }
            _ => NotificationKind::Other,
        };
        let text = narrate::describe_event(event)?;
        Some(Self { at: Duration::from_micros(event.at.as_micros()), kind, text })
    }
}

impl fmt::Display for Notification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A subscription to cluster events, created by [`Cluster::events`](crate::Cluster::events) or
/// [`ServerHandle::events`](crate::ServerHandle::events).
///
/// It implements the `Stream` trait of the `futures` crates.
pub struct Notifications {
    /// The mutex only makes this type `Sync`.
    stream: Mutex<BoxStream<'static, Notification>>,
    _listening: Arc<()>,
}

/// Streams a channel's values, and skips those that a slow receiver has missed.
fn received<T: Clone + Send>(receiver: broadcast::Receiver<T>) -> impl Stream<Item = T> {
    stream::unfold(receiver, |mut receiver| async move {
        loop {
            match receiver.recv().await {
                Ok(value) => return Some((value, receiver)),
                Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return None,
            }
        }
    })
}

impl Notifications {
    pub(super) fn new(receiver: broadcast::Receiver<Notification>, listening: Arc<()>) -> Self {
        Self { stream: Mutex::new(received(receiver).fuse().boxed()), _listening: listening }
    }

    /// Streams the events of one node. Without a subscription, the node has stopped.
    pub(super) fn of_server(subscription: Option<(broadcast::Receiver<Arc<ClusterEvent>>, Arc<()>)>) -> Self {
        let (receiver, listening) = subscription.unzip();
        let mut last_term = None;
        let stream = stream::iter(receiver).flat_map(received).filter_map(move |cluster_event| {
            let mut notification = Notification::from_event(&cluster_event);
            // A node hears of another's election when it first follows that leader.
            if let (Some(notification), ClusterEventKind::Node { event, .. }) = (&mut notification, &cluster_event.kind)
                && let EventKind::BecameFollower { leader: Some(leader) } = event.kind
                && last_term.replace(event.term) != Some(event.term)
            {
                notification.kind = NotificationKind::Elected { node: leader.0, term: event.term.0 };
            }
            std::future::ready(notification)
        });
        Self { stream: Mutex::new(stream.fuse().boxed()), _listening: listening.unwrap_or_default() }
    }

    /// Waits for the next notification. Returns `None` once the cluster or server has shut down.
    ///
    /// A subscriber that falls thousands of notifications behind misses the oldest ones.
    pub async fn next(&mut self) -> Option<Notification> {
        StreamExt::next(self).await
    }
}

impl Stream for Notifications {
    type Item = Notification;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Notification>> {
        lock(&self.stream).poll_next_unpin(context)
    }
}

impl fmt::Debug for Notifications {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Notifications").finish_non_exhaustive()
    }
}
