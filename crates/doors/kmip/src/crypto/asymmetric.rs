//! Signatures by RSA and ECDSA, and RSA-OAEP.

use super::{Parameters, algorithm_of, bad, does_not_open, pss};
use crate::attribute::Attributes;
use crate::call::Secret;
use crate::failure::{Failure, Reason, Result};
use crate::rsa;
use crate::spec::{Algorithm, Hash, Padding, SignatureAlgorithm, Tag};
use aws_lc_rs::digest::{self, Digest};
use aws_lc_rs::rsa::{self as lc, OaepAlgorithm};
use aws_lc_rs::signature::{
    self as sig, EcdsaKeyPair, ParsedPublicKey, RsaKeyPair, VerificationAlgorithm,
};
use conclave_proto::v1::SignatureScheme;
use zeroize::Zeroizing;

#[derive(Clone, Copy)]
enum Signer {
    Rsa(&'static sig::RsaSignatureEncoding),
    Ecdsa(&'static sig::EcdsaSigningAlgorithm),
}

/// How a signature is made.
#[derive(Clone, Copy)]
pub(crate) struct Scheme {
    pub(crate) ours: SignatureScheme,
    hash: Hash,
    signer: Signer,
    verifier: &'static dyn VerificationAlgorithm,
    /// `Salt Length`, if the parameters name it.
    salt_bytes: Option<usize>,
}

/// A message, or its digest.
#[derive(Clone, Copy)]
pub(crate) struct Signed<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) is_digest: bool,
}

fn unusable<E>(_: E) -> Failure {
    let why =
        "the object must be an RSA key with 2,048 to 8,192 bits, or a key on P-256 or P-384 in DER";
    Reason::CryptographicFailure.because(why)
}

fn check_mask(parameters: Parameters<'_>, hash: Hash) -> Result<()> {
    let same = parameters.allow_only(Tag::MaskGeneratorHashingAlgorithm, hash.into());
    same.map_err(|_| bad("Mask Generator Hashing Algorithm must be the same as Hashing Algorithm"))
}

impl Scheme {
    #[rustfmt::skip]
    pub(crate) fn of(parameters: Parameters<'_>, key: &Attributes) -> Result<Self> {
        use {Hash::{Sha256, Sha384, Sha512}, Padding::{Pkcs1v15, Pss}, SignatureAlgorithm as Whole, SignatureScheme as Ours};
        let (padding, hash) = match parameters.choice(Tag::DigitalSignatureAlgorithm)? {
            None                     => (parameters.choice(Tag::PaddingMethod)?, parameters.choice(Tag::HashingAlgorithm)?),
            Some(Whole::RsaPss)      => (Some(Pss), parameters.choice(Tag::HashingAlgorithm)?),
            Some(Whole::RsaSha256)   => (parameters.choice(Tag::PaddingMethod)?.or(Some(Pkcs1v15)), Some(Sha256)),
            Some(Whole::RsaSha384)   => (parameters.choice(Tag::PaddingMethod)?.or(Some(Pkcs1v15)), Some(Sha384)),
            Some(Whole::RsaSha512)   => (parameters.choice(Tag::PaddingMethod)?.or(Some(Pkcs1v15)), Some(Sha512)),
            Some(Whole::EcdsaSha256) => (None, Some(Sha256)),
            Some(Whole::EcdsaSha384) => (None, Some(Sha384)),
        };
        let is_curve = matches!(key.need(Tag::CryptographicAlgorithm)?, Algorithm::Ec | Algorithm::Ecdsa);
        let curve = key.number(Tag::CryptographicLength).filter(|_| is_curve);
        let salt_bytes = parameters.0.map(|it| it.count_of(Tag::SaltLength)).transpose()?.flatten();
        let rsa = |ours, hash, signer, verifier: &'static sig::RsaParameters| {
            Self { ours, hash, signer: Signer::Rsa(signer), verifier, salt_bytes }
        };
        let ecdsa = |hash, signer, verifier| Self { ours: Ours::EcdsaDer, hash, signer: Signer::Ecdsa(signer), verifier, salt_bytes };
        let scheme = match (curve, padding, hash) {
            (Some(256), _, None | Some(Sha256)) => ecdsa(Sha256, &sig::ECDSA_P256_SHA256_ASN1_SIGNING, &sig::ECDSA_P256_SHA256_ASN1),
            (Some(384), _, None | Some(Sha384)) => ecdsa(Sha384, &sig::ECDSA_P384_SHA384_ASN1_SIGNING, &sig::ECDSA_P384_SHA384_ASN1),
            (Some(_), ..) => return Err(bad("ECDSA needs P-256 with SHA-256, or P-384 with SHA-384")),
            (_, Some(Pkcs1v15), Some(Sha256)) => rsa(Ours::RsaPkcs1Sha256, Sha256, &sig::RSA_PKCS1_SHA256, &sig::RSA_PKCS1_2048_8192_SHA256),
            (_, Some(Pkcs1v15), Some(Sha384)) => rsa(Ours::RsaPkcs1Sha384, Sha384, &sig::RSA_PKCS1_SHA384, &sig::RSA_PKCS1_2048_8192_SHA384),
            (_, Some(Pkcs1v15), Some(Sha512)) => rsa(Ours::RsaPkcs1Sha512, Sha512, &sig::RSA_PKCS1_SHA512, &sig::RSA_PKCS1_2048_8192_SHA512),
            (_, Some(Pss), Some(Sha256)) => rsa(Ours::RsaPssSha256, Sha256, &sig::RSA_PSS_SHA256, &sig::RSA_PSS_2048_8192_SHA256),
            (_, Some(Pss), Some(Sha384)) => rsa(Ours::RsaPssSha384, Sha384, &sig::RSA_PSS_SHA384, &sig::RSA_PSS_2048_8192_SHA384),
            (_, Some(Pss), Some(Sha512)) => rsa(Ours::RsaPssSha512, Sha512, &sig::RSA_PSS_SHA512, &sig::RSA_PSS_2048_8192_SHA512),
            _ => return Err(bad("RSA needs the Padding Method PKCS1 v1.5 or PSS, and SHA-256, SHA-384 or SHA-512")),
        };
        check_mask(parameters, scheme.hash)?;
        Ok(scheme)
    }

    pub(crate) fn is_pss(self) -> bool {
        use SignatureScheme::{RsaPssSha256, RsaPssSha384, RsaPssSha512};
        matches!(self.ours, RsaPssSha256 | RsaPssSha384 | RsaPssSha512)
    }

    pub(crate) fn names_salt(self) -> bool {
        self.salt_bytes.is_some()
    }

    /// Whether `aws-lc-rs` has this scheme. Its salt is always as long as the hash.
    fn allows_usual_salt(self) -> bool {
        !self.is_pss()
            || self
                .salt_bytes
                .is_none_or(|it| it == algorithm_of(self.hash).output_len())
    }

    pub(crate) fn for_signing(self) -> Result<Self> {
        if !self.allows_usual_salt() {
            return Err(bad(
                "Conclave signs only with a salt as long as the hash: correct Salt Length, or leave it out",
            ));
        }
        Ok(self)
    }

    fn digest(self, signed: Signed<'_>) -> Result<Digest> {
        let algorithm = algorithm_of(self.hash);
        if !signed.is_digest {
            return Ok(digest::digest(algorithm, signed.bytes));
        }
        let wrong = |_| {
            bad(format!(
                "Digested Data must have {} bytes",
                algorithm.output_len()
            ))
        };
        Digest::import_less_safe(signed.bytes, algorithm).map_err(wrong)
    }

    pub(crate) fn sign(self, key: &[u8], signed: Signed<'_>) -> Result<Vec<u8>> {
        let digest = self.digest(signed)?;
        match self.signer {
            Signer::Rsa(encoding) => {
                let pair =
                    RsaKeyPair::from_der(rsa::pkcs1(key).unwrap_or_default()).map_err(unusable)?;
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign_digest(encoding, &digest, &mut signature)
                    .map_err(unusable)?;
                Ok(signature)
            }
            Signer::Ecdsa(algorithm) => {
                let pair = EcdsaKeyPair::from_private_key_der(algorithm, key).map_err(unusable)?;
                Ok(pair
                    .sign_digest(&digest)
                    .map_err(unusable)?
                    .as_ref()
                    .to_vec())
            }
        }
    }

    pub(crate) fn verify(self, key: &[u8], signed: Signed<'_>, signature: &[u8]) -> Result<bool> {
        // Otherwise the library would call a right signature wrong.
        let numbers = rsa::pkcs1(key).and_then(rsa::numbers);
        if numbers.is_some_and(|it| !(256..=1024).contains(&it[0].len())) {
            return Err(unusable(()));
        }
        let parsed = ParsedPublicKey::new(self.verifier, key).map_err(unusable)?;
        let digest = self.digest(signed)?;
        if self.allows_usual_salt() && parsed.verify_digest_sig(&digest, signature).is_ok() {
            return Ok(true);
        }
        if !self.is_pss() {
            return Ok(false);
        }
        pss::verify(
            key,
            (self.hash, self.salt_bytes),
            digest.as_ref(),
            signature,
        )
        .ok_or_else(|| unusable(()))
    }
}

/// Returns the hash of OAEP, and its label. The padding of PKCS#1 v1.5 is refused, because attackers can learn plaintexts from its errors.
pub(crate) fn oaep_of(parameters: Parameters<'_>) -> Result<(Hash, &[u8])> {
    if parameters.0.is_none() {
        return Ok((Hash::Sha256, &[]));
    }
    if parameters.need::<Padding>(Tag::PaddingMethod)? != Padding::Oaep {
        return Err(bad("RSA encrypts only with the Padding Method OAEP"));
    }
    let hash = parameters
        .choice(Tag::HashingAlgorithm)?
        .unwrap_or(Hash::Sha1);
    check_mask(parameters, hash)?;
    Ok((
        hash,
        parameters
            .get(Tag::PSource)
            .map_or_default(crate::ttlv::Item::bytes),
    ))
}

fn oaep(parameters: Parameters<'_>) -> Result<(&'static OaepAlgorithm, Option<&[u8]>)> {
    let (hash, label) = oaep_of(parameters)?;
    let all = [
        (Hash::Sha1, &lc::OAEP_SHA1_MGF1SHA1),
        (Hash::Sha256, &lc::OAEP_SHA256_MGF1SHA256),
        (Hash::Sha384, &lc::OAEP_SHA384_MGF1SHA384),
        (Hash::Sha512, &lc::OAEP_SHA512_MGF1SHA512),
    ];
    let found = all.into_iter().find(|(it, _)| *it == hash);
    let (_, algorithm) =
        found.ok_or_else(|| bad("OAEP needs SHA-1, SHA-256, SHA-384 or SHA-512"))?;
    Ok((algorithm, Some(label).filter(|it| !it.is_empty())))
}

pub(crate) fn encrypt(parameters: Parameters<'_>, key: &[u8], data: &[u8]) -> Result<Secret> {
    let (algorithm, label) = oaep(parameters)?;
    let key =
        lc::PublicEncryptingKey::from_der(&rsa::x509(key).unwrap_or_default()).map_err(unusable)?;
    let key = lc::OaepPublicEncryptingKey::new(key).map_err(unusable)?;
    let mut out = Zeroizing::new(vec![0; key.ciphertext_size()]);
    let too_long = |_| {
        bad(format!(
            "this key encrypts at most {} bytes",
            key.max_plaintext_size(algorithm)
        ))
    };
    key.encrypt(algorithm, data, &mut out, label)
        .map_err(too_long)?;
    Ok(out)
}

pub(crate) fn decrypt(parameters: Parameters<'_>, key: &[u8], data: &[u8]) -> Result<Secret> {
    let (algorithm, label) = oaep(parameters)?;
    let key = lc::PrivateDecryptingKey::from_pkcs8(&rsa::pkcs8(key).unwrap_or_default())
        .map_err(unusable)?;
    let key = lc::OaepPrivateDecryptingKey::new(key).map_err(unusable)?;
    let mut out = Zeroizing::new(vec![0; key.min_output_size()]);
    let length = key
        .decrypt(algorithm, data, &mut out, label)
        .map_err(does_not_open)?
        .len();
    out.truncate(length);
    Ok(out)
}
