//! Certificates, key and revocation lists. Loads them again when their files change.

use super::identity::Subject;
use super::tls::{Proof, Tls};
use crate::classical::Classical;
use crate::ending::EndWarning;
use crate::files::TlsFiles;
use crate::home::Home;
use crate::limits::CREDENTIALS_LOOK_INTERVAL;
use crate::lock_out::{Connected, check_own};
use crate::logins::Renewed;
use crate::proxy::Proxies;
use crate::site::Site;
use crate::tls_error::TlsError;
use conclave_env::RemoteIdentity;
use conclave_env::network::LoginAuthority;
use conclave_env::network::{Port, RefusedCertificates};
use conclave_types::ClusterId;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

pub(crate) struct Credentials {
    current: watch::Sender<Arc<Tls>>,
    /// Only one connection is checked at a time.
    turn: Semaphore,
    /// The cluster of certificates that name none. Without it, a node refuses them.
    pub(crate) default_cluster: OnceLock<ClusterId>,
    pub(crate) logins: Mutex<Option<LoginAuthority>>,
    pub(crate) renewed: Mutex<Renewed>,
    pub(crate) refused: OnceLock<RefusedCertificates>,
    /// For a node of a region.
    pub(crate) homes: Mutex<Vec<Arc<Home>>>,
    /// For a client that calls a region of its own cluster.
    pub(crate) region: OnceLock<ClusterId>,
    /// Where others call this node.
    pub(crate) addresses: Mutex<Vec<String>>,
    /// For listeners for browsers.
    pub(crate) site: Mutex<Option<Arc<Site>>>,
    pub(crate) proxies: Mutex<Proxies>,
    pub(crate) connected: Connected,
    /// The ports that take only the hybrid group.
    pub(crate) post_quantum: Mutex<Vec<Port>>,
    pub(crate) classical: Classical,
}

impl Credentials {
    pub(crate) fn load(files: &TlsFiles, may_have_ended: bool) -> Result<Arc<Self>, TlsError> {
        let tls = Tls::load_with(files, may_have_ended)?;
        Ok(Arc::new(Self {
            current: watch::Sender::new(Arc::new(tls)),
            turn: Semaphore::new(1),
            default_cluster: OnceLock::new(),
            logins: Mutex::default(),
            renewed: Mutex::default(),
            refused: OnceLock::new(),
            homes: Mutex::default(),
            region: OnceLock::new(),
            addresses: Mutex::default(),
            site: Mutex::default(),
            proxies: Mutex::default(),
            connected: Connected::default(),
            post_quantum: Mutex::default(),
            classical: Classical::default(),
        }))
    }

    pub(crate) fn current(&self) -> Arc<Tls> {
        self.current.borrow().clone()
    }

    pub(crate) fn replace(&self, tls: Tls) {
        self.current.send_replace(Arc::new(tls));
    }

    /// Does nothing if somebody has replaced `old` meanwhile.
    fn follow(&self, old: &Arc<Tls>, new: Tls) {
        self.current.send_if_modified(|current| {
            let is_old = Arc::ptr_eq(current, old);
            if is_old {
                *current = Arc::new(new);
            }
            is_old
        });
    }

    pub(crate) fn cluster_of(&self, subject: &Subject) -> Option<ClusterId> {
        subject.cluster.or(self.default_cluster.get().copied())
    }

    /// If one of two certificates names no cluster, a client leaves the decision to the node.
    pub(crate) fn is_same_cluster(&self, own: &Subject, other: &Subject) -> bool {
        match (self.cluster_of(own), self.cluster_of(other)) {
            (Some(ours), Some(theirs)) => ours == theirs || self.region.get() == Some(&theirs),
            (None, _) | (_, None) => matches!(own.identity, RemoteIdentity::Principal(_)),
        }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<Tls>> {
        self.current.subscribe()
    }

    /// Whether `tls` still accepts the other end of an open connection. A node may have thousands of connections, so
    /// the checks run one after another, in the background.
    pub(crate) async fn judge(
        &self,
        tls: &Arc<Tls>,
        proof: &Arc<Proof>,
    ) -> Result<(), rustls::Error> {
        let (tls, proof) = (tls.clone(), proof.clone());
        let _turn = self.turn.acquire().await;
        #[expect(clippy::disallowed_methods, reason = "verifies signatures")]
        let verdict = spawn_blocking(move || tls.judge(&proof)).await;
        verdict.expect("judging does not panic")
    }

    /// Checks the files for changes, again and again. While the new files cannot be used, the old credentials stay in use, and the
    /// log says so once. New revocation lists count even then.
    pub(crate) async fn watch(self: Arc<Self>) {
        let (mut complaint, mut warning) = (None, EndWarning::default());
        loop {
            warning.look_at(&self.current());
            sleep(CREDENTIALS_LOOK_INTERVAL).await;
            let old = self.current();
            if old.is_current() {
                continue;
            }
            match self.load_again(old.files.clone()).await {
                Ok(tls) => {
                    self.follow(&old, tls);
                    complaint = None;
                    tracing::info!(cert = %old.files.cert.display(), "certificates were reloaded");
                }
                Err(error) => {
                    if let Some(tls) = load_lists_again(old.clone()).await {
                        self.follow(&old, tls);
                        tracing::info!("authorities and revocation lists were checked again");
                    }
                    let error = error.to_string();
                    if complaint.as_ref() != Some(&error) {
                        tracing::error!(
                            error,
                            "the new certificates cannot be used: the earlier ones stay in use"
                        );
                        complaint = Some(error);
                    }
                }
            }
        }
    }

    async fn load_again(self: &Arc<Self>, files: TlsFiles) -> Result<Tls, TlsError> {
        let this = self.clone();
        #[expect(clippy::disallowed_methods, reason = "reads files")]
        let loaded = spawn_blocking(move || this.load_successor(&files));
        loaded.await.expect("loading does not panic")
    }

    /// Fails if these files cannot take the place of the present ones.
    pub(crate) fn load_successor(&self, files: &TlsFiles) -> Result<Tls, TlsError> {
        let (old, new) = (self.current(), Tls::load(files)?);
        self.check_successor(&new)?;
        let is_node = matches!(new.own.subject.identity, RemoteIdentity::Node(_));
        if is_node && new.trust.is_narrower_than(&old.trust) {
            self.connected.check(&new, files)?;
        }
        Ok(new)
    }

    pub(crate) fn check_successor(&self, new: &Tls) -> Result<(), TlsError> {
        let old = self.current();
        let (found, expected) = (&new.own.subject, &old.own.subject);
        if found.identity != expected.identity || !self.is_same_cluster(expected, found) {
            return Err(TlsError::Renamed {
                path: new.files.cert.clone(),
                found: found.to_string(),
                expected: expected.to_string(),
            });
        }
        if !matches!(found.identity, RemoteIdentity::Node(_)) {
            return Ok(());
        }
        // Files that are as bad as the old ones may still put off the end of a certificate.
        if self.check_own(&old).is_ok() {
            self.check_own(new)?;
        }
        Ok(())
    }

    pub(crate) fn check_own(&self, tls: &Tls) -> Result<(), TlsError> {
        let addresses = self.addresses.lock().clone();
        check_own(tls, &tls.files, &addresses)
    }
}

async fn load_lists_again(old: Arc<Tls>) -> Option<Tls> {
    #[expect(clippy::disallowed_methods, reason = "reads files")]
    let loaded = spawn_blocking(move || old.with_new_lists()).await;
    loaded.expect("loading does not panic")
}
