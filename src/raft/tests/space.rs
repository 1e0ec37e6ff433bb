//! Tests of the single guards against a full disk and a backlog. `node/tests/full_disks.rs` shows how
//! they work together.

use super::cores::{Cores, n};
use crate::raft::backlog::Backlog;
use crate::raft::message::AppendEntries;
use crate::raft::{FixedLimits, Index, MemberChange, Message, MessageKind, NodeId, Options, PeerResources, Raft, Room};

const RESERVE: u64 = 64_000;
const START_FLOOR: u64 = RESERVE / 8 * 3;
const STOP_FLOOR: u64 = RESERVE / 4;
const LIMITS: FixedLimits = FixedLimits { reserve_bytes: RESERVE, ..FixedLimits::DEFAULT };

/// Returns three nodes with empty states, led by n1.
fn cluster(change: impl Fn(&mut Options)) -> Cores {
    let mut cores = Cores::with(3, change);
    for id in cores.ids() {
        let core = cores.node_mut(id);
        core.raft = core.raft.take().map(|raft| raft.with_limits(LIMITS));
        raft(&mut cores, id).set_state_bytes(Some(0));
    }
    cores.elect(n(1));
    cores.run(5);
    cores
}

fn raft(cores: &mut Cores, id: NodeId) -> &mut Raft {
    cores.node_mut(id).raft.as_mut().unwrap()
}

fn room_with(cores: &mut Cores, id: NodeId, free_bytes: u64) -> Room {
    raft(cores, id).set_free_bytes(Some(free_bytes));
    cores.raft(id).room()
}

fn write(cores: &mut Cores, count: usize, bytes: usize) {
    for _ in 0..count {
        cores.propose(n(1), vec![b'x'; bytes]);
        cores.run(1);
    }
    cores.run(5);
}

fn last(cores: &Cores, id: NodeId) -> Index {
    cores.status(id).last.index
}

fn tell(cores: &mut Cores, id: NodeId, about: &[u64], condition: PeerResources) {
    raft(cores, id).set_conditions(about.iter().map(|peer| (n(*peer), condition)).collect());
}

/// Returns a cluster in which n3 needs a snapshot of several chunks.
fn with_follower_behind() -> Cores {
    let mut cores = cluster(|options| (options.keep_entries, options.chunk_bytes) = (0, 1_000));
    cores.isolate(n(3));
    write(&mut cores, 10, 1_000);
    cores.run(40);
    cores.snapshot(n(1));
    cores.heal();
    cores
}

/// Delivers messages until n3 has stored the first chunk of a snapshot, and no other.
fn receive_first_chunk(cores: &mut Cores) {
    for _ in 0..1_000 {
        if cores.node(n(3)).disk.incoming.is_some() {
            return;
        }
        if cores.wire.is_empty() { cores.tick_all(1) } else { cores.deliver_at(0) }
    }
    panic!("n3 should receive a snapshot");
}

#[test]
fn entries_that_wait_for_the_disk_count_as_written() {
    let mut cores = cluster(|_| {});
    assert_eq!(room_with(&mut cores, n(2), START_FLOOR + 500), Room::Scarce);
    raft(&mut cores, n(2)).set_free_bytes(None);
    cores.hold_disk(n(2));
    write(&mut cores, 1, 1_000);
    assert_eq!(room_with(&mut cores, n(2), START_FLOOR + 500), Room::Exhausted);
}

#[test]
fn room_is_kept_for_the_entries_that_are_not_applied_yet() {
    for is_committed in [false, true] {
        let mut cores = cluster(|_| {});
        assert_eq!(room_with(&mut cores, n(1), RESERVE + 5_000), Room::Little);
        if is_committed {
            cores.hold_machine(n(1));
        } else {
            cores.isolate(n(1));
        }
        write(&mut cores, 1, 6_000);
        assert_eq!(room_with(&mut cores, n(1), RESERVE + 5_000), Room::Reserve, "{is_committed}");
    }
}

#[test]
fn shortage_ends_only_with_a_margin() {
    let mut cores = cluster(|_| {});
    let rooms = [0, -1, 0, 1_000].map(|extra| room_with(&mut cores, n(2), RESERVE.saturating_add_signed(extra)));
    assert_eq!(rooms, [Room::Little, Room::Reserve, Room::Reserve, Room::Little]);
}

#[test]
fn log_cannot_fill_the_memory_while_snapshots_are_postponed() {
    let mut cores = cluster(|_| {});
    raft(&mut cores, n(1)).set_state_bytes(Some(100 * RESERVE));
    assert_eq!(room_with(&mut cores, n(1), 50 * RESERVE), Room::Scarce);
    write(&mut cores, 5, 10_000);
    assert_eq!(room_with(&mut cores, n(1), 50 * RESERVE), Room::Scarce);
    write(&mut cores, 2, 10_000);
    assert_eq!(room_with(&mut cores, n(1), 50 * RESERVE), Room::Exhausted);
}

#[test]
fn snapshot_in_progress_does_not_look_like_a_shortage() {
    let mut cores = cluster(|options| options.snapshot_entries = 3);
    cores.node_mut(n(2)).snapshots_held = true;
    raft(&mut cores, n(2)).set_state_bytes(Some(RESERVE));
    assert_eq!(room_with(&mut cores, n(2), 3 * RESERVE), Room::Plenty);
    write(&mut cores, 2, 10);
    assert_eq!(room_with(&mut cores, n(2), 2 * RESERVE - 100), Room::Plenty);
    assert_eq!(room_with(&mut cores, n(2), RESERVE - 100), Room::Reserve, "the snapshot does not explain this much");
}

#[test]
fn entries_that_a_snapshot_covers_are_dropped_as_soon_as_a_node_lacks_room() {
    for (id, short_of_room) in [(n(1), n(1)), (n(2), n(2)), (n(1), n(3))] {
        let mut cores = cluster(|options| options.keep_entries = 100);
        write(&mut cores, 5, 100);
        cores.snapshot(id);
        cores.node_mut(id).snapshots_held = true;

        room_with(&mut cores, id, 10 * RESERVE);
        cores.run(2);
        assert_eq!(cores.status(id).first_index, Index(1), "with room, they are kept for slow followers");

        if short_of_room == id {
            assert_eq!(room_with(&mut cores, id, RESERVE - 1), Room::Reserve);
        } else {
            tell(&mut cores, id, &[3], PeerResources { room: Room::Scarce, ..PeerResources::default() });
        }
        cores.run(2);
        assert_eq!(cores.status(id).first_index, Index(7), "{id}, while {short_of_room} lacks room");
    }
}

#[test]
fn snapshot_that_is_due_waits_until_it_fits() {
    let mut cores = cluster(|options| options.snapshot_entries = 3);
    raft(&mut cores, n(1)).set_state_bytes(Some(RESERVE));
    room_with(&mut cores, n(1), RESERVE + START_FLOOR - 1);
    write(&mut cores, 2, 10);
    assert_eq!(cores.status(n(1)).snapshot, Index::ZERO);
    room_with(&mut cores, n(1), RESERVE + START_FLOOR);
    cores.run(1);
    assert_eq!(cores.status(n(1)).snapshot, Index(3));
}

#[test]
fn snapshot_that_did_not_fit_is_tried_again_after_a_pause_that_grows_with_its_duration() {
    for (ticks, pause) in [(0, 100), (100, 400)] {
        let mut cores = cluster(|options| options.snapshot_entries = 2);
        cores.node_mut(n(1)).snapshots_held = true;
        room_with(&mut cores, n(1), 10 * RESERVE);
        cores.propose(n(1), "x");
        cores.stabilize();
        cores.run(ticks);
        raft(&mut cores, n(1)).on_snapshot_postponed();
        cores.run(pause - 10);
        assert!(!cores.raft(n(1)).machine.is_taking_snapshot, "{ticks}");
        cores.run(20);
        assert!(cores.raft(n(1)).machine.is_taking_snapshot, "{ticks}");
    }
}

/// Only a successful snapshot ends the alarm about a postponed one.
#[test]
fn snapshot_that_did_not_fit_is_tried_again_even_if_none_is_due() {
    let mut cores = cluster(|_| {});
    room_with(&mut cores, n(2), 10 * RESERVE);
    raft(&mut cores, n(2)).on_snapshot_postponed();
    cores.run(200);
    assert!(!cores.raft(n(2)).space_status().unwrap().is_snapshot_postponed);
}

#[test]
fn snapshot_that_is_being_received_does_not_look_like_a_shortage() {
    let mut cores = with_follower_behind();
    receive_first_chunk(&mut cores);
    assert_eq!(room_with(&mut cores, n(3), RESERVE - 500), Room::Little);
}

/// Proposes a command, and returns a request that carries it.
fn next_request(cores: &mut Cores) -> AppendEntries {
    cores.propose(n(1), "x");
    let request = cores.wire.iter().find_map(|envelope| match &envelope.message {
        Message::AppendEntries(append) if !append.entries.is_empty() => Some(append.clone()),
        _ => None,
    });
    request.unwrap()
}

#[test]
fn full_follower_does_not_decline_entries_that_it_has() {
    let mut cores = cluster(|_| {});
    let request = next_request(&mut cores);
    cores.stabilize();
    room_with(&mut cores, n(2), 0);
    assert!(!raft(&mut cores, n(2)).declines(&request));
}

#[test]
fn full_follower_does_not_decline_a_repair_of_its_memory() {
    let mut cores = cluster(|_| {});
    write(&mut cores, 1, 10);
    let request = next_request(&mut cores);
    room_with(&mut cores, n(2), 0);
    let follower = raft(&mut cores, n(2));
    assert!(follower.declines(&request));
    assert!(follower.corrupt_last_entry() && follower.find_corruption().is_some());
    assert!(!follower.declines(&request));
}

#[test]
fn follower_that_its_leader_needs_takes_entries_down_to_the_last_floor() {
    let mut cores = cluster(|_| {});
    let before = last(&cores, n(2));
    room_with(&mut cores, n(2), STOP_FLOOR + 2_500);
    write(&mut cores, 1, 1_000);
    assert_eq!(last(&cores, n(2)), before, "it stops early while it is not needed");
    tell(&mut cores, n(2), &[1], PeerResources { needs_every_voter: true, ..PeerResources::default() });
    cores.run(20);
    write(&mut cores, 3, 1_000);
    assert_eq!(last(&cores, n(2)), Index(before.0 + 2));
}

#[test]
fn full_follower_still_takes_the_entries_of_raft_itself() {
    let mut cores = cluster(|_| {});
    cores.isolate(n(3));
    room_with(&mut cores, n(2), STOP_FLOOR);
    cores.change_members(n(1), [MemberChange::Demote(n(3))]);
    cores.run(10);
    assert_eq!(cores.status(n(2)).configuration.voters(), [n(1), n(2)]);
    assert_eq!(cores.status(n(1)).commit, last(&cores, n(1)));
}

#[test]
fn file_of_an_interrupted_transfer_is_emptied() {
    let mut cores = with_follower_behind();
    room_with(&mut cores, n(3), 10 * RESERVE);
    receive_first_chunk(&mut cores);
    // Another program takes the space, so the rest of the snapshot is refused.
    room_with(&mut cores, n(3), STOP_FLOOR);
    cores.run(5);
    assert!(cores.raft(n(3)).condition().refused_snapshot.is_some());
    assert_eq!(cores.node(n(3)).disk.incoming.as_ref().map(|(_, bytes)| bytes.len()), Some(0));
}

#[test]
fn transfer_that_has_begun_may_use_more_of_the_reserve_than_a_new_one() {
    for has_begun in [false, true] {
        let mut cores = with_follower_behind();
        if has_begun {
            receive_first_chunk(&mut cores);
        }
        room_with(&mut cores, n(3), START_FLOOR + 5_000);
        cores.run(30);
        assert_eq!(cores.status(n(3)).applied == cores.status(n(1)).applied, has_begun);
    }
}

#[test]
fn refused_snapshot_is_not_sent_again_until_it_fits() {
    let mut cores = with_follower_behind();
    room_with(&mut cores, n(3), START_FLOOR);
    cores.run(30);
    let refusing = cores.raft(n(3)).condition();
    tell(&mut cores, n(1), &[3], refusing);
    for _ in 0..100 {
        cores.tick_all(1);
        assert!(cores.wire.iter().all(|envelope| envelope.message.kind() != MessageKind::InstallSnapshot));
        cores.stabilize();
    }
    room_with(&mut cores, n(3), 10 * RESERVE);
    cores.run(1);
    assert_eq!(cores.raft(n(3)).condition().refused_snapshot, None);
}

#[test]
fn node_that_refuses_a_snapshot_reports_scarce_room_however_small_its_own_state_is() {
    let mut cores = cluster(|options| options.keep_entries = 0);
    cores.isolate(n(3));
    write(&mut cores, 10, 20_000);
    cores.run(40);
    cores.snapshot(n(1));
    cores.heal();
    assert_eq!(room_with(&mut cores, n(3), 2 * RESERVE), Room::Plenty);
    cores.run(30);
    assert_eq!(cores.raft(n(3)).condition().room, Room::Scarce);
}

#[test]
fn leader_that_has_lost_its_majority_does_not_blame_the_disks() {
    let mut cores = cluster(|options| options.check_quorum = false);
    tell(&mut cores, n(1), &[2, 3], PeerResources { room: Room::Reserve, ..PeerResources::default() });
    assert!(cores.raft(n(1)).shortage().is_some());
    cores.isolate(n(1));
    cores.tick(n(1), 40);
    assert_eq!(cores.raft(n(1)).shortage(), None);
}

#[test]
fn full_leader_waits_before_it_hands_over_to_disks_that_are_nearly_as_full() {
    let mut cores = cluster(|_| {});
    room_with(&mut cores, n(1), RESERVE - 1);
    tell(&mut cores, n(1), &[2, 3], PeerResources { room: Room::Little, ..PeerResources::default() });
    assert_eq!(raft(&mut cores, n(1)).take_handover(), None);
    cores.run(100);
    assert!(raft(&mut cores, n(1)).take_handover().is_some());
    assert_eq!(raft(&mut cores, n(1)).take_handover(), None, "attempts are spaced");
}

#[test]
fn full_leader_does_not_hand_over_to_a_stalled_follower() {
    let mut cores = cluster(|_| {});
    room_with(&mut cores, n(1), RESERVE - 1);
    tell(&mut cores, n(1), &[2, 3], PeerResources { backlog: Backlog::Stalled, ..PeerResources::default() });
    assert_eq!(raft(&mut cores, n(1)).take_handover(), None);
}

#[test]
fn stalled_leader_hands_over_only_an_inherited_backlog_and_only_to_a_follower_without_one() {
    let mut cores = cluster(|_| {});
    cores.hold_machine(n(1));
    write(&mut cores, 1, 10);
    cores.run(210);
    tell(&mut cores, n(1), &[2, 3], PeerResources::default());
    assert_eq!(raft(&mut cores, n(1)).take_handover(), None, "the followers have to apply the same commands");

    let mut cores = cluster(|_| {});
    cores.hold_machine(n(2));
    write(&mut cores, 1, 10);
    cores.transfer(n(1), Some(n(2)));
    cores.run(210);
    tell(&mut cores, n(2), &[1, 3], PeerResources { backlog: Backlog::Large, ..PeerResources::default() });
    assert_eq!(raft(&mut cores, n(2)).take_handover(), None);
    tell(&mut cores, n(2), &[1, 3], PeerResources::default());
    assert!(raft(&mut cores, n(2)).take_handover().is_some());
}

#[test]
fn backlog_of_a_follower_is_bounded_in_bytes_too() {
    let mut cores = cluster(|options| options.uncommitted_bytes_max = 10_000);
    cores.hold_machine(n(3));
    write(&mut cores, 40, 1_000);
    let status = cores.status(n(3));
    assert!((19..=22).contains(&(status.last.index.0 - status.applied.0)), "{status:?}");
}

#[test]
fn backlog_is_large_by_its_age_or_by_its_length() {
    for (entries, ticks) in [(1, 12), (300, 1)] {
        let mut cores = cluster(|_| {});
        cores.hold_machine(n(1));
        for _ in 0..entries {
            cores.propose(n(1), "x");
        }
        cores.stabilize();
        cores.run(ticks);
        assert_eq!(cores.raft(n(1)).condition().backlog, Backlog::Large, "{entries}");
    }
}

#[test]
fn entries_that_wait_for_the_disk_are_no_backlog() {
    let mut cores = cluster(|_| {});
    cores.hold_disk(n(1));
    write(&mut cores, 1, 10);
    cores.run(20);
    assert_eq!(cores.status(n(1)).commit, last(&cores, n(1)));
    assert_eq!(cores.raft(n(1)).condition().backlog, Backlog::Small);
}
