//! Rekey and Rekey Key Pair: a new object replaces an old one, and takes its names. The old object keeps its state.
//!
//! The door makes the new object Pre-Active, and without the old names. Then one write moves the names, activates the new object, and
//! gives it a unique label that says what it replaces. So an object has one replacement, and a failed Rekey changes nothing.

use super::Fields;
use super::make::{pair_attributes, pair_fields};
use crate::attribute::{Attributes, Setter, link};
use crate::call::{Call, ask};
use crate::failure::{Failure, Reason, Result};
use crate::label::{self, Labels};
use crate::limits::CLOCK_LAG_SECONDS_MAX;
use crate::object::{Home, Object, timestamp};
use crate::spec::{LinkType, ObjectType, State, Tag};
use crate::ttlv::Item;
use conclave_proto::v1::KeyState;

const DATES: [Tag; 4] = [
    Tag::ActivationDate,
    Tag::DeactivationDate,
    Tag::ProcessStartDate,
    Tag::ProtectStopDate,
];

fn replaced(old: &Object, new: &Object) -> Failure {
    let why = format!(
        "{} has replaced {} already: rekey that object",
        new.id, old.id
    );
    Reason::WrongState.because(why)
}

fn replaces(old: &Object) -> String {
    format!("{}{}", label::REPLACES, old.id)
}

/// The labels of the write that puts the new object in the place of the old one.
fn handed_over(old: &Object, new: &Attributes) -> Labels {
    let names = old
        .attributes
        .0
        .iter()
        .chain(&new.0)
        .filter(|it| it.is(Tag::Name));
    let names = Attributes::default().under(Attributes(names.cloned().collect()));
    let mut labels = label::write_all(&names);
    labels.insert(replaces(old), String::new());
    labels
}

/// Checks beforehand, so that the write for a public key cannot fail after the one for its private key.
fn check_room(old: &Object, new: &Attributes) -> Result<()> {
    let mut labels = label::write_all(new);
    // Stands for the link to the other half.
    labels.extend([label::write(
        &new.next(link(LinkType::PublicKey, &"0".repeat(36))),
    )]);
    labels.extend(handed_over(old, new));
    if !label::fit(labels.iter()) {
        return Err(Reason::Limit.because(
            "the new object would have too many attributes: delete some of the old one's",
        ));
    }
    Ok(())
}

/// The Deactivation Date that the object had before anybody revoked it. The time of a revocation says nothing about its lifetime.
fn planned_end(old: &Object) -> Option<i64> {
    match old.labels.get(label::PLANNED_END) {
        Some(date) => date.parse().ok(),
        None if old.state == State::Deactivated
            && old.attributes.get(Tag::RevocationReason).is_some() =>
        {
            None
        }
        None => old.attributes.number(Tag::DeactivationDate),
    }
}

/// Shifts the inherited dates to the new start. Without an Offset they stay, unless the new object would be expired from its start.
fn move_dates(
    old: &Object,
    new: &mut Attributes,
    asked: &Attributes,
    offset: Option<i64>,
    now: i64,
) -> Result<()> {
    new.take(Tag::DeactivationDate);
    if let Some(date) = planned_end(old) {
        new.put(Tag::DeactivationDate.number(date));
    }
    let past_end = |new: &Attributes| {
        let mut ends = [Tag::DeactivationDate, Tag::ProtectStopDate].into_iter();
        ends.find(|it| asked.get(*it).is_none() && new.number(*it).is_some_and(|date| date <= now))
    };
    let is_expired = past_end(new).is_some();
    let began = new.number(Tag::ActivationDate).unwrap_or(if is_expired {
        old.created_at / 1_000
    } else {
        now
    });
    let start_if_expired =
        is_expired.then(|| asked.number(Tag::ActivationDate).unwrap_or(now).max(now));
    let begins = offset.map(|it| now.saturating_add(it)).or(start_if_expired);
    if let Some(begins) = begins {
        for tag in DATES {
            if let Some(date) = new.number(tag) {
                new.put(tag.number(date.saturating_add(begins.saturating_sub(began))));
            }
        }
    }
    // An imported object may lack its date.
    if offset.is_some() || (old.state != State::PreActive && new.get(Tag::ActivationDate).is_none())
    {
        new.put(Tag::ActivationDate.number(begins.unwrap_or(now)));
    }
    past_end(new).map_or(Ok(()), |tag| {
        let why = format!("the {tag} of object {} is not after its start, so it tells no lifetime: send a new {tag}", old.id);
        Err(Reason::InvalidField.because(why))
    })
}

fn public_id(private: &Object) -> Result<&str> {
    let id = private.attributes.linked(LinkType::PublicKey);
    id.ok_or_else(|| Reason::NotFound.because("the private key needs a Link to its public key"))
}

impl Call<'_> {
    pub(super) async fn rekey(&self, payload: Item<'_>) -> Fields {
        let old = self.object_in(payload).await?;
        let asked = Attributes::of(payload)?.for_generated(ObjectType::SymmetricKey)?;
        let mut attributes = self.inherited(&old, ObjectType::SymmetricKey, payload, asked)?;
        let begins = attributes.take(Tag::ActivationDate);
        if let Some(new) = self.labelled(replaces(&old)).await? {
            return Err(replaced(&old, &new));
        }
        check_room(&old, &attributes)?;
        let id = self.make_symmetric(attributes).await?;
        self.or_discard(self.replace(&old, &id, begins).await, &[&id])
            .await?;
        Ok(vec![Tag::UniqueIdentifier.text(&id)])
    }

    pub(super) async fn rekey_key_pair(&self, payload: Item<'_>) -> Fields {
        let id = self.id_in(payload, Tag::PrivateKeyUniqueIdentifier)?;
        let (private, [one, other]) = (self.object(&id).await?, pair_attributes(payload)?);
        let first = self.inherited(&private, ObjectType::PrivateKey, payload, one)?;
        let public = self.object(public_id(&private)?).await?;
        let mut pair = [
            first,
            self.inherited(&public, ObjectType::PublicKey, payload, other)?,
        ];
        let begins = pair.each_mut().map(|it| it.take(Tag::ActivationDate));
        if let Some(new) = self.labelled(replaces(&private)).await? {
            // An earlier Rekey may have stopped between its two writes. The public key then begins with its private key.
            if self.labelled(replaces(&public)).await?.is_none() {
                let begins = new.attributes.number(Tag::ActivationDate);
                self.replace(&public, public_id(&new)?, begins).await?;
            }
            return Err(replaced(&private, &new));
        }
        check_room(&private, &pair[0]).and(check_room(&public, &pair[1]))?;
        let ids = self.make_pair(pair).await?;
        let replaced = self.replace(&private, &ids[0], begins[0]).await;
        self.or_discard(replaced, &[&ids[0], &ids[1]]).await?;
        self.replace(&public, &ids[1], begins[1])
            .await
            .map_err(|it| {
                let why = format!(
                    "{}. {} has replaced only the private key: send the request again",
                    it.message, ids[0]
                );
                it.reason.because(why)
            })?;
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
        for tag in [
            Tag::Name,
            Tag::Link,
            Tag::OriginalCreationDate,
            Tag::Fresh,
            Tag::RandomNumberGenerator,
        ] {
            new.take(tag);
        }
        if let Some(limits) = old.attributes.get(Tag::UsageLimits) {
            let fresh = limits.children().filter(|it| !it.is(Tag::UsageLimitsCount));
            new.put(Tag::UsageLimits.around(fresh.map(|it| it.copy_as(it.tag()))));
        }
        let offset = payload.get(Tag::Offset).map(Item::number);
        move_dates(old, &mut new, &asked, offset, self.node.now())?;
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

    async fn replace(&self, old: &Object, new: &str, begins: Option<i64>) -> Result<()> {
        let new = self.object(new).await?;
        let (Home::DataKey { id: from, .. }, Home::DataKey { id, .. }) = (&old.home, &new.home)
        else {
            return Err(Reason::WrongType
                .because("the Link to the public key leads to a key that is not extractable"));
        };
        let begins = begins.filter(|_| new.state == State::PreActive);
        let (set, remove) =
            label::with_room(&new.labels, handed_over(old, &new.attributes), Vec::new());
        // Without a date, the object is Active at once, also if the cluster's time is behind.
        let now = self.node.now();
        let date = begins.filter(|it| !(now - CLOCK_LAG_SECONDS_MAX..=now).contains(it));
        let written = ask!(self.keys.change_data_key(ChangeDataKeyRequest {
            data_key_id: id.clone(),
            set,
            remove,
            take_from: from.clone(),
            state: begins.map_or(0, |_| KeyState::Active.into()),
            time: date.map(timestamp),
        }));
        if let Err(status) = written {
            match self.labelled(replaces(old)).await? {
                None => return Err(status.into()),
                Some(winner) if winner.id != new.id => return Err(replaced(old, &winner)),
                Some(_) => {}
            }
        }
        // The object is replaced, also if it has no room for its link.
        drop(self.add_link(&old.id, LinkType::Replacement, &new.id).await);
        Ok(())
    }
}
