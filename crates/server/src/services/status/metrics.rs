//! A node's answers to a monitoring system: its metrics, and whether it is ready. docs/operate/monitoring.md lists the metrics.

use super::endings::largest_groups;
use super::room::GROWING;
use crate::context::NodeContext;
use crate::limits::{ENDING_GROUPS_MAX, RECORDS_WAITING_MAX};
use crate::services::custody::backups::BACKUP_FAULTS;
use conclave_core::State;
use conclave_env::CredentialKind;
use conclave_env::network::Port;
use conclave_proto::v1::{
    GetRegionsResponse, NodeStatus, PairState, RaftRole, Recovery, RegionState, SealState,
    SharedKeyring, SharedKeyringState,
};
use conclave_raft::{Agreement, Replica};
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{EncodeCounterValue, EncodeGaugeValue};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use prost_types::Timestamp;
use std::fmt::Debug;

impl NodeContext {
    /// Why a balancer should send callers to another node, or to another site.
    pub fn why_not_serving(&self) -> Option<&'static str> {
        self.why_not_ready().or_else(|| {
            let replica = self.replica.any()?;
            replica.with_state(|state| self.why_no_lease(state))
        })
    }

    /// Why this node can use no shared keyring. It still serves its cluster's own keyrings, and its operators.
    pub(crate) fn why_no_lease(&self, state: &State) -> Option<&'static str> {
        let regions = state.regions();
        if regions.fence().is_some() {
            return Some("the cluster is fenced: another site has taken over");
        }
        let home = regions.home()?;
        (!home.has_taken_over && !home.keyrings.is_empty() && !self.has_any_lease(home))
            .then_some("the node has no lease from home")
    }

    /// Why clients should call another node of this cluster.
    pub fn why_not_ready(&self) -> Option<&'static str> {
        let Ok(replica) = self.replica.get() else {
            return Some("the node's storage has failed");
        };
        [
            (*self.stopping.borrow(), "the node stops"),
            (
                self.tls_checks.borrow().is_own_broken,
                "the node cannot complete a TLS handshake",
            ),
            (self.seal.reason().is_some(), "the node is sealed"),
            (!replica.is_led(), "the node has no leader"),
            (
                replica.agreement() != Agreement::Confirmed,
                "the other nodes have not confirmed this node's state",
            ),
        ]
        .into_iter()
        .find_map(|(is_so, why)| is_so.then_some(why))
    }

    /// The text for a scrape.
    pub fn metrics(&self) -> String {
        let ids = [
            ("cluster_id", self.config.cluster.to_string()),
            ("node_id", self.config.node.to_string()),
        ];
        let labels = ids
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()));
        let mut scrape = Scrape(Registry::with_prefix_and_labels("conclave", labels));
        let (status, replica) = (self.status(), self.replica.get().ok());
        self.telemetry.counters.register(&mut scrape.0);
        scrape.condition(self, &status);
        scrape.machine(self, &status);
        if let Some(recovery) = &status.recovery {
            scrape.recovery(self, recovery);
        }
        if let Some(replica) = &replica {
            scrape.raft(replica, &status);
            scrape.audit(self, replica, &status);
            scrape.limits(self, replica);
            replica.with_state(|state| scrape.endings(self, state));
            let regions = replica.with_state(|state| self.regions(state));
            scrape.regions(&regions);
            scrape.renewals(self, &regions, &status);
            scrape.pair(&regions);
        }
        let mut text = String::new();
        encode(&mut text, &scrape.0).expect("a string takes all");
        text
    }
}

struct Scrape(Registry);

#[rustfmt::skip]
impl Scrape {
    fn condition(&mut self, context: &NodeContext, status: &NodeStatus) {
        // A gauge, because many tools cannot read the type `info`.
        self.gauges("build_info", "The version of the node", "version", [(&status.version, 1)]);
        self.gauge("uptime_seconds", "Time since the node started", status.uptime_ms / 1_000);
        self.flag("ready", "1 if the node can use keys", status.not_ready.is_empty());
        let all = [SealState::Uninitialized, SealState::Sealed, SealState::Unsealed, SealState::Keyless];
        let name = |it: SealState| it.as_str_name().trim_start_matches("SEAL_STATE_").to_lowercase();
        self.gauges("seal", "1 for the node's state", "state", all.map(|it| (name(it), (it == status.seal()).into())));
        let faults = [
            ("storage", !status.storage_fault.is_empty() || !status.audit_log_fault.is_empty()),
            ("clock", !status.clock_fault.is_empty()),
            ("state", !status.state_fault.is_empty()),
            ("version", !status.level_fault.is_empty()),
            ("time", status.recorded_ahead_ms > 0),
            ("tls", context.tls_checks.borrow().is_own_broken),
            ("custody", !status.custody_warning.is_empty()),
        ];
        self.gauges("fault", "1 if `conclave status` warns of this", "kind", faults.map(|(kind, is_so)| (kind, is_so.into())));
        self.counter("connections_refused", "Connections that were refused or ended", status.refused_connections_total);
        let (classical, by_port) = (context.env.network.classical_connections().totals, Family::<_, Counter>::default());
        for port in Port::ALL {
            by_port.get_or_create(&[("port", port.as_str())]).inc_by(classical.get(&port).copied().unwrap_or_default());
        }
        self.0.register("connections_classical", "Connections without a post-quantum key exchange", by_port);
        let (credentials, now) = (context.env.network.credentials(), context.env.clock.now());
        let kinds = [("node", CredentialKind::Certificate), ("authority", CredentialKind::Authority), ("console", CredentialKind::Console), ("crl", CredentialKind::RevocationList)];
        let left = kinds.into_iter().filter_map(|(name, kind)| {
            let ends = credentials.iter().filter(|it| it.kind == kind).map(|it| it.ends).min()?;
            Some((name, (signed(ends.0) - signed(now.0)) / 1_000))
        });
        self.gauges("certificate_left_seconds", "Time until the first certificate or list of this kind ends", "kind", left);
        // Reversed, so that the earliest end of a name is written last.
        let ending = context.ending_certificates(|_| true).into_iter().rev();
        let left = ending.map(|it| (it.principal, it.ends_at.unwrap_or_default().seconds - signed(now.0) / 1_000));
        self.gauges("principal_certificate_left_seconds", "Time until a principal's certificate ends, in its last 30 days", "principal", left);
        if let Some(traces) = &context.telemetry.traces {
            self.counter("traces_skipped", "Sampled calls beyond traces.per_second_max", traces.skipped());
        }
    }

    fn recovery(&mut self, context: &NodeContext, recovery: &Recovery) {
        let now = signed(context.env.clock.now().0 / 1_000);
        let age = recovery.backup_at.map_or(f64::INFINITY, |at| f64::from(u32::try_from((now - at.seconds).max(0)).unwrap_or(u32::MAX)));
        self.gauge("backup_age_seconds", "Age of the newest confirmed backup; infinite if there is none", age);
        self.gauge("backup_missing_versions", "Key versions that this backup lacks", recovery.versions_without_backup);
        self.gauge("backup_missing_data_keys", "Registered data keys that this backup lacks", recovery.data_keys_without_backup);
        let faults = BACKUP_FAULTS.map(|kind| (kind, recovery.backup_faults.iter().any(|it| it == kind).into()));
        self.gauges("backup_fault", "1 if `conclave status` warns of this", "kind", faults);
        let counts = [("needed", Some(recovery.custodians_needed)), ("able", recovery.custodians_able)];
        let counts = counts.into_iter().filter_map(|(kind, count)| Some((kind, count?.into())));
        self.gauges("custodians", "Custodians who are needed to unseal a node, and who could connect today", "kind", counts);
        self.gauge("raft_voters", "Members with a vote", i64::from(recovery.voters));
    }

    fn machine(&mut self, context: &NodeContext, status: &NodeStatus) {
        self.gauge("disk_free_bytes", "Free bytes of the disk with the node's data", status.disk_free_bytes);
        self.gauge("disk_bytes", "Size of this disk", status.disk_bytes);
        let hsm = context.env.hsm.usage();
        self.counter("hsm_calls", "Calls to the PKCS#11 module", hsm.calls);
        self.counter("hsm_errors", "Calls that the module failed, without those with wrong input", hsm.errors);
        self.counter("hsm_busy_seconds", "Time of all calls in the module", hsm.busy.as_secs_f64());
        self.gauge("hsm_waiting", "Calls that wait for the module", hsm.waiting);
    }

    fn raft(&mut self, replica: &Replica, status: &NodeStatus) {
        self.flag("raft_leader", "1 if this node leads with a quorum", status.role() == RaftRole::Leader && status.led);
        self.gauge("raft_term", "The term, which each election raises", status.term);
        let indexes = [
            ("last", status.last_log_index),
            ("committed", status.committed_index),
            ("applied", status.applied_index),
            ("snapshot", status.snapshot_index),
            ("purged", status.purged_index),
        ];
        self.gauges("raft_index", "Places in the Raft log", "kind", indexes.map(|(kind, it)| (kind, signed(it))));
        let followers = replica.followers();
        let lags = followers.iter().map(|it| (it.node, signed(it.lag)));
        self.gauges("raft_lag_entries", "On the leader: entries that a follower has not confirmed", "follower", lags);
        if status.role() == RaftRole::Leader {
            let voters = replica.members().those(|seat| seat.votes);
            let others = followers.iter().filter(|it| it.answers && voters.contains(&it.node)).count();
            let spare = signed(others) - signed(voters.len() / 2);
            self.gauge("raft_spare_voters", "On the leader: voters that can fail before the quorum is lost", spare);
        }
        let (waits, waited) = replica.log_waits();
        self.counter("log_syncs", "Syncs of the disk for the Raft log", status.log_syncs_total);
        self.counter("log_sync_waits", "Writes that waited for such a sync", waits);
        self.counter("log_sync_wait_seconds", "Time that these writes waited", waited.as_secs_f64());
    }

    fn audit(&mut self, context: &NodeContext, replica: &Replica, status: &NodeStatus) {
        self.gauge("audit_records", "Records in the audit log", status.audit_size);
        if context.config.archive.is_some() {
            self.gauge("audit_archived_records", "Records that a majority of the voters has found in the archive", replica.archived_records());
        }
    }

    /// By the keyring that is worst off.
    fn regions(&mut self, all: &GetRegionsResponse) {
        let left = |keyrings: &[SharedKeyring]| {
            let shared = keyrings.iter().filter(|it| it.state() == SharedKeyringState::Shared);
            shared.map(|it| signed(it.lease_left_ms.div_ceil(1_000))).min()
        };
        let most = |of: fn(&SharedKeyring) -> u64| {
            all.regions.iter().map(move |it| (&it.name, signed(it.keyrings.iter().map(of).max().unwrap_or(0) / 1_000)))
        };
        let leases = all.regions.iter().filter_map(|it| Some((it.name.as_str(), left(&it.keyrings)?)));
        let own = all.home.iter().filter_map(|it| Some(("", left(&it.keyrings)?)));
        self.gauges("region_lease_left_seconds", "Time until a region's first lease ends; in a region, this node's own", "region", leases.chain(own));
        self.gauges("region_lag_seconds", "For how long a region has lacked a change", "region", most(|it| it.lag_ms));
        self.gauges("region_wait_left_seconds", "For how long changes may still wait for a region", "region", most(|it| it.wait_left_ms));
    }

    fn renewals(&mut self, context: &NodeContext, all: &GetRegionsResponse, status: &NodeStatus) {
        let now = signed(context.env.clock.now().0 / 1_000);
        let age = |at: Timestamp| (now - at.seconds).max(0);
        let shares = |keyrings: &[SharedKeyring]| keyrings.iter().any(|it| it.state() == SharedKeyringState::Shared);
        let linked = all.regions.iter().filter(|it| it.state() == RegionState::Linked && shares(&it.keyrings));
        let ages = linked.filter_map(|it| Some((it.name.as_str(), age(it.heard_at?))));
        let own = all.home.as_ref().filter(|it| !it.taken_over && shares(&it.keyrings)).and_then(|home| {
            // A home that has just stepped down has leases, but no answer yet.
            let has_never_renewed = home.keyrings.iter().all(|it| it.lease_left_ms == 0);
            home.answered_at.map(age).or(has_never_renewed.then(|| signed(status.uptime_ms / 1_000)))
        });
        let help = "Time since a region last asked for leases; in a region, since home last answered this node";
        self.gauges("region_renewal_age_seconds", help, "region", ages.chain(own.map(|it| ("", it))));
    }

    fn pair(&mut self, all: &GetRegionsResponse) {
        self.flag("region_fenced", "1 if another site has taken this cluster's shared keyrings over", all.home.as_ref().is_some_and(|it| it.has_fenced));
        let Some(pair) = &all.pair else { return };
        let states = [PairState::Proposed, PairState::Paired, PairState::Switching, PairState::TakenOver];
        let name = |it: PairState| it.as_str_name().trim_start_matches("PAIR_STATE_").to_lowercase();
        self.gauges("pair_state", "1 for the state of the pair", "state", states.map(|it| (name(it), (it == pair.state()).into())));
        self.flag("pair_home", "1 if this site is the home of its pair", pair.is_home);
        self.gauge("pair_epoch", "The epoch, which each switchover and each takeover raises", signed(pair.epoch));
    }

    fn endings(&mut self, context: &NodeContext, state: &State) {
        self.gauge("protection_period_seconds", "For how long the custodians can take an ending back", signed(state.periods().cluster_ms / 1_000));
        self.gauge("destructions_scheduled", "Keys and versions that wait for their destruction", signed(state.keys().scheduled_destruction_count()));
        let counts = Family::<_, Gauge>::default();
        for (place, (group, count, _)) in largest_groups(state).into_iter().enumerate() {
            let kind = if group.is_erasure { "erasure" } else { group.kind.as_str() };
            let principal = group.by.as_ref().filter(|_| place < ENDING_GROUPS_MAX).map_or_default(ToString::to_string);
            counts.get_or_create(&[("kind", kind.to_owned()), ("principal", principal)]).inc_by(signed(count));
        }
        self.0.register("endings", "What has ended in a protected keyring, and is not final yet", counts);
        let first = state.endings().groups().filter(|(group, ..)| !group.is_erasure).map(|(.., at)| at).min();
        let left_ms = first.map(|at| at.0.saturating_sub(context.env.clock.now().0));
        let left = left_ms.map_or(f64::INFINITY, |ms| f64::from(u32::try_from(ms / 1_000).unwrap_or(u32::MAX)));
        self.gauge("ending_left_seconds", "Time until the first of them is final, erasures aside; infinite if there is none", left);
    }

    fn limits(&mut self, context: &NodeContext, replica: &Replica) {
        let (batches, records) = context.pipeline.batches();
        self.counter("commit_batches", "Batches of use records that this node has proposed", batches);
        self.counter("commit_records", "Use records in these batches", records);
        self.counter("read_indexes", "Rounds of the quorum that this node has needed for consistent reads", context.read_indexes());
        let limits = [
            ("calls", context.calls.taken(), context.calls.total()),
            ("open_calls", context.open_calls.taken(), context.open_calls.total()),
            ("request_bytes", context.memory.taken(), context.memory.total()),
            ("records_waiting", context.pipeline.waiting(), RECORDS_WAITING_MAX),
        ];
        let growing = GROWING.map(|(what, name, _)| (name, replica.with_state(|state| state.usage_of(what))));
        let limits = || limits.into_iter().chain(growing.map(|(name, (used, max))| (name, used, max)));
        self.gauges("limit_used", "How much of a limit is used", "limit", limits().map(|(name, used, _)| (name, signed(used))));
        self.gauges("limit_max", "The limit", "limit", limits().map(|(name, _, max)| (name, signed(max))));
        let (full, overdue) = replica.with_state(|state| (state.nearly_full_keys().count(), context.overdue_rotations(state).count()));
        self.gauge("keys_nearly_full", "Keys with less than a fifth of their room for versions left", signed(full));
        self.gauge("rotations_overdue", "Keys whose automatic rotation is more than an hour late", signed(overdue));
        let warnings = replica.with_state(|state| context.limit_warnings(state, true).len());
        self.gauge("limit_warnings", "Warnings of status about limits that the cluster reaches as it grows", signed(warnings));
    }
}

impl Scrape {
    fn flag(&mut self, name: &str, help: &str, is_so: bool) {
        self.gauge(name, help, i64::from(is_so));
    }

    fn gauge(
        &mut self,
        name: &str,
        help: &str,
        value: impl EncodeGaugeValue + Debug + Send + Sync + 'static,
    ) {
        self.0.register(name, help, ConstGauge::new(value));
    }

    fn counter(
        &mut self,
        name: &str,
        help: &str,
        value: impl EncodeCounterValue + Debug + Send + Sync + 'static,
    ) {
        self.0.register(name, help, ConstCounter::new(value));
    }

    fn gauges(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        values: impl IntoIterator<Item = (impl ToString, i64)>,
    ) {
        let family = Family::<_, Gauge>::default();
        for (of, value) in values {
            family.get_or_create(&[(label, of.to_string())]).set(value);
        }
        self.0.register(name, help, family);
    }
}

fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
