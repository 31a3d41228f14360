//! The properties of keys: plain fields of the API, which are stored and shown, and on which no decision depends (docs/adr/0086).
//! Only the server knows their names, so a new one needs no edit here, and no new level.

use super::Keys;
use super::key::KeyView;
use super::labels::changed_labels;
use crate::context::Pairs;
use crate::entry::Entry;
use crate::names::KeyName;
use crate::refusal::Refusal;
use crate::shared::Shared;

impl Keys {
    /// Sets some properties of a key. This is a part of an update, which has checked that the keyring has room.
    pub(crate) fn set_properties(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &KeyName,
        set: &Pairs,
    ) -> Result<KeyView, Refusal> {
        let properties = self.properties_after(shared, name, set)?;
        if properties != self.find(name)?.info.fields().properties {
            self.update(shared, entry, name, |key, _| {
                key.info.fields_mut().properties = properties;
            });
        }
        self.view_of(name)
    }

    /// Returns the key's properties with `set`, in which an empty value removes one. They have the limits of labels.
    pub(crate) fn properties_after(
        &self,
        shared: &Shared,
        name: &KeyName,
        set: &Pairs,
    ) -> Result<Pairs, Refusal> {
        let changed = changed_labels(
            &self.find(name)?.info.fields().properties,
            set,
            &[].into(),
            shared.level,
        )?;
        let empty = set.iter().filter(|(_, value)| value.is_empty());
        let empty = empty.map(|(property, _)| property.to_owned()).collect();
        changed_labels(&changed, &Pairs::default(), &empty, shared.level)
    }
}
