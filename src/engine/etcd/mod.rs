//! etcd. Watching it only reads: `docs/guide/etcd.md` lists those calls, and why others are avoided.

mod api;
pub mod bolt;
mod calls;
mod clients;
pub mod local;
mod messages;
pub mod operate;
pub mod read;

use std::sync::Arc;

use super::kind::{ClientVariables, EngineOptions};
use super::polled::directory::Directory;
use super::polled::operable::operable;
use super::polled::track::TrackSpec;
use super::{ForeignEngine, polled};
use crate::model::{EngineInfo, Procedure, Repair};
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

pub(super) fn engine(options: EngineOptions) -> ForeignEngine {
    let info = info(options.tls.is_some());
    let spec = TrackSpec {
        every_us: calls::position_every(&options).as_micros() as u64,
        ..TrackSpec::new(&info.name, &options, ELECTION_TIMEOUT_US)
    };
    let connect = move || {
        let cluster = Arc::new(calls::Cluster::new(options.clone()));
        let (directory, polls) = (Directory::with_numbers(&options.own_members), Arc::clone(&cluster));
        let dial = polled::dial(spec.clone(), directory, move |address| calls::sources(&polls, address));
        operable(dial, options.access, move |address| Api::new(&cluster, address))
    };
    ForeignEngine { info, connect: Arc::new(connect), groups: None }
}

fn etcdctl(tls: bool, address: &str, rest: &str) -> String {
    format!("etcdctl --endpoints {}://{address} {rest}", if tls { "https" } else { "http" })
}

fn info(tls: bool) -> EngineInfo {
    let etcdctl = |address, rest| etcdctl(tls, address, rest);
    let procedures = vec![
        Procedure::new(
            Repair::MoveLeader,
            "make {node} the leader",
            Some(&etcdctl("{leader_address}", "move-leader {id}")),
        ),
        Procedure::new(
            Repair::Replace,
            "remove {node}, then add a new member with an empty data directory (`etcdctl member add`)",
            Some(&etcdctl("{leader_address}", "member remove {id}")),
        ),
        Procedure::new(
            Repair::Recover,
            "copy member/snap/db from the data directory of {node}, which has the highest commit index of \
             the reachable members, and restore a new cluster from it with `etcdutl snapshot restore \
             --skip-hash-check`. Writes that had not reached {node} are lost",
            None,
        ),
        Procedure::new(
            Repair::Reclaim,
            "reclaim space with `raft-tui ctl reclaim`, or with `etcdctl compact REVISION` and `etcdctl defrag --cluster`, then run `etcdctl alarm disarm`. If the \
             database stays large, delete keys or raise --quota-backend-bytes. This shows the revision",
            Some(&etcdctl("{address}", "endpoint status -w json")),
        ),
        Procedure::new(
            Repair::ClearAlarm,
            "all databases are below their quota again, so clear the alarm",
            Some(&etcdctl("{address}", "alarm disarm")),
        ),
        Procedure::new(
            Repair::Defragment,
            "defragment one member at a time, the leader last; a member serves no clients meanwhile",
            Some(&etcdctl("{address}", "defrag")),
        ),
        Procedure::new(
            Repair::EnablePreVote,
            "start all members with --pre-vote: without it, a member that returns after a partition deposes the leader",
            None,
        ),
    ];
    EngineInfo { name: "etcd".to_owned(), procedures }
}
