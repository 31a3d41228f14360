//! [`Attributes`]: those of a request, or of an object.

use super::{Attribute, Id, Setter};
use crate::failure::{Reason, Result};
use crate::limits::ATTRIBUTES_MAX;
use crate::spec::{Enumeration, LinkType, ObjectType, Tag, missing};
use crate::ttlv::{Item, Ttlv};
use crate::version::Version;

#[derive(Clone, Default)]
pub(crate) struct Attributes(pub(crate) Vec<Attribute>);

impl Attributes {
    /// The attributes of a payload, as they come: those in the two structures, and those that stand in the payload itself.
    pub(crate) fn read(payload: Item<'_>, [first, second]: [Tag; 2]) -> Result<Self> {
        if payload.all(first).any(|it| it.get(Tag::Name).is_some()) {
            return Err(Reason::NotFound
                .because("Conclave has no templates: send the attributes themselves"));
        }
        let inside = payload
            .all(first)
            .chain(payload.all(second))
            .flat_map(Item::children);
        let all = payload
            .all(Tag::Attribute)
            .chain(inside)
            .take(ATTRIBUTES_MAX + 1);
        let all = all.map(Attribute::read).collect::<Result<Vec<_>>>()?;
        if all.len() > ATTRIBUTES_MAX {
            return Err(Reason::Limit.because(format!(
                "an operation has at most {ATTRIBUTES_MAX} attributes"
            )));
        }
        Ok(Self(all))
    }

    pub(crate) fn of(payload: Item<'_>) -> Result<Self> {
        Self::read(payload, [Tag::TemplateAttribute, Tag::Attributes])
    }

    /// Some clients repeat the type of a new object as an attribute.
    pub(crate) fn without_type(mut self, kind: ObjectType) -> Result<Self> {
        if self
            .0
            .iter()
            .any(|it| it.is(Tag::ObjectType) && it.value.item().number() != i64::from(kind))
        {
            return Err(Reason::InvalidField.because(format!(
                "the attribute Object Type must be {kind:?}: correct it, or leave it out"
            )));
        }
        self.take(Tag::ObjectType);
        Ok(self)
    }

    /// Like [`Self::for_new_object`], if the cluster makes the material.
    pub(crate) fn for_generated(self, kind: ObjectType) -> Result<Self> {
        if self.get(Tag::RandomNumberGenerator).is_some() {
            return Err(Reason::ReadOnly
                .because("only Register and Import take Random Number Generator: leave it out"));
        }
        self.without_type(kind)?.for_new_object()
    }

    /// Checks what a client wants for a new object, and numbers the instances.
    pub(crate) fn for_new_object(self) -> Result<Self> {
        let mut new = Self::default();
        for it in self.0 {
            let setter = it.id.setter()?;
            it.check_whole()?;
            if matches!(setter, Setter::Nobody | Setter::Door) {
                return Err(Reason::ReadOnly
                    .because(format!("a client cannot set {}: leave it out", it.id)));
            }
            if new
                .named(&it.id)
                .any(|known| known.value.bytes() == it.value.bytes())
            {
                continue;
            }
            if setter != Setter::ClientMany && new.named(&it.id).next().is_some() {
                return Err(
                    Reason::SingleValued.because(format!("an object has only one {}", it.id))
                );
            }
            new.put(it);
        }
        Ok(new)
    }

    pub(crate) fn named<'a>(&'a self, id: &Id) -> impl Iterator<Item = &'a Attribute> {
        self.0.iter().filter(move |it| it.id == *id)
    }

    pub(crate) fn get(&self, tag: Tag) -> Option<Item<'_>> {
        self.0
            .iter()
            .find(|it| it.is(tag))
            .map(|it| it.value.item())
    }

    pub(crate) fn number(&self, tag: Tag) -> Option<i64> {
        self.get(tag).map(Item::number)
    }

    pub(crate) fn need<E: Enumeration>(&self, tag: Tag) -> Result<E> {
        self.get(tag).ok_or_else(|| missing(tag))?.choice()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        let names = self.0.iter().filter(|it| it.is(Tag::Name));
        names
            .filter_map(|it| it.value.item().get(Tag::NameValue))
            .map(Item::text)
    }

    pub(crate) fn linked(&self, kind: LinkType) -> Option<&str> {
        let link = self.link(kind)?.value.item();
        link.get(Tag::LinkedObjectIdentifier).map(Item::text)
    }

    /// The first Link of this type.
    pub(crate) fn link(&self, kind: LinkType) -> Option<&Attribute> {
        let type_of = |it: &Attribute| it.value.item().get(Tag::LinkType).map(Item::number);
        self.0
            .iter()
            .find(|it| it.is(Tag::Link) && type_of(it) == Some(kind.into()))
    }

    /// The attribute as the next instance.
    pub(crate) fn next(&self, attribute: impl Into<Attribute>) -> Attribute {
        let attribute = attribute.into();
        let last = self.named(&attribute.id).map(|it| it.index).max();
        Attribute {
            index: last.map_or(0, |it| it.saturating_add(1)),
            ..attribute
        }
    }

    /// Adds an instance, or replaces the only one.
    pub(crate) fn put(&mut self, attribute: impl Into<Attribute>) {
        let attribute = attribute.into();
        if !matches!(attribute.id.setter(), Ok(Setter::ClientMany)) {
            self.0.retain(|it| it.id != attribute.id);
        }
        self.0.push(self.next(attribute));
    }

    /// These attributes, with those of `other` over them.
    pub(crate) fn under(mut self, other: Self) -> Self {
        for it in other.0 {
            if !self
                .named(&it.id)
                .any(|known| known.value.bytes() == it.value.bytes())
            {
                self.put(it);
            }
        }
        self
    }

    /// Removes all instances, and returns the numeric value of the first.
    pub(crate) fn take(&mut self, tag: Tag) -> Option<i64> {
        let number = self.number(tag);
        self.0.retain(|it| !it.is(tag));
        number
    }

    pub(crate) fn write(&self, version: Version) -> Vec<Ttlv> {
        let known = self
            .0
            .iter()
            .filter(|it| it.id.is_in(version))
            .map(|it| it.write(version));
        if version.is_second() {
            vec![Tag::Attributes.around(known)]
        } else {
            known.collect()
        }
    }
}
