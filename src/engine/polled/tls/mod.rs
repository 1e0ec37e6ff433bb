//! The TLS 1.2 and 1.3 client for external engines. It verifies servers by host name.

mod chain;
mod inspection;
mod names;
mod reasons;
#[cfg(test)]
mod tests;
mod trust;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use rustls::client::ResolvesClientCert;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::{ClientConfig, InconsistentKeys, SignatureScheme};
use tokio_rustls::TlsConnector;

pub(super) use self::inspection::inspect;
pub(in crate::engine) use self::names::OtherNames;
pub(super) use self::names::lists_name;
pub(crate) use self::trust::Trust;
use self::trust::Verifier;
use super::certificate::{Inspector, ServerCertificate};
use super::reading::SourceError;
use crate::model::ConnectFailure;
use crate::transport::certificate::Expiry;
use crate::transport::net::Wire;
use crate::transport::tls::{self, TlsError};
use crate::util::secrets;

/// The trusted CAs and an optional client certificate.
#[derive(Clone, Debug)]
pub struct ClientTls {
    /// The name that the server's certificate must match. Defaults to the host that is dialed.
    pub server_name: Option<String>,
    /// The paths of the CA, the client certificate and its key.
    pub(in crate::engine) files: [Option<PathBuf>; 3],
    /// `None` if any server certificate is accepted.
    trust: Option<Arc<Trust>>,
    /// Whether any server has replied to a request with these settings.
    was_accepted: Arc<AtomicBool>,
    certificate: Option<Arc<CertifiedKey>>,
}

/// A rustls resolver that supplies the client certificate, and records whether the server requested
/// it.
#[derive(Debug)]
struct Offer {
    certificate: Option<Arc<CertifiedKey>>,
    was_asked: AtomicBool,
}

impl ResolvesClientCert for Offer {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.was_asked.store(true, Ordering::Relaxed);
        self.certificate.clone()
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// A connection whose handshake is complete on our side.
pub(in crate::engine) struct Secured {
    pub(in crate::engine) wire: Wire,
    pub(super) certificate: Option<ServerCertificate>,
    /// The error to report if the server closes the connection right after the handshake. That is
    /// how a TLS 1.3 server rejects a client.
    pub(in crate::engine) if_closed: Option<&'static str>,
}

const NO_CERTIFICATE: &str = "it requires a client certificate: pass --tls-cert and --tls-key";
const REJECTED_CERTIFICATE: &str =
    "it rejects the client certificate: check that --tls-cert is signed by its CA and allows client authentication";
const EXPIRED_CERTIFICATE: &str =
    "it rejects the client certificate, which has expired: renew --tls-cert, with all others of its age";

impl ClientTls {
    /// Loads the CA certificates from `ca`. If given, `identity` contains the paths of the client
    /// certificate and its private key.
    pub fn load(ca: &Path, identity: Option<(&Path, &Path)>) -> Result<Self, TlsError> {
        Self::new(Some(Trust::from_path("--tls-ca", ca)?), identity)
    }

    /// Like [`Self::load`]. Without `trust`, servers are not verified.
    pub(crate) fn new(trust: Option<Trust>, identity: Option<(&Path, &Path)>) -> Result<Self, TlsError> {
        let certificate = identity.map(|(cert, key)| load_identity(cert, key)).transpose()?;
        let (cert, key) = identity.map(|(cert, key)| (cert.to_owned(), key.to_owned())).unzip();
        let files = [trust.as_ref().and_then(|trust| trust.path.clone()), cert, key];
        Ok(Self { server_name: None, files, trust: trust.map(Arc::new), was_accepted: Arc::default(), certificate })
    }

    pub(in crate::engine) const fn is_unverified(&self) -> bool {
        self.trust.is_none()
    }

    pub(super) fn note_accepted(&self) {
        self.was_accepted.store(true, Ordering::Relaxed);
    }

    pub(super) fn was_accepted(&self) -> bool {
        self.was_accepted.load(Ordering::Relaxed)
    }

    /// Performs the handshake with `host`, whose certificate may list one of `other_names` instead.
    pub(in crate::engine) async fn connect(
        &self,
        wire: Wire,
        host: &str,
        other_names: OtherNames,
        protocol: &[u8],
    ) -> Result<Secured, SourceError> {
        let host = self.server_name.as_deref().unwrap_or(host).trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| SourceError::new(ConnectFailure::Tls, format!("{host}: {error}")))?;
        let offer = Arc::new(Offer { certificate: self.certificate.clone(), was_asked: AtomicBool::new(false) });
        // A name that the user has given is the only valid one.
        let other_names = if self.server_name.is_some() { OtherNames::default() } else { other_names };
        let verifier = self
            .trust
            .clone()
            .map(|trust| Arc::new(Verifier { trust, other_names, cas: OnceLock::new(), expired: OnceLock::new() }));
        let mut config = match verifier.clone() {
            Some(verifier) => client_config(verifier),
            None => client_config(Arc::new(Inspector::default())),
        };
        config.alpn_protocols = vec![protocol.to_vec()];
        config.client_auth_cert_resolver = Arc::clone(&offer) as Arc<dyn ResolvesClientCert>;
        config.resumption = rustls::client::Resumption::disabled();
        let connected = TlsConnector::from(Arc::new(config)).connect(name, wire).await;
        let rejection = match &self.certificate {
            Some(own) if has_expired(own) => EXPIRED_CERTIFICATE,
            Some(_) => REJECTED_CERTIFICATE,
            None => NO_CERTIFICATE,
        };
        let if_closed = offer.was_asked.load(Ordering::Relaxed).then_some(rejection);
        let stream = connected.map_err(|error| {
            let error = reasons::handshake(&error, if_closed);
            match verifier.as_ref().and_then(|verifier| verifier.expired.get()) {
                Some(days) => SourceError {
                    failure: ConnectFailure::Expired { days_left: i32::try_from(*days).unwrap_or(i32::MIN) },
                    ..error
                },
                None => error,
            }
        })?;
        let chain = stream.get_ref().1.peer_certificates();
        let cas = verifier.and_then(|verifier| verifier.cas.get().cloned()).unwrap_or_default();
        let certificate = chain.and_then(|chain| ServerCertificate::parse(chain.first()?, cas, true));
        Ok(Secured { wire: Box::new(stream), certificate, if_closed })
    }
}

fn has_expired(own: &CertifiedKey) -> bool {
    let expiry = own.cert.first().and_then(|certificate| Expiry::from_der(certificate));
    expiry.is_some_and(|expiry| expiry.seconds() < UnixTime::now().as_secs())
}

fn client_config(verifier: Arc<dyn ServerCertVerifier>) -> ClientConfig {
    ClientConfig::builder_with_provider(tls::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions")
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth()
}

/// Loads a key in PKCS#8, PKCS#1 or SEC1 form. Like Go, it does not rely on the PEM label.
fn signing_key(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let forms = [PrivateKeyDer::Pkcs8(der.into()), PrivateKeyDer::Pkcs1(der.into()), PrivateKeyDer::Sec1(der.into())];
    forms.iter().find_map(|key| any_supported_type(key).ok())
}

fn load_identity(cert: &Path, key: &Path) -> Result<Arc<CertifiedKey>, TlsError> {
    let pem = secrets::read_external(key).map_err(|source| TlsError::Read { path: key.into(), source })?;
    let der = tls::parse_key(key, pem.as_bytes())?;
    let chain = tls::read_certificates(cert)?;
    let signer = signing_key(der.secret_der()).ok_or_else(|| TlsError::Read {
        path: key.into(),
        source: std::io::Error::other(reasons::client_key(&chain[0])),
    })?;
    let certified = CertifiedKey::new(chain, signer);
    // Fail only if the key does not match the certificate. Any other error means that rustls cannot
    // parse the certificate, as with X.509 version 1. The server may still accept it.
    if certified.keys_match() == Err(InconsistentKeys::KeyMismatch.into()) {
        let reason = "the key belongs to another certificate".to_owned();
        return Err(TlsError::KeyMismatch { cert: cert.into(), key: key.into(), reason });
    }
    Ok(Arc::new(certified))
}
