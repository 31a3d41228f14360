//! The bodies and headers of answers.

use crate::error::DoorError;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::{Answer, json, uuid};
use http::StatusCode;
use serde::{Serialize, Serializer};
use serde_json::json;
use zeroize::Zeroizing;

/// A text of an answer that is wiped.
#[derive(Default)]
pub(crate) struct Secret(pub(crate) Zeroizing<String>);

impl Secret {
    /// Wipes `bytes`.
    pub(crate) fn base64(bytes: Vec<u8>) -> Self {
        Self(Zeroizing::new(STANDARD.encode(Zeroizing::new(bytes))))
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&self.0)
    }
}

/// What Vault puts around the data of an answer.
#[derive(Serialize)]
struct Envelope<'a, T, A> {
    request_id: String,
    lease_id: &'static str,
    renewable: bool,
    lease_duration: u32,
    data: &'a T,
    wrap_info: (),
    warnings: Option<&'a [String]>,
    auth: A,
}

pub(crate) fn data(request_id: [u8; 16], data: &impl Serialize, warnings: &[String]) -> Answer {
    enveloped(request_id, data, (), warnings)
}

/// The answer to a login.
pub(crate) fn auth(request_id: [u8; 16], auth: &impl Serialize, warnings: &[String]) -> Answer {
    enveloped(request_id, &(), auth, warnings)
}

fn enveloped(
    request_id: [u8; 16],
    data: &impl Serialize,
    auth: impl Serialize,
    warnings: &[String],
) -> Answer {
    let envelope = Envelope {
        request_id: uuid::format(&request_id),
        lease_id: "",
        renewable: false,
        lease_duration: 0,
        data,
        wrap_info: (),
        warnings: Some(warnings).filter(|it| !it.is_empty()),
        auth,
    };
    bare(StatusCode::OK, &envelope)
}

pub(crate) fn failure(error: &DoorError) -> Answer {
    let text = (!matches!(error, DoorError::Nothing)).then(|| error.to_string());
    bare(error.status(), &json!({ "errors": text.as_slice() }))
}

pub(crate) fn bare(status: StatusCode, body: &impl Serialize) -> Answer {
    json::answer(status, json::encode(body))
}

pub(crate) fn empty(status: StatusCode) -> Answer {
    json::answer(status, Zeroizing::default())
}

/// Reads a status that the caller chooses.
pub(crate) fn chosen_status(name: &'static str, number: u32) -> Result<StatusCode, DoorError> {
    let number = u16::try_from(number).ok();
    let number = number.filter(|it| (200..600).contains(it));
    let status = number.and_then(|it| StatusCode::from_u16(it).ok());
    status.ok_or(DoorError::invalid(name, "give a status from 200 to 599"))
}
