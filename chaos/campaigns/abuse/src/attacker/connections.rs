//! Opens connections that an attack holds.

use crate::world::Target;
use crate::world::probes::STEP_MAX;
use anyhow::Result;
use conclave_env::{Expect, Io, Network as _};
use conclave_harness::{BareTls, Credentials};
use std::time::Duration;
use tokio::time::timeout;

/// The pause between two silent connections: 200 a second.
pub(crate) const CONNECT_PACE: Duration = Duration::from_millis(5);
/// Connections that are held at once. Older ones are closed.
pub(crate) const HELD_MAX: usize = 800;

pub(crate) async fn dial(target: &Target, who: &Credentials, place: usize) -> Result<Io> {
    let network = BareTls::new(&target.ca, Some(who))?;
    let address = &target.api[place % target.api.len()];
    let connecting = network.connect(address, Expect::AnyNode);
    Ok(timeout(STEP_MAX, connecting).await??)
}
