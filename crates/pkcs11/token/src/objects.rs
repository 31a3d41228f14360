//! [`Objects`]: finds the objects of a keyring, and gives them handles.

use crate::cluster::Cluster;
use crate::error::Result;
use crate::fork::{Mutex, new_handle};
use crate::limits::KEY_NAME_BYTES_MAX;
use crate::object::{Object, Template, value_in};
use cryptoki_sys::{self as ck, CK_OBJECT_CLASS, CK_OBJECT_HANDLE};
use std::collections::BTreeMap;

pub(crate) struct Objects {
    cluster: Cluster,
    handles: Mutex<Handles>,
}

/// An object keeps its handle until `C_Finalize`, and a handle never leads to another version.
#[derive(Default)]
struct Handles {
    by_id: BTreeMap<(Vec<u8>, CK_OBJECT_CLASS), CK_OBJECT_HANDLE>,
    objects: BTreeMap<CK_OBJECT_HANDLE, Object>,
}

impl Objects {
    pub(crate) fn new(cluster: Cluster) -> Self {
        let handles = Mutex::default();
        Self { cluster, handles }
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Asks the cluster each time, so it finds new keys at once.
    pub(crate) fn find(&self, keyring: &str, template: &Template<'_>) -> Result<Vec<Object>> {
        let label = value_in(template, ck::CKA_LABEL).unwrap_or_default();
        // The node refuses a prefix that is too long, or has other characters than a name has.
        let is_plain = |byte: &&u8| byte.is_ascii_alphanumeric() || b"-_./".contains(byte);
        let name = label.iter().take_while(is_plain).map(|it| char::from(*it));
        let prefix = keyring.chars().chain(['/']).chain(name);
        let prefix: String = prefix.take(KEY_NAME_BYTES_MAX).collect();
        let mut found = Vec::new();
        for key in self.cluster.keys(&prefix, "search by CKA_LABEL")? {
            for object in Object::all_of(&key) {
                if object.matches(template, &self.cluster)? && object.is_genuine(&self.cluster)? {
                    found.push(object);
                }
            }
        }
        Ok(found)
    }

    pub(crate) fn handle(&self, object: Object) -> CK_OBJECT_HANDLE {
        let mut handles = self.handles.lock();
        let id = (object.version.id.clone(), object.class.number());
        let handle = *handles.by_id.entry(id).or_insert_with(new_handle);
        handles.objects.insert(handle, object);
        handle
    }

    pub(crate) fn get(&self, keyring: &str, handle: CK_OBJECT_HANDLE) -> Option<Object> {
        let object = self.handles.lock().objects.get(&handle).cloned();
        object.filter(|it| it.version.keyring() == keyring)
    }

    pub(crate) fn forget(&self, handle: CK_OBJECT_HANDLE) {
        self.handles.lock().objects.remove(&handle);
    }
}
