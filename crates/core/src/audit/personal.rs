//! The parts of an audit record that can be personal data. They are stored beside the leaf, which has only their hash. So
//! they can be forgotten without breaking a proof (docs/adr/0025).

use super::fields::Fields;
use crate::context::EncryptionContext;
use crate::ids::AuditSequence;
use crate::run::EncodedRun;
use sha2::{Digest, Sha256};

/// Adds a record's `conclave.store.v1.PersonalData` to a run, and returns it. `None` if all fields are empty.
///
/// `seed` is the command's. Each record gets its own salt, so that the salts that remain say nothing about a forgotten one.
pub(crate) fn push_personal_data<'a>(
    run: &'a mut EncodedRun,
    (seed, record): (&[u8; 32], AuditSequence),
    source: &str,
    [context, destination_context]: [&EncryptionContext; 2],
) -> Option<&'a [u8]> {
    if source.is_empty() && context.is_empty() && destination_context.is_empty() {
        return None;
    }
    let salt = Sha256::new()
        .chain_update(seed)
        .chain_update(record.0.to_be_bytes())
        .finalize();
    Some(run.push_with(record, |bytes| {
        let mut message = Fields(bytes);
        message.bytes(1, &salt);
        message.text(2, source);
        for (name, value) in context.iter() {
            message.pair(3, name, value);
        }
        for (name, value) in destination_context.iter() {
            message.pair(4, name, value);
        }
    }))
}

/// The row that replaces forgotten personal data. It names the record of the request, so that readers can tell forgotten data
/// from data that somebody removed from a disk.
pub(crate) fn forgotten_mark(request: AuditSequence) -> Vec<u8> {
    [[MARK].as_slice(), &request.0.to_be_bytes()].concat()
}

/// The record of the request, if this row of [`crate::Table::PersonalData`] says that the data was forgotten.
pub fn forgotten_by(row: &[u8]) -> Option<AuditSequence> {
    let request = row.strip_prefix(&[MARK])?.first_chunk()?;
    Some(AuditSequence(u64::from_be_bytes(*request)))
}

/// No protobuf message begins with this byte.
const MARK: u8 = 0;

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use prost::Message as _;
    use std::collections::BTreeMap;

    /// The message in `proto/conclave/store/v1/audit.proto`.
    #[derive(Clone, PartialEq, prost::Message)]
    struct Published {
        #[prost(bytes = "vec", tag = "1")]
        salt: Vec<u8>,
        #[prost(string, tag = "2")]
        source_address: String,
        #[prost(btree_map = "string, string", tag = "3")]
        context: BTreeMap<String, String>,
        #[prost(btree_map = "string, string", tag = "4")]
        destination_context: BTreeMap<String, String>,
    }

    fn context() -> impl Strategy<Value = EncryptionContext> {
        let pairs = prop::collection::btree_map("[a-z]{1,9}", "[a-zé]{0,200}", 0..5);
        pairs.prop_map(|pairs| EncryptionContext::new(pairs).unwrap())
    }

    proptest! {
        #[test]
        fn a_record_has_the_published_message(
            seed in any::<[u8; 32]>(),
            sequence in any::<u64>(),
            source in "[0-9.:]{0,20}",
            contexts in (context(), context()),
        ) {
            let (context, destination_context) = &contexts;
            let (mut run, record) = (EncodedRun::default(), AuditSequence(sequence));
            let written = push_personal_data(&mut run, (&seed, record), &source, [context, destination_context]);
            let is_empty = source.is_empty() && context.is_empty() && destination_context.is_empty();
            prop_assert_eq!(written.is_none(), is_empty);
            let expected = Published {
                salt: conclave_types::sha256(&[&seed[..], &sequence.to_be_bytes()].concat()).to_vec(),
                source_address: source,
                context: context.clone().into(),
                destination_context: destination_context.clone().into(),
            };
            prop_assert!(written.is_none_or(|written| written == expected.encode_to_vec()));
        }
    }
}
