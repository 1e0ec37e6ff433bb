//! The messages of hashicorp/raft, and of Vault, Nomad and Consul around it.
//!
//! Older releases capitalize their messages and put values into the text instead of into fields.

use super::event::{Fact, Kind, Message, PLAIN, Parser};
use super::line::{Line, after, number, word};

pub(super) const MESSAGES: &[Message] = &[
    ("entering leader state", Kind::Leader, ROLE),
    ("entering Leader state", Kind::Leader, ROLE),
    ("entering candidate state", Kind::Campaign, ROLE),
    ("entering Candidate state", Kind::Campaign, ROLE),
    ("entering follower state", Kind::Follower, FOLLOWER),
    ("entering Follower state", Kind::Follower, FOLLOWER),
    ("election won", Kind::Won, ROLE),
    ("heartbeat timeout reached, starting", Kind::LostLeader, |line, fact| {
        Some(Fact { peer: line.field("last-leader-addr").or_else(|| line.field("last-leader")), ..fact })
    }),
    ("Heartbeat timeout ", Kind::LostLeader, |line, fact| {
        Some(Fact { peer: after(line.tail, "from \"").and_then(word), ..fact })
    }),
    ("we have a leader", Kind::Follows, |line, fact| {
        Some(Fact { peer: Some(line.field("leader").or_else(|| address(line.tail))?), ..fact })
    }),
    ("quorum of nodes, stepping down", Kind::LostQuorum, PLAIN),
    ("has newer term, stopping replication", Kind::HigherTerm, |line, fact| Some(Fact { peer: server(line), ..fact })),
    ("ourself, ", Kind::Removed, |line, fact| line.head.ends_with("emoved ").then_some(fact)),
    ("initial configuration", Kind::Start, |line, fact| {
        Some(Fact { term: (line.field("index")? == "0").then_some(0), ..fact })
    }),
    ("Initial configuration (index", Kind::Start, PLAIN),
    ("Vote RPC", Kind::PeerFailed, |line, fact| {
        let kind = if line.text.contains("connection refused") { Kind::PeerGone } else { fact.kind };
        Some(Fact { kind, peer: Some(server(line)?), ..fact })
    }),
    ("ailed to commit logs", Kind::WriteError, PLAIN),
    // Nomad and Consul
    ("EventMemberJoin", Kind::Banner, |line, fact| {
        Some(Fact { peer: line.tail.rsplit(' ').next().and_then(word), ..fact })
    }),
    ("shutting down server", Kind::Shutdown, PLAIN),
    ("server starting leave", Kind::Shutdown, PLAIN),
    // rqlite
    ("\", shutting down", Kind::Shutdown, |line, fact| line.head.contains("received signal").then_some(fact)),
    ("stepping down as Leader before shutdown", Kind::Shutdown, PLAIN),
    // Vault
    ("barrier initialized", Kind::Bootstrap, PLAIN),
    ("vault is unsealed", Kind::Banner, PLAIN),
    ("marked as sealed", Kind::Shutdown, PLAIN),
    ("down from active operation to standby", Kind::Transfer, PLAIN),
];

/// JSON logs omit the member's address, and a wildcard address identifies nobody.
const ROLE: Parser = |line, fact| {
    let member = after(line.text, "Node at ").filter(|rest| rest.contains(" [")).and_then(word);
    let member = member.filter(|address| !["0.0.0.0:", "[::]:", ":"].iter().any(|any| address.starts_with(any)));
    let term = line.tail.strip_prefix(" in term ").or_else(|| line.field("term")).and_then(number);
    Some(Fact { member, term, ..fact })
};

const FOLLOWER: Parser = |line, fact| {
    let peer = line.field("leader-address").or_else(|| line.field("leader"));
    Some(Fact { peer: peer.or_else(|| word(line.tail.strip_prefix(" (Leader: \"")?)), ..ROLE(line, fact)? })
};

/// Returns the first `HOST:PORT` in `text`.
fn address(text: &str) -> Option<&str> {
    text.split(' ').filter_map(word).find(|word| word.rsplit_once(':').is_some_and(|(_, port)| number(port).is_some()))
}

/// Reads the address in `{Voter ID ADDRESS}` or `{Nonvoter ID ADDRESS}`, or in their JSON form.
fn server<'a>(line: &Line<'a>) -> Option<&'a str> {
    line.field("Address").or_else(|| address(after(line.text, "oter ")?))
}
