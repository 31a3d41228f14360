//! Verifies the signatures of approvers: those of `ssh-keygen -Y sign` (OpenSSH's PROTOCOL.sshsig and PROTOCOL.u2f), and the
//! assertions of passkeys (Web Authentication, level 3). Every replica runs this in `apply`. To accept more or less, raise the level.

use aws_lc_rs::digest::{SHA512, digest};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_FIXED, ED25519, UnparsedPublicKey,
    VerificationAlgorithm,
};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use conclave_record::Signature;
use conclave_types::{Signed, sha256};

/// For `ssh-keygen -n`. A signature for another purpose, such as a commit, is no approval.
pub const NAMESPACE: &str = "conclave-approval";
/// The beginning of a `SubjectPublicKeyInfo`, up to the bare key.
pub const ED25519_PREFIX: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
const P256_PREFIX: &[u8] = b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
const USER_PRESENT: u8 = 1;

/// Checks a signature of a statement, and returns what it proves. This is the state machine's `Verify`.
pub fn verify(signature: &Signature, statement: &str) -> Option<Signed> {
    if signature.ssh.is_empty() {
        return passkey(signature, statement);
    }
    ssh(&signature.ssh, statement)
}

/// As `ssh-keygen -l` prints it. For a passkey, `public` is its `SubjectPublicKeyInfo`.
pub fn fingerprint(public: &[u8]) -> String {
    format!("SHA256:{}", STANDARD_NO_PAD.encode(sha256(public)))
}

/// Whether this has the form of a passkey's `SubjectPublicKeyInfo`: P-256 or Ed25519.
pub fn is_passkey(public: &[u8]) -> bool {
    let has = |prefix, bytes| {
        public
            .strip_prefix(prefix)
            .is_some_and(|it| it.len() == bytes)
    };
    has(P256_PREFIX, 65) || has(ED25519_PREFIX, 32)
}

/// Strings as SSH writes them: each after its length.
pub fn ssh_strings(parts: &[&[u8]]) -> Vec<u8> {
    let length = |it: &[u8]| u32::try_from(it.len()).unwrap_or(u32::MAX).to_be_bytes();
    parts
        .iter()
        .flat_map(|it| [&length(it), *it].concat())
        .collect()
}

/// What the key of an SSH signature signs.
pub(crate) fn ssh_message(statement: &str) -> Vec<u8> {
    let digest = digest(&SHA512, statement.as_bytes());
    let fields = ssh_strings(&[NAMESPACE.as_bytes(), b"", b"sha512", digest.as_ref()]);
    [b"SSHSIG".as_slice(), &fields].concat()
}

fn ssh(armored: &str, statement: &str) -> Option<Signed> {
    let body: String = armored
        .lines()
        .filter(|it| !it.starts_with("-----"))
        .collect();
    let blob = STANDARD.decode(body).ok()?;
    let ([public, namespace, b"", hash, signature], b"") =
        read(blob.strip_prefix(b"SSHSIG\0\0\0\x01")?)?
    else {
        return None;
    };
    let ([kind], fields) = read(public)?;
    let ([signature_kind, value], flags_and_counter) = read(signature)?;
    if namespace != NAMESPACE.as_bytes() || hash != b"sha512" || kind != signature_kind {
        return None;
    }
    let message = ssh_message(statement);
    let of_token =
        |application| [&sha256(application), flags_and_counter, &sha256(&message)].concat();
    let key = match (kind, flags_and_counter.len()) {
        (b"ssh-ed25519", 0) => {
            let ([key], b"") = read(fields)? else {
                return None;
            };
            ed25519(key, &message, value)
        }
        (b"sk-ssh-ed25519@openssh.com", 5) => {
            let ([key, application], b"") = read(fields)? else {
                return None;
            };
            ed25519(key, &of_token(application), value)
        }
        (b"sk-ecdsa-sha2-nistp256@openssh.com", 5) => {
            let (([b"nistp256", key, application], b""), ([r, s], b"")) =
                (read(fields)?, read(value)?)
            else {
                return None;
            };
            p256(
                &ECDSA_P256_SHA256_FIXED,
                key,
                &of_token(application),
                &[scalar(r)?, scalar(s)?].concat(),
            )
        }
        _ => None,
    }?;
    let touched = flags_and_counter.first().map(|it| it & USER_PRESENT != 0);
    Some(Signed {
        fingerprint: fingerprint(public),
        key,
        touched,
        page: None,
    })
}

/// Browsers write these fields first and in this order, so no JSON parser is needed (section 5.8.1.2, limited verification).
fn passkey(it: &Signature, statement: &str) -> Option<Signed> {
    let challenge = URL_SAFE_NO_PAD.encode(sha256(statement.as_bytes()));
    let start = format!(r#"{{"type":"webauthn.get","challenge":"{challenge}","origin":"https://"#);
    let (origin, rest) = str::from_utf8(&it.client_data)
        .ok()?
        .strip_prefix(&start)?
        .split_once('"')?;
    let is_top_page = rest == "}" || rest.starts_with(r#","crossOrigin":false"#);
    let host = origin.split(':').next()?;

    // The relying party is the host, or a domain above it.
    let (party, [flags, _, _, _, _, ..]) = it.authenticator_data.split_first_chunk::<32>()? else {
        return None;
    };
    let mut domains = std::iter::successors(Some(host), |it| Some(it.split_once('.')?.1));
    if !is_top_page || !domains.any(|it| sha256(it.as_bytes()) == *party) {
        return None;
    }
    let message = [&it.authenticator_data[..], &sha256(&it.client_data)].concat();
    let key = match it.passkey.strip_prefix(P256_PREFIX) {
        Some(key) => p256(&ECDSA_P256_SHA256_ASN1, key, &message, &it.assertion),
        None => ed25519(
            it.passkey.strip_prefix(ED25519_PREFIX)?,
            &message,
            &it.assertion,
        ),
    }?;
    Some(Signed {
        fingerprint: fingerprint(&it.passkey),
        key,
        touched: Some(flags & USER_PRESENT != 0),
        page: Some(host.to_owned()),
    })
}

/// Returns the hash of the key. The library takes other encodings, too, so that one key could have two hashes.
fn ed25519(key: &[u8], message: &[u8], signature: &[u8]) -> Option<[u8; 32]> {
    (key.len() == 32
        && UnparsedPublicKey::new(&ED25519, key)
            .verify(message, signature)
            .is_ok())
    .then(|| sha256(key))
}

fn p256(
    form: &'static dyn VerificationAlgorithm,
    key: &[u8],
    message: &[u8],
    signature: &[u8],
) -> Option<[u8; 32]> {
    (key.starts_with(&[4])
        && UnparsedPublicKey::new(form, key)
            .verify(message, signature)
            .is_ok())
    .then(|| sha256(key))
}

/// The first `N` strings, and the bytes after them.
fn read<const N: usize>(mut bytes: &[u8]) -> Option<([&[u8]; N], &[u8])> {
    let mut strings = [<&[u8]>::default(); N];
    for string in &mut strings {
        let (length, rest) = bytes.split_first_chunk()?;
        (*string, bytes) = rest.split_at_checked(u32::from_be_bytes(*length).try_into().ok()?)?;
    }
    Some((strings, bytes))
}

/// Turns SSH's `mpint` into 32 bytes.
fn scalar(number: &[u8]) -> Option<Vec<u8>> {
    let digits = number.strip_prefix(&[0]).unwrap_or(number);
    Some([&vec![0; 32_usize.checked_sub(digits.len())?], digits].concat())
}
