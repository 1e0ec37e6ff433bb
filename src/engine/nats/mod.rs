//! The NATS JetStream engine. It reads the monitoring port, and sends operations to the client
//! port.
//!
//! A cluster has one Raft group for its metadata, and one for each replicated stream and consumer.
//! A session follows one group, and [`groups`] reads all of them.
//!
//! The dashboard reads the open group every second, and all groups every 10 s, or less often if
//! that takes over 2 s. It calls `/healthz` every 30 s. Every twelfth survey reads the limits of
//! accounts and streams, and so does each one while a limit is reached.

mod api;
mod client;
mod counts;
pub mod groups;
mod health;
pub mod local;
mod login;
mod monitor;
mod quotas;
pub mod read;
mod signals;
mod source;
mod store;
mod traffic;

use std::sync::Arc;

use super::addressing::Addressing;
use super::dial::ClientProxy;
use super::polled::directory::Directory;
use super::polled::operable::operable;
use super::polled::pulse::Pulse;
use super::polled::track::TrackerConfig;
use super::{ClientVariables, EngineDescriptor, EngineOptions, LocalLauncher, polled};
use crate::model::steps;
use crate::model::{Cause, Procedure, Repair};
use crate::session::member::Dial;

pub static ENGINE: EngineDescriptor = EngineDescriptor {
    advice: procedures,
    signals: &signals::TABLE,
    variables: VARIABLES,
    flags: &["--user", "--password-file", "--creds", "--group"],
    login_files: Some(login::FILES),
    watching_needs_token: false,
    groups: Some(|options| Box::new(groups::Survey::new(options))),
    launcher: Some(LocalLauncher { server: &local::NatsServer, noun: "NATS servers" }),
    is_read_only: false,
    addressing: Addressing { other_ports: &[4222, 6222], ..Addressing::NONE },
    proxy: PROXY,
    ..EngineDescriptor::new("nats", "NATS", 8222, connect)
};

const PROXY: ClientProxy = ClientProxy {
    own_variables: &["NATS_SOCKS_PROXY"],
    shared_variable: None,
    supports_socks: true,
    supports_http: false,
};

/// The environment variables of the NATS client. `NATS_URL` is left out, because it lists client
/// ports and the console polls monitoring ports.
const VARIABLES: ClientVariables = ClientVariables {
    ca: "NATS_CA",
    cert: "NATS_CERT",
    key: "NATS_KEY",
    user: "NATS_USER",
    password: "NATS_PASSWORD",
    token: "NATS_TOKEN",
    ..ClientVariables::NONE
};

/// The minimum election timeout, which cannot be configured. The maximum is 9 s.
const ELECTION_TIMEOUT_US: u64 = 4_000_000;

/// The first release with `/raftz`.
const OLDEST_VERSION: &str = "2.10.17";

/// The group that holds the definitions of all streams and consumers.
const META: &str = "_meta_";

const NO_JETSTREAM: &str = "it is not part of a JetStream cluster";

fn track_spec(options: &EngineOptions) -> TrackerConfig {
    TrackerConfig::new(ENGINE.name, options, ELECTION_TIMEOUT_US, OLDEST_VERSION)
}

fn procedures(options: &EngineOptions) -> Vec<Procedure> {
    let mut procedures = vec![
        Procedure::new(
            Repair::MoveLeader,
            "make {node} the leader",
            Some("raft-tui ctl transfer {node} --access operator --arm rebalance"),
        ),
        Procedure::new(
            Repair::Retire,
            "as after a rename, remove the peer {id} from the JetStream cluster with a user of the system account. NATS's manual \
             calls that peer-remove; streams that had no other replica are lost",
            None,
        ),
        Procedure::new(
            Repair::Expose,
            "check that --endpoints lists the monitoring port of {node}, and that it is reachable from here",
            None,
        ),
        Procedure::new(Repair::Renew, "renew the certificate of {node} that expires, and reload the server", None),
        Procedure::fix(
            Cause::StorageOff,
            "{logs}. NATS turns JetStream off when its disk is full or fails; repair that, then restart {node}",
        ),
        Procedure::fix(Cause::ReplicaStopped, "{logs}. Repair that, then restart {node}"),
        Procedure::fix(
            Cause::MissingData,
            "do not let {node} lead that stream, and move the leadership away if it does. Then stop {node}, move its directory of that stream aside, and start it: it copies the stream again. A restart alone does not repair it",
        ),
        Procedure::fix(Cause::LogError, steps::FAILING_DISK),
        Procedure::fix(Cause::StorageLimit, steps::STORAGE_LIMIT),
        Procedure::fix(
            Cause::CatchingUp,
            "wait for {node} to catch up, and restart no other replica meanwhile. If that takes too long, check its bandwidth and disk",
        ),
        Procedure::fix(
            Cause::NoRaft,
            "if {node} is in lame duck mode, let it exit and start it again. Otherwise restore the `jetstream` block in its configuration, and restart it",
        ),
        Procedure::fix(Cause::Disconnected, steps::LOGS),
    ];
    // Only the metadata group has all servers as its members.
    if options.group.as_ref().is_none_or(|group| group == META) {
        procedures.push(Procedure::fix(
            Cause::Dropped,
            "if {node} was retired, take it out of --endpoints. Otherwise start it",
        ));
        procedures.push(Procedure::new(
            Repair::Recover,
            &format!(
                "follow the procedure that the manual of NATS 2.15 calls meta rescue, and then remove the lost servers with \
                 peer-remove; streams that had no other replica are lost. {}",
                steps::KEEP_OUT
            ),
            None,
        ));
    }
    procedures
}

fn connect(options: &EngineOptions) -> Dial {
    let cluster = Arc::new(source::Cluster::new(options.clone()));
    let polled_cluster = Arc::clone(&cluster);
    let dial = polled::dial(track_spec(options), Directory::new(options), move |address| {
        vec![
            Box::new(source::Server::new(&polled_cluster, address)),
            Box::new(health::Health::new(&polled_cluster.options, address)),
            Box::new(Pulse::new(&polled_cluster.options, address, signals::PULSE)),
            Box::new(store::Store::new(&polled_cluster.options, address)),
        ]
    });
    operable(dial, options.access, move |address| api::Api::new(&cluster, address))
}
