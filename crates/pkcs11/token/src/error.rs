//! Why a function of the module fails.

use conclave_client::ClientError;
use cryptoki_sys::{self as ck, CK_RV};
use tonic::Code;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The code says everything.
    #[error("CK_RV {0:#x}")]
    Code(CK_RV),
    /// The code alone would not tell the user what to do.
    #[error("{problem}")]
    Explained { code: CK_RV, problem: String },
    #[error("{0}; what to do: {remedy}", remedy = .0.remedy())]
    Client(#[from] ClientError),
}

impl Error {
    pub fn explained(code: CK_RV, problem: impl Into<String>) -> Self {
        let problem = problem.into();
        Self::Explained { code, problem }
    }

    pub fn code(&self) -> CK_RV {
        match self {
            Self::Code(code) | Self::Explained { code, .. } => *code,
            Self::Client(error) => match error.code() {
                Some(Code::NotFound) => ck::CKR_KEY_HANDLE_INVALID,
                Some(Code::InvalidArgument | Code::OutOfRange) => ck::CKR_DATA_INVALID,
                Some(
                    Code::PermissionDenied
                    | Code::Unauthenticated
                    | Code::FailedPrecondition
                    | Code::ResourceExhausted,
                ) => ck::CKR_FUNCTION_REJECTED,
                Some(Code::AlreadyExists) => ck::CKR_ATTRIBUTE_VALUE_INVALID,
                Some(_) => ck::CKR_DEVICE_ERROR,
                None => ck::CKR_FUNCTION_FAILED,
            },
        }
    }
}

/// Fails with `code` unless the condition holds.
pub(crate) fn ensure(holds: bool, code: CK_RV) -> Result<()> {
    holds.then_some(()).ok_or(Error::Code(code))
}
