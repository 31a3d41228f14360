//! A door inside a node. It is the same door that `conclave-kms-plugin` serves outside.

use crate::world::{World, assert_refused};
use conclave_core::{PrincipalName, TimeMs};
use conclave_door_kubernetes::{Door, api};
use conclave_env::RemoteIdentity;
use conclave_server::Services;
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic::{Code, Status};

pub(crate) fn doors(services: &Services) -> Routes {
    let door = Door::new(services.crypto(), "demo/first".to_owned(), [].into());
    Routes::new(api::KeyManagementServiceServer::new(door))
}

async fn encrypt(channel: Channel, id: u8) -> Result<Vec<u8>, Status> {
    let request = api::EncryptRequest {
        plaintext: b"seed".to_vec(),
        uid: hex::encode([id; 16]),
    };
    let mut door = api::KeyManagementServiceClient::new(channel);
    Ok(door.encrypt(request).await?.into_inner().ciphertext)
}

#[tokio::test]
async fn the_node_decides_who_calls_through_a_door() {
    let world = World::unsealed().await;
    let ciphertext = encrypt(world.channel("app"), 1).await.unwrap();
    let record = world.log().await.pop().unwrap();
    assert_eq!((&*record.principal, &*record.operation), ("app", "Encrypt"));
    assert_eq!(record.request_id, [1; 16]);
    assert_eq!(world.decrypt("app", &ciphertext).await.unwrap(), b"seed");

    let refused = encrypt(world.channel("stranger"), 2).await;
    assert_refused(refused, Code::PermissionDenied, "PERMISSION_DENIED");
    assert_eq!(world.log().await.pop().unwrap().principal, "stranger");

    let app = RemoteIdentity::Principal(PrincipalName::new("app").unwrap());
    let refused = encrypt(world.channel_until(app, TimeMs(1)), 3).await;
    assert_refused(refused, Code::Unauthenticated, "CERTIFICATE_ENDED");
}
