//! Invites one person, program or node.

use super::directory::Directory;
use super::invitations::{HsmChoice, Invitations, JoinFile, node_terms};
use super::visit::Visit;
use crate::{Context, Error};
use conclave_core::PrincipalName;
use conclave_input::{Input, Kind};
use conclave_pki::{Invitation, Invitee, fingerprint};
use std::path::{Path, PathBuf};

/// Whom to invite.
pub enum Guest {
    /// A custodian of the plan is invited as one in any case.
    Principal(PrincipalName),
    Custodian(PrincipalName),
    /// One of the planned nodes, by its name.
    Founder(String),
    /// A later node, by the text of its join file.
    Member(String),
}

impl Guest {
    pub fn from_join_file(path: &Path) -> Result<Self, Error> {
        let text = Input::read_or_stdin(path, Kind::SETTINGS).and_then(|input| input.lines());
        let text = text.map_err(Error::input("USAGE"))?.to_string();
        toml::from_str::<JoinFile>(&text).map_err(|_| Error::NoKey {
            path: path.to_owned(),
            expected: "a join file",
        })?;
        Ok(Self::Member(text))
    }
}

/// Writes an invitation, and withdraws the guest's earlier ones. Also returns the path of its file.
pub async fn invite(
    guest: Guest,
    hsm: &HsmChoice,
    invitations: &Invitations,
    directory: &Directory,
    context: Context<'_>,
) -> Result<(Invitation, PathBuf), Error> {
    let authority = &mut directory.open(context).await?;
    let (before, life) = (authority.ledger.open_invitations(), invitations.life);
    let (plan, is_asked) = (&authority.ledger.plan, matches!(guest, Guest::Custodian(_)));
    let invitation = match guest {
        Guest::Principal(name) | Guest::Custodian(name) => {
            let is_custodian = is_asked || plan.iter().any(|plan| plan.custodians.contains(&name));
            authority.invite(Invitee::Principal { name, is_custodian }, life)?
        }
        Guest::Founder(name) => {
            let node = authority.ledger.founders().find(|node| node.name == name);
            let node = node.cloned().ok_or_else(|| Error::Usage {
                problem: "the plan has no node of this name".to_owned(),
                remedy: "for a later node, run `conclave cluster add`",
            })?;
            let hsm = hsm.choose_for(&authority.ledger)?;
            let (terms, job) = node_terms(&authority.ledger, node, hsm);
            authority.invite_node(terms, job, life)?
        }
        Guest::Member(file) => (invitations.invite_member(authority, &file, hsm, context)).await?,
    };
    let path = invitations.write(&invitation)?;
    let invitee = &invitation.terms.invitee;
    let who = invitee.identity();
    authority.save()?;
    let has_run = (authority.ledger.issued.iter()).any(|issued| issued.is_in_use);
    if has_run && before.iter().any(|(invited, _)| *invited == who) {
        // So that the holder of the old one hears at once that it was withdrawn. The authority refuses it in any case.
        let mut visit = Visit::begin(authority, context).await?;
        visit.deliver(authority).await?;
    }
    let current = authority.ledger.current().into_iter();
    for (_, issued) in current.filter(|(owner, _)| *owner == who) {
        let key = fingerprint(issued.certificate.public_key());
        context.dialog.warn(&format!(
            "{} has the key {key} already, and it stays valid. If it is lost: conclave authority revoke --fingerprint {key}",
            invitee.name()
        ));
    }
    Ok((invitation, path))
}
