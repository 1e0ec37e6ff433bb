//! An in-process openraft cluster with an in-memory log and a state machine that counts bytes.
//!
//! Commands are not copied, appends are pipelined, and the snapshot settings match raft-tui's. All
//! other settings are defaults.
#![expect(clippy::unused_async_trait_impl, reason = "a store in memory never waits, but the traits are async")]

use std::collections::{BTreeSet, VecDeque};
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::network::v2::RaftNetworkV2;
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf};
use openraft::{
    Config, EntryPayload, RaftLogReader, RaftNetworkFactory, RaftSnapshotBuilder, SnapshotPolicy, StoredMembership,
};
use raft_tui::raft::{Configuration, NodeId, Options};
use raft_tui::util::sync::lock;

use super::{NODES, Submit};

const ELECTED_WITHIN: Duration = Duration::from_secs(10);

openraft::declare_raft_types!(Types: D = Command, R = (), Node = ());

type Node = openraft::Raft<Types, Counter>;
type Snapshot = SnapshotOf<Types, u64>;
type Answer<T> = Result<T, RPCError<Types>>;

#[derive(Clone, Debug)]
struct Command(Bytes);

impl fmt::Display for Command {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} bytes", self.0.len())
    }
}

#[derive(Default)]
struct Log {
    vote: Option<VoteOf<Types>>,
    purged: Option<LogIdOf<Types>>,
    entries: VecDeque<EntryOf<Types>>,
}

impl Log {
    /// Returns the number of entries before `index`.
    fn below(&self, index: u64) -> usize {
        let first = self.entries.front().map_or(0, |entry| entry.log_id.index);
        (index.saturating_sub(first) as usize).min(self.entries.len())
    }
}

#[derive(Clone, Default)]
struct Store(Arc<Mutex<Log>>);

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(&mut self, range: R) -> io::Result<Vec<EntryOf<Types>>> {
        let log = lock(&self.0);
        let start = match range.start_bound() {
            Bound::Included(index) => log.below(*index),
            Bound::Excluded(index) => log.below(index + 1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => log.below(index + 1),
            Bound::Excluded(index) => log.below(*index),
            Bound::Unbounded => log.entries.len(),
        };
        Ok(log.entries.range(start..end).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(lock(&self.0).vote)
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let log = lock(&self.0);
        let last_log_id = log.entries.back().map(|entry| entry.log_id).or(log.purged);
        Ok(LogState { last_purged_log_id: log.purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        lock(&self.0).vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + Send,
    {
        lock(&self.0).entries.extend(entries);
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        let mut log = lock(&self.0);
        let kept = last.map_or(0, |last| log.below(last.index + 1));
        log.entries.truncate(kept);
        Ok(())
    }

    async fn purge(&mut self, last: LogIdOf<Types>) -> io::Result<()> {
        let mut log = lock(&self.0);
        let gone = log.below(last.index + 1);
        log.entries.drain(..gone);
        log.purged = Some(last);
        Ok(())
    }
}

/// Counts the bytes of all commands. A clone is a frozen state, from which a snapshot is built.
#[derive(Clone, Default)]
struct Counter {
    bytes: u64,
    applied: SnapshotMetaOf<Types>,
    newest: Arc<Mutex<Option<Snapshot>>>,
}

impl RaftSnapshotBuilder<Types> for Counter {
    type SnapshotData = u64;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let built = Snapshot { meta: self.applied.clone(), snapshot: self.bytes };
        let mut newest = lock(&self.newest);
        if newest.as_ref().is_none_or(|other| other.meta.last_log_id < built.meta.last_log_id) {
            *newest = Some(built.clone());
        }
        Ok(built)
    }
}

impl RaftStateMachine<Types> for Counter {
    type SnapshotData = u64;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        Ok((self.applied.last_log_id, self.applied.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, client)) = entries.try_next().await? {
            self.applied.last_log_id = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => self.bytes += command.0.len() as u64,
                EntryPayload::Membership(members) => {
                    self.applied.last_membership = StoredMembership::new(Some(entry.log_id), members);
                }
            }
            if let Some(client) = client {
                client.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, bytes: u64) -> io::Result<()> {
        (self.applied, self.bytes) = (meta.clone(), bytes);
        self.build_snapshot().await.map(drop)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(lock(&self.newest).clone())
    }
}

/// All nodes, in the order of their ids.
#[derive(Clone, Default)]
struct Network(Arc<Mutex<Vec<Node>>>);

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, id: u64, (): &()) -> Link {
        Link(lock(&self.0)[id as usize - 1].clone())
    }
}

/// A connection to one node.
struct Link(Node);

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = u64;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Answer<AppendResult<Types>> {
        self.0.append_entries(request).await.map_err(|error| Unreachable::new(&error).into())
    }

    fn stream_append<S>(
        &mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'_, Answer<BoxStream<'_, Answer<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let answers = self.0.stream_append(requests).map_err(|error| Unreachable::new(&error).into());
        Box::pin(std::future::ready(Ok(answers.boxed())))
    }

    async fn vote(&mut self, request: VoteRequest<Types>, _: RPCOption) -> Answer<VoteResponse<Types>> {
        self.0.vote(request).await.map_err(|error| Unreachable::new(&error).into())
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        self.0.install_full_snapshot(vote, snapshot).await.map_err(|error| Unreachable::new(&error).into())
    }
}

impl Submit for Node {
    async fn apply(&self, command: Bytes) -> anyhow::Result<()> {
        self.client_write(Command(command)).await?;
        Ok(())
    }
}

/// Measures the commands per second of a new cluster.
pub(super) async fn cluster(clients: u64, duration: Duration) -> anyhow::Result<f64> {
    let ours = Options::new(NodeId(1), Configuration::first(NODES));
    let config = Config {
        snapshot_policy: SnapshotPolicy::LogsSinceLast(ours.snapshot_entries),
        max_in_snapshot_log_to_keep: ours.keep_entries,
        ..Config::default()
    };
    let config = Arc::new(config.validate()?);
    let network = Network::default();
    let mut nodes = Vec::new();
    for id in 1..=NODES {
        nodes.push(Node::new(id, Arc::clone(&config), network.clone(), Store::default(), Counter::default()).await?);
    }
    lock(&network.0).clone_from(&nodes);
    let rate = async {
        nodes[0].initialize((1..=NODES).collect::<BTreeSet<_>>()).await?;
        nodes[0].wait(Some(ELECTED_WITHIN)).applied_index_at_least(Some(1), "the first node leads").await?;
        super::clients(nodes[0].clone(), clients, duration).await
    };
    let rate = rate.await;
    for node in nodes {
        node.shutdown().await?;
    }
    rate
}
