//! Derives a key's purpose and algorithm from its name, and a call's operation from the call's name, so that all code treats a name alike.

use conclave_client::v1;
use conclave_core::Purpose;

/// The keyring whose rules change only with approvals.
pub const GUARDED_KEYRING: &str = "vault";

/// The audit log names a batch like the call for one item.
pub fn operation_of(call: &'static str) -> &'static str {
    call.strip_prefix("Batch").unwrap_or(call)
}

fn last(key: &str) -> &str {
    key.rsplit('/').next().unwrap_or_default()
}

pub fn keyring_of(key: &str) -> &str {
    key.split('/').next().unwrap_or_default()
}

pub fn is_alias(name: &str) -> bool {
    last(name).starts_with("alias-")
}

fn digit(key: &str) -> u32 {
    let last = key.chars().next_back();
    last.and_then(|c| c.to_digit(10)).unwrap_or(1)
}

pub fn purpose_of(key: &str) -> Purpose {
    if last(key).starts_with("mac-") {
        Purpose::Mac
    } else if last(key).starts_with("sign-") {
        Purpose::Sign
    } else if last(key).starts_with("agree-") {
        Purpose::Agree
    } else if last(key).starts_with("kem-") {
        Purpose::AsymmetricDecrypt
    } else {
        Purpose::Encrypt
    }
}

/// In the names of keys whose algorithm needs level 3.
pub const NEW: &str = "new";

/// Signing keys are Ed25519 in software, because their signatures of one message are always the same.
pub fn material_of(key: &str) -> (v1::Algorithm, v1::Protection) {
    let protection = if key.ends_with(|c: char| "13579".contains(c)) {
        v1::Protection::Hsm
    } else {
        v1::Protection::Software
    };
    let new = |algorithms: &[v1::Algorithm]| {
        (
            algorithms[digit(key) as usize / 2 % algorithms.len()],
            v1::Protection::Software,
        )
    };
    let is_new = last(key).contains(NEW);
    match purpose_of(key) {
        Purpose::Encrypt if is_new => new(&[
            v1::Algorithm::Aes256GcmSiv,
            v1::Algorithm::Aes128Gcm,
            v1::Algorithm::Xchacha20Poly1305,
        ]),
        Purpose::Agree if is_new => new(&[v1::Algorithm::EcdhP384, v1::Algorithm::EcdhP521]),
        Purpose::AsymmetricDecrypt if is_new => new(&[v1::Algorithm::MlKem1024]),
        Purpose::Encrypt if key.ends_with(|c: char| "048".contains(c)) => {
            (v1::Algorithm::Chacha20Poly1305, protection)
        }
        Purpose::Encrypt => (v1::Algorithm::Aes256Gcm, protection),
        Purpose::Agree => (v1::Algorithm::X25519, v1::Protection::Software),
        Purpose::AsymmetricDecrypt => (v1::Algorithm::MlKem768, v1::Protection::Software),
        Purpose::Mac => {
            let algorithm = match digit(key) % 3 {
                0 => v1::Algorithm::HmacSha256,
                1 => v1::Algorithm::HmacSha384,
                _ => v1::Algorithm::HmacSha512,
            };
            (algorithm, protection)
        }
        Purpose::Sign => (v1::Algorithm::Ed25519, v1::Protection::Software),
    }
}
