//! Each condition of the deciding code counts: these tests try both sides of it, at its exact boundary.

mod access;
mod custody;
mod keys;
mod rules;
