//! Delta encoding of a node's state, so that only changes are sent to consoles.
//!
//! A [`NodeState`] is split into `PARTS` parts, each holding a few fields that change together.
//! Part numbers and field order belong to the protocol: a new part needs a new version. So a new field
//! travels as a fact instead, in the last part.
//!
//! Applying `changes(a, b)` to `a` yields `b`. An unknown or undecodable part is an error, after
//! which the console resubscribes.

use bytes::Bytes;

use super::protocol::NodeState;
use crate::util::codec::{self, CodecError};

/// Parts with this number or higher are left out of the encoding of `NodeState`, and sent beside it.
pub(crate) const FIRST_EXTENSION_PART: u8 = 21;

/// The part that holds `NodeState::facts`.
pub(super) const FACTS_PART: u8 = 28;

/// An error from applying a state delta. The state must be discarded afterwards.
#[derive(Debug, thiserror::Error)]
pub enum StatePartError {
    #[error("unknown state part {0}: use the same raft-tui release as the node")]
    NoSuchPart(u8),
    /// The delta belongs to a different run of the node than the state does. Only one of the two
    /// has a node report (`NodeState::own`).
    #[error("state part {0} belongs to a different run of the node")]
    OtherReport(u8),
    /// The bytes of a part could not be decoded.
    #[error("cannot decode state part {part}: {source}")]
    Bytes {
        part: u8,
        #[source]
        source: CodecError,
    },
}

/// Generates the functions `changes` and `apply`, which compute and apply state deltas. Each input
/// line assigns a part number to one or more fields. The `state` section covers the fields of
/// `NodeState`, and the `own` section covers those of `NodeState::own`.
macro_rules! parts {
    (
        state { $($number:literal: $($field:ident),+;)+ }
        own { $($own_number:literal: $($($own:ident).+),+;)+ }
    ) => {
        /// The number of parts in a node's state.
        pub(crate) const PARTS: u8 = [$($number,)+ $($own_number),+].len() as u8;

        /// Returns the parts in which `new` differs from `old`, each as `(part number, encoded
        /// value)`.
        ///
        /// No delta is possible if `old` is `None`, or if only one of the states has a node report
        /// (`own`). In that case this returns all [`PARTS`] parts, and the caller must send the
        /// full state.
        pub(crate) fn changes(old: Option<&NodeState>, new: &NodeState) -> Result<Vec<(u8, Bytes)>, CodecError> {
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

        /// Applies changed parts to a state. On error, the state may be partially updated.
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
        21: environment;
        22: alarm_kinds;
        23: tail;
        24: data_bytes;
        25: delays;
        26: data;
        27: sent;
        28: facts;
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
