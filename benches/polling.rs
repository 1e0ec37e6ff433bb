//! Measures the traffic of `raft-tui watch` on three etcd members, and its connection attempts to a
//! dead one.
//!
//! It needs Linux, `openssl` and `tests/servers.sh`. `RAFT_TUI_PROGRAM` selects another build of
//! raft-tui, and `RAFT_TUI_BASELINE` adds one to compare with. Both watch the same cluster at the
//! same time, each through its own tunnels, which count connections and TCP payload.

#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context as _, Result, ensure};

const HOSTS: [&str; 3] = ["127.63.1.1", "127.63.1.2", "127.63.1.3"];
const CLIENT_PORT: u16 = 2379;
/// A port without TLS for the benchmark's own requests.
const ADMIN_PORT: u16 = 2390;
const TIMEOUT: Duration = Duration::from_secs(30);
/// `/debug/vars` lists this many garbage collections, so its reply grows until there were as many.
const LISTED_COLLECTIONS: usize = 256;

struct ChildGuard(Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[derive(Default)]
struct Counts {
    bytes: AtomicU64,
    failed_connections: AtomicU64,
}

fn copy(mut from: &TcpStream, mut to: &TcpStream, counts: &Counts) {
    let mut buffer = [0; 1 << 14];
    let _ = to.set_nodelay(true);
    while let Ok(length @ 1..) = from.read(&mut buffer)
        && to.write_all(&buffer[..length]).is_ok()
    {
        counts.bytes.fetch_add(length as u64, Relaxed);
    }
    let _ = to.shutdown(Shutdown::Both);
}

/// Forwards a free port to a member, as `ssh -L` does, and returns its address.
fn tunnel(host: &'static str, counts: Arc<Counts>) -> Result<String> {
    let listener = TcpListener::bind((host, 0))?;
    let address = listener.local_addr()?.to_string();
    let serve = move |client: TcpStream, counts: &Counts| match TcpStream::connect((host, CLIENT_PORT)) {
        Ok(server) => thread::scope(|scope| {
            scope.spawn(|| copy(&client, &server, counts));
            copy(&server, &client, counts);
        }),
        Err(_) => drop(counts.failed_connections.fetch_add(1, Relaxed)),
    };
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let counts = Arc::clone(&counts);
            thread::spawn(move || serve(client, &counts));
        }
    });
    Ok(address)
}

struct Console {
    counts: Arc<Counts>,
    /// The times at which the console reported that a member is back.
    returns: mpsc::Receiver<Instant>,
    _process: ChildGuard,
}

impl Console {
    fn start(program: &str, directory: &Path, uses_tls: bool) -> Result<Self> {
        let counts = Arc::<Counts>::default();
        let tunnels = HOSTS.iter().map(|host| tunnel(host, Arc::clone(&counts))).collect::<Result<Vec<_>>>()?;
        let endpoints = format!("{}://{}", if uses_tls { "etcd+tls" } else { "etcd" }, tunnels.join(","));
        let mut command = Command::new(program);
        command.args(["watch", "--no-discover", "-o", "jsonl", "--endpoints", &endpoints]).stdout(Stdio::piped());
        if uses_tls {
            command.arg("--tls-ca").arg(directory.join("cert"));
        }
        let mut process = ChildGuard(command.spawn().with_context(|| format!("cannot run {program}"))?);
        let lines = BufReader::new(process.0.stdout.take().context("no pipe")?).lines().map_while(Result::ok);
        let (sender, returns) = mpsc::channel();
        thread::spawn(move || {
            // The line about the incident comes only once that is certainly over.
            let reaches_all = |line: &String| line.starts_with(r#"{"e":"status""#) && !line.contains("unreachable");
            lines.filter(reaches_all).try_for_each(|_| sender.send(Instant::now()))
        });
        Ok(Self { counts, returns, _process: process })
    }
}

/// Repeats a request such as `GET /health` until it succeeds.
fn request(host: &str, call: &str, body: &str) -> Result<()> {
    let attempt = || -> Result<bool> {
        let mut stream = TcpStream::connect((host, ADMIN_PORT))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(format!("{call} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())?;
        let mut reply = Vec::new();
        stream.read_to_end(&mut reply)?;
        Ok(reply.starts_with(b"HTTP/1.0 200"))
    };
    let started = Instant::now();
    while !attempt().unwrap_or(false) {
        ensure!(started.elapsed() < TIMEOUT, "{call} keeps failing on {host}");
        thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

fn start_member(host: &str, directory: &Path, uses_tls: bool) -> Result<ChildGuard> {
    let (scheme, options) =
        if uses_tls { ("https", "--cert-file cert --key-file key --metrics extensive") } else { ("http", "") };
    let client = format!("{scheme}://{host}:{CLIENT_PORT}");
    let peers = HOSTS.map(|host| format!("{host}=http://{host}:2380")).join(",");
    let flags = format!(
        "--name {host} --listen-client-urls {client},http://{host}:{ADMIN_PORT} --advertise-client-urls {client} \
         --listen-peer-urls http://{host}:2380 --initial-advertise-peer-urls http://{host}:2380 \
         --initial-cluster {peers} --enable-pprof {options}"
    );
    let mut command = Command::new(fs::canonicalize("target/servers/etcd-3.5/etcd").context("run tests/servers.sh")?);
    Ok(ChildGuard(command.args(flags.split_whitespace()).current_dir(directory).stderr(Stdio::null()).spawn()?))
}

fn print_row(name: &str, values: impl IntoIterator<Item = f64>) {
    let cells: Vec<_> = values.into_iter().map(|value| format!("{value:10.1}")).collect();
    println!("  {name:42}{}", cells.concat());
}

fn measure_traffic(name: &str, consoles: &[Console], seconds: f64, writes: bool) -> Result<()> {
    let started = Instant::now();
    while started.elapsed().as_secs_f64() < seconds {
        if writes {
            request(HOSTS[0], "POST /v3/kv/put", r#"{"key": "YQ==", "value": "YQ=="}"#)?;
        }
        thread::sleep(Duration::from_millis(10));
    }
    let rate = |it: &Console| it.counts.bytes.swap(0, Relaxed) as f64 / 1_024.0 / started.elapsed().as_secs_f64();
    print_row(&format!("{name}, KiB/s"), consoles.iter().map(rate));
    Ok(())
}

/// Waits for the faster polling after a change to end, and discards the traffic so far.
fn settle(consoles: &[Console]) {
    thread::sleep(Duration::from_secs(10));
    for console in consoles {
        console.counts.bytes.store(0, Relaxed);
    }
}

fn run(programs: &[String], uses_tls: bool) -> Result<()> {
    let root = tempfile::tempdir()?;
    let directory = root.path();
    let flags = format!(
        "req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=etcd -addext basicConstraints=CA:FALSE \
         -addext subjectAltName=IP:{}",
        HOSTS.join(",IP:")
    );
    let openssl = Command::new("openssl").args(flags.split(' ')).current_dir(directory).output();
    ensure!(openssl.is_ok_and(|output| output.status.success()), "cannot create a certificate with openssl");
    let mut members = HOSTS.iter().map(|host| start_member(host, directory, uses_tls)).collect::<Result<Vec<_>>>()?;
    HOSTS.iter().try_for_each(|host| request(host, "GET /health", ""))?;

    let consoles = programs.iter().map(|it| Console::start(it, directory, uses_tls)).collect::<Result<Vec<_>>>()?;
    measure_traffic("first 5 s", &consoles, 5.0, false)?;
    settle(&consoles);
    measure_traffic("idle", &consoles, 20.0, false)?;
    measure_traffic("under writes", &consoles, 20.0, true)?;
    for host in HOSTS.repeat(LISTED_COLLECTIONS) {
        request(host, "GET /debug/pprof/heap?gc=1", "")?;
    }
    settle(&consoles);
    measure_traffic("under writes, after a long uptime", &consoles, 20.0, true)?;

    drop(members.pop());
    for name in ["attempts on a dead member, first 10 s", "attempts on a dead member, next 10 s"] {
        thread::sleep(Duration::from_secs(10));
        print_row(name, consoles.iter().map(|it| it.counts.failed_connections.swap(0, Relaxed) as f64));
    }
    consoles.iter().flat_map(|console| console.returns.try_iter()).for_each(drop);
    members.push(start_member(HOSTS[2], directory, uses_tls)?);
    request(HOSTS[2], "GET /version", "")?;
    let back = Instant::now();
    let seen = consoles.iter().map(|it| it.returns.recv_timeout(TIMEOUT)).collect::<Result<Vec<_>, _>>();
    let seen = seen.context("a console did not report the member's return")?;
    print_row("its return is seen after, s", seen.iter().map(|at| at.saturating_duration_since(back).as_secs_f64()));
    Ok(())
}

fn main() -> Result<()> {
    let mut programs = vec![env::var("RAFT_TUI_PROGRAM").unwrap_or_else(|_| env!("CARGO_BIN_EXE_raft-tui").into())];
    programs.extend(env::var("RAFT_TUI_BASELINE"));
    for (name, uses_tls) in [("etcd's defaults", false), ("TLS and --metrics extensive", true)] {
        println!("{name:44}{}", ["   program", "  baseline"][..programs.len()].concat());
        run(&programs, uses_tls)?;
    }
    Ok(())
}
