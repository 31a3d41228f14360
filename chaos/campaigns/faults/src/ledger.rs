//! The audit log as far as it was read. Nodes must have the same root for it later, so a log that changed is noticed.

use anyhow::{Context as _, Result, ensure};
use conclave_checker::evidence::Leaf;
use conclave_checker::merkle::{leaf_hash, root_of};
use conclave_client::Client;
use conclave_client::v1::{ListAuditRequest, ReadConsistency};
use std::collections::BTreeSet;

/// The largest page that the protocol allows.
const PAGE: u32 = 1_000;

#[derive(Clone, Default)]
pub(super) struct Ledger {
    leaves: Vec<Leaf>,
    hashes: Vec<[u8; 32]>,
    /// Principals and request ids of the requests that were allowed.
    done: BTreeSet<(String, Vec<u8>)>,
}

impl Ledger {
    /// Reads on, up to what is committed now. Fails if the log has a gap.
    pub(super) async fn read_on(&mut self, client: &Client) -> Result<()> {
        loop {
            let start = u64::try_from(self.leaves.len())?;
            let request = ListAuditRequest {
                keyring: String::new(),
                start,
                page_size: PAGE,
                newest: false,
                only_leaves: false,
                consistency: ReadConsistency::Linearizable.into(),
            };
            let page = client.list_audit(request).await.context("the audit log")?;
            if page.entries.is_empty() {
                return Ok(());
            }
            for entry in page.entries {
                let place = u64::try_from(self.leaves.len())?;
                ensure!(
                    entry.sequence == place,
                    "record {} is where {place} should be",
                    entry.sequence
                );
                self.push(Leaf::read(entry.leaf, None)?);
            }
        }
    }

    fn push(&mut self, leaf: Leaf) {
        self.hashes.push(leaf_hash(&leaf.bytes));
        if leaf.is_allowed() {
            let name = (
                leaf.record.principal.clone(),
                leaf.record.request_id.clone(),
            );
            self.done.insert(name);
        }
        self.leaves.push(leaf);
    }

    pub(super) fn size(&self) -> u64 {
        u64::try_from(self.leaves.len()).unwrap_or(u64::MAX)
    }

    /// The Merkle root over the first `size` records, or `None` if fewer were read.
    pub(super) fn root(&self, size: u64) -> Option<[u8; 32]> {
        self.hashes.get(..usize::try_from(size).ok()?).map(root_of)
    }

    /// Whether the log says that this request was done.
    pub(super) fn has_done(&self, principal: &str, request: &[u8]) -> bool {
        self.done
            .contains(&(principal.to_owned(), request.to_vec()))
    }

    pub(super) fn leaves(&self) -> &[Leaf] {
        &self.leaves
    }
}
