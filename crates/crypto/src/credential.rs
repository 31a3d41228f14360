//! What a node derives from the cluster's service key: the secrets of credentials, and the key that signs the certificates of
//! logins (docs/adr/0032).
//!
//! A credential is `cvc1.NAME.SECRET.PRINCIPAL`. NAME is random, and the rules have only its hash. So the service key alone makes
//! no credential that works, and the replicated state alone makes none either.
//!
//! For protocols that sign their requests, the access key is `cvc1.NAME.PRINCIPAL`, and the secret access key is `SECRET`. AWS allows an
//! external key store only a *short access key*: NAME in base32. A node then finds the principal in the rule of the credential.

use crate::encoding::fields;
use crate::limits::PROVED_CREDENTIALS_MAX;
use crate::root::derive;
use crate::secret::{IntegrityKey, PrivateMaterial, Secret};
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
const SECRET_LABEL: &[u8] = b"conclave/1/credential";
const AUTHORITY_LABEL: &[u8] = b"conclave/1/login-authority";

pub struct ServiceKey {
    key: Secret<32>,
    /// The secrets of credentials that were proved, so that further requests derive nothing. Strangers cannot add any.
    proved: RwLock<BTreeMap<CredentialId, (PrincipalName, Secret<32>)>>,
}

impl ServiceKey {
    pub fn new(integrity: &IntegrityKey) -> Self {
        Self::from_secret(derive(
            SERVICE_KEY_LABEL,
            integrity.expose(),
            SERVICE_KEY_LABEL,
        ))
    }

    /// A region gets the key of its home.
    pub fn from_secret(key: Secret<32>) -> Self {
        Self {
            key,
            proved: RwLock::default(),
        }
    }

    pub fn expose(&self) -> &[u8; 32] {
        self.key.expose()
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
        let secret = self.secret(&principal, name);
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

    fn secret(&self, principal: &PrincipalName, name: &Secret<16>) -> Secret<32> {
        let info = fields(&[SECRET_LABEL, principal.as_str().as_bytes(), name.expose()]);
        derive(&[], self.expose(), &Zeroizing::new(info))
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

    /// The signature was made with Python's `hmac`.
    #[test]
    fn only_the_secret_of_this_access_key_signs() {
        let (id, text) = credential();
        let (access_key, _) = access_keys(&text).unwrap();
        assert_eq!(access_key, "cvc1.09090909090909090909090909090909.pay.api");
        assert_eq!(credential_id(&access_key), Some(id));
        let signature = "97d29d7cc227b8790c0bba8af34e89c0ef6ea28b8ec093b813a261dd029961c6";
        let signature = hex::decode(signature).unwrap();
        let messages = ["20270115", "request"].map(str::to_owned);
        let keys = BTreeMap::from([7, 8].map(|it| (it, key(it))));
        let verify = |cluster, access_key: &str, messages: &[String], claimed: &[u8]| {
            let proved = keys[&cluster].verify_signature(access_key, ("AWS4", messages), claimed);
            proved.map(|(_, id)| id)
        };
        assert_eq!(verify(7, &access_key, &messages, &signature), Some(id));
        assert_eq!(verify(8, &access_key, &messages, &signature), None);
        let admin = access_key.replace("pay.api", "admin");
        assert_eq!(verify(7, &admin, &messages, &signature), None);
        assert_eq!(verify(7, &access_key, &messages[..1], &signature), None);
        assert_eq!(verify(7, &access_key, &[], &signature), None);
        assert_eq!(verify(7, &access_key, &messages, &signature[..31]), None);
    }

    /// The short access key was made with Python's `base64`.
    #[test]
    fn a_short_access_key_names_the_same_credential() {
        let (id, text) = credential();
        let ((short, secret), long) = (
            short_access_keys(&text).unwrap(),
            access_keys(&text).unwrap(),
        );
        assert_eq!(
            (short.as_str(), &secret),
            ("BEEQSCIJBEEQSCIJBEEQSCIJBE", &long.1)
        );
        let holder = |it| PrincipalName::new("pay.api").ok().filter(|_| it == id);
        assert_eq!(long_access_key(&short, holder), Some(long.0));
        for other in [
            "AEEQSCIJBEEQSCIJBEEQSCIJBE",
            "BEEQSCIJBEEQSCIJBEEQSCIJBF",
            "BEEQSCIJ",
            "",
        ] {
            assert_eq!(long_access_key(other, holder), None);
        }
    }

    #[test]
    fn no_other_text_and_no_other_cluster_verifies() {
        let (id, text) = credential();
        let (fresh, knowing) = (key(7), key(7));
        for _ in 0..2 {
            assert_eq!(knowing.verify(&text).map(|(_, it)| it), Some(id));
        }
        assert!(key(8).verify(&text).is_none());
        for (place, key) in (0..text.len()).flat_map(|it| [(it, &fresh), (it, &knowing)]) {
            assert!(key.verify(&text[..place]).is_none());
            let other = if &text[place..=place] == "0" {
                "1"
            } else {
                "0"
            };
            let changed = [&text[..place], other, &text[place + 1..]].concat();
            assert!(key.verify(&changed).is_none(), "{place}");
        }
        assert!(fresh.proved.read().unwrap().is_empty());
    }

    #[test]
    fn few_secrets_are_kept() {
        let (key, principal) = (key(7), PrincipalName::new("pay.api").unwrap());
        for number in 0..PROVED_CREDENTIALS_MAX + 9 {
            let name = Secret::from_slice(&(number as u128).to_be_bytes()).unwrap();
            assert!(key.verify(&key.credential(&principal, &name).1).is_some());
        }
        assert_eq!(key.proved.read().unwrap().len(), PROVED_CREDENTIALS_MAX);
    }
}
