//! The reference model: the rules of the state, written as simply as possible, with plain maps, no indexes and no rows.

use crate::model::data_keys::ModelDataKey;
use crate::model::grant::{Grant, Role};
use conclave_core::limits::{
    BATCHES_PER_NODE_MAX, RECORDS_PER_BATCH_MAX, REQUEST_MEMORY_MS, TEXT_BYTES_MAX,
};
use conclave_core::{
    AuditSequence, Body, Command, Custody, Direction, KeyName, KeyState, Outcome, Permission,
    Scope, SetId, UseBatch, UseRecord, UsedKey, Verdict, Written,
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug)]
pub(crate) struct ModelKey {
    pub(crate) id: [u8; 16],
    pub(crate) of_macs: bool,
    pub(crate) state: KeyState,
    /// All states that steps have left, the latest last.
    pub(crate) past: Vec<KeyState>,
    pub(crate) destroy_at: Option<u64>,
    pub(crate) versions: Vec<ModelVersion>,
    pub(crate) primary_since: u64,
    pub(crate) activate_at: Option<u64>,
    pub(crate) rotate_every: Option<u64>,
    pub(crate) by_hand: bool,
    pub(crate) deactivate_old: bool,
    pub(crate) rewrap_below: u32,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) revision: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct ModelVersion {
    pub(crate) state: KeyState,
    /// All states that steps have left, the latest last.
    pub(crate) past: Vec<KeyState>,
    pub(crate) destroy_at: Option<u64>,
    pub(crate) uses: u64,
    pub(crate) last_use: u64,
}

impl ModelVersion {
    pub(crate) fn new() -> Self {
        Self {
            state: KeyState::Active,
            past: Vec::new(),
            destroy_at: None,
            uses: 0,
            last_use: 0,
        }
    }
}

impl ModelKey {
    pub(crate) fn states(&self) -> Vec<KeyState> {
        self.versions.iter().map(|version| version.state).collect()
    }

    /// The earliest destruction date, and what is destroyed then: a version, or 0 for the whole key.
    fn next_destruction(&self) -> Option<(u64, usize)> {
        let versions = self.versions.iter().map(|version| version.destroy_at);
        let all = std::iter::once(self.destroy_at).chain(versions);
        let all = all.enumerate().filter_map(|(n, at)| Some((at?, n)));
        all.min()
    }

    pub(crate) fn next_rotation(&self) -> Option<u64> {
        let every = self
            .rotate_every
            .filter(|_| self.state == KeyState::Active)?;
        Some(self.primary_since + every)
    }
}

pub(crate) struct Answered {
    pub(crate) principal: String,
    pub(crate) request: [u8; 16],
    pub(crate) time: u64,
    pub(crate) asked: String,
    pub(crate) answer: String,
}

#[derive(Default)]
struct NodeBatches {
    incarnation: u64,
    retired: Vec<u64>,
    applied: BTreeMap<u64, (Vec<UseRecord>, Vec<Verdict>)>,
}

/// The expected state of the cluster.
#[derive(Default)]
pub(crate) struct Model {
    pub(crate) formed: bool,
    /// How often the level was raised.
    pub(crate) raised: u32,
    pub(crate) time: u64,
    /// The time of the last command itself, which can run backwards.
    pub(crate) clock: u64,
    pub(crate) keys: BTreeMap<String, ModelKey>,
    pub(crate) data_keys: BTreeMap<[u8; 16], ModelDataKey>,
    /// For each alias: the name of its key, and the index of the last change.
    pub(crate) aliases: BTreeMap<String, (String, u64)>,
    pub(crate) grants: BTreeSet<Grant>,
    /// The index of the last change that counts for all keyrings: of a grant on all keyrings, or the revocation of the last grant
    /// on one keyring. `granted_on` has the index of the last change for each keyring that has grants.
    pub(crate) everywhere: u64,
    pub(crate) granted_on: BTreeMap<String, u64>,
    pub(crate) custody: Option<Custody>,
    /// The recipients of those who can become custodians.
    pub(crate) joined: BTreeMap<String, String>,
    pub(crate) audit: u64,
    /// The index at which something was last destroyed or forgotten.
    pub(crate) destroyed: u64,
    /// Audit records without their personal data.
    pub(crate) forgotten: BTreeSet<AuditSequence>,
    pub(crate) last_forgotten: u64,
    /// When the last round of forgetting began.
    forgetting: Option<u64>,
    /// When the last round of destructions began.
    pub(crate) round: u64,
    pub(crate) erased: BTreeMap<u64, u64>,
    pub(crate) answered: Vec<Answered>,
    batches: BTreeMap<u64, NodeBatches>,
}

/// Describes an outcome without the details that the model does not know.
pub(crate) fn class(outcome: &Outcome) -> String {
    match outcome {
        Outcome::None => "none".to_owned(),
        Outcome::Written(Ok(Written::Done | Written::Approved | Written::ImportJob(_))) => {
            "done".to_owned()
        }
        Outcome::Written(Ok(Written::Key(view))) => {
            let states: Vec<KeyState> = view.versions.iter().map(|v| v.state).collect();
            key_class(view.info.state, view.info.primary.0, &states)
        }
        Outcome::Written(Ok(Written::Alias(view))) => {
            let earlier = view.earlier.as_ref().map(KeyName::as_str);
            alias_class(view.name.as_str(), view.key.as_str(), earlier)
        }
        Outcome::Written(Err(refusal)) => refusal.reason().to_string(),
        Outcome::Verdicts(verdicts) => format!("{verdicts:?}"),
        Outcome::BatchRefused => "batch refused".to_owned(),
        Outcome::Compared(_)
        | Outcome::EachWritten(_)
        | Outcome::WrittenAtHome(_)
        | Outcome::EachWrittenAtHome(_) => {
            unreachable!("no step draws it")
        }
    }
}

pub(crate) fn alias_class(name: &str, key: &str, earlier: Option<&str>) -> String {
    format!("alias {name} of {key}, before of {earlier:?}")
}

pub(crate) fn key_class(state: KeyState, primary: u32, versions: &[KeyState]) -> String {
    format!("key {state:?} {primary} {versions:?}")
}

impl Model {
    /// The current set of shares. Before the first ceremony, the set that the first ceremony makes.
    pub(crate) fn set(&self) -> SetId {
        self.custody.as_ref().map_or_default(|it| it.set)
    }

    pub(crate) fn holds(&self, principal: &str, roles: &[Role], keyring: Option<&str>) -> bool {
        self.grants.iter().any(|grant| {
            let there = grant.scope == Scope::All || Some(grant.scope.keyring()) == keyring;
            grant.principal.as_str() == principal && there && roles.contains(&grant.role)
        })
    }

    /// The index of the last change of the grants that count on a keyring.
    pub(crate) fn access_revision(&self, keyring: &str) -> u64 {
        let own = self.granted_on.get(keyring).copied();
        self.everywhere.max(own.unwrap_or(0))
    }

    /// Call this after the grants on `scope` have changed.
    pub(crate) fn note_access(&mut self, index: u64, scope: &Scope) {
        match scope {
            Scope::Key(_) => unreachable!("no step draws it"),
            Scope::All => self.everywhere = index,
            Scope::Keyring(name) if self.grants.iter().any(|grant| grant.scope == *scope) => {
                self.granted_on.insert(name.to_string(), index);
            }
            Scope::Keyring(name) => {
                self.granted_on.remove(name.as_str());
                self.everywhere = index;
            }
        }
    }

    pub(crate) fn judge_use(
        &self,
        principal: &str,
        of_macs: bool,
        direction: Direction,
        name: &str,
        version: Option<u32>,
    ) -> Result<(), &'static str> {
        let keyring = name.split('/').next();
        if !self.holds(principal, &["user"], keyring) {
            return Err("PERMISSION_DENIED");
        }
        if self.aliases.contains_key(name) {
            return Err("there is a key of that name");
        }
        let key = self.keys.get(name).ok_or("KEY_NOT_FOUND")?;
        if of_macs != key.of_macs {
            return Err("KEY_PURPOSE");
        }
        let number = version.map_or(key.versions.len(), |n| n as usize);
        let version = number.checked_sub(1).and_then(|n| key.versions.get(n));
        let version = version.ok_or("VERSION_NOT_FOUND")?.state;
        for state in [key.state, version] {
            match (direction, state) {
                (_, KeyState::Active) | (Direction::Process, KeyState::Suspended) => {}
                (Direction::Process, KeyState::Compromised) => {
                    if !self.holds(principal, &["use-compromised"], keyring) {
                        return Err("KEY_COMPROMISED");
                    }
                }
                _ => return Err("KEY_STATE"),
            }
        }
        Ok(())
    }

    /// Returns the [`class`] of the outcome.
    pub(crate) fn apply(&mut self, index: u64, command: &Command) -> String {
        self.clock = command.time.0;
        self.time = self.time.max(self.clock);
        match &command.body {
            Body::Form { admins, .. } => {
                if !self.formed && !admins.is_empty() {
                    self.formed = true;
                    for admin in admins {
                        let (principal, scope, role) = (admin.clone(), Scope::All, "admin");
                        self.grants.insert(Grant {
                            principal,
                            scope,
                            role,
                        });
                    }
                    self.everywhere = index;
                    self.audit += 1;
                }
                "none".to_owned()
            }
            Body::Tick => {
                self.tick(index);
                self.begin_forgetting(index);
                "none".to_owned()
            }
            Body::Refused { .. }
            | Body::Compare
            | Body::Link(_)
            | Body::KeyWrites(_)
            | Body::FormAt { .. }
            | Body::BackupJob { .. }
            | Body::Evict(_)
            | Body::ShortenDestructions { .. }
            | Body::CustodianCertificate { .. } => {
                unreachable!("no step draws it")
            }
            Body::Uses(batch) => self.uses(index, command.node.0, batch),
            Body::Write(write) => self.write(index, command.node.0, write),
        }
    }

    pub(crate) fn begin_forgetting(&mut self, index: u64) {
        let rests = self
            .forgetting
            .is_some_and(|at| at.abs_diff(self.clock) < 3_600_000);
        if self.last_forgotten > self.destroyed && !rests {
            (self.destroyed, self.forgetting) = (index, Some(self.clock));
        }
    }

    fn tick(&mut self, index: u64) {
        let now = self.time;
        self.answered.retain(|it| now < it.time + REQUEST_MEMORY_MS);
        for key in self.keys.values_mut() {
            if key.activate_at.is_some_and(|at| at <= self.time) {
                key.activate_at = None;
                key.state = KeyState::Active;
                key.revision = index;
                self.audit += 1;
            }
        }
        while let Some((at, name, which)) = self.next_destruction(self.clock) {
            let goes_on = (self.round..self.round + 600_000).contains(&self.clock);
            if !goes_on {
                self.round = self.clock;
            } else if at > self.round + 60_000 {
                break;
            }
            self.audit += 1;
            self.destroyed = index;
            let key = self.keys.get_mut(&name).expect("it was just found");
            key.revision = index;
            if which == 0 {
                key.state = KeyState::Destroyed;
                key.destroy_at = None;
            }
            for (n, version) in (1..).zip(&mut key.versions) {
                if which == 0 || which == n {
                    version.state = KeyState::Destroyed;
                    version.destroy_at = None;
                }
            }
        }
        self.deactivate_idle(index);
    }

    /// The earliest destruction that is due by this clock: its date, the key, and the version or 0 for the whole key.
    fn next_destruction(&self, clock: u64) -> Option<(u64, String, usize)> {
        let keys = self.keys.iter();
        let all = keys.filter_map(|(name, key)| {
            let (at, which) = key.next_destruction()?;
            Some((at, name.clone(), which))
        });
        all.filter(|(at, ..)| *at <= clock).min()
    }

    fn count(&mut self, record: &UseRecord) {
        for used in record.key.iter().chain(&record.destination) {
            let key = self.keys.get_mut(used.name.as_str());
            let number = used.version.expect("an allowed use has one").0 as usize;
            let version = &mut key.expect("an allowed use has one").versions[number - 1];
            version.uses += u64::from(record.count);
            version.last_use = self.time;
        }
    }

    fn uses(&mut self, index: u64, node: u64, batch: &UseBatch) -> String {
        let refused = "batch refused".to_owned();
        let uses = batch.records();
        let too_long = |record: &UseRecord| record.source.len() > TEXT_BYTES_MAX;
        if uses.len() > RECORDS_PER_BATCH_MAX || uses.iter().any(too_long) {
            return refused;
        }
        let (incarnation, sequence) = (batch.id.incarnation, batch.id.sequence);
        if let Some(node) = self.batches.get(&node) {
            if node.retired.contains(&incarnation) {
                return refused;
            }
            if node.incarnation == incarnation {
                if let Some((records, verdicts)) = node.applied.get(&sequence) {
                    let same = *records == uses;
                    return if same {
                        format!("{verdicts:?}")
                    } else {
                        refused
                    };
                }
                let lower = node
                    .applied
                    .keys()
                    .filter(|other| **other < sequence)
                    .count();
                if lower == 0 && node.applied.len() == BATCHES_PER_NODE_MAX {
                    return refused;
                }
            }
        }
        let mut verdicts = Vec::new();
        for record in &uses {
            let current = |used: &UsedKey| self.is_current(used);
            let fresh = record.key.as_ref().is_none_or(current)
                && record.destination.as_ref().is_none_or(current)
                && self.is_data_key_current(record);
            verdicts.push(if fresh {
                if record.refusal.is_none() {
                    self.count(record);
                    self.register(index, record);
                }
                self.audit += 1;
                Verdict::Recorded(AuditSequence(self.audit - 1))
            } else {
                Verdict::Retry
            });
        }
        let first = !self.batches.contains_key(&node);
        let node = self.batches.entry(node).or_default();
        if !first && node.incarnation != incarnation {
            node.retired.push(node.incarnation);
            node.applied.clear();
        }
        node.incarnation = incarnation;
        node.applied.insert(sequence, (uses, verdicts.clone()));
        if node.applied.len() > BATCHES_PER_NODE_MAX {
            node.applied.pop_first();
        }
        format!("{verdicts:?}")
    }
}

/// The roles that allow an act, as the documentation states them.
pub(crate) fn roles(act: Permission) -> &'static [Role] {
    match act {
        Permission::Encrypt
        | Permission::Decrypt
        | Permission::Sign
        | Permission::Verify
        | Permission::Mac
        | Permission::Agree
        | Permission::Random => &["user"],
        Permission::UseCompromised => &["use-compromised"],
        Permission::ReadKey => &["admin", "operator", "user"],
        Permission::Unseal
        | Permission::Approve
        | Permission::LogIn
        | Permission::RefreshIssuer
        | Permission::Bridge
        | Permission::Forward => &[],
        Permission::CreateKey
        | Permission::DestroyKey
        | Permission::DeleteDataKey
        | Permission::ImportKey
        | Permission::ExportKey
        | Permission::ManageAccess
        | Permission::InitCustody
        | Permission::CorrectTime
        | Permission::RaiseLevel
        | Permission::ForgetPersonalData
        | Permission::ManageMembers
        | Permission::ChangeCustody
        | Permission::ManageAliases => &["admin"],
        Permission::RotateKey
        | Permission::ChangeState
        | Permission::Deactivate
        | Permission::Compromise
        | Permission::TransferLeader
        | Permission::TakeBackup
        | Permission::Seal
        | Permission::ReadAudit
        | Permission::ChangeDataKey
        | Permission::LabelKey => &["admin", "operator"],
    }
}
