//! Commands fail in the same ways as procedures.

pub(crate) use conclave_admin::Error as CliError;
