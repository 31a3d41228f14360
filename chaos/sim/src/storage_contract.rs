//! What every [`Storage`] of a repository must do: a folder, a bucket of a real store, and the simulated store. Each check panics at the first
//! broken promise, and uses names of its own. The program `storage-contract` runs them against any location.

#![allow(clippy::unwrap_used, reason = "panicking is how a suite reports")]

use conclave_backup::storage::{File, Hidden, Lock, Put, Site, Storage};
use std::io::{self, ErrorKind, Read as _, Write as _};

/// The name under which somebody must have begun an upload, for [`upload`].
pub const UPLOAD: &str = "upload-1.backup";
const LATE: &str = "late-1.backup";

/// What holds with and without versioning.
pub fn files(storage: &dyn Storage) {
    storage.create().unwrap();
    let site = storage.site().unwrap();
    storage.create().unwrap();
    assert_eq!(storage.site().unwrap(), site);

    let name = "files-1.backup";
    assert_eq!(listed(storage, name), None);
    assert_eq!(
        read(storage, name, None).unwrap_err().kind(),
        ErrorKind::NotFound
    );
    storage.delete(name).unwrap();
    put(storage, name, b"first", Put::New).unwrap();
    let first = assert_has(storage, name, b"first");

    // The same length, in the same second.
    put(storage, name, b"again", Put::Replace(&first)).unwrap();
    let second = assert_has(storage, name, b"again");
    assert_ne!(first, second);
    put(storage, name, b"stale", Put::Replace(&first)).expect_err("a stale etag replaces a file");
    assert_eq!(assert_has(storage, name, b"again"), second);

    let taken = put(storage, name, b"third", Put::New);
    assert_eq!(
        taken.is_ok(),
        matches!(site, Site::Bucket { .. }),
        "{taken:?}"
    );
    let last = assert_has(
        storage,
        name,
        if taken.is_ok() { b"third" } else { b"again" },
    );

    storage.delete(name).unwrap();
    assert_eq!(listed(storage, name), None);
    assert_eq!(
        read(storage, name, None).unwrap_err().kind(),
        ErrorKind::NotFound
    );
    put(storage, name, b"ghost", Put::Replace(&last)).expect_err("a deleted file comes back");
    assert_eq!(listed(storage, name), None);

    put(storage, "files-empty", b"", Put::New).unwrap();
    assert_has(storage, "files-empty", b"");
    put(storage, "files-1.records", b"records", Put::New).unwrap();
    assert!(listed(storage, "files-1.records").is_some());
    drafts(storage, &site);
}

/// For a folder, and a bucket without versioning.
pub fn no_versions(storage: &dyn Storage) {
    let name = "plain-1.backup";
    put(storage, name, b"first", Put::New).unwrap();
    replace(storage, name, b"second");
    assert_eq!(storage.list_hidden("plain-").unwrap(), []);
    storage.delete(name).unwrap();
    assert_eq!(storage.list_hidden("plain-").unwrap(), []);
}

/// For a bucket with versioning.
pub fn versions(storage: &dyn Storage) {
    let (name, other) = ("kept-1.backup", "other-1.backup");
    for name in [name, other] {
        put(storage, name, b"first", Put::New).unwrap();
        assert_eq!(storage.list_hidden(name).unwrap(), []);
        replace(storage, name, b"second");
    }
    replace(storage, name, b"third");
    assert_eq!(hidden_bytes(storage, "kept-"), [&b"first"[..], b"second"]);
    delete_all_hidden(storage, "kept-");
    assert_has(storage, name, b"third");

    storage.delete(name).unwrap();
    assert_eq!(hidden_bytes(storage, "kept-"), [b"third"]);
    delete_all_hidden(storage, "kept-");
    assert_eq!(listed(storage, name), None, "a deleted file is back");
    assert_eq!(hidden_bytes(storage, "other-"), [b"first"]);
}

/// Writes the file for [`after_versioning`], into a bucket that has no versioning yet.
pub fn before_versioning(storage: &dyn Storage) {
    put(storage, LATE, b"first", Put::New).unwrap();
    assert_eq!(storage.list_hidden("late-").unwrap(), []);
}

/// A file from before the versioning has no id of its own, and is kept all the same.
pub fn after_versioning(storage: &dyn Storage) {
    assert_has(storage, LATE, b"first");
    assert_eq!(storage.list_hidden("late-").unwrap(), []);
    replace(storage, LATE, b"second");
    assert_eq!(hidden_bytes(storage, "late-"), [b"first"]);
    delete_all_hidden(storage, "late-");
    assert_has(storage, LATE, b"second");
}

/// For a bucket with an unfinished upload of [`UPLOAD`].
pub fn upload(storage: &dyn Storage) {
    assert_eq!(listed(storage, UPLOAD), None);
    assert_eq!(storage.list_hidden("unrelated-").unwrap(), []);
    let hidden = storage.list_hidden("upload-").unwrap();
    let [found @ Hidden::Upload { name, begun, .. }] = &hidden[..] else {
        panic!("the store lists {hidden:?}");
    };
    assert!(name == UPLOAD && begun.0 > 0, "{found:?}");
    assert_eq!(storage.delete_hidden(found).unwrap(), None);
    assert_eq!(storage.list_hidden("upload-").unwrap(), []);
}

/// For a bucket whose Object Lock keeps each version for some time.
pub fn locks(storage: &dyn Storage) {
    let name = "locked-1.backup";
    put(storage, name, b"first", Put::New).unwrap();
    let written = listed(storage, name).unwrap().modified;
    replace(storage, name, b"second");
    let lock = storage.delete_hidden(&storage.list_hidden("locked-").unwrap()[0]);
    assert!(
        matches!(lock, Ok(Some(Lock::Until(end))) if end > written),
        "{lock:?}"
    );
    assert_eq!(hidden_bytes(storage, "locked-"), [b"first"]);
}

/// A draft either vanishes with its process, or is listed, so that an erasure finds it.
fn drafts(storage: &dyn Storage, site: &Site) {
    let count = || {
        let files = storage.list().unwrap();
        files
            .iter()
            .filter(|file| file.name.starts_with(".draft-"))
            .count()
    };
    assert_eq!(count(), 0, "a write has left its draft");
    let draft = storage.draft(".draft-").unwrap();
    assert_eq!(count(), usize::from(matches!(site, Site::Folder { .. })));
    drop(draft);
    assert_eq!(count(), 0);
}

fn put(storage: &dyn Storage, name: &str, bytes: &[u8], mode: Put<'_>) -> io::Result<()> {
    let mut draft = storage.draft(".draft-")?;
    draft.write_all(bytes)?;
    storage.put(name, draft, mode)
}

fn replace(storage: &dyn Storage, name: &str, bytes: &[u8]) {
    let (_, etag) = read(storage, name, None).unwrap();
    put(storage, name, bytes, Put::Replace(&etag)).unwrap();
}

fn read(storage: &dyn Storage, name: &str, version: Option<&str>) -> io::Result<(Vec<u8>, String)> {
    let ((mut file, etag), mut bytes) = (storage.get(name, version)?, Vec::new());
    file.read_to_end(&mut bytes)?;
    Ok((bytes, etag))
}

fn listed(storage: &dyn Storage, name: &str) -> Option<File> {
    let files = storage.list().unwrap();
    files.into_iter().find(|file| file.name == name)
}

/// Returns the etag, on which the list and a read must agree.
fn assert_has(storage: &dyn Storage, name: &str, bytes: &[u8]) -> String {
    let (file, (found, etag)) = (
        listed(storage, name).unwrap(),
        read(storage, name, None).unwrap(),
    );
    assert_eq!(found, bytes);
    assert_eq!((&file.etag, file.bytes), (&etag, bytes.len() as u64));
    assert!(!etag.is_empty() && file.modified.0 > 0, "{file:?}");
    etag
}

/// Sorted.
fn hidden_bytes(storage: &dyn Storage, prefix: &str) -> Vec<Vec<u8>> {
    let bytes_of = |hidden| match hidden {
        Hidden::Version { name, id } => read(storage, &name, Some(&id)).unwrap().0,
        Hidden::Upload { .. } => panic!("nobody has begun {hidden:?}"),
    };
    let hidden = storage.list_hidden(prefix).unwrap();
    let mut all: Vec<_> = hidden.into_iter().map(bytes_of).collect();
    all.sort();
    all
}

fn delete_all_hidden(storage: &dyn Storage, prefix: &str) {
    for hidden in storage.list_hidden(prefix).unwrap() {
        assert_eq!(storage.delete_hidden(&hidden).unwrap(), None);
        if let Hidden::Version { name, id } = &hidden {
            read(storage, name, Some(id)).expect_err("a deleted version can be read");
        }
    }
    assert_eq!(storage.list_hidden(prefix).unwrap(), []);
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_backup::storage::Location;

    #[test]
    fn a_folder_keeps_the_contract() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("backups");
        let storage = Location::parse(path.to_str().unwrap()).unwrap();
        let storage = storage.open().unwrap();
        assert_eq!(storage.site().unwrap_err().kind(), ErrorKind::NotFound);
        assert_eq!(storage.list().unwrap_err().kind(), ErrorKind::NotFound);
        files(&*storage);
        no_versions(&*storage);
    }
}
