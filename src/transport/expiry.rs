//! Reads a certificate's expiry time (RFC 5280 §4.1.2.5), and builds the warning that it expires
//! soon.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use crate::util::text::utc;

/// Expiry warnings start in the last quarter of a certificate's lifetime, but at most this many
/// days before it expires.
pub const WARNING_DAYS: u64 = 30;

const DAY_SECONDS: u64 = 86_400;

/// The last second in which a certificate is valid, counted from 1970. Displayed as a UTC date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    last_second: u64,
    lifetime_seconds: u64,
}

impl fmt::Display for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = utc(Duration::from_secs(self.last_second));
        f.write_str(time.split('T').next().unwrap_or_default())
    }
}

impl Expiry {
    /// Reads the expiry time of a DER certificate. Returns `None` if the bytes cannot be parsed.
    #[must_use]
    pub fn of(certificate: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
        let start = certificate.validity().not_before.timestamp();
        let end = certificate.validity().not_after.timestamp();
        Some(Self { last_second: end.try_into().ok()?, lifetime_seconds: end.abs_diff(start) })
    }

    /// Returns the expiry time in seconds since 1970.
    #[must_use]
    pub const fn seconds(self) -> u64 {
        self.last_second
    }

    /// Returns the time at which expiry warnings start, in seconds since 1970.
    #[must_use]
    pub fn renew_at(self) -> u64 {
        self.last_second.saturating_sub((self.lifetime_seconds / 4).min(WARNING_DAYS * DAY_SECONDS))
    }

    /// Returns the number of whole days until expiry, which is negative after expiry.
    #[must_use]
    pub const fn days_left(self, now_seconds: u64) -> i64 {
        self.last_second.cast_signed().saturating_sub(now_seconds.cast_signed()).div_euclid(DAY_SECONDS.cast_signed())
    }

    /// Returns an expiry warning for the certificate in `file` once [`Self::renew_at`] has passed.
    /// The warning ends with the text `remedy`.
    #[must_use]
    pub fn warning(self, file: &Path, now_seconds: u64, remedy: &str) -> Option<String> {
        let file = file.display();
        if let Some(since) = now_seconds.checked_sub(self.seconds() + 1) {
            let ago = days(since / DAY_SECONDS);
            return Some(format!(
                "the certificate in {file} has expired: it was valid until {self} ({ago} ago); {remedy}"
            ));
        }
        let left = (self.seconds() - now_seconds) / DAY_SECONDS;
        let soon = || format!("the certificate in {file} expires on {self} ({} left); {remedy}", days(left));
        (now_seconds > self.renew_at()).then(soon)
    }
}

fn days(count: u64) -> String {
    match count {
        0 => "less than a day".to_owned(),
        1 => "1 day".to_owned(),
        _ => format!("{count} days"),
    }
}
