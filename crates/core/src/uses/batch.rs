//! [`UseBatch`]: the use records that a node commits with one log entry. Uses with the same caller, key and
//! operation share these fields.

use super::UseRecord;
use crate::codec;
use crate::context::EncryptionContext;
use crate::ids::RequestId;
use crate::limits::{PATTERNS_COMPARED_MAX, RECORDS_PER_BATCH_MAX};
use serde::{Deserialize, Serialize};
use std::mem::{swap, take};
use std::ops::Range;

/// Identifies a batch, so that a batch that is proposed twice counts only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BatchId {
    /// A random number for each start of the node. It is never used again, and a later number may be smaller.
    pub incarnation: u64,
    /// Counted by the node from 0.
    pub sequence: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UseBatch {
    pub id: BatchId,
    /// Records without the fields of [`Use`].
    patterns: Vec<UseRecord>,
    uses: Vec<Use>,
}

/// The fields in which uses usually differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Use {
    /// A place in [`UseBatch::patterns`].
    pattern: usize,
    request: RequestId,
    attempt: u32,
    context: EncryptionContext,
    destination_context: EncryptionContext,
}

impl Use {
    fn swap_fields(&mut self, record: &mut UseRecord) {
        swap(&mut self.request, &mut record.request);
        swap(&mut self.attempt, &mut record.attempt);
        swap(&mut self.context, &mut record.context);
        swap(
            &mut self.destination_context,
            &mut record.destination_context,
        );
    }
}

impl UseBatch {
    /// `apply` refuses a batch with more than [`RECORDS_PER_BATCH_MAX`] records.
    pub fn new(id: BatchId, records: impl IntoIterator<Item = UseRecord>) -> Self {
        let mut patterns = Vec::new();
        let split = |mut record: UseRecord| Use {
            request: take(&mut record.request),
            attempt: take(&mut record.attempt),
            context: take(&mut record.context),
            destination_context: take(&mut record.destination_context),
            pattern: find_or_add(&mut patterns, record),
        };
        let uses = records.into_iter().map(split).collect();
        Self { id, patterns, uses }
    }

    pub fn records(&self) -> Vec<UseRecord> {
        let mut records = Vec::with_capacity(self.len());
        self.clone()
            .visit(0..self.len(), |record, _| records.push(record.clone()));
        records
    }

    pub(crate) fn patterns(&self) -> &[UseRecord] {
        &self.patterns
    }

    /// Only a faulty node sends a batch that is not well formed.
    pub(crate) fn is_well_formed(&self) -> bool {
        let is_pattern =
            |it: &UseRecord| it.context.is_empty() && it.destination_context.is_empty();
        self.uses.len() <= RECORDS_PER_BATCH_MAX
            && self.patterns.iter().all(is_pattern)
            && self.uses.iter().all(|it| it.pattern < self.patterns.len())
    }

    pub(crate) fn len(&self) -> usize {
        self.uses.len()
    }

    /// The record `first`, and those right after it that belong to the same call.
    pub(crate) fn call_from(&self, first: usize) -> Range<usize> {
        let mut calls = self
            .uses
            .get(first..)
            .unwrap_or_default()
            .iter()
            .map(|one| {
                let principal = self
                    .patterns
                    .get(one.pattern)
                    .map(|record| &record.principal);
                (one.request, one.attempt, principal)
            });
        let own = calls.next();
        let others = calls.take_while(|call| Some(*call) == own).count();
        first..first.saturating_add(others).saturating_add(1)
    }

    /// Calls `each` with these records, in order, and with the place of each one's pattern. Copies no pattern.
    pub(crate) fn visit(&mut self, records: Range<usize>, mut each: impl FnMut(&UseRecord, usize)) {
        for one in self.uses.get_mut(records).unwrap_or_default() {
            if let Some(record) = self.patterns.get_mut(one.pattern) {
                one.swap_fields(record);
                each(record, one.pattern);
                one.swap_fields(record);
            }
        }
    }

    /// Distinguishes two batches with the same id. The command's `seed` is part of the digest: otherwise, somebody could
    /// guess personal data from the remembered digest.
    pub(crate) fn digest(&self, seed: &[u8; 32]) -> [u8; 16] {
        codec::digest(&(seed, &self.patterns, &self.uses))
    }
}

fn find_or_add(patterns: &mut Vec<UseRecord>, pattern: UseRecord) -> usize {
    let mut newest = patterns
        .iter()
        .enumerate()
        .rev()
        .take(PATTERNS_COMPARED_MAX);
    if let Some((place, _)) = newest.find(|(_, it)| **it == pattern) {
        return place;
    }
    let place = patterns.len();
    patterns.push(pattern);
    place
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Authentication, Later, Operation, PrincipalName};
    use proptest::prelude::*;

    const ID: BatchId = BatchId {
        incarnation: 1,
        sequence: 2,
    };

    fn record((caller, request, has_context): (u8, u8, bool)) -> UseRecord {
        let context = |name: &str| {
            let pair = has_context.then(|| (name.to_owned(), request.to_string()));
            EncryptionContext::new(pair.into_iter().collect()).unwrap()
        };
        UseRecord {
            request: RequestId([request; 16]),
            attempt: u32::from(request % 3),
            principal: PrincipalName::new("ann").unwrap(),
            authentication: Authentication::Certificate([caller; 32]),
            source: "10.0.0.1:40000".to_owned(),
            operation: Operation::ReEncrypt,
            key: None,
            destination: None,
            data_key: None,
            context: context("from"),
            destination_context: context("to"),
            aad_replaced: false,
            count: 1,
            refusal: None,
            exported_to: None,
            holds: None,
            later: Later::default(),
        }
    }

    proptest! {
        #[test]
        fn records_come_back_as_they_were(uses in prop::collection::vec((0_u8..50, any::<u8>(), any::<bool>()), 0..200)) {
            let records: Vec<_> = uses.into_iter().map(record).collect();
            let batch: UseBatch = codec::decode(&codec::encode(&UseBatch::new(ID, records.clone())))?;
            prop_assert!(batch.is_well_formed());
            prop_assert_eq!(batch.records(), records);
        }
    }

    #[test]
    fn another_use_of_the_same_caller_takes_twenty_bytes() {
        let bytes = |count| {
            let records = (0..count).map(|request| record((request % 8, request, false)));
            codec::encoded_bytes(&UseBatch::new(ID, records))
        };
        assert_eq!(bytes(108) - bytes(8), 100 * 20);
    }

    #[test]
    fn a_use_without_its_pattern_is_noticed() {
        let mut batch = UseBatch::new(ID, [record((0, 0, false))]);
        batch.uses[0].pattern = 1;
        assert!(!batch.is_well_formed());
    }
}
