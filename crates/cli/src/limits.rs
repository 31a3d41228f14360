//! All limits of the command line. Those of files are in [`conclave_input::Kind`].

pub(crate) use conclave_admin::limits::*;
use std::time::Duration;

pub(crate) const READ_BYTES: usize = 1024 * 1024;
/// Smaller input is finished before anybody could read a progress bar.
pub(crate) const WORTH_A_BAR_BYTES: u64 = 16 * 1024 * 1024;
/// Most plaintext that is shown on a terminal: a few screens.
pub(crate) const TERMINAL_TEXT_BYTES_MAX: usize = 32 * 1024;

/// Keys that are asked for at once.
pub(crate) const KEYS_PER_PAGE: u32 = 500;
/// Events of a key's history that are asked for at once.
pub(crate) const EVENTS_PER_PAGE: u32 = 500;
/// Registered data keys that are asked for at once.
pub(crate) const DATA_KEYS_PER_PAGE: u32 = 1_000;
/// How often a command that waits for re-wrapping checks how many data keys are left.
pub(crate) const REWRAP_LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Bytes of a message whose authentication code is made.
pub(crate) const MAC_MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// Rates are given for one such pause.
pub(crate) const CATCHING_UP_PAUSE: Duration = Duration::from_secs(1);
/// The longest time between two backups of a schedule.
pub(crate) const SCHEDULE_SECONDS_MAX: u64 = 366 * 86_400;
pub(crate) const RULES_PER_PAGE: u32 = 1_000;

/// After a signal, a command has this long to remove its temporary files.
pub(crate) const SIGNAL_GRACE: Duration = Duration::from_secs(3);

pub(crate) const HELP_WIDTH: usize = 100;
