//! Names a caller of a door by a certificate of a foreign authority, as `web.certificates` says, or by the certificate of a login.

use super::strangers::Kept;
use crate::callers::{Asker, Party, parallel};
use crate::context::{NodeContext, Verified};
use crate::error::ServiceError;
use crate::limits::{LOGIN_DEADLINE, WEB_CERTIFICATE_BELIEVED};
use conclave_core::{Authentication, PrincipalName};
use conclave_env::{Remote, RemoteIdentity};
use conclave_tls::{common_name_of, subject_of, verify_chain};
use std::sync::Arc;
use tokio::time::Instant;

const UNKNOWN: ServiceError = ServiceError::NoProof(
    "this call needs a valid certificate with a common name and an authority that `web.certificates` names",
);

const NOBODY: ServiceError = ServiceError::NoProof(
    "this call needs the certificate of a login. Calls about keys also take an API key, in the header `authorization: Bearer SECRET`",
);
const NO_LOGIN: ServiceError = ServiceError::NoProof(
    "the web port takes only the certificate of a login: with a certificate of your authority, use gRPC at the API port",
);

impl NodeContext {
    /// The certificate's signature need not be verified. The caller has proved in the handshake that it has the key, and a login counts
    /// only while the state has a row for this name and this key.
    pub(super) fn party_by_login(&self, remote: &Remote) -> Result<Party, ServiceError> {
        let RemoteIdentity::Stranger(chain) = &remote.identity else {
            return Err(NO_LOGIN);
        };
        let certificate = chain.first().ok_or(NOBODY)?;
        let subject = subject_of(certificate).map_err(|_| NO_LOGIN)?;
        let (RemoteIdentity::Principal(name), login @ Authentication::Login(_)) =
            (subject.identity, subject.authentication)
        else {
            return Err(NO_LOGIN);
        };
        if self.env.clock.now() > subject.until {
            return Err(ServiceError::CertificateEnded { at: subject.until });
        }
        Ok(Party::new(name, login, remote.address.clone()))
    }

    /// The caller has proved in the handshake that it has the key of its certificate.
    pub(crate) async fn party_by_certificate(
        &self,
        remote: &Remote,
    ) -> Result<Party, ServiceError> {
        let RemoteIdentity::Stranger(chain) = &remote.identity else {
            return Err(UNKNOWN);
        };
        let settings = self.settings();
        if let Some(bearer) = self.bearers.lock().get(&remote.address)
            && let Some(known) = &bearer.certified
            && Arc::ptr_eq(&known.chain, chain)
            && Arc::ptr_eq(&known.settings, &settings)
            && known.at.elapsed() < WEB_CERTIFICATE_BELIEVED
        {
            return Ok(known.party.clone());
        }
        let (name, key) = chain
            .first()
            .and_then(|it| common_name_of(it))
            .ok_or(UNKNOWN)?;
        let mut kept = Kept(Some(self.strangers_turn(&remote.address, false).await?));
        // All strangers together get the turns of one principal.
        let asker = Asker {
            principal: PrincipalName::new("strangers").ok(),
            deadline: Instant::now() + LOGIN_DEADLINE,
        };
        let now = self.env.clock.now();
        let find = || {
            let mut all = settings.web.iter().flat_map(|it| &it.certificates);
            all.find(|it| {
                it.common_name == name && verify_chain(chain, &it.authorities, now).is_ok()
            })
        };
        let named = parallel::long(&asker, find).await?.ok_or(UNKNOWN)?;
        kept.0 = None;
        let proof = if named.of_home {
            Authentication::HomeCertificate(key)
        } else {
            Authentication::Certificate(key)
        };
        let party = Party::new(named.principal.clone(), proof, remote.address.clone());
        if let Some(bearer) = self.bearers.lock().get_mut(&remote.address) {
            bearer.certified = Some(Verified {
                chain: chain.clone(),
                settings,
                party: party.clone(),
                at: Instant::now(),
            });
        }
        Ok(party)
    }
}
