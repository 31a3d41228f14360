//! A key pair that lives for one test of the module.

use super::dialect::Session;
use super::error::Fault;
use super::kek::with_kek;
use super::objects::{self, Held};
use super::private;
use conclave_env::HsmKeyKind;
use conclave_env::hsm::WrappedPair;

/// Makes a pair, wraps and unwraps it, and runs something with it.
pub(super) fn with_pair(
    session: &Session,
    kind: HsmKeyKind,
    run: impl FnOnce(Held, &WrappedPair) -> Result<(), Fault>,
) -> Result<(), Fault> {
    with_kek(session, |kek| {
        let pair = private::generate_wrapped(session, kek.of(kind), kind)?;
        let object = private::unwrap(session, kek.of(kind), &pair.private, kind)?;
        objects::with_temporary(session, object, || run(Held { object, kind }, &pair))
    })
}
