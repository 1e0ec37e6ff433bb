//! `raft-tui snapshot` saves, inspects and restores backups. See `docs/operating/backup.md`.
//!
//! An existing file is replaced only with `--force`, and a data directory is never replaced. A
//! damaged backup causes exit code 65.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde::Serialize;

use super::ownership::OwnerChange;
use super::plan::{self, PlanArguments};
use super::spool::Spool;
use super::{Endpoints, Output, OutputArguments, ShutdownSignal, backup_usage};
use crate::cli::Exit;
use crate::cli::commands::node::cluster_name;
use crate::cli::errors::{NotAllowed, UnreachableError, UsageError};
use crate::diagnosis::report::VERSION;
use crate::engine::plan::PlanRequest;
use crate::model::{RefusalCode, values};
use crate::raft::NodeId;
use crate::server::host::recovery::{self, Backup, RestoreOptions};
use crate::session::{BackupError, BackupSpec, ClusterError, Session};
use crate::util::text::{sanitize_str, shell_path, shell_word, utc};
use crate::util::units::size;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui snapshot save monday.backup --endpoints 10.0.0.1:7101
  raft-tui snapshot inspect monday.backup
  raft-tui snapshot restore monday.backup --id 1 --members 1,2,3 --data-dir n1

The exit code is 65 if the backup is damaged. See docs/operating/backup.md.";

#[derive(Clone, Debug, Args)]
pub struct SnapshotArguments {
    #[command(subcommand)]
    pub what: SnapshotCommand,
}

#[derive(Clone, Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "there is one value, parsed once")]
pub enum SnapshotCommand {
    /// Back up a running cluster to a file
    ///
    /// The backup includes every write acknowledged before the command started. The cluster keeps serving requests.
    Save(SaveArguments),
    /// Verify a backup and summarize its contents
    ///
    /// For an etcd snapshot, prints bytes, keys and revisions by key prefix. Values are never printed.
    Inspect {
        /// Backup file; `-` for standard input
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Group etcd keys by this many path segments [default: 2, or 3 for Kubernetes custom resources]
        #[arg(long, value_name = "SEGMENTS", value_parser = clap::value_parser!(u8).range(1..))]
        depth: Option<u8>,
        #[command(flatten)]
        output: OutputArguments,
    },
    /// Restore a backup into a node of a new cluster
    ///
    /// Run this once per node to create its data directory, with the same backup, the same --members and a different
    /// --id. The new cluster rejects nodes from the old one.
    Restore(RestoreArguments),
}

#[derive(Clone, Debug, Args)]
pub struct SaveArguments {
    /// The file to write, readable only by you; `-` for standard output
    #[arg(value_name = "FILE")]
    pub file: PathBuf,

    /// Replace the file if it exists
    #[arg(long)]
    pub force: bool,

    /// Back up from this node, to reduce load on the leader
    #[arg(long, value_name = "NODE", value_parser = values::node)]
    pub via: Option<NodeId>,

    #[command(flatten)]
    pub plan: PlanArguments,

    #[command(flatten)]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub output: OutputArguments,
}

#[derive(Clone, Debug, Args)]
pub struct RestoreArguments {
    /// Backup file; `-` for standard input
    #[arg(value_name = "FILE")]
    pub file: PathBuf,

    /// New data directory; must be missing or empty
    #[arg(long, short = 'd', value_name = "DIR")]
    pub data_dir: PathBuf,

    /// ID of this node in the new cluster
    #[arg(long, value_name = "NODE", value_parser = values::node, default_value = "n1")]
    pub id: NodeId,

    /// All members of the new cluster, including this one: 1,2,3 [default: only this one]
    #[arg(long, value_name = "NODES", value_parser = members)]
    pub members: Option<MemberIds>,

    /// Name of the new cluster [default: the old name]
    #[arg(long, value_name = "NAME", value_parser = cluster_name)]
    pub cluster: Option<String>,

    /// Permanently allow fault injection in the new cluster, which needs a new name; must match on all members
    #[arg(long)]
    pub chaos: bool,
}

/// The members of a new cluster.
#[derive(Clone, Debug)]
pub struct MemberIds(Vec<NodeId>);

fn members(text: &str) -> Result<MemberIds, values::ValueError> {
    values::nodes(text).map(MemberIds)
}

impl SnapshotArguments {
    /// Returns whether this is `snapshot save`, the only subcommand that connects to a cluster.
    pub(crate) const fn is_save(&self) -> bool {
        matches!(self.what, SnapshotCommand::Save(_))
    }

    /// Returns the arguments if this is a `snapshot save` that must run as a multi-step plan. That
    /// is the case if the cluster's engine has a `Planner`, or if `--dry-run` is given.
    pub(super) fn planned_save(&self) -> Option<&SaveArguments> {
        let SnapshotCommand::Save(save) = &self.what else { return None };
        (plan::planner(&save.endpoints).is_some() || save.plan.dry_run).then_some(save)
    }

    pub(super) fn endpoints(&self) -> Endpoints {
        match &self.what {
            SnapshotCommand::Save(arguments) => arguments.endpoints.clone(),
            SnapshotCommand::Inspect { .. } | SnapshotCommand::Restore(_) => Endpoints::default(),
        }
    }
}

/// The JSON summary of a backup. See "Backups" in `docs/reference/formats.md`.
#[derive(Serialize)]
struct BackupDocument<'a> {
    version: u32,
    file: String,
    cluster: Cluster<'a>,
    taken_at: String,
    node: String,
    program: &'a str,
    machine: &'a str,
    summary: &'a str,
    index: u64,
    term: u64,
    voters: Vec<String>,
    learners: Vec<String>,
    size_bytes: u64,
    checksum: String,
}

#[derive(Serialize)]
struct Cluster<'a> {
    id: String,
    name: &'a str,
}

impl<'a> BackupDocument<'a> {
    fn of(backup: &'a Backup, file: &Path) -> Self {
        let label = &backup.label;
        let meta = &backup.snapshot;
        let names = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect();
        Self {
            version: VERSION,
            file: file.display().to_string(),
            cluster: Cluster { id: format!("{:032x}", label.cluster), name: &label.name },
            taken_at: utc(Duration::from_secs(label.taken_at_s)),
            node: label.node.to_string(),
            program: &label.program,
            machine: &label.machine,
            summary: &label.summary,
            index: meta.last.index.0,
            term: meta.last.term.0,
            voters: names(meta.configuration.voters()),
            learners: names(meta.configuration.learners()),
            size_bytes: meta.size_bytes,
            checksum: format!("{:032x}", backup.id),
        }
    }
}

/// Backs up the cluster of an external engine, which implements `snapshot save` as a multi-step
/// plan.
pub(super) fn save_with_plan(arguments: &SaveArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let SaveArguments { file, force, via, endpoints, output, .. } = arguments;
    if via.is_some() {
        let engines = plan::engine_names();
        return Err(
            UsageError(format!("--via is not supported on {engines}, where a healthy follower is chosen")).into()
        );
    }
    let spool = if arguments.plan.dry_run { None } else { Some(Spool::new(file)?) };
    let file = spool.as_ref().map_or_else(|| file.clone(), Spool::file);
    let operation =
        plan::require(endpoints, PlanRequest::SaveSnapshot { file, shown: arguments.file.clone(), overwrite: *force })?;
    let exit = super::block_on(plan::run(&*operation, endpoints, arguments.plan.approval(), output.output, out))?;
    if let Some(spool) = spool {
        spool.drain()?;
    }
    Ok(exit)
}

/// Takes a backup of a cluster of raft-tui nodes.
pub(crate) async fn save(
    session: Session,
    arguments: &SnapshotArguments,
    out: &mut dyn Write,
    end: &ShutdownSignal,
) -> anyhow::Result<Exit> {
    let SnapshotCommand::Save(arguments) = &arguments.what else { return Ok(Exit::Success) };
    let SaveArguments { file, force, via, endpoints, output, .. } = arguments;
    let taken_at_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let spool = Spool::new(file)?;
    let spec = BackupSpec {
        file: &spool.file(),
        overwrite: *force,
        via: *via,
        timeout: endpoints.timeout_or_default(),
        taken_at_s,
    };
    let saved = tokio::select! {
        saved = session.backups.save(spec) => saved,
        () = end.requested() => anyhow::bail!("interrupted; no backup was taken"),
    };
    let backup = saved.map_err(|error| match error {
        BackupError::Exists => {
            let message = "the file already exists; choose another name, or add --force";
            anyhow::Error::from(io::Error::new(io::ErrorKind::AlreadyExists, message))
                .context(format!("writing {}", file.display()))
        }
        BackupError::File(error) => ClusterError::Stores(error).into(),
        BackupError::Refused(refused) => match refused.code {
            RefusalCode::AccessDenied => anyhow::Error::from(NotAllowed(refused.message.into())),
            _ => UnreachableError(format!("no backup was taken: {}", refused.message)).into(),
        },
    })?;
    spool.drain()?;
    print_summary(&backup, file, output.output, out)
}

/// Runs `snapshot inspect` or `snapshot restore`, which need no cluster.
pub(crate) fn run(arguments: &SnapshotArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    match &arguments.what {
        SnapshotCommand::Save(_) => Ok(Exit::Success),
        SnapshotCommand::Inspect { file, depth, output } => inspect(file, *depth, output.output, out),
        SnapshotCommand::Restore(arguments) => restore(arguments, out),
    }
}

fn inspect(file: &Path, depth: Option<u8>, output: Output, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let spool = Spool::open(file)?;
    if let Some((opened, format)) = backup_usage::open(&spool.file()) {
        let usage = (format.inspect)(&opened, depth).with_context(|| format!("reading {}", file.display()))?;
        return backup_usage::print(&usage, file, output, out).map(|()| Exit::Success);
    }
    let backup = recovery::read_backup(&spool.file())?;
    if depth.is_some() {
        return Err(UsageError("--depth does not apply to a backup of raft-tui nodes".into()).into());
    }
    print_summary(&backup, file, output, out)
}

fn print_summary(backup: &Backup, file: &Path, output: Output, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let document = BackupDocument::of(backup, file);
    match output {
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&document)?)?,
        Output::Jsonl => writeln!(out, "{}", serde_json::to_string(&document)?)?,
        Output::Table => {
            let meta = &backup.snapshot;
            let BackupDocument { node, program, machine, summary, taken_at, cluster, checksum, .. } = &document;
            let lines = [
                ("file", document.file.clone()),
                ("cluster", format!("{} ({})", cluster.name, cluster.id)),
                ("taken", format!("{taken_at}, from {node}, raft-tui {program}")),
                (
                    "holds",
                    format!(
                        "{} (state machine {machine})",
                        if summary.is_empty() { "application state" } else { summary }
                    ),
                ),
                ("up to", format!("entry {} of term {}", document.index, document.term)),
                ("members", meta.configuration.to_string()),
                ("size", size(meta.size_bytes)),
                ("checksum", format!("{checksum} (verified)")),
            ];
            lines.iter().try_for_each(|(label, value)| writeln!(out, "{label:<10}{}", sanitize_str(value)))?;
        }
    }
    Ok(Exit::Success)
}

fn restore(arguments: &RestoreArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let RestoreArguments { file, data_dir, id, members, cluster, chaos } = arguments;
    let spool = Spool::open(file)?;
    if backup_usage::open(&spool.file()).is_some() {
        let message = format!("{} is another engine's backup; restore it with that engine's tools", file.display());
        return Err(io::Error::new(io::ErrorKind::InvalidData, message).into());
    }
    let backup = recovery::read_backup(&spool.file())?;
    let members = members.as_ref().map_or_else(|| vec![*id], |MemberIds(nodes)| nodes.clone());
    let options = RestoreOptions {
        storage: None,
        data_dir: data_dir.clone(),
        id: *id,
        members: members.clone(),
        cluster: cluster.clone(),
        chaos: *chaos,
    };
    let owner_change = OwnerChange::plan(data_dir, data_dir);
    recovery::restore(&backup, &options)?;
    if let Some(change) = owner_change {
        change.apply(out)?;
    }
    let name = sanitize_str(cluster.as_ref().unwrap_or(&backup.label.name));
    let last = backup.snapshot.last.index;
    writeln!(
        out,
        "created {id} of the new cluster {name} in {}, with everything up to entry {last}",
        data_dir.display()
    )?;
    writeln!(out, "client sessions are kept: a command applied before the backup is not applied again")?;
    if members.len() > 1 {
        let others: Vec<_> = members.iter().filter(|member| *member != id).map(ToString::to_string).collect();
        writeln!(out, "restore {} too, from copies of the same file and with the same --members", others.join(", "))?;
    }
    if *chaos {
        writeln!(
            out,
            "faults are allowed: restore every member with --chaos, and start it with --enable-chaos and a chaos token"
        )?;
    }
    print_start_command(*id, &members, &name, data_dir, out)
}

/// Prints the command that starts a node in its new data directory.
pub(super) fn print_start_command(
    id: NodeId,
    members: &[NodeId],
    cluster: &str,
    data_dir: &Path,
    out: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let peers: Vec<_> = members.iter().map(|member| format!("{}=HOST:PORT", member.0)).collect();
    writeln!(out, "start it with:")?;
    writeln!(
        out,
        "  raft-tui node --id {} --cluster {} --peers {} --listen HOST:PORT --control HOST:PORT --data-dir {}",
        id.0,
        shell_word(cluster),
        peers.join(","),
        shell_path(data_dir)
    )?;
    writeln!(
        out,
        "keep the node's TLS and token settings; in a node.toml, `id`, `cluster`, `peers` and `data-dir` must match"
    )?;
    Ok(Exit::Success)
}
