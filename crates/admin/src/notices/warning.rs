//! [`Warning`]: a finding of status, and what makes it the same one at the next look.

use conclave_core::sha256;
use serde::{Deserialize, Serialize};

/// After these words, a number is a name.
const NUMBERED: [&str; 5] = ["version", "node", "record", "proposal", "principal"];
const UNITS: [&str; 8] = ["", "ms", "s", "m", "h", "d", "%", "Z"];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Warning {
    /// What stays while the warning lasts.
    pub(super) pattern: String,
    pub(super) text: String,
    pub(super) is_urgent: bool,
}

impl Warning {
    /// Numbers, times and spans may change. A name with digits, such as `kms2`, may not. What a backup job says may change, too,
    /// because each attempt names other files.
    pub(super) fn new(text: &str, is_urgent: bool) -> Self {
        let (mut pattern, mut before) = (String::new(), "");
        let subject = text
            .split_once(" says: ")
            .map_or(text, |(subject, _)| subject);
        for word in subject.split(' ') {
            let may_change = is_figure(word) && !NUMBERED.contains(&before);
            if !may_change {
                pattern.extend([word, " "]);
            }
            before = word;
        }
        Self {
            pattern,
            text: text.to_owned(),
            is_urgent,
        }
    }

    /// Warnings that differ only in their figures, and exist at the same time, have different `number`s.
    pub(super) fn id(&self, number: usize) -> u64 {
        let digest = sha256(format!("{number} {}", self.pattern).as_bytes());
        u64::from_be_bytes(*digest.first_chunk().expect("it has 32 bytes"))
    }

    /// Whether status has more endings than it names.
    pub(super) fn cuts_endings(&self) -> bool {
        self.text.contains(" further ending(s) have no line here")
    }

    /// Whether newer endings can push this warning out of status.
    pub(super) fn can_be_cut(&self) -> bool {
        self.text.contains("), which is final at ") || self.cuts_endings()
    }

    pub(super) fn names(&self, name: &str) -> bool {
        (self.text.split(' ')).any(|word| bare(word) == name)
    }
}

fn bare(word: &str) -> &str {
    word.trim_matches(['(', ')', ',', '.', ':', ';'])
}

fn is_figure(word: &str) -> bool {
    let is_number = |number: &str| {
        number.starts_with(|first: char| first.is_ascii_digit())
            && (number.chars()).all(|letter| letter.is_ascii_digit() || ".,:-T".contains(letter))
    };
    let word = bare(word).trim_start_matches(['+', '-']);
    (UNITS.iter()).any(|unit| word.strip_suffix(unit).is_some_and(is_number))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_same(one: &str, other: &str) -> bool {
        Warning::new(one, false).id(0) == Warning::new(other, false).id(0)
    }

    #[test]
    fn figures_may_change() {
        assert!(is_same("only 90 MiB left", "only 7 MiB left"));
        assert!(is_same("a (3 left), 1.5s off", "a (2 left), 900ms off"));
        assert!(is_same(
            "ends at 2027-01-11T09:00:00Z, soon",
            "ends at 2027-02-01T10:30:00.250Z, soon"
        ));
    }

    #[test]
    fn a_job_that_keeps_failing_is_one_warning() {
        let says = |machine, file| format!("the backup job on {machine} says: {file}: disk full");
        assert!(is_same(&says("kms1", "draft-a"), &says("kms1", "draft-b")));
        assert!(!is_same(&says("kms1", "draft-a"), &says("kms2", "draft-a")));
    }

    #[test]
    fn another_subject_is_another_warning() {
        assert!(!is_same("kms1 is sealed", "kms2 is sealed"));
        assert!(!is_same("key pay/1 ends", "key pay/2 ends"));
        assert!(!is_same("key 1/1 ends", "key 1/2 ends"));
        assert!(!is_same("version 3 of a/b ends", "version 4 of a/b ends"));
        assert!(!is_same("a/b v3 ends", "a/b v4 ends"));
        assert!(!is_same("of a/b is overdue", "of a/b, a/c is overdue"));
    }
}
