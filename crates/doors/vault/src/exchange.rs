//! One request of a caller with a credential or a token, and the calls that the door makes for it. The modules `keys`, `encryption`, `signing`
//! and others add the operations.

use crate::error::{DoorError, Result};
use crate::limits::UPDATE_ATTEMPTS_MAX;
use crate::params::Params;
use crate::{key_view, reply};
use conclave_door_kit::json::Writer;
use conclave_door_kit::transit::Transit;
use conclave_door_kit::{Answer, Crypto, Holder, Keys, Visit};
use conclave_proto::Reason;
use conclave_proto::v1::{GetKeyRequest, Key, UpdateKeyRequest};
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use tonic::Request;

pub(crate) struct Exchange<'a> {
    pub(crate) crypto: &'a Crypto,
    pub(crate) transit: &'a dyn Transit,
    pub(crate) keys: &'a Keys,
    pub(crate) visit: &'a Visit,
    pub(crate) holder: &'a Holder,
    pub(crate) params: Params<'a>,
    /// The key's name in Vault. Empty if the path has none.
    pub(crate) name_in_path: &'a str,
    pub(crate) warnings: Vec<String>,
    request_ids_used: u32,
}

impl<'a> Exchange<'a> {
    pub(crate) fn begin(
        crypto: &'a Crypto,
        transit: &'a dyn Transit,
        keys: &'a Keys,
        visit: &'a Visit,
    ) -> Result<Self> {
        let holder = visit.holder.as_ref().ok_or(DoorError::Denied)?;
        if visit.node.is_sealed {
            return Err(DoorError::Sealed);
        }
        Ok(Self {
            crypto,
            transit,
            keys,
            visit,
            holder,
            params: Params::of_body(&visit.body)?,
            name_in_path: "",
            warnings: Vec::new(),
            request_ids_used: 0,
        })
    }

    /// The first id is the id in the answer, so that the caller can find the audit record.
    pub(crate) fn next_request_id(&mut self) -> Vec<u8> {
        let (first, number) = (self.visit.request_id, self.request_ids_used);
        self.request_ids_used += 1;
        if number == 0 {
            return first.to_vec();
        }
        let hash = Sha256::new_with_prefix(first).chain_update(number.to_be_bytes());
        hash.finalize()[..first.len()].to_vec()
    }

    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        self.visit.caller.request(message)
    }

    /// For a use or a change. A deleted key is not found.
    pub(crate) async fn key(&mut self, name: &str) -> Result<Key> {
        match self.key_even_if_deleted(name).await {
            Ok(key) if !key_view::is_deleted(&key) => Ok(key),
            Ok(_) | Err(DoorError::KeyNotFound) => self.shown_key(name).await,
            Err(error) => Err(error),
        }
    }

    /// Like [`Self::key`], for a caller who takes what is stopped or gone for an acknowledgement. So this waits for the regions.
    pub(crate) async fn shown_key(&mut self, name: &str) -> Result<Key> {
        let key = self.get_key(name, false).await?;
        Some(key)
            .filter(|it| !key_view::is_deleted(it))
            .ok_or(DoorError::KeyNotFound)
    }

    pub(crate) async fn key_even_if_deleted(&mut self, name: &str) -> Result<Key> {
        self.get_key(name, true).await
    }

    /// Reads the key, and makes the changes of `plan` together, if the key is still the same. Returns when they hold everywhere, also
    /// if none was left.
    pub(crate) async fn update(
        &mut self,
        name: &str,
        mut plan: impl FnMut(&Key) -> Result<UpdateKeyRequest> + Send,
    ) -> Result<Key> {
        let mut attempts = 1..UPDATE_ATTEMPTS_MAX;
        loop {
            let key = self.key(name).await?;
            match self.update_as_read(name, &key, plan(&key)?).await {
                Err(error) if error.has_reason(Reason::KeyChanged) && attempts.next().is_some() => {
                }
                updated => return updated,
            }
        }
    }

    pub(crate) async fn update_as_read(
        &mut self,
        name: &str,
        key: &Key,
        changes: UpdateKeyRequest,
    ) -> Result<Key> {
        let request = UpdateKeyRequest {
            request_id: self.next_request_id(),
            name: name.to_owned(),
            expected_key_id: key.key_id.clone(),
            expected_revision: key.revision,
            ..changes
        };
        Ok(self
            .keys
            .update_key(self.request(request))
            .await?
            .into_inner())
    }

    async fn get_key(&mut self, name: &str, without_waiting: bool) -> Result<Key> {
        let request = self.request(GetKeyRequest {
            name: name.to_owned(),
            without_waiting,
            ..Default::default()
        });
        Ok(self.keys.get_key(request).await?.into_inner())
    }

    /// For operations whose calls name no keyring, so that the node cannot check the mount.
    pub(crate) fn check_scope(&self, mount: &str) -> Result<()> {
        match &self.holder.keyring {
            Some(keyring) if keyring != keyring_of(mount) => Err(DoorError::Denied),
            Some(_) | None => Ok(()),
        }
    }

    pub(crate) fn answer(&mut self, data: &impl Serialize) -> Answer {
        self.answer_with(&|out| out.value(data))
    }

    /// `data` writes one value.
    pub(crate) fn answer_with(&mut self, data: &dyn Fn(&mut Writer)) -> Answer {
        self.warn_of_ignored();
        reply::data(self.visit.request_id, data, &self.warnings)
    }

    pub(crate) fn warn_of_ignored(&mut self) {
        let ignored = self.params.ignored().join(" ");
        if !ignored.is_empty() {
            let warning = format!("Endpoint ignored these unrecognized parameters: [{ignored}]");
            self.warnings.push(warning);
        }
    }
}

/// Of a mount, or of a key's name.
pub(crate) fn keyring_of(path: &str) -> &str {
    path.split('/').next().unwrap_or_default()
}
