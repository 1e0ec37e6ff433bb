//! Finds the periods in which the console itself was in trouble: it was not running, or it could not
//! reach the cluster. What the clients and probes suffer then says nothing about the cluster.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::elapsed;
use super::timeline::Noticed;
use crate::diagnosis::{self, Presence};
use crate::drill::report::measured::BlindSpot;
use crate::drill::spec::election_timeout;
use crate::drill::verify::evaluate::majority_leader;
use crate::model::{ClusterView, Hosting, NodeView, STALE_AGE};
use crate::util::sync::lock;
use crate::util::units::duration;

const TICK: Duration = Duration::from_millis(50);

/// If two ticks are this far apart, the console was not running.
const MIN_PAUSE: Duration = Duration::from_millis(250);

/// A follower may pass one of the console's calls on to a frozen leader, which delays its own report
/// by this much.
const FORWARDED_CALL: Duration = Duration::from_secs(2);

/// Followers give up on a dead leader within this many election timeouts.
const FOLLOWED_TIMEOUTS: u32 = 3;

/// Returns the time since the node last reported to the console.
pub(super) fn silent_for(node: &NodeView) -> Duration {
    node.connection.as_ref().map_or(Duration::ZERO, |connection| connection.age.unwrap_or(Duration::MAX))
}

/// Returns the time since any node last reported to the console.
pub(super) fn all_silent_for(view: &ClusterView) -> Duration {
    view.nodes.iter().map(silent_for).min().unwrap_or(Duration::MAX)
}

/// Notices when the drill's task does not run, as when the process is stopped or starved of CPU.
pub(super) struct PauseDetector {
    /// The start time of the drill.
    pub(super) started: Instant,
    last_tick: Mutex<Duration>,
    pauses: Mutex<Vec<BlindSpot>>,
}

impl PauseDetector {
    pub(super) fn new(started: Instant) -> Self {
        Self { started, last_tick: Mutex::new(elapsed(started)), pauses: Mutex::default() }
    }

    /// Keeps ticking. It must run in the drill's own task, so that it stops whenever that blocks.
    pub(super) async fn run(&self) -> Infallible {
        loop {
            sleep(TICK).await;
            self.tick();
        }
    }

    fn tick(&self) {
        let to = elapsed(self.started);
        let from = std::mem::replace(&mut *lock(&self.last_tick), to);
        let gap = to.saturating_sub(from);
        if gap >= MIN_PAUSE {
            let reason = format!("the console itself did not run for {}", duration(gap));
            lock(&self.pauses).push(BlindSpot { from, to, reason });
        }
    }
}

fn beginning_of(spot: &BlindSpot) -> Noticed {
    Noticed { at: spot.from, text: spot.reason.clone() }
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
    const fn max_silence(&self) -> Duration {
        if self.has_clients { BlindSpot::LONG } else { STALE_AGE }
    }

    /// Updates the blind spots, and returns the events for the timeline.
    pub(super) fn observe(&mut self, view: &ClusterView, now: Duration) -> Vec<Noticed> {
        self.pauses.tick();
        let pauses = std::mem::take(&mut *lock(&self.pauses.pauses));
        let mut events: Vec<_> = pauses.iter().filter(|pause| pause.is_long()).map(beginning_of).collect();
        self.ended.extend(pauses);
        match (self.lost_contact.take(), self.find_lost_contact(view, now)) {
            (Some(earlier), Some(_)) => self.lost_contact = Some(BlindSpot { to: now, ..earlier }),
            (Some(earlier), None) => {
                events.push(Noticed { at: now, text: "the console is in contact again".to_owned() });
                self.ended.push(BlindSpot { to: now, ..earlier });
            }
            // Just after a pause, all reports are old.
            (None, Some(_))
                if self.ended.last().is_some_and(|last| last.is_long() && now < last.to + self.max_silence()) => {}
            (None, Some(new)) => {
                events.push(beginning_of(&new));
                self.lost_contact = Some(new);
            }
            (None, None) => {}
        }
        events
    }

    fn find_lost_contact(&self, view: &ClusterView, now: Duration) -> Option<BlindSpot> {
        if view.session.hosting != Hosting::Attached {
            return None;
        }
        let has_stalled_leader = majority_leader(view)
            .is_none_or(|leader| silent_for(leader) >= all_silent_for(view).saturating_add(STALE_AGE));
        let may_forward = !self.has_clients && has_stalled_leader;
        let forwarding = if may_forward { FORWARDED_CALL } else { Duration::ZERO };
        if all_silent_for(view) >= self.max_silence() + forwarding {
            let reason = "the console lost contact with every member: its own network failed, or all of them did";
            let from = now.saturating_sub(all_silent_for(view));
            return Some(BlindSpot { from, to: now, reason: reason.to_owned() });
        }
        let leader = view.node(view.known_leader()?.0)?;
        let limit = election_timeout(view)?.saturating_mul(FOLLOWED_TIMEOUTS).saturating_add(BlindSpot::LONG);
        if silent_for(leader) < limit || diagnosis::presence(view, leader) != Presence::Up {
            return None;
        }
        let reason = format!("the console lost contact with {}, which still leads the others", leader.id);
        Some(BlindSpot { from: now.saturating_sub(silent_for(leader)), to: now, reason })
    }

    /// Returns the present loss of contact, if there is one.
    pub(super) const fn lost_contact(&self) -> Option<&BlindSpot> {
        self.lost_contact.as_ref()
    }

    pub(super) fn blind_spots_since(&self, from: Duration) -> Vec<BlindSpot> {
        self.ended.iter().chain(&self.lost_contact).filter(|spot| spot.to > from).cloned().collect()
    }
}
