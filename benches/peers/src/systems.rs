//! The command lines and configuration of the systems under test.
//!
//! Each system uses its defaults, except for the settings needed to form a cluster that syncs
//! before it acknowledges. The report includes the full command line and configuration.

use std::path::{Path, PathBuf};

use serde::Serialize;

/// The kind of system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum Kind {
    RaftTui,
    Etcd,
    Nats,
    Probe,
}

impl Kind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::RaftTui => "raft-tui",
            Self::Etcd => "etcd",
            Self::Nats => "NATS",
            Self::Probe => "probe",
        }
    }

    /// Describes how the system's work differs from the others'. The report shows this with every
    /// ratio.
    pub(crate) const fn differs(self) -> &'static str {
        match self {
            Self::RaftTui => "a key-value store that keeps the newest value of each key in memory",
            Self::Etcd => "keeps all versions of each key (MVCC) in a B+ tree on disk (bbolt), and speaks gRPC",
            Self::Nats => "appends messages to a stream; has no linearizable reads, and does not look up keys",
            Self::Probe => "only syncs a log on a majority: a fixed leader, no state machine, none of Raft's rules",
        }
    }

    /// Returns whether the system supports linearizable reads.
    pub(crate) const fn reads(self) -> bool {
        !matches!(self, Self::Nats | Self::Probe)
    }

    /// Returns the flags that set an election timeout of 150 to 300 ms, with heartbeats and ticks
    /// of 10 ms. Returns `None` for NATS and the probe, which have no such flags.
    pub(crate) const fn equal_timers(self) -> Option<&'static [&'static str]> {
        match self {
            Self::RaftTui => Some(&["--election-timeout", "150ms", "--heartbeat", "10ms"]),
            Self::Etcd => Some(&["--election-timeout", "150", "--heartbeat-interval", "10"]),
            Self::Nats | Self::Probe => None,
        }
    }

    /// Returns the largest cluster size to benchmark. JetStream allows at most five replicas of a
    /// stream.
    pub(crate) const fn nodes_max(self) -> u64 {
        match self {
            Self::RaftTui | Self::Etcd | Self::Probe => 7,
            Self::Nats => 5,
        }
    }
}

/// Ports of a node on 127.0.0.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ports {
    pub(crate) clients: u16,
    pub(crate) peers: u16,
}

/// The ports and directories of a cluster's nodes. Node ids start at 1.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    pub(crate) dir: PathBuf,
    pub(crate) ports: Vec<Ports>,
}

impl Layout {
    pub(crate) fn ids(&self) -> std::ops::RangeInclusive<usize> {
        1..=self.ports.len()
    }

    pub(crate) fn client_address(&self, id: usize) -> String {
        format!("127.0.0.1:{}", self.ports[id - 1].clients)
    }

    pub(crate) fn client_addresses(&self) -> Vec<String> {
        self.ids().map(|id| self.client_address(id)).collect()
    }

    pub(crate) fn peer_address(&self, id: usize) -> String {
        format!("127.0.0.1:{}", self.ports[id - 1].peers)
    }

    /// Joins `text(id)` for all nodes with commas.
    fn each(&self, text: impl Fn(usize) -> String) -> String {
        self.each_but(&[], text)
    }

    fn each_but(&self, left_out: &[usize], text: impl Fn(usize) -> String) -> String {
        self.ids().filter(|id| !left_out.contains(id)).map(text).collect::<Vec<_>>().join(",")
    }

    fn data_dir(&self, id: usize) -> String {
        self.dir.join(format!("n{id}")).display().to_string()
    }

    /// Where a node of raft-tui writes its snapshots.
    pub(crate) fn snapshot_dir(&self, id: usize) -> PathBuf {
        Path::new(&self.data_dir(id)).join("snap")
    }

    /// Returns the path of a node's configuration file.
    pub(crate) fn config_path(&self, id: usize) -> PathBuf {
        self.dir.join(format!("n{id}.conf"))
    }
}

/// How a node starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// Start with an empty data directory in a new cluster.
    First,
    /// Restart with the existing data.
    Again,
    /// Start with an empty data directory as the replacement for the given member.
    InPlaceOf(usize),
}

/// The arguments with which a node starts.
pub(crate) fn arguments(kind: Kind, layout: &Layout, id: usize, start: Start) -> Vec<String> {
    match kind {
        Kind::RaftTui => raft_tui(layout, id, start),
        Kind::Etcd => etcd(layout, id, start),
        Kind::Probe => probe(layout, id),
        Kind::Nats => vec!["--config".to_owned(), layout.config_path(id).display().to_string()],
    }
}

fn raft_tui(layout: &Layout, id: usize, start: Start) -> Vec<String> {
    let pairs = [
        ("--id", id.to_string()),
        ("--cluster", "peers".to_owned()),
        match start {
            Start::InPlaceOf(old) => ("--join", layout.each_but(&[old, id], |id| layout.peer_address(id))),
            Start::First | Start::Again => ("--peers", layout.each(|id| format!("{id}={}", layout.peer_address(id)))),
        },
        ("--listen", layout.peer_address(id)),
        ("--control", layout.client_address(id)),
        ("--data-dir", layout.data_dir(id)),
    ];
    let flags = pairs.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]);
    let bootstrap = (start == Start::First).then(|| "--bootstrap".to_owned());
    std::iter::once("node".to_owned()).chain(flags).chain(bootstrap).collect()
}

fn probe(layout: &Layout, id: usize) -> Vec<String> {
    let addresses = layout.client_addresses().join(",");
    let data_dir = layout.data_dir(id);
    ["probe-node", "--id", &id.to_string(), "--addresses", &addresses, "--data-dir", &data_dir]
        .map(str::to_owned)
        .into()
}

fn etcd(layout: &Layout, id: usize, start: Start) -> Vec<String> {
    let (state, gone) = if let Start::InPlaceOf(old) = start { ("existing", vec![old]) } else { ("new", Vec::new()) };
    let (clients, peers) =
        (format!("http://{}", layout.client_address(id)), format!("http://{}", layout.peer_address(id)));
    let pairs = [
        ("--name", format!("n{id}")),
        ("--data-dir", layout.data_dir(id)),
        ("--listen-client-urls", clients.clone()),
        ("--advertise-client-urls", clients),
        ("--listen-peer-urls", peers.clone()),
        ("--initial-advertise-peer-urls", peers),
        ("--initial-cluster", layout.each_but(&gone, |id| format!("n{id}=http://{}", layout.peer_address(id)))),
        ("--initial-cluster-state", state.to_owned()),
        // By default, etcd refuses writes once its database exceeds 2 GiB. The recommended maximum
        // is 8 GiB.
        ("--quota-backend-bytes", (8_u64 << 30).to_string()),
        ("--logger", "zap".to_owned()),
        ("--log-level", "warn".to_owned()),
    ];
    pairs.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]).collect()
}

/// Returns the contents of a node's configuration file, or `None` if the system needs none.
pub(crate) fn config(kind: Kind, layout: &Layout, id: usize) -> Option<String> {
    if kind != Kind::Nats {
        return None;
    }
    let routes = layout.each(|id| format!("nats://{}", layout.peer_address(id)));
    Some(format!(
        "server_name: n{id}\n\
         listen: \"{}\"\n\
         cluster {{ name: peers, listen: \"{}\", routes: [{routes}] }}\n\
         jetstream {{ store_dir: \"{}\", sync_interval: always, max_file_store: 64GB }}\n",
        layout.client_address(id),
        layout.peer_address(id),
        layout.data_dir(id),
    ))
}

/// Returns the command line and configuration of a cluster's first node, as shown in the report.
pub(crate) fn settings(kind: Kind, program: &Path, nodes: u64) -> String {
    let ports = (1..=nodes as u16).map(|id| Ports { clients: 7_000 + id, peers: 7_100 + id }).collect();
    let layout = Layout { dir: "DIR".into(), ports };
    let name = program.file_name().unwrap_or_default().to_string_lossy();
    let line = format!("{name} {}", arguments(kind, &layout, 1, Start::First).join(" "));
    config(kind, &layout, 1).map_or_else(|| line.clone(), |config| format!("{line}\n\n{}", config.trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bootstrap_flag_is_passed_only_on_first_start() {
        let layout = Layout { dir: "DIR".into(), ports: vec![Ports { clients: 1, peers: 2 }] };
        let has_flag = |start| arguments(Kind::RaftTui, &layout, 1, start).contains(&"--bootstrap".to_owned());
        assert!(has_flag(Start::First) && !has_flag(Start::Again) && !has_flag(Start::InPlaceOf(2)));
    }

    #[test]
    fn reported_settings_include_sync_and_quota_options() {
        let nats = settings(Kind::Nats, Path::new("/x/nats-server"), 3);
        assert!(nats.starts_with("nats-server --config DIR/n1.conf\n"), "{nats}");
        assert!(nats.contains("sync_interval: always"), "{nats}");
        assert!(nats.contains("nats://127.0.0.1:7103]"), "{nats}");
        let etcd = settings(Kind::Etcd, Path::new("/x/etcd"), 3);
        assert!(etcd.contains("--quota-backend-bytes 8589934592"), "{etcd}");
        assert!(!etcd.contains("fsync") && !etcd.contains("heartbeat"), "these are as shipped: {etcd}");
    }
}
