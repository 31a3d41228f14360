use super::*;
use proptest::prelude::*;

const BINDING: Binding<'static> = Binding {
    cluster: ClusterId([1; 16]),
    key: KeyId([2; 16]),
    version: VersionNumber(3),
    algorithm: "AES-256-GCM",
    protection: "SOFTWARE",
    purpose: "encrypt",
};
const KEK_BINDING: KekBinding<'static> = KekBinding {
    cluster: ClusterId([1; 16]),
    kind: "hsm-kek",
    number: KekNumber(2),
    generation: Generation(3),
};

fn kek(byte: u8) -> SoftwareKek {
    SoftwareKek::from_fn(|out| out.fill(byte))
}

fn wrapped() -> Vec<u8> {
    wrap_private(
        &kek(9),
        [4; 12],
        &BINDING,
        &PrivateMaterial::from_slice(&[5; 32]).ok().unwrap(),
    )
}

fn other_bindings() -> Vec<Binding<'static>> {
    vec![
        Binding {
            cluster: ClusterId([9; 16]),
            ..BINDING
        },
        Binding {
            key: KeyId([9; 16]),
            ..BINDING
        },
        Binding {
            version: VersionNumber(4),
            ..BINDING
        },
        Binding {
            algorithm: "AES-128-GCM",
            ..BINDING
        },
        Binding {
            protection: "HSM",
            ..BINDING
        },
        Binding {
            purpose: "sign",
            ..BINDING
        },
        Binding {
            algorithm: "AES-256-GCMS",
            protection: "OFTWARE",
            ..BINDING
        },
        Binding {
            cluster: ClusterId([2; 16]),
            key: KeyId([1; 16]),
            ..BINDING
        },
    ]
}

#[test]
fn unwraps_in_its_place_only() {
    let blob = wrapped();
    assert_eq!(blob.len(), WRAP_OVERHEAD_BYTES + 32);
    let material = unwrap_private(&kek(9), &BINDING, &blob).ok().unwrap();
    assert_eq!(material.expose(), &[5; 32]);
    for other in other_bindings() {
        let refused = unwrap_private(&kek(9), &other, &blob).err();
        assert_eq!(refused, Some(CryptoError::TamperedWrap), "{other:?}");
    }
    assert_eq!(
        unwrap_private(&kek(8), &BINDING, &blob).err(),
        Some(CryptoError::TamperedWrap)
    );
}

#[test]
fn every_changed_byte_and_every_other_length_is_found() {
    let blob = wrapped();
    for at in 0..blob.len() {
        let mut changed = blob.clone();
        changed[at] ^= 0x80;
        assert!(
            unwrap_private(&kek(9), &BINDING, &changed).is_err(),
            "byte {at}"
        );
        assert!(
            unwrap_private(&kek(9), &BINDING, &blob[..at]).is_err(),
            "cut to {at}"
        );
    }
    let longer = [blob.as_slice(), &[0]].concat();
    assert!(unwrap_private(&kek(9), &BINDING, &longer).is_err());
}

#[test]
fn material_of_any_length_unwraps_in_its_place_only() {
    for len in [1, 31, 32, 33, 1217, PRIVATE_MATERIAL_BYTES_MAX] {
        let bytes = vec![5; len];
        let material = PrivateMaterial::from_slice(&bytes).ok().unwrap();
        let blob = wrap_private(&kek(9), [4; 12], &BINDING, &material);
        assert_eq!(blob.len(), WRAP_OVERHEAD_BYTES + len);
        let back = unwrap_private(&kek(9), &BINDING, &blob).ok().unwrap();
        assert_eq!(back.expose(), bytes);
        let tampered = Some(CryptoError::TamperedWrap);
        assert_eq!(unwrap_private(&kek(8), &BINDING, &blob).err(), tampered);
        for other in other_bindings() {
            assert_eq!(unwrap_private(&kek(9), &other, &blob).err(), tampered);
        }
        for at in [0, 1, 12, 13, blob.len() - 17, blob.len() - 1] {
            let mut changed = blob.clone();
            changed[at] ^= 1;
            assert!(unwrap_private(&kek(9), &BINDING, &changed).is_err());
            assert!(unwrap_private(&kek(9), &BINDING, &blob[..at]).is_err());
        }
    }
}

#[test]
fn other_lengths_are_refused_though_they_authenticate() {
    let place = BINDING.wrapping();
    let empty = encrypt(kek(9).expose(), [4; 12], &place, &[]);
    let tampered = Some(CryptoError::TamperedWrap);
    assert_eq!(unwrap_private(&kek(9), &BINDING, &empty).err(), tampered);
    let large = encrypt(
        kek(9).expose(),
        [4; 12],
        &place,
        &[5; PRIVATE_MATERIAL_BYTES_MAX + 1],
    );
    let refused = unwrap_private(&kek(9), &BINDING, &large).err();
    assert!(matches!(refused, Some(CryptoError::TooLarge { .. })));
}

#[test]
fn material_of_32_bytes_wraps_to_the_same_bytes_either_way() {
    let material = PrivateMaterial::from_slice(&[5; 32]).ok().unwrap();
    assert_eq!(
        wrap_private(&kek(9), [4; 12], &BINDING, &material),
        wrapped()
    );
}

#[test]
fn a_tag_binds_blob_and_place() {
    let integrity = IntegrityKey::from_fn(|out| out.fill(7));
    let place = BINDING.encode();
    let tag = bind_tag(&integrity, &place, b"blob");
    assert_eq!(verify_tag(&integrity, &place, b"blob", &tag), Ok(()));
    for other in other_bindings() {
        assert!(verify_tag(&integrity, &other.encode(), b"blob", &tag).is_err());
    }
    let other_key = IntegrityKey::from_fn(|out| out.fill(8));
    assert!(verify_tag(&other_key, &place, b"blob", &tag).is_err());
    assert!(verify_tag(&integrity, &place, b"blot", &tag).is_err());
    assert!(verify_tag(&integrity, &place, b"blob", &tag[..31]).is_err());
    assert!(verify_tag(&integrity, &place, b"blob", &[]).is_err());
    for at in 0..tag.len() {
        let mut changed = tag;
        changed[at] ^= 1;
        assert!(verify_tag(&integrity, &place, b"blob", &changed).is_err());
    }
}

fn root(byte: u8) -> RootKey {
    RootKey::from_fn(|out| out.fill(byte))
}

fn wrapped_hsm_kek() -> Vec<u8> {
    let kek = Secret::from_fn(|out| out.fill(5));
    wrap_hsm_kek(&root(7), [4; 12], &KEK_BINDING, &kek)
}

#[test]
fn the_hsm_kek_opens_in_its_place_by_its_root_key_only() {
    let blob = wrapped_hsm_kek();
    let opened = unwrap_hsm_kek(&root(7), &KEK_BINDING, &blob).ok().unwrap();
    assert_eq!(opened.expose(), &[5; HSM_KEK_BYTES]);
    let tampered = Some(CryptoError::TamperedWrap);
    assert_eq!(
        unwrap_hsm_kek(&root(8), &KEK_BINDING, &blob).err(),
        tampered
    );
    for other in other_kek_bindings() {
        assert_eq!(unwrap_hsm_kek(&root(7), &other, &blob).err(), tampered);
    }
    // The key that an HSM has does not open the HSM KEK.
    let in_hsm = SoftwareKek::from_slice(root::secrets_kek(&root(7)).expose())
        .ok()
        .unwrap();
    let opened = open(in_hsm.expose(), &KEK_BINDING.wrapping(), &blob);
    assert_eq!(opened.err(), tampered);
}

fn other_kek_bindings() -> [KekBinding<'static>; 5] {
    [
        KekBinding {
            cluster: ClusterId([2; 16]),
            ..KEK_BINDING
        },
        KekBinding {
            kind: "software-kek",
            ..KEK_BINDING
        },
        KekBinding {
            number: KekNumber(3),
            ..KEK_BINDING
        },
        KekBinding {
            generation: Generation(2),
            ..KEK_BINDING
        },
        KekBinding {
            number: KekNumber(3),
            generation: Generation(2),
            ..KEK_BINDING
        },
    ]
}

#[test]
fn places_of_keks_differ_in_every_part() {
    let encoded = KEK_BINDING.encode();
    let others = other_kek_bindings();
    assert!(others.iter().all(|other| other.encode() != encoded));
    assert_ne!(encoded, BINDING.encode());
}

// Made with Python's `cryptography`.
#[test]
fn golden_bytes_of_another_length() {
    let bytes: Vec<u8> = (0..48).collect();
    let material = PrivateMaterial::from_slice(&bytes).ok().unwrap();
    let place = Binding {
        algorithm: "ECDSA-P384",
        purpose: "sign",
        ..BINDING
    };
    let blob = wrap_private(&kek(9), [4; 12], &place, &material);
    assert_eq!(hex::encode(blob), GOLDEN_PRIVATE_WRAP);
}
const GOLDEN_PRIVATE_WRAP: &str = "01040404040404040404040404e7b8ba7aeab06d288e4d683918552299dfbb6bf4\
     1c9c904f674fb6aebc6ec94849b53d5c2dbacfadfdae7c8c05517b26b780f9cb43a00ba794\
     79127d8e950d75";

// Nodes must read what older nodes wrote, so these bytes may never change. (Made with Python's `cryptography`, not
// with this code.)
#[test]
fn golden_bytes() {
    let integrity = IntegrityKey::from_fn(|out| out.fill(7));
    assert_eq!(hex::encode(wrapped()), GOLDEN_WRAP);
    let tag = bind_tag(&integrity, &BINDING.encode(), b"blob");
    assert_eq!(hex::encode(tag), GOLDEN_TAG);
    let tag = bind_tag(&integrity, &KEK_BINDING.encode(), b"blob");
    assert_eq!(hex::encode(tag), GOLDEN_KEK_TAG);
    assert_eq!(hex::encode(wrapped_hsm_kek()), GOLDEN_HSM_KEK);
}
const GOLDEN_WRAP: &str = "01040404040404040404040404e2bcbd7cebb06e2a83416737115d2993caaf7c\
     e20d8c835d7a53a9b0a576d252d34c31b8fb82db639aed57ce75d9d508";
const GOLDEN_HSM_KEK: &str = "010404040404040404040404047f291bceb5831e7eac7e2b19fb3b4aedff4c2ca4\
     251944b45fbdf9eb55eba304966141cfc6b7c69e435412d295b81868eeac64cc2d998b4279\
     44ffe09941f0f570f70e68cba326714f7370845910a408";
const GOLDEN_TAG: &str = "e68ab70b84c06df4cd7d0e9549305884cf09a641f5b23cf6dce19fcea538d28d";
const GOLDEN_KEK_TAG: &str = "f1824411c760c9333f9fa8f6eb8955fc186d949293f8d74fdabfe4bea2d43d8d";

proptest! {
    #[test]
    fn any_material_comes_back(
        material: [u8; 32], key: [u8; 32], nonce: [u8; 12], id: [u8; 16], version: u32,
        purpose in ".{0,40}",
    ) {
        let place = Binding {
            key: KeyId(id), version: VersionNumber(version), purpose: &purpose, ..BINDING
        };
        let kek = SoftwareKek::from_fn(|out| *out = key);
        let blob = wrap_private(&kek, nonce, &place, &PrivateMaterial::from_slice(&material).ok().unwrap());
        let back = unwrap_private(&kek, &place, &blob).ok().unwrap();
        prop_assert_eq!(back.expose(), &material);
    }
}
