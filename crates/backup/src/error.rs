//! Why a backup cannot be written, or is refused.

use conclave_core::audit::UnreadableRecord;
use conclave_core::{CorruptRow, Level};
use conclave_crypto::CryptoError;
use std::fmt::Display;
use thiserror::Error;

#[derive(Debug, Error)]
pub enum BackupError {
    /// A disk, a store or a node has failed, or a file cannot be read.
    #[error("{place}: {why}")]
    At { place: String, why: String },
    #[error(transparent)]
    Input(#[from] conclave_input::InputError),
    #[error("the backup was changed or cut ({0}): use another backup")]
    Damaged(&'static str),
    #[error(
        "the backup has a row that this version cannot load ({0}): use the version that took the backup"
    )]
    Row(#[from] CorruptRow),
    #[error("the backup is from a cluster at level {0}: use a newer version")]
    TooNew(Level),
    #[error("{0}: give the whole key, as `conclave audit root` prints it")]
    VerifierKey(CryptoError),
    #[error("{what} was changed, or is not from the cluster with this verifier key ({why})")]
    Foreign { what: &'static str, why: String },
    #[error(
        "a signed checkpoint of {0} records contradicts the audit log here: the records were changed, or they and the \
         checkpoint are from different incarnations of the cluster (manual: Disaster recovery)"
    )]
    Contradicts(u64),
    #[error(
        "the checkpoint of {0} records cannot be compared, because these records are only in the archive: use a newer \
         checkpoint instead. Check the old one with `conclave audit verify ARCHIVE --verifier-key KEY --checkpoint FILE`"
    )]
    CheckpointArchived(u64),
    #[error(transparent)]
    Unreadable(#[from] UnreadableRecord),
    #[error("the state to restore already has the change of record {0}: use an older backup")]
    TooLate(u64),
    #[error(
        "an earlier restore went back to record {0}, and this backup is older than that restore: use a newer backup, or add \
         --until {0}"
    )]
    WentBack(u64),
    #[error(
        "an earlier restore has brought key {key:?} back (record {record}), and this backup would end it again: use a backup from \
         after that restore, or the backup that it used"
    )]
    Reinstated { record: u64, key: String },
    #[error(
        "this backup is from before its cluster could erase backups: delete it when you no longer need it, or wait until --keep does"
    )]
    NotErasable,
    #[error(
        "no record after the oldest backup has deactivated, compromised or destroyed the key {0:?}. Check the name: a key that has \
         released its name is KEYRING/released/ID. A scheduled destruction needs no restore: run `conclave key cancel-destroy`"
    )]
    NoMistake(String),
    #[error(
        "two incarnations of the cluster have written this repository, such as the cluster and a rehearsal: {0} lacks records of {1}. \
         Compare them with `conclave backup list`, and name the file that you want in place of the repository"
    )]
    TwoHistories(String, String),
    /// The backup that a restore has chosen cannot be used.
    #[error(
        "{why}. The last good backup is {file}. To restore it, name this file in place of the repository. The report then shows what \
         is lost"
    )]
    OlderIsGood { why: Box<Self>, file: String },
    #[error(
        "{0} is encrypted for another identity, and the repository has no .identity files. If this is a copy of a repository, copy these \
         files, too. Otherwise give --identity the identity to which the backup was encrypted"
    )]
    NoIdentityFiles(String),
    #[error(
        "{0} is encrypted for another identity, and none of the repository's .identity files is for yours. Each rekey gives the \
         custodians new identities, so you need one from the time of this backup: give --identity a file identity.txt.SET of any \
         custodian. Put their present identity into the same file, because the later records need it. If this is a copy of a repository, \
         check that it has all .identity files"
    )]
    NoOwnIdentityFile(String),
    #[error(
        "{0} is encrypted for another identity than those in your .identity file. So it is from after a rekey, of this cluster or of a \
         rehearsal: use the identity that a custodian has got in that rekey. If this is a copy of a repository, check that it has all \
         .identity files"
    )]
    LaterIdentity(String),
    #[error("the repository lacks segment {0} of the audit log")]
    SegmentMissing(u64),
}

impl BackupError {
    /// For `map_err`.
    pub fn at<E: Display>(place: impl Display) -> impl Fn(E) -> Self {
        move |why| Self::At {
            place: place.to_string(),
            why: why.to_string(),
        }
    }

    pub(crate) fn foreign<E: Display>(what: &'static str) -> impl Fn(E) -> Self {
        move |why| Self::Foreign {
            what,
            why: why.to_string(),
        }
    }
}
