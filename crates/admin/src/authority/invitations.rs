//! Makes the invitations of people and nodes, and writes their files. A plan, a restore and each later invitation use this.

use super::register;
use super::visit::Visit;
use crate::limits::INVITATION_LIFE_DEFAULT;
use crate::{Context, Error};
use conclave_client::ClientError;
use conclave_core::members::Addresses;
use conclave_core::{NodeId, PrincipalName};
use conclave_env::RemoteIdentity;
use conclave_input::locate;
use conclave_pki::{
    Authority, Backup, Invitation, Invitee, Ledger, Node, NodeHsm, NodeTerms, RestoreTerms, files,
};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The time is as long as the job keeps its backups, so an erasure takes nothing from the time in which a restore can undo a mistake.
const PROTECTION: &str = " --encrypt --erase-after 2d";
/// Where Debian has it.
const SOFTHSM: &str = "/usr/lib/softhsm/libsofthsm2.so";

/// Where invitations are written, and how long they work.
#[derive(Clone, Debug)]
pub struct Invitations {
    pub dir: PathBuf,
    pub life: Duration,
}

/// What the user has said about the HSM of new nodes.
#[derive(Clone, Debug, Default)]
pub struct HsmChoice {
    /// The path of a PKCS#11 module, `softhsm` or `software`.
    pub module: Option<String>,
    pub token: Option<String>,
    pub auto_unseal: bool,
}

/// What we need of a join file. The node reads the rest.
#[derive(Deserialize)]
pub(super) struct JoinFile {
    cluster: String,
    node: u64,
    members: Vec<JoinMember>,
}

#[derive(Deserialize)]
struct JoinMember {
    id: u64,
    name: String,
    #[serde(flatten)]
    addresses: Addresses,
    #[serde(default)]
    tiebreaker: bool,
}

impl Default for Invitations {
    fn default() -> Self {
        let (dir, life) = (Self::DIR.into(), INVITATION_LIFE_DEFAULT);
        Self { dir, life }
    }
}

impl Invitations {
    pub const DIR: &str = "invitations";

    /// Writes the file of an invitation, and returns its path.
    pub(crate) fn write(&self, invitation: &Invitation) -> Result<PathBuf, Error> {
        let name = invitation.terms.invitee.name().replace('/', "-");
        let path = locate(Path::new(""), &self.dir).join(format!("{name}.invitation"));
        files::replace(&path, invitation.text())?;
        Ok(path)
    }

    /// Invites all nodes of the ledger, and the people of its plan who have no certificate, other than `me`. Returns the files.
    /// Only the first node gets the source of a `restore`.
    pub(crate) fn invite_all(
        &self,
        authority: &mut Authority,
        mut restore: Option<RestoreTerms>,
        takes_over: bool,
        me: Option<&str>,
    ) -> Result<Vec<PathBuf>, Error> {
        let (plan, mut files) = (authority.ledger.plan.clone(), Vec::new());
        let plan = plan.expect("the caller has made a plan");
        let restoring = authority.ledger.restoring.clone();
        let details = restoring.and_then(|restoring| restoring.details);
        let survivors = details.map_or_default(|details| details.survivors);
        for node in authority.ledger.nodes.clone() {
            let (mut terms, mut job) = node_terms(&authority.ledger, node, plan.hsm.clone());
            if let (Some((_, job)), Some(restore), true) = (&mut job, &restore, takes_over) {
                // A copy of these settings then takes nothing over for a later incarnation.
                job.options = format!("{} --take-over={}", job.options, restore.incarnation);
            }
            let address = &terms.node.addresses.api;
            let survivor = survivors.iter().find(|old| old.addresses.api == *address);
            terms.restore = restore.as_mut().map(|restore| RestoreTerms {
                incarnation: restore.incarnation,
                source: restore.source.take(),
                replaces: survivor.map(|old| old.id),
            });
            files.push(self.write(&authority.invite_node(terms, job, self.life)?)?);
        }
        let people: BTreeSet<_> = plan.admins.iter().chain(&plan.custodians).collect();
        for name in people {
            let who = RemoteIdentity::Principal(name.clone());
            if authority.ledger.current_of(&who).is_none() && me != Some(name.as_str()) {
                let (name, is_custodian) = (name.clone(), plan.custodians.contains(name));
                let invitee = Invitee::Principal { name, is_custodian };
                files.push(self.write(&authority.invite(invitee, self.life)?)?);
            }
        }
        Ok(files)
    }

    /// Invites the node of a join file. It gets the settings of the other nodes.
    pub(crate) async fn invite_member(
        &self,
        authority: &mut Authority,
        join_file: &str,
        hsm: &HsmChoice,
        context: Context<'_>,
    ) -> Result<Invitation, Error> {
        let what = "it has no join file";
        let file = toml::from_str(join_file).map_err(|_| ClientError::BadAnswer { what })?;
        let visit = Visit::begin(authority, context).await?;
        let (node, is_tiebreaker) = add_node(file, &mut authority.ledger)?;
        let hsm = if is_tiebreaker {
            NodeHsm::Software
        } else {
            hsm.choose_for(&authority.ledger)?
        };
        let (mut terms, mut job) = node_terms(&authority.ledger, node, hsm);
        terms.join_file = Some(join_file.to_owned());
        terms.settings = register::settings(&visit.inspected()).unwrap_or(terms.settings);
        if is_tiebreaker {
            (terms.settings, job) = (String::new(), None);
        }
        Ok(authority.invite_node(terms, job, self.life)?)
    }
}

impl HsmChoice {
    /// Like [`Self::choose`], with the HSM of the ledger's plan.
    pub(crate) fn choose_for(&self, ledger: &Ledger) -> Result<NodeHsm, Error> {
        self.choose(ledger.plan.as_ref().map(|plan| &plan.hsm))
    }

    /// Checks the choice, and takes from `planned` what it leaves open.
    pub(crate) fn choose(&self, planned: Option<&NodeHsm>) -> Result<NodeHsm, Error> {
        let wrong = |problem: &str| Error::Usage {
            problem: problem.to_owned(),
            remedy: "give --hsm with the whole path of the PKCS#11 module on the nodes, or `softhsm`, or `software`",
        };
        let (module, token, auto_unseal) = match planned.cloned() {
            Some(NodeHsm::Pkcs11 {
                module,
                token,
                auto_unseal,
            }) => (Some(module), token, auto_unseal),
            Some(NodeHsm::Software) | None => (None, "conclave".to_owned(), false),
        };
        let module = match self.module.as_deref() {
            None if planned.is_some() => module,
            None => return Err(wrong("you did not say which HSM the nodes have")),
            Some("software") => None,
            Some("softhsm") => Some(SOFTHSM.into()),
            Some(path) if path.starts_with('/') => Some(path.into()),
            Some(_) => return Err(wrong("this is no module")),
        };
        let token = self.token.clone().unwrap_or(token);
        match module {
            Some(_) if !(1..=32).contains(&token.len()) || token.contains(char::is_control) => {
                Err(Error::Usage {
                    problem: "the label of a token has 1 to 32 bytes".to_owned(),
                    remedy: "give the label that the token has on the nodes",
                })
            }
            Some(module) => Ok(NodeHsm::Pkcs11 {
                module,
                token,
                auto_unseal: auto_unseal || self.auto_unseal,
            }),
            None if self.auto_unseal => Err(wrong("auto-unseal needs an HSM")),
            None => Ok(NodeHsm::Software),
        }
    }
}

/// Returns the planned terms of a node, and the backup job for its machine. Every node gets this job, and they take turns.
pub(super) fn node_terms(
    ledger: &Ledger,
    node: Node,
    hsm: NodeHsm,
) -> (NodeTerms, Option<(PrincipalName, Backup)>) {
    let plan = ledger.plan.as_ref();
    let job = plan.and_then(|plan| {
        let (name, repository) = plan.backup.clone()?;
        let protection = plan.protects_backups.then_some(PROTECTION);
        let backup = Backup {
            place: repository,
            invitation: String::new(),
            options: "--take-turns --beside-node".to_owned() + protection.unwrap_or_default(),
            notify: plan.notify.clone(),
        };
        Some((name, backup))
    });
    let terms = NodeTerms {
        node,
        admins: plan.map_or_default(|plan| plan.admins.clone()),
        join_file: None,
        hsm,
        backup: None,
        settings: plan.map_or_default(|plan| plan.settings.clone()),
        restore: None,
    };
    (terms, job)
}

/// Puts the node of a join file into the ledger. Returns the node, and whether it is a tiebreaker.
fn add_node(file: JoinFile, ledger: &mut Ledger) -> Result<(Node, bool), Error> {
    let is_own = |member: &JoinMember| member.id == file.node && member.addresses.is_well_formed();
    let own = (file.members.into_iter().find(is_own))
        .filter(|_| file.cluster == ledger.cluster.to_string())
        .ok_or_else(|| Error::Usage {
            problem: format!("this is no join file of cluster {}", ledger.cluster),
            remedy: "give the file that `conclave cluster add` has written",
        })?;
    let node = Node {
        id: NodeId(own.id),
        name: own.name,
        addresses: own.addresses,
    };
    (ledger.nodes).retain(|other| other.id != node.id && other.addresses.api != node.addresses.api);
    ledger.nodes.push(node.clone());
    Ok((node, own.tiebreaker))
}
