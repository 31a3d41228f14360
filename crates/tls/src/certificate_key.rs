//! The private key of a node's certificate, if the key is in the node's HSM. Each TLS handshake asks the HSM for a
//! signature.

pub(crate) mod caller;

use super::tls_error::TlsError;
use crate::limits::CERTIFICATE_SIGNATURE_TIMEOUT;
use conclave_env::{HsmControl, HsmError};
use der::Encode as _;
use der::asn1::UintRef;
use ring::digest::{SHA256, digest};
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use rustls::sign::{Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::SubjectPublicKeyInfoDer;
use std::fmt;
use std::io;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::task::block_in_place;
use tokio::time::timeout;

/// The length of the uncompressed point at the end of a `SubjectPublicKeyInfo` on P-256.
const POINT_BYTES: usize = 65;

/// A key pair for ECDSA on P-256 that never leaves its HSM. Clones share the key pair.
#[derive(Clone)]
pub struct CertificateKey(Arc<Inner>);

struct Inner {
    hsm: HsmControl,
    label: String,
    /// A `SubjectPublicKeyInfo`.
    public: Vec<u8>,
}

impl CertificateKey {
    pub async fn find(hsm: impl Into<HsmControl>, label: &str) -> Result<Self, TlsError> {
        let hsm = hsm.into();
        let found = hsm.find_certificate_key(label).await?;
        let missing = || TlsError::KeyMissing {
            label: label.to_owned(),
        };
        let public = found.ok_or_else(missing)?;
        Ok(Self::new(hsm, label, public))
    }

    /// Makes the key if it does not exist.
    pub async fn make(hsm: impl Into<HsmControl>, label: &str) -> Result<Self, TlsError> {
        let hsm = hsm.into();
        let public = hsm.make_certificate_key(label).await?;
        Ok(Self::new(hsm, label, public))
    }

    fn new(hsm: HsmControl, label: &str, public: Vec<u8>) -> Self {
        let label = label.to_owned();
        Self(Arc::new(Inner { hsm, label, public }))
    }

    /// The public key, as an uncompressed point.
    pub fn point(&self) -> &[u8] {
        &self.0.public[self.0.public.len() - POINT_BYTES..]
    }

    /// Blocks until the HSM has signed. Fails if the HSM's public key does not belong to its private key.
    pub fn sign_and_verify(&self, message: &[u8]) -> io::Result<Vec<u8>> {
        let signature = self.sign(message).map_err(io::Error::other)?;
        let verified = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, self.point())
            .verify(message, &signature);
        verified.map(|()| signature).map_err(|_| {
            io::Error::other(format!(
                "the public key {self:?} in the HSM does not belong to the private key: write \
                 another label into tls.key"
            ))
        })
    }

    /// Signs the SHA-256 of a message. The result is an `Ecdsa-Sig-Value` (RFC 3279).
    async fn sign_message(&self, message: &[u8]) -> Result<Vec<u8>, HsmError> {
        let hash = digest(&SHA256, message);
        let digest = hash.as_ref().try_into().expect("SHA-256 has 32 bytes");
        let Inner { hsm, label, .. } = &*self.0;
        let signature = hsm.sign_by_certificate_key(label, digest).await?;
        let (r, s) = signature.split_at(signature.len() / 2);
        let numbers = [r, s].map(|number| UintRef::new(number).expect("it has 32 bytes"));
        Ok(numbers.to_der().expect("it has at most 72 bytes"))
    }
}

/// Shown as in the configuration: `hsm:LABEL`.
impl fmt::Debug for CertificateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "hsm:{}", self.0.label)
    }
}

impl SigningKey for CertificateKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let is_offered = offered.contains(&self.scheme());
        is_offered.then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.0.public.as_slice().into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for CertificateKey {
    /// rustls needs the signature before this call returns, so the call blocks. The runtime moves the thread's other tasks to
    /// another thread. So the runtime needs several threads.
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signing = async {
            let signature = caller::unless_gone(self.sign_message(message));
            timeout(CERTIFICATE_SIGNATURE_TIMEOUT, signature).await?
        };
        let failed = |why: &dyn fmt::Display| {
            rustls::Error::General(format!("no signature by the key {self:?}: {why}"))
        };
        match block_in_place(|| Handle::current().block_on(signing)) {
            Ok(Ok(signature)) => Ok(signature),
            Ok(Err(error)) => Err(failed(&error)),
            Err(given_up) => Err(failed(&given_up)),
        }
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP256_SHA256
    }
}
