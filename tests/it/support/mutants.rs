//! Lists the mutants (deliberate bugs) that the simulator cannot detect. For example, it misses
//! bugs in the real storage code, because it uses a simulated disk. Each mutant is paired with a
//! test that detects it.

#[cfg(feature = "mutants")]
pub use raft_tui::util::mutants::VARIANT;

/// Pairs each mutant with a unit test that must fail when the mutant is enabled. The comments
/// describe each mutant's bug.
pub const DETECTED_BY_UNIT_TESTS: &[(&str, &str)] = &[
    // A lease does not expire while its leader is suspended.
    ("lease_survives_suspension", "raft::tests::leases::suspended_leader_loses_its_lease"),
    // A wiped node is accepted under its old id.
    ("accept_wiped_node", "transport::tests::tcp::peer_whose_store_id_changed_is_refused"),
    // A node of another cluster is accepted.
    ("accept_other_cluster", "transport::tests::tcp::node_of_other_cluster_is_refused"),
    // Frames of any length are read.
    ("unbounded_frames", "transport::tests::handshake::oversized_frame_is_refused_by_length"),
    // A retried console request is executed twice.
    ("execute_request_twice", "server::tests::control_port::request_resent_with_same_id_in_same_session_executes_once"),
    // A fault outlives the console that injected it.
    ("fault_outlives_console", "server::tests::leases::fault_lease_expires_when_its_session_goes_silent"),
    // Faults need an opt-in from both the cluster and the node. With this mutant, either one is
    // enough.
    ("one_key_allows_faults", "server::tests::policy::faults_require_opt_in_by_both_cluster_and_node"),
    // A restarted voter forgets the lease that it granted to the leader.
    ("restart_forgets_lease", "raft::tests::leases::restarted_node_refuses_votes_until_leader_lease_expires"),
    // A lease has no margin for clock drift.
    ("lease_without_drift_margin", "raft::tests::leases::leader_serves_reads_until_lease_expires"),
    // A leader keeps its lease after it has told another node to campaign.
    ("lease_survives_transfer", "raft::tests::leases::leadership_transfer_voids_lease"),
    // A resumed node campaigns before it can receive its leader's heartbeat.
    ("campaign_on_resume", "raft::tests::leases::follower_does_not_campaign_right_after_process_suspension"),
    // The vote file stores each update in two slots. With this mutant, a new update starts before
    // the previous one has reached the second slot.
    ("overwrite_unsynced_fence", "storage::tests::crash_points::term_and_vote_update_is_atomic_across_crashes"),
    // A vote is sent before the vote file is synced.
    ("vote_before_fence_sync", "storage::tests::crash_points::term_and_vote_update_is_atomic_across_crashes"),
    // The log's high-water mark is raised before the entries are synced.
    ("raise_mark_before_sync", "storage::tests::simulator::acknowledged_writes_survive_any_crash"),
    // The log is truncated before its high-water mark is lowered.
    ("truncate_before_lowering_mark", "storage::tests::simulator::acknowledged_writes_survive_any_crash"),
    // A write is acknowledged before it is done.
    ("ack_before_write", "storage::tests::simulator::acknowledged_writes_survive_any_crash"),
    // A vote is not written to the vote file.
    ("vote_skips_fence", "storage::tests::simulator::acknowledged_writes_survive_any_crash"),
    // The log's high-water mark is treated as exact even after the machine has rebooted.
    ("trust_mark_after_reboot", "storage::tests::simulator::acknowledged_writes_survive_any_crash"),
    // A damaged page of the `fence` or `mark` file is read as intact.
    ("accept_damaged_page", "storage::tests::crash_points::term_and_vote_file_tolerates_one_corrupt_slot"),
    ("accept_damaged_page", "storage::tests::fence::vote_file_survives_crashes_and_one_corrupt_slot"),
    ("accept_damaged_page", "storage::tests::fence::vote_file_with_both_slots_corrupt_is_reported_as_lost_vote"),
    // A log that ends before its high-water mark is accepted as complete.
    ("ignore_mark", "storage::tests::torture::bit_flips_in_store_never_cause_silent_data_loss"),
    // A directory is not synced after a file is renamed.
    ("skip_dir_sync", "storage::tests::crash_points::term_and_vote_update_is_atomic_across_crashes"),
    ("skip_dir_sync", "storage::tests::crash_points::snapshot_write_is_atomic_across_crashes"),
    // Text from a node reaches the terminal unsanitized.
    ("unsanitized_text", "cli::tests::status::status_table_fits_80_columns_and_matches_golden_files"),
];

/// Mutants, each with an integration test that must fail under it.
pub const DETECTED_BY_INTEGRATION_TESTS: &[(&str, &str)] = &[
    // A crash is reported as active, but is not injected.
    ("skip_crash", "processes::injectors::drill_verifies_crash"),
    // A pause is reported as active, but is not injected.
    ("skip_pause", "processes::injectors::drill_verifies_pause"),
    // A link fault is reported as active, but is not injected.
    ("skip_link_fault", "processes::injectors::drill_verifies_link_fault"),
    // A slow, stalled or full disk is reported as active, but is not injected.
    ("skip_disk_fault", "processes::injectors::drill_verifies_disk_fault"),
    // A write failure is reported as active, but is not injected.
    ("skip_write_failure", "processes::injectors::drill_verifies_write_failure"),
    // A clock fault is reported as active, but is not injected.
    ("skip_clock_fault", "processes::injectors::drill_verifies_clock_skew"),
    // A fault that flips a byte is reported as active, but is not injected.
    ("skip_byte_flip", "processes::injectors::drill_verifies_flipped_byte"),
    // An overload is reported as active, but is not injected.
    ("skip_overload", "processes::injectors::drill_verifies_overload"),
];

/// Activates the mutant that the environment names, if any.
pub fn activate_from_env() {
    #[cfg(feature = "mutants")]
    raft_tui::util::mutants::choose_by_environment();
}

/// Runs one test of the current binary in a child process, and returns whether it passed.
#[cfg(feature = "mutants")]
fn passes(test: &str, mutant: Option<&str>) -> bool {
    let mut command = std::process::Command::new(std::env::current_exe().expect("the test should have a path"));
    command.args(["--include-ignored", "--exact", test]).env_remove(VARIANT).envs(mutant.map(|name| (VARIANT, name)));
    let output = command.output().expect("the test binary should start");
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(stdout.contains("running 1 test"), "there is no test {test}:\n{stdout}");
    output.status.success()
}

/// Asserts that each test fails under its mutant, and passes without it.
#[cfg(feature = "mutants")]
pub fn assert_detected(table: &[(&str, &str)]) {
    let mut checked = std::collections::BTreeSet::new();
    for (mutant, test) in table {
        if checked.insert(test) {
            assert!(passes(test, None), "{test} fails without a mutant");
        }
        assert!(!passes(test, Some(mutant)), "{test} does not detect {mutant}");
    }
}
