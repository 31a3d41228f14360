//! How Vault's parameters for a signature become a scheme of the node, and a message or a digest.

use crate::buffer::Buffer;
use crate::error::{DoorError, Result};
use crate::hash::{DIGEST_BYTES_MAX, Hash};
use crate::key_view;
use crate::limits::INPUT_BYTES_MAX;
use crate::params::Params;
use base64::engine::general_purpose::{GeneralPurpose, STANDARD, URL_SAFE_NO_PAD};
use conclave_door_kit::json::RawJson;
use conclave_door_kit::transit::Method;
use conclave_proto::v1::{Algorithm, SignatureScheme};

pub(crate) struct Scheme {
    pub(crate) method: Method,
    pub(crate) base64: &'static GeneralPurpose,
    /// The length of the digest that the node takes. `None` if it takes the message.
    digest_bytes: Option<usize>,
    hash: Hash,
    is_prehashed: bool,
    is_ecdsa: bool,
}

impl Scheme {
    pub(crate) fn read(params: &mut Params, algorithm: Algorithm, hash: Hash) -> Result<Self> {
        use Algorithm::{
            EcdsaP256, EcdsaP384, EcdsaP521, EcdsaSecp256k1, Ed25519, MlDsa44, MlDsa65, MlDsa87,
            Rsa2048, Rsa3072, Rsa4096,
        };
        let name = "marshaling_algorithm";
        let (ecdsa, base64) = match params.text(name)?.as_deref().map(String::as_str) {
            Some("asn1") | None => (SignatureScheme::EcdsaDer, &STANDARD),
            Some("jws") => (SignatureScheme::EcdsaRaw, &URL_SAFE_NO_PAD),
            Some(_) => return Err(DoorError::invalid(name, "choose asn1 or jws")),
        };
        // Go writes `auto` as 0.
        let salt = params.peek("salt_length").and_then(RawJson::text);
        let any_salt_length = salt.is_none_or(|it| {
            ["", "auto", "0"]
                .iter()
                .any(|any| any.eq_ignore_ascii_case(&it))
        });
        #[expect(clippy::wildcard_enum_match_arm, reason = "the others do not sign")]
        let (of_node, digest_bytes) = match algorithm {
            Ed25519 | MlDsa44 | MlDsa65 | MlDsa87 => (SignatureScheme::Unspecified, None),
            EcdsaP256 | EcdsaSecp256k1 => (ecdsa, Some(32)),
            EcdsaP384 => (ecdsa, Some(48)),
            EcdsaP521 => (ecdsa, Some(64)),
            Rsa2048 | Rsa3072 | Rsa4096 => (rsa(params, hash)?, Some(hash.digest_bytes())),
            other => return Err(key_view::lacks(other, "signing")),
        };
        if [MlDsa44, MlDsa65, MlDsa87].contains(&algorithm) {
            params.refuse_flag("prehashed", "prehashed input for ML-DSA")?;
        }
        // As in OpenBao, Ed25519 takes the input as it is. The parameter stays unread, so the caller is warned.
        let is_prehashed = digest_bytes.is_some() && params.flag("prehashed")? == Some(true);
        Ok(Self {
            method: Method::Signature {
                scheme: of_node,
                of_digests: digest_bytes.is_some(),
                any_salt_length,
            },
            base64,
            digest_bytes,
            hash,
            is_prehashed,
            is_ecdsa: of_node == ecdsa,
        })
    }

    /// A message, or a digest. A digest takes room in the buffer, beside the input.
    pub(crate) fn read_input<'b>(
        &self,
        item: &mut Params,
        buffer: &mut Buffer<'b>,
    ) -> Result<&'b [u8]> {
        item.refuse_text("context", "derived keys for signatures")?;
        let max = self.digest_bytes.map_or(INPUT_BYTES_MAX, |_| usize::MAX);
        let input = item.slice("input", max, buffer)?;
        let input = input.ok_or(DoorError::Missing("input"))?;
        let Some(length) = self.digest_bytes else {
            return Ok(input);
        };
        if !self.is_prehashed {
            let room = &mut [0; DIGEST_BYTES_MAX];
            return Ok(fit(self.hash.digest(input, room), buffer.take(length)));
        }
        // ECDSA does not name its hash, so some clients name none.
        let is_digest = self.is_ecdsa && [28, 32, 48, 64].contains(&input.len());
        if !is_digest && input.len() != self.hash.digest_bytes() {
            let why = "a prehashed input must be as long as a digest of hash_algorithm";
            return Err(DoorError::invalid("input", why));
        }
        Ok(fit(input, buffer.take(length)))
    }
}

fn rsa(params: &mut Params, hash: Hash) -> Result<SignatureScheme> {
    use SignatureScheme as Scheme;
    let (pss, pkcs1) = match hash {
        Hash::Sha224 => return Err(DoorError::Hash("RSA keys do not sign with sha2-224")),
        Hash::Sha256 => (Scheme::RsaPssSha256, Scheme::RsaPkcs1Sha256),
        Hash::Sha384 => (Scheme::RsaPssSha384, Scheme::RsaPkcs1Sha384),
        Hash::Sha512 => (Scheme::RsaPssSha512, Scheme::RsaPkcs1Sha512),
    };
    let name = "signature_algorithm";
    match params.text(name)?.as_deref().map(String::as_str) {
        Some("pss") | None => {}
        Some("pkcs1v15") => return Ok(pkcs1),
        Some(_) => return Err(DoorError::invalid(name, "choose pss or pkcs1v15")),
    }
    // Go writes `auto` as 0, and `hash` as -1.
    let fitting = ["auto", "0", "hash", "-1", &hash.digest_bytes().to_string()];
    match params.text("salt_length")? {
        Some(salt) if !fitting.iter().any(|it| it.eq_ignore_ascii_case(&salt)) => Err(
            DoorError::NotOffered("this salt_length: the salt is as long as the hash"),
        ),
        Some(_) | None => Ok(pss),
    }
}

/// ECDSA reads the leftmost bytes of a digest as a number (FIPS 186-5, section 6.4.1). Cutting the end, or adding zeros in front,
/// keeps this number. So a curve works with each hash, although the node takes only digests of the curve's length.
fn fit<'b>(digest: &[u8], fitted: &'b mut [u8]) -> &'b [u8] {
    let (zeros, number) = fitted.split_at_mut(fitted.len().saturating_sub(digest.len()));
    zeros.fill(0);
    number.copy_from_slice(&digest[..number.len()]);
    fitted
}
