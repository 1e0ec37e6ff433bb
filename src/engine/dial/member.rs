//! Decides whether a lost connection is the fault of the member or of the route.
//!
//! Through a tunnel, both look like a closed connection. The loss is therefore withheld from the
//! session until the route has been tested.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{DialError, Dialer};
use crate::model::ConnectFailure;
use crate::model::exchange::{ConnectionState, NodeEvent, Precondition, SubscriptionLevel};
use crate::model::request::ControlRequest;
use crate::session::member::{Dial, MemberCapabilities, MemberSnapshot, NodeHandle, ReplyFuture};
use crate::transport::net::BoxFuture;
use crate::util::sync::lock;

const WATCH_INTERVAL: Duration = Duration::from_millis(100);
/// How long a member has to reconnect over a working route before the loss is blamed on it.
const RECONNECT_TIME: Duration = Duration::from_millis(2_500);

/// The result of testing the route.
struct Finding {
    /// Identifies the loss that was examined.
    lost_at: Instant,
    /// The error to report instead of the connection's own.
    cause: Option<DialError>,
}

struct RoutedMember {
    inner: Arc<dyn NodeHandle>,
    address: String,
    dialer: Dialer,
    finding: Arc<Mutex<Option<Finding>>>,
    reported: Mutex<ConnectionState>,
    _task: JoinSet<()>,
}

impl Dialer {
    /// Makes the members that `dial` opens report a failure of this route as such.
    pub(in crate::engine) fn supervise(&self, dial: Dial) -> Dial {
        if matches!(self, Self::Direct) {
            return dial;
        }
        let dialer = self.clone();
        Arc::new(move |address| {
            let inner = dial(address);
            let finding = Arc::default();
            let mut task = JoinSet::new();
            task.spawn(dialer.clone().examine_losses(address.to_owned(), Arc::clone(&inner), Arc::clone(&finding)));
            let reported = Mutex::new(ConnectionState::Connecting);
            Arc::new(RoutedMember {
                inner,
                address: address.to_owned(),
                dialer: dialer.clone(),
                finding,
                reported,
                _task: task,
            })
        })
    }

    /// Returns the time and the kind of a loss that the route may have caused.
    fn loss(&self, address: &str, connection: &ConnectionState) -> Option<(Instant, ConnectFailure)> {
        let ConnectionState::Lost { since, failure: Some(failure), refused: false, .. } = connection else {
            return None;
        };
        (self.is_routed(address)
            && !matches!(failure, ConnectFailure::Reported(_) | ConnectFailure::Tls | ConnectFailure::Expired { .. }))
        .then_some((*since, *failure))
    }

    async fn examine_losses(self, address: String, member: Arc<dyn NodeHandle>, finding: Arc<Mutex<Option<Finding>>>) {
        let mut failed_at = None;
        loop {
            let Some((lost_at, failure)) = self.loss(&address, &member.snapshot().connection) else {
                sleep(WATCH_INTERVAL).await;
                continue;
            };
            let cause = self.diagnose(&address, lost_at).await;
            if cause.is_some() {
                failed_at = Some(Instant::now());
            }
            let closed_at = matches!(failure, ConnectFailure::Other | ConnectFailure::Route).then_some(lost_at);
            if cause.is_some() || failed_at.max(closed_at).is_none_or(|at| at.elapsed() > RECONNECT_TIME) {
                *lock(&finding) = Some(Finding { lost_at, cause });
            }
            sleep(WATCH_INTERVAL).await;
        }
    }
}

impl NodeHandle for RoutedMember {
    fn snapshot(&self) -> MemberSnapshot {
        let mut snapshot = self.inner.snapshot();
        let mut reported = lock(&self.reported);
        if let Some((since, _)) = self.dialer.loss(&self.address, &snapshot.connection) {
            let cause = lock(&self.finding).as_ref().filter(|it| it.lost_at == since).map(|it| it.cause.clone());
            match cause {
                None => snapshot.connection.clone_from(&reported),
                Some(Some(DialError { failure, message })) => {
                    snapshot.connection = ConnectionState::Lost {
                        message: message.into(),
                        failure: Some(failure),
                        since,
                        refused: false,
                    };
                }
                Some(None) => {}
            }
        }
        reported.clone_from(&snapshot.connection);
        snapshot
    }

    fn take_events(&self) -> Vec<NodeEvent> {
        self.inner.take_events()
    }

    fn follow(&self, detail: SubscriptionLevel) {
        self.inner.follow(detail);
    }

    fn changed(&self) -> Option<BoxFuture<'static, ()>> {
        self.inner.changed()
    }

    fn refresh(&self) {
        self.inner.refresh();
    }

    fn check_alive(&self) {
        self.inner.check_alive();
    }

    fn watch_closely(&self) {
        self.inner.watch_closely();
    }

    fn capabilities(&self) -> MemberCapabilities {
        self.inner.capabilities()
    }

    fn send(&self, request: ControlRequest, if_unchanged: Option<Precondition>) -> Box<dyn ReplyFuture> {
        self.inner.send(request, if_unchanged)
    }
}
