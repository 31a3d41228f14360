//! A disaster after the end of a run: all nodes are lost, and three new machines take over while their power fails.

use super::backup_jobs::{erase, pieces};
use super::custodians::Desk;
use super::machine::{CLUSTER, Machine, api, host, peer};
use super::plan::{Stream, rng};
use super::run::{CLIENT_HOSTS, Run, client_host, right_time};
use super::shared::Shared;
use crate::invariants::{broken, restores_keep_what_ended, restores_keep_what_opened};
use crate::report::operations;
use crate::traces::Restores;
use anyhow::{Context as _, Result, ensure};
use conclave_backup::{Trust, Verified, pieces_of_entries};
use conclave_checker::answers::context_of;
use conclave_checker::invariants::Violation;
use conclave_checker::requests;
use conclave_client::{Client, ClientError, v1};
use conclave_core::members::Member;
use conclave_core::{
    AuditRecord, AuditSequence, ClusterId, KeyName, NodeId, Restoration, State, VersionNumber,
};
use conclave_crypto::CryptoError;
use conclave_mem::{MemEntropy, MemStorage};
use conclave_server::config::JoinFile;
use conclave_server::restore::{Origin, Plan, Restore, RestoreError};
use prost::Message as _;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{Rng as _, RngCore as _};
use rand_chacha::ChaCha8Rng;
use std::time::Duration;
use tokio::time::sleep;
use turmoil::Sim;

const PAUSE: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_secs(3);
/// The power of the new machines fails in this time, about every two seconds.
const FAULTS_FOR: Duration = Duration::from_secs(8);
/// turmoil keeps only the text of an error, so the text names this invariant.
const OPENED: &str = "restores_keep_what_opened";
const RECOVERY_MAX: Duration = Duration::from_secs(60);

impl Run {
    pub(super) fn lose_and_restore(
        &mut self,
        sim: &mut Sim<'_>,
        freeze: fn(Duration),
    ) -> Result<(), Violation> {
        let machines = [1, 2, 3]
            .map(|it| Machine::new(&self.plan, self.plan.nodes + it, &self.shared.wires, None));
        for machine in machines.clone() {
            sim.host(host(machine.id), move || {
                let machine = machine.clone();
                async move {
                    machine.live_when_used().await;
                    Ok(())
                }
            });
        }
        let recovered = self.recover(sim, &machines, freeze);
        for machine in &machines {
            switch_off(sim, machine, 0);
        }
        recovered.map_err(|error| {
            let text = format!("{error:#}");
            match text.split_once(&format!("{OPENED}: ")) {
                Some((_, why)) => broken(OPENED, "P6", why.to_owned()),
                None => broken("restores_keep_what_ended", "P5, P6, P8", text),
            }
        })
    }

    fn recover(
        &mut self,
        sim: &mut Sim<'_>,
        machines: &[Machine; 3],
        freeze: fn(Duration),
    ) -> Result<()> {
        let mut rng = rng(self.plan.seed, Stream::Disaster);
        // The plan has used the first number.
        rng.next_u64();
        let Some(recovery) = self.remains(machines, &mut rng)? else {
            return Ok(());
        };
        let kind = if recovery.backup.is_some() {
            "restore from a backup"
        } else {
            "restore from a survivor"
        };
        self.trace.line(sim.elapsed(), kind);
        self.watch.seen.insert(kind, 1);
        if recovery.erased.is_some() {
            self.watch.seen.insert("restore from an erased backup", 1);
        }
        for machine in &self.machines {
            switch_off(sim, machine, rng.next_u64());
        }
        (0..CLIENT_HOSTS).for_each(|it| sim.crash(client_host(it)));

        sim.client("recovery", async {
            Ok(Box::pin(recovery.run())
                .await
                .map_err(|error| format!("{error:#}"))?)
        });
        let begun = sim.elapsed();
        loop {
            let at = sim.elapsed();
            ensure!(
                at < begun + RECOVERY_MAX,
                "the restored cluster does not serve: {:?}",
                machines.each_ref().map(Machine::refused)
            );
            freeze(at);
            for machine in machines {
                machine.set_clock(right_time(at + self.ahead(begun)));
                if at < begun + FAULTS_FOR
                    && machine.is_up()
                    && rng.random_bool(self.plan.tick.as_secs_f64() / 6.0)
                {
                    switch_off(sim, machine, rng.next_u64());
                    sim.bounce(host(machine.id));
                }
            }
            if sim.step().map_err(|error| anyhow::anyhow!("{error}"))? {
                break;
            }
        }
        self.operations.extend(operations(machines));
        let (old, materials) = (self.watch.ledger.committed(), &self.watch.ledger.materials);
        let new = State::load(super::machine::state_rows(&machines[0]))?;
        machines.iter().try_for_each(|it| {
            restores_keep_what_ended::check_disk([old, &new], materials, &it.disk)
        })
    }

    /// `None` if no node can sign a checkpoint at this moment.
    fn remains(&self, machines: &[Machine; 3], rng: &mut ChaCha8Rng) -> Result<Option<Recovery>> {
        let old = self.watch.ledger.committed().clone();
        let Some(keys) = old.custodians().audit_keys() else {
            return Ok(None);
        };
        let mut trust = Trust::new(&keys)?;
        let sign = |it: &Machine| {
            let keys = it.context()?.seal.keys().ok()?;
            let checkpoint = keys.checkpoint(old.audit().size(), &old.audit().root());
            // A node keeps a retired key until it gets the new shares, and refuses to sign with it.
            let refusal = trust.verify(&checkpoint).err();
            (!matches!(refusal, Some(CryptoError::AuditKeyRetired { .. }))).then_some(checkpoint)
        };
        let Some(checkpoint) = self.members().find_map(sign) else {
            return Ok(None);
        };
        trust.add_checkpoint(&checkpoint)?;
        let backups = self.shared.backups.lock();
        let mut indexed = Vec::new();
        for backup in backups.iter() {
            let verified = Verified::backup(pieces(backup), &trust, &mut |_| Ok(()))?;
            restores_keep_what_ended::check_backup(&verified, &self.watch.ledger)?;
            indexed.push((verified, backup));
        }
        let survivor = self
            .members()
            .filter(|it| !it.is_damaged())
            .choose(rng)
            .context("no node is left")?;
        let leaves = survivor
            .replica()
            .context("it has converged")?
            .audit_records(AuditSequence(0), usize::MAX)?;
        let entries = leaves.into_iter().map(|(it, leaf)| v1::AuditEntry {
            sequence: it.0,
            leaf,
            ..Default::default()
        });
        let backup = indexed.choose(rng).filter(|_| rng.random_ratio(3, 4));
        let last = self.shared.last_backup.lock().as_deref().map(pieces);
        let last = last.map(|it| Verified::backup(it, &trust, &mut |_| Ok(())));
        let last = last.transpose()?;
        let all = indexed.iter().map(|(it, _)| it).chain(&last);
        let newest = all.max_by_key(|it| it.index);
        let erased = backup.zip(newest).map(|((read, older), newest)| {
            erase((older, read), newest, &self.watch.ledger.materials)
        });
        let trace = &self.watch.ledger.traces.restore;
        Ok(Some(Recovery {
            shared: self.shared.clone(),
            desk: self.desk.clone(),
            machines: machines.clone(),
            backup: backup.map(|(_, it)| Vec::clone(it)),
            erased: erased.transpose()?.flatten(),
            specs: backup
                .map(|(it, _)| trace.with_backup_at(it.index.0))
                .unwrap_or_default(),
            survivor: survivor.disk.clone(),
            records: pieces_of_entries(entries.collect()),
            rng: rng.clone(),
            trust,
            old,
        }))
    }
}

pub(super) fn switch_off(sim: &mut Sim<'_>, machine: &Machine, seed: u64) {
    machine.forget_node();
    sim.crash(host(machine.id));
    machine.disk.crash(seed);
}

/// Far above all ids of the old cluster, as a restore demands.
fn planned_id(machine: u64) -> NodeId {
    NodeId(10_000_000_000 + machine)
}

fn member(id: u64) -> Member {
    Member {
        name: host(id),
        api: api(id),
        peer: peer(id),
        ..Member::default()
    }
}

/// An operator who follows docs/operate/disaster-recovery.md.
struct Recovery {
    shared: Shared,
    desk: Desk,
    machines: [Machine; 3],
    /// Without a backup, the survivor is restored.
    backup: Option<Vec<v1::BackupPiece>>,
    /// The same backup after an erasure.
    erased: Option<Vec<v1::BackupPiece>>,
    specs: Restores,
    survivor: MemStorage,
    records: [v1::BackupPiece; 2],
    trust: Trust,
    old: State,
    rng: ChaCha8Rng,
}

impl Recovery {
    async fn run(mut self) -> Result<()> {
        let ([first, ..], entropy) = (self.machines.clone(), MemEntropy::new(self.rng.next_u64()));
        let mut restore = self.restore();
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
        let new = State::load(super::machine::state_rows(&first))?;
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
        Ok(())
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
        let new = State::load(super::machine::state_rows_on(&disk))?;
        let [with, without] = [whole, &new].map(|it| it.keys().list("", None));
        ensure!(
            with.eq(without) || (!report.erased.is_empty() && report.has_loss()),
            "an erased backup restores other keys than the whole one"
        );
        Ok(())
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

    fn client(&mut self, principal: &str, place: usize) -> Client {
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

    /// Unseals a node that has joined, and tries old messages there. `None` if a fault came in between.
    async fn decrypt(&mut self, set: &[u8]) -> Result<Option<()>> {
        for share in self.desk.shares_of(set) {
            drop(self.client(&share.custodian, 2).submit_share(share).await);
        }
        let messages: Vec<_> = self.shared.recorder.look(|it| {
            it.messages
                .choose_multiple(&mut self.rng, 12)
                .cloned()
                .collect()
        });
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
