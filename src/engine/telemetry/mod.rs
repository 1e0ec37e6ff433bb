//! Reads the telemetry that Vault, Nomad and Consul keep in memory. It needs no configuration, and
//! describes the last complete period of ten seconds.

pub(super) mod signals;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::Instant;

use super::EngineOptions;
use super::polled::Source as PolledSource;
use super::polled::http::Channel;
use super::polled::page::{Page, PeerValue};
use super::polled::reading::{SourceError, SourceReading};
use super::polled::token::BearerToken;
use super::polled::track::{SourceRole, SourceSpec};
use super::polled::{json, limits};
use crate::model::ConnectFailure;
use crate::model::cluster_view::MEMBERS_MAX;
use crate::model::signal::{Aggregation, Reading, SignalTable, Source, TELEMETRY, Value};
use crate::transport::net::BoxFuture;

const PERIOD_MS: u64 = 10_000;
/// The most gauges, counters or timers that are kept of one reply.
const SERIES_MAX: usize = 10_000;
/// The server's clock is known to within a second, so the next period is read this long after its end.
const MARGIN: Duration = Duration::from_millis(700);
/// A denied call appears in audit logs, so it is repeated rarely.
const DENIED_INTERVAL: Duration = Duration::from_mins(1);
/// A follower has a gap if the leader's calls to it cover less than this share of a period.
const COVERED_MIN: f64 = 0.7;

/// Where one product serves its telemetry.
pub(super) struct Endpoint {
    pub path: &'static str,
    pub table: &'static SignalTable,
    /// The error for a token that may not read it.
    pub needs: &'static str,
    /// The number of periods that are skipped while nothing is suspicious.
    pub skipped_periods: u32,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Metric {
    name: String,
    labels: Option<BTreeMap<String, String>>,
    value: f64,
    count: f64,
    sum: f64,
    min: f64,
    max: f64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Summary {
    /// The start of the period, as in `2026-01-02 15:04:05 +0000 UTC`.
    timestamp: String,
    #[serde(deserialize_with = "own_metrics")]
    gauges: Vec<Metric>,
    #[serde(deserialize_with = "own_metrics")]
    counters: Vec<Metric>,
    #[serde(deserialize_with = "own_metrics")]
    samples: Vec<Metric>,
}

/// Parses a list of metrics without those about jobs, of which Nomad has seven for each task group.
fn own_metrics<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Metric>, D::Error> {
    let mut metrics = Vec::new();
    for text in Vec::<&RawValue>::deserialize(deserializer)? {
        let metric: Metric = serde_json::from_str(text.get()).map_err(D::Error::custom)?;
        if metric.label("job").is_none() {
            metrics.push(metric);
        }
        if metrics.len() > SERIES_MAX {
            return Err(D::Error::custom(format!("it has more than {SERIES_MAX} series")));
        }
    }
    Ok(metrics)
}

impl Metric {
    fn label(&self, name: &str) -> Option<&str> {
        self.labels.as_ref()?.get(name).map(String::as_str)
    }

    /// Returns the peer of a metric that `source` selects. Names begin with the product, and perhaps
    /// with the host. Old releases append the peer to the name.
    fn peer_if_selected(&self, source: &Source) -> Option<&str> {
        let (prefix, rest) = self.name.rsplit_once(source.metric)?;
        let has_labels =
            source.only.iter().all(|(name, values)| self.label(name).is_some_and(|it| values.contains(&it)));
        match source.peers.label() {
            _ if !prefix.ends_with('.') || !has_labels => None,
            Some(label) if rest.is_empty() => self.label(label),
            Some(_) => rest.strip_prefix('.'),
            None => rest.is_empty().then_some(""),
        }
    }
}

/// Joins the series that a source selects, for each peer.
fn select<'a>(metrics: impl Iterator<Item = &'a Metric>, source: &Source) -> BTreeMap<&'a str, Metric> {
    let mut by_peer = BTreeMap::<_, Metric>::new();
    for metric in metrics {
        let Some(peer) = metric.peer_if_selected(source) else { continue };
        if let Some(joined) = by_peer.get_mut(peer) {
            // A peer's series exists twice: with a label, and with the peer in its name.
            if peer.is_empty() {
                joined.value += metric.value;
                joined.count += metric.count;
                joined.sum += metric.sum;
                joined.min = joined.min.min(metric.min);
                joined.max = joined.max.max(metric.max);
            }
        } else if by_peer.len() < MEMBERS_MAX {
            by_peer.insert(peer, Metric { name: String::new(), labels: None, ..*metric });
        }
    }
    by_peer
}

impl Summary {
    fn began_ms(&self) -> Option<u64> {
        let (day, rest) = self.timestamp.split_once(' ')?;
        let time = OffsetDateTime::parse(&format!("{day}T{}Z", rest.split(' ').next()?), &Rfc3339).ok()?;
        u64::try_from(time.unix_timestamp()).ok()?.checked_mul(1_000)
    }

    fn period(&self, sum: f64, count: f64) -> Value {
        Value::Period { sum, count, span: Duration::from_millis(PERIOD_MS), id: self.began_ms().unwrap_or(1) }
    }

    /// Returns for each follower whether the leader could not call it for a part of the period. Most
    /// failed calls are not recorded, so there are fewer than the follower's latency explains.
    fn gaps(&self, source: &Source) -> BTreeMap<&str, bool> {
        let followers = select(self.samples.iter(), source);
        let Some(busiest) = followers.values().max_by(|one, other| one.count.total_cmp(&other.count)) else {
            return BTreeMap::new();
        };
        let period = PERIOD_MS as f64;
        let pause_ms = period / busiest.count;
        let has_gap = |calls: &Metric| calls.count * pause_ms + calls.sum < period * COVERED_MIN;
        followers.iter().map(|(peer, calls)| (*peer, has_gap(calls))).collect()
    }
}

impl Page for Summary {
    fn values(&self, source: &Source) -> Vec<PeerValue> {
        if source.aggregation == Aggregation::Gaps {
            let gaps = self.gaps(source).into_iter();
            return gaps.map(|(peer, has_gap)| (Some(peer.to_owned()), self.period(has_gap.into(), 1.0))).collect();
        }
        let mut selected = match source.aggregation {
            Aggregation::Gauge => select(self.gauges.iter(), source),
            _ => select(self.counters.iter().chain(&self.samples), source),
        };
        // Pipelined calls are timed even if they fail. Their times describe the follower only while its
        // heartbeats get through.
        if source.metric == signals::APPENDS.metric {
            let gaps = self.gaps(&signals::LINK);
            selected.retain(|peer, _| gaps.get(peer) == Some(&false));
        }
        // A counter is absent from a period in which nothing was counted.
        if matches!(source.aggregation, Aggregation::Sum | Aggregation::Count) && source.peers.label().is_none() {
            selected.entry("").or_default();
        }
        let mut values = Vec::new();
        for (peer, Metric { value, count, sum, min, max, .. }) in selected {
            let value = match source.aggregation {
                Aggregation::Gauge | Aggregation::Limited(_) | Aggregation::Gaps => {
                    self.period(value * source.scale, 1.0)
                }
                Aggregation::Sum | Aggregation::Mean | Aggregation::SparseMean => {
                    self.period(sum * source.scale, count)
                }
                Aggregation::Count => self.period(count, count),
                Aggregation::Least => self.period(min * source.scale * count, count),
                Aggregation::Above(bound) => self.period((max * source.scale >= bound).into(), 1.0),
            };
            values.push((source.peers.label().map(|_| peer.to_owned()), value));
        }
        values
    }
}

pub(super) struct Telemetry {
    endpoint: &'static Endpoint,
    channel: Channel,
    token: Arc<BearerToken>,
    /// The time from the start of the last call until the next period can be read.
    next_period: Duration,
    denied: Option<(SourceError, Instant)>,
}

impl Telemetry {
    pub(super) fn new(
        options: &EngineOptions,
        address: &str,
        endpoint: &'static Endpoint,
        token: Arc<BearerToken>,
    ) -> Self {
        let next_period = Duration::from_millis(PERIOD_MS);
        Self { endpoint, channel: json::channel(options, address), token, next_period, denied: None }
    }

    async fn read(&mut self) -> Result<SourceReading, SourceError> {
        if let Some((error, _)) = self.denied.as_ref().filter(|(_, at)| at.elapsed() < DENIED_INTERVAL) {
            return Err(error.clone());
        }
        let began = Instant::now();
        let Endpoint { path, table, needs, .. } = *self.endpoint;
        self.next_period = Duration::from_secs(2);
        let token = self.token.get();
        let reply =
            self.channel.get_with_token_within(path, token.as_ref(), limits::TELEMETRY, 2 * json::TIMEOUT).await?;
        self.next_period = Duration::from_millis(PERIOD_MS);
        // A standby of Vault redirects to the active member, and a sealed one has nothing to report.
        if reply.status.is_redirection() || reply.status.as_u16() == 503 {
            return Ok(SourceReading::default());
        }
        let summary: Summary = match reply.json_within(limits::TELEMETRY) {
            Err(error) if error.failure == ConnectFailure::Denied => {
                let error = SourceError { message: needs.to_owned(), ..error };
                return Err(self.denied.insert((error, began)).0.clone());
            }
            result => result?,
        };
        let mut reading = SourceReading { bytes: reply.received_bytes, ..SourceReading::default() };
        let gauge =
            |name| Some(select(summary.gauges.iter(), &signals::metric(name, Aggregation::Gauge)).remove("")?.value);
        if let [Some(allocations), Some(runs), Some(pauses)] =
            ["runtime.malloc_count", "runtime.total_gc_runs", "runtime.total_gc_pause_ns"].map(gauge)
        {
            reading.signals.push(Reading::Odometer([allocations, runs, pauses]));
            reading.signals.push(Reading::observed(signals::AGE, runs.min(signals::AGE_MAX)));
        }
        let age_ms = summary.began_ms().zip(reply.server_time_ms()).map(|(began, now)| now.saturating_sub(began));
        if let Some(age_ms) = age_ms {
            let left = Duration::from_millis(PERIOD_MS - age_ms % PERIOD_MS);
            self.next_period = began.elapsed() + left + MARGIN;
        }
        // A new process reports the period that is still running, whose counts are incomplete.
        if age_ms.is_none_or(|ms| ms >= PERIOD_MS) {
            reading.add_page(table, TELEMETRY, &summary);
        }
        Ok(reading)
    }
}

impl PolledSource for Telemetry {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: self.endpoint.path, provides: "slow disks, slow links and load", role: SourceRole::Details }
    }

    fn interval(&self) -> Duration {
        self.next_period + Duration::from_millis(PERIOD_MS) * self.endpoint.skipped_periods
    }

    fn close_interval(&self) -> Option<Duration> {
        Some(self.next_period)
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.read())
    }

    fn reset(&mut self) {
        self.channel.disconnect();
        self.next_period = Duration::from_secs(2);
    }
}

#[cfg(test)]
mod tests {
    use super::signals::{APPENDS, metric, timer};
    use super::*;

    fn summary(samples: &str) -> Summary {
        let text = format!(
            r#"{{"Timestamp": "1970-01-01 00:00:10 +0000 UTC", "Counters": [], "Samples": [{samples}],
                 "Gauges": [{{"Name": "consul.some.host.runtime.alloc_bytes", "Value": 7, "Labels": null}}]}}"#
        );
        serde_json::from_str(&text).unwrap()
    }

    fn period(peer: Option<&str>, sum: f64, count: f64) -> PeerValue {
        (peer.map(str::to_owned), Value::Period { sum, count, span: Duration::from_millis(PERIOD_MS), id: 10_000 })
    }

    #[test]
    fn names_match_with_any_prefix_and_a_peer_counts_once() {
        let page = summary(
            r#"{"Name": "vault.raft.replication.appendEntries.rpc", "Labels": {"peer_id": "a"}, "Count": 2, "Sum": 6},
               {"Name": "vault.raft.replication.appendEntries.rpc.a", "Count": 2, "Sum": 6},
               {"Name": "vault.raft.replication.heartbeat.a", "Count": 13, "Sum": 6},
               {"Name": "consul.raft.replication.heartbeat.b", "Count": 13, "Sum": 6},
               {"Name": "consul.raft.replication.appendEntries.rpc.b", "Count": 1, "Sum": 1}"#,
        );
        assert_eq!(page.values(&APPENDS), [period(Some("a"), 6_000.0, 2.0), period(Some("b"), 1_000.0, 1.0)]);
        assert_eq!(page.values(&metric("runtime.alloc_bytes", Aggregation::Gauge)), [period(None, 7.0, 1.0)]);
        assert_eq!(page.values(&metric("raft.apply", Aggregation::Sum)), [period(None, 0.0, 0.0)]);
        assert_eq!(
            page.values(&timer("raft.commitTime", Aggregation::Mean)),
            [],
            "a timer that did not run is unknown"
        );
    }

    #[test]
    fn time_to_append_is_unknown_for_a_follower_that_missed_heartbeats() {
        let page = summary(
            r#"{"Name": "x.raft.replication.appendEntries.rpc.slow", "Count": 3, "Sum": 9000},
               {"Name": "x.raft.replication.heartbeat.slow", "Count": 13, "Sum": 6},
               {"Name": "x.raft.replication.appendEntries.rpc.cut", "Count": 1, "Sum": 10000},
               {"Name": "x.raft.replication.appendEntries.rpc.healed", "Count": 20, "Sum": 7000},
               {"Name": "x.raft.replication.heartbeat.healed", "Count": 3, "Sum": 2}"#,
        );
        assert_eq!(page.values(&APPENDS), [period(Some("slow"), 9e6, 3.0)]);
    }

    #[test]
    fn follower_has_a_gap_only_if_its_latency_does_not_explain_its_few_calls() {
        let page = summary(
            r#"{"Name": "x.raft.replication.appendEntries.rpc.near", "Count": 200, "Sum": 200},
               {"Name": "x.raft.replication.appendEntries.rpc.far", "Count": 40, "Sum": 9000},
               {"Name": "x.raft.replication.appendEntries.rpc.gone", "Count": 90, "Sum": 90}"#,
        );
        let gaps = [("far", 0.0), ("gone", 1.0), ("near", 0.0)].map(|(peer, gap)| period(Some(peer), gap, 1.0));
        assert_eq!(page.values(&APPENDS.taking(Aggregation::Gaps)), gaps);
    }
}
