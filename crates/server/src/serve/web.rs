//! The web port, for callers without a certificate: logins, uses of keys with a credential, the API as JSON, the doors, and regions. It speaks HTTP/1.1 and
//! HTTP/2.

use super::dispatcher::Dispatcher;
use super::json::JsonDoor;
use crate::admission::{Arriving, CertifiedLayer, Door, Intake, Strangers};
use crate::config::DoorName;
use crate::context::NodeContext;
use crate::limits::{
    HEADER_BYTES_MAX, HTTP1_BUFFER_BYTES_MAX, HTTP1_IDLE_MAX, KEEPALIVE_INTERVAL,
    KEEPALIVE_TIMEOUT, LINK_REQUEST_BYTES_MAX, LOGIN_BYTES_MAX, PENDING_RESETS_MAX,
    WEB_CALLS_PER_CONNECTION_MAX, WEB_WINDOW_BYTES,
};
use crate::login::TokenApi;
use crate::regions::{ForwardApi, LinkApi};
use crate::services::{CryptoApi, KeyApi, LoginApi};
use crate::stopping::stopped;
use bytes::Bytes;
use conclave_door_aws as aws;
use conclave_door_azure as azure;
use conclave_door_json::{OPENAPI_PATH, openapi};
use conclave_door_vault as vault;
use conclave_env::{Incoming, Io, repoll};
use conclave_proto::peer::v1::forward_service_server::ForwardServiceServer;
use conclave_proto::peer::v1::link_service_server::LinkServiceServer;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use http_body_util::Full;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::body::Body;
use tonic::service::Routes;
use tower::{Layer as _, ServiceExt as _};

const NOT_FOUND: &str = "This is the web port of a Conclave node. No door takes this request. GET /openapi.json lists the calls of \
    our own API. Paths for Vault begin with /v1/, and calls for Azure need ?api-version=. Also check `web.doors` in the node's configuration.\n";

pub(super) struct Port {
    context: Arc<NodeContext>,
    http: Builder<TokioExecutor>,
    /// `None` at the console's port.
    grpc: Option<Routes>,
    /// Each with the name that `web.doors` must have.
    doors: Vec<(Option<DoorName>, Door)>,
}

/// Serves until the node stops, and then finishes the requests under way.
pub(crate) async fn web(
    context: Arc<NodeContext>,
    incoming: Incoming,
    stopping: watch::Receiver<bool>,
) {
    let grpc = Routes::new(Strangers {
        context: context.clone(),
        inner: LinkServiceServer::new(LinkApi::new(context.clone()))
            .max_decoding_message_size(LINK_REQUEST_BYTES_MAX),
    });
    let grpc = grpc.add_service(Strangers {
        context: context.clone(),
        inner: ForwardServiceServer::new(ForwardApi::new(context.clone()))
            .max_decoding_message_size(LINK_REQUEST_BYTES_MAX),
    });
    let login = Dispatcher::login(LoginApi::new(context.clone()));
    let grpc = login
        .clone()
        .with_request_bytes_max(LOGIN_BYTES_MAX)
        .add_to(grpc, |inner| Strangers {
            context: context.clone(),
            inner,
        });
    let grpc = Dispatcher::crypto(CryptoApi::new(context.clone())).add_to(grpc, |inner| Intake {
        context: context.clone(),
        inner,
    });
    let names = [
        DoorName::Aws,
        DoorName::Xks,
        DoorName::Azure,
        DoorName::Jwks,
        DoorName::Vault,
    ];
    let mut doors = Vec::from(names.map(|it| (Some(it), door(it, &context))));
    let protocol = Box::new(JsonDoor {
        context: context.clone(),
        services: [super::services(&context), vec![login]].concat(),
    });
    doors.push((
        None,
        Door {
            name: "json",
            protocol,
            is_native: true,
        },
    ));
    Port::new(&context, Some(grpc.prepare()), doors)
        .run(incoming, stopping)
        .await;
}

fn door(name: DoorName, node: &Arc<NodeContext>) -> Door {
    let (crypto, keys) = (
        Box::new(CryptoApi::new(node.clone())),
        Box::new(KeyApi(node.clone())),
    );
    let (name, protocol): (_, Box<dyn conclave_door_kit::WebDoor>) = match name {
        DoorName::Aws => ("aws", Box::new(aws::Door::new(crypto, keys))),
        DoorName::Xks => ("xks", Box::new(aws::XksDoor::new(crypto, keys))),
        DoorName::Azure => ("azure", Box::new(azure::Door::new(crypto, keys))),
        DoorName::Jwks => ("jwks", Box::new(super::jwks::Jwks(node.clone()))),
        DoorName::Vault => (
            "vault",
            Box::new(vault::Door::new(
                crypto.clone(),
                crypto,
                keys,
                Box::new(TokenApi::new(node.clone())),
            )),
        ),
    };
    Door {
        name,
        protocol,
        is_native: false,
    }
}

/// All answers share one text, so strangers who do not read it take no memory.
fn description() -> Response<Body> {
    let mut answer = Response::new(Body::new(Full::new(Bytes::from(openapi()))));
    let json = HeaderValue::from_static("application/json");
    answer.headers_mut().insert(CONTENT_TYPE, json);
    answer
}

impl Port {
    pub(super) fn new(
        context: &Arc<NodeContext>,
        grpc: Option<Routes>,
        doors: Vec<(Option<DoorName>, Door)>,
    ) -> Self {
        let mut http = Builder::new(TokioExecutor::new());
        // MongoDB's drivers look for `Content-Length` in exactly this spelling.
        http.http1()
            .title_case_headers(true)
            .timer(TokioTimer::new())
            .header_read_timeout(HTTP1_IDLE_MAX)
            .max_buf_size(HTTP1_BUFFER_BYTES_MAX);
        http.http2()
            .timer(TokioTimer::new())
            .keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .max_header_list_size(HEADER_BYTES_MAX)
            .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
            .max_concurrent_streams(WEB_CALLS_PER_CONNECTION_MAX)
            .initial_connection_window_size(WEB_WINDOW_BYTES)
            .initial_stream_window_size(WEB_WINDOW_BYTES);
        Self {
            context: context.clone(),
            http,
            grpc,
            doors,
        }
    }

    pub(super) async fn run(self, incoming: Incoming, stopping: watch::Receiver<bool>) {
        let port = Arc::new(self);
        // hyper wakes its own task for each request.
        let serve = |io, stopping| repoll(port.clone().serve(io, stopping));
        super::each_connection(port.context.clone(), incoming, stopping, serve).await;
    }

    async fn serve(self: Arc<Self>, io: Io, stopping: watch::Receiver<bool>) {
        let (port, remote) = (self.clone(), io.remote().clone());
        let has_asked = AtomicBool::new(false);
        let service = service_fn(|mut request: Request<hyper::body::Incoming>| {
            has_asked.store(true, Ordering::Relaxed);
            request.extensions_mut().insert(remote.clone());
            port.clone().answer(request.map(Body::new))
        });
        let mut connection = pin!(self.http.serve_connection(TokioIo::new(io), service));
        // hyper starts its own timers only when it knows the version of HTTP.
        let silence = async {
            sleep(HTTP1_IDLE_MAX).await;
            !has_asked.load(Ordering::Relaxed)
        };
        // Errors are the caller's, and strangers must not fill the node's log.
        tokio::select! {
            biased;
            _ = &mut connection => return,
            true = silence => return,
            () = stopped(stopping) => connection.as_mut().graceful_shutdown(),
        }
        drop(connection.await);
    }

    async fn answer(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, Infallible> {
        // hyper leaves the body out only in HTTP/1.
        let is_bodiless = request.method() == Method::HEAD && request.version() == Version::HTTP_2;
        let answer = self.route(request).await?;
        Ok(if is_bodiless {
            answer.map(|_| Body::empty())
        } else {
            answer
        })
    }

    async fn route(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, Infallible> {
        let kind = request.headers().get(CONTENT_TYPE);
        if let Some(grpc) = &self.grpc
            && kind.is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"))
        {
            let gate = CertifiedLayer(self.context.env.clock.clone());
            return gate.layer(grpc.clone()).oneshot(request).await;
        }
        let (head, body) = request.into_parts();
        if self.grpc.is_some() && head.method == Method::GET && head.uri.path() == OPENAPI_PATH {
            return Ok(Arriving::new(body).end(head.version, description()).await);
        }
        let is_on = |name| {
            self.context
                .settings
                .load()
                .web
                .as_ref()
                .is_some_and(|it| it.doors.contains(&name))
        };
        let takes = |(name, door): &&(Option<DoorName>, Door)| {
            door.protocol.takes(&head) && name.is_none_or(is_on)
        };
        let Some((_, door)) = self.doors.iter().find(takes) else {
            let mut answer = Response::new(Body::new(NOT_FOUND.to_owned()));
            *answer.status_mut() = StatusCode::NOT_FOUND;
            return Ok(Arriving::new(body).end(head.version, answer).await);
        };
        Ok(door
            .pass(&self.context, Request::from_parts(head, body))
            .await)
    }
}
