//! Refusals of approvals, logins and passkeys.

use crate::ids::ProposalId;
use crate::names::PrincipalName;
use crate::rules::Rule;
use conclave_record::Reason;
use serde::{Deserialize, Serialize};
use thiserror::Error;

#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApprovalRefusal {
    #[error("the request waits as proposal {id}, because of the rule `{rule}`")]
    Needed { id: ProposalId, rule: Box<Rule> },
    #[error("too few people have enrolled a key on `{}` to meet the rule `{}`; a requester counts only for `touch`", .0.scope.keyring(), .0)]
    TooFewKeys(Box<Rule>),
    #[error(
        "an admin on `*` could get round the rule `{0}`: close the keyring, or require approvals for `access` on `*`"
    )]
    Open(Box<Rule>),
    #[error("the proposal has expired: ask for the change again")]
    Expired,
    #[error("the key or the rules have changed since the proposal was made")]
    Outdated,
    #[error("you cannot approve your own request")]
    Own,
    #[error("the signature is not valid for the statement of this proposal")]
    Invalid,
    #[error("the key {0} is not enrolled for you on the keyring of the `require` rule")]
    NotEnrolled(String),
    #[error("the signature does not show that somebody touched a FIDO key")]
    NotTouched,
    #[error("the passkey signed on a page that no member of the cluster serves")]
    ForeignPage,
    #[error(
        "`touch` counts only from the command line, because a node serves the page for a passkey"
    )]
    TouchOnPage,
    #[error("this approval adds nothing: each person and each key counts once")]
    Twice,
}

impl ApprovalRefusal {
    pub fn reason(&self) -> Reason {
        match self {
            Self::Needed { .. } => Reason::ApprovalNeeded,
            Self::TooFewKeys(_) => Reason::ApproversMissing,
            Self::Open(_) => Reason::KeyringOpen,
            Self::Expired | Self::Outdated => Reason::ProposalVoid,
            Self::Own | Self::Twice => Reason::ApprovalNotCounted,
            Self::Invalid | Self::ForeignPage => Reason::ApprovalInvalid,
            Self::NotEnrolled(_) => Reason::KeyNotEnrolled,
            Self::NotTouched | Self::TouchOnPage => Reason::TouchMissing,
        }
    }
}

/// Why a change of issuers, bindings, credentials or passkeys was refused.
#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginRefusal {
    #[error("no rule names the issuer {0}: add the rule `issuer {0}` first")]
    NoIssuer(String),
    #[error(
        "another rule has the same credential as `{0}`: remove the other rule in the same change"
    )]
    Twice(Box<Rule>),
    #[error("only a certificate from your certificate authority can do this, and not a login")]
    NoCertificate,
    #[error("{0} has no such passkey")]
    NoPasskey(PrincipalName),
    #[error("the caller's token cannot be renewed: log in again")]
    NotRenewable,
    #[error("the caller's token has too many ancestors to get a child: use an earlier token")]
    Generations,
    #[error(
        "this change needs approvals, and a token cannot ask for them: use an API key or a certificate"
    )]
    NoProposal,
    #[error(
        "the credential in `{0}` is of the old service key, and cannot outlast the overlap: create a new credential"
    )]
    OldCredential(Box<Rule>),
}

impl LoginRefusal {
    pub fn reason(&self) -> Reason {
        match self {
            Self::NoIssuer(_) => Reason::IssuerNotFound,
            Self::Twice(_) => Reason::CredentialExists,
            Self::NotRenewable | Self::Generations | Self::NoProposal | Self::OldCredential(_) => {
                Reason::LimitReached
            }
            Self::NoCertificate => Reason::CertificateNeeded,
            Self::NoPasskey(_) => Reason::PasskeyNotFound,
        }
    }
}
