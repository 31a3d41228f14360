//! The material of objects in messages. The cluster stores bytes: those that the client sent, or PKCS#1 for bare numbers of RSA.

use crate::attribute::{Attribute, Attributes};
use crate::call::Secret;
use crate::failure::{Failure, Reason, Result};
use crate::object::Object;
use crate::rsa;
use crate::spec::{Algorithm, Format, ObjectType, Tag};
use crate::ttlv::{Item, Kind, Ttlv};
use zeroize::Zeroizing;

/// In the order of PKCS#1. A public key has the first two.
#[rustfmt::skip]
const RSA_NUMBERS: [Tag; 8] = [
    Tag::Modulus, Tag::PublicExponent, Tag::PrivateExponent, Tag::P, Tag::Q, Tag::PrimeExponentP, Tag::PrimeExponentQ, Tag::CrtCoefficient,
];
/// `Key Block` and the attributes can both say these.
const FACTS: [Tag; 2] = [Tag::CryptographicAlgorithm, Tag::CryptographicLength];

impl ObjectType {
    /// The structure of such an object, and its fields before the material. The object stores these fields like attributes.
    pub(crate) fn tags(self) -> (Tag, &'static [Tag]) {
        match self {
            Self::Certificate => (Tag::Certificate, &[Tag::CertificateType]),
            Self::SymmetricKey => (Tag::SymmetricKey, &[]),
            Self::PublicKey => (Tag::PublicKey, &[]),
            Self::PrivateKey => (Tag::PrivateKey, &[]),
            Self::SplitKey => (
                Tag::SplitKey,
                &[
                    Tag::SplitKeyParts,
                    Tag::KeyPartIdentifier,
                    Tag::SplitKeyThreshold,
                    Tag::SplitKeyMethod,
                    Tag::PrimeFieldSize,
                ],
            ),
            Self::SecretData => (Tag::SecretData, &[Tag::SecretDataType]),
            Self::OpaqueObject => (Tag::OpaqueObject, &[Tag::OpaqueDataType]),
        }
    }

    /// The field with the material, if the object has no `Key Block`.
    pub(crate) fn bare_value(self) -> Option<Tag> {
        match self {
            Self::Certificate => Some(Tag::CertificateValue),
            Self::OpaqueObject => Some(Tag::OpaqueDataValue),
            Self::SymmetricKey
            | Self::PublicKey
            | Self::PrivateKey
            | Self::SplitKey
            | Self::SecretData => None,
        }
    }

    fn formats(self) -> &'static [Format] {
        match self {
            Self::SymmetricKey | Self::SplitKey => {
                &[Format::Raw, Format::Opaque, Format::TransparentSymmetricKey]
            }
            Self::PublicKey => &[
                Format::Raw,
                Format::Pkcs1,
                Format::X509,
                Format::TransparentRsaPublicKey,
            ],
            Self::PrivateKey => &[
                Format::Raw,
                Format::Pkcs1,
                Format::Pkcs8,
                Format::EcPrivateKey,
                Format::TransparentRsaPrivateKey,
            ],
            Self::SecretData | Self::Certificate | Self::OpaqueObject => {
                &[Format::Raw, Format::Opaque]
            }
        }
    }

    fn check(self, format: Format) -> Result<()> {
        if self.formats().contains(&format) {
            return Ok(());
        }
        Err(Reason::FormatNotSupported.because(format!(
            "a {self:?} has one of the formats {:?}",
            self.formats()
        )))
    }

    fn rsa_numbers(self) -> &'static [Tag] {
        if self == Self::PublicKey {
            &RSA_NUMBERS[..2]
        } else {
            &RSA_NUMBERS
        }
    }
}

/// Reads the material from `Key Value`, which is not wrapped any more. Adds what `Key Block` says to the attributes.
pub(crate) fn read(
    kind: ObjectType,
    block: Item<'_>,
    value: Item<'_>,
    attributes: &mut Attributes,
) -> Result<Secret> {
    let invalid = |why: &str| Reason::InvalidField.because(why);
    let format: Format = block.need(Tag::KeyFormatType)?.choice()?;
    kind.check(format)?;
    let material = value.need(Tag::KeyMaterial)?;
    let bytes = match format {
        Format::TransparentSymmetricKey => {
            Zeroizing::new(material.need(Tag::Key)?.bytes().to_vec())
        }
        Format::TransparentRsaPrivateKey | Format::TransparentRsaPublicKey => {
            let numbers = kind
                .rsa_numbers()
                .iter()
                .map(|it| material.need(*it).map(Item::bytes));
            rsa::from_numbers(&numbers.collect::<Result<Vec<_>>>()?)
                .ok_or_else(|| invalid("a number of the RSA key is 0, or too long"))?
        }
        Format::Raw
        | Format::Opaque
        | Format::Pkcs1
        | Format::Pkcs8
        | Format::X509
        | Format::EcPrivateKey => {
            if material.kind() != Kind::ByteString {
                return Err(invalid(
                    "in this format, Key Material must be a byte string",
                ));
            }
            Zeroizing::new(material.bytes().to_vec())
        }
    };
    *attributes = attributes.clone().under(
        Attributes::of(value)?
            .without_type(kind)?
            .for_new_object()?,
    );
    read_facts(kind, block, attributes)?;
    let lacking = FACTS.into_iter().find(|it| attributes.get(*it).is_none());
    if let Some(tag) =
        lacking.filter(|_| !matches!(kind, ObjectType::SecretData | ObjectType::SplitKey))
    {
        return Err(crate::spec::missing(tag));
    }
    let is_aes = kind == ObjectType::SymmetricKey
        && attributes.number(Tag::CryptographicAlgorithm) == Some(Algorithm::Aes.into());
    if is_aes && attributes.number(Tag::CryptographicLength) != i64::try_from(bytes.len() * 8).ok()
    {
        return Err(invalid(
            "Cryptographic Length must be the number of bits in Key Material",
        ));
    }
    Ok(bytes)
}

/// Adds the format, the algorithm and the length in `Key Block` to the attributes.
pub(crate) fn read_facts(
    kind: ObjectType,
    block: Item<'_>,
    attributes: &mut Attributes,
) -> Result<()> {
    let format: Format = block.need(Tag::KeyFormatType)?.choice()?;
    kind.check(format)?;
    attributes.put(Tag::KeyFormatType.number(format));
    for tag in FACTS {
        let Some(said) = block.get(tag) else { continue };
        if attributes.number(tag).is_some_and(|it| it != said.number()) {
            return Err(Reason::InvalidField.because(format!(
                "Key Block and the attributes must have the same {tag}"
            )));
        }
        attributes.put(Attribute::read(said)?);
    }
    Ok(())
}

/// The format in which the object was made or registered.
pub(crate) fn format_of(object: &Object) -> Format {
    object
        .attributes
        .need(Tag::KeyFormatType)
        .unwrap_or(Format::Raw)
}

pub(crate) fn check_format(object: &Object, format: Format) -> Result<()> {
    object.kind.check(format)
}

/// `Key Material` in this format.
pub(crate) fn material(object: &Object, bytes: &[u8], format: Format) -> Result<Ttlv> {
    let is_symmetric = !matches!(object.kind, ObjectType::PublicKey | ObjectType::PrivateKey);
    let converted = match format {
        Format::TransparentSymmetricKey => Some(Tag::KeyMaterial.around([Tag::Key.bytes(bytes)])),
        Format::TransparentRsaPrivateKey | Format::TransparentRsaPublicKey => {
            rsa::pkcs1(bytes).and_then(rsa::numbers).map(|numbers| {
                let number = |(tag, it): (&Tag, &[u8])| {
                    // A big integer has a sign, and a multiple of eight bytes.
                    let signed = it.len() + usize::from(it[0] >= 0x80);
                    Ttlv::new(
                        *tag as u32,
                        Kind::BigInteger,
                        &[&[0; 8][..signed.next_multiple_of(8) - it.len()], it],
                    )
                };
                let mut fields: Vec<_> = object
                    .kind
                    .rsa_numbers()
                    .iter()
                    .zip(numbers)
                    .map(number)
                    .collect();
                if fields.len() > 2 {
                    // KMIP has the private exponent before the public one.
                    fields.swap(1, 2);
                }
                Tag::KeyMaterial.around(fields)
            })
        }
        _ if is_symmetric || format == format_of(object) => Some(Tag::KeyMaterial.bytes(bytes)),
        Format::Pkcs1 => rsa::pkcs1(bytes).map(|it| Tag::KeyMaterial.bytes(it)),
        Format::Pkcs8 => rsa::pkcs8(bytes).map(|it| Tag::KeyMaterial.bytes(&it)),
        Format::X509 => rsa::x509(bytes).map(|it| Tag::KeyMaterial.bytes(&it)),
        Format::Raw | Format::Opaque | Format::EcPrivateKey => None,
    };
    converted.ok_or_else(|| not_convertible(object, format))
}

fn not_convertible(object: &Object, format: Format) -> Failure {
    Reason::FormatNotSupported.because(format!(
        "Conclave cannot write this key as {format:?}: ask for {:?}",
        format_of(object)
    ))
}

pub(crate) fn write(object: &Object, format: Format, value: Ttlv, wrapping: Option<Ttlv>) -> Ttlv {
    let facts = FACTS
        .iter()
        .filter_map(|it| object.attributes.get(*it))
        .map(|it| it.copy_as(it.tag()));
    let facts = facts.filter(|_| object.kind != ObjectType::SecretData);
    Tag::KeyBlock.around(
        [Tag::KeyFormatType.number(format), value]
            .into_iter()
            .chain(facts)
            .chain(wrapping),
    )
}
