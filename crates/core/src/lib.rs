//! The replicated state and its rules: [`State::apply`] is a pure function.
//!
//! Every node applies the same commands to its [`State`], and so all nodes get the same state. This
//! crate has no I/O, clock or randomness, and no cryptography except SHA-256. It never sees keys in
//! clear.
//!
//! Each subject has its types, its part of the state, its changes and its rows in one folder: [`members`], [`custody`], [`access`],
//! [`keys`], [`clouds`] and [`regions`], and below them all [`audit`]. A subject uses only those before it in this list, and sees only the parts
//! of the state that it is handed. [`State`] puts the subjects together.

#![warn(clippy::indexing_slicing, clippy::arithmetic_side_effects)]
#![cfg_attr(
    test,
    allow(
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        reason = "tests"
    )
)]

pub mod access;
pub mod audit;
mod capacity;
pub mod change;
pub mod clouds;
mod codec;
pub mod command;
pub mod custody;
mod descriptor;
mod entry;
pub mod erasure;
pub mod keys;
pub mod lifecycle;
pub mod limits;
mod material;
pub mod members;
pub mod merge;
pub mod observations;
pub mod outcome;
mod period;
mod periods;
pub mod places;
pub mod proposal;
pub mod protection;
pub mod refusal;
pub mod regions;
mod requests;
mod rows;
pub mod rules;
mod run;
mod shared;
mod state;
pub mod uses;

use conclave_types::{ids, level, names};

pub use access::{Access, RulesChange};
pub use algorithm::{Algorithm, Protection, Purpose};
pub use audit::{AuditTree, Handling};
pub use change::Change;
pub use clouds::TargetKeys;
pub use codec::{DecodeError, Later};
pub use command::{Body, Command, Write};
pub use conclave_record::{AuditOperation, AuditOutcome, AuditRecord, CreatedKey, Reason};
pub use conclave_record::{DurationMs, Signature, released_name};
pub use conclave_types::{Signed, algorithm, context, sha256};
pub use context::{EncryptionContext, Labels, Pairs, PairsError};
pub use custody::{Custodian, Custody, CustodyEvent, RootWrapped};
pub use entry::{Verify, no_signatures};
pub use ids::{
    AttemptId, AuditSequence, ClusterId, CredentialId, DataKeyId, DiskId, Fingerprint, Generation,
    ImportJobId, JobId, KekNumber, KeyId, LogIndex, NodeId, PlaceId, ProposalId, RequestId,
    Revision, SetId, TimeMs, UptimeMs, VersionNumber,
};
pub use keys::{
    Alias, AliasPage, AliasView, DataKey, DataKeyChange, DataKeyFields, DataKeyLife, DataKeyUse,
    Destroyed, Destruction, DueRewrap, ExpectedAlias, ExpectedKey, Goal, ImportJob, ImportMethod,
    ImportTarget, Key, KeyFilter, KeyInfo, KeyListing, KeyPage, KeySpec, KeyUpdate, KeyVersion,
    KeyView, Keys, LabelFilter, LifeStep, Loan, NewDataKey, NewImportJob, NewRotation, Origin,
    Restoration, RewrapPolicy, Rewrapped, Usage, VersionView, Versions, is_person_key,
};
pub use level::{Feature, Level};
pub use lifecycle::{Direction, KeyState, Life, Transition};
pub use material::{ImportMarks, Material, Wrapped};
pub use names::{KeyName, KeyringName, NameError, PrincipalName, RegionName};
pub use outcome::{Outcome, Written};
pub use period::{
    ImportLife, ImportLifeError, RotationPeriod, RotationPeriodError, WaitingPeriod,
    WaitingPeriodError,
};
pub use refusal::{DataKeyRefusal, LoanRefusal, Missing, Refusal, UseRefusal};
pub use rows::{CorruptRow, RowChange, Rows as Changes, RowsDigest, Table, TakeRow};
pub use rules::{
    Actor, Authentication, Call, Ended, Forbidden, Permission, Rule, Scope, Standing, Target,
};
pub use state::{Adopted, Clocks, Demand, Excess, Impact, Prepared, State};
pub use uses::{
    BatchId, Denial, Operation, UseBatch, UseFields, UsePermit, UseRecord, UsedKey, Verdict,
};
