//! A disaster after the end of a run: all nodes are lost, and three new machines take over while their power fails.

use super::cluster::Run;
use super::report::operations;
use crate::invariants::{broken, restores_keep_what_ended};
use crate::plan::{Stream, rng};
use crate::workloads::backups::{erase, pieces};
use crate::workloads::recovery::{OPENED, Recovery};
use crate::world::hosts::{CLIENT_HOSTS, client_host, host};
use crate::world::machine::{Machine, state_rows, switch_off};
use crate::world::time::right_time;
use anyhow::{Context as _, Result, ensure};
use conclave_backup::{Trust, Verified, pieces_of_entries};
use conclave_checker::invariants::Violation;
use conclave_client::v1;
use conclave_core::{AuditSequence, State};
use conclave_crypto::CryptoError;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::time::Duration;
use turmoil::Sim;

/// The power of the new machines fails in this time, about every two seconds.
const FAULTS_FOR: Duration = Duration::from_secs(8);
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
        let backups = self.repository.taken(&self.shared, &self.watch.ledger)?;
        let Some(recovery) = self.remains(machines, &backups, &mut rng)? else {
            return Ok(());
        };
        let kind = if recovery.backup.is_some() {
            "restore from a backup"
        } else {
            "restore from a survivor"
        };
        self.shared.trace.line(sim.elapsed(), kind);
        self.watch.seen.insert(kind, 1);
        if recovery.erased.is_some() {
            self.watch.seen.insert("restore from an erased backup", 1);
        }
        for machine in &self.shared.machines {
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
        let new = State::load(state_rows(&machines[0]))?;
        machines.iter().try_for_each(|it| {
            restores_keep_what_ended::check_disk([old, &new], materials, &it.disk)
        })
    }

    /// `None` if no node can sign a checkpoint at this moment.
    fn remains(
        &self,
        machines: &[Machine; 3],
        backups: &[Vec<v1::BackupPiece>],
        rng: &mut ChaCha8Rng,
    ) -> Result<Option<Recovery>> {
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
        let mut indexed = Vec::new();
        for backup in backups {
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
            machines: machines.clone(),
            backup: backup.map(|(_, it)| Vec::clone(it)),
            erased: erased.transpose()?.flatten(),
            specs: backup.map_or_default(|(it, _)| trace.with_backup_at(it.index.0)),
            survivor: survivor.disk.clone(),
            records: pieces_of_entries(entries.collect()),
            rng: rng.clone(),
            trust,
            old,
        }))
    }
}
