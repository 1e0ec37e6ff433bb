//! Tests the verifier and the keys, with handshakes in memory.

use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::sign::SingleCertAndKey;
use rustls::{ServerConfig, SupportedProtocolVersion};

use super::*;

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/fixtures/certificates/{name}.pem"))
}

fn trust(name: &str) -> Trust {
    Trust::from_path("THE_VARIABLE", &file(name)).unwrap()
}

fn identity(name: &str) -> CertifiedKey {
    (*load_identity(&file(name), &file(name)).unwrap()).clone()
}

async fn handshake(
    trust: Option<Trust>,
    server: CertifiedKey,
    host: &str,
    version: &'static SupportedProtocolVersion,
) -> String {
    let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_protocol_versions(&[version])
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(server)));
    let (near, far) = tokio::io::duplex(1 << 16);
    let client = ClientTls::new(trust, None).unwrap();
    let accept = tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(far);
    let (connected, _) = tokio::join!(client.connect(Box::new(near), host, b"h2"), accept);
    connected.map_or_else(|error| error.message, |_| "connected".to_owned())
}

#[tokio::test]
async fn server_is_accepted_or_the_reason_is_named() {
    for (ca, server, host, expected) in [
        (Some("ca-p521"), "p521", "server", "connected"),
        (Some("ca-p256"), "sha512", "server", "connected"),
        (Some("ca-p256"), "ca-p256", "server", "connected"),
        (Some("sha1"), "sha1", "server", "connected"),
        (None, "sha1", "other", "connected"),
        (Some("ca-p256"), "ca-p256", "other", "not valid for other"),
        (Some("ca-p521"), "ca-p521", "server", "no subjectAltName"),
        (Some("ca-p521"), "sha512", "server", "not signed by the CA of THE_VARIABLE"),
        (Some("ca-p521"), "ca-p256", "server", "but by itself"),
        (Some("ca-p256"), "sha1", "server", "SHA-1"),
        (Some("ca-rsa1024"), "weak-ca", "server", "RSA with 1024 bits"),
    ] {
        for version in rustls::ALL_VERSIONS {
            let result = handshake(ca.map(trust), identity(server), host, version).await;
            assert!(result.contains(expected), "{ca:?}, {server}, {version:?}: {result}");
        }
    }
}

#[tokio::test]
async fn pinned_certificate_without_its_key_is_refused() {
    for version in rustls::ALL_VERSIONS {
        let server = CertifiedKey::new(identity("p521").cert, identity("ca-p521").key);
        assert!(handshake(Some(trust("p521")), server, "server", version).await.contains("does not match"));
    }
}

#[test]
fn pinned_certificate_is_valid_only_between_its_dates() {
    let (trust, name) = (trust("ca-p256"), ServerName::try_from("server").unwrap());
    for (seconds, is_valid) in [(1, false), (3_000_000_001, true), (9_000_000_001, false)] {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        assert_eq!(trust.verify_server_cert(&trust.certificates[0], &[], &name, &[], now).is_ok(), is_valid);
    }
}

#[test]
fn unusable_client_key_is_explained() {
    for (cert, key, expected) in
        [("ca-rsa1024", "ca-rsa1024", "RSA with 1024 bits"), ("p521", "ca-p521", "another certificate")]
    {
        let error = load_identity(&file(cert), &file(key)).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
