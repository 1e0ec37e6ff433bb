//! Finds the addresses of members whose logs have no Raft IDs, as those of NATS have none.

use std::collections::{BTreeMap, BTreeSet};

use super::bursts::{RETRY, Span, joined};
use super::complaints::Topic;
use super::event::{Id, SECOND};
use super::members::Cluster;
use crate::diagnosis::Kind;

#[derive(Default)]
struct Address {
    listeners: BTreeSet<Id>,
    callers: BTreeSet<Id>,
    failures: Vec<Span>,
}

/// An address belongs to the one member that says it listens there. Most listen on a wildcard, so it
/// otherwise belongs to the one whose start ended the failures to connect to it.
pub(super) fn link(cluster: &mut Cluster) {
    if cluster.raft.is_some() {
        return;
    }
    let mut addresses: BTreeMap<&str, Address> = BTreeMap::new();
    let mut starts = Vec::new();
    for group in &cluster.groups {
        let Some(member) = group.place.member else { continue };
        if group.topic == Topic::Start {
            starts.extend(group.spans().map(|span| (member, span.widened(2 * SECOND, SECOND))));
        }
        let Some(peer) = &group.peer else { continue };
        if group.topic == Topic::Address || group.is_banner_of("raft-tui") {
            addresses.entry(peer).or_default().listeners.insert(member);
        } else if group.kind() == Some(Kind::Unreachable) {
            let address = addresses.entry(peer).or_default();
            address.callers.insert(member);
            address.failures.extend(group.spans().filter(|span| span.to > span.from + SECOND));
        }
    }
    for (text, Address { mut listeners, callers, failures }) in addresses {
        if listeners.is_empty() {
            for failure in joined(failures, RETRY) {
                let started: Vec<_> = starts
                    .iter()
                    .filter(|(member, start)| start.contains(failure.to) && !callers.contains(member))
                    .collect();
                if let [(member, _)] = started[..] {
                    listeners.insert(*member);
                }
            }
        }
        if let [member] = Vec::from_iter(listeners)[..] {
            cluster.aliases.insert(cluster.strings.intern(text), member);
        }
    }
}
