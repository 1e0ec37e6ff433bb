//! Tests maintenance operations on real etcd, and verifies their effects with `etcdctl`.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

use raft_tui::engine::EngineOptions;
use raft_tui::engine::etcd::bolt;
use raft_tui::engine::etcd::operate::{EtcdOperation, EtcdOperator};
use raft_tui::engine::plan::Concerns;

use crate::support::command::{CommandOutput, clean_command, finish, run};
use crate::support::etcd::{CLIENT_PORT, Etcd};
use crate::support::require::{Need, require};
use crate::support::wait::until;

const ARMED: &str = "--access operator --arm test";

fn start(flags: &[&str]) -> Option<Etcd> {
    if !require(&[Need::Program("etcdctl")]) {
        return None;
    }
    Etcd::start(flags)
}

fn etcdctl(etcd: &Etcd, member: usize, line: &str) -> CommandOutput {
    finish(clean_command("etcdctl").args(["--endpoints", &etcd.address(member, CLIENT_PORT)]).args(line.split(' ')))
}

#[track_caller]
fn expect(etcd: &Etcd, member: usize, line: &str, code: i32, parts: &[&str]) -> CommandOutput {
    let ran = run(&format!("{line} --endpoints {}", etcd.endpoint(member)).split(' ').collect::<Vec<_>>());
    assert!(ran.code == code && ran.contains_all(parts), "{line}: {} {}", ran.code, ran.text);
    ran
}

fn leads(etcd: &Etcd, member: usize) -> bool {
    let status = &etcdctl(etcd, member, "endpoint status -w json").json()[0]["Status"];
    status["leader"] == status["header"]["member_id"]
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn transfer_requires_access_and_arm_flags_and_invalidates_older_plan() {
    let Some(etcd) = start(&[]) else { return };
    let (leader, follower) = etcd.leader();
    let transfer = format!("ctl transfer {}", Etcd::name(follower));
    expect(&etcd, 0, &format!("{transfer} {ARMED} --dry-run"), 0, &["move-leader", "After: 3 of 3 voters healthy"]);
    expect(&etcd, 0, &format!("ctl crash {} --dry-run", Etcd::name(follower)), 1, &["cannot run", "estimate"]);
    expect(&etcd, 0, &format!("forecast crash {}", Etcd::name(follower)), 0, &["estimate"]);
    expect(&etcd, 0, &format!("{transfer} --arm test"), 77, &["add --access operator"]);
    expect(&etcd, 0, &format!("{transfer} --access operator"), 77, &["add --arm"]);
    assert!(leads(&etcd, leader));

    let options = EngineOptions { addresses: vec![etcd.address(0, CLIENT_PORT)], ..EngineOptions::default() };
    let (mut operator, plan) = EtcdOperator::plan(options, &EtcdOperation::Defragment, Concerns::new())
        .await
        .expect("planning should succeed");
    expect(&etcd, 0, &format!("{transfer} {ARMED}"), 0, &[]);
    assert!(leads(&etcd, follower));
    assert!(
        operator.run(&plan.steps[0]).await.is_err_and(|error| error.to_string().contains("changed since the plan"))
    );

    let back = expect(&etcd, 0, &format!("ctl transfer {} --dry-run -o json", Etcd::name(leader)), 0, &[]).json();
    assert_eq!(finish(clean_command("sh").arg("-c").args(back["steps"][0]["etcdctl"].as_str())).code, 0);
    assert!(leads(&etcd, leader), "the plan's etcdctl line does the same");
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn dead_member_is_replaced_and_unsafe_operations_are_refused() {
    let Some(mut etcd) = start(&[]) else { return };
    let (leader, dead) = etcd.leader();
    etcd.kill(dead);
    let old = Etcd::name(dead);
    let live = Etcd::name((dead + 1) % 3);
    let new = format!("cp-d {}", etcd.peer_url(3));
    for line in ["defrag".to_owned(), format!("transfer {old}"), format!("member add {new}")] {
        expect(&etcd, leader, &format!("ctl {line} {ARMED}"), 1, &[&format!("refused: {old} is not healthy")]);
    }
    expect(&etcd, leader, &format!("ctl member remove {live} {ARMED} --yes"), 1, &["would lose the majority"]);
    let replace = format!("ctl member replace {old} {new} {ARMED}");
    expect(&etcd, leader, &replace, 77, &["Before: 2 of 3", "After: 2 of 2", "add --yes"]);
    let replaced = expect(&etcd, leader, &format!("{replace} --yes"), 0, &[]);
    etcd.join(&replaced.stdout.lines().last().expect("the output should end with flags").replace('\'', ""));
    etcd.until(leader, &format!("ctl member promote cp-d {ARMED}").split(' ').collect::<Vec<_>>(), |ran| ran.code == 0);
    let list = etcdctl(&etcd, leader, "member list");
    assert!(
        list.contains_all(&["cp-d"]) && !list.contains_all(&[&old]) && list.stdout.matches("false").count() == 3,
        "{list:?}"
    );

    // etcd 3.5.1 to 3.5.19 do not record a learner's promotion in the database.
    let is_affected = (vec![3, 5, 1]..vec![3, 5, 20]).contains(&etcd.version());
    let finding = if is_affected { "the voter cp-d is stored as a learner" } else { "stores the right members" };
    let checked = expect(&etcd, leader, &format!("upgrade-check {ARMED}"), is_affected.into(), &[]);
    assert_eq!(checked.stdout.matches(finding).count(), 3, "{checked:?}");

    expect(
        &etcd,
        leader,
        &format!("ctl member remove {} {ARMED} --yes", Etcd::name(leader)),
        0,
        &["move the leadership"],
    );
    assert_eq!(etcdctl(&etcd, 3, "member list").stdout.lines().count(), 2);
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn full_etcd_can_be_backed_up_and_reclaim_clears_nospace_alarm() {
    let Some(etcd) = start(&["--quota-backend-bytes=4000000"]) else { return };
    assert_eq!(etcdctl(&etcd, 0, "put city Oslo").code, 0);
    until("NOSPACE", || {
        (!etcd.put(0, 200_000) && etcdctl(&etcd, 0, "alarm list").contains_all(&["NOSPACE"])).then_some(())
    });

    let file = etcd.directory.path().join("backup.db");
    let save = format!("snapshot save {} {ARMED}", file.display());
    expect(&etcd, 0, &save, 0, &["SHA-256 matches"]);
    expect(&etcd, 0, &save, 1, &["--force"]);
    let restored = etcdctl(&etcd, 0, &format!("snapshot restore {0} --data-dir {0}.restored", file.display()));
    assert_eq!(restored.code, 0, "{restored:?}");

    let plan = expect(&etcd, 0, "ctl reclaim --dry-run -o json", 0, &[]).json();
    let confirm = format!("--confirm {}", plan["cluster"].as_str().expect("the plan should name the cluster"));
    expect(&etcd, 0, &format!("ctl reclaim {ARMED} --yes"), 77, &[&confirm]);
    expect(&etcd, 0, &format!("ctl reclaim {ARMED} {confirm}"), 0, &["NOSPACE is cleared"]);
    for member in 0..3 {
        assert_eq!(etcdctl(&etcd, member, "put a b").code, 0);
        assert!(
            etcdctl(&etcd, member, "endpoint status -w json").json()[0]["Status"]["dbSize"].as_u64() < Some(1_000_000)
        );
    }
    assert!(etcdctl(&etcd, 0, "alarm list").stdout.is_empty() && etcdctl(&etcd, 0, "get city").contains_all(&["Oslo"]));
}

#[test]
#[ignore = "needs etcd"]
fn reading_corrupt_snapshot_never_panics() {
    let Some(etcd) = Etcd::start(&[]) else { return };
    let path = etcd.directory.path().join("backup.db");
    expect(&etcd, 0, &format!("snapshot save {} {ARMED}", path.display()), 0, &[]);
    let file = File::options().read(true).write(true).open(&path).expect("the file should have been saved");
    assert_eq!(bolt::values(&file, "members").expect("the backup should parse").len(), 3);
    let mut errors = 0;
    for (at, byte) in
        (0..).zip(fs::read(&path).expect("the file should have been saved")).filter(|(at, _)| at % 4_096 < 1_024)
    {
        file.write_all_at(&[!byte], at).expect("the backup should be writable");
        errors += usize::from(bolt::values(&file, "members").is_err());
        file.write_all_at(&[byte], at).expect("the backup should be writable");
    }
    assert!(errors > 0);
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn inspect_counts_by_prefix_hides_values_and_rejects_damage() {
    let Some(etcd) = start(&[]) else { return };
    let path = etcd.directory.path().join("backup.db").display().to_string();
    let large = format!("put /app/big/a {}", "secret".repeat(10_000));
    let save = format!("snapshot save {path}");
    let (leader, _) = etcd.leader();
    for line in [large.as_str(), &large, "put /app/jobs/1 secret", "put /app/jobs/2 secret", "del /app/jobs/1", &save] {
        assert_eq!(etcdctl(&etcd, leader, line).code, 0);
    }
    let inspect = || run(&["snapshot", "inspect", &path, "-o", "json"]);
    let output = inspect();
    assert!(!output.text.contains("secret"));
    for (position, (prefix, expected)) in
        [("/app/big/", [1, 2, 120, 60]), ("/app/jobs/", [1, 3, 0, 0])].iter().enumerate()
    {
        let row = &output.json()["prefixes"][position];
        let number = |field: &str| row[field].as_u64().expect("the field should be a number");
        assert_eq!(row["prefix"], *prefix);
        assert_eq!(
            [number("keys"), number("revisions"), number("bytes") / 1_000, number("live_bytes") / 1_000],
            *expected
        );
    }
    let whole = fs::read(&path).expect("the file should have been saved");
    let mut zip = zip::ZipWriter::new(File::create(&path).expect("the backup should be writable"));
    zip.start_file("snapshot", zip::write::SimpleFileOptions::default()).expect("the file should be added");
    std::io::copy(&mut &whole[..], &mut zip).expect("the file should be compressed");
    zip.finish().expect("the archive should be written");
    assert_eq!(inspect().text, output.text);
    for (length, code) in [(whole.len() - 32, 0), (whole.len() - 1, 65), (65_536, 65), (512, 65)] {
        fs::write(&path, &whole[..length]).expect("the backup should be writable");
        assert_eq!(inspect().code, code, "{length} bytes");
    }
}

#[test]
#[ignore = "needs etcd, long"]
fn client_keeps_its_connections_through_bursts_of_writes() {
    let Some(etcd) = Etcd::start(&[]) else { return };
    let leader = etcd.leader().0;
    let shell = crate::support::shell::Shell::new();
    let writes = r#"seq -f '{"op":1,"f":"set","k":"key%g","a":"v"}' 20000"#;
    let output =
        shell.run(&format!("{writes} | raft-tui client --access operator --endpoints {}", etcd.endpoint(leader)));
    assert_eq!(output.stdout.lines().count(), 20_000);

    // A closed connection stays in the kernel's table for a minute. At most 1,024 calls run at once.
    let host: std::net::Ipv4Addr = etcd.host(leader).parse().unwrap();
    let remote = format!("{:08X}:", u32::from_le_bytes(host.octets()));
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    let to_leader = |line: &&str| line.split_whitespace().nth(2).is_some_and(|to| to.starts_with(&remote));
    let connections = table.lines().filter(to_leader).count();
    assert!((1..1_500).contains(&connections), "{connections}");
}
