//! Draws the next change of a site. The names are few, so both sites often change the same thing.

use super::KEYRING;
use crate::invariants::regions::merges::{Picture, State, Subject};
use conclave_client::v1;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

/// One name can be that of a key in one site, and that of an alias in the other.
const KEY_NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const ALIAS_NAMES: [&str; 3] = ["f", "g", "h"];
const LABELS: [&str; 2] = ["env", "owner"];
/// Leaves some names free for the split.
const KEYS_BEFORE: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Suspend,
    Resume,
    Disable,
    Enable,
    Deactivate,
    Compromise,
    Schedule { force: bool },
    Cancel,
}

#[derive(Clone, Debug)]
pub(super) enum Change {
    Create(String, v1::RewrapPolicy, v1::Protection),
    Rotate(usize),
    /// Changes the state of a key or a version.
    Step(Subject, Step),
    Release(usize),
    Policy(usize, v1::RewrapPolicy),
    Label(usize, String, Option<String>),
    Alias(String, Option<usize>),
    Rule {
        text: String,
        adds: bool,
    },
    Encrypt(usize),
    Register {
        key: usize,
        has_life: bool,
    },
    Mark(usize, v1::KeyState),
    Delete(usize),
}

pub(super) struct Draw<'a> {
    pub(super) rng: &'a mut ChaCha8Rng,
    pub(super) site: &'a Picture,
    pub(super) has_hsm_keys: bool,
    pub(super) is_split: bool,
}

impl Draw<'_> {
    /// Most changes fit the site's state. The site refuses the others.
    pub(super) fn change(&mut self) -> Change {
        loop {
            if let Some(change) = self.try_once() {
                return change;
            }
        }
    }

    fn try_once(&mut self) -> Option<Change> {
        let site = self.site;
        let is_live = |it: &&Subject| {
            matches!(it, Subject::Key(_)) && site.state(it) != Some(State::Destroyed)
        };
        let keys: Vec<_> = site.facts.keys().filter(is_live).collect();
        let in_service = (keys.iter()).filter(|it| site.state(it) <= Some(State::Disabled));
        let lacks_keys = in_service.count() < KEYS_BEFORE;
        if self.rng.random_ratio(1, 2) && lacks_keys && !self.is_split {
            return self.create();
        }
        let key = keys.choose(self.rng).and_then(|it| it.key());
        Some(match self.rng.random_range(0..44) {
            0..3 if self.is_split => self.create()?,
            0..7 => Change::Rotate(key?),
            7..12 => self.step(Subject::Key(key?))?,
            12..18 => {
                let version = self.pick(|it| matches!(it, Subject::Version(..)))?;
                self.step(version)?
            }
            18..20 => {
                let scheduled = self.pick(|it| site.state(it) == Some(State::Scheduled))?;
                Change::Step(scheduled, Step::Cancel)
            }
            20 => {
                let is_ending = |it: &Subject| site.state(it) >= Some(State::Scheduled);
                let ending = self.pick(|it| matches!(it, Subject::Key(_)) && is_ending(it))?;
                Change::Release(ending.key()?)
            }
            21 => Change::Policy(key?, self.policy()),
            22..25 => {
                let value = self.rng.random_range(0..4);
                let value = (value > 0).then(|| format!("v{value}"));
                Change::Label(key?, (*LABELS.choose(self.rng)?).to_owned(), value)
            }
            25..28 => {
                let name = format!("{KEYRING}/{}", ALIAS_NAMES.choose(self.rng)?);
                let deletes = site.has(&Subject::Alias(name.clone())) && self.rng.random();
                Change::Alias(name, if deletes { None } else { Some(key?) })
            }
            28..34 => self.rule()?,
            34..37 => Change::Encrypt(key?),
            37..41 => Change::Register {
                key: key?,
                has_life: self.rng.random(),
            },
            _ => self.data_key_change()?,
        })
    }

    fn pick(&mut self, fits: impl Fn(&Subject) -> bool) -> Option<Subject> {
        let all: Vec<_> = self.site.facts.keys().filter(|it| fits(it)).collect();
        all.choose(self.rng).map(|it| (*it).clone())
    }

    fn create(&mut self) -> Option<Change> {
        let names = KEY_NAMES.map(|it| format!("{KEYRING}/{it}"));
        let is_free = |name: &&String| {
            let mut keys = self.site.facts.keys().filter_map(Subject::key);
            keys.all(|it| self.site.name(it) != Some(name))
        };
        let free: Vec<_> = names.iter().filter(is_free).collect();
        let name = (*free.choose(self.rng)?).clone();
        let protection = if self.has_hsm_keys && self.rng.random() {
            v1::Protection::Hsm
        } else {
            v1::Protection::Software
        };
        Some(Change::Create(name, self.policy(), protection))
    }

    fn policy(&mut self) -> v1::RewrapPolicy {
        v1::RewrapPolicy {
            by_hand: self.rng.random_ratio(1, 3),
            deactivate_old_versions: self.rng.random_ratio(1, 3),
        }
    }

    fn step(&mut self, subject: Subject) -> Option<Change> {
        let schedule = Step::Schedule {
            force: self.rng.random_ratio(3, 4),
        };
        let steps: &[Step] = match self.site.state(&subject)? {
            State::Scheduled => &[Step::Cancel],
            State::Destroyed => &[],
            State::Compromised | State::Deactivated => &[schedule],
            _ if self.rng.random_ratio(1, 5) => &[Step::Deactivate, Step::Compromise],
            State::Active => &[Step::Suspend, Step::Disable, schedule],
            State::Suspended => &[Step::Resume, Step::Resume, Step::Disable, schedule],
            State::Disabled => &[Step::Enable, Step::Enable, schedule],
        };
        Some(Change::Step(subject, *steps.choose(self.rng)?))
    }

    /// No rule is about a principal who calls.
    fn rule(&mut self) -> Option<Change> {
        let key = format!("{KEYRING}/{}", KEY_NAMES.choose(self.rng)?);
        let (start, place) = *[
            ("allow ann user", KEYRING),
            ("allow ben decrypt", KEYRING),
            ("allow ann user", "*"),
            ("deny ben encrypt", KEYRING),
            ("deny ben all", "*"),
            ("deny ann decrypt", &key),
            ("deny ann decrypt", &key),
        ]
        .choose(self.rng)?;
        let text = format!("{start} on {place}");
        let adds = !self.site.has(&Subject::Rule(text.clone()));
        Some(Change::Rule { text, adds })
    }

    fn data_key_change(&mut self) -> Option<Change> {
        let Subject::DataKey(number) = self.pick(|it| matches!(it, Subject::DataKey(_)))? else {
            return None;
        };
        Some(match self.rng.random_range(0..4) {
            0 => Change::Mark(number, v1::KeyState::Deactivated),
            1 => Change::Mark(number, v1::KeyState::Compromised),
            _ => Change::Delete(number),
        })
    }
}
