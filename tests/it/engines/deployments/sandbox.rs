//! Runs deployments on real servers. Each runs in a child process with separate namespaces, so its
//! servers stop when it exits.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::Command;
use std::sync::Mutex;
use std::{env, fs, thread};

use clap::Parser;
use raft_tui::cli::commands::Endpoints;
use raft_tui::cli::connect::{Environment, engine_args};
use raft_tui::engine::EngineOptions;
use raft_tui::util::sync::lock;

use super::replies::{Replies, Settings, Tape};
use super::table::TABLES;
use crate::support::command::{CommandOutput, finish};
use crate::support::nodes::PROGRAM;
use crate::support::require::{Need, require, require_server};

/// The environment variable that tells the child process what to run.
const NAME_VARIABLE: &str = "RAFT_TUI_TEST_ROW";

/// What a child or its scripts print if the servers did not behave as the test assumes.
const PREMISE_FAILED: &str = "the premise does not hold";
const SETUP_ATTEMPTS: usize = 5;

const TOOLS: [&str; 9] = ["curl", "etcdctl", "haproxy", "jq", "mount", "nft", "openssl", "prlimit", "socat"];

/// Returns the name of what this process is to run, if it is a child.
pub fn name() -> Option<String> {
    env::var(NAME_VARIABLE).ok()
}

pub fn script(text: &str) -> CommandOutput {
    finish(Command::new("bash").args(["-o", "pipefail", "-euc", &format!(". \"$TABLES/lib.sh\"\n{text}")]))
}

pub fn must(text: &str) -> String {
    let ran = script(text);
    assert_eq!(ran.code, 0, "`{text}` failed: {}\n{}", ran.text, script("tail -n 4 ./?.log | cut -c-250").stdout);
    ran.stdout
}

/// Ends this child if the script fails. The parent then starts it again.
pub fn assume(premise: &str) {
    let ran = script(premise);
    assert_eq!(ran.code, 0, "{PREMISE_FAILED}: {}", ran.text);
}

pub fn wait_until_healthy() {
    must("wait_for console check --expect $MEMBERS");
}

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    endpoints: Endpoints,
}

/// Diagnoses the live cluster and saves the servers' replies.
pub fn record(name: &str, roles: &[String]) -> anyhow::Result<()> {
    let Flags { endpoints } = Flags::try_parse_from(must("echo raft-tui $FLAGS").split_whitespace())?;
    let cluster = endpoints.connect.resolve(&endpoints.endpoints, &Environment::default())?.cluster;
    let (scheme, addresses) = engine_args::parse_endpoints(&cluster.endpoints)?.expect("the row should name an engine");
    let members = must("printf $MEMBERS").parse()?;
    let tape = Tape::new(BTreeMap::new());
    let options =
        EngineOptions { interceptor: Some(tape.clone()), ..engine_args::options(&cluster, scheme, addresses)? };
    tokio::runtime::Runtime::new()?.block_on(super::outputs::diagnose(scheme.engine, options.clone(), members));
    let settings = Settings {
        addresses: options.addresses,
        fallback_addresses: options.fallback_addresses,
        has_tls: options.tls.is_some(),
        has_password: options.credentials.is_some(),
        has_token: options.token.is_some(),
        group: options.group,
        metrics_port: options.metrics_port,
        http_port: options.http_port,
        election_timeout: options.election_timeout,
        no_discover: options.no_discover,
    };
    let replies = Replies { roles: roles.to_vec(), members, settings, calls: lock(&tape.calls).clone() };
    let mut file = lz4_flex::frame::FrameEncoder::new(fs::File::create(Replies::path(name))?);
    file.write_all(&serde_json::to_vec(&replies)?)?;
    file.finish()?;
    Ok(())
}

/// Returns the command that reruns the current test for `ENGINE/DEPLOYMENT/…`, or `None` if the
/// server is not installed.
fn child(name: &str) -> Option<Command> {
    let engine = name.split('/').next()?;
    let release = env::var("SERVER").unwrap_or_else(|_| engine.replace("etcd", "etcd-3.5"));
    let server = if engine == "native" {
        PROGRAM.into()
    } else {
        require_server(&release, &engine.replace("nats", "nats-server"))?
    };
    let [server, console] = [server, PROGRAM.into()].map(|program| program.with_file_name("").display().to_string());
    let mut command = Command::new("unshare");
    command.args([
        "-rnmp",
        "--kill-child",
        "--mount-proc",
        "bash",
        "-ec",
        r#"mount -t tmpfs tmpfs /run; cd /run; "$@"; exit"#,
        "init",
    ]);
    command.arg(env::current_exe().expect("the test should have a path"));
    command.args(["--ignored", "--nocapture", "--exact", thread::current().name().expect("a test has a name")]);
    command.env_clear().envs(env::var_os("BLESS").map(|value| ("BLESS", value)));
    command.env("PATH", format!("{server}:{console}:/usr/bin:{}", env::var("PATH").unwrap_or_default()));
    command.envs([("HOME", "/run"), ("TABLES", TABLES), (NAME_VARIABLE, name)]);
    command.envs(["ENGINE", "DEPLOYMENT"].into_iter().zip(name.split('/')));
    Some(command)
}

struct Outcome {
    has_passed: bool,
    text: String,
}

fn run_child(command: &mut Command) -> Outcome {
    let mut attempt = 1;
    loop {
        let output = command.output().expect("unshare should start");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if !text.contains(PREMISE_FAILED) || attempt == SETUP_ATTEMPTS {
            return Outcome { has_passed: output.status.success() && text.contains("1 passed"), text };
        }
        attempt += 1;
    }
}

/// Reruns the current test in a child for each name, and passes each child's output to `done`.
/// Returns the names that failed, or `None` if something is not installed.
pub fn run_all(names: &[String], done: impl Fn(&str, &str) + Sync) -> Option<Vec<String>> {
    if !require(&[Need::UserNamespaces, Need::Strace, Need::Program("python3")]) || !require(&TOOLS.map(Need::Program))
    {
        return None;
    }
    let queue = Mutex::new(names.iter().rev().map(|name| Some((child(name)?, name))).collect::<Option<Vec<_>>>()?);
    let next = || lock(&queue).pop();
    let failed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..env::var("JOBS").map_or(3, |jobs| jobs.parse().expect("JOBS should be a number")) {
            scope.spawn(|| {
                while let Some((mut command, name)) = next() {
                    let Outcome { has_passed, text } = run_child(&mut command);
                    println!("{} {name}\n{text}", if has_passed { "PASS" } else { "FAIL" });
                    done(name, &text);
                    lock(&failed).extend((!has_passed).then(|| name.clone()));
                }
            });
        }
    });
    Some(std::mem::take(&mut lock(&failed)))
}
