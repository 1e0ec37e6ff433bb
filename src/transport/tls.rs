//! TLS 1.3 with one CA per cluster. Nodes authenticate each other, while consoles need no
//! certificate.
//!
//! A certificate is trusted if the cluster's CA signed it. Its DNS name identifies the node:
//! `n3.raft-tui` is node 3. Host names are not checked, because a node may move to another host.
//!
//! Certificates can be renewed while in use. New connections use the new certificates, and open
//! connections are kept. Keys never appear in errors or debug output.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fmt, io};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, PeerMisbehaved, RootCertStore,
    ServerConfig, SignatureScheme,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use xxhash_rust::xxh3::xxh3_128;

use super::certificate::{self, Expiry};
use super::net::Wire;
use crate::model::{Message, Setting, message};
use crate::raft::NodeId;
use crate::util::input;
use crate::util::secrets::{self, SecretFileError};
use crate::util::sync::lock;

/// The domain of the DNS names in node certificates, as in `n3.raft-tui` for node 3.
pub(crate) const DOMAIN: &str = "raft-tui";

/// A DNS name that `raft-tui certs` puts in every node certificate. A Prometheus job expects a
/// single server name, so this lets one job scrape all nodes. Nodes and consoles send this name
/// when they connect, but do not verify it.
pub(crate) const SERVER_NAME: &str = "node.raft-tui";

/// Why certificates and keys cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("reading {}: {source}", secrets::shown_path(.path))]
    Read {
        path: PathBuf,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// A file does not contain a PEM certificate or key.
    #[error("{path} has no {wanted} in PEM format: {reason}; `raft-tui certs` creates them")]
    Pem {
        path: PathBuf,
        /// What the file should contain: "certificate" or "private key".
        wanted: &'static str,
        reason: String,
    },
    /// The key file's permissions let other users read or change it.
    #[error("the key {path} {reason}")]
    InsecureKey {
        path: PathBuf,
        /// A description of the problem and its remedy.
        reason: &'static str,
    },
    /// Certificate and key cannot be used together.
    #[error("{cert} with {key}: {reason}; pass a certificate and its matching key")]
    KeyMismatch {
        cert: PathBuf,
        key: PathBuf,
        /// The error message from rustls.
        reason: String,
    },
    /// Other nodes would not trust the certificate.
    #[error("{cert} is not valid with {ca}: {reason}")]
    Unsigned {
        cert: PathBuf,
        /// The file of the trusted CAs.
        ca: PathBuf,
        /// The verification error and its remedy.
        reason: String,
    },
    /// The certificate has a defect that makes it unusable for any node.
    #[error("{}", self.message())]
    Defective { cert: PathBuf, reason: Message },
    /// The certificate belongs to another node.
    #[error(
        "{cert} is not the certificate of {node}: it needs the subjectAltName DNS:{node}.{DOMAIN}, but \
         has the DNS names: {names}"
    )]
    WrongNode {
        names: String,
        cert: PathBuf,
        /// The node that uses the file.
        node: NodeId,
    },
}

impl TlsError {
    /// Whether the error is about a key file with unsafe permissions.
    pub(crate) const fn is_insecure_key(&self) -> bool {
        matches!(self, Self::InsecureKey { .. })
    }
}

/// The certificate that the other side of a connection presented.
#[derive(Clone, PartialEq, Eq)]
pub struct PeerCertificate {
    certificate: CertificateDer<'static>,
}

impl PeerCertificate {
    /// Whether the certificate belongs to `node`.
    #[must_use]
    pub fn is(&self, node: NodeId) -> bool {
        let Ok(name) = ServerName::try_from(format!("{node}.{DOMAIN}")) else { return false };
        ParsedCertificate::try_from(&self.certificate)
            .is_ok_and(|certificate| verify_server_name(&certificate, &name).is_ok())
    }
}

impl fmt::Debug for PeerCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PeerName(a certificate of {} bytes)", self.certificate.len())
    }
}

/// Whether a connection failed because the other side did not respond with TLS.
pub(crate) fn is_plaintext_peer(error: &io::Error) -> bool {
    let error = error.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>());
    matches!(error, Some(rustls::Error::InvalidMessage(_)))
}

impl TlsError {
    pub(crate) fn message(&self) -> Message {
        match self {
            Self::Defective { cert, reason } => message![cert, " ", reason],
            without_advice => without_advice.to_string().into(),
        }
    }
}

/// Why a certificate was not trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CertificateRejection {
    /// This side rejected the peer's certificate. The text gives the problem and its remedy.
    Theirs(Message),
    /// The peer rejected this side's certificate. The text gives the problem and its remedy.
    Ours(&'static str),
}

fn describe_invalid(reason: &CertificateError, ca: Setting) -> Message {
    match reason {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "has expired: renew it there".into(),
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet: check the clocks of both machines".into()
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            message!["is not signed by a CA trusted here: check ", ca, " here, and the certificate there"]
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "lacks a key usage: issue it with extendedKeyUsage = serverAuth, clientAuth".into()
        }
        _ => "is not valid: issue a new one for that node".into(),
    }
}

impl CertificateRejection {
    /// Returns the certificate problem that caused `error`, or `None` if the error has another
    /// cause. `ca` is the setting that has this side's trusted CAs.
    pub(crate) fn from_error(error: &io::Error, ca: Setting) -> Option<Self> {
        match error.get_ref()?.downcast_ref::<rustls::Error>()? {
            rustls::Error::InvalidCertificate(reason) => Some(Self::Theirs(describe_invalid(reason, ca))),
            rustls::Error::AlertReceived(alert) => match alert {
                AlertDescription::CertificateExpired => Some(Self::Ours("it has expired: renew it")),
                AlertDescription::UnknownCA | AlertDescription::DecryptError => {
                    Some(Self::Ours("it is not signed by a CA trusted there: check --tls-ca there"))
                }
                AlertDescription::UnsupportedCertificate => {
                    Some(Self::Ours("it lacks a key usage: issue it with extendedKeyUsage = serverAuth, clientAuth"))
                }
                AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
                    Some(Self::Ours("it is not accepted there: give this node its own certificate"))
                }
                _ => None,
            },
            _ => None,
        }
    }
}

/// A TLS configuration: the cluster's CA and, on a node, the node's certificate and key.
pub struct Tls {
    files: Files,
    current: Mutex<Arc<TlsState>>,
}

enum Files {
    Node(NodeFiles),
    /// A console only has the file of trusted CAs.
    Console(PathBuf),
}

struct NodeFiles {
    ca: PathBuf,
    cert: PathBuf,
    key: PathBuf,
}

/// The TLS state built from the certificate, key and CA files. It is replaced atomically when
/// certificates are renewed.
struct TlsState {
    connector: TlsConnector,
    acceptors: Option<Acceptors>,
    identity: Option<NodeIdentity>,
}

struct Acceptors {
    peers: TlsAcceptor,
    consoles: TlsAcceptor,
}

struct NodeIdentity {
    roots: Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    ca_expiry: Option<Expiry>,
    cert_expiry: Option<Expiry>,
    /// Hashes of the CA, certificate and key files, used to detect changes.
    digests: [u128; 3],
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.files {
            Files::Node(_) => "Tls(with a certificate)",
            Files::Console(_) => "Tls(trusting)",
        })
    }
}

impl Tls {
    /// Loads a node's trusted CAs, certificate chain and key.
    pub fn load(ca: &Path, cert: &Path, key: &Path) -> Result<Self, TlsError> {
        let files = NodeFiles { ca: ca.to_owned(), cert: cert.to_owned(), key: key.to_owned() };
        let state = files.read()?.parse(&files)?;
        Ok(Self { files: Files::Node(files), current: Mutex::new(Arc::new(state)) })
    }

    /// Loads only the trusted CAs, which is all that a console needs. The result can make outgoing
    /// connections, but cannot accept incoming ones.
    pub fn load_ca_only(ca: &Path) -> Result<Self, TlsError> {
        let state = TlsState::trusting(ca)?;
        Ok(Self { files: Files::Console(ca.to_owned()), current: Mutex::new(Arc::new(state)) })
    }

    /// Reloads a console's trusted CAs. If the file is invalid, the previous CAs stay in use.
    pub(crate) fn reload_roots(&self) {
        if let Files::Console(ca) = &self.files
            && let Ok(state) = TlsState::trusting(ca)
        {
            self.install(state);
        }
    }

    /// Checks that the current certificate belongs to `node` and is signed by a trusted CA. An
    /// expired or not yet valid certificate passes, because it can be renewed while the node runs.
    pub(crate) fn check(&self, node: NodeId) -> Result<(), TlsError> {
        match (&self.files, &self.state().identity) {
            (Files::Node(files), Some(identity)) => identity.check(files, node, true),
            _ => Ok(()),
        }
    }

    /// Like [`Self::check`], but the certificate must be valid now.
    pub(crate) fn check_now(&self, node: NodeId) -> Result<(), TlsError> {
        match (&self.files, &self.state().identity) {
            (Files::Node(files), Some(identity)) => identity.check(files, node, false),
            _ => Ok(()),
        }
    }

    /// Reloads the node's certificate files if they have changed. Returns whether new certificates
    /// were installed. If the new files fail validation, the previous certificates stay in use.
    pub(crate) fn renew(&self, node: NodeId) -> Result<bool, TlsError> {
        let Files::Node(files) = &self.files else { return Ok(false) };
        let contents = files.read()?;
        if self.state().identity.as_ref().is_some_and(|identity| identity.digests == contents.digests()) {
            return Ok(false);
        }
        let state = contents.parse(files)?;
        if let Some(identity) = &state.identity {
            identity.check(files, node, false)?;
        }
        self.install(state);
        Ok(true)
    }

    /// Warnings about certificates that expire soon or have expired.
    #[must_use]
    pub fn expiry_warnings(&self, now: SystemTime) -> Vec<String> {
        let state = self.state();
        let (Files::Node(files), Some(identity)) = (&self.files, &state.identity) else { return Vec::new() };
        let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let cert = "replace it and its key with renewed ones: they are reloaded without a restart";
        let ca =
            "add the certificate of a new CA to that file on all nodes, then renew the nodes' certificates with it";
        let warn = |expiry: Option<Expiry>, file, remedy| expiry?.warning(file, now, remedy);
        warn(identity.cert_expiry, &files.cert, cert)
            .into_iter()
            .chain(warn(identity.ca_expiry, &files.ca, ca))
            .collect()
    }

    /// Returns the earliest expiry time of the node's certificate chain and its CA.
    pub(crate) fn earliest_expiry(&self) -> Option<Expiry> {
        let state = self.state();
        let identity = state.identity.as_ref()?;
        identity.cert_expiry.into_iter().chain(identity.ca_expiry).min()
    }

    /// Accepts another node, which must present a valid certificate.
    pub(crate) async fn accept_peer(&self, wire: Wire) -> io::Result<(Wire, PeerCertificate)> {
        let stream = self.state().acceptors()?.peers.accept(wire).await?;
        let name = peer_name(stream.get_ref().1.peer_certificates())?;
        Ok((Box::new(stream), name))
    }

    /// Accepts a console. A client certificate is optional, but must be valid if presented.
    pub(crate) async fn accept_console(&self, wire: Wire) -> io::Result<Wire> {
        Ok(self.accept_client(wire).await?.0)
    }

    /// Accepts a client's TLS connection. Returns the connection, and whether the client presented
    /// a certificate. An invalid certificate is an error.
    pub(crate) async fn accept_client(&self, wire: Wire) -> io::Result<(Wire, bool)> {
        let stream = self.state().acceptors()?.consoles.accept(wire).await?;
        let has_certificate = stream.get_ref().1.peer_certificates().is_some();
        Ok((Box::new(stream), has_certificate))
    }

    /// Connects to a node, which must present a valid certificate.
    pub async fn connect(&self, wire: Wire) -> io::Result<(Wire, PeerCertificate)> {
        let server_name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
        let stream = self.state().connector.connect(server_name, wire).await?;
        let name = peer_name(stream.get_ref().1.peer_certificates())?;
        Ok((Box::new(stream), name))
    }

    fn install(&self, state: TlsState) {
        *lock(&self.current) = Arc::new(state);
    }

    fn state(&self) -> Arc<TlsState> {
        Arc::clone(&lock(&self.current))
    }
}

/// Returns the cryptography of all TLS connections.
pub fn provider() -> Arc<CryptoProvider> {
    use crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};

    // The first group is post-quantum. Its key includes one for X25519, so a peer that knows only
    // that needs no second round trip. rustls would put P-384 next, which takes ten times as long.
    let kx_groups = vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1];
    Arc::new(CryptoProvider { kx_groups, ..crypto::aws_lc_rs::default_provider() })
}

impl TlsState {
    fn trusting(ca: &Path) -> Result<Self, TlsError> {
        let provider = provider();
        let client = client_builder(&provider, Arc::new(read_roots(ca)?));
        let client = client.map_err(|error| no_certificate(ca, &error))?.with_no_client_auth();
        Ok(Self { connector: connector(client), acceptors: None, identity: None })
    }

    fn acceptors(&self) -> io::Result<&Acceptors> {
        self.acceptors.as_ref().ok_or_else(|| io::Error::other("connections cannot be accepted without a certificate"))
    }
}

impl NodeIdentity {
    /// Checks that peers would accept this certificate from `node`.
    fn check(&self, files: &NodeFiles, node: NodeId, ignore_validity_period: bool) -> Result<(), TlsError> {
        let unsigned = |reason: &dyn fmt::Display| TlsError::Unsigned {
            cert: files.cert.clone(),
            ca: files.ca.clone(),
            reason: reason.to_string(),
        };
        let first = self.chain.first().ok_or_else(|| unsigned(&"it has no certificate"))?;
        match verify(&self.chain, &self.roots) {
            Err(error) if !(ignore_validity_period && is_validity_period_error(&error)) => {
                return Err(unsigned(&explain(&error)));
            }
            Ok(()) | Err(_) => {}
        }
        if (PeerCertificate { certificate: first.clone() }).is(node) {
            Ok(())
        } else {
            Err(TlsError::WrongNode { cert: files.cert.clone(), node, names: certificate::dns_names(first) })
        }
    }
}

/// Verifies a certificate chain for both server and client use, because a node acts as both.
fn verify(chain: &[CertificateDer<'_>], roots: &Arc<RootCertStore>) -> Result<(), rustls::Error> {
    let (first, intermediates) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
    let provider = provider();
    let now = UnixTime::now();
    let algorithms = provider.signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(
        &ParsedCertificate::try_from(first)?,
        roots,
        intermediates,
        now,
        algorithms,
    )?;
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider).build();
    verifier
        .map_err(|error| rustls::Error::General(error.to_string()))?
        .verify_client_cert(first, intermediates, now)
        .map(drop)
}

/// The cause of a failed [`verify`], and its remedy.
fn explain(error: &rustls::Error) -> String {
    use CertificateError as Reason;
    let rustls::Error::InvalidCertificate(reason) = error else { return error.to_string() };
    String::from(match reason {
        Reason::Expired | Reason::ExpiredContext { .. } => "it has expired; renew it",
        Reason::NotValidYet | Reason::NotValidYetContext { .. } => "it is not valid yet; check this machine's clock",
        Reason::UnknownIssuer | Reason::BadSignature => {
            "it must be signed by a CA in that file, and be followed by its intermediate certificates"
        }
        Reason::InvalidPurpose | Reason::InvalidPurposeContext { .. } => {
            "an intermediate CA does not allow both serverAuth and clientAuth"
        }
        Reason::UnsupportedSignatureAlgorithmContext { .. }
        | Reason::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "its signature algorithm is not supported; sign with SHA-256 or SHA-384, and an RSA, P-256, P-384 or Ed25519 key"
        }
        _ => return error.to_string(),
    })
}

/// Whether the error is that a certificate has expired or is not valid yet.
const fn is_validity_period_error(error: &rustls::Error) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    matches!(
        error,
        rustls::Error::InvalidCertificate(Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. })
    )
}

impl NodeFiles {
    fn read(&self) -> Result<FileContents, TlsError> {
        let key = read_secret(&self.key)?;
        Ok(FileContents { ca: read(&self.ca)?, cert: read(&self.cert)?, key })
    }
}

/// The contents of a node's CA, certificate and key files.
struct FileContents {
    ca: Vec<u8>,
    cert: Vec<u8>,
    key: Vec<u8>,
}

impl FileContents {
    fn digests(&self) -> [u128; 3] {
        [&self.ca, &self.cert, &self.key].map(|bytes| xxh3_128(bytes))
    }

    fn parse(&self, files: &NodeFiles) -> Result<TlsState, TlsError> {
        let provider = provider();
        let trusted = parse_certificates(&files.ca, &self.ca)?;
        let roots = Arc::new(root_store(&files.ca, &trusted)?);
        let chain = parse_certificates(&files.cert, &self.cert)?;
        if let Some(reason) = chain.first().and_then(|first| certificate::defect(first)) {
            return Err(TlsError::Defective { cert: files.cert.clone(), reason });
        }
        let private_key = parse_key(&files.key, &self.key)?;
        let key_mismatch = |reason: &dyn fmt::Display| TlsError::KeyMismatch {
            cert: files.cert.clone(),
            key: files.key.clone(),
            reason: reason.to_string(),
        };
        let verifier = || WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let required = verifier().build().map_err(|error| key_mismatch(&error))?;
        let optional = verifier().allow_unauthenticated().build().map_err(|error| key_mismatch(&error))?;
        let acceptor = |verifier| {
            let mut config = ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_protocol_versions(&[&rustls::version::TLS13])
                .and_then(|builder| {
                    builder.with_client_cert_verifier(verifier).with_single_cert(chain.clone(), private_key.clone_key())
                })
                .map_err(|error| key_mismatch(&error))?;
            // Disable session resumption, so that every connection verifies the certificate.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
            Ok(TlsAcceptor::from(Arc::new(config)))
        };
        let client = client_builder(&provider, Arc::clone(&roots))
            .map_err(|error| key_mismatch(&error))?
            .with_client_auth_cert(chain.clone(), private_key.clone_key())
            .map_err(|error| key_mismatch(&error))?;
        let acceptors = Acceptors { peers: acceptor(required)?, consoles: acceptor(optional)? };
        let expiry = |certificate: &CertificateDer<'_>| Expiry::from_der(certificate);
        let has_signed = |ca: &&CertificateDer<'static>| {
            root_store(&files.ca, std::slice::from_ref(*ca)).is_ok_and(|only| verify(&chain, &Arc::new(only)).is_ok())
        };
        let identity = NodeIdentity {
            // The CA file may hold both the old and the renewed certificate of the signing CA. Use
            // the one that expires last.
            ca_expiry: trusted.iter().filter(has_signed).filter_map(expiry).max(),
            cert_expiry: chain.iter().filter_map(expiry).min(),
            roots,
            chain,
            digests: self.digests(),
        };
        Ok(TlsState { connector: connector(client), acceptors: Some(acceptors), identity: Some(identity) })
    }
}

/// Whether this PEM certificate is currently valid and signed by a CA in the file `ca`.
pub(crate) fn is_signed_by(certificate: &str, ca: &Path) -> Result<bool, TlsError> {
    Ok(verify(&parse_certificates(ca, certificate.as_bytes())?, &Arc::new(read_roots(ca)?)).is_ok())
}

/// Reads a file of certificates.
pub(crate) fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    parse_certificates(path, &read(path)?)
}

/// Reads a file of CAs to trust.
fn read_roots(path: &Path) -> Result<RootCertStore, TlsError> {
    root_store(path, &read_certificates(path)?)
}

fn read_secret(path: &Path) -> Result<Vec<u8>, TlsError> {
    secrets::read(path).map(|decoded| decoded.lossy.into_bytes()).map_err(|error| match error {
        SecretFileError::Io(source) => TlsError::Read { path: path.to_owned(), source },
        SecretFileError::Insecure(reason) => TlsError::InsecureKey { path: path.to_owned(), reason },
    })
}

pub(crate) fn parse_key(path: &Path, pem: &[u8]) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(pem).map_err(|error| TlsError::Pem {
        path: path.to_owned(),
        wanted: KEY,
        reason: if String::from_utf8_lossy(pem).contains("ENCRYPTED") {
            "the key is encrypted, so decrypt it with `openssl pkey` first".to_owned()
        } else if matches!(error, rustls::pki_types::pem::Error::NoItemsFound) {
            missing_pem(pem).to_owned()
        } else {
            error.to_string()
        },
    })
}

/// Describes the contents of a file that lacks the expected PEM section, for an error message.
fn missing_pem(bytes: &[u8]) -> &'static str {
    let text = String::from_utf8_lossy(bytes);
    match text {
        // DER begins with the byte 0x30 and a length that is not valid UTF-8.
        _ if text.starts_with("0\u{fffd}") => {
            "it is in a binary format such as DER or PKCS#12, so convert it with openssl"
        }
        _ if text.contains("CERTIFICATE REQUEST-") => "it holds a signing request, which a CA must sign first",
        _ if text.contains("BEGIN CERTIFICATE-") => "it holds a certificate",
        _ if text.contains("PRIVATE KEY-") => "it holds a private key",
        _ => "it has none",
    }
}

const CERTIFICATE: &str = "certificate";
const KEY: &str = "private key";

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let decoded =
        input::read(path, input::CREDENTIALS).map_err(|source| TlsError::Read { path: path.to_owned(), source })?;
    Ok(decoded.lossy.into_bytes())
}

fn no_certificate(path: &Path, reason: &dyn fmt::Display) -> TlsError {
    TlsError::Pem { path: path.to_owned(), wanted: CERTIFICATE, reason: reason.to_string() }
}

pub(crate) fn parse_certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found = found.map_err(|error| no_certificate(path, &error))?;
    if found.is_empty() { Err(no_certificate(path, &missing_pem(pem))) } else { Ok(found) }
}

fn root_store(path: &Path, certificates: &[CertificateDer<'static>]) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots.add(certificate.clone()).map_err(|error| no_certificate(path, &error))?;
    }
    Ok(roots)
}

fn peer_name(presented: Option<&[CertificateDer<'static>]>) -> io::Result<PeerCertificate> {
    let first = presented
        .and_then(<[_]>::first)
        .ok_or_else(|| io::Error::other("the other side did not present a certificate"))?;
    Ok(PeerCertificate { certificate: first.clone() })
}

type ClientBuilder = rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>;

fn client_builder(provider: &Arc<CryptoProvider>, roots: Arc<RootCertStore>) -> Result<ClientBuilder, rustls::Error> {
    let verifier = Arc::new(CaOnlyVerifier { roots, algorithms: provider.signature_verification_algorithms });
    Ok(ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier))
}

fn connector(mut config: ClientConfig) -> TlsConnector {
    config.enable_sni = false;
    config.resumption = Resumption::disabled();
    TlsConnector::from(Arc::new(config))
}

/// A verifier that trusts any certificate signed by the CA, regardless of its name.
#[derive(Debug)]
struct CaOnlyVerifier {
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for CaOnlyVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let certificate = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(&certificate, &self.roots, intermediates, now, self.algorithms.all)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
