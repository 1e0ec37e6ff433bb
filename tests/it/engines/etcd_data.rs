//! Tests that diverged data on etcd members is detected, and that busy members cause no false
//! alarm.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use crate::support::command::ChildGuard;
use crate::support::etcd::{CLIENT_PORT, Etcd};
use crate::support::secured_etcd::{ARMED, SecuredEtcd};
use crate::support::shell::Shell;
use crate::support::wait::until;

fn assert_c_is_never_trusted(cluster: &SecuredEtcd) {
    for operation in ["transfer cp-c", "member remove cp-b", "defrag", "reclaim"] {
        cluster.expect(&format!("ctl {operation} --dry-run"), 1, &["cp-c is not healthy (its data differs"]);
    }
    let saved = cluster.expect(&format!("snapshot save backup --force {ARMED}"), 0, &["cp-c: its data differs"]);
    assert!(!saved.contains_all(&["from cp-c"]), "{saved:?}");
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn member_restored_from_old_snapshot_is_blamed_only_if_majority_agrees() {
    let Some(mut cluster) = SecuredEtcd::start(&[]) else { return };
    for (writes, file, contents) in [
        (["put a 1", "put b 1"], "old", "revision 3, 2 keys"),
        (["put a 2", "del b"], "middle", "revision 5, 1 key"),
        (["del a", "compact --physical 6"], "new", "revision 6, 0 keys"),
    ] {
        for write in writes {
            cluster.etcdctl(0, write);
        }
        cluster.expect(&format!("snapshot save {file} {ARMED}"), 0, &[contents]);
    }
    cluster.restore(&["middle", "middle", "old"]);
    cluster.make_leader(0);
    cluster.expect("check --expect 3", 2, &["the data of cp-c differs"]);
    assert_c_is_never_trusted(&cluster);

    cluster.make_leader(2);
    let writes = format!("for _ in {{1..5000}}; do {}; done &>/dev/null", cluster.etcdctl_line(0, "put key value"));
    let writer = ChildGuard(cluster.shell.command(&writes).spawn().unwrap());
    let why = cluster.expect("why -o json", 0, &["writes ok", "the data of cp-c differs", "member replace"]).json();
    drop(writer);
    assert_eq!(cluster.until(why["command"].as_str().unwrap(), 0, &[]).stdout.lines().count(), 3);
    cluster.expect(&format!("ctl member remove cp-c {ARMED} --yes"), 0, &["cp-c is removed"]);

    cluster.restore(&["new", "middle", "old"]);
    assert!(
        !cluster.expect("why", 0, &["no majority is known to agree", "remove no member"]).contains_all(&["replace"])
    );
    for operation in ["snapshot save other", "ctl step-down", "ctl member remove cp-c"] {
        cluster.expect(&format!("{operation} --dry-run"), 1, &["no majority is known to agree"]);
    }
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn corrupt_value_on_one_member_is_detected_by_hash_with_or_without_alarm() {
    let Some(mut cluster) = SecuredEtcd::start(&[]) else { return };
    cluster.etcdctl(2, "put key intact-value");
    // Wait for the periodic commit. If the defragmentation commits the value, older releases do not
    // store the applied index with it, and write the value again after the restart.
    let database = cluster.etcd.directory.path().join("cp-c/member/snap/db");
    cluster.until(&format!("grep -q intact-value {}", database.display()), 0, &[]);
    // This returns only after that commit is complete.
    cluster.etcdctl(2, "defrag");
    cluster.etcd.kill(2);
    cluster.shell.ok(&format!("LC_ALL=C sed -i s/intact-value/broken-value/g {}", database.display()));
    cluster.etcd.restart(2);
    assert!(cluster.etcdctl(2, "get key").contains_all(&["broken-value"]));
    assert_c_is_never_trusted(&cluster);

    cluster.etcd.restart_with(1, "--experimental-corrupt-check-time=1s");
    cluster.make_leader(1);
    let why = cluster.expect("why", 0, &["CORRUPT", "remove no member", "endpoint hashkv"]);
    assert!(!why.contains_all(&["member remove"]), "{why:?}");
    assert_c_is_never_trusted(&cluster);
    cluster.shell.ok("grep -q intact-value backup && ! grep -q broken-value backup");
}

/// Set `SOAK_SECONDS` to repeat the maintenance for that long.
#[test]
#[ignore = "needs etcd"]
fn etcd_maintenance_under_writes_raises_no_false_data_mismatch_alarm() {
    let Some(mut etcd) = Etcd::start(&["--pre-vote", "--snapshot-count=100"]) else { return };
    let shell = Shell::new();
    let (leader, slow) = etcd.leader();
    let watch = format!("exec raft-tui watch --endpoints {} > events", etcd.endpoint(leader));
    let mut watcher = ChildGuard(shell.command(&watch).spawn().unwrap());
    let writers = [0, 1, 2].map(|member| etcd.keep_writing(member));
    until("the watch to start", || shell.run("grep cp- events").code == 0);
    etcd.add_learner();
    let seconds = std::env::var("SOAK_SECONDS").map_or(0, |text| text.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(seconds);
    let revision = || {
        let status = etcd.post(leader, "/v3/maintenance/status", &json!({}));
        status["header"]["revision"].as_str().unwrap().parse::<u64>().unwrap()
    };
    for round in (0..).take_while(|round| *round < 3 || Instant::now() < end) {
        let start = revision();
        etcd.signal(slow, Signal::STOP);
        until("the follower to fall behind", || revision() > start + 50);
        etcd.signal(slow, Signal::CONT);
        etcd.post(leader, "/v3/kv/compaction", &json!({"revision": revision()}));
        let plan = shell
            .run(&format!("raft-tui ctl step-down --dry-run --endpoints etcd://{}", etcd.address(leader, CLIENT_PORT)));
        assert!(!plan.contains_all(&["differs"]), "{plan:?}");
        etcd.post(round % 3, "/v3/maintenance/defragment", &json!({}));
    }
    // Revisions are confirmed only between writes, and a slow machine may have no such moment.
    drop(writers);
    etcd.until(leader, &["status", "-o", "json"], |ran| ran.contains_all(&["revisions are equal"]));
    let events = shell.read("events");
    assert!(watcher.0.try_wait().unwrap().is_none() && !events.contains("differ"), "{events}");
}
