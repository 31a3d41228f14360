//! The bodies and headers of answers.

use crate::error::DoorError;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_proto::web::Answer;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, StatusCode};
use serde::{Serialize, Serializer};
use serde_json::json;
use std::io;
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
struct Envelope<'a, T> {
    request_id: String,
    lease_id: &'static str,
    renewable: bool,
    lease_duration: u32,
    data: &'a T,
    wrap_info: (),
    warnings: Option<&'a [String]>,
    auth: (),
}

pub(crate) fn data(request_id: [u8; 16], data: &impl Serialize, warnings: &[String]) -> Answer {
    let parts = [0..4, 4..6, 6..8, 8..10, 10..16].map(|it| hex::encode(&request_id[it]));
    let envelope = Envelope {
        request_id: parts.join("-"),
        lease_id: "",
        renewable: false,
        lease_duration: 0,
        data,
        wrap_info: (),
        warnings: Some(warnings).filter(|it| !it.is_empty()),
        auth: (),
    };
    bare(StatusCode::OK, &envelope)
}

pub(crate) fn failure(error: &DoorError) -> Answer {
    let text = (!matches!(error, DoorError::Nothing)).then(|| error.to_string());
    bare(error.status(), &json!({ "errors": text.as_slice() }))
}

/// Measures the body first, because a buffer that grows leaves copies that nobody wipes.
pub(crate) fn bare(status: StatusCode, body: &impl Serialize) -> Answer {
    let mut length = Length(0);
    serde_json::to_writer(&mut length, body).expect("answers are JSON");
    let mut answer = empty(status);
    answer.body_mut().reserve_exact(length.0);
    serde_json::to_writer(&mut **answer.body_mut(), body).expect("answers are JSON");
    answer
}

pub(crate) fn empty(status: StatusCode) -> Answer {
    let mut answer = Answer::default();
    *answer.status_mut() = status;
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    answer
}

/// Reads a status that the caller chooses.
pub(crate) fn chosen_status(name: &'static str, number: u32) -> Result<StatusCode, DoorError> {
    let number = u16::try_from(number).ok();
    let number = number.filter(|it| (200..600).contains(it));
    let status = number.and_then(|it| StatusCode::from_u16(it).ok());
    status.ok_or(DoorError::invalid(name, "give a status from 200 to 599"))
}

struct Length(usize);

impl io::Write for Length {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
