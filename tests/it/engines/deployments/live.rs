//! Runs the deployment table on real servers. Each row runs in a child process with separate
//! namespaces, so its servers stop when it exits.

use std::sync::Mutex;
use std::{env, fs, thread};

use raft_tui::util::sync::lock;

use super::sandbox::{self, must, record, script, wait_until_healthy};
use super::table::{Diagnosis, Row, rows};
use crate::support::wait::retry;

/// What a child process prints if its first answer does not match the row.
const FIRST_ANSWER_MISSED: &str = "the first answer missed";

fn diagnose() -> Diagnosis {
    let why = thread::spawn(|| script("console why 2>&1"));
    let check = script("console check --expect $MEMBERS");
    let why = why.join().expect("`why` should run").stdout;
    Diagnosis { exit: check.code, check: check.text, why, ..Diagnosis::default() }
}

/// Returns the output of the background `watch` command, which runs throughout the incident and its
/// repair.
fn console_log() -> String {
    fs::read_to_string("console.log").expect("`watch` should have started")
}

/// Asks once, as an operator would. No answer may name a cause that the row does not have.
fn ask(row: &Row, roles: &[String]) -> Diagnosis {
    let diagnosis = thread::scope(|scope| {
        let live = scope.spawn(diagnose);
        scope.spawn(|| sandbox::assume(&row.situation.premise));
        if env::var_os("BLESS").is_some() {
            record(&row.name, roles).expect("the replies should be saved");
        }
        live.join().expect("the commands should run")
    });
    println!("{diagnosis}");
    assert_eq!(row.check_forbidden(&diagnosis), Ok(()));
    diagnosis
}

fn run_row(row: &Row) {
    let situation = &row.situation;
    must(&format!("{}\ndeploy", situation.setup));
    wait_until_healthy();
    let roles: Vec<_> = must("assign_roles; echo $L $F $G").split_whitespace().map(str::to_owned).collect();
    must("start_console");
    if situation.keeps_data {
        must("wait_for store before");
    }
    must(&situation.fault);
    must(&situation.effect);

    let mut diagnosis = ask(row, &roles);
    if let Err(error) = row.check(&diagnosis, &roles) {
        println!("{FIRST_ANSWER_MISSED}");
        assert!(situation.is_late, "the first answer is wrong: {error}");
        // The next step is still tested.
        diagnosis = retry(|| {
            let diagnosis = ask(row, &roles);
            row.check(&diagnosis, &roles).map(|()| diagnosis)
        });
    }

    assert!(row.has_quote(&diagnosis), "the log is not quoted in\n{diagnosis}");
    retry(|| row.check_status(&console_log(), &roles));

    if !situation.during.is_empty() {
        thread::scope(|scope| {
            let maintenance = scope.spawn(|| must(&situation.during));
            while !maintenance.is_finished() {
                let check = script("console check --expect $MEMBERS");
                assert_ne!(check.code, 2, "during `{}`: {}", situation.during, check.text);
            }
        });
        wait_until_healthy();
    }
    if !situation.remedy.is_empty() {
        fs::write("answer", diagnosis.first_finding()).expect("the directory should be writable");
        must(&format!("{}\nwait_for write", situation.remedy));
        wait_until_healthy();
    }
    if situation.keeps_data {
        must("has_kept_data");
    }
    let log = console_log();
    println!("{log}");
    assert_eq!(row.check_causes(&without_passing_states(log)), Ok(()));
}

/// Removes the causes from a log that are true for a while during a repair.
fn without_passing_states(mut log: String) -> String {
    if log.contains("was added as a") {
        log = log.replace("not joined", "");
    }
    // A leader of HashiCorp's Raft waits up to 10 s before it retries a follower that was down.
    if log.contains("is reachable again") || log.contains("is unsealed") {
        log = log.replace("not advancing", "");
    }
    log
}

/// Runs the rows whose names contain any of the filters.
fn run_rows(filters: &[&str]) {
    if let Some(name) = sandbox::name() {
        return run_row(&Row::named(&name));
    }
    let server = env::var("SERVER").unwrap_or_default();
    let mut names = Vec::new();
    for row in rows() {
        let is_selected = filters.iter().any(|filter| row.name.contains(filter));
        if is_selected && !row.situation.except.contains(&server) {
            names.push(row.name);
        }
    }
    assert!(!names.is_empty(), "no row matches {filters:?}");
    let missed = Mutex::new(Vec::new());
    let Some(failed) = sandbox::run_all(&names, |name, output| {
        lock(&missed).extend(output.contains(FIRST_ANSWER_MISSED).then(|| name.to_owned()));
    }) else {
        return;
    };
    let missed = lock(&missed);
    let total = names.len();
    println!("the first answer matched in {} of {total} rows, and missed in {missed:?}", total - missed.len());
    assert!(failed.is_empty(), "ROWS={}", failed.join(","));
}

#[test]
#[ignore = "needs etcd, nats-server and namespaces"]
fn three_sample_deployments_get_expected_diagnosis_on_real_servers() {
    run_rows(&["etcd/balancer/follower-killed", "etcd/kubeadm/local-member-killed", "nats/five/name-in-two-accounts"]);
}

mod nightly {
    use super::*;

    #[test]
    #[ignore = "needs all servers, and takes long"]
    fn all_rows_of_deployment_table_get_expected_diagnosis_on_real_servers() {
        run_rows(&env::var("ROWS").unwrap_or_default().split(',').collect::<Vec<_>>());
    }

    /// Runs the function `SITUATION` of `harmless.sh` for each `ENGINE/DEPLOYMENT/SITUATION`.
    #[test]
    #[ignore = "needs all servers, and takes long"]
    fn calls_and_steps_do_no_harm_to_real_servers() {
        if let Some(name) = sandbox::name() {
            let situation = name.rsplit('/').next().unwrap_or_default();
            return println!("{}", must(&format!(". \"$TABLES/harmless.sh\"; {situation}")));
        }
        let filters = env::var("ROWS").unwrap_or_default();
        let mut names = Vec::from(HARMLESS.map(str::to_owned));
        names.retain(|name| filters.split(',').any(|filter| name.contains(filter)));
        assert_eq!(sandbox::run_all(&names, |_, _| {}).unwrap_or_default(), [""; 0]);
    }

    const HARMLESS: [&str; 10] = [
        "etcd/production/logs_stay_clean",
        "nats/production/logs_stay_clean",
        "vault/production/logs_stay_clean",
        "nomad/production/logs_stay_clean",
        "consul/production/logs_stay_clean",
        "vault/default/proxy_passes_every_state",
        "consul/exposed/agent_answers_without_servers",
        "vault/default/vault_founded_at_loopback",
        "vault/default/only_vault_member_moved",
        "nomad/default/nomad_servers_moved",
    ];
}
