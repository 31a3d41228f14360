//! The functions of a [`Session`] that make, change and remove objects.

use super::Session;
use crate::certificate;
use crate::chains::Chains;
use crate::error::{Error, Result, ensure};
use crate::generation;
use crate::mechanism::Mechanism;
use crate::naming::ID_LABEL;
use crate::object::{Class, Object, Template, is_true, value_in};
use crate::value::number;
use crate::version::{Version, id_text};
use conclave_client::{Client, v1};
use cryptoki_sys::{self as ck, CK_OBJECT_HANDLE};

const INVALID: ck::CK_RV = ck::CKR_OBJECT_HANDLE_INVALID;

impl Session {
    /// Stores a certificate: beside the version that has its public key, or else beside the certificates that it has issued.
    pub fn create(&self, template: &Template<'_>) -> Result<CK_OBJECT_HANDLE> {
        ensure(self.may_write, ck::CKR_SESSION_READ_ONLY)?;
        let given = |name| value_in(template, name).ok_or(Error::Code(ck::CKR_TEMPLATE_INCOMPLETE));
        // Without CKA_TOKEN, the program wants an object that ends with the session.
        if given(ck::CKA_CLASS)? != number(ck::CKO_CERTIFICATE) || !is_true(template, ck::CKA_TOKEN)
        {
            return Err(inconsistent(
                "the module stores only certificates, with CKA_TOKEN. Generate a key in the token (keytool needs -providername), \
                 or import it with `conclave key import`",
            ));
        }
        let der = given(ck::CKA_VALUE)?;
        let (mut chains, mut key) = (self.objects.chains.lock(), None);
        match self.store(der, template, &mut chains, &mut key) {
            Ok(object) => Ok(self.objects.handle(object)),
            Err(error) => Err(chains.recover(error, key.as_deref(), self.objects.cluster())),
        }
    }

    pub fn destroy(&self, handle: CK_OBJECT_HANDLE) -> Result<()> {
        let (object, cluster) = (self.object(handle, INVALID)?, self.objects.cluster());
        ensure(
            self.may_write || object.is_temporary,
            ck::CKR_SESSION_READ_ONLY,
        )?;
        match &object.class {
            Class::Certificate(_) => self
                .objects
                .chains
                .lock()
                .remove(&object.version, cluster)?,
            Class::Authority(der) => {
                let keys = self.objects.keys(&self.keyring, "")?;
                self.objects
                    .chains
                    .lock()
                    .remove_authority(&keys, der, cluster)?;
            }
            Class::Private if object.is_temporary => {
                self.objects.discard(|key, _| key == object.version.key)?;
            }
            Class::Public if object.is_temporary => {}
            Class::Private | Class::Public | Class::Secret => {
                let problem =
                    "the module removes only certificates; `conclave key destroy` destroys keys";
                return Err(Error::explained(ck::CKR_ACTION_PROHIBITED, problem));
            }
        }
        self.objects.forget(handle);
        Ok(())
    }

    /// Returns the public key and the private key. A pair without `CKA_TOKEN` is in the cluster too, until the session ends.
    pub fn generate_pair(
        &self,
        mechanism: &Mechanism,
        public: &Template<'_>,
        private: &Template<'_>,
    ) -> Result<[CK_OBJECT_HANDLE; 2]> {
        let template = [private, public].concat();
        let is_temporary = !is_true(private, ck::CKA_TOKEN);
        ensure(self.may_write || is_temporary, ck::CKR_SESSION_READ_ONLY)?;
        let request =
            generation::request(&self.keyring, mechanism, &template, self.objects.protection)?;
        if let Some(id) = value_in(&template, ck::CKA_ID).filter(|it| !it.is_empty()) {
            self.check_free(id)?;
        }
        let key = self
            .objects
            .cluster()
            .call(async move |client: Client| client.create_key(request).await)?;
        if is_temporary {
            let key_id = id_text(&key.key_id);
            self.objects
                .temporary
                .lock()
                .insert(key.name.clone(), (self.handle, key_id));
        }
        let half = |class| {
            let object = half_of(&key, &class)?;
            Ok::<_, Error>(self.objects.handle(Object {
                is_temporary,
                ..object
            }))
        };
        Ok([half(Class::Public)?, half(Class::Private)?])
    }

    /// Only turns a key of a session into a key of the token. Java keeps a new pair in this way.
    pub fn copy(
        &self,
        handle: CK_OBJECT_HANDLE,
        template: &Template<'_>,
    ) -> Result<CK_OBJECT_HANDLE> {
        ensure(self.may_write, ck::CKR_SESSION_READ_ONLY)?;
        let object = self.object(handle, INVALID)?;
        ensure(
            object.is_temporary && is_true(template, ck::CKA_TOKEN),
            ck::CKR_ACTION_PROHIBITED,
        )?;
        let key = self.change(&object, template)?;
        self.objects.temporary.lock().remove(&key.name);
        Ok(self.objects.handle(half_of(&key, &object.class)?))
    }

    pub fn set_attributes(&self, handle: CK_OBJECT_HANDLE, template: &Template<'_>) -> Result<()> {
        let object = self.object(handle, INVALID)?;
        ensure(
            self.may_write || object.is_temporary,
            ck::CKR_SESSION_READ_ONLY,
        )?;
        // Java ends each renewal with this call.
        self.objects.chains.lock().end_renewal();
        if is_true(template, ck::CKA_TOKEN) && object.is_temporary {
            return Err(Error::Code(ck::CKR_ATTRIBUTE_READ_ONLY));
        }
        self.change(&object, template).map(drop)
    }

    /// Destroys the session's own keys.
    pub(crate) fn end(&self) -> Result<()> {
        self.objects.discard(|_, session| session == self.handle)
    }

    /// Sets `key` as soon as it is known where the certificate belongs.
    fn store(
        &self,
        der: &[u8],
        template: &Template<'_>,
        chains: &mut Chains,
        key: &mut Option<String>,
    ) -> Result<Object> {
        let cluster = self.objects.cluster();
        let given = |name| value_in(template, name).filter(|it| !it.is_empty());
        let (label, id) = (given(ck::CKA_LABEL), given(ck::CKA_ID));
        let class = number(ck::CKO_PUBLIC_KEY);
        let wanted = [
            (ck::CKA_CLASS, &class[..]),
            (ck::CKA_PUBLIC_KEY_INFO, certificate::public_key(der)?),
        ];
        // The label spares a search through the whole keyring.
        let named = label.map(|it| {
            self.objects
                .find(&self.keyring, &[(ck::CKA_LABEL, it), wanted[0], wanted[1]])
        });
        let owners = match named.transpose()? {
            Some(found) if !found.is_empty() => found,
            Some(_) | None => self.objects.find(&self.keyring, &wanted)?,
        };
        let fits = |it: &Version| {
            id.is_none_or(|id| it.accepts_id(id))
                && label.is_none_or(|label| it.is_unnamed() || it.answers_to(label, id.is_some()))
        };
        if let Some(owner) = owners.iter().find(|it| fits(&it.version)) {
            *key = Some(owner.version.key.clone());
            let mut owner = owner.clone();
            if let Some(label) = label.filter(|_| owner.version.is_unnamed()) {
                owner = half_of(
                    &self.change(&owner, &[(ck::CKA_LABEL, label)])?,
                    &owner.class,
                )?;
            }
            chains.store(&owner.version, der, cluster)?;
            let class = Class::Certificate(der.into());
            return Ok(Object { class, ..owner });
        }
        let mut keys = self.objects.keys(&self.keyring, "")?;
        keys.retain(|it| !Object::all_of(it).is_empty());
        let keys = chains.issued_by(der, keys);
        for it in &keys {
            *key = Some(it.name.clone());
            chains.store_authority(it, der, cluster)?;
        }
        let Some(holder) = keys.first() else {
            return Err(inconsistent(
                "no key with this label and id has the certificate's public key, and no stored certificate has it as the issuer: \
                 check the certificate, leave out the label and the id, and store a chain from the key to the root",
            ));
        };
        let class = Class::Authority(der.into());
        Ok(Object {
            class,
            ..half_of(holder, &Class::Public)?
        })
    }

    /// A key that came without a label can get its label and its id once. All other attributes must stay as they are.
    fn change(&self, object: &Object, template: &Template<'_>) -> Result<v1::Key> {
        let (version, cluster) = (&object.version, self.objects.cluster());
        let is_half = matches!(object.class, Class::Private | Class::Public);
        let (mut label, mut id) = (None, None);
        for &(name, value) in template {
            match name {
                ck::CKA_TOKEN if object.is_temporary => {}
                ck::CKA_ID if is_half && version.accepts_id(value) => {}
                ck::CKA_ID if is_half && version.can_choose_id() && !value.is_empty() => {
                    id = Some(value);
                }
                ck::CKA_LABEL if is_half && version.is_unnamed() => label = Some(value),
                _ if object
                    .attribute(name, cluster)?
                    .is_some_and(|it| it == value) => {}
                _ => return Err(Error::Code(ck::CKR_ATTRIBUTE_READ_ONLY)),
            }
        }
        if let Some(id) = id {
            self.check_free(id)?;
            cluster.relabel(v1::UpdateKeyLabelsRequest {
                name: version.key_id(),
                set: [(ID_LABEL.to_owned(), certificate::encode(id))].into(),
                ..Default::default()
            })?;
        }
        if let Some(label) = label {
            let request = v1::CreateAliasRequest {
                alias: generation::name_for(&self.keyring, label),
                key: version.key_id(),
                ..Default::default()
            };
            cluster.call(async move |client: Client| client.create_alias(request).await)?;
        }
        let key = cluster.key(&version.key_id())?;
        self.objects.refresh(&key);
        Ok(key)
    }

    /// Programs pair keys and certificates by their ids. Java takes its label as the id, so a label counts too.
    fn check_free(&self, id: &[u8]) -> Result<()> {
        for name in [ck::CKA_ID, ck::CKA_LABEL] {
            if let Some(other) = self.objects.find(&self.keyring, &[(name, id)])?.first() {
                let problem = format!(
                    "the key {} has this id or label already: choose another one",
                    other.version.key
                );
                return Err(Error::explained(ck::CKR_ATTRIBUTE_VALUE_INVALID, problem));
            }
        }
        Ok(())
    }
}

/// The public or the private key of the newest version.
fn half_of(key: &v1::Key, class: &Class) -> Result<Object> {
    let found = Object::all_of(key)
        .into_iter()
        .find(|it| it.class == *class);
    found.ok_or_else(|| {
        let problem = format!(
            "the key {} has no version in use: `conclave key get` says what it waits for",
            key.name
        );
        Error::explained(ck::CKR_FUNCTION_REJECTED, problem)
    })
}

fn inconsistent(problem: &str) -> Error {
    Error::explained(ck::CKR_TEMPLATE_INCONSISTENT, problem)
}
