//! Passes each gRPC call to its method. One [`Dispatcher`] serves any service of the API, so tonic's code for a unary call
//! compiles once, and not for each method (docs/adr/0047).

use crate::error::ServiceError;
use crate::limits::{REQUEST_BYTES_MAX, RESPONSE_BYTES_MAX};
use bytes::Bytes;
use conclave_proto::grpc::{AnyCodec, Outgoing, Received};
use conclave_proto::v1;
use futures::Stream;
use futures::future::BoxFuture;
use prost::Message;
use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codec::Codec;
use tonic::server::{Grpc, UnaryService};
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::{Service, ServiceExt as _};
use zeroize::{Zeroize, Zeroizing};

type Answer<'a, A> = BoxFuture<'a, Result<Response<A>, Status>>;
/// A method of one of tonic's service traits.
type Method<S, Q, A> = for<'a> fn(&'a S, Request<Q>) -> Answer<'a, A>;
type ErasedMethod = Box<dyn FnMut(Request<Received>) -> Answer<'static, Outgoing> + Send>;
type Reply = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;
type EncodedReply = BoxFuture<'static, Result<Zeroizing<Vec<u8>>, Status>>;
type EncodedDispatch = dyn Fn(&str, Request<Bytes>) -> Option<EncodedReply> + Send + Sync;

#[derive(Clone)]
pub(super) struct Dispatcher {
    service: &'static str,
    request_bytes_max: usize,
    dispatch: Arc<dyn Fn(Call) -> Reply + Send + Sync>,
    dispatch_encoded: Arc<EncodedDispatch>,
}

macro_rules! if_unary {
    (unary $call:expr) => {
        Some($call)
    };
    ($stream:ident $call:expr) => {
        None
    };
}

macro_rules! constructors {
    ($($name:ident: $module:ident::$Service:ident { $($kind:ident $method:ident $path:literal;)+ })+) => {
        impl Dispatcher {
            $(pub(super) fn $name(api: impl v1::$module::$Service) -> Self {
                let (api, service) = (Arc::new(api), v1::$module::SERVICE_NAME);
                let shared = api.clone();
                let dispatch_encoded = move |method: &str, request: Request<Bytes>| match method {
                    $($path => if_unary!($kind call_encoded(shared.clone(), |api, request| api.$method(request), request)),)+
                    _ => None,
                };
                let dispatch = move |call: Call| match method_of(call.request.uri().path(), service) {
                    $(Some($path) => call.$kind(api.clone(), |api, request| api.$method(request)),)+
                    _ => Box::pin(ready(Ok(Status::unimplemented("").into_http()))),
                };
                let (dispatch, dispatch_encoded) = (Arc::new(dispatch), Arc::new(dispatch_encoded));
                Self { service, request_bytes_max: REQUEST_BYTES_MAX, dispatch, dispatch_encoded }
            })+
        }
    };
}

conclave_proto::for_each_service!(constructors);

impl Dispatcher {
    pub(super) fn with_request_bytes_max(self, request_bytes_max: usize) -> Self {
        Self {
            request_bytes_max,
            ..self
        }
    }

    /// Whether the path names this service.
    pub(super) fn has(&self, path: &str) -> bool {
        method_of(path, self.service).is_some()
    }

    /// Calls a method without gRPC's framing, and returns the encoded answer. `None` if there is no such unary method.
    pub(super) fn call_unary(&self, path: &str, request: Request<Bytes>) -> Option<EncodedReply> {
        (self.dispatch_encoded)(method_of(path, self.service)?, request)
    }

    /// Adds this service to `routes`, behind `layer`.
    pub(super) fn add_to<S>(self, routes: Routes, layer: impl FnOnce(Self) -> S) -> Routes
    where
        S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
        S: Clone + Send + Sync + 'static,
        S::Future: Send,
    {
        let path = format!("/{}/{{*rest}}", self.service);
        let service = layer(self).map_request(|request: http::Request<_>| request.map(Body::new));
        routes
            .into_axum_router()
            .route_service(&path, service)
            .into()
    }
}

impl Service<http::Request<Body>> for Dispatcher {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Reply;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Reply {
        (self.dispatch)(Call {
            request,
            request_bytes_max: self.request_bytes_max,
        })
    }
}

/// All that follows `/SERVICE/`. Admission goes by the path, too, so a method must have only one spelling.
fn method_of<'a>(path: &'a str, service: &str) -> Option<&'a str> {
    path.strip_prefix('/')?
        .strip_prefix(service)?
        .strip_prefix('/')
}

/// The request is in `Bytes`, because prost would leave copies of the fields of a slice behind.
fn call_encoded<S, Q, A>(
    api: Arc<S>,
    method: Method<S, Q, A>,
    request: Request<Bytes>,
) -> EncodedReply
where
    S: Send + Sync + 'static,
    Q: Message + Default + 'static,
    A: Message + Zeroize + 'static,
{
    Box::pin(async move {
        let (metadata, extensions, encoded) = request.into_parts();
        let message =
            Q::decode(encoded).map_err(|error| ServiceError::invalid("request", error))?;
        let answer = method(&api, Request::from_parts(metadata, extensions, message)).await?;
        let answer = Zeroizing::new(answer.into_inner());
        Ok(Zeroizing::new(answer.encode_to_vec()))
    })
}

struct Call {
    request: http::Request<Body>,
    request_bytes_max: usize,
}

impl Call {
    fn grpc<C: Codec>(&self, codec: C) -> Grpc<C> {
        Grpc::new(codec)
            .max_decoding_message_size(self.request_bytes_max)
            .max_encoding_message_size(RESPONSE_BYTES_MAX)
    }

    fn unary<S, Q, A>(self, api: Arc<S>, method: Method<S, Q, A>) -> Reply
    where
        S: Send + Sync + 'static,
        Q: Message + Default + 'static,
        A: Message + 'static,
    {
        let erased: ErasedMethod = Box::new(move |request| {
            let api = api.clone();
            Box::pin(async move {
                let answer = method(&api, request.map(Received::into_message)).await?;
                Ok(answer.map(|message| Outgoing::new(Box::new(message))))
            })
        });
        self.erased_unary(AnyCodec::receiving::<Q>(), erased)
    }

    fn erased_unary(self, codec: AnyCodec, method: ErasedMethod) -> Reply {
        let mut grpc = self.grpc(codec);
        Box::pin(async move { Ok(grpc.unary(Unary(method), self.request).await) })
    }

    fn server_streaming<S, Q, A, R>(self, api: Arc<S>, method: Method<S, Q, R>) -> Reply
    where
        S: Send + Sync + 'static,
        Q: Message + Default + 'static,
        A: Message + 'static,
        R: Stream<Item = Result<A, Status>> + Send + 'static,
    {
        let mut grpc = self.grpc(ProstCodec::<A, Q>::new());
        Box::pin(async move {
            Ok(grpc
                .server_streaming(Bound { api, method }, self.request)
                .await)
        })
    }

    fn streaming<S, Q, A, R>(self, api: Arc<S>, method: Method<S, Streaming<Q>, R>) -> Reply
    where
        S: Send + Sync + 'static,
        Q: Message + Default + 'static,
        A: Message + 'static,
        R: Stream<Item = Result<A, Status>> + Send + 'static,
    {
        let mut grpc = self.grpc(ProstCodec::<A, Q>::new());
        Box::pin(async move { Ok(grpc.streaming(Bound { api, method }, self.request).await) })
    }
}

struct Unary(ErasedMethod);

impl UnaryService<Received> for Unary {
    type Response = Outgoing;
    type Future = Answer<'static, Outgoing>;

    fn call(&mut self, request: Request<Received>) -> Self::Future {
        (self.0)(request)
    }
}

/// A method with a stream, together with its service.
struct Bound<S, Q, A> {
    api: Arc<S>,
    method: Method<S, Q, A>,
}

impl<S: Send + Sync + 'static, Q: Send + 'static, A: 'static> Service<Request<Q>>
    for Bound<S, Q, A>
{
    type Response = Response<A>;
    type Error = Status;
    type Future = Answer<'static, A>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Q>) -> Self::Future {
        let (api, method) = (self.api.clone(), self.method);
        Box::pin(async move { method(&api, request).await })
    }
}
