//! A public key that is ready to verify.

use super::ecdsa;
use super::family::Family;
use super::{EcdsaForm, Hash, Input, Scheme, SigningKind};
use crate::error::CryptoError;
use crate::public_key::PublicKey;
use aws_lc_rs::signature::{
    ED25519, ParsedPublicKey, RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384,
    RSA_PKCS1_2048_8192_SHA512, RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384,
    RSA_PSS_2048_8192_SHA512, VerificationAlgorithm,
};
use rsa::sha2::digest::{Digest, FixedOutputReset};
use rsa::sha2::{Sha256, Sha384, Sha512};
use rsa::{BoxedUint, Pss};
use std::borrow::Cow;

/// Load a key once, then use it in many threads.
pub struct VerifyingKey {
    kind: SigningKind,
    key: Key,
}

/// The library loads a key for one algorithm only, so RSA needs one key for each scheme.
enum Key {
    Ed25519(ParsedPublicKey),
    Ecdsa(ParsedPublicKey, Hash),
    Rsa(Box<RsaKeys>),
    MlDsa(ParsedPublicKey),
}

struct RsaKeys {
    pkcs1: ByHash,
    pss: ByHash,
    modulus: Vec<u8>,
}

struct ByHash {
    sha256: ParsedPublicKey,
    sha384: ParsedPublicKey,
    sha512: ParsedPublicKey,
}

impl VerifyingKey {
    pub fn new(kind: SigningKind, public: &PublicKey) -> Result<Self, CryptoError> {
        if public.kind() != kind.into() {
            return Err(CryptoError::OtherKind {
                expected: kind.name(),
                actual: public.kind().name(),
            });
        }
        let key = match Family::from(kind) {
            Family::Ed25519 => Key::Ed25519(parse(public, &ED25519)?),
            Family::Ecdsa(curve) => Key::Ecdsa(parse(public, curve.verification)?, curve.of.hash()),
            Family::Rsa(_) => Key::Rsa(Box::new(RsaKeys::new(public)?)),
            Family::MlDsa(_, set) => Key::MlDsa(parse(public, set)?),
        };
        Ok(Self { kind, key })
    }

    pub fn kind(&self) -> SigningKind {
        self.kind
    }

    /// A malformed signature also gives [`CryptoError::WrongSignature`].
    pub fn verify(
        &self,
        scheme: Scheme,
        input: Input<'_>,
        signature: &[u8],
    ) -> Result<(), CryptoError> {
        let verified = match (&self.key, scheme) {
            (Key::Ed25519(key), Scheme::Ed25519) | (Key::MlDsa(key), Scheme::MlDsa(_))
                if scheme == Scheme::default_of(self.kind) =>
            {
                key.verify_sig(input.message(self.kind)?, signature)
            }
            (Key::Ecdsa(key, hash), Scheme::Ecdsa(form)) => {
                let digest = input.digest(*hash)?;
                let der = self.der(form, signature)?;
                key.verify_digest_sig(&digest, &der)
            }
            (Key::Rsa(keys), Scheme::RsaPkcs1(hash)) => {
                let digest = input.digest(hash)?;
                keys.pkcs1.of(hash).verify_digest_sig(&digest, signature)
            }
            (Key::Rsa(keys), Scheme::RsaPss(hash)) => {
                let digest = input.digest(hash)?;
                keys.pss.of(hash).verify_digest_sig(&digest, signature)
            }
            (Key::Ed25519(_) | Key::Ecdsa(..) | Key::Rsa(_) | Key::MlDsa(_), _) => {
                return Err(scheme.mismatch(self.kind));
            }
        };
        verified.map_err(|_| CryptoError::WrongSignature)
    }

    /// Like [`Self::verify`], but PSS may have a salt of any length. Go and OpenSSL sign with the longest salt by default.
    pub fn verify_any_salt(
        &self,
        scheme: Scheme,
        input: Input<'_>,
        signature: &[u8],
    ) -> Result<(), CryptoError> {
        let strict = self.verify(scheme, input, signature);
        let (Err(CryptoError::WrongSignature), Key::Rsa(keys), Scheme::RsaPss(hash)) =
            (&strict, &self.key, scheme)
        else {
            return strict;
        };
        let digest = input.digest(hash)?;
        let verify = match hash {
            Hash::Sha256 => verify_pss::<Sha256>,
            Hash::Sha384 => verify_pss::<Sha384>,
            Hash::Sha512 => verify_pss::<Sha512>,
        };
        verify(&keys.modulus, digest.as_ref(), signature).map_err(|_| CryptoError::WrongSignature)
    }

    fn der<'a>(&self, form: EcdsaForm, signature: &'a [u8]) -> Result<Cow<'a, [u8]>, CryptoError> {
        match form {
            EcdsaForm::Der => Ok(Cow::Borrowed(signature)),
            EcdsaForm::Raw => ecdsa::raw_to_der(self.kind, signature)
                .map(Cow::Owned)
                .map_err(|_| CryptoError::WrongSignature),
        }
    }
}

impl RsaKeys {
    fn new(public: &PublicKey) -> Result<Self, CryptoError> {
        Ok(Self {
            modulus: public.raw().to_vec(),
            pkcs1: ByHash {
                sha256: parse(public, &RSA_PKCS1_2048_8192_SHA256)?,
                sha384: parse(public, &RSA_PKCS1_2048_8192_SHA384)?,
                sha512: parse(public, &RSA_PKCS1_2048_8192_SHA512)?,
            },
            pss: ByHash {
                sha256: parse(public, &RSA_PSS_2048_8192_SHA256)?,
                sha384: parse(public, &RSA_PSS_2048_8192_SHA384)?,
                sha512: parse(public, &RSA_PSS_2048_8192_SHA512)?,
            },
        })
    }
}

impl ByHash {
    fn of(&self, hash: Hash) -> &ParsedPublicKey {
        match hash {
            Hash::Sha256 => &self.sha256,
            Hash::Sha384 => &self.sha384,
            Hash::Sha512 => &self.sha512,
        }
    }
}

/// `aws-lc-rs` knows only the salt that is as long as the hash.
fn verify_pss<D: Digest + FixedOutputReset>(
    modulus: &[u8],
    digest: &[u8],
    signature: &[u8],
) -> rsa::Result<()> {
    let key = rsa::PublicKey::new(BoxedUint::from_be_slice_vartime(modulus), 65_537_u32.into())?;
    key.verify(
        Pss {
            salt_len: None,
            ..Pss::<D>::new()
        },
        digest,
        signature,
    )
}

fn parse(
    public: &PublicKey,
    algorithm: &'static dyn VerificationAlgorithm,
) -> Result<ParsedPublicKey, CryptoError> {
    let kind = public.kind().name();
    ParsedPublicKey::new(algorithm, public.spki()).map_err(|_| CryptoError::PublicValue { kind })
}
