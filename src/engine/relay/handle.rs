//! Adds link fault injection to the handle of a member whose traffic passes through the relay.

use std::future::ready;
use std::sync::Arc;

use super::Relay;
use crate::model::exchange::{ControlReply, Fault, NodeEvent, Precondition};
use crate::model::request::ControlRequest;
use crate::model::{LinkRule, LinkState};
use crate::raft::Term;
use crate::server::control::leases::Leases;
use crate::session::member::{
    Dial, MemberCapabilities, MemberSnapshot, NodeHandle, ReplyFuture, done, reply_with, unsupported,
};
use crate::util::sync::lock;

const ONLY_CUTS_AND_DELAYS: &str = "the links of this cluster can only be cut or delayed, and not by message type";

struct Relayed {
    member: Arc<dyn NodeHandle>,
    relay: Arc<Relay>,
}

impl Relay {
    /// Activates a link fault. The fault needs no expiry, because the relay that enforces it shuts
    /// down with the session.
    fn inject(&self, fault: &Fault) -> Box<dyn ReplyFuture> {
        if !fault.links.iter().all(|(_, rule)| matches!(rule, LinkRule::Cut { kind: None } | LinkRule::Delay { .. })) {
            return unsupported(ONLY_CUTS_AND_DELAYS);
        }
        match self.change(|leases| leases.activate(self.session, "console", fault, 0)) {
            Ok(_) => done(),
            Err(error) => {
                reply_with(ready(Ok(ControlReply::Refused { code: error.code(), message: error.to_string().into() })))
            }
        }
    }

    pub(in crate::engine) fn wrap(self: Arc<Self>, dial: Dial) -> Dial {
        Arc::new(move |address| Arc::new(Relayed { member: dial(address), relay: Arc::clone(&self) }))
    }
}

impl NodeHandle for Relayed {
    fn snapshot(&self) -> MemberSnapshot {
        let mut snapshot = self.member.snapshot();
        let leases = lock(&self.relay.leases);
        if let Some(state) = snapshot.state.as_mut().filter(|_| !leases.is_empty()).map(Arc::make_mut) {
            state.faults = leases.views(0);
            state.links =
                leases.rules(&self.relay.base_rules).list().map(|(links, rule)| LinkState { links, rule }).collect();
        }
        snapshot
    }

    fn leads(&self) -> Option<Term> {
        self.member.leads()
    }

    fn take_events(&self) -> Vec<NodeEvent> {
        self.member.take_events()
    }

    fn watch_closely(&self) {
        self.member.watch_closely();
    }

    fn capabilities(&self) -> MemberCapabilities {
        MemberCapabilities { faults: true, ..self.member.capabilities() }
    }

    fn send(&self, request: ControlRequest, if_unchanged: Option<Precondition>) -> Box<dyn ReplyFuture> {
        let relay = &self.relay;
        match request {
            ControlRequest::Fault(fault) => relay.inject(&fault),
            ControlRequest::HealFault { fault } => {
                relay.change(|leases| leases.heal((relay.session, fault)));
                done()
            }
            ControlRequest::HealAll => {
                relay.change(Leases::heal_all);
                done()
            }
            ControlRequest::HealLinks(links) => {
                relay.change(|leases| leases.heal_links(links));
                done()
            }
            ControlRequest::FailDisk | ControlRequest::Crash => unsupported(ONLY_CUTS_AND_DELAYS),
            request => self.member.send(request, if_unchanged),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{InjectedKind, Links, RefusalCode};
    use crate::raft::{MessageKind, NodeId};

    #[tokio::test]
    async fn fault_that_needs_to_understand_messages_is_refused_whole() {
        let relay = Relay::new(&[NodeId(1), NodeId(2)], 1, 1);
        let inject = async |rules: &[LinkRule]| {
            let links = rules.iter().map(|rule| (Links::All, *rule)).collect();
            let text = String::from("fault");
            let fault = Fault {
                kind: InjectedKind::Other,
                number: 1,
                text,
                links,
                disk_delay_us: None,
                disk_full: false,
                clock_rate: None,
                ttl_ms: 1_000,
            };
            relay.inject(&fault).await.unwrap()
        };
        let cut = LinkRule::Cut { kind: None };
        for rule in [
            LinkRule::Cut { kind: Some(MessageKind::AppendEntries) },
            LinkRule::Loss { per_million: 1 },
            LinkRule::Duplicate { per_million: 1 },
            LinkRule::Reorder { per_million: 1 },
            LinkRule::Corrupt { per_million: 1 },
            LinkRule::Bandwidth { bytes_per_second: 1 << 20 },
        ] {
            let reply = inject(&[cut, rule]).await;
            assert!(matches!(reply, ControlReply::Refused { code: RefusalCode::Unsupported, .. }), "{rule:?}");
            assert!(relay.rules.borrow().is_clean());
        }

        inject(&[cut]).await;
        assert!(relay.rules.borrow().is_cut(NodeId(1), NodeId(2)));
        relay.change(Leases::heal_all);
        assert!(relay.rules.borrow().is_clean());
    }
}
