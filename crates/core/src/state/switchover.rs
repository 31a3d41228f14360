//! The sites of a pair exchange their roles, and the other regions follow (docs/adr/0079).

use super::State;
use crate::audit::Note;
use crate::entry::Entry;
use crate::ids::{Revision, TimeMs};
use crate::level::Feature;
use crate::limits::{REGIONS_MAX, SWITCHOVER_MS};
use crate::names::{KeyringName, RegionName};
use crate::refusal::{PairRefusal, Refusal, RegionRefusal};
use crate::regions::{Handover, Home, Moved, Position, Request, ShareState};
use crate::rules::{EVERY, Permission};
use conclave_record::AuditOperation as Op;
use std::collections::BTreeMap;

impl State {
    /// Whether this cluster is home, and waits for its standby to catch up.
    pub fn is_switching(&self, now: TimeMs) -> bool {
        let partner = self.regions.partner();
        partner.is_some_and(|it| now.max(self.time) < it.switching_until)
    }

    /// The standby has nothing to do if its home is named.
    pub(super) fn begin_switchover(
        &mut self,
        entry: Entry,
        site: &RegionName,
    ) -> Result<(), Refusal> {
        let mut home = self.regions.home().cloned().unwrap_or_default();
        let is_home = home.has_taken_over;
        let partner = home.later.partner.as_mut().ok_or(PairRefusal::NoStandby)?;
        if *site != partner.name && *site != partner.own_name {
            let names = (partner.own_name.clone(), partner.name.clone());
            return Err(PairRefusal::OtherSite(names.0, names.1).into());
        }
        if self.regions.fence().is_some() {
            return Err(PairRefusal::Fenced.into());
        }
        if is_home == (*site == partner.own_name) {
            return Ok(());
        }
        if let Some(refusal) = self.access.ask_home(Permission::ManageMembers) {
            return Err(refusal.into());
        }
        self.check_switchover()?;
        self.check_standby_can_use()?;
        partner.switching_until = entry.time.plus(SWITCHOVER_MS);
        self.put_home(home);
        Ok(())
    }

    /// For a correction of time, after which the wish would last too long.
    pub(super) fn end_switchover(&mut self) {
        if let Some(mut home) = self.regions.home().cloned()
            && let Some(partner) = &mut home.later.partner
        {
            partner.switching_until = TimeMs(0);
            self.put_home(home);
        }
    }

    /// Refuses a switchover for a reason that does not pass by itself.
    pub fn check_switchover(&self) -> Result<(), PairRefusal> {
        let (partner, standby) = self.regions.check_handover()?;
        if self.has(Feature::Merges) {
            let mut shares = standby.shares.iter();
            if let Some((keyring, _)) = shares.find(|(_, it)| it.state == ShareState::Refused) {
                return Err(PairRefusal::HasRefused(
                    partner.name.clone(),
                    keyring.clone(),
                ));
            }
            if let Some(split) = self.split() {
                return Err(PairRefusal::AwaitsSites(split.awaited_words()));
            }
            if standby.shares.is_empty() {
                return Err(PairRefusal::NoKeyring(partner.name.clone()));
            }
        }
        // Only this cluster knows the copies, and a destruction must see them.
        let mut targets = self.clouds.targets().keys();
        let is_shared = |name: &KeyringName| standby.open_shares().any(|(it, _)| it == name);
        let target = targets.find(|it| is_shared(&it.keyring()));
        target.map_or(Ok(()), |it| Err(PairRefusal::CloudTarget(it.clone())))
    }

    /// After a request of a region: steps down if it shows that the standby has everything.
    pub(super) fn step_down_for(&mut self, entry: Entry, request: &Request) {
        let Some((partner, link)) = self.regions.standby() else {
            return;
        };
        let keys = self.regions.origin_of_keys(self.cluster, link);
        let is_ready = self.is_switching(entry.time)
            && (request.link, request.level) == (link.id, self.level())
            && request.later.pair == Some((partner.id, partner.epoch))
            && request.listed == link.open_keyrings().0
            && request.above == self.access.changed(EVERY).max(self.logins.refreshed())
            && (request.keyrings.is_empty() || request.later.origin_of_keys == keys)
            && self.regions.holds_up_handover().is_none()
            && self.check_switchover().is_ok();
        let Some(mut home) = self.regions.home().filter(|_| is_ready).cloned() else {
            return;
        };
        let mut partner = partner.clone();
        let positions = link.open_shares();
        home.keyrings = positions
            .map(|(keyring, share)| (keyring.clone(), Position::at(share.id)))
            .collect();
        let cards = self.hsm_cards_for(link.offer.region);
        let handover = (self.regions).hand_over(&mut self.shared, entry.revision, &partner, cards);
        if let Some(own) = handover.links.get(&partner.own_name) {
            (home.quota_percent, home.unbound) = (own.quota_percent, own.unbound());
        }
        let words = format!(
            "site {} is home from epoch {}",
            partner.name, handover.epoch
        );
        self.change_owner(entry, home.keyrings.keys(), Op::StepDown, &words);
        (partner.epoch, partner.switching_until) = (handover.epoch, TimeMs(0));
        partner.handover = Some(handover);
        home.later.partner = Some(partner.into());
        home.become_region();
        self.put_home(home);
        self.end_split(entry, "this site has stepped down".to_owned());
    }

    /// In the standby. Any other handover than the next one is a late copy.
    pub(super) fn step_up(&mut self, entry: Entry, home: &mut Home, handover: &Handover) {
        let is_next = |epoch: u64| epoch.checked_add(1) == Some(handover.epoch);
        let has_all = handover.links.values().all(|link| {
            let mut keyrings = link.shares.keys();
            keyrings.all(|it| home.keyrings.contains_key(it))
        });
        let fits = has_all && !home.keeps_keys_of_another() && handover.links.len() <= REGIONS_MAX;
        let partner = home.later.partner.as_deref_mut();
        let Some(partner) = partner.filter(|it| fits && is_next(it.epoch)) else {
            return;
        };
        partner.epoch = handover.epoch;
        let words = format!(
            "site {} has stepped down for epoch {}",
            partner.name, partner.epoch
        );
        // Before the keyrings have shares, so that no primary version is held back.
        self.change_owner(entry, home.keyrings.keys(), Op::StepUp, &words);
        (self.regions).inherit(&mut self.shared, entry, partner, handover);
        (self.custodians).inherit_hsm_cards(&mut self.shared, &handover.hsm_cards);
        if self.has(Feature::Merges) {
            home.note_earlier_home();
        }
        home.become_home(entry.revision);
    }

    /// In a region whose link has a new home. The revisions of the copy mean nothing there.
    pub(super) fn follow_new_home(&self, home: &mut Home, moved: &Moved) -> Result<(), Refusal> {
        let copied_from = home.copied_from().filter(|_| self.has(Feature::Merges));
        if copied_from.is_some_and(|cluster| cluster != moved.home) {
            home.note_earlier_home();
        }
        if !home.turn_to(moved.home) {
            return Err(
                RegionRefusal::Misfit("a home that it has not announced".to_owned()).into(),
            );
        }
        let has_all = |shares: &&BTreeMap<KeyringName, Revision>| {
            !home.keeps_keys_of_another() && home.keyrings.keys().all(|it| shares.contains_key(it))
        };
        if let Some(shares) = moved.shares.as_ref().filter(has_all) {
            home.rename_shares(shares);
        } else {
            // Until they are copied again, uses get an error that a retry covers.
            home.later.reserved.extend(home.keyrings.keys().cloned());
            home.merging_mut().kept_from = copied_from;
            home.keep_keyrings();
        }
        (home.later.epoch, home.listed, home.above) = (moved.epoch, Revision(0), Revision(0));
        if let Some(partner) = &mut home.later.partner {
            partner.handover = None;
        }
        Ok(())
    }

    /// Makes keyrings this cluster's own, or another's, with a record for each.
    pub(super) fn change_owner<'a>(
        &mut self,
        entry: Entry,
        keyrings: impl Iterator<Item = &'a KeyringName>,
        operation: Op,
        words: &str,
    ) {
        for keyring in keyrings {
            let is_of_home = operation != Op::StepUp;
            (self.keys).set_of_home(&mut self.shared, entry, keyring, is_of_home);
            let note = Note {
                keyring: keyring.to_string(),
                ..Note::of(words.to_owned())
            };
            self.shared.record_event(entry, operation, note);
        }
        self.adopt_destructions();
        self.keys.count_without_backup(&self.custodians);
    }
}
