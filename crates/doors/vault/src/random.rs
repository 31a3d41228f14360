//! The operation `random`.

use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::limits::{RANDOM_BYTES_MAX, RANDOM_CALL_BYTES_MAX};
use crate::params::{self, Params};
use crate::reply::Secret;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::Answer;
use conclave_proto::v1::GenerateRandomRequest;
use std::collections::BTreeMap;
use zeroize::Zeroizing;

/// The node always mixes its sources, so its bytes are as good as those of each source.
const SOURCES: [&str; 3] = ["platform", "seal", "all"];

/// How an answer writes random bytes or a digest.
#[derive(Clone, Copy)]
pub(crate) enum Format {
    Hex,
    Base64,
}

impl Format {
    pub(crate) fn read(params: &mut Params, default: Self) -> Result<Self> {
        match params.text("format")?.as_deref().map(String::as_str) {
            None => Ok(default),
            Some("hex") => Ok(Self::Hex),
            Some("base64") => Ok(Self::Base64),
            Some(_) => Err(DoorError::invalid("format", "choose hex or base64")),
        }
    }

    pub(crate) fn write(self, bytes: &[u8]) -> Secret {
        match self {
            Self::Hex => Secret(Zeroizing::new(hex::encode(bytes))),
            Self::Base64 => Secret(Zeroizing::new(STANDARD.encode(bytes))),
        }
    }
}

impl Exchange<'_> {
    pub(crate) async fn random(&mut self, mount: &str, in_path: &[&str]) -> Result<Answer> {
        self.check_scope(mount)?;
        let format = Format::read(&mut self.params, Format::Base64)?;
        let total = length(&mut self.params, in_path)?;
        let mut random = Zeroizing::new(Vec::with_capacity(total as usize));
        for drawn in (0..total).step_by(RANDOM_CALL_BYTES_MAX as usize) {
            let request = GenerateRandomRequest {
                request_id: self.next_request_id(),
                length: RANDOM_CALL_BYTES_MAX.min(total - drawn),
            };
            let response = self.crypto.generate_random(self.request(request)).await?;
            random.extend_from_slice(&Zeroizing::new(response.into_inner()).random);
        }
        Ok(self.answer(&BTreeMap::from([("random_bytes", format.write(&random))])))
    }
}

fn length(params: &mut Params, in_path: &[&str]) -> Result<u32> {
    let (named_source, named_length) = (params.text("source")?, params.number("bytes")?);
    let named_source = named_source.as_deref().map(String::as_str);
    let (source, length) = match *in_path {
        [] => (named_source, None),
        [source] if SOURCES.contains(&source) => (Some(source), None),
        [length] => (named_source, Some(length)),
        [source, length, ..] => (Some(source), Some(length)),
    };
    if source.is_some_and(|it| !SOURCES.contains(&it)) {
        return Err(DoorError::invalid("source", "choose platform, seal or all"));
    }
    let length = length.map(|it| params::number("bytes", it)).transpose()?;
    match length.or(named_length).unwrap_or(32) {
        0 => Err(DoorError::invalid("bytes", "cannot be less than 1")),
        length @ 1..=RANDOM_BYTES_MAX => Ok(length),
        _ => Err(DoorError::TooMany {
            what: "random bytes",
            max: RANDOM_BYTES_MAX as usize,
        }),
    }
}
