//! Explains why a certificate, a key or a handshake was refused. Nothing here decides on trust.

use std::io;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use rustls::{AlertDescription, CertificateError, Error};
use x509_parser::parse_x509_certificate;
use x509_parser::prelude::{GeneralName, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;

use super::Trust;
use crate::engine::polled::reading::SourceError;
use crate::model::{Cause, ConnectFailure};
use crate::util::text::sanitize_str;

const KEYS: &str = "ECDSA P-256, P-384 or P-521, Ed25519, or RSA with 2048 to 8192 bits";
const PIN: &str = "pass the server's own certificate as --tls-ca";
const SKIP: &str = "pass --tls-skip-verify";

const RSA_BITS: RangeInclusive<usize> = 2_048..=8_192;

/// Carries the verifier's explanation through rustls.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Rejection(pub(super) String);

pub(super) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    Some(parse_x509_certificate(der).ok()?.1)
}

/// Names the certificate's key if it is not supported.
fn unsupported_key(certificate: &X509Certificate<'_>) -> Option<String> {
    let key = certificate.public_key();
    if let Ok(PublicKey::RSA(rsa)) = key.parsed() {
        let bits = rsa.modulus.iter().skip_while(|byte| **byte == 0).count() * 8;
        return (!RSA_BITS.contains(&bits)).then(|| format!("RSA with {bits} bits"));
    }
    let curve = key.algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok());
    let id = curve.as_ref().unwrap_or(&key.algorithm.algorithm).to_id_string();
    let name = match id.as_str() {
        // P-256, P-384, P-521 and Ed25519.
        "1.2.840.10045.3.1.7" | "1.3.132.0.34" | "1.3.132.0.35" | "1.3.101.112" => return None,
        "1.3.132.0.33" => "ECDSA P-224",
        "1.3.132.0.10" => "ECDSA secp256k1",
        "1.2.840.10045.2.1" => "ECDSA with explicit curve parameters",
        "1.2.840.113549.1.1.10" => "RSA restricted to PSS",
        "1.2.840.10040.4.1" => "DSA",
        "1.3.101.113" => "Ed448",
        _ => return Some(format!("algorithm {id}")),
    };
    Some(name.to_owned())
}

fn weak_hash(certificate: &X509Certificate<'_>) -> Option<&'static str> {
    match certificate.signature_algorithm.algorithm.to_id_string().as_str() {
        "1.2.840.113549.1.1.4" => Some("MD5"),
        "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" => Some("SHA-1"),
        "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => Some("SHA-224"),
        _ => None,
    }
}

/// Explains why the private key for the client certificate `der` cannot be loaded.
pub(super) fn client_key(der: &[u8]) -> String {
    match parse(der).and_then(|it| unsupported_key(&it)) {
        Some(key) => format!("{key} is not supported; issue a client certificate with {KEYS}"),
        None => format!("the key is damaged or not supported; use {KEYS} and the exponent 65537"),
    }
}

/// Explains why the server's signature of the handshake cannot be verified.
pub(super) fn server_key(der: &[u8]) -> String {
    match parse(der).and_then(|it| unsupported_key(&it)) {
        Some(key) => format!("its key is not supported ({key}): {SKIP}, or reissue its certificate with {KEYS}"),
        None => "it signed the handshake with a key that does not match its certificate".to_owned(),
    }
}

pub(super) fn wrong_name(leaf: &X509Certificate<'_>, host: &str) -> String {
    let extension = leaf.subject_alternative_name().ok().flatten();
    let names = extension.iter().flat_map(|it| &it.value.general_names).filter_map(|name| match name {
        GeneralName::DNSName(name) => Some(sanitize_str(name)),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            Some(v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    });
    match names.take(3).collect::<Vec<_>>().join(", ") {
        names if names.is_empty() => format!("its certificate has no subjectAltName: reissue it for {host}, or {SKIP}"),
        names => format!(
            "its certificate is not valid for {host}: use a name or an address that it lists ({names}), or pass --tls-server-name"
        ),
    }
}

/// Looks for an unsupported algorithm among the presented certificates and their issuers.
fn unsupported_signature(chain: &[X509Certificate<'_>], trust: &Trust) -> Option<String> {
    let trusted: Vec<_> = trust.certificates.iter().filter_map(|der| parse(der)).collect();
    let is_issuer = |ca: &X509Certificate<'_>| chain.iter().any(|it| it.issuer().as_raw() == ca.subject().as_raw());
    let key = |ca: &X509Certificate<'_>| unsupported_key(ca).filter(|_| is_issuer(ca));
    let hash = || chain.iter().filter(|it| !is_self_signed(it)).find_map(weak_hash).map(str::to_owned);
    trusted.iter().find_map(key).or_else(|| chain.iter().find_map(key)).or_else(hash)
}

fn is_self_signed(certificate: &X509Certificate<'_>) -> bool {
    certificate.issuer().as_raw() == certificate.subject().as_raw()
}

pub(super) fn malformed() -> String {
    format!("its certificate is malformed: reissue it, or {SKIP}")
}

/// Explains why webpki found no chain for the certificates that the server sent, its own first.
pub(super) fn certificate(error: &webpki::Error, trust: &Trust, chain: &[X509Certificate<'_>]) -> String {
    use webpki::Error as E;
    let leaf = &chain[0];
    let untrusted = || {
        let ca = trust.source.as_ref().map_or_else(|| "a CA of this system".to_owned(), |it| format!("the CA of {it}"));
        if is_self_signed(leaf) {
            format!("its certificate is not signed by {ca}, but by itself: {PIN}, or {SKIP}")
        } else {
            format!("its certificate is not signed by {ca}: pass the CA of this cluster as --tls-ca")
        }
    };
    let which = match chain.iter().position(|certificate| !certificate.validity().is_valid()) {
        Some(depth @ 1..) => format!("its {}", super::chain::ca_name(&chain[depth])),
        _ => "its certificate".to_owned(),
    };
    match error {
        _ if leaf.version() == X509Version::V1 => {
            format!("its certificate is X.509 version 1: reissue it with a subjectAltName, or {SKIP}")
        }
        E::BadDer | E::BadDerTime | E::TrailingData(_) => malformed(),
        E::CertExpired { .. } | E::InvalidCertValidity => format!("{which} has expired: renew it on the server, with all others of its age. If the file is new, reload the server"),
        E::CertNotValidYet { .. } => format!("{which} is not valid yet: check this machine's clock"),
        E::RequiredEkuNotFoundContext(_) | E::EmptyEkuExtension => {
            "its certificate or intermediate CA does not allow server authentication: reissue it with extendedKeyUsage = serverAuth".into()
        }
        E::UnknownIssuer => untrusted(),
        E::CaUsedAsEndEntity if is_self_signed(leaf) => untrusted(),
        E::CaUsedAsEndEntity => format!("its certificate is marked as a CA: reissue it with CA:FALSE, or {PIN}"),
        E::EndEntityUsedAsCa => "its certificate is signed by one that is not marked as a CA: reissue it".into(),
        E::PathLenConstraintViolated => "its chain has more CAs than one of them allows (pathlen): reissue it".into(),
        E::NameConstraintViolation => "its certificate has a name that its CA's name constraints forbid: reissue it".into(),
        E::UnsupportedCriticalExtension => {
            format!("its certificate or intermediate CA has an unsupported critical extension: reissue it, or {SKIP}")
        }
        _ if let Some(algorithm) = unsupported_signature(chain, trust) => {
            format!("its CA's signature is not supported ({algorithm}): {PIN}")
        }
        // The second error means that a trusted CA has the issuer's name but another type of key.
        E::InvalidSignatureForPublicKey | E::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => untrusted(),
        E::UnsupportedSignatureAlgorithmContext(_) => {
            format!("its CA's signature algorithm is not supported: {PIN}")
        }
        _ => format!(
            "its certificate has an unsupported extension or breaks a constraint of its CA: check it with `openssl verify`, or {SKIP}"
        ),
    }
}

/// Explains a failed handshake. `if_closed` is set if the server asked for a client certificate.
pub(super) fn handshake(error: &io::Error, if_closed: Option<&str>) -> SourceError {
    let Some(error) = error.get_ref().and_then(|error| error.downcast_ref::<Error>()) else {
        return SourceError::new(
            ConnectFailure::Other,
            format!("the TLS handshake failed ({error}); if it does not use TLS, leave out `+tls`"),
        );
    };
    let message = match error {
        Error::InvalidCertificate(CertificateError::Other(rejection)) => rejection.0.to_string(),
        Error::AlertReceived(AlertDescription::InternalError) => {
            return SourceError::reported(Cause::HandshakeError, "it aborts the TLS handshake with an internal error");
        }
        Error::InvalidMessage(_) => "it does not use TLS: leave out `+tls`".to_owned(),
        Error::AlertReceived(AlertDescription::ProtocolVersion) => {
            "it supports neither TLS 1.2 nor 1.3: enable one of them on the server".to_owned()
        }
        Error::AlertReceived(_) if let Some(reason) = if_closed => reason.to_owned(),
        Error::AlertReceived(AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity)
        | Error::PeerIncompatible(_) => format!(
            "it offers no supported cipher suite or key: enable TLS 1.3, or ECDHE with AES-GCM or ChaCha20, allow the key \
             exchange X25519MLKEM768, X25519, P-256 or P-384, and use {KEYS}"
        ),
        Error::AlertReceived(AlertDescription::UnrecognisedName) => {
            "it has no certificate for this name: pass --tls-server-name".to_owned()
        }
        Error::AlertReceived(AlertDescription::NoApplicationProtocol) => {
            "it serves another protocol over TLS: check the port".to_owned()
        }
        Error::AlertReceived(alert) => format!("the TLS handshake failed with alert {}: see its log", u8::from(*alert)),
        _ => "the TLS handshake failed on an invalid message: check the port, and any proxy in between".to_owned(),
    };
    SourceError::new(ConnectFailure::Tls, message)
}
