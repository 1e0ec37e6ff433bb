//! Tests the entry with which a leader of release 0.7.0 raised the log version. Stored logs
//! still have it.

use crate::raft::tests::cores::{Cores, n};
use crate::raft::{ChangeMembers, Entry, EntryKind, Index, Input, LogPosition, MemberChange, Outcome, Term, Ticket};
use crate::util::codec::encode;

#[test]
fn entry_that_raises_the_log_version_is_kept_and_changes_no_member() {
    let mut cores = Cores::with(3, |options| options.keep_entries = 0);
    let raised = cores.status(n(1)).configuration.with_log_version(5).at(Index(1));
    let mut stored = super::cores::log_of(&[]);
    let command = encode(&raised).unwrap().into();
    stored.entries.push(Entry::chained(
        stored.base.chain,
        LogPosition::new(1, 1),
        EntryKind::Configuration,
        0,
        command,
    ));
    stored.hard_state.current_term = Term(1);
    cores.start_from(n(1), stored);

    // The others receive it from n1, and all keep it through a snapshot and a restart.
    cores.elect(n(1));
    cores.run(10);
    for id in cores.ids() {
        cores.snapshot(id);
        cores.crash(id);
        cores.restart(id);
        assert_eq!(cores.status(id).configuration, raised, "{id}");
    }

    // A change that was decided on before that entry is still valid after it.
    cores.elect(n(2));
    let ticket = Ticket(101);
    let request = ChangeMembers { ticket, changes: vec![MemberChange::Remove(n(3))], decided_on: Some(Index::ZERO) };
    cores.step(n(2), Input::ChangeMembers(request));
    cores.run(20);
    assert!(matches!(cores.answer(n(2), ticket), Some(Outcome::Appended(_))));
    let changed = cores.status(n(1)).configuration;
    assert_eq!((changed.log_version(), changed.members_since()), (5, changed.index()));
}
