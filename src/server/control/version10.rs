//! Speaks version 10 of the control protocol, which has some facts only in sentences.

use super::protocol::{ControlReply, NodeState};
use crate::model::{ClusterEvent, old_wording};
use crate::util::facts::Facts;

pub(super) fn read_state(state: &mut NodeState) {
    old_wording::read_run_state(&mut state.run_state);
    if let Some(report) = &mut state.own {
        old_wording::read_report(report);
    }
    for fault in &mut state.faults {
        fault.kind = old_wording::kind_of_fault(&fault.text);
    }
    for index in 0..state.alarms.len() {
        let (mut kind, _) = state.alarm_kind(index);
        old_wording::read_alarm(&mut kind);
        state.alarms[index].facts = Facts::of(&mut kind);
    }
}

pub(super) fn read_event(event: &mut ClusterEvent) {
    old_wording::read_event(&mut event.kind);
}

pub(super) fn read_reply(reply: &mut ControlReply) {
    if let ControlReply::Journal(part) = reply {
        part.entries.iter_mut().for_each(|entry| old_wording::read_event(&mut entry.kind));
    }
}
