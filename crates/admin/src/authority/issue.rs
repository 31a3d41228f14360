//! Issues a certificate without an invitation, and renews certificates.

use super::directory::Directory;
use super::visit::Visit;
use crate::{Context, Error, files};
use conclave_env::RemoteIdentity;
use conclave_input::{Input, Kind};
use conclave_pki::limits::WAITING_MAX;
use conclave_pki::{Authority, Certificate, Ledger, Signer};
use std::path::Path;

/// A certificate, with the name by which the ledger knows its owner.
pub struct Named {
    pub name: String,
    pub certificate: Certificate,
}

pub struct Issue<'a> {
    pub owner: RemoteIdentity,
    /// A node's DNS names and IP addresses, besides those that the ledger has.
    pub hosts: &'a [String],
    /// A certificate request. Without one, a key is made.
    pub request: Option<&'a Path>,
    /// The new files for this key, and for the certificate.
    pub key_out: Option<&'a Path>,
    pub out: &'a Path,
    pub days: u16,
}

pub struct Renew<'a> {
    /// The names of nodes and principals. Empty for all nodes.
    pub owners: &'a [String],
    /// All nodes and all principals.
    pub all: bool,
    /// From now on, the certificates of all nodes have the added hosts, and lack the dropped ones.
    pub added_hosts: &'a [String],
    pub dropped_hosts: &'a [String],
    pub days: u16,
}

pub struct Renewed {
    pub certificates: Vec<Named>,
    /// An error unless all nodes have the newest files.
    pub delivery: Result<(), Error>,
}

impl Named {
    pub(super) fn of(certificate: Certificate, ledger: &Ledger) -> Self {
        let name = certificate.identity().map(|owner| ledger.name_of(&owner));
        let name = name.unwrap_or_default();
        Self { name, certificate }
    }
}

impl Issue<'_> {
    /// Issues the certificate, and writes its files. Calls no node, and overwrites nothing.
    pub async fn run(&self, directory: &Directory, context: Context<'_>) -> Result<Named, Error> {
        let mut outs = [self.out].into_iter().chain(self.key_out);
        if let Some(path) = outs.find(|path| path.symlink_metadata().is_ok()) {
            return Err(Error::Exists { path: path.into() });
        }
        let own = Signer::generate()?;
        let key = match self.request {
            Some(path) => {
                let request = Input::read_or_stdin(path, Kind::CERTIFICATES)?;
                Authority::key_of_request(&request.certificate_request()?)?
            }
            None => own.public_key(),
        };
        let mut authority = directory.open(context).await?;
        if is_unknown_node(&self.owner, &authority.ledger) && self.hosts.is_empty() {
            return Err(Error::Usage {
                problem: format!("the authority does not know where {} is", self.owner),
                remedy: "add --name with the host of its addresses",
            });
        }
        let certificate = authority.issue(&self.owner, &key, self.hosts, self.days)?;
        // So that the ledger gets no certificate that cannot be written.
        files::check_can_create(self.out)?;
        if let Some(path) = self.key_out {
            files::write_new(path, own.pem().as_bytes())?;
        }
        authority.save()?;
        files::write_new(self.out, certificate.pem().as_bytes())?;
        Ok(Named::of(certificate, &authority.ledger))
    }
}

impl Renew<'_> {
    /// Issues new certificates for the same keys. Installs those of nodes, and leaves the others on the nodes for their owners.
    pub async fn run(&self, directory: &Directory, context: Context<'_>) -> Result<Renewed, Error> {
        let mut authority = directory.open(context).await?;
        let mut visit = Visit::begin(&mut authority, context).await?;
        let hosts = &mut authority.ledger.names;
        hosts.extend(self.added_hosts.iter().cloned());
        hosts.retain(|host| !self.dropped_hosts.contains(host));
        let due = self.choose(&authority.ledger, context)?;
        if authority.ledger.is_recovering() {
            return Err(Error::NothingDone {
                problem: "the nodes still trust the lost authority".to_owned(),
                remedy: "finish `conclave authority recover` first, which renews all certificates",
            });
        }
        let (mut certificates, mut waiting) = (Vec::new(), 0);
        for (old, days) in due {
            let certificate = authority.renew(&old.certificate, self.dropped_hosts, days)?;
            waiting += usize::from(certificate.is_of_principal());
            certificates.push(Named { certificate, ..old });
        }
        visit.deliver(&mut authority).await?;
        if waiting > WAITING_MAX {
            context.dialog.warn(&format!(
                "the nodes keep only {WAITING_MAX} renewals at a time. When these are fetched, run `conclave authority admit` for the next ones"
            ));
        }
        Ok(Renewed {
            certificates,
            delivery: visit.check_all_reached(&authority.ledger),
        })
    }

    /// Returns the certificates to renew, each with the days of its successor.
    fn choose(&self, ledger: &Ledger, context: Context<'_>) -> Result<Vec<(Named, u16)>, Error> {
        let mut due = Vec::new();
        for (owner, issued) in ledger.current() {
            let old = Named::of(issued.certificate.clone(), ledger);
            let (name, is_of_principal) = (&old.name, old.certificate.is_of_principal());
            let is_implied = self.owners.is_empty() && matches!(owner, RemoteIdentity::Node(_));
            let is_meant = self.all || is_implied || self.owners.contains(name);
            if !is_meant || is_unknown_node(&owner, ledger) {
                continue;
            }
            if self.all && is_lapsed(&old.certificate) {
                context.dialog.warn(&format!("a certificate of {name} has ended, and stays so. To revive it: conclave authority renew {name}"));
            } else if self.all && is_of_principal && ledger.is_short(issued) {
                due.push((old, self.days.min(issued.certificate.days())));
            } else {
                due.push((old, self.days));
            }
        }
        let is_unknown = |name: &&String| due.iter().all(|(old, _)| old.name != **name);
        let unknown = self.owners.iter().find(is_unknown);
        if unknown.is_some() || due.is_empty() {
            return Err(Error::NothingDone {
                problem: format!(
                    "the authority has no certificate of {} that it could renew",
                    unknown.map_or("a node", |name| name)
                ),
                remedy: "see `conclave authority list`. Invite a new principal, or add a certificate with `conclave authority import`",
            });
        }
        Ok(due)
    }
}

/// Returns whether only a renewal by name revives this certificate. A member of the cluster always needs one.
pub(super) fn is_lapsed(certificate: &Certificate) -> bool {
    certificate.is_of_principal() && certificate.has_ended()
}

/// Returns whether this is a node that has left, or of which the ledger has never heard.
pub(super) fn is_unknown_node(who: &RemoteIdentity, ledger: &Ledger) -> bool {
    matches!(who, RemoteIdentity::Node(id) if !ledger.has_node(*id))
}
