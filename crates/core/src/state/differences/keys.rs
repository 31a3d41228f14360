//! The differences in one key, with its versions and aliases.

use super::Comparison;
use super::base::BaseOf;
use crate::ids::VersionNumber;
use crate::keys::{Key, Keys, is_person_key, name_after_merge};
use crate::lifecycle::{KeyState, Life, Transition};
use crate::merge::{self, Difference, Effect, KeyFacts, Side, merge_key, merge_life};
use crate::regions::KeyStates;
use conclave_record::DurationMs;
use std::collections::BTreeSet;

impl Comparison<'_> {
    pub(super) fn key(&self, theirs: &KeyStates) -> Vec<Difference> {
        let (keys, facts) = (&self.state.keys, &theirs.facts);
        let is_sound = facts.name.keyring() == *self.keyring
            && facts.lives.values().all(|it| it.is_reachable());
        let key = match keys.by_id(facts.id) {
            None if is_sound => {
                let key = self
                    .lacking_key(theirs)
                    .into_iter()
                    .chain(self.namesake(facts));
                return key.chain(self.lacking_aliases(theirs)).collect();
            }
            Some(key) if is_sound && key.info.name.keyring() == *self.keyring => key,
            None | Some(_) => return Vec::new(),
        };
        let (ours, own_base) = (keys.facts_of(key), self.state.shared.base.key(facts.id));
        if key.info.state == KeyState::Destroyed {
            // A site that has taken its keyrings back may have destroyed the key before its own base began.
            let was_alive = matches!(self.base, BaseOf::ReturningSite | BaseOf::Nobody)
                || own_base.is_none_or(|it| it.facts.state(None) != ours.state(None));
            return self
                .destroyed_key(key, theirs)
                .filter(|_| was_alive)
                .into_iter()
                .collect();
        }
        let is_replayed = theirs.base.as_ref().is_some_and(|it| it.is_replayed);
        let losses = &self.state.shared.base.losses;
        let base = match self.base.for_item(is_replayed) {
            BaseOf::RestoredHome(loss) | BaseOf::UnawareHome(loss) | BaseOf::Stranger(loss) => {
                Some(losses.key_after(loss, ours.id).unwrap_or(&ours))
            }
            BaseOf::Home => Some(own_base.map_or(&ours, |it| &it.facts)),
            BaseOf::ReturningSite | BaseOf::RestoredSite => {
                Some(theirs.base.as_ref().map_or(facts, |it| &it.facts))
            }
            BaseOf::Nobody => None,
            // So only a compromise is news.
            BaseOf::Outdated => return self.lacking_versions(key, theirs).collect(),
        };
        let none = BTreeSet::new();
        let merged = merge_key(&merge::Keys {
            base,
            home: &ours,
            returning: facts,
            destroyed: own_base.map_or(&none, |it| &it.destroyed),
            is_signed: self.is_signed,
            is_used_at_home: &|part| Keys::is_used_since(key, part, self.since),
            is_wrapping: &|part| keys.wraps_data_keys(facts.id, part),
            is_free: &|name| name.keyring() == *self.keyring && keys.spelling_of(name).is_none(),
        });
        let merged = merged.into_iter().map(|it| self.spare_own_version(key, it));
        let found = merged.chain(self.lacking_versions(key, theirs));
        let mut found: Vec<_> = found.collect();
        if found.iter().any(|it| it.effect.stops(key.info.primary)) {
            let words =
                "its primary version will no longer protect data. Rotate the key after the merge";
            found.push(Difference::new(
                ours.name.as_str(),
                words,
                Some(ours.id),
                Effect::Listed,
            ));
        }
        found
    }

    fn destroyed_key(&self, key: &Key, theirs: &KeyStates) -> Option<Difference> {
        let state = theirs.facts.state(None)?;
        let used = match theirs.last_use.map(|at| self.since.0.checked_sub(at.0)) {
            None => "has never used it".to_owned(),
            Some(Some(ms)) => format!("has last used it {} before the split began", DurationMs(ms)),
            Some(None) => "has used it since the split began".to_owned(),
        };
        let numbers = theirs.facts.lives.keys().flatten();
        let more = numbers
            .filter(|it| key.versions.get(**it).is_none())
            .count();
        let words = format!(
            "DESTROYED at home, {state} in the returning site. That copy will be erased, with {more} version(s) that only it has. That site {used}"
        );
        let (name, id) = (key.info.name.as_str(), Some(key.info.id));
        (state != KeyState::Destroyed).then(|| Difference::new(name, &words, id, Effect::Lost))
    }

    fn lacking_key(&self, theirs: &KeyStates) -> Option<Difference> {
        let (state, facts) = (self.state, &theirs.facts);
        let life = *facts.lives.get(&None)?;
        let is_gone = matches!(life.state, KeyState::Destroyed | KeyState::DestroyScheduled);
        let mut versions = facts.lives.iter().filter(|(part, _)| part.is_some());
        if !self.is_signed && versions.all(|(_, life)| life.state == KeyState::Destroyed) {
            return None;
        }
        let is_taken = state.keys.is_name_taken(&state.shared, &facts.name);
        let returned = Keys::returned_life(life, self.is_signed && !is_taken);
        let kept = if is_gone && self.is_signed {
            life
        } else {
            returned
        };
        let to = self.stopped_at_home(facts, None, kept);
        let words = if is_taken {
            let name = name_after_merge(&facts.name, facts.id);
            let advice = is_person_key(&facts.name)
                .then_some(". If this person is erased, erase them again");
            format!(
                "each site has its own key of this name. That of the returning site comes back {to}, as {name}{}",
                advice.unwrap_or_default()
            )
        } else {
            format!("only the returning site has it. It comes back {to}")
        };
        // A rival of the name needs a decision.
        let effect = if is_taken {
            Effect::Listed
        } else {
            Effect::Returns
        };
        Some(Difference::new(facts.name.as_str(), &words, None, effect))
    }

    fn stopped_at_home(&self, key: &KeyFacts, part: Option<VersionNumber>, life: Life) -> KeyState {
        let (keys, shared) = (&self.state.keys, &self.state.shared);
        (keys.stopped_at_home(shared, (key.id, part), life, key.past(part))).state
    }

    /// The aliases of a key that only the returning site has come back with it, unless home uses their names.
    fn lacking_aliases(&self, theirs: &KeyStates) -> impl Iterator<Item = Difference> {
        let (keys, name) = (&self.state.keys, &theirs.facts.name);
        let is_gone = theirs.facts.state(None) == Some(KeyState::Destroyed);
        theirs.facts.aliases.iter().map(move |alias| {
            let (result, effect) = match keys.spelling_of(alias) {
                None if is_gone => ("Home does not get it", Effect::Listed),
                Some(_) => ("Home keeps its own use of the name", Effect::Listed),
                None => ("Home gets it", Effect::Returns),
            };
            let words = format!("leads to {name} only in the returning site. {result}");
            Difference::new(&format!("alias {alias}"), &words, None, effect)
        })
    }

    /// The returning site has destroyed a key that only it had. If the name stands for a person, home's key must not go on serving.
    fn namesake(&self, theirs: &KeyFacts) -> Option<Difference> {
        let (name, state) = (&theirs.name, theirs.state(None)?);
        let is_erased = state == KeyState::DestroyScheduled && is_person_key(name);
        let name = (is_erased || state == KeyState::Destroyed).then_some(name)?;
        let is_new = |it: &&Key| self.base != BaseOf::Outdated && it.info.created_at >= self.since;
        let key = self.state.keys.get(name).filter(is_new)?;
        let disabled = key.info.life().after(Transition::Disable)?;
        let words =
            "the returning site has destroyed its own key of this name. Home's will be DISABLED";
        let effect = Effect::Life(None, disabled);
        Some(Difference::new(
            name.as_str(),
            words,
            Some(key.info.id),
            effect,
        ))
    }

    /// Also the compromises that an outdated copy knows.
    fn lacking_versions(&self, key: &Key, theirs: &KeyStates) -> impl Iterator<Item = Difference> {
        theirs.facts.lives.iter().filter_map(move |(part, life)| {
            let version = part.map(|it| key.versions.get(it).map(crate::keys::KeyVersion::life));
            let words = match version.unwrap_or(Some(key.info.life())) {
                None if life.state == KeyState::Destroyed && !self.is_signed => return None,
                None => {
                    let returned = Keys::returned_life(*life, true);
                    let is_kept = self.is_signed && life.state == KeyState::DestroyScheduled;
                    let kept = if is_kept { *life } else { returned };
                    let to = self.stopped_at_home(&theirs.facts, *part, kept);
                    format!("only the returning site has it. It comes back {to}")
                }
                Some(_) if key.recoveries(*part) > theirs.facts.past(*part).recoveries => {
                    return None;
                }
                Some(ours) if self.base == BaseOf::Outdated && is_compromised(ours, *life) => {
                    "only the returning site knows that it is COMPROMISED. Home takes that"
                        .to_owned()
                }
                Some(_) => return None,
            };
            let subject = theirs.facts.subject(*part);
            Some(Difference::new(
                &subject,
                &words,
                Some(key.info.id),
                Effect::Returns,
            ))
        })
    }
}

/// Whether only the returning site knows of a compromise.
fn is_compromised(ours: Life, theirs: Life) -> bool {
    let side = |life| Side {
        life,
        has_cancelled: false,
    };
    merge_life(Some(theirs), side(ours), side(theirs), true) != ours
        && theirs.earlier.unwrap_or(theirs.state) == KeyState::Compromised
}
