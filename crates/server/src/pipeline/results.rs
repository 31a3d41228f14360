//! Tells a result from a refusal. "Not valid" is a result: the caller may use the key, and only its input was wrong. Such input often comes
//! from strangers, so it must not slow the caller (docs/adr/0097).

use conclave_core::{Call, Direction, Operation, State, UseRecord, UseRefusal};

/// How many records like this one the caller may write in a second without waiting: as many as it could write with valid input.
pub(super) fn prompt_records_max(state: &State, record: &UseRecord) -> u64 {
    if is_result(state, record) {
        // A quota counts only successes, so it would not bound these records.
        state.quota_per_second(record).unwrap_or(u64::MAX)
    } else {
        0
    }
}

fn is_result(state: &State, record: &UseRecord) -> bool {
    record.refusal.is_some_and(|refusal| match refusal {
        UseRefusal::CiphertextInvalid
        | UseRefusal::MacInvalid
        | UseRefusal::SignatureInvalid
        | UseRefusal::PublicKeyInvalid
        | UseRefusal::KeyMismatch
        | UseRefusal::ContextMismatch => true,
        UseRefusal::VersionNotFound | UseRefusal::KeyState | UseRefusal::KeyCompromised => {
            is_about_version_in_input(state, record)
        }
        UseRefusal::PermissionDenied
        | UseRefusal::KeyNotFound
        | UseRefusal::KeyPurpose
        | UseRefusal::KeyNotExportable
        | UseRefusal::QuotaExceeded
        | UseRefusal::AuthenticationEnded
        | UseRefusal::DeliveryRefused
        | UseRefusal::AskHome
        | UseRefusal::MaterialTampered
        | UseRefusal::LimitReached => false,
    })
}

/// A forged token can name any version. This counts only if the key's primary version would have served the caller.
fn is_about_version_in_input(state: &State, record: &UseRecord) -> bool {
    let reading = [
        Operation::Decrypt,
        Operation::AsymmetricDecrypt,
        Operation::Verify,
        Operation::VerifyMac,
    ];
    let call = Call {
        context: Some(&record.context),
        ..state.call(&record.principal, &record.authentication, &record.source)
    };
    let serves = |name| {
        let decisions = [State::decide_use, State::decide_vault_use];
        (decisions.iter()).any(|decide| {
            decide(
                state,
                &call,
                record.operation,
                Direction::Process,
                name,
                None,
            )
            .is_ok()
        })
    };
    reading.contains(&record.operation) && record.key.as_ref().is_some_and(|key| serves(&key.name))
}
