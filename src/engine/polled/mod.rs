//! Observes the members of external engines by polling their APIs.
//!
//! An engine only lists its [`Source`]s and parses their replies. Each source has its own task, so
//! a hung call does not delay the others. The [`track`] module derives ages, rates and events in
//! the same way for all engines.
//!
//! A member that is down gets one connection attempt every 1.5 s, and its other calls resume when
//! that succeeds. Sessions that inject faults keep polling at full rate.
//!
//! # Writing a source
//!
//! A source is one API call to one member, and each poll returns a `SourceReading`, whose fields
//! `reading.rs` documents. At least one source must have `SourceRole::Position`, and fill in
//! `member` and `position`. With `position.commit` but no `position.last`, an idle cluster has
//! unknown health. For `cluster`, hash a textual ID with `util::codec::hash_of_parts`.
//!
//! - Leave a value as `None` if the server does not report it. Never guess.
//! - Give every call a timeout. Prefer calls that a member answers itself, because a forwarded call
//!   hangs during a partition.
//! - While a member is down, only `Position` sources are polled. If another source keeps a
//!   connection or facts about the process, drop them in `reset`.
//! - Copy only the fields that you need, and never quote a reply in an error. Replies may contain
//!   secrets.
//! - A credential is a `Secret`. `get_with_token` sends it only where it may go (see
//!   `docs/reference/engines.md`). Without TLS, that takes a `plain_check` in the engine's
//!   `conventions`. For another protocol, ask `options.clearance`.
//! - Replies have the smallest of the limits in `limits.rs` unless you call `get_within`. Check the
//!   length of each list that you keep.
//! - To honor `--no-discover`, leave out the members' addresses if `options.no_discover` is set.
//!   The example engine omits this.
//! - Pass each reading through `reply.annotate`, which adds the size of the reply and the state of
//!   the server's certificate.

pub(super) mod addresses;
pub mod certificate;
mod counters;
pub mod directory;
mod gzip;
pub mod http;
pub mod json;
mod keepalives;
pub(super) mod leader_read;
pub(super) mod limits;
pub mod log_stream;
pub(super) mod operable;
mod outage;
pub(super) mod page;
pub mod plain_check;
pub(super) mod progress;
pub(super) mod prometheus;
pub(super) mod pulse;
mod rates;
pub mod reading;
pub mod snapshot;
pub mod tls;
pub(super) mod token;
pub mod track;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use crate::model::Pace;
use crate::model::exchange::{ConnectionState, NodeEvent};
use crate::model::timing::{FAST_POLL, FAST_POLL_PERIOD, SECOND_LOOK, SUSPECT_POLL, Timeouts};
use crate::model::{ClusterEvent, ClusterEventKind};
use crate::raft::Role;
use crate::session::member::{Dial, MemberSnapshot, NodeHandle};
use crate::transport::net::BoxFuture;
use crate::util::sync::lock;
use crate::util::time::{ClusterDuration, ClusterTime};
use directory::Directory;
use outage::Outage;
use reading::{SourceError, SourceReading};
use track::{Contact, MemberTracker, SourceRole, SourceSpec, TrackerConfig};

/// The retry interval for a call that failed with a persistent error.
const PERSISTENT_ERROR_DELAY: Duration = Duration::from_secs(10);

/// The interval at which the ages in a member's snapshot are recomputed between polls.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// Polling speeds up after a change in the cluster. The shortened interval never drops below this,
/// however short the election timeout is.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(400);

/// Each member is watched closely for this long at first, so that a command can check its speed.
const FIRST_LOOK: Duration = Duration::from_micros(crate::model::timing::FIRST_LOOK.as_micros());

/// For this long at first, keepalives are counted at this interval.
const KEEPALIVE_WATCH: Duration = Duration::from_secs(4);
const KEEPALIVE_POLL: Duration = Duration::from_millis(800);

/// How long one request to watch closely lasts.
const CLOSE_WATCH: Duration = Duration::from_secs(3);

/// An API call that is made periodically to one member.
pub trait Source: Send {
    fn spec(&self) -> SourceSpec;

    /// Returns the polling interval for a healthy cluster.
    fn interval(&self) -> Duration;

    /// Returns the interval while the session watches closely, if that is shorter.
    fn close_interval(&self) -> Option<Duration> {
        None
    }

    /// Makes the call once. The implementation must enforce its own timeout.
    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>>;

    /// Returns whether the call can report the Raft state through another port than the member's
    /// address. It is then still made while that address is unreachable.
    fn has_own_port(&self) -> bool {
        false
    }

    /// Forgets the connection and what is known about the process behind it. This replaces `poll`
    /// while another source finds the member unreachable.
    fn reset(&mut self) {}
}

/// Tracks signs of problems in the cluster. A problem on any member speeds up the polling of all
/// members.
#[derive(Clone, Debug)]
struct Alert {
    changed_at: Instant,
    /// The members that may have a problem, identified by `Member::number`.
    suspects: BTreeSet<u64>,
    /// The member that went down or was sealed most recently, and when.
    last_loss: Option<(u64, Instant)>,
    /// Until when the session wants frequent readings.
    close_until: Instant,
}

struct Cluster {
    started: Instant,
    directory: Mutex<Directory>,
    alert: watch::Sender<Alert>,
    members: AtomicU64,
}

struct Member {
    number: u64,
    address: String,
    opened: Instant,
    cluster: Arc<Cluster>,
    inner: Mutex<Inner>,
    outage: watch::Sender<Option<Outage>>,
}

struct Inner {
    track: MemberTracker,
    condition: (bool, Option<(Role, Option<String>)>),
    snapshot: MemberSnapshot,
    refreshed_at: Option<Instant>,
}

struct Polled {
    member: Arc<Member>,
    /// The polling tasks, which are aborted on drop.
    _tasks: JoinSet<()>,
}

/// Returns a function that starts polling a member of one cluster. Given the member's address,
/// `sources` returns the API calls to poll.
pub fn dial(
    spec: TrackerConfig,
    directory: Directory,
    sources: impl Fn(&str) -> Vec<Box<dyn Source>> + Send + Sync + 'static,
) -> Dial {
    let started = Instant::now();
    let alert = watch::Sender::new(Alert {
        changed_at: started,
        suspects: BTreeSet::new(),
        last_loss: None,
        close_until: started,
    });
    let cluster = Arc::new(Cluster { started, directory: Mutex::new(directory), alert, members: AtomicU64::new(0) });
    Arc::new(move |address| {
        let sources = sources(address);
        let snapshot = MemberSnapshot {
            connection: ConnectionState::Connecting,
            identity: None,
            state: None,
            last_seen_at: None,
            current_at: None,
            is_remote: true,
            round_trip: None,
            bytes: 0,
        };
        let track = MemberTracker::new(spec.clone(), sources.iter().map(|source| source.spec()));
        let inner = Mutex::new(Inner { track, condition: (false, None), snapshot, refreshed_at: None });
        let number = cluster.members.fetch_add(1, Ordering::Relaxed);
        let member = Arc::new(Member {
            number,
            address: address.to_owned(),
            opened: Instant::now(),
            cluster: Arc::clone(&cluster),
            inner,
            outage: watch::Sender::default(),
        });
        let mut tasks = JoinSet::new();
        for (index, source) in sources.into_iter().enumerate() {
            let is_essential = matches!(source.spec().role, SourceRole::Position | SourceRole::Members);
            let delay = if is_essential { Duration::ZERO } else { spec.details_delay };
            tasks.spawn(Arc::clone(&member).keep_polling(index, source, delay));
        }
        Arc::new(Polled { member, _tasks: tasks })
    })
}

impl Cluster {
    fn us(&self, at: Instant) -> u64 {
        at.saturating_duration_since(self.started).as_micros() as u64
    }

    fn instant(&self, us: u64) -> Instant {
        self.started + Duration::from_micros(us)
    }
}

impl Member {
    async fn keep_polling(self: Arc<Self>, index: usize, mut source: Box<dyn Source>, delay: Duration) {
        if !delay.is_zero() {
            sleep_until(self.opened + delay).await;
        }

        let mut alerts = self.cluster.alert.subscribe();
        let mut outages = self.outage.subscribe();
        loop {
            let began = Instant::now();
            lock(&self.inner).track.begin(index, self.cluster.us(began));
            let result = self.poll(index, &mut *source).await;
            let is_lasting = result.as_ref().is_err_and(|error| error.is_persistent);
            let has_failed = result.is_err();
            self.record(index, result);
            let mut was_down = false;
            loop {
                let outage = outages.borrow_and_update().clone().filter(|_| has_failed);
                was_down |= outage.is_some();
                let other_was_lost =
                    alerts.borrow().last_loss.is_some_and(|(lost, at)| lost != self.number && at > began);
                let due = match outage {
                    _ if is_lasting => began + PERSISTENT_ERROR_DELAY,
                    // In a rolling restart this member is already back, so the majority is not lost.
                    Some(outage) if outage.source == index && other_was_lost => break,
                    Some(outage) if outage.source != index || !outage.is_unconfirmed => began + outage.interval(index),
                    None if was_down => break,
                    Some(_) | None => self.due(index, &*source, began, &alerts.borrow_and_update()),
                };
                tokio::select! {
                    biased;
                    () = sleep_until(due) => break,
                    _ = alerts.changed() => {}
                    _ = outages.changed() => {}
                }
            }
        }
    }

    /// Polls a source, unless it has to wait for the end of an outage.
    async fn poll(&self, index: usize, source: &mut dyn Source) -> Result<SourceReading, SourceError> {
        let outage = self.outage.borrow().clone();
        let may_return_alone = source.spec().role == SourceRole::Position || source.has_own_port();
        match outage {
            Some(outage) if !may_return_alone => {
                source.reset();
                Err(outage.error)
            }
            Some(outage)
                if outage.source == index
                    && let Some(limit) = outage.connected_after() =>
            {
                let mut call = source.poll();
                if let Ok(result) = timeout(limit, &mut call).await {
                    return result;
                }
                self.outage.send_replace(None);
                call.await
            }
            Some(_) | None => source.poll().await,
        }
    }

    /// Returns the time at which to poll a source next.
    fn due(&self, index: usize, source: &dyn Source, began: Instant, alert: &Alert) -> Instant {
        let inner = lock(&self.inner);
        let mut interval = source.interval();
        if inner.track.has_doubt(index) || inner.track.lacks_result(index) {
            interval = interval.min(Pace::REAL.to_real(SECOND_LOOK) / 2);
        }
        let is_close = Instant::now() < alert.close_until;
        if let Some(close) = source.close_interval().filter(|_| is_close || began < self.opened + FIRST_LOOK) {
            interval = interval.min(close);
        }

        // Keepalives do not depend on the timers, so a long election timeout must not delay their count.
        if source.spec().role == SourceRole::Counters
            && began < self.opened + KEEPALIVE_WATCH
            && inner.track.has_keepalives()
        {
            interval = interval.min(KEEPALIVE_POLL);
        }
        let election_timeout_us = inner.track.election_timeout_us();
        drop(inner);
        let timeouts =
            |timeouts: Timeouts| Pace::REAL.to_real(timeouts.of(ClusterDuration::from_micros(election_timeout_us)));
        let is_recent = began < alert.changed_at + timeouts(FAST_POLL_PERIOD);
        match source.spec().role {
            // Poll all members at the same instants, so that their log indices can be compared.
            SourceRole::Position => {
                let interval_us = (interval.as_micros() as u64).max(1);
                self.cluster.instant((self.cluster.us(began) / interval_us + 1) * interval_us)
            }
            SourceRole::Counters | SourceRole::Members if is_recent => {
                began + interval.min(POLL_INTERVAL_MIN.max(timeouts(FAST_POLL)))
            }
            SourceRole::Counters if is_close || !alert.suspects.is_empty() => {
                began + interval.min(POLL_INTERVAL_MIN.max(timeouts(SUSPECT_POLL)))
            }
            SourceRole::Counters
            | SourceRole::Members
            | SourceRole::Probe
            | SourceRole::Details
            | SourceRole::Timing => began + interval,
        }
    }

    fn record(&self, index: usize, mut result: Result<SourceReading, SourceError>) {
        if let Ok(SourceReading { members: Some(members), .. }) = &result
            && let Err(error) = limits::check_member_count(members.len())
        {
            result = Err(error);
        }
        let now = Instant::now();
        let mut inner = lock(&self.inner);
        inner.snapshot.bytes += result.as_ref().map_or(0, |reading| reading.bytes);
        lock(&self.cluster.directory).addresses.observe(&self.address, &mut result);
        let was_sealed = inner.track.is_sealed();
        let is_other_member = inner.track.end(index, self.cluster.us(now), result, &mut lock(&self.cluster.directory));
        inner.refreshed_at = None;
        let outage = inner.track.outage(self.cluster.us(now));
        let went_down = outage.is_some() && self.outage.borrow().is_none();
        let became_sealed = inner.track.is_sealed() && !was_sealed;
        // This also wakes the sources whose results were those of another member.
        self.outage.send_if_modified(|known| std::mem::replace(known, outage) != *known || is_other_member);
        let condition = inner.track.condition(self.cluster.us(now));
        let has_problem = condition.0;
        let has_changed = std::mem::replace(&mut inner.condition, condition) != inner.condition;
        // Release `inner` before locking `alert`. `due` locks `inner` while its caller holds
        // `alert`, so holding both here could deadlock.
        drop(inner);
        if went_down || became_sealed {
            self.cluster.alert.send_modify(|alert| alert.last_loss = Some((self.number, now)));
        }
        if has_changed {
            self.cluster.alert.send_modify(|alert| {
                alert.changed_at = now;
                if has_problem {
                    alert.suspects.insert(self.number)
                } else {
                    alert.suspects.remove(&self.number)
                };
            });
        }
    }
}

impl NodeHandle for Polled {
    fn snapshot(&self) -> MemberSnapshot {
        let cluster = &self.member.cluster;
        let now = Instant::now();
        let mut inner = lock(&self.member.inner);
        let Inner { track, snapshot, refreshed_at, .. } = &mut *inner;
        if refreshed_at.is_some_and(|at| now < at + REFRESH_INTERVAL) {
            return snapshot.clone();
        }
        *refreshed_at = Some(now);
        match (track.contact(), track.state(cluster.us(now), &mut lock(&cluster.directory))) {
            (Contact::Live { began_us, ended_us }, Some((identity, state))) => {
                snapshot.connection = ConnectionState::Live;
                snapshot.identity = Some(Arc::new(identity));
                snapshot.state = Some(Arc::new(state));
                snapshot.current_at = Some(cluster.instant(began_us));
                snapshot.last_seen_at = Some(cluster.instant(ended_us));
                snapshot.round_trip = Some(Duration::from_micros(ended_us - began_us));
            }
            (Contact::Lost(SourceError { failure, message: reason, .. }), _) => {
                let since = if let ConnectionState::Lost { since, .. } = snapshot.connection { since } else { now };
                let refused = failure.is_rejection();
                snapshot.connection =
                    ConnectionState::Lost { message: reason.into(), failure: Some(failure), since, refused };
            }
            // Keep the previous state until the in-flight calls have completed.
            (Contact::Connecting | Contact::Live { .. }, _) => {}
        }
        snapshot.clone()
    }

    fn take_events(&self) -> Vec<NodeEvent> {
        let mut inner = lock(&self.member.inner);
        let changes = inner.track.take_changes();
        let Some(node) = inner.snapshot.identity.as_ref().map(|identity| identity.node) else { return Vec::new() };
        let event = |(at_us, change)| ClusterEvent {
            number: 0,
            at: ClusterTime::from_micros(at_us),
            kind: ClusterEventKind::Polled { node, change },
        };
        let mut events: Vec<_> = changes.into_iter().map(event).map(NodeEvent::Event).collect();
        let now_us = self.member.cluster.us(Instant::now());
        events.push(NodeEvent::Readings(inner.track.take_readings(&self.member.address, now_us)));
        events
    }

    fn watch_closely(&self) {
        let now = Instant::now();
        self.member
            .cluster
            .alert
            .send_if_modified(|alert| std::mem::replace(&mut alert.close_until, now + CLOSE_WATCH) < now);
    }
}

impl Drop for Polled {
    fn drop(&mut self) {
        self.member.cluster.alert.send_if_modified(|alert| alert.suspects.remove(&self.member.number));
    }
}
