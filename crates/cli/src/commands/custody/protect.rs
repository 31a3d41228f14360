//! `conclave custody protect` and `conclave key recover`.

use super::share::ShareArgs;
use crate::error::CliError;
use crate::parse::{Identifier, identifier, key_name, past_moment, principal, protection_period};
use crate::session::Session;
use crate::show::{self, Json as _, json_of};
use clap::{ArgGroup, Args};
use conclave_admin::custody::protection::{self, SignOptions, endings_table, fingerprint, terms};
use conclave_client::v1;
use conclave_core::{DurationMs, KeyringName};
use prost_types::Timestamp;

const PROTECT_HELP: &str = "\
Examples:
  conclave custody protect                                   the periods, and what is not final yet
  conclave custody protect --period 7d
  conclave custody protect --keyring tests --period 0
  conclave custody protect --keyring tests --period cluster

In the protection period, the custodians can bring back what was destroyed, deactivated or deleted. Only a threshold of them changes
it: this command asks them, and they sign with `conclave custody attend`. If you are a custodian, it also signs for you.
A new period counts for what ends later.";

const RECOVER_HELP: &str = "\
Examples:
  conclave key recover payments/card-pan
  conclave key recover --by ops --since 6d
  conclave key recover --data-key 8f14e45fceea167a5a36dedd4bea2543

Works in a protected cluster, until the protection period is over. The command asks the custodians, and a threshold of them signs
with `conclave custody attend`. If you are a custodian, it also signs for you. `conclave custody protect` lists what is not final yet.";

#[derive(Debug, Args)]
struct SignArgs {
    #[command(flatten)]
    share: ShareArgs,
    /// As a custodian: sign without a question
    #[arg(long)]
    yes: bool,
}

/// `None`: that of the cluster.
#[derive(Clone, Copy, Debug)]
struct Period(Option<u64>);

#[derive(Debug, Args)]
#[command(after_help = PROTECT_HELP)]
pub(crate) struct ProtectArgs {
    /// The new period: 0 for none, or at most 90 days. For a keyring, `cluster` takes its own period away
    #[arg(long, value_name = "PERIOD", value_parser = period)]
    period: Option<Period>,
    /// Set the period of this keyring [default: that of the cluster]
    #[arg(long, value_name = "KEYRING", value_parser = keyring, requires = "period")]
    keyring: Option<KeyringName>,
    #[command(flatten)]
    sign: SignArgs,
}

#[derive(Debug, Args)]
#[command(after_help = RECOVER_HELP, group = ArgGroup::new("what").required(true).multiple(true))]
pub(crate) struct RecoverArgs {
    /// Keys, with their versions and data keys
    #[arg(value_name = "NAME", value_parser = key_name, group = "what")]
    names: Vec<String>,
    /// All keys of this keyring; you can repeat the option
    #[arg(long, value_name = "KEYRING", value_parser = keyring, group = "what")]
    keyring: Vec<KeyringName>,
    /// A registered data key or an object of KMIP; you can repeat the option
    #[arg(long, value_name = "ID", value_parser = identifier, group = "what")]
    data_key: Vec<Identifier>,
    /// Only what this principal has ended
    #[arg(long, value_name = "PRINCIPAL", value_parser = principal, group = "what")]
    by: Option<String>,
    /// Only what has ended since this time, or for so long, as in 6d. Alone, this leaves the erasures of people out
    #[arg(long, value_name = "TIME", value_parser = past_moment, group = "what")]
    since: Option<Timestamp>,
    /// All that is not final yet, also the erasures of people
    #[arg(long, group = "what", conflicts_with_all = ["names", "keyring", "data_key", "by", "since"])]
    all: bool,
    #[command(flatten)]
    sign: SignArgs,
}

pub(super) async fn protect(args: ProtectArgs, session: &Session) -> Result<(), CliError> {
    let Some(Period(period_ms)) = args.period else {
        let status = session
            .client()?
            .get_protection(v1::GetProtectionRequest {})
            .await?;
        return session
            .output
            .print(|| status_text(&status), || status.json());
    };
    let options = args.sign.options();
    let request =
        protection::set_period(session.context(), args.keyring, period_ms, &options).await?;
    session.output.print(
        || progress(&request, "The period is set."),
        || request.json(),
    )
}

pub(crate) async fn recover(args: RecoverArgs, session: &Session) -> Result<(), CliError> {
    let selection = v1::RecoverKeysRequest {
        request_id: Vec::new(),
        principal: args.by.unwrap_or_default(),
        since: args.since,
        keys: args.names,
        keyrings: args.keyring.iter().map(ToString::to_string).collect(),
        data_key_ids: args.data_key.into_iter().map(|id| id.0).collect(),
    };
    let request = protection::recover(session.context(), selection, &args.sign.options()).await?;
    protection::check_in_time(&request)?;
    // An administrator may ask without the right to read this.
    let client = session.context().client()?;
    let others = client.get_protection(v1::GetProtectionRequest {}).await;
    let done = match request.ending_count {
        0 => match others.map_or(0, |status| status.endings.len()) {
            0 => "All that was not final yet is back.".to_owned(),
            _ => "All that the first custodian has signed for is back, unless it was final. Other endings go on, also later ones, and can keep it from opening: see `conclave custody protect`.".to_owned(),
        },
        left => format!(
            "The custodians have decided, and {left} ending(s) are left. The cluster takes back a thousand a second, but none that \
             lies under a newer ending: see `conclave custody protect`."
        ),
    };
    session
        .output
        .print(|| progress(&request, &done), || request.json())
}

impl SignArgs {
    fn options(&self) -> SignOptions {
        SignOptions {
            share: self.share.options(),
            has_agreed: self.yes,
        }
    }
}

fn period(text: &str) -> Result<Period, String> {
    if text == "cluster" {
        return Ok(Period(None));
    }
    protection_period(text).map(|period_ms| Period(Some(period_ms)))
}

fn keyring(text: &str) -> Result<KeyringName, String> {
    KeyringName::new(text).map_err(|error| error.to_string())
}

fn progress(request: &v1::CustodianRequest, done: &str) -> String {
    match request.approvals_missing {
        0 => done.to_owned(),
        missing => format!(
            "Request {} waits for {missing} more custodian(s), for a day. Each runs `conclave custody attend`, and sees the fingerprint {}.{}",
            request.id,
            fingerprint(request),
            if request.ending_count > 0 {
                " They must sign before an ending is final."
            } else {
                ""
            }
        ),
    }
}

fn status_text(status: &v1::ProtectionStatus) -> String {
    let words = |period_ms| match period_ms {
        0 => "none".to_owned(),
        period_ms => DurationMs(period_ms).to_string(),
    };
    let keyrings = status.keyring_periods_ms.iter();
    let keyrings =
        keyrings.map(|(name, period_ms)| format!("\n  keyring {name}: {}", words(*period_ms)));
    let periods = format!(
        "protection period: {}{}",
        words(status.period_ms),
        keyrings.collect::<String>()
    );
    let endings =
        (status.ending_count > 0).then(|| endings_table(&status.endings, status.ending_count));
    let parts = [periods]
        .into_iter()
        .chain(endings)
        .chain(status.requests.iter().map(terms));
    parts.collect::<Vec<_>>().join("\n\n")
}

json_of! {
    v1::ProtectionStatus as status { period_ms, endings, ending_count, requests, keyring_periods_ms: status.keyring_periods_ms }
    v1::CustodianRequest as request {
        id, decision, asked_by, approved_by, approvals_missing, endings, ending_count, missed_count,
        fingerprint: fingerprint(request),
        decided: request.approvals_missing == 0,
    }
    v1::Ending as ending {
        name_is_taken, kind, key, version, data_key_id, principal, record,
        ended_at: show::time(ending.ended_at.as_ref()),
        final_at: show::time(ending.final_at.as_ref()),
    }
}
