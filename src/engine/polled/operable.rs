//! Adds support for client and leadership requests to the polled members of an external engine.

use std::sync::Arc;

use crate::model::Access;
use crate::model::exchange::{NodeEvent, Precondition};
use crate::model::request::ControlRequest;
use crate::session::member::{Dial, MemberCapabilities, MemberSnapshot, NodeHandle, ReplyFuture, done};

/// Translates requests into calls to an external engine's API.
pub(in crate::engine) trait EngineApi: Send + Sync + 'static {
    /// Sends a request without retrying. Refuses requests that the engine does not support.
    fn send(&self, request: ControlRequest) -> Box<dyn ReplyFuture>;
}

struct Operable<Api> {
    polled: Arc<dyn NodeHandle>,
    api: Api,
    access: Access,
}

/// Wraps `dial`, so that the handles it returns can also send requests through `api`. Returns
/// `dial` unchanged if the session is read-only.
pub(in crate::engine) fn operable<Api>(
    dial: Dial,
    access: Option<Access>,
    api: impl Fn(&str) -> Api + Send + Sync + 'static,
) -> Dial
where
    Api: EngineApi,
{
    let Some(access) = access.filter(|access| *access > Access::Viewer) else { return dial };
    Arc::new(move |address| Arc::new(Operable { polled: dial(address), api: api(address), access }))
}

impl<Api: EngineApi> NodeHandle for Operable<Api> {
    fn snapshot(&self) -> MemberSnapshot {
        let mut snapshot = self.polled.snapshot();
        if let Some(identity) = &mut snapshot.identity {
            Arc::make_mut(identity).access = self.access;
        }
        snapshot
    }

    fn take_events(&self) -> Vec<NodeEvent> {
        self.polled.take_events()
    }

    fn watch_closely(&self) {
        self.polled.watch_closely();
    }

    fn capabilities(&self) -> MemberCapabilities {
        MemberCapabilities { clients: true, admin: true, ..MemberCapabilities::NONE }
    }

    fn send(&self, request: ControlRequest, _: Option<Precondition>) -> Box<dyn ReplyFuture> {
        match request {
            // `Arm` permits changes to a cluster. External engines have no such request, so
            // acknowledge it locally. Only the session enforces the permission.
            ControlRequest::Arm { .. } | ControlRequest::Disarm => done(),
            request => self.api.send(request),
        }
    }
}
