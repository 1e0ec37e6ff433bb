//! Nomad and Consul, read-only. Their agents report the same Raft library in nearly the same form.
//!
//! Every server is asked for its own state. Autopilot supplies only the names of servers that do
//! not respond, because it keeps calling them healthy for a while.

pub mod read;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use super::ForeignEngine;
use super::kind::{ClientVariables, EngineOptions};
use super::polled::addresses::MemberAddresses;
use super::polled::directory::Directory;
use super::polled::http::Channel;
use super::polled::json::{self, TIMEOUT};
use super::polled::reading::{SourceError, SourceReading};
use super::polled::track::{SourceRole, SourceSpec, TrackSpec};
use super::polled::{self, Source};
use crate::model::{ConnectFailure, EngineInfo, Procedure, Repair};
use crate::raft::Role;
use crate::transport::net::BoxFuture;
use crate::util::sync::lock;

const NAMES_INTERVAL: Duration = Duration::from_secs(30);

/// What differs between the two.
pub(super) struct Product {
    name: &'static str,
    election_timeout_us: u64,
    remove_peer: &'static str,
    pub(super) variables: ClientVariables,
}

pub(super) const NOMAD: Product = Product {
    name: "Nomad",
    election_timeout_us: 1_000_000,
    remove_peer: "nomad operator raft remove-peer -peer-id {id}",
    variables: ClientVariables {
        endpoints: "NOMAD_ADDR",
        ca: "NOMAD_CACERT",
        cert: "NOMAD_CLIENT_CERT",
        key: "NOMAD_CLIENT_KEY",
        server_name: "NOMAD_TLS_SERVER_NAME",
        token: "NOMAD_TOKEN",
        ..ClientVariables::NONE
    },
};

pub(super) const CONSUL: Product = Product {
    name: "Consul",
    election_timeout_us: 5_000_000,
    remove_peer: "consul operator raft remove-peer -id {id}",
    variables: ClientVariables {
        endpoints: "CONSUL_HTTP_ADDR",
        ca: "CONSUL_CACERT",
        cert: "CONSUL_CLIENT_CERT",
        key: "CONSUL_CLIENT_KEY",
        server_name: "CONSUL_TLS_SERVER_NAME",
        token: "CONSUL_HTTP_TOKEN",
        token_file: "CONSUL_HTTP_TOKEN_FILE",
        use_tls: "CONSUL_HTTP_SSL",
        ..ClientVariables::NONE
    },
};

struct Cluster {
    product: &'static Product,
    options: EngineOptions,
    addresses: Mutex<MemberAddresses>,
    names: Mutex<BTreeMap<String, String>>,
}

struct Agent {
    cluster: Arc<Cluster>,
    address: String,
    channel: Channel,
    names_read_at: Option<Instant>,
}

pub(super) fn engine(product: &'static Product, options: EngineOptions) -> ForeignEngine {
    let procedures = vec![
        Procedure::new(
            Repair::Replace,
            "remove {node}, and start a new server with an empty data directory",
            Some(&product.variables.command(&options, "{leader_address}", product.remove_peer)),
        ),
        Procedure::new(
            Repair::Recover,
            "stop the remaining servers, list them in raft/peers.json, and start them again; {node} has the newest log",
            None,
        ),
    ];
    let connect = move || {
        let addresses = Mutex::new(MemberAddresses::new(&options.addresses));
        let cluster = Arc::new(Cluster { product, options: options.clone(), addresses, names: Mutex::default() });
        polled::dial(
            TrackSpec::new(product.name, &options, product.election_timeout_us),
            Directory::default(),
            move |address| {
                let channel = json::channel(&cluster.options, address);
                vec![Box::new(Agent {
                    cluster: Arc::clone(&cluster),
                    address: address.to_owned(),
                    channel,
                    names_read_at: None,
                })]
            },
        )
    };
    ForeignEngine {
        info: EngineInfo { name: product.name.to_owned(), procedures },
        connect: Arc::new(connect),
        groups: None,
    }
}

impl Agent {
    /// Only the leader is asked: other servers forward this call, and hang when they are cut off.
    async fn learn_names(&mut self) -> Option<()> {
        self.names_read_at = Some(Instant::now());
        let token = self.cluster.options.token.as_deref();
        // An unhealthy cluster replies with the status 429.
        let health: Value =
            json::parse(&self.channel.get_as("/v1/operator/autopilot/health", token, TIMEOUT).await.ok()?.body).ok()?;
        let named = |server: &Value| {
            Some((server["ID"].as_str()?.to_owned(), server["Name"].as_str().filter(|it| !it.is_empty())?.to_owned()))
        };
        lock(&self.cluster.names).extend(health["Servers"].as_array()?.iter().filter_map(named));
        Some(())
    }

    async fn read(&mut self) -> Result<SourceReading, SourceError> {
        let cluster = Arc::clone(&self.cluster);
        let reply = self.channel.get_as("/v1/agent/self", cluster.options.token.as_deref(), TIMEOUT).await?;
        let mut reading = read::agent(&reply.json().map_err(|error| match error.failure {
            ConnectFailure::Denied => {
                let variable = cluster.product.variables.token;
                SourceError {
                    why: format!(
                        "permission denied: pass a token with agent read access in {variable} or --token-file"
                    ),
                    ..error
                }
            }
            _ => error,
        })?)?;
        let (id, mut members) =
            (reading.member.clone().unwrap_or_default(), reading.members.take().unwrap_or_default());
        lock(&cluster.addresses).identify(&self.address, &id);
        lock(&cluster.names).extend(reading.name.clone().map(|name| (id, name)));
        let leads = reading.position.as_ref().is_some_and(|position| position.role == Role::Leader);
        let lacks_names = members.iter().any(|member| !lock(&cluster.names).contains_key(&member.id));
        if leads && lacks_names && self.names_read_at.is_none_or(|at| at.elapsed() > NAMES_INTERVAL) {
            self.learn_names().await;
        }
        for member in &mut members {
            member.name.clone_from(lock(&cluster.names).get(&member.id).unwrap_or(&member.peer_address));
        }
        lock(&cluster.addresses).complete(&mut members, !cluster.options.no_discover);
        Ok(reply.complete(SourceReading { members: Some(members), ..reading }))
    }
}

impl Source for Agent {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: "/v1/agent/self", provides: "roles, terms and indices", role: SourceRole::Position }
    }

    fn every(&self) -> Duration {
        self.cluster.options.poll_interval()
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.read())
    }
}
