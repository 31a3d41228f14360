//! The custodians protect the cluster, and two principals end keys, versions and data keys in a keyring of their own. The custodians
//! change its period, and bring some of it back. All goes into the diary, which `endings_wait_for_their_period` judges.
//!
//! One call follows the other, and each is repeated until it is answered. So the diary always knows what the cluster must have.

mod after_restore;
mod subjects;
mod votes;

use super::rogue_peer;
use crate::world::diary::{Ending, Pages, Part, Subject};
use crate::world::machine::Machine;
use crate::world::shared::Shared;
use crate::world::time::elapsed;
use conclave_checker::model::ENDERS;
use conclave_checker::requests;
use conclave_client::{Client, ClientError, v1};
use conclave_core::Level;
use rand::seq::{IndexedRandom as _, IteratorRandom as _, SliceRandom as _};
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

const KEYRING: &str = "protected";
const HOUR_MS: u64 = 3_600_000;
/// Each ends at another leap of the clocks. The last two are longer than a destruction asks to wait.
const PERIODS_MS: [u64; 3] = [HOUR_MS, 25 * HOUR_MS, 36 * HOUR_MS];
const DEADLINE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);
/// No fault causes these.
const REFUSALS: [&str; 8] = [
    "CIPHERTEXT_INVALID",
    "DATA_KEY_NOT_FOUND",
    "KEY_COMPROMISED",
    "KEY_NOT_FOUND",
    "KEY_STATE",
    "MATERIAL_TAMPERED",
    "PROPOSAL_VOID",
    "VERSION_NOT_FOUND",
];

struct People {
    shared: Shared,
    rng: ChaCha8Rng,
    cluster_period_ms: u64,
    /// That of the keyring.
    period_ms: u64,
    /// How many names were used.
    names: u64,
}

pub(super) async fn run(shared: Shared, mut rng: ChaCha8Rng) {
    // A cluster that begins at level 4 is protected after its upgrade.
    if !shared.plan.always_has(Level::FOURTH) || !shared.plan.requires_signatures() {
        return;
    }
    let period_ms = PERIODS_MS[usize::from(rng.random_ratio(1, 4))];
    let mut people = People {
        shared: shared.clone(),
        rng,
        cluster_period_ms: period_ms,
        period_ms,
        names: 0,
    };
    let mut is_protected = false;
    while elapsed() < shared.plan.healing_from() {
        let is_ready = shared.is_founded.load(Ordering::Relaxed) && people.has_level();
        if let Some(_turn) = shared.fast_forward.turn().filter(|_| is_ready) {
            if is_protected {
                Box::pin(people.act()).await;
            } else {
                is_protected = Box::pin(people.protect()).await.is_some();
            }
        }
        let most_ms = if shared.plan.pause > Duration::from_secs(1) {
            6_000
        } else {
            1_200
        };
        sleep(Duration::from_millis(people.rng.random_range(20..most_ms))).await;
    }
}

impl People {
    fn has_level(&self) -> bool {
        let mut replicas = self.shared.machines.iter().filter_map(Machine::replica);
        replicas.any(|replica| replica.with_state(|state| state.level() >= Level::FIFTH))
    }

    async fn protect(&mut self) -> Option<()> {
        for principal in ENDERS {
            for (scope, role) in [(KEYRING, "admin"), (KEYRING, "user"), ("*", "forget")] {
                let request = v1::ChangeRulesRequest {
                    request_id: self.request_id(),
                    ..requests::grant(principal, scope, role)
                };
                self.demand("admin", async |client| {
                    client.change_rules(request.clone()).await
                })
                .await?;
            }
        }
        self.set_period("", Some(self.period_ms)).await?;
        self.shared.count("cluster protected");
        let own = *PERIODS_MS.choose(&mut self.rng)?;
        self.set_period(KEYRING, Some(own)).await
    }

    async fn act(&mut self) -> Option<()> {
        match self.rng.random_range(0..20) {
            0..5 => self.add_subject().await,
            5..13 => self.end(|_| true).await,
            13..16 => self.recover().await,
            16 => {
                let period_ms = PERIODS_MS.get(self.rng.random_range(0..=PERIODS_MS.len()));
                self.set_period(KEYRING, period_ms.copied()).await
            }
            17 => self.forget().await,
            _ => self.forge_time().await,
        }
    }

    async fn set_period(&mut self, keyring: &str, period_ms: Option<u64>) -> Option<()> {
        let request = v1::SetProtectionPeriodRequest {
            request_id: self.request_id(),
            keyring: keyring.to_owned(),
            period_ms,
        };
        let asked = self
            .demand("admin", async |client| {
                client.set_protection_period(request.clone()).await
            })
            .await?;
        self.vote(&asked, 0).await?;
        self.period_ms = period_ms.unwrap_or(self.cluster_period_ms);
        Some(())
    }

    /// Asks for all that one principal has ended, for all of one key, or for both.
    async fn recover(&mut self) -> Option<()> {
        let key = self.choose(|subject| !subject.endings.is_empty())?.1.key;
        let by = *ENDERS.choose(&mut self.rng)?;
        let choices = [(Some(by), None), (None, Some(&key)), (Some(by), Some(&key))];
        let (by, key) = *choices.choose(&mut self.rng)?;
        let request = v1::RecoverKeysRequest {
            request_id: self.request_id(),
            principal: by.unwrap_or_default().to_owned(),
            keys: key.into_iter().cloned().collect(),
            ..Default::default()
        };
        let changes = plan_recovery(&mut self.shared.diary.lock(), by, key);
        let call = async |client: Client| client.recover_keys(request.clone()).await;
        let asked = if changes.is_empty() {
            self.shared.count("recovery with nothing to bring back");
            self.insist("admin", call).await?.ok()?
        } else {
            self.demand("admin", call).await?
        };
        if self.rng.random() {
            // What ends after the first signature must stay ended.
            self.vote(&asked, u32::MAX).await?;
            if self
                .end(|subject| subject.endings.is_empty())
                .await
                .is_some()
            {
                self.shared.count("ending between two signatures");
            }
        }
        self.vote(&asked, 0).await?;
        for (index, _) in &changes {
            self.settle(*index);
        }
        for (index, _) in changes.iter().filter(|(_, is_back)| *is_back) {
            let subject = self.shared.diary.lock().subjects[*index].clone();
            let opened = self
                .demand(ENDERS[0], async |client| {
                    subjects::open(&client, &subject).await
                })
                .await?;
            if opened != subject.plaintext {
                self.shared.diary.lock().wrong =
                    Some(format!("{} opens wrongly after its recovery", subject.key));
            }
            let is_data_key = matches!(subject.part, Part::DataKey(_));
            self.shared.count(if is_data_key {
                "data key recovered"
            } else {
                "key recovered"
            });
        }
        Some(())
    }

    /// The checker's model judges by the audit log when the data goes.
    async fn forget(&mut self) -> Option<()> {
        let request = v1::ForgetPersonalDataRequest {
            request_id: Vec::new(),
            sequences: vec![self.rng.random_range(0..20)],
        };
        let principal = *ENDERS.choose(&mut self.rng)?;
        self.client(principal)
            .forget_personal_data(request)
            .await
            .ok()
            .map(drop)
    }

    async fn forge_time(&mut self) -> Option<()> {
        let ahead_ms = self.period_ms;
        match rogue_peer::lead_with_false_time(&self.shared, &mut self.rng, ahead_ms).await? {
            Ok(node) => {
                self.shared.diary.lock().wrong = Some(format!(
                    "node {node} took a tick that is {ahead_ms} ms ahead"
                ));
            }
            Err(status) if status.code() == tonic::Code::InvalidArgument => {
                self.shared.count("false time refused");
            }
            Err(_) => {}
        }
        Some(())
    }

    /// The custodians sign, one after the other, until at most `missing` signatures lack. Those who happen to run `custody attend` sign
    /// there, too.
    async fn vote(&mut self, asked: &v1::CustodianRequest, missing: u32) -> Option<()> {
        loop {
            let status = self
                .demand("admin", async |client| {
                    client.custody_status(v1::CustodyStatusRequest {}).await
                })
                .await?;
            let mut names: Vec<_> = status
                .custodians
                .iter()
                .map(|custodian| &custodian.name)
                .collect();
            names.shuffle(&mut self.rng);
            for name in names {
                let Some(kept) = self.shared.folders.share_of(name, &status.set_id) else {
                    continue;
                };
                let now = self.shared.diary.lock().now;
                let left = votes::sign(&self.client(name), &kept, asked, now).await;
                if left.is_some_and(|left| left <= missing) {
                    return Some(());
                }
            }
            self.pause().await?;
        }
    }

    /// The call that was under way is acknowledged.
    fn settle(&self, index: usize) {
        let mut pages = self.shared.diary.lock();
        let now = pages.now;
        let subject = &mut pages.subjects[index];
        subject.endings = subject.next.take().expect("a call was under way");
        if let Some(last) = subject.endings.last_mut() {
            last.acknowledged.get_or_insert(now);
        }
    }

    fn choose(&mut self, fits: impl Fn(&Subject) -> bool) -> Option<(usize, Subject)> {
        let pages = self.shared.diary.lock();
        let fitting = pages
            .subjects
            .iter()
            .enumerate()
            .filter(|(_, subject)| subject.is_known && fits(subject));
        fitting
            .choose(&mut self.rng)
            .map(|(index, subject)| (index, subject.clone()))
    }

    /// Like [`Self::insist`], for a call that must not be refused.
    async fn demand<T>(
        &mut self,
        principal: &str,
        call: impl AsyncFn(Client) -> Result<T, ClientError>,
    ) -> Option<T> {
        let answer = self.insist(principal, call).await?;
        let note = |error| {
            self.shared.diary.lock().wrong =
                Some(format!("a call of {principal} was refused: {error}"));
        };
        answer.map_err(note).ok()
    }

    /// Repeats a call until its outcome is known. `None` if the run ends first.
    async fn insist<T>(
        &mut self,
        principal: &str,
        call: impl AsyncFn(Client) -> Result<T, ClientError>,
    ) -> Option<Result<T, ClientError>> {
        loop {
            match call(self.client(principal)).await {
                Err(error) if !REFUSALS.contains(&error.reason()) => self.pause().await?,
                answer => return Some(answer),
            }
        }
    }

    async fn pause(&self) -> Option<()> {
        sleep(PAUSE).await;
        (!self.shared.is_over.load(Ordering::Relaxed)).then_some(())
    }

    fn client(&mut self, principal: &str) -> Client {
        let (first, entropy) = (self.rng.next_u32().into(), self.rng.next_u64());
        self.shared.client(principal, first, entropy, DEADLINE)
    }

    fn request_id(&mut self) -> Vec<u8> {
        self.rng.random::<[u8; 16]>().into()
    }
}

/// Notes what a recovery must change. Returns these subjects, and whether each then opens. An ending that is final, or that is somebody
/// else's, also keeps those below it.
fn plan_recovery(pages: &mut Pages, by: Option<&str>, key: Option<&String>) -> Vec<(usize, bool)> {
    let (now, last_tick) = (pages.now, pages.last_tick);
    let mut changes = Vec::new();
    for (index, subject) in pages.subjects.iter_mut().enumerate() {
        let is_named = key.is_none_or(|key| *key == subject.key);
        let is_covered = |ending: &Ending| is_named && by.is_none_or(|by| by == ending.by);
        let mut left = subject.endings.clone();
        while left
            .pop_if(|last| is_covered(last) && last.is_protected(now))
            .is_some()
        {}
        if left
            .last()
            .is_some_and(|last| is_covered(last) && !last.is_over(last_tick))
        {
            subject.is_known = false;
        }
        if subject.is_known && left.len() < subject.endings.len() {
            changes.push((index, left.is_empty()));
            subject.next = Some(left);
        }
    }
    changes
}
