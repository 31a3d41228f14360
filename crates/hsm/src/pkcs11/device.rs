//! A tested device: how the node's keys get into it, are found again, and are destroyed. One thread makes all these calls.

use super::dialect::Session;
use super::error::Fault;
use super::kek::{self, Place, Wraps};
use super::link::{self, Link, OWNER};
use super::objects::{self, Held};
use super::offers::{self, Offers};
use super::seal::{Cipher, SEAL, Sealed};
use super::table::{Entry, SecretsKek};
use super::{Residency, files, private, probe, transport};
use crate::kwp;
use conclave_env::limits::{KEK_BYTES, KEY_BYTES};
use conclave_env::{HsmError, HsmKey, HsmKeyKind};
use cryptoki::context::Function;
use cryptoki::error::Error;
use std::io;
use std::sync::{Arc, OnceLock};
use zeroize::Zeroizing;

pub(super) struct Device {
    pub(super) link: Arc<Link>,
    /// Empty until the device has answered.
    pub(super) tested: OnceLock<Tested>,
}

pub(super) struct Tested {
    /// `None` if the secrets KEK is a key in the device.
    pub(super) cipher: Option<Cipher>,
    pub(super) offers: Offers,
}

impl Device {
    /// Opens the sessions if they are lost. The first time, finds out what the device can do.
    pub(super) fn connect(&self) -> Result<&Tested, HsmError> {
        self.link.open()?;
        if let Some(tested) = self.tested.get() {
            return Ok(tested);
        }
        let link = &*self.link;
        let listed = offers::list(link)?;
        let dialect = link.attempt("wrap keys", |session| {
            probe::dialect(session, &link.config, &listed)
        })?;
        let dialect = dialect.map(|found| link.dialect.get_or_init(|| found));
        let cipher = match dialect {
            Ok(dialect) if dialect.gives_secrets => None,
            Ok(_) | Err(_) => Some(self.find_cipher()?),
        };
        let offers = match dialect {
            Ok(_) => Offers::find(link, &listed)?,
            Err(error) => Offers::without_key_wrap(link, &listed, &error)?,
        };
        Ok(self.tested.get_or_init(|| Tested { cipher, offers }))
    }

    fn find_cipher(&self) -> Result<Cipher, HsmError> {
        let label = self.link.config.owner.label("try");
        let found = self.link.attempt(SEAL, |session| {
            let sealed = Sealed::new(session, &label, false, &[7; KEY_BYTES])?;
            objects::destroy_labelled(session, &label).map(|()| sealed.cipher)
        });
        found?.map_err(|error| {
            if matches!(error, HsmError::Lost { .. }) {
                return error;
            }
            tracing::error!(%error, "no way to seal works on this HSM");
            let mechanism = "AES key wrap, AES-GCM, AES-CBC or RSA decryption";
            HsmError::Unsupported { mechanism }
        })
    }

    fn call<T>(
        &self,
        operation: &'static str,
        run: impl Fn(&Session) -> Result<T, Fault>,
    ) -> Result<T, HsmError> {
        self.link
            .call(OWNER, operation, [], |session, []| run(session))
    }

    fn add(&self, entry: Entry) -> HsmKey {
        self.link.table().add(entry)
    }

    fn is_resident(&self) -> bool {
        self.link.config.residency == Residency::Token
    }

    fn place<'a>(&'a self, name: &'a str) -> Place<'a> {
        Place {
            owner: &self.link.config.owner,
            name,
            on_token: self.is_resident(),
        }
    }

    fn seal_label(&self) -> String {
        self.link.config.owner.label("")
    }

    fn not_kept(&self, error: &io::Error) -> HsmError {
        let detail = format!("{}: {error}", self.link.config.sealed_kek.display());
        HsmError::Failed {
            operation: "keep the secrets KEK",
            detail,
        }
    }

    pub(super) fn import_secrets_kek(
        &self,
        name: &str,
        kek: &[u8; KEY_BYTES],
    ) -> Result<HsmKey, HsmError> {
        if self.connect()?.cipher.is_some() {
            return self.seal(name, kek);
        }
        self.call("import a KEK", |session| {
            kek::destroy_root_key_of_first_release(session, &self.link.config.owner)?;
            let object = self.place(name).import(session, Wraps::Secrets, kek)?;
            Ok(self.add(Entry::SecretsKek(SecretsKek::Key(object))))
        })
    }

    fn seal(&self, name: &str, kek: &[u8; KEY_BYTES]) -> Result<HsmKey, HsmError> {
        // The new seal key replaces the old one.
        self.link
            .table()
            .retain(|entry| !matches!(entry, Entry::SecretsKek(SecretsKek::Sealed(_))));
        self.call(SEAL, |session| {
            let sealed = Sealed::new(session, &self.seal_label(), self.is_resident(), kek)?;
            if self.is_resident() {
                let kept = files::replace(&self.link.config.sealed_kek, &sealed.to_text(name));
                kept.map_err(|error| self.not_kept(&error))?;
            }
            Ok(self.add(Entry::SecretsKek(SecretsKek::Sealed(Arc::new(sealed)))))
        })
    }

    pub(super) fn import_kek(&self, name: &str, kek: &[u8; KEK_BYTES]) -> Result<HsmKey, HsmError> {
        self.connect()?.offers.check_kept()?;
        self.call("import a KEK", |session| {
            Ok(self.add(Entry::Kek(self.place(name).import_kek(session, kek)?)))
        })
    }

    pub(super) fn find_secrets_kek(&self, name: &str) -> Result<Option<HsmKey>, HsmError> {
        self.find(|session| {
            let text =
                files::read(&self.link.config.sealed_kek).map_err(|error| self.not_kept(&error))?;
            let has_file = text.is_some();
            let sealed =
                Sealed::find(session, &self.seal_label(), name, &text.unwrap_or_default())?;
            let kek = match sealed {
                Some(sealed) => Some(SecretsKek::Sealed(Arc::new(sealed))),
                None if session.dialect.gives_secrets => self
                    .place(name)
                    .find(session, Wraps::Secrets)?
                    .map(SecretsKek::Key),
                None => {
                    let path = self.link.config.sealed_kek.display();
                    let why = if has_file {
                        "is damaged or old, or its wrapping key is gone"
                    } else {
                        "is missing"
                    };
                    tracing::warn!("{path} {why}: custodians must unseal this node");
                    None
                }
            };
            Ok(kek.map(Entry::SecretsKek))
        })
    }

    pub(super) fn find_kek(&self, name: &str) -> Result<Option<HsmKey>, HsmError> {
        self.find(|session| Ok(self.place(name).find_kek(session)?.map(Entry::Kek)))
    }

    fn find(
        &self,
        find: impl Fn(&Session) -> Result<Option<Entry>, Fault>,
    ) -> Result<Option<HsmKey>, HsmError> {
        if !self.is_resident() {
            return Ok(None);
        }
        self.connect()?;
        let found = self.call("find a KEK", |session| {
            Ok(find(session)?.map(|entry| self.add(entry)))
        })?;
        // A module that has lost its device may find nothing, and give no error.
        self.link.check_answers()?;
        Ok(found)
    }

    pub(super) fn unwrap(
        &self,
        under: HsmKey,
        wrapped: &Result<Vec<u8>, HsmError>,
        kind: HsmKeyKind,
    ) -> Result<HsmKey, HsmError> {
        let operation = "unwrap a key";
        self.link
            .call(OWNER, operation, [under], |session, [under]| {
                let (under, wrapped) = (
                    under.kek(kind, operation)?,
                    wrapped.as_ref().map_err(Clone::clone)?,
                );
                self.link.make_room(session)?;
                let object = if kind.is_pair() {
                    private::unwrap(session, under, wrapped, kind)?
                } else {
                    objects::unwrap(session, under, wrapped, kind)?
                };
                Ok(self.add(Entry::Key(Held { object, kind })))
            })
    }

    pub(super) fn destroy(&self, key: HsmKey) -> Result<(), HsmError> {
        // The handle is removed within the call, so that it cannot belong to an earlier session.
        let destroyed = self
            .link
            .call(OWNER, "destroy a key", [key], |session, [_]| {
                let entry = self.link.table().remove(key);
                entry.map_or(Ok(()), |entry| link::destroy(session, &entry))
            });
        destroyed.or_else(|error| {
            if error == HsmError::KeyGone {
                Ok(())
            } else {
                Err(error)
            }
        })
    }

    /// Destroys the node's KEKs on the token, and all keys of its sessions.
    pub(super) fn clear(&self) -> Result<(), HsmError> {
        let removed = files::remove(&self.link.config.sealed_kek);
        self.connect()?;
        let destroyed = self
            .link
            .call_keyless(OWNER, "destroy the KEKs", |session| {
                objects::destroy_labelled(session, &self.seal_label())?;
                match kek::destroy_all(session, &self.link.config.owner) {
                    // A device without key wrap may refuse the search for keys that it cannot have.
                    Err(Fault::Module(Error::Pkcs11(_, Function::FindObjectsInit)))
                        if self.link.dialect.get().is_none() =>
                    {
                        Ok(())
                    }
                    destroyed => destroyed,
                }
            });
        let destroyed = destroyed.and_then(|()| self.link.check_answers());
        let reopened = self.link.reopen();
        destroyed
            .and(reopened)
            .and(removed.map_err(|error| self.not_kept(&error)))
    }

    pub(super) fn check(&self, key: HsmKey) -> Result<(), HsmError> {
        // First, because the loss of the key is news even while the device is away.
        self.link.table().resolve([key])?;
        self.link.check_answers()?;
        self.link
            .call(OWNER, "find a key", [key], |session, [key]| {
                key.objects()
                    .into_iter()
                    .try_for_each(|object| objects::touch(session, object))
            })
    }

    pub(super) fn ping(&self) -> Result<(), HsmError> {
        self.connect()?;
        self.link.check_answers()
    }
}

impl SecretsKek {
    /// Unwraps a secret of the node, and reads it.
    pub(super) fn unwrap(
        &self,
        session: &Session,
        wrapped: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, Fault> {
        match self {
            Self::Key(kek) => objects::unwrap_secret(session, *kek, wrapped),
            Self::Sealed(sealed) => {
                let mut secret = Zeroizing::new(vec![0; KEY_BYTES]);
                kwp::unwrap(
                    &kwp::key(&sealed.open(session)?),
                    wrapped,
                    &mut secret,
                    "unwrap a secret",
                )?;
                Ok(secret)
            }
        }
    }

    /// Unwraps a secret of the node, and wraps it under both halves of a KEK.
    pub(super) fn rewrap(
        &self,
        session: &Session,
        wrapped: &[u8],
        under: kek::Kek,
    ) -> Result<Vec<u8>, Fault> {
        let template = objects::temporary_template(true);
        let key = match self {
            Self::Key(kek) => session.unwrap(*kek, wrapped, &template)?,
            Self::Sealed(_) => {
                transport::bring(session, &template, &self.unwrap(session, wrapped)?)?
            }
        };
        objects::with_temporary(session, key, || {
            Ok([
                session.wrap(under.secret_keys, key)?,
                session.wrap(under.private_keys, key)?,
            ]
            .concat())
        })
    }
}
