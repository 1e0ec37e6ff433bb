//! Gives a test a process of its own, for when it uses state that all threads share.

use super::command::clean_command;

/// The variables that steer the tests. Others, such as `ETCDCTL_ENDPOINTS`, would change their results.
const SETTINGS: [&str; 3] = ["BLESS", "CI", "FULL_TESTS"];

const VARIABLE: &str = "RAFT_TUI_TEST_ALONE";

/// Returns whether this process was started for a single test.
pub fn is_own_process() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// Starts the calling test again in a new process, and runs `body` there.
pub fn in_own_process(body: impl FnOnce()) {
    if is_own_process() {
        return body();
    }
    let thread = std::thread::current();
    let name = thread.name().expect("the thread should be named after its test");
    let mut test = clean_command(std::env::current_exe().expect("the test binary should have a path"));
    test.envs(std::env::vars_os().filter(|(name, _)| SETTINGS.iter().any(|setting| name == setting)));
    // Golden files quote temporary paths, whose length decides where a line wraps.
    test.env("TMPDIR", "/tmp");
    test.args(["--include-ignored", "--exact", name]).env(VARIABLE, "1");
    let output = test.output().expect("the test binary should start");
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && printed.contains(" 1 passed"), "{printed}");
}
