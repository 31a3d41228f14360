//! The interface to the clocks.

use conclave_types::{TimeMs, UptimeMs};

/// Tells the time of day. For timeouts, use tokio's time instead.
pub trait Clock: Send + Sync + 'static {
    /// Milliseconds since the Unix epoch. May jump either way.
    fn now(&self) -> TimeMs;

    /// For leases. Unlike tokio's time, it also runs while the machine sleeps.
    fn uptime(&self) -> UptimeMs;
}
