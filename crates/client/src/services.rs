//! The cluster as a service, for doors that run outside the nodes (docs/adr/0023).

use crate::v1::crypto_service_server::CryptoService;
use crate::{Client, ClientError, v1};
use conclave_proto::ERROR_DOMAIN;
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_types::{ErrorDetails, StatusExt as _};

/// Implements the same `CryptoService` as a node, by calling the cluster.
///
/// Every call is made with the client's own certificate, whatever the caller of the door presented. So the program must keep
/// strangers away from the door.
pub struct Services(pub Client);

macro_rules! calls {
    ($($call:ident: $Call:ident($Request:ident) -> $Response:ident;)+) => {
        #[tonic::async_trait]
        impl CryptoService for Services {
            $(async fn $call(
                &self,
                request: Request<v1::$Request>,
            ) -> Result<Response<v1::$Response>, Status> {
                let answer = self.0.use_key(request.into_inner()).await;
                answer.map(Response::new).map_err(|error| status(&error))
            })+

            type SessionStream = BoxStream<v1::UseReply>;

            async fn session(
                &self,
                _: Request<Streaming<v1::UseRequest>>,
            ) -> Result<Response<Self::SessionStream>, Status> {
                Err(Status::unimplemented("make single calls: the client sends them on its own session"))
            }
        }
    };
}

conclave_proto::for_each_use!(calls);

fn status(error: &ClientError) -> Status {
    let text = format!("{error}; what to do: {}", error.remedy());
    let reason = ErrorDetails::with_error_info(error.reason(), ERROR_DOMAIN, []);
    Status::with_error_details(error.code().unwrap_or(Code::Internal), text, reason)
}
