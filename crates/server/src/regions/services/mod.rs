//! `RegionService`: links regions, and shares keyrings with them.

mod announcements;
mod callers;
mod forwarded;
mod hand_back;
mod hsm_cards;
mod link;
mod merging;
mod pair;
mod pair_status;
mod parting;
mod status;
mod tickets;
mod votes;

pub(crate) use forwarded::ForwardApi;
pub(crate) use link::LinkApi;

use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::services::frames::frames;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_core::limits::{
    LEASE_DEFAULT_MS, LEASE_MS, MEMBERS_MAX, QUOTA_PERCENT, QUOTA_PERCENT_DEFAULT,
};
use conclave_core::refusal::RegionRefusal;
use conclave_core::regions::{Decision, HandBack, Offer, Proof, RegionStep, ShareState, Trust};
use conclave_core::{
    Change, ClusterId, Feature, Fingerprint, KeyringName, Later, Permission, Refusal, RegionName,
    Standing, State, Target,
};
use conclave_input::OFFER_PREFIX;
use conclave_proto::v1 as wire;
use conclave_proto::v1::ReadConsistency::Linearizable;
use status::{home_status, region_status, versions_of_home};
use std::sync::Arc;
use std::time::Duration;
use votes::Voted;

pub(crate) struct RegionApi(pub(crate) Arc<NodeContext>);

conclave_proto::for_each_call!(region, frames for RegionApi.0 by NodeContext::admit);

impl RegionApi {
    async fn get_regions(
        &self,
        caller: &Caller,
        _: wire::GetRegionsRequest,
    ) -> Result<wire::GetRegionsResponse, ServiceError> {
        self.0
            .read(caller, Linearizable)
            .await?
            .with_state(|state| {
                let is_custodian = state.custodians().is_custodian(&caller.principal)
                    && caller.reads(state).standing == Standing::Certified;
                if !is_custodian {
                    caller.may(state, Permission::ReadAudit, Target::CLUSTER)?;
                }
                let mut all = self.0.regions(state);
                for it in all.home.iter_mut().flat_map(|it| &mut it.keyrings) {
                    it.key_versions = versions_of_home(state, &it.name);
                }
                for (shown, link) in all.regions.iter_mut().zip(state.regions().links().values()) {
                    if let (false, Ok(unsealed)) =
                        (shown.kept_keyrings.is_empty(), self.0.unsealed())
                        && !link.is_to_other_site()
                        && self.0.check_service_key(state, &unsealed).is_ok()
                    {
                        let keys = unsealed.hand_back_keys(link.id)?;
                        shown.hand_back_fingerprint =
                            HandBack::fingerprint_of(&keys.receiving_key()).0.to_vec();
                    }
                }
                Ok(all)
            })
    }

    async fn follow_home(
        &self,
        caller: &Caller,
        asked: wire::FollowHomeRequest,
    ) -> Result<wire::Home, ServiceError> {
        let step = |(home, web, trust), proof| match proof {
            None => RegionStep::Follow { home, web, trust },
            Some(proof) => RegionStep::Decide(Decision::Follow { home, web, trust }, proof),
        };
        let proof = if asked.vote.is_some() {
            let voted = Voted::new(asked.set_id, Vec::new(), asked.vote);
            Some(
                self.read_vote(caller, voted, |it| step(Default::default(), Some(it)))
                    .await?,
            )
        } else {
            self.authorise(caller, step(Default::default(), None))
                .await?;
            None
        };
        let home = ClusterId::from_slice(&asked.cluster_id)
            .ok_or_else(|| ServiceError::invalid("cluster_id", "must have 16 bytes"))?;
        let (web, authorities) = (asked.web_addresses, asked.authorities);
        check_addresses(&web)?;
        if authorities.is_empty() || !authorities.iter().all(|it| conclave_tls::is_authority(it)) {
            return Err(ServiceError::invalid(
                "authorities",
                "give the certificates of home's authorities, in DER",
            ));
        }
        // Only an unsealed node can make the offer.
        self.0.unsealed()?;
        // A wrong id must not end a link that works.
        let leased = |state: &State| {
            state
                .regions()
                .home()
                .filter(|it| self.0.has_any_lease(it))
                .map(|it| it.cluster)
        };
        if let Some(present) = self
            .0
            .replica
            .get()?
            .with_state(leased)
            .filter(|it| *it != home)
        {
            return Err(Refusal::from(RegionRefusal::HasHome(present)).into());
        }
        let trust = Trust {
            authorities,
            ..Trust::default()
        };
        self.take(caller, step((home, web, trust), proof)).await?;
        self.home()
    }

    async fn add_region(
        &self,
        caller: &Caller,
        asked: wire::AddRegionRequest,
    ) -> Result<wire::Region, ServiceError> {
        let name = region(&asked.region)?;
        let step = |offer, quota_percent| RegionStep::Add {
            name: name.clone(),
            offer,
            quota_percent,
            has_credentials: !asked.without_credentials,
        };
        self.authorise(caller, step(Offer::default(), QUOTA_PERCENT_DEFAULT))
            .await?;
        let percent = if asked.quota_percent == 0 {
            Some(QUOTA_PERCENT_DEFAULT)
        } else {
            asked.quota_percent.try_into().ok()
        };
        let percent = percent.filter(|it| QUOTA_PERCENT.contains(it));
        let percent = percent.ok_or_else(|| {
            ServiceError::invalid(
                "quota_percent",
                format!("may be at most {}", QUOTA_PERCENT.end()),
            )
        })?;
        let mut offer = offer(&asked.offer)?;
        if !self.0.level()?.has(Feature::HandBack) {
            // The region can then only find out that home lacks nothing.
            offer.later = Later::default();
        }
        self.take(caller, step(offer, percent)).await?;
        self.region(&name, None)
    }

    async fn set_region_quota(
        &self,
        caller: &Caller,
        asked: wire::SetRegionQuotaRequest,
    ) -> Result<wire::Region, ServiceError> {
        let name = region(&asked.region)?;
        let percent = u8::try_from(asked.quota_percent).ok();
        let rule = || format!("must be from 1 to {}", QUOTA_PERCENT.end());
        let percent = percent.filter(|it| QUOTA_PERCENT.contains(it));
        let step = RegionStep::SetQuota {
            name: name.clone(),
            quota_percent: percent.ok_or_else(|| ServiceError::invalid("quota_percent", rule()))?,
        };
        self.take(caller, step).await?;
        self.region(&name, None)
    }

    async fn approve_region(
        &self,
        caller: &Caller,
        asked: wire::ApproveRegionRequest,
    ) -> Result<wire::Region, ServiceError> {
        let name = region(&asked.region)?;
        let step = |link, proof| match (name.clone(), proof) {
            (name, Proof::Unsigned(vote)) => RegionStep::Approve { name, link, vote },
            (name, Proof::Signed(set, signature)) => RegionStep::Sign {
                name,
                link,
                set,
                signature,
            },
        };
        let voted = Voted::new(asked.set_id, asked.proof, asked.vote);
        let proof = self
            .read_vote(caller, voted, |it| step(Fingerprint::default(), it))
            .await?;
        let link = fingerprint(&asked.fingerprint)?;
        self.take(caller, step(link, proof)).await?;
        self.region(&name, None)
    }

    async fn share_keyring(
        &self,
        caller: &Caller,
        asked: wire::ShareKeyringRequest,
    ) -> Result<wire::Region, ServiceError> {
        let (name, keyring) = (region(&asked.region)?, keyring(&asked.keyring)?);
        let (link, present) = self
            .0
            .read(caller, Linearizable)
            .await?
            .with_state(|state| {
                let link = state.regions().links().get(&name);
                let share = link.and_then(|it| it.shares.get(&keyring));
                (link.map_or_default(|it| it.id), share.copied())
            });
        let lease_ms = asked
            .lease
            .map(lease_ms)
            .transpose()?
            .or(present.map(|it| it.leases.length_ms()))
            .unwrap_or(LEASE_DEFAULT_MS);
        let has_second_site = present.is_some_and(|it| it.is_open() && it.second_site().is_some());
        let step = match (
            asked.second_site.unwrap_or(has_second_site),
            name.clone(),
            keyring.clone(),
        ) {
            (false, name, keyring) => RegionStep::Share {
                name,
                link,
                keyring,
                lease_ms,
            },
            (true, name, keyring) => RegionStep::ShareWithSecondSite {
                name,
                link,
                keyring,
                lease_ms,
            },
        };
        // Below level 4, `apply` does not look at single keys.
        let change = Change::Region(step.clone().into());
        if !self.0.level()?.has(Feature::ExportGuards)
            && self.0.authorise(caller, &change).await?.is_none()
        {
            let check = |state: &State| state.check_first_copy(&caller.call(state), &change);
            self.0
                .replica
                .get()?
                .with_state(check)
                .map_err(Refusal::from)?;
        }
        self.take(caller, step).await?;
        self.region(&name, Some(&keyring))
    }

    async fn unshare_keyring(
        &self,
        caller: &Caller,
        asked: wire::UnshareKeyringRequest,
    ) -> Result<wire::UnshareKeyringResponse, ServiceError> {
        let (name, keyring) = (region(&asked.region)?, keyring(&asked.keyring)?);
        self.take(caller, RegionStep::Unshare { name, keyring })
            .await?;
        Ok(wire::UnshareKeyringResponse {})
    }

    async fn remove_region(
        &self,
        caller: &Caller,
        asked: wire::RemoveRegionRequest,
    ) -> Result<wire::RemoveRegionResponse, ServiceError> {
        let (name, force) = (region(&asked.region)?, asked.force);
        self.take(caller, RegionStep::Remove { name, force })
            .await?;
        Ok(wire::RemoveRegionResponse {})
    }

    /// A refusal takes its step into the log. So the step has nothing large yet, and no proof.
    pub(super) async fn authorise(
        &self,
        caller: &Caller,
        step: RegionStep,
    ) -> Result<(), ServiceError> {
        self.0
            .authorise(caller, &Change::Region(step.into()))
            .await
            .map(drop)
    }

    pub(super) async fn take(&self, caller: &Caller, step: RegionStep) -> Result<(), ServiceError> {
        self.0
            .write_here(caller, Change::Region(step.into()))
            .await
            .map(drop)
    }

    pub(super) fn home(&self) -> Result<wire::Home, ServiceError> {
        let home = self
            .0
            .replica
            .get()?
            .with_state(|state| home_status(&self.0, state));
        Ok(home.ok_or(Refusal::from(RegionRefusal::NoHome))?)
    }

    /// With `only`, without the other keyrings: the caller may have no right to know them.
    fn region(
        &self,
        name: &RegionName,
        only: Option<&KeyringName>,
    ) -> Result<wire::Region, ServiceError> {
        let shown = self.0.replica.get()?.with_state(|state| {
            let link = state
                .regions()
                .links()
                .get(name)
                .ok_or_else(|| RegionRefusal::NotFound(name.clone()))?;
            if let Some(keyring) = only.filter(|it| {
                link.shares
                    .get(*it)
                    .is_some_and(|it| it.state == ShareState::Refused)
            }) {
                return Err(RegionRefusal::OnBothSides(name.clone(), keyring.clone()));
            }
            let mut shown = region_status(&self.0, state, name, link);
            shown
                .keyrings
                .retain(|it| only.is_none_or(|only| only.as_str() == it.name));
            Ok(shown)
        });
        Ok(shown.map_err(Refusal::from)?)
    }
}

fn region(text: &str) -> Result<RegionName, ServiceError> {
    RegionName::new(text).map_err(|why| ServiceError::invalid("region", why))
}

fn keyring(text: &str) -> Result<KeyringName, ServiceError> {
    KeyringName::new(text).map_err(|why| ServiceError::invalid("keyring", why))
}

fn lease_ms(lease: prost_types::Duration) -> Result<u64, ServiceError> {
    let lease_ms = Duration::try_from(lease)
        .ok()
        .and_then(|it| it.as_millis().try_into().ok());
    lease_ms
        .filter(|it| LEASE_MS.contains(it))
        .ok_or_else(|| ServiceError::invalid("lease", "must be one second to one day"))
}

/// Mail programs and editors break long lines.
fn offer(text: &str) -> Result<Offer, ServiceError> {
    let text: String = text.split_whitespace().collect();
    let bytes = text
        .strip_prefix(OFFER_PREFIX)
        .and_then(|it| STANDARD.decode(it).ok());
    let offer = bytes
        .and_then(|it| Offer::decode(&it).ok())
        .filter(Offer::is_bounded);
    let is_usable = |it: &Offer| {
        conclave_crypto::link::encapsulate(&it.receiving_key).is_ok()
            && conclave_crypto::audit::check_verifier_key(&it.audit_key).is_ok()
    };
    offer.filter(is_usable).ok_or_else(|| {
        ServiceError::invalid(
            "offer",
            "is not the whole output of `conclave region follow`",
        )
    })
}

pub(super) fn fingerprint(text: &str) -> Result<Fingerprint, ServiceError> {
    let bytes = hex::decode(text.trim()).ok();
    let read = bytes.and_then(|it| Fingerprint::from_slice(&it));
    read.ok_or_else(|| ServiceError::invalid("fingerprint", "must have 32 hexadecimal digits"))
}

pub(super) fn check_addresses(web: &[String]) -> Result<(), ServiceError> {
    if (1..=MEMBERS_MAX).contains(&web.len()) && web.iter().all(|it| is_address(it)) {
        return Ok(());
    }
    let rule = format!("give 1 to {MEMBERS_MAX} addresses, each `host:port`");
    Err(ServiceError::invalid("web_addresses", rule))
}

fn is_address(text: &str) -> bool {
    let authority = text.parse::<http::uri::Authority>();
    !text.contains('@')
        && authority.is_ok_and(|it| !it.host().is_empty() && it.port_u16().is_some())
}
