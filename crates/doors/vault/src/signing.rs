//! The operations `sign`, `hmac` and `verify`. Each reads the key first, because the meaning of Vault's parameters depends on the
//! algorithm. The calls then use the key's own name, so an alias that moves meanwhile does no harm.

use crate::batch::{Batch, Item, Operation, Outcomes, Terms};
use crate::buffer::{Buffer, room_for, room_with};
use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::hash::{DIGEST_BYTES_MAX, Hash};
use crate::limits::{BATCH_ITEMS_MAX, INPUT_BYTES_MAX};
use crate::output::Output;
use crate::params::Params;
use crate::scheme::Scheme;
use crate::versioned::Versioned;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::json::RawJson;
use conclave_door_kit::transit::{Each, Method, Proof, SigningRow, SigningRows, Transit};
use conclave_door_kit::{Answer, Wiped};
use conclave_proto::v1::{Algorithm, Key, VaultHash};
use futures::future::BoxFuture;
use tonic::Request;

type Items<'b> = [Item<'static, SigningRow<'b>>];
type Call<T> = for<'r> fn(&'r dyn Transit, Request<SigningRows<'r>>) -> BoxFuture<'r, Each<T>>;

const SIGN: Call<Proof> = |node, request| node.sign(request);
const VERIFY: Call<()> = |node, request| node.verify(request);

impl<'a> Exchange<'a> {
    pub(crate) async fn sign(&mut self, name: &str, hash: Option<&str>) -> Result<Answer> {
        let hash = Hash::read(&mut self.params, hash)?;
        let key = self.key(name).await?;
        let scheme = Scheme::read(&mut self.params, key.algorithm(), hash)?;
        let version = self.params.number("key_version")?.unwrap_or(0);
        let mut room = room_with_digests(&self.visit.body);
        let buffer = &mut Buffer::new(&mut room);
        let (mut batch, items) = Batch::read(&mut self.params, Operation::Sign, |item| {
            let version = item.number("key_version")?.unwrap_or(version);
            Ok(row(version, scheme.read_input(item, buffer)?, &[]))
        })?;
        let output = |made| Output::Signature(made, scheme.base64);
        let outcomes = self.ask(SIGN, &key, scheme.method, &items, output).await;
        batch.record(&items, outcomes)?;
        self.finish(name, batch).await
    }

    pub(crate) async fn hmac(&mut self, name: &str, hash: Option<&str>) -> Result<Answer> {
        let hash = Hash::read(&mut self.params, hash)?;
        let key = self.key(name).await?;
        let version = self.params.number("key_version")?.unwrap_or(0);
        let mut room = room_for(self.visit.body.len());
        let buffer = &mut Buffer::new(&mut room);
        let (mut batch, items) = Batch::read(&mut self.params, Operation::Sign, |item| {
            let version = item.number("key_version")?.unwrap_or(version);
            Ok(row(version, read_message(item, buffer)?, &[]))
        })?;
        let outcomes = self.ask(SIGN, &key, mac(&key, hash), &items, Output::Hmac);
        batch.record(&items, outcomes.await)?;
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
        let scheme = Scheme::read(&mut self.params, key.algorithm(), hash)?;
        let mut room = room_with_digests(&self.visit.body);
        let buffer = &mut Buffer::new(&mut room);
        let (mut batch, items) = Batch::read(&mut self.params, Operation::Verify, |item| {
            let Versioned { version, bytes } =
                Versioned::read(item, "signature", scheme.base64, buffer)?;
            Ok(row(version, scheme.read_input(item, buffer)?, bytes))
        })?;
        let outcomes = self.ask(VERIFY, key, scheme.method, &items, valid).await;
        batch.record(&items, outcomes)?;
        Ok(batch)
    }

    async fn verify_hmacs(&mut self, key: &Key, hash: Hash) -> Result<Batch<'a>> {
        let mut room = room_for(self.visit.body.len());
        let buffer = &mut Buffer::new(&mut room);
        let (mut batch, items) = Batch::read(&mut self.params, Operation::Verify, |item| {
            let Versioned { version, bytes } = Versioned::read(item, "hmac", &STANDARD, buffer)?;
            Ok(row(version, read_message(item, buffer)?, bytes))
        })?;
        let outcomes = self.ask(VERIFY, key, mac(key, hash), &items, valid).await;
        batch.record(&items, outcomes)?;
        Ok(batch)
    }

    /// Makes one call for all items, or none if there are no items.
    async fn ask<T>(
        &mut self,
        call: Call<T>,
        key: &Key,
        method: Method,
        items: &Items<'_>,
        output: impl Fn(T) -> Output,
    ) -> Outcomes {
        if items.is_empty() {
            return Ok(Vec::new());
        }
        let rows: Vec<_> = items.iter().map(|item| item.input).collect();
        let asked = SigningRows {
            request_id: &self.next_request_id(),
            key: &key.name,
            method,
            rows: &rows,
        };
        let results = call(self.transit, self.request(asked)).await?.into_iter();
        Ok(results.map(|result| Ok(output(result?))).collect())
    }
}

/// A digest may be longer than its input, so each item gets room for one.
fn room_with_digests(body: &[u8]) -> Wiped {
    let items = (body.len() / r#"{"input":0}"#.len()).clamp(1, BATCH_ITEMS_MAX);
    room_with(body.len(), items * DIGEST_BYTES_MAX)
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
fn mac(key: &Key, hash: Hash) -> Method {
    Method::Mac(match (key.algorithm(), hash) {
        (Algorithm::HmacSha256, Hash::Sha256)
        | (Algorithm::HmacSha384, Hash::Sha384)
        | (Algorithm::HmacSha512, Hash::Sha512) => VaultHash::Unspecified,
        (_, Hash::Sha224) => VaultHash::Sha224,
        (_, Hash::Sha256) => VaultHash::Sha256,
        (_, Hash::Sha384) => VaultHash::Sha384,
        (_, Hash::Sha512) => VaultHash::Sha512,
    })
}

fn read_message<'b>(item: &mut Params, buffer: &mut Buffer<'b>) -> Result<&'b [u8]> {
    let message = item.slice("input", INPUT_BYTES_MAX, buffer)?;
    message.ok_or(DoorError::Missing("input for HMAC"))
}

fn row<'b>(version: u32, input: &'b [u8], proof: &'b [u8]) -> (Terms<'static>, SigningRow<'b>) {
    let terms = Terms {
        version,
        ..Terms::default()
    };
    let row = SigningRow {
        version,
        input,
        proof,
    };
    (terms, row)
}

fn valid((): ()) -> Output {
    Output::Validity(true)
}
