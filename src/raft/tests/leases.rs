//! Tests of lease reads (thesis 6.4.1) and of nodes whose process was suspended.

use crate::raft::event::{EventKind, VoteRefusal};
use crate::raft::{Index, Input, Outcome, TICK_US, Ticket, Ticks};

use crate::raft::tests::cores::{Cores, n};
use crate::support::mutants;

const ELECTION_TIMEOUT: Ticks = 15;

/// Returns a three-node cluster in which n1 leads and holds a fresh lease.
fn cluster_with_leader() -> Cores {
    mutants::activate_from_env();
    let mut cores = Cores::with(3, |options| options.leases = true);
    cores.elect(n(1));
    cores.propose(n(1), "x");
    cores.run(6);
    cores
}

/// Submits a lease read to n1 and returns the immediate outcome, without delivering any messages.
fn lease_read(cores: &mut Cores) -> Option<Outcome> {
    let ticket = Ticket(900);
    cores.step(n(1), Input::LeaseRead(ticket));
    cores.answer(n(1), ticket).cloned()
}

#[test]
fn leader_serves_reads_until_lease_expires() {
    let mut cores = cluster_with_leader();
    cores.isolate(n(1));
    assert_eq!(lease_read(&mut cores), Some(Outcome::ReadReady(Index(2))));
    // The lease lasts 4/5 × (election timeout − 1 tick).
    let until_us = cores.raft(n(1)).lease_until_us().unwrap();
    let left = until_us - cores.node(n(1)).clock_us;
    assert!(left <= (ELECTION_TIMEOUT - 1) * TICK_US * 4 / 5, "{left}");
    cores.node_mut(n(1)).clock_us = until_us;
    cores.step(n(1), Input::Tick);
    assert_eq!(cores.raft(n(1)).lease_until_us(), None);
    cores.heal();
    let ticket = Ticket(901);
    cores.step(n(1), Input::LeaseRead(ticket));
    assert_eq!(cores.answer(n(1), ticket), None, "the read should wait for a majority");
    cores.stabilize();
    assert_eq!(cores.answer(n(1), ticket), Some(&Outcome::ReadReady(Index(2))));
}

#[test]
fn suspended_leader_loses_its_lease() {
    let mut cores = cluster_with_leader();
    cores.isolate(n(1));
    // Advance the clock without a tick, so that the read is the first input with the new time.
    cores.node_mut(n(1)).clock_us += 1_000_000;
    assert_eq!(lease_read(&mut cores), None);
}

#[test]
fn lease_starts_when_heartbeat_is_sent() {
    let mut cores = cluster_with_leader();
    let before = cores.raft(n(1)).lease_until_us();
    cores.tick(n(1), 5);
    let sent_us = cores.node(n(1)).clock_us;
    // Delay the heartbeat replies.
    cores.node_mut(n(1)).clock_us += 50_000;
    cores.stabilize();
    let until_us = cores.raft(n(1)).lease_until_us();
    assert!(until_us > before && until_us <= Some(sent_us + ELECTION_TIMEOUT * TICK_US * 4 / 5), "{until_us:?}");
}

#[test]
fn leadership_transfer_voids_lease() {
    let mut cores = cluster_with_leader();
    cores.cuts.insert((n(1), n(2)));
    cores.transfer(n(1), Some(n(2)));
    cores.tick(n(1), 1);
    assert_eq!(cores.raft(n(1)).lease_until_us(), None);
    // The transfer fails, but its `TimeoutNow` message could still arrive.
    cores.run(ELECTION_TIMEOUT);
    cores.heal();
    cores.run(10);
    assert!(cores.raft(n(1)).is_leader());
    assert_eq!(cores.raft(n(1)).lease_until_us(), None, "the lease should stay void for the rest of the term");
}

#[test]
fn restarted_node_refuses_votes_until_leader_lease_expires() {
    let mut cores = cluster_with_leader();
    cores.isolate(n(1));
    cores.crash(n(2));
    cores.restart(n(2));
    let before = cores.node(n(2)).events.len();
    // n3's election timeout expires, and it starts a pre-vote.
    cores.campaign(n(3));
    cores.stabilize();
    let refused = EventKind::VoteRefused { candidate: n(3), pre: true, why: VoteRefusal::JustStarted };
    assert!(cores.node(n(2)).events[before..].contains(&refused));
    cores.tick(n(2), ELECTION_TIMEOUT + 1);
    cores.campaign(n(3));
    cores.stabilize();
    assert!(cores.raft(n(3)).is_leader());
}

#[test]
fn follower_resuming_from_pause_elects_no_rival_during_leader_lease() {
    let mut cores = cluster_with_leader();
    // n2 was paused. On resuming, it handles a new heartbeat before its overdue tick.
    cores.node_mut(n(2)).clock_us += 5 * TICK_US;
    cores.tick(n(1), 5);
    cores.stabilize();
    cores.step(n(2), Input::Tick);
    cores.isolate(n(1));
    // Advance n2 to the last tick within the lease.
    cores.tick(n(2), (ELECTION_TIMEOUT - 1) * 4 / 5);
    cores.campaign(n(3));
    cores.stabilize();
    assert!(!cores.raft(n(3)).is_leader());
}

#[test]
fn follower_does_not_campaign_right_after_process_suspension() {
    let mut cores = cluster_with_leader();
    let before = cores.node(n(2)).events.len();
    cores.node_mut(n(2)).clock_us += 60_000_000;
    cores.tick(n(2), 1);
    cores.run(20);
    let campaigned = |event: &EventKind| matches!(event, EventKind::ElectionTimeout { .. });
    assert!(!cores.node(n(2)).events[before..].iter().any(campaigned));
    assert_eq!(cores.status(n(2)).leader, Some(n(1)));
}
