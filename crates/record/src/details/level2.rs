//! Reads the details of records up to level 2 (release 0.1.0), which have them only as text. No other code reads a record's text.
//! A text that does not fit gives `None`, never a default.

use crate::details::{
    CloudDelivery, CloudOrder, Export, IssuerKeys, LostCustodian, NewLevel, NewMaterial, Restore,
    RevokedPasskeys, Rotation, ShareSet, StateChange, TargetChange, TimeCorrection, UnsealAttempt,
    Upgrade,
};
use crate::duration::DurationMs;
use std::str::FromStr;

pub(crate) trait FromText: Sized {
    fn from_text(text: &str) -> Option<Self>;
}

/// The parts of `text` that stand for the `{}` of `pattern`.
fn scan<'a, const N: usize>(text: &'a str, pattern: &str) -> Option<[&'a str; N]> {
    let mut words = pattern.split("{}");
    let mut rest = text.strip_prefix(words.next()?)?;
    let mut parts = Vec::new();
    for word in words {
        let part;
        (part, rest) = match word {
            "" => (rest, ""),
            word => rest.split_once(word)?,
        };
        parts.push(part);
    }
    parts.try_into().ok().filter(|_| rest.is_empty())
}

fn number<T: FromStr>(text: &str) -> Option<T> {
    text.parse().ok()
}

fn bytes<const N: usize>(digits: &str) -> Option<Vec<u8>> {
    hex::decode(digits).ok().filter(|bytes| bytes.len() == N)
}

fn word(text: &str) -> Option<String> {
    (!text.is_empty() && !text.contains(' ')).then(|| text.to_owned())
}

impl FromText for StateChange {
    fn from_text(text: &str) -> Option<Self> {
        let mut parts = text.split(", ");
        let [from, to] = scan(parts.next()?, "{} -> {}")?;
        let mut change = Self::new(word(from)?, word(to)?);
        for part in parts {
            if let Some([period]) = scan(part, "in {}") {
                change.waiting_period_ms = DurationMs::parse(period)?.0;
            } else if let Some([record]) = scan(part, "as record {} asked") {
                change.asked_by_record = Some(number(record)?);
            } else if part == "forced" {
                change.forced = true;
            } else if part == "it wraps no registered data key any more" {
                change.by_rewrap_policy = true;
            } else {
                return None;
            }
        }
        Some(change)
    }
}

impl FromText for Rotation {
    fn from_text(text: &str) -> Option<Self> {
        let period_ms = match text {
            "never" => 0,
            _ => DurationMs::parse(text.strip_prefix("every ")?)?.0,
        };
        Some(Self { period_ms })
    }
}

impl FromText for NewMaterial {
    fn from_text(text: &str) -> Option<Self> {
        let mut material = Self::default();
        for part in text.split_terminator(", ") {
            match part.rsplit_once(' ')? {
                ("by import job", id) => material.import_job_id = bytes::<16>(id)?,
                ("origin", origin) => material.origin = word(origin)?,
                ("fingerprint", digits) => material.fingerprint = bytes::<32>(digits)?,
                _ => return None,
            }
        }
        Some(material)
    }
}

impl FromText for ShareSet {
    fn from_text(text: &str) -> Option<Self> {
        let [threshold, custodians, rest] = scan(text, "{} of {}, set {}")?;
        // Only a handover names a generation and a KEK.
        let [set, generation, kek] =
            scan(rest, "{}, generation {}, KEK {}").unwrap_or([rest, "0", "0"]);
        Some(Self {
            set_id: bytes::<16>(set)?,
            threshold: number(threshold)?,
            custodians: number(custodians)?,
            generation: number(generation)?,
            kek: number(kek)?,
        })
    }
}

impl FromText for UnsealAttempt {
    fn from_text(text: &str) -> Option<Self> {
        let [set, attempt] = scan(text, "set {}, attempt {}")?;
        Some(Self {
            set_id: bytes::<16>(set)?,
            attempt_id: bytes::<16>(attempt)?,
        })
    }
}

impl FromText for LostCustodian {
    fn from_text(text: &str) -> Option<Self> {
        word(text).map(|name| Self { name })
    }
}

impl FromText for TimeCorrection {
    fn from_text(text: &str) -> Option<Self> {
        let [length] = scan(text, "set back by {} ms")?;
        number(length).map(|set_back_ms| Self { set_back_ms })
    }
}

impl FromText for NewLevel {
    fn from_text(text: &str) -> Option<Self> {
        number(text.strip_prefix("to level ")?).map(|level| Self { level })
    }
}

impl FromText for Restore {
    fn from_text(text: &str) -> Option<Self> {
        let mut parts = text.split("; ").peekable();
        let [index, records] = scan(parts.next()?, "from entry {} with {} records")?;
        let changes = "later changes: {} made again, {} to repeat, {} lost";
        let [made_again, to_repeat, lost] = scan(parts.next()?, changes)?;
        let until_record = match parts.next_if(|part| part.starts_with("until ")) {
            Some(part) => Some(number(part.strip_prefix("until record ")?)?),
            None => None,
        };
        Some(Self {
            backup_index: number(index)?,
            backup_records: number(records)?,
            made_again: number(made_again)?,
            to_repeat: number(to_repeat)?,
            lost: number(lost)?,
            until_record,
            warnings: parts.map(str::to_owned).collect(),
        })
    }
}

impl FromText for IssuerKeys {
    fn from_text(text: &str) -> Option<Self> {
        let (issuer, digest) = text.rsplit_once(" has the keys with SHA-256 ")?;
        Some(Self {
            issuer: issuer.to_owned(),
            sha256: bytes::<32>(digest)?,
        })
    }
}

impl FromText for RevokedPasskeys {
    fn from_text(text: &str) -> Option<Self> {
        let [which, principal] = scan(text, "{} of {}")?;
        Some(Self {
            principal: word(principal)?,
            fingerprint: Some(word(which)?).filter(|which| which != "all"),
        })
    }
}

impl FromText for TargetChange {
    fn from_text(text: &str) -> Option<Self> {
        let (target, description, forced) = match text.split_once(' ') {
            None => (text, "", false),
            Some((target, "with its copies")) => (target, "", true),
            Some((target, rest)) => (target, rest.strip_prefix("is ")?, false),
        };
        Some(Self {
            target: word(target)?,
            description: description.to_owned(),
            forced,
        })
    }
}

impl FromText for CloudOrder {
    fn from_text(text: &str) -> Option<Self> {
        let [target, rest] = scan(text, "{} is to have it {}")?;
        let [wanted, again] = scan(rest, "{}, and gets versions {} again").unwrap_or([rest, ""]);
        let again = again.split_terminator(',').map(number);
        Some(Self {
            target: word(target)?,
            wanted: word(wanted)?,
            versions_again: again.collect::<Option<_>>()?,
        })
    }
}

impl FromText for CloudDelivery {
    fn from_text(text: &str) -> Option<Self> {
        let [target, version, key] = scan(text, "{} has it as version {} of {}")?;
        Some(Self {
            target: word(target)?,
            key_id: key.to_owned(),
            version_id: version.to_owned(),
        })
    }
}

impl FromText for Export {
    fn from_text(text: &str) -> Option<Self> {
        let target = match text {
            "" => String::new(),
            _ => word(text.strip_prefix("for target ")?)?,
        };
        Some(Self { target })
    }
}

/// An upgraded cluster begins at level 3 or higher.
impl FromText for Upgrade {
    fn from_text(_: &str) -> Option<Self> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fmt::Display;

    /// Each text must be read whole: its details give the same text again. With a word more or less at its start, it is refused.
    fn check<T: FromText + Display>(texts: &[&str]) {
        for text in texts {
            let text = text.replace("ID", &"0f".repeat(16));
            let read = T::from_text(&text).map(|details| details.to_string());
            assert_eq!(read.as_ref(), Some(&text));
            assert!(T::from_text(&format!("now {text}")).is_none(), "{text}");
        }
    }

    #[test]
    fn the_texts_of_the_release_are_read_and_no_others() {
        check::<StateChange>(&[
            "ACTIVE -> SUSPENDED",
            "ACTIVE -> DESTROY_SCHEDULED, in 36h, forced",
            "DESTROY_SCHEDULED -> DESTROYED, as record 0 asked",
            "ACTIVE -> DEACTIVATED, it wraps no registered data key any more",
        ]);
        check::<Rotation>(&["never", "every 90d", "every 5400s", "every 3600001ms"]);
        check::<NewMaterial>(&[
            "",
            "origin lent",
            "by import job ID, origin vault",
            "by import job ID, fingerprint IDID",
        ]);
        check::<ShareSet>(&["3 of 5, set ID", "2 of 3, set ID, generation 2, KEK 3"]);
        check::<UnsealAttempt>(&["set ID, attempt ID"]);
        check::<LostCustodian>(&["bob"]);
        check::<TimeCorrection>(&["set back by 60000 ms"]);
        check::<NewLevel>(&["to level 2"]);
        check::<Restore>(&[
            "from entry 7 with 42 records; later changes: 1 made again, 2 to repeat, 3 lost",
            "from entry 7 with 42 records; later changes: 0 made again, 0 to repeat, 0 lost; until record 50; records 60 to 61 are missing",
        ]);
        check::<RevokedPasskeys>(&["all of ann", "SHA256:abc of ann"]);
        check::<TargetChange>(&["a/t", "a/t with its copies", "a/t is AWS with its copies"]);
        check::<CloudOrder>(&[
            "a/t is to have it deleted",
            "a/t is to have it enabled, and gets versions 1,3 again",
        ]);
        check::<CloudDelivery>(&["a/t has it as version 7 of arn:aws:kms:x"]);
        check::<Export>(&["", "for target a/t"]);
    }

    #[test]
    fn a_number_that_does_not_fit_is_no_zero() {
        assert!(Rotation::from_text("every 90 days").is_none());
        assert!(TimeCorrection::from_text("set back by a day ms").is_none());
        assert!(Restore::from_text("from entry 7 with 42 records").is_none());
        assert!(ShareSet::from_text("3 of 5, set 0f").is_none());
    }
}
