//! The regions of a home, or the home of a region, as parts of other pages.

use crate::call::{Call, ask};
use crate::error::PageError;
use crate::frame;
use conclave_evidence::words::{self, count, number};
use conclave_proto::v1::{self, RegionState, SharedKeyringState};
use maud::{Markup, html};
use tonic::Code;

impl Call<'_> {
    /// Empty if the person may not see them.
    pub(super) async fn regions(&self) -> Result<v1::GetRegionsResponse, PageError> {
        match ask!(self.regions.get_regions(v1::GetRegionsRequest {})) {
            Err(status) if status.code() == Code::PermissionDenied => {
                Ok(v1::GetRegionsResponse::default())
            }
            found => Ok(found?),
        }
    }

    /// The other logs that have uses of the same keys, and how far this log covers them.
    pub(super) fn other_logs(&self, all: &v1::GetRegionsResponse) -> Markup {
        let regions = all
            .regions
            .iter()
            .filter(|it| it.state() != RegionState::Proposed);
        html! {
            @for it in regions {
                p {
                    "Region " strong { (it.name) } " has a log of its own. "
                    @if it.audit_root_record == 0 { "This log covers none of it yet." } @else {
                        a href={ "/audit/" (it.audit_root_record) } { "Record " (number(it.audit_root_record)) }
                        " covers its first " (count(it.audit_records, "record")) "."
                    }
                    @if let Some(heard) = it.heard_at.as_ref().filter(|_| is_silent(it)) {
                        " " (frame::state("warn", "gap")) " It was last heard " (self.ago(heard)) "."
                    }
                    " " code { "conclave audit list --region" } " reads both logs."
                }
            }
            @if all.home.as_ref().is_some_and(|it| !it.taken_over) {
                p { "This cluster is a region. Who has changed the shared keys is in the log of its home." }
            }
        }
    }
}

fn is_silent(region: &v1::Region) -> bool {
    region.state() != RegionState::Linked || region.keyrings.iter().any(has_no_lease)
}

fn has_no_lease(keyring: &v1::SharedKeyring) -> bool {
    keyring.state() == SharedKeyringState::Shared && keyring.lease_left_ms == 0
}

/// Nothing, unless a keyring is shared.
pub(super) fn leases(all: &v1::GetRegionsResponse) -> Markup {
    let of_regions = all
        .regions
        .iter()
        .flat_map(|region| region.keyrings.iter().map(|it| (region.name.as_str(), it)));
    let of_home = all
        .home
        .iter()
        .flat_map(|it| &it.keyrings)
        .map(|it| ("this one", it));
    let rows: Vec<_> = of_regions.chain(of_home).collect();
    let time = |ms| {
        if ms == 0 {
            "none".to_owned()
        } else {
            words::length(ms)
        }
    };
    html! {
        @if !rows.is_empty() {
            h2 { "Regions" }
            table {
                (frame::heads(&["Region", "Keyring", "Lease left", "Lag"]))
                tbody {
                    @for (region, it) in rows {
                        tr { th scope="row" { (region) } td.name { (it.name) } td { (lease(it)) } td { (time(it.lag_ms)) } }
                    }
                }
            }
        }
    }
}

fn lease(keyring: &v1::SharedKeyring) -> Markup {
    match keyring.state() {
        _ if has_no_lease(keyring) => frame::state("bad", "ended"),
        SharedKeyringState::Shared => frame::state("good", &words::length(keyring.lease_left_ms)),
        SharedKeyringState::Copying => frame::state("warn", "still copying"),
        SharedKeyringState::Kept => frame::state("bad", "home may lack its keys"),
        SharedKeyringState::Unshared => frame::state("warn", "not erased yet"),
        SharedKeyringState::Refused | SharedKeyringState::Unspecified => {
            frame::state("bad", "refused")
        }
    }
}
