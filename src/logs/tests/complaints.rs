//! What the members complained about, with or without an election.

use super::*;
use crate::logs::entry::Level;
use crate::logs::findings::State;
use crate::logs::groups::GROUPS_PER_LEVEL_MAX;
use crate::logs::main_complaints;
use crate::logs::overview::{self, ROWS, rows};

fn bundle(name: &str) -> Report {
    let path = fixture("../logged-faults").join(format!("{name}.tar.gz"));
    analyze_files([("bundle.tar.gz".into(), std::fs::read(path).unwrap())]).unwrap()
}

fn first_screen(report: &Report) -> String {
    let lines = overview::lines(report);
    assert!(lines.iter().map(|line| rows(line)).sum::<usize>() <= ROWS, "{report}");
    lines.join("\n")
}

#[test]
fn faults_of_real_servers_are_on_the_first_screen() {
    for (name, kind, texts) in [
        ("wiped", Some("missing-data"), &["tocommit(", "has tried to start 3 times"][..]),
        ("quota", Some("no-space"), &["NOSPACE", "ctl reclaim"]),
        ("other-token", Some("other-cluster"), &["cluster ID mismatch", "The cluster ID of m2 changed"]),
        ("restored", None, &["m1 had reached term"]),
        ("forced", Some("other-cluster"), &["forcing restart"]),
    ] {
        // The same fault also follows a rolling restart, and a crash that was repaired.
        for report in [bundle(&format!("{ETCD}-{name}")), bundle(&format!("{ETCD}-later-{name}"))] {
            let screen = first_screen(&report);
            assert!(texts.iter().all(|text| screen.contains(text)) && report.members.len() == 3, "{report}");
            let is_first = |kind| report.findings[0].kind == kind && report.findings[0].state != State::Over;
            assert!(kind.is_none_or(is_first), "{report}");
        }
    }
}

#[test]
fn reclaiming_is_advised_only_while_the_alarm_is_raised() {
    let mut log = String::new();
    for (second, state) in ["raised", "disarmed", "raised"].into_iter().enumerate() {
        let time = format!("2026-01-01T10:00:0{second}.5Z");
        let line =
            serde_json::json!({"level": "warn", "ts": time, "msg": format!("alarm {state}"), "alarm": "NOSPACE"});
        log = format!("{log}{line}\n");
        let report = analyze_files([("m1.log".into(), log.clone().into_bytes())]).unwrap();
        assert_eq!(report.findings[0].kind, "no-space", "{report}");
        assert_eq!(report.to_string().contains("reclaim"), state == "raised", "{report}");
    }
}

#[test]
fn a_history_that_starts_again_keeps_the_leaders_of_both() {
    for (name, leaderships) in [(format!("{ETCD}-restored"), 2), (format!("{NOMAD}-rebuilt"), 3)] {
        let report = bundle(&name);
        assert!(first_screen(&report).contains("started again in term") && report.warnings.is_empty(), "{report}");
        assert_eq!((report.leaderships.len(), report.members.len()), (leaderships, 3), "{report}");
    }
}

#[test]
fn unknown_messages_are_grouped_whatever_their_address_in_every_layout() {
    for layout in [
        "[7] 2026/01/01 10:00:0#.5 [ERR] TEXT",
        "2026-01-01 10:00:0#.5 E | store: TEXT",
        "E0101 10:00:0#.5   7 store.go:12] TEXT",
        "[2026/01/01 10:00:0#.5 +00:00] [ERROR] [store.rs:12] TEXT",
        "2026-01-01T10:00:0#.5Z\terror\tstore/a.go:12\tTEXT\t{\"try\": #}",
        r#"time="2026-01-01T10:00:0#Z" level=error msg="TEXT" try=#"#,
        r#"{"level":"error","time":"2026-01-01T10:00:0#Z","message":"TEXT"}"#,
        r#"{"level":"error","ts":"2026-01-01T10:00:0#Z","msg":"TEXT","cut":"off"#,
    ] {
        let line = |second: usize| {
            let text = format!("shard {} is wedged on 10.0.0.{}:7000", second * 37, second / 3);
            layout.replace('#', &second.to_string()).replace("TEXT", &text) + "\n"
        };
        let report = analyze(&[(0..4).map(line).collect::<String>()]);
        let groups: Vec<_> = report.complaints.iter().map(|it| (it.level, it.count, it.peer.as_deref())).collect();
        assert_eq!(groups, [(Level::Error, 4, None)], "{layout}");
        assert!(
            report.complaints[0].last_at.unwrap().to_string().contains("10:00:03") && report.findings.is_empty(),
            "{report}"
        );
    }
}

#[test]
fn a_panic_is_shown_after_more_messages_than_are_kept() {
    let mut log = String::new();
    for number in 0..GROUPS_PER_LEVEL_MAX + 5 {
        let word: String = number.to_string().bytes().map(|digit| char::from(digit - b'0' + b'a')).collect();
        log.extend(["[WARN] trouble with ", &word, "\n"]);
    }
    let report = analyze(&[log + "panic: the end\n"]);
    assert!(first_screen(&report).contains("panic: the end") && report.complaints[1].count == 3_005, "{report}");
}

#[test]
fn quotes_have_no_tokens_keys_or_control_characters() {
    for secret in [
        "denied for hvs.CAESIhunter2aaaaaaaaaaaaaaaaaaaa",
        "denied for s.Ahunter2aaaaaaaaaaaaaaaa",
        "ACL not found: 0badc0de-1111-2222-3333-444444444444",
        "X-Vault-Token: hunter2",
        "Authorization: Bearer hunter2",
        "password=\"my hunter2\"",
        "{\"SecretID\":\"hunter2\"}",
        "cannot reach nats://app:hunter2@10.0.0.1:6222",
        "Get http://a/b?token=hunter2&c=d",
        "PUT /v1/kv/hunter2",
        "range request \"key:\\\"hunter2\\\"\"",
        "a \u{202e}\x07 b",
    ] {
        let json = serde_json::json!({"@level": "error", "@message": "oops", "error": secret});
        for line in [format!("[ERROR] oops: {secret}"), json.to_string()] {
            for text in [format!("{:?}", analyze(&[&line])), main_complaints(&line).remove(0).text] {
                assert!(["hunter2", "0badc0de", "\u{202e}", "\x07"].iter().all(|it| !text.contains(it)), "{text}");
            }
        }
    }
}

#[test]
fn a_live_log_yields_its_cause_first_and_no_requests() {
    let log =
        "[ERROR] http: request failed: code=500\n[WARN] slow\n".repeat(9) + "[ERROR] raft.db: no space left on device";
    let quotes: Vec<_> = main_complaints(&log).into_iter().map(|quote| (quote.count, quote.text)).collect();
    assert_eq!(quotes, [(1, "raft.db: no space left on device".into()), (9, "slow".into())]);
}

#[test]
fn a_live_log_yields_one_failure_to_reach_a_peer() {
    let failures = ["heartbeat to", "appendEntries to", "get the health of"]
        .map(|what| format!("[ERROR] raft: failed to {what}: peer=10.0.0.1:4647 error=EOF\n"));
    let quotes = main_complaints(&(failures.concat() + "[WARN] rpc: not configured for TLS"));
    assert!(quotes.len() == 2 && quotes[1].text.contains("TLS"));
}

#[test]
fn a_failed_connection_to_another_service_is_quoted_but_is_no_finding() {
    let report =
        analyze(&["[ERR] agent: 1 error occurred:\n\n* check web: dial tcp 10.0.0.1:40000: connection refused\n"]);
    assert!(report.findings.is_empty() && first_screen(&report).contains("check web"), "{report}");
    assert!(report.complaints.iter().all(|complaint| complaint.level == Level::Error), "{report}");
}

#[test]
fn the_worst_slow_request_is_quoted_and_one_short_delay_is_no_finding() {
    for layout in [
        r#"{"level":"warn","ts":"2026-01-01T10:00:00.1Z","msg":"apply request took too long","took":"TOOK"}"#,
        "2026-01-01 10:00:00.1 W | etcdserver: request took too long (TOOK) to execute",
    ] {
        let lines = ["100.3ms", "6.7s", "156ms"].map(|took| layout.replace("TOOK", took) + "\n");
        let report = analyze(&[lines.concat()]);
        assert!(report.complaints[0].text.contains("6.7s") && report.complaints[0].line == 2, "{report}");
        assert!(report.findings[0].evidence[0].text.contains("6.7s"), "{report}");
        assert!(analyze(&lines[..1]).findings.is_empty());
    }
}

#[test]
fn errors_of_one_connection_leave_room_for_the_warning_that_says_why() {
    let socket = "write tcp 10.9.0.1:47632->10.9.0.2:4647";
    let log = format!(
        "2027-01-03T13:31:00.000Z [ERROR] nomad.raft: failed to heartbeat to: peer=10.9.0.2:4647 error=EOF\n\
         2027-01-03T13:31:01.000Z [ERROR] nomad.rpc: yamux: Failed to write header: {socket}: write: connection reset by peer\n\
         2027-01-03T13:31:02.000Z [ERROR] nomad.rpc: yamux: Failed to write header: {socket}: use of closed network connection\n\
         2027-01-03T13:31:03.000Z [WARN]  nomad.rpc: TLS connection attempted, server not configured for TLS\n"
    );
    let quotes: Vec<_> = main_complaints(&log).into_iter().map(|quote| quote.text).collect();
    assert!(quotes.len() == 2 && quotes[1].contains("not configured for TLS"), "{quotes:?}");
}

#[test]
fn advice_for_lost_data_prefers_an_intact_member_to_a_backup() {
    for panic in [
        "assertion failed: Page expected to be: 14, but self identifies as 0",
        "tocommit(9) is out of range [lastIndex(0)]",
    ] {
        let report = analyze(&[format!("Mar 02 08:05:00 cp1 etcd[1]: panic: {panic}\n")]);
        let step = report.next_step.as_deref().unwrap_or_default();
        assert!(step.contains("recover from an intact member, or else from a backup"), "{report}");
        assert!(step.contains("\"Restore a backup\" in docs/guide/etcd.md"), "{report}");
    }
}

#[test]
fn own_logs_lead_to_the_journal_and_not_back_to_why() {
    let line =
        |level: &str| format!("2027-01-04T10:00:00.000000Z  {level} raft_tui::transport: lost contact with n2\n");
    for text in ["WARN", "INFO"].map(|level| analyze(&[line(level)]).to_string()) {
        assert!(text.contains("`raft-tui journal") && !text.contains("why"), "{text}");
    }
}

#[test]
fn own_logs_miss_a_peer_until_they_show_its_return() {
    let line = |time: &str, text: &str| format!("2027-01-04T{time}.0Z  {text}\n");
    let mut log = line("10:00:05", "WARN raft_tui::tcp::peer: lost contact with n3: handshake with 10.0.0.3:7001: EOF");
    log += &line("11:00:00", "INFO raft_tui::server: n1 takes a snapshot");
    assert_eq!(analyze(&[&log]).findings[0].state, State::Ongoing);
    log += &line("11:00:09", "INFO raft_tui::tcp::peer: n3 is reachable again at 10.0.0.3:7001");
    assert!(analyze(&[log]).findings.is_empty());
}

#[test]
fn one_error_about_many_clients_repeats() {
    for clients in [5, 60, 250] {
        let line = |client: i64| {
            let time = utc_micros(NOW + 2 * client * SECOND);
            format!("[7] {time} [ERR] 10.9.0.{client}:4{client:04} - cid:{client} - maximum connections exceeded\n")
        };
        let report = analyze(&[(0..clients).map(line).collect::<String>()]);
        let first = &report.findings[0];
        assert_eq!((first.state, first.evidence[0].count), (State::Ongoing, clients.cast_unsigned()), "{report}");
    }
}

#[test]
fn client_that_leaves_a_handshake_is_no_finding_and_hides_no_rejected_certificate() {
    for layout in [
        r#"{"level":"warn","ts":"2026-01-01T10:0#:00.5Z","msg":"rejected connection on peer endpoint","remote-addr":"10.0.0.9:400#","error":"REASON"}"#,
        r#"2026-01-01 10:0#:00.5 I | embed: rejected connection from "10.0.0.9:400#" (error "REASON", ServerName "")"#,
        "2026-01-01T10:0#:00.5Z [ERROR] http: http: TLS handshake error from 10.0.0.9:400#: REASON",
    ] {
        let kinds = |reasons: &[&str]| {
            let mut lines = Vec::new();
            for minute in 0..10 {
                let reason = reasons[minute % reasons.len()];
                lines.push(layout.replace('#', &minute.to_string()).replace("REASON", reason) + "\n");
            }
            let report = analyze(&[lines.concat()]);
            assert!(report.remarks.is_empty(), "{report}");
            report.findings.iter().map(|finding| finding.kind).collect::<Vec<_>>()
        };
        let rejected = "remote error: tls: bad certificate";
        assert!(kinds(&["EOF"]).is_empty(), "{layout}");
        assert_eq!(kinds(&[rejected]).len(), 1, "{layout}");
        assert_eq!(kinds(&["EOF", rejected]), kinds(&[rejected]), "{layout}");
    }
}

#[test]
fn slow_login_gets_no_remark_and_hides_no_other_slow_call() {
    let count = |calls: &[&str]| {
        let mut lines = Vec::new();
        for minute in 10..50 {
            let call = format!("/etcdserverpb.{}", calls[minute % calls.len()]);
            let time = format!("2026-01-01T10:{minute}:00.5Z");
            let line = serde_json::json!({"level": "warn", "ts": time, "msg": "request stats", "response type": call});
            lines.push(line.to_string() + "\n");
        }
        analyze(&[lines.concat()]).remarks.len()
    };
    assert_eq!(count(&["Auth/Authenticate"]), 0);
    assert_eq!(count(&["Auth/Authenticate", "KV/Range"]), 1);
}
