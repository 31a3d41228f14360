//! Rekey and Rekey Key Pair: a new object replaces an old one, and takes its names. The old object keeps its state.
//!
//! 1. The door makes the new object, Pre-Active and without the old names.
//! 2. It gives the old object a link to the new one. Of several clients, only one succeeds in this.
//! 3. It moves the names, and activates the new object, in one write. If this fails, the next Rekey of the old object does it.

use super::Fields;
use super::make::{pair_attributes, pair_fields};
use crate::attribute::{Attributes, Setter, link};
use crate::call::{Call, Node, ask};
use crate::failure::{Failure, Reason, Result};
use crate::label;
use crate::object::{Home, Object, timestamp};
use crate::spec::{LinkType, ObjectType, State, Tag};
use crate::ttlv::Item;
use conclave_proto::v1::KeyState;
use conclave_proto::v1::key_service_server::KeyService as _;

const DATES: [Tag; 4] = [
    Tag::ActivationDate,
    Tag::DeactivationDate,
    Tag::ProcessStartDate,
    Tag::ProtectStopDate,
];

fn replaced(old: &Object, new: &str) -> Failure {
    Reason::WrongState.because(format!(
        "{new} has replaced {} already: rekey that object",
        old.id
    ))
}

impl<N: Node> Call<'_, N> {
    pub(super) async fn rekey(&self, payload: Item<'_>) -> Fields {
        let old = self.object_in(payload).await?;
        let asked = Attributes::of(payload)?.for_new_object()?;
        let mut attributes = self.inherited(&old, ObjectType::SymmetricKey, payload, asked)?;
        let begins = attributes.take(Tag::ActivationDate);
        let id = if let Some(new) = self.unfinished(&[&old]).await? {
            new.id
        } else {
            let id = self.make_symmetric(attributes).await?;
            self.or_discard(self.claim(&old, &id).await, &[&id]).await?;
            id
        };
        self.finish(&old, &id, begins).await?;
        Ok(vec![Tag::UniqueIdentifier.text(&id)])
    }

    pub(super) async fn rekey_key_pair(&self, payload: Item<'_>) -> Fields {
        let public_of = |private: &Object| {
            let id = private
                .attributes
                .linked(LinkType::PublicKey)
                .map(str::to_owned);
            id.ok_or_else(|| {
                Reason::NotFound.because("the private key needs a Link to its public key")
            })
        };
        let id = self.id_in(payload, Tag::PrivateKeyUniqueIdentifier)?;
        let (private, [one, other]) = (self.object(&id).await?, pair_attributes(payload)?);
        let first = self.inherited(&private, ObjectType::PrivateKey, payload, one)?;
        let public = self.object(&public_of(&private)?).await?;
        let mut pair = [
            first,
            self.inherited(&public, ObjectType::PublicKey, payload, other)?,
        ];
        let begins = pair.each_mut().map(|it| it.take(Tag::ActivationDate));
        let ids = if let Some(new) = self.unfinished(&[&private, &public]).await? {
            [new.id.clone(), public_of(&new)?]
        } else {
            let ids = self.make_pair(pair).await?;
            let claimed = self.claim(&private, &ids[0]).await;
            self.or_discard(claimed, &[&ids[0], &ids[1]]).await?;
            ids
        };
        self.finish(&private, &ids[0], begins[0]).await?;
        self.finish(&public, &ids[1], begins[1]).await?;
        // The pair is replaced, also if the old public key has no room for its link.
        drop(self.claim(&public, &ids[1]).await);
        Ok(pair_fields(&ids))
    }

    /// The attributes of the new object, without the old names.
    fn inherited(
        &self,
        old: &Object,
        kind: ObjectType,
        payload: Item<'_>,
        mut asked: Attributes,
    ) -> Result<Attributes> {
        if old.kind != kind {
            return Err(Reason::WrongType.because(format!(
                "this operation needs a {kind:?}, and the object is a {:?}",
                old.kind
            )));
        }
        if old.is_key()
            || asked.number(Tag::Extractable) == Some(0)
            || asked.number(Tag::Sensitive) == Some(1)
        {
            let why = "objects that are not extractable cannot be rekeyed: create a new one, or use `conclave key rotate`";
            return Err(Reason::FeatureNotSupported.because(why));
        }
        let mut new = old.attributes.clone();
        new.0
            .retain(|it| !matches!(it.id.setter(), Ok(Setter::Nobody | Setter::Door)));
        for tag in [Tag::Name, Tag::Link, Tag::OriginalCreationDate] {
            new.take(tag);
        }
        if let Some(limits) = old.attributes.get(Tag::UsageLimits) {
            let fresh = limits.children().filter(|it| !it.is(Tag::UsageLimitsCount));
            new.put(Tag::UsageLimits.around(fresh.map(|it| it.copy_as(it.tag()))));
        }
        let now = self.node.now();
        // Otherwise the new object would be useless from its start.
        new.0.retain(|it| {
            let ends = it.is(Tag::DeactivationDate) || it.is(Tag::ProtectStopDate);
            !ends || it.value.item().number() > now
        });
        if let Some(offset) = payload.get(Tag::Offset) {
            let begins = now.saturating_add(offset.number());
            let shift = begins.saturating_sub(new.number(Tag::ActivationDate).unwrap_or(now));
            for tag in DATES {
                if let Some(date) = new.number(tag) {
                    new.put(tag.number(date.saturating_add(shift)));
                }
            }
            new.put(Tag::ActivationDate.number(begins));
        }
        let is_inherited = |value: Item<'_>| {
            old.attributes
                .names()
                .any(|it| value.get(Tag::NameValue).map(Item::text) == Some(it))
        };
        asked
            .0
            .retain(|it| !(it.is(Tag::Name) && is_inherited(it.value.item())));
        new.put(link(LinkType::Replaced, &old.id));
        Ok(new.under(asked))
    }

    /// The replacement of the first old object, if an earlier Rekey has not moved all names.
    async fn unfinished(&self, old: &[&Object]) -> Result<Option<Object>> {
        let Some(id) = old[0].attributes.linked(LinkType::Replacement) else {
            return Ok(None);
        };
        let has_names = old.iter().any(|it| it.attributes.names().next().is_some());
        match self.find(id).await? {
            Some(new)
                if !has_names || new.attributes.linked(LinkType::Replaced) != Some(&old[0].id) =>
            {
                Err(replaced(old[0], id))
            }
            new => Ok(new),
        }
    }

    /// Links the old object to the new one, unless another client was faster. A link to a destroyed object is overwritten.
    async fn claim(&self, old: &Object, new: &str) -> Result<()> {
        let known = old.attributes.linked(LinkType::Replacement);
        let write = |now: Object| async move {
            let mut attribute = now.attributes.next(link(LinkType::Replacement, new));
            if let Some(id) = now.attributes.linked(LinkType::Replacement) {
                let stale = link(LinkType::Replacement, known.unwrap_or_default());
                let stale = now
                    .attributes
                    .0
                    .iter()
                    .find(|it| it.value.bytes() == stale.bytes());
                attribute.index = stale.ok_or_else(|| replaced(old, id))?.index;
            }
            self.relabel(&now, [label::write(&attribute)].into(), Vec::new())
                .await
        };
        self.change(&old.id, write).await
    }

    /// One write, so that Locate always finds one of the two objects by its name, and never one that is not ready.
    async fn finish(&self, old: &Object, new: &str, begins: Option<i64>) -> Result<()> {
        let write = |new: Object| async move {
            let (Home::DataKey { id: from, .. }, Home::DataKey { id, revision }) =
                (&old.home, &new.home)
            else {
                return Err(replaced(old, &new.id));
            };
            let names = old
                .attributes
                .0
                .iter()
                .chain(&new.attributes.0)
                .filter(|it| it.is(Tag::Name));
            let names = Attributes::default().under(Attributes(names.cloned().collect()));
            let begins = begins.filter(|_| new.state == State::PreActive);
            ask!(self.keys.change_data_key(ChangeDataKeyRequest {
                data_key_id: id.clone(),
                expected_revision: *revision,
                set: label::write_all(&names),
                take_from: from.clone(),
                state: begins.map_or(0, |_| KeyState::Active.into()),
                time: begins.filter(|it| *it > self.node.now()).map(timestamp),
            }))?;
            Ok(())
        };
        self.change(new, write).await.map_err(|it| {
            let why = format!(
                "{}. The new object {new} lacks its names or its state: send the request again",
                it.message
            );
            it.reason.because(why)
        })
    }
}
