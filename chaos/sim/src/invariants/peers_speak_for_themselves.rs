//! No node accepts a message in another node's name, or one that would stop it for good (P3).

use super::broken;
use crate::world::forgeries::Forgeries;
use conclave_checker::invariants::Violation;

pub(crate) fn check(forgeries: &Forgeries) -> Result<(), Violation> {
    forgeries.take_accepted().map_or(Ok(()), |forgery| {
        Err(broken("peers_speak_for_themselves", "P3", forgery))
    })
}
