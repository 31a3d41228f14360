//! Clients of simulated and real clusters. They draw their calls at random, and the answers go into the history.

mod keeping;
mod kinds;
mod proving;

pub use kinds::{Kind, kinds};

use super::Caller;
use crate::history::{Asked, CallId, History, MessageId, Recorder};
use crate::named::{NEW, keyring_of, purpose_of};
use conclave_core::{Purpose, Transition};
use futures::future::{join, join_all};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Every plaintext begins with this, so that disks can be searched for plaintexts.
pub const CANARY: &[u8] = b"plaintext-canary:";
pub const PRINCIPALS: [&str; 4] = ["admin", "ops", "app", "guest"];
/// The shortest period that the cluster accepts.
const ROTATION_PERIOD_MS: u64 = 3_600_000;
const KEYRINGS: [&str; 2] = ["demo", "pay"];

/// A plaintext that differs from those of all other numbers.
fn canary(number: u64) -> Vec<u8> {
    [CANARY, &number.to_be_bytes()].concat()
}

/// One client: several principals who make one call after the other.
pub struct Worker {
    pub rng: ChaCha8Rng,
    /// By principal.
    pub callers: BTreeMap<&'static str, Caller>,
    pub recorder: Recorder,
    /// Counts plaintexts, so that no two are equal.
    pub plaintexts: Arc<AtomicU64>,
    /// Multiplies the base weight of each kind of call, in the order of [`kinds`].
    pub weights: Vec<u32>,
    /// How many numbers the names of keys end with.
    pub keys: usize,
    /// Whether the cluster begins at level 3 or higher.
    pub has_all_algorithms: bool,
    /// Keys are looked for in this many of the newest calls.
    pub memory: usize,
    /// Whether destructions reach their dates. Then there are more of them.
    pub destroys: bool,
    pub now: Now,
}

/// What the next call depends on.
#[derive(Default)]
pub struct Now {
    /// By the nodes' clocks, in milliseconds since 1970.
    pub time_ms: u64,
    /// Calls that began earlier are not repeated.
    pub repeat_from: Duration,
    /// When all clocks last leapt. Zero if they never did.
    pub leap_at: Duration,
    /// The lowest number that names of new keys end with.
    pub first_key: usize,
}

impl Worker {
    pub async fn work(&mut self) {
        let kind = self.pursuit().unwrap_or_else(|| self.kind());
        let usual = kind.principal();
        // Sometimes another principal tries.
        let principal = if self.rng.random_ratio(1, 8) {
            PRINCIPALS.choose(&mut self.rng).copied().unwrap_or(usual)
        } else {
            usual
        };
        if matches!(kind, Kind::Repeat) {
            if let Some((principal, call)) = self.repeatable() {
                self.callers[principal.as_str()].repeat(call).await;
            }
        } else if let Some(asked) = self.ask(kind) {
            let burst = self.burst(asked);
            let (caller, raced) = (&self.callers[principal], self.raced_key(&burst));
            let suspend_for_a_moment = async {
                let Some(key) = raced else { return };
                for transition in [Transition::Suspend, Transition::Resume] {
                    let (key, version) = (key.clone(), None);
                    self.callers["ops"]
                        .call(Asked::Transition {
                            key,
                            version,
                            transition,
                        })
                        .await;
                }
            };
            let calls = join_all(burst.into_iter().map(|it| caller.call(it)));
            join(suspend_for_a_moment, calls).await;
        }
    }

    /// The last key, if a burst decrypts under several. Its suspension must stop its own items, and only those. Never a
    /// key of another client, which may rely on a suspension of its own.
    fn raced_key(&self, burst: &[Asked]) -> Option<String> {
        let [Asked::Decrypt { messages }, _, ..] = burst else {
            return None;
        };
        let key_of = |id: &MessageId| self.recorder.look(|it| it.messages[id.0].key.clone());
        let (first, last) = (key_of(messages.first()?), key_of(messages.last()?));
        (first != last && KEYRINGS.contains(&keyring_of(&last))).then_some(last)
    }

    /// Sometimes a client makes several calls of a kind at once, so that they share an entry.
    fn burst(&mut self, first: Asked) -> Vec<Asked> {
        let mut burst = Vec::new();
        let is_burst = self.rng.random_ratio(1, 4);
        for _ in 0..self.rng.random_range(1..=3) * u32::from(is_burst) {
            if let Asked::Encrypt { key, version, .. } = &first {
                burst.push(Asked::Encrypt {
                    key: key.clone(),
                    version: *version,
                    plaintexts: vec![canary(self.plaintexts.fetch_add(1, Ordering::Relaxed))],
                });
            } else if matches!(first, Asked::Decrypt { .. }) {
                burst.push(first.clone());
            } else if matches!(first, Asked::Destroy { .. }) {
                burst.extend(self.destroy());
            } else if matches!(first, Asked::RotateKey { .. }) {
                burst.extend(self.known_key().map(|key| Asked::RotateKey { key }));
            } else if matches!(first, Asked::CreateKey { .. }) {
                burst.push(self.create());
            }
        }
        burst.push(first);
        burst
    }

    fn kind(&mut self) -> Kind {
        let weigh = |((kind, base), weight): (_, &u32)| (kind, base * weight);
        let weighed: Vec<(Kind, u32)> = kinds().zip(&self.weights).map(weigh).collect();
        let total: u32 = weighed.iter().map(|(_, weight)| weight).sum();
        let mut at = self.rng.random_range(0..total.max(1));
        for (kind, weight) in weighed {
            if at < weight {
                return kind;
            }
            at -= weight;
        }
        Kind::Encrypt
    }

    /// `None` if nothing exists yet that the call could refer to.
    fn ask(&mut self, kind: Kind) -> Option<Asked> {
        Some(match kind {
            Kind::Create => self.create(),
            Kind::Rotate => Asked::RotateKey {
                key: self.key_to_rotate()?,
            },
            Kind::Move(transition) => self.transition(transition)?,
            Kind::Destroy => self.destroy()?,
            Kind::Grant => Asked::Grant(self.right()),
            Kind::Revoke => Asked::Revoke(self.right()),
            Kind::Encrypt => self.encrypt(1)?,
            Kind::EncryptBatch => {
                let items = self.rng.random_range(2..=20);
                self.encrypt(items)?
            }
            Kind::Decrypt => Asked::Decrypt {
                messages: vec![self.message()?],
            },
            Kind::DecryptBatch => self.decrypt_batch()?,
            Kind::DataKey => Asked::DataKey {
                key: self.key_for(Purpose::Encrypt)?,
            },
            Kind::Register => Asked::Register {
                key: self.key_for(Purpose::Encrypt)?,
            },
            Kind::OpenDataKey => Asked::OpenDataKey(self.data_key()?),
            Kind::DeleteDataKey => Asked::DeleteDataKey(self.data_key()?),
            Kind::SetAlias => self.set_alias()?,
            Kind::DeleteAlias => Asked::DeleteAlias {
                alias: self.alias()?,
            },
            Kind::EncryptByAlias => {
                let alias = self.alias()?;
                self.encrypt_under(alias, 1)
            }
            Kind::ProveRecord => Asked::ProveRecord {
                sequence: self.record()?,
            },
            // This is rare, because all nodes then erase something from their disks.
            Kind::Forget if self.rng.random_ratio(9, 10) => return None,
            Kind::Forget => Asked::Forget {
                sequence: self.record()?,
            },
            Kind::Plain(it) => self.use_plainly(it)?,
            Kind::Prove(kind) => self.prove(kind)?,
            Kind::Check(kind) => self.check(kind)?,
            Kind::SetRotation => Asked::SetRotation {
                key: self.known_key()?,
                every_ms: self.rng.random_ratio(4, 5).then_some(ROTATION_PERIOD_MS),
            },
            Kind::ReEncrypt => Asked::ReEncrypt {
                message: self.message()?,
            },
            Kind::Random => Asked::Random,
            Kind::Read => Asked::GetKey {
                key: self.any_key(),
            },
            Kind::ReadRoot => Asked::ReadRoot,
            Kind::Repeat => return None,
        })
    }

    fn create(&mut self) -> Asked {
        let key = self.any_key();
        if self.rng.random_ratio(1, 8) {
            let date_ms = self.date_ms();
            return Asked::CreateDatedKey { key, date_ms };
        }
        let later = self.rng.random_ratio(1, 5);
        Asked::CreateKey { key, later }
    }

    fn transition(&mut self, transition: Transition) -> Option<Asked> {
        let key = self.known_key()?;
        // Sometimes the call is about one version only.
        let version = self
            .rng
            .random_ratio(1, 4)
            .then(|| self.rng.random_range(1..=3));
        let transition = self.varied(transition, &key, version);
        Some(Asked::Transition {
            key,
            version,
            transition,
        })
    }

    fn any_key(&mut self) -> String {
        let number = self.now.first_key + self.rng.random_range(0..self.keys);
        let kind =
            ["k", "k", "k", "k", "k", "mac-", "sign-", "agree-", "kem-"].choose(&mut self.rng);
        let new = if self.has_all_algorithms && number % 3 == 1 {
            NEW
        } else {
            ""
        };
        format!(
            "{}/{}{new}{number}",
            KEYRINGS[number % 2],
            kind.unwrap_or(&"k")
        )
    }

    /// Mostly a key that exists, by the answers so far.
    fn known_key(&mut self) -> Option<String> {
        if self.rng.random_ratio(1, 40) {
            return Some(self.any_key());
        }
        let known = self.known_keys();
        known.choose(&mut self.rng).cloned()
    }

    /// Mostly an existing key for this purpose.
    fn key_for(&mut self, purpose: Purpose) -> Option<String> {
        if self.rng.random_ratio(1, 40) {
            return self.known_key();
        }
        let mut known = self.known_keys();
        known.retain(|key| purpose_of(key) == purpose);
        known.choose(&mut self.rng).cloned()
    }

    /// A date in the near future, or just past.
    fn date_ms(&mut self) -> u64 {
        (self.now.time_ms + self.rng.random_range(0..40_000)).saturating_sub(2_000)
    }

    fn right(&mut self) -> String {
        let (principal, keyring) = match self.rng.random_range(0..6) {
            0 => ("app", "pay"),
            1 | 2 => ("guest", "pay"),
            _ => ("guest", "demo"),
        };
        let role = if self.rng.random_ratio(1, 3) {
            "use-compromised"
        } else {
            "user"
        };
        format!("allow {principal} {role} on {keyring}")
    }

    fn encrypt(&mut self, items: u64) -> Option<Asked> {
        let key = self.key_for(Purpose::Encrypt)?;
        Some(self.encrypt_under(key, items))
    }

    fn encrypt_under(&mut self, key: String, items: u64) -> Asked {
        let first = self.plaintexts.fetch_add(items, Ordering::Relaxed);
        let plaintext = canary;
        Asked::Encrypt {
            key,
            version: self
                .rng
                .random_ratio(1, 10)
                .then(|| self.rng.random_range(1..=2)),
            plaintexts: (first..first + items).map(plaintext).collect(),
        }
    }

    fn message(&mut self) -> Option<MessageId> {
        let count = self.recorder.look(|history| history.messages.len());
        if count == 0 {
            return None;
        }
        // Mostly a recent message, so that the call meets changes that are under way.
        let back = if self.rng.random_ratio(2, 3) {
            self.rng.random_range(0..count.min(30))
        } else {
            self.rng.random_range(0..count)
        };
        Some(MessageId(count - 1 - back))
    }

    /// Messages of one key, or of all. A revocation that races with the second kind may stop only some items.
    fn decrypt_batch(&mut self) -> Option<Asked> {
        let of = self.message()?;
        let same = self.recorder.look(|history| {
            let key = &history.messages[of.0].key;
            let all = history.messages.iter().enumerate().rev().take(200);
            let same = all.filter(|(_, message)| of.0 % 2 == 0 || message.key == *key);
            same.map(|(place, _)| MessageId(place)).collect::<Vec<_>>()
        });
        let count = self.rng.random_range(2..=12);
        let mut messages: Vec<_> = same.sample(&mut self.rng, count).copied().collect();
        // Each key gets one group, and so one record for each version.
        (self.recorder).look(|history| messages.sort_by_key(|it| &history.messages[it.0].key));
        (messages.len() > 1).then_some(Asked::Decrypt { messages })
    }

    /// A recent write to send again, mostly one with an unknown outcome.
    fn repeatable(&mut self) -> Option<(String, CallId)> {
        let after = self.now.repeat_from;
        let (unknown, known): (Vec<_>, Vec<_>) = self.recorder.look(|history| {
            let recent = history.calls.iter().enumerate().rev();
            let recent = recent.take_while(|(_, call)| call.begun.at >= after);
            recent
                .filter(|(_, call)| call.asked.is_write() && call.ended.is_some())
                .map(|(place, call)| (call.is_settled(), (call.principal.clone(), CallId(place))))
                .partition(|(is_settled, _)| !*is_settled)
        });
        let from = if unknown.is_empty() || self.rng.random_ratio(1, 3) {
            known
        } else {
            unknown
        };
        let (_, (principal, call)) = from.choose(&mut self.rng)?;
        (!self.may_be_forgotten(*call)).then(|| (principal.clone(), *call))
    }

    /// A leader that has not heard most clocks since their leap goes on with the old time (docs/adr/0016). So the first writes
    /// after an outage can have the old time, and the cluster forgets them a moment later.
    fn may_be_forgotten(&self, call: CallId) -> bool {
        let (leap, moment) = (self.now.leap_at, Duration::from_secs(1));
        self.recorder.look(|history| {
            let since = history
                .calls
                .iter()
                .rev()
                .take_while(|it| it.begun.at >= leap);
            let ends = since
                .filter(|it| it.is_settled())
                .filter_map(|it| it.ended.as_ref());
            let served_at = ends.map(|(end, _)| end.at).min();
            let begun = history.calls[call.0].begun.at;
            !leap.is_zero() && served_at.is_none_or(|it| it > leap + moment && begun < it + moment)
        })
    }

    /// Keys whose creation was acknowledged, except those of other clients.
    fn known_keys(&self) -> Vec<String> {
        let look = |history: &History| {
            let mut known: Vec<String> = Vec::new();
            let forgotten = history.calls.len().saturating_sub(self.memory);
            for call in &history.calls[forgotten..] {
                if let Asked::CreateKey { key, .. } | Asked::CreateDatedKey { key, .. } =
                    &call.asked
                    && call.acknowledged().is_some()
                    && KEYRINGS.contains(&keyring_of(key))
                    && !known.contains(key)
                {
                    known.push(key.clone());
                }
            }
            known
        };
        self.recorder.look(look)
    }
}
