//! What all requests of the API have in common, for the client and the server.

use crate::route::Routed;
use crate::v1;
use zeroize::Zeroize;

/// A request of `conclave.v1`. `zeroize` wipes only its secret fields.
pub trait ApiRequest: prost::Message + Clone + Routed + Zeroize + 'static {
    /// Empty if the request has no such field.
    fn request_id(&self) -> &[u8] {
        &[]
    }

    /// Sets the request id, if the request has such a field and it is empty.
    fn identify(&mut self, _draw: impl FnOnce() -> Vec<u8>) {}

    /// The revision that the call's subject must have, if the request has such a field. 0: any.
    fn expected_revision(&mut self) -> Option<&mut u64> {
        None
    }
}

macro_rules! requests {
    ($($request:ident: [$($id:ident)?] [$($revision:ident)?];)+) => {
        $(impl ApiRequest for v1::$request {$(
            fn request_id(&self) -> &[u8] {
                &self.$id
            }

            fn identify(&mut self, draw: impl FnOnce() -> Vec<u8>) {
                if self.$id.is_empty() {
                    self.$id = draw();
                }
            }
        )?$(
            fn expected_revision(&mut self) -> Option<&mut u64> {
                Some(&mut self.$revision)
            }
        )?})+
    };
}

for_each_request!(requests);
