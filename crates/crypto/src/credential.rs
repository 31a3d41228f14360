//! What a node derives from the cluster's service key: the secrets of credentials, and the key that signs the certificates of
//! logins (docs/adr/0032).
//!
//! A credential is `cvc1.NAME.SECRET.PRINCIPAL`. NAME is random, and the rules have only its hash. So the service key alone makes
//! no credential that works, and the replicated state alone makes none either.

use crate::encoding::fields;
use crate::root::derive;
use crate::secret::{IntegrityKey, PrivateMaterial, Secret};
use crate::sign::{SigningKey, SigningKind};
use conclave_core::{CredentialId, PrincipalName, sha256};
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

const PREFIX: &str = "cvc1";
const SERVICE_KEY_LABEL: &[u8] = b"conclave/1/service-key";
const SECRET_LABEL: &[u8] = b"conclave/1/credential";
const AUTHORITY_LABEL: &[u8] = b"conclave/1/login-authority";

pub struct ServiceKey(Secret<32>);

impl ServiceKey {
    pub fn new(integrity: &IntegrityKey) -> Self {
        Self(derive(
            SERVICE_KEY_LABEL,
            integrity.expose(),
            SERVICE_KEY_LABEL,
        ))
    }

    pub fn expose(&self) -> &[u8; 32] {
        self.0.expose()
    }

    /// An Ed25519 key.
    pub fn login_authority(&self) -> SigningKey {
        let seed: Secret<32> = derive(&[], self.expose(), AUTHORITY_LABEL);
        let seed = PrivateMaterial::from_slice(seed.expose()).expect("32 bytes are few enough");
        SigningKey::new(SigningKind::Ed25519, &seed).expect("any 32 bytes are a seed")
    }

    /// Returns the id for the rules, and the credential. `name` must be fresh random bytes.
    pub fn credential(
        &self,
        principal: &PrincipalName,
        name: &Secret<16>,
    ) -> (CredentialId, Zeroizing<String>) {
        let secret = self.secret(principal, name);
        let parts = [name.expose().as_slice(), secret.expose()];
        let [name_text, secret_text] = parts.map(|it| Zeroizing::new(hex::encode(it)));
        let text = [PREFIX, &name_text, &secret_text, principal.as_str()].join(".");
        (id_of(name), Zeroizing::new(text))
    }

    /// `None` unless this cluster has made the credential. It may be revoked.
    pub fn verify(&self, credential: &str) -> Option<(PrincipalName, CredentialId)> {
        let (name, secret, principal) = parse(credential)?;
        let is_right = self
            .secret(&principal, &name)
            .expose()
            .ct_eq(secret.expose());
        bool::from(is_right).then(|| (principal, id_of(&name)))
    }

    fn secret(&self, principal: &PrincipalName, name: &Secret<16>) -> Secret<32> {
        let info = fields(&[SECRET_LABEL, principal.as_str().as_bytes(), name.expose()]);
        derive(&[], self.expose(), &Zeroizing::new(info))
    }
}

/// The id in the rule of a credential. `None` if the text does not have the form of a credential. Verifies nothing.
pub fn credential_id(credential: &str) -> Option<CredentialId> {
    parse(credential).map(|(name, ..)| id_of(&name))
}

fn parse(credential: &str) -> Option<(Secret<16>, Secret<32>, PrincipalName)> {
    let mut parts = credential
        .strip_prefix(PREFIX)?
        .strip_prefix('.')?
        .splitn(3, '.');
    let (name, secret) = (read(parts.next()?)?, read(parts.next()?)?);
    Some((name, secret, PrincipalName::new(parts.next()?).ok()?))
}

fn id_of(name: &Secret<16>) -> CredentialId {
    CredentialId(
        *sha256(name.expose())
            .first_chunk()
            .expect("a hash has 32 bytes"),
    )
}

fn read<const N: usize>(text: &str) -> Option<Secret<N>> {
    Secret::try_from_fn(|bytes| hex::decode_to_slice(text, bytes)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(fill: u8) -> ServiceKey {
        ServiceKey::new(&IntegrityKey::from_fn(|out| out.fill(fill)))
    }

    fn credential() -> (CredentialId, Zeroizing<String>) {
        let name = Secret::from_fn(|out| out.fill(9));
        key(7).credential(&PrincipalName::new("pay.api").unwrap(), &name)
    }

    /// Clients keep credentials, so this may never change. Made with Python's `cryptography`.
    #[test]
    fn golden_credential_and_authority() {
        let (id, text) = credential();
        assert_eq!(id.to_string(), "06232b08dabb5a4fdb466598179349c8");
        assert_eq!(
            *text,
            "cvc1.09090909090909090909090909090909.7868880fba2e8cfa178a6856a42708558ae5a35e9a29a8baed83a08d17d45bc3.pay.api"
        );
        let authority = hex::encode(key(7).login_authority().public_key().raw());
        assert_eq!(
            authority,
            "8bbc0c755a8f30c39998101f68a8e10d5166b81761a3e006c44b6efaeceea7b5"
        );
    }

    #[test]
    fn no_other_text_and_no_other_cluster_verifies() {
        let (id, text) = credential();
        assert_eq!(key(7).verify(&text).map(|(_, it)| it), Some(id));
        assert!(key(8).verify(&text).is_none());
        for place in 0..text.len() {
            assert!(key(7).verify(&text[..place]).is_none());
            let other = if &text[place..=place] == "0" {
                "1"
            } else {
                "0"
            };
            let changed = [&text[..place], other, &text[place + 1..]].concat();
            assert!(key(7).verify(&changed).is_none(), "{place}");
        }
    }
}
