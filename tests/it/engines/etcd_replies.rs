//! Tests the etcd parsers on replies recorded in `tests/fixtures/etcd`.

use std::path::Path;

use proptest::prelude::*;
use raft_tui::engine::etcd::read;
use raft_tui::model::AlarmKind;
use raft_tui::raft::Role;
use serde_json::Value;

fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/etcd").join(name))
        .expect("the file should exist")
}

fn vars_with(change: impl FnOnce(&mut Value)) -> Vec<u8> {
    let mut vars: Value = serde_json::from_slice(&fixture("vars-leader.json")).expect("the JSON should be valid");
    change(&mut vars);
    vars.to_string().into_bytes()
}

#[test]
fn etcd_follower_match_index_of_zero_parses_as_unknown() {
    let body = vars_with(|vars| vars["raft.status"]["progress"]["2f39d9f882572fd0"]["match"] = 0.into());
    let reading = read::vars(&body).expect("the input should parse");
    assert_eq!(reading.applied, None, "`applied` of raft.status runs ahead");
    let position = reading.position.expect("the reading should have a Raft state");
    let matches: Vec<_> =
        position.followers.expect("there should be a leader").iter().map(|it| it.match_index).collect();
    assert_eq!((position.role, position.last, matches), (Role::Leader, Some((28, 2)), vec![None, Some(28)]));
}

#[test]
fn vars_parser_extracts_known_flags_and_leaks_no_secret() {
    let cmdline =
        ["etcd", "--name", "cp1", "-election-timeout=5000", "--name-x=y", "--pre-vote=false", "--token=hunter2"];
    let reading = read::vars(&vars_with(|vars| vars["cmdline"] = cmdline.into())).expect("the input should parse");
    assert_eq!(
        (reading.name.as_deref(), reading.election_timeout_us, reading.pre_vote),
        (Some("cp1"), Some(5_000_000), Some(false))
    );
    let error =
        read::vars(&vars_with(|vars| vars["cmdline"] = "hunter2".into())).expect_err("a string should be rejected");
    assert!(!format!("{reading:?} {error:?}").contains("hunter2"));
}

#[test]
fn etcd_status_reply_parses_to_hex_member_ids_and_unknown_term() {
    let reading = read::status(&fixture("status.pb")).expect("the input should parse");
    let position = reading.position.expect("the reading should have a Raft state");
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
fn alarms_are_parsed_from_status_and_health_replies() {
    let error = "memberID:17174464447603321257 alarm:NOSPACE ";
    // Append two protobuf fields by hand: an error (field 8), and the database quota that etcd 3.6
    // reports (field 12).
    let message = [&fixture("status.pb")[..], &[0x42, error.len() as u8], error.as_bytes(), &[0x60, 100]].concat();
    let reading = read::status(&message).expect("the input should parse");
    let alarm = &reading.alarms.expect("the reading should have alarms")[0];
    assert_eq!(
        (&alarm.kind, alarm.member.as_deref(), reading.quota_bytes),
        (&AlarmKind::NoSpace, Some("ee57f46bbef8a9a9"), Some(100))
    );
    let health = read::health(br#"{"health":"false","reason":"ALARM NOSPACE"}"#).expect("the input should parse");
    assert_eq!(
        (health.probe, health.alarms.expect("the reading should have alarms").remove(0).kind),
        (None, AlarmKind::NoSpace)
    );
}

#[test]
fn health_check_that_fails_only_on_authentication_counts_as_passed() {
    for (error, passes) in [("auth: user name is empty", true), ("context deadline exceeded", false)] {
        let body = format!(r#"{{"health":"false","reason":"RANGE ERROR:{error}"}}"#);
        let probe = read::health(body.as_bytes()).expect("the input should parse").probe;
        assert_eq!(probe.map(|result| result.is_ok()), Some(passes), "{error}");
    }
}

#[test]
fn metrics_parser_ignores_keepalives_and_rejects_truncation() {
    let page = fixture("metrics.txt");
    let reading = read::metrics(&page, u64::MAX).expect("the input should parse");
    let traffic = reading
        .counters
        .expect("the reading should have counters")
        .traffic
        .expect("the counters should include traffic");
    assert_eq!(traffic.keys().collect::<Vec<_>>(), ["2f39d9f882572fd0", "8974d28be008abce"]);
    assert_eq!(reading.quota_bytes, Some(1 << 31));
    assert!(read::metrics(&page[..page.len() - 1], 0).is_err());
}

proptest! {
    #[test]
    fn parsers_never_panic_on_corrupt_replies(which in 0..4_usize, position in any::<prop::sample::Index>(), bytes in any::<Vec<u8>>(), cuts in any::<bool>()) {
        let mut body = fixture(["vars-leader.json", "status.pb", "member-list.pb", "metrics.txt"][which]);
        let at = position.index(body.len());
        body.splice(at..if cuts { body.len() } else { at }, bytes);
        let readings = [read::vars(&body), read::status(&body), read::member_list(&body, false, |_| None), read::metrics(&body, 0), read::health(&body)];
        prop_assert!(readings.iter().all(|reading| reading.as_ref().err().is_none_or(|error| error.message.contains("unexpected reply"))));
    }
}
