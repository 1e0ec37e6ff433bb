//! Clusters in this process for subcommands without a screen.

use raft_tui::engine::native;
use raft_tui::engine::native::Spec;
use raft_tui::model::grammar;
use raft_tui::session::{Guard, Session};

/// A cluster in memory that has done all this, each with a good answer.
pub async fn started(nodes: u64, lines: &[&str]) -> (Session, Guard) {
    let spec = Spec { seed: 7, ..Spec::new(nodes).real_time().in_memory() };
    let (mut session, guard) = native::start(spec).expect("the cluster starts");
    for line in lines {
        let operation = grammar::parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        let answer = session.ask(operation).await.expect("the cluster lives");
        assert!(answer.is_good(), "`{line}` got {answer:?}");
    }
    (session, guard)
}
