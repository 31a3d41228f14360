//! `conclave enrol`: makes a person's key, gets its certificate, and writes their profile.

use super::authority::AuthorityArgs;
use super::custody::{LockArgs, own_identity};
use super::renew::accept;
use crate::connection;
use crate::error::CliError;
use crate::limits::STATUS_MAX;
use crate::profiles::Enrolled;
use crate::session::Session;
use crate::waiting::{WaitArgs, Waiting};
use clap::Args;
use conclave_admin::Profile as _;
use conclave_client::{Client, ClientConfig, v1};
use conclave_env::os::OsEntropy;
use conclave_env::{Expect, Network};
use conclave_input::{Input, Kind};
use conclave_pki::files::replace;
use conclave_pki::{
    Admission, Certificate, Invitation, Invitee, PkiError, Signer, bundle, fingerprint,
};
use conclave_proto::Reason;
use conclave_tls::{Distrust, DistrustReason, TlsDialer};
use futures::future::join_all;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const HELP: &str = "\
Examples:
  conclave enrol alice.invitation
  conclave enrol alice.invitation --profile production

Makes your key on this machine, leaves a request on the nodes, and waits until the holder of the authority admits it. A custodian also
gets an identity for their share. All files go to ~/.config/conclave/profiles/NAME, and your first profile becomes the default. If
the command is interrupted, run it again.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct EnrolArgs {
    /// Your invitation, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// As a custodian, make the identity with ML-KEM-768 and X25519
    #[arg(long)]
    post_quantum: bool,
    #[command(flatten)]
    lock: LockArgs,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    authority: AuthorityArgs,
}

/// A key and its request. They are on the disk before anybody sees them, because the authority takes only one request.
struct Pending {
    key: Signer,
    request: Certificate,
    ca: PathBuf,
}

pub(crate) async fn run(args: EnrolArgs, session: &Session) -> Result<(), CliError> {
    let invitation = Invitation::read(&args.file)?;
    let Invitee::Principal { name, is_custodian } = &invitation.terms.invitee else {
        return Err(CliError::Invitation {
            problem: format!(
                "this invitation is for the node {}",
                invitation.terms.invitee.name()
            ),
            remedy: "on that node, run `conclaved-setup enrol` with it",
        });
    };
    if !is_custodian {
        check_no_identity(&args, name.as_str())?;
    }
    let (file, label) = (
        connection::profiles_file()?,
        session.profile().unwrap_or(name.as_str()),
    );
    let (profile, mut waiting) = (Enrolled::named(&file, label), args.wait.begin(session));
    check_free(&profile, label, &invitation)?;
    get_certificate(
        &profile,
        (&invitation, *is_custodian),
        &args,
        (session, &mut waiting),
    )
    .await?;
    drop(std::fs::remove_dir_all(profile.dir().join("pending")));
    if connection::default_name()?.is_none() {
        Enrolled::make_default(&file, label)?;
    }
    let mut is_late = false;
    let recipient = if *is_custodian {
        let recipient = own_identity(&profile.identity(), args.post_quantum, &args.lock).await?;
        is_late = !join(&recipient, &session.with_profile(Some(label)), &mut waiting).await?;
        Some(recipient)
    } else {
        None
    };
    let is_default = session
        .with_profile(None)
        .settings()
        .is_ok_and(|it| it.cert == profile.cert());
    let text = || {
        let option = if is_default {
            String::new()
        } else {
            format!(" --profile {label}")
        };
        let next = if is_late && profile.share().exists() {
            format!("What to do next, if nodes are sealed: conclave custody attend{option}")
        } else {
            next_step(recipient.as_deref(), is_late, &option)
        };
        format!(
            "You are {name}. Your key and your profile are in {}. You can delete the invitation.\n{next}",
            profile.dir().display()
        )
    };
    session.output.print(text, || json!({ "principal": name, "profile": label, "directory": profile.dir(), "recipient": recipient }))
}

fn check_no_identity(args: &EnrolArgs, name: &str) -> Result<(), CliError> {
    if args.post_quantum {
        return Err(CliError::Usage {
            problem: format!("--post-quantum is for custodians, and {name} is not invited as one"),
            remedy: "leave it out: certificates stay classical",
        });
    }
    if args.lock.is_given() {
        return Err(CliError::Usage {
            problem: format!(
                "only a custodian has an identity to protect, and {name} is not invited as one"
            ),
            remedy: "leave out --with-passphrase and --with-plugin",
        });
    }
    Ok(())
}

/// Only a custodian has a `recipient`. They are late if the ceremony is over.
fn next_step(recipient: Option<&str>, is_late: bool, option: &str) -> String {
    match recipient {
        Some(_) if is_late => {
            format!("What to do next, when a rekey names you: conclave custody attend{option}")
        }
        Some(it) => format!(
            "Your fingerprint as a custodian is {}. Read it to the administrator.\nWhat to do next: conclave custody attend{option}",
            fingerprint(it.as_bytes())
        ),
        None => format!(
            "What to do next: conclave status{option}, or for a new cluster: conclave custody ceremony{option}"
        ),
    }
}

/// Does nothing if this profile has used the invitation before.
async fn get_certificate(
    profile: &Enrolled,
    (invitation, is_custodian): (&Invitation, bool),
    args: &EnrolArgs,
    (session, waiting): (&Session, &mut Waiting<'_>),
) -> Result<(), CliError> {
    let mark = profile.dir().join("invitation");
    if Input::read(&mark, Kind::SETTINGS).is_ok_and(|it| it.raw() == invitation.id().as_bytes()) {
        return Ok(());
    }
    let pending = Pending::open(profile, invitation)?;
    let (authority, key) = (
        invitation.authority_fingerprint(),
        fingerprint(&pending.key.public_key()),
    );
    session.output.note(&format!(
        "the authority is {authority}, and your key is {key}"
    ));
    // A custodian who holds the authority must still be seen to ask.
    let (certificate, authorities) =
        match args.authority.ledger_of(Some(invitation.terms.cluster))? {
            Some(_) if !is_custodian => pending.admit_here(&args.authority).await?,
            Some(_) | None => pending.ask(invitation, session, waiting).await?,
        };
    replace(&profile.key(), pending.key.pem())?;
    replace(&profile.cert(), certificate.pem())?;
    replace(&profile.ca(), bundle(&authorities))?;
    profile.save_endpoints(&invitation.endpoints(), session.context().clock.now())?;
    Ok(replace(&mark, invitation.id())?)
}

/// A new invitation for the same principal replaces the key, and keeps the share.
fn check_free(profile: &Enrolled, label: &str, invitation: &Invitation) -> Result<(), CliError> {
    let old = Certificate::read(&profile.cert())
        .ok()
        .and_then(|it| it.subject());
    let is_other = old.is_some_and(|it| {
        (it.cluster, it.identity)
            != (
                Some(invitation.terms.cluster),
                invitation.terms.invitee.identity(),
            )
    });
    if is_other || connection::is_in_file(label)? || label.starts_with('.') {
        return Err(CliError::Settings {
            problem: format!(
                "the name of the profile '{label}' is taken, by another cluster or another principal"
            ),
            remedy: "choose another name with --profile",
        });
    }
    Ok(())
}

impl Pending {
    fn open(profile: &Enrolled, invitation: &Invitation) -> Result<Self, CliError> {
        let dir = profile.dir().join("pending").join(invitation.id());
        let [key, request, ca] = ["key.pem", "request.pem", "ca.pem"].map(|it| dir.join(it));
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

    /// For the holder of the authority, who must enrol before any node runs.
    async fn admit_here(
        &self,
        args: &AuthorityArgs,
    ) -> Result<(Certificate, Vec<Certificate>), CliError> {
        let mut authority = args.open().await?;
        if let Admission::Refused(why) = authority.admit(&self.request, &[])? {
            return Err(refused(format!("your request was refused: {why}")));
        }
        authority.save()?;
        let mut current = authority
            .ledger
            .current()
            .into_iter()
            .map(|(_, it)| it.certificate.clone());
        let own = current.find(|it| it.key_id() == self.request.key_id());
        let own = own
            .ok_or_else(|| refused("the certificate of this invitation was revoked".to_owned()))?;
        Ok((
            own,
            authority
                .ledger
                .authorities()
                .into_iter()
                .cloned()
                .collect(),
        ))
    }

    async fn ask(
        &self,
        invitation: &Invitation,
        session: &Session,
        waiting: &mut Waiting<'_>,
    ) -> Result<(Certificate, Vec<Certificate>), CliError> {
        let network = dialer(&self.ca, invitation)?;
        let endpoints = invitation.endpoints();
        let config = ClientConfig::new(
            endpoints.clone(),
            network.clone(),
            Arc::new(OsEntropy::new()),
        );
        let client = Client::connect(config.with_deadline(session.deadline_or(STATUS_MAX)))?;
        let request = v1::CollectCertificateRequest {
            request: self.request.der().to_vec(),
        };
        let wanted = (&invitation.terms.invitee.identity(), self.request.key_id());
        loop {
            let answers = join_all(
                endpoints
                    .iter()
                    .map(async |it| client.node(it)?.collect_certificate(request.clone()).await),
            )
            .await;
            for answer in answers.iter().flatten() {
                if let (Some(certificate), authorities) =
                    accept(answer, &invitation.terms.authorities, wanted)
                {
                    return Ok((certificate, authorities));
                }
            }
            let mut errors = answers.iter().filter_map(|it| it.as_ref().err()?.call());
            if let Some(refusal) = errors.find(|it| it.reason == Reason::InvitationRefused) {
                return Err(refused(refusal.message.clone()));
            }
            invitation.check_not_expired()?;
            if answers.iter().any(Result::is_ok) {
                waiting.pause("the holder of the authority to run `conclave authority admit`, or the ceremony").await?;
            } else {
                check_not_foreign(&*network, &endpoints).await?;
                let failed = answers.iter().filter_map(|it| it.as_ref().err()?.call());
                let causes: String = failed.flat_map(|it| ["\n  ", &it.message]).collect();
                waiting
                    .pause(&format!(
                        "a node that answers, at {}. Until the administrator has admitted the nodes, errors like these are normal:{causes}",
                        endpoints.join(", ")
                    ))
                    .await?;
            }
        }
    }
}

fn dialer(ca: &Path, invitation: &Invitation) -> Result<Arc<dyn Network>, CliError> {
    let network = TlsDialer::new(ca).map_err(|it| CliError::Tls {
        problem: it.to_string(),
    })?;
    let network = network.presenting(
        &[invitation.certificate.der().to_vec()],
        invitation.secret(),
    );
    Ok(network.map_err(|it| PkiError::Library(it.to_string()))?)
}

async fn check_not_foreign(network: &dyn Network, endpoints: &[String]) -> Result<(), CliError> {
    let tried = join_all(
        endpoints
            .iter()
            .map(|it| tokio::time::timeout(STATUS_MAX, network.connect(it, Expect::AnyNode))),
    )
    .await;
    let mut distrusted = tried
        .iter()
        .flatten()
        .filter_map(|it| Distrust::of(it.as_ref().err()?));
    match distrusted.find(|it| it.why == DistrustReason::Authority) {
        None => Ok(()),
        Some(it) => Err(refused(format!(
            "this invitation is not for the cluster at {}: it is from another plan, or from an authority that was replaced",
            it.address
        ))),
    }
}

/// False after the ceremony: then only a handover takes new custodians.
async fn join(
    recipient: &str,
    session: &Session,
    waiting: &mut Waiting<'_>,
) -> Result<bool, CliError> {
    let client = session.client()?;
    loop {
        let request = v1::JoinRequest {
            recipient: recipient.to_owned(),
            ..Default::default()
        };
        match client.custody_join(request).await {
            Err(error) if crate::fleet::may_pass(&error) => {
                waiting.pause("most nodes to run").await?;
            }
            Err(error)
                if ![Reason::CustodySettled, Reason::HandoverState]
                    .iter()
                    .any(|it| error.reason() == it.as_str()) =>
            {
                return Err(error.into());
            }
            Err(_) => {
                session.output.note("note: the ceremony is over");
                return Ok(false);
            }
            Ok(_) => return Ok(true),
        }
    }
}

fn refused(problem: String) -> CliError {
    CliError::Invitation {
        problem,
        remedy: "ask the holder of the authority for a new one: `conclave authority invite`",
    }
}
