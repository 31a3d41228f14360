//! Messages, streams and the ciphertexts of Vault open to their plaintext if they are unchanged, and otherwise not at all.

use crate::input::{choose, edited, parts};
use conclave_core::algorithm::Mechanism;
use conclave_core::{EncryptionContext, KeyId, VersionNumber};
use conclave_crypto::message::{self, Bare, HEADER_BYTES, prk_software};
use conclave_crypto::stream::{CHUNK_BYTES, ENCRYPTED_CHUNK_BYTES};
use conclave_crypto::vault::{Cipher, Keying};
use conclave_crypto::{
    CryptoError, DataKey, Header, PrivateMaterial, StreamEncrypter, StreamHeader, StreamOpener,
    Suite,
};

const KEY: [u8; 32] = [3; 32];
/// Nothing is encrypted under this key. The fuzzer sees what we compare, and so learns genuine ciphertexts under the other one.
const UNUSED_KEY: [u8; 32] = [7; 32];
const SALT: [u8; 32] = [4; 32];

pub(crate) fn run(input: &[u8]) {
    match input {
        [b'm', suite, rest @ ..] => message(*suite, parts(rest)),
        [b's', chunks, rest @ ..] => stream(*chunks, parts(rest)),
        [b'v', mechanism, keying, rest @ ..] => vault(*mechanism, *keying, parts(rest)),
        foreign => {
            assert!(open_message(&UNUSED_KEY, foreign, b"").is_err());
            if let Ok((header, chunks)) = StreamHeader::parse(foreign) {
                assert_eq!([&header.encode(), chunks].concat(), foreign);
                assert!(open_stream(&UNUSED_KEY, foreign, &mut Vec::new()).is_err());
            }
        }
    }
}

fn material() -> PrivateMaterial {
    PrivateMaterial::from_slice(&KEY).unwrap()
}

fn message(suite: u8, [edits, aad, plaintext]: [&[u8]; 3]) {
    let Ok(suite) = Suite::from_byte(suite) else {
        return;
    };
    let (key, version, context) = (
        KeyId([5; 16]),
        VersionNumber(1),
        EncryptionContext::default(),
    );
    let prk = prk_software(&material(), &SALT);
    let genuine =
        message::encrypt(&prk, suite, key, version, &SALT, &context, aad, plaintext).unwrap();
    opens_only_unchanged(&genuine, edits, plaintext, |blob| {
        open_message(&KEY, blob, aad)
    });
    opens_only_unchanged(aad, edits, plaintext, |aad| {
        open_message(&KEY, &genuine, aad)
    });
    let bare = [&SALT, &genuine[HEADER_BYTES..]].concat();
    opens_only_unchanged(&bare, edits, plaintext, |bytes| {
        let bare = Bare::parse(bytes)?;
        let prk = prk_software(&material(), bare.salt);
        Ok(bare
            .open(&prk, (suite, key, version), &context, aad)?
            .expose()
            .to_vec())
    });
}

fn open_message(key: &[u8], blob: &[u8], aad: &[u8]) -> Result<Vec<u8>, CryptoError> {
    let material = PrivateMaterial::from_slice(key).unwrap();
    let prk = prk_software(&material, Header::parse(blob)?.salt());
    Ok(
        message::open(&prk, blob, &EncryptionContext::default(), aad)?
            .expose()
            .to_vec(),
    )
}

fn stream(full_chunks: u8, [edits, order, wrapped, end]: [&[u8]; 4]) {
    let header = StreamHeader::new(wrapped.to_vec(), SALT).unwrap();
    let mut plain: Vec<_> = (0..full_chunks % 3)
        .map(|number| vec![number; CHUNK_BYTES])
        .collect();
    if plain.is_empty() || !end.is_empty() {
        plain.push(end.to_vec());
    }
    let mut encrypter = StreamEncrypter::new(&DataKey::from_slice(&KEY).unwrap(), &header);
    let chunks: Vec<_> = (1..)
        .zip(&plain)
        .map(|(number, chunk)| {
            encrypter
                .encrypt_chunk(chunk, number == plain.len())
                .unwrap()
        })
        .collect();
    let mut changed = header.encode();
    for &number in order.iter().take(4) {
        changed.extend(choose(&chunks, number));
    }
    let (changed, plain, mut released) = (edited(&changed, edits), plain.concat(), Vec::new());
    let is_whole = open_stream(&KEY, &changed, &mut released).is_ok();
    assert_eq!(
        is_whole,
        changed == [header.encode(), chunks.concat()].concat()
    );
    assert!(plain.starts_with(&released) && (!is_whole || released == plain));
}

fn open_stream(key: &[u8], bytes: &[u8], released: &mut Vec<u8>) -> Result<(), CryptoError> {
    let (header, chunks) = StreamHeader::parse(bytes)?;
    let mut opener = StreamOpener::new(&DataKey::from_slice(key).unwrap(), &header);
    let mut chunks = chunks.chunks(ENCRYPTED_CHUNK_BYTES).peekable();
    while let Some(chunk) = chunks.next() {
        released.extend_from_slice(opener.open_chunk(chunk, chunks.peek().is_none())?.expose());
    }
    opener.finish()
}

fn vault(mechanism: u8, keying: u8, [edits, aad, plaintext]: [&[u8]; 3]) {
    let mechanisms = [
        Mechanism::Aes256Gcm,
        Mechanism::ChaCha20Poly1305,
        Mechanism::XChaCha20Poly1305,
    ];
    let keyings = [
        Keying::Material,
        Keying::Derived(aad),
        Keying::Convergent(aad),
    ];
    let cipher = Cipher::new(
        *choose(&mechanisms, mechanism),
        &material(),
        *choose(&keyings, keying),
    )
    .unwrap();
    let genuine = cipher.seal(&[6; 24], plaintext, aad).unwrap();
    opens_only_unchanged(&genuine, edits, plaintext, |bytes| {
        Ok(cipher.open(bytes, aad)?.expose().to_vec())
    });
}

fn opens_only_unchanged(
    genuine: &[u8],
    edits: &[u8],
    plaintext: &[u8],
    open: impl Fn(&[u8]) -> Result<Vec<u8>, CryptoError>,
) {
    let changed = edited(genuine, edits);
    assert_eq!(
        open(&changed).ok().as_deref(),
        (changed == genuine).then_some(plaintext)
    );
}
