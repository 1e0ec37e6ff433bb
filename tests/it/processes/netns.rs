//! Five hosts in network namespaces, joined by a switch whose links are taken down one by one.

use crate::support::lan::{Lan, address};

const HOSTS: u64 = 5;

#[test]
#[ignore = "needs root and iproute2"]
fn links_that_go_down_one_by_one_take_writes_away_with_the_majority_and_nothing_else() {
    let Some(lan) = Lan::start(HOSTS) else { return };
    // While a majority is joined writes go through, whoever was cut off, the leader too.
    for down in 1..=2 {
        let status = lan.status();
        let leader = status["cluster"]["leader"].as_str().and_then(|name| name.trim_start_matches('n').parse().ok());
        let cut = leader.unwrap_or(down);
        lan.set_link(cut, "down");
        lan.until("a write without the nodes that are cut off", |lan| lan.set("k", down));
        assert_eq!(lan.get("k"), down.to_string());
    }
    let down: Vec<u64> = (1..=HOSTS).filter(|host| is_down(&lan, *host)).collect();
    assert_eq!(down.len(), 2, "the status names who is not heard: {:#}", lan.status());
    // The third takes the majority away: no write, and what was written stays.
    let third = (1..=HOSTS).find(|host| !down.contains(host)).expect("three are left");
    lan.set_link(third, "down");
    lan.until("the loss of the majority", |lan| !lan.set("k", 99));
    for host in down.iter().copied().chain([third]) {
        lan.set_link(host, "up");
        if host == down[0] {
            lan.until("writes again with three", |lan| lan.set("k", 3));
        }
    }
    lan.until("all five in step", |lan| {
        let status = lan.status();
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        let applied: Vec<_> = nodes.iter().map(|node| node["applied"].clone()).collect();
        nodes.len() == 5 && applied.iter().all(|index| *index == applied[0] && !index.is_null())
    });
    assert_eq!(lan.get("k"), "3");
    a_link_that_nobody_cut_is_named(&lan);
}

/// Two followers do not reach each other, and no fault was injected: writes go on, and it is said all the same.
fn a_link_that_nobody_cut_is_named(lan: &Lan) {
    let status = lan.status();
    let leader = status["cluster"]["leader"].as_str().expect("somebody leads");
    let followers: Vec<_> = (1..=HOSTS).filter(|host| format!("n{host}") != leader).collect();
    let (one, other) = (followers[0], followers[1]);
    let route = format!("{}/32", address(other));
    lan.run_on(one, &["ip", "route", "add", "blackhole", &route]);
    let why = |lan: &Lan, topic: &str| lan.ask(&["why", topic]).text;
    let link = format!("n{one}>n{other}");
    lan.until("the broken link is named", |lan| why(lan, &link).contains("no fault injected"));
    assert!(lan.set("k", 4), "writes need no link between followers");
    let status = lan.status();
    assert!(["ok", "idle"].contains(&status["cluster"]["verdict"].as_str().unwrap_or("")), "{status:#}");
    lan.run_on(one, &["ip", "route", "del", "blackhole", &route]);
    lan.until("the link is whole", |lan| !why(lan, &link).contains("no fault injected"));
}

fn is_down(lan: &Lan, host: u64) -> bool {
    let status = lan.status();
    let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
    nodes.iter().any(|node| node["id"] == format!("n{host}") && !node["why"].is_null())
}
