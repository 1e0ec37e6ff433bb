//! A client for submitting commands and queries.
//!
//! Each submission is applied at most once. Errors distinguish a definite failure from an unknown
//! outcome.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::failure::Failure;
use super::local::LocalNode;
use super::{ConnectError, ErrorKind, ReadError, SubmitError};
use crate::engine::{AttachSpec, attach};
use crate::machine::PlainText;
use crate::machine::sessions::STAMP_BYTES;
use crate::model::{Access, Answer, NodeView, Operation, ReadLevel, RefusalCode};
use crate::node::ClientOutcome;
use crate::raft::{COMMAND_BYTES_MAX, TICK_US, Ticks};
use crate::server::control::tokens::Tokens;
use crate::session::{NoReply, Session};
use crate::transport::address::{self, Purpose};
use crate::transport::net::{Net, Tcp};
use crate::transport::tls::Tls;

/// The default timeout for client requests.
pub(super) const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);

/// A session must be unlocked with `Operation::Arm` before it can change the members or the leader. The
/// client unlocks it for this long.
const ARM_DURATION: Duration = Duration::from_hours(1);

/// The timeout of the request that unlocks the session.
const ARM_TIMEOUT: Duration = Duration::from_secs(5);

/// A cluster client. Clones are cheap, share connections, and can be used concurrently.
///
/// Clone one client instead of connecting several times: requests that share a connection are sent
/// in batches, which costs the leader less.
///
/// The client follows leader changes automatically and applies a timeout to each request. Get one
/// from [`Cluster::client`](crate::Cluster::client), or connect to [`Server`](crate::Server)s:
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// // Control addresses; one is enough, the others are found from it.
/// let client = raft_tui::Client::connect(["127.0.0.1:7201"]).await?;
/// let applied = client.submit("a command of my machine").await?;
/// println!("entry {} answered {:?}", applied.index, applied.reply);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Client {
    pub(super) session: Session,
    /// The embedded node, if the client came from its handle.
    pub(super) local: Option<LocalNode>,
}

/// The result of a command that was committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applied {
    /// The state machine's reply.
    pub reply: Bytes,
    /// The index of the command's log entry.
    pub index: u64,
    /// The term of the command's log entry.
    pub term: u64,
}

impl Client {
    /// Connects to a cluster through one or more control addresses (`host:port`).
    ///
    /// Returns an error if no server responds within 5 s. To use a token or TLS, see
    /// [`Client::builder`].
    pub async fn connect<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Result<Self, ConnectError> {
        Self::builder(addresses).connect().await
    }

    /// Returns a builder for configuring a token, TLS or the request timeout.
    pub fn builder<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> ClientBuilder {
        let addresses = addresses.into_iter().map(Into::into).collect();
        ClientBuilder { addresses, client_timeout: CLIENT_TIMEOUT, token_file: None, tls_ca: None }
    }

    /// Wraps a session that a test has attached on its own network.
    #[doc(hidden)]
    pub const fn of_session(session: Session) -> Self {
        Self { session, local: None }
    }

    /// Replicates a command and waits until it is applied.
    ///
    /// The client retries if the leader crashes or becomes unreachable, but the command is applied
    /// at most once.
    ///
    /// Keep commands and replies to 1,000,000 bytes. A server refuses a frame of over 1 MiB with
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput).
    pub async fn submit(&self, command: impl Into<Bytes>) -> Result<Applied, SubmitError> {
        let command: Bytes = command.into();
        let limit = COMMAND_BYTES_MAX - STAMP_BYTES;
        if command.len() > limit {
            let message = format!("a command of {} bytes is too long; the limit is {limit}", command.len());
            return Err(SubmitError::NotApplied(Failure::new(ErrorKind::InvalidInput, message)));
        }
        let operation = Operation::Submit { command, via: None };
        let mut result = self.session.request(operation.clone(), None).await;
        if matches!(result, Ok(Answer::Refused { code: RefusalCode::NotArmed, .. })) {
            Box::pin(self.arm()).await.map_err(SubmitError::NotApplied)?;
            result = self.session.request(operation, None).await;
        }
        match result {
            Ok(Answer::Client { outcome: ClientOutcome::Applied { position, reply }, .. }) => {
                Ok(Applied { reply, index: position.index.0, term: position.term.0 })
            }
            Ok(answer) if answer.is_uncertain() => Err(SubmitError::Unknown(self.failure(&answer))),
            Ok(answer) => Err(SubmitError::NotApplied(self.failure(&answer))),
            Err(NoReply::OutcomeUnknown) => Err(SubmitError::Unknown(Failure::cluster_stopped())),
            Err(NoReply::NotSent) => Err(SubmitError::NotApplied(Failure::cluster_stopped())),
        }
    }

    /// Performs a linearizable read of the state machine.
    ///
    /// The reply reflects every command acknowledged before this call. This requires a leader that
    /// can reach a majority.
    pub async fn read(&self, query: impl Into<Bytes>) -> Result<Bytes, ReadError> {
        self.read_at(query.into(), ReadLevel::Linearizable).await
    }

    /// Like [`read`](Self::read), but skips the round trip to a majority while the leader holds a
    /// lease.
    ///
    /// The reply may be stale if the clock rates of two members differ by more than 20%. If lease
    /// reads are disabled, this is equivalent to `read`.
    pub async fn read_by_lease(&self, query: impl Into<Bytes>) -> Result<Bytes, ReadError> {
        self.read_at(query.into(), ReadLevel::Lease).await
    }

    /// Reads from the leader if one is known, and otherwise from any node. This needs no majority,
    /// so the reply may be stale. To read an embedded server's own state machine, use
    /// [`ServerHandle::read_local`](crate::ServerHandle::read_local).
    pub async fn read_stale(&self, query: impl Into<Bytes>) -> Result<Bytes, ReadError> {
        self.read_at(query.into(), ReadLevel::Local).await
    }

    /// Returns the interface for membership changes, leadership transfer and backups.
    #[must_use]
    pub fn admin(&self) -> super::ClusterAdmin {
        super::ClusterAdmin { client: self.clone() }
    }

    async fn read_at(&self, query: Bytes, level: ReadLevel) -> Result<Bytes, ReadError> {
        match self.session.request(Operation::Read { query, via: None, level }, None).await {
            Ok(Answer::Client { outcome: ClientOutcome::Value { reply, .. }, .. }) => Ok(reply),
            Ok(answer) => Err(ReadError(self.failure(&answer))),
            Err(_) => Err(ReadError(Failure::cluster_stopped())),
        }
    }

    pub(super) fn failure(&self, answer: &Answer) -> Failure {
        self.explain(Failure::from_answer(answer))
    }

    /// Finds the most specific cause that this client knows for a failed request.
    fn explain(&self, failure: Failure) -> Failure {
        if !failure.is_unavailable() {
            return failure;
        }
        if self.session.view.has_changed().is_err() {
            return Failure::cluster_stopped();
        }
        let view = self.session.latest();
        let has_other_nodes = view.nodes.len() > 1 && view.nodes.iter().any(NodeView::is_running);
        match self.local.as_ref().map(LocalNode::status) {
            Some(Err(stopped)) if !has_other_nodes => stopped,
            Some(Ok(status)) if status.voters.is_empty() => Failure::not_added(),
            None if view.nodes.is_empty() => Failure::not_added(),
            _ => failure.explained_by(&view),
        }
    }

    /// Unlocks the session for administration. Every server records that in its audit log.
    pub(super) async fn arm(&self) -> Result<(), Failure> {
        let operation =
            Operation::Arm { access: Access::Operator, duration: ARM_DURATION, reason: "library client".to_owned() };
        match self.session.request(operation, Some(ARM_TIMEOUT)).await {
            Ok(Answer::Done(_)) => Ok(()),
            Ok(answer) => Err(self.failure(&answer)),
            Err(NoReply::NotSent) => Err(Failure::cluster_stopped()),
            Err(NoReply::OutcomeUnknown) => {
                Err(self.explain(Failure::new(ErrorKind::TimedOut, "the cluster did not respond in time")))
            }
        }
    }
}

/// Converts a timeout to Raft ticks, rounding up.
pub(super) const fn ticks(timeout: Duration) -> Ticks {
    (timeout.as_micros() as u64).div_ceil(TICK_US)
}

/// A builder for a [`Client`].
#[derive(Clone, Debug)]
#[must_use = "the builder does nothing until you call `connect`"]
pub struct ClientBuilder {
    addresses: Vec<String>,
    client_timeout: Duration,
    token_file: Option<PathBuf>,
    tls_ca: Option<PathBuf>,
}

impl ClientBuilder {
    /// Authenticates with an `operator` token from `file`. Create the file with `raft-tui token`.
    /// If that token is later removed from the file, the client reconnects with the next one.
    pub fn token_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.token_file = Some(file.into());
        self
    }

    /// Enables TLS and trusts server certificates signed by the CA in this PEM file.
    pub fn tls_ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.tls_ca = Some(file.into());
        self
    }

    /// Sets the request timeout, rounded up to a multiple of 10 ms. The default is 5 s.
    ///
    /// The timeout includes any time spent waiting for a leader.
    pub fn client_timeout(mut self, timeout: Duration) -> Self {
        self.client_timeout = timeout;
        self
    }

    /// Connects to the cluster. Returns an error if no server responds within 5 s.
    pub async fn connect(self) -> Result<Client, ConnectError> {
        self.connect_on(Arc::new(Tcp)).await
    }

    pub(super) async fn connect_on(self, net: Arc<dyn Net>) -> Result<Client, ConnectError> {
        let errors: Vec<_> =
            self.addresses.iter().filter_map(|one| address::check(one, Purpose::Listen).err()).collect();
        // One usable address is enough.
        if errors.len() == self.addresses.len() {
            let message = errors.first().map_or_else(|| "no control address was given".to_owned(), ToString::to_string);
            return Err(ConnectError::new(Failure::new(ErrorKind::InvalidInput, message)));
        }
        let mut spec = AttachSpec {
            requires_one_cluster: true,
            is_client: true,
            follow_events: false,
            // Library users encode their own commands, so the client does not need the state
            // machine's command syntax.
            commands: Some(&PlainText),
            client_timeout_ticks: ticks(self.client_timeout),
            ..AttachSpec::new(net, self.addresses)
        };
        "client".clone_into(&mut spec.name);
        if let Some(file) = &self.token_file {
            let tokens = Tokens::read(file).map_err(ConnectError::from_file)?;
            let holder = tokens.for_access(Access::Operator).ok_or_else(|| {
                let message = format!("no token in {} allows operator access; use another token file", file.display());
                ConnectError::new(Failure::new(ErrorKind::AccessDenied, message))
            })?;
            spec.name.clone_from(&holder.name);
            spec.token = Some(Arc::new(holder.token.clone()));
            spec.token_file = Some(file.clone());
        }
        if let Some(ca) = &self.tls_ca {
            spec.tls = Some(Arc::new(Tls::load_ca_only(ca).map_err(ConnectError::from_file)?));
        }
        let (session, _) = attach(spec).await.map_err(|error| ConnectError::from_attach(&error))?;
        Ok(Client { session, local: None })
    }
}
