//! The `dump` command, which shows the state of the nodes and the messages in flight.
//!
//! For a crashed node, it shows the contents of the disk, and `null` for volatile state.

use super::commands::CommandResult;
use super::fields::{Fields, one_or_many};
use super::recorder::Recorder;
use crate::harness::{Core, Cores};
use crate::raft::{PeerStatus, Persist, Raft, Role, Status, Ticks};
use crate::safety::trace::Json;

/// The node fields that are shown by default.
const DEFAULT_FIELDS: [&str; 15] = [
    "id",
    "role",
    "term",
    "vote",
    "leader",
    "commit",
    "applied",
    "first",
    "last",
    "log",
    "voters",
    "learners",
    "election_elapsed_ticks",
    "election_timeout_ticks",
    "heartbeat_in_ticks",
];

/// The node fields that a dump includes only on request.
const MORE_FIELDS: [&str; 11] = [
    "voters_before",
    "members_index",
    "epoch",
    "durable",
    "snapshot",
    "halted",
    "digest",
    "data",
    "peers",
    "disk",
    "wire",
];

pub(super) fn dump(cores: &Cores<Recorder>, fields: &mut Fields) -> CommandResult {
    let ids = fields.nodes("node")?.unwrap_or_else(|| cores.ids());
    super::commands::check_exist(cores, &ids)?;
    let wanted =
        fields.read("fields", "a list of fields that `dump` can show, such as [\"id\",\"term\"]", |value| {
            one_or_many(value, |value| {
                let word = value.as_str()?;
                DEFAULT_FIELDS.into_iter().chain(MORE_FIELDS).find(|name| *name == word)
            })
        })?;
    let mut wanted = wanted.unwrap_or_else(|| DEFAULT_FIELDS.into_iter().chain(["wire"]).collect());
    let count = wanted.len();
    wanted.retain(|name| *name != "wire");
    let mut response: Vec<(&'static str, Json)> = Vec::new();
    if !wanted.is_empty() {
        let nodes = ids.iter().map(|id| node(cores.node(*id), &wanted, &cores.observer));
        response.push(("nodes", Json::List(nodes.collect())));
    }
    if wanted.len() < count {
        let messages = cores.wire.iter().map(|envelope| cores.observer.json(envelope));
        response.push(("wire", Json::List(messages.collect())));
    }
    Ok(response)
}

fn node(core: &Core, wanted: &[&'static str], recorder: &Recorder) -> Json {
    let status = core.raft.as_ref().map(Raft::status);
    let status = status.as_ref();
    let stored = &core.disk.synced;
    let hard_state = status.map_or(stored.hard_state, |status| status.hard_state);
    let first = status.map_or_else(|| stored.base.position.index.next(), |status| status.first_index);
    let last = status.map_or_else(|| stored.last(), |status| status.last);
    let on_disk = || stored.recovered(None).configuration(&core.options.configuration);
    let configuration = status.map_or_else(on_disk, |status| status.configuration.clone());
    let value = |name: &'static str| match name {
        "id" => core.options.id.into(),
        "role" => role(status).into(),
        "term" => hard_state.current_term.into(),
        "vote" => hard_state.voted_for.into(),
        "leader" => status.and_then(|status| status.leader).into(),
        "commit" => status.map(|status| status.commit).into(),
        "applied" => status.map(|status| status.applied).into(),
        "first" => first.into(),
        "last" => last.index.into(),
        "log" => core.log().into(),
        "voters" => configuration.voters().to_vec().into(),
        "learners" => configuration.learners().to_vec().into(),
        "voters_before" => configuration.outgoing().to_vec().into(),
        "members_index" => configuration.index().into(),
        "election_elapsed_ticks" => election_timer(status, |status| status.election_elapsed),
        "election_timeout_ticks" => election_timer(status, |status| status.election_timeout),
        "heartbeat_in_ticks" => status.filter(|status| is_leader(status)).map(|status| status.heartbeat_in).into(),
        "epoch" => stored.epoch.into(),
        "durable" => status.map_or(last.index, |status| status.durable).into(),
        "snapshot" => stored.snapshot.as_ref().map(|(meta, _)| meta.last).into(),
        "halted" => status.and_then(|status| status.halted.clone()).into(),
        "digest" => status.map(|_| core.machine.digest).into(),
        "data" => Json::List(core.machine.commands.iter().map(|(_, command)| Json::bytes(command)).collect()),
        "peers" => Json::List(status.iter().flat_map(|status| &status.peers).map(peer).collect()),
        "disk" => disk(core, recorder),
        _ => Json::Null,
    };
    Json::Object(wanted.iter().map(|name| (*name, value(name))).collect())
}

fn role(status: Option<&Status>) -> &'static str {
    match status {
        None => "crashed",
        Some(status) if status.halted.is_some() => "halted",
        Some(status) => status.role.name(),
    }
}

fn is_leader(status: &Status) -> bool {
    status.role == Role::Leader
}

/// Returns the election timer field that `ticks` selects, or `null` for a leader or a crashed node.
fn election_timer(status: Option<&Status>, ticks: impl Fn(&Status) -> Ticks) -> Json {
    status.filter(|status| !is_leader(status)).map(ticks).into()
}

fn peer(peer: &PeerStatus) -> Json {
    Json::Object(vec![
        ("id", peer.id.into()),
        ("match", peer.match_index.into()),
        ("next", peer.next_index.into()),
        ("mode", format!("{:?}", peer.mode).to_lowercase().into()),
        ("in_flight", peer.in_flight_messages.into()),
    ])
}

/// Describes a node's unsynced writes and the messages that wait for them.
fn disk(core: &Core, recorder: &Recorder) -> Json {
    let messages = core.outbox.iter().map(|send| {
        let mut message = recorder.waiting_json(send);
        if let Json::Object(fields) = &mut message {
            fields.push(("after_write", send.after.into()));
        }
        message
    });
    Json::Object(vec![
        ("held", core.disk.held.into()),
        ("writes", Json::List(core.disk.queue.iter().map(write).collect())),
        ("messages", Json::List(messages.collect())),
    ])
}

fn write(write: &Persist) -> Json {
    let mut fields = vec![("write", Json::from(write.point.number))];
    if let Some(hard_state) = write.hard_state {
        fields.extend([("term", hard_state.current_term.into()), ("vote", hard_state.voted_for.into())]);
    }
    fields.extend(write.truncate_from.map(|from| ("truncate_from", from.into())));
    if !write.entries.is_empty() {
        fields.push(("entries", write.entries.iter().map(crate::raft::Entry::position).collect::<Vec<_>>().into()));
    }
    fields.extend(write.snapshot.as_ref().map(|snapshot| ("snapshot", snapshot.meta.last.into())));
    fields.extend(write.compact_to.map(|base| ("compact_to", base.position.index.into())));
    Json::Object(fields)
}
