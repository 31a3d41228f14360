//! What only Vault's transit engine does with a key version (docs/internals/format/foreign.md).

use super::messages::{Message, Plaintext};
use super::{Ready, Unsealed, VersionRef};
use crate::error::{Computed, KeystoreError, failed};
use crate::parallel;
use conclave_core::{Protection, Purpose};
use conclave_crypto::oaep::DecryptingKey;
use conclave_crypto::vault::{self, Cipher, HmacHash, Keying, Stored};
use conclave_crypto::{PrivateMaterial, SecretBytes, mac};

impl Unsealed {
    /// Unwraps a version with protection SOFTWARE.
    pub(super) fn stored(&self, version: VersionRef<'_>) -> Result<Stored, KeystoreError> {
        let binding = self.binding(
            version.id,
            version.number,
            version.algorithm,
            version.protection,
        );
        let tampered = || KeystoreError::tampered(version.name, version.number);
        self.unwrap(&binding, version.wrapped)?
            .map(Stored::split)
            .ok_or_else(tampered)
    }
}

impl Ready<'_> {
    fn vault_cipher(&self, keying: Keying<'_>) -> Result<Cipher, KeystoreError> {
        let cipher = self
            .material()
            .and_then(|material| Cipher::new(self.version.algorithm.mechanism(), material, keying));
        cipher.ok_or(KeystoreError::Outdated)
    }

    /// Encrypts in Vault's format.
    pub async fn encrypt_as_vault(
        &self,
        keying: Keying<'_>,
        items: &[Plaintext<'_>],
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        let (cipher, entropy) = (self.vault_cipher(keying)?, &self.unsealed.keystore.entropy);
        let drawn: Vec<_> = items.iter().map(|item| (item, entropy.draw())).collect();
        let seal = |(item, random): &(&Plaintext<'_>, _)| {
            let sealed = cipher.seal(random, item.bytes, item.aad);
            sealed.map_err(|error| KeystoreError::invalid("plaintext", error))
        };
        parallel::each_message(self.version.asker, &drawn, Plaintext::bytes_of(items), seal).await
    }

    /// Decrypts Vault's format.
    pub async fn decrypt_as_vault(
        &self,
        keying: Keying<'_>,
        items: &[Message<'_>],
    ) -> Result<Computed<SecretBytes>, KeystoreError> {
        let cipher = self.vault_cipher(keying)?;
        let open = |item: &Message<'_>| {
            cipher
                .open(item.blob, item.aad)
                .map_err(KeystoreError::Ciphertext)
        };
        parallel::each_message(self.version.asker, items, Message::bytes_of(items), open).await
    }

    /// Encrypts with the public half of an RSA key for signatures.
    pub async fn encrypt_with_rsa(
        &self,
        items: &[Plaintext<'_>],
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        let encrypt = |item: &Plaintext<'_>| self.encrypt_oaep(None, item.bytes);
        parallel::each_long(self.version.asker, items, encrypt).await
    }

    /// Decrypts with an RSA key for signatures.
    pub async fn open_with_rsa(
        &self,
        ciphertexts: &[&[u8]],
    ) -> Result<Computed<SecretBytes>, KeystoreError> {
        let size = self
            .version
            .algorithm
            .signing_rsa()
            .ok_or(KeystoreError::Outdated)?;
        let (asker, stored) = (self.version.asker, self.unsealed.stored(self.version)?);
        let key = parallel::long(asker, || DecryptingKey::new(size, &stored.material))
            .await?
            .map_err(failed)?;
        let open = |ciphertext: &&[u8]| key.decrypt(ciphertext).map_err(KeystoreError::Ciphertext);
        parallel::each_long(asker, ciphertexts, open).await
    }

    /// Makes a code for each message, or verifies the code that comes with it. `has_left_vault`: the version was made in Vault.
    pub async fn vault_hmacs(
        &self,
        hash: HmacHash,
        has_left_vault: bool,
        items: &[(&[u8], Option<&[u8]>)],
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        if self.version.protection == Protection::Hsm {
            return Err(KeystoreError::invalid(
                "vault_hash",
                "a key with protection HSM has only the hash of its algorithm",
            ));
        }
        let stored = self.unsealed.stored(self.version)?;
        let key = match &stored.hmac_key {
            _ if self.version.algorithm.purpose() == Purpose::Mac => Ok(stored.material),
            Some(key) => PrivateMaterial::from_slice(key.expose()),
            // Another key would call Vault's codes wrong.
            None if has_left_vault => {
                let rule = "this version was imported without an HMAC key. If Vault has one for it, import that under another name, with `conclave key import-vault --hmac`";
                return Err(KeystoreError::invalid("key", rule));
            }
            None => PrivateMaterial::from_slice(stored.derive_hmac_key().expose()),
        }
        .map_err(failed)?;
        let work = |(message, code): &(&[u8], Option<&[u8]>)| {
            let made = vault::hmac(hash, key.expose(), message);
            match code {
                Some(code) => mac::compare(&made, code)
                    .map(|()| Vec::new())
                    .map_err(|error| self.refused(&error)),
                None => Ok(made),
            }
        };
        let bytes = items.iter().map(|(message, _)| message.len()).sum();
        parallel::each_input(self.version.asker, items, bytes, work).await
    }
}
