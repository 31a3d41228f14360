//! Encryptions, or decryptions, that differ only in their messages. They run together, and each still gets its own record
//! (docs/adr/0037).

use super::super::CryptoApi;
use super::super::messages::{decrypted, encrypted};
use super::{Ticket, Use};
use crate::limits::{JOINED_CONTEXT_BYTES_MAX, JOINED_DEADLINES_APART_MAX, PLAINTEXT_BYTES_MAX};
use crate::services::convert;
use crate::uses::{Decrypt, Encrypt, Joined, Message, Plaintext, version_of};
use conclave_proto::v1::use_reply::Result as Answer;
use conclave_proto::v1::use_request::Use as Asked;
use std::collections::BTreeMap;
use zeroize::{Zeroize as _, Zeroizing};

fn is_short(context: &BTreeMap<String, String>) -> bool {
    let bytes = context.iter().map(|(name, value)| name.len() + value.len());
    bytes.sum::<usize>() <= JOINED_CONTEXT_BYTES_MAX
}

impl Use {
    /// Whether `next` may run together with this use, under this use's deadline.
    pub(super) fn is_like(&self, next: &Self) -> bool {
        let (one, other) = (self.caller.deadline, next.caller.deadline);
        let is_traced = |it: &Self| it.caller.traceparent.is_some_and(|it| it.is_sampled);
        let is_alike = match (&self.asked, &next.asked) {
            (Asked::Encrypt(one), Asked::Encrypt(next)) => {
                (&one.key, one.version, &one.context) == (&next.key, next.version, &next.context)
                    && is_short(&one.context)
            }
            (Asked::Decrypt(one), Asked::Decrypt(next)) => {
                (&one.key, &one.context) == (&next.key, &next.context)
                    && version_of(&one.ciphertext).ok() == version_of(&next.ciphertext).ok()
                    && is_short(&one.context)
            }
            _ => false,
        };
        is_alike
            && one.max(other) - one.min(other) <= JOINED_DEADLINES_APART_MAX
            && !is_traced(self)
            && !is_traced(next)
    }

    /// For a use that has its answer.
    pub(super) fn into_ticket(mut self) -> Ticket {
        if let Asked::Encrypt(it) = &mut self.asked {
            it.plaintext.zeroize();
        }
        self.ticket
    }
}

impl CryptoApi {
    /// `None` for each use that must run alone.
    pub(super) async fn answer_joined(&self, group: &mut [Use]) -> Joined<Answer> {
        let answers = if matches!(group[0].asked, Asked::Encrypt(_)) {
            self.encrypt_joined(group).await
        } else {
            self.decrypt_joined(group).await
        };
        answers.unwrap_or_else(|| group.iter().map(|_| None).collect())
    }

    async fn encrypt_joined(&self, group: &mut [Use]) -> Option<Joined<Answer>> {
        let (mut callers, mut asked) = (Vec::new(), Vec::new());
        for it in group {
            let Asked::Encrypt(request) = &mut it.asked else {
                return None;
            };
            callers.push(&it.caller);
            asked.push(request);
        }
        let named = self.named(callers[0], &asked[0].key, asked[0].version);
        let key = &named.await.ok()?;
        let context = &convert::context(asked[0].context.clone()).ok()?;
        if (asked.iter()).any(|it| it.plaintext.len().max(it.aad.len()) > PLAINTEXT_BYTES_MAX) {
            return None;
        }
        // So they are wiped even if the session ends meanwhile.
        let plaintexts = asked.iter_mut().map(|it| std::mem::take(&mut it.plaintext));
        let mut plaintexts: Vec<_> = plaintexts.map(Zeroizing::new).collect();
        let items = asked.iter().zip(&plaintexts);
        let items = items.map(|(it, bytes)| Plaintext {
            bytes,
            aad: &it.aad,
        });
        let encrypt = Encrypt {
            key,
            context,
            items: items.collect(),
        };
        let answer = |made, chosen: &_| Answer::Encrypt(encrypted(made, chosen));
        let answers = self.0.run_joined(&callers, encrypt, answer).await;
        for (it, plaintext) in asked.into_iter().zip(&mut plaintexts) {
            it.plaintext = std::mem::take(plaintext);
        }
        answers
    }

    async fn decrypt_joined(&self, group: &[Use]) -> Option<Joined<Answer>> {
        let (mut callers, mut asked) = (Vec::new(), Vec::new());
        for it in group {
            let Asked::Decrypt(request) = &it.asked else {
                return None;
            };
            callers.push(&it.caller);
            asked.push(request);
        }
        let named = self.0.optional_key_name(callers[0], &asked[0].key);
        let named = named.await.ok()?;
        let context = &convert::context(asked[0].context.clone()).ok()?;
        if asked.iter().any(|it| it.aad.len() > PLAINTEXT_BYTES_MAX) {
            return None;
        }
        let items = asked.iter().map(|it| Message {
            blob: &it.ciphertext,
            aad: &it.aad,
        });
        let decrypt = Decrypt {
            version: version_of(&asked[0].ciphertext).ok()?,
            named: named.as_ref(),
            context,
            items: items.collect(),
        };
        let answer = |made, chosen: &_| Answer::Decrypt(decrypted(made, chosen));
        self.0.run_joined(&callers, decrypt, answer).await
    }
}
