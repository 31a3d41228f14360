//! The copies that a certificate of destruction lists.

use super::time_ms;
use crate::table;
use conclave_core::places::{Copy, CopyStatus, Statement};
use serde_json::{Value, json};

pub(crate) fn copies_text(statement: &Statement) -> String {
    let row = |it: &Copy| {
        let time = it.time.map(|it| time_ms(it.0));
        let state = match (it.status, time) {
            (CopyStatus::Erased, None) => "erased".to_owned(),
            (CopyStatus::Erased, Some(time)) => format!("erased by {time}"),
            (CopyStatus::Pending, None) => "not erased yet".to_owned(),
            (CopyStatus::Pending, Some(time)) => format!("to be erased after {time}"),
            (CopyStatus::Locked, time) => format!("locked until {}", time.unwrap_or_default()),
            (CopyStatus::OutOfReach, _) => match is_shut(statement, it) {
                None => "out of reach".to_owned(),
                Some(true) => "out of reach, shares discarded".to_owned(),
                Some(false) => "out of reach, shares NOT discarded".to_owned(),
            },
        };
        vec![it.kind.as_str().to_owned(), state, it.name.clone()]
    };
    let rows: Vec<_> = statement.copies.iter().map(row).collect();
    table::render(&["COPY", "STATE", "PLACE"], &rows)
}

pub(crate) fn copies_json(statement: &Statement) -> Value {
    let copy = |it: &Copy| {
        json!({
            "kind": it.kind.as_str(),
            "name": it.name,
            "status": it.status.as_str(),
            "time": it.time.map(|it| time_ms(it.0)),
            "shares_discarded": is_shut(statement, it),
        })
    };
    statement.copies.iter().map(copy).collect()
}

/// `None` if the cluster's shares do not decide who can open the copy.
fn is_shut(statement: &Statement, copy: &Copy) -> Option<bool> {
    (copy.needs_shares() && copy.status != CopyStatus::Erased)
        .then_some(statement.are_shares_discarded)
}
