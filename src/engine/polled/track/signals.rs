//! Passes a member's readings on to the table of signals, if it is certain whose they are.

use super::{MemberTracker, Slot, SourceRole};
use crate::engine::signals::{DELAYED_READ, READ_DELAYS, READ_STALLS, READ_TIME, STALL, WAITING_CALL};
use crate::model::signal::Reading;
use crate::transport::address::host;

/// The most readings that wait for the member to be identified.
const PENDING_MAX: usize = 2_048;
/// The fastest read stands for a normal one for this long.
const FASTEST_FOR_US: u64 = 60_000_000;

/// The readings that the session has not taken yet.
#[derive(Debug, Default)]
pub(super) struct Pending {
    /// Those from replies that name a member, with its ID. Behind a load balancer, that can be
    /// another member than the one that is being tracked.
    signed: Vec<(String, Reading)>,
    anonymous: Vec<Reading>,
    /// How often another member has responded at the address. Once may be a replacement.
    other_members: u32,
    was_waiting: bool,
    /// The duration of the fastest recent read, and when it ended.
    fastest_read: Option<(u64, u64)>,
}

impl Pending {
    pub(super) fn note_other_member(&mut self) {
        *self = Self { other_members: self.other_members.saturating_add(1), ..Self::default() };
    }

    fn time_read(&mut self, slot: &Slot, route_us: Option<u64>) {
        let took_us = slot.ended_us.saturating_sub(slot.began_us);
        let known = self.fastest_read.filter(|(us, at_us)| *us < took_us && slot.ended_us < at_us + FASTEST_FOR_US);
        let (fastest_us, _) = *self.fastest_read.insert(known.unwrap_or((took_us, slot.ended_us)));
        // Without the time of the route, a distant member would look slow.
        if let Some(route_us) = route_us {
            let wait_us = took_us.saturating_sub(route_us) as f64;
            // A read may first wait for an earlier one, which takes long if the leader is distant.
            let delay_us = (took_us - fastest_us).saturating_sub(fastest_us.saturating_sub(route_us));
            self.anonymous.extend([
                Reading::observed(READ_TIME, wait_us),
                Reading::observed(READ_STALLS, f64::from(wait_us >= STALL)),
                Reading::observed(READ_DELAYS, f64::from(delay_us as f64 >= DELAYED_READ)),
            ]);
        }
    }
}

impl MemberTracker {
    /// Keeps the readings of the call to `source` that has just ended.
    pub(super) fn collect_signals(&mut self, source: usize) {
        let route_us = self.first(|reading| reading.route_us);
        let pending = &mut self.signals;
        let slot = &mut self.slots[source];
        let Some(Ok(reading)) = &mut slot.last else { return };
        let readings = std::mem::take(&mut reading.signals);
        if pending.signed.len() + pending.anonymous.len() > PENDING_MAX {
            return;
        }
        match reading.only_for.as_ref().or(reading.member.as_ref()) {
            Some(member) => pending.signed.extend(readings.into_iter().map(|reading| (member.clone(), reading))),
            None => pending.anonymous.extend(readings),
        }
        if (reading.is_timed_read || reading.probe == Some(Ok(()))) && !reading.is_new_connection {
            pending.time_read(slot, route_us);
        }
    }

    /// Whether every connection to `address` leads to this member.
    fn is_alone_at(&self, address: &str) -> bool {
        let is_advertised = self
            .own_entry()
            .is_some_and(|own| own.address.as_deref() == Some(address) || host(&own.peer_address) == host(address));
        (is_advertised || self.spec.possible_balancer.as_deref() != Some(address))
            && self.signals.other_members < 2
            && !self.slots.iter().filter_map(Slot::reading).any(|reading| reading.is_shared_address)
    }

    /// Removes and returns the new readings of the member at `address`.
    pub(crate) fn take_readings(&mut self, address: &str, now_us: u64) -> Vec<Reading> {
        // A command must not end while the call that would show a fault is still waiting.
        let patience_us = DELAYED_READ as u64 + self.first(|reading| reading.route_us).unwrap_or(0);
        let is_late =
            |slot: &Slot| slot.error().is_none() && slot.pending_us.is_some_and(|us| us + patience_us < now_us);
        let is_waiting = self.with_role(SourceRole::Timing).any(is_late);
        if std::mem::replace(&mut self.signals.was_waiting, is_waiting) != is_waiting {
            self.signals.anonymous.push(Reading::observed(WAITING_CALL, is_waiting.into()));
        }
        let mut readings = Vec::new();
        for (member, reading) in std::mem::take(&mut self.signals.signed) {
            if self.history.member == Some(member) {
                readings.push(reading);
            }
        }
        let anonymous = std::mem::take(&mut self.signals.anonymous);
        if self.is_alone_at(address) {
            readings.extend(anonymous);
        }
        readings
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::engine::EngineOptions;
    use crate::engine::polled::directory::Directory;
    use crate::engine::polled::reading::SourceReading;
    use crate::engine::polled::track::{SourceSpec, TrackerConfig};

    #[test]
    fn start_time_is_credited_only_to_its_own_member_whichever_reply_comes_first() {
        for (sender, expected) in [("m1", 1), ("m2", 0)] {
            for order in [[0, 1], [1, 0]] {
                let config = TrackerConfig::new("test", &EngineOptions::default(), 1_000_000, "1.0");
                let roles = [SourceRole::Position, SourceRole::Details];
                let mut tracker =
                    MemberTracker::new(config, roles.map(|role| SourceSpec { name: "", provides: "", role }));
                let signals = vec![Reading::Started { at_ms: 5_000, uptime: Duration::from_secs(1) }];
                let replies = [
                    SourceReading { member: Some("m1".into()), ..SourceReading::default() },
                    SourceReading { only_for: Some(sender.into()), signals, ..SourceReading::default() },
                ];
                for source in order {
                    tracker.end(source, 0, Ok(replies[source].clone()), &mut Directory::default());
                }
                assert_eq!(tracker.take_readings("balancer:8222", 0).len(), expected, "{sender}, {order:?}");
            }
        }
    }
}
