//! Decides whether this node's audit key may still sign, and signs the succession (docs/adr/0069).

use super::{GOOD_ORIGIN, Unsealed, origin};
use crate::error::ServiceError;
use conclave_core::{AuditTree, SetId, State};
use conclave_crypto::{SecretBytes, audit, backup_identity, succession};

/// The audit log and its keys, read at the same moment.
pub(crate) struct LogToSign {
    pub(crate) tree: AuditTree,
    /// Empty before the ceremony.
    pub(crate) verifier_key: String,
    /// Not signed yet. Empty unless the cluster requires signatures.
    pub(crate) succession: String,
    has_handovers: bool,
}

impl LogToSign {
    pub(crate) fn of(state: &State) -> Self {
        let key = state.custody().map(|it| it.audit_verifier_key.clone());
        Self {
            tree: state.audit().clone(),
            verifier_key: key.unwrap_or_default(),
            succession: state.custodians().audit_succession().unwrap_or_default(),
            has_handovers: state.custodians().has_signed_handovers(),
        }
    }
}

impl Unsealed {
    /// Fails if a handover has retired this node's audit key, because verifiers would refuse its checkpoint of `log`.
    pub(crate) fn check_audit_key(&self, log: &LogToSign) -> Result<(), ServiceError> {
        let own = || audit::verifier_key(&self.audit_seed, &origin(self.cluster));
        if log.has_handovers && own().expect(GOOD_ORIGIN) != log.verifier_key {
            return Err(ServiceError::AuditKeyRetired);
        }
        Ok(())
    }

    /// They change with the audit key, so an intruder opens no backup from after the replacement of the secrets.
    pub(crate) fn backup_identities(&self, sets: &[SetId]) -> SecretBytes {
        backup_identity::identities(&self.audit_seed, sets)
    }

    /// The succession to send beside a checkpoint of `log`. Fails like [`Unsealed::check_audit_key`].
    pub(crate) fn succession(&self, log: &LogToSign) -> Result<String, ServiceError> {
        self.check_audit_key(log)?;
        if !log.has_handovers {
            return Ok(log.succession.clone());
        }
        Ok(succession::sign(&self.audit_seed, &log.succession))
    }
}
