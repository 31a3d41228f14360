//! Exports to the bridge, which brings keys to clouds.

use conclave_core::clouds::CloudTarget;
use conclave_core::{Denial, KeyName, State};

/// An export to the bridge.
pub(crate) struct Delivery {
    pub(crate) target: KeyName,
    /// The target as it was when this node checked the wrapping key. `None` if the node did not get that far.
    pub(crate) checked: Option<CloudTarget>,
    pub(crate) verdict: Result<(), &'static str>,
}

impl Delivery {
    pub(super) fn check_trust(&self, state: &State) -> Result<(), Denial> {
        let is_current = state
            .clouds()
            .target(&self.target)
            .ok()
            .map(|it| &it.target)
            == self.checked.as_ref();
        let verdict = if is_current {
            self.verdict
        } else {
            Err("the target has just changed")
        };
        verdict.map_err(|why| Denial::Untrusted {
            target: self.target.clone(),
            why,
        })
    }
}
