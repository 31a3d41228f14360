//! What a node derives from the cluster's service key: the secrets of credentials, and the key that signs the certificates of
//! logins (docs/adr/0032).
//!
//! A credential is `cvc1.NAME.SECRET.PRINCIPAL`. NAME cannot be guessed, and the rules have only its hash. So the service key alone makes
//! no credential that works, and the replicated state alone makes none either.
//!
//! For protocols that sign their requests, the access key is `cvc1.NAME.PRINCIPAL`, and the secret access key is `SECRET`. AWS allows an
//! external key store only a *short access key*: NAME in base32. A node then finds the principal in the rule of the credential.

use crate::credential_keys::CredentialKeys;
use crate::limits::PROVED_CREDENTIALS_MAX;
use crate::root::derive;
use crate::secret::{PrivateMaterial, Secret, ServiceSecret};
use crate::sign::{SigningKey, SigningKind};
use conclave_types::{CredentialId, PrincipalName, sha256};
use data_encoding::BASE32_NOPAD;
use ring::hmac;
use std::collections::BTreeMap;
use std::sync::RwLock;
use subtle::{Choice, ConstantTimeEq as _};
use zeroize::Zeroizing;

const PREFIX: &str = "cvc1";
const SERVICE_KEY_LABEL: &[u8] = b"conclave/1/service-key";
const AUTHORITY_LABEL: &[u8] = b"conclave/1/login-authority";

/// Makes and verifies credentials. In a region, it may be the part of home's key that only verifies some.
pub struct ServiceKey {
    keys: CredentialKeys,
    /// The secrets of credentials that were proved, so that further requests derive nothing. Strangers cannot add any.
    proved: RwLock<BTreeMap<CredentialId, (PrincipalName, Secret<32>)>>,
}

/// The Ed25519 key that signs the certificates of logins.
pub fn login_authority(secret: &ServiceSecret) -> SigningKey {
    let seed: Secret<32> = derive(&[], service_key(secret).expose(), AUTHORITY_LABEL);
    let seed = PrivateMaterial::from_slice(seed.expose()).expect("32 bytes are few enough");
    SigningKey::new(SigningKind::Ed25519, &seed).expect("any 32 bytes are a seed")
}

impl ServiceKey {
    /// One key for all credentials. A region can only get all of it.
    pub fn whole(secret: &ServiceSecret) -> Self {
        Self::of(CredentialKeys::Whole(service_key(secret)))
    }

    /// One key for the credentials of each keyring.
    pub fn by_keyring(secret: &ServiceSecret) -> Self {
        Self::of(CredentialKeys::ByKeyring(service_key(secret)))
    }

    /// What a region needs to verify the credentials for these keyrings, and those on `*`.
    pub fn parts<'a>(&self, keyrings: impl Iterator<Item = &'a str>) -> Vec<PrivateMaterial> {
        self.keys.parts(keyrings)
    }

    /// What the other site of a pair needs to verify all credentials, and to give regions their parts.
    pub fn entire(&self) -> Vec<PrivateMaterial> {
        self.keys.entire()
    }

    /// `None` unless [`Self::parts`] or [`Self::entire`] has made them.
    pub fn from_parts(parts: &[PrivateMaterial]) -> Option<Self> {
        CredentialKeys::from_parts(parts).map(Self::of)
    }

    fn of(keys: CredentialKeys) -> Self {
        let proved = RwLock::default();
        Self { keys, proved }
    }

    /// The keys, to lock them in memory.
    pub fn expose(&self) -> impl Iterator<Item = &[u8; 32]> {
        self.keys.keys().into_iter().map(Secret::expose)
    }

    /// Returns the id for the rules, and the credential. `keyring` may be `*`, and `random` must be fresh.
    pub fn credential(
        &self,
        (principal, keyring): (&PrincipalName, &str),
        random: &Secret<16>,
    ) -> Option<(CredentialId, Zeroizing<String>)> {
        self.credential_named(principal, &self.keys.name(keyring, random))
    }

    /// The credential with this name. `None` if this is a region's part of a key, which cannot compute the secret.
    pub fn credential_named(
        &self,
        principal: &PrincipalName,
        name: &Secret<16>,
    ) -> Option<(CredentialId, Zeroizing<String>)> {
        let secret = self.keys.secret(principal, name)?;
        let parts = [name.expose().as_slice(), secret.expose()];
        let [name_text, secret_text] = parts.map(|it| Zeroizing::new(hex::encode(it)));
        let text = [PREFIX, &name_text, &secret_text, principal.as_str()].join(".");
        Some((id_of(name), Zeroizing::new(text)))
    }

    /// `None` unless this cluster has made the credential. It may be revoked.
    pub fn verify(&self, credential: &str) -> Option<(PrincipalName, CredentialId)> {
        let (name, secret, principal) = parse(credential)?;
        if let Some(half) = self.keys.second_half(&principal, &name) {
            let shown: &[u8; 16] = secret.expose().last_chunk()?;
            return bool::from(half.expose().ct_eq(shown)).then(|| (principal, id_of(&name)));
        }
        self.prove(principal, &name, |it| it.expose().ct_eq(secret.expose()))
    }

    /// Verifies a chain of HMAC-SHA-256, as AWS Signature Version 4 has it. The first key is the prefix and the secret access key.
    /// The HMAC of each message is the next key. The credential may be revoked.
    pub fn verify_signature(
        &self,
        access_key: &str,
        (prefix, messages): (&str, &[String]),
        claimed: &[u8],
    ) -> Option<(PrincipalName, CredentialId)> {
        let (name, principal) = parse_access_key(access_key)?;
        let step = |key: &[u8], message: &String| {
            let code = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message.as_bytes());
            Secret::<32>::from_fn(|out| out.copy_from_slice(code.as_ref()))
        };
        let (first, others) = messages.split_first()?;
        self.prove(principal, &name, |secret| {
            let secret = Zeroizing::new(hex::encode(secret.expose()));
            let first_key = Zeroizing::new([prefix, &secret].concat());
            let first = step(first_key.as_bytes(), first);
            let last = others.iter().fold(first, |key, it| step(key.expose(), it));
            last.expose().as_slice().ct_eq(claimed)
        })
    }

    /// `fits` says whether the caller's proof fits the secret.
    fn prove(
        &self,
        principal: PrincipalName,
        name: &Secret<16>,
        fits: impl FnOnce(&Secret<32>) -> Choice,
    ) -> Option<(PrincipalName, CredentialId)> {
        let id = id_of(name);
        if let Ok(proved) = self.proved.read()
            && let Some((holder, secret)) = proved.get(&id)
            && *holder == principal
        {
            return bool::from(fits(secret)).then_some((principal, id));
        }
        let secret = self.keys.secret(&principal, name)?;
        if !bool::from(fits(&secret)) {
            return None;
        }
        if let Ok(mut proved) = self.proved.write() {
            if proved.len() >= PROVED_CREDENTIALS_MAX {
                proved.pop_first();
            }
            proved.insert(id, (principal.clone(), secret));
        }
        Some((principal, id))
    }
}

/// The id in the rule of a credential, from the credential or from its access key. `None` if the text has another form. Verifies
/// nothing.
pub fn credential_id(text: &str) -> Option<CredentialId> {
    let whole = parse(text).map(|(name, ..)| name);
    let name = whole.or_else(|| Some(parse_access_key(text)?.0));
    let name = name.or_else(|| parse_short_access_key(text))?;
    Some(id_of(&name))
}

/// The access key and the secret access key of a credential. `None` if the text has another form.
pub fn access_keys(credential: &str) -> Option<(String, Zeroizing<String>)> {
    let (name, secret, principal) = parse(credential)?;
    let access_key = [PREFIX, &hex::encode(name.expose()), principal.as_str()].join(".");
    Some((access_key, Zeroizing::new(hex::encode(secret.expose()))))
}

/// Like [`access_keys`], with a short access key.
pub fn short_access_keys(credential: &str) -> Option<(String, Zeroizing<String>)> {
    let (name, secret, _) = parse(credential)?;
    let access_key = BASE32_NOPAD.encode(name.expose());
    Some((access_key, Zeroizing::new(hex::encode(secret.expose()))))
}

/// The access key for a short access key. `holder` finds the principal of a credential.
pub fn long_access_key(
    short: &str,
    holder: impl FnOnce(CredentialId) -> Option<PrincipalName>,
) -> Option<String> {
    let name = parse_short_access_key(short)?;
    let principal = holder(id_of(&name))?;
    Some([PREFIX, &hex::encode(name.expose()), principal.as_str()].join("."))
}

fn service_key(secret: &ServiceSecret) -> Secret<32> {
    derive(SERVICE_KEY_LABEL, secret.expose(), SERVICE_KEY_LABEL)
}

fn parse_short_access_key(text: &str) -> Option<Secret<16>> {
    let name = Zeroizing::new(BASE32_NOPAD.decode(text.as_bytes()).ok()?);
    Secret::from_slice(&name).ok()
}

fn parse_access_key(text: &str) -> Option<(Secret<16>, PrincipalName)> {
    let (name, principal) = text
        .strip_prefix(PREFIX)?
        .strip_prefix('.')?
        .split_once('.')?;
    Some((read(name)?, PrincipalName::new(principal).ok()?))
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
mod tests;
