//! Backups: their format, where they are kept, and what a restore makes of them (docs/internals/format/backup.md). The command line and
//! the node use this crate. It also keeps archives of the audit log. It sees no key in clear.

mod archive;
mod check;
mod clocks;
mod deposit;
mod erasure;
mod error;
mod file;
mod identity;
mod identity_files;
mod limits;
mod listing;
mod manifest;
mod names;
mod reader;
pub mod reconcile;
mod replay;
mod report;
mod repository;
mod scrub;
mod selection;
mod source;
pub mod storage;
mod tiles;
mod trust;
mod undo;

pub use archive::{Archive, ArchiveError, Growing};
pub use check::{SETTINGS_ROW, Verified};
pub use clocks::Clocks;
pub use deposit::{Deposit, Deposited, Sequel};
pub use erasure::{Destroyed, Erasure};
pub use error::BackupError;
pub use file::Writer;
pub use file::pieces_of_entries;
pub use identity::Identity;
pub use limits::are_incarnations_apart;
pub use listing::{Listing, Owner};
pub use manifest::{Manifest, Packer};
pub use names::BackupName;
pub use reader::ArchiveReader;
pub use replay::{Replay, first_id_above};
pub use report::Report;
pub use repository::{Repository, RepositoryId, Stored};
pub use scrub::Scrub;
pub use selection::{Selection, Wanted};
pub use source::Source;
pub use storage::{Connector, NO_SYSTEM_AUTHORITIES};
pub use trust::Trust;
pub use trust::{read_checkpoint, read_verifier_key};

use conclave_core::RowChange;
use conclave_proto::v1::BackupPiece;

pub type Pieces = Box<dyn Iterator<Item = Result<BackupPiece, BackupError>>>;

/// Takes rows for the disk of a new node. They may still turn out to be forged.
pub type Sink<'a> = &'a mut dyn FnMut(Vec<RowChange>) -> Result<(), BackupError>;
