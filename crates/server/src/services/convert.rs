//! Converts between the wire's types and core's.

use crate::error::ServiceError;
use crate::limits::{PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX, WAITING_PERIOD_DEFAULT};
use crate::time::timestamp;
use conclave_core::algorithm::Mechanism;
use conclave_core::algorithm::SigningKind;
use conclave_core::keys::SpecFields;
use conclave_core::limits::{OVERLAP_DEFAULT_MS, OVERLAP_MAX_MS};
use conclave_core::members::Seat;
use conclave_core::{
    Algorithm, DataKey, DataKeyId, Destruction, EncryptionContext, KeyInfo, KeyName, KeySpec,
    KeyState, KeyView, KeyringName, Labels, Later, NodeId, Origin, PrincipalName, Protection,
    RewrapPolicy, RotationPeriod, State, TimeMs, VersionNumber, VersionView, WaitingPeriod,
};
use conclave_crypto::PublicKey;
use conclave_crypto::sign::{EcdsaForm, Hash, Scheme};
use conclave_keystore::KeystoreError;
use conclave_proto::v1 as wire;
use prost_types::Timestamp;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

pub(super) fn key_name(text: &str) -> Result<KeyName, ServiceError> {
    KeyName::new(text).map_err(|e| ServiceError::invalid("name", e))
}

pub(super) fn version(number: u32) -> Option<VersionNumber> {
    (number != 0).then_some(VersionNumber(number))
}

pub(super) fn context(pairs: BTreeMap<String, String>) -> Result<EncryptionContext, ServiceError> {
    EncryptionContext::new(pairs).map_err(|e| ServiceError::invalid("context", e))
}

pub(super) fn labels(pairs: BTreeMap<String, String>) -> Result<Labels, ServiceError> {
    Labels::new(pairs).map_err(|e| ServiceError::invalid("labels", e))
}

pub(super) fn key_spec(asked: wire::CreateKeyRequest) -> Result<KeySpec, ServiceError> {
    Ok(KeySpec {
        name: key_name(&asked.name)?,
        algorithm: approved(algorithm(asked.algorithm)?, conclave_crypto::is_fips())?,
        protection: protection(asked.protection)?,
        labels: Labels::of_key(asked.labels).map_err(|e| ServiceError::invalid("labels", e))?,
        pre_active: asked.pre_active || asked.activate_at.is_some(),
        activate_at: asked.activate_at.map(time).transpose()?,
        rotate_every: asked.rotation_period.map(rotation_period).transpose()?,
        rewrap: asked.rewrap_policy.map_or_default(rewrap_policy),
        exportable: asked.exportable,
        later: Later(SpecFields {
            origin: origin(asked.origin)?,
            ..SpecFields::default()
        }),
    })
}

fn origin(value: i32) -> Result<Origin, ServiceError> {
    Ok(
        match wire::Origin::try_from(value).map_err(|_| unknown("origin"))? {
            wire::Origin::Unspecified => Origin::Own,
            wire::Origin::Lent => Origin::Lent,
            wire::Origin::Vault => Origin::Vault,
            wire::Origin::VaultDerived => Origin::VaultDerived,
            wire::Origin::VaultConvergent => Origin::VaultConvergent,
        },
    )
}

fn wire_origin(origin: Origin) -> wire::Origin {
    match origin {
        Origin::Own => wire::Origin::Unspecified,
        Origin::Lent => wire::Origin::Lent,
        Origin::Vault => wire::Origin::Vault,
        Origin::VaultDerived => wire::Origin::VaultDerived,
        Origin::VaultConvergent => wire::Origin::VaultConvergent,
    }
}

/// `apply` does not check this, because nodes with and without the FIPS module must get the same state.
pub(super) fn approved(algorithm: Algorithm, is_fips: bool) -> Result<Algorithm, ServiceError> {
    if is_fips && !algorithm.is_approved() {
        return Err(ServiceError::NotApproved(algorithm.as_str()));
    }
    Ok(algorithm)
}

pub(super) fn data_key_id(bytes: &[u8]) -> Result<DataKeyId, ServiceError> {
    let rule = "must be the 16 bytes that GenerateDataKey returned";
    DataKeyId::from_slice(bytes).ok_or_else(|| ServiceError::invalid("data_key_id", rule))
}

pub(super) fn data_key(name: &KeyName, id: DataKeyId, it: &DataKey, now: TimeMs) -> wire::DataKey {
    let life = it.life();
    wire::DataKey {
        data_key_id: id.as_bytes().to_vec(),
        key: name.to_string(),
        version: it.version.0,
        context: it.context.clone().into(),
        labels: it.labels.clone().into(),
        created_at: Some(timestamp(it.created_at)),
        revision: it.revision.0,
        life: life.map(|it| wire::DataKeyLife {
            activate_at: it.activate_at.map(timestamp),
            deactivate_at: it.deactivate_at.map(timestamp),
            state: state(it.state(now)).into(),
            compromised_at: it.compromised_at.map(timestamp),
        }),
        changed_at: life.and_then(|it| it.changed_at).map(timestamp),
    }
}

pub(super) fn rewrap_policy(it: wire::RewrapPolicy) -> RewrapPolicy {
    RewrapPolicy {
        by_hand: it.by_hand,
        deactivate_old: it.deactivate_old_versions,
    }
}

pub(super) fn unknown(field: &'static str) -> ServiceError {
    ServiceError::invalid(
        field,
        "this node does not know the value: choose another value, or upgrade the node",
    )
}

pub(super) fn algorithm(value: i32) -> Result<Algorithm, ServiceError> {
    if value == i32::from(wire::Algorithm::Unspecified) {
        return Ok(Algorithm::Aes256Gcm);
    }
    Algorithm::from_number(value).ok_or_else(|| unknown("algorithm"))
}

/// The signature scheme. If the caller names none, the key's algorithm decides.
pub(super) fn scheme(value: i32, algorithm: Algorithm) -> Result<Scheme, ServiceError> {
    use wire::SignatureScheme as It;
    Ok(match It::try_from(value).map_err(|_| unknown("scheme"))? {
        It::Unspecified => match algorithm.mechanism() {
            Mechanism::Sign(kind) => Scheme::default_of(kind),
            // The rules refuse such keys.
            Mechanism::Aes128Gcm
            | Mechanism::Aes256Gcm
            | Mechanism::ChaCha20Poly1305
            | Mechanism::XChaCha20Poly1305
            | Mechanism::Aes256GcmSiv
            | Mechanism::Mac(_)
            | Mechanism::Receive(_) => Scheme::Ed25519,
        },
        It::Ed25519 => Scheme::Ed25519,
        It::EcdsaDer => Scheme::Ecdsa(EcdsaForm::Der),
        It::EcdsaRaw => Scheme::Ecdsa(EcdsaForm::Raw),
        It::RsaPkcs1Sha256 => Scheme::RsaPkcs1(Hash::Sha256),
        It::RsaPkcs1Sha384 => Scheme::RsaPkcs1(Hash::Sha384),
        It::RsaPkcs1Sha512 => Scheme::RsaPkcs1(Hash::Sha512),
        It::RsaPssSha256 => Scheme::RsaPss(Hash::Sha256),
        It::RsaPssSha384 => Scheme::RsaPss(Hash::Sha384),
        It::RsaPssSha512 => Scheme::RsaPss(Hash::Sha512),
        It::MlDsa
            if let Mechanism::Sign(kind) = algorithm.mechanism()
                && let own @ Scheme::MlDsa(_) = Scheme::default_of(kind) =>
        {
            own
        }
        It::MlDsa | It::MlDsa65 => Scheme::MlDsa(SigningKind::MlDsa65),
    })
}

pub(super) fn wire_scheme(scheme: Scheme) -> wire::SignatureScheme {
    use wire::SignatureScheme as It;
    match scheme {
        Scheme::Ed25519 => It::Ed25519,
        Scheme::Ecdsa(EcdsaForm::Der) => It::EcdsaDer,
        Scheme::Ecdsa(EcdsaForm::Raw) => It::EcdsaRaw,
        Scheme::RsaPkcs1(Hash::Sha256) => It::RsaPkcs1Sha256,
        Scheme::RsaPkcs1(Hash::Sha384) => It::RsaPkcs1Sha384,
        Scheme::RsaPkcs1(Hash::Sha512) => It::RsaPkcs1Sha512,
        Scheme::RsaPss(Hash::Sha256) => It::RsaPssSha256,
        Scheme::RsaPss(Hash::Sha384) => It::RsaPssSha384,
        Scheme::RsaPss(Hash::Sha512) => It::RsaPssSha512,
        Scheme::MlDsa(SigningKind::MlDsa65) => It::MlDsa65,
        Scheme::MlDsa(_) => It::MlDsa,
    }
}

/// A stored public key as DER, PEM and JWK.
pub(super) fn public_key(
    info: &KeyInfo,
    version: VersionNumber,
    spki: &[u8],
) -> Result<wire::PublicKey, ServiceError> {
    let tampered = || KeystoreError::Tampered {
        key: info.name.to_string(),
        version: version.0,
    };
    let public = PublicKey::from_spki(spki).map_err(|_| tampered())?;
    Ok(wire::PublicKey {
        name: info.name.to_string(),
        version: version.0,
        algorithm: info.algorithm.number(),
        key_id: info.id.as_bytes().to_vec(),
        der: public.spki(),
        pem: public.pem(),
        // Empty for key types without a standard JWK form.
        jwk: public.jwk().unwrap_or_default(),
    })
}

pub(super) fn protection(value: i32) -> Result<Protection, ServiceError> {
    match wire::Protection::try_from(value).map_err(|_| unknown("protection"))? {
        wire::Protection::Unspecified | wire::Protection::Software => Ok(Protection::Software),
        wire::Protection::Hsm => Ok(Protection::Hsm),
    }
}

pub(super) fn wire_protection(protection: Protection) -> wire::Protection {
    match protection {
        Protection::Software => wire::Protection::Software,
        Protection::Hsm => wire::Protection::Hsm,
    }
}

pub(super) fn consistency(value: i32) -> Result<wire::ReadConsistency, ServiceError> {
    wire::ReadConsistency::try_from(value).map_err(|_| unknown("consistency"))
}

pub(super) fn page_size(asked: u32) -> Result<usize, ServiceError> {
    let size = if asked == 0 { PAGE_SIZE_DEFAULT } else { asked };
    let size = usize::try_from(size).ok().filter(|_| size <= PAGE_SIZE_MAX);
    size.ok_or_else(|| ServiceError::invalid("page_size", format!("1 to {PAGE_SIZE_MAX}")))
}

pub(super) fn optional_time(
    field: &'static str,
    stamp: Option<Timestamp>,
) -> Result<Option<TimeMs>, ServiceError> {
    let time = stamp.map(time).transpose();
    time.map_err(|_| ServiceError::invalid(field, "a time after 1970"))
}

pub(super) fn time(stamp: Timestamp) -> Result<TimeMs, ServiceError> {
    let rule = || ServiceError::invalid("activate_at", "a time after 1970");
    let seconds = u64::try_from(stamp.seconds).map_err(|_| rule())?;
    let nanos = u64::try_from(stamp.nanos).map_err(|_| rule())?;
    let millis = seconds
        .checked_mul(1_000)
        .and_then(|ms| ms.checked_add(nanos / 1_000_000));
    millis.map(TimeMs).ok_or_else(rule)
}

pub(super) fn rotation_period(
    period: prost_types::Duration,
) -> Result<RotationPeriod, ServiceError> {
    let rule = |error: &dyn Display| ServiceError::invalid("rotation_period", error);
    let period = Duration::try_from(period).map_err(|error| rule(&error))?;
    let period_ms = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
    RotationPeriod::from_ms(period_ms).map_err(|error| rule(&error))
}

fn wire_period(period: RotationPeriod) -> prost_types::Duration {
    let seconds = i64::try_from(period.as_ms() / 1_000).unwrap_or(i64::MAX);
    let nanos = i32::try_from(period.as_ms() % 1_000 * 1_000_000).unwrap_or(0);
    prost_types::Duration { seconds, nanos }
}

pub(super) fn state(state: KeyState) -> wire::KeyState {
    match state {
        KeyState::PreActive => wire::KeyState::PreActive,
        KeyState::Active => wire::KeyState::Active,
        KeyState::Suspended => wire::KeyState::Suspended,
        KeyState::Disabled => wire::KeyState::Disabled,
        KeyState::Deactivated => wire::KeyState::Deactivated,
        KeyState::Compromised => wire::KeyState::Compromised,
        KeyState::DestroyScheduled => wire::KeyState::DestroyScheduled,
        KeyState::Destroyed => wire::KeyState::Destroyed,
    }
}

pub(super) fn overlap_ms(
    overlap: Option<prost_types::Duration>,
    replaces_secrets: bool,
) -> Result<u64, ServiceError> {
    let Some(overlap) = overlap else {
        return Ok(OVERLAP_DEFAULT_MS);
    };
    let seconds = u64::try_from(overlap.seconds).ok();
    let overlap_ms = seconds.and_then(|it| it.checked_mul(1_000));
    let rule = "must be whole seconds from 0 to 90 days, and needs replace_secrets";
    overlap_ms
        .filter(|it| *it <= OVERLAP_MAX_MS && overlap.nanos == 0 && replaces_secrets)
        .ok_or_else(|| ServiceError::invalid("overlap", rule))
}

pub(super) fn waiting_period(
    period: Option<prost_types::Duration>,
) -> Result<WaitingPeriod, ServiceError> {
    let rule = |error: &dyn Display| ServiceError::invalid("waiting_period", error);
    let period = period.map(Duration::try_from).transpose();
    let period = period
        .map_err(|error| rule(&error))?
        .unwrap_or(WAITING_PERIOD_DEFAULT);
    let period_ms = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
    WaitingPeriod::from_ms(period_ms).map_err(|error| rule(&error))
}

pub(super) fn destruction(state: &State, it: &Destruction) -> wire::Destruction {
    let has_erased = |node: &&NodeId| {
        it.done
            .is_some_and(|done| state.erasures().has_erased(**node, done.revision))
    };
    let members = state.members().those(Seat::has_joined);
    let erased = members.iter().filter(has_erased);
    wire::Destruction {
        at: Some(timestamp(it.at)),
        asked_by_record: it.asked.0,
        done_by_record: it.done.map(|done| done.record.0),
        erased_by_nodes: erased.map(|node| node.0).collect(),
        nodes: u32::try_from(members.len()).unwrap_or(u32::MAX),
    }
}

pub(crate) fn key(view: KeyView, now: &State) -> wire::Key {
    let next_rotation = view.next_rotation();
    let info = view.info;
    let protection = wire_protection(info.protection);
    let version = |it: VersionView| wire::KeyVersion {
        number: it.number.0,
        state: state(it.state).into(),
        created_at: Some(timestamp(it.created_at)),
        uses: it.usage.count,
        last_used_at: it.usage.last_use().map(timestamp),
        destruction: it.destruction.map(|it| destruction(now, &it)),
        data_keys: it.data_keys,
        imported: it.imported,
        lacks_material: it.later.lacks_material,
    };
    let has_material =
        |it: &VersionView| it.state != KeyState::Destroyed && !it.later.lacks_material;
    let loan = (info.fields().loan.as_ref()).filter(|_| view.versions.iter().any(has_material));
    let left = now
        .keys()
        .by_id(info.id)
        .and_then(|it| now.last_versions(it));
    wire::Key {
        shared: now.is_shared(&info.name)
            || now
                .split()
                .is_some_and(|split| split.covers(info.name.keyring_str())),
        versions_left: left.and_then(|it| it.try_into().ok()),
        origin: wire_origin(info.fields().origin).into(),
        material_expires_at: loan.and_then(|it| it.until).map(timestamp),
        name: info.name.to_string(),
        key_id: info.id.as_bytes().to_vec(),
        algorithm: info.algorithm.number(),
        protection: protection.into(),
        state: state(info.state).into(),
        primary_version: info.primary.0,
        versions: view.versions.into_iter().map(version).collect(),
        aliases: now
            .keys()
            .aliases_of(info.id)
            .map(ToString::to_string)
            .collect(),
        labels: info.labels.into(),
        created_at: Some(timestamp(info.created_at)),
        activate_at: info.activate_at.map(timestamp),
        revision: info.revision.0,
        rotation_period: info.rotate_every.map(wire_period),
        next_rotation_at: next_rotation.map(timestamp),
        destruction: info.destruction.map(|it| destruction(now, &it)),
        rewrap_policy: Some(wire::RewrapPolicy {
            by_hand: info.rewrap.by_hand,
            deactivate_old_versions: info.rewrap.deactivate_old,
        }),
        data_keys_to_rewrap: view.rewraps_left,
        exportable: info.exportable,
    }
}

pub(super) fn principal(text: &str) -> Result<PrincipalName, ServiceError> {
    PrincipalName::new(text).map_err(|e| ServiceError::invalid("principal", e))
}

/// A keyring, or `*`.
pub(super) fn optional_keyring(text: &str) -> Result<Option<&str>, ServiceError> {
    if !["", "*"].contains(&text) {
        KeyringName::new(text).map_err(|why| ServiceError::invalid("keyring", why))?;
    }
    Ok((!text.is_empty()).then_some(text))
}

pub(super) fn approval_signature(
    it: conclave_proto::store::v1::ApprovalSignature,
) -> conclave_core::Signature {
    conclave_core::Signature {
        ssh: it.ssh,
        passkey: it.passkey,
        client_data: it.client_data,
        authenticator_data: it.authenticator_data,
        assertion: it.assertion,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fips_refuses_algorithms() {
        let refused = |is_fips| -> Vec<_> {
            let all = Algorithm::ALL.iter();
            all.filter(|it| approved(**it, is_fips).is_err())
                .map(|it| it.as_str())
                .collect()
        };
        assert_eq!(
            refused(true),
            [
                "chacha20-poly1305",
                "x25519",
                "xchacha20-poly1305",
                "ecdsa-secp256k1",
                "aes-256-gcm-siv"
            ]
        );
        assert!(refused(false).is_empty());
        assert_eq!(conclave_crypto::is_fips(), cfg!(feature = "fips"));
    }

    #[test]
    fn algorithms_have_the_numbers_and_names_of_the_api() {
        for algorithm in Algorithm::ALL {
            let known = wire::Algorithm::try_from(algorithm.number()).unwrap();
            let name = algorithm.as_str().to_ascii_uppercase().replace('-', "_");
            assert_eq!(known.as_str_name(), format!("ALGORITHM_{name}"));
        }
        let last = i32::try_from(Algorithm::ALL.len()).unwrap();
        assert!(
            wire::Algorithm::try_from(last + 1).is_err(),
            "add the new algorithm to types/src/algorithm.rs"
        );
    }
}
