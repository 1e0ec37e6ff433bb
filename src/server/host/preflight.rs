//! The checks that run before a node starts, covering its members, listen addresses, data directory
//! and cluster identity.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::{fs, io};

use super::{HostError, external_store, permissions};
use crate::model::{Advice, Message, Pace, Setting, message};
use crate::node::driver::HaltReason;
use crate::raft::{Configuration, NodeId, Options, Ticks};
use crate::server::NodeConfig;
use crate::server::control::tokens::Tokens;
use crate::storage::blockers::{Blocker, REMOVED_BY_CLUSTER};
use crate::storage::fence::{self, FenceRecord};
use crate::storage::files::OsFiles;
use crate::storage::{Identity, StorageError, holds_a_store, is_empty_data_dir};
use crate::transport::address::is_loopback;
use crate::transport::cluster_id;
use crate::util::durable;
use crate::util::text::sanitize_str;

/// The maximum number of members in a cluster.
const MEMBERS_MAX: usize = 25;

/// The name of the file that marks a node as removed from its cluster. It contains the reason.
pub(super) const REMOVED: &str = Blocker::Removed.file_name();

/// The name of the file that marks a node as halted by a safety violation. The file describes the
/// violation. It stays until an operator deletes it.
const HALTED: &str = Blocker::Halted.file_name();

/// Reads the file that holds a node's identity, term and vote from its data directory.
pub(super) fn fence_record(data_dir: &Path) -> Option<FenceRecord> {
    fence::peek(&OsFiles, &data_dir.join("fence"))
}

/// Returns the identity of the node that owns a data directory, for any kind of store.
pub(super) fn identity(data_dir: &Path) -> Option<Identity> {
    let from_fence = |FenceRecord { cluster, node, configuration, .. }| Identity { cluster, node, configuration };
    fence_record(data_dir).map(from_fence).or_else(|| external_store::identity(data_dir))
}

/// Fails if `--peers` matches neither the cluster's initial members nor its current ones. The flag
/// does not change the membership, which comes from the log. But a mismatch suggests that the
/// operator has made a mistake.
pub(super) fn check_listed_members(
    data_dir: &Path,
    listed: &[NodeId],
    initial: &Configuration,
    found: Configuration,
) -> Result<(), StorageError> {
    if listed.is_empty() || found.members().is_empty() || listed == initial.members() || listed == found.members() {
        return Ok(());
    }
    let wanted = Configuration::new(listed.iter().copied());
    Err(StorageError::OtherMembers { path: data_dir.to_owned(), found, wanted })
}

/// Returns the settings that all nodes must share in order to elect leaders promptly and reach the
/// same state.
pub(super) fn common_settings(config: &NodeConfig, options: &Options, machine: &str) -> Vec<(String, String)> {
    let ms = |ticks: Ticks| format!("{} ms", ticks * 10);
    let Pace { cluster, real } = config.pace;
    let pace = if cluster == real { "real".to_owned() } else { format!("{cluster}/{real}") };
    let settings = [
        ("--pace", pace),
        ("an election timeout of", ms(options.election_timeout_ticks)),
        ("heartbeats every", ms(options.heartbeat_ticks)),
        ("lease reads", if options.leases { "on" } else { "off" }.to_owned()),
        ("the state machine", machine.to_owned()),
    ];
    settings.map(|(name, value)| (name.to_owned(), value)).into()
}

/// Fails if `--peers` leaves out this node. That is right for a node that was added later, which only
/// its data can show, so the directory must be checked first.
fn check_listed(config: &NodeConfig) -> Result<(), HostError> {
    if !config.peers.is_empty() && !config.peers.contains_key(&config.id) {
        let id = config.id;
        let problem = message![Setting::Peers, " does not include {id}"];
        return Err(HostError::Members(message![
            problem,
            ": list all members, including this node",
            Advice::PeersExample
        ]));
    }
    Ok(())
}

/// Checks the settings that are wrong whatever the data directory holds.
pub(super) fn check_settings(config: &NodeConfig) -> Result<(), HostError> {
    if config.listen == config.control && !config.listen.ends_with(":0") {
        let address = &config.listen;
        let message =
            message!["peers and consoles cannot both use {address}: use another port with ", Setting::Control];
        return Err(HostError::Members(message));
    }
    check_member_count(config.peers.len())
}

pub(super) fn check_member_count(count: usize) -> Result<(), HostError> {
    if count > MEMBERS_MAX {
        return Err(HostError::Members(format!("too many members ({count}): the limit is {MEMBERS_MAX}").into()));
    }
    Ok(())
}

/// Fails if other machines could connect without authentication or encryption, unless
/// `config.insecure` allows that. Returns whether the node is exposed in this way.
pub(super) fn check_exposure(config: &NodeConfig) -> Result<bool, HostError> {
    let missing = match (&config.tls, &config.token_file) {
        (None, None) => "has neither encryption nor authentication",
        (None, Some(_)) => "has no encryption",
        (Some(_), None) => "has no authentication",
        (Some(_), Some(_)) => return Ok(false),
    };
    match [&config.listen, &config.control].into_iter().find(|address| !is_loopback(address)) {
        None => Ok(false),
        Some(_) if config.insecure => Ok(true),
        Some(address) => Err(HostError::Exposed { address: address.clone(), missing }),
    }
}

/// Records in the data directory that the node was removed from its cluster, and why.
pub(super) fn record_removal(data_dir: &Path, message: &str) {
    // In this order, so that `unblock` never finds the mark without the file that protects it.
    for (name, text) in [(REMOVED_BY_CLUSTER, ""), (REMOVED, message)] {
        if let Err(error) = durable::replace(&data_dir.join(name), durable::PRIVATE, text.as_bytes()) {
            // Without the mark, a restarted node learns of its removal only from its peers.
            tracing::warn!(%error, "cannot record the node's removal in its data directory");
        }
    }
}

/// Stores the evidence of a safety violation, so that a restart by a supervisor does not erase it.
pub(super) fn record_violation(data_dir: &Path, evidence: &str) {
    if let Err(error) = durable::replace(&data_dir.join(HALTED), durable::PRIVATE, format!("{evidence}\n").as_bytes()) {
        tracing::error!(%error, "the evidence of the violation could not be stored");
    }
}

/// Refuses to start a node that has halted on a safety violation.
fn check_not_halted(data_dir: &Path) -> Result<(), HostError> {
    let path = data_dir.join(HALTED);
    if !path.exists() {
        return Ok(());
    }
    let evidence = fs::read_to_string(&path).unwrap_or_else(|error| format!("the evidence cannot be read: {error}"));
    let message = format!(
        "this node halted on a safety violation ({}). It may hold the only copy of acknowledged writes: read \"When a node halts\" \
         in docs/operating/backup.md before you run `{}`",
        sanitize_str(evidence.trim()),
        Blocker::Halted.command(data_dir)
    );
    Err(HostError::Halted { message: message.into(), reason: HaltReason::Violation })
}

/// Inspects the data directory without modifying it, and returns the node's cluster ID and initial
/// membership. The ID is `None` if the node is joining a cluster whose ID it does not know yet.
pub(super) fn resolve_cluster(config: &NodeConfig) -> Result<(Option<u128>, Configuration), HostError> {
    let path = &config.data_dir;
    check_data_dir(path)?;
    let is_empty = is_empty_data_dir(path);
    if !is_empty {
        permissions::check_writable(path)?;
    }
    if let Ok(message) = fs::read_to_string(path.join(REMOVED)) {
        return Err(HostError::Halted { message: sanitize_str(&message).into(), reason: HaltReason::Removed });
    }
    check_not_halted(path)?;
    let is_external = path.join(external_store::FILE).exists();
    let is_other_kind = if config.storage.is_some() { holds_a_store(path) } else { is_external };
    if is_other_kind {
        return Err(dir_error(
            path,
            "was created with another kind of storage: use the same one, or join as a new node",
        ));
    }
    if let Some(record) = identity(path) {
        let chaos = cluster_id::allows_faults(record.cluster);
        if config.chaos && !chaos {
            return Err(HostError::NoChaos { path: path.clone() });
        }
        // The cluster ID was derived at bootstrap from the name and the members. Only the name is
        // checked here; the store checks the members.
        if config.cluster_id.is_none() && !cluster_id::has_name(record.cluster, &config.cluster) {
            return Err(HostError::OtherCluster { path: path.clone(), name: config.cluster.clone() });
        }
        // The store refuses the directory of another node.
        if record.node == config.id {
            check_listed(config)?;
        }
        return Ok((Some(config.cluster_id.unwrap_or(record.cluster)), record.configuration));
    }
    check_not_nested(path)?;
    // The file with the node's identity, term and vote is missing or unreadable. Continue as for a
    // new node. If the file is unreadable, opening the store will report that.
    let joins = !config.join.is_empty();
    if !config.bootstrap && !joins && is_empty {
        return Err(HostError::NotBootstrapped { path: path.clone() });
    }
    if path.exists() {
        permissions::check_writable(path)?;
    } else {
        durable::check_directory(path).map_err(|error| permissions::cannot_create(path, &error))?;
    }
    // An external store may be new although the directory holds other files.
    if is_empty || config.storage.is_some() {
        check_listed(config)?;
    }
    if joins {
        return Ok((config.cluster_id, Configuration::unknown()));
    }
    let mut listed: BTreeSet<_> = config.peers.keys().copied().collect();
    listed.insert(config.id);
    let members = Configuration::new(listed);
    let cluster = config.cluster_id.unwrap_or_else(|| cluster_id::derive(&config.cluster, &members, config.chaos));
    Ok((Some(cluster), members))
}

/// Fails if `path` is empty and its parent directory holds a node's data. The operator probably
/// configured `DIR/data` while the data is in `DIR`. Creating a node there could start a new, empty
/// cluster.
fn check_not_nested(path: &Path) -> Result<(), HostError> {
    let parent = durable::parent(path);
    if is_empty_data_dir(path) && identity(parent).is_some() {
        let parent = parent.display();
        return Err(dir_error(
            path,
            message!["is empty, but {parent} holds a node's data: set ", Setting::DataDir, " to {parent}"],
        ));
    }
    Ok(())
}

/// Rejects a monitoring port that other machines could read without TLS. Returns whether the port
/// needs TLS.
pub(super) fn check_monitoring(address: &str, insecure: bool, has_tls: bool) -> Result<bool, HostError> {
    let needs_tls = !is_loopback(address) && !insecure;
    if needs_tls && !has_tls {
        return Err(HostError::Exposed { address: address.to_owned(), missing: "nothing is encrypted" });
    }
    Ok(needs_tls)
}

/// Runs the startup checks without changing anything. A port that is in use is not an error,
/// because this node may already be running on it.
pub(crate) fn check(config: &NodeConfig) -> Result<(), HostError> {
    let config = &config.clone().resolve_bootstrap_once();
    let metrics = config.metrics.as_deref();
    check_settings(config)?;
    let insecure = check_exposure(config)?;
    config.token_file.as_deref().map(Tokens::read).transpose()?;
    if let Some(files) = &config.tls {
        files.load(config.id)?.check_now(config.id)?;
    }
    if let Some(address) = metrics {
        check_monitoring(address, insecure, config.tls.is_some())?;
        if !address.ends_with(":0") && (address == config.listen || address == config.control) {
            return Err(HostError::Members(message![
                "{address} is used twice: choose another port with ",
                Setting::Metrics
            ]));
        }
    }
    for (setting, address) in [
        (Setting::Listen, Some(&*config.listen)),
        (Setting::Control, Some(&*config.control)),
        (Setting::Metrics, metrics),
    ] {
        let Some(address) = address else { continue };
        if let Some(source) = TcpListener::bind(address).err().filter(|error| error.kind() != io::ErrorKind::AddrInUse)
        {
            return Err(HostError::Listen { address: address.to_owned(), setting, source });
        }
    }
    let path = &config.data_dir;
    match identity(path) {
        Some(record) if record.node != config.id => {
            let owner = format!("belongs to {}, not {}", record.node, config.id);
            Err(dir_error(path, message!["{owner}: check ", Setting::Id, " and ", Setting::DataDir]))
        }
        None if path.is_dir() && !is_empty_data_dir(path) && !holds_a_store(path) => {
            // A directory that cannot be read only seems to hold other files.
            permissions::check_writable(path)?;
            Err(dir_error(path, message!["contains other files: choose an empty directory with ", Setting::DataDir]))
        }
        None if holds_a_store(path) => {
            resolve_cluster(config)?;
            let message = format!(
                "{} is missing or cannot be read, so the node will not start; run it without --check to see what to do",
                path.join("fence").display()
            );
            Err(HostError::Halted { message: message.into(), reason: HaltReason::Corrupt })
        }
        _ => resolve_cluster(config).map(drop),
    }
}

fn dir_error(path: &Path, message: impl Into<Message>) -> HostError {
    HostError::DataDir { path: path.to_owned(), reason: message.into() }
}

/// Fails if the path exists but is not a directory, or is world-writable. Symbolic links are
/// followed.
pub(super) fn check_data_dir(path: &Path) -> Result<(), HostError> {
    let meta = match fs::metadata(path) {
        Ok(meta) => meta,
        Err(error) if error.kind() == io::ErrorKind::NotFound && !path.is_symlink() => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(dir_error(path, "is a dangling symbolic link: create its target directory"));
        }
        Err(error) => return Err(permissions::cannot_reach(path, &error)),
    };
    if !meta.is_dir() {
        return Err(dir_error(path, message!["is not a directory: choose another ", Setting::DataDir]));
    }
    if meta.mode() & 0o002 != 0 {
        return Err(dir_error(
            path,
            format!(
                "is writable by everyone: chmod 700 it, or use a directory below it, such as {}",
                path.join("data").display()
            ),
        ));
    }
    Ok(())
}

/// Kills this process with `SIGKILL`, without closing or writing anything, and without a core dump.
pub(super) fn kill_process() -> ! {
    tracing::warn!("crashing at the request of a console");
    // If the signal fails, fall back to exiting with the status of a killed process.
    let _ = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
    std::process::exit(137)
}
