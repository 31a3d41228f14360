//! Makes and verifies signatures and message authentication codes.

use super::batches::{batch_calls, each, in_all_or_none, only, read_items};
use super::{CryptoApi, check_message};
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::limits::{BATCH_ITEMS_MAX, OTHER_VERSIONS_MAX};
use crate::services::convert;
use crate::uses::{Chosen, Codes, HmacAsVault, Named, Results, Signatures, Task};
use conclave_core::Algorithm;
use conclave_crypto::sign::{Input, Scheme};
use conclave_crypto::vault::HmacHash;
use conclave_proto::v1 as wire;
use wire::batch_sign_request::item::Input as ToSign;
use wire::batch_verify_request::item::Input as ToVerify;
use zeroize::Zeroizing;

pub(super) fn input<'a>(
    caller: &Caller,
    given: Option<Input<'a>>,
) -> Result<Input<'a>, ServiceError> {
    if let Some(Input::Message(message)) = given {
        check_message(caller, message)?;
    }
    let rule = "a message or a digest of it must be given";
    given.ok_or_else(|| ServiceError::invalid("input", rule))
}

pub(super) fn scheme_of(asked: i32) -> impl Fn(Algorithm) -> Result<Scheme, ServiceError> {
    move |algorithm| convert::scheme(asked, algorithm)
}

pub(super) fn vault_hash(value: i32) -> Result<Option<HmacHash>, ServiceError> {
    Ok(
        match value
            .try_into()
            .map_err(|_| convert::unknown("vault_hash"))?
        {
            wire::VaultHash::Unspecified => None,
            wire::VaultHash::Sha224 => Some(HmacHash::Sha224),
            wire::VaultHash::Sha256 => Some(HmacHash::Sha256),
            wire::VaultHash::Sha384 => Some(HmacHash::Sha384),
            wire::VaultHash::Sha512 => Some(HmacHash::Sha512),
        },
    )
}

batch_calls! {
    batch_sign(BatchSignRequest) -> BatchSignResponse, batch_sign_response: sign_items;
    batch_verify(BatchVerifyRequest) -> BatchVerifyResponse, batch_verify_response: verify_items;
    batch_generate_mac(BatchGenerateMacRequest) -> BatchGenerateMacResponse, batch_generate_mac_response: generate_macs;
    batch_verify_mac(BatchVerifyMacRequest) -> BatchVerifyMacResponse, batch_verify_mac_response: verify_macs;
}

impl CryptoApi {
    pub(super) async fn sign(
        &self,
        caller: &Caller,
        asked: wire::SignRequest,
    ) -> Result<wire::SignResponse, ServiceError> {
        use wire::sign_request::Input;
        let input = asked.input.map(|input| match input {
            Input::Message(message) => ToSign::Message(message),
            Input::Digest(digest) => ToSign::Digest(digest),
        });
        let mut batch = Zeroizing::new([wire::BatchSignRequest {
            key: asked.key,
            version: asked.version,
            scheme: asked.scheme,
            items: vec![wire::batch_sign_request::Item { input }],
            ..Default::default()
        }]);
        only(self.sign_items(caller, &mut *batch).await?)
    }

    async fn sign_items(
        &self,
        caller: &Caller,
        groups: &mut [wire::BatchSignRequest],
    ) -> Result<Results<wire::SignResponse>, ServiceError> {
        let mut terms = Vec::with_capacity(groups.len());
        for it in &*groups {
            terms.push((
                self.named(caller, &it.key, it.version).await?,
                scheme_of(it.scheme),
            ));
        }
        let items = read_items(
            groups,
            |it| &it.items,
            |group, it| {
                let given = it.input.as_ref().map(|it| match it {
                    ToSign::Message(message) => Input::Message(message),
                    ToSign::Digest(digest) => Input::Digest(digest),
                });
                Ok((group, input(caller, given)?))
            },
        );
        let sign = |group: usize, inputs| Signatures {
            key: &terms[group].0,
            scheme: &terms[group].1,
            any_salt: false,
            task: Task::Make(inputs),
        };
        let answer = |signature, (chosen, scheme): &(Chosen, Scheme)| wire::SignResponse {
            signature,
            key: chosen.name.to_string(),
            key_id: chosen.id.as_bytes().to_vec(),
            version: chosen.number.0,
            scheme: convert::wire_scheme(*scheme).into(),
        };
        Ok(self.0.run_items(caller, items, sign, answer).await)
    }

    pub(super) async fn verify(
        &self,
        caller: &Caller,
        asked: wire::VerifyRequest,
    ) -> Result<wire::VerifyResponse, ServiceError> {
        use wire::verify_request::Input;
        let input = asked.input.map(|input| match input {
            Input::Message(message) => ToVerify::Message(message),
            Input::Digest(digest) => ToVerify::Digest(digest),
        });
        let item = wire::batch_verify_request::Item {
            input,
            signature: asked.signature,
        };
        let mut batch = Zeroizing::new([wire::BatchVerifyRequest {
            key: asked.key,
            version: asked.version,
            scheme: asked.scheme,
            any_salt_length: asked.any_salt_length,
            items: vec![item],
            ..Default::default()
        }]);
        only(self.verify_items(caller, &mut *batch).await?)
    }

    async fn verify_items(
        &self,
        caller: &Caller,
        groups: &mut [wire::BatchVerifyRequest],
    ) -> Result<Results<wire::VerifyResponse>, ServiceError> {
        let (groups, mut terms) = (&*groups, Vec::new());
        for it in groups {
            terms.push((
                self.named(caller, &it.key, it.version).await?,
                scheme_of(it.scheme),
            ));
        }
        let items = read_items(
            groups,
            |it| &it.items,
            |group, it| {
                let given = it.input.as_ref().map(|it| match it {
                    ToVerify::Message(message) => Input::Message(message),
                    ToVerify::Digest(digest) => Input::Digest(digest),
                });
                Ok((group, (input(caller, given)?, &*it.signature)))
            },
        );
        let verify = |group: usize, items| Signatures {
            key: &terms[group].0,
            scheme: &terms[group].1,
            any_salt: groups[group].any_salt_length,
            task: Task::Verify(items),
        };
        let answer = |_, (chosen, _): &(Chosen, Scheme)| wire::VerifyResponse {
            key: chosen.name.to_string(),
            key_id: chosen.id.as_bytes().to_vec(),
            version: chosen.number.0,
        };
        Ok(self.0.run_items(caller, items, verify, answer).await)
    }

    pub(super) async fn generate_mac(
        &self,
        caller: &Caller,
        asked: wire::GenerateMacRequest,
    ) -> Result<wire::GenerateMacResponse, ServiceError> {
        let message = asked.message;
        let mut batch = Zeroizing::new([wire::BatchGenerateMacRequest {
            key: asked.key,
            version: asked.version,
            items: vec![wire::batch_generate_mac_request::Item { message }],
            ..Default::default()
        }]);
        only(self.generate_macs(caller, &mut *batch).await?)
    }

    async fn generate_macs(
        &self,
        caller: &Caller,
        groups: &mut [wire::BatchGenerateMacRequest],
    ) -> Result<Results<wire::GenerateMacResponse>, ServiceError> {
        let (mut keys, mut hashes) = (Vec::new(), Vec::new());
        for it in &*groups {
            keys.push(self.named(caller, &it.key, it.version).await?);
            hashes.push(vault_hash(it.vault_hash)?);
        }
        let items = read_items(
            groups,
            |it| &it.items,
            |group, it| {
                check_message(caller, &it.message)?;
                Ok((group, &*it.message))
            },
        );
        let answer = |mac, chosen: &Chosen| wire::GenerateMacResponse {
            mac,
            key: chosen.name.to_string(),
            key_id: chosen.id.as_bytes().to_vec(),
            version: chosen.number.0,
            other_versions: Vec::new(),
        };
        if let Some(hashes) = in_all_or_none("vault_hash", hashes)? {
            let make = |group: usize, messages: Vec<_>| HmacAsVault {
                key: &keys[group],
                hash: hashes[group],
                items: messages.into_iter().map(|it| (it, None)).collect(),
            };
            return Ok(self
                .0
                .run_items(caller, items, make, |mac, (chosen, _)| answer(mac, chosen))
                .await);
        }
        let others = self.other_versions(caller, groups, &keys)?;
        // The codes of other versions follow all items. `owners` has the item of each.
        let (mut owners, mut more) = (Vec::new(), Vec::new());
        for (owner, item) in items.iter().enumerate() {
            if let Ok((group, message)) = item {
                for other in 0..others[*group].len() {
                    owners.push(owner);
                    more.push(Ok(((*group, Some(other)), *message)));
                }
            }
        }
        let count = items.len();
        let named = |(group, message)| ((group, None), message);
        let all = items.into_iter().map(|item| item.map(named)).chain(more);
        let make = |(group, other): (usize, Option<usize>), messages| Codes {
            key: other.map_or(&keys[group], |other| &others[group][other]),
            task: Task::Make(messages),
        };
        let mut codes = self.0.run_items(caller, all.collect(), make, answer).await;
        for (owner, other) in owners.into_iter().zip(codes.split_off(count)) {
            if let (Ok(code), Ok(other)) = (&mut codes[owner], other) {
                code.other_versions.push(other);
            }
        }
        Ok(codes)
    }

    /// For each group, the versions that `all_versions` adds.
    fn other_versions(
        &self,
        caller: &Caller,
        groups: &[wire::BatchGenerateMacRequest],
        keys: &[Named],
    ) -> Result<Vec<Vec<Named>>, ServiceError> {
        let items: usize = groups.iter().map(|group| group.items.len()).sum();
        let room = (BATCH_ITEMS_MAX / items.max(1)).saturating_sub(1);
        let max = room.min(OTHER_VERSIONS_MAX);
        let of_group = |(group, key): (&wire::BatchGenerateMacRequest, &Named)| {
            if !group.all_versions {
                return Ok(Vec::new());
            }
            let replica = self.0.replica.get()?;
            Ok(replica.with_state(|state| key.other_mac_versions(state, caller, max)))
        };
        groups.iter().zip(keys).map(of_group).collect()
    }

    pub(super) async fn verify_mac(
        &self,
        caller: &Caller,
        asked: wire::VerifyMacRequest,
    ) -> Result<wire::VerifyMacResponse, ServiceError> {
        let item = wire::batch_verify_mac_request::Item {
            message: asked.message,
            mac: asked.mac,
        };
        let mut batch = Zeroizing::new([wire::BatchVerifyMacRequest {
            key: asked.key,
            version: asked.version,
            items: vec![item],
            ..Default::default()
        }]);
        only(self.verify_macs(caller, &mut *batch).await?)
    }

    async fn verify_macs(
        &self,
        caller: &Caller,
        groups: &mut [wire::BatchVerifyMacRequest],
    ) -> Result<Results<wire::VerifyMacResponse>, ServiceError> {
        let (mut keys, mut hashes) = (Vec::new(), Vec::new());
        for it in &*groups {
            keys.push(self.named(caller, &it.key, it.version).await?);
            hashes.push(vault_hash(it.vault_hash)?);
        }
        let items = read_items(
            groups,
            |it| &it.items,
            |group, it| {
                check_message(caller, &it.message)?;
                Ok((group, (&*it.message, &*it.mac)))
            },
        );
        let verify = |group: usize, items| Codes {
            key: &keys[group],
            task: Task::Verify(items),
        };
        let answer = |_, chosen: &Chosen| wire::VerifyMacResponse {
            key: chosen.name.to_string(),
            key_id: chosen.id.as_bytes().to_vec(),
            version: chosen.number.0,
        };
        if let Some(hashes) = in_all_or_none("vault_hash", hashes)? {
            let verify = |group: usize, items: Vec<_>| HmacAsVault {
                key: &keys[group],
                hash: hashes[group],
                items: items
                    .into_iter()
                    .map(|(it, code)| (it, Some(code)))
                    .collect(),
            };
            return Ok(self
                .0
                .run_items(caller, items, verify, |made, (chosen, _)| {
                    answer(made, chosen)
                })
                .await);
        }
        Ok(self.0.run_items(caller, items, verify, answer).await)
    }
}
