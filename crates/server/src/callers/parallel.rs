//! Runs long work on the cores, in turns with the cryptography of the keystore.

use crate::error::ServiceError;
use conclave_env::waiting::Asker;
pub(crate) use conclave_keystore::parallel::{block_in_place, turn_at_primes};

/// Does one piece of work that takes milliseconds.
pub(crate) async fn long<R>(asker: &Asker, work: impl FnOnce() -> R) -> Result<R, ServiceError> {
    Ok(conclave_keystore::parallel::long(asker, work).await?)
}
