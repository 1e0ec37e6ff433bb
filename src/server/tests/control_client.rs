//! Tests of a console's connection to one node: reconnection, request retries, state updates and
//! input validation.

use crate::server::control::protocol::{
    Challenge, ControlReply, ControlRequest, FaultView, FromConsole, FromNode, Member, NodeState, Rejection, VERSIONS,
};
use crate::util::facts::Facts;
use crate::util::time::ClusterTime;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::model::{Access, ClusterEvent, ClusterEventKind, InjectedKind, RefusalCode, RunState};
use crate::raft::{Cause, Epoch, Event, EventKind, NodeId, Term};
use crate::server::control::client::{Connection, ConnectionSpec, ConnectionState, NodeEvent, NodeSnapshot};
use crate::server::control::state_parts;
use crate::server::control::tokens::{Claim, Holder, Token, Tokens};
use crate::transport::net::{BoxFuture, Listener, Net, Wire};
use crate::util::text::is_safe;
use bytes::Bytes;
use tokio::io::AsyncWriteExt as _;
use tokio::time::Instant;

use crate::support::scripted::{ScriptedNode, sample_state, spec, wait_for_snapshot, welcome};
use crate::support::wait::{TIMEOUT, with_timeout};

fn submit() -> ControlRequest {
    ControlRequest::Submit { command: Bytes::from_static(b"SET k v") }
}

fn is_live(snapshot: &NodeSnapshot) -> bool {
    snapshot.connection == ConnectionState::Live
}

fn is_lost(snapshot: &NodeSnapshot) -> bool {
    matches!(snapshot.connection, ConnectionState::Lost { .. })
}

#[tokio::test]
async fn client_reconnects_and_keeps_last_known_node_state() {
    let mut node = ScriptedNode::new().await;
    let connection = Connection::open(node.spec());
    let mut console = node.accept(&welcome(1)).await;
    console.send(FromNode::State { number: 1, state: Box::new(sample_state(1, 42)), parts: Vec::new() }).await;
    wait_for_snapshot(&connection, |snapshot| snapshot.node_state.is_some()).await;
    drop(console);
    let lost = wait_for_snapshot(&connection, is_lost).await;
    assert_eq!(lost.node_state.unwrap().now_us, 42);
    let _talk = node.accept(&welcome(2)).await;
    let back = wait_for_snapshot(&connection, is_live).await;
    assert_eq!(back.welcome.unwrap().epoch, Epoch(2));
}

#[tokio::test]
async fn client_resends_request_with_same_id_after_reconnecting() {
    let mut node = ScriptedNode::new().await;
    let connection = Connection::open(node.spec());
    let client = connection.client();
    let reply = tokio::spawn(async move { client.request(submit(), None, TIMEOUT).await });
    let mut console = node.accept(&welcome(1)).await;
    let number = console.next_request_id().await;
    drop(console);
    let mut console = node.accept(&welcome(1)).await;
    assert_eq!(console.next_request_id().await, number, "the retry should reuse the request number");
    console.send(FromNode::Reply { id: number, reply: ControlReply::Done("done".into()) }).await;
    assert_eq!(with_timeout(reply).await.unwrap(), Ok(ControlReply::Done("done".into())));
}

#[tokio::test]
async fn request_is_not_resent_after_node_restart() {
    let mut node = ScriptedNode::new().await;
    let connection = Connection::open(node.spec());
    let client = connection.client();
    let reply = tokio::spawn(async move { client.request(submit(), None, TIMEOUT).await });
    let mut console = node.accept(&welcome(1)).await;
    console.next_request_id().await;
    drop(console);
    let mut console = node.accept(&welcome(2)).await;
    let messages = console.until_alive().await;
    assert!(!messages.iter().any(|message| matches!(message, FromConsole::Request { .. })), "{messages:?}");
    let lost = with_timeout(reply).await.unwrap().unwrap_err();
    assert!(lost.was_sent, "{lost:?}");
}

#[tokio::test]
async fn pending_request_fails_before_timeout_when_node_is_gone() {
    let mut node = ScriptedNode::new().await;
    let connection = Connection::open(node.spec());
    let client = connection.client();
    let reply = tokio::spawn(async move { client.request(submit(), None, 10 * TIMEOUT).await });
    let mut console = node.accept(&welcome(1)).await;
    console.next_request_id().await;
    drop((console, node));
    let lost = with_timeout(reply).await.unwrap().unwrap_err();
    assert!(lost.was_sent, "{lost:?}");
}

#[tokio::test]
async fn error_for_unsent_request_says_it_had_no_effect() {
    let node = ScriptedNode::new().await;
    let address = node.address().to_string();
    drop(node);
    let connection = Connection::open(spec(address));
    let lost = connection.request(submit(), None, Duration::from_millis(300)).await.unwrap_err();
    assert!(!lost.was_sent, "{lost:?}");
}

#[tokio::test]
async fn timeout_error_says_request_may_have_taken_effect() {
    let mut node = ScriptedNode::new().await;
    let connection = Connection::open(node.spec());
    let _talk = node.accept(&welcome(1)).await;
    wait_for_snapshot(&connection, is_live).await;
    let lost = connection.request(submit(), None, Duration::from_millis(500)).await.unwrap_err();
    assert!(lost.was_sent, "{lost:?}");
}

#[tokio::test]
async fn client_resubscribes_after_missing_a_state_delta() {
    let mut node = ScriptedNode::new().await;
    let connection = Connection::open(node.spec());
    let mut console = node.accept(&welcome(1)).await;
    assert!(matches!(console.next().await, FromConsole::Follow(_)));
    let change = |from: &NodeState, to: &NodeState| state_parts::changes(Some(from), to).unwrap();
    let [one, two, three] = [1, 2, 3].map(|now_us| sample_state(1, now_us));
    console.send(FromNode::State { number: 1, state: Box::new(one.clone()), parts: Vec::new() }).await;
    console.send(FromNode::Change { number: 2, parts: change(&one, &two) }).await;
    wait_for_snapshot(&connection, |snapshot| snapshot.node_state.as_ref().is_some_and(|state| state.now_us == 2))
        .await;
    // Delta 3 is missing, so deltas 4 and 5 must not be applied.
    console.send(FromNode::Change { number: 4, parts: change(&two, &three) }).await;
    console.send(FromNode::Change { number: 5, parts: change(&two, &three) }).await;
    assert!(matches!(console.next().await, FromConsole::Follow(_)));
    assert_eq!(connection.snapshot().borrow().node_state.as_ref().unwrap().now_us, 2);
    console.send(FromNode::State { number: 6, state: Box::new(sample_state(1, 7)), parts: Vec::new() }).await;
    wait_for_snapshot(&connection, |snapshot| snapshot.node_state.as_ref().is_some_and(|state| state.now_us == 7))
        .await;
}

#[tokio::test]
async fn client_requests_operator_access_if_fault_injection_is_disabled() {
    let mut node = ScriptedNode::new().await;
    let connection = Connection::open(ConnectionSpec { access: Access::Chaos, ..node.spec() });
    let (mut console, hello) = node.accept_hello().await;
    assert_eq!(hello.access, Access::Chaos);
    console.writer.send(&Challenge::Refused(Rejection::ChaosDisabled)).await.unwrap();
    let (_, hello) = node.accept_hello().await;
    assert_eq!(hello.access, Access::Operator);
    drop(connection);
}

#[tokio::test]
async fn client_authenticates_without_sending_its_token() {
    let mut node = ScriptedNode::new().await;
    let token = Token::random();
    let connection = Connection::open(ConnectionSpec { token: Some(Arc::new(token.clone())), ..node.spec() });
    let (mut console, hello) = node.accept_hello().await;
    let challenge = Challenge::Prove { version: VERSIONS.1, nonce: [9; 32], proof_wanted: true };
    console.writer.send(&challenge).await.unwrap();
    let proof: crate::server::control::protocol::Proof = with_timeout(console.reader.next()).await.unwrap().unwrap();
    let claim = Claim { console_nonce: hello.nonce, node_nonce: [9; 32], session: hello.session, access: hello.access };
    let tokens = Tokens::new(vec![Holder { access: Access::Operator, name: "ann".into(), token: token.clone() }]);
    assert_eq!(tokens.check(&claim, &proof.hmac).unwrap().name, "ann");
    assert!(!format!("{:?}", node.spec()).contains(&token.to_hex()));
    drop(connection);
}

#[tokio::test]
async fn client_recovers_from_malformed_messages_sent_by_node() {
    let mut node = ScriptedNode::new().await;
    let connection = Connection::open(node.spec());
    // The node sends garbage instead of a challenge.
    let (mut wire, _) = with_timeout(node.listener.accept()).await.unwrap();
    wire.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n\x1b]0;x\x07").await.unwrap();
    let safe = |snapshot: &NodeSnapshot| match &snapshot.connection {
        ConnectionState::Lost { message, .. } => is_safe(message),
        _ => false,
    };
    wait_for_snapshot(&connection, safe).await;
    // The welcome lists more members than a cluster can have.
    let mut many = welcome(1);
    let member = many.members[0].clone();
    many.members = (1..=10_000).map(|id| Member { id: NodeId(id), ..member.clone() }).collect();
    let _many = node.accept(&many).await;
    wait_for_snapshot(
        &connection,
        |snapshot| matches!(&snapshot.connection, ConnectionState::Lost { message, .. } if message.contains("members")),
    )
    .await;
    assert!(connection.snapshot().borrow().welcome.is_none());
    // The state contains a list that is far too long.
    let mut console = node.accept(&welcome(1)).await;
    let mut long = sample_state(1, 1);
    long.own.as_mut().unwrap().status.votes = vec![NodeId(1); 100_000];
    console.send(FromNode::State { number: 1, state: Box::new(long), parts: Vec::new() }).await;
    wait_for_snapshot(
        &connection,
        |snapshot| matches!(&snapshot.connection, ConnectionState::Lost { message, .. } if message.contains("votes")),
    )
    .await;
    // If a state delta cannot be decoded, the client requests the full state.
    let mut console = node.accept(&welcome(1)).await;
    assert!(matches!(console.next().await, FromConsole::Follow(_)));
    console.send(FromNode::State { number: 1, state: Box::new(sample_state(1, 1)), parts: Vec::new() }).await;
    console
        .send(FromNode::Change { number: 2, parts: vec![(0, Bytes::from_static(b"\xff\xff\xff\xff\xff\xff"))] })
        .await;
    assert!(matches!(console.next().await, FromConsole::Follow(_)));
    // An oversized frame closes the connection, and the next connection works normally.
    drop(console);
    let (mut console, _) = node.accept_hello().await;
    console.writer.set_max_bytes(usize::MAX / 2);
    console.writer.send(&vec![0_u8; 4096]).await.unwrap();
    wait_for_snapshot(&connection, is_lost).await;
    let _talk = node.accept(&welcome(3)).await;
    wait_for_snapshot(&connection, is_live).await;
}

#[tokio::test]
async fn client_escapes_control_characters_in_strings_from_a_node() {
    const EVIL: &str = "\u{1b}]52;c;AAAA\u{7}\u{9b}2J\u{202e}\r\n";
    let evil = || EVIL.to_owned();
    let mut node = ScriptedNode::new().await;
    let mut connection = Connection::open(node.spec());
    let mut welcome = welcome(1);
    welcome.name = evil();
    welcome.program = evil();
    welcome.members[0].peer_address = evil();
    welcome.members[0].control_address = Some(evil());
    let mut console = node.accept(&welcome).await;
    let mut picture = sample_state(1, 1);
    picture.own.as_mut().unwrap().notes = vec![evil()];
    picture.run_state = RunState::Halted { reason: evil().into(), cause: None };
    picture.alarms =
        vec![crate::server::control::protocol::AlarmText { node: NodeId(1), text: evil(), facts: Facts::default() }];
    picture.faults = vec![FaultView {
        kind: InjectedKind::Other,
        injected_by: evil(),
        session: 1,
        number: 1,
        text: evil(),
        disk_delay_us: None,
        disk_full: false,
        remaining_ms: 1,
    }];
    picture.members[0].peer_address = evil();
    console.send(FromNode::State { number: 1, state: Box::new(picture), parts: Vec::new() }).await;
    let violated = Event { term: Term(1), cause: Cause::Tick, kind: EventKind::Violated { evidence: evil() } };
    let kinds = [
        ClusterEventKind::Node { node: NodeId(1), event: violated },
        ClusterEventKind::Note { node: NodeId(1), note: evil() },
        ClusterEventKind::Applied {
            node: NodeId(1),
            index: crate::raft::Index(1),
            previous_index: crate::raft::Index(0),
            command: evil(),
        },
        ClusterEventKind::Faults { message: evil() },
    ];
    let count = kinds.len();
    for what in kinds {
        console.send(FromNode::Event(ClusterEvent { number: 1, at: ClusterTime::from_micros(1), kind: what })).await;
    }
    let seen = wait_for_snapshot(&connection, |snapshot| snapshot.node_state.is_some()).await;
    let mut shown = vec![format!("{seen:?}")];
    for _ in 0..count {
        let event = with_timeout(connection.events().recv()).await.unwrap();
        assert!(matches!(event, NodeEvent::Event(_)));
        shown.push(format!("{event:?}"));
    }
    let client = connection.client();
    let reply = tokio::spawn(async move { client.request(submit(), None, TIMEOUT).await });
    let id = console.next_request_id().await;
    console
        .send(FromNode::Reply {
            id,
            reply: ControlReply::Refused { code: RefusalCode::Invalid, message: evil().into() },
        })
        .await;
    shown.push(format!("{:?}", with_timeout(reply).await.unwrap()));
    for shown in shown {
        // `Debug` prints a raw control character as `\u{…}`, and a sanitized one as `\\u{…}`.
        // Remove the double backslashes, so that only raw characters match below.
        let bare = shown.replace("\\\\", "");
        for wrong in ["\\u{1b}", "\\u{7}", "\\u{9b}", "\\u{202e}", "\\r", "\\n"] {
            assert!(!bare.contains(wrong), "{wrong} in {shown}");
        }
    }
}

#[tokio::test]
async fn client_reconnects_when_node_stops_responding() {
    let mut node = ScriptedNode::new().await;
    let connection = Connection::open(node.spec());
    let _silent = node.accept(&welcome(1)).await;
    wait_for_snapshot(&connection, is_live).await;
    wait_for_snapshot(
        &connection,
        |snapshot| matches!(&snapshot.connection, ConnectionState::Lost { message, .. } if message.contains("nothing received")),
    )
    .await;
    let _talk = node.accept(&welcome(1)).await;
    wait_for_snapshot(&connection, is_live).await;
}

/// Refuses all connections, and records when they were attempted.
#[derive(Default)]
struct Refusing(Mutex<Vec<Instant>>);

impl Net for Refusing {
    fn dial<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Wire>> {
        self.0.lock().unwrap().push(Instant::now());
        Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
    }

    fn listen<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }
}

#[tokio::test(start_paused = true)]
async fn dead_node_is_dialed_at_most_ten_times_in_ten_seconds_and_within_every_two() {
    let net = Arc::new(Refusing::default());
    let _connection = Connection::open(ConnectionSpec { net: net.clone(), ..spec("127.0.0.1:1".to_owned()) });
    tokio::time::sleep(Duration::from_mins(1)).await;
    let times = net.0.lock().unwrap();
    assert!(times.len() > 30);
    assert!(times.windows(11).all(|times| times[10] - times[0] > Duration::from_secs(10)));
    assert!(times.windows(2).all(|times| times[1] - times[0] < Duration::from_millis(1_750)));
}
