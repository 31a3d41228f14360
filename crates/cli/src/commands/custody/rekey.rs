//! The administrator's part of `conclave custody reshare` and `rotate-root`. Each look at the cluster decides the next step, so the
//! command can be repeated.

use super::nodes::ask_all;
use super::progress;
use crate::commands::authority::AuthorityArgs;
use crate::error::CliError;
use crate::parse::{interval, principal};
use crate::session::Session;
use crate::waiting::Waiting;
use crate::{files, fleet};
use clap::Args;
use conclave_admin::Profile as _;
use conclave_admin::authority::{Admitter, Invitations};
use conclave_client::v1::{self, CustodyStatus, HandoverKind, ProposeHandoverRequest};
use conclave_input::{Input, Kind};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Args)]
pub(crate) struct CustodiansArgs {
    /// A custodian after the handover; repeat it, or put commas between the names [default: the present custodians]
    #[arg(long = "custodian", value_name = "NAME", value_delimiter = ',', value_parser = principal)]
    custodians: Vec<String>,
    /// How many of them are needed to unseal a node [default: as many as now]
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u32).range(2..=255))]
    threshold: Option<u32>,
    /// Lead the rekey, for 8h or this time: invite and admit new custodians, say who is missing, and end with a new backup
    #[arg(long, value_name = "TIME", value_parser = interval, num_args = 0..=1, default_missing_value = "8h")]
    wait: Option<Duration>,
    #[command(flatten)]
    authority: AuthorityArgs,
}

impl CustodiansArgs {
    pub(super) fn request(&self, kind: HandoverKind) -> ProposeHandoverRequest {
        ProposeHandoverRequest {
            kind: kind.into(),
            custodians: self.custodians.clone(),
            threshold: self.threshold.unwrap_or(0),
            ..Default::default()
        }
    }
}

/// Returns the status after the proposal, or with `--wait` at the end.
pub(super) async fn begin(
    request: ProposeHandoverRequest,
    args: &CustodiansArgs,
    session: &Session,
) -> Result<CustodyStatus, CliError> {
    let client = session.custody_client()?;
    let Some(time) = args.wait else {
        return Ok(client.propose_handover(request).await?);
    };
    let mut status = client.custody_status(v1::CustodyStatusRequest {}).await?;
    let is_present = |name: &String| status.custodians.iter().any(|it| it.name == *name);
    let new: Vec<_> = request
        .custodians
        .iter()
        .filter(|it| !is_present(it))
        .cloned()
        .collect();
    let has_authority = !new.is_empty()
        && args
            .authority
            .directory()
            .ledger_of(session.cluster())?
            .is_some();
    let mut admitter = if has_authority {
        Some(Admitter::new(
            args.authority.directory().open(session.context()).await?,
        ))
    } else {
        None
    };
    let led = Led::of(&request, session);
    if status.handover.is_none()
        && led.names(&status.set_id)
        && progress::missing(&status).is_none()
    {
        led.note(&[])?;
        return Err(CliError::NothingDone {
            problem:
                "the rekey that you began last has ended meanwhile, and its shares are in effect"
                    .to_owned(),
            remedy: "if you have only repeated the command, you are done. For another rekey, run it once more",
        });
    }
    if is_under_way(&request, &status, &led) {
        session
            .output
            .note("going on with the rekey that is under way");
    } else {
        status = client.propose_handover(request).await?;
    }
    let set = status.handover.map_or(status.set_id, |it| it.handover_id);
    led.note(&set)?;
    if let Some(admitter) = &mut admitter {
        admitter.visit(session.context()).await?;
        for name in &new {
            admitter.invite_if_unknown(name, true, &Invitations::default(), session.context())?;
        }
    }
    follow(admitter, (&set, &led), time, session).await
}

/// Says who is missing, until the set with this id is in effect.
async fn follow(
    mut admitter: Option<Admitter>,
    (set, led): (&[u8], &Led),
    time: Duration,
    session: &Session,
) -> Result<CustodyStatus, CliError> {
    let client = session.custody_client()?;
    let (mut waiting, mut shown) = (Waiting::new(time, &session.output), String::new());
    loop {
        if let Some(admitter) = admitter
            .as_mut()
            .filter(|it| !it.invited(session.context().clock.now()).is_empty())
        {
            admitter.visit(session.context()).await?;
        }
        let answers = ask_all(&client, fleet::discover(&client).await).await;
        let missing = match progress::of_most(&answers) {
            None => "the nodes to answer".to_owned(),
            Some(status) => {
                let terms = status.handover.as_ref().and_then(progress::terms);
                if let Some(terms) = terms.filter(|it| *it != shown) {
                    session.output.note(&format!("\n{terms}\n"));
                    shown = terms;
                }
                match progress::missing(status) {
                    Some(missing) => missing,
                    None => return led.note(&[]).and_then(|()| end(status, set, session)),
                }
            }
        };
        match &mut admitter {
            Some(it) => {
                it.authority
                    .release_during(waiting.pause(&missing))
                    .await??;
            }
            None => waiting.pause(&missing).await?,
        }
    }
}

/// The profile's note of the rekey that this person leads. Once the new shares are in effect, the cluster no longer says what was asked.
struct Led {
    path: Option<PathBuf>,
    terms: String,
}

impl Led {
    fn of(request: &ProposeHandoverRequest, session: &Session) -> Self {
        let overlap = request.overlap.unwrap_or_default();
        Self {
            path: session.enrolled().map(|it| it.dir().join("rekey.txt")),
            terms: format!("{} {} {overlap}", request.kind, request.replace_secrets),
        }
    }

    fn text(&self, set: &[u8]) -> String {
        format!("{} {}\n", hex::encode(set), self.terms)
    }

    /// An empty id says that the rekey is over.
    fn note(&self, set: &[u8]) -> Result<(), CliError> {
        self.path
            .iter()
            .try_for_each(|it| files::replace(it, self.text(set).as_bytes()))
    }

    fn names(&self, set: &[u8]) -> bool {
        let kept = self
            .path
            .as_ref()
            .and_then(|it| Input::read(it, Kind::SETTINGS).ok());
        kept.is_some_and(|it| it.raw() == self.text(set).as_bytes())
    }
}

/// Whether an earlier run has proposed this, and no backup has the result yet.
fn is_under_way(request: &ProposeHandoverRequest, status: &CustodyStatus, led: &Led) -> bool {
    let fits = |custodians: &[v1::Custodian], threshold| {
        let names = |all: &[v1::Custodian]| -> BTreeSet<_> {
            all.iter().map(|it| it.name.clone()).collect()
        };
        let wanted = if request.custodians.is_empty() {
            names(&status.custodians)
        } else {
            request.custodians.iter().cloned().collect()
        };
        names(custodians) == wanted
            && threshold
                == if request.threshold == 0 {
                    status.threshold
                } else {
                    request.threshold
                }
    };
    if let Some(it) = &status.handover {
        let has_overlap = request.overlap.is_none_or(|asked| {
            Duration::try_from(asked) == Ok(Duration::from_millis(it.overlap_ms))
        });
        return (it.kind, it.replace_secrets) == (request.kind, request.replace_secrets)
            && has_overlap
            && fits(&it.custodians, it.threshold);
    }
    led.names(&status.set_id)
        && progress::missing(status).is_some()
        && fits(&status.custodians, status.threshold)
}

fn end(status: &CustodyStatus, set: &[u8], session: &Session) -> Result<CustodyStatus, CliError> {
    if status.set_id != set {
        return Err(CliError::NothingDone {
            problem: "somebody has abandoned the handover".to_owned(),
            remedy: "see `conclave custody status`, and repeat the command if you still want it",
        });
    }
    session.output.note("the new shares are in effect");
    if status.backup_set_id.is_empty() {
        session
            .output
            .warning("the cluster has no backup: run `conclave backup take --to PLACE --encrypt`");
    }
    let former = status
        .old_sets
        .last()
        .into_iter()
        .flat_map(|it| it.kept_by.iter().chain(&it.discarded_by));
    for name in former.filter(|name| status.custodians.iter().all(|it| it.name != **name)) {
        session.output.note(&format!(
            "{name} is no custodian any more. When their old share is discarded, and they need no other access: conclave authority revoke {name}"
        ));
    }
    Ok(status.clone())
}
