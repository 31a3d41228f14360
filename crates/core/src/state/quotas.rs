//! Which `limit` rules count a call, and whether the call fits into them. A node asks first, and `apply` asks again before it counts.

use super::State;
use crate::access::{Allowance, Charged, Full};
use crate::change::Change;
use crate::command::Write;
use crate::entry::Entry;
use crate::ids::TimeMs;
use crate::limits::QUOTA_REFUSAL_LATE_MS;
use crate::names::PrincipalName;
use crate::refusal::Refusal;
use crate::rules::{Actor, Call, Permission, Rule, Target};
use crate::uses::{Denial, UseRecord};
use std::collections::BTreeMap;
use std::ops::Range;

type Limits = Vec<(Rule, Allowance)>;

/// The items that one call would add to each quota.
#[derive(Default)]
pub struct Demand(BTreeMap<Rule, (Allowance, u64)>);

/// A quota into which a call does not fit.
#[derive(Clone, Debug)]
pub struct Excess {
    rule: Box<Rule>,
    advice: &'static str,
    /// The recorded times at which the refusal is right.
    pub during: Range<TimeMs>,
}

impl Demand {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn add(&mut self, limits: Limits, items: u64) {
        for (rule, allowance) in limits {
            let (_, sum) = self.0.entry(rule).or_insert((allowance, 0));
            *sum = sum.saturating_add(items);
        }
    }
}

impl From<Excess> for Denial {
    fn from(Excess { rule, advice, .. }: Excess) -> Self {
        Self::Quota { rule, advice }
    }
}

impl State {
    pub fn add_use(&self, demand: &mut Demand, record: &UseRecord) {
        demand.add(self.limits_on(record), record.count.into());
    }

    pub fn add_creation(&self, demand: &mut Demand, call: &Call<'_>, key: Target<'_>) {
        demand.add(self.limits_of(call, Permission::CreateKey, key), 1);
    }

    /// Recorded time stands still while the cluster is idle, so a node can name a later time.
    pub fn check_demand(
        &self,
        principal: &PrincipalName,
        demand: &Demand,
        now: impl Fn() -> TimeMs,
    ) -> Result<(), Excess> {
        for (rule, (allowance, items)) in &demand.0 {
            let meter = self.meters.get(rule, principal).at(now().max(self.time));
            if let Err(Full { during, advice }) = meter.check(*allowance, *items) {
                let end = TimeMs(during.end.0.saturating_add(QUOTA_REFUSAL_LATE_MS));
                return Err(Excess {
                    rule: rule.clone().into(),
                    advice,
                    during: during.start..end,
                });
            }
        }
        Ok(())
    }

    /// Like [`Self::check_demand`], for a single use.
    pub fn check_quotas(
        &self,
        record: &mut UseRecord,
        now: impl Fn() -> TimeMs,
    ) -> Result<(), Denial> {
        let mut demand = Demand::default();
        self.add_use(&mut demand, record);
        let checked = self.check_demand(&record.principal, &demand, now);
        checked.map_err(|excess| {
            record.hold_during(excess.during.clone());
            excess.into()
        })
    }

    /// How many such uses a second the tightest quota allows in the long run. `None` without a quota.
    pub fn quota_per_second(&self, record: &UseRecord) -> Option<u64> {
        let limits = self.limits_on(record).into_iter();
        limits.filter_map(|(_, part)| part.per_second()).min()
    }

    /// Refuses a new key that no longer fits into a quota.
    pub(super) fn check_creation(&self, call: &Call<'_>, change: &Change) -> Result<(), Refusal> {
        let mut demand = Demand::default();
        demand.add(self.limits_on_change(call, change), 1);
        let checked = self.check_demand(call.principal, &demand, || self.time);
        checked.map_err(|Excess { rule, advice, .. }| Refusal::QuotaExceeded {
            rule,
            advice: advice.to_owned(),
        })
    }

    /// Makes a change, and counts the key that it creates.
    pub(super) fn within_quotas<T>(
        &mut self,
        entry: Entry,
        write: &Write,
        carry_out: impl FnOnce(&mut Self) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let (Actor::Principal(principal, proof), Change::CreateKey { .. }) =
            (&write.actor, &write.change)
        else {
            return carry_out(self);
        };
        let call = self.call(principal, proof, &write.source);
        self.check_creation(&call, &write.change)?;
        let limits = self.limits_on_change(&call, &write.change);
        let done = carry_out(self)?;
        let mut charged = Charged::new();
        let alerts = (self.meters).charge(entry, limits, (principal, 1), &mut charged);
        for (alert, note) in alerts.unwrap_or_default() {
            self.shared.record_event(entry, alert, note);
        }
        self.meters.save(&mut self.shared.rows, &charged);
        Ok(done)
    }

    /// A limit that matches both keys of a re-encryption counts each item once.
    pub(super) fn limits_on(&self, record: &UseRecord) -> Limits {
        let mut limits = Limits::new();
        let keys = [
            (&record.key, record.operation.act(), &record.context),
            (
                &record.destination,
                Permission::Encrypt,
                record.context_of_destination(),
            ),
        ];
        for (key, act, context) in keys {
            let Some(key) = key.as_ref().filter(|key| {
                self.access
                    .has_limits(&record.principal, key.name.keyring_str())
            }) else {
                continue;
            };
            let call = Call {
                context: Some(context),
                ..self.call(&record.principal, &record.authentication, &record.source)
            };
            for limit in self.limits_of(&call, act, self.keys.target(&key.name)) {
                if limits.iter().all(|(known, _)| *known != limit.0) {
                    limits.push(limit);
                }
            }
        }
        limits
    }

    /// A key that exists is refused for that, whatever the quota is.
    fn limits_on_change(&self, call: &Call<'_>, change: &Change) -> Limits {
        if let Change::CreateKey { spec, .. } = change
            && self.keys.named(&spec.name).is_none()
        {
            let key = Target::key(&spec.name, Some(&spec.labels));
            return self.limits_of(call, Permission::CreateKey, key);
        }
        Limits::new()
    }

    fn limits_of(&self, call: &Call<'_>, act: Permission, target: Target<'_>) -> Limits {
        let limits = self.access.limits(*call, act, target);
        limits
            .map(|(rule, quota)| {
                let is_of_home = self.access.is_of_home(target.keyring);
                (
                    rule.clone(),
                    self.regions.allowance(rule, quota, is_of_home, self.time),
                )
            })
            .collect()
    }
}
