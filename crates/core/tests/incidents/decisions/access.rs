//! The promises of docs/security/access-control.md and docs/security/authentication.md.

mod approvals;
mod logins;
mod passkeys;
mod permissions;
mod powers;
mod quotas;
mod regions;

use crate::incidents::cluster::{Cluster, Rows};
use crate::incidents::rules::rule;
use conclave_core::{Access, Table};

/// Semicolons separate the rules.
fn rules(lines: &str) -> Access {
    lines.split_terminator("; ").map(rule).collect()
}

/// Nodes compare their states by the rows that they list from memory. These must be the rows on the disk.
fn check_listed_rows(cluster: &Cluster, wanted: Table) {
    let (mut listed, mut stored) = (Rows::new(), cluster.clone().rows());
    cluster.state.each_row(&mut |table, name, row| {
        listed.insert((table, name.to_vec()), row.to_vec());
    });
    for rows in [&mut listed, &mut stored] {
        rows.retain(|(table, _), _| *table == wanted);
    }
    assert!(!stored.is_empty());
    assert_eq!(listed, stored);
}
