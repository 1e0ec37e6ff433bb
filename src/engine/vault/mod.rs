//! Vault with integrated storage, read-only.
//!
//! Every member is asked for its own state, without a token. The token is used only for the member
//! list and the telemetry. Nothing here accepts or sends an unseal key.

mod list;
mod member;
mod read;
mod signals;

use std::sync::Arc;

use super::addressing::{Addressing, BYPASS_REVERSE_PROXY};
use super::dial::ClientProxy;
use super::options::Conventions;
use super::polled::directory::Directory;
use super::polled::leader_read::LeaderRead;
use super::polled::pulse::Pulse;
use super::polled::track::TrackerConfig;
use super::telemetry::Telemetry;
use super::{ClientVariables, EngineDescriptor, EngineOptions, polled};
use crate::model::steps;
use crate::model::{Cause, Procedure, Repair};
use crate::session::member::Dial;
use crate::util::text::absolute_shell_path;
use list::Cluster;
use member::Member;

pub static ENGINE: EngineDescriptor = EngineDescriptor {
    advice: procedures,
    signals: &signals::TABLE,
    conventions: Conventions {
        token_header: Some("x-vault-token"),
        headers: &[("x-vault-request", "true")],
        role_domain: None,
    },
    log: Some("/v1/sys/monitor?log_level=warn&log_format=json"),
    variables: VARIABLES,
    addressing: Addressing {
        default_url: "https://127.0.0.1:8200",
        agent_variable: AGENT_VARIABLE,
        other_ports: &[8201],
        unsupported: &[
            ("VAULT_SRV_LOOKUP", "give the host and the port of the SRV record"),
            ("VAULT_NAMESPACE", "use a token of the root namespace, which has the Raft state"),
            ("VAULT_HEADERS", BYPASS_REVERSE_PROXY),
            ("BAO_TOKEN_PATH", "pass that file with --token-file"),
            ("VAULT_MFA", "use a token that needs no MFA"),
            ("VAULT_CONFIG_PATH", "with a token helper, set VAULT_TOKEN to the output of `vault print token`"),
        ],
        ..Addressing::NONE
    },
    proxy: PROXY,
    ..EngineDescriptor::new("vault", "Vault", 8200, connect)
};

const PROXY: ClientProxy =
    ClientProxy { own_variables: &["VAULT_PROXY_ADDR", "VAULT_HTTP_PROXY"], ..ClientProxy::HTTP };

const AGENT_VARIABLE: &str = "VAULT_AGENT_ADDR";

const VARIABLES: ClientVariables = ClientVariables {
    endpoints: "VAULT_ADDR",
    ca: "VAULT_CACERT",
    ca_pem: "VAULT_CACERT_BYTES",
    ca_directory: "VAULT_CAPATH",
    skip_verify: ("VAULT_SKIP_VERIFY", true),
    cert: "VAULT_CLIENT_CERT",
    key: "VAULT_CLIENT_KEY",
    server_name: "VAULT_TLS_SERVER_NAME",
    token: "VAULT_TOKEN",
    token_in_home: ".vault-token",
    ..ClientVariables::NONE
};

/// The fixed interval at which standbys contact the active member. It equals the default election
/// timeout.
const HEARTBEAT_US: u64 = 5_000_000;

/// The first release whose standbys report their contact with the active member.
const OLDEST_VERSION: &str = "1.19";

fn procedures(options: &EngineOptions) -> Vec<Procedure> {
    // The `vault` command prefers the agent to `VAULT_ADDR`, and would send it the unseal key.
    let vault =
        if std::env::var_os(AGENT_VARIABLE).is_some() { format!("{AGENT_VARIABLE}= vault") } else { "vault".into() };
    let unseal = VARIABLES.command(options, PROXY, "{address}", &format!("{vault} operator unseal"));
    let remove =
        VARIABLES.command(options, PROXY, "{leader_address}", &format!("{vault} operator raft remove-peer {{id}}"));
    let step_down = VARIABLES.command(options, PROXY, "{leader_address}", &format!("{vault} operator step-down"));
    // The joining server makes the call to the active member, so it needs the CA too.
    let ca = options.tls.as_ref().and_then(|tls| tls.files[0].as_ref()).filter(|file| file.is_file());
    let ca = ca.map(|file| format!(" -leader-ca-cert=@{}", absolute_shell_path(file))).unwrap_or_default();
    let join = VARIABLES.command(options, PROXY, "{address}", &format!("{vault} operator raft join{ca} URL"));
    vec![
        Procedure::new(Repair::MoveLeader, "let a standby take over", Some(&step_down)),
        Procedure::new(Repair::Unseal, "unseal {node}", Some(&unseal)),
        Procedure::new(
            Repair::UnsealLearner,
            "if {node} was given the keys after it joined, it stays sealed until it has the data: check that it and the active member can reach each other's cluster_addr. Otherwise unseal it",
            Some(&unseal),
        ),
        Procedure::new(Repair::Fix(Cause::Sealed), "unseal the member at {node}", Some(&unseal)),
        Procedure::new(Repair::Start, "start and unseal {node}", None),
        Procedure::new(
            Repair::Replace,
            "remove it, and ask again after ten seconds how to add a new member",
            Some(&remove),
        ),
        Procedure::new(
            Repair::Add,
            "start it with an empty data directory, list it in --endpoints, and ask again. If it has just joined, only \
             wait: Vault's list of members can be ten seconds old",
            None,
        ),
        Procedure::new(
            Repair::Recover,
            &format!(
                "stop {{node}}, list only it in raft/peers.json (docs/guide/vault-nomad-consul.md has the format), and start and unseal it. {}",
                steps::KEEP_OUT
            ),
            None,
        ),
        Procedure::new(
            Repair::Promote,
            "wait for autopilot to promote {node}, and stop no voter meanwhile. If it does not, check its server stabilization time",
            None,
        ),
        Procedure::new(Repair::Renew, "renew the certificate of {node} that expires, and send the server SIGHUP", None),
        Procedure::fix(
            Cause::Uninitialized,
            &format!(
                "do not initialize {{node}}, and check that it has its data directory. If it should have joined by itself, {{logs}}. Otherwise join it with `{join}`, where URL is the active member's API address, and unseal it"
            ),
        ),
        Procedure::fix(
            Cause::NotMember,
            "if {node} was retired, stop it and take it out of --endpoints. Otherwise stop it, move its data directory aside, start it, and ask again",
        ),
        Procedure::fix(
            Cause::Dropped,
            "if {node} was retired, take it out of --endpoints. Otherwise start it with an empty data directory, and ask again",
        ),
        Procedure::fix(
            Cause::RequestsFail,
            "check the disk and the audit devices of {node}, because Vault serves no request that it cannot store or audit. If its disk hangs, stop or kill {node}, so that a standby takes over. If both work, {logs}",
        ),
        Procedure::fix(
            Cause::PeerAddress,
            "restart {node} with its former cluster_addr, and unseal it. If that address is gone, remove {node} and join it again with an empty data directory",
        ),
    ]
}

fn connect(options: &EngineOptions) -> Dial {
    let cluster = Arc::new(Cluster::new(options.clone()));
    let mut spec = TrackerConfig::new(ENGINE.name, options, HEARTBEAT_US, OLDEST_VERSION);
    spec.election_timeout_us = spec.election_timeout_us.max(Some(HEARTBEAT_US));
    polled::dial(spec, Directory::new(options), move |address| {
        let options = &cluster.options;
        vec![
            Box::new(Member::new(&cluster, address)),
            Box::new(Telemetry::new(options, address, &signals::TELEMETRY, Arc::clone(&cluster.token))),
            Box::new(Pulse::new(options, address, signals::PULSE)),
            Box::new(LeaderRead::new(options, address, list::HA_STATUS, Some(Arc::clone(&cluster.token)))),
        ]
    })
}
