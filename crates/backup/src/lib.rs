//! Backups: their format, where they are kept, and what a restore makes of them (docs/internals/format/backup.md). The command line and
//! the node use this crate. It also keeps archives of the audit log. It sees no key in clear.

mod archive;
mod check;
mod deposit;
mod error;
mod file;
mod identity;
mod limits;
mod manifest;
mod reader;
mod replay;
mod report;
mod repository;
mod s3;
mod source;
mod tiles;
mod trust;

pub use archive::{Archive, ArchiveError, Growing};
pub use check::Verified;
pub use deposit::{Deposit, Deposited, Sequel};
pub use error::BackupError;
pub use file::Writer;
pub use file::pieces_of_entries;
pub use identity::Identity;
pub use manifest::{Manifest, Packer};
pub use reader::ArchiveReader;
pub use replay::Replay;
pub use report::Report;
pub use repository::Repository;
pub use source::Source;
pub use trust::Trust;
pub use trust::{read_checkpoint, read_verifier_key};

use conclave_core::RowChange;
use conclave_proto::v1::BackupPiece;

pub type Pieces = Box<dyn Iterator<Item = Result<BackupPiece, BackupError>>>;

/// Takes rows for the disk of a new node. They may still turn out to be forged.
pub type Sink<'a> = &'a mut dyn FnMut(Vec<RowChange>) -> Result<(), BackupError>;
