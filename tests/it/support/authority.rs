//! A certificate authority for tests.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use raft_tui::raft::NodeId;
use raft_tui::transport::tls::Tls;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use tempfile::TempDir;

use super::wire::{N1, N2};

/// A temporary CA that issues certificates with any expiry time.
pub struct Authority {
    pub dir: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

fn params(name: &str, dns: &[String], expiry: Duration) -> CertificateParams {
    let mut params = CertificateParams::new(dns).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = date_time_ymd(1970, 1, 1) + expiry;
    params
}

impl Authority {
    pub fn new(expiry: Duration) -> Self {
        let mut params = params("an authority", &[], expiry);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("ca.pem"), params.self_signed(&key).unwrap().pem()).unwrap();
        Self { dir, issuer: Issuer::new(params, key) }
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Issues a certificate and key for `node`, overwriting its files. `expiry` is a Unix time.
    pub fn sign(&self, node: NodeId, expiry: Duration) {
        let key = KeyPair::generate().unwrap();
        let certificate =
            params("a node", &[format!("{node}.raft-tui")], expiry).signed_by(&key, &self.issuer).unwrap();
        let file = self.file(&format!("{node}.key"));
        fs::write(&file, key.serialize_pem()).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o600)).unwrap();
        fs::write(self.file(&format!("{node}.pem")), certificate.pem()).unwrap();
    }

    pub fn load(&self, node: NodeId) -> Arc<Tls> {
        let path = |extension| self.file(&format!("{node}.{extension}"));
        Arc::new(Tls::load(&self.file("ca.pem"), &path("pem"), &path("key")).unwrap())
    }

    pub fn with_two_nodes(expiry: Duration) -> Self {
        let authority = Self::new(expiry);
        authority.sign(N1, expiry);
        authority.sign(N2, expiry);
        authority
    }
}
