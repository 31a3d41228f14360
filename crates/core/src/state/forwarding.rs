//! Which changes a region passes on to its home, and which of them home accepts (docs/adr/0081).

use super::State;
use crate::access::LoginStep;
use crate::change::Change;
use crate::ids::{Fingerprint, Revision};
use crate::names::{PrincipalName, RegionName};
use crate::regions::{Home, LinkState, Share, Topic};
use crate::rules::{
    Authentication, Call, EVERY, Forbidden, On, Permission, Rule, Standing, Target, Vouched,
};
use std::borrow::Cow;

/// In a region.
impl State {
    /// The home that makes the changes of this topic, unless this cluster does.
    pub fn home_of(&self, topic: &Topic) -> Option<&Home> {
        let follows = |it: &&Home| !it.has_taken_over && self.regions.fence().is_none();
        let home = self.regions.home().filter(follows)?;
        let is_of_home = match topic.keyring() {
            Some(keyring) => home.keyrings.contains_key(keyring),
            None => home.later.partner.is_some(),
        };
        is_of_home.then_some(home)
    }

    /// What this region can tell home about a caller. `None` unless home's rules decide on the caller.
    pub fn vouch_for(&self, call: &Call<'_>, proof: Authentication) -> Option<Vouched> {
        let is_of_home = call.is_of_home || self.regions.home()?.later.shares_rules;
        let counts = is_of_home && call.standing.check().is_ok();
        self.logins.vouch(call.principal, proof).filter(|_| counts)
    }

    /// False if home would certainly refuse. A region does not know its own name, so it looks for the rule of any region.
    pub fn may_forward(&self, topic: &Topic) -> bool {
        let rules = self.access.followed();
        self.regions.partner().is_some()
            || matches!(topic, Topic::Keys(it) if rules.reaching(it.as_str()).any(Rule::allows_forwarding))
    }

    /// The revision of home up to which this region has all changes of the topic. `None` while the copy's revisions are those of an
    /// earlier home.
    pub fn copied_through(&self, topic: &Topic) -> Option<Revision> {
        let home = self.home_of(topic)?;
        let is_handing_over = self
            .regions
            .partner()
            .is_some_and(|it| it.handover.is_some());
        if is_handing_over || home.keeps_keys_of_another() {
            return None;
        }
        match topic.keyring() {
            Some(keyring) => home.keyrings.get(keyring).map(|it| it.whole),
            None => Some(home.above).filter(|it| *it > Revision(0)),
        }
    }
}

/// At home.
impl State {
    /// Checks that the region may pass on this call. The caller's own rights are checked as for any call. The error is for the caller.
    pub fn check_forwarding(
        &self,
        link: Fingerprint,
        topic: &Topic,
        call: &Call<'_>,
    ) -> Result<(), String> {
        let found = self.regions.link(link);
        let (name, link) = found
            .filter(|(_, it)| it.state == LinkState::Linked)
            .ok_or("Home has removed this region")?;
        if let Some(keyring) = topic.keyring()
            && !link.shares.get(keyring).is_some_and(Share::is_open)
        {
            return Err(format!("Home does not share {keyring} with region {name}"));
        }
        match topic {
            _ if self.regions.is_standby(link) => Ok(()),
            Topic::Keys(keyring) if self.has_forward_rule(name, keyring.as_str(), call) => Ok(()),
            Topic::Keys(keyring) => Err(format!(
                "Or add the rule `allow {name} forward on {keyring}` at home, so that the region passes changes on"
            )),
            Topic::Rules(_) => {
                Err("Only the standby of a pair passes on changes of rules".to_owned())
            }
        }
    }

    /// The last change of the topic that the region must get.
    pub fn changed_through(&self, link: Fingerprint, topic: &Topic) -> Revision {
        let Some(keyring) = topic.keyring() else {
            return self.access.changed(EVERY).max(self.logins.refreshed());
        };
        let share = self
            .regions
            .link(link)
            .and_then(|(_, it)| it.shares.get(keyring));
        share.map_or(Revision(0), |it| self.regions.changed(keyring, it))
    }

    /// The node has checked the same. But the rule may have gone since, and a proposal can wait for a day.
    pub(super) fn authorise_forwarded(
        &self,
        link: Fingerprint,
        call: &Call<'_>,
        change: &Change,
    ) -> Result<(), Forbidden> {
        let is_of_rules = matches!(
            change,
            Change::Rules(_) | Change::Login(LoginStep::Refresh { .. })
        );
        let topic = match self.keyring_of(change) {
            keyring if is_of_rules => Topic::Rules(keyring),
            Some(keyring) if change.describe().act.on() <= On::Key => Topic::Keys(keyring),
            // There is no such data key.
            None if matches!(change, Change::DataKey(_) | Change::DeleteDataKey { .. }) => {
                return Ok(());
            }
            Some(_) | None => return Err(Permission::Forward.into()),
        };
        self.check_forwarding(link, &topic, call)
            .map_err(|_| Permission::Forward.into())
    }

    /// For the audit log, as in `mtls` or `mtls via eu`.
    pub(super) fn words_for(&self, proof: &Authentication) -> Cow<'static, str> {
        let Authentication::Forwarded { link, .. } = proof else {
            return proof.kind().into();
        };
        // A site that has just stepped down has no links.
        let partner = || self.regions.partner_with(*link).map(|it| &it.name);
        let region = self
            .regions
            .link(*link)
            .map(|(name, _)| name)
            .or_else(partner);
        let region = region.map_or_else(|| link.to_string(), ToString::to_string);
        format!("{} via {region}", proof.kind()).into()
    }

    /// The role `all` is not enough: it was given to a principal, who may only happen to have the region's name.
    fn has_forward_rule(&self, region: &RegionName, keyring: &str, call: &Call<'_>) -> bool {
        PrincipalName::new(region.as_str()).is_ok_and(|region| {
            let call = Call {
                principal: &region,
                standing: Standing::Certified,
                ..*call
            };
            let target = Target::keyring(keyring);
            let mut rules = self.access.about(&region, keyring);
            rules.any(Rule::allows_forwarding)
                && self
                    .access
                    .decide(&call, Permission::Forward, target)
                    .is_ok()
        })
    }
}
