//! The attributes of objects, in the bytes of C.

use crate::certificate;
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::mechanism::{ED25519, Kind, Mechanism};
use crate::object::{Class, Object, Template, value_in};
use crate::operation::Function;
use crate::value::flag;
use crate::value::number;
use cryptoki_sys::{self as ck, CK_ATTRIBUTE_TYPE, CK_ULONG};
use x509_parser::prelude::FromDer as _;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

const OCTET_STRING: u8 = 4;

impl Object {
    /// `None` if the object has no such attribute, or does not reveal it.
    pub(crate) fn attribute(
        &self,
        name: CK_ATTRIBUTE_TYPE,
        cluster: &Cluster,
    ) -> Result<Option<Vec<u8>>> {
        let is_certificate = matches!(self.class, Class::Certificate(_) | Class::Authority(_));
        let is_authority = matches!(self.class, Class::Authority(_));
        Ok(Some(match name {
            ck::CKA_CLASS => number(self.class.number()),
            ck::CKA_LABEL if is_authority => Vec::new(),
            ck::CKA_LABEL => self.version.label().into_bytes(),
            ck::CKA_ID => match &self.class {
                Class::Authority(der) => certificate::fingerprint(der),
                Class::Secret | Class::Private | Class::Public | Class::Certificate(_) => {
                    self.version.shown_id().to_vec()
                }
            },
            ck::CKA_CERTIFICATE_CATEGORY if is_authority => {
                number(ck::CK_CERTIFICATE_CATEGORY_AUTHORITY)
            }
            ck::CKA_TOKEN => flag(!self.is_temporary),
            ck::CKA_PRIVATE => flag(false),
            ck::CKA_MODIFIABLE => {
                flag(!is_certificate && (self.version.is_unnamed() || self.version.can_choose_id()))
            }
            ck::CKA_COPYABLE => flag(self.is_temporary),
            ck::CKA_DESTROYABLE => flag(is_certificate || self.is_temporary),
            ck::CKA_START_DATE | ck::CKA_END_DATE => Vec::new(),
            _ => {
                return match &self.class {
                    Class::Certificate(der) | Class::Authority(der) => {
                        Ok(certificate::attribute(der, name))
                    }
                    Class::Secret => Ok(self.of_key(name)),
                    Class::Private | Class::Public => match self.of_key(name) {
                        Some(value) => Ok(Some(value)),
                        None => self.of_public_half(name, cluster),
                    },
                };
            }
        }))
    }

    /// Whether the object has this attribute, and never reveals it.
    pub(crate) fn hides(&self, name: CK_ATTRIBUTE_TYPE) -> bool {
        let is_rsa = matches!(self.version.kind, Kind::Rsa { .. } | Kind::Oaep { .. });
        match self.class {
            Class::Private if is_rsa => {
                (ck::CKA_PRIVATE_EXPONENT..=ck::CKA_COEFFICIENT).contains(&name)
            }
            Class::Private | Class::Secret => name == ck::CKA_VALUE,
            Class::Public | Class::Certificate(_) | Class::Authority(_) => false,
        }
    }

    pub(crate) fn matches(&self, template: &Template<'_>, cluster: &Cluster) -> Result<bool> {
        let has_id = value_in(template, ck::CKA_ID).is_some();
        let is_of_key = !matches!(self.class, Class::Authority(_));
        for &(name, wanted) in template {
            let is_same = match name {
                ck::CKA_LABEL if is_of_key => self.version.answers_to(wanted, has_id),
                ck::CKA_ID if is_of_key => self.version.has_id(wanted),
                _ => self
                    .attribute(name, cluster)?
                    .is_some_and(|it| it == wanted),
            };
            if !is_same {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(crate) fn can(&self, function: Function) -> bool {
        let (encrypts, half) = match function {
            Function::Sign => (false, Class::Private),
            Function::Verify => (false, Class::Public),
            Function::Encrypt => (true, Class::Public),
            Function::Decrypt => (true, Class::Private),
        };
        self.version.kind.encrypts() == encrypts && [half, Class::Secret].contains(&self.class)
    }

    fn of_key(&self, name: CK_ATTRIBUTE_TYPE) -> Option<Vec<u8>> {
        let version = &self.version;
        let (is_public, is_private) = (self.class == Class::Public, self.class == Class::Private);
        Some(match name {
            ck::CKA_KEY_TYPE => number(match version.kind {
                Kind::Rsa { .. } | Kind::Oaep { .. } => ck::CKK_RSA,
                Kind::Ecdsa { .. } => ck::CKK_EC,
                Kind::Ed25519 => ck::CKK_EC_EDWARDS,
                Kind::Hmac(_) => ck::CKK_GENERIC_SECRET,
                Kind::Cipher { key_type } => key_type,
            }),
            ck::CKA_ALLOWED_MECHANISMS => {
                let fitting = Mechanism::offered().filter(|it| it.fits(version.kind));
                fitting.flat_map(|it| number(it.id)).collect()
            }
            ck::CKA_KEY_GEN_MECHANISM => number(ck::CK_UNAVAILABLE_INFORMATION),
            ck::CKA_LOCAL => flag(!version.is_imported),
            ck::CKA_DERIVE => flag(false),
            ck::CKA_SUBJECT if !version.kind.is_secret() => Vec::new(),
            ck::CKA_VALUE_LEN if matches!(version.kind, Kind::Cipher { .. }) => number(32),

            ck::CKA_VERIFY if !is_private => flag(self.can(Function::Verify)),
            ck::CKA_ENCRYPT if !is_private => flag(self.can(Function::Encrypt)),
            ck::CKA_WRAP | ck::CKA_TRUSTED if !is_private => flag(false),
            ck::CKA_VERIFY_RECOVER if is_public => flag(false),

            ck::CKA_SIGN if !is_public => flag(self.can(Function::Sign)),
            ck::CKA_DECRYPT if !is_public => flag(self.can(Function::Decrypt)),
            ck::CKA_UNWRAP | ck::CKA_WRAP_WITH_TRUSTED if !is_public => flag(false),
            ck::CKA_SIGN_RECOVER | ck::CKA_ALWAYS_AUTHENTICATE if is_private => flag(false),
            ck::CKA_SENSITIVE if !is_public => flag(true),
            ck::CKA_ALWAYS_SENSITIVE if !is_public => flag(!version.is_imported),
            ck::CKA_EXTRACTABLE if !is_public => flag(version.is_exportable),
            ck::CKA_NEVER_EXTRACTABLE if !is_public => {
                flag(!version.is_exportable && !version.is_imported)
            }
            _ => return None,
        })
    }

    /// Asks the cluster only for attributes that the algorithm does not tell.
    fn of_public_half(
        &self,
        name: CK_ATTRIBUTE_TYPE,
        cluster: &Cluster,
    ) -> Result<Option<Vec<u8>>> {
        let parsed = || {
            let parsed = SubjectPublicKeyInfo::from_der(self.version.public_key(cluster)?);
            parsed.map(|(_, it)| it).map_err(|_| unreadable())
        };
        Ok(Some(match (name, self.version.kind) {
            (ck::CKA_PUBLIC_KEY_INFO, _) => self.version.public_key(cluster)?.to_vec(),
            (ck::CKA_EC_PARAMS, Kind::Ecdsa { curve, .. }) => curve.to_vec(),
            (ck::CKA_EC_PARAMS, Kind::Ed25519) => ED25519.to_vec(),
            (ck::CKA_EC_POINT, Kind::Ecdsa { .. } | Kind::Ed25519) => {
                let point = parsed()?.subject_public_key.data;
                let length = u8::try_from(point.len()).map_err(|_| unreadable())?;
                let long_form: &[u8] = if length < 0x80 { &[] } else { &[0x81] };
                [&[OCTET_STRING], long_form, &[length], &point[..]].concat()
            }
            (ck::CKA_MODULUS_BITS, Kind::Rsa { bytes } | Kind::Oaep { bytes, .. }) => {
                number(8 * bytes as CK_ULONG)
            }
            (ck::CKA_MODULUS | ck::CKA_PUBLIC_EXPONENT, Kind::Rsa { .. } | Kind::Oaep { .. }) => {
                let info = parsed()?;
                let Ok(PublicKey::RSA(key)) = info.parsed() else {
                    return Err(unreadable());
                };
                let signed = if name == ck::CKA_MODULUS {
                    key.modulus
                } else {
                    key.exponent
                };
                signed.strip_prefix(&[0]).unwrap_or(signed).to_vec()
            }
            _ => return Ok(None),
        }))
    }
}

fn unreadable() -> Error {
    let problem = "the node sent a public key that the module cannot read: compare the versions of module and node";
    Error::explained(ck::CKR_DEVICE_ERROR, problem)
}
