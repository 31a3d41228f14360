//! Finds out which optional features a module offers, once, when it is opened.
//!
//! The list of mechanisms does not say whether a mechanism works with our parameters, or whether its keys can be wrapped.
//! For example, SoftHSM 2.6.1 lists OAEP but supports only SHA-1, and does not wrap Edwards keys. So each feature is
//! tested, except making long RSA keys, which takes too long: there the list must do, and `conclaved check` makes them.

use super::dialect::Session;
use super::error::Fault;
use super::escape::{self, Attempts, Escape};
use super::kek::with_kek;
use super::link::{Link, OWNER};
use super::module::{self, Listed};
use super::objects::Held;
use super::trial_pair::with_pair;
use super::{import, labels, objects, point, private};
use conclave_env::hsm::{EcCurve, Hash, OaepHash, RsaSize, SignatureScheme, check_offered};
use conclave_env::limits::KEY_BYTES;
use conclave_env::{HsmError, HsmKeyKind};
use cryptoki::mechanism::MechanismType;
use cryptoki::object::{Attribute, KeyType};

/// The missing "mechanism" of a module that lets keys out.
const KEEPS_KEYS: &str = "keys that nobody can take out";

const PROVE: &str = "use a key";

/// Half of the secrets on P-521 begin with a zero byte. This many keys miss such a secret once in a million starts.
const P521_KEYS_MAX: usize = 20;

type Named = (MechanismType, &'static str);

pub(super) struct Offers {
    pub(super) escapes: Vec<Escape>,
    /// Why the device gets no key of protection HSM at all.
    pub(super) why_none: Option<String>,
    /// Kinds that are not offered, and the mechanism that they lack.
    lacking: Vec<(HsmKeyKind, &'static str)>,
    importing: Vec<HsmKeyKind>,
    takes_labels: bool,
}

impl Offers {
    fn none(why: String, escapes: Vec<Escape>) -> Self {
        tracing::warn!(
            why,
            "the HSM cannot hold keys of protection HSM (see `conclaved check`)"
        );
        Self {
            escapes,
            why_none: Some(why),
            lacking: HsmKeyKind::ALL.map(|kind| (kind, KEEPS_KEYS)).to_vec(),
            importing: Vec::new(),
            takes_labels: false,
        }
    }

    /// A device with another padding than that of RFC 5649 is tested too, so that its owner learns whether it would keep keys in.
    pub(super) fn without_key_wrap(
        link: &Link,
        listed: &Listed,
        why: &HsmError,
    ) -> Result<Self, HsmError> {
        let pads = listed.mechanisms.contains(&MechanismType::AES_KEY_WRAP_PAD);
        let escapes = if pads {
            try_escapes(link)?.unwrap_or_default().escapes
        } else {
            Vec::new()
        };
        Ok(Self::none(why.to_string(), escapes))
    }

    /// The link must know its dialect.
    pub(super) fn find(link: &Link, listed: &Listed) -> Result<Self, HsmError> {
        // Even if PKCS#11 cannot change a KEK there, the vendor's own tool can, with the same PIN.
        if link
            .dialect
            .get()
            .is_some_and(|it| it.refused.contains(&Attribute::Modifiable(false)))
        {
            let why = "it refuses CKA_MODIFIABLE = false, so anyone with the PIN could set CKA_DECRYPT on a KEK";
            return Ok(Self::none(why.to_owned(), Vec::new()));
        }
        let Attempts {
            escapes,
            cover_pairs,
        } = match try_escapes(link)? {
            Ok(attempts) => attempts,
            Err(error) => return Ok(Self::none(error.to_string(), Vec::new())),
        };
        if let Some(open) = escapes.iter().find(|it| it.stopped_by.is_none()) {
            return Ok(Self::none(
                format!("it lets a key out by {}", open.way),
                escapes,
            ));
        }
        let mut lacking = Vec::new();
        for kind in HsmKeyKind::ALL {
            let is_rsa = matches!(private::form(kind), Some(private::Form::Rsa(_)));
            if let Some(mechanism) = unlisted(kind, listed).filter(|_| is_rsa) {
                lacking.push((kind, mechanism));
            } else if kind.is_pair() && !cover_pairs {
                lacking.push((kind, "the wrapping of private keys"));
            } else if let Err(error) = link.attempt(PROVE, |session| prove(session, kind))? {
                let mechanism = blame(kind, &error);
                tracing::debug!(?kind, mechanism, %error, "the HSM does not offer keys of this kind");
                lacking.push((kind, mechanism));
            }
        }
        let importing = Vec::new();
        let mut offers = Self {
            escapes,
            why_none: None,
            lacking,
            importing,
            takes_labels: false,
        };
        if offers.check(&HsmKeyKind::RSA_UNWRAP).is_ok() {
            offers.importing = offers.find_importing(link)?;
        }
        for hash in [OaepHash::Sha256, OaepHash::Sha1] {
            let kind = HsmKeyKind::RsaDecrypt(RsaSize::Bits2048, hash);
            if offers.lacking(kind).is_none() {
                let proved = link.attempt(PROVE, |session| labels::prove(session, kind, hash))?;
                offers.takes_labels = proved.is_ok();
                break;
            }
        }
        Ok(offers)
    }

    pub(super) fn keeps_keys(&self) -> bool {
        self.why_none.is_none()
    }

    pub(super) fn check_kept(&self) -> Result<(), HsmError> {
        if self.keeps_keys() {
            return Ok(());
        }
        let mechanism = KEEPS_KEYS;
        Err(HsmError::Unsupported { mechanism })
    }

    pub(super) fn takes_labels(&self) -> bool {
        self.takes_labels
    }

    pub(super) fn check_label(&self, label: &[u8]) -> Result<(), HsmError> {
        let mechanism = "CKM_RSA_PKCS_OAEP with a label";
        if label.is_empty() || self.takes_labels {
            Ok(())
        } else {
            Err(HsmError::Unsupported { mechanism })
        }
    }

    fn find_importing(&self, link: &Link) -> Result<Vec<HsmKeyKind>, HsmError> {
        let mut importing = Vec::new();
        let kinds = HsmKeyKind::ALL.into_iter();
        for kind in kinds.filter(|kind| kind.may_be_imported() && self.lacking(*kind).is_none()) {
            match link.attempt(PROVE, |session| prove_import(session, kind))? {
                Ok(()) => importing.push(kind),
                Err(error) => {
                    let error = error.to_string();
                    tracing::warn!(?kind, error, "the HSM cannot import keys of this kind");
                }
            }
        }
        Ok(importing)
    }

    pub(super) fn imports(&self, kind: HsmKeyKind) -> bool {
        self.importing.contains(&kind)
    }

    pub(super) fn check_import(&self, kind: HsmKeyKind) -> Result<(), HsmError> {
        self.check(&HsmKeyKind::RSA_UNWRAP)?;
        if !kind.may_be_imported() {
            return Err(HsmError::wrong_kind(import::IMPORT));
        }
        self.check(&[kind])?;
        let (_, mechanism) = main_mechanism(kind);
        let unsupported = HsmError::Unsupported { mechanism };
        if self.imports(kind) {
            Ok(())
        } else {
            Err(unsupported)
        }
    }

    /// The mechanism that a kind lacks; `None` if the kind is offered.
    pub(super) fn lacking(&self, kind: HsmKeyKind) -> Option<&'static str> {
        let found = self.lacking.iter().find(|(lacking, _)| *lacking == kind);
        found.map(|(_, mechanism)| *mechanism)
    }

    /// Fails if none of these kinds is offered.
    pub(super) fn check(&self, kinds: &[HsmKeyKind]) -> Result<(), HsmError> {
        check_offered(kinds, |kind| self.lacking(kind))
    }
}

fn try_escapes(link: &Link) -> Result<Result<Attempts, HsmError>, HsmError> {
    let escapes = link.attempt("keep keys in", escape::try_all)?;
    link.reopen().map(|()| escapes)
}

pub(super) fn list(link: &Link) -> Result<Listed, HsmError> {
    link.call(OWNER, "list its mechanisms", [], |session, []| {
        Ok(module::list(&link.module, objects::check_login(session)?)?)
    })
}

/// What the device lacks if the test of a kind ends with this error.
fn blame(kind: HsmKeyKind, error: &HsmError) -> &'static str {
    if matches!(error, HsmError::Lost { .. }) {
        "keys of this kind without losing the session"
    } else {
        main_mechanism(kind).1
    }
}

/// The mechanism that makes keys of a kind.
fn generation(kind: HsmKeyKind) -> Named {
    match kind {
        HsmKeyKind::Mac | HsmKeyKind::MacSha384 | HsmKeyKind::MacSha512 => (
            MechanismType::GENERIC_SECRET_KEY_GEN,
            "CKM_GENERIC_SECRET_KEY_GEN",
        ),
        HsmKeyKind::Ed25519 => (
            MechanismType::ECC_EDWARDS_KEY_PAIR_GEN,
            "CKM_EC_EDWARDS_KEY_PAIR_GEN",
        ),
        HsmKeyKind::Ecdsa(_) | HsmKeyKind::Ecdh(_) => {
            (MechanismType::ECC_KEY_PAIR_GEN, "CKM_EC_KEY_PAIR_GEN")
        }
        HsmKeyKind::RsaSign(_) | HsmKeyKind::RsaDecrypt(..) | HsmKeyKind::RsaUnwrap(..) => (
            MechanismType::RSA_PKCS_KEY_PAIR_GEN,
            "CKM_RSA_PKCS_KEY_PAIR_GEN",
        ),
    }
}

/// The mechanism that keys of a kind are for.
fn main_mechanism(kind: HsmKeyKind) -> Named {
    match kind {
        HsmKeyKind::Mac => (MechanismType::SHA256_HMAC, "CKM_SHA256_HMAC"),
        HsmKeyKind::MacSha384 => (MechanismType::SHA384_HMAC, "CKM_SHA384_HMAC"),
        HsmKeyKind::MacSha512 => (MechanismType::SHA512_HMAC, "CKM_SHA512_HMAC"),
        HsmKeyKind::Ed25519 => (MechanismType::EDDSA, "CKM_EDDSA"),
        HsmKeyKind::Ecdsa(_) => (MechanismType::ECDSA, "CKM_ECDSA"),
        HsmKeyKind::Ecdh(_) => (MechanismType::ECDH1_DERIVE, "CKM_ECDH1_DERIVE"),
        HsmKeyKind::RsaSign(_) => (MechanismType::RSA_PKCS, "CKM_RSA_PKCS"),
        HsmKeyKind::RsaDecrypt(..) | HsmKeyKind::RsaUnwrap(..) => {
            (MechanismType::RSA_PKCS_OAEP, "CKM_RSA_PKCS_OAEP")
        }
    }
}

/// A mechanism that a kind needs and the list does not have.
fn unlisted(kind: HsmKeyKind, listed: &Listed) -> Option<&'static str> {
    let mut needed = vec![generation(kind), main_mechanism(kind)];
    if let HsmKeyKind::RsaSign(size)
    | HsmKeyKind::RsaDecrypt(size, _)
    | HsmKeyKind::RsaUnwrap(size, _) = kind
    {
        if listed.rsa_bits_max < usize::from(size.bits()) {
            return Some(generation(kind).1);
        }
        if let HsmKeyKind::RsaSign(_) = kind {
            needed.push((MechanismType::RSA_PKCS_PSS, "CKM_RSA_PKCS_PSS"));
        }
    }
    if matches!(kind, HsmKeyKind::RsaUnwrap(..)) && !listed.unwraps_by_oaep {
        return Some(main_mechanism(kind).1);
    }
    let mut missing = needed.iter();
    let missing = missing.find(|(needed, _)| !listed.mechanisms.contains(needed));
    missing.map(|(_, mechanism)| *mechanism)
}

fn prove(session: &Session, kind: HsmKeyKind) -> Result<(), Fault> {
    match kind {
        HsmKeyKind::RsaSign(_) => Ok(()),
        HsmKeyKind::Mac => prove_mac(session, Hash::Sha256),
        HsmKeyKind::MacSha384 => prove_mac(session, Hash::Sha384),
        HsmKeyKind::MacSha512 => prove_mac(session, Hash::Sha512),
        HsmKeyKind::Ed25519 => prove_signature(session, kind, SignatureScheme::Ed25519, &[7; 32]),
        HsmKeyKind::Ecdsa(curve) => prove_signature(
            session,
            kind,
            SignatureScheme::Ecdsa,
            &[7; 64][..curve.hash().bytes()],
        ),
        HsmKeyKind::Ecdh(curve) => prove_agreement(session, curve),
        HsmKeyKind::RsaDecrypt(_, hash) | HsmKeyKind::RsaUnwrap(_, hash) => {
            prove_oaep(session, hash)
        }
    }
}

/// Tests the import of a key of this kind. Skips RSA keys, because making one would take seconds.
fn prove_import(session: &Session, kind: HsmKeyKind) -> Result<(), Fault> {
    if let HsmKeyKind::RsaSign(_) | HsmKeyKind::RsaDecrypt(..) = kind {
        return Ok(());
    }
    let template = import::transport_template();
    let once = objects::generate(session, (KeyType::AES, KEY_BYTES), &template)?;
    objects::with_temporary(session, once, || {
        let wrapped = if kind.is_pair() {
            private::generate_wrapped(session, once, kind)?.private
        } else {
            objects::generate_wrapped(session, once, kind)?
        };
        with_kek(session, |kek| {
            import::take_in(session, (once, kek.of(kind)), &wrapped, kind).map(|_| ())
        })
    })
}

fn prove_mac(session: &Session, hash: Hash) -> Result<(), Fault> {
    let kind = HsmKeyKind::of_mac(hash);
    with_kek(session, |kek| {
        let wrapped = objects::generate_wrapped(session, kek.of(kind), kind)?;
        let object = objects::unwrap(session, kek.of(kind), &wrapped, kind)?;
        objects::with_temporary(session, object, || {
            objects::hmac(session, Held { object, kind }, hash, b"message").map(|_| ())
        })
    })
}

fn prove_signature(
    session: &Session,
    kind: HsmKeyKind,
    scheme: SignatureScheme,
    input: &[u8],
) -> Result<(), Fault> {
    with_pair(session, kind, |key, _| {
        private::sign(session, key, scheme, input).map(|_| ())
    })
}

/// Tests that the module computes the right secret, and refuses a point that is not on the curve. Such points would
/// reveal the key bit by bit.
fn prove_agreement(session: &Session, curve: EcCurve) -> Result<(), Fault> {
    let wrong = |what: &str| HsmError::Failed {
        operation: private::DERIVE,
        detail: what.to_owned(),
    };
    let base = point::base(curve);
    let mut off_curve = base.clone();
    off_curve[2 * curve.bytes()] ^= 1;
    for _ in 0..P521_KEYS_MAX {
        let mut begins_with_zero = false;
        with_pair(session, HsmKeyKind::Ecdh(curve), |key, pair| {
            let shared = private::derive(session, key, &base)?;
            begins_with_zero = shared[0] == 0;
            if !pair.public[pair.public.len() - 2 * curve.bytes()..].starts_with(&shared) {
                return Err(wrong("the secret is wrong").into());
            }
            match private::derive(session, key, &off_curve) {
                Ok(_) => Err(wrong("it takes a point that is not on the curve").into()),
                Err(_) => Ok(()),
            }
        })?;
        // A module that drops leading zeros must fail here, and not in every second use.
        if curve != EcCurve::P521 || begins_with_zero {
            break;
        }
    }
    Ok(())
}

/// Tests that OAEP accepts the hash. It only encrypts, because decryption would need a new key.
fn prove_oaep(session: &Session, hash: OaepHash) -> Result<(), Fault> {
    labels::encrypt(session, &labels::MODULUS, hash, &[]).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(rsa_bits_max: usize) -> Listed {
        let all = HsmKeyKind::ALL.iter();
        let all = all.flat_map(|kind| [generation(*kind).0, main_mechanism(*kind).0]);
        let mut mechanisms: Vec<_> = all.collect();
        mechanisms.push(MechanismType::RSA_PKCS_PSS);
        Listed {
            mechanisms,
            rsa_bits_max,
            unwraps_by_oaep: true,
        }
    }

    #[test]
    fn what_is_listed_is_not_missed() {
        for kind in HsmKeyKind::ALL {
            assert_eq!(unlisted(kind, &listed(4096)), None, "{kind:?}");
        }
    }

    #[test]
    fn a_lost_session_is_no_missing_mechanism() {
        let detail = String::new();
        assert!(blame(HsmKeyKind::Mac, &HsmError::Lost { detail }).contains("session"));
        let refused = HsmError::Refused { operation: PROVE };
        assert_eq!(blame(HsmKeyKind::Mac, &refused), "CKM_SHA256_HMAC");
    }

    #[test]
    fn what_is_not_listed_is_named() {
        for kind in HsmKeyKind::ALL {
            for (mechanism, name) in [generation(kind), main_mechanism(kind)] {
                let mut short = listed(4096);
                short.mechanisms.retain(|listed| *listed != mechanism);
                assert_eq!(unlisted(kind, &short), Some(name), "{kind:?}");
            }
        }
        let mut short = listed(4096);
        let pss = MechanismType::RSA_PKCS_PSS;
        short.mechanisms.retain(|listed| *listed != pss);
        let signs = HsmKeyKind::RsaSign(RsaSize::Bits2048);
        let decrypts = HsmKeyKind::RsaDecrypt(RsaSize::Bits2048, OaepHash::Sha1);
        assert_eq!(unlisted(signs, &short), Some("CKM_RSA_PKCS_PSS"));
        assert_eq!(unlisted(decrypts, &short), None);
    }

    #[test]
    fn oaep_that_only_encrypts_brings_nothing_in() {
        let only = Listed {
            unwraps_by_oaep: false,
            ..listed(4096)
        };
        let (size, hash) = (RsaSize::Bits3072, OaepHash::Sha256);
        let unwraps = unlisted(HsmKeyKind::RsaUnwrap(size, hash), &only);
        assert_eq!(unwraps, Some("CKM_RSA_PKCS_OAEP"));
        assert_eq!(unlisted(HsmKeyKind::RsaDecrypt(size, hash), &only), None);
    }

    #[test]
    fn a_module_has_its_longest_rsa_key() {
        for (size, missing) in [
            (RsaSize::Bits2048, None),
            (RsaSize::Bits3072, None),
            (RsaSize::Bits4096, Some("CKM_RSA_PKCS_KEY_PAIR_GEN")),
        ] {
            let hash = OaepHash::Sha256;
            for kind in [
                HsmKeyKind::RsaSign(size),
                HsmKeyKind::RsaDecrypt(size, hash),
                HsmKeyKind::RsaUnwrap(size, hash),
            ] {
                assert_eq!(unlisted(kind, &listed(3072)), missing, "{kind:?}");
            }
        }
    }
}
