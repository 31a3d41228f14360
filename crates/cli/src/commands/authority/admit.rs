//! `conclave authority admit`. The ceremony admits people in the same way.

use super::invite::InvitationArgs;
use super::open::AuthorityArgs;
use super::visit::Visit;
use crate::error::CliError;
use crate::parse::interval;
use crate::session::Session;
use crate::waiting::Waiting;
use clap::Args;
use conclave_core::{NodeId, PrincipalName};
use conclave_env::os::OsClock;
use conclave_env::{Clock as _, RemoteIdentity};
use conclave_pki::{Authority, Certificate, Invitee, Ledger};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const HELP: &str = "\
Examples:
  conclave authority admit
  conclave authority admit --wait 1h

An invitee's `enrol` leaves a request on the nodes. This command fetches the requests, issues the certificates, and leaves them on
the nodes. It also gives each node the newest revocation list and certificate, so run it after a node was down.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct AdmitArgs {
    /// Go on for this long, or until all invitations are used: 30s, 10m, 8h
    #[arg(long, value_name = "TIME", value_parser = interval)]
    wait: Option<Duration>,
    #[command(flatten)]
    authority: AuthorityArgs,
}

/// Visits the nodes again and again, and says each thing once.
pub(crate) struct Admitter {
    pub(crate) authority: Authority,
    said: Vec<String>,
    /// A ledger, and the nodes that have it.
    delivered: Option<(Ledger, BTreeSet<NodeId>)>,
}

impl Admitter {
    pub(crate) fn new(authority: Authority) -> Self {
        Self {
            authority,
            said: Vec::new(),
            delivered: None,
        }
    }

    pub(crate) async fn visit(&mut self, session: &Session) -> Result<Visit, CliError> {
        let mut visit = Visit::begin(&mut self.authority, session, &BTreeMap::new()).await?;
        let news = visit.admit(&mut self.authority)?;
        let delivered = self
            .delivered
            .take()
            .filter(|(ledger, _)| *ledger == self.authority.ledger);
        let (ledger, done) = (
            self.authority.ledger.clone(),
            delivered.unzip().1.unwrap_or_default(),
        );
        visit
            .deliver(&mut self.authority, |id| !done.contains(&id))
            .await?;
        self.delivered = Some((ledger, visit.reached()));
        for line in news {
            if !self.said.contains(&line) {
                session.output.note(&line);
                self.said.push(line);
            }
        }
        Ok(visit)
    }

    /// Writes an invitation, unless the principal has a certificate or an invitation that works.
    pub(crate) fn invite_if_unknown(
        &mut self,
        name: &str,
        is_custodian: bool,
        terms: &InvitationArgs,
        session: &Session,
    ) -> Result<(), CliError> {
        let name = PrincipalName::new(name).expect("the parser has checked it");
        if self.knows(&RemoteIdentity::Principal(name.clone())) {
            return Ok(());
        }
        let invitation = self.authority.invite(
            Invitee::Principal {
                name: name.clone(),
                is_custodian,
            },
            terms.expires,
        )?;
        let path = terms.write(&invitation)?;
        self.authority.save()?;
        session.output.note(&format!(
            "hand {} to {name}, who runs `conclave enrol` with it. Keep it secret",
            path.display()
        ));
        Ok(())
    }

    /// Whether somebody has a certificate or an invitation that has not ended.
    pub(crate) fn knows(&self, who: &RemoteIdentity) -> bool {
        let ledger = &self.authority.ledger;
        let certified = ledger
            .current()
            .into_iter()
            .map(|(owner, it)| (owner, it.certificate.ends()));
        let mut all = certified.chain(ledger.open_invitations());
        all.any(|(owner, until)| owner == *who && OsClock.now() < until)
    }

    /// Revokes the certificates of nodes that have left, and of their backup jobs. The next visit tells the others.
    pub(crate) fn retire(&mut self, nodes: &[NodeId]) -> Result<(), CliError> {
        let before = self.authority.ledger.clone();
        let is_theirs = |it: &Certificate| {
            nodes
                .iter()
                .any(|id| before.belongs_to(it, &RemoteIdentity::Node(*id)))
        };
        self.authority.ledger.revoke(is_theirs)?;
        Ok(())
    }

    /// The principals whose invitations are open, and whether each has expired.
    pub(crate) fn invited(&self) -> Vec<(String, bool)> {
        let open = self.authority.ledger.open_invitations().into_iter();
        let people = open.filter(|(who, _)| matches!(who, RemoteIdentity::Principal(_)));
        // The backup jobs of all nodes have one name.
        let named =
            people.map(|(who, until)| (self.authority.ledger.name_of(&who), until < OsClock.now()));
        named.collect::<BTreeSet<_>>().into_iter().collect()
    }
}

pub(crate) async fn run(args: AdmitArgs, session: &Session) -> Result<(), CliError> {
    let mut admitter = Admitter::new(args.authority.open().await?);
    let mut waiting = args.wait.map(|it| Waiting::new(it, &session.output));
    loop {
        let visit = admitter.visit(session).await?;
        let invited = admitter
            .invited()
            .into_iter()
            .filter(|(_, has_expired)| !has_expired);
        let invited: Vec<_> = invited.map(|(name, _)| name).collect();
        let missing = [invited.clone(), visit.failures(&admitter.authority.ledger)].concat();
        if let Some(waiting) = waiting.as_mut().filter(|_| !missing.is_empty()) {
            admitter
                .authority
                .release_during(waiting.pause(&missing.join("; ")))
                .await??;
            continue;
        }
        let text = || match invited.as_slice() {
            [] => "No invitation of a principal is open.".to_owned(),
            _ => format!("Invited, and not enrolled yet: {}.", invited.join(", ")),
        };
        session.output.print(
            text,
            || json!({ "events": admitter.said, "invited": invited }),
        )?;
        return visit.check_all_reached(&admitter.authority.ledger);
    }
}
