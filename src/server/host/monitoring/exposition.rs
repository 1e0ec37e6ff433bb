//! Renders a node's metrics in the `OpenMetrics` and Prometheus text formats.
//!
//! Names and units follow the Prometheus conventions: seconds, bytes and `_total`. The only labels
//! are the cluster, node, peer and message kind. No label derives from keys or clients, so
//! cardinality is bounded. A value that the node does not know is omitted, not reported as zero.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeGaugeValue, MetricEncoder, NoLabelSet, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::{Registry, Unit};

use crate::model::{NativeReport, RunState};
use crate::node::driver::Report;
use crate::node::meters::Histogram;
use crate::raft::{NodeId, Role, TICK_US};
use crate::server::control::port::NodeService as _;
use crate::server::control::protocol::NodeState;
use crate::server::host::memory::Memory;
use crate::server::host::service::HostedNode;
use crate::transport::certificate::Expiry;

/// The prefix of all metric names.
const PREFIX: &str = "raft_tui";

/// The data collected for one scrape.
#[derive(Debug)]
struct Scrape {
    state: NodeState,
    report: Option<Arc<Report>>,
    certificate: Option<Expiry>,
    memory: Option<Memory>,
}

/// A text format for metrics.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    OpenMetrics,
    /// The classic Prometheus text format, older than `OpenMetrics`. `promtool check metrics` and
    /// many agents expect it.
    Prometheus,
}

impl Format {
    /// Chooses the format for an `Accept` header. Without the header, the format is `OpenMetrics`,
    /// for backward compatibility.
    pub(super) fn accepted(header: Option<&str>) -> Self {
        let is_named = header.is_none_or(|types| types.to_ascii_lowercase().contains("application/openmetrics-text"));
        if is_named { Self::OpenMetrics } else { Self::Prometheus }
    }

    pub(super) const fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }
}

/// Renders the response body for one scrape.
pub(super) fn text(node: &HostedNode, cluster: &str, format: Format) -> Result<String, fmt::Error> {
    let cluster = cluster.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    let labels = [("node".into(), node.spec.id.to_string().into()), ("cluster".into(), cluster.into())];
    let mut registry = Registry::with_prefix_and_labels(PREFIX, labels.into_iter());
    let certificate = node.spec.renewal.as_ref().and_then(|renewal| renewal.earliest_expiry());
    registry.register_collector(Box::new(Scrape {
        state: node.node_state(),
        report: node.report(),
        certificate,
        memory: node.memory.memory(),
    }));
    let mut text = String::new();
    text::encode(&mut text, &registry)?;
    if format == Format::OpenMetrics {
        return Ok(text);
    }
    // Convert `OpenMetrics` to the Prometheus format, whose `# HELP` and `# TYPE` lines name a
    // counter with its `_total` suffix. The `# UNIT` and `# EOF` lines can stay, because Prometheus
    // reads them as comments.
    let counters = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" counter"));
    Ok(counters.fold(text.clone(), |text, name| text.replace(&format!(" {name} "), &format!(" {name}_total "))))
}

const fn seconds(us: u64) -> f64 {
    us as f64 / 1e6
}

/// A helper that encodes metric families one after another.
struct Metrics<'a>(DescriptorEncoder<'a>);

impl Metrics<'_> {
    fn family(
        &mut self,
        (name, help, unit): (&str, &str, Option<&Unit>),
        kind: MetricType,
        write: impl FnOnce(MetricEncoder<'_>) -> fmt::Result,
    ) -> fmt::Result {
        write(self.0.encode_descriptor(name, help, unit, kind)?)
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue + Copy) -> fmt::Result {
        self.family((name, help, None), MetricType::Gauge, |mut metric| metric.encode_gauge(&value))
    }

    fn gauge_of(&mut self, unit: &Unit, name: &str, help: &str, value: impl EncodeGaugeValue + Copy) -> fmt::Result {
        self.family((name, help, Some(unit)), MetricType::Gauge, |mut metric| metric.encode_gauge(&value))
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.family((name, help, None), MetricType::Counter, |mut metric| count(&mut metric, value))
    }

    /// Encodes one counter for each value of a label.
    fn counters<T: ToString>(
        &mut self,
        descriptor: (&str, &str, Option<&Unit>),
        label: &str,
        values: impl Iterator<Item = (T, u64)>,
    ) -> fmt::Result {
        self.family(descriptor, MetricType::Counter, |mut metric| {
            for (label_value, value) in values {
                count(&mut metric.encode_family(&[(label, label_value.to_string())])?, value)?;
            }
            Ok(())
        })
    }

    /// Encodes one gauge for each peer.
    fn gauges<V: EncodeGaugeValue>(
        &mut self,
        descriptor: (&str, &str, Option<&Unit>),
        values: impl Iterator<Item = (NodeId, V)>,
    ) -> fmt::Result {
        self.family(descriptor, MetricType::Gauge, |mut metric| {
            for (peer, value) in values {
                metric.encode_family(&[("peer", peer.to_string())])?.encode_gauge(&value)?;
            }
            Ok(())
        })
    }

    fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) -> fmt::Result {
        self.family((name, help, Some(&Unit::Seconds)), MetricType::Histogram, |mut metric| {
            buckets(&mut metric, histogram)
        })
    }
}

fn count(metric: &mut MetricEncoder<'_>, value: u64) -> fmt::Result {
    metric.encode_counter::<NoLabelSet, u64, f64>(&value, None)
}

fn buckets(metric: &mut MetricEncoder<'_>, histogram: &Histogram) -> fmt::Result {
    let bound = |us: Option<u64>| us.map_or(f64::INFINITY, seconds);
    let buckets: Vec<_> = histogram.buckets().map(|(us, count)| (bound(us), count)).collect();
    let count = buckets.iter().map(|(_, count)| count).sum();
    metric.encode_histogram::<NoLabelSet>(seconds(histogram.sum_us()), count, &buckets, None)
}

impl Collector for Scrape {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut metrics = Metrics(encoder);
        let is_running = self.state.run_state == RunState::Running;
        metrics.gauge(
            "running",
            "1 while the node is running, 0 while it is starting or after it has halted",
            u64::from(is_running),
        )?;
        metrics.gauge("alarms", "Number of active alarms on the node", self.state.alarms.len() as u64)?;
        if let Some(own) = self.state.own.as_ref().filter(|_| is_running) {
            role_and_membership(&mut metrics, own)?;
            log(&mut metrics, own)?;
            followers(&mut metrics, own, self.report.as_ref().map_or(&[], |report| &report.hindered))?;
            traffic(&mut metrics, own)?;
        }
        if let Some(disk) = self.state.environment.disk {
            metrics.gauge_of(
                &Unit::Bytes,
                "disk_free",
                "Free space on the file system of the data directory",
                disk.free_bytes,
            )?;
            metrics.gauge_of(
                &Unit::Bytes,
                "disk_size",
                "Size of the file system of the data directory",
                disk.total_bytes,
            )?;
        }
        if let Some(ends) = self.certificate {
            let help = "Earliest expiry time of the node's certificate, its chain and its CA";
            metrics.gauge_of(&Unit::Seconds, "certificate_expiry_timestamp", help, ends.seconds())?;
            let help = "Time at which the earliest-expiring certificate is due for renewal";
            metrics.gauge_of(&Unit::Seconds, "certificate_renewal_timestamp", help, ends.renew_at())?;
        }
        if let Some(memory) = self.memory {
            metrics.gauge_of(&Unit::Bytes, "memory_used", "Memory that the process uses", memory.used_bytes)?;
            let help = "Tightest memory limit of the process, its container and its machine";
            metrics.gauge_of(&Unit::Bytes, "memory_limit", help, memory.limit_bytes)?;
        }
        if let Some(report) = &self.report {
            sizes(&mut metrics, report)?;
            latencies(&mut metrics, report)?;
        }
        Ok(())
    }
}

/// Encodes the metrics for the node's role, term and membership.
fn role_and_membership(metrics: &mut Metrics<'_>, own: &NativeReport) -> fmt::Result {
    let status = &own.status;
    let members = &status.configuration;
    let is_leader = status.role == Role::Leader;
    metrics.gauge("is_leader", "1 if the node is the leader", u64::from(is_leader))?;
    metrics.gauge(
        "has_leader",
        "1 if the node knows the leader of its current term",
        u64::from(status.leader.is_some()),
    )?;
    let is_learner = members.learners().contains(&status.id);
    metrics.gauge("is_learner", "1 if the node is a learner, which has no vote", u64::from(is_learner))?;
    let help = "1 while the log may be incomplete and the node does not count towards a majority";
    metrics.gauge("is_quarantined", help, u64::from(status.quarantined))?;
    metrics.gauge("term", "The latest term that the node has seen", status.hard_state.current_term.0)?;
    metrics.gauge(
        "voters",
        "Number of voters in the latest configuration in the log",
        members.voters().len() as u64,
    )?;
    metrics.gauge(
        "learners",
        "Number of learners in the latest configuration in the log",
        members.learners().len() as u64,
    )?;
    metrics.gauge("is_joint", "1 while voters are being changed", u64::from(members.is_joint()))?;
    metrics.counter("elections", "Elections in which the node was a candidate", own.metrics.elections)
}

fn log(metrics: &mut Metrics<'_>, own: &NativeReport) -> fmt::Result {
    let status = &own.status;
    let measured = &own.metrics;
    metrics.gauge("last_log_index", "Index of the last entry in the log", status.last.index.0)?;
    metrics.gauge("durable_index", "Index of the last entry that is on the disk", status.durable.0)?;
    metrics.gauge("commit_index", "Index of the last entry that the node knows to be committed", status.commit.0)?;
    metrics.gauge("applied_index", "Index of the last entry that the state machine has applied", status.applied.0)?;
    metrics.gauge("snapshot_index", "Index of the last entry that the snapshot covers", status.snapshot.0)?;
    metrics.gauge_of(&Unit::Bytes, "log_memory", "Size of the log in memory", status.log_bytes)?;
    let age = seconds(measured.uncommitted_us.unwrap_or(0));
    metrics.gauge_of(&Unit::Seconds, "uncommitted_age", "How long the oldest entry has waited to be committed", age)?;
    let age = seconds(measured.unsynced_us.unwrap_or(0));
    metrics.gauge_of(&Unit::Seconds, "unsynced_age", "How long the oldest write has waited for the disk", age)
}

/// Returns how many more voters could fail before this leader loses its majority. A voter is
/// treated as already failed if it is unresponsive, if the leader does not count its
/// acknowledgements, or if it is `hindered`.
fn tolerated_failures(own: &NativeReport, hindered: &[NodeId]) -> u64 {
    let status = &own.status;
    let responsive =
        || status.peers.iter().filter(|peer| peer.counted && peer.silent_ticks <= 2 * own.election_timeout_ticks);
    let responds = |node: NodeId| node == status.id || responsive().any(|peer| peer.id == node);
    let is_up = |node: NodeId| responds(node) && !hindered.contains(&node);
    let voters = status.configuration.weakest(is_up);
    voters.iter().filter(|node| is_up(**node)).count().saturating_sub(voters.len() / 2 + 1) as u64
}

/// Encodes a leader's metrics about its followers.
fn followers(metrics: &mut Metrics<'_>, own: &NativeReport, hindered: &[NodeId]) -> fmt::Result {
    if own.status.role != Role::Leader {
        return Ok(());
    }
    let help = "On a leader: how many more voters can fail before writes stop";
    metrics.gauge("tolerated_failures", help, tolerated_failures(own, hindered))?;
    let peers = || own.status.peers.iter();
    let help = "On a leader: highest index that is replicated and durable on the follower";
    metrics.gauges(("peer_match_index", help, None), peers().map(|peer| (peer.id, peer.match_index.0)))?;
    let help = "On a leader: time since the last message from the follower";
    let silent = peers().map(|peer| (peer.id, seconds(peer.silent_ticks.saturating_mul(TICK_US))));
    metrics.gauges(("peer_silent", help, Some(&Unit::Seconds)), silent)
}

fn traffic(metrics: &mut Metrics<'_>, own: &NativeReport) -> fmt::Result {
    let kinds = || own.metrics.messages_by_kind.iter();
    let help = "Messages received from peers";
    metrics.counters(
        ("messages_received", help, None),
        "kind",
        kinds().map(|(kind, received, _)| (kind, *received)),
    )?;
    let help = "Messages sent to peers";
    metrics.counters(("messages_sent", help, None), "kind", kinds().map(|(kind, _, sent)| (kind, *sent)))?;
    let bytes = || {
        own.traffic
            .iter()
            .flat_map(|traffic| &traffic.peers)
            .filter(|peer| !own.status.configuration.has_removed(peer.id))
            .filter_map(|peer| Some((peer.id, peer.bytes?)))
    };
    let help = "Bytes received from a peer";
    let received = bytes().map(|(peer, (received, _))| (peer, received));
    metrics.counters(("peer_received", help, Some(&Unit::Bytes)), "peer", received)?;
    let help = "Bytes sent to a peer";
    metrics.counters(("peer_sent", help, Some(&Unit::Bytes)), "peer", bytes().map(|(peer, (_, sent))| (peer, sent)))
}

fn sizes(metrics: &mut Metrics<'_>, report: &Report) -> fmt::Result {
    metrics.gauge_of(&Unit::Bytes, "state", "Size that a snapshot would have now", report.sizes.state_bytes)?;
    if let Some(bytes) = report.sizes.headroom_bytes {
        let help = "Free space beyond a snapshot and the reserve; below 0, there is no room for more data";
        metrics.gauge_of(&Unit::Bytes, "disk_headroom", help, bytes)?;
    }
    if let Some(bytes) = report.sizes.memory_headroom_bytes {
        let help = "How much the state can grow in memory; below 0, there is no room for more data";
        metrics.gauge_of(&Unit::Bytes, "memory_headroom", help, bytes)?;
    }
    Ok(())
}

fn latencies(metrics: &mut Metrics<'_>, report: &Report) -> fmt::Result {
    let latencies = &report.histograms;
    metrics.histogram("disk_sync", "Time to write and sync a batch of writes", &latencies.sync)?;
    metrics.histogram("commit", "On a leader: time from proposal to commit", &latencies.commit)?;
    metrics.histogram("apply", "On a leader: time from proposal to apply", &latencies.apply)?;
    let help = "On a leader: heartbeat round-trip time";
    metrics.family(("heartbeat_round_trip", help, Some(&Unit::Seconds)), MetricType::Histogram, |mut metric| {
        for (peer, histogram) in &latencies.round_trip {
            buckets(&mut metric.encode_family(&[("peer", peer.to_string())])?, histogram)?;
        }
        Ok(())
    })
}
