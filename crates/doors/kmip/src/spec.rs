//! The numbers of the KMIP specification, as far as the door knows them: tags with their types, enumerations, and versions.

use crate::failure::{Failure, Reason, Result};
use crate::ttlv::{Item, Kind, Ttlv};
use crate::version::Version;
use std::fmt;

macro_rules! tags {
    ($($kind:expr => { $($tag:ident = $number:literal,)+ })+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u32)]
        #[expect(clippy::enum_variant_names, reason = "the names of the specification")]
        pub(crate) enum Tag {
            $($($tag = 0x42_0000 + $number,)+)+
        }

        impl Tag {
            pub(crate) fn of(tag: u32) -> Option<Self> {
                match tag.checked_sub(0x42_0000)? {
                    $($($number => Some(Self::$tag),)+)+
                    _ => None,
                }
            }

            /// `None` if the item can have several types.
            pub(crate) fn kind(self) -> Option<Kind> {
                match self {
                    $($(Self::$tag)|+ => $kind,)+
                }
            }
        }
    };
}

macro_rules! enumerations {
    ($($name:ident: $unknown:ident { $($value:ident = $number:literal,)+ })+) => {$(
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum $name {
            $($value = $number,)+
        }

        impl Enumeration for $name {
            const ALL: &[Self] = &[$(Self::$value,)+];
            const UNKNOWN: Reason = Reason::$unknown;
        }

        impl From<$name> for i64 {
            fn from(it: $name) -> i64 {
                it as i64
            }
        }
    )+};
}

tags! {
    Some(Kind::Structure) => {
        ApplicationSpecificInformation = 0x04, Attribute = 0x08, BatchItem = 0x0F, Certificate = 0x13,
        CommonTemplateAttribute = 0x1F, CryptographicDomainParameters = 0x29, CryptographicParameters = 0x2B,
        DerivationParameters = 0x32, Digest = 0x34, EncryptionKeyInformation = 0x36, KeyBlock = 0x40, KeyWrappingData = 0x46,
        KeyWrappingSpecification = 0x47, Link = 0x4A, MessageExtension = 0x51, Name = 0x53, OpaqueObject = 0x5B, PrivateKey = 0x64,
        PrivateKeyTemplateAttribute = 0x65, ProtocolVersion = 0x69, PublicKey = 0x6D, PublicKeyTemplateAttribute = 0x6E,
        RequestHeader = 0x77, RequestMessage = 0x78, RequestPayload = 0x79, ResponseHeader = 0x7A, ResponseMessage = 0x7B,
        ResponsePayload = 0x7C, RevocationReason = 0x81, SecretData = 0x85, ServerInformation = 0x88, SymmetricKey = 0x8F,
        TemplateAttribute = 0x91, UsageLimits = 0x95, AlternativeName = 0xBF, RandomNumberGenerator = 0xDE,
        CapabilityInformation = 0xF7, Attributes = 0x125, CommonAttributes = 0x126, PrivateKeyAttributes = 0x127,
        PublicKeyAttributes = 0x128, CurrentAttribute = 0x13C, NewAttribute = 0x13D, SplitKey = 0x89,
    }
    Some(Kind::Integer) => {
        AttributeIndex = 0x09, BatchCount = 0x0D, CryptographicLength = 0x2A, CryptographicUsageMask = 0x2C, IterationCount = 0x3C,
        MaximumItems = 0x4F, MaximumResponseSize = 0x50, ProtocolVersionMajor = 0x6A, ProtocolVersionMinor = 0x6B,
        StorageStatusMask = 0x8E, CertificateLength = 0xAD, DataLength = 0xC4, IvLength = 0xCD, TagLength = 0xCE,
        OffsetItems = 0xD4, LocatedItems = 0xD5, SaltLength = 0x100, ProtectionStorageMask = 0x15E, KeyPartIdentifier = 0x44,
        SplitKeyParts = 0x8B, SplitKeyThreshold = 0x8C,
    }
    Some(Kind::LongInteger) => {
        UsageLimitsCount = 0x96, UsageLimitsTotal = 0x97,
    }
    Some(Kind::BigInteger) => {
        CrtCoefficient = 0x27, Modulus = 0x52, P = 0x5E, PrimeExponentP = 0x60, PrimeExponentQ = 0x61, PrivateExponent = 0x63,
        PublicExponent = 0x6C, Q = 0x71, PrimeFieldSize = 0x62,
    }
    Some(Kind::Enumeration) => {
        BatchErrorContinuationOption = 0x0E, BlockCipherMode = 0x11, CertificateType = 0x1D, CryptographicAlgorithm = 0x28,
        DerivationMethod = 0x31, HashingAlgorithm = 0x38, KeyCompressionType = 0x41, KeyFormatType = 0x42, LinkType = 0x4B,
        NameType = 0x54, ObjectType = 0x57, OpaqueDataType = 0x59, Operation = 0x5C, PaddingMethod = 0x5F, QueryFunction = 0x74,
        RecommendedCurve = 0x75, ResultReason = 0x7E, ResultStatus = 0x7F, RevocationReasonCode = 0x82, SecretDataType = 0x86,
        State = 0x8D, UsageLimitsUnit = 0x98, ValidityIndicator = 0x9B, WrappingMethod = 0x9E, EncodingOption = 0xA3,
        ObjectGroupMember = 0xAC, DigitalSignatureAlgorithm = 0xAE, AlternativeNameType = 0xC1, KeyWrapType = 0xF8,
        MaskGeneratorHashingAlgorithm = 0x102, SplitKeyMethod = 0x8A, RngAlgorithm = 0xDA,
    }
    Some(Kind::Boolean) => {
        CriticalityIndicator = 0x26, Fresh = 0xA8, RandomIv = 0xC5, InitIndicator = 0xD7, FinalIndicator = 0xD8,
        StreamingCapability = 0xEF, AsynchronousCapability = 0xF0, AttestationCapability = 0xF1, BatchUndoCapability = 0xF9,
        BatchContinueCapability = 0xFA, Sensitive = 0x120, AlwaysSensitive = 0x121, Extractable = 0x122, NeverExtractable = 0x123,
        ReplaceExisting = 0x124,
    }
    Some(Kind::TextString) => {
        ApplicationData = 0x02, ApplicationNamespace = 0x03, AttributeName = 0x0A, ContactInformation = 0x22,
        LinkedObjectIdentifier = 0x4C, NameValue = 0x55, ObjectGroup = 0x56, OperationPolicyName = 0x5D,
        PublicKeyUniqueIdentifier = 0x6F, ResultMessage = 0x7D, RevocationMessage = 0x80, VendorIdentification = 0x9D,
        AlternativeNameValue = 0xC0, Description = 0xFC, Comment = 0xFD, ClientCorrelationValue = 0x105,
    }
    Some(Kind::ByteString) => {
        CertificateValue = 0x1E, DerivationData = 0x30, DigestValue = 0x35, InitializationVector = 0x3A, IvCounterNonce = 0x3D,
        Key = 0x3F, OpaqueDataValue = 0x5A, Salt = 0x84, UniqueBatchItemId = 0x93, Data = 0xC2, SignatureData = 0xC3,
        MacData = 0xC6, CorrelationValue = 0xD6, AuthenticatedEncryptionAdditionalData = 0xFE, AuthenticatedEncryptionTag = 0xFF,
        PSource = 0x103, DigestedData = 0x107, ShortUniqueIdentifier = 0x136,
    }
    Some(Kind::DateTime) => {
        ActivationDate = 0x01, ArchiveDate = 0x05, CompromiseDate = 0x20, CompromiseOccurrenceDate = 0x21, DeactivationDate = 0x2F,
        DestroyDate = 0x33, InitialDate = 0x39, LastChangeDate = 0x48, ProcessStartDate = 0x67, ProtectStopDate = 0x68,
        TimeStamp = 0x92, OriginalCreationDate = 0xBC,
    }
    Some(Kind::Interval) => {
        LeaseTime = 0x49, Offset = 0x58,
    }
    None => {
        AsynchronousIndicator = 0x07, AttributeValue = 0x0B, KeyMaterial = 0x43, KeyValue = 0x45, PrivateKeyUniqueIdentifier = 0x66,
        UniqueIdentifier = 0x94, VendorExtension = 0x9C, AttributeReference = 0x13B,
    }
}

// Each with the reason for a value that is not in its list.
enumerations! {
    Operation: OperationNotSupported {
        Create = 0x1, CreateKeyPair = 0x2, Register = 0x3, Rekey = 0x4, DeriveKey = 0x5, Locate = 0x8, Check = 0x9, Get = 0xA,
        GetAttributes = 0xB, GetAttributeList = 0xC, AddAttribute = 0xD, ModifyAttribute = 0xE, DeleteAttribute = 0xF, ObtainLease = 0x10,
        Activate = 0x12, Revoke = 0x13, Destroy = 0x14, Query = 0x18, RekeyKeyPair = 0x1D, DiscoverVersions = 0x1E, Encrypt = 0x1F,
        Decrypt = 0x20, Sign = 0x21, SignatureVerify = 0x22, Mac = 0x23, MacVerify = 0x24, RngRetrieve = 0x25, Hash = 0x27,
        CreateSplitKey = 0x28, JoinSplitKey = 0x29, Import = 0x2A, Export = 0x2B, SetAttribute = 0x31,
    }
    ObjectType: InvalidField {
        Certificate = 0x1, SymmetricKey = 0x2, PublicKey = 0x3, PrivateKey = 0x4, SplitKey = 0x5, SecretData = 0x7, OpaqueObject = 0x8,
    }
    State: InvalidField {
        PreActive = 0x1, Active = 0x2, Deactivated = 0x3, Compromised = 0x4,
    }
    Algorithm: BadParameters {
        Aes = 0x3, Rsa = 0x4, Ecdsa = 0x6, HmacSha1 = 0x7, HmacSha224 = 0x8, HmacSha256 = 0x9, HmacSha384 = 0xA, HmacSha512 = 0xB,
        Ec = 0x1A, Chacha20 = 0x1C, Chacha20Poly1305 = 0x1E,
    }
    Curve: BadParameters {
        P256 = 0x7, P384 = 0xA,
    }
    Format: FormatNotSupported {
        Raw = 0x1, Opaque = 0x2, Pkcs1 = 0x3, Pkcs8 = 0x4, X509 = 0x5, EcPrivateKey = 0x6, TransparentSymmetricKey = 0x7,
        TransparentRsaPrivateKey = 0xA, TransparentRsaPublicKey = 0xB,
    }
    Mode: BadParameters {
        Cbc = 0x1, Ecb = 0x2, Cfb = 0x4, Ofb = 0x5, Ctr = 0x6, Gcm = 0x9, AesKeyWrapPadding = 0xC, NistKeyWrap = 0xD,
    }
    Padding: BadParameters {
        None = 0x1, Oaep = 0x2, Pkcs5 = 0x3, Pkcs1v15 = 0x8, Pss = 0xA,
    }
    Hash: BadParameters {
        Sha1 = 0x4, Sha224 = 0x5, Sha256 = 0x6, Sha384 = 0x7, Sha512 = 0x8, Sha512of256 = 0xD, Sha3of256 = 0xF, Sha3of384 = 0x10,
        Sha3of512 = 0x11,
    }
    SignatureAlgorithm: BadParameters {
        RsaSha256 = 0x5, RsaSha384 = 0x6, RsaSha512 = 0x7, RsaPss = 0x8, EcdsaSha256 = 0xE, EcdsaSha384 = 0xF,
    }
    Derivation: BadParameters {
        Pbkdf2 = 0x1, Hash = 0x2, Hmac = 0x3, Encrypt = 0x4, NistCounter = 0x5, Hkdf = 0xA,
    }
    Usage: InvalidField {
        Sign = 0x1, Verify = 0x2, Encrypt = 0x4, Decrypt = 0x8, WrapKey = 0x10, UnwrapKey = 0x20, MacGenerate = 0x80,
        MacVerify = 0x100, DeriveKey = 0x200, Unrestricted = 0x20_0000,
    }
    UsageUnit: InvalidField {
        Byte = 0x1, Object = 0x2,
    }
    LinkType: InvalidField {
        PublicKey = 0x102, PrivateKey = 0x103, DerivationBase = 0x104, Replacement = 0x106, Replaced = 0x107,
    }
    NameType: InvalidField {
        Text = 0x1, Uri = 0x2,
    }
    Revocation: InvalidField {
        Unspecified = 0x1, KeyCompromise = 0x2, CaCompromise = 0x3, AffiliationChanged = 0x4, Superseded = 0x5,
        CessationOfOperation = 0x6, PrivilegeWithdrawn = 0x7,
    }
    WrappingMethod: FeatureNotSupported {
        Encrypt = 0x1,
    }
    WrapType: InvalidField {
        NotWrapped = 0x1, AsRegistered = 0x2,
    }
    Encoding: InvalidField {
        None = 0x1, Ttlv = 0x2,
    }
    SplitMethod: InvalidField {
        Xor = 0x1, Gf65536 = 0x2, PrimeField = 0x3, Gf256 = 0x4,
    }
    GroupMember: FeatureNotSupported {
        Fresh = 0x1,
    }
    Continuation: InvalidField {
        Continue = 0x1, Stop = 0x2, Undo = 0x3,
    }
    Question: InvalidField {
        Operations = 0x1, Objects = 0x2, ServerInformation = 0x3, Capabilities = 0xB,
    }
}

/// The newest first. Each version has added its tags, operations and reasons after those of the one before: these are its last ones.
pub(crate) const VERSIONS: [(Version, Last); 7] = [
    (Version(2, 1), Last::of(0x176, 0x3A, 0x4A)),
    (Version(2, 0), Last::of(0x166, 0x35, 0x47)),
    (Version(1, 4), Last::of(0x124, 0x2B, 0x18)),
    (Version(1, 3), Last::of(0xF7, 0x29, 0x15)),
    (Version(1, 2), Last::of(0xD3, 0x29, 0x15)),
    (Version(1, 1), Last::of(0xB7, 0x1E, 0x12)),
    (Version(1, 0), Last::of(0xA1, 0x1C, 0x11)),
];

#[derive(Clone, Copy)]
pub(crate) struct Last {
    tag: u32,
    pub(crate) operation: i64,
    pub(crate) reason: i64,
}

impl Last {
    const fn of(tag: u32, operation: i64, reason: i64) -> Self {
        Self {
            tag: 0x42_0000 + tag,
            operation,
            reason,
        }
    }
}

impl Version {
    pub(crate) fn read(item: Item<'_>) -> Result<Self> {
        let part = |tag| item.need(tag).map(Item::number);
        Ok(Self(
            part(Tag::ProtocolVersionMajor)?,
            part(Tag::ProtocolVersionMinor)?,
        ))
    }

    pub(crate) fn write(self) -> Ttlv {
        Tag::ProtocolVersion.around([
            Tag::ProtocolVersionMajor.number(self.0),
            Tag::ProtocolVersionMinor.number(self.1),
        ])
    }

    pub(crate) fn last(self) -> Last {
        let found = VERSIONS.iter().find(|(it, _)| *it == self);
        found.expect("the door speaks only its own versions").1
    }

    /// Also true for the tags of vendors.
    pub(crate) fn has(self, tag: u32) -> bool {
        tag <= self.last().tag || tag >> 16 != 0x42
    }

    /// KMIP 2 has changed how messages carry attributes.
    pub(crate) fn is_second(self) -> bool {
        self.0 == 2
    }

    /// A copy without the fields that came later.
    pub(crate) fn copy(self, item: Item<'_>, tag: u32) -> Ttlv {
        if item.kind() != Kind::Structure {
            return item.copy_as(tag);
        }
        let known = item.children().filter(|it| self.has(it.tag()));
        Ttlv::structure(tag, known.map(|it| self.copy(it, it.tag())))
    }
}

pub(crate) trait Enumeration: Copy + Into<i64> + fmt::Debug + 'static {
    const ALL: &[Self];
    const UNKNOWN: Reason;

    fn of(number: i64) -> Option<Self> {
        Self::ALL.iter().copied().find(|it| (*it).into() == number)
    }
}

/// The name in the specification: `Cryptographic Length`.
impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, letter) in format!("{self:?}").char_indices() {
            let space = if place > 0 && letter.is_uppercase() {
                " "
            } else {
                ""
            };
            write!(f, "{space}{letter}")?;
        }
        Ok(())
    }
}

/// Makes items with the type of the table.
impl Tag {
    pub(crate) fn around(self, children: impl IntoIterator<Item = Ttlv>) -> Ttlv {
        Ttlv::structure(self as u32, children)
    }

    pub(crate) fn number(self, number: impl Into<i64>) -> Ttlv {
        Ttlv::number(
            self as u32,
            self.kind().unwrap_or(Kind::Enumeration),
            number.into(),
        )
    }

    pub(crate) fn count(self, count: usize) -> Ttlv {
        self.number(i32::try_from(count).unwrap_or(i32::MAX))
    }

    pub(crate) fn text(self, text: &str) -> Ttlv {
        Ttlv::new(self as u32, Kind::TextString, &[text.as_bytes()])
    }

    pub(crate) fn bytes(self, bytes: &[u8]) -> Ttlv {
        Ttlv::new(self as u32, Kind::ByteString, &[bytes])
    }
}

/// Reads the fields of a structure whose types were checked.
impl<'a> Item<'a> {
    /// Checks that this item, and each item in it, has the type of its tag.
    pub(crate) fn check_types(self) -> Result<()> {
        let Some(tag) = Tag::of(self.tag()) else {
            return Ok(());
        };
        if let Some(kind) = tag.kind().filter(|it| *it != self.kind()) {
            return Err(Reason::InvalidField.because(format!("{tag} must have the type {kind:?}")));
        }
        if matches!(tag, Tag::AttributeValue | Tag::VendorExtension) {
            return Ok(());
        }
        self.children().try_for_each(Self::check_types)
    }

    /// This item, and all items in it.
    pub(crate) fn size(self) -> usize {
        1 + self.children().map(Self::size).sum::<usize>()
    }

    pub(crate) fn is(self, tag: Tag) -> bool {
        self.tag() == tag as u32
    }

    pub(crate) fn all(self, tag: Tag) -> impl Iterator<Item = Item<'a>> {
        self.children().filter(move |it| it.is(tag))
    }

    pub(crate) fn get(self, tag: Tag) -> Option<Self> {
        self.all(tag).next()
    }

    pub(crate) fn need(self, tag: Tag) -> Result<Self> {
        self.get(tag).ok_or_else(|| missing(tag))
    }

    /// Empty if the field is missing.
    pub(crate) fn bytes_of(self, tag: Tag) -> &'a [u8] {
        self.get(tag).map_or_default(Self::bytes)
    }

    pub(crate) fn says(self, tag: Tag) -> bool {
        self.get(tag).is_some_and(|it| it.number() != 0)
    }

    pub(crate) fn count_of(self, tag: Tag) -> Result<Option<usize>> {
        let count = self
            .get(tag)
            .map(|it| usize::try_from(it.number()))
            .transpose();
        count.map_err(|_| Reason::InvalidField.because(format!("{tag} must not be negative")))
    }

    pub(crate) fn choice_of<E: Enumeration>(self, tag: Tag) -> Result<Option<E>> {
        self.get(tag).map(Self::choice).transpose()
    }

    pub(crate) fn choice<E: Enumeration>(self) -> Result<E> {
        E::of(self.number()).ok_or_else(|| {
            let name = Tag::of(self.tag()).map_or_default(|it| it.to_string());
            E::UNKNOWN.because(format!(
                "Conclave has no {name} {:#X}: choose one of {:?}",
                self.number(),
                E::ALL
            ))
        })
    }
}

pub(crate) fn missing(tag: Tag) -> Failure {
    Reason::MissingData.because(format!("the request needs {tag}"))
}
