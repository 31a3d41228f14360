//! Aliases. `alias/x` at AWS is the alias `<keyring>/x`.

use crate::account::KeyReference;
use crate::call::{Call, id_of};
use crate::error::DoorError;
use crate::limits::{ALIAS_CHARS, ALIAS_PAGE_ITEMS_DEFAULT};
use crate::page::{Page, continuation};
use conclave_door_kit::json::Json;
use conclave_door_kit::{object, uuid};
use conclave_proto::v1;

impl Call<'_> {
    pub(super) async fn create_alias(&self) -> Result<Json, DoorError> {
        let alias = self.alias_name()?;
        let name = self.account.name_of_alias(alias);
        let request = v1::CreateAliasRequest {
            request_id: self.request_id.into(),
            alias: name.ok_or_else(|| DoorError::AliasName(alias.into()))?,
            key: self.target().await?,
        };
        self.keys.create_alias(self.caller.request(request)).await?;
        Ok(object! {})
    }

    pub(super) async fn update_alias(&self) -> Result<Json, DoorError> {
        let request = v1::UpdateAliasRequest {
            request_id: self.request_id.into(),
            alias: self.existing_alias()?,
            key: self.target().await?,
            expected_key: String::new(),
        };
        self.keys.update_alias(self.caller.request(request)).await?;
        Ok(object! {})
    }

    pub(super) async fn delete_alias(&self) -> Result<Json, DoorError> {
        let request = v1::DeleteAliasRequest {
            request_id: self.request_id.into(),
            alias: self.existing_alias()?,
        };
        self.keys.delete_alias(self.caller.request(request)).await?;
        Ok(object! {})
    }

    pub(super) async fn list_aliases(&self) -> Result<Json, DoorError> {
        let page = Page::read(self.request, ALIAS_PAGE_ITEMS_DEFAULT)?;
        let key = match self.get("KeyId").given() {
            Some(_) => id_of(&self.read(&self.key_id()?).await?),
            None => String::new(),
        };
        let request = v1::ListAliasesRequest {
            prefix: self.account.name_prefix.clone(),
            key,
            page_size: page.size,
            page_token: page.marker,
            ..Default::default()
        };
        let list = self
            .keys
            .list_aliases(self.caller.request(request))
            .await?
            .into_inner();
        let aliases = list.aliases.iter().filter_map(|it| {
            let name = self.account.alias_of_name(&it.name)?;
            Some(object! {
                "AliasArn": self.account.arn(&name),
                "AliasName": name,
                "TargetKeyId": uuid::format(&it.key_id),
                "CreationDate": it.created_at,
                "LastUpdatedDate": it.changed_at,
            })
        });
        Ok(
            object! { "Aliases": aliases.collect::<Json>() }
                .and(continuation(list.next_page_token)),
        )
    }

    fn alias_name(&self) -> Result<&str, DoorError> {
        let alias = self.get("AliasName").text(ALIAS_CHARS)?;
        let is_plain = alias
            .bytes()
            .all(|it| it.is_ascii_alphanumeric() || b":/_-".contains(&it));
        if !is_plain || !alias.starts_with("alias/") {
            return Err(DoorError::Invalid(
                "AliasName must begin with `alias/`, and have only letters, digits, '/', '_' and '-'",
            ));
        }
        Ok(alias)
    }

    fn existing_alias(&self) -> Result<String, DoorError> {
        let alias = self.alias_name()?;
        self.account
            .name_of_alias(alias)
            .ok_or_else(|| DoorError::NotFound(alias.into()))
    }

    async fn target(&self) -> Result<String, DoorError> {
        let target = self.key_or_alias("TargetKeyId")?;
        if matches!(target, KeyReference::Alias(_)) {
            return Err(DoorError::Invalid(
                "TargetKeyId must be a key, not an alias",
            ));
        }
        Ok(id_of(&self.read_changeable(&target).await?))
    }
}
