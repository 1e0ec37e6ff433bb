//! Decides whether a server's certificate is trusted.
//!
//! A certificate is trusted if a trusted CA signed it, or if it is itself among the trusted
//! certificates (pinned). Its name and dates are checked in both cases.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme};
use x509_parser::parse_x509_certificate;

use super::algorithms::ALGORITHMS;
use super::reasons::{self, Rejection};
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
    roots: RootCertStore,
}

impl Trust {
    /// Trusts nothing until certificates are added.
    pub(crate) fn new(source: Option<String>) -> Self {
        Self { source, path: None, certificates: Vec::new(), roots: RootCertStore::empty() }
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
        let (added, _) = self.roots.add_parsable_certificates(found.iter().cloned());
        if added == 0 {
            return Err(TlsError::Defective {
                cert: path.to_owned(),
                reason: "has no valid certificate in PEM format",
            });
        }
        self.certificates.extend(found);
        Ok(())
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(leaf)?;
        if self.certificates.iter().any(|pinned| pinned[..] == leaf[..]) {
            check_dates(leaf, now)?;
        } else {
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, ALGORITHMS.all)?;
        }
        verify_server_name(&parsed, name)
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

fn check_dates(der: &[u8], now: UnixTime) -> Result<(), CertificateError> {
    let (_, certificate) = parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?;
    match now.as_secs().cast_signed() {
        now if now < certificate.validity().not_before.timestamp() => Err(CertificateError::NotValidYet),
        now if now > certificate.validity().not_after.timestamp() => Err(CertificateError::Expired),
        _ => Ok(()),
    }
}

fn reject(reason: String) -> Error {
    CertificateError::Other(OtherError(Arc::new(Rejection(reason)))).into()
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(leaf, intermediates, name, now)
            .map(|()| ServerCertVerified::assertion())
            .map_err(|error| reject(reasons::certificate(&error, self, leaf, intermediates, &name.to_str())))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed, &ALGORITHMS).map_err(|_| reject(reasons::server_key(leaf)))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed, &ALGORITHMS).map_err(|_| reject(reasons::server_key(leaf)))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}
