//! [`Slots`]: one slot with one token for each keyring.

use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::fork::Mutex;
use crate::limits::{PIN_BYTES_MAX, SESSIONS_MAX};
use cryptoki_sys::{self as ck, CK_SLOT_ID, CK_ULONG, CK_UNAVAILABLE_INFORMATION as UNAVAILABLE};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};

const MANUFACTURER: &str = "Conclave";
const REMEDY: &str = "name the keyrings that you need in CONCLAVE_KEYRINGS";

pub(crate) struct Slots {
    /// From `CONCLAVE_KEYRINGS`. Without this variable, the tokens are the keyrings in which the caller sees a key.
    named: Vec<String>,
    /// `None` until somebody needs a slot.
    known: Mutex<Option<Vec<(CK_SLOT_ID, String)>>>,
}

impl Slots {
    pub(crate) fn from_environment() -> Result<Self> {
        let all = std::env::var_os("CONCLAVE_KEYRINGS");
        let all = all.as_ref().map(|it| it.to_string_lossy());
        let named = all.iter().flat_map(|it| it.split(',')).map(str::trim);
        Ok(Self {
            named: named.map(checked).collect::<Result<_>>()?,
            known: Mutex::default(),
        })
    }

    pub(crate) fn ids(&self, cluster: &Cluster, is_fresh: bool) -> Result<Vec<CK_SLOT_ID>> {
        let slots = self.list(cluster, is_fresh)?;
        Ok(slots.into_iter().map(|(id, _)| id).collect())
    }

    pub(crate) fn keyring(&self, cluster: &Cluster, slot: CK_SLOT_ID) -> Result<String> {
        let found = self
            .list(cluster, false)?
            .into_iter()
            .find(|it| it.0 == slot);
        Ok(found.ok_or(Error::Code(ck::CKR_SLOT_ID_INVALID))?.1)
    }

    fn list(&self, cluster: &Cluster, is_fresh: bool) -> Result<Vec<(CK_SLOT_ID, String)>> {
        if let Some(known) = self.known.lock().clone().filter(|_| !is_fresh) {
            return Ok(known);
        }
        let slots = if self.named.is_empty() {
            let keys = cluster.keys("", REMEDY)?;
            let names = keys.iter().filter_map(|key| key.name.split_once('/'));
            number(names.map(|(keyring, _)| keyring)).0
        } else {
            let (slots, alike) = number(self.named.iter().map(String::as_str));
            if !alike.is_empty() {
                let problem = format!(
                    "the keyrings {alike:?} have the same slot id: name only one of them in CONCLAVE_KEYRINGS"
                );
                return Err(Error::explained(ck::CKR_FUNCTION_FAILED, problem));
            }
            slots
        };
        *self.known.lock() = Some(slots.clone());
        Ok(slots)
    }
}

/// Any other text would give a token that is always empty.
fn checked(keyring: &str) -> Result<String> {
    let is_allowed = |it: char| matches!(it, 'a'..='z' | '0'..='9' | '-' | '_' | '.');
    if !keyring.is_empty() && keyring.chars().all(is_allowed) {
        return Ok(keyring.to_owned());
    }
    let problem = "CONCLAVE_KEYRINGS is not a list of keyrings: for the keys edge/www and pay/card, write edge,pay";
    Err(Error::explained(ck::CKR_FUNCTION_FAILED, problem))
}

/// Keeps the order, and drops repetitions. Programs choose tokens by their ids, so keyrings with the same id get no slot: they are in the second list.
fn number<'a>(
    keyrings: impl Iterator<Item = &'a str>,
) -> (Vec<(CK_SLOT_ID, String)>, Vec<&'a str>) {
    let mut seen = BTreeSet::new();
    let all = keyrings.filter(|it| seen.insert(*it));
    let all: Vec<_> = all.map(|it| (slot_id(it), it)).collect();
    let mut owners = BTreeMap::<_, usize>::new();
    for (id, _) in &all {
        *owners.entry(*id).or_default() += 1;
    }
    let (mut slots, mut alike) = (Vec::new(), Vec::new());
    for (id, keyring) in all {
        match owners[&id] {
            1 => slots.push((id, keyring.to_owned())),
            _ => alike.push(keyring),
        }
    }
    (slots, alike)
}

/// The same in every process, also when keyrings come and go. It has 31 bits, because Java keeps it in an `int`.
fn slot_id(keyring: &str) -> CK_SLOT_ID {
    CK_SLOT_ID::from(u32::try_from(hash(keyring) >> 33).expect("it has 31 bits"))
}

fn hash(keyring: &str) -> u64 {
    let digest = Sha256::digest(keyring);
    u64::from_be_bytes(*digest.first_chunk().expect("it has 32 bytes"))
}

/// A label has 32 bytes. A longer name ends with its hash, so that no other keyring can get the same label.
fn label(keyring: &str) -> String {
    match keyring.get(..15) {
        Some(head) if keyring.len() > 32 => format!("{head}~{:016x}", hash(keyring)),
        Some(_) | None => keyring.to_owned(),
    }
}

pub fn library_info() -> ck::CK_INFO {
    ck::CK_INFO {
        cryptokiVersion: ck::CK_VERSION {
            major: 2,
            minor: 40,
        },
        manufacturerID: padded(MANUFACTURER),
        flags: 0,
        libraryDescription: padded(&format!("Conclave {}", conclave_client::version())),
        libraryVersion: version(),
    }
}

pub(crate) fn slot_info(keyring: &str) -> ck::CK_SLOT_INFO {
    ck::CK_SLOT_INFO {
        slotDescription: padded(keyring),
        manufacturerID: padded(MANUFACTURER),
        flags: ck::CKF_TOKEN_PRESENT,
        hardwareVersion: version(),
        firmwareVersion: version(),
    }
}

pub(crate) fn token_info(keyring: &str) -> ck::CK_TOKEN_INFO {
    ck::CK_TOKEN_INFO {
        label: padded(&label(keyring)),
        manufacturerID: padded(MANUFACTURER),
        model: padded("keyring"),
        serialNumber: padded(&format!("{:016x}", hash(keyring))),
        flags: ck::CKF_RNG | ck::CKF_TOKEN_INITIALIZED | ck::CKF_USER_PIN_INITIALIZED,
        ulMaxSessionCount: SESSIONS_MAX as CK_ULONG,
        ulSessionCount: UNAVAILABLE,
        ulMaxRwSessionCount: SESSIONS_MAX as CK_ULONG,
        ulRwSessionCount: UNAVAILABLE,
        ulMaxPinLen: PIN_BYTES_MAX.into(),
        ulMinPinLen: 0,
        ulTotalPublicMemory: UNAVAILABLE,
        ulFreePublicMemory: UNAVAILABLE,
        ulTotalPrivateMemory: UNAVAILABLE,
        ulFreePrivateMemory: UNAVAILABLE,
        hardwareVersion: version(),
        firmwareVersion: version(),
        utcTime: padded(""),
    }
}

fn version() -> ck::CK_VERSION {
    ck::CK_VERSION {
        major: env!("CARGO_PKG_VERSION_MAJOR").parse().unwrap_or(u8::MAX),
        minor: env!("CARGO_PKG_VERSION_MINOR").parse().unwrap_or(u8::MAX),
    }
}

fn padded<const N: usize>(text: &str) -> [u8; N] {
    std::array::from_fn(|place| text.as_bytes().get(place).copied().unwrap_or(b' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keyrings_with_the_same_id_get_no_slot() {
        let (slots, alike) = number(["web", "x51620", "web", "x73891"].into_iter());
        assert_eq!(slots, [(slot_id("web"), "web".to_owned())]);
        assert_eq!(alike, ["x51620", "x73891"]);
    }

    #[test]
    fn long_names_get_different_labels() {
        let full = "a".repeat(32);
        assert_eq!(label(&full), full);
        let labels = ["b", "c"].map(|end| label(&format!("{full}{end}")));
        assert!(
            labels[0] != labels[1] && labels[0].len() == 32,
            "{labels:?}"
        );
    }
}
