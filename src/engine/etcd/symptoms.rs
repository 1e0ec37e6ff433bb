//! Detects problems by comparing successive scrapes ("pages") of one member's metrics. It looks for
//! the same problems as etcd's own alert rules.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::read::PEERS_MAX;
use crate::engine::polled::prometheus;
use crate::model::Cause;
use crate::model::cluster_view::MEMBERS_MAX;
use crate::util::units::{duration, size};

/// A counter must rise across this many consecutive metrics pages to indicate a problem. A single
/// burst is thus ignored.
const PAGES: usize = 3;

const MANY_REQUESTS: f64 = 30.0;
const LARGE_REPLIES_BYTES: f64 = 1e7;
const DESCRIPTORS_FRACTION: f64 = 0.8;
const SLOW_COMMIT_SECONDS: f64 = 0.25;
/// A round trip counts as slow if it takes more than this fraction of the election timeout. With
/// etcd's defaults, that is 150 ms.
const ROUND_TRIP_FRACTION: f64 = 0.15;

/// The totals of a latency histogram: the sum of its samples, and their number.
#[derive(Clone, Copy, Debug, Default)]
struct Total {
    seconds: f64,
    count: f64,
}

impl Total {
    fn mean_since(self, before: Self) -> Option<f64> {
        (self.count > before.count).then(|| (self.seconds - before.seconds) / (self.count - before.count))
    }
}

#[derive(Debug, Default)]
struct Page {
    open_descriptors: f64,
    descriptor_limit: Option<f64>,
    resident_bytes: Option<u64>,
    is_defragmenting: bool,
    failed_proposals: f64,
    slow_requests: f64,
    client_bytes: f64,
    send_failures: BTreeMap<String, f64>,
    commits: Total,
    round_trips: BTreeMap<String, Total>,
    /// The peers to which this member has an open Raft connection.
    active: Vec<String>,
}

impl Page {
    fn parse(text: &str) -> Self {
        let mut page = Self::default();
        for sample in prometheus::samples(text) {
            let peer = |label| sample.label(label).unwrap_or_default().to_owned();
            let value = sample.value;
            if sample.name.starts_with("etcd_network_peer_")
                && page.send_failures.len().max(page.round_trips.len()) > PEERS_MAX
            {
                continue;
            }
            match sample.name {
                "process_open_fds" => page.open_descriptors = value,
                "process_max_fds" => page.descriptor_limit = Some(value),
                "process_resident_memory_bytes" => page.resident_bytes = sample.as_u64(),
                "etcd_disk_defrag_inflight" => page.is_defragmenting = value > 0.0,
                "etcd_server_proposals_failed_total" => page.failed_proposals = value,
                "etcd_network_client_grpc_sent_bytes_total" => page.client_bytes = value,
                "etcd_server_slow_apply_total" => page.slow_requests = value,
                "etcd_disk_backend_commit_duration_seconds_sum" => page.commits.seconds = value,
                "etcd_disk_backend_commit_duration_seconds_count" => page.commits.count = value,
                "etcd_network_peer_sent_failures_total" => *page.send_failures.entry(peer("To")).or_default() = value,
                "etcd_network_peer_round_trip_time_seconds_sum" => {
                    page.round_trips.entry(peer("To")).or_default().seconds = value;
                }
                "etcd_network_peer_round_trip_time_seconds_count" => {
                    page.round_trips.entry(peer("To")).or_default().count = value;
                }
                "etcd_network_active_peers" if value > 0.0 && page.active.len() < MEMBERS_MAX => {
                    page.active.push(peer("Remote"));
                }
                _ => {}
            }
        }
        page
    }
}

/// The recent metrics of one member.
#[derive(Debug, Default)]
pub(super) struct Symptoms {
    /// The latest samples, oldest first.
    pages: VecDeque<Page>,
    /// The latest round-trip time to each peer, in seconds. etcd takes a measurement only every 30
    /// s. Until a new one arrives, this holds the mean since the member started.
    round_trips: BTreeMap<String, f64>,
}

impl Symptoms {
    /// Adds a page of metrics, and returns the present problems with their evidence.
    pub(super) fn add(&mut self, text: &str, election_timeout: Duration) -> Vec<(Cause, String)> {
        let page = Page::parse(text);
        self.round_trips.retain(|peer, _| page.round_trips.contains_key(peer));
        for (peer, total) in &page.round_trips {
            let before = self.pages.back().and_then(|before| before.round_trips.get(peer).copied()).unwrap_or_default();
            self.round_trips.extend(total.mean_since(before).map(|seconds| (peer.clone(), seconds)));
        }
        self.pages.drain(..self.pages.len().saturating_sub(PAGES - 1));
        self.pages.push_back(page);
        self.problems(election_timeout)
    }

    /// Returns the total increase of a counter, if it rose in every recent sample.
    fn steady_rise(&self, counter: impl Fn(&Page) -> f64) -> Option<f64> {
        let values: Vec<_> = self.pages.iter().map(counter).collect();
        (values.len() == PAGES && values.is_sorted_by(|earlier, later| earlier < later))
            .then(|| values[PAGES - 1] - values[0])
    }

    fn problems(&self, election_timeout: Duration) -> Vec<(Cause, String)> {
        let mut found = Vec::new();
        let Some((oldest, page)) = self.pages.front().zip(self.pages.back()) else { return found };
        let time = |seconds: f64| duration((seconds * 1e6) as u64);
        if page.is_defragmenting {
            found.push((Cause::Defragmenting, "a defragmentation is in progress".to_owned()));
        }
        if let Some(limit) =
            page.descriptor_limit.filter(|limit| *limit > 0.0 && page.open_descriptors > limit * DESCRIPTORS_FRACTION)
        {
            found.push((
                Cause::FileDescriptors,
                format!("it uses {} of {limit} file descriptors", page.open_descriptors),
            ));
        }
        // Both ends of a slow link measure a slow round trip. Blame this member only if even its
        // fastest link is slow.
        let fastest = page.active.iter().filter_map(|peer| self.round_trips.get(peer).copied()).reduce(f64::min);
        if let Some(seconds) = fastest.filter(|seconds| *seconds > election_timeout.as_secs_f64() * ROUND_TRIP_FRACTION)
        {
            found.push((Cause::SlowNetwork, format!("a round trip to its nearest peer takes {}", time(seconds))));
        }
        let commit =
            page.commits.mean_since(oldest.commits).filter(|_| page.commits.count > oldest.commits.count + 1.0);
        if let Some(seconds) = commit.filter(|seconds| *seconds > SLOW_COMMIT_SECONDS) {
            found.push((Cause::SlowCommits, format!("a backend commit takes {}", time(seconds))));
        }
        // Slow health checks also count toward `slow_requests`, so report the problem only if there
        // is evidence of client load.
        let is_from_clients =
            |count: &f64| *count >= MANY_REQUESTS || page.client_bytes - oldest.client_bytes > LARGE_REPLIES_BYTES;
        if let Some(count) = self.steady_rise(|page| page.slow_requests).filter(is_from_clients) {
            let memory =
                page.resident_bytes.map(|bytes| format!(", and it uses {} of memory", size(bytes))).unwrap_or_default();
            found.push((Cause::SlowRequests, format!("{count} recent requests took too long{memory}")));
        }
        if let Some(count) = self.steady_rise(|page| page.failed_proposals) {
            found.push((Cause::FailedProposals, format!("{count} recent proposals have failed")));
        }
        // Ignore send failures to peers that were recently disconnected.
        for peer in page.active.iter().filter(|peer| self.pages.iter().all(|page| page.active.contains(peer))) {
            if let Some(count) = self.steady_rise(|page| page.send_failures.get(peer).copied().unwrap_or(0.0)) {
                found.push((
                    Cause::SendFailures,
                    format!("{count} recent messages to the connected member {peer} have failed"),
                ));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds `Symptoms` one metrics page per value, and returns the causes found after the last
    /// page. Each page is `lines` with `$` replaced by the value, plus two connected peers, `a` and
    /// `b`.
    fn causes(lines: &str, values: &[u32]) -> Vec<Cause> {
        let peers = "etcd_network_active_peers{Remote=\"a\"} 1\netcd_network_active_peers{Remote=\"b\"} 1\n";
        let mut symptoms = Symptoms::default();
        let mut found = Vec::new();
        for value in values {
            found = symptoms.add(&format!("{peers}{}", lines.replace('$', &value.to_string())), Duration::from_secs(1));
        }
        found.into_iter().map(|(cause, _)| cause).collect()
    }

    #[test]
    fn etcd_failure_counters_are_reported_only_while_steadily_rising() {
        for (line, cause) in [
            ("etcd_server_proposals_failed_total $", Cause::FailedProposals),
            ("etcd_server_slow_apply_total $", Cause::SlowRequests),
            ("etcd_network_peer_sent_failures_total{To=\"a\"} $", Cause::SendFailures),
        ] {
            assert_eq!(causes(line, &[1, 50, 90]), [cause]);
            for values in [[90, 90, 90], [1, 90, 90], [90, 1, 2]] {
                assert_eq!(causes(line, &values), []);
            }
        }
        assert_eq!(causes("etcd_server_slow_apply_total $", &[1, 5, 9]), [], "health checks explain so few");
        assert_eq!(causes("etcd_network_peer_sent_failures_total{To=\"down\"} $", &[1, 5, 9]), []);
    }

    #[test]
    fn send_failures_during_a_restart_are_ignored() {
        let lines = "etcd_network_active_peers{Remote=\"c\"} $\netcd_network_peer_sent_failures_total{To=\"c\"} $\n";
        assert_eq!(causes(lines, &[0, 1, 2]), []);
        assert_eq!(causes(lines, &[0, 1, 2, 3]), [Cause::SendFailures]);
    }

    #[test]
    fn slow_network_is_reported_only_if_all_peer_round_trips_are_slow() {
        let name = "etcd_network_peer_round_trip_time_seconds";
        let link = |peer, sum| format!("{name}_sum{{To=\"{peer}\"}} {sum}\n{name}_count{{To=\"{peer}\"}} $\n");
        let both = link("a", 0.4) + &link("b", 0.4);
        assert_eq!(causes(&both, &[1, 1]), [Cause::SlowNetwork]);
        assert_eq!(causes(&both, &[1, 2]), [], "the latest round trips were fast");
        assert_eq!(causes(&(link("a", 0.4) + &link("b", 0.001)), &[1]), []);
    }
}
