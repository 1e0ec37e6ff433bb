//! The flags that decide when a figure becomes a finding.

use std::time::Duration;

use clap::Args;

use super::commands::time;
use crate::model::{Bounds, Limits, values};
use crate::util::time::ClusterDuration;

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Thresholds")]
pub struct Thresholds {
    /// WARNING threshold for replication lag, in entries
    #[arg(long, value_name = "ENTRIES")]
    pub lag_warning: Option<u64>,

    /// CRITICAL threshold for replication lag, in entries
    #[arg(long, value_name = "ENTRIES")]
    pub lag_critical: Option<u64>,

    /// WARNING threshold for how long a node is unreachable from the leader or this command
    #[arg(long, value_name = "TIME", value_parser = cluster_time)]
    pub seen_warning: Option<ClusterDuration>,

    /// CRITICAL threshold for how long a node is unreachable from the leader or this command
    #[arg(long, value_name = "TIME", value_parser = cluster_time)]
    pub seen_critical: Option<ClusterDuration>,

    /// Warn if a certificate expires within this many days [default: a quarter of its lifetime, at most 30]
    #[arg(long, value_name = "DAYS")]
    pub certificate_warning: Option<u16>,

    /// Warn only if p99 disk sync latency exceeds this [default: 500ms, or a median of a tenth of the election timeout]
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub sync_warning: Option<Duration>,

    /// Warn if free disk space is below this, in MiB or with a unit [default: 1GiB]
    #[arg(long, value_name = "MIB", value_parser = free_space)]
    pub disk_warning: Option<u64>,

    /// Warn if a node's clock offset exceeds this [default: 500ms]
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub clock_warning: Option<Duration>,
}

/// The thresholds of `check` for the other commands, where the number of nodes is optional.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Thresholds")]
pub struct LimitArguments {
    /// Expected number of nodes
    #[arg(long, value_name = "NODES", value_parser = clap::value_parser!(u64).range(1..))]
    pub expect: Option<u64>,

    #[command(flatten)]
    pub thresholds: Thresholds,
}

fn cluster_time(text: &str) -> Result<ClusterDuration, values::ValueError> {
    values::duration(text.trim()).map(ClusterDuration::from_micros)
}

/// Parses a size into bytes. A number without a unit is in MiB.
fn free_space(text: &str) -> Result<u64, values::ValueError> {
    text.parse::<u32>().map(|mib| u64::from(mib) << 20).or_else(|_| values::size(text))
}

impl Thresholds {
    pub(crate) fn limits(&self, members: Option<u64>) -> Limits {
        Limits {
            members,
            lag: Bounds { warning: self.lag_warning, critical: self.lag_critical },
            seen: Bounds { warning: self.seen_warning, critical: self.seen_critical },
            certificate_days: self.certificate_warning.map(i64::from),
            sync: self.sync_warning,
            free_bytes: self.disk_warning,
            clock: self.clock_warning,
        }
    }
}

impl LimitArguments {
    pub(crate) fn limits(&self) -> Limits {
        self.thresholds.limits(self.expect)
    }
}
