//! The changes that the last approval only permits. The requester then repeats the request (docs/adr/0068).

use crate::change::Change;
use crate::keys::ImportTarget;
use crate::material::Wrapped;
use crate::rules::Permission;

/// Material cannot wait, because its KEK may be replaced. Before a change of members or regions, a node checks who answers, and
/// this would be a day old.
pub(crate) fn must_be_repeated(change: &Change) -> bool {
    matches!(
        change.describe().act,
        Permission::ImportKey | Permission::ManageMembers
    )
}

/// The change as a proposal keeps it.
pub(crate) fn without_material(change: &Change) -> Change {
    let mut change = change.clone();
    if let Change::Import { material, .. } = &mut change {
        (material.wrapped, material.public) = (Wrapped::nothing(), None);
    }
    change
}

/// An import may come again through another job, and so with other wrapped bytes.
pub(crate) fn asks_the_same(proposed: &Change, asked: &Change) -> bool {
    if let (Some(proposed), Some(asked)) = (essence(proposed), essence(asked)) {
        return proposed == asked;
    }
    proposed == asked
}

/// The revision of the proposal stands for the key's id and for the number of the version.
fn essence(import: &Change) -> Option<(ImportTarget, [u8; 32])> {
    let Change::Import {
        target, material, ..
    } = import
    else {
        return None;
    };
    let mut target = target.clone();
    target.forget_proposer();
    Some((target, material.later.import?.fingerprint))
}
