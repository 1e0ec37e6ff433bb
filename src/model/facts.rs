//! The tags of the fields that travel beside their structs (`util/facts.rs`), in recordings, journals
//! and the control protocol alike. `server/control/wire.rs` has those of the protocol's own types.
//!
//! Each type has tags of its own, below 128. Never reuse one. The type of a fact is encoded by
//! position too: it may gain variants at the end, and any other change needs a new tag.

use std::sync::Arc;

use super::exchange::{ControlReply, FaultView};
use super::history::ClusterHistory;
use super::journal::JournalEntry;
use super::{
    ActiveFault, Alarm, AlarmKind, ClusterEventKind, ClusterView, FailureReason, Lockout, Message, NativeReport,
    NodeView, RunState,
};
use crate::util::facts::{Carrier, HasFacts};

impl HasFacts for ClusterView {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.within(1, &mut self.nodes);
        carrier.within(2, &mut self.faults);
        carrier.within(3, &mut self.alarms);
        carrier.within(4, [Arc::make_mut(&mut self.history)]);
        carrier.field(5, &mut self.rules);
        carrier.field(6, &mut self.limits);
        carrier.field(7, &mut self.doubts);
        carrier.field(8, &mut self.coverage);
        carrier.field(9, &mut self.replacement);
        carrier.field(10, &mut self.session.lockout);
        carrier.within(11, &mut self.session.lockout);
    }
}

/// A replay rebuilds the rest of the history from the views and events.
impl HasFacts for ClusterHistory {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.field(1, &mut self.recorded);
        carrier.field(2, &mut self.blind_at);
        carrier.field(3, &mut self.journals);
    }
}

impl HasFacts for NodeView {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.within(1, [&mut self.run_state]);
        carrier.within(2, self.native.as_deref_mut());
        carrier.field(3, &mut self.vitals.figures);
        carrier.field(4, &mut self.data);
        carrier.field(5, &mut self.is_unrecorded);
        if let Some(label) = &mut self.label {
            carrier.field(6, &mut label.verbatim);
        }
        if let Some(polling) = &mut self.vitals.polling {
            carrier.field(7, &mut polling.started_unix_ms);
            carrier.field(8, &mut polling.is_about_setting);
            carrier.field(9, &mut polling.has_had_slow_syncs);
            carrier.field(13, &mut polling.peers_heard);
            carrier.field(14, &mut polling.since_stall);
        }
        if let Some(connection) = &mut self.connection {
            carrier.field(10, &mut connection.indirect);
            carrier.field(11, &mut connection.pod);
            carrier.field(12, &mut connection.is_waiting);
        }
    }
}

impl HasFacts for NativeReport {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.field(1, &mut self.damage);
        if let Some(traffic) = &mut self.traffic {
            carrier.field(2, &mut traffic.dial_errors);
        }
    }
}

impl HasFacts for RunState {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        if let Self::Halted { reason, .. } | Self::Unreachable { reason, .. } = self {
            carrier.within(1, [reason]);
        }
        if let Self::Halted { cause, .. } = self {
            carrier.field(2, cause);
        }
    }
}

impl HasFacts for ActiveFault {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.field(1, &mut self.kind);
    }
}

impl HasFacts for FaultView {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.field(1, &mut self.kind);
    }
}

impl HasFacts for Alarm {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.within(1, [&mut self.kind]);
    }
}

impl HasFacts for AlarmKind {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        if let Self::Halted { cause, .. } = self {
            carrier.field(1, cause);
        }
    }
}

impl HasFacts for ClusterEventKind {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        if let Self::RunState { run_state, .. } = self {
            carrier.within(1, [run_state]);
        }
        if let Self::Finding { ending: Some(ending), .. } = self {
            carrier.field(2, &mut ending.is_same_process);
        }
    }
}

impl HasFacts for JournalEntry {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.within(1, [&mut self.kind]);
    }
}

impl HasFacts for ControlReply {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        match self {
            Self::Client(outcome) => carrier.within(1, outcome.reason_mut()),
            Self::Refused { message, .. } => carrier.within(2, [message]),
            Self::Journal(part) => carrier.within(3, &mut part.entries),
            Self::Done(_) | Self::Backup(_) | Self::Reported => {}
        }
    }
}

impl HasFacts for FailureReason {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        // A reason that was decoded from its text is `Other` so far.
        let mut known = if matches!(self, Self::Other(_)) { None } else { Some(self.clone()) };
        carrier.field(1, &mut known);
        if let Some(known) = known {
            *self = known;
        }
        carrier.within(2, self.text_mut());
    }
}

impl HasFacts for Lockout {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.within(1, [&mut self.message]);
    }
}

impl HasFacts for Message {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.field(1, &mut self.advice);
    }
}

#[cfg(test)]
mod tests {
    /// The fields that no diagnosis reads, and that a replay does without.
    const NOT_RECORDED: [&str; 5] = ["branch", "forecast_log", "origin", "process_id", "peer_address"];

    #[test]
    fn each_field_that_the_encoding_of_a_view_skips_has_a_tag() {
        let tags = include_str!("facts.rs");
        let sources = [
            include_str!("alarm.rs"),
            include_str!("cluster_view.rs"),
            include_str!("exchange.rs"),
            include_str!("native_report.rs"),
            include_str!("node_view.rs"),
        ];

        let mut untagged = Vec::new();
        for rest in sources.iter().flat_map(|source| source.split("#[serde(skip)]").skip(1)) {
            let field = rest.split(':').next().unwrap().trim().trim_start_matches("pub ");
            if ![".", ", "].iter().any(|before| tags.contains(&format!("{before}{field})"))) {
                untagged.push(field);
            }
        }
        assert_eq!(untagged, NOT_RECORDED);
    }
}
