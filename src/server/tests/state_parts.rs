//! Tests of the delta encoding of node states.

use std::time::Duration;

use crate::model::{
    Dropped, InjectedKind, Latency, LinkRule, LinkState, Links, LogFacts, Metrics, NativeReport, NodeEnvironment,
    PeerTraffic, RecentActivity, RunState, Traffic,
};
use crate::raft::rng::Rng;
use crate::raft::status::Status;
use crate::raft::{
    Configuration, Digest, Epoch, HardState, Index, LogPosition, LogVersion, MessageKind, NodeId, Role, Term,
};
use crate::server::control::protocol::{AlarmText, FaultView, Member, NodeState};
use crate::server::control::state_parts::{PARTS, StatePartError, apply, changes};
use crate::util::facts::Facts;
use crate::util::time::ClusterDuration;
use bytes::Bytes;
use proptest::prelude::*;

use crate::support::views;

fn text(length: u64) -> String {
    "x".repeat(length as usize)
}

/// Returns a random Raft status. Each field is drawn from a small set of values.
fn status(few: &mut impl FnMut() -> u64) -> Status {
    Status {
        id: NodeId(1 + few()),
        epoch: Epoch(few()),
        role: [Role::Follower, Role::Candidate, Role::Leader][few() as usize],
        hard_state: HardState { current_term: Term(few()), voted_for: (few() > 0).then_some(NodeId(2)) },
        configuration: Configuration::first(1 + few()),
        leader: (few() > 0).then(|| NodeId(1 + few())),
        votes: (0..few()).map(NodeId).collect(),
        refusals: (0..few()).map(NodeId).collect(),
        first_index: Index(few()),
        last: LogPosition::new(few(), few()),
        durable: Index(few()),
        commit: Index(few()),
        applied: Index(few()),
        snapshot: Index(few()),
        log_bytes: few(),
        uncommitted_bytes: few(),
        election_elapsed: few(),
        election_timeout: few(),
        heartbeat_in: few(),
        digest: Digest(u128::from(few())),
        terms: views::term_runs(&[(1, 1), (4, 2), (9, 3)][..few() as usize]),
        quarantined: few() == 0,
        receiving: (few() == 0).then(|| (1, few())),
        halted: (few() == 0).then(|| text(few())),
        peers: Vec::new(),
        pending_reads: few() as usize,
        log_version: LogVersion { version: few() as u16, waits_for: None },
    }
}

/// Returns a random node report. Each field is drawn from a small set of values.
fn report(few: &mut impl FnMut() -> u64) -> NativeReport {
    let status = status(few);
    let sync = Latency { p50: Some(Duration::from_micros(few())), p99: None };
    let mut latency = || Latency { p50: Some(ClusterDuration::from_micros(few())), p99: None };
    let [durable_latency, commit_latency, apply_latency] = [latency(), latency(), latency()];
    let metrics = Metrics {
        messages_in: few(),
        messages_out: few(),
        messages_by_kind: vec![(MessageKind::Heartbeat, few(), few())],
        elections: few(),
        in_per_second: few() as f32,
        out_per_second: few() as f32,
        sync,
        unsynced_us: Some(few()),
        durable_latency,
        commit_latency,
        apply_latency,
        applied_per_second: few() as f32,
        uncommitted_us: (few() > 0).then(&mut *few),
        since_leader_us: few(),
        recent: RecentActivity { campaigns: few() as u32, is_busy: few() == 0, ..RecentActivity::default() },
    };
    let traffic = Traffic {
        peers: vec![PeerTraffic {
            id: NodeId(2),
            bytes: Some((few(), few())),
            received: few(),
            dropped: Dropped::default(),
        }],
        rejected: few(),
        malformed: few(),
        ..Traffic::default()
    };
    let notes = (0..few()).map(text).collect();
    NativeReport {
        damage: None,
        status,
        heartbeat_ticks: few(),
        election_timeout_ticks: few(),
        metrics,
        notes,
        traffic: (few() > 0).then_some(traffic),
        facts: LogFacts {
            hashes: vec![(LogPosition::new(few(), 1), Digest(2)); few() as usize],
            acknowledged: (few() > 0).then(|| LogPosition::new(few(), 1)),
        },
    }
}

/// Returns a node state in which each field has one of a few random values.
fn random_state(seed: u64) -> NodeState {
    let mut rng = Rng::new(seed);
    let mut few = move || rng.below(3);
    let own = report(&mut few);
    let links = Links::Of(NodeId(few()));
    NodeState {
        facts: Facts::default(),
        data_bytes: None,
        delays: None,
        alarm_kinds: (0..few()).map(|_| (text(few()).into(), NodeId(2))).collect(),
        id: NodeId(1 + few()),
        run_state: if few() == 0 {
            RunState::Running
        } else {
            RunState::Halted { reason: text(few()).into(), cause: None }
        },
        own: Some(own),
        now_us: few(),
        up_us: few(),
        links: vec![LinkState { links, rule: LinkRule::Cut { kind: None } }; few() as usize],
        faults: (0..few())
            .map(|number| FaultView {
                kind: InjectedKind::Other,
                injected_by: text(few()),
                session: 1,
                number,
                text: text(few()),
                disk_delay_us: Some(few()),
                disk_full: few() == 1,
                remaining_ms: few(),
            })
            .collect(),
        alarms: (0..few()).map(|_| AlarmText { node: NodeId(1), text: text(few()), facts: Facts::default() }).collect(),
        members: (0..few())
            .map(|id| Member { id: NodeId(id), peer_address: text(few()), control_address: Some(text(few())) })
            .collect(),
        consoles: few() as u32,
        console_bytes: few(),
        dropped_details: few(),
        environment: NodeEnvironment {
            certificate_days: (few() > 0).then_some(30),
            lease_reads: few() == 0,
            ..NodeEnvironment::default()
        },
        sent: Vec::new(),
        tail: [].into(),
        data: None,
    }
}

proptest! {
    #[test]
    fn applying_delta_to_old_node_state_yields_new_state(old in any::<u64>(), new in any::<u64>()) {
        let old = random_state(old);
        let new = random_state(new);
        let parts = changes(Some(&old), &new).unwrap();
        prop_assert!(parts.len() <= usize::from(PARTS));
        let mut patched = old.clone();
        apply(&mut patched, &parts).unwrap();
        prop_assert_eq!(&patched, &new);
        let whole = changes(None, &new).unwrap();
        prop_assert_eq!(whole.len(), usize::from(PARTS));
        let mut patched = old;
        apply(&mut patched, &whole).unwrap();
        prop_assert_eq!(patched, new);
    }

    #[test]
    fn applying_arbitrary_bytes_as_state_delta_never_panics(part in 0_u8..20, bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
        let mut old = random_state(1);
        let result = apply(&mut old, &[(part, Bytes::from(bytes))]);
        if part >= PARTS {
            prop_assert!(matches!(result, Err(StatePartError::NoSuchPart(_))));
        }
    }
}

#[test]
fn node_state_delta_omits_unchanged_parts() {
    let old = random_state(5);
    assert_eq!(changes(Some(&old), &old).unwrap(), []);
    let new = NodeState { now_us: old.now_us + 1, ..old.clone() };
    let parts = changes(Some(&old), &new).unwrap();
    assert_eq!(parts.len(), 1);
    assert!(parts[0].1.len() < 8, "{parts:?}");
}

#[test]
fn state_delta_cannot_add_or_remove_the_node_report() {
    let new = random_state(5);
    let old = NodeState { own: None, ..new.clone() };
    for (old, new) in [(&old, &new), (&new, &old)] {
        let parts = changes(Some(old), new).unwrap();
        assert_eq!(parts.len(), usize::from(PARTS));
        assert!(matches!(apply(&mut old.clone(), &parts), Err(StatePartError::OtherReport(_))));
    }
}
