//! One search of Locate: which objects match, and which of them come first. An object matches only if it has every attribute of the
//! request: no condition is ever ignored.

use crate::attribute::{Attribute, Attributes, Id, Setter, covers};
use crate::describe::DESCRIBED;
use crate::label;
use crate::limits::SIFTING_MAX;
use crate::object::{self, Object};
use crate::spec::{Enumeration as _, ObjectType, State, Tag};
use crate::ttlv::{Item, Kind, Ttlv};
use conclave_door_kit::sieve::Glance;
use conclave_door_kit::uuid;
use std::cmp::Reverse;

/// A data key has these attributes, whatever its labels say.
const OVER_LABELS: [Tag; 5] = [
    Tag::Name,
    Tag::Sensitive,
    Tag::Extractable,
    Tag::ActivationDate,
    Tag::DeactivationDate,
];

/// The creation time in milliseconds, and the id. The newest object sorts first.
pub(crate) type Match = (Reverse<i64>, String);

pub(crate) struct Search<'a> {
    wanted: &'a Attributes,
    is_oldest_first: bool,
    /// How many of the first matches the answer needs.
    needed: usize,
    kept: Vec<Match>,
    /// The answer needs no match that comes after one of this time.
    last_needed_ms: Option<i64>,
    pub(crate) matches: usize,
    /// The memory of the matches that were kept since this was last reset.
    pub(crate) new_bytes: usize,
}

/// The conditions that a [`Glance`] decides.
pub(crate) struct Sifting<'a> {
    /// As the context of a data key names them.
    types: Vec<String>,
    states: Vec<State>,
    /// Each with the beginning of its labels' names.
    in_labels: Vec<(String, &'a Attribute)>,
    /// Whether there are no other conditions.
    is_all: bool,
    work_left: usize,
}

impl<'a> Search<'a> {
    pub(crate) fn new(wanted: &'a Attributes, is_oldest_first: bool, needed: usize) -> Self {
        Self {
            wanted,
            is_oldest_first,
            needed,
            kept: Vec::new(),
            last_needed_ms: None,
            matches: 0,
            new_bytes: 0,
        }
    }

    pub(crate) fn examine(&mut self, objects: impl Iterator<Item = Object>) {
        let wanted = self.wanted;
        let describes = DESCRIBED.into_iter().any(|tag| wanted.get(tag).is_some());
        for object in objects.map(|it| if describes { it.described() } else { it }) {
            let has = |asked: &Attribute| {
                let mut own = object.attributes.named(&asked.id);
                own.any(|own| fits(own.value.item(), asked, wanted))
            };
            if wanted.0.iter().all(has) {
                self.add(object.created_at, || object.id);
            }
        }
    }

    /// For one page.
    pub(crate) fn sifting(&self) -> Sifting<'a> {
        let wanted = self.wanted;
        let allows = |value: Ttlv| {
            let own = Attribute::from(value);
            (wanted.named(&own.id)).all(|asked| fits(own.value.item(), asked, wanted))
        };
        let types = ObjectType::ALL
            .iter()
            .filter(|it| allows(Tag::ObjectType.number(**it)));
        let states = State::ALL
            .iter()
            .filter(|it| allows(Tag::State.number(**it)));
        let others = (wanted.0.iter()).filter(|it| !it.is(Tag::ObjectType) && !it.is(Tag::State));
        let named = |asked: &'a Attribute| (format!("{}{}", label::ATTRIBUTE, asked.id), asked);
        Sifting {
            types: types.map(|kind| format!("{kind:?}")).collect(),
            states: states.copied().collect(),
            is_all: others.clone().all(is_in_labels),
            in_labels: others.filter(|it| is_in_labels(it)).map(named).collect(),
            work_left: SIFTING_MAX,
        }
    }

    /// Deals with a data key, or returns true if only [`Self::examine`] can.
    pub(crate) fn sift(&mut self, sifting: &mut Sifting<'_>, data_key: &Glance<'_>) -> bool {
        let state = data_key.state.and_then(object::state);
        let kind = data_key
            .context
            .iter()
            .find(|(name, _)| **name == *object::TYPE);
        if !state.is_some_and(|state| sifting.states.contains(&state))
            || !kind.is_some_and(|(_, kind)| sifting.types.iter().any(|it| **it == **kind))
        {
            return false;
        }
        for (start, asked) in &sifting.in_labels {
            // Whole data keys fill the page, and so end it.
            if sifting.work_left == 0 {
                return true;
            }
            let mut labels = data_key
                .labels
                .iter()
                .filter(|(name, _)| name.starts_with(start));
            let has = labels.any(|(name, text)| {
                let work = 1 + (name.len() + text.len()) / 64;
                sifting.work_left = sifting.work_left.saturating_sub(work);
                let own = label::read(name, text).filter(|own| own.id == asked.id);
                own.is_some_and(|own| fits(own.value.item(), asked, self.wanted))
            });
            if !has {
                return false;
            }
        }
        let mut names = data_key.labels.iter().map(|(name, _)| name);
        if !sifting.is_all || names.any(|name| name.starts_with(label::IMPORTED)) {
            return true;
        }
        let created_ms = i64::try_from(data_key.created_at_ms).unwrap_or(i64::MAX);
        self.add(created_ms, || uuid::format(&data_key.id));
        false
    }

    pub(crate) fn kept(&self) -> usize {
        self.kept.len().min(self.needed)
    }

    /// The needed matches, in the order of the answer.
    pub(crate) fn finish(mut self) -> Vec<Match> {
        self.drop_needless();
        self.kept
    }

    fn add(&mut self, created_ms: i64, id: impl FnOnce() -> String) {
        self.matches += 1;
        let is_after = |last| last != created_ms && (last < created_ms) == self.is_oldest_first;
        if self.needed == 0 || self.last_needed_ms.is_some_and(is_after) {
            return;
        }
        let id = id();
        self.new_bytes += 2 * size_of::<Match>() + id.len();
        self.kept.push((Reverse(created_ms), id));
        if self.kept.len() / 2 >= self.needed {
            self.drop_needless();
            self.last_needed_ms = self.kept.last().map(|(time, _)| time.0);
        }
    }

    fn drop_needless(&mut self) {
        self.kept.sort_unstable();
        if self.is_oldest_first {
            self.kept.reverse();
        }
        self.kept.truncate(self.needed);
    }
}

/// Whether a data key matches this attribute exactly if one of its labels does.
fn is_in_labels(asked: &Attribute) -> bool {
    // Without the label, Fresh is false.
    let is_fresh = asked.is(Tag::Fresh) && asked.value.item().number() != 0;
    let is_derived = (OVER_LABELS.into_iter().chain(DESCRIBED)).any(|tag| asked.is(tag));
    is_fresh || (!is_derived && asked.id.setter().is_ok_and(|it| it != Setter::Nobody))
}

fn fits(value: Item<'_>, wanted: &Attribute, all: &Attributes) -> bool {
    let asked = wanted.value.item();
    if wanted.is(Tag::CryptographicUsageMask) {
        return value.number() & asked.number() == asked.number();
    }
    if asked.kind() == Kind::DateTime && matches!(wanted.id, Id::Standard(_)) {
        // Two dates are the ends of a range.
        let dates = || all.named(&wanted.id).map(|it| it.value.item().number());
        return (dates().min()..=dates().max()).contains(&Some(value.number()));
    }
    covers(value, asked)
}
