//! The keys that depend on the root key. The ceremony makes them, and each unseal brings them into
//! the HSM.

use super::{AUDIT, FIRST_KEK, GOOD_ORIGIN, HSM_KEK, INTEGRITY, SOFTWARE_KEK, origin};
use crate::error::{KeystoreError, failed};
use crate::keystore::Keystore;
use conclave_core::{ClusterId, Custody, Generation, KekNumber, RootWrapped, Wrapped};
use conclave_crypto::wrap::{self, HSM_KEK_BYTES};
use conclave_crypto::{
    AuditSigningSeed, CryptoError, IntegrityKey, KekBinding, KeyMaterial, PrivateMaterial, RootKey,
    Secret, audit, kwp, root,
};
use conclave_env::limits::KEY_BYTES;
use conclave_env::{Entropy, Hsm, HsmError, HsmKey};

/// The KEKs in the HSM of an unsealed node.
#[derive(Clone, Copy)]
pub struct Keks {
    /// The secrets KEK: unwraps secrets that the node reads.
    pub(super) secrets: HsmKey,
    /// The HSM KEK: unwraps keys that stay in the HSM. `None` in an HSM that lets keys out.
    pub(super) keys: Option<HsmKey>,
    pub(super) hsm_id: usize,
}

/// Makes the keys that a new root key wraps. Also returns the key that verifies the audit log's checkpoints.
pub(crate) async fn create(
    keystore: &Keystore,
    cluster: ClusterId,
    generation: Generation,
    root_key: &RootKey,
) -> Result<(RootWrapped, String), KeystoreError> {
    let keys = UnderRoot {
        integrity: IntegrityKey::new(keystore.random(b"conclave/1/integrity-key").await?),
        software_kek: (FIRST_KEK, keystore.random(SOFTWARE_KEK_LABEL).await?),
        audit_seed: AuditSigningSeed::new(keystore.random(AUDIT_KEY_LABEL).await?),
        hsm_kek: keystore.random(b"conclave/1/hsm-kek").await?,
        cluster,
        generation,
        root_key,
    };
    let verifier_key = audit::verifier_key(&keys.audit_seed, &origin(cluster));
    Ok((
        keys.wrap(&*keystore.entropy).map_err(failed)?,
        verifier_key.expect(GOOD_ORIGIN),
    ))
}

/// Wraps the keys of `now` again, with a new software KEK. The root key may be the same. Also returns the old software KEK.
pub(crate) async fn renew(
    keystore: &Keystore,
    cluster: ClusterId,
    (now, old_root): (&Custody, &RootKey),
    (generation, root_key): (Generation, &RootKey),
) -> Result<(RootWrapped, Wrapped), KeystoreError> {
    let open = |kind, part: &Wrapped| {
        let opened = kwp::unwrap(&root::secrets_kek(old_root), &part.blob);
        opened
            .ok()
            .and_then(|bytes| Secret::<32>::from_slice(bytes.expose()).ok())
            .ok_or_else(|| tampered(kind, part))
    };
    let RootWrapped {
        software_kek: old,
        integrity_key,
        audit_signing_key,
        ..
    } = &now.wrapped;
    let keys = UnderRoot {
        software_kek: (
            KekNumber(old.kek.0.saturating_add(1)),
            keystore.random(SOFTWARE_KEK_LABEL).await?,
        ),
        integrity: IntegrityKey::new(open(INTEGRITY, integrity_key)?),
        audit_seed: AuditSigningSeed::new(open(AUDIT, audit_signing_key)?),
        hsm_kek: open_hsm_kek(cluster, now, old_root)?,
        cluster,
        generation,
        root_key,
    };
    for (kind, part) in [
        (SOFTWARE_KEK, old),
        (integrity_kind(now), integrity_key),
        (AUDIT, audit_signing_key),
    ] {
        check_tag(
            &keys.integrity,
            (cluster, now.generation, kind),
            part,
            &part.blob,
        )?;
    }
    let old = keys.wrap_secret(SOFTWARE_KEK, old.kek, open(SOFTWARE_KEK, old)?.expose());
    Ok((
        keys.wrap(&*keystore.entropy).map_err(failed)?,
        old.map_err(failed)?,
    ))
}

/// Gives a drawn custody a new audit signing key. `root_key` is its own root key.
pub(crate) async fn replace_audit_key(
    keystore: &Keystore,
    cluster: ClusterId,
    custody: &mut Custody,
    root_key: &RootKey,
) -> Result<(), KeystoreError> {
    let (kek, wrapped) = (root::secrets_kek(root_key), &mut custody.wrapped);
    let integrity = kwp::unwrap(&kek, &wrapped.integrity_key.blob).map_err(failed)?;
    let integrity = IntegrityKey::from_slice(integrity.expose())
        .map_err(|_| tampered(INTEGRITY, &wrapped.integrity_key))?;
    let seed = AuditSigningSeed::new(keystore.random(AUDIT_KEY_LABEL).await?);
    let material = PrivateMaterial::from_slice(seed.expose()).map_err(failed)?;
    let blob = kwp::wrap(&kek, &material).map_err(failed)?;
    let place = binding((cluster, custody.generation, AUDIT), FIRST_KEK);
    wrapped.audit_signing_key = Wrapped {
        kek: FIRST_KEK,
        tag: wrap::bind_tag(&integrity, &place.encode(), &blob).to_vec(),
        blob,
    };
    custody.audit_verifier_key = audit::verifier_key(&seed, &origin(cluster)).expect(GOOD_ORIGIN);
    Ok(())
}

const AUDIT_KEY_LABEL: &[u8] = b"conclave/1/audit-key";
const SOFTWARE_KEK_LABEL: &[u8] = b"conclave/1/software-kek";

/// A root key and the keys that it wraps, in clear. It is public for `conclave-upgrade`, which brings all these keys itself.
pub struct UnderRoot<'a> {
    pub cluster: ClusterId,
    pub generation: Generation,
    pub root_key: &'a RootKey,
    pub integrity: IntegrityKey,
    pub software_kek: (KekNumber, Secret<32>),
    pub audit_seed: AuditSigningSeed,
    pub hsm_kek: Secret<HSM_KEK_BYTES>,
}

impl UnderRoot<'_> {
    pub fn wrap(&self, entropy: &dyn Entropy) -> Result<RootWrapped, CryptoError> {
        let (number, software_kek) = &self.software_kek;
        // `Unsealed::open` has the HSM make the same wraps, and checks them against the tag.
        let known = PrivateMaterial::from_slice(software_kek.expose())?;
        let mut wraps = Vec::new();
        for half in self.hsm_kek.expose().as_chunks::<KEY_BYTES>().0 {
            let half = KeyMaterial::from_fn(|key| key.copy_from_slice(half));
            wraps.extend(kwp::wrap(&half, &known)?);
        }
        let nonce = entropy.draw();
        let place = binding((self.cluster, self.generation, HSM_KEK), FIRST_KEK);
        Ok(RootWrapped {
            hsm_kek: Wrapped {
                kek: FIRST_KEK,
                blob: wrap::wrap_hsm_kek(self.root_key, nonce, &place, &self.hsm_kek),
                tag: wrap::bind_tag(&self.integrity, &place.encode(), &wraps).to_vec(),
            },
            software_kek: self.wrap_secret(SOFTWARE_KEK, *number, software_kek.expose())?,
            integrity_key: self.wrap_secret(INTEGRITY, FIRST_KEK, self.integrity.expose())?,
            audit_signing_key: self.wrap_secret(AUDIT, FIRST_KEK, self.audit_seed.expose())?,
        })
    }

    fn wrap_secret(
        &self,
        kind: &'static str,
        kek: KekNumber,
        secret: &[u8; 32],
    ) -> Result<Wrapped, CryptoError> {
        let blob = kwp::wrap(
            &root::secrets_kek(self.root_key),
            &PrivateMaterial::from_slice(secret)?,
        )?;
        let place = binding((self.cluster, self.generation, kind), kek);
        let tag = wrap::bind_tag(&self.integrity, &place.encode(), &blob).to_vec();
        Ok(Wrapped { kek, blob, tag })
    }
}

/// The cluster, the generation of the root key, and the kind of a key under it.
type Label = (ClusterId, Generation, &'static str);

fn binding((cluster, generation, kind): Label, number: KekNumber) -> KekBinding<'static> {
    KekBinding {
        cluster,
        kind,
        number,
        generation,
    }
}

/// A cluster that requires signatures has its own kind. So whoever removes the signers from the state makes this tag wrong.
pub(super) fn integrity_kind(custody: &Custody) -> &'static str {
    custody
        .signers()
        .map_or(INTEGRITY, |_| "integrity key with signers")
}

pub(super) fn integrity_tag(
    integrity: &IntegrityKey,
    cluster: ClusterId,
    custody: &Custody,
) -> Vec<u8> {
    let part = &custody.wrapped.integrity_key;
    let place = binding(
        (cluster, custody.generation, integrity_kind(custody)),
        part.kek,
    );
    wrap::bind_tag(integrity, &place.encode(), &part.blob).to_vec()
}

pub(super) fn tampered(kind: &str, part: &Wrapped) -> KeystoreError {
    KeystoreError::Tampered {
        key: format!("the {kind}"),
        version: part.kek.0,
    }
}

pub(super) fn check_tag(
    integrity: &IntegrityKey,
    place: Label,
    part: &Wrapped,
    bound: &[u8],
) -> Result<(), KeystoreError> {
    let place = binding(place, part.kek);
    wrap::verify_tag(integrity, &place.encode(), bound, &part.tag)
        .map_err(|_| tampered(place.kind, part))
}

pub(super) async fn unwrap_checked(
    hsm: &dyn Hsm,
    keks: Keks,
    integrity: &IntegrityKey,
    place: Label,
    part: &Wrapped,
) -> Result<Secret<32>, KeystoreError> {
    check_tag(integrity, place, part, &part.blob)?;
    let mut secret = Secret::zeroed();
    hsm.unwrap_secret(keks.secrets, &part.blob, secret.expose_mut())
        .await?;
    Ok(secret)
}

impl Keks {
    /// Brings the KEKs of `custody` into the HSM.
    pub(crate) async fn import(
        keystore: &Keystore,
        cluster: ClusterId,
        custody: &Custody,
        root_key: &RootKey,
    ) -> Result<Self, KeystoreError> {
        let (hsm, label) = (&*keystore.hsm, label(cluster, custody.generation));
        let secrets_kek = root::secrets_kek(root_key);
        let secrets = hsm.import_secrets_kek(&label, secrets_kek.expose()).await?;
        let keys = if hsm.keeps_keys() {
            let hsm_kek = open_hsm_kek(cluster, custody, root_key)?;
            Some(hsm.import_kek(&label, hsm_kek.expose()).await?)
        } else {
            None
        };
        Ok(Self::of(keystore, secrets, keys))
    }

    fn of(keystore: &Keystore, secrets: HsmKey, keys: Option<HsmKey>) -> Self {
        Self {
            secrets,
            keys,
            hsm_id: keystore.hsm_id(),
        }
    }

    /// The KEKs of `custody` that are still on the token after a restart, if residency is `token`.
    pub async fn find(
        keystore: &Keystore,
        cluster: ClusterId,
        custody: &Custody,
    ) -> Result<Option<Self>, HsmError> {
        let label = label(cluster, custody.generation);
        let Some(secrets) = keystore.hsm.find_secrets_kek(&label).await? else {
            return Ok(None);
        };
        if !keystore.hsm.keeps_keys() {
            return Ok(Some(Self::of(keystore, secrets, None)));
        }
        let keys = keystore.hsm.find_kek(&label).await?;
        if keys.is_none() {
            tracing::warn!(
                "the token has the secrets KEK, but not the HSM KEK: custodians must unseal this node"
            );
        }
        Ok(keys.is_some().then(|| Self::of(keystore, secrets, keys)))
    }
}

pub(super) fn open_hsm_kek(
    cluster: ClusterId,
    custody: &Custody,
    root_key: &RootKey,
) -> Result<Secret<HSM_KEK_BYTES>, KeystoreError> {
    let wrapped = &custody.wrapped.hsm_kek;
    let place = binding((cluster, custody.generation, HSM_KEK), wrapped.kek);
    wrap::unwrap_hsm_kek(root_key, &place, &wrapped.blob).map_err(|_| tampered(HSM_KEK, wrapped))
}

/// The label of the KEKs on a token.
fn label(cluster: ClusterId, generation: Generation) -> String {
    format!("conclave-{cluster}-g{generation}")
}
