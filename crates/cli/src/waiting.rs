//! The option of commands that wait for other people.

use crate::parse::interval;
use clap::Args;
use std::time::Duration;

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct WaitArgs {
    /// How long to wait for the others: 30s, 10m, 8h. You can repeat the command later
    #[arg(long, value_name = "TIME", value_parser = interval, default_value = "8h")]
    pub(crate) wait: Duration,
}
