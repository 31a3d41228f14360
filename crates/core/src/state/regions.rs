//! Hands the steps and the events of regions to their subject, and tells it what each entry has changed.

use super::State;
use crate::audit::Note;
use crate::command::Write;
use crate::entry::Entry;
use crate::erasure::Cause;
use crate::ids::{DataKeyId, Fingerprint};
use crate::keys::{DataKey, Holding};
use crate::level::Feature;
use crate::limits::LISTED_DELETIONS_MAX;
use crate::members::Seat;
use crate::names::{KeyringName, RegionName};
use crate::outcome::{Outcome, WriteResult};
use crate::refusal::{Malformation, Refusal, RegionRefusal};
use crate::regions::{
    Cursor, Decision, LinkEvent, Proof, RegionStep, Reply, Request, Update, kept_items,
};
use crate::rules::{Actor, Permission};
use std::collections::BTreeMap;

impl State {
    /// At home. Call this only on a state that has the request's entry. Key material is still under this cluster's KEK.
    pub fn reply(&self, request: &Request) -> Result<Reply, RegionRefusal> {
        let (_, link) = self.regions.served(request.link)?;
        if request.later.epoch != link.later.epoch {
            return Err(RegionRefusal::UnknownLink);
        }
        let cluster = self.cluster.unwrap_or_default();
        let subjects = (cluster, &self.access, &self.logins, &self.keys);
        let mut reply = self.regions.reply(subjects, (link, self.level()), request);
        reply.updates.extend(self.deletions_for(&reply.updates));
        Ok(reply)
    }

    /// The deleted data keys of which these updates say too little.
    fn deletions_for(&self, updates: &[Update]) -> Option<Update> {
        self.require(Feature::Merges).ok()?;
        let counted = updates.iter().filter_map(|update| {
            let Update::DataKey(id, None) = update else {
                return None;
            };
            Some((*id, self.shared.erasures.spent.recoveries(*id))).filter(|(_, count)| *count > 0)
        });
        let has_list = updates.iter().any(Update::is_of_list);
        let newest = has_list.then(|| self.deleted_data_keys(0).rev().map(|(_, it)| it));
        let all = counted.chain(newest.into_iter().flatten());
        let all: BTreeMap<_, _> = all.take(LISTED_DELETIONS_MAX).collect();
        (!all.is_empty()).then_some(Update::DeletedDataKeys(all))
    }

    /// In a region: what a request says of the state, and the count of changes of the copy. The node adds the rest.
    pub fn request(&self, link: Fingerprint) -> Result<(Request, u64), RegionRefusal> {
        let home = self.followed()?;
        let mut members = self.members.those(Seat::has_joined).into_iter();
        let request = Request {
            link,
            level: self.level(),
            is_erased: members.all(|node| self.erasures().due(node).is_none()),
            ..home.request()
        };
        Ok((request, home.count))
    }

    /// In a region: the next items of a keyring, with one list for each request to home. The cursor is `None` after the last.
    pub fn kept_items(
        &self,
        keyring: &KeyringName,
        after: Cursor,
    ) -> (Vec<Vec<Update>>, Option<Cursor>) {
        // The other site of a pair must be able to certify what this one has destroyed.
        let with_destroyed = self.has(Feature::Merges) && self.regions.partner().is_some();
        kept_items(&self.keys, keyring, after, with_destroyed)
    }

    /// At home: whether it has a data key that a region holds.
    pub fn holding_of_data_key(&self, id: DataKeyId, theirs: &DataKey) -> Holding<'_> {
        self.keys.holding_of_data_key(&self.shared, id, theirs)
    }

    #[rustfmt::skip]
    pub(super) fn step_region(&mut self, entry: Entry, actor: &Actor, step: &RegionStep, note: &mut Note) -> Result<(), Refusal> {
        let (regions, shared) = (&mut self.regions, &mut self.shared);
        match step {
            RegionStep::Add { name, offer, quota_percent, has_credentials } =>
                regions.add(shared, (entry, self.cluster.unwrap_or_default()), name, (offer, *quota_percent, *has_credentials))?,
            RegionStep::Approve { name, link, vote } =>
                self.approve_link(entry, (name, *link), (actor.principal()?, &Proof::Unsigned(*vote)), note)?,
            RegionStep::Sign { name, link, set, signature } =>
                self.approve_link(entry, (name, *link), (actor.principal()?, &Proof::Signed(*set, signature.clone())), note)?,
            RegionStep::Remove { name, force } => self.remove_region(entry, name, *force)?,
            RegionStep::Share { name, link, keyring, lease_ms } | RegionStep::ShareWithSecondSite { name, link, keyring, lease_ms } => {
                regions.check_quotas((&self.access, &self.meters), (name, keyring), entry.time)?;
                regions.share(shared, (entry, &self.keys), (name, *link), (keyring, *lease_ms))?;
                regions.set_second_site(shared, entry.revision, (name, keyring), step.needs_second_site());
            }
            RegionStep::SetQuota { name, quota_percent } => match self.access.ask_home(Permission::ManageMembers) {
                Some(refusal) => return Err(refusal.into()),
                None => regions.set_quota(shared, entry.revision, name, *quota_percent)?,
            },
            RegionStep::Unshare { name, keyring } => regions.unshare(shared, entry, name, keyring)?,
            RegionStep::Follow { home, web, trust } => self.follow_without_custodians(entry, (*home, web, trust), note)?,
            RegionStep::Leave => self.leave(entry, Cause::Leaving)?,
            RegionStep::TakeOver(vote) =>
                self.decide_in_region(entry, &Decision::TakeOver, (actor.principal()?, &Proof::Unsigned(*vote)), note)?,
            RegionStep::Decide(decision, proof) => self.decide_in_region(entry, decision, (actor.principal()?, proof), note)?,
            RegionStep::ProposePair(wish) => self.propose_pair(entry, wish)?,
            RegionStep::ApprovePair(other, proof) => self.approve_pair(entry, *other, (actor.principal()?, proof), note)?,
            RegionStep::SwitchOver(site) => self.begin_switchover(entry, site)?,
        }
        Ok(())
    }

    /// Also ends the region's pair, or its proposal.
    fn remove_region(
        &mut self,
        entry: Entry,
        name: &RegionName,
        force: bool,
    ) -> Result<(), Refusal> {
        self.regions.remove(&mut self.shared, entry, name, force)?;
        let is_partner = self.regions.partner().is_some_and(|it| it.name == *name);
        if self.regions.fence().is_none() && is_partner {
            self.end_pair();
        } else if (self.pair_proposal()).is_some_and(|it| !it.is_own && it.ours.other_name == *name)
        {
            self.put_proposal(None);
        }
        Ok(())
    }

    pub(super) fn apply_link_event(&mut self, entry: Entry, event: &LinkEvent) -> Outcome {
        let (regions, shared) = (&mut self.regions, &mut self.shared);
        let done = match event {
            _ if self.members.is_removed(entry.node) => Err(Refusal::Conflict),
            LinkEvent::Renew { request, .. } if !request.is_bounded() => {
                Err(Refusal::Malformed(Malformation::Text))
            }
            LinkEvent::Renew { request, records } => {
                let renewed = regions.renew(shared, (entry, &mut self.keys), request, *records);
                renewed.map(|()| {
                    self.note_return(entry, request.link);
                    self.step_down_for(entry, request);
                })
            }
            LinkEvent::Expire {
                link,
                keyring,
                through,
            } => regions.expire(shared, entry, (*link, keyring), *through),
            LinkEvent::Receive { count, updates } => self.receive(entry, *count, updates),
            LinkEvent::HandBack {
                link,
                keyring,
                items,
            } => self.take_back(entry, *link, keyring, items),
            LinkEvent::Merge { link, page } => self.merge(entry, *link, page),
            LinkEvent::HsmKeks(news) => self.note_hsm_news(news),
            LinkEvent::Pair(event) => self.apply_pair_event(entry, event),
        };
        Outcome::Written(done.map(Into::into))
    }

    /// The outcome of a write. It says so if the proposer must wait for regions.
    pub(super) fn outcome_of(&self, write: &Write, answer: WriteResult) -> Outcome {
        if self.regions.links().is_empty() || write.change.reach().is_none() {
            Outcome::Written(answer)
        } else {
            Outcome::WrittenAtHome(answer)
        }
    }

    /// Ends each entry. `first_row` is the first row that the entry has changed.
    pub(super) fn tell_regions(
        &mut self,
        entry: Entry,
        (first_row, is_harmless): (usize, bool),
        outcome: &Outcome,
    ) {
        self.track(entry, first_row, is_harmless);
        // Uses are many, and make no version ready.
        if !matches!(outcome, Outcome::Verdicts(_)) {
            let first_row = self.shared.rows.len();
            let (shared, keys) = (&mut self.shared, &mut self.keys);
            self.regions.promote(shared, entry, &self.access, keys);
            self.track(entry, first_row, true);
        }
    }

    pub(super) fn track(&mut self, entry: Entry, first_row: usize, is_harmless: bool) {
        let subjects = (&self.access, &self.logins, &self.keys);
        self.regions.track(
            &mut self.shared,
            (entry.revision, first_row, is_harmless),
            subjects,
        );
    }
}
