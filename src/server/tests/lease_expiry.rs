//! Tests in virtual time that a node heals a console's faults when the console becomes unreachable.
#![allow(clippy::unwrap_used, reason = "a test that finds nothing there has failed")]

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::sleep;
use turmoil::{Builder, Sim};

use crate::model::operation::Access;
use crate::raft::NodeId;
use crate::server::control::audit::Audit;
use crate::server::control::port::{EventBus, ServerState, serve};
use crate::server::control::protocol::{ControlReply, ControlRequest, FromConsole, FromNode};
use crate::support::consoles::{BOTH_KEYS, Console, FakeNode, Greeting, cut, lock, server, token, tokens};
use crate::support::turmoil_net::{Simulated, until};
use crate::transport::net::Net as _;

/// The session ID that the console uses on all its connections.
const SESSION: u128 = 77;

#[derive(Default)]
struct Stats {
    /// The number of connections that the console has established.
    connections: AtomicU64,
    /// The number of pings that the node has answered.
    pings: AtomicU64,
    /// The node's reply to each attempt to inject the fault.
    fault_replies: Mutex<Vec<ControlReply>>,
}

/// Simulates one node, and a console that injects a long fault and then pings every second.
fn simulation(node: &Arc<FakeNode>, stats: &Arc<Stats>) -> Sim<'static> {
    let mut sim = Builder::new()
        .rng_seed(11)
        .simulation_duration(Duration::from_mins(10))
        .tick_duration(Duration::from_millis(2))
        .build();
    let node = Arc::clone(node);
    sim.host("node", move || {
        let node = Arc::clone(&node);
        async move {
            let listener = Simulated.listen("0.0.0.0:7000").await?;
            let spec = server(node, BOTH_KEYS, Some(tokens()), Audit::disabled(), EventBus::default());
            serve(listener, ServerState::new(spec)).await;
            Ok(())
        }
    });
    let stats = Arc::clone(stats);
    sim.host("console", move || {
        let stats = Arc::clone(&stats);
        async move {
            loop {
                let result = tokio::time::timeout(Duration::from_secs(3), run_connection(&stats)).await;
                drop(result);
                sleep(Duration::from_millis(200)).await;
            }
        }
    });
    sim
}

/// Connects to the node, injects the fault, and pings until the connection fails.
async fn run_connection(stats: &Stats) {
    let Ok(wire) = Simulated.dial("node:7000").await else { return };
    let greeting = Greeting { session: SESSION, ..Greeting::new(Access::Chaos, Some(token(3))) };
    let Ok(mut console) = Console::connect(wire, greeting).await else { return };
    stats.connections.fetch_add(1, Relaxed);
    // Every connection reuses the same request IDs, so the node executes each request only once.
    let arm = ControlRequest::Arm { access: Access::Chaos, duration_ms: 3_600_000, reason: "a test".into() };
    console.request_with_id(1, None, arm).await;
    let reply = console.request_with_id(2, None, cut(1, 600_000)).await;
    stats.fault_replies.lock().unwrap().push(reply);
    while console.writer.send(&FromConsole::Alive { echo: 1 }).await.is_ok() {
        match console.receive().await {
            Some(FromNode::Alive { .. }) => stats.pings.fetch_add(1, Relaxed),
            Some(_) => continue,
            None => return,
        };
        sleep(Duration::from_secs(1)).await;
    }
}

#[test]
fn fault_survives_reconnects_but_expires_in_partition() {
    let node = Arc::<FakeNode>::default();
    let stats = Arc::<Stats>::default();
    let mut sim = simulation(&node, &stats);
    let is_cut = || lock(&node.rules).0.is_cut(NodeId(1), NodeId(3));
    until(&mut sim, 20, "the fault is active", is_cut);
    // The console reconnects every three seconds, but keeps its session ID.
    let connections = stats.connections.load(Relaxed);
    until(&mut sim, 60, "the console has reconnected ten times", || {
        assert!(is_cut(), "the fault should last while the session is alive");
        stats.connections.load(Relaxed) >= connections + 10
    });
    assert!(stats.pings.load(Relaxed) > 10);

    sim.partition("console", "node");
    let healed = until(&mut sim, 30, "the fault is healed", || !is_cut());
    assert!(healed >= Duration::from_secs(6) && healed <= Duration::from_secs(12), "{healed:?}");

    sim.repair("console", "node");
    let connections = stats.connections.load(Relaxed);
    until(&mut sim, 60, "the console reconnects", || stats.connections.load(Relaxed) >= connections + 2);
    assert!(!is_cut(), "a repeated request should not reinject the fault");
    let fault_replies = stats.fault_replies.lock().unwrap();
    assert!(
        fault_replies.len() > 10 && fault_replies.iter().all(|reply| *reply == fault_replies[0]),
        "{fault_replies:?}"
    );
}
