//! No handover loses a key (P2, P8). Every version is under a KEK that the root key wraps, the custodians have all confirmed
//! their shares, and in the end only one KEK is left.

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_core::State;

fn problem(detail: String) -> Result<(), Violation> {
    Err(broken("keys_survive_handovers", "P2, P8", detail))
}

/// Checks the state that the committed log makes.
pub(crate) fn check(state: &State) -> Result<(), Violation> {
    let Some(custody) = state.custody() else {
        return Ok(());
    };
    let keks = [Some(&custody.wrapped.software_kek), custody.old_kek()];
    for key in state.keys().list("", None) {
        if let Some(missing) = custody.unconfirmed() {
            return problem(format!("keys depend on shares that {missing} may not have"));
        }
        let mut wrapped = key
            .versions
            .iter()
            .filter_map(|(_, it)| it.wrapped.as_ref());
        if let Some(lost) = wrapped.find(|it| keks.iter().flatten().all(|kek| kek.kek != it.kek)) {
            return problem(format!(
                "key {} is under KEK {}, which is gone",
                key.info.name, lost.kek
            ));
        }
    }
    Ok(())
}

/// Checks the state long after the last fault, if all members run.
pub(crate) fn check_ended(state: &State) -> Result<(), Violation> {
    let open = state.custodians().succession();
    match (&open.handover, &open.renewal) {
        (None, None) => Ok(()),
        (handover, renewal) => problem(format!(
            "still under way: {:?}, {renewal:?}",
            handover.as_ref().map(|it| it.kind)
        )),
    }
}
