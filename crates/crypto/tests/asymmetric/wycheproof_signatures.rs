//! Project Wycheproof's tests of signature verification: forgeries and odd encodings.

use conclave_crypto::sign::{
    EcdsaForm, Hash, Input, Scheme, SigningKey, SigningKind, VerifyingKey, generate,
};
use conclave_crypto::{CryptoError, PublicKey};
use wycheproof::{
    TestResult, ecdsa, eddsa, mldsa_sign, mldsa_verify, rsa_pkcs1_verify, rsa_pss_verify,
};

/// Counts the tests of a set, so that no set passes because its tests were skipped.
#[derive(Default)]
struct Count {
    verified: usize,
    refused: usize,
}

impl Count {
    /// Some implementations accept an "acceptable" signature. Here it may be refused.
    fn add(&mut self, name: &str, expected: TestResult, verified: &Result<(), CryptoError>) {
        match (expected, verified) {
            (TestResult::Valid | TestResult::Acceptable, Ok(())) => self.verified += 1,
            (TestResult::Invalid | TestResult::Acceptable, Err(CryptoError::WrongSignature)) => {
                self.refused += 1;
            }
            _ => panic!("{name}: {expected:?}, but {verified:?}"),
        }
    }

    fn check(&self) {
        assert!(
            self.verified >= 7 && self.refused >= 20,
            "{} {}",
            self.verified,
            self.refused
        );
    }
}

fn key(kind: SigningKind, spki: &[u8]) -> Result<VerifyingKey, CryptoError> {
    VerifyingKey::new(kind, &PublicKey::from_spki(spki)?)
}

#[test]
fn ed25519() {
    let mut count = Count::default();
    let set = eddsa::TestSet::load(eddsa::TestName::Ed25519).unwrap();
    for group in set.test_groups {
        let key = key(SigningKind::Ed25519, &group.der).ok().unwrap();
        for test in group.tests {
            let verified = key.verify(Scheme::Ed25519, Input::Message(&test.msg), &test.sig);
            count.add(&format!("Ed25519 {}", test.tc_id), test.result, &verified);
        }
    }
    count.check();
}

#[test]
fn ecdsa() {
    use ecdsa::TestName;
    for (name, kind, form) in [
        (
            TestName::EcdsaSecp256r1Sha256,
            SigningKind::EcdsaP256,
            EcdsaForm::Der,
        ),
        (
            TestName::EcdsaSecp256r1Sha256P1363,
            SigningKind::EcdsaP256,
            EcdsaForm::Raw,
        ),
        (
            TestName::EcdsaSecp521r1Sha512,
            SigningKind::EcdsaP521,
            EcdsaForm::Der,
        ),
        (
            TestName::EcdsaSecp521r1Sha512P1363,
            SigningKind::EcdsaP521,
            EcdsaForm::Raw,
        ),
        (
            TestName::EcdsaSecp256k1Sha256,
            SigningKind::EcdsaK256,
            EcdsaForm::Der,
        ),
        (
            TestName::EcdsaSecp256k1Sha256P1363,
            SigningKind::EcdsaK256,
            EcdsaForm::Raw,
        ),
        (
            TestName::EcdsaSecp384r1Sha384,
            SigningKind::EcdsaP384,
            EcdsaForm::Der,
        ),
        (
            TestName::EcdsaSecp384r1Sha384P1363,
            SigningKind::EcdsaP384,
            EcdsaForm::Raw,
        ),
    ] {
        let mut count = Count::default();
        for group in ecdsa::TestSet::load(name).unwrap().test_groups {
            let key = key(kind, &group.der).ok().unwrap();
            for test in group.tests {
                let input = Input::Message(&test.msg);
                let verified = key.verify(Scheme::Ecdsa(form), input, &test.sig);
                count.add(&format!("{name:?} {}", test.tc_id), test.result, &verified);
            }
        }
        count.check();
    }
}

#[test]
fn rsa_pkcs1() {
    use rsa_pkcs1_verify::TestName;
    for (name, kind, hash) in [
        (TestName::Rsa2048Sha256, SigningKind::Rsa2048, Hash::Sha256),
        (TestName::Rsa2048Sha384, SigningKind::Rsa2048, Hash::Sha384),
        (TestName::Rsa2048Sha512, SigningKind::Rsa2048, Hash::Sha512),
        (TestName::Rsa3072Sha256, SigningKind::Rsa3072, Hash::Sha256),
        (TestName::Rsa3072Sha512, SigningKind::Rsa3072, Hash::Sha512),
        (TestName::Rsa4096Sha256, SigningKind::Rsa4096, Hash::Sha256),
        (TestName::Rsa4096Sha512, SigningKind::Rsa4096, Hash::Sha512),
    ] {
        let mut count = Count::default();
        for group in rsa_pkcs1_verify::TestSet::load(name).unwrap().test_groups {
            let key = match key(kind, &group.der) {
                Err(CryptoError::RsaParameters) => continue,
                key => key.ok().unwrap(),
            };
            for test in group.tests {
                let input = Input::Message(&test.msg);
                let verified = key.verify(Scheme::RsaPkcs1(hash), input, &test.sig);
                count.add(&format!("{name:?} {}", test.tc_id), test.result, &verified);
            }
        }
        count.check();
    }
}

#[test]
fn rsa_pss() {
    use rsa_pss_verify::TestName;
    for (name, kind, hash) in [
        (
            TestName::RsaPss2048Sha256Mgf1SaltLen32,
            SigningKind::Rsa2048,
            Hash::Sha256,
        ),
        (
            TestName::RsaPss2048Sha384Mgf1SaltLen48,
            SigningKind::Rsa2048,
            Hash::Sha384,
        ),
        (
            TestName::RsaPss3072Sha256Mgf1SaltLen32,
            SigningKind::Rsa3072,
            Hash::Sha256,
        ),
        (
            TestName::RsaPss4096Sha256Mgf1SaltLen32,
            SigningKind::Rsa4096,
            Hash::Sha256,
        ),
        (
            TestName::RsaPss4096Sha384Mgf1SaltLen48,
            SigningKind::Rsa4096,
            Hash::Sha384,
        ),
        (
            TestName::RsaPss4096Sha512Mgf1SaltLen64,
            SigningKind::Rsa4096,
            Hash::Sha512,
        ),
    ] {
        let mut count = Count::default();
        for group in rsa_pss_verify::TestSet::load(name).unwrap().test_groups {
            let key = key(kind, &group.der).ok().unwrap();
            for test in group.tests {
                let input = Input::Message(&test.msg);
                let verified = key.verify(Scheme::RsaPss(hash), input, &test.sig);
                count.add(&format!("{name:?} {}", test.tc_id), test.result, &verified);
            }
        }
        count.check();
    }
}

#[test]
fn salts_of_another_length_than_the_hash_are_refused() {
    let name = rsa_pss_verify::TestName::RsaPss4096Sha512Mgf1SaltLen32;
    for group in rsa_pss_verify::TestSet::load(name).unwrap().test_groups {
        let key = key(SigningKind::Rsa4096, &group.der).ok().unwrap();
        for test in group.tests {
            let scheme = Scheme::RsaPss(Hash::Sha512);
            let verified = key.verify(scheme, Input::Message(&test.msg), &test.sig);
            assert_eq!(verified, Err(CryptoError::WrongSignature));
        }
    }
}

#[test]
fn ml_dsa() {
    use {mldsa_sign::TestName as Sign, mldsa_verify::TestName as Verify};
    for (kind, signatures, seeds) in [
        (
            SigningKind::MlDsa44,
            Verify::MlDsa44Verify,
            Sign::MlDsa44SignSeed,
        ),
        (
            SigningKind::MlDsa65,
            Verify::MlDsa65Verify,
            Sign::MlDsa65SignSeed,
        ),
        (
            SigningKind::MlDsa87,
            Verify::MlDsa87Verify,
            Sign::MlDsa87SignSeed,
        ),
    ] {
        ml_dsa_signatures(kind, signatures);
        ml_dsa_of_seeds(kind, seeds);
    }
}

fn ml_dsa_signatures(kind: SigningKind, name: mldsa_verify::TestName) {
    let mut count = Count::default();
    let set = mldsa_verify::TestSet::load(name).unwrap();
    for group in set.test_groups {
        // Some groups have public keys of other lengths.
        let Ok(key) = key(kind, &group.der) else {
            assert!(
                group
                    .tests
                    .iter()
                    .all(|test| test.result == TestResult::Invalid)
            );
            continue;
        };
        for test in group.tests {
            // Only the empty context is supported.
            if test.ctx.is_some_and(|context| !context.is_empty()) {
                continue;
            }
            let verified = key.verify(Scheme::MlDsa(kind), Input::Message(&test.msg), &test.sig);
            count.add(&format!("{kind:?} {}", test.tc_id), test.result, &verified);
        }
    }
    count.check();
}

/// Checks the public key of each seed, and that the published signatures verify under it.
fn ml_dsa_of_seeds(kind: SigningKind, name: mldsa_sign::TestName) {
    let mut keys = 0;
    let mut signatures = 0;
    let set = mldsa_sign::TestSet::load(name).unwrap();
    for group in set.test_groups {
        let (Some(seed), Some(public)) = (group.privseed, group.pubkey) else {
            continue;
        };
        let Ok(material) = generate(kind, &seed) else {
            assert!(
                group
                    .tests
                    .iter()
                    .all(|test| test.result == TestResult::Invalid)
            );
            continue;
        };
        let key = SigningKey::new(kind, &material).ok().unwrap();
        assert_eq!(key.public_key().raw(), public.as_slice());
        keys += 1;
        let verifying = VerifyingKey::new(kind, key.public_key()).ok().unwrap();
        for test in group.tests {
            let (Some(message), None | Some(_)) = (test.msg, &test.ctx) else {
                continue;
            };
            let plain = test.ctx.is_none_or(|context| context.is_empty());
            if plain && test.result == TestResult::Valid {
                let verified =
                    verifying.verify(Scheme::MlDsa(kind), Input::Message(&message), &test.sig);
                assert_eq!(verified, Ok(()), "{}", test.tc_id);
                signatures += 1;
            }
        }
    }
    assert!(keys >= 10 && signatures >= 10, "{keys} {signatures}");
}
