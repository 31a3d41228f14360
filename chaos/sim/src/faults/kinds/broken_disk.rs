//! Each write to one disk fails.

use crate::faults::Fault;
use crate::faults::injector::Injector;
use conclave_env::StoreError;

#[derive(Default)]
pub(super) struct BrokenDisk;

impl Fault for BrokenDisk {
    fn begin(&mut self, injector: &mut Injector<'_>) {
        injector.fail_a_disk(|path| StoreError::Io {
            path,
            detail: "input/output error".to_owned(),
        });
    }
}
