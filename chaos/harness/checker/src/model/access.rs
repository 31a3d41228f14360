//! The model's access rules and quotas.

use super::{Model, Reason};
use crate::answers::context_of;
use crate::calls::plain::PlainUse;
use crate::evidence::Leaf;
use crate::history::{Asked, History};
use crate::rules::Question;
use conclave_core::AuditRecord;
use std::collections::{BTreeMap, BTreeSet};
use std::slice;

/// The most items in a client's batch.
const ITEMS_MAX: u64 = 20;
/// A refusal can be this much older than its record.
const LATE_MS: u64 = 3_000;

pub(super) fn act_of(operation: &str, protects: bool) -> &'static str {
    match operation {
        "ReEncrypt" if protects => "encrypt",
        "Encrypt" | "GenerateDataKey" | "GenerateDataKeyPair" | "RegisterDataKey" => "encrypt",
        "Decrypt" | "DecryptDataKey" | "ReEncrypt" | "Decapsulate" => "decrypt",
        "Sign" => "sign",
        "GenerateMac" => "mac",
        "Verify" | "VerifyMac" => "verify",
        "DeriveSharedSecret" => "agree",
        other => panic!("the model does not know the act of {other}"),
    }
}

fn question<'a>(record: &'a AuditRecord, act: &'a str, key: &'a str) -> Question<'a> {
    let context = if PlainUse::of(&record.operation).is_some() {
        BTreeMap::new()
    } else {
        context_of(key)
    };
    // Only simulated runs have rules about sources, and all their hosts are in this network.
    Question {
        principal: &record.principal,
        act,
        key,
        context,
        source: "192.168.0.1",
        time_ms: record.time_ms,
        ..Question::default()
    }
}

/// The most items of a limit, each with the length of its window.
fn rates(line: &str) -> impl Iterator<Item = (u64, u64)> {
    line.split([' ', ','])
        .filter_map(|word| match word.split_once('/')? {
            (max, "s") => Some((max.parse().ok()?, 1_000)),
            (max, "day") => Some((max.parse().ok()?, 86_400_000)),
            _ => None,
        })
}

impl Model {
    pub(super) fn may(&self, record: &AuditRecord, act: &str, key: &str) -> Result<(), Reason> {
        self.check_proof(record, key)?;
        self.rules
            .allow(&question(record, act, key))
            .then_some(())
            .ok_or("PERMISSION_DENIED")
    }

    /// Clients change one rule at a time.
    pub(super) fn change_rule(&mut self, record: &AuditRecord) -> Result<(), Reason> {
        if record.authentication == "node" {
            return self.end_credentials(record);
        }
        self.may(record, "access", &record.keyring)?;
        let line = record.detail.split('`').nth(1).ok_or("UNREADABLE")?;
        if record.detail.starts_with("add") {
            if line.starts_with("bind") && !self.rules.0.contains(line) {
                self.check_issuer()?;
            }
            self.rules.0.insert(line.to_owned());
            return Ok(());
        }
        self.counted.remove(line);
        self.end_logins(line);
        self.rules
            .0
            .remove(line)
            .then_some(())
            .ok_or("RULE_NOT_FOUND")
    }

    /// Tells the model which uses a quota has refused. Those of one request are one batch, which is refused as a whole.
    pub fn know_refused_batches(&mut self, leaves: &[Leaf], history: &History) {
        let records = leaves.iter().filter(|it| it.is_use()).map(|it| &it.record);
        for record in
            records.filter(|it| it.reason == "QUOTA_EXCEEDED" && !it.request_id.is_empty())
        {
            let call = (record.request_id.clone(), record.attempt);
            self.refused_batches
                .entry(call)
                .or_default()
                .push(record.clone());
        }
        // The refusal of some messages can be in the shared record of another call.
        for call in &history.calls {
            let Asked::Decrypt { messages } = &call.asked else {
                continue;
            };
            let attempts = (call.request.clone(), 0)..=(call.request.clone(), u32::MAX);
            for ((request, attempt), batch) in self.refused_batches.range_mut(attempts) {
                let own = leaves.iter().map(|it| &it.record);
                let own = own.filter(|it| it.request_id == *request && it.attempt == *attempt);
                let recorded: BTreeSet<_> = own.map(|it| (&it.key, it.version)).collect();
                for message in messages.iter().map(|id| &history.messages[id.0]) {
                    if !recorded.contains(&(&message.key, message.version)) {
                        batch.push(AuditRecord {
                            key: message.key.clone(),
                            count: 1,
                            ..batch[0].clone()
                        });
                    }
                }
            }
        }
    }

    /// The items that the records ask of each limit.
    fn demand(&self, records: &[AuditRecord]) -> BTreeMap<String, u64> {
        let mut demand = BTreeMap::new();
        for record in records {
            let keys = [(&record.key, false), (&record.destination_key, true)]
                .into_iter()
                .filter(|(key, _)| !key.is_empty());
            let limits = keys.flat_map(|(key, protects)| {
                let act = act_of(&record.operation, protects);
                self.rules.matching("limit", &question(record, act, key))
            });
            for line in limits.collect::<BTreeSet<_>>() {
                *demand.entry(line.to_owned()).or_default() += u64::from(record.count);
            }
        }
        demand
    }

    /// For a use that the rules allow. A shared record does not say how many items the first refusal had. So a refusal is right if
    /// the largest batch would not have fitted.
    pub(super) fn charge(&mut self, record: &AuditRecord) -> Result<(), Reason> {
        let (batch, items_max, late_ms) = match record.reason.as_str() {
            "" => (None, u64::MAX, 0),
            "QUOTA_EXCEEDED" => {
                let call = (record.request_id.clone(), record.attempt);
                (self.refused_batches.get(&call), ITEMS_MAX, LATE_MS)
            }
            _ => return Ok(()),
        };
        for (line, items) in self.demand(batch.map_or(slice::from_ref(record), Vec::as_slice)) {
            let items = items.min(items_max);
            let counted = self.counted.entry(line.clone()).or_default();
            for (max, length_ms) in rates(&line) {
                for window in (record.time_ms - late_ms) / length_ms..=record.time_ms / length_ms {
                    let used = counted
                        .entry((record.principal.clone(), length_ms, window))
                        .or_default();
                    if *used + items > max {
                        return Err("QUOTA_EXCEEDED");
                    }
                    *used += if record.reason.is_empty() { items } else { 0 };
                }
            }
        }
        Ok(())
    }
}
