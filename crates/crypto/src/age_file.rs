//! Encrypts share files for custodians with age (age-encryption.org), to one recipient: X25519, or post-quantum. The server encrypts them
//! in a ceremony, and the custodians' commands decrypt them.
//!
//! age draws its file keys and identities from the operating system.

use crate::error::{CryptoError, check_size};
use crate::limits::{IDENTITY_FILE_BYTES_MAX, SHARE_FILE_BYTES_MAX};
use crate::secret::SecretBytes;
use age::secrecy::{ExposeSecret, SecretString};
use age::{
    DecryptError, Decryptor, Encryptor, Identity, Recipient,
    armor::{ArmoredReader, ArmoredWriter, Format},
    pq, x25519,
};
use std::io::{self, Read, Write};

pub use age::stream::StreamWriter;

/// `recipient` has the form `age1…`. The result is armored.
pub fn encrypt_to(recipient: &str, plaintext: &[u8]) -> Result<Vec<u8>, CryptoError> {
    check_size("share file", plaintext.len(), SHARE_FILE_BYTES_MAX)?;
    let encryptor = encryptor(&[recipient])?;
    let encrypt = || {
        let mut out =
            encryptor.wrap_output(ArmoredWriter::wrap_output(Vec::new(), Format::AsciiArmor)?)?;
        out.write_all(plaintext)?;
        out.finish()?.finish()
    };
    Ok(encrypt().expect("a vector takes all"))
}

/// For backups, which have any size. The caller must call `finish` on the result.
pub fn encrypting<W: Write>(recipients: &[String], out: W) -> io::Result<StreamWriter<W>> {
    encryptor(recipients)
        .map_err(io::Error::other)?
        .wrap_output(out)
}

/// age refuses to mix the two kinds, because the classical one would undo the other.
pub fn check_recipients(recipients: &[String]) -> Result<(), CryptoError> {
    if recipients.is_empty() {
        Ok(())
    } else {
        encryptor(recipients).map(drop)
    }
}

fn encryptor(recipients: &[impl AsRef<str>]) -> Result<Encryptor, CryptoError> {
    let recipients = recipients.iter().map(|it| parse_recipient(it.as_ref()));
    let recipients: Vec<_> = recipients.collect::<Result<_, _>>()?;
    Encryptor::with_recipients(recipients.iter().map(Box::as_ref))
        .map_err(|_| CryptoError::AgeMixed)
}

pub fn decrypting<R: Read>(
    identity_file: &str,
    age_file: R,
) -> Result<impl Read + use<R>, CryptoError> {
    let identities = read_identities(identity_file)?;
    let decryptor = Decryptor::new(age_file).map_err(|e| refusal(&e))?;
    decryptor
        .decrypt(identities.iter().map(|it| &*it.key))
        .map_err(|e| refusal(&e))
}

pub fn check_recipient(recipient: &str) -> Result<(), CryptoError> {
    parse_recipient(recipient).map(drop)
}

#[expect(deprecated, reason = "custodians have such recipients")]
fn parse_recipient(recipient: &str) -> Result<Box<dyn Recipient>, CryptoError> {
    if let Ok(it) = recipient.parse::<pq::Recipient>() {
        return Ok(Box::new(it));
    }
    Ok(Box::new(
        recipient
            .parse::<x25519::Recipient>()
            .map_err(|_| CryptoError::AgeRecipient)?,
    ))
}

struct Held {
    key: Box<dyn Identity>,
    recipient: String,
}

fn parse_identity(text: &str) -> Option<Held> {
    if let Ok(it) = text.parse::<pq::Identity>() {
        return Some(Held {
            recipient: it.to_public().to_string(),
            key: Box::new(it),
        });
    }
    let it: x25519::Identity = text.parse().ok()?;
    Some(Held {
        recipient: it.to_public().to_string(),
        key: Box::new(it),
    })
}

/// `identity_file` is the content of the file. The first identity in it counts.
pub fn recipient_of(identity_file: &str) -> Result<String, CryptoError> {
    let identities = read_identities(identity_file)?;
    let first = identities.first().ok_or(CryptoError::AgeIdentityMissing)?;
    Ok(first.recipient.clone())
}

/// `identity_file` is the content of an identity file, as age-keygen writes it: comment lines and identities.
/// `age_file` may be armored or not.
pub fn decrypt_with(identity_file: &str, age_file: &[u8]) -> Result<SecretBytes, CryptoError> {
    let identities = read_identities(identity_file)?;
    // An encrypted and armored file has less than twice the bytes of the plaintext.
    check_size(
        "encrypted share file",
        age_file.len(),
        SHARE_FILE_BYTES_MAX.saturating_mul(2),
    )?;
    let decryptor =
        Decryptor::new_buffered(ArmoredReader::new(age_file)).map_err(|e| refusal(&e))?;
    let mut reader = decryptor
        .decrypt(identities.iter().map(|it| &*it.key))
        .map_err(|e| refusal(&e))?;
    // Reserves enough at once: a vector that grows would leave plaintext behind in freed memory.
    let mut plaintext = zeroize::Zeroizing::new(Vec::with_capacity(age_file.len()));
    reader
        .read_to_end(&mut plaintext)
        .map_err(|_| CryptoError::AgeDamaged)?;
    Ok(SecretBytes::from_vec(std::mem::take(&mut plaintext)))
}

/// Returns the text of the identity file, and the recipient.
#[expect(
    deprecated,
    reason = "older nodes, and age before 1.3, know no other kind"
)]
pub fn generate_identity() -> (SecretBytes, String) {
    let identity = x25519::Identity::generate();
    identity_file(&identity.to_string(), identity.to_public().to_string())
}

/// Like [`generate_identity`], with ML-KEM-768 and X25519.
pub fn generate_post_quantum_identity() -> (SecretBytes, String) {
    let identity = pq::Identity::generate();
    identity_file(&identity.to_string(), identity.to_public().to_string())
}

fn identity_file(secret: &SecretString, recipient: String) -> (SecretBytes, String) {
    let parts = [
        "# public key: ",
        &recipient,
        "\n",
        secret.expose_secret(),
        "\n",
    ];
    (
        SecretBytes::from_vec(parts.concat().into_bytes()),
        recipient,
    )
}

fn read_identities(text: &str) -> Result<Vec<Held>, CryptoError> {
    check_size("identity file", text.len(), IDENTITY_FILE_BYTES_MAX)?;
    let identities = text
        .lines()
        .zip(1..)
        .map(|(line, number)| (line.trim_end(), number))
        .filter(|(line, _)| !line.is_empty() && !line.starts_with('#'))
        .map(|(text, line)| parse_identity(text).ok_or(CryptoError::AgeIdentity { line }))
        .collect::<Result<Vec<_>, _>>()?;
    if identities.is_empty() {
        Err(CryptoError::AgeIdentityMissing)
    } else {
        Ok(identities)
    }
}

fn refusal(error: &DecryptError) -> CryptoError {
    if matches!(error, DecryptError::NoMatchingKeys) {
        CryptoError::AgeOtherRecipient
    } else {
        CryptoError::AgeDamaged
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> (String, String) {
        let (file, recipient) = generate_identity();
        (
            String::from_utf8(file.expose().to_vec()).unwrap(),
            recipient,
        )
    }

    #[test]
    fn only_the_recipient_decrypts() {
        let (file, recipient) = identity();
        let encrypted = encrypt_to(&recipient, b"share").unwrap();
        assert!(encrypted.starts_with(b"-----BEGIN AGE ENCRYPTED FILE-----\n"));
        let decrypt = |file: &str, age: &[u8]| decrypt_with(file, age).map(|p| p.expose().to_vec());
        assert_eq!(decrypt(&file, &encrypted), Ok(b"share".to_vec()));
        let (other, _) = identity();
        assert_eq!(
            decrypt(&other, &encrypted),
            Err(CryptoError::AgeOtherRecipient)
        );
        assert_eq!(decrypt(&(other + &file), &encrypted), Ok(b"share".to_vec()));
        assert_eq!(recipient_of(&file), Ok(recipient));
        let windows = file.replace('\n', "\r\n");
        assert_eq!(decrypt(&windows, &encrypted), Ok(b"share".to_vec()));
    }

    #[test]
    fn post_quantum_recipients_work_but_not_beside_classical_ones() {
        let (file, recipient) = generate_post_quantum_identity();
        let file = std::str::from_utf8(file.expose()).unwrap();
        let encrypted = encrypt_to(&recipient, b"share").unwrap();
        assert_eq!(decrypt_with(file, &encrypted).unwrap().expose(), b"share");
        assert_eq!(recipient_of(file).as_ref(), Ok(&recipient));
        assert_eq!(
            check_recipients(&[recipient, identity().1]),
            Err(CryptoError::AgeMixed)
        );
    }

    #[test]
    fn what_is_cut_short_or_changed_is_refused() {
        let (file, recipient) = identity();
        let encrypted = encrypt_to(&recipient, &[7; 600]).unwrap();
        // The armor's last line feed may be missing, so neither loop touches it.
        for len in 0..encrypted.len() - 1 {
            assert!(
                decrypt_with(&file, &encrypted[..len]).is_err(),
                "cut to {len}"
            );
        }
        for at in (0..encrypted.len() - 1).step_by(7) {
            let mut changed = encrypted.clone();
            changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
            assert!(decrypt_with(&file, &changed).is_err(), "byte {at}");
        }
    }

    #[test]
    fn other_recipients_are_refused() {
        let (file, recipient) = identity();
        for wrong in [
            "",
            "alice",
            "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHsKLqeplhpW+uObz5dvMgjz1OxfM/XXUB+VHtZ6isGN",
            "age1yubikey1q2w7u3vpya839jxxuq8g0sedh3d740d4xvn639sqhr95ejj8vu3hyfumptt",
            &recipient[..recipient.len() - 1],
            file.lines().last().unwrap(),
        ] {
            assert_eq!(
                encrypt_to(wrong, b"x"),
                Err(CryptoError::AgeRecipient),
                "{wrong}"
            );
        }
    }

    #[test]
    fn other_identities_are_refused_by_line_and_never_quoted() {
        let (_, recipient) = identity();
        let encrypted = encrypt_to(&recipient, b"share").unwrap();
        let refused = |file: &str| decrypt_with(file, &encrypted).err().unwrap();
        assert_eq!(refused("# nothing\n\n"), CryptoError::AgeIdentityMissing);
        let canary = "# comment\nAGE-SECRET-KEY-1CANARY\n";
        assert_eq!(refused(canary), CryptoError::AgeIdentity { line: 2 });
        assert!(!refused(canary).to_string().contains("CANARY"));
        assert_eq!(
            refused("AGE-PLUGIN-YUBIKEY-1Q"),
            CryptoError::AgeIdentity { line: 1 }
        );
        assert!(matches!(
            refused(&"x".repeat(70_000)),
            CryptoError::TooLarge { .. }
        ));
    }
}
