//! Keeps a node out of its cluster while its data directory may belong to another history.
//!
//! Such a node is *held*: it makes handshakes, but sends and accepts no Raft messages, and does not
//! lead. There are four reasons:
//!
//! - A peer [refuses its store](super::refusals).
//! - It is a new founder, and has not met all the others. One of them may remember an earlier life of
//!   it, in which case an election among empty founders would start a second history.
//! - It has just started, and has not yet tried the address of each member.
//! - It is *superseded*: at such an address it has found a successor that its cluster has not
//!   outlived, and it has had no leader since it started. A restart does not end this.
//!
//! # Successors
//!
//! 1. A restored or recovered cluster is a successor only once it has had a leader, because until
//!    then it has no write to protect. A node saves that fact before it sends or accepts an entry.
//!    A sole voter counts from the start, and a copy for drills never does.
//! 2. It succeeds the clusters that it descends from. Clocks only decide between relatives of which
//!    neither descends from the other ([`Lineage::succeeds`]).
//! 3. A cluster *outlives* a successor if the operator deletes the file `superseded` of a member, or
//!    by proof that it runs: a majority has answered heartbeats that were sent after a member found
//!    that successor. A linearizable read is such a proof, and a message from a leader is not.
//! 4. Members tell each other what they have found and outlived, and save what they have outlived.
//! 5. A node gives the cluster's id to a joining node only if it knows of no successor, and its
//!    cluster is not a restore that has yet to elect a leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::KnownPeers;
use super::redial::{CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT};
use super::refusals::Refusals;
use super::successors::{SuccessorId, Successors};
use crate::model::lineage::{Ancestry, Lineage};
use crate::model::provenance::{REFUSED_FILE, SUPERSEDED_FILE};
use crate::model::succession::Sighting;
use crate::model::{Advice, Setting, message};
use crate::raft::{Message, NodeId, format_node_ids};
use crate::transport::alarm::{AlarmKind, Problem};

/// The file that a founder has from its first start until it has met the others.
pub(crate) const MEETING_FILE: &str = "meeting";

/// How often a held node repeats its handshakes, where only they can free it.
const RECHECK_INTERVAL: Duration = Duration::from_secs(3);
/// How often a held node looks whether the operator has deleted its file, and a failed save is repeated.
const FILE_INTERVAL: Duration = Duration::from_millis(500);

/// What a member tells its peers, first and whenever it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StandingReport {
    ancestry: Ancestry,
    unproven: BTreeSet<SuccessorId>,
    outlived: BTreeSet<SuccessorId>,
}

impl StandingReport {
    /// Returns the little that a peer of release 0.8.0 says in its hello.
    pub(crate) fn of_hello(ancestry: Ancestry, outlived: Option<u128>) -> Self {
        Self {
            ancestry,
            unproven: BTreeSet::new(),
            outlived: outlived.map(SuccessorId::any_with).into_iter().collect(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) refusals: Refusals,
    /// The founders that this node waits for. A restart forgets who has answered, because they may
    /// have met another founder's earlier life since.
    unmet: BTreeSet<NodeId>,
    /// The members whose addresses this run has yet to try.
    untried: BTreeSet<NodeId>,
    pub(super) successors: Successors,
    /// Whether this run has had a leader.
    is_confirmed: bool,
    pub(super) ancestry: Ancestry,
    /// Whether the data directory says that the cluster has had a leader.
    is_leader_saved: bool,
}

impl State {
    /// Records that `peer` has saved this node's store id, and remembered no other.
    pub(super) fn answered(&mut self, peer: NodeId) {
        // A new cluster may be founded in place of a restored one, host by host.
        if self.unmet.remove(&peer) {
            self.successors.forget_at(peer);
        }
    }

    /// Records that the first address of `peer` was dialed.
    pub(super) fn tried(&mut self, peer: NodeId) {
        self.untried.remove(&peer);
    }

    pub(super) fn lineage(&self, cluster: u128) -> Lineage {
        Lineage { cluster, ancestry: self.ancestry.clone() }
    }

    pub(super) fn report(&self) -> StandingReport {
        let outlived = self.successors.outlived().clone();
        StandingReport { ancestry: self.ancestry.clone(), unproven: self.successors.unproven(), outlived }
    }

    pub(super) fn learn_from(&mut self, report: StandingReport) {
        self.ancestry.learn_from(&report.ancestry);
        self.successors.outlive(report.outlived);
        self.successors.report(report.unproven);
    }

    /// Records that this node leads or hears a leader, unless it is held.
    fn confirm(&mut self) {
        if self.is_held() {
            return;
        }
        self.is_confirmed = true;
        if self.ancestry.is_unused_restore() {
            self.ancestry.has_had_leader = true;
        }
    }

    const fn is_leader_unsaved(&self) -> bool {
        self.ancestry.has_had_leader && !self.is_leader_saved
    }

    pub(super) fn is_superseded(&self) -> bool {
        // A founder that still waits has no cluster that could have been replaced.
        self.successors.has_found_any() && !self.is_confirmed && self.unmet.is_empty()
    }

    /// Returns the successor to which this node has given way.
    pub(super) fn superseded_by(&self) -> Option<Sighting> {
        if self.is_superseded() { self.successors.sighting() } else { None }
    }

    pub(super) fn may_recruit(&self) -> bool {
        self.untried.is_empty() && !self.successors.has_found_any() && !self.ancestry.is_unused_restore()
    }

    /// Whether the other members have no reason yet, or none any more, to trust this node's store.
    pub(super) fn has_doubtful_store(&self) -> bool {
        self.refusals.excludes_node() || !self.unmet.is_empty()
    }

    fn is_held(&self) -> bool {
        self.has_doubtful_store() || self.is_superseded() || !self.untried.is_empty()
    }

    /// Returns what each file should contain, in the order of writing. `None` means that it should
    /// not exist.
    fn files(&self) -> Vec<(&'static str, Option<String>)> {
        let refused_by: Vec<_> = self.refusals.0.iter().map(|peer| format!("{}\n", peer.0)).collect();
        let mut files = vec![
            (REFUSED_FILE, self.refusals.excludes_node().then(|| refused_by.concat())),
            (MEETING_FILE, (!self.unmet.is_empty()).then(String::new)),
        ];
        files.extend(self.ancestry.files());
        files.extend(self.successors.files(self.is_superseded()));
        files
    }

    /// Ends the hold whose file the operator has deleted.
    fn unblock(&mut self, file: &str) {
        if file == SUPERSEDED_FILE {
            self.successors.outlive_found();
        } else {
            // A peer that still refuses this node must get the chance to say so before it votes.
            self.untried.append(&mut self.refusals.0);
        }
    }

    /// Returns why the node does not serve. Trying the addresses is too brief to be reported.
    pub(super) fn problem(&self, connected: &[NodeId]) -> Option<Problem> {
        let (kind, reason) = if self.refusals.excludes_node() {
            let accepted_by = format_node_ids(connected.iter().filter(|peer| !self.refusals.0.contains(peer)));
            let accepted = if accepted_by.is_empty() { accepted_by } else { format!(" (accepted by {accepted_by})") };
            let refused_by = format_node_ids(&self.refusals.0);
            let reason = message![
                "its data directory is not the one known to {refused_by}{accepted}: if the others have a leader, ",
                Advice::ReplaceMember,
                "; if not, keep all data and see \"Refused nodes\" in docs/operating/backup.md"
            ];
            (AlarmKind::DataDirectory, reason)
        } else if let Some(Sighting { address, .. }) = self.superseded_by() {
            let reason = message![
                "it has found a newer cluster at {address}, restored or recovered from its own: ",
                Advice::AskWhy
            ];
            (AlarmKind::Superseded { address }, reason)
        } else if !self.unmet.is_empty() {
            let unmet = format_node_ids(&self.unmet);
            let reason = message![
                "it is a new founder, and waits for {unmet}: start every node in ",
                Setting::Peers,
                ", or ",
                Advice::AskWhy,
                " if one is gone permanently"
            ];
            (AlarmKind::Meeting { absent: self.unmet.iter().copied().collect() }, reason)
        } else {
            return None;
        };
        Some(Problem::local(kind, message!["this node neither votes nor serves, because ", reason]))
    }
}

const fn is_from_leader(message: &Message) -> bool {
    matches!(message, Message::AppendEntries(_) | Message::InstallSnapshot(_))
}

/// The text of each file, or `None` if it does not exist.
type Files = BTreeMap<&'static str, Option<String>>;

/// The [`State`] that all connections of a node share.
pub(super) struct Standing {
    records: Arc<dyn KnownPeers>,
    state: watch::Sender<State>,
    /// Whether the node is held. This and the next are atomics, because every message checks them.
    pub(super) is_held: Arc<AtomicBool>,
    /// Whether no message can change the state any more, or has to wait for a file.
    is_settled: AtomicBool,
}

impl Standing {
    pub(super) fn new(records: Arc<dyn KnownPeers>) -> Self {
        let refused_by = records.read_file(REFUSED_FILE).unwrap_or_default();
        let ancestry = Ancestry::read(|name| records.read_file(name));
        let state = State {
            refusals: Refusals(refused_by.lines().filter_map(|id| id.parse().ok().map(NodeId)).collect()),
            successors: Successors::read(|name| records.read_file(name)),
            is_leader_saved: ancestry.has_had_leader,
            ancestry,
            ..State::default()
        };
        Self { records, state: watch::Sender::new(state), is_held: Arc::default(), is_settled: AtomicBool::new(false) }
    }

    /// Begins a run of the node, whose cluster has these `others` as members. Returns the task that
    /// keeps the files current.
    pub(super) fn begin(self: &Arc<Self>, others: BTreeSet<NodeId>) -> impl Future<Output = ()> + use<> {
        let names = State::default().files().into_iter().map(|(name, _)| name);
        let saved: Files = names.map(|name| (name, self.records.read_file(name))).collect();
        self.update(|state| {
            state.unmet = if saved[MEETING_FILE].is_some() { others.clone() } else { BTreeSet::new() };
            state.untried = others;
            state.is_confirmed = false;
        });
        let standing = Arc::clone(self);
        async move {
            tokio::join!(standing.limit_trying(), standing.keep_files(saved));
        }
    }

    pub(super) fn state(&self) -> watch::Ref<'_, State> {
        self.state.borrow()
    }

    pub(super) fn changes(&self) -> watch::Receiver<State> {
        self.state.subscribe()
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut State)) {
        self.state.send_if_modified(|state| {
            let before = state.clone();
            change(state);
            self.is_held.store(state.is_held(), Relaxed);
            self.is_settled.store(state.is_confirmed && !state.is_leader_unsaved(), Relaxed);
            *state != before
        });
    }

    async fn wait_for(&self, condition: impl FnMut(&State) -> bool) {
        // This cannot fail, because `self` owns the channel's sender.
        drop(self.state.subscribe().wait_for(condition).await);
    }

    /// Whether the node may send `message`.
    pub(super) fn may_send(&self, message: &Message) -> bool {
        if !self.is_settled.load(Relaxed) && is_from_leader(message) {
            self.update(State::confirm);
            if self.state().is_leader_unsaved() {
                return false;
            }
        }
        !self.is_held.load(Relaxed)
    }

    /// Whether the node may receive `message`, which comes from a verified peer.
    pub(super) fn may_receive(&self, message: &Message) -> bool {
        if !self.is_settled.load(Relaxed) {
            // Only a member that has finished meeting sends anything, and it has accepted this node.
            self.update(|state| state.unmet.clear());
        }
        self.may_send(message)
    }

    /// Waits until this node can help to prove that its cluster runs beside some successors, and
    /// returns them.
    pub(super) async fn unproven(&self) -> BTreeSet<SuccessorId> {
        self.wait_for(|state| !state.is_held() && !state.successors.unproven().is_empty()).await;
        self.state().successors.unproven()
    }

    /// Waits until the handshake with a peer is worth repeating. That reveals that a member that
    /// refuses this node was removed, and what a peer that sends no reports has outlived.
    pub(super) async fn recheck_due(&self, peer_sends_reports: bool) {
        let is_due = |state: &State| state.refusals.excludes_node() || (state.is_superseded() && !peer_sends_reports);
        loop {
            self.wait_for(is_due).await;
            sleep(RECHECK_INTERVAL).await;
            if is_due(&self.state()) {
                return;
            }
        }
    }

    /// A dial has its own time limits, but the lookup of a name has none.
    async fn limit_trying(&self) {
        loop {
            self.wait_for(|state| !state.untried.is_empty()).await;
            let all_tried = self.wait_for(|state| state.untried.is_empty());
            if timeout(CONNECT_TIMEOUT + HANDSHAKE_TIMEOUT, all_tried).await.is_err() {
                self.update(|state| state.untried.clear());
            }
        }
    }

    /// Logs and saves each change, and notices deleted files. `saved` is what the files contain.
    async fn keep_files(&self, mut saved: Files) {
        let mut changes = self.state.subscribe();
        let mut logged = None;
        let mut failure = None;
        loop {
            for name in [SUPERSEDED_FILE, REFUSED_FILE] {
                if saved[name].is_some() && self.is_deleted(name).await {
                    saved.insert(name, None);
                    self.update(|state| state.unblock(name));
                }
            }

            let state = changes.borrow_and_update().clone();
            let problem = state.problem(&[]);
            match &problem {
                _ if problem == logged => {}
                // Every new cluster waits for a moment.
                Some(Problem { kind: AlarmKind::Meeting { .. }, text, .. }) => tracing::info!("{text}"),
                Some(Problem { text, .. }) => tracing::warn!("{text}"),
                None => tracing::info!("this node now votes and serves"),
            }
            logged = problem;

            let error = self.save(&state, &mut saved).await.err();
            match &error {
                None => self.update(|now| now.is_leader_saved = state.ancestry.has_had_leader),
                Some(text) if error != failure => tracing::error!("{text}"),
                Some(_) => {}
            }
            failure = error;

            // Waiting cannot fail, because `self` owns the channel's sender.
            if failure.is_some() || saved[SUPERSEDED_FILE].is_some() || saved[REFUSED_FILE].is_some() {
                drop(timeout(FILE_INTERVAL, changes.changed()).await);
            } else {
                drop(changes.changed().await);
            }
        }
    }

    /// Writes the files that differ from `state`, up to the first one that fails.
    async fn save(&self, state: &State, saved: &mut Files) -> Result<(), String> {
        for (name, text) in state.files() {
            if saved[name] == text {
                continue;
            }
            let (records, new) = (Arc::clone(&self.records), text.clone());
            let written = spawn_blocking(move || records.write_file(name, new.as_deref())).await;
            written
                .map_err(|error| error.to_string())?
                .map_err(|error| format!("cannot save the file `{name}`: {error}"))?;
            saved.insert(name, text);
        }
        Ok(())
    }

    async fn is_deleted(&self, name: &'static str) -> bool {
        let records = Arc::clone(&self.records);
        matches!(spawn_blocking(move || records.read_file(name)).await, Ok(None))
    }
}

#[cfg(test)]
mod tests;
