//! Tries variables and addresses with each engine's own client and with raft-tui, on real servers.
//! Where the client connects, raft-tui must connect or name the reason.
//!
//! The servers listen on their default ports, so each test runs in its own network namespace.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;

use raft_tui::engine::{EngineDescriptor, consul, nomad, vault};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::command::{ChildGuard, CommandOutput, clean_command, finish, run_with};
use crate::support::etcd;
use crate::support::require::{Need, require};
use crate::support::servers::{OFFLINE, is_isolated, program};
use crate::support::wait::retry;

/// Variables as `NAME=VALUE …`, and what raft-tui's error must contain if it does not connect.
type Row<'a> = (&'a str, Option<&'a str>);

struct Bench {
    scheme: &'static str,
    server: PathBuf,
    client: PathBuf,
    directory: TempDir,
}

impl Bench {
    fn new(scheme: &'static str, server: PathBuf, client: PathBuf) -> Option<Self> {
        let directory = tempfile::tempdir().expect("the temp dir should be created");
        is_isolated().then_some(Self { scheme, server, client, directory })
    }

    fn of(engine: &'static EngineDescriptor) -> Option<Self> {
        Self::new(engine.scheme, program(engine)?, program(engine)?)
    }

    fn expand(&self, text: &str) -> String {
        text.replace("{dir}", &self.directory.path().to_string_lossy())
    }

    fn command(&self, program: &Path, arguments: &str) -> Command {
        // Run without root's user ID, so that a Nomad client leaves the machine's cgroups alone.
        let mut command = clean_command("unshare");
        command
            .args(["--map-user=1000", "--map-group=1000"])
            .arg(program)
            .args(arguments.split(' '))
            .current_dir(&self.directory)
            .env_clear();
        command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.env("HOME", self.directory.path()).envs(OFFLINE);
        command
    }

    fn start(&self, arguments: &str, name: &str, config: &Value) -> ChildGuard {
        let file = self.directory.path().join(format!("{name}.json"));
        std::fs::write(&file, self.expand(&config.to_string())).expect("the file should be writable");
        let mut command = self.command(&self.server, arguments);
        ChildGuard(command.arg(file).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it should start"))
    }

    /// Repeats a command of the engine's client until it succeeds.
    fn theirs(&self, arguments: &str, variables: &str) -> CommandOutput {
        retry(|| {
            let output = finish(self.command(&self.client, arguments).envs(pairs(&self.expand(variables))));
            if output.code == 0 { Ok(output) } else { Err(format!("their client with {variables}: {}", output.text)) }
        })
    }

    /// Repeats a command of raft-tui until it has the expected result.
    fn ours(&self, arguments: &str, variables: &str, is_expected: impl Fn(&CommandOutput) -> bool) {
        let line = format!("{arguments} --endpoints {}://", self.scheme);
        retry(|| {
            let output = run_with(&line.split(' ').collect::<Vec<_>>(), &pairs(&self.expand(variables)));
            if is_expected(&output) { Ok(()) } else { Err(format!("{line} with {variables}: {}", output.text)) }
        });
    }

    /// Relays port 80 to `port`, as an ingress does, and compares the requests of both clients.
    fn compare_headers(&self, port: u16, variables: &str) {
        let requests = relay(port);
        self.theirs("operator raft list-peers", variables);
        let mut theirs = requests.try_iter().last().expect("their client should use the relay");
        self.ours("status", variables, |output| output.code == 0);
        assert!(theirs.remove("user-agent").is_some());
        let mut same = 0;
        for mut ours in requests.try_iter() {
            assert!(ours.remove("user-agent").is_some_and(|name| name.starts_with("raft-tui/")));
            same += usize::from(ours == theirs);
            // Calls that need no token go without one, and those that are timed without compression.
            for (name, value) in
                theirs.iter().filter(|(name, _)| name.ends_with("-token") || *name == "accept-encoding")
            {
                ours.entry(name.clone()).or_insert_with(|| value.clone());
            }
            assert_eq!(ours, theirs);
        }
        assert!(same > 0);
    }

    fn compare(&self, arguments: &str, members: usize, rows: &[Row<'_>]) {
        for (variables, reason) in rows {
            self.theirs(arguments, variables);
            self.ours(&format!("check --expect {members}"), variables, |output| match reason {
                None => output.code == 0,
                Some(reason) => output.code != 0 && output.contains_all(&[reason]),
            });
        }
    }
}

type Headers = BTreeMap<String, String>;

/// Passes requests without a body from port 80 to `port` until the test ends, and reports their headers.
fn relay(port: u16) -> mpsc::Receiver<Headers> {
    let listener = TcpListener::bind("127.0.0.1:80").expect("the port should be free");
    let (sender, requests) = mpsc::channel();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let sender = sender.clone();
            thread::spawn(move || relay_connection(client, port, &sender));
        }
    });
    requests
}

fn relay_connection(client: TcpStream, port: u16, requests: &mpsc::Sender<Headers>) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port))?;
    let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || io::copy(&mut from, &mut to));
    let mut headers = Headers::new();
    for line in io::BufReader::new(client).lines() {
        let line = line?;
        headers.extend(line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_owned())));
        if line.is_empty() {
            drop(requests.send(std::mem::take(&mut headers)));
        }
        server.write_all(format!("{line}\r\n").as_bytes())?;
    }
    Ok(())
}

fn pairs(variables: &str) -> Vec<(&str, &str)> {
    variables.split(' ').filter_map(|pair| pair.split_once('=')).collect()
}

#[test]
#[ignore = "needs etcd-client"]
fn connects_wherever_etcdctl_does() {
    let server = etcd::program().filter(|_| require(&[Need::Program("etcdctl")]));
    let Some(bench) = server.and_then(|server| Bench::new("etcd", server, "etcdctl".into())) else { return };
    let config = json!({"listen-client-urls": "http://127.0.0.1:2379,http://[::1]:2379,unix://socket:0",
        "advertise-client-urls": "http://127.0.0.1:2379"});
    let _server = bench.start("--config-file", "etcd", &config);
    let rows = [
        "",
        "ETCDCTL_ENDPOINTS=:2379",
        "ETCDCTL_ENDPOINTS=\"http://127.0.0.1:2379\"",
        "ETCDCTL_ENDPOINTS=localhost:2379 ETCDCTL_API=3 ETCDCTL_DIAL_TIMEOUT=9s",
        "ETCDCTL_ENDPOINTS=http://[::1]:2379/",
        "ETCDCTL_ENDPOINTS=unix://{dir}/socket:0",
    ];
    bench.compare("member list", 1, &rows.map(|row| (row, None)));
    bench.compare("member list", 1, &[("ETCDCTL_ENDPOINTS=http://127.0.0.1:2379/v3", Some("a path"))]);
}

#[test]
#[ignore = "needs `tests/servers.sh vault`"]
fn connects_wherever_vault_does() {
    const ADDRESS: &str = "VAULT_ADDR=http://127.0.0.1:8200";
    let Some(bench) = Bench::of(&vault::ENGINE) else { return };
    let tcp = |address| json!({"tcp": {"address": address, "tls_disable": true}});
    let config = json!({
        "disable_mlock": true, "api_addr": "http://127.0.0.1:8200", "cluster_addr": "https://127.0.0.1:8201",
        "storage": {"raft": {"path": "{dir}", "node_id": "v1"}},
        "listener": [tcp("127.0.0.1:8200"), {"unix": {"address": "{dir}/socket"}}],
    });
    let _server = bench.start("server -config", "vault", &config);
    let keys = bench.theirs("operator init -key-shares=1 -key-threshold=1 -format=json", ADDRESS).json();
    let [key, token] =
        [&keys["unseal_keys_hex"][0], &keys["root_token"]].map(|it| it.as_str().expect("it should be set"));
    bench.theirs(&format!("operator unseal {key}"), ADDRESS);
    for (variables, reason) in [
        (ADDRESS, None),
        ("VAULT_ADDR=http://localhost:8200/ VAULT_NAMESPACE=root", None),
        ("VAULT_ADDR=http://:8200", None),
        ("VAULT_AGENT_ADDR=http://127.0.0.1:8200", None),
        ("VAULT_AGENT_ADDR=http://127.0.0.1:8200 VAULT_ADDR=http://127.0.0.1:1", None),
        ("VAULT_ADDR=http://ann:secret@127.0.0.1:8200", Some("VAULT_ADDR has a user")),
        ("VAULT_ADDR=unix://{dir}/socket", None),
    ] {
        bench.compare("operator raft list-peers", 1, &[(&format!("{variables} VAULT_TOKEN={token}"), reason)]);
    }
    bench.ours("check --expect 1", &format!("BAO_ADDR=http://127.0.0.1:8200 BAO_TOKEN={token}"), |it| it.code == 0);
    bench.compare_headers(8200, &format!("VAULT_ADDR=http://localhost VAULT_TOKEN={token}"));

    std::fs::write(bench.directory.path().join("token"), token).expect("the file should be writable");
    for (program, port) in [("agent", 8100), ("proxy", 8101)] {
        let config = json!({
            "vault": {"address": "http://127.0.0.1:8200"}, "api_proxy": {"use_auto_auth_token": true},
            "auto_auth": {"method": [{"type": "token_file", "config": {"token_file_path": "{dir}/token"}}]},
            "listener": [{"tcp": {"address": format!("127.0.0.1:{port}"), "tls_disable": true, "require_request_header": true}}],
        });
        let _helper = bench.start(&format!("{program} -config"), program, &config);
        bench.compare("operator raft list-peers", 1, &[(&format!("VAULT_AGENT_ADDR=http://127.0.0.1:{port}"), None)]);
    }
}

/// Asserts what `check` reports from a client agent while its three servers die one by one.
fn follows_failures(bench: &Bench, mut servers: Vec<ChildGuard>) {
    const RELAYED: &str = "check --expect 3 --no-discover";
    bench.ours(RELAYED, "", |it| it.code == 0);
    servers.pop();
    bench.ours("check --expect 3", "", |it| it.code == 1);
    bench.ours(RELAYED, "", |it| it.code == 1);
    servers.pop();
    bench.ours("check --expect 3", "", |it| it.code == 2);
    bench.ours(RELAYED, "", |it| it.code == 3 && it.contains_all(&["client agent", "no leader"]));
}

#[test]
#[ignore = "needs `tests/servers.sh consul`"]
fn connects_wherever_consul_does() {
    let Some(bench) = Bench::of(&consul::ENGINE) else { return };
    let start = |number: u8| {
        let host = format!("127.0.0.{number}");
        let config = json!({
            "node_name": format!("s{number}"), "data_dir": format!("{{dir}}/{number}"), "bind_addr": host,
            "addresses": {"http": format!("{host} unix://{{dir}}/socket{number}")}, "ports": {"serf_wan": -1, "dns": -1},
            "server": number > 1, "bootstrap_expect": if number > 1 { 3 } else { 0 }, "disable_update_check": true,
            "retry_join": ["127.0.0.2"], "retry_interval": "1s", "performance": {"raft_multiplier": 1},
        });
        bench.start("agent -config-file", &host, &config)
    };
    let servers = [2, 3, 4].map(start);
    let _client = start(1);
    let rows = [
        "",
        "CONSUL_HTTP_ADDR=:8500",
        "CONSUL_HTTP_ADDR=http://127.0.0.2:8500 CONSUL_HTTP_AUTH=ann:secret",
        "CONSUL_HTTP_ADDR=127.0.0.3:8500 CONSUL_CACERT=/etc/ssl/certs/ca-certificates.crt",
        "CONSUL_HTTP_ADDR=unix://{dir}/socket1",
        "CONSUL_HTTP_ADDR=unix://{dir}/socket2",
    ];
    bench.compare("operator raft list-peers", 3, &rows.map(|row| (row, None)));
    bench.compare_headers(8500, "CONSUL_HTTP_ADDR=http://localhost CONSUL_HTTP_TOKEN=word");
    follows_failures(&bench, servers.into());
}

#[test]
#[ignore = "needs `tests/servers.sh nomad`"]
fn connects_wherever_nomad_does() {
    let Some(bench) = Bench::of(&nomad::ENGINE) else { return };
    let start = |number: u8| {
        let host = format!("127.0.0.{number}");
        let join = json!({"retry_join": ["127.0.0.2"], "retry_interval": "1s"});
        let config = json!({
            "name": format!("s{number}"), "data_dir": format!("{{dir}}/{number}"), "bind_addr": host,
            "advertise": {"http": host, "rpc": host, "serf": host}, "disable_update_check": true,
            "server": {"enabled": number > 1, "bootstrap_expect": 3, "server_join": join},
            // The lists keep the client from probing for cloud providers and container runtimes.
            "client": {"enabled": number == 1, "servers": ["127.0.0.2"], "cpu_total_compute": 1000,
                "options": {"fingerprint.allowlist": "arch,cpu,memory,nomad", "driver.allowlist": "raw_exec"}},
            "consul": {"auto_advertise": false, "server_auto_join": false, "client_auto_join": false},
        });
        bench.start("agent -config", &host, &config)
    };
    let servers = [2, 3, 4].map(start);
    let _client = start(1);
    let rows = [
        ("", None),
        ("NOMAD_ADDR=http://127.0.0.2:4646/ NOMAD_REGION=global NOMAD_NAMESPACE=default", None),
        ("NOMAD_ADDR=http://ann:secret@127.0.0.2:4646", Some("NOMAD_ADDR has a user")),
    ];
    bench.compare("operator raft list-peers", 3, &rows);
    bench.compare_headers(4646, "NOMAD_ADDR=http://localhost NOMAD_TOKEN=word");
    follows_failures(&bench, servers.into());
}
