//! Tests which updates a node sends to a console immediately, and which it rate-limits.

use std::sync::Arc;
use std::time::Instant;

use raft_tui::machine::kv::KvCommand;
use raft_tui::model::ClusterEventKind;
use raft_tui::raft::{NodeId, Term};
use raft_tui::server::control::client::{Connection, ConnectionSpec, NodeEvent};
use raft_tui::server::control::protocol::SubscriptionLevel;
use raft_tui::server::control::tokens::Tokens;
use tokio::task::JoinSet;

use crate::support::nodes::Nodes;
use crate::support::scripted::{spec, wait_for_snapshot};
use crate::support::wait::{TIMEOUT, with_timeout};

async fn follow(nodes: &Nodes, id: u64, detail: SubscriptionLevel) -> Connection {
    let tokens = Tokens::read(&nodes.path("tokens")).expect("the file should be readable");
    let token = Some(Arc::new(tokens.holders()[0].token.clone()));
    let connection = Connection::open(ConnectionSpec { token, detail, ..spec(nodes.control(id)) });
    wait_for_snapshot(&connection, |snapshot| snapshot.node_state.is_some()).await;
    connection
}

/// Waits until the node reports a leader in a term after `term`, and returns that leader and term.
async fn leader_after(connection: &Connection, term: Term) -> (NodeId, Term) {
    let leader = |snapshot: &raft_tui::server::control::client::NodeSnapshot| {
        let status = snapshot.node_state.as_ref()?.status()?;
        Some((status.leader?, status.hard_state.current_term)).filter(|(_, now)| *now > term)
    };
    leader(&wait_for_snapshot(connection, |snapshot| leader(snapshot).is_some()).await)
        .expect("there should be a leader")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn leader_change_is_pushed_before_next_periodic_state() {
    let mut nodes = Nodes::start(3, &[]);
    let rarely = SubscriptionLevel::States { interval_ms: 60_000 };
    let (leader, term) = leader_after(&follow(&nodes, 1, rarely).await, Term(0)).await;
    let started = Instant::now();
    let other = follow(&nodes, leader.0 % 3 + 1, rarely).await;
    nodes.kill(leader.0);
    leader_after(&other, term).await;
    assert!(started.elapsed().as_secs() < 60);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn busy_node_limits_applied_events_to_1000_per_second() {
    let nodes = Nodes::start(1, &[]);
    let mut console = follow(&nodes, 1, SubscriptionLevel::Everything { interval_ms: 1_000 }).await;
    let client = raft_tui::Client::builder([nodes.control(1)]).token_file(nodes.path("tokens"));
    let client = client.client_timeout(TIMEOUT).connect().await.expect("the connection should succeed");
    let started = Instant::now();
    let mut writers = JoinSet::new();
    for _ in 0..500 {
        let client = client.clone();
        let command = KvCommand::Set { key: "k".into(), value: "v".into() }.encode();
        writers.spawn(async move { while client.submit(command.clone()).await.is_ok() {} });
    }
    let mut received = 0;
    let mut last = 0;
    while last < 8_000 {
        if let NodeEvent::Event(event) =
            with_timeout(console.events().recv()).await.expect("the connection should stay open")
            && let ClusterEventKind::Applied { index, .. } = event.kind
        {
            received += 1;
            last = index.0;
        }
    }
    assert!(received <= 2_001 + started.elapsed().as_millis(), "{received} in {:?}", started.elapsed());
}
