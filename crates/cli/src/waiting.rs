//! The option of commands that wait for other people.

use crate::parse::interval;
use crate::session::Session;
use clap::Args;
pub(crate) use conclave_admin::waiting::Waiting;
use std::time::Duration;

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct WaitArgs {
    /// How long to wait for the others: 30s, 10m, 8h. You can repeat the command later
    #[arg(long, value_name = "TIME", value_parser = interval, default_value = "8h")]
    pub(crate) wait: Duration,
}

impl WaitArgs {
    pub(crate) fn begin(self, session: &Session) -> Waiting<'_> {
        Waiting::new(self.wait, &session.output)
    }
}
