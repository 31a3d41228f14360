//! Judges writes by the access rules.

use super::State;
use crate::access::LoginStep;
use crate::change::Change;
use crate::clouds::CloudStep;
use crate::command::Write;
use crate::custody::HandoverStep;
use crate::descriptor::{About, By, Descriptor};
use crate::entry::Entry;
use crate::keys::{ImportTarget, Key};
use crate::level::Feature;
use crate::lifecycle::Transition;
use crate::names::{KeyringName, PrincipalName};
use crate::refusal::Refusal;
use crate::rules::{
    Actor, Authentication, Call, Ended, Forbidden, Permission, Scope, Standing, Target, Why,
};
use std::collections::BTreeMap;

impl State {
    /// A call at recorded time.
    pub fn call<'a>(
        &'a self,
        principal: &'a PrincipalName,
        authentication: &Authentication,
        source: &'a str,
    ) -> Call<'a> {
        Call {
            principal,
            standing: self.standing(principal, authentication, self.time),
            is_of_home: self
                .logins
                .is_of_home(&self.access, principal, authentication),
            source,
            time: self.time,
            context: None,
        }
    }

    pub(super) fn authorise(
        &self,
        entry: Entry,
        write: &Write,
        is_approved: bool,
    ) -> Result<(), Refusal> {
        let Write {
            actor,
            change,
            source,
            ..
        } = write;
        let Actor::Principal(principal, authentication) = actor else {
            let it = change.describe();
            return match it.by {
                // A node may have proposed this before its cluster stepped down.
                _ if self.check_is_here(&it, change).is_err() => Err(Refusal::Conflict),
                By::Node | By::PermittedOrNode => self.check_due(entry, change),
                By::Permitted | By::Anybody => Err(Refusal::PermissionDenied(it.act.into())),
            };
        };
        let mut call = self.call(principal, authentication, source);
        if let Authentication::Forwarded { link, .. } = authentication {
            self.authorise_principal(&call, change)?;
            return Ok(self.authorise_forwarded(*link, &call, change)?);
        }
        // Approvals can take a day. A login and a session end sooner.
        if is_approved && call.standing == Standing::Ended(Ended::Login) {
            call.standing = Standing::LoggedIn;
        } else if is_approved && call.standing == Standing::Ended(Ended::Session) {
            call.standing = Standing::Certified;
        }
        Ok(self.authorise_principal(&call, change)?)
    }

    /// Refuses an automatic rotation that is not due, because another node may have been faster.
    fn check_due(&self, entry: Entry, change: &Change) -> Result<(), Refusal> {
        let (Change::RotateKey { name, .. } | Change::PrepareRotation { name, .. }) = change else {
            return Ok(());
        };
        let next = self.keys.get(name).and_then(Key::next_rotation);
        if next.is_some_and(|at| at <= entry.time) {
            Ok(())
        } else {
            Err(Refusal::Conflict)
        }
    }

    pub(super) fn authorise_principal(
        &self,
        call: &Call<'_>,
        change: &Change,
    ) -> Result<(), Forbidden> {
        if let Change::UpdateKey(update) = change {
            update
                .parts()
                .try_for_each(|it| self.authorise_principal(call, &it))?;
        }
        let it = change.describe();
        if it.by == By::Node {
            return Err(it.act.into());
        }
        // Some changes need only a name, and home can give any name.
        let logs_in = it.act == Permission::LogIn && matches!(change, Change::Login(_));
        if let Some(refusal) = self
            .access
            .ask_home(it.act)
            .filter(|_| call.is_of_home && !logs_in)
        {
            return Err(refusal);
        }
        if self.is_for_custodian(call, change) {
            return Ok(());
        }
        let refuse = |why| Forbidden { act: it.act, why };
        let has_name = matches!(change, Change::Console(step) if !step.is_by_stranger())
            || matches!(change, Change::Login(LoginStep::Token(step)) if step.verified().is_none());
        if it.act == Permission::LogIn && !has_name {
            // The node has verified a token or a passkey. The step checks the rest.
            return Ok(());
        }
        call.standing.check().map_err(|it| refuse(Why::Ended(it)))?;
        if it.act == Permission::LogIn || self.is_about_own_proposal(call, change) {
            return Ok(());
        }
        let is_custodian = it.by == By::Anybody
            || (it.act.is_for_custodians() && self.custodians.is_custodian(call.principal))
            || self.is_about_own_share(call.principal, change);
        if is_custodian && call.standing == Standing::Certified {
            return Ok(());
        }
        if is_custodian && it.act == Permission::Unseal {
            return Err(refuse(Why::NotCertified));
        }
        self.check_is_here(&it, change)?;
        let targets = self.targets(&it);
        if targets.is_empty() {
            self.access.decide_anywhere(call, it.act)?;
        }
        for target in targets {
            for act in self.needed_acts(it.act, change) {
                self.access.decide(call, act, target)?;
            }
        }
        if let Change::RequestRewrap { name } = change
            && self.has(Feature::GuardedRewraps)
        {
            self.decide_rewrap(call, name)?;
        }
        for (keyring, label) in self.guarded_labels(change) {
            let why = || Why::Label {
                name: label.to_owned(),
                is_above: keyring == Scope::All.keyring(),
            };
            self.access
                .decide(call, Permission::ManageAccess, Target::keyring(keyring))
                .map_err(|it| Forbidden { why: why(), ..it })?;
        }
        Ok(())
    }

    /// In a standby or a fenced cluster: refuses a change that only home makes. Of the changes on `*`, these are the rules and the keys
    /// of issuers.
    fn check_is_here(&self, it: &Descriptor<'_>, change: &Change) -> Result<(), Forbidden> {
        if !self.access.leaves_any() {
            return Ok(());
        }
        let is_above = matches!(
            change,
            Change::Rules(_) | Change::Login(LoginStep::Refresh { .. })
        );
        let keyrings = self.targets(it).into_iter().map(|target| target.keyring);
        let mut keyrings = keyrings.filter(|keyring| is_above || *keyring != Scope::All.keyring());
        keyrings.try_for_each(|keyring| self.access.check_is_here(it.act, keyring))
    }

    /// Future and former custodians have no role. They may only confirm or discard their own share.
    fn is_about_own_share(&self, name: &PrincipalName, change: &Change) -> bool {
        let succession = self.custodians.succession();
        if let Change::Handover(HandoverStep::Discard { set }) = change {
            return succession.has_discarded(name, *set) == Some(false);
        }
        matches!(change, Change::ConfirmShare { set, .. } if succession.will_hold(name, *set))
    }

    /// The acts that a change needs, `own` first. Scheduling a destruction stops a key at once, and ends like a deactivation. So
    /// without this, `destroy` would be a way round the rules and the approvals for `state`. Likewise, an import with an earlier
    /// date would be a way round the rules for a removal, and a re-wrap policy round those for `deactivate`.
    pub(super) fn needed_acts(
        &self,
        own: Permission,
        change: &Change,
    ) -> impl Iterator<Item = Permission> + use<> {
        let knows_deactivate = self.has(Feature::DeactivatePermission);
        let deactivates = knows_deactivate
            && matches!(change, Change::SetRewrap { policy, .. } if policy.deactivate_old);
        let is_step =
            |step| matches!(change, Change::Transition { transition, .. } if *transition == step);
        let is_deactivation = knows_deactivate && is_step(Transition::Deactivate);
        // At level 3, such a policy also needs `state`.
        let own = if is_deactivation || (deactivates && self.has(Feature::CompromisePermission)) {
            Permission::Deactivate
        } else if is_step(Transition::MarkCompromised) && self.has(Feature::CompromisePermission) {
            Permission::Compromise
        } else {
            own
        };
        let needs_state = matches!(change, Change::RemoveMaterial { .. })
            || matches!(change, Change::Cloud(step) if matches!(&**step, CloudStep::Order(it) if self.clouds.order_changes_state(it)))
            || matches!(change, Change::ScheduleDestruction { name, version, .. } if self.keys.is_in_service(name, *version));
        let shortens = matches!(change, Change::Import { target: ImportTarget::Loan { name, loan, .. }, .. } if self.keys.shortens_loan(name, loan));
        let destroy = shortens.then_some(Permission::DestroyKey);
        // A region gets the rules of the keyring, and also the keys that are not exportable.
        let shares = matches!(change, Change::Region(step) if step.shared().is_some());
        std::iter::once(own)
            .chain(shares.then_some(Permission::ManageAccess))
            .chain(destroy)
            .chain((needs_state || shortens).then_some(Permission::ChangeState))
            .chain(deactivates.then_some(Permission::Deactivate))
    }

    /// `None` for a change of the whole cluster, or of a data key that does not exist.
    pub fn keyring_of(&self, change: &Change) -> Option<KeyringName> {
        KeyringName::new(self.targets(&change.describe()).first()?.keyring).ok()
    }

    /// Where a change needs its act. Empty for a data key that does not exist.
    pub(crate) fn targets<'a>(&'a self, it: &'a Descriptor<'_>) -> Vec<Target<'a>> {
        match (&it.about, &it.created) {
            (About::Key(name, _), Some((labels, _))) => vec![Target::key(name, Some(labels))],
            (About::Scope(scope), _) => vec![scope.into()],
            (About::Key(name, _), _) => vec![self.keys.target(name)],
            // The key that gets the alias, and the key that loses it. `set_alias` refuses a key of another keyring.
            (About::Alias(alias, new), _) => {
                let new = new.filter(|it| it.keyring_str() == alias.keyring_str());
                let old = (new.is_none() || self.keys.named(alias).is_some()).then_some(*alias);
                new.into_iter()
                    .chain(old)
                    .map(|name| self.keys.target(name))
                    .collect()
            }
            (About::DataKey(id), _) => Vec::from_iter(
                self.keys
                    .data_key(*id)
                    .and_then(|it| self.keys.by_id(it.key))
                    .map(Target::from),
            ),
        }
    }

    /// If a rule depends on a label, a change of this label changes who may do what. Returns where the change therefore needs
    /// `access`, each with one such label.
    pub(super) fn guarded_labels<'a>(&'a self, change: &'a Change) -> BTreeMap<&'a str, &'a str> {
        let Change::SetLabels { name, set, remove } = change else {
            return BTreeMap::new();
        };
        let labels = set
            .iter()
            .map(|(label, _)| label)
            .chain(remove.iter().map(String::as_str));
        let guards = |label| {
            self.access
                .guards_of(name.keyring_str(), label)
                .map(move |it| (it, label))
        };
        labels.flat_map(guards).collect()
    }
}
