//! Activate, Revoke and Destroy. The cluster itself judges each step, at its place in the log.

use super::Fields;
use crate::attribute::Attributes;
use crate::call::{Call, ask};
use crate::failure::{Reason, Result};
use crate::label::{self, Labels};
use crate::object::{Home, Object, key_state, timestamp};
use crate::spec::{Revocation, State, Tag};
use crate::ttlv::Item;

impl Call<'_> {
    pub(super) async fn activate(&self, payload: Item<'_>) -> Fields {
        let object = self.object_in(payload).await?;
        self.step(&object, State::Active, None, Labels::new())
            .await?;
        Ok(vec![object.write_id()])
    }

    pub(super) async fn revoke(&self, payload: Item<'_>) -> Fields {
        let reason = payload.need(Tag::RevocationReason)?;
        let code = reason.need(Tag::RevocationReasonCode)?.choice()?;
        let object = self.object_in(payload).await?;
        if object.is_key() && object.state == State::PreActive {
            let why = "a Pre-Active object that is not extractable cannot be revoked: Destroy it";
            return Err(Reason::WrongState.because(why));
        }
        let mut why = Attributes(vec![reason.copy_as(reason.tag()).into()]);
        let state = if matches!(code, Revocation::KeyCompromise | Revocation::CaCompromise) {
            let since = payload
                .get(Tag::CompromiseOccurrenceDate)
                .map_or(object.created_at / 1_000, Item::number);
            why.put(Tag::CompromiseOccurrenceDate.number(since));
            State::Compromised
        } else {
            State::Deactivated
        };
        let mut labels = label::write_all(&why);
        if state == State::Deactivated && !object.is_key() {
            let planned = object.attributes.number(Tag::DeactivationDate);
            labels.insert(
                label::PLANNED_END.to_owned(),
                planned.map_or_else(|| "never".to_owned(), |it| it.to_string()),
            );
        }
        match self.step(&object, state, None, labels).await {
            // An object without room for the reason must be revoked all the same.
            Err(it) if matches!(it.reason, Reason::Limit | Reason::InvalidField) => {
                self.step(&object, state, None, Labels::new()).await?;
            }
            done => done?,
        }
        Ok(vec![object.write_id()])
    }

    /// Takes the step now, or sets its date.
    pub(super) async fn step(
        &self,
        object: &Object,
        state: State,
        at: Option<i64>,
        set: Labels,
    ) -> Result<()> {
        let Home::DataKey { id, .. } = &object.home else {
            let name = object.id.clone();
            match (state, at) {
                (_, Some(_)) | (State::PreActive, _) => {
                    return Err(Reason::FeatureNotSupported
                        .because("the dates of an object that is not extractable cannot change"));
                }
                (State::Active, _) => ask!(self.keys.activate_key(TransitionRequest { name }))?,
                // A deactivated object of KMIP still decrypts and verifies. So does a suspended key.
                (State::Deactivated, _) => ask!(self.keys.suspend_key(TransitionRequest { name }))?,
                (State::Compromised, _) => {
                    ask!(self.keys.mark_key_compromised(TransitionRequest { name }))?
                }
            };
            if !set.is_empty() {
                // The key is revoked, also if the caller may not label it.
                drop(self.relabel(object, set, Vec::new()).await);
            }
            return Ok(());
        };
        let state = key_state(state);
        let (set, remove) = label::with_room(&object.labels, set, Vec::new());
        ask!(self.keys.change_data_key(ChangeDataKeyRequest {
            data_key_id: id.clone(),
            state: state.into(),
            time: at.map(timestamp),
            set,
            remove
        }))?;
        Ok(())
    }

    /// Ends `Fresh`. A caller who may get the object but not change it gets it all the same.
    pub(super) async fn mark_served(&self, object: &Object) {
        if let Home::DataKey { id, .. } = &object.home
            && object.labels.contains_key(label::FRESH)
        {
            self.await_turn().await;
            let (data_key_id, remove) = (id.clone(), vec![label::FRESH.to_owned()]);
            drop(ask!(self.keys.change_data_key(ChangeDataKeyRequest {
                data_key_id,
                remove
            })));
        }
    }

    pub(super) async fn destroy(&self, payload: Item<'_>) -> Fields {
        let object = self.object_in(payload).await?;
        if object.state == State::Active {
            return Err(
                Reason::WrongState.because("the object is Active: Revoke it before you destroy it")
            );
        }
        self.remove(&object).await?;
        Ok(vec![object.write_id()])
    }

    async fn remove(&self, object: &Object) -> Result<()> {
        if let Home::DataKey { id, .. } = &object.home {
            let data_key_id = id.clone();
            ask!(
                self.keys
                    .delete_data_key(DeleteDataKeyRequest { data_key_id })
            )?;
        } else {
            let name = object.id.clone();
            ask!(
                self.keys
                    .schedule_key_destruction(ScheduleKeyDestructionRequest { name })
            )?;
        }
        Ok(())
    }

    /// If a step of an operation has failed, withdraws the objects that its earlier steps have made. An object that was Active is only
    /// revoked, because somebody may have found and used it. The error names the objects that are left.
    pub(super) async fn or_discard<T>(&self, step: Result<T>, made: &[&str]) -> Result<T> {
        let Err(mut failure) = step else {
            return step;
        };
        // Otherwise the step may have happened after all.
        let is_certain = failure.reason != Reason::General;
        for id in made {
            let destroy = async {
                let object = self.object(id).await?;
                if object.state == State::PreActive {
                    return self.remove(&object).await.map(|()| true);
                }
                self.step(&object, State::Deactivated, None, Labels::new())
                    .await
                    .map(|()| false)
            };
            if !(is_certain && matches!(destroy.await, Ok(true))) {
                let left = format!(
                    "The new object {id} may still exist: destroy it if you do not need it"
                );
                failure.message = format!("{}. {left}", failure.message);
            }
        }
        Err(failure)
    }
}
