//! The operations `sign`, `hmac` and `verify`. Each reads the key first, because the meaning of Vault's parameters depends on the
//! algorithm. The calls then use the key's own name, so an alias that moves meanwhile does no harm.

use crate::batch::{Batch, Item, Operation, Terms};
use crate::buffer::{Buffer, room_for};
use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::hash::Hash;
use crate::limits::{BATCH_ITEMS_MAX, INPUT_BYTES_MAX};
use crate::output::Output;
use crate::params::Params;
use crate::scheme::{Scheme, Signed};
use crate::versioned::Versioned;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::Answer;
use conclave_door_kit::json::RawJson;
use conclave_proto::v1::{
    self, Algorithm, Key, VaultHash, batch_generate_mac_request, batch_sign_request,
    batch_verify_mac_request, batch_verify_request,
};
use std::mem::take;
use zeroize::{Zeroize, Zeroizing};

/// Makes one call of the requests for all groups. Each call has its own types, in the module `$response`.
macro_rules! call {
    ($exchange:ident.$method:ident($Request:ident: $groups:expr), $response:ident, $output:expr) => {{
        use v1::$response::result::Result as Outcome;
        let request = match <[_; 1]>::try_from($groups.collect::<Vec<_>>()) {
            Ok([only]) => Some(only),
            Err(groups) => (!groups.is_empty()).then(|| v1::$Request {
                groups,
                ..Default::default()
            }),
        };
        match request {
            None => Ok(Vec::new()),
            Some(mut request) => {
                request.request_id = $exchange.next_request_id();
                let answer = $exchange.crypto.$method($exchange.request(request)).await;
                answer.map_err(DoorError::from).map(|answer| {
                    let results = answer.into_inner().results.into_iter();
                    let outcomes = results.map(|it| match it.result {
                        Some(Outcome::Ok(done)) => Ok(done),
                        Some(Outcome::Error(error)) => Err(DoorError::from(error)),
                        None => Err(DoorError::NoResult),
                    });
                    outcomes.map(|it| it.map($output)).collect()
                })
            }
        }
    }};
}

impl<'a> Exchange<'a> {
    pub(crate) async fn sign(&mut self, name: &str, hash: Option<&str>) -> Result<Answer> {
        use batch_sign_request::item::Input;
        let hash = Hash::read(&mut self.params, hash)?;
        let key = self.key(name).await?;
        let scheme = Scheme::read(&mut self.params, key.algorithm(), hash)?;
        let version = self.params.number("key_version")?.unwrap_or(0);
        let (mut batch, mut items) = Batch::read(&mut self.params, Operation::Sign, |item| {
            let version = item.number("key_version")?.unwrap_or(version);
            let input = Some(match scheme.read_input(item)? {
                Signed::Message(it) => Input::Message(it),
                Signed::Digest(it) => Input::Digest(it),
            });
            Ok(unbound(version, batch_sign_request::Item { input }))
        })?;
        let requests = groups(&mut items).map(|(version, items)| v1::BatchSignRequest {
            key: key.name.clone(),
            version,
            scheme: scheme.of_node.into(),
            items,
            ..Default::default()
        });
        let outcomes = call!(
            self.batch_sign(BatchSignRequest: requests),
            batch_sign_response,
            |it| Output::Signature {
                version: it.version,
                bytes: it.signature,
                base64: scheme.base64,
            }
        );
        batch.record(&items, outcomes)?;
        self.finish(name, batch).await
    }

    pub(crate) async fn hmac(&mut self, name: &str, hash: Option<&str>) -> Result<Answer> {
        let hash = Hash::read(&mut self.params, hash)?;
        let key = self.key(name).await?;
        let vault_hash = vault_hash(&key, hash).into();
        let version = self.params.number("key_version")?.unwrap_or(0);
        let (mut batch, mut items) = Batch::read(&mut self.params, Operation::Sign, |item| {
            let version = item.number("key_version")?.unwrap_or(version);
            let message = read_message(item)?;
            Ok(unbound(
                version,
                batch_generate_mac_request::Item { message },
            ))
        })?;
        let requests = groups(&mut items).map(|(version, items)| v1::BatchGenerateMacRequest {
            key: key.name.clone(),
            version,
            vault_hash,
            items,
            ..Default::default()
        });
        let outcomes = call!(
            self.batch_generate_mac(BatchGenerateMacRequest: requests),
            batch_generate_mac_response,
            |it| Output::Hmac {
                version: it.version,
                bytes: it.mac,
            }
        );
        batch.record(&items, outcomes)?;
        self.finish(name, batch).await
    }

    pub(crate) async fn verify(&mut self, name: &str, hash: Option<&str>) -> Result<Answer> {
        let hash = Hash::read(&mut self.params, hash)?;
        let key = self.key(name).await?;
        let batch = match proofs(&self.params) {
            (true, false) => self.verify_signatures(&key, hash).await?,
            (false, true) => self.verify_hmacs(&key, hash).await?,
            (false, false) => return Err(DoorError::Missing("'signature' or 'hmac' to verify")),
            (true, true) => {
                let why = "give either signatures or HMACs, not both";
                return Err(DoorError::invalid("request", why));
            }
        };
        self.finish(name, batch).await
    }

    async fn verify_signatures(&mut self, key: &Key, hash: Hash) -> Result<Batch<'a>> {
        use batch_verify_request::item::Input;
        let scheme = Scheme::read(&mut self.params, key.algorithm(), hash)?;
        let mut room = room_for(self.visit.body.len());
        let buffer = &mut Buffer::new(&mut room);
        let (mut batch, mut items) = Batch::read(&mut self.params, Operation::Verify, |item| {
            let Versioned { version, bytes } =
                Versioned::read(item, "signature", scheme.base64, buffer)?;
            let input = Some(match scheme.read_input(item)? {
                Signed::Message(it) => Input::Message(it),
                Signed::Digest(it) => Input::Digest(it),
            });
            let signature = bytes.to_vec();
            Ok(unbound(
                version,
                batch_verify_request::Item { signature, input },
            ))
        })?;
        let requests = groups(&mut items).map(|(version, items)| v1::BatchVerifyRequest {
            any_salt_length: scheme.has_any_salt,
            key: key.name.clone(),
            version,
            scheme: scheme.of_node.into(),
            items,
            ..Default::default()
        });
        let outcomes = call!(
            self.batch_verify(BatchVerifyRequest: requests),
            batch_verify_response,
            valid
        );
        batch.record(&items, outcomes)?;
        Ok(batch)
    }

    async fn verify_hmacs(&mut self, key: &Key, hash: Hash) -> Result<Batch<'a>> {
        let vault_hash = vault_hash(key, hash).into();
        let mut room = room_for(self.visit.body.len());
        let buffer = &mut Buffer::new(&mut room);
        let (mut batch, mut items) = Batch::read(&mut self.params, Operation::Verify, |item| {
            let Versioned { version, bytes } = Versioned::read(item, "hmac", &STANDARD, buffer)?;
            let (message, mac) = (read_message(item)?, bytes.to_vec());
            Ok(unbound(
                version,
                batch_verify_mac_request::Item { message, mac },
            ))
        })?;
        let requests = groups(&mut items).map(|(version, items)| v1::BatchVerifyMacRequest {
            key: key.name.clone(),
            version,
            vault_hash,
            items,
            ..Default::default()
        });
        let outcomes = call!(
            self.batch_verify_mac(BatchVerifyMacRequest: requests),
            batch_verify_mac_response,
            valid
        );
        batch.record(&items, outcomes)?;
        Ok(batch)
    }
}

/// Whether the request has signatures, and whether it has HMACs.
pub(crate) fn proofs(params: &Params) -> (bool, bool) {
    let of = |it: &Params| (it.has("signature"), it.has("hmac"));
    let Some(elements) = params.peek("batch_input").and_then(RawJson::elements) else {
        return of(params);
    };
    let (elements, mut item) = (elements.take(BATCH_ITEMS_MAX), Params::default());
    let found = elements.filter_map(|it| item.refill(it).ok().map(|()| of(&item)));
    found.fold((false, false), |all, it| (all.0 || it.0, all.1 || it.1))
}

/// A key's own hash needs no special use, so it also works inside an HSM.
fn vault_hash(key: &Key, hash: Hash) -> VaultHash {
    match (key.algorithm(), hash) {
        (Algorithm::HmacSha256, Hash::Sha256)
        | (Algorithm::HmacSha384, Hash::Sha384)
        | (Algorithm::HmacSha512, Hash::Sha512) => VaultHash::Unspecified,
        (_, Hash::Sha224) => VaultHash::Sha224,
        (_, Hash::Sha256) => VaultHash::Sha256,
        (_, Hash::Sha384) => VaultHash::Sha384,
        (_, Hash::Sha512) => VaultHash::Sha512,
    }
}

fn read_message(item: &mut Params) -> Result<Vec<u8>> {
    let message = item.bytes("input", INPUT_BYTES_MAX)?;
    Ok(take(
        &mut *message.ok_or(DoorError::Missing("input for HMAC"))?,
    ))
}

fn unbound<T: Zeroize>(version: u32, input: T) -> (Terms<'static>, Zeroizing<T>) {
    let terms = Terms {
        version,
        ..Terms::default()
    };
    (terms, Zeroizing::new(input))
}

/// Moves the inputs out of the items, with the version of each group. The node wipes them.
fn groups<T: Default + Zeroize>(
    items: &mut [Item<'static, Zeroizing<T>>],
) -> impl Iterator<Item = (u32, Vec<T>)> {
    let groups = items.chunk_by_mut(|one, next| one.terms == next.terms);
    groups.map(|group| {
        let version = group[0].terms.version;
        (
            version,
            group.iter_mut().map(|it| take(&mut *it.input)).collect(),
        )
    })
}

fn valid<T>(_verified: T) -> Output {
    Output::Validity(true)
}
