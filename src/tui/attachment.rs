//! How the console connected to its cluster, and shell commands that connect in the same way.
//!
//! A copied command may name files that hold secrets, but never includes their contents.

use crate::drill::DrillSettings;
use crate::drill::hooks::Hooks;
use crate::model::{ClusterView, Feature, Hosting, Operation, SessionMode, impact};
use crate::util::text::shell_word;

/// The command-line settings of an attached cluster.
#[derive(Clone, Debug, Default)]
pub struct Attachment {
    /// The arguments that connect another command to the same cluster.
    pub arguments: Vec<String>,
    /// Marks the cluster as production in the header, and makes the default theme red.
    pub is_production: bool,
    /// Whether server certificates are accepted without verification.
    pub is_unverified: bool,
    /// The context of `kubectl` through which the cluster is reached, if any.
    pub kube_context: Option<String>,
    /// The command that prints the logs of its pods.
    pub kube_logs: Option<String>,
    pub(crate) drills: DrillContext,
    /// The value of `--fault-ttl`.
    pub fault_ttl: Option<std::time::Duration>,
    /// The contexts that `:ctx` can switch to.
    pub contexts: Vec<String>,
    /// A message to show when the dashboard opens, such as why `:ctx` failed to switch clusters.
    pub notice: Option<String>,
}

/// What the cluster's context adds to a drill.
#[derive(Clone, Debug, Default)]
pub(crate) struct DrillContext {
    /// The settings that `drill run` would have, without the hooks.
    pub settings: DrillSettings,
    /// The dashboard only shows these.
    pub hooks: Hooks,
    /// What is wrong with the context's probes. That stops drills, but not the dashboard.
    pub error: Option<String>,
}

impl Attachment {
    /// Returns the index of the context for `:ctx NAME`, or the reason why switching is refused.
    pub(super) fn context(&self, name: &str, view: &ClusterView) -> Result<usize, String> {
        if view.session.hosting != Hosting::Attached {
            return Err("switching would stop this cluster: quit, and run `raft-tui attach --context NAME`".into());
        }
        match self.contexts.iter().position(|known| known == name) {
            Some(_) if view.faults.iter().any(|fault| fault.is_ours) => {
                Err("you have active faults: heal them before you switch".into())
            }
            Some(index) => Ok(index),
            None if self.contexts.is_empty() => {
                Err("there are no contexts: create one with `raft-tui context set`".into())
            }
            None => Err(format!("type `ctx` and one of: {}", self.contexts.join(", "))),
        }
    }

    /// Returns the shell command that runs a drill on this cluster. If the console started
    /// its cluster, the command starts one like it.
    pub(crate) fn drill_command(&self, view: &ClusterView, name: &str) -> String {
        let nodes = view.nodes.len();
        let flags = match view.session.hosting {
            Hosting::Attached => self.drills.settings.connection_flags.clone(),
            _ if view.lacks(Feature::Control) => format!("-n {nodes} --engine {}", view.engine.name.to_lowercase()),
            Hosting::Processes => format!("-n {nodes} --processes"),
            Hosting::InProcess => format!("-n {nodes}"),
        };
        format!("raft-tui drill run {} {flags}", crate::util::text::shell_path(name))
    }

    /// Formats an operation as a shell command. If the console started its cluster, the command
    /// targets a new cluster of the same size.
    pub(crate) fn shell_command(&self, view: &ClusterView, line: &str, operation: Option<&Operation>) -> String {
        let lab = format!("lab:{}", view.nodes.len());
        let mut words = vec!["raft-tui", "ctl", line];
        if view.session.hosting == Hosting::Attached {
            // Omit `--yes`. If the pasted command would cost the cluster its leader or its
            // majority, the user must confirm it again.
            words.extend(self.arguments.iter().map(String::as_str));
            if let SessionMode::Armed { reason, .. } = &view.session.mode {
                words.extend(["--arm", reason]);
            }
            let is_fault = operation.is_some_and(impact::ends_with_session)
                && !matches!(operation, Some(Operation::CrashFor { .. }));
            words.extend(is_fault.then_some(["--hold", "30s"]).into_iter().flatten());
        } else if let Some(Operation::Restart(target)) = operation {
            // The copied command will run on a new cluster, in which every node is up. Make it
            // crash the node first, so that there is something to restart.
            return format!(
                r"printf 'crash {target}\nrestart {target}\n' | raft-tui ctl --script - --endpoints {lab} --yes"
            );
        } else {
            words.extend(["--endpoints", &lab, "--yes"]);
        }
        words.into_iter().map(shell_word).collect::<Vec<_>>().join(" ")
    }
}
