//! Decides whether a server's certificate is trusted.
//!
//! A certificate is trusted if a trusted CA signed it, or if it is itself among the trusted
//! certificates (pinned). In both cases, its name is checked and its chain must follow the rules in
//! [`chain`].

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::{fs, io};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath, anchor_from_trusted_cert};
use x509_parser::prelude::X509Certificate;

use super::chain;
use super::names::{OtherNames, lists_name};
use super::reasons::{self, Rejection, parse};
use crate::engine::polled::certificate::CaExpiry;
use crate::transport::certificate::Expiry;
use crate::transport::tls::{self, TlsError};

/// How many levels of a CA directory are read. The limit ends loops of symbolic links.
const DEPTH_MAX: u8 = 4;

/// The trusted certificates, and where they came from.
#[derive(Debug)]
pub(crate) struct Trust {
    /// The flag or variable that supplied the certificates, or `None` for the system's CAs.
    pub(super) source: Option<String>,
    /// The file or directory to pass to the engine's own client.
    pub(super) path: Option<PathBuf>,
    pub(super) certificates: Vec<CertificateDer<'static>>,
    /// The anchor of each of the certificates.
    anchors: Vec<TrustAnchor<'static>>,
}

impl Trust {
    /// Trusts nothing until certificates are added.
    pub(crate) fn new(source: Option<String>) -> Self {
        Self { source, path: None, certificates: Vec::new(), anchors: Vec::new() }
    }

    pub(crate) fn from_path(source: &str, path: &Path) -> Result<Self, TlsError> {
        let mut trust = Self { path: Some(path.to_owned()), ..Self::new(Some(source.to_owned())) };
        trust.add_path(path).map(|()| trust)
    }

    pub(crate) fn from_pem(source: &str, pem: &str) -> Result<Self, TlsError> {
        let mut trust = Self::new(Some(source.to_owned()));
        let name = Path::new(source);
        trust.add(name, tls::parse_certificates(name, pem.as_bytes())?).map(|()| trust)
    }

    /// Adds the certificates in a file, or in all files below a directory.
    pub(crate) fn add_path(&mut self, path: &Path) -> Result<(), TlsError> {
        let unreadable = |source| TlsError::Read { path: path.to_owned(), source };
        let found = if path.is_dir() {
            read_directory(path, DEPTH_MAX).map_err(unreadable)
        } else {
            tls::read_certificates(path)
        };
        self.add(path, found?)
    }

    fn add(&mut self, path: &Path, found: Vec<CertificateDer<'static>>) -> Result<(), TlsError> {
        let before = self.certificates.len();
        for certificate in found {
            if let Ok(anchor) = anchor_from_trusted_cert(&certificate) {
                self.anchors.push(anchor.to_owned());
                self.certificates.push(certificate);
            }
        }
        if self.certificates.len() == before {
            return Err(TlsError::Defective {
                cert: path.to_owned(),
                reason: "has no valid certificate in PEM format".into(),
            });
        }
        Ok(())
    }

    /// Returns when the CAs of the server's chain expire, or the reason not to trust the server.
    pub(super) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<Vec<CaExpiry>, String> {
        let mut sent = Vec::new();
        for der in [leaf].into_iter().chain(intermediates) {
            let certificate = parse(der).ok_or_else(reasons::malformed)?;
            if let Some(flaw) = chain::encoding_flaw(&certificate) {
                return Err(format!("a certificate that it sends {flaw}"));
            }
            sent.push(certificate);
        }
        let explain = |error| reasons::certificate(&error, self, &sent);
        let end_entity = EndEntityCert::try_from(leaf).map_err(explain)?;
        let expiries = if self.certificates.iter().any(|pinned| pinned[..] == leaf[..]) {
            chain::check(&[&sent[0]], self.source.as_deref(), now.as_secs().cast_signed())?;
            Vec::new()
        } else {
            // There may be several chains, as while a CA is replaced. Rejecting each one makes
            // webpki look for the next.
            let found = RefCell::new(Vec::new());
            let collect = |path: &VerifiedPath<'_>| {
                found.borrow_mut().extend(self.check_path(path, &sent[0], now));
                Err(webpki::Error::UnknownIssuer)
            };
            let usage = KeyUsage::server_auth();
            let error = end_entity
                .verify_for_usage(algorithms().all, &self.anchors, intermediates, now, usage, None, Some(&collect))
                .err();
            let longest_lived = found
                .into_inner()
                .into_iter()
                .max_by_key(|result| result.as_ref().ok().map(|expiries| expiries.iter().map(|ca| ca.ends).min()));
            longest_lived.ok_or_else(|| explain(error.unwrap_or(webpki::Error::UnknownIssuer)))??
        };
        if !lists_name(leaf, name) {
            return Err(reasons::wrong_name(&sent[0], &name.to_str()));
        }
        Ok(expiries)
    }

    /// Checks a chain whose signatures are valid, once for each trusted certificate that has the
    /// name and the key of its anchor.
    fn check_path(
        &self,
        path: &VerifiedPath<'_>,
        leaf: &X509Certificate<'_>,
        now: UnixTime,
    ) -> Vec<Result<Vec<CaExpiry>, String>> {
        let intermediates: Vec<_> = path.intermediate_certificates().map(webpki::Cert::der).collect();
        let mut results = Vec::new();
        for (root, _) in self.certificates.iter().zip(&self.anchors).filter(|(_, anchor)| *anchor == path.anchor()) {
            let issuers: Option<Vec<_>> = intermediates.iter().chain([root]).map(|der| parse(der)).collect();
            let Some(issuers) = issuers else {
                results.push(Err(reasons::malformed()));
                continue;
            };
            let whole: Vec<_> = [leaf].into_iter().chain(&issuers).collect();
            let expiries =
                issuers.iter().filter_map(|ca| Some(CaExpiry { name: chain::ca_name(ca), ends: Expiry::of(ca)? }));
            results.push(
                chain::check(&whole, self.source.as_deref(), now.as_secs().cast_signed()).map(|()| expiries.collect()),
            );
        }
        results
    }
}

/// Skips the files that hold no certificate.
fn read_directory(directory: &Path, depth: u8) -> io::Result<Vec<CertificateDer<'static>>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_file() {
            found.extend(tls::read_certificates(&path).unwrap_or_default());
        } else if path.is_dir() && depth > 1 {
            found.extend(read_directory(&path, depth - 1).unwrap_or_default());
        }
    }
    Ok(found)
}

fn reject(reason: String) -> Error {
    CertificateError::Other(OtherError(Arc::new(Rejection(reason)))).into()
}

/// Verifies the server of one connection.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) trust: Arc<Trust>,
    pub(super) other_names: OtherNames,
    /// When the CAs of the accepted chain expire.
    pub(super) cas: OnceLock<Vec<CaExpiry>>,
    /// The days left of the server's own certificate, if it has expired.
    pub(super) expired: OnceLock<i64>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(days) = Expiry::from_der(leaf).map(|ends| ends.days_left(now.as_secs())).filter(|days| *days < 0) {
            self.expired.get_or_init(|| days);
        }
        let name = self.other_names.choose(leaf, name);
        let cas = self.trust.verify(leaf, intermediates, &name, now).map_err(reject)?;
        self.cas.get_or_init(|| cas);
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed, &algorithms()).map_err(|_| reject(reasons::server_key(leaf)))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed, &algorithms()).map_err(|_| reject(reasons::server_key(leaf)))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    tls::provider().signature_verification_algorithms
}
