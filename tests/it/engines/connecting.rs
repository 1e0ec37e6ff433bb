//! Routes, certificates and forks with which an engine's own client works.

use std::fs;

use serde_json::Value;

use super::mock_cluster::{MockCluster, Setup};
use super::secrets::{Route, open_route, write_files_for};
use crate::support::command::{clean_command, finish, run_with};
use crate::support::nodes::PROGRAM;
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
