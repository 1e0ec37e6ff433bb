//! Puts the messages that nodes in other processes have sent on the console's clock.
//!
//! Each node counts time from its own start. A message is therefore dated by its age in the report
//! that first mentions it. Reports are late by varying amounts, so the date is then kept: with a
//! later one, the diagram would take the message for a new one and draw it twice.

use std::collections::BTreeMap;

use crate::model::{NodeView, SentMessage};
use crate::raft::NodeId;
use crate::util::time::ClusterTime;

/// A message as its sender reported it, and as the console shows it.
#[derive(Clone, Copy, Debug)]
struct Dated {
    reported: SentMessage,
    shown: SentMessage,
}

/// The messages in each node's last report.
#[derive(Debug, Default)]
pub(super) struct RemoteMessages(BTreeMap<NodeId, Vec<Dated>>);

impl RemoteMessages {
    /// Converts the times of the messages in `nodes`, given that the console's clock shows `now`.
    pub(super) fn convert(&mut self, nodes: &mut [NodeView], now: ClusterTime) {
        let mut before = std::mem::take(&mut self.0);
        for node in nodes {
            if node.connection.is_none() || node.sent.is_empty() {
                continue;
            }
            let known = before.remove(&node.id).unwrap_or_default();
            let mut dated = Vec::new();
            for message in &mut node.sent {
                let reported = *message;
                *message = match known.iter().find(|known| known.reported == reported) {
                    Some(known) => known.shown,
                    None => on_console_clock(reported, node.reported_at, now),
                };
                dated.push(Dated { reported, shown: *message });
            }
            self.0.insert(node.id, dated);
        }
    }
}

fn on_console_clock(message: SentMessage, node_now: ClusterTime, now: ClusterTime) -> SentMessage {
    let age = node_now.since(message.sent_at);
    let sent_at = now.saturating_sub(age);
    let due_at = message.due_at.map(|due_at| sent_at + due_at.since(message.sent_at));
    SentMessage { sent_at, due_at, ..message }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::MessageKind;
    use crate::support::views;

    fn heartbeat(sent_us: u64) -> SentMessage {
        let kind = MessageKind::Heartbeat;
        let sent_at = ClusterTime::from_micros(sent_us);
        let due_at = Some(ClusterTime::from_micros(sent_us + 20));
        SentMessage { to: NodeId(2), kind, is_success: None, index: None, sent_at, due_at }
    }

    #[test]
    fn message_is_dated_once_whichever_clock_is_ahead() {
        for node_start_us in [0, 1_000_000] {
            let mut messages = RemoteMessages::default();
            let mut convert = |sent_us: u64, reported_us: u64, now_us: u64| {
                let mut nodes = views::attached().nodes;
                nodes[0].sent = vec![heartbeat(node_start_us + sent_us)];
                nodes[0].reported_at = ClusterTime::from_micros(node_start_us + reported_us);
                messages.convert(&mut nodes, ClusterTime::from_micros(now_us));
                nodes[0].sent[0]
            };
            assert_eq!(convert(100, 105, 5_000), heartbeat(4_995));
            assert_eq!(convert(100, 110, 5_040), heartbeat(4_995), "this report came later");
            assert_eq!(convert(150, 150, 5_050), heartbeat(5_050));
        }
    }
}
