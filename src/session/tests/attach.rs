//! Tests sessions that are attached to scripted nodes.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::engine::{AttachSpec, attach};
use crate::model::{
    Access, Answer, ClusterEvent, ClusterEventKind, Hosting, Observation, OwnReport, RefusalCode, RunState,
    SessionMode, grammar,
};
use crate::raft::{Index, NodeId, Role, Term};
use crate::server::control::protocol::{
    Challenge, ControlReply, ControlRequest, FollowDetail, FromConsole, FromNode, Member, Rejection, Welcome,
};
use crate::session::Session;
use crate::support::scripted::{ConsoleConnection, ScriptedNode, sample_state, welcome};
use crate::support::wait::with_timeout;
use crate::transport::net::Tcp;

/// A scripted node that records the messages it receives.
struct Node {
    asked: mpsc::UnboundedReceiver<FromConsole>,
}

fn of_three(id: u64, addresses: &[String], leader: bool) -> (Welcome, OwnReport) {
    let member = |(at, address): (usize, &String)| Member {
        id: NodeId(at as u64 + 1),
        peer_address: "127.0.0.1:1".into(),
        control_address: Some(address.clone()),
    };
    let members = addresses.iter().enumerate().map(member).collect();
    let welcome = Welcome { node: NodeId(id), access: Access::Chaos, chaos: true, members, ..welcome(1) };
    let mut own = sample_state(1, 1).own.expect("the node should have a report");
    own.status.id = NodeId(id);
    own.status.role = if leader { Role::Leader } else { Role::Follower };
    own.status.hard_state.current_term = Term(4);
    (welcome, own)
}

fn serve(mut node: ScriptedNode, welcome: Welcome, own: OwnReport, reply: fn(&ControlRequest) -> ControlReply) -> Node {
    let (tell, asked) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        loop {
            let talk = node.accept(&welcome).await;
            tokio::spawn(answer(talk, own.clone(), welcome.members.clone(), reply, tell.clone()));
        }
    });
    Node { asked }
}

async fn answer(
    mut talk: ConsoleConnection,
    own: OwnReport,
    members: Vec<Member>,
    reply: fn(&ControlRequest) -> ControlReply,
    tell: mpsc::UnboundedSender<FromConsole>,
) {
    let mut whole = sample_state(1, 1);
    whole.id = own.status.id;
    whole.own = Some(own);
    whole.members = members;
    while let Ok(Some(said)) = talk.reader.next::<FromConsole>().await {
        let back = match &said {
            FromConsole::Follow(_) => FromNode::State { number: 1, state: Box::new(whole.clone()) },
            FromConsole::Alive { echo } => FromNode::Alive { echo: *echo },
            FromConsole::Request { id, request, .. } => FromNode::Reply { id: *id, reply: reply(request) },
        };
        let commands = matches!(said, FromConsole::Follow(FollowDetail::Everything { .. }));
        // Sending fails only after the test has finished.
        let _ = tell.send(said);
        if talk.writer.send(&back).await.is_err() {
            return;
        }
        // Entry 7 is a no-op, and the events for entries 10 and 11 are missing.
        for (index, after) in [(5, 4), (6, 5), (8, 6), (6, 5), (9, 8), (12, 11)] {
            let node = whole.id;
            let index = Index(index);
            let after = Index(after);
            let what = ClusterEventKind::Applied { node, index, after, command: "SET a 1".into() };
            if commands && talk.writer.send(&FromNode::Event(ClusterEvent { number: 1, at_us: 1, what })).await.is_err()
            {
                return;
            }
        }
    }
}

fn yes(_: &ControlRequest) -> ControlReply {
    ControlReply::Done("done".into())
}

fn no_faults(request: &ControlRequest) -> ControlReply {
    if matches!(request, ControlRequest::Fault(_)) {
        ControlReply::Refused { code: RefusalCode::Invalid, why: "not here".into() }
    } else {
        yes(request)
    }
}

async fn three(replies: [fn(&ControlRequest) -> ControlReply; 3]) -> (Session, Vec<Node>) {
    let nodes = [ScriptedNode::new().await, ScriptedNode::new().await, ScriptedNode::new().await];
    let addresses: Vec<_> = nodes.iter().map(|node| node.address().to_string()).collect();
    let mut served = Vec::new();
    for (at, (node, reply)) in nodes.into_iter().zip(replies).enumerate() {
        let (welcome, view) = of_three(at as u64 + 1, &addresses, at == 0);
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

async fn ask(session: &mut Session, line: &str) -> Answer {
    with_timeout(session.ask(grammar::parse(line).expect("the operation should parse")))
        .await
        .expect("the session should be open")
}

/// Waits for the next matching request that the node receives.
async fn wished(node: &mut Node, sort: fn(&ControlRequest) -> bool) -> FromConsole {
    loop {
        let said = with_timeout(node.asked.recv()).await.expect("the scripted node should be running");
        if matches!(&said, FromConsole::Request { request, .. } if sort(request)) {
            return said;
        }
    }
}

#[tokio::test]
async fn attach_discovers_members_and_starts_read_only() {
    let (mut session, _nodes) = three([yes, yes, yes]).await;
    let view = session.view.borrow().clone();
    assert_eq!(
        (view.session.hosting, &view.session.mode, view.name.as_str()),
        (Hosting::Attached, &SessionMode::Observe, "here")
    );
    assert!(view.nodes.iter().all(|node| node.reach.is_some()));
    assert!(matches!(ask(&mut session, "isolate n2").await, Answer::Refused { why, .. } if why.contains("arm first")));
}

#[tokio::test]
async fn applied_events_are_deduplicated_and_gaps_counted() {
    let (mut session, mut nodes) = three([yes, yes, yes]).await;
    let mut told = Vec::new();
    while told.last().is_none_or(|(_, index)| *index < 12) {
        if let Observation::Event(happened) =
            with_timeout(session.observations.recv()).await.expect("the session should be open")
            && let ClusterEventKind::Applied { index, .. } = happened.what
        {
            told.push((happened.number, index.0));
        }
    }
    let indices: Vec<_> = told.iter().map(|(_, index)| *index).collect();
    assert_eq!(indices, [5, 6, 8, 9, 12]);
    let gaps: Vec<_> = told.windows(2).map(|two| two[1].0 - two[0].0 - 1).collect();
    assert_eq!(gaps[1..], [0, 0, 2], "two commands are missing before the last: {told:?}");
    let all = |view: &Arc<crate::model::ClusterView>| view.dropped_details == 2;
    with_timeout(session.view.wait_for(all)).await.expect("the session should be open");
    for (at, node) in nodes.iter_mut().enumerate() {
        let mut asked = std::iter::from_fn(|| node.asked.try_recv().ok());
        let commands = asked.any(|said| matches!(said, FromConsole::Follow(FollowDetail::Everything { .. })));
        assert_eq!(commands, at == 0, "n{}", at + 1);
    }
}

#[tokio::test]
async fn fault_refused_by_one_node_is_rolled_back() {
    let (mut session, mut nodes) = three([yes, yes, no_faults]).await;
    assert!(ask(&mut session, "arm drill 5m a test").await.is_good());
    let answer = ask(&mut session, "isolate n2").await;
    assert!(matches!(&answer, Answer::Refused { why, .. } if why.contains("n3: not here") && why.contains("undone")));
    for node in &mut nodes {
        let FromConsole::Request { request: ControlRequest::Fault(fault), .. } =
            wished(node, |request| matches!(request, ControlRequest::Fault(_))).await
        else {
            panic!("expected a fault request")
        };
        let healed = wished(node, |request| matches!(request, ControlRequest::HealFault { .. })).await;
        assert!(
            matches!(healed, FromConsole::Request { request: ControlRequest::HealFault { fault: number }, .. } if number == fault.number)
        );
    }
}

#[tokio::test]
async fn quorum_loss_fault_has_short_ttl_and_is_healed_on_exit() {
    let (mut session, mut nodes) = three([yes, yes, yes]).await;
    assert!(ask(&mut session, "arm drill 5m a test").await.is_good());
    for (line, ttl_ms) in [("isolate n2", 60_000), ("partition 1/2/3", 30_000)] {
        assert!(ask(&mut session, line).await.is_good());
        let said = wished(&mut nodes[0], |request| matches!(request, ControlRequest::Fault(_))).await;
        let FromConsole::Request { request: ControlRequest::Fault(fault), .. } = said else {
            panic!("expected a fault request")
        };
        assert!((ttl_ms - 5_000..=ttl_ms).contains(&fault.ttl_ms), "{line}: {fault:?}");
    }
    // The partition replaces fault 1. Fault 2 is healed when the session is dropped.
    wished(&mut nodes[0], |request| matches!(request, ControlRequest::HealFault { fault: 1 })).await;
    drop(session);
    wished(&mut nodes[0], |request| matches!(request, ControlRequest::HealFault { fault: 2 })).await;
}

#[tokio::test]
async fn crash_request_has_term_and_role_precondition() {
    let (mut session, mut nodes) = three([yes, yes, yes]).await;
    assert!(ask(&mut session, "arm drill 5m a test").await.is_good());
    // The scripted leader acknowledges the crash request, but keeps responding.
    let answer = ask(&mut session, "crash leader").await;
    assert!(matches!(&answer, Answer::Refused { why, .. } if why.contains("is still responding")), "{answer:?}");
    let said = wished(&mut nodes[0], |request| matches!(request, ControlRequest::Crash)).await;
    let FromConsole::Request { if_unchanged: Some(standing), .. } = said else { panic!("{said:?}") };
    assert_eq!((standing.term, standing.role), (Term(4), Role::Leader));
}

#[tokio::test]
async fn foreign_node_and_duplicate_leaders_raise_alarms() {
    let nodes = [ScriptedNode::new().await, ScriptedNode::new().await, ScriptedNode::new().await];
    let addresses: Vec<_> = nodes.iter().map(|node| node.address().to_string()).collect();
    for (at, node) in nodes.into_iter().enumerate() {
        let (mut welcome, view) = of_three(at as u64 + 1, &addresses, at < 2);
        if at == 2 {
            welcome.cluster = 78;
            // Delay the foreign node, so that the session adopts the cluster of the other two.
            tokio::spawn(async move {
                tokio::time::sleep(std::time::Duration::from_millis(300)).await;
                let mut node = serve(node, welcome, view, yes);
                while node.asked.recv().await.is_some() {}
            });
        } else {
            let mut node = serve(node, welcome, view, yes);
            tokio::spawn(async move { while node.asked.recv().await.is_some() {} });
        }
    }
    let spec = AttachSpec::new(Arc::new(Tcp), addresses[..1].to_vec());
    let (mut session, _guard) = attach(spec).await.expect("attaching should succeed");
    let both = |view: &Arc<crate::model::ClusterView>| {
        let says = |words: &str| view.alarms.iter().any(|alarm| alarm.text.contains(words));
        says("another cluster") && says("both lead term 4")
    };
    let view = with_timeout(session.view.wait_for(both)).await.expect("the session should be open").clone();
    assert!(matches!(
        view.node(NodeId(3)).expect("the node should be a member").run_state,
        RunState::Unreachable { .. }
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn mask_values_hides_values_in_events() {
    for (said, told) in [(Some(true), "SET a ‹1 byte›"), (None, "SET a 1")] {
        let node = ScriptedNode::new().await;
        let addresses = [node.address().to_string()];
        let (welcome, view) = of_three(1, &addresses, true);
        let _served = serve(node, welcome, view, yes);
        let spec = AttachSpec { mask_values: said, ..AttachSpec::new(Arc::new(Tcp), addresses.to_vec()) };
        let (mut session, _guard) = attach(spec).await.expect("attaching should succeed");
        assert_eq!(session.view.borrow().session.values_masked, said.is_some());
        let command = loop {
            let heard = with_timeout(session.observations.recv()).await.expect("the session should be open");
            let Observation::Event(happened) = heard else { continue };
            if let ClusterEventKind::Applied { command, .. } = &happened.what {
                break command.clone();
            }
        };
        assert_eq!(command, told);
    }
}

#[tokio::test]
async fn attach_waits_five_seconds_for_starting_node() {
    let mut node = ScriptedNode::new().await;
    let spec = AttachSpec::new(Arc::new(Tcp), vec![node.address().to_string()]);
    tokio::spawn(async move {
        loop {
            let (mut talk, _) = node.accept_hello().await;
            let _ = talk.writer.send(&Challenge::Refused(Rejection::Starting)).await;
        }
    });
    let began = std::time::Instant::now();
    let Err(error) = attach(spec).await else { panic!("attaching should fail") };
    assert!(began.elapsed().as_secs() >= 5, "{error}");
}
