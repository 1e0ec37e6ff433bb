//! The etcd engine. Watching uses only these read-only calls:
//!
//! | call | interval | provides |
//! | --- | --- | --- |
//! | `GET /debug/vars` | 0.5 s; 10 s on a follower while `Status` shows it keeping up with the same leader | role, term, leader, commit index, the leader's view of its followers |
//! | gRPC `Status` | 0.5 s; twice under writes | version, database size, alarms, revision |
//! | gRPC `MemberList` | 5 s | names, addresses, learners |
//! | `GET /metrics` | 5 s; more often during a fault, and for six election timeouts after the console starts or a role changes | bytes per peer, sync times, the quota |
//! | `GET /ping`, which does not exist | 1 s; more often in the first 2 s and during a suspicion | whether the process responds promptly |
//! | `GET /health` | the same | whether a linearizable read through the member succeeds |
//! | a TLS handshake or `GET /members` on the peer port | 10 min; 10 s during a fault; never with `--no-discover` | the peer certificate |
//!
//! `/health` is not called on etcd 3.4 or with `--enable-v2`, where it writes to the log;
//! `/metrics` is then read every 2 s. Alarms are never listed through their own call, which also
//! writes to the log. A session that injects faults reads roles every 125 ms and `/metrics` every
//! 0.5 s.
//!
//! etcd logs each login with a password, so a console logs in once, and again when its token is
//! rejected or a member is slow to accept it.

mod api;
pub mod bolt;
mod calls;
mod clients;
mod commands;
mod follower;
pub mod local;
mod messages;
pub mod operate;
mod peer_port;
mod planner;
mod presets;
pub mod read;
mod signals;
mod usage;

use std::sync::Arc;

use super::addressing::Addressing;
use super::dial::ClientProxy;
use super::polled::directory::Directory;
use super::polled::operable::operable;
use super::polled::track::TrackerConfig;
use super::{ClientVariables, EngineDescriptor, EngineOptions, LocalLauncher, polled};
use crate::session::member::Dial;
use api::Api;

pub static ENGINE: EngineDescriptor = EngineDescriptor {
    advice: commands::procedures,
    signals: &signals::TABLE,
    variables: VARIABLES,
    flags: &["--user", "--password-file", "--metrics-port", "--http-port", "--key-prefix"],
    presets: &[presets::KUBEADM, presets::K3S, presets::RKE2],
    urls_imply_http_port: false,
    launcher: Some(LocalLauncher { server: &local::EtcdServer, noun: "etcd members" }),
    is_read_only: false,
    planner: Some(planner::operation),
    backup_format: Some(usage::FORMAT),
    addressing: Addressing {
        default_url: "127.0.0.1:2379",
        discovery_variable: "ETCDCTL_DISCOVERY_SRV",
        tls_switches: &[("ETCDCTL_INSECURE_TRANSPORT", false), ("ETCDCTL_INSECURE_SKIP_TLS_VERIFY", true)],
        other_ports: &[2380],
        unsupported: &[
            ("ETCDCTL_DISCOVERY_SRV", "give one address from `etcdctl member list`, as in etcd://HOST:2379"),
            ("ETCDCTL_AUTH_JWT_TOKEN", "log in with --user or a client certificate"),
            ("ETCDCTL_DIAL_TIMEOUT", "if calls take over 2 s, raise --timeout"),
        ],
        ..Addressing::NONE
    },
    proxy: PROXY,
    ..EngineDescriptor::new("etcd", "etcd", 2379, connect)
};

/// gRPC reads `HTTPS_PROXY` even without TLS.
const PROXY: ClientProxy =
    ClientProxy { shared_variable: Some(["HTTPS_PROXY"; 2]), supports_socks: false, ..ClientProxy::HTTP };

const VARIABLES: ClientVariables = ClientVariables {
    endpoints: "ETCDCTL_ENDPOINTS",
    ca: "ETCDCTL_CACERT",
    skip_verify: ("ETCDCTL_INSECURE_SKIP_TLS_VERIFY", true),
    cert: "ETCDCTL_CERT",
    key: "ETCDCTL_KEY",
    user: "ETCDCTL_USER",
    password: "ETCDCTL_PASSWORD",
    ..ClientVariables::NONE
};

/// etcd's default for `--election-timeout`, in microseconds.
const ELECTION_TIMEOUT_US: u64 = 1_000_000;

/// The oldest supported etcd release. Earlier ones report no applied index.
const OLDEST_VERSION: &str = "3.4";

fn connect(options: &EngineOptions) -> Dial {
    let spec = TrackerConfig {
        interval_us: calls::position_interval(options).as_micros() as u64,
        ..TrackerConfig::new(ENGINE.name, options, ELECTION_TIMEOUT_US, OLDEST_VERSION)
    };
    let cluster = Arc::new(calls::Cluster::new(options.clone()));
    let polled_cluster = Arc::clone(&cluster);
    let dial = polled::dial(spec, Directory::new(options), move |address| calls::sources(&polled_cluster, address));
    operable(dial, options.access, move |address| Api::new(&cluster, address))
}
