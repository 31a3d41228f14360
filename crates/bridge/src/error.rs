//! Why the bridge cannot do something.

use conclave_client::ClientError;
use std::error::Error;
use std::iter::successors;

pub(crate) type Result<T> = std::result::Result<T, BridgeError>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum BridgeError {
    #[error("{0}; what to do: {remedy}", remedy = .0.remedy())]
    Cluster(#[from] ClientError),
    #[error("{call} failed: {text}")]
    Cloud {
        call: &'static str,
        fault: Fault,
        text: String,
    },
    #[error("{0}")]
    Stuck(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    NotFound,
    Exists,
    /// The cloud has done nothing.
    Throttled,
    /// The cloud may have done what the call asked for.
    Unknown,
    Refused,
}

impl Fault {
    pub(crate) fn of_status(status: Option<u16>) -> Self {
        match status {
            Some(404) => Self::NotFound,
            Some(409) => Self::Exists,
            Some(429) => Self::Throttled,
            None | Some(408 | 500..) => Self::Unknown,
            Some(_) => Self::Refused,
        }
    }
}

pub(crate) fn stuck(text: impl Into<String>) -> BridgeError {
    BridgeError::Stuck(text.into())
}

/// An error with its causes.
pub(crate) fn chain(error: &(dyn Error + 'static)) -> String {
    let texts = successors(Some(error), |it| (*it).source()).map(ToString::to_string);
    texts.fold(String::new(), |all, it| match all.as_str() {
        "" => it,
        _ if all.contains(&it) => all,
        _ => format!("{all}: {it}"),
    })
}

/// Turns one kind of fault into `None`.
pub(crate) fn unless<T>(wanted: Fault, result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(BridgeError::Cloud { fault, .. }) if fault == wanted => Ok(None),
        other => other.map(Some),
    }
}
