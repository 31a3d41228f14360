//! `CryptoService`: uses of keys, in calls of their own and on sessions.

mod batches;
mod data_keys;
mod exports;
mod first_use;
mod messages;
mod private_keys;
mod session;
mod signatures;
mod transit;

use super::convert;
use crate::admission::Admitted;
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::PLAINTEXT_BYTES_MAX;
use crate::uses::Named;
use conclave_door_kit::attempt::Attempt;
use conclave_proto::v1::{
    self as wire, crypto_service_server::CryptoService, use_reply, use_request,
};
use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use std::sync::Arc;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

#[derive(Clone)]
pub(crate) struct CryptoApi(Arc<NodeContext>);

/// Each row is a call: its method, its name on sessions, its request and its response. The method of the same name on
/// [`CryptoApi`] answers an admitted caller.
macro_rules! calls {
    ($($call:ident: $Call:ident($Request:ident) -> $Response:ident;)+) => {
        #[tonic::async_trait]
        impl CryptoService for CryptoApi {
            $(async fn $call(
                &self,
                request: Request<wire::$Request>,
            ) -> Result<Response<wire::$Response>, Status> {
                note_call(&request);
                let caller = self.0.admit(&request)?;
                Ok(Response::new(self.$call(&caller, request.into_inner()).await?))
            })+

            type SessionStream = BoxStream<wire::UseReply>;

            async fn session(
                &self,
                request: Request<Streaming<wire::UseRequest>>,
            ) -> Result<Response<Self::SessionStream>, Status> {
                let party = self.0.party(&request)?;
                let admitted = request.extensions().get::<Admitted>().cloned();
                let admitted = admitted.unwrap_or_default();
                let replies = session::Session::new(self.clone(), party, admitted, request.into_inner());
                Ok(Response::new(Box::pin(replies)))
            }
        }

        impl CryptoApi {
            /// Answers a use of a session.
            fn answer<'a>(
                &'a self,
                caller: &'a Caller,
                asked: use_request::Use,
            ) -> BoxFuture<'a, Result<use_reply::Result, ServiceError>> {
                match asked {
                    $(use_request::Use::$Call(it) => {
                        Box::pin(self.$call(caller, it).map_ok(use_reply::Result::$Call))
                    })+
                }
            }
        }

        fn request_id(asked: &use_request::Use) -> &[u8] {
            match asked {
                $(use_request::Use::$Call(it) => &it.request_id,)+
            }
        }
    };
}

conclave_proto::for_each_use!(calls);

impl CryptoApi {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        Self(context)
    }

    async fn named(&self, caller: &Caller, key: &str, version: u32) -> Result<Named, ServiceError> {
        Ok(Named {
            name: self.0.key_name(caller, key).await?,
            version: convert::version(version),
        })
    }
}

fn note_call<T>(request: &Request<T>) {
    let is_announced = request.extensions().get().is_none_or(Attempt::note_call);
    debug_assert!(
        is_announced,
        "a door must announce a use before it reads the key"
    );
}

fn check_size(field: &'static str, bytes: &[u8]) -> Result<(), ServiceError> {
    let advice = "encrypt larger data under a data key, as `conclave encrypt` does";
    check_call(field, bytes, PLAINTEXT_BYTES_MAX, advice)
}

fn check_plaintext(caller: &Caller, bytes: &[u8]) -> Result<(), ServiceError> {
    let advice = "encrypt larger data under a data key, as `conclave encrypt` does. From level 4, Vault's API takes more";
    check_call("plaintext", bytes, caller.input_bytes_max, advice)
}

/// For the message of a signature or a code.
fn check_message(caller: &Caller, bytes: &[u8]) -> Result<(), ServiceError> {
    let advice = "use the digest of a longer message. From level 4, Vault's API takes more";
    check_call("message", bytes, caller.input_bytes_max, advice)
}

fn check_call(
    field: &'static str,
    bytes: &[u8],
    max: usize,
    advice: &str,
) -> Result<(), ServiceError> {
    let actual = bytes.len();
    if actual <= max {
        return Ok(());
    }
    let rule = format!("at most {max} bytes a call, {actual} were given: {advice}");
    Err(ServiceError::invalid(field, rule))
}

fn check_bytes(field: &'static str, bytes: &[u8], max: usize) -> Result<(), ServiceError> {
    if bytes.len() <= max {
        return Ok(());
    }
    let rule = format!("at most {max} bytes, {} were given", bytes.len());
    Err(ServiceError::invalid(field, rule))
}
