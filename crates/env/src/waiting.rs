//! Turns with a deadline at limited resources of a node: its cores, the HSM, the log. [`crate::Turns`] says how principals share them.

use crate::Turn;
use conclave_types::PrincipalName;
use thiserror::Error;
use tokio::time::{Instant, timeout_at};

/// The deadline has passed before the turn came. The text says who came first.
#[derive(Clone, Copy, Debug, Error)]
#[error("{0}")]
pub struct TooLate(pub &'static str);

/// Who waits for a turn, and until when.
#[derive(Clone, Debug)]
pub struct Asker {
    /// `None`: the node itself.
    pub principal: Option<PrincipalName>,
    pub deadline: Instant,
}

/// The places at one resource.
#[derive(Debug)]
pub struct Turns {
    /// The error text for a caller whose turn comes too late.
    why: &'static str,
    places: crate::Turns<Option<PrincipalName>>,
}

impl Turns {
    /// `each` is the number of places for one principal, and `all` the number for all principals together.
    pub fn new(why: &'static str, each: usize, all: Option<usize>) -> Self {
        let places = crate::Turns::new(each, all);
        Self { why, places }
    }

    /// The number of places for one principal.
    pub fn each(&self) -> usize {
        self.places.each()
    }

    /// Waits until `places` places are free. If `places` is above the principal's limit, waits for the whole limit.
    pub async fn take(&self, asker: &Asker, places: usize) -> Result<Turn, TooLate> {
        let turn = self.places.take(asker.principal.clone(), places);
        let turn = timeout_at(asker.deadline, turn).await;
        turn.map_err(|_| TooLate(self.why))
    }
}
