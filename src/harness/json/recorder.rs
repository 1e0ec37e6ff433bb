//! Records the effects of a JSON command, so that its response can list them.
//!
//! Each effect is listed exactly once, in the response to the command that caused it.

use std::collections::{BTreeMap, BTreeSet};

use crate::harness::{Activity, Core, LossReason, Observer};
use crate::raft::{Envelope, Epoch, EventKind, Input, MessageKind, NodeId, Outcome, OutgoingMessage, Ticket};
use crate::safety::trace::{Json, message};

/// A list of messages, each as its kind and its JSON form.
pub(super) type Messages = Vec<(MessageKind, Json)>;

/// Identifies a message by its sender, the sender's epoch (start count) and the message's sequence
/// number.
type MessageId = (NodeId, Epoch, u64);

const fn id(envelope: &Envelope) -> MessageId {
    (envelope.from, envelope.epoch, envelope.number)
}

/// The effects of one command.
#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    /// Messages that were delivered or lost.
    pub(super) moved: Messages,
    /// Messages that were sent and are still in flight.
    pub(super) sent: Messages,
    /// The events that the cores emitted.
    pub(super) events: Vec<Json>,
    /// The answers to client requests.
    pub(super) answers: Vec<Json>,
}

/// An observer that collects all activity since the last response.
#[derive(Clone, Debug, Default)]
pub(super) struct Recorder {
    report: Report,
    sent: BTreeSet<MessageId>,
    /// The cause of each message in flight, such as the message that it replies to.
    causes: BTreeMap<MessageId, String>,
    /// For each node, the highest epoch (start count) that it has seen from each peer.
    epochs: BTreeMap<NodeId, BTreeMap<NodeId, Epoch>>,
}

impl Recorder {
    /// Returns all activity since the last call.
    pub(super) fn take_report(&mut self, wire: &[Envelope]) -> Report {
        let sent = std::mem::take(&mut self.sent);
        let is_new = |envelope: &&Envelope| sent.contains(&id(envelope));
        let sent = wire.iter().filter(is_new).map(|envelope| (envelope.message.kind(), self.json(envelope))).collect();
        // Remove messages from `causes` once they are no longer in flight. This scans every
        // message, so do it only occasionally.
        if self.causes.len() > 2 * wire.len() + 100 {
            let on_wire: BTreeSet<_> = wire.iter().map(id).collect();
            self.causes.retain(|id, _| on_wire.contains(id));
        }
        Report { sent, ..std::mem::take(&mut self.report) }
    }

    /// Converts a message that is in flight, or was just delivered or dropped, to JSON.
    pub(super) fn json(&self, envelope: &Envelope) -> Json {
        message::message(envelope, self.causes.get(&id(envelope)).cloned())
    }

    /// Converts a message that is waiting for its sender's disk sync to JSON.
    pub(super) fn waiting_json(&self, send: &OutgoingMessage) -> Json {
        message::message(&send.envelope, Some(self.cause(send)))
    }

    fn cause(&self, send: &OutgoingMessage) -> String {
        let epochs = self.epochs.get(&send.envelope.from);
        message::cause(&send.cause, |from| epochs?.get(&from).copied())
    }

    fn record_delivery(&mut self, envelope: &Envelope, outcome: &str, reason: Option<String>) {
        let Json::Object(mut fields) = self.json(envelope) else { return };
        fields.push(("fate", outcome.into()));
        fields.extend(reason.map(|reason| ("why", reason.into())));
        self.report.moved.push((envelope.message.kind(), Json::Object(fields)));
    }
}

impl Observer for Recorder {
    fn observe(&mut self, node: NodeId, activity: Activity<'_>, _nodes: &BTreeMap<NodeId, Core>) {
        match activity {
            Activity::Input(Input::Receive(envelope)) => {
                self.record_delivery(envelope, "delivered", None);
                let newest = self.epochs.entry(node).or_default().entry(envelope.from).or_default();
                *newest = envelope.epoch.max(*newest);
            }
            Activity::Lost(envelope, loss) => {
                let detail = match loss {
                    LossReason::Dropped => None,
                    LossReason::Cut => Some("the link is cut".to_owned()),
                    LossReason::ReceiverCrashed => Some(format!("{} has crashed", envelope.to)),
                };
                self.record_delivery(envelope, "dropped", detail);
            }
            Activity::Event(event) => {
                if matches!(event.kind, EventKind::Started { .. }) {
                    self.epochs.remove(&node);
                }
                self.report.events.push(Json::Object(vec![
                    ("node", node.into()),
                    ("term", event.term.into()),
                    ("what", event.kind.to_string().into()),
                ]));
            }
            Activity::Answer(ticket, outcome) => self.report.answers.push(reply_json(node, ticket, outcome)),
            Activity::Sent(send) => {
                let id = id(&send.envelope);
                self.causes.insert(id, self.cause(send));
                self.sent.insert(id);
            }
            Activity::Input(_) | Activity::Settled | Activity::Write(_) | Activity::Synced(_) => {}
        }
    }
}

/// Converts the answer to a client request to JSON.
fn reply_json(id: NodeId, ticket: Ticket, outcome: &Outcome) -> Json {
    let mut fields: Vec<(&'static str, Json)> = vec![("node", id.into()), ("ticket", ticket.0.into())];
    match outcome {
        Outcome::Appended(position) => fields.push(("appended", (*position).into())),
        Outcome::NotLeader { leader } => {
            fields.extend([("refused", "not the leader".into()), ("leader", Json::from(*leader))]);
        }
        Outcome::ChangeRefused(refusal) => fields.push(("refused", refusal.to_string().into())),
        Outcome::TooLong { bytes } => fields.push(("refused", format!("{bytes} bytes are too long").into())),
        Outcome::Busy { uncommitted_bytes } => {
            fields.extend([("refused", "busy".into()), ("uncommitted_bytes", Json::from(*uncommitted_bytes))]);
        }
        Outcome::ReadReady(index) => fields.push(("read_at", (*index).into())),
        Outcome::ReadAborted { leader } => {
            fields.extend([("refused", "read given up".into()), ("leader", Json::from(*leader))]);
        }
        Outcome::Transferred(Ok(leader)) => fields.push(("transferred", (*leader).into())),
        Outcome::Transferred(Err(reason)) => fields.push(("refused", reason.to_string().into())),
    }
    Json::Object(fields)
}
