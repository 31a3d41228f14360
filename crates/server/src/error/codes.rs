//! The gRPC code and the reason of each error.

use super::ServiceError;
use conclave_core::cloud::CloudRefusal;
use conclave_core::login::LoginRefusal;
use conclave_core::members::MemberRefusal;
use conclave_core::{DataKeyRefusal, Denial, Forbidden, Refusal, UseRefusal};
use conclave_proto::ERROR_DOMAIN;
use std::collections::HashMap;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

impl ServiceError {
    pub fn code(&self) -> Code {
        self.row().0
    }

    /// Stable: programs depend on it.
    pub fn reason(&self) -> &'static str {
        self.row().1
    }

    /// The reason for the audit log, if a use that fails like this is recorded.
    pub fn use_refusal(&self) -> Option<UseRefusal> {
        self.row().2
    }

    #[rustfmt::skip]
    #[expect(clippy::match_same_arms, reason = "one short row for each error")]
    fn row(&self) -> (Code, &'static str, Option<UseRefusal>) {
        use Code::{
            Aborted, DataLoss, DeadlineExceeded, FailedPrecondition, InvalidArgument, NotFound, OutOfRange,
            PermissionDenied, ResourceExhausted, Unauthenticated, Unavailable,
        };
        use UseRefusal as Use;
        match self {
            Self::Denied(it) => (denial_code(it), it.refusal().as_str(), Some(it.refusal())),
            Self::Refused(it @ Refusal::KeyringFull { .. }) => (refusal_code(it), it.reason(), Some(Use::LimitReached)),
            Self::Refused(it) => (refusal_code(it), it.reason(), None),
            Self::Share(it) => (it.code(), it.reason(), None),
            Self::Login(it) => (it.row().0, it.row().1, None),

            Self::Invalid { .. }           => (InvalidArgument,    "INVALID_REQUEST",         None),
            Self::BodyTooLong { .. }       => (OutOfRange,         "BODY_TOO_LONG",           None),
            Self::PageToken(_)             => (InvalidArgument,    "PAGE_TOKEN_INVALID",      None),
            Self::Forbidden { .. }         => (PermissionDenied,   "PERMISSION_DENIED",       None),
            Self::CertificateEnded { .. }  => (Unauthenticated,    "CERTIFICATE_ENDED",       None),
            Self::Ended(_)                 => (Unauthenticated,    "AUTHENTICATION_ENDED",    None),
            Self::NoCredential             => (Unauthenticated,    "CREDENTIAL_INVALID",      None),
            Self::NoProof(_)               => (Unauthenticated,    "CREDENTIAL_INVALID",      None),
            Self::Ciphertext(_)            => (InvalidArgument,    "CIPHERTEXT_INVALID",      Some(Use::CiphertextInvalid)),
            Self::DoesNotOpen { .. }       => (InvalidArgument,    "CIPHERTEXT_INVALID",      Some(Use::CiphertextInvalid)),
            Self::PublicKeyInvalid(_)      => (InvalidArgument,    "PUBLIC_KEY_INVALID",      Some(Use::PublicKeyInvalid)),
            Self::MacInvalid { .. }        => (InvalidArgument,    "MAC_INVALID",             Some(Use::MacInvalid)),
            Self::SignatureInvalid { .. }  => (InvalidArgument,    "SIGNATURE_INVALID",       Some(Use::SignatureInvalid)),
            Self::KeyMismatch { .. }       => (InvalidArgument,    "KEY_MISMATCH",            Some(Use::KeyMismatch)),
            Self::UnknownKeyId             => (NotFound,           "KEY_NOT_FOUND",           Some(Use::KeyNotFound)),
            Self::NoKeyWithId(_)           => (NotFound,           "KEY_NOT_FOUND",           None),
            Self::UnknownDataKey(_)        => (NotFound,           "DATA_KEY_NOT_FOUND",      None),
            Self::WrappedKeyInvalid { .. } => (InvalidArgument,    "WRAPPED_KEY_INVALID",     None),
            Self::ContextMismatch(_)       => (InvalidArgument,    "CONTEXT_MISMATCH",        Some(Use::ContextMismatch)),
            Self::Tampered { .. }          => (DataLoss,           "MATERIAL_TAMPERED",       Some(Use::MaterialTampered)),
            Self::Sealed { .. }            => (Unavailable,        "NODE_SEALED",             None),
            Self::Keyless { .. }           => (Unavailable,        "NODE_SEALED",             None),
            Self::NotLeading(_)            => (FailedPrecondition, "MEMBER_STATE",            None),
            Self::KekMissing(_)            => (Unavailable,        "KEK_MISSING",             None),
            Self::NotSealed { .. }         => (FailedPrecondition, "NODE_UNSEALED",           None),
            Self::StateDiffers { .. }      => (Unavailable,        "STATE_DIFFERS",           None),
            Self::NoCustody                => (FailedPrecondition, "CUSTODY_NOT_INITIALIZED", None),
            Self::NoQuorum { .. }          => (Unavailable,        "NO_QUORUM",               None),
            Self::Unknown { .. }           => (Unavailable,        "OUTCOME_UNKNOWN",         None),
            Self::Storage { .. }           => (Unavailable,        "STORAGE_FAILED",          None),
            Self::Archive { .. }           => (Unavailable,        "ARCHIVE_FAILED",          None),
            Self::Hsm(_)                   => (Unavailable,        "HSM_FAILED",              None),
            Self::Deadline { .. }          => (DeadlineExceeded,   "DEADLINE_EXCEEDED",       None),
            Self::Overloaded { .. }        => (ResourceExhausted,  "OVERLOADED",              None),
            Self::KeyNotMade(_)            => (Unavailable,        "CRYPTO_FAILED",           None),
            Self::Contended                => (Aborted,            "CONTENDED",               None),
            Self::NotOffered { .. }        => (FailedPrecondition, "HSM_NOT_OFFERED",         None),
            Self::MethodNotOffered { .. }  => (FailedPrecondition, "HSM_NOT_OFFERED",         None),
            Self::LabelNotOffered { .. }   => (FailedPrecondition, "HSM_NOT_OFFERED",         None),
            Self::NotImported { .. }       => (FailedPrecondition, "HSM_NOT_OFFERED",         None),
            Self::NotApproved(_)           => (FailedPrecondition, "ALGORITHM_NOT_APPROVED",  None),
            Self::NotDestroyed(_)          => (FailedPrecondition, "NOT_DESTROYED",           None),
            Self::LevelNotSupported { .. } => (FailedPrecondition, "LEVEL_NOT_SUPPORTED",     None),
            Self::Unapproved(_)            => (FailedPrecondition, "APPROVAL_NEEDED",         None),
            Self::Stopping                 => (Unavailable,        "NODE_STOPPING",           None),
            Self::Outdated                 => (Unavailable,        "NODE_OUTDATED",           None),
        }
    }
}

impl From<ServiceError> for Status {
    fn from(error: ServiceError) -> Self {
        let mut facts = HashMap::new();
        if let ServiceError::Denied(Denial::State { state, .. }) = &error {
            facts.insert("state".to_owned(), state.to_string());
        }
        let details = ErrorDetails::with_error_info(error.reason(), ERROR_DOMAIN, facts);
        Status::with_error_details(error.code(), error.to_string(), details)
    }
}

fn forbidden_code(why: &Forbidden) -> Code {
    if why.refusal() == UseRefusal::AuthenticationEnded {
        Code::Unauthenticated
    } else {
        Code::PermissionDenied
    }
}

fn denial_code(denial: &Denial) -> Code {
    match denial {
        Denial::Permission { why, .. } | Denial::Compromised { why, .. } => forbidden_code(why),
        Denial::Quota { .. } => Code::ResourceExhausted,
        Denial::KeyNotFound(_) | Denial::VersionNotFound { .. } => Code::NotFound,
        Denial::State { .. }
        | Denial::Purpose { .. }
        | Denial::NoPublicKey { .. }
        | Denial::NoMaterial(_)
        | Denial::NotDue { .. }
        | Denial::Untrusted { .. }
        | Denial::NotExportable(_) => Code::FailedPrecondition,
    }
}

fn refusal_code(refusal: &Refusal) -> Code {
    match refusal {
        Refusal::PermissionDenied(why) => forbidden_code(why),
        Refusal::KeyNotFound(_)
        | Refusal::VersionNotFound { .. }
        | Refusal::DataKeyNotFound(_)
        | Refusal::ImportJobNotFound(_)
        | Refusal::AliasNotFound(_)
        | Refusal::RuleNotFound(_)
        | Refusal::Cloud(CloudRefusal::NoTarget(_) | CloudRefusal::NoCopy { .. })
        | Refusal::Login(LoginRefusal::NoIssuer(_) | LoginRefusal::NoPasskey(_))
        | Refusal::Members(MemberRefusal::NotFound(_))
        | Refusal::RecordNotFound { .. } => Code::NotFound,
        Refusal::KeyExists(_)
        | Refusal::NameCase(..)
        | Refusal::DataKey(DataKeyRefusal::LabelTaken(_))
        | Refusal::Login(LoginRefusal::Twice(_))
        | Refusal::Members(MemberRefusal::Exists(_) | MemberRefusal::Claimed(_))
        | Refusal::AliasExists { .. } => Code::AlreadyExists,
        Refusal::NotFormed => Code::Unavailable,
        Refusal::Conflict => Code::Aborted,
        Refusal::LimitReached { .. }
        | Refusal::Members(MemberRefusal::TooMany)
        | Refusal::KeyringFull { .. } => Code::ResourceExhausted,
        Refusal::Malformed(_)
        | Refusal::Members(MemberRefusal::Malformed)
        | Refusal::Cloud(CloudRefusal::Malformed(_))
        | Refusal::StaleSet
        | Refusal::ShareUnproved
        | Refusal::RequestReused
        | Refusal::AliasKeyring { .. } => Code::InvalidArgument,
        Refusal::Members(_)
        | Refusal::Handover(_)
        | Refusal::WrongState { .. }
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
        | Refusal::RulesChanged
        | Refusal::Approval(_)
        | Refusal::Login(LoginRefusal::NoCertificate)
        | Refusal::Loan(_)
        | Refusal::Cloud(_)
        | Refusal::DataKey(_)
        | Refusal::NamedByAlias { .. }
        | Refusal::AliasPurpose { .. }
        | Refusal::TimeIsRight
        | Refusal::AboveLevel { .. }
        | Refusal::NotNextLevel { .. }
        | Refusal::AliasMoved { .. } => Code::FailedPrecondition,
    }
}
