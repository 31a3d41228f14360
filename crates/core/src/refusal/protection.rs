//! Refusals about the protection period, and about what the custodians decide in it.

use crate::ids::Revision;
use crate::limits::{CUSTODIAN_REQUESTS_MAX, FORGETTINGS_MAX, PROTECTED_KEYRINGS_MAX};
use crate::names::KeyName;
use conclave_record::Reason;
use serde::{Deserialize, Serialize};
use thiserror::Error;

#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProtectionRefusal {
    #[error(
        "this cluster is protected, so its custodians must allow {what}. They have request {id}: ask them to run \
         `conclave custody attend`, and then repeat the command within a day"
    )]
    NeedsCustodians { id: Revision, what: String },
    #[error(
        "only custodians who sign can decide this: have them run `conclave custody require-signatures`"
    )]
    NeedsSignatures,
    #[error("there is no request {0} to the custodians, and a request ends after a day: ask again")]
    NoRequest(Revision),
    #[error(
        "nothing that can still be brought back fits this request: `conclave custody protect` lists what is not final yet"
    )]
    NothingToRecover,
    #[error(
        "a protection period is 0 to 90 days, and only a keyring can be without one of its own"
    )]
    Period,
    #[error(
        "{CUSTODIAN_REQUESTS_MAX} requests wait for the custodians: ask a custodian to make this one, or wait for a day"
    )]
    TooManyRequests,
    #[error(
        "{PROTECTED_KEYRINGS_MAX} keyrings have a protection period of their own: first let one follow the cluster again"
    )]
    TooManyKeyrings,
    #[error(
        "{FORGETTINGS_MAX} requests to forget personal data wait for the end of the protection period: retry when the first is final"
    )]
    TooManyForgettings,
    #[error(
        "KMIP finds key {0} only under this name, and its keyring has a protection period: wait until the key is destroyed"
    )]
    KmipName(KeyName),
}

impl ProtectionRefusal {
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Self::NeedsCustodians { .. } | Self::NeedsSignatures => Reason::CustodiansNeeded,
            Self::NoRequest(_) => Reason::ProposalVoid,
            Self::NothingToRecover | Self::KmipName(_) => Reason::KeyState,
            Self::Period => Reason::Malformed,
            Self::TooManyRequests | Self::TooManyKeyrings | Self::TooManyForgettings => {
                Reason::LimitReached
            }
        }
    }
}
