//! Makes a person's key from their invitation, gets its certificate, and writes their profile. A custodian also registers an identity.

use crate::authority::Directory;
use crate::custody::identity::{Lock, own_identity};
use crate::limits::STATUS_MAX;
use crate::profiles::Enrolled;
use crate::renew::{accept, check_has_begun, does_not_work};
use crate::waiting::Waiting;
use crate::{Context, Error, fleet};
use conclave_client::v1;
use conclave_env::{Expect, Network};
use conclave_input::{Input, Kind};
use conclave_pki::files::replace;
use conclave_pki::{
    Admission, Authority, Certificate, Invitation, Invitee, PkiError, Signer, bundle, fingerprint,
};
use conclave_proto::Reason;
use conclave_tls::{Distrust, DistrustReason, TlsDialer};
use futures::future::join_all;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub struct Enrolment<'a> {
    pub invitation: &'a Invitation,
    /// The name of the new profile.
    pub label: &'a str,
    /// The file of profiles. It need not exist.
    pub profiles: &'a Path,
    /// Whether this file itself has a profile of that name.
    pub is_label_in_file: bool,
    /// The default profile. The first profile that is enrolled becomes the default.
    pub default: Option<String>,
    /// For a custodian's identity.
    pub post_quantum: bool,
    pub lock: Lock,
    pub authority: Directory,
    pub wait: Duration,
}

pub struct Outcome {
    pub profile: Enrolled,
    /// Only a custodian has a recipient. They are late if the ceremony is over.
    pub recipient: Option<String>,
    pub is_late: bool,
}

/// A key and its request. They are on the disk before anybody sees them, because the authority takes only one request.
struct Pending {
    key: Signer,
    request: Certificate,
    ca: PathBuf,
}

/// A certificate, and the authorities to trust.
type Granted = (Certificate, Vec<Certificate>);

impl Enrolment<'_> {
    /// Waits until the holder of the authority has admitted the request. Can be repeated. The `context` is that of the new profile.
    pub async fn run(&self, context: Context<'_>) -> Result<Outcome, Error> {
        let profile = Enrolled::named(self.profiles, self.label);
        let is_custodian = self.check_invitee()?;
        self.check_free(&profile)?;
        let waiting = &mut Waiting::new(self.wait, context.dialog);
        (self.get_certificate(&profile, is_custodian, waiting, context)).await?;
        drop(std::fs::remove_dir_all(profile.dir().join("pending")));
        if self.default.is_none() && Enrolled::default_name(self.profiles).is_none() {
            Enrolled::make_default(self.profiles, self.label)?;
        }
        let (mut recipient, mut is_late) = (None, false);
        if is_custodian {
            let identity = profile.identity();
            let own =
                own_identity(context.dialog, &identity, self.post_quantum, &self.lock).await?;
            is_late = !join(&own, waiting, context).await?;
            recipient = Some(own);
        }
        Ok(Outcome {
            profile,
            recipient,
            is_late,
        })
    }

    /// Checks that the invitation is for a principal, and that the options fit. Returns whether the principal is a custodian.
    fn check_invitee(&self) -> Result<bool, Error> {
        let invitee = &self.invitation.terms.invitee;
        let name = invitee.name();
        match invitee {
            Invitee::Node(_) => Err(Error::Invitation {
                problem: format!("this invitation is for the node {name}"),
                remedy: "on that node, run `conclaved-setup enrol` with it",
            }),
            Invitee::Principal { is_custodian, .. } if *is_custodian => Ok(true),
            Invitee::Principal { .. } if self.post_quantum => Err(Error::Usage {
                problem: format!(
                    "--post-quantum is for custodians, and {name} is not invited as one"
                ),
                remedy: "leave it out: certificates stay classical",
            }),
            Invitee::Principal { .. } if self.lock != Lock::None => Err(Error::Usage {
                problem: format!(
                    "only a custodian has an identity to protect, and {name} is not invited as one"
                ),
                remedy: "leave out --with-passphrase and --with-plugin",
            }),
            Invitee::Principal { .. } => Ok(false),
        }
    }

    /// Checks that the profile is nobody else's. A new invitation for the same principal replaces the key, and keeps the share.
    fn check_free(&self, profile: &Enrolled) -> Result<(), Error> {
        let (terms, label) = (&self.invitation.terms, self.label);
        let old = Certificate::read(&profile.cert()).ok();
        let is_other = old.and_then(|old| old.subject()).is_some_and(|old| {
            (old.cluster, old.identity) != (Some(terms.cluster), terms.invitee.identity())
        });
        if is_other || self.is_label_in_file || label.starts_with('.') {
            return Err(Error::Settings {
                problem: format!(
                    "the name of the profile '{label}' is taken, by another cluster or another principal"
                ),
                remedy: "choose another name with --profile",
            });
        }
        Ok(())
    }

    /// Writes the files of the profile, unless it has used the invitation before.
    async fn get_certificate(
        &self,
        profile: &Enrolled,
        is_custodian: bool,
        waiting: &mut Waiting<'_>,
        context: Context<'_>,
    ) -> Result<(), Error> {
        let (invitation, mark) = (self.invitation, profile.dir().join("invitation"));
        let used = Input::read(&mark, Kind::SETTINGS);
        if used.is_ok_and(|used| used.raw() == invitation.id().as_bytes()) {
            return Ok(());
        }
        let pending = Pending::open(profile, invitation)?;
        context.dialog.note(&format!(
            "the authority is {}, and your key is {}",
            invitation.authority_fingerprint(),
            fingerprint(&pending.key.public_key())
        ));
        let ledger = self.authority.ledger_of(Some(invitation.terms.cluster))?;
        // A restore may have made a new authority on another machine.
        let is_here = ledger.is_some_and(|ledger| {
            (invitation.terms.authorities.iter()).any(|authority| ledger.knows(authority))
        });
        // A custodian who holds the authority must still be seen to ask.
        let (certificate, authorities) = if is_here && !is_custodian {
            pending.admit_here(self.authority.open(context).await?)?
        } else {
            pending.ask(invitation, waiting, context).await?
        };
        if profile.cert().exists() {
            check_has_begun(&certificate).map_err(|why| does_not_work(&why))?;
        }
        replace(&profile.key(), pending.key.pem())?;
        replace(&profile.cert(), certificate.pem())?;
        replace(&profile.ca(), bundle(&authorities))?;
        profile.save_endpoints(&invitation.endpoints(), context.clock.now())?;
        Ok(replace(&mark, invitation.id())?)
    }
}

impl Pending {
    fn open(profile: &Enrolled, invitation: &Invitation) -> Result<Self, Error> {
        let dir = profile.dir().join("pending").join(invitation.id());
        let [key, request, ca] = ["key.pem", "request.pem", "ca.pem"].map(|name| dir.join(name));
        invitation.check_not_expired()?;
        if !request.exists() {
            let new = Signer::generate()?;
            replace(&ca, bundle(&invitation.terms.authorities))?;
            replace(&key, new.pem())?;
            replace(&request, invitation.request(&new.public_key())?.pem())?;
        }
        Ok(Self {
            key: Signer::read(&key)?,
            request: Certificate::read(&request)?,
            ca,
        })
    }

    /// Admits the request at once. This is for the holder of the authority, who must enrol before any node runs.
    fn admit_here(&self, mut authority: Authority) -> Result<Granted, Error> {
        if let Admission::Refused(why) = authority.admit(&self.request, &[])? {
            return Err(refused(format!("your request was refused: {why}")));
        }
        authority.save()?;
        let current = authority.ledger.current().into_iter();
        let mut current = current.map(|(_, issued)| &issued.certificate);
        let own = (current.find(|own| own.key_id() == self.request.key_id()))
            .ok_or_else(|| refused("the certificate of this invitation was revoked".to_owned()))?;
        let authorities = authority.ledger.authorities().into_iter();
        Ok((own.clone(), authorities.cloned().collect()))
    }

    /// Leaves the request on all nodes, until one of them has the certificate.
    async fn ask(
        &self,
        invitation: &Invitation,
        waiting: &mut Waiting<'_>,
        context: Context<'_>,
    ) -> Result<Granted, Error> {
        let (network, endpoints) = (dialer(&self.ca, invitation)?, invitation.endpoints());
        let deadline = context.deadline_or(STATUS_MAX);
        let client = fleet::connect(endpoints.clone(), network.clone(), deadline)?;
        let collect = async |endpoint: &String| {
            let (node, request) = (client.node(endpoint)?, self.request.der().to_vec());
            (node.collect_certificate(v1::CollectCertificateRequest { request })).await
        };
        let (trusted, owner) = (
            &invitation.terms.authorities,
            invitation.terms.invitee.identity(),
        );
        loop {
            let answers = join_all(endpoints.iter().map(&collect)).await;
            for answer in answers.iter().flatten() {
                let (own, authorities) = accept(answer, trusted, &owner, self.request.key_id());
                if let Some(own) = own {
                    return Ok((own, authorities));
                }
            }
            let failures = || (answers.iter()).filter_map(|answer| answer.as_ref().err()?.call());
            if let Some(refusal) = failures().find(|call| call.reason == Reason::InvitationRefused)
            {
                return Err(refused(refusal.message.clone()));
            }
            invitation.check_not_expired()?;
            let missing = if answers.iter().any(Result::is_ok) {
                "the holder of the authority to run `conclave authority admit`, or the ceremony"
                    .to_owned()
            } else {
                check_not_foreign(&*network, &endpoints).await?;
                let causes: String = failures()
                    .flat_map(|call| ["\n  ", &call.message])
                    .collect();
                format!(
                    "a node that answers, at {}. Until the administrator has admitted the nodes, errors like these are normal:{causes}",
                    endpoints.join(", ")
                )
            };
            waiting.pause(&missing).await?;
        }
    }
}

fn dialer(ca: &Path, invitation: &Invitation) -> Result<Arc<dyn Network>, Error> {
    let dialer = TlsDialer::new(ca).map_err(|error| Error::Tls {
        problem: error.to_string(),
    })?;
    let chain = [invitation.certificate.der().to_vec()];
    let network = dialer.presenting(&chain, invitation.secret());
    Ok(network.map_err(|error| PkiError::Library(error.to_string()))?)
}

/// Fails if a node shows a certificate of an authority that the invitation does not have.
async fn check_not_foreign(network: &dyn Network, endpoints: &[String]) -> Result<(), Error> {
    let connecting = (endpoints.iter()).map(|address| network.connect(address, Expect::AnyNode));
    let tried = join_all(connecting.map(|one| tokio::time::timeout(STATUS_MAX, one))).await;
    let failures = tried.iter().flatten().filter_map(|one| one.as_ref().err());
    let mut distrusted = failures.filter_map(Distrust::of);
    match distrusted.find(|distrust| distrust.why == DistrustReason::Authority) {
        None => Ok(()),
        Some(distrust) => Err(refused(format!(
            "this invitation is not for the cluster at {}: it is from another plan, or from an authority that was replaced",
            distrust.address
        ))),
    }
}

/// Registers a custodian's recipient. Returns false after the ceremony: then only a handover takes new custodians.
///
/// The profile does not note this recipient as its own. Otherwise it would accept the old recipient for a new share in a rekey.
async fn join(
    recipient: &str,
    waiting: &mut Waiting<'_>,
    context: Context<'_>,
) -> Result<bool, Error> {
    let client = context.client()?;
    let over = [Reason::CustodySettled, Reason::HandoverState].map(Reason::as_str);
    loop {
        let request = v1::JoinRequest {
            recipient: recipient.to_owned(),
            ..Default::default()
        };
        match client.custody_join(request).await {
            Ok(_) => return Ok(true),
            Err(error) if fleet::may_pass(&error) => waiting.pause("most nodes to run").await?,
            Err(error) if over.contains(&error.reason()) => {
                context.dialog.note("note: the ceremony is over");
                return Ok(false);
            }
            Err(error) => return Err(error.into()),
        }
    }
}

fn refused(problem: String) -> Error {
    Error::Invitation {
        problem,
        remedy: "ask the holder of the authority for a new one: `conclave authority invite`",
    }
}
