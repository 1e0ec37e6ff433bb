//! The certificates of a running node: read again when their files change, with warnings before they expire.
//!
//! All files are read together, every two seconds. Files that do not fit together (one is half written, or the key is still
//! the old one) are not used: the previous ones stay in force, and an alarm says what is wrong until it is corrected.
//!
//! Kept true: a certificate is only used with its own key; no alarm contains any part of a key.
//! Not here: whether files fit together (`tls.rs`), when a certificate expires (`expiry.rs`).

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::{MissedTickBehavior, interval};

use super::alarm::AlarmKind;
use super::expiry::Ends;
use super::tls::Tls;
use crate::raft::NodeId;
use crate::util::sync::lock;
use crate::util::text::sanitize_str;

/// Real time between two checks of the files.
pub const LOOK_EVERY: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct Alarms {
    /// The changed files cannot be used.
    unusable: Option<String>,
    /// Certificates that expire soon or have expired.
    expiring: Vec<String>,
}

/// Watches over the certificates of one node.
#[derive(Debug)]
pub struct Renewal {
    tls: Arc<Tls>,
    node: NodeId,
    alarms: Mutex<Alarms>,
}

impl Renewal {
    /// Watches files that were just read.
    #[must_use]
    pub fn new(tls: Arc<Tls>, node: NodeId) -> Self {
        let alarms = Alarms { unusable: None, expiring: tls.endings(SystemTime::now()) };
        Self { tls, node, alarms: Mutex::new(alarms) }
    }

    /// Checks the files once. Blocks on the disk.
    pub fn look(&self, now: SystemTime) {
        let renewed = self.tls.renew(self.node);
        if let Ok(true) = renewed {
            tracing::info!("certificates were renewed: new connections use them");
        }
        let unusable =
            |why| format!("cannot use the changed certificate files, so the previous ones remain in use: {why}");
        let unusable = renewed.err().map(|why| sanitize_str(&unusable(why)));
        let expiring = self.tls.endings(now);
        let mut alarms = lock(&self.alarms);
        for alarm in expiring.iter().filter(|alarm| !alarms.expiring.contains(alarm)) {
            tracing::warn!("{alarm}");
        }
        match (&alarms.unusable, &unusable) {
            (former, Some(why)) if former.as_ref() != Some(why) => tracing::warn!("{why}"),
            (Some(_), None) => tracing::info!("the certificate files can be used again"),
            _ => {}
        }
        *alarms = Alarms { unusable, expiring };
    }

    /// What is wrong now or will be soon: a sentence each, with what to do.
    #[must_use]
    pub fn alarms(&self) -> Vec<(AlarmKind, String)> {
        let alarms = lock(&self.alarms);
        let unusable = alarms.unusable.iter().map(|text| (AlarmKind::Certificate, text.clone()));
        unusable.chain(alarms.expiring.iter().map(|text| (AlarmKind::CertificateExpiry, text.clone()))).collect()
    }

    /// When the first of the certificates in use expires.
    #[must_use]
    pub fn first_end(&self) -> Option<Ends> {
        self.tls.first_end()
    }

    /// Days until the first of the certificates in use ends, negative afterwards.
    #[must_use]
    pub fn days_left(&self) -> Option<i64> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        self.tls.first_end().map(|end| end.days_left(now))
    }

    /// Checks the files every [`LOOK_EVERY`], for ever. Must be called within a tokio runtime.
    pub async fn watch(self: Arc<Self>) -> Infallible {
        let mut ticks = interval(LOOK_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            ticks.tick().await;
            let this = Arc::clone(&self);
            // A check that panicked has ended the process, or the next one makes up for it.
            let _ = tokio::task::spawn_blocking(move || this.look(SystemTime::now())).await;
        }
    }
}
