//! Joins the states of two sites after a split (docs/adr/0095). The functions here are pure: they get facts without material, and say
//! what must change at home.
//!
//! *Home* is the site of the newer epoch. The *returning site* is an old home, a region or a restored site.

mod base;
mod data_key;
mod difference;
mod facts;
mod key;
mod life;
mod losses;
mod row;
mod rule;
mod split;
#[cfg(test)]
mod tests;

pub use base::KeyBase;
pub(crate) use base::{Base, RuleBase};
pub(crate) use data_key::merge_data_key;
pub(crate) use difference::{DataKeyStep, Effect};
pub use difference::{Difference, Summary};
pub use facts::{DataKeyFacts, KeyFacts, Past};
pub(crate) use key::{Keys, merge_key};
pub use life::{Side, merge_life};
pub(crate) use losses::Loss;
pub(crate) use row::BASE_ROW;
#[cfg(test)]
pub(crate) use row::BaseRow;
pub use rule::merge_rule;
pub(crate) use rule::replaces;
pub use split::{Basis, Erasure, Split};
