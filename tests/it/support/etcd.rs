//! A cluster of real etcd processes, each on a loopback address of its own.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raft_tui::util::codec::base64;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::command::{ChildGuard, CommandOutput, clean_command, inject_sync_fault, run};
use super::relay::{self, Cuts};
use super::require::require_server;
use super::wait::{retry, until};

pub const CLIENT_PORT: u16 = 23_790;
pub const METRICS_PORT: u16 = 23_810;
/// A port without TLS for the test's own requests, which works even if the client port needs TLS.
pub const ADMIN_PORT: u16 = 23_795;
const RELAY_PORT: u16 = 23_800;
const PEER_PORT: u16 = 23_801;

/// Returns the etcd binary, which `$RAFT_TUI_ETCD` overrides. Skips the test if there is none.
pub fn program() -> Option<PathBuf> {
    std::env::var_os("RAFT_TUI_ETCD").map(PathBuf::from).or_else(|| require_server("etcd-3.5", "etcd"))
}

pub struct Etcd {
    program: PathBuf,
    /// The first three octets of the members' IP addresses.
    subnet: String,
    members: Vec<Option<ChildGuard>>,
    flags: Vec<String>,
    cuts: Arc<Cuts>,
    pub directory: TempDir,
}

/// A client that keeps writing until it is dropped.
pub struct Writer(Arc<AtomicBool>, Option<JoinHandle<()>>);

impl Drop for Writer {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
        let _ = self.1.take().map(JoinHandle::join);
    }
}

/// Sends a request over plain HTTP. Returns `None` if there is no JSON reply.
fn http(address: &str, path: &str, body: Option<&Value>) -> Option<Value> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
    let (method, body) = body.map_or(("GET", String::new()), |body| ("POST", body.to_string()));
    write!(stream, "{method} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
        .ok()?;
    let mut reply = String::new();
    stream.read_to_string(&mut reply).ok()?;
    serde_json::from_str(reply.split_once("\r\n\r\n")?.1).ok()
}

fn put(address: &str, bytes: usize) -> Option<Value> {
    http(address, "/v3/kv/put", Some(&json!({"key": base64(b"key"), "value": base64(&vec![b'v'; bytes])})))
}

impl Etcd {
    /// Prepares a cluster without starting it. Skips the test and returns `None` if etcd is
    /// missing.
    pub fn new() -> Option<Self> {
        static CLUSTERS: AtomicU32 = AtomicU32::new(0);
        let program = program()?;
        let subnet =
            format!("127.{}.{}", 64 + std::process::id() % 190, CLUSTERS.fetch_add(1, Ordering::Relaxed) % 256);
        let directory = tempfile::tempdir().expect("the temp dir should be created");
        Some(Self { program, subnet, members: Vec::new(), flags: Vec::new(), cuts: Arc::default(), directory })
    }

    /// Starts three members with the given flags.
    pub fn start(flags: &[&str]) -> Option<Self> {
        Some(Self::new()?.start_members(flags))
    }

    /// Starts the members. With `--cert-file`, their client port uses TLS.
    pub fn start_members(mut self, flags: &[&str]) -> Self {
        self.flags = flags.iter().map(ToString::to_string).collect();
        for member in 0..3 {
            self.add(member, 3, "new");
        }
        self.leader();
        self
    }

    fn add(&mut self, member: usize, cluster_size: usize, state: &str) {
        relay::start(self.address(member, RELAY_PORT), self.address(member, PEER_PORT), &self.cuts);
        self.members.push(Some(self.spawn(member, cluster_size, state)));
    }

    fn spawn(&self, member: usize, cluster_size: usize, state: &str) -> ChildGuard {
        let scheme = if self.flags.iter().any(|flag| flag.starts_with("--cert-file")) { "https" } else { "http" };
        let url = |port| format!("http://{}", self.address(member, port));
        let client = format!("{scheme}://{}", self.address(member, CLIENT_PORT));
        let has_http_port = self.flags.iter().any(|flag| flag.starts_with("--listen-client-http-urls"));
        let listen = if has_http_port { client.clone() } else { format!("{client},{}", url(ADMIN_PORT)) };
        let peers =
            (0..cluster_size).map(|peer| format!("{}=http://{}", Self::name(peer), self.address(peer, RELAY_PORT)));
        let mut command = clean_command(&self.program);
        command
            .env_clear()
            .env("ETCD_UNSUPPORTED_ARCH", "arm64")
            .args(["--name", &Self::name(member), "--data-dir"])
            .arg(self.directory.path().join(Self::name(member)))
            .args(["--listen-client-urls", &listen, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &url(PEER_PORT), "--initial-advertise-peer-urls", &url(RELAY_PORT)])
            .args(["--listen-metrics-urls", &url(METRICS_PORT), "--initial-cluster-state", state])
            .args(["--initial-cluster", &peers.collect::<Vec<_>>().join(",")])
            .args(self.flags.iter().map(|flag| flag.replace("{host}", &self.host(member))));
        ChildGuard(
            command
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .expect("the process should start"),
        )
    }

    pub fn name(member: usize) -> String {
        format!("cp-{}", ["a", "b", "c", "d"][member])
    }

    pub fn host(&self, member: usize) -> String {
        format!("{}.{}", self.subnet, member + 1)
    }

    pub fn address(&self, member: usize, port: u16) -> String {
        format!("{}:{port}", self.host(member))
    }

    pub fn endpoint(&self, member: usize) -> String {
        format!("etcd://{}", self.address(member, CLIENT_PORT))
    }

    /// Returns etcd's major, minor and patch version.
    pub fn version(&self) -> Vec<u32> {
        let output = clean_command(&self.program).arg("--version").output().expect("the command should run");
        let text = String::from_utf8_lossy(&output.stdout);
        let version = text.split_whitespace().nth(2).expect("etcd should print its version");
        version.split('.').map(|number| number.parse().expect("the number should parse")).collect()
    }

    /// Repeats a request to etcd's JSON gateway until it succeeds.
    pub fn post(&self, member: usize, path: &str, body: &Value) -> Value {
        let address = self.address(member, ADMIN_PORT);
        until(path, || http(&address, path, Some(body)).filter(|reply| reply.get("code").is_none()))
    }

    pub fn raft_status(&self, member: usize) -> Option<Value> {
        Some(http(&self.address(member, ADMIN_PORT), "/debug/vars", None)?["raft.status"].take())
    }

    /// Waits until all members agree on the leader, and returns the leader and one follower.
    pub fn leader(&self) -> (usize, usize) {
        until("all members follow one leader", || {
            let all: Vec<_> = (0..self.members.len()).map(|member| self.raft_status(member)).collect::<Option<_>>()?;
            let leader = all.iter().position(|status| status["raftState"] == "StateLeader")?;
            let agree =
                |status: &Value| status["lead"] == all[leader]["id"] && status["commit"] == all[leader]["commit"];
            all.iter().all(agree).then_some((leader, (leader + 1) % 3))
        })
    }

    /// Writes a value of `bytes` bytes, and returns whether etcd accepted it.
    pub fn put(&self, member: usize, bytes: usize) -> bool {
        put(&self.address(member, ADMIN_PORT), bytes).is_some_and(|reply| reply.get("header").is_some())
    }

    pub fn keep_writing(&self, member: usize) -> Writer {
        let stop = Arc::new(AtomicBool::new(false));
        let address = self.address(member, ADMIN_PORT);
        let stopped = Arc::clone(&stop);
        let write = move || {
            while !stopped.load(Ordering::Relaxed) {
                put(&address, 100);
                thread::sleep(Duration::from_millis(20));
            }
        };
        Writer(stop, Some(thread::spawn(write)))
    }

    pub fn peer_url(&self, member: usize) -> String {
        format!("http://{}", self.address(member, RELAY_PORT))
    }

    /// Starts a fourth member, which must already be in the member list. `flags` override the
    /// defaults.
    pub fn join(&mut self, flags: &str) {
        self.flags.extend(flags.split(' ').map(str::to_owned));
        self.add(3, 4, "new");
        self.flags.truncate(self.flags.len() - flags.split(' ').count());
    }

    pub fn add_learner(&mut self) {
        let request = json!({"peerURLs": [self.peer_url(3)], "isLearner": true});
        self.post(self.leader().0, "/v3/cluster/member/add", &request);
        self.add(3, 4, "existing");
    }

    pub fn kill(&mut self, member: usize) {
        self.members[member] = None;
    }

    pub fn restart(&mut self, member: usize) {
        self.members[member] = None;
        self.members[member] = Some(self.spawn(member, 3, "new"));
    }

    pub fn restart_with(&mut self, member: usize, flag: &str) {
        self.flags.push(flag.to_owned());
        self.restart(member);
        self.flags.pop();
    }

    fn pid(&self, member: usize) -> u32 {
        self.members[member].as_ref().expect("the node should be running").0.id()
    }

    pub fn signal(&self, member: usize, signal: Signal) {
        let pid = Pid::from_raw(self.pid(member).cast_signed()).expect("the pid should be valid");
        kill_process(pid, signal).expect("the signal should be sent");
    }

    /// Blocks all traffic on the given links, and unblocks all other links.
    pub fn cut(&self, links: &[(usize, usize)]) {
        let link = |(from, to): &(usize, usize)| (self.address(*from, RELAY_PORT), self.address(*to, RELAY_PORT));
        *self.cuts.lock().expect("the mutex should not be poisoned") = links.iter().map(link).collect();
    }

    /// Delays every disk sync of `member` by `delay`. Dropping the returned guard ends the fault.
    pub fn delay_syncs(&self, member: usize, delay: Duration) -> ChildGuard {
        inject_sync_fault(self.pid(member), &format!("delay_enter={}", delay.as_micros()))
    }

    /// Repeats a subcommand against one member until `expected` accepts the output. Each attempt
    /// starts a new process.
    pub fn until(&self, member: usize, arguments: &[&str], expected: impl Fn(&CommandOutput) -> bool) -> CommandOutput {
        run_until(&[arguments, &["--endpoints", &self.endpoint(member)]].concat(), expected)
    }
}

/// Repeats a subcommand until `expected` accepts the output.
pub fn run_until(arguments: &[&str], expected: impl Fn(&CommandOutput) -> bool) -> CommandOutput {
    let started = Instant::now();
    retry(|| {
        let output = run(arguments);
        println!("{:.1?} {}: {} {}", started.elapsed(), arguments[0], output.code, output.text);
        if expected(&output) {
            return Ok(output);
        }
        Err(format!("{arguments:?}: {output:?}"))
    })
}
