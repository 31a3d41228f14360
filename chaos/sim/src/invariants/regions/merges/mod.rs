//! Judges a split of a pair and its merge by the table of docs/adr/0095. It knows only what callers can see, and uses no code of the
//! product's merge. The workload notes each acknowledged change in a [`Record`], and shows it [`Picture`]s of the sites.

mod picture;
mod record;
mod second;
mod table;
mod verdict;

pub(crate) use picture::{Picture, State, Subject, Value};
pub(crate) use record::{Intent, Record, Secret};
pub(crate) use second::SecondMerge;
pub(crate) use verdict::Merge;
