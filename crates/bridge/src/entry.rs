//! [`Entry`]: one key in one round, as the cluster knows it and as the cloud shows it.

use crate::plan;
use conclave_client::v1::{CloudCopy, CloudKey, RemoteState, Sighting, WantedState};
use conclave_types::limits::{CLOUD_ID_BYTES_MAX, TEXT_BYTES_MAX};
use std::collections::{BTreeMap, BTreeSet};

#[expect(clippy::struct_excessive_bools, reason = "each has its own source")]
pub(crate) struct Entry {
    pub(crate) copy: Option<CloudCopy>,
    /// What the cluster has.
    pub(crate) old: Sighting,
    pub(crate) seen: Sighting,
    pub(crate) exists: bool,
    /// The key had our tag at the last look.
    pub(crate) is_ours: bool,
    /// The copy's name belongs to a key that is not ours.
    pub(crate) is_name_taken: bool,
    pub(crate) arrived: Vec<u32>,
    /// The bridge has carried out the copy's order.
    pub(crate) is_done: bool,
}

/// The most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    Retirement,
    Work,
    Changed,
    Failed,
    RoutineOfCopy,
    RoutineOfOther,
    Nothing,
}

impl Entry {
    fn new(copy: Option<CloudCopy>, old: Sighting, listed: Option<Sighting>) -> Self {
        let mut it = Self {
            copy,
            seen: old.clone(),
            old,
            exists: false,
            is_ours: false,
            is_name_taken: false,
            arrived: Vec::new(),
            is_done: false,
        };
        it.saw(listed);
        it
    }

    pub(crate) fn saw(&mut self, seen: Option<Sighting>) {
        self.exists = seen.is_some();
        let Some(mut seen) = seen.map(with_short_texts) else {
            // The ids of the versions stay, in case the key comes back.
            self.seen.set_state(RemoteState::Gone);
            return self
                .seen
                .versions
                .iter_mut()
                .for_each(|it| it.set_state(RemoteState::Gone));
        };
        match &self.copy {
            Some(copy) => number_versions(&mut seen, &self.seen, copy),
            // Google still lists a key whose versions are all destroyed. The cluster would forget a key that is gone.
            None if seen.state() == RemoteState::Gone => seen.set_state(RemoteState::Empty),
            None => {}
        }
        self.seen = seen;
    }

    pub(crate) fn need(&self) -> Need {
        let stops = |it: &CloudCopy| {
            it.wanted() != WantedState::Enabled || it.retired.contains_key(&it.order_version)
        };
        match &self.copy {
            Some(copy) if copy.order != 0 && stops(copy) => Need::Retirement,
            Some(_) if !self.old.problem.is_empty() => Need::Failed,
            Some(copy) if plan::has_work(copy) => Need::Work,
            Some(_)
                if self.seen != self.old || (self.exists && self.old.inspected_at.is_none()) =>
            {
                Need::Changed
            }
            _ if !self.exists => Need::Nothing,
            Some(_) => Need::RoutineOfCopy,
            None => Need::RoutineOfOther,
        }
    }
}

/// Anybody who may import can give a version our number. So a version keeps the number that it had at its first sighting. A new
/// version gets its number only if this version is on its way, and has no other bearer. If several new versions
/// claim a number, ours is the last.
fn number_versions(seen: &mut Sighting, before: &Sighting, copy: &CloudCopy) {
    let earlier = before.versions.iter().filter(|_| before.id == seen.id);
    let known: BTreeMap<_, _> = earlier.map(|it| (&it.id, it.version)).collect();
    let mut taken: BTreeSet<_> = seen
        .versions
        .iter()
        .filter_map(|it| known.get(&it.id).copied())
        .collect();
    for it in seen.versions.iter_mut().rev() {
        let is_awaited = copy.in_transit.contains(&it.version);
        it.version = match known.get(&it.id) {
            Some(number) => *number,
            None if is_awaited && taken.insert(it.version) => it.version,
            None => 0,
        };
    }
}

/// Finds the key of each copy: by its id, or by its tag if the bridge has stopped before it reported the id.
pub(crate) fn join(keys: Vec<CloudKey>, listed: Vec<Sighting>) -> Vec<Entry> {
    let (mut by_mark, mut names) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
    for it in &listed {
        by_mark.entry(it.mark.clone()).or_default().push((
            it.name.clone(),
            it.state(),
            it.id.clone(),
        ));
        names.insert(it.name.clone(), it.id.clone());
    }
    let mut listed: BTreeMap<_, _> = listed.into_iter().map(|it| (it.id.clone(), it)).collect();
    let mut entries = Vec::new();
    // The copies come first.
    for CloudKey { copy, seen, .. } in keys {
        let old = seen.unwrap_or_default();
        let mut found = listed.remove(&old.id);
        if let Some(copy) = copy.as_ref().filter(|it| {
            plan::may_begin(it) && found.as_ref().is_none_or(|found| is_loser(found, it))
        }) {
            let marked = by_mark
                .get(&copy.mark)
                .into_iter()
                .flatten()
                .filter(|(.., id)| *id != old.id);
            let best = marked.min_by_key(|(name, state, _)| {
                (*name != copy.name, *state == RemoteState::Deleting)
            });
            if let Some((.., id)) = best.filter(|(name, ..)| found.is_none() || *name == copy.name)
            {
                let loser = std::mem::replace(&mut found, listed.remove(id));
                listed.extend(loser.map(|it| (it.id.clone(), it)));
            }
        }
        let is_name_taken =
            found.is_none() && copy.as_ref().is_some_and(|it| names.contains_key(&it.name));
        entries.push(Entry {
            is_name_taken,
            ..Entry::new(copy, old, found)
        });
    }
    entries.extend(
        listed
            .into_values()
            .map(|it| Entry::new(None, Sighting::default(), Some(it))),
    );
    entries
}

/// Two bridges have each made a key at AWS, and the other key got the alias.
fn is_loser(key: &Sighting, copy: &CloudCopy) -> bool {
    plan::is_new(copy) && key.name != copy.name
}

/// Anybody in the cloud can choose a tag.
pub(crate) fn with_short_texts(mut it: Sighting) -> Sighting {
    for text in [&mut it.id, &mut it.name, &mut it.problem] {
        *text = printable(text);
    }
    for text in it.versions.iter_mut().map(|it| &mut it.id).chain([
        &mut it.algorithm,
        &mut it.mark,
        &mut it.current,
    ]) {
        *text = printable(text);
        text.truncate(CLOUD_ID_BYTES_MAX);
    }
    it
}

pub(crate) fn printable(text: &str) -> String {
    conclave_proto::text::ascii(text, TEXT_BYTES_MAX)
}
