//! Key pairs for the node's certificate: the only keys that always stay on the token, even when the session ends or
//! the node is sealed.

use super::dialect::Session;
use super::error::{Fault, first_that_works, verdict, wrong};
use super::objects::{self, Held, check_login};
use super::private::{self, Form};
use super::spki::Curve;
use crate::limits::SIGNATURES_TIMED;
use conclave_env::hsm::{EcCurve, SignatureScheme};
use conclave_env::{HsmError, HsmKeyKind};
use cryptoki::object::{Attribute, ObjectClass, ObjectHandle};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use ring::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const KIND: HsmKeyKind = HsmKeyKind::Ecdsa(EcCurve::P256);
const FORM: Form = Form::Curve(Curve::P256);
/// The `CKA_ID` that release 0.1.0 gave to every pair. Now it is the label: some devices want unique ids, or have only one name.
const OLD_ID: &[u8] = b"conclave-certificate";

/// A module sets these attributes only on a private key that it made itself, and that nobody could ever read. A key that somebody
/// imported, or could read, does not have them.
const NEVER_OUTSIDE: [Attribute; 3] = [
    Attribute::Local(true),
    Attribute::AlwaysSensitive(true),
    Attribute::NeverExtractable(true),
];

/// Attributes that some devices refuse. Without them, the key still cannot be extracted.
const OPTIONAL: [Attribute; 4] = [
    Attribute::Private(false),
    Attribute::SignRecover(false),
    Attribute::Copyable(false),
    Attribute::Modifiable(false),
];

/// The attributes that distinguish a pair from all other objects.
fn name(label: &str, id: &[u8]) -> [Attribute; 3] {
    [
        Attribute::Token(true),
        Attribute::Id(id.to_vec()),
        Attribute::Label(label.as_bytes().to_vec()),
    ]
}

/// Reads the attributes, because some devices ignore them in a search.
fn was_never_outside(session: &Session, key: ObjectHandle) -> Result<bool, Fault> {
    let types = NEVER_OUTSIDE.each_ref().map(Attribute::attribute_type);
    Ok(session.get_attributes(key, &types)? == NEVER_OUTSIDE)
}

/// Finds the halves with this class and label.
fn halves(session: &Session, class: ObjectClass, label: &str) -> Result<Vec<ObjectHandle>, Fault> {
    let mut found = Vec::new();
    for id in [label.as_bytes(), OLD_ID] {
        found.extend(
            session.find_objects(&[&name(label, id)[..], &[Attribute::Class(class)]].concat())?,
        );
    }
    // A device with only one name may ignore the id.
    found.dedup();
    if found.is_empty() {
        check_login(session)?;
    }
    Ok(found)
}

/// The public half of the pair with this label.
pub(super) fn find(session: &Session, label: &str) -> Result<Option<Vec<u8>>, Fault> {
    let public = halves(session, ObjectClass::PUBLIC_KEY, label)?;
    let private = halves(session, ObjectClass::PRIVATE_KEY, label)?;
    if private.is_empty() && public.is_empty() {
        return Ok(None);
    }
    if let ([public], [private]) = (&*public, &*private)
        && was_never_outside(session, *private)?
    {
        return private::read_public(session, *public, FORM).map(Some);
    }
    Err(HsmError::Failed {
        operation: "find the certificate's key",
        detail: format!(
            "the objects with the label {label} are not one key pair that was made in this HSM, \
             and somebody may have put them there: write another label into tls.key"
        ),
    }
    .into())
}

/// Makes a pair, unless there is one with this label. Returns the public half.
pub(super) fn make(session: &Session, label: &str) -> Result<Vec<u8>, Fault> {
    if let Some(public) = find(session, label)? {
        return Ok(public);
    }
    let mut private = private::used_template(KIND, FORM);
    private.retain(|attribute| !matches!(attribute, Attribute::Token(_)));
    private.extend(name(label, label.as_bytes()));
    let mut public = vec![Attribute::Private(false)];
    public.extend(name(label, label.as_bytes()));
    let (public, private) =
        first_that_works(private::GENERATE, [&[][..], &OPTIONAL], |left_out| {
            let without = |all: &[Attribute]| {
                all.iter()
                    .filter(|it| !left_out.contains(it))
                    .cloned()
                    .collect::<Vec<_>>()
            };
            private::generate(session, FORM, &without(&public), &without(&private))
        })?;
    if let Ok(Some(public)) = find(session, label) {
        return Ok(public);
    }
    objects::destroy(session, private)?;
    // Some devices refuse to destroy a public half by itself.
    drop(session.destroy_object(public));
    Err(wrong(
        private::GENERATE,
        "the device does not report that the key was made in it and has never left",
    ))
}

/// Makes a pair, finds it, signs with it, and destroys it. Returns the time of the quickest signature: the others may have
/// waited for a busy machine.
pub(super) fn rehearse(session: &Session, label: &str) -> Result<Duration, Fault> {
    objects::destroy_labelled(session, label)?;
    let tried = make(session, label).and_then(|public| {
        let hash = digest(&SHA256, label.as_bytes());
        let point = public.last_chunk::<65>().expect("it ends with a point");
        let public = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point);
        let (signer, mut quickest) = (Signer::default(), Duration::MAX);
        for _ in 0..SIGNATURES_TIMED {
            let begun = Instant::now();
            let signature = signer.sign(session, label, hash.as_ref())?;
            quickest = quickest.min(begun.elapsed());
            let is_right = public.verify(label.as_bytes(), &signature).is_ok();
            verdict(is_right, private::SIGN, "the signature is wrong")?;
        }
        Ok(quickest)
    });
    objects::destroy_labelled(session, label)?;
    tried
}

/// Signs handshakes. It remembers where the private halves are, because a search can take as long as the device has keys.
#[derive(Default)]
pub(super) struct Signer(Mutex<BTreeMap<String, ObjectHandle>>);

impl Signer {
    pub(super) fn sign(
        &self,
        session: &Session,
        label: &str,
        digest: &[u8],
    ) -> Result<Vec<u8>, Fault> {
        let known = self.0.lock().get(label).copied();
        let object = match known.filter(|object| is_private_half(session, *object, label)) {
            Some(object) => object,
            None => self.search(session, label)?,
        };
        let key = Held { object, kind: KIND };
        private::sign(session, key, SignatureScheme::Ecdsa, digest)
    }

    fn search(&self, session: &Session, label: &str) -> Result<ObjectHandle, Fault> {
        let missing = || HsmError::Failed {
            operation: private::SIGN,
            detail: format!("it has no certificate key with the label {label}"),
        };
        let found = halves(session, ObjectClass::PRIVATE_KEY, label)?;
        let object = *found.first().ok_or_else(missing)?;
        if !was_never_outside(session, object)? {
            return Err(missing().into());
        }
        self.0.lock().insert(label.to_owned(), object);
        Ok(object)
    }
}

/// A module may give the handle of a destroyed key, or of a lost session, to another key. That key must not sign a handshake.
fn is_private_half(session: &Session, object: ObjectHandle, label: &str) -> bool {
    let named = [
        Attribute::Class(ObjectClass::PRIVATE_KEY),
        Attribute::Token(true),
        Attribute::Label(label.into()),
    ];
    let expected = [named, NEVER_OUTSIDE].concat();
    let types: Vec<_> = expected.iter().map(Attribute::attribute_type).collect();
    (session.get_attributes(object, &types)).is_ok_and(|found| found == expected)
}
