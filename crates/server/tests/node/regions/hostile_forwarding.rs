//! What a region can do with the key of its link, if it sends home whatever it likes.

use super::{KEY, impatient};
use crate::world::{World, assert_reason};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_core::regions::{ForwardedCall, Offer, Request, Topic};
use conclave_core::rules::Vouched;
use conclave_core::{
    CredentialId, Fingerprint, KeyringName, Later, PrincipalName, RequestId, Revision,
};
use conclave_crypto::ServiceSecret;
use conclave_crypto::link::RegionKeys;
use conclave_input::OFFER_PREFIX;
use conclave_proto::peer::v1::forward_service_client::ForwardServiceClient;
use conclave_proto::peer::v1::link_service_client::LinkServiceClient;
use conclave_proto::peer::v1::{ForwardReply, RenewRequest};
use conclave_proto::v1 as wire;
use hyper_util::rt::TokioIo;
use prost::Message;
use std::future::ready;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

/// Region `eu`, which has `demo`. Home also has `secret/first`.
struct Hostile {
    keys: RegionKeys,
    link: Fingerprint,
    channel: Channel,
    ticket: Vec<u8>,
    sent: u8,
}

fn keys_of(secret: u8) -> RegionKeys {
    RegionKeys::new(&ServiceSecret::from_fn(|it| it.fill(secret)), b"").unwrap()
}

fn signed(keys: &RegionKeys, request: Vec<u8>, message: &[u8]) -> RenewRequest {
    RenewRequest {
        request: request.into(),
        signature: keys.sign(message).unwrap().into(),
        authorities_signature: keys.sign(&Request::authorities_form(&[])).unwrap().into(),
        ..Default::default()
    }
}

fn keyring(name: &str) -> KeyringName {
    KeyringName::new(name).unwrap()
}

fn rotation(name: &str) -> wire::RotateKeyRequest {
    wire::RotateKeyRequest {
        name: name.to_owned(),
        ..Default::default()
    }
}

impl Hostile {
    /// Takes the offer and the audit log of a real cluster, with a signing key that the test knows.
    async fn linked_to(home: &World) -> Self {
        let (region, keys) = (home.neighbour(1).await, keys_of(1));
        let offer = region.follow(home, "nowhere:1").await.unwrap().offer;
        let offer = STANDARD.decode(offer.strip_prefix(OFFER_PREFIX).unwrap());
        let mut offer = Offer::decode(&offer.unwrap()).unwrap();
        offer.signing_key = keys.signing_key();
        let text = format!("{OFFER_PREFIX}{}", STANDARD.encode(offer.encode()));
        let fingerprint = home.add_region("eu", &text).await.unwrap().fingerprint;
        for custodian in 0..2 {
            let approval = home.approval(custodian, "eu", &fingerprint).await;
            home.approve(custodian, approval).await.unwrap();
        }
        let mut connection = Some(TokioIo::new(home.connect_to_web().await));
        let connect = move |_: http::Uri| ready(connection.take().ok_or("it has closed"));
        let channel = Endpoint::from_static("http://home")
            .connect_with_connector_lazy(tower::service_fn(connect));
        let root = region
            .audit("admin")
            .root(wire::AuditRootRequest::default())
            .await;
        let request = Request {
            link: offer.fingerprint(),
            level: offer.level,
            round_trip_ms: 1,
            checkpoint: root.unwrap().into_inner().checkpoint,
            ..Request::default()
        }
        .encode();
        let renewal = signed(&keys, request.clone(), &request);
        let mut link = LinkServiceClient::new(channel.clone());
        link.renew(renewal).await.unwrap();
        home.create("secret/first", wire::Protection::Software)
            .await;
        let share = wire::ShareKeyringRequest {
            keyring: "demo".to_owned(),
            region: "eu".to_owned(),
            ..Default::default()
        };
        // This region never confirms its copy.
        drop(home.regions("admin").share_keyring(impatient(share)).await);
        let mut hostile = Self {
            keys,
            link: offer.fingerprint(),
            channel,
            ticket: Vec::new(),
            sent: 0,
        };
        let call = hostile.call("rotate_key", &rotation(KEY));
        hostile.ticket = hostile.send(&call).await.unwrap().ticket.to_vec();
        hostile
    }

    /// A call about `demo`, in the name of home's administrator.
    fn call(&mut self, method: &str, message: &impl Message) -> ForwardedCall {
        self.sent += 1;
        ForwardedCall {
            link: self.link,
            ticket: self.ticket.clone(),
            nonce: [self.sent; 16],
            principal: PrincipalName::new("admin").unwrap(),
            proof: Vouched::Certificate([9; 32]),
            source: "10.0.0.1:1".to_owned(),
            request: RequestId([self.sent; 16]),
            attempt: 0,
            timeout_ms: 5_000,
            traceparent: String::new(),
            waits_for_regions: true,
            topic: Topic::Keys(keyring("demo")),
            unchanged_since: Revision(0),
            method: method.to_owned(),
            message: message.encode_to_vec(),
            later: Later::default(),
        }
    }

    async fn send(&self, call: &ForwardedCall) -> Result<ForwardReply, Status> {
        let request = call.encode();
        let message = ForwardedCall::signed_form(&request);
        let mut home = ForwardServiceClient::new(self.channel.clone());
        let reply = home.forward(signed(&self.keys, request, &message)).await?;
        Ok(reply.into_inner())
    }

    async fn is_declined(&self, call: &ForwardedCall) -> bool {
        let reply = self.send(call).await.unwrap();
        reply.through.is_none() && !reply.declined.is_empty()
    }
}

async fn forwarded_records(home: &World) -> usize {
    let log = home.log().await;
    let is_forwarded = |it: &&str| it.ends_with("via eu");
    log.iter()
        .map(|it| it.authentication.as_str())
        .filter(is_forwarded)
        .count()
}

#[tokio::test(start_paused = true)]
async fn without_the_rule_a_region_changes_nothing_and_writes_no_record() {
    let home = World::unsealed().await;
    let mut region = Hostile::linked_to(&home).await;
    let call = region.call("rotate_key", &rotation(KEY));
    assert!(region.is_declined(&call).await);
    assert_eq!(forwarded_records(&home).await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_widest_rule_reaches_only_changes_of_keys_in_shared_keyrings() {
    let home = World::unsealed().await;
    home.add_rule("allow eu forward on *").await;
    let mut region = Hostile::linked_to(&home).await;
    let id = hex::encode(home.key("secret/first").await.key_id);
    let rules = wire::ChangeRulesRequest {
        add: vec!["allow mallory admin on demo".to_owned()],
        ..Default::default()
    };
    let read = wire::GetKeyRequest {
        name: KEY.to_owned(),
        ..Default::default()
    };
    let data_key = wire::GenerateDataKeyRequest {
        key: KEY.to_owned(),
        ..Default::default()
    };
    let calls = [
        region.call("rotate_key", &rotation("secret/first")),
        region.call("rotate_key", &rotation(&id)),
        region.call("get_key", &read),
        region.call("generate_data_key", &data_key),
        region.call("change_rules", &rules),
        region.call("draw_credential", &wire::DrawCredentialRequest::default()),
        region.call("approve", &wire::ApproveRequest::default()),
        region.call("export_key", &wire::ExportKeyRequest::default()),
    ];
    let topics = [
        Topic::Keys(keyring("demo")),
        Topic::Keys(keyring("secret")),
        Topic::Rules(Some(keyring("demo"))),
        Topic::Rules(None),
    ];
    for mut call in calls {
        for (number, topic) in (100..).zip(&topics) {
            (call.nonce[0], call.topic) = (number, topic.clone());
            assert!(region.is_declined(&call).await, "{}", call.method);
        }
    }
    assert_eq!(forwarded_records(&home).await, 0);
}

#[tokio::test(start_paused = true)]
async fn home_judges_the_proof_that_the_region_names() {
    let home = World::unsealed().await;
    home.add_rule("allow eu forward on demo").await;
    let revocation = format!("revoke certificate {}", "09".repeat(32));
    home.add_rule(&revocation).await;
    let mut region = Hostile::linked_to(&home).await;
    let (key, binding) = ([8; 32], [8; 16]);
    for proof in [
        Vouched::Certificate([9; 32]),
        Vouched::Token([9; 32]),
        Vouched::Credential(CredentialId([8; 16])),
        Vouched::Login { key, binding },
    ] {
        let call = ForwardedCall {
            proof,
            ..region.call("rotate_key", &rotation(KEY))
        };
        let code = Code::from_i32(region.send(&call).await.unwrap().code);
        assert_eq!(code, Code::Unauthenticated, "{proof:?}");
    }
    assert_eq!(home.key(KEY).await.versions.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_request_needs_the_links_signature_and_cannot_be_replayed() {
    let home = World::unsealed().await;
    home.add_rule("allow eu forward on demo").await;
    let mut region = Hostile::linked_to(&home).await;
    let call = region.call("rotate_key", &rotation(KEY));
    let keys = std::mem::replace(&mut region.keys, keys_of(2));
    assert_reason(region.send(&call).await, "REGION_NOT_FOUND");
    region.keys = keys;
    assert!(region.send(&call).await.unwrap().through.is_some());
    let replayed = region.send(&call).await.unwrap();
    assert!(replayed.through.is_none() && replayed.answer.is_empty());
    assert_eq!(home.key(KEY).await.versions.len(), 2);
}
