//! The bodies and headers of answers.

use crate::error::DoorError;
use conclave_door_kit::json::Writer;
use conclave_door_kit::{Answer, json, uuid};
use http::StatusCode;
use serde::{Serialize, Serializer};
use serde_json::json;
use zeroize::Zeroizing;

/// A text of an answer that is wiped.
pub(crate) struct Secret(pub(crate) Zeroizing<String>);

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&self.0)
    }
}

pub(crate) fn data(
    request_id: [u8; 16],
    data: &dyn Fn(&mut Writer),
    warnings: &[String],
) -> Answer {
    enveloped(request_id, data, &(), warnings)
}

/// The answer to a login.
pub(crate) fn auth(request_id: [u8; 16], auth: &impl Serialize, warnings: &[String]) -> Answer {
    enveloped(request_id, &|out| out.raw("null"), auth, warnings)
}

/// What Vault puts around the data of an answer.
fn enveloped(
    request_id: [u8; 16],
    data: &dyn Fn(&mut Writer),
    auth: &impl Serialize,
    warnings: &[String],
) -> Answer {
    let request_id = uuid::format(&request_id);
    let body = json::write(|out| {
        out.raw(r#"{"request_id":""#);
        out.raw(&request_id);
        out.raw(r#"","lease_id":"","renewable":false,"lease_duration":0,"data":"#);
        data(out);
        out.raw(r#","wrap_info":null,"warnings":"#);
        out.value(&Some(warnings).filter(|it| !it.is_empty()));
        out.raw(r#","auth":"#);
        out.value(auth);
        out.raw("}");
    });
    json::answer(StatusCode::OK, body)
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
