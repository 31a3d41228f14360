//! `conclave custody confirm`.

use super::known_nodes::KnownNodes;
use super::nodes::{missing, status_json};
use super::share::{Mismatch, ShareArgs, confirmation};
use super::verifier_key;
use crate::error::CliError;
use crate::session::Session;
use clap::Args;
use conclave_client::{ClientError, v1};

const HELP: &str = "\
Example:
  conclave custody confirm --share share.age --identity identity.txt

Opens your share and proves to the cluster that you could read it. The share itself is not sent.
No key can be created before every custodian has done this. Do it again whenever you want to know
whether your share still opens.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct ConfirmArgs {
    #[command(flatten)]
    share: ShareArgs,
}

pub(crate) async fn run(args: &ConfirmArgs, session: &Session) -> Result<(), CliError> {
    let share = args.share.open(session).await?;
    let client = session.custody_client()?;
    let before = client.custody_status(v1::CustodyStatusRequest {}).await?;
    if let Some(mismatch) = Mismatch::between(&share, &before) {
        return Err(CliError::Nodes {
            problem: format!("nothing was confirmed: {}", mismatch.problem()),
            remedy: mismatch.remedy(),
        });
    }
    let nothing = ClientError::BadAnswer {
        what: "it does not say who has confirmed",
    };
    let after = client.custody_confirm(confirmation(&share)).await?.status;
    let after = after.ok_or(nothing)?;
    // A custodian who came with a handover may never unseal a node before the disaster.
    if let Ok(known) = KnownNodes::of(&share, &args.share.paths(session)?.share, session) {
        verifier_key::keep(&share, &known.path, [&before, &after].into_iter());
    }
    session
        .output
        .print(|| text(&after), || status_json(&after))
}

fn text(status: &v1::CustodyStatus) -> String {
    let next = match missing(status) {
        Some(missing) => format!("Still to confirm: {missing}. Until then no key can be created."),
        None => "All custodians have confirmed their shares.".to_owned(),
    };
    format!("Your share opens, and the cluster knows it.\n{next}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_says_who_is_missing() {
        let custodian = |name: &str, confirmed| v1::Custodian {
            name: name.into(),
            confirmed,
            ..v1::Custodian::default()
        };
        let mut status = v1::CustodyStatus {
            custodians: vec![custodian("alice", true), custodian("bob", false)],
            ..v1::CustodyStatus::default()
        };
        assert!(text(&status).contains("Still to confirm: bob."));
        status.custodians[1].confirmed = true;
        assert!(text(&status).ends_with("have confirmed their shares."));
    }
}
