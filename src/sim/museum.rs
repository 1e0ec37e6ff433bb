//! The museum: what each deliberately broken variant stands for, and which properties may find it.
//!
//! A variant that is not found, or is found by a property that it should not break, shows a hole in the checks or in the faults of the
//! simulator.
//!
//! What lies below the simulated disks, or takes a rare meeting of clocks, is tried by tests instead ([`BY_TESTS`]).
//!
//! Kept true: every variant in the source is listed here, and the other way round.
//! Not here: the broken lines themselves (search for `mutant!` and `mutants::on`).

use crate::check::Property;

/// A variant of the program with one deliberate bug.
#[derive(Clone, Copy, Debug)]
pub struct Mutant {
    /// Name in the source and in `--mutants`.
    pub name: &'static str,
    /// The bug, in a few words.
    pub what: &'static str,
    /// Properties that may find it; others must not be broken first.
    pub found_by: &'static [Property],
}

impl Mutant {
    /// Whether `property` may be the first that it breaks. The checks of a node's conduct see most bugs before their results.
    #[must_use]
    pub fn may_be_found_by(&self, property: Property) -> bool {
        self.found_by.contains(&property) || matches!(property, Protocol | Confirmation | Answers)
    }
}

const fn mutant(name: &'static str, what: &'static str, found_by: &'static [Property]) -> Mutant {
    Mutant { name, what, found_by }
}

use Property::{
    Answers, Assertion, Bounds, CommitOnQuorum, CommittedImmutable, Confirmation, Detection, Durability,
    ElectionSafety, Evidence, ExactlyOnce, LeaderCompleteness, Linearizability, Liveness, LocalReads, LogMatching,
    Members, Monotonic, Order, Outcomes, Promise, Protocol, Snapshots, StateMachineSafety, Versions,
};

/// All variants that the simulator must find.
pub const MUSEUM: &[Mutant] = &[
    mutant("M01", "a vote is sent before it is durable", &[Promise, ElectionSafety]),
    mutant("M02", "a vote is given to a log that is behind", &[LeaderCompleteness]),
    mutant("M03", "logs are compared by index before term", &[LeaderCompleteness]),
    mutant("M04", "entries of earlier terms are committed by counting", &[CommitOnQuorum]),
    mutant("M05", "half of an even cluster is a majority", &[CommitOnQuorum, ElectionSafety]),
    mutant("M06", "a leader counts itself before its own sync", &[CommitOnQuorum, Promise]),
    mutant("M07", "a follower acknowledges before its sync", &[Promise]),
    mutant("M08", "an acknowledgement covers the whole log", &[Promise, CommitOnQuorum]),
    mutant("M09", "a follower commits beyond what was verified", &[StateMachineSafety, CommitOnQuorum]),
    mutant(
        "M10",
        "entries after those in a message are removed",
        &[CommittedImmutable, CommitOnQuorum, Promise, Durability],
    ),
    mutant("M11", "a conflicting suffix is kept", &[Promise, LogMatching, CommitOnQuorum, StateMachineSafety]),
    mutant("M12", "a rejection moves match_index", &[Order, CommitOnQuorum, Assertion, Liveness]),
    mutant("M13", "next_index may be at or below match_index", &[Order, Assertion]),
    mutant("M14", "a reply from an older term counts", &[CommitOnQuorum, ElectionSafety]),
    mutant("M15", "a higher term in a reply does not make a leader step down", &[ElectionSafety, Liveness]),
    mutant("M16", "a lower term replaces the current one", &[Monotonic, Assertion]),
    mutant("M17", "a node votes twice in a term", &[ElectionSafety, Promise]),
    mutant("M18", "an entry is committed with one copy too few", &[CommitOnQuorum]),
    mutant("M19", "a new leader appends no entry and allows reads", &[Linearizability, Liveness, Members]),
    mutant("M20", "a leader reads without asking a majority", &[Linearizability]),
    mutant("M21", "a read is confirmed by an earlier round of heartbeats", &[Linearizability]),
    mutant("M22", "a read does not wait until its index is applied", &[Linearizability]),
    mutant("M24", "a pre-vote raises the voter's term", &[Liveness]),
    mutant("M25", "a node ignores the higher term in a refused pre-vote", &[Liveness]),
    mutant("M27", "a leader without a quorum stays leader", &[Liveness]),
    mutant("M28", "a leader with a stalled disk stays leader", &[Liveness]),
    mutant("M29", "all election timeouts are equal", &[Liveness]),
    mutant("M30", "an uncommitted configuration is ignored when committing", &[CommitOnQuorum, Durability]),
    mutant("M31", "a second configuration is appended while one is uncommitted", &[Members]),
    mutant("M32", "a new leader changes the members before it has committed an entry", &[Members]),
    mutant("M33", "truncating a configuration does not bring the former one back", &[Members]),
    mutant("M34", "while voters change, only the new majority counts", &[CommitOnQuorum, ElectionSafety, Durability]),
    mutant("M35", "a snapshot has the newest configuration instead of its own", &[Snapshots, Members]),
    mutant("M36", "a learner campaigns", &[ElectionSafety, Liveness]),
    mutant("M37", "a removed node is not notified, and deposes the leader", &[Liveness]),
    mutant("M39", "the id of a removed member is used again", &[Members, Liveness]),
    mutant("M40", "the last index of a snapshot is one too low", &[Snapshots]),
    mutant(
        "M41",
        "an older snapshot replaces a newer state",
        &[Monotonic, Order, Assertion, CommittedImmutable, Promise],
    ),
    mutant("M42", "an installed snapshot does not replace the log", &[LogMatching, Order, Assertion]),
    mutant("M43", "the log is compacted before the snapshot is durable", &[Durability, Order, Assertion]),
    mutant(
        "M46",
        "applying a command depends on a memory address",
        &[Bounds, StateMachineSafety, Linearizability, LocalReads, Snapshots, Evidence],
    ),
    mutant("M44", "a snapshot has no sessions", &[StateMachineSafety, ExactlyOnce, Snapshots]),
    mutant("M47", "chunks of two snapshots are mixed", &[Snapshots, Liveness]),
    mutant("M48", "a client is answered when its entry is appended", &[Outcomes, Bounds]),
    mutant("M49", "a timeout is reported as not applied", &[Outcomes]),
    mutant("M50", "a client sends a command again without its session", &[Outcomes]),
    mutant("M51", "entries are durable before their term", &[Monotonic, Promise, Durability]),
    mutant("M53", "a log that ends before its mark is accepted as complete", &[Durability]),
    mutant("M54", "a failed sync is reported as done", &[Promise, Durability]),
    mutant("M55", "a full disk is ignored", &[Durability, Assertion, Promise]),
    mutant("M57", "a crash between truncating and appending leaves a gap", &[Durability, Order]),
    mutant("M58", "the mark runs ahead of the log", &[Durability]),
    mutant("M66", "a newer kind of entry is appended before all members read it", &[Versions]),
    mutant("M67", "match_index is kept when a follower restarts", &[CommitOnQuorum, Liveness]),
    mutant("Q01", "a node in quarantine votes", &[LeaderCompleteness]),
    mutant("Q02", "acknowledgements from a node in quarantine count", &[CommitOnQuorum]),
    mutant("Q03", "quarantine ends before the log is durable", &[Durability]),
    mutant("Q04", "a node in quarantine votes although it knows that its log went further", &[LeaderCompleteness]),
    mutant("Q05", "quarantine ends before the log is as long as it was", &[Durability]),
    mutant("N01", "a read is confirmed by a heartbeat round that is already in progress", &[Linearizability]),
    mutant("N08", "quarantine ends by a message to an earlier incarnation", &[Durability]),
    mutant("N11", "a node in contact with its leader still supports candidates", &[Liveness]),
    mutant("N13", "the digests of state machines are not compared", &[Detection]),
    mutant("N25", "a command that a snapshot covers is reported as not applied", &[Outcomes]),
    mutant("R01", "a follower's read is confirmed without asking a majority", &[Linearizability]),
    mutant("R02", "an answer to a read of an earlier incarnation counts", &[Linearizability]),
    mutant("R03", "a leader that steps down serves unconfirmed reads", &[Linearizability]),
    mutant("R04", "one answer confirms a read, however large the cluster", &[Linearizability]),
    mutant("V01", "a vote request deposes a reachable leader", &[Liveness]),
    mutant("V02", "a leader does not refuse candidates", &[Liveness]),
    mutant(
        "E01",
        "a message of an earlier incarnation counts",
        &[CommitOnQuorum, Durability, Liveness, Linearizability],
    ),
    mutant(
        "C01",
        "an older copy of a data directory is accepted",
        &[CommitOnQuorum, LeaderCompleteness, ElectionSafety, Detection],
    ),
    mutant("D01", "the chain of the previous entry is not compared", &[Detection]),
    mutant("D02", "the chain of received entries is not checked", &[Assertion, StateMachineSafety]),
    mutant("S01", "entries are accepted while a snapshot is installed", &[Order, Assertion]),
    mutant("S02", "a local snapshot is recorded while a received one is being installed", &[Assertion, Snapshots]),
    mutant("S03", "a log that is as long as a snapshot is kept, whatever is in it", &[StateMachineSafety, Durability]),
    mutant("H01", "a transfer of leadership has no deadline", &[Liveness]),
    mutant("H02", "a command that waited for a transfer is refused, but still appended", &[Outcomes]),
    mutant("H03", "a node leads as soon as the leader tells it to campaign", &[ElectionSafety, LeaderCompleteness]),
    mutant("H04", "a campaign by transfer gets a vote that was given already", &[Assertion, ElectionSafety, Promise]),
    mutant("L02", "a lease counts from the answer to a heartbeat, not from when it was sent", &[Linearizability]),
    mutant("X01", "a retried command is applied twice", &[ExactlyOnce]),
    mutant("X02", "sessions expire by the clock of each node", &[StateMachineSafety, ExactlyOnce]),
    mutant("X03", "a command is applied although its client already received the reply", &[ExactlyOnce]),
    mutant("L01", "a local read reports an index that is not applied yet", &[LocalReads]),
    mutant("B01", "the window to a follower is never full", &[Bounds]),
    mutant("B02", "proposals are never refused", &[Bounds]),
    mutant("Z01", "each disk write expects its own completion, although a batch gets only one", &[Liveness]),
    mutant(
        "Z02",
        "in a joint configuration votes are counted over both sets together",
        &[ElectionSafety, LeaderCompleteness, Durability],
    ),
    mutant(
        "Z03",
        "a vote asked for by a transfer is granted without comparing logs",
        &[LeaderCompleteness, Durability],
    ),
    mutant("Z04", "the reply to a heartbeat acknowledges entries that are not durable", &[Promise, Durability]),
    mutant(
        "Z05",
        "the late completion of an older write makes new entries count as durable",
        &[Assertion, Promise, Durability],
    ),
    mutant("Z06", "a new leader does not count the uncommitted bytes that it inherits", &[Bounds, Assertion, Liveness]),
    mutant("Z07", "an acknowledgement counts for all that was sent", &[CommitOnQuorum, Durability]),
    mutant("Z08", "a lease read does not wait for an entry of the leader's own term", &[Linearizability]),
    mutant("Z09", "the lease is as long as the longest election timeout", &[Linearizability, Bounds]),
    mutant("Z10", "a follower that needs a snapshot is probed again and again", &[Liveness]),
    mutant("Z11", "an installed snapshot does not update the membership", &[Members, ElectionSafety]),
    mutant("Z12", "the old snapshot is deleted before the new one is on record", &[Durability]),
    mutant("Z13", "the joint configuration is left before it is committed", &[Members, ElectionSafety]),
    mutant("Z14", "a second change is accepted while a promotion waits", &[Members]),
    mutant("Z15", "compaction forgets the committed configuration", &[Snapshots, Members]),
    mutant("Z16", "the reply that a client waits for is dropped", &[ExactlyOnce]),
    mutant("Z17", "the order of sessions is not rebuilt from a snapshot", &[StateMachineSafety, Liveness]),
    mutant("Z18", "after a restart members do not come from the log", &[Members, ElectionSafety, Detection]),
    mutant("Z19", "messages leave one write too early", &[Promise, Durability]),
    mutant("Z20", "a client's command is matched by index only", &[Outcomes]),
    mutant("B03", "a log keeps entries for any follower, however large it gets", &[Bounds]),
    mutant("B04", "a log grows without a limit in bytes while a snapshot is sent", &[Bounds]),
    mutant("B05", "lease reads wait without a limit", &[Bounds]),
    mutant("A01", "a node dials only the address in its log, or else that of --peers", &[Liveness]),
    mutant("A02", "a node ignores where a peer says that it listens", &[Liveness]),
    mutant("R05", "the reply to a heartbeat of an old term repeats its round", &[Confirmation]),
    mutant("L06", "a voter that restarts with a shorter timeout forgets what it promised", &[Confirmation]),
    mutant("P01", "a promotion waits forever for a learner that makes no progress", &[Liveness]),
    mutant("P02", "a learner cannot be removed while its promotion waits", &[Liveness]),
    mutant("P03", "a learner that was down when it was removed never learns of it", &[Liveness]),
    mutant("P04", "a node in quarantine never learns that it was removed", &[Liveness]),
    mutant("T02", "the time of the log jumps to the uptime of a new leader", &[Order]),
    mutant("V04", "a late refusal of a vote deposes the leader", &[Protocol]),
    mutant("V05", "a late pre-vote rejection makes a follower drop its leader", &[Protocol]),
    mutant("H05", "a leader that is leaving keeps appending commands", &[Protocol]),
    mutant("Q06", "a quarantine that the leader orders is not stored", &[Promise]),
    mutant("D03", "a node whose state differs from its leader's campaigns as early as the others", &[Protocol]),
    mutant("K01", "a commit is recorded before the current term is durable", &[Promise]),
    mutant("K02", "a restarted node forgets which entries were committed", &[Detection]),
    mutant("C02", "a wiped founder ignores the refusals of members that joined later", &[Detection]),
    mutant("C03", "a refused node keeps leading", &[Detection]),
    mutant("C04", "a refusal outlives the member that made it", &[Liveness]),
    mutant("C05", "the first-start check ignores members that joined later", &[Detection]),
];

/// A variant with a deliberate bug that the simulator cannot meet: in files, handshakes, consoles or the course of time.
#[derive(Clone, Copy, Debug)]
pub struct TestedMutant {
    /// Name in the source.
    pub name: &'static str,
    /// The bug, in a few words.
    pub what: &'static str,
    /// The tests that must fail with it.
    pub found_by: &'static [&'static str],
}

/// All variants that tests must find, and M53 once more, on real folders.
pub const BY_TESTS: &[TestedMutant] = &[
    TestedMutant {
        name: "I01",
        what: "a crash is reported as active, but is not injected",
        found_by: &["processes::injectors::crashes_are_proved"],
    },
    TestedMutant {
        name: "I02",
        what: "a pause is reported as active, but is not injected",
        found_by: &["processes::injectors::pauses_are_proved"],
    },
    TestedMutant {
        name: "I03",
        what: "a link fault is reported as active, but is not injected",
        found_by: &["processes::injectors::links_are_proved"],
    },
    TestedMutant {
        name: "I04",
        what: "a slow, stalled or full disk is reported as active, but is not injected",
        found_by: &["processes::injectors::disks_are_proved"],
    },
    TestedMutant {
        name: "I05",
        what: "a write failure is reported as active, but is not injected",
        found_by: &["processes::injectors::failed_writes_are_proved"],
    },
    TestedMutant {
        name: "I06",
        what: "a clock fault is reported as active, but is not injected",
        found_by: &["processes::injectors::clocks_are_proved"],
    },
    TestedMutant {
        name: "I07",
        what: "a flipped byte is reported as active, but is not injected",
        found_by: &["processes::injectors::flipped_bytes_are_proved"],
    },
    TestedMutant {
        name: "I08",
        what: "an overload is reported as active, but is not injected",
        found_by: &["processes::injectors::overloads_are_proved"],
    },
    TestedMutant {
        name: "M23",
        what: "a lease does not expire while its leader is suspended",
        found_by: &["pure::raft_checklist_leases::t51_a_leader_that_was_suspended_does_not_trust_its_lease"],
    },
    TestedMutant {
        name: "M38",
        what: "a wiped node is accepted under its old id",
        found_by: &["threads::transport_tcp::a_wiped_or_copied_store_is_refused_and_named_on_both_sides"],
    },
    TestedMutant {
        name: "M60",
        what: "a node of another cluster is accepted",
        found_by: &["threads::transport_tcp::another_cluster_is_refused_and_named_on_both_sides"],
    },
    TestedMutant {
        name: "M61",
        what: "frames of any length are read",
        found_by: &["pure::wire_handshake::a_frame_that_is_too_long_is_refused_by_its_length_alone"],
    },
    TestedMutant {
        name: "M62",
        what: "a retried console request is executed twice",
        found_by: &["threads::control_server::a_request_acts_once_however_often_it_comes"],
    },
    TestedMutant {
        name: "M63",
        what: "a fault outlives the console that injected it",
        found_by: &["pure::control_leases::a_lease_ends_soon_after_its_session_fell_silent"],
    },
    TestedMutant {
        name: "M64",
        what: "one key is enough to inject faults",
        found_by: &["pure::control_policy::without_both_keys_no_fault_is_injected_or_healed_by_anybody"],
    },
    TestedMutant {
        name: "M65",
        what: "text from a node reaches the terminal unsanitized",
        found_by: &["threads::headless_status::the_table_of_a_status_fits_80_columns_and_names_who_is_not_reached"],
    },
    TestedMutant {
        name: "L03",
        what: "a voter that was restarted forgets what it promised its leader",
        found_by: &["pure::raft_checklist_leases::t51_a_voter_that_was_restarted_keeps_what_it_may_have_promised"],
    },
    TestedMutant {
        name: "L04",
        what: "a lease has no margin for clock drift",
        found_by: &["pure::raft_checklist_leases::t51_a_leader_reads_by_its_lease_until_it_ends"],
    },
    TestedMutant {
        name: "L05",
        what: "a leader keeps its lease after it has told another node to campaign",
        found_by: &["pure::raft_checklist_leases::t51_a_lease_does_not_survive_that_another_node_was_told_to_campaign"],
    },
    TestedMutant {
        name: "T01",
        what: "a resumed node campaigns before it can receive its leader's heartbeat",
        found_by: &[
            "pure::raft_checklist_leases::f21_a_follower_that_was_suspended_hears_its_leader_before_it_campaigns",
        ],
    },
    TestedMutant {
        name: "F01",
        what: "a fence is changed again before its second slot has the last change",
        found_by: &["pure::storage_crash_points::a_crash_leaves_the_fence_as_it_was_or_as_it_was_to_be"],
    },
    TestedMutant {
        name: "F02",
        what: "a vote is sent before a slot of the fence is synced",
        found_by: &["pure::storage_crash_points::a_crash_leaves_the_fence_as_it_was_or_as_it_was_to_be"],
    },
    TestedMutant {
        name: "F03",
        what: "the mark is raised before the log is on the disk",
        found_by: &["threads::storage_simulator::whatever_a_crash_leaves_of_a_disk_all_that_was_promised_is_there"],
    },
    TestedMutant {
        name: "F04",
        what: "the log becomes shorter before the mark is lowered",
        found_by: &["threads::storage_simulator::whatever_a_crash_leaves_of_a_disk_all_that_was_promised_is_there"],
    },
    TestedMutant {
        name: "F05",
        what: "a write is acknowledged before it is done",
        found_by: &["threads::storage_simulator::whatever_a_crash_leaves_of_a_disk_all_that_was_promised_is_there"],
    },
    TestedMutant {
        name: "F06",
        what: "a vote is not written to the fence",
        found_by: &["threads::storage_simulator::whatever_a_crash_leaves_of_a_disk_all_that_was_promised_is_there"],
    },
    TestedMutant {
        name: "F07",
        what: "a mark from before the machine's restart counts as exact",
        found_by: &["threads::storage_simulator::whatever_a_crash_leaves_of_a_disk_all_that_was_promised_is_there"],
    },
    TestedMutant {
        name: "M52",
        what: "a damaged fence or mark page is read as intact",
        found_by: &[
            "pure::storage_crash_points::one_rotten_slot_of_the_fence_is_harmless_at_every_step",
            "pure::fuzz_fence::what_a_fence_promised_outlives_crashes_and_one_bad_slot",
            "pure::fuzz_fence::two_bad_slots_are_amnesia",
        ],
    },
    TestedMutant {
        name: "M53",
        what: "a log that ends before its mark is accepted as complete",
        found_by: &["threads::storage_torture::no_rot_is_silent"],
    },
    TestedMutant {
        name: "M56",
        what: "a directory is not synced after a file is renamed",
        found_by: &[
            "pure::storage_crash_points::a_crash_leaves_the_fence_as_it_was_or_as_it_was_to_be",
            "pure::storage_crash_points::a_snapshot_file_is_whole_or_not_there",
        ],
    },
];

/// Numbers without a variant, with the reason.
pub const ABSENT: &[(&str, &str)] = &[
    ("M26", "nothing remembers a former leader"),
    ("M45", "the state machine is in memory, so applied index and state cannot differ"),
    (
        "M59",
        "an empty keyspace instead of a missing one is not a bug: the store notices the loss and starts in quarantine",
    ),
];
