//! `conclave key rewrap` and `conclave key set-rewrap`.

use crate::error::CliError;
use crate::limits::REWRAP_LOOK_INTERVAL;
use crate::parse::key_name;
use crate::session::Session;
use crate::show;
use crate::show::Json as _;
use clap::Args;
use conclave_client::{Client, v1};
use tokio::time::sleep;

#[derive(Debug, Args)]
pub(crate) struct RewrapArgs {
    /// The key's name
    #[arg(value_parser = key_name)]
    name: String,
    /// Wait until all registered data keys are re-wrapped, and show the progress
    #[arg(long)]
    wait: bool,
}

#[derive(Debug, Args)]
pub(crate) struct PolicyArgs {
    /// The key's name
    #[arg(value_parser = key_name)]
    name: String,
    #[command(flatten)]
    policy: Policy,
}

/// What becomes of registered data keys.
#[derive(Debug, Args)]
pub(crate) struct Policy {
    /// Re-wrap registered data keys only on request, not after each rotation
    #[arg(long = "rewrap-by-hand")]
    by_hand: bool,
    /// Deactivate a version as soon as it wraps no registered data key any more
    #[arg(long)]
    deactivate_old_versions: bool,
}

impl From<Policy> for v1::RewrapPolicy {
    fn from(policy: Policy) -> Self {
        Self {
            by_hand: policy.by_hand,
            deactivate_old_versions: policy.deactivate_old_versions,
        }
    }
}

impl From<PolicyArgs> for v1::SetRewrapPolicyRequest {
    fn from(args: PolicyArgs) -> Self {
        Self {
            request_id: Vec::new(),
            name: args.name,
            policy: Some(args.policy.into()),
        }
    }
}

/// Starts the re-wrapping, and waits for the end if the user wants that.
pub(crate) async fn run(
    client: &Client,
    args: RewrapArgs,
    session: &Session,
) -> Result<(), CliError> {
    let request = v1::RequestRewrapRequest {
        request_id: Vec::new(),
        name: args.name.clone(),
    };
    let mut key = client.request_rewrap(request).await?;
    let mut said = None;
    while args.wait && key.data_keys_to_rewrap > 0 {
        if said != Some(key.data_keys_to_rewrap) {
            session.output.note(&show::rewrap_progress(&key));
            said = Some(key.data_keys_to_rewrap);
        }
        sleep(REWRAP_LOOK_INTERVAL).await;
        let request = v1::GetKeyRequest {
            name: args.name.clone(),
            ..v1::GetKeyRequest::default()
        };
        key = client.get_key(request).await?;
    }
    session
        .output
        .print(|| show::rewrap_progress(&key), || key.json())?;
    let old = key
        .versions
        .iter()
        .filter(|it| it.number != key.primary_version);
    match old.map(|it| it.data_keys).sum::<u64>() {
        left @ 1.. if args.wait => Err(CliError::DataKeysLeft(left)),
        _ => Ok(()),
    }
}
