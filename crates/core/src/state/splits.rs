//! Begins and ends a split, and holds back what must not rest on this site's knowledge alone (docs/adr/0095).

use super::State;
use crate::audit::Note;
use crate::codec::Later;
use crate::custody::Signatures;
use crate::entry::Entry;
use crate::ids::{ClusterId, Fingerprint, Revision, TimeMs, VersionNumber};
use crate::keys::{Key, Restoration};
use crate::level::{Feature, Level};
use crate::merge::{Basis, Loss, Split};
use crate::names::{KeyName, KeyringName, PrincipalName, RegionName};
use crate::refusal::{PairRefusal, Refusal};
use crate::regions::{Ballot, Decision, Home, LinkState, Proof, Regions, Role};
use crate::shared::Shared;
use conclave_record::AuditOperation as Op;
use std::collections::{BTreeMap, BTreeSet};

/// For a keyring whose base is that of no copy.
pub(super) const NO_COPY: Revision = Revision(u64::MAX);

impl State {
    /// `None` unless this site waits for others to return.
    pub fn split(&self) -> Option<&Split> {
        let split = self.shared.base.split();
        split.filter(|it| it.is_open() && self.regions.role() == Role::Home)
    }

    /// The line that custodians sign to give up the sites that have not returned.
    pub fn giving_up(&self) -> Option<String> {
        let split = self.split()?;
        Some(Decision::GiveUp.text(self.cluster?, split.since))
    }

    /// A split that has begun keeps its base, and only gets more keyrings and sites.
    pub(super) fn begin_split(
        &mut self,
        (entry, at): (Entry, TimeMs),
        basis: Basis,
        keyrings: impl IntoIterator<Item = (KeyringName, Revision)>,
        awaited: impl IntoIterator<Item = (RegionName, ClusterId)>,
    ) {
        if !self.has(Feature::Merges) {
            return;
        }
        let mut split = self.shared.base.split().cloned().unwrap_or(Split {
            basis,
            keyrings: BTreeMap::new(),
            awaited: BTreeMap::new(),
            returned: BTreeSet::new(),
            since: entry.revision,
            at,
            first_record: self.shared.audit.next(),
            erasures: BTreeSet::new(),
            restored_after: None,
            restore: None,
            has_gone_back: false,
            later: Later::default(),
        });
        for (keyring, known) in keyrings {
            split.keyrings.entry(keyring).or_insert(known);
        }
        for (name, cluster) in awaited {
            let is_same = |it: &ClusterId| *it == cluster && cluster != ClusterId::default();
            split.awaited.retain(|_, it| !is_same(it));
            split.awaited.insert(name, cluster);
            split.returned.remove(&cluster);
        }
        if !split.keyrings.is_empty() && !split.awaited.is_empty() {
            self.shared.base.put_split(&mut self.shared.rows, split);
            // They were for other sites.
            self.regions.put_giving_up(&mut self.shared.rows, None);
        }
    }

    /// For a takeover that has no base.
    pub(super) fn begin_split_with(&mut self, entry: Entry, at: TimeMs, home: &Home) {
        let keyrings = home.later.taken.iter().map(|it| (it.clone(), NO_COPY));
        self.begin_split((entry, at), Basis::Unknown, keyrings, home.named());
    }

    /// Call this before the first record is replayed, so that the base notes which keys and rules the records change.
    pub(super) fn begin_restore_split(&mut self, restoration: &Restoration, entry: Entry) {
        // A restore that goes back on purpose must not get the same changes from its regions.
        let basis = restoration.until.map_or(Basis::Backup, |_| Basis::Unknown);
        let (mut keyrings, mut awaited) = (BTreeMap::new(), BTreeMap::new());
        for (name, link) in self.regions.links() {
            for (keyring, share) in &link.shares {
                let changed = share
                    .is_open()
                    .then(|| self.regions.changed(keyring, share));
                let known = keyrings.entry(keyring.clone()).or_insert(NO_COPY);
                *known = changed.unwrap_or(NO_COPY).min(*known);
                awaited.insert(name.clone(), link.offer.region);
            }
        }
        if !awaited.is_empty() {
            self.forget_given_up();
        }
        self.begin_split((entry, self.time), basis, keyrings, awaited);
    }

    /// At the end of a restore. Other sites may also have cancelled what the replayed records have scheduled.
    pub(super) fn resume_split(&mut self, restoration: &Restoration, entry: Entry) {
        self.begin_restore_split(restoration, entry);
        // The record of a takeover lacks its revision, and the other site ignores a claim that seems older than the pair.
        let is_replayed =
            |it: &&Home| !it.later.taken.is_empty() && it.merging().signed_claim.is_none();
        if let Some(mut home) = self.regions.home().filter(is_replayed).cloned() {
            home.later.home_since = entry.revision;
            self.put_home(home);
        }
        if self.has(Feature::Merges) && restoration.until.is_none() {
            self.note_loss(restoration, entry.revision);
            let is_standby = self.regions.role() == Role::Standby;
            if let Some(mut home) = self.regions.home().filter(|_| is_standby).cloned() {
                home.merging_mut().is_restored = true;
                self.put_home(home);
            }
        }
        let Some(mut split) = self.shared.base.split().filter(|it| it.is_open()).cloned() else {
            return;
        };
        if restoration.until.is_some() {
            (split.has_gone_back, split.restored_after, split.restore) = (true, None, None);
        } else {
            if split.basis != Basis::Backup || split.restored_after.is_some() {
                split.restore = self.shared.base.losses.all().last().copied();
            }
            split.restored_after.get_or_insert(restoration.through);
        }
        for (part, life) in &restoration.lost_lives {
            (self.shared.base).note_lost_life(&mut self.shared.rows, *part, *life);
        }
        (split.since, split.first_record) = (entry.revision, self.shared.audit.next());
        // The last state that the regions had, too, is the one after the records.
        if let Some(newest) = restoration.newest.filter(|_| split.basis < Basis::Copy) {
            split
                .keyrings
                .values_mut()
                .for_each(|it| *it = newest.max(*it));
            self.move_base_up(None);
        }
        self.shared.base.put_split(&mut self.shared.rows, split);
    }

    pub(super) fn move_base_up(&mut self, restore: Option<Loss>) {
        let facts_of = |id| Some(self.keys.facts_of(self.keys.by_id(id)?));
        let has_rule = |rule: &_| self.access.contains(rule);
        (self.shared.base).move_up(&mut self.shared.rows, restore, facts_of, has_rule);
    }

    /// Other sites may have what came after the restored state, also if this state knows of no such site.
    pub(super) fn note_loss(&mut self, restoration: &Restoration, resumed: Revision) {
        let loss = Loss {
            after: restoration.through,
            time: self.time,
            resumed,
        };
        self.shared.base.losses.add(&mut self.shared.rows, loss);
    }

    /// A restored home may only now hear of a site that has the lost changes. The split makes sure that each is merged once.
    pub(super) fn begin_split_for_loss(
        &mut self,
        entry: Entry,
        link: Fingerprint,
        (keyring, loss): (&KeyringName, Loss),
    ) {
        let Some((name, link)) = self.regions.link(link) else {
            return;
        };
        let site = (name.clone(), link.offer.region);
        let split = self.shared.base.split_of(keyring.as_str());
        if split.is_none_or(|split| split.awaited.get(&site.0) != Some(&site.1)) {
            let keyrings = [(keyring.clone(), NO_COPY)];
            self.begin_split((entry, loss.time), Basis::Unknown, keyrings, [site]);
        }
    }

    /// A takeover below level 5 has begun no split.
    pub(super) fn raise_level(&mut self, entry: Entry, to: Level) -> Result<(), Refusal> {
        self.shared.raise_level(to, entry.time)?;
        if to == Feature::Merges.level() {
            if let Some(home) = self.regions.home().cloned() {
                self.begin_split_with(entry, TimeMs(0), &home);
            }
            self.follow_with_rules();
        }
        Ok(())
    }

    pub(super) fn has_returned(&self, link: Fingerprint) -> bool {
        let found = self.shared.base.split().zip(self.regions.link(link));
        found.is_some_and(|(split, (_, link))| split.returned.contains(&link.offer.region))
    }

    /// After a renewal, which a site only asks for when it has handed everything back.
    pub(super) fn note_return(&mut self, entry: Entry, link: Fingerprint) {
        let split = self.shared.base.split();
        let split = split.filter(|_| self.regions.role() == Role::Home);
        let link = self.regions.link(link);
        let link = link.filter(|(_, it)| it.state == LinkState::Linked);
        let (Some(mut split), Some((name, link))) = (split.cloned(), link) else {
            return;
        };
        let (words, was_open) = (format!("{name} has returned"), split.is_open());
        split.returned.insert(link.offer.region);
        split.awaited.retain(|awaited, cluster| {
            *cluster != link.offer.region && (awaited != name || *cluster != ClusterId::default())
        });
        if was_open && self.regions.is_standby(link) {
            for erasure in std::mem::take(&mut split.erasures) {
                let cause = (entry, &self.access);
                (self.keys).erase_merged(&mut self.shared, cause, erasure, split.at);
            }
        }
        if was_open && split.awaited.is_empty() {
            self.end_split(entry, words);
        } else if self.shared.base.split() != Some(&split) {
            self.shared.base.put_split(&mut self.shared.rows, split);
        }
    }

    pub(super) fn vote_to_give_up(
        &mut self,
        entry: Entry,
        vote: (&PrincipalName, &Proof),
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let found = self.giving_up().zip(self.split().map(Split::awaited_words));
        let (decision, sites) = found.ok_or(PairRefusal::NoSplit)?;
        let mut votes = self.regions.giving_up().cloned().unwrap_or_default();
        let mut ballot = Ballot::new(entry, self.cluster, &self.custodians, vote, note);
        if votes.add(&mut ballot, &decision, &mut Signatures::new())? {
            // Leaving the other site drops the base. For a region, nothing would.
            let is_paired = self.regions.partner().is_some();
            let is_kept = |split: &&Split| {
                split.basis == Basis::Copy || (split.basis == Basis::Backup && is_paired)
            };
            let kept = self.split().filter(is_kept).cloned();
            self.record_end(entry, format!("the custodians have given up {sites}"));
            self.forget_former_partner();
            match kept {
                Some(mut split) => {
                    split.awaited.clear();
                    self.shared.base.put_split(&mut self.shared.rows, split);
                }
                None => self.shared.base.clear(&mut self.shared.rows),
            }
        } else {
            (self.regions).put_giving_up(&mut self.shared.rows, Some(votes));
        }
        Ok(())
    }

    pub(super) fn end_split(&mut self, entry: Entry, why: String) {
        if self.shared.base.split().is_some_and(Split::is_open) {
            self.record_end(entry, why);
        }
        self.shared.base.clear(&mut self.shared.rows);
    }

    /// Drops the base that was kept for a site that the custodians have given up.
    pub(super) fn forget_given_up(&mut self) {
        if self.shared.base.split().is_some_and(|it| !it.is_open()) {
            self.shared.base.clear(&mut self.shared.rows);
        }
    }

    fn record_end(&mut self, entry: Entry, why: String) {
        (self.regions).put_giving_up(&mut self.shared.rows, None);
        self.shared.record_event(entry, Op::EndSplit, Note::of(why));
    }

    /// Refuses a destruction that relies on counts, unless no other site can have the material.
    pub(super) fn check_counts_are_whole(
        &self,
        name: &KeyName,
        version: Option<VersionNumber>,
    ) -> Result<(), PairRefusal> {
        let split = self.shared.base.wait_of(name.keyring_str());
        let (Some(split), Some(key)) = (split, self.keys.get(name)) else {
            return Ok(());
        };
        let version = version.and_then(|it| key.versions.get(it));
        let made = version.map_or(key.info.created_at, |it| it.created_at);
        if split.at > TimeMs(0) && made > split.at {
            return Ok(());
        }
        Err(PairRefusal::InSplit(split.awaited_words()))
    }
}

/// Whether a policy may deactivate this version. One that has come back above the primary version is not old. Home cannot know that its standby has taken over, so it also waits until the
/// standby has the key's last change.
pub(super) fn may_deactivate(
    shared: &Shared,
    regions: &Regions,
    (key, number): (&Key, VersionNumber),
) -> bool {
    let keyring = key.info.name.keyring();
    let standby = regions.standby().filter(|_| shared.has(Feature::Merges));
    let share = standby.and_then(|(_, link)| link.shares.get(&keyring));
    shared.base.wait_of(keyring.as_str()).is_none()
        && (number < key.info.primary || !shared.has(Feature::Merges))
        && share.is_none_or(|it| !it.is_open() || it.leases.confirmed() >= key.info.revision)
}
