//! Parses and executes the commands of the JSON interface.
//!
//! All fields of a command are read and validated before the command has any effect.

use std::collections::BTreeMap;

use serde_json::Value;

use super::dump::dump;
use super::fields::{Fields, by_node, bytes, invalid, node, number, one_or_many};
use super::recorder::{Messages, Recorder, Report};
use super::{CommandError, VERSION};
use crate::harness::{Cores, DELIVERIES_MAX, Stored};
use crate::raft::{Configuration, Envelope, HardState, Index, LogPosition, MemberChange, NodeId, Options, Term, Ticks};
use crate::safety::trace::{Json, message};
use crate::util::codec;

/// The names of all commands.
pub(super) const NAMES: [&str; 19] = [
    "nodes",
    "log",
    "campaign",
    "tick",
    "propose",
    "read",
    "deliver",
    "stabilize",
    "hold_disk",
    "sync_disk",
    "release_disk",
    "crash",
    "restart",
    "compact",
    "snapshot",
    "conf",
    "transfer",
    "quorum",
    "dump",
];

const NODES_MAX: u64 = 99;
/// The maximum number of entries that the `log` command accepts.
const ENTRIES_MAX: usize = 10_000;
/// The maximum number of ticks that one `tick` command may run.
const TICKS_MAX: u64 = 100_000;
/// An entry count that is never reached, used to disable automatic snapshots.
const NEVER: u64 = 1 << 40;

/// The result of a command: the response fields other than `cmd`, or an error.
pub(super) type CommandResult = Result<Vec<(&'static str, Json)>, CommandError>;

/// Executes one command.
pub(super) fn run(cores: &mut Option<Cores<Recorder>>, name: &str, fields: &mut Fields) -> CommandResult {
    match name {
        "nodes" => return nodes(cores, fields),
        "quorum" => return quorum(fields),
        _ if !NAMES.contains(&name) => return Err(CommandError::UnknownCommand(name.to_owned())),
        _ => {}
    }
    let cores = cores.as_mut().ok_or(CommandError::NoNodes)?;
    if name == "dump" {
        return dump(cores, fields);
    }
    let quiet = fields.flag("quiet", false)?;
    let response = match name {
        "log" => log(cores, fields),
        "campaign" => campaign(cores, fields),
        "tick" => tick(cores, fields),
        "propose" => propose(cores, fields),
        "read" => {
            let id = running_node(cores, fields)?;
            let ticket = cores.read(id);
            Ok(vec![("node", id.into()), ("ticket", ticket.0.into())])
        }
        "conf" => change_members(cores, fields),
        "transfer" => transfer(cores, fields),
        "deliver" => deliver(cores, fields),
        "stabilize" => stabilize(cores, fields),
        "hold_disk" => on_running(cores, fields, Cores::hold_disk),
        "sync_disk" => sync_disk(cores, fields),
        "release_disk" => on_running(cores, fields, Cores::release_disk),
        "crash" => on_running(cores, fields, Cores::crash),
        "restart" => {
            let id = existing_node(cores, fields)?;
            cores.restart(id);
            Ok(vec![("node", id.into())])
        }
        "compact" => compact(cores, fields),
        _ => snapshot(cores, fields),
    };
    let report = cores.observer.take_report(&cores.wire);
    for core in cores.nodes.values_mut() {
        core.events.clear();
        core.answers.clear();
    }
    let mut response = response?;
    add_report(&mut response, report, quiet, matches!(name, "deliver" | "stabilize"));
    Ok(response)
}

/// Adds a command's effects to its response. If `quiet` is set, messages are only counted and
/// events are omitted. `delivers_messages` is set for commands that deliver or drop messages.
fn add_report(response: &mut Vec<(&'static str, Json)>, report: Report, quiet: bool, delivers_messages: bool) {
    let messages = |messages: Messages| {
        if quiet {
            let mut counts = BTreeMap::new();
            for (kind, _) in &messages {
                *counts.entry(*kind).or_insert(0_u64) += 1;
            }
            return Json::Object(counts.into_iter().map(|(kind, count)| (kind.name(), count.into())).collect());
        }
        Json::List(messages.into_iter().map(|(_, message)| message).collect())
    };
    let Report { moved, sent, events, answers } = report;
    if delivers_messages {
        response.push(("moved", messages(moved)));
    }
    if !sent.is_empty() {
        response.push(("sent", messages(sent)));
    }
    if !events.is_empty() && !quiet {
        response.push(("happened", Json::List(events)));
    }
    if !answers.is_empty() {
        response.push(("answers", Json::List(answers)));
    }
}

pub(super) fn check_exist(cores: &Cores<Recorder>, ids: &[NodeId]) -> Result<(), CommandError> {
    let last = NodeId(cores.nodes.len() as u64);
    let unknown = ids.iter().find(|id| !cores.nodes.contains_key(id));
    unknown.map_or(Ok(()), |id| Err(CommandError::UnknownNode { id: *id, last }))
}

fn check_running(cores: &Cores<Recorder>, ids: &[NodeId]) -> Result<(), CommandError> {
    check_exist(cores, ids)?;
    ids.iter().find(|id| !cores.is_up(**id)).map_or(Ok(()), |id| Err(CommandError::NodeCrashed(*id)))
}

/// Reads the `node` field, and checks that the node exists.
fn existing_node(cores: &Cores<Recorder>, fields: &mut Fields) -> Result<NodeId, CommandError> {
    let id = fields.require("node", "a node such as \"n1\"", node)?;
    check_exist(cores, &[id])?;
    Ok(id)
}

/// Reads the `node` field, and checks that the node is running.
fn running_node(cores: &Cores<Recorder>, fields: &mut Fields) -> Result<NodeId, CommandError> {
    let id = existing_node(cores, fields)?;
    check_running(cores, &[id])?;
    Ok(id)
}

/// Applies `action` to the running node that the command names, and responds with the node's id.
fn on_running(
    cores: &mut Cores<Recorder>,
    fields: &mut Fields,
    action: impl Fn(&mut Cores<Recorder>, NodeId),
) -> CommandResult {
    let id = running_node(cores, fields)?;
    action(cores, id);
    Ok(vec![("node", id.into())])
}

fn nodes(cores: &mut Option<Cores<Recorder>>, fields: &mut Fields) -> CommandResult {
    let expected = "the number of nodes, 1 to 99";
    let count = fields.count("n", NODES_MAX, expected)?.ok_or(CommandError::MissingField { field: "n", expected })?;
    let all: Vec<_> = (1..=count).map(NodeId).collect();
    let voters = fields.nodes("voters")?.unwrap_or_else(|| all.clone());
    if let Some(unknown) = voters.iter().find(|voter| !all.contains(voter)) {
        return Err(CommandError::UnknownNode { id: *unknown, last: NodeId(count) });
    }
    if voters.is_empty() {
        return Err(invalid("voters", "[]", "a list of one or more nodes, such as [\"n1\",\"n2\"]"));
    }
    let configuration = Configuration::new(voters);
    let options = options(fields, Options::new(NodeId(1), configuration.clone()))?;
    let seed = fields.number("seed")?.unwrap_or(1);
    let response = vec![
        ("version", VERSION.into()),
        ("nodes", all.clone().into()),
        ("voters", configuration.voters().to_vec().into()),
        ("prevote", options.pre_vote.into()),
        ("checkquorum", options.check_quorum.into()),
        ("seed", seed.into()),
    ];
    let options = all.into_iter().map(|id| Options { id, ..options.clone() });
    let new = cores.insert(Cores::observed(options, seed, Recorder::default()));
    new.observer.take_report(&[]);
    Ok(response)
}

/// Reads the Raft options that all nodes share.
fn options(fields: &mut Fields, default: Options) -> Result<Options, CommandError> {
    let expected = "the minimum and maximum election timeout in ticks, both at least 1, such as [10,20]";
    let range = fields.read("election_timeout_ticks", expected, |value| {
        let [shortest, longest] = value.as_array()?.as_slice() else { return None };
        let range = (number(shortest)?, number(longest)?);
        (1 <= range.0 && range.0 <= range.1 && u32::try_from(range.1).is_ok()).then_some(range)
    })?;
    if range.is_some() && fields.has("election") {
        return Err(CommandError::ConflictingFields("election", "election_timeout_ticks"));
    }
    let mut positive = |name, default: u64| {
        let value = fields.count(name, u64::from(u32::MAX), "a positive integer")?;
        Ok::<u64, CommandError>(value.unwrap_or(default))
    };
    let election = positive("election", default.election_timeout_ticks)?;
    let options = Options {
        election_timeout_ticks: range.map_or(election, |(shortest, _)| shortest),
        election_timeout_max_ticks: range.map(|(_, longest)| longest),
        heartbeat_ticks: positive("heartbeat", default.heartbeat_ticks)?,
        append_entries_max: positive("entries", default.append_entries_max as u64)? as usize,
        window_messages: positive("window", default.window_messages as u64)? as usize,
        chunk_bytes: positive("chunk", default.chunk_bytes as u64)? as usize,
        keep_entries: fields.number("keep")?.unwrap_or(0).min(NEVER),
        pre_vote: fields.flag("prevote", true)?,
        check_quorum: fields.flag("checkquorum", true)?,
        snapshot_entries: NEVER,
        snapshot_bytes: u64::MAX,
        ..default
    };
    Ok(options)
}

fn log(cores: &mut Cores<Recorder>, fields: &mut Fields) -> CommandResult {
    let id = existing_node(cores, fields)?;
    let expected = "the term of each entry starting at index 1, such as [1,1,2]: positive, non-decreasing, at most \
     10,000 entries";
    let terms: Vec<u64> = fields.require("terms", expected, |value| {
        let terms: Vec<u64> = value.as_array()?.iter().map(number).collect::<Option<_>>()?;
        (terms.is_sorted() && terms.first() != Some(&0) && terms.len() <= ENTRIES_MAX).then_some(terms)
    })?;
    let last = LogPosition::new(terms.len() as u64, terms.last().copied().unwrap_or(0));
    let term = fields.read("term", "a term that is not below that of the last entry", |value| {
        number(value).map(Term).filter(|term| *term >= last.term)
    })?;
    let vote = fields.read("vote", "a node such as \"n1\"", node)?;
    check_exist(cores, vote.as_slice())?;
    let commit = fields
        .read("commit", "a log index, or 0", |value| number(value).map(Index).filter(|index| *index <= last.index))?;
    let commands = fields.read("data", "a command for each of `terms`, as text or {\"b64\":\"…\"}", |value| {
        one_or_many(value, bytes).filter(|commands| commands.len() == terms.len())
    })?;
    let mut stored = Stored::from_terms(&terms, &commands.unwrap_or_default())
        .with_snapshot(commit.unwrap_or_default().0 as usize, cores.node(id).options.configuration.clone());
    stored.hard_state = HardState { current_term: term.unwrap_or(last.term), voted_for: vote };
    let term = stored.hard_state.current_term;
    cores.start_from(id, stored);
    Ok(vec![("node", id.into()), ("term", term.into()), ("last", last.into())])
}

/// Advances one node's clock until its election timer fires.
fn campaign(cores: &mut Cores<Recorder>, fields: &mut Fields) -> CommandResult {
    let id = running_node(cores, fields)?;
    let raft = cores.raft(id);
    if let Some(reason) = raft.halted() {
        return Err(CommandError::NodeHalted { id, reason: reason.to_owned() });
    }
    if raft.is_leader() {
        return Err(CommandError::AlreadyLeader(id));
    }
    if !raft.status().configuration.is_voter(id) {
        return Err(CommandError::NotAVoter(id));
    }
    let ticks = cores.campaign(id);
    Ok(vec![("node", id.into()), ("ticks", ticks.into())])
}

fn tick(cores: &mut Cores<Recorder>, fields: &mut Fields) -> CommandResult {
    let named = fields.nodes("node")?;
    check_running(cores, named.as_deref().unwrap_or_default())?;
    let count: Ticks = fields.count("n", TICKS_MAX, "a number of ticks, 1 to 100,000")?.unwrap_or(1);
    let ids = named.unwrap_or_else(|| cores.ids());
    for _ in 0..count {
        for id in &ids {
            cores.tick(*id, 1);
        }
    }
    Ok(vec![("n", count.into())])
}

fn propose(cores: &mut Cores<Recorder>, fields: &mut Fields) -> CommandResult {
    let id = running_node(cores, fields)?;
    let command = fields.require("data", "the command to replicate, as text or {\"b64\":\"…\"}", bytes)?;
    let ticket = cores.propose(id, command);
    Ok(vec![("node", id.into()), ("ticket", ticket.0.into())])
}

/// Runs the `conf` command, which submits a list of membership changes in one request.
fn change_members(cores: &mut Cores<Recorder>, fields: &mut Fields) -> CommandResult {
    let mut named = |field| {
        let nodes = fields.nodes(field)?.unwrap_or_default();
        check_exist(cores, &nodes).map(|()| nodes)
    };
    let added = named("add")?;
    let promoted = named("promote")?;
    let demoted = named("demote")?;
    let removed = named("remove")?;
    let id = running_node(cores, fields)?;
    let changes = added
        .into_iter()
        .map(|node| MemberChange::Add { node, address: String::new() })
        .chain(promoted.into_iter().map(MemberChange::Promote))
        .chain(demoted.into_iter().map(MemberChange::Demote))
        .chain(removed.into_iter().map(MemberChange::Remove));
    let ticket = cores.change_members(id, changes.collect::<Vec<_>>());
    Ok(vec![("node", id.into()), ("ticket", ticket.0.into())])
}

fn transfer(cores: &mut Cores<Recorder>, fields: &mut Fields) -> CommandResult {
    let to = fields.read("to", "a node such as \"n2\"", node)?;
    check_exist(cores, to.as_slice())?;
    let id = running_node(cores, fields)?;
    let ticket = cores.transfer(id, to);
    Ok(vec![("node", id.into()), ("ticket", ticket.0.into())])
}

/// Delivers or drops the matching messages that are already in flight. Any replies that this causes
/// stay in flight.
fn deliver(cores: &mut Cores<Recorder>, fields: &mut Fields) -> CommandResult {
    let to = fields.nodes("to")?;
    let from = fields.nodes("from")?;
    check_exist(cores, to.as_deref().unwrap_or_default())?;
    check_exist(cores, from.as_deref().unwrap_or_default())?;
    let kinds = fields.kinds("type")?;
    let ids = fields.read("id", "the id of a message such as \"n1/1/2\", or a list of ids", |value| {
        one_or_many(value, |value| value.as_str().map(str::to_owned))
    })?;
    let limit = fields.number("n")?.unwrap_or(u64::MAX);
    let drop = fields.flag("drop", false)?;
    let keep = fields.flag("keep", false)?;
    if drop && keep {
        return Err(CommandError::ConflictingFields("drop", "keep"));
    }
    let is_wanted = |envelope: &Envelope| {
        to.as_ref().is_none_or(|to| to.contains(&envelope.to))
            && from.as_ref().is_none_or(|from| from.contains(&envelope.from))
            && kinds.as_ref().is_none_or(|kinds| kinds.contains(&envelope.message.kind()))
            && ids.as_ref().is_none_or(|ids| ids.contains(&message::id(envelope)))
    };
    let mut position = 0;
    let mut end = cores.wire.len();
    let mut moved = 0;
    while position < end && moved < limit {
        if !is_wanted(&cores.wire[position]) {
            position += 1;
            continue;
        }
        moved += 1;
        if keep {
            cores.deliver_message(cores.wire[position].clone());
            position += 1;
            continue;
        }
        if drop {
            cores.drop_at(position);
        } else {
            cores.deliver_at(position);
        }
        end -= 1;
    }
    Ok(Vec::new())
}

fn stabilize(cores: &mut Cores<Recorder>, fields: &mut Fields) -> CommandResult {
    let ids = fields.nodes("nodes")?.unwrap_or_else(|| cores.ids());
    check_exist(cores, &ids)?;
    if cores.stabilize_among(&ids) { Ok(Vec::new()) } else { Err(CommandError::NotStable(DELIVERIES_MAX)) }
}

/// Syncs the oldest queued writes of a disk whose automatic syncing is paused.
fn sync_disk(cores: &mut Cores<Recorder>, fields: &mut Fields) -> CommandResult {
    let id = running_node(cores, fields)?;
    let waiting = cores.node(id).disk.queue.len();
    let count = fields.number("n")?.map_or(waiting, |count| waiting.min(count as usize));
    cores.sync(id, count);
    Ok(vec![("node", id.into()), ("n", count.into())])
}

fn snapshot(cores: &mut Cores<Recorder>, fields: &mut Fields) -> CommandResult {
    let id = running_node(cores, fields)?;
    let at = fields.number("to")?.map_or_else(|| cores.raft(id).applied(), Index);
    take_snapshot(cores, id, at)
}

/// Takes a snapshot that compacts exactly the entries up to the index `to`.
fn compact(cores: &mut Cores<Recorder>, fields: &mut Fields) -> CommandResult {
    let id = running_node(cores, fields)?;
    let to = fields.require("to", "the last index to remove from the log", number)?;
    let keep = cores.node(id).options.keep_entries;
    take_snapshot(cores, id, Index(to.saturating_add(keep)))
}

fn take_snapshot(cores: &mut Cores<Recorder>, id: NodeId, at: Index) -> CommandResult {
    let status = cores.status(id);
    let applied = status.applied;
    let snapshot = status.snapshot;
    if at == Index::ZERO {
        return Err(CommandError::NothingApplied(id));
    }
    if at > applied {
        return Err(CommandError::NotApplied { id, at, applied });
    }
    if at <= snapshot {
        return Err(CommandError::SnapshotExists { id, snapshot });
    }
    // Each command is stored with its index and its length.
    let bytes: usize = cores.node(id).machine.commands.iter().map(|(_, command)| command.len() + 18).sum();
    if bytes as u64 > codec::LIMIT_BYTES {
        return Err(CommandError::SnapshotTooLarge(id));
    }
    cores.snapshot(id, at);
    let status = cores.raft(id).status();
    Ok(vec![("node", id.into()), ("snapshot", status.snapshot.into()), ("first", status.first_index.into())])
}

/// Runs the `quorum` command, which computes commit indexes and vote results with the core's
/// majority code (paper §5.2, §5.3).
///
/// Several configurations form a joint configuration, which needs a majority in each (thesis 4.3).
/// A configuration without voters is ignored, so a joint configuration with an empty half behaves
/// like its other half. If all are empty, everything is committed and every vote is won. This
/// matches etcd's convention (`quorum/majority.go`).
fn quorum(fields: &mut Fields) -> CommandResult {
    let kind = fields.require("kind", "\"commit\" or \"vote\"", |value| {
        ["commit", "vote"].into_iter().find(|kind| value.as_str() == Some(*kind))
    })?;
    let lists: Vec<Vec<NodeId>> = fields.require("config", "lists of nodes such as [[1,2,3],[3,4,5]]", |value| {
        value.as_array()?.iter().map(|list| list.as_array()?.iter().map(node).collect()).collect()
    })?;
    let halves: Vec<_> = lists.into_iter().filter(|list| !list.is_empty()).map(Configuration::new).collect();
    let result = match kind {
        "commit" => ("committed", committed(&halves, fields)?.into()),
        _ => ("result", vote_result(&halves, fields)?.into()),
    };
    Ok(vec![("kind", kind.into()), result])
}

/// Returns the highest index that a majority of every configuration has acknowledged.
fn committed(halves: &[Configuration], fields: &mut Fields) -> Result<Index, CommandError> {
    let expected = "an index for each node, such as {\"1\":101}";
    let acked = fields.read("acked", expected, |value| by_node(value, number))?.unwrap_or_default();
    let reached = |voter| Index(acked.get(&voter).copied().unwrap_or(0));
    Ok(halves.iter().map(|half| half.reached_by_majority(reached)).min().unwrap_or(Index(u64::MAX)))
}

fn vote_result(halves: &[Configuration], fields: &mut Fields) -> Result<&'static str, CommandError> {
    let expected = "true or false for each node that has responded, such as {\"1\":true}";
    let votes = fields.read("votes", expected, |value| by_node(value, Value::as_bool))?.unwrap_or_default();
    let is_won = halves.iter().all(|half| half.is_majority(|voter| votes.get(&voter) == Some(&true)));
    // The election is lost if it cannot reach a majority even when every remaining node votes yes.
    let is_lost = halves.iter().any(|half| !half.is_majority(|voter| votes.get(&voter) != Some(&false)));
    Ok(match (is_won, is_lost) {
        (true, _) => "won",
        (false, true) => "lost",
        (false, false) => "pending",
    })
}
