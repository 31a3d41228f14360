//! `conclave custody ceremony`: leads from the invitations to unsealed nodes. Each look at the cluster decides the next step, so the
//! command can be repeated at any time.

use super::nodes::{ask_all, missing, status_json};
use super::record::{agreed, ceremony_fingerprint, fingerprints, record, still_missing};
use crate::commands::authority::AuthorityArgs;
use crate::error::CliError;
use crate::fleet::{self, Answer};
use crate::parse::principal;
use crate::session::Session;
use crate::waiting::WaitArgs;
use crate::{output, terminal};
use clap::Args;
use conclave_admin::Profile as _;
use conclave_admin::authority::Admitter;
use conclave_client::Client;
use conclave_client::v1::{self, CustodyStatus};
use conclave_env::RemoteIdentity;
use conclave_pki::{Certificate, Plan, files, fingerprint};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::PathBuf;

const HELP: &str = "\
Examples:
  conclave custody ceremony
  conclave custody ceremony --custodian alice,bob,carol --threshold 2

An administrator runs this, and it says whom it waits for. On the machine with the authority, it takes the custodians from the plan,
and admits nodes and people. When all custodians have joined, you compare fingerprints with each of them, by voice. Then each runs
`conclave custody attend`. The command ends with a record to print. If it is interrupted, run it again.";

const QUESTION: &str =
    "Has each custodian read their own fingerprint to you, and are they all different people?";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct CeremonyArgs {
    /// A custodian; repeat the option, or put commas between the names [default: those of the plan]
    #[arg(long = "custodian", value_name = "NAME", value_delimiter = ',', value_parser = principal)]
    custodians: Vec<String>,
    /// How many custodians are needed to unseal a node [default: as planned, or else more than half]
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u32).range(2..=255))]
    threshold: Option<u32>,
    /// Where to write the record
    #[arg(long, value_name = "FILE", default_value = "ceremony.txt")]
    record: PathBuf,
    /// Do not ask whether the fingerprints are right
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    authority: AuthorityArgs,
}

struct Ceremony<'a> {
    session: &'a Session,
    client: Client,
    custodians: BTreeSet<String>,
    threshold: u32,
    admitter: Option<Admitter>,
    /// `None`: the administrator wants no question. Otherwise, the last fingerprint that they have agreed to.
    agreed_to: Option<String>,
}

pub(crate) async fn run(args: CeremonyArgs, session: &Session) -> Result<(), CliError> {
    let (client, ledger) = (
        session.custody_client()?,
        args.authority.directory().ledger_of(session.cluster())?,
    );
    let plan = ledger.as_ref().and_then(|it| it.plan.clone());
    let (custodians, threshold) = choose(&args, plan.as_ref())?;
    let admitter = if ledger.is_some() {
        Some(Admitter::new(
            args.authority.directory().open(session.context()).await?,
        ))
    } else {
        None
    };
    let mut ceremony = Ceremony {
        session,
        client,
        custodians,
        threshold,
        admitter,
        agreed_to: (!args.yes).then(String::new),
    };
    let mut waiting = args.wait.begin(session);
    let answers = loop {
        let missing = match ceremony.step().await {
            Ok(Ok(answers)) => break answers,
            Ok(Err(missing)) => missing,
            Err(CliError::Client(error)) if fleet::may_pass(&error) => {
                format!("the cluster: {error}")
            }
            Err(error) => return Err(error),
        };
        match &mut ceremony.admitter {
            Some(it) => {
                it.authority
                    .release_during(waiting.pause(&missing))
                    .await??;
            }
            None => waiting.pause(&missing).await?,
        }
    };
    ceremony.finish(&answers, plan, &args).await
}

fn choose(args: &CeremonyArgs, plan: Option<&Plan>) -> Result<(BTreeSet<String>, u32), CliError> {
    let plan = plan.filter(|_| args.custodians.is_empty());
    let planned = plan
        .iter()
        .flat_map(|it| &it.custodians)
        .map(ToString::to_string);
    let custodians: BTreeSet<_> = planned.chain(args.custodians.iter().cloned()).collect();
    let count = u32::try_from(custodians.len()).unwrap_or(u32::MAX);
    let threshold = args
        .threshold
        .or(plan.map(|it| it.threshold.into()))
        .unwrap_or(count / 2 + 1);
    if count < threshold.max(2) || custodians.len() < args.custodians.len() {
        return Err(CliError::Usage {
            problem: format!(
                "a ceremony needs at least {} different custodians, and this one has {count}",
                threshold.max(2)
            ),
            remedy: "name each once with --custodian, or name the directory with the plan with --authority",
        });
    }
    Ok((custodians, threshold))
}

impl Ceremony<'_> {
    /// Does what can be done now. Returns the answers of the nodes if the ceremony is over, and otherwise whom it waits for.
    async fn step(&mut self) -> Result<Result<Vec<Answer<CustodyStatus>>, String>, CliError> {
        let mut expired = Vec::new();
        if let Some(admitter) = &mut self.admitter {
            let visit = admitter.visit(self.session.context()).await?;
            let failures = visit.failures(&admitter.authority.ledger);
            let is_node = |(who, _): &(RemoteIdentity, _)| matches!(who, RemoteIdentity::Node(_));
            if admitter
                .authority
                .ledger
                .open_invitations()
                .iter()
                .any(is_node)
            {
                return Ok(Err(format!(
                    "nodes to enrol and to run:\n  {}",
                    failures.join("\n  ")
                )));
            }
            expired = admitter.invited(self.session.context().clock.now());
        }
        let answers = ask_all(&self.client, fleet::discover(&self.client).await).await;
        let Some(status) = agreed(&answers) else {
            let error = answers.iter().find_map(|(_, it)| it.as_ref().err());
            return Ok(Err(error.map_or_else(
                || "the nodes to agree".to_owned(),
                |it| format!("the nodes: {it}"),
            )));
        };
        if !self.is_due(status, &answers) {
            return Ok(still_missing(&answers, status).map_or(Ok(answers), Err));
        }
        let joined: Vec<_> = status
            .joined
            .iter()
            .filter(|it| self.custodians.contains(&it.name))
            .cloned()
            .collect();
        let late = self
            .custodians
            .iter()
            .filter(|name| joined.iter().all(|it| it.name != **name));
        let note = |name: &String| {
            if expired.contains(&(name.clone(), true)) {
                format!("{name} (the invitation has expired)")
            } else {
                name.clone()
            }
        };
        let late: Vec<_> = late.map(note).collect();
        if !late.is_empty() {
            return Ok(Err(format!(
                "{} to run `conclave enrol`, or `conclave custody join`",
                late.join(", ")
            )));
        }
        self.hold(&status.cluster_id, &joined).await?;
        Ok(Err(
            "each custodian to run `conclave custody attend`".to_owned()
        ))
    }

    /// Whether there must be a root key, or another one. Nothing depends on it before all custodians have confirmed.
    fn is_due(&self, status: &CustodyStatus, answers: &[Answer<CustodyStatus>]) -> bool {
        if status.custodians.is_empty() {
            return true;
        }
        let has_joined = |it: &v1::Custodian| {
            status
                .joined
                .iter()
                .any(|now| (&now.name, &now.recipient) == (&it.name, &it.recipient))
        };
        let are_shares_lost = answers
            .iter()
            .all(|(_, it)| it.as_ref().is_ok_and(|it| !it.has_shares));
        missing(status).is_some()
            && (!self.is_as_wanted(status)
                || !status.custodians.iter().all(has_joined)
                || are_shares_lost)
    }

    fn is_as_wanted(&self, status: &CustodyStatus) -> bool {
        let names: BTreeSet<_> = status.custodians.iter().map(|it| it.name.clone()).collect();
        status.threshold == self.threshold && names == self.custodians
    }

    async fn hold(&mut self, cluster: &[u8], custodians: &[v1::Custodian]) -> Result<(), CliError> {
        let (print, shown) = (
            ceremony_fingerprint(cluster, self.threshold, custodians),
            format!("\n{}\n", fingerprints(cluster, self.threshold, custodians)),
        );
        match &mut self.agreed_to {
            None => self.session.output.note(&shown),
            Some(agreed) if *agreed != print => {
                output::say(&output::printable(&shown));
                let asking = terminal::confirm(QUESTION, false);
                match &mut self.admitter {
                    Some(it) => it.authority.release_during(asking).await??,
                    None => asking.await?,
                }
                *agreed = print;
            }
            Some(_) => {}
        }
        // If somebody joins again meanwhile, the others see another fingerprint.
        let custodians = custodians.iter().map(|it| it.name.clone()).collect();
        self.client
            .custody_init(v1::InitRequest {
                request_id: Vec::new(),
                custodians,
                threshold: self.threshold,
                require_signatures: true,
            })
            .await?;
        self.session.output.note("the root key is made, and split");
        Ok(())
    }

    async fn finish(
        &self,
        answers: &[Answer<CustodyStatus>],
        plan: Option<Plan>,
        args: &CeremonyArgs,
    ) -> Result<(), CliError> {
        let (client, status) = (
            &self.client,
            agreed(answers).expect("the last step has seen it"),
        );
        if (!args.custodians.is_empty() || args.threshold.is_some()) && !self.is_as_wanted(status) {
            return Err(CliError::NothingDone {
                problem:
                    "the cluster has had its ceremony, with other custodians or another threshold"
                        .to_owned(),
                remedy: "change them with `conclave custody reshare`",
            });
        }
        if let Some((name, _)) = plan
            .and_then(|it| it.backup)
            .filter(|_| status.backup_at.is_none())
        {
            let add = vec![format!("allow {name} audit,backup on *")];
            client
                .change_rules(v1::ChangeRulesRequest {
                    add,
                    ..Default::default()
                })
                .await?;
        }
        let (root, me) = (
            client.audit_root(v1::AuditRootRequest::default()).await?,
            client.who_am_i(v1::WhoAmIRequest {}).await?.principal,
        );
        let authorities: Vec<_> = Certificate::read_all(&self.session.settings()?.ca)?
            .iter()
            .map(|it| fingerprint(it.der()))
            .collect();
        let record = output::printable(&record(answers, status, &authorities, &root));
        let mut path = args.record.clone();
        // An earlier record may be the only one of another cluster.
        if path.exists() {
            path.as_mut_os_string().push(format!(".{}", root.size));
        }
        files::replace(&path, &record)?;
        let text = || {
            format!(
                "{record}\nPrint {}, and have it signed. Then make the first rule and the first key:\n  conclave access add 'allow {me} user on demo'\n  \
                 conclave key create demo/first\n  echo hello | conclave encrypt demo/first --base64",
                path.display()
            )
        };
        let mut shown = status_json(status);
        shown["audit_public_key"] = json!(root.verifier_key);
        shown["fingerprint"] = json!(ceremony_fingerprint(
            &status.cluster_id,
            status.threshold,
            &status.custodians
        ));
        shown["record"] = json!(path);
        self.session.output.print(text, || shown)
    }
}
