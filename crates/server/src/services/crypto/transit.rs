//! The batch calls of the door for Vault, with borrowed rows. Only the reading of the request differs from [`super::messages`].

mod proofs;

use super::batches::{each, read_items};
use super::messages::{foreign_message, message, plaintext};
use super::{CryptoApi, check_size, note_call};
use crate::callers::{Caller, Turn};
use crate::error::ServiceError;
use crate::services::convert;
use crate::uses::{
    Chosen, Decrypt, DecryptForeign, EncryptAsVault, Format, Moved, Named, ReEncrypt, Results, Use,
    hashed, version_of,
};
use conclave_core::{Direction, EncryptionContext};
use conclave_crypto::SecretBytes;
use conclave_door_kit::transit::{Each, Encrypted, Proof, Row, Rows, SigningRows, Transit};
use tonic::Request;
use zeroize::Zeroizing;

/// An admitted call, in its turn.
struct Begun<'a> {
    caller: Caller,
    key: &'a str,
    groups: Vec<&'a [Row<'a>]>,
    _turn: Turn,
}

#[tonic::async_trait]
impl Transit for CryptoApi {
    async fn encrypt(&self, request: Request<Rows<'_>>) -> Each<Encrypted> {
        let call = self.begin(request).await?;
        let keys = self.versions(&call).await?;
        let items =
            call.items(|group, row| Ok((group, plaintext(&call.caller, row.input, row.aad)?)));
        let encrypt = |group: usize, items| EncryptAsVault {
            key: &keys[group],
            context: call.groups[group][0].context,
            items,
        };
        let answer =
            |made, permit: &<EncryptAsVault<'_> as Use>::Permit| encrypted(made, &permit.chosen);
        Ok(each(self.0.run_items(&call.caller, items, encrypt, answer).await)?.collect())
    }

    async fn decrypt(&self, request: Request<Rows<'_>>) -> Each<Zeroizing<Vec<u8>>> {
        let call = self.begin(request).await?;
        let named = self.0.optional_key_name(&call.caller, call.key).await?;
        let contexts = call.contexts();
        let items = call.items(|group, row| {
            let message = message(row.input, row.aad)?;
            Ok(((group, version_of(row.input)?), message))
        });
        let decrypt = |(group, version): (usize, _), items| Decrypt {
            version,
            named: named.as_ref(),
            context: &contexts[group],
            items,
        };
        Ok(each(
            self.0
                .run_items(&call.caller, items, decrypt, decrypted)
                .await,
        )?
        .collect())
    }

    async fn decrypt_foreign(&self, request: Request<Rows<'_>>) -> Each<Zeroizing<Vec<u8>>> {
        let call = self.begin(request).await?;
        let keys = self.versions(&call).await?;
        let formats = call
            .groups
            .iter()
            .map(|rows| Format::Vault(rows[0].context));
        let formats: Vec<_> = formats.collect();
        let items = call.items(|group, row| Ok((group, foreign_message(row.input, row.aad)?)));
        let decrypt = |group: usize, items| DecryptForeign {
            key: &keys[group],
            format: &formats[group],
            items,
        };
        Ok(each(
            self.0
                .run_items(&call.caller, items, decrypt, decrypted)
                .await,
        )?
        .collect())
    }

    async fn re_encrypt(&self, request: Request<Rows<'_>>) -> Each<Encrypted> {
        let call = self.begin(request).await?;
        let contexts = call.contexts();
        let items = call.items(|group, row| {
            let moved = Moved {
                message: message(row.input, row.aad)?,
                new_aad: row.aad,
            };
            Ok(((group, version_of(row.input)?), moved))
        });
        let re_encrypt = |(group, from): (usize, _), items| ReEncrypt {
            from,
            to: None,
            context: &contexts[group],
            new_context: &contexts[group],
            replaces_aad: false,
            items,
        };
        let answer = |made, (_, to): &(Chosen, Chosen)| encrypted(made, to);
        Ok(each(
            self.0
                .run_items(&call.caller, items, re_encrypt, answer)
                .await,
        )?
        .collect())
    }

    async fn sign(&self, request: Request<SigningRows<'_>>) -> Each<Proof> {
        Ok(each(self.prove(request, Direction::Protect).await?)?.collect())
    }

    async fn verify(&self, request: Request<SigningRows<'_>>) -> Each<()> {
        let results = each(self.prove(request, Direction::Process).await?)?;
        Ok(results.map(|result| result.map(drop)).collect())
    }
}

impl CryptoApi {
    async fn begin<'a>(&self, request: Request<Rows<'a>>) -> Result<Begun<'a>, ServiceError> {
        note_call(&request);
        let asked = *request.get_ref();
        let caller =
            (self.0).admit_call(request.extensions(), request.metadata(), asked.request_id)?;
        Ok(Begun {
            _turn: self.begin_batch(&caller, asked.rows.len()).await?,
            caller,
            key: asked.key,
            groups: asked.groups().collect(),
        })
    }

    /// For each group, the key with the version that it names.
    async fn versions(&self, call: &Begun<'_>) -> Result<Vec<Named>, ServiceError> {
        let name = self.0.key_name(&call.caller, call.key).await?;
        let mut keys = Vec::with_capacity(call.groups.len());
        for rows in &call.groups {
            check_size("vault_context", rows[0].context)?;
            keys.push(Named {
                name: name.clone(),
                version: convert::version(rows[0].version),
            });
        }
        Ok(keys)
    }
}

impl<'a> Begun<'a> {
    fn items<T>(&self, read: impl Fn(usize, &Row<'a>) -> Result<T, ServiceError>) -> Results<T> {
        read_items(&self.groups, |rows| rows, read)
    }

    /// For each group, what its messages are bound to.
    fn contexts(&self) -> Vec<EncryptionContext> {
        let bound = |context: &[u8]| (!context.is_empty()).then(|| hashed(context));
        let groups = self.groups.iter();
        (groups.map(|rows| bound(rows[0].context).unwrap_or_default())).collect()
    }
}

fn encrypted(ciphertext: Vec<u8>, chosen: &Chosen) -> Encrypted {
    Encrypted {
        version: chosen.number.0,
        ciphertext,
    }
}

fn decrypted(plaintext: SecretBytes, _: &Chosen) -> Zeroizing<Vec<u8>> {
    plaintext.into_exposed()
}
