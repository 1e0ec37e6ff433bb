//! Tests that drills do not harm their cluster, and that probes can check the user's application.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use crate::support::command::{ChildGuard, CommandOutput, clean_command, finish};
use crate::support::nodes::{PROGRAM, write_secret};
use crate::support::ports::free_ports;
use crate::support::processes::{Nodes, pids_matching};
use crate::support::require::{Need, require};
use crate::support::second_machine::Ledger;
use crate::support::wait::until;

const STEP: &str = "[[step]]\nfault = 'isolate follower'\nttl = '1s'\nexpect = ['leaders == 1']\n";

struct Staging(Nodes);

impl Staging {
    fn start() -> Self {
        let staging = Self(Nodes::start(3, true));
        let endpoints = [1, 2, 3].map(|id| staging.0.address(id)).join(",");
        staging.expect("context set other --endpoints 127.0.0.1:1", 0, &[]);
        staging.expect(
            &format!("context set staging --endpoints {endpoints} --token-file {}", staging.0.token("chaos")),
            0,
            &[],
        );
        staging.expect("ctl wait converged --timeout 1m --context staging", 0, &[]);
        staging
    }

    fn command(&self, line: &str) -> Command {
        let mut command = clean_command(PROGRAM);
        command.current_dir(self.0.path("")).env("RAFT_TUI_CONFIG", "contexts.toml").env("PROGRAM", PROGRAM);
        command.env("no_proxy", "*").args(line.split(' ')).stdin(Stdio::null());
        command
    }

    #[track_caller]
    fn expect(&self, line: &str, code: i32, parts: &[&str]) -> CommandOutput {
        let output = finish(&mut self.command(line));
        assert!(output.code == code && output.contains_all(parts), "{line}: {} {}", output.code, output.text);
        output
    }

    /// Writes a drill, and returns the command that runs it.
    fn drill(&self, text: &str) -> &'static str {
        fs::write(self.0.path("d.toml"), format!("baseline.for = '1s'\n[drill]\nname = 'd'\nhypothesis = 'h'\n{text}"))
            .expect("the file should be writable");
        "drill run d.toml --context staging --timeout 30s"
    }
}

#[test]
#[ignore = "real time"]
fn production_drill_needs_confirmation_and_preserves_keys_and_voters() {
    let staging = Staging::start();
    staging.expect("context set staging --production", 0, &[]);
    let keys = ["drill-schedule", "drill-d-0123456789abcdef-0-0"];
    for key in keys.iter().chain(&["drill-lock"]) {
        staging.expect(&format!("submit SET {key} mine --context staging"), 0, &[]);
    }
    let drill = staging.drill(&format!("{STEP}prepare = 'member demote follower'"));
    staging.expect(drill, 77, &["running on the production cluster", "changes the members"]);
    staging.expect(&format!("{drill} --yes --confirm staging"), 77, &["add --confirm demo"]);
    let confirmed = format!("{drill} --yes --confirm demo");
    staging.expect(&confirmed, 77, &["is reserved for drills, but contains other data"]);
    staging.expect("submit DELETE drill-lock --context staging", 0, &[]);
    staging.expect(&confirmed, 0, &["member promote"]);
    staging.expect("read LIST --context staging", 0, &keys);
    staging.expect("ctl member demote n1 --arm test --dry-run --context staging", 0, &["would run"]);
    let status = staging.expect("status -o json --context staging", 0, &[]).json();
    assert_eq!(status["cluster"]["voters"].as_array().map(Vec::len), Some(3));
}

#[test]
#[ignore = "real time"]
fn dry_run_injects_nothing_and_failed_undo_can_be_repaired() {
    let staging = Staging::start();
    let contexts = fs::read_to_string(staging.0.path("contexts.toml")).expect("the file should be readable");
    let set_undo = |program: &str| {
        let hook = format!("run = ['sh', '-c', 'touch ran; echo ready; cat']\nundo = ['{program}', 'undone-{{name}}']");
        let members = "n1 = {}\nn2 = {}\nn3 = {}";
        let text =
            format!("{contexts}\n[contexts.staging.members]\n{members}\n[contexts.staging.hooks.isolate]\n{hook}");
        fs::write(staging.0.path("contexts.toml"), text).expect("the file should be writable");
    };
    let exist = |names: [&str; 3]| names.map(|name| staging.0.path(name).exists());
    set_undo("touch");
    let drill = staging.drill(&format!("cluster = 'staging'\n{STEP}[probe.shop]\nrun = 'true'\ntimeout = '1m'"));
    let armed = format!("{drill} --access chaos --arm test --report out");
    staging.expect(&format!("{drill} --dry-run"), 0, &["isolate follower for 1s", "probe shop is ok"]);
    assert_eq!(exist(["ran", "out", "undone-n3"]), [false; 3]);
    staging.expect(&format!("{armed} --dry-run"), 0, &["`undo` on n1"]);
    assert_eq!(exist(["ran", "out", "undone-n3"]), [false, false, true]);

    set_undo("false");
    staging.expect(&armed, 7, &["WARNING: ", "drill undo --context staging"]);
    let report = fs::read(staging.0.path("out/drill.json")).expect("the report should exist");
    staging.expect(&armed, 77, &["to out/drill.json.~1~"]);
    assert_eq!(fs::read(staging.0.path("out/drill.json.~1~")).ok(), Some(report));
    set_undo("touch");
    staging.expect("drill undo --context staging", 0, &["is undone"]);
}

#[test]
#[ignore = "real time"]
fn real_failure_aborts_drill_and_is_reported() {
    let mut staging = Staging::start();
    let drill = staging.drill(&STEP.replace("follower", "n1").replace("1s", "4m"));
    let mut drill = ChildGuard(
        staging.command(&format!("{drill} --yes")).stdout(Stdio::piped()).spawn().expect("the process should start"),
    );
    until("the fault", || {
        finish(&mut staging.command("status --context staging")).contains_all(&["isolate n1"]).then_some(())
    });
    staging.0.kill(2);
    staging.expect("submit SET a 1 --context staging --timeout 1m", 0, &[]);
    let report = std::io::read_to_string(drill.0.stdout.take().expect("the stream should be piped"))
        .expect("the output should be readable");
    assert!(report.starts_with("ABORTED") && report.contains("n2 failed") && !report.contains("advice"), "{report}");
}

#[test]
#[ignore = "real time"]
fn drill_that_cannot_restore_the_members_prints_the_command_that_does() {
    let mut staging = Staging::start();
    let step = STEP.replace("isolate follower", "delay n1>n2 10ms").replace("1s", "4m");
    let drill = staging.drill(&format!("{step}prepare = 'member demote n3'"));
    let mut drill = ChildGuard(
        staging.command(&format!("{drill} --yes")).stdout(Stdio::piped()).spawn().expect("the process should start"),
    );
    until("the fault", || finish(&mut staging.command("status --context staging")).contains_all(&["delay n1"]));

    // A learner that is down cannot be promoted.
    staging.0.kill(3);
    let report = std::io::read_to_string(drill.0.stdout.take().expect("the stream should be piped"))
        .expect("the output should be readable");
    assert!(!report.starts_with("HELD"), "{report}");
    let (_, advice) = report.split_once("the membership was not restored: run `raft-tui ").expect(&report);
    let (command, _) = advice.split_once('`').expect(&report);

    staging.0.start_node(3);
    staging.0.wait_ready(3);
    staging.expect("ctl wait converged --timeout 1m --context staging", 0, &[]);
    staging.expect(command, 0, &["n3 is a voter"]);
}

#[test]
#[ignore = "real time"]
fn node_that_wants_faults_cannot_join_a_cluster_that_forbids_them() {
    let nodes = Nodes::start(1, false);
    let join = format!("node --id 2 --listen 127.0.0.1:0 --control 127.0.0.1:0 --join {}", nodes.peer_address(1));
    let mut command = clean_command(PROGRAM);
    let output = finish(command.args(join.split(' ')).arg("--chaos").arg("--data-dir").arg(nodes.path("n2")));
    assert!(output.code != 0 && output.contains_all(&["without --chaos"]), "{output:?}");
}

#[test]
#[ignore = "needs curl"]
fn failing_probe_aborts_drill_and_probe_processes_exit() {
    if !require(&[Need::Program("curl")]) {
        return;
    }
    let staging = Staging::start();
    let server = TcpListener::bind("127.0.0.1:0").expect("the address should be free");
    let url = format!("http://{}", server.local_addr().expect("the socket should be bound"));
    std::thread::spawn(move || {
        for mut stream in server.incoming().flatten() {
            let head: String =
                BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            let _ = write!(stream, "HTTP/1.0 {} X\r\n\r\n", if head.contains("/up") { 200 } else { 503 });
        }
    });
    let marker = staging.0.path("hanging-probe").display().to_string();
    let drill = staging.drill(&format!(
        "steady_state = ['probe up == ok', 'probe down == failed', 'probe hangs == failed']\nabort_if = ['probe shop == failed']\n{}\
         [probe]\nup.url = '{url}/up'\ndown.url = '{url}/down'\nhangs.run = 'tail -F {marker} | cat'\n\
         shop = {{ run = '! \"$PROGRAM\" status | grep isolate', timeout = '1m' }}",
        STEP.replace("1s", "1m")
    ));
    staging.expect(
        &format!("{drill} --report out"),
        6,
        &["abort_if `probe shop == failed`", "probe down: 0 of", "longest failure: at least"],
    );
    let page = fs::read_to_string(staging.0.path("out/drill.html")).expect("the file should be readable");
    assert!(["probe shop is ok", "probe shop failed", "503"].iter().all(|text| page.contains(text)), "{page}");
    until("the probe's processes have ended", || pids_matching(&marker).is_empty().then_some(()));

    staging.expect(
        staging.drill(&format!("{STEP}[probe.shop]\nrun = 'no-such-program'")),
        7,
        &["probe shop cannot run"],
    );
    staging.expect(staging.drill(&format!("{STEP}after = ['probe shpo == ok']")), 77, &["there is no probe `shpo`"]);
}

#[test]
#[ignore = "real time"]
fn probe_that_no_condition_names_still_decides_the_verdict() {
    let staging = Staging::start();
    let contexts = fs::read_to_string(staging.0.path("contexts.toml")).expect("the file should be readable");
    let set_probe = |run: &str| {
        let text = format!("{contexts}\n[contexts.staging.probe.shop]\nrun = '{run}'\ntimeout = '1m'\nevery = '50ms'");
        fs::write(staging.0.path("contexts.toml"), text).expect("the file should be writable");
    };
    let step = STEP.replace("1s", "5s");
    let own = format!("steady_state = ['leaders == 1']\n{step}[probe.own]\nrun = 'true'\ntimeout = '1m'");

    // The application fails with the fault, and stays broken.
    set_probe("\"$PROGRAM\" status | grep -q isolate && touch broken; test ! -e broken");
    staging.expect(staging.drill(&own), 1, &["expected `probe shop == ok within 30s`"]);

    // It fails now and then, without any fault.
    set_probe("rmdir flaps || ! mkdir flaps");
    staging.expect(staging.drill(&own), 7, &["probe shop failed without any fault"]);

    // It fails only during the fault, about which the drill says nothing.
    set_probe("! \"$PROGRAM\" status | grep isolate");
    staging.expect(staging.drill(&own), 0, &["ok probe shop == ok", "ok probe own == ok"]);
}

#[test]
#[ignore = "real time"]
fn drill_is_inconclusive_if_alert_command_cannot_run_or_never_clears() {
    let staging = Staging::start();
    for (code, reason) in [(127, "could not run"), (1, "still reports an error")] {
        let alert = format!("{STEP}[alert]\nrun = 'mkdir once{code} || exit {code}'\nwithin = '10s'");
        staging.expect(staging.drill(&alert), 7, &[reason]);
    }
    let hanging = format!("{STEP}[alert]\nrun = 'mkdir hangs || sleep 600'\nwithin = '2s'");
    staging.expect(staging.drill(&hanging), 7, &["its first run was not finished"]);
}

#[test]
#[ignore = "real time"]
fn check_in_an_alert_does_not_remember_the_faults_of_the_drill() {
    let staging = Staging::start();
    let state = staging.0.path("state");
    let remembers = |line: &str| {
        let output = finish(staging.command(line).env_remove("RAFT_TUI_NO_PAST").env("XDG_STATE_HOME", &state));
        assert!(output.code <= 1, "{line}: {}", output.text);
        state.join("alert/raft-tui").exists()
    };
    let check = r#"XDG_STATE_HOME=$XDG_STATE_HOME/alert "$PROGRAM" check --expect 3"#;
    let alert = format!("{STEP}[alert]\nrun = '{check}; ! \"$PROGRAM\" status | grep isolate'\nwithin = '10s'");
    assert!(!remembers(staging.drill(&alert)));

    // Outside a drill, it does keep its readings.
    remembers("check --expect 3 --context staging");
    assert!(state.join("raft-tui").exists());
}

#[test]
#[ignore = "slow"]
fn reports_sanitize_drill_text_and_are_readable_in_ci() {
    let directory = tempfile::tempdir().expect("the temp dir should be created");
    let hostile = r#""::error::\u001b]2;x\u0007\n::warning::x \uFFFF""#;
    let text = format!("[drill]\nname = 'd'\nhypothesis = {hostile}\n{}note = {hostile}", STEP.replace("== 1", "== 0"));
    fs::write(directory.path().join("d.toml"), text).expect("the file should be writable");
    let line = format!("umask 022; '{PROGRAM}' drill run d.toml --simulated --seed 1 --repeat 2 --report out 2>&1");
    let output = finish(clean_command("sh").args(["-c", &line]).current_dir(directory.path())).stdout;
    assert!(output.starts_with("running on a new cluster of 5 simulated nodes"), "{output}");
    assert!(!output.contains('\x1b') && !output.lines().any(|line| line.trim().starts_with("::")), "{output}");
    let xml = fs::read_to_string(directory.path().join("out/junit.xml")).expect("the file should be readable");
    assert!(xml.contains("name=\"d (run 2)\"") && !xml.contains('\u{ffff}'), "{xml}");
    let mode = |name| fs::metadata(directory.path().join(name)).expect(name).permissions().mode() & 0o777;
    assert_eq!(["out", "out/junit.xml", "out/d.rtd"].map(mode), [0o755, 0o644, 0o600]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn drill_on_custom_state_machine_requires_probe() {
    let directory = tempfile::tempdir().expect("the temp dir should be created");
    let token = directory.path().join("token");
    let file = directory.path().join("d.toml");
    write_secret(&token, &format!("chaos ann {}\n", "5a".repeat(32)));
    let peers: Vec<_> = (1..).zip(free_ports(3)).map(|(id, port)| (id, format!("127.0.0.1:{port}"))).collect();
    let mut controls = Vec::new();
    for id in 1..=3 {
        let server =
            raft_tui::Server::builder().id(id).peers(peers.clone()).data_dir(directory.path().join(id.to_string()));
        let server = server
            .machine(Ledger::default)
            .bootstrap(true)
            .chaos(true)
            .token_file(&token)
            .start()
            .await
            .expect("startup should succeed");
        controls.push(server.control_address().to_string());
        tokio::spawn(server.run_until(std::future::pending()));
    }
    let probe =
        format!("after = ['probe app == ok']\n[probe.app]\nrun = '\"{PROGRAM}\" ctl wait leader'\ntimeout = '30s'");
    for (probe_section, code, text) in [("", 77, "use a [probe]"), (&probe, 0, "ok probe app == ok")] {
        fs::write(&file, format!("[drill]\nname = 'd'\nhypothesis = 'h'\n{STEP}{probe_section}"))
            .expect("the file should be writable");
        let mut drill = clean_command(PROGRAM);
        let output = finish(
            drill
                .args(["drill", "run", "--yes", "--endpoints", &controls.join(","), "--token-file"])
                .args([&token, &file]),
        );
        assert!(
            output.code == code && output.contains_all(&[text]) && !output.contains_all(&["linearizable"]),
            "{}",
            output.text
        );
    }
}
