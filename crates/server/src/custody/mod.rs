//! Custody of the root key: custodians, the ceremony, unsealing with shares, and sealing.

mod ceremony;
mod counting;
mod custodians;
mod handover;
mod hsm_keks;
mod keeper;
mod order;
mod share_check;
mod signatures;

pub(crate) use ceremony::hold_ceremony;
pub(crate) use custodians::{confirm, join};
pub(crate) use handover::approve;
pub(crate) use hsm_keks::{approve_hsm_kek_step, hsm_kek_step};
pub(crate) use keeper::{
    cancel, clear_late, close, is_ordered, is_sealed_on_purpose, resume_from_token, seal,
    seal_by_itself, submit, suspend,
};
pub(crate) use share_check::{SubmittedShare, check_share};
pub(crate) use signatures::{is_for_signatures, require_signatures};
