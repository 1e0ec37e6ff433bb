//! The messages of etcd-io/raft, and of the etcd server around it.

use super::entry::{Entry, Level};
use super::event::{Fact, Kind, Message, PLAIN, Parser};
use super::line::{Line, after, duration, number, word};

pub(super) const MESSAGES: &[Message] = &[
    ("became leader at term ", Kind::Leader, ROLE),
    ("became follower at term ", Kind::Follower, ROLE),
    ("became candidate at term ", Kind::Campaign, ROLE),
    ("became pre-candidate at term ", Kind::Campaign, ROLE),
    ("elected leader ", Kind::Follows, |line, fact| about(line, line.tail, fact)),
    ("changed leader from ", Kind::Follows, |line, fact| {
        about(line, after(line.tail, " to ")?, Fact { former: id(line.tail), ..fact })
    }),
    ("lost leader ", Kind::LostLeader, |line, fact| about(line, line.tail, Fact { former: id(line.tail), ..fact })),
    ("cast MsgVote for ", Kind::Voted, |line, fact| about(line, line.tail, fact)),
    ("received MsgVoteResp from ", Kind::GotVote, |line, fact| {
        about(line, line.tail, fact).filter(|vote| vote.member != vote.peer)
    }),
    ("quorum is not active", Kind::LostQuorum, |line, fact| subject_of(line, " stepped down", fact)),
    ("Resp message with higher term from ", Kind::HigherTerm, |line, fact| {
        let term = number(after(line.tail, "[term: ")?);
        Some(Fact { peer: id(line.tail), term, ..subject_of(line, " [term", fact)? })
    }),
    ("] starts to transfer leadership to ", Kind::Transfer, |line, fact| {
        Some(Fact { peer: id(line.tail), ..subject_of(line, " [term", fact)? })
    }),
    ("MsgTimeoutNow from ", Kind::TakeOver, |line, fact| {
        let term = number(after(line.head.strip_suffix("received ")?, "[term ")?);
        Some(Fact { peer: id(line.tail), term, ..subject_of(line, " [term", fact)? })
    }),
    ("newRaft ", Kind::Start, |line, fact| {
        Some(Fact { member: Some(id(line.tail)?), term: after(line.tail, "term: ").and_then(number), ..fact })
    }),
    ("permanently removed from the cluster", Kind::Removed, PLAIN),
    ("server error", Kind::Removed, |line, fact| line.text.contains("permanently removed").then_some(fact)),
    // The server's structured log, the default since etcd 3.5.
    ("Running: ", Kind::Banner, |line, fact| line.text.contains("etcdmain").then_some(fact)),
    ("signal; shutting down", Kind::Shutdown, PLAIN),
    ("closing etcd server", Kind::Shutdown, PLAIN),
    ("slow fdatasync", Kind::SlowSync, |line, fact| Some(Fact { duration: duration(line.field("took")?)?, ..fact })),
    ("an etcd server", Kind::ElectionTimeout, |line, fact| {
        Some(Fact { duration: duration(line.field("election-timeout")?)?, ..fact })
    }),
    ("g local member", Kind::Cluster, |line, fact| {
        Some(Fact { member: line.field("local-member-id"), peer: Some(line.field("cluster-id")?), ..fact })
    }),
    ("became inactive (message send to peer failed)", Kind::PeerFailed, |line, fact| {
        Some(failure(line, line.field("peer-id")?, fact))
    }),
    // The server's text log, up to etcd 3.4.
    ("rafthttp: failed to ", Kind::PeerFailed, |line, fact| {
        Some(failure(line, last_id(line.tail.split_once(" on stream ")?.0)?, fact))
    }),
    ("etcd Version: ", Kind::Banner, PLAIN),
    ("signal, shutting down", Kind::Shutdown, PLAIN),
    ("sync duration of ", Kind::SlowSync, DURATION),
    ("election = ", Kind::ElectionTimeout, DURATION),
    ("in cluster ", Kind::Cluster, |line, fact| {
        Some(Fact { member: id(after(line.head, "starting member ")?), peer: Some(id(line.tail)?), ..fact })
    }),
    // Both logs.
    ("published ", Kind::Name, |line, fact| {
        Some(Fact { member: line.field("local-member-id"), peer: Some(word(after(line.text, "{Name:")?)?), ..fact })
    }),
    // This message blames the disk whatever the cause, so only the delay is used.
    ("out heartbeat on time", Kind::LateHeartbeat, |line, fact| {
        let late = line.field("exceeded-duration").or_else(|| after(line.tail, "timeout for "))?;
        Some(Fact { duration: duration(late).filter(|late| *late >= LATE_HEARTBEAT_MIN)?, ..fact })
    }),
];

/// Shorter delays are common in healthy clusters, and cause no election.
const LATE_HEARTBEAT_MIN: i64 = 500_000;

const ROLE: Parser =
    |line, fact| Some(Fact { member: Some(last_id(line.head)?), term: Some(number(line.tail)?), ..fact });

const DURATION: Parser = |line, fact| Some(Fact { duration: duration(line.tail)?, ..fact });

/// Whether a line is the last one of a server that exits. Other programs may log to the same file.
pub(super) fn is_fatal(entry: &Entry<'_>) -> bool {
    entry.level == Some(Level::Fatal) && entry.structure.is_some() && entry.body.contains("\"ts\"")
}

fn failure<'a>(line: &Line<'a>, peer: &'a str, fact: Fact<&'a str>) -> Fact<&'a str> {
    let is_closed = ["EOF", "connection re", "broken pipe"].iter().any(|error| line.text.contains(error));
    Fact { kind: if is_closed { Kind::PeerGone } else { fact.kind }, peer: Some(peer), ..fact }
}

fn id(text: &str) -> Option<&str> {
    word(text).filter(|id| id.len() <= 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn last_id(text: &str) -> Option<&str> {
    id(text.trim_end().rsplit([' ', '"', '\t']).next()?)
}

/// Reads the ID that precedes `verb`.
fn subject_of<'a>(line: &Line<'a>, verb: &str, fact: Fact<&'a str>) -> Option<Fact<&'a str>> {
    Some(Fact { member: Some(last_id(line.head.rsplit_once(verb)?.0)?), ..fact })
}

/// Reads `ID [state] MESSAGE PEER at term N`, where the state is optional.
fn about<'a>(line: &Line<'a>, peer: &'a str, fact: Fact<&'a str>) -> Option<Fact<&'a str>> {
    let head = if line.head.ends_with("] ") { line.head.rsplit_once('[')?.0 } else { line.head };
    let term = number(after(line.tail, "at term ")?)?;
    Some(Fact { member: Some(last_id(head)?), peer: Some(id(peer)?), term: Some(term), ..fact })
}
