//! The text of the succession: the handovers that custodians have signed, from the first audit key to the newest
//! (docs/internals/format/succession.md). `conclave_crypto::succession` reads and verifies it.

use super::Custodians;
use super::handover::{Drawn, Handover};
use super::set::Custody;
use crate::audit::AuditTree;
use crate::codec;
use crate::entry::Entry;
use crate::limits::{SUCCESSION_BYTES_MAX, TEXT_BYTES_MAX};
use crate::refusal::HandoverRefusal;
use conclave_types::sha256;

impl Drawn {
    /// What the present custodians sign. `result` covers the check value, the wrapped keys and the encrypted shares.
    pub fn statement(&self, handover: &Handover, now: &Custody) -> String {
        let result = sha256(&codec::encode(&(handover.digest(), self)));
        format!(
            "conclave-handover/1\nfrom {}\nto {}\nresult {}\n{}",
            now.set,
            self.custody.set,
            hex::encode(result),
            public_keys(&self.custody)
        )
    }
}

impl Custodians {
    /// What verifies all checkpoints of the audit log: the succession, or the only audit key of a cluster that does not require
    /// signatures. `None` before the ceremony.
    pub fn audit_keys(&self) -> Option<String> {
        self.audit_succession()
            .or_else(|| Some(self.custody.as_ref()?.audit_verifier_key.clone()))
    }

    /// Without the signature of the newest audit key. `None` unless the cluster requires signatures.
    pub fn audit_succession(&self) -> Option<String> {
        if self.has_signed_handovers() {
            return Some(self.succession.later.text.clone());
        }
        let custody = self.custody.as_ref();
        custody.filter(|it| it.signers().is_some()).map(beginning)
    }

    pub fn has_signed_handovers(&self) -> bool {
        !self.succession.later.text.is_empty()
    }

    pub(super) fn check_room_in_succession(&self) -> Result<(), HandoverRefusal> {
        if self.succession.later.text.len() >= SUCCESSION_BYTES_MAX {
            return Err(HandoverRefusal::SuccessionFull);
        }
        Ok(())
    }

    /// Adds the lines of a handover that takes effect now. If it has a new audit key, the old one counts only for `log`.
    pub(super) fn extend_succession(&mut self, old: &Custody, lines: &str, log: &AuditTree) {
        let is_replaced = |it: &Custody| it.audit_verifier_key != old.audit_verifier_key;
        let text = &mut self.succession.later.text;
        if text.is_empty() {
            *text = beginning(old);
        }
        text.push_str(lines);
        if self.custody.as_ref().is_some_and(is_replaced) {
            let line = format!("retired {} {}\n", log.size(), hex::encode(log.root()));
            text.push_str(&line);
        }
    }
}

/// The lines that this handover will add to the succession. Fails unless exactly a threshold of the present custodians has signed.
pub(super) fn signed_lines(
    entry: Entry,
    (handover, now): (&Handover, &Custody),
    drawn: &Drawn,
    signatures: &[String],
) -> Result<String, HandoverRefusal> {
    if now.signers().is_none() && signatures.is_empty() {
        return Ok(String::new());
    }
    let mut lines = drawn.statement(handover, now);
    // With more signatures, one could be any text.
    let is_signed = signatures.len() == usize::from(now.threshold)
        && signatures.iter().all(|it| it.len() <= TEXT_BYTES_MAX)
        && now.is_signed(entry.verify, &lines, signatures.iter().map(String::as_str));
    if !is_signed {
        return Err(HandoverRefusal::Unsigned);
    }
    for signature in signatures {
        lines.push_str("signature ");
        lines.extend(signature.lines().filter(|it| !it.starts_with("-----")));
        lines.push('\n');
    }
    Ok(lines)
}

fn beginning(custody: &Custody) -> String {
    format!("conclave-succession/1\n{}", public_keys(custody))
}

fn public_keys(custody: &Custody) -> String {
    let keys = custody.signers().into_iter().flat_map(|it| &it.keys);
    let lines: Vec<_> = keys
        .map(|it| format!("custodian {}\n", hex::encode(it)))
        .collect();
    format!(
        "audit-key {}\nthreshold {}\n{}",
        custody.audit_verifier_key,
        custody.threshold,
        lines.concat()
    )
}
