//! Keeps a node out of its cluster while its data directory may belong to another history.
//!
//! Such a node is *held*: it makes handshakes, but sends and accepts no Raft messages, and does not
//! lead. There are four reasons:
//!
//! - A peer [refuses its store](super::refusals).
//! - It is a new founder, and has not met all the others. One of them may remember an earlier life of
//!   it, in which case an election among empty founders would start a second history.
//! - It has just started, and has not yet tried the address of each member.
//! - It has found a successor of its cluster at such an address. That counts only until the node
//!   has had a leader, so a trial restore cannot stop a cluster that runs. Nor does it count if a
//!   running peer has had a leader beside that successor, so such a cluster survives single restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::KnownPeers;
use super::redial::{CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT};
use super::refusals::Refusals;
use crate::model::provenance::Predecessor;
use crate::raft::{Message, NodeId, format_node_ids};
use crate::transport::alarm::{AlarmKind, Problem};

/// The file that lists the peers that refuse this node, one id on each line.
const REFUSED_FILE: &str = "refused-by";
/// The file that a founder has from its first start until it has met the others.
pub(crate) const MEETING_FILE: &str = "meeting";
/// The file with the address and the id of the successor that this node has found.
const SUPERSEDED_FILE: &str = "superseded";

/// How often a refused node repeats its handshakes. They reveal that a peer that refused it was removed.
const RECHECK_INTERVAL: Duration = Duration::from_secs(3);
/// How often a superseded node looks whether the operator has deleted its file.
const RELEASE_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Successor {
    address: String,
    cluster: u128,
}

impl Successor {
    /// Even an unreadable file holds the node.
    fn parse(text: &str) -> Self {
        let (address, cluster) = text.trim().split_once(' ').unwrap_or_default();
        Self { address: address.to_owned(), cluster: u128::from_str_radix(cluster, 16).unwrap_or(0) }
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
    successor: Option<Successor>,
    /// A successor beside which this cluster has gone on. A restart forgets it, unless a peer remembers.
    pub(super) outlived: Option<u128>,
    /// Whether this run has had a leader, or the operator has told it to ignore the successor.
    is_confirmed: bool,
    pub(super) predecessor: Option<Predecessor>,
}

impl State {
    /// Records that `peer` has saved this node's store id, and remembered no other.
    pub(super) fn answered(&mut self, peer: NodeId) {
        self.unmet.remove(&peer);
    }

    /// Records that the first address of `peer` was dialed.
    pub(super) fn tried(&mut self, peer: NodeId) {
        self.untried.remove(&peer);
    }

    pub(super) fn found_successor(&mut self, address: &str, cluster: u128) {
        if self.outlived != Some(cluster) {
            self.successor.get_or_insert_with(|| Successor { address: address.to_owned(), cluster });
        }
    }

    /// Records that this node's cluster has gone on beside the successor with this id.
    pub(super) fn outlive(&mut self, cluster: u128) {
        self.outlived = Some(cluster);
        self.successor.take_if(|successor| successor.cluster == cluster);
    }

    fn confirm(&mut self) {
        self.is_confirmed = true;
        self.untried.clear();
    }

    /// Records that the cluster works, or is meant to, whatever successor this node has found.
    fn go_on(&mut self) {
        self.confirm();
        if let Some(successor) = &self.successor {
            self.outlive(successor.cluster);
        }
    }

    fn superseded_by(&self) -> Option<&Successor> {
        if self.is_confirmed { None } else { self.successor.as_ref() }
    }

    pub(super) fn is_superseded(&self) -> bool {
        self.superseded_by().is_some()
    }

    /// Whether the other members have no reason yet, or none any more, to trust this node's store.
    pub(super) fn has_doubtful_store(&self) -> bool {
        self.refusals.excludes_node() || !self.unmet.is_empty()
    }

    fn is_held(&self) -> bool {
        self.has_doubtful_store() || self.is_superseded() || !self.untried.is_empty()
    }

    /// Returns what each file should contain. `None` means that it should not exist.
    fn files(&self) -> BTreeMap<&'static str, Option<String>> {
        let refused_by: Vec<_> = self.refusals.0.iter().map(|peer| format!("{}\n", peer.0)).collect();
        BTreeMap::from([
            (REFUSED_FILE, self.refusals.excludes_node().then(|| refused_by.concat())),
            (MEETING_FILE, (!self.unmet.is_empty()).then(String::new)),
            (SUPERSEDED_FILE, self.superseded_by().map(|it| format!("{} {:032x}\n", it.address, it.cluster))),
            (Predecessor::FILE, self.predecessor.map(|predecessor| predecessor.to_string())),
        ])
    }

    /// Returns why the node does not serve. Trying the addresses is too brief to be reported.
    pub(super) fn problem(&self, connected: &[NodeId]) -> Option<Problem> {
        let (kind, reason) = if self.refusals.excludes_node() {
            let accepted_by = format_node_ids(connected.iter().filter(|peer| !self.refusals.0.contains(peer)));
            let accepted = if accepted_by.is_empty() { accepted_by } else { format!(" (accepted by {accepted_by})") };
            let reason = format!(
                "its data directory is not the one known to {}{accepted}: if the others have a leader, use `member \
                 replace`; if not, keep all data and see \"Refused nodes\" in docs/operating/backup.md",
                format_node_ids(&self.refusals.0)
            );
            (AlarmKind::DataDirectory, reason)
        } else if let Some(Successor { address, .. }) = self.superseded_by() {
            let reason = format!("its cluster was restored or recovered as the one at {address}: run `why`");
            (AlarmKind::Superseded { address: address.clone() }, reason)
        } else if !self.unmet.is_empty() {
            let reason = format!(
                "it is a new founder, and waits for {}: start every node in --peers, or run `why` if one is gone permanently",
                format_node_ids(&self.unmet)
            );
            (AlarmKind::Meeting { absent: self.unmet.iter().copied().collect() }, reason)
        } else {
            return None;
        };
        Some(Problem::local(kind, format!("this node neither votes nor serves, because {reason}")))
    }
}

const fn is_from_leader(message: &Message) -> bool {
    matches!(message, Message::AppendEntries(_) | Message::InstallSnapshot(_))
}

/// The [`State`] that all connections of a node share.
pub(super) struct Standing {
    records: Arc<dyn KnownPeers>,
    state: watch::Sender<State>,
    /// Whether the node is held. This and the next are atomics, because every message checks them.
    pub(super) is_held: Arc<AtomicBool>,
    /// Whether no message can change the state any more.
    is_settled: AtomicBool,
}

impl Standing {
    pub(super) fn new(records: Arc<dyn KnownPeers>) -> Self {
        let refused_by = records.read_file(REFUSED_FILE).unwrap_or_default();
        let state = State {
            refusals: Refusals(refused_by.lines().filter_map(|id| id.parse().ok().map(NodeId)).collect()),
            successor: records.read_file(SUPERSEDED_FILE).map(|text| Successor::parse(&text)),
            predecessor: records.read_file(Predecessor::FILE).and_then(|text| Predecessor::parse(&text)),
            ..State::default()
        };
        Self { records, state: watch::Sender::new(state), is_held: Arc::default(), is_settled: AtomicBool::new(false) }
    }

    /// Begins a run of the node, whose cluster has these `others` as members. Returns the task that
    /// keeps the files current.
    pub(super) fn begin(self: &Arc<Self>, others: BTreeSet<NodeId>) -> impl Future<Output = ()> + use<> {
        let is_meeting = self.records.read_file(MEETING_FILE).is_some();
        self.update(|state| {
            state.unmet = if is_meeting { others.clone() } else { BTreeSet::new() };
            state.untried = others;
            state.is_confirmed = false;
        });
        let saved = self.state().files();
        let standing = Arc::clone(self);
        async move {
            // A dial has its own time limits, but the lookup of a name has none.
            let stop_trying = async {
                sleep(CONNECT_TIMEOUT + HANDSHAKE_TIMEOUT).await;
                standing.update(|state| state.untried.clear());
            };
            tokio::join!(stop_trying, standing.keep_files(saved));
        }
    }

    pub(super) fn state(&self) -> watch::Ref<'_, State> {
        self.state.borrow()
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut State)) {
        self.state.send_if_modified(|state| {
            let before = state.clone();
            change(state);
            self.is_held.store(state.is_held(), Relaxed);
            self.is_settled.store(state.is_confirmed && state.unmet.is_empty() && state.successor.is_none(), Relaxed);
            *state != before
        });
    }

    /// Whether the node may send `message`.
    pub(super) fn may_send(&self, message: &Message) -> bool {
        if !self.is_settled.load(Relaxed) && is_from_leader(message) {
            self.update(|state| {
                if !state.is_held() {
                    state.confirm();
                }
            });
        }
        !self.is_held.load(Relaxed)
    }

    /// Whether the node may receive `message`, which comes from a verified peer.
    pub(super) fn may_receive(&self, message: &Message) -> bool {
        if !self.is_settled.load(Relaxed) {
            self.update(|state| {
                // Only a member that has finished meeting sends anything, and it has accepted this node.
                state.unmet.clear();
                let is_from_follower = state.is_confirmed && matches!(message, Message::AppendEntriesReply(_));
                if is_from_leader(message) || is_from_follower {
                    state.go_on();
                }
            });
        }
        !self.is_held.load(Relaxed)
    }

    /// Waits until a peer has refused this node for [`RECHECK_INTERVAL`].
    pub(super) async fn recheck_due(&self) {
        loop {
            // This cannot fail, because `self` owns the channel's sender.
            drop(self.state.subscribe().wait_for(|state| state.refusals.excludes_node()).await);
            sleep(RECHECK_INTERVAL).await;
            if self.state().refusals.excludes_node() {
                return;
            }
        }
    }

    /// Logs and saves each change. `saved` is what the files contain.
    async fn keep_files(&self, mut saved: BTreeMap<&'static str, Option<String>>) {
        let mut changes = self.state.subscribe();
        let mut logged = None;
        loop {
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

            for (name, text) in state.files() {
                if saved[name] != text && self.save(name, text.clone()).await {
                    saved.insert(name, text);
                }
            }

            if saved[SUPERSEDED_FILE].is_none() {
                // This cannot fail, because `self` owns the channel's sender.
                drop(changes.changed().await);
            } else if timeout(RELEASE_INTERVAL, changes.changed()).await.is_err() && self.is_released().await {
                self.update(State::go_on);
            }
        }
    }

    /// Returns whether the file was saved.
    async fn save(&self, name: &'static str, text: Option<String>) -> bool {
        let records = Arc::clone(&self.records);
        let saved = spawn_blocking(move || records.write_file(name, text.as_deref())).await;
        if let Ok(Err(error)) = &saved {
            tracing::error!("cannot save the file `{name}`: {error}");
        }
        matches!(saved, Ok(Ok(())))
    }

    /// Whether the operator has deleted the file that names the successor.
    async fn is_released(&self) -> bool {
        let records = Arc::clone(&self.records);
        matches!(spawn_blocking(move || records.read_file(SUPERSEDED_FILE)).await, Ok(None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::wire::{MemoryPeers, N2, N3};

    fn started() -> Arc<Standing> {
        let standing = Arc::new(Standing::new(Arc::new(MemoryPeers::default())));
        tokio::spawn(standing.begin([N2, N3].into()));
        standing
    }

    fn may_vote(standing: &Standing) -> bool {
        standing.may_receive(&Message::PreVote { last: crate::raft::LogPosition::ZERO })
    }

    #[tokio::test(start_paused = true)]
    async fn node_votes_only_after_it_has_tried_every_member() {
        let standing = started();
        for peer in [N2, N3] {
            assert!(!may_vote(&standing));
            standing.update(|state| state.tried(peer));
        }
        assert!(may_vote(&standing));
    }

    #[tokio::test(start_paused = true)]
    async fn lookup_that_hangs_delays_the_first_vote_by_four_seconds() {
        let standing = started();
        sleep(Duration::from_millis(3_999)).await;
        assert!(!may_vote(&standing));
        sleep(Duration::from_millis(2)).await;
        assert!(may_vote(&standing));
    }
}
