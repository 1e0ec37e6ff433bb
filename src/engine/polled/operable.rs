//! Adds support for client and leadership requests to the polled members of an external engine.

use std::sync::Arc;

use crate::model::Access;
use crate::model::exchange::{NodeEvent, Precondition};
use crate::model::request::ControlRequest;
use crate::session::member::{Dial, MemberCapabilities, MemberSnapshot, NodeHandle, ReplyFuture, done};

/// Translates requests into calls to an external engine's API.
pub(in crate::engine) trait EngineApi: Send + Sync + 'static {
    /// Sends a request once, or refuses it if the engine does not support it.
    fn send(&self, request: ControlRequest) -> Box<dyn ReplyFuture>;
}

struct Operable<Api> {
    polled: Arc<dyn NodeHandle>,
    api: Api,
    access: Access,
}

/// Adds an engine's API to each member, unless the session is read-only.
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

    fn capabilities(&self) -> MemberCapabilities {
        MemberCapabilities { clients: true, admin: true, ..MemberCapabilities::NONE }
    }

    fn send(&self, request: ControlRequest, _: Option<Precondition>) -> Box<dyn ReplyFuture> {
        match request {
            // External engines have no equivalent of `arm`, which enables changes to a cluster. The
            // session alone enforces it.
            ControlRequest::Arm { .. } | ControlRequest::Disarm => done(),
            request => self.api.send(request),
        }
    }
}
