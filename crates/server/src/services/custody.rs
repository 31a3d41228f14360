//! `CustodyService`: ceremony, unseal, seal.

use crate::context::NodeContext;
use crate::custody::{self, SubmittedShare};
use crate::error::ServiceError;
use crate::time::timestamp;
use conclave_core::{ClusterId, Custody, PrincipalName, SetId, State};
use conclave_crypto::Share;
use conclave_proto::v1::{self as wire, custody_service_server::CustodyService};
use std::sync::Arc;
use tokio::task::JoinError;
use tonic::{Request, Response, Status};
use zeroize::Zeroize as _;

const REASON_BYTES_MAX: usize = 256;

pub(crate) struct CustodyApi(pub(crate) Arc<NodeContext>);

impl CustodyApi {
    fn status_now(&self) -> wire::CustodyStatus {
        let context = &self.0;
        let replica = context.replica.get().ok();
        let (held, joined) = replica.map_or_else(Default::default, |replica| {
            replica.with_state(|state| (state.custody().cloned(), joined(state)))
        });
        let common = wire::CustodyStatus {
            joined,
            state: context.seal_state(held.is_some()).into(),
            node_id: context.config.node.0,
            cluster_id: context.config.cluster.as_bytes().to_vec(),
            seal_reason: context
                .why_keyless()
                .map(str::to_owned)
                .or_else(|| context.seal.reason())
                .unwrap_or_default(),
            ..wire::CustodyStatus::default()
        };
        let Some(custody) = held else { return common };
        let set = custody.set;
        let custodian = |it: conclave_core::Custodian| wire::Custodian {
            name: it.name.to_string(),
            recipient: it.recipient,
            confirmed: it.confirmed,
        };
        wire::CustodyStatus {
            threshold: custody.threshold.into(),
            generation: custody.generation.0,
            set_id: set.as_bytes().to_vec(),
            custodians: custody.custodians.into_iter().map(custodian).collect(),
            attempt: self.attempt_now(set),
            ..common
        }
    }

    fn attempt_now(&self, set: SetId) -> Option<wire::UnsealAttempt> {
        let slot = self.0.seal.attempt.lock();
        let attempt = slot.as_ref().filter(|attempt| attempt.is_current(set))?;
        let left = attempt
            .expires_at()
            .saturating_duration_since(tokio::time::Instant::now());
        let left_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
        let at = conclave_core::TimeMs(self.0.env.clock.now().0.saturating_add(left_ms));
        Some(wire::UnsealAttempt {
            attempt_id: attempt.id.as_bytes().to_vec(),
            submitted_by: attempt.shares.keys().map(ToString::to_string).collect(),
            expires_at: Some(timestamp(at)),
        })
    }
}

/// The principals that a ceremony can name. Empty once all custodians have confirmed, because then there is no other
/// ceremony.
fn joined(state: &State) -> Vec<wire::Custodian> {
    let is_settled = |custody: &Custody| custody.unconfirmed().is_none();
    if state.custody().is_some_and(is_settled) {
        return Vec::new();
    }
    let custodian = |(name, recipient): (&PrincipalName, &str)| wire::Custodian {
        name: name.to_string(),
        recipient: recipient.to_owned(),
        confirmed: false,
    };
    state.joined().map(custodian).collect()
}

/// Takes the share out of the request, and wipes the copy in the request.
fn take_share(asked: &mut wire::SubmitShareRequest) -> SubmittedShare {
    let share = Share::from_bytes(&asked.share).map_err(|e| e.to_string());
    asked.share.zeroize();
    SubmittedShare {
        custodian: std::mem::take(&mut asked.custodian),
        cluster: ClusterId::from_slice(&asked.cluster_id),
        set: SetId::from_slice(&asked.set_id),
        generation: asked.generation,
        share,
    }
}

/// Finishes the work even if the caller goes away. Otherwise a node could be sealed without a record. Or the log could
/// say that the node is unsealed, and its HSM could hold the KEKs, while the node is sealed.
async fn to_its_end<T: Send + 'static>(
    work: impl Future<Output = Result<T, ServiceError>> + Send + 'static,
) -> Result<T, ServiceError> {
    let lost = |error: JoinError| ServiceError::Unknown {
        why: error.to_string(),
    };
    tokio::spawn(work).await.map_err(lost)?
}

#[tonic::async_trait]
impl CustodyService for CustodyApi {
    async fn join(
        &self,
        request: Request<wire::JoinRequest>,
    ) -> Result<Response<wire::JoinResponse>, Status> {
        let caller = self.0.admit(&request)?;
        custody::join(&self.0, &caller, request.into_inner().recipient).await?;
        Ok(Response::new(wire::JoinResponse {}))
    }

    async fn init(
        &self,
        request: Request<wire::InitRequest>,
    ) -> Result<Response<wire::InitResponse>, Status> {
        let caller = self.0.admit(&request)?;
        let asked = request.into_inner();
        let threshold = u8::try_from(asked.threshold)
            .map_err(|_| ServiceError::invalid("threshold", "2 to the number of custodians"))?;
        let names = asked.custodians.iter().map(|name| PrincipalName::new(name));
        let custodians: Result<Vec<_>, _> = names.collect();
        let custodians = custodians.map_err(|e| ServiceError::invalid("custodians", e))?;
        let context = self.0.clone();
        let held = to_its_end(async move {
            custody::hold_ceremony(&context, &caller, custodians, threshold).await
        });
        let held = held.await?;
        let share = |(name, share): (PrincipalName, Vec<u8>)| wire::EncryptedShare {
            custodian: name.to_string(),
            share,
        };
        Ok(Response::new(wire::InitResponse {
            shares: held.shares.into_iter().map(share).collect(),
            threshold: held.custody.threshold.into(),
            generation: held.custody.generation.0,
            set_id: held.custody.set.as_bytes().to_vec(),
            audit_public_key: held.custody.audit_verifier_key,
        }))
    }

    async fn confirm(
        &self,
        request: Request<wire::ConfirmRequest>,
    ) -> Result<Response<wire::ConfirmResponse>, Status> {
        let caller = self.0.admit(&request)?;
        let asked = request.into_inner();
        let set = SetId::from_slice(&asked.set_id);
        let set = set.ok_or_else(|| ServiceError::invalid("set_id", "must have 16 bytes"))?;
        let proof = asked.proof.try_into();
        let proof = proof.map_err(|_| ServiceError::invalid("proof", "must have 32 bytes"))?;
        custody::confirm(&self.0, &caller, set, proof).await?;
        Ok(Response::new(wire::ConfirmResponse {
            status: Some(self.status_now()),
        }))
    }

    async fn submit_share(
        &self,
        request: Request<wire::SubmitShareRequest>,
    ) -> Result<Response<wire::SubmitShareResponse>, Status> {
        let caller = self.0.admit(&request)?;
        let share = take_share(&mut request.into_inner());
        let context = self.0.clone();
        to_its_end(async move { custody::submit(&context, &caller, share).await }).await?;
        Ok(Response::new(wire::SubmitShareResponse {
            status: Some(self.status_now()),
        }))
    }

    async fn cancel(
        &self,
        request: Request<wire::CancelRequest>,
    ) -> Result<Response<wire::CancelResponse>, Status> {
        let caller = self.0.admit(&request)?;
        let (context, attempt) = (self.0.clone(), request.into_inner().attempt_id);
        to_its_end(async move { custody::cancel(&context, &caller, &attempt).await }).await?;
        Ok(Response::new(wire::CancelResponse {
            status: Some(self.status_now()),
        }))
    }

    async fn seal(
        &self,
        request: Request<wire::SealRequest>,
    ) -> Result<Response<wire::SealResponse>, Status> {
        let caller = self.0.admit(&request)?;
        let reason = request.into_inner().reason;
        if reason.len() > REASON_BYTES_MAX || reason.chars().any(char::is_control) {
            let rule = format!("at most {REASON_BYTES_MAX} bytes without control characters");
            return Err(ServiceError::invalid("reason", rule).into());
        }
        let context = self.0.clone();
        to_its_end(async move { custody::seal(&context, &caller, reason).await }).await?;
        Ok(Response::new(wire::SealResponse {
            status: Some(self.status_now()),
        }))
    }

    async fn status(
        &self,
        request: Request<wire::CustodyStatusRequest>,
    ) -> Result<Response<wire::CustodyStatus>, Status> {
        self.0.admit(&request)?;
        Ok(Response::new(self.status_now()))
    }
}
