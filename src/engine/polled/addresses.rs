//! Finds the address to poll for each member. An address never identifies a member; only the id in
//! a reply does.

use std::collections::{BTreeMap, BTreeSet};

use super::reading::{ListedMember, SourceError, SourceReading};
use crate::engine::EngineOptions;
use crate::engine::dial::Dialer;
use crate::model::ConnectFailure;
use crate::transport::address;

#[derive(Debug, Default)]
pub(super) struct MemberAddresses {
    given: Vec<String>,
    dialer: Dialer,
    /// The API port to try on a member's Raft host if the member advertises no API address.
    guessed_port: Option<String>,
    /// The member that last responded at each address.
    identified: BTreeMap<String, String>,
    /// Addresses that cannot be tied to one member, and so serve only for discovery.
    shared: BTreeSet<String>,
}

/// Where to poll a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) address: String,
    pub(super) is_guess: bool,
}

impl Location {
    fn known(address: &str) -> Self {
        Self { address: address.to_owned(), is_guess: false }
    }
}

/// Whether an address that was not `given` may be dialed. The loopback address of a remote member
/// would lead to this machine instead.
pub(in crate::engine) fn is_discoverable(address: &str, given: &[String]) -> bool {
    let is_local = |address: &String| address::is_loopback(address) || address.starts_with("unix:");
    address::check(address, address::Purpose::Connect).is_ok()
        && (!address::is_loopback(address) || given.iter().any(is_local))
}

impl MemberAddresses {
    pub(super) fn new(options: &EngineOptions) -> Self {
        let port =
            options.addresses.first().and_then(|first| first.rsplit(':').next()).filter(|_| !options.no_discover);
        Self {
            given: options.addresses.clone(),
            dialer: options.dialer.clone(),
            guessed_port: port.map(str::to_owned),
            ..Self::default()
        }
    }

    /// Records which member responded at `address`. Sets `is_shared_address` in `result` if the
    /// address leads to several members.
    pub(super) fn observe(&mut self, address: &str, result: &mut Result<SourceReading, SourceError>) {
        match result {
            Ok(SourceReading { member: Some(id), members, is_shared_address, .. }) => {
                let listed = |id: &str| members.iter().flatten().find(|member| member.id == id);
                let former = self.identified.insert(address.to_owned(), id.clone());
                let has_switched = former.is_some_and(|former| former != *id && listed(&former).is_some());
                // When Kubernetes pods swap addresses, a different member responds, so the address
                // is wrongly marked as shared. Clear the mark once the address has the same host as
                // the responding member's Raft address.
                let is_own =
                    listed(id).is_some_and(|member| address::host(&member.peer_address) == address::host(address));
                if *is_shared_address || has_switched {
                    self.shared.insert(address.to_owned());
                } else if is_own {
                    self.shared.remove(address);
                }
                *is_shared_address = self.shared.contains(address);
            }
            Err(SourceError { member: Some(id), .. }) => {
                self.identified.insert(address.to_owned(), id.clone());
            }
            // A server responded here, but without an ID. Mark the address as taken, so that
            // `locate` does not assign it to an arbitrary member.
            Err(SourceError { failure: ConnectFailure::Reported(_), .. }) => {
                self.identified.entry(address.to_owned()).or_default();
            }
            Ok(_) | Err(_) => {}
        }
    }

    fn locate_one(&self, member: &ListedMember, all: &[ListedMember]) -> Option<Location> {
        if let Some(kube) = self.dialer.kube().filter(|_| !member.has_never_started && self.guessed_port.is_some())
            && let Some(pod) = kube.endpoint(
                &[member.address.as_deref().unwrap_or_default(), &member.peer_address, &member.name],
                &self.given,
            )
        {
            return Some(Location::known(&pod));
        }
        let responded =
            self.identified.iter().find(|(address, id)| **id == member.id && !self.shared.contains(*address));
        if let Some(address) = member.address.as_ref().or_else(|| Some(responded?.0)) {
            return Some(Location::known(address));
        }
        let host = address::host(&member.peer_address);
        if member.has_never_started || all.iter().filter(|other| address::host(&other.peer_address) == host).count() > 1
        {
            return None;
        }
        let is_free =
            |address: &String| self.identified.get(address).is_none_or(|id| all.iter().all(|other| other.id != *id));
        if let Some(given) = self.given.iter().find(|given| address::host(given) == host && is_free(given)) {
            return Some(Location::known(given));
        }
        let guess = format!("{host}:{}", self.guessed_port.as_ref()?);
        let is_usable = !member.needs_tls && is_free(&guess) && is_discoverable(&guess, &self.given);
        is_usable.then_some(Location { address: guess, is_guess: true })
    }

    /// Returns the address of each member.
    ///
    /// Some members may have no known address. Some endpoints, such as dead tunnels, may never have
    /// responded. If the two counts are equal, those endpoints are assigned to those members in
    /// order of member name.
    pub(super) fn locate(&self, members: &[ListedMember]) -> Vec<Option<Location>> {
        let mut locations: Vec<_> = members.iter().map(|member| self.locate_one(member, members)).collect();
        let is_spare = |given: &&String| {
            !self.identified.contains_key(*given)
                && locations.iter().flatten().all(|location| location.address != **given)
        };
        let spare: Vec<_> = self.given.iter().filter(is_spare).collect();
        let mut lacking: Vec<_> = members
            .iter()
            .zip(&mut locations)
            .filter(|(member, location)| location.is_none() && !member.has_never_started)
            .collect();
        if spare.len() == lacking.len() {
            lacking.sort_by_key(|(member, _)| &member.name);
            for ((_, location), address) in lacking.into_iter().zip(spare) {
                *location = Some(Location::known(address));
            }
        }
        locations
    }
}
