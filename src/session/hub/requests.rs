//! Sends the hub's requests to nodes in the background, and summarizes their replies.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;

use super::{Hub, REQUEST_TIMEOUT};
use crate::model::exchange::{ControlReply, Precondition, RequestError};
use crate::model::request::ControlRequest;
use crate::model::{Answer, Message, NodeView, OperationId, RefusalCode, Refused, message};
use crate::node::ClientOutcome;
use crate::raft::NodeId;
use crate::session::member::{NodeHandle, ReplyResult};
use crate::transport::net::BoxFuture;

/// How long to wait for the remaining nodes after one has accepted an `Arm` request.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(250);

/// A request, with its target node and an optional precondition on that node's state.
pub(super) type AddressedRequest = (NodeId, ControlRequest, Option<Precondition>);

pub(super) type Replies = Vec<(NodeId, ReplyResult)>;

/// A callback that runs on the hub's task when a background request completes.
type Continuation = Box<dyn FnOnce(&mut Hub) + Send>;

/// The queue of callbacks whose background requests have completed.
pub(super) struct Continuations {
    sender: mpsc::UnboundedSender<Continuation>,
    receiver: mpsc::UnboundedReceiver<Continuation>,
}

impl Continuations {
    pub(super) fn new() -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        Self { sender, receiver }
    }

    pub(super) async fn recv(&mut self) -> Option<Continuation> {
        self.receiver.recv().await
    }

    pub(super) fn is_empty(&self) -> bool {
        self.receiver.is_empty()
    }

    /// Returns whether any background request is still running. Each such request holds a clone of
    /// `sender`, so this counts the clones.
    pub(super) fn has_in_flight(&self) -> bool {
        self.sender.strong_count() > 1
    }
}

impl Hub {
    /// Sends requests to nodes concurrently. Requests to disconnected nodes fail immediately.
    pub(super) fn send_all(
        &self,
        requests: Vec<AddressedRequest>,
        timeout: Duration,
    ) -> impl Future<Output = Replies> + Send + use<> {
        let sent = requests.into_iter().map(|(node, request, if_unchanged)| {
            // A node that has just crashed by a fault answers again in a moment, and must not miss its heal.
            let may_wait = matches!(request, ControlRequest::HealAll | ControlRequest::HealFault { .. })
                && self.publisher.latest().node(node).is_some_and(NodeView::is_waiting);
            let answer = if may_wait {
                self.nodes.get(node).map(|node| send_to_waiting(&node.handle, request, timeout))
            } else {
                self.nodes.live(node).map(|live| live.handle.send_with_timeout(request, if_unchanged, timeout))
            };
            async move {
                let gone = || RequestError { was_sent: false, message: "it is not responding".into() };
                let answer = match answer {
                    Some(answer) => answer.await,
                    None => Err(gone()),
                };
                (node, answer)
            }
        });
        join_all(sent.collect::<Vec<_>>())
    }

    /// Sends requests to nodes concurrently. Once one request succeeds, waits only briefly for the
    /// other replies. `renew_arming` later resends the request to the slower nodes.
    pub(super) fn send_until_first_success(
        &self,
        requests: Vec<AddressedRequest>,
    ) -> impl Future<Output = Replies> + Send + use<> {
        let ids: Vec<_> = requests.iter().map(|(node, ..)| *node).collect();
        let mut sent: FuturesUnordered<_> =
            requests.into_iter().map(|request| self.send_all(vec![request], REQUEST_TIMEOUT)).collect();
        let clock = Arc::clone(&self.clock);
        async move {
            let mut replies = Replies::new();
            let mut deadline = None;
            loop {
                let enough = async {
                    match deadline {
                        Some(at) => clock.sleep_until(at).await,
                        None => std::future::pending().await,
                    }
                };
                tokio::select! {
                    biased;
                    answer = sent.next() => match answer {
                        Some(answer) => replies.extend(answer),
                        None => break,
                    },
                    () = enough => break,
                }
                if deadline.is_none() && refusals(&replies).len() < replies.len() {
                    deadline = Some(clock.now() + STRAGGLER_TIMEOUT);
                }
            }
            for node in ids {
                if !replies.iter().any(|(answered, _)| *answered == node) {
                    let message = "it has not responded yet, and will be updated when it does".into();
                    replies.push((node, Err(RequestError { was_sent: true, message })));
                }
            }
            replies
        }
    }

    /// Sends requests to nodes, and answers the operation with `done` and a list of any failures.
    /// The operation is refused if all requests fail.
    pub(super) fn send_and_answer(&self, id: OperationId, requests: Vec<AddressedRequest>, done: String) {
        let sent = self.send_all(requests, REQUEST_TIMEOUT);
        self.spawn_then(sent, move |hub, replies: Replies| {
            let refused = refusals(&replies);
            let answer = match refused.len() {
                0 => Answer::Done(done),
                some if some < replies.len() => Answer::Done(format!("{done}; failed on {}", combine_errors(&refused))),
                _ => combine_errors(&refused).into(),
            };
            hub.publish();
            hub.answer(id, answer);
        });
    }

    /// Awaits `ready` in the background, and then runs `then` on the hub's task.
    pub(super) fn spawn_then<T: Send + 'static>(
        &self,
        ready: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        let continuations = self.continuations.sender.clone();
        tokio::spawn(async move {
            let ready = ready.await;
            // Sending fails only if the hub has shut down.
            let _ = continuations.send(Box::new(move |hub| then(hub, ready)));
        });
    }
}

/// Sends a repeatable request to a node that a fault keeps down. If the node's process replaces itself
/// at that moment, the request is lost, so it is sent once more.
pub(super) fn send_to_waiting(
    handle: &Arc<dyn NodeHandle>,
    request: ControlRequest,
    timeout: Duration,
) -> BoxFuture<'static, ReplyResult> {
    let handle = Arc::clone(handle);
    let first = handle.send_with_timeout(request.clone(), None, timeout);
    Box::pin(async move {
        match first.await {
            Err(error) if error.was_sent => handle.send_with_timeout(request, None, timeout).await.or(Err(error)),
            reply => reply,
        }
    })
}

/// Returns the nodes whose requests failed, with their errors.
pub(super) fn refusals(replies: &Replies) -> Vec<(NodeId, Refused)> {
    let refusal = |(node, answer): &(NodeId, ReplyResult)| {
        let refused = match answer {
            Ok(ControlReply::Done(_)) => return None,
            Ok(ControlReply::Refused { code, message }) => Refused::new(*code, message.clone()),
            Ok(ControlReply::Client(ClientOutcome::NotApplied { reason: message })) => {
                Refused::new(RefusalCode::Unreachable, message.to_string())
            }
            Ok(ControlReply::Client(ClientOutcome::Unknown { reason: message })) => {
                Refused::unknown(message.to_string())
            }
            Ok(_) => Refused::new(RefusalCode::Invalid, "it sent an unexpected response"),
            Err(error) if error.was_sent => Refused::unknown(error.message.clone()),
            Err(error) => Refused::new(RefusalCode::Unreachable, error.message.clone()),
        };
        Some((*node, refused))
    };
    replies.iter().filter_map(refusal).collect()
}

/// Formats `(source, message)` pairs as one line, grouping the sources that have the same message.
pub(super) fn group_by_message(messages: impl IntoIterator<Item = (String, Message)>) -> Message {
    let mut reasons: Vec<(String, Message)> = Vec::new();
    for (source, message) in messages {
        match reasons.iter_mut().find(|(_, known)| *known == message) {
            Some((all, _)) => *all = format!("{all}, {source}"),
            None => reasons.push((source, message)),
        }
    }
    Message::join(reasons.into_iter().map(|(source, reason)| message!["{source}: ", reason]), "; ")
}

/// Combines the nodes' errors into one, using the first error's code. If any request may have taken
/// effect, the combined outcome is unknown.
pub(super) fn combine_errors(refusals: &[(NodeId, Refused)]) -> Refused {
    let decisive = refusals.iter().find(|(_, refused)| refused.may_take_effect()).or_else(|| refusals.first());
    let Some(code) = decisive.map(|(_, refused)| refused.code) else {
        return Refused::new(RefusalCode::Unreachable, "no member is known; the node may be waiting to be added");
    };
    Refused::new(
        code,
        group_by_message(refusals.iter().map(|(node, refused)| (node.to_string(), refused.message.clone()))),
    )
}

impl From<Refused> for Answer {
    fn from(refused: Refused) -> Self {
        if refused.may_take_effect() {
            Self::TimedOut { message: refused.message }
        } else {
            Self::Refused { code: refused.code, message: refused.message }
        }
    }
}
