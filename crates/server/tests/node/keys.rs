//! What many tests do with keys.

use crate::world::{World, eventually};
use conclave_proto::v1 as wire;
use std::collections::BTreeMap;
use tonic::Status;

pub(crate) const DAY_MS: u64 = 86_400_000;

/// A change of the state of a key or a version.
#[derive(Clone, Copy)]
pub(crate) enum Step {
    Suspend,
    Disable,
    Enable,
    Deactivate,
    Compromise,
    /// Schedules the destruction after this many days. 0 asks for the default.
    Destroy(i64),
    /// Like `Destroy`, even if the key is in use.
    ForceDestroy(i64),
    /// Cancels the destruction.
    Cancel,
}

pub(crate) fn pairs(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    pairs.iter().map(own).collect()
}

pub(crate) fn transition(name: &str, version: u32) -> wire::TransitionRequest {
    wire::TransitionRequest {
        name: name.to_owned(),
        version,
        ..wire::TransitionRequest::default()
    }
}

impl World {
    pub(crate) async fn create(&self, name: &str, protection: wire::Protection) {
        let made = self.make_key(name, wire::Algorithm::Unspecified, protection);
        made.await.unwrap();
    }

    /// Makes a key at protection SOFTWARE.
    pub(crate) async fn add_key(&self, name: &str, algorithm: wire::Algorithm) {
        let made = self.make_key(name, algorithm, wire::Protection::Software);
        made.await.unwrap();
    }

    pub(crate) async fn make_key(
        &self,
        name: &str,
        algorithm: wire::Algorithm,
        protection: wire::Protection,
    ) -> Result<wire::Key, Status> {
        let request = wire::CreateKeyRequest {
            name: name.to_owned(),
            algorithm: algorithm.into(),
            protection: protection.into(),
            ..wire::CreateKeyRequest::default()
        };
        let created = self.keys("admin").create_key(request).await?;
        Ok(created.into_inner())
    }

    pub(crate) async fn key(&self, name: &str) -> wire::Key {
        self.get_key("admin", name).await.unwrap()
    }

    pub(crate) async fn get_key(&self, who: &str, name: &str) -> Result<wire::Key, Status> {
        let request = wire::GetKeyRequest {
            name: name.to_owned(),
            ..wire::GetKeyRequest::default()
        };
        Ok(self.keys(who).get_key(request).await?.into_inner())
    }

    pub(crate) async fn step(&self, name: &str, step: Step) -> Result<wire::Key, Status> {
        self.step_version(name, 0, step).await
    }

    /// Version 0 stands for the key as a whole.
    pub(crate) async fn step_version(
        &self,
        name: &str,
        version: u32,
        step: Step,
    ) -> Result<wire::Key, Status> {
        let (mut keys, request) = (self.keys("admin"), transition(name, version));
        let answer = match step {
            Step::Suspend => keys.suspend_key(request).await,
            Step::Disable => keys.disable_key(request).await,
            Step::Enable => keys.enable_key(request).await,
            Step::Deactivate => keys.deactivate_key(request).await,
            Step::Compromise => keys.mark_key_compromised(request).await,
            Step::Cancel => keys.cancel_key_destruction(request).await,
            Step::Destroy(days) | Step::ForceDestroy(days) => {
                let request = wire::ScheduleKeyDestructionRequest {
                    name: request.name,
                    version,
                    waiting_period: (days != 0).then_some(prost_types::Duration {
                        seconds: days * 86_400,
                        nanos: 0,
                    }),
                    force: matches!(step, Step::ForceDestroy(_)),
                    ..wire::ScheduleKeyDestructionRequest::default()
                };
                keys.schedule_key_destruction(request).await
            }
        };
        Ok(answer?.into_inner())
    }

    pub(crate) async fn wait_until_erased(&self, name: &str) {
        eventually("it is destroyed and erased", async || {
            let destruction = self.key(name).await.destruction;
            destruction.is_some_and(|it| it.erased_by_nodes == [1])
        })
        .await;
    }

    pub(crate) async fn rotate(&self, name: &str) {
        let request = wire::RotateKeyRequest {
            name: name.to_owned(),
            ..wire::RotateKeyRequest::default()
        };
        self.keys("admin").rotate_key(request).await.unwrap();
    }

    pub(crate) async fn public_key(&self, name: &str) -> wire::PublicKey {
        let request = wire::GetPublicKeyRequest {
            name: name.to_owned(),
            ..wire::GetPublicKeyRequest::default()
        };
        let answer = self.keys("app").get_public_key(request).await.unwrap();
        answer.into_inner()
    }
}

#[tokio::test]
async fn a_list_can_leave_out_the_versions() {
    let world = World::unsealed().await;
    for (without_versions, versions) in [(false, 1), (true, 0)] {
        let request = wire::ListKeysRequest {
            without_versions,
            ..Default::default()
        };
        let page = world.keys("admin").list_keys(request).await.unwrap();
        assert_eq!(page.get_ref().keys[0].versions.len(), versions);
    }
}
