//! The arguments for a new key, which `key create` and `key import` share.

use super::crypt::context;
use super::rewrap;
use crate::error::CliError;
use crate::parse::{Protection, algorithm, key_name, moment, pair, period};
use clap::Args;
use conclave_client::v1;
use conclave_core::Algorithm;
use prost_types::{Duration, Timestamp};

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Keyring and name, such as payments/card-pan
    #[arg(value_parser = key_name)]
    name: String,
    /// What the key is for
    #[arg(long, value_parser = algorithm(), default_value = "aes-256-gcm")]
    algorithm: Algorithm,
    /// Where key material may be in clear
    #[arg(long, value_enum, ignore_case = true, default_value = "software")]
    protection: Protection,
    /// A label; repeat it for several
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = pair)]
    labels: Vec<(String, String)>,
    /// Keep the key out of service until somebody activates it
    #[arg(long)]
    pre_active: bool,
    /// Keep the key out of service until this time, RFC 3339
    #[arg(long, value_name = "TIME", value_parser = moment)]
    activate_at: Option<Timestamp>,
    /// Rotate the key automatically when its primary version is this old, an hour to ten years [default: never]
    #[arg(long, value_name = "PERIOD", value_parser = period)]
    rotate_every: Option<Duration>,
    #[command(flatten)]
    rewrap: rewrap::Policy,
    /// Let admins export the key material, wrapped; you can never change this later [protection SOFTWARE only]
    #[arg(long)]
    exportable: bool,
    /// Imported material that can expire or be removed (origin EXTERNAL at AWS): see `key import` and `key remove-material`
    #[arg(long, conflicts_with = "rotate_every")]
    lent: bool,
}

pub(super) fn creation(args: CreateArgs) -> Result<v1::CreateKeyRequest, CliError> {
    Ok(v1::CreateKeyRequest {
        request_id: Vec::new(),
        name: args.name,
        algorithm: args.algorithm.number(),
        protection: v1::Protection::from(args.protection).into(),
        labels: context(args.labels)?,
        pre_active: args.pre_active || args.activate_at.is_some(),
        activate_at: args.activate_at,
        rotation_period: args.rotate_every,
        rewrap_policy: Some(args.rewrap.into()),
        exportable: args.exportable,
        origin: if args.lent {
            v1::Origin::Lent.into()
        } else {
            0
        },
    })
}
