//! Reads and changes the attributes of an object.

use super::Fields;
use crate::attribute::{Attribute, Attributes, Id, Setter, covers};
use crate::call::{Call, name_taken};
use crate::failure::{Failure, Reason, Result};
use crate::label::{self, Labels};
use crate::limits::ATTRIBUTES_MAX;
use crate::object::{Object, Origin};
use crate::spec::{Hash, Operation, State, Tag, missing};
use crate::ttlv::{Item, Ttlv};
use crate::version::Version;
use crate::{crypto, key_block};
use conclave_door_kit::WithoutWaiting;
use conclave_proto::v1::DataKeyIntent;

const DIGEST: Id = Id::Standard(Tag::Digest);

/// The cluster stores no digest, because anybody with a backup could use it to guess a weak secret.
pub(super) fn digest(object: &Object, material: &[u8], version: Version) -> Ttlv {
    let format = key_block::format_of(object);
    let encoded = key_block::material(object, material, format).ok();
    let structure = encoded
        .as_ref()
        .filter(|it| it.item().children().next().is_some());
    let value = crypto::hash(Hash::Sha256, structure.map_or(material, Ttlv::bytes));
    let format = (version > Version(1, 0)).then(|| Tag::KeyFormatType.number(format));
    Tag::Digest.around(
        [
            Tag::HashingAlgorithm.number(Hash::Sha256),
            Tag::DigestValue.bytes(&value),
        ]
        .into_iter()
        .chain(format),
    )
}

/// The attributes that a structure names.
pub(super) fn asked_ids(item: Item<'_>) -> Result<Vec<Id>> {
    let asked = item
        .all(Tag::AttributeName)
        .chain(item.all(Tag::AttributeReference));
    let asked = asked
        .take(ATTRIBUTES_MAX + 1)
        .map(Id::read)
        .collect::<Result<Vec<_>>>()?;
    if asked.len() > ATTRIBUTES_MAX {
        return Err(Reason::Limit.because(format!("ask for at most {ATTRIBUTES_MAX} attributes")));
    }
    Ok(asked)
}

/// The attribute in `New Attribute` or `Current Attribute`.
fn inside(payload: Item<'_>, tag: Tag) -> Result<Option<Attribute>> {
    let attribute = payload
        .get(tag)
        .map(|it| it.children().next().ok_or_else(|| missing(Tag::Attribute)));
    attribute.transpose()?.map(Attribute::read).transpose()
}

fn not_found(id: &Id) -> Failure {
    Reason::AttributeNotFound.because(format!("the object has no such {id}"))
}

fn read_only(id: &Id) -> Failure {
    Reason::ReadOnly.because(format!("{id} is read-only for this object"))
}

fn is_same(one: &Attribute, other: &Attribute) -> bool {
    one.id == other.id
        && covers(one.value.item(), other.value.item())
        && covers(other.value.item(), one.value.item())
}

impl Call<'_> {
    /// `None` if the caller may not open the object.
    async fn digest_of(&self, object: &Object) -> Result<Option<Ttlv>> {
        match self.open(object, DataKeyIntent::Unspecified).await {
            Ok(material) => Ok(Some(digest(object, &material, self.version))),
            Err(it) if matches!(it.reason, Reason::PermissionDenied | Reason::WrongState) => {
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }

    pub(super) async fn get_attributes(&self, payload: Item<'_>) -> Fields {
        let asked = asked_ids(payload)?;
        let mut object = self.object_in(payload).await?;
        // A client that compares all attributes of an old object sees no change after an upgrade.
        if !asked.is_empty() || object.origin != Origin::Unknown {
            object = object.described();
        }
        if (asked.is_empty() || asked.contains(&DIGEST))
            && object.has_digest()
            && let Some(digest) = self.digest_of(&object).await?
        {
            object.attributes.put(digest);
        }
        if asked.is_empty() {
            object.omit_what_pykmip_cannot_read(self.version);
        } else {
            object.attributes.0.retain(|it| asked.contains(&it.id));
            object
                .attributes
                .0
                .sort_by_key(|it| asked.iter().position(|id| *id == it.id));
        }
        Ok([
            vec![object.write_id()],
            object.attributes.write(self.version),
        ]
        .concat())
    }

    pub(super) async fn get_attribute_list(&self, payload: Item<'_>) -> Fields {
        let object = self.object_in(payload).await?.described();
        let mut ids = Vec::from_iter(object.has_digest().then_some(&DIGEST));
        for it in &object.attributes.0 {
            if it.id.is_in(self.version) && !ids.contains(&&it.id) {
                ids.push(&it.id);
            }
        }
        Ok([object.write_id()]
            .into_iter()
            .chain(ids.iter().map(|it| it.write(self.version)))
            .collect())
    }

    /// Add, Modify and Set Attribute.
    pub(super) async fn put_attribute(&self, operation: Operation, payload: Item<'_>) -> Fields {
        let by_index = payload
            .get(Tag::Attribute)
            .map(Attribute::read)
            .transpose()?;
        let (has_index, current) = (by_index.is_some(), &inside(payload, Tag::CurrentAttribute)?);
        let new = &by_index
            .or(inside(payload, Tag::NewAttribute)?)
            .ok_or_else(|| missing(Tag::Attribute))?;
        let (id, setter) = (
            self.id_in(payload, Tag::UniqueIdentifier)?,
            new.id.setter()?,
        );
        new.check_whole()?;
        let put = |object: Object| async move {
            let object = object.described();
            let instances: Vec<_> = object.attributes.named(&new.id).collect();
            let several = || {
                let why = format!(
                    "the object has {} already: use Modify Attribute, and name the instance if there are several",
                    new.id
                );
                Reason::SingleValued.because(why)
            };
            let old = match (operation, current, &instances[..]) {
                // Appliances add it to each key, also to a key that has it from Create or Rekey.
                (Operation::AddAttribute, _, [only])
                    if new.is(Tag::OperationPolicyName) && is_same(only, new) =>
                {
                    Some(only)
                }
                (Operation::AddAttribute, _, [_, ..]) if setter != Setter::ClientMany => {
                    return Err(several());
                }
                (Operation::AddAttribute, ..) | (Operation::SetAttribute, _, []) => None,
                _ if has_index => Some(
                    instances
                        .iter()
                        .find(|it| it.index == new.index)
                        .ok_or_else(|| not_found(&new.id))?,
                ),
                (_, Some(current), _) => Some(
                    instances
                        .iter()
                        .find(|it| is_same(it, current))
                        .ok_or_else(|| not_found(&new.id))?,
                ),
                (_, None, []) => return Err(not_found(&new.id)),
                (_, None, [only]) => Some(only),
                (_, None, _) => return Err(several()),
            };
            let next = object.attributes.next(new.clone());
            let new = Attribute {
                index: old.map_or(next.index, |it| it.index),
                ..next
            };
            self.store(&object, old.copied(), &new).await?;
            Ok(self.changed(&object, &new))
        };
        self.change(&id, put).await
    }

    async fn store(&self, object: &Object, old: Option<&Attribute>, new: &Attribute) -> Result<()> {
        let date = Some(new.value.item().number());
        match (new.id.setter()?, &new.id) {
            (_, Id::Standard(Tag::ActivationDate)) => {
                return self.step(object, State::Active, date, Labels::new()).await;
            }
            (_, Id::Standard(Tag::DeactivationDate)) => {
                return self
                    .step(object, State::Deactivated, date, Labels::new())
                    .await;
            }
            (_, Id::Standard(Tag::Name)) if object.is_key() => return Err(read_only(&new.id)),
            (Setter::Date, _)
                if old.is_none_or(|it| it.value.item().number() > self.node.now()) => {}
            (_, Id::Standard(Tag::OriginalCreationDate)) if old.is_none() => {}
            (Setter::Client | Setter::ClientMany, _) => {}
            (Setter::Nobody | Setter::Door | Setter::Maker | Setter::Date, _) => {
                return Err(read_only(&new.id));
            }
        }
        // These attributes only describe the object. But rules can name the labels of a key.
        let mut caller = self.caller.clone();
        if matches!(new.id.setter()?, Setter::Client | Setter::ClientMany) && !object.is_key() {
            caller.attach(WithoutWaiting);
        }
        let call = Call {
            caller: &caller,
            ..self.clone()
        };
        let (name, value) = label::write(new);
        let remove = old.map(|it| label::write(it).0);
        if new.is(Tag::Name) && remove.as_ref() != Some(&name) {
            let added = Attributes(vec![new.clone()]);
            if let Some(name) = added
                .names()
                .find(|name| object.attributes.names().any(|it| it == *name))
            {
                return Err(name_taken(name));
            }
            call.check_names(&added).await?;
        }
        let remove = Vec::from_iter(remove.filter(|it| *it != name));
        call.relabel(object, [(name, value)].into(), remove).await
    }

    pub(super) async fn delete_attribute(&self, payload: Item<'_>) -> Fields {
        let current = &inside(payload, Tag::CurrentAttribute)?;
        let (id, index) = &match (current, payload.get(Tag::AttributeReference)) {
            (Some(current), _) => (current.id.clone(), None),
            (None, Some(reference)) => (Id::read(reference)?, None),
            (None, None) => (
                Id::read(payload.need(Tag::AttributeName)?)?,
                payload.count_of(Tag::AttributeIndex)?.or(Some(0)),
            ),
        };
        let delete = |object: Object| async move {
            let object = object.described();
            let is_meant = |it: &&Attribute| {
                index.is_none_or(|index| it.index == index)
                    && current.as_ref().is_none_or(|other| is_same(it, other))
            };
            let meant: Vec<_> = object.attributes.named(id).filter(is_meant).collect();
            let first = meant.first().ok_or_else(|| not_found(id))?;
            if !matches!(id.setter()?, Setter::Client | Setter::ClientMany)
                || (first.is(Tag::Name) && object.is_key())
            {
                return Err(read_only(id));
            }
            self.relabel(
                &object,
                Labels::new(),
                meant.iter().map(|it| label::write(it).0).collect(),
            )
            .await?;
            Ok(self.changed(&object, first))
        };
        self.change(&self.id_in(payload, Tag::UniqueIdentifier)?, delete)
            .await
    }

    /// Only KMIP 1 repeats the attribute in the answer.
    fn changed(&self, object: &Object, attribute: &Attribute) -> Vec<Ttlv> {
        let repeated = (!self.version.is_second()).then(|| attribute.write(self.version));
        [object.write_id()].into_iter().chain(repeated).collect()
    }
}
