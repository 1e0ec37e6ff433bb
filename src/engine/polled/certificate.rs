//! Reports on the certificates that servers present.

use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use serde::{Deserialize, Serialize};

use crate::transport::certificate::{Expiry, issuer_hash};

#[derive(Clone, Copy, Debug)]
pub(super) struct ServerCertificate {
    ends: Expiry,
    lists_host: bool,
    issuer: u64,
}

/// The state of a certificate at the time of a reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CertificateStatus {
    /// The days until the certificate expires, or a negative number if it has expired.
    pub days_left: i64,
    pub expiry_date: String,
    pub is_renewal_due: bool,
    /// Whether the certificate is valid for the host that was dialed.
    pub lists_host: bool,
    /// A hash of the issuer's name and key ID.
    #[serde(default)]
    pub issuer: u64,
}

impl ServerCertificate {
    pub(super) fn parse(der: &[u8], lists_host: bool) -> Option<Self> {
        Some(Self { ends: Expiry::from_der(der)?, lists_host, issuer: issuer_hash(der)? })
    }

    pub(super) fn status(self) -> CertificateStatus {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        CertificateStatus {
            days_left: self.ends.days_left(now),
            expiry_date: self.ends.to_string(),
            is_renewal_due: now > self.ends.renew_at(),
            lists_host: self.lists_host,
            issuer: self.issuer,
        }
    }
}

impl CertificateStatus {
    /// Returns a warning if the certificate is due for renewal. `purpose` is a word such as
    /// `server`.
    pub(in crate::engine) fn warning(&self, purpose: &str) -> Option<String> {
        let verb = if self.days_left < 0 { "expired" } else { "expires" };
        self.is_renewal_due.then(|| format!("its {purpose} certificate {verb} on {}", self.expiry_date))
    }
}

/// A verifier that records the certificate and accepts it unchecked. No data may be sent on its
/// connections, unless the user has turned verification off.
#[derive(Debug, Default)]
pub(super) struct Inspector {
    pub(super) seen: OnceLock<ServerCertificate>,
    der: OnceLock<CertificateDer<'static>>,
}

impl Inspector {
    /// Whether the recorded certificate lists `host`.
    pub(super) fn lists(&self, host: &str) -> bool {
        let certificate = self.der.get().and_then(|der| ParsedCertificate::try_from(der).ok());
        certificate
            .zip(ServerName::try_from(host).ok())
            .is_some_and(|(certificate, name)| verify_server_name(&certificate, &name).is_ok())
    }
}

impl ServerCertVerifier for Inspector {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.der.get_or_init(|| certificate.clone().into_owned());
        let lists_host =
            !ParsedCertificate::try_from(certificate).is_ok_and(|parsed| verify_server_name(&parsed, name).is_err());
        if let Some(certificate) = ServerCertificate::parse(certificate, lists_host) {
            self.seen.get_or_init(|| certificate);
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        super::tls::algorithms::ALGORITHMS.supported_schemes()
    }
}
