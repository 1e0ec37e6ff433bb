//! Tests sessions that are attached to scripted nodes.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::engine::{AttachSpec, attach};
use crate::model::{
    Access, Answer, ClusterEvent, ClusterEventKind, Hosting, NativeReport, Observation, RefusalCode, RunState,
    SessionMode, grammar,
};
use crate::raft::{Index, NodeId, Role, Term};
use crate::server::control::protocol::{
    Challenge, ControlReply, ControlRequest, FromConsole, FromNode, Member, Rejection, SubscriptionLevel, VERSIONS,
    Welcome,
};
use crate::session::Session;
use crate::support::scripted::{ConsoleConnection, ScriptedNode, sample_state, welcome};
use crate::support::wait::with_timeout;
use crate::transport::net::Tcp;
use crate::util::time::ClusterTime;

/// A scripted node that records the messages it receives.
struct Node {
    received: mpsc::UnboundedReceiver<FromConsole>,
}

pub(super) fn node_fixture(id: u64, addresses: &[String], leader: bool) -> (Welcome, NativeReport) {
    let member = |(at, address): (usize, &String)| Member {
        id: NodeId(at as u64 + 1),
        peer_address: "127.0.0.1:1".into(),
        control_address: Some(address.clone()),
    };
    let members = addresses.iter().enumerate().map(member).collect();
    let welcome = Welcome { node: NodeId(id), access: Access::Chaos, chaos: true, members, ..welcome(1) };
    let mut report = sample_state(1, 1).own.expect("the node should have a report");
    report.status.id = NodeId(id);
    report.status.role = if leader { Role::Leader } else { Role::Follower };
    report.status.hard_state.current_term = Term(4);
    (welcome, report)
}

fn serve(
    mut node: ScriptedNode,
    welcome: Welcome,
    report: NativeReport,
    reply: fn(&ControlRequest) -> ControlReply,
) -> Node {
    let (sender, received) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        loop {
            let connection = node.accept(&welcome).await;
            tokio::spawn(answer(connection, report.clone(), welcome.members.clone(), reply, sender.clone()));
        }
    });
    Node { received }
}

async fn answer(
    mut connection: ConsoleConnection,
    report: NativeReport,
    members: Vec<Member>,
    reply: fn(&ControlRequest) -> ControlReply,
    sender: mpsc::UnboundedSender<FromConsole>,
) {
    let mut state = sample_state(1, 1);
    state.id = report.status.id;
    state.own = Some(report);
    state.members = members;
    while let Ok(Some(message)) = connection.reader.next::<FromConsole>().await {
        let message = message.received(VERSIONS.1).unwrap();
        let response = match &message {
            FromConsole::WithFacts(_) => panic!("a message was wrapped twice"),
            FromConsole::Follow(_) => FromNode::State { number: 1, state: Box::new(state.clone()), parts: Vec::new() },
            FromConsole::Alive { echo } => FromNode::Alive { echo: *echo },
            FromConsole::Request { id, request, .. } => FromNode::Reply { id: *id, reply: reply(request) },
        };
        let commands = matches!(message, FromConsole::Follow(SubscriptionLevel::Everything { .. }));
        // Sending fails only after the test has finished.
        let _ = sender.send(message);
        if connection.writer.send(&response).await.is_err() {
            return;
        }
        // Each pair holds the index of an applied command and of the command before it. Entry 6 is
        // sent twice, entry 7 is a no-op, and the events for entries 10 and 11 are missing.
        for (index, previous_index) in [(5, 4), (6, 5), (8, 6), (6, 5), (9, 8), (12, 11)] {
            let node = state.id;
            let index = Index(index);
            let previous_index = Index(previous_index);
            let kind = ClusterEventKind::Applied { node, index, previous_index, command: "SET a 1".into() };
            if commands
                && connection
                    .writer
                    .send(&FromNode::Event(ClusterEvent { number: 1, at: ClusterTime::from_micros(1), kind }))
                    .await
                    .is_err()
            {
                return;
            }
        }
    }
}

fn accept_all(_: &ControlRequest) -> ControlReply {
    ControlReply::Done("done".into())
}

fn refuse_faults(request: &ControlRequest) -> ControlReply {
    if matches!(request, ControlRequest::Fault(_)) {
        ControlReply::Refused { code: RefusalCode::Invalid, message: "not here".into() }
    } else {
        accept_all(request)
    }
}

async fn attach_to_three_nodes(replies: [fn(&ControlRequest) -> ControlReply; 3]) -> (Session, Vec<Node>) {
    let nodes = [ScriptedNode::new().await, ScriptedNode::new().await, ScriptedNode::new().await];
    let addresses: Vec<_> = nodes.iter().map(|node| node.address().to_string()).collect();
    let mut served = Vec::new();
    for (at, (node, reply)) in nodes.into_iter().zip(replies).enumerate() {
        let (welcome, view) = node_fixture(at as u64 + 1, &addresses, at == 0);
        served.push(serve(node, welcome, view, reply));
    }
    let spec = AttachSpec { access: Access::Chaos, ..AttachSpec::new(Arc::new(Tcp), vec![addresses[0].clone()]) };
    let (mut session, _guard) = attach(spec).await.expect("attaching should succeed");
    let all = |view: &Arc<crate::model::ClusterView>| {
        view.nodes.len() == 3 && view.nodes.iter().all(|node| node.run_state == RunState::Running)
    };
    with_timeout(session.view.wait_for(all)).await.expect("the session should be open");
    (session, served)
}

pub(super) async fn execute(session: &Session, line: &str) -> Answer {
    with_timeout(session.request(grammar::parse(line).expect("the operation should parse"), None))
        .await
        .expect("the session should be open")
}

/// Waits for the next matching request that the node receives.
async fn next_request(node: &mut Node, predicate: fn(&ControlRequest) -> bool) -> FromConsole {
    loop {
        let message = with_timeout(node.received.recv()).await.expect("the scripted node should be running");
        if matches!(&message, FromConsole::Request { request, .. } if predicate(request)) {
            return message;
        }
    }
}

#[tokio::test]
async fn attach_discovers_members_and_starts_read_only() {
    let (session, _nodes) = attach_to_three_nodes([accept_all, accept_all, accept_all]).await;
    let view = session.view.borrow().clone();
    assert_eq!(
        (view.session.hosting, &view.session.mode, view.name.as_str()),
        (Hosting::Attached, &SessionMode::Observe, "here")
    );
    assert!(view.nodes.iter().all(|node| node.connection.is_some()));
    assert!(
        matches!(execute(&session, "isolate n2").await, Answer::Refused { message: reason, .. } if reason.contains("arm first"))
    );
}

#[tokio::test]
async fn applied_events_are_deduplicated_and_gaps_counted() {
    let (mut session, mut nodes) = attach_to_three_nodes([accept_all, accept_all, accept_all]).await;
    let mut channels = session.open_channels();
    let mut applied = Vec::new();
    while applied.last().is_none_or(|(_, index)| *index < 12) {
        if let Observation::Event(event) =
            with_timeout(channels.observations.recv()).await.expect("the session should be open")
            && let ClusterEventKind::Applied { index, .. } = event.kind
        {
            applied.push((event.number, index.0));
        }
    }
    let indices: Vec<_> = applied.iter().map(|(_, index)| *index).collect();
    assert_eq!(indices, [5, 6, 8, 9, 12]);
    let gaps: Vec<_> = applied.windows(2).map(|two| two[1].0 - two[0].0 - 1).collect();
    assert_eq!(gaps[1..], [0, 0, 2], "two commands are missing before the last: {applied:?}");
    let all = |view: &Arc<crate::model::ClusterView>| view.dropped_details == 2;
    with_timeout(session.view.wait_for(all)).await.expect("the session should be open");
    for (at, node) in nodes.iter_mut().enumerate() {
        let mut received = std::iter::from_fn(|| node.received.try_recv().ok());
        let commands =
            received.any(|message| matches!(message, FromConsole::Follow(SubscriptionLevel::Everything { .. })));
        assert_eq!(commands, at == 0, "n{}", at + 1);
    }
}

#[tokio::test]
async fn fault_refused_by_one_node_is_rolled_back() {
    let (session, mut nodes) = attach_to_three_nodes([accept_all, accept_all, refuse_faults]).await;
    assert!(execute(&session, "arm drill 5m a test").await.is_ok());
    let answer = execute(&session, "isolate n2").await;
    assert!(
        matches!(&answer, Answer::Refused { message: reason, .. } if reason.contains("n3: not here") && reason.contains("undone"))
    );
    for node in &mut nodes {
        let FromConsole::Request { request: ControlRequest::Fault(fault), .. } =
            next_request(node, |request| matches!(request, ControlRequest::Fault(_))).await
        else {
            panic!("expected a fault request")
        };
        let healed = next_request(node, |request| matches!(request, ControlRequest::HealFault { .. })).await;
        assert!(
            matches!(healed, FromConsole::Request { request: ControlRequest::HealFault { fault: number }, .. } if number == fault.number)
        );
    }
}

#[tokio::test]
async fn quorum_loss_fault_has_short_ttl_and_is_healed_on_exit() {
    let (session, mut nodes) = attach_to_three_nodes([accept_all, accept_all, accept_all]).await;
    assert!(execute(&session, "arm drill 5m a test").await.is_ok());
    for (line, ttl_ms) in [("isolate n2", 60_000), ("partition 1/2/3", 30_000)] {
        assert!(execute(&session, line).await.is_ok());
        let message = next_request(&mut nodes[0], |request| matches!(request, ControlRequest::Fault(_))).await;
        let FromConsole::Request { request: ControlRequest::Fault(fault), .. } = message else {
            panic!("expected a fault request")
        };
        assert!((ttl_ms - 5_000..=ttl_ms).contains(&fault.ttl_ms), "{line}: {fault:?}");
    }
    // The partition replaces fault 1. Fault 2 is healed when the session is dropped.
    next_request(&mut nodes[0], |request| matches!(request, ControlRequest::HealFault { fault: 1 })).await;
    drop(session);
    next_request(&mut nodes[0], |request| matches!(request, ControlRequest::HealFault { fault: 2 })).await;
}

#[tokio::test]
async fn crash_request_has_term_and_role_precondition() {
    let (session, mut nodes) = attach_to_three_nodes([accept_all, accept_all, accept_all]).await;
    assert!(execute(&session, "arm drill 5m a test").await.is_ok());
    // The scripted leader acknowledges the crash request, but keeps responding.
    let answer = execute(&session, "crash leader").await;
    assert!(
        matches!(&answer, Answer::Refused { message: reason, .. } if reason.contains("is still responding")),
        "{answer:?}"
    );
    let message = next_request(&mut nodes[0], |request| matches!(request, ControlRequest::Crash)).await;
    let FromConsole::Request { if_unchanged: Some(precondition), .. } = message else { panic!("{message:?}") };
    assert_eq!((precondition.term, precondition.role), (Term(4), Role::Leader));
}

#[tokio::test]
async fn foreign_node_and_duplicate_leaders_raise_alarms() {
    let nodes = [ScriptedNode::new().await, ScriptedNode::new().await, ScriptedNode::new().await];
    let addresses: Vec<_> = nodes.iter().map(|node| node.address().to_string()).collect();
    for (at, node) in nodes.into_iter().enumerate() {
        let (mut welcome, view) = node_fixture(at as u64 + 1, &addresses, at < 2);
        if at == 2 {
            welcome.cluster = 78;
            // This node belongs to another cluster. Delay it, so that the session first attaches to
            // the cluster of the other two nodes.
            tokio::spawn(async move {
                tokio::time::sleep(std::time::Duration::from_millis(300)).await;
                let mut node = serve(node, welcome, view, accept_all);
                while node.received.recv().await.is_some() {}
            });
        } else {
            let mut node = serve(node, welcome, view, accept_all);
            tokio::spawn(async move { while node.received.recv().await.is_some() {} });
        }
    }
    let spec = AttachSpec::new(Arc::new(Tcp), addresses[..1].to_vec());
    let (mut session, _guard) = attach(spec).await.expect("attaching should succeed");
    let both = |view: &Arc<crate::model::ClusterView>| {
        let has_alarm = |text: &str| view.alarms.iter().any(|alarm| alarm.text.contains(text));
        has_alarm("another cluster") && has_alarm("both lead term 4")
    };
    let view = with_timeout(session.view.wait_for(both)).await.expect("the session should be open").clone();
    assert!(matches!(
        view.node(NodeId(3)).expect("the node should be a member").run_state,
        RunState::Unreachable { .. }
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn values_in_applied_events_are_masked_even_on_loopback_unless_that_is_turned_off() {
    for (mask_values, expected) in [(Some(true), "SET a ‹1 byte›"), (None, "SET a ‹1 byte›"), (Some(false), "SET a 1")]
    {
        let node = ScriptedNode::new().await;
        let addresses = [node.address().to_string()];
        let (welcome, view) = node_fixture(1, &addresses, true);
        let _served = serve(node, welcome, view, accept_all);
        let spec = AttachSpec { mask_values, ..AttachSpec::new(Arc::new(Tcp), addresses.to_vec()) };
        let (session, _guard) = attach(spec).await.expect("attaching should succeed");
        let mut channels = session.open_channels();
        assert_eq!(session.view.borrow().session.values_masked, mask_values != Some(false));
        let command = loop {
            let observation = with_timeout(channels.observations.recv()).await.expect("the session should be open");
            let Observation::Event(event) = observation else { continue };
            if let ClusterEventKind::Applied { command, .. } = &event.kind {
                break command.clone();
            }
        };
        assert_eq!(command, expected);
    }
}

#[tokio::test]
async fn attach_waits_five_seconds_for_starting_node() {
    let mut node = ScriptedNode::new().await;
    let spec = AttachSpec::new(Arc::new(Tcp), vec![node.address().to_string()]);
    tokio::spawn(async move {
        loop {
            let (mut connection, _) = node.accept_hello().await;
            let _ = connection.writer.send(&Challenge::Refused(Rejection::Starting)).await;
        }
    });
    let began = std::time::Instant::now();
    let Err(error) = attach(spec).await else { panic!("attaching should fail") };
    assert!(began.elapsed().as_secs() >= 5, "{error}");
}
