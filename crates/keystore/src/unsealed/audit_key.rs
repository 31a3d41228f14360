//! Decides whether this node's audit key may still sign, and signs the succession (docs/adr/0069).

use super::{GOOD_ORIGIN, Unsealed, origin};
use crate::error::KeystoreError;
use conclave_core::{AuditTree, State};
use conclave_crypto::{audit, succession};

/// The audit log and its keys, read at the same moment.
pub struct LogToSign {
    pub tree: AuditTree,
    /// Empty before the ceremony.
    pub verifier_key: String,
    /// Not signed yet. Empty unless the cluster requires signatures.
    pub succession: String,
    has_handovers: bool,
}

impl LogToSign {
    pub fn of(state: &State) -> Self {
        let key = state
            .custody()
            .map(|custody| custody.audit_verifier_key.clone());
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
    pub fn check_audit_key(&self, log: &LogToSign) -> Result<(), KeystoreError> {
        let own = || audit::verifier_key(&self.audit_seed, &origin(self.cluster));
        if log.has_handovers && own().expect(GOOD_ORIGIN) != log.verifier_key {
            return Err(KeystoreError::AuditKeyRetired);
        }
        Ok(())
    }

    /// The succession to send beside a checkpoint of `log`. Fails like [`Unsealed::check_audit_key`].
    pub fn succession(&self, log: &LogToSign) -> Result<String, KeystoreError> {
        self.check_audit_key(log)?;
        if !log.has_handovers {
            return Ok(log.succession.clone());
        }
        Ok(succession::sign(&self.audit_seed, &log.succession))
    }
}
