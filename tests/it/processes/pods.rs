//! Tests what `--kube` makes of pods that are missing, failing or replaced. A script stands in for `kubectl`.

use std::fs;

use serde_json::{Value, json};

use super::routes::{Watch, expect, wait_for_status, wait_until_up};
use crate::support::proxy::install_kubectl;
use crate::support::three_nodes::Cluster;

/// Starts three nodes that advertise the address of their pods, and a `kubectl` that lists the file `pods`.
fn start() -> Cluster {
    let mut cluster = Cluster::prepare();
    let mut forwards = Vec::new();
    for id in 1..=3 {
        start_at(&mut cluster, id, id);
        forwards.push(format!("*db-{id}*) port={};;", cluster.control(id)));
    }
    let script = format!(
        r#"case "$*" in config*) exec echo {{}};; get*) exec cat pods;; {} esac
        name=$(echo "$*" | grep -o 'db-.')
        grep -q "$name" pods || {{ echo "pods \"$name\" not found" >&2; exit 1; }}
        echo "Forwarding from 127.0.0.1:$port -> 1"
        while [ ! -e "stopped-$name" ]; do sleep 0.1; done
        echo 'error forwarding port: connection refused' >&2"#,
        forwards.join(" ")
    );
    install_kubectl(cluster.root.path(), &script);
    list(&cluster, &[pod(1, 1), pod(2, 2), pod(3, 3)]);
    expect(cluster.root.path(), "context set lab --endpoints :7101 --kube lab/app=db", 0, "saved");
    expect(cluster.root.path(), "check --expect 3", 0, "3 of 3 up");
    cluster
}

fn start_at(cluster: &mut Cluster, id: u64, number: u64) {
    let member = cluster.members.get_mut(&id).expect("the node should exist");
    member.extra_args = vec!["--advertise-control".into(), format!("127.9.0.{number}:7101")];
    let _ = fs::remove_file(cluster.root.path().join(format!("stopped-db-{id}")));
    cluster.start_node(id);
}

fn stop(cluster: &mut Cluster, id: u64) {
    cluster.terminate(id);
    fs::write(cluster.root.path().join(format!("stopped-db-{id}")), "").expect("the file should be written");
}

fn pod(id: u64, number: u64) -> Value {
    json!({"metadata": {"name": format!("db-{id}")}, "status": {"podIP": format!("127.9.0.{number}")}})
}

fn killed_pod(id: u64) -> Value {
    let mut pod = pod(id, id);
    pod["status"]["containerStatuses"] = json!([{
        "name": "raft",
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"exitCode": 137, "reason": "OOMKilled"}},
    }]);
    pod
}

fn list(cluster: &Cluster, pods: &[Value]) {
    let dir = cluster.root.path();
    fs::write(dir.join("pods.new"), json!({"items": pods}).to_string()).expect("the file should be written");
    fs::rename(dir.join("pods.new"), dir.join("pods")).expect("the file should be renamed");
}

#[test]
#[ignore = "real time"]
fn member_without_a_pod_is_down_unless_kubectl_fails() {
    let mut cluster = start();
    let dir = &cluster.root.path().to_owned();
    expect(dir, "forecast crash n2", 0, "yes: ");
    list(&cluster, &[pod(1, 1), pod(2, 2)]);
    expect(dir, "check --expect 3", 1, "this console cannot reach n3: no pod in lab that matches app=db");
    expect(dir, "forecast crash n2", 7, "unknown: this console cannot read n3");
    stop(&mut cluster, 3);
    expect(dir, "check --expect 3", 1, "n3 does not respond");
    stop(&mut cluster, 2);
    list(&cluster, &[pod(1, 1)]);
    expect(dir, "check --expect 3", 2, "stalled");
    expect(dir, "why", 0, "n2 at 127.9.0.2:7101: no pod in lab");
    expect(dir, "status", 0, "stalled");
    let _watch = Watch::start(dir);
    wait_for_status(dir, r#""verdict":"stalled""#);
    fs::remove_file(dir.join("pods")).expect("the file should be removed");
    wait_for_status(dir, "kubectl get pods failed");
}

#[test]
#[ignore = "real time"]
fn why_quotes_the_state_and_the_last_exit_of_a_pod() {
    const STATE: &str =
        "is not running; its container raft waits (CrashLoopBackOff) and last ended with exit code 137 (OOMKilled)";
    let mut cluster = start();
    let dir = &cluster.root.path().to_owned();
    let mut pods = [pod(1, 1), pod(2, 2), pod(3, 3)];
    // Without any node, `why` can only say why it cannot connect.
    for (id, exit) in [(1, 0), (2, 0), (3, 5)] {
        stop(&mut cluster, id);
        pods[id as usize - 1] = killed_pod(id);
        list(&cluster, &pods);
        expect(dir, "why", exit, &format!("the pod db-{id} {STATE}"));
        expect(dir, "why", exit, "raise the memory limit of the container raft in the pod db-1");
    }
}

#[test]
#[ignore = "real time"]
fn watch_follows_a_pod_to_its_new_address() {
    let mut cluster = start();
    let dir = &cluster.root.path().to_owned();
    let _watch = Watch::start(dir);
    wait_until_up(dir, 3);
    stop(&mut cluster, 3);
    wait_until_up(dir, 2);
    list(&cluster, &[pod(1, 1), pod(2, 2), pod(3, 13)]);
    start_at(&mut cluster, 3, 13);
    wait_until_up(dir, 3);
    // With n1 gone too, a majority is in sight only if the console reaches the new pod itself.
    stop(&mut cluster, 1);
    wait_until_up(dir, 2);
    let log = fs::read_to_string(dir.join("watch")).expect("the file should exist");
    assert!(!log.contains("route"), "{log}");
}
