//! The signing key of a custodian, which only the share gives (docs/internals/format/share.md). Its signatures have the form of
//! `ssh-keygen -Y sign`, so [`crate::approval::verify`] and OpenSSH check them.

use crate::approval::{NAMESPACE, ssh_message, ssh_strings};
use crate::root::derive;
use crate::secret::Secret;
use crate::share::Share;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_types::sha256;
use ring::signature::{Ed25519KeyPair, KeyPair as _};

const LABEL: &[u8] = b"conclave/1/custodian-signing";
const KIND: &[u8] = b"ssh-ed25519";

pub struct CustodianKey(Ed25519KeyPair);

impl CustodianKey {
    pub fn of(share: &Share) -> Self {
        // The share is HKDF's input, and never its salt: HMAC replaces a long key by its SHA-256, which is the public proof.
        let seed: Secret<32> = derive(&[], share.expose(), LABEL);
        Self(Ed25519KeyPair::from_seed_unchecked(seed.expose()).expect("a seed has 32 bytes"))
    }

    /// The SHA-256 of the public key. Each signature brings the key itself.
    pub fn id(&self) -> [u8; 32] {
        sha256(self.0.public_key().as_ref())
    }

    /// Returns an armored SSH signature.
    pub fn sign(&self, statement: &str) -> String {
        let public = ssh_strings(&[KIND, self.0.public_key().as_ref()]);
        let signature = ssh_strings(&[KIND, self.0.sign(&ssh_message(statement)).as_ref()]);
        let fields = ssh_strings(&[&public, NAMESPACE.as_bytes(), b"", b"sha512", &signature]);
        let body = STANDARD.encode([b"SSHSIG\0\0\0\x01".as_slice(), &fields].concat());
        format!("-----BEGIN SSH SIGNATURE-----\n{body}\n-----END SSH SIGNATURE-----\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::approval::verify;
    use conclave_record::Signature;

    #[test]
    fn a_signature_proves_one_share_and_one_statement() {
        let key = |byte| CustodianKey::of(&Share::from_bytes(&[byte; 113]).unwrap());
        let signature = Signature {
            ssh: key(1).sign("link eu"),
            ..Signature::default()
        };
        assert_eq!(verify(&signature, "link eu").unwrap().key, key(1).id());
        assert_eq!(verify(&signature, "link us"), None);
        assert_ne!(key(1).id(), key(2).id());
    }

    /// The value is from HKDF and Ed25519 of Python's `cryptography`.
    #[test]
    fn the_key_of_a_share_never_changes() {
        let key = CustodianKey::of(&Share::from_bytes(&[1; 113]).unwrap());
        assert_eq!(
            hex::encode(key.id()),
            "a3175c993572369086adabecd47a381d584dbbc1b14e924862e7d9f174e1c655"
        );
    }
}
