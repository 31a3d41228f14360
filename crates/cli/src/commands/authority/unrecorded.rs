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
pub(super) fn add<'a>(
    request: &mut v1::InstallCertificatesRequest,
    ledger: &Ledger,
    nodes: impl Iterator<Item = &'a v1::NodeCertificates>,
) {
    let recorded = nodes.flat_map(|it| it.recorded_certificates.as_chunks().0);
    let recorded: BTreeSet<_> = recorded.map(|it| EventId(*it)).collect();
    let lacks_revocation = |it: &Issued| {
        let id = || {
            EventId::revoked(
                &plain(&it.certificate.issuer_text()),
                &it.certificate.serial(),
            )
        };
        ledger.is_revoked(it) && !recorded.contains(&id())
    };
    let lacks_issuance =
        |it: &Issued| !recorded.contains(&EventId::issued(&sha256(it.certificate.der())));
    // First, because a node records a revocation at once, also if it knows nothing but the serial number.
    let (revoked, others): (Vec<_>, Vec<_>) =
        ledger.issued.iter().partition(|it| lacks_revocation(it));
    let mut bytes = request.encoded_len();
    for it in revoked
        .into_iter()
        .chain(others.into_iter().filter(|it| lacks_issuance(it)))
    {
        bytes += it.certificate.der().len() + FIELD_BYTES;
        if bytes > DELIVERY_BYTES_MAX {
            return;
        }
        request.unrecorded.push(it.certificate.der().to_vec());
    }
}
