//! Ties the log of a region to the roots in its home's log.

use super::log::{log_at, path_of, prove};
use crate::error::Error;
use crate::limits::PROOFS_PER_CALL;
use conclave_backup::Trust;
use conclave_client::{Client, ClientError, v1};
use conclave_core::audit::details::RegionRoot;
use conclave_core::audit::{AuditTree, root_by_path};
use conclave_core::{AuditOperation, AuditRecord};
use conclave_crypto::succession::verify_checkpoint;
use conclave_proto::{Reason, store};
use prost::Message as _;

pub(super) const BAD_PROOF: ClientError = ClientError::BadAnswer {
    what: "a proof of the audit log is not valid",
};

/// A region, as its home knows it, and a client that calls it.
pub struct Region<'a> {
    pub(super) link: &'a v1::Region,
    pub(super) client: Client,
    /// The number of records in its log.
    size: u64,
}

/// Returns the regions that can have used keys of home.
pub async fn links(home: &Client) -> Result<Vec<v1::Region>, ClientError> {
    let mut links = home.get_regions(v1::GetRegionsRequest {}).await?.regions;
    links.retain(|link| link.state() != v1::RegionState::Proposed);
    Ok(links)
}

/// Returns what a record of home says of a region's log. `None` for all other records.
pub fn root_in(record: &AuditRecord) -> Option<RegionRoot> {
    let is_root = record.known_operation() == Ok(AuditOperation::RegionRoot);
    is_root.then(|| record.read().ok())?
}

impl<'a> Region<'a> {
    /// Finds the region that `client` calls. `profile` names the client in errors.
    pub async fn open(
        client: Client,
        profile: &str,
        links: &'a [v1::Region],
    ) -> Result<Self, Error> {
        let root = match client.audit_root(v1::AuditRootRequest::default()).await {
            Err(error) if error.reason() == Reason::AskHome => {
                return Err(Error::Usage {
                    problem: format!(
                        "the profile '{profile}' is a caller of home, who cannot read a region's log"
                    ),
                    remedy: "name the profile of an auditor of the region itself",
                });
            }
            root => root?,
        };
        let link = links
            .iter()
            .find(|link| link.audit_verifier_key == root.verifier_key);
        let link = link.ok_or_else(|| Error::Usage {
            problem: format!("the profile '{profile}' calls no region of this cluster"),
            remedy: "run the command at home, and name the profile of an auditor of the region itself",
        })?;
        Ok(Self {
            link,
            client,
            size: root.size,
        })
    }

    /// Fails unless the records are those of the log that the region has last shown to home, as far as this log goes.
    pub(super) async fn check(&self, entries: &[v1::AuditEntry]) -> Result<(), Error> {
        if self.link.audit_checkpoint.is_empty() {
            return Ok(());
        }
        let log = self.log_of(&self.link.audit_checkpoint).await?;
        let covered: Vec<_> = entries
            .iter()
            .filter(|entry| entry.sequence < log.size())
            .collect();
        for listed in covered.chunks(PROOFS_PER_CALL) {
            let sequences = listed.iter().map(|entry| entry.sequence).collect();
            let proofs = prove(&self.client, sequences).await?;
            let is_proved = |entry: &&v1::AuditEntry| {
                let is_it = |proved: &v1::AuditEntry| {
                    (proved.sequence, &proved.leaf) == (entry.sequence, &entry.leaf)
                };
                let proof = proofs
                    .records
                    .iter()
                    .find(|proof| proof.entry.as_ref().is_some_and(is_it));
                proof.is_some_and(|proof| path_in(&log, proof).is_some()) && shows_its_leaf(entry)
            };
            if !listed.iter().all(is_proved) {
                return Err(BAD_PROOF.into());
            }
        }
        Ok(())
    }

    /// Returns the proof of home's record with the region's root, and the proofs of the records under this root.
    pub async fn prove(
        &self,
        home: &Client,
        records: Vec<u64>,
    ) -> Result<[v1::RecordProofs; 2], Error> {
        let v1::Region {
            name,
            audit_records,
            audit_root_record,
            ..
        } = self.link;
        if let Some(record) = records.iter().find(|record| *record >= audit_records) {
            return Err(Error::NothingDone {
                problem: format!(
                    "home's log covers the first {audit_records} records of region {name}, and not record {record}"
                ),
                remedy: "home records a new root within about fifteen seconds, unless the region is cut off",
            });
        }
        let of_home = prove(home, vec![*audit_root_record]).await?;
        let leaf = of_home
            .records
            .first()
            .and_then(|proof| proof.entry.as_ref());
        let root =
            leaf.and_then(|entry| root_in(&AuditRecord::decode(entry.leaf.as_slice()).ok()?));
        let checkpoint = root.ok_or(BAD_PROOF)?.checkpoint;
        let log = self.log_of(&checkpoint).await?;
        let mut of_region = prove(&self.client, records).await?;
        for proof in &mut of_region.records {
            proof.path = path_in(&log, proof).ok_or(BAD_PROOF)?;
        }
        Ok([
            of_home,
            v1::RecordProofs {
                checkpoint,
                ..of_region
            },
        ])
    }

    async fn log_of(&self, checkpoint: &str) -> Result<AuditTree, Error> {
        let v1::Region {
            name,
            audit_verifier_key: key,
            ..
        } = self.link;
        let (size, root) = verify_checkpoint(key, checkpoint).map_err(|_| BAD_PROOF)?;
        if (1..=self.size).contains(&size) {
            let log = log_at(&self.client, &Trust::new(key)?, size).await?;
            if log.root() == root {
                return Ok(log);
            }
        }
        Err(Error::Nodes {
            problem: format!(
                "the log of region {name} does not begin with the {size} records that it has shown to home"
            ),
            remedy: "unless a restore of the region has lost these records, call the security officer",
        })
    }
}

/// Whether the decoded record is that of the leaf. A node adds the personal data to the decoded record.
fn shows_its_leaf(entry: &v1::AuditEntry) -> bool {
    let bare = |mut record: store::v1::AuditRecord| {
        record.source_address.clear();
        record.context.clear();
        record
    };
    let leaf = store::v1::AuditRecord::decode(entry.leaf.as_slice()).ok();
    leaf.map(bare) == entry.record.clone().map(bare)
}

/// Returns the path of a record in an earlier state of its log.
fn path_in(log: &AuditTree, proof: &v1::RecordProof) -> Option<Vec<Vec<u8>>> {
    let (entry, longer) = (proof.entry.as_ref()?, path_of(proof)?);
    let path = log.path_from(entry.sequence, &longer)?;
    let is_right = root_by_path(&entry.leaf, entry.sequence, log.size(), &path)? == log.root();
    is_right.then(|| path.iter().map(|hash| hash.to_vec()).collect())
}
