//! Adds support for client and leadership requests to the polled members of an external engine.

use std::sync::Arc;

use crate::model::Access;
use crate::model::exchange::NodeEvent;
use crate::session::member::{Administer, Dial, NodeHandle, ServeClients, Sighting};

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
    Api: ServeClients + Administer + Send + Sync + 'static,
{
    let Some(access) = access.filter(|access| *access > Access::Viewer) else { return dial };
    Arc::new(move |address| Arc::new(Operable { polled: dial(address), api: api(address), access }))
}

impl<Api: ServeClients + Administer + Send + Sync + 'static> NodeHandle for Operable<Api> {
    fn sighting(&self) -> Sighting {
        let mut sighting = self.polled.sighting();
        if let Some(identity) = &mut sighting.identity {
            Arc::make_mut(identity).access = self.access;
        }
        sighting
    }

    fn take_events(&self) -> Vec<NodeEvent> {
        self.polled.take_events()
    }

    fn clients(&self) -> Option<&dyn ServeClients> {
        Some(&self.api)
    }

    fn admin(&self) -> Option<&dyn Administer> {
        Some(&self.api)
    }
}
