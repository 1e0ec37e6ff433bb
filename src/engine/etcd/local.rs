//! Configures the etcd processes that `--engine etcd` starts.

use std::io;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use crate::engine::EngineOptions;
use crate::engine::ExternalEngine;
use crate::engine::local::{LocalMember, LocalServer, LocalSpec};
use crate::raft::NodeId;

const CLUSTER_TOKEN: &str = "raft-tui";

pub(crate) struct EtcdServer;

impl LocalServer for EtcdServer {
    fn program(&self) -> &'static str {
        "etcd"
    }

    fn check(&self, spec: &LocalSpec) -> Result<(), String> {
        if !(100..=50_000).contains(&self.election_timeout(spec).as_millis()) {
            return Err("--election-timeout must be between 100ms and 50s for etcd".to_owned());
        }
        spec.check_program(
            "etcd Version: 3.",
            "Install etcd (`apt install etcd-server`, `brew install etcd`, or a release from \
             https://github.com/etcd-io/etcd/releases)",
        )?;
        Ok(())
    }

    fn election_timeout(&self, spec: &LocalSpec) -> Duration {
        spec.election_timeout.unwrap_or(Duration::from_micros(super::ELECTION_TIMEOUT_US))
    }

    fn member_id(&self, _: NodeId, advertised: SocketAddr) -> String {
        let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, format!("http://{advertised}{CLUSTER_TOKEN}").as_bytes());
        format!("{:x}", hash.as_ref()[..8].iter().fold(0, |id, byte| id << 8 | u64::from(*byte)))
    }

    fn engine(&self, options: EngineOptions) -> ExternalEngine {
        super::ENGINE.configure(options)
    }

    fn configure(&self, command: &mut Command, spec: &LocalSpec, member: &LocalMember) -> io::Result<()> {
        let [client, peer, advertised] =
            [member.polled, member.peer, member.advertised[&member.id]].map(|address| format!("http://{address}"));
        let peers: Vec<_> = member.advertised.iter().map(|(id, address)| format!("{id}=http://{address}")).collect();
        let timeout_ms = self.election_timeout(spec).as_millis();
        command
            .args(["--name", &member.id.to_string(), "--data-dir"])
            .arg(&member.data)
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &advertised])
            .args(["--initial-cluster", &peers.join(","), "--initial-cluster-token", CLUSTER_TOKEN])
            .args([format!("--election-timeout={timeout_ms}"), format!("--heartbeat-interval={}", timeout_ms / 10)]);
        Ok(())
    }
}
