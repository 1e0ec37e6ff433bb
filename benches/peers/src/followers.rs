//! Measures how long a restarted or new follower takes to serve a linearizable read.
//!
//! Timing begins when the follower's process starts. No writes run in the meantime. Reads are
//! attempted at the same rate for all systems.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

use crate::client;
use crate::cluster::{Cluster, System};
use crate::recovery::TIMEOUT;
use crate::systems::{Kind, Start};

/// The interval between read attempts. Each uses a new client to avoid client-specific backoff.
const TRY_EVERY: Duration = Duration::from_millis(100);
const TRY_WITHIN: Duration = Duration::from_millis(500);

/// Kills and restarts a follower. Returns the seconds until it serves a read.
pub(crate) async fn restart(system: &System, cluster: &mut Cluster) -> anyhow::Result<f64> {
    for id in cluster.layout.ids() {
        first_read(system, cluster, id).await?;
    }
    let follower = cluster.follower().await?;
    cluster.kill(follower);
    let began = Instant::now();
    cluster.start_node(follower, Start::Again)?;
    first_read(system, cluster, follower).await?;
    Ok(began.elapsed().as_secs_f64())
}

/// Replaces a follower with a new member. Returns the seconds until that member is a voter and
/// serves a read. In every system, the member is added before its process starts.
pub(crate) async fn replace(system: &System, cluster: &mut Cluster) -> anyhow::Result<f64> {
    let leader = cluster.leader().await?;
    let old = cluster.follower().await?;
    cluster.kill(old);
    let new = cluster.add_ports()?;
    let leader = cluster.layout.client_address(leader);
    let address = cluster.layout.peer_address(new);
    let change = async |change: String| {
        let line = format!("ctl member {change} --arm bench --yes --timeout 120s");
        client::run_raft_tui(&system.program, &leader, &line).await
    };
    if system.kind == Kind::Etcd {
        replace_in_etcd(&leader, old, &address).await?;
    } else {
        change(format!("remove n{old}")).await?;
        change(format!("add n{new} {address} learner")).await?;
    }
    let began = Instant::now();
    cluster.start_node(new, Start::InPlaceOf(old))?;
    // A new etcd member is a voter from the start, so it needs no promotion.
    let votes = async { if system.kind == Kind::Etcd { Ok(()) } else { change(format!("promote n{new}")).await } };
    tokio::try_join!(votes, first_read(system, cluster, new))?;
    Ok(began.elapsed().as_secs_f64())
}

async fn replace_in_etcd(leader: &str, old: usize, address: &str) -> anyhow::Result<()> {
    let mut client = etcd_client::Client::connect([leader], None).await?;
    let listed = client.member_list().await?;
    let old = listed
        .members()
        .iter()
        .find(|member| member.name() == format!("n{old}"))
        .context("the node is not a member")?;
    // etcd refuses membership changes until its members have been connected for a few seconds.
    let changed = async {
        while client.member_remove(old.id()).await.is_err() {
            sleep(TRY_EVERY).await;
        }
        while client.member_add([address], None).await.is_err() {
            sleep(TRY_EVERY).await;
        }
    };
    timeout(TIMEOUT, changed).await.context("etcd does not change its members")
}

async fn first_read(system: &System, cluster: &Cluster, id: usize) -> anyhow::Result<()> {
    let mut asked = JoinSet::new();
    let mut ticks = interval(TRY_EVERY);
    let answered = async {
        loop {
            tokio::select! {
                    _ = ticks.tick() => {
            let kind = system.kind;
            let program = system.program.clone();
            let layout = cluster.layout.clone();
                        asked.spawn(async move { timeout(TRY_WITHIN, client::read_at(kind, &program, &layout, id)).await });
                    }
                    Some(read) = asked.join_next() => if matches!(read, Ok(Ok(Ok(())))) { return },
                }
        }
    };
    timeout(TIMEOUT, answered).await.with_context(|| format!("n{id} answers no read"))
}
