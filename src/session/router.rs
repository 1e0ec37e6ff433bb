//! Shares the hub's two channels among all users of a session.
//!
//! The router gives each request a unique ID, delivers each answer to its caller, and copies events
//! to all subscribers. It starts on first use, so that the first subscriber misses no event. When
//! the hub exits, the router closes the channels of all users.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Once};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use super::{NoReply, Reply};
use crate::model::{Answer, ClusterEvent, Observation, Operation, OperationId, Request};
use crate::util::sync::lock;

const OBSERVATION_QUEUE_CAPACITY: usize = 8_192;
const REQUEST_QUEUE_CAPACITY: usize = 256;

/// A queue for requests, and a stream that carries their answers and the cluster's events.
#[derive(Debug)]
pub struct Channels {
    pub requests: mpsc::Sender<Request>,
    pub observations: mpsc::Receiver<Observation>,
}

/// The destination of an answer.
enum Caller {
    Task(oneshot::Sender<Answer>),
    /// The answer goes to the stream of a [`Channels`], under the request ID that the caller chose.
    Stream(mpsc::WeakSender<Observation>, OperationId),
}

#[derive(Default)]
struct Routes {
    last_id: OperationId,
    callers: HashMap<OperationId, Caller>,
    /// Receivers that miss events when their queue is full.
    subscribers: Vec<mpsc::Sender<Arc<ClusterEvent>>>,
    /// Receivers that never miss an event. If their queue is full, the router waits.
    streams: Vec<mpsc::Sender<Observation>>,
    is_closed: bool,
}

pub(super) struct Router {
    requests: mpsc::Sender<Request>,
    /// The hub's output, until the delivery task takes it.
    observations: Mutex<Option<mpsc::Receiver<Observation>>>,
    started: Once,
    /// The runtime that created the session. The router uses it instead of a caller's runtime,
    /// which may shut down before the session ends.
    runtime: Handle,
    routes: Arc<Mutex<Routes>>,
}

/// Removes a request's route when the caller stops waiting.
struct RouteGuard<'a>(&'a Router, OperationId);

impl Drop for RouteGuard<'_> {
    fn drop(&mut self) {
        lock(&self.0.routes).callers.remove(&self.1);
    }
}

impl Router {
    pub(super) fn new(hub: Channels) -> Self {
        Self {
            requests: hub.requests,
            observations: Mutex::new(Some(hub.observations)),
            started: Once::new(),
            runtime: Handle::current(),
            routes: Arc::default(),
        }
    }

    /// Starts the delivery task, unless it is already running.
    pub(super) fn start(&self) {
        self.started.call_once(|| {
            if let Some(observations) = lock(&self.observations).take() {
                self.runtime.spawn(deliver(observations, Arc::clone(&self.routes)));
            }
        });
    }

    pub(super) fn subscribe(&self) -> mpsc::Receiver<Arc<ClusterEvent>> {
        let (sender, events) = mpsc::channel(OBSERVATION_QUEUE_CAPACITY);
        self.add_route(|routes| routes.subscribers.push(sender));
        events
    }

    pub(super) fn open_channels(self: &Arc<Self>) -> Channels {
        let (sender, observations) = mpsc::channel(OBSERVATION_QUEUE_CAPACITY);
        let (requests, mut queued) = mpsc::channel::<Request>(REQUEST_QUEUE_CAPACITY);
        let stream = sender.downgrade();
        let router = Arc::clone(self);
        self.runtime.spawn(async move {
            while let Some(request) = queued.recv().await {
                let Some(id) = router.register(Caller::Stream(stream.clone(), request.id)) else { return };
                if router.requests.send(Request { id, ..request }).await.is_err() {
                    return;
                }
            }
        });
        self.add_route(|routes| routes.streams.push(sender));
        Channels { requests, observations }
    }

    pub(super) fn into_channels(mut self: Arc<Self>) -> Channels {
        match Arc::get_mut(&mut self).and_then(|router| lock(&router.observations).take()) {
            Some(observations) => Channels { requests: self.requests.clone(), observations },
            None => self.open_channels(),
        }
    }

    pub(super) async fn request(
        &self,
        operation: Operation,
        timeout: Option<Duration>,
        fault_ttl: Option<Duration>,
    ) -> Reply {
        let (reply_tx, reply_rx) = oneshot::channel();
        let id = self.register(Caller::Task(reply_tx)).ok_or(NoReply::NotSent)?;
        let _guard = RouteGuard(self, id);
        self.requests.send(Request { id, operation, timeout, fault_ttl }).await.map_err(|_| NoReply::NotSent)?;
        reply_rx.await.map_err(|_| NoReply::OutcomeUnknown)
    }

    fn register(&self, caller: Caller) -> Option<OperationId> {
        self.add_route(|routes| {
            routes.last_id += 1;
            routes.callers.insert(routes.last_id, caller);
            routes.last_id
        })
    }

    /// Calls `add` on the routes, and starts the task that forwards the hub's output. Returns
    /// `None` if the hub has exited.
    fn add_route<T>(&self, add: impl FnOnce(&mut Routes) -> T) -> Option<T> {
        let mut routes = lock(&self.routes);
        let added = (!routes.is_closed).then(|| add(&mut routes));
        drop(routes);
        self.start();
        added
    }
}

/// Forwards the hub's output until the hub exits. Receivers that have been dropped are skipped.
async fn deliver(mut observations: mpsc::Receiver<Observation>, routes: Arc<Mutex<Routes>>) {
    while let Some(observation) = observations.recv().await {
        if let Observation::Answered { id, answer } = observation {
            let caller = lock(&routes).callers.remove(&id);
            match caller {
                Some(Caller::Task(reply_tx)) => drop(reply_tx.send(answer)),
                Some(Caller::Stream(stream, id)) if let Some(stream) = stream.upgrade() => {
                    drop(stream.send(Observation::Answered { id, answer }).await);
                }
                Some(Caller::Stream(..)) | None => {}
            }
            continue;
        }
        let streams = {
            let mut routes = lock(&routes);
            if let Observation::Event(event) = &observation {
                routes.subscribers.retain(|sender| sender.try_send(Arc::clone(event)).is_ok() || !sender.is_closed());
            }
            routes.streams.retain(|stream| !stream.is_closed());
            routes.streams.clone()
        };
        for stream in streams {
            let _ = stream.send(observation.clone()).await;
        }
    }
    *lock(&routes) = Routes { is_closed: true, ..Routes::default() };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ClusterEventKind;

    fn router() -> (Arc<Router>, mpsc::Receiver<Request>, mpsc::Sender<Observation>) {
        let (requests, received) = mpsc::channel(8);
        let (hub, observations) = mpsc::channel(8);
        (Arc::new(Router::new(Channels { requests, observations })), received, hub)
    }

    fn event(number: u64) -> Observation {
        Observation::Event(Arc::new(ClusterEvent {
            number,
            at: crate::util::time::ClusterTime::ZERO,
            kind: ClusterEventKind::Clock { message: String::new(), is_setting: false },
        }))
    }

    #[tokio::test]
    async fn callers_using_same_request_id_get_their_own_answers_and_all_events() {
        let (router, mut received, hub) = router();
        let mut events = router.subscribe();
        let mut callers = [router.open_channels(), Arc::clone(&router).into_channels()];
        for (index, caller) in callers.iter().enumerate() {
            caller.requests.send(Request::new(1, Operation::Status)).await.unwrap();
            let id = received.recv().await.expect("the request should reach the hub").id;
            hub.send(Observation::Answered { id, answer: Answer::Done(index.to_string()) }).await.unwrap();
        }
        hub.send(event(7)).await.unwrap();
        drop(hub);
        for (index, Channels { observations, .. }) in callers.iter_mut().enumerate() {
            let Some(Observation::Answered { id: 1, answer: Answer::Done(text) }) = observations.recv().await else {
                panic!("the answer should arrive first");
            };
            assert_eq!(text, index.to_string());
            assert!(matches!(observations.recv().await, Some(Observation::Event(event)) if event.number == 7));
            assert!(observations.recv().await.is_none());
        }
        assert_eq!(events.recv().await.map(|event| event.number), Some(7));
        assert_eq!(router.request(Operation::Status, None, None).await.err(), Some(NoReply::NotSent));
    }

    #[tokio::test]
    async fn first_subscriber_receives_events_sent_before_it_subscribed() {
        let (router, _received, hub) = router();
        hub.send(event(1)).await.unwrap();
        drop(hub);
        tokio::task::yield_now().await;
        assert_eq!(router.subscribe().recv().await.map(|event| event.number), Some(1));
    }
}
