//! Tests the metrics and health endpoints of real nodes, and their access control.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::time::{Duration, Instant};

use raft_tui::transport::net::{Net as _, Tcp, Wire};
use raft_tui::transport::tls::Tls;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::command::{ChildGuard, clean_command, finish};
use crate::support::nodes::{Nodes, PROGRAM};
use crate::support::ports::free_ports;
use crate::support::require::{Need, require};
use crate::support::shell::Shell;
use crate::support::wait::{TIMEOUT, retry, retry_async};

/// Waits until a node prints its monitoring address, and returns that address.
fn address(nodes: &Nodes, id: u64) -> String {
    retry(|| {
        let stderr = nodes.stderr_tail(id);
        if let Some((_, after)) = stderr.split_once("/readyz on ") {
            let port = after.split([' ', '|']).next().unwrap().rsplit(':').next().unwrap();
            return Ok(format!("127.0.0.1:{port}"));
        }
        Err(format!("n{id} opens no port for monitoring: {stderr}"))
    })
}

/// Sends a GET request, and returns the status and body of the response.
async fn request(mut wire: Wire, path: &str, header: &str) -> (u16, String) {
    let request = format!("GET {path} HTTP/1.1\r\nHost: n\r\n{header}\r\n");
    wire.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    // Ignore the error if the server closes the connection without a TLS `close_notify`.
    let _ = wire.read_to_string(&mut response).await;
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no answer to {path}: {response:?}"));
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

async fn get(address: &str, path: &str) -> (u16, String) {
    request(Tcp.dial(address).await.unwrap(), path, "").await
}

async fn until(address: &str, path: &str, expected: u16) -> String {
    retry_async(async || {
        let (status, body) = get(address, path).await;
        if status == expected {
            return Ok(body);
        }
        Err(format!("{path} is {status}, not {expected}: {body}"))
    })
    .await
}

/// Returns the value of a metric that has one sample per node.
fn value(metrics: &str, name: &str) -> u64 {
    let line = metrics.lines().find(|line| line.starts_with(&format!("raft_tui_{name}{{node=")));
    let line = line.unwrap_or_else(|| panic!("no {name} in {metrics}"));
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn nodes_report_metrics_liveness_and_readiness() {
    let mut nodes = Nodes::start(3, &["--metrics", "127.0.0.1:0"]);
    let addresses: Vec<_> = (1..=3).map(|id| address(&nodes, id)).collect();
    for address in &addresses {
        until(address, "/readyz", 200).await;
        assert_eq!(get(address, "/livez").await, (200, "ok\n".to_owned()));
        assert_eq!(get(address, "/").await.0, 404);
    }
    let output = nodes.command("submit").arg("SET secret-key secret-value").output().unwrap();
    assert!(output.status.success());
    let (leader, metrics) = retry_async(async || {
        let mut all = Vec::new();
        for address in &addresses {
            all.push(get(address, "/metrics").await.1);
        }
        // Retry until there is exactly one leader, because metrics lag and an election may be in
        // progress.
        let leaders: Vec<_> = (0..3).filter(|index| value(&all[*index], "is_leader") == 1).collect();
        if let [leader] = leaders[..]
            && value(&all[leader], "commit_seconds_count") > 0
        {
            return Ok((leader, all.swap_remove(leader)));
        }
        Err(format!("there is no leader, or no commit was measured: {all:?}"))
    })
    .await;
    assert!(metrics.ends_with("# EOF\n"), "{metrics}");
    assert!(!metrics.contains("secret"), "metrics should not contain client data");
    assert_eq!(value(&metrics, "voters"), 3);
    assert!(value(&metrics, "applied_index") >= 2);
    assert!(value(&metrics, "disk_sync_seconds_count") > 0);
    let other = if leader == 0 { 2 } else { 1 };
    assert!(metrics.contains(&format!(
        "raft_tui_heartbeat_round_trip_seconds_count{{node=\"n{}\",cluster=\"proof\",peer=\"n{other}\"}}",
        leader + 1
    )));

    // Without a majority, the remaining node passes `/livez` but fails `/readyz`.
    let last = leader as u64 + 1;
    for id in (1..=3).filter(|id| *id != last) {
        nodes.kill(id);
    }
    until(&addresses[leader], "/readyz", 503).await;
    assert_eq!(get(&addresses[leader], "/livez").await.0, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "real time"]
async fn public_metrics_port_requires_tls_and_certificate_or_token() {
    let dir = tempfile::tempdir().unwrap();
    let output = clean_command(PROGRAM).args(["certs", "--nodes", "1", "--out"]).arg(dir.path()).output().unwrap();
    assert!(output.status.success());
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let ca = path("ca.pem");
    let cert = path("n1.pem");
    let key = path("n1.key");
    let nodes = Nodes::start(1, &["--tls-ca", &ca, "--tls-cert", &cert, "--tls-key", &key, "--metrics", "0.0.0.0:0"]);
    let address = address(&nodes, 1);
    let client = async |tls: Tls| tls.connect(Tcp.dial(&address).await.unwrap()).await.unwrap().0;
    let anonymous = || client(Tls::load_ca_only(ca.as_ref()).unwrap());
    assert_eq!(request(anonymous().await, "/metrics", "").await.0, 401);
    let wrong = format!("Authorization: Bearer {}\r\n", "c5".repeat(32));
    assert_eq!(request(anonymous().await, "/metrics", &wrong).await.0, 401);
    let right = format!("Authorization: bearer {}\r\n", "c4".repeat(32));
    assert_eq!(request(anonymous().await, "/metrics", &right).await.0, 200);
    let known = Tls::load(ca.as_ref(), cert.as_ref(), key.as_ref()).unwrap();
    assert_eq!(request(client(known).await, "/metrics", "").await.0, 200);

    let mut plain = Tcp.dial(&address).await.unwrap();
    plain.write_all(b"GET /metrics HTTP/1.1\r\nHost: n\r\n\r\n").await.unwrap();
    let mut response = Vec::new();
    let _ = plain.read_to_end(&mut response).await;
    assert!(!String::from_utf8_lossy(&response).contains("raft_tui"), "metrics should require TLS");
}

#[test]
fn unsecured_public_metrics_port_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = clean_command(PROGRAM);
    command.args([
        "node",
        "--id",
        "1",
        "--peers",
        "1=127.0.0.1:0",
        "--listen",
        "127.0.0.1:0",
        "--control",
        "127.0.0.1:0",
    ]);
    let output =
        command.args(["--metrics", "0.0.0.0:0", "--bootstrap", "--data-dir"]).arg(dir.path().join("n1")).output();
    let output = output.unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && stderr.contains("0.0.0.0:0 can be reached from other machines"), "{stderr}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs a high limit of open files"]
async fn metrics_port_evicts_idle_connections_and_honors_accept_header() {
    if !require(&[Need::OpenFiles(1_024)]) {
        return;
    }
    let nodes = Nodes::start(1, &["--metrics", "127.0.0.1:0", "--log-file", "-"]);
    let address = address(&nodes, 1);
    until(&address, "/readyz", 200).await;
    let idle: Vec<_> = (0..100).map(|_| std::net::TcpStream::connect(&address).unwrap()).collect();
    assert_eq!(get(&address, "/livez").await.0, 200);
    // The newest idle connection must still be open. This proves that the server made room for
    // `/livez` by evicting an old connection, instead of waiting for all idle connections to time
    // out.
    let newest = Box::new(
        tokio::net::TcpStream::from_std(idle[99].set_nonblocking(true).and_then(|()| idle[99].try_clone()).unwrap())
            .unwrap(),
    );
    assert!(
        request(newest, "/metrics", "Accept: application/openmetrics-text\r\n")
            .await
            .1
            .contains("# TYPE raft_tui_elections counter")
    );
    assert!(
        request(Tcp.dial(&address).await.unwrap(), "/metrics", "Accept: */*\r\n")
            .await
            .1
            .contains("# TYPE raft_tui_elections_total counter")
    );
    crate::support::wait::until("a log on standard error", || nodes.stderr_tail(1).contains(" INFO ").then_some(()));
}

/// Starts Prometheus with the configuration in the manual, and returns its address.
fn prometheus(shell: &Shell, clusters: &[(&str, Nodes)]) -> (ChildGuard, String) {
    let targets = clusters.iter().map(|(name, nodes)| {
        let targets: Vec<_> = nodes.ids().into_iter().map(|id| address(nodes, id)).collect();
        serde_json::json!({"targets": targets, "labels": {"cluster": name}})
    });
    let documented = include_str!("../../../docs/reference/metrics.md")
        .split("```")
        .find_map(|block| block.strip_prefix("yaml"))
        .unwrap();
    let example = documented.lines().find_map(|line| line.trim().strip_prefix("static_configs: ")).unwrap();
    let config = documented.replace(example, &targets.collect::<serde_json::Value>().to_string());
    shell.write("prometheus.yml", config + "global: { scrape_interval: 3s, evaluation_interval: 3s }\n");
    shell.write("alerts.yml", include_str!("../../../docs/monitoring/alerts.yml"));
    shell.write("viewer.hex", "c4".repeat(32));
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let line = format!(
        "exec prometheus --config.file prometheus.yml --storage.tsdb.path db --web.listen-address {address} --log.level error"
    );
    (ChildGuard(shell.command(&line).spawn().unwrap()), address)
}

mod nightly {
    use super::*;

    #[test]
    #[ignore = "takes minutes; runs nightly"]
    fn prometheus_raises_exactly_the_right_alerts() {
        if !require(&[Need::Program("prometheus"), Need::Program("promtool")]) {
            return;
        }
        let shell = Shell::new();
        shell.ok("raft-tui certs --out . -n 4");
        let [ca, cert, key] = ["ca.pem", "n{id}.pem", "n{id}.key"].map(|name| shell.path(name).display().to_string());
        let flags = [
            "--tls-ca",
            &ca,
            "--tls-cert",
            &cert,
            "--tls-key",
            &key,
            "--metrics",
            "0.0.0.0:0",
            "--election-timeout",
            "1s",
        ];
        let mut clusters = ["healthy", "partitioned", "learner", "dead"].map(|name| (name, Nodes::start(3, &flags)));
        let ctl = |nodes: &Nodes, line: &str| {
            let mut command = nodes.command("ctl");
            command.args(["--tls-ca", &ca, "--arm", "test", "--yes", "--timeout", "30s"]).args(line.split(' '));
            command
        };
        let learner = &mut clusters[2].1;
        learner.join();
        let added = finish(&mut ctl(learner, &format!("member add n4 {} learner", learner.peer_address(4))));
        assert_eq!(added.code, 0, "{added:?}");
        let (_prometheus, server) = prometheus(&shell, &clusters);
        let wait_for = |query: &str, expected: &[&str]| {
            let started = Instant::now();
            loop {
                let printed = shell
                    .run(&format!(
                        "promtool query instant http://{server} '{query}' | cut -d@ -f1 | tr -d '\" ' | sort"
                    ))
                    .text;
                if printed == expected.join(" ") {
                    return;
                }
                assert!(started.elapsed() < 4 * TIMEOUT, "{query}: {printed}");
                std::thread::sleep(Duration::from_secs(1));
            }
        };
        wait_for(
            "count(raft_tui_disk_free_bytes > 0 and raft_tui_certificate_expiry_timestamp_seconds > time())",
            &["{}=>13"],
        );
        wait_for("sum(raft_tui_tolerated_failures)", &["{}=>4"]);
        let _partition = ChildGuard(ctl(&clusters[1].1, "isolate n3 --hold 9m").spawn().unwrap());
        clusters[2].1.kill(3);
        (1..=3).for_each(|id| clusters[3].1.kill(id));
        wait_for(
            "count by (alertname, cluster) (ALERTS{alertstate=\"firing\"})",
            &[
                "{alertname=RaftClusterDown,cluster=dead}=>1",
                "{alertname=RaftNodeDown,cluster=dead}=>3",
                "{alertname=RaftNodeDown,cluster=learner}=>1",
                "{alertname=RaftNodePartitioned,cluster=partitioned}=>1",
                "{alertname=RaftOneFailureFromOutage,cluster=learner}=>1",
                "{alertname=RaftOneFailureFromOutage,cluster=partitioned}=>1",
            ],
        );
    }
}
