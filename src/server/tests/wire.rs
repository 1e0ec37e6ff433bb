//! Tests that facts arrive in every version of the control protocol, whatever their messages say.

use crate::model::journal::{JournalEntry, JournalPart};
use crate::model::policy::ChaosFlags;
use crate::model::{
    Access, Advice, AlarmKind, ClientOutcome, ClusterEvent, ClusterEventKind, FailureReason, HaltReason, InjectedKind,
    RefusalCode, RunState, message,
};
use crate::raft::{Index, NodeId};
use crate::server::control::protocol::{
    ControlReply, ControlRequest, FromConsole, FromNode, NodeState, SubscriptionLevel, VERSIONS,
};
use crate::support::consoles::{self, Greeting, ServerFixture};
use crate::support::{scripted, views};
use crate::transport::alarm::Problem;
use crate::util::codec::{decode, encode};
use crate::util::time::ClusterTime;

const N1: NodeId = NodeId(1);

fn bytes_of(message: FromNode, version: u16) -> Vec<u8> {
    encode(&message.for_wire(version)).unwrap()
}

fn sent(message: FromNode, version: u16) -> FromNode {
    decode::<FromNode>(&bytes_of(message, version)).unwrap().received(version).unwrap()
}

fn not_applied(reason: FailureReason) -> FromNode {
    FromNode::Reply { id: 7, reply: ClientOutcome::NotApplied { reason }.into() }
}

/// The reasons that clients act on, each with the text that release 0.8.0 sends and expects.
fn failures() -> Vec<(FailureReason, &'static str)> {
    let no_space = |text: &str| FailureReason::Coded(RefusalCode::NoSpace, text.into());
    vec![
        (FailureReason::Replaced, "another leader's entry was committed in its place"),
        (FailureReason::NotRunning, "the node does not run"),
        (FailureReason::Unconfirmed, "it is in the leader's log, but no majority confirmed it in time"),
        (FailureReason::ChangeInProgress, "another change of the members is under way: wait until it is complete"),
        (FailureReason::SessionFull, "this session has too many pending commands"),
        (FailureReason::ValueTooLarge, "the response exceeds the frame size limit: request less data"),
        (FailureReason::ReplyTooLarge, "the command was applied, but its response exceeds the frame size limit"),
        (FailureReason::StateNotRestored, "this node needs a leader before it can rebuild its state"),
        (no_space("out of disk space on n1"), "out of disk space on n1"),
        (no_space("out of memory on n1"), "out of disk space or memory: out of memory on n1"),
        ("any other text".into(), "any other text"),
    ]
}

#[test]
fn version_10_has_the_failures_of_its_release_byte_for_byte() {
    for (reason, text) in failures() {
        // The positions of `Reply`, `Client` and `NotApplied`, with the number of the request.
        let released = encode(&(4_u32, 7_u64, 0_u32, 4_u32, text)).unwrap();
        assert_eq!(bytes_of(not_applied(reason), 10), released, "{text}");
    }
}

#[test]
fn each_failure_arrives_in_each_version_and_outcome() {
    for version in VERSIONS.0..=VERSIONS.1 {
        for (reason, _) in failures() {
            for outcome in [
                ClientOutcome::NotApplied { reason: reason.clone() },
                ClientOutcome::Unknown { reason: reason.clone() },
                ClientOutcome::ReadFailed { reason },
            ] {
                let message = FromNode::Reply { id: 1, reply: outcome.into() };
                assert_eq!(sent(message.clone(), version), message, "version {version}");
            }
        }
    }
}

#[test]
fn text_of_a_reason_has_no_meaning_in_version_11() {
    for (_, text) in failures() {
        assert_eq!(sent(not_applied(text.into()), 11), not_applied(text.into()));
    }
}

#[test]
fn advice_arrives_in_version_11() {
    let advice = message!["it is busy; ", Advice::AskWhy];
    let refusal = ControlReply::Refused { code: RefusalCode::Busy, message: advice.clone() };
    for message in [
        not_applied(advice.clone().into()),
        not_applied(FailureReason::Coded(RefusalCode::NotReady, advice)),
        FromNode::Reply { id: 1, reply: refusal },
    ] {
        assert_eq!(sent(message.clone(), 11), message);
    }
}

#[test]
fn writes_and_their_results_are_encoded_alike_in_all_versions() {
    let request =
        FromConsole::Request { id: 1, if_unchanged: None, request: ControlRequest::Submit { command: "a".into() } };
    let outcome = ClientOutcome::Value { index: Index(3), reply: "b".into() };
    let reply = FromNode::Reply { id: 1, reply: outcome.into() };
    for version in VERSIONS.0..=VERSIONS.1 {
        assert_eq!(request.clone().for_wire(version), request);
        assert_eq!(reply.clone().for_wire(version), reply);
    }
}

fn halted(cause: HaltReason) -> RunState {
    RunState::Halted { reason: "any words".into(), cause: Some(cause) }
}

/// The causes that every version tells apart.
const CAUSES: [HaltReason; 3] = [HaltReason::Injected, HaltReason::InjectedNoSpace, HaltReason::NoSpace];

#[test]
fn cause_of_a_halt_and_a_shutdown_arrive_as_events_and_in_journals() {
    let meaning = |kind: &ClusterEventKind| match kind {
        ClusterEventKind::RunState { run_state, .. } => Ok(run_state.halt_cause()),
        other => Err(other.clone()),
    };
    let mut kinds = CAUSES.map(|cause| ClusterEventKind::RunState { node: N1, run_state: halted(cause) }).to_vec();
    kinds.insert(1, ClusterEventKind::ShuttingDown { node: N1 });
    let entry = |kind: &ClusterEventKind| JournalEntry { unix_us: 1, at_us: 1, is_last: true, kind: kind.clone() };
    let journal = JournalPart { entries: kinds.iter().map(entry).collect(), ..JournalPart::default() };

    for version in VERSIONS.0..=VERSIONS.1 {
        let reply = FromNode::Reply { id: 1, reply: ControlReply::Journal(Box::new(journal.clone())) };
        let FromNode::Reply { reply: ControlReply::Journal(part), .. } = sent(reply, version) else { panic!() };
        assert!(part.entries.iter().map(|entry| meaning(&entry.kind)).eq(kinds.iter().map(meaning)), "{part:?}");

        for kind in &kinds {
            let event = FromNode::Event(ClusterEvent { number: 1, at: ClusterTime::ZERO, kind: kind.clone() });
            let FromNode::Event(event) = sent(event, version) else { panic!() };
            assert_eq!(meaning(&event.kind), meaning(kind));
        }
    }
}

#[test]
fn fault_has_its_kind_from_a_console_of_each_version() {
    for (version, text) in [(10, "isolate n1"), (11, "any words")] {
        let ControlRequest::Fault(mut fault) = consoles::cut(1, 1_000) else { panic!() };
        fault.text = text.into();
        fault.kind = InjectedKind::Isolation;
        let message = FromConsole::Request { id: 1, if_unchanged: None, request: ControlRequest::Fault(fault) };

        let bytes = encode(&message.clone().for_wire(version)).unwrap();
        assert_eq!(decode::<FromConsole>(&bytes).unwrap().received(version).unwrap(), message);
    }
}

fn state_with(cause: HaltReason) -> NodeState {
    let mut report = views::report(3);
    report.damage = Some("any words".into());
    let mut state = NodeState { run_state: halted(cause), own: Some(report), ..scripted::sample_state(1, 0) };
    let kind = AlarmKind::Halted { reason: "the disk is full".into(), cause: Some(HaltReason::NoSpace) };
    state.add_alarm(Problem::about_peer(kind, NodeId(2), "n2 halted"));
    state
}

#[tokio::test(start_paused = true)]
async fn facts_of_a_state_arrive_in_each_version_and_follow_its_changes() {
    for version in VERSIONS.0..=VERSIONS.1 {
        let fixture = ServerFixture::new(ChaosFlags::default(), None);
        let greeting = Greeting { versions: (version, version), ..Greeting::new(Access::Viewer, None) };
        let mut console = fixture.connect(greeting).await.unwrap();
        console.send(&FromConsole::Follow(SubscriptionLevel::States { interval_ms: 50 })).await;
        console.next_state().await;

        for cause in CAUSES {
            consoles::lock(&fixture.node.state).replace(state_with(cause));
            let state = console.next_state().await;
            assert_eq!(state.run_state.halt_cause(), Some(cause), "version {version}");
            assert!(state.own.as_ref().unwrap().damage.is_some(), "version {version}");
            assert_eq!(state.alarm_kind(0), state_with(cause).alarm_kind(0));
            assert_eq!(state.facts.is_empty(), version == 10, "release 0.8.0 rejects a part that it does not know");
        }
    }
}
