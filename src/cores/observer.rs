//! Lets an observer follow all activity in [`Cores`](super::Cores), in the order in which it
//! occurs.
//!
//! The observer sees each node's state at the time of the activity. For example, when a message is
//! sent, the observer can check that the write it depends on is already on disk.

use std::collections::BTreeMap;

use super::Core;
use crate::raft::{Envelope, Event, Input, NodeId, Outcome, Persist, Send, Ticket};

/// An activity on one node, reported to an [`Observer`].
#[derive(Clone, Copy, Debug)]
pub enum Activity<'a> {
    /// The core is about to process this input, which may be an incoming message.
    Input(&'a Input),
    /// All effects of an input have been performed.
    Settled,
    /// The core emitted an event.
    Event(&'a Event),
    /// The core responded to a client request.
    Answer(Ticket, &'a Outcome),
    /// The core requested this write.
    Write(&'a Persist),
    /// The node's disk has synced this write.
    Synced(&'a Persist),
    /// The node sent this message.
    Sent(&'a Send),
    /// A message from the node was lost.
    Lost(&'a Envelope, LossReason),
}

/// The reason a message was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossReason {
    /// The message was explicitly dropped.
    Dropped,
    /// The link to the receiver is cut.
    Cut,
    /// The receiver has crashed.
    ReceiverCrashed,
}

/// Receives all activity in a cluster. The implementation for `()` ignores it.
pub trait Observer {
    /// Reports `activity` on `node`. `nodes` holds the current state of every node.
    fn observe(&mut self, node: NodeId, activity: Activity<'_>, nodes: &BTreeMap<NodeId, Core>);
}

impl Observer for () {
    fn observe(&mut self, _node: NodeId, _activity: Activity<'_>, _nodes: &BTreeMap<NodeId, Core>) {}
}
