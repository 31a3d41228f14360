//! `conclave authority`: the cluster's own certificate authority (docs/operate/certificates.md).

mod certificates;
mod inviting;
mod options;
mod replacing;

pub(super) use options::{AuthorityArgs, HsmArgs, InvitationArgs};

use crate::error::CliError;
use crate::session::Session;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum AuthorityCommand {
    /// Write an invitation for a person, a program or a node
    Invite(inviting::InviteArgs),
    /// Issue the certificates that invitees wait for, and bring all nodes up to date
    Admit(inviting::AdmitArgs),
    /// Issue a certificate without an invitation, and without calling the cluster
    Issue(certificates::IssueArgs),
    /// Show who has a certificate or an invitation, and when it ends
    List(certificates::ListArgs),
    /// Renew the certificates of all nodes, or those of principals
    Renew(certificates::RenewArgs),
    /// Revoke certificates, and end their connections
    Revoke(certificates::RevokeArgs),
    /// Replace the authority, and see who still has an old certificate
    Replace(replacing::ReplaceArgs),
    /// Make a new authority after the old one is lost without a copy. Custodians install it
    Recover(replacing::RecoverArgs),
    /// Take over an authority that you have made by hand
    Import(replacing::ImportArgs),
}

pub(crate) async fn run(command: AuthorityCommand, session: &Session) -> Result<(), CliError> {
    match command {
        AuthorityCommand::Invite(args) => inviting::invite(args, session).await,
        AuthorityCommand::Admit(args) => inviting::admit(&args, session).await,
        AuthorityCommand::Issue(args) => certificates::issue(args, session).await,
        AuthorityCommand::List(args) => certificates::list(&args, session).await,
        AuthorityCommand::Recover(args) => Box::pin(replacing::recover(args, session)).await,
        AuthorityCommand::Renew(args) => certificates::renew(&args, session).await,
        AuthorityCommand::Revoke(args) => certificates::revoke(args, session).await,
        AuthorityCommand::Replace(args) => replacing::replace(&args, session).await,
        AuthorityCommand::Import(args) => replacing::import(&args, session).await,
    }
}
