//! Project Wycheproof's tests of agreement, encapsulation and encryption.

use crate::asymmetric::agreement::key;
use conclave_crypto::agree::AgreementKind;
use conclave_crypto::kem::KemSet;
use conclave_crypto::oaep::DecryptingKey;
use conclave_crypto::{
    CryptoError, PrivateMaterial, PublicKey, PublicKind, RsaSize, SecretBytes, kem,
};
use wycheproof::{TestResult, ecdh, mlkem, rsa_oaep, xdh};

/// Wycheproof writes a scalar as a number of any length.
fn scalar(number: &[u8], length: usize) -> Vec<u8> {
    let digits = &number[number.iter().position(|byte| *byte != 0).unwrap()..];
    [&vec![0; length - digits.len()], digits].concat()
}

/// Checks that the outcome is as expected. Returns `true` if there is a shared secret.
fn check(
    name: &str,
    expected: TestResult,
    shared: Result<SecretBytes, CryptoError>,
    secret: &[u8],
) -> bool {
    match (expected, shared) {
        (TestResult::Valid | TestResult::Acceptable, Ok(shared)) => {
            assert_eq!(shared.expose(), secret, "{name}");
            true
        }
        (TestResult::Invalid | TestResult::Acceptable, Err(_)) => false,
        (TestResult::Valid, Err(error)) => panic!("{name}: {error}"),
        (TestResult::Invalid, Ok(_)) => panic!("{name}: accepted"),
    }
}

#[test]
fn x25519() {
    let (mut agreed, mut refused) = (0, 0);
    for group in xdh::TestSet::load(xdh::TestName::X25519)
        .unwrap()
        .test_groups
    {
        for test in group.tests {
            let own = key(AgreementKind::X25519, &test.private_key);
            let shared = PublicKey::from_raw(PublicKind::X25519, &test.public_key)
                .and_then(|peer| own.agree(&peer));
            let zero = test.flags.contains(&xdh::TestFlag::ZeroSharedSecret);
            assert_eq!(shared.is_err(), zero, "{}", test.tc_id);
            let name = format!("X25519 {}", test.tc_id);
            if check(&name, test.result, shared, &test.shared_secret) {
                agreed += 1;
            } else {
                refused += 1;
            }
        }
    }
    assert!(agreed > 450 && refused > 15, "{agreed} {refused}");
}

#[test]
fn ecdh_of_points() {
    for (kind, name, _) in CURVES {
        check_ecdh(kind, name, |point| PublicKey::from_raw(kind.into(), point));
    }
}

#[test]
fn ecdh_of_subject_public_keys() {
    for (kind, _, name) in CURVES {
        check_ecdh(kind, name, PublicKey::from_spki);
    }
}

const CURVES: [(AgreementKind, ecdh::TestName, ecdh::TestName); 3] = [
    (
        AgreementKind::EcdhP256,
        ecdh::TestName::EcdhSecp256r1Ecpoint,
        ecdh::TestName::EcdhSecp256r1,
    ),
    (
        AgreementKind::EcdhP384,
        ecdh::TestName::EcdhSecp384r1Ecpoint,
        ecdh::TestName::EcdhSecp384r1,
    ),
    (
        AgreementKind::EcdhP521,
        ecdh::TestName::EcdhSecp521r1Ecpoint,
        ecdh::TestName::EcdhSecp521r1,
    ),
];

fn check_ecdh(
    kind: AgreementKind,
    name: ecdh::TestName,
    parse: impl Fn(&[u8]) -> Result<PublicKey, CryptoError>,
) {
    let set = ecdh::TestSet::load(name).unwrap();
    let (mut agreed, mut refused) = (0, 0);
    for test in set.test_groups.into_iter().flat_map(|group| group.tests) {
        let own = key(kind, &scalar(&test.private_key, kind.bytes()));
        let shared = parse(&test.public_key).and_then(|peer| own.agree(&peer));
        let name = format!("ECDH {}", test.tc_id);
        if check(&name, test.result, shared, &test.shared_secret) {
            agreed += 1;
        } else {
            refused += 1;
        }
    }
    let refused_min = if kind == AgreementKind::EcdhP256 {
        20
    } else {
        15
    };
    assert!(agreed > 300 && refused > refused_min, "{agreed} {refused}");
}

#[test]
fn ml_kem() {
    use mlkem::TestName as Name;
    for (kind, [seeds, ciphertexts, public_keys]) in [
        (
            KemSet::Kem768,
            [
                Name::MlKem768KeyGenSeed,
                Name::MlKem768,
                Name::MlKem768Encaps,
            ],
        ),
        (
            KemSet::Kem1024,
            [
                Name::MlKem1024KeyGenSeed,
                Name::MlKem1024,
                Name::MlKem1024Encaps,
            ],
        ),
    ] {
        keys_of_seeds(kind, seeds);
        decapsulation(kind, ciphertexts);
        encapsulation_keys(kind, public_keys);
    }
}

fn keys_of_seeds(kind: KemSet, name: mlkem::TestName) {
    let set = mlkem::TestSet::load(name).unwrap();
    let tests = set.test_groups.into_iter().flat_map(|group| group.tests);
    let mut keys = 0;
    for test in tests {
        let key = kem::DecapsulationKey::new(
            kind,
            &kem::generate(kind, &test.seed.unwrap()).ok().unwrap(),
        )
        .ok()
        .unwrap();
        assert_eq!(key.public_key().raw(), test.encaps_key.unwrap().as_slice());
        keys += 1;
    }
    assert_eq!(keys, 100);
}

fn decapsulation(kind: KemSet, name: mlkem::TestName) {
    let set = mlkem::TestSet::load(name).unwrap();
    let tests = set.test_groups.into_iter().flat_map(|group| group.tests);
    let (mut decapsulated, mut refused) = (0, 0);
    for test in tests {
        let (seed, ciphertext) = (test.seed.unwrap(), test.ct.unwrap());
        let shared = kem::generate(kind, &seed)
            .and_then(|material| kem::DecapsulationKey::new(kind, &material))
            .and_then(|key| key.decapsulate(&ciphertext))
            .map(|it| SecretBytes::from_vec(it.expose().to_vec()));
        let secret = test.shared_secret.map(|secret| secret.to_vec());
        let name = format!("{kind:?} {}", test.tc_id);
        if check(&name, test.result, shared, &secret.unwrap_or_default()) {
            decapsulated += 1;
        } else {
            refused += 1;
        }
    }
    assert!(
        decapsulated > 150 && refused >= 40,
        "{decapsulated} {refused}"
    );
}

/// The library draws the message itself, so only the check of the key can be compared.
fn encapsulation_keys(kind: KemSet, name: mlkem::TestName) {
    let set = mlkem::TestSet::load(name).unwrap();
    let tests = set.test_groups.into_iter().flat_map(|group| group.tests);
    let (mut accepted, mut refused) = (0, 0);
    for test in tests {
        let key = PublicKey::from_raw(PublicKind::MlKem(kind), &test.encaps_key.unwrap());
        let kind = kind.name();
        match (test.result, key) {
            (TestResult::Valid, Ok(key)) => {
                let key = kem::EncapsulationKey::new(&key).ok().unwrap();
                assert!(key.encapsulate().is_ok());
                accepted += 1;
            }
            (TestResult::Invalid, Err(error)) => {
                assert_eq!(error, CryptoError::PublicValue { kind });
                refused += 1;
            }
            (result, key) => panic!("{}: {result:?}, but {key:?}", test.tc_id),
        }
    }
    assert!(accepted > 100 && refused > 100, "{accepted} {refused}");
}

#[test]
fn rsa_oaep() {
    use rsa_oaep::TestName;
    for (name, size) in [
        (TestName::Rsa2048Sha256Mgf1Sha256, RsaSize::Bits2048),
        (TestName::Rsa3072Sha256Mgf1Sha256, RsaSize::Bits3072),
        (TestName::Rsa4096Sha256Mgf1Sha256, RsaSize::Bits4096),
    ] {
        let (mut opened, mut refused) = (0, 0);
        for group in rsa_oaep::TestSet::load(name).unwrap().test_groups {
            let material = PrivateMaterial::from_slice(&group.pkcs8).ok().unwrap();
            let key = DecryptingKey::new(size, &material).ok().unwrap();
            // `decrypt` supports only the empty label.
            for test in group.tests.iter().filter(|test| test.label.is_empty()) {
                match (test.result, key.decrypt(&test.ct)) {
                    (TestResult::Valid, Ok(plaintext)) => {
                        assert_eq!(plaintext.expose(), test.pt.as_slice());
                        opened += 1;
                    }
                    (TestResult::Invalid, Err(_)) => refused += 1,
                    (result, decrypted) => panic!(
                        "{name:?} {}: {result:?}, but {:?}",
                        test.tc_id,
                        decrypted.err()
                    ),
                }
            }
        }
        assert!(opened >= 5 && refused >= 10, "{opened} {refused}");
    }
}
