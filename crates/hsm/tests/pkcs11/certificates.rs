//! The key of a node's certificate, inside the module.

use crate::pkcs11::objects::{expected_uses, look, uses};
use crate::pkcs11::{config, in_own_process};
use conclave_env::hsm::EcCurve;
use conclave_env::{Audience, Expect, Hsm, HsmError, HsmKeyKind, Network as _};
use conclave_hsm::Pkcs11Hsm;
use conclave_tls::{CertificateKey, PrivateKey, TlsError, TlsFiles, TlsNetwork};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, ObjectClass};
use futures::StreamExt as _;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, PKCS_ECDSA_P256_SHA256,
    PublicKeyData, SanType, SignatureAlgorithm,
};
use ring::digest::{SHA256, digest};
use ring::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use x509_parser::prelude::FromDer;
use x509_parser::x509::SubjectPublicKeyInfo;

/// A public key whose private key the authority does not have.
struct Foreign(Vec<u8>);

impl PublicKeyData for Foreign {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

/// Writes the certificate of an authority, and the certificate of node 1 with this key.
fn certify(dir: &Path, public: &[u8]) -> [PathBuf; 2] {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(
        params,
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap(),
    )
    .unwrap();
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    let uri = format!("conclave://{}/node/1", "ab".repeat(16));
    let uri = uri.try_into().unwrap();
    params.subject_alt_names.push(SanType::URI(uri));
    let (_, info) = SubjectPublicKeyInfo::from_der(public).unwrap();
    let key = Foreign(info.subject_public_key.data.to_vec());
    let cert = params.signed_by(&key, &ca).unwrap();
    let files = ["ca.pem", "cert.pem"].map(|name| dir.join(name));
    std::fs::write(&files[0], ca.pem()).unwrap();
    std::fs::write(&files[1], cert.pem()).unwrap();
    files
}

fn network(ca: &Path, cert: &Path, key: CertificateKey) -> Result<TlsNetwork, TlsError> {
    TlsNetwork::open(TlsFiles {
        ca: ca.to_owned(),
        cert: cert.to_owned(),
        key: PrivateKey::InHsm(key),
        crl: Vec::new(),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_key_outlives_seals_sessions_and_restarts() {
    let test = "certificates::a_certificate_key_outlives_seals_sessions_and_restarts";
    let Some(module) = in_own_process(test, &["one"]) else {
        return;
    };
    let open = || -> Arc<dyn Hsm> { Arc::new(Pkcs11Hsm::open(config(&module, "one")).unwrap()) };
    let hsm = open();
    let missing = CertificateKey::find(Arc::clone(&hsm), "node").await;
    assert!(matches!(missing, Err(TlsError::KeyMissing { .. })));
    assert!(hsm.sign_by_certificate_key("node", &[7; 32]).await.is_err());
    hsm.ping().await.unwrap();
    let public = hsm.make_certificate_key("node").await.unwrap();
    let key = CertificateKey::make(Arc::clone(&hsm), "node").await;
    let dir = tempfile::tempdir().unwrap();
    let [ca, cert] = certify(dir.path(), &public);
    let node = network(&ca, &cert, key.unwrap()).unwrap();

    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = free.local_addr().unwrap().to_string();
    drop(free);
    let mut incoming = node.listen(&address, Audience::Peers).await.unwrap();
    let mut meet = async || {
        let expected = Expect::Node(conclave_types::NodeId(1));
        let (there, here) = tokio::join!(node.connect(&address, expected), incoming.next());
        (there.unwrap(), here.unwrap().unwrap())
    };
    meet().await;
    let root = hsm.import_secrets_kek("root", &[1; 32]).await.unwrap();
    hsm.clear().await.unwrap();
    assert_eq!(hsm.check(root).await, Err(HsmError::KeyGone));
    meet().await;
    // A logout affects all sessions of the process.
    look(&module).1.logout().unwrap();
    meet().await;

    let found = open().find_certificate_key("node").await;
    assert_eq!(found, Ok(Some(public)));
    let another = CertificateKey::make(Arc::clone(&hsm), "another").await;
    let refused = network(&ca, &cert, another.unwrap());
    let refused = refused.err().expect("it is not the certificate's");
    assert!(refused.to_string().contains("hsm:another"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_key_signs_and_never_leaves() {
    let Some(module) = in_own_process(
        "certificates::a_certificate_key_signs_and_never_leaves",
        &["one"],
    ) else {
        return;
    };
    let hsm = Pkcs11Hsm::open(config(&module, "one")).unwrap();
    hsm.make_certificate_key("node").await.unwrap();
    let (_module, session) = look(&module);
    let template = [Attribute::Class(ObjectClass::PRIVATE_KEY)];
    let found = session.find_objects(&template).unwrap();
    assert_eq!(found.len(), 1);
    let mut expected = expected_uses(HsmKeyKind::Ecdsa(EcCurve::P256));
    expected[0] = Attribute::Token(true);
    assert_eq!(uses(&session, found[0]), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_key_that_somebody_planted_is_refused() {
    let test = "certificates::a_certificate_key_that_somebody_planted_is_refused";
    let Some(module) = in_own_process(test, &["one"]) else {
        return;
    };
    let hsm = Pkcs11Hsm::open(config(&module, "one")).unwrap();
    let (_module, session) = look(&module);
    // One planted key can be read. The other one is next to our own key.
    for (label, is_readable) in [("read", true), ("beside", false)] {
        let name = [
            Attribute::Token(true),
            Attribute::Id(b"conclave-certificate".to_vec()),
            Attribute::Label(label.as_bytes().to_vec()),
        ];
        let mut public = name.to_vec();
        // P-256.
        public.push(Attribute::EcParams(
            b"\x06\x08\x2A\x86\x48\xCE\x3D\x03\x01\x07".to_vec(),
        ));
        let mut private = name.to_vec();
        private.extend([
            Attribute::Private(true),
            Attribute::Sign(true),
            Attribute::Sensitive(!is_readable),
            Attribute::Extractable(is_readable),
        ]);
        if !is_readable {
            hsm.make_certificate_key(label).await.unwrap();
        }
        let made = session.generate_key_pair(&Mechanism::EccKeyPairGen, &public, &private);
        made.unwrap();
        for answer in [
            hsm.make_certificate_key(label).await,
            hsm.find_certificate_key(label).await.map(Option::unwrap),
        ] {
            let refused = answer.unwrap_err().to_string();
            assert!(refused.contains("another label"), "{refused}");
        }
    }
    assert!(hsm.sign_by_certificate_key("read", &[7; 32]).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_key_that_somebody_replaced_is_searched_again() {
    let test = "certificates::a_certificate_key_that_somebody_replaced_is_searched_again";
    let Some(module) = in_own_process(test, &["one"]) else {
        return;
    };
    let hsm = Pkcs11Hsm::open(config(&module, "one")).unwrap();
    let (_module, session) = look(&module);
    let hash = digest(&SHA256, b"hello");
    let hash = hash.as_ref().try_into().unwrap();
    for _ in 0..2 {
        let public = hsm.make_certificate_key("node").await.unwrap();
        let point = public.last_chunk::<65>().unwrap();
        let public = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point);
        for _ in 0..2 {
            let signature = hsm.sign_by_certificate_key("node", hash).await.unwrap();
            public.verify(b"hello", &signature).unwrap();
        }
        let halves = session.find_objects(&[Attribute::Label("node".into())]);
        for half in halves.unwrap() {
            session.destroy_object(half).unwrap();
        }
    }
    let refused = hsm.sign_by_certificate_key("node", hash).await.unwrap_err();
    assert!(
        refused.to_string().contains("no certificate key"),
        "{refused}"
    );
}
