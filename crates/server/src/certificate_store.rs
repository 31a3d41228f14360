//! What `conclave authority` leaves on a node, and what waits there for it (docs/adr/0055). The node only carries these things: the
//! authority verifies each request, and each principal verifies its certificate.

mod register;
mod successor;

pub(crate) use register::Held;

use crate::config::ManagedFiles;
use crate::error::ServiceError;
use crate::limits::{REQUESTS_EACH_INVITATION, REQUESTS_WAITING_MAX, SEEN_CERTIFICATES_MAX};
use conclave_core::{Authentication, PrincipalName, TimeMs};
use conclave_env::os::OsClock;
use conclave_env::{Clock as _, Remote, RemoteIdentity};
use conclave_pki::limits::REQUEST_BYTES_MAX;
use conclave_pki::{Certificate, files, pem};
use conclave_proto::v1 as wire;
use conclave_tls::{TlsFiles, TlsNetwork, invitation_of};
use parking_lot::Mutex;
use prost::Message as _;
use register::Register;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::sync::Arc;

pub struct CertificateStore {
    network: Arc<TlsNetwork>,
    /// For a node without a certificate: the files that it will run with. Its network shows the invitation meanwhile.
    first: Option<TlsFiles>,
    /// `None` without `tls.managed`. Held while the files change.
    managed: Mutex<Option<ManagedFiles>>,
    delivered: Mutex<Arc<Delivered>>,
    /// By their invitations, each with the time at which it expires.
    requests: Mutex<BTreeMap<String, (u64, Vec<Certificate>)>>,
    /// By their keys.
    seen: Mutex<BTreeMap<[u8; 32], Seen>>,
    register: Mutex<Arc<Register>>,
    proposals: Mutex<Vec<successor::Proposal>>,
    /// An authority that custodians have installed, and then the lost ones.
    recovered: Mutex<Vec<Certificate>>,
}

/// The last certificate with which somebody has connected.
#[derive(Clone)]
struct Seen {
    der: Vec<u8>,
    name: Option<PrincipalName>,
    ends: TimeMs,
}

#[derive(Default)]
struct Delivered {
    endorsements: Vec<Vec<u8>>,
    /// By their keys.
    waiting: BTreeMap<[u8; 32], Vec<u8>>,
    closed: BTreeMap<String, Vec<u8>>,
    unrecorded: Vec<Vec<u8>>,
}

impl CertificateStore {
    pub fn new(network: Arc<TlsNetwork>, managed: Option<ManagedFiles>) -> Self {
        // The authority brings all of this again with its next command.
        let kept = managed.as_ref().and_then(|it| fs::read(it.delivery()).ok());
        let kept = kept.and_then(|it| wire::InstallCertificatesRequest::decode(it.as_slice()).ok());
        let delivered = kept.map_or_default(Delivered::from);
        network.set_renewed(delivered.waiting.keys().copied().collect());
        let recovered = managed
            .as_ref()
            .and_then(|it| Certificate::read_all(&it.recovered()).ok());
        Self {
            network,
            first: None,
            register: Mutex::new(Arc::new(managed.as_ref().map_or_default(Register::read))),
            proposals: Mutex::default(),
            recovered: Mutex::new(recovered.unwrap_or_default()),
            managed: Mutex::new(managed),
            delivered: Mutex::new(Arc::new(delivered)),
            requests: Mutex::default(),
            seen: Mutex::default(),
        }
    }

    /// For a node that waits for its first certificate.
    pub fn before_first(
        network: Arc<TlsNetwork>,
        managed: ManagedFiles,
        files: TlsFiles,
        request: Certificate,
    ) -> Self {
        Self {
            first: Some(files),
            requests: Mutex::new([(String::new(), (u64::MAX, vec![request]))].into()),
            ..Self::new(network, Some(managed))
        }
    }

    /// For a reload. `commit` puts its files in place, and so may hide those that the authority has installed meanwhile.
    pub fn set_managed(&self, new: Option<ManagedFiles>, commit: impl FnOnce()) {
        let mut managed = self.managed.lock();
        commit();
        *managed = new;
        if let Some(managed) = &*managed {
            // If they cannot be used, the watcher of the files says so.
            drop(
                self.network
                    .use_files(&managed.applied_to(self.network.files())),
            );
        }
    }

    /// Fails if others would refuse this node at one of these addresses.
    pub(crate) fn check_addresses(&self, addresses: &[String]) -> Result<(), ServiceError> {
        self.network.check_addresses(addresses).map_err(refused)
    }

    /// Tells the authority later that this certificate is in use.
    pub(crate) fn note_connection(&self, remote: &Remote) {
        let (Some(Authentication::Certificate(key)), Some(own)) =
            (remote.authentication, remote.chain.first())
        else {
            return;
        };
        let mut seen = self.seen.lock();
        let has_room = seen.len() < SEEN_CERTIFICATES_MAX || seen.contains_key(&key);
        if has_room && invitation_of(&remote.identity).is_none() {
            let name = match &remote.identity {
                RemoteIdentity::Principal(name) => Some(name.clone()),
                RemoteIdentity::Node(_) | RemoteIdentity::Stranger(_) => None,
            };
            let (der, ends) = (own.clone(), remote.certified_until);
            seen.insert(key, Seen { der, name, ends });
        }
    }

    pub(crate) fn collect(
        &self,
        remote: &Remote,
        request: &[u8],
    ) -> Result<wire::CollectCertificateResponse, ServiceError> {
        let delivered = self.delivered.lock().clone();
        let key = match (invitation_of(&remote.identity), remote.authentication) {
            (Some(id), _) => self.take_request(id, remote, request, &delivered)?,
            (None, Some(Authentication::Certificate(key))) => Some(key),
            (None, _) => None,
        };
        Ok(wire::CollectCertificateResponse {
            certificate: key
                .and_then(|it| delivered.waiting.get(&it).cloned())
                .unwrap_or_default(),
            authorities: self.network.authorities(),
            endorsements: delivered.endorsements.clone(),
            recovered_authorities: self
                .recovered()
                .iter()
                .map(|it| it.der().to_vec())
                .collect(),
            members: Vec::new(),
        })
    }

    /// A certificate would not do as the proof: others may be able to get one with any name from an operator's own authority.
    pub(crate) fn check_is_authority(&self, remote: &Remote) -> Result<(), ServiceError> {
        let mut authorities = Certificate::parse_all(&self.network.authorities());
        // The thief of a lost key must not undo what the custodians have done.
        let recovered = self.recovered();
        authorities.retain(|it| recovered.iter().skip(1).all(|lost| lost != it));
        let is_its = |it: &Certificate| {
            remote.authentication == Some(Authentication::Certificate(it.key_id()))
        };
        authorities
            .iter()
            .any(is_its)
            .then_some(())
            .ok_or(ServiceError::Forbidden {
                action: "manage the certificates of a node",
                takes: "the key of an authority in tls.ca",
            })
    }

    /// Without what only a running node knows.
    pub(crate) fn inspect(&self) -> wire::NodeCertificates {
        let (now, mut requests) = (OsClock.now().0, self.requests.lock());
        requests.retain(|_, (until, _)| now <= *until);
        let requests = requests
            .values()
            .flat_map(|(_, all)| all)
            .map(|it| it.der().to_vec())
            .collect();
        let (authorities, revocation_lists) =
            (self.network.authorities(), self.network.revocation_lists());
        let own = Certificate::parse_all(&authorities);
        let seen = self.seen.lock().clone().into_iter();
        let seen = seen.filter(|(key, _)| own.iter().all(|it| it.key_id() != *key));
        let closed = self.delivered.lock().closed.clone().into_iter();
        let register = self.register.lock().clone();
        wire::NodeCertificates {
            issued: register.issued.iter().map(|it| it.der().to_vec()).collect(),
            notes: register.notes.clone(),
            closed_invitations: closed
                .map(|(id, request_digest)| wire::ClosedInvitation { id, request_digest })
                .collect(),
            certificate: if self.first.is_some() {
                Vec::new()
            } else {
                self.network.certificate()
            },
            requests,
            seen: seen.map(|(_, it)| it.der).collect(),
            authorities,
            revocation_lists,
            ..wire::NodeCertificates::default()
        }
    }

    pub(crate) fn network(&self) -> &TlsNetwork {
        &self.network
    }

    /// What the authority has last reported for the audit log. Blocks until an installation is complete.
    pub(crate) fn unrecorded(&self) -> Vec<Vec<u8>> {
        let _installing = self.managed.lock();
        self.delivered.lock().unrecorded.clone()
    }

    pub(crate) fn is_managed(&self) -> bool {
        self.managed.lock().is_some()
    }

    /// Tries the new files before they replace the old ones. Blocks.
    pub(crate) fn install(
        &self,
        new: wire::InstallCertificatesRequest,
    ) -> Result<(), ServiceError> {
        self.install_in(files_of(self.managed.lock().as_ref())?, new)
    }

    fn install_in(
        &self,
        managed: &ManagedFiles,
        new: wire::InstallCertificatesRequest,
    ) -> Result<(), ServiceError> {
        let present = self.first.clone().unwrap_or_else(|| self.network.files());
        let trial = managed.trial();
        drop(fs::remove_dir_all(trial.dir()));
        write(&trial, &new)?;
        let checked = self.check(&trial.applied_to(present.clone()));
        drop(fs::remove_dir_all(trial.dir()));
        checked?;
        files::replace(&managed.delivery(), new.encode_to_vec()).map_err(refused)?;
        write(managed, &new)?;
        if self.first.is_none() {
            self.network
                .use_files(&managed.applied_to(present))
                .map_err(refused)?;
        }
        let (authorities, is_renewed) = (new.authorities.len(), !new.certificate.is_empty());
        tracing::info!(
            authorities,
            is_renewed,
            "the authority has installed its files"
        );
        let delivered = Delivered::from(new);
        self.requests
            .lock()
            .retain(|id, _| !delivered.closed.contains_key(id));
        self.network
            .set_renewed(delivered.waiting.keys().copied().collect());
        *self.delivered.lock() = Arc::new(delivered);
        Ok(())
    }

    fn check(&self, files: &TlsFiles) -> Result<(), ServiceError> {
        if self.first.is_none() {
            return self.network.check_files(files).map_err(refused);
        }
        let network = TlsNetwork::open(files.clone()).map_err(refused)?;
        network.check_own_certificate().map_err(refused)
    }

    /// Returns the key of the request, once the authority has admitted it.
    fn take_request(
        &self,
        id: &str,
        remote: &Remote,
        request: &[u8],
        delivered: &Delivered,
    ) -> Result<Option<[u8; 32]>, ServiceError> {
        let request = Some(request)
            .filter(|it| it.len() <= REQUEST_BYTES_MAX)
            .and_then(Certificate::parse);
        let request = request.ok_or_else(|| {
            ServiceError::invalid("request", "must be a certificate of at most 2 KiB")
        })?;
        match delivered.closed.get(id) {
            Some(digest) if *digest == request.digest() => return Ok(Some(request.key_id())),
            Some(digest) if digest.is_empty() => {
                return Err(ServiceError::Invitation("was withdrawn"));
            }
            Some(_) => {
                return Err(ServiceError::Invitation(
                    "was used before, with another key. If this was not you, say so at once",
                ));
            }
            None => {}
        }
        let mut all = self.requests.lock();
        if all.len() >= REQUESTS_WAITING_MAX && !all.contains_key(id) {
            return Err(ServiceError::Overloaded {
                what: "requests that wait for the authority",
            });
        }
        let (_, own) = all
            .entry(id.to_owned())
            .or_insert((remote.certified_until.0, Vec::new()));
        if own.len() < REQUESTS_EACH_INVITATION
            && own.iter().all(|it| it.digest() != request.digest())
        {
            own.push(request);
        }
        Ok(None)
    }
}

impl From<wire::InstallCertificatesRequest> for Delivered {
    fn from(new: wire::InstallCertificatesRequest) -> Self {
        let waiting = Certificate::parse_all(&new.waiting).into_iter();
        Self {
            endorsements: new.endorsements,
            unrecorded: new.unrecorded,
            waiting: waiting.map(|it| (it.key_id(), it.der().to_vec())).collect(),
            closed: new
                .closed_invitations
                .into_iter()
                .map(|it| (it.id, it.request_digest))
                .collect(),
        }
    }
}

/// In this order, the node can start after each step.
fn write(to: &ManagedFiles, new: &wire::InstallCertificatesRequest) -> Result<(), ServiceError> {
    let own = Vec::from_iter(Some(new.certificate.clone()).filter(|it| !it.is_empty()));
    for (path, label, all) in [
        (to.crl(), "X509 CRL", &new.revocation_lists),
        (to.ca(), "CERTIFICATE", &new.authorities),
        (to.cert(), "CERTIFICATE", &own),
    ] {
        if !all.is_empty() {
            files::replace(
                &path,
                all.iter().map(|it| pem(label, it)).collect::<String>(),
            )
            .map_err(refused)?;
        }
    }
    Ok(())
}

fn files_of(managed: Option<&ManagedFiles>) -> Result<&ManagedFiles, ServiceError> {
    managed.ok_or_else(|| {
        refused("this node takes no files from the authority: set `managed = true` under [tls], and run `conclave cluster reload`")
    })
}

fn refused(why: impl Display) -> ServiceError {
    ServiceError::Settings(why.to_string())
}
