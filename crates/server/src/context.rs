//! The node as services, jobs and uses see it: its parts, and the ways to read and to write the replicated state.

mod credentials;
mod links;
mod notice_senders;
mod observing;
pub(crate) mod tombstones;
mod writes;

pub(crate) use links::{HomeLine, Links};
pub(crate) use notice_senders::NoticeSenders;

use crate::callers::{Caller, Optimistic, Party, Pool, Portion, Slot, Terms};
use crate::config::Config;
use crate::error::ServiceError;
use crate::host::Host;
use crate::limits::{DEADLINE_DEFAULT, LONG_INPUT_BYTES_MAX};
use crate::observer::Observer;
use crate::pipeline::{Refusals, UsePipeline};
use crate::replica::{Reads, ReplicaSlot};
use crate::seal::Seal;
use crate::telemetry::Telemetry;
use arc_swap::ArcSwap;
use conclave_core::members::Addresses;
use conclave_core::rules::Effect;
use conclave_core::{
    Authentication, CredentialId, Custody, Feature, Level, LogIndex, PrincipalName, Refusal, State,
};
use conclave_door_kit::WithoutWaiting;
use conclave_door_vault::LongInputs;
use conclave_env::{Env, Remote, RemoteIdentity, Turns};
use conclave_keystore::{Keystore, Unsealed};
use conclave_proto::ApiRequest;
use conclave_proto::v1::{ReadConsistency, SealState};
use conclave_raft::{Agreement, Replica};
use conclave_tls::invitation_of;
use futures::FutureExt as _;
use http::header::AUTHORIZATION;
use http::{Extensions, HeaderMap};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tonic::metadata::MetadataMap;

/// The reason that a node gives when it seals itself after a ceremony on another node.
pub(crate) const ROOT_KEY_REPLACED: &str = "the root key was replaced by another ceremony";

pub struct NodeContext {
    /// As at the start. [`Self::settings`] has what a reload can change.
    pub config: Config,
    pub(crate) settings: ArcSwap<Config>,
    pub(crate) host: OnceLock<Arc<dyn Host>>,
    pub(crate) port_orders: mpsc::Sender<PortOrder>,
    pub env: Env,
    pub(crate) keystore: Keystore,
    pub replica: ReplicaSlot,
    pub pipeline: UsePipeline,
    pub refusals: Refusals,
    pub seal: Seal,
    pub telemetry: Telemetry,
    pub started: Instant,
    pub(crate) stopping: watch::Receiver<bool>,
    /// Why this node is no member.
    pub(crate) dismissal: watch::Sender<Option<String>>,
    pub(crate) tls_checks: watch::Sender<TlsChecks>,
    pub(crate) reads: Reads,
    pub(crate) links: Links,
    pub(crate) observer: Observer,
    pub(crate) notice_senders: NoticeSenders,
    /// Counts each call from its headers to the last byte of its answer, even while nothing happens on it.
    pub(crate) open_calls: Pool,
    /// Places for calls that the node works on.
    pub(crate) calls: Pool,
    /// Places for each principal's uses on sessions.
    pub(crate) session_uses: Arc<Turns<PrincipalName>>,
    /// Places for refused uses on sessions: a refusal takes memory too, until its client reads it.
    pub(crate) session_refusals: Arc<Turns<PrincipalName>>,
    /// Bytes of large requests that are read at once.
    pub(crate) reading: Arc<Turns<PrincipalName>>,
    /// Items of batches that the node works on.
    pub(crate) items: crate::callers::Turns,
    /// Bytes for requests and unread answers.
    pub(crate) memory: Pool,
    /// Bytes of long bodies that doors work on. A body gets its turn only when it is whole, so no turn waits for the network.
    pub(crate) long_bodies: crate::callers::Turns,
    pub(crate) backups: crate::callers::Turns,
    pub(crate) log_readers: crate::callers::LogReaders,
    /// Calls of callers without a name, by their network. `true` for callers whose proof has ended: they must not hold up logins.
    pub(crate) strangers: Turns<(Option<IpAddr>, bool)>,
    /// The callers at the web port, by their addresses.
    pub(crate) bearers: Mutex<BTreeMap<String, Bearer>>,
}

/// See [`NodeContext::change_ports`].
pub(crate) struct PortOrder {
    pub(crate) config: Option<Arc<Config>>,
    pub(crate) moving_to: Option<Addresses>,
    pub(crate) done: oneshot::Sender<Result<(), String>>,
}

#[derive(Default)]
pub(crate) struct Bearer {
    /// One address can have a connection to each address of this node.
    pub(crate) connections: usize,
    pub(crate) shown: BTreeMap<CredentialId, Party>,
    pub(crate) certified: Option<Verified>,
}

/// A certificate that the node has verified at the web port.
pub(crate) struct Verified {
    /// Shared with the connection that has shown it.
    pub(crate) chain: Arc<[Vec<u8>]>,
    /// The settings that named the certificate. A reload replaces them.
    pub(crate) settings: Arc<Config>,
    pub(crate) party: Party,
    pub(crate) at: Instant,
}

/// The last results of a job, so that no caller can make the node verify certificates.
#[derive(Default)]
pub(crate) struct TlsChecks {
    pub(crate) is_own_broken: bool,
    /// By the certificates of a custodian: what they prove, or why this node would refuse them.
    pub(crate) custodians: BTreeMap<Vec<Vec<u8>>, Result<Authentication, String>>,
}

impl NodeContext {
    /// The configuration after the last reload.
    pub fn settings(&self) -> Arc<Config> {
        self.settings.load_full()
    }

    /// Opens the ports of another configuration, which then counts, or those of this node's next addresses. After an error, nothing has
    /// changed.
    pub async fn change_ports(
        &self,
        config: Option<Arc<Config>>,
        moving_to: Option<Addresses>,
    ) -> Result<(), String> {
        let (done, answer) = oneshot::channel();
        drop(
            self.port_orders
                .send(PortOrder {
                    config,
                    moving_to,
                    done,
                })
                .await,
        );
        answer
            .await
            .unwrap_or_else(|_| Err("the node stops".to_owned()))
    }

    pub(crate) fn host(&self) -> Result<&dyn Host, ServiceError> {
        let host = self.host.get().map(AsRef::as_ref);
        host.ok_or_else(|| ServiceError::Settings("this node has no files".to_owned()))
    }

    /// Finds out who calls, and takes a place for the call.
    pub fn admit<T: ApiRequest>(
        &self,
        request: &tonic::Request<T>,
    ) -> Result<Caller, ServiceError> {
        let request_id = request.get_ref().request_id();
        self.admit_call(request.extensions(), request.metadata(), request_id)
    }

    pub(crate) fn admit_call(
        &self,
        extensions: &Extensions,
        headers: &MetadataMap,
        request_id: &[u8],
    ) -> Result<Caller, ServiceError> {
        let party = self.party_of(extensions, headers)?;
        let mut caller = self.admit_one(&party, &Terms::of(headers, request_id))?;
        caller.optimistic = extensions.get().map(Optimistic::enter);
        caller.waits_for_regions = extensions.get::<WithoutWaiting>().is_none();
        caller.group = extensions.get().cloned();
        // Nodes of an older release could not open or verify the results.
        if extensions.get::<LongInputs>().is_some()
            && self.level().is_ok_and(|it| it.has(Feature::LongInputs))
        {
            caller.input_bytes_max = LONG_INPUT_BYTES_MAX;
        }
        Ok(caller)
    }

    pub(crate) fn party<T>(&self, request: &tonic::Request<T>) -> Result<Party, ServiceError> {
        self.party_of(request.extensions(), request.metadata())
    }

    fn party_of(
        &self,
        extensions: &Extensions,
        headers: &MetadataMap,
    ) -> Result<Party, ServiceError> {
        // A rule for `*` must not reach an invitation.
        if extensions
            .get()
            .is_some_and(|it: &Remote| invitation_of(&it.identity).is_some())
        {
            return Err(ServiceError::Forbidden {
                action: "make this call with an invitation",
                takes: "the certificate that `conclave enrol` gets",
            });
        }
        // Only the web port sets this, for a caller of a door.
        if let Some(party) = extensions.get::<Party>() {
            return Ok(party.clone());
        }
        self.party_at(extensions.get(), headers.as_ref())
    }

    /// Names the caller by the connection's certificate. If it has none, by the credential in the headers.
    pub(crate) fn party_at(
        &self,
        remote: Option<&Remote>,
        headers: &HeaderMap,
    ) -> Result<Party, ServiceError> {
        let nobody = || ServiceError::Forbidden {
            action: "call this service",
            takes: "a certificate of a principal",
        };
        let remote = remote.ok_or_else(nobody)?;
        let (principal, authentication) = match (&remote.identity, remote.authentication) {
            (RemoteIdentity::Principal(name), Some(it)) => (name.clone(), it),
            (RemoteIdentity::Stranger(_), _) => {
                let header = headers.get(AUTHORIZATION).and_then(|it| it.to_str().ok());
                let given = header.and_then(|it| it.split_once(' '));
                let given = given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
                let (_, given) = given.ok_or(ServiceError::NoCredential)?;
                return self.prove_bearer(given, &remote.address);
            }
            (RemoteIdentity::Node(_) | RemoteIdentity::Principal(_), _) => return Err(nobody()),
        };
        Ok(Party::new(
            principal,
            authentication,
            remote.address.clone(),
        ))
    }

    /// Like [`Self::admit`], for one of the requests on a session.
    pub(crate) fn admit_one(
        &self,
        party: &Party,
        terms: &Terms<'_>,
    ) -> Result<Caller, ServiceError> {
        let place = self.place(party.principal())?;
        Caller::new(party, terms, &self.env, place)
    }

    fn place(&self, principal: &PrincipalName) -> Result<Slot, ServiceError> {
        let place = self.calls.take(principal, 1);
        let place = place.ok_or(ServiceError::Overloaded {
            what: "calls of this caller under way",
        })?;
        Ok(Slot::new(place))
    }

    /// Counts a call as open as soon as its headers have come.
    pub(crate) fn open_call(&self, principal: &PrincipalName) -> Result<Portion, ServiceError> {
        let open = self.open_calls.take(principal, 1);
        open.ok_or(ServiceError::Overloaded {
            what: "open calls and sessions of this caller",
        })
    }

    /// Bytes of all requests under way and of all unread answers.
    pub fn request_bytes(&self) -> usize {
        self.memory.taken()
    }

    /// Takes memory for a request before it is read.
    pub(crate) fn memory(
        &self,
        principal: &PrincipalName,
        bytes: usize,
    ) -> Result<Portion, ServiceError> {
        let portion = self.memory.take(principal, bytes);
        portion.ok_or(ServiceError::Overloaded {
            what: "requests of this caller in memory",
        })
    }

    /// Makes sure that `held` has at least this many bytes. Never waits, so half-read requests cannot block each other.
    pub(crate) fn grow_memory(
        &self,
        principal: &PrincipalName,
        held: &mut Portion,
        bytes: usize,
    ) -> Result<(), ServiceError> {
        if bytes > held.amount() {
            held.join(self.memory(principal, bytes - held.amount())?);
        }
        Ok(())
    }

    /// Refuses a principal whom no rule allows anything, before the node reads the request.
    pub(crate) async fn check_role(&self, principal: &PrincipalName) -> Result<(), ServiceError> {
        let replica = self.replica.get()?;
        let holds_any = || {
            replica.with_state(|state| {
                let sides = state.access().of_home().into_iter().chain([state.access()]);
                sides
                    .flat_map(|it| it.of(principal))
                    .any(|it| it.effect == Effect::Allow)
            })
        };
        if holds_any() {
            return Ok(());
        }
        // There may be a rule that this node has not applied yet.
        self.catch_up(&replica, Instant::now() + DEADLINE_DEFAULT)
            .await?;
        if holds_any() {
            return Ok(());
        }
        Err(ServiceError::Forbidden {
            action: "send large requests",
            takes: "a rule that allows some act",
        })
    }

    /// Acquires an admission slot again, after the call released its own to wait.
    pub(crate) fn regain_slot(&self, caller: &Caller) -> Result<(), ServiceError> {
        if caller.place().is_none() {
            caller.regain_slot(self.place(&caller.principal)?);
        }
        Ok(())
    }

    /// The replica. If the caller wants a consistent read, first waits until the replica has applied all that was
    /// acknowledged before the call.
    pub async fn read(
        &self,
        caller: &Caller,
        consistency: ReadConsistency,
    ) -> Result<Replica, ServiceError> {
        let replica = self.replica.get()?;
        match consistency {
            ReadConsistency::Local => {}
            ReadConsistency::Linearizable => {
                self.catch_up(&replica, caller.deadline).await?;
            }
        }
        // Some reads need no rule.
        replica.with_state(|state| caller.reads(state).standing.check())?;
        replica.with_state(|state| self.check_any_lease(state, caller))?;
        Ok(replica)
    }

    /// How often this node has asked the leader for a read index since the start. Each costs a round of the quorum.
    pub fn read_indexes(&self) -> u64 {
        self.reads.asked()
    }

    /// Waits until this node has applied all that was acknowledged before the call. Fails with [`Refusal::NotFormed`]
    /// in the first moments of a cluster.
    pub async fn catch_up(
        &self,
        replica: &Replica,
        deadline: Instant,
    ) -> Result<LogIndex, ServiceError> {
        let index = self.reads.catch_up(deadline).boxed().await?;
        if replica.with_state(|state| state.cluster().is_none()) {
            return Err(ServiceError::Refused(Refusal::NotFormed));
        }
        Ok(index)
    }

    /// Waits until most nodes have confirmed that they have the same state as this node. A node uses no key on a state
    /// that is not confirmed (docs/adr/0022).
    pub(crate) async fn check_state(
        &self,
        replica: &Replica,
        deadline: Instant,
    ) -> Result<(), ServiceError> {
        match replica.agreed(deadline).await {
            Agreement::Confirmed => Ok(()),
            Agreement::Open(why) => Err(ServiceError::NoQuorum { why }),
            Agreement::Differs(fault) => Err(ServiceError::StateDiffers {
                node: self.config.node,
                fault,
            }),
        }
    }

    /// Why this node must never be unsealed again.
    pub(crate) fn why_keyless(&self) -> Option<&'static str> {
        let members = self.replica.any().map(|replica| replica.members());
        let seat = members
            .as_ref()
            .and_then(|it| it.seats().get(&self.config.node));
        if self.config.this_member().is_tiebreaker || seat.is_some_and(|it| it.member.is_tiebreaker)
        {
            return Some("the node is a tiebreaker");
        }
        seat?
            .is_on_its_way_out()
            .then_some("the node leaves the cluster")
    }

    pub(crate) fn check_takes_keys(&self) -> Result<(), ServiceError> {
        let node = self.config.node;
        self.why_keyless()
            .map_or(Ok(()), |why| Err(ServiceError::Keyless { node, why }))
    }

    /// The keys of this node. On a tiebreaker or a leaving node, the error says that the node is never unsealed.
    pub(crate) fn unsealed(&self) -> Result<Arc<Unsealed>, ServiceError> {
        self.seal.keys().or_else(|reason| {
            self.check_takes_keys()?;
            let node = self.config.node;
            Err(ServiceError::Sealed { node, reason })
        })
    }

    /// The level of the cluster, as far as this node knows.
    pub(crate) fn level(&self) -> Result<Level, ServiceError> {
        Ok(self.replica.get()?.with_state(State::level))
    }

    pub(crate) fn seal_state(&self, has_custody: bool) -> SealState {
        if self.seal.reason().is_some() && self.why_keyless().is_some() {
            return SealState::Keyless;
        }
        self.seal.state(has_custody)
    }

    /// The keys that sign roots of the audit log. A node signs only a log that most nodes have.
    pub(crate) async fn signer(
        &self,
        replica: &Replica,
        deadline: Instant,
    ) -> Result<Arc<Unsealed>, ServiceError> {
        let unsealed = self.unsealed()?;
        self.check_state(replica, deadline).await?;
        self.check_root_key(replica, &unsealed)?;
        Ok(unsealed)
    }

    /// Refuses the keys of a ceremony that was held again. It takes a moment until the node notices this and seals itself. Meanwhile
    /// all new material would look tampered with.
    pub(crate) fn check_root_key(
        &self,
        replica: &Replica,
        keys: &Unsealed,
    ) -> Result<(), ServiceError> {
        let first_set = replica.with_state(|state| state.custody().map(Custody::first_set));
        if first_set.is_some_and(|it| it != keys.set()) {
            return Err(self.root_key_replaced());
        }
        Ok(())
    }

    /// The error when this node still has an earlier root key or KEK.
    /// This node will seal itself, or take the new KEK, as soon as it notices.
    pub(crate) fn root_key_replaced(&self) -> ServiceError {
        ServiceError::Sealed {
            node: self.config.node,
            reason: "its root key or its KEK was replaced a moment ago".to_owned(),
        }
    }
}
