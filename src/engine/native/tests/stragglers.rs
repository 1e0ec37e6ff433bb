//! Tests how long attaching waits for an endpoint that answers late, or never.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::outside::{console_hub, run};
use crate::engine::native::Spec;
use crate::engine::native::simulated::{Reachable, start_reachable};
use crate::model::exchange::ConnectionState;
use crate::raft::NodeId;
use crate::raft::rng::Rng;
use crate::session::ClusterError;
use crate::session::hub::VIEW_INTERVAL;
use crate::session::member::{Dial, MemberSnapshot, NodeHandle};

/// The time in which a healthy member answers.
const USUAL: Duration = Duration::from_millis(10);
const NEVER: Duration = Duration::from_hours(1);

struct Late {
    node: Arc<dyn NodeHandle>,
    answers_at: Instant,
}

impl NodeHandle for Late {
    fn snapshot(&self) -> MemberSnapshot {
        let snapshot = self.node.snapshot();
        if Instant::now() >= self.answers_at {
            return snapshot;
        }
        MemberSnapshot { connection: ConnectionState::Connecting, identity: None, state: None, ..snapshot }
    }
}

async fn led_by_n1(seed: u64) -> Reachable {
    let cluster = start_reachable(&Spec { seed, ..Spec::new(3).real_time() }, VIEW_INTERVAL);
    run(&cluster.owner, "wait converged").await;
    if cluster.owner.latest().leader().is_some_and(|leader| leader.id != NodeId(1)) {
        run(&cluster.owner, "transfer n1").await;
    }
    run(&cluster.owner, "submit SET key value").await;
    run(&cluster.owner, "wait converged").await;
    cluster
}

/// What runs at some of the three addresses.
#[derive(Clone, Copy, Debug)]
struct Odd {
    addresses: &'static [&'static str],
    is_stranger: bool,
    answers_after: Duration,
}

/// Returns how long it took to attach.
async fn attach(odd: Odd, is_client: bool) -> Result<Duration, ClusterError> {
    let (ours, other) = (led_by_n1(1).await, led_by_n1(2).await);
    let (our_dial, other_dial) = (Arc::clone(&ours.dial), Arc::clone(&other.dial));
    let began = Instant::now();
    let dial: Dial = Arc::new(move |address| {
        let is_odd = odd.addresses.contains(&address);
        let node = if is_odd && odd.is_stranger { other_dial(address) } else { our_dial(address) };
        Arc::new(Late { node, answers_at: began + if is_odd { odd.answers_after } else { USUAL } })
    });

    let (mut hub, _) = console_hub(&["n1", "n2", "n3"].map(String::from), dial, Rng::new(1), VIEW_INTERVAL);
    hub.wait_for_first_response(Duration::ZERO).await?;
    hub.check_one_cluster(is_client).await?;
    Ok(began.elapsed())
}

#[tokio::test(start_paused = true)]
async fn only_a_client_does_without_a_frozen_member_and_only_if_the_rest_can_serve() {
    for (addresses, is_client, is_quick) in [
        (&["n2"][..], true, true),
        (&["n3"], true, true),
        (&["n3"], false, false),
        (&["n1"], true, false),
        (&["n2", "n3"], true, false),
    ] {
        let took = attach(Odd { addresses, is_stranger: false, answers_after: NEVER }, is_client).await.unwrap();
        let expected = if is_quick { USUAL..=3 * USUAL } else { Duration::from_millis(300)..=Duration::from_secs(1) };
        assert!(expected.contains(&took), "{addresses:?}, {is_client}: {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn stranger_at_the_address_of_a_member_is_refused() {
    for (addresses, after_ms, is_client) in [
        (&["n3"][..], 5, true),
        (&["n2"], 10, true),
        (&["n3"], 18, true),
        (&["n3"], 250, false),
        (&["n1"], 250, true),
        (&["n2", "n3"], 250, true),
    ] {
        let odd = Odd { addresses, is_stranger: true, answers_after: Duration::from_millis(after_ms) };
        let attached = attach(odd, is_client).await;
        assert!(matches!(attached, Err(ClusterError::SeveralClusters { .. })), "{odd:?}: {attached:?}");
    }
}
