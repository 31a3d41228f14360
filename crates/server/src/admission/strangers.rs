//! Limits the calls of callers who have no name yet. They take nothing from the places and the memory of principals.

use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{LOGIN_DEADLINE, STRANGER_PAUSE};
use conclave_env::Remote;
use http::{Request, Response};
use parking_lot::Mutex;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::runtime::Handle;
use tokio::time::sleep;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service};
use tonic::server::NamedService;
use tower::ServiceExt as _;

/// For a service with single, small messages.
#[derive(Clone)]
pub(crate) struct Strangers<S> {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) inner: S,
}

impl<S: NamedService> NamedService for Strangers<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Strangers<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<Response<Body>, S::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let Self { context, inner } = self.clone();
        let remote = request.extensions().get::<Remote>();
        let address = remote.map_or_default(|it| it.address.clone());
        Box::pin(async move {
            let turn = match context.strangers_turn(&address, false).await {
                Ok(turn) => turn,
                Err(error) => return Ok(Status::from(error).into_http()),
            };
            let unproved = Unproved(Arc::new(Mutex::new(Kept(Some(turn)))));
            request.extensions_mut().insert(unproved.clone());
            let is_late = async {
                sleep(LOGIN_DEADLINE * 2).await;
                unproved.holds_turn()
            };
            let answer = tokio::select! {
                biased;
                answer = inner.oneshot(request) => answer,
                true = is_late => {
                    let why = "the request took too long to arrive".to_owned();
                    return Ok(Status::from(ServiceError::Deadline { why }).into_http());
                }
            };
            // Only a call that failed has its status among its headers.
            if answer
                .as_ref()
                .is_ok_and(|it| !it.headers().contains_key("grpc-status"))
            {
                unproved.end();
            }
            answer
        })
    }
}

/// The turn of a stranger's call.
#[derive(Clone)]
pub(crate) struct Unproved(Arc<Mutex<Kept>>);

impl Unproved {
    /// For a caller who has proved a name, and has limits of its own. Its call may then take long.
    pub(crate) fn release<T>(request: &tonic::Request<T>) {
        if let Some(unproved) = request.extensions().get::<Self>() {
            unproved.end();
        }
    }

    fn end(&self) {
        self.0.lock().0 = None;
    }

    fn holds_turn(&self) -> bool {
        self.0.lock().0.is_some()
    }
}

/// Keeps a turn for a moment after its call has failed, or its caller has gone. This bounds the rate of such calls.
pub(super) struct Kept(pub(super) Option<conclave_env::Turn>);

impl Drop for Kept {
    fn drop(&mut self) {
        if let (Some(turn), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(async move {
                sleep(STRANGER_PAUSE).await;
                drop(turn);
            });
        }
    }
}
