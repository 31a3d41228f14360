//! Wraps and unwraps a `Key Block` with another object, for Get, Export, Register and Import.

use super::attributes::asked_ids;
use super::cipher::Cipher;
use crate::attribute::Attributes;
use crate::call::{Call, Secret};
use crate::crypto::symmetric::Input;
use crate::failure::{Reason, Result};
use crate::key_block;
use crate::object::Object;
use crate::spec::{Encoding, Format, ObjectType, Tag, Usage, WrappingMethod};
use crate::ttlv::{Item, Kind, Ttlv};

/// Reads `Key Wrapping Specification` or `Key Wrapping Data`. Returns `Encryption Key Information`, and the encoding.
pub(super) fn wrapping(item: Item<'_>) -> Result<(Item<'_>, Encoding)> {
    item.need(Tag::WrappingMethod)?.choice::<WrappingMethod>()?;
    let information = item.need(Tag::EncryptionKeyInformation)?;
    information.need(Tag::UniqueIdentifier)?;
    Ok((
        information,
        item.choice_of(Tag::EncodingOption)?
            .unwrap_or(Encoding::Ttlv),
    ))
}

impl Call<'_> {
    /// Whether `Key Wrapping Data` names an object that is meant to unwrap. If not, the wrapping is the client's own.
    pub(super) async fn can_unwrap(&self, data: Item<'_>) -> Result<bool> {
        data.need(Tag::WrappingMethod)?;
        let Ok((information, _)) = wrapping(data) else {
            return Ok(false);
        };
        match self.usable_in(information, Usage::UnwrapKey).await {
            Err(it)
                if matches!(
                    it.reason,
                    Reason::NotFound | Reason::WrongType | Reason::WrongUsage
                ) =>
            {
                Ok(false)
            }
            found => found.map(|_| true),
        }
    }

    /// Returns the material in a wrapped `Key Block`, and adds what the block says to the attributes.
    pub(super) async fn unwrap_block(
        &self,
        kind: ObjectType,
        block: Item<'_>,
        attributes: &mut Attributes,
    ) -> Result<Secret> {
        let (value, data) = (
            block.need(Tag::KeyValue)?,
            block.need(Tag::KeyWrappingData)?,
        );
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
            let value = Tag::KeyValue.around([Tag::KeyMaterial.bytes(&clear)]);
            return key_block::read(kind, block, value.item(), attributes);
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

    /// `Key Block` with this `Key Material`, wrapped as `Key Wrapping Specification` says.
    pub(super) async fn wrap_block(
        &self,
        object: &Object,
        format: Format,
        material: Ttlv,
        specification: Item<'_>,
    ) -> Result<Ttlv> {
        let ((information, encoding), asked) =
            (wrapping(specification)?, asked_ids(specification)?);
        if encoding == Encoding::None
            && (material.item().kind() != Kind::ByteString || !asked.is_empty())
        {
            return Err(Reason::InvalidField
                .because("attributes and transparent formats need the Encoding Option TTLV"));
        }
        let mut fields = vec![material.clone()];
        if !asked.is_empty() {
            let chosen = object
                .attributes
                .0
                .iter()
                .filter(|it| asked.contains(&it.id));
            fields.extend(Attributes(chosen.cloned().collect()).write(self.version));
        }
        let value = Tag::KeyValue.around(fields);
        let key = self.usable_in(information, Usage::WrapKey).await?;
        let cipher = Cipher::new(&key, information, Usage::WrapKey)?;
        let iv = self.draw_iv(cipher);
        let data = match encoding {
            Encoding::None => material.item().bytes(),
            Encoding::Ttlv => value.bytes(),
        };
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
