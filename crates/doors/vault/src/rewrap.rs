//! The operation `rewrap`. The plaintexts do not leave the node.

use crate::batch::{Batch, Operation, Outcomes, Terms};
use crate::buffer::{Buffer, room_for};
use crate::encryption::{Items, ciphertexts, read_ciphertext, row, rows};
use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::key_view;
use crate::params::Bytes;
use conclave_door_kit::Answer;
use conclave_door_kit::transit::Row;
use conclave_proto::Reason;
use conclave_proto::v1::{Key, Origin};

impl Exchange<'_> {
    pub(crate) async fn rewrap(&mut self, name: &str) -> Result<Answer> {
        // The node's call takes ciphertexts of any key, so the door compares the key ids.
        let key = self.key(name).await?;
        let default_version = self.params.number("key_version")?.unwrap_or(0);
        let mut room = room_for(self.visit.body.len());
        let buffer = &mut Buffer::new(&mut room);
        let (mut batch, items) = Batch::read(&mut self.params, Operation::Rewrap, |item| {
            let asked = item.number("key_version")?.unwrap_or(default_version);
            let new_version = key_view::encrypting_version(&key, asked)?;
            let (terms, input) = read_ciphertext(item, Some(&key), buffer)?;
            Ok((
                Terms {
                    new_version,
                    ..terms
                },
                input,
            ))
        })?;
        // The node's call knows only our messages, and encrypts only with the primary version.
        let writes_messages = !key_view::writes_vaults_format(&key);
        let is_direct = |it: Terms<'_>| !it.is_foreign && it.new_version == 0 && writes_messages;
        let (direct, others) = items.split_at(items.partition_point(|it| is_direct(it.terms)));
        let rows = rows(direct);
        let moved = self.call("", &rows, |node, request| node.re_encrypt(request));
        batch.record(direct, moved.await.map(ciphertexts))?;
        batch.record(others, self.convert(&key, others).await)?;
        self.finish(name, batch).await
    }

    /// Decrypts, and encrypts again. What has opened without a context must still do so.
    async fn convert(&mut self, key: &Key, items: &Items<'_>) -> Outcomes {
        let opened = self.open(&key.name, items, |plaintext| plaintext).await?;
        let mut unbound = self.open_without_context(key, items).await?.into_iter();
        let foreign_is_unbound = !key_view::is_derived(key) && self.visit.node.has_vault_formats;
        let (mut rows, mut outcomes) = (Vec::new(), Vec::new());
        for (index, item) in items.iter().enumerate() {
            let (terms, plaintext) = (item.terms, opened.get(index).ok_or(DoorError::NoResult)?);
            let is_unbound = if may_be_unbound(key, terms) {
                unbound.next().ok_or(DoorError::NoResult)?
            } else {
                Ok(terms.is_foreign && foreign_is_unbound)
            };
            outcomes.push(
                plaintext
                    .as_ref()
                    .map_err(Clone::clone)
                    .and_then(|plaintext| {
                        rows.push(Row {
                            version: terms.new_version,
                            context: if is_unbound? { &[] } else { terms.context },
                            input: plaintext,
                            aad: item.input.aad,
                        });
                        Ok(())
                    }),
            );
        }
        let mut made = self.encrypt_all(&key.name, &rows).await?.into_iter();
        let next = |it: Result<()>| it.and_then(|()| made.next().ok_or(DoorError::NoResult)?);
        Ok(outcomes.into_iter().map(next).collect())
    }

    /// Says for each item that [`may_be_unbound`] whether it is. Only an attempt shows this.
    async fn open_without_context(
        &mut self,
        key: &Key,
        items: &Items<'_>,
    ) -> Result<Vec<Result<bool>>> {
        let mut rows = Vec::new();
        for item in items.iter().filter(|it| may_be_unbound(key, it.terms)) {
            rows.push(Row {
                context: &[],
                ..row(item)
            });
        }
        let opened = self.call(&key.name, &rows, |node, request| node.decrypt(request));
        let opened = opened.await?;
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
fn may_be_unbound(key: &Key, terms: Terms<'_>) -> bool {
    key.origin() == Origin::Vault
        && !key_view::writes_vaults_format(key)
        && !terms.is_foreign
        && !terms.context.is_empty()
}
