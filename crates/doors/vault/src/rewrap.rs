//! The operation `rewrap`. The plaintexts do not leave the node.

use crate::batch::{Batch, Group, Item, Operation, Outcomes, call};
use crate::encryption::{ciphertext, hashed, read_ciphertext, to_encrypt};
use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::key_view;
use crate::params::Bytes;
use conclave_door_kit::Answer;
use conclave_proto::Reason;
use conclave_proto::v1::{
    self, Key, Origin, batch_decrypt_request::Item as Sealed, batch_encrypt_request,
    batch_re_encrypt_request,
};
use std::mem::take;

impl Exchange<'_> {
    pub(crate) async fn rewrap(&mut self, name: &str) -> Result<Answer> {
        // The node's call takes ciphertexts of any key, so the door compares the key ids.
        let key = self.key(name).await?;
        let default_version = self.params.number("key_version")?.unwrap_or(0);
        let (mut batch, groups) = Batch::read(&mut self.params, Operation::Rewrap, |item| {
            let asked = item.number("key_version")?.unwrap_or(default_version);
            Ok(Item {
                new_version: key_view::encrypting_version(&key, asked)?,
                ..read_ciphertext(item, Some(&key))?
            })
        })?;
        // The node's call knows only our messages, and encrypts only with the primary version.
        let is_direct = |it: &Group<_>| {
            !it.is_foreign && it.new_version == 0 && !key_view::writes_vaults_format(&key)
        };
        let (direct, others) = groups.split_at(groups.partition_point(is_direct));
        batch.record(direct, self.re_encrypt(direct).await)?;
        batch.record(others, self.convert(&key, others).await)?;
        self.finish(name, batch).await
    }

    async fn re_encrypt(&mut self, groups: &[Group<Sealed>]) -> Outcomes {
        let item = |it: Sealed| batch_re_encrypt_request::Item {
            ciphertext: it.ciphertext,
            aad: it.aad,
            destination_aad: Vec::new(),
        };
        let requests = groups.iter().map(|it| v1::BatchReEncryptRequest {
            context: hashed(&it.context),
            items: it.inputs().into_iter().map(item).collect(),
            ..Default::default()
        });
        call!(
            self.batch_re_encrypt(BatchReEncryptRequest: requests, self.next_request_id()),
            batch_re_encrypt_response,
            |it| ciphertext(it.version, &it.ciphertext)
        )
    }

    /// Decrypts, and encrypts again. What has opened without a context must still do so.
    async fn convert(&mut self, key: &Key, groups: &[Group<Sealed>]) -> Outcomes {
        let mut opened = self.open(&key.name, groups).await?.into_iter();
        let mut unbound = self.open_without_context(key, groups).await?.into_iter();
        let foreign_is_unbound = !key_view::is_derived(key) && self.visit.node.has_vault_formats;
        let (mut requests, mut outcomes) = (Vec::new(), Vec::new());
        for group in groups {
            for Sealed { aad, .. } in group.inputs() {
                let plaintext = opened.next().ok_or(DoorError::NoResult)?;
                let is_unbound = if may_be_unbound(key, group) {
                    unbound.next().ok_or(DoorError::NoResult)?
                } else {
                    Ok(group.is_foreign && foreign_is_unbound)
                };
                outcomes.push(plaintext.and_then(|mut plaintext| {
                    let context = if is_unbound? { &[][..] } else { &group.context };
                    let plaintext = take(&mut *plaintext);
                    let items = vec![batch_encrypt_request::Item { plaintext, aad }];
                    requests.push(to_encrypt(&key.name, group.new_version, context, items));
                    Ok(())
                }));
            }
        }
        join_neighbours(&mut requests);
        let mut made = self.encrypt_all(requests).await?.into_iter();
        let next = |it: Result<()>| it.and_then(|()| made.next().ok_or(DoorError::NoResult)?);
        Ok(outcomes.into_iter().map(next).collect())
    }

    /// Says for each item that [`may_be_unbound`] whether it is. Only an attempt shows this.
    async fn open_without_context(
        &mut self,
        key: &Key,
        groups: &[Group<Sealed>],
    ) -> Result<Vec<Result<bool>>> {
        let mut requests = Vec::new();
        for group in groups {
            if may_be_unbound(key, group) {
                requests.push(v1::BatchDecryptRequest {
                    key: key.name.clone(),
                    items: group.inputs(),
                    ..Default::default()
                });
            }
        }
        let opened = call!(
            self.batch_decrypt(BatchDecryptRequest: requests.into_iter(), self.next_request_id()),
            batch_decrypt_response,
            |it| Bytes::new(it.plaintext)
        )?;
        let needs_context = |it: &DoorError| {
            it.has_reason(Reason::CiphertextInvalid) || it.has_reason(Reason::PermissionDenied)
        };
        let is_unbound = |it: Result<Bytes>| match it {
            Ok(_) => Ok(true),
            Err(error) if needs_context(&error) => Ok(false),
            Err(error) => Err(error),
        };
        Ok(opened.into_iter().map(is_unbound).collect())
    }
}

/// Under a moved key, a message that was made without a context opens with any.
fn may_be_unbound(key: &Key, group: &Group<Sealed>) -> bool {
    key.origin() == Origin::Vault
        && !key_view::writes_vaults_format(key)
        && !group.is_foreign
        && !group.context.is_empty()
}

/// Lets items with the same version and context share an audit record, and keeps their order.
fn join_neighbours(requests: &mut Vec<v1::BatchEncryptRequest>) {
    requests.dedup_by(|next, first| {
        let is_same = next.version == first.version && next.as_vault == first.as_vault;
        if is_same {
            first.items.append(&mut next.items);
        }
        is_same
    });
}
