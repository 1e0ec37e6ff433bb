//! Journals and bundles, in which other programs log beside the server.

use super::*;

const ELECTED: &str = "1a2b3c4d5e6f7081 became leader at term 2";

fn journal(lines: &str) -> Report {
    analyze(&[format!("Mar 02 08:00:01 cp1 etcd[1]: {ELECTED}\n{lines}\n")])
}

#[test]
fn the_lines_of_other_programs_are_listed_and_give_no_finding() {
    for lines in [
        "Mar 02 08:05:00 cp1 kubelet[2]: E0302 08:05:00.0 2 watch.go:1] no space left on device",
        "Mar 02 08:05:00 cp1 etcd[1]: E0302 08:05:00.0 2 watch.go:1] no space left on device",
        "Mar 02 08:05:00 cp1 containerd[3]: panic: bolt: invalid page type",
        "Mar 02 08:05:00 cp1 systemd[1]: etcd-backup.service: Failed with result 'oom-kill'.",
        "Mar 02 08:05:00 cp1 kernel: Out of memory: Killed process 7 (java)",
        "==> coredns [5f4e] <==\n[ERROR] listen tcp :53: bind: address already in use",
    ] {
        let report = journal(lines);
        assert!(report.is_healthy && report.complaints[0].other_program.is_some(), "{lines}\n{report}");
    }
}

#[test]
fn systemd_and_the_kernel_count_when_they_name_the_server() {
    for (tag, text) in [
        ("systemd[1]", "etcd.service: Failed with result 'oom-kill'."),
        ("systemd[1]", "etcd-member@2.service: Failed with result 'oom-kill'."),
        ("init.scope[1]", "snap.etcd.main.service: Failed with result 'oom-kill'."),
        ("kernel", "Out of memory: Killed process 1 (etcd)"),
    ] {
        for time in ["Mar 02 08:05:00", "Mär 02 08:05:00", "mars 02 08:05:00", "[ 1234.567890]", "1772438700.123456"] {
            let report = journal(&format!("{time} cp1 {tag}: {text}"));
            assert_eq!((report.findings[0].kind, report.findings[0].proven), ("memory", true), "{time}\n{report}");
            assert_eq!(report.findings[0].last_words, [text], "{report}");
        }
    }
}

#[test]
fn two_products_in_one_journal_are_two_clusters() {
    let lines = ["nomad", "consul"]
        .map(|tag| format!("Mar 02 08:00:01 h1 {tag}[1]: [INFO] raft: Node at a:1 [Leader] entering Leader state\n"));
    assert!(try_analyze(&[lines.concat()]).unwrap_err().to_string().contains("of nomad and of consul"));
}

#[test]
fn a_restart_within_one_second_of_the_journal_is_not_a_crash() {
    let report = journal(
        "Mar 02 08:05:00 cp1 etcd[1]: 2026-03-02 08:05:00.2 N | received terminated signal, shutting down
Mar 02 08:05:00 cp1 systemd[1]: etcd.service: Main process exited, code=killed, status=15/TERM
Mar 02 08:05:00 cp1 etcd[2]: etcd Version: 3.4.23
Mar 02 08:05:00 cp1 etcd[2]: 2026-03-02 08:05:00.7 I | newRaft 1a2b3c4d5e6f7081 [peers: [], term: 2]
Mar 02 08:05:02 cp1 etcd[2]: 2026-03-02 08:05:02.1 I | 1a2b3c4d5e6f7081 became leader at term 3",
    );
    assert!(report.findings.is_empty() && report.members[0].downtimes[0].planned, "{report}");
}

#[test]
fn a_kill_is_not_counted_among_exits() {
    let lines = ["killed, status=9/KILL", "exited, status=1/FAILURE"]
        .map(|how| format!("Mar 02 08:05:00 cp1 systemd[1]: etcd.service: Main process exited, code={how}\n"));
    let report = journal(&lines.concat());
    assert!(report.complaints.iter().map(|it| it.count).eq([1, 1]), "{report}");
}
