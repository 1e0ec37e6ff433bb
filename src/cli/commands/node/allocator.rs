//! Gives a node under a memory limit an allocator that reuses what it frees.
//!
//! glibc keeps an arena for each thread, and memory that is freed in one serves no other. A state that
//! one thread has restored and another has changed then occupies up to twice its size, which no
//! guard can plan for. Each arena also reserves 64 MiB of addresses, so that an idle node
//! takes 600 MiB of `ulimit -v`. The static program has another allocator, and needs none of this.

use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use super::process::check_runs;
use crate::server::host::memory;

const ARENAS: &str = "MALLOC_ARENA_MAX";
/// Marks the second run. glibc removes [`ARENAS`] for a program that has file capabilities.
const IS_SECOND_RUN: &str = "RAFT_TUI_ONE_ARENA";

/// Executes the program again with a single arena, because glibc reads its settings only at the start.
/// Returns if that is not needed or not possible.
pub(in crate::cli) fn use_one_arena_if_limited(line: &[OsString]) {
    let is_decided = env::var_os(ARENAS).is_some() || env::var_os(IS_SECOND_RUN).is_some();
    if !cfg!(target_env = "gnu") || is_decided || !memory::has_own_limit() {
        return;
    }
    let is_own_line = env::args_os().eq(line.iter().cloned());
    if let Ok(program) = env::current_exe()
        && let Some((name, arguments)) = line.split_first()
        && is_own_line
        && check_runs(&program).is_ok()
    {
        let _ = Command::new(program).arg0(name).args(arguments).env(ARENAS, "1").env(IS_SECOND_RUN, "1").exec();
    }
}
