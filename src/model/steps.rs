//! The advice for faults that show both in a running cluster and in its logs. `{node}` stands for
//! the member.

/// Stands for the step that looks for a cause in the member's log. Only `diagnosis` fills it in.
pub(crate) const LOGS: &str = "{logs}";
/// Stands for the name of the engine's own program, where that depends on the environment.
pub(crate) const CLIENT: &str = "{client}";

pub(crate) const SLOW_DISK: &str = "find out why the disk of {node} is slow, or use a faster disk";
pub(crate) const FAILING_DISK: &str =
    "free space on the disk of {node} or repair it, then restart {node} unless it recovers";
pub(crate) const UNREACHABLE: &str =
    "check that {node} is running, and that it and the other nodes can reach each other";
pub(crate) const FILE_DESCRIPTORS: &str =
    "raise the limit of open files of {node}, and look for a client that leaks connections";
macro_rules! reclaim {
    ($cluster:literal, $explanation:literal) => {
        concat!(
            "reclaim space with `raft-tui ctl reclaim --access operator --arm reclaim --confirm ",
            $cluster,
            "`",
            $explanation,
            ". That deletes old revisions, defragments, and clears any alarm. If it frees too little, delete keys or \
             raise --quota-backend-bytes. Unless Kubernetes compacts the history, also set \
             --auto-compaction-retention, or the database fills again"
        )
    };
}
pub(crate) const RECLAIM: &str = reclaim!("{cluster}", "");
/// Logs do not show the cluster's name.
pub(crate) const RECLAIM_UNNAMED: &str =
    reclaim!("CLUSTER", ", where CLUSTER is the name that it asks for without that flag");
pub(crate) const REPLACE: &str = "replace it with a new member, starting with its removal";
/// Follows a forced membership on an engine whose cluster keeps its identity.
pub(crate) const KEEP_OUT: &str = "Empty the data directory of each lost server before it starts again: with their old \
    data, the lost servers can elect a leader and undo the recovery";
pub(crate) const COMPARE_DATA: &str = "run `raft-tui ctl defrag --dry-run`, which names a member whose hash differs, or compare the hashes while no client writes";
pub(crate) const STORAGE_LIMIT: &str = "raise max_file_store or max_memory_store on {node} and restart it, one server at a time. Then set limits on the streams";

pub(crate) fn for_node(step: &str, node: impl std::fmt::Display) -> String {
    step.replace("{node}", &node.to_string())
}
