//! Tests of TLS between nodes and consoles, with certificates from `raft-tui certs`.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::cli::Exit;
use crate::cli::commands::certs::{self, CertsArguments};
use crate::support::wait::until_async;
use crate::support::wire::{AddressBook, Endpoint, N1, N2, pair, spec, wait_for_delivery};
use crate::transport::tcp::TcpSpec;
use crate::transport::tls::{Tls, TlsError};

fn generate_certs() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("certs");
    let mut output = Vec::new();
    let exit = certs::run(&CertsArguments { out, nodes: 3, add: Vec::new(), renew: false }, &mut output).unwrap();
    assert_eq!(exit, Exit::Success);
    let output = String::from_utf8(output).unwrap();
    assert!(output.contains("valid until") && output.contains("ca.key"), "{output}");
    dir
}

fn file(dir: &TempDir, name: &str) -> PathBuf {
    dir.path().join("certs").join(name)
}

fn load(dir: &TempDir, name: &str) -> Tls {
    let path = |extension| file(dir, &format!("{name}.{extension}"));
    Tls::load(&file(dir, "ca.pem"), &path("pem"), &path("key")).unwrap()
}

fn tls_spec(book: &AddressBook, node: crate::raft::NodeId, tls: Tls) -> TcpSpec {
    TcpSpec { tls: Some(Arc::new(tls)), ..spec(book.clone(), node) }
}

#[tokio::test]
async fn nodes_communicate_over_tls() {
    let dir = generate_certs();
    let book = AddressBook::default();
    let mut one = Endpoint::open(&book, tls_spec(&book, N1, load(&dir, "n1"))).await;
    let mut two = Endpoint::open(&book, tls_spec(&book, N2, load(&dir, "n2"))).await;
    wait_for_delivery(&mut one, &mut two).await;
    wait_for_delivery(&mut two, &mut one).await;
    assert!(one.peers.alarms().is_empty(), "{:?}", one.peers.alarms());
}

#[tokio::test]
async fn peer_presenting_another_nodes_certificate_is_refused() {
    let dir = generate_certs();
    let book = AddressBook::default();
    let mut one = Endpoint::open(&book, tls_spec(&book, N1, load(&dir, "n1"))).await;
    let mut two = Endpoint::open(&book, tls_spec(&book, N2, load(&dir, "n3"))).await;
    until_async("n1 raises an alarm", || {
        one.send_to(N2);
        one.has_alarm("does not belong to n2")
    })
    .await;
    until_async("n2 raises an alarm", || {
        two.send_to(N1);
        two.has_alarm("does not accept the certificate of this node")
    })
    .await;
    assert!(one.take_received().is_empty() && two.take_received().is_empty());
}

#[tokio::test]
async fn peer_port_rejects_certificate_from_wrong_ca_or_for_wrong_node() {
    let dir = generate_certs();
    let other = generate_certs();
    let book = AddressBook::default();
    let mut one = Endpoint::open(&book, tls_spec(&book, N1, load(&dir, "n1"))).await;
    let mut stranger = Endpoint::open(&book, tls_spec(&book, N2, load(&other, "n2"))).await;
    until_async("the stranger fails to connect", || {
        stranger.send_to(N1);
        stranger.peers.view()[0].connect_error.as_deref().is_some_and(|error| error.contains("not signed by a CA"))
    })
    .await;
    until_async("n1 fails to connect", || one.peers.view()[0].connect_error.is_some()).await;
    until_async("n1 raises an alarm", || one.has_alarm("not signed by a CA trusted")).await;
    until_async("the failed handshake is counted", || one.peers.listener().malformed > 0).await;
    assert!(one.take_received().is_empty() && !one.is_connected(N2) && !stranger.is_connected(N1));
    drop(stranger);
    let mut third = Endpoint::open(&book, tls_spec(&book, N2, load(&dir, "n3"))).await;
    until_async("the certificate of n3 is refused", || {
        third.send_to(N1);
        third.has_alarm("does not accept the certificate") || third.peers.view()[0].connect_error.is_some()
    })
    .await;
    assert!(one.take_received().is_empty() && !third.is_connected(N1));
}

#[tokio::test]
async fn tls_enabled_on_only_one_node_raises_alarm_on_both() {
    let dir = generate_certs();
    let book = AddressBook::default();
    let mut one = Endpoint::open(&book, tls_spec(&book, N1, load(&dir, "n1"))).await;
    let mut two = Endpoint::plain(&book, N2).await;
    until_async("both nodes raise an alarm", || {
        two.send_to(N1);
        one.send_to(N2);
        two.has_alarm("n1 at n1 uses TLS, but this node does not")
            && one.has_alarm("n2 at n2 does not use TLS, but this node does")
    })
    .await;
    assert!(one.take_received().is_empty() && !two.is_connected(N1));
}

#[test]
fn certificate_check_requires_matching_node_and_trusted_ca() {
    let dir = generate_certs();
    let other = generate_certs();
    let tls = load(&dir, "n1");
    tls.check(N1).unwrap();
    assert!(matches!(tls.check(N2), Err(TlsError::WrongNode { node: N2, .. })));
    let path = |extension| file(&other, &format!("n1.{extension}"));
    let stranger = Tls::load(&file(&dir, "ca.pem"), &path("pem"), &path("key")).unwrap();
    assert!(matches!(stranger.check(N1), Err(TlsError::Unsigned { .. })));
}

#[tokio::test]
async fn console_certificate_is_optional_but_verified() {
    let dir = generate_certs();
    let other = generate_certs();
    let node = load(&dir, "n1");
    for console in [Tls::load_ca_only(&file(&dir, "ca.pem")).unwrap(), load(&dir, "n3")] {
        let (dialed, accepted) = pair().await;
        let (console, node) = tokio::join!(console.connect(dialed), node.accept_console(accepted));
        let (mut console, name) = console.unwrap();
        let mut node = node.unwrap();
        assert!(name.is(N1) && !name.is(N2));
        console.write_all(b"hello").await.unwrap();
        console.flush().await.unwrap();
        let mut received = [0; 5];
        node.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"hello");
    }
    // The console rejects a node whose CA it does not trust.
    let (dialed, accepted) = pair().await;
    let stranger = Tls::load_ca_only(&file(&other, "ca.pem")).unwrap();
    let (console, _) = tokio::join!(stranger.connect(dialed), node.accept_console(accepted));
    assert!(console.is_err());
    // The node rejects a console certificate from an untrusted CA, though the console may only
    // notice after the handshake.
    let (dialed, accepted) = pair().await;
    let mixed = Tls::load(&file(&dir, "ca.pem"), &file(&other, "n3.pem"), &file(&other, "n3.key")).unwrap();
    let (_, node) = tokio::join!(mixed.connect(dialed), node.accept_console(accepted));
    assert!(node.is_err());
    let (dialed, _) = pair().await;
    assert!(Tls::load_ca_only(&file(&dir, "ca.pem")).unwrap().accept_peer(dialed).await.is_err());
}

#[test]
fn generated_keys_are_private_and_never_overwritten() {
    let dir = generate_certs();
    let names = ["ca", "n1", "n2", "n3"];
    for name in names {
        assert_eq!(file(&dir, &format!("{name}.key")).metadata().unwrap().mode() & 0o777, 0o600);
        assert!(file(&dir, &format!("{name}.pem")).is_file());
    }
    assert_eq!(fs::read_dir(file(&dir, "")).unwrap().count(), 2 * names.len());
    let before = fs::read(file(&dir, "n1.key")).unwrap();
    let again = CertsArguments { out: file(&dir, ""), nodes: 1, add: Vec::new(), renew: false };
    let error = certs::run(&again, &mut Vec::new()).unwrap_err();
    assert_eq!(Exit::from_error(&error), Exit::DataDirUnavailable);
    assert!(format!("{error:#}").contains("choose another --out"), "{error:#}");
    assert_eq!(fs::read(file(&dir, "n1.key")).unwrap(), before);
}

fn load_error(ca: &Path, cert: &Path, key: &Path) -> TlsError {
    Tls::load(ca, cert, key).unwrap_err()
}

#[test]
fn tls_file_load_errors_name_the_problem() {
    let dir = generate_certs();
    let ca = file(&dir, "ca.pem");
    let cert = file(&dir, "n1.pem");
    let key = file(&dir, "n1.key");
    assert!(load_error(&file(&dir, "none.pem"), &cert, &key).to_string().contains("none.pem"));
    assert!(load_error(&ca, &cert, &file(&dir, "n2.key")).to_string().contains("its matching key"));
    assert!(matches!(load_error(&key, &cert, &key), TlsError::Pem { wanted: "certificate", .. }));
    fs::set_permissions(&ca, fs::Permissions::from_mode(0o644)).unwrap();
    assert!(matches!(load_error(&ca, &cert, &ca), TlsError::InsecureKey { .. }));
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    let error = load_error(&ca, &cert, &key);
    assert!(matches!(error, TlsError::InsecureKey { .. }) && error.to_string().contains("chmod 600"), "{error}");
}

#[test]
fn tls_debug_output_hides_private_keys() {
    let dir = generate_certs();
    assert_eq!(format!("{:?}", load(&dir, "n1")), "Tls(with a certificate)");
}
