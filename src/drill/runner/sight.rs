//! Finds the periods in which the console itself was in trouble: it was not running, or it could not
//! reach the cluster. What the clients and probes suffer then says nothing about the cluster.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::timeline::Noticed;
use crate::drill::report::measured::BlindSpot;
use crate::drill::spec::election_timeout_us;
use crate::drill::verify::evaluate::majority_leader;
use crate::insight::{self, Presence};
use crate::model::{ClusterView, Hosting, NodeView, STALE_US};
use crate::util::sync::lock;
use crate::util::units::duration;

const TICK: Duration = Duration::from_millis(50);

/// If two ticks are this far apart, the console was not running.
const MIN_PAUSE_US: u64 = 250_000;

/// A follower may pass one of the console's calls on to a frozen leader, which delays its own report
/// by this much.
const FORWARDED_CALL_US: u64 = 2_000_000;

/// Followers give up on a dead leader within this many election timeouts.
const FOLLOWED_TIMEOUTS: u64 = 3;

/// Returns the time since the node last reported to the console.
pub(super) fn silent_us(node: &NodeView) -> u64 {
    node.connection.as_ref().map_or(0, |connection| connection.age_us.unwrap_or(u64::MAX))
}

/// Returns the time since any node last reported to the console.
pub(super) fn all_silent_us(view: &ClusterView) -> u64 {
    view.nodes.iter().map(silent_us).min().unwrap_or(u64::MAX)
}

/// Notices when the drill's task does not run, as when the process is stopped or starved of CPU.
pub(super) struct PauseDetector {
    /// The start time of the drill.
    pub(super) started: Instant,
    last_tick_us: Mutex<u64>,
    pauses: Mutex<Vec<BlindSpot>>,
}

impl PauseDetector {
    pub(super) fn new(started: Instant) -> Self {
        Self { started, last_tick_us: Mutex::new(started.elapsed().as_micros() as u64), pauses: Mutex::default() }
    }

    /// Keeps ticking. It must run in the drill's own task, so that it stops whenever that blocks.
    pub(super) async fn run(&self) -> Infallible {
        loop {
            sleep(TICK).await;
            self.tick();
        }
    }

    fn tick(&self) {
        let to_us = self.started.elapsed().as_micros() as u64;
        let from_us = std::mem::replace(&mut *lock(&self.last_tick_us), to_us);
        if to_us >= from_us + MIN_PAUSE_US {
            let reason = format!("the console itself did not run for {}", duration(to_us - from_us));
            lock(&self.pauses).push(BlindSpot { from_us, to_us, reason });
        }
    }
}

fn beginning_of(spot: &BlindSpot) -> Noticed {
    Noticed { at_us: spot.from_us, text: spot.reason.clone() }
}

pub(super) struct Sight {
    pauses: Arc<PauseDetector>,
    has_clients: bool,
    ended: Vec<BlindSpot>,
    lost_contact: Option<BlindSpot>,
}

impl Sight {
    pub(super) const fn new(pauses: Arc<PauseDetector>, has_clients: bool) -> Self {
        Self { pauses, has_clients, ended: Vec::new(), lost_contact: None }
    }

    /// Returns how long all nodes must be silent for the contact to count as lost. Without clients
    /// they may be idle, and then they report less often.
    const fn max_silence_us(&self) -> u64 {
        if self.has_clients { BlindSpot::LONG_US } else { STALE_US }
    }

    /// Updates the blind spots, and returns the events for the timeline.
    pub(super) fn observe(&mut self, view: &ClusterView, now_us: u64) -> Vec<Noticed> {
        self.pauses.tick();
        let pauses = std::mem::take(&mut *lock(&self.pauses.pauses));
        let mut events: Vec<_> = pauses.iter().filter(|pause| pause.is_long()).map(beginning_of).collect();
        self.ended.extend(pauses);
        match (self.lost_contact.take(), self.find_lost_contact(view, now_us)) {
            (Some(earlier), Some(_)) => self.lost_contact = Some(BlindSpot { to_us: now_us, ..earlier }),
            (Some(earlier), None) => {
                events.push(Noticed { at_us: now_us, text: "the console is in contact again".to_owned() });
                self.ended.push(BlindSpot { to_us: now_us, ..earlier });
            }
            // Just after a pause, all reports are old.
            (None, Some(_))
                if self
                    .ended
                    .last()
                    .is_some_and(|last| last.is_long() && now_us < last.to_us + self.max_silence_us()) => {}
            (None, Some(new)) => {
                events.push(beginning_of(&new));
                self.lost_contact = Some(new);
            }
            (None, None) => {}
        }
        events
    }

    fn find_lost_contact(&self, view: &ClusterView, now_us: u64) -> Option<BlindSpot> {
        if view.session.hosting != Hosting::Attached {
            return None;
        }
        let has_stalled_leader = majority_leader(view)
            .is_none_or(|leader| silent_us(leader) >= all_silent_us(view).saturating_add(STALE_US));
        let may_forward = !self.has_clients && has_stalled_leader;
        if all_silent_us(view) >= self.max_silence_us() + if may_forward { FORWARDED_CALL_US } else { 0 } {
            let reason = "the console lost contact with every member: its own network failed, or all of them did";
            let from_us = now_us.saturating_sub(all_silent_us(view));
            return Some(BlindSpot { from_us, to_us: now_us, reason: reason.to_owned() });
        }
        let leader = view.node(view.known_leader()?.0)?;
        let limit_us = election_timeout_us(view)?.saturating_mul(FOLLOWED_TIMEOUTS).saturating_add(BlindSpot::LONG_US);
        if silent_us(leader) < limit_us || insight::presence(view, leader) != Presence::Up {
            return None;
        }
        let reason = format!("the console lost contact with {}, which still leads the others", leader.id);
        Some(BlindSpot { from_us: now_us.saturating_sub(silent_us(leader)), to_us: now_us, reason })
    }

    /// Returns the present loss of contact, if there is one.
    pub(super) const fn lost_contact(&self) -> Option<&BlindSpot> {
        self.lost_contact.as_ref()
    }

    pub(super) fn blind_spots_since(&self, from_us: u64) -> Vec<BlindSpot> {
        self.ended.iter().chain(&self.lost_contact).filter(|spot| spot.to_us > from_us).cloned().collect()
    }
}
