//! Tokens without key wrap, where a seal key encrypts the secrets KEK.

use crate::pkcs11::objects::look;
use crate::pkcs11::{config, with_mechanisms};
use aes_kw::{KeyInit as _, KwpAes256};
use conclave_env::{Hsm as _, HsmError, HsmKey};
use conclave_hsm::{Pkcs11Config, Pkcs11Hsm, Residency};

const KEK: [u8; 32] = [3; 32];
const SECRET: [u8; 32] = [9; 32];

async fn opens(hsm: &Pkcs11Hsm, kek: HsmKey) -> Result<bool, HsmError> {
    let (mut wrapped, mut out) = ([0; 40], [0; 32]);
    KwpAes256::new((&KEK).into())
        .wrap_key(&SECRET, &mut wrapped)
        .unwrap();
    hsm.unwrap_secret(kek, &wrapped, &mut out).await?;
    Ok(out == SECRET)
}

async fn seals(test: &str, mechanisms: &str, cipher: &str) {
    let Some(module) = with_mechanisms(&format!("seals::{test}"), &["one"], mechanisms) else {
        return;
    };
    let start = |residency| {
        Pkcs11Hsm::open(Pkcs11Config {
            residency,
            ..config(&module, "one")
        })
        .unwrap()
    };
    let file = config(&module, "one").sealed_kek;

    let hsm = start(Residency::Session);
    assert_eq!(hsm.report().await.unwrap().seal, cipher);
    assert!(!hsm.keeps_keys());
    let kek = hsm.import_secrets_kek("kek", &KEK).await.unwrap();
    assert_eq!(opens(&hsm, kek).await, Ok(true));
    assert!(!file.exists());
    drop(hsm);

    let hsm = start(Residency::Token);
    assert_eq!(hsm.find_secrets_kek("kek").await, Ok(None));
    hsm.import_secrets_kek("kek", &KEK).await.unwrap();
    drop(hsm);
    let saved = std::fs::read_to_string(&file).unwrap();
    assert!(!saved.contains(&hex::encode(KEK)));

    let hsm = start(Residency::Token);
    assert_eq!(hsm.find_secrets_kek("another").await, Ok(None));
    let kek = hsm.find_secrets_kek("kek").await.unwrap().unwrap();
    assert_eq!(opens(&hsm, kek).await, Ok(true));

    // After a seal, a copy of the file is useless, also with the next seal key.
    hsm.clear().await.unwrap();
    assert!(!file.exists());
    assert_eq!(look(&module).1.find_objects(&[]).unwrap(), []);
    std::fs::write(&file, &saved).unwrap();
    assert_eq!(hsm.find_secrets_kek("kek").await, Ok(None));
    hsm.import_secrets_kek("kek", &KEK).await.unwrap();
    std::fs::write(&file, &saved).unwrap();
    let kek = hsm.find_secrets_kek("kek").await.unwrap().unwrap();
    let opened = opens(&hsm, kek).await;
    assert!(
        matches!(opened, Err(HsmError::Refused { .. })),
        "{opened:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn by_gcm() {
    seals(
        "by_gcm",
        "CKM_AES_KEY_GEN,CKM_AES_GCM,CKM_AES_CBC",
        "aes-gcm",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn by_cbc() {
    seals("by_cbc", "CKM_AES_KEY_GEN,CKM_AES_CBC", "aes-cbc").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn by_oaep() {
    let mechanisms = "CKM_RSA_PKCS_KEY_PAIR_GEN,CKM_RSA_PKCS_OAEP,CKM_RSA_PKCS";
    seals("by_oaep", mechanisms, "rsa-oaep-sha1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn by_pkcs1() {
    seals(
        "by_pkcs1",
        "CKM_RSA_PKCS_KEY_PAIR_GEN,CKM_RSA_PKCS",
        "rsa-pkcs1",
    )
    .await;
}
