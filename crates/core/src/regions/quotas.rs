//! Divides each quota between home and its regions, so that together they stay within it.

use super::Regions;
use super::link::{Link, Share, ShareState};
use crate::access::{Access, Allowance, DAY_MS, Meters, window};
use crate::ids::{Revision, TimeMs};
use crate::limits::QUOTA_PERCENT;
use crate::names::{KeyringName, RegionName};
use crate::refusal::RegionRefusal;
use crate::rules::{EVERY, Effect, Quota, Rule, Scope};
use crate::shared::Shared;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The parts of the shares that have ended on one day. Home does not know how much of them is used.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reserved {
    day: TimeMs,
    percents: BTreeMap<(RegionName, KeyringName), u8>,
}

impl Regions {
    /// This cluster's part of a quota. Regions round down, and home gets the rest.
    pub(crate) fn allowance(
        &self,
        rule: &Rule,
        quota: Quota,
        is_of_home: bool,
        now: TimeMs,
    ) -> Allowance {
        // Only home creates keys.
        if !rule.counts_uses() {
            return Allowance::of(quota, |max| max);
        }
        if let Some(home) = self.home.as_ref().filter(|_| is_of_home) {
            return Allowance::of(quota, |max| part(max, home.quota_percent));
        }
        let percents = self.percents(rule, now);
        Allowance::of(quota, |max| {
            max.saturating_sub(parts(max, percents.values()))
        })
    }

    /// Changes a region's part. Home gets the rest.
    pub(crate) fn set_quota(
        &mut self,
        shared: &mut Shared,
        now: Revision,
        name: &RegionName,
        percent: u8,
    ) -> Result<(), RegionRefusal> {
        let link = self.links.get(name).cloned();
        let mut link = link.ok_or_else(|| RegionRefusal::NotFound(name.clone()))?;
        let others = self.links.iter().filter(|(it, _)| *it != name);
        let others = others.map(|(_, it)| it.quota_percent);
        let left = others.fold(*QUOTA_PERCENT.end(), u8::saturating_sub);
        if percent > left {
            return Err(RegionRefusal::QuotaLeft(left));
        }
        // This site gets the part when it becomes the standby.
        if let Some(mut home) = self.home().filter(|_| self.is_standby(&link)).cloned() {
            home.quota_percent = percent;
            self.put_home(&mut shared.rows, Some(home));
        }
        (link.quota_percent, link.listed) = (percent, now);
        self.put_link(shared, name, Some(link));
        Ok(())
    }

    /// Refuses a new share if a quota has no room left today for the region's part.
    pub(crate) fn check_quotas(
        &self,
        (access, meters): (&Access, &Meters),
        (name, keyring): (&RegionName, &KeyringName),
        now: TimeMs,
    ) -> Result<(), RegionRefusal> {
        let Some(link) = self.links.get(name) else {
            return Ok(());
        };
        let is_full = |rule: &&Rule| {
            let Effect::Limit(Quota { day: Some(max), .. }) = rule.effect else {
                return false;
            };
            let percents = self.percents(rule, now);
            let given = parts(max.get(), percents.values().chain([&link.quota_percent]));
            // A region forgets its counts together with the rule.
            percents.contains_key(name)
                || meters.most_today(rule, now).saturating_add(given) > max.get()
        };
        let rules = access
            .rules_on(keyring.as_str())
            .chain(access.rules_on(EVERY));
        match rules
            .filter(|rule| rule.counts_uses() && !has_part(link, rule))
            .find(is_full)
        {
            Some(rule) => Err(RegionRefusal::QuotaUsed(name.clone(), rule.to_string())),
            None => Ok(()),
        }
    }

    /// What is reserved once the link has become `next`. `None` if no share ends.
    pub(super) fn reserved_after(
        &self,
        name: &RegionName,
        next: Option<&Link>,
        now: TimeMs,
    ) -> Option<Reserved> {
        let link = self.links.get(name)?;
        let has_ended = |(keyring, share): &(&KeyringName, &Share)| {
            let next = next.and_then(|it| it.shares.get(*keyring));
            share.is_running()
                && next.is_none_or(|it| !it.is_running() && it.state != ShareState::Refused)
        };
        let mut ended = link.shares.iter().filter(has_ended).peekable();
        ended.peek()?;
        let mut percents = self
            .reserved_on(now)
            .map_or_default(|it| it.percents.clone());
        percents.extend(
            ended.map(|(keyring, _)| ((name.clone(), keyring.clone()), link.quota_percent)),
        );
        Some(Reserved {
            day: window(now, DAY_MS).start,
            percents,
        })
    }

    fn reserved_on(&self, time: TimeMs) -> Option<&Reserved> {
        self.reserved
            .as_ref()
            .filter(|it| it.day == window(time, DAY_MS).start)
    }

    /// The regions that have, or have had today, a part of this rule's quota.
    fn percents(&self, rule: &Rule, now: TimeMs) -> BTreeMap<&RegionName, u8> {
        let ended = self
            .reserved_on(now)
            .into_iter()
            .flat_map(|it| &it.percents);
        let ended = ended.filter(|((_, keyring), _)| reaches(rule, keyring));
        let running = self.links.iter().filter(|(_, link)| has_part(link, rule));
        ended
            .map(|((name, _), percent)| (name, *percent))
            .chain(running.map(|(name, link)| (name, link.quota_percent)))
            .collect()
    }
}

fn reaches(rule: &Rule, keyring: &KeyringName) -> bool {
    rule.scope == Scope::All || rule.scope.keyring() == keyring.as_str()
}

fn has_part(link: &Link, rule: &Rule) -> bool {
    let mut shares = link.shares.iter();
    shares.any(|(keyring, share)| share.is_running() && reaches(rule, keyring))
}

fn part(max: u64, percent: u8) -> u64 {
    let hundreds = (max / 100).saturating_mul(percent.into());
    hundreds.saturating_add((max % 100).saturating_mul(percent.into()) / 100)
}

fn parts<'a>(max: u64, percents: impl Iterator<Item = &'a u8>) -> u64 {
    percents
        .map(|it| part(max, *it))
        .fold(0, u64::saturating_add)
}
