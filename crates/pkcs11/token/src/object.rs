//! [`Object`]: what a program sees of a key version.

use crate::certificate;
use crate::cluster::Cluster;
use crate::error::Result;
use crate::mechanism::Kind;
use crate::naming::{ID_LABEL, came_unnamed};
use crate::version::Version;
use conclave_client::v1::{self, KeyState};
use cryptoki_sys::{self as ck, CK_ATTRIBUTE_TYPE, CK_OBJECT_CLASS};
use std::sync::{Arc, OnceLock};

/// Attributes with their values, in the bytes of C.
pub type Template<'a> = [(CK_ATTRIBUTE_TYPE, &'a [u8])];

pub(crate) fn value_in<'a>(template: &Template<'a>, name: CK_ATTRIBUTE_TYPE) -> Option<&'a [u8]> {
    template.iter().find(|it| it.0 == name).map(|it| it.1)
}

pub(crate) fn is_true(template: &Template<'_>, name: CK_ATTRIBUTE_TYPE) -> bool {
    value_in(template, name).is_some_and(|it| it != [0])
}

#[derive(Clone)]
pub(crate) struct Object {
    pub(crate) version: Arc<Version>,
    pub(crate) class: Class,
    /// Ends with the session that has made it.
    pub(crate) is_temporary: bool,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Class {
    Secret,
    Private,
    Public,
    /// In DER.
    Certificate(Arc<[u8]>),
    /// The certificate of an issuer, in DER. The version only says which key has it in its labels.
    Authority(Arc<[u8]>),
}

impl Class {
    pub(crate) fn number(&self) -> CK_OBJECT_CLASS {
        match self {
            Self::Secret => ck::CKO_SECRET_KEY,
            Self::Private => ck::CKO_PRIVATE_KEY,
            Self::Public => ck::CKO_PUBLIC_KEY,
            Self::Certificate(_) | Self::Authority(_) => ck::CKO_CERTIFICATE,
        }
    }
}

impl Object {
    /// False for a certificate with another public key. A caller with the act `label` can store such a certificate, and `ssh` would then
    /// list its public key as a key of the token.
    pub(crate) fn is_genuine(&self, cluster: &Cluster) -> Result<bool> {
        let Class::Certificate(der) = &self.class else {
            return Ok(true);
        };
        Ok(certificate::public_key(der)? == self.version.public_key(cluster)?)
    }

    /// Leaves out versions that have no material, wait for a backup, or are out of use for good. The cluster decides about the others at each use.
    pub(crate) fn all_of(key: &v1::Key) -> Vec<Self> {
        use KeyState::{Deactivated, DestroyScheduled, Destroyed, PreActive};
        let lives = |state| !matches!(state, Deactivated | DestroyScheduled | Destroyed);
        let Some(kind) = Kind::of(key.algorithm()).filter(|_| lives(key.state())) else {
            return Vec::new();
        };
        let version = |number: u32, is_imported| Version {
            key: key.name.clone(),
            number,
            kind,
            id: [&key.key_id[..], &number.to_be_bytes()].concat(),
            chosen_id: key
                .labels
                .get(ID_LABEL)
                .filter(|_| number == 1)
                .and_then(|it| certificate::decode(it)),
            alias: key
                .aliases
                .first()
                .filter(|_| came_unnamed(&key.name))
                .cloned(),
            is_primary: [0, key.primary_version].contains(&number),
            is_imported,
            is_exportable: key.exportable,
            public_key: OnceLock::new(),
        };
        // The newest first, because many programs take the first object that they find.
        let versions = key.versions.iter().rev();
        let versions = versions
            .filter(|it| lives(it.state()) && it.state() != PreActive && !it.lacks_material);
        let versions = if let Kind::Cipher { .. } = kind {
            vec![version(0, versions.clone().any(|it| it.imported))]
        } else {
            versions.map(|it| version(it.number, it.imported)).collect()
        };
        let mut authorities = certificate::authorities_of(key).map(Class::Authority);
        let objects = versions.into_iter().map(Arc::new).flat_map(|version| {
            let classes = if kind.is_secret() {
                vec![Class::Secret]
            } else {
                let certificate = certificate::of(key, version.number).map(Class::Certificate);
                [Class::Private, Class::Public]
                    .into_iter()
                    .chain(certificate)
                    .chain(&mut authorities)
                    .collect()
            };
            classes.into_iter().map(move |class| Self {
                version: version.clone(),
                class,
                is_temporary: false,
            })
        });
        objects.collect()
    }
}
