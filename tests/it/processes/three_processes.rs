//! The example `three_processes` as its readers run it: somebody's own machine, in three processes, watched and broken by
//! `raft-tui attach`.

use std::net::TcpListener;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::support::program::Program;

/// When a file, or the newest file below a directory, was last changed.
fn modified(path: &Path) -> Option<std::time::SystemTime> {
    match path.read_dir() {
        Ok(entries) => entries.flatten().filter_map(|entry| modified(&entry.path())).max(),
        Err(_) => path.metadata().and_then(|file| file.modified()).ok(),
    }
}

/// `cargo test` builds the examples, `cargo test --test it` does not; an older one may not understand this console.
pub(super) fn example(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("a test has a file");
    let profile = test.ancestors().nth(2).expect("tests are in target/PROFILE/deps");
    let example = profile.join("examples").join(name);
    let sources =
        ["src", "examples", "Cargo.lock"].map(|name| modified(&Path::new(env!("CARGO_MANIFEST_DIR")).join(name)));
    if sources.iter().any(|source| modified(&example) < *source) {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["build", "--quiet", "--example", name]);
        cargo.arg("--target-dir").arg(profile.parent().expect("target"));
        // What cargo tells this test of its package would make it build some dependencies anew.
        for (name, _) in
            std::env::vars().filter(|(name, _)| name.starts_with("CARGO_PKG_") || name.contains("MANIFEST"))
        {
            cargo.env_remove(name);
        }
        if cfg!(feature = "mutants") {
            cargo.args(["--features", "mutants"]);
        }
        if !profile.ends_with("debug") {
            cargo.arg("--profile").args(profile.file_name());
        }
        assert!(cargo.status().expect("cargo runs").success(), "the example builds");
    }
    example
}

/// A port after which those are free that the example takes.
fn free_base() -> u16 {
    let free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let candidate = || TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr()).expect("a port").port();
    let fits = |base: &u16| *base < u16::MAX - 13 && (1..=3).all(|id| free(base + id) && free(base + 10 + id));
    std::iter::repeat_with(candidate).find(fits).expect("some are free")
}

struct Servers {
    folder: tempfile::TempDir,
    base: u16,
    children: [Option<Child>; 3],
}

impl Servers {
    fn start() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let tokens = folder.path().join("tokens");
        let mut options = std::fs::OpenOptions::new();
        let file = options.create_new(true).write(true).mode(0o600).open(tokens).expect("a new file");
        std::io::Write::write_all(&mut &file, format!("chaos carl {}\n", "33".repeat(32)).as_bytes()).expect("written");
        let mut servers = Self { folder, base: free_base(), children: [None, None, None] };
        for id in 1..=3 {
            servers.run(id, &["--bootstrap"]);
        }
        servers
    }

    fn command(&self) -> Command {
        let mut command = Command::new(example("three_processes"));
        command.current_dir(self.folder.path()).env("BASE_PORT", self.base.to_string()).env("TOKEN_FILE", "tokens");
        command
    }

    fn run(&mut self, id: usize, more: &[&str]) {
        let child = self.command().arg(id.to_string()).args(more).stdout(Stdio::null()).spawn().expect("it starts");
        self.children[id - 1] = Some(child);
    }

    /// SIGKILL, where it has not ended by itself.
    fn kill(&mut self, id: usize) {
        if let Some(mut child) = self.children[id - 1].take() {
            let _ = child.kill();
            child.wait().expect("it ends");
        }
    }

    fn attach(&self) -> Program {
        let addresses: Vec<_> = (11..=13).map(|port| format!("127.0.0.1:{}", self.base + port)).collect();
        let tokens: &Path = &self.folder.path().join("tokens");
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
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

/// Takes some names; gives those that were acknowledged.
fn take(console: &mut Program, round: &str) -> Vec<String> {
    let names = (0..5).map(|number| format!("{round}-{number}"));
    let taken: Vec<_> = names.filter(|name| console.ask(&format!("submit {name}"))["reply"] == "yours").collect();
    assert!(!taken.is_empty(), "{round}: nothing was acknowledged; heard last: {:#?}", console.last());
    taken
}

fn number(node: &str) -> usize {
    node.trim_start_matches('n').parse().expect("a number")
}

#[test]
fn somebody_elses_machine_keeps_what_was_acknowledged() {
    let mut servers = Servers::start();
    let mut console = servers.attach();
    console.leader();
    console.good("arm drill 10m a test");
    let mut taken = take(&mut console, "first");
    // Only the nodes know how this machine's commands are written.
    let refused = console.ask("submit two words");
    let text = refused["text"].as_str().expect("a sentence");
    assert!(text.ends_with("a name is one word, such as `submit alice`"), "{refused}");
    assert_eq!(console.ask("submit FIRST-0")["reply"], "taken");

    let killed = number(&console.leader());
    servers.kill(killed);
    taken.extend(take(&mut console, "killed"));
    servers.run(killed, &[]);
    console.good("wait converged");

    console.good("isolate leader");
    taken.extend(take(&mut console, "partitioned"));
    console.good("heal");
    console.good("wait converged");

    let crashed = number(&console.leader());
    console.good(&format!("crash n{crashed}"));
    servers.kill(crashed);
    servers.run(crashed, &[]);
    taken.extend(take(&mut console, "crashed"));
    console.good("wait converged");

    for name in &taken {
        assert_eq!(console.value(&format!("read {name}")), "taken", "{name} was acknowledged");
    }
    assert_eq!(console.value("read nobody"), "free");
    let client = servers.command().args(["take", &taken[0]]).output().expect("it ends");
    assert!(String::from_utf8_lossy(&client.stdout).contains("taken"), "{client:?}");
}
