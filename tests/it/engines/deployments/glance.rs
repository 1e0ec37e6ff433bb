//! A command that does not watch the cluster must miss nothing that is already in the members' first replies.

use std::time::Duration;

use raft_tui::cli::commands::observe::Observer;
use raft_tui::engine::attach::{AttachSpec, attach};
use raft_tui::engine::etcd;
use raft_tui::model::Limits;
use raft_tui::transport::clock::ClusterClock;

use super::replies::Replies;
use super::table::rows;
use crate::support::own_process::in_own_process;

/// Load is a rate, and this disk turns slow as the recording begins. So both need a second reading.
const ONLY_OVER_TIME: [&str; 2] = ["etcd/default/large-reads", "etcd/default/leader-disk-slow"];

/// Returns what only a whole observation has found, or `None` if a glance was not enough.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn missed_by_glance(replies: &Replies) -> Option<Vec<String>> {
    let spec =
        AttachSpec { clock: || ClusterClock::on_tokio_time(1, 1), ..etcd::ENGINE.attach_spec(replies.options()) };
    let (session, _guard) = attach(spec).await.ok()?;
    let observer = Observer::new(Duration::from_secs(5), Limits::default());
    let glance = observer.glance(&session).await?;

    let seen = glance.diagnose().findings;
    let mut missed = observer.observe(&session, None).await.diagnose().findings;
    missed.retain(|finding| seen.iter().all(|other| other.kind != finding.kind));
    Some(missed.into_iter().map(|finding| finding.text).collect())
}

#[test]
#[ignore = "slow"]
fn glance_at_etcd_misses_no_finding() {
    in_own_process(|| {
        let mut enough = 0;
        for row in rows().iter().filter(|row| row.engine == &etcd::ENGINE && !ONLY_OVER_TIME.contains(&&*row.name)) {
            let missed = missed_by_glance(&Replies::load(&row.name).unwrap());
            enough += usize::from(missed.is_some());
            assert_eq!(missed.unwrap_or_default(), [""; 0], "{}", row.name);
        }
        assert!(enough >= 2, "{enough}");
    });
}
