//! Tests the exit codes, metrics and HTTP routes that scripts rely on, and the flags that `--help` omits.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use clap::Parser as _;
use raft_tui::cli::{Arguments, Exit};

use super::{assert_interface, run};
use crate::support::nodes::Nodes;
use crate::support::ports::free_ports;
use crate::support::wait::until;

#[test]
fn flags_of_etcdctl_mean_the_same_as_ours() {
    let parse = |flag: &str| {
        let words = ["raft-tui", "status"].into_iter().chain(flag.split(' '));
        format!("{:?}", Arguments::try_parse_from(words).unwrap())
    };
    for (theirs, ours) in [
        ("-w json", "-o json"),
        ("--write-out json", "-o json"),
        ("--cacert a", "--tls-ca a"),
        ("--cert a --key b", "--tls-cert a --tls-key b"),
        ("--dial-timeout 7s", "--timeout 7s"),
        ("--command-timeout 7s", "--timeout 7s"),
        ("--insecure-skip-tls-verify", "--tls-skip-verify"),
    ] {
        assert_eq!(parse(theirs), parse(ours));
    }
}

#[test]
fn error_about_a_flag_of_etcdctl_blames_no_variable() {
    let directory = tempfile::tempdir().expect("the temp dir should be created");
    let output = run(directory.path(), &["status", "--cacert"], "");
    assert!(String::from_utf8_lossy(&output.stderr).contains("--tls-ca"), "{output:?}");
}

#[test]
fn exit_codes_keep_their_numbers() {
    let codes = [
        (Exit::Success, 0),
        (Exit::Failed, 1),
        (Exit::Critical, 2),
        (Exit::UNKNOWN, 3),
        (Exit::Degraded, 3),
        (Exit::NoQuorum, 4),
        (Exit::Unreachable, 5),
        (Exit::Aborted, 6),
        (Exit::Inconclusive, 7),
        (Exit::Usage, 64),
        (Exit::CorruptData, 65),
        (Exit::AddressInUse, 69),
        (Exit::Violation, 70),
        (Exit::DataDirUnavailable, 73),
        (Exit::Io, 74),
        (Exit::NoSpace, 75),
        (Exit::WrongIdentity, 76),
        (Exit::Refused, 77),
        (Exit::Configuration, 78),
    ];
    for (exit, code) in codes {
        assert_eq!(exit as u8, code, "{exit:?}");
    }
}

#[test]
fn commands_keep_their_exit_codes() {
    const COMMANDS: &[&str] = &[
        "status --endpoints lab:3",
        "submit SET a 1 --endpoints lab:1",
        "submit CAS a 1 2 --endpoints lab:1",
        "read missing --endpoints lab:1",
        "why n9 --endpoints lab:1",
        "check --expect 2 --endpoints lab:1",
        "check --sysexits --expect 2 --endpoints lab:1",
        "check --expect 1 --endpoints NOBODY --timeout 200ms",
        "check --sysexits --expect 1 --endpoints NOBODY --timeout 200ms",
        "check --no-such-flag",
        "status --endpoints NOBODY --timeout 200ms",
        "--no-such-flag",
        "ctl no-such-operation --endpoints lab:1",
        "replay garbage",
        "snapshot inspect garbage",
        "config check garbage",
        "node --id 1 --peers 1=TAKEN --listen TAKEN --control NOBODY --data-dir new --bootstrap",
        "node --id 1 --peers 1=TAKEN --listen TAKEN --control NOBODY --data-dir empty",
        "node --config garbage",
        "unblock superseded --data-dir missing",
        "--plain --data-dir garbage/data",
        "sim --history missing/history",
        "ctl crash leader --endpoints lab:3",
    ];
    let directory = tempfile::tempdir().expect("the temp dir should be created");
    std::fs::write(directory.path().join("garbage"), "neither TOML nor a recording")
        .expect("the file should be writable");
    let listener = TcpListener::bind("127.0.0.1:0").expect("the address should be free");
    let taken = listener.local_addr().expect("the socket should be bound").to_string();
    // Reserve an address that refuses connections by binding a socket without listening. No other
    // test can then take the port.
    let silent = tokio::net::TcpSocket::new_v4().expect("the socket should be created");
    silent.bind(([127, 0, 0, 1], 0).into()).expect("the address should be free");
    let refusing = silent.local_addr().expect("the socket should be bound").to_string();
    let line = |command: &&str| {
        let expanded = command.replace("TAKEN", &taken).replace("NOBODY", &refusing);
        let output = run(directory.path(), &expanded.split(' ').collect::<Vec<_>>(), "");
        format!("{} raft-tui {command}", output.status.code().expect("the process should have an exit code"))
    };
    assert_interface("exit_codes.txt", &COMMANDS.iter().map(line).collect());
}

/// Sends a GET request, and returns the response if its status is 200.
fn get(address: &str, route: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).ok()?;
    write!(stream, "GET {route} HTTP/1.0\r\nAuthorization: Bearer {}\r\n\r\n", "c4".repeat(32)).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    response.split(' ').nth(1).is_some_and(|status| status == "200").then_some(response)
}

#[test]
fn metrics_and_http_routes_keep_their_names() {
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let mut nodes = Nodes::prepare(1, &["--metrics", &address]);
    nodes.start_all();
    // The node measures its disk in the background.
    until("the first disk sample", || {
        get(&address, "/metrics").filter(|text| text.contains("raft_tui_disk_free_bytes"))
    });
    let mut lines = BTreeSet::new();
    for route in ["/livez", "/readyz", "/metrics"] {
        let response = until(route, || get(&address, route));
        lines.insert(format!("GET {route}"));
        lines.extend(response.lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(str::to_owned));
    }
    assert_interface("metrics.txt", &lines);
}
