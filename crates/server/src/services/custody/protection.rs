//! The calls of the protection period: what is not final yet, and the requests to the custodians (docs/adr/0091).

use super::set_id;
use crate::callers::{Caller, parallel};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{ENDINGS_LISTED_MAX, ENDINGS_PER_REQUEST_MAX, REQUESTS_LISTED_MAX};
use crate::services::convert;
use crate::time::timestamp;
use conclave_core::custody::CustodianSignature;
use conclave_core::limits::{CUSTODIAN_SIGNATURE_BYTES_MAX, SELECTED_MAX};
use conclave_core::protection::{
    CustodianRequest, Decision, Ending, ProtectionStep, Selection, earlier_holders,
};
use conclave_core::regions::Proof;
use conclave_core::{
    Change, Denial, KeyId, KeyName, KeyringName, Permission, PrincipalName, Revision, State,
    Target, TimeMs,
};
use conclave_proto::v1::{self as wire, ReadConsistency};
use std::collections::{BTreeMap, BTreeSet};

impl NodeContext {
    pub(super) async fn get_protection(
        &self,
        caller: &Caller,
    ) -> Result<wire::ProtectionStatus, ServiceError> {
        let replica = self.read(caller, ReadConsistency::Linearizable).await?;
        replica.with_state(|state| may(caller, state, Permission::ReadAudit))?;
        let agreed = replica.time();
        let status = |state: &State| {
            let now = agreed.unwrap_or_else(|| state.time());
            let (periods, endings) = (state.periods(), state.endings());
            let mut open: Vec<_> = state.custodian_requests(now).rev().collect();
            open.retain(|(_, request)| !request.is_decided);
            // No flood of requests hides one that a custodian has signed.
            open.sort_by_key(|(_, request)| request.signatures.is_empty());
            open.truncate(REQUESTS_LISTED_MAX);
            let keyrings = periods.keyrings_ms.iter();
            let status = wire::ProtectionStatus {
                period_ms: periods.cluster_ms,
                keyring_periods_ms: keyrings.map(|(name, ms)| (name.to_string(), *ms)).collect(),
                endings: (endings.newest().into_iter().flatten())
                    .take(ENDINGS_LISTED_MAX)
                    .map(|it| ending(it, is_name_taken(state, it)))
                    .collect(),
                ending_count: endings.groups().map(|(_, count, _)| count as u64).sum(),
                requests: Vec::new(),
            };
            let open = open.into_iter().map(|(id, it)| (id, it.clone()));
            (status, open.collect::<Vec<_>>())
        };
        let read = || {
            let (mut status, open) = replica.with_state(status);
            // Each request walks all endings, so entries are applied in between.
            let shown = |(id, it): &(_, _)| replica.with_state(|state| request(state, (*id, it)));
            status.requests = open.iter().map(shown).collect();
            status
        };
        parallel::long(&caller.asker(), read).await
    }

    pub(super) async fn set_protection_period(
        &self,
        caller: &Caller,
        asked: wire::SetProtectionPeriodRequest,
    ) -> Result<wire::CustodianRequest, ServiceError> {
        let keyring = Some(&asked.keyring).filter(|name| !name.is_empty());
        let keyring = keyring.map(|name| KeyringName::new(name)).transpose();
        let decision = Decision::SetPeriod {
            keyring: keyring.map_err(|error| ServiceError::invalid("keyring", error))?,
            period_ms: asked.period_ms,
        };
        self.ask_custodians(caller, decision).await
    }

    pub(super) async fn recover_keys(
        &self,
        caller: &Caller,
        asked: wire::RecoverKeysRequest,
    ) -> Result<wire::CustodianRequest, ServiceError> {
        if asked.keys.len() + asked.keyrings.len() + asked.data_key_ids.len() > SELECTED_MAX {
            let rule = format!("name at most {SELECTED_MAX} things, or choose by principal");
            return Err(ServiceError::invalid("keys", rule));
        }
        let by = Some(&asked.principal).filter(|name| !name.is_empty());
        let by = by.map(|name| PrincipalName::new(name)).transpose();
        let keyrings = asked.keyrings.iter().map(|name| KeyringName::new(name));
        let data_keys = asked.data_key_ids.iter().map(|id| convert::data_key_id(id));
        let mut selection = Selection {
            by: by.map_err(|error| ServiceError::invalid("principal", error))?,
            since: convert::optional_time("since", asked.since)?,
            keys: BTreeMap::new(),
            keyrings: (keyrings.collect::<Result<_, _>>())
                .map_err(|error| ServiceError::invalid("keyrings", error))?,
            data_keys: data_keys.collect::<Result<_, _>>()?,
        };
        if !asked.keys.is_empty() {
            // A caller without the permission must not learn which keys exist.
            let replica = self.read(caller, ReadConsistency::Linearizable).await?;
            replica.with_state(|state| may(caller, state, Permission::ChangeCustody))?;
            let find = || replica.with_state(|state| keys_named(state, &asked.keys));
            selection.keys = parallel::long(&caller.asker(), find).await??;
        }
        self.ask_custodians(caller, Decision::Recover(selection))
            .await
    }

    pub(super) async fn approve_decision(
        &self,
        caller: &Caller,
        asked: wire::ApproveDecisionRequest,
    ) -> Result<wire::CustodianRequest, ServiceError> {
        if asked.signature.len() > CUSTODIAN_SIGNATURE_BYTES_MAX {
            let rule = format!("may have at most {CUSTODIAN_SIGNATURE_BYTES_MAX} bytes");
            return Err(ServiceError::invalid("signature", rule));
        }
        let signature = CustodianSignature {
            signed_at: TimeMs(asked.signed_at_ms),
            ssh: asked.signature,
        };
        let proof = Proof::Signed(set_id("set_id", &asked.set_id)?, signature);
        let id = Revision(asked.id);
        let step = ProtectionStep::Approve { id, proof };
        self.step_protection(caller, step, |other, _| other == id)
            .await
    }

    async fn ask_custodians(
        &self,
        caller: &Caller,
        decision: Decision,
    ) -> Result<wire::CustodianRequest, ServiceError> {
        let step = ProtectionStep::Ask(decision.clone());
        self.step_protection(caller, step, |_, request| request.decision == decision)
            .await
    }

    /// Returns the newest request that `is_meant`. A period from before the end of the ceremony needs none.
    async fn step_protection(
        &self,
        caller: &Caller,
        step: ProtectionStep,
        is_meant: impl Fn(Revision, &CustodianRequest) -> bool,
    ) -> Result<wire::CustodianRequest, ServiceError> {
        self.write_here(caller, Change::Protection(Box::new(step.clone())))
            .await?;
        let replica = self.replica.get()?;
        let agreed = replica.time();
        let answer = replica.with_state(|state| {
            // This node's own clock may be far off.
            let mut requests = state.custodian_requests(agreed.unwrap_or_else(|| state.time()));
            let found = requests.rfind(|(id, request)| is_meant(*id, request));
            let found = found.map(|found| request(state, found));
            found.or_else(|| is_period_set(state, &step).then(wire::CustodianRequest::default))
        });
        answer.ok_or_else(|| ServiceError::Unknown {
            why: "this node no longer finds the request to the custodians".to_owned(),
        })
    }
}

fn is_period_set(state: &State, step: &ProtectionStep) -> bool {
    let ProtectionStep::Ask(Decision::SetPeriod { keyring, period_ms }) = step else {
        return false;
    };
    let periods = state.periods();
    let own = |keyring| periods.keyrings_ms.get(keyring).copied();
    keyring.as_ref().map_or(Some(periods.cluster_ms), own) == *period_ms
}

/// Custodians need no rule.
fn may(caller: &Caller, state: &State, act: Permission) -> Result<(), ServiceError> {
    if !caller.is_custodian(state) {
        caller.may(state, act, Target::CLUSTER)?;
    }
    Ok(())
}

/// A name stands for the key that has it, and for those that had it when they ended.
fn keys_named(state: &State, names: &[String]) -> Result<BTreeMap<KeyId, KeyName>, ServiceError> {
    let mut keys = BTreeMap::new();
    for text in names {
        let id = hex::decode(text).ok().and_then(|id| KeyId::from_slice(&id));
        if let Some(key) = id.and_then(|id| state.keys().by_id(id)) {
            keys.insert(key.info.id, key.info.name.clone());
            continue;
        }
        let name = KeyName::new(text).map_err(|error| ServiceError::invalid("keys", error))?;
        let present = state
            .keys()
            .named(&name)
            .map(|(key, _)| (key.info.id, key.info.name.clone()));
        let ended = state
            .endings()
            .iter()
            .filter_map(|ending| ending.key.as_ref());
        let ended = ended.filter(|(_, then)| *then == name).cloned();
        let found: BTreeMap<_, _> = present.into_iter().chain(ended).collect();
        if found.is_empty() {
            return Err(Denial::KeyNotFound(name).into());
        }
        keys.extend(found);
    }
    Ok(keys)
}

fn request(state: &State, (id, request): (Revision, &CustodianRequest)) -> wire::CustodianRequest {
    let missing = state.custody().filter(|_| !request.is_decided);
    let missing = missing.map_or(0, |custody| request.votes.missing(custody, state.time()));
    let mut shown = wire::CustodianRequest {
        id: id.0,
        decision: request.decision.line(id),
        asked_by: request.asked_by.to_string(),
        approved_by: request.signatures.keys().map(ToString::to_string).collect(),
        approvals_missing: u32::try_from(missing).unwrap_or(u32::MAX),
        missed_count: request.missed,
        ..wire::CustodianRequest::default()
    };
    if let Decision::Recover(selection) = &request.decision {
        let all = || state.recoverable(selection, request.signed_before);
        let (earlier, mut kinds) = (earlier_holders(all()), BTreeSet::new());
        let is_taken =
            |it: &Ending| earlier.contains(&KeyId(it.id.subject)) || is_name_taken(state, it);
        // The first of each kind comes first, so that many endings of one kind hide no other.
        let (firsts, rest): (Vec<_>, Vec<_>) =
            all().partition(|it| kinds.insert((it.id.kind, it.is_erasure(), is_taken(it))));
        shown.ending_count = (firsts.len() + rest.len()) as u64;
        let listed = firsts.into_iter().chain(rest).take(ENDINGS_PER_REQUEST_MAX);
        shown.endings = listed.map(|it| ending(it, is_taken(it))).collect();
    }
    shown
}

fn is_name_taken(state: &State, ending: &Ending) -> bool {
    ending.key.as_ref().is_some_and(|(id, name)| {
        let holder = state.keys().named(name);
        holder.is_some_and(|(key, _)| key.info.id != *id)
    })
}

fn ending(ending: &Ending, name_is_taken: bool) -> wire::Ending {
    wire::Ending {
        name_is_taken,
        kind: ending.id.kind.as_str().to_owned(),
        key: ending
            .key
            .as_ref()
            .map_or_default(|(_, name)| name.to_string()),
        version: ending.id.version,
        data_key_id: ending.id.data_key().map_or_default(|id| id.0.into()),
        principal: ending.by.as_ref().map_or_default(ToString::to_string),
        record: ending.record.0,
        ended_at: Some(timestamp(ending.at)),
        final_at: Some(timestamp(ending.final_at)),
    }
}
