//! `raft-tui unblock` deletes a file that keeps a node out of service. The image has no shell, so
//! nothing else can do that in a container.

use std::io::Write;
use std::path::PathBuf;

use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};

use crate::cli::Exit;
use crate::cli::errors::UsageError;
use crate::storage::blockers::{self, Blocker, Unblocked};
use crate::util::text::sanitize_str;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Example:
  raft-tui unblock superseded --data-dir /var/lib/raft-tui/data

Run this on the node's host or in its container, when `why` or the node says so.
The node may be running or stopped. See docs/operating/backup.md.";

#[derive(Clone, Debug, Args)]
pub struct UnblockArguments {
    /// The name of the file to delete
    #[arg(value_name = "NAME")]
    blocker: Blocker,

    /// Data directory of the node
    #[arg(long, short = 'd', value_name = "DIR", env = "RAFT_TUI_NODE_DATA_DIR", hide_env_values = true)]
    data_dir: PathBuf,

    /// Write the file `removed` instead, so that no node starts on this directory
    #[arg(long)]
    undo: bool,
}

impl ValueEnum for Blocker {
    fn value_variants<'a>() -> &'a [Self] {
        &[Self::Superseded, Self::RefusedBy, Self::Removed, Self::Halted, Self::Peers, Self::OlderStore]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        let help = match self {
            Self::Superseded => "The node has given way to a restored or recovered cluster",
            Self::RefusedBy => "Peers have refused the node's data directory",
            Self::Removed => "The directory was retired after a restore or recovery",
            Self::Halted => "The node has found a safety violation",
            Self::Peers => "The record of the peers' directories, only if it is damaged",
            Self::OlderStore => "A custom store was refused as an older copy",
        };
        Some(PossibleValue::new(self.file_name()).help(help))
    }
}

/// Deletes the file, and says what the node will do.
pub(crate) fn run(arguments: &UnblockArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let UnblockArguments { blocker, data_dir, undo } = arguments;
    let path = data_dir.join(blocker.file_name());

    if *undo {
        if *blocker != Blocker::Removed {
            let message = format!("only a node writes `{blocker}`: --undo works only with `removed`");
            return Err(UsageError(message).into());
        }
        blockers::retire(data_dir)?;
        writeln!(out, "No node starts on this directory while it has {}.", path.display())?;
        return Ok(Exit::Success);
    }

    // The file may be the only record of the violation.
    let evidence = if *blocker == Blocker::Halted { std::fs::read_to_string(&path).ok() } else { None };

    if blockers::unblock(data_dir, *blocker)? == Unblocked::AlreadyGone {
        writeln!(out, "There is no file {}, so nothing was changed.", path.display())?;
        return Ok(Exit::Success);
    }

    writeln!(out, "Deleted {}.", path.display())?;
    if let Some(evidence) = evidence {
        writeln!(out, "It said: {}", sanitize_str(evidence.trim()))?;
    }
    writeln!(out, "{}", what_happens_next(*blocker))?;
    Ok(Exit::Success)
}

const fn what_happens_next(blocker: Blocker) -> &'static str {
    match blocker {
        Blocker::Superseded => {
            "The node returns to its own cluster: within a second if it runs, or else when you start it.\n\
             That cluster lacks the writes of the newer one. Keep the newer one stopped, or both will accept writes."
        }
        Blocker::RefusedBy => {
            "The node tries its peers again: within a second if it runs, or else when you start it.\n\
             If one of them still refuses it, the file comes back."
        }
        Blocker::Removed => {
            "Start the node. It will serve the data in this directory, so keep any newer cluster stopped.\n\
             If its own cluster has removed it, it stops again."
        }
        Blocker::Halted => "Start the node. If it finds the violation again, it halts again.",
        Blocker::Peers => "Start the node. It will trust the data directory that each peer presents first.",
        Blocker::OlderStore => "Start the node. It will accept its store, unless that is older than its last start.",
    }
}
