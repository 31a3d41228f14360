//! The protocol of Kubernetes, generated from `/proto/kubernetes`. Only the `Debug` of messages with secrets is written by
//! hand.

pub use v2::key_management_service_client::KeyManagementServiceClient;
pub use v2::key_management_service_server::{KeyManagementService, KeyManagementServiceServer};
pub use v2::{
    DecryptRequest, DecryptResponse, EncryptRequest, EncryptResponse, StatusRequest, StatusResponse,
};

use std::fmt;

#[allow(
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    unreachable_pub,
    unused_qualifications,
    reason = "generated code"
)]
mod v2 {
    tonic::include_proto!("v2");
}

impl fmt::Debug for EncryptRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncryptRequest")
            .field("uid", &self.uid)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for DecryptResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DecryptResponse").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_shown() {
        let plaintext = vec![145, 146];
        let uid = String::new();
        let request = EncryptRequest {
            plaintext: plaintext.clone(),
            uid,
        };
        let shown = format!("{request:?} {:?}", DecryptResponse { plaintext });
        assert!(!shown.contains("145"), "{shown}");
    }
}
