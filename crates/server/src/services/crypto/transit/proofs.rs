//! Makes and verifies the signatures and codes of borrowed rows. A proof that was verified has no bytes.

use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::services::convert;
use crate::services::crypto::batches::read_items;
use crate::services::crypto::signatures::{input, scheme_of, vault_hash};
use crate::services::crypto::{CryptoApi, check_message, note_call};
use crate::uses::{Chosen, Codes, HmacAsVault, Named, Results, Signatures, Task};
use conclave_core::Direction;
use conclave_crypto::sign::Input;
use conclave_crypto::vault::HmacHash;
use conclave_door_kit::transit::{Method, Proof, SigningRow, SigningRows};
use conclave_proto::v1::SignatureScheme;
use tonic::Request;

/// An admitted call, in its turn.
struct Proving<'a> {
    node: &'a NodeContext,
    caller: &'a Caller,
    direction: Direction,
    /// For each group, the key with the version that it names.
    keys: Vec<Named>,
    groups: Vec<&'a [SigningRow<'a>]>,
}

impl CryptoApi {
    pub(super) async fn prove(
        &self,
        request: Request<SigningRows<'_>>,
        direction: Direction,
    ) -> Result<Results<Proof>, ServiceError> {
        note_call(&request);
        let (node, asked) = (&*self.0, *request.get_ref());
        let caller =
            &node.admit_call(request.extensions(), request.metadata(), asked.request_id)?;
        let _turn = self.begin_batch(caller, asked.rows.len()).await?;
        let name = node.key_name(caller, asked.key).await?;
        let named = |rows: &[SigningRow<'_>]| Named {
            name: name.clone(),
            version: convert::version(rows[0].version),
        };
        let call = Proving {
            node,
            caller,
            direction,
            keys: asked.groups().map(named).collect(),
            groups: asked.groups().collect(),
        };
        Ok(match asked.method {
            Method::Signature {
                scheme,
                of_digests,
                any_salt_length,
            } => call.signatures(scheme, of_digests, any_salt_length).await,
            Method::Mac(hash) => call.codes(vault_hash(hash.into())?).await,
        })
    }
}

impl<'a> Proving<'a> {
    async fn signatures(
        &self,
        scheme: SignatureScheme,
        of_digests: bool,
        any_salt: bool,
    ) -> Results<Proof> {
        let scheme = scheme_of(scheme.into());
        let kind = if of_digests {
            Input::Digest
        } else {
            Input::Message
        };
        let items = self.items(|bytes| input(self.caller, Some(kind(bytes))));
        let work = |group: usize, items| Signatures {
            key: &self.keys[group],
            scheme: &scheme,
            any_salt,
            task: self.task(items),
        };
        let answer = |made, (chosen, _): &(Chosen, _)| proof(made, chosen);
        self.node.run_items(self.caller, items, work, answer).await
    }

    /// Without a `hash`, the key's own counts.
    async fn codes(&self, hash: Option<HmacHash>) -> Results<Proof> {
        let items = self.items(|message| check_message(self.caller, message).map(|()| message));
        let Some(hash) = hash else {
            let work = |group: usize, items| Codes {
                key: &self.keys[group],
                task: self.task(items),
            };
            return self.node.run_items(self.caller, items, work, proof).await;
        };
        let verifies = self.direction == Direction::Process;
        let item = |(message, code)| (message, verifies.then_some(code));
        let work = |group: usize, items: Vec<_>| HmacAsVault {
            key: &self.keys[group],
            hash,
            items: items.into_iter().map(item).collect(),
        };
        let answer = |made, (chosen, _): &(Chosen, _)| proof(made, chosen);
        self.node.run_items(self.caller, items, work, answer).await
    }

    /// Each input with its proof, by group.
    fn items<M>(
        &self,
        read: impl Fn(&'a [u8]) -> Result<M, ServiceError>,
    ) -> Results<(usize, (M, &'a [u8]))> {
        let item = |group, row: &SigningRow<'a>| Ok((group, (read(row.input)?, row.proof)));
        read_items(&self.groups, |rows| rows, item)
    }

    fn task<M>(&self, items: Vec<(M, &'a [u8])>) -> Task<M, (M, &'a [u8])> {
        match self.direction {
            Direction::Protect => Task::Make(items.into_iter().map(|(input, _)| input).collect()),
            Direction::Process => Task::Verify(items),
        }
    }
}

fn proof(bytes: Vec<u8>, chosen: &Chosen) -> Proof {
    Proof {
        version: chosen.number.0,
        bytes,
    }
}
