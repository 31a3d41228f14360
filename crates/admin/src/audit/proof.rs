//! Proofs of audit records: writes them as text, and verifies them or a whole archive without a cluster.

use super::quorum::{Quorum, Witnessed};
use super::regions::{BAD_PROOF, root_in};
use super::succession;
use crate::copies;
use crate::dialog::Dialog;
use crate::error::Error;
use conclave_backup::{Archive, read_checkpoint};
use conclave_client::proof::{Certified, ProofError, RecordProof};
use conclave_client::v1;
use conclave_core::AuditRecord;
use conclave_core::audit::Hash;
use conclave_core::audit::details::RegionRoot;
use conclave_core::places::Statement;
use conclave_crypto::CryptoError;
use conclave_crypto::succession::verify_checkpoint;
use conclave_input::{Input, Kind};
use prost::Message as _;
use std::collections::BTreeSet;
use std::path::Path;

/// What a file of proofs has proved.
pub struct VerifiedProofs<'a> {
    pub proved: Vec<Proved>,
    /// The destruction, if the records are a certificate of one.
    pub certified: Option<Certified>,
    /// The signed list of the places that had the destroyed material.
    pub statement: Option<Statement>,
    pub witnessed: Witnessed<'a>,
    pub rests_on_retired_key: bool,
}

pub struct Proved {
    pub entry: v1::AuditEntry,
    /// The number of records in the log that has this one.
    pub size: u64,
    pub region: Option<String>,
}

pub struct VerifiedArchive<'a> {
    pub size: u64,
    pub root: Hash,
    pub witnessed: Witnessed<'a>,
    pub rests_on_retired_key: bool,
}

/// Writes proofs in the format C2SP tlog-proof.
pub fn to_text(proofs: impl IntoIterator<Item = v1::RecordProofs>) -> Result<String, Error> {
    let proofs: Option<Vec<_>> = proofs.into_iter().map(RecordProof::of).collect();
    let proofs = proofs.ok_or(BAD_PROOF)?;
    let texts: Vec<_> = proofs.iter().flatten().map(ToString::to_string).collect();
    Ok(texts.join("\n"))
}

/// Verifies a file of proofs. If a retired key has signed one, its log must be the beginning of `archive`.
pub fn verify_file<'a>(
    path: &Path,
    verifier_key: &str,
    archive: Option<&str>,
    quorum: &Quorum<'a>,
    dialog: &dyn Dialog,
) -> Result<VerifiedProofs<'a>, Error> {
    let file = Input::read(path, Kind::PROOF)?.text();
    let refused = |why| refused(path, why);
    let proofs =
        RecordProof::parse(&file.map_err(Error::input("PROOF_INVALID"))?).map_err(refused)?;
    let open = |location| Archive::open(location, verifier_key);
    let archive = archive.map(open).transpose()?;
    let keys = archive.as_ref().map(|archive| archive.keys().to_string());
    let keys = keys.as_deref().unwrap_or(verifier_key);
    let (proved, mut witnessed) = (verify_all(&proofs, keys).map_err(refused)?, BTreeSet::new());
    let own = || {
        proofs
            .iter()
            .zip(&proved)
            .filter(|(_, proved)| proved.region.is_none())
    };
    let mut rests_on_retired_key = false;
    for (proof, _) in own() {
        witnessed.extend(quorum.check(proof.checkpoint())?);
        if succession::needs_later_root(keys, proof.checkpoint()) {
            rests_on_retired_key |=
                !succession::is_confirmed(proof.checkpoint(), archive.as_ref())?;
        }
    }
    if rests_on_retired_key {
        succession::warn(dialog, "add --archive, or ask the cluster for a new proof");
    }
    let records = own().filter_map(|(_, proved)| proved.entry.record.clone());
    let records: Vec<_> = records.collect();
    let certified = Certified::by(&records).ok();
    let first = own().next().filter(|_| certified.is_some());
    let listed = |own| copies::read(path, keys, |record| record == own, dialog);
    let statement = first.map(|(_, proved)| listed(proved.entry.sequence));
    let statement = statement.transpose()?.flatten();
    let statement = statement.and_then(|statements| statements.into_values().next());
    Ok(VerifiedProofs {
        proved,
        certified,
        statement,
        witnessed,
        rests_on_retired_key,
    })
}

/// Verifies all records of an archive. It must begin with the log of the `checkpoint` in a file.
pub fn verify_archive<'a>(
    location: &str,
    verifier_key: &str,
    checkpoint: Option<&Path>,
    quorum: &Quorum<'a>,
    dialog: &dyn Dialog,
) -> Result<VerifiedArchive<'a>, Error> {
    let archive = Archive::open(location, verifier_key)?;
    let witnessed = quorum.check(archive.checkpoint())?;
    archive.verify()?;
    if let Some(path) = checkpoint {
        let checkpoint = read_checkpoint(path).map_err(Error::input("ARCHIVE_FAILED"))?;
        let name = path.to_string_lossy();
        if !archive.begins_with(&checkpoint, &name)? {
            return Err(Error::Witness {
                problem: format!(
                    "the cluster has signed two histories: the archive does not begin with the log of {name}"
                ),
                remedy: "keep the archive and the checkpoint as evidence, and call the security officer",
            });
        }
    }
    let rests_on_retired_key = succession::needs_later_root(verifier_key, archive.checkpoint());
    if rests_on_retired_key {
        succession::warn(dialog, "run `conclave audit archive` again");
    }
    let (size, root) = (archive.size(), archive.root());
    Ok(VerifiedArchive {
        size,
        root,
        witnessed,
        rests_on_retired_key,
    })
}

/// Verifies each proof. A proved record with the root of a region's log vouches for the later proofs under this root.
fn verify_all(proofs: &[RecordProof], key: &str) -> Result<Vec<Proved>, ProofError> {
    let (mut all, mut roots) = (Vec::new(), Vec::<RegionRoot>::new());
    for proof in proofs {
        let is_under = |root: &&RegionRoot| {
            let signed = |checkpoint| verify_checkpoint(&root.verifier_key, checkpoint).ok();
            signed(&root.checkpoint).is_some_and(|log| Some(log) == signed(proof.checkpoint()))
        };
        let root = roots.iter().find(is_under);
        let (entry, size) = proof.verify(root.map_or(key, |root| &root.verifier_key))?;
        let region = root.map(|root| root.region.clone());
        if region.is_none() {
            let record = AuditRecord::decode(entry.leaf.as_slice()).ok();
            roots.extend(record.as_ref().and_then(root_in));
        }
        all.push(Proved {
            entry,
            size,
            region,
        });
    }
    Ok(all)
}

fn refused(path: &Path, why: ProofError) -> Error {
    if let ProofError::Checkpoint {
        why: why @ (CryptoError::VerifierKey | CryptoError::Succession { .. }),
        ..
    } = &why
    {
        return Error::Usage {
            problem: why.to_string(),
            remedy: "give the whole key, as `conclave audit root` prints it",
        };
    }
    Error::Proof {
        path: path.to_owned(),
        why,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verifier_key_that_is_none_is_a_wrong_option() {
        let of = |why| {
            refused(
                Path::new("a.tlog-proof"),
                ProofError::Checkpoint { record: 5, why },
            )
        };
        let wrong = of(CryptoError::VerifierKey);
        assert!(matches!(&wrong, Error::Usage { problem, .. } if problem.contains("NAME+HASH")));
        let unsigned = of(CryptoError::Origin);
        assert!(matches!(unsigned, Error::Proof { .. }));
    }
}
