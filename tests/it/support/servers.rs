//! Three real servers of NATS, Vault, Nomad or Consul, each on a loopback address of its own.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use raft_tui::engine::{EngineDescriptor, nats};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::command::{ChildGuard, CommandOutput, clean_command, finish, run_with};
use super::require::{Need, require, require_server};
use super::wait::{TIMEOUT, retry};

/// Turns off the update checks and cloud probes of Vault, Nomad and Consul, and of the libraries in them.
pub const OFFLINE: [(&str, &str); 3] = [
    ("CHECKPOINT_DISABLE", "1"),
    ("AWS_EC2_METADATA_DISABLED", "true"),
    ("SNOWFLAKE_DISABLE_PLATFORM_DETECTION", "true"),
];

const API_PORT: u16 = 24_200;
const PEER_PORT: u16 = 24_201;
/// The client port for NATS, and the gossip port for Nomad and Consul.
const CLIENT_OR_GOSSIP_PORT: u16 = 24_202;

/// Returns the server binary that `tests/servers.sh` fetched. Skips the test if it is missing.
pub fn program(engine: &'static EngineDescriptor) -> Option<PathBuf> {
    let name = engine.scheme;
    require_server(name, &name.replace("nats", "nats-server"))
}

/// Returns true if the current test runs in its own network namespace. Otherwise reruns the test in
/// a new namespace, asserts that it passes, and returns false.
pub fn is_isolated() -> bool {
    if std::env::var_os("RAFT_TUI_TEST_ISOLATED").is_some() {
        return true;
    }
    if !require(&[Need::UserNamespaces]) {
        return false;
    }
    let mut rerun = clean_command("unshare");
    rerun
        .args(["-rn", "sh", "-c", r#"ip link set lo up && exec "$@""#, "sh"])
        .arg(std::env::current_exe().expect("the test binary should have a path"));
    rerun.args(["--ignored", "--exact", std::thread::current().name().expect("the test thread should have a name")]);
    let output = finish(rerun.env("RAFT_TUI_TEST_ISOLATED", "1").env("CI", "1"));
    assert!(output.code == 0 && output.contains_all(&["1 passed"]), "{}", output.text);
    false
}

pub struct Servers {
    pub engine: &'static EngineDescriptor,
    subnet: String,
    members: Vec<Option<ChildGuard>>,
    /// The token for API requests that the test sends directly.
    pub root_token: String,
    /// The token that is passed to raft-tui.
    pub token: String,
    pub directory: TempDir,
}

impl Servers {
    pub fn start(engine: &'static EngineDescriptor) -> Option<Self> {
        static CLUSTERS: AtomicU32 = AtomicU32::new(0);
        let program = program(engine)?;
        let subnet = format!("127.{}.{}", 64 + std::process::id() % 190, CLUSTERS.fetch_add(1, Ordering::Relaxed));
        let directory = tempfile::tempdir().expect("the temp dir should be created");
        let mut servers =
            Self { engine, subnet, members: Vec::new(), root_token: String::new(), token: String::new(), directory };
        for member in 0..3 {
            let home = servers.directory.path().join(member.to_string());
            let (arguments, config) = servers.config(member, &home);
            let file = home.with_extension("json");
            std::fs::create_dir(&home)
                .and_then(|()| std::fs::write(&file, format!("{config:#}")))
                .expect("the file should be writable");
            let mut command = clean_command(&program);
            command.env_clear().env("HOME", home).envs(OFFLINE).args(arguments.split(' ')).arg(file);
            servers.members.push(Some(ChildGuard(
                command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the process should start"),
            )));
        }
        Some(servers)
    }

    /// Starts the servers in a private network namespace.
    ///
    /// Outside that namespace, this reruns the whole test in a child process inside it, and then
    /// returns `None`. It also returns `None` if the test is skipped.
    pub fn start_isolated(engine: &'static EngineDescriptor) -> Option<Self> {
        program(engine)?;
        is_isolated().then(|| Self::start(engine)).flatten()
    }

    /// Starts NATS with the streams ORDERS and EVENTS, and the consumer ORDERS/billing.
    pub fn nats() -> Option<Self> {
        let nats = Self::start(&nats::ENGINE)?;
        for name in ["ORDERS", "EVENTS"] {
            nats.request(&format!("STREAM.CREATE.{name}"), &json!({"name": name, "num_replicas": 3}));
        }
        nats.request(
            "CONSUMER.CREATE.ORDERS.billing",
            &json!({"stream_name": "ORDERS", "config": {"durable_name": "billing"}}),
        );
        nats.expect("check --expect 3", 0, &["4 groups: 0 critical, 0 warning, 4 ok"]);
        Some(nats)
    }

    fn config(&self, member: usize, data: &Path) -> (&'static str, Value) {
        let name = format!("s{member}");
        let host = self.host(member);
        let at = |port| format!("{host}:{port}");
        let all = |scheme, port| [0, 1, 2].map(|peer| format!("{scheme}{}:{port}", self.host(peer)));
        match self.engine.scheme {
            "nats" => (
                "-c",
                json!({
                    "server_name": name, "listen": at(CLIENT_OR_GOSSIP_PORT), "http": at(API_PORT), "jetstream": {"store_dir": data},
                    "cluster": {"name": "shop", "listen": at(PEER_PORT), "routes": all("nats://", PEER_PORT)},
                    "accounts": {"$SYS": {"users": [{"user": "admin", "password": "secret"}]}},
                }),
            ),
            "vault" => (
                "server -config",
                json!({
                    "disable_mlock": true, "api_addr": all("http://", API_PORT)[member],
                    "cluster_addr": all("https://", PEER_PORT)[member], "storage": {"raft": {"path": data, "node_id": name}},
                    "listener": {"tcp": {"address": at(API_PORT), "tls_disable": true}},
                }),
            ),
            "nomad" => (
                "agent -config",
                json!({
                    "name": name, "data_dir": data, "bind_addr": host, "disable_update_check": true, "acl": {"enabled": true},
                    "ports": {"http": API_PORT, "rpc": PEER_PORT, "serf": CLIENT_OR_GOSSIP_PORT},
                    "advertise": {"http": host, "rpc": host, "serf": host},
                    "server": {"enabled": true, "bootstrap_expect": 3,
                        "server_join": {"retry_join": all("", CLIENT_OR_GOSSIP_PORT), "retry_interval": "1s"}},
                    "consul": {"auto_advertise": false, "server_auto_join": false, "client_auto_join": false},
                }),
            ),
            "consul" => (
                "agent -config-file",
                json!({
                    "node_name": name, "data_dir": data, "bind_addr": host, "client_addr": host, "disable_update_check": true,
                    "server": true, "bootstrap_expect": 3, "retry_join": all("", CLIENT_OR_GOSSIP_PORT), "retry_interval": "1s",
                    "ports": {"http": API_PORT, "server": PEER_PORT, "serf_lan": CLIENT_OR_GOSSIP_PORT, "serf_wan": -1, "dns": -1},
                    // Otherwise the leader removes a dead server after a few seconds, while a test still expects it.
                    "autopilot": {"min_quorum": 3},
                    "primary_datacenter": "dc1", "acl": {"enabled": true, "default_policy": "deny"},
                }),
            ),
            other => panic!("no test configuration for {other}"),
        }
    }

    fn host(&self, member: usize) -> String {
        format!("{}.{}", self.subnet, member + 1)
    }

    pub fn addresses(&self) -> Vec<String> {
        (0..3).map(|member| format!("{}:{API_PORT}", self.host(member))).collect()
    }

    pub fn endpoints(&self) -> String {
        format!("{}://{}", self.engine.scheme, self.addresses().join(","))
    }

    pub fn kill(&mut self, member: usize) {
        self.members[member] = None;
    }

    fn send(&self, member: usize, port: u16, text: &str) -> std::io::Result<TcpStream> {
        let mut stream = TcpStream::connect((self.host(member), port))?;
        stream.set_read_timeout(Some(if port == API_PORT { TIMEOUT } else { Duration::from_secs(3) }))?;
        stream.write_all(text.as_bytes()).map(|()| stream)
    }

    /// Repeats a call such as `GET /v1/agent/self` until it succeeds.
    pub fn http(&self, member: usize, call: &str, body: &Value) -> Value {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let token = format!("X-{}-Token: {}", self.engine.scheme, self.root_token);
        let request = format!("{call} HTTP/1.0\r\n{token}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        retry(|| {
            let mut reply = String::new();
            self.send(member, API_PORT, &request)?.read_to_string(&mut reply)?;
            let parts = reply
                .split_once("\r\n\r\n")
                .filter(|(head, _)| head.starts_with("HTTP/1.0 2") || call.ends_with("health"));
            parts
                .map(|(_, body)| serde_json::from_str(body).unwrap_or_default())
                .ok_or_else(|| std::io::Error::other(format!("{call}: {reply}")))
        })
    }

    /// Repeats a call to the `JetStream` API until it succeeds.
    fn request(&self, subject: &str, body: &Value) {
        let text =
            format!("CONNECT {{}}\r\nSUB r 1\r\nPUB $JS.API.{subject} r {}\r\n{body}\r\n", body.to_string().len());
        retry(|| {
            let reply = BufReader::new(self.send(0, CLIENT_OR_GOSSIP_PORT, &text)?)
                .lines()
                .map_while(Result::ok)
                .find(|line| line.starts_with('{'));
            reply.filter(|reply| !reply.contains("\"error\"")).ok_or_else(|| std::io::Error::other(subject))
        });
    }

    pub fn run(&self, line: &str) -> CommandOutput {
        let environment = [("RAFT_TUI_ENDPOINTS", &*self.endpoints()), (self.engine.variables.token, &self.token)];
        run_with(&line.split(' ').collect::<Vec<_>>(), &environment)
    }

    /// Repeats a command until it exits with `code` and prints all `parts`.
    #[track_caller]
    pub fn expect(&self, line: &str, code: i32, parts: &[&str]) -> CommandOutput {
        retry(|| {
            let output = self.run(line);
            if output.code == code && output.contains_all(parts) {
                Ok(output)
            } else {
                Err(format!("exit code {}: {}", output.code, output.text))
            }
        })
    }

    /// Returns the indices of the three servers, starting with the leader.
    pub fn by_role(&self) -> [usize; 3] {
        let check = self.expect("check --expect 3 -o json", 0, &[]).json();
        let leader: usize = check["leader"]
            .as_str()
            .expect("there should be a leader")
            .trim_matches(|c: char| !c.is_ascii_digit())
            .parse()
            .expect("the number should parse");
        [0, 1, 2].map(|step| (leader + step) % 3)
    }
}
