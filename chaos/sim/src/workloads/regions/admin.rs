//! The admin who changes the shared keyrings. In a pair, the admin calls the site that is home, and sometimes the standby.

use super::cluster::{Cluster, note_failure};
use crate::world::regions::{HOME, STANDBY, World};
use conclave_client::{Client, ClientError};
use std::time::Duration;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(100);
/// Refusals that can pass. A cluster remembers them, so the next attempt needs another id.
const REMEMBERED: [&str; 3] = ["ASK_HOME", "REGION_NOT_FOUND", "REGION_STATE"];

pub(super) struct Admin<'a> {
    world: &'a World,
    /// One for each site that can be home.
    clients: Vec<Client>,
}

impl<'a> Admin<'a> {
    pub(super) fn new(world: &'a World) -> Self {
        let last = if world.has_pair { STANDBY } else { HOME };
        let clients = (HOME..=last).map(|it| world.caller("admin", it)).collect();
        Self { world, clients }
    }

    /// Calls only this cluster.
    pub(super) fn of(world: &'a World, home: &Cluster<'_>) -> Self {
        let clients = vec![home.client(world, "admin")];
        Self { world, clients }
    }

    /// Repeats a call with one request id until it succeeds, and returns the site that has answered.
    ///
    /// Below level 5, a new home knows no request id of the old one. So in a pair, the call also ends with `None` if it is refused
    /// for the reason `is_so`.
    pub(super) async fn change<T>(
        &self,
        is_so: Option<&str>,
        call: impl AsyncFn(&Client, Vec<u8>) -> Result<T, ClientError>,
    ) -> Option<usize> {
        let (world, has_pair) = (self.world, self.clients.len() > 1);
        let home = || if has_pair { world.home() } else { HOME };
        let mut id = self.clients[HOME].request_id();
        let mut asks_standby = has_pair && id[0].is_multiple_of(4);
        loop {
            let site = if std::mem::take(&mut asks_standby) {
                world.standby()
            } else {
                home()
            };
            let Err(error) = Box::pin(call(&self.clients[site], id.to_vec())).await else {
                if site != home() {
                    world.count("change answered by the standby");
                }
                return Some(site);
            };
            note_failure(world, &error);
            if has_pair && is_so == Some(error.reason()) {
                return None;
            }
            if site == home() && REMEMBERED.contains(&error.reason()) {
                id = self.clients[HOME].request_id();
                sleep(4 * PAUSE).await;
            }
            sleep(PAUSE).await;
        }
    }
}
