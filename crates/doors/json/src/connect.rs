//! The headers, bodies and errors of a unary call in the Connect protocol (<https://connectrpc.com/docs/protocol>).

use crate::OPENAPI_PATH;
use crate::from_json::from_json;
use crate::schema::{Call, PATH_PREFIX, SCHEMA};
use crate::to_json::to_json;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use conclave_door_kit::{Answer, json};
use conclave_proto::{ERROR_DOMAIN, Reason, remedy};
use http::header::{ALLOW, CONTENT_ENCODING, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use prost::Message as _;
use serde::Serialize;
use serde_json::{Value, json};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _, pb};
use zeroize::Zeroizing;

const JSON: &str = "application/json";
const PROTO: &str = "application/proto";
pub(crate) const TIMEOUT_HEADER: &str = "connect-timeout-ms";
pub(crate) const REASON_HEADER: &str = "conclave-reason";
/// They mean the same as in gRPC.
const PASSED_HEADERS: [&str; 2] = ["conclave-attempt", "traceparent"];
/// `grpc-timeout` has at most eight digits.
const TIMEOUT_MS_MAX: u64 = 99_999_999;

/// Each code of gRPC, with its name and its status in Connect.
pub(crate) const CODES: [(Code, &str, u16); 16] = [
    (Code::Unknown, "unknown", 500),
    (Code::Cancelled, "canceled", 499),
    (Code::InvalidArgument, "invalid_argument", 400),
    (Code::DeadlineExceeded, "deadline_exceeded", 504),
    (Code::NotFound, "not_found", 404),
    (Code::AlreadyExists, "already_exists", 409),
    (Code::PermissionDenied, "permission_denied", 403),
    (Code::ResourceExhausted, "resource_exhausted", 429),
    (Code::FailedPrecondition, "failed_precondition", 400),
    (Code::Aborted, "aborted", 409),
    (Code::OutOfRange, "out_of_range", 400),
    (Code::Unimplemented, "unimplemented", 501),
    (Code::Internal, "internal", 500),
    (Code::Unavailable, "unavailable", 503),
    (Code::DataLoss, "data_loss", 500),
    (Code::Unauthenticated, "unauthenticated", 401),
];

/// Whether the request's path is that of a service of `conclave.v1`.
pub fn takes(head: &Parts) -> bool {
    head.uri.path().starts_with(PATH_PREFIX)
}

/// A request whose headers ask for a call that exists.
pub struct Exchange {
    call: &'static Call,
    is_json: bool,
    timeout_ms: Option<u64>,
}

impl Exchange {
    /// The error is the answer to wrong headers.
    pub fn of(head: &Parts) -> Result<Self, Box<Answer>> {
        let Some(call) = SCHEMA.calls.get(head.uri.path()) else {
            let message = format!(
                "there is no such call without a stream: GET {OPENAPI_PATH} lists all, and streams need gRPC"
            );
            return Err(refusal_of_head(
                StatusCode::NOT_FOUND,
                Code::Unimplemented,
                &message,
            ));
        };
        if head.method != Method::POST {
            let status = StatusCode::METHOD_NOT_ALLOWED;
            let mut answer = refusal_of_head(status, Code::Unimplemented, "each call is a POST");
            let allowed = HeaderValue::from_static("POST");
            answer.headers_mut().insert(ALLOW, allowed);
            return Err(answer);
        }
        let header = |name: &str| Some(head.headers.get(name)?.to_str().unwrap_or_default());
        // A browser sends neither type to another site unless that site agrees. So no page can use a visitor's certificate.
        let media_type = header(CONTENT_TYPE.as_str()).and_then(|all| all.split(';').next());
        let is =
            |name: &str| media_type.is_some_and(|given| given.trim().eq_ignore_ascii_case(name));
        if !is(JSON) && !is(PROTO) {
            let message = format!("send the header `Content-Type: {JSON}`, or {PROTO}");
            let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
            return Err(refusal_of_head(status, Code::InvalidArgument, &message));
        }
        if header(CONTENT_ENCODING.as_str()).is_some_and(|given| given != "identity") {
            let message = "do not compress the body: the only Content-Encoding is identity";
            return Err(refusal_of_head(
                StatusCode::NOT_IMPLEMENTED,
                Code::Unimplemented,
                message,
            ));
        }
        let malformed =
            |message| refusal_of_head(StatusCode::BAD_REQUEST, Code::InvalidArgument, message);
        if header("connect-protocol-version").is_some_and(|given| given != "1") {
            return Err(malformed("Connect-Protocol-Version must be 1"));
        }
        let timeout_ms = header(TIMEOUT_HEADER).map(str::parse).transpose();
        let rule = "Connect-Timeout-Ms must be a number of milliseconds";
        Ok(Self {
            call,
            is_json: is(JSON),
            timeout_ms: timeout_ms.map_err(|_| malformed(rule))?,
        })
    }

    /// The headers of the same call in gRPC.
    pub fn metadata(&self, headers: &HeaderMap) -> MetadataMap {
        let mut passed = HeaderMap::new();
        for name in PASSED_HEADERS {
            if let Some(value) = headers.get(name) {
                passed.insert(name, value.clone());
            }
        }
        if let Some(timeout_ms) = self.timeout_ms {
            let timeout = format!("{}m", timeout_ms.min(TIMEOUT_MS_MAX));
            passed.insert("grpc-timeout", timeout.try_into().expect("it is ASCII"));
        }
        MetadataMap::from_headers(passed)
    }

    /// Returns the request's protobuf encoding. Fails if the body is JSON, but not this request.
    pub fn request(&self, body: Zeroizing<Vec<u8>>) -> Result<Zeroizing<Vec<u8>>, Status> {
        if !self.is_json {
            return Ok(body);
        }
        from_json(&SCHEMA, self.call.request, &body)
            .map_err(|error| invalid_request(Code::InvalidArgument, &error.to_string()))
    }

    /// `encoded` is the answer as prost has encoded it.
    pub fn answer(&self, encoded: Zeroizing<Vec<u8>>) -> Answer {
        if self.is_json {
            return json::answer(StatusCode::OK, to_json(&SCHEMA, self.call.answer, &encoded));
        }
        let mut answer = json::answer(StatusCode::OK, encoded);
        let media_type = HeaderValue::from_static(PROTO);
        answer.headers_mut().insert(CONTENT_TYPE, media_type);
        answer
    }
}

/// Connect's error, with the reason and the remedy beside its own fields.
#[derive(Serialize)]
struct ErrorBody<'a> {
    code: &'a str,
    reason: &'a str,
    message: &'a str,
    remedy: &'a str,
    details: [Value; 1],
}

/// The answer to a call that was refused, or has failed.
pub fn refusal(status: &Status) -> Answer {
    let row = CODES.into_iter().find(|(code, ..)| *code == status.code());
    let (code, name, http_status) = row.unwrap_or(CODES[0]);
    let info = status.get_details_error_info().map(pb::ErrorInfo::from);
    let info = info.unwrap_or_default();
    let body = ErrorBody {
        code: name,
        reason: &info.reason,
        message: status.message(),
        remedy: remedy_in_json(&info.reason, code),
        details: [json!({
            "type": "google.rpc.ErrorInfo",
            "value": STANDARD_NO_PAD.encode(info.encode_to_vec()),
            "debug": {"reason": info.reason, "domain": info.domain, "metadata": info.metadata},
        })],
    };
    let http_status = StatusCode::from_u16(http_status).expect("the table has only statuses");
    let mut answer = json::answer(http_status, json::encode(&body));
    // Generated clients show headers, but drop the fields that Connect does not define.
    if let Ok(reason) = info.reason.try_into() {
        answer.headers_mut().insert(REASON_HEADER, reason);
    }
    if code == Code::Unauthenticated {
        let scheme = HeaderValue::from_static("Bearer");
        answer.headers_mut().insert(WWW_AUTHENTICATE, scheme);
    }
    answer
}

/// The general advice for these two codes is about the command line and the API port.
fn remedy_in_json(reason: &str, code: Code) -> &'static str {
    if code == Code::Unimplemented {
        "correct the request"
    } else if code == Code::DeadlineExceeded {
        "repeat the call at another node, with the same requestId; a longer Connect-Timeout-Ms may help"
    } else {
        remedy(reason, code)
    }
}

#[expect(clippy::unnecessary_box_returns, reason = "an error is to be small")]
fn refusal_of_head(status: StatusCode, code: Code, message: &str) -> Box<Answer> {
    let mut answer = refusal(&invalid_request(code, message));
    *answer.status_mut() = status;
    Box::new(answer)
}

fn invalid_request(code: Code, message: &str) -> Status {
    let details = ErrorDetails::with_error_info(Reason::InvalidRequest.as_str(), ERROR_DOMAIN, []);
    Status::with_error_details(code, message, details)
}
