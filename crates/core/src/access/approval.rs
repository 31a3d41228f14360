//! Dual control: the steps of an approval, and who can meet a `require` rule. [`crate::proposal`] keeps the changes that wait
//! (docs/adr/0031).

use super::Access;
use crate::codec;
use crate::context::EncryptionContext;
use crate::custody::Custodians;
use crate::descriptor::{About, Descriptor};
use crate::ids::{ProposalId, VersionNumber};
use crate::limits::SIGNATURE_BYTES_MAX;
use crate::names::{KeyName, PrincipalName};
use crate::refusal::ApprovalRefusal;
use crate::rules::{Permission, Rule, Scope};
use conclave_record::{AuditOperation as Op, Signature};
use conclave_types::Signed;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApprovalStep {
    /// An export is a use, and no change. This step stands for it in a proposal.
    Export(Box<Export>),
    Approve(ProposalId, Box<Signature>),
    Withdraw(ProposalId),
}

impl ApprovalStep {
    pub fn is_bounded(&self) -> bool {
        !matches!(self, Self::Approve(_, it) if codec::encoded_bytes(it) > SIGNATURE_BYTES_MAX)
    }

    pub(crate) fn describe(&self) -> Descriptor<'_> {
        let of = |operation, id| {
            Descriptor::new(operation, Permission::Approve, About::Scope(Scope::All))
                .detail(format!("proposal {id}"))
        };
        match self {
            Self::Export(it) => Descriptor::new(
                Op::PermitExport,
                Permission::ExportKey,
                About::Key(&it.key, Some(it.version)),
            ),
            Self::Approve(id, _) => of(Op::Approve, id),
            Self::Withdraw(id) => of(Op::WithdrawProposal, id),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Export {
    pub key: KeyName,
    pub version: VersionNumber,
    pub to: ExportedTo,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExportedTo {
    /// The SHA-256 of the public key.
    Public([u8; 32]),
    Key(KeyName, VersionNumber, EncryptionContext),
}

/// People who can meet a `require` rule together, and how many of them it takes.
pub(crate) type Panel<'a> = (Vec<&'a PrincipalName>, usize);

impl Access {
    /// Refuses a `require` rule that too few people could meet.
    pub(crate) fn check_enrolled(
        &self,
        custodians: &Custodians,
        rule: &Rule,
        requester: Option<&PrincipalName>,
    ) -> Result<(), ApprovalRefusal> {
        let keyring = rule.scope.keyring();
        let has_key = |who: &PrincipalName| self.keys_of(who, keyring).next().is_some();

        let is_enough = |(people, needed): Panel<'_>| {
            people.into_iter().filter(|it| has_key(it)).count() >= needed
        };
        if panels(custodians, rule, requester).any(is_enough) {
            return Ok(());
        }
        Err(ApprovalRefusal::TooFewKeys(rule.clone().into()))
    }

    pub(crate) fn is_enrolled(&self, who: &PrincipalName, signed: &Signed, rule: &Rule) -> bool {
        self.keys_of(who, rule.scope.keyring())
            .any(|it| it == signed.fingerprint)
    }
}

pub(crate) fn panels<'a>(
    custodians: &'a Custodians,
    rule: &'a Rule,
    requester: Option<&'a PrincipalName>,
) -> impl Iterator<Item = Panel<'a>> {
    let is_other = move |it: &&PrincipalName| Some(*it) != requester;
    rule.requirement().into_iter().flat_map(move |it| {
        let named = it
            .approvers
            .iter()
            .filter(is_other)
            .chain(requester.filter(|_| rule.is_touch()));
        let custody = custodians
            .custody()
            .filter(|all| it.or_custodians && all.unconfirmed().is_none());
        let custody = custody.map(|all| {
            (
                all.custodians
                    .iter()
                    .map(|it| &it.name)
                    .filter(is_other)
                    .collect(),
                all.threshold.into(),
            )
        });
        [(named.collect(), it.threshold.into())]
            .into_iter()
            .chain(custody)
    })
}
