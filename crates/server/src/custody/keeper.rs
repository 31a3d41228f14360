//! Unseals and seals this node. Each share is in the audit log before it counts. Sealing takes effect at once: it waits
//! neither for a quorum nor for an unseal under way.

use super::{SubmittedShare, check_share, order};
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::{ServiceError, ShareProblem};
use crate::limits::{HSM_CHECK_INTERVAL, HSM_REFUSALS_MAX};
use crate::seal::Closings;
use conclave_core::rules::Why;
use conclave_core::{
    AttemptId, Change, Custody, CustodyEvent, Forbidden, Permission, PrincipalName, Refusal, SetId,
    Standing, Target,
};
use conclave_env::HsmError;
use conclave_keystore::{Attempt, Keks, KeystoreError, OwnKek, Quorum, Unsealed, keep_from_swap};
use conclave_raft::Replica;
use std::time::Duration;
use tokio::sync::MutexGuard;
use tokio::time::{Instant, sleep, timeout};

/// How long the answer to a seal request waits for a quorum, and for the node's disk.
const SEAL_RECORD_MAX: Duration = Duration::from_secs(3);
const FOREIGN_KEKS: &str = "the KEKs on the token are not those of the root key: another ceremony has replaced it, or somebody \
     who had the token put them there";

/// Counts one share. The last share that is needed unseals the node. If a share does not count, the attempt goes on.
pub(crate) async fn submit(
    context: &NodeContext,
    caller: &Caller,
    submitted: SubmittedShare,
) -> Result<(), ServiceError> {
    let node = context.config.node;
    let replica = prepare_share(context, caller).await?;
    let _turn = context.seal.turn.lock().await;
    let closings = context.seal.closings().await;
    let custody = replica.with_state(|state| state.custody().cloned());
    let custody = custody.expect("the caller is one of its custodians");
    if context
        .unsealed()
        .is_ok_and(|keys| keys.generation() >= custody.generation)
    {
        return Err(ServiceError::NotSealed { node });
    }
    let named = PrincipalName::new(&submitted.custodian).ok();
    let name = &caller.principal;
    let checked = check_share(context.config.cluster, &custody, name, submitted);
    let checked = checked.and_then(|share| {
        let counted =
            |attempt: Attempt| attempt.is_current(custody.set) && attempt.custodians.contains(name);
        let is_counted = context.seal.attempt.under_way().is_some_and(counted);
        if is_counted {
            return Err(ShareProblem::Repeated {
                custodian: name.to_string(),
                node,
            });
        }
        Ok(share)
    });
    let share = match checked {
        Ok(good) => good,
        Err(problem) => return refuse_share(context, caller, named, problem).await,
    };
    // Otherwise the last share would be spent on an unseal that fails, and all earlier ones with it.
    context.env.hsm.ping().await?;
    let attempt = attempt_for(context, custody.set);
    let event = CustodyEvent::ShareAccepted {
        set: custody.set,
        attempt,
    };
    context.write(caller, Change::Custody(event)).await?;
    keep_from_swap(share.expose());
    let (begun, slot) = (
        Attempt::new(attempt, custody.set, &[]),
        &context.seal.attempt,
    );
    match slot.count(begun, custody.threshold, name, share) {
        Some(shares) => unseal(context, caller, &custody, attempt, shares, closings).await,
        None => Ok(()),
    }
}

/// Checks that the caller is a custodian, and that this node may take a share.
pub(super) async fn prepare_share(
    context: &NodeContext,
    caller: &Caller,
) -> Result<Replica, ServiceError> {
    let replica = context.replica.get()?;
    context.catch_up(&replica, caller.deadline).await?;
    check_caller(&replica, caller, Permission::Unseal)?;
    context.check_takes_keys()?;
    context.check_state(&replica, caller.deadline).await?;
    Ok(replica)
}

pub(super) async fn refuse_share(
    context: &NodeContext,
    caller: &Caller,
    custodian: Option<PrincipalName>,
    problem: ShareProblem,
) -> Result<(), ServiceError> {
    let reason = problem.reason().to_string();
    context
        .write(
            caller,
            Change::Custody(CustodyEvent::ShareRefused { custodian, reason }),
        )
        .await?;
    Err(problem.into())
}

/// Refuses a caller without permission. Decides on the state that this node has applied, so it needs no quorum and does not
/// wait for a ceremony or an unseal.
pub(super) fn check_caller(
    replica: &Replica,
    caller: &Caller,
    act: Permission,
) -> Result<(), ServiceError> {
    replica.with_state(|state| {
        // Until the cluster is formed nobody has a role. A refusal would look permanent.
        if state.cluster().is_none() {
            return Err(ServiceError::Refused(Refusal::NotFormed));
        }
        if act == Permission::Unseal && state.custody().is_none() {
            return Err(ServiceError::NoCustody);
        }
        let is_for_custodians = matches!(act, Permission::Seal | Permission::Unseal);
        if is_for_custodians && state.custodians().is_custodian(&caller.principal) {
            match caller.reads(state).standing {
                Standing::Certified => return Ok(()),
                Standing::LoggedIn if act == Permission::Unseal => {
                    let why = Why::NotCertified;
                    return Err(Forbidden { act, why }.into());
                }
                Standing::LoggedIn | Standing::Credential(_) | Standing::Ended(_) => {}
            }
        }
        caller.may(state, act, Target::CLUSTER)
    })
}

/// The id of the attempt under way, or a new id.
fn attempt_for(context: &NodeContext, set: SetId) -> AttemptId {
    let under_way = context.seal.attempt.under_way();
    let current = under_way.filter(|attempt| attempt.is_current(set));
    current.map_or_else(
        || AttemptId(context.env.entropy.draw()),
        |attempt| attempt.id,
    )
}

/// Rebuilds the root key from the attempt's shares and unseals the node, unless it was sealed again since `closings`.
async fn unseal(
    context: &NodeContext,
    caller: &Caller,
    custody: &Custody,
    attempt: AttemptId,
    shares: Quorum,
    closings: Closings,
) -> Result<(), ServiceError> {
    let cluster = context.config.cluster;
    let root = shares.rebuild(cluster, custody)?;
    drop(shares);
    let event = CustodyEvent::Unsealed {
        set: custody.set,
        attempt,
    };
    let next = next_request(context, caller);
    let recorded = context.write(&next, Change::Custody(event)).await;
    // The audit log already has the share.
    recorded.map_err(ServiceError::after_commit)?;
    let keks = match leave_old_root(context, custody).await {
        Ok(()) => root.import_keks(custody).await,
        Err(error) => Err(error.into()),
    };
    let own = root.own_kek(custody).ok();
    drop(root);
    let opened = match keks {
        Ok(keks) => Unsealed::open(&context.keystore, cluster, custody, keks).await,
        Err(error) => Err(error),
    };
    match opened.map_err(ServiceError::from) {
        Ok(unsealed) => {
            add_hsm_keks(context, &unsealed, own).await;
            open(context, unsealed, closings).await?;
            tracing::info!("enough shares were submitted, and this node is unsealed");
            Ok(())
        }
        Err(
            error @ ServiceError::Hsm(
                HsmError::Lost { .. } | HsmError::KeyGone | HsmError::TokenMissing { .. },
            ),
        ) if !is_ordered(context) => {
            suspend(context, closings, format!("unsealing failed: {error}")).await;
            Err(error)
        }
        Err(error) => {
            seal_by_itself(context, format!("unsealing failed: {error}")).await;
            Err(error)
        }
    }
}

/// Brings the KEKs of other sites into the HSM. Without them, the node still serves all other keys.
pub(super) async fn add_hsm_keks(context: &NodeContext, unsealed: &Unsealed, own: Option<OwnKek>) {
    let (Some(own), Some(replica)) = (own, context.replica.any()) else {
        return;
    };
    let keks = replica.with_state(|state| state.custodians().hsm_keks().clone());
    let adding = async {
        unsealed.learn_hsm_receiver(&own)?;
        unsealed.load_hsm_keks(&own, &keks).await
    };
    if let Err(error) = adding.await {
        tracing::warn!(%error, "this node lacks the HSM KEK of another site: see `conclave region hsm status`");
    }
}

/// Deletes what the HSM has of an earlier root key. A node that serves is sealed for a moment.
async fn leave_old_root(context: &NodeContext, custody: &Custody) -> Result<(), HsmError> {
    if custody.generation.0 == 1 {
        return Ok(());
    }
    let _closings = context.seal.closings.lock().await;
    if context.seal.reason().is_none() {
        context
            .seal
            .close("the node moves to the new root key".to_owned());
    }
    context.env.hsm.clear().await
}

/// The same caller with a new request id, and with enough time. Use this to record what the node has done already. Otherwise the
/// caller could prevent the record with an id that `apply` has seen, or with a short deadline.
pub(super) fn next_request(context: &NodeContext, caller: &Caller) -> Caller {
    let mut next = caller.with_request(conclave_core::RequestId(context.env.entropy.draw()));
    next.deadline = next.deadline.max(Instant::now() + SEAL_RECORD_MAX);
    next
}

/// Unseals the node, unless it was sealed since `closings`: an unseal that began earlier must not undo a seal.
pub(super) async fn open(
    context: &NodeContext,
    keys: Unsealed,
    closings: Closings,
) -> Result<(), ServiceError> {
    order::end(context, closings).await;
    let now = context.seal.closings.lock().await;
    if *now == closings {
        let wrapping = context
            .replica
            .any()
            .and_then(|it| it.with_state(|state| state.custodians().wrapping_kek()));
        keys.wrap_with(wrapping.unwrap_or_default());
        context.seal.open(keys);
        return Ok(());
    }
    clear_hsm(context).await;
    context.unsealed().map(drop)
}

/// Unseals the node with the KEKs that are still on the token, if residency is `token` and nobody has sealed the node since
/// `closings`. Destroys these KEKs if they are not the right ones, or if somebody sealed the node before its restart. Returns whether
/// the node is unsealed.
pub(crate) async fn resume_from_token(
    context: &NodeContext,
    closings: Closings,
) -> Result<bool, ServiceError> {
    let _turn = context.seal.turn.lock().await;
    if context.seal.closings().await != closings {
        return Ok(false);
    }
    let replica = context.replica.get()?;
    let Some(custody) = replica.with_state(|state| state.custody().cloned()) else {
        return Ok(false);
    };
    if context.seal.reason().is_none() {
        return Ok(true);
    }
    if let Some(reason) = order::given(&replica)? {
        // Shares that were submitted since the start still count.
        let _closings = context.seal.closings.lock().await;
        context.seal.give_reason(reason);
        clear_hsm(context).await;
        return Ok(false);
    }
    let deadline = Instant::now() + SEAL_RECORD_MAX;
    context.check_state(&replica, deadline).await?;
    let found = Keks::find(&context.keystore, context.config.cluster, &custody).await?;
    let Some(keks) = found else {
        return Ok(false);
    };
    context
        .write_as_node(Change::Custody(CustodyEvent::Resumed), deadline)
        .await?;
    let cluster = context.config.cluster;
    let mut opened = Unsealed::open(&context.keystore, cluster, &custody, keks).await;
    // A device that has just come back may fail once more, and some use the same error for that as for a wrong key.
    for _ in 1..HSM_REFUSALS_MAX {
        if let Err(KeystoreError::Hsm(HsmError::Refused { .. })) = opened {
            sleep(HSM_CHECK_INTERVAL).await;
            opened = Unsealed::open(&context.keystore, cluster, &custody, keks).await;
        }
    }
    let unsealed = match opened {
        Err(KeystoreError::Tampered { .. } | KeystoreError::Hsm(HsmError::Refused { .. })) => {
            seal_by_itself(context, FOREIGN_KEKS.to_owned()).await;
            return Ok(false);
        }
        opened => opened?,
    };
    context
        .catch_up(&replica, Instant::now() + SEAL_RECORD_MAX)
        .await?;
    let taken = replica.with_state(|state| state.custodians().hsm_keks().clone());
    unsealed.find_hsm_keks(&custody, &taken).await?;
    open(context, unsealed, closings).await?;
    tracing::info!("the KEKs were found on the token, and this node is unsealed");
    Ok(true)
}

/// Forgets the shares submitted so far. An empty `attempt` stands for the attempt under way, whatever its id.
pub(crate) async fn cancel(
    context: &NodeContext,
    caller: &Caller,
    attempt: &[u8],
) -> Result<(), ServiceError> {
    check_caller(&context.replica.get()?, caller, Permission::Seal)?;
    let _turn = context.seal.turn.lock().await;
    let under_way = context.seal.attempt.under_way().map(|attempt| attempt.id);
    let is_it = |id: AttemptId| id.as_bytes().as_slice() == attempt;
    if !attempt.is_empty() && !under_way.is_some_and(is_it) {
        return Err(ServiceError::invalid(
            "attempt_id",
            "there is no unseal attempt with this id",
        ));
    }
    // Before the record is committed: if the answer of the commit is lost, the cancelled shares must not count any more.
    context.seal.attempt.clear();
    let event = CustodyEvent::Cancelled {
        attempt: under_way.unwrap_or_default(),
    };
    let next = next_request(context, caller);
    context.write(&next, Change::Custody(event)).await?;
    Ok(())
}

/// Seals the node because a caller asks for it. This takes effect at once, even during a ceremony or an unseal. The
/// audit record follows. If no quorum takes the record, the node stays sealed all the same: sealing gives nobody more
/// power.
pub(crate) async fn seal(
    context: &NodeContext,
    caller: &Caller,
    reason: String,
) -> Result<(), ServiceError> {
    let replica = context.replica.get().map_err(|_| ServiceError::Storage {
        fault: "this node cannot read who may seal it: to seal the node, stop it".to_owned(),
    })?;
    check_caller(&replica, caller, Permission::Seal)?;
    let why = if reason.is_empty() {
        format!("{} asked for it", caller.principal)
    } else {
        format!("{} asked for it: {reason}", caller.principal)
    };
    let closings = shut(context, why.clone()).await;
    // A separate task, because neither a disk that hangs nor a caller who goes away may keep the node from being
    // sealed.
    let kept = tokio::spawn(order::keep(context.seal.order.clone(), replica, why));
    clear_hsm(context).await;
    drop(closings);
    let next = next_request(context, caller);
    let record = context.write(&next, Change::Custody(CustodyEvent::Sealed { reason }));
    let record = timeout(SEAL_RECORD_MAX, record);
    let (record, kept) = tokio::join!(record, timeout(SEAL_RECORD_MAX, kept));
    if kept.is_err() {
        tracing::warn!(
            "this node is sealed, but the order to seal it is not on its disk yet: until then, a \
             restart may unseal the node"
        );
    }
    match record {
        Ok(Err(error)) => tracing::warn!(%error, "sealed without a record in the audit log"),
        Err(_) => tracing::warn!("sealed without a record in the audit log: no quorum in time"),
        Ok(Ok(_)) => {}
    }
    Ok(())
}

/// Seals the node without a request, and destroys its KEKs.
pub(crate) async fn seal_by_itself(context: &NodeContext, reason: String) {
    close(context, reason.clone()).await;
    record_seal(context, reason).await;
}

/// Seals the node because its HSM is lost, unless somebody has sealed it since `closings`. The KEKs on the token stay.
pub(crate) async fn suspend(context: &NodeContext, closings: Closings, reason: String) {
    let now = context.seal.closings.lock().await;
    if *now == closings {
        context.seal.close(reason.clone());
        drop(now);
        record_seal(context, reason).await;
    }
}

async fn record_seal(context: &NodeContext, reason: String) {
    tracing::warn!(reason, "this node sealed itself");
    let event = CustodyEvent::Sealed { reason };
    let deadline = Instant::now() + SEAL_RECORD_MAX;
    if let Err(error) = context
        .write_as_node(Change::Custody(event), deadline)
        .await
    {
        tracing::warn!(%error, "sealed without a record in the audit log");
    }
}

pub(crate) async fn close(context: &NodeContext, reason: String) {
    let _closings = shut(context, reason).await;
    clear_hsm(context).await;
}

/// Seals the node. The caller must clear the HSM before dropping the guard.
async fn shut(context: &NodeContext, reason: String) -> MutexGuard<'_, Closings> {
    let mut closings = context.seal.closings.lock().await;
    closings.0 += 1;
    context.seal.close(reason);
    closings
}

pub(super) async fn clear_hsm(context: &NodeContext) {
    let cleared = context.env.hsm.clear().await;
    if let Err(error) = &cleared {
        tracing::warn!(%error, "the HSM could not be cleared: the KEKs may still be in it");
    }
    context.seal.set_cleared(cleared);
}

/// Whether somebody has sealed the node, or may have.
pub(crate) fn is_ordered(context: &NodeContext) -> bool {
    !context
        .replica
        .get()
        .is_ok_and(|replica| matches!(order::given(&replica), Ok(None)))
}

/// Whether somebody has surely sealed the node, and it was not unsealed since.
pub(crate) fn is_sealed_on_purpose(context: &NodeContext) -> bool {
    context
        .replica
        .get()
        .is_ok_and(|replica| matches!(order::given(&replica), Ok(Some(_))))
}

/// Clears the HSM of a node that was sealed while the HSM was away.
pub(crate) async fn clear_late(context: &NodeContext) {
    // Whoever has the turn may be putting KEKs into the HSM to unseal the node.
    let Ok(_turn) = context.seal.turn.try_lock() else {
        return;
    };
    if context.seal.is_uncleared() {
        clear_hsm(context).await;
    }
}
