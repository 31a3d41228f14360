//! Encrypts share files for custodians with age (age-encryption.org), to one X25519 recipient. The server encrypts them
//! in a ceremony, and the custodians' commands decrypt them.
//!
//! age draws its file keys and identities from the operating system.

use crate::error::{CryptoError, check_size};
use crate::limits::{IDENTITY_FILE_BYTES_MAX, SHARE_FILE_BYTES_MAX};
use crate::secret::SecretBytes;
use age::secrecy::ExposeSecret;
use age::{DecryptError, Decryptor, Encryptor, Identity, Recipient, armor::ArmoredReader, x25519};
use std::io::{self, Read, Write};

pub use age::stream::StreamWriter;

/// `recipient` has the form `age1…`. The result is armored.
pub fn encrypt_to(recipient: &str, plaintext: &[u8]) -> Result<Vec<u8>, CryptoError> {
    check_size("share file", plaintext.len(), SHARE_FILE_BYTES_MAX)?;
    let recipient = parse_recipient(recipient)?;
    let armored = age::encrypt_and_armor(&recipient, plaintext);
    Ok(armored.expect("a vector takes all").into_bytes())
}

/// For backups, which have any size. The caller must call `finish` on the result. Panics without recipients.
pub fn encrypting<W: Write>(recipients: &[String], out: W) -> io::Result<StreamWriter<W>> {
    let recipients: Vec<_> = recipients
        .iter()
        .map(|it| parse_recipient(it))
        .collect::<Result<_, _>>()
        .map_err(io::Error::other)?;
    let encryptor = Encryptor::with_recipients(recipients.iter().map(|it| it as &dyn Recipient));
    encryptor.expect("there is a recipient").wrap_output(out)
}

pub fn decrypting<R: Read>(
    identity_file: &str,
    age_file: R,
) -> Result<impl Read + use<R>, CryptoError> {
    let identities = read_identities(identity_file)?;
    let decryptor = Decryptor::new(age_file).map_err(|e| refusal(&e))?;
    decryptor
        .decrypt(identities.iter().map(|it| it as &dyn Identity))
        .map_err(|e| refusal(&e))
}

pub fn check_recipient(recipient: &str) -> Result<(), CryptoError> {
    parse_recipient(recipient).map(drop)
}

fn parse_recipient(recipient: &str) -> Result<x25519::Recipient, CryptoError> {
    recipient.parse().map_err(|_| CryptoError::AgeRecipient)
}

/// `identity_file` is the content of the file. The first identity in it counts.
pub fn recipient_of(identity_file: &str) -> Result<String, CryptoError> {
    let identities = read_identities(identity_file)?;
    let first = identities.first().ok_or(CryptoError::AgeIdentityMissing)?;
    Ok(first.to_public().to_string())
}

/// `identity_file` is the content of an identity file, as age-keygen writes it: comment lines and X25519 identities.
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
        .decrypt(identities.iter().map(|identity| identity as &dyn Identity))
        .map_err(|e| refusal(&e))?;
    // Reserves enough at once: a vector that grows would leave plaintext behind in freed memory.
    let mut plaintext = zeroize::Zeroizing::new(Vec::with_capacity(age_file.len()));
    reader
        .read_to_end(&mut plaintext)
        .map_err(|_| CryptoError::AgeDamaged)?;
    Ok(SecretBytes::from_vec(std::mem::take(&mut plaintext)))
}

/// Returns the text of the identity file, and the recipient.
pub fn generate_identity() -> (SecretBytes, String) {
    let identity = x25519::Identity::generate();
    let recipient = identity.to_public().to_string();
    let secret = identity.to_string();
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

fn read_identities(text: &str) -> Result<Vec<x25519::Identity>, CryptoError> {
    check_size("identity file", text.len(), IDENTITY_FILE_BYTES_MAX)?;
    let identities = text
        .lines()
        .zip(1..)
        .map(|(line, number)| (line.trim_end(), number))
        .filter(|(line, _)| !line.is_empty() && !line.starts_with('#'))
        .map(|(text, line)| text.parse().map_err(|_| CryptoError::AgeIdentity { line }))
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
