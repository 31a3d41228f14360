//! In a region: follows a home, and keeps the copy of its keys.

use super::State;
use crate::audit::Note;
use crate::entry::Entry;
use crate::erasure::{Cause, Spent};
use crate::ids::{ClusterId, Revision};
use crate::level::Feature;
use crate::limits::{KEY_SET_BYTES_MAX, LISTED_DELETIONS_MAX, SHARES_MAX, TEXT_BYTES_MAX};
use crate::names::KeyringName;
use crate::refusal::{PairRefusal, Refusal, RegionRefusal};
use crate::regions::{Decisions, Home, Position, Trust, Update, authorities, authority_digests};
use conclave_record::AuditOperation as Op;
use std::collections::BTreeMap;

impl State {
    pub(super) fn followed(&self) -> Result<&Home, RegionRefusal> {
        let home = self.regions.home().filter(|it| !it.has_taken_over);
        home.ok_or(RegionRefusal::NoHome)
    }

    /// An administrator can change home's addresses. In a cluster that requires signatures, only the custodians can widen the trust of a
    /// link that home has answered.
    pub(super) fn follow_without_custodians(
        &mut self,
        entry: Entry,
        (cluster, web, trust): (ClusterId, &[String], &Trust),
        note: &mut Note,
    ) -> Result<(), Refusal> {
        if self.has(Feature::HomeTrust) {
            note.detail =
                format!("follow cluster {cluster}, and trust {}", authorities(trust)).into();
            // A former home that has moved must still hear of the takeover.
            let is_former =
                |it: &&Home| it.has_taken_over && it.cluster == cluster && it.trusts_all(trust);
            if let Some(mut home) = self.regions.home().filter(is_former).cloned() {
                home.web = web.to_vec();
                self.put_home(home);
                return Ok(());
            }
        }
        if let Some(home) = self.followed().ok().filter(|_| self.requires_signatures()) {
            let is_same = home.cluster == cluster;
            let is_in_use = !home.keyrings.is_empty() || (is_same && home.has_answered());
            if is_in_use && !(is_same && home.trusts_all(trust)) {
                return Err(RegionRefusal::NeedsCustodians.into());
            }
            if is_same && !is_in_use && authority_digests(trust) != home.later.vouched_authorities {
                // The link begins again with other keys, so nothing that was said under the earlier authorities counts for it.
                self.leave(entry, Cause::Leaving)?;
            }
        }
        self.follow(entry, cluster, web, trust)
    }

    /// Home sends its rules on `*` and its service key again, because a false home may have sent the present ones.
    pub(super) fn follow_with_custodians(
        &mut self,
        entry: Entry,
        (cluster, web, trust): (ClusterId, &[String], &Trust),
    ) -> Result<(), Refusal> {
        self.follow(entry, cluster, web, trust)?;
        let mut home = self.followed()?.clone();
        (home.later.vouched_authorities, home.later.trusted) =
            (authority_digests(trust), entry.revision);
        (home.above, home.service_key, home.credential_keys) = (Revision(0), None, None);
        self.logins.end_logins_of_home(&mut self.shared);
        self.put_home(home);
        Ok(())
    }

    /// The keyrings of an earlier home stay, unusable, until the new home has shown that it has their keys.
    fn follow(
        &mut self,
        entry: Entry,
        cluster: ClusterId,
        web: &[String],
        trust: &Trust,
    ) -> Result<(), Refusal> {
        self.custody().ok_or(Refusal::NoCustody)?;
        let mut home = match self.regions.home() {
            _ if Some(cluster) == self.cluster => return Err(RegionRefusal::FollowsItself.into()),
            _ if self.regions.fence().is_some() => return Err(PairRefusal::Fenced.into()),
            _ if !self.regions.links().is_empty() => return Err(RegionRefusal::IsHome.into()),
            Some(it) if it.cluster == cluster && !it.has_taken_over => it.clone(),
            Some(old) if !old.keyrings.is_empty() && self.has(Feature::HandBack) => {
                let (mut home, shared_rules) =
                    (Home::new(cluster, entry.revision), old.later.shares_rules);
                (home.keyrings, home.rules_changed) = (old.keyrings.clone(), entry.revision);
                home.merging_mut().kept_from =
                    old.copied_from().filter(|_| self.has(Feature::Merges));
                (home.merging_mut().earlier_homes).clone_from(&old.merging().earlier_homes);
                home.keep_keyrings();
                self.logins.end_logins_of_home(&mut self.shared);
                self.put_proposal(None);
                if shared_rules {
                    self.part_rules(entry, &mut home);
                }
                home
            }
            Some(other) => return Err(RegionRefusal::HasHome(other.cluster).into()),
            None => Home::new(cluster, entry.revision),
        };
        let mut trust = trust.clone();
        if self.has(Feature::HomeTrust) {
            if home.since == entry.revision || !self.requires_signatures() {
                home.later.vouched_authorities = authority_digests(&trust);
            }
            if home.trusts_all(&trust) {
                (trust.revocation_lists).clone_from(&home.trust().revocation_lists);
            } else {
                home.later.trusted = entry.revision;
            }
        }
        (home.web, home.contact.trust) = (web.to_vec(), trust);
        home.later.decisions = Decisions::default();
        self.put_home(home);
        Ok(())
    }

    /// Each update is made whole or not at all. The position of a keyring comes after its items, so a failure repeats them. An item
    /// that fails stops only its own keyring.
    pub(super) fn receive(
        &mut self,
        entry: Entry,
        count: u64,
        updates: &[Update],
    ) -> Result<(), Refusal> {
        let home = self.followed().ok().filter(|it| it.count == count);
        let mut home = home.ok_or(Refusal::Conflict)?.clone();
        home.later.decisions.end_those_on_the_copy();
        let (mut done, mut skips) = (Ok(()), false);
        for update in updates {
            if home.has_taken_over {
                break;
            }
            if skips {
                skips = !matches!(update, Update::Position(..));
            } else if let Err(refusal) = self.update(entry, &mut home, update) {
                done = done.and(Err(refusal));
                skips = update.is_item();
                if !skips {
                    break;
                }
            }
        }
        self.put_home(home);
        done
    }

    pub(super) fn put_home(&mut self, mut home: Home) {
        home.count = home.count.saturating_add(1);
        self.regions.put_home(&mut self.shared.rows, Some(home));
        self.follow_with_rules();
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each update")]
    fn update(&mut self, entry: Entry, home: &mut Home, update: &Update) -> Result<(), Refusal> {
        let misfit = |what: &str| Err(RegionRefusal::Misfit(what.to_owned()).into());
        match update {
            Update::Contact(contact) if contact.is_bounded() => home.contact.clone_from(contact),
            Update::Contact(_) => {
                return misfit("its authorities and revocation lists are too large");
            }
            Update::ServiceKey(key) if key.len() <= TEXT_BYTES_MAX => {
                (home.service_key, home.credential_keys) = (Some(key.clone()), None);
            }
            Update::CredentialKeys(keys) if keys.is_bounded() => home.take_credential_keys(keys),
            Update::Shares {
                revision,
                keyrings,
                quota_percent,
            } if keyrings.len() <= SHARES_MAX => {
                (home.listed, home.quota_percent) = (*revision, *quota_percent);
                self.end_split(entry, "home has all that this site had".to_owned());
                if *revision > Revision(0) {
                    self.list_shares(entry, home, keyrings);
                    home.later.reserved.clear();
                } else if home.later.partner.is_some() && self.has(Feature::Merges) {
                    self.mark_copies_outdated(entry, home);
                } else {
                    self.list_shares(entry, home, keyrings);
                }
                home.forget_own_changes_if_replaced();
            }
            Update::Rules { add, remove } if self.are_home_rules(home, add, remove) => {
                self.receive_rules(entry, home, add, remove);
            }
            Update::KeySet { issuer, keys }
                if keys.as_ref().is_none_or(|it| it.len() <= KEY_SET_BYTES_MAX) =>
            {
                let (shared, rules) = (&mut self.shared, self.access.followed());
                (self.logins).receive_key_set(shared, rules, entry, issuer, keys.as_deref())?;
            }
            Update::Above { revision, unbound } => {
                (home.above, home.unbound) = (*revision, *unbound);
            }
            Update::EndLogins if home.later.shares_rules => {
                self.logins.end_all(&mut self.shared, entry.time);
            }
            Update::EndLogins => self.logins.end_logins_of_home(&mut self.shared),
            Update::Key(copy) if home.keyrings.contains_key(&copy.info.name.keyring()) => {
                self.receive_key(entry, home, copy)?;
            }
            Update::DataKey(id, new) => {
                self.keys.receive_data_key(
                    &mut self.shared,
                    &self.access,
                    entry,
                    *id,
                    new.as_deref(),
                )?;
            }
            Update::Position(keyring, position) => match home.keyrings.get(keyring).cloned() {
                Some(ours) if ours.share == position.share => {
                    self.receive_position(entry, home, (keyring, &ours), position.clone())?;
                }
                Some(_) | None => return misfit("a keyring that is not shared"),
            },
            Update::OtherSite(other) if other.as_ref().is_none_or(|it| it.is_bounded()) => {
                home.other = other.clone().map(Into::into);
            }
            Update::EarlierHomes(all) => home.receive_earlier_homes(all),
            Update::DeletedDataKeys(ids) if ids.len() <= LISTED_DELETIONS_MAX => {
                for (id, recoveries) in ids {
                    self.shared.spend(*id, Spent::Deleted, *recoveries);
                }
            }
            Update::Paired(id) => self.become_standby(entry, home, *id),
            Update::StepUp(handover) => self.step_up(entry, home, handover),
            Update::Moved(moved) => self.follow_new_home(home, moved)?,
            Update::Inherit(inheritance) if home.later.partner.is_some() => {
                self.inherit(inheritance);
            }
            Update::ServiceKey(_)
            | Update::DeletedDataKeys(_)
            | Update::Inherit(_)
            | Update::OtherSite(_)
            | Update::CredentialKeys(_)
            | Update::Shares { .. }
            | Update::Rules { .. }
            | Update::KeySet { .. }
            | Update::Key(_) => {
                return misfit("too much, or something outside the shared keyrings");
            }
        }
        Ok(())
    }

    fn list_shares(
        &mut self,
        entry: Entry,
        home: &mut Home,
        shares: &BTreeMap<KeyringName, Revision>,
    ) {
        for (keyring, position) in home.keyrings.clone() {
            let stays =
                |share: &Revision| *share == position.share || position == Position::UNLISTED;
            if !shares.get(&keyring).is_some_and(stays) {
                self.give_up((entry, Cause::Unshare), home, &keyring);
            }
        }
        home.refused.clear();
        if shares.is_empty() && home.later.partner.is_none() {
            (home.service_key, home.credential_keys) = (None, None);
        }
        for (keyring, share) in shares {
            let held = home.keyrings.get(keyring);
            if held.is_some_and(|it| it.share == *share) {
                continue;
            }
            let has_keys = self
                .keys
                .list(&format!("{keyring}/"), None)
                .next()
                .is_some();
            if held.is_none() && (has_keys || self.access.count_on(keyring.as_str()) > 0) {
                home.refused.insert(keyring.clone());
            } else {
                let position = Position {
                    share: *share,
                    ..Position::default()
                };
                home.keyrings.insert(keyring.clone(), position);
                home.rules_changed = entry.revision;
                let note = Note {
                    keyring: keyring.to_string(),
                    ..Note::default()
                };
                self.shared.record_event(entry, Op::ReceiveKeyring, note);
            }
        }
    }
}
