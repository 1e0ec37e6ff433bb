//! The signature algorithms and private keys that the engines' clients accept and ring does not:
//! the curve P-521, ECDSA with SHA-512, and EC keys that are stored without their public half.

use std::fmt;
use std::sync::{Arc, LazyLock};

use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::alg_id::{ECDSA_P256, ECDSA_P384, ECDSA_P521, ECDSA_SHA256, ECDSA_SHA384, ECDSA_SHA512};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{SignatureAlgorithm, SignatureScheme};

/// Takes a public key, a hash and a signature.
type Verify = fn(&[u8], &[u8], &[u8]) -> Result<(), p521::ecdsa::Error>;

#[derive(Debug)]
struct Curve {
    id: AlgorithmIdentifier,
    verify: Verify,
    load: fn(&[u8]) -> Option<EcKey>,
}

macro_rules! curve {
    ($library:ident, $id:ident, $scheme:ident) => {
        Curve {
            id: $id,
            verify: |key, hash, signature| {
                let signature = $library::ecdsa::Signature::from_der(signature)?;
                $library::ecdsa::VerifyingKey::from_sec1_bytes(key)?.verify_prehash(hash, &signature)
            },
            load: |der| {
                let key = $library::ecdsa::SigningKey::from($library::SecretKey::from_der(der).ok()?);
                Some(EcKey {
                    scheme: SignatureScheme::$scheme,
                    public: public_key_to_spki(&$id, key.verifying_key().to_sec1_point(false).as_bytes()),
                    sign: Arc::new(move |message: &[u8]| {
                        let signature: $library::ecdsa::Signature = key.try_sign(message).ok()?;
                        Some(signature.to_der().as_bytes().to_vec())
                    }),
                })
            },
        }
    };
}

static P256: Curve = curve!(p256, ECDSA_P256, ECDSA_NISTP256_SHA256);
static P384: Curve = curve!(p384, ECDSA_P384, ECDSA_NISTP384_SHA384);
static P521: Curve = curve!(p521, ECDSA_P521, ECDSA_NISTP521_SHA512);

#[derive(Debug)]
struct Ecdsa {
    curve: &'static Curve,
    hash: &'static digest::Algorithm,
    id: AlgorithmIdentifier,
}

/// P-521 is first among those with SHA-512, because TLS 1.3 tries only a scheme's first algorithm.
static ADDED: [Ecdsa; 5] = [
    Ecdsa { curve: &P521, hash: &SHA512, id: ECDSA_SHA512 },
    Ecdsa { curve: &P384, hash: &SHA512, id: ECDSA_SHA512 },
    Ecdsa { curve: &P256, hash: &SHA512, id: ECDSA_SHA512 },
    Ecdsa { curve: &P521, hash: &SHA384, id: ECDSA_SHA384 },
    Ecdsa { curve: &P521, hash: &SHA256, id: ECDSA_SHA256 },
];

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        (self.curve.verify)(key, digest::digest(self.hash, message).as_ref(), signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.curve.id
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}

/// ring's algorithms and [`ADDED`]. In TLS 1.2, an ECDSA scheme fixes the hash but not the curve.
pub(in crate::engine::polled) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let base = crate::transport::tls::provider().signature_verification_algorithms;
    let added = || ADDED.iter().map(|it| it as &'static dyn SignatureVerificationAlgorithm);
    let with_hash = |id: AlgorithmIdentifier| added().filter(move |it| it.signature_alg_id() == id);
    let mut mapping = base.mapping.to_vec();
    for (_, list) in &mut mapping {
        *list = list.iter().copied().chain(with_hash(list[0].signature_alg_id())).collect::<Vec<_>>().leak();
    }
    mapping.push((SignatureScheme::ECDSA_NISTP521_SHA512, &*with_hash(ECDSA_SHA512).collect::<Vec<_>>().leak()));
    let all: Vec<_> = base.all.iter().copied().chain(added()).collect();
    WebPkiSupportedAlgorithms { all: all.leak(), mapping: mapping.leak() }
});

type Sign = dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync;

#[derive(Clone)]
struct EcKey {
    scheme: SignatureScheme,
    public: SubjectPublicKeyInfoDer<'static>,
    sign: Arc<Sign>,
}

impl fmt::Debug for EcKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EcKey").field("scheme", &self.scheme).finish_non_exhaustive()
    }
}

impl SigningKey for EcKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.public.clone())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for EcKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        (self.sign)(message).ok_or_else(|| rustls::Error::General("cannot sign with the client key".into()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

/// Loads a key in PKCS#8, PKCS#1 or SEC1 form. Like Go, it does not rely on the PEM label.
pub(super) fn signing_key(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let forms = [PrivateKeyDer::Pkcs8(der.into()), PrivateKeyDer::Pkcs1(der.into()), PrivateKeyDer::Sec1(der.into())];
    forms.iter().find_map(|key| any_supported_type(key).ok()).or_else(|| {
        let key = [&P256, &P384, &P521].into_iter().find_map(|curve| (curve.load)(der))?;
        Some(Arc::new(key) as Arc<dyn SigningKey>)
    })
}
