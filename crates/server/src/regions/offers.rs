//! The keys with which this cluster asks a home for a link.

use crate::context::NodeContext;
use crate::error::ServiceError;
use conclave_core::refusal::RegionRefusal;
use conclave_core::regions::Offer;
use conclave_core::{ClusterId, Feature, Later, Refusal, Revision, State};
use conclave_keystore::{LinkKeys, Unsealed};
use std::sync::Arc;

impl NodeContext {
    /// In a region: its offer, and the keys behind it.
    pub(crate) fn offer(
        &self,
        state: &State,
        unsealed: &Unsealed,
    ) -> Result<(Offer, Arc<LinkKeys>), ServiceError> {
        let home = state
            .regions()
            .home()
            .ok_or(Refusal::from(RegionRefusal::NoHome))?;
        let (mut offer, keys) = self.offer_to(state, unsealed, (home.first(), home.salt()))?;
        if state.has(Feature::HandBack) {
            offer.later.keeps = home.keyrings.keys().cloned().collect();
        }
        Ok((offer, keys))
    }

    /// This cluster's offer to a home, from the keys that this salt gives.
    pub(crate) fn offer_to(
        &self,
        state: &State,
        unsealed: &Unsealed,
        (home, salt): (ClusterId, Revision),
    ) -> Result<(Offer, Arc<LinkKeys>), ServiceError> {
        self.check_service_key(state, unsealed)?;
        let keys = unsealed.region_keys(salt, self.config.incarnation)?;
        let offer = Offer {
            region: self.config.cluster,
            home,
            level: state.level(),
            signing_key: keys.signing_key(),
            receiving_key: keys.receiving_key(),
            audit_key: state
                .custody()
                .ok_or(ServiceError::NoCustody)?
                .audit_verifier_key
                .clone(),
            later: Later::default(),
        };
        Ok((offer, keys))
    }
}
