//! The checklist (`docs/internals/checklist.md`), T-51 and F21: lease reads (thesis 6.4.1), and nodes that were suspended.

use crate::raft::event::{EventKind, VoteRefusal};
use crate::raft::{Index, Input, Outcome, TICK_US, Ticket, Ticks};

use crate::raft::tests::cores::{Cores, n};
use crate::support::mutants;

const ELECTION_TIMEOUT: Ticks = 15;

/// n1 leads three nodes with leases, and a majority has just answered it.
fn led() -> Cores {
    mutants::activate_from_env();
    let mut cores = Cores::with(3, |options| options.leases = true);
    cores.elect(n(1));
    cores.propose(n(1), "x");
    cores.run(6);
    cores
}

/// Asks n1, whose messages go nowhere.
fn read_alone(cores: &mut Cores) -> Option<Outcome> {
    let ticket = Ticket(900);
    cores.step(n(1), Input::LeaseRead(ticket));
    cores.answer(n(1), ticket).cloned()
}

#[test]
fn t51_a_leader_reads_by_its_lease_until_it_ends() {
    let mut cores = led();
    cores.isolate(n(1));
    assert_eq!(read_alone(&mut cores), Some(Outcome::ReadReady(Index(2))));
    // Four fifths of the promise, which is a tick shorter than the timeout.
    let until_us = cores.raft(n(1)).lease_until_us().expect("it has one");
    let left = until_us - cores.node(n(1)).clock_us;
    assert!(left <= (ELECTION_TIMEOUT - 1) * TICK_US * 4 / 5, "{left}");
    cores.node_mut(n(1)).clock_us = until_us;
    cores.step(n(1), Input::Tick);
    assert_eq!(cores.raft(n(1)).lease_until_us(), None);
    cores.heal();
    let ticket = Ticket(901);
    cores.step(n(1), Input::LeaseRead(ticket));
    assert_eq!(cores.answer(n(1), ticket), None, "it asks a majority");
    cores.stabilize();
    assert_eq!(cores.answer(n(1), ticket), Some(&Outcome::ReadReady(Index(2))));
}

#[test]
fn t51_a_leader_that_was_suspended_does_not_trust_its_lease() {
    let mut cores = led();
    cores.isolate(n(1));
    // No tick has told it: the read itself comes with the time.
    cores.node_mut(n(1)).clock_us += 1_000_000;
    assert_eq!(read_alone(&mut cores), None);
}

#[test]
fn t51_a_lease_counts_from_when_the_heartbeat_was_sent() {
    let mut cores = led();
    let before = cores.raft(n(1)).lease_until_us();
    cores.tick(n(1), 5);
    let sent_us = cores.node(n(1)).clock_us;
    // The answers take a while.
    cores.node_mut(n(1)).clock_us += 50_000;
    cores.stabilize();
    let until_us = cores.raft(n(1)).lease_until_us();
    assert!(until_us > before && until_us <= Some(sent_us + ELECTION_TIMEOUT * TICK_US * 4 / 5), "{until_us:?}");
}

#[test]
fn t51_a_lease_does_not_survive_that_another_node_was_told_to_campaign() {
    let mut cores = led();
    cores.cuts.insert((n(1), n(2)));
    cores.transfer(n(1), Some(n(2)));
    cores.tick(n(1), 1);
    assert_eq!(cores.raft(n(1)).lease_until_us(), None);
    // The transfer fails, but its message may still arrive.
    cores.run(ELECTION_TIMEOUT);
    cores.heal();
    cores.run(10);
    assert!(cores.raft(n(1)).is_leader());
    assert_eq!(cores.raft(n(1)).lease_until_us(), None, "for the rest of the term");
}

#[test]
fn t51_a_voter_that_was_restarted_keeps_what_it_may_have_promised() {
    let mut cores = led();
    cores.isolate(n(1));
    cores.crash(n(2));
    cores.restart(n(2));
    let before = cores.node(n(2)).events.len();
    // n3 has heard nothing for long enough, and asks.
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
fn t51_ticks_that_a_voter_missed_before_a_heartbeat_do_not_shorten_its_promise() {
    let mut cores = led();
    // n2 was paused. When it runs again, it takes a new heartbeat first and its tick second.
    cores.node_mut(n(2)).clock_us += 5 * TICK_US;
    cores.tick(n(1), 5);
    cores.stabilize();
    cores.step(n(2), Input::Tick);
    cores.isolate(n(1));
    // The last tick within the lease.
    cores.tick(n(2), (ELECTION_TIMEOUT - 1) * 4 / 5);
    cores.campaign(n(3));
    cores.stabilize();
    assert!(!cores.raft(n(3)).is_leader());
}

#[test]
fn f21_a_follower_that_was_suspended_hears_its_leader_before_it_campaigns() {
    let mut cores = led();
    let before = cores.node(n(2)).events.len();
    cores.node_mut(n(2)).clock_us += 60_000_000;
    cores.tick(n(2), 1);
    cores.run(20);
    let campaigned = |event: &EventKind| matches!(event, EventKind::ElectionTimeout { .. });
    assert!(!cores.node(n(2)).events[before..].iter().any(campaigned));
    assert_eq!(cores.status(n(2)).leader, Some(n(1)));
}
