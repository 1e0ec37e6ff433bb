//! A node's state in parts, so that only what changed travels. Pure.
//!
//! A [`NodeState`] is cut into [`PARTS`] parts, each a few fields that change together. A part's number and the order of its
//! fields are the protocol's: a new field needs a new part, which older versions are not sent.
//!
//! Kept true: `apply(changes(a, b))` makes `b` of `a`; a part that is not known, or bytes that are none, are refused and
//! the console asks to follow anew.
//! Not here: who sends when (`server/`).

use bytes::Bytes;

use super::protocol::NodeState;
use crate::util::codec::{self, CodecError};

/// From this number on, parts are not in the bytes of a whole state: consoles of version 3 do not know them.
pub const LATER_PARTS: u8 = 21;

/// The first of the parts that consoles before version 5 do not know.
pub const ALARM_KINDS_PART: u8 = 22;

/// Why changes cannot be applied; the state is of no use any more.
#[derive(Debug, thiserror::Error)]
pub enum StatePartError {
    #[error("unknown state part {0}: use the same raft-tui release as the node")]
    NoSuchPart(u8),
    /// The part is of a report that this state does not have, or the other way round.
    #[error("state part {0} belongs to a different run of the node")]
    OtherReport(u8),
    /// The bytes of a part are none.
    #[error("cannot decode state part {part}: {source}")]
    Bytes {
        part: u8,
        #[source]
        source: CodecError,
    },
}

/// One row a part: its number, and the fields in it; of the state itself, then of the node's report.
macro_rules! parts {
    (
        state { $($number:literal: $($field:ident),+;)+ }
        own { $($own_number:literal: $($($own:ident).+),+;)+ }
    ) => {
        /// How many parts a state has.
        pub const PARTS: u8 = [$($number,)+ $($own_number),+].len() as u8;

        /// Numbers and bytes of the parts in which `new` differs from `old`. All [`PARTS`] of them where there is no old
        /// state, or where only one of both has a report: then the whole state has to travel.
        pub fn changes(old: Option<&NodeState>, new: &NodeState) -> Result<Vec<(u8, Bytes)>, CodecError> {
            let old = old.filter(|old| old.own.is_some() == new.own.is_some());
            let mut parts = Vec::new();
            $(
                if old.is_none_or(|old| $(old.$field != new.$field)||+) {
                    parts.push(($number, Bytes::from(codec::encode(&($(&new.$field,)+))?)));
                }
            )+
            $(
                let part = |state: &'_ NodeState| state.own.as_ref().map(|own| ($(own.$($own).+.clone(),)+));
                let now = part(new);
                if old.is_none_or(|old| part(old) != now) {
                    parts.push(($own_number, Bytes::from(codec::encode(&now)?)));
                }
            )+
            Ok(parts)
        }

        /// Puts parts into a state. After an error it is neither the old nor the new one.
        pub fn apply(state: &mut NodeState, parts: &[(u8, Bytes)]) -> Result<(), StatePartError> {
            for (number, bytes) in parts {
                let unreadable = |source| StatePartError::Bytes { part: *number, source };
                match number {
                    $($number => ($(state.$field,)+) = codec::decode(bytes).map_err(unreadable)?,)+
                    $(
                        $own_number => match (&mut state.own, codec::decode::<Option<_>>(bytes).map_err(unreadable)?) {
                            (Some(own), Some(fields)) => ($(own.$($own).+,)+) = fields,
                            (None, None) => {}
                            (Some(_), None) | (None, Some(_)) => return Err(StatePartError::OtherReport(*number)),
                        },
                    )+
                    other => return Err(StatePartError::NoSuchPart(*other)),
                }
            }
            Ok(())
        }
    };
}

parts! {
    state {
        0: id, run_state;
        1: now_us, up_us;
        2: links;
        3: faults;
        4: alarms;
        5: members;
        6: consoles, console_bytes, dropped_details;
        21: surroundings;
        22: alarm_kinds;
        23: tail;
        24: data_bytes;
    }
    own {
        7: status.id, status.epoch, status.role, status.hard_state, status.leader, status.votes, status.refusals,
           status.quarantined, status.receiving, status.halted;
        8: status.first_index, status.last, status.durable, status.commit, status.applied, status.snapshot,
           status.log_bytes, status.uncommitted_bytes, status.digest, status.pending_reads;
        9: status.terms;
        10: status.election_elapsed, status.election_timeout, status.heartbeat_in, heartbeat_ticks;
        11: status.peers;
        12: metrics.messages_in, metrics.messages_out, metrics.messages_by_kind, metrics.elections,
            metrics.in_per_second, metrics.out_per_second;
        13: metrics.sync, metrics.unsynced_us, metrics.durable_latency, metrics.commit_latency, metrics.apply_latency;
        14: notes;
        15: traffic;
        16: status.configuration;
        19: status.log_version;
        17: metrics.applied_per_second, metrics.uncommitted_us, metrics.since_leader_us, election_timeout_ticks;
        18: facts;
        20: metrics.recent;
    }
}
