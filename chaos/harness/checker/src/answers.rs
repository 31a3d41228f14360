//! Turns answers of the client library into answers of the history, for simulated and real clusters.

use crate::history::{Answer, Encrypted, KeySeen};
use crate::named::keyring_of;
use conclave_client::{ClientError, v1};
use conclave_core::KeyState;
use std::collections::BTreeMap;
use tonic::Code;

/// The encryption context names the keyring only, so that a key and its aliases have the same one.
pub fn context_of(key: &str) -> BTreeMap<String, String> {
    BTreeMap::from([("for".to_owned(), keyring_of(key).to_owned())])
}

/// A refusal counts only if every node would refuse the call. After any other error the outcome is unknown.
pub fn failure(error: &ClientError) -> Answer {
    let reason = error.reason().to_owned();
    match error.code() {
        Some(code) if is_final(code, &reason) => Answer::Refused(reason),
        Some(_) | None => Answer::Unknown(reason),
    }
}

/// Whether every node would refuse the same call.
fn is_final(code: Code, reason: &str) -> bool {
    let refusal = match code {
        Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::DataLoss => true,
        Code::ResourceExhausted => ["LIMIT_REACHED", "QUOTA_EXCEEDED"].contains(&reason),
        Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::DeadlineExceeded
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Internal
        | Code::Unavailable
        | Code::Unauthenticated => false,
    };
    refusal && !reason.is_empty()
}

fn state(number: i32) -> Option<KeyState> {
    match v1::KeyState::try_from(number).ok()? {
        v1::KeyState::PreActive => Some(KeyState::PreActive),
        v1::KeyState::Active => Some(KeyState::Active),
        v1::KeyState::Suspended => Some(KeyState::Suspended),
        v1::KeyState::Disabled => Some(KeyState::Disabled),
        v1::KeyState::Deactivated => Some(KeyState::Deactivated),
        v1::KeyState::Compromised => Some(KeyState::Compromised),
        v1::KeyState::DestroyScheduled => Some(KeyState::DestroyScheduled),
        v1::KeyState::Destroyed => Some(KeyState::Destroyed),
        v1::KeyState::Unspecified => None,
    }
}

pub fn key(answer: Result<v1::Key, ClientError>) -> Answer {
    let key = match answer {
        Ok(key) => key,
        Err(error) => return failure(&error),
    };
    let versions = key
        .versions
        .iter()
        .filter_map(|version| Some((version.number, state(version.state)?)));
    match state(key.state) {
        Some(state) => Answer::Key(KeySeen {
            state,
            primary: key.primary_version,
            versions: versions.collect(),
        }),
        None => Answer::Unknown("NO_STATE".to_owned()),
    }
}

pub fn done<T>(answer: &Result<T, ClientError>) -> Answer {
    match answer {
        Ok(_) => Answer::Done,
        Err(error) => failure(error),
    }
}

pub fn item_failure(error: &v1::ItemError) -> Answer {
    if is_final(Code::from(error.code), &error.reason) {
        Answer::Refused(error.reason.clone())
    } else {
        Answer::Unknown(error.reason.clone())
    }
}

/// If one item fails, `Err` is the answer to record for the whole batch: all items have the same key and version.
pub fn batch_encrypted(
    answer: Result<v1::BatchEncryptResponse, ClientError>,
    plaintexts: &[Vec<u8>],
) -> Result<Vec<Encrypted>, Answer> {
    use v1::batch_encrypt_response::result::Result as Item;
    let results = answer.map_err(|error| failure(&error))?.results;
    let mut encrypted = Vec::new();
    for (result, plaintext) in results.into_iter().zip(plaintexts) {
        match result.result {
            Some(Item::Ok(it)) => encrypted.push(Encrypted {
                key: it.key,
                version: it.version,
                plaintext: plaintext.clone(),
                ciphertext: it.ciphertext,
            }),
            Some(Item::Error(error)) => return Err(item_failure(&error)),
            None => return Err(Answer::Unknown("NO_RESULT".to_owned())),
        }
    }
    Ok(encrypted)
}

pub fn batch_opened(answer: Result<v1::BatchDecryptResponse, ClientError>) -> Answer {
    use v1::batch_decrypt_response::result::Result as Item;
    let results = match answer {
        Ok(answer) => answer.results,
        Err(error) => return failure(&error),
    };
    let item = |result: v1::batch_decrypt_response::Result| match result.result {
        Some(Item::Ok(opened)) => Ok(opened.plaintext),
        Some(Item::Error(error)) => Err(error.reason),
        None => Err("NO_RESULT".to_owned()),
    };
    Answer::Opened(results.into_iter().map(item).collect())
}
