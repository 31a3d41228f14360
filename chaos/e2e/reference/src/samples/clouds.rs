//! One sample of each refusal about clouds.

use super::{VERSION, name};
use conclave_core::refusal::CloudRefusal;
use conclave_core::{Algorithm, KeyName, Permission};

pub(super) fn target() -> KeyName {
    name("payments/aws")
}

pub(super) fn next_of_clouds(after: &CloudRefusal) -> Option<CloudRefusal> {
    use CloudRefusal as It;
    let (key, target) = (name("payments/card-pan"), target());
    Some(match after {
        It::NoTarget(_) => It::NoCopy { key, target },
        It::NoCopy { .. } => It::Malformed("a prefix has only letters, digits and '-'".to_owned()),
        It::Malformed(_) => It::OtherPlace(target),
        It::OtherPlace(_) => It::Changed(target),
        It::Changed(_) => It::InventoryOnly(target),
        It::InventoryOnly(_) => It::OtherKeyring {
            key,
            target: name("orders/aws"),
        },
        It::OtherKeyring { .. } => It::Algorithm {
            target,
            algorithm: Algorithm::Ed25519,
        },
        It::Algorithm { .. } => It::NotExportable(key),
        It::NotExportable(_) => It::NotActive(key),
        It::NotActive(_) => It::LongName("conclave-a-very-long-name".to_owned()),
        It::LongName(_) => It::NameTaken {
            name: "conclave-card-pan".to_owned(),
            other: name("payments/card.pan"),
        },
        It::NameTaken { .. } => It::Unguarded(Permission::ExportKey),
        It::Unguarded(_) => It::Version {
            version: VERSION,
            why: "Azure deletes only whole keys".to_owned(),
        },
        It::Version { .. } => It::CopyLeft { key, target },
        It::CopyLeft { .. } => It::Lost {
            key,
            versions: [VERSION].into(),
        },
        It::Lost { .. } => return None,
    })
}
