//! The gRPC code of each error.

use super::ServiceError;
use conclave_core::{Denial, Refusal};
use conclave_proto::ERROR_DOMAIN;
use std::collections::HashMap;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

impl ServiceError {
    /// The canonical code.
    pub fn code(&self) -> Code {
        match self {
            Self::Invalid { .. }
            | Self::PageToken(_)
            | Self::Ciphertext(_)
            | Self::MacInvalid { .. }
            | Self::SignatureInvalid { .. }
            | Self::ContextMismatch(_)
            | Self::WrappedKeyInvalid { .. }
            | Self::DoesNotOpen { .. }
            | Self::PublicKeyInvalid(_)
            | Self::KeyMismatch { .. } => Code::InvalidArgument,
            Self::Denied(denial) => denial_code(denial),
            Self::Forbidden { .. } => Code::PermissionDenied,
            Self::CertificateEnded { .. } => Code::Unauthenticated,
            Self::Refused(refusal) => refusal_code(refusal),
            Self::UnknownKeyId | Self::UnknownDataKey(_) => Code::NotFound,
            Self::Tampered { .. } => Code::DataLoss,
            Self::Share(problem) => problem.code(),
            Self::NotSealed { .. }
            | Self::NoCustody
            | Self::NotOffered { .. }
            | Self::NotDestroyed(_)
            | Self::LevelNotSupported { .. }
            | Self::MethodNotOffered { .. }
            | Self::LabelNotOffered { .. }
            | Self::NotImported { .. } => Code::FailedPrecondition,
            Self::Sealed { .. }
            | Self::StateDiffers { .. }
            | Self::NoQuorum { .. }
            | Self::Unknown { .. }
            | Self::Storage { .. }
            | Self::Hsm(_)
            | Self::KeyNotMade(_)
            | Self::Stopping
            | Self::Outdated => Code::Unavailable,
            Self::Deadline { .. } => Code::DeadlineExceeded,
            Self::Overloaded { .. } => Code::ResourceExhausted,
            Self::Contended => Code::Aborted,
        }
    }
}

impl From<ServiceError> for Status {
    fn from(error: ServiceError) -> Self {
        let details = ErrorDetails::with_error_info(error.reason(), ERROR_DOMAIN, HashMap::new());
        Status::with_error_details(error.code(), error.to_string(), details)
    }
}

fn denial_code(denial: &Denial) -> Code {
    match denial {
        Denial::Permission { .. } | Denial::Export { .. } | Denial::Compromised { .. } => {
            Code::PermissionDenied
        }
        Denial::KeyNotFound(_) | Denial::VersionNotFound { .. } => Code::NotFound,
        Denial::State { .. }
        | Denial::Purpose { .. }
        | Denial::NoPublicKey { .. }
        | Denial::NotExportable(_) => Code::FailedPrecondition,
    }
}

fn refusal_code(refusal: &Refusal) -> Code {
    match refusal {
        Refusal::PermissionDenied(_) => Code::PermissionDenied,
        Refusal::KeyNotFound(_)
        | Refusal::VersionNotFound { .. }
        | Refusal::DataKeyNotFound(_)
        | Refusal::ImportJobNotFound(_)
        | Refusal::AliasNotFound(_)
        | Refusal::RecordNotFound { .. } => Code::NotFound,
        Refusal::KeyExists(_) | Refusal::AliasExists { .. } => Code::AlreadyExists,
        Refusal::WrongState { .. }
        | Refusal::NotRotatable { .. }
        | Refusal::RecentlyUsed { .. }
        | Refusal::DataKeysLeft { .. }
        | Refusal::Destroyed(_)
        | Refusal::ImportJobExpired { .. }
        | Refusal::ImportJobUsed(_)
        | Refusal::ImportJobElsewhere { .. }
        | Refusal::ImportJobProtection { .. }
        | Refusal::CustodySettled
        | Refusal::NotJoined(_)
        | Refusal::Unconfirmed(_)
        | Refusal::NoCustody
        | Refusal::LastAdmin
        | Refusal::NamedByAlias { .. }
        | Refusal::AliasPurpose { .. }
        | Refusal::TimeIsRight
        | Refusal::AboveLevel { .. }
        | Refusal::NotNextLevel { .. }
        | Refusal::AliasMoved { .. } => Code::FailedPrecondition,
        Refusal::NotFormed => Code::Unavailable,
        Refusal::Conflict => Code::Aborted,
        Refusal::LimitReached { .. } | Refusal::KeyringFull { .. } => Code::ResourceExhausted,
        Refusal::Malformed(_)
        | Refusal::StaleSet
        | Refusal::ShareUnproved
        | Refusal::RequestReused
        | Refusal::AliasKeyring { .. } => Code::InvalidArgument,
    }
}
