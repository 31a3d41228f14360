//! Attributes, who may set them, and their two forms in messages: that of KMIP 1, and that of KMIP 2.

mod list;

pub(crate) use list::Attributes;

use crate::failure::{Reason, Result};
use crate::limits::{NAME_BYTES_MAX, VALUE_ITEMS_MAX};
use crate::spec::{LinkType, NameType, Tag, UsageUnit};
use crate::ttlv::{Item, Kind, Ttlv};
use crate::version::Version;
use std::fmt;
use std::sync::LazyLock;

/// Who sets an attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Setter {
    /// Nobody stores it. The door works it out, or objects never have it.
    Nobody,
    /// The door stores it.
    Door,
    /// A client, but only for a new object.
    Maker,
    /// A client, until the date has passed.
    Date,
    /// A client, at any time.
    Client,
    /// The same, and an object can have several.
    ClientMany,
}

const ATTRIBUTES: [(Setter, &[Tag]); 6] = {
    use Tag as It;
    #[rustfmt::skip]
    let table: [(Setter, &[Tag]); 6] = [
        (Setter::Nobody, &[
            It::UniqueIdentifier, It::ObjectType, It::State, It::InitialDate, It::LastChangeDate, It::CompromiseDate, It::Digest,
            It::AlwaysSensitive, It::NeverExtractable, It::DestroyDate, It::ArchiveDate, It::LeaseTime,
            It::ShortUniqueIdentifier, It::ProtectionStorageMask,
        ]),
        (Setter::Door, &[
            It::CompromiseOccurrenceDate, It::RevocationReason, It::CertificateLength, It::SplitKeyParts, It::KeyPartIdentifier,
            It::SplitKeyThreshold, It::SplitKeyMethod, It::PrimeFieldSize, It::CorrelationValue,
        ]),
        (Setter::Maker, &[
            It::CryptographicAlgorithm, It::CryptographicLength, It::CryptographicDomainParameters, It::CryptographicUsageMask,
            It::UsageLimits, It::Sensitive, It::Extractable, It::OriginalCreationDate, It::Fresh, It::KeyFormatType,
            It::CertificateType, It::OpaqueDataType, It::SecretDataType, It::RandomNumberGenerator,
        ]),
        (Setter::Date, &[It::ActivationDate, It::DeactivationDate, It::ProcessStartDate, It::ProtectStopDate]),
        (Setter::Client, &[It::ContactInformation, It::Description, It::Comment, It::OperationPolicyName]),
        (Setter::ClientMany, &[
            It::Name, It::AlternativeName, It::ObjectGroup, It::Link, It::ApplicationSpecificInformation, It::CryptographicParameters,
        ]),
    ];
    table
};

/// Between a vendor and the name of its attribute. The custom attributes of KMIP 1 have the vendor `x`, and are written `x-NAME`.
const VENDOR_END: &str = "::";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Id {
    Standard(Tag),
    Vendor(String),
    /// No object has such an attribute.
    Unknown(String),
}

#[derive(Clone)]
pub(crate) struct Attribute {
    pub(crate) id: Id,
    /// Tells the instances of one attribute apart.
    pub(crate) index: usize,
    /// Has the attribute's own tag, if it is a standard one.
    pub(crate) value: Ttlv,
}

fn standard() -> impl Iterator<Item = (Tag, Setter)> {
    ATTRIBUTES
        .iter()
        .flat_map(|(setter, tags)| tags.iter().map(|tag| (*tag, *setter)))
}

static NAMES: LazyLock<Vec<(String, Tag)>> =
    LazyLock::new(|| standard().map(|(tag, _)| (tag.to_string(), tag)).collect());

impl Id {
    pub(crate) fn named(name: &str) -> Self {
        if name.len() > NAME_BYTES_MAX {
            return Self::Unknown(format!("with more than {NAME_BYTES_MAX} bytes in its name"));
        }
        if name.starts_with("x-") || name.contains(VENDOR_END) {
            return Self::Vendor(name.to_owned());
        }
        let found = NAMES.iter().find(|(it, _)| it == name);
        found.map_or_else(
            || Self::Unknown(name.to_owned()),
            |(_, tag)| Self::Standard(*tag),
        )
    }

    fn tagged(number: u32) -> Self {
        let found = standard().find(|(tag, _)| *tag as u32 == number);
        found.map_or_else(
            || Self::Unknown(format!("{number:#08X}")),
            |(tag, _)| Self::Standard(tag),
        )
    }

    /// Reads `Attribute Name` or `Attribute Reference`, or the name in `Attribute`.
    pub(crate) fn read(item: Item<'_>) -> Result<Self> {
        if item.kind() == Kind::TextString {
            return Ok(Self::named(item.text()));
        }
        if item.kind() != Kind::Structure {
            return Ok(Self::tagged(u32::try_from(item.number()).unwrap_or(0)));
        }
        let name = item.need(Tag::AttributeName)?.text();
        match item.get(Tag::VendorIdentification).map(Item::text) {
            None => Ok(Self::named(name)),
            Some("x") => Ok(Self::named(&format!("x-{name}"))),
            Some(vendor) if vendor.starts_with("x-") || vendor.contains(':') => {
                Err(Reason::InvalidField.because(
                    "Vendor Identification must not begin with x-, and must have no colon",
                ))
            }
            Some(vendor) => Ok(Self::named(&format!("{vendor}{VENDOR_END}{name}"))),
        }
    }

    pub(crate) fn setter(&self) -> Result<Setter> {
        let setter = match self {
            Self::Standard(tag) => standard()
                .find(|(it, _)| it == tag)
                .map(|(_, setter)| setter),
            Self::Vendor(_) => Some(Setter::ClientMany),
            Self::Unknown(_) => None,
        };
        let unknown = || {
            format!(
                "Conclave has no attribute {self}: leave it out, or begin the name of your own attribute with x-"
            )
        };
        setter.ok_or_else(|| Reason::InvalidField.because(unknown()))
    }

    pub(crate) fn is_in(&self, version: Version) -> bool {
        match self {
            Self::Standard(
                Tag::SecretDataType
                | Tag::SplitKeyParts
                | Tag::KeyPartIdentifier
                | Tag::SplitKeyThreshold
                | Tag::SplitKeyMethod
                | Tag::PrimeFieldSize
                | Tag::CorrelationValue,
            )
            | Self::Unknown(_) => false,
            Self::Standard(Tag::KeyFormatType | Tag::OpaqueDataType) => version.is_second(),
            Self::Standard(Tag::OperationPolicyName) => !version.is_second(),
            Self::Standard(tag) => version.has(*tag as u32),
            Self::Vendor(name) => version.is_second() || name.starts_with("x-"),
        }
    }

    /// The vendor and the name, in KMIP 2.
    fn vendor_fields(&self) -> [Ttlv; 2] {
        let name = self.to_string();
        let custom = name.strip_prefix("x-").map(|it| ("x", it));
        let (vendor, name) = custom
            .or_else(|| name.split_once(VENDOR_END))
            .unwrap_or_default();
        [
            Tag::VendorIdentification.text(vendor),
            Tag::AttributeName.text(name),
        ]
    }

    pub(crate) fn write(&self, version: Version) -> Ttlv {
        match self {
            _ if !version.is_second() => Tag::AttributeName.text(&self.to_string()),
            Self::Standard(tag) => Tag::AttributeReference.number(*tag as u32),
            Self::Vendor(_) | Self::Unknown(_) => {
                Tag::AttributeReference.around(self.vendor_fields())
            }
        }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Standard(tag) => tag.fmt(f),
            Self::Vendor(name) | Self::Unknown(name) => f.write_str(name),
        }
    }
}

impl From<Ttlv> for Attribute {
    fn from(value: Ttlv) -> Self {
        Self {
            id: Id::tagged(value.item().tag()),
            index: 0,
            value,
        }
    }
}

impl Attribute {
    pub(crate) fn new(id: Id, index: usize, value: Item<'_>) -> Result<Self> {
        let tag = if let Id::Standard(tag) = id {
            tag
        } else {
            Tag::AttributeValue
        };
        if value.size() > VALUE_ITEMS_MAX {
            let why = format!("an attribute has at most {VALUE_ITEMS_MAX} fields");
            return Err(Reason::Limit.because(why));
        }
        let value = value.copy_as(tag as u32);
        value.item().check_types()?;
        Ok(Self { id, index, value })
    }

    /// Reads either form.
    pub(crate) fn read(item: Item<'_>) -> Result<Self> {
        if !item.is(Tag::Attribute) {
            return Self::new(Id::tagged(item.tag()), 0, item);
        }
        Self::new(
            Id::read(item)?,
            item.count_of(Tag::AttributeIndex)?.unwrap_or(0),
            item.need(Tag::AttributeValue)?,
        )
    }

    pub(crate) fn is(&self, tag: Tag) -> bool {
        self.id == Id::Standard(tag)
    }

    /// Checks a value before it is stored. Locate takes values with fewer fields.
    pub(crate) fn check_whole(&self) -> Result<()> {
        let value = self.value.item();
        let needs = |tags: &[Tag]| tags.iter().try_for_each(|it| value.need(*it).map(drop));
        match self.id {
            Id::Standard(Tag::Name) => needs(&[Tag::NameValue])
                .and(value.need(Tag::NameType)?.choice::<NameType>().map(drop)),
            Id::Standard(Tag::AlternativeName) => {
                needs(&[Tag::AlternativeNameValue, Tag::AlternativeNameType])
            }
            Id::Standard(Tag::Link) => needs(&[Tag::LinkType, Tag::LinkedObjectIdentifier]),
            Id::Standard(Tag::ApplicationSpecificInformation) => {
                needs(&[Tag::ApplicationNamespace])
            }
            Id::Standard(Tag::UsageLimits) => needs(&[Tag::UsageLimitsTotal]).and(
                value
                    .need(Tag::UsageLimitsUnit)?
                    .choice::<UsageUnit>()
                    .map(drop),
            ),
            Id::Standard(_) | Id::Vendor(_) | Id::Unknown(_) => Ok(()),
        }
    }

    pub(crate) fn write(&self, version: Version) -> Ttlv {
        let value = |tag: Tag| version.copy(self.value.item(), tag as u32);
        match &self.id {
            _ if !version.is_second() => {
                let index = (self.index > 0).then(|| Tag::AttributeIndex.count(self.index));
                Tag::Attribute.around(
                    [self.id.write(version)]
                        .into_iter()
                        .chain(index)
                        .chain([value(Tag::AttributeValue)]),
                )
            }
            Id::Standard(tag) => value(*tag),
            Id::Vendor(_) | Id::Unknown(_) => Tag::Attribute.around(
                self.id
                    .vendor_fields()
                    .into_iter()
                    .chain([value(Tag::AttributeValue)]),
            ),
        }
    }
}

/// Whether `value` has all that `wanted` has. Structures can have more fields.
pub(crate) fn covers(value: Item<'_>, wanted: Item<'_>) -> bool {
    if (value.tag(), value.kind()) != (wanted.tag(), wanted.kind()) {
        return false;
    }
    if wanted.kind() != Kind::Structure {
        return value.bytes() == wanted.bytes();
    }
    wanted
        .children()
        .all(|wanted| value.children().any(|it| covers(it, wanted)))
}

pub(crate) fn link(kind: LinkType, to: &str) -> Ttlv {
    Tag::Link.around([
        Tag::LinkType.number(kind),
        Tag::LinkedObjectIdentifier.text(to),
    ])
}

pub(crate) fn name(text: &str, kind: NameType) -> Ttlv {
    Tag::Name.around([Tag::NameValue.text(text), Tag::NameType.number(kind)])
}
