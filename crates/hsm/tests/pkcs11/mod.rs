//! PKCS#11 keeps the contract, on SoftHSM2.

#![allow(clippy::unwrap_used, reason = "tests")]

mod certificates;
mod objects;
mod seals;

use crate::pkcs11::objects::look;
use conclave_contract::hsm_contract;
use conclave_env::hsm::{EcCurve, Hash, OaepHash, RsaSize, SignatureScheme};
use conclave_env::limits::{KEK_BYTES, KEY_BYTES};
use conclave_env::{Hsm, HsmError, HsmKeyKind};
use conclave_hsm::{Import, Owner, Pin, Pkcs11Config, Pkcs11Hsm, Residency};
use ring::digest::{SHA512, digest};
use ring::signature::{RSA_PSS_2048_8192_SHA512, UnparsedPublicKey};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use x509_parser::prelude::FromDer;
use x509_parser::x509::SubjectPublicKeyInfo;

const MODULES: [&str; 3] = [
    "/usr/lib/softhsm/libsofthsm2.so",
    "/usr/lib/x86_64-linux-gnu/softhsm/libsofthsm2.so",
    "/usr/lib64/pkcs11/libsofthsm2.so",
];

/// SoftHSM finds its tokens by an environment variable, and a process loads SoftHSM only once. So each test runs itself again in a
/// process that has the variable. `test` is the test's path below this module.
fn in_own_process(test: &str, labels: &[&str]) -> Option<PathBuf> {
    with_mechanisms(test, labels, "ALL")
}

fn with_mechanisms(test: &str, labels: &[&str], mechanisms: &str) -> Option<PathBuf> {
    let module = MODULES.iter().map(PathBuf::from).find(|path| path.exists());
    let module = module.expect("SoftHSM2 is installed (apt install softhsm2)");
    if std::env::var_os("CONCLAVE_TEST_TOKENS").is_some() {
        return Some(module);
    }
    let dir = tempfile::tempdir().unwrap();
    let (config, tokens) = (dir.path().join("softhsm2.conf"), dir.path().join("tokens"));
    std::fs::create_dir(&tokens).unwrap();
    let output = format!(
        "directories.tokendir = {}\nlog.level = ERROR\nslots.mechanisms = {mechanisms}\n",
        tokens.display()
    );
    std::fs::write(&config, output).unwrap();
    for label in labels {
        let made = Command::new("softhsm2-util")
            .args([
                "--init-token",
                "--free",
                "--label",
                label,
                "--pin",
                "1234",
                "--so-pin",
                "5678",
            ])
            .env("SOFTHSM2_CONF", &config)
            .output()
            .unwrap();
        assert!(made.status.success(), "{made:?}");
    }
    let run = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", &format!("pkcs11::{test}")])
        .args(["--include-ignored", "--nocapture"])
        .env("SOFTHSM2_CONF", &config)
        .env("CONCLAVE_TEST_TOKENS", &tokens)
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&run.stdout).into_owned();
    assert!(
        run.status.success(),
        "{output}{}",
        String::from_utf8_lossy(&run.stderr)
    );
    assert!(output.contains("1 passed"), "{output}");
    None
}

fn tokens() -> PathBuf {
    std::env::var_os("CONCLAVE_TEST_TOKENS").unwrap().into()
}

fn config(module: &Path, token: &str) -> Pkcs11Config {
    Pkcs11Config {
        module: module.to_owned(),
        token: token.to_owned(),
        pin: Pin::new("1234".to_owned()),
        owner: Owner::new("cluster", "1"),
        sealed_kek: tokens().with_file_name("sealed-kek"),
        residency: Residency::Session,
        import: Import::CreateObject,
        threads: 2,
        queue_max: 1024,
        keys_max: 4096,
    }
}

fn open_error(config: Pkcs11Config) -> HsmError {
    Pkcs11Hsm::open(config).err().expect("it must not open")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn two_tokens_keep_the_contract() {
    let Some(module) = in_own_process("two_tokens_keep_the_contract", &["one", "two"]) else {
        return;
    };
    let one = Pkcs11Hsm::open(config(&module, "one")).unwrap();
    let mut by_rsa = config(&module, "two");
    by_rsa.residency = Residency::Token;
    by_rsa.import = Import::UnwrapRsa;
    let two = Pkcs11Hsm::open(by_rsa).unwrap();
    assert!(one.description().contains("one"));
    let (one, two): (Arc<dyn Hsm>, Arc<dyn Hsm>) = (Arc::new(one), Arc::new(two));
    hsm_contract(Arc::clone(&one), Arc::clone(&two)).await;
    hsm_contract(two, one).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn blobs_are_interchangeable_with_the_in_process_module() {
    let test = "blobs_are_interchangeable_with_the_in_process_module";
    let Some(module) = in_own_process(test, &["one"]) else {
        return;
    };
    let one = Pkcs11Hsm::open(config(&module, "one")).unwrap();
    hsm_contract(Arc::new(one), Arc::new(conclave_mem::seeded_hsm(1))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_wrong_is_said() {
    let Some(module) = in_own_process("what_is_wrong_is_said", &["one"]) else {
        return;
    };
    let error = open_error(config(Path::new("/nowhere.so"), "one"));
    assert!(matches!(error, HsmError::ModuleMissing { .. }), "{error}");
    let error = open_error(config(&module, "two"));
    assert_eq!(
        error,
        HsmError::TokenMissing {
            label: "two".to_owned()
        }
    );
    let mut wrong = config(&module, "one");
    wrong.pin = Pin::new("4321-canary".to_owned());
    let error = open_error(wrong);
    assert_eq!(
        error,
        HsmError::WrongPin {
            label: "one".to_owned()
        }
    );
    assert!(!error.to_string().contains("4321-canary"));
    Pkcs11Hsm::open(config(&module, "one"))
        .unwrap()
        .ping()
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn keks_on_the_token_survive_a_restart_and_no_clearing() {
    let test = "keks_on_the_token_survive_a_restart_and_no_clearing";
    let Some(module) = in_own_process(test, &["one"]) else {
        return;
    };
    let resident = || {
        let mut config = config(&module, "one");
        config.residency = Residency::Token;
        Pkcs11Hsm::open(config).unwrap()
    };
    let hsm = resident();
    assert_eq!(hsm.find_kek("kek").await, Ok(None));
    assert_eq!(hsm.find_secrets_kek("kek").await, Ok(None));
    hsm.import_kek("kek", &[1; KEK_BYTES]).await.unwrap();
    let kek = hsm.import_kek("kek", &[2; KEK_BYTES]).await.unwrap();
    let wrapped = hsm.generate_wrapped(kek, HsmKeyKind::Mac).await.unwrap();
    let secrets_kek = hsm.import_secrets_kek("kek", &[3; KEY_BYTES]).await;
    secrets_kek.unwrap();
    drop(hsm);
    let hsm = resident();
    assert_eq!(
        hsm.check(kek).await,
        Err(HsmError::KeyGone),
        "handles are of one life"
    );
    let kek = hsm.find_kek("kek").await.unwrap();
    let kek = kek.expect("it is on the token");
    assert!(hsm.find_secrets_kek("kek").await.unwrap().is_some());
    assert_eq!(hsm.find_kek("another").await, Ok(None));
    hsm.unwrap(kek, &wrapped, HsmKeyKind::Mac).await.unwrap();
    hsm.clear().await.unwrap();
    assert_eq!(hsm.find_kek("kek").await, Ok(None));
    drop(hsm);
    let hsm = resident();
    assert_eq!(hsm.find_kek("kek").await, Ok(None));
    assert_eq!(hsm.find_secrets_kek("kek").await, Ok(None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_that_comes_back_still_has_its_keks() {
    let Some(module) = in_own_process("a_token_that_comes_back_still_has_its_keks", &["one"])
    else {
        return;
    };
    let hsm = Pkcs11Hsm::open(Pkcs11Config {
        residency: Residency::Token,
        ..config(&module, "one")
    })
    .unwrap();
    let kek = hsm.import_kek("kek", &[1; KEK_BYTES]).await.unwrap();
    let wrapped = hsm.generate_wrapped(kek, HsmKeyKind::Mac).await.unwrap();
    let away = tokens().with_extension("away");
    std::fs::rename(tokens(), &away).unwrap();
    let lost = hsm.check(kek).await;
    assert!(matches!(lost, Err(HsmError::Lost { .. })), "{lost:?}");
    assert_eq!(
        hsm.check(kek).await,
        Err(HsmError::KeyGone),
        "also if another call noticed the loss first"
    );
    assert!(hsm.ping().await.is_err());
    assert!(hsm.find_kek("kek").await.is_err(), "away is not empty");
    std::fs::rename(&away, tokens()).unwrap();
    let kek = hsm.find_kek("kek").await.unwrap().unwrap();
    hsm.unwrap(kek, &wrapped, HsmKeyKind::Mac).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_that_was_least_recently_used_is_evicted() {
    let Some(module) = in_own_process("the_key_that_was_least_recently_used_is_evicted", &["one"])
    else {
        return;
    };
    let hsm = Pkcs11Hsm::open(Pkcs11Config {
        keys_max: 2,
        ..config(&module, "one")
    })
    .unwrap();
    let kek = hsm.import_kek("kek", &[1; KEK_BYTES]).await.unwrap();
    let wrapped = hsm.generate_wrapped(kek, HsmKeyKind::Mac).await.unwrap();
    let load = async || hsm.unwrap(kek, &wrapped, HsmKeyKind::Mac).await.unwrap();
    let sign = async |key| hsm.hmac_sha256(key, b"x", &mut [0; 32]).await;
    let (first, second) = (load().await, load().await);
    sign(first).await.unwrap();
    let third = load().await;
    assert_eq!(
        [sign(first).await, sign(second).await, sign(third).await],
        [Ok(()), Err(HsmError::KeyGone), Ok(())]
    );
    assert_eq!(
        look(&module).1.find_objects(&[]).unwrap().len(),
        4,
        "with the halves of the KEK"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_answers_busy() {
    let Some(module) = in_own_process("a_full_queue_answers_busy", &["one"]) else {
        return;
    };
    let mut narrow = config(&module, "one");
    (narrow.threads, narrow.queue_max) = (1, 1);
    let hsm = Pkcs11Hsm::open(narrow).unwrap();
    let kek = hsm.import_kek("kek", &[1; KEK_BYTES]).await.unwrap();
    let calls = (0..200).map(|_| hsm.generate_wrapped(kek, HsmKeyKind::Mac));
    let answers = futures::future::join_all(calls).await;
    assert!(answers.iter().any(Result::is_ok));
    assert!(answers.contains(&Err(HsmError::Busy)));
    assert!(
        answers
            .iter()
            .all(|answer| answer.is_ok() || *answer == Err(HsmError::Busy))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn what_softhsm_lists_without_doing_it_is_not_offered() {
    let test = "what_softhsm_lists_without_doing_it_is_not_offered";
    let Some(module) = in_own_process(test, &["one"]) else {
        return;
    };
    let hsm = Pkcs11Hsm::open(config(&module, "one")).unwrap();
    let offered: Vec<_> = HsmKeyKind::ALL
        .into_iter()
        .filter(|kind| hsm.offers(*kind))
        .collect();
    // Release 2.6.1 wraps no Edwards keys, and has OAEP with SHA-1 only.
    let expected = [
        HsmKeyKind::Mac,
        HsmKeyKind::MacSha384,
        HsmKeyKind::MacSha512,
        HsmKeyKind::Ecdsa(EcCurve::P256),
        HsmKeyKind::Ecdsa(EcCurve::P384),
        HsmKeyKind::Ecdsa(EcCurve::P521),
        HsmKeyKind::Ecdsa(EcCurve::K256),
        HsmKeyKind::Ecdh(EcCurve::P256),
        HsmKeyKind::Ecdh(EcCurve::P384),
        HsmKeyKind::Ecdh(EcCurve::P521),
        HsmKeyKind::RsaSign(RsaSize::Bits2048),
        HsmKeyKind::RsaSign(RsaSize::Bits3072),
        HsmKeyKind::RsaSign(RsaSize::Bits4096),
        HsmKeyKind::RsaDecrypt(RsaSize::Bits2048, OaepHash::Sha1),
        HsmKeyKind::RsaDecrypt(RsaSize::Bits3072, OaepHash::Sha1),
        HsmKeyKind::RsaDecrypt(RsaSize::Bits4096, OaepHash::Sha1),
        HsmKeyKind::RsaUnwrap(RsaSize::Bits3072, OaepHash::Sha1),
        HsmKeyKind::RsaUnwrap(RsaSize::Bits4096, OaepHash::Sha1),
    ];
    assert_eq!(offered, expected);
    assert!(!hsm.takes_labels(), "it does not look at them");
    for kind in HsmKeyKind::ALL {
        let is_taken = hsm.offers(kind) && kind.may_be_imported();
        assert_eq!(hsm.imports(kind), is_taken, "{kind:?}");
    }
    let kek = hsm.import_kek("kek", &[1; KEK_BYTES]).await.unwrap();
    for (kind, mechanism) in [
        (HsmKeyKind::Ed25519, "CKM_EDDSA"),
        (
            HsmKeyKind::RsaDecrypt(RsaSize::Bits2048, OaepHash::Sha256),
            "CKM_RSA_PKCS_OAEP",
        ),
    ] {
        let made = hsm.generate_pair_wrapped(kek, kind).await;
        assert_eq!(made, Err(HsmError::Unsupported { mechanism }));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_private_key_is_lost_with_the_session_and_comes_back_by_its_wrap() {
    let test = "a_private_key_is_lost_with_the_session_and_comes_back_by_its_wrap";
    let Some(module) = in_own_process(test, &["one"]) else {
        return;
    };
    let hsm = Pkcs11Hsm::open(config(&module, "one")).unwrap();
    let kek = hsm.import_kek("kek", &[1; KEK_BYTES]).await.unwrap();
    let kind = HsmKeyKind::Ecdsa(EcCurve::P256);
    let pair = hsm.generate_pair_wrapped(kek, kind).await.unwrap();
    let key = hsm.unwrap(kek, &pair.private, kind).await.unwrap();
    let sign = |key| hsm.sign(key, SignatureScheme::Ecdsa, &[7; 32]);
    sign(key).await.unwrap();
    // A logout affects all sessions of the process, and destroys their keys.
    look(&module).1.logout().unwrap();
    let lost = sign(key).await;
    assert!(matches!(lost, Err(HsmError::Lost { .. })), "{lost:?}");
    assert_eq!(sign(key).await, Err(HsmError::KeyGone));
    let made = hsm.generate_pair_wrapped(kek, kind).await;
    assert_eq!(made, Err(HsmError::KeyGone));
    hsm.ping().await.unwrap();
    assert_eq!(sign(key).await, Err(HsmError::KeyGone));
    let kek = hsm.import_kek("kek", &[1; KEK_BYTES]).await.unwrap();
    let key = hsm.unwrap(kek, &pair.private, kind).await.unwrap();
    sign(key).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_answers_busy_to_whoever_signs() {
    let test = "a_full_queue_answers_busy_to_whoever_signs";
    let Some(module) = in_own_process(test, &["one"]) else {
        return;
    };
    let mut narrow = config(&module, "one");
    (narrow.threads, narrow.queue_max) = (1, 1);
    let hsm = Pkcs11Hsm::open(narrow).unwrap();
    let kek = hsm.import_kek("kek", &[1; KEK_BYTES]).await.unwrap();
    let kind = HsmKeyKind::Ecdsa(EcCurve::P384);
    let pair = hsm.generate_pair_wrapped(kek, kind).await.unwrap();
    let key = hsm.unwrap(kek, &pair.private, kind).await.unwrap();
    let calls = (0..200).map(|_| hsm.sign(key, SignatureScheme::Ecdsa, &[7; 48]));
    let answers = futures::future::join_all(calls).await;
    assert!(answers.iter().any(Result::is_ok));
    assert!(answers.contains(&Err(HsmError::Busy)));
}

/// The only test that makes such a long key, because SoftHSM needs some seconds for it.
#[tokio::test(flavor = "multi_thread")]
async fn the_longest_rsa_key_signs() {
    let Some(module) = in_own_process("the_longest_rsa_key_signs", &["one"]) else {
        return;
    };
    let hsm = Pkcs11Hsm::open(config(&module, "one")).unwrap();
    let kek = hsm.import_kek("kek", &[1; KEK_BYTES]).await.unwrap();
    let kind = HsmKeyKind::RsaSign(RsaSize::Bits4096);
    let pair = hsm.generate_pair_wrapped(kek, kind).await.unwrap();
    let key = hsm.unwrap(kek, &pair.private, kind).await.unwrap();
    let scheme = SignatureScheme::RsaPss(Hash::Sha512);
    let message = b"message";
    let input = digest(&SHA512, message);
    let signature = hsm.sign(key, scheme, input.as_ref()).await.unwrap();
    let (_, info) = SubjectPublicKeyInfo::from_der(&pair.public).unwrap();
    UnparsedPublicKey::new(&RSA_PSS_2048_8192_SHA512, &info.subject_public_key.data)
        .verify(message, &signature)
        .unwrap();
    let shorter = HsmKeyKind::RsaSign(RsaSize::Bits3072);
    let refused = hsm.unwrap(kek, &pair.private, shorter).await;
    assert!(
        matches!(refused, Err(HsmError::Refused { .. })),
        "{refused:?}"
    );
}
