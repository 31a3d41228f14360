//! Verifies what an HSM of Google Cloud says about the key of an import job. The format is `CAVIUM_V2`, and all numbers are
//! big-endian:
//!
//! ```text
//! statement = head(12) ‖ length of body(4) ‖ … ‖ body ‖ RSA signature of all before(256)
//! body      = head(4) ‖ offset of public key(2) ‖ offset of private key(2) ‖ key ‖ key
//! key       = handle(4) ‖ count(4) ‖ size(4) ‖ count × (attribute of PKCS#11(4) ‖ length(4) ‖ value)
//! ```

use crate::public_key::PublicKey;
use conclave_types::sha256;
use ring::signature::{RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};
use std::collections::BTreeMap;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;

const SIGNATURE_BYTES: usize = 256;
const CLASS: u32 = 0;
const PRIVATE_KEY: u8 = 3;
const ID: u32 = 0x102;
const MODULUS: u32 = 0x120;
const EXTRACTABLE: u32 = 0x162;
const LOCAL: u32 = 0x163;

pub struct Attestation<'a> {
    pub statement: &'a [u8],
    /// In DER.
    pub certificates: &'a [Vec<u8>],
}

/// Whether these bytes can be a root.
pub fn is_certificate(der: &[u8]) -> bool {
    parse(der).is_some()
}

impl Attestation<'_> {
    /// Checks that an HSM has made `key` for this resource, and never gives its private half out. The error is for people.
    ///
    /// The certificates of HSMs have no extensions, and some in use have expired. So only their signatures count.
    pub fn verify(
        &self,
        roots: &[Vec<u8>],
        key: &PublicKey,
        resource: &str,
    ) -> Result<(), &'static str> {
        let (signed, signature) = self
            .statement
            .split_last_chunk::<SIGNATURE_BYTES>()
            .ok_or("the attestation is missing or cut short")?;
        let all: Vec<_> = self
            .certificates
            .iter()
            .filter_map(|it| parse(it))
            .collect();
        let signers: Vec<_> = all
            .iter()
            .filter(|it| has_signed(it, signed, signature))
            .collect();
        // A root certifies the HSM's partition itself, or the card that has the partition.
        let vouches = |root: X509Certificate<'_>| {
            let mut issuers = all.iter().filter(|it| has_issued(&root, it)).chain([&root]);
            issuers.any(|issuer| signers.iter().any(|it| has_issued(issuer, it)))
        };
        if roots.is_empty() || !roots.iter().all(|it| parse(it).is_some_and(vouches)) {
            return Err("the roots do not vouch for the signer of the attestation");
        }
        let private = private_key(signed).ok_or("the attestation is not about a pair of keys")?;
        let has = |attribute, value: &[u8]| private.get(&attribute).is_some_and(|it| *it == value);
        if !has(CLASS, &[PRIVATE_KEY]) || !has(MODULUS, key.raw()) {
            return Err("the attestation is about another key");
        }
        if !has(LOCAL, &[1]) || !has(EXTRACTABLE, &[0]) {
            return Err("the private key can exist outside the HSM");
        }
        // Google puts this hash into the second half of the id. Without it, any project's import job would do.
        let hash = hex::encode(sha256(resource.as_bytes()));
        if private.get(&ID).and_then(|it| it.get(64..)) != Some(hash.as_bytes()) {
            return Err("the attestation is not about an import job of this key ring");
        }
        Ok(())
    }
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    let (rest, certificate) = X509Certificate::from_der(der).ok()?;
    rest.is_empty().then_some(certificate)
}

fn has_signed(signer: &X509Certificate<'_>, message: &[u8], signature: &[u8]) -> bool {
    let key = UnparsedPublicKey::new(
        &RSA_PKCS1_2048_8192_SHA256,
        &signer.public_key().subject_public_key.data,
    );
    key.verify(message, signature).is_ok()
}

fn has_issued(issuer: &X509Certificate<'_>, it: &X509Certificate<'_>) -> bool {
    has_signed(
        issuer,
        it.tbs_certificate.as_ref(),
        &it.signature_value.data,
    )
}

fn private_key(signed: &[u8]) -> Option<BTreeMap<u32, &[u8]>> {
    let length = number(&mut signed.get(12..)?)?;
    let body = signed.get(signed.len().checked_sub(length.try_into().ok()?)?..)?;
    let offset = u16::from_be_bytes(*body.get(6..)?.first_chunk()?);
    let mut rest = body.get(usize::from(offset)..).filter(|_| offset > 0)?;
    let [_, count, _] = [(); 3].map(|()| number(&mut rest));
    let attribute = |_| {
        let (name, length) = (number(&mut rest)?, number(&mut rest)?);
        Some((name, rest.split_off(..length.try_into().ok()?)?))
    };
    (0..count?).map(attribute).collect()
}

fn number(rest: &mut &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?))
}
