//! Reports on the certificates that servers present.

use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use serde::{Deserialize, Serialize};

use super::tls::lists_name;
use crate::transport::certificate::{Expiry, issuer_hash};

#[derive(Clone, Debug)]
pub(super) struct ServerCertificate {
    ends: Expiry,
    /// The CAs of its chain, if that was verified.
    cas: Vec<CaExpiry>,
    lists_host: bool,
    issuer: u64,
}

#[derive(Clone, Debug)]
pub(super) struct CaExpiry {
    /// The certificate's description in messages.
    pub(super) name: String,
    pub(super) ends: Expiry,
}

/// The state of a certificate at the time of a reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CertificateStatus {
    /// The days until the first certificate of the chain expires, or a negative number if it has.
    pub days_left: i64,
    /// The date of the first certificate that is due for renewal, or else of the first to expire.
    pub expiry_date: String,
    pub is_renewal_due: bool,
    /// The CA that has that date, or `None` if the server's own certificate has it.
    #[serde(default)]
    pub ca: Option<String>,
    /// Whether the certificate is valid for the host that was dialed.
    pub lists_host: bool,
    /// A hash of the issuer's name and key ID.
    #[serde(default)]
    pub issuer: u64,
}

impl ServerCertificate {
    pub(super) fn parse(der: &[u8], cas: Vec<CaExpiry>, lists_host: bool) -> Option<Self> {
        Some(Self { ends: Expiry::from_der(der)?, cas, lists_host, issuer: issuer_hash(der)? })
    }

    pub(super) fn status(&self) -> CertificateStatus {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let mut earliest = self.ends;
        let mut reported = self.ends;
        let mut reported_ca = None;
        for ca in &self.cas {
            earliest = earliest.min(ca.ends);
            // A short-lived certificate that is renewed in time must not hide a CA that is not.
            if (now <= ca.ends.renew_at(), ca.ends) < (now <= reported.renew_at(), reported) {
                reported = ca.ends;
                reported_ca = Some(ca.name.clone());
            }
        }
        CertificateStatus {
            days_left: earliest.days_left(now),
            expiry_date: reported.to_string(),
            is_renewal_due: now > reported.renew_at(),
            ca: reported_ca,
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
        let certificate = self.ca.clone().unwrap_or_else(|| format!("{purpose} certificate"));
        self.is_renewal_due.then(|| format!("its {certificate} {verb} on {}", self.expiry_date))
    }
}

/// A verifier that records the certificate and accepts it unchecked. No data may be sent on its
/// connections, unless the user has turned verification off.
#[derive(Debug, Default)]
pub(super) struct Inspector {
    pub(super) seen: OnceLock<ServerCertificate>,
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
        // Nothing is known about the names of a certificate that cannot be parsed.
        let lists_host = ParsedCertificate::try_from(certificate).is_err() || lists_name(certificate, name);
        if let Some(certificate) = ServerCertificate::parse(certificate, Vec::new(), lists_host) {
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
        crate::transport::tls::provider().signature_verification_algorithms.supported_schemes()
    }
}
