//! Tests when and where a client retries, against nodes that answer from a script.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::Instant;

use super::clients::Clients;
use super::safety::SafetyMonitor;
use crate::machine::sessions::{SessionRequest, Stamp};
use crate::model::exchange::{ConnectionState, ControlReply, Precondition, RequestError};
use crate::model::request::ControlRequest;
use crate::model::{Answer, ClientsView, ClusterView, Operation, ReadLevel};
use crate::node::{ClientOutcome, FailureReason};
use crate::raft::{Index, LogPosition, NodeId, Term};
use crate::session::NoReply;
use crate::session::clock::SessionClock;
use crate::session::member::{MemberSnapshot, NodeHandle, ReplyFuture, ReplyResult, reply_with};
use crate::support::views;
use crate::transport::clock::ClusterClock;
use crate::transport::net::BoxFuture;
use crate::util::sync::lock;

const TIMEOUT: Duration = Duration::from_secs(3);
const BUSY: ClientOutcome = ClientOutcome::Busy { uncommitted_bytes: 1 };

/// A command or read that has reached a node.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    at_ms: u128,
    node: u64,
    stamp: Option<Stamp>,
}

struct Reply {
    after_ms: u64,
    result: ReplyResult,
}

/// What the nodes share. They open sessions at once, and give the scripted replies to all else, in order.
struct Script {
    clock: Arc<dyn SessionClock>,
    began: Instant,
    leader: Mutex<Option<u64>>,
    sessions: Mutex<u64>,
    replies: Mutex<VecDeque<Reply>>,
    attempts: Mutex<Vec<Attempt>>,
}

impl Script {
    fn now_ms(&self) -> u128 {
        (self.clock.now() - self.began).as_millis()
    }

    fn sleep(&self, ms: u64) -> BoxFuture<'static, ()> {
        self.clock.sleep_until(self.clock.now() + Duration::from_millis(ms))
    }
}

struct Node {
    id: u64,
    script: Arc<Script>,
}

impl NodeHandle for Node {
    fn snapshot(&self) -> MemberSnapshot {
        MemberSnapshot {
            connection: ConnectionState::Live,
            identity: None,
            state: None,
            last_seen_at: None,
            current_at: None,
            is_remote: true,
            round_trip: None,
            bytes: 0,
        }
    }

    fn leads(&self) -> Option<Term> {
        (*lock(&self.script.leader) == Some(self.id)).then_some(Term(self.id))
    }

    fn send(&self, request: ControlRequest, _: Option<Precondition>) -> Box<dyn ReplyFuture> {
        let script = &self.script;
        let stamp = match request {
            ControlRequest::InSession(SessionRequest::Open) => {
                *lock(&script.sessions) += 1;
                return reply_with(std::future::ready(Ok(ControlReply::Client(applied(*lock(&script.sessions))))));
            }
            ControlRequest::InSession(SessionRequest::Submit { stamp, .. }) => Some(stamp),
            _ => None,
        };
        lock(&script.attempts).push(Attempt { at_ms: script.now_ms(), node: self.id, stamp });
        let Reply { after_ms, result } = lock(&script.replies).pop_front().expect("the script should have a reply");
        let delay = script.sleep(after_ms);
        reply_with(async move {
            delay.await;
            result
        })
    }
}

struct World {
    script: Arc<Script>,
    clients: Clients,
    views: watch::Sender<Arc<ClusterView>>,
}

impl World {
    /// Returns an application's client, or else a console's. The leader is n1, and no view is published unasked.
    fn new(is_application: bool, replies: impl IntoIterator<Item = Reply>) -> Self {
        let clock: Arc<dyn SessionClock> = Arc::new(ClusterClock::on_tokio_time(1, 1));
        let script = Arc::new(Script {
            began: clock.now(),
            clock: Arc::clone(&clock),
            leader: Mutex::new(Some(1)),
            sessions: Mutex::default(),
            replies: Mutex::new(replies.into_iter().collect()),
            attempts: Mutex::default(),
        });
        let views = watch::Sender::new(Arc::new(views::attached()));
        let checker = if is_application { None } else { Some(Arc::clone(SafetyMonitor::default().checker())) };
        let clients = Clients::new(clock, 1_000, views.subscribe(), checker, Arc::default(), true);
        let mut nodes: BTreeMap<NodeId, Arc<dyn NodeHandle>> = BTreeMap::new();
        for id in 1..=3 {
            nodes.insert(NodeId(id), Arc::new(Node { id, script: Arc::clone(&script) }));
        }
        clients.set_nodes(nodes, Arc::default());
        Self { script, clients, views }
    }

    async fn submit(&self) -> ClientOutcome {
        outcome_of(self.clients.submit(Bytes::from_static(b"command"), None, Some(TIMEOUT)).await)
    }

    async fn elect_after(&self, ms: u64, leader: u64) {
        self.script.sleep(ms).await;
        *lock(&self.script.leader) = Some(leader);
        self.views.send_modify(|_| {});
    }

    fn attempts<T>(&self, part: fn(&Attempt) -> T) -> Vec<T> {
        lock(&self.script.attempts).iter().map(part).collect()
    }

    fn stamps(&self) -> Vec<Stamp> {
        self.attempts(|attempt| attempt.stamp.expect("the command should be in a session"))
    }

    /// Returns the numbers of applied, refused, unknown and waiting commands.
    fn counts(&self) -> [u64; 4] {
        let ClientsView { applied, not_applied, unknown, waiting, .. } = self.clients.view(self.clients.now());
        [applied, not_applied, unknown, waiting]
    }
}

fn outcome_of(answer: Answer) -> ClientOutcome {
    let Answer::Client { outcome, .. } = answer else { panic!("{answer:?}") };
    outcome
}

fn applied(index: u64) -> ClientOutcome {
    ClientOutcome::Applied { position: LogPosition::new(index, 1), reply: Bytes::new() }
}

fn after(after_ms: u64, outcome: ClientOutcome) -> Reply {
    Reply { after_ms, result: Ok(ControlReply::Client(outcome)) }
}

fn now(outcome: ClientOutcome) -> Reply {
    after(0, outcome)
}

fn lost(was_sent: bool) -> Reply {
    Reply { after_ms: 0, result: Err(RequestError { was_sent, message: "the connection was lost".into() }) }
}

const fn stamp(session: u64, number: u64, unanswered: u64) -> Stamp {
    Stamp { session, number, unanswered }
}

#[tokio::test(start_paused = true)]
async fn every_passing_failure_costs_one_short_delay() {
    let failures: [fn() -> Reply; 8] = [
        || now(BUSY),
        || now(ClientOutcome::NotLeader { leader: None }),
        || now(ClientOutcome::NotLeader { leader: Some(NodeId(1)) }),
        || now(ClientOutcome::NotApplied { reason: FailureReason::Replaced }),
        || now(ClientOutcome::NotApplied { reason: FailureReason::NotRunning }),
        || now(ClientOutcome::Unknown { reason: FailureReason::Unconfirmed }),
        || lost(true),
        || lost(false),
    ];
    for is_application in [true, false] {
        for (row, failure) in failures.iter().enumerate() {
            let world = World::new(is_application, [failure(), failure(), failure(), now(applied(9))]);
            assert_eq!(world.submit().await, applied(9), "{row}");
            assert_eq!(world.attempts(|attempt| attempt.at_ms), [0, 20, 40, 60], "{row}");
            assert_eq!(world.stamps(), [stamp(1, 1, 1); 4], "{row}");
            assert_eq!(world.counts(), [1, 0, 0, 0], "{row}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn redirect_is_followed_at_once_and_only_once() {
    let redirect = ClientOutcome::NotLeader { leader: Some(NodeId(2)) };
    let world = World::new(true, [now(redirect), now(BUSY), now(applied(9))]);
    assert_eq!(world.submit().await, applied(9));
    assert_eq!(world.attempts(|attempt| (attempt.at_ms, attempt.node)), [(0, 1), (0, 2), (20, 1)]);
}

#[tokio::test(start_paused = true)]
async fn command_goes_out_as_soon_as_a_view_shows_a_leader() {
    let world = World::new(true, [now(BUSY), now(applied(9))]);
    *lock(&world.script.leader) = None;
    let (outcome, ()) = tokio::join!(world.submit(), world.elect_after(730, 2));
    assert_eq!(outcome, applied(9));
    assert_eq!(world.attempts(|attempt| (attempt.at_ms, attempt.node)), [(730, 2), (750, 2)]);
}

#[tokio::test(start_paused = true)]
async fn late_reply_of_a_replaced_leader_changes_nothing() {
    let world = World::new(true, [after(2_000, applied(5)), now(applied(9)), now(applied(10))]);
    let (outcome, ()) = tokio::join!(world.submit(), world.elect_after(230, 2));
    assert_eq!(outcome, applied(9));

    world.script.sleep(5_000).await;
    assert_eq!(world.counts(), [1, 0, 0, 0]);
    assert_eq!(world.submit().await, applied(10));
    assert_eq!(world.attempts(|attempt| (attempt.at_ms, attempt.node)), [(0, 1), (250, 2), (5_250, 2)]);
    assert_eq!(world.stamps(), [stamp(1, 1, 1), stamp(1, 1, 1), stamp(1, 2, 2)]);
}

#[tokio::test(start_paused = true)]
async fn retries_end_at_the_deadline_and_remember_an_attempt_that_may_have_been_applied() {
    let refusal = || now(ClientOutcome::NotApplied { reason: FailureReason::SessionFull });
    let busy = || now(BUSY);
    for (first, then, counts) in [
        (lost(false), busy as fn() -> Reply, [0, 1, 0, 0]),
        (lost(true), busy, [0, 0, 1, 0]),
        (lost(true), refusal, [0, 0, 1, 0]),
        (lost(true), || lost(false), [0, 0, 1, 0]),
    ] {
        let world = World::new(true, std::iter::once(first).chain(std::iter::repeat_with(then).take(150)));
        world.submit().await;
        assert_eq!(world.script.now_ms(), TIMEOUT.as_millis());
        assert_eq!(world.counts(), counts);
    }
}

#[tokio::test(start_paused = true)]
async fn command_moves_to_a_new_session_only_if_no_attempt_can_have_been_applied() {
    let world = World::new(true, [now(ClientOutcome::SessionExpired), now(applied(9))]);
    assert_eq!(world.submit().await, applied(9));
    assert_eq!(world.stamps(), [stamp(1, 1, 1), stamp(2, 1, 1)]);
    assert_eq!(world.script.now_ms(), 0);

    let world = World::new(true, [lost(true), now(BUSY), now(ClientOutcome::SessionExpired)]);
    assert!(matches!(world.submit().await, ClientOutcome::Unknown { .. }));
    assert_eq!(world.stamps(), [stamp(1, 1, 1); 3]);
}

#[tokio::test(start_paused = true)]
async fn late_expiry_of_an_old_session_leaves_the_new_one_open() {
    let expired = ClientOutcome::SessionExpired;
    let world = World::new(true, [after(50, expired.clone()), now(expired), now(applied(9)), now(applied(10))]);
    tokio::join!(world.submit(), world.submit());
    assert_eq!(world.stamps(), [stamp(1, 1, 1), stamp(1, 2, 1), stamp(2, 1, 1), stamp(2, 2, 2)]);
    assert_eq!(world.counts(), [2, 0, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn refused_command_is_retried_as_soon_as_it_can_release_the_earlier_replies() {
    let world = World::new(true, [after(5, applied(9)), now(BUSY), now(BUSY), now(applied(10))]);
    tokio::join!(world.submit(), world.submit());
    assert_eq!(world.attempts(|attempt| attempt.at_ms), [0, 0, 5, 25]);
    assert_eq!(world.stamps(), [stamp(1, 1, 1), stamp(1, 2, 1), stamp(1, 2, 2), stamp(1, 2, 2)]);
}

#[tokio::test(start_paused = true)]
async fn canceled_command_is_unknown_and_holds_back_no_reply() {
    let world = World::new(true, [after(2_000, applied(5)), now(applied(9))]);
    tokio::select! {
        outcome = world.submit() => panic!("{outcome:?}"),
        () = world.script.sleep(50) => {}
    }
    assert_eq!(world.submit().await, applied(9));
    assert_eq!(world.stamps(), [stamp(1, 1, 1), stamp(1, 2, 2)]);
    assert_eq!(world.counts(), [1, 0, 1, 0]);
}

#[tokio::test(start_paused = true)]
async fn command_for_one_node_is_sent_once_but_a_read_is_retried() {
    let via = Some(NodeId(3));
    for (reply, counts) in [(now(BUSY), [0, 1, 0, 0]), (lost(false), [0, 1, 0, 0]), (lost(true), [0, 0, 1, 0])] {
        let world = World::new(true, [reply]);
        world.clients.submit(Bytes::new(), via, Some(TIMEOUT)).await;
        assert_eq!(world.counts(), counts);
    }

    let value = ClientOutcome::Value { index: Index(7), reply: Bytes::new() };
    let world = World::new(true, [lost(true), now(BUSY), now(value.clone())]);
    let answer = world.clients.read(Bytes::new(), via, ReadLevel::Linearizable, Some(TIMEOUT)).await;
    assert_eq!(outcome_of(answer), value);
    assert_eq!(world.attempts(|attempt| (attempt.at_ms, attempt.node)), [(0, 3), (20, 3), (40, 3)]);
}

#[tokio::test(start_paused = true)]
async fn requests_share_a_search_for_the_leader_only_briefly_and_never_for_a_retry() {
    let not_leader = || now(ClientOutcome::NotLeader { leader: None });
    let replies = [now(applied(5)), not_leader(), now(applied(6)), now(applied(7)), now(applied(8))];
    let world = World::new(true, replies);
    assert_eq!(world.submit().await, applied(5));

    *lock(&world.script.leader) = Some(2);
    assert_eq!(world.submit().await, applied(6));
    assert_eq!(world.submit().await, applied(7));

    world.elect_after(1, 3).await;
    assert_eq!(world.submit().await, applied(8));
    assert_eq!(world.attempts(|attempt| (attempt.at_ms, attempt.node)), [(0, 1), (0, 1), (20, 2), (20, 2), (21, 3)]);
}

/// The request may wait for a reply, for its next attempt or for a leader.
#[tokio::test(start_paused = true)]
async fn request_ends_soon_after_its_session_wherever_it_waits() {
    let write = || Operation::Submit { command: Bytes::new(), via: None };
    for is_application in [true, false] {
        for (leader, reply_ms) in [(Some(1), 2_000), (Some(1), 0), (None, 0)] {
            for ends_after_ms in [5, 250] {
                let World { script, clients, views } =
                    World::new(is_application, (0..99).map(|_| after(reply_ms, BUSY)));
                *lock(&script.leader) = leader;
                let end = async {
                    script.sleep(ends_after_ms).await;
                    drop(views);
                };
                let (reply, ()) = tokio::join!(clients.submit_or_read(write(), Some(TIMEOUT)), end);

                let case = format!("{is_application} {leader:?} {reply_ms} {ends_after_ms}");
                assert_eq!(reply.err(), Some(NoReply::OutcomeUnknown), "{case}");
                assert!(script.now_ms() <= u128::from(ends_after_ms) + 100, "{case}: {} ms", script.now_ms());
                assert_eq!(clients.submit_or_read(write(), None).await.err(), Some(NoReply::NotSent), "{case}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn result_that_arrives_as_the_session_ends_is_returned() {
    let World { script, clients, views } = World::new(true, [after(10, applied(9))]);
    let end = async {
        script.sleep(5).await;
        drop(views);
    };
    let write = Operation::Submit { command: Bytes::new(), via: None };
    let (reply, ()) = tokio::join!(clients.submit_or_read(write, Some(TIMEOUT)), end);
    assert_eq!(reply.map(outcome_of), Ok(applied(9)));
}
