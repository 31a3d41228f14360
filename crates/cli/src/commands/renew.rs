//! `conclave renew`: fetches the certificate that the authority has left on the nodes, and follows it to a new authority.

use crate::error::CliError;
use crate::limits::STATUS_MAX;
use crate::profiles::Enrolled;
use crate::session::Session;
use conclave_client::{ClientError, v1};
use conclave_env::RemoteIdentity;
use conclave_input::{Input, Kind};
use conclave_pki::{Certificate, bundle};
use futures::future::join_all;
use serde_json::json;
use std::cmp::Reverse;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;

pub(crate) const HELP: &str = "\
Examples:
  conclave renew
  conclave renew --endpoint kms1.example.org:7101 --endpoint kms2.example.org:7101

Run this after `conclave authority renew` or `replace`, or from a daily timer. It rewrites the files of --cert and --ca, and your key
stays. It takes a new authority only if the old one has signed for it. With --endpoint, a profile of `conclave enrol` keeps these
addresses.";

struct Renewal {
    certificate: Certificate,
    is_new: bool,
    has_new_authorities: bool,
}

pub(crate) async fn run(session: &Session) -> Result<(), CliError> {
    let Renewal {
        certificate,
        is_new,
        has_new_authorities,
    } = renew(session).await?;
    let settings = session.settings()?;
    if let Some(profile) =
        Enrolled::with_certificate(&settings.cert).filter(|_| session.has_endpoint_options())
    {
        profile.save_endpoints(&session.endpoints())?;
        session
            .output
            .note("your profile now has these endpoints, and no others");
    }
    let text = || {
        let first = if is_new {
            "You have a new certificate, until"
        } else {
            "No new certificate is waiting. Yours lasts until"
        };
        let second = if has_new_authorities {
            " The authorities that you trust have changed."
        } else {
            ""
        };
        format!("{first} {}.{second}", certificate.end_text())
    };
    let ends_at = crate::show::time_ms(certificate.ends().0);
    session.output.print(text, || json!({ "renewed": is_new, "authorities_changed": has_new_authorities, "ends_at": ends_at }))
}

/// For a command that runs for years. It touches only the files of `conclave enrol`.
pub(crate) async fn renew_if_enrolled(session: &Session) {
    let is_enrolled = session
        .settings()
        .is_ok_and(|it| Enrolled::with_certificate(&it.cert).is_some());
    // The command's own calls report a cluster that does not answer.
    if is_enrolled && renew(session).await.is_ok_and(|it| it.is_new) {
        session.output.note("renewed the certificate");
    }
}

/// Returns the certificate in a node's answer if it is the `wanted` one, and the authorities to trust from now on. The node's word adds
/// no authority.
pub(super) fn accept(
    answer: &v1::CollectCertificateResponse,
    trusted: &[Certificate],
    (who, key): (&RemoteIdentity, [u8; 32]),
) -> (Option<Certificate>, Vec<Certificate>) {
    let (mut theirs, endorsements) = (
        Certificate::parse_all(&answer.authorities),
        Certificate::parse_all(&answer.endorsements),
    );
    theirs.retain(|it| it.is_trusted(trusted, &endorsements));
    let has_successor = |old: &Certificate| {
        theirs
            .iter()
            .any(|it| it != old && it.is_trusted(std::slice::from_ref(old), &endorsements))
    };
    let mut authorities: Vec<_> = trusted
        .iter()
        .filter(|it| theirs.contains(it) || !has_successor(it))
        .cloned()
        .collect();
    authorities.extend(theirs.iter().filter(|it| !trusted.contains(it)).cloned());
    let is_wanted = |it: &Certificate| {
        it.key_id() == key
            && it.identity().as_ref() == Some(who)
            && theirs.iter().any(|by| it.is_signed_by(by))
    };
    (
        Certificate::parse(&answer.certificate).filter(is_wanted),
        authorities,
    )
}

async fn renew(session: &Session) -> Result<Renewal, CliError> {
    let (settings, answers) = (session.settings()?, collect(session).await?);
    let (trusted, mut own) = (
        Certificate::read_all(&settings.ca)?,
        Certificate::read_all(&settings.cert)?.into_iter(),
    );
    let (old, who) = own
        .find_map(|it| Some((it.clone(), it.identity()?)))
        .expect("the client has loaded it");
    let all = answers
        .iter()
        .map(|it| accept(it, &trusted, (&who, old.key_id())));
    // A node that was down may be behind, so the one that knows most counts.
    let best = all.zip(&answers).max_by_key(|((new, _), answer)| {
        (
            answer.endorsements.len(),
            Reverse(answer.authorities.len()),
            new.as_ref().map(|it| (it.begins(), it.ends())),
        )
    });
    let ((new, authorities), _) = best.expect("a node has answered");
    let (new, has_new_authorities) = (
        new.filter(|it| it.may_replace(&old)),
        authorities != trusted,
    );
    if new.is_some()
        && Input::read(&settings.cert, Kind::KEY)?
            .private_keys()
            .is_ok()
    {
        return Err(CliError::NothingDone {
            problem: "the file of your certificate also has your key, and is not overwritten"
                .to_owned(),
            remedy: "keep the key in a file of its own",
        });
    }
    if has_new_authorities {
        rewrite(&settings.ca, &bundle(&authorities))?;
    }
    if let Some(new) = &new {
        rewrite(&settings.cert, &new.pem())?;
        // Shows the nodes that the new certificate is in use.
        collect(session).await?;
    }
    Ok(Renewal {
        is_new: new.is_some(),
        certificate: new.unwrap_or(old),
        has_new_authorities,
    })
}

/// Has at least one answer.
async fn collect(session: &Session) -> Result<Vec<v1::CollectCertificateResponse>, CliError> {
    let client = session
        .client()?
        .with_deadline(session.deadline_or(STATUS_MAX));
    let ask = async |it| {
        client
            .node(it)?
            .collect_certificate(v1::CollectCertificateRequest::default())
            .await
    };
    let mut answers: Vec<Result<_, ClientError>> = join_all(client.endpoints().map(ask)).await;
    if answers.iter().any(Result::is_ok) {
        answers.retain(Result::is_ok);
    }
    Ok(answers.into_iter().collect::<Result<_, _>>()?)
}

/// Keeps the file's owner and mode, because a service may read it.
fn rewrite(path: &Path, text: &str) -> Result<(), CliError> {
    let path = &conclave_input::locate(Path::new(""), path)
        .canonicalize()
        .map_err(CliError::file("write", path))?;
    let old = fs::metadata(path).map_err(CliError::file("write", path))?;
    conclave_pki::files::replace(path, text)?;
    // Only root can do this, and only root needs it.
    drop(chown(path, Some(old.uid()), Some(old.gid())));
    fs::set_permissions(path, old.permissions()).map_err(CliError::file("write", path))
}
