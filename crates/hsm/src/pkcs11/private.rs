//! Operations on private keys in one session. No function leaves a temporary object behind.

use super::dialect::Session;
use super::error::Fault;
use super::objects::{Held, read_secret, template, with_temporary};
use super::spki::{self, Curve};
use conclave_env::hsm::{EcCurve, Hash, OaepHash, SignatureScheme, WrappedPair, check_length};
use conclave_env::{HsmError, HsmKeyKind};
use cryptoki::mechanism::eddsa::{EddsaParams, EddsaSignatureScheme};
use cryptoki::mechanism::elliptic_curve::{EcKdf, Ecdh1DeriveParams};
use cryptoki::mechanism::rsa::{PkcsMgfType, PkcsOaepParams, PkcsOaepSource, PkcsPssParams};
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::types::Ulong;
use zeroize::Zeroizing;

pub(super) const GENERATE: &str = "generate a pair of keys";
pub(super) const SIGN: &str = "sign";
pub(super) const DECRYPT: &str = "decrypt";
pub(super) const DERIVE: &str = "agree on a secret";

/// The attributes of a private key that never leaves. Some private keys must derive, because they agree on secrets.
pub(super) static STAYS: [Attribute; 5] = [
    Attribute::Class(ObjectClass::PRIVATE_KEY),
    Attribute::Sensitive(true),
    Attribute::Extractable(false),
    Attribute::Copyable(false),
    Attribute::Modifiable(false),
];

/// The type and size of a private key.
#[derive(Clone, Copy)]
pub(super) enum Form {
    Curve(Curve),
    /// RSA, with the length of the modulus in bits.
    Rsa(u16),
}

/// `None` for secret keys.
pub(super) fn form(kind: HsmKeyKind) -> Option<Form> {
    match kind {
        HsmKeyKind::Mac | HsmKeyKind::MacSha384 | HsmKeyKind::MacSha512 => None,
        HsmKeyKind::Ed25519 => Some(Form::Curve(Curve::Ed25519)),
        HsmKeyKind::Ecdsa(curve) | HsmKeyKind::Ecdh(curve) => Some(Form::Curve(Curve::Ec(curve))),
        HsmKeyKind::RsaSign(size)
        | HsmKeyKind::RsaDecrypt(size, _)
        | HsmKeyKind::RsaUnwrap(size, _) => Some(Form::Rsa(size.bits())),
    }
}

impl Form {
    pub(super) fn key_type(self) -> KeyType {
        match self {
            Self::Curve(Curve::Ed25519) => KeyType::EC_EDWARDS,
            Self::Curve(Curve::Ec(_)) => KeyType::EC,
            Self::Rsa(_) => KeyType::RSA,
        }
    }

    fn generation(self) -> Mechanism<'static> {
        match self {
            Self::Curve(Curve::Ed25519) => Mechanism::EccEdwardsKeyPairGen,
            Self::Curve(Curve::Ec(_)) => Mechanism::EccKeyPairGen,
            Self::Rsa(_) => Mechanism::RsaPkcsKeyPairGen,
        }
    }

    /// The parameters in the template of the public key.
    fn parameters(self) -> Vec<Attribute> {
        match self {
            Self::Curve(curve) => vec![Attribute::EcParams(curve.oid().to_vec())],
            Self::Rsa(bits) => vec![
                Attribute::ModulusBits(ulong(usize::from(bits))),
                Attribute::PublicExponent(spki::RSA_EXPONENT.to_vec()),
            ],
        }
    }

    /// The longest wrapped key, in bytes. The PKCS#8 of an RSA key is nine times as long as half the modulus, and a little more.
    pub(super) const fn wrapped_bytes_max(self) -> usize {
        match self {
            Self::Curve(_) => 320,
            Self::Rsa(bits) => bits as usize / 8 * 5,
        }
    }
}

/// `None` for secret keys.
pub(super) fn wrapped_bytes_max(kind: HsmKeyKind) -> Option<usize> {
    form(kind).map(Form::wrapped_bytes_max)
}

pub(super) fn ulong(length: usize) -> Ulong {
    u64::try_from(length).expect("a length fits 64 bits").into()
}

/// The one use of a private key. All other uses are denied explicitly, because modules allow them by default.
fn usage(kind: HsmKeyKind) -> [Attribute; 5] {
    let (decrypts, unwraps, derives) = match kind {
        HsmKeyKind::RsaDecrypt(..) => (true, false, false),
        HsmKeyKind::RsaUnwrap(..) => (false, true, false),
        HsmKeyKind::Ecdh(_) => (false, false, true),
        HsmKeyKind::Mac
        | HsmKeyKind::MacSha384
        | HsmKeyKind::MacSha512
        | HsmKeyKind::Ed25519
        | HsmKeyKind::Ecdsa(_)
        | HsmKeyKind::RsaSign(_) => (false, false, false),
    };
    [
        Attribute::Sign(!decrypts && !unwraps && !derives),
        Attribute::SignRecover(false),
        Attribute::Decrypt(decrypts),
        Attribute::Unwrap(unwraps),
        Attribute::Derive(derives),
    ]
}

/// The template of a private key in use: the key never leaves, and has one use.
pub(super) fn used_template(kind: HsmKeyKind, form: Form) -> Vec<Attribute> {
    let mut template = vec![
        Attribute::KeyType(form.key_type()),
        Attribute::Token(false),
        Attribute::Private(true),
    ];
    template.extend(usage(kind));
    template.extend_from_slice(&STAYS);
    template
}

pub(super) fn generate_wrapped(
    session: &Session,
    under: ObjectHandle,
    kind: HsmKeyKind,
) -> Result<WrappedPair, Fault> {
    let form = form(kind).ok_or_else(|| HsmError::wrong_kind(GENERATE))?;
    let public = [Attribute::Token(false), Attribute::Private(false)];
    let mut private = template(ObjectClass::PRIVATE_KEY, form.key_type(), true, true);
    private.extend(usage(kind));
    let (public, private) = generate(session, form, &public, &private)?;
    with_temporary(session, public, || {
        with_temporary(session, private, || {
            Ok(WrappedPair {
                private: session.wrap(under, private)?,
                public: read_public(session, public, form)?,
            })
        })
    })
}

/// `public` and `private` are the templates of the two halves.
pub(super) fn generate(
    session: &Session,
    form: Form,
    public: &[Attribute],
    private: &[Attribute],
) -> Result<(ObjectHandle, ObjectHandle), Fault> {
    let (mut public, mut private) = (session.accepted(public), session.accepted(private));
    public.extend(form.parameters());
    // Class and type follow from the mechanism, and some modules refuse to get them twice.
    private.retain(|attribute| !matches!(attribute, Attribute::Class(_) | Attribute::KeyType(_)));
    Ok(session.generate_key_pair(&form.generation(), &public, &private)?)
}

pub(super) fn read_public(
    session: &Session,
    public: ObjectHandle,
    form: Form,
) -> Result<Vec<u8>, Fault> {
    let info = match form {
        Form::Curve(curve) => {
            let point = read(session, public, AttributeType::EcPoint)?;
            spki::parse_point(curve, &point).map(|point| spki::of_point(curve, point))
        }
        Form::Rsa(bits) => {
            let modulus = read(session, public, AttributeType::Modulus)?;
            let exponent = read(session, public, AttributeType::PublicExponent)?;
            spki::parse_modulus(&modulus, bits)
                .filter(|_| spki::is_rsa_exponent(&exponent))
                .map(spki::of_modulus)
        }
    };
    let unusual = || HsmError::Failed {
        operation: GENERATE,
        detail: "the public key does not have the requested form".to_owned(),
    };
    Ok(info.ok_or_else(unusual)?)
}

/// The bytes of a public attribute; empty if the module does not have it.
pub(super) fn read(
    session: &Session,
    object: ObjectHandle,
    attribute: AttributeType,
) -> Result<Vec<u8>, Fault> {
    match session.get_attributes(object, &[attribute])?.pop() {
        Some(
            Attribute::EcPoint(bytes)
            | Attribute::EcParams(bytes)
            | Attribute::Modulus(bytes)
            | Attribute::PublicExponent(bytes),
        ) => Ok(bytes),
        _ => Ok(Vec::new()),
    }
}

/// Unwraps a private key for use inside the module.
pub(super) fn unwrap(
    session: &Session,
    under: ObjectHandle,
    wrapped: &[u8],
    kind: HsmKeyKind,
) -> Result<ObjectHandle, Fault> {
    let operation = "unwrap a key";
    let form = form(kind).ok_or_else(|| HsmError::wrong_kind(operation))?;
    let template = used_template(kind, form);
    let key = session.unwrap(under, wrapped, &template)?;
    let is_of_form = is_of_form(session, key, form);
    if let Ok(true) = is_of_form {
        return Ok(key);
    }
    session.destroy_object(key)?;
    is_of_form?;
    Err(HsmError::Refused { operation }.into())
}

/// Checks the curve or the length. The module has only compared the type with the template.
pub(super) fn is_of_form(session: &Session, key: ObjectHandle, form: Form) -> Result<bool, Fault> {
    match form {
        Form::Curve(curve) => {
            read(session, key, AttributeType::EcParams).map(|params| curve.is(&params))
        }
        Form::Rsa(bits) => read(session, key, AttributeType::Modulus)
            .map(|modulus| spki::parse_modulus(&modulus, bits).is_some()),
    }
}

pub(super) fn sign(
    session: &Session,
    key: Held,
    scheme: SignatureScheme,
    input: &[u8],
) -> Result<Vec<u8>, Fault> {
    scheme.check_input(key.kind, input, SIGN)?;
    let signature = match scheme {
        SignatureScheme::Ed25519 => {
            let eddsa = Mechanism::Eddsa(EddsaParams::new(EddsaSignatureScheme::Pure));
            session.sign(&eddsa, key.object, input)?
        }
        SignatureScheme::Ecdsa => session.sign(&Mechanism::Ecdsa, key.object, input)?,
        SignatureScheme::RsaPkcs1(hash) => {
            let info = [digest_info(hash), input].concat();
            session.sign(&Mechanism::RsaPkcs, key.object, &info)?
        }
        SignatureScheme::RsaPss(hash) => {
            let (hash_alg, mgf) = hash_mechanisms(hash);
            let params = PkcsPssParams {
                hash_alg,
                mgf,
                s_len: ulong(hash.bytes()),
            };
            session.sign(&Mechanism::RsaPkcsPss(params), key.object, input)?
        }
    };
    let expected = match form(key.kind) {
        Some(Form::Curve(curve)) => 2 * curve.coordinate_bytes(),
        Some(Form::Rsa(bits)) => usize::from(bits) / 8,
        None => 0,
    };
    check_length(SIGN, signature.len(), expected)?;
    Ok(signature)
}

/// The bytes before a digest in a DER `DigestInfo` (RFC 8017, section 9.2, note 1).
pub(super) fn digest_info(hash: Hash) -> &'static [u8] {
    match hash {
        Hash::Sha256 => {
            b"\x30\x31\x30\x0D\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x01\x05\x00\x04\x20"
        }
        Hash::Sha384 => {
            b"\x30\x41\x30\x0D\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x02\x05\x00\x04\x30"
        }
        Hash::Sha512 => {
            b"\x30\x51\x30\x0D\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x03\x05\x00\x04\x40"
        }
    }
}

fn hash_mechanisms(hash: Hash) -> (MechanismType, PkcsMgfType) {
    match hash {
        Hash::Sha256 => (MechanismType::SHA256, PkcsMgfType::MGF1_SHA256),
        Hash::Sha384 => (MechanismType::SHA384, PkcsMgfType::MGF1_SHA384),
        Hash::Sha512 => (MechanismType::SHA512, PkcsMgfType::MGF1_SHA512),
    }
}

pub(super) fn oaep(hash: OaepHash, label: &[u8]) -> Mechanism<'_> {
    let (hash, mgf) = match hash {
        OaepHash::Sha1 => (MechanismType::SHA1, PkcsMgfType::MGF1_SHA1),
        OaepHash::Sha256 => (MechanismType::SHA256, PkcsMgfType::MGF1_SHA256),
    };
    // Some modules refuse a pointer to an empty label.
    let source = if label.is_empty() {
        PkcsOaepSource::empty()
    } else {
        PkcsOaepSource::data_specified(label)
    };
    Mechanism::RsaPkcsOaep(PkcsOaepParams::new(hash, mgf, source))
}

pub(super) fn decrypt(
    session: &Session,
    key: Held,
    label: &[u8],
    ciphertext: &[u8],
) -> Result<Zeroizing<Vec<u8>>, Fault> {
    let HsmKeyKind::RsaDecrypt(size, hash) = key.kind else {
        return Err(HsmError::wrong_kind(DECRYPT).into());
    };
    if ciphertext.len() != size.bytes() {
        return Err(HsmError::Refused { operation: DECRYPT }.into());
    }
    let plaintext = session.decrypt(&oaep(hash, label), key.object, ciphertext)?;
    Ok(Zeroizing::new(plaintext))
}

/// Checks the form of the point. The module checks whether the point is on the curve.
pub(super) fn derive(
    session: &Session,
    key: Held,
    peer: &[u8],
) -> Result<Zeroizing<Vec<u8>>, Fault> {
    let HsmKeyKind::Ecdh(curve) = key.kind else {
        return Err(HsmError::wrong_kind(DERIVE).into());
    };
    if !Curve::Ec(curve).is_point(peer) {
        return Err(HsmError::Refused { operation: DERIVE }.into());
    }
    let secret = derive_secret(session, key.object, curve, peer)?;
    let shared = with_temporary(session, secret, || read_secret(session, secret))?;
    check_length(DERIVE, shared.len(), curve.bytes())?;
    Ok(shared)
}

/// Makes a readable secret of the x coordinate of the product.
pub(super) fn derive_secret(
    session: &Session,
    key: ObjectHandle,
    curve: EcCurve,
    peer: &[u8],
) -> Result<ObjectHandle, cryptoki::error::Error> {
    let mut template = template(
        ObjectClass::SECRET_KEY,
        KeyType::GENERIC_SECRET,
        false,
        true,
    );
    template.push(Attribute::ValueLen(ulong(curve.bytes())));
    let params = Ecdh1DeriveParams::new(EcKdf::null(), peer);
    session.derive_key(&Mechanism::Ecdh1Derive(params), key, &template)
}
