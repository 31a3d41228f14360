//! The options of commands that send a share.

use super::share::ShareArgs;
use clap::Args;
use conclave_admin::custody::sender::{SendOptions, parse_fingerprint};

#[derive(Debug, Default, Args)]
pub(crate) struct TrustArgs {
    /// Pin the node whose key has this fingerprint, without a question; repeat it for several. Read it on the node's machine
    #[arg(long = "trust-node", value_name = "FINGERPRINT", value_delimiter = ',', value_parser = parse_fingerprint)]
    pub(super) trusted: Vec<String>,
}

/// The options of a command that sends a share.
#[derive(Debug, Args)]
pub(crate) struct SendArgs {
    #[command(flatten)]
    pub(super) share: ShareArgs,
    #[command(flatten)]
    trust: TrustArgs,
}

impl SendArgs {
    pub(crate) fn options(&self) -> SendOptions {
        let (files, trusted) = (self.share.options(), self.trust.trusted.clone());
        SendOptions { files, trusted }
    }
}
