//! Makes a throwaway key, and uses it once.

use super::{Ready, Unsealed, VersionPlace, VersionRef};
use crate::error::KeystoreError;
use conclave_core::algorithm::{Hash, Mechanism, ReceivingKind, SigningKind};
use conclave_core::{Algorithm, KeyId, KeyName, Protection, VersionNumber};
use conclave_crypto::sign::{Input, Scheme};
use conclave_env::HsmError;
use conclave_env::waiting::Asker;
use std::time::Duration;
use tokio::time::Instant;

const MESSAGE: &[u8] = b"conclave/1/trial";
/// A smart card needs minutes for a long RSA key.
const TRIAL_MAX: Duration = Duration::from_secs(600);

impl Unsealed {
    pub(crate) async fn try_out(
        &self,
        algorithm: Algorithm,
        protection: Protection,
    ) -> Result<(), KeystoreError> {
        let asker = &Asker {
            principal: None,
            deadline: Instant::now() + TRIAL_MAX,
        };
        let (id, number) = (KeyId(self.keystore.entropy.draw()), VersionNumber(1));
        let place = VersionPlace {
            id,
            version: number,
            algorithm,
            protection,
            is_locked_in: false,
            hsm_kek: None,
            level: conclave_core::Level::NEWEST,
        };
        let material = self.generate(place, asker).await?;
        let name = &KeyName::new("check/trial").expect("it is a key's name");
        let (wrapped, public) = (&material.wrapped, material.public.as_deref());
        let version = VersionRef {
            name,
            id,
            number,
            algorithm,
            protection,
            wrapped,
            public,
            asker,
        };
        self.ready(version).await?.use_once().await
    }
}

impl Ready<'_> {
    async fn use_once(&self) -> Result<(), KeystoreError> {
        match self.version.algorithm.mechanism() {
            Mechanism::Aes128Gcm
            | Mechanism::Aes256Gcm
            | Mechanism::ChaCha20Poly1305
            | Mechanism::XChaCha20Poly1305
            | Mechanism::Aes256GcmSiv => only(self.message_prks(vec![[7; 32]]).await).map(drop),
            Mechanism::Mac(_) => {
                let code = only(self.mac(&[MESSAGE]).await?)?;
                only(self.verify_mac(&[(MESSAGE, &code)]).await?)
            }
            Mechanism::Sign(kind) => {
                for scheme in schemes(kind) {
                    let signature = only(self.sign(scheme, &[Input::Message(MESSAGE)]).await?)?;
                    only(
                        self.verify(scheme, false, &[(Input::Message(MESSAGE), &signature)])
                            .await?,
                    )?;
                }
                Ok(())
            }
            Mechanism::Receive(ReceivingKind::Oaep(..)) => {
                let plaintext = self
                    .decrypt_oaep(None, &self.encrypt_oaep(None, MESSAGE)?, &[])
                    .await?;
                let wrong = || HsmError::Failed {
                    operation: "decrypt",
                    detail: "the result is wrong".to_owned(),
                };
                if plaintext.expose() == MESSAGE {
                    Ok(())
                } else {
                    Err(wrong().into())
                }
            }
            // Every ciphertext of the right length gives a secret.
            Mechanism::Receive(ReceivingKind::MlKem(set)) => {
                self.decapsulate(&vec![7; set.ciphertext_bytes()]).map(drop)
            }
            Mechanism::Receive(ReceivingKind::Agree(_)) => self
                .agree(self.version.public.unwrap_or_default())
                .await
                .map(drop),
        }
    }
}

/// The default scheme, and for RSA also the other padding.
fn schemes(kind: SigningKind) -> impl Iterator<Item = Scheme> {
    let default = Scheme::default_of(kind);
    let other = matches!(default, Scheme::RsaPss(_)).then_some(Scheme::RsaPkcs1(Hash::Sha256));
    other.into_iter().chain([default])
}

/// The result for the one item of a batch.
fn only<T>(mut results: Vec<T>) -> T {
    results.pop().expect("each item has a result")
}
