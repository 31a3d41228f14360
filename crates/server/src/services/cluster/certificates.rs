//! `CertificateService`, of a running node and of one that waits for its first certificate.

use super::ClusterApi;
use crate::callers::Terms;
use crate::certificate_store::CertificateStore;
use crate::context::NodeContext;
use crate::error::ServiceError;
use conclave_core::{NodeId, Refusal};
use conclave_env::{Remote, RemoteIdentity};
use conclave_proto::v1::{self as wire, certificate_service_server::CertificateService};
use conclave_tls::invitation_of;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::block_in_place;
use tonic::{Request, Response, Status};

pub(crate) enum CertificateApi {
    Running(Arc<NodeContext>),
    Waiting {
        node: NodeId,
        store: Box<CertificateStore>,
        is_done: watch::Sender<bool>,
    },
}

impl CertificateApi {
    fn store(&self) -> Result<&CertificateStore, ServiceError> {
        match self {
            Self::Running(context) => Ok(context.host()?.certificates()),
            Self::Waiting { store, .. } => Ok(store),
        }
    }

    fn store_for_authority<T>(
        &self,
        request: &Request<T>,
    ) -> Result<&CertificateStore, ServiceError> {
        let store = self.store()?;
        store.check_is_authority(remote(request)).map(|()| store)
    }
}

fn remote<T>(request: &Request<T>) -> &Remote {
    request.extensions().get().expect("each connection has one")
}

fn members(context: &Arc<NodeContext>) -> Vec<wire::Member> {
    let known = ClusterApi(context.clone()).members_now();
    let all = known.map_or_default(|it| it.members);
    // A condition changes every second, and the authority compares what the nodes say.
    let plain = |it| wire::Member {
        condition: None,
        ..it
    };
    all.into_iter().map(plain).collect()
}

#[tonic::async_trait]
impl CertificateService for CertificateApi {
    async fn collect_certificate(
        &self,
        request: Request<wire::CollectCertificateRequest>,
    ) -> Result<Response<wire::CollectCertificateResponse>, Status> {
        let (Self::Running(context), remote) = (self, remote(&request)) else {
            return Err(ServiceError::Refused(Refusal::NotFormed).into());
        };
        // Otherwise `conclave status` would go on judging a custodian by their old certificate.
        if let RemoteIdentity::Principal(name) = &remote.identity
            && context
                .replica
                .any()
                .is_some_and(|it| it.with_state(|state| state.custodians().is_custodian(name)))
        {
            context.note_certificate(name, &remote.chain).await;
        }
        let mut collected = self.store()?.collect(remote, &request.get_ref().request)?;
        if invitation_of(&remote.identity).is_none() {
            collected.members = members(context);
        }
        Ok(Response::new(collected))
    }

    async fn inspect_certificates(
        &self,
        request: Request<wire::InspectCertificatesRequest>,
    ) -> Result<Response<wire::NodeCertificates>, Status> {
        let store = self.store_for_authority(&request)?;
        let mut shown = store.inspect();
        shown.managed = store.is_managed();
        let context = match self {
            Self::Running(context) => context,
            Self::Waiting { node, .. } => {
                return Ok(Response::new(wire::NodeCertificates {
                    node_id: node.0,
                    ..shown
                }));
            }
        };
        shown.node_id = context.config.node.0;
        shown.members = members(context);
        shown.settings.clone_from(&context.settings().portable);
        if let Some(replica) = context.replica.any() {
            replica.with_state(|state| {
                let recorded = state.observations().reported();
                shown.recorded_certificates = recorded.flat_map(|it| it.0).collect();
                shown.leased_regions = context.leased_regions(state).into_keys().collect();
                let contact = context.contact(state);
                let lagging = state
                    .regions()
                    .links()
                    .iter()
                    .filter(|(_, it)| !it.has_contact(&contact));
                shown.lagging_regions = lagging
                    .map(|(name, _)| name.to_string())
                    .filter(|it| shown.leased_regions.contains(it))
                    .collect();
                let custodians = state.custody().into_iter().flat_map(|it| &it.custodians);
                for name in custodians.map(|it| &it.name) {
                    shown.custodians.push(name.to_string());
                    let chain = state.custodians().succession().later.certificates.get(name);
                    shown.seen.extend(chain.and_then(|it| it.first()).cloned());
                }
            });
        }
        Ok(Response::new(shown))
    }

    async fn install_certificates(
        &self,
        request: Request<wire::InstallCertificatesRequest>,
    ) -> Result<Response<wire::InstallCertificatesResponse>, Status> {
        let store = self.store_for_authority(&request)?;
        let patience = Terms::of(request.metadata(), &[]).time() / 4;
        block_in_place(|| store.install(request.into_inner()))?;
        match self {
            Self::Waiting { is_done, .. } => _ = is_done.send_replace(true),
            Self::Running(context) => context.record_visit(patience).await,
        }
        Ok(Response::new(wire::InstallCertificatesResponse {}))
    }

    async fn register_certificates(
        &self,
        request: Request<wire::RegisterCertificatesRequest>,
    ) -> Result<Response<wire::RegisterCertificatesResponse>, Status> {
        let store = self.store_for_authority(&request)?;
        block_in_place(|| store.register(request.into_inner()))?;
        Ok(Response::new(wire::RegisterCertificatesResponse {}))
    }

    async fn propose_authority(
        &self,
        request: Request<wire::ProposeAuthorityRequest>,
    ) -> Result<Response<wire::AuthorityProposal>, Status> {
        let Self::Running(context) = self else {
            return Err(ServiceError::Refused(Refusal::NotFormed).into());
        };
        let caller = context.admit(&request)?;
        Ok(Response::new(
            context
                .propose_authority(&caller, request.into_inner())
                .await?,
        ))
    }
}
