//! The TLS 1.2 and 1.3 client for external engines. It verifies servers by host name.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustls::client::ResolvesClientCert;
use rustls::pki_types::ServerName;
use rustls::sign::CertifiedKey;
use rustls::{AlertDescription, CertificateError, ClientConfig, InconsistentKeys, SignatureScheme};
use tokio_rustls::TlsConnector;

use super::certificate::{Inspector, ServerCertificate};
use super::reading::SourceError;
use crate::model::{Cause, ConnectFailure};
use crate::transport::net::Wire;
use crate::transport::tls::{self, TlsError};

/// The trusted CAs and an optional client certificate.
#[derive(Clone, Debug)]
pub struct ClientTls {
    /// The name that the server's certificate must match. Defaults to the host that is dialed.
    pub server_name: Option<String>,
    /// The path of the CA file, followed by those of the client certificate and key if they are
    /// configured.
    pub(in crate::engine) files: Vec<PathBuf>,
    config: Arc<ClientConfig>,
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
    pub(super) if_closed: Option<&'static str>,
}

const NO_CERTIFICATE: &str = "it requires a client certificate: pass --tls-cert and --tls-key";
const REJECTED_CERTIFICATE: &str = "it rejects the client certificate: check that --tls-cert is signed by its CA, allows client authentication and has not expired";

impl ClientTls {
    /// Loads the CA certificates from `ca`. If given, `identity` contains the paths of the client
    /// certificate and its private key.
    pub fn load(ca: &Path, identity: Option<(&Path, &Path)>) -> Result<Self, TlsError> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let certified = |(cert, key): (&Path, &Path)| {
            let unfit = |message: rustls::Error| TlsError::KeyMismatch {
                cert: cert.into(),
                key: key.into(),
                reason: message.to_string(),
            };
            let signer = provider.key_provider.load_private_key(tls::read_key(key)?).map_err(unfit)?;
            let certified = CertifiedKey::new(tls::read_certificates(cert)?, signer);
            // Fail only if the key does not match the certificate. Any other error means that
            // rustls cannot parse the certificate, as with X.509 version 1. The server may still
            // accept it.
            match certified.keys_match() {
                Err(error @ rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => Err(unfit(error)),
                Ok(()) | Err(_) => Ok(Arc::new(certified)),
            }
        };
        let certificate = identity.map(certified).transpose()?;
        let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_root_certificates(tls::read_roots(ca)?)
            .with_no_client_auth();
        let files = [ca].into_iter().chain(identity.into_iter().flat_map(<[_; 2]>::from)).map(Path::to_owned).collect();
        Ok(Self { server_name: None, files, config: Arc::new(config), was_accepted: Arc::default(), certificate })
    }

    pub(super) fn note_accepted(&self) {
        self.was_accepted.store(true, Ordering::Relaxed);
    }

    pub(super) fn was_accepted(&self) -> bool {
        self.was_accepted.load(Ordering::Relaxed)
    }

    pub(in crate::engine) async fn connect(
        &self,
        wire: Wire,
        host: &str,
        protocol: &[u8],
    ) -> Result<Secured, SourceError> {
        let host = self.server_name.as_deref().unwrap_or(host).trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| SourceError::new(ConnectFailure::Tls, format!("{host}: {error}")))?;
        let offer = Arc::new(Offer { certificate: self.certificate.clone(), was_asked: AtomicBool::new(false) });
        let mut config = (*self.config).clone();
        config.alpn_protocols = vec![protocol.to_vec()];
        config.client_auth_cert_resolver = Arc::clone(&offer) as Arc<dyn ResolvesClientCert>;
        config.resumption = rustls::client::Resumption::disabled();
        let connected = TlsConnector::from(Arc::new(config)).connect(name, wire).await;
        let rejection = if self.certificate.is_some() { REJECTED_CERTIFICATE } else { NO_CERTIFICATE };
        let if_closed = offer.was_asked.load(Ordering::Relaxed).then_some(rejection);
        let stream = connected.map_err(|error| explain(&error, host, if_closed))?;
        let chain = stream.get_ref().1.peer_certificates();
        let certificate = chain.and_then(|chain| ServerCertificate::parse(chain.first()?, true));
        Ok(Secured { wire: Box::new(stream), certificate, if_closed })
    }
}

/// Performs a TLS handshake only to read the server's certificate. The client certificate in `own`
/// is offered, so that the server does not log a rejected connection.
pub(super) async fn inspect(wire: Wire, host: &str, own: Option<&ClientTls>) -> Option<ServerCertificate> {
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).ok()?;
    let inspector = Arc::new(Inspector::default());
    let offer = Offer { certificate: own.and_then(|tls| tls.certificate.clone()), was_asked: AtomicBool::new(false) };
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .ok()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::clone(&inspector) as _)
        .with_client_cert_resolver(Arc::new(offer));
    drop(TlsConnector::from(Arc::new(config)).connect(name, wire).await);
    inspector.seen.get().copied()
}

fn explain(error: &io::Error, host: &str, if_closed: Option<&str>) -> SourceError {
    let Some(error) = error.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>()) else {
        return SourceError::new(
            ConnectFailure::Other,
            format!("the TLS handshake failed ({error}); if it does not use TLS, leave out `+tls`"),
        );
    };
    let message = match error {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "its certificate is not signed by the CA of --tls-ca: pass the CA of this cluster".to_owned()
        }
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => {
            format!(
                "its certificate is not valid for {host}: use a name or an address that the certificate lists, or pass --tls-server-name"
            )
        }
        rustls::Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "its certificate has expired: renew it on the server".to_owned()
        }
        rustls::Error::AlertReceived(AlertDescription::InternalError) => {
            return SourceError::reported(Cause::HandshakeError, "it aborts the TLS handshake with an internal error");
        }
        rustls::Error::InvalidMessage(_) => "it does not use TLS: leave out `+tls`".to_owned(),
        rustls::Error::AlertReceived(alert) if *alert != AlertDescription::ProtocolVersion && if_closed.is_some() => {
            if_closed.unwrap_or_default().to_owned()
        }
        error => format!("the TLS handshake failed: {error}"),
    };
    SourceError::new(ConnectFailure::Tls, message)
}
