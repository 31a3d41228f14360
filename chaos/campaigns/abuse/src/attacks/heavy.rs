//! Attacks by a tenant who uses his own keys as heavily as he can.

use crate::attacker::Attacker;
use crate::attacker::flood::{CALL_MAX, channels, converse};
use crate::attacker::tally::{NO_ANSWER, outcome};
use crate::world::keys::{DATA_KEY, HSM_KEY, SOFTWARE_KEY, pairs};
use anyhow::Result;
use conclave_client::v1;
use conclave_client::v1::batch_sign_request::{Item, item::Input};
use conclave_client::v1::crypto_service_client::CryptoServiceClient;
use conclave_client::v1::key_service_client::KeyServiceClient;
use conclave_client::v1::use_request::Use;
use conclave_harness::requests;
use futures::FutureExt as _;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Request;

/// Concurrent batches.
const BATCHES: usize = 256;
const BATCH_ITEMS: usize = 32;
/// How long the tenant waits for a batch. The values are used in turn.
const PATIENCE_MS: [u64; 4] = [50, 200, 500, 2_000];
/// The tenant waits long for one of this many batches, so that some succeed on a slow machine, too.
const PATIENT_EVERY: u64 = 256;
/// Concurrent changes, as many as the connections to three nodes allow.
const WRITES: usize = 768;
/// Together, these sessions have 1,792 uses under way.
const SESSIONS: usize = 7;
const SESSION_USES: usize = 256;

pub(super) async fn software_batches(attacker: &mut Attacker<'_>) -> Result<()> {
    batches(attacker, SOFTWARE_KEY).await
}

pub(super) async fn hsm_batches(attacker: &mut Attacker<'_>) -> Result<()> {
    batches(attacker, HSM_KEY).await
}

/// Signs batches of messages. The tenant soon gives up on most of them.
async fn batches(attacker: &mut Attacker<'_>, key: &'static str) -> Result<()> {
    let channels = channels(attacker.target, &attacker.target.tenant)?;
    let item = Item {
        input: Some(Input::Message(b"a payment".to_vec())),
    };
    let call = |channel, number| {
        let batch = v1::BatchSignRequest {
            key: key.to_owned(),
            items: vec![item.clone(); BATCH_ITEMS],
            ..v1::BatchSignRequest::default()
        };
        let place = usize::try_from(number).unwrap_or(0) % PATIENCE_MS.len();
        let patience = match number % PATIENT_EVERY {
            0 => CALL_MAX,
            _ => Duration::from_millis(PATIENCE_MS[place]),
        };
        let mut request = Request::new(batch);
        if number % 8 < 4 {
            request.set_timeout(patience);
        }
        let mut uses = CryptoServiceClient::new(channel);
        async move {
            // Unless the request carries its deadline, the node learns only now that nobody waits.
            let answer = timeout(patience, uses.batch_sign(request)).await;
            vec![answer.map_or(NO_ANSWER.to_owned(), |it| outcome(&it))]
        }
        .boxed()
    };
    attacker.flood(&channels, BATCHES, call).await
}

/// Changes the labels of one key without end.
pub(super) async fn writes(attacker: &mut Attacker<'_>) -> Result<()> {
    let channels = channels(attacker.target, &attacker.target.tenant)?;
    let call = |channel, number| {
        let request = v1::UpdateKeyLabelsRequest {
            name: DATA_KEY.to_owned(),
            set: pairs(number),
            ..v1::UpdateKeyLabelsRequest::default()
        };
        let mut keys = KeyServiceClient::new(channel);
        async move { vec![outcome(&keys.update_key_labels(request).await)] }.boxed()
    };
    attacker.flood(&channels, WRITES, call).await
}

/// Re-encrypts a message under new contexts, all on one node. The records of these uses are large.
pub(super) async fn contexts(attacker: &mut Attacker<'_>) -> Result<()> {
    let channels = channels(attacker.target, &attacker.target.tenant)?;
    let mut uses = CryptoServiceClient::new(channels[0].clone());
    let sealed = uses.encrypt(requests::encrypt(DATA_KEY, b"x")).await?;
    let ciphertext = sealed.into_inner().ciphertext;
    let call = |channel, number| {
        let moved = v1::ReEncryptRequest {
            replace_context: true,
            destination_context: pairs(number),
            ..requests::re_encrypt(&ciphertext)
        };
        let uses = std::iter::repeat_n(Use::ReEncrypt(moved), SESSION_USES);
        converse(channel, uses).boxed()
    };
    attacker.flood(&channels[..1], SESSIONS, call).await
}
