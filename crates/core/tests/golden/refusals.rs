//! Refusals of every kind.

use crate::golden::values::{CUSTODIANS, key_name, principal};
use conclave_core::refusal::{LimitedThing, Malformation, SharedThing};
use conclave_core::{
    AuditSequence, DataKeyId, ImportJobId, KeyName, KeyState, KeyringName, Level, Missing,
    Permission, Protection, Purpose, Refusal, TimeMs, Transition, VersionNumber,
};

pub(crate) fn refusals() -> Vec<Refusal> {
    let (name, version) = (key_name(), VersionNumber(9));
    let state = KeyState::Suspended;
    let mut all = vec![
        Refusal::NotFormed,
        Refusal::KeyNotFound(name.clone()),
        Refusal::KeyExists(name.clone()),
        Refusal::VersionNotFound {
            name: name.clone(),
            version,
        },
        Refusal::WrongState {
            what: "key payments/card-pan".to_owned(),
            from: KeyState::PreActive,
            transition: Transition::Deactivate,
        },
        Refusal::NotRotatable { name, state },
        Refusal::Conflict,
        Refusal::CustodySettled,
        Refusal::NoCustody,
        Refusal::StaleSet,
        Refusal::LastAdmin,
        Refusal::RequestReused,
    ];
    all.extend(
        [
            Permission::CreateKey,
            Permission::RotateKey,
            Permission::ChangeState,
            Permission::ManageAccess,
            Permission::InitCustody,
            Permission::Seal,
            Permission::Unseal,
        ]
        .map(|act| Refusal::PermissionDenied(act.into())),
    );
    all.extend(
        [LimitedThing::Versions, LimitedThing::RulesOfKeyring]
            .map(|what| Refusal::LimitReached { what, max: 10_000 }),
    );
    all.extend(
        [
            Malformation::Wrapped,
            Malformation::Custody,
            Malformation::Text,
            Malformation::ActivationDate,
            Malformation::AlgorithmProtection,
        ]
        .map(Refusal::Malformed),
    );
    all.extend(later_refusals());
    all
}

pub(crate) fn later_refusals() -> Vec<Refusal> {
    vec![
        Refusal::Malformed(Malformation::Transition),
        Refusal::PermissionDenied(Permission::DestroyKey.into()),
        Refusal::RecentlyUsed {
            what: "key payments/card-pan".to_owned(),
            ago_ms: 86_400_000,
            unused_for_ms: 7 * 86_400_000,
        },
        Refusal::DataKeysLeft {
            what: "key payments/card-pan".to_owned(),
            count: 20_000,
        },
        Refusal::DataKeyNotFound(DataKeyId([10; 16])),
        Refusal::Destroyed(key_name()),
        Refusal::PermissionDenied(Permission::DeleteDataKey.into()),
        Refusal::ImportJobNotFound(ImportJobId([12; 16])),
        Refusal::ImportJobExpired {
            id: ImportJobId([12; 16]),
            at: TimeMs(1_700_000_000_000),
        },
        Refusal::ImportJobUsed(ImportJobId([12; 16])),
        Refusal::ImportJobElsewhere {
            id: ImportJobId([12; 16]),
            keyring: KeyringName::new("payments").expect("a good name"),
        },
        Refusal::PermissionDenied(Permission::ImportKey.into()),
        Refusal::Malformed(Malformation::Exportable),
    ]
}

pub(crate) fn full_keyrings() -> Vec<Refusal> {
    let full = |what| Refusal::KeyringFull {
        keyring: KeyringName::new("payments").expect("a good name"),
        what,
        held: 500,
        free: 400,
    };
    let things = [
        SharedThing::Keys,
        SharedThing::Versions,
        SharedThing::DataKeys,
        SharedThing::Aliases,
        SharedThing::ImportJobs,
        SharedThing::Rules,
        SharedThing::Memory,
    ];
    things.map(full).into()
}

/// Refusals that were added with labels and aliases, or later.
pub(crate) fn finding_refusals() -> Vec<Refusal> {
    let limit = |what| Refusal::LimitReached { what, max: 32 };
    let (alias, key) = (
        KeyName::new("payments/pan").expect("a good name"),
        key_name(),
    );
    vec![
        Refusal::PermissionDenied(Permission::LabelKey.into()),
        Refusal::Malformed(Malformation::Labels),
        limit(LimitedThing::Labels),
        limit(LimitedThing::LabelBytes),
        Refusal::PermissionDenied(Permission::ManageAliases.into()),
        limit(LimitedThing::AliasesOfKey),
        Refusal::AliasNotFound(alias.clone()),
        Refusal::AliasExists {
            alias: alias.clone(),
            key: key.clone(),
        },
        Refusal::NamedByAlias {
            alias: alias.clone(),
            key: key.clone(),
        },
        Refusal::AliasKeyring {
            alias: alias.clone(),
            key: key.clone(),
        },
        Refusal::AliasPurpose {
            alias: alias.clone(),
            earlier: key.clone(),
            from: Purpose::Encrypt,
            key: key.clone(),
            to: Purpose::Sign,
        },
        Refusal::AliasMoved { alias, key },
        Refusal::ImportJobProtection {
            id: ImportJobId([17; 16]),
            protection: Protection::Hsm,
            asked: Protection::Software,
        },
        Refusal::NotJoined(missing()),
        Refusal::Unconfirmed(missing()),
        Refusal::ShareUnproved,
        limit(LimitedThing::Joined),
        Refusal::PermissionDenied(Permission::CorrectTime.into()),
        Refusal::TimeIsRight,
        Refusal::PermissionDenied(Permission::RaiseLevel.into()),
        Refusal::AboveLevel {
            needs: Level::FIRST.next(),
            level: Level::FIRST,
        },
        Refusal::NotNextLevel {
            asked: Level::FIRST,
            level: Level::FIRST,
        },
        Refusal::PermissionDenied(Permission::ForgetPersonalData.into()),
        Refusal::Malformed(Malformation::ForgottenRecords),
        Refusal::RecordNotFound {
            record: AuditSequence(300),
            size: 300,
        },
    ]
}

pub(crate) fn missing() -> Missing {
    Missing::of(&CUSTODIANS.map(principal)).expect("there are two")
}
