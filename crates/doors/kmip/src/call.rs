//! One request on its way through the door, and its calls that read and write objects.

use crate::attribute::Attributes;
use crate::failure::{Failure, Reason, Result};
use crate::label::{self, Labels};
use crate::limits::{ATTEMPTS_MAX, NAME_BYTES_MAX, OBJECT_BYTES_MAX, WRAPPED_BYTES_MAX};
use crate::object::{self, Home, Object, Origin, timestamp};
use crate::spec::{Enumeration as _, ObjectType, State, Tag};
use crate::ttlv::{Item, Kind};
use crate::version::Version;
use conclave_door_kit::attempt::{self, Attempt, Use};
use conclave_door_kit::sieve::Sieve;
use conclave_door_kit::{Crypto, Keys, uuid};
use conclave_proto::v1::{self, DataKeyIntent};
use conclave_proto::{AuditOperation, Presented};
use futures::channel::oneshot;
use futures::future::Shared;
use tonic::{Code, Request, Status};
use zeroize::Zeroizing;

pub(crate) type Secret = Zeroizing<Vec<u8>>;

/// Counts against the caller until it is dropped.
pub type Memory = Box<dyn Send>;

/// Keeps a core busy, so the node decides when it runs.
pub type Work<'a> = Box<dyn FnOnce() + Send + 'a>;

/// What the door needs from the node, for one caller.
#[tonic::async_trait]
pub trait Node: Sync {
    fn crypto(&self) -> &Crypto;

    fn keys(&self) -> &Keys;

    /// In seconds since 1970.
    fn now(&self) -> i64;

    /// Fills with random bytes.
    fn fill(&self, bytes: &mut [u8]);

    /// Whether the node stops. It waits only a moment for requests under way.
    fn is_stopping(&self) -> bool;

    fn hold(&self, bytes: usize) -> std::result::Result<Memory, Status>;

    /// Lets an item of a batch begin before the earlier ones have ended. `None` if too many do so, or if the caller has a quota on the
    /// keyring: an item that is abandoned must not use it up.
    fn place_ahead(&self, keyring: &str) -> Option<Memory>;

    /// `ListDataKeys`, without the data keys that `sieve` has dealt with.
    async fn sift_data_keys(
        &self,
        request: Request<v1::ListDataKeysRequest>,
        sieve: &mut Sieve<'_>,
    ) -> std::result::Result<v1::ListDataKeysResponse, Status>;

    /// Records the refusal of a use that the door has announced, and has not called.
    async fn end_failed_attempt(&self, attempt: &Attempt) -> std::result::Result<(), Status>;

    /// Runs work that takes up to seconds, in a queue that quick work does not wait in.
    async fn run_slow(&self, work: Work<'_>) -> std::result::Result<(), Status>;

    /// Runs work that takes milliseconds, when it is the caller's turn.
    async fn run_quick(&self, work: Work<'_>) -> std::result::Result<(), Status>;
}

impl dyn Node + '_ {
    /// [`Node::run_slow`], for work with a result.
    pub(crate) async fn run_on_cpu_pool<T: Send>(
        &self,
        work: impl FnOnce() -> T + Send,
    ) -> std::result::Result<T, Status> {
        let mut result = None;
        self.run_slow(Box::new(|| result = Some(work()))).await?;
        Ok(result.expect("the node has run the work"))
    }

    /// [`Node::run_quick`], for work with a result.
    pub(crate) async fn compute<T: Send>(
        &self,
        work: impl FnOnce() -> T + Send,
    ) -> std::result::Result<T, Status> {
        let mut result = None;
        self.run_quick(Box::new(|| result = Some(work()))).await?;
        Ok(result.expect("the node has run the work"))
    }
}

#[derive(Clone)]
pub(crate) struct Call<'a> {
    pub(crate) node: &'a dyn Node,
    pub(crate) caller: &'a Presented,
    /// The key that wraps the caller's objects.
    pub(crate) wrapping_key: String,
    /// How the names of the keys begin that the caller sees as objects.
    pub(crate) folder: String,
    pub(crate) version: Version,
    /// The id of the object that the batch has made or found last.
    pub(crate) placeholder: Option<String>,
    /// For an item that runs ahead: ends when all earlier items have their answers, and the batch goes on.
    pub(crate) turn: Option<Shared<oneshot::Receiver<()>>>,
    /// An earlier item has read linearizably, and the batch has changed nothing since.
    pub(crate) has_caught_up: bool,
}

/// The material of a new data key.
#[derive(Clone, Copy)]
pub(crate) enum Material<'a> {
    Drawn { bytes: usize },
    Given(&'a [u8], Origin),
}

impl Material<'_> {
    /// Checks the length, too.
    fn origin(self) -> Result<Origin> {
        let Self::Given(bytes, origin) = self else {
            return Ok(Origin::Generated);
        };
        let max = if origin == Origin::Wrapped {
            WRAPPED_BYTES_MAX
        } else {
            OBJECT_BYTES_MAX
        };
        if !(1..=max).contains(&bytes.len()) {
            let why = format!(
                "an object has 1 to {max} bytes, and this object has {}",
                bytes.len()
            );
            return Err(Reason::InvalidField.because(why));
        }
        Ok(origin)
    }
}

/// Calls the node as the caller: `ask!(self.keys.get_key(GetKeyRequest { name }))`. The other fields have their defaults.
macro_rules! ask {
    ($call:ident.$service:ident.$method:ident($request:ident { $($field:ident $(: $value:expr)?),* $(,)? })) => {{
        let request = conclave_proto::v1::$request { $($field $(: $value)?,)* ..Default::default() };
        $call.node.$service().$method($call.caller.request(request)).await.map(tonic::Response::into_inner)
    }};
}
pub(crate) use ask;

impl<'a> Call<'a> {
    /// The principal's name says its keyring. If rules said it, another tenant could make a client store its keys with him.
    pub(crate) fn new(
        node: &'a dyn Node,
        caller: &'a Presented,
        principal: &str,
        version: Version,
    ) -> Self {
        let keyring = principal
            .split_once('.')
            .map_or(principal, |(keyring, _)| keyring);
        Self {
            node,
            caller,
            wrapping_key: format!("{keyring}/{}", conclave_proto::KMIP_KEY),
            folder: format!("{keyring}/kmip/"),
            version,
            placeholder: None,
            turn: None,
            has_caught_up: false,
        }
    }

    /// Call this before each change that a use makes: an earlier item may still fail, and stop the batch.
    pub(crate) async fn await_turn(&self) {
        if let Some(turn) = self.turn.clone() {
            let _dropped = turn.await;
        }
    }

    pub(crate) fn keyring(&self) -> &str {
        self.folder.split('/').next().unwrap_or_default()
    }

    /// The id in a field of the payload, or else the placeholder.
    pub(crate) fn id_in(&self, payload: Item<'_>, tag: Tag) -> Result<String> {
        match payload.get(tag) {
            Some(it) if it.kind() == Kind::TextString && it.bytes().len() <= NAME_BYTES_MAX => Ok(it.text().to_owned()),
            // In KMIP 2, this value names the placeholder.
            Some(it) if (it.kind(), it.number()) != (Kind::Enumeration, 1) => {
                Err(Reason::InvalidField.because(format!("{tag} must be a text of at most {NAME_BYTES_MAX} bytes")))
            }
            Some(_) | None => self.placeholder.clone().ok_or_else(|| {
                Reason::NotFound.because(format!("the request has no {tag}, and the batch has not made or found exactly one object"))
            }),
        }
    }

    pub(crate) async fn object_in(&self, payload: Item<'_>) -> Result<Object> {
        self.object(&self.id_in(payload, Tag::UniqueIdentifier)?)
            .await
    }

    pub(crate) async fn object(&self, id: &str) -> Result<Object> {
        if let Some(object) = self.find(id).await? {
            return Ok(object);
        }
        if !id.starts_with(&self.folder) {
            self.wrapping_key().await?;
        }
        Err(Reason::NotFound.because(format!(
            "there is no object {id:?} in {}",
            self.wrapping_key
        )))
    }

    /// Refuses an alias, because all objects would seem to be gone when it moves.
    pub(crate) async fn wrapping_key(&self) -> Result<v1::Key> {
        let name = &self.wrapping_key;
        let key = ask!(self.keys.get_key(GetKeyRequest {
            name: name.clone(),
            without_waiting: true
        }))?;
        if key.name != *name {
            return Err(Reason::General.because(format!(
                "{name} is an alias: an administrator must replace it with a key"
            )));
        }
        Ok(key)
    }

    pub(crate) async fn find(&self, id: &str) -> Result<Option<Object>> {
        if let Some(name) = id.strip_prefix(&self.folder) {
            return Ok(self.key(name).await?);
        }
        if let Some(data_key_id) = uuid::parse(id).map(Vec::from) {
            match self.data_key(data_key_id).await {
                Ok(it) if it.key == self.wrapping_key => {
                    return Ok(Object::of_data_key(it).filter(|it| it.id == id));
                }
                Err(it) if !matches!(it.code(), Code::NotFound | Code::PermissionDenied) => {
                    return Err(it.into());
                }
                // The caller may have imported another keyring's object, with its id.
                Ok(_) | Err(_) => {}
            }
        }
        self.labelled(format!("{}{id}", label::IMPORTED)).await
    }

    async fn data_key(&self, data_key_id: Vec<u8>) -> std::result::Result<v1::DataKey, Status> {
        // Only a linearizable read waits until the regions know that a data key ends.
        let ends = |life: &v1::DataKeyLife| life.deactivate_at.or(life.compromised_at).is_some();
        if self.has_caught_up {
            let request = self.caller.request(v1::GetDataKeyRequest {
                data_key_id: data_key_id.clone(),
                consistency: v1::ReadConsistency::Local.into(),
            });
            if let Ok(found) = self.node.keys().get_data_key(request).await
                && !found.get_ref().life.as_ref().is_some_and(ends)
            {
                return Ok(found.into_inner());
            }
        }
        ask!(self.keys.get_data_key(GetDataKeyRequest { data_key_id }))
    }

    /// The object that is a key with this `Name`.
    pub(crate) async fn key(&self, name: &str) -> std::result::Result<Option<Object>, Status> {
        let name = format!("{}{name}", self.folder);
        match ask!(self.keys.get_key(GetKeyRequest { name: name.clone() })) {
            // An alias can move, and must not lead a client to another key.
            Ok(it) => Ok(Object::of_key(it, &self.folder).filter(|it| it.id == name)),
            Err(status) if matches!(status.code(), Code::NotFound | Code::InvalidArgument) => {
                Ok(None)
            }
            Err(status) => Err(status),
        }
    }

    /// The same, but a key that the caller may not see counts as none.
    pub(crate) async fn visible_key(&self, name: &str) -> Result<Option<Object>> {
        match self.key(name).await {
            Err(status) if status.code() == Code::PermissionDenied => Ok(None),
            found => Ok(found?),
        }
    }

    pub(crate) async fn labelled(&self, unique_label: String) -> Result<Option<Object>> {
        let page = ask!(self.keys.list_data_keys(ListDataKeysRequest {
            key: self.wrapping_key.clone(),
            unique_label
        }))?;
        Ok(page.data_keys.into_iter().find_map(Object::of_data_key))
    }

    /// Like [`Self::object`], for a use. `of_key` is the node's operation if the object is a key. Any other object is a data key, which
    /// the door opens.
    pub(crate) async fn object_to_use(&self, id: &str, of_key: AuditOperation) -> Result<Object> {
        if id.starts_with(&self.folder) {
            attempt::announce(self.caller, Use::new(of_key, id));
            let object = self.object(id).await?;
            // A slow HSM would not finish many signatures within the deadline that they share.
            let is_in_hsm = matches!(
                object.home,
                Home::Key {
                    is_in_hsm: true,
                    ..
                }
            );
            if is_in_hsm && object.kind == ObjectType::PrivateKey {
                self.await_turn().await;
            }
            return Ok(object);
        }
        let opening = Use::new(AuditOperation::DecryptDataKey, &self.wrapping_key);
        attempt::announce(
            self.caller,
            Use {
                data_key: uuid::parse(id),
                ..opening
            },
        );
        let object = self.object(id).await?;
        // An imported object keeps its foreign id.
        if let Home::DataKey { id, .. } = &object.home {
            attempt::amend(self.caller, |coming| {
                coming.data_key = id[..].try_into().ok();
            });
        }
        Ok(object)
    }

    /// The audit log has this use before the door gets the material.
    pub(crate) async fn open(&self, object: &Object, intent: DataKeyIntent) -> Result<Secret> {
        let Home::DataKey { id, .. } = &object.home else {
            let why = format!("{} is a key that never leaves the cluster", object.id);
            return Err(Reason::NotExtractable.because(why));
        };
        let opened = ask!(self.crypto.decrypt_data_key(DecryptDataKeyRequest {
            data_key_id: id.clone(),
            intent: intent.into()
        }))?;
        Ok(Zeroizing::new(opened.plaintext))
    }

    /// Checks that no key has one of these names. The cluster itself checks the names of data keys.
    pub(crate) async fn check_names(&self, attributes: &Attributes) -> Result<()> {
        for name in attributes.names() {
            if self.visible_key(name).await?.is_some() {
                return Err(name_taken(name));
            }
        }
        Ok(())
    }

    /// Registers a new object, and returns its id.
    pub(crate) async fn keep(
        &self,
        kind: ObjectType,
        mut attributes: Attributes,
        material: Material<'_>,
    ) -> Result<String> {
        if attributes.take(Tag::Sensitive) == Some(1)
            || attributes.take(Tag::Extractable) == Some(0)
        {
            let why = "only Create and Create Key Pair take Extractable = false, or Sensitive = true without Extractable: leave \
                out both attributes, or use `conclave key import`";
            return Err(Reason::FeatureNotSupported.because(why));
        }
        let origin = material.origin()?;
        self.check_names(&attributes).await?;
        let operation = match material {
            Material::Drawn { .. } => AuditOperation::GenerateDataKey,
            Material::Given(..) => AuditOperation::RegisterDataKey,
        };
        let contexts = vec![object::context(kind, origin)];
        attempt::announce(
            self.caller,
            Use {
                contexts,
                ..Use::new(operation, &self.wrapping_key)
            },
        );
        self.wrapping_key().await?;
        let activate_at = attributes.take(Tag::ActivationDate);
        // The cluster's time can be a moment behind this node's clock.
        let by_date = activate_at
            .filter(|it| *it <= self.node.now())
            .map(|_| State::Active);
        let state = attributes.take(Tag::State).and_then(State::of).or(by_date);
        let life = Some(v1::DataKeyLife {
            activate_at: activate_at.map(timestamp),
            deactivate_at: attributes.take(Tag::DeactivationDate).map(timestamp),
            state: state.map_or(0, |it| object::key_state(it).into()),
            compromised_at: attributes.take(Tag::CompromiseDate).map(timestamp),
        });
        let imported = attributes
            .get(Tag::UniqueIdentifier)
            .map(|it| it.text().to_owned());
        let labels = label::of_new_object(attributes, origin.label());
        let (key, context) = (self.wrapping_key.clone(), object::context(kind, origin));
        let id = match material {
            Material::Drawn { bytes } => {
                let length = u32::try_from(bytes).unwrap_or(u32::MAX);
                let made = ask!(self.crypto.generate_data_key(GenerateDataKeyRequest {
                    key,
                    length,
                    context,
                    labels,
                    life,
                    register: true,
                    without_plaintext: true
                }));
                made?.data_key_id
            }
            Material::Given(bytes, _) => {
                let made = ask!(self.crypto.register_data_key(RegisterDataKeyRequest {
                    key,
                    context,
                    labels,
                    life,
                    plaintext: bytes.to_vec()
                }));
                // Below feature level 3 the node has a lower limit, and names its own field.
                let reworded = |it: Failure| {
                    it.reason
                        .because(it.message.replacen("plaintext", "object", 1))
                };
                made.map_err(Failure::from).map_err(reworded)?.data_key_id
            }
        };
        Ok(imported.unwrap_or_else(|| uuid::format(&id)))
    }

    /// Fails with [`Reason::Changed`] if a data key is no longer as the door has read it.
    pub(crate) async fn relabel(
        &self,
        object: &Object,
        set: Labels,
        remove: Vec<String>,
    ) -> Result<()> {
        let (set, remove) = label::with_room(&object.labels, set, remove);
        match &object.home {
            Home::DataKey { id, revision } => {
                ask!(self.keys.change_data_key(ChangeDataKeyRequest {
                    data_key_id: id.clone(),
                    expected_revision: *revision,
                    set,
                    remove
                }))?;
            }
            Home::Key { .. } => drop(ask!(self.keys.update_key_labels(UpdateKeyLabelsRequest {
                name: object.id.clone(),
                set,
                remove
            }))?),
        }
        Ok(())
    }

    /// Reads an object and changes it. Begins again if somebody else was faster.
    pub(crate) async fn change<T, F: Future<Output = Result<T>>>(
        &self,
        id: &str,
        change: impl Fn(Object) -> F,
    ) -> Result<T> {
        self.await_turn().await;
        for _ in 0..ATTEMPTS_MAX {
            match change(self.object(id).await?).await {
                Err(failure) if failure.reason == Reason::Changed => {}
                done => return done,
            }
        }
        Err(Reason::General.because(format!(
            "others keep changing object {id:?}, so nothing was done: try again"
        )))
    }
}

pub(crate) fn name_taken(name: &str) -> Failure {
    Reason::NameTaken.because(format!("another object has the name {name:?} already"))
}
