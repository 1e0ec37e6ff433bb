//! The mutants that tests detect because the simulator cannot, such as bugs below its simulated disk.

#[cfg(feature = "mutants")]
pub use raft_tui::util::mutants::VARIANT;

/// Mutants, each with a unit test that must fail under it.
pub const DETECTED_BY_UNIT_TESTS: &[(&str, &str)] = &[
    // A lease does not expire while its leader is suspended.
    ("lease_survives_suspension", "raft::tests::leases::t51_a_leader_that_was_suspended_does_not_trust_its_lease"),
    // A wiped node is accepted under its old id.
    ("accept_wiped_node", "transport::tests::tcp::a_wiped_or_copied_store_is_refused_and_named_on_both_sides"),
    // A node of another cluster is accepted.
    ("accept_other_cluster", "transport::tests::tcp::another_cluster_is_refused_and_named_on_both_sides"),
    // Frames of any length are read.
    ("unbounded_frames", "transport::tests::handshake::a_frame_that_is_too_long_is_refused_by_its_length_alone"),
    // A retried console request is executed twice.
    ("execute_request_twice", "server::tests::control_port::a_request_acts_once_however_often_it_comes"),
    // A fault outlives the console that injected it.
    ("fault_outlives_console", "server::tests::leases::a_lease_ends_soon_after_its_session_fell_silent"),
    // One key is enough to inject faults.
    ("one_key_allows_faults", "server::tests::policy::without_both_keys_no_fault_is_injected_or_healed_by_anybody"),
    // A voter that was restarted forgets what it promised its leader.
    ("restart_forgets_lease", "raft::tests::leases::t51_a_voter_that_was_restarted_keeps_what_it_may_have_promised"),
    // A lease has no margin for clock drift.
    ("lease_without_drift_margin", "raft::tests::leases::t51_a_leader_reads_by_its_lease_until_it_ends"),
    // A leader keeps its lease after it has told another node to campaign.
    (
        "lease_survives_transfer",
        "raft::tests::leases::t51_a_lease_does_not_survive_that_another_node_was_told_to_campaign",
    ),
    // A resumed node campaigns before it can receive its leader's heartbeat.
    (
        "campaign_on_resume",
        "raft::tests::leases::f21_a_follower_that_was_suspended_hears_its_leader_before_it_campaigns",
    ),
    // A fence is changed again before its second slot has the last change.
    ("overwrite_unsynced_fence", "storage::tests::crash_points::a_crash_leaves_the_fence_as_it_was_or_as_it_was_to_be"),
    // A vote is sent before a slot of the fence is synced.
    ("vote_before_fence_sync", "storage::tests::crash_points::a_crash_leaves_the_fence_as_it_was_or_as_it_was_to_be"),
    // The mark is raised before the log is on the disk.
    (
        "raise_mark_before_sync",
        "storage::tests::simulator::whatever_a_crash_leaves_of_a_disk_all_that_was_promised_is_there",
    ),
    // The log becomes shorter before the mark is lowered.
    (
        "truncate_before_lowering_mark",
        "storage::tests::simulator::whatever_a_crash_leaves_of_a_disk_all_that_was_promised_is_there",
    ),
    // A write is acknowledged before it is done.
    ("ack_before_write", "storage::tests::simulator::whatever_a_crash_leaves_of_a_disk_all_that_was_promised_is_there"),
    // A vote is not written to the fence.
    ("vote_skips_fence", "storage::tests::simulator::whatever_a_crash_leaves_of_a_disk_all_that_was_promised_is_there"),
    // A mark from before the machine's restart counts as exact.
    (
        "trust_mark_after_reboot",
        "storage::tests::simulator::whatever_a_crash_leaves_of_a_disk_all_that_was_promised_is_there",
    ),
    // A damaged fence or mark page is read as intact.
    ("accept_damaged_page", "storage::tests::crash_points::one_rotten_slot_of_the_fence_is_harmless_at_every_step"),
    ("accept_damaged_page", "storage::tests::fence::what_a_fence_promised_outlives_crashes_and_one_bad_slot"),
    ("accept_damaged_page", "storage::tests::fence::two_bad_slots_are_amnesia"),
    // A log that ends before its mark is accepted as complete.
    ("ignore_mark", "storage::tests::torture::no_rot_is_silent"),
    // A directory is not synced after a file is renamed.
    ("skip_dir_sync", "storage::tests::crash_points::a_crash_leaves_the_fence_as_it_was_or_as_it_was_to_be"),
    ("skip_dir_sync", "storage::tests::crash_points::a_snapshot_file_is_whole_or_not_there"),
];

/// Mutants, each with an integration test that must fail under it.
pub const DETECTED_BY_INTEGRATION_TESTS: &[(&str, &str)] = &[
    // A crash is reported as active, but is not injected.
    ("skip_crash", "processes::injectors::crashes_are_proved"),
    // A pause is reported as active, but is not injected.
    ("skip_pause", "processes::injectors::pauses_are_proved"),
    // A link fault is reported as active, but is not injected.
    ("skip_link_fault", "processes::injectors::links_are_proved"),
    // A slow, stalled or full disk is reported as active, but is not injected.
    ("skip_disk_fault", "processes::injectors::disks_are_proved"),
    // A write failure is reported as active, but is not injected.
    ("skip_write_failure", "processes::injectors::failed_writes_are_proved"),
    // A clock fault is reported as active, but is not injected.
    ("skip_clock_fault", "processes::injectors::clocks_are_proved"),
    // A flipped byte is reported as active, but is not injected.
    ("skip_byte_flip", "processes::injectors::flipped_bytes_are_proved"),
    // An overload is reported as active, but is not injected.
    ("skip_overload", "processes::injectors::overloads_are_proved"),
    // Text from a node reaches the terminal unsanitized.
    (
        "unsanitized_text",
        "threads::headless_status::the_table_of_a_status_fits_80_columns_and_names_who_is_not_reached",
    ),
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
