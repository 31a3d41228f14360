//! A custodian's identity file. It holds an age identity: in clear, under a passphrase, or under a plugin for a hardware token. Shares are
//! always encrypted to that inner identity, so no node needs a plugin (docs/adr/0067).

mod plugin;

use crate::dialog::Dialog;
use crate::error::Error;
use crate::files;
use crate::limits::{SCRYPT_WORK_FACTOR, SCRYPT_WORK_FACTOR_MAX};

use age::armor::{ArmoredReader, ArmoredWriter, Format};
use age::{DecryptError, Decryptor, EncryptError, Encryptor, scrypt};

use conclave_crypto::{
    CryptoError, generate_identity, generate_post_quantum_identity, recipient_of,
};
use conclave_input::{Input, Kind};
use conclave_pki::fingerprint;
use conclave_pki::limits::PASSPHRASE_CHARS_MIN;
use plugin::Plugin;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The text of an identity file in clear.
pub(super) type Identity = Zeroizing<String>;

/// What protects a new identity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Lock {
    #[default]
    None,
    Passphrase,
    /// The file that has the identity of an age plugin.
    Plugin(PathBuf),
}

impl Lock {
    /// Returns the protection that this identity file has.
    pub(super) fn like(path: &Path) -> Self {
        let Ok(input) = Input::read(path, Kind::IDENTITY) else {
            return Self::None;
        };
        if input
            .age_identities()
            .is_ok_and(|named| Plugin::among(&named).is_some())
        {
            Self::Plugin(path.to_owned())
        } else if input.age_file().is_ok() {
            Self::Passphrase
        } else {
            Self::None
        }
    }

    /// Generates an identity. Returns the content of its file, and its recipient.
    pub async fn generate(
        &self,
        dialog: &dyn Dialog,
        post_quantum: bool,
    ) -> Result<(Zeroizing<Vec<u8>>, String), Error> {
        let (identity, recipient) = if post_quantum {
            generate_post_quantum_identity()
        } else {
            generate_identity()
        };
        let identity = Zeroizing::new(identity.expose().to_vec());
        let file = match self {
            Self::Plugin(path) => Plugin::read(path)?.lock(dialog, identity).await?.into(),
            Self::Passphrase => {
                let mut lock =
                    scrypt::Recipient::new(new_passphrase(dialog).await?.as_str().into());
                lock.set_work_factor(SCRYPT_WORK_FACTOR);
                let file = encrypt(&lock, &identity).expect("a passphrase encrypts anything");
                file.into()
            }
            Self::None => identity,
        };
        Ok((file, recipient))
    }
}

/// Makes the identity if there is none. Returns its recipient.
pub async fn own_identity(
    dialog: &dyn Dialog,
    path: &Path,
    post_quantum: bool,
    lock: &Lock,
) -> Result<String, Error> {
    if !path.exists() {
        let (file, recipient) = lock.generate(dialog, post_quantum).await?;
        files::replace(path, &file)?;
        return Ok(recipient);
    }
    if *lock != Lock::None && Input::read(path, Kind::IDENTITY)?.age_file().is_err() {
        return Err(Error::NothingDone {
            problem: format!("your identity in {} is not protected", path.display()),
            remedy: "before the ceremony, delete this file, and repeat the command. Later, encrypt the file with age (manual: Custodians)",
        });
    }
    let recipient = read_recipient(dialog, path).await?;
    if post_quantum && !is_post_quantum(&recipient) {
        return Err(Error::NothingDone {
            problem: format!("your identity in {} is classical", path.display()),
            remedy: "before the ceremony, delete this file, and repeat the command. Later, the file opens your share: get a new share by a handover (manual: Rekey)",
        });
    }
    Ok(recipient)
}

/// Opens an identity file, and returns its recipient.
pub async fn read_recipient(dialog: &dyn Dialog, path: &Path) -> Result<String, Error> {
    recipient_of(&read_identity(dialog, path).await?).map_err(wrong(path))
}

/// For `map_err` on the content of a share or of an identity.
pub(super) fn wrong(path: &Path) -> impl FnOnce(CryptoError) -> Error {
    let path = path.to_owned();
    move |source| Error::Custody { path, source }
}

/// Opens an identity file. Asks for the passphrase, or runs the plugin, if the file needs it.
pub(super) async fn read_identity(dialog: &dyn Dialog, path: &Path) -> Result<Identity, Error> {
    let input = Input::read(path, Kind::IDENTITY)?;
    let (named, encrypted) = (input.age_identities(), input.age_file().ok());
    let has_passphrase =
        |file: &[u8]| Decryptor::new(file).is_ok_and(|decryptor| decryptor.is_scrypt());
    match (named.as_ref().ok().and_then(Plugin::among), encrypted) {
        (Some(plugin), Some(encrypted)) => plugin.unlock(dialog, encrypted).await,
        (Some(_), None) => Err(Error::Locked {
            problem: format!("{} has only the identity of a plugin", path.display()),
            remedy: "make your identity with it: `conclave custody keygen --with-plugin FILE --out identity.txt`",
        }),
        (None, Some(encrypted)) if has_passphrase(&encrypted) => {
            unlock(dialog, path, &encrypted).await
        }
        (None, _) => named.map_err(Error::input("SHARE_UNREADABLE")),
    }
}

/// Returns the form of a recipient that people compare. Nobody can compare the 1,959 characters of a post-quantum recipient by voice.
pub fn shown(recipient: &str) -> String {
    if is_post_quantum(recipient) {
        format!(
            "age1pq1… (fingerprint {})",
            fingerprint(recipient.as_bytes())
        )
    } else {
        recipient.to_owned()
    }
}

/// Encrypts an identity. The result is armored.
fn encrypt(lock: &dyn age::Recipient, identity: &[u8]) -> Result<Vec<u8>, EncryptError> {
    let armor = ArmoredWriter::wrap_output(Vec::new(), Format::AsciiArmor)?;
    let mut out = Encryptor::with_recipients([lock].into_iter())?.wrap_output(armor)?;
    out.write_all(identity)?;
    Ok(out.finish()?.finish()?)
}

fn decrypt(key: &dyn age::Identity, file: &[u8]) -> Result<Identity, DecryptError> {
    // Large enough at once: growing would leave the identity behind in freed memory.
    let mut identity = Zeroizing::new(String::with_capacity(file.len()));
    let mut reader =
        Decryptor::new_buffered(ArmoredReader::new(file))?.decrypt([key].into_iter())?;
    reader.read_to_string(&mut identity)?;
    Ok(identity)
}

pub(super) fn is_post_quantum(recipient: &str) -> bool {
    recipient.starts_with("age1pq1")
}

/// Opens an identity with its passphrase. A given passphrase may be that of the certificate's key, so the terminal gets its turn after it.
async fn unlock(dialog: &dyn Dialog, path: &Path, encrypted: &[u8]) -> Result<Identity, Error> {
    let open = |passphrase: &str| {
        let mut key = scrypt::Identity::new(passphrase.into());
        key.set_max_work_factor(SCRYPT_WORK_FACTOR_MAX);
        decrypt(&key, encrypted)
    };
    let mut tried = conclave_input::passphrase()?.map(|given| open(&given));
    if tried.as_ref().is_none_or(Result::is_err) && dialog.can_ask() {
        let question = format!("The passphrase of {}:", path.display());
        tried = Some(open(&dialog.ask_secret(&question).await?));
    }
    let why = match tried {
        Some(Ok(identity)) => return Ok(identity),
        None => "needs a passphrase",
        Some(Err(DecryptError::DecryptionFailed)) => "does not open with this passphrase",
        Some(Err(DecryptError::ExcessiveWork { .. })) => "asks for more than 4 GiB of memory",
        Some(Err(_)) => "is damaged",
    };
    Err(Error::Locked {
        problem: format!("the identity in {} {why}", path.display()),
        remedy: "type its passphrase at a terminal, or name a file that has it with --passphrase-file. If the identity is damaged, use your copy",
    })
}

async fn new_passphrase(dialog: &dyn Dialog) -> Result<Zeroizing<String>, Error> {
    let passphrase = match conclave_input::passphrase()? {
        Some(given) => given,
        None if dialog.can_ask() => {
            dialog
                .choose_secret("Choose the passphrase of your new identity:")
                .await?
        }
        None => Zeroizing::default(),
    };
    if passphrase.chars().count() < PASSPHRASE_CHARS_MIN {
        return Err(Error::Usage {
            problem: format!(
                "the identity needs a passphrase of at least {PASSPHRASE_CHARS_MIN} characters"
            ),
            remedy: "type it at a terminal, or name a file that has it with --passphrase-file",
        });
    }
    Ok(passphrase)
}
