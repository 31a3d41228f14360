//! Refuses callers whose certificate is revoked, or whose login or credential has ended. Places belong to a name, and the rightful
//! owner of this name may need them. So new calls of such callers take no place, and their connections are closed. Decisions check
//! the same again, at their place in the log.

use super::strangers::Kept;
use crate::callers::Party;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{DEADLINE_DEFAULT, ENDED_LOOK_INTERVAL};
use conclave_core::{Authentication, Ended, Permission};
use conclave_env::{Incoming, Turn};
use conclave_tls::network_of;
use futures::{StreamExt as _, TryStreamExt as _};
use http::HeaderMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::time::{Instant, sleep, timeout};

const OPEN_TO_HOME: [&str; 4] = [
    "/conclave.v1.CryptoService/",
    "/conclave.v1.KeyService/",
    "/conclave.v1.AccessService/WhoAmI",
    "/grpc.",
];

/// An open connection.
struct Watched {
    context: Arc<NodeContext>,
    address: String,
    /// `None` at the web port.
    certified: Option<Party>,
}

/// Closes each connection soon after a proof on it has ended. This also frees the places of calls whose answers nobody reads.
pub(crate) fn watched(context: Arc<NodeContext>, incoming: Incoming) -> Incoming {
    let watch = move |io: conclave_env::Io| {
        context.observer.note_connection(io.remote());
        if let Ok(host) = context.host() {
            host.certificates().note_connection(io.remote());
        }
        let watched = Watched {
            certified: context.party_at(Some(io.remote()), &HeaderMap::new()).ok(),
            context: context.clone(),
            address: io.remote().address.clone(),
        };
        if watched.certified.is_none() {
            let mut bearers = context.bearers.lock();
            bearers
                .entry(watched.address.clone())
                .or_default()
                .connections += 1;
        }
        conclave_tls::ending_with(io, watched.until_ended())
    };
    incoming.map_ok(watch).boxed()
}

impl Watched {
    async fn until_ended(self) -> io::Error {
        // Two looks, so that the caller can hear the reason first, and a node that lags behind a login can catch up.
        let mut had_ended = false;
        loop {
            sleep(ENDED_LOOK_INTERVAL).await;
            let mut parties = Vec::from_iter(self.certified.clone());
            if parties.is_empty() {
                let bearers = self.context.bearers.lock();
                parties.extend(
                    bearers
                        .get(&self.address)
                        .into_iter()
                        .flat_map(|it| {
                            it.shown
                                .values()
                                .chain(it.certified.iter().map(|it| &it.party))
                        })
                        .cloned(),
                );
            }
            match parties.iter().find_map(|it| self.context.has_ended(it)) {
                Some(why) if had_ended => {
                    return io::Error::new(io::ErrorKind::PermissionDenied, why);
                }
                ended => had_ended = ended.is_some(),
            }
        }
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        if self.certified.is_none()
            && let Entry::Occupied(mut bearer) =
                self.context.bearers.lock().entry(self.address.clone())
        {
            bearer.get_mut().connections -= 1;
            if bearer.get().connections == 0 {
                bearer.remove();
            }
        }
    }
}

impl NodeContext {
    /// By what this node has applied.
    pub(super) fn has_ended(&self, party: &Party) -> Option<Ended> {
        let (replica, clock) = (self.replica.any()?, &*self.env.clock);
        replica.with_state(|state| party.standing(state, clock).check().err())
    }

    /// In a region, home's callers reach only the keys. Some other calls need nothing but a name, and home can give any name.
    pub(crate) fn check_service(&self, party: &Party, path: &str) -> Result<(), ServiceError> {
        if OPEN_TO_HOME.iter().any(|it| path.starts_with(it)) {
            return Ok(());
        }
        let (principal, proof) = (party.principal(), party.authentication());
        let Some(replica) = self.replica.any() else {
            let may_be_of_home = !matches!(proof, Authentication::Certificate(_));
            return if may_be_of_home {
                self.replica.get().map(drop)
            } else {
                Ok(())
            };
        };
        replica.with_state(|state| {
            let refusal = state.access().ask_home(Permission::ManageMembers);
            match refusal.filter(|_| state.call(principal, &proof, "").is_of_home) {
                Some(refusal) => Err(ServiceError::OnlyAtHome(refusal.explain())),
                None => Ok(()),
            }
        })
    }

    /// Notes a credential before its call takes a place.
    pub(super) fn note_bearer(&self, party: &Party) {
        if let Authentication::Credential(id) = party.authentication()
            && let Some(bearer) = self.bearers.lock().get_mut(party.source())
        {
            bearer.shown.entry(id).or_insert_with(|| party.clone());
        }
    }

    /// Refuses a caller whose proof has ended.
    pub(crate) async fn recognise(&self, party: &Party) -> Result<(), ServiceError> {
        if self.has_ended(party).is_some() {
            Box::pin(self.recognise_late(party)).await?;
        }
        Ok(())
    }

    /// For a caller who seems to have ended. This node may only lag behind a login.
    pub(super) async fn recognise_late(&self, party: &Party) -> Result<(), ServiceError> {
        let mut kept = Kept(Some(self.strangers_turn(party.source(), true).await?));
        self.catch_up(&self.replica.get()?, Instant::now() + DEADLINE_DEFAULT)
            .await?;
        if let Some(why) = self.has_ended(party) {
            return Err(why.into());
        }
        kept.0 = None;
        Ok(())
    }

    pub(super) async fn strangers_turn(
        &self,
        address: &str,
        has_ended: bool,
    ) -> Result<Turn, ServiceError> {
        let network = address
            .parse()
            .ok()
            .map(|it: SocketAddr| network_of(it.ip()));
        let turn = timeout(
            DEADLINE_DEFAULT,
            self.strangers.take((network, has_ended), 1),
        )
        .await;
        turn.map_err(|_| ServiceError::Overloaded {
            what: "calls of callers who are not logged in",
        })
    }
}
