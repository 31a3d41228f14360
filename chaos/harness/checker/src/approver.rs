//! A FIDO token in software. Its key follows from its name, so it always makes the same signature.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use conclave_core::sha256;
use conclave_crypto::approval::{ED25519_PREFIX, NAMESPACE, fingerprint, ssh_strings};
use conclave_proto::store::v1::ApprovalSignature;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use sha2::{Digest as _, Sha512};

const KIND: &[u8] = b"sk-ssh-ed25519@openssh.com";

pub struct Token(Ed25519KeyPair);

impl Token {
    pub fn of(name: &str) -> Self {
        Self(
            Ed25519KeyPair::from_seed_unchecked(&sha256(name.as_bytes()))
                .expect("any 32 bytes are a seed"),
        )
    }

    /// As an SSH key, and as a passkey.
    pub fn fingerprints(&self) -> [String; 2] {
        [self.ssh_key(), self.passkey()].map(|it| fingerprint(&it))
    }

    pub fn sign(&self, statement: &str, is_touched: bool) -> ApprovalSignature {
        let purpose = ssh_strings(&[NAMESPACE.as_bytes(), b"", b"sha512"]);
        let message = [
            b"SSHSIG",
            &purpose[..],
            &ssh_strings(&[&Sha512::digest(statement)]),
        ]
        .concat();
        let flags_and_counter = [is_touched.into(), 0, 0, 0, 1];
        let value = self
            .0
            .sign(&[&sha256(b"ssh:")[..], &flags_and_counter, &sha256(&message)].concat());
        let signature = [
            &ssh_strings(&[KIND, value.as_ref()])[..],
            &flags_and_counter,
        ]
        .concat();
        let blob = [
            b"SSHSIG\0\0\0\x01".to_vec(),
            ssh_strings(&[&self.ssh_key()]),
            purpose,
            ssh_strings(&[&signature]),
        ];
        ApprovalSignature {
            ssh: STANDARD.encode(blob.concat()),
            ..ApprovalSignature::default()
        }
    }

    pub fn sign_on_page(&self, statement: &str, host: &str) -> ApprovalSignature {
        self.answer(&sha256(statement.as_bytes()), host, host)
    }

    /// Signs as a passkey of `domain` does on a page of `host`.
    pub fn answer(&self, challenge: &[u8], host: &str, domain: &str) -> ApprovalSignature {
        let challenge = URL_SAFE_NO_PAD.encode(challenge);
        let client = format!(
            r#"{{"type":"webauthn.get","challenge":"{challenge}","origin":"https://{host}","crossOrigin":false}}"#
        );
        let authenticator_data = [&sha256(domain.as_bytes())[..], &[5, 0, 0, 0, 1]].concat();
        let assertion = self
            .0
            .sign(&[&authenticator_data[..], &sha256(client.as_bytes())].concat())
            .as_ref()
            .to_vec();
        ApprovalSignature {
            ssh: String::new(),
            passkey: self.passkey(),
            client_data: client.into(),
            authenticator_data,
            assertion,
        }
    }

    fn ssh_key(&self) -> Vec<u8> {
        ssh_strings(&[KIND, self.0.public_key().as_ref(), b"ssh:"])
    }

    fn passkey(&self) -> Vec<u8> {
        [ED25519_PREFIX, self.0.public_key().as_ref()].concat()
    }
}
