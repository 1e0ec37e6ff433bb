//! Gives a marked secret through every flag, variable, address and file that can carry one, and
//! searches for it in what reaches a wrong port, in all output, and in every file that is written.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use raft_tui::recording::Recording;
use raft_tui::util::sync::lock;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use super::mock_cluster::{MEMBERS, MockCluster, Setup};
use super::secrets::{CREDENTIALS, SECRET, SEED, program, write_files};
use crate::support::command::{ChildGuard, CommandOutput, finish};
use crate::support::nodes::{Nodes, write_secret};
use crate::support::ports::{accept, free_port};
use crate::support::proxy;
use crate::support::wait::eventually;

/// Unlike [`SECRET`], it does not look like a token, so no filter can recognize it.
const PASSWORD: &str = "opensesame0123456789opensesame";

const REDIRECT: &[u8] =
    b"HTTP/1.1 308 Permanent Redirect\r\nLocation: https://example.com/\r\nContent-Length: 0\r\n\r\n";

/// What other servers reply to a request in clear text: TLS ports of Go and nginx, a TLS alert, a
/// redirect to TLS, and unrelated web servers.
const WRONG_REPLIES: [&[u8]; 6] = [
    b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n",
    b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 45\r\n\r\nThe plain HTTP request was sent to HTTPS port",
    b"\x15\x03\x03\x00\x02\x02\x32",
    REDIRECT,
    b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}",
    b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n",
];

/// Mistakes that put a secret where none belongs. `%` is the password, and `@@` a closed port.
const MISTAKES: &[&str] = &[
    "status vault://ann:%@@@",
    "check --expect 1 vault://ann:%@@@",
    "etcd://ann:%@@@",
    "status --endpoints ann:%@@@",
    "attach nats://%@@@",
    "status --prxy=socks5://ann:%@@@",
    "status etcd://@@ --proxy https://ann:%@@@",
    "status etcd://@@ --proxy ann:%@@@",
    "status etcd://@@ --user root:%",
    "status etcd://@@ --user root:% ETCDCTL_PASSWORD=other",
    "status etcd://@@ --user root --password-file %",
    "status etcd://@@ --user root --password=%",
    "status etcd://@@ --user root --password %",
    "status vault://@@ --token-file %",
    "status vault://@@ --token %",
    "status @@ --token-file %",
    "status @@ RAFT_TUI_TOKEN_FILE=%",
    "status @@ --token-file mistakes.toml",
    "status RAFT_TUI_ENDPOINTS=consul://ann:%@@@",
    "status vault:// VAULT_ADDR=https://ann:%@@@",
    "status nats:// NATS_URL=nats://ann:%@@@",
    "status etcd:// ETCDCTL_ENDPOINTS=https://ann:%@@@",
    "status vault://@@ VAULT_PROXY_ADDR=ftp://ann:%@@@",
    "status consul://@@ CONSUL_HTTP_TOKEN_FILE=%",
    "status nomad://@@ NOMAD_HTTP_AUTH=ann:%",
    "status vault+tls://@@ --tls-cert cert.pem --tls-key %",
    "ctl step-down --access operator --arm test --endpoints nats://@@ NATS_NKEY=%",
    "ctl step-down --access operator --arm test --endpoints nats://@@ NATS_CREDS=%",
    "ctl step-down --access operator --arm test --endpoints nats://@@ --creds %",
    "context set db --endpoints nats://@@ --token-file %",
    "context set db --endpoints nats://@@ --creds %",
    "context set db --endpoints etcd://@@ --user root --password-file %",
    "context set db --endpoints etcd://@@ --user root:%",
    "context set db --endpoints etcd://ann:%@@@",
    "context set db --endpoints etcd://@@ --proxy socks5://ann:%@@@",
    "context list RAFT_TUI_CONFIG=edited.toml",
    "context show RAFT_TUI_CONFIG=edited.toml",
    "status RAFT_TUI_CONFIG=edited.toml",
    "config check edited.toml",
    "config check mistakes.toml",
    "status RAFT_TUI_CONFIG=mistakes.toml",
    "node --id 1 --data-dir n1 --listen @@ --control @@ --join ann:%@@@",
    "node --id 1 --data-dir n1 --listen @@ --control @@ --peers 1=https://ann:%@@@",
    "node --id 1 --data-dir n1 --listen @@ --control @@ --peers 1=@@ --bootstrap --token-file %",
];

/// A directory with the inputs. It is also the home of everything that the program writes.
struct Bench {
    dir: TempDir,
    inputs: BTreeSet<PathBuf>,
    secrets: Vec<String>,
}

impl Bench {
    fn new(inputs: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().expect("the temp dir should be created");
        write_files(dir.path()).expect("the files should be written");
        for (name, text) in inputs {
            write_secret(&dir.path().join(name), &text.replace('%', PASSWORD));
        }
        let proxy_login = STANDARD.encode(format!("ann:{PASSWORD}"));
        let secrets = [SECRET, SEED, PASSWORD, &proxy_login].map(str::to_owned).into();
        Self { inputs: files(dir.path()), dir, secrets }
    }

    fn command(&self, line: &str) -> Command {
        let dir = self.dir.path();
        let mut command = program(dir, &format!("RAFT_TUI_CONFIG=contexts.toml {}", line.replace('%', PASSWORD)));
        command.env("XDG_STATE_HOME", dir.join("state")).env("TMPDIR", dir).stdin(Stdio::null());
        command
    }

    #[track_caller]
    fn assert_clean(&self, place: &str, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes);
        assert!(!self.secrets.iter().any(|secret| text.contains(secret)), "{place} has the secret: {text:.2000}");
    }

    fn run(&self, line: &str) -> CommandOutput {
        let output = finish(&mut self.command(line));
        self.assert_clean(&format!("the output of `{line}`"), output.text.as_bytes());
        output
    }

    /// Searches every file that has been written, and returns their number.
    fn search_files(&self) -> usize {
        let written = &files(self.dir.path()) - &self.inputs;
        for path in &written {
            let bytes = fs::read(path).expect("the file should be readable");
            self.assert_clean(&path.display().to_string(), &bytes);
            // A recording is compressed.
            for block in Recording::read(path, &bytes).into_iter().flat_map(|loaded| loaded.recording.blocks) {
                self.assert_clean(&path.display().to_string(), format!("{:?}", block.records()).as_bytes());
            }
        }
        written.len()
    }
}

fn files(dir: &Path) -> BTreeSet<PathBuf> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(dir).expect("the directory should be readable").flatten() {
        if entry.path().is_dir() {
            found.extend(files(&entry.path()));
        } else {
            found.insert(entry.path());
        }
    }
    found
}

/// A server that gives one reply to everything, and keeps what it receives.
struct WrongPort {
    port: u16,
    /// The bytes of each request.
    received: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl WrongPort {
    fn start(runtime: &Runtime, reply: &'static [u8]) -> Self {
        let port = free_port();
        let listener = runtime.block_on(TcpListener::bind(("127.0.0.1", port))).expect("the port should be free");
        let received = Arc::new(Mutex::new(Vec::new()));
        let kept = Arc::clone(&received);
        runtime.spawn(async move {
            loop {
                tokio::spawn(Self::answer(accept(&listener).await, reply, Arc::clone(&kept)));
            }
        });
        Self { port, received }
    }

    /// Answers each request of a connection. It keeps the connection open if the reply says so, as HTTP/1.1 does.
    async fn answer(mut stream: TcpStream, reply: &[u8], received: Arc<Mutex<Vec<Vec<u8>>>>) {
        let text = String::from_utf8_lossy(reply);
        let stays_open = text.starts_with("HTTP/1.1") && !text.contains("Connection: close");

        let mut bytes = vec![0; 4_096];
        while let Ok(length @ 1..) = stream.read(&mut bytes).await {
            lock(&received).push(bytes[..length].to_vec());
            let _ = stream.write_all(reply).await;
            if !stays_open {
                let _ = stream.shutdown().await;
            }
        }
    }
}

/// Runs a console until it has sent that many requests, and searches what the port has received.
fn try_wrong_port(bench: &Bench, wrong: &WrongPort, line: &str, requests: usize) {
    let mut command = bench.command(line);
    let log = fs::File::options().create(true).append(true).open(bench.dir.path().join("output"));
    let log = log.expect("the file should be created");
    command.stderr(log.try_clone().expect("the file should be shared")).stdout(log);
    let mut console = ChildGuard(command.spawn().expect("the program should start"));
    eventually!(lock(&wrong.received).len() >= requests || !matches!(console.0.try_wait(), Ok(None)), "{line}");
    drop(console);

    let received = std::mem::take(&mut *lock(&wrong.received));
    assert!(!received.is_empty(), "`{line}` did not try the port");
    bench.assert_clean(&format!("what `{line}` sent"), &received.concat());
}

/// The first round of polls needs no token. Its answers must not clear a connection for the later rounds.
#[test]
fn no_token_follows_on_a_connection_that_a_redirect_keeps_open() {
    let runtime = Runtime::new().expect("the runtime should start");
    let bench = Bench::new(&[]);
    for engine in ["nomad", "consul"] {
        let wrong = WrongPort::start(&runtime, REDIRECT);
        try_wrong_port(&bench, &wrong, &format!("watch {engine}://127.0.0.1:{} --token-file secret", wrong.port), 60);
    }
}

#[test]
#[ignore = "real time"]
fn no_secret_reaches_a_port_that_is_not_a_plain_server_of_its_kind() {
    let runtime = Runtime::new().expect("the runtime should start");
    let sweep = |reply: &'static [u8]| {
        let bench = Bench::new(&[]);
        let wrong = WrongPort::start(&runtime, reply);
        let port = wrong.port;
        let proxy = proxy::start(&runtime, move |_, _| port).replace("%40", "@");
        let routes = [String::new(), format!("--proxy socks5://{proxy}"), format!("--proxy http://{proxy}")];
        let mut lines = Vec::new();
        for ((engine, credential), route) in CREDENTIALS.into_iter().zip(routes.iter().cycle()) {
            lines.push(format!("watch --access operator {engine}://127.0.0.1:{port} {credential} {route}"));
        }
        // In reply to CONNECT, 401 is how some proxies ask for their login.
        let schemes = if reply.starts_with(b"HTTP/1.1 401") { &["socks5"][..] } else { &["http", "socks5"] };
        for scheme in schemes {
            let proxy = format!("{scheme}://ann:%@127.0.0.1:{port}");
            lines.push(format!("watch vault://127.0.0.1:1 --proxy {proxy}"));
            lines.push(format!("watch vault://127.0.0.1:1 VAULT_PROXY_ADDR={proxy}"));
            lines.push(format!("watch 127.0.0.1:1 --proxy {} RAFT_TUI_PROXY_PASSWORD=%", proxy.replace(":%", "")));
        }
        for line in &lines {
            try_wrong_port(&bench, &wrong, line, 4);
        }
        bench.search_files();
        lines.len()
    };
    let runs: usize = std::thread::scope(|scope| {
        let sweeps = WRONG_REPLIES.map(|reply| scope.spawn(move || sweep(reply)));
        sweeps.into_iter().map(|sweep| sweep.join().expect("no secret should leak")).sum()
    });
    println!("{runs} runs against {} kinds of wrong port", WRONG_REPLIES.len());
}

#[test]
fn no_mistake_prints_or_saves_a_secret() {
    let edited = "current = 'db'\n[contexts.db]\nendpoints = ['etcd://ann:%@127.0.0.1']\nuser = 'root:%'\n\
                  token_file = '%'\nproxy = 'socks5://ann:%@127.0.0.1'\n\
                  hooks.crash = { run = ['curl', '-u', 'ann:%'], undo = ['true'] }\n";
    let bench = Bench::new(&[("edited.toml", edited), ("mistakes.toml", "[contexts.db]\npassword = '%'\ntoken = %\n")]);
    let closed = format!("127.0.0.1:{}", free_port());
    for mistake in MISTAKES {
        let line = mistake.replace("@@@", &format!("@{closed}")).replace("@@", &closed);
        let output = bench.run(&format!("{line} RAFT_TUI_TIMEOUT=100ms"));
        assert!(!output.text.is_empty(), "{line}");
        assert_eq!(output.code == 0, line.starts_with("context") && line.contains("edited"), "{line}: {output:?}");
    }
    assert!(!bench.dir.path().join("contexts.toml").exists());
    println!("{} mistakes, {} files", MISTAKES.len(), bench.search_files());
}

/// Runs the commands that describe a cluster or write a file about it. Returns their number.
fn use_cluster(bench: &Bench, settings: &str) -> usize {
    // `context set` takes only flags, so the variables stay beside every command.
    let (variables, flags): (Vec<_>, Vec<_>) =
        settings.split_whitespace().partition(|word| word.starts_with(char::is_uppercase));
    let saved = bench.run(&format!("context set db --access operator {}", flags.join(" ")));
    assert_eq!(saved.code, 0, "{saved:?}");
    let commands = [
        "context show",
        "config check",
        "status -o json",
        "why lag",
        "ctl --dry-run step-down",
        "attach --plain --log-level trace --log-file log",
        "watch --record recorder --for 500ms",
        "export recorder --html page.html --md page.md --svg screen.svg --script script",
    ];
    for command in commands {
        bench.run(&format!("{command} {}", variables.join(" ")));
    }
    assert!(bench.dir.path().join("page.html").exists(), "{settings}: nothing was recorded");
    commands.len()
}

#[test]
#[ignore = "real time"]
fn no_output_or_file_holds_a_secret_that_is_in_use() {
    let use_mock = |(engine, credential): &(&str, &str)| {
        let bench = Bench::new(&[]);
        let cluster = MockCluster::start(engine, Setup::default());
        let runs = use_cluster(&bench, &format!("--endpoints {engine}://{} {credential}", cluster.addresses(MEMBERS)));
        let is_used = cluster.received().iter().any(|request| request.text.contains(SECRET));
        assert!(is_used || *engine == "nats", "{engine} has not got {credential}");
        (runs, bench.search_files())
    };
    let mut counts: Vec<_> = std::thread::scope(|scope| {
        let halves = CREDENTIALS.chunks(7).map(|half| scope.spawn(|| half.iter().map(use_mock).collect::<Vec<_>>()));
        halves.collect::<Vec<_>>().into_iter().flat_map(|half| half.join().expect("no secret should leak")).collect()
    });

    let nodes = Nodes::start(1, &[]);
    let tokens = fs::read_to_string(nodes.path("tokens")).expect("the file should be readable");
    let mut bench = Bench::new(&[("tokens", &tokens)]);
    bench.secrets.extend(tokens.lines().filter_map(|line| line.rsplit(' ').next()).map(str::to_owned));
    counts.push((
        use_cluster(&bench, &format!("--endpoints {} --token-file tokens", nodes.endpoints())),
        bench.search_files(),
    ));
    bench.assert_clean("the node's log", nodes.log(1).as_bytes());

    let (runs, files): (Vec<_>, Vec<_>) = counts.into_iter().unzip();
    println!("{} runs, {} files", runs.iter().sum::<usize>(), files.iter().sum::<usize>());
}

#[test]
#[ignore = "real time"]
fn drill_report_holds_no_secret_of_its_commands_and_no_output_of_a_probe() {
    let drill = "[drill]\nname = 'x'\nhypothesis = 'y'\nnodes = 3\n\
                 steady_state = ['probe app == failed']\n# mysql -p%\n\
                 [probe.app]\nrun = 'OWN_TOKEN=x%x; : -a %; cat secret; echo $OWN_TOKEN cannot reach https://ann:%@db/% $APP_PASSWORD $ETCDCTL_USER $(cat $RAFT_TUI_TOKEN_FILE) >&2; exit 1'\n\
                 [alert]\nrun = 'TOKEN=% true -p% https://ann:%@monitor/?apikey=% -H \"Authorization: Bearer %\"'\nwithin = '1s'\n\
                 [[step]]\nfault = 'crash leader'\nttl = '1s'\nexpect = ['leaders == 1 within 1s']\n";
    let bench = Bench::new(&[("drill.toml", drill)]);
    let run = "drill run drill.toml --processes -n 3 PATH=/usr/bin:/bin APP_PASSWORD=% ETCDCTL_USER=root:other-secret";
    for flag in ["--dry-run", "--report out"] {
        let output = bench.run(&format!("{run} {flag}"));
        assert!(
            output.contains_all(&["(hidden) cannot reach (hidden) (hidden) root:(hidden) chaos console (hidden)"]),
            "{output:?}"
        );
    }
    assert!(bench.search_files() >= 4);
}
