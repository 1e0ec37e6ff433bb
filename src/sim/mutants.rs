//! The catalog of mutants: deliberate bugs that the simulator must find, each with the properties
//! that may detect it.
//!
//! A mutant that goes undetected, or that violates an unexpected property, reveals a gap in the
//! simulator's checks or faults. Bugs below the simulated disks, and bugs that need rare clock
//! timing, are covered by tests instead (see `tests/it/support/mutants.rs`).
//!
//! Every mutant in the source is listed in one of these two places, and every listed mutant exists.
//! To find the bugs themselves, search for `mutant!` and `mutants::on`.

use crate::safety::Property;

/// A variant of the program with one deliberate bug.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(not(feature = "mutants"), allow(dead_code, reason = "only builds with mutants can run them"))]
pub(crate) struct Mutant {
    /// The short id that `sim --mutants` prints. `--mutants` selects a mutant by either its id or
    /// its name.
    pub id: &'static str,
    /// The name by which the source code refers to the mutant.
    pub name: &'static str,
    /// A short description of the bug.
    pub description: &'static str,
    /// The properties that the mutant is expected to violate. The first violation in a run must be
    /// one of these or a per-node invariant (see `may_be_found_by`).
    pub found_by: &'static [Property],
}

impl Mutant {
    /// Returns whether `property` is an acceptable first violation for this mutant. The per-node
    /// invariants are always acceptable, because they catch most bugs before the consequences
    /// appear.
    #[cfg_attr(not(feature = "mutants"), allow(dead_code, reason = "only builds with mutants can run them"))]
    pub(crate) fn may_be_found_by(&self, property: Property) -> bool {
        self.found_by.contains(&property) || matches!(property, Protocol | Confirmation | Answers)
    }
}

const fn mutant(
    id: &'static str,
    name: &'static str,
    description: &'static str,
    found_by: &'static [Property],
) -> Mutant {
    Mutant { id, name, description, found_by }
}

use Property::{
    Answers, Assertion, Bounds, CommitOnQuorum, CommittedImmutable, Confirmation, Detection, Durability,
    ElectionSafety, Evidence, ExactlyOnce, LeaderCompleteness, Linearizability, Liveness, LocalReads, LogMatching,
    Members, Monotonic, Order, Outcomes, Promise, Protocol, Snapshots, StateMachineSafety,
};

/// All mutants that the simulator must find.
pub(crate) const CATALOG: &[Mutant] = &[
    mutant("M01", "vote_before_sync", "a vote is sent before it is durable", &[Promise, ElectionSafety]),
    mutant("M02", "vote_for_stale_log", "a vote is given to a log that is behind", &[LeaderCompleteness]),
    mutant("M03", "compare_index_before_term", "logs are compared by index before term", &[LeaderCompleteness]),
    mutant("M04", "commit_earlier_term", "entries of earlier terms are committed by counting", &[CommitOnQuorum]),
    mutant("M05", "half_is_majority", "half of an even cluster is a majority", &[CommitOnQuorum, ElectionSafety]),
    mutant("M06", "count_self_before_sync", "a leader counts itself before its own sync", &[CommitOnQuorum, Promise]),
    mutant("M07", "ack_before_sync", "a follower acknowledges before its sync", &[Promise]),
    mutant("M08", "ack_whole_log", "an acknowledgement covers the whole log", &[Promise, CommitOnQuorum]),
    mutant(
        "M09",
        "commit_beyond_verified",
        "a follower commits beyond what was verified",
        &[StateMachineSafety, CommitOnQuorum],
    ),
    mutant(
        "M10",
        "truncate_after_message",
        "entries after those in a message are removed",
        &[CommittedImmutable, CommitOnQuorum, Promise, Durability],
    ),
    mutant(
        "M11",
        "keep_conflicting_suffix",
        "a conflicting suffix is kept",
        &[Promise, LogMatching, CommitOnQuorum, StateMachineSafety],
    ),
    mutant(
        "M12",
        "rejection_moves_match",
        "a rejection moves match_index",
        &[Order, CommitOnQuorum, Assertion, Liveness],
    ),
    mutant("M13", "next_below_match", "next_index may be at or below match_index", &[Order, Assertion]),
    mutant("M14", "count_stale_reply", "a reply from an older term counts", &[CommitOnQuorum, ElectionSafety]),
    mutant(
        "M15",
        "ignore_term_in_reply",
        "a higher term in a reply does not make a leader step down",
        &[ElectionSafety, Liveness],
    ),
    mutant("M16", "adopt_lower_term", "a lower term replaces the current one", &[Monotonic, Assertion]),
    mutant("M17", "vote_twice", "a node votes twice in a term", &[ElectionSafety, Promise]),
    mutant("M18", "commit_without_quorum", "an entry is committed with one copy too few", &[CommitOnQuorum]),
    mutant(
        "M19",
        "skip_leader_noop",
        "a new leader appends no entry and allows reads",
        &[Linearizability, Liveness, Members],
    ),
    mutant("M20", "read_without_quorum", "a leader reads without asking a majority", &[Linearizability]),
    mutant("M21", "read_by_earlier_round", "a read is confirmed by an earlier round of heartbeats", &[Linearizability]),
    mutant("M22", "read_before_apply", "a read does not wait until its index is applied", &[Linearizability]),
    mutant("M24", "pre_vote_raises_term", "a pre-vote raises the voter's term", &[Liveness]),
    mutant("M25", "ignore_term_in_pre_vote", "a node ignores the higher term in a refused pre-vote", &[Liveness]),
    mutant("M27", "no_check_quorum", "a leader without a quorum stays leader", &[Liveness]),
    mutant("M28", "lead_with_stalled_disk", "a leader with a stalled disk stays leader", &[Liveness]),
    mutant("M29", "equal_election_timeouts", "all election timeouts are equal", &[Liveness]),
    mutant(
        "M30",
        "commit_ignores_new_config",
        "an uncommitted configuration is ignored when committing",
        &[CommitOnQuorum, Durability],
    ),
    mutant(
        "M31",
        "overlapping_config_changes",
        "a second configuration is appended while one is uncommitted",
        &[Members],
    ),
    mutant(
        "M32",
        "config_change_before_noop",
        "a new leader changes the members before it has committed an entry",
        &[Members],
    ),
    mutant("M33", "keep_truncated_config", "truncating a configuration does not bring the former one back", &[Members]),
    mutant(
        "M34",
        "joint_counts_new_only",
        "while voters change, only the new majority counts",
        &[CommitOnQuorum, ElectionSafety, Durability],
    ),
    mutant(
        "M35",
        "snapshot_has_latest_config",
        "a snapshot has the newest configuration instead of its own",
        &[Snapshots, Members],
    ),
    mutant("M36", "learner_campaigns", "a learner campaigns", &[ElectionSafety, Liveness]),
    mutant("M37", "removed_node_not_notified", "a removed node is not notified, and deposes the leader", &[Liveness]),
    mutant("M39", "reuse_removed_id", "the id of a removed member is used again", &[Members, Liveness]),
    mutant("M40", "snapshot_index_too_low", "the last index of a snapshot is one too low", &[Snapshots]),
    mutant(
        "M41",
        "install_older_snapshot",
        "an older snapshot replaces a newer state",
        &[Monotonic, Order, Assertion, CommittedImmutable, Promise],
    ),
    mutant(
        "M42",
        "install_keeps_log",
        "an installed snapshot does not replace the log",
        &[LogMatching, Order, Assertion],
    ),
    mutant(
        "M43",
        "compact_before_snapshot_sync",
        "the log is compacted before the snapshot is durable",
        &[Durability, Order, Assertion],
    ),
    mutant(
        "M46",
        "nondeterministic_apply",
        "applying a command depends on a memory address",
        &[Bounds, StateMachineSafety, Linearizability, LocalReads, Snapshots, Evidence, Liveness],
    ),
    mutant(
        "M44",
        "snapshot_without_sessions",
        "a snapshot has no sessions",
        &[StateMachineSafety, ExactlyOnce, Snapshots],
    ),
    mutant("M47", "mix_snapshot_chunks", "chunks of two snapshots are mixed", &[Snapshots, Liveness]),
    mutant("M48", "reply_on_append", "a client is answered when its entry is appended", &[Outcomes, Bounds]),
    mutant("M49", "timeout_means_not_applied", "a timeout is reported as not applied", &[Outcomes]),
    mutant("M50", "retry_without_session", "a client sends a command again without its session", &[Outcomes]),
    mutant("M51", "entries_before_term", "entries are durable before their term", &[Monotonic, Promise, Durability]),
    mutant("M53", "ignore_mark", "a log that ends before its mark is accepted as complete", &[Durability]),
    mutant("M54", "ignore_failed_sync", "a failed sync is reported as done", &[Promise, Durability]),
    mutant("M55", "ignore_full_disk", "a full disk is ignored", &[Durability, Assertion, Promise]),
    mutant("M57", "gap_after_truncate", "a crash between truncating and appending leaves a gap", &[Durability, Order]),
    mutant("M58", "mark_ahead_of_log", "the mark runs ahead of the log", &[Durability]),
    mutant(
        "M67",
        "keep_match_after_restart",
        "match_index is kept when a follower restarts",
        &[CommitOnQuorum, Liveness],
    ),
    mutant("Q01", "vote_in_quarantine", "a node in quarantine votes", &[LeaderCompleteness]),
    mutant("Q02", "count_quarantined_acks", "acknowledgements from a node in quarantine count", &[CommitOnQuorum]),
    mutant("Q03", "leave_quarantine_before_sync", "quarantine ends before the log is durable", &[Durability]),
    mutant(
        "Q04",
        "quarantine_vote_ignores_mark",
        "a node in quarantine votes although it knows that its log went further",
        &[LeaderCompleteness],
    ),
    mutant(
        "Q05",
        "leave_quarantine_with_short_log",
        "quarantine ends before the log is as long as it was",
        &[Durability],
    ),
    mutant(
        "N01",
        "read_by_running_round",
        "a read is confirmed by a heartbeat round that is already in progress",
        &[Linearizability],
    ),
    mutant(
        "N08",
        "leave_quarantine_by_stale_epoch",
        "quarantine ends by a message to an earlier incarnation",
        &[Durability],
    ),
    mutant(
        "N11",
        "support_candidate_despite_leader",
        "a node in contact with its leader still supports candidates",
        &[Liveness],
    ),
    mutant("N13", "skip_digest_check", "the digests of state machines are not compared", &[Detection]),
    mutant(
        "N25",
        "snapshot_means_not_applied",
        "a command that a snapshot covers is reported as not applied",
        &[Outcomes, ExactlyOnce],
    ),
    mutant(
        "R01",
        "follower_read_without_quorum",
        "a follower's read is confirmed without asking a majority",
        &[Linearizability],
    ),
    mutant(
        "R02",
        "accept_stale_read_reply",
        "an answer to a read of an earlier incarnation counts",
        &[Linearizability],
    ),
    mutant("R03", "serve_reads_on_step_down", "a leader that steps down serves unconfirmed reads", &[Linearizability]),
    mutant("R04", "read_by_one_reply", "one answer confirms a read, however large the cluster", &[Linearizability]),
    mutant("V01", "vote_request_deposes_leader", "a vote request deposes a reachable leader", &[Liveness]),
    mutant("V02", "leader_supports_candidate", "a leader does not refuse candidates", &[Liveness]),
    mutant(
        "E01",
        "accept_stale_epoch",
        "a message of an earlier incarnation counts",
        &[CommitOnQuorum, Durability, Liveness, Linearizability],
    ),
    mutant(
        "C01",
        "accept_old_data_dir",
        "an older copy of a data directory is accepted",
        &[CommitOnQuorum, LeaderCompleteness, ElectionSafety, Detection],
    ),
    mutant("D01", "skip_previous_chain", "the chain of the previous entry is not compared", &[Detection]),
    mutant("D02", "skip_entry_chain", "the chain of received entries is not checked", &[Assertion, StateMachineSafety]),
    mutant("S01", "append_during_install", "entries are accepted while a snapshot is installed", &[Order, Assertion]),
    mutant(
        "S02",
        "snapshot_during_install",
        "a local snapshot is recorded while a received one is being installed",
        &[Assertion, Snapshots],
    ),
    mutant(
        "S03",
        "keep_log_of_snapshot_length",
        "a log that is as long as a snapshot is kept, whatever is in it",
        &[StateMachineSafety, Durability],
    ),
    mutant("H01", "transfer_without_deadline", "a transfer of leadership has no deadline", &[Liveness]),
    mutant(
        "H02",
        "append_refused_command",
        "a command that waited for a transfer is refused, but still appended",
        &[Outcomes],
    ),
    mutant(
        "H03",
        "lead_on_timeout_now",
        "a node leads as soon as the leader tells it to campaign",
        &[ElectionSafety, LeaderCompleteness],
    ),
    mutant(
        "H04",
        "transfer_votes_twice",
        "a campaign by transfer gets a vote that was given already",
        &[Assertion, ElectionSafety, Promise],
    ),
    mutant(
        "L02",
        "lease_from_reply",
        "a lease counts from the answer to a heartbeat, not from when it was sent",
        &[Linearizability],
    ),
    mutant("X01", "apply_retry_twice", "a retried command is applied twice", &[ExactlyOnce]),
    mutant(
        "X02",
        "expire_sessions_by_local_clock",
        "sessions expire by the clock of each node",
        &[StateMachineSafety, ExactlyOnce],
    ),
    mutant(
        "X03",
        "apply_acknowledged_command",
        "a command is applied although its client already received the reply",
        &[ExactlyOnce],
    ),
    mutant("L01", "local_read_before_apply", "a local read reports an index that is not applied yet", &[LocalReads]),
    mutant("B01", "unbounded_window", "the window to a follower is never full", &[Bounds]),
    mutant("B02", "unbounded_proposals", "proposals are never refused", &[Bounds]),
    mutant(
        "Z01",
        "one_completion_per_write",
        "each disk write expects its own completion, although a batch gets only one",
        &[Liveness],
    ),
    mutant(
        "Z02",
        "joint_votes_pooled",
        "in a joint configuration votes are counted over both sets together",
        &[ElectionSafety, LeaderCompleteness, Durability],
    ),
    mutant(
        "Z03",
        "transfer_vote_skips_log_check",
        "a vote asked for by a transfer is granted without comparing logs",
        &[LeaderCompleteness, Durability],
    ),
    mutant(
        "Z04",
        "heartbeat_acks_before_sync",
        "the reply to a heartbeat acknowledges entries that are not durable",
        &[Promise, Durability],
    ),
    mutant(
        "Z05",
        "stale_completion_counts",
        "the late completion of an older write makes new entries count as durable",
        &[Assertion, Promise, Durability],
    ),
    mutant(
        "Z06",
        "forget_inherited_bytes",
        "a new leader does not count the uncommitted bytes that it inherits",
        &[Bounds, Assertion, Liveness],
    ),
    mutant(
        "Z07",
        "ack_covers_all_sent",
        "an acknowledgement counts for all that was sent",
        &[CommitOnQuorum, Durability],
    ),
    mutant(
        "Z08",
        "lease_read_before_noop",
        "a lease read does not wait for an entry of the leader's own term",
        &[Linearizability],
    ),
    mutant(
        "Z09",
        "lease_of_longest_timeout",
        "the lease is as long as the longest election timeout",
        &[Linearizability, Bounds],
    ),
    mutant(
        "Z10",
        "probe_instead_of_snapshot",
        "a follower that needs a snapshot is probed again and again",
        &[Liveness],
    ),
    mutant(
        "Z11",
        "install_keeps_config",
        "an installed snapshot does not update the membership",
        &[Members, ElectionSafety],
    ),
    mutant(
        "Z12",
        "delete_old_snapshot_early",
        "the old snapshot is deleted before the new one is on record",
        &[Durability],
    ),
    mutant(
        "Z13",
        "leave_joint_before_commit",
        "the joint configuration is left before it is committed",
        &[Members, ElectionSafety],
    ),
    mutant("Z14", "change_during_promotion", "a second change is accepted while a promotion waits", &[Members]),
    mutant("Z15", "compaction_forgets_config", "compaction forgets the committed configuration", &[Snapshots, Members]),
    mutant("Z16", "drop_awaited_reply", "the reply that a client waits for is dropped", &[ExactlyOnce]),
    mutant(
        "Z17",
        "forget_session_order",
        "the order of sessions is not rebuilt from a snapshot",
        &[StateMachineSafety, Snapshots, Liveness],
    ),
    mutant(
        "Z18",
        "restart_ignores_logged_config",
        "after a restart members do not come from the log",
        &[Members, ElectionSafety, Detection],
    ),
    mutant("Z19", "send_one_write_early", "messages leave one write too early", &[Promise, Durability]),
    mutant("Z20", "match_command_by_index", "a client's command is matched by index only", &[Outcomes]),
    mutant(
        "B03",
        "retain_log_for_any_follower",
        "a log keeps entries for any follower, however large it gets",
        &[Bounds],
    ),
    mutant(
        "B04",
        "unbounded_log_during_snapshot",
        "a log grows without a limit in bytes while a snapshot is sent",
        &[Bounds],
    ),
    mutant("B05", "unbounded_lease_reads", "lease reads wait without a limit", &[Bounds]),
    mutant("A01", "dial_one_address", "a node dials only the address in its log, or else that of --peers", &[Liveness]),
    mutant("A02", "ignore_announced_address", "a node ignores where a peer says that it listens", &[Liveness]),
    mutant(
        "R05",
        "stale_heartbeat_echoes_round",
        "the reply to a heartbeat of an old term repeats its round",
        &[Confirmation],
    ),
    mutant(
        "L06",
        "shorter_timeout_forgets_lease",
        "a voter that restarts with a shorter timeout forgets what it promised",
        &[Confirmation],
    ),
    mutant(
        "P01",
        "promotion_waits_forever",
        "a promotion waits forever for a learner that makes no progress",
        &[Liveness],
    ),
    mutant("P02", "promotion_blocks_removal", "a learner cannot be removed while its promotion waits", &[Liveness]),
    mutant(
        "P03",
        "removed_learner_not_notified",
        "a learner that was down when it was removed never learns of it",
        &[Liveness],
    ),
    mutant(
        "P04",
        "removal_ignored_in_quarantine",
        "a node in quarantine never learns that it was removed",
        &[Liveness],
    ),
    mutant("T02", "log_time_jumps", "the time of the log jumps to the uptime of a new leader", &[Order]),
    mutant("V04", "late_rejection_deposes_leader", "a late refusal of a vote deposes the leader", &[Protocol]),
    mutant(
        "V05",
        "late_pre_vote_drops_leader",
        "a late pre-vote rejection makes a follower drop its leader",
        &[Protocol],
    ),
    mutant("H05", "leaving_leader_appends", "a leader that is leaving keeps appending commands", &[Protocol]),
    mutant("Q06", "ordered_quarantine_not_stored", "a quarantine that the leader orders is not stored", &[Promise]),
    mutant(
        "D03",
        "diverged_node_campaigns_early",
        "a node whose state differs from its leader's campaigns as early as the others",
        &[Protocol],
    ),
    mutant("K01", "record_commit_before_term", "a commit is recorded before the current term is durable", &[Promise]),
    mutant("K02", "restart_forgets_commit", "a restarted node forgets which entries were committed", &[Detection]),
    mutant(
        "C02",
        "founder_ignores_later_refusals",
        "a wiped founder ignores the refusals of members that joined later",
        &[Detection],
    ),
    mutant("C03", "refused_node_keeps_leading", "a refused node keeps leading", &[Detection]),
    mutant("C04", "refusal_outlives_member", "a refusal outlives the member that made it", &[Liveness]),
    mutant(
        "C05",
        "first_start_ignores_later_members",
        "the first-start check ignores members that joined later",
        &[Detection],
    ),
    mutant(
        "C06",
        "long_pause_after_refusal",
        "members pause for longer after a refusal than a first start listens",
        &[Detection],
    ),
    mutant(
        "C07",
        "first_start_window_is_one_pause",
        "a first start does not allow for jitter and timeouts",
        &[Detection],
    ),
    mutant(
        "C08",
        "first_start_ignores_founders",
        "the first-start check ignores founders that remember the node",
        &[Detection],
    ),
    mutant("C09", "first_start_ignores_recovery", "the first-start check ignores a recovered cluster", &[Detection]),
    mutant(
        "C10",
        "first_start_counts_strangers",
        "the first-start check takes another cluster for its own",
        &[Detection],
    ),
    mutant(
        "C11",
        "first_start_refuses_late_founder",
        "a later member stops a founder that has never run",
        &[Detection],
    ),
    mutant("C12", "barrier_by_lease", "a barrier relies on the leader's lease", &[Confirmation]),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::support::mutants::{DETECTED_BY_INTEGRATION_TESTS, DETECTED_BY_UNIT_TESTS};

    /// Collects the names of the mutants in the source files below `dir`.
    fn collect_names(dir: &Path, names: &mut BTreeSet<String>) {
        for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                collect_names(&path, names);
            } else if path.extension().is_some_and(|extension| extension == "rs") && !path.ends_with(file!()) {
                let text = fs::read_to_string(&path).unwrap();
                for call in ["mutant!(", "mutants::on("] {
                    let quoted = text.split(call).skip(1).filter_map(|rest| rest.trim_start().strip_prefix('"'));
                    names.extend(quoted.filter_map(|rest| rest.split_once('"')).map(|(name, _)| name.to_owned()));
                }
            }
        }
    }

    fn listed_names() -> BTreeSet<String> {
        let tested = DETECTED_BY_UNIT_TESTS.iter().chain(DETECTED_BY_INTEGRATION_TESTS).map(|(name, _)| *name);
        CATALOG.iter().map(|mutant| mutant.name).chain(tested).map(str::to_owned).collect()
    }

    #[test]
    fn every_mutant_in_the_source_is_listed() {
        let mut names = BTreeSet::new();
        collect_names(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &mut names);
        assert_eq!(names, listed_names());
        assert!(CATALOG.iter().all(|mutant| !mutant.found_by.is_empty()));
    }

    #[test]
    fn mutant_ids_and_names_are_unique() {
        let distinct: BTreeSet<_> = CATALOG.iter().flat_map(|mutant| [mutant.id, mutant.name]).collect();
        assert_eq!(distinct.len(), 2 * CATALOG.len());
    }

    #[test]
    fn no_deliberate_bug_is_enabled_by_default() {
        assert!(listed_names().iter().all(|name| !crate::util::mutants::on(name)));
    }

    #[cfg(feature = "mutants")]
    mod sweeps {
        #[test]
        #[ignore = "slow"]
        fn unit_tests_detect_their_mutants() {
            crate::support::mutants::assert_detected(super::DETECTED_BY_UNIT_TESTS);
        }
    }
}
