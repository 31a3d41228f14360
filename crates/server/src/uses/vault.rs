//! Encrypts and makes HMACs as Vault's transit engine does. What happens depends on the key, so the node chooses in the same decision
//! that allows the use (docs/adr/0057).

use super::decision::{Chosen, Named};
use super::encrypt::encrypt_all;
use super::run::{ONE_EACH, Use};
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::RANDOM_NONCES_MAX;
use async_trait::async_trait;
use conclave_core::{
    Direction, EncryptionContext, Feature, Key, Operation, Origin, State, UseRecord, sha256,
};
use conclave_crypto::SecretBytes;
use conclave_crypto::vault::{HmacHash, Keying};
use conclave_keystore::{Computed, KeystoreError, Plaintext, Unsealed};
use conclave_proto::VAULT_CONTEXT;
use conclave_proto::vault::{CIPHERTEXT_FORMAT, VAULT_FORMAT};

pub(super) const RSA_AAD: &str = "an RSA key takes no associated data";
const CONVERGENT_AAD: &str = "a convergent key takes no associated data, because two messages could then share a nonce: put it into the context";

pub(crate) struct EncryptAsVault<'a> {
    pub(crate) key: &'a Named,
    /// Vault's own.
    pub(crate) context: &'a [u8],
    pub(crate) items: Vec<Plaintext<'a>>,
}

/// Generates a data key, and encrypts it like [`EncryptAsVault`].
pub(crate) struct DataKeyAsVault<'a> {
    pub(crate) key: &'a Named,
    pub(crate) context: &'a [u8],
    pub(crate) aad: &'a [u8],
    pub(crate) bytes: usize,
}

pub(crate) struct HmacAsVault<'a> {
    pub(crate) key: &'a Named,
    pub(crate) hash: HmacHash,
    /// Messages, each with its code if they are to be verified.
    pub(crate) items: Vec<(&'a [u8], Option<&'a [u8]>)>,
}

pub(crate) struct Permit {
    pub(crate) chosen: Chosen,
    /// The context of a message. `None` for Vault's own format.
    message: Option<EncryptionContext>,
}

/// Vault's context as an encryption context.
pub(crate) fn hashed(context: &[u8]) -> EncryptionContext {
    let mut digits = vec![0; 64];
    hex::encode_to_slice(sha256(context), &mut digits).expect("a hash has 32 bytes");
    let digits = String::from_utf8(digits).expect("digits are ASCII");
    EncryptionContext::one(VAULT_CONTEXT, digits).expect("the pair is short")
}

pub(super) fn keying(origin: Origin, context: &[u8]) -> Result<Keying<'_>, KeystoreError> {
    Ok(match origin {
        Origin::Own | Origin::Lent | Origin::Vault => Keying::Material,
        _ if context.is_empty() => {
            return Err(KeystoreError::invalid(
                "context",
                "missing 'context' for key derivation: the key is derived",
            ));
        }
        Origin::VaultDerived => Keying::Derived(context),
        Origin::VaultConvergent => Keying::Convergent(context),
    })
}

pub(super) fn check_no_aad<'a>(
    mut all: impl Iterator<Item = &'a [u8]>,
    rule: &'static str,
) -> Result<(), KeystoreError> {
    if all.all(<[u8]>::is_empty) {
        Ok(())
    } else {
        Err(KeystoreError::invalid("aad", rule))
    }
}

pub(crate) fn writes_vaults_format(key: &Key) -> bool {
    let (info, origin) = (&key.info, key.info.fields().origin);
    origin.is_vault()
        && (origin == Origin::VaultConvergent
            || info.algorithm.signing_rsa().is_some()
            || info.labels.get(CIPHERTEXT_FORMAT) == Some(VAULT_FORMAT))
}

fn decide(
    named: &Named,
    context: &[u8],
    state: &State,
    caller: &Caller,
    record: &mut UseRecord,
) -> Result<Permit, ServiceError> {
    let foreign = state
        .keys()
        .named(&named.name)
        .map(|(key, _)| key)
        .filter(|key| writes_vaults_format(key));
    // Rules may see only a context that the ciphertext is bound to.
    if !context.is_empty() && foreign.is_none_or(|key| key.info.fields().origin.is_derived()) {
        record.context = hashed(context);
    }
    let chosen = named.decide_as_vault(state, caller, Direction::Protect, record)?;
    let Some(key) = foreign else {
        return Ok(Permit {
            chosen,
            message: Some(record.context.clone()),
        });
    };
    // Nodes of earlier releases open this format only with imported versions, and never with RSA.
    state.require(Feature::VaultFormats)?;
    let uses = key
        .versions
        .get(chosen.number)
        .map_or(0, |it| it.usage.count);
    if uses >= RANDOM_NONCES_MAX {
        return Err(ServiceError::invalid(
            "version",
            "in Vault's format, more uses of this version could repeat a nonce: rotate the key",
        ));
    }
    Ok(Permit {
        chosen,
        message: None,
    })
}

async fn encrypt(
    unsealed: &Unsealed,
    Permit { chosen, message }: &Permit,
    context: &[u8],
    items: &[Plaintext<'_>],
) -> Result<Computed<Vec<u8>>, KeystoreError> {
    let keying = keying(chosen.origin, context)?;
    if let Some(context) = message {
        return encrypt_all(unsealed, chosen, context, items).await;
    }
    let (version, aads) = (
        unsealed.ready(chosen.version_ref()).await?,
        items.iter().map(|it| it.aad),
    );
    if chosen.algorithm.signing_rsa().is_some() {
        check_no_aad(aads, RSA_AAD)?;
        return version.encrypt_with_rsa(items).await;
    }
    if chosen.origin == Origin::VaultConvergent {
        check_no_aad(aads, CONVERGENT_AAD)?;
    }
    version.encrypt_as_vault(keying, items).await
}

#[async_trait]
impl Use for EncryptAsVault<'_> {
    type Permit = Permit;
    type Made = Vec<u8>;

    fn operation(&self) -> Operation {
        Operation::Encrypt
    }

    fn count(&self) -> usize {
        self.items.len()
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Permit, ServiceError> {
        decide(self.key, self.context, state, caller, record)
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        permit: &Permit,
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        encrypt(unsealed, permit, self.context, &self.items).await
    }
}

#[async_trait]
impl Use for DataKeyAsVault<'_> {
    type Permit = Permit;
    /// The data key, and its ciphertext.
    type Made = (SecretBytes, Vec<u8>);

    fn operation(&self) -> Operation {
        Operation::GenerateDataKey
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Permit, ServiceError> {
        decide(self.key, self.context, state, caller, record)
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        permit: &Permit,
    ) -> Result<Computed<Self::Made>, KeystoreError> {
        let data_key = unsealed.data_key(self.bytes).await?;
        let item = Plaintext {
            bytes: data_key.expose(),
            aad: self.aad,
        };
        let ciphertext = encrypt(unsealed, permit, self.context, &[item])
            .await?
            .pop()
            .expect(ONE_EACH)?;
        Ok(vec![Ok((data_key, ciphertext))])
    }
}

#[async_trait]
impl Use for HmacAsVault<'_> {
    /// With whether the version was made in Vault.
    type Permit = (Chosen, bool);
    type Made = Vec<u8>;

    fn operation(&self) -> Operation {
        if self.items.iter().any(|(_, code)| code.is_some()) {
            Operation::VerifyMac
        } else {
            Operation::GenerateMac
        }
    }

    fn count(&self) -> usize {
        self.items.len()
    }

    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Self::Permit, ServiceError> {
        let direction = if record.operation == Operation::VerifyMac {
            Direction::Process
        } else {
            Direction::Protect
        };
        let chosen = self.key.decide_as_vault(state, caller, direction, record)?;
        if direction == Direction::Protect {
            // Nodes of earlier releases could not verify the code.
            state.require(Feature::VaultFormats)?;
        }
        let version = state
            .keys()
            .by_id(chosen.id)
            .and_then(|it| it.versions.get(chosen.number));
        let has_left_vault = chosen.origin.is_vault() && version.is_some_and(|it| it.imported);
        Ok((chosen, has_left_vault))
    }

    async fn compute(
        &mut self,
        unsealed: &Unsealed,
        (chosen, has_left_vault): &Self::Permit,
    ) -> Result<Computed<Vec<u8>>, KeystoreError> {
        let version = unsealed.ready(chosen.version_ref()).await?;
        version
            .vault_hmacs(self.hash, *has_left_vault, &self.items)
            .await
    }
}
