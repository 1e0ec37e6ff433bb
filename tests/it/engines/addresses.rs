//! Tests the address forms and variables of the engines' clients, and the hints for wrong ones.

use serde_json::json;

use crate::support::command::{run, run_with};
#[cfg(target_os = "linux")]
use crate::support::etcd::Etcd;
use crate::support::http::Server;

#[test]
fn every_command_suggests_the_scheme_for_a_url() {
    for command in
        ["status", "check --expect 3", "why m1", "attach", "groups", "ctl defrag", "ctl transfer m1", "upgrade-check"]
    {
        for (url, hint) in [
            ("https://ann:hunter2@127.0.0.1:2379/v3", "use etcd+tls://127.0.0.1:2379"),
            ("http://[::1]:8200/v1", "use vault://[::1]:8200"),
            ("etcd://127.0.0.1/v3", "without a user or a path"),
        ] {
            let ran = run(&command.split(' ').chain(["--endpoints", url]).collect::<Vec<_>>());
            assert!(ran.code != 0 && ran.contains_all(&[hint]) && !ran.text.contains("hunter2"), "{command}: {ran:?}");
        }
    }
}

#[test]
fn etcd_operation_without_a_scheme_suggests_one() {
    for (address, hint) in [("127.0.0.1:2379", "use etcd://127.0.0.1:2379"), ("127.0.0.1:1", "use etcd://HOST:PORT")] {
        let ran = run(&["ctl", "defrag", "--dry-run", "--endpoints", address]);
        assert!(ran.code == 64 && ran.contains_all(&[hint]), "{ran:?}");
    }
}

#[test]
fn failed_connection_names_the_address_and_unsupported_variables() {
    let server = Server::start(|_| None);
    let port = server.address.trim_start_matches("127.0.0.1");
    let rows = [
        ("etcd://", format!("ETCDCTL_ENDPOINTS=\"{port}\""), &*server.address),
        ("etcd://", "ETCDCTL_DISCOVERY_SRV=example.invalid".to_owned(), "does not use ETCDCTL_DISCOVERY_SRV"),
        ("vault://", format!("BAO_ADDR=http://{port} BAO_HEADERS=hunter2"), "does not use BAO_HEADERS"),
        ("openbao://127.0.0.1:1", String::new(), "Use vault://"),
        ("bao+tls://", String::new(), "Use vault+tls://"),
        ("vault://", format!("VAULT_ADDR=http://{port} BAO_ADDR=/"), &server.address),
        ("nomad://", format!("NOMAD_ADDR=http://ann:hunter2@{port}"), "NOMAD_ADDR has a user"),
        ("consul://", format!("CONSUL_HTTP_ADDR={port} CONSUL_HTTP_AUTH=ann:hunter2"), "does not use CONSUL_HTTP_AUTH"),
        ("consul://", format!("CONSUL_HTTP_ADDR={port} CONSUL_CACERT=/no/file"), "404"),
    ];
    std::thread::scope(|scope| {
        for (scheme, variables, words) in &rows {
            scope.spawn(move || {
                let variables: Vec<_> = variables.split(' ').filter_map(|pair| pair.split_once('=')).collect();
                let ran = run_with(&["check", "--expect=3", "--endpoints", scheme], &variables);
                assert!(ran.code == 3 && ran.contains_all(&[words]) && !ran.text.contains("hunter2"), "{ran:?}");
            });
        }
    });
}

#[test]
#[ignore = "real time"]
fn client_agent_shows_the_leader_that_it_forwards_to() {
    let agent = Server::start(|path| {
        let server = |n: u8| {
            json!({"ID": format!("id{n}"), "Name": format!("s{n}"), "Address": format!("127.0.0.{n}:1"),
            "Voter": true, "Healthy": true, "SerfStatus": "alive", "LastContact": "1ms"})
        };
        let reply = match path {
            "/v1/agent/self" => json!({"Config": {"Datacenter": "dc1"}, "Stats": {}}),
            "/v1/status/leader" => json!("127.0.0.2:1"),
            "/v1/operator/autopilot/health" => json!({"Servers": [server(1), server(2), server(3)]}),
            _ => return None,
        };
        Some(reply.to_string())
    });
    let ran = run(&[
        "check",
        "--expect=3",
        "-o",
        "json",
        "--no-discover",
        "--endpoints",
        &format!("consul://{}", agent.address),
    ]);
    assert_eq!(ran.json()["leader"], "s2", "{ran:?}");
    assert!(!ran.text.contains("idle"), "{ran:?}");

    let ran = run(&["check", "--expect=3", "--endpoints", &format!("nomad://{}", agent.address)]);
    assert!(ran.code == 3 && ran.contains_all(&["it is Consul, not Nomad"]), "{ran:?}");
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs etcd"]
fn closed_http_port_is_reported_once_with_advice() {
    let Some(etcd) = Etcd::start(&[]) else { return };
    etcd.until(0, &["check", "--expect=3", "--http-port=1"], |ran| {
        ran.code == 0
            && ran.text.matches("(connection refused").count() == 1
            && ran.text.matches("only on loopback").count() == 1
    });
}
