//! Tests link failures between five hosts in network namespaces.

use crate::support::lan::{Lan, address};

const HOSTS: u64 = 5;

#[test]
#[ignore = "needs root and iproute2, long"]
fn link_failures_stop_writes_only_without_majority() {
    let Some(lan) = Lan::start(HOSTS) else { return };
    // Disconnect the leader, and then its successor. Writes still succeed, because a majority stays
    // connected.
    for down in 1..=2 {
        let status = lan.status();
        let leader = status["cluster"]["leader"].as_str().and_then(|name| name.trim_start_matches('n').parse().ok());
        let cut = leader.unwrap_or(down);
        lan.set_link(cut, "down");
        lan.until("a write without the nodes that are cut off", |lan| lan.set("k", down));
        assert_eq!(lan.get("k"), down.to_string());
    }
    let down: Vec<u64> = (1..=HOSTS).filter(|host| is_down(&lan, *host)).collect();
    assert_eq!(down.len(), 2, "two nodes should be unreachable: {:#}", lan.status());
    // Disconnecting a third node breaks the majority, so writes fail.
    let third = (1..=HOSTS).find(|host| !down.contains(host)).expect("a host should still be connected");
    lan.set_link(third, "down");
    lan.until("the loss of the majority", |lan| !lan.set("k", 99));
    for host in down.iter().copied().chain([third]) {
        lan.set_link(host, "up");
        if host == down[0] {
            lan.until("writes again with three", |lan| lan.set("k", 3));
        }
    }
    lan.until("all five nodes to converge", |lan| {
        let status = lan.status();
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        let applied: Vec<_> = nodes.iter().map(|node| node["applied"].clone()).collect();
        nodes.len() == 5 && applied.iter().all(|index| *index == applied[0] && !index.is_null())
    });
    assert_eq!(lan.get("k"), "3");
    assert_broken_route_is_diagnosed(&lan);
}

/// Blocks the IP route between two followers, outside of raft-tui's fault injection. Asserts that
/// writes continue, and that `why` reports the broken link.
fn assert_broken_route_is_diagnosed(lan: &Lan) {
    let status = lan.status();
    let leader = status["cluster"]["leader"].as_str().expect("there should be a leader");
    let followers: Vec<_> = (1..=HOSTS).filter(|host| format!("n{host}") != leader).collect();
    let one = followers[0];
    let other = followers[1];
    let route = format!("{}/32", address(other));
    lan.run_on(one, &["ip", "route", "add", "blackhole", &route]);
    let diagnose = |lan: &Lan, topic: &str| lan.run(&["why", topic]).text;
    let link = format!("n{one}>n{other}");
    lan.until("a diagnosis of the broken link", |lan| diagnose(lan, &link).contains("no fault injected"));
    assert!(lan.set("k", 4), "writes need no link between followers");
    let status = lan.status();
    assert!(["ok", "idle"].contains(&status["cluster"]["verdict"].as_str().unwrap_or("")), "{status:#}");
    lan.run_on(one, &["ip", "route", "del", "blackhole", &route]);
    lan.until("the link to recover", |lan| !diagnose(lan, &link).contains("no fault injected"));
}

fn is_down(lan: &Lan, host: u64) -> bool {
    let status = lan.status();
    let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
    nodes.iter().any(|node| node["id"] == format!("n{host}") && !node["why"].is_null())
}
