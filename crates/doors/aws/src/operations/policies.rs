//! Key policies and grants, which tools such as Terraform read with each key. A policy can only say what AWS's default says:
//! the account's rules decide. There are no grants.

use crate::call::Call;
use crate::error::DoorError;
use crate::limits::{PAGE_ITEMS_DEFAULT, POLICY_CHARS, POLICY_NAME_CHARS, QUOTED_CHARS_MAX};
use crate::page::Page;
use crate::parameters::escape;
use conclave_door_kit::json::{Json, encode};
use conclave_door_kit::object;
use conclave_proto::text::ascii;
use percent_encoding::percent_decode_str;
use std::collections::BTreeSet;

const DEFAULT: &str = "default";
/// Has the policy as the caller wrote it, because Terraform waits until it reads the same.
const LABEL: &str = "aws:policy";

/// The permission for each action, or beginning of actions.
#[rustfmt::skip]
const ACTS: &[(&str, &str)] = &[
    ("encrypt", "encrypt"), ("generatedatakey", "encrypt"), ("decrypt", "decrypt"), ("reencrypt", "decrypt,encrypt"), ("sign", "sign"),
    ("verify", "verify"), ("generatemac", "mac"), ("derive", "agree"), ("describe", "read"), ("get", "read"), ("list", "read"),
];

impl Call<'_> {
    pub(super) async fn get_key_policy(&self) -> Result<Json, DoorError> {
        let key = self.read(&self.key_id()?).await?;
        self.check_policy_name()?;
        if let Some(policy) = key.labels.get(LABEL) {
            return Ok(
                object! { "Policy": percent_decode_str(policy).decode_utf8_lossy().into_owned(), "PolicyName": DEFAULT },
            );
        }
        let statement = object! {
            "Sid": "Enable IAM User Permissions",
            "Effect": "Allow",
            "Principal": object! { "AWS": self.account.root_arn.as_str() },
            "Action": "kms:*",
            "Resource": "*"
        };
        let policy = encode(
            &object! { "Version": "2012-10-17", "Id": "key-default-1", "Statement": Json::List(vec![statement]) },
        );
        Ok(
            object! { "Policy": String::from_utf8_lossy(&policy).into_owned(), "PolicyName": DEFAULT },
        )
    }

    pub(super) async fn put_key_policy(&self) -> Result<Json, DoorError> {
        self.check_policy_name()?;
        self.update_labels([self.policy_label()?].into(), Vec::new())
            .await
    }

    /// Refuses a policy that nobody would enforce.
    pub(super) fn policy_label(&self) -> Result<(String, String), DoorError> {
        let policy = Json::parse(self.get("Policy").text(POLICY_CHARS)?.as_bytes())
            .map_err(|_| DoorError::PolicyForm)?;
        let statements = each(policy.member("Statement"));
        if statements.is_empty() {
            return Err(DoorError::PolicyForm);
        }
        if let Some(other) = statements.iter().find(|it| !self.is_default(it)) {
            let (root, rule) = (self.account.root_arn.clone(), self.rule_for(other));
            return Err(DoorError::Policy { root, rule });
        }
        Ok((
            LABEL.to_owned(),
            escape(&String::from_utf8_lossy(&encode(&policy))),
        ))
    }

    fn is_default(&self, statement: &Json) -> bool {
        let has_only = |json: &Json, known: &[&str]| matches!(json, Json::Object(members) if members.keys().all(|name| known.contains(&name.as_str())));
        let are_all = |json, wanted: &[&str]| {
            let is_wanted = |text: &str| wanted.contains(&text);
            !each(json).is_empty()
                && each(json)
                    .iter()
                    .all(|value| value.as_text().is_some_and(is_wanted))
        };
        let principal = statement.member("Principal");
        has_only(
            statement,
            &["Sid", "Effect", "Principal", "Action", "Resource"],
        ) && principal.is_some_and(|it| has_only(it, &["AWS"]))
            && are_all(
                principal.and_then(|it| it.member("AWS")),
                &[&self.account.root_arn, &self.account.number],
            )
            && are_all(statement.member("Effect"), &["Allow"])
            && are_all(statement.member("Action"), &["kms:*", "*"])
            && are_all(statement.member("Resource"), &["*"])
    }

    /// The command that comes closest to a statement.
    fn rule_for(&self, statement: &Json) -> String {
        let texts = |it| each(it).into_iter().filter_map(Json::as_text);
        let effect = if texts(statement.member("Effect")).any(|it| it == "Deny") {
            "deny"
        } else {
            "allow"
        };
        let arn = texts(
            statement
                .member("Principal")
                .and_then(|it| it.member("AWS")),
        )
        .next();
        let name = arn
            .and_then(|it| it.rsplit_once('/'))
            .map(|(_, name)| name.to_ascii_lowercase());
        let name = name.filter(|it| {
            it.bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it))
        });
        let act = |action: &str| {
            let action = action.to_ascii_lowercase();
            ACTS.iter()
                .find(|row| action.trim_start_matches("kms:").starts_with(row.0))
                .map_or("admin", |row| row.1)
        };
        let acts: BTreeSet<_> = texts(statement.member("Action"))
            .flat_map(|it| act(it).split(','))
            .collect();
        format!(
            "run: conclave access add '{effect} {} {} on {}'",
            ascii(name.as_deref().unwrap_or("PRINCIPAL"), QUOTED_CHARS_MAX),
            if acts.is_empty() {
                "PERMISSIONS".to_owned()
            } else {
                Vec::from_iter(acts).join(",")
            },
            self.account.name_prefix.trim_end_matches('/')
        )
    }

    fn check_policy_name(&self) -> Result<(), DoorError> {
        match self
            .get("PolicyName")
            .given()
            .map_or(Ok(DEFAULT), |it| it.text(POLICY_NAME_CHARS))?
        {
            DEFAULT => Ok(()),
            other => Err(DoorError::NoPolicy(other.into())),
        }
    }

    pub(super) async fn list_key_policies(&self) -> Result<Json, DoorError> {
        self.only_page(object! { "PolicyNames": Json::List(vec![DEFAULT.into()]) })
            .await
    }

    pub(super) async fn list_grants(&self) -> Result<Json, DoorError> {
        self.only_page(object! { "Grants": Json::List(Vec::new()) })
            .await
    }

    async fn only_page(&self, list: Json) -> Result<Json, DoorError> {
        Page::read(self.request, PAGE_ITEMS_DEFAULT)?;
        self.read(&self.key_id()?).await?;
        Ok(list.and(object! { "Truncated": false }))
    }
}

/// In a policy, one value means the same as a list of it.
fn each(value: Option<&Json>) -> Vec<&Json> {
    if let Some(Json::List(items)) = value {
        items.iter().collect()
    } else {
        Vec::from_iter(value)
    }
}
