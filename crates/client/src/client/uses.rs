//! Sends uses of keys, on a session or as single calls. Below [`Client::use_key`], all kinds of use share one code.

use super::route::Route;
use super::{Call, Client};
use crate::channel::Node;
use crate::error::ClientError;
use crate::limits::SESSION_REQUEST_BYTES_MAX;
use crate::v1::use_reply::Result as Reply;
use crate::v1::{self, use_request};
use conclave_proto::ApiRequest;
use conclave_proto::grpc::Method;
use prost::Message as _;
use tonic::Status;
use zeroize::Zeroize as _;

/// The request of one kind of use.
pub(crate) trait Use: ApiRequest {
    type Answer;

    fn erase(self) -> AnyUse;

    /// The answer in `reply`, if it has the right type.
    fn answer(reply: Reply) -> Option<Self::Answer>;
}

/// The request of any use. It is wiped when it is dropped.
pub(crate) struct AnyUse(use_request::Use);

impl Client {
    /// Makes one use of a key, in the nearest cluster that can serve it.
    pub(crate) async fn use_key<U: Use>(&self, mut request: U) -> Result<U::Answer, ClientError> {
        request.identify(|| self.request_id().to_vec());
        let reply = self.use_key_anywhere(&request.erase()).await?;
        Ok(U::answer(reply).expect("the reply was checked"))
    }

    fn use_key_anywhere<'a>(&'a self, request: &'a AnyUse) -> Call<'a, Reply> {
        let Some(clusters) = &self.clusters else {
            return self.use_key_here(request);
        };
        let Some(route) = request.route() else {
            return Box::pin(clusters.use_key(self, request));
        };
        let ask = move |client: Self| -> Call<'a, Reply> {
            Box::pin(async move { client.use_key_here(request).await })
        };
        Box::pin(clusters.call(self, route, ask))
    }

    /// Uses share one stream, unless they are large or the client is configured for single calls. Tries
    /// other nodes if necessary, like [`Client::call`].
    pub(super) fn use_key_here<'a>(&'a self, request: &'a AnyUse) -> Call<'a, Reply> {
        if request.bytes() > SESSION_REQUEST_BYTES_MAX || !self.shares_stream {
            return request.call_alone(self);
        }
        let check = |reply: Reply| {
            let foreign = || Status::internal("the reply does not belong to any request");
            request
                .is_answered_by(&reply)
                .then_some(reply)
                .ok_or_else(foreign)
        };
        Box::pin(self.try_nodes(move |node: &Node, attempt, time| {
            let (session, traceparent) = (node.session(), self.traceparent.as_deref());
            async move {
                let reply = session.ask(request.0.clone(), attempt, time, traceparent);
                Some(reply.await?.and_then(check))
            }
        }))
    }
}

macro_rules! uses {
    ($($rpc:ident: $Kind:ident($Request:ident) -> $Answer:ident;)+) => {
        $(impl Use for v1::$Request {
            type Answer = v1::$Answer;

            fn erase(self) -> AnyUse {
                AnyUse(use_request::Use::$Kind(self))
            }

            fn answer(reply: Reply) -> Option<v1::$Answer> {
                match reply {
                    Reply::$Kind(answer) => Some(answer),
                    _ => None,
                }
            }
        })+

        impl AnyUse {
            fn route(&self) -> Option<Route> {
                match &self.0 {
                    $(use_request::Use::$Kind(request) => Route::of(request),)+
                }
            }

            fn bytes(&self) -> usize {
                match &self.0 {
                    $(use_request::Use::$Kind(request) => request.encoded_len(),)+
                }
            }

            fn is_answered_by(&self, reply: &Reply) -> bool {
                matches!((&self.0, reply), $((use_request::Use::$Kind(_), Reply::$Kind(_)))|+)
            }

            fn call_alone<'a>(&self, client: &'a Client) -> Call<'a, Reply> {
                match &self.0 {
                    $(use_request::Use::$Kind(request) => {
                        let path = concat!("/conclave.v1.CryptoService/", stringify!($Kind));
                        let answer = client.call(Method::new(path), request.clone());
                        Box::pin(async { answer.await.map(Reply::$Kind) })
                    })+
                }
            }
        }

        impl Drop for AnyUse {
            fn drop(&mut self) {
                match &mut self.0 {
                    $(use_request::Use::$Kind(request) => request.zeroize(),)+
                }
            }
        }
    };
}

conclave_proto::for_each_use!(uses);
