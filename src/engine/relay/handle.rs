//! Adds link fault injection to the handle of a member whose traffic passes through the relay.

use std::future::ready;
use std::sync::Arc;

use super::Relay;
use crate::model::exchange::{Fault, NodeEvent, NodeReply, Precondition};
use crate::model::{LinkRule, LinkState, Links};
use crate::raft::Term;
use crate::server::control::leases::Leases;
use crate::session::member::{
    Administer, Asked, Dial, InjectFaults, NodeHandle, ServeClients, Sighting, asked, done, unsupported,
};
use crate::util::sync::lock;

const ONLY_CUTS_AND_DELAYS: &str = "the links of this cluster can only be cut or delayed, and not by message type";

struct Relayed {
    member: Arc<dyn NodeHandle>,
    relay: Arc<Relay>,
}

impl Relay {
    pub(in crate::engine) fn wrap(self: Arc<Self>, dial: Dial) -> Dial {
        Arc::new(move |address| Arc::new(Relayed { member: dial(address), relay: Arc::clone(&self) }))
    }
}

impl NodeHandle for Relayed {
    fn sighting(&self) -> Sighting {
        let (mut sighting, leases) = (self.member.sighting(), lock(&self.relay.leases));
        if let Some(state) = sighting.state.as_mut().filter(|_| !leases.is_empty()).map(Arc::make_mut) {
            state.faults = leases.views(0);
            state.links =
                leases.rules(&self.relay.clean).list().map(|(links, rule)| LinkState { links, rule }).collect();
        }
        sighting
    }

    fn leads(&self) -> Option<Term> {
        self.member.leads()
    }

    fn take_events(&self) -> Vec<NodeEvent> {
        self.member.take_events()
    }

    fn clients(&self) -> Option<&dyn ServeClients> {
        self.member.clients()
    }

    fn admin(&self) -> Option<&dyn Administer> {
        self.member.admin()
    }

    fn faults(&self) -> Option<&dyn InjectFaults> {
        Some(&*self.relay)
    }
}

impl InjectFaults for Relay {
    fn inject(&self, fault: Fault, _: Option<Precondition>) -> Box<dyn Asked> {
        if !fault.links.iter().all(|(_, rule)| matches!(rule, LinkRule::Cut { kind: None } | LinkRule::Delay { .. })) {
            return unsupported(ONLY_CUTS_AND_DELAYS);
        }
        match self.change(|leases| leases.activate(self.session, "console", &fault, 0)) {
            Ok(_) => done(),
            Err(error) => asked(ready(Ok(NodeReply::Refused { code: error.code(), why: error.to_string() }))),
        }
    }

    fn heal(&self, fault: u64) -> Box<dyn Asked> {
        self.change(|leases| leases.heal((self.session, fault)));
        done()
    }

    fn heal_all(&self) -> Box<dyn Asked> {
        self.change(Leases::heal_all);
        done()
    }

    fn heal_links(&self, links: Links) -> Box<dyn Asked> {
        self.change(|leases| leases.heal_links(links));
        done()
    }

    fn fail_disk(&self, _: Option<Precondition>) -> Box<dyn Asked> {
        unsupported(ONLY_CUTS_AND_DELAYS)
    }

    fn crash(&self, _: Option<Precondition>) -> Box<dyn Asked> {
        unsupported(ONLY_CUTS_AND_DELAYS)
    }
}
