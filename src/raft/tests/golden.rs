//! Runs the golden transcripts in `tests/golden/raft/`. A transcript is a script with the expected
//! output after each command.
//!
//! Lines that start with `> ` are commands, and lines that start with `#` are comments. All other
//! lines are expected output. `BLESS=1 cargo test --lib raft::tests::golden` regenerates the
//! output; review the diff afterwards.
//!
//! A message is printed when it arrives, with its effects on the receiver indented below it. `⤓`
//! marks a disk sync and `⇥` a dropped message. See [`Script::run`] for the commands.

use std::fmt::Write as _;
use std::path::Path;

use crate::raft::status::Role;
use crate::raft::{Configuration, Index, MemberChange, MessageKind, NodeId, Options};

use super::cores::{Cores, format_logs};

macro_rules! transcripts {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() {
                check(&golden_dir().join(concat!(stringify!($name), ".txt")));
            }
        )*

        #[test]
        fn every_golden_transcript_file_has_a_test() {
            let mut known = vec![$(concat!(stringify!($name), ".txt")),*];
            known.sort_unstable();
            let mut found: Vec<_> = std::fs::read_dir(golden_dir())
                .unwrap()
                .map(|file| file.unwrap().file_name().into_string().unwrap())
                .collect();
            found.sort_unstable();
            assert_eq!(found, known);
        }
    };
}

fn golden_dir() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/raft"))
}

transcripts! {
    leader_election
    replication
    figure_7
    figure_8
    leader_change
    pre_vote_and_check_quorum
    snapshot
    read_index
    quarantine
    disk_aba
    stalled_disk
    members_joint
    members_new_server
    members_removed_server
    members_bug_of_2015
}

/// Runs the script in `path` and compares its output with the file, or rewrites the file if `BLESS`
/// is set.
fn check(path: &Path) {
    let text = std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let result = run(&text);
    if result == text {
        return;
    }
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(path, result).unwrap();
        return;
    }
    panic!(
        "{} differs (- expected, + now); to accept: BLESS=1 cargo test --lib raft::tests::golden\n{}",
        path.display(),
        diff(&text, &result)
    );
}

/// Runs a script and returns its text with the actual output after each command.
fn run(text: &str) -> String {
    let mut script = Script { cores: None, saved: None };
    let mut output = String::new();
    for (number, line) in text.lines().enumerate() {
        if line.is_empty() || line.starts_with('#') {
            output.push_str(line);
            output.push('\n');
        } else if let Some(command) = line.strip_prefix("> ") {
            output.push_str(line);
            output.push('\n');
            let printed = script.run(command).unwrap_or_else(|error| panic!("line {}: {line}: {error}", number + 1));
            for line in printed.lines().filter(|line| !line.is_empty()) {
                output.push_str(line);
                output.push('\n');
            }
        }
    }
    output
}

/// Returns a diff of the changed region, with a few lines of context.
fn diff(old: &str, new: &str) -> String {
    let old: Vec<_> = old.lines().collect();
    let new: Vec<_> = new.lines().collect();
    let same_start = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let rest = old.len().min(new.len()) - same_start;
    let same_end = old.iter().rev().zip(new.iter().rev()).take(rest).take_while(|(a, b)| a == b).count();
    let mut text = String::new();
    for line in &old[same_start.saturating_sub(5)..same_start] {
        let _ = writeln!(text, "  {line}");
    }
    for line in &old[same_start..old.len() - same_end] {
        let _ = writeln!(text, "- {line}");
    }
    for line in &new[same_start..new.len() - same_end] {
        let _ = writeln!(text, "+ {line}");
    }
    for line in old[old.len() - same_end..].iter().take(3) {
        let _ = writeln!(text, "  {line}");
    }
    text
}

struct Script {
    cores: Option<Cores>,
    /// The cluster state that a script saves with its `remember` command and restores with its
    /// `return` command.
    saved: Option<Cores>,
}

type CommandResult = Result<String, String>;

impl Script {
    fn run(&mut self, command: &str) -> CommandResult {
        let mut words = command.split_whitespace();
        let verb = words.next().ok_or("a command is missing")?;
        let words: Vec<&str> = words.collect();
        if verb == "nodes" {
            self.cores = Some(start(&words)?);
            return Ok(String::new());
        }
        let cores = self.cores.as_mut().ok_or("the first command is `nodes`")?;
        match (verb, words.as_slice()) {
            ("quiet", rest) => {
                cores.observer.recording = false;
                let result = self.run(&rest.join(" "));
                if let Some(cores) = &mut self.cores {
                    cores.observer.recording = true;
                }
                return result.map(|_| String::new());
            }
            ("remember", []) => self.saved = Some(cores.clone()),
            ("return", []) => *cores = self.saved.clone().ok_or("nothing was remembered")?,
            (verb, words) => {
                if let Some(shown) = show(cores, verb, words)? {
                    return Ok(shown);
                }
                if !run_node_command(cores, verb, words)? && !run_message_command(cores, verb, words)? {
                    return Err(format!("no such command: {command}"));
                }
            }
        }
        Ok(cores.take_transcript())
    }
}

/// Runs a command that only prints state. Returns `None` if `verb` is not such a command.
fn show(cores: &Cores, verb: &str, words: &[&str]) -> Result<Option<String>, String> {
    Ok(Some(match (verb, words) {
        ("logs", []) => format_logs(cores),
        ("wire", []) => wire(cores),
        ("status", []) => cores.ids().into_iter().map(|id| status(cores, id)).collect::<Vec<_>>().join("\n"),
        ("status", nodes) => {
            let rows: Result<Vec<_>, String> = nodes.iter().map(|node| Ok(status(cores, id(node)?))).collect();
            rows?.join("\n")
        }
        ("peers", [node]) => peers(cores, id(node)?),
        ("digests", []) => digests(cores),
        _ => return Ok(None),
    }))
}

/// Runs a command that affects time, clients, disks or state machines. Returns `false` if the
/// command is not recognized.
fn run_node_command(cores: &mut Cores, verb: &str, words: &[&str]) -> Result<bool, String> {
    match (verb, words) {
        ("log", [node, terms @ ..]) => {
            let terms: Vec<u64> = terms.iter().map(|term| number(term)).collect::<Result<_, _>>()?;
            cores.set_log(id(node)?, &terms);
        }
        ("term", [node, term]) => cores.set_term(id(node)?, crate::raft::Term(number(term)?)),
        ("tick", [times]) => cores.tick_all(number(times)?),
        ("tick", [nodes @ .., times]) => {
            for node in nodes {
                cores.tick(id(node)?, number(times)?);
            }
        }
        ("campaign", [node]) => cores.campaign(id(node)?),
        ("propose", [node, command @ ..]) => {
            cores.propose(id(node)?, command.join(" "));
        }
        ("propose-many", [node, count]) => {
            for i in 0..number(count)? {
                cores.propose(id(node)?, format!("v{i}"));
            }
        }
        ("read", [node]) => {
            cores.read(id(node)?);
        }
        ("hold-disk", [node]) => cores.hold_disk(id(node)?),
        ("release-disk", [node]) => cores.release_disk(id(node)?),
        ("sync", [node]) => cores.sync(id(node)?, usize::MAX),
        ("sync", [node, count]) => cores.sync(id(node)?, number(count)? as usize),
        ("hold-machine", [node]) => cores.hold_machine(id(node)?),
        ("release-machine", [node]) => cores.release_machine(id(node)?),
        ("crash", [node]) => cores.crash(id(node)?),
        ("restart", [node]) => cores.restart(id(node)?),
        ("lose", [node, "from", index]) => cores.lose_from(id(node)?, Index(number(index)?), false),
        ("lose", [node, "from", index, "noticed"]) => cores.lose_from(id(node)?, Index(number(index)?), true),
        ("snapshot", [node]) => cores.snapshot(id(node)?),
        ("join", [node]) => cores.join(&Options::new(id(node)?, Configuration::unknown())),
        ("members", [node, changes @ ..]) => {
            let changes = changes.chunks(2).map(member_change).collect::<Result<Vec<_>, _>>()?;
            cores.change_members(id(node)?, changes);
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// Runs a command that affects messages, links or transcript filtering. Returns `false` if the
/// command is not recognized.
fn run_message_command(cores: &mut Cores, verb: &str, words: &[&str]) -> Result<bool, String> {
    match (verb, words) {
        ("hide", categories) => categories.iter().for_each(|category| cores.hide(category)),
        ("show", categories) => categories.iter().for_each(|category| cores.show(category)),
        ("run", [ticks]) => cores.run(number(ticks)?),
        ("deliver", filter) => deliver(cores, filter)?,
        ("drop", filter) => {
            let filter = Filter::parse(filter)?;
            if cores.drop_where(|envelope| filter.matches(envelope)) == 0 {
                cores.line("command", || "nothing to drop".to_owned());
            }
        }
        ("stabilize", []) => cores.stabilize(),
        ("cut", [link]) => {
            let (from, to) = link.split_once('>').ok_or("write n1>n2")?;
            cores.cuts.insert((id(from)?, id(to)?));
        }
        ("partition", [sides]) => {
            let sides = sides
                .split('/')
                .map(|side| side.split(',').map(id).collect::<Result<Vec<_>, _>>())
                .collect::<Result<Vec<_>, _>>()?;
            cores.partition(&sides);
        }
        ("isolate", [node]) => cores.isolate(id(node)?),
        ("heal", []) => cores.heal(),
        _ => return Ok(false),
    }
    Ok(true)
}

/// Parses a membership change such as `add n4`, `promote n4`, `demote n2` or `remove n3`.
fn member_change(words: &[&str]) -> Result<MemberChange, String> {
    let [what, node] = words else { return Err("write a change and its node".to_owned()) };
    let node = id(node)?;
    match *what {
        "add" => Ok(MemberChange::Add { node, address: String::new() }),
        "promote" => Ok(MemberChange::Promote(node)),
        "demote" => Ok(MemberChange::Demote(node)),
        "remove" => Ok(MemberChange::Remove(node)),
        other => Err(format!("`{other}` is not a membership change")),
    }
}

fn number(word: &str) -> Result<u64, String> {
    word.parse().map_err(|_| format!("`{word}` is not a number"))
}

fn id(word: &str) -> Result<NodeId, String> {
    word.parse().map_err(|error| format!("{error}"))
}

/// Creates a cluster from the arguments of a command such as `nodes 3 pre_vote=off window=4`.
fn start(words: &[&str]) -> Result<Cores, String> {
    let (count, changes) = words.split_first().ok_or("how many nodes?")?;
    let mut parsed = Vec::new();
    let mut seed = 1;
    for change in changes {
        let (name, value) = change.split_once('=').ok_or("write option=value")?;
        let value = match value {
            "on" => 1,
            "off" => 0,
            other => number(other)?,
        };
        if name == "seed" {
            seed = value;
        } else {
            set(&mut Options::new(NodeId(1), Configuration::first(1)), name, value)?;
            parsed.push((name, value));
        }
    }
    Ok(Cores::seeded(number(count)?, seed, |options| {
        for (name, value) in &parsed {
            let _ = set(options, name, *value);
        }
    }))
}

fn set(options: &mut Options, name: &str, value: u64) -> Result<(), String> {
    match name {
        "pre_vote" => options.pre_vote = value != 0,
        "check_quorum" => options.check_quorum = value != 0,
        "window" => options.window_messages = value as usize,
        "window_bytes" => options.window_bytes = value,
        "entries" => options.append_entries_max = value as usize,
        "chunk" => options.chunk_bytes = value as usize,
        "keep" => options.keep_entries = value,
        "snapshot_entries" => options.snapshot_entries = value,
        "uncommitted" => options.uncommitted_bytes_max = value,
        "stall" => options.disk_stall_ticks = value,
        _ => return Err(format!("there is no option `{name}`")),
    }
    Ok(())
}

/// A message filter, written as a link (`n1>n2`, `n1>` or `>n2`) and a message kind in any order.
/// An empty filter matches every message.
#[derive(Default)]
struct Filter {
    from: Option<NodeId>,
    to: Option<NodeId>,
    kind: Option<MessageKind>,
    /// Whether to deliver the newest message first.
    backwards: bool,
    /// Whether to deliver each message twice.
    twice: bool,
    /// The maximum number of messages to deliver.
    first: Option<usize>,
}

impl Filter {
    fn parse(words: &[&str]) -> Result<Self, String> {
        let mut filter = Self::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            if let Some((from, to)) = word.split_once('>') {
                filter.from = (!from.is_empty()).then(|| id(from)).transpose()?;
                filter.to = (!to.is_empty()).then(|| id(to)).transpose()?;
            } else if let Some(kind) = MessageKind::ALL.into_iter().find(|kind| kind.name() == *word) {
                filter.kind = Some(kind);
            } else {
                match *word {
                    "backwards" => filter.backwards = true,
                    "twice" => filter.twice = true,
                    "first" => filter.first = Some(number(words.next().ok_or("first how many?")?)? as usize),
                    _ => return Err(format!("`{word}` is not a filter")),
                }
            }
        }
        Ok(filter)
    }

    fn matches(&self, envelope: &crate::raft::Envelope) -> bool {
        self.from.is_none_or(|from| from == envelope.from)
            && self.to.is_none_or(|to| to == envelope.to)
            && self.kind.is_none_or(|kind| kind == envelope.message.kind())
    }
}

fn deliver(cores: &mut Cores, words: &[&str]) -> Result<(), String> {
    let filter = Filter::parse(words)?;
    let mut messages = cores.take_where(|envelope| filter.matches(envelope));
    if messages.is_empty() {
        cores.line("command", || "nothing to deliver".to_owned());
    }
    if filter.backwards {
        messages.reverse();
    }
    let later = messages.split_off(filter.first.unwrap_or(messages.len()).min(messages.len()));
    cores.wire.splice(0..0, later);
    for message in messages {
        if filter.twice {
            cores.deliver_message(message.clone());
        }
        cores.deliver_message(message);
    }
    Ok(())
}

/// Lists the messages that are in flight or waiting for a disk write.
fn wire(cores: &Cores) -> String {
    let mut text = String::new();
    for envelope in &cores.wire {
        let _ = writeln!(text, "on the wire: {envelope}");
    }
    for (id, node) in &cores.nodes {
        for send in &node.outbox {
            let after = send.after.unwrap_or_default();
            let _ = writeln!(text, "waits for write {after} of {id}: {}", send.envelope);
        }
    }
    if text.is_empty() { "nothing".to_owned() } else { text }
}

fn status(cores: &Cores, id: NodeId) -> String {
    let node = cores.node(id);
    if node.raft.is_none() {
        return format!("{id} crashed");
    }
    let status = cores.status(id);
    let vote = status.hard_state.voted_for.map_or_else(|| "–".to_owned(), |vote| vote.to_string());
    let leader = status.leader.map_or_else(|| "–".to_owned(), |leader| leader.to_string());
    let log = if status.last.index < status.first_index {
        format!("empty after {}", status.last)
    } else {
        format!("{}..{}", status.first_index, status.last)
    };
    let mut text = format!(
        "{id} {} term={} vote={vote} leader={leader} log={log} durable={} commit={} applied={}",
        status.role.name(),
        status.hard_state.current_term,
        status.durable,
        status.commit,
        status.applied
    );
    if status.snapshot > Index::ZERO {
        let _ = write!(text, " snapshot={}", status.snapshot);
    }
    if status.quarantined {
        text.push_str(" quarantined");
    }
    if let Some((have, all)) = status.receiving {
        let _ = write!(text, " receiving={have}/{all}");
    }
    if let Some(why) = &status.halted {
        let _ = write!(text, " HALTED {why}");
    }
    text
}

fn peers(cores: &Cores, id: NodeId) -> String {
    let status = cores.status(id);
    if status.role != Role::Leader {
        return format!("{id} does not lead");
    }
    let mut text = String::new();
    for peer in &status.peers {
        let _ = write!(
            text,
            "{} match={} next={} {:?} in flight: {} messages, {} bytes",
            peer.id, peer.match_index, peer.next_index, peer.mode, peer.in_flight_messages, peer.in_flight_bytes
        );
        if let Some((sent, all)) = peer.snapshot {
            let _ = write!(text, ", snapshot {sent}/{all}");
        }
        text.push_str(if peer.counted { "\n" } else { ", not counted\n" });
    }
    text
}

/// Lists each running node's applied index and state digest.
fn digests(cores: &Cores) -> String {
    let mut rows = Vec::new();
    for (id, node) in &cores.nodes {
        if node.raft.is_some() {
            rows.push(format!("{id} applied={} digest={}", node.machine.applied, node.machine.digest));
        }
    }
    rows.join("\n")
}
