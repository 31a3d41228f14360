//! Uses of keys that need no code of their own in the workload, the model and the invariants: a row here is enough. The
//! table is written independently of the product.

use super::Caller;
use crate::answers;
use crate::history::Answer;
use crate::named::{material_of, operation_of};
use conclave_client::{Client, ClientError, SharedSecret, v1};
use conclave_core::Purpose;
use conclave_examples::PEER;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};

/// Public keys that OpenSSL made, as `SubjectPublicKeyInfo`.
const PEER_P384: &str = "3076301006072a8648ce3d020106052b810400220362000419197f9f1aafd251e0799a3eb7d6a101b01bf661cd22ea766eba767ce4e400\
    0857eaa6e1d85baef16f2f6bd0b277d3560ff4a3d8c64ad00b996a3379f719692e9235582eb82f2c61d196c22006c11d896ee41fada0e6\
    49cbb2b5d8d165dc4db0";
const PEER_P521: &str = "30819b301006072a8648ce3d020106052b8104002303818600040005c51cb8eb51954c2000a547bd547013767b7ca32930dd3db9508669\
    d72ebbcb052e63a13c45a50fca485349c1ca47a11356bb7b21ff911eb0d2357365a40ba2a400bf0983074381d51273c44415cac073726d\
    b48c0dabfa78660cbb0b25eea23c09b9793922008d34df36106c41c6bde787b1089097909152c984adefebf0002fcf1e";

/// A request id, the name of a key, and the number of a version.
type Under = (Vec<u8>, String, u32);

pub struct PlainUse {
    /// The call's name in the API.
    pub name: &'static str,
    /// The purpose of its keys.
    pub purpose: Purpose,
    /// Whether it protects new data, as encrypting and signing do.
    pub protects: bool,
    /// If the answer is a secret, each version must give one of its own, and always the same.
    call: fn(&Client, Under) -> BoxFuture<'_, Result<Answer, ClientError>>,
}

pub static PLAIN_USES: [PlainUse; 2] = [
    PlainUse {
        name: "DeriveSharedSecret",
        purpose: Purpose::Agree,
        protects: false,
        call: |client, (request_id, key, version)| {
            let peer_public_key = peer_of(&key);
            let request = v1::DeriveSharedSecretRequest {
                request_id,
                key,
                version,
                peer_public_key,
            };
            let shared = client.derive_shared_secret(request);
            shared.map_ok(secret).boxed()
        },
    },
    PlainUse {
        name: "Decapsulate",
        purpose: Purpose::AsymmetricDecrypt,
        protects: false,
        call: |client, (request_id, key, version)| {
            // Any bytes of the right length decapsulate, to a secret that depends on the key (FIPS 203 section 6.3).
            let bytes = if material_of(&key).0 == v1::Algorithm::MlKem1024 {
                1_568
            } else {
                1_088
            };
            let request = v1::DecapsulateRequest {
                request_id,
                key,
                version,
                ciphertext: vec![7; bytes],
            };
            client.decapsulate(request).map_ok(secret).boxed()
        },
    },
];

fn peer_of(key: &str) -> Vec<u8> {
    let peers = [
        (v1::Algorithm::EcdhP384, PEER_P384),
        (v1::Algorithm::EcdhP521, PEER_P521),
    ];
    let found = peers
        .into_iter()
        .find(|(algorithm, _)| *algorithm == material_of(key).0);
    found.map_or(PEER.to_vec(), |(_, peer)| hex::decode(peer).expect("hex"))
}

fn secret(shared: SharedSecret) -> Answer {
    Answer::Secret {
        key: shared.key,
        version: shared.version,
        secret: shared.secret.expose().to_vec(),
    }
}

impl PlainUse {
    /// Finds a use by its operation in the audit log.
    pub fn of(operation: &str) -> Option<&'static Self> {
        PLAIN_USES
            .iter()
            .find(|it| operation_of(it.name) == operation)
    }
}

impl Caller {
    pub(super) async fn use_plainly(
        &self,
        request: &[u8],
        name: &str,
        (key, version): (&str, Option<u32>),
    ) -> Answer {
        let found = PLAIN_USES.iter().find(|it| it.name == name);
        let call = found.expect("the name is from this table").call;
        let under = (request.to_vec(), key.to_owned(), version.unwrap_or(0));
        let answer = call(&self.client, under).await;
        answer.unwrap_or_else(|error| answers::failure(&error))
    }
}
