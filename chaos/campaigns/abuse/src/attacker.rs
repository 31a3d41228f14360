//! The attacker's process, which attacks and counts the outcomes.

use super::budget::Budget;
use super::{
    Attack, Target, calls, certificates, frames, heavy, peers, ports, region, streams, web,
};
use anyhow::Result;
use conclave_harness::Refusal;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::hint::black_box;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;

/// Outcomes of attempts. Other outcomes are the reasons of refusals, or gRPC's codes.
pub(super) const DONE: &str = "done";
/// A connection or a stream on which the node waits.
pub(super) const OPEN: &str = "open";
/// An answer that the node has ready and that nobody reads.
pub(super) const UNREAD: &str = "unread";
pub(super) const PERMISSION_DENIED: &str = "PERMISSION_DENIED";
pub(super) const NO_ANSWER: &str = "no answer";

/// How much longer an attacker may go on to reach its goal. Beside a compiler, `heavy-contexts` needs about two minutes.
const OVERTIME_MAX: Duration = Duration::from_secs(600);

/// What an attacker counted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Tally {
    /// How often connections, calls or frames ended in each way.
    pub outcomes: BTreeMap<String, u64>,
    /// How often the attacker was wrongly let in or served, by what it did.
    pub let_in: BTreeMap<String, u64>,
}

impl Tally {
    pub fn attempts(&self) -> u64 {
        self.outcomes.values().chain(self.let_in.values()).sum()
    }

    /// What is missing for the attack to count as one.
    pub(super) fn lacks(&self, attack: Attack) -> Option<String> {
        let goal = attack.goal();
        let times = self.outcomes.get(goal.outcome).copied().unwrap_or(0);
        let is_one = self.attempts() >= goal.attempts && times >= goal.times;
        (!is_one).then(|| {
            format!(
                "did not attack: it takes {} attempts, {} of them with the outcome {:?}, and there were {:?}",
                goal.attempts, goal.times, goal.outcome, self.outcomes
            )
        })
    }
}

pub(super) fn outcome<T>(answer: &Result<T, Status>) -> String {
    match answer.as_ref().map_err(Refusal::from) {
        Ok(_) => DONE.to_owned(),
        Err(refusal) if refusal.reason.is_empty() => format!("{:?}", refusal.code),
        Err(refusal) => refusal.reason,
    }
}

/// An attack with a time limit and a share of the CPU.
pub(super) struct Attacker<'a> {
    pub(super) target: &'a Target,
    pub(super) budget: Budget,
    attack: Attack,
    end: Instant,
    tally: Tally,
}

impl Attacker<'_> {
    /// Waits until the attacker may use the CPU again. `false` when its time is over.
    pub(super) async fn goes_on(&self) -> Result<bool> {
        let end = match self.tally.lacks(self.attack) {
            None => self.end,
            Some(_) => self.end + OVERTIME_MAX,
        };
        self.budget.rest(end).await?;
        Ok(Instant::now() < end)
    }

    pub(super) fn count(&self) -> usize {
        usize::try_from(self.tally.attempts()).unwrap_or(usize::MAX)
    }

    pub(super) fn times(&self, outcome: &str) -> u64 {
        self.tally.outcomes.get(outcome).copied().unwrap_or(0)
    }

    pub(super) fn note(&mut self, outcome: impl Into<String>) {
        *self.tally.outcomes.entry(outcome.into()).or_default() += 1;
    }

    pub(super) fn was_let_in(&mut self, doing: &str) {
        *self.tally.let_in.entry(doing.to_owned()).or_default() += 1;
    }

    /// Counts all attempts with this outcome as let in.
    pub(super) fn forbid(&mut self, outcome: &str, doing: &str) {
        if let Some(times) = self.tally.outcomes.remove(outcome) {
            self.tally.let_in.insert(doing.to_owned(), times);
        }
    }
}

/// Attacks for `length`, within the attacker's share of the CPU.
pub async fn attack(target: &Target, attack: Attack, length: Duration) -> Result<Tally> {
    let budget = Budget::begin()?;
    let mut attacker = Attacker {
        target,
        budget,
        attack,
        end: budget.begun() + length,
        tally: Tally::default(),
    };
    let it = &mut attacker;
    match attack {
        Attack::None => burn(it).await?,
        Attack::SilentConnections => frames::hold(it, &target.api, b"").await?,
        Attack::SilentPeers => frames::hold(it, &target.peer, b"").await?,
        Attack::SilentWeb => frames::hold(it, &target.web, b"").await?,
        Attack::SilentKmip => frames::hold(it, &target.kmip[..1], b"").await?,
        Attack::SilentMetrics => frames::hold(it, &target.metrics[..1], b"GET /metrics").await?,
        Attack::HalfKmipRequests => ports::half_kmip_requests(it).await?,
        Attack::HeavyScrapes => ports::scrapes(it).await?,
        Attack::ForgedLogins => ports::forged_logins(it).await?,
        Attack::HeavyReports => ports::reports(it).await?,
        Attack::ForgedRenewals => region::forged_renewals(it).await?,
        Attack::EndlessRenewals => region::endless_renewals(it).await?,
        Attack::HalfTls => frames::hold(it, &target.api, frames::HALF_GREETING).await?,
        Attack::HalfHttp2 => frames::half_header(it).await?,
        Attack::HalfHttp1 => web::half_headers(it).await?,
        Attack::HalfSignedBodies => web::half_signed_bodies(it).await?,
        Attack::ForgedProofs => web::forged_proofs(it).await?,
        Attack::ForgedSignIns => super::console::forged_sign_ins(it).await?,
        Attack::HeavyPages => super::console::heavy_pages(it).await?,
        Attack::HalfWebBatches => web::half_batches(it).await?,
        Attack::UnreadWebBatches => web::unread_batches(it).await?,
        Attack::HugeWebBodies => web::huge_bodies(it).await?,
        Attack::RapidResets => streams::rapid_resets(it).await?,
        Attack::Continuations => frames::continuations(it).await?,
        Attack::IdleStreams => streams::idle_streams(it).await?,
        Attack::SlowReaders => streams::unread_lists(it, streams::CONNECTIONS).await?,
        Attack::HeavyLists => streams::unread_lists(it, 0).await?,
        Attack::UnreadReplies => streams::unread_replies(it).await?,
        Attack::RestingSessions => streams::resting_sessions(it).await?,
        Attack::LargeBodies => streams::large_bodies(it).await?,
        Attack::TinyItems => streams::tiny_items(it).await?,
        Attack::RefusedUses => calls::refused_uses(it).await?,
        Attack::RefusedWrites => calls::refused_writes(it).await?,
        Attack::RsaKeys => calls::rsa_keys(it).await?,
        Attack::OwnRules => calls::own_rules(it).await?,
        Attack::OthersNames => calls::others_names(it).await?,
        Attack::HeavyBatches => heavy::batches(it, heavy::SOFTWARE_KEY).await?,
        Attack::HeavyHsm => heavy::batches(it, heavy::HSM_KEY).await?,
        Attack::HeavyWrites => heavy::writes(it).await?,
        Attack::HeavyContexts => heavy::contexts(it).await?,
        Attack::BadCertificates => certificates::knock(it).await?,
        Attack::PosingNode => peers::pose(it).await?,
        Attack::OtherFormats => peers::speak_otherwise(it).await?,
    }
    Ok(attacker.tally)
}

async fn burn(attacker: &Attacker<'_>) -> Result<()> {
    while attacker.goes_on().await? {
        for n in 0..100_000_u32 {
            black_box(n);
        }
    }
    Ok(())
}
