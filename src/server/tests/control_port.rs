//! Tests of the control port, run against a fake node.

use crate::node::ClientOutcome;
use crate::server::control::protocol::{
    BackupPart, ControlReply, ControlRequest, FollowDetail, FromConsole, FromNode, Precondition, Rejection,
    SURROUNDINGS_SINCE, VERSIONS,
};
use crate::server::control::state_parts::LATER_PARTS;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::model::operation::Access;
use crate::model::policy::ChaosKeys;
use crate::model::{ClusterEventKind, RefusalCode};
use crate::raft::{Digest, Epoch, Index, NodeId, Role, Term};
use crate::server::control::audit::{self, Audit};
use crate::server::control::port::ControlServer;
use crate::transport::net::{Tcp, Wire};
use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::xxh3_128;

use crate::support::consoles::{
    BOTH, Console, Fake, Greeting, HERE, Refused, STATE_BYTES, Stand, cut, every_wish, follows, lock, server, tapped,
    token, tokens,
};
use crate::support::mutants;

/// The number of events emitted while a console is not reading.
const EVENT_COUNT: u64 = 20_000;

const NO_KEYS: ChaosKeys = ChaosKeys { cluster: false, node: false };

fn viewer() -> Greeting {
    Greeting::new(Access::Viewer, None)
}

fn operator() -> Greeting {
    Greeting::new(Access::Operator, None)
}

fn set(text: &'static str) -> ControlRequest {
    ControlRequest::Submit { command: Bytes::from_static(text.as_bytes()) }
}

/// Returns whether the other side closes the connection within two minutes.
async fn is_closed(wire: &mut Wire) -> bool {
    let mut rest = Vec::new();
    tokio::time::timeout(Duration::from_mins(2), wire.read_to_end(&mut rest)).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn welcome_identifies_the_node() {
    let fixture = Stand::new(NO_KEYS, None);
    let console = fixture.enter(viewer()).await.unwrap();
    let welcome = console.welcome;
    assert_eq!((welcome.node, welcome.cluster, welcome.name.as_str()), (NodeId(3), 12, "demo"));
    assert_eq!((welcome.access, welcome.chaos, welcome.insecure), (Access::Viewer, false, false));
    assert_eq!(welcome.members.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn versions_must_overlap() {
    let fixture = Stand::new(NO_KEYS, None);
    let newer = fixture.enter(Greeting { versions: (VERSIONS.1 + 1, 9), ..viewer() }).await.err();
    assert_eq!(newer, Some(Refused::Said(Rejection::Version)));
    let older = fixture.enter(Greeting { versions: (0, VERSIONS.0 - 1), ..viewer() }).await.err();
    assert_eq!(older, Some(Refused::Said(Rejection::Version)));
    assert!(fixture.enter(Greeting { versions: (0, 9), ..viewer() }).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn invalid_console_name_is_rejected() {
    let fixture = Stand::new(NO_KEYS, None);
    for name in ["", "two words", "\u{1b}[31m", &"x".repeat(65)] {
        let refused = fixture.enter(Greeting { name: name.into(), ..viewer() }).await.err();
        assert_eq!(refused, Some(Refused::Said(Rejection::NotAConsole)), "{name:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn viewer_cannot_change_anything() {
    for tokens in [None, Some(tokens())] {
        let with_token = tokens.is_some().then(|| token(1));
        let fixture = Stand::new(BOTH, tokens);
        let mut console = fixture.enter(Greeting::new(Access::Viewer, with_token)).await.unwrap();
        let mut refused = 0;
        for request in every_wish() {
            match console.ask(request.clone()).await {
                ControlReply::Refused { .. } => refused += 1,
                ControlReply::Client(ClientOutcome::Value { .. }) => {
                    assert!(matches!(request, ControlRequest::Read { .. }));
                }
                ControlReply::Done(_) => assert_eq!(request, ControlRequest::Disarm),
                other => panic!("{request:?} got {other:?}"),
            }
        }
        sleep(Duration::from_secs(1)).await;
        assert_eq!(refused, every_wish().len() - 3, "only the two reads and the disarm should be allowed");
        assert!(fixture.node.is_untouched());
    }
}

/// This test runs in real time, because a separate thread writes the backup.
#[tokio::test]
async fn backup_streams_to_one_session_at_a_time() {
    let fixture = Stand::new(NO_KEYS, None);
    let mut console = fixture.enter(operator()).await.unwrap();
    let mut other = fixture.enter(operator()).await.unwrap();
    let begun = console.ask(ControlRequest::BeginBackup).await;
    assert!(matches!(begun, ControlReply::Backup(BackupPart::Begun { .. })), "{begun:?}");
    let refused = other.ask(ControlRequest::BeginBackup).await;
    assert!(matches!(refused, ControlReply::Refused { code: RefusalCode::NotReady, .. }), "{refused:?}");
    assert!(matches!(other.ask(ControlRequest::ReadBackup { piece: 0 }).await, ControlReply::Refused { .. }));

    let mut state = Vec::new();
    for piece in 0.. {
        let part = console.ask(ControlRequest::ReadBackup { piece }).await;
        assert_eq!(
            console.ask(ControlRequest::ReadBackup { piece }).await,
            part,
            "a repeated read should return the same piece"
        );
        assert!(matches!(
            console.ask(ControlRequest::ReadBackup { piece: piece + 2 }).await,
            ControlReply::Refused { .. }
        ));
        match part {
            ControlReply::Backup(BackupPart::Piece(bytes)) => state.extend(bytes),
            ControlReply::Backup(BackupPart::End { size_bytes, checksum }) => {
                assert_eq!((size_bytes, checksum), (state.len() as u64, Digest(xxh3_128(&state))));
                assert_eq!(piece, 4, "the end should follow three full pieces and a partial one");
                break;
            }
            part => panic!("{part:?}"),
        }
    }
    assert_eq!(state, vec![7; STATE_BYTES]);
    assert!(
        matches!(other.ask(ControlRequest::BeginBackup).await, ControlReply::Backup(_)),
        "another session can start once the backup is done"
    );
}

#[tokio::test(start_paused = true)]
async fn operator_can_submit_but_not_inject_faults() {
    let fixture = Stand::new(BOTH, None);
    let mut console = fixture.enter(operator()).await.unwrap();
    assert!(matches!(console.ask(set("SET a 1")).await, ControlReply::Client(ClientOutcome::Applied { .. })));
    let arm = ControlRequest::Arm { access: Access::Operator, duration_ms: 60_000, reason: "a test".into() };
    assert!(matches!(console.ask(arm).await, ControlReply::Done(_)));
    for request in [cut(1, 1_000), ControlRequest::FailDisk, ControlRequest::Crash, ControlRequest::HealAll] {
        assert!(matches!(console.ask(request).await, ControlReply::Refused { .. }));
    }
    sleep(Duration::from_secs(1)).await;
    assert!(lock(&fixture.node.rules).0.is_clean() && fixture.node.crashes.load(Ordering::Relaxed) == 0);
}

#[tokio::test(start_paused = true)]
async fn faults_require_keys_token_and_arming() {
    for (cluster, node) in [(false, false), (true, false), (false, true)] {
        let fixture = Stand::new(ChaosKeys { cluster, node }, Some(tokens()));
        let refused = fixture.enter(Greeting::new(Access::Chaos, Some(token(3)))).await.err();
        assert_eq!(refused, Some(Refused::Said(Rejection::ChaosDisabled)), "keys {cluster} {node}");
    }
    let fixture = Stand::new(BOTH, None);
    let without_tokens = fixture.enter(Greeting::new(Access::Chaos, None)).await.err();
    assert_eq!(without_tokens, Some(Refused::Said(Rejection::NotAllowed)), "chaos access always requires a token");

    let fixture = Stand::new(BOTH, Some(tokens()));
    let mut console = fixture.enter(Greeting::new(Access::Chaos, Some(token(3)))).await.unwrap();
    assert!(matches!(console.ask(cut(1, 60_000)).await, ControlReply::Refused { .. }), "not armed yet");
    let arm = ControlRequest::Arm { access: Access::Chaos, duration_ms: 5_000, reason: "a drill".into() };
    assert!(matches!(console.ask(arm).await, ControlReply::Done(_)));
    assert!(matches!(console.ask(cut(1, 60_000)).await, ControlReply::Done(_)));
    assert!(lock(&fixture.node.rules).0.is_cut(NodeId(3), NodeId(1)));
    sleep(Duration::from_millis(5_100)).await;
    assert!(matches!(console.ask(cut(2, 60_000)).await, ControlReply::Refused { .. }), "no longer armed");
    assert!(matches!(console.ask(ControlRequest::HealAll).await, ControlReply::Done(_)), "healing needs no arming");
    assert!(lock(&fixture.node.rules).0.is_clean());
}

#[tokio::test(start_paused = true)]
async fn token_limits_access_level() {
    let fixture = Stand::new(BOTH, Some(tokens()));
    let refused = Some(Refused::Said(Rejection::NotAllowed));
    for (access, number) in [(Access::Operator, 1), (Access::Chaos, 1), (Access::Chaos, 2), (Access::Viewer, 99)] {
        assert_eq!(fixture.enter(Greeting::new(access, Some(token(number)))).await.err(), refused, "{access} {number}");
    }
    assert_eq!(fixture.enter(Greeting::new(Access::Viewer, None)).await.err(), refused, "a token is required");
    for (access, number) in [(Access::Viewer, 1), (Access::Viewer, 3), (Access::Operator, 2), (Access::Chaos, 3)] {
        assert!(fixture.enter(Greeting::new(access, Some(token(number)))).await.is_ok(), "{access} {number}");
    }
}

#[tokio::test(start_paused = true)]
async fn replayed_proof_is_rejected() {
    let fixture = Stand::new(BOTH, Some(tokens()));
    let greeting = Greeting::new(Access::Operator, Some(token(2)));
    let nonce = [7; 32];
    let prove = |claim: &_| crate::server::control::tokens::proof(&token(2), claim);
    let good = Console::enter_with(fixture.dial(), greeting.clone(), nonce, prove).await.unwrap();
    let captured = good.proof.clone();
    let replayed = Console::enter_with(fixture.dial(), greeting, nonce, |_| captured).await.err();
    assert_eq!(replayed, Some(Refused::Said(Rejection::NotAllowed)));
}

#[tokio::test(start_paused = true)]
async fn session_is_bound_to_its_token() {
    let fixture = Stand::new(BOTH, Some(tokens()));
    let cora = fixture.breaker(5).await;
    let carl = Greeting { session: 5, ..Greeting::new(Access::Chaos, Some(token(4))) };
    assert_eq!(fixture.enter(carl).await.err(), Some(Refused::Said(Rejection::NotAllowed)));
    let again = Greeting { session: 5, ..Greeting::new(Access::Viewer, Some(token(3))) };
    let mut again = fixture.enter(again).await.unwrap();
    assert!(
        matches!(again.ask_as(2, None, cut(1, 1_000)).await, ControlReply::Refused { .. }),
        "a viewer connection cannot use the armed session"
    );
    drop(cora);
}

#[tokio::test(start_paused = true)]
async fn repeated_request_executes_once() {
    mutants::activate_from_env();
    let fixture = Stand::new(NO_KEYS, None);
    let greeting = operator();
    let mut one = fixture.enter(greeting.clone()).await.unwrap();
    let mut other = fixture.enter(greeting).await.unwrap();
    let first = one.ask_as(7, None, set("SET a 1")).await;
    assert_eq!(one.ask_as(7, None, set("SET a 1")).await, first);
    assert_eq!(
        other.ask_as(7, None, set("SET a 2")).await,
        first,
        "the same number should get the same reply on any connection"
    );
    assert_eq!(lock(&fixture.node.submitted).len(), 1);
    let mut stranger = fixture.enter(operator()).await.unwrap();
    stranger.ask_as(7, None, set("SET b 1")).await;
    assert_eq!(lock(&fixture.node.submitted).len(), 2, "request numbers are per session");
}

#[tokio::test(start_paused = true)]
async fn retry_joins_in_flight_request() {
    let gate = Arc::<Notify>::default();
    let node = Fake { gate: Some(Arc::clone(&gate)), ..Fake::default() };
    let fixture = Stand::with(node, NO_KEYS, None, Audit::none());
    let greeting = operator();
    let mut one = fixture.enter(greeting.clone()).await.unwrap();
    one.say(&FromConsole::Ask { id: 1, if_unchanged: None, request: set("SET a 1") }).await;
    while lock(&fixture.node.submitted).is_empty() {
        sleep(Duration::from_millis(1)).await;
    }
    drop(one);
    let mut other = fixture.enter(greeting).await.unwrap();
    other.say(&FromConsole::Ask { id: 1, if_unchanged: None, request: set("SET a 1") }).await;
    sleep(Duration::from_millis(10)).await;
    gate.notify_one();
    assert!(matches!(other.answer(1).await, ControlReply::Client(ClientOutcome::Applied { .. })));
    assert_eq!(lock(&fixture.node.submitted).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn excess_request_is_busy_and_retryable() {
    let gate = Arc::<Notify>::default();
    let node = Fake { gate: Some(Arc::clone(&gate)), ..Fake::default() };
    let fixture = Stand::with(node, NO_KEYS, None, Audit::none());
    let mut console = fixture.enter(operator()).await.unwrap();
    for id in 1..=1_024 {
        console.say(&FromConsole::Ask { id, if_unchanged: None, request: set("SET a 1") }).await;
    }
    let busy = console.ask_as(1_025, None, set("SET a 1")).await;
    assert!(matches!(busy, ControlReply::Client(ClientOutcome::Busy { .. })), "{busy:?}");
    assert_eq!(lock(&fixture.node.submitted).len(), 1_024);
    // Virtual time only advances when all tasks are idle, so after this sleep every request is
    // waiting at the gate.
    sleep(Duration::from_millis(10)).await;
    gate.notify_waiters();
    console.answer(1_024).await;
    console.say(&FromConsole::Ask { id: 1_025, if_unchanged: None, request: set("SET a 1") }).await;
    while lock(&fixture.node.submitted).len() < 1_025 {
        sleep(Duration::from_millis(1)).await;
    }
    gate.notify_one();
    assert!(matches!(console.answer(1_025).await, ControlReply::Client(ClientOutcome::Applied { .. })));
}

#[tokio::test(start_paused = true)]
async fn evicted_request_is_not_executed_again() {
    let fixture = Stand::new(NO_KEYS, None);
    let mut console = fixture.enter(operator()).await.unwrap();
    for id in 1..=5_000 {
        console.ask_as(id, None, set("SET a 1")).await;
    }
    let again = console.ask_as(1, None, set("SET a 1")).await;
    assert!(matches!(again, ControlReply::Client(ClientOutcome::Unknown { .. })), "{again:?}");
    assert_eq!(lock(&fixture.node.submitted).len(), 5_000);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn oldest_disconnected_sessions_lose_replies_first() {
    let fixture = Stand::new(NO_KEYS, None);
    let sessions = [(); 6].map(|()| operator());
    for greeting in &sessions {
        let mut console = fixture.enter(greeting.clone()).await.unwrap();
        for id in 1..=4_000 {
            console.ask_as(id, None, set("SET a 1")).await;
        }
        drop(console);
        sleep(Duration::from_secs(2)).await;
    }
    let is_known = async |session: usize| {
        let mut console = fixture.enter(sessions[session].clone()).await.unwrap();
        let again = console.ask_as(4_000, None, set("SET a 1")).await;
        matches!(again, ControlReply::Client(ClientOutcome::Applied { .. }))
    };
    assert!(!is_known(1).await && is_known(2).await, "only the newest four sessions should keep their replies");
    sleep(Duration::from_mins(3)).await;
    assert!(!is_known(5).await);
    assert_eq!(lock(&fixture.node.submitted).len(), 24_000, "no request should be executed twice");
}

#[tokio::test(start_paused = true)]
async fn stale_precondition_is_refused() {
    let fixture = Stand::new(NO_KEYS, None);
    let mut console = fixture.enter(operator()).await.unwrap();
    let led = Precondition { term: Term(7), role: Role::Leader, ..follows() };
    let refused = console.ask_as(1, Some(led), set("SET a 1")).await;
    let why = "n3 no longer leads: it follows n1 in term 8".to_owned();
    assert_eq!(refused, ControlReply::Refused { code: RefusalCode::Changed, why });
    assert!(lock(&fixture.node.submitted).is_empty());
    let other_incarnation = Precondition { epoch: Epoch(9), ..follows() };
    let refused = console.ask_as(2, Some(other_incarnation), set("SET a 1")).await;
    assert!(matches!(&refused, ControlReply::Refused { why, .. } if why.contains("has restarted")), "{refused:?}");
    assert!(lock(&fixture.node.submitted).is_empty());
    // A non-leader precondition holds for any non-leader role, in any term.
    let campaigned = Precondition { term: Term(7), role: Role::Candidate, ..follows() };
    for (id, standing) in [(3, follows()), (4, campaigned)] {
        assert!(matches!(
            console.ask_as(id, Some(standing), set("SET a 1")).await,
            ControlReply::Client(ClientOutcome::Applied { .. })
        ));
    }
    let leads = |term| Precondition { term: Term(term), role: Role::Leader, ..follows() };
    assert!(leads(8).holds(leads(8)) && !leads(7).holds(leads(8)) && !follows().holds(leads(8)));
}

#[tokio::test(start_paused = true)]
async fn faults_expire_after_ttl() {
    let fixture = Stand::new(BOTH, Some(tokens()));
    let mut console = fixture.breaker(1).await;
    console.ask(cut(1, 3_000)).await;
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(2) {
        console.ask(ControlRequest::HealFault { fault: 99 }).await;
        assert!(lock(&fixture.node.rules).0.is_cut(NodeId(1), NodeId(3)), "after {:?}", began.elapsed());
        sleep(Duration::from_millis(500)).await;
    }
    sleep(Duration::from_millis(1_500)).await;
    assert!(lock(&fixture.node.rules).0.is_clean());
    let too_long = console.ask(cut(1, 600_001)).await;
    assert!(matches!(too_long, ControlReply::Refused { .. }), "{too_long:?}");
}

#[tokio::test(start_paused = true)]
async fn only_silent_session_loses_its_faults() {
    let fixture = Stand::new(BOTH, Some(tokens()));
    let mut silent = fixture.breaker(1).await;
    let mut active = fixture.breaker(2).await;
    silent.ask(cut(1, 600_000)).await;
    let mut slow = cut(1, 600_000);
    if let ControlRequest::Fault(fault) = &mut slow {
        (fault.links, fault.disk_delay_us) = (Vec::new(), Some(40_000));
    }
    active.ask(slow).await;
    assert!(lock(&fixture.node.rules).0.is_cut(NodeId(1), NodeId(3)));
    // Both connections stay open, but only messages keep a session alive.
    for _ in 0..10 {
        sleep(Duration::from_secs(2)).await;
        active.say(&FromConsole::Alive { echo: 1 }).await;
    }
    let (rules, disk) = lock(&fixture.node.rules).clone();
    assert!(rules.is_clean(), "the silent console's fault should be healed");
    assert_eq!(disk, Some(40_000), "the active console's fault should remain");
    drop(active);
    sleep(Duration::from_secs(12)).await;
    assert_eq!(lock(&fixture.node.rules).1, None);
    drop(silent);
}

#[tokio::test(start_paused = true)]
async fn older_console_gets_no_newer_parts() {
    let fixture = Stand::new(NO_KEYS, None);
    let known = async |versions| {
        let mut console = fixture.enter(Greeting { versions, ..viewer() }).await.unwrap();
        console.say(&FromConsole::Follow(FollowDetail::States { every_ms: 50 })).await;
        console.look().await;
        let state = console.look().await;
        let is_newer = |message: &FromNode| match message {
            FromNode::StateWith { .. } => true,
            FromNode::Change { parts, .. } => parts.iter().any(|(part, _)| *part >= LATER_PARTS),
            _ => false,
        };
        (state.surroundings.certificate_days, console.heard.iter().any(is_newer))
    };
    assert_eq!(known(VERSIONS).await, (Some(30), true));
    assert_eq!(known((VERSIONS.0, SURROUNDINGS_SINCE - 1)).await, (None, false));
}

#[tokio::test(start_paused = true)]
async fn sends_full_state_then_deltas_with_faults() {
    let fixture = Stand::new(BOTH, Some(tokens()));
    let mut console = fixture.breaker(1).await;
    console.say(&FromConsole::Follow(FollowDetail::States { every_ms: 50 })).await;
    let first = console.look().await;
    assert_eq!((first.consoles, first.members.len(), first.faults.len()), (1, 3, 0));
    console.ask(cut(4, 60_000)).await;
    let mut then = console.look().await;
    while then.faults.is_empty() {
        then = console.look().await;
    }
    assert_eq!((then.faults[0].number, then.faults[0].by.as_str()), (4, "cora"));
    let numbers: Vec<_> = console
        .heard
        .iter()
        .filter_map(|message| match message {
            FromNode::State { number, .. } | FromNode::StateWith { number, .. } | FromNode::Change { number, .. } => {
                Some(*number)
            }
            _ => None,
        })
        .collect();
    assert!(numbers.iter().copied().eq(1..=numbers.len() as u64), "{numbers:?}");
    let whole = console.heard.iter().filter(|message| matches!(message, FromNode::StateWith { .. })).count();
    assert_eq!(whole, 1);
}

#[tokio::test(start_paused = true)]
async fn leadership_change_is_sent_immediately() {
    let fixture = Stand::new(NO_KEYS, None);
    let mut console = fixture.enter(viewer()).await.unwrap();
    console.say(&FromConsole::Follow(FollowDetail::States { every_ms: 30_000 })).await;
    console.look().await;
    let mut others = Vec::new();
    for consoles in 2..4 {
        others.push(fixture.enter(viewer()).await.unwrap());
        sleep(Duration::from_secs(1)).await;
        let notified_at = Instant::now();
        fixture.news.tell_leadership();
        assert_eq!(console.look().await.consoles, consoles);
        assert_eq!(notified_at.elapsed(), Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn command_events_go_only_to_subscribers() {
    let fixture = Stand::new(NO_KEYS, None);
    let enter = async |fixture: &Stand| fixture.enter(viewer()).await.unwrap();
    let mut all = enter(&fixture).await;
    let mut some = enter(&fixture).await;
    some.say(&FromConsole::Follow(FollowDetail::Events { every_ms: 20 })).await;
    some.look().await;
    assert!(fixture.news.has_subscribers() && !fixture.news.wants_commands());
    all.say(&FromConsole::Follow(FollowDetail::Everything { every_ms: 20 })).await;
    all.look().await;
    assert!(fixture.news.wants_commands());
    let command =
        ClusterEventKind::Applied { node: NodeId(3), index: Index(2), after: Index(1), command: "SET a 1".into() };
    fixture.news.tell(1, command);
    fixture.news.tell(2, ClusterEventKind::Faults { what: "news".into() });
    for (console, expected) in [(&mut all, 2), (&mut some, 1)] {
        let mut received = 0;
        loop {
            match console.hear().await.unwrap() {
                FromNode::Event(event) if matches!(event.what, ClusterEventKind::Faults { .. }) => break,
                FromNode::Event(_) => received += 1,
                _ => {}
            }
        }
        assert_eq!(received + 1, expected);
    }
    all.say(&FromConsole::Follow(FollowDetail::Events { every_ms: 20 })).await;
    all.look().await;
    assert!(fixture.news.has_subscribers() && !fixture.news.wants_commands());
}

#[tokio::test(start_paused = true)]
async fn slow_console_misses_events_without_blocking_others() {
    let fixture = Stand::new(NO_KEYS, None);
    let mut slow = fixture.enter(viewer()).await.unwrap();
    slow.say(&FromConsole::Follow(FollowDetail::Everything { every_ms: 20 })).await;
    slow.look().await;
    for number in 0..EVENT_COUNT {
        fixture.news.tell(number, ClusterEventKind::Faults { what: format!("news {number}") });
        if number % 100 == 0 {
            tokio::task::yield_now().await;
        }
    }
    // Another console is still served in the meantime.
    let mut other = fixture.enter(operator()).await.unwrap();
    assert!(matches!(other.ask(set("SET a 1")).await, ControlReply::Client(ClientOutcome::Applied { .. })));
    let mut received = 0;
    let mut missed = 0;
    while received + missed < EVENT_COUNT {
        match slow.hear().await.unwrap() {
            FromNode::Event(_) => received += 1,
            FromNode::Missed { count } => missed += count,
            _ => {}
        }
    }
    assert_eq!(received + missed, EVENT_COUNT);
    assert!(missed > 0, "the connection should buffer far fewer than {EVENT_COUNT} events");
}

#[tokio::test(start_paused = true)]
async fn stalled_and_idle_consoles_are_disconnected() {
    let fixture = Stand::new(NO_KEYS, None);
    let mut stalled = fixture.enter(viewer()).await.unwrap();
    stalled.say(&FromConsole::Follow(FollowDetail::Everything { every_ms: 20 })).await;
    for number in 0..5_000 {
        fixture
            .news
            .tell(number, ClusterEventKind::Faults { what: "something that takes some room in the pipe".into() });
    }
    sleep(Duration::from_secs(8)).await;
    let mut end = 0;
    while stalled.hear().await.is_some() {
        end += 1;
    }
    assert!(end < 5_000, "the connection should close after the buffered events");

    let mut idle = fixture.enter(viewer()).await.unwrap();
    let began = Instant::now();
    assert!(
        tokio::time::timeout(Duration::from_secs(90), idle.reader.next::<FromNode>()).await.is_ok(),
        "the idle connection should be closed"
    );
    assert!(began.elapsed() >= Duration::from_secs(59), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn malformed_input_closes_only_that_connection() {
    let fixture = Stand::new(NO_KEYS, None);
    let long = 2_000_u32.to_be_bytes();
    let altered = [&12_u32.to_be_bytes()[..], &[0; 12]].concat();
    let nonsense: [&[u8]; 6] = [b"GET / HTTP/1.1\r\n\r\n", &long, &altered, &[0xff; 4096], b"", &[0, 0, 0, 200, 1, 2]];
    for bytes in nonsense {
        let mut wire = fixture.dial();
        // The server may close the connection before all bytes are written.
        let _ = wire.write_all(bytes).await;
        assert!(is_closed(&mut wire).await, "{bytes:?}");
    }
    // After the handshake, send an oversized frame, an incomplete frame and an undecodable frame.
    for bytes in [&(2_u32 << 20).to_be_bytes()[..], &[0, 0, 1, 0, 9, 9], &altered] {
        let (wire, put) = tapped(fixture.dial());
        let mut console = Console::enter(wire, viewer()).await.unwrap();
        put.send(bytes.to_vec()).unwrap();
        let began = Instant::now();
        assert!(console.hear().await.is_none(), "{bytes:?}");
        assert!(began.elapsed() < Duration::from_secs(15), "{:?}", began.elapsed());
    }
    assert!(fixture.enter(viewer()).await.is_ok());
    assert!(fixture.node.is_untouched());
}

#[tokio::test(start_paused = true)]
#[ignore = "needs a high limit of open files"]
async fn silent_connections_do_not_block_consoles() {
    let fixture = Stand::new(NO_KEYS, None);
    let crowd: Vec<_> = (0..10_000).map(|_| fixture.dial()).collect();
    tokio::task::yield_now().await;
    let mut console = None;
    for _ in 0..50 {
        if let Ok(entered) = fixture.enter(operator()).await {
            console = Some(entered);
            break;
        }
        sleep(Duration::from_millis(100)).await;
    }
    let mut console = console.unwrap();
    assert!(matches!(console.ask(set("SET a 1")).await, ControlReply::Client(ClientOutcome::Applied { .. })));
    let mut closed = 0;
    for mut wire in crowd {
        closed += u64::from(is_closed(&mut wire).await);
    }
    assert_eq!(closed, 10_000);
}

#[tokio::test(start_paused = true)]
async fn enforces_total_and_per_address_limits() {
    let fixture = Stand::new(NO_KEYS, None);
    let mut inside = Vec::new();
    for _ in 0..64 {
        inside.push(fixture.enter(viewer()).await.unwrap());
    }
    assert_eq!(fixture.enter(viewer()).await.err(), Some(Refused::Said(Rejection::Full)));
    inside.truncate(40);
    sleep(Duration::from_millis(10)).await;
    let far: IpAddr = "192.0.2.7".parse().unwrap();
    let mut from_far = Vec::new();
    for _ in 0..8 {
        from_far.push(Console::enter(fixture.dial_from(far), viewer()).await.unwrap());
    }
    assert!(Console::enter(fixture.dial_from(far), viewer()).await.is_err());
    assert!(Console::enter(fixture.dial_from(HERE), viewer()).await.is_ok());
}

#[tokio::test]
async fn audit_log_records_actions_without_secrets() {
    let dir = tempfile::tempdir().unwrap();
    let (audit, audit_writer) = Audit::open(dir.path()).unwrap();
    let node = Arc::new(Fake::default());
    let spec =
        server(Arc::clone(&node), BOTH, Some(tokens()), audit, crate::server::control::port::EventBus::default());
    let net = Arc::new(Tcp);
    let started = ControlServer::start(net, "127.0.0.1:0".into(), spec).await.unwrap();
    let dial = || async { Box::new(tokio::net::TcpStream::connect(started.address()).await.unwrap()) };
    let wrong = Console::enter(dial().await, Greeting::new(Access::Chaos, Some(token(9)))).await;
    assert!(wrong.is_err());
    let mut console = Console::enter(dial().await, Greeting::new(Access::Chaos, Some(token(3)))).await.unwrap();
    console.ask(cut(1, 60_000)).await;
    let reason = "drill \u{1b}[2J of Tuesday".to_owned();
    console.ask(ControlRequest::Arm { access: Access::Chaos, duration_ms: 60_000, reason }).await;
    console.ask(cut(1, 60_000)).await;
    console.ask(set("SET secret 1")).await;
    console.ask(ControlRequest::HealAll).await;
    assert!(lock(&node.rules).0.is_clean());
    drop(console);
    drop(started);
    tokio::task::spawn_blocking(|| audit_writer.finish()).await.unwrap();
    let text = std::fs::read_to_string(dir.path().join(audit::FILE)).unwrap();
    assert_eq!(audit::verify(&text), Ok(5), "{text}");
    let lines: Vec<serde_json::Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let field = |line: usize, key: &str| lines[line][key].as_str().unwrap().to_owned();
    assert_eq!((field(0, "who").as_str(), field(0, "what").as_str()), ("~test", "connect"));
    assert!(field(1, "result").starts_with("refused: arm first"), "{}", field(1, "result"));
    assert_eq!(field(2, "who"), "cora");
    assert!(field(2, "what").contains("of Tuesday") && !text.contains('\u{1b}'), "{text}");
    assert!(field(3, "what").starts_with("fault 1") && field(4, "what") == "heal", "{text}");
    assert!(!text.contains("SET secret"), "commands should not be audited");
    for number in [3, 9] {
        assert!(!text.contains(&token(number).to_hex()));
        assert!(!format!("{:?}", tokens()).contains(&token(number).to_hex()));
    }
    let mut lines: Vec<_> = text.lines().collect();
    lines.remove(2);
    assert_eq!(audit::verify(&lines.join("\n")), Err(3), "a deleted line should be detected");
    let mode = std::os::unix::fs::MetadataExt::mode(&dir.path().join(audit::FILE).metadata().unwrap());
    assert_eq!(mode & 0o777, 0o600);
}

/// The node runs as another task on the same thread, so it must not be starved.
#[tokio::test]
async fn flooding_console_does_not_starve_other_tasks() {
    const FLOOD: u64 = 40_000;
    let events = crate::server::control::port::EventBus::default();
    let spec = server(Arc::new(Fake::default()), BOTH, None, Audit::none(), events);
    let started = ControlServer::start(Arc::new(Tcp), "127.0.0.1:0".into(), spec).await.unwrap();
    let wire = Box::new(tokio::net::TcpStream::connect(started.address()).await.unwrap());
    let Console { mut reader, mut writer, .. } = Console::enter(wire, viewer()).await.unwrap();
    let flood = tokio::spawn(async move {
        for _ in 0..FLOOD {
            writer.feed(&FromConsole::Follow(FollowDetail::States { every_ms: 60_000 })).await.unwrap();
        }
        writer.send(&FromConsole::Alive { echo: 7 }).await.unwrap();
        while !matches!(reader.next().await.unwrap().unwrap(), FromNode::Alive { .. }) {}
    });
    let mut turns = 0;
    while !flood.is_finished() {
        turns += 1;
        tokio::task::yield_now().await;
    }
    flood.await.unwrap();
    assert!(turns > FLOOD / 2_000, "{turns}");
}
