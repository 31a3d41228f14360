//! What an unsealed node does with the service key: it signs the certificates of logins, and makes credentials.

use super::{Unsealed, keep_from_swap, random};
use crate::error::ServiceError;
use conclave_core::{CredentialId, PrincipalName};
use conclave_crypto::credential::ServiceKey;
use conclave_crypto::sign::{Input, Scheme, SigningKey};
use conclave_crypto::{CryptoError, IntegrityKey};
use conclave_env::Env;
use zeroize::Zeroizing;

pub(super) struct Service {
    pub(super) key: ServiceKey,
    authority: SigningKey,
}

impl Service {
    pub(super) fn new(integrity: &IntegrityKey) -> Self {
        let key = ServiceKey::new(integrity);
        keep_from_swap(key.expose());
        let authority = key.login_authority();
        Self { key, authority }
    }
}

impl Unsealed {
    pub(crate) fn login_authority(&self) -> [u8; 32] {
        let public = self.service.authority.public_key().raw();
        public.try_into().expect("an Ed25519 key has 32 bytes")
    }

    pub(crate) fn sign_login(&self, certificate: &[u8]) -> Result<Vec<u8>, CryptoError> {
        self.service
            .authority
            .sign(Scheme::Ed25519, Input::Message(certificate))
    }

    pub(crate) async fn draw_credential(
        &self,
        env: &Env,
        principal: &PrincipalName,
    ) -> Result<(CredentialId, Zeroizing<String>), ServiceError> {
        let name = random(env, b"conclave/1/credential-name").await?;
        Ok(self.service.key.credential(principal, &name))
    }
}
