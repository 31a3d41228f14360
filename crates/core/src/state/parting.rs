//! In a region: the ways in which the copy of home's keys ends. The region erases it, hands it back to a new home, or takes it over.

use super::State;
use super::home_rules::is_on;
use crate::audit::{Note, Replay, Replayed};
use crate::entry::Entry;
use crate::erasure::Cause;
use crate::keys::BlockOwner;
use crate::level::Feature;
use crate::lifecycle::KeyState;
use crate::merge::Basis;
use crate::names::KeyringName;
use crate::places::{Place, PlaceKind};
use crate::refusal::{PairRefusal, Refusal, RegionRefusal};
use crate::regions::{Home, Regions};
use crate::rules::{EVERY, Rule, Scope};
use conclave_record::details::StateChange;
use conclave_record::{AuditOperation as Op, AuditRecord};
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// Erases home's keyrings. From now on, nothing of home names a caller here.
    pub(super) fn leave(&mut self, entry: Entry, cause: Cause) -> Result<(), Refusal> {
        let mut home = self.regions.home().ok_or(RegionRefusal::NoHome)?.clone();
        // The standby may be leaving at this moment, because this site has all keys.
        if matches!(cause, Cause::Leaving) && self.regions.handover().is_some() {
            return Err(PairRefusal::SteppedDown.into());
        }
        if let (Cause::Leaving, Some((standby, _))) = (cause, self.regions.standby()) {
            return Err(PairRefusal::HasStandby(standby.name.clone()).into());
        }
        for keyring in home.keyrings.clone().keys() {
            self.give_up((entry, cause), &mut home, keyring);
        }
        self.leave_quietly(entry);
        Ok(())
    }

    /// For a restore.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the caller has chosen these operations"
    )]
    pub(super) fn follow_again(
        &mut self,
        entry: Entry,
        record: &AuditRecord,
        operation: Op,
    ) -> Replay {
        let Some(mut home) = self.regions.home().cloned() else {
            return Ok(Replayed::Lost);
        };
        match operation {
            Op::ReceiveKey => {
                let to = KeyState::parse(&record.read::<StateChange>()?.to);
                let to = to.ok_or_else(|| record.unreadable("state"))?;
                return Ok(self.keys.receive_again(&mut self.shared, entry, record, to));
            }
            Op::LeaveHome => self.leave_quietly(entry),
            Op::TakeOver if home.has_taken_over => return Ok(Replayed::Needless),
            Op::TakeOver => self.take_over(entry, home),
            Op::FormPair => {
                self.join_rules(entry);
                home.later.shares_rules = true;
                self.put_home(home);
            }
            Op::DropKeyring => {
                let keyring =
                    KeyringName::new(&record.keyring).map_err(|_| record.unreadable("keyring"))?;
                self.drop_keyring((entry, Cause::Replay), &mut home, &keyring);
                self.put_home(home);
            }
            _ => {
                let (mut remove, mut add) = super::restore::rules_of(record)?;
                for rules in [&mut remove, &mut add] {
                    rules.retain(|it| is_on(&home, it));
                }
                self.change_home_rules(entry, &mut home, &remove, &add);
                self.put_home(home);
            }
        }
        Ok(Replayed::Done)
    }

    /// Erases a keyring of home, and records why.
    pub(super) fn give_up(
        &mut self,
        (entry, cause): (Entry, Cause),
        home: &mut Home,
        keyring: &KeyringName,
    ) {
        self.drop_keyring((entry, cause), home, keyring);
        let words = if self.has(Feature::HandBack) {
            cause.words()
        } else {
            ""
        };
        let note = Note {
            keyring: keyring.to_string(),
            ..Note::of(words.to_owned())
        };
        self.shared.record_event(entry, Op::DropKeyring, note);
    }

    fn drop_keyring(
        &mut self,
        (entry, cause): (Entry, Cause),
        home: &mut Home,
        keyring: &KeyringName,
    ) {
        if home.forget(keyring) {
            if home.later.shares_rules {
                self.clouds
                    .forget_keyring(&mut self.shared, keyring.as_str());
            }
            self.keys
                .erase_keys(&mut self.shared, (entry, cause), keyring, |_| true);
            let rules = self.access.followed().rules_on(keyring.as_str());
            let rules = rules.cloned().collect();
            self.change_home_rules(entry, home, &rules, &BTreeSet::new());
        }
    }

    fn leave_quietly(&mut self, entry: Entry) {
        let rules = self
            .access
            .of_home()
            .into_iter()
            .flat_map(crate::Access::rules);
        let rules = rules.cloned().collect();
        self.change_home_rules(entry, &mut Home::default(), &rules, &BTreeSet::new());
        self.logins.end_logins_of_home(&mut self.shared);
        self.regions.put_home(&mut self.shared.rows, None);
        self.forget_given_up();
        self.put_proposal(None);
        self.follow_with_rules();
        // No revision may go back.
        self.access.settle(EVERY, Some(entry.revision));
    }

    /// Home's rules join this cluster's own, also those on `*`.
    pub(super) fn join_rules(&mut self, entry: Entry) {
        let theirs = self.access.stop_following(true);
        let mut by_home: BTreeMap<Scope, BTreeSet<Rule>> = BTreeMap::new();
        for rule in theirs.rules() {
            Regions::save_home_rule(&mut self.shared.rows, rule, false);
            by_home
                .entry(rule.scope.home())
                .or_default()
                .insert(rule.clone());
        }
        self.logins.take_over_key_sets(&mut self.shared, &theirs);
        for rules in by_home.values() {
            self.commit_rules(entry.revision, &BTreeSet::new(), rules);
        }
        self.access.settle(EVERY, Some(entry.revision));
    }

    pub(super) fn take_over(&mut self, entry: Entry, mut home: Home) {
        let own = self.access.rules_on(EVERY);
        let own = own.filter(|it| self.access.of_home().is_some_and(|home| !home.contains(it)));
        let own: Vec<_> = own.cloned().collect();
        self.join_rules(entry);
        // Home has merged what an outdated copy has.
        let basis = if home.merging().was_home && home.keeps_keys_of_another() {
            Basis::Unknown
        } else {
            Basis::Copy
        };
        let copies = home
            .keyrings
            .iter()
            .map(|(name, it)| (name.clone(), it.whole));
        self.begin_split((entry, entry.time), basis, copies, home.named());
        let is_restored = home.merging().is_restored;
        if let Some(mut split) = self.shared.base.split().filter(|_| is_restored).cloned() {
            // Each copy of this site's own keys may be from the lost time.
            split.restored_after = Some(crate::Revision(0));
            self.shared.base.put_split(&mut self.shared.rows, split);
        }
        // Home never had these, so it has not removed them.
        for rule in &own {
            (self.shared.base).note_rule(&mut self.shared.rows, rule, false);
        }
        let knows_pairs = self.has(Feature::Pairs);
        // The row of level 3 has no room for the entry.
        let now = if knows_pairs {
            entry.revision
        } else {
            crate::Revision(0)
        };
        if self.has(Feature::Merges) {
            home.note_earlier_home();
        }
        let keyrings = home.become_home(now);
        for keyring in &keyrings {
            self.take_keyring(entry, keyring, BlockOwner::Region);
            let (kind, name) = (
                PlaceKind::FormerRegion(keyring.clone()),
                "the former home".to_owned(),
            );
            self.shared
                .note_former(Place::new(kind, name, crate::Revision(0), entry.time));
        }
        self.keys.count_without_backup(&self.custodians);
        self.adopt_destructions();
        if knows_pairs {
            home.note_takeover(now, keyrings);
        }
        self.put_proposal(None);
        self.put_home(home);
    }
}
