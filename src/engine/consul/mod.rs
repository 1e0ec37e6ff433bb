//! The read-only Consul engine, which shares its implementation with Nomad.

mod signals;

use super::addressing::{Addressing, BYPASS_REVERSE_PROXY};
use super::nomad::{Product, connect, procedures};
use super::options::Conventions;
use super::{ClientVariables, EngineDescriptor};

pub static ENGINE: EngineDescriptor = EngineDescriptor {
    advice: |options| procedures(&CONSUL, options),
    signals: &signals::TABLE,
    conventions: Conventions {
        token_header: Some("x-consul-token"),
        headers: &[],
        role_domain: Some("consul"),
        plain_check: super::nomad::PLAIN_CHECK,
    },
    log: Some("/v1/agent/monitor?loglevel=warn&logjson=true"),
    variables: CONSUL.variables,
    addressing: Addressing {
        default_url: "127.0.0.1:8500",
        tls_port: Some(8501),
        other_ports: &[8300, 8301, 8502],
        unsupported: &[
            ("CONSUL_HTTP_AUTH", BYPASS_REVERSE_PROXY),
            ("CONSUL_NAMESPACE", "use a token of the default namespace"),
            ("CONSUL_PARTITION", "use an agent and a token of the default partition"),
        ],
        ..Addressing::NONE
    },
    ..EngineDescriptor::new("consul", CONSUL.name, 8500, |options| connect(&CONSUL, options))
};

const CONSUL: Product = Product {
    name: "Consul",
    election_timeout_us: 5_000_000,
    oldest_version: "1.7",
    api_setting: "client_addr",
    recovery_hint: "; the agent recovery token still works",
    remove_peer: "consul operator raft remove-peer -id {id}",
    transfer: "consul operator raft transfer-leader -id {id}",
    telemetry: &signals::TELEMETRY,
    leader_read: "/v1/catalog/node/raft-tui?consistent",
    peers_file: "raft/peers.json",
    variables: ClientVariables {
        endpoints: "CONSUL_HTTP_ADDR",
        ca: "CONSUL_CACERT",
        ca_directory: "CONSUL_CAPATH",
        skip_verify: ("CONSUL_HTTP_SSL_VERIFY", false),
        cert: "CONSUL_CLIENT_CERT",
        key: "CONSUL_CLIENT_KEY",
        server_name: "CONSUL_TLS_SERVER_NAME",
        token: "CONSUL_HTTP_TOKEN",
        token_file: "CONSUL_HTTP_TOKEN_FILE",
        use_tls: "CONSUL_HTTP_SSL",
        ..ClientVariables::NONE
    },
};
