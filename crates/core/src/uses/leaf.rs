//! Makes the audit record of a use.

use super::{UseRecord, UsedKey};
use crate::audit::{Fields, words_for};
use crate::ids::{NodeId, TimeMs};
use crate::level::{Feature, Level};
use crate::names::KeyName;
use conclave_record::details::Export;
use conclave_record::{AuditOutcome, Details};

/// Adds the leaf of a use to a buffer, with the same bytes as [`crate::AuditRecord::to_leaf`]. Nearly all records are uses, so this function
/// avoids copying their texts.
pub(crate) fn write_use_leaf(
    bytes: &mut Vec<u8>,
    sequence: u64,
    time: TimeMs,
    node: NodeId,
    (it, authentication): (&UseRecord, &str),
    personal_data_hash: &[u8],
    level: Level,
) {
    let outcome = match it.refusal {
        None => AuditOutcome::Allowed,
        Some(refusal) if refusal.is_denial() => AuditOutcome::Denied,
        Some(_) => AuditOutcome::Failed,
    };
    let (key, destination) = (it.key.as_ref(), it.destination.as_ref());
    let version =
        |used: Option<&UsedKey>| used.and_then(|used| used.version).map_or(0, |v| v.0.into());
    let id = key.and_then(|used| used.id);
    let mut leaf = Fields(bytes);
    leaf.number(1, sequence);
    leaf.number(2, time.0);
    leaf.number(3, node.0);
    leaf.bytes(4, it.request.as_bytes());
    leaf.number(5, it.attempt.into());
    leaf.text(6, it.principal.as_str());
    leaf.text(7, authentication);
    leaf.text(9, it.operation.as_str());
    leaf.text(10, key.map_or("", |used| used.name.as_str()));
    leaf.bytes(11, id.as_ref().map_or(&[], |id| id.as_bytes().as_slice()));
    leaf.number(12, version(key));
    leaf.number(14, it.count.into());
    leaf.number(15, outcome as u64);
    leaf.text(
        16,
        it.refusal.map_or("", |refusal| refusal.reason().as_str()),
    );
    leaf.number(17, key.map_or(0, |used| used.revision.0));
    leaf.number(18, key.map_or(0, |used| used.access_revision.0));
    let words = words_for(outcome, it.count);
    let export = (it.later.target.as_ref()).map(|target| {
        let target = target.to_string();
        Details::from(Export { target })
    });
    match &export {
        None => leaf.text(19, &words),
        Some(export) => leaf.text(19, format!("{export}; {words}").trim_end_matches("; ")),
    }
    leaf.text(20, destination.map_or("", |used| used.name.as_str()));
    leaf.number(21, version(destination));
    let data_key = it.data_key.as_ref().map(|it| it.id());
    let data_key = data_key.as_ref();
    leaf.bytes(22, data_key.map_or(&[], |id| id.as_bytes().as_slice()));
    let alias = |used: Option<&UsedKey>| used.and_then(|used| used.alias.clone());
    leaf.text(23, alias(key).as_ref().map_or("", KeyName::as_str));
    leaf.text(24, alias(destination).as_ref().map_or("", KeyName::as_str));
    leaf.number(27, it.aad_replaced.into());
    leaf.bytes(28, it.authentication.id());
    leaf.bytes(30, it.exported_to.as_ref().map_or(&[], |it| it.as_slice()));
    leaf.bytes(31, personal_data_hash);
    if let Some(export) = export.filter(|_| level.has(Feature::TypedAuditDetails)) {
        export.encode(leaf.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::AuditRecord;
    use crate::codec::Later;
    use crate::context::EncryptionContext;
    use crate::ids::{DataKeyId, KeyId, RequestId, Revision, VersionNumber};
    use crate::keys::DataKeyUse;
    use crate::names::PrincipalName;
    use crate::refusal::UseRefusal;
    use crate::rules::Authentication;
    use crate::uses::Operation;
    use proptest::prelude::*;

    /// Builds the full [`AuditRecord`] of a use, to compare its bytes with those of [`write_use_leaf`].
    fn long_way(
        sequence: u64,
        time: TimeMs,
        node: NodeId,
        it: &UseRecord,
        personal_data_hash: &[u8],
    ) -> AuditRecord {
        let outcome = match it.refusal {
            None => AuditOutcome::Allowed,
            Some(refusal) if refusal.is_denial() => AuditOutcome::Denied,
            Some(_) => AuditOutcome::Failed,
        };
        let name = |used: &Option<UsedKey>| used.as_ref().map(|it| it.name.to_string());
        let version = |used: &Option<UsedKey>| used.as_ref().and_then(|it| it.version);
        let id = it.key.as_ref().and_then(|used| used.id);
        let alias = |used: &Option<UsedKey>| {
            let alias = used.as_ref().and_then(|it| it.alias.as_ref());
            alias.map_or_default(ToString::to_string)
        };
        AuditRecord {
            sequence,
            time_ms: time.0,
            node_id: node.0,
            request_id: it.request.as_bytes().to_vec(),
            attempt: it.attempt,
            principal: it.principal.to_string(),
            authentication: "mtls".to_owned(),
            operation: it.operation.as_str().to_owned(),
            key: name(&it.key).unwrap_or_default(),
            key_id: id.map_or_default(|id| id.as_bytes().to_vec()),
            version: version(&it.key).map_or(0, |version| version.0),
            count: it.count,
            outcome: outcome.into(),
            reason: it
                .refusal
                .map_or("", |refusal| refusal.reason().as_str())
                .to_owned(),
            key_revision: it.key.as_ref().map_or(0, |used| used.revision.0),
            access_revision: it.key.as_ref().map_or(0, |used| used.access_revision.0),
            detail: words_for(outcome, it.count),
            destination_key: name(&it.destination).unwrap_or_default(),
            destination_version: version(&it.destination).map_or(0, |version| version.0),
            data_key_id: it
                .data_key
                .as_ref()
                .map_or_default(|it| it.id().as_bytes().to_vec()),
            alias: alias(&it.key),
            destination_alias: alias(&it.destination),
            destruction_revision: 0,
            aad_replaced: it.aad_replaced,
            credential_id: it.authentication.id().to_vec(),
            created_key: None,
            exported_to: it.exported_to.map_or_default(Vec::from),
            personal_data_hash: personal_data_hash.to_vec(),
            forgotten_records: Vec::new(),
            ..AuditRecord::default()
        }
    }

    fn used() -> impl Strategy<Value = Option<UsedKey>> {
        let used = (
            "[a-z]{1,9}/[a-z]{1,63}",
            any::<Option<[u8; 16]>>(),
            any::<Option<u32>>(),
            any::<u64>(),
            prop::option::of("[a-z]{1,9}/[a-z]{1,9}"),
        );
        prop::option::of(
            used.prop_map(|(name, id, version, revision, alias)| UsedKey {
                name: KeyName::new(&name).unwrap(),
                id: id.map(KeyId),
                version: version.map(VersionNumber),
                revision: Revision(revision),
                alias: alias.map(|alias| KeyName::new(&alias).unwrap()),
                access_revision: Revision(revision / 2),
            }),
        )
    }

    fn record() -> impl Strategy<Value = UseRecord> {
        let refusal = prop::option::of(prop::sample::select(vec![
            UseRefusal::PermissionDenied,
            UseRefusal::CiphertextInvalid,
        ]));
        let operation = prop::sample::select(vec![Operation::Encrypt, Operation::ReEncrypt]);
        let numbers = (any::<[u8; 16]>(), any::<u32>(), any::<u32>());
        let texts = ("[a-z]{1,20}", "[0-9.:]{0,20}");
        let data_key = prop::option::of(any::<[u8; 16]>());
        let rest = (operation, used(), used(), refusal, data_key);
        (numbers, texts, rest).prop_map(|((request, attempt, count), (principal, source), rest)| {
            let (operation, key, destination, refusal, data_key) = rest;
            let data_key = data_key.map(|id| {
                let (id, revision) = (DataKeyId(id), Revision(1));
                Box::new(DataKeyUse::Of { id, revision })
            });
            UseRecord {
                holds: None,
                request: RequestId(request),
                attempt,
                principal: PrincipalName::new(&principal).unwrap(),
                authentication: Authentication::Certificate([7; 32]),
                source,
                operation,
                key,
                destination,
                data_key,
                context: EncryptionContext::default(),
                destination_context: EncryptionContext::default(),
                aad_replaced: attempt % 2 == 1,
                count,
                refusal,
                exported_to: (count % 2 == 1).then_some([8; 32]),
                later: Later::default(),
            }
        })
    }

    proptest! {
        #[test]
        fn a_use_has_the_leaf_of_its_record(
            it in record(),
            sequence in any::<u64>(),
            time in any::<u64>(),
            node in 0_u64..4,
            hash in prop::collection::vec(any::<u8>(), 0..33),
        ) {
            let (time, node) = (TimeMs(time), NodeId(node));
            let expected = long_way(sequence, time, node, &it, &hash).to_leaf();
            let mut leaf = Vec::new();
            write_use_leaf(&mut leaf, sequence, time, node, (&it, "mtls"), &hash, Level::NEWEST);
            prop_assert_eq!(leaf, expected);
        }
    }
}
