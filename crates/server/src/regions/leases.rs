//! Refuses a use without its lease, and says how long leases last by this node's clock (docs/adr/0061).

use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use conclave_core::regions::{Home, Share, Timer};
use conclave_core::{KeyringName, Operation, Revision, State, UseRecord};
use std::collections::BTreeMap;

impl NodeContext {
    /// In a region: how long this node may still use the keyring.
    pub(crate) fn lease_left_ms(&self, home: &Home, keyring: &KeyringName) -> u64 {
        let (leases, copy) = (self.links.leases.read(), home.copy_of(keyring));
        let lease = leases.get(keyring).filter(|(of, _)| Some(*of) == copy);
        lease.map_or(0, |(_, lease)| lease.left_ms(self.env.clock.uptime()))
    }

    /// Refuses a use of home's keys without their lease. Once is enough: a change that is acknowledged later did not come before the use.
    pub(crate) fn check_lease(
        &self,
        state: &State,
        caller: &Caller,
        record: &UseRecord,
    ) -> Result<(), ServiceError> {
        let regions = state.regions();
        if regions.home().is_none() && regions.fence().is_none() {
            return Ok(());
        }
        if let Some(home) = regions.home()
            && record.key.is_none()
            && (caller.call(state).is_of_home
                || (home.later.shares_rules && record.operation == Operation::Decrypt))
        {
            // A rule on any keyring may have allowed this use.
            self.check_any_lease(state, caller)?;
            return home
                .leased()
                .try_for_each(|it| self.check_lease_of(state, it));
        }
        let mut keys = record.key.iter().chain(&record.destination);
        keys.try_for_each(|it| self.check_lease_of(state, &it.name.keyring()))
    }

    /// Refuses a keyring of home without its lease.
    pub(crate) fn check_lease_of(
        &self,
        state: &State,
        keyring: &KeyringName,
    ) -> Result<(), ServiceError> {
        let fence = state.regions().fence();
        if let Some(fence) = fence.filter(|it| it.keyrings.contains_key(keyring)) {
            let (what, home) = (format!("keyring {keyring}"), fence.whereabouts());
            return Err(ServiceError::LeaseEnded { what, home });
        }
        match state.regions().home() {
            Some(home) if home.is_leased(keyring) && self.lease_left_ms(home, keyring) == 0 => {
                Err(lease_ended(home, format!("keyring {keyring}")))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Refuses a caller of home while nothing says that home still knows this caller.
    pub(crate) fn check_any_lease(
        &self,
        state: &State,
        caller: &Caller,
    ) -> Result<(), ServiceError> {
        match state.regions().home() {
            Some(home) if caller.call(state).is_of_home && !self.has_any_lease(home) => {
                Err(lease_ended(home, "any keyring".to_owned()))
            }
            Some(_) | None => Ok(()),
        }
    }

    pub(crate) fn has_any_lease(&self, home: &Home) -> bool {
        home.keyrings
            .keys()
            .any(|it| self.lease_left_ms(home, it) > 0)
    }

    /// At home: the regions that may hold a lease, each with the longest time that is left.
    pub(crate) fn leased_regions(&self, state: &State) -> BTreeMap<String, u64> {
        let mut left_ms = BTreeMap::<_, u64>::new();
        for (region, _, share) in state.regions().shares() {
            if share.is_running() && !share.leases.have_ended() {
                let most = left_ms.entry(region.to_string()).or_default();
                *most = self.wait_left_ms(share, Revision(u64::MAX)).max(*most);
            }
        }
        left_ms
    }

    /// At home: how long the change waits if the region stays silent.
    pub(crate) fn wait_left_ms(&self, share: &Share, change: Revision) -> u64 {
        let (watches, unseen) = (self.links.watches.lock(), Timer::default());
        let timer = watches.get(&share.key()).map_or(&unseen, |it| &it.timer);
        timer.left_ms(&share.leases, change, self.env.clock.uptime())
    }
}

fn lease_ended(home: &Home, what: String) -> ServiceError {
    let home = home.contact.api.join(", ");
    ServiceError::LeaseEnded { what, home }
}
