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
struct Seen {
    /// The number of connections that the console has established.
    entered: AtomicU64,
    /// The number of pings that the node has answered.
    alive: AtomicU64,
    /// The node's reply to each attempt to inject the fault.
    put: Mutex<Vec<ControlReply>>,
}

/// Simulates one node, and a console that injects a long fault and then pings every second.
fn stage(node: &Arc<FakeNode>, seen: &Arc<Seen>) -> Sim<'static> {
    let mut sim = Builder::new()
        .rng_seed(11)
        .simulation_duration(Duration::from_mins(10))
        .tick_duration(Duration::from_millis(2))
        .build();
    let node = Arc::clone(node);
    sim.host("node", move || {
        let node = Arc::clone(&node);
        async move {
            let doorway = Simulated.listen("0.0.0.0:7000").await?;
            let spec = server(node, BOTH_KEYS, Some(tokens()), Audit::disabled(), EventBus::default());
            serve(doorway, ServerState::new(spec)).await;
            Ok(())
        }
    });
    let seen = Arc::clone(seen);
    sim.host("console", move || {
        let seen = Arc::clone(&seen);
        async move {
            loop {
                let came = tokio::time::timeout(Duration::from_secs(3), visit(&seen)).await;
                drop(came);
                sleep(Duration::from_millis(200)).await;
            }
        }
    });
    sim
}

/// Connects to the node, injects the fault, and pings until the connection fails.
async fn visit(seen: &Seen) {
    let Ok(wire) = Simulated.dial("node:7000").await else { return };
    let greeting = Greeting { session: SESSION, ..Greeting::new(Access::Chaos, Some(token(3))) };
    let Ok(mut console) = Console::connect(wire, greeting).await else { return };
    seen.entered.fetch_add(1, Relaxed);
    // Every connection reuses the same request IDs, so the node executes each request only once.
    let arm = ControlRequest::Arm { access: Access::Chaos, duration_ms: 3_600_000, reason: "a test".into() };
    console.request_with_id(1, None, arm).await;
    let put = console.request_with_id(2, None, cut(1, 600_000)).await;
    seen.put.lock().unwrap().push(put);
    while console.writer.send(&FromConsole::Alive { echo: 1 }).await.is_ok() {
        match console.receive().await {
            Some(FromNode::Alive { .. }) => seen.alive.fetch_add(1, Relaxed),
            Some(_) => continue,
            None => return,
        };
        sleep(Duration::from_secs(1)).await;
    }
}

#[test]
fn fault_survives_reconnects_but_expires_in_partition() {
    let node = Arc::<FakeNode>::default();
    let seen = Arc::<Seen>::default();
    let mut sim = stage(&node, &seen);
    let is_cut = || lock(&node.rules).0.is_cut(NodeId(1), NodeId(3));
    until(&mut sim, 20, "the fault is put", is_cut);
    // The console reconnects every three seconds, but keeps its session ID.
    let entered = seen.entered.load(Relaxed);
    until(&mut sim, 60, "it has come again and again", || {
        assert!(is_cut(), "while its session talks");
        seen.entered.load(Relaxed) >= entered + 10
    });
    assert!(seen.alive.load(Relaxed) > 10);

    sim.partition("console", "node");
    let healed = until(&mut sim, 30, "the fault is healed", || !is_cut());
    assert!(healed >= Duration::from_secs(6) && healed <= Duration::from_secs(12), "{healed:?}");

    sim.repair("console", "node");
    let entered = seen.entered.load(Relaxed);
    until(&mut sim, 60, "it comes again", || seen.entered.load(Relaxed) >= entered + 2);
    assert!(!is_cut(), "the same id again does not put the fault again");
    let put = seen.put.lock().unwrap();
    assert!(put.len() > 10 && put.iter().all(|reply| *reply == put[0]), "{put:?}");
}
