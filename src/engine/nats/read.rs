//! Converts the replies from a NATS server's monitoring port into readings.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::ELECTION_TIMEOUT_US;
use crate::engine::polled::json::{self, go_duration};
use crate::engine::polled::reading::{ClusterAlarm, ListedFollower, ListedMember, RaftPosition, SourceReading};
use crate::model::{AlarmKind, Cause, PeerContact};
use crate::raft::Role;
use crate::util::text::clip;
use crate::util::time::ClusterDuration;

/// The reply of `/raftz`: groups by account and by their internal name. They are boxed because even
/// the smallest map allocates room for eleven values.
pub(crate) type Raftz = BTreeMap<String, BTreeMap<String, Box<RaftzGroup>>>;

/// One server's view of one group.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct RaftzGroup {
    pub(super) id: String,
    state: String,
    pub(super) quorum_needed: usize,
    pub(super) committed: u64,
    applied: u64,
    pub(super) leader: Option<String>,
    pub(super) leader_since: Option<String>,
    pub(super) term: u64,
    voted_for: Option<String>,
    pterm: u64,
    pindex: u64,
    #[serde(default)]
    catching_up: bool,
    /// Whether the replica has paused applying entries to copy messages from the leader.
    #[serde(default)]
    paused: bool,
    wal: Option<Wal>,
    wal_error: Option<Box<RawValue>>,
    #[serde(default)]
    peers: BTreeMap<String, Peer>,
}

#[derive(Clone, Debug, Deserialize)]
struct Wal {
    last_ts: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
struct Peer {
    #[serde(default)]
    name: String,
    last_replicated_index: Option<u64>,
    last_seen: Option<String>,
}

/// The reply of `/routez`. It can list several routes to the same server.
#[derive(Debug, Deserialize)]
pub(crate) struct Routez {
    #[serde(default)]
    pub server_name: String,
    pub(super) routes: Vec<Route>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Route {
    pub(super) rid: u64,
    pub(super) remote_id: String,
    pub(super) remote_name: String,
    pub(super) rtt: String,
    pub(super) in_bytes: u64,
    pub(super) out_bytes: u64,
}

/// The peers to which a server has a route, which is the NATS term for a direct connection within a
/// cluster.
#[derive(Debug)]
pub(crate) struct Routes {
    peers: BTreeSet<String>,
    /// How long ago any data arrived from a peer, if the console has seen that happen.
    received_ago_us: BTreeMap<String, u64>,
    /// Whether `peers` lists every reachable server. If not, others may be reachable through NATS
    /// gateways or leaf nodes.
    is_complete: bool,
}

impl Routes {
    pub(crate) fn new(routez: &Routez, received_ago_us: BTreeMap<String, u64>, is_complete: bool) -> Self {
        Self {
            peers: routez.routes.iter().map(|route| peer_id(&route.remote_name)).collect(),
            received_ago_us,
            is_complete,
        }
    }

    fn may_reach(&self, id: &str) -> bool {
        !self.is_complete || self.peers.contains(id)
    }
}

/// The Raft id that a server derives from its name.
pub(crate) fn peer_id(name: &str) -> String {
    const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    digest(&SHA256, name.as_bytes()).as_ref()[..8]
        .iter()
        .map(|byte| char::from(DIGITS[usize::from(byte % 62)]))
        .collect()
}

impl RaftzGroup {
    /// Returns when the last entry was stored, in RFC 3339.
    pub(super) fn written_at(&self) -> Option<&str> {
        self.wal.as_ref()?.last_ts.as_deref()
    }

    pub(super) fn peer_ids(&self) -> impl Iterator<Item = &String> {
        self.peers.keys()
    }

    const fn is_copying(&self) -> bool {
        self.catching_up || self.paused
    }

    /// Returns the time since the server heard from a peer from which this replica expects messages.
    ///
    /// Heartbeats can wait for minutes behind other data on a route. If they are overdue, the
    /// arrival of that data therefore counts as contact.
    fn contact_us(&self, id: &String, leader: Option<&String>, routes: &Routes) -> Option<u64> {
        if !routes.may_reach(id) {
            return None;
        }
        let data_us = routes.received_ago_us.get(id).copied().filter(|us| *us < ELECTION_TIMEOUT_US);
        // On NATS 2.10, a replica forgets its leader while it copies from it.
        if leader.is_none() && self.is_copying() {
            return data_us;
        }
        // Followers do not exchange messages.
        if self.state != "LEADER" && leader != Some(id) {
            return None;
        }
        let seen_us = go_duration(self.peers.get(id)?.last_seen.as_deref()?)?;
        Some(if seen_us > ELECTION_TIMEOUT_US { data_us.unwrap_or(seen_us) } else { seen_us })
    }

    fn problems(&self, routes: &Routes) -> Vec<(Cause, String)> {
        let log_error = self.wal_error.as_ref().map(|error| {
            let error: serde_json::Value = json::parse(error.get().as_bytes()).unwrap_or_default();
            (Cause::LogError, format!("its log has the error {}", clip(&error.to_string(), 200)))
        });
        let catching_up =
            self.is_copying().then(|| (Cause::CatchingUp, "it is copying missed messages from the leader".to_owned()));
        let is_alone = self.quorum_needed > 1 && routes.is_complete && routes.peers.is_empty();
        let alone = is_alone.then(|| (Cause::Disconnected, "it has no route to any other server".to_owned()));
        log_error.into_iter().chain(alone).chain(catching_up).collect()
    }

    /// Converts the group state on the server `name` into a reading.
    ///
    /// A leader that has lost its majority keeps reporting `LEADER` for up to 20 s. The reading
    /// shows such a server as a follower without a leader, and includes an alarm.
    pub(crate) fn reading(&self, name: &str, routes: &Routes) -> SourceReading {
        let is_connected = |id: &str| routes.may_reach(id);
        let peers = || self.peers.iter().filter(|(id, _)| **id != self.id);
        let age_us = |id: &str| go_duration(self.peers.get(id)?.last_seen.as_deref()?);
        let mut ages: Vec<_> = peers().filter_map(|(id, _)| age_us(id)).chain([0]).collect();
        ages.sort_unstable();
        let majority_us = ages.get(self.quorum_needed.saturating_sub(1)).copied();
        let is_cut_off = majority_us.is_some_and(|us| us > 2 * ELECTION_TIMEOUT_US)
            || peers().filter(|(id, _)| is_connected(id)).count() + 1 < self.quorum_needed;
        let (role, leader) = match self.state.as_str() {
            "LEADER" if !is_cut_off => (Role::Leader, Some(self.id.clone())),
            "CANDIDATE" => (Role::Candidate, None),
            _ => (
                Role::Follower,
                self.leader.clone().filter(|id| self.peers.contains_key(id) && *id != self.id && is_connected(id)),
            ),
        };
        let follower = |(id, peer): (&String, &Peer)| ListedFollower {
            id: id.clone(),
            match_index: peer.last_replicated_index,
            next_index: None,
            mode: None,
            silent_us: age_us(id),
        };
        // A leader uses the time since it heard from a majority. A follower uses the time since it
        // heard from any peer, because that peer was its leader.
        let last_contact_us = if self.state == "LEADER" { majority_us } else { ages.get(1).copied() };
        let position = RaftPosition {
            term: Some(self.term),
            vote: self.voted_for.clone().filter(|id| !id.is_empty()),
            reports_leader: true,
            commit: Some(self.committed),
            last: Some((self.pindex, self.pterm)),
            followers: (role == Role::Leader).then(|| peers().map(follower).collect()),
            leader_silent_us: leader.as_deref().and_then(age_us).or(last_contact_us).or(Some(0)),
            peer_contact_us: peers()
                .filter_map(|(id, _)| Some((id.clone(), self.contact_us(id, leader.as_ref(), routes)?)))
                .collect(),
            leader,
            ..RaftPosition::with_role(role)
        };
        let member =
            |id: &str, name: &str| ListedMember { id: id.into(), name: name.into(), ..ListedMember::default() };
        let alarm = |text: &str| ClusterAlarm { kind: AlarmKind::Other, member: None, text: text.to_owned() };
        let alarms = match self.state.as_str() {
            "LEADER" if is_cut_off => vec![alarm("it still reports LEADER, but cannot reach a majority")],
            "CLOSED" => vec![alarm("it has shut down this Raft group; check its log")],
            _ => Vec::new(),
        };
        let contact = |id: &String| {
            let contact = if routes.peers.contains(id) {
                PeerContact::Connected
            } else if routes.is_complete {
                PeerContact::Lost
            } else {
                let age_us = *position.peer_contact_us.get(id)?;
                if age_us > 2 * ELECTION_TIMEOUT_US {
                    PeerContact::Lost
                } else {
                    PeerContact::Within(ClusterDuration::from_micros(age_us))
                }
            };
            Some((id.clone(), contact))
        };
        SourceReading {
            peers: peers().filter_map(|(id, _)| contact(id)).collect(),
            problems: self.problems(routes),
            member: Some(self.id.clone()),
            position: Some(position),
            applied: Some(self.applied),
            members: Some(peers().map(|(id, peer)| member(id, &peer.name)).chain([member(&self.id, name)]).collect()),
            alarms: Some(alarms),
            pre_vote: Some(false),
            ..SourceReading::default()
        }
    }
}
