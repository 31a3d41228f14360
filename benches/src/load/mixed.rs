//! The work of real callers: many keys, of which a few are popular, a context of its own in each request, and a mix of
//! encryptions (40 %), decryptions (40 %) and data keys (20 %).

use super::real;
use super::work::{Failure, wrong};
use anyhow::{Context as _, Result};
use conclave_client::{Client, v1};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use tonic::Code;

const CREATED_AT_ONCE: usize = 32;

#[derive(Debug)]
pub(super) struct Mixed {
    pub(super) keys: Vec<String>,
    /// For each key: the sum of the weights up to it. By Zipf's law, the n-th key weighs 1/n.
    weights: Vec<f64>,
    /// Ciphertexts that wait for their decryption, with the turns that made them.
    sealed: Mutex<VecDeque<(u64, Vec<u8>)>>,
}

fn context_of(turn: u64) -> BTreeMap<String, String> {
    [("order".to_owned(), turn.to_string())].into()
}

impl Mixed {
    /// Creates the keys `PREFIX-1` to `PREFIX-COUNT`, unless the last one exists.
    pub(super) async fn prepare(
        client: &Client,
        prefix: &str,
        count: u32,
        protection: v1::Protection,
    ) -> Result<Self> {
        let this = Self::new(prefix, count);
        let last = v1::GetKeyRequest {
            name: format!("{prefix}-{count}"),
            ..Default::default()
        };
        if client.get_key(last).await.is_err() {
            let create = async |name: &String| {
                let request = v1::CreateKeyRequest {
                    name: name.clone(),
                    protection: protection.into(),
                    ..Default::default()
                };
                match client.create_key(request).await {
                    Err(error) if error.code() != Some(Code::AlreadyExists) => {
                        Err(error).context(format!("create the key {name}"))
                    }
                    _ => Ok(()),
                }
            };
            let created = stream::iter(&this.keys)
                .map(create)
                .buffered(CREATED_AT_ONCE);
            created.try_collect::<()>().await?;
        }
        Ok(this)
    }

    fn new(prefix: &str, count: u32) -> Self {
        let add = |sum: &mut f64, place| {
            *sum += 1.0 / f64::from(place);
            Some(*sum)
        };
        Self {
            keys: (1..=count).map(|it| format!("{prefix}-{it}")).collect(),
            weights: (1..=count).scan(0.0, add).collect(),
            sealed: Mutex::default(),
        }
    }

    /// Multiples of the golden ratio spread evenly between 0 and 1, and are the same in every run.
    fn key(&self, turn: u64) -> &str {
        let share = real(turn.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) / real(1 << 32);
        let weight = share * self.weights[self.weights.len() - 1];
        &self.keys[self.weights.partition_point(|sum| *sum <= weight)]
    }

    pub(super) async fn once(
        &self,
        client: &Client,
        turn: u64,
        plaintext: &[u8],
    ) -> Result<u64, Failure> {
        let sealed = [1, 3]
            .contains(&(turn % 5))
            .then(|| self.sealed.lock().pop_front());
        if let Some((made_in, ciphertext)) = sealed.flatten() {
            let request = v1::DecryptRequest {
                ciphertext,
                context: context_of(made_in),
                ..Default::default()
            };
            let is_same = client.decrypt(request).await?.plaintext.expose() == plaintext;
            return is_same
                .then_some(1)
                .ok_or_else(|| wrong("another plaintext came out"));
        }
        let (key, context) = (self.key(turn).to_owned(), context_of(turn));
        if turn % 5 == 4 {
            let request = v1::GenerateDataKeyRequest {
                key,
                context,
                ..Default::default()
            };
            let is_whole = client
                .generate_data_key(request)
                .await?
                .plaintext
                .expose()
                .len()
                == 32;
            return is_whole
                .then_some(1)
                .ok_or_else(|| wrong("a data key has not 32 bytes"));
        }
        let request = v1::EncryptRequest {
            key,
            context,
            plaintext: plaintext.to_vec(),
            ..Default::default()
        };
        let ciphertext = client.encrypt(request).await?.ciphertext;
        self.sealed.lock().push_back((turn, ciphertext));
        Ok(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_as_popular_as_zipf_says() {
        let mixed = Mixed::new("a/k", 1_000);
        let mut counts = BTreeMap::new();
        for turn in 0..100_000 {
            *counts.entry(mixed.key(turn)).or_insert(0) += 1;
        }
        assert_eq!(counts.len(), 1_000);
        for (key, expected) in [("a/k-1", 13_359), ("a/k-10", 1_336), ("a/k-100", 134)] {
            assert!(
                u32::abs_diff(counts[key], expected) < 10,
                "{key}: {}",
                counts[key]
            );
        }
    }
}
