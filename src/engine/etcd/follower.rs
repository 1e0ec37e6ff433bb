//! Spares a healthy follower most calls of `/debug/vars`, whose reply is large and never
//! compressed.
//!
//! While a member follows one leader in one term, only its commit index changes, and `Status`
//! reports that too. `Status` goes stale if the member's disk hangs, so it is relied on only while
//! it keeps up with the leader. The leader is always read, because no other call shows its
//! uncommitted entries or the progress of its followers.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::engine::polled::reading::{RaftPosition, SourceReading};
use crate::raft::Role;

/// The longest time between two calls of `/debug/vars`.
const REREAD_INTERVAL: Duration = Duration::from_secs(10);
/// How long a reply from the leader, or to `Status`, counts as recent.
const RECENT: Duration = Duration::from_secs(1);
/// How far apart the polls of one round may start.
const ROUND_SKEW: Duration = Duration::from_millis(50);

/// A reading, with the start and the end of its call.
#[derive(Clone)]
pub(super) struct TimedReading {
    reading: SourceReading,
    began: Instant,
    ended: Instant,
}

impl TimedReading {
    pub(super) fn new(reading: &SourceReading, began: Instant) -> Self {
        Self { reading: reading.clone(), began, ended: Instant::now() }
    }

    fn is_recent(&self) -> bool {
        self.ended.elapsed() < RECENT
    }
}

/// The last successful call of one kind.
pub(super) type Latest = watch::Sender<Option<TimedReading>>;

/// The last reply to `/debug/vars`, if the member was a follower.
#[derive(Default)]
pub(super) struct Follower {
    vars: Option<TimedReading>,
    /// When the leader reported a commit index that `Status` has failed to reach.
    behind_since: Option<Instant>,
}

impl Follower {
    /// Records a reply to `/debug/vars`, and adds to it what `Status` had shown.
    pub(super) fn record(&mut self, reading: &mut SourceReading, began: Instant, leader: &Latest) {
        match reading.position.as_ref().map(|position| position.role) {
            Some(Role::Leader) => drop(leader.send_replace(Some(TimedReading::new(reading, began)))),
            Some(Role::Follower) => self.vars = Some(TimedReading::new(reading, began)),
            _ => {}
        }
        reading.behind_us = self.behind_since.take().map(|since| since.elapsed().as_micros() as u64);
    }

    /// Returns the last reading with the commit index from this round's `Status`, or `None` if
    /// anything else may have changed.
    pub(super) async fn confirm(&mut self, status: &Latest, leader: &Latest) -> Option<SourceReading> {
        let mut vars = std::mem::take(self).vars.filter(|vars| vars.ended.elapsed() < REREAD_INTERVAL)?;
        let position = vars.reading.position.as_mut()?;
        let leader = leader.borrow().clone().filter(|it| it.is_recent() && it.reading.member == position.leader)?;
        let leader_commit = leader.reading.position.filter(|it| it.term == position.term)?.commit;
        let status = this_round(status).await.filter(|it| it.member == vars.reading.member && !it.is_new_connection)?;
        let RaftPosition { commit, .. } = status.position.filter(|it| it.leader == position.leader)?;
        if commit < leader_commit.max(position.commit) {
            self.behind_since = (commit < leader_commit).then_some(leader.ended);
            return None;
        }
        position.commit = commit;
        let reading = SourceReading { is_new_connection: false, bytes: 0, ..vars.reading.clone() };
        self.vars = Some(vars);
        Some(reading)
    }
}

/// Waits for the reply in this round of polls, unless it takes much longer than the previous one.
async fn this_round(latest: &Latest) -> Option<SourceReading> {
    let now = Instant::now();
    let usual = latest.borrow().as_ref().filter(|it| it.is_recent()).map(|it| it.ended - it.began)?;
    let mut replies = latest.subscribe();
    let reply = replies.wait_for(|reply| reply.as_ref().is_none_or(|it| it.ended + ROUND_SKEW >= now));
    let reply = timeout(RECENT.min((usual + ROUND_SKEW) * 2), reply).await.ok()?.ok()?;
    reply.as_ref().map(|it| it.reading.clone())
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    fn reading(member: &str, leader: &str, term: u64, commit: u64) -> SourceReading {
        let position = RaftPosition {
            leader: Some(leader.into()),
            term: Some(term),
            commit: Some(commit),
            ..RaftPosition::with_role(if member == leader { Role::Leader } else { Role::Follower })
        };
        SourceReading { member: Some(member.into()), position: Some(position), ..SourceReading::default() }
    }

    /// Polls `b`, which followed `a` in term 2 at index 10 half a second ago. If it has to be read
    /// in full, the error says how long it has been behind.
    async fn poll(leader: SourceReading, status: Option<SourceReading>) -> Result<SourceReading, Option<u64>> {
        let timed = |reading: &SourceReading| Some(TimedReading::new(reading, Instant::now()));
        let mut vars = reading("b", "a", 2, 10);
        let [leader, statuses] = [&leader, &vars].map(timed).map(Latest::new);
        let mut follower = Follower::default();
        follower.record(&mut vars, Instant::now(), &leader);
        sleep(Duration::from_millis(500)).await;
        if let Some(status) = status {
            statuses.send_replace(timed(&status));
        }
        let confirmed = follower.confirm(&statuses, &leader).await;
        follower.record(&mut vars, Instant::now(), &leader);
        confirmed.ok_or(vars.behind_us)
    }

    #[tokio::test(start_paused = true)]
    async fn follower_is_read_in_full_unless_only_its_commit_index_has_advanced() {
        let leader = || reading("a", "a", 2, 12);
        let status = || reading("b", "a", 2, 15);
        assert_eq!(poll(leader(), Some(status())).await, Ok(status()));
        assert_eq!(poll(leader(), Some(reading("b", "a", 2, 11))).await, Err(Some(500_000)));
        for (case, leader, status) in [
            ("no reply", reading("a", "a", 2, 10), None),
            ("new term", reading("a", "a", 3, 12), Some(status())),
            ("another member leads", reading("c", "c", 2, 12), Some(status())),
            ("follows another member", leader(), Some(reading("b", "c", 2, 15))),
            ("another member replied", leader(), Some(reading("c", "a", 2, 15))),
            ("index fell", reading("a", "a", 2, 8), Some(reading("b", "a", 2, 9))),
            ("reconnected", leader(), Some(SourceReading { is_new_connection: true, ..status() })),
        ] {
            assert_eq!(poll(leader, status).await, Err(None), "{case}");
        }
    }
}
