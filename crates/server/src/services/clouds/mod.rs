//! `CloudService`: targets in clouds, and the keys that are there.

mod forms;

use super::page::Page;
use super::{convert, page_token};
use crate::callers::{Caller, Rate, parallel};
use crate::context::NodeContext;
use crate::error::{PageTokenError, ServiceError};
use crate::limits::{KEYS_EXAMINED_PER_PAGE, LARGE_BYTES, REPORT_BURST, REPORT_INTERVAL};
use crate::services::frames::frames;
use conclave_core::clouds::{CloudStep, Difference, Order, Report, Wanted};
use conclave_core::limits::{CLOUD_REPORT_KEYS_MAX, CLOUD_VERSIONS_MAX};
use conclave_core::{
    Change, KeyName, Later, Permission, PrincipalName, Refusal, Revision, State, Target, sha256,
};
use conclave_proto::v1 as wire;
use conclave_proto::v1::ReadConsistency::Linearizable;
use prost::Message as _;
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use tokio::time::Instant;

pub(crate) struct CloudApi {
    context: Arc<NodeContext>,
    large_reports: Rate<PrincipalName>,
}

conclave_proto::for_each_call!(cloud, frames for CloudApi.context by NodeContext::admit);

impl CloudApi {
    async fn add_cloud_target(
        &self,
        caller: &Caller,
        asked: wire::AddCloudTargetRequest,
    ) -> Result<wire::AddCloudTargetResponse, ServiceError> {
        let asked = asked.target.unwrap_or_default();
        self.take(
            caller,
            CloudStep::AddTarget(target_name(&asked.name)?, forms::target(asked)?),
        )
        .await?;
        Ok(wire::AddCloudTargetResponse {})
    }

    async fn remove_cloud_target(
        &self,
        caller: &Caller,
        asked: wire::RemoveCloudTargetRequest,
    ) -> Result<wire::RemoveCloudTargetResponse, ServiceError> {
        let (target, force) = (target_name(&asked.target)?, asked.force);
        self.take(caller, CloudStep::RemoveTarget { target, force })
            .await?;
        Ok(wire::RemoveCloudTargetResponse {})
    }

    async fn list_cloud_targets(
        &self,
        caller: &Caller,
        asked: wire::ListCloudTargetsRequest,
    ) -> Result<wire::ListCloudTargetsResponse, ServiceError> {
        let keyring = convert::optional_keyring(&asked.keyring)?;
        let replica = self
            .context
            .read(caller, convert::consistency(asked.consistency)?)
            .await?;
        let mut page = Page::of(usize::MAX);
        let fill = |state: &State| {
            keyring.map_or(Ok(()), |it| may_see(state, caller, it))?;
            let now = caller.reads(state).time;
            for (name, at) in state
                .clouds()
                .targets()
                .range::<str, _>((Excluded(asked.after.as_str()), Unbounded))
            {
                let own = name.keyring_str();
                if !page.is_full()
                    && keyring.is_none_or(|it| it == own)
                    && may_see(state, caller, own).is_ok()
                {
                    page.push(forms::status(name, at, now));
                }
            }
            Ok::<_, ServiceError>(())
        };
        parallel::long(&caller.asker(), || replica.with_state(fill)).await??;
        Ok(wire::ListCloudTargetsResponse {
            targets: page.entries,
        })
    }

    async fn list_cloud_keys(
        &self,
        caller: &Caller,
        asked: wire::ListCloudKeysRequest,
    ) -> Result<wire::ListCloudKeysResponse, ServiceError> {
        let replica = self
            .context
            .read(caller, convert::consistency(asked.consistency)?)
            .await?;
        let page = || replica.with_state(|state| keys(state, caller, &asked));
        parallel::long(&caller.asker(), page).await?
    }

    async fn order_copy(
        &self,
        caller: &Caller,
        asked: wire::OrderCopyRequest,
    ) -> Result<wire::OrderCopyResponse, ServiceError> {
        let mut order = Order {
            key: convert::key_name(&asked.key)?,
            version: convert::version(asked.version),
            wanted: forms::wanted(asked.wanted())?,
            target: target_name(&asked.target)?,
            place: None,
            sends_again: asked.send_again,
            again: BTreeSet::new(),
            later: Later::default(),
        };
        if self
            .context
            .authorise(
                caller,
                &Change::Cloud(CloudStep::Order(order.clone()).into()),
            )
            .await?
            .is_some()
        {
            return Ok(wire::OrderCopyResponse {});
        }
        self.context
            .read(caller, Linearizable)
            .await?
            .with_state(|state| {
                order.place = state
                    .clouds()
                    .target(&order.target)
                    .ok()
                    .map(|it| it.target.clone());
                if let (Wanted::Enabled, Some(target), Some(copy), Some(key)) = (
                    order.wanted,
                    &order.place,
                    state.clouds().copy(&order.target, &order.key),
                    state.keys().get(&order.key),
                ) {
                    order.again = copy.lost(target, key, order.version);
                }
            });
        self.take(caller, CloudStep::Order(order)).await?;
        Ok(wire::OrderCopyResponse {})
    }

    async fn report_cloud(
        &self,
        caller: &Caller,
        asked: wire::ReportCloudRequest,
    ) -> Result<wire::ReportCloudResponse, ServiceError> {
        let target = target_name(&asked.target)?;
        let is_large = asked.encoded_len() > LARGE_BYTES;
        let empty = Report {
            target,
            revision: Revision(asked.target_revision),
            copies: Vec::new(),
            others: Vec::new(),
            end: None,
            later: Later::default(),
        };
        // A refusal travels through the log with its change, so this change must be small.
        self.context
            .authorise(
                caller,
                &Change::Cloud(CloudStep::Report(empty.clone()).into()),
            )
            .await?;
        let step = CloudStep::Report(Report {
            copies: asked
                .copies
                .into_iter()
                .map(forms::copy_report)
                .collect::<Result<_, _>>()?,
            others: asked
                .others
                .into_iter()
                .map(forms::sighting)
                .collect::<Result<_, _>>()?,
            end: asked.ends_round.then_some(asked.problem),
            ..empty
        });
        if !step.is_bounded() {
            let rule = format!(
                "a report has at most {CLOUD_REPORT_KEYS_MAX} different keys, and short texts in printable ASCII"
            );
            return Err(ServiceError::invalid("copies", rule));
        }
        if is_large {
            self.pace(caller).await?;
        }
        self.take(caller, step).await?;
        Ok(wire::ReportCloudResponse {})
    }

    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        Self {
            context,
            large_reports: Rate::new(REPORT_INTERVAL, REPORT_BURST),
        }
    }

    async fn pace(&self, caller: &Caller) -> Result<(), ServiceError> {
        // The other half is for the commit.
        let patience = caller.deadline.saturating_duration_since(Instant::now()) / 2;
        let has_turn = self
            .large_reports
            .wait(caller.principal.clone(), patience)
            .await;
        has_turn
            .then_some(())
            .ok_or_else(|| ServiceError::Deadline {
                why: "earlier reports of this caller still wait".to_owned(),
            })
    }

    async fn take(&self, caller: &Caller, step: CloudStep) -> Result<(), ServiceError> {
        self.context
            .write(caller, Change::Cloud(step.into()))
            .await
            .map(drop)
    }
}

pub(super) fn target_name(text: &str) -> Result<KeyName, ServiceError> {
    KeyName::new(text).map_err(|_| {
        ServiceError::invalid("target", "must be like a key's name, as in clouds/aws-prod")
    })
}

fn may_see(state: &State, caller: &Caller, keyring: &str) -> Result<(), ServiceError> {
    let may = |act| caller.may(state, act, Target::keyring(keyring));
    may(Permission::Bridge).or_else(|_| may(Permission::ReadAudit))
}

/// A place in the list is the name of a copy, or the id of another key after a space.
fn keys(
    state: &State,
    caller: &Caller,
    asked: &wire::ListCloudKeysRequest,
) -> Result<wire::ListCloudKeysResponse, ServiceError> {
    let name = target_name(&asked.target)?;
    may_see(state, caller, name.keyring_str())?;
    let at = state.clouds().target(&name).map_err(Refusal::from)?;
    let list = *sha256(name.as_str().as_bytes())
        .first_chunk()
        .expect("16 bytes fit into 32");
    let after = String::from_utf8(page_token::read(list, &asked.page_token)?.unwrap_or_default())
        .map_err(|_| PageTokenError::Malformed)?;
    let after_other = after.strip_prefix(' ');
    let copies = at
        .copies
        .range::<str, _>((Excluded(after.as_str()), Unbounded))
        .take_while(|_| after_other.is_none());
    let others = at
        .others
        .range::<str, _>((after_other.map_or(Unbounded, Excluded), Unbounded));
    let all = copies
        .map(|(place, it)| (("", place), Some(it), &it.seen))
        .chain(others.map(|(id, it)| ((" ", id), None, it)));

    let (mut page, mut examined, mut next_page_token) = (
        Page::of(convert::page_size(asked.page_size)?),
        0,
        String::new(),
    );
    for ((kind, place), copy, seen) in all {
        let copy = copy.and_then(|it| Some((it, state.keys().get(&it.key)?)));
        let differences = match copy {
            Some((copy, key)) => copy.differences(&at.target, key),
            None => Difference::of_other(&name, seen).into_iter().collect(),
        };
        if !asked.only_different || !differences.is_empty() {
            page.push(forms::key(
                copy.map(|(it, key)| forms::copy(&at.target, it, key)),
                seen,
                &differences,
            ));
        }
        examined += copy.map_or(1, |(_, key)| {
            key.versions.iter().take(CLOUD_VERSIONS_MAX).count()
        });
        if page.is_full() || examined >= KEYS_EXAMINED_PER_PAGE {
            next_page_token = page_token::write(list, format!("{kind}{place}").as_bytes());
            break;
        }
    }
    Ok(wire::ListCloudKeysResponse {
        keys: page.entries,
        next_page_token,
    })
}
