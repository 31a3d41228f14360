//! Proofs that records are in the audit log.

use super::entries::{self, damaged};
use crate::error::ServiceError;
use crate::limits::PROOFS_MAX;
use conclave_core::AuditSequence;
use conclave_core::audit::root_by_path;
use conclave_keystore::{LogToSign, Unsealed};
use conclave_proto::v1 as wire;
use conclave_raft::Replica;

/// Records with their proofs, under a checkpoint that is signed now.
pub(super) fn prove(
    signer: &Unsealed,
    replica: &Replica,
    records: &[AuditSequence],
) -> Result<wire::RecordProofs, ServiceError> {
    prove_in(signer, replica, replica.with_state(LogToSign::of), records)
}

/// Like [`prove`], for the log as it was when the caller looked.
pub(crate) fn prove_in(
    signer: &Unsealed,
    replica: &Replica,
    log: LogToSign,
    records: &[AuditSequence],
) -> Result<wire::RecordProofs, ServiceError> {
    let (size, root, succession) = (log.tree.size(), log.tree.root(), signer.succession(&log)?);
    if let Some(beyond) = records.iter().find(|record| record.0 >= size) {
        let rule =
            format!("the log has {size} records, numbered from 0: there is no record {beyond}");
        return Err(ServiceError::invalid("sequences", rule));
    }
    let proof = |record: &AuditSequence| {
        let entry = entries::read(replica, *record, 1)?.pop();
        let entry = entry.filter(|it| it.sequence == record.0);
        let entry = entry.ok_or_else(|| damaged(*record))?;
        let path = replica.inclusion_path(*record, size)?;
        // Never gives out a wrong proof: a verifier would think that the cluster lies.
        if root_by_path(&entry.leaf, record.0, size, &path) != Some(root) {
            return Err(damaged(*record));
        }
        Ok(wire::RecordProof {
            entry: Some(entry),
            path: path.iter().map(|hash| hash.to_vec()).collect(),
        })
    };
    Ok(wire::RecordProofs {
        records: records.iter().map(proof).collect::<Result<_, _>>()?,
        size,
        checkpoint: signer.checkpoint(size, &root),
        verifier_key: log.verifier_key,
        succession,
    })
}

pub(super) fn records(asked: &[u64]) -> Result<Vec<AuditSequence>, ServiceError> {
    if asked.is_empty() || asked.len() > PROOFS_MAX {
        let count = asked.len();
        let rule = format!("one call can prove 1 to {PROOFS_MAX} records, not {count}");
        return Err(ServiceError::invalid("sequences", rule));
    }
    Ok(asked.iter().copied().map(AuditSequence).collect())
}
