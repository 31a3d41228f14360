//! Signed checkpoints of the audit log: C2SP signed-note and tlog-checkpoint, Ed25519. The server signs them, witnesses
//! cosign them (C2SP tlog-cosignature), and the client verifies them.
//!
//! ```text
//! origin
//! size
//! base64(root)
//!
//! — origin base64(key id ‖ signature)
//! ```

use crate::context::sha256;
use crate::error::{CryptoError, check_size};
use crate::limits::{NOTE_BYTES_MAX, ORIGIN_BYTES_MAX};
use crate::secret::AuditSigningSeed;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};

/// The first byte of a public key says whose key it is.
const LOG: u8 = 1;
const WITNESS: u8 = 4;
const SIGNATURE_MARK: &str = "\u{2014} ";

/// `size` is the number of records.
pub fn checkpoint(
    seed: &AuditSigningSeed,
    origin: &str,
    size: u64,
    root: &[u8; 32],
) -> Result<String, CryptoError> {
    extended_checkpoint(seed, origin, size, root, "")
}

/// Each of the further `lines` must end with a line feed, and none may be empty.
pub fn extended_checkpoint(
    seed: &AuditSigningSeed,
    origin: &str,
    size: u64,
    root: &[u8; 32],
    lines: &str,
) -> Result<String, CryptoError> {
    check_origin(origin)?;
    Ok(sign_note(
        seed,
        origin,
        &format!("{origin}\n{size}\n{}\n{lines}", STANDARD.encode(root)),
    ))
}

/// Accepts only a single key, and no succession.
pub fn check_verifier_key(verifier_key: &str) -> Result<(), CryptoError> {
    Verifier::parse(verifier_key, LOG).map(drop)
}

/// The format is `origin+hex key id+base64(0x01 ‖ public key)`.
pub fn verifier_key(seed: &AuditSigningSeed, origin: &str) -> Result<String, CryptoError> {
    key_text(seed, origin, LOG)
}

/// The public key of a witness, in the same format as [`verifier_key`].
pub fn witness_key(seed: &AuditSigningSeed, name: &str) -> Result<String, CryptoError> {
    key_text(seed, name, WITNESS)
}

/// The 32 bytes of the key, without its name. `None` if this is not the key of a witness.
pub fn witness_identity(witness_key: &str) -> Option<[u8; 32]> {
    Some(Verifier::parse(witness_key, WITNESS).ok()?.public)
}

/// The line that a witness adds to a checkpoint. `time_s` is Unix time in seconds.
pub fn cosign(
    seed: &AuditSigningSeed,
    name: &str,
    checkpoint: &str,
    time_s: u64,
) -> Result<String, CryptoError> {
    check_origin(name)?;
    let (key_pair, (text, _)) = (key_pair(seed), split(checkpoint)?);
    let id = key_id(name, &public_key(&key_pair, WITNESS));
    let signature = key_pair.sign(cosigned(text, time_s).as_bytes());
    Ok(line(
        name,
        &[&id[..], &time_s.to_be_bytes(), signature.as_ref()].concat(),
    ))
}

/// When this witness signed the checkpoint, as Unix time in seconds.
pub fn cosigned_at(witness_key: &str, checkpoint: &str) -> Result<u64, CryptoError> {
    let (_, time_s) = Verifier::parse(witness_key, WITNESS)?.verify(checkpoint)?;
    Ok(time_s)
}

fn cosigned(text: &str, time_s: u64) -> String {
    format!("cosignature/v1\ntime {time_s}\n{text}")
}

fn key_text(seed: &AuditSigningSeed, name: &str, kind: u8) -> Result<String, CryptoError> {
    check_origin(name)?;
    let public = public_key(&key_pair(seed), kind);
    let id = hex::encode(key_id(name, &public));
    Ok(format!("{name}+{id}+{}", STANDARD.encode(public)))
}

pub(crate) struct Verifier<'a> {
    origin: &'a str,
    kind: u8,
    id: [u8; 4],
    public: [u8; 32],
}

impl<'a> Verifier<'a> {
    pub(crate) fn of_log(key: &'a str) -> Result<Self, CryptoError> {
        Self::parse(key, LOG)
    }

    pub(crate) fn checkpoint(&self, note: &str) -> Result<(u64, [u8; 32]), CryptoError> {
        check_size("checkpoint", note.len(), NOTE_BYTES_MAX)?;
        let (text, _) = self.verify(note)?;
        let mut lines = text.split_terminator('\n');
        let wanted = |wanted| CryptoError::Checkpoint { wanted };
        if lines.next() != Some(self.origin) {
            return Err(wanted("its first line must be the name of its signer"));
        }
        let size = lines.next().and_then(|line| {
            line.parse::<u64>()
                .ok()
                .filter(|size| size.to_string() == line)
        });
        let size = size.ok_or(wanted("its second line must be the number of records"))?;
        let root = lines.next().and_then(|line| STANDARD.decode(line).ok());
        let root = root.and_then(|root| root.try_into().ok());
        Ok((
            size,
            root.ok_or(wanted("its third line must be 32 bytes in base64"))?,
        ))
    }

    fn parse(text: &'a str, kind: u8) -> Result<Self, CryptoError> {
        // Base64 may contain '+', so only the first two '+' separate the parts.
        let mut parts = text.splitn(3, '+');
        let (Some(origin), Some(id), Some(key)) = (parts.next(), parts.next(), parts.next()) else {
            return Err(CryptoError::VerifierKey);
        };
        check_origin(origin).map_err(|_| CryptoError::VerifierKey)?;
        let key = STANDARD.decode(key).map_err(|_| CryptoError::VerifierKey)?;
        let expected = key_id(origin, &key);
        let public = match key.split_first() {
            Some((&first, public)) if first == kind => public.try_into().ok(),
            _ => None,
        };
        match public {
            Some(public) if hex::encode(expected) == id => Ok(Self {
                origin,
                kind,
                id: expected,
                public,
            }),
            _ => Err(CryptoError::VerifierKey),
        }
    }

    /// Returns the text that is signed, and the time that a witness gave. The time of the log's own signature is 0.
    fn verify<'n>(&self, note: &'n str) -> Result<(&'n str, u64), CryptoError> {
        let wanted = |wanted| CryptoError::Checkpoint { wanted };
        let (text, signatures) = split(note)?;
        let mut signed = None;
        for line in signatures.split_terminator('\n') {
            let parts = line
                .strip_prefix(SIGNATURE_MARK)
                .and_then(|line| line.split_once(' '));
            let (name, encoded) =
                parts.ok_or(wanted("a signature line must be '— NAME BASE64'"))?;
            let bytes = STANDARD.decode(encoded).ok();
            let bytes = bytes.ok_or(wanted("a signature must be in base64"))?;
            let (id, signature) = bytes
                .split_first_chunk::<4>()
                .ok_or(wanted("a signature must begin with a key id"))?;
            if name == self.origin && *id == self.id {
                signed = Some(
                    self.signed(text, signature)
                        .ok_or_else(|| self.no_signature())?,
                );
            }
        }
        Ok((text, signed.ok_or_else(|| self.no_signature())?))
    }

    pub(crate) fn signed(&self, text: &str, signature: &[u8]) -> Option<u64> {
        let key = UnparsedPublicKey::new(&ED25519, self.public);
        if self.kind == LOG {
            return key.verify(text.as_bytes(), signature).ok().map(|()| 0);
        }
        let (time, signature) = signature.split_first_chunk()?;
        let time_s = u64::from_be_bytes(*time);
        let verified = key.verify(cosigned(text, time_s).as_bytes(), signature);
        verified.ok().map(|()| time_s)
    }

    fn no_signature(&self) -> CryptoError {
        CryptoError::CheckpointSignature {
            origin: self.origin.to_owned(),
        }
    }
}

/// The text of a note, and its signature lines.
fn split(note: &str) -> Result<(&str, &str), CryptoError> {
    let wanted = |wanted| CryptoError::Checkpoint { wanted };
    let border = note
        .rfind("\n\n")
        .ok_or(wanted("an empty line must follow the text"))?;
    let (text, signatures) = note.split_at(border.saturating_add(1));
    let signatures = signatures.strip_prefix('\n').unwrap_or_default();
    if signatures.is_empty() || !signatures.ends_with('\n') {
        return Err(wanted(
            "signatures must follow the empty line, and each must end with a line feed",
        ));
    }
    Ok((text, signatures))
}

fn sign_note(seed: &AuditSigningSeed, name: &str, text: &str) -> String {
    let key_pair = key_pair(seed);
    let id = key_id(name, &public_key(&key_pair, LOG));
    let signature = [&id, key_pair.sign(text.as_bytes()).as_ref()].concat();
    format!("{text}\n{}", line(name, &signature))
}

fn line(name: &str, signature: &[u8]) -> String {
    format!("{SIGNATURE_MARK}{name} {}\n", STANDARD.encode(signature))
}

pub(crate) fn key_pair(seed: &AuditSigningSeed) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(seed.expose()).expect("a seed has 32 bytes")
}

/// The public key, after a byte for its kind.
fn public_key(key_pair: &Ed25519KeyPair, kind: u8) -> Vec<u8> {
    [&[kind], key_pair.public_key().as_ref()].concat()
}

fn key_id(name: &str, public: &[u8]) -> [u8; 4] {
    let [a, b, c, d, ..] = sha256(&[name.as_bytes(), b"\n", public].concat());
    [a, b, c, d]
}

fn check_origin(origin: &str) -> Result<(), CryptoError> {
    let forbidden = |c: char| c.is_whitespace() || c.is_control() || c == '+';
    if (1..=ORIGIN_BYTES_MAX).contains(&origin.len()) && !origin.contains(forbidden) {
        Ok(())
    } else {
        Err(CryptoError::Origin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::succession::verify_checkpoint;
    use proptest::prelude::*;

    const ORIGIN: &str = "conclave.example/0102";

    fn seed(byte: u8) -> AuditSigningSeed {
        AuditSigningSeed::from_fn(|out| out.fill(byte))
    }

    fn note() -> String {
        checkpoint(&seed(1), ORIGIN, 42, &[7; 32]).unwrap()
    }

    fn key() -> String {
        verifier_key(&seed(1), ORIGIN).unwrap()
    }

    // The example from the documentation of Go's golang.org/x/mod/sumdb/note.
    #[test]
    fn agrees_with_the_reference_implementation() {
        let secret = STANDARD
            .decode("AYEKFALVFGyNhPJEMzD1QIDr+Y7hfZx09iUvxdXHKDFz")
            .unwrap();
        let seed = AuditSigningSeed::from_slice(&secret[1..]).unwrap();
        assert_eq!(
            verifier_key(&seed, "PeterNeumann").unwrap(),
            "PeterNeumann+c74f20a3+ARpc2QcUPDhMQegwxbzhKqiBfsVkmqq/LDE4izWy10TW"
        );
        let text = "If you think cryptography is the answer to your problem,\n\
                    then you don't know what your problem is.\n";
        assert_eq!(
            sign_note(&seed, "PeterNeumann", text),
            format!(
                "{text}\n— PeterNeumann x08go/ZJkuBS9UG/SffcvIAQxVBtiFupLLr8pAcElZInNIuGUgYN1FFYC2\
                 pZSNXgKvqfqdngotpRZb6KE6RyyBwJnAM=\n"
            )
        );
    }

    #[test]
    fn a_witness_signs_the_time_and_the_text_and_is_no_log() {
        let witness = witness_key(&seed(2), "w").unwrap();
        let line = cosign(&seed(2), "w", &note(), 1_679_315_147).unwrap();
        let both = note() + &line;
        assert_eq!(cosigned_at(&witness, &both), Ok(1_679_315_147));
        assert_eq!(verify_checkpoint(&key(), &both), Ok((42, [7; 32])));
        assert!(cosigned_at(&witness, &note()).is_err());
        assert!(cosigned_at(&witness, &both.replace("\n42\n", "\n43\n")).is_err());
        assert!(cosigned_at(&key(), &both).is_err() && check_verifier_key(&witness).is_err());
        // The message of C2SP tlog-cosignature, word for word.
        let message = format!(
            "cosignature/v1\ntime 1679315147\n{ORIGIN}\n42\n{}\n",
            STANDARD.encode([7; 32])
        );
        let bytes = STANDARD
            .decode(line.trim_end().rsplit(' ').next().unwrap())
            .unwrap();
        assert_eq!(bytes[4..12], 1_679_315_147_u64.to_be_bytes());
        assert_eq!(
            bytes[12..],
            *key_pair(&seed(2)).sign(message.as_bytes()).as_ref()
        );
    }

    #[test]
    fn a_checkpoint_verifies_under_its_own_key_only() {
        assert_eq!(verify_checkpoint(&key(), &note()), Ok((42, [7; 32])));
        let unsigned = CryptoError::CheckpointSignature {
            origin: ORIGIN.to_owned(),
        };
        let other = verifier_key(&seed(2), ORIGIN).unwrap();
        assert_eq!(verify_checkpoint(&other, &note()), Err(unsigned));
        let elsewhere = verifier_key(&seed(1), "elsewhere").unwrap();
        assert!(verify_checkpoint(&elsewhere, &note()).is_err());
    }

    #[test]
    fn every_changed_byte_and_every_cut_is_found() {
        let note = note();
        for at in 0..note.len() {
            let mut changed = note.clone().into_bytes();
            changed[at] ^= 1;
            if let Ok(changed) = std::str::from_utf8(&changed) {
                assert!(verify_checkpoint(&key(), changed).is_err(), "byte {at}");
            }
            if let Some(cut) = note.get(..at) {
                assert!(verify_checkpoint(&key(), cut).is_err(), "cut to {at}");
            }
        }
    }

    #[test]
    fn signatures_of_witnesses_are_passed_over_and_prove_nothing() {
        let (text, own) = note()
            .split_once("\n\n")
            .map(|(t, s)| (format!("{t}\n"), s.to_owned()))
            .unwrap();
        let witness = sign_note(&seed(3), "witness", &text);
        assert_eq!(
            verify_checkpoint(&key(), &format!("{witness}{own}")),
            Ok((42, [7; 32]))
        );
        assert!(verify_checkpoint(&key(), &witness).is_err());
        let namesake = sign_note(&seed(3), ORIGIN, &text);
        assert!(verify_checkpoint(&key(), &namesake).is_err());
    }

    #[test]
    fn signed_nonsense_is_no_checkpoint() {
        let root = STANDARD.encode([7; 32]);
        for text in [
            format!("elsewhere\n42\n{root}\n"),
            format!("{ORIGIN}\n042\n{root}\n"),
            format!("{ORIGIN}\n-1\n{root}\n"),
            format!("{ORIGIN}\n42\n{}\n", STANDARD.encode([7; 31])),
            format!("{ORIGIN}\n42\n"),
        ] {
            let note = sign_note(&seed(1), ORIGIN, &text);
            let refusal = verify_checkpoint(&key(), &note);
            assert!(
                matches!(refusal, Err(CryptoError::Checkpoint { .. })),
                "{text}"
            );
        }
    }

    #[test]
    fn origins_and_verifier_keys_are_checked() {
        for origin in [
            "",
            "a b",
            "a+b",
            "a\nb",
            "a\u{a0}b",
            "a\u{1}b",
            &"a".repeat(256),
        ] {
            assert_eq!(
                checkpoint(&seed(1), origin, 1, &[0; 32]),
                Err(CryptoError::Origin)
            );
            assert_eq!(verifier_key(&seed(1), origin), Err(CryptoError::Origin));
        }
        for wrong in [
            "",
            "a",
            "a+b",
            "a+00000000+AQ==",
            &key()[1..],
            &key()[..key().len() - 4],
        ] {
            assert_eq!(
                verify_checkpoint(wrong, &note()),
                Err(CryptoError::VerifierKey)
            );
        }
    }

    proptest! {
        #[test]
        fn any_checkpoint_comes_back(size: u64, root: [u8; 32], secret: [u8; 32]) {
            let seed = AuditSigningSeed::from_fn(|out| *out = secret);
            let note = checkpoint(&seed, ORIGIN, size, &root).unwrap();
            let key = verifier_key(&seed, ORIGIN).unwrap();
            prop_assert_eq!(verify_checkpoint(&key, &note), Ok((size, root)));
        }

        #[test]
        fn no_text_makes_it_panic(text in ".*") {
            let _ = verify_checkpoint(&key(), &text);
            let _ = verify_checkpoint(&text, &note());
        }
    }
}
