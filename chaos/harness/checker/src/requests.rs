//! Builds requests from the values that a test cares about. Everything else has its default.

use conclave_client::v1;

/// The key is protected in software.
pub fn create_key(name: &str) -> v1::CreateKeyRequest {
    v1::CreateKeyRequest {
        name: name.to_owned(),
        ..v1::CreateKeyRequest::default()
    }
}

pub fn create_key_with(name: &str, protection: v1::Protection) -> v1::CreateKeyRequest {
    v1::CreateKeyRequest {
        protection: protection.into(),
        ..create_key(name)
    }
}

pub fn create_key_as(
    name: &str,
    algorithm: v1::Algorithm,
    protection: v1::Protection,
) -> v1::CreateKeyRequest {
    v1::CreateKeyRequest {
        algorithm: algorithm.into(),
        ..create_key_with(name, protection)
    }
}

pub fn get_public_key(name: &str, version: u32) -> v1::GetPublicKeyRequest {
    v1::GetPublicKeyRequest {
        name: name.to_owned(),
        version,
        ..v1::GetPublicKeyRequest::default()
    }
}

pub fn get_key(name: &str) -> v1::GetKeyRequest {
    v1::GetKeyRequest {
        name: name.to_owned(),
        ..v1::GetKeyRequest::default()
    }
}

pub fn rotate_key(name: &str) -> v1::RotateKeyRequest {
    v1::RotateKeyRequest {
        name: name.to_owned(),
        ..v1::RotateKeyRequest::default()
    }
}

/// Applies to the key as a whole, not to one version.
pub fn transition(name: &str) -> v1::TransitionRequest {
    v1::TransitionRequest {
        name: name.to_owned(),
        ..v1::TransitionRequest::default()
    }
}

pub fn encrypt(key: &str, plaintext: &[u8]) -> v1::EncryptRequest {
    v1::EncryptRequest {
        key: key.to_owned(),
        plaintext: plaintext.to_vec(),
        ..v1::EncryptRequest::default()
    }
}

pub fn decrypt(ciphertext: &[u8]) -> v1::DecryptRequest {
    v1::DecryptRequest {
        ciphertext: ciphertext.to_vec(),
        ..v1::DecryptRequest::default()
    }
}

/// Re-encrypts under the primary version of the same key.
pub fn re_encrypt(ciphertext: &[u8]) -> v1::ReEncryptRequest {
    v1::ReEncryptRequest {
        ciphertext: ciphertext.to_vec(),
        ..v1::ReEncryptRequest::default()
    }
}

/// The data key has 32 bytes.
pub fn data_key(key: &str) -> v1::GenerateDataKeyRequest {
    v1::GenerateDataKeyRequest {
        key: key.to_owned(),
        ..v1::GenerateDataKeyRequest::default()
    }
}

pub fn random(length: u32) -> v1::GenerateRandomRequest {
    v1::GenerateRandomRequest {
        length,
        ..v1::GenerateRandomRequest::default()
    }
}

pub fn seal() -> v1::SealRequest {
    v1::SealRequest {
        reason: "a test".to_owned(),
        ..v1::SealRequest::default()
    }
}

pub fn add_rule(line: &str) -> v1::ChangeRulesRequest {
    v1::ChangeRulesRequest {
        add: vec![line.to_owned()],
        ..Default::default()
    }
}

pub fn remove_rule(line: &str) -> v1::ChangeRulesRequest {
    v1::ChangeRulesRequest {
        remove: vec![line.to_owned()],
        ..Default::default()
    }
}

pub fn grant(principal: &str, keyring: &str, role: &str) -> v1::ChangeRulesRequest {
    add_rule(&format!("allow {principal} {role} on {keyring}"))
}

pub fn revoke(principal: &str, keyring: &str, role: &str) -> v1::ChangeRulesRequest {
    remove_rule(&format!("allow {principal} {role} on {keyring}"))
}
