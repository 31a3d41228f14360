//! AES key wrap with padding (RFC 5649, NIST SP 800-38F: KWP) under a 256-bit key. HSMs and other systems can unwrap
//! this format. It does not bind a key to its place; [`crate::wrap`] does.

use crate::error::{CryptoError, check_size};
use crate::limits::PRIVATE_MATERIAL_BYTES_MAX;
use crate::secret::{KeyMaterial, PrivateMaterial, SecretBytes};
use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrapPadded as _};

/// The first block contains the length of the material.
const BLOCK: usize = 8;
pub const WRAPPED_BYTES_MAX: usize = BLOCK + PRIVATE_MATERIAL_BYTES_MAX.next_multiple_of(BLOCK);

/// The result is one block longer than the padded material. The same material and key always give the same bytes.
pub fn wrap(kek: &KeyMaterial, material: &PrivateMaterial) -> Result<Vec<u8>, CryptoError> {
    let operation = "wrap a key";
    let failed = || CryptoError::Library { operation };
    let material = material.expose();
    let mut wrapped = vec![0; material.len().next_multiple_of(BLOCK).saturating_add(BLOCK)];
    let written = aes(kek)
        .ok_or_else(failed)?
        .wrap_with_padding(material, &mut wrapped)
        .map_err(|_| failed())?
        .len();
    wrapped.truncate(written);
    Ok(wrapped)
}

pub fn unwrap(kek: &KeyMaterial, wrapped: &[u8]) -> Result<PrivateMaterial, CryptoError> {
    check_size("wrapped key", wrapped.len(), WRAPPED_BYTES_MAX)?;
    let mut material = SecretBytes::from_vec(vec![0; wrapped.len()]);
    let len = aes(kek)
        .ok_or(CryptoError::WrappedKey)?
        .unwrap_with_padding(wrapped, material.expose_mut())
        .map_err(|_| CryptoError::WrappedKey)?
        .len();
    material.truncate(len);
    PrivateMaterial::new(material).map_err(|_| CryptoError::WrappedKey)
}

fn aes(kek: &KeyMaterial) -> Option<AesKek> {
    AesKek::new(&AES_256, kek.expose()).ok()
}
