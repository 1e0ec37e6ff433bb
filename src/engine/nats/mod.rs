//! NATS `JetStream`. It is watched through the monitoring port, and operated through the client port.
//!
//! A cluster has a Raft group for its metadata and for each replicated stream and consumer. A
//! session follows one of them (`source.rs`); `groups.rs` surveys all.

mod api;
mod client;
pub mod groups;
pub mod local;
mod monitor;
pub mod read;
mod source;

use std::sync::Arc;

use super::ForeignEngine;
use super::kind::{ClientVariables, EngineOptions};
use super::polled::directory::Directory;
use super::polled::operable::operable;
use super::polled::track::TrackSpec;
use super::polled::{self};
use crate::model::{EngineInfo, Procedure, Repair};

/// `NATS_URL` names client ports, so it cannot supply the addresses.
pub(super) const VARIABLES: ClientVariables = ClientVariables {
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

/// The group that holds the definitions of all streams and consumers.
const META: &str = "_meta_";

fn track_spec(options: &EngineOptions) -> TrackSpec {
    TrackSpec::new("NATS", options, ELECTION_TIMEOUT_US)
}

pub(super) fn engine(options: EngineOptions) -> ForeignEngine {
    let procedures =
        vec![Procedure::new(Repair::MoveLeader, "make {node} the leader", Some("raft-tui ctl transfer {node}"))];
    let surveyed = options.clone();
    let connect = move || {
        let cluster = Arc::new(source::Cluster::new(options.clone()));
        let (directory, polls) = (Directory::with_numbers(&options.own_members), Arc::clone(&cluster));
        let dial = polled::dial(track_spec(&options), directory, move |address| {
            vec![Box::new(source::Server::new(&polls, address))]
        });
        operable(dial, options.access, move |address| api::Api::new(&cluster, address))
    };
    ForeignEngine {
        info: EngineInfo { name: "NATS".to_owned(), procedures },
        connect: Arc::new(connect),
        groups: Some(Arc::new(move || Box::new(groups::Survey::new(&surveyed)))),
    }
}
