//! Checks the orders of people, and keeps them for the bridge.

use super::Clouds;
use super::copy::{CloudCopy, OpenOrder};
use super::difference::draw_mark;
use super::observed::RemoteState;
use super::rows::TargetKeys;
use super::step::Order;
use super::target::{CloudTarget, Trust};
use super::wanted::Wanted;
use crate::access::Access;
use crate::codec::Later;
use crate::entry::Entry;
use crate::ids::{Revision, VersionNumber};
use crate::keys::{Key, Keys};
use crate::lifecycle::KeyState;
use crate::limits::CLOUD_NAME_BYTES_MAX;
use crate::names::KeyName;
use crate::refusal::{CloudRefusal as No, Refusal, SharedThing};
use crate::rules::{Permission, Target};
use crate::shared::Shared;

fn push(copy: &mut CloudCopy, target: &CloudTarget, key: &Key) {
    (copy.wanted, copy.approved, copy.is_in_doubt) = (Wanted::Enabled, target.revision, false);
    // A push does not bring a compromised version back.
    let stays = |(number, _, there): (_, _, RemoteState)| {
        let wanted = [Wanted::Deleted, Wanted::Disabled].into_iter().find(|it| {
            (there.meets(*it) || there.meets(Wanted::Deleted))
                && target.refuses_version(*it).is_none()
        })?;
        Some((number, wanted))
    };
    let retired: Vec<_> = copy.condemned(key).filter_map(stays).collect();
    for (number, wanted) in retired {
        copy.retired.entry(number).or_insert(wanted);
    }
    // If the cloud has lost all versions, and the cluster can send none of them again, the push starts a new copy.
    let mut ours = copy.seen.versions.iter().filter(|it| it.number.is_some());
    let is_all_gone = copy.seen.state == RemoteState::Gone
        && ours.all(|it| it.state == RemoteState::Gone)
        && copy.delivered >= copy.first
        && copy.lost(target, key, None).is_empty();
    if copy.exported < copy.first || is_all_gone {
        copy.first = key.info.primary;
    }
}

fn check_version(
    target: &CloudTarget,
    (copy, key): (&CloudCopy, &Key),
    version: VersionNumber,
    wanted: Wanted,
) -> Result<(), No> {
    let why = match target.refuses_version(wanted) {
        Some(why) => why,
        None if copy.wanted != Wanted::Enabled
            || copy.seen.state != RemoteState::Enabled
            || copy.is_in_doubt =>
        {
            "the copy is not enabled"
        }
        None if copy.order.is_some() => "the bridge has not carried out the last order yet",
        None if copy.seen.version(version).is_none() => "the copy does not have this version",
        None if version >= copy.delivered => {
            "it is the newest version of the copy, so rotate the key first"
        }
        None if wanted == Wanted::Enabled
            && copy.condemned(key).any(|(number, ..)| number == version) =>
        {
            "it is compromised or destroyed"
        }
        None => return Ok(()),
    };
    Err(No::Version {
        version,
        why: why.to_owned(),
    })
}

impl Clouds {
    /// So that one kind of approval is no way round another.
    pub(crate) fn order_changes_state(&self, order: &Order) -> bool {
        let now = self.copy(&order.target, &order.key).map(|it| {
            order
                .version
                .map_or(it.wanted, |number| it.wanted_of(number))
        });
        order.wanted != Wanted::Disabled && now.is_some_and(|it| it != order.wanted)
    }

    pub(super) fn check_order(
        &self,
        shared: &Shared,
        access: &Access,
        keys: &Keys,
        order: &Order,
    ) -> Result<(), Refusal> {
        let (name, target) = (order.key.clone(), order.target.clone());
        if name.keyring_str() != target.keyring_str() {
            return Err(No::OtherKeyring { key: name, target }.into());
        }
        let at = self.target(&target)?;
        let key = keys
            .get(&name)
            .ok_or_else(|| Refusal::KeyNotFound(name.clone()))?;
        if order.place.as_ref() != Some(&at.target) {
            return Err(No::Changed(target).into());
        }
        match (self.copy(&target, &name), order.version) {
            (_, None) if order.wanted == Wanted::Enabled => check_push(shared, (&target, at), key)?,
            (None, _) => return Err(No::NoCopy { key: name, target }.into()),
            (Some(copy), Some(version)) => {
                check_version(&at.target, (copy, key), version, order.wanted)?;
            }
            (Some(_), None) => {}
        }
        if !order.again.is_empty() && (!order.sends_again || order.wanted != Wanted::Enabled) {
            return Err(No::Lost {
                key: name,
                versions: order.again.clone(),
            }
            .into());
        }
        // Whoever can change the rules can take the place of the bridge.
        let guarded = [
            (order.wanted.act(), key.into()),
            (
                Permission::ManageAccess,
                Target::keyring(name.keyring_str()),
            ),
        ];
        let open = guarded.into_iter().find(|(act, on)| {
            at.target.needs_approvals && access.requiring(*act, *on).next().is_none()
        });
        open.map_or(Ok(()), |(act, _)| Err(No::Unguarded(act).into()))
    }

    pub(super) fn take_order(
        &mut self,
        shared: &mut Shared,
        keys: &Keys,
        entry: Entry,
        order: &Order,
    ) -> Result<(), Refusal> {
        let (key, target) = (
            keys.get(&order.key).ok_or(Refusal::Conflict)?,
            &self.target(&order.target)?.target,
        );
        let new = || CloudCopy::new(key, draw_mark(&order.target, &entry.seed));
        let mut copy = self
            .copy(&order.target, &order.key)
            .cloned()
            .unwrap_or_else(new);
        match (order.version, order.wanted) {
            (None, Wanted::Enabled) => {
                // People have agreed to these versions for a target that trusted somebody else.
                if copy.approved != target.revision {
                    copy.again.retain(|it, _| order.again.contains(it));
                }
                push(&mut copy, target, key);
            }
            (None, wanted) => {
                (copy.wanted, copy.is_in_doubt, copy.again) = (wanted, false, [].into());
            }
            (Some(number), Wanted::Enabled) => drop(copy.retired.remove(&number)),
            (Some(number), wanted) => {
                copy.retired.insert(number, wanted);
                copy.again.remove(&number);
            }
        }
        // Otherwise an approval that comes late would hand out a version that the cloud has again.
        for number in &order.again & &copy.lost(target, key, order.version) {
            copy.again.entry(number).or_default();
        }
        copy.order = Some(OpenOrder {
            id: entry.revision,
            version: order.version,
            later: Later::default(),
        });
        copy.seen.problem.clear();
        self.put_copy(shared, &order.target, copy);
        Ok(())
    }

    /// The bridge may have carried out the open orders after the backup. If it repeated them, it would undo later changes.
    pub(crate) fn end_orders(&mut self, revision: Revision) {
        for at in self.targets.values_mut() {
            at.status.changed = revision;
            for copy in at.copies.values_mut() {
                (copy.order, copy.again) = (None, [].into());
            }
        }
    }
}

fn check_push(
    shared: &Shared,
    (target, at): (&KeyName, &TargetKeys),
    key: &Key,
) -> Result<(), Refusal> {
    let (info, name) = (&key.info, at.target.name_of(&key.info.name));
    let is_active = info.state == KeyState::Active
        && key
            .versions
            .get(info.primary)
            .is_some_and(|it| it.state == KeyState::Active);
    let refusal = match at.copies.get(&name) {
        _ if at.target.trust == Trust::Nobody => No::InventoryOnly(target.clone()),
        _ if !info.exportable => No::NotExportable(info.name.clone()),
        _ if !at.target.takes(info.algorithm) => No::Algorithm {
            target: target.clone(),
            algorithm: info.algorithm,
        },
        _ if !is_active => No::NotActive(info.name.clone()),
        _ if name.len() > CLOUD_NAME_BYTES_MAX => No::LongName(name),
        Some(other) if other.key != info.name => No::NameTaken {
            name,
            other: other.key.clone(),
        },
        Some(_) => return Ok(()),
        None => {
            return shared
                .capacity
                .check_share(SharedThing::CloudKeys, &target.keyring());
        }
    };
    Err(refusal.into())
}
