//! AES, with the caller's mode and IV.

use super::{Parameters, bad, does_not_open};
use crate::call::Secret;
use crate::failure::{Reason, Result};
use crate::spec::{Mode, Padding, Tag};
use aws_lc_rs::aead::{self, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::cipher::{
    self, DecryptingKey, DecryptionContext, EncryptingKey, EncryptionContext,
    PaddedBlockDecryptingKey, PaddedBlockEncryptingKey, UnboundCipherKey,
};
use aws_lc_rs::key_wrap::{self, AesKek, KeyWrap as _, KeyWrapPadded as _};
use zeroize::Zeroizing;

pub(crate) const TAG_BYTES: usize = 16;
const BLOCK_BYTES: usize = 16;

#[derive(Clone, Copy)]
pub(crate) struct Input<'a> {
    pub(crate) iv: &'a [u8],
    pub(crate) aad: &'a [u8],
    /// A ciphertext of GCM ends with its tag.
    pub(crate) data: &'a [u8],
}

impl Mode {
    pub(crate) fn iv_bytes(self) -> usize {
        match self {
            Self::Cbc | Self::Cfb | Self::Ofb | Self::Ctr => BLOCK_BYTES,
            Self::Gcm => 12,
            Self::Ecb | Self::AesKeyWrapPadding | Self::NistKeyWrap => 0,
        }
    }
}

/// Returns whether the data is padded.
fn check(mode: Mode, parameters: Parameters<'_>, input: Input<'_>) -> Result<bool> {
    if input.iv.is_empty() && mode.iv_bytes() > 0 {
        return Err(Reason::MissingIv.because(format!("{mode:?} needs IV/Counter/Nonce")));
    }
    if input.iv.len() != mode.iv_bytes() && mode.iv_bytes() > 0 {
        return Err(bad(format!(
            "with {mode:?}, IV/Counter/Nonce must have {} bytes",
            mode.iv_bytes()
        )));
    }
    if mode == Mode::Gcm {
        parameters.allow_only(Tag::TagLength, 16)?;
    } else if !input.aad.is_empty() {
        return Err(bad("only GCM authenticates additional data"));
    }
    match parameters.choice(Tag::PaddingMethod)? {
        _ if !matches!(mode, Mode::Cbc | Mode::Ecb) => Ok(false),
        None | Some(Padding::None) => Ok(false),
        Some(Padding::Pkcs5) => Ok(true),
        Some(Padding::Oaep | Padding::Pkcs1v15 | Padding::Pss) => {
            Err(bad("with AES, Padding Method must be None or PKCS5"))
        }
    }
}

fn wrong_length<E>(_: E) -> crate::failure::Failure {
    bad("the key must have 128, 192 or 256 bits, and a key that wraps must have 128 or 256")
}

fn by_length<T>(key: &[u8], [short, middle, long]: [T; 3]) -> T {
    match key.len() {
        16 => short,
        24 => middle,
        _ => long,
    }
}

fn gcm(key: &[u8], iv: &[u8]) -> Result<(LessSafeKey, Nonce)> {
    let algorithm = by_length(
        key,
        [&aead::AES_128_GCM, &aead::AES_192_GCM, &aead::AES_256_GCM],
    );
    let nonce = Nonce::try_assume_unique_for_key(iv).expect("its length was checked");
    Ok((
        LessSafeKey::new(UnboundKey::new(algorithm, key).map_err(wrong_length)?),
        nonce,
    ))
}

fn block_key(key: &[u8]) -> Result<UnboundCipherKey> {
    UnboundCipherKey::new(
        by_length(key, [&cipher::AES_128, &cipher::AES_192, &cipher::AES_256]),
        key,
    )
    .map_err(wrong_length)
}

fn kek(key: &[u8]) -> Result<AesKek> {
    AesKek::new(
        if key.len() == 16 {
            &key_wrap::AES_128
        } else {
            &key_wrap::AES_256
        },
        key,
    )
    .map_err(wrong_length)
}

/// With room for a padding or a tag, because a vector that grows leaves a copy that nobody wipes.
fn buffer(data: &[u8]) -> Secret {
    let mut buffer = Zeroizing::new(Vec::with_capacity(data.len() + BLOCK_BYTES));
    buffer.extend_from_slice(data);
    buffer
}

pub(crate) fn encrypt(
    mode: Mode,
    parameters: Parameters<'_>,
    key: &[u8],
    input: Input<'_>,
) -> Result<Secret> {
    let (is_padded, mut out) = (check(mode, parameters, input)?, buffer(input.data));
    let iv = input.iv.try_into().ok().filter(|_| mode != Mode::Ecb);
    let context = iv.map_or(EncryptionContext::None, EncryptionContext::Iv128);
    let plain = match mode {
        Mode::Cbc | Mode::Ecb if is_padded => {
            let new = if mode == Mode::Cbc {
                PaddedBlockEncryptingKey::cbc_pkcs7
            } else {
                PaddedBlockEncryptingKey::ecb_pkcs7
            };
            new(block_key(key)?)
                .and_then(|it| it.less_safe_encrypt(&mut *out, context))
                .map_err(wrong_length)?;
            return Ok(out);
        }
        Mode::Cbc => EncryptingKey::cbc,
        Mode::Ecb => EncryptingKey::ecb,
        Mode::Cfb => EncryptingKey::cfb128,
        Mode::Ofb => EncryptingKey::ofb,
        Mode::Ctr => EncryptingKey::ctr,
        Mode::Gcm => {
            let (key, nonce) = gcm(key, input.iv)?;
            key.seal_in_place_append_tag(nonce, Aad::from(input.aad), &mut *out)
                .map_err(wrong_length)?;
            return Ok(out);
        }
        Mode::NistKeyWrap | Mode::AesKeyWrapPadding => {
            out.resize(input.data.len() + BLOCK_BYTES, 0);
            let wrap = if mode == Mode::NistKeyWrap {
                AesKek::wrap
            } else {
                AesKek::wrap_with_padding
            };
            let unfit = |_| {
                bad(
                    "NIST Key Wrap needs at least 16 bytes, in steps of 8: choose AES Key Wrap Padding",
                )
            };
            return Ok(buffer(
                wrap(kek(key)?, input.data, &mut out).map_err(unfit)?,
            ));
        }
    };
    let done = plain(block_key(key)?).and_then(|it| it.less_safe_encrypt(&mut out, context));
    done.map_err(|_| bad("without a padding, Data must have whole blocks of 16 bytes: choose the Padding Method PKCS5"))?;
    Ok(out)
}

pub(crate) fn decrypt(
    mode: Mode,
    parameters: Parameters<'_>,
    key: &[u8],
    input: Input<'_>,
) -> Result<Secret> {
    let (is_padded, mut out) = (check(mode, parameters, input)?, buffer(input.data));
    let iv = input.iv.try_into().ok().filter(|_| mode != Mode::Ecb);
    let context = iv.map_or(DecryptionContext::None, DecryptionContext::Iv128);
    let mut plain = |new: fn(_) -> std::result::Result<DecryptingKey, _>, context| {
        block_key(key).map(|key| {
            new(key)
                .and_then(|it| it.decrypt(&mut out, context))
                .map(|it| it.len())
        })
    };
    let length = match mode {
        Mode::Cbc | Mode::Ecb if is_padded => {
            let new = if mode == Mode::Cbc {
                PaddedBlockDecryptingKey::cbc_pkcs7
            } else {
                PaddedBlockDecryptingKey::ecb_pkcs7
            };
            new(block_key(key)?)
                .and_then(|it| it.decrypt(&mut out, context))
                .map(|it| it.len())
        }
        Mode::Cbc => plain(DecryptingKey::cbc, context)?,
        Mode::Ecb => plain(DecryptingKey::ecb, context)?,
        Mode::Cfb => plain(DecryptingKey::cfb128, context)?,
        Mode::Ofb => plain(DecryptingKey::ofb, context)?,
        Mode::Ctr => plain(DecryptingKey::ctr, context)?,
        Mode::Gcm => {
            let (key, nonce) = gcm(key, input.iv)?;
            key.open_in_place(nonce, Aad::from(input.aad), &mut out)
                .map(|it| it.len())
        }
        // The library subtracts 8 from the length.
        Mode::NistKeyWrap | Mode::AesKeyWrapPadding if input.data.len() < BLOCK_BYTES => {
            return Err(does_not_open(()));
        }
        Mode::NistKeyWrap => kek(key)?.unwrap(input.data, &mut out).map(|it| it.len()),
        Mode::AesKeyWrapPadding => kek(key)?
            .unwrap_with_padding(input.data, &mut out)
            .map(|it| it.len()),
    };
    out.truncate(length.map_err(does_not_open)?);
    Ok(out)
}
