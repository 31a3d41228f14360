//! [`AuditKeys`]: the keys that have signed an audit log, and the custodians whose signatures lead from one key to the next
//! (docs/internals/format/succession.md). Everything that verifies a checkpoint uses this.

use crate::approval;
use crate::audit::{self, Verifier};
use crate::error::{CryptoError, check_size};
use crate::limits::SUCCESSION_BYTES_MAX;
use crate::secret::AuditSigningSeed;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_record::Signature;
use std::collections::BTreeSet;
use std::fmt;

const HEADER: &str = "conclave-succession/1";
const HANDOVER: &str = "conclave-handover/1";
const SIGNATURE: &str = "signature ";

/// What a verifier trusts: one verifier key, or a succession.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditKeys {
    /// The oldest first, each with the size and the root of the log when it was replaced.
    retired: Vec<(String, (u64, [u8; 32]))>,
    newest: String,
    /// The succession without its last signature. Empty for a single key.
    body: String,
    /// The newest key's signature of `body`, in base64.
    signature: Option<String>,
}

/// A verified checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignedRoot<'a> {
    /// The number of records.
    pub size: u64,
    pub root: [u8; 32],
    /// The verifier key that has signed.
    pub key: &'a str,
    /// A retired key has signed less than its whole log. A thief of this key can sign a false log of such a size.
    pub needs_later_root: bool,
}

/// Adds the newest audit key's signature to a succession. It vouches that the last handover took effect, and for each `retired` line.
pub fn sign(seed: &AuditSigningSeed, body: &str) -> String {
    let signature = audit::key_pair(seed).sign(body.as_bytes());
    format!("{body}signed {}\n", STANDARD.encode(signature))
}

/// Returns the log's size and root. `verifier_key` may also be a succession. Ignores other signatures and extension lines.
pub fn verify_checkpoint(verifier_key: &str, note: &str) -> Result<(u64, [u8; 32]), CryptoError> {
    let keys = AuditKeys::parse(verifier_key)?;
    keys.verify(note).map(|it| (it.size, it.root))
}

impl AuditKeys {
    /// Reads a verifier key, a succession, or the record of a ceremony. Verifies all signatures in a succession, but nothing can verify
    /// its beginning: so `text` must come from somebody whom you trust. Give other texts to [`AuditKeys::follow`].
    pub fn parse(text: &str) -> Result<Self, CryptoError> {
        check_size("succession", text.len(), SUCCESSION_BYTES_MAX)?;
        let all = text.lines().map(str::trim);
        let lines = all.clone().skip_while(|it| *it != HEADER);
        let lines: Vec<_> = lines.take_while(|it| !it.is_empty()).collect();
        if !lines.is_empty() {
            return Self::read(Lines(&lines));
        }
        let in_record = all.clone().find_map(|it| it.strip_prefix("verifier key "));
        let key = in_record.unwrap_or(text).trim();
        Verifier::of_log(key)?;
        Ok(Self {
            retired: Vec::new(),
            newest: key.to_owned(),
            body: String::new(),
            signature: None,
        })
    }

    fn read(mut lines: Lines<'_>) -> Result<Self, CryptoError> {
        let all = lines;
        lines.take(HEADER);
        let (mut now, mut retired) = (Holders::read(&mut lines)?, Vec::new());
        while lines.0.first() == Some(&HANDOVER) {
            let begin = lines;
            lines.take(HANDOVER);
            for name in ["from ", "to ", "result "] {
                lines.take(name).ok_or(DAMAGED)?;
            }
            let next = Holders::read(&mut lines)?;
            let statement = begin.text_before(lines);
            now.check(&statement, std::iter::from_fn(|| lines.take(SIGNATURE)))?;
            if next.key != now.key {
                let end = lines.take("retired ").and_then(end_of_log);
                retired.push((now.key.to_owned(), end.ok_or(DAMAGED)?));
            }
            now = next;
        }
        let (body, signature) = (all.text_before(lines), lines.take("signed "));
        if !lines.0.is_empty() {
            return Err(DAMAGED);
        }
        let newest = Verifier::of_log(now.key)?;
        let is_valid = |it| {
            STANDARD
                .decode(it)
                .is_ok_and(|it| newest.signed(&body, &it).is_some())
        };
        if !signature.is_none_or(is_valid) {
            return Err(refused("the signature of its newest key is wrong"));
        }
        Ok(Self {
            retired,
            newest: now.key.to_owned(),
            body,
            signature: signature.map(str::to_owned),
        })
    }

    /// Takes over the later handovers of a succession that anybody may have sent. An empty or an older one changes nothing. Fails
    /// unless the custodians that these keys name have signed the next handover, and the newest audit key has signed the whole.
    pub fn follow(&mut self, offered: &str) -> Result<(), CryptoError> {
        if offered.is_empty() {
            return Ok(());
        }
        let offered = Self::parse(offered)?;
        let only_adds_signature = offered.body == self.body && offered.signature.is_some();
        if (offered.leads_to(self) && !only_adds_signature)
            || (!self.is_succession() && offered.newest == self.newest)
        {
            return Ok(());
        }
        if !self.is_succession() && offered.has(&self.newest) {
            return Err(CryptoError::AuditKeyReplaced);
        }
        if !self.leads_to(&offered) {
            return Err(refused("it does not continue the one that you trust"));
        }
        if offered.signature.is_none() {
            return Err(refused(
                "its newest key has not signed it, so get it again from an unsealed node",
            ));
        }
        *self = offered;
        Ok(())
    }

    /// Whether both are successions, and `later` is the same or only has more handovers.
    pub fn leads_to(&self, later: &Self) -> bool {
        let mut rest = later.statements();
        self.is_succession()
            && self.statements().all(|it| rest.next() == Some(it))
            && rest.next().is_none_or(|it| it == HANDOVER)
    }

    /// The lines without the custodians' signatures. The thief of an audit key can reorder those, which must not make a fork.
    fn statements(&self) -> impl Iterator<Item = &str> {
        self.body.lines().filter(|it| !it.starts_with(SIGNATURE))
    }

    /// Verifies a checkpoint. A retired key counts only up to its last record.
    pub fn verify(&self, note: &str) -> Result<SignedRoot<'_>, CryptoError> {
        let signed = |key, (size, root), needs_later_root| SignedRoot {
            size,
            root,
            key,
            needs_later_root,
        };
        let refusal = match Verifier::of_log(&self.newest)?.checkpoint(note) {
            Ok(log) => return Ok(signed(self.newest.as_str(), log, false)),
            Err(refusal) => refusal,
        };
        for (key, end) in &self.retired {
            match Verifier::of_log(key)?.checkpoint(note) {
                Ok(log) if log.0 < end.0 || log == *end => {
                    return Ok(signed(key.as_str(), log, log != *end));
                }
                Ok(_) => return Err(CryptoError::AuditKeyRetired { records: end.0 }),
                Err(_) => {}
            }
        }
        Err(refusal)
    }

    /// The root of the log of this size, if a key was replaced there.
    pub fn root_at(&self, size: u64) -> Option<[u8; 32]> {
        let mut ends = self.retired.iter().map(|(_, end)| end);
        ends.find(|it| it.0 == size).map(|it| it.1)
    }

    /// False for a single key, which can follow nothing.
    pub fn is_succession(&self) -> bool {
        !self.body.is_empty()
    }

    /// Whether this is the newest key, and has signed the succession.
    pub fn is_signed_by(&self, key: &str) -> bool {
        self.signature.is_some() && self.newest == key
    }

    pub fn has(&self, key: &str) -> bool {
        self.newest == key || self.retired.iter().any(|(it, _)| it == key)
    }

    pub fn first(&self) -> &str {
        self.retired.first().map_or(&self.newest, |(key, _)| key)
    }

    pub fn newest(&self) -> &str {
        &self.newest
    }
}

/// What [`AuditKeys::parse`] reads.
impl fmt::Display for AuditKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.signature {
            Some(signature) => writeln!(f, "{}signed {signature}", self.body),
            None if self.is_succession() => f.write_str(&self.body),
            None => f.write_str(&self.newest),
        }
    }
}

/// The audit key and the custodians between two handovers.
struct Holders<'a> {
    key: &'a str,
    threshold: usize,
    custodians: BTreeSet<[u8; 32]>,
}

impl<'a> Holders<'a> {
    fn read(lines: &mut Lines<'a>) -> Result<Self, CryptoError> {
        let key = lines.take("audit-key ").ok_or(DAMAGED)?;
        Verifier::of_log(key).map_err(|_| DAMAGED)?;
        let threshold = lines.take("threshold ").and_then(|it| it.parse().ok());
        let custodians = std::iter::from_fn(|| lines.take("custodian ")).map(digest);
        let custodians: BTreeSet<_> = custodians.collect::<Option<_>>().ok_or(DAMAGED)?;
        let threshold = threshold.filter(|it| (2..=custodians.len()).contains(it));
        Ok(Self {
            key,
            threshold: threshold.ok_or(DAMAGED)?,
            custodians,
        })
    }

    fn check<'s>(
        &self,
        statement: &str,
        signatures: impl Iterator<Item = &'s str>,
    ) -> Result<(), CryptoError> {
        let signer = |text: &str| {
            let signature = Signature {
                ssh: text.to_owned(),
                ..Signature::default()
            };
            let key = approval::verify(&signature, statement)?.key;
            self.custodians.contains(&key).then_some(key)
        };
        let signers: Option<BTreeSet<_>> = signatures.map(signer).collect();
        if signers.is_none_or(|it| it.len() < self.threshold) {
            return Err(refused(
                "a handover lacks the signatures of a threshold of the custodians before it",
            ));
        }
        Ok(())
    }
}

/// The lines that are still to be read.
#[derive(Clone, Copy)]
struct Lines<'a>(&'a [&'a str]);

impl<'a> Lines<'a> {
    /// The rest of the next line, if it begins with `prefix`.
    fn take(&mut self, prefix: &str) -> Option<&'a str> {
        let (line, rest) = self.0.split_first()?;
        let value = line.strip_prefix(prefix)?;
        self.0 = rest;
        Some(value)
    }

    fn text_before(self, later: Self) -> String {
        let count = self.0.len().saturating_sub(later.0.len());
        let lines = self.0.iter().take(count);
        lines.flat_map(|it| [*it, "\n"]).collect()
    }
}

const DAMAGED: CryptoError = refused("a line is missing, damaged or out of place");

const fn refused(why: &'static str) -> CryptoError {
    CryptoError::Succession { why }
}

fn end_of_log(text: &str) -> Option<(u64, [u8; 32])> {
    let (size, root) = text.split_once(' ')?;
    Some((size.parse().ok()?, digest(root)?))
}

fn digest(text: &str) -> Option<[u8; 32]> {
    hex::decode(text).ok()?.try_into().ok()
}
