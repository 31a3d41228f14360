//! The operations `encrypt`, `decrypt` and `datakey`.

use crate::batch::{Batch, Item, Operation, Outcomes, Terms};
use crate::buffer::{Buffer, room_for};
use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::key_view;
use crate::limits::{BINDING_BYTES_MAX, INPUT_BYTES_MAX};
use crate::output::Output;
use crate::params::{Bytes, Params};
use crate::versioned::Versioned;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::Answer;
use conclave_door_kit::transit::{Each, Encrypted, Row, Rows, Transit};
use conclave_proto::v1::{self, Key, Origin};
use futures::future::{BoxFuture, join};
use tonic::Request;

/// A plaintext or a ciphertext, with its associated data.
#[derive(Clone, Copy)]
pub(crate) struct Input<'b> {
    pub(crate) bytes: &'b [u8],
    pub(crate) aad: &'b [u8],
}

pub(crate) type Items<'b> = [Item<'b, Input<'b>>];

impl Exchange<'_> {
    pub(crate) async fn encrypt(&mut self, name: &str) -> Result<Answer> {
        let mut room = room_for(self.visit.body.len());
        let buffer = &mut Buffer::new(&mut room);
        let params = &mut self.params;
        check_padding(params)?;
        let is_convergent = params.flag("convergent_encryption")? == Some(true);
        // The type counts only if the key is missing.
        let algorithm = key_view::read_type(params);
        let default_version = params.number("key_version")?.unwrap_or(0);
        let (mut batch, mut items) = Batch::read(params, Operation::Encrypt, |item| {
            let version = item.number("key_version")?.unwrap_or(default_version);
            let Binding { context, aad } = Binding::read(item, buffer)?;
            let bytes = item.slice("plaintext", INPUT_BYTES_MAX, buffer)?;
            let bytes = bytes.ok_or(DoorError::Missing("plaintext to encrypt"))?;
            let terms = Terms {
                version,
                context,
                ..Terms::default()
            };
            Ok((terms, Input { bytes, aad }))
        })?;
        match self.encrypt_all(name, &rows(&items)).await {
            Err(DoorError::KeyNotFound) => {}
            outcomes => {
                batch.record(&items, outcomes)?;
                // Somebody may have created the key meanwhile, so that some groups are done.
                items.retain(|it| batch.lacks_key(it));
            }
        }
        if !items.is_empty() {
            if is_convergent && items.iter().any(|it| it.terms.context.is_empty()) {
                return Err(DoorError::Missing("context for convergent encryption"));
            }
            let algorithm = algorithm?;
            if !key_view::is_cipher(algorithm) && !key_view::is_rsa(algorithm) {
                return Err(DoorError::invalid("type", "such keys do not encrypt"));
            }
            let origin = if is_convergent {
                Origin::VaultConvergent
            } else {
                Origin::Unspecified
            };
            self.ensure_key(self.new_key(name, algorithm, origin))
                .await?;
            batch.record(&items, self.encrypt_all(name, &rows(&items)).await)?;
        }
        if is_convergent && batch.has_message() {
            return Err(DoorError::invalid(
                "convergent_encryption",
                "the key is not convergent",
            ));
        }
        self.finish(name, batch).await
    }

    pub(crate) async fn decrypt(&mut self, name: &str) -> Result<Answer> {
        let mut room = room_for(self.visit.body.len());
        let buffer = &mut Buffer::new(&mut room);
        let (mut batch, items) = Batch::read(&mut self.params, Operation::Decrypt, |item| {
            read_ciphertext(item, None, buffer)
        })?;
        let outcomes = self.open(name, &items, Output::Plaintext).await;
        batch.record(&items, outcomes)?;
        self.finish(name, batch).await
    }

    /// The two formats need a call each. These wait for the quorum together.
    pub(crate) async fn open<T>(
        &mut self,
        name: &str,
        items: &Items<'_>,
        output: fn(Bytes) -> T,
    ) -> Result<Vec<Result<T>>> {
        let all = rows(items);
        let (ours, foreign) = all.split_at(items.partition_point(|it| !it.terms.is_foreign));
        let ours = self.call(name, ours, |node, request| node.decrypt(request));
        let foreign = self.call(name, foreign, |node, request| node.decrypt_foreign(request));
        let (ours, foreign) = join(ours, foreign).await;
        let hide = DoorError::without_foreign_names;
        let all = ours
            .map_err(hide)?
            .into_iter()
            .chain(foreign.map_err(hide)?);
        Ok(all.map(|it| it.map(output).map_err(hide)).collect())
    }

    pub(crate) async fn data_key(&mut self, name: &str, with_plaintext: bool) -> Result<Answer> {
        let mut room = room_for(self.visit.body.len());
        let binding = Binding::read(&mut self.params, &mut Buffer::new(&mut room))?;
        let bits = self.params.number("bits")?.unwrap_or(256);
        if ![128, 256, 512].contains(&bits) {
            return Err(DoorError::invalid("bit length", "choose 128, 256 or 512"));
        }
        let version = match self.params.number("key_version")? {
            None | Some(0) => 0,
            Some(asked) => key_view::encrypting_version(&self.key(name).await?, asked)?,
        };
        let request = v1::GenerateDataKeyRequest {
            request_id: self.next_request_id(),
            key: name.to_owned(),
            length: bits / 8,
            as_vault: Some(v1::AsVault {
                context: binding.context.to_vec(),
            }),
            aad: binding.aad.to_vec(),
            without_plaintext: !with_plaintext && version == 0,
            ..Default::default()
        };
        let made = match self.crypto.generate_data_key(self.request(request)).await {
            Ok(made) => made.into_inner(),
            Err(status) => return Err(self.explain(name, status.into()).await),
        };
        let plaintext = Bytes::new(made.plaintext);
        // The node's call knows only the primary version.
        let wrapped = if version == 0 {
            Output::Ciphertext(Encrypted {
                version: made.version,
                ciphertext: made.ciphertext,
            })
        } else {
            let row = Row {
                version,
                context: binding.context,
                input: &plaintext,
                aad: binding.aad,
            };
            let outcome = self.encrypt_all(name, &[row]).await?.pop();
            outcome.ok_or(DoorError::NoResult)??
        };
        let plaintext = Output::Plaintext(plaintext);
        Ok(self.answer_with(&|out| {
            out.raw("{");
            wrapped.write(out);
            if with_plaintext {
                out.raw(",");
                plaintext.write(out);
            }
            out.raw("}");
        }))
    }

    pub(crate) async fn encrypt_all(&mut self, name: &str, rows: &[Row<'_>]) -> Outcomes {
        let made = self.call(name, rows, |node, request| node.encrypt(request));
        made.await.map(ciphertexts)
    }
}

impl<'a> Exchange<'a> {
    /// Makes one call for all rows, or none if there are no rows.
    pub(crate) fn call<'r, T>(
        &mut self,
        key: &'r str,
        rows: &'r [Row<'r>],
        method: Method<T>,
    ) -> impl Future<Output = Result<Vec<Result<T>>>> + use<'a, 'r, T> {
        let request_id = (!rows.is_empty()).then(|| self.next_request_id());
        let (node, caller) = (self.transit, &self.visit.caller);
        async move {
            let results = match &request_id {
                Some(request_id) => {
                    method(
                        node,
                        caller.request(Rows {
                            request_id,
                            key,
                            rows,
                        }),
                    )
                    .await?
                }
                None => Vec::new(),
            };
            let results = results.into_iter();
            Ok(results.map(|it| it.map_err(DoorError::from)).collect())
        }
    }
}

type Method<T> = for<'r> fn(&'r dyn Transit, Request<Rows<'r>>) -> BoxFuture<'r, Each<T>>;

pub(crate) fn ciphertexts(made: Vec<Result<Encrypted>>) -> Vec<Result<Output>> {
    made.into_iter()
        .map(|it| it.map(Output::Ciphertext))
        .collect()
}

pub(crate) fn rows<'b>(items: &Items<'b>) -> Vec<Row<'b>> {
    items.iter().map(row).collect()
}

pub(crate) fn row<'b>(item: &Item<'b, Input<'b>>) -> Row<'b> {
    Row {
        version: item.terms.version,
        context: item.terms.context,
        input: item.input.bytes,
        aad: item.input.aad,
    }
}

/// Unlike `&[]`, it has an address in mapped memory. With AVX-512, `memcmp` is many times slower without one, even for no bytes.
const NOTHING: &[u8] = b" ".split_at(0).0;

/// What a ciphertext is bound to.
struct Binding<'b> {
    context: &'b [u8],
    aad: &'b [u8],
}

impl<'b> Binding<'b> {
    fn read(params: &mut Params, buffer: &mut Buffer<'b>) -> Result<Self> {
        params.refuse_text("nonce", "nonces of the caller: the node chooses them")?;
        check_padding(params)?;
        let mut read = |name| {
            params
                .slice(name, BINDING_BYTES_MAX, buffer)
                .map(|it| it.unwrap_or(NOTHING))
        };
        Ok(Self {
            context: read("context")?,
            aad: read("associated_data")?,
        })
    }
}

fn check_padding(params: &mut Params) -> Result<()> {
    for name in [
        "padding_scheme",
        "encrypt_padding_scheme",
        "decrypt_padding_scheme",
    ] {
        if params.borrowed(name)?.is_some_and(|it| &*it != "oaep") {
            return Err(DoorError::NotOffered(
                "this padding_scheme: RSA keys encrypt and decrypt only with oaep",
            ));
        }
    }
    Ok(())
}

/// If `key` is given, our message must belong to it.
pub(crate) fn read_ciphertext<'b>(
    params: &mut Params,
    key: Option<&Key>,
    buffer: &mut Buffer<'b>,
) -> Result<(Terms<'b>, Input<'b>)> {
    let read = Versioned::read(params, "ciphertext", &STANDARD, buffer)?;
    let is_message = read.is_message();
    if is_message && key.is_some_and(|it| !read.names_key(&it.key_id)) {
        return Err(DoorError::OtherKey);
    }
    let Binding { context, aad } = Binding::read(params, buffer)?;
    let terms = Terms {
        is_foreign: !is_message,
        new_version: 0,
        version: read.version,
        context,
    };
    let bytes = read.bytes;
    Ok((terms, Input { bytes, aad }))
}
