//! `conclave authority recover`: makes the successor of a lost authority, lets custodians install it, and moves all certificates to it
//! (docs/adr/0075). Each look at the cluster decides the next step, so the command can be repeated.

use super::admit::Admitter;
use super::invite::InvitationArgs;
use super::open::{AuthorityArgs, secret};
use super::replace::{finish, late, newest_fingerprint, renew_old};
use super::visit::Visit;
use crate::commands::renew::{keep_current, trusted_by_nodes};
use crate::error::CliError;
use crate::limits::STATUS_MAX;
use crate::parse::principal;
use crate::session::Session;
use crate::waiting::{WaitArgs, Waiting, so_far};
use crate::{fleet, output, table, terminal};
use clap::Args;
use conclave_admin::Profile as _;
use conclave_client::{Client, ClientError, v1};
use conclave_core::NodeId;
use conclave_env::RemoteIdentity;
use conclave_pki::{Authority, Certificate, KeySource, Ledger, Stage, fingerprint};
use conclave_proto::Reason;
use std::collections::{BTreeMap, BTreeSet};

const HELP: &str = "\
Examples:
  conclave authority recover
  conclave authority recover --lost ops --without kms2

An administrator or a custodian runs this, with their own profile. As many custodians as an unseal needs then run `conclave custody
attend`, and each principal runs `conclave renew`. The cluster serves all the time. If the command is interrupted, run it again.
If you have a copy of the authority's directory, however old, use the copy instead.";

const ENDED: &str = "this directory has replaced a lost authority before, so the command only brings the nodes up to date. For a key \
    that you have lost since, run `conclave authority revoke NAME`";

const QUESTION: &str =
    "These keys get certificates of the new authority. Does each belong to its owner?";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct RecoverArgs {
    /// A principal whose key is lost, too. Their certificates end with the old authority, and they get an invitation
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = principal)]
    lost: Vec<String>,
    /// A node that is lost, too. Its certificate is revoked, and the command does not wait for it
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    without: Vec<String>,
    /// Do not ask whether the keys of the principals are right
    #[arg(long)]
    yes: bool,
    /// Wait neither for nodes that do not answer, nor for principals. This locks them out
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    invitations: InvitationArgs,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    authority: AuthorityArgs,
}

pub(crate) async fn run(args: &RecoverArgs, session: &Session) -> Result<(), CliError> {
    let mut admitter = Admitter::new(open_or_make(args, session).await?);
    let mut waiting = args.wait.begin(session);
    if admitter.authority.ledger.stage == Stage::Introducing {
        let burnt = install(&mut admitter.authority, args, &mut waiting, session).await?;
        renew_principals(&mut admitter, args, &burnt, session).await?;
    }
    loop {
        let visit = admitter.visit(session).await?;
        keep_current(session).await;
        let ledger = &admitter.authority.ledger;
        let late = late(ledger, &visit)
            .into_iter()
            // Their invitation is of the new authority.
            .filter(|(name, _)| !args.lost.contains(name))
            .map(|(name, task)| format!("{name} {task}"));
        let invited = admitter
            .invited()
            .into_iter()
            .filter(|(name, _)| args.lost.contains(name))
            .map(|(name, _)| format!("{name} must run `conclave enrol`"));
        let missing: Vec<_> = late.chain(invited).chain(visit.failures(ledger)).collect();
        if missing.is_empty() || args.force || ledger.stage != Stage::Introducing {
            finish(&mut admitter.authority, visit, args.force, session).await?;
            keep_current(session).await;
            return Ok(());
        }
        let missing = format!(
            "these, while the lost authority still counts (--force ends it now):\n  {}",
            missing.join("\n  ")
        );
        admitter
            .authority
            .release_during(waiting.pause(&missing))
            .await??;
    }
}

async fn open_or_make(args: &RecoverArgs, session: &Session) -> Result<Authority, CliError> {
    let refuse = |problem, remedy| Err(CliError::NothingDone { problem, remedy });
    let dir = args.authority.dir()?;
    if Ledger::exists_in(&dir) {
        let ledger = Ledger::read(&dir)?;
        if ledger.succeeds_lost() {
            if !ledger.is_recovering() {
                session.output.warning(ENDED);
            }
            return args.authority.open().await;
        }
        return refuse(
            format!("{} has an authority", dir.display()),
            "if `conclave authority admit` works with it, you need no other. Otherwise move it away, or name a new directory with --authority",
        );
    }
    if args.lost.contains(&session.principal()?) {
        return refuse(
            "your own key is among the lost ones".to_owned(),
            "let another administrator or a custodian run the command",
        );
    }
    let (lost, status) = (
        trusted_by_nodes(session).await?,
        session
            .client()?
            .custody_status(v1::CustodyStatusRequest {})
            .await?,
    );
    let Some(cluster) = session.cluster().filter(|_| !lost.is_empty()) else {
        return refuse(
            "too few nodes say which authority they trust".to_owned(),
            "see `conclave status`: most endpoints must answer",
        );
    };
    if !status.requires_signatures {
        return refuse(
            "only custodians who sign can install an authority".to_owned(),
            "have them run `conclave custody require-signatures`, and repeat the command",
        );
    }
    let source = KeySource {
        token: None,
        secret: secret(false, true).await?,
    };
    let authority = Authority::succeed(&dir, (cluster, &lost), source).await?;
    authority.save()?;
    Ok(authority)
}

/// Ends when the nodes trust the new authority. Carries each approval to the nodes that lack it. Returns the nodes of `--without`.
async fn install(
    authority: &mut Authority,
    args: &RecoverArgs,
    waiting: &mut Waiting<'_>,
    session: &Session,
) -> Result<Vec<NodeId>, CliError> {
    let (ledger, client) = (&authority.ledger, session.client()?);
    let mut request = v1::ProposeAuthorityRequest {
        authority: ledger
            .authorities()
            .last()
            .map(|it| it.der().to_vec())
            .unwrap_or_default(),
        revocation_list: authority.revocation_list(ledger.newest())?,
        approvals: Vec::new(),
    };
    let print = newest_fingerprint(ledger);
    session.output.note(&format!(
        "the fingerprint of the new authority is {print}: read it to the custodians"
    ));
    loop {
        let send = |node: Client| {
            let request = request.clone();
            async move { node.propose_authority(request).await }
        };
        let answers = fleet::ask_each(
            &client.with_deadline(STATUS_MAX),
            fleet::discover(&client).await,
            send,
        )
        .await;
        let (mut approvals, mut missing, mut is_trusted) = (BTreeMap::new(), Vec::new(), false);
        let (mut is_approved, mut burnt) = (true, Vec::new());
        for (node, answer) in answers {
            match answer {
                Ok(_) if args.without.contains(&node.name) => {
                    return Err(CliError::Usage {
                        problem: format!("{} answers, so it is not lost", node.name),
                        remedy: "take it out of --without, or switch it off",
                    });
                }
                Err(_) if args.without.contains(&node.name) => burnt.push(NodeId(node.id)),
                Ok(it) => {
                    (is_trusted, is_approved) =
                        (is_trusted || it.is_trusted, is_approved && it.is_trusted);
                    approvals.extend(
                        it.approvals
                            .into_iter()
                            .map(|it| (it.custodian.clone(), it)),
                    );
                }
                Err(error) if fleet::may_pass(&error) => missing.push(awaited(&node.name, &error)),
                Err(error) => return Err(error.into()),
            }
        }
        if is_trusted && is_approved && (missing.is_empty() || args.force) {
            return Ok(burnt);
        }
        if !is_approved {
            let so_far = so_far(&approvals.keys().cloned().collect::<Vec<_>>());
            missing.insert(
                0,
                format!("custodians to approve {print}, in `conclave custody attend`{so_far}"),
            );
        }
        request.approvals = approvals.into_values().collect();
        authority
            .release_during(waiting.pause(&missing.join("; ")))
            .await??;
    }
}

/// Completes "waiting for".
fn awaited(node: &str, error: &ClientError) -> String {
    if error.reason() == Reason::NodeSealed.as_str() {
        return format!("custodians to unseal {node}");
    }
    format!("{node} to answer (if it is lost, add --without {node})")
}

/// Picks the certificates of the keys that these principals had under the lost authority, also those from an earlier run.
fn lost_keys(
    ledger: &Ledger,
    names: &[String],
) -> Result<impl Fn(&Certificate) -> bool + use<>, CliError> {
    let mut keys = BTreeSet::new();
    for name in names {
        let is_theirs = |it: &Certificate| matches!(it.identity(), Some(RemoteIdentity::Principal(own)) if own.as_str() == name);
        let old = ledger
            .issued
            .iter()
            .filter(|it| it.generation < ledger.newest() && is_theirs(&it.certificate));
        let own: Vec<_> = old.map(|it| it.certificate.key_id()).collect();
        if own.is_empty() {
            return Err(CliError::Usage {
                problem: format!("the nodes know no certificate of {name}"),
                remedy: "see `conclave authority list`, and repeat the command with the right names in --lost",
            });
        }
        keys.extend(own);
    }
    Ok(move |it: &Certificate| keys.contains(&it.key_id()))
}

/// The thief of the lost key may have made certificates, so a person reads the list.
async fn renew_principals(
    admitter: &mut Admitter,
    args: &RecoverArgs,
    burnt: &[NodeId],
    session: &Session,
) -> Result<(), CliError> {
    let visit = Visit::begin(&mut admitter.authority, session, &BTreeMap::new()).await?;
    admitter.retire(burnt)?;
    let ledger = &mut admitter.authority.ledger;
    // The nodes of 0.2.0 had no register.
    let is_unknown = |own: &Certificate| {
        ledger
            .issued
            .iter()
            .all(|it| it.certificate.public_key() != own.public_key())
    };
    let unknown: Vec<_> = visit.seen().into_iter().filter(is_unknown).collect();
    for it in &unknown {
        ledger.adopt(it);
    }
    let before = ledger.clone();
    let is_old = |it: &Certificate| before.issuer_of(it).is_some_and(|at| at < before.newest());
    let revoked = ledger.revoke(lost_keys(&before, &args.lost)?)?;
    let old = ledger
        .current()
        .into_iter()
        .filter(|(who, it)| matches!(who, RemoteIdentity::Principal(_)) && is_old(&it.certificate));
    let old = old.filter(|(_, it)| !it.certificate.has_ended());
    let rows: Vec<_> = old
        .map(|(who, it)| {
            vec![
                ledger.name_of(&who),
                fingerprint(it.certificate.public_key()),
            ]
        })
        .collect();
    if !rows.is_empty() {
        if !args.yes {
            output::say(&output::printable(&format!(
                "\n{}\n",
                table::render(&["PRINCIPAL", "KEY"], &rows)
            )));
        }
        let asking = admitter
            .authority
            .release_during(terminal::confirm(QUESTION, args.yes));
        asking.await?.map_err(|_| CliError::NothingDone {
            problem: "you have not confirmed the keys".to_owned(),
            remedy: "take a stranger out with `conclave authority revoke NAME`, and repeat the command. Answer y, or add --yes",
        })?;
    }
    renew_old(&mut admitter.authority, |who| {
        matches!(who, RemoteIdentity::Principal(_))
    })?;
    // A custodian may not add rules.
    if super::revoke::add_rules(&revoked, session).await.is_err() {
        let keys: BTreeSet<_> = revoked.iter().map(|it| hex::encode(it.key_id())).collect();
        for key in keys {
            let warning = format!(
                "a lost key works until this command ends, or an administrator runs: conclave access revoke {key}"
            );
            session.output.warning(&warning);
        }
    }
    for name in &args.lost {
        admitter.invite_if_unknown(
            name,
            visit.custodians().contains(name),
            &args.invitations,
            session,
        )?;
    }
    Ok(())
}
