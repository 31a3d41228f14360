//! The service secret of an unsealed node. Its keys sign the certificates of logins, and make credentials (docs/adr/0070).

use super::{Keks, Unsealed};
use crate::error::{KeystoreError, failed};
use crate::keystore::{Keystore, keep_from_swap};
use conclave_core::custody::WrappedService;
use conclave_core::{
    ClusterId, CredentialId, Custody, Generation, KekNumber, KeyId, PrincipalName, VersionNumber,
};
use conclave_crypto::credential::{ServiceKey, login_authority};
use conclave_crypto::sign::{Input, Scheme, SigningKey};
use conclave_crypto::wrap::{bind_tag, unwrap_private, verify_tag, wrap_private};
use conclave_crypto::{
    Binding, CryptoError, IntegrityKey, KekBinding, PrivateMaterial, RootKey, Secret,
    ServiceSecret, kwp, link, root,
};
use conclave_env::Hsm;
use zeroize::Zeroizing;

const SERVICE: &str = "service secret";

pub(super) struct Service {
    /// See [`WrappedService::number`].
    pub(super) number: u32,
    /// Whether the custody has no service secret of its own.
    pub(super) is_whole: bool,
    pub(super) current: Keys,
    pub(super) previous: Option<Keys>,
    authority: SigningKey,
}

/// A service secret, and the service key that it gives.
pub(super) struct Keys {
    pub(super) secret: ServiceSecret,
    pub(super) verifier: CredentialVerifier,
}

/// A service key, which can only verify. Either method returns the holder of a credential, which may be revoked.
pub struct CredentialVerifier(pub(super) ServiceKey);

impl CredentialVerifier {
    pub fn verify(&self, credential: &str) -> Option<(PrincipalName, CredentialId)> {
        self.0.verify(credential)
    }

    /// See [`ServiceKey::verify_signature`].
    pub fn verify_signature(
        &self,
        access_key: &str,
        signed: (&str, &[String]),
        claimed: &[u8],
    ) -> Option<(PrincipalName, CredentialId)> {
        self.0.verify_signature(access_key, signed, claimed)
    }
}

impl Keys {
    fn new(secret: ServiceSecret, is_by_keyring: bool) -> Self {
        let key = if is_by_keyring {
            ServiceKey::by_keyring(&secret)
        } else {
            ServiceKey::whole(&secret)
        };
        let secrets = key.expose().chain([secret.expose()]);
        secrets.for_each(|secret| keep_from_swap(secret));
        Self {
            secret,
            verifier: CredentialVerifier(key),
        }
    }
}

impl Service {
    pub(super) async fn open(
        (hsm, keks): (&dyn Hsm, Keks),
        cluster: ClusterId,
        custody: &Custody,
        integrity: &IntegrityKey,
    ) -> Result<Self, KeystoreError> {
        let (mut secret, mut previous) = (Secret::zeroed(), None);
        if let Some(wrapped) = custody.service() {
            hsm.unwrap_secret(keks.secrets, &wrapped.secret, secret.expose_mut())
                .await?;
        } else {
            secret.expose_mut().copy_from_slice(integrity.expose());
        }
        let secret = ServiceSecret::new(secret);
        if let Some(wrapped) = custody.service() {
            check(&secret, (cluster, custody.generation), wrapped)?;
            // Only a cluster that requires signatures replaces its secrets, and it never stops requiring them.
            if wrapped.number > 0 && custody.signers().is_none() {
                return Err(tampered(wrapped.number));
            }
            previous = open_previous(&secret, cluster, wrapped)?;
        }
        Ok(Self {
            number: custody.service_number(),
            is_whole: custody.service().is_none(),
            authority: login_authority(&secret),
            current: Keys::new(secret, custody.service().is_some()),
            previous,
        })
    }

    /// `None` if this node lacks the secret of this number.
    pub(super) fn numbered(&self, number: u32) -> Option<&Keys> {
        match self.number.checked_sub(number)? {
            0 => Some(&self.current),
            1 => self.previous.as_ref(),
            _ => None,
        }
    }
}

/// The service secret of a ceremony.
pub(crate) async fn first_service(
    keystore: &Keystore,
    place: (ClusterId, Generation),
    root_key: &RootKey,
) -> Result<WrappedService, KeystoreError> {
    let secret = new_secret(keystore).await?;
    wrap(&secret, place, root_key, WrappedService::default())
}

/// The service secret under a new root key. With an overlap, it is a new secret, and the present one becomes the previous one.
pub(crate) async fn next_service(
    keystore: &Keystore,
    cluster: ClusterId,
    (now, old_root): (&Custody, &RootKey),
    (generation, root_key): (Generation, &RootKey),
    overlap_ms: Option<u64>,
) -> Result<Option<WrappedService>, KeystoreError> {
    let blob = now
        .service()
        .map_or(&now.wrapped.integrity_key.blob, |service| &service.secret);
    let present = kwp::unwrap(&root::secrets_kek(old_root), blob).ok();
    let present = present.and_then(|secret| ServiceSecret::from_slice(secret.expose()).ok());
    let present = present.ok_or_else(|| tampered(now.service_number()))?;
    if let Some(wrapped) = now.service() {
        check(&present, (cluster, now.generation), wrapped)?;
    }
    let place = (cluster, generation);
    let Some(overlap_ms) = overlap_ms else {
        let again = |wrapped: &WrappedService| wrap(&present, place, root_key, wrapped.clone());
        return now.service().map(again).transpose();
    };
    let secret = new_secret(keystore).await?;
    // Not under the secrets KEK: an intruder knows this secret, and could put its wrap in the place of the new one.
    let is_by_keyring = u8::from(now.service().is_some());
    let previous = Zeroizing::new([present.expose().as_slice(), &[is_by_keyring]].concat());
    let fields = WrappedService {
        number: now.service_number().saturating_add(1),
        previous: wrap_private(
            &link::storing_key(&secret),
            keystore.entropy.draw(),
            &binding(cluster, "previous-service-secret"),
            &PrivateMaterial::from_slice(&previous).map_err(failed)?,
        ),
        overlap_ms,
        ..WrappedService::default()
    };
    wrap(&secret, place, root_key, fields).map(Some)
}

/// The check value of a custody. After a replacement it also covers the service secret. An intruder keeps the integrity key, and so could
/// forge the tags of a custody without this secret. But only the root key gives the check value that such a custody needs.
pub(crate) fn check_value(root_key: &RootKey, cluster: ClusterId, custody: &Custody) -> [u8; 32] {
    let plain = root::check_value(root_key, cluster, custody.set, custody.generation);
    let Some(service) = custody.service().filter(|service| service.number > 0) else {
        return plain;
    };
    let key = IntegrityKey::from_fn(|bytes| *bytes = plain);
    bind_tag(&key, SERVICE.as_bytes(), &service.tag)
}

impl Unsealed {
    /// See [`WrappedService::number`].
    pub fn service_number(&self) -> u32 {
        self.service.number
    }

    /// `None` if this node lacks the secret of this number.
    pub fn service_key(&self, number: u32) -> Option<&CredentialVerifier> {
        self.service.numbered(number).map(|keys| &keys.verifier)
    }

    pub fn login_authority(&self) -> [u8; 32] {
        public(&self.service.authority)
    }

    pub fn sign_login(&self, certificate: &[u8]) -> Result<Vec<u8>, CryptoError> {
        self.service
            .authority
            .sign(Scheme::Ed25519, Input::Message(certificate))
    }

    pub async fn draw_credential(
        &self,
        holder: (&PrincipalName, &str),
    ) -> Result<(CredentialId, Zeroizing<String>), KeystoreError> {
        let name = self.keystore.random(b"conclave/1/credential-name").await?;
        let drawn = self.service.current.verifier.0.credential(holder, &name);
        Ok(drawn.expect("a cluster has all of its own service key"))
    }
}

/// The place of a wrapped secret that belongs to no key.
pub(super) fn binding(cluster: ClusterId, purpose: &'static str) -> Binding<'static> {
    Binding {
        cluster,
        key: KeyId::default(),
        version: VersionNumber(0),
        algorithm: "",
        protection: "",
        purpose,
    }
}

async fn new_secret(keystore: &Keystore) -> Result<ServiceSecret, KeystoreError> {
    let secret = keystore.random(b"conclave/1/service-secret").await?;
    Ok(ServiceSecret::new(secret))
}

fn wrap(
    secret: &ServiceSecret,
    place: (ClusterId, Generation),
    root_key: &RootKey,
    mut wrapped: WrappedService,
) -> Result<WrappedService, KeystoreError> {
    let material = PrivateMaterial::from_slice(secret.expose()).map_err(failed)?;
    wrapped.secret = kwp::wrap(&root::secrets_kek(root_key), &material).map_err(failed)?;
    wrapped.login_authority = public(&login_authority(secret));
    let (key, place, bound) = tagged(secret, place, &wrapped);
    wrapped.tag = bind_tag(&key, &place, &bound).to_vec();
    Ok(wrapped)
}

fn check(
    secret: &ServiceSecret,
    place: (ClusterId, Generation),
    wrapped: &WrappedService,
) -> Result<(), KeystoreError> {
    let (key, place, bound) = tagged(secret, place, wrapped);
    verify_tag(&key, &place, &bound, &wrapped.tag).map_err(|_| tampered(wrapped.number))
}

/// The key, the place and the bytes of a tag. The key is not the integrity key, which an intruder keeps.
fn tagged(
    secret: &ServiceSecret,
    (cluster, generation): (ClusterId, Generation),
    wrapped: &WrappedService,
) -> (IntegrityKey, Vec<u8>, Vec<u8>) {
    let place = KekBinding {
        cluster,
        kind: SERVICE,
        number: KekNumber(wrapped.number),
        generation,
    };
    let overlap = wrapped.overlap_ms.to_be_bytes();
    let bound = [&wrapped.login_authority[..], &overlap, &wrapped.previous].concat();
    let key = IntegrityKey::from_fn(|bytes| bytes.copy_from_slice(secret.expose()));
    (key, place.encode(), bound)
}

fn open_previous(
    secret: &ServiceSecret,
    cluster: ClusterId,
    wrapped: &WrappedService,
) -> Result<Option<Keys>, KeystoreError> {
    if wrapped.number == 0 {
        return Ok(None);
    }
    let place = binding(cluster, "previous-service-secret");
    let opened = unwrap_private(&link::storing_key(secret), &place, &wrapped.previous).ok();
    let previous = opened.and_then(|bytes| {
        let (is_by_keyring, secret) = bytes.expose().split_last()?;
        let secret = ServiceSecret::from_slice(secret).ok()?;
        Some(Keys::new(secret, *is_by_keyring == 1))
    });
    previous.map(Some).ok_or_else(|| tampered(wrapped.number))
}

fn public(authority: &SigningKey) -> [u8; 32] {
    let public = authority.public_key().raw();
    public.try_into().expect("an Ed25519 key has 32 bytes")
}

fn tampered(number: u32) -> KeystoreError {
    KeystoreError::Tampered {
        key: format!("the {SERVICE}"),
        version: number,
    }
}
