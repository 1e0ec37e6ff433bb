//! Wordings and situations that the fixtures lack.

use super::*;

#[test]
fn old_hashicorp_logs_have_leaders_without_terms() {
    let report = analyze(&[
        "2015/06/01 10:00:00 [INFO] raft: Node at a:1 [Leader] entering Leader state
         2015/06/01 10:05:00 [WARN] raft: Failed to contact quorum of nodes, stepping down
         2015/06/01 10:05:01 [WARN] raft: Heartbeat timeout reached, starting election",
        "2015/06/01 10:05:02 [INFO] raft: Node at b:1 [Leader] entering Leader state",
    ]);
    assert_eq!(outline(&report), [(None, "a:1", Some(Cause::LostQuorum)), (None, "b:1", None)]);
}

#[test]
fn json_logs_without_their_own_address_are_named_by_file() {
    let report = analyze(&[
        r#"{"@message":"election won","@timestamp":"2026-01-01T10:00:00.1Z","term":2}
           {"@message":"entering leader state","@timestamp":"2026-01-01T10:00:00.1Z","leader":{}}
           {"@message":"shutting down server","@timestamp":"2026-01-01T10:01:00.1Z"}"#,
        r#"{"@message":"heartbeat timeout reached, starting election","@timestamp":"2026-01-01T10:01:02.1Z","last-leader":"a:1"}
           {"@message":"entering candidate state","@timestamp":"2026-01-01T10:01:02.1Z","node":{},"term":3}
           {"@message":"entering leader state","@timestamp":"2026-01-01T10:01:02.2Z","leader":{}}"#,
    ]);
    assert_eq!(outline(&report), [(Some(2), "m1", Some(Cause::Shutdown)), (Some(3), "m2", None)]);
    assert_eq!(report.members.len(), 2);
}

#[test]
fn a_member_may_restart_with_another_address() {
    let report = analyze(&["2026/01/01 10:00:00 [INFO] raft: Node at a:1 [Leader] entering Leader state
         2026/01/01 10:05:00 [INFO] raft: Initial configuration (index=1): []
         2026/01/01 10:05:00 [INFO] raft: Node at b:1 [Follower] entering Follower state"]);
    assert_eq!(outline(&report), [(None, "b:1", Some(Cause::Restart))]);
}

/// The log of one run of Vault, which begins at the given minute and wins the election of that term.
fn vault_run(id: &str, address: &str, minute: u64) -> String {
    let at = format!("2026-01-01T10:0{minute}");
    format!(
        r#"==> Vault server configuration:
         Cluster Address: https://{address}
==> Vault server started! Log data will stream in below:
{at}:01.000Z [INFO]  storage.raft: creating Raft: config="&raft.Config{{ProtocolVersion:3, LocalID:\"{id}\", NotifyCh:nil}}"
{at}:01.100Z [INFO]  storage.raft: initial configuration: index=1 servers="[]"
{at}:02.000Z [INFO]  storage.raft: entering candidate state: node="Node at {address} [Candidate]" term={minute}
{at}:02.100Z [INFO]  storage.raft: entering leader state: leader="Node at {address} [Leader]"
{at}:30.000Z [INFO]  core: marked as sealed
"#
    )
}

#[test]
fn vault_member_stays_one_however_often_its_address_changes() {
    for addresses in [&["a:1", "b:1"][..], &["a:1", "b:1", "c:1"], &["a:1", "b:1", "a:1"]] {
        let runs: Vec<_> =
            addresses.iter().zip(1..).map(|(address, minute)| vault_run("v1", address, minute)).collect();
        let rotated = runs.iter().rev().zip(0..).map(|(run, age)| (format!("v1.log.{age}"), run));
        for report in [analyze(&[runs.concat()]), analyze_files(rotated).unwrap()] {
            let names: Vec<_> = report.members.iter().map(|member| member.name.as_str()).collect();
            assert_eq!((names, report.leaderships.len()), (vec!["v1"], runs.len()), "{report}");
        }
    }

    let of_two = analyze(&[vault_run("v1", "a:1", 1) + &vault_run("v2", "b:1", 2)]);
    assert_eq!(of_two.members.len(), 2, "{of_two}");
}

#[test]
fn quote_is_from_the_time_that_its_finding_gives() {
    let slow = |time: &str, took: &str| {
        format!(r#"{{"level":"warn","ts":"2026-01-01T{time}Z","msg":"slow fdatasync","took":"{took}"}}"#) + "\n"
    };
    for (earlier, later) in [("9.5s", "1.25s"), ("1.25s", "9.5s")] {
        let mut log = String::from("2026-01-01 10:00:00 a became leader at term 2\n");
        log.extend([slow("10:05:00.0", earlier), slow("10:20:00.0", later), slow("10:20:04.0", later)]);
        let report = analyze(&[log]);
        let quote = &report.findings[0].evidence[0].text;
        assert!(quote.contains(later), "{report}");
    }
}

#[test]
fn logs_without_a_year_may_cross_new_year() {
    let report = analyze(&[
        "Dec 31 23:59:58 h1 etcd[1]: a became leader at term 2\n",
        "I0101 00:00:03.5 1 raft.go:7] b became leader at term 3\n",
    ]);
    let times: Vec<_> = report.leaderships.iter().map(|period| period.first_seen_at.to_string()).collect();
    assert_eq!(times, ["2026-12-31 23:59:58.000", "2027-01-01 00:00:03.500"]);
}

#[test]
fn a_term_that_was_cut_off_is_ignored() {
    let report =
        analyze(&["2026-01-01 10:00:00 a became leader at term 12\n2026-01-01 10:00:09 a became leader at term 1"]);
    assert_eq!(outline(&report), [(Some(12), "a", None)]);
}

#[test]
fn a_lost_quorum_is_traced_to_the_followers() {
    let leader = "2026-01-01 10:00:00.0 a became leader at term 2
                  2026-01-01 10:01:00.0 a stepped down to follower since quorum is not active";
    for (line, cause) in [
        ("10:00:58.0 received terminated signal, shutting down", Cause::MajorityDown),
        ("10:01:01.0 wal: sync duration of 4.1s, expected less than 1s", Cause::SlowDisk),
    ] {
        let follower = |id| format!("2026-01-01 10:00:00.0 {id} elected leader a at term 2\n2026-01-01 {line}");
        assert_eq!(outline(&analyze(&[leader, &follower("b"), &follower("c")])), [(Some(2), "a", Some(cause))]);
    }
}

#[test]
fn a_pause_during_a_sync_is_not_blamed_on_the_disk() {
    let report = analyze(&[
        "2026-01-01 10:00:00.0 a became leader at term 2
         2026-01-01 10:01:04.0 a became follower at term 3
         2026-01-01 10:01:04.1 wal: sync duration of 4.1s, expected less than 1s",
        "2026-01-01 10:01:01.0 b became leader at term 3",
    ]);
    assert_eq!(outline(&report)[0].2, Some(Cause::Stall));
}

#[test]
fn a_victory_without_a_term_takes_it_from_a_follower() {
    let report = analyze(&[
        "2026/01/01 10:00:00 raft: Node at a:1 [Leader] entering Leader state\n",
        "2026/01/01 10:05:00 raft: Heartbeat timeout from \"a:1\" reached, starting election
         2026/01/01 10:05:00 raft: Node at b:1 [Candidate] entering Candidate state in term 18
         2026/01/01 10:05:01 raft: Node at b:1 [Leader] entering Leader state\n",
    ]);
    assert_eq!(outline(&report), [(Some(17), "a:1", Some(Cause::Unknown)), (Some(18), "b:1", None)]);
}

#[test]
fn a_hang_that_ends_in_a_kill_is_not_a_crash() {
    let leader = "2026-01-01 10:00:00.0 a became leader at term 2
                  2026-01-01 10:01:09.0 etcd Version: 3.4.23
                  2026-01-01 10:01:09.1 newRaft a [peers: [], term: 2, commit: 9]";
    for (second, error, cause) in
        [(0, "unexpected EOF", Cause::Crash), (4, "unexpected EOF", Cause::Down), (5, "i/o timeout", Cause::Down)]
    {
        let follower = format!(
            "2026-01-01 10:01:01.0 b became leader at term 3
             2026-01-01 10:01:0{second}.0 rafthttp: failed to read a on stream Message ({error})"
        );
        assert_eq!(outline(&analyze(&[leader, &follower]))[0].2, Some(cause), "{second}");
    }
}

#[test]
fn followers_that_closed_their_connections_are_not_shown_as_running() {
    let report = analyze(&["2026-01-01 10:00:00.0 a became leader at term 2
         2026-01-01 10:01:00.0 rafthttp: failed to read b on stream Message (unexpected EOF)
         2026-01-01 10:01:00.0 rafthttp: failed to read c on stream Message (unexpected EOF)
         2026-01-01 10:01:02.0 a stepped down to follower since quorum is not active"]);
    assert!(report.to_string().contains("b and c closed or refused its connections"), "{report}");
    assert_eq!(serde_json::to_string(&report.trace).unwrap().matches(r#""ev":"gap""#).count(), 2);
}

#[test]
fn a_late_vote_moves_no_clock_unless_the_winner_counted_it() {
    let voter = "2026-01-01 10:00:20.0 b [logterm: 1] cast MsgVote for a [logterm: 1] at term 2\n";
    let won = "2026-01-01 10:00:00.0 a became leader at term 2\n";
    assert_eq!(analyze(&[won, voter]).members[1].clock_offset_ms, None);
    let counted = format!("2026-01-01 10:00:00.0 a received MsgVoteResp from b at term 2\n{won}");
    assert_eq!(analyze(&[&counted, voter]).members[1].clock_offset_ms, Some(20_000));
}

#[test]
fn a_campaign_in_an_old_term_after_a_restart_is_no_vote() {
    let report = analyze(&[
        "2026-01-01T10:00:00.0Z [INFO] raft: Node at a:1 [Candidate] entering Candidate state in term 3
         2026-01-01T10:00:00.1Z [INFO] raft: Node at a:1 [Leader] entering Leader state\n",
        "2026-01-01T10:10:00.0Z [INFO] raft: initial configuration: index=1
         2026-01-01T10:10:01.0Z [INFO] raft: Node at b:1 [Candidate] entering Candidate state in term 3
         2026-01-01T10:10:01.1Z [INFO] raft: Node at b:1 [Follower] entering Follower state\n",
    ]);
    assert!(report.warnings.is_empty(), "{report}");
}

#[test]
fn an_unknown_cause_quotes_what_a_survivor_saw() {
    let report = analyze(&[&logs(ETCD)[1]]);
    let end = report.leaderships[0].end.as_ref().unwrap();
    assert!(
        end.text.contains("closed or refused") && end.evidence.iter().any(|line| line.text.contains("EOF")),
        "{end}"
    );
}

#[test]
fn a_cluster_id_that_a_pager_cut_off_is_no_other_cluster() {
    let line = |member, id| format!("2026-01-01 10:00:00.0 I | starting member {member} in cluster {id}\n");
    assert!(analyze(&[line("a", "bf5e01"), line("b", "bf5")]).findings.is_empty());
}

#[test]
fn a_single_paste_is_named_by_its_id() {
    let report = analyze_files([("paste.txt".into(), "2026-01-01 10:00:00.0 ab12 became leader at term 2\n")]).unwrap();
    assert_eq!(report.leaderships[0].leader, "ab12");
}

#[test]
fn a_peer_that_became_active_is_back_despite_a_stale_probe() {
    let peer = "299be9d182e09956";
    let line = |time: &str, level: &str, message: &str, error: &str| {
        let time = format!("2026-01-01T10:00:{time}Z");
        serde_json::json!({"level": level, "ts": time, "msg": message, "peer-id": peer, "error": error}).to_string()
            + "\n"
    };
    let refused = "dial tcp 10.0.0.2:2380: connect: connection refused";
    let log = [
        line("00.0", "info", "raft.node: 1d8a8021706d3e9b elected leader ea1e9dd4babe947e at term 3", ""),
        line("18.8", "info", "peer became active", ""),
        line("18.9", "warn", "prober detected unhealthy status", refused),
        line("40.0", "info", "finished scheduled compaction", ""),
    ];
    let report = analyze(&[log.concat()]);
    assert!(report.findings.is_empty() && report.members.iter().all(|it| it.downtimes.is_empty()), "{report}");
}
