//! One disk has no room for any write.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use conclave_env::StoreError;

#[derive(Default)]
pub(super) struct FullDisk;

impl Fault for FullDisk {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        injector.fail_a_disk(|path| StoreError::NoSpace { path });
    }
}
