//! The read-only Nomad engine. Consul shares this code, because its agents have nearly the same
//! API.
//!
//! Every server is asked for its own state. Autopilot is used only for servers that do not respond.
//!
//! Every 3 s, each server gets a read that it passes on to the leader, and that needs no token:
//! `/v1/status/leader` on Nomad, and `/v1/catalog/node/raft-tui?consistent` on Consul. It fails
//! with any status but 2xx or after 1.5 s, and is a finding once it has failed for 2 s more. A
//! denial, or Vault's rate limit, may concern only this console, so it is listed as a missing call
//! instead.

mod agent;
mod autopilot;
mod client_agent;
mod read;
mod signals;

use std::sync::Arc;
use std::time::Duration;

use hyper::{Method, StatusCode};

use super::addressing::{Addressing, BYPASS_REVERSE_PROXY};
use super::dial::ClientProxy;
use super::options::Conventions;
use super::polled::directory::Directory;
use super::polled::http::Reply;
use super::polled::leader_read::LeaderRead;
use super::polled::plain_check::PlainCheck;
use super::polled::pulse::{IdleCall, Pulse};
use super::polled::track::TrackerConfig;
use super::telemetry::{Endpoint, Telemetry};
use super::{ClientVariables, EngineDescriptor, EngineOptions, polled};
use crate::model::{Cause, Procedure, Repair, steps};
use crate::session::member::Dial;
use agent::{Agent, Cluster};

pub static ENGINE: EngineDescriptor = EngineDescriptor {
    advice: |options| procedures(&NOMAD, options),
    signals: &signals::TABLE,
    conventions: Conventions {
        token_header: Some("x-nomad-token"),
        headers: &[],
        role_domain: Some("nomad"),
        plain_check: PLAIN_CHECK,
    },
    log: Some("/v1/agent/monitor?log_level=warn&log_json=true&plain=true"),
    variables: NOMAD.variables,
    addressing: Addressing {
        default_url: "http://127.0.0.1:4646",
        other_ports: &[4647, 4648],
        unsupported: &[
            ("NOMAD_HTTP_AUTH", BYPASS_REVERSE_PROXY),
            ("NOMAD_REGION", "give the address of an agent in that region"),
        ],
        ..Addressing::NONE
    },
    ..EngineDescriptor::new("nomad", NOMAD.name, 4646, |options| connect(&NOMAD, options))
};

/// With `stale`, a server answers this by itself.
const PULSE: IdleCall =
    IdleCall { method: Method::GET, path: "/v1/status/leader?stale=true", interval: Duration::from_secs(1) };

/// A client agent passes a valid question on to the servers, and waits for them. It refuses an
/// invalid `wait` by itself, and logs nothing about that. The valid question is for a gateway that
/// replaces the refusal with a page of its own.
pub(super) const PLAIN_CHECK: PlainCheck = PlainCheck {
    paths: &["/v1/status/leader?wait=none", PULSE.path],
    is_expected: |reply| refuses_wait(reply) || names_leader(reply),
};

fn refuses_wait(reply: &Reply) -> bool {
    reply.status == StatusCode::BAD_REQUEST && reply.body.starts_with(b"Invalid wait time")
}

/// The answer is the leader's address, which may be empty. An agent that cannot tell says why.
fn names_leader(reply: &Reply) -> bool {
    let text = String::from_utf8_lossy(&reply.body).to_lowercase();
    let has_no_answer = ["no cluster leader", "no servers", "no known consul servers", "rpc error"];
    reply.json::<String>().is_ok() || has_no_answer.iter().any(|reason| text.starts_with(reason))
}

const JOIN: &str = "{logs}. It joins only at an address that the others reach, with their gossip key, region or datacenter, CA and bootstrap_expect";

/// The differences between Nomad and Consul.
pub(super) struct Product {
    pub(super) name: &'static str,
    pub(super) election_timeout_us: u64,
    pub(super) oldest_version: &'static str,
    /// The name of the server's configuration option for the listen address of its HTTP API.
    pub(super) api_setting: &'static str,
    /// A hint that is shown when a server without a leader rejects the token.
    pub(super) recovery_hint: &'static str,
    pub(super) remove_peer: &'static str,
    pub(super) transfer: &'static str,
    pub(super) telemetry: &'static Endpoint,
    /// A small read that a follower passes on to the leader, even without a token.
    pub(super) leader_read: &'static str,
    /// The path of the `peers.json` recovery file, relative to the data directory.
    pub(super) peers_file: &'static str,
    pub(super) variables: ClientVariables,
}

const NOMAD: Product = Product {
    name: "Nomad",
    election_timeout_us: 1_000_000,
    oldest_version: "1.7",
    api_setting: "addresses.http",
    recovery_hint: "",
    remove_peer: "nomad operator raft remove-peer -peer-id {id}",
    transfer: "nomad operator raft transfer-leadership -peer-id {id}",
    telemetry: &signals::TELEMETRY,
    leader_read: "/v1/status/leader",
    peers_file: "server/raft/peers.json",
    variables: ClientVariables {
        endpoints: "NOMAD_ADDR",
        ca: "NOMAD_CACERT",
        ca_directory: "NOMAD_CAPATH",
        skip_verify: ("NOMAD_SKIP_VERIFY", true),
        cert: "NOMAD_CLIENT_CERT",
        key: "NOMAD_CLIENT_KEY",
        server_name: "NOMAD_TLS_SERVER_NAME",
        token: "NOMAD_TOKEN",
        ..ClientVariables::NONE
    },
};

pub(super) fn procedures(product: &Product, options: &EngineOptions) -> Vec<Procedure> {
    let peers_file = format!("{} (docs/guide/vault-nomad-consul.md has the format)", product.peers_file);
    vec![
        Procedure::new(
            Repair::MoveLeader,
            "make {node} the leader, or restart the leader if your release lacks this command",
            Some(&product.variables.command(options, ClientProxy::HTTP, "{leader_address}", product.transfer)),
        ),
        Procedure::new(
            Repair::Replace,
            steps::REPLACE,
            Some(&product.variables.command(options, ClientProxy::HTTP, "{leader_address}", product.remove_peer)),
        ),
        Procedure::new(Repair::Add, "start a server with an empty data directory, which joins by itself", None),
        Procedure::new(
            Repair::Recover,
            &format!(
                "stop the remaining servers, list them in {peers_file}, and start them again; {{node}} has the newest log. {}",
                steps::KEEP_OUT
            ),
            None,
        ),
        Procedure::new(
            Repair::Expose,
            &format!(
                "make the API of {{node}} reachable from here (see {}), or leave it out of --endpoints and rely on autopilot, which needs operator read access",
                product.api_setting
            ),
            None,
        ),
        Procedure::new(
            Repair::Promote,
            "wait for autopilot to promote {node}, and stop no voter meanwhile. If it does not, check its server stabilization time",
            None,
        ),
        Procedure::new(Repair::Renew, "renew the certificate of {node} that expires, and reload the agent", None),
        // The listed address may never have worked, so no server is sent back to it.
        Procedure::fix(
            Cause::PeerAddress,
            &format!(
                "if a server leads, stop no voter, and wait up to five minutes: {{node}} is dropped, and joins again by itself. Otherwise stop all servers, list the ids and present addresses of all in {peers_file} on each, and start them"
            ),
        ),
        Procedure::fix(Cause::NotMember, JOIN),
        Procedure::fix(
            Cause::Dropped,
            "if {node} was retired, take it out of --endpoints. Otherwise start the server at {node}, which joins again by itself; autopilot removes dead servers",
        ),
        Procedure::fix(Cause::Disconnected, JOIN),
        Procedure::fix(
            Cause::SharedId,
            "stop the server that was set up later, probably from a copy of the other's disk. Give it an empty data directory and no fixed node id, and start it again",
        ),
    ]
}

pub(super) fn connect(product: &'static Product, options: &EngineOptions) -> Dial {
    let cluster = Arc::new(Cluster::new(product, options.clone()));
    let spec = TrackerConfig::new(product.name, options, product.election_timeout_us, product.oldest_version);
    polled::dial(spec, Directory::new(options), move |address| {
        vec![
            Box::new(Agent::new(&cluster, address)),
            Box::new(Telemetry::new(&cluster.options, address, product.telemetry, Arc::clone(&cluster.token))),
            Box::new(Pulse::new(&cluster.options, address, PULSE)),
            Box::new(LeaderRead::new(&cluster.options, address, product.leader_read, None)),
        ]
    })
}
