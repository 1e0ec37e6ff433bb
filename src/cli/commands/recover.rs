//! `raft-tui recover` turns a surviving node into a new single-node cluster.
//!
//! Nothing is created until the user has confirmed the possible data loss. The old data directory
//! is kept. See `docs/operating/backup.md`.

use std::io::{BufRead, Read as _, Write};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;

use super::ownership::OwnerChange;
use super::snapshot::print_start_command;
use crate::cli::Exit;
use crate::cli::commands::node::{DEFAULT_CLUSTER_NAME, cluster_name};
use crate::cli::errors::{NotAllowed, UsageError};
use crate::cli::paths::resolved;
use crate::raft::NodeId;
use crate::server::host::recovery::{self, Survivor};
use crate::util::durable;
use crate::util::text::sanitize_str;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Example:
  raft-tui recover --data-dir /var/lib/raft-tui/data --as-only-member

Use this only if a majority of nodes is permanently lost, or too damaged to
start. Otherwise restart enough of them. See docs/operating/backup.md.";

#[derive(Clone, Debug, Args)]
pub struct RecoverArguments {
    /// Data directory of the surviving node, which must be stopped
    #[arg(long, short = 'd', value_name = "DIR")]
    pub data_dir: PathBuf,

    /// Make this node the only member of a new cluster
    #[arg(long, required = true)]
    pub as_only_member: bool,

    /// New data directory; must be missing or empty [default: DIR.recovered]
    #[arg(long, value_name = "NEW")]
    pub to: Option<PathBuf>,

    /// Name of the new cluster [default: the old name]
    #[arg(long, value_name = "NAME", value_parser = cluster_name)]
    pub cluster: Option<String>,

    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
}

/// Warns about data loss, asks for confirmation, and creates the new data directory.
pub(crate) fn run(
    arguments: &RecoverArguments,
    input: &mut dyn BufRead,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let RecoverArguments { data_dir, to, cluster, yes, .. } = arguments;
    let to = to.clone().unwrap_or_else(|| default_destination(data_dir));
    if resolved(&to).starts_with(resolved(data_dir)) {
        return Err(
            UsageError(format!("{} is inside the old data directory: choose another with --to", to.display())).into()
        );
    }
    let name = cluster.as_deref();
    let owner_change = OwnerChange::plan(&to, data_dir);
    let mut finish = |id| {
        if let Some(change) = &owner_change {
            change.apply(out)?;
        }
        print_result(id, name, &to, out)
    };
    if let Some(id) = recovery::recovered_before(data_dir, &to, name) {
        return finish(id);
    }
    if !to.exists() {
        durable::check_directory(&to)
            .with_context(|| format!("{} cannot be created; choose another directory with --to", to.display()))?;
    }
    let survivor = Survivor::open(data_dir, &to)?;
    let id = survivor.id();
    describe(&survivor, err)?;
    if !yes {
        write!(err, "Type {id} to continue: ")?;
        err.flush()?;
        let mut typed = String::new();
        input.take(crate::util::input::COMMAND_LINE.bytes).read_line(&mut typed)?;
        if typed.trim() != id.to_string() {
            return Err(NotAllowed(format!("nothing was changed: type {id} to confirm, or add --yes")).into());
        }
    }
    survivor.create_cluster(name, None)?;
    finish(id)
}

/// Says what the recovery keeps and what it loses.
fn describe(survivor: &Survivor, err: &mut dyn Write) -> std::io::Result<()> {
    let id = survivor.id();
    let last = survivor.last();
    let members = survivor.members();
    writeln!(err, "{id}, one of the members {members}, will continue alone with its log up to entry {last}.")?;
    writeln!(err, "- It keeps {}.", sanitize_str(&survivor.kept()))?;
    for warning in survivor.warnings() {
        writeln!(err, "- Warning: {}", sanitize_str(&warning))?;
    }
    let has_peers = members.members() != [id];
    if has_peers {
        writeln!(err, "- Acknowledged writes that {id} never received are lost.")?;
    }
    writeln!(err, "- Writes that were reported as failed or unknown may take effect.")?;
    writeln!(err, "- Client sessions are kept: a retried command is not applied twice.")?;
    if has_peers {
        writeln!(
            err,
            "- Other members cannot rejoin: add them as new nodes, with new IDs and empty data directories."
        )?;
    }
    Ok(())
}

fn print_result(id: NodeId, name: Option<&str>, to: &Path, out: &mut dyn Write) -> anyhow::Result<Exit> {
    writeln!(out, "{id} is the only member of a new cluster in {}; the old directory is kept", to.display())?;
    let name = name.or_else(|| recovery::has_cluster_name(to, DEFAULT_CLUSTER_NAME).then_some(DEFAULT_CLUSTER_NAME));
    print_start_command(id, &[id], name.unwrap_or("ITS-FORMER-NAME"), to, out)?;
    if name.is_none() {
        writeln!(
            out,
            "the directory has only a hash of the cluster's name: take ITS-FORMER-NAME from the node's `cluster` setting"
        )?;
    }
    writeln!(out, "then start the others as new nodes with `node --join`, and add each with `member add`")?;
    Ok(Exit::Success)
}

/// Returns the default destination, which is `data_dir` with the suffix `.recovered`.
fn default_destination(data_dir: &Path) -> PathBuf {
    // A suffix cannot be appended to `.` or `..`, so resolve them to the directory's real name.
    let data_dir = if data_dir.file_name().is_some() { data_dir } else { &resolved(data_dir) };
    let mut name = data_dir.components().as_path().as_os_str().to_owned();
    name.push(".recovered");
    PathBuf::from(name)
}
