//! What all requests of the API have in common, for the client and the server.

use crate::v1;
use zeroize::Zeroize;

/// A request of `conclave.v1`. `zeroize` wipes only its secret fields.
pub trait ApiRequest: prost::Message + Clone + Zeroize + 'static {
    /// Empty if the request has no such field.
    fn request_id(&self) -> &[u8] {
        &[]
    }

    /// Sets the request id, if the request has such a field and it is empty.
    fn identify(&mut self, _draw: impl FnOnce() -> Vec<u8>) {}
}

macro_rules! requests {
    ($($request:ident: $($id:ident)?;)+) => {
        $(impl ApiRequest for v1::$request {$(
            fn request_id(&self) -> &[u8] {
                &self.$id
            }

            fn identify(&mut self, draw: impl FnOnce() -> Vec<u8>) {
                if self.$id.is_empty() {
                    self.$id = draw();
                }
            }
        )?})+
    };
}

for_each_request!(requests);
