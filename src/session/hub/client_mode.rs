//! Runs the hub of a client, which sleeps until the leader, the members or a connection change.
//!
//! Any operation other than a write or a read needs current states. The hub then subscribes like a
//! console, and returns here when that operation is over.

use std::time::Duration;

use futures_util::future::select_all;
use tokio::sync::mpsc;

use super::nodes::RECHECK_LOCKOUT;
use super::{Hub, VIEW_INTERVAL, availability};
use crate::model::exchange::SubscriptionLevel;
use crate::model::{Operation, Request};

/// The time between two views while nothing changes.
const QUIET_INTERVAL: Duration = Duration::from_secs(15);

const fn needs_states(operation: &Operation) -> bool {
    !matches!(operation, Operation::Submit { .. } | Operation::Read { .. } | Operation::Arm { .. } | Operation::Quit)
}

impl Hub {
    pub(super) fn may_act_as_client(&self) -> bool {
        if !self.config.is_client {
            return false;
        }
        let is_busy = self.pending.prevents_idle()
            || self.continuations.has_in_flight()
            || !self.continuations.is_empty()
            || self.events.has_responders();
        !is_busy
    }

    /// Serves the session until it ends, or until it has begun an operation that needs current states.
    pub(super) async fn run_as_client(&mut self, receiver: &mut mpsc::Receiver<Request>) {
        self.nodes.follow(SubscriptionLevel::Leadership);
        while !self.ended {
            self.on_tick();
            let view = self.publisher.latest();
            let usual = if view.session.lockout.is_some() { RECHECK_LOCKOUT } else { QUIET_INTERVAL };
            let interval = availability::next_gone_in(&view).unwrap_or(usual);
            let mut wakeups: Vec<_> = self.nodes.all().iter().filter_map(|node| node.handle.changed()).collect();
            // The wakeups miss a change between the tick and their creation, so look once more.
            self.nodes.read_snapshots();
            let wait = if self.nodes.has_changed() { Duration::ZERO } else { interval };
            wakeups.push(self.clock.sleep_until(self.clock.now() + wait));
            tokio::select! {
                biased;
                Some(continuation) = self.continuations.recv() => continuation(self),
                request = receiver.recv() => match request {
                    Some(request) if needs_states(&request.operation) => return self.begin_with_states(request).await,
                    Some(request) => self.on_request(request).await,
                    None => self.shutdown(0).await,
                },
                () = self.rollback.proven() => self.publish(),
                _ = select_all(wakeups) => {}
            }
        }
    }

    async fn begin_with_states(&mut self, request: Request) {
        self.nodes.follow(SubscriptionLevel::States { interval_ms: VIEW_INTERVAL.as_millis() as u32 });
        self.refresh().await;
        self.publish();
        self.on_request(request).await;
    }
}
