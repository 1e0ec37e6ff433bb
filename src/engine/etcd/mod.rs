//! The etcd engine. Watching uses only the read-only calls listed in `docs/guide/etcd.md`.

mod api;
pub mod bolt;
mod calls;
mod clients;
mod commands;
pub mod local;
mod messages;
pub mod operate;
mod peer_port;
pub mod read;
pub mod stored_members;
mod symptoms;

use std::sync::Arc;

use super::kind::{ClientVariables, EngineOptions};
use super::polled::directory::Directory;
use super::polled::operable::operable;
use super::polled::track::TrackSpec;
use super::{ForeignEngine, polled};
use crate::model::EngineInfo;
use api::Api;

pub(super) const VARIABLES: ClientVariables = ClientVariables {
    endpoints: "ETCDCTL_ENDPOINTS",
    ca: "ETCDCTL_CACERT",
    cert: "ETCDCTL_CERT",
    key: "ETCDCTL_KEY",
    user: "ETCDCTL_USER",
    password: "ETCDCTL_PASSWORD",
    ..ClientVariables::NONE
};

/// etcd's default for `--election-timeout`, in microseconds.
const ELECTION_TIMEOUT_US: u64 = 1_000_000;

/// Earlier releases report no applied index.
const OLDEST_VERSION: &str = "3.4";

pub(super) fn engine(options: EngineOptions) -> ForeignEngine {
    let info = EngineInfo { name: "etcd".to_owned(), procedures: commands::procedures(&options) };
    let spec = TrackSpec {
        every_us: calls::position_every(&options).as_micros() as u64,
        ..TrackSpec::new(&info.name, &options, ELECTION_TIMEOUT_US, OLDEST_VERSION)
    };
    let connect = move || {
        let cluster = Arc::new(calls::Cluster::new(options.clone()));
        let (directory, polls) = (Directory::new(&options), Arc::clone(&cluster));
        let dial = polled::dial(spec.clone(), directory, move |address| calls::sources(&polls, address));
        operable(dial, options.access, move |address| Api::new(&cluster, address))
    };
    ForeignEngine { info, connect: Arc::new(connect), groups: None }
}
