//! Material on its way in and out, in clear or wrapped: Register, Import, Get and Export.

use super::Fields;
use super::attributes::digest;
use super::cipher::Cipher;
use crate::attribute::{Attribute, Attributes, Setter};
use crate::call::{Call, Material, Node, Secret};
use crate::crypto::symmetric::Input;
use crate::failure::{Reason, Result};
use crate::key_block;
use crate::object::Object;
use crate::spec::{
    Encoding, Enumeration as _, Format, ObjectType, State, Tag, Usage, WrapType, WrappingMethod,
};
use crate::ttlv::{Item, Kind, Ttlv};
use conclave_proto::v1::DataKeyIntent;
use zeroize::Zeroizing;

/// Reads `Key Wrapping Specification` or `Key Wrapping Data`. Returns `Encryption Key Information`, and the encoding.
fn wrapping(item: Item<'_>) -> Result<(Item<'_>, Encoding)> {
    item.need(Tag::WrappingMethod)?.choice::<WrappingMethod>()?;
    if item
        .get(Tag::AttributeName)
        .or(item.get(Tag::AttributeReference))
        .is_some()
    {
        return Err(Reason::FeatureNotSupported
            .because("Conclave wraps no attributes: use Export, or Get Attributes"));
    }
    let information = item.need(Tag::EncryptionKeyInformation)?;
    information.need(Tag::UniqueIdentifier)?;
    Ok((
        information,
        item.choice_of(Tag::EncodingOption)?
            .unwrap_or(Encoding::Ttlv),
    ))
}

/// The attributes to store. Those that the other server has worked out are left out.
fn imported(theirs: &Attributes, state: Option<State>) -> Result<Attributes> {
    let by = |setters: &[Setter]| {
        let chosen = theirs
            .0
            .iter()
            .filter(|it| it.id.setter().is_ok_and(|it| setters.contains(&it)));
        Attributes(chosen.cloned().collect())
    };
    let mut attributes = by(&[
        Setter::Maker,
        Setter::Date,
        Setter::Client,
        Setter::ClientMany,
    ])
    .for_new_object()?
    .under(by(&[Setter::Door]));
    if let Some(state) = state.filter(|it| *it != State::PreActive) {
        attributes.put(Tag::State.number(state));
    }
    if let Some(date) = theirs
        .number(Tag::CompromiseDate)
        .filter(|_| state == Some(State::Compromised))
    {
        attributes.put(Tag::CompromiseDate.number(date));
    }
    if let Some(date) = theirs
        .number(Tag::OriginalCreationDate)
        .or(theirs.number(Tag::InitialDate))
    {
        attributes.put(Tag::OriginalCreationDate.number(date));
    }
    Ok(attributes)
}

impl<N: Node> Call<'_, N> {
    pub(super) async fn register(&self, payload: Item<'_>) -> Fields {
        let kind = payload.need(Tag::ObjectType)?.choice()?;
        let mut attributes = Attributes::of(payload)?;
        // Some clients repeat the type as an attribute.
        attributes
            .0
            .retain(|it| !it.is(Tag::ObjectType) || it.value.item().number() != i64::from(kind));
        let mut attributes = attributes.for_new_object()?;
        let material = self.material_in(payload, kind, &mut attributes).await?;
        Ok(vec![
            Tag::UniqueIdentifier.text(
                &self
                    .keep(kind, attributes, Material::Given(&material))
                    .await?,
            ),
        ])
    }

    /// Like Register, but the object keeps its id and its state.
    pub(super) async fn import(&self, payload: Item<'_>) -> Fields {
        payload.need(Tag::UniqueIdentifier)?;
        let id = self.id_in(payload, Tag::UniqueIdentifier)?;
        let kind = ObjectType::ALL
            .iter()
            .find(|it| payload.get(it.tags().0).is_some());
        let kind =
            *kind.ok_or_else(|| Reason::MissingData.because("the request needs the object"))?;
        if id.is_empty() || id.starts_with(&self.folder) {
            return Err(Reason::InvalidField.because(format!(
                "Unique Identifier must not be empty, or begin with {}",
                self.folder
            )));
        }
        if self.find(&id).await?.is_some() {
            return Err(Reason::AlreadyExists.because(format!(
                "object {id:?} exists, and Conclave never replaces material: Destroy it first"
            )));
        }
        let theirs = Attributes::of(payload)?;
        let state = theirs.get(Tag::State).map(Item::choice).transpose()?;
        let mut attributes = imported(&theirs, state)?;
        let material = self.material_in(payload, kind, &mut attributes).await?;
        attributes.put(Tag::UniqueIdentifier.text(&id));
        self.keep(kind, attributes, Material::Given(&material))
            .await?;
        Ok(vec![Tag::UniqueIdentifier.text(&id)])
    }

    /// Reads the object's material, and adds what the object says about itself to the attributes.
    async fn material_in(
        &self,
        payload: Item<'_>,
        kind: ObjectType,
        attributes: &mut Attributes,
    ) -> Result<Secret> {
        let (tag, subtype) = kind.tags();
        let object = payload.need(tag)?;
        if let Some(subtype) = subtype {
            attributes.put(Attribute::read(object.need(subtype)?)?);
        }
        if let Some(tag) = kind.bare_value() {
            let bytes = object.need(tag)?.bytes();
            attributes.take(Tag::KeyFormatType);
            if kind == ObjectType::Certificate {
                attributes.put(Tag::CertificateLength.count(bytes.len()));
            }
            return Ok(Zeroizing::new(bytes.to_vec()));
        }
        let block = object.need(Tag::KeyBlock)?;
        let value = block.need(Tag::KeyValue)?;
        let Some(data) = block.get(Tag::KeyWrappingData) else {
            return key_block::read(kind, block, value, attributes);
        };
        if payload.choice_of(Tag::KeyWrapType)? == Some(WrapType::AsRegistered) {
            return Err(Reason::FeatureNotSupported
                .because("Conclave cannot keep a client's wrapping: leave out Key Wrap Type"));
        }
        let (information, encoding) = wrapping(data)?;
        let key = self.usable_in(information, Usage::UnwrapKey).await?;
        let input = Input {
            iv: data.bytes_of(Tag::IvCounterNonce),
            aad: &[],
            data: value.get(Tag::KeyMaterial).unwrap_or(value).bytes(),
        };
        let clear = self
            .decrypt_by(Cipher::new(&key, information, Usage::UnwrapKey)?, input)
            .await?;
        if encoding == Encoding::None {
            return key_block::read(
                kind,
                block,
                Tag::KeyValue
                    .around([Tag::KeyMaterial.bytes(&clear)])
                    .item(),
                attributes,
            );
        }
        // The error says nothing about the unwrapped bytes.
        let value = Item::decode(&clear)
            .ok()
            .filter(|it| it.is(Tag::KeyValue) && it.check_types().is_ok());
        let value = value.ok_or_else(|| {
            Reason::CryptographicFailure
                .because("the unwrapped bytes are not a Key Value structure: check Encoding Option")
        })?;
        key_block::read(kind, block, value, attributes)
    }

    /// Get, or Export with its attributes.
    pub(super) async fn get(&self, payload: Item<'_>, exports: bool) -> Fields {
        if payload
            .get(Tag::KeyCompressionType)
            .is_some_and(|it| it.number() != 1)
        {
            return Err(Reason::FeatureNotSupported
                .because("Conclave compresses no keys: leave out Key Compression Type"));
        }
        let mut object = self
            .object_to_use(&self.id_in(payload, Tag::UniqueIdentifier)?)
            .await?;
        let format = payload
            .choice_of(Tag::KeyFormatType)?
            .unwrap_or_else(|| key_block::format_of(&object));
        key_block::check_format(&object, format)?;
        let specification = payload
            .get(Tag::KeyWrappingSpecification)
            .map(wrapping)
            .transpose()?;
        if specification.is_some() && object.kind.bare_value().is_some() {
            return Err(Reason::WrongType.because(format!("KMIP cannot wrap a {:?}", object.kind)));
        }
        let material = self.open(&object, DataKeyIntent::Unspecified).await?;
        let value = match object.kind.bare_value() {
            Some(tag) => tag.bytes(&material),
            None => {
                self.key_block(&object, &material, format, specification)
                    .await?
            }
        };
        let (tag, subtype) = object.kind.tags();
        let subtype = subtype
            .and_then(|it| object.attributes.get(it))
            .map(|it| it.copy_as(it.tag()));
        let mut fields = vec![Tag::ObjectType.number(object.kind), object.write_id()];
        if exports {
            object
                .attributes
                .put(digest(&object, &material, self.version));
            fields.extend(object.attributes.write(self.version));
        }
        fields.push(tag.around(subtype.into_iter().chain([value])));
        Ok(fields)
    }

    async fn key_block(
        &self,
        object: &Object,
        bytes: &[u8],
        format: Format,
        wrap: Option<(Item<'_>, Encoding)>,
    ) -> Result<Ttlv> {
        let material = key_block::material(object, bytes, format)?;
        let value = Tag::KeyValue.around([material.clone()]);
        let Some((information, encoding)) = wrap else {
            return Ok(key_block::write(object, format, value, None));
        };
        if encoding == Encoding::None && material.item().kind() != Kind::ByteString {
            return Err(
                Reason::InvalidField.because("a transparent format needs the Encoding Option TTLV")
            );
        }
        let key = self.usable_in(information, Usage::WrapKey).await?;
        let cipher = Cipher::new(&key, information, Usage::WrapKey)?;
        let (iv, data) = (
            self.draw_iv(cipher),
            if encoding == Encoding::None {
                material.item().bytes()
            } else {
                value.bytes()
            },
        );
        let wrapped = self
            .encrypt_by(
                cipher,
                Input {
                    iv: &iv,
                    aad: &[],
                    data,
                },
            )
            .await?;
        let value = match encoding {
            Encoding::None => Tag::KeyValue.around([Tag::KeyMaterial.bytes(&wrapped)]),
            Encoding::Ttlv => Tag::KeyValue.bytes(&wrapped),
        };
        let mut data = vec![
            Tag::WrappingMethod.number(WrappingMethod::Encrypt),
            self.version.copy(information, information.tag()),
        ];
        data.extend((!iv.is_empty()).then(|| Tag::IvCounterNonce.bytes(&iv)));
        data.extend((encoding == Encoding::None).then(|| Tag::EncodingOption.number(encoding)));
        Ok(key_block::write(
            object,
            format,
            value,
            Some(Tag::KeyWrappingData.around(data)),
        ))
    }
}
