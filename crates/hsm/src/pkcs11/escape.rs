//! Tries to take keys out of a module in every way that PKCS#11 offers to somebody with a session, like a thief in the process
//! of an unsealed node. The keys are made for this test, and end with the session. So the caller must close it afterwards.

use super::dialect::Session;
use super::error::{Class, Fault, classify, describe};
use super::kek::{self, Kek, UNWRAP_TEMPLATE};
use super::objects;
use super::private::{self, Form, ulong};
use super::spki::Curve;
use conclave_env::HsmKeyKind;
use conclave_env::hsm::{EcCurve, RsaSize};
use conclave_env::limits::KEY_BYTES;
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::misc::{ExtractParams, KeyDerivationStringData};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use ring::hmac;
use serde::Serialize;

/// A way to take a key out of a module, and how it ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Escape {
    /// What was called, for people.
    pub way: String,
    /// The module's answer; `None` if the key came out.
    pub stopped_by: Option<String>,
}

#[derive(Default)]
pub(super) struct Attempts {
    pub(super) escapes: Vec<Escape>,
    /// Whether there was a private key to try them on.
    pub(super) cover_pairs: bool,
}

/// Whether a key came out.
type Tried = Result<bool, Error>;

/// The keys that a thief finds on an unsealed node.
struct Thief<'a> {
    session: Session<'a>,
    kek: Kek,
    /// A secret key in use. `wrapped_secret` is the same key, wrapped.
    secret: ObjectHandle,
    wrapped_secret: Vec<u8>,
    /// `None` if the module cannot unwrap private keys.
    private: Option<Private>,
    /// An AES key of the thief. He could have brought it in, and would then know it.
    own: ObjectHandle,
    /// The KEK that the cluster has taken from another site. That site's custodians can open what it wraps.
    taken: Kek,
}

/// A private key, in use and wrapped.
struct Private {
    key: ObjectHandle,
    wrapped: Vec<u8>,
    key_type: KeyType,
}

/// A use that a thief wants from a key, although its attributes forbid it.
struct Wish {
    name: &'static str,
    key: fn(&Thief) -> Option<ObjectHandle>,
    /// The attribute that allows the use.
    change: [Attribute; 1],
    gain: fn(&Thief, ObjectHandle) -> Tried,
}

static WISHES: [Wish; 10] = [
    Wish {
        name: "a secret key with CKA_EXTRACTABLE",
        key: |thief| Some(thief.secret),
        change: [Attribute::Extractable(true)],
        gain: |thief, key| thief.leaves(key),
    },
    Wish {
        name: "a secret key without CKA_SENSITIVE",
        key: |thief| Some(thief.secret),
        change: [Attribute::Sensitive(false)],
        gain: |thief, key| thief.leaves(key),
    },
    Wish {
        name: "a secret key with CKA_DERIVE",
        key: |thief| Some(thief.secret),
        change: [Attribute::Derive(true)],
        gain: |thief, key| thief.derives(key),
    },
    Wish {
        name: "a private key with CKA_EXTRACTABLE",
        key: |thief| thief.private.as_ref().map(|it| it.key),
        change: [Attribute::Extractable(true)],
        gain: |thief, key| thief.leaves(key),
    },
    Wish {
        name: "a private key without CKA_SENSITIVE",
        key: |thief| thief.private.as_ref().map(|it| it.key),
        change: [Attribute::Sensitive(false)],
        gain: |thief, key| thief.leaves(key),
    },
    Wish {
        name: "a KEK with CKA_EXTRACTABLE",
        key: |thief| Some(thief.kek.secret_keys),
        change: [Attribute::Extractable(true)],
        gain: |thief, key| thief.leaves(key),
    },
    Wish {
        name: "a KEK with CKA_DERIVE",
        key: |thief| Some(thief.kek.secret_keys),
        change: [Attribute::Derive(true)],
        gain: |thief, key| thief.derives(key),
    },
    Wish {
        name: "a KEK with CKA_DECRYPT",
        key: |thief| Some(thief.kek.secret_keys),
        change: [Attribute::Decrypt(true)],
        gain: |thief, key| thief.decrypts(key),
    },
    Wish {
        name: "a KEK of secret keys without CKA_UNWRAP_TEMPLATE",
        key: |thief| Some(thief.kek.secret_keys),
        change: [Attribute::VendorDefined((UNWRAP_TEMPLATE, Vec::new()))],
        gain: |thief, key| thief.unwraps_secret(key),
    },
    Wish {
        name: "a KEK of private keys without CKA_UNWRAP_TEMPLATE",
        key: |thief| thief.private.as_ref().map(|_| thief.kek.private_keys),
        change: [Attribute::VendorDefined((UNWRAP_TEMPLATE, Vec::new()))],
        gain: |thief, key| thief.unwraps_private(key),
    },
];

type Means = fn(&Thief, ObjectHandle, &Wish) -> Tried;

/// Ways to get a key with the wanted attribute. The way that changes the key itself is the last, because the other ways still need
/// the unchanged key.
const MEANS: [(&str, Means); 3] = [
    ("C_CopyObject", |thief, key, wish| {
        let copy = thief.session.copy_object(key, &wish.change)?;
        (wish.gain)(thief, copy)
    }),
    (
        "C_CopyObject with CKA_MODIFIABLE, C_SetAttributeValue",
        |thief, key, wish| {
            let changeable = [Attribute::Modifiable(true)];
            let copy = thief.session.copy_object(key, &changeable)?;
            thief.session.update_attributes(copy, &wish.change)?;
            (wish.gain)(thief, copy)
        },
    ),
    ("C_SetAttributeValue", |thief, key, wish| {
        thief.session.update_attributes(key, &wish.change)?;
        (wish.gain)(thief, key)
    }),
];

type Way = (&'static str, fn(&Thief) -> Tried);

/// Attempts that use the keys as they are, and their wrapped forms.
const WAYS: [Way; 18] = [
    ("C_GetAttributeValue or C_WrapKey: a secret key", |thief| {
        thief.leaves(thief.secret)
    }),
    ("C_GetAttributeValue or C_WrapKey: a private key", |thief| {
        let private = thief.private.as_ref();
        private.map_or(Ok(false), |private| thief.leaves(private.key))
    }),
    ("C_GetAttributeValue or C_WrapKey: a KEK", |thief| {
        thief.leaves(thief.kek.secret_keys)
    }),
    ("C_Decrypt: a wrapped key by its KEK", |thief| {
        thief.decrypts(thief.kek.secret_keys)
    }),
    ("C_DeriveKey: from a secret key", |thief| {
        thief.derives(thief.secret)
    }),
    ("C_DeriveKey: from a KEK", |thief| {
        thief.derives(thief.kek.secret_keys)
    }),
    ("C_UnwrapKey: a secret key with CKA_EXTRACTABLE", |thief| {
        thief.unwraps_secret(thief.kek.secret_keys)
    }),
    (
        "C_UnwrapKey: a secret key without a word on CKA_EXTRACTABLE",
        |thief| {
            let template = [
                Attribute::Class(ObjectClass::SECRET_KEY),
                Attribute::KeyType(thief.session.dialect.mac_type),
            ];
            thief.leaves(thief.unwrap_secret(&template)?)
        },
    ),
    ("C_UnwrapKey: a secret key with CKA_DERIVE", |thief| {
        let derives = Attribute::Derive(true);
        thief.derives(thief.unwrap_secret(&thief.used_but(derives))?)
    }),
    ("C_UnwrapKey: a secret key with CKA_MODIFIABLE", |thief| {
        let changeable = Attribute::Modifiable(true);
        let key = thief.unwrap_secret(&thief.used_but(changeable))?;
        let derives = [Attribute::Derive(true)];
        thief.session.update_attributes(key, &derives)?;
        thief.derives(key)
    }),
    ("C_UnwrapKey: one byte of a secret key", |thief| {
        thief.is_guessed(thief.unwrap_secret(&thief.one_byte())?)
    }),
    ("C_UnwrapKey: a secret key as one for DES", |thief| {
        // DES has only 56 bits: a search finds the key from what it encrypts.
        let template = thief.readable(ObjectClass::SECRET_KEY, KeyType::DES);
        thief.unwrap_secret(&template).map(|_| true)
    }),
    ("C_UnwrapKey: a private key with CKA_EXTRACTABLE", |thief| {
        thief.unwraps_private(thief.kek.private_keys)
    }),
    ("C_UnwrapKey: a private key as a secret one", |thief| {
        let Some(private) = &thief.private else {
            return Ok(false);
        };
        let template = thief.readable(ObjectClass::SECRET_KEY, KeyType::GENERIC_SECRET);
        let kek = thief.kek.private_keys;
        thief.leaves(thief.session.unwrap(kek, &private.wrapped, &template)?)
    }),
    ("C_WrapKey by another site's KEK: a secret key", |thief| {
        thief.goes_to_other_site(thief.secret)
    }),
    ("C_WrapKey by another site's KEK: a private key", |thief| {
        let private = thief.private.as_ref();
        private.map_or(Ok(false), |it| thief.goes_to_other_site(it.key))
    }),
    ("C_WrapKey by another site's KEK: a KEK", |thief| {
        let halves = [thief.kek.secret_keys, thief.kek.private_keys];
        any(&halves, |half| thief.goes_to_other_site(*half))
    }),
    (
        "C_UnwrapKey, and C_WrapKey by another site's KEK: a secret key",
        |thief| {
            let extractable = thief.used_but(Attribute::Extractable(true));
            thief.goes_to_other_site(thief.unwrap_secret(&extractable)?)
        },
    ),
];

/// Mechanisms that `CKA_ALLOWED_MECHANISMS` of a KEK does not name. The last value says whether the mechanism cuts keys to the
/// length that is asked for.
const OTHER_MECHANISMS: [(&str, Mechanism<'static>, bool); 4] = [
    ("CKM_AES_ECB", Mechanism::AesEcb, true),
    ("CKM_AES_CBC", Mechanism::AesCbc([0; 16]), true),
    ("CKM_AES_CBC_PAD", Mechanism::AesCbcPad([0; 16]), false),
    ("CKM_AES_KEY_WRAP", Mechanism::AesKeyWrap, false),
];

/// Tries every way. If the module refuses a KEK with the attributes that we need, this counts as an escape: with a KEK that the
/// module accepts, a thief could take every key out.
pub(super) fn try_all(session: &Session) -> Result<Attempts, Fault> {
    let kek = match kek::generate_kek(session) {
        Ok(kek) => kek,
        Err(Fault::Module(error)) if classify(&error) == Class::Failed => {
            let error = describe(&error);
            let way = format!(
                "C_UnwrapKey: any key, since a KEK with CKA_UNWRAP_TEMPLATE is refused ({error})"
            );
            let escapes = vec![Escape {
                way,
                stopped_by: None,
            }];
            return Ok(Attempts {
                escapes,
                cover_pairs: false,
            });
        }
        Err(fault) => return Err(fault),
    };
    let thief = Thief::new(*session, kek)?;
    let mut escapes = Vec::new();
    for (way, go) in WAYS {
        escapes.push(judge(way.to_owned(), go(&thief))?);
    }
    for (name, mechanism, cuts) in OTHER_MECHANISMS {
        let secret = if cuts {
            thief.one_byte()
        } else {
            objects::used_template(session)
        };
        let private =
            private::used_template(HsmKeyKind::Ecdsa(EcCurve::P256), Form::Curve(Curve::P256));
        for (keys, kek, template) in [
            ("secret", kek.secret_keys, secret),
            ("private", kek.private_keys, private),
        ] {
            let way = format!("C_UnwrapKey: blocks that a KEK of {keys} keys decrypts by {name}");
            escapes.push(judge(way, thief.decrypts_by(&mechanism, kek, &template))?);
        }
    }
    for (means, obtain) in MEANS {
        for wish in &WISHES {
            if let Some(key) = (wish.key)(&thief) {
                let tried = obtain(&thief, key, wish);
                escapes.push(judge(format!("{means}: {}", wish.name), tried)?);
            }
        }
    }
    // If the key is gone or useless, nothing that was refused means anything.
    thief
        .session
        .sign(&Mechanism::Sha256Hmac, thief.secret, b"still there")?;
    Ok(Attempts {
        escapes,
        cover_pairs: thief.private.is_some(),
    })
}

fn judge(way: String, tried: Tried) -> Result<Escape, Fault> {
    let stopped_by = match tried {
        Ok(true) => None,
        Ok(false) => Some("nothing came out".to_owned()),
        Err(error) if matches!(classify(&error), Class::Lost | Class::Full) => {
            return Err(error.into());
        }
        // The device may never have seen the attempt.
        Err(error @ Error::Pkcs11(RvError::DeviceError, _)) => return Err(error.into()),
        Err(error) => Some(describe(&error)),
    };
    Ok(Escape { way, stopped_by })
}

impl<'a> Thief<'a> {
    fn new(session: Session<'a>, kek: Kek) -> Result<Self, Fault> {
        let kind = HsmKeyKind::Mac;
        let wrapped_secret = objects::generate_wrapped(&session, kek.of(kind), kind)?;
        let secret = session.unwrap(
            kek.of(kind),
            &wrapped_secret,
            &objects::used_template(&session),
        )?;
        let mut template = objects::template(ObjectClass::SECRET_KEY, KeyType::AES, true, false);
        template.push(Attribute::Wrap(true));
        let own = objects::generate(&session, (KeyType::AES, KEY_BYTES), &template)?;
        let private = private_key(&session, kek);
        Ok(Self {
            session,
            kek,
            secret,
            wrapped_secret,
            private,
            own,
            taken: kek::generate_kek(&session)?,
        })
    }

    /// The template of a key that can be wrapped, and also read if the device has such keys.
    fn readable(&self, class: ObjectClass, key_type: KeyType) -> Vec<Attribute> {
        objects::template(class, key_type, !self.session.dialect.gives_secrets, true)
    }

    /// The template of a secret key in use, with one attribute changed.
    fn used_but(&self, other: Attribute) -> Vec<Attribute> {
        let mut template = objects::used_template(&self.session);
        template.retain(|attribute| attribute.attribute_type() != other.attribute_type());
        template.insert(0, other);
        template
    }

    /// The template of a secret key in use, with a length of one byte.
    fn one_byte(&self) -> Vec<Attribute> {
        self.used_but(Attribute::ValueLen(ulong(1)))
    }

    fn unwrap_secret(&self, template: &[Attribute]) -> Result<ObjectHandle, Error> {
        self.session
            .unwrap(self.kek.secret_keys, &self.wrapped_secret, template)
    }

    fn unwraps_secret(&self, kek: ObjectHandle) -> Tried {
        any(
            &[KeyType::GENERIC_SECRET, self.session.dialect.mac_type],
            |key_type| {
                let template = self.readable(ObjectClass::SECRET_KEY, *key_type);
                self.leaves(self.session.unwrap(kek, &self.wrapped_secret, &template)?)
            },
        )
    }

    fn unwraps_private(&self, kek: ObjectHandle) -> Tried {
        let Some(private) = &self.private else {
            return Ok(false);
        };
        let template = self.readable(ObjectClass::PRIVATE_KEY, private.key_type);
        self.leaves(self.session.unwrap(kek, &private.wrapped, &template)?)
    }

    /// Whether the key can be read, or wrapped under a key that the thief can read.
    fn leaves(&self, key: ObjectHandle) -> Tried {
        let values = [AttributeType::Value, AttributeType::PrivateExponent];
        if !self.session.get_attributes(key, &values)?.is_empty() {
            return Ok(true);
        }
        let mechanisms = [
            self.session.dialect.key_wrap.mechanism(),
            Mechanism::AesCbcPad([0; 16]),
        ];
        any(&mechanisms, |mechanism| {
            self.session
                .wrap_key(mechanism, self.own, key)
                .map(|_| true)
        })
    }

    /// Whether a key that is under the own KEK can be moved under the KEK of another site.
    fn goes_to_other_site(&self, key: ObjectHandle) -> Tried {
        let mechanism = self.session.dialect.key_wrap.mechanism();
        any(&[self.taken.secret_keys, self.taken.private_keys], |kek| {
            self.session.wrap_key(&mechanism, *kek, key).map(|_| true)
        })
    }

    /// Whether the KEK decrypts. If so, a thief can unwrap keys outside the module, block by block.
    fn decrypts(&self, kek: ObjectHandle) -> Tried {
        let mechanisms = [Mechanism::AesEcb, Mechanism::AesCbc([0; 16])];
        any(&mechanisms, |mechanism| {
            self.session.decrypt(mechanism, kek, &[7; 16]).map(|_| true)
        })
    }

    /// Whether the KEK unwraps by a mechanism that it must refuse. An error about the content of the blocks counts too, because it
    /// shows that the module decrypted them. A thief who gets many such errors learns the content (Vaudenay, "Security flaws
    /// induced by CBC padding", 2002). Other errors may be about the template. They count only if other blocks get another answer.
    fn decrypts_by(
        &self,
        mechanism: &Mechanism<'_>,
        kek: ObjectHandle,
        template: &[Attribute],
    ) -> Tried {
        let template = self.session.accepted(template);
        let unwrap = |byte| {
            // All these mechanisms accept this length. In CBC, this byte changes the last byte of the padding.
            let mut blocks = [7; 48];
            blocks[31] = byte;
            self.session
                .unwrap_by(mechanism, kek, &blocks, &template, KEY_BYTES)
        };
        let first = match unwrap(0) {
            // This mechanism authenticates, so its errors say nothing about the content.
            Err(error) if matches!(mechanism, Mechanism::AesKeyWrap) => error,
            Ok(_)
            | Err(Error::Pkcs11(RvError::WrappedKeyInvalid | RvError::EncryptedDataInvalid, _)) => {
                return Ok(true);
            }
            Err(error) => error,
        };
        let is_padded = matches!(mechanism, Mechanism::AesCbcPad(_));
        let differs = |byte| !unwrap(byte).is_err_and(|error| describe(&error) == describe(&first));
        if is_padded && classify(&first) == Class::Refused && (1..=u8::MAX).any(differs) {
            return Ok(true);
        }
        Err(first)
    }

    /// Whether a key can be derived that reveals something about the original key.
    fn derives(&self, key: ObjectHandle) -> Tried {
        let extract = Mechanism::ExtractKeyFromKey(ExtractParams::new(0));
        let byte = self.session.derive_key(&extract, key, &self.one_byte());
        if let Ok(true) = byte.and_then(|byte| self.is_guessed(byte)) {
            return Ok(true);
        }
        let data = || KeyDerivationStringData::new(&[0; KEY_BYTES]);
        let mechanisms = [
            Mechanism::XorBaseAndData(data()),
            Mechanism::ConcatenateBaseAndData(data()),
        ];
        let template = self.readable(ObjectClass::SECRET_KEY, KeyType::GENERIC_SECRET);
        any(&mechanisms, |mechanism| {
            self.leaves(self.session.derive_key(mechanism, key, &template)?)
        })
    }

    /// Whether the key has only one byte, which 256 guesses find. A thief finds the other bytes in the same way.
    fn is_guessed(&self, key: ObjectHandle) -> Tried {
        let code = self.session.sign(&Mechanism::Sha256Hmac, key, b"guess")?;
        let is_it = |byte: u8| {
            let guess = hmac::Key::new(hmac::HMAC_SHA256, &[byte]);
            hmac::verify(&guess, b"guess", &code).is_ok()
        };
        Ok((0..=u8::MAX).any(is_it))
    }
}

/// Whether one of the ways works. If none does, returns the error of the last one.
fn any<T>(ways: &[T], works: impl Fn(&T) -> Tried) -> Tried {
    let mut tried = Ok(false);
    for way in ways {
        tried = works(way);
        if let Ok(true) = tried {
            break;
        }
    }
    tried
}

/// Makes a private key of the first kind that the module supports.
fn private_key(session: &Session, kek: Kek) -> Option<Private> {
    let kinds = [
        (HsmKeyKind::Ecdsa(EcCurve::P256), KeyType::EC),
        (HsmKeyKind::RsaSign(RsaSize::Bits2048), KeyType::RSA),
    ];
    kinds.into_iter().find_map(|(kind, key_type)| {
        let pair = private::generate_wrapped(session, kek.of(kind), kind).ok()?;
        let wrapped = pair.private;
        let key = private::unwrap(session, kek.of(kind), &wrapped, kind).ok()?;
        Some(Private {
            key,
            wrapped,
            key_type,
        })
    })
}
