//! Tests the rules for holds on one node. `tests/it/processes/histories/` tests them on whole clusters.

use super::super::successors::Answer;
use super::super::{KnownPeer, KnownPeerError};
use super::*;
use crate::model::succession::Occupant;
use crate::raft::message::AppendEntries;
use crate::raft::{Epoch, Incarnation, Index, LogPosition};
use crate::support::wire::{MemoryPeers, N2, N3};

const OURS: u128 = 2;
const NOW_US: u64 = 1_000;

/// A data directory whose disk can be full.
#[derive(Default)]
struct Directory {
    files: MemoryPeers,
    is_full: AtomicBool,
}

impl KnownPeers for Directory {
    fn remember(&self, peer: &KnownPeer) -> Result<(), KnownPeerError> {
        self.files.remember(peer)
    }

    fn list(&self) -> Vec<KnownPeer> {
        self.files.list()
    }

    fn incarnations(&self) -> Vec<Incarnation> {
        self.files.incarnations()
    }

    fn read_file(&self, name: &str) -> Option<String> {
        self.files.read_file(name)
    }

    fn write_file(&self, name: &str, text: Option<&str>) -> Result<(), KnownPeerError> {
        if self.is_full.load(Relaxed) {
            return Err(KnownPeerError::NotSaved("no space".to_owned()));
        }
        self.files.write_file(name, text)
    }
}

/// One run of a node, which ends when this is dropped.
struct Run {
    standing: Arc<Standing>,
    _tasks: tokio::task::JoinSet<()>,
}

impl Run {
    fn begin(directory: &Arc<Directory>) -> Self {
        let standing = Arc::new(Standing::new(Arc::clone(directory) as _));
        let mut tasks = tokio::task::JoinSet::new();
        tasks.spawn(standing.begin([N2, N3].into()));
        Self { standing, _tasks: tasks }
    }

    fn having_tried_all(directory: &Arc<Directory>) -> Self {
        let run = Self::begin(directory);
        run.standing.update(|state| state.untried.clear());
        run
    }

    fn may_vote(&self) -> bool {
        self.standing.may_receive(&Message::PreVote { last: LogPosition::ZERO })
    }

    async fn find(&self, successor: &Lineage) {
        self.standing.update(|state| {
            let ours = state.lineage(OURS);
            state.successors.meet(&ours, successor, N3, "n3:7001", NOW_US);
            state.successors.record_answer("n3:7001", &Answer::Stranger(successor));
        });
        settle().await;
    }
}

async fn settle() {
    sleep(2 * FILE_INTERVAL).await;
}

fn heartbeat() -> Message {
    Message::AppendEntries(AppendEntries {
        prev: LogPosition::ZERO,
        prev_chain: None,
        entries: Vec::new().into(),
        commit: Index::ZERO,
        stream: 1,
        round: 1,
        your_epoch: Epoch(1),
        applied: None,
    })
}

fn restored_from(cluster: u128, created_at_us: u64, has_had_leader: bool) -> Ancestry {
    let ancestors = Lineage { cluster, ancestry: Ancestry::default() }.as_ancestors(LogPosition::new(7, 1));
    Ancestry { created_at_us, ancestors, has_had_leader }
}

fn successor(created_at_us: u64) -> Lineage {
    Lineage { cluster: 4, ancestry: restored_from(OURS, created_at_us, true) }
}

fn directory_with(ancestry: &Ancestry) -> Arc<Directory> {
    let directory = Arc::<Directory>::default();
    for (name, text) in ancestry.files() {
        directory.write_file(name, text.as_deref()).unwrap();
    }
    directory
}

#[tokio::test(start_paused = true)]
async fn node_takes_part_and_recruits_only_after_it_has_tried_every_member() {
    let run = Run::begin(&Arc::default());
    for peer in [N2, N3] {
        assert!(!run.standing.may_receive(&heartbeat()) && !run.may_vote() && !run.standing.state().may_recruit());
        run.standing.update(|state| state.tried(peer));
    }
    assert!(run.may_vote() && run.standing.state().may_recruit());
}

#[tokio::test(start_paused = true)]
async fn lookup_that_hangs_delays_the_first_vote_by_four_seconds() {
    let run = Run::begin(&Arc::default());
    sleep(Duration::from_millis(3_999)).await;
    assert!(!run.may_vote());
    sleep(Duration::from_millis(2)).await;
    assert!(run.may_vote());
}

#[tokio::test(start_paused = true)]
async fn no_entry_passes_until_the_first_leader_is_saved() {
    for passes in [Standing::may_send, Standing::may_receive] {
        let directory = directory_with(&restored_from(6, 10, false));
        directory.is_full.store(true, Relaxed);
        let run = Run::having_tried_all(&directory);
        assert!(!run.standing.state().may_recruit());
        assert!(!passes(&run.standing, &heartbeat()));
        settle().await;
        assert!(!passes(&run.standing, &heartbeat()) && run.may_vote());

        directory.is_full.store(false, Relaxed);
        settle().await;
        assert!(passes(&run.standing, &heartbeat()));
        drop(run);
        let run = Run::having_tried_all(&directory);
        assert!(run.standing.state().ancestry.predecessor().is_some() && run.standing.state().may_recruit());
    }
}

#[tokio::test(start_paused = true)]
async fn hold_outlasts_a_heartbeat_and_a_restart_but_not_a_peer_that_has_outlived_the_successor() {
    let directory = Arc::default();
    let run = Run::having_tried_all(&directory);
    run.find(&successor(10)).await;
    run.find(&successor(20)).await;
    assert!(!run.standing.may_receive(&heartbeat()) && !run.standing.state().may_recruit());
    drop(run);

    let run = Run::having_tried_all(&directory);
    let unproven = run.standing.state().successors.unproven();
    assert_eq!(unproven.len(), 2);
    for id in unproven {
        assert!(!run.may_vote());
        run.standing.update(|state| state.learn_from(StandingReport { outlived: [id].into(), ..Default::default() }));
    }
    settle().await;
    assert!(run.may_vote() && directory.read_file(SUPERSEDED_FILE).is_none());
}

#[tokio::test(start_paused = true)]
async fn operator_ends_the_hold_for_good_but_not_for_a_second_restore_of_that_backup() {
    for is_running in [false, true] {
        let directory = Arc::<Directory>::default();
        let mut run = Some(Run::having_tried_all(&directory));
        run.as_ref().unwrap().find(&successor(10)).await;
        run.take_if(|_| !is_running);
        directory.write_file(SUPERSEDED_FILE, None).unwrap();
        settle().await;
        assert!(run.take().is_none_or(|run| run.may_vote()));

        let run = Run::having_tried_all(&directory);
        run.find(&successor(10)).await;
        assert!(run.may_vote());
        run.find(&successor(20)).await;
        assert!(!run.may_vote());
    }
}

#[tokio::test(start_paused = true)]
async fn every_outlived_successor_is_remembered_across_restarts() {
    let directory = Arc::<Directory>::default();
    let mut outlived = Vec::new();
    for created_at_us in [10, 20, 30] {
        let run = Run::having_tried_all(&directory);
        run.find(&successor(created_at_us)).await;
        assert!(!run.may_vote());
        directory.write_file(SUPERSEDED_FILE, None).unwrap();
        settle().await;
        outlived.push(created_at_us);
        drop(run);

        let run = Run::having_tried_all(&directory);
        for earlier in &outlived {
            run.find(&successor(*earlier)).await;
            assert!(run.may_vote(), "{earlier} of {outlived:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_refusal_ends_only_after_the_refusing_peer_was_tried_again() {
    let directory = Arc::<Directory>::default();
    directory.write_file(REFUSED_FILE, Some("3\n")).unwrap();
    let run = Run::having_tried_all(&directory);
    sleep(Duration::from_mins(1)).await;
    directory.write_file(REFUSED_FILE, None).unwrap();
    settle().await;
    assert!(!run.may_vote() && run.standing.state().problem(&[]).is_none());
    run.standing.update(|state| state.tried(N3));
    assert!(run.may_vote());
}

#[tokio::test(start_paused = true)]
async fn founder_forgets_a_successor_that_another_founder_has_replaced() {
    let directory = Arc::<Directory>::default();
    directory.write_file(MEETING_FILE, Some("")).unwrap();
    let run = Run::having_tried_all(&directory);
    run.find(&successor(10)).await;
    assert!(directory.read_file(SUPERSEDED_FILE).is_none() && !run.standing.state().may_recruit());
    for peer in [N2, N3] {
        run.standing.update(|state| state.answered(peer));
    }
    assert!(run.may_vote() && run.standing.state().may_recruit());
}

#[tokio::test(start_paused = true)]
async fn only_a_new_restore_ignores_a_sibling_from_the_future() {
    for (has_had_leader, created_at_us, is_held) in
        [(false, NOW_US + 1, false), (false, NOW_US, true), (true, NOW_US + 1, true)]
    {
        let run = Run::having_tried_all(&directory_with(&restored_from(6, 10, has_had_leader)));
        run.find(&Lineage { cluster: 4, ancestry: restored_from(6, created_at_us, true) }).await;
        assert_eq!(run.may_vote(), !is_held);
        assert_eq!(run.standing.state().successors.unproven().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn sighting_says_what_answers_now() {
    let run = Run::having_tried_all(&Arc::default());
    run.find(&successor(10)).await;
    let (same, other) = (successor(10), Lineage { cluster: 8, ancestry: Ancestry::default() });
    for (answer, occupant) in [
        (Answer::Known(Occupant::Member(N3)), Occupant::Member(N3)),
        (Answer::Stranger(&other), Occupant::Other),
        (Answer::Stranger(&same), Occupant::Successor),
    ] {
        run.standing.update(|state| state.successors.record_answer("n3:7001", &answer));
        let expected = Sighting { address: "n3:7001".to_owned(), occupant, shared: Some(LogPosition::new(7, 1)) };
        assert_eq!(run.standing.state().superseded_by(), Some(expected));
    }
}
