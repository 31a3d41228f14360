//! Attributes as labels, which the cluster replicates. These forms are stored, so they never change:
//!
//! | attribute | label |
//! |---|---|
//! | a text, or a number of a standard attribute | `kmip:Cryptographic Length` = `256` |
//! | any other value | `kmip:Link` = `#`, and the type and the value in hexadecimal digits |
//! | a later instance | `kmip:Link#2` |
//! | a name | `unique:name:NAME` = its index and its type |
//! | the id of an imported object | `unique:id:ID` |
//! | the object that this one has replaced | `unique:replaces:ID` |
//! | how the material came to be | `kmip-origin` = `Registered`, `Generated`, `Derived` or `Unwrapped` |
//! | the Deactivation Date that Revoke has overwritten | `kmip-planned-end` = the date, or `never` |
//!
//! `kmip:Fresh` is there only while it is true.

use crate::attribute::{self, Attribute, Attributes, Id, Setter};
use crate::limits::{LABEL_BYTES_MAX, LABELS_MAX};
use crate::spec::{Enumeration as _, NameType, Tag};
use crate::ttlv::{Item, Kind, Ttlv};
use std::collections::BTreeMap;

pub(crate) type Labels = BTreeMap<String, String>;

pub(crate) const ATTRIBUTE: &str = "kmip:";
pub(crate) const NAME: &str = "unique:name:";
pub(crate) const REPLACES: &str = "unique:replaces:";
pub(crate) const IMPORTED: &str = "unique:id:";
pub(crate) const FRESH: &str = "kmip:Fresh";
pub(crate) const ORIGIN: &str = "kmip-origin";
pub(crate) const PLANNED_END: &str = "kmip-planned-end";
/// The door's own notes. An object works without them, so they never take the room of a client's attributes.
const NOTES: [&str; 3] = [FRESH, ORIGIN, PLANNED_END];

pub(crate) fn fit<'a>(labels: impl Iterator<Item = (&'a String, &'a String)>) -> bool {
    let (count, bytes) = labels.fold((0, 0), |(count, bytes), (name, value)| {
        (count + 1, bytes + name.len() + value.len())
    });
    count <= LABELS_MAX && bytes <= LABEL_BYTES_MAX
}

/// The same change of the labels `old`. It also drops the notes if the result would not fit.
pub(crate) fn with_room(
    old: &Labels,
    mut set: Labels,
    mut remove: Vec<String>,
) -> (Labels, Vec<String>) {
    let kept = old
        .iter()
        .filter(|(name, _)| !set.contains_key(*name) && !remove.contains(name));
    if !fit(kept.chain(&set)) {
        set.retain(|name, _| !NOTES.contains(&name.as_str()));
        remove.extend(
            NOTES
                .into_iter()
                .filter(|it| old.contains_key(*it))
                .map(str::to_owned),
        );
    }
    (set, remove)
}

pub(crate) fn write(attribute: &Attribute) -> (String, String) {
    let (value, index) = (attribute.value.item(), attribute.index);
    if attribute.is(Tag::Name) {
        let name = value.get(Tag::NameValue).map_or_default(Item::text);
        let kind = value.get(Tag::NameType).map_or(0, Item::number);
        return (format!("{NAME}{name}"), format!("{index},{kind}"));
    }
    let mut name = format!("{ATTRIBUTE}{}", attribute.id);
    if index > 0 || name.contains('#') {
        name = format!("{name}#{index}");
    }
    let is_plain = |text: &str| !text.starts_with('#') && !text.contains(char::is_control);
    let text = if value.kind() == Kind::TextString && is_plain(value.text()) {
        value.text().to_owned()
    } else if value.kind().width().is_some() && matches!(attribute.id, Id::Standard(_)) {
        value.number().to_string()
    } else {
        format!("#{:02x}{}", value.kind() as u8, hex::encode(value.bytes()))
    };
    (name, text)
}

pub(crate) fn write_all(attributes: &Attributes) -> Labels {
    attributes.0.iter().map(write).collect()
}

/// `Unique Identifier` is among the attributes only if the object is imported.
pub(crate) fn of_new_object(
    mut attributes: Attributes,
    origin: Option<(String, String)>,
) -> Labels {
    let imported = attributes
        .get(Tag::UniqueIdentifier)
        .map(|id| (format!("{IMPORTED}{}", id.text()), String::new()));
    attributes.take(Tag::UniqueIdentifier);
    if attributes.take(Tag::Fresh) != Some(0) {
        attributes.put(Tag::Fresh.number(true));
    }
    let mut labels = write_all(&attributes);
    labels.extend(imported.into_iter().chain(origin));
    with_room(&Labels::new(), labels, Vec::new()).0
}

/// Leaves out the labels of others, and those that are not well-formed: anybody with the right can set labels through the API.
pub(crate) fn read_all(labels: &Labels) -> Attributes {
    let mut all: Vec<_> = labels
        .iter()
        .filter_map(|(name, text)| read(name, text))
        .collect();
    all.sort_by_key(|it| it.index);
    Attributes(all)
}

pub(crate) fn read(name: &str, text: &str) -> Option<Attribute> {
    if let Some(name) = name.strip_prefix(NAME) {
        let (index, kind) = text.split_once(',')?;
        let value = attribute::name(name, NameType::of(kind.parse().ok()?)?);
        return Some(Attribute {
            index: index.parse().ok()?,
            ..value.into()
        });
    }
    let name = name.strip_prefix(ATTRIBUTE)?;
    let (name, index) = name.rsplit_once('#').unwrap_or((name, "0"));
    let id = Some(Id::named(name)).filter(|it| {
        it.setter().is_ok_and(|it| it != Setter::Nobody) && *it != Id::Standard(Tag::Name)
    })?;
    let kind = if let Id::Standard(tag) = id {
        tag.kind()
    } else {
        None
    };
    let value = if let Some(digits) = text.strip_prefix('#') {
        let bytes = hex::decode(digits).ok()?;
        let (kind, value) = bytes.split_first()?;
        Ttlv::new(0, Kind::of(*kind)?, &[value])
    } else if let Some(kind) = kind.filter(|it| it.width().is_some()) {
        Ttlv::number(0, kind, text.parse().ok()?)
    } else {
        Tag::AttributeValue.text(text)
    };
    Attribute::new(id, index.parse().ok()?, Item::decode(value.bytes()).ok()?).ok()
}

#[cfg(test)]
mod tests;
