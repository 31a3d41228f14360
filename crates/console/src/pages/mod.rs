//! The pages, in a file for each.

mod access;
mod account;
mod approvals;
mod audit;
mod clouds;
mod custody;
mod evidence;
mod inventory;
mod key;
mod keys;
mod now;
mod record;
mod regions;
