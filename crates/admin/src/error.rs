//! Why a procedure or a command fails, and what to do then.

use conclave_backup::{ArchiveError, BackupError};
use conclave_client::ClientError;
use conclave_client::proof::ProofError;
use conclave_crypto::CryptoError;
use conclave_input::{InputError, Problem, hide_arguments, shown};
use conclave_pki::PkiError;
use std::io;
use std::path::{Path, PathBuf};

const UNKNOWN_NODE_REMEDY: &str = "read the fingerprint of the node's key on its own machine: in its log, or with `conclaved check`. If it \
    is the same, answer y at a terminal, or add --trust-node FINGERPRINT. If nobody knows the node, call the security officer";

/// Why a procedure or a command has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The cluster refused, or could not be reached.
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{}", hide_arguments(&.0.to_string()))]
    Backup(BackupError),
    #[error("{}", hide_arguments(&.0.to_string()))]
    Archive(#[from] ArchiveError),
    #[error("{}", hide_arguments(&.0.to_string()))]
    Authority(PkiError),
    #[error("{problem}")]
    Invitation {
        problem: String,
        remedy: &'static str,
    },
    #[error("the time is over, and the command still waited for {0}")]
    Waited(String),
    /// A witness did not sign.
    #[error("{problem}")]
    Witness {
        problem: String,
        remedy: &'static str,
    },
    /// A file could not be read or written.
    #[error("cannot {action} {}: {source}", shown(path))]
    File {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// The file already exists, and is not overwritten.
    #[error("{} exists already, and is not overwritten", path.display())]
    Exists { path: PathBuf },
    /// A file cannot be read, or does not hold what it must. `reason` is for the second case.
    #[error("{}", error.what())]
    Input {
        error: InputError,
        reason: &'static str,
    },
    /// Key material does not fit its algorithm.
    #[error("{problem}")]
    Material {
        problem: String,
        remedy: &'static str,
    },
    /// A version here is not the one that it should be a copy of.
    #[error("{problem}")]
    Mismatch {
        problem: String,
        remedy: &'static str,
    },
    /// A share or an identity file is not valid.
    #[error("{}: {source}", path.display())]
    Custody { path: PathBuf, source: CryptoError },
    /// The passphrase or the token of an identity is missing or wrong.
    #[error("{problem}")]
    Locked {
        problem: String,
        remedy: &'static str,
    },
    /// A custodian has not pinned the key of a node that wants their share.
    #[error("{0}")]
    UnknownNode(String),
    /// A file does not contain the expected kind of key.
    #[error("{} is not {expected}", path.display())]
    NoKey {
        path: PathBuf,
        expected: &'static str,
    },
    #[error("{}: {why}", path.display())]
    Proof { path: PathBuf, why: ProofError },
    #[error("{}: {why}", path.display())]
    Pack { path: PathBuf, why: String },
    /// Pieces of evidence contradict each other, or one is missing.
    #[error("{problem}")]
    Evidence {
        problem: String,
        remedy: &'static str,
    },
    /// A profile file or a setting is wrong.
    #[error("{problem}")]
    Settings {
        problem: String,
        remedy: &'static str,
    },
    #[error("cannot set up TLS: {problem}")]
    Tls { problem: String },
    /// An issuer of tokens failed or refused.
    #[error("{0}")]
    Issuer(String),
    /// AWS KMS failed or refused.
    #[error("{problem}")]
    Aws {
        problem: String,
        remedy: &'static str,
    },
    /// One line of a file or a list failed.
    #[error("line {number}: {source}")]
    Line { number: u64, source: Box<Self> },
    /// Bytes would go to a terminal.
    #[error("the result is binary and standard output is a terminal")]
    Terminal,
    /// The arguments do not fit together.
    #[error("{problem}")]
    Usage {
        problem: String,
        remedy: &'static str,
    },
    /// Some nodes failed. The output already says why for each node.
    #[error("{problem}")]
    Nodes {
        problem: String,
        remedy: &'static str,
    },
    /// There was nothing to do, and the user seems to expect something else.
    #[error("nothing was done: {problem}")]
    NothingDone {
        problem: String,
        remedy: &'static str,
    },
    /// The cluster shows too little for this command.
    #[error("{0}")]
    Refused(String),
    /// The command has printed its answer. Only the exit code is left.
    #[error("the answer is no")]
    No,
    /// Nobody reads standard output any more.
    #[error("standard output is closed")]
    BrokenPipe,
    #[error(
        "the command has done its work, but standard output was closed, so nobody has read its answer"
    )]
    Unread,
    /// A signal ended the command.
    #[error("interrupted; any incomplete output was removed")]
    Interrupted,
    #[error("the cluster cannot re-wrap all data keys. Still under older versions: {0}")]
    DataKeysLeft(u64),
    #[error(
        "{0} ending(s) became final before the last custodian signed, and are NOT back. The others come back"
    )]
    RecoveryTooLate(u64),
}

impl From<InputError> for Error {
    fn from(error: InputError) -> Self {
        Self::input("KEY_UNREADABLE")(error)
    }
}

impl From<BackupError> for Error {
    fn from(error: BackupError) -> Self {
        if let BackupError::Input(error) = error {
            return Self::Input {
                error,
                reason: "BACKUP_FAILED",
            };
        }
        Self::Backup(error)
    }
}

impl From<PkiError> for Error {
    fn from(error: PkiError) -> Self {
        let (problem, remedy) = (hide_arguments(&error.to_string()), error.remedy());
        match error {
            PkiError::Input(error) => error.into(),
            PkiError::Write { path, source } => Self::file("write", &path)(source),
            PkiError::Altered(_) | PkiError::Newer(_) | PkiError::Expired(_) => {
                Self::Invitation { problem, remedy }
            }
            PkiError::NoAuthority(_)
            | PkiError::Exists { .. }
            | PkiError::Ledger(_)
            | PkiError::Token(_)
            | PkiError::Library(_)
            | PkiError::Refused { .. } => Self::Authority(error),
        }
    }
}

impl Error {
    /// For two signed pieces of evidence that contradict each other.
    pub(crate) fn two_histories(how: &str) -> Self {
        Self::Witness {
            problem: format!("the cluster has signed two histories: {how}"),
            remedy: "trust neither: keep both as evidence, and call the security officer",
        }
    }

    /// For a file whose default is in the home directory.
    pub fn no_home() -> Self {
        Self::Settings {
            problem: "this user has no home directory".to_owned(),
            remedy: "set HOME, or name a file of profiles in CONCLAVE_CONFIG",
        }
    }

    /// Returns a function for `map_err` on a user's file.
    pub fn input(reason: &'static str) -> impl Fn(InputError) -> Self {
        move |error| Self::Input { error, reason }
    }

    /// Returns a function for `map_err` on an operation on a file.
    pub fn file(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::File {
            action,
            path,
            source,
        }
    }

    /// Returns the stable name by which programs know this error.
    pub fn reason(&self) -> &str {
        match self {
            Self::Client(error) => error.reason(),
            Self::File { .. } | Self::BrokenPipe | Self::Unread => "IO_FAILED",
            Self::Exists { .. } => "FILE_EXISTS",
            Self::Backup(_) => "BACKUP_FAILED",
            Self::Archive(ArchiveError::TwoHistories(_)) => "TWO_HISTORIES",
            Self::Archive(_) => "ARCHIVE_FAILED",
            Self::Authority(_) => "AUTHORITY_FAILED",
            Self::Invitation { .. } => "INVITATION_REFUSED",
            Self::Waited(_) => "WAIT_ENDED",
            Self::Witness { .. } => "NOT_WITNESSED",
            Self::Input { error, .. } if matches!(error.problem, Problem::Unreadable { .. }) => {
                "IO_FAILED"
            }
            Self::Input { error, .. } if matches!(error.problem, Problem::TooLarge(_)) => {
                "FILE_TOO_LARGE"
            }
            Self::Input { reason, .. } => reason,
            Self::Material { .. } => "WRAPPED_KEY_INVALID",
            Self::Mismatch { .. } => "MATERIAL_MISMATCH",
            Self::Custody { .. } | Self::Locked { .. } => "SHARE_UNREADABLE",
            Self::UnknownNode(_) => "UNKNOWN_NODE",
            Self::NoKey { .. } => "KEY_UNREADABLE",
            Self::Proof { .. } => "PROOF_INVALID",
            Self::Pack { .. } => "PACK_INVALID",
            Self::Evidence { .. } => "EVIDENCE_INVALID",
            Self::Settings { .. } => "BAD_SETTINGS",
            Self::Tls { .. } => "TLS_FAILED",
            Self::Issuer(_) => "ISSUER_FAILED",
            Self::Aws { .. } => "AWS_FAILED",
            Self::Line { source, .. } => source.reason(),
            Self::Terminal => "TERMINAL",
            Self::Refused(_) | Self::No => "PERMISSION_DENIED",
            Self::Usage { .. } => "USAGE",
            Self::Nodes { .. } => "NODES_FAILED",
            Self::NothingDone { .. } => "NOTHING_DONE",
            Self::Interrupted => "INTERRUPTED",
            Self::DataKeysLeft(_) => "DATA_KEYS_LEFT",
            Self::RecoveryTooLate(_) => "RECOVERY_TOO_LATE",
        }
    }

    /// Says what to do about it.
    pub fn remedy(&self) -> &str {
        match self {
            Self::Client(error) => error.remedy(),
            Self::RecoveryTooLate(_) => {
                "find them with `conclave audit list`. For two more days, a restore can bring them back (manual: Disaster recovery)"
            }
            Self::DataKeysLeft(_) => {
                "see the states with `conclave key get`: the key and its primary version must be ACTIVE, and an older version must \
                 be able to decrypt. Do not destroy these versions. In a region, home does the work: run this command at home"
            }
            Self::File { source, .. } if source.kind() == io::ErrorKind::BrokenPipe => {
                Self::BrokenPipe.remedy()
            }
            Self::File { .. } => "check the path, the permissions and the room on the disk",
            Self::Exists { .. } => "name another file, or move the existing file away",
            Self::Input { error, .. } => error.problem.remedy(),
            Self::NoKey { .. } => {
                "check that you named the right file: see --help for what the file must contain"
            }
            Self::Custody { .. } => "check that share and identity are whole and belong together",
            Self::Proof {
                why: ProofError::Empty,
                ..
            } => "name a file of `conclave audit prove`, or the directory of an archive",
            Self::Proof { .. } => {
                "do not trust this proof: ask the person who gave it to you for another one, and \
                 check that the verifier key belongs to this cluster. If the cluster has replaced its audit key, give what `conclave \
                 audit succession` prints"
            }
            Self::Pack { .. } => {
                "do not trust this pack or its report: ask for a new pack, and keep this one"
            }
            Self::Settings { remedy, .. }
            | Self::Usage { remedy, .. }
            | Self::Material { remedy, .. }
            | Self::Mismatch { remedy, .. }
            | Self::Witness { remedy, .. }
            | Self::Evidence { remedy, .. }
            | Self::Invitation { remedy, .. }
            | Self::Aws { remedy, .. }
            | Self::Locked { remedy, .. }
            | Self::Nodes { remedy, .. }
            | Self::NothingDone { remedy, .. } => remedy,
            Self::Tls { .. } => {
                "check that --ca, --cert and --cert-key name files that belong together; if a login has ended, run \
                 `conclave login` again. If your certificate has ended, ask the holder of the authority for a new invitation"
            }
            Self::Issuer(_) => {
                "check the issuer's URL and settings; if its certificate is from your own authority, name this authority's file in \
                 SSL_CERT_FILE"
            }
            Self::Terminal => {
                "add --out FILE, or send it into a pipe; encrypt writes text with --base64"
            }
            Self::BrokenPipe | Self::Unread => "check why the next program of the pipe has ended",
            Self::UnknownNode(_) => UNKNOWN_NODE_REMEDY,
            Self::No => "nothing",
            Self::Refused(_) => "ask an administrator of the keyring",
            Self::Backup(_) => {
                "correct this, and run the command again; see the manual (Backups, or Disaster recovery)"
            }
            Self::Archive(error) => archive_remedy(error),
            Self::Line { source, .. } => source.remedy(),
            Self::Authority(error) => error.remedy(),
            Self::Waited(_) => "run it again: it goes on where it has stopped",
            Self::Interrupted => "run it again",
        }
    }

    /// Returns 2 for wrong usage, and 1 for any other failure.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Client(
                ClientError::Endpoint { .. }
                | ClientError::EndpointCount { .. }
                | ClientError::ConnectionCount { .. },
            )
            | Self::Settings { .. }
            | Self::Tls { .. }
            | Self::Terminal
            | Self::Usage { .. } => 2,
            Self::Input { .. } if matches!(self.reason(), "USAGE" | "BAD_SETTINGS") => 2,
            Self::Line { source, .. } if matches!(**source, Self::Usage { .. }) => 2,
            Self::Client(_)
            | Self::File { .. }
            | Self::Exists { .. }
            | Self::Input { .. }
            | Self::Material { .. }
            | Self::Mismatch { .. }
            | Self::Custody { .. }
            | Self::Locked { .. }
            | Self::UnknownNode(_)
            | Self::NoKey { .. }
            | Self::Backup(_)
            | Self::Archive(_)
            | Self::Witness { .. }
            | Self::Authority(_)
            | Self::Invitation { .. }
            | Self::Waited(_)
            | Self::Proof { .. }
            | Self::Pack { .. }
            | Self::Evidence { .. }
            | Self::Nodes { .. }
            | Self::NothingDone { .. }
            | Self::DataKeysLeft(_)
            | Self::RecoveryTooLate(_)
            | Self::BrokenPipe
            | Self::Unread
            | Self::Refused(_)
            | Self::No
            | Self::Issuer(_)
            | Self::Aws { .. }
            | Self::Line { .. }
            | Self::Interrupted => 1,
        }
    }
}

fn archive_remedy(error: &ArchiveError) -> &'static str {
    match error {
        ArchiveError::TwoHistories(_) | ArchiveError::OtherLog(_) => {
            "delete nothing. If a restore has lost records, begin a new archive; otherwise call the security officer"
        }
        ArchiveError::Damaged(_) => "do not trust this archive, and find out who changed it",
        ArchiveError::Checkpoint { .. } => {
            "check that the verifier key belongs to this cluster and to this archive"
        }
        ArchiveError::NoRecord { .. } => "run `conclave audit archive` to add the newer records",
        ArchiveError::TwoWriters => "let only one command write to an archive",
        ArchiveError::TooLong(_) => "report this as a bug: no node should write such a record",
        ArchiveError::Files(_) | ArchiveError::Missing(_) => {
            "check the place of the archive, and see the manual (Audit log)"
        }
    }
}
