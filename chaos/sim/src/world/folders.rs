//! The folders of a cluster's people. The real procedures keep identities, shares and pins there, in real files.

use conclave_backup::Identity;
use conclave_core::{Custody, sha256};
use conclave_crypto::{ShareFile, decrypt_with, recipient_of, share};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Clones are the same folders.
#[derive(Clone)]
pub(crate) struct Folders {
    root: PathBuf,
    found: Arc<Mutex<Found>>,
}

/// A share file, and an identity file that opens it.
#[derive(Clone)]
pub(crate) struct Kept {
    pub(crate) share: PathBuf,
    pub(crate) identity: PathBuf,
    pub(crate) opened: Arc<ShareFile>,
}

#[derive(Default)]
struct Found {
    /// By the hashes of a share file and of an identity file. Decrypting is slow.
    tried: BTreeMap<[[u8; 32]; 2], Option<Arc<ShareFile>>>,
    /// A copy of each share that was ever found. No procedure knows this place.
    safe: Vec<Kept>,
}

impl Kept {
    pub(crate) fn is_of(&self, set: &[u8]) -> bool {
        self.opened.set.set_id.as_bytes() == set
    }
}

impl Folders {
    pub(crate) fn new(root: PathBuf) -> Self {
        fs::create_dir_all(root.join("safe")).expect("this process made the parent");
        let found = Arc::default();
        Self { root, found }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Returns a person's folder, which need not exist.
    pub(crate) fn of(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// Returns the shares that this person can open now, under whichever names. Copies each new one into the safe.
    pub(crate) fn shares(&self, name: &str) -> Vec<Kept> {
        let [shares, identities] = ["share", "identity"].map(|kind| read_all(&self.of(name), kind));
        let open = |(share, encrypted): &(PathBuf, Vec<u8>)| {
            identities.iter().find_map(|(identity, text)| {
                Some(Kept {
                    opened: self.open(encrypted, text)?,
                    share: share.clone(),
                    identity: identity.clone(),
                })
            })
        };
        shares.iter().filter_map(open).collect()
    }

    /// Returns the shares that anybody can open now.
    pub(crate) fn held(&self) -> Vec<Kept> {
        let entries = fs::read_dir(&self.root).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        let names: BTreeSet<_> = names.filter(|name| name != "safe").collect();
        names.iter().flat_map(|name| self.shares(name)).collect()
    }

    /// Returns all identities that have ever opened a share.
    pub(crate) fn identity_in_safe(&self) -> Identity {
        identity_of(&self.found.lock().safe)
    }

    pub(crate) fn share_of(&self, name: &str, set: &[u8]) -> Option<Kept> {
        self.shares(name).into_iter().find(|kept| kept.is_of(set))
    }

    /// Returns the person's identity file that has this recipient.
    pub(crate) fn identity_of(&self, name: &str, recipient: &str) -> Option<PathBuf> {
        let has_it = |text: &[u8]| {
            recipient_of(&String::from_utf8_lossy(text)).is_ok_and(|own| own == recipient)
        };
        let mut identities = read_all(&self.of(name), "identity").into_iter();
        identities
            .find(|(_, text)| has_it(text))
            .map(|(path, _)| path)
    }

    /// Returns the copies of the shares of this set, also of those that their custodians have discarded.
    pub(crate) fn in_safe(&self, set: &[u8]) -> Vec<Kept> {
        let found = self.found.lock();
        let of_set = found.safe.iter().filter(|kept| kept.is_of(set));
        of_set.cloned().collect()
    }

    /// Returns all shares that were ever found, and their root keys. No disk of a node may have them.
    pub(crate) fn secrets(&self) -> Vec<(&'static str, Vec<u8>)> {
        let found = self.found.lock();
        let mut sets: BTreeMap<_, Vec<&ShareFile>> = BTreeMap::new();
        for kept in &found.safe {
            sets.entry(kept.opened.set.set_id)
                .or_default()
                .push(&kept.opened);
        }
        let mut secrets = Vec::new();
        for files in sets.into_values() {
            let shares: Vec<_> = files.iter().map(|file| &file.share).collect();
            let set = &files[0].set;
            if let Some(enough) = shares.get(..usize::from(set.threshold)) {
                let root = share::combine(enough, set).expect("true shares rebuild the root key");
                secrets.push(("the root key", root.expose().to_vec()));
            }
            secrets.extend(
                shares
                    .iter()
                    .map(|share| ("a share", share.expose().to_vec())),
            );
        }
        secrets
    }

    fn open(&self, encrypted: &[u8], identity: &[u8]) -> Option<Arc<ShareFile>> {
        let Found { tried, safe } = &mut *self.found.lock();
        let decrypt = || {
            let text = decrypt_with(str::from_utf8(identity).ok()?, encrypted).ok()?;
            let opened = Arc::new(ShareFile::parse(text.expose()).ok()?);
            let copy = |kind: &str, bytes: &[u8]| {
                let path = self.root.join(format!("safe/{kind}-{}", safe.len()));
                fs::write(&path, bytes).expect("this process made the folder");
                path
            };
            let kept = Kept {
                share: copy("share", encrypted),
                identity: copy("identity", identity),
                opened: opened.clone(),
            };
            safe.push(kept);
            Some(opened)
        };
        let hashes = [encrypted, identity].map(sha256);
        tried.entry(hashes).or_insert_with(decrypt).clone()
    }
}

/// Returns the identities of all these shares together.
pub(crate) fn identity_of(shares: &[Kept]) -> Identity {
    let read = |kept: &Kept| fs::read_to_string(&kept.identity).ok();
    let texts: BTreeSet<_> = shares.iter().filter_map(read).collect();
    Identity::of(&Vec::from_iter(texts).join("\n")).unwrap_or_default()
}

/// Returns whether enough of these shares are of this custody.
pub(crate) fn unseal(shares: &[Kept], custody: &Custody) -> bool {
    let of_set = shares
        .iter()
        .filter(|kept| kept.is_of(custody.set.as_bytes()));
    let holders: BTreeSet<_> = of_set.map(|kept| &kept.opened.custodian).collect();
    holders.len() >= custody.threshold.into()
}

/// Reads the files whose names begin with `kind`, in the order of their names.
fn read_all(folder: &Path, kind: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(kind));
    let read = |entry: fs::DirEntry| Some((entry.path(), fs::read(entry.path()).ok()?));
    let mut files: Vec<_> = named.filter_map(read).collect();
    files.sort();
    files
}
