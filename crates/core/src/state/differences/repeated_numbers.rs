//! A home whose backup is from before a keyring was shared gives the numbers of lost versions again. A returning region finds this out by
//! comparing material, but a version that it has destroyed has none.

use super::Comparison;
use super::base::BaseOf;
use crate::keys::Key;
use crate::lifecycle::{KeyState, Transition};
use crate::merge::{Difference, Effect, Split};

impl Comparison<'_> {
    /// In place of the destruction of a version that may be home's own, returns a change that can be undone.
    pub(super) fn spare_own_version(&self, key: &Key, difference: Difference) -> Difference {
        let Effect::Destroyed(Some(number), ..) = difference.effect else {
            return difference;
        };
        let Some(version) = key.versions.get(number).filter(|version| {
            version.state != KeyState::DestroyScheduled
                && version.created_at > self.since
                && self.may_repeat_numbers()
        }) else {
            return difference;
        };
        let (result, effect) = match version.life().after(Transition::Disable) {
            Some(life) => ("It will be DISABLED", Effect::Life(Some(number), life)),
            None => ("It stays as it is", Effect::Lost),
        };
        let words = format!(
            "DESTROYED in the returning site, but home may have given this number to other material after its restore. {result}. \
             Destroy it only if it is the same version"
        );
        let subject = format!("{} version {number}", key.info.name);
        Difference::new(&subject, &words, Some(key.info.id), effect)
    }

    /// Whether the restored state may not have known that the keyring is shared.
    fn may_repeat_numbers(&self) -> bool {
        let lacks_keyring =
            |split: &Split| split.is_of_restored_site() && !split.covers(self.keyring.as_str());
        matches!(self.base, BaseOf::UnawareHome(_) | BaseOf::Stranger(_))
            || self.state.shared.base.split().is_some_and(lacks_keyring)
    }
}
