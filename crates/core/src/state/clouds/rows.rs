//! The targets in memory and as rows. Their rows are in [`Table::Aliases`], because older backups and nodes lack a new table.

use crate::cloud::{CloudCopy, CloudTarget, Sighting};
use crate::codec::{self, Later};
use crate::ids::{Revision, TimeMs};
use crate::names::KeyName;
use crate::outcome::SharedThing::{CloudKeys, CloudTargets};
use crate::state::{State, Table};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

/// No alias begins with this character, and it comes before all others.
pub(in crate::state) const CLOUD_ROW: &[u8] = b"/";
const COPY: &str = "copy";
const OTHER: &str = "other";
const STATUS: &str = "status";

pub(in crate::state) type Targets = BTreeMap<KeyName, TargetKeys>;

/// A target, and the keys that are there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetKeys {
    pub target: CloudTarget,
    pub status: TargetStatus,
    /// By their names in the cloud.
    pub copies: BTreeMap<String, CloudCopy>,
    /// Keys that are no copies, by their ids.
    pub others: BTreeMap<String, Sighting>,
}

/// Has its own row, because it changes often and a target can be large.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetStatus {
    /// Changes whenever the bridge may have new work.
    pub changed: Revision,
    /// When the last complete round ended.
    pub listed_at: Option<TimeMs>,
    /// Why the last round failed.
    pub problem: String,
    /// A report of this round had more keys than there is room for.
    pub(super) is_full: bool,
    later: Later<()>,
}

/// A target's row comes right before those of its keys, because the space comes before all characters of a name.
fn row(target: &KeyName, kind: &str, name: &str) -> Vec<u8> {
    [CLOUD_ROW, format!("{target} {kind} {name}").as_bytes()].concat()
}

/// Sorted by name.
pub(in crate::state) fn rows(targets: &Targets, mut take: impl FnMut(&[u8], &[u8])) {
    for (target, at) in targets {
        take(&row(target, "", ""), &codec::encode(&at.target));
        for (name, it) in &at.copies {
            take(&row(target, COPY, name), &codec::encode(it));
        }
        for (id, it) in &at.others {
            take(&row(target, OTHER, id), &codec::encode(it));
        }
        take(&row(target, STATUS, ""), &codec::encode(&at.status));
    }
}

/// Rows must come sorted, and after the keys. `None` if the row does not fit.
pub(in crate::state) fn load_row(state: &mut State, name: &[u8], value: &[u8]) -> Option<()> {
    let mut parts = str::from_utf8(name.strip_prefix(CLOUD_ROW)?)
        .ok()?
        .splitn(3, ' ');
    let (target, kind, name) = (
        KeyName::new(parts.next()?).ok()?,
        parts.next()?,
        parts.next()?,
    );
    let keyring = target.keyring();
    match kind {
        "" if name.is_empty() => state.insert_target(&target, codec::decode(value).ok()?),
        STATUS if name.is_empty() => {
            state.clouds.get_mut(&target)?.status = codec::decode(value).ok()?;
        }
        COPY => {
            let copy: CloudCopy = codec::decode(value).ok()?;
            let at = state.clouds.get_mut(&target)?;
            (state.keys.contains_key(&copy.key) && at.target.name_of(&copy.key) == name)
                .then_some(())?;
            state.shares.add(CloudKeys, &keyring, copy.seen.bytes());
            at.copies.insert(name.to_owned(), copy);
        }
        OTHER => {
            let seen: Sighting = codec::decode(value).ok()?;
            state.shares.add(CloudKeys, &keyring, seen.bytes());
            state
                .clouds
                .get_mut(&target)?
                .others
                .insert(name.to_owned(), seen);
        }
        _ => return None,
    }
    Some(())
}

impl State {
    pub(super) fn targets_in<'a>(
        &'a self,
        keyring: &str,
    ) -> impl Iterator<Item = &'a KeyName> + use<'a> {
        let prefix = format!("{keyring}/");
        let from = self
            .clouds
            .range::<str, _>((Included(prefix.as_str()), Unbounded));
        from.map(|(name, _)| name)
            .take_while(move |it| it.as_str().starts_with(&prefix))
    }

    pub(super) fn put_target(&mut self, name: &KeyName, target: CloudTarget) {
        self.save(Table::Aliases, row(name, "", ""), &target);
        self.insert_target(name, target);
    }

    fn insert_target(&mut self, name: &KeyName, target: CloudTarget) {
        if let Some(at) = self.clouds.get_mut(name) {
            at.target = target;
            return;
        }
        self.shares.add(CloudTargets, &name.keyring(), 0);
        self.clouds.insert(
            name.clone(),
            TargetKeys {
                target,
                status: TargetStatus::default(),
                copies: BTreeMap::new(),
                others: BTreeMap::new(),
            },
        );
    }

    pub(super) fn change_status(&mut self, name: &KeyName, change: impl FnOnce(&mut TargetStatus)) {
        let Some(at) = self.clouds.get_mut(name) else {
            return;
        };
        change(&mut at.status);
        let status = at.status.clone();
        self.save(Table::Aliases, row(name, STATUS, ""), &status);
    }

    pub(super) fn remove_target(&mut self, target: &KeyName) {
        let Some(at) = self.clouds.remove(target) else {
            return;
        };
        let copies = at.copies.iter().map(|(name, it)| (COPY, name, &it.seen));
        for (kind, name, seen) in copies.chain(at.others.iter().map(|(id, it)| (OTHER, id, it))) {
            self.shares
                .remove(CloudKeys, &target.keyring(), seen.bytes());
            self.remove(Table::Aliases, row(target, kind, name));
        }
        self.shares.remove(CloudTargets, &target.keyring(), 0);
        self.remove(Table::Aliases, row(target, "", ""));
        self.remove(Table::Aliases, row(target, STATUS, ""));
    }

    pub(super) fn put_copy(&mut self, target: &KeyName, copy: CloudCopy) {
        let Some(name) = self
            .clouds
            .get(target)
            .map(|it| it.target.name_of(&copy.key))
        else {
            return;
        };
        self.save(Table::Aliases, row(target, COPY, &name), &copy);
        self.shares
            .add(CloudKeys, &target.keyring(), copy.seen.bytes());
        if let Some(old) = self
            .clouds
            .get_mut(target)
            .and_then(|it| it.copies.insert(name, copy))
        {
            self.shares
                .remove(CloudKeys, &target.keyring(), old.seen.bytes());
        }
    }

    /// `None` forgets the key.
    pub(super) fn put_other(&mut self, target: &KeyName, id: &str, seen: Option<&Sighting>) {
        let Some(at) = self.clouds.get_mut(target) else {
            return;
        };
        if let Some(old) = at.others.remove(id) {
            self.shares
                .remove(CloudKeys, &target.keyring(), old.bytes());
        }
        let Some(seen) = seen else {
            return self.remove(Table::Aliases, row(target, OTHER, id));
        };
        at.others.insert(id.to_owned(), seen.clone());
        self.shares.add(CloudKeys, &target.keyring(), seen.bytes());
        self.save(Table::Aliases, row(target, OTHER, id), seen);
    }
}
