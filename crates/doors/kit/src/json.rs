//! How the doors read and write JSON, so that no plaintext stays in freed memory.

mod raw;
mod tree;
mod writer;

pub use raw::{RawJson, Text};
pub use tree::Json;
pub use writer::{Writer, write};

use super::Answer;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, StatusCode};
use serde::Serialize;
use zeroize::Zeroizing;

/// Never quotes the input, which may be a plaintext.
#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
pub enum JsonError {
    #[error("the body is not valid JSON: see line {line}, column {column}")]
    Syntax { line: usize, column: usize },
    #[error("the body is not valid JSON: a text is not valid Unicode")]
    Text,
    #[error("the body repeats a name")]
    Repeated,
    #[error("the body nests more than {0} lists or objects")]
    Depth(usize),
}

pub fn answer(status: StatusCode, body: Zeroizing<Vec<u8>>) -> Answer {
    let mut answer = Answer::new(body);
    *answer.status_mut() = status;
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    answer
}

pub fn encode(value: &impl Serialize) -> Zeroizing<Vec<u8>> {
    write(|out| out.value(value))
}
