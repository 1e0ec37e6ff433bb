//! What an observer of [`Cores`](super::Cores) sees, in the order in which it happens.
//!
//! Kept true: an observer sees the nodes as they are at that moment: a message leaves while what it promises is on disk,
//! not later.
//! Not here: the words of events and messages (their `Display` in `raft/`).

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
    /// Its core reports an event.
    Event(&'a Event),
    /// The core responded to a client request.
    Answer(Ticket, &'a Outcome),
    /// Its core asks for this write.
    Write(&'a Persist),
    /// Its disk has synced this write.
    Synced(&'a Persist),
    /// The node sent this message.
    Sent(&'a Send),
    /// A message from the node was lost.
    Lost(&'a Envelope, LossReason),
}

/// The reason a message was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossReason {
    /// It was dropped by hand.
    Dropped,
    /// Its link is cut.
    Cut,
    /// Its receiver has crashed.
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
