//! Tests of the control port, run against a fake node.

use crate::node::ClientOutcome;
use crate::server::control::protocol::{
    BackupPart, ControlReply, ControlRequest, FromConsole, FromNode, Precondition, Rejection, SubscriptionLevel,
    VERSIONS,
};
use crate::util::time::ClusterTime;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::model::operation::Access;
use crate::model::policy::ChaosFlags;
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
    BOTH_KEYS, Console, FakeNode, Greeting, LOCALHOST, LoginError, STATE_BYTES, ServerFixture, cut,
    follower_precondition, lock, sample_requests, server, tapped, token, tokens,
};
use crate::support::mutants;

/// The number of events emitted while a console is not reading.
const EVENT_COUNT: u64 = 20_000;

const NO_KEYS: ChaosFlags = ChaosFlags { cluster: false, node: false };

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
async fn handshake_tells_console_the_node_identity() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let console = fixture.connect(viewer()).await.unwrap();
    let welcome = console.welcome;
    assert_eq!((welcome.node, welcome.cluster, welcome.name.as_str()), (NodeId(3), 12, "demo"));
    assert_eq!((welcome.access, welcome.chaos, welcome.insecure), (Access::Viewer, false, false));
    assert_eq!(welcome.members.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn console_without_common_protocol_version_is_rejected() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let newer = fixture.connect(Greeting { versions: (VERSIONS.1 + 1, u16::MAX), ..viewer() }).await.err();
    assert_eq!(newer, Some(LoginError::Rejected(Rejection::Version)));
    let older = fixture.connect(Greeting { versions: (0, VERSIONS.0 - 1), ..viewer() }).await.err();
    assert_eq!(older, Some(LoginError::Rejected(Rejection::Version)));
    assert!(fixture.connect(Greeting { versions: (0, VERSIONS.0), ..viewer() }).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn invalid_console_name_is_rejected() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    for name in ["", "two words", "\u{1b}[31m", &"x".repeat(65)] {
        let refused = fixture.connect(Greeting { name: name.into(), ..viewer() }).await.err();
        assert_eq!(refused, Some(LoginError::Rejected(Rejection::NotAConsole)), "{name:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn console_with_viewer_access_cannot_change_anything() {
    for tokens in [None, Some(tokens())] {
        let with_token = tokens.is_some().then(|| token(1));
        let fixture = ServerFixture::new(BOTH_KEYS, tokens);
        let mut console = fixture.connect(Greeting::new(Access::Viewer, with_token)).await.unwrap();
        let mut refused = 0;
        for request in sample_requests() {
            match console.request(request.clone()).await {
                ControlReply::Refused { .. } => refused += 1,
                ControlReply::Client(ClientOutcome::Value { .. }) => {
                    assert!(matches!(request, ControlRequest::Read { .. }));
                }
                ControlReply::Done(_) => assert_eq!(request, ControlRequest::Disarm),
                other => panic!("{request:?} got {other:?}"),
            }
        }
        sleep(Duration::from_secs(1)).await;
        assert_eq!(refused, sample_requests().len() - 3, "only the two reads and the disarm should be allowed");
        assert!(fixture.node.is_untouched());
    }
}

/// This test runs in real time, because a separate thread writes the backup.
#[tokio::test]
async fn backup_streams_to_one_session_at_a_time() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let mut console = fixture.connect(operator()).await.unwrap();
    let mut other = fixture.connect(operator()).await.unwrap();
    let begun = console.request(ControlRequest::BeginBackup).await;
    assert!(matches!(begun, ControlReply::Backup(BackupPart::Begun { .. })), "{begun:?}");
    let refused = other.request(ControlRequest::BeginBackup).await;
    assert!(matches!(refused, ControlReply::Refused { code: RefusalCode::NotReady, .. }), "{refused:?}");
    assert!(matches!(other.request(ControlRequest::ReadBackup { piece: 0 }).await, ControlReply::Refused { .. }));

    let mut state = Vec::new();
    for piece in 0.. {
        let part = console.request(ControlRequest::ReadBackup { piece }).await;
        assert_eq!(
            console.request(ControlRequest::ReadBackup { piece }).await,
            part,
            "a repeated read should return the same piece"
        );
        assert!(matches!(
            console.request(ControlRequest::ReadBackup { piece: piece + 2 }).await,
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
        matches!(other.request(ControlRequest::BeginBackup).await, ControlReply::Backup(_)),
        "another session can start once the backup is done"
    );
}

#[tokio::test(start_paused = true)]
async fn operator_can_submit_commands_but_not_inject_faults() {
    let fixture = ServerFixture::new(BOTH_KEYS, None);
    let mut console = fixture.connect(operator()).await.unwrap();
    assert!(matches!(console.request(set("SET a 1")).await, ControlReply::Client(ClientOutcome::Applied { .. })));
    let arm = ControlRequest::Arm { access: Access::Operator, duration_ms: 60_000, reason: "a test".into() };
    assert!(matches!(console.request(arm).await, ControlReply::Done(_)));
    for request in [
        cut(1, 1_000),
        ControlRequest::FailDisk,
        ControlRequest::Crash,
        ControlRequest::CrashFor { fault: 1, ttl_ms: 1 },
        ControlRequest::CheckReturn,
        ControlRequest::Restart,
        ControlRequest::HealAll,
    ] {
        assert!(matches!(console.request(request).await, ControlReply::Refused { .. }));
    }
    sleep(Duration::from_secs(1)).await;
    assert!(lock(&fixture.node.rules).0.is_clean() && fixture.node.crashes.load(Ordering::Relaxed) == 0);
}

#[tokio::test(start_paused = true)]
async fn fault_injection_requires_opt_in_token_and_unlocked_session() {
    for (cluster, node) in [(false, false), (true, false), (false, true)] {
        let fixture = ServerFixture::new(ChaosFlags { cluster, node }, Some(tokens()));
        let refused = fixture.connect(Greeting::new(Access::Chaos, Some(token(3)))).await.err();
        assert_eq!(refused, Some(LoginError::Rejected(Rejection::ChaosDisabled)), "keys {cluster} {node}");
    }
    let fixture = ServerFixture::new(BOTH_KEYS, None);
    let without_tokens = fixture.connect(Greeting::new(Access::Chaos, None)).await.err();
    assert_eq!(
        without_tokens,
        Some(LoginError::Rejected(Rejection::NotAllowed)),
        "chaos access always requires a token"
    );

    let fixture = ServerFixture::new(BOTH_KEYS, Some(tokens()));
    let mut console = fixture.connect(Greeting::new(Access::Chaos, Some(token(3)))).await.unwrap();
    assert!(matches!(console.request(cut(1, 60_000)).await, ControlReply::Refused { .. }), "not armed yet");
    let arm = ControlRequest::Arm { access: Access::Chaos, duration_ms: 5_000, reason: "a drill".into() };
    assert!(matches!(console.request(arm).await, ControlReply::Done(_)));
    assert!(matches!(console.request(cut(1, 60_000)).await, ControlReply::Done(_)));
    assert!(lock(&fixture.node.rules).0.is_cut(NodeId(3), NodeId(1)));
    sleep(Duration::from_millis(5_100)).await;
    assert!(matches!(console.request(cut(2, 60_000)).await, ControlReply::Refused { .. }), "no longer armed");
    assert!(matches!(console.request(ControlRequest::HealAll).await, ControlReply::Done(_)), "healing needs no arming");
    assert!(lock(&fixture.node.rules).0.is_clean());
}

#[tokio::test(start_paused = true)]
async fn console_cannot_get_more_access_than_its_token_grants() {
    let fixture = ServerFixture::new(BOTH_KEYS, Some(tokens()));
    let refused = Some(LoginError::Rejected(Rejection::NotAllowed));
    for (access, number) in [(Access::Operator, 1), (Access::Chaos, 1), (Access::Chaos, 2), (Access::Viewer, 99)] {
        assert_eq!(
            fixture.connect(Greeting::new(access, Some(token(number)))).await.err(),
            refused,
            "{access} {number}"
        );
    }
    assert_eq!(fixture.connect(Greeting::new(Access::Viewer, None)).await.err(), refused, "a token is required");
    for (access, number) in [(Access::Viewer, 1), (Access::Viewer, 3), (Access::Operator, 2), (Access::Chaos, 3)] {
        assert!(fixture.connect(Greeting::new(access, Some(token(number)))).await.is_ok(), "{access} {number}");
    }
}

#[tokio::test(start_paused = true)]
async fn replayed_authentication_proof_is_rejected() {
    let fixture = ServerFixture::new(BOTH_KEYS, Some(tokens()));
    let greeting = Greeting::new(Access::Operator, Some(token(2)));
    let nonce = [7; 32];
    let prove = |claim: &_| crate::server::control::tokens::proof(&token(2), claim);
    let good = Console::connect_with(fixture.dial(), greeting.clone(), nonce, prove).await.unwrap();
    let captured = good.proof.clone();
    let replayed = Console::connect_with(fixture.dial(), greeting, nonce, |_| captured).await.err();
    assert_eq!(replayed, Some(LoginError::Rejected(Rejection::NotAllowed)));
}

#[tokio::test(start_paused = true)]
async fn session_cannot_be_joined_with_a_different_token() {
    let fixture = ServerFixture::new(BOTH_KEYS, Some(tokens()));
    let cora = fixture.chaos_console(5).await;
    let carl = Greeting { session: 5, ..Greeting::new(Access::Chaos, Some(token(4))) };
    assert_eq!(fixture.connect(carl).await.err(), Some(LoginError::Rejected(Rejection::NotAllowed)));
    let again = Greeting { session: 5, ..Greeting::new(Access::Viewer, Some(token(3))) };
    let mut again = fixture.connect(again).await.unwrap();
    assert!(
        matches!(again.request_with_id(2, None, cut(1, 1_000)).await, ControlReply::Refused { .. }),
        "a viewer connection cannot use the armed session"
    );
    drop(cora);
}

#[tokio::test(start_paused = true)]
async fn request_resent_with_same_id_in_same_session_executes_once() {
    mutants::activate_from_env();
    let fixture = ServerFixture::new(NO_KEYS, None);
    let greeting = operator();
    let mut one = fixture.connect(greeting.clone()).await.unwrap();
    let mut other = fixture.connect(greeting).await.unwrap();
    let first = one.request_with_id(7, None, set("SET a 1")).await;
    assert_eq!(one.request_with_id(7, None, set("SET a 1")).await, first);
    assert_eq!(
        other.request_with_id(7, None, set("SET a 2")).await,
        first,
        "the same number should get the same reply on any connection"
    );
    assert_eq!(lock(&fixture.node.submitted).len(), 1);
    let mut stranger = fixture.connect(operator()).await.unwrap();
    stranger.request_with_id(7, None, set("SET b 1")).await;
    assert_eq!(lock(&fixture.node.submitted).len(), 2, "request numbers are per session");
}

#[tokio::test(start_paused = true)]
async fn retry_of_in_flight_request_waits_for_original_reply() {
    let gate = Arc::<Notify>::default();
    let node = FakeNode { gate: Some(Arc::clone(&gate)), ..FakeNode::default() };
    let fixture = ServerFixture::with(node, NO_KEYS, None, Audit::disabled());
    let greeting = operator();
    let mut one = fixture.connect(greeting.clone()).await.unwrap();
    one.send(&FromConsole::Request { id: 1, if_unchanged: None, request: set("SET a 1") }).await;
    while lock(&fixture.node.submitted).is_empty() {
        sleep(Duration::from_millis(1)).await;
    }
    drop(one);
    let mut other = fixture.connect(greeting).await.unwrap();
    other.send(&FromConsole::Request { id: 1, if_unchanged: None, request: set("SET a 1") }).await;
    sleep(Duration::from_millis(10)).await;
    gate.notify_one();
    assert!(matches!(other.wait_for_reply(1).await, ControlReply::Client(ClientOutcome::Applied { .. })));
    assert_eq!(lock(&fixture.node.submitted).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn request_over_in_flight_limit_gets_retryable_busy_reply() {
    let gate = Arc::<Notify>::default();
    let node = FakeNode { gate: Some(Arc::clone(&gate)), ..FakeNode::default() };
    let fixture = ServerFixture::with(node, NO_KEYS, None, Audit::disabled());
    let mut console = fixture.connect(operator()).await.unwrap();
    for id in 1..=1_024 {
        console.send(&FromConsole::Request { id, if_unchanged: None, request: set("SET a 1") }).await;
    }
    let busy = console.request_with_id(1_025, None, set("SET a 1")).await;
    assert!(matches!(busy, ControlReply::Client(ClientOutcome::Busy { .. })), "{busy:?}");
    assert_eq!(lock(&fixture.node.submitted).len(), 1_024);
    // Virtual time only advances when all tasks are idle, so after this sleep every request is
    // blocked on `gate`.
    sleep(Duration::from_millis(10)).await;
    gate.notify_waiters();
    console.wait_for_reply(1_024).await;
    console.send(&FromConsole::Request { id: 1_025, if_unchanged: None, request: set("SET a 1") }).await;
    while lock(&fixture.node.submitted).len() < 1_025 {
        sleep(Duration::from_millis(1)).await;
    }
    gate.notify_one();
    assert!(matches!(console.wait_for_reply(1_025).await, ControlReply::Client(ClientOutcome::Applied { .. })));
}

#[tokio::test(start_paused = true)]
async fn request_is_not_executed_again_after_cached_reply_is_evicted() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let mut console = fixture.connect(operator()).await.unwrap();
    for id in 1..=5_000 {
        console.request_with_id(id, None, set("SET a 1")).await;
    }
    let again = console.request_with_id(1, None, set("SET a 1")).await;
    assert!(matches!(again, ControlReply::Client(ClientOutcome::Unknown { .. })), "{again:?}");
    assert_eq!(lock(&fixture.node.submitted).len(), 5_000);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn reply_cache_evicts_oldest_disconnected_sessions_first() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let sessions = [(); 6].map(|()| operator());
    for greeting in &sessions {
        let mut console = fixture.connect(greeting.clone()).await.unwrap();
        for id in 1..=4_000 {
            console.request_with_id(id, None, set("SET a 1")).await;
        }
        drop(console);
        sleep(Duration::from_secs(2)).await;
    }
    let is_known = async |session: usize| {
        let mut console = fixture.connect(sessions[session].clone()).await.unwrap();
        let again = console.request_with_id(4_000, None, set("SET a 1")).await;
        matches!(again, ControlReply::Client(ClientOutcome::Applied { .. }))
    };
    assert!(!is_known(1).await && is_known(2).await, "only the newest four sessions should keep their replies");
    sleep(Duration::from_mins(3)).await;
    assert!(!is_known(5).await);
    assert_eq!(lock(&fixture.node.submitted).len(), 24_000, "no request should be executed twice");
}

#[tokio::test(start_paused = true)]
async fn request_is_refused_if_node_has_since_lost_leadership_or_restarted() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let mut console = fixture.connect(operator()).await.unwrap();
    let led = Precondition { term: Term(7), role: Role::Leader, ..follower_precondition() };
    let refused = console.request_with_id(1, Some(led), set("SET a 1")).await;
    let message = "n3 no longer leads: it follows n1 in term 8".to_owned();
    assert_eq!(refused, ControlReply::Refused { code: RefusalCode::Changed, message: message.into() });
    assert!(lock(&fixture.node.submitted).is_empty());
    let other_incarnation = Precondition { epoch: Epoch(9), ..follower_precondition() };
    let refused = console.request_with_id(2, Some(other_incarnation), set("SET a 1")).await;
    assert!(
        matches!(&refused, ControlReply::Refused { message, .. } if message.contains("has restarted")),
        "{refused:?}"
    );
    assert!(lock(&fixture.node.submitted).is_empty());
    // If the precondition names a role other than leader, it only requires that the node is not the
    // leader. The exact role and term are ignored.
    let campaigned = Precondition { term: Term(7), role: Role::Candidate, ..follower_precondition() };
    for (id, standing) in [(3, follower_precondition()), (4, campaigned)] {
        assert!(matches!(
            console.request_with_id(id, Some(standing), set("SET a 1")).await,
            ControlReply::Client(ClientOutcome::Applied { .. })
        ));
    }
    let leads = |term| Precondition { term: Term(term), role: Role::Leader, ..follower_precondition() };
    assert!(leads(8).holds(leads(8)) && !leads(7).holds(leads(8)) && !follower_precondition().holds(leads(8)));
}

#[tokio::test(start_paused = true)]
async fn injected_faults_expire_after_their_ttl() {
    let fixture = ServerFixture::new(BOTH_KEYS, Some(tokens()));
    let mut console = fixture.chaos_console(1).await;
    console.request(cut(1, 3_000)).await;
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(2) {
        console.request(ControlRequest::HealFault { fault: 99 }).await;
        assert!(lock(&fixture.node.rules).0.is_cut(NodeId(1), NodeId(3)), "after {:?}", began.elapsed());
        sleep(Duration::from_millis(500)).await;
    }
    sleep(Duration::from_millis(1_500)).await;
    assert!(lock(&fixture.node.rules).0.is_clean());
    let too_long = console.request(cut(1, 600_001)).await;
    assert!(matches!(too_long, ControlReply::Refused { .. }), "{too_long:?}");
}

#[tokio::test(start_paused = true)]
async fn faults_of_silent_session_end_while_those_of_active_session_remain() {
    let fixture = ServerFixture::new(BOTH_KEYS, Some(tokens()));
    let mut silent = fixture.chaos_console(1).await;
    let mut active = fixture.chaos_console(2).await;
    silent.request(cut(1, 600_000)).await;
    let mut slow = cut(1, 600_000);
    if let ControlRequest::Fault(fault) = &mut slow {
        (fault.links, fault.disk_delay_us) = (Vec::new(), Some(40_000));
    }
    active.request(slow).await;
    assert!(lock(&fixture.node.rules).0.is_cut(NodeId(1), NodeId(3)));
    // An open connection alone does not keep a session alive. Only `active` sends pings, so the
    // session of `silent` expires.
    for _ in 0..10 {
        sleep(Duration::from_secs(2)).await;
        active.send(&FromConsole::Alive { echo: 1 }).await;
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
async fn console_of_every_supported_version_gets_the_whole_state() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    for version in VERSIONS.0..=VERSIONS.1 {
        let mut console = fixture.connect(Greeting { versions: (3, version), ..viewer() }).await.unwrap();
        console.send(&FromConsole::Follow(SubscriptionLevel::States { interval_ms: 50 })).await;
        assert_eq!(console.next_state().await.environment.certificate_days, Some(30));
    }
}

#[tokio::test(start_paused = true)]
async fn subscriber_gets_full_state_then_deltas_showing_injected_faults() {
    let fixture = ServerFixture::new(BOTH_KEYS, Some(tokens()));
    let mut console = fixture.chaos_console(1).await;
    console.send(&FromConsole::Follow(SubscriptionLevel::States { interval_ms: 50 })).await;
    let first = console.next_state().await;
    assert_eq!((first.consoles, first.members.len(), first.faults.len()), (1, 3, 0));
    console.request(cut(4, 60_000)).await;
    let mut then = console.next_state().await;
    while then.faults.is_empty() {
        then = console.next_state().await;
    }
    assert_eq!((then.faults[0].number, then.faults[0].injected_by.as_str()), (4, "cora"));
    let numbers: Vec<_> = console
        .received
        .iter()
        .filter_map(|message| match message {
            FromNode::State { number, .. } | FromNode::Change { number, .. } => Some(*number),
            _ => None,
        })
        .collect();
    assert!(numbers.iter().copied().eq(1..=numbers.len() as u64), "{numbers:?}");
    let whole = console.received.iter().filter(|message| matches!(message, FromNode::State { .. })).count();
    assert_eq!(whole, 1);
}

#[tokio::test(start_paused = true)]
async fn state_that_was_asked_for_arrives_at_once_and_before_the_reply() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let mut console = fixture.connect(viewer()).await.unwrap();
    console.send(&FromConsole::Follow(SubscriptionLevel::States { interval_ms: 30_000 })).await;
    console.next_state().await;
    sleep(Duration::from_secs(1)).await;

    let asked_at = Instant::now();
    assert_eq!(console.request(ControlRequest::Report).await, ControlReply::Reported);
    assert_eq!(asked_at.elapsed(), Duration::ZERO);
    assert!(matches!(console.received[..], [.., FromNode::Change { number: 2, .. }, FromNode::Reply { .. }]));
}

#[tokio::test(start_paused = true)]
async fn leadership_change_is_sent_to_consoles_immediately() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let mut console = fixture.connect(viewer()).await.unwrap();
    console.send(&FromConsole::Follow(SubscriptionLevel::States { interval_ms: 30_000 })).await;
    console.next_state().await;
    let mut others = Vec::new();
    for consoles in 2..4 {
        others.push(fixture.connect(viewer()).await.unwrap());
        sleep(Duration::from_secs(1)).await;
        let notified_at = Instant::now();
        fixture.events.notify_leadership_change();
        assert_eq!(console.next_state().await.consoles, consoles);
        assert_eq!(notified_at.elapsed(), Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn applied_command_events_go_only_to_consoles_requesting_them() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let enter = async |fixture: &ServerFixture| fixture.connect(viewer()).await.unwrap();
    let mut all = enter(&fixture).await;
    let mut some = enter(&fixture).await;
    some.send(&FromConsole::Follow(SubscriptionLevel::Events { interval_ms: 20 })).await;
    some.next_state().await;
    assert!(fixture.events.has_subscribers() && !fixture.events.wants_commands());
    all.send(&FromConsole::Follow(SubscriptionLevel::Everything { interval_ms: 20 })).await;
    all.next_state().await;
    assert!(fixture.events.wants_commands());
    let command = ClusterEventKind::Applied {
        node: NodeId(3),
        index: Index(2),
        previous_index: Index(1),
        command: "SET a 1".into(),
    };
    fixture.events.emit(ClusterTime::from_micros(1), command);
    fixture.events.emit(ClusterTime::from_micros(2), ClusterEventKind::Faults { message: "news".into() });
    for (console, expected) in [(&mut all, 2), (&mut some, 1)] {
        let mut received = 0;
        loop {
            match console.receive().await.unwrap() {
                FromNode::Event(event) if matches!(event.kind, ClusterEventKind::Faults { .. }) => break,
                FromNode::Event(_) => received += 1,
                _ => {}
            }
        }
        assert_eq!(received + 1, expected);
    }
    all.send(&FromConsole::Follow(SubscriptionLevel::Events { interval_ms: 20 })).await;
    all.next_state().await;
    assert!(fixture.events.has_subscribers() && !fixture.events.wants_commands());
}

#[tokio::test(start_paused = true)]
async fn slow_console_misses_events_without_blocking_others() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let mut slow = fixture.connect(viewer()).await.unwrap();
    slow.send(&FromConsole::Follow(SubscriptionLevel::Everything { interval_ms: 20 })).await;
    slow.next_state().await;
    for number in 0..EVENT_COUNT {
        fixture
            .events
            .emit(ClusterTime::from_micros(number), ClusterEventKind::Faults { message: format!("news {number}") });
        if number % 100 == 0 {
            tokio::task::yield_now().await;
        }
    }
    // Another console is still served in the meantime.
    let mut other = fixture.connect(operator()).await.unwrap();
    assert!(matches!(other.request(set("SET a 1")).await, ControlReply::Client(ClientOutcome::Applied { .. })));
    let mut received = 0;
    let mut missed = 0;
    while received + missed < EVENT_COUNT {
        match slow.receive().await.unwrap() {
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
    let fixture = ServerFixture::new(NO_KEYS, None);
    let mut stalled = fixture.connect(viewer()).await.unwrap();
    stalled.send(&FromConsole::Follow(SubscriptionLevel::Everything { interval_ms: 20 })).await;
    for number in 0..5_000 {
        fixture.events.emit(
            ClusterTime::from_micros(number),
            ClusterEventKind::Faults { message: "something that takes some room in the pipe".into() },
        );
    }
    sleep(Duration::from_secs(8)).await;
    let mut end = 0;
    while stalled.receive().await.is_some() {
        end += 1;
    }
    assert!(end < 5_000, "the connection should close after the buffered events");

    let mut idle = fixture.connect(viewer()).await.unwrap();
    let began = Instant::now();
    assert!(
        tokio::time::timeout(Duration::from_secs(90), idle.reader.next::<FromNode>()).await.is_ok(),
        "the idle connection should be closed"
    );
    assert!(began.elapsed() >= Duration::from_secs(59), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn malformed_input_closes_only_that_connection() {
    let fixture = ServerFixture::new(NO_KEYS, None);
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
        let mut console = Console::connect(wire, viewer()).await.unwrap();
        put.send(bytes.to_vec()).unwrap();
        let began = Instant::now();
        assert!(console.receive().await.is_none(), "{bytes:?}");
        assert!(began.elapsed() < Duration::from_secs(15), "{:?}", began.elapsed());
    }
    assert!(fixture.connect(viewer()).await.is_ok());
    assert!(fixture.node.is_untouched());
}

#[tokio::test(start_paused = true)]
#[ignore = "needs a high limit of open files"]
async fn connections_that_never_handshake_do_not_lock_out_consoles() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let crowd: Vec<_> = (0..10_000).map(|_| fixture.dial()).collect();
    tokio::task::yield_now().await;
    let mut console = None;
    for _ in 0..50 {
        if let Ok(entered) = fixture.connect(operator()).await {
            console = Some(entered);
            break;
        }
        sleep(Duration::from_millis(100)).await;
    }
    let mut console = console.unwrap();
    assert!(matches!(console.request(set("SET a 1")).await, ControlReply::Client(ClientOutcome::Applied { .. })));
    let mut closed = 0;
    for mut wire in crowd {
        closed += u64::from(is_closed(&mut wire).await);
    }
    assert_eq!(closed, 10_000);
}

#[tokio::test(start_paused = true)]
async fn consoles_are_limited_in_total_and_not_by_address() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let mut inside = Vec::new();
    for _ in 0..64 {
        inside.push(fixture.connect(viewer()).await.unwrap());
    }
    assert_eq!(fixture.connect(viewer()).await.err(), Some(LoginError::Rejected(Rejection::Full)));
    inside.truncate(40);
    sleep(Duration::from_millis(10)).await;
    let far: IpAddr = "192.0.2.7".parse().unwrap();
    let mut from_far = Vec::new();
    for _ in 0..24 {
        from_far.push(Console::connect(fixture.dial_from(far), viewer()).await.unwrap());
    }
    assert!(Console::connect(fixture.dial_from(LOCALHOST), viewer()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn follower_of_the_leadership_gets_nothing_while_it_lasts() {
    let fixture = ServerFixture::new(NO_KEYS, None);
    let mut client = fixture.connect(viewer()).await.unwrap();
    client.send(&FromConsole::Follow(SubscriptionLevel::Leadership)).await;
    client.next_state().await;
    let next = tokio::time::timeout(Duration::from_secs(15), client.receive()).await;
    assert!(next.is_err(), "{next:?}");
}

#[tokio::test]
async fn audit_log_records_actions_without_secrets() {
    let dir = tempfile::tempdir().unwrap();
    let (audit, audit_writer) = Audit::open(dir.path()).unwrap();
    let node = Arc::new(FakeNode::default());
    let spec =
        server(Arc::clone(&node), BOTH_KEYS, Some(tokens()), audit, crate::server::control::port::EventBus::default());
    let net = Arc::new(Tcp);
    let started = ControlServer::start(net, "127.0.0.1:0".into(), spec).await.unwrap();
    let dial = || async { Box::new(tokio::net::TcpStream::connect(started.address()).await.unwrap()) };
    let wrong = Console::connect(dial().await, Greeting::new(Access::Chaos, Some(token(9)))).await;
    assert!(wrong.is_err());
    let mut console = Console::connect(dial().await, Greeting::new(Access::Chaos, Some(token(3)))).await.unwrap();
    console.request(cut(1, 60_000)).await;
    let reason = "drill \u{1b}[2J of Tuesday".to_owned();
    console.request(ControlRequest::Arm { access: Access::Chaos, duration_ms: 60_000, reason }).await;
    console.request(cut(1, 60_000)).await;
    console.request(set("SET secret 1")).await;
    console.request(ControlRequest::HealAll).await;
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

/// The node's task shares a thread with the console's task, so a flood of requests must not starve
/// the node.
#[tokio::test]
async fn flooding_console_does_not_starve_other_tasks() {
    const FLOOD: u64 = 40_000;
    let events = crate::server::control::port::EventBus::default();
    let spec = server(Arc::new(FakeNode::default()), BOTH_KEYS, None, Audit::disabled(), events);
    let started = ControlServer::start(Arc::new(Tcp), "127.0.0.1:0".into(), spec).await.unwrap();
    let wire = Box::new(tokio::net::TcpStream::connect(started.address()).await.unwrap());
    let Console { mut reader, mut writer, .. } = Console::connect(wire, viewer()).await.unwrap();
    let flood = tokio::spawn(async move {
        for _ in 0..FLOOD {
            writer.feed(&FromConsole::Follow(SubscriptionLevel::States { interval_ms: 60_000 })).await.unwrap();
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
