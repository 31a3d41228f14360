//! Why we do not trust the certificate of a server.

use conclave_types::TimeMs;
use rustls::CertificateError;
use std::io;
use thiserror::Error;
use x509_parser::time::ASN1Time;

/// Inside the [`io::Error`] of a failed connection.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("the certificate of {address} is not to be trusted: {why}")]
pub struct Distrust {
    pub address: String,
    pub why: DistrustReason,
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum DistrustReason {
    #[error("none of our authorities has issued it (UnknownIssuer)")]
    Authority,
    #[error("it expired on {}: renew it, or set this machine's clock", date(*.0))]
    Expired(TimeMs),
    #[error("{0}")]
    Other(String),
}

impl Distrust {
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

impl From<&CertificateError> for DistrustReason {
    fn from(error: &CertificateError) -> Self {
        if let CertificateError::ExpiredContext { not_after, .. } = error {
            Self::Expired(TimeMs(not_after.as_secs().saturating_mul(1_000)))
        } else if *error == CertificateError::UnknownIssuer {
            Self::Authority
        } else {
            Self::Other(error.to_string())
        }
    }
}

fn date(time: TimeMs) -> String {
    let seconds = i64::try_from(time.0 / 1_000).unwrap_or(i64::MAX);
    let time = ASN1Time::from_timestamp(seconds);
    time.map_or_else(
        |_| seconds.to_string(),
        |it| it.to_datetime().date().to_string(),
    )
}
