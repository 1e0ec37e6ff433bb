//! Tests how `status`, `why` and `check` report faults of real etcd members. Each command starts
//! after the fault has been injected.

use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::support::command::{CommandOutput, run};
use crate::support::etcd::{Etcd, METRICS_PORT};
use crate::support::require::{Need, require};
use crate::support::terminal::Terminal;
use crate::support::wait::until;

const CHECK: &[&str] = &["check", "--expect", "3"];

fn blames_no_link(ran: &CommandOutput) -> bool {
    !["is blocked", "are blocked", "cut off", "network"].iter().any(|words| ran.text.contains(words))
}

#[test]
#[ignore = "needs etcd"]
fn cluster_is_discovered_from_one_member_without_adding_log_entries() {
    let Some(etcd) = Etcd::start(&[]) else { return };
    let (leader, follower) = etcd.leader();
    etcd.until(follower, CHECK, |ran| ran.code == 0 && ran.contains_all(&["OK", "3 of 3 up"]));
    let before = etcd.raft_status(leader).expect("the server should respond");
    let leads = format!("{} leads term {}", Etcd::name(leader), before["term"]);
    etcd.until(follower, &["status"], |ran| {
        ran.contains_all(&[&leads, "writes idle", "3 voters; 1 may fail", "of a quota of"])
    });
    let status = etcd.until(follower, &["status", "-o", "json"], |ran| ran.code == 0).json();
    let node = &status["nodes"][leader];
    let other = &status["nodes"][follower];
    assert_eq!((&status["cluster"]["engine"], &node["name"]), (&json!("etcd"), &json!(Etcd::name(leader))));
    assert_eq!(
        (&node["native_id"], &node["commit"], &node["applied"]),
        (&before["id"], &before["commit"], &before["commit"])
    );
    assert!(other["log"].is_null() && other["messages"].is_null() && node["peers"][0]["in_flight_bytes"].is_null());
    assert_eq!(
        etcd.raft_status(leader).expect("the server should respond")["commit"],
        before["commit"],
        "watching added entries"
    );

    let name = Etcd::name(follower);
    etcd.until(leader, &["why", &name], |ran| ran.contains_all(&[&name, "is up"]));
    let other = Etcd::name((follower + 1) % 3);
    etcd.until(leader, &["why", &format!("{name}>{other}")], |ran| ran.contains_all(&["reaches"]));
    assert_eq!(run(&["why", "nobody", "--endpoints", &etcd.endpoint(0)]).code, 1);
    let refused = run(&["submit", "SET a b", "--endpoints", &etcd.endpoint(0)]);
    assert!(refused.code == 77 && refused.contains_all(&["cluster is read-only"]), "{refused:?}");
    let _writer = etcd.keep_writing(leader);
    etcd.until(follower, &["why"], |ran| ran.contains_all(&["writes ok"]));
}

#[test]
#[ignore = "needs etcd"]
fn killed_members_are_reported_before_and_after_quorum_loss() {
    let Some(mut etcd) = Etcd::start(&[]) else { return };
    let (leader, follower) = etcd.leader();
    let dead = Etcd::name(follower);
    let last = (follower + 1) % 3;
    etcd.kill(follower);
    let refused = format!("{dead} does not respond (connection refused)");
    etcd.until(leader, &["why"], |ran| ran.contains_all(&["writes idle", &refused, &format!("next: start {dead}")]));
    etcd.until(leader, &["status"], |ran| ran.contains_all(&[&refused, "none may fail"]));
    etcd.until(leader, CHECK, |ran| ran.code == 1);

    etcd.kill(leader);
    let survivor = format!("back up {}", Etcd::name(last));
    etcd.until(last, &["why"], |ran| {
        ran.contains_all(&["1 of 3 voters is reachable, 2 needed", &dead, &Etcd::name(leader), &survivor])
    });
    etcd.until(last, CHECK, |ran| ran.code == 2);

    etcd.restart(last);
    etcd.until(last, CHECK, |ran| {
        ran.code == 3 && ran.contains_all(&["no response", "waiting for a majority", "--metrics-port"])
    });
    let port = METRICS_PORT.to_string();
    // Skip etcd 3.4, which opens its metrics port only after the member has joined a majority.
    if etcd.version() >= vec![3, 5] {
        etcd.until(last, &[CHECK, &["--metrics-port", &port]].concat(), |ran| {
            ran.code == 2 && ran.contains_all(&["waiting for a majority"])
        });
    }
}

#[test]
#[ignore = "needs etcd"]
fn status_reports_frozen_leader_and_new_leader() {
    let Some(etcd) = Etcd::start(&[]) else { return };
    let (leader, follower) = etcd.leader();
    etcd.signal(leader, Signal::STOP);
    let frozen = format!("{} does not respond (connected, but timed out)", Etcd::name(leader));
    etcd.until(follower, &["status"], |ran| ran.contains_all(&["leads term", "writes idle", &frozen, "none may fail"]));
    etcd.until(follower, CHECK, |ran| ran.code == 1);
}

#[test]
#[ignore = "needs etcd"]
fn cut_link_direction_is_reported_on_idle_cluster() {
    // Enable pre-vote, so that a follower does not depose the leader when its link is healed.
    let Some(etcd) = Etcd::start(&["--pre-vote"]) else { return };
    let has_probe = etcd.version() >= vec![3, 5];
    for is_from_leader in [false, true] {
        let (leader, follower) = etcd.leader();
        let (from, to) = if is_from_leader { (leader, follower) } else { (follower, leader) };
        etcd.cut(&[(from, to)]);
        let link = format!("traffic from {} to {} is blocked", Etcd::name(from), Etcd::name(to));
        let unserved = format!("a read through {}", Etcd::name(follower));
        let why = etcd.until(leader, &["why"], |ran| {
            ran.contains_all(&["writes idle", &link]) && (!has_probe || ran.contains_all(&[&unserved]))
        });
        assert!(why.contains_all(&["has received nothing from", "next: check the network"]), "{why:?}");
        etcd.until(leader, CHECK, |ran| ran.code == 1);
        etcd.cut(&[]);
        etcd.until(leader, CHECK, |ran| ran.code == 0);
    }
    let (leader, follower) = etcd.leader();
    let other = (follower + 1) % 3;
    etcd.cut(&[(leader, follower), (follower, leader), (other, follower), (follower, other)]);
    let isolated =
        format!("{} is running but cut off from {} in both directions", Etcd::name(follower), Etcd::name(leader));
    etcd.until(leader, &["status"], |ran| ran.contains_all(&["writes idle", &isolated, "none may fail"]));
    let second_link = format!("{} has received nothing from {}", Etcd::name(other), Etcd::name(follower));
    etcd.until(leader, &["why"], |ran| ran.contains_all(&[&second_link, "whose links to several members fail"]));
    etcd.until(leader, CHECK, |ran| ran.code == 1);
}

#[test]
#[ignore = "needs etcd and strace"]
fn slow_and_hanging_disks_are_not_mistaken_for_the_network() {
    if !require(&[Need::StraceAttach]) {
        return;
    }
    let Some(etcd) = Etcd::start(&["--pre-vote"]) else { return };
    let (leader, follower) = etcd.leader();
    let writer = etcd.keep_writing(leader);
    let slow = etcd.delay_syncs(leader, Duration::from_millis(300));
    let disk = format!("the disk of {} is slow", Etcd::name(leader));
    let why = etcd.until(follower, &["why"], |ran| ran.contains_all(&[&disk, "move-leader"]));
    let check = etcd.until(follower, &[CHECK, &["--sync-warning", "100ms"]].concat(), |ran| {
        ran.code == 1 && ran.contains_all(&[&disk])
    });
    assert!(blames_no_link(&why) && blames_no_link(&check), "{why:?} {check:?}");
    drop((slow, writer));

    let (leader, follower) = etcd.leader();
    let _writer = etcd.keep_writing(leader);
    let _hanging = etcd.delay_syncs(follower, Duration::from_mins(5));
    let disk = format!("the disk of {} has completed no sync", Etcd::name(follower));
    let why = etcd.until(leader, &["why"], |ran| ran.contains_all(&["writes ok", &disk]));
    let check = etcd.until(leader, CHECK, |ran| ran.code == 1 && ran.contains_all(&[&disk]));
    assert!(blames_no_link(&why) && blames_no_link(&check), "{why:?} {check:?}");
}

#[test]
#[ignore = "needs etcd"]
fn etcd_learner_passes_check_and_is_not_counted_as_voter() {
    let Some(mut etcd) = Etcd::start(&[]) else { return };
    etcd.add_learner();
    etcd.until(0, &["check", "--expect", "4"], |ran| ran.code == 0);
    etcd.until(0, &["status"], |ran| ran.contains_all(&["cp-d learner", "3 voters and 1 learner; 1 may fail"]));
}

#[test]
#[ignore = "needs etcd"]
fn added_voter_that_never_joined_is_reported_and_raises_quorum_size() {
    let Some(mut etcd) = Etcd::start(&[]) else { return };
    let (leader, follower) = etcd.leader();
    let terminal = Terminal::start(140, 40, &["attach", &etcd.endpoint(leader)]);
    terminal.until_shown("1 more node may fail");
    let url = format!("http://{}", etcd.address(3, 2380));
    etcd.post(leader, "/v3/cluster/member/add", &json!({"peerURLs": [url]}));
    terminal.until_shown("was added as a voter");
    etcd.until(leader, &["why"], |ran| ran.contains_all(&["was added but has not joined", &url, "member remove"]));
    etcd.kill(follower);
    etcd.until(leader, &["check", "--expect", "4"], |ran| {
        ran.code == 2 && ran.contains_all(&["3 needed", "has not joined"])
    });
}

#[test]
#[ignore = "needs etcd"]
fn full_database_makes_check_critical_and_why_suggest_reclaim() {
    let Some(etcd) = Etcd::start(&["--quota-backend-bytes", "4000000"]) else { return };
    until("the quota is reached", || (!etcd.put(0, 300_000)).then_some(()));
    let why = etcd.until(0, &["why"], |ran| ran.contains_all(&["alarm NOSPACE", "of a quota of 3.8 MiB"]));
    assert!(why.contains_all(&["next: reclaim", "ctl reclaim"]), "{why:?}");
    let check = etcd.until(0, CHECK, |ran| ran.code == 2);
    assert_eq!(check.text.matches("alarm NOSPACE").count(), 1, "{check:?}");

    let revision = etcd.post(0, "/v3/maintenance/status", &json!({}))["header"]["revision"].clone();
    etcd.post(0, "/v3/kv/compaction", &json!({"revision": revision, "physical": true}));
    until("the advice changes", || {
        (0..3).for_each(|member| drop(etcd.post(member, "/v3/maintenance/defragment", &json!({}))));
        run(&["why", "--endpoints", &etcd.endpoint(0)])
            .contains_all(&["next: all databases are below their quota again"])
            .then_some(())
    });
}

#[test]
#[ignore = "needs etcd"]
fn one_way_etcd_link_cut_appears_in_dashboard_and_in_its_recording() {
    let Some(etcd) = Etcd::start(&["--pre-vote", "--initial-cluster-token", "a-secret-flag"]) else { return };
    let (leader, follower) = etcd.leader();
    let path = etcd.directory.path().join("cut.rtd");
    let file = path.to_str().expect("the path should be UTF-8");
    let mut terminal = Terminal::start(140, 40, &["attach", &etcd.endpoint(leader), "--record", file]);
    terminal.until_shown("1 more node may fail");
    etcd.cut(&[(follower, leader)]);
    let link = format!("traffic from {} to {} is blocked", Etcd::name(follower), Etcd::name(leader));
    terminal.until_shown(&format!("cause    {link}"));
    terminal.close();
    assert!(terminal.wait().success());

    let recording = raft_tui::recording::Recording::open(&path).expect("the file should have been saved").recording;
    let records: Vec<_> =
        recording.blocks.iter().flat_map(|block| block.records().expect("the recording should be intact")).collect();
    assert!(!format!("{records:?}").contains("a-secret-flag"));
    let replayed = run(&["replay", file, "--at", "end"]);
    assert!(replayed.contains_all(&["writes idle", &link]), "{replayed:?}");
    let report = format!("{file}.md");
    let exported = run(&["export", file, "--md", &report]);
    let text = std::fs::read_to_string(report).unwrap_or_default();
    assert!(exported.code == 0 && text.contains(&Etcd::name(leader)), "{exported:?}: {text}");
}
