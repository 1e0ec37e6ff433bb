//! Child process groups, and this process's limit on open files.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process_group, setrlimit};

/// A shell script that waits for its standard input to close, and then kills its process group. The
/// input closes when the parent process dies.
///
/// At that moment, the kernel sends SIGHUP to the group if any process in it is stopped. The script
/// ignores SIGHUP so that it survives to kill the group.
const WATCHDOG: &str = "trap '' HUP INT TERM; read -r line; kill -s KILL 0";

/// A group of child processes. They are all killed when this value is dropped, or when the current
/// process dies (even by SIGKILL).
#[derive(Debug)]
pub(crate) struct ProcessGroup(Child);

impl ProcessGroup {
    pub(crate) fn new() -> io::Result<Self> {
        let mut watchdog = Command::new("/bin/sh");
        watchdog.args(["-c", WATCHDOG]).process_group(0);
        watchdog.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(Self)
    }

    /// Returns the group ID to pass to `Command::process_group`.
    pub(crate) fn id(&self) -> i32 {
        self.0.id().cast_signed()
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // These calls fail only if the processes have already exited.
        let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        let _ = self.0.wait();
    }
}

/// The values to try, in order, when raising the soft limit on open files. Some macOS versions
/// reject a value above 10,240, even though they report no hard limit.
const OPEN_FILE_LIMITS: [u64; 2] = [65_536, 10_240];

/// Raises the soft limit on open files as far as permitted, and returns the resulting limit.
///
/// The default on macOS is 256, while the store of a single node may keep 70 files open.
pub fn raise_open_file_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let current = current.unwrap_or(u64::MAX);
    for target in OPEN_FILE_LIMITS {
        let target = target.min(maximum.unwrap_or(u64::MAX));
        if target > current && setrlimit(Resource::Nofile, Rlimit { current: Some(target), maximum }).is_ok() {
            return target;
        }
    }
    current
}
