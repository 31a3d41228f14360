//! Makes, ends and opens the subjects of the diary.

use super::{HOUR_MS, KEYRING, People};
use crate::world::diary::{Ending, Part, Subject};
use conclave_checker::model::ENDERS;
use conclave_checker::requests;
use conclave_client::{Client, ClientError, v1};
use conclave_core::{DataKeyId, KeyId, KeyState};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

/// The shortest that the API allows.
const WAIT_HOURS: u8 = 24;

impl People {
    /// After a failed call, nobody looks at the key again.
    pub(super) async fn add_subject(&mut self) -> Option<()> {
        self.names += 1;
        let (client, key) = (self.client(ENDERS[0]), format!("{KEYRING}/k{}", self.names));
        client.create_key(requests::create_key(&key)).await.ok()?;
        let message = client
            .encrypt(requests::encrypt(&key, key.as_bytes()))
            .await
            .ok()?;
        let (mut ciphertext, mut plaintext) = (message.ciphertext, key.clone().into_bytes());
        let part = match self.rng.random_range(0..3) {
            0 => Part::Key,
            1 => {
                client.rotate_key(requests::rotate_key(&key)).await.ok()?;
                Part::FirstVersion
            }
            _ => {
                let request = v1::GenerateDataKeyRequest {
                    register: true,
                    ..requests::data_key(&key)
                };
                let made = client.generate_data_key(request).await.ok()?;
                (ciphertext, plaintext) = (Vec::new(), made.plaintext.expose().to_vec());
                Part::DataKey(DataKeyId::from_slice(&made.id?)?)
            }
        };
        // Meanwhile, the invariant counts the entries.
        self.pause().await?;
        let mut pages = self.shared.diary.lock();
        let subject = Subject {
            key,
            key_id: KeyId::from_slice(&message.key_id)?,
            part,
            ciphertext,
            plaintext,
            entries: pages.entries,
            endings: Vec::new(),
            next: None,
            is_known: true,
        };
        pages.subjects.push(subject);
        Some(())
    }

    pub(super) async fn end(&mut self, fits: fn(&Subject) -> bool) -> Option<()> {
        let (index, subject) =
            self.choose(|subject| fits(subject) && !next_states(subject).is_empty())?;
        let state = *next_states(&subject).choose(&mut self.rng)?;
        let wait_ms =
            u64::from(state == KeyState::DestroyScheduled) * u64::from(WAIT_HOURS) * HOUR_MS;
        let ending = Ending {
            by: ENDERS.choose(&mut self.rng)?,
            state,
            asked: self.shared.diary.lock().now,
            acknowledged: None,
            lasts_ms: self.period_ms.max(wait_ms),
        };
        self.shared.diary.lock().subjects[index].next =
            Some([&subject.endings[..], &[ending]].concat());
        let request_id = self.request_id();
        self.demand(ending.by, async |client| {
            end(&client, request_id.clone(), &subject, state).await
        })
        .await?;
        self.settle(index);
        Some(())
    }
}

/// Returns the plaintext of the subject's message, or its data key.
pub(super) async fn open(client: &Client, subject: &Subject) -> Result<Vec<u8>, ClientError> {
    let plaintext = if let Part::DataKey(id) = subject.part {
        let request = v1::DecryptDataKeyRequest {
            data_key_id: id.0.into(),
            ..Default::default()
        };
        client.decrypt_data_key(request).await?.plaintext
    } else {
        client
            .decrypt(requests::decrypt(&subject.ciphertext))
            .await?
            .plaintext
    };
    Ok(plaintext.expose().to_vec())
}

async fn end(
    client: &Client,
    request_id: Vec<u8>,
    subject: &Subject,
    to: KeyState,
) -> Result<(), ClientError> {
    let (name, version) = (
        subject.key.clone(),
        u32::from(subject.part == Part::FirstVersion),
    );
    if let Part::DataKey(id) = subject.part {
        let request = v1::DeleteDataKeyRequest {
            request_id,
            data_key_id: id.0.into(),
        };
        return client.delete_data_key(request).await.map(drop);
    }
    if to == KeyState::DestroyScheduled {
        let wait = prost_types::Duration {
            seconds: i64::from(WAIT_HOURS) * 3_600,
            nanos: 0,
        };
        let request = v1::ScheduleKeyDestructionRequest {
            request_id,
            name,
            version,
            waiting_period: Some(wait),
            force: true,
        };
        return client.schedule_key_destruction(request).await.map(drop);
    }
    let request = v1::TransitionRequest {
        request_id,
        name,
        version,
    };
    if to == KeyState::Deactivated {
        client.deactivate_key(request).await.map(drop)
    } else {
        client.mark_key_compromised(request).await.map(drop)
    }
}

/// The states in which a call can still end a subject.
fn next_states(subject: &Subject) -> &'static [KeyState] {
    use KeyState::{Compromised, Deactivated, DestroyScheduled, Destroyed};
    match (subject.part, subject.endings.last().map(|last| last.state)) {
        (Part::DataKey(_), None) => &[Destroyed],
        (_, None) => &[Deactivated, Compromised, DestroyScheduled, DestroyScheduled],
        (_, Some(Deactivated | Compromised)) => &[DestroyScheduled],
        (_, Some(_)) => &[],
    }
}
