//! Fetches the certificate that the authority has left on the nodes, and follows the cluster to a new authority and to new members.

mod collected;
mod members;
mod upkeep;

pub use upkeep::{after_command, before_command, keep_current};

use crate::files::{check_can_rewrite, rewrite};
use crate::limits::STATUS_MAX;
use crate::profiles::Enrolled;
use crate::{Context, Error, text};
use collected::Collected;
use conclave_client::v1;
use conclave_env::RemoteIdentity;
use conclave_input::{Input, Kind};
use conclave_pki::{Certificate, bundle};
use std::cmp::Reverse;
use std::time::Duration;

pub struct Renewal {
    pub certificate: Certificate,
    pub is_new: bool,
    pub has_new_authorities: bool,
    /// Why the certificate that waits on the nodes was not taken.
    refusal: Option<String>,
}

/// Rewrites the profile's certificate and authorities, if the nodes have newer ones. Also works after the certificate has ended.
/// A new certificate replaces the old one only after it has worked.
/// `confirmed` is the fingerprint of an authority that custodians have installed, from its holder.
pub async fn renew(confirmed: Option<&str>, context: Context<'_>) -> Result<Renewal, Error> {
    let renewal = fetch(context.deadline_or(STATUS_MAX), confirmed, context).await;
    let mut renewal = renewal.map_err(|error| explain(error, context))?;
    match renewal.refusal.take() {
        Some(why) => Err(does_not_work(&why)),
        None => Ok(renewal),
    }
}

/// Fails with the cause if a client on this machine would refuse the certificate as too early.
pub(crate) fn check_has_begun(new: &Certificate) -> Result<(), String> {
    if new.has_begun() {
        return Ok(());
    }
    let begin = text::time_ms(new.begins().0);
    Err(format!(
        "it begins only at {begin}, which is later than this machine's clock"
    ))
}

pub(crate) fn does_not_work(why: &str) -> Error {
    Error::Nodes {
        problem: format!("your new certificate does not work, so you keep the old one: {why}"),
        remedy: "check the clocks of this machine, the nodes and the authority, and repeat this command. If the authority's clock was \
                 wrong, have its holder issue the certificate again",
    }
}

/// Returns the authorities that most endpoints trust, of those that we trust.
pub(crate) async fn trusted_by_nodes(context: Context<'_>) -> Result<Vec<Certificate>, Error> {
    let deadline = context.deadline_or(STATUS_MAX);
    fetch(deadline, None, context).await?;
    let collected = Collected::ask(deadline, context).await?;
    let mut ours = Certificate::read_all(&context.profile.settings()?.ca)?;
    ours.retain(|own| collected.most_say(|answer| trusts(answer, own)));
    Ok(ours)
}

/// Returns the certificate in a node's answer if it has the name and the key that we want, and the authorities to trust from now on.
/// The node's word adds no authority.
pub(crate) fn accept(
    answer: &v1::CollectCertificateResponse,
    trusted: &[Certificate],
    owner: &RemoteIdentity,
    key_id: [u8; 32],
) -> (Option<Certificate>, Vec<Certificate>) {
    let mut theirs = Certificate::parse_all(&answer.authorities);
    let endorsements = Certificate::parse_all(&answer.endorsements);
    theirs.retain(|authority| authority.is_trusted(trusted, &endorsements));
    let has_successor = |old: &Certificate| {
        let mut others = theirs.iter().filter(|other| *other != old);
        others.any(|other| other.is_trusted(std::slice::from_ref(old), &endorsements))
    };
    let kept = (trusted.iter()).filter(|own| theirs.contains(own) || !has_successor(own));
    let added = theirs.iter().filter(|other| !trusted.contains(other));
    let is_wanted = |new: &Certificate| {
        new.key_id() == key_id
            && new.identity().as_ref() == Some(owner)
            && theirs.iter().any(|issuer| new.is_signed_by(issuer))
    };
    let certificate = Certificate::parse(&answer.certificate).filter(is_wanted);
    (certificate, kept.chain(added).cloned().collect())
}

async fn fetch(
    deadline: Duration,
    confirmed: Option<&str>,
    context: Context<'_>,
) -> Result<Renewal, Error> {
    let settings = context.profile.settings()?;
    let collected = Collected::ask(deadline, context).await?;
    let before = Certificate::read_all(&settings.ca)?;
    let mut own = Certificate::read_all(&settings.cert)?.into_iter();
    let trusted = collected.after_recovery(before.clone(), confirmed)?;
    let (owner, old) = own
        .find_map(|certificate| Some((certificate.identity()?, certificate)))
        .expect("the client has loaded it");
    let offer = |answer| (accept(answer, &trusted, &owner, old.key_id()), answer);
    // A node that was down may be behind, so the one that knows most counts.
    let offers = collected.answers().map(offer);
    let best = offers.max_by_key(|((new, _), answer)| {
        (
            answer.endorsements.len(),
            Reverse(answer.authorities.len()),
            new.as_ref()
                .map(|new| (new.has_begun(), new.begins(), new.ends())),
        )
    });
    let ((new, authorities), _) = best.expect("a node has answered");
    let new = new.filter(|new| new.may_replace(&old));
    let read_own = || Input::read(&settings.cert, Kind::KEY);
    if new.is_some() && read_own()?.private_keys().is_ok() {
        return Err(Error::NothingDone {
            problem: "the file of your certificate also has your key, and is not overwritten"
                .to_owned(),
            remedy: "keep the key in a file of its own",
        });
    }
    let has_new_authorities = authorities != before;
    if has_new_authorities {
        rewrite(&settings.ca, &bundle(&authorities))?;
    }
    let mut refusal = None;
    if let Some(new) = &new {
        // After the trial, the authority believes that we have the certificate.
        check_can_rewrite(&settings.cert)?;
        match collected.try_out(new, context).await {
            Ok(()) => rewrite(&settings.cert, &new.pem())?,
            Err(why) => refusal = Some(why),
        }
    }
    let new = new.filter(|_| refusal.is_none());
    if let Some(profile) = own_profile(context) {
        members::follow(&profile, &collected, context).await?;
    }
    Ok(Renewal {
        is_new: new.is_some(),
        certificate: new.unwrap_or(old),
        has_new_authorities,
        refusal,
    })
}

/// Adds the likely cause to an error: nodes refuse a certificate that has ended, unless its renewal waits.
fn explain(error: Error, context: Context<'_>) -> Error {
    let ended = own_certificate(context).filter(Certificate::has_ended);
    match (ended, context.profile.principal()) {
        (Some(own), Ok(name)) => Error::Nodes {
            problem: format!(
                "the certificate of {name} ended at {}, and no node has given a new one: {error}",
                own.end_text()
            ),
            remedy: "have the holder of the authority run `conclave authority renew NAME`, and repeat this command",
        },
        _ => error,
    }
}

fn trusts(answer: &v1::CollectCertificateResponse, authority: &Certificate) -> bool {
    answer.authorities.iter().any(|der| der == authority.der())
}

fn own_certificate(context: Context<'_>) -> Option<Certificate> {
    Certificate::read(&context.profile.settings().ok()?.cert).ok()
}

/// Returns the enrolled profile, unless an option or a variable overrides a part of it.
fn own_profile(context: Context<'_>) -> Option<Enrolled> {
    let profile = context.profile.enrolled()?;
    let settings = context.profile.settings().ok()?;
    (settings.ca == profile.ca() && settings.endpoints == profile.endpoints()).then_some(profile)
}
