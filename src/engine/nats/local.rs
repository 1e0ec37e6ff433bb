//! Configures the servers that `--engine nats` starts, and creates a replicated stream for keys.

use std::io;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::api::Api;
use super::source::Cluster;
use crate::engine::EngineOptions;
use crate::engine::ExternalEngine;
use crate::engine::local::{LocalMember, LocalServer, LocalSpec};
use crate::raft::NodeId;
use crate::transport::net::BoxFuture;

pub(super) const STREAM: &str = "RAFT_TUI";
pub(super) const SUBJECTS: &str = "raft-tui";

pub(crate) struct NatsServer;

impl LocalServer for NatsServer {
    fn program(&self) -> &'static str {
        "nats-server"
    }

    fn check(&self, spec: &LocalSpec) -> Result<(), String> {
        if spec.election_timeout.is_some() {
            return Err("the election timeout of NATS is fixed: omit --election-timeout".to_owned());
        }
        if !(2..=5).contains(&spec.nodes) {
            return Err("a replicated NATS stream has 2 to 5 replicas: change --nodes".to_owned());
        }
        let advice = "Install a current release from https://github.com/nats-io/nats-server/releases";
        let printed = spec.check_program("nats-server: v2.", advice)?;
        let version = printed.trim().trim_start_matches("nats-server: v");
        match super::track_spec(&EngineOptions::default()).too_old(version) {
            Some(reason) => Err(format!("{reason}. {advice}")),
            None => Ok(()),
        }
    }

    fn election_timeout(&self, _: &LocalSpec) -> Duration {
        Duration::from_micros(super::ELECTION_TIMEOUT_US)
    }

    fn member_id(&self, id: NodeId, _: std::net::SocketAddr) -> String {
        super::read::peer_id(&id.to_string())
    }

    fn engine(&self, options: EngineOptions) -> ExternalEngine {
        super::ENGINE.configure(EngineOptions { group: Some(STREAM.to_owned()), ..options })
    }

    fn configure(&self, command: &mut Command, _: &LocalSpec, member: &LocalMember) -> io::Result<()> {
        let others = member.advertised.iter().filter(|(id, _)| **id != member.id);
        let routes: Vec<_> = others.map(|(_, address)| format!("nats://{address}")).collect();
        let config = json!({
            "server_name": member.id.to_string(), "listen": member.spare, "http": member.polled,
            "jetstream": {"store_dir": member.data.to_string_lossy(), "sync_interval": "always"},
            "cluster": {"name": "demo", "listen": member.peer, "advertise": member.advertised[&member.id], "routes": routes},
        });
        let file = member.data.with_extension("conf");
        command.arg("--config").arg(&file);
        std::fs::write(file, format!("{config:#}"))
    }

    fn prepare(&self, options: EngineOptions) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let stream = json!({"name": STREAM, "subjects": [format!("{SUBJECTS}.>")], "num_replicas": options.addresses.len(), "max_msgs_per_subject": 1});
            let subject = format!("$JS.API.STREAM.CREATE.{STREAM}");
            let cluster = Arc::new(Cluster::new(options));
            for address in cluster.options.addresses.iter().cycle() {
                tokio::time::sleep(Duration::from_millis(500)).await;
                match Api::new(&cluster, address).request(&subject, "", stream.to_string().as_bytes()).await {
                    Ok(reply) if reply.get("error").is_none() => return,
                    result => tracing::info!(?result, "the stream cannot be created yet"),
                }
            }
        })
    }
}
