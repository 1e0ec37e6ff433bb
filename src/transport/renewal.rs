//! Reloads a running node's certificates when their files change, and warns before they expire.
//!
//! All files are read together, every two seconds. If they do not match (for example, one is half
//! written, or the key is still the old one), the previous certificates stay in use and an alarm
//! reports the problem until it is fixed. No alarm ever contains key material.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::{MissedTickBehavior, interval};

use super::alarm::AlarmKind;
use super::certificate::Expiry;
use super::tls::Tls;
use crate::raft::NodeId;
use crate::util::sync::lock;
use crate::util::text::sanitize_str;

/// How often the TLS files are checked for changes, in real time.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct Alarms {
    /// The alarm text if the certificate files have changed and cannot be used.
    unusable: Option<String>,
    /// A warning for each certificate that expires soon or has expired.
    expiring: Vec<String>,
}

/// Monitors the certificate files of one node.
#[derive(Debug)]
pub(crate) struct Renewal {
    tls: Arc<Tls>,
    node: NodeId,
    alarms: Mutex<Alarms>,
}

impl Renewal {
    /// Creates a monitor for certificates that were just loaded.
    pub(crate) fn new(tls: Arc<Tls>, node: NodeId) -> Self {
        let alarms = Alarms { unusable: None, expiring: tls.expiry_warnings(SystemTime::now()) };
        Self { tls, node, alarms: Mutex::new(alarms) }
    }

    /// Checks the certificate files for changes once. Blocks on disk I/O.
    pub(crate) fn poll(&self, now: SystemTime) {
        let renewed = self.tls.renew(self.node);
        if let Ok(true) = renewed {
            tracing::info!("certificates were renewed: new connections use them");
        }
        let unusable =
            |reason| format!("cannot use the changed certificate files, so the previous ones remain in use: {reason}");
        let unusable = renewed.err().map(|reason| sanitize_str(&unusable(reason)));
        let expiring = self.tls.expiry_warnings(now);
        let mut alarms = lock(&self.alarms);
        for alarm in expiring.iter().filter(|alarm| !alarms.expiring.contains(alarm)) {
            tracing::warn!("{alarm}");
        }
        match (&alarms.unusable, &unusable) {
            (previous, Some(reason)) if previous.as_ref() != Some(reason) => tracing::warn!("{reason}"),
            (Some(_), None) => tracing::info!("the certificate files can be used again"),
            _ => {}
        }
        *alarms = Alarms { unusable, expiring };
    }

    /// Returns the current certificate alarms. Each message includes a remedy.
    pub(crate) fn alarms(&self) -> Vec<(AlarmKind, String)> {
        let alarms = lock(&self.alarms);
        let unusable = alarms.unusable.iter().map(|text| (AlarmKind::Certificate, text.clone()));
        unusable.chain(alarms.expiring.iter().map(|text| (AlarmKind::CertificateExpiry, text.clone()))).collect()
    }

    /// Returns the earliest expiry time of the certificates in use.
    pub(crate) fn earliest_expiry(&self) -> Option<Expiry> {
        self.tls.earliest_expiry()
    }

    /// Returns the days until the earliest expiry of any certificate in use. Negative after expiry.
    pub(crate) fn days_left(&self) -> Option<i64> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        self.tls.earliest_expiry().map(|end| end.days_left(now))
    }

    /// Checks the files every [`POLL_INTERVAL`], forever. Must be called within a tokio runtime.
    pub(crate) async fn watch(self: Arc<Self>) -> Infallible {
        let mut ticks = interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            ticks.tick().await;
            let this = Arc::clone(&self);
            // Ignore a panic in `poll`. The files are polled again after the next interval.
            let _ = tokio::task::spawn_blocking(move || this.poll(SystemTime::now())).await;
        }
    }
}
