//! Reads when the leader last heard from each server, using `/v1/operator/autopilot/health`.
//!
//! When a server dies, Autopilot keeps reporting its last values, and lists it as healthy until
//! gossip detects the failure. For a live server, `LastContact` keeps changing because it has
//! nanosecond precision. A server therefore counts as alive only while that value changes.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use crate::engine::polled::json::go_duration;
use crate::engine::polled::progress::ReportedProgress;
use crate::model::Pace;
use crate::model::PeerContact;
use crate::util::time::ClusterDuration;

/// How old a value from autopilot can be when the console first sees it. Autopilot polls the
/// servers every 2 s, and the console polls autopilot every second.
const REPORT_AGE: Duration = Duration::from_secs(3);
const LOST_AFTER: Duration = Duration::from_secs(7);

struct Sample {
    last_contact: String,
    since: Instant,
    has_changed: bool,
}

#[derive(Default)]
pub(super) struct Autopilot {
    samples: BTreeMap<String, Sample>,
    pub(super) progress: ReportedProgress,
}

impl Autopilot {
    /// Processes one autopilot report, and returns the leader's contact with each server.
    pub(super) fn update(&mut self, servers: &[Value]) -> BTreeMap<String, PeerContact> {
        if servers.is_empty() {
            return BTreeMap::new();
        }
        let followers = servers.iter().filter(|server| server["Leader"] != true);
        self.progress.update(
            followers.filter_map(|it| Some((it["ID"].as_str()?.to_owned(), it["LastIndex"].as_u64()?))).collect(),
        );
        let mut before = std::mem::take(&mut self.samples);
        let mut contacts = BTreeMap::new();
        for server in servers {
            let Some((id, last_contact)) = server["ID"].as_str().zip(server["LastContact"].as_str()) else { continue };
            let sample = match before.remove(id) {
                Some(sample) if sample.last_contact == last_contact => sample,
                former => Sample {
                    last_contact: last_contact.to_owned(),
                    since: Instant::now(),
                    has_changed: former.is_some(),
                },
            };
            let reported = go_duration(last_contact).map(Duration::from_micros);
            let age = sample.since.elapsed() + reported.unwrap_or_default();
            let contact = if server["Leader"] == true {
                PeerContact::Within(ClusterDuration::ZERO)
            } else if age > LOST_AFTER || matches!(server["SerfStatus"].as_str(), Some("failed" | "left")) {
                PeerContact::Lost
            } else if sample.has_changed && reported.is_some() {
                PeerContact::Within(Pace::REAL.to_cluster(age + REPORT_AGE))
            } else {
                PeerContact::Pending
            };
            contacts.insert(id.to_owned(), contact);
            self.samples.insert(id.to_owned(), sample);
        }
        contacts
    }
}
