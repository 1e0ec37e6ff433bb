//! Runs the `three_processes` example, which has a custom state machine, and injects faults into it
//! with `raft-tui attach`.

use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::SystemTime;

use crate::support::command::clean_command;
use crate::support::nodes::PROGRAM;
use crate::support::ports::free_ports;
use crate::support::program::Program;
#[cfg(target_os = "linux")]
use crate::support::wait::{TIMEOUT, retry_async};

fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().and_then(|file| file.modified()).ok()
}

/// Returns the path of an example's binary. Cargo builds the examples only if its own arguments
/// select no tests, so this fails if the binary is missing or older than one of its sources.
pub(super) fn example(name: &str) -> PathBuf {
    const ADVICE: &str = "the example should be up to date: run `cargo test --no-run` first";
    let example = Path::new(PROGRAM).with_file_name("examples").join(name);
    // Cargo lists the sources as a rule for make, with a backslash before each space in a path.
    let rule = std::fs::read_to_string(example.with_extension("d")).expect(ADVICE);
    for source in rule.replace("\\ ", "\0").split_whitespace().skip(1) {
        let source = PathBuf::from(source.replace('\0', " "));
        assert!(modified(&source) <= modified(&example), "{} has changed; {ADVICE}", source.display());
    }
    example
}

/// Returns a `BASE_PORT` for which all ports that the example uses are free.
fn free_base() -> u16 {
    free_ports(14)[0]
}

struct Servers {
    dir: tempfile::TempDir,
    base: u16,
    children: [Option<Child>; 3],
}

impl Servers {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("the temp dir should be created");
        let tokens = dir.path().join("tokens");
        let mut options = std::fs::OpenOptions::new();
        let file = options.create_new(true).write(true).mode(0o600).open(tokens).expect("the file should be created");
        std::io::Write::write_all(&mut &file, format!("chaos carl {}\n", "33".repeat(32)).as_bytes())
            .expect("the file should be writable");
        let mut servers = Self { dir, base: free_base(), children: [None, None, None] };
        for id in 1..=3 {
            servers.run(id, &["--bootstrap"]);
        }
        servers
    }

    fn command(&self) -> Command {
        let mut command = clean_command(example("three_processes"));
        command.current_dir(self.dir.path()).env("BASE_PORT", self.base.to_string()).env("TOKEN_FILE", "tokens");
        command
    }

    fn run(&mut self, id: usize, extra_args: &[&str]) {
        let child = self
            .command()
            .arg(id.to_string())
            .args(extra_args)
            .stdout(Stdio::null())
            .spawn()
            .expect("the process should start");
        self.children[id - 1] = Some(child);
    }

    /// Kills a node if it is still running, and reaps the process.
    fn kill(&mut self, id: usize) {
        if let Some(mut child) = self.children[id - 1].take() {
            let _ = child.kill();
            child.wait().expect("the process should exit");
        }
    }

    fn attach(&self) -> Program {
        let addresses: Vec<_> = (11..=13).map(|port| format!("127.0.0.1:{}", self.base + port)).collect();
        let tokens: &Path = &self.dir.path().join("tokens");
        let mut command = clean_command(PROGRAM);
        command.args(["attach", "--json", &addresses.join(","), "--token-file"]).arg(tokens);
        Program::spawn(&mut command)
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for id in 1..=3 {
            self.kill(id);
        }
    }
}

/// Asks the example's state machine to reserve five names. Returns the names that it granted.
fn reserve_names(console: &mut Program, round: &str) -> Vec<String> {
    let names = (0..5).map(|id| format!("{round}-{id}"));
    let taken: Vec<_> = names.filter(|name| console.request(&format!("submit {name}"))["reply"] == "yours").collect();
    assert!(!taken.is_empty(), "{round}: nothing was acknowledged; recent output: {:#?}", console.recent_output());
    taken
}

fn node_id(node: &str) -> usize {
    node.trim_start_matches('n').parse().expect("the number should parse")
}

#[test]
#[ignore = "real time"]
fn custom_state_machine_keeps_acknowledged_writes_under_faults() {
    let mut servers = Servers::start();
    let mut console = servers.attach();
    console.leader();
    console.request_ok("arm drill 10m a test");
    let mut taken = reserve_names(&mut console, "first");
    // The console does not know this state machine's syntax, so the error must come from a node.
    let refused = console.request("submit two words");
    let text = refused["text"].as_str().expect("the field should be a string");
    assert!(text.ends_with("a name is one word, such as `submit alice`"), "{refused}");
    assert_eq!(console.request("submit FIRST-0")["reply"], "taken");

    let killed = node_id(&console.leader());
    servers.kill(killed);
    taken.extend(reserve_names(&mut console, "killed"));
    servers.run(killed, &[]);
    console.request_ok("wait converged");

    console.request_ok("isolate leader");
    taken.extend(reserve_names(&mut console, "partitioned"));
    console.request_ok("heal");
    console.request_ok("wait converged");

    let crashed = node_id(&console.leader());
    console.request_ok(&format!("crash n{crashed}"));
    servers.kill(crashed);
    servers.run(crashed, &[]);
    taken.extend(reserve_names(&mut console, "crashed"));
    console.request_ok("wait converged");

    for name in &taken {
        assert_eq!(console.value(&format!("read {name}")), "taken", "{name} should not be lost");
    }
    assert_eq!(console.value("read nobody"), "free");
    let client = servers.command().args(["take", &taken[0]]).output().expect("the command should run");
    assert!(String::from_utf8_lossy(&client.stdout).contains("taken"), "{client:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
#[cfg(target_os = "linux")]
async fn custom_state_machine_is_refused_more_data_before_it_runs_out_of_memory() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let mut servers = Servers { dir, base: free_base(), children: [None, None, None] };
    for id in 1..=3 {
        let mut command = clean_command("sh");
        command.args(["-c", "ulimit -d 300000; exec \"$0\" $1 --bootstrap"]).arg(example("three_processes"));
        command.arg(id.to_string()).current_dir(servers.dir.path()).stdout(Stdio::null());
        command.env("BASE_PORT", servers.base.to_string()).env("TOKIO_WORKER_THREADS", "2");
        servers.children[id - 1] = Some(command.spawn().expect("the process should start"));
    }
    let addresses = (11..=13).map(|port| format!("127.0.0.1:{}", servers.base + port));
    let builder = raft_tui::Client::builder(addresses).client_timeout(TIMEOUT);
    let client = retry_async(async || builder.clone().connect().await).await;

    let mut names = 0;
    let error = loop {
        match client.submit(format!("{names:060000}")).await {
            Ok(_) => names += 1,
            Err(error) => break error,
        }
    };
    let text = error.to_string();
    assert!(error.kind() == raft_tui::ErrorKind::NoSpace && names > 600, "after {names} names: {text}");
    assert!(text.contains("raise the memory limit") && text.contains("adds_data"), "{text}");
    assert_eq!(client.read(format!("{:060000}", names - 1)).await.expect("reads should continue"), "taken");
    for child in servers.children.iter_mut().flatten() {
        assert_eq!(child.try_wait().expect("the status should be available"), None);
    }
}
