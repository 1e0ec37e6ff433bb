//! The entry point of the `raft-tui` binary.

/// Replaces the allocator of musl, whose single lock slows down a busy node.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    raft_tui::cli::main(std::env::args_os()).into()
}
