//! What real nodes tell a console at once, and what they spare it.

use std::sync::Arc;
use std::time::Instant;

use raft_tui::machine::kv::KvCommand;
use raft_tui::model::ClusterEventKind;
use raft_tui::raft::{NodeId, Term};
use raft_tui::server::control::client::{Connection, ConnectionSpec, NodeEvent};
use raft_tui::server::control::protocol::FollowDetail;
use raft_tui::server::control::tokens::Tokens;
use tokio::task::JoinSet;

use crate::support::nodes::Nodes;
use crate::support::scripted::{spec, wait_for_snapshot};
use crate::support::wait::{TIMEOUT, with_timeout};

async fn follow(nodes: &Nodes, id: u64, detail: FollowDetail) -> Connection {
    let tokens = Tokens::read(&nodes.path("tokens")).expect("they were written");
    let token = Some(Arc::new(tokens.holders()[0].token.clone()));
    let connection = Connection::open(ConnectionSpec { token, detail, ..spec(nodes.control(id)) });
    wait_for_snapshot(&connection, |heard| heard.node_state.is_some()).await;
    connection
}

/// The leader that a node tells of, once it has one in a term after `term`.
async fn leader_after(connection: &Connection, term: Term) -> (NodeId, Term) {
    let leader = |heard: &raft_tui::server::control::client::NodeSnapshot| {
        let status = heard.node_state.as_ref()?.status()?;
        Some((status.leader?, status.hard_state.current_term)).filter(|(_, now)| *now > term)
    };
    leader(&wait_for_snapshot(connection, |heard| leader(heard).is_some()).await).expect("it was waited for")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_is_told_long_before_the_next_state_is_due() {
    let mut nodes = Nodes::start(3, &[]);
    let rarely = FollowDetail::States { every_ms: 60_000 };
    let (leader, term) = leader_after(&follow(&nodes, 1, rarely).await, Term(0)).await;
    let began = Instant::now();
    let other = follow(&nodes, leader.0 % 3 + 1, rarely).await;
    nodes.kill(leader.0);
    leader_after(&other, term).await;
    assert!(began.elapsed().as_secs() < 60);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_node_tells_of_a_thousand_commands_a_second() {
    let nodes = Nodes::start(1, &[]);
    let mut console = follow(&nodes, 1, FollowDetail::Everything { every_ms: 1_000 }).await;
    let client = raft_tui::Client::builder([nodes.control(1)]).token_file(nodes.path("tokens"));
    let client = client.client_timeout(TIMEOUT).connect().await.expect("the node answers");
    let (began, mut writers) = (Instant::now(), JoinSet::new());
    for _ in 0..500 {
        let (client, command) = (client.clone(), KvCommand::Set { key: "k".into(), value: "v".into() }.encode());
        writers.spawn(async move { while client.submit(command.clone()).await.is_ok() {} });
    }
    let (mut told, mut last) = (0, 0);
    while last < 8_000 {
        if let NodeEvent::Event(event) = with_timeout(console.events().recv()).await.expect("it is connected")
            && let ClusterEventKind::Applied { index, .. } = event.what
        {
            (told, last) = (told + 1, index.0);
        }
    }
    assert!(told <= 2_001 + began.elapsed().as_millis(), "{told} in {:?}", began.elapsed());
}
