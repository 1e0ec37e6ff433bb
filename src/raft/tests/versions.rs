//! Members that run different versions of the program: what gets into the log, and when (F27).

use std::collections::BTreeMap;

use crate::raft::{
    ChangeMembers, ChangeRefusal, Configuration, EntryKind, Index, Input, LOG_VERSION_SINCE, LogVersion, MemberChange,
    Options, Outcome, Proposal, Role, Ticket, VERSION,
};
use bytes::Bytes;

use crate::raft::tests::cores::{Cores, n};
use crate::support::mutants;

/// Three nodes on machines of their own, led by n1. Nobody knows yet what the others read.
fn three() -> Cores {
    mutants::activate_from_env();
    let mut cores = Cores::with(3, |options| {
        options.log_version = 1;
        options.keep_entries = 0;
    });
    cores.elect(n(1));
    cores
}

/// The leader is connected with these nodes, which read so much.
fn connect(cores: &mut Cores, leader: u64, read: &[(u64, u16)]) {
    let heard: BTreeMap<_, _> = read.iter().map(|(node, version)| (n(*node), *version)).collect();
    cores.step(n(leader), Input::Versions(heard));
    cores.run(10);
}

/// Asks for a session; whether it was opened.
fn opens(cores: &mut Cores, leader: u64, ticket: u64) -> bool {
    let (ticket, kind) = (Ticket(ticket), EntryKind::Session);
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
fn newer_entries_wait_until_every_member_reads_them_and_that_is_committed() {
    let mut cores = three();
    let last = cores.status(n(1)).last;
    assert!(!opens(&mut cores, 1, 101), "nobody was heard");
    for (read, waits_for) in [(vec![(2, VERSION)], 3), (vec![(2, 4), (3, VERSION)], 2), (vec![(2, VERSION), (3, 1)], 3)]
    {
        connect(&mut cores, 1, &read);
        assert!(!opens(&mut cores, 1, 102 + waits_for), "{read:?}");
        assert_eq!(log_version(&cores, 1), LogVersion { version: 1, waits_for: Some(n(waits_for)) });
    }
    assert_eq!(cores.status(n(1)).last, last, "nothing was appended");
    // The entry that says it has to be committed first.
    cores.isolate(n(1));
    connect(&mut cores, 1, &[(2, VERSION), (3, VERSION)]);
    assert!(cores.status(n(1)).last > last);
    assert!(!opens(&mut cores, 1, 110));
    cores.heal();
    cores.run(20);
    let leader = cores.leader().expect("one leads").0;
    connect(&mut cores, leader, &[(1, VERSION), (2, VERSION), (3, VERSION)]);
    assert!(opens(&mut cores, leader, 111));
    for id in 1..=3 {
        cores.run(10);
        assert_eq!(log_version(&cores, id), LogVersion { version: VERSION, waits_for: None }, "n{id}");
    }
}

#[test]
fn what_all_members_read_outlives_restarts_snapshots_and_leaders() {
    let mut cores = three();
    connect(&mut cores, 1, &[(2, VERSION), (3, VERSION)]);
    let members = cores.status(n(1)).configuration;
    assert_eq!((members.log_version(), members.members_since()), (VERSION, Index::ZERO));
    for id in 1..=3 {
        cores.snapshot(n(id));
        cores.crash(n(id));
        cores.restart(n(id));
        assert_eq!(log_version(&cores, id).version, VERSION, "n{id}");
    }
    // The next leader has heard nobody.
    cores.elect(n(2));
    assert!(opens(&mut cores, 2, 101));
    assert_eq!(cores.status(n(2)).configuration.index(), members.index(), "it is said once");
}

#[test]
fn a_member_that_never_came_can_be_removed_and_nobody_added_before() {
    let mut cores = three();
    cores.crash(n(3));
    connect(&mut cores, 1, &[(2, VERSION)]);
    let add = MemberChange::Add { node: n(4), address: String::new() };
    let ticket = cores.change_members(n(1), [add.clone()]);
    assert_eq!(cores.answer(n(1), ticket), Some(&Outcome::ChangeRefused(ChangeRefusal::Unread(n(3)))));
    let ticket = cores.change_members(n(1), [MemberChange::Remove(n(3))]);
    cores.run(20);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))));
    assert_eq!(cores.status(n(2)).configuration.log_version(), VERSION);
    assert!(opens(&mut cores, 1, 101));
    cores.join(&Options::new(n(4), Configuration::unknown()));
    let ticket = cores.change_members(n(1), [add]);
    cores.run(20);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))));
}

#[test]
fn a_change_that_was_decided_on_before_the_version_rose_is_still_right() {
    let mut cores = three();
    let before = cores.status(n(1)).configuration.index();
    connect(&mut cores, 1, &[(2, VERSION), (3, VERSION)]);
    assert!(cores.status(n(1)).configuration.index() > before);
    let (ticket, changes) = (Ticket(101), vec![MemberChange::Remove(n(3))]);
    let request = ChangeMembers { ticket, changes, decided_on: Some(before) };
    cores.step(n(1), Input::ChangeMembers(request));
    cores.run(20);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))));
    assert_eq!(cores.status(n(1)).role, Role::Leader);
    assert!(cores.status(n(1)).configuration.members_since() > Index::ZERO);
}

#[test]
fn what_an_older_program_has_in_its_log_stays_allowed() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    assert!(opens(&mut cores, 1, 101));
    cores.run(10);
    // Now it is started by a program that does not know what the others read.
    for id in 1..=3 {
        cores.crash(n(id));
        cores.node_mut(n(id)).options.log_version = 1;
        cores.restart(n(id));
    }
    cores.elect(n(1));
    assert!(opens(&mut cores, 1, 102));
    assert!(log_version(&cores, 1).version < LOG_VERSION_SINCE);
}
