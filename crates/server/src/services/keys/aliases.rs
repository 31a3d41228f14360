//! Aliases: other names of keys.

use super::KeyApi;
use crate::callers::{Caller, parallel};
use crate::error::ServiceError;
use crate::services::{convert, page_token};
use crate::time::timestamp;
use conclave_core::{
    AliasView, Change, Denial, ExpectedAlias, KeyId, KeyName, Keys, Permission, State, Written,
};
use conclave_proto::v1 as wire;

fn alias_name(text: &str) -> Result<KeyName, ServiceError> {
    KeyName::new(text).map_err(|e| ServiceError::invalid("alias", e))
}

fn view_of(written: Written) -> Result<AliasView, ServiceError> {
    match written {
        Written::Alias(view) => Ok(*view),
        Written::Done | Written::Approved | Written::Key(_) | Written::ImportJob(_) => {
            Err(ServiceError::Outdated)
        }
    }
}

fn shown(view: &AliasView) -> wire::Alias {
    wire::Alias {
        name: view.name.to_string(),
        key: view.key.to_string(),
        key_id: view.alias.target.as_bytes().to_vec(),
        created_at: Some(timestamp(view.alias.created_at)),
        changed_at: Some(timestamp(view.alias.changed_at)),
    }
}

impl KeyApi {
    pub(super) async fn create_alias(
        &self,
        caller: &Caller,
        asked: wire::CreateAliasRequest,
    ) -> Result<wire::Alias, ServiceError> {
        let alias = alias_name(&asked.alias)?;
        let target = self.0.key_name_beside(caller, &alias, ("key", &asked.key));
        let change = Change::SetAlias {
            target: target.await?,
            alias,
            expected: ExpectedAlias::Absent,
        };
        view_of(self.0.write(caller, change).await?).map(|view| shown(&view))
    }

    pub(super) async fn update_alias(
        &self,
        caller: &Caller,
        asked: wire::UpdateAliasRequest,
    ) -> Result<wire::UpdateAliasResponse, ServiceError> {
        let alias = alias_name(&asked.alias)?;
        let name = |field| self.0.key_name_beside(caller, &alias, field);
        let target = name(("key", &asked.key)).await?;
        let expected = match asked.expected_key.as_str() {
            "" => ExpectedAlias::Present,
            text => ExpectedAlias::Of(name(("expected_key", text)).await?),
        };
        let change = Change::SetAlias {
            alias,
            target,
            expected,
        };
        let view = view_of(self.0.write(caller, change).await?)?;
        let earlier = view.earlier.as_ref().map(ToString::to_string);
        Ok(wire::UpdateAliasResponse {
            earlier_key: earlier.unwrap_or_default(),
            alias: Some(shown(&view)),
        })
    }

    pub(super) async fn delete_alias(
        &self,
        caller: &Caller,
        asked: wire::DeleteAliasRequest,
    ) -> Result<wire::DeleteAliasResponse, ServiceError> {
        let alias = alias_name(&asked.alias)?;
        let written = self.0.write(caller, Change::DeleteAlias { alias }).await?;
        let key = view_of(written)?.key.to_string();
        Ok(wire::DeleteAliasResponse { key })
    }

    pub(super) async fn list_aliases(
        &self,
        caller: &Caller,
        asked: wire::ListAliasesRequest,
    ) -> Result<wire::ListAliasesResponse, ServiceError> {
        let size = convert::page_size(asked.page_size)?;
        let of = self.0.optional_key_name(caller, &asked.key).await?;
        let consistency = convert::consistency(asked.consistency)?;
        let replica = self.0.read(caller, consistency).await?;
        let page = |state: &State| -> Result<_, ServiceError> {
            let key = of.map(|name| key_of(state, caller, &name)).transpose()?;
            let list = Keys::alias_list_digest(&asked.prefix, key);
            let after = page_token::read_name(list, &asked.page_token)?;

            let page = state.keys().alias_page(
                state.access(),
                &asked.prefix,
                key,
                &caller.reads(state),
                after.as_ref(),
                size,
            );
            Ok(wire::ListAliasesResponse {
                aliases: page.aliases.iter().map(shown).collect(),
                next_page_token: page_token::of_name(list, page.next.as_ref()),
            })
        };
        parallel::long(&caller.asker(), || replica.with_state(page)).await?
    }
}

/// The key whose aliases the caller asks for. `name` is the key's own name or an alias.
fn key_of(state: &State, caller: &Caller, name: &KeyName) -> Result<KeyId, ServiceError> {
    caller.may(state, Permission::ReadKey, state.keys().target(name))?;
    let missing = || Denial::KeyNotFound(name.clone());
    let (key, _) = state.keys().named(name).ok_or_else(missing)?;
    Ok(key.info.id)
}
