//! All limits of the procedures. Those of files are in [`conclave_input::Kind`].

use std::time::Duration;

/// The default deadline for custody calls. An HSM may need long to import a key.
pub const CUSTODY_DEADLINE: Duration = Duration::from_secs(30);
/// How long finding the members may take.
pub const DISCOVERY_MAX: Duration = Duration::from_secs(5);
/// How often a command that waits for other people looks at the cluster.
pub const WAITING_LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// As in Linux, a path leads through at most this many symbolic links.
pub const SYMLINKS_MAX: usize = 40;

// Custody.

// The authority, profiles, members and restores.

// Backups, the audit log and evidence.

// Regions.
