//! Security officers change the rules and the limits of the clients. In a keyring of their own, they propose changes and approve them,
//! rightly and wrongly.

use super::key_users::now;
use crate::world::shared::Shared;
use crate::world::time::elapsed;
use conclave_checker::approver::Token;
use conclave_checker::invariants::approvals_are_given::{APPROVERS, KEYRING};
use conclave_checker::requests;
use conclave_checker::rules::{Words, hours_from};
use conclave_client::{Client, ClientError, v1};
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

const DRAWN_MAX: usize = 8;

struct Officers {
    shared: Shared,
    rng: ChaCha8Rng,
    clients: BTreeMap<&'static str, Client>,
    drawn: Vec<String>,
    /// The rules that the officers' keyring still needs, the first one last.
    setup: Vec<(&'static str, String)>,
}

pub(super) async fn run(shared: Shared, mut rng: ChaCha8Rng) {
    let mut client = |name| {
        (
            name,
            shared.client(name, rng.next_u64(), rng.next_u64(), Duration::from_secs(4)),
        )
    };
    let clients = APPROVERS
        .into_iter()
        .chain(["admin"])
        .map(&mut client)
        .collect();
    let mut setup = APPROVERS
        .map(|it| {
            (
                "lead",
                format!(
                    "enrol {it} {} on {KEYRING}",
                    Token::of(it).fingerprints()[0]
                ),
            )
        })
        .to_vec();
    setup.extend([
        ("lead", format!("close {KEYRING}")),
        ("admin", format!("allow lead admin on {KEYRING}")),
    ]);
    let mut officers = Officers {
        shared: shared.clone(),
        rng,
        clients,
        drawn: Vec::new(),
        setup,
    };
    while shared.plan.has_officers && elapsed() < shared.plan.healing_from() {
        if let Some(_turn) = shared
            .fast_forward
            .turn()
            .filter(|_| shared.is_founded.load(Ordering::Relaxed))
        {
            // The audit log says what was done.
            drop(Box::pin(officers.act()).await);
        }
        sleep(Duration::from_millis(officers.rng.random_range(50..1_500))).await;
    }
}

impl Officers {
    async fn act(&mut self) -> Result<(), ClientError> {
        if let Some((who, line)) = self.setup.last() {
            self.clients[who]
                .change_rules(requests::add_rule(line))
                .await?;
            self.setup.pop();
            return Ok(());
        }
        let (who, request) = match self.rng.random_range(0..12) {
            0..4 if self.drawn.len() < DRAWN_MAX => ("admin", requests::add_rule(&self.draw())),
            0..4 => (
                "admin",
                requests::remove_rule(&self.drawn.swap_remove(self.rng.random_range(0..DRAWN_MAX))),
            ),
            4 => (
                "lead",
                requests::add_rule(&format!(
                    "require 2 of {} for access on {KEYRING}",
                    APPROVERS.join(",")
                )),
            ),
            5 => (
                "lead",
                requests::grant(&format!("p{}", self.rng.next_u32()), KEYRING, "user"),
            ),
            _ => return self.approve().await,
        };
        self.clients[who].change_rules(request).await.map(drop)
    }

    /// `app` keeps its role on `demo`, so that a run always has something to do.
    fn draw(&mut self) -> String {
        let hours = hours_from(
            now(&self.shared).time_ms + self.rng.random_range(0..30_000),
            1,
        );
        let is_guest = self.rng.random_ratio(1, 3);
        let words = Words {
            subjects: if is_guest { &["guest"] } else { &["app"] },
            acts: &[
                "user", "encrypt", "decrypt", "encrypt", "decrypt", "sign", "verify", "mac",
                "agree",
            ],
            scopes: if is_guest {
                &["*", "demo", "pay", "demo/k0"]
            } else {
                &["pay", "pay", "pay/k1"]
            },
            conditions: &[
                &hours,
                &hours,
                "context.for = pay",
                "context.for = demo",
                "source in 192.168.0.0/16",
                "source in 10.0.0.0/16",
            ],
        };
        let kinds = [
            ("allow", ""),
            ("deny", ""),
            ("deny", ""),
            ("limit", "2/s"),
            ("limit", "20/s, 60/day"),
        ];
        let (verb, rate) = kinds[self.rng.random_range(0..kinds.len())];
        let line = words.draw(&mut self.rng, verb, rate);
        self.drawn.push(line.clone());
        line
    }

    async fn approve(&mut self) -> Result<(), ClientError> {
        let mut all = self.clients["lead"]
            .list_proposals(v1::ListProposalsRequest::default())
            .await?
            .proposals;
        all.retain(|it| it.void_because.is_empty() || self.rng.random_ratio(1, 20));
        let Some(v1::Proposal {
            proposal_id,
            statement,
            ..
        }) = all.choose(&mut self.rng).cloned()
        else {
            return Ok(());
        };
        let (who, request_id) = (
            APPROVERS[self.rng.random_range(0..APPROVERS.len())],
            Vec::new(),
        );
        let signature = Some(match self.rng.random_range(0..12) {
            0 => {
                return self.clients[who]
                    .withdraw_proposal(v1::WithdrawProposalRequest {
                        request_id,
                        proposal_id,
                    })
                    .await
                    .map(drop);
            }
            1 => Token::of("ciso").sign(&statement, true),
            2 => Token::of(who).sign(&all[0].statement, true),
            3 => Token::of(who).sign(&statement, false),
            _ => Token::of(who).sign(&statement, true),
        });
        self.clients[who]
            .approve(v1::ApproveRequest {
                request_id,
                proposal_id,
                signature,
            })
            .await
            .map(drop)
    }
}
