//! [`Operation`]: collects the input of a mechanism, and ends as one use of a key.

use crate::cluster::Cluster;
use crate::error::{Error, Result, ensure};
use crate::input::Input;
use crate::limits::{ECDSA_DIGEST_BYTES_MIN, MESSAGE_BYTES_MAX, OAEP_LABEL_BYTES_MAX};
use crate::mechanism::{Hash, Kind, Mechanism, Method, Parameter};
use crate::object::Object;
use crate::version::Version;
use conclave_client::v1::{self, SignatureScheme, sign_request, verify_request};
use conclave_client::{Client, MESSAGE_OVERHEAD_BYTES, SecretBytes};
use cryptoki_sys::{self as ck, CK_RV, CK_ULONG};
use std::sync::Arc;
use zeroize::Zeroizing;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Function {
    Sign,
    Verify,
    Encrypt,
    Decrypt,
}

pub enum Output {
    /// The output needs this much room.
    Length(usize),
    Bytes(SecretBytes),
}

pub(crate) struct Operation {
    function: Function,
    version: Arc<Version>,
    /// The hash of an RSA signature. Otherwise `None`, or the input names the hash.
    hash: Option<Hash>,
    is_pss: bool,
    /// A message's additional data, or the label of OAEP.
    bound_to: Zeroizing<Vec<u8>>,
    input: Input,
}

impl Operation {
    pub(crate) fn new(
        function: Function,
        mechanism: &Mechanism,
        parameter: &Parameter<'_>,
        key: &Object,
    ) -> Result<Self> {
        let kind = key.version.kind;
        let flag = match function {
            Function::Sign | Function::Verify => ck::CKF_SIGN,
            Function::Encrypt | Function::Decrypt => ck::CKF_ENCRYPT,
        };
        let is_for_it = mechanism.info().flags & flag != 0;
        ensure(is_for_it, ck::CKR_MECHANISM_INVALID)?;
        ensure(key.can(function), ck::CKR_KEY_FUNCTION_NOT_PERMITTED)?;
        ensure(mechanism.fits(kind), ck::CKR_KEY_TYPE_INCONSISTENT)?;
        let (hash, bound_to) = read_parameter(function, mechanism, parameter, kind)?;
        let (bytes_max, too_long) = match (function, kind) {
            (Function::Decrypt, Kind::Oaep { bytes, .. }) => {
                (bytes, ck::CKR_ENCRYPTED_DATA_LEN_RANGE)
            }
            (Function::Decrypt, _) => (
                MESSAGE_BYTES_MAX + MESSAGE_OVERHEAD_BYTES,
                ck::CKR_ENCRYPTED_DATA_LEN_RANGE,
            ),
            (_, Kind::Oaep { bytes, is_sha_1 }) => {
                (oaep_bytes_max(bytes, is_sha_1), ck::CKR_DATA_LEN_RANGE)
            }
            _ => (MESSAGE_BYTES_MAX, ck::CKR_DATA_LEN_RANGE),
        };
        Ok(Self {
            function,
            version: key.version.clone(),
            hash,
            is_pss: mechanism.is_pss(),
            bound_to: bound_to.to_vec().into(),
            input: Input::new(mechanism.hash, bytes_max, too_long),
        })
    }

    pub(crate) fn add(&mut self, part: &[u8]) -> Result<()> {
        self.input.add(part)
    }

    /// Keeps no result. So a repeated call is a new use, which the cluster decides again.
    pub(crate) fn finish(
        &self,
        last: &[u8],
        room: Option<usize>,
        cluster: &Cluster,
    ) -> Result<Output> {
        let input = self.whole(last)?;
        let length = self.output_bytes(input.len());
        // A plaintext of OAEP may be shorter than its bound.
        let may_fit = matches!(
            (self.function, self.version.kind),
            (Function::Decrypt, Kind::Oaep { .. })
        );
        let Some(room) = room.filter(|room| *room >= length || may_fit) else {
            return Ok(Output::Length(length));
        };
        let output = match self.function {
            Function::Sign | Function::Verify => SecretBytes::from_vec(self.sign(&input, cluster)?),
            Function::Encrypt => SecretBytes::from_vec(self.encrypt(&input, cluster)?),
            Function::Decrypt => blame(
                self.decrypt(&input, cluster),
                ck::CKR_ENCRYPTED_DATA_INVALID,
            )?,
        };
        Ok(match output.expose().len() {
            length if length > room => Output::Length(length),
            _ => Output::Bytes(output),
        })
    }

    pub(crate) fn verify(&self, last: &[u8], signature: &[u8], cluster: &Cluster) -> Result<()> {
        let input = self.whole(last)?;
        let has_length = signature.len() == self.output_bytes(input.len());
        ensure(has_length, ck::CKR_SIGNATURE_LEN_RANGE)?;
        let (key, version, signature) = (
            self.version.key_id(),
            self.version.number,
            signature.to_vec(),
        );
        let verified = if let Some((scheme, input)) = self.to_sign(&input)? {
            let input = Some(match input {
                sign_request::Input::Message(message) => verify_request::Input::Message(message),
                sign_request::Input::Digest(digest) => verify_request::Input::Digest(digest),
            });
            let (request_id, scheme) = (Vec::new(), scheme.into());
            let request = v1::VerifyRequest {
                request_id,
                key,
                version,
                input,
                scheme,
                signature,
                any_salt_length: false,
            };
            cluster.call(async move |client: Client| client.verify(request).await.map(drop))
        } else {
            let (request_id, message, mac) = (Vec::new(), input.to_vec(), signature);
            let request = v1::VerifyMacRequest {
                request_id,
                key,
                version,
                message,
                mac,
            };
            cluster.call(async move |client: Client| client.verify_mac(request).await.map(drop))
        };
        blame(verified, ck::CKR_SIGNATURE_INVALID)
    }

    fn whole(&self, last: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
        let mut input = self.input.clone();
        input.add(last)?;
        Ok(input.finish())
    }

    fn output_bytes(&self, input_bytes: usize) -> usize {
        match (self.function, self.version.kind) {
            (Function::Decrypt, Kind::Oaep { bytes, is_sha_1 }) => oaep_bytes_max(bytes, is_sha_1),
            (Function::Decrypt, _) => input_bytes.saturating_sub(MESSAGE_OVERHEAD_BYTES),
            (_, Kind::Cipher { .. }) => input_bytes + MESSAGE_OVERHEAD_BYTES,
            (_, Kind::Rsa { bytes } | Kind::Oaep { bytes, .. }) => bytes,
            (_, Kind::Ecdsa { bytes, .. }) => 2 * bytes,
            (_, Kind::Ed25519) => 64,
            (_, Kind::Hmac(hash)) => hash.names().bytes.into(),
        }
    }

    /// What the node signs. `None` for a message authentication code.
    fn to_sign(&self, input: &[u8]) -> Result<Option<(SignatureScheme, sign_request::Input)>> {
        let (scheme, digest) = match self.version.kind {
            Kind::Hmac(_) | Kind::Oaep { .. } | Kind::Cipher { .. } => return Ok(None),
            Kind::Ed25519 => {
                return Ok(Some((
                    SignatureScheme::Ed25519,
                    sign_request::Input::Message(input.to_vec()),
                )));
            }
            Kind::Ecdsa { bytes, .. } => (
                SignatureScheme::EcdsaRaw,
                fit_to_curve(input, bytes.min(SHA_512_BYTES))?,
            ),
            Kind::Rsa { .. } => {
                let (hash, digest) = self
                    .hash
                    .map_or_else(|| open_digest_info(input), |it| Ok((it, input)))?;
                let names = hash.names();
                ensure(
                    digest.len() == usize::from(names.bytes),
                    ck::CKR_DATA_LEN_RANGE,
                )?;
                (
                    if self.is_pss { names.pss } else { names.pkcs1 },
                    digest.to_vec(),
                )
            }
        };
        Ok(Some((scheme, sign_request::Input::Digest(digest))))
    }

    fn sign(&self, input: &[u8], cluster: &Cluster) -> Result<Vec<u8>> {
        let (request_id, key, version) = (Vec::new(), self.version.key_id(), self.version.number);
        if let Some((scheme, input)) = self.to_sign(input)? {
            let (input, scheme) = (Some(input), scheme.into());
            let request = v1::SignRequest {
                request_id,
                key,
                version,
                input,
                scheme,
            };
            return cluster
                .call(async move |client: Client| Ok(client.sign(request).await?.signature));
        }
        let message = input.to_vec();
        let request = v1::GenerateMacRequest {
            request_id,
            key,
            version,
            message,
        };
        cluster.call(async move |client: Client| Ok(client.generate_mac(request).await?.mac))
    }

    fn encrypt(&self, input: &[u8], cluster: &Cluster) -> Result<Vec<u8>> {
        let (key, version, plaintext) =
            (self.version.key_id(), self.version.number, input.to_vec());
        if let Kind::Oaep { .. } = self.version.kind {
            let request = v1::AsymmetricEncryptRequest {
                key,
                version,
                plaintext,
                ..Default::default()
            };
            return cluster.call(async move |client: Client| {
                Ok(client.asymmetric_encrypt(request).await?.ciphertext)
            });
        }
        let aad = self.bound_to.to_vec();
        let request = v1::EncryptRequest {
            key,
            plaintext,
            aad,
            ..Default::default()
        };
        cluster.call(async move |client: Client| Ok(client.encrypt(request).await?.ciphertext))
    }

    fn decrypt(&self, input: &[u8], cluster: &Cluster) -> Result<SecretBytes> {
        let (key, ciphertext, bound_to) = (
            self.version.key_id(),
            input.to_vec(),
            self.bound_to.to_vec(),
        );
        if let Kind::Oaep { bytes, .. } = self.version.kind {
            ensure(input.len() == bytes, ck::CKR_ENCRYPTED_DATA_LEN_RANGE)?;
            let (version, label) = (self.version.number, bound_to);
            let request = v1::AsymmetricDecryptRequest {
                key,
                version,
                ciphertext,
                label,
                ..Default::default()
            };
            return cluster.call(async move |client: Client| {
                Ok(client.asymmetric_decrypt(request).await?.plaintext)
            });
        }
        ensure(
            input.len() >= MESSAGE_OVERHEAD_BYTES,
            ck::CKR_ENCRYPTED_DATA_LEN_RANGE,
        )?;
        let request = v1::DecryptRequest {
            key,
            ciphertext,
            aad: bound_to,
            ..Default::default()
        };
        cluster.call(async move |client: Client| Ok(client.decrypt(request).await?.plaintext))
    }
}

/// Returns the hash of an RSA signature, and the bytes that a ciphertext is bound to.
fn read_parameter<'a>(
    function: Function,
    mechanism: &Mechanism,
    parameter: &Parameter<'a>,
    kind: Kind,
) -> Result<(Option<Hash>, &'a [u8])> {
    let problem = match (mechanism.method, parameter) {
        (Method::RsaPss, Parameter::Pss(given)) => {
            let hash = Hash::ALL.into_iter().find(|hash| {
                let names = hash.names();
                (given.hashAlg, given.mgf, given.sLen)
                    == (names.mechanism, names.mask, CK_ULONG::from(names.bytes))
            });
            if hash.is_some() && (mechanism.hash.is_none() || mechanism.hash == hash) {
                return Ok((hash, &[]));
            }
            "PSS takes SHA-256, SHA-384 or SHA-512, the same hash for the mask, and a salt that is as long as the hash"
        }
        (Method::Oaep, &Parameter::Oaep { hash, mask, label }) => {
            let (wanted, problem) = if let Kind::Oaep { is_sha_1: true, .. } = kind {
                (
                    (ck::CKM_SHA_1, ck::CKG_MGF1_SHA1),
                    "this key takes OAEP with SHA-1, for label and mask",
                )
            } else {
                (
                    (ck::CKM_SHA256, ck::CKG_MGF1_SHA256),
                    "this key takes OAEP with SHA-256, for label and mask",
                )
            };
            if (hash, mask) != wanted {
                problem
            } else if function == Function::Encrypt && !label.is_empty() {
                "the cluster encrypts without a label; for a label, encrypt with the public key yourself"
            } else if label.len() > OAEP_LABEL_BYTES_MAX {
                "a label of OAEP has at most 1 KiB"
            } else {
                return Ok((None, label));
            }
        }
        (Method::Message, Parameter::Bytes(aad)) if aad.len() <= MESSAGE_BYTES_MAX => {
            return Ok((None, aad));
        }
        (Method::Message, _) => "the additional data has at most 64 KiB",
        (Method::RsaPss | Method::Oaep, _) => "this mechanism needs its parameter",
        (_, Parameter::Bytes([]) | Parameter::Eddsa { is_pure: true }) => {
            return Ok((mechanism.hash, &[]));
        }
        (Method::Eddsa, _) => "Ed25519 signs here without a prehash and without a context",
        _ => "this mechanism takes no parameter",
    };
    Err(Error::explained(ck::CKR_MECHANISM_PARAM_INVALID, problem))
}

/// RFC 8017, section 7.1.1.
fn oaep_bytes_max(modulus_bytes: usize, is_sha_1: bool) -> usize {
    modulus_bytes - 2 * if is_sha_1 { 20 } else { 32 } - 2
}

/// P-521 is longer than its hash.
const SHA_512_BYTES: usize = 64;

/// ECDSA takes the leftmost bits of a digest as a number (FIPS 186-5, section 6.4.1). The node wants exactly the length of the curve's hash.
fn fit_to_curve(digest: &[u8], curve_bytes: usize) -> Result<Vec<u8>> {
    if digest.len() < ECDSA_DIGEST_BYTES_MIN {
        let problem = format!(
            "a digest for ECDSA has at least {ECDSA_DIGEST_BYTES_MIN} bytes: use SHA-256 or a longer hash"
        );
        return Err(Error::explained(ck::CKR_DATA_LEN_RANGE, problem));
    }
    let kept = &digest[..digest.len().min(curve_bytes)];
    Ok([&vec![0; curve_bytes - kept.len()], kept].concat())
}

fn open_digest_info(info: &[u8]) -> Result<(Hash, &[u8])> {
    let mut hashes = Hash::ALL.into_iter();
    hashes.find_map(|it| Some((it, it.digest_in(info)?))).ok_or_else(|| {
        let problem = "CKM_RSA_PKCS signs only a DigestInfo of SHA-256, SHA-384 or SHA-512: choose one of these hashes";
        Error::explained(ck::CKR_DATA_INVALID, problem)
    })
}

/// If the node finds the input wrong, the code says everything.
fn blame<T>(result: Result<T>, code: CK_RV) -> Result<T> {
    result.map_err(|error| match error.code() {
        ck::CKR_DATA_INVALID => Error::Code(code),
        // The message names a key or a version that does not exist.
        ck::CKR_KEY_HANDLE_INVALID if code == ck::CKR_ENCRYPTED_DATA_INVALID => Error::Code(code),
        _ => error,
    })
}
