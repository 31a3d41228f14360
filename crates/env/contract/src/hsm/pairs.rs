//! The tests of an [`Hsm`] for kinds of keys that a module may offer or not: longer HMACs, and private keys.
//!
//! Signatures are verified outside the module, by aws-lc-rs. No RSA key of 4096 bits is made here, because a module needs many seconds
//! for it.

use super::outside::{Of, input, key_bits, verifies};
use super::{import, wrap_key};
use aws_lc_rs::agreement;
use conclave_env::hsm::{EcCurve, Hash, RsaSize, SignatureScheme};
use conclave_env::limits::KEK_BYTES;
use conclave_env::{Hsm, HsmError, HsmKey, HsmKeyKind};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) const MESSAGE: &[u8] = b"what is signed";

/// RFC 4231, test case 2. The key is "Jefe", followed by zero bytes, which HMAC adds anyway.
const RFC_4231_CASE_2: [(Hash, &str); 3] = [
    (
        Hash::Sha256,
        "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843",
    ),
    (
        Hash::Sha384,
        "af45d2e376484031617f78d2b58a6b1b9c7ef464f5a01b47e42ec3736322445e8e2240ca5e69e2c78b3239ecfab21649",
    ),
    (
        Hash::Sha512,
        "164b7a7bfcf819e2e395fbe73b56e0a387bd64222e831fd610270cd7ea2505549758bf75c05a994a6d034f65f8f0e6fdcaeab1a34d4a6b4b636e070a38bce737",
    ),
];

/// A private key that was made outside, for tests only, and a ciphertext for it that OpenSSL made.
pub(super) const RSA_2048: &[u8] = include_bytes!("rsa_2048.pk8");
pub(super) const RSA_2048_OAEP: &[u8] = include_bytes!("rsa_2048.oaep");

/// The base point of P-256 (SEC 2, section 2.4.2).
const BASE_POINT: &str = "046b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296\
    4fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5";

/// Two modules with the same KEK. Importing a KEK can take a module a second, so all tests share these.
#[derive(Clone, Copy)]
struct Modules<'a> {
    one: &'a dyn Hsm,
    kek: HsmKey,
    /// Another KEK, in `one`.
    stranger: HsmKey,
    two: &'a dyn Hsm,
    kek_two: HsmKey,
}

pub(super) async fn kinds_keep_their_promises(one: &Arc<dyn Hsm>, two: &dyn Hsm) {
    assert!(one.keeps_keys() && one.offers(HsmKeyKind::Mac));
    let kek = import(&**one).await;
    let modules = Modules {
        one: &**one,
        kek,
        stranger: one.import_kek("stranger", &[1; KEK_BYTES]).await.unwrap(),
        two,
        kek_two: import(two).await,
    };
    for kind in HsmKeyKind::ALL {
        if !one.offers(kind) {
            what_is_not_offered_is_unsupported(&**one, kek, kind).await;
        } else if !kind.is_pair() {
            a_secret_kind_is_its_own(&**one, kek, kind).await;
        } else if !is_slow(kind) {
            a_pair_serves_its_kind_and_no_other(modules, kind).await;
        }
    }
    for hash in Hash::ALL {
        if one.offers(HsmKeyKind::of_mac(hash)) {
            an_hmac_is_the_rfcs(&**one, kek, hash).await;
        }
    }
    many_sign_at_once(one, kek).await;
}

fn is_slow(kind: HsmKeyKind) -> bool {
    matches!(
        kind,
        HsmKeyKind::RsaSign(RsaSize::Bits4096)
            | HsmKeyKind::RsaDecrypt(RsaSize::Bits4096, _)
            | HsmKeyKind::RsaUnwrap(RsaSize::Bits4096, _)
    )
}

/// Whether a module can mistake a wrapped key of kind `one` for a key of kind `two`.
pub(super) fn is_like(one: HsmKeyKind, two: HsmKeyKind) -> bool {
    // The PKCS#8 of these keys can be as long as such a secret, and a wrapped import does not show its kind.
    let as_long = [
        (HsmKeyKind::Ed25519, HsmKeyKind::MacSha384),
        (HsmKeyKind::Ecdsa(EcCurve::K256), HsmKeyKind::MacSha512),
    ];
    if as_long.contains(&(one, two)) {
        return true;
    }
    let form = |kind| match kind {
        HsmKeyKind::Ecdh(curve) => HsmKeyKind::Ecdsa(curve),
        HsmKeyKind::RsaDecrypt(size, _) | HsmKeyKind::RsaUnwrap(size, _) => {
            HsmKeyKind::RsaSign(size)
        }
        HsmKeyKind::Mac
        | HsmKeyKind::MacSha384
        | HsmKeyKind::MacSha512
        | HsmKeyKind::Ed25519
        | HsmKeyKind::Ecdsa(_)
        | HsmKeyKind::RsaSign(_) => kind,
    };
    form(one) == form(two)
}

fn schemes() -> Vec<SignatureScheme> {
    let mut schemes = vec![SignatureScheme::Ed25519, SignatureScheme::Ecdsa];
    schemes.extend(Hash::ALL.map(SignatureScheme::RsaPkcs1));
    schemes.extend(Hash::ALL.map(SignatureScheme::RsaPss));
    schemes
}

pub(super) fn assert_refused<T: std::fmt::Debug>(
    result: &Result<T, HsmError>,
    what: &dyn std::fmt::Debug,
) {
    let is_refused = matches!(result, Err(HsmError::Refused { .. }));
    assert!(is_refused, "{what:?}: {result:?}");
}

fn assert_unsupported<T: std::fmt::Debug>(result: &Result<T, HsmError>, kind: HsmKeyKind) {
    let Err(HsmError::Unsupported { mechanism }) = result else {
        panic!("{kind:?}: {result:?}");
    };
    assert!(mechanism.starts_with("CKM_"), "{mechanism}");
}

/// Expects the error for a key of the wrong kind, or for a use for which no kind is offered.
pub(super) fn assert_not_for_this<T: std::fmt::Debug>(
    result: &Result<T, HsmError>,
    kind: HsmKeyKind,
) {
    let is_denied = matches!(
        result,
        Err(HsmError::Failed { .. } | HsmError::Unsupported { .. })
    );
    assert!(is_denied, "{kind:?}: {result:?}");
}

async fn what_is_not_offered_is_unsupported(hsm: &dyn Hsm, kek: HsmKey, kind: HsmKeyKind) {
    let wrapped = wrap_key(kind, &[7; 32]);
    assert_unsupported(&hsm.generate_wrapped(kek, kind).await, kind);
    assert_unsupported(&hsm.generate_pair_wrapped(kek, kind).await, kind);
    assert_unsupported(&hsm.unwrap(kek, &wrapped, kind).await, kind);
    let is_last_of = |kinds: &[HsmKeyKind]| !kinds.iter().any(|kind| hsm.offers(*kind));
    for scheme in schemes() {
        if scheme.kinds().contains(&kind) && is_last_of(scheme.kinds()) {
            assert_unsupported(&hsm.sign(kek, scheme, &[7; 32]).await, kind);
        }
    }
    for hash in Hash::ALL {
        if HsmKeyKind::of_mac(hash) == kind {
            let mut out = vec![0; hash.bytes()];
            assert_unsupported(&hsm.hmac(kek, hash, MESSAGE, &mut out).await, kind);
        }
    }
    if HsmKeyKind::ECDH.contains(&kind) && is_last_of(&HsmKeyKind::ECDH) {
        let point = hex::decode(BASE_POINT).unwrap();
        let shared = hsm.derive_ecdh(kek, &point, &mut [0; 32]).await;
        assert_unsupported(&shared, kind);
    }
    if HsmKeyKind::RSA_DECRYPT.contains(&kind) && is_last_of(&HsmKeyKind::RSA_DECRYPT) {
        let mut out = [0; 256];
        let read = hsm.decrypt_oaep(kek, &[], RSA_2048_OAEP, &mut out).await;
        assert_unsupported(&read, kind);
    }
    if HsmKeyKind::RSA_UNWRAP.contains(&kind) && is_last_of(&HsmKeyKind::RSA_UNWRAP) {
        assert!(!hsm.imports(HsmKeyKind::Mac));
        let imported = hsm.import_wrapped(kek, kek, &[7; 424], HsmKeyKind::Mac);
        assert_unsupported(&imported.await, kind);
    }
}

async fn a_secret_kind_is_its_own(hsm: &dyn Hsm, kek: HsmKey, kind: HsmKeyKind) {
    let wrapped = hsm.generate_wrapped(kek, kind).await.unwrap();
    let bytes = kind.secret_bytes().unwrap();
    assert_eq!(wrapped.len(), bytes + 8, "{kind:?}: RFC 5649");
    assert_not_for_this(&hsm.generate_pair_wrapped(kek, kind).await, kind);
    refused_as_all_others(hsm, kek, &wrapped, kind).await;
    let key = hsm.unwrap(kek, &wrapped, kind).await.unwrap();
    useless_for_all_others(hsm, key, kind).await;
    hsm.destroy(key).await.unwrap();
}

/// The module refuses to unwrap a key as another kind, if it can tell the two kinds apart.
async fn refused_as_all_others(hsm: &dyn Hsm, kek: HsmKey, wrapped: &[u8], kind: HsmKeyKind) {
    for other in HsmKeyKind::ALL {
        if hsm.offers(other) && !is_like(kind, other) {
            let taken = hsm.unwrap(kek, wrapped, other).await;
            assert_refused(&taken, &(kind, other));
        }
    }
}

/// A key refuses every use that its kind does not allow, and still works afterwards.
pub(super) async fn useless_for_all_others(hsm: &dyn Hsm, key: HsmKey, kind: HsmKeyKind) {
    for scheme in schemes() {
        if !scheme.kinds().contains(&kind) {
            for length in [32, 48, 64] {
                let signed = hsm.sign(key, scheme, &vec![7; length]).await;
                assert_not_for_this(&signed, kind);
            }
        }
    }
    for hash in Hash::ALL {
        if HsmKeyKind::of_mac(hash) != kind {
            let mut out = vec![0; hash.bytes()];
            assert_not_for_this(&hsm.hmac(key, hash, MESSAGE, &mut out).await, kind);
            assert!(out.iter().all(|byte| *byte == 0), "nothing is given out");
        }
    }
    if !HsmKeyKind::ECDH.contains(&kind) {
        let (point, mut out) = (hex::decode(BASE_POINT).unwrap(), [0; 32]);
        assert_not_for_this(&hsm.derive_ecdh(key, &point, &mut out).await, kind);
        assert_eq!(out, [0; 32]);
    }
    if !HsmKeyKind::RSA_DECRYPT.contains(&kind) {
        let mut out = [0; 256];
        let read = hsm.decrypt_oaep(key, &[], RSA_2048_OAEP, &mut out).await;
        assert_not_for_this(&read, kind);
        assert_eq!(out, [0; 256]);
    }
    if !HsmKeyKind::RSA_UNWRAP.contains(&kind) {
        let imported = hsm.import_wrapped(key, key, &[7; 424], HsmKeyKind::Mac);
        assert_not_for_this(&imported.await, kind);
    }
    let wrapped = hsm.generate_wrapped(key, HsmKeyKind::Mac).await;
    assert_not_for_this(&wrapped, kind);
    let unwrapped = hsm.unwrap(key, &[7; 40], HsmKeyKind::Mac).await;
    assert_not_for_this(&unwrapped, kind);
    let read = hsm.unwrap_secret(key, &[7; 40], &mut [0; 32]).await;
    assert_not_for_this(&read, kind);
    hsm.check(key).await.unwrap();
}

async fn an_hmac_is_the_rfcs(hsm: &dyn Hsm, kek: HsmKey, hash: Hash) {
    let kind = HsmKeyKind::of_mac(hash);
    let mut secret = vec![0; hash.bytes()];
    secret[..4].copy_from_slice(b"Jefe");
    let key = hsm.unwrap(kek, &wrap_key(kind, &secret), kind).await;
    let key = key.unwrap();
    let mut out = vec![0; hash.bytes()];
    let message = b"what do ya want for nothing?";
    hsm.hmac(key, hash, message, &mut out).await.unwrap();
    assert!(RFC_4231_CASE_2.contains(&(hash, &hex::encode(&out))));
    for wrong in [hash.bytes() - 1, hash.bytes() + 1] {
        let result = hsm.hmac(key, hash, message, &mut vec![0; wrong]).await;
        assert!(matches!(result, Err(HsmError::Failed { .. })), "{result:?}");
    }
    hsm.destroy(key).await.unwrap();
}

async fn a_pair_serves_its_kind_and_no_other(modules: Modules<'_>, kind: HsmKeyKind) {
    let Modules { one, kek, two, .. } = modules;
    assert_not_for_this(&one.generate_wrapped(kek, kind).await, kind);
    let pair = one.generate_pair_wrapped(kek, kind).await.unwrap();
    let key = one.unwrap(kek, &pair.private, kind).await.unwrap();
    serves((one, kek), key, &pair.public, kind).await;
    useless_for_all_others(one, key, kind).await;
    refused_as_all_others(one, kek, &pair.private, kind).await;
    refused_when_damaged(one, kek, &pair.private, kind).await;
    let strange = one.unwrap(modules.stranger, &pair.private, kind).await;
    assert_refused(&strange, &kind);
    if two.offers(kind) {
        let kek = modules.kek_two;
        let key = two.unwrap(kek, &pair.private, kind).await.unwrap();
        serves((two, kek), key, &pair.public, kind).await;
        two.destroy(key).await.unwrap();
    }
    // The key still works after all these errors.
    serves((one, kek), key, &pair.public, kind).await;
    one.destroy(key).await.unwrap();
    assert_eq!(one.check(key).await, Err(HsmError::KeyGone));
    for scheme in schemes() {
        if scheme.kinds().contains(&kind) {
            let signed = one.sign(key, scheme, &input((kind, scheme), MESSAGE)).await;
            assert_eq!(signed, Err(HsmError::KeyGone));
        }
    }
}

async fn refused_when_damaged(hsm: &dyn Hsm, kek: HsmKey, wrapped: &[u8], kind: HsmKeyKind) {
    // Damages each byte of a short wrapped key, and some bytes of a long one.
    let mut inputs: Vec<Vec<u8>> = (0..wrapped.len())
        .step_by(wrapped.len().div_ceil(100))
        .map(|at| {
            let mut damaged = wrapped.to_vec();
            damaged[at] ^= 1;
            damaged
        })
        .collect();
    inputs.push(Vec::new());
    inputs.push(wrapped[..wrapped.len() - 8].to_vec());
    inputs.push([wrapped, &[0; 8]].concat());
    inputs.push(vec![0; wrapped.len()]);
    inputs.push(vec![0; 1 << 20]);
    for input in &inputs {
        assert_refused(&hsm.unwrap(kek, input, kind).await, &kind);
    }
}

/// Uses a private key, and checks with the public key that it was the right one.
pub(super) async fn serves(
    (hsm, kek): (&dyn Hsm, HsmKey),
    key: HsmKey,
    public: &[u8],
    kind: HsmKeyKind,
) {
    for scheme in schemes() {
        if scheme.kinds().contains(&kind) {
            signs(hsm, key, public, (kind, scheme)).await;
        }
    }
    if let HsmKeyKind::Ecdh(curve) = kind {
        agrees((hsm, kek), key, public, curve).await;
    }
    if HsmKeyKind::RSA_DECRYPT.contains(&kind) {
        let read = hsm.decrypt_oaep(key, &[], &[7; 256], &mut [0; 256]).await;
        assert_refused(&read, &kind);
    }
}

async fn signs(hsm: &dyn Hsm, key: HsmKey, public: &[u8], of: Of) {
    let input = input(of, MESSAGE);
    let signature = hsm.sign(key, of.1, &input).await.unwrap();
    assert!(verifies(public, of, MESSAGE, &signature), "{of:?}");
    assert!(!verifies(public, of, b"another", &signature), "{of:?}");
    if of.1 != SignatureScheme::Ed25519 {
        for wrong in [0, input.len() - 1, input.len() + 1] {
            let signed = hsm.sign(key, of.1, &vec![7; wrong]).await;
            assert_not_for_this(&signed, of.0);
        }
    }
}

async fn agrees((hsm, kek): (&dyn Hsm, HsmKey), key: HsmKey, public: &[u8], curve: EcCurve) {
    let (kind, bytes) = (HsmKeyKind::Ecdh(curve), curve.bytes());
    let algorithm = match curve {
        EcCurve::P256 => &agreement::ECDH_P256,
        EcCurve::P384 => &agreement::ECDH_P384,
        EcCurve::P521 => &agreement::ECDH_P521,
        EcCurve::K256 => unreachable!("no algorithm agrees on this curve"),
    };
    let own = key_bits(public, kind);
    let mut shared = vec![0; bytes];
    // Several peers, because half of the secrets on P-521 begin with a zero byte. The first peer is the base point.
    let peers = (1..=8).map(|last| [vec![0; bytes - 1], vec![last]].concat());
    let mut good = Vec::new();
    for scalar in peers {
        let peer = agreement::PrivateKey::from_private_key(algorithm, &scalar).unwrap();
        good = peer.compute_public_key().unwrap().as_ref().to_vec();
        hsm.derive_ecdh(key, &good, &mut shared).await.unwrap();
        let own = agreement::UnparsedPublicKey::new(algorithm, &own);
        let outside = agreement::agree(&peer, own, (), |secret| Ok(secret.to_vec()));
        assert_eq!(outside.as_ref(), Ok(&shared), "{curve:?}");
    }
    let other = hsm.generate_pair_wrapped(kek, kind).await.unwrap();
    assert_ne!(own, key_bits(&other.public, kind));
    let length = u8::try_from(good.len()).unwrap();
    let mut wrong = vec![
        Vec::new(),
        vec![0],
        vec![0; good.len()],
        [vec![4], vec![0; 2 * bytes]].concat(),
        [vec![4], vec![0xFF; 2 * bytes]].concat(),
        good[..2 * bytes].to_vec(),
        [&good[..], &[0]].concat(),
        [&[4, length], &good[..]].concat(),
        // Compressed, and in the hybrid form.
        [&[3], &good[1..=bytes]].concat(),
        [&[7], &good[1..]].concat(),
    ];
    for at in [1, bytes, bytes + 1, 2 * bytes] {
        let mut off_curve = good.clone();
        off_curve[at] ^= 1;
        wrong.push(off_curve);
    }
    let mut nothing = vec![0; bytes];
    for point in wrong {
        let derived = hsm.derive_ecdh(key, &point, &mut nothing).await;
        assert_refused(&derived, &point);
        assert_eq!(nothing, vec![0; bytes]);
    }
}

async fn many_sign_at_once(hsm: &Arc<dyn Hsm>, kek: HsmKey) {
    let kinds = [HsmKeyKind::Ed25519, HsmKeyKind::Ecdsa(EcCurve::P256)];
    let Some(kind) = kinds.into_iter().find(|kind| hsm.offers(*kind)) else {
        return;
    };
    let scheme = if kind == HsmKeyKind::Ed25519 {
        SignatureScheme::Ed25519
    } else {
        SignatureScheme::Ecdsa
    };
    let pair = hsm.generate_pair_wrapped(kek, kind).await.unwrap();
    let key = hsm.unwrap(kek, &pair.private, kind).await.unwrap();
    let pair = Arc::new(pair);
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..20_u8 {
        let (hsm, pair) = (Arc::clone(hsm), Arc::clone(&pair));
        tasks.spawn(async move {
            let input = input((kind, scheme), &[number]);
            let signature = hsm.sign(key, scheme, &input).await.unwrap();
            assert!(verifies(
                &pair.public,
                (kind, scheme),
                &[number],
                &signature
            ));
            signature
        });
    }
    let signatures: BTreeSet<Vec<u8>> = tasks.join_all().await.into_iter().collect();
    assert_eq!(signatures.len(), 20, "no answer went to another caller");
    hsm.clear().await.unwrap();
    let gone = hsm.sign(key, scheme, &input((kind, scheme), MESSAGE)).await;
    assert_eq!(gone, Err(HsmError::KeyGone));
    let kek = import(&**hsm).await;
    let key = hsm.unwrap(kek, &pair.private, kind).await.unwrap();
    serves((&**hsm, kek), key, &pair.public, kind).await;
}
