//! Starts simulated clusters for tests of sessions and of the non-interactive subcommands.

use raft_tui::cli::commands::drill;
use raft_tui::engine::native;
use raft_tui::model::grammar;
use raft_tui::session::{Guard, Session};

/// Starts a simulated cluster and runs the given commands on it. Panics if a command fails.
pub async fn started(nodes: u64, lines: &[&str]) -> (Session, Guard) {
    let spec = drill::simulated(drill::spec(nodes, 7));
    let (session, guard) = native::start_simulated(&spec).expect("the cluster should start");
    for line in lines {
        let operation = grammar::parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        let answer = session.request(operation, None).await.expect("the session should be open");
        assert!(answer.is_ok(), "`{line}` got {answer:?}");
    }
    (session, guard)
}
