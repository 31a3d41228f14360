//! A connection from a node of a region to a node of its home.

use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{LINK_CALL_MAX, LINK_FAILED_PAUSE, LINK_REPLY_BYTES_MAX};
use crate::regions::channel::{cause, channel_to_home};
use crate::regions::notice::Notice;
use conclave_core::custody::HsmExchange;
use conclave_core::limits::TEXT_BYTES_MAX;
use conclave_core::regions::{
    Answer, CompareReply, CounterClaim, Home, Reply, Request, authority_digests,
};
use conclave_core::{ClusterId, Fingerprint};
use conclave_keystore::{KeystoreError, LinkKeys};
use conclave_proto::peer::v1::link_service_client::LinkServiceClient;
use conclave_proto::peer::v1::{HandBackReply, MergeReply, RenewRequest};
use std::error::Error;
use std::time::Duration;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

pub(super) struct Connection {
    client: LinkServiceClient<Channel>,
    pub(super) cluster: ClusterId,
    address: String,
    /// The shortest so far.
    pub(super) round_trip_ms: Option<u64>,
}

/// Why a node gets no lease.
pub(super) struct Problem {
    pub(super) text: String,
    pub(super) notice: Option<Notice>,
    /// How long to rest before the next try.
    pub(super) pause: Duration,
}

impl Connection {
    /// Each `turn` leads to the next address. The nodes of a cluster begin at different ones.
    pub(super) async fn open_any(
        context: &NodeContext,
        (cluster, addresses): (ClusterId, &[String]),
        turn: usize,
    ) -> Result<Self, Problem> {
        let place = turn + usize::try_from(context.config.node.0 % 1_000).unwrap_or(0);
        let address = addresses.get(place % addresses.len().max(1));
        let address = address.ok_or_else(|| "home has no address".to_owned())?;
        Self::open(context, cluster, address).await
    }

    pub(super) async fn open(
        context: &NodeContext,
        cluster: ClusterId,
        address: &str,
    ) -> Result<Self, Problem> {
        let channel = channel_to_home(context, cluster, address).await?;
        Ok(Self {
            client: LinkServiceClient::new(channel).max_decoding_message_size(LINK_REPLY_BYTES_MAX),
            cluster,
            address: address.to_owned(),
            round_trip_ms: None,
        })
    }

    pub(super) fn leads_to(&self, cluster: ClusterId, addresses: &[String]) -> bool {
        self.cluster == cluster && addresses.contains(&self.address)
    }

    /// Also returns the link of the other site if that knows this one as home, and its claim if it is home itself.
    pub(super) async fn announce(
        &mut self,
        request: RenewRequest,
    ) -> Result<(Answer, Option<Fingerprint>, Option<CounterClaim>), Problem> {
        let answer = answer_of(&self.address, self.client.announce(request)).await?;
        let decoded = Answer::decode(&answer.reply);
        let decoded = decoded.map_err(|it| problem_at(&self.address, &it.to_string()))?;
        let yielding = Fingerprint::from_slice(&answer.yielding_link);
        Ok((
            decoded,
            yielding,
            CounterClaim::decode(&answer.counter_claim).ok(),
        ))
    }

    pub(super) async fn compare(&mut self, request: RenewRequest) -> Result<CompareReply, Problem> {
        let answer = answer_of(&self.address, self.client.compare(request)).await?;
        CompareReply::decode(&answer.reply).map_err(|it| problem_at(&self.address, &it.to_string()))
    }

    /// Returns the differences. A home that does not know this call merges nothing.
    pub(super) async fn merge(&mut self, request: RenewRequest) -> Result<Vec<String>, Problem> {
        let call = async {
            match self.client.merge(request).await {
                Err(it) if it.code() == Code::Unimplemented => {
                    Ok(Response::new(MergeReply::default()))
                }
                answer => answer,
            }
        };
        Ok(answer_of(&self.address, call).await?.differences)
    }

    pub(super) async fn renew(&mut self, request: RenewRequest) -> Result<Reply, Problem> {
        let answer = answer_of(&self.address, self.client.renew(request)).await?;
        Reply::decode(&answer.reply).map_err(|it| problem_at(&self.address, &it.to_string()))
    }

    pub(super) async fn exchange_hsm_cards(
        &mut self,
        request: RenewRequest,
    ) -> Result<HsmExchange, Problem> {
        let answer = answer_of(&self.address, self.client.exchange_hsm_cards(request)).await?;
        HsmExchange::decode(&answer.reply).map_err(|it| problem_at(&self.address, &it.to_string()))
    }

    pub(super) async fn hand_back(
        &mut self,
        request: RenewRequest,
    ) -> Result<HandBackReply, Problem> {
        answer_of(&self.address, self.client.hand_back(request)).await
    }
}

/// `message` is what the region signs for the request.
pub(super) fn signed_request(
    keys: &LinkKeys,
    home: &Home,
    request: Vec<u8>,
    message: &[u8],
) -> Result<RenewRequest, ServiceError> {
    let sign = |message: &[u8]| keys.sign(message).map_err(KeystoreError::KeyNotMade);
    let mut authorities = home.later.vouched_authorities.clone();
    if authorities.is_empty() {
        // The region began to follow below level 4.
        authorities = authority_digests(home.trust());
    }
    let authorities: Vec<u8> = authorities.into_iter().flatten().collect();
    Ok(RenewRequest {
        request: request.into(),
        signature: sign(message)?.into(),
        authorities_signature: sign(&Request::authorities_form(&authorities))?.into(),
        authorities: authorities.into(),
        ..RenewRequest::default()
    })
}

impl From<String> for Problem {
    fn from(text: String) -> Self {
        Self {
            text,
            notice: None,
            pause: LINK_FAILED_PAUSE,
        }
    }
}

impl From<ServiceError> for Problem {
    fn from(error: ServiceError) -> Self {
        error.to_string().into()
    }
}

impl From<KeystoreError> for Problem {
    fn from(error: KeystoreError) -> Self {
        ServiceError::from(error).into()
    }
}

async fn answer_of<T>(
    address: &str,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Problem> {
    match timeout(LINK_CALL_MAX, call).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => {
            let why = match status.source() {
                Some(source) => cause(source),
                None if status.code() == Code::Unimplemented => {
                    "it is too old for this: upgrade it".to_owned()
                }
                None => status.message().to_owned(),
            };
            Err(Problem {
                notice: Notice::of(&status),
                ..problem_at(address, &why)
            })
        }
        Err(_) => Err(problem_at(address, "no answer in time")),
    }
}

fn problem_at(address: &str, why: &str) -> Problem {
    let why: String = why
        .chars()
        .filter(|it| !it.is_control())
        .take(TEXT_BYTES_MAX)
        .collect();
    format!("home at {address}: {why}").into()
}
