//! Explains why a node cannot use a certificate. rustls makes the trust decision (see `tls.rs`),
//! but its errors do not say which name, key usage or algorithm is missing.

use x509_parser::oid_registry::{OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384};
use x509_parser::parse_x509_certificate;
use x509_parser::prelude::{GeneralName, X509Version};
use x509_parser::public_key::PublicKey;

use crate::util::text::sanitize_str;

/// If this certificate is unusable for every node, returns the reason. The text completes a
/// sentence that starts with the certificate's file name.
pub(super) fn defect(der: &[u8]) -> Option<&'static str> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    let key = certificate.public_key();
    let curve = key.algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok());
    let has_other_curve = key.algorithm.algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY
        && !curve.is_some_and(|curve| [OID_EC_P256, OID_NIST_EC_P384].contains(&curve));
    let has_other_size = matches!(key.parsed(), Ok(PublicKey::RSA(key)) if !(2_040..=4_096).contains(&key.key_size()));
    let usage = certificate.extended_key_usage().ok().flatten().map(|usage| usage.value);
    Some(if certificate.version() != X509Version::V3 {
        "is not an X.509 version 3 certificate; issue it with a subjectAltName, such as DNS:n1.raft-tui for node 1"
    } else if certificate.is_ca() {
        "is the certificate of a CA; pass it as --tls-ca, and a certificate that it signed as --tls-cert"
    } else if has_other_curve || has_other_size {
        "has an unsupported key type; use ECDSA P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits"
    } else if usage.is_some_and(|usage| !usage.client_auth) {
        "does not allow client authentication; issue it with extendedKeyUsage = serverAuth, clientAuth"
    } else if usage.is_some_and(|usage| !usage.server_auth) {
        "does not allow server authentication; issue it with extendedKeyUsage = serverAuth, clientAuth"
    } else {
        return None;
    })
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
#[cfg(feature = "engines")]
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
