//! `conclave custody attend`: shows whatever waits for a custodian, asks, and does it (docs/adr/0076). Each look at the cluster decides
//! the next step, so the command can be interrupted and repeated.

mod authority;
mod ceremony;
mod handover;
mod old_shares;
mod questions;
mod shares;
mod unseal;

use super::census::key_holders;
use super::nodes::{ask_all, status_json};
use super::progress;
use super::record::ceremony_fingerprint;
use super::sender::{SendArgs, Sender};
use super::share::{Mismatch, confirmation};
use crate::error::CliError;
use crate::fleet::{self, Answer};
use crate::limits::PROOF_AGE_MAX_MS;
use crate::session::Session;
use crate::waiting::WaitArgs;
use clap::Args;
use conclave_admin::Profile as _;
use conclave_admin::renew::keep_current;
use conclave_client::v1::CustodyStatus;
use conclave_client::{Client, ClientError};
use conclave_env::Clock as _;
use conclave_env::os::OsClock;
use conclave_proto::Reason;
use questions::Questions;
use serde_json::json;
use shares::Shares;
use std::collections::BTreeSet;

const HELP: &str = "\
Examples:
  conclave custody attend
  conclave custody attend --identity identity.txt --share share.age

The one command of a custodian: for the ceremony, a sealed or a new node, a rekey, a restore, a lost authority, and regions. It shows
what waits for you, and asks. Compare each fingerprint with the others, by voice. It waits for them, and you can interrupt and repeat it.
It keeps your share files in order, and deletes an old share only when the newest backup no longer needs it.
Keep a copy of the profile's folder in another place: a restore needs it.";

/// Another custodian may have been faster. The next look shows it.
const OVERTAKEN: [Reason; 4] = [
    Reason::HandoverState,
    Reason::NodeUnsealed,
    Reason::ShareRepeated,
    Reason::ShareSetReplaced,
];

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct AttendArgs {
    #[command(flatten)]
    send: SendArgs,
    /// Ask neither whether the fingerprints of the ceremony are right, nor whether to unseal known nodes
    #[arg(long)]
    yes: bool,
    /// Without a question, approve the rekey or the authority with this fingerprint, or discard the old set with this id
    #[arg(long, value_name = "FINGERPRINT", value_delimiter = ',')]
    approve: Vec<String>,
    #[command(flatten)]
    wait: WaitArgs,
}

/// Asks a custodian about regions, given their share and the threshold. Returns what still waits.
pub(crate) trait Regions:
    AsyncFnOnce(&Session, &SendArgs, u32) -> Result<Vec<String>, CliError>
{
}
impl<T: AsyncFnOnce(&Session, &SendArgs, u32) -> Result<Vec<String>, CliError>> Regions for T {}

/// One look at the nodes that take shares.
struct View {
    answers: Vec<Answer<CustodyStatus>>,
    /// See [`progress::of_most`].
    status: CustodyStatus,
}

/// A custodian after the ceremony.
struct Attendee<'a> {
    session: &'a Session,
    args: &'a AttendArgs,
    client: Client,
    name: String,
    shares: Shares,
    /// With the share in the usual place, of whichever set.
    sender: Option<Sender<'a>>,
    questions: Questions<'a>,
    rekey: handover::Rekey,
    nodes: unseal::Nodes,
    /// The first reason to fail. The other duties come first.
    failure: Option<CliError>,
    done: Vec<String>,
    /// What the last look has left for another day.
    left: BTreeSet<String>,
}

pub(crate) async fn run(
    args: &AttendArgs,
    session: &Session,
    regions: impl Regions,
) -> Result<(), CliError> {
    let shares = Shares(args.send.share.paths(session)?);
    keep_current(session.context()).await;
    let (client, mut waiting) = (session.custody_client()?, args.wait.begin(session));
    let mut view = loop {
        match View::take(&client).await {
            Ok(view) => break view,
            Err(missing) => waiting.pause(&missing).await?,
        }
    };
    if view.status.custodians.is_empty() || view.status.custodians.iter().any(|it| !it.confirmed) {
        return Box::pin(ceremony::attend(args, waiting, session)).await;
    }
    let sender = shares
        .open()
        .await?
        .map(|it| Sender::new(it, &shares.0.share, &args.send.trust, session));
    let mut me = Attendee {
        session,
        args,
        client,
        name: session.principal()?,
        sender: sender.transpose()?,
        shares,
        questions: Questions::new(&args.approve, session.output),
        rekey: handover::Rekey::default(),
        nodes: unseal::Nodes::default(),
        failure: None,
        done: Vec::new(),
        left: BTreeSet::new(),
    };
    loop {
        let before = (me.done.len(), me.questions.count());
        let mut missing = match Box::pin(me.step(&view)).await {
            Ok(missing) if missing.is_empty() => break,
            // This look is from before the custodian's own step.
            Ok(_) if before != (me.done.len(), me.questions.count()) => String::new(),
            Ok(mut missing) => {
                missing.dedup();
                missing.extend(view.silent());
                missing.join("; ")
            }
            Err(CliError::Client(error)) if may_pass(&error) => format!("the cluster: {error}"),
            Err(error) => return Err(error),
        };
        view = loop {
            if !missing.is_empty() {
                waiting.pause(&missing).await?;
            }
            match View::take(&me.client).await {
                Ok(view) => break view,
                Err(why) => missing = why,
            }
        };
    }
    if me.has_share_of(&view.status) {
        me.left
            .extend(regions(session, &args.send, view.status.threshold).await?);
    }
    me.finish(&view.status)
}

fn may_pass(error: &ClientError) -> bool {
    fleet::may_pass(error) || OVERTAKEN.iter().any(|it| error.reason() == it.as_str())
}

fn is_silent((_, answer): &Answer<CustodyStatus>) -> bool {
    answer
        .as_ref()
        .is_err_and(|it| fleet::without_answer(it) == "unreachable")
}

impl View {
    fn silent(&self) -> impl Iterator<Item = String> {
        let all = self.answers.iter().filter(|it| is_silent(it));
        all.map(|(node, _)| format!("{} does not answer", node.name))
    }

    /// The error completes "waiting for".
    async fn take(client: &Client) -> Result<Self, String> {
        let mut nodes = key_holders(client, |_| true)
            .await
            .map_err(|error| format!("the nodes: {error}"))?;
        nodes.sort_by_key(|it| it.id);
        let answers = ask_all(client, nodes).await;
        let status = progress::of_most(&answers)
            .ok_or("the nodes to agree")?
            .clone();
        Ok(Self { answers, status })
    }
}

impl Attendee<'_> {
    /// Does what can be done now. Returns what this custodian must still wait for.
    async fn step(&mut self, view: &View) -> Result<Vec<String>, CliError> {
        self.left.clear();
        self.take_current_share(&view.status).await?;
        let mut missing = Vec::new();
        if self.has_share_of(&view.status) {
            self.prove_share(&view.status).await?;
            missing.extend(self.unseal(view).await?);
            missing.extend(self.approve_authority(view).await?);
            if view
                .status
                .requiring_signatures
                .as_ref()
                .is_some_and(|it| !it.submitted_by.contains(&self.name))
            {
                self.left.insert("the others want to require signatures: run `conclave custody require-signatures`".to_owned());
            }
        }
        missing.extend(self.take_part_in_handover(view).await?);
        missing.extend(self.discard_old_shares(view).await?);
        Ok(missing)
    }

    fn has_share_of(&self, status: &CustodyStatus) -> bool {
        self.sender
            .as_ref()
            .is_some_and(|it| Mismatch::between(&it.share, status).is_none())
    }

    /// After a rekey or a restore, puts the share that unseals now into the usual place.
    async fn take_current_share(&mut self, status: &CustodyStatus) -> Result<(), CliError> {
        let Some(files) = self.shares.of_set(&status.set_id) else {
            return Ok(());
        };
        let accepted = self
            .rekey
            .accepted
            .take_if(|it| it.set.set_id.as_bytes()[..] == status.set_id);
        let share = match accepted {
            Some(share) => share,
            None => files.open().await?,
        };
        Mismatch::check(&share, status)?;
        self.shares
            .make_current(&files, self.sender.as_ref().map(|it| it.share.set.set_id))?;
        self.sender = Some(Sender::new(
            share,
            &self.shares.0.share,
            &self.args.send.trust,
            self.session,
        )?);
        self.report(format!(
            "your share is a new one: keep copies of {} and {} in a safe place",
            self.shares.0.share.display(),
            self.shares.0.identity.display()
        ));
        Ok(())
    }

    async fn prove_share(&mut self, status: &CustodyStatus) -> Result<(), CliError> {
        let old_s =
            i64::try_from(OsClock.now().0.saturating_sub(PROOF_AGE_MAX_MS) / 1_000).unwrap_or(0);
        let own = status.custodians.iter().find(|it| it.name == self.name);
        let is_due =
            own.is_some_and(|it| it.lost || it.proved_at.is_none_or(|at| at.seconds < old_s));
        if let Some(sender) = self.sender.as_ref().filter(|_| is_due) {
            self.client
                .custody_confirm(confirmation(&sender.share))
                .await?;
            self.report("you have proved that your share opens".to_owned());
        }
        Ok(())
    }

    /// Says each thing once.
    fn report(&mut self, text: String) {
        if !self.done.contains(&text) {
            self.session.output.note(&text);
            self.done.push(text);
        }
    }

    fn fail_later(&mut self, error: CliError) {
        self.failure.get_or_insert(error);
    }

    fn finish(self, status: &CustodyStatus) -> Result<(), CliError> {
        let has_share = self.has_share_of(status);
        self.left
            .iter()
            .for_each(|it| self.session.output.warning(it));
        if let Some(error) = self.failure {
            return Err(error);
        }
        let is_custodian = status.custodians.iter().any(|it| it.name == self.name);
        if !has_share && (is_custodian || (self.done.is_empty() && self.left.is_empty())) {
            return Err(CliError::NothingDone {
                problem: "the ceremony is over, and this machine has no share of the set that unseals now".to_owned(),
                remedy: "if you are a custodian, name your files with --share and --identity. A new custodian waits until a rekey names them (manual: Rekey)",
            });
        }
        let text = || match (self.left.is_empty(), self.done.is_empty()) {
            (true, true) => {
                "Nothing waits for you: your share opens, and all nodes are unsealed.".to_owned()
            }
            (true, false) => "Nothing more waits for you.".to_owned(),
            (false, _) => {
                "You have done what you can do now. For the rest, run this command again later."
                    .to_owned()
            }
        };
        let mut shown = status_json(status);
        shown["fingerprint"] = json!(ceremony_fingerprint(
            &status.cluster_id,
            status.threshold,
            &status.custodians
        ));
        let known = self
            .sender
            .as_ref()
            .map(|it| &it.known)
            .filter(|it| it.pins.is_some());
        (shown["share"], shown["known_nodes"]) =
            (json!(self.shares.0.share), json!(known.map(|it| &it.path)));
        (shown["done"], shown["left"]) = (json!(self.done), json!(self.left));
        self.session.output.print(text, || shown)
    }
}
