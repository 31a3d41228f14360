//! A refused call as a program sees it, made through the client library or without it.

use anyhow::{Context as _, Result, bail, ensure};
use conclave_client::ClientError;
use conclave_examples::Failed;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub code: Code,
    /// From `google.rpc.ErrorInfo`, or empty if there was none.
    pub reason: String,
    pub message: String,
}

impl From<&Status> for Refusal {
    fn from(status: &Status) -> Self {
        let info = status.get_details_error_info();
        let reason = info.map_or_default(|info| info.reason);
        Self {
            code: status.code(),
            reason,
            message: status.message().to_owned(),
        }
    }
}

impl From<&Failed> for Refusal {
    fn from(failed: &Failed) -> Self {
        match failed {
            Failed::Call(status) => Self::from(status),
            Failed::Item(error) => Self {
                code: Code::from(error.code),
                reason: error.reason.clone(),
                message: error.message.clone(),
            },
        }
    }
}

impl TryFrom<&ClientError> for Refusal {
    type Error = anyhow::Error;

    fn try_from(error: &ClientError) -> Result<Self> {
        let call = error
            .call()
            .with_context(|| format!("no node refused: {error}"))?;
        let (reason, message) = (call.reason.clone(), call.message.clone());
        Ok(Self {
            code: call.code,
            reason,
            message,
        })
    }
}

impl Refusal {
    /// Checks the code and the reason, and that the message contains `hint`.
    pub fn must_be(&self, code: Code, reason: &str, hint: &str) -> Result<()> {
        ensure!(
            self.code == code && self.reason == reason && self.message.contains(hint),
            "expected {code:?} {reason} with {hint:?}, and it was {self:?}"
        );
        Ok(())
    }
}

/// Fails if the call was not refused.
pub fn refusal<T>(answer: Result<T, ClientError>) -> Result<Refusal> {
    match answer {
        Ok(_) => bail!("the call was to be refused, and was not"),
        Err(error) => Refusal::try_from(&error),
    }
}
