//! Describes the monitored Raft implementation as plain data, so that recordings can store it.

use serde::{Deserialize, Serialize};

use super::cause::Cause;

/// A corrective action for which an engine may provide instructions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Repair {
    /// Make another member the leader.
    MoveLeader,
    /// Replace a member whose data is lost.
    Replace,
    /// Give peers the new address of a member.
    MoveMember,
    /// Form a new cluster from one survivor.
    Recover,
    /// Free space and clear the alarm that stops writes.
    Reclaim,
    /// Return unused space of a database to the file system.
    Defragment,
    /// Enable pre-vote, so that a rejoining member cannot depose the leader.
    EnablePreVote,
    /// Clear an alarm whose cause is gone.
    ClearAlarm,
    /// Unseal a member. A sealed member responds, but takes no part in Raft.
    Unseal,
    /// Find out which members hold different data.
    CompareData,
    /// Start a member whose process has exited.
    Start,
    /// Remove a permanently lost member without replacing it.
    Retire,
    /// Make a member's API reachable from this console.
    Expose,
    /// Renew a certificate before it expires.
    Renew,
    /// Make a learner a voter.
    Promote,
    /// Fix a problem that the engine's API reports.
    Fix(Cause),
    /// Unseal a learner. It has joined the cluster, but may not have received any data yet.
    UnsealLearner,
    /// Make room in a database that is full of live data.
    DeleteData,
    /// Let the only member that has data continue alone, after a second one was added and never joined.
    ContinueAlone,
    /// Pass the logs of some members to `raft-tui logs`.
    ReadLogs,
    /// Add a member that is not in the cluster.
    Add,
    /// The name of the engine's own client, for `{client}` in the step of a signal.
    Client,
}

/// The instructions for a [`Repair`] on one engine.
///
/// `steps` and `command` may contain the placeholders below. In `command` and between backticks, their
/// values are quoted for the shell. The operator fills in words in capitals.
///
/// - `{node}`: the member's name in this console.
/// - `{name}` and `{id}`: its name and ID in the engine's own tools.
/// - `{address}`: its address.
/// - `{leader_address}`: the leader's address.
/// - `{voter_addresses}`: the addresses of the responsive voters.
/// - `{new}`: the ID for a new member.
/// - `{logs}`: the step that looks for the cause in its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Procedure {
    pub repair: Repair,
    /// The instructions for the operator.
    pub steps: String,
    /// The first command to run, which is never a last resort. The console displays it and never runs it.
    pub command: Option<String>,
}

/// A Raft implementation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EngineInfo {
    /// The name of the server program.
    pub name: String,
    pub procedures: Vec<Procedure>,
}

impl Procedure {
    /// Creates instructions for a problem that no single command fixes.
    pub(crate) fn fix(cause: Cause, steps: &str) -> Self {
        Self::new(Repair::Fix(cause), steps, None)
    }

    pub(crate) fn new(repair: Repair, steps: &str, command: Option<&str>) -> Self {
        Self { repair, steps: steps.to_owned(), command: command.map(str::to_owned) }
    }
}

impl EngineInfo {
    /// The name of an implementation that is known only from its traces or logs.
    pub(crate) const TRACED: &str = "raft";

    pub(crate) fn is_traced(&self) -> bool {
        self.name == Self::TRACED
    }

    /// Describes the native engine, whose repair commands are console operations.
    #[must_use]
    pub fn native() -> Self {
        let procedures = vec![
            Procedure::new(Repair::MoveLeader, "make {node} the leader", Some("transfer {node}")),
            Procedure::new(
                Repair::Replace,
                "start a new node as {new} (docs/operating/backup.md), and replace {node} with it",
                Some("member replace {node} {new} HOST:PORT"),
            ),
            Procedure::new(
                Repair::MoveMember,
                "if {node} has moved, give its peers the new address",
                Some("member move {node} HOST:PORT"),
            ),
            Procedure::new(
                Repair::Recover,
                "stop all nodes, and recover the cluster from {node}, which has the newest log, as \"A lost majority\" in \
                 docs/operating/backup.md describes",
                None,
            ),
        ];
        Self { name: env!("CARGO_PKG_NAME").to_owned(), procedures }
    }

    /// Adds `flags` to each suggested raft-tui command that connects, so that it acts on the same
    /// cluster when it is pasted. A recovery gets `survivor_flags` instead, because the members that
    /// the user named may be the ones that were lost.
    #[cfg(feature = "console")]
    pub(crate) fn add_connection(&mut self, flags: &str, survivor_flags: &str) {
        for Procedure { repair, steps, command, .. } in &mut self.procedures {
            let flags = if *repair == Repair::Recover { survivor_flags } else { flags };
            for text in command.iter_mut().chain([steps]) {
                let mut parts = Vec::new();
                for part in text.split('`') {
                    let connects = part.starts_with("raft-tui ctl ") || part.starts_with("raft-tui snapshot save ");
                    parts.push(if connects { format!("{part} {flags}") } else { part.to_owned() });
                }
                *text = parts.join("`");
            }
        }
    }

    pub(crate) fn procedure(&self, repair: Repair) -> Option<&Procedure> {
        self.procedures.iter().find(|procedure| procedure.repair == repair)
    }
}

#[cfg(all(test, feature = "console"))]
mod tests {
    use super::*;

    #[test]
    fn only_commands_that_connect_get_the_connection() {
        let steps = "`raft-tui ctl reclaim`, or `raft-tui snapshot inspect FILE`";
        let procedures = vec![Procedure::new(Repair::Reclaim, steps, Some("raft-tui ctl transfer {node}"))];
        let mut info = EngineInfo { name: String::new(), procedures };
        info.add_connection("--context a", "--endpoints b");
        let steps = "`raft-tui ctl reclaim --context a`, or `raft-tui snapshot inspect FILE`";
        assert_eq!(
            info.procedures,
            [Procedure::new(Repair::Reclaim, steps, Some("raft-tui ctl transfer {node} --context a"))]
        );
    }
}
