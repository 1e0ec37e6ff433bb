//! What a recognized line says, independent of the library that wrote it.

use super::line::Line;
use super::quote::Unquoted;
use super::timestamp::Timestamp;

/// Times and durations are in microseconds.
pub(super) const SECOND: i64 = 1_000_000;
pub(super) const DAY: i64 = 86_400 * SECOND;

/// The index of an interned string, such as a member's ID or address.
pub(super) type Id = u32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Leader,
    /// Gives the term for a `Leader` line that has none.
    Won,
    /// The member became a follower, of `peer` if that is known.
    Follower,
    /// The member considers `peer` the leader.
    Follows,
    /// The member gave up on the leader `peer`.
    LostLeader,
    /// The member asked for votes or pre-votes, so the cluster may never have reached `term`.
    Campaign,
    Voted,
    /// The vote of `peer` arrived during the campaign.
    GotVote,
    LostQuorum,
    /// `peer` replied with a higher term.
    HigherTerm,
    Transfer,
    /// The leader `peer` told the member to take over.
    TakeOver,
    Removed,
    Shutdown,
    Fatal,
    /// The Raft library started.
    Start,
    /// Vault was initialized, for which it ran a temporary Raft instance.
    Bootstrap,
    /// A startup line of a product whose shutdown lines are in the table too. `peer` may be a host
    /// that has joined the gossip.
    Banner,
    SlowSync,
    /// The leader failed to store new entries.
    WriteError,
    LateHeartbeat,
    /// `peer` closed or refused a connection.
    PeerGone,
    /// A request to `peer` failed in another way, such as a timeout.
    PeerFailed,
    /// `peer` is the member's name.
    Name,
    /// `peer` is the cluster's ID.
    Cluster,
    /// `duration` is the configured election timeout.
    ElectionTimeout,
}

impl Kind {
    /// Whether only a Raft server logs this, and not also its agents or other programs.
    pub(super) const fn is_of_raft(self) -> bool {
        !matches!(
            self,
            Self::Shutdown
                | Self::Fatal
                | Self::Banner
                | Self::Won
                | Self::ElectionTimeout
                | Self::Bootstrap
                | Self::Transfer
        )
    }
}

/// The meaning of a line. `T` is text when it is parsed, and an `Id` when it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Fact<T> {
    pub kind: Kind,
    /// The member that wrote the line.
    pub member: Option<T>,
    pub peer: Option<T>,
    /// The leader that the member followed until now, in the logs of etcd.
    pub former: Option<T>,
    pub term: Option<u64>,
    pub duration: i64,
}

impl<T> Fact<T> {
    pub(super) fn new(kind: Kind) -> Self {
        Self { kind, member: None, peer: None, former: None, term: None, duration: 0 }
    }
}

/// Fills in the details of a message, or returns `None` if the line only resembles it.
pub(super) type Parser = for<'a> fn(&Line<'a>, Fact<&'a str>) -> Option<Fact<&'a str>>;

/// A row of a message table: the text to search for, its meaning, and how to read its details.
pub(super) type Message = (&'static str, Kind, Parser);

/// The parser for a message without details.
pub(super) const PLAIN: Parser = |_, fact| Some(fact);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    Etcd,
    Hashicorp,
}

impl Library {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Etcd => "etcd-io/raft",
            Self::Hashicorp => "hashicorp/raft",
        }
    }
}

#[derive(Debug)]
pub(super) struct Event {
    pub fact: Fact<Id>,
    pub time: Timestamp,
    pub library: Library,
    pub file: Id,
    /// The line's prefix while its file is read, and then the pod, host or container that this names.
    pub label: Option<Id>,
    /// How often the history had started again. Terms are comparable only within one history.
    pub history: u32,
    pub line: u64,
    pub text: Unquoted,
}

impl Event {
    pub(super) fn at(&self) -> i64 {
        self.time.us
    }

    /// The latest time at which the line can have been written.
    pub(super) fn latest(&self) -> i64 {
        self.at() + if self.time.has_fraction { 0 } else { SECOND }
    }

    pub(super) fn is(&self, kind: Kind) -> bool {
        self.fact.kind == kind
    }

    pub(super) fn is_by(&self, member: Id) -> bool {
        self.fact.member == Some(member)
    }

    /// Whether the line shows the member's role.
    pub(super) fn is_role(&self) -> bool {
        matches!(self.fact.kind, Kind::Leader | Kind::Follower | Kind::Campaign | Kind::Start)
    }

    /// The other member that the line mentions.
    pub(super) fn mentioned(&self) -> Option<Id> {
        match self.fact.kind {
            Kind::Name | Kind::Cluster | Kind::Banner => None,
            _ => self.fact.peer.filter(|peer| !self.is_by(*peer)),
        }
    }
}

/// Returns the part of `events`, which are sorted by time, from `from` to `to` inclusive.
pub(super) fn between(events: &[Event], from: i64, to: i64) -> &[Event] {
    let rest = &events[events.partition_point(|event| event.at() < from)..];
    &rest[..rest.partition_point(|event| event.at() <= to)]
}
