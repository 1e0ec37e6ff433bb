//! Tests the etcd parsers on replies recorded in `tests/fixtures/etcd`.

use std::path::Path;

use proptest::prelude::*;
use raft_tui::engine::etcd::read;
use raft_tui::model::AlarmKind;
use raft_tui::raft::Role;
use serde_json::Value;

fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/etcd").join(name)).expect("it is there")
}

fn vars_with(change: impl FnOnce(&mut Value)) -> Vec<u8> {
    let mut vars: Value = serde_json::from_slice(&fixture("vars-leader.json")).expect("it is JSON");
    change(&mut vars);
    vars.to_string().into_bytes()
}

#[test]
fn a_follower_that_has_not_answered_has_no_match_index() {
    let body = vars_with(|vars| vars["raft.status"]["progress"]["2f39d9f882572fd0"]["match"] = 0.into());
    let reading = read::vars(&body).expect("it is valid");
    assert_eq!(reading.applied, None, "`applied` of raft.status runs ahead");
    let position = reading.position.expect("it has one");
    let matches: Vec<_> = position.followers.expect("it leads").iter().map(|it| it.match_index).collect();
    assert_eq!((position.role, position.last, matches), (Role::Leader, Some((28, 2)), vec![None, Some(28)]));
}

#[test]
fn only_single_flags_are_taken_from_the_command_line() {
    let cmdline =
        ["etcd", "--name", "cp1", "-election-timeout=5000", "--name-x=y", "--pre-vote=false", "--token=hunter2"];
    let reading = read::vars(&vars_with(|vars| vars["cmdline"] = cmdline.into())).expect("it is valid");
    assert_eq!(
        (reading.name.as_deref(), reading.election_timeout_us, reading.pre_vote),
        (Some("cp1"), Some(5_000_000), Some(false))
    );
    let error = read::vars(&vars_with(|vars| vars["cmdline"] = "hunter2".into())).expect_err("it is not a list");
    assert!(!format!("{reading:?} {error:?}").contains("hunter2"));
}

#[test]
fn status_gives_no_term_and_hexadecimal_ids() {
    let reading = read::status(&fixture("status.pb")).expect("it is valid");
    let position = reading.position.expect("it has one");
    assert_eq!(
        (reading.member.as_deref(), position.leader.as_deref()),
        (Some("ee57f46bbef8a9a9"), Some("c09e223ebacb6fa5"))
    );
    assert_eq!(
        (position.term, position.commit, reading.applied, reading.database),
        (None, Some(8), Some(8), Some((20_480, Some(16_384))))
    );
}

#[test]
fn alarms_come_from_status_or_from_health() {
    let error = "memberID:17174464447603321257 alarm:NOSPACE ";
    // Append an error as field 8, and the quota of etcd 3.6 as field 12.
    let message = [&fixture("status.pb")[..], &[0x42, error.len() as u8], error.as_bytes(), &[0x60, 100]].concat();
    let reading = read::status(&message).expect("it is valid");
    let alarm = &reading.alarms.expect("it shows alarms")[0];
    assert_eq!(
        (&alarm.kind, alarm.member.as_deref(), reading.quota_bytes),
        (&AlarmKind::NoSpace, Some("ee57f46bbef8a9a9"), Some(100))
    );
    let health = read::health(br#"{"health":"false","reason":"ALARM NOSPACE"}"#).expect("it is valid");
    assert_eq!((health.probe, health.alarms.expect("it shows alarms").remove(0).kind), (None, AlarmKind::NoSpace));
}

#[test]
fn keepalives_are_not_traffic_and_a_cut_page_is_refused() {
    let page = fixture("metrics.txt");
    let reading = read::metrics(&page, u64::MAX).expect("it is valid");
    let traffic = reading.counters.expect("it has counters").traffic.expect("it has traffic");
    assert_eq!(traffic.keys().collect::<Vec<_>>(), ["2f39d9f882572fd0", "8974d28be008abce"]);
    assert_eq!(reading.quota_bytes, Some(1 << 31));
    assert!(read::metrics(&page[..page.len() - 1], 0).is_err());
}

proptest! {
    #[test]
    fn no_damage_makes_a_parser_panic(which in 0..4_usize, place in any::<prop::sample::Index>(), bytes in any::<Vec<u8>>(), cuts in any::<bool>()) {
        let mut body = fixture(["vars-leader.json", "status.pb", "member-list.pb", "metrics.txt"][which]);
        let at = place.index(body.len());
        body.splice(at..if cuts { body.len() } else { at }, bytes);
        let readings = [read::vars(&body), read::status(&body), read::member_list(&body, |_| None), read::metrics(&body, 0), read::health(&body)];
        prop_assert!(readings.iter().all(|reading| reading.as_ref().err().is_none_or(|error| error.why.contains("unexpected reply"))));
    }
}
