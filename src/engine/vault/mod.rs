//! Vault with integrated storage, read-only.
//!
//! Every member is asked for its own state, without a token. The token is used only for the member
//! list, the telemetry, and a gateway that demands it. Nothing here accepts or sends an unseal key.
//!
//! The member list is read every five seconds, at the active member or at a standby that forwards
//! the calls, and the telemetry once a minute. After a denial or a rate limit, the next try is a
//! minute later, or as soon as the token file changes. Once a minute, `sys/ha-status` is read
//! through each member, which tests that standbys forward requests.

mod list;
mod member;
mod read;
mod signals;

use std::sync::Arc;

use super::addressing::{Addressing, BYPASS_REVERSE_PROXY};
use super::dial::ClientProxy;
use super::options::Conventions;
use super::polled::directory::Directory;
use super::polled::http::Reply;
use super::polled::leader_read::LeaderRead;
use super::polled::plain_check::PlainCheck;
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
    advice: |options| procedures(Client::in_use(), options),
    signals: &signals::TABLE,
    conventions: Conventions {
        token_header: Some("x-vault-token"),
        headers: &[("x-vault-request", "true")],
        role_domain: None,
        plain_check: PlainCheck { paths: &[member::HEALTH], is_expected: is_health },
    },
    log: Some("/v1/sys/monitor?log_level=warn&log_format=json"),
    variables: VARIABLES,
    addressing: Addressing {
        default_url: "https://127.0.0.1:8200",
        aliases: &["openbao", "bao"],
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
    unit: Some(|| Client::in_use().unit),
    ..EngineDescriptor::new("vault", "Vault", 8200, connect)
};

fn is_health(reply: &Reply) -> bool {
    polled::json::parse::<serde_json::Value>(&reply.body).is_ok_and(|health| health["sealed"].is_boolean())
}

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

/// The program that the steps name, and the variables that it reads.
struct Client {
    program: &'static str,
    unit: &'static str,
    agent_variable: &'static str,
    variables: ClientVariables,
    proxy: ClientProxy,
}

const VAULT: Client =
    Client { program: "vault", unit: "vault", agent_variable: AGENT_VARIABLE, variables: VARIABLES, proxy: PROXY };

/// `bao` prefers these variables to Vault's, so a command that set only those could reach another server.
const OPENBAO: Client = Client {
    program: "bao",
    unit: "openbao",
    agent_variable: "BAO_AGENT_ADDR",
    variables: ClientVariables {
        endpoints: "BAO_ADDR",
        ca: "BAO_CACERT",
        ca_directory: "BAO_CAPATH",
        skip_verify: ("BAO_SKIP_VERIFY", true),
        cert: "BAO_CLIENT_CERT",
        key: "BAO_CLIENT_KEY",
        server_name: "BAO_TLS_SERVER_NAME",
        token: "BAO_TOKEN",
        ..ClientVariables::NONE
    },
    proxy: ClientProxy { own_variables: &["BAO_PROXY_ADDR", "BAO_HTTP_PROXY"], ..PROXY },
};

impl Client {
    fn in_use() -> &'static Self {
        Self::of(&|name| std::env::var(name).ok())
    }

    /// Chooses OpenBao if one of its main variables is set, and the console does not ignore it.
    fn of(environment: &dyn Fn(&str) -> Option<String>) -> &'static Self {
        let bao = &OPENBAO.variables;
        let names = [bao.endpoints, bao.token, bao.ca, OPENBAO.agent_variable];
        let is_set = names.iter().any(|name| environment(name).is_some_and(|value| !value.is_empty()));
        if is_set && !ClientVariables::ignores_bao(environment) { &OPENBAO } else { &VAULT }
    }

    fn command(&self, options: &EngineOptions, address: &str, arguments: &str) -> String {
        // The program prefers an agent to the address, and would send it the unseal key.
        let has_agent = [AGENT_VARIABLE, self.agent_variable].iter().any(|name| std::env::var_os(name).is_some());
        let no_agent = if has_agent { format!("{}= ", self.agent_variable) } else { String::new() };
        self.variables.command(options, self.proxy, address, &format!("{no_agent}{} {arguments}", self.program))
    }
}

fn procedures(client: &Client, options: &EngineOptions) -> Vec<Procedure> {
    let unseal = client.command(options, "{address}", "operator unseal");
    let remove = client.command(options, "{leader_address}", "operator raft remove-peer {id}");
    let step_down = client.command(options, "{leader_address}", "operator step-down");
    // The joining server makes the call to the active member, so it needs the CA too.
    let ca = options.tls.as_ref().and_then(|tls| tls.files[0].as_ref()).filter(|file| file.is_file());
    let ca = ca.map_or_default(|file| format!(" -leader-ca-cert=@{}", absolute_shell_path(file)));
    let join = client.command(options, "{address}", &format!("operator raft join{ca} URL"));
    vec![
        Procedure::new(Repair::Client, client.program, None),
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
        // The listed address may never have worked. At a loopback address, each leader dials itself.
        Procedure::fix(
            Cause::PeerAddress,
            &format!(
                "before any member restarts, and while all others are up, remove {{node}} with `{remove}`. Then stop or kill it, move its data directory aside, start it, and ask again. If it is the only member, instead stop it, list its cluster_addr in raft/peers.json (docs/guide/vault-nomad-consul.md has the format), and start and unseal it"
            ),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn openbao_is_chosen_by_its_variables_unless_they_are_ignored() {
        for (variables, program) in [
            ("", "vault"),
            ("VAULT_ADDR=a VAULT_TOKEN=t BAO_ADDR=", "vault"),
            ("VAULT_ADDR=a BAO_ADDR=b BAO_TOKEN=t", "vault"),
            ("BAO_ADDR=a", "bao"),
            ("BAO_TOKEN=t", "bao"),
            ("VAULT_ADDR=a BAO_ADDR=a", "bao"),
        ] {
            let environment = |name: &str| {
                variables.split(' ').find_map(|pair| Some(pair.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
            };
            assert_eq!(Client::of(&environment).program, program, "{variables}");
        }
    }

    #[test]
    fn no_step_for_openbao_has_the_program_or_a_variable_of_vault() {
        let mut texts: Vec<_> = signals::TABLE.signals().map(|signal| signal.fault.step.to_owned()).collect();
        for procedure in procedures(&OPENBAO, &EngineOptions::default()) {
            texts.extend(procedure.command);
            texts.push(procedure.steps);
        }
        assert!(texts.contains(&"BAO_ADDR=http://{address} bao operator unseal".to_owned()));
        for text in texts {
            assert!(!text.contains("VAULT_") && !text.contains("vault "), "{text}");
        }
    }
}
