//! How the console has reached its cluster, and the shell command that does the same.
//!
//! Kept true: a copied command names files of secrets, never their contents.
//! Not here: flags and contexts (`cli/target.rs`).

use crate::model::{ClusterView, Hosting, Operation, SessionMode, impact};
use crate::util::text::shell_word;

/// What the command line says of a cluster that runs elsewhere.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attachment {
    /// The arguments that lead another command to the same cluster.
    pub arguments: Vec<String>,
    /// The header says so, and the theme is red unless another was chosen.
    pub is_production: bool,
    /// The contexts that `:ctx` can switch to.
    pub contexts: Vec<String>,
    /// A message to show at the start, such as why a switch failed.
    pub notice: Option<String>,
}

impl Attachment {
    /// The index of the context that `:ctx NAME` switches to, or why it does not.
    pub(super) fn context(&self, name: &str, view: &ClusterView) -> Result<usize, String> {
        if view.session.hosting != Hosting::Attached {
            return Err("switching would stop this cluster: quit, and run `raft-tui attach --context NAME`".into());
        }
        match self.contexts.iter().position(|known| known == name) {
            Some(_) if view.faults.iter().any(|fault| fault.own) => {
                Err("you have active faults: heal them before you switch".into())
            }
            Some(index) => Ok(index),
            None if self.contexts.is_empty() => {
                Err("there are no contexts: create one with `raft-tui context set`".into())
            }
            None => Err(format!("type `ctx` and one of: {}", self.contexts.join(", "))),
        }
    }

    /// An operation as a command for a shell. For the console's own cluster, it runs on a new one of the same size.
    #[must_use]
    pub fn shell_command(&self, view: &ClusterView, line: &str, operation: Option<&Operation>) -> String {
        let lab = format!("lab:{}", view.nodes.len());
        let mut words = vec!["raft-tui", "ctl", line];
        if view.session.hosting == Hosting::Attached {
            // No `--yes`: whoever pastes this has to decide again about the leader or the majority.
            words.extend(self.arguments.iter().map(String::as_str));
            if let SessionMode::Armed { reason, .. } = &view.session.mode {
                words.extend(["--arm", reason]);
            }
            let is_fault = operation.is_some_and(impact::ends_with_session);
            words.extend(is_fault.then_some(["--hold", "30s"]).into_iter().flatten());
        } else if let Some(Operation::Restart(target)) = operation {
            // In a new cluster all nodes run.
            return format!(
                r"printf 'crash {target}\nrestart {target}\n' | raft-tui ctl --script - --endpoints {lab} --yes"
            );
        } else {
            words.extend(["--endpoints", &lab, "--yes"]);
        }
        words.into_iter().map(shell_word).collect::<Vec<_>>().join(" ")
    }
}
