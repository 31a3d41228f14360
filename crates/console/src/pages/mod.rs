//! The pages, in a file for each.

mod access;
mod account;
mod algorithms;
mod approvals;
mod audit;
mod clouds;
mod credentials;
mod custody;
mod evidence;
mod inventory;
mod key;
mod key_settings;
mod key_trial;
mod key_use;
mod keys;
mod now;
mod record;
mod regions;
mod rule_editor;
