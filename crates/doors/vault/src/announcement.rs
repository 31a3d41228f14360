//! Tells the node which use follows a read of the key, so that a refusal has its audit record.

use crate::error::DoorError;
use crate::exchange::Exchange;
use crate::limits::{BATCH_ITEMS_MAX, BINDING_BYTES_MAX};
use crate::params::Params;
use crate::route::Action;
use crate::signing::proofs;
use conclave_door_kit::attempt::{self, Cause, Context, Use};
use conclave_door_kit::json::RawJson;
use conclave_proto::{AuditOperation, VAULT_CONTEXT};
use sha2::{Digest as _, Sha256};

impl Exchange<'_> {
    pub(crate) fn announce(&self, operation: AuditOperation, name: &str) {
        let coming = Use {
            is_as_vault: true,
            request_id: self.visit.request_id.into(),
            ..Use::new(operation, name)
        };
        attempt::announce(&self.visit.caller, coming);
    }
}

/// `None` if the action is no use, or asks for the use at once.
pub(crate) fn use_after_read(action: Action<'_>, params: &Params) -> Option<AuditOperation> {
    match action {
        Action::Rewrap => Some(AuditOperation::ReEncrypt),
        Action::DataKey { .. } => Some(AuditOperation::GenerateDataKey),
        Action::Hmac { .. } => Some(AuditOperation::GenerateMac),
        Action::Sign { .. } | Action::Csr => Some(AuditOperation::Sign),
        Action::Verify { .. } if proofs(params) == (false, true) => Some(AuditOperation::VerifyMac),
        Action::Verify { .. } => Some(AuditOperation::Verify),
        Action::Encrypt
        | Action::Decrypt
        | Action::Create
        | Action::Read
        | Action::Delete
        | Action::Rotate
        | Action::Configure
        | Action::Trim
        | Action::Import
        | Action::ImportVersion
        | Action::ExportPublic { .. } => None,
    }
}

/// Adds the items of a request that has failed.
pub(crate) fn complete(coming: &mut Use, body: &[u8], error: &DoorError) {
    coming.cause = matches!(error, DoorError::OtherKey).then_some(Cause::OtherKey);
    let Ok(params) = Params::of_body(body) else {
        return;
    };
    let is_bound =
        [AuditOperation::ReEncrypt, AuditOperation::GenerateDataKey].contains(&coming.operation);
    let context_of = |mut item: Params| -> Context {
        let context = item.bytes("context", BINDING_BYTES_MAX).ok().flatten();
        context
            .filter(|_| is_bound)
            .map_or_default(|context| hashed(&context))
    };
    coming.contexts = match params.peek("batch_input").and_then(RawJson::elements) {
        Some(items) => items
            .take(BATCH_ITEMS_MAX)
            .flat_map(Params::new)
            .map(context_of)
            .collect(),
        None => vec![context_of(params)],
    };
}

/// The encryption context of a message that is bound to Vault's context.
fn hashed(context: &[u8]) -> Context {
    let pair = || {
        (
            VAULT_CONTEXT.to_owned(),
            hex::encode(Sha256::digest(context)),
        )
    };
    (!context.is_empty()).then(pair).into_iter().collect()
}
