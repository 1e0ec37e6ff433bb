//! Sends the hub's requests to nodes in the background, and summarizes their replies.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;

use super::{ANSWER_WITHIN, Hub};
use crate::model::exchange::{NodeReply, Precondition, RequestError};
use crate::model::request::ControlRequest;
use crate::model::{Answer, OperationId, RefusalCode, Refused};
use crate::node::ClientOutcome;
use crate::raft::NodeId;
use crate::session::member::Answered;

/// How long to wait for the remaining nodes after one has accepted an `Arm` request.
const OTHERS_WITHIN: Duration = Duration::from_millis(250);

/// A request, with its target node and an optional precondition on that node's state.
pub(super) type Ask = (NodeId, ControlRequest, Option<Precondition>);

pub(super) type Answers = Vec<(NodeId, Answered)>;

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

    /// Returns whether any background request is still running. Each holds a clone of the sender.
    pub(super) fn has_in_flight(&self) -> bool {
        self.sender.strong_count() > 1
    }
}

impl Hub {
    /// Sends requests to nodes concurrently. Requests to disconnected nodes fail immediately.
    pub(super) fn ask_nodes(&self, asks: Vec<Ask>, within: Duration) -> impl Future<Output = Answers> + Send + use<> {
        let asked = asks.into_iter().map(|(node, request, if_unchanged)| {
            let answer = self.nodes.live(node).map(|live| live.handle.ask(request, if_unchanged, within));
            async move {
                let gone = || RequestError { maybe_acted: false, why: "it is not responding".into() };
                let answer = match answer {
                    Some(answer) => answer.await,
                    None => Err(gone()),
                };
                (node, answer)
            }
        });
        join_all(asked.collect::<Vec<_>>())
    }

    /// Sends requests to nodes concurrently, and waits only briefly for the rest once one succeeds.
    /// `keep_armed` later resends the request to slower nodes.
    pub(super) fn ask_first_nodes(&self, asks: Vec<Ask>) -> impl Future<Output = Answers> + Send + use<> {
        let ids: Vec<_> = asks.iter().map(|(node, ..)| *node).collect();
        let mut asked: FuturesUnordered<_> =
            asks.into_iter().map(|ask| self.ask_nodes(vec![ask], ANSWER_WITHIN)).collect();
        let clock = Arc::clone(&self.clock);
        async move {
            let mut answers = Answers::new();
            let mut over = None;
            loop {
                let enough = async {
                    match over {
                        Some(at) => clock.sleep_until(at).await,
                        None => std::future::pending().await,
                    }
                };
                tokio::select! {
                    biased;
                    answer = asked.next() => match answer {
                        Some(answer) => answers.extend(answer),
                        None => break,
                    },
                    () = enough => break,
                }
                if over.is_none() && refusals(&answers).len() < answers.len() {
                    over = Some(clock.now() + OTHERS_WITHIN);
                }
            }
            for node in ids {
                if !answers.iter().any(|(answered, _)| *answered == node) {
                    let why = "it has not responded yet, and will be updated when it does".into();
                    answers.push((node, Err(RequestError { maybe_acted: true, why })));
                }
            }
            answers
        }
    }

    /// Sends requests to nodes, and answers the operation with `done` and a list of any failures.
    /// The operation is refused if all requests fail.
    pub(super) fn ask_and_answer(&self, id: OperationId, asks: Vec<Ask>, done: String) {
        let asked = self.ask_nodes(asks, ANSWER_WITHIN);
        self.later(asked, move |hub, answers: Answers| {
            let refused = refusals(&answers);
            let answer = match refused.len() {
                0 => Answer::Done(done),
                some if some < answers.len() => Answer::Done(format!("{done}; failed on {}", together(&refused))),
                _ => together(&refused).into(),
            };
            hub.publish();
            hub.answer(id, answer);
        });
    }

    /// Awaits `ready` in the background, and then runs `then` on the hub's task.
    pub(super) fn later<T: Send + 'static>(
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

/// Returns the nodes whose requests failed, with their errors.
pub(super) fn refusals(answers: &Answers) -> Vec<(NodeId, Refused)> {
    let refusal = |(node, answer): &(NodeId, Answered)| {
        let refused = match answer {
            Ok(NodeReply::Done(_)) => return None,
            Ok(NodeReply::Refused { code, why }) => Refused::new(*code, why.clone()),
            Ok(NodeReply::Client(ClientOutcome::NotApplied { reason: why })) => {
                Refused::new(RefusalCode::Unreachable, why.to_string())
            }
            Ok(NodeReply::Client(ClientOutcome::Unknown { reason: why })) => Refused::unknown(why.to_string()),
            Ok(_) => Refused::new(RefusalCode::Invalid, "it sent an unexpected response"),
            Err(error) if error.maybe_acted => Refused::unknown(error.why.clone()),
            Err(error) => Refused::new(RefusalCode::Unreachable, error.why.clone()),
        };
        Some((*node, refused))
    };
    answers.iter().filter_map(refusal).collect()
}

/// Formats `(source, message)` pairs as one line, grouping the sources that have the same message.
pub(super) fn each_once(said: impl IntoIterator<Item = (String, String)>) -> String {
    let mut reasons: Vec<(String, String)> = Vec::new();
    for (who, why) in said {
        match reasons.iter_mut().find(|(_, known)| *known == why) {
            Some((all, _)) => *all = format!("{all}, {who}"),
            None => reasons.push((who, why)),
        }
    }
    reasons.iter().map(|(who, why)| format!("{who}: {why}")).collect::<Vec<_>>().join("; ")
}

/// Combines the nodes' errors into one, using the first error's code. If any request may have taken
/// effect, the combined outcome is unknown.
pub(super) fn together(refusals: &[(NodeId, Refused)]) -> Refused {
    let decisive = refusals.iter().find(|(_, refused)| refused.may_take_effect()).or_else(|| refusals.first());
    let code = decisive.map_or(RefusalCode::Unreachable, |(_, refused)| refused.code);
    Refused::new(code, each_once(refusals.iter().map(|(node, refused)| (node.to_string(), refused.why.clone()))))
}

impl From<Refused> for Answer {
    fn from(refused: Refused) -> Self {
        if refused.may_take_effect() {
            Self::TimedOut { why: refused.why }
        } else {
            Self::Refused { code: refused.code, why: refused.why }
        }
    }
}
