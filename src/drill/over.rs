//! Is a fault over? Judged by what nodes measured after it was taken back, as its beginning is. PURE.
//!
//! | fault | it is over when |
//! | --- | --- |
//! | `isolate`, `partition`, `cut` | probes arrive again on each link on which they arrived before |
//! | `delay`, `loss`, `duplicate`, `reorder`, `corrupt`, `bandwidth` | the same, and nodes probe as seldom as without a fault |
//! | `delay` | round trips take less than half of what was added, too |
//! | `slow-disk`, `stall-disk`, `skew-clock` | what proved it is no longer seen |
//!
//! Kept true: the end of a fault is never taken from the answer to whoever took it back.
//! Not here: faults that end with a new start of their node, which is part of their proof (`proof.rs`).

use super::proof::{FaultClaim, Measured, NOISE_US, is_probed_often};
use crate::model::LinkRule;
use crate::raft::NodeId;
use crate::util::units::duration;

impl FaultClaim {
    /// Whether only measuring shows that it is over.
    #[must_use]
    pub const fn ends_unseen(&self) -> bool {
        matches!(self, Self::Cut(_) | Self::Disturbed(..) | Self::SlowDisk(..) | Self::Clock(..))
    }

    /// What still shows it; `None`: it is over. `early` and `late` are readings from after it was taken back.
    #[must_use]
    pub fn remains(&self, measured: &Measured) -> Option<String> {
        match self {
            Self::Cut(links) => links.iter().find_map(|link| silent(*link, measured)),
            Self::Disturbed(..) if measured.is_polled() => {
                Some(self.judge(measured)).filter(|it| it.proved).map(|it| it.evidence)
            }
            Self::Disturbed(links, rule) => links.iter().find_map(|link| disturbed(*link, *rule, measured)),
            Self::SlowDisk(..) | Self::Clock(..) => {
                Some(self.judge(measured)).filter(|it| it.proved).map(|it| it.evidence)
            }
            Self::Down(_) | Self::Halted(..) | Self::Paused(_) | Self::Damaged(_) | Self::Overload => None,
        }
    }
}

/// Probes that arrived on a link, and were sent, since it was taken back; `None` where the receiver is gone or says nothing.
fn probes((from, to): (NodeId, NodeId), measured: &Measured) -> Option<(u64, u64)> {
    let late = measured.late.get(&to).filter(|late| !late.is_down)?;
    let last = late.probed.get(&from)?.counts;
    // A new start counts from zero.
    let first = measured.early.get(&to).filter(|early| early.epoch == late.epoch);
    let first = first.and_then(|early| early.probed.get(&from)).map(|it| it.counts).unwrap_or_default();
    Some((last.arrived.saturating_sub(first.arrived), last.sent.saturating_sub(first.sent)))
}

fn silent(link: (NodeId, NodeId), measured: &Measured) -> Option<String> {
    let (from, to) = link;
    let ends = [measured.late.get(&from).filter(|it| !it.is_down)?, measured.late.get(&to)?];
    if measured.is_polled() {
        // Only the leader's links carry anything.
        let is_silent =
            ends.iter().any(|end| end.is_leader) && super::proof::arrived(link, &measured.early, &measured.late)? == 0;
        return is_silent
            .then(|| format!("no message from {from} reached {to} for {} afterward", duration(measured.lasted_us)));
    }
    let was_heard = measured.before.get(&to).and_then(|it| it.probed.get(&from)).is_some_and(|it| it.is_heard);
    let is_silent = was_heard && probes(link, measured)?.0 == 0;
    is_silent.then(|| format!("no probe from {from} reached {to} for {} afterward", duration(measured.lasted_us)))
}

fn disturbed(link: (NodeId, NodeId), rule: LinkRule, measured: &Measured) -> Option<String> {
    let (from, to) = link;
    if let Some(why) = silent(link, measured) {
        return Some(why);
    }
    let (_, sent) = probes(link, measured)?;
    if is_probed_often(sent, measured.lasted_us) {
        let lasted = duration(measured.lasted_us);
        return Some(format!("{from} and {to} still probed at the rate used during faults: {sent} times in {lasted}"));
    }
    let LinkRule::Delay { delay_us, .. } = rule else { return None };
    let trip = |readings: &std::collections::BTreeMap<NodeId, super::proof::Reading>| {
        readings.get(&to)?.probed.get(&from)?.round_trip_us
    };
    let longer_us = trip(&measured.late)?.saturating_sub(trip(&measured.before).unwrap_or(0));
    let is_slow = longer_us > (delay_us / 2).max(NOISE_US);
    is_slow.then(|| format!("a round trip between {from} and {to} still took {} longer", duration(longer_us)))
}
