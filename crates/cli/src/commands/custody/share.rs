//! The options that name a share, and `conclave custody confirm`.

use crate::error::CliError;
use crate::session::Session;
use crate::show::Json as _;
use clap::Args;
use conclave_admin::custody::confirm;
use conclave_admin::custody::share::ShareOptions;
use conclave_admin::custody::status::unconfirmed;
use conclave_client::v1;
use std::path::{Path, PathBuf};

const CONFIRM_HELP: &str = "\
Example:
  conclave custody confirm --share share.age --identity identity.txt

Opens your share and proves to the cluster that you could read it. The share itself is not sent.
No key can be created before every custodian has done this. Do it again whenever you want to know
whether your share still opens.";

#[derive(Debug, Default, Args)]
pub(crate) struct ShareArgs {
    /// Your share, as the ceremony made it [default: that of your profile, after `conclave enrol`]
    #[arg(long, value_name = "FILE")]
    share: Option<PathBuf>,
    /// The identity that opens it [default: that of your profile]
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[command(after_help = CONFIRM_HELP)]
pub(crate) struct ConfirmArgs {
    #[command(flatten)]
    share: ShareArgs,
}

impl ShareArgs {
    pub(crate) fn options(&self) -> ShareOptions {
        let (share, identity) = (self.share.clone(), self.identity.clone());
        ShareOptions { share, identity }
    }

    /// Repeats the options, for a command that we suggest.
    pub(super) fn as_given(&self, session: &Session) -> String {
        let all = [
            ("profile", session.profile()),
            ("share", self.share.as_deref().and_then(Path::to_str)),
            ("identity", self.identity.as_deref().and_then(Path::to_str)),
        ];
        let given = all.into_iter().filter_map(|(name, value)| {
            Some(format!(" --{name} '{}'", value?.replace('\'', r"'\''")))
        });
        given.collect()
    }
}

pub(super) async fn confirm(args: &ConfirmArgs, session: &Session) -> Result<(), CliError> {
    let after = confirm::confirm(session.context(), &args.share.options()).await?;
    session.output.print(|| text(&after), || after.json())
}

fn text(status: &v1::CustodyStatus) -> String {
    let next = match unconfirmed(&status.custodians) {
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
