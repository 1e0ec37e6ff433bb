//! Parses and validates the benchmark's command line.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Parser;

use crate::probe::ProbeNode;
use crate::systems::Kind;

const EXAMPLES: &str = "Examples:
  peers --rounds 1 --seconds 1 --clients 16              a short look at raft-tui alone
  peers --against etcd=/usr/bin/etcd --clients 64,256    against etcd
  peers --baseline ./raft-tui-0.1.0 --reads --failover   against an earlier build
  peers --against etcd=… --no-writes --slow-disk 5ms     only with a slow disk

The report goes to standard output, progress to standard error.";

/// Compare raft-tui with etcd and NATS JetStream on this machine, in one run
///
/// Each measurement gets a new cluster of real processes on loopback. All systems take turns within a round, and one load
/// generator drives them all. Stop whatever else runs on the machine.
#[derive(Clone, Debug, Parser)]
#[command(name = "peers", version, after_help = EXAMPLES, disable_help_subcommand = true)]
pub(crate) struct Options {
    /// The program raft-tui, a `dist` build of the same source
    #[arg(long, value_name = "PATH", default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/dist/raft-tui"))]
    pub(crate) raft_tui: PathBuf,

    /// Other systems: etcd=PATH,nats=PATH
    #[arg(long, value_name = "SYSTEMS", value_delimiter = ',')]
    pub(crate) against: Vec<Peer>,

    /// Other builds of raft-tui, such as the previous release; the report uses their file names
    #[arg(long, value_name = "PATHS", value_delimiter = ',')]
    pub(crate) baseline: Vec<PathBuf>,

    /// Also write to the probe: the same parts without Raft, an upper bound on this machine
    #[arg(long)]
    pub(crate) probe: bool,

    /// Numbers of clients, each with one operation in flight
    #[arg(long, value_name = "COUNTS", value_delimiter = ',', default_value = "1,64,256,1000", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub(crate) clients: Vec<u64>,

    /// Connections that the clients share
    #[arg(long, value_name = "COUNT", default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub(crate) connections: u64,

    /// How often everything is repeated
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=100))]
    pub(crate) rounds: u64,

    /// Duration of each measurement, after a warm-up of 1 s
    #[arg(long, value_name = "SECONDS", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub(crate) seconds: u64,

    /// Sizes of values
    #[arg(long, value_name = "SIZES", value_delimiter = ',', default_value = "256", value_parser = clap::value_parser!(u64).range(1..=65_536))]
    pub(crate) value_bytes: Vec<u64>,

    /// Nodes of each cluster: 3, 5 or 7
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=7))]
    pub(crate) nodes: u64,

    /// Leave out the writes as fast as possible
    #[arg(long, conflicts_with_all = ["open_loop", "overload", "watched"])]
    pub(crate) no_writes: bool,

    /// Also write at 50 % and 80 % of the most that each system reached
    #[arg(long)]
    pub(crate) open_loop: bool,

    /// Also write with four times the clients with which each system reached most
    #[arg(long)]
    pub(crate) overload: bool,

    /// Also write to raft-tui while a console is attached
    #[arg(long)]
    pub(crate) watched: bool,

    /// Also measure the CPU time that a console adds at this many writes per second [default: 10000]
    #[arg(long, value_name = "RATE", num_args = 0..=1, default_missing_value = "10000", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub(crate) console_cost: Option<u64>,

    /// Also read, linearizably; from raft-tui also by lease
    #[arg(long)]
    pub(crate) reads: bool,

    /// Also write while each sync of a disk takes longer by this time, such as 5ms; needs strace
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    pub(crate) slow_disk: Option<Duration>,

    /// Also count syncs for each write; needs strace
    #[arg(long)]
    pub(crate) syncs: bool,

    /// Also count system calls and context switches for each write; needs perf, and mostly root
    #[arg(long)]
    pub(crate) system_calls: bool,

    /// Also kill leaders, this many for each system, with timers as shipped and with equal ones [default: 5]
    #[arg(long, value_name = "KILLS", num_args = 0..=1, default_missing_value = "5")]
    pub(crate) failover: Option<u64>,

    /// Also write this many keys, then restart all nodes, restart a follower, and replace one
    #[arg(long, value_name = "COUNTS", value_delimiter = ',')]
    pub(crate) restart_keys: Vec<u64>,

    /// Also follow speed, memory and disk over this many writes [default: 2000000]
    #[arg(long, value_name = "WRITES", num_args = 0..=1, default_missing_value = "2000000", value_parser = clap::value_parser!(u64).range(10..))]
    pub(crate) growth: Option<u64>,

    /// Also write to raft-tui while it takes and sends snapshots of this many keys
    #[arg(long, value_name = "COUNT")]
    pub(crate) snapshot_keys: Option<u64>,

    /// Also measure the CPU time of a cluster without clients, for this long [default: 60]
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "60", value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub(crate) idle: Option<u64>,

    /// Also compare the library that is built into this program with raft-rs and openraft, in memory
    #[arg(long)]
    pub(crate) in_memory: bool,

    /// Write report.md and report.json to this directory
    #[arg(long, value_name = "DIR")]
    pub(crate) report: Option<PathBuf>,

    /// Where the nodes keep their data: a directory on a disk, not in memory
    #[arg(long, value_name = "DIR", default_value = "/var/tmp")]
    pub(crate) data_dir: PathBuf,

    #[command(subcommand)]
    pub(crate) role: Option<Role>,
}

/// What the bench starts itself as.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Role {
    #[command(hide = true)]
    ProbeNode(ProbeNode),
}

impl Options {
    /// Rejects invalid combinations of options.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        ensure!(self.nodes % 2 == 1, "--nodes {}: use 3, 5 or 7", self.nodes);
        ensure!(
            self.raft_tui.is_file(),
            "there is no program {}: run `cargo build --profile dist`, or name one with --raft-tui",
            self.raft_tui.display()
        );
        let mut names = BTreeSet::new();
        for program in &self.baseline {
            ensure!(program.is_file(), "--baseline {} is not a file: name a raft-tui executable", program.display());
            ensure!(
                names.insert(program.file_name()),
                "--baseline {}: another baseline has the same file name; rename one of them",
                program.display()
            );
        }
        for peer in &self.against {
            ensure!(
                peer.program.is_file(),
                "there is no program {}: run benches/peers/fetch.sh, which gets {}",
                peer.program.display(),
                peer.kind.name()
            );
        }
        Ok(())
    }
}

/// A system to compare against, as given to `--against`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) kind: Kind,
    pub(crate) program: PathBuf,
}

impl FromStr for Peer {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let (name, path) = text.split_once('=').context("write etcd=PATH or nats=PATH")?;
        let kind = match name {
            "etcd" => Kind::Etcd,
            "nats" => Kind::Nats,
            other => anyhow::bail!("unknown system `{other}`: use etcd or nats"),
        };
        Ok(Self { kind, program: path.into() })
    }
}

fn milliseconds(text: &str) -> anyhow::Result<Duration> {
    let number = text.strip_suffix("ms").unwrap_or_default();
    let ms: u64 = number.parse().context("write it in milliseconds, such as 5ms")?;
    ensure!((1..=1_000).contains(&ms), "use 1ms to 1000ms");
    Ok(Duration::from_millis(ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(arguments: &[&str]) -> Result<Options, clap::Error> {
        Options::try_parse_from(std::iter::once(&"peers").chain(arguments))
    }

    #[test]
    fn against_option_parses_system_names_and_program_paths() {
        let options = parse(&["--against", "etcd=/a/etcd,nats=/b/nats-server"]).expect("it is right");
        let kinds: Vec<_> = options.against.iter().map(|peer| peer.kind).collect();
        assert_eq!(kinds, [Kind::Etcd, Kind::Nats]);
        assert_eq!(options.against[1].program, PathBuf::from("/b/nats-server"));
        assert!(parse(&["--against", "zookeeper=/a"]).is_err());
        assert!(parse(&["--against", "etcd"]).is_err());
    }

    #[test]
    fn slow_disk_option_requires_positive_milliseconds() {
        assert_eq!(parse(&["--slow-disk", "5ms"]).expect("it is right").slow_disk, Some(Duration::from_millis(5)));
        assert!(parse(&["--slow-disk", "5"]).is_err());
        assert!(parse(&["--slow-disk", "0ms"]).is_err());
    }

    #[test]
    fn nodes_option_rejects_even_count_and_suggests_odd_ones() {
        let options = parse(&["--nodes", "4"]).expect("it parses");
        assert!(options.check().expect_err("4 is refused").to_string().contains("use 3, 5 or 7"));
    }
}
