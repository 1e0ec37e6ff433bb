//! Runs generated cases on real servers, and adds up their scores.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{env, fs, thread};

use raft_tui::util::sync::lock;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::case::Case;
use super::score::{Score, blind_spot, score};
use crate::engines::deployments::sandbox::{self, record, wait_until_healthy};

/// The time between the checks of a monitor. It is shorter than a minute, as the faults are.
const CHECK_INTERVAL: Duration = Duration::from_secs(13);
/// Servers report on the last ten seconds, so a new cluster runs for this long before anything happens.
const WARM_UP: Duration = Duration::from_secs(12);
const HEALTHY_CHECKS: usize = 10;
const HEALTHY_INTERVAL: Duration = Duration::from_secs(3);

/// A client suffers if it spends this share of its time on writes that fail or take this long.
const SUFFERING_SHARE: f64 = 0.1;
const SLOW_WRITE_SECONDS: f64 = 0.2;

const RESULT: &str = "RESULT ";

#[derive(Serialize, Deserialize)]
enum Outcome {
    Faulty { is_incident: bool, is_knowable: bool, names_blind_spot: bool, why: Score, check: Score },
    Healthy { alarms: usize, seconds: Vec<f64> },
}

fn run(text: &str) -> String {
    sandbox::must(&format!(". \"$TABLES/faults.sh\"\n{text}"))
}

fn ask(command: &str) -> Value {
    let output = sandbox::script(&format!("{command} -o json"));
    let answer = serde_json::from_str(&output.stdout).unwrap_or_else(|_| serde_json::json!({"findings": []}));
    let coverage = &answer["coverage"];
    println!(
        "{command}, after {} ms: {}",
        coverage["watched_us"].as_u64().unwrap_or(0) / 1_000,
        coverage["unconfirmed"]
    );
    for finding in answer["findings"].as_array().into_iter().flatten() {
        println!("  {} ({}): {} {}", finding["kind"], finding["resource"], finding["text"], finding["evidence"]);
    }
    answer
}

fn unix_seconds() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock should be set").as_secs_f64()
}

/// Returns the largest share of the time since `since` that a client spent on failed or slow writes.
fn suffering(since: f64) -> f64 {
    let now = unix_seconds();
    let mut by_host = BTreeMap::<_, f64>::new();
    let log = fs::read_to_string("clients-write.log").expect("the clients should have run");
    for line in log.lines() {
        let [began, host, took, outcome] = line.split(' ').collect::<Vec<_>>()[..] else { continue };
        let (Ok(began), Ok(took)) = (began.parse::<f64>(), took.parse::<f64>()) else { continue };
        if began >= since && (outcome != "ok" || took > SLOW_WRITE_SECONDS) {
            *by_host.entry(host).or_default() += took.max(SLOW_WRITE_SECONDS);
        }
    }
    by_host.into_values().fold(0.0, f64::max) / (now - since)
}

fn start(case: &Case) -> Vec<String> {
    println!("{case}");
    run(&format!("{}\ndeploy", case.setup()));
    wait_until_healthy();
    run("clients write 1 2 3");
    thread::sleep(WARM_UP);
    ask("console check --expect 3");
    let roles = run("assign_roles; echo $L $F $G");
    println!("L F G: {roles}");
    roles.split_whitespace().map(str::to_owned).collect()
}

fn run_faulty(case: &Case) -> Outcome {
    let roles = start(case);
    run(&case.fault_scripts().join("\n"));
    let since = unix_seconds();
    let began = Instant::now();
    let moment = Duration::from_secs(case.asked_after);
    for checks in 1.. {
        thread::sleep((CHECK_INTERVAL * checks).min(moment).saturating_sub(began.elapsed()));
        if began.elapsed() + CHECK_INTERVAL / 2 > moment {
            break;
        }
        ask("console check --expect 3");
    }
    thread::sleep(moment.saturating_sub(began.elapsed()));
    let share = suffering(since);
    println!("a client suffered for {:.0}% of the time", share * 100.0);
    let (why, check) = thread::scope(|scope| {
        let why = scope.spawn(|| ask("RAFT_TUI_NO_PAST=1 console why"));
        let check = scope.spawn(|| ask("console check --expect 3"));
        if env::var_os("BLESS").is_some() {
            record(&case.name(), &roles).expect("the replies should be saved");
        }
        (why.join().expect("`why` should run"), check.join().expect("`check` should run"))
    });
    let spots: Vec<_> = case.faults.iter().filter_map(|fault| blind_spot(case, *fault)).collect();
    let names = |answer: &Value| spots.iter().all(|spot| answer["coverage"]["not_checked"].to_string().contains(spot));
    Outcome::Faulty {
        is_incident: share >= SUFFERING_SHARE || case.faults.iter().any(|fault| fault.degrades_voter(case.engine)),
        is_knowable: spots.len() < case.faults.len(),
        names_blind_spot: names(&why) && names(&check),
        why: score(case, &roles, &why),
        check: score(case, &roles, &check),
    }
}

fn run_healthy(case: &Case) -> Outcome {
    let roles = start(case);
    for disturbance in &case.disturbances {
        run(&format!("assign_roles\n{disturbance}"));
    }
    let mut alarms = 0;
    let mut seconds = Vec::new();
    for _ in 0..HEALTHY_CHECKS {
        thread::sleep(HEALTHY_INTERVAL);
        let began = Instant::now();
        alarms += usize::from(is_false_alarm(case, &ask("console check --expect 3")));
        seconds.push(began.elapsed().as_secs_f64());
    }
    if env::var_os("BLESS").is_some() {
        record(&case.name(), &roles).expect("the replies should be saved");
    }
    Outcome::Healthy { alarms, seconds }
}

/// Whether `check` objects to a healthy case. It rightly warns that a cluster which was founded again has other data.
fn is_false_alarm(case: &Case, answer: &Value) -> bool {
    let is_founded_again = case.disturbances.contains(&"found_again");
    match answer["findings"].as_array().map(Vec::as_slice) {
        Some([finding]) if is_founded_again && finding["kind"] == "replaced" => false,
        _ => answer["exit"] != 0,
    }
}

/// Parses a list of seeds such as `1-60,72`.
fn seeds(variable: &str) -> Vec<u64> {
    let text = env::var(variable).unwrap_or_default();
    let number = |text: &str| text.parse::<u64>().expect("a seed should be a number");
    let ranges =
        text.split(',').filter(|part| !part.is_empty()).map(|part| part.split_once('-').unwrap_or((part, part)));
    ranges.flat_map(|(first, last)| number(first)..=number(last)).collect()
}

#[derive(Default)]
struct Tally {
    incidents: usize,
    why_right: usize,
    check_right: usize,
    unknowable: usize,
    checks: Vec<f64>,
}

/// Returns the scores for each engine, followed by the misses, and what must never happen.
fn summary(outcomes: &[(Case, Outcome)]) -> (String, Vec<String>) {
    let mut tallies = BTreeMap::<_, Tally>::new();
    let mut misses = String::new();
    let mut errors = Vec::new();
    for (case, outcome) in outcomes {
        for name in [case.engine, "all"] {
            let tally = tallies.entry(name).or_default();
            match outcome {
                Outcome::Faulty { is_incident: false, .. } => {}
                Outcome::Faulty { is_knowable: false, .. } => tally.unknowable += 1,
                Outcome::Faulty { why, check, .. } => {
                    tally.incidents += 1;
                    tally.why_right += usize::from(*why == Score::Right);
                    tally.check_right += usize::from(*check == Score::Right);
                }
                Outcome::Healthy { seconds, .. } => tally.checks.extend(seconds),
            }
        }
        match outcome {
            Outcome::Healthy { alarms: 0, .. } => {}
            Outcome::Healthy { alarms, .. } => errors.push(format!("{alarms} false alarms in {case}")),
            Outcome::Faulty { why, check, .. } if [why, check].contains(&&Score::Wrong) => {
                errors.push(format!("why {why:?}, check {check:?} in {case}"));
            }
            Outcome::Faulty { names_blind_spot: false, .. } => errors.push(format!("no blind spot is named in {case}")),
            Outcome::Faulty { is_incident: true, is_knowable: true, why, check, .. }
                if [*why, *check] != [Score::Right; 2] =>
            {
                let _ = writeln!(misses, "why {why:?}, check {check:?} in {case}");
            }
            Outcome::Faulty { .. } => {}
        }
    }
    let mut text =
        String::from("engine: incidents, why right, check right; not knowable; healthy checks, median, slowest\n");
    for (engine, Tally { incidents, why_right, check_right, unknowable, mut checks }) in tallies {
        checks.sort_by(f64::total_cmp);
        let [median, slowest] = [checks.get(checks.len() / 2), checks.last()].map(|it| it.copied().unwrap_or(0.0));
        let count = checks.len();
        let _ = writeln!(
            text,
            "{engine}: {incidents}, {why_right}, {check_right}; {unknowable}; {count}, {median:.1} s, {slowest:.1} s"
        );
    }
    (text + &misses, errors)
}

mod nightly {
    use super::*;

    #[test]
    #[ignore = "needs all servers, and takes long"]
    fn generated_cases_get_no_wrong_diagnosis_and_no_false_alarm() {
        if let Some(name) = sandbox::name() {
            let case = Case::named(&name);
            let outcome = if case.faults.is_empty() { run_healthy(&case) } else { run_faulty(&case) };
            println!("{RESULT}{}", serde_json::to_string(&outcome).unwrap());
            return;
        }
        let cases =
            seeds("FAULTY").into_iter().map(Case::faulty).chain(seeds("HEALTHY").into_iter().map(Case::healthy));
        let names: Vec<_> = cases.map(|case| case.name()).collect();
        assert!(!names.is_empty(), "give seeds, as in FAULTY=1-60 HEALTHY=1-30");
        let outcomes = Mutex::new(Vec::new());
        let Some(failed) = sandbox::run_all(&names, |name, output| {
            let result = output.lines().find_map(|line| line.strip_prefix(RESULT));
            lock(&outcomes).extend(result.map(|json| (Case::named(name), serde_json::from_str(json).unwrap())));
        }) else {
            return;
        };
        let (text, errors) = summary(&lock(&outcomes));
        println!("{text}");
        assert!(errors.is_empty() && failed.is_empty(), "{}\ncould not run: {failed:?}", errors.join("\n"));
    }
}
