//! Tests replacing TLS certificates while the nodes are running.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::fs;
use std::path::{Path, PathBuf};

use raft_tui::model::operation::Access;
use raft_tui::raft::NodeId;
use raft_tui::server::control::protocol::{ControlRequest, FromConsole, SubscriptionLevel};
use raft_tui::transport::net::{Net as _, Tcp};
use raft_tui::transport::tls::{PeerCertificate, Tls};

use crate::support::command::clean_command;
use crate::support::consoles::{Console, Greeting, token};
use crate::support::nodes::{Nodes, PROGRAM};
use crate::support::wait::{eventually_async, retry};

fn certs(dir: &Path, extra_args: &[&str]) {
    let output = clean_command(PROGRAM).args(["certs", "--out"]).arg(dir).args(extra_args).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Connects as a client that trusts `ca`, and returns the certificate that the node presents.
async fn presented_certificate(nodes: &Nodes, id: u64, ca: &Path) -> Result<PeerCertificate, String> {
    let wire = Tcp.dial(&nodes.control(id)).await.map_err(|error| error.to_string())?;
    let connected = Tls::load_ca_only(ca).unwrap().connect(wire).await;
    connected.map(|(_, name)| name).map_err(|error| error.to_string())
}

/// Runs a subcommand over TLS, and returns whether it succeeded and its combined output.
fn run(nodes: &Nodes, verb: &str, ca: &Path, extra_args: &[&str]) -> (bool, String) {
    let output = nodes.command(verb).arg("--tls-ca").arg(ca).args(extra_args).output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&printed).into_owned())
}

fn run_until(
    nodes: &Nodes,
    verb: &str,
    ca: &Path,
    extra_args: &[&str],
    condition: impl Fn(bool, &str) -> bool,
) -> String {
    retry(|| {
        let (succeeded, printed) = run(nodes, verb, ca, extra_args);
        if condition(succeeded, &printed) {
            return Ok(printed);
        }
        Err(format!("{verb}: {printed}"))
    })
}

fn copy(from: &Path, to: &Path, names: &[&str]) {
    for name in names {
        fs::copy(from.join(name), to.join(name)).unwrap();
    }
}

/// Returns the base64 lines of the private keys, which must never be logged.
fn secrets(dir: &Path) -> Vec<String> {
    let keys = ["n1.key", "n2.key"].map(|name| fs::read_to_string(dir.join(name)).unwrap());
    keys.iter().flat_map(|key| key.lines().filter(|line| !line.starts_with("---")).map(String::from)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "real time"]
async fn replaced_certificates_take_effect_without_restart() {
    let root = tempfile::tempdir().unwrap();
    let [live, old, new] = ["live", "old", "new"].map(|name| root.path().join(name));
    certs(&old, &["--nodes", "2"]);
    certs(&new, &["--nodes", "2"]);
    fs::create_dir(&live).unwrap();
    let all = ["ca.pem", "n1.pem", "n1.key", "n2.pem", "n2.key"];
    copy(&old, &live, &all);
    let [old_ca, new_ca]: [PathBuf; 2] = [old.join("ca.pem"), new.join("ca.pem")];
    let path = |name: &str| live.join(name).to_str().unwrap().to_owned();
    let ca = path("ca.pem");
    let cert = path("n{id}.pem");
    let key = path("n{id}.key");
    let mut nodes = Nodes::start(2, &["--tls-ca", &ca, "--tls-cert", &cert, "--tls-key", &key]);
    run_until(&nodes, "submit", &old_ca, &["SET colour green"], |succeeded, _| succeeded);
    let before = presented_certificate(&nodes, 1, &old_ca).await.unwrap();
    assert!(before.is(NodeId(1)));
    let wire = Tcp.dial(&nodes.control(1)).await.unwrap();
    let (wire, _) = Tls::load_ca_only(&old_ca).unwrap().connect(wire).await.unwrap();
    let mut console = Console::connect(wire, Greeting::new(Access::Operator, Some(token(0xC4)))).await.unwrap();

    // A new certificate without its key raises an alarm, and the old pair stays in use.
    copy(&new, &live, &["n1.pem"]);
    let alarm = "the previous ones remain in use";
    let text = run_until(&nodes, "status", &old_ca, &["-o", "json"], |_, printed| printed.contains(alarm));
    assert!(text.contains("n1.pem") && text.contains("n1.key"), "{text}");
    assert_eq!(presented_certificate(&nodes, 1, &old_ca).await.unwrap(), before);

    copy(&new, &live, &all);
    let has_no_alarm = |succeeded, printed: &str| succeeded && !printed.contains(alarm);
    run_until(&nodes, "status", &new_ca, &["-o", "json"], has_no_alarm);
    for id in [1, 2] {
        // Wait for each node separately, because they reload their certificate files at different
        // times.
        eventually_async!(
            presented_certificate(&nodes, id, &new_ca).await.is_ok(),
            "n{id} does not show the new certificate"
        );
        assert!(presented_certificate(&nodes, id, &new_ca).await.unwrap().is(NodeId(id)));
        assert!(presented_certificate(&nodes, id, &old_ca).await.is_err());
    }
    // A connection from before the replacement still works.
    console.send(&FromConsole::Follow(SubscriptionLevel::Everything { interval_ms: 50 })).await;
    assert_eq!(console.next_state().await.id, NodeId(1));
    let _ = console.request(ControlRequest::Disarm).await;

    // n1 accepts a peer with the new certificate, although n1 was never restarted.
    let original_pid = nodes.pid(1);
    nodes.kill(2);
    nodes.restart(2);
    run_until(&nodes, "submit", &new_ca, &["SET colour blue"], |succeeded, _| succeeded);
    assert_eq!(nodes.pid(1), original_pid);

    // Renewal keeps the subject names and private keys, so clients that trust `new_ca` also accept
    // the renewed certificate.
    let before_renewal = presented_certificate(&nodes, 1, &new_ca).await.unwrap();
    certs(&new, &["--renew"]);
    copy(&new, &live, &["n1.pem"]);
    eventually_async!(
        presented_certificate(&nodes, 1, &new_ca).await.unwrap() != before_renewal,
        "the renewed certificate is not shown"
    );

    for id in [1, 2] {
        let log = fs::read_to_string(nodes.path(&format!("n{id}")).join("raft-tui.log")).unwrap();
        assert!(log.contains("certificates were renewed"), "{log}");
        let text = log + &nodes.stderr_tail(id);
        for dir in [&old, &new] {
            assert!(secrets(dir).iter().all(|secret| !text.contains(secret)), "a key is in the log");
        }
    }
}
