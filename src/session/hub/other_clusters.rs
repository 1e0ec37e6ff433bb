//! Chooses one cluster if the endpoints belong to several, and detects the nodes of the others.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::nodes::Node;
use crate::model::lineage::Lineage;
use crate::model::origin::Origin;
use crate::model::provenance::Provenance;
use crate::model::split::Claim;
use crate::model::{Alarm, AlarmKind, Polling};
use crate::raft::{NodeId, Role};
use crate::session::member::{MemberSnapshot, MemberState};
use crate::transport::cluster_id;

/// What identifies a cluster.
#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) id: u128,
    pub(super) name: String,
    provenance: Provenance,
}

impl Cluster {
    pub(super) fn of(node: &Node) -> Option<Self> {
        let identity = node.snapshot.identity.as_ref()?;
        let (id, name) = identity.cluster.clone()?;
        Some(Self { id, name, provenance: identity.provenance.clone() })
    }

    /// Whether a node may belong to this cluster. Returns false if it has not said yet.
    pub(super) fn has(&self, snapshot: &MemberSnapshot) -> bool {
        snapshot.identity.as_ref().is_some_and(|identity| {
            let has_id = identity.cluster.as_ref().is_some_and(|(id, _)| *id == self.id);
            has_id && !self.provenance.is_separate_from(&identity.provenance)
        })
    }

    /// Adds what the nodes of this cluster know about it.
    pub(super) fn learn_from(&mut self, all: &[Node]) {
        for node in all {
            if self.has(&node.snapshot)
                && let Some(identity) = &node.snapshot.identity
            {
                self.provenance.learn_from(&identity.provenance);
            }
        }
    }

    pub(super) fn origin(&self) -> Origin {
        Origin { cluster: self.id, stores: self.provenance.stores.clone() }
    }

    fn lineage(&self) -> Lineage {
        Lineage { cluster: self.id, ancestry: self.provenance.ancestry.clone() }
    }
}

/// Returns two counts by which to rank the cluster of `node`: its connected nodes, and the members
/// that `node` lists. No nodes count for a cluster that has given way to its successor, or for a
/// restore that has had no leader.
pub(super) fn support(node: &Node, all: &[Node]) -> (usize, usize) {
    let cluster = Cluster::of(node);
    if cluster.as_ref().is_some_and(|cluster| cluster.provenance.ancestry.is_unused_restore()) {
        return (0, node.members().count());
    }
    let mut connected = 0;
    for other in all.iter().filter(|other| other.is_live()) {
        let Some(cluster) = &cluster else {
            connected += usize::from(Cluster::of(other).is_none());
            continue;
        };
        if cluster.has(&other.snapshot) && is_superseded(other) {
            return (0, node.members().count());
        }
        connected += usize::from(cluster.has(&other.snapshot));
    }
    (connected, node.members().count())
}

fn is_superseded(node: &Node) -> bool {
    node.snapshot.identity.as_ref().is_some_and(|identity| identity.provenance.is_superseded)
}

/// Returns the cluster with the most [`support`] in `all`. A tie goes to the one that appears first.
pub(super) fn most_common(all: &[Node]) -> Option<Cluster> {
    let known = all.iter().rev().filter(|node| Cluster::of(node).is_some());
    known.max_by_key(|node| support(node, all)).and_then(Cluster::of)
}

/// The reports against which a node is checked before anything is sent to it.
#[derive(Default)]
pub(super) struct Witnesses {
    cluster: Option<Cluster>,
    states: Vec<Arc<MemberState>>,
}

impl Witnesses {
    /// Takes the reports of the cluster's connected nodes, and those of others that are still true.
    pub(super) fn new(all: &[Node], cluster: &Cluster) -> Self {
        let mut states: Vec<Arc<MemberState>> = Vec::new();
        for node in all.iter().filter(|node| cluster.has(&node.snapshot)) {
            if let Some(state) = &node.snapshot.state
                && state.claim().is_some_and(|claim| node.is_live() || claim.is_committed)
                && !(node.is_shared() && all.iter().any(|other| other.is_direct() && other.id() == node.id()))
            {
                states.push(Arc::clone(state));
            }
        }
        Self { cluster: Some(cluster.clone()), states }
    }

    fn claims(&self) -> Vec<Claim<'_>> {
        self.states.iter().filter_map(|state| state.claim()).collect()
    }

    /// Whether the node with this report must not be picked as the leader, or for a local read.
    pub(super) fn overrule(&self, snapshot: &MemberSnapshot) -> bool {
        let has_named_cluster = snapshot.identity.as_ref().is_some_and(|identity| identity.cluster.is_some());
        if has_named_cluster && self.cluster.as_ref().is_some_and(|cluster| !cluster.has(snapshot)) {
            return true;
        }
        let claim = snapshot.state.as_ref().and_then(|state| state.claim());
        claim.is_some_and(|claim| claim.overruled_by(&self.claims()).is_some())
    }

    /// Returns the leader of the second cluster that an overruled node belongs to. Returns `None`
    /// if the node may just be out of date, like a former leader that was cut off.
    fn second_leader(&self, node: &Node) -> Option<NodeId> {
        let claims = self.claims();
        let claim = node.snapshot.state.as_ref().filter(|_| node.is_live())?.claim()?;
        claim.overruled_by(&claims)?;
        let leader = claims.iter().find(|it| Some(it.id) == claim.leader && it.leader == claim.leader)?;
        let witness = leader.overruled_by(&claims)?;
        let term = |id: NodeId| self.states.iter().find(|state| state.id == id)?.report.as_ref()?.term;
        (leader.leads_majority(&claims) || term(leader.id) > term(witness.id)).then_some(leader.id)
    }
}

/// Returns whether `node` lists none of the voters that the nodes in `all` most commonly list. In
/// engines that have no cluster ID, this shows that it belongs to another cluster.
fn is_outsider(node: &Node, all: &[Node]) -> bool {
    fn voters(node: &Node) -> Option<&[NodeId]> {
        // A node that knows no leader may report a member list that is only a guess.
        let has_leader = node.snapshot.report()?.leader.is_some() && node.snapshot.report()?.term.is_some();
        (node.is_live() && node.polled().is_some() && has_leader).then_some(node.configuration()?.voters())
    }
    let Some(ours) = voters(node) else { return false };
    let lists = || all.iter().rev().filter_map(voters);
    let usual = lists().max_by_key(|list| (lists().filter(|other| other == list).count(), list.len()));
    usual.is_some_and(|usual| ours.iter().all(|voter| !usual.contains(voter)))
}

/// Returns an alarm if the cluster has far fewer voters than there are addresses in `given`. This
/// happens when one member was restored as a new cluster and the others are down.
///
/// The check applies only to external engines that report a single database. In other engines,
/// small groups and recovered single-node clusters are normal.
pub(super) fn too_small(all: &[Node], given: &[String]) -> Option<Alarm> {
    let live = || all.iter().filter(|node| node.is_live());
    let leader = live().find(|node| node.snapshot.report().is_some_and(|report| report.role == Some(Role::Leader)))?;
    let report = leader.snapshot.report().filter(|it| it.vitals.polling.is_some() && it.vitals.database.is_some())?;
    let listed = report.configuration.as_ref()?.voters().len();
    // A restored etcd 3.5.0 can still list its former peers, but does not replicate to them.
    let members = report.followers.as_ref().map_or(listed, |followers| listed.min(followers.len() + 1));
    let is_lost = |node: &&Node| given.contains(&node.address) && node.id().is_none();
    let lost: Vec<_> = all.iter().filter(is_lost).map(|node| node.address.as_str()).collect();
    if members == 0 || 2 * members >= given.len() || 2 * lost.len() <= given.len() {
        return None;
    }
    let text = format!(
        "most endpoints do not respond ({}), and {} lists so few members that it may be another cluster: list only members of \
         the one that you mean",
        lost.join(", "),
        leader.address
    );
    Some(Alarm::of_kind(leader.id()?, AlarmKind::OtherCluster { is_member: false }, text))
}

/// Whether most of the `given` addresses lead to a leader and its followers, and that leader lists all
/// the others as its members.
pub(super) fn only_spare_members_are_silent(all: &[Node], given: &[String]) -> bool {
    let leads = |node: &&Node| node.snapshot.report().is_some_and(|report| report.role == Some(Role::Leader));
    let Some(leader) = all.iter().filter(|node| node.is_direct()).find(leads) else { return false };
    let is_listed = |address: &String| leader.members().any(|it| it.control_address.as_ref() == Some(address));

    let mut agreeing = BTreeSet::new();
    for node in all.iter().filter(|node| given.contains(&node.address)) {
        let follows = node.snapshot.report().is_some_and(|report| report.leader == leader.id());
        if node.is_direct() && follows {
            agreeing.extend(node.id());
        } else if node.is_live() || !is_listed(&node.address) {
            return false;
        }
    }

    // Our own nodes raise an alarm about a stranger or a successor at a member's address.
    let mut alarms = all.iter().filter_map(|node| node.snapshot.state.as_ref()).flat_map(|state| &state.alarms);
    let is_calm = alarms.all(|alarm| matches!(alarm.kind, AlarmKind::Access | AlarmKind::CertificateExpiry));
    2 * agreeing.len() > given.len() && is_calm
}

fn polling(node: &Node) -> Option<&Polling> {
    node.snapshot.report()?.vitals.polling.as_ref()
}

/// Whether enough has been read at an address to tell its server from another with the same ID.
pub(super) fn is_comparable(node: &Node) -> bool {
    polling(node).is_none_or(|polling| polling.is_warm || polling.uptime.is_some())
}

/// Whether two addresses with one member ID lead to different servers, as after a backup was
/// restored with the same flags on every host.
///
/// That shows if they list themselves differently, or started at different times. A restart between
/// the two readings would look like the latter, so both must have been running at the older reading.
fn are_twins(one: &Node, other: &Node) -> bool {
    if one.id() != other.id() || !one.is_direct() || !other.is_direct() {
        return false;
    }
    let (Some(first), Some(second)) = (polling(one), polling(other)) else { return false };
    if first.started_unix_ms.is_none() || second.started_unix_ms.is_none() {
        return false;
    }
    let entries = [one, other].map(|node| node.polled().and_then(|polled| polled.own_entry.as_ref()));
    if let [Some(first), Some(second)] = entries
        && first != second
    {
        return true;
    }
    let shorter_uptime = first.uptime.min(second.uptime);
    let older_reading = first.counters_age.max(second.counters_age);
    first.started_unix_ms != second.started_unix_ms && shorter_uptime > older_reading
}

/// Returns what a node that has given way knows about its successor, which may be the session's cluster.
pub(super) fn succession_alarm(node: &Node, ours: &Cluster) -> Option<Alarm> {
    let id = node.id()?;
    let mut facts = Box::new(node.snapshot.identity.as_ref()?.provenance.succession.clone()?);
    let is_member = ours.has(&node.snapshot);
    let text = if is_member {
        format!("{id} has given way, and {}", facts.sighting)
    } else {
        facts.sighting.shared = ours.lineage().last_shared_with(&Cluster::of(node)?.lineage());
        format!("the log of the old node at {} ends with entry {}", node.address, facts.last)
    };
    Some(Alarm::of_kind(id, AlarmKind::Succession { facts, is_member }, text))
}

/// Returns an alarm if the node belongs to a different cluster.
pub(super) fn alarm(node: &Node, all: &[Node], witnesses: &Witnesses, ours: &Cluster) -> Option<Alarm> {
    let id = node.id()?;
    let address = &node.address;
    let name = &ours.name;
    let theirs = Cluster::of(node)?;
    let is_ours = ours.has(&node.snapshot);
    if ours.lineage().succeeds(&theirs.lineage()) {
        let has_given_way = is_superseded(node);
        let state = if has_given_way { "it neither votes nor serves" } else { "it may still serve old data" };
        let text = format!("{address} is {id} of the cluster that this one has replaced; {state}");
        return Some(Alarm::of_kind(id, AlarmKind::Predecessor { address: address.clone(), has_given_way }, text));
    }
    if theirs.lineage().succeeds(&ours.lineage()) {
        let text = format!("{address} is {id} of a newer cluster, which was restored or recovered later than this one");
        return Some(Alarm::of_kind(id, AlarmKind::Successor { address: address.clone() }, text));
    }
    if theirs.id != ours.id && theirs.provenance.ancestry.is_unused_restore() {
        let text =
            format!("{address} is {id} of another cluster, which was restored from a backup and has had no leader");
        return Some(Alarm::of_kind(id, AlarmKind::UnusedRestore { address: address.clone() }, text));
    }
    let mut earlier = all.iter().take_while(|other| other.address != *address);
    let text = if let Some(twin) = earlier.find(|other| is_ours && are_twins(other, node)) {
        format!("{address} has the ids of the server at {}, but is another server, and is ignored", twin.address)
    } else if is_ours && is_outsider(node, all) {
        format!(
            "{address} is {id} of another cluster with the same name ({name}) and is ignored; the two have no member in common"
        )
    } else if is_ours {
        let verb = if witnesses.second_leader(node)? == id { "leads" } else { "belongs to" };
        format!("{address} is {id}, which {verb} another cluster with the id of {name}, and is ignored")
    } else if theirs.name == *name {
        let difference = if node.polled().is_some() {
            "their ids differ"
        } else if theirs.id == ours.id {
            "the two were bootstrapped or restored separately"
        } else {
            cluster_id::difference(ours.id, theirs.id)
        };
        format!("{address} is {id} of another cluster with the same name ({name}) and is ignored; {difference}")
    } else {
        format!("{address} is {id} of another cluster ({}), not of {name}, and is ignored", theirs.name)
    };
    Some(Alarm::of_kind(id, AlarmKind::OtherCluster { is_member: false }, text))
}
