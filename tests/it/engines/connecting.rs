//! Routes, certificates and forks with which an engine's own client works.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::mock_cluster::{MEMBERS, MockCluster, Setup};
use super::secrets::{Route, open_route, write_files_for};
use crate::support::command::{clean_command, finish, run_with};
use crate::support::nodes::PROGRAM;
use crate::support::ports::accept;
use crate::support::proxy;

#[test]
#[ignore = "real time"]
fn timeout_covers_a_slow_credential_plugin_and_its_advice_is_shown() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let cluster = MockCluster::start("consul", Setup { is_hidden: true, ..Setup::default() });
    let route = open_route(Route::Kube, &cluster, dir.path());
    let script = fs::read_to_string(dir.path().join("kubectl")).expect("the script should exist");
    let (flags, path) = route.split_once(" PATH=").expect("the route should set the path");
    let status = |plugin: &str| {
        proxy::install_kubectl(dir.path(), &format!("[ $1 = port-forward ] && {{ {plugin}; }}\n{script}"));
        let line = format!(
            "check --expect 3 --timeout 1m --endpoints consul://{} {flags}",
            cluster.addresses([cluster.leader])
        );
        finish(clean_command(PROGRAM).env("PATH", path).args(line.split(' '))).text
    };
    let slow = status("sleep 6");
    assert!(slow.contains(" leads") && !slow.contains("printed nothing"), "{slow}");
    let expired = status("printf 'Please run az login\\n\\nerror: exit code 1\\n' >&2; exit 1");
    assert!(expired.contains("Please run az login / exit code 1"), "{expired}");
}

#[test]
#[ignore = "real time"]
fn a_discovered_server_may_have_a_certificate_for_its_role_but_not_a_clients() {
    for (name, is_accepted) in [("server.west.nomad", true), ("client.west.nomad", false)] {
        let dir = tempfile::tempdir().expect("the temp dir should be created");
        let tls =
            write_files_for(dir.path(), vec!["127.0.0.1".into(), name.into()]).expect("the files should be written");
        let cluster = MockCluster::start("nomad", Setup { tls: Some(tls), ..Setup::default() });
        let line = format!("status --timeout 1m --tls-ca ca.pem --endpoints nomad+tls://{}", cluster.addresses([1]));
        let output = finish(clean_command(PROGRAM).current_dir(&dir).args(line.split(' ')));
        assert_eq!(output.code, 0, "{}", output.text);
        assert_eq!(cluster.received().iter().any(|request| request.member != 1), is_accepted, "{}", output.text);
    }
}

#[test]
fn standbys_keep_their_indices_if_false_fields_are_omitted() {
    let cluster = MockCluster::start_edited("vault", Setup::default(), |replies| {
        for (_, reply) in replies.iter_mut().filter(|((_, path), _)| path == "/v1/sys/leader") {
            let mut fields: serde_json::Map<_, _> =
                serde_json::from_slice(&reply.body).expect("the reply should be JSON");
            fields.retain(|_, value| *value != false);
            reply.body = Value::from(fields).to_string().into();
        }
    });
    let endpoints = format!("vault://{}", cluster.addresses([1, 2, 3]));
    let status =
        run_with(&["status", "--timeout", "1m", "-o", "json", "--endpoints", &endpoints], &[("VAULT_TOKEN", "word")])
            .json();
    assert!((0..3).all(|member| status["nodes"][member]["applied"].is_u64()), "{status}");
}

/// Installs a `kubectl` with a pod for each member. `peer_port` gives the local port that stands for a member's second port.
fn install_pods(cluster: &MockCluster, dir: &Path, pods: &[Value], peer_port: impl Fn(u8) -> u16) -> String {
    let [api, peer] = cluster.ports.advertised();
    let mut cases = Vec::new();
    for member in MEMBERS {
        cases.push(format!("*\"db-{member} :{api}\") port={};;", cluster.ports.hidden(member, api)));
        cases.push(format!("*\"db-{member} :{peer}\") port={};;", peer_port(member)));
    }
    let script = format!(
        r#"case "$*" in config*) exec echo {{}};; get*) exec echo '{}';; esac
        name=$(echo "$*" | grep -o 'db-.')
        [ ! -e "{}/stopped-$name" ] || {{ echo 'error: pod is not running' >&2; exit 1; }}
        case "$*" in {} *) exit 1;; esac
        echo "Forwarding from 127.0.0.1:$port -> 1"
        exec sleep 200"#,
        json!({"items": pods}),
        dir.display(),
        cases.join(" ")
    );
    proxy::install_kubectl(dir, &script)
}

fn pod(member: u8) -> Value {
    json!({"metadata": {"name": format!("db-{member}")}, "status": {"podIP": format!("127.0.0.{member}")}})
}

fn through_pods(cluster: &MockCluster, engine: &str, path: &str, subcommand: &str) -> String {
    let port = cluster.ports.advertised()[0];
    let line = format!("{subcommand} --timeout 1m --endpoints {engine}://:{port} --kube lab/app=db");
    finish(clean_command(PROGRAM).env("PATH", path).env("VAULT_TOKEN", "word").args(line.split(' '))).text
}

#[test]
#[ignore = "real time"]
fn forward_to_a_replaced_pod_is_not_taken_for_a_wrong_peer_url() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    // The members advertise names. Each is as long as the IP address, so the encoding stays valid.
    let cluster = MockCluster::start_edited("etcd", Setup { is_hidden: true, ..Setup::default() }, |replies| {
        for (_, reply) in replies.iter_mut().filter(|((_, path), _)| path.ends_with("/MemberList")) {
            let mut body = reply.body.to_vec();
            while let Some(at) = body.windows(8).position(|bytes| bytes == b"127.0.0.") {
                let name = format!("db-{}.pods", char::from(body[at + 8]));
                body[at..at + name.len()].copy_from_slice(name.as_bytes());
            }
            reply.body = body.into();
        }
    });
    let replaced = cluster.follower();
    let peer_port = |member| cluster.ports.hidden(member, cluster.ports.advertised()[1]);
    let target = peer_port(replaced);
    let forward = cluster.runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a port should be free");
    let forward_port = forward.local_addr().expect("the port should be bound").port();
    let failures = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&failures);
    // It fails every request that has the peer URL's own name for the pod.
    cluster.runtime.spawn(async move {
        loop {
            let mut client = BufReader::new(accept(&forward).await);
            let counter = Arc::clone(&counter);
            tokio::spawn(async move {
                if String::from_utf8_lossy(client.fill_buf().await?).contains(".pods") {
                    counter.fetch_add(1, Relaxed);
                    return Ok((0, 0));
                }
                copy_bidirectional(&mut client, &mut TcpStream::connect(("127.0.0.1", target)).await?).await
            });
        }
    });
    let local_port = |member| if member == replaced { forward_port } else { peer_port(member) };
    let path = install_pods(&cluster, dir.path(), &MEMBERS.map(pod), local_port);
    let why = through_pods(&cluster, "etcd", &path, "why");
    assert!(failures.load(Relaxed) > 0 && !why.contains("peer URL"), "{why}");
}

#[test]
#[ignore = "real time, long"]
fn failing_or_missing_pod_is_no_failure_of_the_route_on_any_engine() {
    for engine in ["etcd", "nats", "vault", "nomad", "consul"] {
        let dir = tempfile::tempdir().expect("the temp dir should be created");
        let cluster = MockCluster::start(engine, Setup { is_hidden: true, ..Setup::default() });
        let peer_port = |member| cluster.ports.hidden(member, cluster.ports.advertised()[1]);
        let index = usize::from(cluster.follower() - 1);
        let mut pods = MEMBERS.map(pod).to_vec();
        pods[index]["status"]["containerStatuses"] = json!([{
            "name": "db",
            "state": {"waiting": {"reason": "CrashLoopBackOff"}},
            "lastState": {"terminated": {"exitCode": 137, "reason": "OOMKilled"}},
        }]);
        fs::write(dir.path().join(format!("stopped-db-{}", index + 1)), "").expect("the file should be written");
        let why = through_pods(&cluster, engine, &install_pods(&cluster, dir.path(), &pods, peer_port), "why");
        assert!(why.contains("(CrashLoopBackOff)") && why.contains("exit code 137 (OOMKilled)"), "{engine}: {why}");

        pods.remove(index);
        let check =
            through_pods(&cluster, engine, &install_pods(&cluster, dir.path(), &pods, peer_port), "check --expect 3");
        assert!(!check.contains("UNKNOWN") && !check.contains("the route to"), "{engine}: {check}");
    }
}

#[test]
#[ignore = "real time"]
fn unready_pod_whose_forward_fails_is_down_only_if_the_route_works() {
    let dead_node = "error: error upgrading connection: error dialing backend: no route to host";
    let denied = "error: error upgrading connection: pods is forbidden: User ann cannot create resource";
    for (readiness, message, is_down) in
        [("False", dead_node, true), ("True", dead_node, false), ("False", denied, false)]
    {
        let dir = tempfile::tempdir().expect("the temp dir should be created");
        let cluster = MockCluster::start("consul", Setup { is_hidden: true, ..Setup::default() });
        let mut pods = MEMBERS.map(pod);
        for pod in &mut pods {
            pod["spec"]["nodeName"] = "w1".into();
            pod["status"]["conditions"] =
                json!([{"type": "Ready", "status": readiness}, {"type": "ContainersReady", "status": readiness}]);
        }
        let path = install_pods(&cluster, dir.path(), &pods, |_| 1);
        let script = fs::read_to_string(dir.path().join("kubectl")).expect("the script should exist");
        let fail = |pods: &str| {
            let failure = format!(r#"case "$*" in *pod/db-{pods}*) echo '{message}' >&2; exit 1;; esac"#);
            proxy::install_kubectl(dir.path(), &format!("{failure}\n{script}"));
        };

        fail(&cluster.follower().to_string());
        let status = through_pods(&cluster, "consul", &path, "status -o json");
        assert_eq!(status.contains("its pod is not ready"), is_down, "{readiness}, {message}: {status}");
        assert_eq!(status.contains("kubectl port-forward failed"), !is_down, "{readiness}, {message}: {status}");

        fail("");
        let check = through_pods(&cluster, "consul", &path, "check --expect 3");
        assert!(check.starts_with("UNKNOWN") && !check.contains("not ready,"), "{readiness}, {message}: {check}");
    }
}
