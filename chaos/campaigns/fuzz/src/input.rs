//! What the targets make of the fuzzer's bytes: parts, edits, HTTP requests and files. `seeds/write.py` writes the same forms.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::request::Parts;
use std::iter;
use std::path::PathBuf;

/// Unlike a length, a separator lets the fuzzer change the size of a part with one mutation.
const SEPARATOR: &[u8] = b"~|~";
const EDITS_MAX: usize = 8;

pub(crate) fn each_part(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(input);
    iter::from_fn(move || {
        let bytes = rest?;
        let end = memchr::memmem::find(bytes, SEPARATOR);
        rest = end.map(|end| &bytes[end + SEPARATOR.len()..]);
        Some(&bytes[..end.unwrap_or(bytes.len())])
    })
}

/// Missing parts are empty.
pub(crate) fn parts<const N: usize>(input: &[u8]) -> [&[u8]; N] {
    let mut parts = each_part(input);
    [(); N].map(|()| parts.next().unwrap_or_default())
}

pub(crate) fn choose<T>(all: &[T], byte: u8) -> &T {
    &all[usize::from(byte) % all.len()]
}

/// Damages something genuine. An edit has five bytes: its kind, its place and a value.
pub(crate) fn edited(genuine: &[u8], edits: &[u8]) -> Vec<u8> {
    let mut bytes = genuine.to_vec();
    for &[kind, high, middle, low, value] in edits.as_chunks().0.iter().take(EDITS_MAX) {
        let at = u32::from_be_bytes([0, high, middle, low]) as usize % (bytes.len() + 1);
        let range = at..bytes.len().min(at + usize::from(value));
        match kind % 6 {
            0 if at < bytes.len() => bytes[at] ^= value,
            1 => bytes.truncate(at),
            2 => bytes[range].fill(0),
            3 => drop(bytes.drain(range)),
            4 => bytes.extend_from_within(range),
            _ => bytes.insert(at, value),
        }
    }
    bytes
}

/// The first line is `METHOD URI`, and each other line is `name:value`.
pub(crate) fn http_head(text: &[u8]) -> Option<Parts> {
    let mut lines = text.split(|byte| *byte == b'\n');
    let (method, uri) = str::from_utf8(lines.next()?).ok()?.split_once(' ')?;
    let mut request = http::Request::builder().method(method).uri(uri);
    for line in lines {
        let colon = memchr::memchr(b':', line)?;
        request = request.header(&line[..colon], &line[colon + 1..]);
    }
    Some(request.body(()).ok()?.into_parts().0)
}

/// A path in a folder of this process.
pub(crate) fn scratch(name: &str) -> PathBuf {
    let folder =
        std::env::var_os("FUZZ_SCRATCH").expect("chaos/campaigns/fuzz/run makes the folder");
    PathBuf::from(folder).join(name)
}

pub(crate) fn occurrences(bytes: &[u8], needle: &[u8]) -> usize {
    memchr::memmem::find_iter(bytes, needle).count()
}

/// Whether a text has these bytes: bare, in hexadecimal, in base64 or as a list of numbers.
pub(crate) fn shows(text: &[u8], secret: &[u8]) -> bool {
    let spellings = [
        String::from_utf8_lossy(secret).into_owned(),
        hex::encode(secret),
        hex::encode_upper(secret),
        STANDARD.encode(secret),
        format!("{secret:?}").replace(['[', ']'], ""),
    ];
    spellings
        .iter()
        .any(|spelling| occurrences(text, spelling.as_bytes()) > 0)
}
