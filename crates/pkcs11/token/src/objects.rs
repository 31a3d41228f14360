//! [`Objects`]: finds the objects of a keyring, and gives them handles.

use crate::certificate;
use crate::chains::Chains;
use crate::cluster::Cluster;
use crate::error::Result;
use crate::fork::{Mutex, new_handle};
use crate::limits::KEY_NAME_BYTES_MAX;
use crate::mechanism::Kind;
use crate::naming::{ID_LABEL, UNNAMED};
use crate::object::{Class, Object, Template, value_in};
use crate::program;
use conclave_client::{Client, v1};
use cryptoki_sys::{self as ck, CK_OBJECT_CLASS, CK_OBJECT_HANDLE, CK_SESSION_HANDLE};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) struct Objects {
    cluster: Cluster,
    handles: Mutex<Handles>,
    pub(crate) protection: v1::Protection,
    pub(crate) chains: Mutex<Chains>,
    /// The keys that end with a session, by name. Each has its session and its id.
    pub(crate) temporary: Mutex<BTreeMap<String, (CK_SESSION_HANDLE, String)>>,
}

/// An object keeps its handle until `C_Finalize`, and a handle never leads to another version.
#[derive(Default)]
struct Handles {
    by_id: BTreeMap<Identity, CK_OBJECT_HANDLE>,
    objects: BTreeMap<CK_OBJECT_HANDLE, Object>,
}

type Identity = (Vec<u8>, CK_OBJECT_CLASS, bool);

impl Objects {
    pub(crate) fn new(cluster: Cluster, protection: v1::Protection) -> Self {
        Self {
            cluster,
            handles: Mutex::default(),
            protection,
            chains: Mutex::default(),
            temporary: Mutex::default(),
        }
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Asks the cluster each time, so it finds new keys at once.
    pub(crate) fn find(&self, keyring: &str, template: &Template<'_>) -> Result<Vec<Object>> {
        let label = value_in(template, ck::CKA_LABEL).unwrap_or_default();
        // The node refuses a prefix that is too long, or has other characters than a name has.
        let is_plain = |byte: &&u8| byte.is_ascii_alphanumeric() || b"-_./".contains(byte);
        let name: String = label
            .iter()
            .take_while(is_plain)
            .map(|it| char::from(*it))
            .collect();
        let mut found = self.matching(self.keys(keyring, &name)?, template)?;
        if found.is_empty() && !name.is_empty() {
            found = self.matching(self.keys(keyring, UNNAMED)?, template)?;
        }
        let is_class = |name| [ck::CKA_CLASS, ck::CKA_TOKEN].contains(&name);
        if !template.is_empty() && template.iter().all(|it| is_class(it.0)) {
            // `ssh` would list an authority's public key as a key of the token. And Java would not store this authority for a second key.
            found.retain(|it| !matches!(it.class, Class::Authority(_)));
            let is_edwards = |it: &Object| {
                it.version.kind == Kind::Ed25519
                    && matches!(it.class, Class::Private | Class::Public)
            };
            if found.iter().any(is_edwards) && program::has_libp11() {
                found.retain(|it| !is_edwards(it));
            }
        }
        Ok(found)
    }

    /// The keys whose names begin with `name`.
    pub(crate) fn keys(&self, keyring: &str, name: &str) -> Result<Vec<v1::Key>> {
        let prefix = keyring.chars().chain(['/']).chain(name.chars());
        let prefix: String = prefix.take(KEY_NAME_BYTES_MAX).collect();
        self.cluster.keys(&prefix, "search by CKA_LABEL")
    }

    pub(crate) fn handle(&self, object: Object) -> CK_OBJECT_HANDLE {
        let mut handles = self.handles.lock();
        let handle = *handles
            .by_id
            .entry(identity(&object))
            .or_insert_with(new_handle);
        handles.objects.insert(handle, object);
        handle
    }

    /// Shows a new label or id through the handles that the program has.
    pub(crate) fn refresh(&self, key: &v1::Key) {
        let fresh = Object::all_of(key);
        for object in self.handles.lock().objects.values_mut() {
            if let Some(same) = fresh.iter().find(|it| it.version.id == object.version.id) {
                object.version = same.version.clone();
            }
        }
    }

    pub(crate) fn get(&self, keyring: &str, handle: CK_OBJECT_HANDLE) -> Option<Object> {
        let object = self.handles.lock().objects.get(&handle).cloned();
        object.filter(|it| it.version.keyring() == keyring)
    }

    pub(crate) fn forget(&self, handle: CK_OBJECT_HANDLE) {
        self.handles.lock().objects.remove(&handle);
    }

    /// Schedules the destruction of the temporary keys that are chosen by their name and session.
    pub(crate) fn discard(
        &self,
        is_chosen: impl Fn(&str, CK_SESSION_HANDLE) -> bool,
    ) -> Result<()> {
        let mut chosen = self.temporary.lock().clone();
        chosen.retain(|key, (session, _)| is_chosen(key, *session));
        let mut outcome = Ok(());
        for (name, (_, key_id)) in chosen {
            self.handles
                .lock()
                .objects
                .retain(|_, it| it.version.key_id() != key_id);
            // The key was in use a moment ago, which needs `force`.
            let request = v1::ScheduleKeyDestructionRequest {
                name: key_id,
                force: true,
                ..Default::default()
            };
            let destroy =
                async move |client: Client| client.schedule_key_destruction(request).await;
            let destroyed = self.cluster.call(destroy).map(drop);
            // If no node has answered, the end of the session or of the module tries again.
            if !destroyed
                .as_ref()
                .is_err_and(|it| it.code() == ck::CKR_DEVICE_ERROR)
            {
                self.temporary.lock().remove(&name);
            }
            outcome = outcome.and(destroyed);
        }
        outcome
    }

    fn matching(&self, keys: Vec<v1::Key>, template: &Template<'_>) -> Result<Vec<Object>> {
        let key_ids: BTreeSet<_> = keys.iter().map(|it| it.key_id.clone()).collect();
        let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
        for mut key in keys {
            // The permission `label` must not give a key the `CKA_ID` of another key's version.
            let chosen = key
                .labels
                .get(ID_LABEL)
                .and_then(|it| certificate::decode(it));
            if chosen.is_some_and(|id| {
                id.get(..key.key_id.len())
                    .is_some_and(|it| key_ids.contains(it))
            }) {
                key.labels.remove(ID_LABEL);
            }
            for object in Object::all_of(&key) {
                if object.matches(template, &self.cluster)?
                    && object.is_genuine(&self.cluster)?
                    && seen.insert(identity(&object))
                {
                    found.push(object);
                }
            }
        }
        Ok(found)
    }
}

/// An authority is one object, however many keys have it.
fn identity(object: &Object) -> Identity {
    let id = match &object.class {
        Class::Authority(der) => [
            object.version.keyring().as_bytes(),
            &certificate::fingerprint(der),
        ]
        .concat(),
        Class::Secret | Class::Private | Class::Public | Class::Certificate(_) => {
            object.version.id.clone()
        }
    };
    (id, object.class.number(), object.is_temporary)
}
