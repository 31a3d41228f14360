//! Ties the log of a region to the roots in its home's log.

use crate::commands::backup::checkpoint::log_at;
use crate::error::CliError;
use crate::limits::PROOFS_PER_CALL;
use crate::session::Session;
use conclave_backup::Trust;
use conclave_client::{Client, ClientError, v1};
use conclave_core::audit::details::RegionRoot;
use conclave_core::audit::{AuditTree, Hash, root_by_path};
use conclave_core::{AuditOperation, AuditRecord};
use conclave_crypto::succession::verify_checkpoint;
use conclave_proto::{Reason, store};
use prost::Message as _;

const BAD_PROOF: ClientError = ClientError::BadAnswer {
    what: "a proof of the audit log is not valid",
};

/// A region, as its home knows it, and a client that calls it.
pub(super) struct Region<'a> {
    pub(super) link: &'a v1::Region,
    pub(super) client: Client,
    /// The number of records in its log.
    size: u64,
}

/// The regions that can have used keys of home.
pub(super) async fn links(home: &Client) -> Result<Vec<v1::Region>, ClientError> {
    let mut links = home.get_regions(v1::GetRegionsRequest {}).await?.regions;
    links.retain(|it| it.state() != v1::RegionState::Proposed);
    Ok(links)
}

/// What a record of home says of a region's log. `None` for all other records.
pub(crate) fn root_in(record: &AuditRecord) -> Option<RegionRoot> {
    let is_root = record.known_operation() == Ok(AuditOperation::RegionRoot);
    is_root.then(|| record.read().ok())?
}

impl<'a> Region<'a> {
    pub(super) async fn open(
        session: &Session,
        profile: &str,
        links: &'a [v1::Region],
    ) -> Result<Self, CliError> {
        let client = session.with_profile(Some(profile)).client()?;
        let root = match client.audit_root(v1::AuditRootRequest::default()).await {
            Err(error) if error.reason() == Reason::AskHome => {
                return Err(CliError::Usage {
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
            .find(|it| it.audit_verifier_key == root.verifier_key);
        let link = link.ok_or_else(|| CliError::Usage {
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
    pub(super) async fn check(&self, entries: &[v1::AuditEntry]) -> Result<(), CliError> {
        if self.link.audit_checkpoint.is_empty() {
            return Ok(());
        }
        let log = self.log_of(&self.link.audit_checkpoint).await?;
        let covered: Vec<_> = entries
            .iter()
            .filter(|it| it.sequence < log.size())
            .collect();
        for listed in covered.chunks(PROOFS_PER_CALL) {
            let proofs = self
                .client
                .prove_records(request(listed.iter().map(|it| it.sequence).collect()))
                .await?;
            let is_proved = |entry: &&v1::AuditEntry| {
                let is_it =
                    |it: &v1::AuditEntry| (it.sequence, &it.leaf) == (entry.sequence, &entry.leaf);
                let proof = proofs
                    .records
                    .iter()
                    .find(|it| it.entry.as_ref().is_some_and(is_it));
                proof.is_some_and(|it| path_in(&log, it).is_some()) && shows_its_leaf(entry)
            };
            if !listed.iter().all(is_proved) {
                return Err(BAD_PROOF.into());
            }
        }
        Ok(())
    }

    /// The proof of home's record with the region's root, and the proofs of the records under this root.
    pub(super) async fn prove(
        &self,
        home: &Client,
        records: Vec<u64>,
    ) -> Result<[v1::RecordProofs; 2], CliError> {
        let v1::Region {
            name,
            audit_records,
            audit_root_record,
            ..
        } = self.link;
        if let Some(record) = records.iter().find(|it| *it >= audit_records) {
            return Err(CliError::NothingDone {
                problem: format!(
                    "home's log covers the first {audit_records} records of region {name}, and not record {record}"
                ),
                remedy: "home records a new root within about fifteen seconds, unless the region is cut off",
            });
        }
        let of_home = home
            .prove_records(request(vec![*audit_root_record]))
            .await?;
        let leaf = of_home.records.first().and_then(|it| it.entry.as_ref());
        let root = leaf.and_then(|it| root_in(&AuditRecord::decode(it.leaf.as_slice()).ok()?));
        let checkpoint = root.ok_or(BAD_PROOF)?.checkpoint;
        let log = self.log_of(&checkpoint).await?;
        let mut of_region = self.client.prove_records(request(records)).await?;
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

    async fn log_of(&self, checkpoint: &str) -> Result<AuditTree, CliError> {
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
        Err(CliError::Nodes {
            problem: format!(
                "the log of region {name} does not begin with the {size} records that it has shown to home"
            ),
            remedy: "unless a restore of the region has lost these records, call the security officer",
        })
    }
}

/// A node adds the personal data to the decoded record.
fn shows_its_leaf(entry: &v1::AuditEntry) -> bool {
    let bare = |mut record: store::v1::AuditRecord| {
        record.source_address.clear();
        record.context.clear();
        record
    };
    let leaf = store::v1::AuditRecord::decode(entry.leaf.as_slice()).ok();
    leaf.map(bare) == entry.record.clone().map(bare)
}

fn request(sequences: Vec<u64>) -> v1::ProveRecordsRequest {
    v1::ProveRecordsRequest {
        sequences,
        ..Default::default()
    }
}

/// The path of a record in an earlier state of its log.
fn path_in(log: &AuditTree, proof: &v1::RecordProof) -> Option<Vec<Vec<u8>>> {
    let hashes = proof.path.iter().map(|it| it.as_slice().try_into().ok());
    let (entry, longer) = (
        proof.entry.as_ref()?,
        hashes.collect::<Option<Vec<Hash>>>()?,
    );
    let path = log.path_from(entry.sequence, &longer)?;
    let is_right = root_by_path(&entry.leaf, entry.sequence, log.size(), &path)? == log.root();
    is_right.then(|| path.iter().map(|it| it.to_vec()).collect())
}
