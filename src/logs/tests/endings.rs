//! How logs end, for messages that no pattern knows.

use super::*;
use crate::logs::faults::{CAUSES, Fault};
use crate::logs::findings::State;

/// What programs print when they cannot start. None of it is in a table.
const REFUSALS: [&str; 7] = [
    "Error opening the keyring: wrong owner",
    "server: 3.conf:9:1: unheard-of field \"colour\"",
    "the moon is not in the right phase",
    "unexpected argument --colour\nUsage:\n  server [flags]\n    Fails on any error\n\nOptions:\n  --help",
    "panic: the moon is full\n\ngoroutine 1 [running]:\nmain.main(0x1, 0x2)\n\t/src/main.go:12 +0x1\ncreated by a in goroutine 1",
    "Error reading the seal: the request failed.\n\nURL: PUT http://seal.example/v1\nCode: 403. Errors:\n\n* not allowed",
    "==> Error starting agent: 1 error occurred:\n\t* no such colour",
];

fn incident(name: &str) -> [String; 3] {
    logs(&format!("../log-incidents/{name}"))
}

fn line(seconds: i64, level: &str, text: &str) -> String {
    format!("{} [{level}] {text}\n", utc_micros(NOW + seconds * SECOND))
}

/// The log of a Vault that is elected at second 5.
fn leading() -> String {
    "==> Vault server started!\n".to_owned()
        + &line(0, "INFO", "storage.raft: initial configuration: index=1")
        + &line(5, "INFO", "storage.raft: entering leader state: leader=\"Node at 10.9.0.1:8201 [Leader]\"")
}

/// Returns the faults whose messages are not also those of one product's Raft.
fn general_faults() -> impl Iterator<Item = &'static Fault> {
    CAUSES
        .iter()
        .filter(|fault| !["forcing restart", "permanently removed from the cluster"].contains(&fault.patterns[0]))
}

fn top(report: &Report) -> String {
    report.to_string().split("\nNext:").next().unwrap().to_owned()
}

#[test]
fn the_latest_refusal_to_start_is_quoted_and_counted_whatever_came_before() {
    let stopped = leading() + "==> Vault shutdown triggered\n" + &line(100, "INFO", "core: marked as sealed");
    for refusal in REFUSALS {
        for earlier in ["", "error loading configuration from 1.hcl\n", "panic: invalid page type\n"] {
            let report = analyze(&[format!("{stopped}{earlier}{}", format!("{refusal}\n").repeat(3))]);
            let first = &report.findings[0];
            assert_eq!((first.kind, first.state), ("down", State::Ongoing), "{report}");
            assert_eq!(first.last_words[0], refusal.lines().next().unwrap(), "{report}");
            for part in refusal.lines().map(str::trim).filter(|line| line.starts_with("* ")) {
                assert!(first.last_words.iter().any(|words| words == part), "{report}");
            }
            assert!(first.text.ends_with(" 3 times"), "{report}");
            assert!(report.findings[1..].iter().all(|it| it.state != State::Ongoing), "{report}");
        }
    }
}

#[test]
fn the_output_of_one_failed_start_is_a_log() {
    for name in ["etcd-3.5.30-unknown-flag", "nats-2.15.1-bad-config"] {
        let log = &incident(name)[2];
        let error = log.lines().rfind(|line| line.starts_with("flag provided") || line.starts_with("nats-")).unwrap();
        let report = analyze(&[log.split_at(log.rfind(error).unwrap()).1]);
        assert!(top(&report).contains(error), "{report}");
    }
}

#[test]
fn last_words_are_quoted_at_any_level_and_an_exit_code_is_no_kill() {
    let report = analyze(&["Mar 02 08:00:01 cp1 k3s[1]: 1a2b3c4d5e6f7081 became leader at term 2
Mar 02 08:05:00 cp1 k3s[1]: time=\"2026-03-02T08:05:00Z\" level=info msg=\"Leaderelection lost\"
Mar 02 08:05:00 cp1 systemd[1]: k3s.service: Main process exited, code=exited, status=1/FAILURE\n"]);
    assert!(top(&report).contains("Leaderelection lost") && !report.to_string().contains("OOM"), "{report}");
}

#[test]
fn what_began_last_comes_first_at_any_level() {
    for level in ["ERROR", "WARN", "INFO"] {
        let mut log = leading();
        for second in 100..400 {
            if level != "INFO" {
                log += &line(second, "ERROR", "storage.raft: x509: certificate signed by unknown authority");
            }
            if second >= 300 {
                log += &line(second, level, "core: the widget is wedged");
            }
        }
        let text = top(&analyze(&[log]));
        let quote = text.lines().find(|line| line.starts_with("    ")).unwrap();
        assert!(quote.contains("wedged (100 times") && text.contains("(08:05:00 to"), "{text}");
    }
}

#[test]
fn a_flood_of_names_is_one_message_and_pushes_out_no_rare_line() {
    let mut log = leading();
    for number in 0..20_000_i64 {
        let name: String = number.to_string().bytes().map(|digit| char::from(digit - b'0' + b'a')).collect();
        log += &line(100 + number / 200, "WARN", &format!("consumer {name} is stuck"));
        if number == 9_000 {
            log += &line(145, "WARN", "the index looks odd");
        }
    }
    log += &line(200, "WARN", "write raft.db: no space left on device");
    let report = analyze(&[log]);
    assert!(report.findings[0].kind == "disk-full" && report.warnings.is_empty(), "{report}");
    assert!(report.to_string().contains("looks odd") && top(&report).contains("20,000 times"), "{report}");
}

#[test]
fn a_known_fault_counts_at_any_level_unless_it_is_relayed() {
    for fault in general_faults() {
        let text = fault.patterns[0].replace('*', " ");
        for level in ["ERROR", "INFO", "DEBUG"] {
            let report = analyze(&[leading() + &line(100, level, &format!("storage.raft: saw {text} here"))]);
            assert_eq!(report.findings[0].kind, fault.kind.name(), "{report}");
        }
        let json = serde_json::json!({
            "@level": "error", "@message": "failed", "@module": "auth.jwt", "error": text,
            "@timestamp": utc_micros(NOW + 100 * SECOND),
        });
        for relayed in [
            line(100, "ERROR", &format!("expiration: failed to revoke lease: error=\"{text}\"")),
            line(100, "ERROR", &format!("client.alloc_runner.task_runner: failed: error=\"{text}\"")),
            line(100, "ERROR", &format!("core: failed: error=\"Unexpected response code: 500 ({text})\"")),
            json.to_string(),
        ] {
            let report = analyze(&[leading() + &relayed]);
            assert!(report.findings.is_empty() && top(&report).contains(text.trim()), "{report}");
        }
    }
}

#[test]
fn a_killed_process_has_no_last_words_and_its_old_warning_gives_no_step() {
    let journal = |second: i64, text: &str| format!("{} m1 {text}\n", utc_micros(NOW + second * SECOND));
    for fault in general_faults().filter(|fault| fault.kind != crate::diagnosis::Kind::Memory) {
        let warning = format!("vault[7]: [WARN] storage.raft: saw {} here", fault.patterns[0].replace('*', " "));
        let death = "vault.service: Main process exited, code=killed, status=9/KILL";
        let report = analyze(&[journal(100, &warning) + &journal(130, &format!("systemd[1]: {death}"))]);
        assert_eq!(report.findings[0].last_words, [death], "{report}");
        assert_eq!(report.to_string().matches("Next:").count(), 1, "{report}");
    }
}

/// etcd 3.7 logs neither that an alarm was raised nor that it was cleared.
#[test]
fn an_alarm_that_is_no_longer_mentioned_is_neither_said_to_last_nor_to_have_ended() {
    let refusals: String = (100..110).map(|second| line(second, "WARN", "etcdserver: no space")).collect();
    for (end, state, has_step) in
        [(110, State::Ongoing, true), (150, State::Unknown, true), (200, State::Unknown, false)]
    {
        let report = analyze(&[leading() + &refusals + &line(end, "INFO", "mvcc: finished compaction")]);
        assert_eq!(report.findings[0].state, state, "{report}");
        assert_eq!(report.to_string().contains("reclaim"), has_step, "{report}");
    }
}

#[test]
fn healthy_logs_without_information_show_no_crash_and_nothing_still_wrong() {
    for name in ["etcd-3.5.30-cleared-alarm", "nomad-1.11.3-reloaded", "consul-1.7.3-client-restarted"] {
        let logs = incident(name).map(|log| {
            let is_kept = |line: &&str| !["\"info\"", "[INFO]", "NOSPACE"].iter().any(|word| line.contains(word));
            log.split_inclusive('\n').filter(is_kept).collect::<String>()
        });
        let report = analyze(&logs);
        assert!(report.findings.iter().all(|it| it.state != State::Ongoing), "{report}");
        assert!(!serde_json::to_string(&report.members).unwrap().contains("crash"), "{report}");
    }
}

#[test]
fn the_latest_run_of_sealed_servers_says_so() {
    let logs = incident("vault-2.0.1-sealed")
        .map(|log| log.split_at(log.rfind("==> Vault server conf").unwrap()).1.to_owned());
    let report = analyze(&logs);
    let steps = ["m1", "m2", "m3"].map(|name| format!("if {name} is sealed, unseal it"));
    assert!(report.findings.iter().map(|it| &it.next_step).eq(&steps), "{report}");
}

#[test]
fn logs_that_name_no_leader_get_a_verdict() {
    let report = analyze(&[line(0, "WARN", "raft: the index looks odd")]);
    assert!(
        report.summary.is_empty()
            && report.ending.as_deref() == Some("These logs name no leader.")
            && top(&report).contains("looks odd"),
        "{report}"
    );
}

#[test]
fn two_leaders_in_one_term_are_named_as_the_fault() {
    let logs = ["a", "b"].map(|member| format!("2026-01-01 10:00:00.0 {member} became leader at term 2\n"));
    assert!(try_analyze(&logs).unwrap_err().to_string().contains("meant to be one cluster, that is the fault"));
}

#[test]
fn a_logger_without_levels_is_no_series_of_failed_starts() {
    let elected = "1a2b3c4d5e6f7081 became leader at term 2";
    for (start, layout) in [
        (format!("Mar 02 08:00:01 cp1 etcd[1]: {elected}\n"), "Mar 02 08:0#:00 cp1 etcd[1]: TEXT\n"),
        (format!("2026/03/02 08:00:01 [INFO] {elected}\n"), "[store] 2026/03/02 08:0#:00 TEXT\n"),
    ] {
        for text in ["finished a scheduled compaction", "rejected a connection from a client"] {
            let lines = ["1", "2", "3"].map(|minute| layout.replace('#', minute).replace("TEXT", text));
            let report = analyze(&[start.clone() + &lines.concat()]);
            assert!(report.findings.is_empty(), "{report}");
        }
    }
}

#[test]
fn refusals_after_a_kill_are_quoted_from_the_members_log_alone() {
    for refusal in REFUSALS {
        let report =
            analyze(&[leading() + &line(100, "INFO", "core: all is well") + &format!("{refusal}\n").repeat(3)]);
        assert!(top(&report).contains(refusal.lines().next().unwrap()) && !report.is_healthy, "{report}");
    }
}

#[test]
fn an_own_node_that_starts_after_its_refusals_has_no_lasting_fault() {
    let banner = "raft-tui node n3 of cluster demo: peers on 10.0.0.3:7001, consoles on 10.0.0.3:7101\n";
    let refusal = "raft-tui: n3 contains no node data: if its data is lost, it must not rejoin under its old id\n";
    assert_eq!(analyze(&[[banner, refusal, refusal].concat()]).findings[0].kind, "missing-data");
    for log in [[banner, banner].concat(), [banner, refusal, refusal, banner].concat()] {
        let report = analyze(&[log]);
        assert!(report.findings.iter().all(|it| it.state != State::Ongoing), "{report}");
    }
}

#[test]
fn the_parts_of_a_known_error_are_quoted_with_it() {
    let report = analyze(&["==> Error parsing 1.hcl: 1 error occurred:\n\t* invalid config key colour\n"]);
    assert!(top(&report).contains("invalid config key colour"), "{report}");
}

#[test]
fn a_flood_of_errors_counts_from_the_start_on() {
    let flood: String = (0..30).map(|index| line(5 + index / 4, "ERROR", "core: the widget is wedged")).collect();
    let report = analyze(&[leading() + &flood]);
    assert!(report.findings[0].state == State::Ongoing && top(&report).contains("wedged"), "{report}");
}

fn nats_run(start: i64, last_words: &str) -> String {
    line(start, "INF", "Starting nats-server") + &line(start + 30, "INF", last_words)
}

#[test]
fn one_member_that_is_shut_down_again_and_again_is_a_loop() {
    let log: String = (0..4).map(|round| nats_run(40 * round, "Initiating Shutdown...")).collect();
    let report = analyze(&[log]);
    assert!(report.findings.iter().any(|it| it.kind == "restarts" && it.evidence[0].count == 4), "{report}");
}

#[test]
fn a_shutdown_is_mentioned_and_is_no_fault() {
    let log = nats_run(0, "Initiating Shutdown...");
    for report in [analyze(&[&log]), analyze(&[&log, &log])] {
        assert!(report.findings.is_empty() && top(&report).contains("Shut down: m1"), "{report}");
    }
}

#[test]
fn a_panic_before_a_restart_is_quoted_as_over() {
    let report =
        analyze(&[nats_run(0, "Server is ready") + "panic: the moon is full\n" + &nats_run(40, "Server is ready")]);
    let first = &report.findings[0];
    assert!(first.state == State::Latest && first.evidence[0].text == "panic: the moon is full", "{report}");
}

#[test]
fn a_message_of_an_earlier_process_does_not_last() {
    let mut log = leading();
    for second in 100..120 {
        log += &line(second, "ERROR", "core: the widget is wedged");
    }
    assert_eq!(analyze(&[log.clone()]).findings[0].state, State::Ongoing);

    log += "==> Vault server started!\n";
    log += &line(121, "INFO", "core: security barrier not initialized");
    let report = analyze(&[log]);
    assert!(!report.to_string().contains("keeps logging"), "{report}");
}

#[test]
fn a_transfer_by_a_leader_from_before_the_logs_is_named() {
    let [old, new] = ["4cb81874f3994215", "d4a702d5edeedb63"];
    let json = |millis: u32, text: &str| {
        format!(r#"{{"level":"info","ts":"2026-03-02T08:00:00.{millis}Z","logger":"raft","msg":"{text}"}}"#) + "\n"
    };
    let report = analyze(&[
        json(780, &format!("{old} [term 4] starts to transfer leadership to {new}"))
            + &json(782, &format!("{old} became follower at term 5")),
        json(781, &format!("raft.node: {new} lost leader {old} at term 5"))
            + &json(783, &format!("{new} became leader at term 5")),
    ]);
    assert!(report.to_string().contains("1 after a transfer by"), "{report}");
}

#[test]
fn report_opens_with_who_leads_or_since_when_nobody_does() {
    let opening = |log: String| analyze(&[log]).to_string().lines().nth(2).unwrap_or_default().to_owned();
    assert!(opening(leading()).starts_with("The last leader in these logs is "));

    let follower = "storage.raft: entering follower state: follower=\"Node at 10.9.0.1:8201 [Follower]\" leader-id=";
    let log = leading() + &line(9, "INFO", follower);
    assert!(!analyze(std::slice::from_ref(&log)).to_string().contains("No fault found"));
    assert!(opening(log).starts_with("These logs show no leader since "));
}

/// A server's line of etcd, or with `systemd` as the text a line about its death, as a journal prints them.
fn journal_line(seconds: i64, hours_ahead: i64, text: &str) -> String {
    let at = |offset| utc_micros(NOW + (seconds + offset) * SECOND);
    let local = at(3_600 * hours_ahead).replace('T', " ");
    let prefix = local.split('.').next().unwrap();
    match text {
        "systemd" => {
            format!("{prefix} db1 systemd[1]: etcd.service: Main process exited, code=killed, status=9/KILL\n")
        }
        _ => format!("{prefix} db1 etcd[7]: {{\"level\":\"info\",\"ts\":\"{}\",\"msg\":\"{text}\"}}\n", at(0)),
    }
}

#[test]
fn end_of_summer_time_moves_no_line_of_systemd() {
    let downtime = |hours_before, hours_after| {
        let log = [
            journal_line(0, hours_before, "1111222233334444 became leader at term 2"),
            journal_line(3_000, hours_before, "systemd"),
            journal_line(3_010, hours_before, "Running: "),
            journal_line(3_011, hours_before, "1111222233334444 became leader at term 3"),
            journal_line(20_000, hours_after, "compact tree index"),
        ];
        analyze(&[log.concat()]).members[0].downtimes.iter().map(|it| it.from.0).collect::<Vec<_>>()
    };
    assert_eq!(downtime(0, 0), [NOW + 3_000 * SECOND]);
    assert_eq!(downtime(2, 1), downtime(0, 0));
}

fn etcd_line(seconds: i64, level: &str, text: &str) -> String {
    let at = utc_micros(NOW + seconds * SECOND);
    format!(r#"{{"level":"{level}","ts":"{at}","caller":"etcdmain/etcd.go:73","msg":"{text}"}}"#) + "\n"
}

#[test]
fn error_of_a_later_launch_does_not_end_a_leadership() {
    let end_of_leadership = |is_launched_again: bool| {
        let mut log = etcd_line(0, "info", "1111222233334444 became leader at term 2");
        if is_launched_again {
            log += &etcd_line(25, "info", "Running: ");
        }
        log += &etcd_line(28, "fatal", "the moon is full");
        let other = etcd_line(30, "info", "5555666677778888 lost leader 1111222233334444 at term 3")
            + &etcd_line(31, "info", "5555666677778888 became leader at term 3");
        let report = analyze(&[log, other]);
        report.leaderships[0].end.as_ref().map(|end| end.text.clone()).unwrap()
    };
    let text = end_of_leadership(true);
    assert!(!text.contains("fatal error"), "{text}");
    let text = end_of_leadership(false);
    assert!(text.contains("fatal error"), "{text}");
}

#[test]
fn vault_that_has_logged_its_unsealing_is_not_told_to_unseal() {
    let start = "==> Vault server started!\n".to_owned() + &line(100, "INFO", "core: security barrier initialized");
    let sealed = leading() + "==> Vault shutdown triggered\n" + &line(90, "INFO", "core: marked as sealed") + &start;
    let report = analyze(std::slice::from_ref(&sealed)).to_string();
    assert!(report.contains("unseal it"), "{report}");

    let report = analyze(&[sealed + &line(110, "INFO", "core: vault is unsealed")]).to_string();
    assert!(!report.contains("unseal it") && !report.contains("no return"), "{report}");
}

#[test]
fn only_victories_show_that_a_later_term_has_an_earlier_time() {
    let [one, two, three] = ["1111222233334444", "5555666677778888", "9999aaaabbbbcccc"];
    let has_warning = |about_term_2: &str| {
        let report = analyze(&[
            etcd_line(0, "info", &format!("{two} cast MsgVote for {one} [logterm: 1, index: 3] at term 2"))
                + &etcd_line(10, "info", &format!("{two} became leader at term 3")),
            etcd_line(20, "info", about_term_2),
        ]);
        report.warnings.iter().any(|warning| warning.contains("a later term has an earlier time"))
    };
    assert!(has_warning(&format!("{one} became leader at term 2")));
    assert!(!has_warning(&format!("raft.node: {three} elected leader {one} at term 2")));
}
