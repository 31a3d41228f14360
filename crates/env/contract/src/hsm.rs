//! The test suite for every [`Hsm`].

mod imports;
mod known;
mod outside;
mod pairs;

use aes_kw::{KeyInit, KwpAes256};
use conclave_env::limits::{KEK_BYTES, KEY_BYTES};
use conclave_env::{Hsm, HsmError, HsmKey, HsmKeyKind};
use std::collections::BTreeSet;
use std::sync::Arc;

const LABEL: &str = "contract";
const SECRETS_KEK: [u8; KEY_BYTES] = [0x5A; KEY_BYTES];
/// The halves differ.
const KEK: [u8; KEK_BYTES] = {
    let mut kek = [0xC3; KEK_BYTES];
    kek[0] = 0x3C;
    kek
};

/// RFC 4231, test case 1: the key is 20 times 0x0b. HMAC pads a key with zero bytes to its block, so 32 bytes, of
/// which the last 12 are zero, are the same key.
const RFC_4231_CASE_1: [u8; 32] = [
    0xb0, 0x34, 0x4c, 0x61, 0xd8, 0xdb, 0x38, 0x53, 0x5c, 0xa8, 0xaf, 0xce, 0xaf, 0x0b, 0xf1, 0x2b,
    0x88, 0x1d, 0xc2, 0x00, 0xc9, 0x83, 0x3d, 0xa7, 0x26, 0xe9, 0x37, 0x6c, 0x2e, 0x32, 0xcf, 0xf7,
];

/// The two modules share nothing but the KEKs that are imported into both.
pub async fn hsm_contract(one: Arc<dyn Hsm>, two: Arc<dyn Hsm>) {
    randomness_differs(&*one).await;
    hmac_is_the_rfcs(&*one).await;
    modules_of_one_kek_understand_each_other(&*one, &*two).await;
    secrets_come_back(&*one).await;
    a_secret_tells_one_kek_from_another(&*one).await;
    a_key_travels_only_under_its_own_kek(&*one, &*two).await;
    what_stays_is_not_read(&*one).await;
    damaged_input_is_refused_and_harms_nobody(&*one).await;
    destroyed_keys_are_gone(&*one).await;
    pairs::kinds_keep_their_promises(&one, &*two).await;
    known::a_key_made_outside_is_understood(&*one).await;
    imports::keys_come_from_outside(&*one, &*two).await;
    many_calls_at_once(Arc::clone(&one)).await;
    clearing_removes_everything(&*one).await;
}

async fn import(hsm: &dyn Hsm) -> HsmKey {
    hsm.import_kek(LABEL, &KEK).await.unwrap()
}

async fn import_secrets_kek(hsm: &dyn Hsm) -> HsmKey {
    hsm.import_secrets_kek(LABEL, &SECRETS_KEK).await.unwrap()
}

/// Wraps a key outside the module, as in RFC 5649.
fn wrap(kek: &[u8], secret: &[u8]) -> Vec<u8> {
    let kek: &[u8; KEY_BYTES] = kek.try_into().unwrap();
    let mut wrapped = vec![0; secret.len().next_multiple_of(8) + 8];
    let kek = KwpAes256::new(kek.into());
    kek.wrap_key(secret, &mut wrapped).unwrap();
    wrapped
}

/// Wraps a key of this kind under the right half of the KEK.
fn wrap_key(kind: HsmKeyKind, key: &[u8]) -> Vec<u8> {
    let (secret_keys, private_keys) = KEK.split_at(KEY_BYTES);
    let half = if kind.is_pair() {
        private_keys
    } else {
        secret_keys
    };
    wrap(half, key)
}

async fn hmac(hsm: &dyn Hsm, key: HsmKey, message: &[u8]) -> Result<[u8; 32], HsmError> {
    let mut out = [0; 32];
    hsm.hmac_sha256(key, message, &mut out).await.map(|()| out)
}

async fn randomness_differs(hsm: &dyn Hsm) {
    hsm.ping().await.unwrap();
    assert!(!hsm.description().is_empty());
    let (mut one, mut two) = ([0; 64], [0; 64]);
    hsm.random(&mut one).await.unwrap();
    hsm.random(&mut two).await.unwrap();
    assert_ne!(one, two);
}

async fn hmac_is_the_rfcs(hsm: &dyn Hsm) {
    let kek = import(hsm).await;
    let mut secret = [0; 32];
    secret[..20].fill(0x0b);
    let wrapped = wrap_key(HsmKeyKind::Mac, &secret);
    let key = hsm.unwrap(kek, &wrapped, HsmKeyKind::Mac).await.unwrap();
    assert_eq!(hmac(hsm, key, b"Hi There").await.unwrap(), RFC_4231_CASE_1);
    let messages: [&[u8]; 5] = [b"a", b"b", b"Hi There", b"c", b"d"];
    let mut codes = [0; 5 * 32];
    let each = hsm.hmac_each(key, conclave_env::hsm::Hash::Sha256, &messages, &mut codes);
    each.await.unwrap();
    for (message, code) in messages.iter().zip(codes.chunks(32)) {
        assert_eq!(hmac(hsm, key, message).await.unwrap(), code);
    }
}

async fn modules_of_one_kek_understand_each_other(one: &dyn Hsm, two: &dyn Hsm) {
    let (kek_one, kek_two) = (import(one).await, import(two).await);
    let mac = two
        .generate_wrapped(kek_two, HsmKeyKind::Mac)
        .await
        .unwrap();
    let another = two
        .generate_wrapped(kek_two, HsmKeyKind::Mac)
        .await
        .unwrap();
    assert_ne!(mac, another);
    let mac_one = one.unwrap(kek_one, &mac, HsmKeyKind::Mac).await.unwrap();
    let mac_two = two.unwrap(kek_two, &mac, HsmKeyKind::Mac).await.unwrap();
    let tag = hmac(one, mac_one, b"message").await.unwrap();
    assert_eq!(tag, hmac(two, mac_two, b"message").await.unwrap());
    assert_ne!(tag, hmac(two, mac_two, b"another").await.unwrap());
    let stranger = one.import_kek("stranger", &[1; KEK_BYTES]).await.unwrap();
    let wrong = one.unwrap(stranger, &mac, HsmKeyKind::Mac).await;
    assert!(matches!(wrong, Err(HsmError::Refused { .. })), "{wrong:?}");
}

async fn secrets_come_back(hsm: &dyn Hsm) {
    let kek = import_secrets_kek(hsm).await;
    let secret: [u8; KEY_BYTES] = std::array::from_fn(|at| u8::try_from(at).unwrap() + 1);
    let mut out = [0; KEY_BYTES];
    hsm.unwrap_secret(kek, &wrap(&SECRETS_KEK, &secret), &mut out)
        .await
        .unwrap();
    assert_eq!(out, secret);
    let mut out = [0; KEY_BYTES];
    for length in [8, 16, 24, 40, 64] {
        let wrapped = wrap(&SECRETS_KEK, &vec![7; length]);
        let result = hsm.unwrap_secret(kek, &wrapped, &mut out).await;
        assert!(
            matches!(result, Err(HsmError::Refused { .. })),
            "{length}: {result:?}"
        );
        assert_eq!(out, [0; KEY_BYTES], "nothing is given out");
    }
}

/// The module of a region has its own KEK, and that of home beside it.
async fn a_key_travels_only_under_its_own_kek(home: &dyn Hsm, region: &dyn Hsm) {
    let kind = HsmKeyKind::Mac;
    let own = region
        .import_kek("region", &[0x77; KEK_BYTES])
        .await
        .unwrap();
    let (at_home, taken) = (import(home).await, import(region).await);
    let shared = home.generate_wrapped(at_home, kind).await.unwrap();
    let there = home.unwrap(at_home, &shared, kind).await.unwrap();
    let here = region.unwrap(taken, &shared, kind).await.unwrap();
    assert_eq!(
        hmac(region, here, b"same").await.unwrap(),
        hmac(home, there, b"same").await.unwrap()
    );
    let unshared = region.generate_wrapped(own, kind).await.unwrap();
    for (hsm, kek, wrapped) in [
        (region, own, &shared),
        (region, taken, &unshared),
        (home, at_home, &unshared),
    ] {
        let unwrapped = hsm.unwrap(kek, wrapped, kind).await;
        assert!(
            matches!(unwrapped, Err(HsmError::Refused { .. })),
            "{unwrapped:?}"
        );
    }
}

async fn a_secret_tells_one_kek_from_another(hsm: &dyn Hsm) {
    let (secrets_kek, secret) = (import_secrets_kek(hsm).await, [7; KEY_BYTES]);
    let wrapped = wrap(&SECRETS_KEK, &secret);
    let mut half_right = KEK;
    half_right[KEY_BYTES] ^= 1;
    for (label, kek) in [(LABEL, KEK), ("stranger", half_right)] {
        let (secret_keys, private_keys) = kek.split_at(KEY_BYTES);
        let expected = [wrap(secret_keys, &secret), wrap(private_keys, &secret)].concat();
        let kek = hsm.import_kek(label, &kek).await.unwrap();
        let wraps = hsm.rewrap_secret(secrets_kek, &wrapped, kek).await;
        assert_eq!(wraps, Ok(expected));
        let other = wrap(&[1; KEY_BYTES], &secret);
        let refused = hsm.rewrap_secret(secrets_kek, &other, kek).await;
        pairs::assert_refused(&refused, &"of another KEK");
        let confused = hsm.rewrap_secret(kek, &wrapped, kek).await;
        pairs::assert_not_for_this(&confused, HsmKeyKind::Mac);
    }
}

/// Each KEK unwraps only the keys that it is for.
async fn what_stays_is_not_read(hsm: &dyn Hsm) {
    let (kek, secrets_kek) = (import(hsm).await, import_secrets_kek(hsm).await);
    let kind = HsmKeyKind::Mac;
    let wrapped = hsm.generate_wrapped(kek, kind).await.unwrap();
    let mut out = [0; KEY_BYTES];
    let read = hsm.unwrap_secret(kek, &wrapped, &mut out).await;
    pairs::assert_not_for_this(&read, kind);
    let read = hsm.unwrap_secret(secrets_kek, &wrapped, &mut out).await;
    pairs::assert_refused(&read, &kind);
    assert_eq!(out, [0; KEY_BYTES]);
    let made = hsm.generate_wrapped(secrets_kek, kind).await;
    pairs::assert_not_for_this(&made, kind);
    let secret = wrap(&SECRETS_KEK, &[7; KEY_BYTES]);
    let unwrapped = hsm.unwrap(secrets_kek, &secret, kind).await;
    pairs::assert_not_for_this(&unwrapped, kind);
}

async fn damaged_input_is_refused_and_harms_nobody(hsm: &dyn Hsm) {
    let (kek, secrets_kek) = (import(hsm).await, import_secrets_kek(hsm).await);
    let (key, secret) = (
        wrap_key(HsmKeyKind::Mac, &[7; 32]),
        wrap(&SECRETS_KEK, &[7; 32]),
    );
    let mut inputs = vec![
        Vec::new(),
        vec![0; 8],
        vec![0; 39],
        vec![0; 40],
        vec![0; 1 << 20],
    ];
    for good in [&key, &secret] {
        for at in 0..good.len() {
            let mut damaged = good.clone();
            damaged[at] ^= 1;
            inputs.push(damaged);
        }
        inputs.push(good[..32].to_vec());
        inputs.push([&good[..], &[0; 8]].concat());
    }
    let mut out = [0; KEY_BYTES];
    for input in &inputs {
        let result = hsm.unwrap(kek, input, HsmKeyKind::Mac).await;
        pairs::assert_refused(&result, input);
        let result = hsm.unwrap_secret(secrets_kek, input, &mut out).await;
        pairs::assert_refused(&result, input);
    }
    let stranger = hsm.import_secrets_kek("stranger", &[1; KEY_BYTES]).await;
    let result = hsm
        .unwrap_secret(stranger.unwrap(), &secret, &mut out)
        .await;
    pairs::assert_refused(&result, &"another KEK");
    assert_eq!(out, [0; KEY_BYTES]);
    let short = wrap_key(HsmKeyKind::Mac, &[7; 16]);
    let result = hsm.unwrap(kek, &short, HsmKeyKind::Mac).await;
    pairs::assert_refused(&result, &"128 bits");
    // The session still works after all these errors.
    hsm.check(kek).await.unwrap();
    hsm.unwrap(kek, &key, HsmKeyKind::Mac).await.unwrap();
    hsm.unwrap_secret(secrets_kek, &secret, &mut out)
        .await
        .unwrap();
    assert_eq!(out, [7; KEY_BYTES]);
}

async fn destroyed_keys_are_gone(hsm: &dyn Hsm) {
    let kek = import(hsm).await;
    let wrapped = hsm.generate_wrapped(kek, HsmKeyKind::Mac).await.unwrap();
    let key = hsm.unwrap(kek, &wrapped, HsmKeyKind::Mac).await.unwrap();
    let twin = hsm.unwrap(kek, &wrapped, HsmKeyKind::Mac).await.unwrap();
    assert_ne!(key, twin);
    hsm.destroy(key).await.unwrap();
    hsm.destroy(key).await.unwrap();
    assert_eq!(hmac(hsm, key, b"x").await, Err(HsmError::KeyGone));
    assert_eq!(hsm.check(key).await, Err(HsmError::KeyGone));
    hmac(hsm, twin, b"x").await.unwrap();
    hsm.check(kek).await.unwrap();
    assert_eq!(hsm.check(HsmKey(u64::MAX)).await, Err(HsmError::KeyGone));
}

async fn many_calls_at_once(hsm: Arc<dyn Hsm>) {
    let kek = import(&*hsm).await;
    let wrapped = hsm.generate_wrapped(kek, HsmKeyKind::Mac).await.unwrap();
    let key = hsm.unwrap(kek, &wrapped, HsmKeyKind::Mac).await.unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..50_u8 {
        let hsm = Arc::clone(&hsm);
        let wrapped = wrapped.clone();
        tasks.spawn(async move {
            let own = hsm.unwrap(kek, &wrapped, HsmKeyKind::Mac).await.unwrap();
            let tag = hmac(&*hsm, own, &[number]).await.unwrap();
            assert_eq!(tag, hmac(&*hsm, key, &[number]).await.unwrap());
            hsm.destroy(own).await.unwrap();
            tag
        });
    }
    let tags: BTreeSet<[u8; 32]> = tasks.join_all().await.into_iter().collect();
    assert_eq!(tags.len(), 50, "no answer went to another caller");
}

async fn clearing_removes_everything(hsm: &dyn Hsm) {
    let (kek, secrets_kek) = (import(hsm).await, import_secrets_kek(hsm).await);
    let wrapped = hsm.generate_wrapped(kek, HsmKeyKind::Mac).await.unwrap();
    let key = hsm.unwrap(kek, &wrapped, HsmKeyKind::Mac).await.unwrap();
    let secret = wrap(&SECRETS_KEK, &[7; KEY_BYTES]);
    hsm.clear().await.unwrap();
    assert_eq!(hsm.check(kek).await, Err(HsmError::KeyGone));
    assert_eq!(hmac(hsm, key, b"x").await, Err(HsmError::KeyGone));
    let mut out = [0; KEY_BYTES];
    let read = hsm.unwrap_secret(secrets_kek, &secret, &mut out).await;
    assert_eq!(read, Err(HsmError::KeyGone));
    assert_eq!(hsm.find_kek(LABEL).await, Ok(None));
    assert_eq!(hsm.find_secrets_kek(LABEL).await, Ok(None));
    let again = import(hsm).await;
    assert_ne!(again, kek, "a handle is never used twice");
    let key = hsm.unwrap(again, &wrapped, HsmKeyKind::Mac).await.unwrap();
    hmac(hsm, key, b"x").await.unwrap();
    hsm.clear().await.unwrap();
}
