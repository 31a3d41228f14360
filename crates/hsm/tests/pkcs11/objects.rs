//! What another session of the same process sees in the module.

use crate::pkcs11::{config, in_own_process};
use conclave_env::hsm::RsaSize;
use conclave_env::limits::KEK_BYTES;
use conclave_env::{Hsm as _, HsmKeyKind};
use conclave_hsm::Pkcs11Hsm;
use cryptoki::context::Pkcs11;
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use std::path::Path;

/// Opens the module like another user in this process.
pub(crate) fn look(module: &Path) -> (Pkcs11, Session) {
    let module = Pkcs11::new(module).unwrap();
    let slots = module.get_slots_with_initialized_token().unwrap();
    let session = module.open_rw_session(slots[0]).unwrap();
    (module, session)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unseal_destroys_the_root_key_of_the_first_release() {
    let test = "objects::an_unseal_destroys_the_root_key_of_the_first_release";
    let Some(module) = in_own_process(test, &["one"]) else {
        return;
    };
    let hsm = Pkcs11Hsm::open(config(&module, "one")).unwrap();
    let (_module, session) = look(&module);
    let id = Attribute::Id(b"conclave-root".to_vec());
    let template = [
        id.clone(),
        Attribute::Label(b"conclave-root-cluster-g1".to_vec()),
        Attribute::Token(true),
        Attribute::ValueLen(32.into()),
    ];
    session
        .generate_key(&Mechanism::AesKeyGen, &template)
        .unwrap();
    hsm.import_secrets_kek("kek", &[1; 32]).await.unwrap();
    assert_eq!(session.find_objects(&[id]).unwrap(), []);
}

/// A thief in the process has a session, and every wrapped key from the disk.
#[tokio::test(flavor = "multi_thread")]
async fn a_thief_takes_no_key_out() {
    let Some(module) = in_own_process("objects::a_thief_takes_no_key_out", &["one"]) else {
        return;
    };
    let hsm = Pkcs11Hsm::open(config(&module, "one")).unwrap();
    let kek = hsm.import_kek("kek", &[1; KEK_BYTES]).await.unwrap();
    let wrapped = hsm.generate_wrapped(kek, HsmKeyKind::Mac).await.unwrap();
    let (_module, session) = look(&module);
    let keks = session.find_objects(&[Attribute::Unwrap(true)]).unwrap();
    assert_eq!(keks.len(), 2);
    let readable = [
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::GENERIC_SECRET),
        Attribute::Token(false),
        Attribute::Sensitive(false),
        Attribute::Extractable(true),
    ];
    for kek in keks {
        let unwrapped = session.unwrap_key(&Mechanism::AesKeyWrapPad, kek, &wrapped, &readable);
        assert!(unwrapped.is_err(), "it can be read");
    }
    let escapes = hsm.report().await.unwrap().escapes;
    let open = escapes.iter().find(|it| it.stopped_by.is_none());
    assert_eq!(open, None);
    assert!(escapes.len() > 40, "{escapes:#?}");
    let to_other_site = escapes.iter().filter(|it| it.way.contains("another site"));
    assert_eq!(to_other_site.count(), 4, "{escapes:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_left_inside_and_what_is_used_does_one_thing() {
    let test = "objects::nothing_is_left_inside_and_what_is_used_does_one_thing";
    let Some(module) = in_own_process(test, &["one"]) else {
        return;
    };
    let hsm = Pkcs11Hsm::open(config(&module, "one")).unwrap();
    let (_module, session) = look(&module);
    let all = || session.find_objects(&[]).unwrap();
    assert_eq!(all(), [], "what was tried at the start is gone");
    let kek = hsm.import_kek("kek", &[1; KEK_BYTES]).await.unwrap();
    let (public, mut shared) = ([&[4], &[7; 64][..]].concat(), [0; 32]);
    for kind in HsmKeyKind::ALL {
        if matches!(kind, HsmKeyKind::RsaSign(size) | HsmKeyKind::RsaDecrypt(size, _) if size != RsaSize::Bits2048)
            || matches!(kind, HsmKeyKind::RsaUnwrap(RsaSize::Bits4096, _))
        {
            continue;
        }
        let Ok(pair) = hsm.generate_pair_wrapped(kek, kind).await else {
            assert_eq!(all().len(), 2, "{kind:?}: only the KEK");
            continue;
        };
        assert_eq!(all().len(), 2, "{kind:?}: only the KEK");
        for other in HsmKeyKind::ALL {
            if let Ok(key) = hsm.unwrap(kek, &pair.private, other).await {
                hsm.destroy(key).await.unwrap();
            }
        }
        assert_eq!(all().len(), 2, "{kind:?}: what was no key is gone");
        let key = hsm.unwrap(kek, &pair.private, kind).await.unwrap();
        let template = [Attribute::Class(ObjectClass::PRIVATE_KEY)];
        let found = session.find_objects(&template).unwrap();
        assert_eq!(found.len(), 1);
        assert_eq!(uses(&session, found[0]), expected_uses(kind), "{kind:?}");
        let derived = hsm.derive_ecdh(key, &public, &mut shared).await;
        assert!(derived.is_err(), "not on the curve, or not for this");
        for other in HsmKeyKind::ALL {
            // Also what unwraps, and then is no key.
            let imported = hsm.import_wrapped(key, kek, &[7; 424], other).await;
            assert!(imported.is_err());
        }
        assert_eq!(all().len(), 3, "{kind:?}: the KEK and this one");
        hsm.destroy(key).await.unwrap();
    }
}

pub(crate) fn uses(session: &Session, key: ObjectHandle) -> Vec<Attribute> {
    let types = [
        AttributeType::Token,
        AttributeType::Sensitive,
        AttributeType::Extractable,
        AttributeType::Sign,
        AttributeType::SignRecover,
        AttributeType::Decrypt,
        AttributeType::Unwrap,
        AttributeType::Derive,
    ];
    session.get_attributes(key, &types).unwrap()
}

pub(crate) fn expected_uses(kind: HsmKeyKind) -> Vec<Attribute> {
    let derives = matches!(kind, HsmKeyKind::Ecdh(_));
    let decrypts = matches!(kind, HsmKeyKind::RsaDecrypt(..));
    let unwraps = matches!(kind, HsmKeyKind::RsaUnwrap(..));
    vec![
        Attribute::Token(false),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::Sign(!derives && !decrypts && !unwraps),
        Attribute::SignRecover(false),
        Attribute::Decrypt(decrypts),
        Attribute::Unwrap(unwraps),
        Attribute::Derive(derives),
    ]
}
