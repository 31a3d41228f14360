//! `conclave renew`: fetches the certificate that the authority has left on the nodes, and follows it to a new authority.

mod members;
mod upkeep;

pub(crate) use upkeep::{after_command, before_command, keep_current};

use crate::error::CliError;
use crate::files::rewrite;
use crate::limits::STATUS_MAX;
use crate::session::Session;
use crate::show;
use conclave_admin::Profile as _;
use conclave_client::{Client, ClientConfig, v1};
use conclave_env::os::OsEntropy;
use conclave_env::{Network as _, RemoteIdentity};
use conclave_input::{Input, Kind};
use conclave_pki::{Certificate, bundle, fingerprint};
use conclave_tls::TlsDialer;
use futures::future::join_all;
use serde_json::json;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const HELP: &str = "\
Examples:
  conclave renew
  conclave renew --endpoint kms1.example.org:7101 --endpoint kms2.example.org:7101

Run this after `conclave authority renew` or `replace`, or from a daily timer. It also works after your certificate has ended. It
rewrites the files of --cert and --ca, and your key stays. It takes a new authority only if the old one has signed for it, or if most
nodes say that the custodians have installed it. With --endpoint, a profile of `conclave enrol` gets these addresses.
With such a profile, all other commands renew by themselves, and follow the members.";

#[derive(Debug, clap::Args)]
pub(crate) struct RenewArgs {
    /// With a single endpoint: the fingerprint of an authority that the custodians have installed
    #[arg(long, value_name = "FINGERPRINT")]
    trust_authority: Option<String>,
}

struct Renewal {
    certificate: Certificate,
    is_new: bool,
    has_new_authorities: bool,
}

/// What the endpoints say.
struct Collected {
    client: Client,
    /// Each with its endpoint and its node's key. Never empty.
    answers: Vec<(String, Option<[u8; 32]>, v1::CollectCertificateResponse)>,
}

pub(crate) async fn run(args: &RenewArgs, session: &Session) -> Result<(), CliError> {
    let deadline = session.deadline_or(STATUS_MAX);
    let renewal = renew(session, deadline, args.trust_authority.as_deref())
        .await
        .map_err(|it| explain(it, session));
    let Renewal {
        certificate,
        is_new,
        has_new_authorities,
    } = renewal?;
    if let Some(profile) = session
        .enrolled()
        .filter(|_| session.has_endpoint_options())
    {
        profile.save_endpoints(&session.endpoints(), session.context().clock.now())?;
        session.output.note("your profile now has these endpoints");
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
    let ends_at = show::time_ms(certificate.ends().0);
    session.output.print(text, || json!({ "renewed": is_new, "authorities_changed": has_new_authorities, "ends_at": ends_at }))
}

/// Nodes refuse a certificate that has ended, unless its renewal waits.
fn explain(error: CliError, session: &Session) -> CliError {
    let own = session
        .settings()
        .ok()
        .and_then(|it| Certificate::read(&it.cert).ok());
    match (own.filter(Certificate::has_ended), session.principal()) {
        (Some(own), Ok(name)) => CliError::Nodes {
            problem: format!(
                "the certificate of {name} ended at {}, and no node has given a new one: {error}",
                own.end_text()
            ),
            remedy: "have the holder of the authority run `conclave authority renew NAME`, and repeat this command",
        },
        _ => error,
    }
}

/// The authorities that most endpoints trust, of those that we trust.
pub(crate) async fn trusted_by_nodes(session: &Session) -> Result<Vec<Certificate>, CliError> {
    let deadline = session.deadline_or(STATUS_MAX);
    renew(session, deadline, None).await?;
    let (collected, mut ours) = (
        Collected::from(session, deadline).await?,
        Certificate::read_all(&session.settings()?.ca)?,
    );
    ours.retain(|own| collected.most_say(|it| it.authorities.iter().any(|it| it == own.der())));
    Ok(ours)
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

/// `confirmed` is the fingerprint of a new authority, from its holder.
async fn renew(
    session: &Session,
    deadline: Duration,
    confirmed: Option<&str>,
) -> Result<Renewal, CliError> {
    let (settings, collected) = (
        session.settings()?,
        Collected::from(session, deadline).await?,
    );
    let answers: Vec<_> = collected.answers.iter().map(|(.., it)| it).collect();
    let (before, mut own) = (
        Certificate::read_all(&settings.ca)?,
        Certificate::read_all(&settings.cert)?.into_iter(),
    );
    let trusted = collected.after_recovery(before.clone(), confirmed)?;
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
    let (new, has_new_authorities) = (new.filter(|it| it.may_replace(&old)), authorities != before);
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
        Collected::from(session, deadline).await?;
    }
    if let Some(profile) = upkeep::own_profile(session) {
        members::follow(&profile, &collected, session.output).await?;
    }
    Ok(Renewal {
        is_new: new.is_some(),
        certificate: new.unwrap_or(old),
        has_new_authorities,
    })
}

impl Collected {
    async fn from(session: &Session, deadline: Duration) -> Result<Self, CliError> {
        let client = client(session)?.with_deadline(deadline);
        let ask = async |endpoint: &str| {
            let node = client.node(endpoint)?;
            let answer = node
                .collect_certificate(v1::CollectCertificateRequest::default())
                .await?;
            Ok::<_, CliError>((endpoint.to_owned(), node.node_key(), answer))
        };
        let mut answers = join_all(client.endpoints().map(ask)).await;
        if answers.iter().any(Result::is_ok) {
            answers.retain(Result::is_ok);
        }
        let answers = answers.into_iter().collect::<Result<_, _>>()?;
        Ok(Self { client, answers })
    }

    /// Whether different nodes behind more than half of the endpoints say this.
    fn most_say(&self, says: impl Fn(&v1::CollectCertificateResponse) -> bool) -> bool {
        let saying = self.answers.iter().filter(|(.., it)| says(it));
        let nodes: BTreeSet<_> = saying.map(|(_, key, _)| key).collect();
        2 * nodes.len() > self.client.endpoints().count()
    }

    /// Adds an authority that custodians have installed, and takes out the lost ones when no node trusts them any more.
    fn after_recovery(
        &self,
        mut trusted: Vec<Certificate>,
        confirmed: Option<&str>,
    ) -> Result<Vec<Certificate>, CliError> {
        let mut claims = self
            .answers
            .iter()
            .map(|(.., it)| &it.recovered_authorities);
        let agreed = claims.find(|claim| {
            !claim.is_empty() && self.most_say(|it| it.recovered_authorities == **claim)
        });
        let recovered = Certificate::parse_all(agreed.map_or(&[], |it| it));
        let Some((new, lost)) = recovered.split_first() else {
            return Ok(trusted);
        };
        let is_alone = self.client.endpoints().count() == 1;
        let is_confirmed = confirmed.map_or(!is_alone, |it| {
            it.eq_ignore_ascii_case(&fingerprint(new.der()))
        });
        if !is_confirmed && !trusted.contains(new) {
            return Err(CliError::NothingDone {
                problem: "the custodians may have installed a new authority, but you have not named its fingerprint".to_owned(),
                remedy: "have its holder read the fingerprint to you, and add --trust-authority FINGERPRINT",
            });
        }
        let is_in_use = |own: &Certificate| {
            let mut all = self.answers.iter().flat_map(|(.., it)| &it.authorities);
            all.any(|it| it == own.der())
        };
        trusted.retain(|it| !lost.contains(it) || is_in_use(it));
        if !trusted.contains(new) {
            trusted.push(new.clone());
        }
        Ok(trusted)
    }
}

/// The usual client refuses a certificate that has ended.
fn client(session: &Session) -> Result<Client, CliError> {
    let settings = session.settings()?;
    let own = Certificate::read(&settings.cert).ok();
    let Some(own) = own.filter(Certificate::has_ended) else {
        return session.client();
    };
    let failed = |problem: String| CliError::Tls { problem };
    let keys = Input::read(&settings.cert_key, Kind::KEY)?.private_keys()?;
    let dialer = TlsDialer::new(&settings.ca).map_err(|it| failed(it.to_string()))?;
    let mut networks = keys
        .iter()
        .map(|key| dialer.presenting(&[own.der().to_vec()], key));
    let network = networks.find_map(Result::ok);
    let network =
        network.ok_or_else(|| failed("your key does not belong to your certificate".to_owned()))?;
    Ok(Client::connect(ClientConfig::new(
        settings.endpoints,
        network,
        Arc::new(OsEntropy::new()),
    ))?)
}
