//! Counts the signatures of witnesses under a checkpoint.

use crate::dialog::Dialog;
use crate::error::Error;
use crate::text;
use conclave_crypto::audit::{cosigned_at, witness_identity};
use std::collections::{BTreeMap, BTreeSet};

/// The name of each witness that has signed, and when it signed.
pub type Witnessed<'a> = BTreeSet<(&'a str, String)>;

/// The witnesses whose signatures a checkpoint must have.
pub struct Quorum<'a> {
    keys: Vec<&'a str>,
    needed: usize,
}

impl<'a> Quorum<'a> {
    /// Makes a quorum of `needed` of these witnesses, or else of all. One key under two names counts once.
    pub fn new(keys: &'a [String], needed: Option<usize>) -> Self {
        let keys = keys.iter().map(|key| (witness_identity(key), key.as_str()));
        let keys: Vec<_> = keys.collect::<BTreeMap<_, _>>().into_values().collect();
        let needed = needed.unwrap_or(keys.len());
        Self { keys, needed }
    }

    /// Returns the witnesses that have signed. Fails if they are too few.
    pub fn check(&self, checkpoint: &str) -> Result<Witnessed<'a>, Error> {
        let (keys, needed) = (&self.keys, self.needed);
        if needed > keys.len() {
            return Err(Error::Usage {
                problem: format!(
                    "--witnesses is {needed}, and only {} different key(s) were given",
                    keys.len()
                ),
                remedy: "add a --witness-key for each witness that you trust",
            });
        }
        let (mut signed, mut missing) = (Vec::new(), Vec::new());
        for &key in keys {
            let name = key.split('+').next().unwrap_or_default();
            match cosigned_at(key, checkpoint) {
                Ok(at) => signed.push((name, text::time_ms(at.saturating_mul(1_000)))),
                Err(_) => missing.push(name),
            }
        }
        if signed.len() < needed {
            return Err(Error::Witness {
                problem: format!(
                    "{} of your witnesses signed this checkpoint, and you need {needed}; missing: {}",
                    signed.len(),
                    missing.join(", ")
                ),
                remedy: "do not trust this log yet, because others may see another one. Ask the operators for an archive with these \
                         signatures, or for a proof from such an archive",
            });
        }
        Ok(signed.into_iter().collect())
    }

    pub fn warn_if_weak(&self, dialog: &dyn Dialog) {
        let (keys, needed) = (&self.keys, self.needed);
        if !keys.is_empty() && needed <= keys.len() / 2 {
            dialog.note("warning: demand more than half of your witnesses, or two histories can each have their own witnesses");
        }
    }
}

pub fn parse_witness_key(text: &str) -> Result<String, &'static str> {
    witness_identity(text)
        .map(|_| text.to_owned())
        .ok_or("give the whole key, as `conclave audit witness` prints it")
}
