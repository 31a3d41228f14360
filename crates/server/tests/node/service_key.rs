//! What an intruder can do with the old service key after its replacement: nothing, once the overlap has ended.

use crate::ceremony::CUSTODIANS;
use crate::keys::DAY_MS;
use crate::web_doors::{credential, encrypt};
use crate::world::{World, assert_says, eventually};
use conclave_core::{KekNumber, PrincipalName, State, Wrapped};
use conclave_crypto::credential::ServiceKey;
use conclave_crypto::succession::{AuditKeys, verify_checkpoint};
use conclave_crypto::{
    AuditSigningSeed, CryptoError, IntegrityKey, KekBinding, Secret, ServiceSecret, ShareFile,
    audit, decrypt_with, kwp, root, share, wrap,
};
use conclave_proto::v1 as wire;
use conclave_server::ServiceError;
use std::time::Duration;
use tonic::Status;

/// Has the service key that a node had in its memory.
pub(crate) struct Intruder(ServiceKey);

/// A secret that the root key wraps.
fn stolen(world: &World, blob: &[u8]) -> Secret<32> {
    let shares = [&world.shares[0].share, &world.shares[1].share];
    let root_key = share::combine(&shares, &world.shares[0].set).unwrap();
    let secret = kwp::unwrap(&root::secrets_kek(&root_key), blob).unwrap();
    Secret::from_slice(secret.expose()).unwrap()
}

impl Intruder {
    pub(crate) fn on(world: &World) -> Self {
        let custody = world.with_state(|state| state.custody().cloned()).unwrap();
        let open = |blob: &[u8]| ServiceSecret::new(stolen(world, blob));
        Self(custody.service().map_or_else(
            || ServiceKey::whole(&open(&custody.wrapped.integrity_key.blob)),
            |it| ServiceKey::by_keyring(&open(&it.secret)),
        ))
    }

    /// Computes a credential for `demo` from its access key id alone.
    pub(crate) fn forge(&self, credential: &str) -> String {
        let name = hex::decode(credential.split('.').nth(1).unwrap()).unwrap();
        let (name, app) = (Secret::from_slice(&name), PrincipalName::new("app"));
        let forged = self.0.credential_named(&app.unwrap(), &name.unwrap());
        forged.unwrap().1.to_string()
    }
}

impl World {
    pub(crate) fn with_state<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        let context = self.node.as_ref().unwrap().context();
        context.replica.get().unwrap().with_state(look)
    }

    /// Ends when the new shares are valid. The node still has the old root key.
    pub(crate) async fn hand_over(&mut self, request: wire::ProposeHandoverRequest) {
        eventually("the last renewal has ended", async || {
            self.custody_status().await.renewal.is_none()
        })
        .await;
        let proposed = self.custody("admin").propose_handover(request).await;
        proposed.unwrap();
        let mut identities = Vec::new();
        for name in CUSTODIANS {
            identities.push(self.join(name).await);
        }
        let digest = self.custody_status().await.handover.unwrap().digest;
        self.give_shares_for(&digest).await;
        self.shares.clear();
        for (name, identity) in CUSTODIANS.into_iter().zip(identities) {
            let mut custodian = self.custody(name);
            let status = custodian.status(wire::CustodyStatusRequest {}).await;
            let share = status.unwrap().into_inner().handover.unwrap();
            let file = decrypt_with(&identity, &share.encrypted_share).unwrap();
            self.shares.push(ShareFile::parse(file.expose()).unwrap());
        }
        for number in 0..CUSTODIANS.len() {
            self.confirm(number).await.unwrap();
        }
    }

    async fn give_shares_for(&self, digest: &[u8]) {
        for number in 0..2 {
            self.submit_for(number, digest).await.unwrap();
        }
    }

    /// Does nothing if the cluster requires them already.
    async fn sign_from_now_on(&self) {
        let digest = self.with_state(|state| {
            let custody = state.custody().filter(|it| it.signers().is_none())?;
            let links = state.regions().linked().map(|(decision, _)| decision);
            let links: Vec<_> = links.collect();
            Some(conclave_core::custody::require_signatures_digest(
                (self.cluster_id(), custody.set),
                links.iter().map(String::as_str),
            ))
        });
        if let Some(digest) = digest {
            self.give_shares_for(&digest).await;
        }
    }

    /// `None` asks for the default overlap. The node still has the old root key afterwards.
    pub(crate) async fn replace_secrets(&mut self, overlap_days: Option<u64>) {
        self.sign_from_now_on().await;
        let overlap = overlap_days.map(|it| Duration::from_millis(it * DAY_MS));
        self.hand_over(wire::ProposeHandoverRequest {
            kind: wire::HandoverKind::RotateRoot.into(),
            replace_secrets: true,
            overlap: overlap.map(|it| it.try_into().unwrap()),
            ..Default::default()
        })
        .await;
    }

    /// New shares of a new root key, with the same secrets.
    pub(crate) async fn rekey(&mut self) {
        self.hand_over(wire::ProposeHandoverRequest {
            kind: wire::HandoverKind::RotateRoot.into(),
            ..Default::default()
        })
        .await;
        self.take_new_shares().await;
    }

    pub(crate) async fn take_new_shares(&self) {
        for number in 0..2 {
            self.submit(number).await.unwrap();
        }
    }

    pub(crate) async fn accepts(&self, credential: &str) -> bool {
        let (status, answer) = encrypt(self, credential).await;
        assert!([200, 403].contains(&status), "{answer}");
        status == 200
    }

    async fn old_rules(&self) -> Vec<String> {
        let (mut access, all) = (self.access("admin"), wire::ListRulesRequest::default());
        let rules = access.list_rules(all).await.unwrap().into_inner().rules;
        let old = rules.into_iter().filter(|it| it.old_credential);
        old.map(|it| it.text).collect()
    }

    async fn change_rules(&self, remove: Vec<String>, add: Vec<String>) -> Result<(), Status> {
        let request = wire::ChangeRulesRequest {
            add,
            remove,
            ..Default::default()
        };
        self.access("admin").change_rules(request).await.map(drop)
    }
}

/// The intruder has the integrity key, and the state has a wrap of it. A node must not move all keys under it.
#[tokio::test(start_paused = true)]
async fn the_integrity_key_does_not_pass_for_a_new_kek() {
    let mut world = World::unsealed().await;
    world.replace_secrets(None).await;
    world.take_new_shares().await;
    let real = world.with_state(|state| state.custody().cloned()).unwrap();
    let (blob, mut forged) = (&real.wrapped.integrity_key.blob, real.clone());
    let kek = KekNumber(real.wrapped.software_kek.kek.0 + 1);
    let place = KekBinding {
        cluster: world.cluster_id(),
        kind: "software KEK",
        number: kek,
        generation: real.generation,
    };
    let tag = wrap::bind_tag(
        &IntegrityKey::new(stolen(&world, blob)),
        &place.encode(),
        blob,
    );
    let known = Wrapped {
        kek,
        blob: blob.clone(),
        tag: tag.into(),
    };
    let mut as_old = real.clone();
    as_old.later.old_kek = Some(known.clone());
    forged.later.old_kek = Some(std::mem::replace(&mut forged.wrapped.software_kek, known));
    let keys = world
        .node
        .as_ref()
        .unwrap()
        .context()
        .seal
        .keys()
        .ok()
        .unwrap();
    for custody in [forged, as_old] {
        let refused = keys.follow(&custody, kek).await.unwrap_err();
        assert_eq!(ServiceError::from(refused).reason(), "MATERIAL_TAMPERED");
    }
}

#[tokio::test(start_paused = true)]
async fn the_old_key_proves_only_old_credentials_and_only_during_the_overlap() {
    let mut world = World::unsealed().await;
    let (old, intruder) = (credential(&world, "demo").await, Intruder::on(&world));
    assert_eq!(intruder.forge(&old.credential), old.credential);
    world.replace_secrets(None).await;

    assert!(world.accepts(&old.credential).await);
    let draw = wire::DrawCredentialRequest {
        principal: "app".to_owned(),
        scope: "demo".to_owned(),
        expires_at: "2100-01-01T00:00:00Z".parse().ok(),
    };
    let early = world.access("admin").draw_credential(draw).await;
    assert_says(early, "NODE_SEALED", "lacks the new shares");
    world.take_new_shares().await;
    let new = credential(&world, "demo").await.credential;
    assert!(world.accepts(&old.credential).await && world.accepts(&new).await);
    assert!(!world.accepts(&intruder.forge(&new)).await);

    let status = world.custody_status().await;
    let end = status.old_credentials_end_at.unwrap().to_string();
    let shortened = old.rule.replace("2100-01-01T00:00:00Z", &end);
    assert_eq!((status.old_credentials, &end[..10]), (1, "2027-01-22"));
    assert!(world.status().await.credential_warnings[0].contains(&end));
    assert_eq!(world.old_rules().await, [shortened.as_str()]);
    let extended = world.change_rules(vec![shortened], vec![old.rule]).await;
    assert_says(extended, "LIMIT_REACHED", "old service key");

    world.clock.advance_ms(7 * DAY_MS);
    assert!(!world.accepts(&old.credential).await && world.accepts(&new).await);
    assert_eq!(world.custody_status().await.old_credentials, 0);
    assert!(world.status().await.credential_warnings.is_empty());
}

#[tokio::test(start_paused = true)]
async fn without_an_overlap_a_node_with_the_old_root_key_accepts_nothing_of_the_old_key() {
    let mut world = World::unsealed().await;
    let (old, intruder) = (credential(&world, "demo").await, Intruder::on(&world));
    let token = crate::web_doors::token(&world, &old.credential).await;
    assert!(world.accepts(&token).await);
    world.replace_secrets(Some(0)).await;
    assert!(!world.accepts(&old.credential).await && !world.accepts(&token).await);

    // An accomplice adds a rule for a credential that the intruder has made.
    let planted = intruder.forge(&format!("cvc1.{}", "09".repeat(16)));
    let id = conclave_crypto::credential::credential_id(&planted).unwrap();
    let rule = format!("credential app {id} for demo until 2100-01-01T00:00:00Z");
    world.add_rule(&rule).await;
    assert_eq!(encrypt(&world, &planted).await.0, 503);
    world.take_new_shares().await;
    assert!(!world.accepts(&planted).await);
    assert!(world.old_rules().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn other_handovers_keep_both_keys_and_a_second_replacement_ends_the_first_overlap() {
    use wire::HandoverKind::{Reshare, RotateRoot};
    let mut world = World::unsealed().await;
    let first = credential(&world, "demo").await.credential;
    world.replace_secrets(Some(30)).await;
    world.take_new_shares().await;
    let second = credential(&world, "*").await.credential;
    for kind in [RotateRoot, Reshare] {
        let request = wire::ProposeHandoverRequest {
            kind: kind.into(),
            ..Default::default()
        };
        world.hand_over(request).await;
        world.stop().await;
        world.run_unsealed().await;
        assert!(world.accepts(&first).await && world.accepts(&second).await);
    }
    world.replace_secrets(Some(30)).await;
    world.take_new_shares().await;
    assert!(!world.accepts(&first).await && world.accepts(&second).await);

    let old = world.old_rules().await;
    world.change_rules(old, vec![]).await.unwrap();
    assert!(!world.accepts(&second).await);
}

#[tokio::test(start_paused = true)]
async fn an_overlap_is_at_most_90_days_and_only_for_new_secrets() {
    let world = World::unsealed().await;
    for (replace_secrets, seconds) in [(true, 91 * 86_400), (true, -1), (false, 0)] {
        let request = wire::ProposeHandoverRequest {
            kind: wire::HandoverKind::RotateRoot.into(),
            replace_secrets,
            overlap: Some(prost_types::Duration { seconds, nanos: 0 }),
            ..Default::default()
        };
        let refused = world.custody("admin").propose_handover(request).await;
        assert_says(refused, "INVALID_REQUEST", "overlap");
    }
}

#[tokio::test(start_paused = true)]
async fn the_stolen_audit_key_signs_no_later_root() {
    let mut world = World::unsealed().await;
    let custody = world.with_state(|state| state.custody().cloned()).unwrap();
    let seed = AuditSigningSeed::new(stolen(&world, &custody.wrapped.audit_signing_key.blob));
    world.replace_secrets(Some(0)).await;
    world.take_new_shares().await;
    let (mut auditor, request) = (world.audit("admin"), wire::AuditRootRequest::default());
    let now = auditor.root(request).await.unwrap().into_inner();
    let keys = AuditKeys::parse(&now.succession).unwrap();
    assert!(keys.verify(&now.checkpoint).is_ok());
    let origin = format!("conclave/audit/{}", world.cluster_id());
    let forged = audit::checkpoint(&seed, &origin, now.size, &[7; 32]).unwrap();
    assert!(verify_checkpoint(&custody.audit_verifier_key, &forged).is_ok());
    assert!(matches!(
        keys.verify(&forged),
        Err(CryptoError::AuditKeyRetired { .. })
    ));
}
