//! Finds the address to poll for each member, for engines whose member lists do not have it.

use std::collections::BTreeMap;

use super::reading::ListedMember;
use crate::transport::address;

#[derive(Debug)]
pub struct MemberAddresses {
    given: Vec<String>,
    /// The member that last responded at each address.
    identified: BTreeMap<String, String>,
}

impl MemberAddresses {
    #[must_use]
    pub fn new(given: &[String]) -> Self {
        Self { given: given.to_vec(), identified: BTreeMap::new() }
    }

    pub fn identify(&mut self, address: &str, member: &str) {
        self.identified.insert(address.to_owned(), member.to_owned());
    }

    /// Gives members without an address the one at which they responded. Failing that, and with
    /// `guess`, it is their Raft host with the port of the given addresses. If as many members as
    /// given addresses remain, they are paired in order.
    pub fn complete(&self, members: &mut [ListedMember], guess: bool) {
        let hosts: Vec<_> = members.iter().map(|member| address::host(&member.peer_address).to_owned()).collect();
        let port = self.given.first().and_then(|first| first.rsplit(':').next()).filter(|_| guess);
        for (member, host) in members.iter_mut().zip(&hosts).filter(|(member, _)| member.address.is_none()) {
            let known = self.identified.iter().find(|(_, id)| **id == member.id).map(|(address, _)| address.clone());
            let is_alone = !host.is_empty() && hosts.iter().filter(|other| *other == host).count() == 1;
            let given = || self.given.iter().find(|given| address::host(given) == host).cloned();
            let guessed = || {
                port.map(|port| format!("{host}:{port}"))
                    .filter(|it| address::check(it, address::Purpose::Connect).is_ok())
            };
            member.address = known.or_else(|| given().or_else(guessed).filter(|_| is_alone));
        }
        let is_spare = |given: &&String| {
            !self.identified.contains_key(*given) && members.iter().all(|it| it.address.as_ref() != Some(given))
        };
        let spare: Vec<_> = self.given.iter().filter(is_spare).collect();
        let mut lacking: Vec<_> = members.iter_mut().filter(|member| member.address.is_none()).collect();
        if spare.len() == lacking.len() {
            lacking.sort_by(|one, other| one.name.cmp(&other.name));
            for (member, address) in lacking.into_iter().zip(spare) {
                member.address = Some(address.clone());
            }
        }
    }
}
