//! The entry point of the `raft-tui` binary.

fn main() -> std::process::ExitCode {
    raft_tui::cli::main(std::env::args_os()).into()
}
