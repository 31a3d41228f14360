//! The commands of `conclave custody` that replace custodians, the root key or the KEK.

use super::sender::{SendArgs, TrustArgs};
use super::status::custody_text;
use crate::commands::authority::AuthorityArgs;
use crate::commands::procedure::{self, ProcedureArgs};
use crate::error::CliError;
use crate::parse::{Identifier, identifier, interval, principal};
use crate::parse_bytes::{Bytes, digest};
use crate::session::Session;
use crate::show::Json as _;
use clap::{Args, Subcommand};
use conclave_admin::custody::share::SharePaths;
use conclave_admin::custody::{give_up, handover, rekey};
use conclave_client::v1::HandoverKind::{Reshare, RotateKek, RotateRoot};
use conclave_client::v1::{self, ProposeHandoverRequest};
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub(crate) enum HandoverCommand {
    /// Propose other custodians or another threshold, for the same root key
    #[command(after_help = RESHARE_HELP)]
    Reshare(CustodiansArgs),
    /// Propose a new root key, with new shares and a new software KEK
    #[command(after_help = ROTATE_ROOT_HELP)]
    RotateRoot {
        #[command(flatten)]
        custodians: CustodiansArgs,
        /// Also replace the audit signing key and the service key, as after an intrusion
        #[arg(long)]
        replace_secrets: bool,
        /// How long the old API keys go on working: up to 90d, and 0 after an intrusion [default: 7d]
        #[arg(long, value_name = "DURATION", value_parser = crate::parse::overlap, requires = "replace_secrets")]
        overlap: Option<prost_types::Duration>,
    },
    /// Propose a new software KEK; the shares stay
    #[command(after_help = "Example:\n  conclave custody rotate-kek")]
    RotateKek,
    /// As a present custodian: approve a handover with your share
    #[command(after_help = APPROVE_HELP)]
    Approve {
        /// The digest of the handover, as `conclave custody status` shows it
        #[arg(value_parser = digest)]
        digest: Bytes,
        /// The id of the node that gets the shares [default: the voter with the lowest id that answers]
        #[arg(long, value_name = "ID")]
        node: Option<u64>,
        #[command(flatten)]
        share: SendArgs,
    },
    /// As a new custodian: fetch your new share, and prove that it opens
    #[command(
        after_help = "Example:\n  conclave custody accept --identity identity.txt --out new-share.age"
    )]
    Accept {
        /// The identity with which you joined
        #[arg(long, value_name = "FILE")]
        identity: PathBuf,
        /// Where to write the new share
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        #[command(flatten)]
        trust: TrustArgs,
    },
    /// Give up the handover that has not taken effect yet
    #[command(after_help = "Example:\n  conclave custody abandon")]
    Abandon,
    /// Say in the audit log that you have destroyed all copies of an old share and its identity
    #[command(after_help = "Example:\n  conclave custody discard 5f0c9a41d2b34e6f8a7b1c2d3e4f5a6b")]
    Discard {
        /// The old set, as `conclave custody status` shows it
        #[arg(value_parser = identifier)]
        set: Identifier,
    },
    /// Declare that a custodian has left, or has lost their share
    #[command(after_help = LOST_HELP)]
    Lost {
        /// The custodian
        #[arg(value_parser = principal)]
        name: String,
    },
}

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
    procedure: ProcedureArgs,
    #[command(flatten)]
    authority: AuthorityArgs,
}

const WAIT_DEFAULT: Duration = Duration::from_hours(8);

const RESHARE_HELP: &str = "\
Example:
  conclave custody reshare --custodian alice,bob,dave --wait

Each present and each new custodian then runs `conclave custody attend`. Until all have their new \
shares, only the old ones unseal. Afterwards nodes refuse the old shares, but enough of \
them still rebuild the root key. If you do not trust their holders, use rotate-root.";

const ROTATE_ROOT_HELP: &str = "\
Examples:
  conclave custody rotate-root --wait
  conclave custody rotate-root --replace-secrets --overlap 3d

Each custodian then runs `conclave custody attend`. The nodes serve all the time. When every unsealed \
node has got the new shares, the cluster re-wraps all keys. Unused import jobs end.

--replace-secrets needs a cluster that requires signatures. Afterwards, give everybody who verifies \
the audit log what `conclave audit succession` prints.";

const APPROVE_HELP: &str = "\
Example:
  conclave custody approve DIGEST --share share.age --identity identity.txt

First read in `conclave custody status` who gets the new shares: these people will hold the root \
key. Ask them whether the recipients are theirs. Enough custodians must give their shares to the same \
node within ten minutes.";

const LOST_HELP: &str = "\
Example:
  conclave custody lost carol

The warning about too few custodians no longer counts this custodian. The share still works: \
otherwise one administrator could lock everybody out. To replace the custodian, use reshare.";

pub(super) async fn run(command: HandoverCommand, session: &Session) -> Result<(), CliError> {
    let context = session.context();
    let of_kind = |kind: v1::HandoverKind| ProposeHandoverRequest {
        kind: kind.into(),
        ..Default::default()
    };
    let after = match command {
        HandoverCommand::Reshare(args)
        | HandoverCommand::RotateRoot {
            custodians: args, ..
        } if args.procedure.show || args.procedure.give_up => {
            return show_or_give_up(&args, session).await;
        }
        HandoverCommand::Reshare(args) => propose(of_kind(Reshare), args, session).await?,
        HandoverCommand::RotateRoot {
            custodians,
            replace_secrets,
            overlap,
        } => {
            let request = ProposeHandoverRequest {
                replace_secrets,
                overlap,
                ..of_kind(RotateRoot)
            };
            propose(request, custodians, session).await?
        }
        HandoverCommand::RotateKek => {
            context
                .custody_client()?
                .propose_handover(of_kind(RotateKek))
                .await?
        }
        HandoverCommand::Approve {
            digest,
            node,
            share,
        } => handover::approve(context, &share.options(), &digest.0, node).await?,
        HandoverCommand::Accept {
            identity,
            out: share,
            trust,
        } => {
            let new = SharePaths { share, identity };
            let after = handover::accept(context, &new, &trust.trusted).await?;
            say_where(session, &new.share);
            after
        }
        HandoverCommand::Abandon => handover::abandon(context).await?,
        HandoverCommand::Discard { set } => handover::discard(context, set.0).await?,
        HandoverCommand::Lost { name } => {
            let request = v1::DeclareLostRequest {
                request_id: Vec::new(),
                custodian: name,
            };
            context.custody_client()?.declare_lost(request).await?
        }
    };
    session
        .output
        .print(|| custody_text(&after), || after.json())
}

async fn show_or_give_up(args: &CustodiansArgs, session: &Session) -> Result<(), CliError> {
    let context = session.context();
    if args.procedure.show {
        return procedure::show("rekey", give_up::show(context).await?.as_slice(), session);
    }
    let (time, dir) = (
        args.wait.unwrap_or(WAIT_DEFAULT),
        args.authority.directory(),
    );
    procedure::given_up(&give_up::give_up(time, &dir, context).await?, session)
}

/// Returns the status after the proposal, or with `--wait` at the end.
async fn propose(
    mut request: ProposeHandoverRequest,
    args: CustodiansArgs,
    session: &Session,
) -> Result<v1::CustodyStatus, CliError> {
    request.custodians = args.custodians;
    request.threshold = args.threshold.unwrap_or(0);
    match args.wait {
        Some(time) => {
            rekey::lead(
                session.context(),
                request,
                time,
                &args.authority.directory(),
            )
            .await
        }
        None => Ok(session.custody_client()?.propose_handover(request).await?),
    }
}

fn say_where(session: &Session, out: &Path) {
    session.output.note(&format!(
        "your new share is in {}: keep a copy in another place",
        out.display()
    ));
    if let Some(own) = SharePaths::of_profile(session.context()).filter(|own| own.share != out) {
        session.output.note(&format!(
            "your profile is unchanged. When the old set is to be discarded, move the new files to {} and {}. Until then, \
             name them with --share and --identity",
            own.share.display(),
            own.identity.display()
        ));
    }
}
