//! Tests of the cluster clock: changing its speed, stopping it, and letting one node's clock drift.

use std::time::Duration;

use tokio::time::{Instant, advance, timeout};

use crate::transport::clock::{ClockRate, ClusterClock};
use crate::util::time::{ClusterDuration, ClusterTime};

fn at_ms(ms: u64) -> ClusterTime {
    ClusterTime::from_micros(ms * 1_000)
}

async fn advance_ms(ms: u64) {
    advance(Duration::from_millis(ms)).await;
}

#[tokio::test(start_paused = true)]
async fn cluster_clock_advances_at_configured_speed() {
    let clock = ClusterClock::on_tokio_time(1, 5);
    assert_eq!(clock.now(), at_ms(0));
    advance_ms(50).await;
    assert_eq!(clock.now(), at_ms(10));
    clock.set_pace(2, 1);
    advance_ms(50).await;
    assert_eq!(clock.now(), at_ms(110));
    assert_eq!(clock.pace(), (2, 1));
    assert_eq!(clock.to_real(ClusterDuration::from_micros(3)), Duration::from_micros(2), "rounded up");
}

#[tokio::test(start_paused = true)]
async fn stopped_clock_does_not_advance() {
    let clock = ClusterClock::on_tokio_time(1, 1);
    advance_ms(10).await;
    clock.stop();
    clock.stop();
    advance_ms(1_000).await;
    assert_eq!(clock.read(), (at_ms(10), true));
    clock.set_pace(1, 10);
    clock.resume();
    clock.resume();
    advance_ms(100).await;
    assert_eq!(clock.read(), (at_ms(20), false));
}

#[tokio::test(start_paused = true)]
async fn sleep_ends_when_cluster_clock_reaches_deadline() {
    let clock = ClusterClock::on_tokio_time(1, 5);
    let started = Instant::now();
    clock.sleep_until(at_ms(10)).await;
    assert_eq!(started.elapsed(), Duration::from_millis(50));
    clock.sleep_until(at_ms(5)).await;
    assert_eq!(started.elapsed(), Duration::from_millis(50), "a past deadline should return at once");
}

#[tokio::test(start_paused = true)]
async fn sleep_pauses_while_clock_is_stopped_and_finishes_at_new_speed() {
    let clock = ClusterClock::on_tokio_time(1, 1);
    let sleeper = tokio::spawn({
        let clock = clock.clone();
        async move {
            clock.sleep_until(at_ms(100)).await;
            clock.now()
        }
    });
    tokio::task::yield_now().await;
    advance_ms(50).await;
    clock.stop();
    advance_ms(10_000).await;
    assert!(!sleeper.is_finished(), "woke while the clock was stopped");
    clock.set_pace(10, 1);
    clock.resume();
    let started = Instant::now();
    assert_eq!(sleeper.await.unwrap(), at_ms(100));
    assert_eq!(started.elapsed(), Duration::from_millis(5), "the rest ran ten times as fast");
}

#[tokio::test(start_paused = true)]
async fn waiting_on_stopped_clock_blocks_until_it_resumes() {
    let clock = ClusterClock::on_tokio_time(1, 1);
    clock.running().await;
    clock.stop();
    assert!(timeout(Duration::from_mins(1), clock.running()).await.is_err());
    clock.resume();
    clock.running().await;
}

#[tokio::test(start_paused = true)]
async fn drifting_node_clock_stops_when_cluster_clock_stops() {
    let cluster = ClusterClock::on_tokio_time(1, 1);
    advance_ms(100).await;
    let node = cluster.for_node();
    assert_eq!(node.now(), at_ms(100));
    node.set_rate(ClockRate { node: 2, cluster: 1 });
    advance_ms(100).await;
    assert_eq!((cluster.now(), node.now()), (at_ms(200), at_ms(300)));
    let started = Instant::now();
    node.sleep_until(at_ms(500)).await;
    assert_eq!(started.elapsed(), Duration::from_millis(100), "a sleep should follow the node's clock");
    cluster.stop();
    advance_ms(1_000).await;
    assert_eq!(node.read(), (at_ms(500), true));
    cluster.resume();
    node.set_rate(ClockRate { node: 1, cluster: 2 });
    advance_ms(100).await;
    assert_eq!((cluster.now(), node.now()), (at_ms(400), at_ms(550)));
    node.set_rate(ClockRate::NORMAL);
    advance_ms(100).await;
    assert_eq!(node.now(), at_ms(650), "the accumulated offset should remain");
    assert_eq!(node.to_local(at_ms(500)), at_ms(650));
}

#[tokio::test(start_paused = true)]
async fn pending_sleep_ends_sooner_when_node_clock_speeds_up() {
    let node = ClusterClock::on_tokio_time(1, 1).for_node();
    let sleeper = tokio::spawn({
        let node = node.clone();
        async move { node.sleep_until(at_ms(100)).await }
    });
    tokio::task::yield_now().await;
    let started = Instant::now();
    node.set_rate(ClockRate { node: 10, cluster: 1 });
    sleeper.await.unwrap();
    assert_eq!(started.elapsed(), Duration::from_millis(10));
}
