//! Tests of which entries may be appended while members run different versions.

use std::collections::BTreeMap;

use crate::raft::{
    ChangeMembers, ChangeRefusal, Configuration, EntryKind, Index, Input, LOG_VERSION_SINCE, LogVersion, MemberChange,
    Options, Outcome, Proposal, Role, Ticket, VERSION,
};
use bytes::Bytes;

use crate::raft::tests::cores::{Cores, n};
use crate::support::mutants;

/// Returns a three-node cluster led by n1, in which no node knows yet which versions the others
/// support.
fn three_nodes() -> Cores {
    mutants::activate_from_env();
    let mut cores = Cores::with(3, |options| {
        options.log_version = 1;
        options.keep_entries = 0;
    });
    cores.elect(n(1));
    cores
}

/// Tells the leader which log format version each connected peer supports, then runs for 10 ticks.
fn connect(cores: &mut Cores, leader: u64, supported: &[(u64, u16)]) {
    let versions: BTreeMap<_, _> = supported.iter().map(|(node, version)| (n(*node), *version)).collect();
    cores.step(n(leader), Input::Versions(versions));
    cores.run(10);
}

/// Proposes a session entry, and returns whether the leader appended it.
fn try_open_session(cores: &mut Cores, leader: u64, ticket: u64) -> bool {
    let ticket = Ticket(ticket);
    let kind = EntryKind::Session;
    cores.step(n(leader), Input::Propose(Proposal { ticket, kind, command: Bytes::new(), proposed_at_us: 0 }));
    match cores.answer(n(leader), ticket) {
        Some(Outcome::Appended(_)) => true,
        Some(Outcome::Unread) => false,
        other => panic!("{other:?}"),
    }
}

fn log_version(cores: &Cores, id: u64) -> LogVersion {
    cores.status(n(id)).log_version
}

#[test]
fn new_entry_kinds_are_refused_until_version_upgrade_commits() {
    let mut cores = three_nodes();
    let last = cores.status(n(1)).last;
    assert!(!try_open_session(&mut cores, 1, 101), "no peer has reported its version yet");
    for (supported, waits_for) in
        [(vec![(2, VERSION)], 3), (vec![(2, 4), (3, VERSION)], 2), (vec![(2, VERSION), (3, 1)], 3)]
    {
        connect(&mut cores, 1, &supported);
        assert!(!try_open_session(&mut cores, 1, 102 + waits_for), "{supported:?}");
        assert_eq!(log_version(&cores, 1), LogVersion { version: 1, waits_for: Some(n(waits_for)) });
    }
    assert_eq!(cores.status(n(1)).last, last, "nothing was appended");
    // The entry that raises the log version must be committed first.
    cores.isolate(n(1));
    connect(&mut cores, 1, &[(2, VERSION), (3, VERSION)]);
    assert!(cores.status(n(1)).last > last);
    assert!(!try_open_session(&mut cores, 1, 110));
    cores.heal();
    cores.run(20);
    let leader = cores.leader().unwrap().0;
    connect(&mut cores, leader, &[(1, VERSION), (2, VERSION), (3, VERSION)]);
    assert!(try_open_session(&mut cores, leader, 111));
    for id in 1..=3 {
        cores.run(10);
        assert_eq!(log_version(&cores, id), LogVersion { version: VERSION, waits_for: None }, "n{id}");
    }
}

#[test]
fn log_format_version_survives_restarts_snapshots_and_elections() {
    let mut cores = three_nodes();
    connect(&mut cores, 1, &[(2, VERSION), (3, VERSION)]);
    let members = cores.status(n(1)).configuration;
    assert_eq!((members.log_version(), members.members_since()), (VERSION, Index::ZERO));
    for id in 1..=3 {
        cores.snapshot(n(id));
        cores.crash(n(id));
        cores.restart(n(id));
        assert_eq!(log_version(&cores, id).version, VERSION, "n{id}");
    }
    // The new leader has not been told which log format versions its peers support.
    cores.elect(n(2));
    assert!(try_open_session(&mut cores, 2, 101));
    assert_eq!(cores.status(n(2)).configuration.index(), members.index(), "the log version should be raised only once");
}

#[test]
fn adding_node_is_refused_while_a_member_has_unknown_version() {
    let mut cores = three_nodes();
    cores.crash(n(3));
    connect(&mut cores, 1, &[(2, VERSION)]);
    let add = MemberChange::Add { node: n(4), address: String::new() };
    let ticket = cores.change_members(n(1), [add.clone()]);
    assert_eq!(cores.answer(n(1), ticket), Some(&Outcome::ChangeRefused(ChangeRefusal::Unread(n(3)))));
    let ticket = cores.change_members(n(1), [MemberChange::Remove(n(3))]);
    cores.run(20);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))));
    assert_eq!(cores.status(n(2)).configuration.log_version(), VERSION);
    assert!(try_open_session(&mut cores, 1, 101));
    cores.join(&Options::new(n(4), Configuration::unknown()));
    let ticket = cores.change_members(n(1), [add]);
    cores.run(20);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))));
}

#[test]
fn log_version_upgrade_does_not_invalidate_pending_membership_change() {
    let mut cores = three_nodes();
    let before = cores.status(n(1)).configuration.index();
    connect(&mut cores, 1, &[(2, VERSION), (3, VERSION)]);
    assert!(cores.status(n(1)).configuration.index() > before);
    let ticket = Ticket(101);
    let request = ChangeMembers { ticket, changes: vec![MemberChange::Remove(n(3))], decided_on: Some(before) };
    cores.step(n(1), Input::ChangeMembers(request));
    cores.run(20);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))));
    assert_eq!(cores.status(n(1)).role, Role::Leader);
    assert!(cores.status(n(1)).configuration.members_since() > Index::ZERO);
}

#[test]
fn restarted_leader_opens_sessions_if_log_already_has_session_entries() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    assert!(try_open_session(&mut cores, 1, 101));
    cores.run(10);
    // Restart every node without any knowledge of the versions that its peers support.
    for id in 1..=3 {
        cores.crash(n(id));
        cores.node_mut(n(id)).options.log_version = 1;
        cores.restart(n(id));
    }
    cores.elect(n(1));
    assert!(try_open_session(&mut cores, 1, 102));
    assert!(log_version(&cores, 1).version < LOG_VERSION_SINCE);
}
