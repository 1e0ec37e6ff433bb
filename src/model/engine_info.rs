//! What the console knows about the Raft implementation that it watches. It is data, so that recordings keep it.

use serde::{Deserialize, Serialize};

use crate::transport::alarm::Cause;

/// Something that an operator can do about a problem, for which an engine may have a command.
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
    /// Keep a member that returns from deposing the leader.
    EnablePreVote,
    /// Clear an alarm whose cause is gone.
    ClearAlarm,
    /// Unseal a member.
    Unseal,
    /// Find out which members hold different data.
    CompareData,
    /// Start a member whose process has exited.
    Start,
    /// Remove a member that will not return, where no replacement is needed.
    Retire,
    /// Let this console reach the API of a member.
    Expose,
    /// Renew a certificate before it expires.
    Renew,
    /// Make a learner a voter.
    Promote,
    /// Fix a problem that the engine's replies show.
    Fix(Cause),
    /// Unseal a member that has joined, and may not have received any data yet.
    UnsealLearner,
}

/// How to carry out a [`Repair`] on one engine.
///
/// Both texts may contain placeholders for the member concerned: `{node}` for its name in this console, `{name}` and `{id}`
/// for those that the engine's tools take, and `{address}`; also `{leader_address}`, `{voter_addresses}` for the voters that
/// respond, and `{new}` for the id of a new member. In the command, each value is quoted for the shell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Procedure {
    pub repair: Repair,
    /// The steps in words.
    pub steps: String,
    /// The command to run, or the first one. The console shows it and never runs it.
    pub command: Option<String>,
}

/// A Raft implementation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EngineInfo {
    /// The name of its server.
    pub name: String,
    pub procedures: Vec<Procedure>,
}

impl Procedure {
    /// The steps against a cause that no single command fixes.
    #[must_use]
    pub fn fix(cause: Cause, steps: &str) -> Self {
        Self::new(Repair::Fix(cause), steps, None)
    }

    #[must_use]
    pub fn new(repair: Repair, steps: &str, command: Option<&str>) -> Self {
        Self { repair, steps: steps.to_owned(), command: command.map(str::to_owned) }
    }
}

impl EngineInfo {
    /// raft-tui's own nodes. Their commands are operations of the console.
    #[must_use]
    pub fn native() -> Self {
        let procedures = vec![
            Procedure::new(Repair::MoveLeader, "make {node} the leader", Some("transfer {node}")),
            Procedure::new(
                Repair::Replace,
                "start {node} on its own data directory, or replace it with a new node",
                Some("member replace {node} {new} HOST:PORT"),
            ),
            Procedure::new(
                Repair::MoveMember,
                "if {node} has moved, give its peers the new address",
                Some("member move {node} HOST:PORT"),
            ),
            Procedure::new(
                Repair::Recover,
                "stop all nodes and run `raft-tui recover` on {node}, which has the newest log (docs/operating/backup.md)",
                None,
            ),
        ];
        Self { name: env!("CARGO_PKG_NAME").to_owned(), procedures }
    }

    #[must_use]
    pub fn procedure(&self, repair: Repair) -> Option<&Procedure> {
        self.procedures.iter().find(|procedure| procedure.repair == repair)
    }
}
