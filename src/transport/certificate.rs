//! Inspects X.509 certificates, to warn before they expire (RFC 5280 §4.1.2.5) and to explain why a
//! node cannot use them.
//!
//! rustls makes the trust decision (see `tls.rs`), but its errors do not say which name, key usage
//! or algorithm is missing.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use x509_parser::oid_registry::{OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384};
use x509_parser::parse_x509_certificate;
use x509_parser::prelude::{GeneralName, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;

use crate::model::{Message, Setting, message};
use crate::util::text::{sanitize_str, utc};

/// Checks for defects that make a certificate unusable, such as an unsupported key type. Returns a
/// description to print after the certificate's file name.
pub(super) fn defect(der: &[u8]) -> Option<Message> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    let key = certificate.public_key();
    let curve = key.algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok());
    let has_unsupported_curve = key.algorithm.algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY
        && !curve.is_some_and(|curve| [OID_EC_P256, OID_NIST_EC_P384].contains(&curve));
    let has_unsupported_size =
        matches!(key.parsed(), Ok(PublicKey::RSA(key)) if !(2_040..=4_096).contains(&key.key_size()));
    let usage = certificate.extended_key_usage().ok().flatten().map(|usage| usage.value);
    let defect = if certificate.version() != X509Version::V3 {
        "is not an X.509 version 3 certificate; issue it with a subjectAltName, such as DNS:n1.raft-tui for node 1"
    } else if certificate.is_ca() {
        let (ca, own) = (Setting::NodeCa, Setting::NodeCertificate);
        return Some(message![
            "is the certificate of a CA; pass it as ",
            ca,
            ", and a certificate that it signed as ",
            own
        ]);
    } else if has_unsupported_curve || has_unsupported_size {
        "has an unsupported key type; use ECDSA P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits"
    } else if usage.is_some_and(|usage| !usage.client_auth) {
        "does not allow client authentication; issue it with extendedKeyUsage = serverAuth, clientAuth"
    } else if usage.is_some_and(|usage| !usage.server_auth) {
        "does not allow server authentication; issue it with extendedKeyUsage = serverAuth, clientAuth"
    } else {
        return None;
    };
    Some(defect.into())
}

/// Formats the DNS names of a certificate for an error message. Returns "none" if there are none.
pub(super) fn dns_names(der: &[u8]) -> String {
    let list = || {
        let (_, certificate) = parse_x509_certificate(der).ok()?;
        let names = certificate.subject_alternative_name().ok()??.value.general_names.iter();
        let names = names.filter_map(|name| if let GeneralName::DNSName(name) = name { Some(*name) } else { None });
        Some(sanitize_str(&names.collect::<Vec<_>>().join(", ")))
    };
    list().filter(|names| !names.is_empty()).unwrap_or_else(|| "none".to_owned())
}

/// Returns a hash of the issuer's name and key id, which distinguishes two CAs with the same name.
#[cfg(feature = "console")]
pub(crate) fn issuer_hash(der: &[u8]) -> Option<u64> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    let key_id = certificate.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        x509_parser::prelude::ParsedExtension::AuthorityKeyIdentifier(authority) => {
            Some(authority.key_identifier.as_ref()?.0)
        }
        _ => None,
    });
    Some(xxhash_rust::xxh3::xxh3_64(&[certificate.issuer().as_raw(), key_id.unwrap_or_default()].concat()))
}

/// Expiry warnings start in the last quarter of a certificate's lifetime, but at most this many
/// days before it expires.
const WARNING_DAYS: u64 = 30;

const DAY_SECONDS: u64 = 86_400;

/// A certificate's expiry time as a Unix timestamp. It is displayed as a UTC date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Expiry {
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
    pub(crate) fn from_der(certificate: &[u8]) -> Option<Self> {
        Self::of(&parse_x509_certificate(certificate).ok()?.1)
    }

    pub(crate) fn of(certificate: &X509Certificate<'_>) -> Option<Self> {
        let start = certificate.validity().not_before.timestamp();
        let end = certificate.validity().not_after.timestamp();
        Some(Self { last_second: end.try_into().ok()?, lifetime_seconds: end.abs_diff(start) })
    }

    /// Returns the expiry time in seconds since 1970.
    pub(crate) const fn seconds(self) -> u64 {
        self.last_second
    }

    /// Returns the time at which expiry warnings start, in seconds since 1970.
    pub(crate) fn renew_at(self) -> u64 {
        self.last_second.saturating_sub((self.lifetime_seconds / 4).min(WARNING_DAYS * DAY_SECONDS))
    }

    /// Returns the number of whole days until expiry, which is negative after expiry.
    pub(crate) const fn days_left(self, now_seconds: u64) -> i64 {
        self.last_second.cast_signed().saturating_sub(now_seconds.cast_signed()).div_euclid(DAY_SECONDS.cast_signed())
    }

    /// Returns an expiry warning for the certificate in `file` once [`Self::renew_at`] has passed.
    /// The warning ends with the text `remedy`.
    pub(crate) fn warning(self, file: &Path, now_seconds: u64, remedy: &str) -> Option<String> {
        let file = file.display();
        if let Some(since) = now_seconds.checked_sub(self.seconds() + 1) {
            let ago = format_days(since / DAY_SECONDS);
            return Some(format!(
                "the certificate in {file} has expired: it was valid until {self} ({ago} ago); {remedy}"
            ));
        }
        let left = (self.seconds() - now_seconds) / DAY_SECONDS;
        let soon = || format!("the certificate in {file} expires on {self} ({} left); {remedy}", format_days(left));
        (now_seconds > self.renew_at()).then(soon)
    }
}

fn format_days(count: u64) -> String {
    match count {
        0 => "less than a day".to_owned(),
        1 => "1 day".to_owned(),
        _ => format!("{count} days"),
    }
}
