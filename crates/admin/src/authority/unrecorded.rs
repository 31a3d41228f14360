//! Chooses the certificates that a visit reports for the audit log. The nodes say what the log has, so the ledger need not remember it.

use crate::limits::DELIVERY_BYTES_MAX;
use conclave_client::v1;
use conclave_core::observations::{EventId, plain};
use conclave_core::sha256;
use conclave_pki::{Issued, Ledger};
use prost::Message as _;
use std::collections::BTreeSet;

/// Before each certificate in a request: the field's number, and the length.
const FIELD_BYTES: usize = 4;

/// Adds as many as fit. The next visit brings the rest.
pub(super) fn add(
    request: &mut v1::InstallCertificatesRequest,
    ledger: &Ledger,
    nodes: &[&v1::NodeCertificates],
) {
    let recorded = (nodes.iter()).flat_map(|node| node.recorded_certificates.as_chunks().0);
    let recorded: BTreeSet<_> = recorded.copied().map(EventId).collect();
    let lacks_revocation = |issued: &&Issued| {
        let old = &issued.certificate;
        let id = || EventId::revoked(&plain(&old.issuer_text()), &old.serial());
        ledger.is_revoked(issued) && !recorded.contains(&id())
    };
    let lacks_issuance =
        |issued: &&Issued| !recorded.contains(&EventId::issued(&sha256(issued.certificate.der())));
    // First, because a node records a revocation at once, also if it knows nothing but the serial number.
    let (mut due, others): (Vec<_>, Vec<_>) = ledger.issued.iter().partition(lacks_revocation);
    due.extend(others.into_iter().filter(lacks_issuance));
    let mut bytes = request.encoded_len();
    for issued in due {
        bytes += issued.certificate.der().len() + FIELD_BYTES;
        if bytes > DELIVERY_BYTES_MAX {
            return;
        }
        request.unrecorded.push(issued.certificate.der().to_vec());
    }
}
