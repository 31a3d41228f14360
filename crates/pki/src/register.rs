//! What the nodes keep for the authority, so that an old copy of its directory, or its successor, knows all certificates
//! (docs/adr/0075).

use crate::certificate::{Certificate, now};
use crate::ledger::{InvitationState, Issued, Ledger};
use crate::limits::{ENDED_KEPT_MS, REGISTERED_MAX};
use crate::plan::Plan;
use conclave_env::RemoteIdentity;
use conclave_types::NodeId;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The rest of the ledger that nobody could find out again.
#[derive(Serialize, Deserialize)]
struct Notes {
    plan: Option<Plan>,
    names: BTreeSet<String>,
    job_keys: BTreeMap<String, NodeId>,
}

/// Those that can still connect, or that somebody may still want renewed. If there are too many, those that last longest.
pub fn worth_registering(
    mut all: Vec<Certificate>,
    authorities: &[Certificate],
) -> Vec<Certificate> {
    let issuers: BTreeSet<_> = authorities.iter().map(Certificate::subject_text).collect();
    all.retain(|it| issuers.contains(&it.issuer_text()));
    all.sort_unstable();
    all.dedup();
    all.sort_by_cached_key(|it| Reverse(it.ends()));
    let (now, mut keys) = (now(), BTreeSet::new());
    all.retain(|it| {
        let is_last = keys.insert(it.key_id());
        now < it.ends().plus(if is_last { ENDED_KEPT_MS } else { 0 })
    });
    all.truncate(REGISTERED_MAX);
    all
}

impl Ledger {
    /// What each node should have in its register.
    pub fn to_register(&self) -> Vec<Certificate> {
        let all = self.issued.iter().map(|it| it.certificate.clone());
        let authorities: Vec<_> = self.authorities().into_iter().cloned().collect();
        worth_registering(all.collect(), &authorities)
    }

    /// Takes over what other copies of this directory have issued. During a replacement, the old authority adds nothing, because its key
    /// may be stolen. Nodes have locked a lost one out already.
    pub fn learn_issued(&mut self, mut all: BTreeSet<Certificate>) {
        for it in &self.issued {
            all.remove(&it.certificate);
        }
        for certificate in all {
            let counts = |at: &usize| *at == self.newest() || self.succeeds_lost();
            let found = self
                .issuer_of(&certificate)
                .filter(counts)
                .zip(certificate.identity());
            let Some((generation, who)) = found else {
                continue;
            };
            let age = (generation, certificate.begins(), certificate.ends());
            let is_later = |it: &Issued| {
                let other = &it.certificate;
                let is_rival = match &who {
                    RemoteIdentity::Node(_) => other.identity().as_ref() == Some(&who),
                    RemoteIdentity::Principal(_) | RemoteIdentity::Stranger(_) => {
                        other.public_key() == certificate.public_key()
                    }
                };
                is_rival && (it.generation, other.begins(), other.ends()) > age
            };
            let place = self
                .issued
                .iter()
                .position(is_later)
                .unwrap_or(self.issued.len());
            self.issued.insert(
                place,
                Issued {
                    certificate,
                    generation,
                    is_in_use: false,
                    is_learned: true,
                },
            );
            // Nodes forget who has used an invitation when it expires.
            let all = self.invitations.values_mut();
            let expired =
                all.filter(|it| it.state == InvitationState::Open && it.certificate.has_ended());
            expired
                .filter(|it| it.identity() == who)
                .for_each(|it| it.state = InvitationState::Withdrawn);
        }
    }

    pub fn notes(&self) -> String {
        let notes = Notes {
            plan: self.plan.clone(),
            names: self.names.clone(),
            job_keys: self.job_keys.clone(),
        };
        serde_json::to_string(&notes).unwrap_or_default()
    }

    /// Adds only what this ledger lacks. Nobody has signed the notes, so most nodes must agree on them.
    pub fn learn_notes(&mut self, text: &str) {
        let Ok(Notes {
            plan,
            names,
            job_keys,
        }) = serde_json::from_str(text)
        else {
            return;
        };
        if self.plan.is_none() && self.is_recovering() {
            self.plan = plan;
            self.names.extend(names);
        }
        for (key, node) in job_keys {
            self.job_keys.entry(key).or_insert(node);
        }
    }
}
