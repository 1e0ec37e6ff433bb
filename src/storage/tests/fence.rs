//! Property tests of the term and vote file (`fence`) under random updates, crashes and corruption.
//! After a restart, the file must either hold every acknowledged update or report that the vote is
//! lost.

use std::path::Path;

use crate::raft::{HardState, NodeId, Term};
use crate::storage::StorageError;
use crate::storage::fence::{Fence, FenceRecord, peek};
use crate::storage::files::Files as _;
use proptest::prelude::*;
use proptest::sample::Index as Choice;

use crate::storage::contract::model::identity;
use crate::storage::tests::recorded_files::RecordedFiles;
use crate::support::mutants;

const SLOT: u64 = 4096;

/// A valid update to the term and vote file.
#[derive(Clone, Debug)]
enum Change {
    Term(u64),
    Vote(u64),
    Incarnation,
    Clean,
    Quarantine(Option<String>),
}

/// Damage to one of the two redundant slots in the term and vote file.
#[derive(Clone, Debug)]
enum Damage {
    /// Some of the slot's bytes are overwritten.
    Garbled { slot: u64, at: Choice, bytes: Vec<u8> },
    /// The slot reverts to content that was written earlier.
    Stale { slot: u64, which: Choice },
}

#[derive(Clone, Debug)]
enum Step {
    Change(Change),
    /// The power fails during an update, after which one slot may be damaged.
    Torn {
        change: Change,
        cut: Choice,
        image: Choice,
        damage: Option<Damage>,
    },
    /// The process crashes or the power fails between updates, after which one slot may be damaged.
    Restart {
        power: bool,
        image: Choice,
        damage: Option<Damage>,
    },
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        (1..4_u64).prop_map(Change::Term),
        (1..4_u64).prop_map(Change::Vote),
        Just(Change::Incarnation),
        Just(Change::Clean),
        // Generate some quarantine reasons that are too long to store, to test truncation.
        prop::option::of("[a-zé]{0,900}").prop_map(Change::Quarantine),
    ]
}

fn damage() -> impl Strategy<Value = Damage> {
    prop_oneof![
        3 => (0..2_u64, any::<Choice>(), prop::collection::vec(any::<u8>(), 1..600))
            .prop_map(|(slot, at, bytes)| Damage::Garbled { slot, at, bytes }),
        1 => (0..2_u64, any::<Choice>()).prop_map(|(slot, which)| Damage::Stale { slot, which }),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let damage = || prop::option::of(damage());
    prop_oneof![
        change().prop_map(Step::Change),
        (change(), any::<Choice>(), any::<Choice>(), damage()).prop_map(|(change, cut, image, damage)| Step::Torn {
            change,
            cut,
            image,
            damage
        }),
        (any::<bool>(), any::<Choice>(), damage()).prop_map(|(power, image, damage)| Step::Restart {
            power,
            image,
            damage
        }),
    ]
}

fn path() -> &'static Path {
    Path::new("folder/fence")
}

fn apply(change: &Change, record: &mut FenceRecord) {
    let HardState { current_term, voted_for } = record.hard_state;
    match change {
        Change::Term(more) => {
            record.hard_state = HardState { current_term: Term(current_term.0 + more), voted_for: None }
        }
        Change::Vote(candidate) => record.hard_state.voted_for = voted_for.or(Some(NodeId(*candidate))),
        Change::Incarnation => record.epoch = record.epoch.next(),
        Change::Clean => record.clean = !record.clean,
        Change::Quarantine(reason) => record.quarantine.clone_from(reason),
    }
}

fn page(files: &RecordedFiles, slot: u64) -> Vec<u8> {
    let mut page = vec![0; SLOT as usize];
    files.open(path()).unwrap().read_at(slot * SLOT, &mut page).unwrap();
    page
}

fn overwrite(files: &RecordedFiles, offset: u64, bytes: &[u8]) {
    let handle = files.open(path()).unwrap();
    handle.write_at(offset, bytes).unwrap();
    handle.sync().unwrap();
}

impl Damage {
    fn apply(&self, files: &RecordedFiles, pages: &[Vec<u8>]) {
        match self {
            Self::Garbled { slot, at, bytes } => {
                let at = at.index(SLOT as usize - bytes.len()) as u64;
                overwrite(files, slot * SLOT + at, bytes);
            }
            Self::Stale { slot, which } => overwrite(files, slot * SLOT, &pages[which.index(pages.len())]),
        }
    }
}

/// Reopens the term and vote file, and asserts that its record is one of `allowed`.
fn reopen(files: &RecordedFiles, allowed: &[&FenceRecord]) -> Fence {
    let seen = peek(files, path());
    let mut fence = Fence::open(files, path(), &identity()).expect("one slot should be intact");
    assert_eq!(seen.as_ref(), Some(fence.record()), "`peek` should return the same record");
    assert!(allowed.contains(&fence.record()), "{:?} instead of one of {allowed:?}", fence.record());
    let found = fence.record().clone();
    fence.settle().unwrap();
    assert_eq!(fence.record(), &found);
    assert_eq!(page(files, 0), page(files, 1), "both slots should hold the record");
    fence
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    /// Recovery must use the newest intact copy of the term and vote, and must never lose an
    /// acknowledged update.
    #[test]
    fn vote_file_survives_crashes_and_one_corrupt_slot(steps in prop::collection::vec(step(), 1..14)) {
        mutants::activate_from_env();
        let mut files = RecordedFiles::default();
        let mut fence = Fence::create(&files, path(), &identity(), 77).unwrap();
        let mut pages = vec![page(&files, 0)];
        for step in steps {
            let before = fence.record().clone();
            match step {
                Step::Change(change) => {
                    fence.update(|record| apply(&change, record)).unwrap();
                    fence.settle().unwrap();
                    pages.extend([page(&files, 0), page(&files, 1)]);
                }
                Step::Torn { change, cut, image, damage } => {
                    let start = files.steps();
                    fence.update(|record| apply(&change, record)).unwrap();
                    let after = fence.record().clone();
                    let acknowledged = files.steps();
                    fence.settle().unwrap();
                    let cut = start + cut.index(files.steps() - start + 1);
                    let done = cut == files.steps();
                    files = image.get(&files.crashes(cut)).clone();
                    if let Some(damage) = &damage {
                        damage.apply(&files, &pages);
                    }
                    let allowed: &[&FenceRecord] = match (done, cut == start) {
                        (true, _) => &[&after],
                        // An acknowledged update is durable in one slot, so it must survive unless
                        // a slot is damaged.
                        (false, _) if cut >= acknowledged && damage.is_none() => &[&after],
                        (false, true) => &[&before],
                        (false, false) => &[&before, &after],
                    };
                    // One slot may be torn and the other damaged, leaving none readable.
                    let both_bad = peek(&files, path()).is_none();
                    if both_bad {
                        let lost = Fence::open(&files, path(), &identity());
                        prop_assert!(matches!(lost, Err(StorageError::Amnesia { .. })), "{lost:?}");
                        prop_assert!(damage.is_some() && !done && cut != start);
                        return Ok(());
                    }
                    // If one slot is torn and the other reverts to old content, the store cannot
                    // detect the loss. Skip that case.
                    if matches!(damage, Some(Damage::Stale { .. })) && allowed.len() > 1 {
                        return Ok(());
                    }
                    fence = reopen(&files, allowed);
                }
                Step::Restart { power, image, damage } => {
                    let steps = files.steps();
                    files = if power { image.get(&files.crashes(steps)).clone() } else { files.process_crash(steps) };
                    if let Some(damage) = &damage {
                        damage.apply(&files, &pages);
                    }
                    fence = reopen(&files, &[&before]);
                }
            }
        }
    }

    #[test]
    fn vote_file_with_both_slots_corrupt_is_reported_as_lost_vote(
        at in prop::array::uniform2(any::<Choice>()),
        bytes in prop::array::uniform2(prop::collection::vec(1..=255_u8, 1..600)),
    ) {
        mutants::activate_from_env();
        let files = RecordedFiles::default();
        Fence::create(&files, path(), &identity(), 77).unwrap();
        for (slot, (at, bytes)) in at.iter().zip(&bytes).enumerate() {
            let mut page = page(&files, slot as u64);
            let at = at.index(SLOT as usize - bytes.len());
            page.iter_mut().skip(at).zip(bytes).for_each(|(byte, other)| *byte ^= other);
            overwrite(&files, slot as u64 * SLOT, &page);
        }
        let lost = Fence::open(&files, path(), &identity());
        prop_assert!(matches!(lost, Err(StorageError::Amnesia { .. })), "{lost:?}");
        prop_assert_eq!(peek(&files, path()), None);
    }
}
