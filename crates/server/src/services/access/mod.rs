//! `AccessService`: who may do what, and who has approved it.

mod grants;
mod login;
mod passkeys;
mod proposals;

pub(crate) use login::LoginApi;

use super::page::Page;
use super::{convert, page_token};
use crate::callers::{Caller, parallel};
use crate::context::NodeContext;
use crate::error::{PageTokenError, ServiceError};
use crate::services::frames::frames;
use conclave_core::access::{ApprovalStep, ConsoleStep};
use conclave_core::limits::SIGNATURE_BYTES_MAX;
use conclave_core::refusal::Malformation;
use conclave_core::regions::Extent;
use conclave_core::{
    Access, Call, Change, Forbidden, KeyringName, Permission, PrincipalName, ProposalId, Refusal,
    Revision, Rule, RulesChange, Scope, Standing, State, Target, Written,
};
use conclave_proto::v1 as wire;
use conclave_proto::v1::ReadConsistency::Linearizable;
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::net::IpAddr;
use std::sync::Arc;

/// Stands for the list in its page tokens. All filters have the same order.
const RULES: [u8; 16] = *b"the access rules";

pub(crate) struct AccessApi(pub(crate) Arc<NodeContext>);

conclave_proto::for_each_call!(access, frames for AccessApi.0 by NodeContext::admit);

impl AccessApi {
    async fn list_rules(
        &self,
        caller: &Caller,
        asked: wire::ListRulesRequest,
    ) -> Result<wire::ListRulesResponse, ServiceError> {
        let replica = self
            .0
            .read(caller, convert::consistency(asked.consistency)?)
            .await?;
        let page = || replica.with_state(|state| list(state, caller, &asked));
        let page = parallel::long(&caller.asker(), page).await??;
        if asked.wait_for_regions {
            // In a standby, only home knows of the other regions.
            let here = |_| ready(Ok(wire::ListRulesResponse::default()));
            let at_home = self
                .0
                .here_or_at_home((caller, "list_rules"), asked.clone(), here);
            at_home.await?;
            // Only somebody who sees the keyring's rules may learn who has the keyring.
            let keyring = KeyringName::new(&asked.keyring)
                .ok()
                .filter(|_| page.revision > 0);
            let extent = keyring.map_or(Extent::Scope(Scope::All), Extent::keyring);
            let waited = self.0.await_regions(caller, &extent).await;
            waited.map_err(ServiceError::of_read)?;
        }
        Ok(page)
    }

    async fn test_access(
        &self,
        caller: &Caller,
        asked: wire::TestAccessRequest,
    ) -> Result<wire::TestAccessResponse, ServiceError> {
        let replica = self.0.read(caller, Linearizable).await?;
        replica.with_state(|state| test(state, caller, asked))
    }

    async fn who_am_i(
        &self,
        caller: &Caller,
        _: wire::WhoAmIRequest,
    ) -> Result<wire::WhoAmIResponse, ServiceError> {
        // Callers use this call to find out whether the cluster serves.
        let replica = self.0.read(caller, Linearizable).await?;
        Ok(wire::WhoAmIResponse {
            principal: caller.principal.to_string(),
            grants: replica.with_state(|state| {
                grants::shown(
                    state
                        .access()
                        .side_of(&caller.reads(state))
                        .of(&caller.principal),
                )
            }),
        })
    }

    async fn list_proposals(
        &self,
        caller: &Caller,
        asked: wire::ListProposalsRequest,
    ) -> Result<wire::ListProposalsResponse, ServiceError> {
        let mut page = Page::of(convert::page_size(asked.page_size)?);
        let replica = self.0.read(caller, Linearizable).await?;
        let fill = |state: &State| {
            for (id, proposal) in state.proposals_for(&caller.principal) {
                if id.0 >= asked.start && !page.is_full() {
                    page.push(proposals::shown(
                        state,
                        id,
                        proposal,
                        self.0.settings().this_member().page(),
                    ));
                }
            }
        };
        parallel::long(&caller.asker(), || replica.with_state(fill)).await?;
        Ok(wire::ListProposalsResponse {
            proposals: page.entries,
        })
    }

    async fn approve(
        &self,
        caller: &Caller,
        asked: wire::ApproveRequest,
    ) -> Result<wire::ApproveResponse, ServiceError> {
        let signature = convert::approval_signature(asked.signature.unwrap_or_default());
        let step = ApprovalStep::Approve(ProposalId(asked.proposal_id), signature.into());
        if !step.is_bounded() {
            return Err(ServiceError::invalid(
                "signature",
                format!("may have at most {SIGNATURE_BYTES_MAX} bytes"),
            ));
        }
        let done = self.0.write(caller, Change::Approval(step)).await? == Written::Approved;
        Ok(wire::ApproveResponse { done })
    }

    async fn withdraw_proposal(
        &self,
        caller: &Caller,
        asked: wire::WithdrawProposalRequest,
    ) -> Result<wire::WithdrawProposalResponse, ServiceError> {
        let step = ApprovalStep::Withdraw(ProposalId(asked.proposal_id));
        self.0.write(caller, Change::Approval(step)).await?;
        Ok(wire::WithdrawProposalResponse {})
    }

    async fn sign_out(
        &self,
        caller: &Caller,
        asked: wire::SignOutRequest,
    ) -> Result<wire::SignOutResponse, ServiceError> {
        let everywhere = asked.everywhere;
        let change = Change::Console(ConsoleStep::SignOut { everywhere });
        self.0.write(caller, change).await?;
        Ok(wire::SignOutResponse {})
    }

    async fn change_rules(
        &self,
        caller: &Caller,
        asked: wire::ChangeRulesRequest,
    ) -> Result<wire::ChangeRulesResponse, ServiceError> {
        let change = RulesChange {
            add: rules("add", &asked.add)?,
            remove: rules("remove", &asked.remove)?,
            expected: (asked.expected_revision != 0).then_some(Revision(asked.expected_revision)),
            ..RulesChange::default()
        };
        if !change.is_well_formed() {
            return Err(Refusal::Malformed(Malformation::Rules).into());
        }
        self.0.write(caller, Change::Rules(change)).await?;
        Ok(wire::ChangeRulesResponse {})
    }
}

fn rules(field: &'static str, lines: &[String]) -> Result<BTreeSet<Rule>, ServiceError> {
    let read = |(number, line): (u32, &String)| {
        line.parse()
            .map_err(|why| ServiceError::invalid(field, format!("rule {number}: {why}")))
    };
    (1..).zip(lines).map(read).collect()
}

pub(super) fn optional_principal(name: &str) -> Result<Option<PrincipalName>, ServiceError> {
    (!name.is_empty())
        .then(|| convert::principal(name))
        .transpose()
}

/// Who may know all rules that reach a keyring. The whole audit log shows them anyway.
fn check_oversees(state: &State, call: &Call<'_>, keyring: &str) -> Result<(), Forbidden> {
    let may = |act, keyring| {
        state
            .access()
            .decide(call, act, Target::keyring(keyring))
            .map(drop)
    };
    may(Permission::ReadAudit, "*")
        .or_else(|_| may(Permission::ReadAudit, keyring))
        .or_else(|_| may(Permission::ManageAccess, keyring))
}

fn list(
    state: &State,
    caller: &Caller,
    asked: &wire::ListRulesRequest,
) -> Result<wire::ListRulesResponse, ServiceError> {
    let (access, call) = (state.access(), caller.reads(state));
    let (keyring, principal) = (
        convert::optional_keyring(&asked.keyring)?,
        optional_principal(&asked.principal)?,
    );
    let read = |it: Vec<u8>| {
        String::from_utf8_lossy(&it)
            .parse::<Rule>()
            .map_err(|_| PageTokenError::Malformed)
    };
    let after = page_token::read(RULES, &asked.page_token)?
        .map(read)
        .transpose()?;
    let is_full = keyring.is_some_and(|it| check_oversees(state, &call, it).is_ok());

    let mut rules = candidates(access, &call, keyring, principal.as_ref());
    let is_known = access
        .of(call.principal)
        .any(|it| access.admits(call.principal, it.scope.keyring()));
    let mut oversees = BTreeMap::new();
    rules.retain(|rule| {
        let (home, subject, _) = rule.place();
        let is_wanted = keyring.is_none_or(|it| [it, "*"].contains(&home))
            && principal
                .as_ref()
                .is_none_or(|it| [it.as_str(), "*"].contains(&subject))
            && after.as_ref().is_none_or(|it| it.place() < rule.place());
        is_wanted
            && (is_full
                || subject == call.principal.as_str()
                || (subject == "*"
                    && is_known
                    && (home == "*" || access.admits(call.principal, home)))
                || *oversees
                    .entry(home)
                    .or_insert_with(|| check_oversees(state, &call, home).is_ok()))
    });
    rules.sort_by_key(|it| it.place());

    let mut page = Page::of(convert::page_size(asked.page_size)?);
    for rule in &rules {
        if page.is_full() {
            break;
        }
        let may_know = |who: &&PrincipalName| {
            *who == call.principal || check_oversees(state, &call, rule.scope.keyring()).is_ok()
        };
        let who = rule
            .principal
            .as_ref()
            .or(principal.as_ref())
            .filter(may_know);
        page.push(wire::ListedRule {
            text: rule.to_string(),
            used_today: who.map_or(0, |it| state.used_today(rule, it, call.time)),
            old_credential: state.custodians().old_credentials().end_of(rule).is_some(),
        });
    }
    let last = page
        .entries
        .last()
        .filter(|_| page.entries.len() < rules.len());
    Ok(wire::ListRulesResponse {
        next_page_token: last.map_or_default(|it| page_token::write(RULES, it.text.as_bytes())),
        revision: keyring
            .filter(|_| is_full)
            .map_or(0, |it| access.revision_on(it).0),
        rules: page.entries,
    })
}

/// A caller who oversees nothing cannot make the node read the rules of others.
pub(super) fn candidates<'a>(
    access: &'a Access,
    call: &Call<'_>,
    keyring: Option<&str>,
    principal: Option<&PrincipalName>,
) -> Vec<&'a Rule> {
    let has = |act| access.allowing(call.principal, act).next().is_some();
    match (keyring, principal) {
        _ if !has(Permission::ManageAccess) && !has(Permission::ReadAudit) => {
            access.of(call.principal).collect()
        }
        (Some(keyring), _) => access.reaching(keyring).collect(),
        (None, Some(principal)) => access.of(principal).collect(),
        (None, None) => access.rules().collect(),
    }
}

fn test(
    state: &State,
    caller: &Caller,
    asked: wire::TestAccessRequest,
) -> Result<wire::TestAccessResponse, ServiceError> {
    let act: Permission = asked
        .act
        .parse()
        .map_err(|why| ServiceError::invalid("act", why))?;
    let scope: Scope = asked
        .key
        .parse()
        .map_err(|why| ServiceError::invalid("key", why))?;
    let (principal, context) = (
        optional_principal(&asked.principal)?,
        convert::context(asked.context)?,
    );
    let mut call = caller.reads(state);
    if let Some(other) = principal.as_ref().filter(|it| *it != call.principal) {
        check_oversees(
            state,
            &call,
            if act == Permission::Random {
                "*"
            } else {
                scope.keyring()
            },
        )?;
        (call.principal, call.standing) = (other, Standing::Certified);
    }
    if !asked.source.is_empty() {
        asked
            .source
            .parse::<IpAddr>()
            .map_err(|_| ServiceError::invalid("source", "must be an IP address"))?;
        call.source = &asked.source;
    }
    if let Some(time) = asked.time {
        call.time =
            convert::time(time).map_err(|_| ServiceError::invalid("time", "must be after 1970"))?;
    }
    call.context = Some(&context);
    let target = if let Scope::Key(name) = &scope {
        state.keys().target(name)
    } else {
        Target::from(&scope)
    };
    let (access, target) = (state.access(), target.widened_for(act));
    let decided = if act == Permission::Random {
        access.decide_anywhere(&call, act)
    } else {
        access.decide(&call, act, target)
    };
    let restrictions = access
        .requiring(act, target)
        .chain(access.limits(call, act, target).map(|(rule, _)| rule));
    Ok(wire::TestAccessResponse {
        allowed: decided.is_ok(),
        restrictions: restrictions
            .filter(|_| decided.is_ok())
            .map(Rule::to_string)
            .collect(),
        explanation: decided.map_or_else(
            |why| why.explain(),
            |rule| format!("the rule `{rule}` allows `{}`", act.as_str()),
        ),
    })
}
