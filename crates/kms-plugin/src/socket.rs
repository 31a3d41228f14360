//! The unix socket where the API server connects.

use crate::error::PluginError;
use rustix::fs::Mode;
use rustix::process::umask;
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::{fs, io};
use tokio::net::UnixListener;

/// Listens at `path`, for processes of the same user only. Replaces a socket that a dead process left.
pub(crate) fn listen(path: &Path) -> Result<UnixListener, PluginError> {
    let failed = |source| PluginError::Listen {
        path: path.to_owned(),
        source,
    };
    match fs::symlink_metadata(path) {
        Ok(found) if !found.file_type().is_socket() => {
            let path = path.to_owned();
            return Err(PluginError::NotASocket { path });
        }
        Ok(_) if UnixStream::connect(path).is_ok() => {
            let path = path.to_owned();
            return Err(PluginError::SocketInUse { path });
        }
        Ok(_) => fs::remove_file(path).map_err(failed)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(failed(error)),
    }
    // A later chmod would leave the socket open to others for a moment.
    let before = umask(Mode::RWXG | Mode::RWXO | Mode::XUSR);
    let listener = UnixListener::bind(path);
    umask(before);
    listener.map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;
    use tokio::sync::Mutex;

    /// `listen` changes the umask of all threads.
    static UMASK: Mutex<()> = Mutex::const_new(());

    #[tokio::test]
    async fn only_this_user_can_connect() {
        let _alone = UMASK.lock().await;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("kms.sock");
        let _listener = listen(&path).unwrap();
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[tokio::test]
    async fn a_dead_socket_is_replaced_and_a_live_one_is_not() {
        let _alone = UMASK.lock().await;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("kms.sock");
        drop(listen(&path).unwrap());
        assert!(path.exists());
        let _listener = listen(&path).unwrap();
        let again = listen(&path);
        assert!(matches!(again, Err(PluginError::SocketInUse { .. })));
    }

    #[tokio::test]
    async fn other_files_stay() {
        let _alone = UMASK.lock().await;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notes.txt");
        fs::write(&path, "x").unwrap();
        assert!(matches!(listen(&path), Err(PluginError::NotASocket { .. })));
        assert!(path.exists());
        let nowhere = listen(&dir.path().join("no/kms.sock"));
        assert!(matches!(nowhere, Err(PluginError::Listen { .. })));
    }
}
