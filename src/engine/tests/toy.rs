//! The Toy engine, whose servers report their Raft state at `GET /state`.

use std::time::Duration;

use serde::Deserialize;

use crate::engine::polled::directory::Directory;
use crate::engine::polled::http::Channel;
use crate::engine::polled::reading::{ListedMember, RaftPosition, SourceError, SourceReading};
use crate::engine::polled::track::{SourceRole, SourceSpec, TrackerConfig};
use crate::engine::polled::{self, Source, json};
use crate::engine::{EngineDescriptor, EngineOptions};
use crate::model::{Procedure, Repair};
use crate::raft::Role;
use crate::session::member::Dial;
use crate::transport::net::BoxFuture;

pub(crate) static ENGINE: EngineDescriptor = EngineDescriptor {
    advice: |_| vec![Procedure::new(Repair::Start, "start {node}", Some("toyctl start {name}"))],
    ..EngineDescriptor::new("toy", "Toy", 9000, connect)
};

const DEFAULT_ELECTION_TIMEOUT_US: u64 = 1_000_000;
const OLDEST_VERSION: &str = "1.0";

fn connect(options: &EngineOptions) -> Dial {
    let config = TrackerConfig::new(ENGINE.name, options, DEFAULT_ELECTION_TIMEOUT_US, OLDEST_VERSION);
    let directory = Directory::new(options);
    let options = options.clone();
    // The closure is called once for each given or discovered address.
    polled::dial(config, directory, move |address| {
        vec![Box::new(StateSource { channel: json::channel(&options, address), interval: options.poll_interval() })]
    })
}

/// The reply to `GET /state`.
#[derive(Deserialize)]
struct State {
    id: String,
    leader: Option<String>,
    term: u64,
    commit: u64,
    last_index: u64,
    last_term: u64,
    /// The ID and the API address of each voter.
    members: Vec<(String, String)>,
}

impl State {
    fn into_reading(self) -> SourceReading {
        let role = if self.leader.as_ref() == Some(&self.id) { Role::Leader } else { Role::Follower };
        let position = RaftPosition {
            term: Some(self.term),
            leader: self.leader,
            reports_leader: true,
            commit: Some(self.commit),
            last: Some((self.last_index, self.last_term)),
            ..RaftPosition::with_role(role)
        };
        let members = self.members.into_iter().map(|(id, address)| ListedMember {
            name: id.clone(),
            id,
            address: Some(address),
            ..ListedMember::default()
        });
        SourceReading {
            member: Some(self.id),
            position: Some(position),
            members: Some(members.collect()),
            ..SourceReading::default()
        }
    }
}

struct StateSource {
    channel: Channel,
    interval: Duration,
}

impl Source for StateSource {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: "/state", provides: "roles, terms and indices", role: SourceRole::Position }
    }

    fn interval(&self) -> Duration {
        self.interval
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(async move {
            let reply = self.channel.get("/state", json::TIMEOUT).await?;
            let state: State = reply.json()?;
            Ok(reply.annotate(state.into_reading()))
        })
    }
}
