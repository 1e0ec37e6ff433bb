//! Checks the diagnosis of every row in the deployment table (`tests/deployments`). Recorded
//! replies take the place of real servers.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use raft_tui::diagnosis;
use raft_tui::engine::attach;
use raft_tui::engine::{ENGINES, EngineDescriptor, EngineOptions, consul, etcd, nats, nomad, vault};
use raft_tui::recording::{Record, SessionRecorder};

use super::agreement;
use super::replies::{Call, Replies, StoredReply};
use super::table::{Diagnosis, Row, TABLES, rows};
use crate::support::golden::assert_golden;
use crate::support::own_process::in_own_process;
use crate::support::sweep::{sample, sweep};
use crate::support::wait::until_async;

/// In these rows, a login hangs or fails while others queue behind it. Tokio wakes them in a random
/// order, which shows in the output, so the rows are checked but left out of the golden file.
const RACING_LOGINS: [&str; 2] =
    ["etcd/production/peer-certificate-of-another-ca", "etcd/production/majority-lost-its-data"];

/// Replaces the random names of temporary files.
fn without_temporary_paths(text: &str) -> String {
    let words = text.split_inclusive([' ', '\n']).map(|word| if word.contains("/.tmp") { "FILE " } else { word });
    words.collect()
}

/// Returns each way in which a diagnosis differs from its row, or contradicts itself.
fn failures_of(row: &Row, replies: &Replies, diagnosis: &Diagnosis) -> Vec<String> {
    let results = [
        row.check(diagnosis, &replies.roles),
        row.check_screens(diagnosis, &replies.roles),
        agreement::check_worst_finding(diagnosis),
        agreement::check_list(diagnosis),
        agreement::check_first_command(diagnosis),
    ];
    results.into_iter().filter_map(Result::err).map(|error| format!("{}: {error}", row.name)).collect()
}

/// Replays the rows of an engine. Their outputs are also kept as a golden file, in which a change
/// to any rule shows its whole effect.
fn check_rows(engine: &'static EngineDescriptor) {
    let mut failures = Vec::new();
    let mut outputs = String::new();
    for row in rows().iter().filter(|row| row.engine == engine) {
        let replies = Replies::load(&row.name).expect("the row should be recorded");
        let diagnosis = replies.replay(engine);
        let Diagnosis { exit, check, why, status, groups, .. } = &diagnosis;
        if !RACING_LOGINS.contains(&row.name.as_str()) {
            let _ =
                writeln!(outputs, "==== {}\n$ check (exit {exit})\n{check}$ why\n{why}$ status\n{status}", row.name);
        }
        if !groups.is_empty() {
            let _ = writeln!(outputs, "$ groups\n{groups}");
        }
        failures.extend(failures_of(row, &replies, &diagnosis));
    }
    // The dash for an unknown value depends on the locale.
    let outputs = outputs.replace('–', "-");
    assert_golden(&format!("deployments/{}.txt", engine.scheme), &without_temporary_paths(&outputs));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// The tests below take every row, and compare the whole output.
#[test]
fn sample_of_each_engines_incidents_gets_expected_diagnosis() {
    in_own_process(|| {
        let mut failures = Vec::new();
        for engine in [&etcd::ENGINE, &nats::ENGINE, &vault::ENGINE, &nomad::ENGINE, &consul::ENGINE] {
            let of_engine = rows().into_iter().filter(|row| row.engine == engine);
            for row in of_engine.skip(1).step_by(12) {
                let replies = Replies::load(&row.name).expect("the row should be recorded");
                failures.extend(failures_of(&row, &replies, &replies.replay(engine)));
            }
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    });
}

#[test]
#[ignore = "slow"]
fn recorded_etcd_incidents_get_expected_diagnosis() {
    in_own_process(|| check_rows(&etcd::ENGINE));
}

#[test]
#[ignore = "slow"]
fn recorded_nats_incidents_get_expected_diagnosis() {
    in_own_process(|| check_rows(&nats::ENGINE));
}

#[test]
#[ignore = "slow"]
fn recorded_vault_incidents_get_expected_diagnosis() {
    in_own_process(|| check_rows(&vault::ENGINE));
}

#[test]
#[ignore = "slow"]
fn recorded_nomad_incidents_get_expected_diagnosis() {
    in_own_process(|| check_rows(&nomad::ENGINE));
}

#[test]
#[ignore = "slow"]
fn recorded_consul_incidents_get_expected_diagnosis() {
    in_own_process(|| check_rows(&consul::ENGINE));
}

/// Comparing every view of every row takes minutes, so the default run takes a sample.
#[test]
#[ignore = "slow"]
fn replay_of_a_deployment_equals_its_session() {
    in_own_process(|| {
        let mut failures = Vec::new();
        for row in sample(20, rows()) {
            let diagnosis = Replies::load(&row.name).unwrap().replay(row.engine);
            if let Err(error) = diagnosis.recorded.check_replay(sweep(5, usize::MAX)) {
                failures.push(format!("{}: {error}", row.name));
            }
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    });
}

#[test]
#[ignore = "slow"]
fn dashboard_has_only_the_figures_and_charts_that_an_engine_can_fill() {
    in_own_process(|| {
        for (engine, shown, absent) in [
            ("etcd", ["memory", "read time", "database"], ["contact", "match"]),
            ("nats", ["subscriptions", "response time", "commits"], ["sync p99", "reads"]),
            ("vault", ["clock skew", "commits", "response time"], ["term", "database"]),
            ("nomad", ["apply queue", "gossip members", "response time"], ["sync p99", "received"]),
            ("consul", ["apply queue", "gossip members", "goroutines"], ["sync p99", "received"]),
        ] {
            let screen = &replay_edited(&format!("{engine}/default/healthy"), &[]).screens[1];
            assert!(
                shown.iter().all(|text| screen.contains(text)) && !absent.iter().any(|text| screen.contains(text)),
                "{screen}"
            );
        }
    });
}

#[test]
fn table_has_healthy_case_per_deployment_and_remedy_per_incident() {
    for row in rows() {
        let (deployment, _) = row.name.rsplit_once('/').unwrap();
        assert_eq!(Row::named(&format!("{deployment}/healthy")).situation.during, "rolling_restart");
        assert!(row.situation.exit == 0 || !row.situation.remedy.is_empty(), "{}", row.name);
    }
}

/// The commands in steps that change neither data nor members.
const HARMLESS: [&str; 9] = [
    "raft-tui logs",
    "raft-tui snapshot inspect",
    "raft-tui ctl transfer",
    "defrag --dry-run",
    "endpoint status",
    "move-leader",
    "transfer-leader",
    "operator step-down",
    "operator unseal",
];

/// Returns the texts by which a line of a script selects the commands that it runs with `printed`.
fn printed_in(line: &str) -> Vec<&str> {
    let mut texts = Vec::new();
    for rest in line.strip_prefix("printed ").into_iter().chain(line.split(" printed ").skip(1)) {
        match rest.strip_prefix(['"', '\'']) {
            Some(quoted) => texts.extend(quoted.split(['"', '\'']).next()),
            None => texts.extend(rest.split([' ', ';', '\n']).next()),
        }
    }
    texts
}

#[test]
fn each_suggested_command_that_changes_data_or_members_is_run_as_printed() {
    for engine in ENGINES {
        let mut scripts = std::fs::read_to_string(format!("{TABLES}/{}.sh", engine.scheme)).unwrap();
        for row in rows().iter().filter(|row| row.engine == *engine && row.situation.keeps_data) {
            scripts = format!("{scripts}\n{}", row.situation.remedy);
        }
        let code: Vec<_> = scripts.lines().filter(|line| !line.starts_with('#')).collect();
        let run: Vec<_> = code.into_iter().flat_map(printed_in).collect();
        for procedure in engine.configure(EngineOptions::default()).info.procedures {
            for command in procedure.steps.split('`').skip(1).step_by(2).chain(procedure.command.as_deref()) {
                let is_known = HARMLESS.iter().chain(&run).any(|text| command.contains(text));
                assert!(is_known || !command.contains(' '), "no row of {} runs `{command}`", engine.scheme);
            }
        }
    }
}

#[test]
fn documented_healthy_and_incident_counts_match_deployment_table() {
    let all = rows();
    let incidents: Vec<_> = all.iter().filter(|row| row.situation.exit != 0 || row.situation.is_vague).collect();
    let vague = incidents.iter().filter(|row| row.situation.is_vague).count();
    let late = incidents.iter().filter(|row| row.situation.is_late).count();
    let counts = [
        format!("{} rows are healthy, and {} are incidents", all.len() - incidents.len(), incidents.len()),
        format!("a step that works, in {} of them", incidents.len() - vague - late),
        format!("In {vague} it names at most the member"),
        format!("In {late} it can miss"),
    ];
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/deployment-table.md")).unwrap();
    assert!(counts.iter().all(|count| page.contains(count)), "{counts:?}");
}

/// Replays the recorded test case `name`, with each `(old, new)` replacement in `edits` applied to
/// its replies. This imitates server releases that cannot be installed for testing.
fn replay_edited(name: &str, edits: &[(&str, &str)]) -> Diagnosis {
    let row = Row::named(name);
    let mut replies = Replies::load(&row.name).expect("the row should be recorded");
    for (old, new) in edits {
        let all = replies.calls.values_mut().flatten().filter_map(|call| call.outcome.as_mut()?.1.as_mut().ok());
        let matching: Vec<_> = all.filter(|reply| reply.body.contains(old)).collect();
        assert!(!matching.is_empty(), "no reply contains {old}");
        for reply in matching {
            reply.body = reply.body.replace(old, new);
        }
    }
    replies.replay(row.engine)
}

#[test]
fn read_that_needs_the_leader_warns_only_if_it_keeps_failing() {
    in_own_process(|| {
        for (statuses, exit) in [(vec![500], 1), (vec![429], 1), (vec![307], 1), (vec![500, 200], 0), (vec![403], 0)] {
            let mut replies = Replies::load("nomad/default/healthy").unwrap();
            let (key, idle) = replies.calls.iter().find(|(key, _)| key.ends_with("leader?stale=true")).unwrap();
            let mut calls = vec![idle[0].clone(); statuses.len()];
            for (call, status) in calls.iter_mut().zip(statuses) {
                call.outcome.as_mut().unwrap().1.as_mut().unwrap().status = status;
            }
            replies.calls.insert(key.replace("?stale=true", ""), calls);
            let diagnosis = replies.replay(&nomad::ENGINE);
            assert_eq!(
                (diagnosis.exit, diagnosis.why.contains("reads that need the leader fail")),
                (exit, exit == 1),
                "{diagnosis}"
            );
        }
    });
}

#[test]
fn vault_without_heartbeat_fields_still_shows_a_lost_majority() {
    in_own_process(|| {
        let edits = [("ha_connection_healthy", "a"), ("last_request_forwarding_heartbeat_ms", "b")];
        for (row, exit) in [("vault/default/healthy", 0), ("vault/default/majority-killed", 2)] {
            let diagnosis = replay_edited(row, &edits);
            assert_eq!(diagnosis.exit, exit, "{diagnosis}");
        }
    });
}

#[test]
fn warning_about_old_server_names_oldest_supported_release() {
    in_own_process(|| {
        for (engine, field, oldest) in [
            ("nats", r#""version": ""#, "2.10.17"),
            ("vault", r#""version":""#, "1.19"),
            ("nomad", r#""build":""#, "1.7"),
            ("consul", r#""build":""#, "1.7"),
        ] {
            let diagnosis = replay_edited(&format!("{engine}/default/healthy"), &[(field, &format!("{field}0."))]);
            assert!(diagnosis.check.contains(&format!("is older than {oldest}")), "{diagnosis}");
        }
    });
}

#[test]
fn servers_without_a_report_are_unknown_and_not_down() {
    in_own_process(|| {
        let diagnosis = replay_edited("consul/default/healthy", &[(r#""Servers":"#, r#""Other":"#)]);
        assert!(
            diagnosis.exit == 1 && diagnosis.check.contains("is unknown") && !diagnosis.check.contains("1/3"),
            "{diagnosis}"
        );
        assert!(diagnosis.why.contains("client_addr") && !diagnosis.why.contains("start"), "{diagnosis}");
    });
}

#[tokio::test(start_paused = true)]
async fn vault_standbys_seen_only_by_peers_still_count_as_up_in_recording() {
    let row = Row::named("vault/balancer-only/healthy");
    let (session, _guard) = attach(row.engine.attach_spec(Replies::load(&row.name).unwrap().options())).await.unwrap();
    until_async("the peers to confirm both standbys", || {
        diagnosis::count_up(&session.latest()) == Some(3) && session.latest().running_count() == 1
    })
    .await;
    let view = session.latest();
    let mut recorder = SessionRecorder::new(1 << 20);
    recorder.record(0, Record::View(Box::new((*view).clone())));
    let records = recorder.recording().blocks[0].records().unwrap();
    let Record::View(replayed) = &records[0].record else { panic!("{records:?}") };
    assert_eq!((replayed.running_count(), diagnosis::count_up(replayed)), (1, Some(3)));
}

#[test]
fn members_have_the_peer_addresses_that_their_engine_lists() {
    #[tokio::main(flavor = "current_thread", start_paused = true)]
    async fn peer_addresses(row: &Row) -> Vec<String> {
        let spec = row.engine.attach_spec(Replies::load(&row.name).unwrap().options());
        let (session, _guard) = attach(spec).await.unwrap();
        let view = session.status(std::time::Duration::from_secs(5)).await;
        view.nodes.iter().map(|node| node.connection.as_ref().unwrap().peer_address.clone()).collect()
    }
    in_own_process(|| {
        for (engine, port) in [("etcd", 2380), ("vault", 8201), ("nomad", 4647), ("consul", 8300)] {
            let addresses = peer_addresses(&Row::named(&format!("{engine}/production/healthy")));
            assert!(
                addresses.len() == 3 && addresses.iter().all(|it| it.ends_with(&format!(":{port}"))),
                "{addresses:?}"
            );
        }
    });
}

/// Makes the server at `address` reject the token, and name a leader and peers without one.
fn reject_token(replies: &mut Replies, address: &str, leader: &str, peers: &[&str]) {
    for (path, status, body) in [
        ("/v1/agent/self", 403, "Permission denied".to_owned()),
        ("/v1/status/leader?stale", 200, format!("{leader:?}")),
        ("/v1/status/peers?stale", 200, format!("{peers:?}")),
    ] {
        let reply = StoredReply { status, headers: BTreeMap::new(), body, is_new_connection: false, certificate: None };
        let call = Call { began_ms: 0, outcome: Some((1, Ok(reply))) };
        replies.calls.insert(format!("{address} {path}"), vec![call]);
    }
}

#[test]
#[ignore = "slow"]
fn server_that_rejects_the_token_is_asked_for_its_leader_and_never_said_to_be_down() {
    in_own_process(|| {
        for (name, port, raft_port) in [("nomad/default/healthy", 4646, 4647), ("consul/exposed/healthy", 8500, 8300)] {
            let row = Row::named(name);
            let peers = [1, 2, 3, 4].map(|host| format!("10.9.0.{host}:{raft_port}"));
            let peers = peers.each_ref().map(String::as_str);
            for (host, is_alone, exit, cause) in [
                (4, true, 2, "different clusters"),
                (4, false, 1, "is running, but is not a member"),
                (3, true, 2, "another cluster responds"),
            ] {
                let mut replies = Replies::load(name).unwrap();
                let address = format!("10.9.0.{host}:{port}");
                if host == 4 {
                    replies.settings.addresses.push(address.clone());
                    replies.members += u64::from(is_alone);
                }
                let its_peers = if is_alone { &peers[host - 1..host] } else { &peers[..3] };
                reject_token(&mut replies, &address, its_peers[0], its_peers);
                let diagnosis = replies.replay(row.engine);
                let first = diagnosis.first_finding();
                assert!(diagnosis.exit == exit && first.contains(cause), "{name}: {diagnosis}");
                assert!(first.contains(its_peers[0]) && !first.contains("start the server"), "{name}: {diagnosis}");
            }
        }
    });
}

#[test]
fn commit_index_drop_after_restart_behind_proxy_is_not_a_violation() {
    in_own_process(|| {
        let row = Row::named("nomad/default/leader-killed");
        let mut replies = Replies::load(&row.name).unwrap();
        let first_replies = replies.calls.values_mut().filter_map(|calls| calls[0].outcome.as_mut()?.1.as_mut().ok());
        for reply in first_replies {
            reply.body = reply.body.replace(r#""commit_index":""#, r#""commit_index":"9"#);
        }
        assert_eq!(row.check_forbidden(&replies.replay(row.engine)), Ok(()));
    });
}

#[test]
fn two_leaders_of_one_term_in_one_group_are_a_safety_violation() {
    in_own_process(|| {
        let diagnosis = replay_edited("nomad/default/healthy", &[(r#""state":"Follower""#, r#""state":"Leader""#)]);
        assert!(diagnosis.exit == 2 && diagnosis.check.contains("both lead term"), "{diagnosis}");
    });
}
