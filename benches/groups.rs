//! Measures the cost of watching many NATS groups, on real servers and on generated replies.
//!
//! It needs Linux, `script`, `curl` and `tests/servers.sh nats`. `RAFT_TUI_PROGRAM` selects another
//! build of raft-tui.

#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

const HOSTS: [&str; 3] = ["127.63.0.1", "127.63.0.2", "127.63.0.3"];
const STREAMS: usize = 1_000;
const WINDOW: Duration = Duration::from_secs(30);

struct ChildGuard(Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn program() -> String {
    env::var("RAFT_TUI_PROGRAM").unwrap_or_else(|_| env!("CARGO_BIN_EXE_raft-tui").into())
}

fn create_stream(number: usize) -> Result<()> {
    let body = json!({"name": format!("S{number}"), "num_replicas": 3}).to_string();
    let mut stream = TcpStream::connect((HOSTS[0], 4222))?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    write!(
        stream,
        "CONNECT {{}}\r\nSUB r{number} 1\r\nPUB $JS.API.STREAM.CREATE.S{number} r{number} {}\r\n{body}\r\n",
        body.len()
    )?;
    let reply = BufReader::new(stream).lines().map_while(Result::ok).find(|line| line.starts_with('{'));
    reply.filter(|reply| !reply.contains("\"error\"")).map(drop).context("cannot create a stream")
}

fn retry<T>(attempt: impl Fn() -> Result<T>) -> Result<T> {
    (0..60).find_map(|_| attempt().map_err(|_| thread::sleep(Duration::from_secs(1))).ok()).map_or_else(&attempt, Ok)
}

/// Returns the duration of a successful `raft-tui check`, in seconds.
fn check(endpoints: &str, streams: usize) -> Result<f64> {
    let started = Instant::now();
    let output = Command::new(program()).args(["check", "--expect", "3", "--endpoints", endpoints]).output()?;
    let line = String::from_utf8_lossy(&output.stdout);
    ensure!(line.contains(&format!(" {} ok", streams + 1)), "{line}");
    Ok(started.elapsed().as_secs_f64())
}

/// The percentage of a core that each process uses.
fn load(processes: &[u32]) -> Result<Vec<f64>> {
    let ticks = |pid: &u32| -> Result<f64> {
        Ok(fs::read_to_string(format!("/proc/{pid}/stat"))?
            .split(' ')
            .skip(13)
            .take(2)
            .flat_map(str::parse::<f64>)
            .sum())
    };
    let before = processes.iter().map(ticks).collect::<Result<Vec<_>>>()?;
    thread::sleep(WINDOW);
    processes.iter().zip(before).map(|(pid, before)| Ok((ticks(pid)? - before) / WINDOW.as_secs_f64())).collect()
}

/// Starts a mock NATS server that serves replies copied from the real server at `host`. The replies
/// repeat one real stream, as many times as `streams` says.
fn start_mock_server(host: &str, streams: usize) -> Result<String> {
    let get = |path: &str| -> Result<Value> {
        Ok(serde_json::from_slice(
            &Command::new("curl").args(["-s", "--noproxy", "*", &format!("{host}:8222{path}")]).output()?.stdout,
        )?)
    };
    let real = get("/raftz?acc=%24G")?;
    let jsz = get("/jsz?accounts=1&streams=1&consumers=1&raft=1")?;
    let stream = jsz["account_details"][0]["stream_detail"]
        .as_array()
        .and_then(|all| all.iter().find(|it| it["name"] == "S0"))
        .context("no stream")?;
    let name = stream["stream_raft_group"].as_str().context("no group")?;
    let groups: BTreeMap<_, _> = (0..streams).map(|number| (format!("{name}{number}"), &real["$G"][name])).collect();
    let details: Vec<_> = groups.keys().map(|group| stream.to_string().replace(name, group)).collect();
    let mut replies = vec![
        ("/raftz?acc=%24G", format!("{:#}", json!({"$G": groups}))),
        ("/jsz", format!(r#"{{"account_details":[{{"id":"$G","stream_detail":[{}]}}]}}"#, details.join(","))),
    ];
    for path in ["/raftz", "/routez", "/varz", "/accountz", "/healthz"] {
        replies.push((path, get(path)?.to_string()));
    }
    let replies = &*replies.leak();
    let listener = TcpListener::bind((host, 0))?;
    let address = listener.local_addr()?.to_string();
    let serve = move |stream: TcpStream| {
        for line in BufReader::new(&stream).lines().map_while(Result::ok) {
            if let Some((_, body)) = replies.iter().find(|(path, _)| line.contains(path)) {
                let _ = (&stream)
                    .write_all(format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes());
            }
        }
    };
    thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(thread::spawn(move || serve(stream)))));
    Ok(address)
}

fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let routes = HOSTS.map(|host| format!("nats://{host}:6222")).join(",");
    let start = |host: &&str| {
        let flags = format!(
            "-n {host} -a {host} -m 8222 -js --cluster_name c --cluster nats://{host}:6222 --routes {routes} -sd"
        );
        Command::new("target/servers/nats/nats-server")
            .args(flags.split(' '))
            .arg(directory.path().join(host))
            .stderr(Stdio::null())
            .spawn()
            .map(ChildGuard)
    };
    let servers = HOSTS.iter().map(start).collect::<Result<Vec<_>, _>>().context("run tests/servers.sh nats")?;
    thread::scope(|scope| {
        for first in 0..10 {
            scope.spawn(move || (first..STREAMS).step_by(10).try_for_each(|number| retry(|| create_stream(number))));
        }
    });
    let endpoints = format!("nats://{}", HOSTS.join(","));
    retry(|| check(&endpoints, STREAMS))?;
    println!("check, seconds: {:.2?}", (0..5).map(|_| check(&endpoints, STREAMS)).collect::<Result<Vec<_>>>()?);

    let mut processes: Vec<_> = servers.iter().map(|server| server.0.id()).collect();
    println!("servers alone, % of a core: {:.1?}", load(&processes)?);
    let attach = format!("stty cols 120 rows 40; exec '{}' attach {endpoints}", program());
    let mut script = ChildGuard(
        Command::new("script")
            .args(["-qc", &attach, "/dev/null"])
            .env("TERM", "xterm")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()?,
    );
    thread::sleep(Duration::from_secs(5));
    script.0.stdin.as_mut().context("a pipe")?.write_all(b"gr")?;
    processes.push(fs::read_to_string(format!("/proc/{0}/task/{0}/children", script.0.id()))?.trim().parse()?);
    println!("servers and dashboard, % of a core: {:.1?}", load(&processes)?);
    let status = fs::read_to_string(format!("/proc/{}/status", processes[3]))?;
    println!("dashboard, {}", status.lines().find(|line| line.starts_with("VmHWM")).context("no peak memory")?);

    let mock_endpoints = |streams| -> Result<String> {
        Ok(format!(
            "nats://{}",
            HOSTS.iter().map(|host| start_mock_server(host, streams)).collect::<Result<Vec<_>>>()?.join(",")
        ))
    };
    let few = mock_endpoints(STREAMS)?;
    let many = mock_endpoints(10 * STREAMS)?;
    drop((script, servers));
    for _ in 0..5 {
        let few = check(&few, STREAMS)?;
        let many = check(&many, 10 * STREAMS)?;
        println!("generated: {few:.2} s, and {many:.2} s for ten times as many: {:.1}x", many / few);
    }
    Ok(())
}
