//! Cuts the logs of real clusters at each stage of their history, and checks what is said to be over.

use super::*;
use crate::logs::Bound;
use crate::logs::faults::CAUSES;
use crate::logs::findings::{Standing, State};

const SETS: [&str; 5] = [ETCD, "nats-2.15.1", "vault-2.0.1", NOMAD, "consul-1.7.3"];

#[derive(serde::Deserialize)]
struct Stage {
    name: String,
    members: Vec<usize>,
    began: i64,
    lines: [usize; 3],
    #[serde(skip)]
    logs: Vec<String>,
}

fn stages(set: &str) -> Vec<Stage> {
    let set = format!("../log-histories/{set}");
    let whole = logs(&set);
    let mut stages: Vec<Stage> =
        serde_json::from_reader(File::open(fixture(&set).join("stages.json")).unwrap()).unwrap();
    for stage in &mut stages {
        stage.logs =
            whole.iter().zip(stage.lines).map(|(log, lines)| log.split_inclusive('\n').take(lines).collect()).collect();
    }
    stages
}

fn stage(set: &str, name: &str) -> Stage {
    stages(set).into_iter().find(|stage| stage.name == name).unwrap()
}

#[test]
fn a_first_start_and_a_rolling_restart_are_no_fault() {
    for set in SETS {
        for (restarts, stage) in stages(set)[..2].iter().enumerate() {
            let report = analyze(&stage.logs);
            assert!(report.findings.is_empty() && report.next_step.is_none(), "{set} {}\n{report}", stage.name);
            assert!(report.members.iter().all(|member| member.downtimes.len() == restarts), "{report:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn the_newest_event_comes_first_and_is_over_once_it_is_repaired() {
    for set in SETS {
        for stage in &stages(set)[2..] {
            let report = analyze(&stage.logs);
            let context = format!("{set} {}\n{report}", stage.name);
            let names: Vec<_> = stage.members.iter().map(|member| format!("m{member}")).collect();
            if stage.name.ends_with("-back") {
                assert!(report.findings.iter().all(|it| it.state != State::Ongoing), "{context}");
                continue;
            }
            // These logs have each complaint only twice, which does not show that it lasts.
            let is_sparse = [("nats-2.15.1", "follower-isolated"), ("consul-1.7.3", "majority-killed")]
                .contains(&(set, &stage.name));
            assert_eq!(report.findings.iter().any(|it| it.state == State::Ongoing), !is_sparse, "{context}");
            assert!(!report.findings[0].standing.is_over(), "{context}");
            for member in &report.members {
                let is_named = report.next_step.as_ref().unwrap().contains(&member.name);
                assert!(names.contains(&member.name) || !is_named, "{context}");
            }
        }
    }
}

#[test]
fn a_log_that_ends_early_is_no_dead_member() {
    for set in SETS {
        let stages = stages(set);
        for member in 0..3 {
            let mut logs = stages[1].logs.clone();
            logs[member].clone_from(&stages[0].logs[member]);
            let report = analyze(&logs);
            assert!(
                report.members.iter().flat_map(|it| &it.downtimes).all(|it| it.to.is_some()),
                "{set} {member}\n{report}"
            );
        }
    }
}

fn error_line(seconds: i64, text: &str) -> String {
    serde_json::json!({"level": "error", "ts": utc_micros(seconds * SECOND), "msg": format!("got {text} here")})
        .to_string()
        + "\n"
}

#[test]
fn each_stated_fault_comes_first_after_a_rolling_restart_and_after_a_repair() {
    for stage in [stage(ETCD, "restarted"), stage(ETCD, "leader-back")] {
        for fault in CAUSES {
            let mut logs = stage.logs.clone();
            logs[0] += &error_line(stage.began + 100, &fault.patterns[0].replace('*', " "));
            let report = analyze(&logs);
            assert!(report.findings[0].next_step.ends_with(&fault.step.replace("{node}", "m1")), "{report}");
        }
    }
}

#[test]
fn no_repair_is_advised_for_a_member_that_has_rejoined() {
    let killed = stage(ETCD, "follower-killed");
    let member = killed.members[0] - 1;
    let back = stage(ETCD, "follower-back");
    // A restart clears no alarm.
    for fault in CAUSES
        .iter()
        .filter(|it| !["no-space", "diverged"].contains(&it.kind.name()) && it.patterns[0] != "forcing restart")
    {
        let mut logs = back.logs.clone();
        logs[member]
            .insert_str(killed.logs[member].len(), &error_line(killed.began - 2, &fault.patterns[0].replace('*', " ")));
        let report = analyze(&logs);
        assert!(report.findings.iter().any(|it| it.kind == fault.kind.name()), "{report}");
        let repair = fault.step.replace("{node}", &format!("m{}", member + 1));
        assert!(
            report.findings.iter().all(|it| it.state != State::Ongoing && !it.next_step.ends_with(&repair)),
            "{report}"
        );
    }
}

fn narrowed(logs: &[String], since: &str, until: &str) -> io::Result<Report> {
    let mut reader = Reader::new(Window::new(Some(since.parse().unwrap()), Some(until.parse().unwrap())));
    for (name, log) in ["a", "b", "c"].into_iter().zip(logs) {
        reader.read(name, &mut log.as_bytes());
    }
    reader.finish(NOW)
}

#[test]
fn a_window_narrows_the_report_and_keeps_names_and_state() {
    let logs = stage(ETCD, "follower-stopped").logs;
    let killed = stage(ETCD, "leader-killed");
    let [since, until] = [10, 20].map(|seconds| utc_micros((killed.began + seconds) * SECOND));
    for skipped in [0, "2027-01-01T".len()] {
        let report = narrowed(&logs, since.split_at(skipped).1, until.split_at(skipped).1).unwrap();
        assert_eq!((report.findings.len(), report.leaderships.len()), (1, 1), "{report}");
        assert!(report.findings[0].text.ends_with(&format!("cannot reach m{}", killed.members[0])), "{report}");
        assert!(report.complaints.iter().all(|it| it.first_at.unwrap().0 >= (killed.began + 10) * SECOND), "{report}");
    }
    assert!(narrowed(&logs, &until, &since).unwrap_err().to_string().contains("the logs cover 2027-01-02"));
    let days = [error_line(0, "one") + &error_line(100_000, "two")];
    assert!(narrowed(&days, "00:00", "23:00").unwrap_err().to_string().contains("add the date"));
}

#[test]
fn an_unknown_error_that_goes_on_comes_before_an_outage_that_is_over() {
    let mut stage = stage(ETCD, "follower-back");
    for seconds in 100..120 {
        stage.logs[0] += &error_line(stage.began + seconds, "wedged");
    }
    let first = analyze(&stage.logs).findings.remove(0);
    assert_eq!((first.state, first.evidence[0].text.as_str()), (State::Ongoing, "got wedged here"));
}

#[test]
fn a_full_disk_is_over_once_its_member_is_elected() {
    let log = error_line(NOW / SECOND, "no space left on device")
        + &utc_micros(NOW + 5 * SECOND)
        + " a became leader at term 3\n";
    assert_eq!(analyze(&[log]).findings[0].state, State::Latest);
}

#[test]
fn a_later_excerpt_of_another_member_ends_no_fault() {
    let report = analyze(&[error_line(0, "cluster ID mismatch"), error_line(3_600, "wedged")]);
    assert_eq!(report.findings[0].standing, Standing::Unknown, "{report}");
}

#[test]
fn a_member_that_was_replaced_needs_no_repair() {
    for set in ["etcd-added-again", "vault-replaced"] {
        let report = analyze(&logs(&format!("../log-histories/{set}")));
        assert!(!report.to_string().contains("Next:"), "{report}");
    }
}

#[test]
fn complaints_that_end_without_a_return_give_no_time_of_return() {
    let set = "../log-histories/consul-replaced";
    let before = narrowed(&logs(set), "15:42", "15:43").unwrap();
    assert!(before.findings[0].state == State::Ongoing && before.findings[0].text == "b cannot reach c", "{before}");

    // Autopilot has removed it.
    let after = analyze(&[1, 2, 3, 4].map(|member| log_of(set, member)));
    assert!(
        after.members[2].downtimes[0].to.is_none() && after.to_string().contains("no logged return: m3"),
        "{after}"
    );
}

#[test]
fn a_member_is_recognized_by_its_gossip_address() {
    let report = analyze(&[1, 2, 3, 4].map(|member| log_of("../log-histories/consul-replaced", member)));
    assert_eq!(report.findings[0].text, "m2 and m4 cannot reach m1", "{report}");
}

#[test]
fn a_member_that_a_forced_membership_left_out_is_not_to_be_started() {
    let stage = stage(NOMAD, "majority-killed");
    let survivor = (0..3).find(|index| !stage.members.contains(&(index + 1))).unwrap();
    let mut logs = stage.logs;
    logs[survivor] += &utc_micros((stage.began + 100) * SECOND);
    logs[survivor] += " [INFO]  nomad: found peers.json file, recovering Raft configuration...\n";
    let text = analyze(&logs).to_string();
    assert!(text.matches("Next:").count() == 1 && text.contains("do not run with their old data"), "{text}");
}

#[test]
fn a_write_error_is_not_blamed_on_the_member_that_relays_it() {
    let logs = logs("../log-histories/nomad-write-error");
    let first = |logs: &[String]| analyze(logs).findings.into_iter().map(|it| (it.kind, it.members)).next().unwrap();
    assert_eq!(first(&logs), ("log-error", vec!["m1".to_owned()]));
    assert!(outline(&analyze(&logs)).iter().any(|(.., cause)| *cause == Some(Cause::WriteError)));
    let full: Vec<_> = logs.iter().map(|log| log.replace("file too large", "no space left on device")).collect();
    assert_eq!(first(&full), ("disk-full", vec!["m1".to_owned()]));
}

#[test]
fn a_frozen_nats_server_is_back_only_when_it_logs_again() {
    let mut logs = logs("../log-histories/nats-frozen");
    for is_frozen in [true, false] {
        let report = analyze(&logs);
        assert_eq!(report.findings[0].text == "m2 and m3 cannot reach m1", is_frozen, "{report}");
        logs[0] += "[1] 2027/01/02 13:14:40.000000 [INF] 127.0.0.1:36682 - rid:200 - Route connection created\n";
    }
}

#[test]
fn a_setting_that_prevents_the_start_comes_before_the_shutdown() {
    let mut stage = stage(NOMAD, "follower-stopped");
    stage.logs[stage.members[0] - 1] += "==> Error loading configuration from server.hcl: server unexpected keys x\n";
    let report = analyze(&stage.logs);
    assert_eq!(report.findings[0].kind, "settings", "{report}");
    assert!(report.findings.iter().all(|it| it.kind != "unreachable"), "{report}");
}

#[test]
fn an_unknown_message_at_a_start_is_shown() {
    let mut stage = stage(SETS[1], "restarted");
    assert!(!analyze(&stage.logs).to_string().contains("No fault found"), "the logs end with a failed health check");
    for log in &mut stage.logs {
        *log = log.split_inclusive('\n').filter(|line| !line.contains("[WRN]") && !line.contains("[ERR]")).collect();
    }
    assert!(analyze(&stage.logs).summary[0].starts_with("No fault found"));
    let start = stage.logs[0].lines().rfind(|line| line.contains("Starting nats-server")).unwrap().to_owned();
    let warning = start.replace("[INF] Starting nats-server", "[WRN] Error recreating stream ORDERS");
    stage.logs[0] = stage.logs[0].replace(&start, &format!("{start}\n{warning}"));
    let text = analyze(&stage.logs).to_string();
    assert!(!text.contains("No fault found") && text.contains("Error recreating stream"), "{text}");
}

#[test]
fn a_crash_loop_lasts_until_the_logs_go_on_without_it() {
    let line = |seconds: i64, text: &str| format!("{} [INF] {text}\n", utc_micros(NOW + seconds * SECOND));
    let mut log = line(0, "Starting nats-server");
    for round in 1..=4 {
        log += &line(15 * round - 1, "Error: no space left on device");
        log += &line(15 * round, "Starting nats-server");
    }
    let standings = |log: &str| analyze(&[log]).findings.iter().map(|it| it.standing.is_over()).collect::<Vec<_>>();
    assert_eq!(standings(&log), [false, false]);
    log += &line(200, "Server is ready");
    assert_eq!(standings(&log), [true, true]);
}

#[test]
fn the_tail_of_a_survivors_log_is_a_members_log() {
    let mut logs = stage(SETS[1], "majority-killed").logs;
    let survivor = (0..3).max_by_key(|index| logs[*index].lines().last().map(str::to_owned)).unwrap();
    let refusals = logs[survivor].split_inclusive('\n').filter(|line| line.contains("connection refused"));
    logs[survivor] = refusals.collect();
    let report = analyze(&logs);
    assert!(report.findings[0].state == State::Ongoing && report.members.len() >= 3, "{report}");
}

#[test]
fn times_are_accepted_as_people_write_them() {
    const HOUR: i64 = 3_600 * SECOND;
    let midnight = NOW - 8 * HOUR;
    for (spellings, expected) in [
        (&["48h", "2d", "2 days ago"][..], NOW - 48 * HOUR),
        (&["1 hour ago", "-1h", "60m", "0.5h 30min", "7:00", "07:00 UTC", "2027-01-15 07:00:00 UTC"], NOW - HOUR),
        (&["now", "1800000000", "@1800000000", "1800000000000", "2027-01-15T09:00:00+01:00"], NOW),
        (&["today", "2027-01-15", "2027/01/15", "2027-01-15 00:00", "2027-01-15 00:00:00 +0000 UTC"], midnight),
        (&["2027/01/15 08:00:00,00025", "08:00:00.00025", "today 9:00:00.00025+01"], NOW + 250),
        (&["Yesterday 23:00"], midnight - HOUR),
    ] {
        for text in spellings {
            assert_eq!(Bound::parse(text, NOW).map(|bound| bound.resolve(NOW)), Some(expected), "{text}");
        }
    }
    assert!(
        ["", "5", "soon", "25:00", "todays", "today 2027-01-15 07:00", "2027-02-30"]
            .iter()
            .all(|text| Bound::parse(text, NOW).is_none())
    );
}
