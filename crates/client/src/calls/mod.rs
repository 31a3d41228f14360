//! The calls of the public API, a file per service.

mod access;
mod audit;
mod certificates;
mod cloud;
mod cluster;
mod custody;
mod keys;
mod regions;
mod uses;

pub use audit::AuditTail;
pub use cluster::BackupStream;
pub use uses::{DataKey, DataKeyPair, Decrypted, SharedSecret};

/// Writes a method for each unary call of one service. After `=>` comes the function of `Route` for the call, and the field that it reads.
macro_rules! unary {
    ($service:ident: $(
        $(#[$doc:meta])* $method:ident = $rpc:ident($request:ident) -> $answer:ident $(, $client:ident)?
            $(=> $route:ident($($field:ident)?))?;
    )+) => {
        impl $crate::Client {
            $(
                $(#[$doc])*
                ///
                /// # Errors
                /// [`ClientError::Call`](crate::ClientError::Call) if the cluster refuses, or no
                /// node answers in time.
                pub async fn $method(
                    &self,
                    request: $crate::v1::$request,
                ) -> Result<$crate::v1::$answer, $crate::ClientError> {
                    // Each crate compiles the futures that it awaits. Behind a box, this one compiles only here.
                    fn send(
                        client: &$crate::Client,
                        request: $crate::v1::$request,
                    ) -> $crate::client::Call<'_, $crate::v1::$answer> {
                        let route = None$(.or($crate::client::route::Route::$route($(&request.$field)?)))?;
                        client.call_by(route, conclave_proto::methods::$service::$rpc, request)
                    }
                    let client = self;
                    $(let client = &client.$client();)?
                    send(client, request).await
                }
            )+
        }
    };
}

pub(crate) use unary;
