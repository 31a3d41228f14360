//! Replays the records about clouds after a restore.

use super::Clouds;
use super::copy::CloudCopy;
use super::observed::{ObservedVersion, RemoteState};
use super::wanted::Wanted;
use crate::audit::{Replay, Replayed};
use crate::codec::Later;
use crate::ids::VersionNumber;
use crate::keys::Keys;
use crate::names::KeyName;
use crate::shared::Shared;
use conclave_record::details::{CloudDelivery, CloudOrder, Export, TargetChange};
use conclave_record::{AuditRecord, UnreadableRecord};

fn target_name(record: &AuditRecord, name: &str) -> Result<KeyName, UnreadableRecord> {
    KeyName::new(name).map_err(|_| record.unreadable("target"))
}

impl Clouds {
    /// A record does not have all of an order. So its copy gets no versions until somebody repeats the order.
    pub(crate) fn order_again(
        &mut self,
        shared: &mut Shared,
        keys: &Keys,
        record: &AuditRecord,
    ) -> Replay {
        let order: CloudOrder = record.read()?;
        let target = target_name(record, &order.target)?;
        let mut all = [Wanted::Enabled, Wanted::Disabled, Wanted::Deleted].into_iter();
        let wanted = all.find(|wanted| wanted.as_str() == order.wanted);
        let wanted = wanted.ok_or_else(|| record.unreadable("order"))?;
        if let Some(mut copy) = self.copy_of(keys, &target, record) {
            match (record.version, wanted) {
                (0, _) => copy.is_in_doubt = true,
                (_, Wanted::Enabled) => {}
                // The retirement of one version has all that it needs in its record.
                (number, _) => drop(copy.retired.insert(VersionNumber(number), wanted)),
            }
            self.put_copy(shared, &target, copy);
        }
        Ok(Replayed::ToRepeat)
    }

    /// The change has ended the approvals of the target's copies.
    pub(crate) fn change_target_again(&mut self, record: &AuditRecord) -> Replay {
        let target = target_name(record, &record.read::<TargetChange>()?.target)?;
        if let Some(at) = self.targets.get_mut(&target) {
            at.target.revision.0 = at.target.revision.0.saturating_add(1);
        }
        Ok(Replayed::ToRepeat)
    }

    /// Without this, the cloud's version would count as foreign. A version that the restore has lost really is foreign now.
    pub(crate) fn export_again(
        &mut self,
        shared: &mut Shared,
        keys: &Keys,
        record: &AuditRecord,
    ) -> Replay {
        let (Export { target }, number) = (record.read()?, VersionNumber(record.version));
        let key = keys
            .key_in(record)
            .filter(|key| key.versions.get(number).is_some());
        if let Some(key) = key.filter(|_| !target.is_empty()) {
            self.note_export(
                shared,
                &target_name(record, &target)?,
                &key.info.name.clone(),
                number,
            );
        }
        Ok(Replayed::Needless)
    }

    pub(crate) fn deliver_again(
        &mut self,
        shared: &mut Shared,
        keys: &Keys,
        record: &AuditRecord,
    ) -> Replay {
        let (delivery, number) = (
            record.read::<CloudDelivery>()?,
            VersionNumber(record.version),
        );
        let target = target_name(record, &delivery.target)?;
        let has_version = keys
            .key_in(record)
            .is_some_and(|key| key.versions.get(number).is_some());
        if let Some(mut copy) = self.copy_of(keys, &target, record).filter(|_| has_version) {
            (copy.delivered, copy.seen.id) = (copy.delivered.max(number), delivery.key_id);
            copy.seen.versions.retain(|it| it.number != Some(number));
            copy.seen.versions.push(ObservedVersion {
                id: delivery.version_id,
                number: Some(number),
                state: RemoteState::Enabled,
                later: Later::default(),
            });
            copy.seen.inspected_at = None;
            self.put_copy(shared, &target, copy);
        }
        Ok(Replayed::Done)
    }

    fn copy_of(&self, keys: &Keys, target: &KeyName, record: &AuditRecord) -> Option<CloudCopy> {
        self.copy(target, &keys.key_in(record)?.info.name).cloned()
    }
}
