//! What `conclave-input` finds in a file, it finds again in its own result. Text means the same in each encoding, and in whichever pieces
//! it arrives. The first byte chooses the reader.

use crate::input::{choose, parts};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_input::encoded::Decoder;
use conclave_input::key_set::{self, IssuerKey};
use conclave_input::text::tidy;
use conclave_input::{Encoding, Input, InputError, Kind, Lines, Material, has_private_key};
use std::io::Read as _;

const OFFER_BYTES: usize = 20;
const LABELS: [&str; 4] = [
    "PRIVATE KEY",
    "OPENSSH PRIVATE KEY",
    "TRUSTED CERTIFICATE",
    "CONCLAVE INVITATION",
];

type Reader = fn(&Input) -> Result<Vec<Vec<u8>>, InputError>;

const READERS: [Reader; 6] = [
    |file| {
        Ok(file
            .private_keys()?
            .iter()
            .map(|key| key.to_vec())
            .collect())
    },
    |file| Ok(vec![file.public_key()?]),
    Input::chain,
    Input::revocation_lists,
    |file| Ok(vec![file.certificate_request()?]),
    |file| Ok(vec![file.age_identities()?.trim().into()]),
];

pub(crate) fn run(input: &[u8]) {
    match input {
        [b'o', reader, bytes @ ..] => objects(*reader, bytes),
        // Few mutations of base64 would reach what is inside.
        [b'a', reader, label, bytes @ ..] => {
            let (label, body) = (choose(&LABELS, *label), STANDARD.encode(bytes));
            objects(
                *reader,
                format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n").as_bytes(),
            );
        }
        [b'm', encoding, bytes @ ..] => {
            let encoding = *choose(
                &[None, Some(Encoding::Hex), Some(Encoding::Base64)],
                *encoding,
            );
            drop(
                file(bytes)
                    .material(encoding)
                    .map(|material| material.describe()),
            );
        }
        [b'n', digits @ ..] => {
            let numbers =
                parts::<5>(digits).map(|digits| str::from_utf8(digits).unwrap_or_default());
            let [scalar, x, y, ..] = numbers;
            for key in [Material::rsa(numbers), Material::ecdsa(32, [scalar, x, y])]
                .into_iter()
                .flatten()
            {
                assert_eq!(file(&key).private_key(), Ok(key));
            }
        }
        [b'f', mail @ ..] => {
            let offer = |bytes| file(bytes).offer(|it| it.len() == OFFER_BYTES);
            if let Ok(found) = offer(mail) {
                assert_eq!(offer(found.as_bytes()).as_ref(), Ok(&found));
            }
        }
        [b'j', kind, json @ ..] => {
            let keys = key_set::read(&String::from_utf8_lossy(json), kind % 2 == 1);
            for sentence in keys.iter().flatten().map(IssuerKey::left_out) {
                assert!(!sentence.contains(char::is_control), "{sentence:?}");
            }
        }
        [b't', cut, bytes @ ..] => {
            let (start, end) = bytes.split_at(bytes.len().min(usize::from(*cut)));
            assert_eq!(lines(start, end), lines(bytes, &[]));
            assert_eq!(decoded(bytes, &[start, end]), decoded(bytes, &[bytes]));
            text(bytes);
        }
        _ => {}
    }
}

fn file(bytes: &[u8]) -> Input {
    Input::new("file", bytes)
}

fn objects(reader: u8, bytes: &[u8]) {
    let read = choose(&READERS, reader);
    for object in read(&file(bytes)).unwrap_or_default() {
        assert_eq!(read(&file(&object)), Ok(vec![object]));
    }
}

fn text(bytes: &[u8]) {
    let given = file(bytes);
    drop((given.binary(), given.pin()));
    let Ok(text) = given.text() else { return };
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let windows: Vec<_> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(file(&windows).text().as_ref(), Ok(&text));
    // An empty line can differ: only the reader of whole files takes CR CR LF for one line end.
    let mut lines = lines(bytes, &[]).unwrap();
    lines.retain(|line| !line.is_empty());
    assert!(text.lines().filter(|line| !line.is_empty()).eq(&lines));
    drop((tidy(&text), has_private_key(&text)));
}

/// Like a pipe, the source gives its bytes in two reads.
fn lines(start: &[u8], end: &[u8]) -> Result<Vec<String>, InputError> {
    let mut lines = Lines::new(String::new(), start.chain(end), Kind::RULES);
    std::iter::from_fn(|| lines.read().transpose())
        .map(|line| Ok(line?.1.to_string()))
        .collect()
}

fn decoded(start: &[u8], pieces: &[&[u8]]) -> Option<Vec<u8>> {
    let (mut decoder, mut bytes) = (Decoder::for_stream(start)?, Vec::new());
    for piece in pieces.iter().filter(|piece| !piece.is_empty()) {
        bytes.extend(decoder.decode(piece).ok()?);
    }
    Some([bytes, decoder.decode(&[]).ok()?].concat())
}
