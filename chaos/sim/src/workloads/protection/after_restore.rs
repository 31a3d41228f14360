//! A restore keeps the protection: its custodians can still bring back all that the lost cluster's custodians could (P11).

use super::{KEYRING, PAUSE, REFUSALS, subjects, votes};
use crate::workloads::backups::pieces;
use crate::workloads::recovery::Recovery;
use crate::world::diary::Subject;
use anyhow::{Result, bail, ensure};
use conclave_backup::Verified;
use conclave_client::v1;
use tokio::time::sleep;

impl Recovery {
    /// `set` is that of the restored cluster's shares.
    pub(in crate::workloads) async fn recover_endings(&mut self, set: &[u8]) -> Result<()> {
        let protected = self.protected_subjects()?;
        if protected.is_empty() {
            return Ok(());
        }
        let request = v1::RecoverKeysRequest {
            keyrings: vec![KEYRING.to_owned()],
            ..Default::default()
        };
        let asked = loop {
            match self.client("admin", 0).recover_keys(request.clone()).await {
                Ok(asked) => break asked,
                Err(error) if REFUSALS.contains(&error.reason()) => {
                    bail!("{} cannot be recovered: {error}", protected[0].key)
                }
                Err(_) => sleep(PAUSE).await,
            }
        };
        let now = self.shared.diary.lock().now;
        for kept in self.shared.folders.in_safe(set).iter().cycle() {
            if votes::sign(
                &self.client(kept.opened.custodian.as_str(), 0),
                kept,
                &asked,
                now,
            )
            .await
                == Some(0)
            {
                break;
            }
            sleep(PAUSE).await;
        }
        for subject in &protected {
            let opened = loop {
                self.unseal(set).await;
                match subjects::open(&self.client("heir", 2), subject).await {
                    Ok(opened) => break opened,
                    Err(error) if REFUSALS.contains(&error.reason()) => {
                        bail!("{} does not open after its recovery: {error}", subject.key)
                    }
                    Err(_) => sleep(PAUSE).await,
                }
            };
            ensure!(
                opened == subject.plaintext,
                "{} opens wrongly after its recovery",
                subject.key
            );
        }
        self.shared.count("recovery after a restore");
        Ok(())
    }

    /// Those that the backup has, and that have ended, but not for good.
    fn protected_subjects(&self) -> Result<Vec<Subject>> {
        let pages = self.shared.diary.lock();
        let is_protected = |subject: &&Subject| {
            let endings = &subject.endings;
            subject.is_known
                && subject.next.is_none()
                && !endings.is_empty()
                && endings.iter().all(|ending| ending.is_protected(pages.now))
        };
        let mut protected: Vec<_> = pages
            .subjects
            .iter()
            .filter(is_protected)
            .cloned()
            .collect();
        if let Some(backup) = self.backup.as_ref().filter(|_| !protected.is_empty()) {
            let last = Verified::backup(pieces(backup), &self.trust, &mut |_| Ok(()))?.index;
            protected.retain(|subject| subject.entries <= last.0 + 1);
        }
        Ok(protected)
    }
}
