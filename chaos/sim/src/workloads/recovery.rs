//! Restores a lost cluster on three new machines, and checks what has come back. The runner starts it after a disaster.

use super::backups::pieces;
use super::commands::naming;
use super::person::{Employer, Person};
use crate::invariants::traces_follow_the_specs::Restores;
use crate::invariants::{restores_keep_what_ended, restores_keep_what_opened};
use crate::world::hosts::{CLUSTER, api, host, peer};
use crate::world::machine::{Machine, state_rows, state_rows_on};
use crate::world::shared::Shared;
use anyhow::{Context as _, Result, ensure};
use conclave_backup::Trust;
use conclave_checker::answers::context_of;
use conclave_checker::requests;
use conclave_client::{Client, ClientError, v1};
use conclave_core::members::Member;
use conclave_core::{
    AuditRecord, AuditSequence, ClusterId, KeyName, LogIndex, NodeId, Restoration, State,
    VersionNumber,
};
use conclave_mem::{MemEntropy, MemStorage};
use conclave_server::config::JoinFile;
use conclave_server::restore::{Origin, Plan, Restore, RestoreError, Survivor};
use prost::Message as _;
use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use std::time::Duration;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_secs(3);
/// turmoil keeps only the text of an error, so the text names this invariant.
pub(crate) const OPENED: &str = "restores_keep_what_opened";

/// An operator who follows docs/operate/disaster-recovery.md.
pub(crate) struct Recovery {
    pub(crate) shared: Shared,
    pub(crate) machines: [Machine; 3],
    /// Without a backup, the survivor is restored.
    pub(crate) backup: Option<Vec<v1::BackupPiece>>,
    /// The same backup after an erasure.
    pub(crate) erased: Option<Vec<v1::BackupPiece>>,
    pub(crate) specs: Restores,
    pub(crate) survivor: MemStorage,
    pub(crate) records: [v1::BackupPiece; 2],
    pub(crate) trust: Trust,
    pub(crate) old: State,
    pub(crate) rng: ChaCha8Rng,
}

impl Recovery {
    pub(crate) async fn run(mut self) -> Result<()> {
        let ([first, ..], entropy) = (self.machines.clone(), MemEntropy::new(self.rng.next_u64()));
        let mut restore = self.restore();
        if self.backup.is_none() && self.plan().is_some() {
            restore.origin = self.choose_origin()?;
        }
        if self.backup.is_some() {
            let careless = self.restore().run(&MemStorage::new(), &entropy).await;
            ensure!(
                matches!(careless, Err(RestoreError::Loss(_))),
                "a backup without its later records gives {careless:?}"
            );
            (restore.records, restore.accepts_loss) = (vec![pieces(&self.records)], true);
        }
        let (place, report) = restore.run(&first.disk, &entropy).await?;
        first.disk.crash(self.rng.next_u64());
        let new = State::load(state_rows(&first))?;
        self.restore_erased(&new).await?;
        let records = self.records[1]
            .rows
            .iter()
            .map(|it| AuditRecord::decode(it.value.as_slice()));
        restores_keep_what_opened::check(&self.old, &new, &records.collect::<Result<Vec<_>, _>>()?)
            .context(OPENED)?;
        self.old
            .postpone_destructions(&Restoration::default(), self.old.time());
        restores_keep_what_ended::check_state(&self.old, &new, report.has_loss())?;
        std::mem::take(&mut self.specs).check(&self.old, &new)?;
        first.join(&self.shared.plan, &place.to_text());

        self.grow(&place).await;
        let set = new.custody().context("a backup has custody")?.set;
        while self.decrypt(&set.0).await?.is_none() {
            sleep(PAUSE).await;
        }
        Box::pin(self.recover_endings(&set.0)).await
    }

    /// With the later records, an erasure changes nothing, unless the restore would have brought the erased material back.
    async fn restore_erased(&self, whole: &State) -> Result<()> {
        let Some(erased) = &self.erased else {
            return Ok(());
        };
        let restore = Restore {
            origin: Origin::Backup(pieces(erased)),
            records: vec![pieces(&self.records)],
            accepts_loss: true,
            ..self.restore()
        };
        let disk = MemStorage::new();
        let (_, report) = restore.run(&disk, &MemEntropy::new(0)).await?;
        let new = State::load(state_rows_on(&disk))?;
        let [with, without] = [whole, &new].map(|it| it.keys().list("", None));
        ensure!(
            with.eq(without) || (!report.erased.is_empty() && report.has_loss()),
            "an erased backup restores other keys than the whole one"
        );
        Ok(())
    }

    /// As by the first node of `conclave backup restore --survivor`. It must refuse a plan from before the old cluster's first entry.
    fn choose_origin(&self) -> Result<Origin> {
        let choose = |last_index| {
            let survivor = Survivor {
                open: &|| Box::new(self.survivor.clone()),
                last_index: LogIndex(last_index),
                backup: None,
            };
            survivor.choose(&self.trust, self.old.time())
        };
        ensure!(
            matches!(choose(0), Err(RestoreError::HasGoneOn)),
            "a survivor is restored although its cluster has gone on since the plan"
        );
        Ok(choose(u64::MAX)?)
    }

    /// As by `conclave backup restore`. In the other runs, the operator adds the further nodes.
    fn plan(&self) -> Option<Plan> {
        let [first, others @ ..] = self.machines.each_ref().map(|it| it.id);
        (self.shared.plan.seed % 5 < 3).then(|| Plan {
            incarnation: ClusterId([9; 16]),
            first: planned_id(first),
            others: others.map(|it| (planned_id(it), member(it))).into(),
            records: 0,
            losses: u64::MAX,
        })
    }

    fn restore(&self) -> Restore {
        Restore {
            origin: self.backup.as_ref().map_or_else(
                || Origin::Survivor {
                    storage: Box::new(self.survivor.clone()),
                    only_committed: false,
                },
                |it| Origin::Backup(pieces(it)),
            ),
            records: Vec::new(),
            sources: Vec::new(),
            archive: None,
            now: self.old.time(),
            trust: self.trust.clone(),
            cluster: Some(CLUSTER),
            first: member(self.machines[0].id),
            until: None,
            accepts_loss: false,
            trusts_records: false,
            plan: self.plan(),
        }
    }

    pub(super) fn client(&mut self, principal: &str, place: usize) -> Client {
        self.shared.client_at(
            principal,
            self.machines[place].id,
            self.rng.next_u64(),
            PATIENCE,
        )
    }

    async fn insist<T>(&mut self, call: impl AsyncFn(Client) -> Result<T, ClientError>) -> T {
        loop {
            match call(self.client("admin", 0)).await {
                Ok(answer) => return answer,
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    async fn grow(&mut self, first: &JoinFile) {
        for machine in &self.machines.clone()[1..] {
            let id = machine.id;
            if self.plan().is_some() {
                let mut own = first.clone();
                own.node = planned_id(id);
                own.members.insert(own.node, member(id));
                machine.join(&self.shared.plan, &own.to_text());
                continue;
            }
            let request = v1::AddMemberRequest {
                name: host(id),
                api_address: api(id),
                peer_address: peer(id),
                force: true,
                ..Default::default()
            };
            let added = self
                .insist(async |it| it.add_member(request.clone()).await)
                .await;
            machine.join(&self.shared.plan, &added.join_file);
        }
        while self
            .insist(async |it| it.members(v1::MembersRequest {}).await)
            .await
            .members
            .iter()
            .filter(|it| it.voter)
            .count()
            < 3
        {
            sleep(PAUSE).await;
        }
        self.insist(async |it| it.change_rules(requests::grant("heir", "*", "user")).await)
            .await;
    }

    /// The custodians take their shares from the safe: they may have discarded the set of an older backup.
    pub(super) async fn unseal(&mut self, set: &[u8]) {
        let (employer, node) = (Employer::Cluster(&self.shared), &self.machines[2]);
        for kept in self.shared.folders.in_safe(set) {
            if node.is_unsealed() {
                return;
            }
            let name = kept.opened.custodian.to_string();
            let custodian =
                Person::new(employer, &name, self.machines.to_vec(), self.rng.next_u64());
            custodian.unseal(&naming(kept), &[node.node_id().0]).await;
        }
    }

    /// Unseals a node that has joined, and tries old messages there. `None` if a fault came in between.
    async fn decrypt(&mut self, set: &[u8]) -> Result<Option<()>> {
        self.unseal(set).await;
        let messages: Vec<_> = self
            .shared
            .recorder
            .look(|it| it.messages.sample(&mut self.rng, 12).cloned().collect());
        let client = self.client("heir", 2);
        for message in messages {
            let opened = client
                .decrypt(v1::DecryptRequest {
                    context: context_of(&message.key),
                    ..requests::decrypt(&message.ciphertext)
                })
                .await;
            let name = KeyName::new(&message.key)?;
            let opens = |state: &State| {
                state.keys().get(&name).is_some_and(|key| {
                    key.info.state.processes()
                        && key
                            .versions
                            .get(VersionNumber(message.version))
                            .is_some_and(|it| it.state.processes())
                })
            };
            match opened {
                Ok(it) => ensure!(
                    it.plaintext.expose() == message.plaintext && opens(&self.old),
                    "a message under {name} opens wrongly"
                ),
                Err(_)
                    if self.machines[2]
                        .replica()
                        .is_some_and(|it| !it.with_state(opens)) => {}
                Err(_) => return Ok(None),
            }
        }
        let Some(replica) = self.machines[2].replica() else {
            return Ok(None);
        };
        let old = &self.records[1].rows;
        let log = replica.audit_records(AuditSequence(0), old.len())?;
        ensure!(
            log.iter()
                .map(|(_, it)| it)
                .eq(old.iter().map(|it| &it.value)),
            "the audit log does not begin with the old one"
        );
        Ok(Some(()))
    }
}

/// Far above all ids of the old cluster, as a restore demands.
fn planned_id(machine: u64) -> NodeId {
    NodeId(10_000_000_000 + machine)
}

pub(super) fn member(id: u64) -> Member {
    Member {
        name: host(id),
        api: api(id),
        peer: peer(id),
        ..Member::default()
    }
}
