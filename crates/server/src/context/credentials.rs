//! Chooses the key that proves a credential: this cluster's current or previous service key, or that of its home (docs/adr/0070).

use super::NodeContext;
use crate::callers::Party;
use crate::error::ServiceError;
use conclave_core::{CredentialId, Custody, PrincipalName, State};
use conclave_crypto::credential::credential_id;
use conclave_keystore::{CredentialVerifier, Unsealed};

impl NodeContext {
    /// Verifies a bearer's credential. It may be revoked.
    pub(crate) fn prove_bearer(&self, secret: &str, source: &str) -> Result<Party, ServiceError> {
        let proved = self.prove((secret, source), |key| key.verify(secret))?;
        proved.ok_or(ServiceError::NoCredential)
    }

    /// `shown` is a credential or an access key. In a region, neither side's key proves a credential of the other side.
    pub(crate) fn prove(
        &self,
        (shown, source): (&str, &str),
        verify: impl Fn(&CredentialVerifier) -> Option<(PrincipalName, CredentialId)>,
    ) -> Result<Option<Party>, ServiceError> {
        let unsealed = self.unsealed()?;
        let Some(id) = credential_id(shown) else {
            return Ok(None);
        };
        let (number, may_be_own, of_home) = self.replica.get()?.with_state(|state| {
            let number = state.custodians().service_number_for(id);
            let is_of_home = state.access().is_credential_of_home(id);
            let home = state.regions().home();
            let home = home.filter(|it| is_of_home || it.has_taken_over || it.later.shares_rules);
            let of_home = home.map(|it| unsealed.keys_of_home(it, id, number));
            (number, !is_of_home, of_home)
        });
        let own = unsealed.service_key(number);
        let own = own.ok_or_else(|| self.service_key_replaced())?;
        let keys = may_be_own.then_some(own).into_iter();
        let of_home = of_home.iter().flatten().flatten().map(|it| &**it);
        let proved = keys.chain(of_home).find_map(verify);
        Ok(proved.map(|holder| Party::with_credential(holder, number, source.to_owned())))
    }

    /// Refuses while this node has an earlier root key, and with it a service secret that was replaced.
    pub(crate) fn check_service_key(
        &self,
        state: &State,
        unsealed: &Unsealed,
    ) -> Result<(), ServiceError> {
        if unsealed.service_number() < state.custody().map_or(0, Custody::service_number) {
            return Err(self.service_key_replaced());
        }
        Ok(())
    }

    fn service_key_replaced(&self) -> ServiceError {
        ServiceError::Sealed {
            node: self.config.node,
            reason: "for new credentials, logins and links: the service key was replaced, and this node lacks the new shares"
                .to_owned(),
        }
    }
}
