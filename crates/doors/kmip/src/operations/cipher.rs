//! Encrypt and Decrypt, also for wrapping.

use super::Fields;
use crate::call::{Call, Secret, ask};
use crate::crypto::symmetric::{self, Input, TAG_BYTES};
use crate::crypto::{Parameters, asymmetric, bad};
use crate::failure::Result;
use crate::object::Object;
use crate::spec::{Algorithm, Hash, Mode, ObjectType, Padding, Tag, Usage};
use crate::ttlv::Item;
use zeroize::Zeroizing;

/// An object with the way in which it encrypts.
#[derive(Clone, Copy)]
pub(super) struct Cipher<'a> {
    object: &'a Object,
    parameters: Parameters<'a>,
    usage: Usage,
    /// `None` for RSA.
    mode: Option<Mode>,
}

impl<'a> Cipher<'a> {
    pub(super) fn new(object: &'a Object, asked: Item<'a>, usage: Usage) -> Result<Self> {
        let parameters = Parameters::of(asked, &object.attributes);
        let algorithm: Algorithm = object.attributes.need(Tag::CryptographicAlgorithm)?;
        parameters.allow_only(Tag::CryptographicAlgorithm, algorithm.into())?;
        let wraps = matches!(usage, Usage::WrapKey | Usage::UnwrapKey);
        let mode = match (
            object.kind,
            algorithm,
            parameters.choice(Tag::BlockCipherMode)?,
        ) {
            (ObjectType::SymmetricKey, Algorithm::Aes, None | Some(Mode::Gcm))
                if object.is_key() =>
            {
                parameters.allow_only(Tag::TagLength, 16)?;
                Some(Mode::Gcm)
            }
            (_, Algorithm::Aes, _) if object.is_key() => {
                return Err(bad(
                    "an AES key that is not extractable has only the mode GCM",
                ));
            }
            (ObjectType::SymmetricKey, Algorithm::Aes, None) if wraps => Some(Mode::NistKeyWrap),
            (ObjectType::SymmetricKey, Algorithm::Aes, None)
                if leaves_mode_open(object, parameters) =>
            {
                Some(Mode::Gcm)
            }
            (ObjectType::SymmetricKey, Algorithm::Aes, _) => {
                Some(parameters.need(Tag::BlockCipherMode)?)
            }
            (ObjectType::PublicKey | ObjectType::PrivateKey, Algorithm::Rsa, _) => {
                if asymmetric::oaep_of(parameters)?.0 != Hash::Sha256 && object.is_key() {
                    return Err(bad(
                        "an RSA key that is not extractable needs the Hashing Algorithm SHA-256",
                    ));
                }
                None
            }
            _ => return Err(bad("Conclave encrypts only with AES and RSA")),
        };
        if mode.is_none()
            && !asked
                .bytes_of(Tag::AuthenticatedEncryptionAdditionalData)
                .is_empty()
        {
            return Err(bad("only GCM authenticates additional data"));
        }
        Ok(Self {
            object,
            parameters,
            usage,
            mode,
        })
    }
}

/// Whether neither the request nor the object hints at a mode.
fn leaves_mode_open(object: &Object, parameters: Parameters<'_>) -> bool {
    let own = Parameters(object.attributes.get(Tag::CryptographicParameters));
    let pads = parameters
        .get(Tag::PaddingMethod)
        .is_some_and(|it| it.number() != i64::from(Padding::None));
    !pads && own.get(Tag::BlockCipherMode).is_none()
}

/// A key makes a message of Conclave, which has its own nonce. The caller's IV is authenticated instead.
fn aad_of(input: Input<'_>) -> Vec<u8> {
    [&(input.iv.len() as u64).to_be_bytes(), input.iv, input.aad].concat()
}

impl Call<'_> {
    /// A new IV, if the cipher needs one.
    pub(super) fn draw_iv(&self, cipher: Cipher<'_>) -> Vec<u8> {
        let mut iv = vec![0; cipher.mode.map_or(0, Mode::iv_bytes)];
        self.node.fill(&mut iv);
        iv
    }

    pub(super) async fn encrypt_by(&self, cipher: Cipher<'_>, input: Input<'_>) -> Result<Secret> {
        let (object, parameters, mode) = (cipher.object, cipher.parameters, cipher.mode);
        if !object.is_key() {
            let key = self
                .open_for(object, cipher.usage, input.data.len())
                .await?;
            let by_rsa = || asymmetric::encrypt(parameters, &key, input.data);
            return match mode {
                Some(mode) => symmetric::encrypt(mode, parameters, &key, input),
                None => self.node.compute(by_rsa).await?,
            };
        }
        if mode.is_none() && !asymmetric::oaep_of(parameters)?.1.is_empty() {
            return Err(bad(
                "P Source works only with the Public Key object: use that object",
            ));
        }
        let (key, plaintext) = (object.id.clone(), input.data.to_vec());
        Ok(Zeroizing::new(match mode {
            Some(_) => {
                ask!(self.crypto.encrypt(EncryptRequest {
                    key,
                    plaintext,
                    aad: aad_of(input)
                }))?
                .ciphertext
            }
            None => {
                ask!(
                    self.crypto
                        .asymmetric_encrypt(AsymmetricEncryptRequest { key, plaintext })
                )?
                .ciphertext
            }
        }))
    }

    pub(super) async fn decrypt_by(&self, cipher: Cipher<'_>, input: Input<'_>) -> Result<Secret> {
        let (object, parameters, mode) = (cipher.object, cipher.parameters, cipher.mode);
        if !object.is_key() {
            let key = self
                .open_for(object, cipher.usage, input.data.len())
                .await?;
            let by_rsa = || asymmetric::decrypt(parameters, &key, input.data);
            return match mode {
                Some(mode) => symmetric::decrypt(mode, parameters, &key, input),
                None => self.node.compute(by_rsa).await?,
            };
        }
        let (key, ciphertext) = (object.id.clone(), input.data.to_vec());
        Ok(Zeroizing::new(if mode.is_some() {
            ask!(self.crypto.decrypt(DecryptRequest {
                key,
                ciphertext,
                aad: aad_of(input)
            }))?
            .plaintext
        } else {
            let label = asymmetric::oaep_of(parameters)?.1.to_vec();
            ask!(self.crypto.asymmetric_decrypt(AsymmetricDecryptRequest {
                key,
                ciphertext,
                label
            }))?
            .plaintext
        }))
    }

    pub(super) async fn encrypt(&self, payload: Item<'_>) -> Fields {
        let object = self.usable_in(payload, Usage::Encrypt).await?;
        let cipher = Cipher::new(&object, payload, Usage::Encrypt)?;
        let given = payload
            .get(Tag::IvCounterNonce)
            .map(Item::bytes)
            .filter(|it| !it.is_empty());
        if given.is_some() && cipher.parameters.0.is_some_and(|it| it.says(Tag::RandomIv)) {
            return Err(bad("Random IV is true: leave out IV/Counter/Nonce"));
        }
        let drawn = if given.is_none() {
            self.draw_iv(cipher)
        } else {
            Vec::new()
        };
        let input = Input {
            iv: given.unwrap_or(&drawn),
            aad: payload.bytes_of(Tag::AuthenticatedEncryptionAdditionalData),
            data: payload.need(Tag::Data)?.bytes(),
        };
        let encrypted = self.encrypt_by(cipher, input).await?;
        // Before KMIP 1.4, the tag is the end of the data. So it is for a client that has not asked for GCM, and might drop the tag.
        let has_tag = cipher.mode == Some(Mode::Gcm)
            && (object.is_key() || cipher.parameters.get(Tag::BlockCipherMode).is_some())
            && self.version.has(Tag::AuthenticatedEncryptionTag as u32);
        let (data, tag) = encrypted.split_at(encrypted.len() - if has_tag { TAG_BYTES } else { 0 });
        let more = [
            (Tag::IvCounterNonce, &drawn[..]),
            (Tag::AuthenticatedEncryptionTag, tag),
        ];
        let more = more
            .into_iter()
            .filter(|(_, it)| !it.is_empty())
            .map(|(tag, it)| tag.bytes(it));
        Ok([object.write_id(), Tag::Data.bytes(data)]
            .into_iter()
            .chain(more)
            .collect())
    }

    pub(super) async fn decrypt(&self, payload: Item<'_>) -> Fields {
        let object = self.usable_in(payload, Usage::Decrypt).await?;
        let (cipher, tag) = (
            Cipher::new(&object, payload, Usage::Decrypt)?,
            payload.bytes_of(Tag::AuthenticatedEncryptionTag),
        );
        if !tag.is_empty() && (cipher.mode, tag.len()) != (Some(Mode::Gcm), TAG_BYTES) {
            return Err(bad(
                "only GCM has an Authenticated Encryption Tag, and it must have 16 bytes",
            ));
        }
        let input = Input {
            iv: payload.bytes_of(Tag::IvCounterNonce),
            aad: payload.bytes_of(Tag::AuthenticatedEncryptionAdditionalData),
            data: &[payload.need(Tag::Data)?.bytes(), tag].concat(),
        };
        Ok(vec![
            object.write_id(),
            Tag::Data.bytes(&self.decrypt_by(cipher, input).await?),
        ])
    }
}
