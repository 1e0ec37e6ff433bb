//! Tests the verifier and the keys, with handshakes in memory.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, SanType, date_time_ymd,
};
use rustls::pki_types::UnixTime;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::{HandshakeKind, NamedGroup};
use rustls::{RootCertStore, ServerConfig, SupportedProtocolVersion};

use super::*;
use crate::engine::polled::certificate::CertificateStatus;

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
    let config = ServerConfig::builder_with_provider(tls::provider())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(server)));
    let (near, far) = tokio::io::duplex(1 << 16);
    let client = ClientTls::new(trust, None).unwrap();
    let accept = tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(far);
    let (connected, _) = tokio::join!(client.connect(Box::new(near), host, OtherNames::default(), b"h2"), accept);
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

/// Returns a server that demands a client certificate, or one that asks for none.
fn acceptor(version: &'static SupportedProtocolVersion, demands_certificate: bool) -> tokio_rustls::TlsAcceptor {
    let mut roots = RootCertStore::empty();
    roots.add(trust("ca-p256").certificates[0].clone()).unwrap();
    let verifier = if demands_certificate {
        WebPkiClientVerifier::builder_with_provider(roots.into(), tls::provider()).build().unwrap()
    } else {
        WebPkiClientVerifier::no_client_auth()
    };
    let config = ServerConfig::builder_with_provider(tls::provider())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity("sha512"))));
    Arc::new(config).into()
}

#[tokio::test]
async fn inspection_gets_the_certificate_and_the_server_sees_only_the_connection_end() {
    for version in rustls::ALL_VERSIONS {
        for demands_certificate in [true, false] {
            let (near, far) = tokio::io::duplex(1 << 16);
            let accept = acceptor(version, demands_certificate).accept(far);
            let (certificate, accepted) = tokio::join!(inspect(Box::new(near), "server"), accept);

            assert!(certificate.unwrap().status().lists_host);
            assert_eq!(accepted.unwrap_err().kind(), std::io::ErrorKind::UnexpectedEof, "{version:?}");
        }
    }
}

#[tokio::test]
async fn other_name_is_accepted_in_the_first_handshake_unless_the_user_has_given_a_name() {
    for (other, given, is_accepted) in [("server", None, true), ("third", None, false), ("server", Some("mine"), false)]
    {
        let (near, far) = tokio::io::duplex(1 << 16);
        let mut client = ClientTls::new(Some(trust("ca-p256")), None).unwrap();
        client.server_name = given.map(str::to_owned);
        let other_names = OtherNames { exact: vec![other.to_owned()], role_domain: None };
        let connect = client.connect(Box::new(near), "192.0.2.1", other_names, b"h2");
        let (connected, accepted) = tokio::join!(connect, acceptor(&rustls::version::TLS13, false).accept(far));

        assert_eq!(connected.is_ok(), is_accepted, "{other}, {given:?}");
        assert_eq!(accepted.is_ok(), is_accepted, "{other}, {given:?}");
    }
}

#[test]
fn pinned_certificate_is_valid_only_between_its_dates() {
    let (trust, name) = (trust("ca-p256"), ServerName::try_from("server").unwrap());
    for (seconds, is_valid) in [(1, false), (3_000_000_001, true), (9_000_000_001, false)] {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        assert_eq!(trust.verify(&trust.certificates[0], &[], &name, now).is_ok(), is_valid);
    }
}

#[tokio::test]
async fn server_may_require_any_one_key_exchange() {
    for group in tls::provider().kx_groups.clone() {
        let provider = rustls::crypto::CryptoProvider { kx_groups: vec![group], ..(*tls::provider()).clone() };
        let config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity("p521"))));
        let (near, far) = tokio::io::duplex(1 << 16);
        let client = ClientTls::new(Some(trust("ca-p521")), None).unwrap();
        let accept = tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(far);
        let (connected, accepted) =
            tokio::join!(client.connect(Box::new(near), "server", OtherNames::default(), b"h2"), accept);
        assert!(connected.is_ok(), "{group:?}");

        // The two usual groups need no second round trip.
        let is_usual = [NamedGroup::X25519MLKEM768, NamedGroup::X25519].contains(&group.name());
        let kind = accepted.unwrap().get_ref().1.handshake_kind();
        assert_eq!(kind == Some(HandshakeKind::Full), is_usual, "{group:?}");
    }
    assert_eq!(tls::provider().kx_groups[0].name(), NamedGroup::X25519MLKEM768);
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

/// Changes the certificates of a root CA, an intermediate CA and a server, in that order.
type Change = fn(&mut [CertificateParams; 3]);

/// Verifies a chain for `host`, of which only the root is trusted.
fn verify_chain(host: &str, change: Change) -> Result<CertificateStatus, String> {
    let mut chain = ["root", "middle", "server"].map(|name| {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = if name == "server" { IsCa::NoCa } else { IsCa::Ca(BasicConstraints::Unconstrained) };
        params
    });
    change(&mut chain);
    let [root, middle, server] = chain;
    let key = || KeyPair::generate().unwrap();
    let root = CertifiedIssuer::self_signed(root, key()).unwrap();
    let middle = CertifiedIssuer::signed_by(middle, key(), &root).unwrap();
    let server = server.signed_by(&key(), &middle).unwrap();

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, root.pem()).unwrap();
    let trust = Trust::from_path("THE_VARIABLE", file.path()).unwrap();
    let cas = trust.verify(server.der(), &[middle.der().clone()], &host.try_into().unwrap(), UnixTime::now())?;
    Ok(ServerCertificate::parse(server.der(), cas, true).unwrap().status())
}

fn unknown_critical_extension() -> CustomExtension {
    let mut extension = CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0]);
    extension.set_criticality(true);
    extension
}

#[test]
fn chain_that_go_refuses_is_refused_with_the_reason() {
    let changes: [(Change, &str); 13] = [
        (
            |chain| chain[0].not_after = date_time_ymd(2001, 2, 3),
            "`root` expired on 2001-02-03: renew it (this is the copy in THE_VARIABLE)",
        ),
        (|chain| chain[1].not_after = date_time_ymd(2001, 2, 3), "CA certificate `middle` has expired"),
        (|chain| chain[0].not_before = date_time_ymd(4000, 1, 1), "`root` is not valid yet"),
        (|chain| chain[0].is_ca = IsCa::NoCa, "`root` is not marked as a CA"),
        (|chain| chain[0].is_ca = IsCa::ExplicitNoCa, "`root` is not marked as a CA"),
        (|chain| chain[1].is_ca = IsCa::ExplicitNoCa, "not marked as a CA"),
        (|chain| chain[0].is_ca = IsCa::Ca(BasicConstraints::Constrained(0)), "`root` allows 0 CAs below it"),
        (|chain| chain[0].key_usages = vec![KeyUsagePurpose::DigitalSignature], "`root` may not sign"),
        (|chain| chain[1].key_usages = vec![KeyUsagePurpose::DigitalSignature], "`middle` may not sign"),
        (|chain| chain[0].extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth], "serverAuth"),
        (|chain| chain[2].extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth], "serverAuth"),
        (|chain| chain[0].custom_extensions = vec![unknown_critical_extension()], "critical extension"),
        (|chain| chain[2].custom_extensions = vec![unknown_critical_extension()], "critical extension"),
    ];
    assert!(!verify_chain("server", |_| {}).unwrap().is_renewal_due);
    for (change, reason) in changes {
        let error = verify_chain("server", change).expect_err(reason);
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn wildcard_may_have_one_label_after_it() {
    for (host, is_valid) in
        [("vault-0.vault-internal", true), ("vault-internal", false), ("a.b.vault-internal", false), ("a.other", false)]
    {
        let result = verify_chain(host, |chain| {
            chain[2].subject_alt_names = vec![SanType::DnsName("*.vault-internal".try_into().unwrap())];
        });
        assert_eq!(result.is_ok(), is_valid, "{host}: {result:?}");
    }
}

#[test]
fn warning_names_the_certificate_that_expires_first() {
    let changes: [(Change, &str); 3] = [
        (|chain| chain[0].not_after = in_a_week(), "its CA certificate `root` expires"),
        (|chain| chain[1].not_after = in_a_week(), "its CA certificate `middle` expires"),
        (|chain| chain[2].not_after = in_a_week(), "its server certificate expires"),
    ];
    for (change, warning) in changes {
        let status = verify_chain("server", change).unwrap();
        assert!(status.days_left <= 7 && status.warning("server").unwrap().starts_with(warning), "{status:?}");
    }
}

fn in_a_week() -> time::OffsetDateTime {
    time::OffsetDateTime::now_utc() + time::Duration::days(7)
}
