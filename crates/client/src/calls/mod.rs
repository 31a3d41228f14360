//! The calls of the public API. A plain call gets its method, its documentation and its route from `/proto`.

mod audit;
mod cloud;
mod cluster;
mod uses;

pub use audit::AuditTail;
pub use cluster::BackupStream;
pub use uses::{DataKey, DataKeyPair, Decrypted, SharedSecret};

use crate::client::Call;
use crate::client::route::Route;
use crate::{Client, ClientError, v1};
use conclave_proto::methods;

macro_rules! plain_calls {
    ($(#[$doc:meta] $method:ident = $service:ident::$rpc:ident($Request:ident) -> $Answer:ident $(, $client:ident)?;)+) => {
        #[allow(clippy::doc_markdown, reason = "the comments are those of the .proto files")]
        impl Client {
            $(
                #[$doc]
                ///
                /// # Errors
                /// [`ClientError::Call`] if the cluster refuses, or no node answers in time.
                pub async fn $method(&self, request: v1::$Request) -> Result<v1::$Answer, ClientError> {
                    // Each crate compiles the futures that it awaits. Behind a box, this one compiles only here.
                    fn send(client: &Client, request: v1::$Request) -> Call<'_, v1::$Answer> {
                        client.call_by(Route::of(&request), methods::$service::$rpc, request)
                    }
                    let client = self;
                    $(let client = &client.$client();)?
                    send(client, request).await
                }
            )+
        }
    };
}

conclave_proto::for_each_client_method!(plain_calls);
