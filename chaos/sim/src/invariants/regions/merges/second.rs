//! Judges a merge that makes up for an earlier merge or a switchover, which a restore or a takeover has undone in one site.

use super::picture::{Picture, State, Subject, subjects};
use super::record::Record;
use crate::invariants::broken;
use conclave_checker::invariants::Violation;

pub(crate) struct SecondMerge<'a> {
    pub(crate) record: &'a Record,
    /// What the returning site has. It includes all that home has lost.
    pub(crate) returning: &'a Picture,
    pub(crate) home: &'a Picture,
    /// Home, if the first merge has dropped the rights that it gave in the split. It may give them after all.
    pub(crate) giver: Option<usize>,
    pub(crate) merged: &'a Picture,
}

impl SecondMerge<'_> {
    pub(crate) fn check(&self) -> Result<(), Violation> {
        for subject in subjects([self.returning, self.home, self.merged]) {
            let fail = |promise, what: &str| {
                let [returning, home, merged] =
                    [self.returning, self.home, self.merged].map(|picture| picture.get(subject));
                let detail = format!(
                    "{subject:?} {what}: {returning:?} in the returning site, {home:?} at home, and now {merged:?}"
                );
                Err(broken("second_merges_lose_nothing", promise, detail))
            };
            if self.is_lost(subject) {
                return fail("P2", "is lost");
            }
            if self.is_revived(subject) {
                return fail("P1", "gives a right again");
            }
        }
        Ok(())
    }

    fn is_lost(&self, subject: &Subject) -> bool {
        let sites = [self.returning, self.home];
        let is_material = matches!(
            subject,
            Subject::Key(_) | Subject::Version(..) | Subject::DataKey(_)
        );
        is_material
            && sites.iter().any(|site| site.has(subject))
            && !self.is_ending(subject)
            && !self.record.has_deleted(subject)
            && (!self.merged.has(subject) || is_ending(self.merged, subject))
    }

    /// Whether either site has ended the material. One site may have ended the version that wraps a data key in the other.
    fn is_ending(&self, subject: &Subject) -> bool {
        let sites = [self.returning, self.home];
        let mut parts = sites.iter().filter_map(|site| material_of(site, subject));
        parts.any(|part| sites.iter().any(|site| is_ending(site, part)))
    }

    fn is_revived(&self, subject: &Subject) -> bool {
        let (returning, merged) = (self.returning, self.merged);
        let is_given = |subject: &Subject| {
            let giver = self.giver;
            giver.is_some_and(|site| self.record.changes_of(site, subject).next().is_some())
        };
        match subject {
            Subject::Key(key) | Subject::Version(key, _) => {
                returning.has(subject)
                    && !returning.opens(subject)
                    && merged.opens(subject)
                    && ![subject, &Subject::Key(*key)].into_iter().any(is_given)
            }
            Subject::DataKey(_) => merged.has(subject) && self.record.has_deleted(subject),
            Subject::Rule(text) => {
                let permits = |site: &Picture| site.has(subject) == text.starts_with("allow ");
                // No rule can name an alias.
                let name = text.rsplit(' ').next().unwrap_or_default();
                let is_on_alias = merged.has(&Subject::Alias(name.to_owned()));
                permits(merged) && !permits(returning) && !is_given(subject) && !is_on_alias
            }
            Subject::Name(_) | Subject::Policy(_) | Subject::Label(..) | Subject::Alias(_) => false,
        }
    }
}

/// The key or the version itself, or the version that wraps a data key.
fn material_of<'a>(site: &'a Picture, subject: &'a Subject) -> Option<&'a Subject> {
    if let Subject::DataKey(number) = subject {
        site.wrappers.get(number)
    } else {
        Some(subject)
    }
}

/// Whether the key or the version is destroyed, or is scheduled for that.
fn is_ending(site: &Picture, subject: &Subject) -> bool {
    let key = subject.key().map(Subject::Key);
    let mut both = key.iter().chain([subject]);
    both.any(|part| site.state(part) >= Some(State::Scheduled))
}
